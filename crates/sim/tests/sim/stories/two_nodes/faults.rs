//! One node of a pair fails or is cut off, with one test for each fault.

use crate::stories::cluster::*;
use hearth_sim::Act;

/// Returns a running pair in which both nodes vote and a owns the address.
pub fn start_pair() -> TestCluster {
    TestCluster::new(2, vec![group(&["a"], vec![address(IP)])]).start_serving()
}

#[test]
fn two_nodes_that_start_together_do_not_wait_for_initdead() {
    start_pair().assert_max_gap(0);
}

#[test]
fn the_owner_loses_power_and_returns_as_a_standby() {
    let mut cluster = start_pair();
    cluster.power_off(A);
    cluster.wait_for(ms(600), "b serves", |cluster| cluster.owner() == Some(B));
    cluster.assert_max_gap(530);

    cluster.run(ms(2000));
    cluster.restart_measurement();
    cluster.start(A);
    cluster.run(ms(3000));
    assert_eq!(cluster.owner(), Some(B));
    cluster.assert_max_gap(0);

    // Both nodes vote again, so the pair survives the loss of the other one.
    cluster.restart_measurement();
    cluster.power_off(B);
    cluster.wait_for(ms(700), "a serves again", |cluster| cluster.owner() == Some(A));
    cluster.assert_max_gap(530);
}

#[test]
fn the_death_of_a_standby_is_invisible_to_the_service() {
    for fault in ["power", "freeze", "cut", "kill"] {
        let mut cluster = start_pair();
        match fault {
            "power" => cluster.power_off(B),
            "freeze" => cluster.freeze(B),
            "kill" => cluster.kill(B),
            _ => cluster.pull_cables(B),
        }
        cluster.run(ms(3000));

        match fault {
            "power" | "kill" => cluster.start(B),
            "freeze" => cluster.thaw(B),
            _ => cluster.plug_cables(B),
        }
        cluster.run(ms(3000));

        assert_eq!(cluster.owner(), Some(A), "{fault}\n{}", cluster.report());
        cluster.assert_max_gap(0);
        assert_eq!(cluster.site.hosts[A].stop_count, 0, "{fault}: the owner stopped a resource\n{}", cluster.report());
    }
}

#[test]
fn an_unplugged_owner_fails_over_and_returns_as_a_standby() {
    let mut cluster = start_pair();
    cluster.pull_cables(A);
    cluster.wait_for(ms(600), "b serves", |cluster| cluster.owner() == Some(B));
    cluster.run(ms(2000));
    cluster.assert_max_gap(530);

    cluster.restart_measurement();
    cluster.plug_cables(A);
    cluster.run(ms(3000));
    assert_eq!(cluster.owner(), Some(B));
    cluster.assert_max_gap(0);
}

#[test]
fn pulling_only_the_service_cable_of_the_owner_fails_over_quickly() {
    let mut cluster = start_pair();
    cluster.act(&Act::Pull { node: A, link: 0 });
    cluster.wait_for(ms(200), "b serves", |cluster| cluster.owner() == Some(B));
    cluster.assert_max_gap(150);
}

/// The node could not receive heartbeats during part of its peer's silence, so that silence does not show that the peer
/// is dead (R-MEM-7).
#[test]
fn a_node_without_any_carrier_does_not_continue_alone() {
    let mut cluster = start_pair();
    cluster.kill(A);
    cluster.run(ms(400));
    cluster.pull_cables(B);
    cluster.run(ms(350));
    assert!(!cluster.has_event(B, "permit"), "{}", cluster.report());
}
