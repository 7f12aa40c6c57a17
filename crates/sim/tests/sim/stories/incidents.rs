//! Every node names the same cause for an interruption, and only a fault counts as a failover.

use crate::stories::cluster::{A, B, IP, TestCluster, address, group, ms, script};
use crate::stories::outage_records::recording_pair;
use hearth_sim::agent::AgentFault;
use hearth_sim::{Act, FeatureAct, Layout};

fn serving_pair() -> TestCluster {
    recording_pair(|_| {})
}

/// Waits until the group is running on b, and compares the incident on each running daemon.
fn assert_incident(cluster: &mut TestCluster, is_fault: bool, cause: &str) {
    cluster.wait_for(ms(20_000), "web is running on b", |cluster| cluster.is_running(B, "web"));
    cluster.run(ms(1000));
    for status in [A, B].into_iter().filter_map(|node| cluster.site.status(node)) {
        let (moved, outage) = (&status.moves[0], &status.moves[0].outage);
        assert!(outage.cause.starts_with(cause), "{}: {outage:?}", status.local);
        assert_eq!((&*moved.to, outage.failover.is_some()), ("b", is_fault), "{cause}");
    }
    let assignment = cluster.events(B).rev().find_map(|(_, event)| event.assignment.as_ref()).unwrap();
    assert_eq!(assignment.after_fault, is_fault, "{cause}");
}

#[test]
fn an_interruption_names_its_cause() {
    for (act, is_fault, cause) in [
        (Act::PowerOff(A), true, "a stopped responding"),
        (Act::Pull { node: A, link: 0 }, true, "a lost a network link"),
        (Act::Stop(A), false, "hearthd was stopped on a"),
        (Act::Feature(B, FeatureAct::NodeStandby(A, true)), false, "a was drained"),
        (Act::Standby(A), false, "planned move"),
    ] {
        let mut cluster = serving_pair();
        cluster.act(&act);
        assert_incident(&mut cluster, is_fault, cause);
    }
}

/// Harm: the status advises clearing a failure that excludes no node, and the warning remains.
#[test]
fn the_remedy_names_the_member_that_excludes_the_node() {
    let groups = vec![group(&["a"], vec![address(IP), script("db"), script("web")])];
    let mut cluster = TestCluster::with_layout(2, groups, |layout| layout.auto_failback = false).start_serving();
    for resource in ["db", "web", "web", "web"] {
        cluster.act(&Act::ResourceDies { node: A, resource: resource.into() });
        cluster.wait_for(ms(20_000), "web has recovered", |cluster| !cluster.nodes_running("web").is_empty());
        cluster.run(ms(5000));
    }
    let status = format!("{:?}", cluster.status(B));
    assert!(status.contains("3 failures of web") && status.contains("`hearth clear web`"), "{status}");
    assert!(!status.contains("`hearth clear db`"), "{status}");
}

/// Harm: the reason for an old failover appears under the time of an edit.
#[test]
fn a_group_with_a_new_address_repeats_no_old_reason() {
    for services in [vec![], vec![script("web")]] {
        let groups = |ip| vec![group(&["a"], [vec![address(ip)], services.clone()].concat())];
        let add_variant = |layout: &mut Layout| {
            layout.variants.push(groups("10.0.0.51"));
            layout.auto_failback = false;
        };
        let mut cluster = TestCluster::with_layout(2, groups(IP), add_variant).start_serving();
        for act in [Act::PowerOff(A), Act::Start(A), Act::Feature(A, FeatureAct::Apply(1))] {
            cluster.act(&act);
            cluster.run(ms(5000));
        }
        assert!(cluster.is_running(B, "10.0.0.51"), "{}", cluster.report());
        for node in [A, B] {
            let (_, event) = cluster.events(node).rev().find(|(_, event)| event.name == "group-assigned").unwrap();
            assert_eq!(event.text, "10.0.0.51 stays on b.", "{}", cluster.report());
        }
    }
}

