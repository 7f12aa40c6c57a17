//! Clients that follow the timeline while other clients query it.

use crate::stories::cluster::*;
use crate::stories::two_nodes::faults::start_pair;
use hearth_api::{GroupSelector, Reply, Request};
use hearth_controller::Output;
use std::collections::BTreeMap;

/// Returns how often each event id was sent to the request with `token`.
fn delivery_counts(cluster: &TestCluster, token: u64) -> BTreeMap<u64, usize> {
    let mut counts = BTreeMap::new();
    for (_, output) in cluster.outputs_of(A) {
        let Output::Reply { token: to, reply, .. } = output else { continue };
        let Reply::Timeline { events, .. } = &**reply else { continue };
        if *to != token {
            continue;
        }
        events.iter().for_each(|event| *counts.entry(event.id).or_default() += 1);
    }
    counts
}

/// Harm: an alert that follows the timeline fires again for an old event, because another client has queried that
/// event.
#[test]
fn a_timeline_follower_gets_each_event_once_despite_other_queries() {
    let mut cluster = start_pair();
    let timeline =
        |subject: Option<&str>, last, follow| Request::Timeline { last, subject: subject.map(str::to_owned), follow };
    let unfiltered = cluster.request(A, timeline(None, Some(0), true));
    let filtered = cluster.request(A, timeline(Some(IP), Some(0), true));

    for (from, subject) in [(A, Some(IP)), (B, None), (A, Some("nothing")), (B, Some("eth0"))] {
        cluster.request(from, Request::Standby { which: GroupSelector::All, wait: true });
        cluster.run(ms(300));
        cluster.request(A, timeline(subject, Some(1), false));
        cluster.request(A, timeline(subject, Some(1), true));
        cluster.run(ms(300));
    }

    for token in [unfiltered, filtered] {
        let counts = delivery_counts(&cluster, token);
        assert!(counts.len() >= 8, "{counts:?}\n{}", cluster.report());
        assert!(counts.values().all(|times| *times == 1), "{counts:?}\n{}", cluster.report());
    }
}
