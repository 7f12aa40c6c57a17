//! Simulated OCF agents. Like real agents, they manage one service per primitive and node, whichever id the daemon uses
//! for it.

use super::design::Role;
use super::journal::{ActionResult, AgentAction, Instance, JournalEntry, JournalFact};
use super::parameters::{RELOADING_AGENT, ServiceParams};
use crate::agent::{PlannedOutcome, RunningOp};
use crate::kernel::Service;
use crate::{Mutant, Rng, Simulator};
use hearth_api::{AttributeScope, Request};
use hearth_types::{OpAction, OpOutcome, ResourceSpec};

/// The OCF exit code for an action that is not implemented.
const OCF_ERR_UNIMPLEMENTED: i32 = 3;

/// Returns true if a simulated OCF agent manages the resource.
pub fn is_service(spec: &ResourceSpec) -> bool {
    spec.agent.starts_with("ocf:sim:")
}

fn instance_of(node: usize, spec: &ResourceSpec) -> Instance {
    let role = if spec.is_promoted_role() { Role::Promoted } else { Role::Started };
    Instance { name: spec.primitive().to_owned(), role, node }
}

/// Returns the action that the agent is called with, or `None` if the operation changes nothing.
fn agent_action(op: &RunningOp) -> Option<AgentAction> {
    match op.action {
        OpAction::Start if op.planned != PlannedOutcome::Late => Some(AgentAction::Start),
        OpAction::Stop => Some(AgentAction::Stop),
        OpAction::Reload
            if op.spec.agent == RELOADING_AGENT
                && op.options.changed_parameters.iter().all(|parameter| parameter == "level") =>
        {
            Some(AgentAction::Reload)
        }
        _ => None,
    }
}

fn failed_outcome(code: Option<i32>, message: &str) -> OpOutcome {
    OpOutcome::Failed { code, message: message.to_owned() }
}

impl Simulator {
    /// Appends a fact to the journal, if this world keeps one.
    pub(crate) fn append_journal(&mut self, fact: JournalFact) {
        if let Some(journal) = self.site.journal.as_mut() {
            journal.push(JournalEntry { at: self.site.now, fact });
        }
    }

    /// Returns true if the resource is the clone instance of another node. The agent runner calls no agent for it.
    fn is_other_nodes_instance(&self, node: usize, spec: &ResourceSpec) -> bool {
        spec.belongs_to_other_node(self.site.name(node))
    }

    pub(crate) fn begin_service_op(&mut self, node: usize, op: &RunningOp) {
        if self.is_other_nodes_instance(node, &op.spec) {
            return;
        }
        if op.action != OpAction::Notify {
            // Any other operation ends the monitors that the driver repeats.
            self.site.driver_monitor_keys.remove(&(node, op.spec.id.clone()));
        }

        if let Some(action) = agent_action(op) {
            self.append_journal(JournalFact::Began(instance_of(node, &op.spec), action));
        } else if op.action == OpAction::Monitor {
            self.append_journal(JournalFact::Monitored(instance_of(node, &op.spec)));
        }
    }

    /// Applies the effect of an operation and returns its outcome.
    pub(crate) fn end_service_op(&mut self, node: usize, op: &RunningOp) -> OpOutcome {
        if self.is_other_nodes_instance(node, &op.spec) {
            return match op.action {
                OpAction::Probe | OpAction::Monitor => OpOutcome::NotRunning,
                OpAction::Stop | OpAction::Notify => OpOutcome::Ok,
                _ => failed_outcome(None, "this is the instance of another node"),
            };
        }

        let instance = instance_of(node, &op.spec);
        let Some(action) = agent_action(op) else {
            return match op.action {
                _ if op.cancelled => OpOutcome::Cancelled,
                OpAction::Start => failed_outcome(None, "the lease has expired"),
                OpAction::Reload => {
                    failed_outcome(Some(OCF_ERR_UNIMPLEMENTED), "the changed parameters are not reloadable")
                }
                OpAction::Probe | OpAction::Monitor => self.check_service(node, op.action, &op.spec),
                _ => OpOutcome::Ok,
            };
        };

        let (wanted, stop_lies) = (ServiceParams::from_spec(&op.spec), self.site.mutant == Some(Mutant::StopLies));
        let host = &mut self.site.hosts[node];
        let is_broken = host.agents.unstartable.contains(&instance.name);
        let services = &mut host.kernel.services;
        let result = match (action, instance.role, services.get_mut(&instance.name)) {
            _ if op.cancelled => ActionResult::Cancelled,
            (AgentAction::Start, Role::Started, Some(service)) => ActionResult::Succeeded(service.params),
            (AgentAction::Start, Role::Started, None) if !is_broken => {
                services.insert(instance.name.clone(), Service { params: wanted, promoted: false });
                ActionResult::Succeeded(wanted)
            }
            (AgentAction::Stop, Role::Started, _) if stop_lies => ActionResult::Failed,
            (AgentAction::Stop, Role::Started, _) | (AgentAction::Stop, Role::Promoted, None) => {
                services.remove(&instance.name);
                ActionResult::Succeeded(wanted)
            }
            (AgentAction::Start | AgentAction::Stop, Role::Promoted, Some(service)) => {
                service.promoted = action == AgentAction::Start;
                ActionResult::Succeeded(service.params)
            }
            (AgentAction::Reload, _, Some(service)) => {
                service.params.level = wanted.level;
                ActionResult::Succeeded(service.params)
            }
            (AgentAction::Start | AgentAction::Reload, _, None) => ActionResult::Failed,
        };

        self.append_journal(JournalFact::Ended(instance, action, result));
        self.set_promotion_score(node, &op.spec);
        match result {
            ActionResult::Cancelled => OpOutcome::Cancelled,
            ActionResult::Failed if action != AgentAction::Stop => {
                failed_outcome(Some(1), "the service did not come up")
            }
            ActionResult::Succeeded(_) | ActionResult::Failed => OpOutcome::Ok,
        }
    }

