//! Completes a list of the newest events with those of earlier runs, for clients that cannot read the state directory.

use crate::persistence::history::prepend_earlier_events;
use hearth_api::{Reply, Request};

/// The number of events up to which a reply is completed.
pub(super) struct EarlierEvents(usize);

impl EarlierEvents {
    /// Only a single request for the newest events of all subjects is completed.
    pub(super) fn for_request(request: &Request) -> EarlierEvents {
        match request {
            Request::Timeline { last: Some(limit), subject: None, follow: false } => EarlierEvents(*limit),
            _ => EarlierEvents(0),
        }
    }

    /// Adds the events, unless this run has discarded some of its own, which would leave a gap.
    pub(super) fn add_to(&self, reply: &mut Reply) {
        if let Reply::Timeline { events, dropped: 0 } = reply {
            prepend_earlier_events(events, self.0);
        }
    }
}
