//! Two nodes and a witness have the quorum of a three-node cluster, and no resource ever runs on the witness.

use crate::testbed::{ADDRESS, DEADTIME, FailoverSample, LEASE, MAX_GAP_WITHOUT_OUTAGE, Testbed, measure_fault, ms};
use crate::three::{start_three_nodes, wait_for_takeover};
use hearth_lab::{AddressChangeKind, AddressWatch, ConfigFiles, Direction, Net};

/// Injects one fault into a stable cluster, measures the client's gap, and checks that nothing ran on the witness `c`.
fn measure_with_witness(fault: &str, limit: u64, mut inject_fault: impl FnMut(&mut Testbed) -> FailoverSample) {
    measure_fault(fault, limit, || {
        let mut testbed = start_three_nodes(Some("c"), "");
        let watch = AddressWatch::start(testbed.cluster.lab.host("c").unwrap()).unwrap();
        let sample = inject_fault(&mut testbed);
        assert_nothing_ran_on_witness(&testbed, &watch);
        (testbed, sample)
    });
}

/// R-LEDGER-2: fails the test if the witness's kernel, its log or the observer shows the address there, or if it has an
/// address gate.
fn assert_nothing_ran_on_witness(testbed: &Testbed, watch: &AddressWatch) {
    let had_address = watch
        .changes_since(0)
        .into_iter()
        .any(|change| change.kind == AddressChangeKind::Present && change.address == ADDRESS);
    let answered = testbed.observer.ownership(0, hearth_lab::now()).owner_sequence().contains(&"c");
    let log = testbed.cluster.log_tail("c", usize::MAX);
    let started = log.lines().find(|line| line.contains("10.77.0.50/24/eth0: start"));

    if had_address || answered || started.is_some() {
        testbed
            .fail(&format!("the witness had the address: kernel {had_address}, network {answered}, log {started:?}"));
    }

    if let Ok(host) = testbed.cluster.lab.host("c") {
        let tables = host.run(&["nft", "list", "tables"]).unwrap();
        if tables.contains("netdev") {
            testbed.fail(&format!("the witness has a gate: {tables}"));
        }
    }
}

/// Fails the test if the address has left `a`.
fn assert_a_keeps_address(testbed: &Testbed, sample: &FailoverSample) {
    if sample.has_moved_from("a") {
        testbed.fail(&format!("a does not keep the address: {:?}", sample.ownership));
    }
}

/// The standby and the witness form a majority, which takes over once the owner's lease has expired (R-LEASE-4,
/// R-LEDGER-4).
#[test]
#[ignore = "needs root: ./run test"]
fn address_fails_over_when_the_owner_loses_power() {
    measure_with_witness("48 power off, two nodes and a witness", DEADTIME + ms(100), |testbed| {
        let from = testbed.cluster.lab.power_off("a").unwrap();
        wait_for_takeover(testbed, from);
        testbed.wait_until_served_by("b", from);
        let to = testbed.observe_for(ms(500));
        testbed.sample(from, to)
    });
}

/// The peer and the witness remain a majority. The owner stops its resources before they are started elsewhere.
#[test]
#[ignore = "needs root: ./run test"]
fn address_fails_over_when_the_owner_is_cut_off_from_peer_and_witness() {
    measure_with_witness("49 owner cut off from node and witness", DEADTIME + ms(100), |testbed| {
        let from = testbed.cluster.lab.drop_packets("a", &Net::ALL, &Direction::BOTH).unwrap();
        wait_for_takeover(testbed, from);
        testbed.wait_until_served_by("b", from);
        let to = testbed.observe_for(ms(500));
        testbed.sample(from, to)
    });
}

/// The nodes cannot reach each other, but both reach the witness. The owner keeps its resources, and the standby takes
/// nothing over.
#[test]
#[ignore = "needs root: ./run test"]
fn owner_keeps_the_address_when_both_nodes_reach_only_the_witness() {
    measure_with_witness("49a nodes cut from each other, both hear the witness", MAX_GAP_WITHOUT_OUTAGE, |testbed| {
        let from = testbed.cluster.lab.partition("a", "b").unwrap();
        for (name, other) in [("a", "b"), ("b", "a")] {
            testbed.wait_for_status(name, "all links between the nodes are down", |status| {
                let all_links_down = |view: &hearth_api::NodeView| view.links.iter().all(|link| link.state != "up");
                status.nodes.iter().any(|view| view.name == other && all_links_down(view))
            });
        }

        let to = testbed.observe_for(3 * DEADTIME);
        let sample = testbed.sample(from, to);
        assert_a_keeps_address(testbed, &sample);
        sample
    });
}

/// The two nodes are a majority without their witness, so the client notices nothing and commands still work.
#[test]
#[ignore = "needs root: ./run test"]
fn loss_of_the_witness_causes_no_outage() {
    measure_with_witness("49b witness off", MAX_GAP_WITHOUT_OUTAGE, |testbed| {
        let from = testbed.cluster.lab.power_off("c").unwrap();
        testbed.wait_for_status("a", "the witness is reported offline", |status| {
            status.nodes.iter().any(|node| node.name == "c" && !node.online)
        });
        let to = testbed.observe_for(3 * DEADTIME);
        let sample = testbed.sample(from, to);
        assert_a_keeps_address(testbed, &sample);

        let from = testbed.run_command("a", &["move", "--from", "a"]);
        testbed.wait_until_served_by("b", from);
        let to = testbed.observe_for(ms(500));
        let ownership = testbed.sample(from, to).ownership;
        if ownership.overlap > 0 || ownership.owner_sequence().last() != Some(&"b") {
            testbed.fail(&format!("`hearth move` did not work without the witness: {ownership:?}"));
        }
        sample
    });
}

