//! How nodes come to one record: the ledger's messages over the ordered channels, what it has decided, and the disk that
//! must hold a word before it is given.

pub(crate) mod channels;
pub(crate) mod election;
pub(crate) mod message;
pub(crate) mod persist_barrier;
pub(crate) mod repeats;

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
    pub channels: BTreeMap<NodeName, Channel>,
    /// Newest session of the channels that this run has closed or opened.
    pub sessions: u64,
    pub next_ledger_at: Timestamp,
    /// Since when the voters are together and have no DC.
    pub without_dc_since: Option<Timestamp>,
    /// When decided entries were last asked for.
    pub asked_at: Timestamp,
}
