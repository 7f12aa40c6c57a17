//! `hearth node add` and `hearth node remove`: one order on one machine, the same files on all.

use crate::stories::cluster::*;
use crate::stories::more_nodes::list_by_restart::{all_is_well, begun, list, names, restart};
use hearth_control::{Reply, Request};
use hearth_types::NodeName;

fn add(name: &str) -> Request {
    Request::NodeAdd { node: name.into(), ucast: Vec::new() }
}

fn remove(name: &str) -> Request {
    Request::NodeRemove { node: name.into() }
}

fn done(cluster: &mut Cluster, node: usize, request: Request) -> String {
    match cluster.ask(node, request) {
        Reply::Done { text, .. } => text,
        other => panic!("{other:?}\n{}", cluster.story()),
    }
}

fn refused(cluster: &mut Cluster, node: usize, request: Request, words: &str) {
    match cluster.ask(node, request) {
        Reply::Refused { reason, .. } => assert!(reason.contains(words), "{words}: {reason}"),
        other => panic!("{words}: {other:?}"),
    }
}

/// R-JOIN-3, R-LEAVE-2: the new one is started with the files of the others, and waits for admission as any other.
#[test]
fn a_machine_is_named_on_one_node_only() {
    for (from, by) in [(2, B), (3, A), (3, C)] {
        let mut cluster = begun(4, from);
        let text = done(&mut cluster, by, add(NAMES[from]));
        assert!(text.contains(&format!("{} has been added to ha.cf on a, b", NAMES[from])), "{text}");
        for node in 0..from {
            assert_eq!(cluster.named(node), names(from + 1), "{from} {node}");
        }
        list(&mut cluster, from + 1);
        cluster.start(from);
        all_is_well(&mut cluster, from + 1);
        assert_eq!(cluster.longest_gap(), ms(0), "{from}: a gap\n{}", cluster.story());
    }
}

/// R-LEAVE-1, R-LEDGER-4: it stops in order first, whatever it is; what ran there moves, nothing else is touched.
#[test]
fn a_machine_is_taken_out_while_it_runs_something() {
    for (gone, serves, leads) in [(3, false, false), (3, true, false), (A, false, true), (A, true, true)] {
        let mut cluster = begun(4, 4);
        if cluster.owner() != Some(if serves { gone } else { B }) {
            cluster.move_to(if serves { gone } else { B });
        }
        assert_eq!(cluster.dc() == gone, leads, "{}", cluster.story());
        cluster.watch();
        let by = if gone == A { B } else { A };
        let text = done(&mut cluster, by, remove(NAMES[gone]));
        assert!(text.starts_with(&format!("{} has been removed; the remaining nodes are ", NAMES[gone])), "{text}");
        cluster.run(ms(2000));
        let stay: Vec<usize> = (0..4).filter(|node| *node != gone).collect();
        for node in stay {
            assert!(!cluster.named(node).contains(&NodeName::new(NAMES[gone])));
            let status = cluster.status(node);
            let votes = status.epoch.map(|epoch| epoch.voters.len());
            assert_eq!((status.health.as_str(), votes), ("ok", Some(3)), "{}\n{}", status.summary, cluster.story());
        }
        assert!(cluster.halted(gone) && cluster.running(gone).is_empty());
        // A planned move of an address, or nothing.
        let bound = if serves { ms(PLANNED) } else { ms(0) };
        assert!(cluster.longest_gap() <= bound, "{gone} {serves}: {:?}\n{}", cluster.longest_gap(), cluster.story());
        cluster.sound();
    }
}

/// Three nodes with an address and a service on `owner`.
fn trio(owner: usize, lay_out: impl FnOnce(&mut hearth_sim::Layout)) -> Cluster {
    let mut cluster = Cluster::laid_out(3, vec![group(&[NAMES[owner]], vec![address(IP), script("web")])], lay_out);
    cluster.start_all();
    cluster.run_to(ms(4000), "the owner serves", |cluster| cluster.runs(owner, "web"));
    cluster.run(ms(1500));
    cluster.watch();
    cluster
}

