//! Tests of the attributes in which a node publishes faults that only it can detect. Other releases read these
//! attributes, so their values are compared with a stored sample.

use crate::stories::cluster::{A, B, IP, TestCluster};
use hearth_api::Request;
use hearth_sim::disk_state::PathMode;
use hearth_sim::layout::{Layout, LinkKind, address, group, ms};
use hearth_sim::{Act, Simulator};
use hearth_types::TestFault;
use std::collections::BTreeMap;

const STORED_ATTRIBUTES_SAMPLE: &str = include_str!("../../stored/wire-6/readiness.json");
const STORED_RESULTS_SAMPLE: &str = include_str!("../../stored/readiness-attributes.json");
const STORED_SCRIPT_SAMPLE: &str = include_str!("../../stored/broken-script-attribute.json");
const STORED_SERVICE_SAMPLE: &str = include_str!("../../stored/service-attributes.json");

/// Asserts that both nodes of a pair have an attribute of `node` in their cluster state, with the value in the sample.
pub fn assert_published(world: &Simulator, node: usize, name: &str) {
    let parse = |text| serde_json::from_str::<BTreeMap<String, String>>(text).unwrap();
    let sample: BTreeMap<String, String> =
        [STORED_ATTRIBUTES_SAMPLE, STORED_RESULTS_SAMPLE, STORED_SCRIPT_SAMPLE, STORED_SERVICE_SAMPLE]
            .into_iter()
            .flat_map(parse)
            .collect();
    for host in &world.site.hosts {
        let state = host.controller.as_ref().and_then(|controller| controller.cluster_state()).unwrap();
        assert_eq!(state.attribute(&world.site.name(node).into(), name), Some(sample[name].as_str()));
    }
}

fn start_pair(configure: impl FnOnce(&mut Layout)) -> TestCluster {
    let mut cluster = TestCluster::with_layout(2, vec![group(&["a"], vec![address(IP)])], configure);
    cluster.start_all();
    cluster.wait_for(ms(20_000), "a serves the address", |cluster| cluster.owner() == Some(A));
    cluster.run(ms(3000));
    cluster
}

#[test]
fn a_node_publishes_that_it_cannot_use_the_tiebreaker_disk() {
    let mut cluster = start_pair(|layout| layout.tiebreaker_disk = true);
    cluster.act(&Act::Path(B, PathMode::Broken));
    cluster.run(ms(10_000));
    assert_published(&cluster, B, "cannot-lock-disk");
}

#[test]
fn a_node_publishes_over_a_serial_line_that_it_has_no_link() {
    let mut cluster = start_pair(|layout| layout.links = vec![LinkKind::Network, LinkKind::Serial { baud: 115_200 }]);
    cluster.act(&Act::Pull { node: B, link: 0 });
    cluster.run(ms(10_000));
    assert_published(&cluster, B, "no-carrier");
}

/// Harm: for minutes after a cable was replaced, the status denies a failover that would work.
#[test]
fn a_link_that_has_flapped_still_counts_for_a_failover() {
    let mut cluster = start_pair(|layout| layout.links = vec![LinkKind::Network, LinkKind::Network]);
    let risk = |cluster: &TestCluster| cluster.status(A).groups[0].losses[0].reason.clone();
    for _ in 0..5 {
        cluster.act(&Act::Pull { node: B, link: 0 });
        cluster.run(ms(1500));
        assert_eq!(risk(&cluster).as_deref(), Some("b has no link for 10.0.0.50"));
        cluster.act(&Act::Plug { node: B, link: 0 });
        cluster.run(ms(700));
    }
    cluster.run(ms(1000));
    assert_published(&cluster, B, "link-settling");
    assert_eq!(risk(&cluster), None);
    let refusal =
        cluster.request_and_wait(A, Request::Move { name: None, from: None, to: Some("b".into()), wait: true });
    assert!(format!("{refusal:?}").contains("has a recently flapping link for 10.0.0.50"), "{refusal:?}");

    cluster.act(&Act::PowerOff(A));
    cluster.wait_for(ms(5000), "b serves the address", |cluster| cluster.owner() == Some(B));
}

#[test]
fn the_owner_publishes_why_it_cannot_start_a_group() {
    let mut cluster = start_pair(|_| {});
    cluster.request_and_wait(A, Request::Maintenance { on: true, name: None, since: String::new(), since_ms: 0 });
    cluster.run(ms(500));
    [Act::PowerOff(A), Act::PowerOff(B), Act::Start(A), Act::Start(B)].iter().for_each(|act| cluster.act(act));
    cluster.run(ms(8000));

    assert_published(&cluster, A, "start-blocked::10.0.0.50");
}

