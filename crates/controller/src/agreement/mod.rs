//! How nodes come to one record: the ledger's messages over the ordered channels, what it has decided, and the disk that
//! must hold a word before it is given.

pub(crate) mod channels;
pub(crate) mod election;
pub(crate) mod message;
pub(crate) mod persist_barrier;
pub(crate) mod repeats;

use crate::agreement::election::ledger_period;
use crate::cluster::Cluster;
use hearth_types::{NodeName, Timestamp};
use hearth_wire::Channel;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

/// Span between repeats of what another node has not answered yet, or the record does not show.
pub(crate) const REPEAT: Duration = Duration::from_millis(250);

/// The ordered channels to the peers, and the clock of the ledger.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Agreement {
    channels: BTreeMap<NodeName, Channel>,
    /// Newest session of the channels that this run has closed or opened.
    sessions: u64,
    next_ledger_at: Timestamp,
    /// Since when the voters are together and have no DC.
    without_dc_since: Option<Timestamp>,
    /// When decided entries were last asked for.
    asked_at: Timestamp,
}

/// Read access for the other parts.
impl Agreement {
    pub(crate) fn channels(&self) -> &BTreeMap<NodeName, Channel> {
        &self.channels
    }

    pub(crate) fn next_ledger_at(&self) -> Timestamp {
        self.next_ledger_at
    }

    pub(crate) fn without_dc_since(&self) -> Option<Timestamp> {
        self.without_dc_since
    }
}

impl Agreement {
    pub(crate) fn new(now: Timestamp) -> Agreement {
        Agreement {
            channels: BTreeMap::new(),
            sessions: 0,
            next_ledger_at: now,
            without_dc_since: None,
            asked_at: Timestamp::ZERO,
        }
    }

    /// Advances the ledger's clock if a tick is due. Returns true if it was.
    pub(crate) fn tick_ledger(&mut self, cluster: &mut Cluster, now: Timestamp) -> bool {
        if now < self.next_ledger_at {
            return false;
        }
        self.next_ledger_at = now + ledger_period(cluster);
        cluster.ledger_mut().tick();
        cluster.keep_marks();
        true
    }

    /// Discards everything that is waiting to be sent to peers.
    pub(crate) fn reset_channels(&mut self) {
        self.channels.values_mut().for_each(|channel| channel.reset());
    }
}
