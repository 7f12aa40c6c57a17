//! A machine of two whose disk fails, or has forgotten everything.

use crate::stories::cluster::*;
use crate::stories::two_nodes::faults::pair;
use hearth_control::{Reply, Request, Which};
use hearth_controller::Input;

/// A write has failed there.
fn fail(cluster: &mut Cluster, node: usize) {
    cluster.feed(node, Input::PersistFailed { ticket: 1, error: "no space left on device".into() });
}

/// R-LEDGER-3: what it would promise now, its next run would not know.
#[test]
fn a_voter_whose_disk_failed_promises_nothing_more_and_is_well_after_a_restart() {
    for (failed, healthy) in [(A, B), (B, A)] {
        let mut cluster = pair();
        fail(&mut cluster, failed);
        let which = Which::All;
        let order =
            if healthy == A { Request::Standby { which, wait: true } } else { Request::Takeover { which, wait: true } };
        let token = cluster.request(healthy, order);
        cluster.run(ms(3000));
        let done = matches!(cluster.answered(token), Some(Reply::Done { .. }));
        assert!(!done, "decided without a disk\n{}", cluster.story());
        assert!(!cluster.has_event(healthy, "node-died"), "its heartbeats go on\n{}", cluster.story());
        assert_eq!(cluster.owner(), Some(A), "{}", cluster.story());
        cluster.kill(failed);
        cluster.run(ms(50));
        cluster.start(failed);
        cluster.run(ms(1500));
        let said = cluster.ask(failed, Request::Takeover { which: Which::All, wait: true });
        assert_eq!(cluster.owner(), Some(failed), "{said:?}\n{}", cluster.story());
        cluster.sound();
    }
}

/// R-LEDGER-3, R-LEAVE-1
#[test]
fn a_machine_whose_disk_failed_can_still_be_stopped_in_order() {
    let mut cluster = pair();
    fail(&mut cluster, A);
    cluster.request(A, Request::Stop);
    cluster.run_to(ms(2000), "a has stopped", |cluster| cluster.halted(A));
    cluster.run_to(ms(1000), "b serves", |cluster| cluster.owner() == Some(B));
    cluster.fine(800);
}

#[test]
fn a_machine_that_lost_its_state_does_not_vote_for_what_it_was() {
    let mut cluster = pair();
    cluster.power_off(B);
    cluster.run(ms(100));
    cluster.lose_state(B);
    cluster.start(B);
    cluster.run(ms(4000));
    assert_eq!(cluster.owner(), Some(A), "{}", cluster.story());
    cluster.fine(0);
    cluster.power_off(A);
    cluster.run_to(ms(700), "b serves", |cluster| cluster.owner() == Some(B));
}
