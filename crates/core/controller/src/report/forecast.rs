//! Supplies the live facts for the forecast, and puts its result into the status.

use crate::lease::watchdog::is_software_watchdog;
use crate::report::view::ReportContext;
use hearth_api::GroupView;
use hearth_cib::ClusterState;
use hearth_forecast::{Forecast, ForecastInputs, Risk, Watchdog, readiness_risk};
use hearth_scheduler::{LiveView, Plan};
use std::collections::BTreeMap;

/// The maximum number of entries in [`GroupView::losses`] and [`GroupView::standbys`], so that the status of a large
/// cluster stays small.
const MAX_LOSSES_SHOWN: usize = 8;
const MAX_STANDBYS_SHOWN: usize = 3;

impl ReportContext<'_> {
    /// Returns the forecast of what the loss of each node would cause. Returns `None` if this node has no quorum or is
    /// unconfirmed, because its cluster state may then be outdated.
    pub(super) fn forecast(&self, state: &ClusterState, view: &LiveView) -> Option<Forecast> {
        let cluster = self.cluster;
        if !cluster.has_quorum() || !self.lease.confirmed() {
            return None;
        }

        let peers = cluster.members().peers();
        let armed = peers.filter_map(|(name, peer)| Some((name, peer.last_heartbeat.as_ref()?.watchdog.as_ref()?)));
        let armed = armed.chain(self.lease.watchdog().armed_properties().map(|armed| (cluster.local(), armed)));
        let kind = |armed| if is_software_watchdog(armed) { Watchdog::Software } else { Watchdog::Hardware };
        let watchdogs: BTreeMap<_, _> = armed.map(|(name, armed)| (name.clone(), kind(armed))).collect();
        let (settings, peer_has_own_devices) = (&cluster.config().cluster, cluster.peer_has_own_fence_devices());
        Some(
            ForecastInputs {
                settings,
                cluster_state: state,
                view,
                watchdogs: &watchdogs,
                peer_has_own_devices,
                is_host_up: false,
            }
            .forecast(),
        )
    }
}

/// Adds to each group's view the predicted effect of losing each node, and the nodes that could take the group over.
pub(super) fn add_loss_forecasts(state: &ClusterState, plan: &Plan, forecast: &Forecast, views: &mut [GroupView]) {
    for (((group, placement), losses), view) in
        state.model.groups.iter().zip(&plan.placements).zip(&forecast.groups).zip(views)
    {
        // Losses with a risk sort first, so that they are not the ones that are omitted.
        let mut shown: Vec<_> = losses.iter().enumerate().collect();
        shown.sort_by_key(|(index, loss)| {
            (*index > 0, loss.risk.as_ref().is_none_or(Risk::is_due_to_config), loss.risk.is_none())
        });
        view.losses = shown.iter().take(MAX_LOSSES_SHOWN).map(|(_, loss)| loss.to_status_view(state, group)).collect();

        let Some(standbys) = &mut view.standbys else { continue };
        let others = placement.alternatives.iter().filter(|other| other.could_run).map(|other| &other.node);
        let others = others.filter(|node| readiness_risk(state, group, node).is_none());
        let owner_loss = losses.first().filter(|loss| Some(loss.node.as_str()) == view.node.as_deref());
        if owner_loss.is_none_or(|loss| loss.risk.is_none()) {
            let successor = owner_loss.and_then(|loss| loss.successor.as_ref());
            let all = successor.into_iter().chain(others.filter(|node| Some(*node) != successor));
            *standbys = all.take(MAX_STANDBYS_SHOWN).map(ToString::to_string).collect();
        }
    }
}
