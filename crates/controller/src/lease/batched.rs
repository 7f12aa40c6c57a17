//! Replay of [`crate::Input::IdleBatch`], a batch of idle heartbeats in a recording of an older release.
//!
//! That release exchanged the heartbeats of an idle pair outside the controller and reported them afterwards. Nothing
//! produces this input any more.

use crate::cluster::Cluster;
use crate::lease::Lease;
use crate::lease::gate::renew_period;
use hearth_types::{LinkId, MessageNumber, Timestamp};
use hearth_wire::{Heartbeat, Message};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;

/// Shortest interval between two ticks of the address gate during a batch.
const MIN_TICK_PERIOD: Duration = Duration::from_millis(50);

/// A batch of heartbeats, and the state of the timers after it.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Pulsed {
    /// The heartbeats, oldest first.
    pub steps: Vec<PulseStep>,
    /// Time of the last tick of the address gate, if there was one.
    pub ticked_at: Option<Timestamp>,
    /// Time of the last renewal of address lifetimes, if there was one.
    pub renewed_at: Option<Timestamp>,
    /// Time of the daemon's last wake-up.
    pub woke_at: Timestamp,
    /// Time at which the next heartbeat is due.
    pub next_beat_at: Timestamp,
}

/// One heartbeat of a batch.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub enum PulseStep {
    /// A heartbeat that this node sent.
    #[serde(rename = "s")]
    Sent(Timestamp),
    /// A heartbeat that this node received. It equals the peer's previous one except for four numbers: its sequence number,
    /// its message number, the message number that it acknowledges, and the age of that message in microseconds.
    #[serde(rename = "h")]
    Received(Timestamp, LinkId, (u64, u64, u64, u32)),
}

impl Lease {
    /// Accounts for a sent heartbeat, or rebuilds and returns a received one, which the caller handles like any packet.
    pub(crate) fn replay_step(
        &mut self,
        cluster: &mut Cluster,
        step: PulseStep,
    ) -> Option<(Timestamp, LinkId, Message)> {
        match step {
            PulseStep::Sent(at) => {
                self.last_heartbeat_at = at;
                cluster.members_mut().next_message(at);
                cluster.members_mut().next_sequence();
                // Records when this node last acknowledged the peer.
                cluster.members_mut().reports(at, |_| true);
                None
            }
            PulseStep::Received(at, link, (sequence, number, acknowledged, age_us)) => {
                let last = cluster.members().peers().find_map(|(_, peer)| peer.last_heartbeat.as_deref())?;
                let mut heartbeat = Heartbeat { sequence, number: MessageNumber(number), ..last.clone() };
                for report in &mut heartbeat.peers {
                    report.received = MessageNumber(acknowledged);
                    report.acknowledged = Some(report.received);
                    report.age_us = age_us;
                }
                Some((at, link, Message::Heartbeat(Arc::new(heartbeat))))
            }
        }
    }

    /// Sets the timers to their state at the end of a batch.
    pub(crate) fn replay_timers(&mut self, cluster: &mut Cluster, batch: &Pulsed) {
        cluster.wake(batch.woke_at);
        cluster.schedule_keepalive(batch.next_beat_at);
        let timing = cluster.config().cluster.timing;
        if let Some(at) = batch.ticked_at {
            self.served_until = at + timing.lease();
            self.next_tick_at = at + timing.keepalive.max(MIN_TICK_PERIOD).min(timing.lease() / 8);
        }
        if let Some(at) = batch.renewed_at {
            self.next_renew_at = at + renew_period(cluster);
        }
    }
}
