//! Repairs every fault, and requires the cluster to recover. The simulated operator does only what the manual asks for:
//! `hearth clear` for an agent that has really failed, `hearth reload` or `apply` for files that were changed, `node
//! online` after a standby, `confirm-off` for a node that stays off, `rebuild` after a forced promotion, and a restart
//! without `--adopt` for a former member.

use crate::act::{Act, FeatureAct, SwitchMode};
use crate::check;
use crate::disk::DiskMode;
use crate::disk_state::PathMode;
use crate::faults::node_list;
use crate::layout::ms;
use crate::run::{RECOVERY_TIMEOUT, Run};
use crate::site::Site;
use crate::world::Simulator;
use hearth_api::Request;
use hearth_controller::ClusterState;
use hearth_types::{GroupSpec, NodeName, ResourceId};
use std::collections::BTreeSet;
use std::time::Duration;

/// The time for which the cluster must stay healthy to count as recovered.
const MIN_HEALTHY_DURATION: Duration = ms(1_500);

/// The number of 100 ms recovery steps before the simulated operator may run `confirm-off`. The delay lets the checkers
/// evaluate the automatic failover first.
const UNATTENDED_STEPS: usize = 50;

/// Repairs every fault, and waits for the cluster to recover. On a timeout, the error describes the recovery condition
/// that is still unmet.
pub(crate) fn repair_and_await_recovery(
    world: &mut Simulator,
    lost: &[usize],
    quiet: Option<Duration>,
) -> Result<(), String> {
    repair_all_faults(world, lost);

    let end = world.site.now + RECOVERY_TIMEOUT;
    let (mut step, mut healthy_since) = (0, None);
    while world.site.now < end {
        world.run(ms(100));
        step += 1;

        for node in world.site.final_nodes().into_iter().filter(|node| !lost.contains(node)) {
            // Restart a daemon whose orderly stop has only finished now.
            if world.site.hosts[node].halted {
                world.start_daemon(node);
            }
        }
        if step % 10 == 3 {
            node_list::complete_node_list_change(world, step / 10);
        }

        if recovery_blocker(&world.site).is_none() {
            let since = *healthy_since.get_or_insert(world.site.now);
            let stable_for = world.site.now.since(since);
            let quiet_for = world.site.now.since(world.last_activity_at);
            // A node with a longer deadtime is the last to notice that another node is lost.
            let extra_deadtime = world.site.longest_deadtime.saturating_sub(world.site.layout.timing.deadtime);
            let has_been_quiet = quiet.is_some_and(|quiet| stable_for.min(quiet_for) >= quiet + extra_deadtime);
            if stable_for >= MIN_HEALTHY_DURATION + extra_deadtime || has_been_quiet {
                return Ok(());
            }
            continue;
        }
        healthy_since = None;

        if step % 10 == 5 {
            stop_unrecorded_resources(world);
            rebuild_abandoned_copies(world);
        }
        if step % 10 == 7 && step > UNATTENDED_STEPS {
            confirm_lost_nodes_off(world, lost, step / 10);
            restart_former_members(world);
        }

        let node = step / 10 % world.site.hosts.len();
        if step % 10 == 0 {
            clear_failed_agents(world, node);
            end_standby(world, node);
            match world.site.layout.uses_hearth_apply {
                true if step > UNATTENDED_STEPS => reapply_configuration(world, node),
                true => {}
                false => reload_changed_files(world, node),
            }
        }
    }
    Err(recovery_blocker(&world.site).unwrap_or_else(|| "the cluster was healthy only briefly".to_owned()))
}

/// Runs `hearth rebuild` on each node that asks for it, but only if a promotion was forced.
fn rebuild_abandoned_copies(world: &mut Simulator) {
    for node in 0..world.site.servers.len() {
        let needs_rebuild = world.site.servers[node].driver.rebuild_source(&world.site.layout).is_some();
        if needs_rebuild && world.site.was_promotion_forced() {
            world.act(&Act::Feature(node, FeatureAct::Rebuild));
        }
    }
}

/// Restarts a daemon without `--adopt` if its node was a member without a vote and has lost its state. Such a node cannot
/// tell that it must not adopt anything.
fn restart_former_members(world: &mut Simulator) {
    for node in world.site.nodes() {
        let (host, name) = (&world.site.hosts[node], &world.site.layout.names[node]);
        let has_no_state = host.controller.as_ref().is_some_and(|controller| controller.cluster_state().is_none());
        let mut states = world.site.hosts.iter().filter_map(|host| host.controller.as_ref()?.cluster_state());
        let was_non_voter = |state: &ClusterState| {
            state.nodes.get(name).is_some_and(|node| node.generation.0 > 0)
                && state.voters.iter().all(|voter| voter.name != *name)
        };
        if world.site.excuses.state_was_lost && host.adopts && has_no_state && states.any(was_non_voter) {
            world.site.hosts[node].adopts = false;
            world.act(&Act::Kill(node));
            world.act(&Act::Start(node));
        }
    }
}

