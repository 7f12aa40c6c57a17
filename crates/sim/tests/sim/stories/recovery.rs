//! `on-fail` and `multiple-active` of resources.crm, in whole clusters with fence devices.

use crate::stories::cluster::{A, B, TestCluster, ms};
use crate::stories::crm_cluster::layout;
use hearth_api::Request;
use hearth_sim::Act;
use hearth_sim::agent::AgentFault;
use hearth_types::{FailureOptions, FailurePolicy, OnFail};
use std::sync::Arc;

/// Returns a cluster that has not started yet. The resource `db` has the given crm options, and both `db` and `web`
/// prefer node a.
fn configure_cluster(nodes: usize, options: &str) -> TestCluster {
    let crm =
        format!("primitive db Dummy {options}\nprimitive web Dummy\nlocation l1 db 10: a\nlocation l2 web 10: a\n");
    TestCluster::with_layout(nodes, Vec::new(), |setup| {
        *setup = layout(&crm, nodes);
        // The parser does not see the simulated fence devices, and reads `fence` as `standby`.
        if options.ends_with("on-fail=fence") {
            let fence = |action: &str| options.contains(action).then_some(OnFail::Fence);
            let fences = FailureOptions {
                on_start_fail: fence("start"),
                on_fail: fence("monitor"),
                ..FailureOptions::default()
            };
            Arc::make_mut(&mut setup.crm[0].config).model.failure_policy =
                FailurePolicy::new(FailureOptions::default(), [("db".into(), fences)].into());
        }
    })
}

fn start_cluster(nodes: usize, options: &str) -> TestCluster {
    let mut cluster = configure_cluster(nodes, options);
    cluster.start_all();
    cluster
        .wait_for(ms(20_000), "the first start", |cluster| cluster.is_running(A, "db") && cluster.is_running(A, "web"));
    cluster.run(ms(2000));
    cluster
}

/// Injects a fault into the agent of `db` on node a, triggers the faulty operation (by a crash or by a move), and waits
/// for the recovery.
fn cluster_after_failure(nodes: usize, options: &str, fault: AgentFault) -> TestCluster {
    let mut cluster = start_cluster(nodes, options);
    cluster.set_agent_fault(A, "db", Some(fault));
    match fault {
        AgentFault::FailStart => cluster.act(&Act::ResourceDies { node: A, resource: "db".into() }),
        _ => {
            let request = Request::Move { name: Some("db".into()), from: None, to: Some("b".into()), wait: false };
            cluster.request(B, request);
        }
    }
    cluster.run(ms(25_000));
    cluster
}

fn is_fenced(cluster: &TestCluster) -> bool {
    cluster.site.nodes().any(|node| cluster.has_event(node, "fence-for-stop") && cluster.has_event(node, "node-fenced"))
}

fn clear_failures(cluster: &mut TestCluster) {
    cluster.request_and_wait(B, Request::Clear { resource: Some("db".into()) });
    cluster.run(ms(8000));
}

fn assert_remedy_is_shown(cluster: &TestCluster) {
    let status = cluster.status(B);
    let text = format!("{} {:?}", status.summary, status.groups);
    assert!(status.health != "ok" && text.contains("`hearth clear db`"), "{status:#?}");
}

#[test]
fn a_failed_start_stays_on_its_node_until_it_is_cleared() {
    for response in ["block", "stop"] {
        let mut cluster = cluster_after_failure(2, &format!("op start on-fail={response}"), AgentFault::FailStart);
        cluster.set_agent_fault(A, "db", None);
        cluster.run(ms(30_000));
        assert_eq!(
            (cluster.nodes_running("db"), cluster.nodes_running("web")),
            (vec![], vec![A]),
            "{}",
            cluster.report()
        );
        assert_remedy_is_shown(&cluster);

        clear_failures(&mut cluster);
        assert_eq!(cluster.nodes_running("db"), [A], "{}", cluster.report());
    }
}

#[test]
fn a_failed_start_moves_the_resource_or_evacuates_or_fences_its_node() {
    for (response, web, fenced) in [("restart", A, false), ("standby", B, false), ("fence", B, true)] {
        let nodes = if fenced { 3 } else { 2 };
        let mut cluster = start_cluster(nodes, &format!("op start on-fail={response}"));
        cluster.set_agent_fault(A, "db", Some(AgentFault::FailStart));
        cluster.act(&Act::ResourceDies { node: A, resource: "db".into() });
        cluster.wait_for(ms(30_000), response, |cluster| {
            let db_has_moved = cluster.nodes_running("db").iter().any(|node| *node != A);
            let web_is_placed = cluster.nodes_running("web").iter().any(|node| (*node == A) == (web == A));
            db_has_moved && web_is_placed
        });
        assert_eq!(is_fenced(&cluster), fenced, "{}", cluster.report());
    }
}

