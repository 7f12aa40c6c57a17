//! Splits of a pair in which both nodes stay alive: which node continues, which has stopped by then, and what is
//! reported.

use crate::stories::cluster::*;
use crate::stories::two_nodes::faults::start_pair;
use hearth_controller::Output;
use hearth_sim::Act;
use hearth_sim::agent::AgentFault;

#[test]
fn a_split_without_a_tiebreaker_heals_without_disturbing_the_winner_and_reports_the_overlap() {
    let mut cluster = start_pair();
    cluster.cut_links_between(A, B);
    cluster.run(ms(3000));
    let overlap = cluster.overlap();
    assert!(overlap > ms(1000), "the split must have two owners, or this test shows nothing\n{}", cluster.report());

    cluster.heal();
    cluster.run(ms(3000));
    assert_eq!(cluster.owner(), Some(A), "{}", cluster.report());
    assert_eq!(cluster.site.hosts[A].stop_count, 0, "the winner stopped a resource\n{}", cluster.report());

    let report = cluster.events(B).find(|(_, event)| event.name == "two-owners-possible");
    let text = &report.unwrap_or_else(|| panic!("the overlap was not reported\n{}", cluster.report())).1.text;
    let reported_ms: u128 = text.split_whitespace().filter_map(|token| token.parse().ok()).next_back().unwrap_or(0);
    let total_overlap = cluster.overlap();
    assert!(reported_ms >= total_overlap.as_millis(), "reported {reported_ms} ms of {total_overlap:?}");
    assert!(reported_ms <= total_overlap.as_millis() + 1000, "reported {reported_ms} ms of {total_overlap:?}");

    cluster.run(ms(5000));
    assert_eq!(cluster.overlap(), total_overlap);
    cluster.assert_no_violations();
}

#[test]
fn with_a_ping_tiebreaker_an_isolated_owner_stops_before_its_peer_starts() {
    let groups = vec![group(&["a"], vec![address(IP)])];
    let mut cluster = TestCluster::with_layout(2, groups, |layout| layout.tiebreaker = true).start_serving();
    cluster.cut_links_between(A, B);
    cluster.act(&Act::Ping(A, false));
    cluster.wait_for(ms(650), "b serves", |cluster| cluster.owner() == Some(B));
    cluster.run(ms(2000));
    cluster.assert_max_gap(560);

    cluster.heal();
    cluster.act(&Act::Ping(A, true));
    cluster.restart_measurement();
    cluster.run(ms(3000));
    assert_eq!(cluster.owner(), Some(B));
    cluster.assert_max_gap(0);
}

/// A thawed node that sees a diverged epoch must stop its resources. Otherwise both nodes would answer for the address
/// once the thawed node has listened for deadtime (R-MEM-5, R-LEDGER-6).
#[test]
fn a_node_that_thaws_beside_a_diverged_epoch_stops_its_resources_first() {
    let mut cluster = start_pair();
    cluster.cut_links_between(A, B);
    cluster.run(ms(1000));
    cluster.freeze(B);
    cluster.run(ms(1500));

    cluster.heal();
    cluster.restart_measurement();
    cluster.thaw(B);
    cluster.wait_for(ms(100), "b has stopped", |cluster| !cluster.is_running(B, IP));
    cluster.run(ms(2000));
    cluster.assert_max_gap(0);
}

/// The node that lost the split failed to stop a resource, died before it became a voter again, and never returns
/// (R-TAKE-1, and protocol section 8, item 8).
#[test]
fn a_resource_left_on_the_dead_loser_of_a_split_is_not_blocked_for_ever() {
    let mut cluster = TestCluster::new(2, vec![group(&["a"], vec![address(IP), script("web")])]).start_serving();
    cluster.cut_links_between(A, B);
    cluster.run(ms(2000));
    assert!(cluster.is_running(B, "web"), "{}", cluster.report());

    cluster.set_agent_fault(B, "web", Some(AgentFault::FailStop));
    cluster.heal();
    cluster.run(ms(100));
    cluster.power_off(B);
    cluster.run(ms(1500));
    assert!(cluster.is_running(A, "web"), "{}", cluster.report());

    // Force a new start of the service on A.
    cluster.kill(A);
    cluster.act(&Act::ResourceDies { node: A, resource: "web".into() });
    cluster.start(A);
    cluster.wait_for(ms(4000), "a restarts web", |cluster| cluster.is_running(A, "web"));
    cluster.assert_no_violations();
}

fn announcement_count(cluster: &TestCluster, node: usize) -> usize {
    cluster.outputs_of(node).filter(|(_, output)| matches!(output, Output::Announce { .. })).count()
}

/// R-MEM-5: announcements that became due during the freeze would lead clients back to the old owner.
#[test]
fn a_thawed_node_does_not_announce_an_address_that_it_has_lost() {
    let mut cluster = start_pair();
    cluster.freeze(A);
    cluster.run(ms(2500));

    let before = announcement_count(&cluster, A);
    cluster.thaw(A);
    cluster.run(ms(3000));
    assert_eq!(cluster.owner(), Some(B), "{}", cluster.report());
    assert_eq!(announcement_count(&cluster, A), before, "announced after the thaw\n{}", cluster.report());
}

/// R-TAKE-7: the clients on the other side of the split must learn where the address is now.
#[test]
fn the_winner_of_a_split_announces_at_once() {
    let mut cluster = start_pair();
    cluster.cut_links_between(A, B);
    cluster.run(ms(2000));

    let before = announcement_count(&cluster, A);
    cluster.heal();
    cluster.wait_for(ms(300), "the split is decided", |cluster| cluster.has_event(A, "split-won"));
    assert!(announcement_count(&cluster, A) > before, "{}", cluster.report());
}
