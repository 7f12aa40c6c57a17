//! Builds and schedules this node's heartbeats.
//!
//! Rule R-MEM-1: Every `keepalive`, a node sends a heartbeat on every path. `Heartbeat` in `hearth_wire` defines its
//! fields. A heartbeat may be sent early, but never late, and may request an immediate response.

use crate::agreement::Agreement;
use crate::agreement::channels::EXTRA_HEARTBEAT_GAP;
use crate::cluster::Cluster;
use crate::cluster::address_names::encode_address_list;
use crate::context::ContextMut;
use crate::effects::Effects;
use crate::lease::Lease;
use crate::resources::Resources;
use crate::{Carrier, Output, Severity};
use hearth_types::{LinkId, Timestamp};
use hearth_wire::{Heartbeat, Message};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// The number of extra heartbeats that may directly follow a first one. It covers the news of one failure.
const EXTRA_HEARTBEAT_BURST: u32 = 3;
/// The average time between the extra heartbeats after a burst, for each node beyond the third.
///
/// While nodes join or lack a lease, each heartbeat causes others on all nodes. Without a limit, they would keep the
/// daemons busy at real-time priority, which starves the services and the disk writes that end the exchange.
const SUSTAINED_GAP_PER_NODE: Duration = Duration::from_millis(6);

impl Lease {
    /// Returns the earliest time for a heartbeat outside the keepalive schedule.
    fn earliest_extra_heartbeat_at(&self, cluster: &Cluster, agreement: &Agreement) -> Timestamp {
        self.next_budgeted_heartbeat_at.max(self.last_heartbeat_at + agreement.extra_heartbeat_gap(cluster))
    }

    /// Charges an extra heartbeat to the budget, which is a token bucket.
    fn spend_heartbeat_budget(&mut self, cluster: &Cluster, now: Timestamp) {
        let gap = SUSTAINED_GAP_PER_NODE * cluster.config().cluster.nodes.len().saturating_sub(3) as u32;
        let full_budget = now.saturating_sub(gap * EXTRA_HEARTBEAT_BURST);
        self.next_budgeted_heartbeat_at = self.next_budgeted_heartbeat_at.max(full_budget) + gap;
    }

    /// Sends a heartbeat on every path when one is due, or earlier if the peers must learn of a change immediately.
    pub(crate) fn send_heartbeats(
        &mut self,
        cx: &mut ContextMut<'_>,
        agreement: &Agreement,
        resources: &Resources,
        epoch_age: Duration,
    ) {
        let now = cx.now;
        let timing = cx.cluster.config().cluster.timing;
        // A change in the number of reachable ping nodes is reported at once, because the DC waits for one lease from
        // the time it learns of the change (R-MEM-9).
        cx.fx.heartbeat_now |= cx.cluster.has_ping_count_changed(now);

        if now >= cx.cluster.next_keepalive_at() {
            // The schedule is fixed. After a stall it restarts, and missed heartbeats are not sent late.
            let next = cx.cluster.next_keepalive_at() + timing.keepalive;
            cx.cluster.schedule_keepalive(if next > now { next } else { now + timing.keepalive });
        } else if cx.fx.heartbeat_now && now >= self.earliest_extra_heartbeat_at(cx.cluster, agreement) {
            self.spend_heartbeat_budget(cx.cluster, now);
        } else {
            return;
        }

        cx.fx.heartbeat_now = false;
        self.last_heartbeat_at = now;
        let (version, heartbeat) =
            (cx.cluster.heartbeat_version(now), Arc::new(self.build_heartbeat(cx.cluster, resources, now, epoch_age)));
        for index in 0..cx.cluster.config().cluster.heartbeat_paths.len() {
            let link = LinkId(index as u8);
            let message = Message::Heartbeat(heartbeat.clone());
            cx.fx.out.push(Output::Send { link, version, message });
        }
    }