/// R-LEDGER-4. Harm: going from three nodes to two needs downtime, or the two that stay never fail over.
#[test]
fn three_become_a_pair_without_a_gap_and_then_fail_over() {
    for (owner, gone, is_dead) in [(A, C, false), (B, C, false), (B, A, false), (A, C, true), (C, A, true)] {
        let mut cluster = trio(owner, |_| {});
        let (other, touched) = (3 - owner - gone, cluster.touched(owner));
        if is_dead {
            cluster.power_off(gone);
            cluster.run(ms(2000));
        }
        done(&mut cluster, other, remove(NAMES[gone]));
        cluster.run(ms(2000));
        assert_eq!(
            (cluster.voters(owner).len(), cluster.status(other).health.as_str()),
            (2, "ok"),
            "{}",
            cluster.story()
        );
        assert_eq!((cluster.longest_gap(), cluster.touched(owner)), (ms(0), touched), "{}", cluster.story());
        cluster.power_off(owner);
        cluster.run_to(ms(2000), "the other one takes over", |cluster| cluster.runs(other, "web"));
        cluster.sound();
    }
}

/// R-LEDGER-4. Harm: in the middle of that change one node goes by the rules of a pair, and another by a majority.
#[test]
fn no_fault_while_three_become_a_pair_makes_two_owners() {
    let faults: [fn(&mut Cluster); 5] = [
        |cluster| cluster.split(&[A]),
        |cluster| cluster.split(&[B]),
        |cluster| cluster.power_off(A),
        |cluster| restart(cluster, B),
        |cluster| cluster.freeze(B),
    ];
    let moments =
        || (0..900).step_by(75).map(ms).chain((0..12).map(|step| ms(380) + hearth_sim::layout::us(step * 1500)));
    for (owner, fault, moment) in [A, B]
        .into_iter()
        .flat_map(|it| faults.map(|fault| (it, fault)))
        .flat_map(|(owner, fault)| moments().map(move |it| (owner, fault, it)))
    {
        let mut cluster = trio(owner, |layout| (layout.stonith, layout.unfenced) = (true, false));
        cluster.request(A, remove("c"));
        cluster.run(moment);
        fault(&mut cluster);
        cluster.run(ms(500));
        // The removed node comes back with its old files.
        cluster.start(C);
        cluster.run(ms(3500));
        cluster.heal();
        cluster.thaw(B);
        cluster.run(ms(1500));
        cluster.sound();
    }
}

/// R-LEAVE-3. Harm: `hearth stop --all` starts the services on each node that stops later.
#[test]
fn stopping_all_nodes_moves_nothing() {
    for (count, by) in [(2, A), (2, B), (3, A), (3, B), (3, C), (5, C)] {
        let groups = [("a", "web"), ("b", "db")].map(|(node, name)| group(&[node], vec![script(name)]));
        let mut cluster = Cluster::new(count, [vec![group(&["b"], vec![address(IP)])], groups.to_vec()].concat());
        cluster.start_all();
        cluster.run_to(ms(4000), "all runs", |cluster| cluster.runs(A, "web") && cluster.runs(B, "db"));
        cluster.run(ms(1500));
        cluster.agent(B, "db", Some(hearth_sim::agent::Flaw::Slow));
        let starts = |cluster: &Cluster| cluster.site.machines.iter().map(|it| it.starts.clone()).collect::<Vec<_>>();
        let before = starts(&cluster);
        let token = cluster.request(by, Request::StopAll);
        cluster.run_to(ms(8000), "it is answered", |cluster| cluster.answered(token).is_some());
        assert!(
            matches!(cluster.answered(token), Some(Reply::Done { notes, .. }) if notes.is_empty()),
            "{}",
            cluster.story()
        );
        assert!((0..count).all(|node| cluster.running(node).is_empty()), "{}", cluster.story());
        cluster.run(ms(1000));
        assert!((0..count).all(|node| cluster.halted(node)), "{}", cluster.story());
        assert_eq!(starts(&cluster), before, "{}", cluster.story());
        let alarms = (0..count)
            .flat_map(|node| cluster.events(node))
            .filter(|(_, it)| it.severity == hearth_controller::Severity::Error);
        assert_eq!(alarms.count(), 0, "{}", cluster.story());
        cluster.start_all();
        cluster.run_to(ms(4000), "all runs again", |cluster| cluster.runs(A, "web") && cluster.owner().is_some());
        cluster.sound();
    }
}

