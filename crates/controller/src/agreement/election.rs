//! Who leads: the voters are together, and the first of them campaigns.

use crate::agreement::Agreement;
use crate::cluster::Cluster;
use hearth_cib::Voter;
use hearth_types::{NodeName, Timestamp};
use std::time::Duration;

impl Agreement {
    /// Campaigns where the voters are together and none leads, or nothing is decided any more: the first of them at once,
    /// the others if that fails. Of two both must be there, of more a majority. `gone`: who leads is lost for a majority;
    /// `by_unstopped`: who leads has to be turned off.
    pub(crate) fn elect(&mut self, cluster: &mut Cluster, now: Timestamp, gone: bool, by_unstopped: bool) {
        let timing = cluster.config().cluster.timing;
        let stuck = cluster.ledger().is_stuck();
        let is_witness = |name: &NodeName| cluster.config().resources.is_witness(name);
        let wanted = cluster.ledger().is_voting()
            && !cluster.cannot_write()
            && !cluster.is_listening()
            && !cluster.follows_others()
            && (!cluster.ledger().has_dc() || stuck || gone || is_led_by_worse(cluster, now) || by_unstopped);
        let late = || self.channels.keys().any(|node| self.is_on_its_way(cluster, node));
        let Some(record) = cluster.ledger().record().filter(|_| wanted && !late()) else {
            self.without_dc_since = None;
            return;
        };
        let is_here = |voter: &&Voter| match cluster.is_many() {
            true => cluster
                .voter_heartbeat(voter)
                .is_some_and(|heartbeat| heartbeat.status != hearth_wire::NodeStatus::Leaving),
            false => {
                let peer = cluster.members().peer(&voter.name).filter(|peer| peer.is_alive());
                let claimed = peer.and_then(|peer| peer.last_heartbeat.as_ref());
                claimed.is_some_and(|claimed| claimed.epoch.as_ref() == Some(&record.epoch))
            }
        };
        let here: Vec<&Voter> =
            record.voters.iter().filter(|voter| voter.name == *cluster.local() || is_here(voter)).collect();
        let enough = if cluster.is_many() { record.majority() } else { record.voters.len() };
        if here.len() < enough {
            self.without_dc_since = None;
            return;
        }
        let deposed = |name: &NodeName| by_unstopped && cluster.ledger().dc().as_ref() == Some(name);
        let turn =
            |name: &NodeName| (ignores_a_member(cluster, now, name), is_witness(name) || deposed(name), name.clone());
        // Two voters that are leaving would each depose the other at once, again and again.
        let is_leaving = gone && cluster.shutdown().is_some();
        let first = !is_leaving && here.iter().all(|voter| turn(cluster.local()) <= turn(&voter.name));
        let wait = match (first && !stuck, gone) {
            // The others have just said so too: nothing is waited for.
            (true, true) => Duration::ZERO,
            // A campaign that begins before the last one can have been answered ends that: over a slow line none would win.
            (true, false) | (false, true) => (timing.keepalive * 2).max(answered_within(cluster, &here)),
            (false, false) => timing.deadtime,
        };
        let since = *self.without_dc_since.get_or_insert(now);
        if now.since(since) >= wait {
            self.without_dc_since = Some(now);
            cluster.ledger_mut().campaign();
        }
    }
}

/// A witness leads only while no node can.
pub(crate) fn is_led_by_witness(cluster: &Cluster) -> bool {
    let is_witness = |name: &NodeName| cluster.config().resources.is_witness(name);
    !cluster.config().resources.witnesses.is_empty()
        && !is_witness(cluster.local())
        && cluster.ledger().dc().is_some_and(|dc| is_witness(&dc))
}

/// Whether this voter should lead in place of who does.
fn is_led_by_worse(cluster: &Cluster, now: Timestamp) -> bool {
    let ignores = |name: &NodeName| ignores_a_member(cluster, now, name);
    let by_deaf = || cluster.ledger().dc().is_some_and(|dc| ignores(&dc));
    (is_led_by_witness(cluster) || by_deaf()) && !ignores(cluster.local())
}

/// Whether ha.cf of that node lacks a machine, other than this one, that is agreed and heard. It leads only while no other
/// can: it would not notice that the machine waits to be admitted (R-LEDGER-2).
fn ignores_a_member(cluster: &Cluster, now: Timestamp, name: &NodeName) -> bool {
    let Some(record) = cluster.ledger().record().filter(|_| cluster.is_many()) else { return false };
    let lacks = |strangers: &[NodeName]| {
        strangers.iter().any(|name| *name != *cluster.local() && record.node_order.contains(name))
    };
    if *name == *cluster.local() {
        return cluster
            .unlisted()
            .strangers(now, cluster.config().cluster.timing.deadtime)
            .is_some_and(|it| lacks(&it));
    }
    let said = cluster.members().peer(name).and_then(|peer| peer.last_heartbeat.as_ref());
    said.and_then(|said| said.strangers.as_deref()).is_some_and(lacks)
}

/// How long a round of the ledger with these voters may take: four round trips to the farthest, each over its fastest
/// link, and over a line alone the time that the log takes besides.
pub(crate) fn answered_within(cluster: &Cluster, voters: &[&Voter]) -> Duration {
    let answer = |voter: &&Voter| {
        let links = cluster.members().peer(&voter.name)?.links.values();
        let rtt = links.filter(|link| link.up && link.rtt_us > 0).map(|link| link.rtt_us).min().unwrap_or(0);
        Some((Duration::from_micros(rtt) * 4).max(cluster.repeat_after(&voter.name, Duration::ZERO)))
    };
    voters.iter().filter_map(answer).max().unwrap_or_default()
}

/// The ledger's clock: fine enough that a lost message costs little, coarse enough to be silent when idle.
pub(crate) fn ledger_period(cluster: &Cluster) -> Duration {
    (cluster.config().cluster.timing.deadtime / 5).clamp(Duration::from_millis(50), Duration::from_secs(1))
}
