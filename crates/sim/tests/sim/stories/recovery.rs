//! `on-fail` and `multiple-active` of resources.crm, in whole clusters with fence devices.

use crate::stories::by_file::layout;
use crate::stories::cluster::{A, B, Cluster, ms};
use hearth_control::Request;
use hearth_sim::Act;
use hearth_sim::agent::Flaw;
use hearth_types::{Failing, FailurePolicy, OnFail};
use std::sync::Arc;

/// Returns a cluster that has not started yet. `db` has these options; it and `web` prefer node a.
fn configured(nodes: usize, options: &str) -> Cluster {
    let crm =
        format!("primitive db Dummy {options}\nprimitive web Dummy\nlocation l1 db 10: a\nlocation l2 web 10: a\n");
    Cluster::laid_out(nodes, Vec::new(), |it| {
        *it = layout(&crm, nodes);
        // The parser does not see the simulated fence devices, and reads `fence` as `standby`.
        if options.ends_with("on-fail=fence") {
            let fence = |action: &str| options.contains(action).then_some(OnFail::Fence);
            let fences = Failing { on_start_fail: fence("start"), on_fail: fence("monitor"), ..Failing::default() };
            Arc::make_mut(&mut it.crm[0].config).model.failing =
                FailurePolicy::new(Failing::default(), [("db".into(), fences)].into());
        }
    })
}

fn started(nodes: usize, options: &str) -> Cluster {
    let mut cluster = configured(nodes, options);
    cluster.start_all();
    cluster.run_to(ms(20_000), "the first start", |it| it.runs(A, "db") && it.runs(A, "web"));
    cluster.run(ms(2000));
    cluster
}

/// Lets `db` die on node a, where its agent has a flaw from now on, and waits for the recovery.
fn broken(nodes: usize, options: &str, flaw: Flaw) -> Cluster {
    let mut cluster = started(nodes, options);
    cluster.agent(A, "db", Some(flaw));
    match flaw {
        Flaw::FailStart => cluster.act(&Act::Dies { node: A, resource: "db".into() }),
        _ => drop(
            cluster
                .request(B, Request::Move { name: Some("db".into()), from: None, to: Some("b".into()), wait: false }),
        ),
    }
    cluster.run(ms(25_000));
    cluster
}

fn is_fenced(cluster: &Cluster) -> bool {
    cluster.site.nodes().any(|node| cluster.has_event(node, "fence-for-stop") && cluster.has_event(node, "node-fenced"))
}

fn clear(cluster: &mut Cluster) {
    cluster.ask(B, Request::Clear { resource: Some("db".into()) });
    cluster.run(ms(8000));
}

fn names_the_remedy(cluster: &Cluster) {
    let status = cluster.status(B);
    assert!(
        status.health != "ok" && format!("{} {:?}", status.summary, status.groups).contains("`hearth clear db`"),
        "{status:#?}"
    );
}

#[test]
fn a_failed_start_stays_on_its_node_until_it_is_cleared() {
    for response in ["block", "stop"] {
        let mut cluster = broken(2, &format!("op start on-fail={response}"), Flaw::FailStart);
        cluster.agent(A, "db", None);
        cluster.run(ms(30_000));
        assert_eq!((cluster.servers("db"), cluster.servers("web")), (vec![], vec![A]), "{}", cluster.story());
        names_the_remedy(&cluster);
        clear(&mut cluster);
        assert_eq!(cluster.servers("db"), [A], "{}", cluster.story());
    }
}

#[test]
fn a_failed_start_moves_the_resource_or_empties_or_fences_its_node() {
    for (response, web, fenced) in [("restart", A, false), ("standby", B, false), ("fence", B, true)] {
        let mut cluster = started(3 - usize::from(!fenced), &format!("op start on-fail={response}"));
        cluster.agent(A, "db", Some(Flaw::FailStart));
        cluster.act(&Act::Dies { node: A, resource: "db".into() });
        cluster.run_to(ms(30_000), response, |it| {
            it.servers("db").iter().any(|node| *node != A)
                && it.servers("web").iter().any(|node| (*node == A) == (web == A))
        });
        assert_eq!(is_fenced(&cluster), fenced, "{}", cluster.story());
    }
}

