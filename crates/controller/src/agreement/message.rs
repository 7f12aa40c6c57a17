//! What nodes say to each other over the ordered channel.

use crate::agreement::Agreement;
use crate::cluster::Cluster;
use crate::cluster::foreign_addresses::ForeignAddresses;
use hearth_cib::Entry;
use hearth_config::ListChange;
use hearth_ledger::LedgerMessage;
use hearth_types::{Incarnation, Index, NodeName};
use hearth_wire::is_shallow;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// What nodes say over the ordered channel.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum PeerMessage {
    /// The ledger's own.
    Ledger(Box<LedgerMessage>),
    /// To the DC: propose this. Repeated by its origin until the record shows it.
    Propose(Vec<Entry>),
    /// To the DC: this node wants to stop in order (R-LEAVE-1). Repeated until it is done.
    WantsToLeave,
    /// To a machine that is taken out of the list: it stops in order. Repeated until it has left.
    Leave {
        /// Who ordered it.
        by: String,
    },
    /// Look at the list of nodes in ha.cf, or change it. Repeated until it is answered.
    List(Asked),
    /// The answer.
    ListSaid {
        /// Run of the daemon that asked.
        run: Incarnation,
        /// Its order.
        number: u64,
        /// Whether it was to be done.
        commit: bool,
        /// Digest of the files with the change; else why not.
        said: Said,
    },
    /// All that the agents of a node keep in memory alone, at each change. From [`hearth_cib::ATTRIBUTES_FROM`] on.
    Private(BTreeMap<String, String>),
    /// What the copy of a node is to hear of another one. Repeated until it is answered; from the same version on.
    Notice(Box<Notice>),
    /// It has heard it.
    NoticeHeard {
        /// Run of the daemon that asked.
        run: Incarnation,
        /// Its number.
        number: u64,
        /// What its agent has said meanwhile stands in the record up to here.
        #[serde(default)]
        known: Option<Known>,
    },
    /// For the DC, from a node that does not hear it (R-LEDGER-2).
    Relay {
        /// Whose words they are.
        origin: NodeName,
        /// The words.
        message: Box<PeerMessage>,
    },
    /// All virtual IPs that the sender has although Hearth did not add them, at each change. A daemon that does not know this
    /// message drops it, so it needs no wire version.
    ForeignAddresses(ForeignAddresses),
    /// Whether the sender is adopting. An older daemon drops this message too.
    Adopting(bool),
    /// The longest deadtimes that the sender has stored (R-LEASE-14). The channel is ordered, so they arrive before every
    /// later message of the replicated log. An older daemon drops this message too.
    LeaseBounds(hearth_ledger::Deadtimes),
    /// Encrypted bytes for the receiver's driver. From [`hearth_cib::VERSIONS_FROM`] on.
    Encrypted(Vec<u8>),
    /// All nodes are to shut down. Repeated until the sender has; from the same version on.
    StopAll {
        /// The user and node that gave the command.
        by: String,
        /// Whether the sender has stopped all its resources.
        is_idle: bool,
    },
    /// An operator has confirmed that a node is off, which overrules the replies to address probes (R-TAKE-18). An older daemon
    /// drops this message.
    ConfirmedOff {
        /// The node.
        node: NodeName,
        /// The user who gave the command.
        by: String,
    },
    /// When the sender last saw each operator command change (R-LEDGER-10). An older daemon drops this message.
    Stamps(hearth_ledger::Stamps),
}

/// Something that all copies of a resource hear (`notify`).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Notice {
    /// Run of the daemon that says it.
    pub run: Incarnation,
    /// Its number in that run.
    pub number: u64,
    /// The resource, without the name of a copy.
    pub of: String,
    /// `promote`, `demote`, `start` or `stop`.
    pub operation: String,
    /// Who does it.
    pub node: NodeName,
    /// It is done; else it is about to be.
    pub is_done: bool,
    /// What agents are told of all copies, as arguments.
    pub words: Vec<String>,
    /// What agents have said before it stands in the record up to here.
    #[serde(default)]
    pub known: Option<Known>,
}

/// How far the record of a node has come: number of the epoch, and index.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Known(u64, Index);

impl PeerMessage {
    /// What came over a channel; none if it is nothing that a peer says. What is nested too deep is not decoded: that
    /// would take more stack than there is.
    pub(crate) fn read(bytes: &[u8]) -> Option<PeerMessage> {
        is_shallow(bytes).then(|| minicbor_serde::from_slice(bytes).ok()).flatten()
    }

