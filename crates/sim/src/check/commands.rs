//! A command that reports success has had its effect: `hearth move`, `hearth node standby` and `hearth stop --all`.

use super::obligations::is_steady;
use super::{Blame, Checker, Seen};
use crate::layout::ms;
use crate::site::{Order, Site};
use hearth_control::{Reply, Request};
use hearth_types::{EpochName, OpAction, ResourceSpec, Timestamp};
use std::collections::BTreeMap;
use std::time::Duration;

/// A start that was decided before `hearth stop --all` may still begin for this long.
const STOP_SPREADS_WITHIN: Duration = ms(300);

/// Follows the commands that are in effect.
#[derive(Clone, Debug, Default)]
pub struct Commands {
    /// The time of the latest act, and whether the cluster was steady and had been left alone before it.
    latest_act: (Timestamp, bool),
    /// The nodes in standby, each with the time of the command, and the epoch and the node that confirmed it.
    standby: BTreeMap<usize, (Timestamp, EpochName, usize)>,
    /// For each node, the time of the latest `hearth node online` that has ended a standby.
    online: BTreeMap<usize, Timestamp>,
}

impl Checker for Commands {
    fn name(&self) -> &'static str {
        "commands"
    }

    fn see(&mut self, site: &Site, seen: &Seen<'_>, blame: &mut Blame<'_>) {
        match seen {
            Seen::Act(_) => {
                self.latest_act = (site.now, site.now.since(self.latest_act.0) > ms(2500) && is_steady(site))
            }
            Seen::Answered { token, reply: Reply::Done { notes, text, .. } } => {
                if let Some(order) = site.orders.get(token) {
                    if let Some(target) = standby_target(site, order, false).filter(|_| !text.starts_with("Nothing")) {
                        self.online.insert(target, order.at);
                    }
                    self.check_success(site, order, notes.is_empty(), blame);
                }
            }
            Seen::OpStarted { node, action: OpAction::Start, spec } => self.check_start(site, *node, spec, blame),
            _ => {}
        }
    }

    /// Requires that no standby has come back after it was ended.
    fn end(&mut self, site: &Site, blame: &mut Blame<'_>) {
        let has_wrong_clock = site.machines.iter().any(|machine| machine.clock.wall_step_ms != 0);
        if site.excuse.forgot || site.excuse.cloned || has_wrong_clock {
            return;
        }
        for (target, since) in &self.online {
            let begins_it =
                |it: &Order| standby_target(site, it, true) == Some(*target) && (it.at >= *since || !it.done);
            let mut records = site.machines.iter().filter_map(|machine| machine.controller.as_ref()?.record());
            let is_standby = records.any(|record| record.overrides.standby.contains_key(&site.layout.names[*target]));
            if is_standby && !site.orders.values().any(begins_it) {
                blame.that(format!("online: {} is in standby again", site.name(*target)));
            }
        }
    }
}

/// Returns the node that a command puts into standby, or sets online if `begins` is false.
fn standby_target(site: &Site, order: &Order, begins: bool) -> Option<usize> {
    match &order.request {
        Request::NodeStandby { node, on, .. } if *on == begins => site.layout.node(node.as_deref()?),
        _ => None,
    }
}

impl Commands {
    /// Returns true if a command was the latest act, in a steady cluster.
    fn is_undisturbed(&self, order: &Order) -> bool {
        self.latest_act == (order.at, true)
    }

    fn check_success(&mut self, site: &Site, order: &Order, is_complete: bool, blame: &mut Blame<'_>) {
        let node = |name: &Option<String>| site.layout.node(name.as_deref()?);
        let record = site.machines[order.node].controller.as_ref().and_then(|it| it.record());
        let Some(record) = record else { return };
        let is_reliable = |spec: &&ResourceSpec| !site.excuse.misleads(&spec.id);
        let resources = || record.model.resources().filter(|(group, _)| site.is_managed(record, group));
        let running_on =
            |node: usize| resources().map(|(_, spec)| spec).filter(is_reliable).find(|it| site.runs(node, it));

        match &order.request {
            Request::Move { name: Some(name), to, wait: true, .. } if self.is_undisturbed(order) => {
                let (Some(to), Some(group)) = (node(to), record.model.group(&name.as_str().into())) else { return };
                if group.resources.iter().take(1).filter(is_reliable).any(|spec| !site.runs(to, spec)) {
                    blame.that(format!("move: the command has succeeded, but {name} is not on {}", site.name(to)));
                }
            }
            Request::NodeStandby { node: target, on: true, wait: true, .. } => {
                let Some(target) = node(target) else { return };
                self.standby.insert(target, (order.at, record.epoch.clone(), order.node));
                if let Some(spec) = running_on(target).filter(|_| self.is_undisturbed(order)) {
                    blame.that(format!(
                        "standby: the command has succeeded, but {} runs {}",
                        site.name(target),
                        spec.id
                    ));
                }
            }
            Request::StopAll if is_complete && self.is_undisturbed(order) => {
                if let Some(spec) = site.nodes().find_map(running_on) {
                    blame.that(format!("stop --all: the command has succeeded, but {} is running", spec.id));
                }
            }
            _ => {}
        }
    }

    fn check_start(&mut self, site: &Site, node: usize, spec: &ResourceSpec, blame: &mut Blame<'_>) {
        let name = site.name(node);
        let stop_all = site.orders.values().rev().find(|order| order.request == Request::StopAll);
        let has_spread = |order: &Order| site.now.since(order.at) > STOP_SPREADS_WITHIN;
        if stop_all.is_some_and(|it| self.is_undisturbed(it) && has_spread(it) && site.is_leaving(it.node)) {
            blame.that(format!("stop --all: {name} starts {}", spec.id));
        }

        let Some((since, epoch, origin)) = self.standby.get(&node) else { return };
        let ends_it = |it: &Order| standby_target(site, it, false) == Some(node) && (it.at >= *since || !it.done);
        if site.orders.values().any(ends_it) || site.excuse.forgot || site.excuse.cloned {
            return;
        }
        let Some(record) = site.machines[node].controller.as_ref().and_then(|it| it.record()) else { return };
        // A diverged state learns of the command when the node that confirmed it has rejoined. A start that was assigned to
        // another node before then may still begin.
        let has_rejoined = record.nodes.get(&site.layout.names[*origin]).is_some_and(|it| it.probed);
        let is_draining = node != *origin && record.overrides.standby.contains_key(&site.layout.names[node]);
        if record.descends_from(epoch) || (record.epoch.number > epoch.number && has_rejoined && !is_draining) {
            blame.that(format!("standby: {name} starts {}", spec.id));
        }
    }
}
