//! A service that a restart does not repair moves early, unless that could make things worse (R-TAKE-23).

use crate::seed_search::find_failing_seeds;
use crate::stories::cluster::{A, B, C, IP, TestCluster, address, group, ms, script};
use crate::stories::readiness::assert_published;
use hearth_api::{Reply, Request};
use hearth_controller::{Input, Output};
use hearth_sim::agent::AgentFault;
use hearth_sim::layout::check;
use hearth_sim::swarm::draw_sick_services;
use hearth_sim::{Act, FeatureAct, Layout};
use hearth_types::{FailureOptions, FailurePolicy, OpAction, OpTimeouts, ResourceSpec, TestFault};

/// Returns a cluster whose node a is running the address, `service` and its check `page`, with the default timeouts.
fn checked_cluster(count: usize, service: &str, configure: impl FnOnce(&mut Layout)) -> TestCluster {
    let monitored = |spec| ResourceSpec { monitor: Some(ms(500)), timeouts: OpTimeouts::default(), ..spec };
    let members = vec![address(IP), monitored(script(service)), monitored(check("page"))];
    let configure = |layout: &mut Layout| {
        (layout.stonith, layout.records_outages, layout.alerts) = (true, true, true);
        configure(layout);
    };
    TestCluster::with_layout(count, vec![group(&["a", "b"], members)], configure).start_serving()
}

/// Makes `resource` fail on a node, and keeps the check from passing there. Returns the owner after a tenth of its timeout.
fn fail_for_good(cluster: &mut TestCluster, node: usize, resource: &str) -> Option<usize> {
    cluster.set_agent_fault(node, "page", Some(AgentFault::HangStart));
    cluster.act(&Act::ResourceDies { node, resource: resource.into() });
    cluster.run(ms(6000));
    cluster.assert_no_violations();
    cluster.owner()
}

fn report_test(cluster: &mut TestCluster, node: usize, fault: Option<TestFault>) {
    let failures = fault.map(|fault| (IP.into(), (fault, "it has failed".into())));
    cluster.feed_input(node, Input::Readiness(failures.into_iter().collect()));
    cluster.run(ms(500));
}

fn move_to_b(cluster: &mut TestCluster) -> Reply {
    cluster.request_and_wait(A, Request::Move { name: None, from: None, to: Some("b".into()), wait: true })
}

fn alerts(cluster: &TestCluster, name: &str) -> Vec<String> {
    let outputs = [A, B].into_iter().flat_map(|node| cluster.outputs_of(node));
    let sent = outputs.filter_map(|(_, it)| if let Output::Alert { alert, .. } = it { Some(alert) } else { None });
    sent.filter(|alert| alert.name() == name).map(|alert| alert.text.clone()).collect()
}

/// Harm: clients get errors for a minute, although the backup node would serve them.
#[test]
fn one_restart_that_does_not_help_moves_the_group_until_the_failure_is_cleared() {
    for resource in ["page", "web"] {
        let mut cluster = checked_cluster(2, "web", |layout| layout.auto_failback = true);
        assert_eq!(fail_for_good(&mut cluster, A, resource), Some(B), "{resource}");
        assert_published(&cluster, A, "unrepaired::page");
        let status = cluster.status(B);
        assert!(status.groups[0].reason.contains("a still failed its check after a restart"), "{:?}", status.groups[0]);
        assert_eq!(alerts(&cluster, "takeover").len(), 1);
        assert_eq!(status.undated_failover.as_ref().map(|it| it.from.as_str()), Some("a"), "{:?}", status.moves);
        assert!(status.protection.contains("might not survive"), "{}", status.protection);

        cluster.set_agent_fault(A, "page", None);
        cluster.run(ms(60_000));
        assert_eq!(cluster.owner(), Some(B), "nothing has shown that a is repaired");
        cluster.act(&Act::Clear(A));
        cluster.wait_for(ms(3000), "the failback", |cluster| cluster.is_running(A, "page"));
    }
}

