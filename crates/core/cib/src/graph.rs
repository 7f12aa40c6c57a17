//! The agreed resource graph, and the starts and stops that nodes can expect from each other.

use hearth_crm::{AgreedGraph, GraphSource};
use hearth_types::{NodeName, ResourceId};
use serde::{Deserialize, Serialize};

use crate::{ClusterState, Rejection};

/// A node's forecast of what it will do with an instance. Other nodes need it for ordering, because it does not follow
/// from the instance's assignment and state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ActionForecast {
    /// The node is stopping the instance, will restart it, or does not know yet whether it must.
    MayRestart,
    /// The instance will neither start nor stop soon, so optional order constraints do not wait for it. If it is
    /// stopped, an order with `symmetrical=false` does not keep it on its node.
    Stalled,
}

impl ClusterState {
    /// Stores the resource graph of the configuration whose digest is `digest`.
    ///
    /// The new configuration may restart any instance. Each instance that is ordered with one on another node is
    /// therefore marked as possibly restarting, until its node has decided. Otherwise the node that decides first would
    /// act out of order.
    pub(crate) fn set_graph(&mut self, digest: u64, source: &GraphSource) -> Result<(), Rejection> {
        if digest != self.digest {
            return Err(Rejection::ConcurrentChange);
        }

        let agreed = AgreedGraph::compile(source.clone());
        let is_observed = |id: &ResourceId| {
            self.spec(id).is_some_and(|spec| {
                (spec.is_promoted_role() && self.has_rules_of(7))
                    || agreed.model().graph.edges(spec).is_some_and(|edges| edges.is_observed)
            })
        };

        let observed = self.may_be_active.keys().filter(|(id, _)| is_observed(id));
        self.action_forecasts = observed.map(|key| (key.clone(), ActionForecast::MayRestart)).collect();
        self.graph = Some(agreed);
        Ok(())
    }

    pub(crate) fn set_action_forecast(&mut self, id: &ResourceId, node: &NodeName, forecast: Option<ActionForecast>) {
        let key = (id.clone(), node.clone());
        match forecast.filter(|_| self.may_be_active.contains_key(&key)) {
            Some(outlook) => self.action_forecasts.insert(key, outlook),
            None => self.action_forecasts.remove(&key),
        };
    }

    /// Returns the node's forecast for an instance. Only an instance that may be active has a forecast.
    pub fn action_forecast(&self, id: &ResourceId, node: &NodeName) -> Option<ActionForecast> {
        if self.action_forecasts.is_empty() {
            None
        } else {
            self.action_forecasts.get(&(id.clone(), node.clone())).copied()
        }
    }
}