/// Harm: the node stops all resources and rejoins before it is fenced. The resource then stays down, because the
/// cluster still waits for the fencing.
#[test]
fn a_failed_monitor_fences_one_of_three_nodes() {
    let mut cluster = start_cluster(3, "op monitor interval=2s on-fail=fence");
    cluster.act(&Act::ResourceDies { node: A, resource: "db".into() });
    cluster.wait_for(ms(30_000), "the fence", is_fenced);
    cluster.wait_for(ms(30_000), "the takeover", |cluster| cluster.nodes_running("db").len() == 1);
}

/// Harm: a node is powered off although the operator has ruled that out, or the database gets a second owner.
#[test]
fn a_failed_stop_fences_the_node_unless_on_fail_says_otherwise() {
    for nodes in [2, 3] {
        assert!(is_fenced(&cluster_after_failure(nodes, "", AgentFault::FailStop)));

        let mut cluster = cluster_after_failure(nodes, "op stop on-fail=block", AgentFault::FailStop);
        assert_eq!((is_fenced(&cluster), cluster.nodes_running("db")), (false, vec![A]), "{}", cluster.report());
        assert_remedy_is_shown(&cluster);

        cluster.set_agent_fault(A, "db", None);
        clear_failures(&mut cluster);
        assert_eq!(cluster.nodes_running("db").len(), 1, "{}", cluster.report());
        cluster.assert_healthy();
    }
}

#[test]
fn an_ignored_stop_failure_lets_the_resource_move_and_is_shown() {
    let cluster = cluster_after_failure(2, "op stop on-fail=ignore", AgentFault::FailStop);
    assert_eq!((is_fenced(&cluster), cluster.nodes_running("db")), (false, vec![A, B]), "{}", cluster.report());
    assert!(cluster.status(B).failures.iter().any(|failure| failure.message.contains("may still be running")));
}

#[test]
fn a_second_instance_is_handled_as_multiple_active_says() {
    for (value, nodes, starts) in
        [("stop_unexpected", &[A][..], 1), ("stop_start", &[A], 2), ("stop_only", &[], 1), ("block", &[A, B], 1)]
    {
        let mut cluster = start_cluster(2, &format!("meta multiple-active={value}"));
        cluster.act(&Act::StartByHand { node: B, resource: "db".into() });
        cluster.run(ms(70_000));
        let found = (cluster.nodes_running("db"), cluster.site.hosts[A].start_counts[&"db".into()]);
        assert_eq!(found, (nodes.to_vec(), starts), "{value}\n{}", cluster.report());

        if nodes != [A] {
            assert_remedy_is_shown(&cluster);
            clear_failures(&mut cluster);
            assert_eq!(cluster.nodes_running("db"), [A], "{value}\n{}", cluster.report());
            cluster.assert_healthy();
        }
    }
}

/// Harm: the init system starts a second database unnoticed, or a single instance is mistaken for two.
#[test]
fn an_instance_that_is_found_at_boot_counts_only_if_the_other_one_is_really_running() {
    for (rebooted, runs) in [(&[B][..], false), (&[A, B], true)] {
        let mut cluster = start_cluster(2, "meta multiple-active=stop_only");
        rebooted.iter().for_each(|node| cluster.power_off(*node));
        cluster.run(ms(if runs { 1000 } else { 100 }));
        rebooted.iter().for_each(|node| cluster.start(*node));
        cluster.act(&Act::StartByHand { node: B, resource: "db".into() });
        cluster.run(ms(20_000));
        assert_eq!(cluster.nodes_running("db").is_empty(), !runs, "{rebooted:?}\n{}", cluster.report());
    }
}

/// Harm: a node ignores constraints that a newer release has written, and the status is healthy. Or it places nothing at all.
#[test]
fn an_undecodable_stored_model_is_reported_and_does_not_halt_placement() {
    let mut cluster = TestCluster::with_layout(2, Vec::new(), |setup| {
        *setup = layout("primitive db Dummy\nlocation l db 10: b\n", 2);
        let source = &mut Arc::make_mut(&mut setup.crm[0].config).source;
        (source.text, source.crm_digest) = (format!("{}affinity near db\n", source.text).into(), source.crm_digest ^ 1);
    });

    cluster.start_all();
    cluster.wait_for(ms(20_000), "the first start", |cluster| cluster.is_running(B, "db"));
    cluster.run(ms(2000));

    let status = cluster.status(A);
    assert_eq!(status.health.as_str(), "degraded");
    assert!(status.summary.contains("cannot read part of the cluster's resources.crm"), "{}", status.summary);
}
