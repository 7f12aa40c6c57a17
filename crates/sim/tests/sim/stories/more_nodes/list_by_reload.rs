//! The list of nodes changes while daemons run: `hearth reload` on one machine after the other. Each test is
//! named for the harm that a change could do.

use crate::stories::cluster::*;
use crate::stories::more_nodes::list_by_restart::{all_is_well, begun, list, restart, stop};
use hearth_control::{Reply, Request};
use hearth_controller::Input;
use hearth_sim::agent::Flaw;
use hearth_types::NodeName;

/// The files of these machines name just these.
fn name_only(cluster: &mut Cluster, nodes: &[usize]) {
    let names: Vec<NodeName> = nodes.iter().map(|node| NodeName::new(NAMES[*node])).collect();
    for node in nodes {
        cluster.site.machines[*node].config.cluster.nodes.clone_from(&names);
    }
}

/// The daemon takes the files of now over; one that does not run is started with them.
fn reload(cluster: &mut Cluster, node: usize) {
    if cluster.site.machines[node].controller.is_none() {
        cluster.start(node);
    } else {
        let objections = cluster.read_files(node);
        assert!(objections.is_empty(), "{node}: {objections:?}\n{}", cluster.story());
    }
    cluster.run(ms(1500));
}

fn refused(cluster: &mut Cluster, node: usize, words: &str) {
    let objections = cluster.read_files(node);
    assert!(
        objections.len() == 1 && objections[0].contains(words),
        "{node}: {words}: {objections:?}\n{}",
        cluster.story()
    );
}

fn touched(cluster: &Cluster) -> u32 {
    cluster.site.nodes().map(|node| cluster.touched(node)).sum()
}

/// How often what should run, and where, was agreed on.
fn proposed(cluster: &Cluster) -> usize {
    cluster.events(A).filter(|(_, event)| event.name == "configured").count()
}

/// R-LEAVE-2, R-JOIN-3: the new one waits for admission as any other, and votes; nothing else moves.
#[test]
fn a_machine_more_costs_the_service_a_gap() {
    for order in [[A, B, C], [B, A, C], [C, A, B], [A, C, B]] {
        let mut cluster = begun(4, 2);
        let before = touched(&cluster);
        list(&mut cluster, 3);
        order.into_iter().for_each(|node| reload(&mut cluster, node));
        all_is_well(&mut cluster, 3);
        list(&mut cluster, 4);
        [A, 3, B, C].into_iter().for_each(|node| reload(&mut cluster, node));
        all_is_well(&mut cluster, 4);
        assert_eq!(cluster.longest_gap(), ms(0), "{order:?}: a gap\n{}", cluster.story());
        assert_eq!(touched(&cluster), before, "{order:?}: something was started or stopped\n{}", cluster.story());
        assert_eq!(proposed(&cluster), 3, "{order:?}: the same is proposed again and again\n{}", cluster.story());
    }
}

#[test]
fn one_machine_alone_becomes_two_and_three() {
    for count in [2, 3] {
        let mut cluster = begun(3, 1);
        list(&mut cluster, count);
        (0..count).for_each(|node| reload(&mut cluster, node));
        all_is_well(&mut cluster, count);
        assert_eq!(cluster.longest_gap(), ms(0), "{count}: a gap\n{}", cluster.story());
    }
}

/// R-LEDGER-4: the vote of who is taken out goes with it; also of the DC, and of an owner.
#[test]
fn a_machine_less_costs_the_service_a_gap() {
    for who in ["dc", "owner", "another"] {
        let mut cluster = begun(5, 5);
        let owner = cluster.owner().expect("an owner");
        let gone = match who {
            "dc" => cluster.dc(),
            "owner" => owner,
            _ => (0..5).find(|node| *node != owner && *node != cluster.dc()).expect("five"),
        };
        stop(&mut cluster, gone);
        cluster.watch();
        let stay: Vec<usize> = (0..5).filter(|node| *node != gone).collect();
        name_only(&mut cluster, &stay);
        stay.iter().for_each(|node| reload(&mut cluster, *node));
        cluster.run(ms(3000));
        for node in &stay {
            let status = cluster.status(*node);
            assert_eq!(status.epoch.map(|epoch| epoch.voters.len()), Some(4), "{who} {node}\n{}", cluster.story());
            assert_eq!(
                (status.health.as_str(), status.nodes.len()),
                ("ok", 4),
                "{who}: {}\n{}",
                status.summary,
                cluster.story()
            );
        }
        assert_eq!(cluster.longest_gap(), ms(0), "{who}: a gap\n{}", cluster.story());
        cluster.sound();
    }
}