/// Runs `hearth clear` on `node` for each resource whose agent has failed or lied, and that the cluster counts as failed.
fn clear_failed_agents(world: &mut Simulator, node: usize) {
    let site = &world.site;
    let Some(state) = site.hosts[node].controller.as_ref().and_then(|controller| controller.cluster_state()) else {
        return;
    };
    let failed = state.failures.keys().map(|(resource, ..)| resource);
    let is_faulty = |id: &&ResourceId| site.failed_agents.contains(*id) || site.excuses.may_be_misreported(id);
    let faulty: BTreeSet<ResourceId> = failed.filter(is_faulty).cloned().collect();
    for resource in faulty {
        world.site.cleared_at = Some(world.site.now);
        world.request(node, Request::Clear { resource: Some(resource.to_string()) });
    }
}

/// Runs `hearth reload` on `node` if the groups in its files differ from those in the cluster state. This happens when
/// the files were edited while the cluster could not commit changes.
fn reload_changed_files(world: &mut Simulator, node: usize) {
    let host = &world.site.hosts[node];
    let state = host.controller.as_ref().and_then(|controller| controller.cluster_state());
    let ids = |groups: &[GroupSpec]| groups.iter().map(|group| group.id.clone()).collect::<Vec<_>>();
    if state.is_some_and(|state| ids(&state.model.groups) != ids(&host.config.resources.groups)) {
        world.act(&Act::Reload(node, host.variant));
    }
}

/// Runs `hearth apply` on `node` if the nodes have different files, or the cluster runs other resources than those in them.
fn reapply_configuration(world: &mut Simulator, node: usize) {
    let host = &world.site.hosts[node];
    let (local, agreed) = host.controller.as_ref().map(|controller| controller.resource_digests()).unwrap_or_default();
    let mut powered = world.site.hosts.iter().filter(|other| other.powered);
    if agreed.is_some_and(|agreed| agreed != local || powered.any(|other| other.variant != host.variant)) {
        world.act(&Act::Feature(node, FeatureAct::Apply(host.variant)));
    }
}

/// Runs `hearth node online` on `node` for each node that its status shows in standby.
fn end_standby(world: &mut Simulator, node: usize) {
    let state = world.site.hosts[node].controller.as_ref().and_then(|controller| controller.cluster_state());
    let names = state.into_iter().flat_map(|state| state.overrides.standby.keys());
    for target in names.filter_map(|name| world.site.layout.node(name.as_str())).collect::<Vec<_>>() {
        world.act(&Act::Feature(node, FeatureAct::NodeStandby(target, false)));
    }
}

/// Returns what still prevents the cluster from counting as recovered. This includes a slow write that began before the
/// disk was repaired.
fn recovery_blocker(site: &Site) -> Option<String> {
    let writing_node = || site.nodes().find(|node| site.hosts[*node].disk.is_writing);
    let problem = check::health_problem(site).or_else(|| check::unmet_obligation(site)).or_else(|| lagging_node(site));
    problem.or_else(|| writing_node().map(|node| format!("a write of {} is in progress", site.name(node))))
}

/// Describes a member that has not yet applied the log entry that admits it.
fn lagging_node(site: &Site) -> Option<String> {
    let state_of = |node: usize| site.hosts[node].controller.as_ref()?.cluster_state();
    let is_admitted_by = |node: usize, by: usize| state_of(by).map(|state| state.is_admitted(&site.layout.names[node]));
    let is_lagging = |node: &usize| {
        is_admitted_by(*node, *node) == Some(false) && site.nodes().any(|by| is_admitted_by(*node, by) == Some(true))
    };
    site.nodes().find(is_lagging).map(|node| format!("{} does not know that it has joined", site.name(node)))
}

/// Runs `hearth node confirm-off` for the lost nodes that the cluster is waiting for, on a different node every second.
/// The cluster waits if it has fence devices or no majority, if data needs proof, or if it knows neither what ran on a
/// lost node nor an address at which to probe it.
fn confirm_lost_nodes_off(world: &mut Simulator, lost: &[usize], second: usize) {
    let hosts = &world.site.hosts;
    let operator_node = second % hosts.len();
    let state = hosts[operator_node].controller.as_ref().and_then(|controller| controller.cluster_state());
    let cannot_probe = |node: usize| {
        let entry = state.and_then(|state| state.nodes.get(&world.site.layout.names[node]));
        !world.site.layout.ucast && entry.is_some_and(|entry| entry.unclean.is_some() && entry.identity.is_none())
    };
    let is_off = |node: &&usize| !hosts[**node].powered && hosts[**node].pending_resets == 0;
    let is_majority_lost =
        !world.site.is_pair() && !world.site.layout.without_majority && lost.len() * 2 >= hosts.len();
    let layout = &world.site.layout;
    let host = &hosts[operator_node];
    // Without a router, a node that has booted alone cannot tell whether its switch port is forwarding (R-MEM-12).
    let may_be_outdated = host.has_missed_writes || (!layout.default_router && host.last_packet_at <= host.started_at);
    let must_data_wait = world.site.is_pair()
        && (!layout.has_consent_for_data() || may_be_outdated)
        && layout.variants.iter().flatten().any(GroupSpec::holds_data);
    let needs_confirmation = |node: &usize| layout.stonith || is_majority_lost || must_data_wait || cannot_probe(*node);
    let unconfirmed: Vec<usize> = lost.iter().filter(is_off).copied().filter(needs_confirmation).collect();
    for node in unconfirmed {
        if world.site.hosts[operator_node].is_responsive() {
            world.act(&Act::ConfirmOff(operator_node, node));
        }
    }
}

