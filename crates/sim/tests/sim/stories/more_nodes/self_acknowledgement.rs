//! An owner acknowledges its own heartbeats until it accepts that it is lost, and must report the age of that
//! acknowledgement correctly.

use crate::stories::cluster::*;
use crate::stories::more_nodes::faults::start_three_nodes;
use hearth_types::Timestamp;
use std::time::Duration;

fn last_event_time(cluster: &TestCluster, node: usize, event: &str) -> Option<Timestamp> {
    cluster.events(node).rev().find(|(_, logged)| logged.name == event).map(|(at, _)| at)
}

/// Returns for how long a node has not acknowledged itself, according to its last heartbeat. Returns `None` if it still
/// does.
fn self_revocation_age(cluster: &TestCluster, node: usize) -> Option<Duration> {
    let statement = cluster.last_heartbeat(node)?.quorum_report.as_ref()?;
    let revoked = statement.revoked.iter().find(|entry| entry.node.as_str() == NODE_NAMES[node])?;
    Some(Duration::from_micros(revoked.age_us.into()))
}

/// Replays a case that the model in tests/search/model found (R-LEASE-3, R-LEASE-4).
///
/// The owner's lease depends on its own acknowledgement and on that of the third node, which does not know that the
/// owner was declared lost. The owner then accepts its loss from a DC that has not received its heartbeats for a long
/// time. The owner's revocation gives the DC a majority.
///
/// If the owner reported its daemon's start as the time of its last self-acknowledgement, the DC would consider the
/// lease expired at once. An owner that froze at that moment would still have an open address gate.
#[test]
fn a_lost_owner_does_not_overstate_the_age_of_its_self_acknowledgement() {
    let mut cluster = start_three_nodes();
    let dc = cluster.dc();
    let (owner, third) = ((dc + 1) % 3, (dc + 2) % 3);
    cluster.move_to(owner);
    assert_eq!(cluster.dc(), dc, "{}", cluster.report());

    // The third node suspects the owner first, and reports that to the DC. Then the DC, which keeps the report, is cut
    // off from both nodes.
    cluster.cut_links_between(owner, third);
    cluster.run(ms(100));
    cluster.cut_links_between(owner, dc);
    let cut_at = cluster.site.now;
    let died =
        |cluster: &TestCluster, node: usize| last_event_time(cluster, node, "node-died").is_some_and(|at| at >= cut_at);
    cluster.wait_for(ms(700), "the third node declares the owner dead", |cluster| died(cluster, third));
    cluster.run(ms(60));
    cluster.cut_links_between(dc, third);
    cluster.wait_for(ms(100), "the DC declares the owner dead", |cluster| died(cluster, dc));
    cluster.run(ms(5));

    // The owner and the third node reconnect, so the owner serves again.
    cluster.heal();
    cluster.cut_links_between(owner, dc);
    cluster.cut_links_between(dc, third);
    cluster.wait_for(ms(200), "the owner serves", |cluster| cluster.owner() == Some(owner));
    cluster.run(ms(50));

    // Now the owner reconnects to the DC, and learns that it was declared lost.
    cluster.heal();
    cluster.cut_links_between(dc, third);
    let served_until = cluster.site.now;
    cluster.wait_for(ms(300), "the owner accepts its loss", |cluster| self_revocation_age(cluster, owner).is_some());

    let age = self_revocation_age(&cluster, owner).expect("the owner has revoked itself");
    let actual_age = cluster.site.now.since(served_until);
    assert!(age <= actual_age, "reported age {age:?}, actual age {actual_age:?}\n{}", cluster.report());

    cluster.heal();
    cluster.run(ms(4000));
    cluster.assert_no_violations();
    assert!(cluster.owner().is_some(), "{}", cluster.report());
}
