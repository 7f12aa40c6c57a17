//! The list of nodes changes, by reloads, daemon by daemon, or while all are stopped: what ran runs on, and nobody goes on
//! by half of a list.

use crate::stories::cluster::*;
use hearth_control::Request;
use hearth_sim::layout::us;
use hearth_types::NodeName;

/// Of the first so many machines.
pub fn names(count: usize) -> Vec<NodeName> {
    NAMES[..count].iter().copied().map(NodeName::new).collect()
}

/// The files of the first `count` machines name just these.
pub fn list(cluster: &mut Cluster, count: usize) {
    let (names, permits) = (names(count), cluster.site.layout.permits(count));
    for machine in cluster.site.machines.iter_mut().take(count) {
        machine.config.cluster.nodes.clone_from(&names);
        machine.config.cluster.permits = permits;
    }
}

/// Of `all` machines the first `count` have begun, and one serves the address.
pub fn begun(all: usize, count: usize) -> Cluster {
    let mut cluster = Cluster::laid_out(all, vec![group(&["a"], vec![address(IP)])], |layout| {
        layout.is_to_come = all == count + 1;
        layout.moving = layout.is_to_come.then_some(count);
    });
    list(&mut cluster, count);
    (0..count).for_each(|node| cluster.start(node));
    cluster.run_to(ms(3000), "somebody serves", |cluster| cluster.owner().is_some());
    cluster.run(ms(1500));
    cluster.watch();
    cluster
}

pub fn stop(cluster: &mut Cluster, node: usize) {
    cluster.request(node, Request::Stop);
    cluster.run(ms(1500));
    assert!(cluster.site.machines[node].controller.is_none(), "it does not stop\n{}", cluster.story());
}

/// The daemon is killed, and the next one reads the files of now and adopts what runs.
pub fn restart(cluster: &mut Cluster, node: usize) {
    cluster.kill(node);
    cluster.run(ms(20));
    cluster.start(node);
    cluster.run(ms(1500));
}

pub fn all_is_well(cluster: &mut Cluster, count: usize) {
    cluster.run(ms(8000));
    for node in 0..count {
        let status = cluster.status(node);
        let voters = status.epoch.as_ref().map(|epoch| epoch.voters.len());
        assert_eq!(voters, Some(count), "{node}: {}\n{}", status.summary, cluster.story());
        assert_eq!(status.health, "ok", "{node}: {}\n{}", status.summary, cluster.story());
        let note = status.notes.iter().find(|note| note.contains("ha.cf"));
        assert_eq!(note, None, "{node}\n{}", cluster.story());
    }
    cluster.sound();
    assert!(cluster.owner().is_some(), "{}", cluster.story());
}

/// Harm: a machine is added as the manual says, and the service never starts again.
#[test]
fn a_pair_that_was_stopped_in_order_comes_back_as_three() {
    let mut cluster = begun(3, 2);
    [A, B].into_iter().for_each(|node| stop(&mut cluster, node));
    list(&mut cluster, 3);
    (0..3).for_each(|node| cluster.start(node));
    all_is_well(&mut cluster, 3);
}

/// Harm: the added machine is named, started, and never let in.
#[test]
fn a_pair_that_lost_power_comes_back_as_three() {
    let mut cluster = begun(3, 2);
    [A, B].into_iter().for_each(|node| cluster.power_off(node));
    list(&mut cluster, 3);
    (0..3).for_each(|node| cluster.start(node));
    all_is_well(&mut cluster, 3);
}

/// R-LEAVE-2: by daemons that are replaced while everything runs, one after the other, in whatever order.
#[test]
fn a_pair_becomes_three_and_three_become_four_without_a_gap() {
    for order in [[A, B, C], [B, A, C], [C, A, B], [A, C, B]] {
        let mut cluster = begun(4, 2);
        list(&mut cluster, 3);
        for node in order {
            restart(&mut cluster, node);
        }
        all_is_well(&mut cluster, 3);
        list(&mut cluster, 4);
        for node in [A, 3, B, C] {
            restart(&mut cluster, node);
        }
        all_is_well(&mut cluster, 4);
        assert_eq!(cluster.longest_gap(), ms(0), "{order:?}: a gap\n{}", cluster.story());
    }
}

