//! The obligations that a node has with or without a quorum: required checks, hooks and anycast addresses.

use super::{OpenObligations, is_node_healthy};
use crate::layout::ms;
use crate::site::Site;
use hearth_config::Config;
use hearth_controller::{Controller, HookState};
use hearth_types::GroupSpec;
use std::time::Duration;

/// The time within which a group must stop after its required check begins to fail. It covers two failed checks, a
/// start in progress, and the stops of the members.
const FAILED_CHECK_STOP_TIMEOUT: Duration = ms(2000);
/// The time within which an anycast address must be added or withdrawn. It covers two runs of its check and one poll of
/// the driver.
const ANYCAST_UPDATE_TIMEOUT: Duration = ms(800);
/// The time within which a hook must be called. It covers a recurring monitor that detects a dead resource, and any
/// slow hook calls in the queue.
const HOOK_CALL_TIMEOUT: Duration = ms(4000);

pub(super) fn check_node_obligations(site: &Site, node: usize, open: &mut OpenObligations) {
    let (host, name) = (&site.hosts[node], site.name(node));
    if host.halted && host.powered {
        if host.kernel.anycast.values().any(|expires| *expires > site.now) {
            open.push((format!("anycast: {name} has stopped, and still has an address"), Duration::ZERO));
        }
        return;
    }

    let Some(controller) = host.controller.as_ref().filter(|_| host.is_responsive()) else { return };
    if site.layout.witness == Some(node) || site.is_shutting_down(node) {
        return;
    }
    check_anycast(site, node, controller, open);

    // While the cluster uses other files than this node, the node obeys the checks in the cluster's files.
    let (local, agreed) = controller.resource_digests();
    if !is_node_healthy(site, node) || agreed != Some(local) {
        return;
    }
    let config = controller.config();
    let is_reliable =
        |group: &&GroupSpec| !group.resources.iter().any(|spec| site.excuses.may_be_misreported(&spec.id));
    for group in config.resources.groups.iter().filter(is_reliable) {
        let runs_member = group.resources.iter().any(|spec| host.kernel.is_running(&spec.id));
        if !site.passes_needs(node, &group.id) && runs_member {
            open.push((
                format!("needs: {name} runs {}, although its check fails", group.id),
                FAILED_CHECK_STOP_TIMEOUT,
            ));
        }
        check_hooks(site, node, config, group, open);
    }
}

fn check_anycast(site: &Site, node: usize, controller: &Controller, open: &mut OpenObligations) {
    let host = &site.hosts[node];
    for line in &controller.config().addressing.anycast {
        let passes = line.checks.iter().all(|check| !host.programs.failing_checks.contains_key(&check.attribute));
        let is_wanted = passes && !site.is_in_standby(node, node);
        let ip = line.addresses[0].ip;
        if host.kernel.anycast.get(&ip).is_some_and(|expires| *expires > site.now) != is_wanted {
            let problem = if is_wanted { "lacks" } else { "must withdraw" };
            open.push((format!("anycast: {} {problem} {ip}", site.name(node)), ANYCAST_UPDATE_TIMEOUT));
        }
    }
}

fn check_hooks(site: &Site, node: usize, config: &Config, group: &GroupSpec, open: &mut OpenObligations) {
    let (host, name) = (&site.hosts[node], site.name(node));
    let Some(hooks) = config.hooks.get(&group.id) else { return };
    let running = group.resources.iter().filter(|spec| host.kernel.is_running(&spec.id)).count();
    // After a failed stop, the daemon must assume that the resource is still running.
    if group.resources.iter().any(|spec| host.agents.failed_stops.contains(&spec.id)) {
        return;
    }

    let can_host = site.passes_needs(node, &group.id) && host.carrier[0];
    let allowed: &[HookState] = match running {
        0 if !can_host => &[HookState::Fault],
        // A link that has flapped counts as down for a while longer.
        0 if host.carrier_flaps > 0 => &[HookState::Backup, HookState::Fault],
        0 => &[HookState::Backup],
        _ if running == group.resources.len() => &[HookState::Master],
        _ => return,
    };

    for hook in hooks {
        let is_right = match host.programs.hook_states.get(&(hook.program.clone(), group.id.to_string())) {
            // A failed call is repeated only after long pauses.
            Some(last_call) => last_call.is_none_or(|state| allowed.contains(&state)),
            // With adoption, the previous cluster manager has already called the hook.
            None => host.had_other_manager,
        };
        if !is_right {
            open.push((
                format!("hooks: {} on {name} was not called with {}", hook.program, allowed[0].as_str()),
                HOOK_CALL_TIMEOUT,
            ));
        }
    }

    for ((program, _), last_call) in
        host.programs.hook_states.iter().filter(|((_, group_name), _)| group_name == group.id.as_str())
    {
        let is_removed = hooks.iter().all(|hook| hook.program != *program);
        if is_removed && running == 0 && last_call.is_some_and(|state| state != HookState::Stop) {
            open.push((format!("hooks: the removed {program} on {name} was not called with STOP"), HOOK_CALL_TIMEOUT));
        }
    }
}
