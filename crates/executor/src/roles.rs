//! The relation between a clone instance on this node and the rights to be promoted.

use alloc::vec::Vec;
use hearth_types::{Instance, OnFail, OpAction, OpOutcome, ResourceId};

use crate::Executor;
use crate::local::{Local, State, Why};

impl Executor {
    /// The rights to be promoted of a resource.
    pub(crate) fn rights(&self, name: &str) -> Vec<ResourceId> {
        // One that was removed by lowering `promoted-max` may outlast another one with a lower number.
        let named = self.resources.range(Instance::id_range(name, true));
        named
            .filter(|(_, it)| it.spec.is_promoted_role() && it.spec.primitive() == name)
            .map(|(id, _)| id.clone())
            .collect()
    }

    /// Returns the rights to be promoted that belong to a local clone instance, or to the same clone as a right.
    pub(crate) fn roles_of(&self, it: &Local) -> impl Iterator<Item = &Local> {
        let is_local = it.spec.is_cloned() && !it.spec.belongs_to_other_node(self.local.as_str());
        let rights = if is_local { self.rights(it.spec.primitive()) } else { Vec::new() };
        rights.into_iter().filter_map(|id| self.resources.get(&id))
    }

    /// Returns the local clone instance that a right promotes.
    pub(crate) fn copy_of_role(&self, it: &Local) -> Option<&Local> {
        let name = || Instance::OnNode(self.local.as_str()).id(it.spec.primitive());
        it.spec.is_promoted_role().then(|| self.resources.get(&name())).flatten()
    }

    /// Returns true if another right stands for the promoted role on this node.
    ///
    /// With `promoted-max` above 1, the probes of all rights ask the same agent and get the same answer. If each took it for
    /// its own, the unassigned ones would demote the instance.
    pub(crate) fn is_spare_role(&self, id: &ResourceId) -> bool {
        let Some(it) = self.resources.get(id).filter(|it| it.spec.is_promoted_role()) else { return false };
        let rank = |role: &&Local| {
            let id = &role.spec.id;
            let is_flagged = self.record.as_ref().is_some_and(|record| record.flag(id, &self.local).is_some());
            let is_active = role.holds() || role.is_changing();
            core::cmp::Reverse((is_active, self.wanted(id), self.adoptable.contains_key(id), is_flagged))
        };
        self.roles_of(it).min_by_key(rank).is_some_and(|best| best.spec.id != *id)
    }

    /// Stops a clone instance whose promotion or promoted monitor has failed, if `on-fail` asks for that.
    pub(crate) fn fail_copy_of_role(&mut self, id: &ResourceId, action: OpAction, outcome: &OpOutcome) {
        let has_failed = |it: &&Local| matches!(it.state, State::Dirty(Why::Failed | Why::StartFailed { .. }));
        let Some(role) = self.resources.get(id).filter(has_failed) else { return };
        let stops_instance = match self.failing.response(id, action) {
            OnFail::Restart | OnFail::Stop => true,
            OnFail::Demote => *outcome == OpOutcome::NotRunning,
            OnFail::Ignore | OnFail::Block | OnFail::Standby | OnFail::Fence => false,
        };
        if stops_instance && self.graph.edges(&role.spec).is_some() {
            self.fail_instance(id, |state| *state == State::Running);
        }
    }

    /// Marks the clone instance of a role as failed, so that it will be stopped, if `applies` holds for its state.
    pub(crate) fn fail_instance(&mut self, role: &ResourceId, applies: impl Fn(&State) -> bool) {
        let copy = self.resources.get(role).and_then(|role| self.copy_of_role(role)).map(|copy| copy.spec.id.clone());
        if let Some(it) = copy.and_then(|id| self.resources.get_mut(&id)).filter(|it| applies(&it.state)) {
            it.state = State::Dirty(Why::Failed);
        }
    }
}
