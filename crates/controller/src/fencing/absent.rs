//! Machines that have not been heard since the start: one that is off is not on its way up, and nobody waits `initdead` for
//! it (R-MEM-8). That word only ends the wait; the machine is then lost like any other. With `wait_for_all no` it also lets one
//! of two fence that machine (R-PAIR-6).

use crate::cluster::Cluster;
use crate::effects::Effects;
use crate::fencing::right::FencingRight;
use crate::fencing::{Fencing, Wanted};
use crate::lease::Lease;
use crate::{Output, Severity};
use hearth_config::FenceKind;
use hearth_membership::{Liveness, PeerView};
use hearth_types::{FenceId, FenceTask, NodeName, Timestamp};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// An answer of "off" is asked for again after this: somebody may switch the machine on before a majority is there.
const AGAIN: Duration = Duration::from_secs(5);

/// What the devices of one machine were asked.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Asked {
    /// Orders that have not ended, with the positions of their devices.
    open: Vec<(FenceId, usize)>,
    /// None: a device has said something else than off, and the machine is waited for.
    again_at: Option<Timestamp>,
    /// When a device answered last.
    #[serde(default)]
    answered_at: Timestamp,
}

impl Fencing {
    /// Asks the first level of devices of each: all of them must call it off, for it may have two supplies.
    pub(super) fn ask_for_absent(&mut self, cluster: &Cluster, lease: &Lease, now: Timestamp, out: &mut Vec<Output>) {
        let (members, deadtime) = (cluster.members(), cluster.config().cluster.timing.deadtime);
        if cluster.config().cluster.timing.initdead_is_written && now < members.boot_ends() {
            // After a power failure, a node that is still off may be about to switch on.
            return;
        }
        // A node that needs the answer to start asks until it has one: the device may come up later than this machine.
        let is_ordered = |wanted: &Wanted| wanted.fence.is_running() || wanted.fence.confirmed().is_some();
        let needs_it = self.asks_to_start_alone(cluster, lease) && !self.fences.values().any(is_ordered);
        let ends_a_wait = now < members.boot_ends() && self.fences.is_empty();
        if !(needs_it || ends_a_wait) || now.since(members.started_at()) < deadtime {
            return;
        }
        let unheard = members.peers().filter(|(_, peer)| peer.liveness == Liveness::NeverSeen);
        let again_at = |asked: &Asked| asked.again_at.or(needs_it.then_some(asked.answered_at + AGAIN));
        let due_at = |node| self.absent.get(node).map_or(Some(Timestamp::ZERO), again_at);
        let mut due: Vec<_> =
            unheard.filter_map(|(node, _)| Some((due_at(node).filter(|at| *at <= now)?, node))).collect();
        due.sort_by_key(|(at, _)| *at);
        for (_, node) in due {
            let level = cluster.fence_levels(node).into_iter().next().unwrap_or_default();
            let devices: Vec<_> = level.iter().filter_map(|at| Some((*at, cluster.devices().get(*at)?))).collect();
            if !devices.iter().all(|(at, device)| device.kind == FenceKind::Agent && self.is_free(*at)) {
                continue;
            }
            let mut open = Vec::new();
            for (position, device) in devices {
                let (id, task) = (self.next_id(), FenceTask::Status);
                let timeout = cluster.config().cluster.fencing.time_for(device, task);
                let device = Box::new(device.clone());
                out.push(Output::Fence { id, device, node: node.clone(), task, timeout, heard_at: None });
                open.push((id, position));
            }
            let again_at = (!open.is_empty()).then_some(now + AGAIN);
            self.absent.insert(node.clone(), Asked { open, again_at, answered_at: now });
        }
    }

    /// Whether this node has booted alone, and goes on as soon as the other one is called off.
    pub(super) fn asks_to_start_alone(&self, cluster: &Cluster, lease: &Lease) -> bool {
        let is_alone = || cluster.members().peers().all(|(_, peer)| peer.liveness == Liveness::NeverSeen);
        cluster.starts_alone() && !lease.confirmed() && self.right == FencingRight::Missing && is_alone()
    }

    /// R-PAIR-6: whether that one may run alone by now, for having been told that this machine was off. Who has the right
    /// to fence has been on since it heard or fenced it.
    pub(crate) fn may_have_started_alone(&self, cluster: &Cluster, node: &NodeName) -> bool {
        let is_off = self.is_left_alone_by(cluster, node) || self.fencing_confirmation(cluster, node).is_some();
        cluster.starts_alone() && self.right == FencingRight::Missing && !is_off
    }

    /// R-PAIR-6: whether this node may fence that one of two for being off. It was on itself when it was told so, and so the
    /// other one is never told the same of it.
    pub(super) fn is_left_alone_by(&self, cluster: &Cluster, node: &NodeName) -> bool {
        let is_off = |peer: &PeerView| peer.is_called_off && peer.liveness == Liveness::NeverSeen;
        let is_answered = self.absent.get(node).is_some_and(|asked| asked.open.is_empty());
        cluster.starts_alone() && is_answered && cluster.members().peer(node).is_some_and(is_off)
    }

    /// The devices are other ones: what the old ones have said is forgotten.
    pub(super) fn forget_absent(&mut self, cluster: &mut Cluster) {
        for node in std::mem::take(&mut self.absent).keys() {
            cluster.members_mut().called_off(node, false);
        }
    }

    /// Many devices take one session at a time.
    fn is_free(&self, device: usize) -> bool {
        let is_being_checked = self.checks.get(&device).is_none_or(|check| check.running.is_some());
        !is_being_checked && !self.absent.values().flat_map(|asked| &asked.open).any(|(_, asked)| *asked == device)
    }

    /// An order has ended: true if it was such a question.
    pub(crate) fn take_status(
        &mut self,
        cluster: &mut Cluster,
        fx: &mut Effects,
        now: Timestamp,
        id: FenceId,
        is_off: bool,
    ) -> bool {
        let found = self.absent.iter_mut().find(|(_, asked)| asked.open.iter().any(|(open, _)| *open == id));
        let Some((node, asked)) = found else { return false };
        asked.open.retain(|(open, _)| *open != id);
        // From the answer on: a slow device would else be asked all the time, and never be free for the fence.
        (asked.again_at, asked.answered_at) = (asked.again_at.filter(|_| is_off).map(|_| now + AGAIN), now);
        let is_off = asked.again_at.is_some();
        let said = |cluster: &Cluster| cluster.members().peer(node).is_some_and(|peer| peer.is_called_off);
        let before = said(cluster);
        if asked.open.is_empty() || !is_off {
            cluster.members_mut().called_off(node, is_off);
        }
        if said(cluster) && !before && (now < cluster.members().boot_ends() || cluster.starts_alone()) {
            let text = format!("{node} has sent no heartbeat, and its fence device reports that it is off.");
            fx.events.note(now, Severity::Info, "node-is-off", node, text);
        }
        true
    }
}