/// R-LEDGER-4, R-TAKE-1. Harm: an order leaves nobody, or two lists behind.
#[test]
fn an_order_that_would_harm_is_carried_out() {
    let mut cluster = begun(3, 3);
    refused(&mut cluster, A, remove("a"), "a is the local node");
    refused(&mut cluster, A, remove("x"), "unknown node x; the nodes are: a, b, c");
    let mut cluster = begun(2, 2);
    refused(&mut cluster, A, remove("b"), "cannot be removed from a running two-node cluster");
    let mut cluster = begun(1, 1);
    refused(&mut cluster, A, remove("a"), "a is the local node");
    // Another machine is off: its file would go on saying something else.
    let mut cluster = begun(5, 4);
    cluster.power_off(C);
    cluster.run(ms(2000));
    refused(&mut cluster, A, remove("d"), "c is offline");
    refused(&mut cluster, A, add("e"), "c is offline");
    assert!((0..2).all(|node| cluster.named(node) == names(4)));
    done(&mut cluster, A, remove("c"));
    // What is lost and may still run something.
    let mut cluster = Cluster::new(4, vec![group(&["d"], vec![address(IP), script("web")])]);
    (0..4).for_each(|node| cluster.start(node));
    cluster.run_to(ms(4000), "d serves", |cluster| cluster.runs(3, "web"));
    cluster.run(ms(1500));
    cluster.split(&[3]);
    cluster.run(ms(3000));
    refused(&mut cluster, A, remove("d"), "d is removed from ha.cf, but web may still be running there");
    assert!((0..3).all(|node| cluster.named(node) == names(4)));
}

/// R-WIRE-6. Harm: a daemon that drops what it does not know is waited for, and half a minute later nobody knows why nothing
/// was done.
#[test]
fn an_order_waits_for_a_daemon_that_does_not_know_it() {
    for (count, old, request) in [(3, C, add("d")), (4, C, remove("d")), (4, 3, remove("d"))] {
        let mut cluster = Cluster::new(4, vec![group(&["a"], vec![address(IP)])]);
        list(&mut cluster, count);
        cluster.install(old, 3);
        (0..count).for_each(|node| cluster.start(node));
        cluster.run(ms(3000));
        let token = cluster.request(A, request);
        cluster.run(ms(20));
        match cluster.answered(token) {
            Some(Reply::Refused { reason, help, .. }) => {
                assert!(reason.contains(&format!("hearthd on {} is too old", NAMES[old])), "{reason}");
                assert!(help.as_deref().is_some_and(|way| way.contains("upgrade hearthd")), "{help:?}");
            }
            other => panic!("{other:?}\n{}", cluster.story()),
        }
        assert!((0..count).all(|node| cluster.named(node) == names(count)));
    }
}

/// Harm: a daemon that is killed in the middle of the change, or the one that ordered it, comes back to a list of its own.
#[test]
fn a_daemon_is_killed_in_the_middle_of_an_order() {
    for dies in [A, B] {
        for after in [0, 1, 2, 4, 5, 6, 7, 8, 100, 600, 800, 840, 850, 852, 854, 856, 858, 860, 864, 900] {
            for more in [true, false] {
                let mut cluster = if more { begun(4, 3) } else { begun(4, 4) };
                let request = || if more { add("d") } else { remove("d") };
                cluster.request(A, request());
                cluster.run(ms(after));
                restart(&mut cluster, dies);
                cluster.run(ms(3000));
                let lists = [names(3), names(4)];
                assert!((0..3).all(|node| lists.contains(&cluster.named(node))), "{dies} {after} {more}");
                // The same order again brings the rest after.
                match cluster.ask(C, request()) {
                    Reply::Done { .. } => {}
                    Reply::Refused { reason, .. } if reason.contains("unknown node d") => {}
                    other => panic!("{dies} {after} {more}: {other:?}\n{}", cluster.story()),
                }
                let count = if more { 4 } else { 3 };
                assert!((0..3).all(|node| cluster.named(node) == names(count)), "{dies} {after} {more}");
                if more {
                    list(&mut cluster, 4);
                    cluster.start(3);
                }
                all_is_well(&mut cluster, count);
                assert!(
                    cluster.longest_gap() <= ms(PLANNED),
                    "{dies} {after}: {:?}\n{}",
                    cluster.longest_gap(),
                    cluster.story()
                );
            }
        }
    }
}