/// Harm: the status is healthy while an upgrade keeps the clients waiting for minutes.
#[test]
fn a_service_that_waits_for_its_package_is_shown_as_down() {
    let mut cluster = checked_cluster(2, "web", |_| {});
    cluster.run(ms(3000));
    cluster.feed_input(A, Input::StartWaiting { resource: "web".into(), reason: Some("packages".into()) });
    cluster.run(ms(2000));
    assert_published(&cluster, A, "upgrading::10.0.0.50");
    let status = cluster.status(B);
    assert!(
        status.groups[0].state != "started" && status.summary.contains("package upgrade on a"),
        "{}",
        status.summary
    );

    cluster.feed_input(A, Input::StartWaiting { resource: "web".into(), reason: None });
    cluster.run(ms(1000));
    cluster.assert_healthy();
    assert_eq!(cluster.nodes_running("web"), [A]);
    let history = serde_json::to_string(&cluster.status(B)).unwrap();
    assert!(history.contains("a package upgrade on a stopped") && cluster.has_event(B, "package-upgrade"), "{history}");
}

/// Harm: every run of the configuration management wakes somebody; or a lasting difference never does.
#[test]
fn r_join_8_other_files_raise_an_alert_only_after_some_minutes() {
    let mut cluster = checked_cluster(2, "web", |_| {});
    for (seconds, count) in [(280, 0), (320, 1)] {
        report_test(&mut cluster, B, Some(TestFault::OtherFiles));
        assert_published(&cluster, B, "other-files::10.0.0.50");
        let status = cluster.status(A);
        assert!(status.health == "degraded" && status.summary.contains("hearth sync"), "{}", status.summary);
        cluster.run(ms(seconds * 1000));
        assert_eq!((alerts(&cluster, "files-differ").len(), alerts(&cluster, "failover-at-risk").len()), (count, 0));
        report_test(&mut cluster, B, None);
        cluster.run(ms(70_000));
        assert_eq!(alerts(&cluster, "files-equal").len(), count);
    }
}

/// Harm: a bad edit on the owner keeps the group there, because the backup node still has the good file.
#[test]
fn older_files_refuse_a_planned_move_but_delay_no_recovery() {
    let mut cluster = checked_cluster(2, "web", |_| {});
    report_test(&mut cluster, B, Some(TestFault::OlderFiles));
    assert_published(&cluster, B, "older-files::10.0.0.50");
    assert!(matches!(move_to_b(&mut cluster), Reply::Refused { .. }));
    assert_eq!(fail_for_good(&mut cluster, A, "page"), Some(B));

    let mut cluster = checked_cluster(2, "web", |_| {});
    report_test(&mut cluster, B, Some(TestFault::OtherFiles));
    assert!(matches!(move_to_b(&mut cluster), Reply::Done { .. }));
}

#[test]
fn a_restart_that_helps_moves_nothing() {
    let mut cluster = checked_cluster(2, "web", |_| {});
    cluster.act(&Act::ResourceDies { node: A, resource: "page".into() });
    cluster.run(ms(6000));
    assert_eq!(cluster.nodes_running("page"), [A]);
    assert_eq!(alerts(&cluster, "takeover"), [""; 0]);
}

#[test]
fn the_early_move_outlasts_an_operators_move_and_a_restart_of_the_daemon() {
    let mut cluster = checked_cluster(2, "web", |_| {});
    cluster.move_to(B);
    cluster.run(ms(2000));
    cluster.kill(B);
    cluster.start(B);
    cluster.run(ms(3000));
    assert_eq!(cluster.owner(), Some(B));
    assert_eq!(fail_for_good(&mut cluster, B, "page"), Some(A));
}

/// Harm: a database is interrupted in its recovery, and is replaced by one with other data.
#[test]
fn a_database_keeps_its_patience() {
    for service in ["postgresql", "systemd:mariadb.service", "redis-server", "LVM"] {
        assert_eq!(fail_for_good(&mut checked_cluster(2, service, |_| {}), A, "page"), Some(A), "{service}");
    }
    let mut declared = checked_cluster(2, "web", |layout| layout.variants[0][0].resources[1].is_declared_data = true);
    assert_eq!(fail_for_good(&mut declared, A, "page"), Some(A));
}

