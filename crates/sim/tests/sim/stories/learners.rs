//! Restarts of the daemon on a learner, whose saved cluster state is as old as its epoch.

use crate::stories::cluster::{A, IP, TestCluster, address, group, ms, script};
use hearth_api::{AttributeScope, Request};

const LEARNER: usize = 8;

/// Returns a cluster in which a learner runs a group that its saved state shows on another node. With `has_other_group`, it
/// also runs one that has always been there. The epoch has at least `entries` entries before the move.
fn move_group_to_learner(has_other_group: bool, entries: u64) -> TestCluster {
    let mut groups = vec![group(&["a"], vec![address(IP), script("web")])];
    groups.extend(has_other_group.then(|| group(&["i"], vec![address("10.0.0.51")])));
    let mut cluster = TestCluster::with_layout(9, groups, |layout| layout.auto_failback = false).start_serving();
    // The loss of a voter begins an epoch, whose first state has the assignments.
    cluster.power_off(6);
    cluster.run(ms(3000));
    assert!(!cluster.voters(LEARNER).contains(&"i".to_owned()));
    let applied = |it: &TestCluster| it.site.hosts[A].controller.as_ref().unwrap().cluster_state().unwrap().applied.0;
    let end = applied(&cluster) + entries;
    while applied(&cluster) < end {
        let (of, value) = (AttributeScope::Set { set: "test".into() }, Some(cluster.site.now.0.to_string()));
        cluster.request(A, Request::Attribute { of, name: "time".into(), value, delay_ms: 0 });
        cluster.run(ms(10));
    }
    cluster.run(ms(500));
    cluster.move_to(LEARNER);
    cluster.restart_measurement();
    cluster
}

/// Harm: an upgrade of the daemon interrupts the clients, and the timeline shows old moves and losses as a new incident.
#[test]
fn a_restart_interrupts_nothing_and_repeats_no_event() {
    for (has_other_group, entries) in [(false, 0), (true, 0), (false, 800)] {
        let mut cluster = move_group_to_learner(has_other_group, entries);
        let (restarted_at, operations) = (cluster.site.now, cluster.operation_count(LEARNER));
        cluster.kill(LEARNER);
        cluster.start(LEARNER);
        cluster.run(ms(3000));

        cluster.assert_max_gap(0);
        assert_eq!(cluster.operation_count(LEARNER), operations, "{}", cluster.report());
        let names = || cluster.events(LEARNER).filter(|(at, _)| *at > restarted_at).map(|(_, event)| &*event.name);
        assert!(names().any(|name| name == "resource-adopted"), "{}", cluster.report());
        assert!(!names().any(|name| name == "address-withdrawn" || name.starts_with("group-")), "{}", cluster.report());
    }
}

/// Harm: the restarted daemon waits for the current state in vain, and its address still answers after the failover.
#[test]
fn a_restart_without_contact_causes_no_second_owner() {
    for pause in [0, 200, 1000] {
        let mut cluster = move_group_to_learner(true, 0);
        cluster.split(&[LEARNER]);
        cluster.kill(LEARNER);
        cluster.run(ms(pause));
        cluster.start(LEARNER);
        cluster.run(ms(3000));
        assert!(!cluster.nodes_running(IP).contains(&LEARNER), "{}", cluster.report());

        cluster.heal();
        cluster.wait_for(ms(3000), "the group runs again", |it| it.owner().is_some());
        assert_eq!(cluster.overlap(), ms(0));
        let withdrawals = cluster.events(LEARNER).filter(|(_, event)| event.name == "address-withdrawn");
        assert!(withdrawals.count() <= 2, "{}", cluster.report());
        cluster.assert_no_violations();
    }
}