/// Who counts by the list of before: of three that were four two decide, and of four that were three two do not.
#[test]
fn a_majority_is_counted_by_the_list_of_before() {
    let mut cluster = begun(4, 4);
    stop(&mut cluster, 3);
    list(&mut cluster, 3);
    [A, B, C].into_iter().for_each(|node| reload(&mut cluster, node));
    all_is_well(&mut cluster, 3);
    let owner = cluster.owner().expect("an owner");
    cluster.power_off(owner);
    cluster.run_to(ms(1500), "two of three take over", |cluster| cluster.owner().is_some());

    let mut cluster = begun(4, 3);
    list(&mut cluster, 4);
    (0..4).for_each(|node| reload(&mut cluster, node));
    all_is_well(&mut cluster, 4);
    let owner = cluster.owner().expect("an owner");
    let other = (0..4).find(|node| *node != owner).expect("four");
    cluster.split(&[owner, other]);
    cluster.run(ms(4000));
    assert_eq!(cluster.owner(), None, "half of four goes on\n{}", cluster.story());
    cluster.sound();
    cluster.heal();
    all_is_well(&mut cluster, 4);
}

/// R-LEASE-1. Harm: nobody vouches any more for a machine that serves.
#[test]
fn an_owner_that_serves_is_taken_out_of_the_list() {
    let mut cluster = begun(4, 4);
    cluster.move_to(3);
    cluster.watch();
    list(&mut cluster, 3);
    for node in [A, B, C] {
        refused(&mut cluster, node, "d is removed from ha.cf but is still running: first run `hearth stop` there");
    }
    cluster.run(ms(3000));
    assert_eq!((cluster.owner(), cluster.longest_gap()), (Some(3), ms(0)), "{}", cluster.story());
    // Without that question it would cost the gap that it prevents.
    for node in [A, B, C] {
        let config = cluster.site.machines[node].config.clone();
        cluster.feed(node, Input::Reconfigured(Box::new(config)));
    }
    cluster.run(ms(3000));
    assert!(cluster.longest_gap() > ms(300), "nothing is shown\n{}", cluster.story());
    cluster.sound();
}

/// R-TAKE-1, R-TAKE-2. Harm: a machine is forgotten that is cut off and still runs something.
#[test]
fn a_machine_that_may_still_run_something_is_forgotten() {
    let mut cluster = Cluster::new(4, vec![group(&["d"], vec![address(IP), script("web")])]);
    for node in 0..4 {
        cluster.start(node);
    }
    cluster.watch();
    cluster.run_to(ms(4000), "d serves", |cluster| cluster.owner() == Some(3));
    cluster.run(ms(1500));
    // A script that does not stop: only its own word, or that it is off, clears it.
    cluster.agent(3, "web", Some(Flaw::FailStop));
    cluster.split(&[3]);
    cluster.run(ms(100));
    list(&mut cluster, 3);
    refused(&mut cluster, A, "d is removed from ha.cf but is still running");
    cluster.run(ms(4000));
    for node in [A, B, C] {
        refused(&mut cluster, node, "d is removed from ha.cf, but web may still be running there");
    }
    cluster.power_off(3);
    let token = cluster.request(A, Request::ConfirmOff { node: "d".into() });
    cluster.run_to(ms(3000), "it is off", |cluster| cluster.answered(token).is_some());
    assert!(matches!(cluster.answered(token), Some(Reply::Done { .. })), "{:?}", cluster.answered(token));
    [A, B, C].into_iter().for_each(|node| reload(&mut cluster, node));
    all_is_well(&mut cluster, 3);
}

/// R-LEDGER-4. Harm: two sides of a split go by two lists.
#[test]
fn a_list_is_changed_on_one_side_of_a_split() {
    for count in [2, 3] {
        let mut cluster = begun(count + 1, count);
        cluster.split(&[A]);
        cluster.run(ms(3000));
        cluster.complaints.clear();
        list(&mut cluster, count + 1);
        refused(
            &mut cluster,
            A,
            if count == 2 { "b is offline" } else { "cannot change while this node has no quorum" },
        );
        refused(&mut cluster, B, "a is offline");
        cluster.heal();
        cluster.run(ms(3000));
        // Of two both go on in a split: that is the pair's own exposure.
        cluster.complaints.clear();
        (0..=count).for_each(|node| reload(&mut cluster, node));
        all_is_well(&mut cluster, count + 1);
    }
}

