//! Helpers for sent and received heartbeats, and for the links that carry them.

use crate::Severity;
use crate::cluster::Cluster;
use crate::cluster::wire_version::RefusedPackets;
use crate::effects::Effects;
use hearth_config::HeartbeatPath;
use hearth_ledger::Note;
use hearth_types::{LinkId, MessageNumber, NodeName, Timestamp};
use hearth_wire::{Heartbeat, NodeStatus};

impl Cluster {
    /// Returns the first link that belongs to the same heartbeat path as `link`. Several `ucast` lines on one interface
    /// lead to different peers, but form one path.
    pub(crate) fn canonical_link(&self, link: LinkId) -> Option<LinkId> {
        hearth_config::first_line_of_path(&self.config.cluster.heartbeat_paths, usize::from(link.0))
            .map(|first| LinkId(first as u8))
    }

    /// Returns true if packets on `link` come from the local network, so that their source address is the sender's and
    /// not a router's.
    pub(crate) fn is_direct_link(&self, link: LinkId) -> bool {
        let path = self.config.cluster.heartbeat_paths.get(usize::from(link.0));
        matches!(path, Some(HeartbeatPath::Bcast { .. } | HeartbeatPath::Mcast { .. } | HeartbeatPath::Mcast6 { .. }))
    }

    /// Returns true if the last heartbeat of `node` reported that it has stopped all resources and is exiting.
    pub(crate) fn has_announced_exit(&self, node: &NodeName) -> bool {
        let heartbeat = self.members.peer(node).and_then(|peer| peer.last_heartbeat.as_ref());
        heartbeat.is_some_and(|heartbeat| heartbeat.status == NodeStatus::Leaving)
    }

    pub(crate) fn link_name(&self, link: LinkId) -> String {
        match self.config.cluster.heartbeat_paths.get(usize::from(link.0)) {
            Some(HeartbeatPath::Ucast { interface, .. }) => format!("{interface} ucast"),
            Some(HeartbeatPath::Bcast { interface, .. }) => format!("{interface} bcast"),
            Some(HeartbeatPath::Mcast { interface, group, .. }) => format!("{interface} mcast {group}"),
            Some(HeartbeatPath::Mcast6 { interface, group, .. }) => format!("{interface} mcast6 {group}"),
            Some(HeartbeatPath::Serial { device, .. }) => format!("{device} serial"),
            Some(HeartbeatPath::Disk { device }) => format!("{device} disk"),
            None => link.to_string(),
        }
    }

    /// Records durably that this sole voter has had contact with its peer since it founded the epoch (R-MEM-8).
    pub(crate) fn note_peer_contact(&mut self) {
        if self.is_sole_voter() {
            self.replica.store_note(Note::HeardPeer(true));
        }
    }

    pub(crate) fn handle_refused_packets(
        &mut self,
        fx: &mut Effects,
        now: Timestamp,
        link: LinkId,
        reason: String,
        source: String,
        count: u64,
    ) {
        let total = self.refused_packets.entry(reason.clone()).or_insert(0);
        *total += count;

        let path = self.link_name(link);
        if let Some(count) = self.wire_versions.refusals_to_log(now, &format!("{path} {reason}"), count) {
            let packets = if count == 1 { "packet" } else { "packets" };
            let text = format!("Refused {count} {packets} from {source} on {path}: {reason}.");
            fx.events.note(now, Severity::Warning, "packets-refused", path, text);
        }
        self.wire_versions.last_refused = Some(RefusedPackets { at: now, source, reason });
    }

    pub(crate) fn handle_link_change(&mut self, fx: &mut Effects, now: Timestamp, link: LinkId, error: Option<String>) {
        let name = self.link_name(link);
        match error {
            None => {
                if self.path_errors.remove(&link.0).is_some() {
                    fx.events.note(now, Severity::Info, "medium-open", &name, format!("{name} is open again."));
                    fx.heartbeat_now = true;
                }
            }
            Some(error) => {
                let text = format!("{name} cannot be used: {error}. Hearth will retry.");
                if self.path_errors.insert(link.0, error.clone()).as_ref() != Some(&error) {
                    fx.events.note(now, Severity::Warning, "medium-failed", &name, text);
                }
            }
        }
    }

