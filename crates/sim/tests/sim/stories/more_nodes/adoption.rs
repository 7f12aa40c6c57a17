//! `hearthd --adopt`: resources that are found running stay where they are (R-TAKE-14).

use crate::stories::cluster::*;
use hearth_api::{Reply, Request};
use hearth_sim::kernel::ActiveResource;
use hearth_sim::{Act, Layout, Simulator};

/// Lets resources run on a node before its daemon starts with `--adopt`.
fn mark_running_before_adoption(world: &mut Simulator, node: usize, ids: &[&str]) {
    let host = &mut world.site.hosts[node];
    let found = host.config.resources.resources().filter(|(_, spec)| ids.contains(&spec.id.as_str()));
    let found: Vec<_> =
        found.map(|(_, spec)| (spec.id.clone(), ActiveResource { spec: spec.clone(), expires: None })).collect();
    assert_eq!(found.len(), ids.len());

    host.kernel.running.extend(found);
    host.adopts = true;
}

/// Runs until each script has at most one instance. The checkers would end the run for the duplicates that the test has set up.
fn run_until_single_instance(cluster: &mut TestCluster) {
    let end = cluster.site.now + ms(4000);
    while ["web", "cron"].iter().any(|id| cluster.nodes_running(id).len() > 1) {
        assert!(cluster.site.now < end, "{}", cluster.report());
        cluster.violations.clear();
        cluster.run(ms(1));
    }
    cluster.violations.clear();
}

fn web_cluster(count: usize, configure: impl FnOnce(&mut Layout)) -> TestCluster {
    TestCluster::with_layout(count, vec![group(&["a"], vec![address(IP), script("web"), script("cron")])], |layout| {
        layout.auto_failback = true;
        configure(layout);
    })
}

/// Harm: `auto_failback` moves the service as soon as it is adopted.
#[test]
fn a_group_is_completed_where_it_runs_and_stays_until_failback() {
    for (count, has_tiebreaker) in [(2, false), (2, true), (3, false), (5, false)] {
        let mut cluster = web_cluster(count, |layout| layout.tiebreaker = has_tiebreaker);
        mark_running_before_adoption(&mut cluster, B, &[IP, "web"]);
        cluster.start_all();
        cluster.run(ms(3000));

        assert!(cluster.owner() == Some(B) && cluster.is_running(B, "cron"), "{}", cluster.report());
        assert_eq!((cluster.operation_count(A), cluster.operation_count(B)), (0, 1), "{}", cluster.report());
        assert!(cluster.status(A).notes.iter().any(|note| note.contains("until `hearth move --back`")));

        assert!(matches!(cluster.request_and_wait(A, Request::Failback { wait: true }), Reply::Done { .. }));
        assert_eq!(cluster.owner(), Some(A));
    }
}

/// Harm: a migration interrupts a service, because a script without a status is started again.
#[test]
fn a_script_without_a_status_is_adopted_with_its_group() {
    for count in [2, 3] {
        let mut cluster = web_cluster(count, |_| ());
        (0..count)
            .for_each(|node| cluster.set_agent_fault(node, "web", Some(hearth_sim::agent::AgentFault::LacksStatus)));
        mark_running_before_adoption(&mut cluster, B, &[IP, "web", "cron"]);
        cluster.start_all();
        cluster.run(ms(3000));
        assert_eq!(cluster.owner(), Some(B), "{}", cluster.report());
        assert_eq!((cluster.operation_count(A), cluster.operation_count(B)), (0, 0), "{}", cluster.report());
        cluster.assert_healthy();
    }
}

#[test]
fn a_node_that_waits_for_its_peer_survives_a_restart_and_is_not_reset() {
    let mut cluster = web_cluster(3, |layout| layout.watchdog = Some(ms(3000)));
    mark_running_before_adoption(&mut cluster, B, &[IP, "web", "cron"]);
    cluster.start(B);
    cluster.run(ms(1000));
    cluster.kill(B);
    cluster.start(B);
    cluster.run(ms(5000));

    cluster.start(A);
    cluster.run(ms(8000));
    assert!(cluster.owner() == Some(B) && cluster.operation_count(B) == 0, "{}", cluster.report());
    assert!(cluster.site.hosts[B].reset_at.is_some(), "the watchdog is armed by now");
}

#[test]
fn a_late_node_stops_a_resource_that_the_cluster_has_already_started() {
    let mut cluster = web_cluster(3, |_| {});
    [A, B].into_iter().for_each(|node| cluster.start(node));
    cluster.wait_for(ms(6000), "a runs the group", |cluster| cluster.is_running(A, "cron"));

    mark_running_before_adoption(&mut cluster, C, &["web"]);
    cluster.start(C);
    run_until_single_instance(&mut cluster);
    assert!(!cluster.is_running(C, "web"), "{}", cluster.report());
    cluster.wait_for(ms(4000), "a runs the group", |cluster| {
        cluster.is_running(A, "cron") && cluster.is_running(A, "web")
    });
}