/// Harm: the node stops everything and rejoins before its fence, and then keeps the resource down while it waits for that fence.
#[test]
fn a_failed_monitor_fences_one_of_three_nodes() {
    let mut cluster = started(3, "op monitor interval=2s on-fail=fence");
    cluster.act(&Act::Dies { node: A, resource: "db".into() });
    cluster.run_to(ms(30_000), "the fence", is_fenced);
    cluster.run_to(ms(30_000), "the takeover", |it| it.servers("db").len() == 1);
}

/// Harm: a node is powered off although the operator has ruled that out, or the database gets a second owner.
#[test]
fn a_failed_stop_fences_the_node_unless_on_fail_says_otherwise() {
    for nodes in [2, 3] {
        assert!(is_fenced(&broken(nodes, "", Flaw::FailStop)));
        let mut cluster = broken(nodes, "op stop on-fail=block", Flaw::FailStop);
        assert_eq!((is_fenced(&cluster), cluster.servers("db")), (false, vec![A]), "{}", cluster.story());
        names_the_remedy(&cluster);
        cluster.agent(A, "db", None);
        clear(&mut cluster);
        assert_eq!(cluster.servers("db").len(), 1, "{}", cluster.story());
        cluster.healthy();
    }
}

#[test]
fn an_ignored_stop_failure_lets_the_resource_move_and_is_shown() {
    let cluster = broken(2, "op stop on-fail=ignore", Flaw::FailStop);
    assert_eq!((is_fenced(&cluster), cluster.servers("db")), (false, vec![A, B]), "{}", cluster.story());
    assert!(cluster.status(B).failures.iter().any(|it| it.message.contains("may still be running")));
}

#[test]
fn a_second_instance_is_handled_as_multiple_active_says() {
    for (value, nodes, starts) in
        [("stop_unexpected", &[A][..], 1), ("stop_start", &[A], 2), ("stop_only", &[], 1), ("block", &[A, B], 1)]
    {
        let mut cluster = started(2, &format!("meta multiple-active={value}"));
        cluster.act(&Act::ByHand { node: B, resource: "db".into() });
        cluster.run(ms(70_000));
        let found = (cluster.servers("db"), cluster.site.machines[A].starts[&"db".into()]);
        assert_eq!(found, (nodes.to_vec(), starts), "{value}\n{}", cluster.story());
        if nodes != [A] {
            names_the_remedy(&cluster);
            clear(&mut cluster);
            assert_eq!(cluster.servers("db"), [A], "{value}\n{}", cluster.story());
            cluster.healthy();
        }
    }
}

/// Harm: the init system starts a second database, and nobody learns of it; or a single one is taken for two.
#[test]
fn an_instance_that_is_found_at_boot_counts_only_if_the_other_one_is_really_running() {
    for (rebooted, runs) in [(&[B][..], false), (&[A, B], true)] {
        let mut cluster = started(2, "meta multiple-active=stop_only");
        rebooted.iter().for_each(|node| cluster.power_off(*node));
        cluster.run(ms(if runs { 1000 } else { 100 }));
        rebooted.iter().for_each(|node| cluster.start(*node));
        cluster.act(&Act::ByHand { node: B, resource: "db".into() });
        cluster.run(ms(20_000));
        assert_eq!(cluster.servers("db").is_empty(), !runs, "{rebooted:?}\n{}", cluster.story());
    }
}

/// Harm: a node ignores constraints that a newer release has written, and the status is healthy. Or it places nothing at all.
#[test]
fn an_outline_that_cannot_be_decoded_is_reported_and_does_not_halt_placement() {
    let mut cluster = Cluster::laid_out(2, Vec::new(), |it| {
        *it = layout("primitive db Dummy\nlocation l db 10: b\n", 2);
        let source = &mut Arc::make_mut(&mut it.crm[0].config).source;
        (source.text, source.digest) = (format!("{}affinity near db\n", source.text).into(), source.digest ^ 1);
    });
    cluster.start_all();
    cluster.run_to(ms(20_000), "the first start", |it| it.runs(B, "db"));
    cluster.run(ms(2000));
    let status = cluster.status(A);
    assert_eq!(status.health.as_str(), "degraded");
    assert!(status.summary.contains("cannot read part of the cluster's resources.crm"), "{}", status.summary);
}
