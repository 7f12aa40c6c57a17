//! Every fault is repaired, and the cluster must then recover. An operator does only what the manual asks for: `hearth clear`
//! for an agent that has really failed, `hearth reload` or `apply` for files that were changed, `node online` after a standby, and
//! `confirm-off` for a node that stays off.

use crate::act::{Act, FeatureAct, SwitchMode};
use crate::check;
use crate::disk::DiskMode;
use crate::faults::lists;
use crate::layout::ms;
use crate::shared::PathMode;
use crate::site::Site;
use crate::swarm::{HEALED_WITHIN, Run};
use crate::world::World;
use hearth_control::Request;
use hearth_types::{GroupSpec, NodeName, ResourceId};
use hearth_wire::NEWEST_VERSION;
use std::collections::BTreeSet;
use std::time::Duration;

/// For how long that must hold before it is believed.
const HOLDS_FOR: Duration = ms(1_500);

/// The operator confirms no node off during this many steps of 100 ms, so that the checkers judge the automatic failover.
const UNATTENDED_STEPS: usize = 50;

/// Repairs every fault, and waits for the cluster to recover. The error is the obligation that is still open.
pub(crate) fn heal(world: &mut World, lost: &[usize], quiet: Option<Duration>) -> Result<(), String> {
    repair(world, lost);
    let end = world.site.now + HEALED_WITHIN;
    let (mut round, mut well_since) = (0, None);
    while world.site.now < end {
        world.run(ms(100));
        round += 1;
        for node in world.site.all().into_iter().filter(|node| !lost.contains(node)) {
            // An orderly stop that was ordered before ends now.
            if world.site.machines[node].halted {
                world.start(node);
            }
        }
        if round % 10 == 3 {
            lists::see_to(world, round / 10);
        }
        if pending(&world.site).is_none() {
            let since = *well_since.get_or_insert(world.site.now);
            let (held, still) = (world.site.now.since(since), world.site.now.since(world.stirred_at));
            // A node with a longer deadtime is the last to notice that another node is lost.
            let longer = world.site.longest_deadtime.saturating_sub(world.site.layout.timing.deadtime);
            if held >= HOLDS_FOR + longer || quiet.is_some_and(|quiet| held.min(still) >= quiet + longer) {
                return Ok(());
            }
            continue;
        }
        well_since = None;
        if round % 10 == 5 {
            end_what_nobody_knows(world);
        }
        if round % 10 == 7 && round > UNATTENDED_STEPS {
            say_who_is_off(world, lost, round / 10);
        }
        let node = round / 10 % world.site.machines.len();
        if round % 10 == 0 {
            clear_failed_agents(world, node);
            end_standby(world, node);
            match world.site.layout.applies {
                true if round > UNATTENDED_STEPS => apply_again(world, node),
                true => {}
                false => reload_changed_files(world, node),
            }
        }
    }
    Err(pending(&world.site).unwrap_or_else(|| "it was well only for a moment".to_owned()))
}

/// Runs `hearth clear` on `node` for each resource whose agent has failed or lied, and that the cluster counts as failed.
fn clear_failed_agents(world: &mut World, node: usize) {
    let site = &world.site;
    let Some(record) = site.machines[node].controller.as_ref().and_then(|it| it.record()) else { return };
    let failed = record.failures.keys().map(|(resource, ..)| resource);
    let is_faulty = |id: &&ResourceId| site.failed_agents.contains(*id) || site.excuse.misleads(id);
    let faulty: BTreeSet<ResourceId> = failed.filter(is_faulty).cloned().collect();
    for resource in faulty {
        world.site.cleared_at = Some(world.site.now);
        world.request(node, Request::Clear { resource: Some(resource.to_string()) });
    }
}

/// Runs `hearth reload` on `node` if its files were changed while the cluster could not accept that.
fn reload_changed_files(world: &mut World, node: usize) {
    let machine = &world.site.machines[node];
    let record = machine.controller.as_ref().and_then(|it| it.record());
    let ids = |groups: &[GroupSpec]| groups.iter().map(|group| group.id.clone()).collect::<Vec<_>>();
    if record.is_some_and(|record| ids(&record.model.groups) != ids(&machine.config.resources.groups)) {
        world.act(&Act::Reload(node, machine.variant));
    }
}

/// Runs `hearth apply` on `node` if the nodes have different files, or the cluster runs other resources than those in them.
fn apply_again(world: &mut World, node: usize) {
    let machine = &world.site.machines[node];
    let (own, agreed) = machine.controller.as_ref().map(|it| it.resource_files()).unwrap_or_default();
    let mut powered = world.site.machines.iter().filter(|it| it.powered);
    if agreed.is_some_and(|agreed| agreed != own || powered.any(|other| other.variant != machine.variant)) {
        world.act(&Act::Feature(node, FeatureAct::Apply(machine.variant)));
    }
}