#[test]
fn a_service_that_is_slow_to_start_keeps_its_patience() {
    let mut cluster = checked_cluster(2, "web", |_| {});
    cluster.set_agent_fault(B, "page", Some(AgentFault::Overruns));
    cluster.act(&Act::Standby(A));
    cluster.run(ms(65_000));
    assert_eq!(cluster.nodes_running("page"), [B]);
    cluster.act(&Act::Clear(A));
    assert_eq!(fail_for_good(&mut cluster, B, "page"), Some(B));
}

#[test]
fn an_operators_threshold_is_obeyed() {
    let policy = FailurePolicy::new(FailureOptions { threshold: Some(3), ..Default::default() }, Default::default());
    let mut cluster = checked_cluster(2, "web", |layout| layout.failure_policy = policy);
    assert_eq!(fail_for_good(&mut cluster, A, "page"), Some(A));
}

#[test]
fn resources_crm_moves_early_too_unless_it_sets_a_timeout_or_ties_the_group_to_data() {
    let database = "primitive db ocf:heartbeat:pgsql\ncolocation together inf: db shop\n";
    for (operation, other, owner) in [("", "", B), ("op start timeout=60s", "", A), ("", database, A)] {
        let crm = format!(
            "primitive ip IPaddr2 params ip={IP}\nprimitive web ocf:heartbeat:nginx\n\
             primitive page ocf:hearth:check params test={IP}:80 op monitor interval=1s {operation}\n\
             group shop ip web page\nlocation first shop 50: a\n{other}"
        );
        let mut cluster = TestCluster::with_layout(2, Vec::new(), |layout| {
            layout.variants.clear();
            layout.stonith = true;
            layout.add_crm(&crm);
        });
        cluster.start_all();
        cluster.wait_for(ms(10_000), "the start", |cluster| cluster.is_running(A, "page"));
        cluster.run(ms(3000));
        fail_for_good(&mut cluster, A, "page");
        assert_eq!(cluster.nodes_running("web"), [owner], "{crm}{}", cluster.report());
    }
}

/// Harm: a service that is still answering some requests is sent to a node on which it cannot start.
#[test]
fn the_group_waits_for_a_backup_node_that_is_ready() {
    let mut cluster = checked_cluster(2, "web", |_| {});
    report_test(&mut cluster, B, Some(TestFault::Node));
    assert_eq!(fail_for_good(&mut cluster, A, "page"), Some(A));
    report_test(&mut cluster, B, None);
    cluster.wait_for(ms(2000), "the move", |cluster| cluster.is_running(B, "page"));
}

/// Harm: an overloaded server is restarted although no other node can take its clients.
#[test]
fn only_a_node_with_a_backup_lets_a_check_time_out_early() {
    let mut cluster = checked_cluster(2, "web", |_| {});
    for is_drained in [false, true] {
        cluster.act(&Act::Feature(B, FeatureAct::NodeStandby(B, is_drained)));
        cluster.run(ms(3000));
        cluster.act(&Act::ResourceDies { node: A, resource: "page".into() });
        cluster.run(ms(3000));
        let last_monitor = cluster.outputs_of(A).rev().find_map(|(_, output)| match output {
            Output::StartOp(op) if op.action == OpAction::Monitor && op.resource.is_check() => Some(op),
            _ => None,
        });
        assert_eq!(last_monitor.unwrap().options.times_out_early, !is_drained);
    }
}

