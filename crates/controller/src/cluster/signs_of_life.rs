//! What this node cannot hear, and what it hears and cannot read: its own deafness is not the other one's death, and a peer
//! with another key is alive (R-MEM-6).

use crate::Severity;
use crate::cluster::Cluster;
use crate::effects::Effects;
use hearth_config::Medium;
use hearth_control::Request;
use hearth_types::{NodeName, PermitKind, Timestamp};
use hearth_wire::RefusalKind;
use std::net::IpAddr;

/// Why a peer lives though no heartbeat of it counts.
pub(crate) struct IndirectSign {
    /// In words, with the way out.
    pub text: String,
    /// Its packets come and cannot be read ([`Cluster::refused_words`]).
    pub is_refused: bool,
}

impl Cluster {
    /// Why this node can hear nobody, with the way out; none: it can.
    pub(crate) fn deaf_because(&self) -> Option<String> {
        if self.connectivity.is_listening() {
            return None;
        }
        let trouble = self.media_trouble.values().next().map(|why| format!(" ({why})")).unwrap_or_default();
        Some(format!(
            "no heartbeat path works{trouble}, so this node receives no heartbeats and will not take anything over"
        ))
    }

    /// A peer that is heard and cannot be read, with the way out; none: that one is read, or silent.
    pub(crate) fn refused_words(&self, now: Timestamp, node: &NodeName) -> Option<String> {
        let refused = self.members.refused_of(node, now).filter(|refused| !refused.forged)?;
        let from = refused.from.first().map(|address| format!(" ({address})")).unwrap_or_default();
        let why = match refused.reason {
            RefusalKind::BadTag | RefusalKind::UnknownKey => {
                "the keys differ: copy /etc/ha.d/authkeys from one node to the other, then run `hearth reload` there"
            }
            RefusalKind::OtherCluster => {
                "the keys differ because ha.cf has another `cluster` name there: use the same name on both nodes, then \
                 restart hearthd"
            }
            RefusalKind::Version => "the protocol versions differ: upgrade the older hearthd",
            RefusalKind::NotOurs => "the old Heartbeat is running there: stop it before hearthd takes over from it",
            RefusalKind::Short | RefusalKind::TooLong | RefusalKind::Malformed => {
                "its packets cannot be read: compare the versions of hearthd"
            }
        };
        Some(format!("{node}{from} is alive, but {why}"))
    }

    /// Any peer that is heard and cannot be read, with the way out.
    pub(crate) fn any_refused_words(&self, now: Timestamp) -> Option<String> {
        self.members.peers().find_map(|(name, _)| self.refused_words(now, name))
    }

    /// Whether a peer may have gone on alone unnoticed: its packets are refused or this node is deaf, and no majority and no
    /// fence device keeps it from that.
    pub(crate) fn may_have_unheard_rival(&self, now: Timestamp) -> bool {
        let is_unread = |name: &NodeName| self.members.refused_of(name, now).is_some_and(|refused| !refused.forged);
        let is_bound = self.has_leases() || self.config.cluster.fencing.is_configured();
        let is_off = || self.ledger.is_sole() && self.record().is_some_and(|it| it.permit == Some(PermitKind::Fenced));
        let is_deaf = !self.connectivity.is_listening() && !is_off();
        !is_bound && self.members.peers().any(|(name, peer)| !peer.is_alive() && (is_deaf || is_unread(name)))
    }