/// Runs `hearth node online` on `node` for each node that its status shows in standby.
fn end_standby(world: &mut World, node: usize) {
    let record = world.site.machines[node].controller.as_ref().and_then(|it| it.record());
    let names = record.into_iter().flat_map(|record| record.overrides.standby.keys());
    for target in names.filter_map(|name| world.site.layout.node(name.as_str())).collect::<Vec<_>>() {
        world.act(&Act::Feature(node, FeatureAct::NodeStandby(target, false)));
    }
}

/// What is still to be done; a disk that hung ends what it has begun in its own time.
fn pending(site: &Site) -> Option<String> {
    let writes = || site.nodes().find(|node| site.machines[*node].disk.writing);
    let open = check::unwell(site).or_else(|| check::unmet_obligation(site));
    open.or_else(|| writes().map(|node| format!("a write of {} is under way", site.name(node))))
}

/// A person who stands before machines that are off says so where fence devices are waited for, or where a node neither
/// remembers what ran there nor knows an address at which to ask: on one node after the other, every second.
fn say_who_is_off(world: &mut World, lost: &[usize], turn: usize) {
    let machines = &world.site.machines;
    let on = turn % machines.len();
    let record = machines[on].controller.as_ref().and_then(|it| it.record());
    let cannot_ask = |node: usize| {
        let known = record.and_then(|record| record.nodes.get(&world.site.layout.names[node]));
        !world.site.layout.ucast && known.is_some_and(|known| known.unclean.is_some() && known.identity.is_none())
    };
    let off = |node: &&usize| !machines[**node].powered && machines[**node].switching == 0;
    let waited_for = |node: &usize| world.site.layout.stonith || cannot_ask(*node);
    let off: Vec<usize> = lost.iter().filter(off).copied().filter(waited_for).collect();
    for node in off {
        if world.site.machines[on].awake() {
            world.act(&Act::ConfirmOff(on, node));
        }
    }
}

/// A person ends by hand what was started by hand, or what an agent denied: no node has it on record where it runs.
fn end_what_nobody_knows(world: &mut World) {
    let now = world.site.now;
    let site = &mut world.site;
    for resource in site.excuse.resources.clone() {
        let wants = |name: &NodeName| {
            let records = site.machines.iter().filter_map(|machine| machine.controller.as_ref()?.record());
            records.into_iter().any(|record| record.flag(&resource, name).is_some())
        };
        let unknown: Vec<usize> = site.nodes().filter(|node| !wants(&site.layout.names[*node])).collect();
        for node in unknown {
            site.machines[node].kernel.remove(now, &resource);
        }
    }
}

/// What a person mends at once.
fn repair(world: &mut World, lost: &[usize]) {
    world.tell("everything heals");
    world.act(&Act::Heal);
    let variant = world.site.machines.iter().map(|machine| machine.variant).max().unwrap_or(0);
    for node in world.site.nodes() {
        let machine = &mut world.site.machines[node];
        machine.disk.mode = DiskMode::Fast;
        machine.agents.trouble = 0;
        machine.agents.flaws.clear();
        machine.pingable = true;
        machine.programs.failing_checks.clear();
        (machine.programs.provider, machine.programs.hook) = Default::default();
        machine.switch = SwitchMode::Works;
        machine.slot.path = PathMode::Works;
        let wrong_key = std::mem::take(&mut machine.wrong_key) || machine.key_in_use;
        for link in 0..world.site.layout.links.len() {
            world.act(&Act::Plug { node, link });
        }
        world.act(&Act::Clone(node, false));
        world.act(&Act::Resume(node));
        world.act(&Act::Thaw(node));
        world.act(&Act::Package(node, NEWEST_VERSION));
        let is_old = world.site.machines[node].config.cluster.wire_version < NEWEST_VERSION;
        if world.site.machines[node].disk.failed || is_old || wrong_key {
            world.act(&Act::Kill(node));
        }
        if world.site.machines[node].variant != variant && !world.site.layout.applies {
            world.act(&Act::Reload(node, variant));
        }
        if lost.contains(&node) {
            world.act(&Act::PowerOff(node));
        } else if world.site.machines[node].controller.is_none() {
            world.act(&Act::Start(node));
        }
    }
}

/// More than two can be beyond help: the voters of the newest epoch that are left, and remember it, are no majority, and
/// nobody may decide for those that are lost or forgot (by losing their state, by an older copy of it or one that ran beside it,
/// or with a program that cannot read it).
pub(crate) fn beyond_help(world: &World, run: &Run) -> bool {
    let machines = &world.site.machines;
    let records = || machines.iter().filter_map(|machine| machine.controller.as_ref()?.record());
    if world.site.is_pair() {
        return false;
    }
    let forgets = world.site.excuse.forgot || world.site.excuse.cloned;
    let Some(newest) = records().max_by_key(|record| record.epoch.number) else { return forgets };
    let remembers = |node: &usize| {
        let record = machines[*node].controller.as_ref().and_then(|controller| controller.record());
        !run.lost.contains(node) && (!forgets || record.is_some_and(|record| record.epoch == newest.epoch))
    };
    let voters = newest.voters.iter().filter_map(|voter| world.site.layout.node(voter.name.as_str()));
    voters.filter(remembers).count() * 2 <= newest.voters.len()
}