/// Stops the resources that were started by hand, on every node on which no cluster state shows them.
fn stop_unrecorded_resources(world: &mut Simulator) {
    let now = world.site.now;
    let site = &mut world.site;
    for resource in site.excuses.started_by_hand.clone() {
        let is_recorded_on = |name: &NodeName| {
            let states = site.hosts.iter().filter_map(|host| host.controller.as_ref()?.cluster_state());
            states.into_iter().any(|state| state.active_flag(&resource, name).is_some())
        };
        let unknown: Vec<usize> = site.nodes().filter(|node| !is_recorded_on(&site.layout.names[*node])).collect();
        for node in unknown {
            site.hosts[node].kernel.remove(now, &resource);
        }
    }
}

/// Repairs all hardware, agents and files at once, and starts every node that is not `lost`.
fn repair_all_faults(world: &mut Simulator, lost: &[usize]) {
    world.add_to_timeline("everything heals");
    world.act(&Act::Heal);
    world.site.servers.iter_mut().for_each(|server| server.is_stalled = false);
    let variant = world.site.hosts.iter().map(|host| host.variant).max().unwrap_or(0);
    for node in world.site.nodes() {
        let host = &mut world.site.hosts[node];
        host.disk.mode = DiskMode::Fast;
        host.agents.failure_permille = 0;
        host.agents.faults.clear();
        host.pingable = true;
        host.programs.failing_checks.clear();
        (host.programs.provider, host.programs.hook) = Default::default();
        host.switch = SwitchMode::Works;
        host.slot.path = PathMode::Works;

        let wrong_key = std::mem::take(&mut host.wrong_key) || host.uses_wrong_key;
        for link in 0..world.site.layout.links.len() {
            world.act(&Act::Plug { node, link });
        }

        world.act(&Act::Duplicate(node, false));
        world.act(&Act::Resume(node));
        world.act(&Act::Thaw(node));
        let newest = world.site.newest_version();
        world.act(&Act::InstallPackage(node, newest));

        let is_old = world.site.hosts[node].config.cluster.wire_version < newest;
        if world.site.hosts[node].disk.failed || is_old || wrong_key {
            world.act(&Act::Kill(node));
        }

        if world.site.hosts[node].variant != variant && !world.site.layout.uses_hearth_apply {
            world.act(&Act::Reload(node, variant));
        }
        if lost.contains(&node) {
            world.act(&Act::PowerOff(node));
        } else if world.site.hosts[node].controller.is_none() {
            world.act(&Act::Start(node));
        }
    }
}

/// Returns true if a cluster of three or more nodes cannot recover, because the remaining voters that remember the
/// newest epoch are not a majority.
///
/// No node may decide on behalf of voters that are lost or have forgotten the epoch. A voter forgets by losing its
/// state, by a restore of an older copy, by having a duplicate, or by getting a package that cannot read its state.
pub(crate) fn is_unrecoverable(world: &Simulator, run: &Run) -> bool {
    let hosts = &world.site.hosts;
    let states = || hosts.iter().filter_map(|host| host.controller.as_ref()?.cluster_state());
    // An operator can continue without a majority that is off (R-PAIR-7).
    if world.site.is_pair() || world.site.layout.without_majority || run.lost_nodes.len() * 2 >= hosts.len() {
        return false;
    }

    let has_lost_state = world.site.excuses.state_was_lost || world.site.excuses.had_duplicate;
    let Some(newest) = states().max_by_key(|state| state.epoch.number) else { return has_lost_state };
    let remembers = |node: &usize| {
        let state = hosts[*node].controller.as_ref().and_then(|controller| controller.cluster_state());
        !run.lost_nodes.contains(node) && (!has_lost_state || state.is_some_and(|state| state.epoch == newest.epoch))
    };
    let voters = newest.voters.iter().filter_map(|voter| world.site.layout.node(voter.name.as_str()));
    voters.filter(remembers).count() * 2 <= newest.voters.len()
}
