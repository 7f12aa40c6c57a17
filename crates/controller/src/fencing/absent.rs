//! Machines that have not been heard since the start: one that is off is not on its way up, and nobody waits `initdead` for
//! it (R-MEM-8). That word only ends the wait; the machine is then fenced like any that is lost.

use crate::cluster::Cluster;
use crate::effects::Effects;
use crate::fencing::Fencing;
use crate::{Output, Severity};
use hearth_config::FenceKind;
use hearth_membership::Liveness;
use hearth_types::{FenceId, FenceTask, NodeName, Timestamp};

impl Fencing {
    /// Asks the first level of devices of each, once: all of them must call it off, for it may have two supplies.
    pub(super) fn ask_for_absent(&mut self, cluster: &Cluster, now: Timestamp, out: &mut Vec<Output>) {
        let (members, deadtime) = (&cluster.members, cluster.config.cluster.timing.deadtime);
        if now >= members.boot_ends() || now.since(members.started_at()) < deadtime {
            return;
        }
        for (node, _) in members.peers().filter(|(_, peer)| peer.liveness == Liveness::NeverSeen) {
            // One of two that may not fence waits for a person or the peer, and not for initdead.
            let is_of_use = || cluster.is_many() || self.no_right_to_fence(cluster, node).is_none();
            if self.absent.contains_key(node) || !is_of_use() {
                continue;
            }
            let level = cluster.fence_levels(node).into_iter().next().unwrap_or_default();
            let devices: Vec<_> = level.iter().filter_map(|position| cluster.devices().get(*position)).collect();
            let can_say = devices.iter().all(|device| device.kind == FenceKind::Agent);
            let mut orders = Vec::new();
            for device in devices.into_iter().filter(|_| can_say) {
                let (id, task) = (self.next_id(), FenceTask::Status);
                let (timeout, device) =
                    (cluster.config.cluster.fencing.time_for(device, task), Box::new(device.clone()));
                out.push(Output::Fence { id, device, node: node.clone(), task, timeout, heard_at: None });
                orders.push(id);
            }
            self.absent.insert(node.clone(), orders);
        }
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
        let Some((node, open)) = self.absent.iter_mut().find(|(_, open)| open.contains(&id)) else { return false };
        open.retain(|other| is_off && *other != id);
        if is_off && open.is_empty() && now < cluster.members.boot_ends() {
            cluster.members.called_off(node);
            tell_of_off(cluster, fx, now, node);
        }
        true
    }
}

fn tell_of_off(cluster: &Cluster, fx: &mut Effects, now: Timestamp, node: &NodeName) {
    if cluster.members.peer(node).is_some_and(|peer| peer.is_called_off) {
        let text =
            format!("{node} has not been heard, and its fence device says that it is off: it is not waited for.");
        fx.events.note(now, Severity::Info, "node-is-off", node, text);
    }
}