/// Runs `hb_takeover` on `node`. Unlike `hearth move`, it waits briefly for a reload that ends the node's role as a witness.
fn run_hb_takeover(testbed: &Testbed, node: &str) -> std::process::Output {
    let link = testbed.cluster.lab.host_dir(node).join("hb_takeover");
    std::os::unix::fs::symlink(env!("CARGO_BIN_EXE_hearth"), link).unwrap();
    let host = testbed.cluster.lab.host(node).unwrap();
    host.command(std::path::Path::new("/mnt/hb_takeover")).arg("all").output().unwrap()
}

/// R-LEASE-8, R-LEASE-11: the cluster state lists c as a node, but c started with an ha.cf that made it a witness, so
/// it has no address gate. Its address must therefore not be taken over before the address lifetime has expired, even
/// without an ARP probe.
#[test]
#[ignore = "needs root: ./run test"]
fn owner_that_started_as_a_witness_reports_that_it_has_no_gate() {
    measure_fault("49c owner frozen that started as a witness", LEASE + ms(1000) + ms(1200), || {
        let testbed = start_three_nodes(Some("c"), "wire_check no\n");
        for name in ["a", "b"] {
            testbed.cluster.write_config(name, &ConfigFiles { witness: None, ..testbed.files.clone() }).unwrap();
            testbed.run_command(name, &["reload"]);
        }

        let from = hearth_lab::now();
        assert!(run_hb_takeover(&testbed, "c").status.success());
        testbed.wait_until_served_by("c", from);
        testbed.wait_until_settled("c");

        let tables = testbed.cluster.lab.host("c").unwrap().run(&["nft", "list", "tables"]).unwrap();
        assert!(!tables.contains("netdev"), "c has an address gate, so this test proves nothing");
        let gates: Vec<_> =
            testbed.cluster.status("c").unwrap().resources.into_iter().map(|resource| resource.gate).collect();
        assert_eq!(gates, [Some("off".to_owned())]);

        let from = testbed.cluster.lab.freeze("c").unwrap();
        let status = testbed.wait_for_status("a", "another node owns the address", |status| {
            status.groups.iter().all(|group| group.state == "started" && group.node.as_deref() != Some("c"))
        });
        testbed.wait_until_served_by(status.groups[0].node.as_deref().unwrap_or_default(), from);
        testbed.cluster.lab.thaw("c").unwrap();

        let to = testbed.observe_for(ms(1000));
        let sample = testbed.sample(from, to);
        if sample.gap < ms(1000) {
            testbed.fail("the address was taken over before its lifetime had expired");
        }
        (testbed, sample)
    });
}

/// When a reload turns the owner into a witness, it stops its resources before another node starts them. When it
/// becomes a node again, it has an address gate.
#[test]
#[ignore = "needs root: ./run test"]
fn owner_can_become_a_witness_and_a_node_again_by_reloads() {
    measure_fault("49d owner made a witness by a reload, and a node again", ms(100), || {
        let testbed = start_three_nodes(None, "");
        let reload = |witness: Option<&str>| {
            let files = ConfigFiles { witness: witness.map(str::to_owned), ..testbed.files.clone() };
            for name in ["c", "a", "b"] {
                testbed.cluster.write_config(name, &files).unwrap();
                testbed.run_command(name, &["reload"]);
                testbed.observe_for(ms(100));
            }
        };

        let from = testbed.run_command("c", &["move", "--to", "c"]);
        testbed.wait_until_served_by("c", from);
        reload(Some("c"));
        testbed.wait_until_served_by("a", from);

        reload(None);
        let taken_over_at = hearth_lab::now();
        assert!(run_hb_takeover(&testbed, "c").status.success());
        testbed.wait_until_served_by("c", taken_over_at);
        let to = testbed.observe_for(DEADTIME);

        let tables = testbed.cluster.lab.host("c").unwrap().run(&["nft", "list", "tables"]).unwrap();
        let sample = testbed.sample(from, to);
        if !tables.contains("netdev") || sample.ownership.owner_sequence() != ["a", "c", "a", "c"] {
            testbed.fail(&format!("{tables}: {:?}", sample.ownership));
        }
        (testbed, sample)
    });
}

/// A takeover command on a witness has no effect, and is refused with the reason and the remedy.
#[test]
#[ignore = "needs root: ./run test"]
fn witness_refuses_a_takeover_command() {
    let testbed = start_three_nodes(Some("c"), "");
    let from = hearth_lab::now();
    let outputs = [
        (testbed.cluster.run_hearth("c", &["move", "--to", "c"]).unwrap(), "name another node"),
        (run_hb_takeover(&testbed, "c"), "with one of: a, b"),
    ];
    for (output, remedy) in outputs {
        let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
        let expected = ["c is a witness and cannot run resources", remedy];
        if output.status.success() || !expected.iter().all(|fragment| stderr.contains(fragment)) {
            testbed.fail(&format!("{}: {stderr}", output.status));
        }
    }

    let to = testbed.observe_for(ms(200));
    assert_a_keeps_address(&testbed, &testbed.sample(from, to));
}
