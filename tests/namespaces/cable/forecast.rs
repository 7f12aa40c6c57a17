//! The forecast and its alerts, for a group of resources.crm with a node check, a hook and a service check.

use crate::bench::{Bench, PATIENCE, UDP};
use hearth_lab::{Files, now, wait_until};
use std::time::Duration;

const CRM: &str = "primitive ip IPaddr2 params ip=10.77.0.50 cidr_netmask=24 nic=eth0
primitive answers ocf:hearth:check params test=true
group shop ip answers meta hearth-needs=test::!::-e::/mnt/ha.d/sick hearth-notify=/mnt/ha.d/resource.d/hook
location home shop 100: a
rsc_defaults resource-stickiness=inf
";
const HOOK: &str = "#!/bin/sh\necho \"hook $*\" >>/mnt/ha.d/log\n";
const ALERT: &str = "#!/bin/sh\necho \"$HEARTH_alert_name: $HEARTH_alert_text\" >>/mnt/ha.d/log\n";
/// How long a condition lasts before its alert is sent.
const SUSTAINED: Duration = Duration::from_secs(10);

/// Waits until a hook or alert on any node has logged a text.
#[track_caller]
fn await_logged(bench: &Bench, text: &str) {
    let log = |node| std::fs::read_to_string(bench.cluster.lab.room(node).join("ha.d/log")).unwrap_or_default();
    let logs = || log("a") + &log("b");
    if wait_until(SUSTAINED + PATIENCE, Duration::from_millis(50), || logs().contains(text).then_some(())).is_none() {
        bench.fail(&format!("`{text}` was not logged:\n{}", logs()));
    }
}

/// Harm: the standby could not take over, and nobody learns of it before the owner fails.
#[test]
#[ignore = "needs root: ./run test"]
fn an_unfit_standby_and_a_group_that_runs_nowhere_are_reported() {
    let scripts = vec![("hook".into(), HOOK.into()), ("alert".into(), ALERT.into())];
    let mut files = Files { crm: Some(CRM.into()), scripts, ..Files::default() };
    files.ha_cf.push_str("monitor 100ms needs\nalert /mnt/ha.d/resource.d/alert\n");
    let bench = Bench::cold(files, UDP).warm();
    let sick = |node| bench.cluster.lab.room(node).join("ha.d/sick");
    await_logged(&bench, "shop MASTER");

    std::fs::write(sick("b"), "").unwrap();
    for node in ["a", "b"] {
        bench.wait(node, "the risk is shown", |it| it.health == "degraded" && it.groups[0].risk().is_some());
    }
    await_logged(&bench, "failover-at-risk: shop would not survive the loss of a: b fails the check");
    std::fs::remove_file(sick("b")).unwrap();
    await_logged(&bench, "failover-ready");

    let since = now();
    std::fs::write(sick("a"), "").unwrap();
    bench.served_by("b", since);
    std::fs::write(sick("b"), "").unwrap();
    await_logged(&bench, "group-down: shop is down");
    std::fs::remove_file(sick("a")).unwrap();
    await_logged(&bench, "group-up: shop is running again, on a.");
}
