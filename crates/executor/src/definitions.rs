//! Keeps the definition of each resource in step with the cluster state and this node's graph.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use alloc::vec::Vec;
use hearth_cib::Record;
use hearth_model::graph::Graph;
use hearth_types::{GroupId, Incarnation, NodeName, ResourceId, ResourceSpec};

use crate::changes::same_thing;
use crate::local::Local;
use crate::{Context, Executor, StartedResource};

impl Executor {
    /// Returns true if [`crate::ExecutorInput::Graph`] with these values would change nothing.
    pub fn has_graph(&self, graph: &Graph, digest: u64) -> bool {
        let (known_digest, known, _) = &self.configured;
        known == graph && (*known_digest == digest || (graph.is_empty() && self.graph.is_empty()))
    }

    /// Returns the last value of [`crate::ExecutorInput::Context`].
    pub fn context(&self) -> Context {
        self.context
    }

    /// Returns the last value of [`crate::ExecutorInput::Peers`].
    pub fn peers(&self) -> Option<&BTreeMap<NodeName, Incarnation>> {
        self.peers.as_ref()
    }

    /// Puts the configured graph into effect if the cluster state has its digest. Returns true if it has taken effect now.
    pub(crate) fn activate_graph(&mut self, digest: u64) -> bool {
        let (known_digest, graph, is_active) = &mut self.configured;
        if *is_active || *known_digest != digest || (graph.is_empty() && self.graph.is_empty()) {
            return false;
        }
        *is_active = true;
        let held = self.resources.values().filter(|it| it.is_held());
        let active: BTreeSet<&str> = held.map(|it| it.spec.primitive()).collect();
        self.graph = graph.with_orphans_of(&self.graph, |name| active.contains(name));
        true
    }

    /// A specification that is equal is not replaced: nothing that runs by it is touched.
    pub(crate) fn take_specs(&mut self, record: &Record) {
        self.resources.values_mut().for_each(|it| it.in_model = false);
        let is_reconfigured = self.probes_done.is_some();
        let has_removed = self.resources.iter().any(|(id, it)| it.holds() && record.model.resource(id).is_none());
        for group in &record.model.groups {
            for (position, spec) in group.resources.iter().enumerate() {
                let is_new = is_reconfigured && !self.resources.contains_key(&spec.id);
                let it = self.known(spec, &group.id);
                // No other node has had time to report that it already has a newly configured address.
                it.wire_owed |= is_new && it.is_address();
                it.is_replacement = has_removed && (is_new || it.is_replacement);
                it.in_model = true;
                it.group = group.id.clone();
                it.position = position;
            }
        }
        for spec in record.orphans.values() {
            // An orphan that is back in the model under other keys is stopped by what it was started with.
            if record.model.resource(&spec.id).is_none() && self.orphan(record, &spec.id).is_some() {
                self.known(spec, &GroupId::from(spec.id.as_str()));
            }
        }
        // What the daemon before us started and the record has forgotten (a rival's record): looked for and stopped.
        for StartedResource { spec, .. } in self.adoptable.clone().into_values() {
            if record.spec(&spec.id).is_none() {
                self.known(&spec, &GroupId::from(spec.id.as_str()));
            }
        }
        let gone = self.resources.iter().filter(|(id, it)| !self.stays(record, id, it));
        let gone: Vec<ResourceId> = gone.map(|(id, _)| id.clone()).collect();
        gone.iter().for_each(|id| self.remove(id));
    }

    /// Removes a resource and ends its recurring monitor, which the driver would otherwise run until the daemon stops.
    pub(crate) fn remove(&mut self, id: &ResourceId) {
        let monitor = self.resources.remove(id).and_then(|it| it.watched);
        // A new cluster's first state lists no resources. They return with the next one, and their probes replace the monitors.
        self.obsolete_monitors.extend(monitor.filter(|_| self.probes_done.is_some()));
        self.gone.push(id.clone());
    }

    pub(crate) fn known(&mut self, spec: &ResourceSpec, group: &GroupId) -> &mut Local {
        let operations = self.graph.operations(spec);
        let refined = operations.map(|operations| operations.applied_to(spec));
        let (spec, operations) = (refined.as_ref().unwrap_or(spec), operations.cloned().unwrap_or_default());
        let spent = self.remembered.as_ref().and_then(|(_, spent)| spent.get(&spec.id)).copied();
        let left = self.adoptable.get(&spec.id);
        let new = || {
            let group = left.and_then(|left| left.group.as_ref()).unwrap_or(group);
            let mut it = Local::new(Arc::new(spec.clone()), group.clone());
            it.position = left.map_or(0, |left| left.position);
            it.spent = spent.unwrap_or(it.spent);
            it
        };
        let (now, it) = (self.now, self.resources.entry(spec.id.clone()).or_insert_with(new));
        if *it.spec != *spec || it.operations != operations {
            // The driver repeats the request that it was last given, with the old interval and environment.
            let has_new_environment = it.operations != operations || (it.spec.args != spec.args && !it.changed());
            let retimed = (it.spec.monitor != spec.monitor || has_new_environment) && it.watched.is_some();
            if it.operations != operations {
                it.operations = operations;
                it.monitors_due.clear();
            }
            it.spec = Arc::new(spec.clone());
            if it.running.as_ref().is_some_and(|running| same_thing(running, spec)) {
                it.running = Some(it.spec.clone());
            }
            if spec.monitor.is_none() {
                it.monitor_at = None;
            }
            if retimed {
                // Who watches it learns its new times by the next look, or that there are none any more.
                it.monitor_at = it.first_monitor(&spec.id, now).or(Some(now));
            }
        }
        it
    }
}