    /// Why a peer lives though no heartbeat of it counts; none: nothing says so.
    pub(crate) fn sign_of_life(&self, now: Timestamp, peer: &NodeName) -> Option<IndirectSign> {
        let way =
            format!("this node will not take over from {peer}; if {peer} is off, run `hearth node confirm-off {peer}`");
        if let Some(why) = self.refused_words(now, peer) {
            return Some(IndirectSign { text: format!("{why}; {way}"), is_refused: true });
        }
        if !self.members.is_serving(peer, now) {
            return None;
        }
        let port = self.port();
        let evidence =
            self.connectivity.wire.serving_evidence.as_ref().map(|it| format!(" ({it})")).unwrap_or_default();
        let answers = match self.heard_at(peer) {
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
        Some(IndirectSign {
            text: format!("{answers} filtered. Allow UDP port {port} between the nodes; {way}"),
            is_refused: false,
        })
    }

    /// Why any peer lives though no heartbeat of it counts.
    pub(crate) fn any_sign_of_life(&self, now: Timestamp) -> Option<IndirectSign> {
        self.members.peers().find_map(|(name, _)| self.sign_of_life(now, name))
    }

    /// Of the heartbeats; where lines name several, the first.
    fn port(&self) -> u16 {
        let port = |medium: &Medium| match medium {
            Medium::Ucast { port, .. } | Medium::Bcast { port, .. } => Some(*port),
            Medium::Mcast { port, .. } | Medium::Mcast6 { port, .. } => Some(*port),
            Medium::Serial { .. } | Medium::Disk { .. } => None,
        };
        self.config.cluster.media.iter().find_map(port).unwrap_or(694)
    }

    /// Whether any medium is open has changed.
    pub(crate) fn take_listening(&mut self, fx: &mut Effects, now: Timestamp, listens: bool) {
        let heard = self.connectivity.links_have_carrier();
        self.connectivity.listens(listens);
        match self.deaf_because() {
            Some(why) => fx.events.record_cause(
                now,
                Severity::Error,
                "deaf",
                self.local.clone(),
                format!("This node is cut off: {why}."),
            ),
            None => {
                let text = "A heartbeat path is open again, so this node can receive heartbeats.".to_owned();
                fx.events.record_cause(now, Severity::Info, "listening", self.local.clone(), text)
            }
        };
        if !heard && self.connectivity.links_have_carrier() {
            // What was silent while this node could not hear accuses nobody.
            self.members.listen_anew(now);
        }
        fx.beat_now = true;
    }

    /// Whoever says that a machine is off has looked, whatever packets say.
    pub(crate) fn overrule_signs(&mut self, request: &Request) {
        if let Request::ConfirmOff { node } = request {
            self.members.judge_refused(&NodeName::new(node), true);
        }
    }

    /// A packet that says it is of a peer was refused. It counts only from where that peer is, as far as that is known.
    /// True if that is news.
    pub(crate) fn take_peer_refused(
        &mut self,
        fx: &mut Effects,
        now: Timestamp,
        node: NodeName,
        address: Option<IpAddr>,
        reason: RefusalKind,
    ) -> bool {
        let known = self.addresses_of(&node);
        if address.is_some_and(|address| !known.is_empty() && !known.contains(&address)) {
            return false;
        }
        let news = self.members.refused(now, &node, address, reason);
        let told = self.refused_words(now, &node).filter(|_| news);
        if let Some(text) = &told {
            fx.events.record_cause(now, Severity::Error, "peer-refused", &node, format!("{text}."));
        }
        told.is_some()
    }

    /// Whether refused packets count: while somebody answers where the peer is. Whoever only writes its address on them
    /// cannot. And a person's word that it is off overrules them. `since`: when this node began to ask there.
    pub(crate) fn judge_signs(
        &mut self,
        now: Timestamp,
        since: Option<Timestamp>,
        is_off: impl Fn(&Cluster, &NodeName) -> bool,
    ) {
        let Some(peer) = self.only_other() else { return };
        let lease = self.config.cluster.timing.lease();
        let asked_at = self.connectivity.wire.asked_at();
        let silence = self.silence();
        let paused = !self.connectivity.wire.is_asked(now, silence) && now.since(asked_at) <= lease;
        if paused && self.members.is_serving(&peer, asked_at) {
            // What it answered while this node stood still is read before anything is concluded.
            self.members.serves(now, &peer, silence * 2);
        }
        let Some(refused) = self.members.refused_of(&peer, now) else { return };
        let asked = !self.addresses_of(&peer).is_empty()
            && now.since(refused.since) >= lease
            && (refused.forged || since.is_some_and(|since| now.since(since) >= silence));
        let forged = is_off(self, &peer) || (asked && !self.connectivity.wire.has_answered(now, &peer, lease));
        if forged != refused.forged {
            self.members.judge_refused(&peer, forged);
        }
    }
}
