//! The agreed resource graph, and the actions that the cluster state lets other nodes expect.

use hearth_codec::{AgreedGraph, GraphSource};
use hearth_model::graph::Action;
use hearth_types::{NodeName, ResourceId};
use serde::{Deserialize, Serialize};

use crate::{ClusterState, OVERRIDES_WIRE_VERSION, Rejection};

/// The wire version from which a new graph also marks the promoted roles, so that replicas wait for their demotion.
const PROMOTED_OUTLOOK_WIRE_VERSION: u8 = 7;

/// A forecast for an instance that its assignment and its state do not reveal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Outlook {
    /// The node will restart the instance, or does not know yet whether it must.
    MayRestart,
    /// The instance will neither start nor stop soon, so optional order constraints do not wait for it.
    Stalled,
}

impl ClusterState {
    /// Stores the graph of the configuration with that digest.
    ///
    /// The new configuration may restart any instance. One that is ordered across nodes is marked until its node has decided,
    /// because otherwise the faster node would act out of order.
    pub(crate) fn set_graph(&mut self, digest: u64, source: &GraphSource) -> Result<(), Rejection> {
        self.require_wire_version(OVERRIDES_WIRE_VERSION)?;
        if digest != self.digest {
            return Err(Rejection::ConcurrentChange);
        }

        let agreed = AgreedGraph::compile(source.clone());
        let is_observed = |id: &ResourceId| {
            self.spec(id).is_some_and(|spec| {
                (spec.is_promoted_role() && self.wire_version >= PROMOTED_OUTLOOK_WIRE_VERSION)
                    || agreed.model().graph.edges(spec).is_some_and(|edges| edges.is_observed)
            })
        };

        let observed = self.may_be_active.keys().filter(|(id, _)| is_observed(id));
        self.outlooks = observed.map(|key| (key.clone(), Outlook::MayRestart)).collect();
        self.graph = Some(agreed);
        Ok(())
    }

    pub(crate) fn set_outlook(&mut self, id: &ResourceId, node: &NodeName, outlook: Option<Outlook>) {
        let key = (id.clone(), node.clone());
        match outlook.filter(|_| self.may_be_active.contains_key(&key)) {
            Some(outlook) => self.outlooks.insert(key, outlook),
            None => self.outlooks.remove(&key),
        };
    }

    /// Returns the outlook of an instance. Only an instance that may be active has one.
    pub fn outlook(&self, id: &ResourceId, node: &NodeName) -> Option<Outlook> {
        if self.outlooks.is_empty() { None } else { self.outlooks.get(&(id.clone(), node.clone())).copied() }
    }

    /// Returns true if a node is performing an action on an instance, or is about to without a further decision of the planner.
    pub fn expects(&self, action: Action, id: &ResourceId, node: &NodeName) -> bool {
        if self.flag(id, node).is_none() || self.is_blocked(id, node) {
            return false;
        }

        let is_wanted = self.assignment_for(id, node).is_some();
        match (self.outlook(id, node), action) {
            (Some(Outlook::Stalled), _) => false,
            (Some(Outlook::MayRestart), Action::Stop) => true,
            (Some(Outlook::MayRestart), Action::Start) => is_wanted,
            (None, Action::Stop) => !is_wanted,
            (None, Action::Start) => is_wanted && !self.is_started(id, node),
        }
    }
}
