//! Tests how `hearth apply` and `rollback` copy scripts to the other nodes (R-JOIN-6).

use crate::apply::{SERVER_SCRIPT, await_groups, edit_config, read_config, run_hearth, start_with_server};

/// Harm: the standby lacks a script, or has last month's, which nobody notices before the failover.
#[test]
#[ignore = "needs root: ./run test"]
fn scripts_reach_every_node_unless_they_differ_on_purpose() {
    let testbed = start_with_server();
    let script = |node, name: &str| read_config(&testbed, node, &format!("resource.d/{name}"));
    let directory = testbed.cluster.lab.host_dir("a").join("ha.d/resource.d");
    std::fs::copy(directory.join("server"), directory.join("mail")).unwrap();
    edit_config(&testbed, "a", "resource.d/mail", |text| text.replace("/port", "/mail-port"));
    edit_config(&testbed, "a", "haresources", |text| text + "b mail::one\n");
    assert!(run_hearth(&testbed, "a", &["apply", "--dry-run"], 0).contains("resource.d/mail to b"));
    run_hearth(&testbed, "a", &["apply", "--yes"], 0);
    assert_eq!(read_config(&testbed, "b", "mail-port"), "one\n");

    edit_config(&testbed, "a", "resource.d/server", |text| text + "# second edition\n");
    run_hearth(&testbed, "a", &["apply", "--yes"], 0);
    assert_eq!(script("b", "server"), script("a", "server"));
    run_hearth(&testbed, "b", &["rollback", "--yes"], 0);
    assert_eq!([script("a", "server"), script("b", "server")], [SERVER_SCRIPT; 2]);

    edit_config(&testbed, "b", "resource.d/server", |text| text + "# only on b\n");
    edit_config(&testbed, "a", "resource.d/server", |text| text + "# third edition\n");
    assert!(run_hearth(&testbed, "a", &["apply", "--yes"], 1).contains("resource.d/server differs on b"));
    assert!(script("b", "server").ends_with("# only on b\n"));
}

/// Harm: the plan promises that nothing starts, and the repaired script then starts its group.
#[test]
#[ignore = "needs root: ./run test"]
fn the_plan_counts_on_the_scripts_that_it_copies() {
    let testbed = start_with_server();
    let script = testbed.cluster.lab.host_dir("a").join("ha.d/resource.d/mail");
    std::fs::write(&script, SERVER_SCRIPT.replace("/port", "/mail-port")).unwrap();
    edit_config(&testbed, "a", "haresources", |text| text + "a 10.77.0.51/24/eth0 mail::one\n");
    // A start that has failed on b would keep the group from there until it is cleared.
    run_hearth(&testbed, "b", &["node", "drain"], 0);
    run_hearth(&testbed, "a", &["apply", "--yes"], 2);
    testbed.wait_for_status("a", "b lacks the script", |status| !status.nodes[1].missing_agents.is_empty());
    run_hearth(&testbed, "b", &["node", "online"], 0);

    std::fs::set_permissions(&script, std::os::unix::fs::PermissionsExt::from_mode(0o755)).unwrap();
    let output = run_hearth(&testbed, "a", &["apply", "--yes"], 0);
    assert!(output.contains("start mail::one on b"), "{output}");
    await_groups(&testbed, "a", 2);
}
