//! Replicates the cluster state: carries the messages of the replicated log over ordered channels, and holds messages
//! back until the writes that they depend on are durable.

pub(crate) mod channels;
mod dc_route;
pub(crate) mod election;
pub(crate) mod message;
mod peer_events;
pub(crate) mod persist_barrier;
pub(crate) mod retries;

use crate::agreement::election::log_tick_interval;
use crate::cluster::Cluster;
use hearth_types::{NodeName, Timestamp};
use hearth_wire::Channel;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The interval between retransmissions of a message that has not been answered, or that the cluster state does not
/// reflect yet.
pub(crate) const RETRY_INTERVAL: Duration = Duration::from_millis(250);

/// The ordered channels to the peers, and the timers of the replicated log.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Agreement {
    channels: BTreeMap<NodeName, Channel>,
    /// The highest session number of any channel that this incarnation has opened or closed.
    last_session: u64,
    /// The peers that may still have the session of a closed channel.
    contacted_peers: BTreeSet<NodeName>,
    next_tick_at: Timestamp,
    /// The time since which enough voters have been in contact without having a DC.
    without_dc_since: Option<Timestamp>,
    /// The time of the last request for decided entries.
    catch_up_requested_at: Timestamp,
}

impl Agreement {
    pub(crate) fn channels(&self) -> &BTreeMap<NodeName, Channel> {
        &self.channels
    }

    pub(crate) fn next_tick_at(&self) -> Timestamp {
        self.next_tick_at
    }

    pub(crate) fn without_dc_since(&self) -> Option<Timestamp> {
        self.without_dc_since
    }
}

impl Agreement {
    pub(crate) fn new(now: Timestamp) -> Agreement {
        Agreement {
            channels: BTreeMap::new(),
            last_session: 0,
            contacted_peers: BTreeSet::new(),
            next_tick_at: now,
            without_dc_since: None,
            catch_up_requested_at: Timestamp::ZERO,
        }
    }

    /// Ticks the replicated log if a tick is due, and returns true in that case.
    pub(crate) fn tick_log(&mut self, cluster: &mut Cluster, now: Timestamp) -> bool {
        if now < self.next_tick_at {
            return false;
        }
        self.next_tick_at = now + log_tick_interval(cluster);
        cluster.replica_mut().tick();
        cluster.persist_peer_counters();
        true
    }

    /// Discards everything that is waiting to be sent to peers.
    pub(crate) fn reset_channels(&mut self) {
        self.channels.values_mut().for_each(|channel| channel.reset());
    }
}
