//! The obligations that a node has with or without a quorum: required checks, hooks and anycast addresses.

use super::{Open, is_sound};
use crate::layout::ms;
use crate::site::Site;
use hearth_config::Config;
use hearth_controller::{Controller, HookState};
use hearth_types::GroupSpec;
use std::time::Duration;

/// Two failed runs of a check, a start in progress, and the stops of a group.
const STOPPED_WITHIN: Duration = ms(2000);
/// Two runs of a check, and a poll of the driver.
const ANYCAST_WITHIN: Duration = ms(800);
/// A recurring monitor that finds a dead resource, and the slow calls that are queued.
const CALLED_WITHIN: Duration = ms(4000);

pub(super) fn check(site: &Site, node: usize, open: &mut Open) {
    let (machine, name) = (&site.machines[node], site.name(node));
    if machine.halted && machine.powered {
        if machine.kernel.anycast.values().any(|expires| *expires > site.now) {
            open.push((format!("anycast: {name} has stopped, and still has an address"), Duration::ZERO));
        }
        return;
    }
    let Some(controller) = machine.controller.as_ref().filter(|_| machine.awake()) else { return };
    if site.layout.witness == Some(node) || site.is_leaving(node) {
        return;
    }
    check_anycast(site, node, controller, open);

    // While the cluster runs other files than this node, the node obeys the checks of those.
    let (own, agreed) = controller.resource_files();
    if !is_sound(site, node) || agreed != Some(own) {
        return;
    }
    let config = controller.config();
    for group in config.resources.groups.iter().filter(|it| !it.resources.iter().any(|it| site.excuse.misleads(&it.id)))
    {
        if !site.passes_needs(node, &group.id) && group.resources.iter().any(|spec| machine.kernel.runs(&spec.id)) {
            open.push((format!("needs: {name} runs {}, although its check fails", group.id), STOPPED_WITHIN));
        }
        check_hooks(site, node, config, group, open);
    }
}

fn check_anycast(site: &Site, node: usize, controller: &Controller, open: &mut Open) {
    let machine = &site.machines[node];
    for line in &controller.config().addressing.anycast {
        let passes = line.checks.iter().all(|check| !machine.programs.failing_checks.contains_key(&check.attribute));
        let is_wanted = passes && !site.is_in_standby(node, node);
        let ip = line.addresses[0].ip;
        if machine.kernel.anycast.get(&ip).is_some_and(|expires| *expires > site.now) != is_wanted {
            let wrong = if is_wanted { "lacks" } else { "must withdraw" };
            open.push((format!("anycast: {} {wrong} {ip}", site.name(node)), ANYCAST_WITHIN));
        }
    }
}

fn check_hooks(site: &Site, node: usize, config: &Config, group: &GroupSpec, open: &mut Open) {
    let (machine, name) = (&site.machines[node], site.name(node));
    let Some(hooks) = config.hooks.get(&group.id) else { return };
    let running = group.resources.iter().filter(|spec| machine.kernel.runs(&spec.id)).count();
    // After a failed stop, the daemon must assume that the resource is still running.
    if group.resources.iter().any(|spec| machine.agents.failed_stops.contains(&spec.id)) {
        return;
    }
    let is_fit = site.passes_needs(node, &group.id) && machine.carrier[0];
    let allowed: &[HookState] = match running {
        0 if !is_fit => &[HookState::Fault],
        // A link that has flapped counts as down for a while longer.
        0 if machine.flaps > 0 => &[HookState::Backup, HookState::Fault],
        0 => &[HookState::Backup],
        _ if running == group.resources.len() => &[HookState::Master],
        _ => return,
    };

    for hook in hooks {
        let is_right = match machine.programs.hook_states.get(&(hook.program.clone(), group.id.to_string())) {
            // A failed call is repeated only after long pauses.
            Some(told) => told.is_none_or(|state| allowed.contains(&state)),
            // The other cluster manager has called it.
            None => machine.adopts,
        };
        if !is_right {
            open.push((
                format!("hooks: {} on {name} was not called with {}", hook.program, allowed[0].as_str()),
                CALLED_WITHIN,
            ));
        }
    }
    for ((program, _), told) in machine.programs.hook_states.iter().filter(|((_, it), _)| it == group.id.as_str()) {
        let is_removed = hooks.iter().all(|hook| hook.program != *program);
        if is_removed && running == 0 && told.is_some_and(|state| state != HookState::Stop) {
            open.push((format!("hooks: the removed {program} on {name} was not called with STOP"), CALLED_WITHIN));
        }
    }
}