#[test]
fn a_failed_restart_completes_the_cause() {
    let mut cluster = serving_pair();
    cluster.set_agent_fault(A, "web", Some(AgentFault::FailStart));
    cluster.act(&Act::ResourceDies { node: A, resource: "web".into() });
    assert_incident(&mut cluster, true, "web failed on a (it is not running), and then web failed to start on a (");
}

#[test]
fn a_lost_link_remains_the_cause_while_no_other_node_can_take_over() {
    let mut cluster = serving_pair();
    for node in [B, A] {
        cluster.act(&Act::Pull { node, link: 0 });
        cluster.run(ms(2000));
    }
    assert_ne!(cluster.status(B).resources[0].state, "started");
    cluster.act(&Act::ResourceDies { node: A, resource: "web".into() });
    cluster.wait_for(ms(20_000), "b sees the failure", |cluster| !cluster.status(B).failures.is_empty());
    cluster.act(&Act::Plug { node: B, link: 0 });
    assert_incident(&mut cluster, true, "a lost a network link");
}

#[test]
fn a_peer_does_not_show_a_member_as_started_during_its_restart() {
    let groups = vec![group(&["a"], vec![address(IP), script("db"), script("web")])];
    let mut cluster = TestCluster::with_layout(2, groups, |_| {}).start_serving();
    cluster.set_agent_fault(A, "db", Some(AgentFault::HangStart));
    cluster.act(&Act::ResourceDies { node: A, resource: "db".into() });
    cluster.wait_for(ms(20_000), "web has stopped", |cluster| !cluster.is_running(A, "web"));
    cluster.run(ms(200));
    assert_eq!(cluster.status(B).resources[2].state, "starting", "{}", cluster.report());
}

#[test]
fn a_move_that_a_failed_stop_has_delayed_is_no_failover() {
    let mut cluster = serving_pair();
    cluster.set_agent_fault(A, "web", Some(AgentFault::FailStop));
    cluster.act(&Act::Standby(A));
    cluster.wait_for(ms(20_000), "b sees the fault", |cluster| cluster.status(B).interrupted_by_fault == [IP]);
    cluster.set_agent_fault(A, "web", None);
    cluster.wait_for(ms(60_000), "web is running on b", |cluster| cluster.is_running(B, "web"));
    assert!(!cluster.events(B).rev().find_map(|(_, event)| event.assignment.as_ref()).unwrap().after_fault);
}

#[test]
fn a_failure_that_was_recovered_is_not_blamed_for_a_planned_move() {
    let mut cluster = serving_pair();
    cluster.act(&Act::ResourceDies { node: A, resource: "web".into() });
    cluster.wait_for(ms(20_000), "b sees the fault", |cluster| cluster.status(B).interrupted_by_fault == [IP]);
    cluster.wait_for(ms(20_000), "web has recovered", |cluster| cluster.status(B).interrupted_by_fault.is_empty());
    cluster.act(&Act::Standby(A));
    assert_incident(&mut cluster, false, "planned move");
}

/// Harm: the backup node reports a healthy cluster while the database on the rebooted owner is still starting.
#[test]
fn a_reboot_within_deadtime_is_an_interruption() {
    let mut cluster = serving_pair();
    cluster.power_off(A);
    cluster.run(ms(200));
    cluster.start(A);
    cluster.wait_for(ms(5000), "b sees the fault", |cluster| cluster.status(B).interrupted_by_fault == [IP]);
    assert!(!cluster.is_running(A, "web"));
    cluster.wait_for(ms(20_000), "web has recovered", |cluster| cluster.status(B).groups[0].state == "started");

    assert!(cluster.is_running(A, "web"));
    let outage = &cluster.status(B).availability[0].outages[0];
    assert_eq!(outage.cause, "a or its hearthd was restarted");
    assert!(outage.took_ms > Some(200), "{outage:?}");
}

