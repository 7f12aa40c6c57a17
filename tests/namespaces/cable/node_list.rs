//! The list of nodes changes while the service is running. The daemons either reload it, or are restarted one after the
//! other and adopt the running resources.

use crate::testbed::{ADDRESS_LINE, DEADTIME, ECHO_PORT, MAX_GAP_WITHOUT_OUTAGE, Testbed, measure_fault, ms};
use hearth_lab::{ConfigFiles, Net};

fn config_with_nodes(names: &[&str]) -> ConfigFiles {
    let configured_hosts = Some(names.iter().map(|name| (*name).to_owned()).collect());
    ConfigFiles { haresources: ADDRESS_LINE.into(), configured_hosts, ..ConfigFiles::default() }
}

/// Waits until a node reports exactly `count` voters, all nodes online, and no note about ha.cf.
fn wait_for_voters(testbed: &Testbed, name: &str, count: usize) {
    testbed.wait_for_status(name, &format!("there are {count} voters"), |status| {
        let voters = status.epoch.as_ref().map(|epoch| epoch.voters.len());
        let has_no_config_note = !status.notes.iter().any(|note| note.contains("ha.cf"));
        voters == Some(count) && has_no_config_note && status.nodes.iter().all(|node| node.online)
    });
}

/// Kills the daemon of a node, and waits until its supervisor has started a new one, which reads the current files.
fn restart_daemon(testbed: &Testbed, name: &str) {
    let start_count = |testbed: &Testbed| testbed.cluster.log_tail(name, usize::MAX).matches("event=started ").count();
    let before = start_count(testbed);
    testbed.cluster.lab.kill_daemon(name, false).unwrap();
    testbed.wait_for_status(name, "the new daemon has joined", |status| {
        start_count(testbed) > before && status.nodes.iter().any(|node| node.local && node.online)
    });
    testbed.observe_for(DEADTIME);
}

/// R-JOIN-4, R-LEAVE-2: a third node is added without any effect on the client or the network.
#[test]
#[ignore = "needs root: ./run test"]
fn third_node_is_added_without_an_outage() {
    measure_fault("51 a pair becomes three, daemons replaced", MAX_GAP_WITHOUT_OUTAGE, || {
        let testbed = Testbed::new(&["a", "b", "c"], config_with_nodes(&["a", "b"]), ECHO_PORT);
        ["a", "b"].into_iter().for_each(|name| testbed.cluster.start(name).unwrap());
        ["a", "b"].into_iter().for_each(|name| wait_for_voters(&testbed, name, 2));

        let all_started = |status: &hearth_api::Status| status.groups.iter().all(|group| group.state == "started");
        let status = testbed.wait_for_status("a", "the group has started", all_started);
        if status.groups[0].node.as_deref() != Some("a") {
            testbed.run_command("a", &["move", "--to", "a"]);
        }
        testbed.wait_for_status("a", "a owns the address", |status| {
            all_started(status) && status.groups[0].node.as_deref() == Some("a")
        });
        testbed.observe_for(ms(1000));

        let from = hearth_lab::now();
        for name in ["a", "b", "c"] {
            testbed.cluster.write_config(name, &config_with_nodes(&["a", "b", "c"])).unwrap();
        }
        restart_daemon(&testbed, "a");
        testbed.wait_for_status("a", "a reports that c is not a member yet", |status| {
            status.notes.iter().any(|note| note.contains("c is in ha.cf here, but not a member yet"))
        });

        restart_daemon(&testbed, "b");
        testbed.cluster.start("c").unwrap();
        ["a", "b", "c"].into_iter().for_each(|name| wait_for_voters(&testbed, name, 3));

        let to = testbed.observe_for(DEADTIME);
        let sample = testbed.sample(from, to);
        if sample.has_moved_from("a") {
            testbed.fail(&format!("a does not keep the address: {:?}", sample.ownership));
        }
        (testbed, sample)
    });
}

/// R-JOIN-3, R-LEDGER-4: a cluster of three grows to four and shrinks to three again without any effect on the client.
#[test]
#[ignore = "needs root: ./run test"]
fn fourth_node_is_added_and_removed_without_an_outage() {
    measure_fault("51b three become four and three again, by one order each", MAX_GAP_WITHOUT_OUTAGE, || {
        let testbed = Testbed::new(&["a", "b", "c", "d"], config_with_nodes(&["a", "b", "c"]), ECHO_PORT);
        ["a", "b", "c"].into_iter().for_each(|name| testbed.cluster.start(name).unwrap());
        ["a", "b", "c"].into_iter().for_each(|name| wait_for_voters(&testbed, name, 3));

        let all_started = |status: &hearth_api::Status| status.groups.iter().all(|group| group.state == "started");
        let status = testbed.wait_for_status("a", "the group has started", all_started);
        if status.groups[0].node.as_deref() != Some("a") {
            testbed.run_command("a", &["move", "--to", "a"]);
        }
        testbed.wait_for_status("a", "a owns the address", |status| {
            all_started(status) && status.groups[0].node.as_deref() == Some("a")
        });
        testbed.observe_for(ms(1000));

        let from = hearth_lab::now();
        let ucast_option =
            |net: Net| format!("--ucast={}={}", net.interface(), testbed.cluster.lab.address("d", net).unwrap());
        let args: Vec<String> =
            ["node", "add", "d"].map(str::to_owned).into_iter().chain(Net::ALL.map(ucast_option)).collect();
        testbed.run_command("b", &args.iter().map(String::as_str).collect::<Vec<_>>());
        testbed.cluster.write_config("d", &config_with_nodes(&["a", "b", "c", "d"])).unwrap();
        testbed.cluster.start("d").unwrap();
        ["a", "b", "c", "d"].into_iter().for_each(|name| wait_for_voters(&testbed, name, 4));
        testbed.observe_for(DEADTIME);

        for name in ["a", "b", "c"] {
            testbed.cluster.write_config(name, &config_with_nodes(&["a", "b", "c"])).unwrap();
        }
        let refused = testbed.cluster.run_hearth("a", &["reload"]).unwrap();
        let stderr = String::from_utf8_lossy(&refused.stderr).into_owned();
        if refused.status.success() || !stderr.contains("d is removed from ha.cf but is still running") {
            testbed.fail(&format!("a reload removed a running member: {stderr}"));
        }

        for name in ["a", "b", "c"] {
            testbed.cluster.write_config(name, &config_with_nodes(&["a", "b", "c", "d"])).unwrap();
        }
        testbed.run_command("b", &["node", "remove", "d"]);
        // Restarted daemons must read the same list of nodes that is in use.
        ["a", "c"].into_iter().for_each(|name| restart_daemon(&testbed, name));
        ["a", "b", "c"].into_iter().for_each(|name| wait_for_voters(&testbed, name, 3));

        let to = testbed.observe_for(DEADTIME);
        let sample = testbed.sample(from, to);
        if sample.has_moved_from("a") {
            testbed.fail(&format!("a does not keep the address: {:?}", sample.ownership));
        }
        (testbed, sample)
    });
}