/// Harm: a backend that all nodes need is down, and the group bounces between them.
#[test]
fn a_check_that_fails_everywhere_causes_one_early_move_and_leaves_both_nodes_usable() {
    let mut cluster = checked_cluster(2, "web", |layout| layout.auto_failback = true);
    cluster.set_agent_fault(B, "page", Some(AgentFault::HangStart));
    assert_eq!(fail_for_good(&mut cluster, A, "page"), Some(B));
    cluster.restart_measurement();
    cluster.run(ms(50_000));
    cluster.assert_max_gap(10);

    cluster.set_agent_fault(A, "page", None);
    cluster.power_off(B);
    cluster.wait_for(ms(5000), "the failover", |cluster| cluster.is_running(A, "page"));
}

#[test]
fn a_group_goes_to_the_node_that_is_ready() {
    let acts = [Act::PowerOff(A), Act::Feature(A, FeatureAct::NodeStandby(A, true)), Act::Standby(A)];
    for (act, fault) in acts.iter().zip([TestFault::Node, TestFault::Node, TestFault::Path]) {
        let mut cluster = checked_cluster(3, "web", |_| {});
        report_test(&mut cluster, B, Some(fault));
        cluster.act(act);
        cluster.run(ms(5000));
        assert_eq!(cluster.owner(), Some(C), "{act:?}");
    }
}

#[test]
fn a_failback_waits_until_the_preferred_node_is_ready() {
    let mut cluster = checked_cluster(2, "web", |layout| layout.auto_failback = true);
    cluster.act(&Act::Feature(A, FeatureAct::NodeStandby(A, true)));
    cluster.run(ms(2000));
    report_test(&mut cluster, A, Some(TestFault::Node));
    cluster.act(&Act::Feature(A, FeatureAct::NodeStandby(A, false)));
    cluster.run(ms(5000));
    assert_eq!(cluster.owner(), Some(B));
    report_test(&mut cluster, A, None);
    cluster.wait_for(ms(2000), "the failback", |cluster| cluster.owner() == Some(A));
}

/// Harm: the owner is cut off, its backup node gets the blame, and the move that would end the outage is refused.
#[test]
fn only_a_test_that_blames_the_destination_refuses_a_move_and_never_in_an_outage() {
    let mut cluster = checked_cluster(2, "postgresql", |_| {});
    report_test(&mut cluster, B, Some(TestFault::Node));
    assert!(matches!(move_to_b(&mut cluster), Reply::Refused { .. }));
    fail_for_good(&mut cluster, A, "page");
    assert!(matches!(move_to_b(&mut cluster), Reply::Done { .. }));

    let mut cluster = checked_cluster(2, "web", |_| {});
    report_test(&mut cluster, B, Some(TestFault::Path));
    assert_published(&cluster, B, "path-fails::10.0.0.50");
    assert!(cluster.status(A).summary.contains("b is not ready"));
    assert!(matches!(move_to_b(&mut cluster), Reply::Done { .. }));
}

#[test]
fn a_service_that_only_its_owner_reaches_causes_an_alert_and_no_move() {
    let mut cluster = checked_cluster(2, "web", |_| {});
    report_test(&mut cluster, B, Some(TestFault::Service));
    assert_published(&cluster, B, "unreachable::10.0.0.50");
    for status in [A, B].map(|node| cluster.status(node)) {
        let is_reported = status.summary.contains("its check passes on a, but fails from b (it has failed)");
        assert!(status.health == "degraded" && is_reported && status.is_node_ready("b"), "{}", status.summary);
    }
    cluster.run(ms(15_000));
    assert_eq!((alerts(&cluster, "group-unreachable").len(), cluster.owner()), (1, Some(A)));

    cluster.act(&Act::Stop(B));
    cluster.run(ms(15_000));
    assert_eq!(alerts(&cluster, "group-reachable"), [""; 0], "no node has tested it");
    cluster.start(B);
    cluster.run(ms(15_000));
    assert_eq!(alerts(&cluster, "group-reachable").len(), 1);
}

#[test]
fn random_failures_of_a_checked_service_violate_nothing() {
    let failed = find_failing_seeds(0..24, draw_sick_services, None, 3);
    let violations = Vec::from_iter(failed.iter().map(|(seed, verdict)| (seed, &verdict.violations)));
    assert!(failed.is_empty(), "{violations:#?}");
}
