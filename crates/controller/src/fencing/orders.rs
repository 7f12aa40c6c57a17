//! Orders to fence devices: when each is given, in which turn, and how often (R-PAIR-2, R-PAIR-3).

use crate::cluster::Cluster;
use crate::effects::Effects;
use crate::fencing::Fencing;
use crate::fencing::results::{Past, Told, device_name, tell_left_off};
use crate::fencing::right::FencingRight;
use crate::fencing::word::{is_heard_as, is_not_denied};
use crate::lease::Lease;
use crate::resources::Resources;
use crate::{Output, Severity};
use hearth_fencer::{TurnInputs, Turns};
use hearth_types::{FenceTask, Index, NodeName, Timestamp};
use std::collections::BTreeMap;
use std::time::Duration;

/// Loop limit (R-PAIR-3): one machine is fenced so often within [`LOOP_WINDOW`], then a person has to order it.
const LOOP_MAX: usize = 3;
const LOOP_WINDOW: Duration = Duration::from_secs(600);

/// Whether something may run there that nobody else can have before the machine is off: it is down meanwhile.
fn is_waited_for(cluster: &Cluster, node: &NodeName) -> bool {
    cluster.ledger().record().is_some_and(|record| record.active_on(node).next().is_some())
}

impl Fencing {
    /// Until when the loop limit forbids to fence a machine again.
    fn limited_until(&self, now: Timestamp, node: &NodeName) -> Option<Timestamp> {
        let fenced = self.past.iter().filter(|past| past.node == *node).filter_map(Past::fenced_at);
        let recent: Vec<Timestamp> = fenced.filter(|at| now.since(*at) < LOOP_WINDOW).collect();
        let nth = recent.len().checked_sub(LOOP_MAX)?;
        recent.get(nth).map(|at| *at + LOOP_WINDOW)
    }

    /// Gives the orders that are due. Stands behind everything else that an input brings, and so behind its writes
    /// (R-LEDGER-3).
    pub(crate) fn order_fences(
        &mut self,
        cluster: &Cluster,
        resources: &Resources,
        lease: &mut Lease,
        fx: &mut Effects,
        now: Timestamp,
    ) {
        self.ask_for_absent(cluster, lease, now, &mut fx.out);
        let nobody = self.ordered.is_empty() && self.wanted.is_empty() && self.fences.is_empty();
        if nobody && self.words.is_empty() {
            return self.order_checks(cluster, now, &mut fx.out);
        }
        for node in self.ordered.keys().cloned().collect::<Vec<_>>() {
            let running = self.fences.get(&node).is_some_and(|wanted| wanted.fence.is_running());
            if cluster.members().is_alive(&node) && !running && !self.is_idle_drill(cluster, &node) {
                self.ended.push((node, Err("a heartbeat from it has arrived".to_owned())));
            } else {
                self.wanted.insert(node);
            }
        }
        let wanted = std::mem::take(&mut self.wanted);
        self.words.retain(|node, _| !cluster.members().is_alive(node));
        let (all, fences) = (std::mem::take(&mut self.fences), &mut BTreeMap::new());
        for (node, it) in all {
            let waits = wanted.contains(&node) && it.fence.confirmed().is_none();
            let switches_on = !wanted.contains(&node) && it.fence.due_on().is_some();
            if it.fence.is_running() || waits || switches_on || is_not_denied(cluster, &node, &it) {
                fences.insert(node, it);
                continue;
            }
            if it.run.is_some() && it.fence.confirmed().is_some() && is_heard_as(cluster, &node, &it) {
                let text = format!(
                    "{node} still sends heartbeats although its fence device reported it off. Check which machine the device controls."
                );
                fx.events.note(now, Severity::Error, "fence-denied", &node, text);
            }
            tell_left_off(cluster, fx, now, &node, &it.fence);
        }
        self.fences = std::mem::take(fences);
        for node in &wanted {
            self.order_fence(cluster, resources, lease, fx, now, node);
        }
        self.wanted = wanted;
        self.switch_on_again(cluster, fx, now);
        self.order_checks(cluster, now, &mut fx.out);
    }

