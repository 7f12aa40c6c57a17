//! The forecast and its alerts, for a group of resources.crm with a node check, a hook and a service check.

use crate::testbed::{ECHO_PORT, TIMEOUT, Testbed};
use hearth_api::Status;
use hearth_lab::{ConfigFiles, now, wait_until};
use std::time::Duration;

const CHECKED_GROUP_CRM: &str = "primitive ip IPaddr2 params ip=10.77.0.50 cidr_netmask=24 nic=eth0
primitive answers ocf:hearth:check params test=true
group shop ip answers meta hearth-needs=test::!::-e::/mnt/ha.d/sick hearth-notify=/mnt/ha.d/resource.d/hook
location home shop 100: a
rsc_defaults resource-stickiness=inf
";
const HOOK_SCRIPT: &str = "#!/bin/sh\necho \"hook $*\" >>/mnt/ha.d/log\n";
const ALERT_SCRIPT: &str = "#!/bin/sh\necho \"$HEARTH_alert_name: $HEARTH_alert_text\" >>/mnt/ha.d/log\n";
/// The time for which a condition must last before its alert is sent.
const ALERT_DELAY: Duration = Duration::from_secs(10);
/// The interval at which a daemon looks for its agents.
const AGENT_CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// Waits until a hook or alert on any node has logged a text.
#[track_caller]
fn await_logged(testbed: &Testbed, text: &str) {
    let log = |node| std::fs::read_to_string(testbed.cluster.lab.host_dir(node).join("ha.d/log")).unwrap_or_default();
    let logs = || log("a") + &log("b");
    if wait_until(ALERT_DELAY + TIMEOUT, Duration::from_millis(50), || logs().contains(text).then_some(())).is_none() {
        testbed.fail(&format!("`{text}` was not logged:\n{}", logs()));
    }
}

/// Harm: the standby could not take over, and nobody learns of it before the owner fails.
#[test]
#[ignore = "needs root: ./run test"]
fn a_standby_that_fails_its_check_and_a_group_that_is_down_raise_alerts() {
    let scripts = vec![("hook".into(), HOOK_SCRIPT.into()), ("alert".into(), ALERT_SCRIPT.into())];
    let mut files = ConfigFiles { crm: Some(CHECKED_GROUP_CRM.into()), scripts, ..ConfigFiles::default() };
    files.ha_cf.push_str("monitor 100ms needs\nalert /mnt/ha.d/resource.d/alert\n");
    let testbed = Testbed::new_pair(files, ECHO_PORT).start_all();
    let failure_flag = |node| testbed.cluster.lab.host_dir(node).join("ha.d/sick");
    await_logged(&testbed, "shop MASTER");

    std::fs::write(failure_flag("b"), "").unwrap();
    for node in ["a", "b"] {
        testbed.wait_for_status(node, "the risk is shown", |status| {
            status.health == "degraded" && status.groups[0].unsurvivable_loss().is_some()
        });
    }
    await_logged(&testbed, "failover-at-risk: shop would not survive the loss of a: b fails the check");
    std::fs::remove_file(failure_flag("b")).unwrap();
    await_logged(&testbed, "failover-ready");

    let since = now();
    std::fs::write(failure_flag("a"), "").unwrap();
    testbed.wait_until_served_by("b", since);
    std::fs::write(failure_flag("b"), "").unwrap();
    await_logged(&testbed, "group-down: shop is down");
    std::fs::remove_file(failure_flag("a")).unwrap();
    await_logged(&testbed, "group-up: shop is running on a.");
}

/// Harm: the status promises a failover to a node from which the service was removed after the daemon's start; or an
/// agent that is missing during a package upgrade stops the running service.
#[test]
#[ignore = "needs root: ./run test"]
fn an_agent_that_disappears_changes_the_forecast_and_stops_nothing() {
    let script = "#!/bin/sh\ncase $1 in start) touch /run/app ;; stop) rm -f /run/app ;;\n\
                  *) [ -e /run/app ] && echo running || { echo stopped; exit 3; } ;; esac\n";
    let crm = "primitive ip IPaddr2 params ip=10.77.0.50 cidr_netmask=24 nic=eth0\n\
               primitive app heartbeat:app op monitor interval=600s\ngroup shop ip app\nlocation home shop 100: a\n";
    let files =
        ConfigFiles { crm: Some(crm.into()), scripts: vec![("app".into(), script.into())], ..ConfigFiles::default() };
    let testbed = Testbed::new_pair(files, ECHO_PORT).start_all();

    for lacking in [Some("b"), Some("a"), None] {
        for node in ["a", "b"] {
            let mode = if lacking == Some(node) { "644" } else { "755" };
            testbed.cluster.lab.host(node).unwrap().run(&["chmod", mode, "/mnt/ha.d/resource.d/app"]).unwrap();
        }
        let is_noticed = |status: &Status| {
            status.nodes.iter().all(|node| node.missing_agents.is_empty() != (lacking == Some(node.name.as_str())))
        };
        let status =
            testbed.cluster.wait_for_status("a", AGENT_CHECK_INTERVAL + TIMEOUT, "the agents are checked", is_noticed);
        let status = status.unwrap_or_else(|error| testbed.fail(&format!("{error:#}")));

        assert_eq!(status.groups[0].unsurvivable_loss().is_some(), lacking == Some("b"), "{status:?}");
        testbed.wait_until_settled("a");
    }
    testbed.wait_for_status("a", "nothing has failed", |status| status.health == "ok");
}