    fn build_heartbeat(
        &self,
        cluster: &mut Cluster,
        resources: &Resources,
        now: Timestamp,
        epoch_age: Duration,
    ) -> Heartbeat {
        cluster.harmonize_resource_digest();
        let timing = cluster.config().cluster.timing;
        let name_is_duplicated = cluster.members().is_local_name_duplicated();
        let number = cluster.members_mut().next_message_number(now);
        let stall = cluster.members_mut().take_stall();
        let held = self.held_addresses(resources);
        let gated = cluster.config().is_gated() && self.gate_error.is_none();

        let refused = if cluster.is_majority_mode() { cluster.unacknowledged_nodes() } else { BTreeSet::new() };
        let may_acknowledge =
            if cluster.is_majority_mode() { cluster.replica().is_voter() } else { cluster.cluster_state().is_some() };
        let mut peers = cluster
            .members_mut()
            .build_peer_reports(now, |name| !name_is_duplicated && may_acknowledge && !refused.contains(name));
        self.add_liveness_to_reports(cluster, now, &mut peers);
        cluster.add_rollback_reports(&mut peers);
        cluster.add_granted_deadtimes(&mut peers);

        let quorum_report = self.build_quorum_report(cluster, now, epoch_age);
        let sequence = cluster.members_mut().next_sequence();
        let ping_counts = cluster.report_ping_counts(now);
        let state = cluster.cluster_state();
        Heartbeat {
            from: cluster.local().clone(),
            identity: cluster.replica().identity(),
            incarnation: cluster.incarnation(),
            sequence,
            number,
            epoch: state.map(|state| state.epoch.clone()),
            ancestors: state.map(|state| state.ancestors.clone()).unwrap_or_default(),
            generation: state.and_then(|state| state.nodes.get(cluster.local())).map(|node| node.generation),
            applied_index: cluster.replica().decided_index(),
            decided_index: cluster.replica().decided_index(),
            status: cluster.local_status(),
            deadtime_ms: timing.deadtime.as_millis() as u32,
            supported_versions: cluster.supported_versions(),
            config_digests: cluster.digest(),
            stall_us: stall.as_micros().min(u128::from(u32::MAX)) as u32,
            gated_addresses: if gated { encode_address_list(held.iter()) } else { Vec::new() },
            unservable_resources: encode_address_list(
                cluster.connectivity().public_unservable_resources(now, timing.carrier_grace).iter(),
            ),
            ping_counts,
            wants_response: self.needs_immediate_response(cluster, now),
            has_carrier: cluster.connectivity().has_carrier(&held),
            dc: cluster.replica().dc(),
            voters: state
                .map(|state| state.voters.iter().map(|voter| voter.name.clone()).collect())
                .unwrap_or_default(),
            wire_version: state.map(|_| cluster.version_in_use()),
            peers,
            quorum_report,
            write_counter: Some(cluster.local_write_counter()),
            watchdog: self.watchdog.heartbeat_report(),
            unlisted_nodes: cluster.unlisted().unlisted_nodes(now, timing.deadtime),
            tiebreaker: cluster.local_tiebreaker(),
            fence_targets: cluster.local_fence_targets(),
        }
    }

    /// Handles a change of the carrier of `interface`.
    pub(crate) fn handle_carrier_change(
        &self,
        cx: &mut ContextMut<'_>,
        resources: &Resources,
        interface: &str,
        carrier: Carrier,
    ) {
        let now = cx.now;
        let grace = cx.cluster.config().cluster.timing.carrier_grace;
        if !cx.cluster.change_connectivity(now, |it| it.on_carrier_changed(now, interface, carrier, grace)) {
            return;
        }

        if carrier == Carrier::Up {
            let local_resources = self.assigned_or_held_resources(cx.cluster, resources);
            cx.cluster.connectivity_mut().on_carrier_restored(interface, |resource| local_resources.contains(resource));
        }

        cx.fx.heartbeat_now = true;
        let (severity, name, text) = match carrier {
            Carrier::Up => (Severity::Info, "carrier-up", format!("{interface} has a link.")),
            Carrier::Down => (Severity::Warning, "carrier-lost", format!("No link on {interface}.")),
            Carrier::Unknown => return,
        };
        if carrier == Carrier::Up {
            cx.fx.announce_burst = true;
        }
        cx.fx.events.record_cause(now, severity, name, interface, text);
    }

    /// Returns the time at which a pending extra heartbeat may be sent, or `None` if none is pending. After the
    /// shortest gap, the next input sends it without a timer, unless it reports changed ping results.
    pub(crate) fn next_extra_heartbeat_at(
        &self,
        cluster: &Cluster,
        agreement: &Agreement,
        fx: &Effects,
    ) -> Option<Timestamp> {
        let pings_changed = cluster.has_ping_count_changed(cluster.last_wake_at());
        if !fx.heartbeat_now && !pings_changed {
            return None;
        }
        let at = self.earliest_extra_heartbeat_at(cluster, agreement);
        (pings_changed || at > self.last_heartbeat_at + EXTRA_HEARTBEAT_GAP).then_some(at)
    }
}
