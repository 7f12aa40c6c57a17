//! Tracks the situations in which the protocol itself permits two owners (docs/internals/protocol.md, section 8, item
//! 1).
//!
//! These *excuses* are a full split under `unfenced` or a ping tiebreaker, a paused virtual machine, a disk restored
//! from a time when its node ran without its peer, a fence device that lies, and a resource that was started by hand.
//! Without a written `unfenced_takeover yes`, a split never excuses two owners of data, and a pause does so only if it stops a
//! watchdog on which the others rely. Two owners in any other situation are a violation.

use crate::layout::ms;
use crate::site::Site;
use crate::site::excuses::Excuses;
use hearth_controller::Output;
use hearth_types::{EpochName, ResourceId, Timestamp};
use std::collections::BTreeSet;

/// Excuses two owners if a node of a pair resumes alone from a restored disk, and neither a tiebreaker nor the peer's
/// daemon can stop it. Must be called before the outputs are executed.
pub(crate) fn excuse_resume_from_backup(site: &mut Site, node: usize, outputs: &[Output]) {
    let resumes = |output: &Output| matches!(output, Output::Event(event) if event.name == "resumed-alone");
    let is_from_backup = site.hosts[node].disk.is_restored && outputs.iter().any(resumes);
    if !is_from_backup || !site.is_pair() || site.layout.tiebreaker || site.layout.tiebreaker_disk {
        return;
    }

    let Some(other) = [1, 0].get(node).copied() else { return };
    let peer = &site.hosts[other];
    let can_object = peer.is_responsive() && site.can_communicate(node, other);
    if peer.powered && !can_object {
        site.excuses.excuse_undetectable_owner(other, true);
    }
}

/// Records that a fence device has reported `target` as off. If the target still has power, no node can know that, so
/// its resources may also run on the node that takes them over.
pub(crate) fn on_false_fence(site: &mut Site, requester: usize, target: usize) {
    if !site.hosts[target].powered {
        return;
    }

    let mut resources = possibly_running_resources(site, target);
    // The daemons know that the device `null` proves nothing.
    if site.layout.null_device && !site.layout.has_consent_for_data() {
        site.layout.resources().iter().filter(|spec| spec.holds_data()).for_each(|spec| _ = resources.remove(&spec.id));
    }
    let fence = site.excuses.false_fences.entry(target).or_default();
    fence.resources.extend(resources);
    fence.misinformed_nodes.insert(requester);
    (fence.rejoined_at, fence.is_over) = (None, false);
}

/// Records that a fence device really switches `node` off, which extends the excuses for falsely fenced nodes.
///
/// A falsely fenced node may now take over the resources of `node`. But the log of `node` still shows that other node
/// as off, so `node` may start the same resources again after its boot.
pub(crate) fn on_fenced(site: &mut Site, node: usize) {
    if site.excuses.false_fences.is_empty() {
        return;
    }
    let resources = possibly_running_resources(site, node);
    for (_, fence) in site.excuses.false_fences.iter_mut().filter(|(target, _)| **target != node) {
        fence.resources.extend(resources.iter().cloned());
    }
}

/// Returns the resources that a node is running, and those that any cluster state shows as active on it.
fn possibly_running_resources(site: &Site, node: usize) -> BTreeSet<ResourceId> {
    let name = &site.layout.names[node];
    let states = site.hosts.iter().filter_map(|host| host.controller.as_ref()?.cluster_state());
    let believed = states.flat_map(|state| state.resources_active_on(name)).cloned();
    site.hosts[node].kernel.running.keys().cloned().chain(believed).collect()
}

/// Ends the excuse for a falsely fenced node once it has really lost power, or once all nodes have readmitted it and
/// none of its resources runs twice. Until then, a node that has the false report in its log may still act on it.
fn expire_false_fences(excuses: &mut Excuses, site: &Site) {
    let agreed = cluster_agrees(site);
    excuses.false_fences.retain(|target, fence| {
        let runs_twice = fence.resources.iter().any(|resource| site.running_on(resource).len() > 1);
        if !site.hosts[*target].powered {
            return false;
        }

        if !agreed || runs_twice || !is_member_everywhere(site, *target) {
            (fence.rejoined_at, fence.is_over) = (None, false);
            return true;
        }

        let rejoined_at = *fence.rejoined_at.get_or_insert(site.now);
        fence.is_over = site.now.since(rejoined_at) > ms(100);
        !fence.is_over || fence.misinformed_nodes.iter().any(|node| !site.hosts[*node].powered)
    });
}

