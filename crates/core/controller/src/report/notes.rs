//! Collects the notes of the status: remarks that do not affect the health.

use crate::admin::merge::conflict_note;
use crate::admin::review::are_local_files_outdated;
use crate::lease::disk_lock::peer_tiebreaker_warning;
use crate::report::findings::{Findings, max_refusal_age};
use crate::report::view::ReportContext;
use hearth_api::FindingKind;
use hearth_api::FindingSeverity::Info;
use hearth_types::Timestamp;

fn add_remarks(list: &mut Findings, texts: impl IntoIterator<Item = String>) {
    texts.into_iter().for_each(|text| list.add(Info, FindingKind::Note(text)));
}

impl ReportContext<'_> {
    pub(super) fn add_notes(&self, list: &mut Findings, now: Timestamp) {
        let (cluster, lease, state) = (self.cluster, self.lease, self.cluster.cluster_state());
        add_remarks(list, self.dc.flap_damping().flap_notes(cluster));
        let hours_ago = now.since(self.epoch.overlap_reported_at()).as_secs() / 3600;
        list.add(
            Info,
            self.epoch
                .split_overlap()
                .map(|it| FindingKind::SplitHealed { hours_ago, overlap_ms: it.as_millis() as u64 }),
        );

        let isolation = lease.is_isolated().then(|| crate::lease::isolation::describe_isolation(cluster));
        add_remarks(
            list,
            isolation.map(|(cause, suspects)| format!("No {cause}, so the node runs no resources. Check {suspects}.")),
        );
        let own_targets = cluster.connectivity().member_targets();
        add_remarks(
            list,
            own_targets.map(|(target, node)| {
                format!("The ping node {target} is {node} itself, so it is ignored. Use the router instead.")
            }),
        );
        add_remarks(list, cluster.foreign_address_notes());
        add_remarks(list, cluster.adoption_notes());
        add_remarks(list, lease.watchdog().warning());
        add_remarks(list, lease.self_fence_warning(cluster, self.resources, now));
        add_remarks(list, lease.fence_slot().warning());
        add_remarks(list, lease.disk_lock().warning());
        add_remarks(list, peer_tiebreaker_warning(cluster));
        add_remarks(list, cluster.deadtime_notes());
        add_remarks(list, lease.gate_error().map(|error| format!("The address gate (nftables) is damaged: {error}.")));

        for (name, peer) in cluster.members().peers().filter(|(_, peer)| peer.is_alive()) {
            let heartbeat = peer.last_heartbeat.as_ref().filter(|it| it.status != hearth_wire::NodeStatus::Leaving);
            let Some(heartbeat) = heartbeat else { continue };
            let is_new_cluster = state.is_some_and(|state| state.node_order.is_empty());
            list.add(
                Info,
                (!cluster.has_same_settings(heartbeat))
                    .then(|| FindingKind::SettingsDiffer { node: name.to_string(), is_new_cluster }),
            );
            list.add(
                Info,
                (heartbeat.config_digests.1 != cluster.digest().1)
                    .then(|| FindingKind::ResourcesDiffer { node: name.to_string() }),
            );
        }
        let is_outdated = are_local_files_outdated(cluster);
        let differs = is_outdated || state.is_some_and(|state| state.digest != cluster.digest().1);
        list.add(Info, differs.then_some(FindingKind::ResourcesNotRunning { is_outdated }));

        let last_revert = state.and_then(|state| state.versions.last_revert.as_ref());
        add_remarks(
            list,
            last_revert.map(|(_, harm)| format!("The last configuration change was reverted, because {harm}.")),
        );
        add_remarks(list, state.and_then(conflict_note));
        add_remarks(list, cluster.node_list_note());
        add_remarks(list, cluster.unlisted_notes(now));
        add_remarks(list, cluster.wire_version_note());

        let is_ongoing = |(reason, _): &(&String, &u64)| {
            cluster.wire_versions().has_recent_refusals(now, reason, max_refusal_age(cluster))
        };
        let refusals = cluster.refused_packets().iter().filter(is_ongoing);
        add_remarks(list, refusals.map(|(reason, count)| format!("Refused packets ({count} so far): {reason}.")));
    }
}
