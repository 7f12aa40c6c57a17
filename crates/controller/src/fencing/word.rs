//! What the word of a fence device is worth: whether what was heard of the machine speaks against it (R-TAKE-1).

use crate::cluster::Cluster;
use crate::fencing::results::Past;
use crate::fencing::{Fencing, Wanted};
use hearth_cib::Record;
use hearth_config::FenceKind;
use hearth_fencer::Fence;
use hearth_types::{Index, NodeName, ResourceId, Timestamp};

/// Whether the word is that of a shared disk. A machine that read its pill from no disk was not reset while the others
/// vouched for it: only silence for all of the time that the proof takes says that it was.
fn is_word_of_disk(cluster: &Cluster, wanted: &Wanted) -> bool {
    let is_disk = |at: &usize| cluster.devices().get(*at).is_some_and(|device| device.kind == FenceKind::Disk);
    wanted.fence.confirmed().is_some() && wanted.fence.level().iter().any(is_disk)
}

/// Whether a device's word counts: nothing was heard of the machine since the order; or, of one that was heard when that
/// was given, nothing of that run since the word, for so long that it is late: what is heard was not turned off.
fn is_said(cluster: &Cluster, peer: &NodeName, wanted: &Wanted) -> bool {
    let view = cluster.members().peer(peer);
    let heard_at = view.map_or(Timestamp::ZERO, |view| view.last_heard_at);
    let of_disk = is_word_of_disk(cluster, wanted);
    // As long as that order took, if it was longer than it should be.
    let took = wanted.fence.confirmed().map(|word| word.said_at.since(word.ordered_at)).unwrap_or_default();
    let needed = match of_disk {
        true => cluster.config().cluster.fencing.timeout.max(took),
        false => cluster.config().cluster.timing.warntime,
    };
    let late = cluster.last_wake_at().since(heard_at) >= needed;
    // Of a disk's word a new run proves nothing: the machine may be the old one.
    let booted = !of_disk && !is_heard_as(cluster, peer, wanted);
    let observed = wanted.run.is_none() || late || booted;
    observed && is_not_denied(cluster, peer, wanted)
}

/// Whether the newest run that was heard of a machine is the one that was to be turned off.
pub(super) fn is_heard_as(cluster: &Cluster, peer: &NodeName, wanted: &Wanted) -> bool {
    cluster.members().peer(peer).and_then(|view| view.incarnation) == wanted.run
}

/// Whether there is a device's word, and nothing that was heard of the machine speaks against it.
pub(super) fn is_not_denied(cluster: &Cluster, peer: &NodeName, wanted: &Wanted) -> bool {
    let view = cluster.members().peer(peer);
    let heard_at = view.map_or(Timestamp::ZERO, |view| view.last_heard_at);
    // Another run of one of two may have been given things since; of three and more it is given nothing before it is
    // admitted again, and what is lost then is another loss.
    let present = is_heard_as(cluster, peer, wanted);
    let over = |said_at: Timestamp| {
        wanted.run.is_some() && if present { heard_at <= said_at } else { wanted.admission.is_some() }
    };
    wanted.fence.confirmed().is_some_and(|word| heard_at <= word.ordered_at || over(word.said_at))
}

impl Fencing {
    /// Whose word there is that the peer is off, or was, since it was lost: that of all devices of a level about orders given
    /// after its last packet, or a person's.
    pub(crate) fn fencing_confirmation(&self, cluster: &Cluster, peer: &NodeName) -> Option<String> {
        if let Some(word) = self.words.get(peer) {
            return Some(word.clone());
        }
        let wanted = self.fences.get(peer).filter(|wanted| is_said(cluster, peer, wanted))?;
        let names: Option<Vec<&str>> =
            wanted.fence.level().iter().map(|at| Some(&*cluster.devices().get(*at)?.name)).collect();
        let names = names.filter(|names| !names.is_empty())?;
        let say = if names.len() > 1 { "report" } else { "reports" };
        Some(format!("{} {say} that it was switched off", names.join(" and ")))
    }

    /// Returns true if a command to switch the node off is under way, or has succeeded since its last packet. Such a node is
    /// not admitted, because it would lose power while it starts resources.
    pub(crate) fn is_switching_off(&self, cluster: &Cluster, node: &NodeName) -> bool {
        let is_under_way = |fence: &Fence| fence.confirmed().is_none() && (fence.is_running() || fence.is_in_part());
        let mut fenced_at = self.past.iter().filter(|past| past.node == *node).filter_map(Past::fenced_at);
        self.fences.get(node).is_some_and(|wanted| is_under_way(&wanted.fence))
            || fenced_at.any(|at| cluster.heard_at(node).is_some_and(|heard_at| heard_at <= at))
    }

    /// Whether a device has confirmed its order, and the machine stated after it was given that something runs there.
    pub(super) fn stated_since_order(&self, record: &Record, node: &NodeName) -> bool {
        let Some(wanted) = self.fences.get(node) else { return false };
        let since = |id: &ResourceId| record.flag(id, node).is_some_and(|flag| flag.0 > wanted.known.0);
        wanted.fence.confirmed().is_some() && !wanted.fence.is_running() && record.active_on(node).any(since)
    }

    /// What was applied here when a device was last ordered to turn a machine off.
    pub(crate) fn known_at_order(&self, node: &NodeName) -> Index {
        self.fences.get(node).map_or(Index(0), |wanted| wanted.known)
    }
}
