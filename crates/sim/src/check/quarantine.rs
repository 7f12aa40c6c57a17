//! Checks that a flapping resource or node is quarantined for a growing time, but not forever. The checker counts the
//! starts that really failed, and the nodes that were really absent while another node took over their resources.

use super::{Checker, Observation, ViolationReporter};
use crate::act::Act;
use crate::layout::ms;
use crate::site::Site;
use hearth_types::{GroupSpec, OpAction, OpOutcome, ResourceId, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The number of losses after which a node is quarantined.
const QUARANTINE_LOSSES: usize = 3;
/// The shortest quarantine of a node, which is longer than a run.
const QUARANTINE_MIN: Duration = ms(300_000);
/// The time that a move may take once the retry delay is over.
const MOVE_TIMEOUT: Duration = ms(3000);

/// Tracks the failed starts and node losses that the whole cluster has seen and that were not cleared.
#[derive(Clone, Debug, Default)]
pub struct QuarantineChecker {
    /// The node on which each resource was last started.
    owner: BTreeMap<ResourceId, usize>,
    /// The times of the starts that have failed since the last act.
    failed_start_times: BTreeMap<(usize, ResourceId), Vec<Timestamp>>,
    /// The number of failed starts since the beginning.
    total_failures: BTreeMap<(usize, ResourceId), usize>,
    /// True from the decision to revert a change until the previous configuration is in effect, which clears the
    /// failures (R-JOIN-7).
    is_reverting: bool,
    /// The total number of daemon starts. A slow power switch can restart a node long after the act.
    daemon_starts: u64,
    /// The times at which each node was lost.
    loss_times: BTreeMap<usize, Vec<Timestamp>>,
    /// The losses that were counted, as node and incarnation.
    counted_losses: BTreeSet<(usize, u64)>,
    /// The incarnation of every node at the first counted loss.
    incarnations: Vec<u64>,
}

impl Checker for QuarantineChecker {
    fn name(&self) -> &'static str {
        "quarantine"
    }

    fn observe(&mut self, site: &Site, observation: &Observation<'_>, reporter: &mut ViolationReporter<'_>) {
        let daemon_starts = site.hosts.iter().map(|host| host.incarnation).sum();
        if std::mem::replace(&mut self.daemon_starts, daemon_starts) != daemon_starts {
            self.failed_start_times.clear();
        }

        match observation {
            Observation::Act(act) => {
                self.check_missing_retry(site, reporter);
                self.failed_start_times.clear();
                let keeps_losses = matches!(act, Act::PowerOff(_) | Act::Start(_) | Act::Kill(_));
                if !keeps_losses {
                    self.forget_losses();
                }
            }
            Observation::Event { event, .. } if event.name == "change-reverted" => self.is_reverting = true,
            Observation::Event { event, .. } if event.name == "configured" && self.is_reverting => {
                self.is_reverting = false;
                self.failed_start_times.clear();
            }
            Observation::OpStarted { node, action: OpAction::Start, spec } => {
                self.check_early_retry(site, *node, &spec.id, reporter);
                self.check_quarantined_node(site, *node, &spec.id, reporter);
                self.count_loss(site, *node, &spec.id);
                self.owner.insert(spec.id.clone(), *node);
            }
            Observation::OpEnded { node, op, outcome } if op.action == OpAction::Start => {
                // A start that came too late for its lease was never attempted.
                if matches!(outcome, OpOutcome::Failed { code: Some(_), .. } | OpOutcome::TimedOut { .. }) {
                    let key = (*node, op.spec.id.clone());
                    *self.total_failures.entry(key.clone()).or_default() += 1;
                    // A new daemon does not learn the outcome of its predecessor's start.
                    if op.incarnation == site.hosts[*node].incarnation {
                        self.failed_start_times.entry(key).or_default().push(site.now);
                    }
                }
            }
            _ => {}
        }
    }
}

impl QuarantineChecker {
    fn forget_losses(&mut self) {
        self.loss_times.clear();
        self.counted_losses.clear();
        self.incarnations.clear();
    }

    /// Returns true if a node's daemon has run without interruption since the first counted loss.
    fn has_observed_all_losses(&self, site: &Site, node: usize) -> bool {
        self.incarnations.get(node) == Some(&site.hosts[node].incarnation) && site.hosts[node].is_responsive()
    }

    /// Counts a loss if `node` takes over a resource from a node that is absent.
    fn count_loss(&mut self, site: &Site, node: usize, resource: &ResourceId) {
        let Some(previous) = self.owner.get(resource).copied().filter(|previous| *previous != node) else { return };
        let host = &site.hosts[previous];
        if host.is_responsive() || !self.counted_losses.insert((previous, host.incarnation)) {
            return;
        }

        if self.incarnations.is_empty() {
            self.incarnations = site.hosts.iter().map(|host| host.incarnation).collect();
        }
        self.loss_times.entry(previous).or_default().push(site.now);
    }

