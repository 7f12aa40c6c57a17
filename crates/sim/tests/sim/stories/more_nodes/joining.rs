//! Starting, joining, leaving and coming back (protocol section 7), and who votes.

use crate::stories::cluster::*;
use crate::stories::more_nodes::every_fault::{mend, three_groups, well};
use crate::stories::more_nodes::faults::trio;
use hearth_control::Request;

#[test]
fn two_of_three_go_on_after_initdead_and_the_third_joins_them() {
    // R-JOIN-1, R-LEDGER-2
    let mut cluster = Cluster::new(3, vec![group(&["a"], vec![address(IP)])]);
    cluster.start(A);
    cluster.start(C);
    cluster.watch();
    cluster.run(ms(1500));
    assert_eq!(cluster.owner(), None, "the third may only be booting a moment later\n{}", cluster.story());
    cluster.run_to(ms(2000), "a serves", |cluster| cluster.owner() == Some(A));
    cluster.watch();
    cluster.start(B);
    cluster.run(ms(2500));
    for node in [A, B, C] {
        assert_eq!(cluster.voters(node), ["a", "b", "c"], "{}", cluster.story());
    }
    cluster.fine(0);
    // Now one may fail.
    cluster.power_off(A);
    cluster.run_to(ms(700), "another serves", |cluster| cluster.owner().is_some());
    cluster.fine(545);
}

#[test]
fn a_lone_machine_of_three_never_starts_anything() {
    // R-LEDGER-4: no permit exists among three.
    let mut cluster = Cluster::new(3, vec![group(&["a"], vec![address(IP)])]);
    cluster.start(A);
    cluster.watch();
    cluster.run(ms(8000));
    assert_eq!(cluster.owner(), None, "{}", cluster.story());
    let mut cluster = trio();
    cluster.split(&[A]);
    cluster.run(ms(10_000));
    assert!(cluster.running(A).is_empty(), "{}", cluster.story());
    assert!(!cluster.status(A).quorum);
}

#[test]
fn all_machines_come_back_after_a_power_cut_also_if_one_stays_off() {
    // R-JOIN-2: no initdead for those who have an epoch; what the missing one held is free after initdead by proof.
    for missing in [None, Some(A), Some(B), Some(C)] {
        let mut cluster = trio();
        for node in [A, B, C] {
            cluster.power_off(node);
        }
        cluster.run(ms(500));
        for node in [A, B, C].into_iter().filter(|node| Some(*node) != missing) {
            cluster.start(node);
            cluster.run(ms(40));
        }
        let span = if missing == Some(A) { 5000 } else { 1500 };
        cluster.run_to(ms(span), "somebody serves", |cluster| cluster.owner().is_some());
        cluster.run(ms(2000));
        cluster.sound();
    }
}

#[test]
fn an_orderly_stop_hands_over_and_the_machine_votes_again_when_it_is_back() {
    // R-LEAVE-1: of three the leaver stays an absent voter.
    for node in [A, B, C] {
        let mut cluster = trio();
        cluster.move_to(node);
        cluster.watch();
        cluster.request(node, Request::Stop);
        cluster.run_to(ms(1500), "it has stopped", |cluster| cluster.halted(node));
        cluster.run(ms(2000));
        let other = (node + 1) % 3;
        assert!(cluster.owner().is_some_and(|owner| owner != node), "{}", cluster.story());
        assert_eq!(cluster.voters(other).len(), 3);
        cluster.fine(PLANNED);
        cluster.watch();
        cluster.start(node);
        cluster.run(ms(2500));
        cluster.fine(0);
        cluster.healthy();
    }
}

#[test]
fn every_machine_is_stopped_and_started_in_turn_and_the_service_never_waits() {
    let mut cluster = trio();
    for node in [A, B, C, A] {
        cluster.request(node, Request::Stop);
        cluster.run_to(ms(2000), "it has stopped", |cluster| cluster.halted(node));
        cluster.run(ms(100));
        cluster.start(node);
        cluster.run(ms(2500));
    }
    cluster.fine(PLANNED);
}

#[test]
fn every_daemon_is_killed_and_restarted_in_turn_and_the_service_never_waits() {
    // R-LEAVE-2, R-TAKE-4: the lease bridges the restart.
    let mut cluster = trio();
    for node in [A, B, C, A, C] {
        cluster.kill(node);
        cluster.run(ms(150));
        cluster.start(node);
        cluster.run(ms(2500));
    }
    cluster.fine(0);
    assert_eq!(cluster.owner(), Some(A));
    assert_eq!(cluster.touched(A), 1, "started once\n{}", cluster.story());
}

#[test]
fn a_machine_that_lost_its_state_does_not_vote_for_what_it_was_and_takes_its_place() {
    // R-LEDGER-3, R-JOIN-3
    for node in [A, B, C] {
        let mut cluster = three_groups(3);
        cluster.power_off(node);
        cluster.run(ms(100));
        cluster.lose_state(node);
        cluster.start(node);
        well(&mut cluster, &format!("{} came up without its state", NAMES[node]));
        cluster.run(ms(2500));
        assert_eq!(cluster.voters(node), ["a", "b", "c"], "{}", cluster.story());
        // All three count: another one may fail.
        let other = (node + 1) % 3;
        cluster.power_off(other);
        cluster.run_to(ms(1500), "it is served", |cluster| cluster.owner().is_some());
        cluster.run(ms(1000));
        mend(&mut cluster);
        well(&mut cluster, "all are back");
    }
}
