//! Those who watch, beside others who ask.

use crate::stories::cluster::*;
use crate::stories::two_nodes::faults::pair;
use hearth_control::{Reply, Request, Which};
use hearth_controller::Output;
use std::collections::BTreeMap;

fn told(cluster: &Cluster, token: u64) -> BTreeMap<u64, usize> {
    let mut told = BTreeMap::new();
    for (_, output) in cluster.orders(A) {
        let Output::Reply { token: to, reply, .. } = output else { continue };
        let Reply::Timeline { events, .. } = &**reply else { continue };
        if *to != token {
            continue;
        }
        events.iter().for_each(|event| *told.entry(event.id).or_default() += 1);
    }
    told
}

/// Harm: an alert that follows the timeline rings again for what is long over, because somebody else has asked for it.
#[test]
fn who_follows_the_timeline_is_told_each_event_once_whatever_others_ask() {
    let mut cluster = pair();
    let timeline =
        |subject: Option<&str>, last, follow| Request::Timeline { last, subject: subject.map(str::to_owned), follow };
    let all = cluster.request(A, timeline(None, Some(0), true));
    let some = cluster.request(A, timeline(Some(IP), Some(0), true));
    for (from, asked) in [(A, Some(IP)), (B, None), (A, Some("nothing")), (B, Some("eth0"))] {
        cluster.request(from, Request::Standby { which: Which::All, wait: true });
        cluster.run(ms(300));
        cluster.request(A, timeline(asked, Some(1), false));
        cluster.request(A, timeline(asked, Some(1), true));
        cluster.run(ms(300));
    }
    for token in [all, some] {
        let told = told(&cluster, token);
        assert!(told.len() >= 8, "{told:?}\n{}", cluster.story());
        assert!(told.values().all(|times| *times == 1), "{told:?}\n{}", cluster.story());
    }
}
