//! Checks that `hearth move`, `hearth node standby` and `hearth stop --all` have had their effect when they report
//! success.

use super::obligations::is_cluster_stable;
use super::restart::is_sole_voter;
use super::{Checker, Observation, ViolationReporter};
use crate::layout::ms;
use crate::site::{OperatorCommand, Site};
use hearth_api::{Reply, Request};
use hearth_types::{EpochName, OpAction, ResourceSpec, Timestamp};
use std::collections::BTreeMap;
use std::time::Duration;

/// A start that was decided before `hearth stop --all` may still begin for this long.
const STOP_ALL_PROPAGATION_TIME: Duration = ms(300);

/// Tracks the operator commands whose effect must persist, such as a node standby.
#[derive(Clone, Debug, Default)]
pub struct CommandChecker {
    /// The time of the latest act, and whether the cluster was steady and undisturbed before it.
    latest_act: (Timestamp, bool),
    /// The nodes in standby, each with the time of the command, and the epoch and the node that confirmed it.
    standby_nodes: BTreeMap<usize, (Timestamp, EpochName, usize)>,
    /// For each node, the time of the latest `hearth node online` that has ended a standby, and the node that confirmed it
    /// if that node was running alone.
    set_online_at: BTreeMap<usize, (Timestamp, Option<usize>)>,
    /// For each node, the time at which a daemon last undid its drain. That counts like `hearth node online`.
    undone_at: BTreeMap<usize, Timestamp>,
}

impl Checker for CommandChecker {
    fn name(&self) -> &'static str {
        "commands"
    }

    fn observe(&mut self, site: &Site, observation: &Observation<'_>, reporter: &mut ViolationReporter<'_>) {
        match observation {
            Observation::Act(_) => {
                let was_undisturbed = site.now.since(self.latest_act.0) > ms(2500) && is_cluster_stable(site);
                self.latest_act = (site.now, was_undisturbed);
            }
            Observation::Answered { token, reply: Reply::Done { notes, text, .. } } => {
                if let Some(command) = site.commands.get(token) {
                    if let Some(target) = standby_target(site, command, false).filter(|_| !text.starts_with("Nothing"))
                    {
                        let lone_origin = Some(command.node).filter(|node| is_sole_voter(site, *node));
                        self.set_online_at.insert(target, (command.at, lone_origin));
                    }
                    self.check_success(site, command, notes.is_empty(), reporter);
                }
            }
            Observation::Event { event, .. } if event.name == "change-reverted" => {
                self.undone_at.extend(site.layout.node(&event.subject).map(|target| (target, site.now)));
            }
            Observation::OpStarted { node, action: OpAction::Start, spec } => {
                self.check_start(site, *node, spec, reporter)
            }
            _ => {}
        }
    }

    /// Checks that no node has returned to standby after `hearth node online`, unless an operator requested it again.
    fn finish(&mut self, site: &Site, reporter: &mut ViolationReporter<'_>) {
        let has_wrong_clock = site.hosts.iter().any(|host| host.clock.wall_step_ms != 0);
        if site.excuses.state_was_lost || site.excuses.had_duplicate || has_wrong_clock {
            return;
        }

        // A command from one side of a split reaches the other side only if its node returns.
        let is_known = |lone_origin: &Option<usize>| lone_origin.is_none_or(|node| site.hosts[node].powered);
        for (target, (since, _)) in self.set_online_at.iter().filter(|(_, (_, origin))| is_known(origin)) {
            let begins_standby = |command: &OperatorCommand| {
                standby_target(site, command, true) == Some(*target) && (command.at >= *since || !command.done)
            };
            let mut states = site.hosts.iter().filter_map(|host| host.controller.as_ref()?.cluster_state());
            let is_standby = states.any(|state| state.overrides.standby.contains_key(&site.layout.names[*target]));
            if is_standby && !site.commands.values().any(begins_standby) {
                reporter.report(format!("online: {} is in standby again", site.name(*target)));
            }
        }
    }
}

/// Returns the node that a command puts into standby, or sets online if `begins` is false.
fn standby_target(site: &Site, command: &OperatorCommand, begins: bool) -> Option<usize> {
    match &command.request {
        Request::NodeStandby { node, on, .. } if *on == begins => site.layout.node(node.as_deref()?),
        _ => None,
    }
}

