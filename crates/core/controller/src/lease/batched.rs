//! Replay of [`crate::Input::IdleBatch`], a batch of idle heartbeats in a recording of an older release.
//!
//! That release exchanged the heartbeats of an idle pair outside the controller and reported them afterwards. Nothing
//! produces this input any more.

use crate::cluster::Cluster;
use crate::lease::Lease;
use crate::lease::gate::lifetime_renewal_period;
use hearth_types::{LinkId, MessageNumber, Timestamp};
use hearth_wire::{Heartbeat, Message};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;

/// The shortest interval between two renewals of the address gate during a batch of heartbeats.
const MIN_GATE_TICK_PERIOD: Duration = Duration::from_millis(50);

/// A batch of heartbeats, and the state of the timers after it.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct HeartbeatBatch {
    /// The heartbeats, oldest first.
    #[serde(rename = "steps")]
    pub heartbeats: Vec<BatchedHeartbeat>,
    /// The time at which the address gate was last renewed during the batch, if it was.
    #[serde(rename = "ticked_at")]
    pub gate_ticked_at: Option<Timestamp>,
    /// Time of the last renewal of address lifetimes, if there was one.
    #[serde(rename = "renewed_at")]
    pub lifetimes_renewed_at: Option<Timestamp>,
    /// Time of the daemon's last wake-up.
    pub woke_at: Timestamp,
    /// Time at which the next heartbeat is due.
    #[serde(rename = "next_beat_at")]
    pub next_heartbeat_at: Timestamp,
}

/// One heartbeat of a batch.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub enum BatchedHeartbeat {
    /// A heartbeat that this node sent.
    #[serde(rename = "s")]
    Sent(Timestamp),
    /// A heartbeat that this node received. It equals the peer's previous one except for four numbers: its sequence number,
    /// its message number, the message number that it acknowledges, and the age of that message in microseconds.
    #[serde(rename = "h")]
    Received(Timestamp, LinkId, (u64, u64, u64, u32)),
}

impl Lease {
    /// Replays one heartbeat of a batch. A sent heartbeat only advances the counters. A received heartbeat is rebuilt
    /// and returned, and the caller handles it like any other packet.
    pub(crate) fn replay_batched_heartbeat(
        &mut self,
        cluster: &mut Cluster,
        step: BatchedHeartbeat,
    ) -> Option<(Timestamp, LinkId, Message)> {
        match step {
            BatchedHeartbeat::Sent(at) => {
                self.last_heartbeat_at = at;
                cluster.members_mut().next_message_number(at);
                cluster.members_mut().next_sequence();
                // Records when this node last acknowledged the peer.
                cluster.members_mut().build_peer_reports(at, |_| true);
                None
            }
            BatchedHeartbeat::Received(at, link, (sequence, number, acknowledged, age_us)) => {
                let last = cluster.members().peers().find_map(|(_, peer)| peer.last_heartbeat.as_deref())?;
                let mut heartbeat = Heartbeat { sequence, number: MessageNumber(number), ..last.clone() };
                for report in &mut heartbeat.peers {
                    report.last_received = MessageNumber(acknowledged);
                    report.acknowledged = Some(report.last_received);
                    report.age_us = age_us;
                }
                Some((at, link, Message::Heartbeat(Arc::new(heartbeat))))
            }
        }
    }

    /// Sets the timers to their state at the end of a batch.
    pub(crate) fn replay_timers(&mut self, cluster: &mut Cluster, batch: &HeartbeatBatch) {
        cluster.record_input_time(batch.woke_at);
        cluster.schedule_keepalive(batch.next_heartbeat_at);
        let timing = cluster.config().cluster.timing;
        if let Some(at) = batch.gate_ticked_at {
            self.gate_open_until = at + timing.lease();
            self.next_gate_tick_at = at + timing.keepalive.max(MIN_GATE_TICK_PERIOD).min(timing.lease() / 8);
        }
        if let Some(at) = batch.lifetimes_renewed_at {
            self.next_lifetime_renewal_at = at + lifetime_renewal_period(cluster);
        }
    }
}
