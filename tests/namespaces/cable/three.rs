//! Three nodes: the majority continues, and the healthy nodes are not affected.

use crate::testbed::{ADDRESS_LINE, DEADTIME, ECHO_PORT, MAX_GAP_WITHOUT_OUTAGE, Testbed, measure_fault, ms};
use hearth_lab::{ConfigFiles, Direction, Net, now};

/// Starts three nodes with an address on `a`. One of them can be a witness. `extra_ha_cf` is appended to ha.cf.
pub fn start_three_nodes(witness: Option<&str>, extra_ha_cf: &str) -> Testbed {
    let witness = witness.map(str::to_owned);
    let mut files = ConfigFiles { haresources: ADDRESS_LINE.into(), witness, ..ConfigFiles::default() };
    files.ha_cf.push_str(extra_ha_cf);
    Testbed::new(&["a", "b", "c"], files, ECHO_PORT).start_all()
}

/// Returns the name of the DC, as `a` reports it.
fn current_dc(testbed: &Testbed) -> String {
    testbed.wait_for_status("a", "a DC is elected", |status| status.dc.is_some()).dc.unwrap_or_default()
}

/// Waits until a node other than `a` owns the address and answers the client.
pub fn wait_for_takeover(testbed: &Testbed, from: u64) {
    let status = testbed.wait_for_status("b", "another node owns the address", |status| {
        status.groups.iter().all(|group| group.state == "started" && group.node.as_deref() != Some("a"))
    });
    let owner = status.groups.first().and_then(|group| group.node.clone()).unwrap_or_default();
    testbed.wait_until_served_by(&owner, from);
}

/// R-LEASE-4, R-LEDGER-4: the address fails over even if the owner was also the DC.
#[test]
#[ignore = "needs root: ./run test"]
fn address_fails_over_when_the_owner_loses_power() {
    measure_fault("40 power off, three nodes", DEADTIME + ms(100), || {
        let mut testbed = start_three_nodes(None, "");
        let from = testbed.cluster.lab.power_off("a").unwrap();
        wait_for_takeover(&testbed, from);
        let to = testbed.observe_for(ms(500));
        let sample = testbed.sample(from, to);
        (testbed, sample)
    });
}

/// A minority stops its resources before the majority starts them.
#[test]
#[ignore = "needs root: ./run test"]
fn address_fails_over_when_the_owner_is_cut_off() {
    measure_fault("41 owner cut off from both others", DEADTIME + ms(100), || {
        let testbed = start_three_nodes(None, "");
        let from = testbed.cluster.lab.drop_packets("a", &Net::ALL, &[Direction::In, Direction::Out]).unwrap();
        wait_for_takeover(&testbed, from);
        let to = testbed.observe_for(ms(500));
        let sample = testbed.sample(from, to);
        (testbed, sample)
    });
}

#[test]
#[ignore = "needs root: ./run test"]
fn address_fails_over_when_the_owner_is_frozen() {
    measure_fault("42 owner frozen, three nodes", DEADTIME + ms(100), || {
        let testbed = start_three_nodes(None, "");
        let from = testbed.cluster.lab.freeze("a").unwrap();
        wait_for_takeover(&testbed, from);
        let thawed_at = testbed.cluster.lab.thaw("a").unwrap();
        let to = testbed.observe_for(ms(1000)).max(thawed_at);
        let sample = testbed.sample(from, to);
        (testbed, sample)
    });
}

/// The loss of another node, even of the DC, does not affect a healthy owner.
#[test]
#[ignore = "needs root: ./run test"]
fn loss_of_another_node_does_not_disturb_the_owner() {
    for lose_dc in [true, false] {
        measure_fault(
            if lose_dc { "43 DC off, owner elsewhere" } else { "44 third machine off" },
            MAX_GAP_WITHOUT_OUTAGE,
            || {
                let mut testbed = start_three_nodes(None, "");
                let dc = current_dc(&testbed);
                let other = if dc == "b" { "c" } else { "b" };
                let victim = if lose_dc && dc != "a" { dc.as_str() } else { other };

                let from = testbed.cluster.lab.power_off(victim).unwrap();
                let victim = victim.to_owned();
                testbed.wait_for_status("a", "the node is reported offline", |status| {
                    status.nodes.iter().any(|node| node.name == victim && !node.online)
                });

                let to = testbed.observe_for(ms(1500));
                let sample = testbed.sample(from, to);
                (testbed, sample)
            },
        );
    }
}

/// R-PAIR-7
#[test]
#[ignore = "needs root: ./run test"]
fn the_last_node_serves_once_the_others_are_confirmed_off() {
    let mut testbed = start_three_nodes(None, "");
    for node in ["a", "b"] {
        testbed.cluster.lab.power_off(node).unwrap();
    }
    testbed.wait_for_status("c", "the status names the command", |status| {
        status.nodes.iter().filter(|node| node.online).count() == 1
            && status.summary.contains("hearth node confirm-off")
    });

    for node in ["a", "b"] {
        testbed.run_command("c", &["node", "confirm-off", node, "--yes"]);
    }
    testbed.wait_until_served_by("c", now());
}

/// R-PAIR-7
#[test]
#[ignore = "needs root: ./run test"]
fn without_quorum_the_last_node_takes_the_address_over() {
    let mut testbed = start_three_nodes(None, "quorum no\n");
    for node in ["a", "b"] {
        testbed.cluster.lab.power_off(node).unwrap();
    }
    testbed.wait_until_served_by("c", now());
    testbed.wait_for_status("c", "the status states the risk", |status| status.protection.contains("`quorum no`"));
}