/// Harm: a node that has just restarted has not counted its own losses. Its status is healthy, while that of the DC
/// reports a quarantine.
#[test]
fn every_node_reports_the_quarantine_that_the_dc_has_decided() {
    let mut cluster = start_pair(|_| {});
    for _ in 0..3 {
        cluster.act(&Act::PowerOff(B));
        cluster.run(ms(1500));
        cluster.act(&Act::Start(B));
        cluster.run(ms(1500));
    }
    let is_quarantined = |world: &Simulator| {
        [A, B].map(|node| world.site.status(node).map(|status| (status.nodes[B].quarantined, status.health == "ok")))
    };
    assert_published(&cluster, A, "quarantines");
    assert_eq!(is_quarantined(&cluster), [Some((true, false)); 2]);

    cluster.run(ms(300_000));
    assert_eq!(is_quarantined(&cluster), [Some((false, true)); 2], "the quarantine ends after five minutes");
}

#[test]
fn a_node_publishes_its_failed_tests_and_starts() {
    let mut cluster = start_pair(|_| {});
    cluster.feed_input(
        B,
        hearth_controller::Input::Readiness([(IP.into(), (TestFault::Node, "IPv6 is disabled on eth0".into()))].into()),
    );
    cluster.run(ms(1000));
    assert_published(&cluster, B, "unready::10.0.0.50");
    assert_eq!(cluster.owner(), Some(A));

    cluster.set_agent_fault(B, IP, Some(hearth_sim::agent::AgentFault::FailStart));
    cluster.act(&Act::Standby(A));
    cluster.run(ms(1000));
    assert_published(&cluster, B, "start-failed::10.0.0.50");
}

/// Harm: the status is healthy although nothing is known about the backup node, or a hung test prevents a failover.
#[test]
fn a_node_without_test_results_degrades_the_health_but_takes_over() {
    let mut cluster = start_pair(|_| {});
    cluster.feed_input(B, hearth_controller::Input::ReadinessUnknown);
    cluster.run(ms(1000));
    assert_published(&cluster, B, "readiness-unknown");
    let status = cluster.status(A);
    assert!(status.health == "degraded" && status.summary.contains("b has not finished"), "{}", status.summary);

    cluster.feed_input(B, hearth_controller::Input::Readiness(BTreeMap::new()));
    cluster.run(ms(1000));
    assert_eq!(cluster.status(A).health, "ok");

    cluster.feed_input(B, hearth_controller::Input::ReadinessUnknown);
    cluster.run(ms(1000));
    cluster.act(&Act::PowerOff(A));
    cluster.wait_for(ms(20_000), "the failover", |cluster| cluster.owner() == Some(B));
}

/// Harm: a group that would certainly be lost is reported as one that might survive.
#[test]
fn the_protection_line_names_a_certain_risk_before_an_uncertain_one() {
    let mut cluster = start_pair(|layout| layout.variants[0].push(group(&["a"], vec![address("10.0.0.51")])));
    cluster.feed_input(
        B,
        hearth_controller::Input::Readiness([(IP.into(), (TestFault::Node, "its test has failed".into()))].into()),
    );
    cluster.run(ms(1000));
    let protection = cluster.status(A).protection;
    assert!(protection.contains("10.0.0.50 might not survive"), "{protection}");

    let name = Some("10.0.0.51".into());
    cluster.request_and_wait(A, Request::Maintenance { on: true, name, since: String::new(), since_ms: 0 });
    cluster.run(ms(1000));
    let protection = cluster.status(A).protection;
    assert!(protection.contains("10.0.0.51 would not survive"), "{protection}");
}

/// Harm: the status denies a failover that will happen, because the last node gets a group whatever has failed there.
#[test]
fn a_failover_to_a_node_with_repeated_failures_is_uncertain() {
    let mut cluster = start_pair(|layout| {
        let web = hearth_types::ResourceSpec { monitor: Some(ms(200)), ..hearth_sim::layout::script("web") };
        layout.variants[0][0].resources.push(web);
        layout.stonith = true;
    });
    for _ in 0..3 {
        cluster.wait_for(ms(10_000), "web runs on a", |cluster| cluster.is_running(A, "web"));
        cluster.run(ms(500));
        cluster.act(&Act::ResourceDies { node: A, resource: "web".into() });
    }
    cluster.wait_for(ms(10_000), "the move", |cluster| cluster.is_running(B, "web"));
    cluster.run(ms(500));
    let summary = cluster.status(A).summary;
    assert!(summary.contains("might not survive the loss of b: a reported 3 failures of web"), "{summary}");

    cluster.act(&Act::PowerOff(B));
    cluster.wait_for(ms(20_000), "the failover", |cluster| cluster.is_running(A, "web"));
}
