//! A machine of two fails, or is cut off: one test per fault.

use crate::stories::cluster::*;
use hearth_sim::Act;

/// Both serve and vote; a owns the address.
pub fn pair() -> Cluster {
    Cluster::new(2, vec![group(&["a"], vec![address(IP)])]).serving()
}

#[test]
fn two_machines_start_together_and_serve_without_waiting_for_initdead() {
    pair().fine(0);
}

#[test]
fn the_owner_loses_power_and_comes_back() {
    let mut cluster = pair();
    cluster.power_off(A);
    cluster.run_to(ms(600), "b serves", |cluster| cluster.owner() == Some(B));
    cluster.fine(530);
    cluster.run(ms(2000));
    cluster.watch();
    cluster.start(A);
    cluster.run(ms(3000));
    assert_eq!(cluster.owner(), Some(B));
    cluster.fine(0);
    // Both vote again: the other one may fail now.
    cluster.watch();
    cluster.power_off(B);
    cluster.run_to(ms(700), "a serves again", |cluster| cluster.owner() == Some(A));
    cluster.fine(530);
}

#[test]
fn the_death_of_a_standby_is_invisible_to_the_service() {
    for fault in ["power", "freeze", "cut", "kill"] {
        let mut cluster = pair();
        match fault {
            "power" => cluster.power_off(B),
            "freeze" => cluster.freeze(B),
            "kill" => cluster.kill(B),
            _ => cluster.pull(B),
        }
        cluster.run(ms(3000));
        match fault {
            "power" | "kill" => cluster.start(B),
            "freeze" => cluster.thaw(B),
            _ => cluster.plug(B),
        }
        cluster.run(ms(3000));
        assert_eq!(cluster.owner(), Some(A), "{fault}\n{}", cluster.story());
        cluster.fine(0);
        assert_eq!(cluster.site.machines[A].stops, 0, "{fault}: the owner was touched\n{}", cluster.story());
    }
}

#[test]
fn all_cables_of_the_owner_are_pulled_and_put_back() {
    let mut cluster = pair();
    cluster.pull(A);
    cluster.run_to(ms(600), "b serves", |cluster| cluster.owner() == Some(B));
    cluster.run(ms(2000));
    cluster.fine(530);
    cluster.watch();
    cluster.plug(A);
    cluster.run(ms(3000));
    assert_eq!(cluster.owner(), Some(B));
    cluster.fine(0);
}

#[test]
fn the_service_cable_of_the_owner_is_pulled_while_the_heartbeat_runs() {
    let mut cluster = pair();
    cluster.act(&Act::Pull { node: A, link: 0 });
    cluster.run_to(ms(200), "b serves", |cluster| cluster.owner() == Some(B));
    cluster.fine(150);
}

/// R-MEM-7: its ears were shut for a part of the silence.
#[test]
fn a_node_whose_links_are_all_dark_does_not_call_its_peer_dead_and_go_on_alone() {
    let mut cluster = pair();
    cluster.kill(A);
    cluster.run(ms(400));
    cluster.pull(B);
    cluster.run(ms(350));
    assert!(!cluster.has_event(B, "permit"), "{}", cluster.story());
}