    fn order_fence(
        &mut self,
        cluster: &Cluster,
        resources: &Resources,
        lease: &mut Lease,
        fx: &mut Effects,
        now: Timestamp,
        node: &NodeName,
    ) {
        let by_person = self.ordered.contains_key(node);
        if self.no_right_to_fence(cluster, node).is_some() {
            return;
        }
        let is_needed = by_person || is_waited_for(cluster, node);
        let limited = self.limited_until(now, node).filter(|_| !is_needed);
        if let (Some(until), Some(wanted)) = (limited, self.fences.get_mut(node)) {
            wanted.fence.put_off(until);
        }
        let Some(wanted) = self.fences.get(node) else { return };
        let Some(due) = wanted.fence.due(now) else { return };
        if let Some(answer) = cluster.refused_by_failed_disk() {
            for (token, _) in self.ordered.remove(node).unwrap_or_default() {
                fx.reply(token, answer.clone(), false);
            }
            return;
        }
        let level: Vec<String> = wanted.fence.level().iter().map(|at| device_name(cluster, *at)).collect();
        let Some(device) = cluster.config().cluster.fencing.devices.get(due.device).cloned() else { return };
        let id = self.next_id();
        let known = cluster.ledger().record().map_or(Index(0), |record| record.applied);
        let run = cluster.members().peer(node).filter(|view| view.is_alive()).and_then(|view| view.incarnation);
        let heard_at = cluster.heard_at(node);
        // Of several, `reboot` would switch one on again before the next one is off.
        let task = if device.stays_off || !due.alone { FenceTask::Off } else { FenceTask::Reboot };
        let takes = if due.alone { String::new() } else { format!("; {} must each succeed", level.join(" and ")) };
        let text = format!("Fencing {node} with the fence device {} (action: {task}{takes}).", device.name);
        if let Some(wanted) = self.fences.get_mut(node) {
            // A machine that was heard when the first of several was ordered is silent when the last one is.
            let goes_on = wanted.fence.is_in_part();
            wanted.fence.ordered(now, id);
            (wanted.known, wanted.run) = (known, run.or(wanted.run.filter(|_| goes_on)));
            wanted.told = Some(Told { task, device: device.name.clone(), level });
        }
        if !cluster.has_leases() {
            // Noted for the next daemon of this boot before it is done.
            self.right = FencingRight::UsedOn(node.clone());
            fx.volatile_dirty = true;
            lease.write_volatile(cluster, resources, fx, self.right.noted());
        }
        fx.events.record_cause(now, Severity::Warning, "fence-ordered", node, text);
        let timeout = cluster.config().cluster.fencing.time_for(&device, task);
        fx.out.push(Output::Fence { id, device: Box::new(device), node: node.clone(), task, timeout, heard_at });
    }
}

/// Returns this node's turns for fencing the other node of a pair (R-PAIR-2). `None` if the peer has no device for this node.
pub(super) fn fencing_turns(cluster: &Cluster, lease: &Lease, now: Timestamp, peer: &NodeName) -> Option<Turns> {
    let (settings, local) = (&cluster.config().cluster, cluster.local());
    let (timing, pill) = (&settings.timing, lease.watchdog().pill_proves_after(cluster));
    let peer_needs = Some(settings.fencing.turn(peer, local, pill)).filter(|time| !time.is_zero())?;
    // The peer computes nearly the same time, however late either node notices the loss.
    let contact = cluster.members().peer(peer).map(|view| view.last_heard_at.min(view.heard_us_at));
    let (reached, total) = cluster.connectivity().pings(now, timing.lease());
    let weight = |node: &NodeName| cluster.record().map_or(0, |record| record.active_on(node).count());
    let (own, theirs) = (weight(local), weight(peer));
    // With their own deadtimes, the nodes would compute different turns, and could switch each other off.
    let deadtime = cluster.longest_deadtime(peer);
    Some(Turns::new(TurnInputs {
        origin: contact.filter(|at| *at > Timestamp::ZERO).map_or(now, |at| at + deadtime),
        own_turn: settings.fencing.turn(local, peer, pill) + deadtime,
        peer_turn: peer_needs + deadtime,
        is_first: own > theirs || (own == theirs && local < peer),
        is_connected: cluster.connectivity().all_links_have_carrier() && (total == 0 || reached * 2 > total),
        tolerance: cluster.longest_lease(peer),
    }))
}