#[test]
fn a_restart_of_the_daemon_alone_is_no_interruption() {
    let mut cluster = serving_pair();
    cluster.kill(A);
    cluster.start(A);
    cluster.run(ms(3000));
    assert_eq!(cluster.status(B).availability[0].outages, []);
}

#[test]
fn an_owner_that_boots_without_a_network_reports_no_start() {
    let mut cluster = serving_pair();
    cluster.power_off(A);
    cluster.pull_cables(A);
    cluster.run(ms(3000));
    cluster.start(A);
    cluster.run(ms(5000));
    let group = &cluster.status(A).groups[0];
    assert_eq!(group.state, "stopped", "{}", cluster.report());
    assert!(group.reason.contains("check its cables"), "{}", group.reason);
}

#[test]
fn a_group_that_gets_a_former_id_back_is_not_taken_over() {
    let (short, long) = (0, 1);
    let groups = |addresses: &[&str]| {
        vec![group(&["a"], addresses.iter().map(|ip| address(ip)).chain([script("web")]).collect())]
    };
    let configure = |layout: &mut Layout| {
        (layout.auto_failback, layout.alerts) = (false, true);
        layout.variants.push(groups(&["10.0.0.49", IP]));
    };
    let mut cluster = TestCluster::with_layout(2, groups(&[IP]), configure).start_serving();
    let reload = |cluster: &mut TestCluster, variant| {
        [A, B].into_iter().for_each(|node| cluster.act(&Act::Reload(node, variant)));
        cluster.run(ms(3000));
    };

    reload(&mut cluster, long);
    cluster.move_to(B);
    reload(&mut cluster, short);
    cluster.move_to(A);
    reload(&mut cluster, long);
    assert!(cluster.is_running(A, "10.0.0.49"), "{}", cluster.report());
    let alerts = [A, B].into_iter().flat_map(|node| cluster.outputs_of(node)).map(|(_, output)| format!("{output:?}"));
    assert_eq!(alerts.filter(|output| output.contains("taken over from")).count(), 0);
}

#[test]
fn a_corrected_key_is_not_blamed_for_a_power_loss() {
    let mut cluster = serving_pair();
    for is_wrong in [true, false] {
        cluster.kill(A);
        cluster.act(&Act::WrongKey(A, is_wrong));
        cluster.start(A);
        cluster.run(ms(3000));
        assert_eq!(cluster.status(B).summary.contains("key"), is_wrong, "{}", cluster.status(B).summary);
    }
    cluster.power_off(A);
    cluster.run(ms(3000));
    assert!(cluster.status(B).summary.contains("Bring a back up"), "{}", cluster.status(B).summary);
}

#[test]
fn a_node_that_is_switched_off_is_not_said_to_send_refused_packets() {
    let mut cluster = serving_pair();
    cluster.kill(A);
    cluster.act(&Act::WrongKey(A, true));
    cluster.start(A);
    cluster.run(ms(3000));
    cluster.power_off(A);
    cluster.run(ms(3000));
    assert!(cluster.status(B).summary.contains("Bring a back up"), "{}", cluster.status(B).summary);
}

#[test]
fn a_new_member_does_not_report_an_old_failure_as_current() {
    let configure = |layout: &mut Layout| {
        layout.auto_failback = false;
        layout.variants.push(vec![group(&["a"], vec![address(IP), script("web")])]);
    };
    let mut cluster = TestCluster::with_layout(2, vec![group(&["a"], vec![address(IP)])], configure).start_serving();
    cluster.power_off(A);
    cluster.run(ms(3000));
    cluster.start(A);
    cluster.run(ms(3000));
    [A, B].into_iter().for_each(|node| cluster.act(&Act::Reload(node, 1)));
    cluster.run(ms(3000));

    let (_, event) = cluster.events(B).rfind(|(_, event)| event.name == "group-assigned").unwrap();
    assert_eq!(event.text, "10.0.0.50 stays on b.");
    assert_eq!(event.assignment.as_ref().unwrap().reason, "a was down");
}