/// Returns true if `node` is a member in the cluster state of every node that has power.
fn is_member_everywhere(site: &Site, node: usize) -> bool {
    let name = &site.layout.names[node];
    let mut powered = site.nodes().filter(|node| site.hosts[*node].powered && !site.is_unlisted(*node));
    powered.all(|node| {
        let state = site.hosts[node].controller.as_ref().and_then(|controller| controller.cluster_state());
        state.and_then(|state| state.nodes.get(name)).is_some_and(|entry| entry.member.as_str() == "admitted")
    })
}

/// Updates the excuses for the current time.
pub(crate) fn update_excuses(site: &mut Site) {
    let mut excuses = std::mem::take(&mut site.excuses);
    if site.is_pair() {
        update_pair_excuses(&mut excuses, site);
    } else {
        update_majority_excuses(&mut excuses, site);
    }

    expire_excuses(&mut excuses, site);
    expire_false_fences(&mut excuses, site);
    site.excuses = excuses;
}

/// Excuses two owners among three or more nodes, if ha.cf allows a takeover without a majority or without fencing.
fn update_majority_excuses(excuses: &mut Excuses, site: &Site) {
    let layout = &site.layout;
    let powered = || site.nodes().filter(|node| site.hosts[*node].powered);
    let is_split = || powered().any(|node| powered().any(|other| other != node && !site.can_communicate(node, other)));
    let is_split = (layout.without_majority || layout.allows_unfenced_majority()) && is_split();
    let has_silent_node = layout.allows_unfenced_majority() && powered().any(|node| !site.hosts[node].is_responsive());

    let since = |before: Option<Timestamp>, holds: bool| before.or(Some(site.now)).filter(|_| holds);
    excuses.split_since = since(excuses.split_since, is_split);
    excuses.out_of_contact_since = since(excuses.out_of_contact_since, is_split || has_silent_node);

    // A node that is already running without a majority does not wait for `deadtime` again.
    let has_small_epoch =
        || site.hosts.iter().any(|host| host.announced.as_ref().is_some_and(|it| (1..3).contains(&it.voters)));
    let is_long = |since: Timestamp| site.now.since(since) > layout.timing.deadtime * 3 / 4;
    if layout.without_majority && excuses.split_since.is_some_and(|since| is_long(since) || has_small_epoch()) {
        excuses.episode += u64::from(!excuses.allows_two_addresses);
        (excuses.allows_two_addresses, excuses.is_fully_observed) = (true, false);
    }
    if layout.allows_unfenced_majority() && excuses.out_of_contact_since.is_some_and(is_long) {
        excuses.allows_two_scripts = true;
        // File systems wait for as long as the lost node's kernel answers.
        excuses.allows_two_mounts |=
            is_split || powered().any(|node| powered().any(|other| other != node && !site.can_probe(node, other)));
    }
}

