//! Passes the weights that operators have given to real servers from the cluster state to the driver.

use super::Resources;
use crate::Output;
use crate::context::Context;
use hearth_cib::AttributeOwner;

impl Resources {
    /// Notifies the driver if the weights have changed. Every node does so, or a failover would undo a drain.
    pub(crate) fn follow_weights(&mut self, cx: &mut Context<'_>) {
        let Some(state) = cx.cluster.cluster_state() else { return };
        let weights = || state.attributes.of(AttributeOwner::Set(hearth_api::WEIGHT_SET.to_owned()));
        if !weights().eq(&self.weights) {
            self.weights = weights().map(|(server, weight)| (server.clone(), weight.clone())).collect();
            cx.fx.out.push(Output::SetWeights(self.weights.clone()));
        }
    }
}