    /// Handles the driver's repetitions of the heartbeat `original`, which have used up the message and sequence
    /// numbers up to `newest` (R-MEM-10).
    pub(crate) fn handle_repeated_heartbeat(
        &mut self,
        fx: &mut Effects,
        original: MessageNumber,
        newest: (MessageNumber, u64),
    ) {
        self.members.skip_repeated_numbers(newest.0, newest.1);
        if self.rollback.identity_changed_at > original {
            // The repetitions carry this node's previous identity.
            self.rollback.identity_changed_at = self.rollback.identity_changed_at.max(newest.0);
        }
        fx.heartbeat_now = true;
    }

    /// Returns the status that this node reports in its heartbeats.
    pub(crate) fn local_status(&self) -> NodeStatus {
        if self.shutdown.as_ref().is_some_and(|shutdown| shutdown.resources_stopped) {
            return NodeStatus::Leaving;
        }
        match self.cluster_state() {
            Some(state) if state.is_admitted(&self.local) && !self.cannot_write() => NodeStatus::Active,
            _ if self.members.peers().any(|(_, peer)| peer.is_alive()) => NodeStatus::Up,
            _ => NodeStatus::Init,
        }
    }

    /// Returns true if the number of reachable ping nodes differs from the number in this node's newest heartbeat.
    pub(crate) fn has_ping_count_changed(&self, now: Timestamp) -> bool {
        self.connectivity.ping_counts(now, self.config.cluster.timing.deadping).0 != self.reported_pings
    }

    /// Returns the time of the last packet from `node`, or `None` if this incarnation has received none.
    pub(crate) fn last_heard_at(&self, node: &NodeName) -> Option<Timestamp> {
        self.members.peer(node).map(|peer| peer.last_received_at).filter(|at| *at > Timestamp::ZERO)
    }

    /// Sets the time of the next regular heartbeat.
    pub(crate) fn schedule_keepalive(&mut self, at: Timestamp) {
        self.next_keepalive_at = at;
    }

    /// Returns how many ping nodes answer and how many there are, for a heartbeat that is being sent.
    pub(crate) fn report_ping_counts(&mut self, now: Timestamp) -> (u16, u16) {
        let pings = self.connectivity.ping_counts(now, self.config.cluster.timing.deadping);
        self.reported_pings = pings.0;
        pings
    }
}

/// Returns true if two heartbeats of a peer report the same. Their acknowledgements of this node are not compared,
/// because the membership crate handles those.
pub(crate) fn has_same_content(a: &Heartbeat, b: &Heartbeat) -> bool {
    has_same_node_report(a, b)
        && a.decided_index == b.decided_index
        && a.dc == b.dc
        && has_same_quorum_report(a, b)
        && has_same_liveness_view(a, b)
}

/// Returns true if two heartbeats of a peer report the same about that peer itself.
pub(crate) fn has_same_node_report(a: &Heartbeat, b: &Heartbeat) -> bool {
    a.status == b.status
        && a.epoch == b.epoch
        && a.generation == b.generation
        && a.config_digests == b.config_digests
        && a.unservable_resources == b.unservable_resources
        && a.ping_counts == b.ping_counts
        && a.has_carrier == b.has_carrier
        && a.supported_versions == b.supported_versions
        && a.wire_version == b.wire_version
        && a.gated_addresses == b.gated_addresses
        && a.tiebreaker == b.tiebreaker
        && a.fence_targets == b.fence_targets
        && a.incarnation == b.incarnation
}

/// Returns true if two heartbeats carry the same quorum report for the other voters, ignoring the ages in it.
fn has_same_quorum_report(a: &Heartbeat, b: &Heartbeat) -> bool {
    match (&a.quorum_report, &b.quorum_report) {
        (None, None) => true,
        (Some(a), Some(b)) => {
            a.never_seen == b.never_seen && a.next_voters == b.next_voters && a.revoked.len() == b.revoked.len()
        }
        _ => false,
    }
}

/// Returns true if two heartbeats agree on which peers are alive, or if one of them carries no quorum report.
fn has_same_liveness_view(a: &Heartbeat, b: &Heartbeat) -> bool {
    let has_statement = |heartbeat: &Heartbeat| heartbeat.quorum_report.is_some();
    let same = || a.peers.iter().map(|report| report.alive).eq(b.peers.iter().map(|report| report.alive));
    !has_statement(a) || !has_statement(b) || same()
}
