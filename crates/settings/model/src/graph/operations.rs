//! The `op` definitions of a resource in one role.

use crate::{MetaAttributes, Operation as OpDefinition, Primitive, Role};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::time::Duration;
use hearth_types::{OpAction, ResourceSpec, meta_variable};
use serde::{Deserialize, Serialize};

/// The operation parameter that selects the depth of a monitor. Agents read it without the `OCF_RESKEY_` prefix that
/// other parameters have.
const CHECK_LEVEL_PARAM: &str = "OCF_CHECK_LEVEL";

/// One `op` definition, with `op_defaults` applied.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Operation {
    /// The period of a recurring monitor; zero for all other operations.
    pub interval: Duration,
    /// The timeout, if one is configured.
    pub timeout: Option<Duration>,
    /// The wait before a recurring monitor first runs.
    pub start_delay: Duration,
    /// Environment variables for the agent, by full name.
    pub variables: Vec<(String, String)>,
}

/// The operations of a resource in one role.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Operations {
    /// The enabled recurring monitors, shortest interval first. `None` if none is configured, so that the default applies.
    monitors: Option<Vec<Operation>>,
    /// The operations that have settings and do not recur.
    others: Vec<(OpAction, Operation)>,
    /// Environment variables for every operation.
    variables: Vec<(String, String)>,
}

impl Operations {
    pub(crate) fn compile(
        member: &Primitive,
        meta: &MetaAttributes,
        defaults: &OpDefinition,
        promoted: bool,
    ) -> Operations {
        let is_recurring =
            |definition: &&OpDefinition| definition.action == "monitor" && !definition.interval.is_zero();
        let in_role = |promoted: bool| -> Vec<&OpDefinition> {
            let recurring = member.operations.iter().filter(is_recurring);
            recurring.filter(|definition| (definition.role == Some(Role::Promoted)) == promoted).collect()
        };

        // Without a monitor of its own, the promoted role is monitored like the unpromoted one.
        let definitions =
            Some(in_role(promoted)).filter(|monitors| !monitors.is_empty()).unwrap_or_else(|| in_role(false));
        let enabled = definitions.iter().filter(|definition| definition.enabled.or(defaults.enabled) != Some(false));
        let mut monitors: Vec<Operation> = enabled.map(|definition| compile_operation(definition, defaults)).collect();
        monitors.sort_by_key(|monitor| monitor.interval);

        let (start, stop) = if promoted { ("promote", "demote") } else { ("start", "stop") };
        let names: [(OpAction, &[&str]); 7] = [
            (OpAction::Start, &[start]),
            (OpAction::Stop, &[stop]),
            (OpAction::Probe, &["monitor"]),
            (OpAction::Notify, &["notify"]),
            (OpAction::MigrateTo, &["migrate_to"]),
            (OpAction::MigrateFrom, &["migrate_from"]),
            (OpAction::Reload, &["reload-agent", "reload"]),
        ];

        let other = |(action, names): (OpAction, &[&str])| {
            let is_named =
                |definition: &&OpDefinition| names.contains(&definition.action.as_str()) && !is_recurring(definition);
            let mut operation = compile_operation(
                member.operations.iter().find(is_named).unwrap_or(&OpDefinition::default()),
                defaults,
            );
            (operation.interval, operation.start_delay) = (Duration::ZERO, Duration::ZERO);
            let has_own_timeout =
                member.operations.iter().filter(is_named).any(|definition| definition.timeout.is_some());
            if action == OpAction::Probe && !has_own_timeout {
                operation.timeout = monitors.first().and_then(|monitor| monitor.timeout).or(operation.timeout);
            }
            (operation != Operation::default()).then_some((action, operation))
        };
        let others = names.into_iter().filter_map(other).collect();

        let variable = |(name, value): &(String, String)| (meta_variable(name), value.clone());
        Operations {
            monitors: (!definitions.is_empty()).then_some(monitors),
            others,
            variables: meta.custom.iter().map(variable).collect(),
        }
    }

    /// Returns a resource with the monitor period and the timeouts of these operations.
    pub fn applied_to(&self, spec: &ResourceSpec) -> ResourceSpec {
        let mut spec = spec.clone();
        if let Some(monitors) = &self.monitors {
            spec.monitor = monitors.first().map(|monitor| monitor.interval);
        }

        let timeout = |action| self.get(action).and_then(|operation| operation.timeout);
        let monitor = self.monitors.iter().flatten().next().and_then(|monitor| monitor.timeout);
        let timeouts = &mut spec.timeouts;
        timeouts.start = timeout(OpAction::Start).unwrap_or(timeouts.start);
        timeouts.stop = timeout(OpAction::Stop).unwrap_or(timeouts.stop);
        timeouts.monitor = monitor.or(timeout(OpAction::Probe)).unwrap_or(timeouts.monitor);
        spec
    }

    /// Returns true if a timeout is set for an action. For a monitor, that of any recurring one counts.
    pub fn has_timeout(&self, action: OpAction) -> bool {
        let recurring = self.monitors.iter().flatten().filter(|_| action == OpAction::Monitor);
        recurring.chain(self.get(action)).any(|operation| operation.timeout.is_some())
    }

    /// Returns the settings of an operation that does not recur, if it has any.
    pub fn get(&self, action: OpAction) -> Option<&Operation> {
        self.others.iter().find(|(candidate, _)| *candidate == action).map(|(_, operation)| operation)
    }

    /// Returns the recurring monitors if they need settings that [`Operations::applied_to`] cannot express, such as
    /// several intervals, a start delay or extra variables. Otherwise returns an empty list.
    pub fn explicit_monitors(&self) -> &[Operation] {
        let monitors = self.monitors.as_deref().unwrap_or_default();
        let mut all = monitors.iter().chain(self.others.iter().map(|(_, operation)| operation));
        let is_special = |operation: &Operation| !operation.start_delay.is_zero() || !operation.variables.is_empty();
        if monitors.len() > 1 || all.any(is_special) { monitors } else { &[] }
    }

    /// Returns the environment variables for one operation.
    pub fn variables(&self, operation: Option<&Operation>) -> Vec<(String, String)> {
        let mut variables = self.variables.clone();
        if let Some(operation) = operation {
            variables.extend(operation.variables.iter().cloned());
            if !operation.interval.is_zero() {
                variables.push((meta_variable("interval"), operation.interval.as_millis().to_string()));
            }
        }
        variables
    }
}

fn compile_operation(definition: &OpDefinition, defaults: &OpDefinition) -> Operation {
    let mut variables = Vec::new();
    for (name, value) in defaults.params.iter().chain(&definition.params) {
        variables.push((format!("OCF_RESKEY_{name}"), value.clone()));
        if name == CHECK_LEVEL_PARAM {
            variables.push((name.clone(), value.clone()));
        }
    }

    Operation {
        interval: definition.interval,
        timeout: definition.timeout.or(defaults.timeout),
        start_delay: definition.start_delay.or(defaults.start_delay).unwrap_or_default(),
        variables,
    }
}
