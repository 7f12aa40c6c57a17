//! One of two machines whose state disk fails gives way: nothing can be decided with it, and what does not run could not be
//! started on either (R-LEDGER-3).
//!
//! It runs nothing and votes no more in this run, and says so: the other one's permit `resigned`. What it serves it keeps, as
//! long as everything else runs, too. When its disk takes writes again its daemon starts anew, from what is there.

use crate::Severity;
use crate::agreement::Agreement;
use crate::agreement::message::PeerMessage;
use crate::cluster::Cluster;
use crate::effects::Effects;
use crate::epoch::EpochState;
use crate::resources::Resources;
use hearth_cib::Record;
use hearth_executor::LocalState;
use hearth_ledger::{Join, LedgerMessage};
use hearth_types::{EpochName, GroupSpec, NodeName, Timestamp};
use hearth_wire::NodeStatus;

/// Whether the other one takes part in the same and can write itself: else nobody would be better off.
pub(crate) fn could_go_on(cluster: &Cluster, peer: &NodeName) -> bool {
    let claimed =
        cluster.members().peer(peer).filter(|peer| peer.is_alive()).and_then(|peer| peer.last_heartbeat.as_ref());
    claimed.is_some_and(|it| it.epoch.as_ref() == cluster.ledger().epoch() && it.status == NodeStatus::Active)
}

/// And that it takes no part in that epoch any more.
pub(crate) fn say_that_nothing_runs(
    agreement: &mut Agreement,
    cluster: &Cluster,
    peer: &NodeName,
    given_up: Option<EpochName>,
) {
    let join = Join {
        identity: cluster.ledger().identity(),
        incarnation: cluster.incarnation(),
        may_run: Vec::new(),
        number_seen: cluster.ledger().number_seen(),
        overlap_ms: None,
        given_up: given_up.into_iter().collect(),
    };
    agreement.send_to(cluster, peer, &PeerMessage::Ledger(Box::new(LedgerMessage::Join(join))));
}

impl EpochState {
    /// The other one goes on alone already and starts nothing before it knows what runs here; to be let in, this node would
    /// have to write.
    pub(crate) fn say_idle(
        &mut self,
        cluster: &Cluster,
        agreement: &mut Agreement,
        resources: &Resources,
        peer: &NodeName,
    ) {
        let Some(view) = cluster.members().peer(peer).filter(|view| view.is_alive()) else { return };
        let theirs =
            view.last_heartbeat.as_ref().filter(|it| it.status == NodeStatus::Active).and_then(|it| it.epoch.clone());
        let run = view.incarnation;
        let has_looked =
            (resources.shadow_probed() || resources.probes_done()) && !resources.executor().holds_anything();
        if theirs.is_none() || theirs.as_ref() == cluster.ledger().epoch() || !has_looked || self.idle_told == run {
            return;
        }
        self.idle_told = run;
        say_that_nothing_runs(agreement, cluster, peer, theirs);
    }
}

/// Something runs here. If anything waits for a decision, all of it is to stop, once nothing is under way that may end well.
pub(crate) fn makes_room(
    resources: &Resources,
    cluster: &Cluster,
    fx: &mut Effects,
    now: Timestamp,
    peer: &NodeName,
) -> bool {
    let Some(record) = cluster.ledger().record() else { return false };
    if !record.model.groups.iter().any(|group| waits_for_disk(resources, cluster, record, group)) {
        return false;
    }
    let moves = |id| matches!(resources.executor().local_state(id), LocalState::Starting | LocalState::Stopping);
    if record.model.resources().any(|(_, spec)| moves(&spec.id)) {
        return false;
    }
    let text = format!(
        "Some resources are not running, and the cluster cannot start them while this node cannot write its state. \
         This node is stopping its resources so that {peer} can run all of them."
    );
    fx.problem(now, Severity::Error, "makes-room", peer.as_str(), text);
    true
}

/// Whether a group does not run, and would if this node could write. What the other one was given it starts by itself, and
/// what has failed waits for somebody.
fn waits_for_disk(resources: &Resources, cluster: &Cluster, record: &Record, group: &GroupSpec) -> bool {
    let runs = |id| resources.executor().local_state(id) == LocalState::Started;
    let fails = || record.failures.keys().any(|(id, ..)| group.resources.iter().any(|member| member.id == *id));
    let members = record.overrides.enabled_members(group);
    match record.assignments.get(&group.id) {
        Some(assignment) if assignment.node == *cluster.local() => !members.iter().all(|it| runs(&it.id)),
        Some(_) => false,
        None => !fails() && !members.is_empty(),
    }
}