/// Excuses two owners in a pair that has been separated for long enough, if its protection lets both nodes continue.
fn update_pair_excuses(excuses: &mut Excuses, site: &Site) {
    let now = site.now;
    let [a, b] = [&site.hosts[0], &site.hosts[1]];
    let powered = a.powered && b.powered;
    let together = site.can_communicate(0, 1);
    let min_absence = site.layout.timing.deadtime * 3 / 4;

    let apart = powered && !(together && a.is_responsive() && b.is_responsive());
    let silence = now.since(excuses.last_heartbeat_at[0].min(excuses.last_heartbeat_at[1]));
    let continues = apart || (powered && silence > site.layout.timing.keepalive * 2);
    excuses.split_since = excuses.split_since.or((!together).then_some(now)).filter(|_| continues);

    // Packets that were lost before the split count towards its length. A node that has just booted has lost none.
    let was_heard = !excuses.last_heartbeat_at.contains(&Timestamp::ZERO);
    let has_timed_out = was_heard && silence > site.layout.timing.deadtime * 19 / 20;
    let is_long = |since: Timestamp| now.since(since) > min_absence || has_timed_out;

    // A node that was frozen during a split sends no heartbeat after the repair. Only a probe on the service network
    // can show that it still has its addresses.
    let can_probe = together && site.reaches(0, 1, 0) && site.reaches(1, 0, 0);
    if let Some(since) = excuses.split_since.filter(|_| !can_probe) {
        for (node, host) in site.hosts.iter().enumerate() {
            // A node that already runs without its peer no longer depends on a ping node (docs/internals/protocol.md,
            // section 3).
            let alone = host.announced.as_ref().is_some_and(|announced| announced.voters == 1);
            excuses.reached_ping[node] |= alone || host.reaches_ping_node();
        }
        let both_may_continue = match (site.layout.prevents_split_brain(), site.layout.tiebreaker) {
            // A node that continues has fenced its peer, or holds the disk lock.
            (true, _) => false,
            (false, true) => excuses.reached_ping[..2] == [true; 2],
            (false, false) => site.layout.allows_unfenced(),
        };

        // A node that was already running without its peer continues to do so when it starts during a split.
        let has_sole_voter =
            [a, b].iter().any(|host| host.announced.as_ref().is_some_and(|announced| announced.voters == 1));
        // A node whose ha.cf lists three nodes no longer continues alone.
        let may_continue_alone = [a, b].iter().any(|host| host.node_list.len() <= 2);
        let would_continue = has_sole_voter || (may_continue_alone && is_long(since));
        if !excuses.allows_two_addresses && both_may_continue && would_continue {
            excuses.allows_two_addresses = true;
            excuses.episode += 1;
            excuses.is_fully_observed = true;
            excuses.incarnations = vec![a.incarnation, b.incarnation];
        }
    } else {
        excuses.reached_ping.fill(false);
    }

    excuses.out_of_contact_since = if apart { excuses.out_of_contact_since.or(Some(now)) } else { None };
    let absent = excuses.out_of_contact_since.is_some_and(is_long);
    let has_same_daemons = excuses.incarnations == [a.incarnation, b.incarnation];
    excuses.is_fully_observed &= has_same_daemons && a.is_responsive() && b.is_responsive();

    let layout = &site.layout;
    let has_weak_permit = layout.tiebreaker || layout.allows_unfenced() || layout.tiebreaker_disk;
    let permitted = has_weak_permit && !layout.powers_off_lost_nodes();
    excuses.allows_two_scripts |= (absent && permitted) || excuses.allows_two_addresses;
    // File systems wait for as long as the lost node's kernel answers.
    let is_unreachable = !together || !site.can_probe(0, 1);
    excuses.allows_two_mounts |=
        (absent && permitted && is_unreachable && !layout.tiebreaker_disk) || excuses.allows_two_addresses;
}

/// Ends the excuses once all nodes agree again and no resource has run twice for 100 ms.
fn expire_excuses(excuses: &mut Excuses, site: &Site) {
    let now = site.now;
    let absent = excuses.out_of_contact_since.is_some_and(|at| now.since(at) > site.layout.timing.deadtime * 3 / 4);
    if !(excuses.allows_two_addresses || excuses.allows_two_scripts) || absent || !cluster_agrees(site) {
        excuses.resolved_since = None;
        return;
    }

    let since = *excuses.resolved_since.get_or_insert(now);
    if site.has_duplicates()
        || excuses.undetectable_owners.iter().any(|node| runs_cleared_resource(excuses, site, *node))
    {
        excuses.resolved_since = None;
    } else if now.since(since) > ms(100) {
        (excuses.allows_two_addresses, excuses.allows_two_data_owners) = (false, false);
        (excuses.allows_two_scripts, excuses.allows_two_mounts) = (false, false);
        excuses.undetectable_owners.clear();
    }
}

/// Returns true if a node is still running a resource that some cluster state shows as stopped there.
fn runs_cleared_resource(excuses: &Excuses, site: &Site, node: usize) -> bool {
    let states = || site.hosts.iter().filter_map(|host| host.controller.as_ref()?.cluster_state());
    let is_cleared = |id: &ResourceId| states().any(|state| state.active_flag(id, &site.layout.names[node]).is_none());
    site.hosts[node].kernel.running.keys().any(|id| !excuses.was_started_by_hand(id) && is_cleared(id))
}

/// Returns true if all powered nodes have a running daemon, can communicate, and announce the same epoch. That epoch
/// must have several voters, unless only one node has power.
fn cluster_agrees(site: &Site) -> bool {
    let mut epochs: BTreeSet<Option<&EpochName>> = BTreeSet::new();
    let is_relevant = |node: usize| site.hosts[node].powered && !site.is_unlisted(node);
    let alone = site.nodes().filter(|node| is_relevant(*node)).count() == 1;

    for node in site.nodes().filter(|node| is_relevant(*node)) {
        let host = &site.hosts[node];
        let Some(announced) = host.announced.as_ref() else { return false };
        let has_valid_epoch = alone || announced.voters > 1;
        if !host.is_responsive() || !has_valid_epoch {
            return false;
        }

        epochs.insert(announced.epoch.as_ref());
        let apart = |other: usize| is_relevant(other) && !site.can_communicate(node, other);
        if (node + 1..site.hosts.len()).any(apart) {
            return false;
        }
    }
    epochs.len() == 1 && !epochs.contains(&None)
}
