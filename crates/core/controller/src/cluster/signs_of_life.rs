//! Tracks the reasons why a silent peer may still be alive (R-MEM-6). A node that cannot receive heartbeats has no
//! evidence of its peer's death, and a peer that signs with another key is alive.

use crate::Severity;
use crate::cluster::Cluster;
use crate::cluster::connectivity::Connectivity;
use crate::effects::Effects;
use hearth_api::Request;
use hearth_config::HeartbeatPath;
use hearth_types::{NodeName, PermitKind, Timestamp};
use hearth_wire::PacketErrorKind;
use std::net::IpAddr;
use std::time::Duration;

/// How long a node that has started waits for its first heartbeat path before it reports its peers as missing.
const FIRST_PATH_WAIT: Duration = Duration::from_secs(60);

/// Evidence that a peer is alive although none of its heartbeats is accepted.
pub(crate) struct IndirectSignOfLife {
    /// A description for the operator, with a remedy.
    pub text: String,
    /// True if the peer's packets arrive but are refused ([`Cluster::describe_refused_peer`]).
    pub is_refused: bool,
}

impl Cluster {
    /// Returns an explanation for the operator if no heartbeat path is open.
    pub(crate) fn no_open_path_reason(&self) -> Option<String> {
        if self.connectivity.is_listening() {
            return None;
        }
        let detail = self.path_errors.values().next().map(|reason| format!(" ({reason})")).unwrap_or_default();
        Some(format!(
            "no heartbeat path works{detail}, so this node receives no heartbeats and will not take anything over"
        ))
    }

    /// Returns an explanation with a remedy if packets of `node` arrive but are refused. Returns `None` if they are
    /// accepted, do not arrive or count as forged.
    pub(super) fn describe_refused_peer(&self, now: Timestamp, node: &NodeName) -> Option<String> {
        let refused = self.members.rejected_packets(node, now).filter(|refused| !refused.forged)?;
        let from = refused.source_addresses.first().map(|address| format!(" ({address})")).unwrap_or_default();
        let reason = match refused.reason {
            PacketErrorKind::BadTag | PacketErrorKind::UnknownKey => {
                "the keys differ: copy /etc/ha.d/authkeys from one node to the other, then run `hearth reload` there"
            }
            PacketErrorKind::OtherCluster => {
                "the keys differ because ha.cf has another `cluster` name there: use the same name on both nodes, then \
                 restart hearthd"
            }
            PacketErrorKind::Version => "the protocol versions differ: upgrade the older hearthd",
            PacketErrorKind::NotOurs => "the old Heartbeat is running there: stop it before hearthd takes over from it",
            PacketErrorKind::Short | PacketErrorKind::TooLong | PacketErrorKind::Malformed => {
                "its packets cannot be read: compare the versions of hearthd"
            }
        };
        Some(format!("{node}{from} is alive, but {reason}"))
    }

    /// Returns an explanation with a remedy for the first peer whose packets arrive but are refused.
    pub(crate) fn describe_any_refused_peer(&self, now: Timestamp) -> Option<String> {
        self.members.peers().find_map(|(name, _)| self.describe_refused_peer(now, name))
    }

    /// Describes the sign of life of a peer that may have taken over while this node was paused or cut off. A probe reply
    /// counts only if the peer needs neither a fence, the disk lock nor an operator to take over.
    pub(crate) fn describe_possible_successor(&self, now: Timestamp) -> Option<String> {
        let settings = &self.config.cluster;
        let is_guarded = settings.fencing.is_configured() || settings.tiebreaker_disk.is_some();
        let trusts_silence = !is_guarded && (settings.permits.unfenced || settings.permits.tiebreaker_ping);
        self.describe_any_refused_peer(now)
            .or_else(|| self.any_sign_of_life(now).filter(|_| trusts_silence).map(|sign| sign.text))
    }

    /// Returns the time for which a reply for one of the peer's virtual IPs counts as a sign of life.
    ///
    /// While the heartbeat cable is dark, the replies take the place of heartbeats, and the peer's host cannot be
    /// probed. An owner that then loses its service link too needs the usual `deadtime` to stop its resources.
    pub(crate) fn address_reply_lifetime(&self, peer: &NodeName) -> Duration {
        match self.connectivity.dark_heartbeat_interfaces() {
            Some(_) => self.longest_deadtime(peer),
            None => self.quiet_period(),
        }
    }

