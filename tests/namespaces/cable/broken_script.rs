//! Tests that no planned change stops a service whose script has broken since its start (R-TAKE-8).

use crate::apply::{edit_config, run_hearth};
use crate::testbed::{ECHO_PORT, Testbed};
use hearth_api::Status;
use hearth_lab::ConfigFiles;

/// A service whose script ends in a shell error while `/run/broken` exists.
const SERVICE: &str = "#!/bin/sh\n[ ! -e /run/broken ] || . /no/such/settings\ncase $1 in\nstart) touch /run/app ;;\n\
    stop) rm -f /run/app ;;\nstatus) [ -e /run/app ] && echo running || echo stopped ;;\nesac\n";

fn runs_on(status: &Status, node: &str) -> bool {
    status.groups.iter().all(|group| group.state == "started" && group.node.as_deref() == Some(node))
}

/// Breaks the script on b, from where the service would return to a. `edit` is a file, and a replacement in it that
/// would stop the service.
fn assert_service_stays(mut files: ConfigFiles, [file, from, to]: [&str; 3]) {
    files.scripts.push(("app".into(), SERVICE.into()));
    let testbed = Testbed::new_pair(files, ECHO_PORT).start_all();
    let run_on_b = |command: &[&str]| testbed.cluster.lab.host("b").unwrap().run(command).unwrap();
    run_hearth(&testbed, "a", &["node", "drain", "a"], 0);
    testbed.wait_for_status("a", "b runs everything", |status| runs_on(status, "b"));

    run_on_b(&["touch", "/run/broken"]);
    testbed.wait_for_status("a", "the script is reported", |status| {
        status.health == "degraded" && status.summary.contains("/no/such/settings")
    });
    run_hearth(&testbed, "a", &["node", "online", "a"], 0);
    edit_config(&testbed, "a", file, |text| text.replace(from, to));
    for (command, code) in [(&["apply", "--yes"][..], 6), (&["move", "--from", "b"], 2), (&["node", "drain", "b"], 2)] {
        assert!(run_hearth(&testbed, "a", command, code).contains("cannot be stopped or moved"), "{command:?}");
    }
    testbed.wait_for_status("a", "b still runs everything", |status| runs_on(status, "b"));

    run_on_b(&["rm", "/run/broken"]);
    let status = testbed.wait_for_status("a", "the service has returned", |status| runs_on(status, "a"));
    assert!(status.failures.is_empty(), "{:?}", status.failures);
}

#[test]
#[ignore = "needs root: ./run test"]
fn a_failback_waits_for_the_repair_of_a_script() {
    let mut files = ConfigFiles { haresources: "a 10.77.0.50/24/eth0 app\n".into(), ..ConfigFiles::default() };
    files.ha_cf += "auto_failback on\nmonitor 1s\n";
    assert_service_stays(files, ["haresources", " app", ""]);
}

#[test]
#[ignore = "needs root: ./run test"]
fn constraints_wait_for_the_repair_of_a_script() {
    let crm = "primitive vip IPaddr2 params ip=10.77.0.50 cidr_netmask=24 nic=eth0\n\
        primitive app lsb:app op monitor interval=1s\ncolocation together inf: app vip\nlocation home vip 100: a\n";
    let files = ConfigFiles { crm: Some(crm.into()), ..ConfigFiles::default() };
    assert_service_stays(files, ["resources.crm", "100: a", "-inf: b"]);
}
