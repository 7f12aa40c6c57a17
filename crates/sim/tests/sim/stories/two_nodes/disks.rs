//! One node of a pair has a failed disk, or has lost its state.

use crate::stories::cluster::*;
use crate::stories::two_nodes::faults::start_pair;
use hearth_api::{GroupSelector, Reply, Request};
use hearth_controller::Input;

/// Reports a failed disk write to a node.
fn fail_write(cluster: &mut TestCluster, node: usize) {
    cluster.feed_input(node, Input::PersistFailed { ticket: 1, error: "no space left on device".into() });
}

/// A voter whose disk has failed must make no further Paxos promises, because it would forget them at its next restart
/// (R-LEDGER-3).
#[test]
fn a_voter_with_a_failed_disk_stops_voting_and_recovers_after_a_restart() {
    for (failed, healthy) in [(A, B), (B, A)] {
        let mut cluster = start_pair();
        fail_write(&mut cluster, failed);
        let which = GroupSelector::All;
        let request =
            if healthy == A { Request::Standby { which, wait: true } } else { Request::Takeover { which, wait: true } };
        let token = cluster.request(healthy, request);
        cluster.run(ms(3000));

        let is_done = matches!(cluster.reply_for(token), Some(Reply::Done { .. }));
        assert!(!is_done, "the move was committed without a working disk\n{}", cluster.report());
        assert!(!cluster.has_event(healthy, "node-died"), "heartbeats should continue\n{}", cluster.report());
        assert_eq!(cluster.owner(), Some(A), "{}", cluster.report());

        cluster.kill(failed);
        cluster.run(ms(50));
        cluster.start(failed);
        cluster.run(ms(1500));
        let reply = cluster.request_and_wait(failed, Request::Takeover { which: GroupSelector::All, wait: true });
        assert_eq!(cluster.owner(), Some(failed), "{reply:?}\n{}", cluster.report());
        cluster.assert_no_violations();
    }
}

/// An orderly shutdown must complete even if the node cannot write to its disk (R-LEDGER-3, R-LEAVE-1).
#[test]
fn a_node_with_a_failed_disk_can_still_shut_down_cleanly() {
    let mut cluster = start_pair();
    fail_write(&mut cluster, A);
    cluster.request(A, Request::Stop);
    cluster.wait_for(ms(2000), "a has stopped", |cluster| cluster.is_halted(A));
    cluster.wait_for(ms(1000), "b serves", |cluster| cluster.owner() == Some(B));
    cluster.assert_max_gap(800);
}

#[test]
fn a_node_that_lost_its_state_rejoins_as_a_new_voter() {
    let mut cluster = start_pair();
    cluster.power_off(B);
    cluster.run(ms(100));
    cluster.lose_state(B);
    cluster.start(B);
    cluster.run(ms(4000));
    assert_eq!(cluster.owner(), Some(A), "{}", cluster.report());
    cluster.assert_max_gap(0);

    cluster.power_off(A);
    cluster.wait_for(ms(700), "b serves", |cluster| cluster.owner() == Some(B));
}