impl CommandChecker {
    /// Returns true if no fault or command has followed `command`, and the cluster was stable when it was given.
    fn is_undisturbed(&self, command: &OperatorCommand) -> bool {
        self.latest_act == (command.at, true)
    }

    fn check_success(
        &mut self,
        site: &Site,
        command: &OperatorCommand,
        is_complete: bool,
        reporter: &mut ViolationReporter<'_>,
    ) {
        let node = |name: &Option<String>| site.layout.node(name.as_deref()?);
        let state = site.hosts[command.node].controller.as_ref().and_then(|controller| controller.cluster_state());
        let Some(state) = state else { return };
        let is_reliable = |spec: &&ResourceSpec| !site.excuses.may_be_misreported(&spec.id);
        let resources = || state.model.resources().filter(|(group, _)| site.is_managed(state, group));
        let running_on = |node: usize| {
            resources().map(|(_, spec)| spec).filter(is_reliable).find(|spec| site.is_running(node, spec))
        };

        match &command.request {
            Request::Move { name: Some(name), to, wait: true, .. } if self.is_undisturbed(command) => {
                let (Some(to), Some(group)) = (node(to), state.model.group(&name.as_str().into())) else { return };
                if group.resources.iter().take(1).filter(is_reliable).any(|spec| !site.is_running(to, spec)) {
                    reporter.report(format!("move: the command has succeeded, but {name} is not on {}", site.name(to)));
                }
            }
            Request::NodeStandby { node: target, on: true, wait: true, .. } => {
                let Some(target) = node(target) else { return };
                // Commands that overlap may take effect in either order. This one came last if it is still in effect.
                if state.overrides.standby.contains_key(&site.layout.names[target]) {
                    self.set_online_at.remove(&target);
                }
                let overlapping = site
                    .commands
                    .values()
                    .filter(|other| !other.done && standby_target(site, other, false) == Some(target));
                let since = overlapping.map(|other| other.at).fold(command.at, Timestamp::min);
                self.standby_nodes.insert(target, (since, state.epoch.clone(), command.node));
                if let Some(spec) = running_on(target).filter(|_| self.is_undisturbed(command)) {
                    reporter.report(format!(
                        "standby: the command has succeeded, but {} runs {}",
                        site.name(target),
                        spec.id
                    ));
                }
            }
            Request::StopAll if is_complete && self.is_undisturbed(command) => {
                if let Some(spec) = site.nodes().find_map(running_on) {
                    reporter.report(format!("stop --all: the command has succeeded, but {} is running", spec.id));
                }
            }
            _ => {}
        }
    }

    fn check_start(&mut self, site: &Site, node: usize, spec: &ResourceSpec, reporter: &mut ViolationReporter<'_>) {
        let name = site.name(node);
        let stop_all = site.commands.values().rev().find(|command| command.request == Request::StopAll);
        let has_spread = |command: &OperatorCommand| site.now.since(command.at) > STOP_ALL_PROPAGATION_TIME;
        let is_in_effect = |command: &OperatorCommand| {
            self.is_undisturbed(command) && has_spread(command) && site.is_shutting_down(command.node)
        };
        if stop_all.is_some_and(is_in_effect) {
            reporter.report(format!("stop --all: {name} starts {}", spec.id));
        }

        let Some((since, epoch, origin)) = self.standby_nodes.get(&node) else { return };
        let ends_standby = |command: &OperatorCommand| {
            standby_target(site, command, false) == Some(node) && (command.at >= *since || !command.done)
        };
        let has_ended = site.commands.values().any(ends_standby) || self.undone_at.get(&node) >= Some(since);
        if has_ended || site.excuses.state_was_lost || site.excuses.had_duplicate {
            return;
        }

        let Some(state) = site.hosts[node].controller.as_ref().and_then(|controller| controller.cluster_state()) else {
            return;
        };
        // A node whose epoch has diverged learns about the standby only when the node that confirmed the command has
        // rejoined. A start that was assigned before the rejoin may therefore still begin.
        let has_rejoined = state.nodes.get(&site.layout.names[*origin]).is_some_and(|entry| entry.has_probed);
        let is_draining = node != *origin && state.overrides.standby.contains_key(&site.layout.names[node]);
        if state.descends_from(epoch) || (state.epoch.number > epoch.number && has_rejoined && !is_draining) {
            reporter.report(format!("standby: {name} starts {}", spec.id));
        }
    }
}