/// Harm: a daemon that dies in the middle of the change comes back to a list of its own.
#[test]
fn a_daemon_dies_between_two_reloads() {
    for (from, to) in [(2, 3), (3, 4), (4, 3)] {
        for (reloaded, dies) in [(0, A), (1, A), (1, B), (2, A), (2, B)] {
            let mut cluster = begun(from.max(to), from);
            if to < from {
                stop(&mut cluster, to);
            }
            cluster.watch();
            let old: Vec<_> = cluster.site.machines.iter().map(|machine| machine.config.clone()).collect();
            list(&mut cluster, to);
            (0..reloaded).for_each(|node| {
                let objections = cluster.read_files(node);
                assert!(objections.is_empty(), "{objections:?}");
            });
            let new = cluster.site.machines[dies].config.clone();
            if dies >= reloaded {
                cluster.site.machines[dies].config = old[dies].clone();
            }
            restart(&mut cluster, dies);
            cluster.site.machines[dies].config = new;
            (0..to).for_each(|node| reload(&mut cluster, node));
            all_is_well(&mut cluster, to);
            assert_eq!(cluster.longest_gap(), ms(0), "{from} {to} {reloaded} {dies}: a gap\n{}", cluster.story());
        }
    }
}

/// R-JOIN-4, R-LEDGER-7. Harm: a machine that was taken out comes back with its old files and takes part, or nobody says
/// why it does not.
#[test]
fn a_machine_that_was_taken_out_comes_back_with_its_old_files() {
    let mut cluster = begun(4, 4);
    let old = cluster.site.machines[3].config.clone();
    stop(&mut cluster, 3);
    list(&mut cluster, 3);
    [A, B, C].into_iter().for_each(|node| reload(&mut cluster, node));
    all_is_well(&mut cluster, 3);
    cluster.watch();
    cluster.site.machines[3].config = old;
    cluster.start(3);
    cluster.run(ms(6000));
    let status = cluster.status(3);
    assert!(status.summary.contains("This node is not a member: ha.cf on a does not list d"), "{}", status.summary);
    assert!(
        status.notes.iter().any(|note| note.contains("ha.cf on a does not list d, which was removed")),
        "{:?}",
        status.notes
    );
    let status = cluster.status(A);
    assert!(
        status.notes.iter().any(|note| note.starts_with("d sends heartbeats but is not a member: ")),
        "{:?}",
        status.notes
    );
    assert_eq!((cluster.longest_gap(), cluster.running(3).len()), (ms(0), 0), "{}", cluster.story());
    assert_eq!(status.epoch.map(|epoch| epoch.voters.len()), Some(3));
    // Named again it is let in again, as any other, though the others have revoked an admission of it that is higher.
    list(&mut cluster, 4);
    (0..4).for_each(|node| reload(&mut cluster, node));
    all_is_well(&mut cluster, 4);
    assert_eq!(cluster.longest_gap(), ms(0), "{}", cluster.story());
    assert!(!cluster.status(A).notes.iter().any(|note| note.contains("is not a member")));
}

/// R-LEASE-3. Harm: a machine that was lost often, taken out and added again is vouched for by nobody.
#[test]
fn a_machine_that_was_lost_often_is_added_again() {
    let mut cluster = begun(4, 4);
    for _ in 0..3 {
        cluster.power_off(3);
        cluster.run(ms(2500));
        cluster.start(3);
        cluster.run(ms(4000));
    }
    cluster.power_off(3);
    cluster.run(ms(3000));
    list(&mut cluster, 3);
    [A, B, C].into_iter().for_each(|node| reload(&mut cluster, node));
    all_is_well(&mut cluster, 3);
    list(&mut cluster, 4);
    (0..4).for_each(|node| reload(&mut cluster, node));
    all_is_well(&mut cluster, 4);
    cluster.move_to(3);
    assert_eq!(cluster.owner(), Some(3), "{}", cluster.story());
}