/// Harm: the DC admits the adopting node before its report has reached the node that is waiting for the address. That
/// node then stops probing, and takes the address away.
#[test]
fn an_address_stays_on_a_late_node_whose_reports_are_delayed() {
    for (waiting, other) in [(A, B), (B, A)] {
        let groups = vec![group(&[NODE_NAMES[waiting]], vec![address(IP)])];
        for delay in 0..30 {
            // Without a gate, the simulated address answers before its daemon has started.
            let mut cluster = TestCluster::with_layout(3, groups.clone(), |layout| layout.gate = false);
            mark_running_before_adoption(&mut cluster, C, &[IP]);
            cluster.site.hosts[C].powered = true;
            [waiting, other].into_iter().for_each(|node| cluster.start(node));
            cluster.run(ms(3000 + delay));

            (0..2).for_each(|link| cluster.act(&Act::Loss { link, permille: 400 }));
            cluster.start(C);
            cluster.run(ms(100));
            (0..2).for_each(|link| cluster.act(&Act::Loss { link, permille: 0 }));
            cluster.run(ms(1000));
            assert_eq!((cluster.owner(), cluster.operation_count(waiting)), (Some(C), 0), "{}", cluster.report());
        }
    }
}

#[test]
fn a_service_that_is_found_twice_ends_up_running_once() {
    let mut cluster = web_cluster(2, |_| {});
    [A, B].into_iter().for_each(|node| mark_running_before_adoption(&mut cluster, node, &["web"]));
    cluster.start_all();
    run_until_single_instance(&mut cluster);
    cluster.run(ms(2000));
    assert!(
        cluster.nodes_running("web").len() == 1 && cluster.nodes_running("cron").len() == 1,
        "{}",
        cluster.report()
    );
}

/// Harm: a migration restarts a service, because the backup node has started it at boot too.
#[test]
fn a_copy_on_the_backup_node_is_stopped_without_touching_the_owner() {
    for (count, owner, backup) in [(2, A, B), (2, B, A), (3, B, C)] {
        for copies in [&["web"][..], &["web", "cron"]] {
            let mut cluster = web_cluster(count, |_| {});
            mark_running_before_adoption(&mut cluster, owner, &[IP, "web", "cron"]);
            mark_running_before_adoption(&mut cluster, backup, copies);
            cluster.start_all();
            run_until_single_instance(&mut cluster);
            cluster.run(ms(2000));
            assert_eq!((cluster.owner(), cluster.operation_count(owner)), (Some(owner), 0), "{}", cluster.report());
            assert_eq!(cluster.nodes_running("cron"), [owner]);
            cluster.assert_healthy();
        }
    }
}

/// Harm: each node waits for the other one to end its adoption.
#[test]
fn two_owners_stop_the_copies_of_each_others_services() {
    let groups =
        vec![group(&["a"], vec![address(IP), script("web")]), group(&["b"], vec![script("db"), script("cron")])];
    let mut cluster = TestCluster::with_layout(2, groups, |_| {});
    mark_running_before_adoption(&mut cluster, A, &[IP, "web", "cron"]);
    mark_running_before_adoption(&mut cluster, B, &["db", "cron", "web"]);
    cluster.start_all();
    run_until_single_instance(&mut cluster);
    cluster.run(ms(2000));
    assert_eq!([cluster.nodes_running("web"), cluster.nodes_running("cron")], [[A], [B]], "{}", cluster.report());
    assert_eq!([A, B].map(|node| cluster.operation_count(node)), [1, 1], "{}", cluster.report());
    cluster.assert_healthy();
}

#[test]
fn a_promoted_role_stays_against_a_location_score_until_failback() {
    let crm = "primitive db ocf:heartbeat:pgsql\nms dbs db\nprimitive app Dummy\n\
        location first dbs rule role=Promoted 100: #uname eq a\nlocation home app 100: a\n\
        colocation together inf: app dbs:Promoted\norder promoted-first Mandatory: dbs:promote app:start\n";
    let mut world = Simulator::new(crate::stories::crm_cluster::layout(crm, 2), 1, None);
    mark_running_before_adoption(&mut world, A, &["db@a"]);
    mark_running_before_adoption(&mut world, B, &["db@b", "db:promoted", "app"]);

    [A, B].into_iter().for_each(|node| world.start_daemon(node));
    world.run(ms(4000));
    assert!(world.site.hosts.iter().all(|host| host.start_counts.is_empty() && host.stop_count == 0));

    world.request(A, Request::Failback { wait: true });
    world.run(ms(4000));
    assert_eq!(world.site.running_on(&"app".into()), [A]);
}

#[test]
fn a_resource_found_on_a_banned_node_is_adopted_only_once() {
    let crm = "primitive app Dummy\nlocation never app -inf: b\n";
    let mut world = Simulator::new(crate::stories::crm_cluster::layout(crm, 2), 1, None);
    mark_running_before_adoption(&mut world, B, &["app"]);

    [A, B].into_iter().for_each(|node| world.act(&hearth_sim::Act::Start(node)));
    world.run(ms(4000));
    assert_eq!(world.site.running_on(&"app".into()), [A]);
    let entries = world.site.hosts[A].controller.as_ref().unwrap().cluster_state().unwrap().applied.0;
    assert!(entries < 40, "{entries} log entries");
}
