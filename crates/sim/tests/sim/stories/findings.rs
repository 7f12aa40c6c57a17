//! The health, the summary and the notes follow from one list of findings.

use crate::stories::cluster::{A, B, IP, TestCluster, address, group, ms, script};
use crate::stories::outage_records::recording_pair;
use hearth_api::{Request, ResourceAction, VirtualServerFault};
use hearth_controller::{HostFacts, Input};
use hearth_sim::agent::AgentFault;
use hearth_sim::{Act, FeatureAct};

fn drain(cluster: &mut TestCluster, node: usize) {
    cluster.act(&Act::Feature(A, FeatureAct::NodeStandby(node, true)));
    cluster.run(ms(2000));
}

#[test]
fn a_stopped_group_is_planned_work() {
    let mut cluster = recording_pair(|_| {});
    assert!(!cluster.status(B).is_planned_work());
    cluster.request_and_wait(A, Request::Resource { action: ResourceAction::Stop, name: IP.into(), wait: true });
    cluster.run(ms(1000));
    let status = cluster.status(B);
    assert!(
        status.is_planned_work() && status.summary.contains("`hearth resource start 10.0.0.50`"),
        "{}",
        status.summary
    );
}

#[test]
fn every_planned_state_names_its_command_once() {
    let groups = vec![group(&["a"], vec![address(IP), script("web"), script("mail $x")])];
    let mut cluster = TestCluster::new(3, groups).start_serving();
    [B, 2].into_iter().for_each(|node| drain(&mut cluster, node));
    cluster.request_and_wait(A, Request::Resource { action: ResourceAction::Stop, name: "mail $x".into(), wait: true });
    cluster.run(ms(1000));
    let status = cluster.status(A);
    for command in ["`hearth node online b`", "`hearth node online c`", "`hearth resource start 'mail $x'`"] {
        assert_eq!(status.summary.matches(command).count(), 1, "{command}: {}", status.summary);
    }
    assert!(status.is_planned_work());
}

/// Harm: a drained node suppresses the alert for a fault that occurs at the same time.
#[test]
fn a_command_does_not_hide_a_fault() {
    for fault in
        [Act::PowerOff(B), Act::Pull { node: B, link: 1 }, Act::ResourceDies { node: A, resource: "web".into() }]
    {
        let mut cluster = recording_pair(|_| {});
        drain(&mut cluster, B);
        assert!(cluster.status(A).is_planned_work());
        cluster.act(&fault);
        cluster.run(ms(4000));
        assert!(!cluster.status(A).is_planned_work(), "{fault:?}");
    }
}

#[test]
fn maintenance_does_not_explain_the_loss_of_the_owner() {
    let mut cluster = recording_pair(|_| {});
    cluster.request_and_wait(A, Request::Maintenance { on: true, name: None, since: String::new(), since_ms: 0 });
    cluster.power_off(A);
    cluster.run(ms(3000));
    let findings = cluster.status(B).findings;
    assert!(findings.iter().any(|finding| finding.group.is_some() && !finding.is_planned), "{findings:?}");
}

#[test]
fn stopping_and_starting_a_group_never_looks_like_a_fault() {
    let mut cluster = recording_pair(|_| {});
    for (action, name) in [
        (ResourceAction::Stop, IP),
        (ResourceAction::Start, IP),
        (ResourceAction::Stop, "web"),
        (ResourceAction::Start, "web"),
    ] {
        cluster.request(A, Request::Resource { action, name: name.into(), wait: false });
        for _ in 0..1000 {
            cluster.run(ms(1));
            for status in [A, B].map(|node| cluster.status(node)) {
                assert!(
                    status.health != "failed" && status.findings.iter().all(|it| it.is_planned),
                    "{name}: {}",
                    status.summary
                );
            }
        }
    }
}

#[test]
fn a_move_is_planned_work_and_a_recovery_is_not() {
    for (act, is_planned) in [(Act::Standby(A), true), (Act::ResourceDies { node: A, resource: "web".into() }, false)] {
        let mut cluster = recording_pair(|_| {});
        cluster.act(&act);
        cluster.wait_for(ms(5000), "the group is down", |cluster| cluster.status(B).groups[0].is_down());
        assert_eq!(cluster.status(B).is_planned_work(), is_planned, "{:?}", cluster.status(B).findings);
    }
}

#[test]
fn the_summary_of_both_nodes_reports_a_recent_split_brain() {
    let mut cluster = recording_pair(|_| {});
    for act in [Act::Split(vec![A]), Act::Heal] {
        cluster.act(&act);
        cluster.run(ms(5000));
    }
    for status in [A, B].map(|node| cluster.status(node)) {
        assert!(status.summary.contains("A split-brain healed"), "{}: {}", status.local, status.summary);
    }
}

#[test]
fn the_facts_about_a_host_are_findings() {
    let full = HostFacts { full_state_dir: Some("/state".into()), ..HostFacts::default() };
    let fault = VirtualServerFault {
        service: "10.0.0.50:80".into(),
        is_down: true,
        fallback: None,
        out_of_service: Vec::new(),
    };
    for (facts, node, health, text) in [
        (full.clone(), B, "degraded", "Failover still works"),
        (full.clone(), A, "ok", "every node is online"),
        (HostFacts { lacks_reserve: true, ..HostFacts::default() }, A, "ok", "every node is online"),
        (
            HostFacts { lacks_reserve: true, ..full },
            A,
            "degraded",
            "not survive the loss of a: the state disk of b is full",
        ),
        (HostFacts { is_disabled_at_boot: true, ..HostFacts::default() }, A, "ok", "hearthd is disabled at boot on b"),
        (HostFacts { virtual_servers: vec![fault], ..HostFacts::default() }, B, "failed", "HAS NO REAL SERVER LEFT"),
    ] {
        let mut cluster = recording_pair(|_| {});
        cluster.feed_input(B, Input::Host(facts));
        cluster.run(ms(500));
        let status = cluster.status(node);
        assert!(
            status.health == health && format!("{} {:?}", status.summary, status.notes).contains(text),
            "{text}: {status:?}"
        );

        cluster.feed_input(B, Input::Host(HostFacts::default()));
        cluster.run(ms(500));
        assert!(cluster.status(node).health == "ok" && cluster.status(node).notes.is_empty(), "{text}");
    }
}

#[test]
fn the_status_warns_of_a_split_brain_only_if_data_can_be_lost() {
    for is_data in [false, true] {
        let cluster = recording_pair(|layout| {
            layout.variants[0][0].resources[1].is_declared_data = is_data;
            layout.unfenced_takeover = Some(true);
        });
        let protection = cluster.status(A).protection;
        assert!(protection.starts_with("Every running group would survive"), "{protection}");
        assert_eq!(protection.contains("split-brain"), is_data, "{protection}");
    }
}

/// Harm: during a complete outage, the status ends by saying that every running group is protected.
#[test]
fn the_status_predicts_no_failover_while_no_group_is_running() {
    let mut cluster = TestCluster::new(2, vec![group(&["a"], vec![address(IP), script("web")])]).start_serving();
    cluster.set_agent_fault(A, "web", Some(AgentFault::HangStop));
    cluster.request(A, Request::Resource { action: ResourceAction::Restart, name: "web".into(), wait: false });
    cluster.run(ms(500));
    let status = cluster.status(B);
    assert!(status.protection.starts_with("There is no failover to predict"), "{status:?}");
}