    /// Returns the outcome of a probe or monitor.
    fn check_service(&mut self, node: usize, action: OpAction, spec: &ResourceSpec) -> OpOutcome {
        let (instance, host) = (instance_of(node, spec), &self.site.hosts[node]);
        let is_false_alarm = self.site.mutant == Some(Mutant::MonitorsFail) && action == OpAction::Monitor;
        let outcome = match host.kernel.services.get(&instance.name) {
            _ if is_false_alarm => return OpOutcome::NotRunning,
            Some(service) if service.promoted || instance.role == Role::Started => OpOutcome::Ok,
            Some(_) if action == OpAction::Monitor => {
                failed_outcome(None, "the service is running, but is not promoted")
            }
            Some(_) | None => OpOutcome::NotRunning,
        };

        if outcome != OpOutcome::Ok {
            // The probe of a promoted role has the same result for a replica and for a dead service.
            let found = if action == OpAction::Probe { instance } else { instance.in_role(Role::Started) };
            self.append_journal(JournalFact::FoundStopped(found));
        }
        self.set_promotion_score(node, spec);
        outcome
    }

    /// Runs a check that the driver repeats by itself. Returns true if the instance is running.
    pub(crate) fn run_service_monitor(&mut self, node: usize, action: OpAction, spec: &ResourceSpec) -> bool {
        if self.is_other_nodes_instance(node, spec) {
            return false;
        }
        let instance = instance_of(node, spec);
        let service = self.site.hosts[node].kernel.services.get(&instance.name);
        let is_running = service.is_some_and(|service| service.promoted || instance.role == Role::Started);
        if action == OpAction::Monitor {
            self.append_journal(JournalFact::Monitored(instance));
        }
        self.set_promotion_score(node, spec);
        is_running
    }

    /// Calls `crm_master` as an agent does after every action: a running instance sets its score, and a stopped one
    /// may delete it.
    fn set_promotion_score(&mut self, node: usize, spec: &ResourceSpec) {
        let Instance { name, .. } = instance_of(node, spec);
        let host = &mut self.site.hosts[node];
        if !spec.args.iter().any(|arg| arg == "CRM_meta_promotable=true") {
            return;
        }

        let is_running = host.kernel.services.contains_key(&name);
        let scored = &mut host.agents.with_promotion_score;
        let was_scored = if is_running { !scored.insert(name.clone()) } else { scored.remove(&name) };
        if !is_running && (!was_scored || self.site.layout.keeps_promotion_scores) {
            return;
        }

        // The scores of one primitive differ from node to node, and are the same in every run.
        let rank = (node + Rng::new(0, &name).index(5)) % 5;
        let value = is_running.then(|| (1000 * (1 + rank)).to_string());
        // Most calls repeat the agreed value. Skipping those makes a run cheaper.
        let state = host.controller.as_ref().and_then(|controller| controller.cluster_state());
        let agreed = state.and_then(|state| state.promotion_score(&name, &self.site.layout.names[node]));
        if was_scored && is_running && agreed == value.as_deref() {
            return;
        }

        let scope = AttributeScope::Run { node: self.site.name(node).to_owned() };
        self.request(node, Request::Attribute { of: scope, name: format!("master-{name}"), value, delay_ms: 0 });
    }
}