    /// Whether its origin says it again until it has an effect: a copy behind one that has not arrived yet says nothing,
    /// and none need wait in a channel that does not move.
    pub(crate) fn is_repeated(&self) -> bool {
        match self {
            PeerMessage::Propose(_)
            | PeerMessage::WantsToLeave
            | PeerMessage::Leave { .. }
            | PeerMessage::StopAll { .. }
            | PeerMessage::Encrypted(_)
            | PeerMessage::List(_)
            | PeerMessage::ListSaid { .. }
            | PeerMessage::Notice(_)
            | PeerMessage::NoticeHeard { .. } => true,
            PeerMessage::Private(_)
            | PeerMessage::ForeignAddresses(_)
            | PeerMessage::Adopting(_)
            | PeerMessage::ConfirmedOff { .. }
            | PeerMessage::Stamps(_)
            | PeerMessage::LeaseBounds(_) => false,
            PeerMessage::Relay { message, .. } => message.is_repeated(),
            PeerMessage::Ledger(message) => message.is_repeated(),
        }
    }

    /// What is said in the same form in every wire version: that a node holds nothing and would like to be let in, and
    /// the comparison of rivals. All else of a node that cannot speak the version in use would be half understood.
    pub(crate) fn is_of_every_version(&self) -> bool {
        let PeerMessage::Ledger(message) = self else { return false };
        matches!(**message, LedgerMessage::Join(_) | LedgerMessage::Rival { .. })
    }
}

/// None, which is less than all else: there is no record.
pub(crate) fn applied_position(cluster: &Cluster) -> Option<Known> {
    cluster.ledger().record().map(|record| Known(record.epoch.number, record.applied))
}

/// What a machine says of its files: a digest of what they would be, or are; else why not.
pub(crate) type Said = Result<u64, String>;

/// What another machine, or this one, asks of the files here.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Asked {
    /// Run of the daemon that ordered it.
    pub run: Incarnation,
    /// Number of the order within that run.
    pub number: u64,
    /// What.
    pub change: ListChange,
    /// To do it; else to say whether it could be done.
    pub commit: bool,
}

impl Agreement {
    /// Stores this node's foreign addresses, and reports them to every peer.
    pub(crate) fn publish_foreign_addresses(&mut self, cluster: &mut Cluster, addresses: ForeignAddresses) {
        cluster.store_foreign_report(&cluster.local().clone(), addresses);
        for peer in self.channels.keys().cloned().collect::<Vec<_>>() {
            self.send_foreign_report(cluster, &peer);
        }
    }

    /// Sends this node's foreign addresses to `peer`, unless it has never had any.
    pub(crate) fn send_foreign_report(&mut self, cluster: &Cluster, peer: &NodeName) {
        if let Some(addresses) = cluster.connectivity().foreign.of(cluster.local()) {
            self.send_to(cluster, peer, &PeerMessage::ForeignAddresses(addresses.clone()));
        }
    }

    /// Sends `peer` the deadtimes that are longer than its own, if there are any.
    pub(crate) fn send_lease_bounds(&mut self, cluster: &Cluster, peer: &NodeName) {
        let bounds = cluster.lease_bounds_for(peer);
        if !bounds.is_empty() {
            self.send_to(cluster, peer, &PeerMessage::LeaseBounds(bounds));
        }
    }

    /// Sends every peer the deadtimes that are longer than its own.
    pub(crate) fn share_lease_bounds(&mut self, cluster: &Cluster) {
        if !cluster.has_equal_deadtimes() {
            cluster.members().peers().for_each(|(peer, _)| self.send_lease_bounds(cluster, peer));
        }
    }

    /// Sends this node's stamps to `peer`, if there are any.
    pub(crate) fn send_stamps(&mut self, cluster: &Cluster, peer: &NodeName) {
        let stamps = cluster.ledger().stamps();
        if !stamps.is_empty() {
            self.send_to(cluster, peer, &PeerMessage::Stamps(stamps.clone()));
        }
    }

    /// Tells `peer` whether this node is adopting, unless it has never been.
    pub(crate) fn send_adoption_report(&mut self, cluster: &Cluster, peer: &NodeName) {
        if cluster.adoptions().local.is_some() {
            self.send_to(cluster, peer, &PeerMessage::Adopting(cluster.adoptions().is_under_way()));
        }
    }
}