    /// Runs `change` on the connectivity. If the silence of the peers was no evidence before and now is, their timers
    /// restart.
    ///
    /// In a pair, a dark heartbeat cable does not interrupt the observation. The carrier of a direct cable comes and
    /// goes while the peer boots, which must not delay the takeover.
    pub(crate) fn change_connectivity<T>(&mut self, now: Timestamp, change: impl FnOnce(&mut Connectivity) -> T) -> T {
        let is_observing = |cluster: &Cluster| match cluster.has_three_or_more_nodes() {
            true => cluster.connectivity.links_have_carrier(),
            false => cluster.connectivity.can_observe_peers(),
        };
        let was_observing = is_observing(self);
        let result = change(&mut self.connectivity);
        if !was_observing && is_observing(self) {
            self.members.restart_silence_timers(now);
        }
        result
    }

    /// Returns true if a peer may have continued alone without this node noticing. That requires that its packets are
    /// refused or this node cannot receive any, and that neither a majority rule nor a fence device prevents it.
    pub(crate) fn may_peer_run_unnoticed(&self, now: Timestamp) -> bool {
        let is_refused =
            |name: &NodeName| self.members.rejected_packets(name, now).is_some_and(|refused| !refused.forged);
        let is_protected = self.has_majority_leases() || self.config.cluster.fencing.is_configured();
        let is_confirmed_off = || {
            self.is_sole_voter() && self.cluster_state().is_some_and(|state| state.permit == Some(PermitKind::Fenced))
        };
        let cannot_receive = !self.connectivity.is_listening() && !is_confirmed_off();
        !is_protected
            && self.members.peers().any(|(name, peer)| !peer.is_alive() && (cannot_receive || is_refused(name)))
    }

    /// Returns the evidence that `peer` is alive although none of its heartbeats is accepted, if there is any.
    pub(crate) fn sign_of_life(&self, now: Timestamp, peer: &NodeName) -> Option<IndirectSignOfLife> {
        let remedy =
            format!("this node will not take over from {peer}; if {peer} is off, run `hearth node confirm-off {peer}`");
        if let Some(reason) = self.describe_refused_peer(now, peer) {
            return Some(IndirectSignOfLife { text: format!("{reason}; {remedy}"), is_refused: true });
        }

        if !self.members.is_silent_but_serving(peer, now) {
            return None;
        }

        let evidence = self
            .connectivity
            .probes
            .serving_evidence
            .as_ref()
            .map(|evidence| format!(" ({evidence})"))
            .unwrap_or_default();
        if let Some(interfaces) = self.connectivity.dark_heartbeat_interfaces() {
            let names = Vec::from_iter(interfaces.iter().map(String::as_str)).join(" and ");
            let text = format!(
                "there is no link on {names}, so no heartbeats arrive, but a virtual IP is still in use{evidence}: \
                 {peer} is probably alive. Check the heartbeat cable; {remedy}"
            );
            return Some(IndirectSignOfLife { text, is_refused: false });
        }

        let port = self.heartbeat_port();
        let observation = match self.last_heard_at(peer) {
            Some(_) if self.members.peer(peer).is_some_and(|peer| peer.is_receiving()) => {
                format!("the heartbeats of {peer} arrive, but {peer} does not receive this node's: port {port} is")
            }
            Some(_) => {
                format!(
                    "{peer} still answers for its addresses{evidence} and its heartbeats do not arrive: port {port} is"
                )
            }
            None => format!(
                "a machine answers for a virtual IP{evidence}, and no heartbeats arrive from {peer}: if that machine is \
                 {peer}, port {port} is"
            ),
        };
        Some(IndirectSignOfLife {
            text: format!("{observation} filtered. Allow UDP port {port} between the nodes; {remedy}"),
            is_refused: false,
        })
    }

    /// Returns the sign of life of the first peer that has one.
    pub(crate) fn any_sign_of_life(&self, now: Timestamp) -> Option<IndirectSignOfLife> {
        self.members.peers().find_map(|(name, _)| self.sign_of_life(now, name))
    }