    /// Reports a violation if a quarantined node takes over a resource from a healthy node.
    fn check_quarantined_node(
        &self,
        site: &Site,
        node: usize,
        resource: &ResourceId,
        reporter: &mut ViolationReporter<'_>,
    ) {
        let Some(losses) = self.loss_times.get(&node).filter(|losses| losses.len() >= QUARANTINE_LOSSES) else {
            return;
        };
        let Some(from) = self.owner.get(resource).copied().filter(|from| *from != node) else { return };
        let recent = losses.last().is_some_and(|last| site.now.since(*last) < QUARANTINE_MIN);

        // A DC that has not seen all losses may end the quarantine sooner.
        let is_informed_dc =
            |name: &str| site.layout.node(name).is_some_and(|dc| dc != node && self.has_observed_all_losses(site, dc));
        let has_informed_dc = site.status(from).is_some_and(|status| status.dc.as_deref().is_some_and(is_informed_dc));
        let is_source_healthy =
            self.has_observed_all_losses(site, from) && is_healthy(site, from) && !self.loss_times.contains_key(&from);
        let has_failures = self.total_failures.keys().any(|(failed_node, _)| *failed_node == from)
            || site.hosts[from].programs.provider_has_failed;

        if recent && has_informed_dc && is_source_healthy && !has_failures && site.cleared_at.is_none() {
            let (name, from) = (site.name(node), site.name(from));
            reporter.report(format!("{name} was lost {} times and gets {resource} from {from}", losses.len()));
        }
    }

    /// Returns the time after which a failure that has occurred `count` times expires. Returns `None` if the
    /// configuration has no `failure_timeout`.
    fn retry_delay(site: &Site, count: usize) -> Option<Duration> {
        let doublings = u32::try_from(count.checked_sub(1)?).ok()?;
        Some(site.layout.timing.failure_timeout? * 2u32.checked_pow(doublings)?)
    }

    /// Returns the resource's group if another node is running all of it and has never failed to start a member, and
    /// all nodes are healthy.
    fn group_running_elsewhere<'a>(&self, site: &'a Site, node: usize, resource: &ResourceId) -> Option<&'a GroupSpec> {
        let groups = &site.layout.variants[site.hosts[node].variant];
        let group = groups.iter().find(|group| group.resources.iter().any(|spec| spec.id == *resource))?;

        let owner = *self.owner.get(&group.resources[0].id).filter(|owner| **owner != node)?;
        let is_complete = group.resources.iter().all(|spec| self.owner.get(&spec.id) == Some(&owner));
        let has_failures =
            group.resources.iter().any(|spec| self.total_failures.contains_key(&(owner, spec.id.clone())));
        (is_complete && !has_failures && site.nodes().all(|node| is_healthy(site, node))).then_some(group)
    }

    /// Reports a violation if a failed start is retried on the same node before its delay is over.
    fn check_early_retry(&self, site: &Site, node: usize, resource: &ResourceId, reporter: &mut ViolationReporter<'_>) {
        // The delay counts from the last failure, and applies only if the resource has run elsewhere since. The group's
        // first member moves before this one.
        let Some(failed) = self.failed_start_times.get(&(node, resource.clone())) else { return };
        let (Some(last), Some(delay)) = (failed.last(), Self::retry_delay(site, failed.len())) else { return };

        let has_failed = |node: &usize| self.total_failures.keys().any(|(failed_node, _)| failed_node == node);
        let runs_elsewhere = self.owner.get(resource).is_some_and(|owner| *owner != node && !has_failed(owner));
        let are_healthy = site.nodes().all(|node| is_healthy(site, node)) && site.cleared_at.is_none();
        let waited = site.now.since(*last);
        if runs_elsewhere && are_healthy && waited < delay * 19 / 20 {
            let (name, count) = (site.name(node), failed.len());
            reporter
                .report(format!("{resource} failed {count} times on {name} and is tried there again after {waited:?}"));
        }
    }

    /// Reports a violation if a resource is not retried on its preferred node after the delay is over.
    fn check_missing_retry(&self, site: &Site, reporter: &mut ViolationReporter<'_>) {
        for (key @ (node, resource), failed) in &self.failed_start_times {
            // The daemon also remembers the failures from before the last act.
            let (Some(last), Some(delay)) = (failed.last(), Self::retry_delay(site, self.total_failures[key])) else {
                continue;
            };
            let Some(group) = self.group_running_elsewhere(site, *node, resource) else { continue };
            let wanted = is_failback_due(site, *node, group);
            let waited = site.now.since(*last);
            if wanted && !self.loss_times.contains_key(node) && waited > delay * 21 / 20 + MOVE_TIMEOUT {
                let name = site.name(*node);
                reporter.report(format!("{resource} failed on {name}, and is not tried there again after {waited:?}"));
            }
        }
    }
}

/// Returns true if a node and its connections have no faults, apart from agents that fail to start.
fn is_healthy(site: &Site, node: usize) -> bool {
    let host = &site.hosts[node];
    let has_cables = host.has_working_ports() && host.pingable;
    let is_connected = || site.nodes().filter(|other| *other != node).all(|other| site.can_communicate(node, other));
    let only_fails_starts = host.agents.faults.values().all(|fault| *fault == crate::agent::AgentFault::FailStart);
    let has_good_agents = host.agents.failure_permille == 0 && only_fails_starts;
    host.is_responsive() && has_cables && has_good_agents && !host.disk.failed && is_connected()
}

/// Returns true if `auto_failback` should take a group to `node`, unless a past failure prevents it.
fn is_failback_due(site: &Site, node: usize, group: &GroupSpec) -> bool {
    let host = &site.hosts[node];
    let state = host.controller.as_ref().and_then(|controller| controller.cluster_state());
    let is_pinned = state.is_some_and(|state| state.placements.contains_key(&group.id));
    site.layout.auto_failback
        && !site.has_priorities(node, &group.id)
        && group.preferred_nodes.first() == Some(&site.layout.names[node])
        && site.passes_checks(node, &group.id)
        && !site.is_in_standby(node, node)
        && !host.programs.provider_has_failed
        && !is_pinned
}
