//! Supplies the live facts for the forecast, and puts its result into the status.

use crate::lease::watchdog::is_software;
use crate::report::view::View;
use hearth_cib::Record;
use hearth_control::{GroupView, Status};
use hearth_forecast::{Facts, Forecast, Risk, Watchdog};
use hearth_scheduler::{Alive, Plan};
use std::collections::BTreeMap;

/// The most entries in [`GroupView::losses`] and [`GroupView::standbys`], so that the status of a large cluster stays small.
const LOSSES_SHOWN: usize = 8;
const STANDBYS_SHOWN: usize = 3;

impl View<'_> {
    /// Returns the forecast, or `None` if this node cannot vote on decisions, because its cluster state may then be outdated.
    pub(super) fn forecast(&self, record: &Record, view: &Alive) -> Option<Forecast> {
        let cluster = self.cluster;
        if !cluster.has_quorum() || !self.lease.confirmed() {
            return None;
        }

        let peers = cluster.members().peers();
        let armed = peers.filter_map(|(name, peer)| Some((name, peer.last_heartbeat.as_ref()?.watchdog.as_ref()?)));
        let armed = armed.chain(self.lease.watchdog().armed().map(|own| (cluster.local(), own)));
        let kind = |armed| if is_software(armed) { Watchdog::Software } else { Watchdog::Hardware };
        let watchdogs: BTreeMap<_, _> = armed.map(|(name, armed)| (name.clone(), kind(armed))).collect();
        Some(Facts { settings: &cluster.config().cluster, record, view, watchdogs: &watchdogs }.forecast())
    }
}

/// Fills in the losses and standbys of all groups.
pub(super) fn add_losses(record: &Record, plan: &Plan, forecast: &Forecast, views: &mut [GroupView]) {
    for (((group, placement), losses), view) in
        record.model.groups.iter().zip(&plan.placements).zip(&forecast.groups).zip(views)
    {
        // Risks must not be the ones that are left out.
        let mut shown: Vec<_> = losses.iter().enumerate().collect();
        shown.sort_by_key(|(at, loss)| {
            (*at > 0, loss.risk.as_ref().is_none_or(Risk::is_configured), loss.risk.is_none())
        });
        view.losses = shown.iter().take(LOSSES_SHOWN).map(|(_, loss)| loss.view(record, group)).collect();

        let Some(standbys) = &mut view.standbys else { continue };
        let others = placement.alternatives.iter().filter(|other| other.could_run).map(|other| &other.node);
        let own = losses.first().filter(|loss| Some(loss.node.as_str()) == view.node.as_deref());
        if own.is_none_or(|loss| loss.risk.is_none()) {
            let successor = own.and_then(|loss| loss.successor.as_ref());
            let all = successor.into_iter().chain(others.filter(|node| Some(*node) != successor));
            *standbys = all.take(STANDBYS_SHOWN).map(ToString::to_string).collect();
        }
    }
}

/// Returns sentences about the first group that a fault or a command has left without protection.
pub(super) fn first_risk(record: &Record, status: &Status, forecast: &Forecast) -> Option<String> {
    // Line 1 has its own notice for maintenance.
    let is_fault = |risk: &Risk| !risk.is_configured() && *risk != Risk::Unmanaged;
    let (at, loss, risk) =
        forecast.risks().filter(|(.., risk)| is_fault(risk)).min_by_key(|it| *it.2 == Risk::Constraints)?;
    let (label, view) = (status.groups[at].label(), loss.view(record, &record.model.groups[at]));
    if !matches!(risk, Risk::UnfitStandby { .. } | Risk::Unscored { .. }) {
        return Some(view.describe(label));
    }
    let which = if status.groups.len() > 1 { format!(" for {label}") } else { String::new() };
    let remedy = view.remedy.map(|remedy| format!(" {remedy}")).unwrap_or_default();
    Some(format!("There is no standby{which}: {}.{remedy}", risk.reason(&loss.node)))
}