    /// Returns the UDP port of the first heartbeat path that has one, or else the default port.
    fn heartbeat_port(&self) -> u16 {
        let port_of = |path: &HeartbeatPath| match path {
            HeartbeatPath::Ucast { port, .. } | HeartbeatPath::Bcast { port, .. } => Some(*port),
            HeartbeatPath::Mcast { port, .. } | HeartbeatPath::Mcast6 { port, .. } => Some(*port),
            HeartbeatPath::Serial { .. } | HeartbeatPath::Disk { .. } => None,
        };
        self.config.cluster.heartbeat_paths.iter().find_map(port_of).unwrap_or(694)
    }

    /// Handles [`crate::Input::Listening`], which reports whether any heartbeat path is open.
    pub(crate) fn handle_listening_change(&mut self, fx: &mut Effects, now: Timestamp, is_listening: bool) {
        self.change_connectivity(now, |connectivity| connectivity.set_listening(is_listening));
        if self.any_peer_heard_at().is_none() {
            // The peers may be waiting for the same DHCP server or name server, and do not get their responses at the same time.
            self.members.restart_boot_wait(if is_listening { now } else { now + FIRST_PATH_WAIT });
        }

        match self.no_open_path_reason() {
            Some(reason) => fx.events.record_cause(
                now,
                Severity::Error,
                "deaf",
                self.local.clone(),
                format!("This node is cut off: {reason}."),
            ),
            None => {
                let text = "A heartbeat path is open again, so this node can receive heartbeats.".to_owned();
                fx.events.record_cause(now, Severity::Info, "listening", self.local.clone(), text)
            }
        };
        fx.heartbeat_now = true;
    }

    /// Disregards a node's refused packets if `request` confirms that the node is off. The operator has checked, which
    /// outranks unauthenticated packets.
    pub(crate) fn overrule_signs_of_life(&mut self, request: &Request) {
        if let Request::ConfirmOff { node } = request {
            self.members.set_rejected_forged(&NodeName::new(node), true);
        }
    }

    /// Handles a refused packet that claims to come from `node`. If addresses of the peer are known, the packet counts
    /// only if it came from one of them. Returns true if it is a new sign of life.
    pub(crate) fn handle_peer_refused(
        &mut self,
        fx: &mut Effects,
        now: Timestamp,
        node: NodeName,
        address: Option<IpAddr>,
        reason: PacketErrorKind,
    ) -> bool {
        let peer_addresses = self.addresses_of(&node);
        if address.is_some_and(|address| !peer_addresses.is_empty() && !peer_addresses.contains(&address)) {
            return false;
        }

        let is_new = self.members.on_rejected_packet(now, &node, address, reason);
        let description = self.describe_refused_peer(now, &node).filter(|_| is_new);
        if let Some(text) = &description {
            fx.events.record_cause(now, Severity::Error, "peer-refused", &node, format!("{text}."));
        }
        description.is_some()
    }

    /// Decides whether the refused packets of a pair's peer count as a sign of life, or as forged.
    ///
    /// They count while the peer's addresses reply to probes, which an attacker who merely spoofs the source address
    /// cannot achieve. An operator's confirmation that the peer is off overrules them. `probing_since` is the time at
    /// which this node began to probe the peer.
    pub(crate) fn evaluate_signs_of_life(
        &mut self,
        now: Timestamp,
        probing_since: Option<Timestamp>,
        is_confirmed_off: impl Fn(&Cluster, &NodeName) -> bool,
    ) {
        let Some(peer) = self.any_pair_peer() else { return };

        let lease = self.config.cluster.timing.lease();
        let probed_at = self.connectivity.probes.probed_at();
        let quiet_period = self.quiet_period();
        let was_paused = !self.connectivity.probes.is_probing(now, quiet_period) && now.since(probed_at) <= lease;
        if was_paused && self.members.is_silent_but_serving(&peer, probed_at) {
            // This node was paused. Extend the sign of life until the replies that arrived meanwhile have been read.
            self.members.on_virtual_ip_answered(now, &peer, quiet_period * 2);
        }

        let Some(refused) = self.members.rejected_packets(&peer, now) else { return };
        let was_probed = !self.addresses_of(&peer).is_empty()
            && now.since(refused.first_at) >= lease
            && (refused.forged || probing_since.is_some_and(|since| now.since(since) >= quiet_period));
        let forged =
            is_confirmed_off(self, &peer) || (was_probed && !self.connectivity.probes.has_answered(now, &peer, lease));
        if forged != refused.forged {
            self.members.set_rejected_forged(&peer, forged);
        }
    }
}