/// Harm: a machine dies while its file and the other's differ, and nothing ever runs again.
#[test]
fn a_machine_that_dies_between_two_lists_costs_no_more_than_before() {
    for (new, dies) in [(A, A), (A, B), (B, A), (B, B)] {
        let mut cluster = begun(3, 2);
        list(&mut cluster, 3);
        restart(&mut cluster, new);
        cluster.power_off(dies);
        cluster.run(ms(3000));
        cluster.start(dies);
        cluster.run(ms(3000));
        for node in [A, B, C] {
            restart(&mut cluster, node);
        }
        all_is_well(&mut cluster, 3);
    }
}

/// The same where they lose each other for a while; each may have gone on, as a pair without a tiebreaker does.
#[test]
fn a_split_between_two_lists_heals() {
    for new in [A, B] {
        let mut cluster = begun(3, 2);
        list(&mut cluster, 3);
        restart(&mut cluster, new);
        cluster.split(&[A]);
        cluster.run(ms(3000));
        cluster.heal();
        cluster.run(ms(3000));
        cluster.complaints.clear();
        for node in [A, B, C] {
            restart(&mut cluster, node);
        }
        all_is_well(&mut cluster, 3);
    }
}

/// R-LEASE-5. Harm: one of two goes on alone, a third is added, and the one loses its power before it has let the other one
/// back in; all three come up, and wait for each other for ever.
#[test]
fn the_only_voter_of_a_new_list_loses_its_power_and_nothing_ever_runs_again() {
    for span in (0..5000).step_by(250) {
        let mut cluster = begun(3, 2);
        cluster.power_off(B);
        cluster.run(ms(3000));
        list(&mut cluster, 3);
        restart(&mut cluster, A);
        [B, C].into_iter().for_each(|node| cluster.start(node));
        cluster.run_to(ms(3000), "the list is agreed", |cluster| {
            let record = cluster.site.machines[A].controller.as_ref().and_then(|it| it.record());
            record.is_some_and(|record| record.node_order.len() == 3)
        });
        cluster.run(us(span));
        cluster.power_off(A);
        cluster.run(ms(700));
        cluster.start(A);
        all_is_well(&mut cluster, 3);
    }
}

/// R-LEDGER-4: a machine that has stopped in order, and that no file names any more, does not keep its vote.
#[test]
fn five_become_four_and_four_become_three_without_a_gap() {
    let mut cluster = begun(5, 5);
    for count in [4, 3] {
        stop(&mut cluster, count);
        list(&mut cluster, count);
        (0..count).for_each(|node| restart(&mut cluster, node));
        all_is_well(&mut cluster, count);
    }
    assert_eq!(cluster.longest_gap(), ms(0), "a gap\n{}", cluster.story());
}

/// R-LEDGER-4. Harm: the third machine is taken out of ha.cf, and what is left counts as a pair of which each goes on alone.
#[test]
fn maintenance_turns_three_into_an_unfenced_pair() {
    let mut cluster = begun(3, 3);
    [C, B, A].into_iter().for_each(|node| cluster.power_off(node));
    list(&mut cluster, 2);
    (0..2).for_each(|node| cluster.start(node));
    cluster.run(ms(8000));
    cluster.split(&[A]);
    cluster.run(ms(5000));
    cluster.sound();
    for node in [A, B] {
        let status = cluster.status(node);
        let voters = status.epoch.as_ref().map(|epoch| epoch.voters.len());
        assert_eq!(voters, Some(3), "{node} goes on alone\n{}", cluster.story());
        assert!(
            status.notes.iter().any(|note| note.contains("c is missing from ha.cf on this node")),
            "{:?}",
            status.notes
        );
    }
}

#[test]
fn three_that_were_stopped_and_forgot_come_back_as_a_pair() {
    let mut cluster = begun(3, 3);
    [C, B, A].into_iter().for_each(|node| stop(&mut cluster, node));
    (0..3).for_each(|node| cluster.lose_state(node));
    list(&mut cluster, 2);
    (0..2).for_each(|node| cluster.start(node));
    all_is_well(&mut cluster, 2);
}
