//! Collects the findings of a node, in the order of their importance: whether clients are served, then what has happened.

use crate::cluster::Cluster;
use crate::epoch::waiting::WaitKind;
use crate::lease::isolation::describe_isolation;
use crate::report::view::ReportContext;
use hearth_api::FindingSeverity::{Degraded, Failed, Info};
use hearth_api::{Finding, FindingKind, FindingSeverity, GroupHealth, GroupView, NodeView, RunState, Status};
use hearth_cib::ClusterState;
use hearth_forecast::Forecast;
use hearth_scheduler::Plan;
use hearth_types::{NodeName, Timestamp};
use std::time::Duration;

/// The time for which the driver counts refused packets before it reports them.
const REFUSAL_REPORT_DELAY: Duration = Duration::from_secs(1);

/// A list of findings that is being built.
#[derive(Default)]
pub(super) struct Findings(pub Vec<Finding>);

impl Findings {
    /// Appends a finding that no command explains, if there is one.
    pub(super) fn add(&mut self, severity: FindingSeverity, kind: impl Into<Option<FindingKind>>) {
        self.add_explained(severity, false, kind);
    }

    /// Appends a finding, if there is one. `is_planned` is true if a command explains it.
    pub(super) fn add_explained(
        &mut self,
        severity: FindingSeverity,
        is_planned: bool,
        kind: impl Into<Option<FindingKind>>,
    ) {
        self.0.extend(kind.into().map(|kind| Finding { kind, severity, is_planned }));
    }
}

/// Returns the time after which the sender of refused packets counts as gone, like any other that falls silent.
pub(super) fn max_refusal_age(cluster: &Cluster) -> Duration {
    cluster.config().cluster.timing.deadtime + REFUSAL_REPORT_DELAY
}

/// Returns the finding about packets that are being refused, most often because the keys differ.
pub(super) fn refused_packets(cluster: &Cluster, now: Timestamp) -> Option<FindingKind> {
    let max_age = max_refusal_age(cluster);
    let last = cluster.wire_versions().last_refused.as_ref().filter(|last| now.since(last.at) < max_age)?;
    // If a packet of a peer was accepted after the refusal, its key has been corrected.
    let is_refused = |node: &NodeName| cluster.last_heard_at(node).is_none_or(|at| at + REFUSAL_REPORT_DELAY < last.at);
    let is_current = cluster.config().cluster.nodes.iter().filter(|node| *node != cluster.local()).any(is_refused);
    is_current.then(|| FindingKind::PacketsRefused { source: last.source.to_string(), reason: last.reason.to_string() })
}

pub(super) fn node_names(status: &Status, is_wanted: impl Fn(&NodeView) -> bool) -> Vec<String> {
    status.nodes.iter().filter(|node| is_wanted(node)).map(|node| node.name.clone()).collect()
}

/// Returns `names`, unless the list is empty.
pub(super) fn non_empty(names: Vec<String>) -> Option<Vec<String>> {
    Some(names).filter(|names| !names.is_empty())
}

impl ReportContext<'_> {
    /// Returns all findings. `unreachable` holds those about running groups that clients cannot reach.
    pub(super) fn findings(
        &self,
        now: Timestamp,
        status: &Status,
        plan: &Plan,
        forecast: &Forecast,
        unreachable: Findings,
    ) -> Vec<Finding> {
        let (cluster, mut list) = (self.cluster, Findings::default());
        let is_outside = self.add_local_problem(&mut list, now, status);
        self.add_outages(&mut list, now, status, plan, is_outside);
        self.add_virtual_servers(&mut list, true);
        let (service_count, is_down) = (list.0.len(), !list.0.is_empty());

        self.add_decision_blocker(&mut list, is_outside);
        // A hung disk can be the cause of any wait. The finding about a failed write already names the disk.
        let is_disk_hung = cluster.cannot_write() && cluster.disk_error().is_none();
        let unwritable = status.nodes.iter().find(|node| node.cannot_write && (!is_outside || is_disk_hung));
        list.add(
            Degraded,
            unwritable.map(|node| FindingKind::CannotWrite { node: node.name.clone(), blocks_decisions: false }),
        );
        self.add_risks(&mut list, now, status, forecast, is_down);
        if !is_down {
            let opening = self.running_groups(status, list.0.iter().all(|finding| finding.severity == Info));
            list.0.insert(service_count, opening);
        }

        // A node whose packets are refused counts as offline, so the refusal comes before any advice about that node.
        let is_waiting = list.0.iter().any(|finding| {
            use FindingKind::{AwaitsPeers, NoLease, NotStarted, OwnerSilent};
            matches!(finding.kind, AwaitsPeers { .. } | NoLease { .. } | NotStarted { .. } | OwnerSilent { .. })
        });
        let is_explained =
            is_waiting && self.epoch.wait_condition().is_some_and(|waiting| waiting.kind == WaitKind::RejectedPackets);
        if let Some(reason) = cluster.describe_any_refused_peer(now).filter(|_| !is_explained) {
            list.0.insert(1, Finding { kind: FindingKind::PeerRefused { reason }, severity: Info, is_planned: false });
        }

        self.add_planned_states(&mut list, status, is_outside);
        list.add(Degraded, cluster.config().cluster.has_short_key.then_some(FindingKind::ShortKey));
        list.add(Degraded, self.fence_in_flight());
        list.add(Degraded, cluster.undecoded_model_note().map(FindingKind::Notice));
        super::replication::add_replication_findings(cluster, &mut list, &status.replication);
        self.add_address_findings(&mut list, status, unreachable);
        self.add_virtual_servers(&mut list, false);
        self.add_host_findings(&mut list, status);
        self.add_notes(&mut list, now);
        list.0
    }

    /// Returns the finding about a node that is alive although a fence command against it may still act (R-PAIR-9).
    fn fence_in_flight(&self) -> Option<FindingKind> {
        let cluster = self.cluster;
        let mut targets = cluster.fence_targets().into_iter();
        let node = targets.find(|node| node == cluster.local() || cluster.members().is_alive(node))?;
        let is_serving =
            |state: &ClusterState| state.is_admitted(&node) && state.resources_active_on(&node).next().is_some();
        Some(FindingKind::FenceInFlight {
            node: node.to_string(),
            is_serving: cluster.cluster_state().is_some_and(is_serving),
        })
    }

    /// Adds the findings of a node that is not a working member of the cluster. Returns false if it is one.
    fn add_local_problem(&self, list: &mut Findings, now: Timestamp, status: &Status) -> bool {
        let cluster = self.cluster;
        let is_served =
            |group: &GroupView| group.state == RunState::Started && group.node.as_ref() == Some(&status.local);
        let local_groups = || FindingKind::LocalGroups {
            running: status
                .groups
                .iter()
                .filter(|group| is_served(group))
                .map(|group| group.label().to_owned())
                .collect(),
            has_state: status.epoch.is_some(),
        };
        let is_outside = cluster.has_no_epoch() || !self.lease.confirmed();
        let fault = if let Some(error) = cluster.disk_error() {
            Some(FindingKind::DiskFailed { error: error.to_string() })
        } else if cluster.members().is_local_name_duplicated() {
            Some(FindingKind::DuplicateName { node: status.local.clone() })
        } else if self.lease.is_isolated() {
            let (cause, suspects) = describe_isolation(cluster);
            Some(FindingKind::Isolated { cause: cause.to_string(), suspects: suspects.to_string() })
        } else {
            cluster.exclusion_reason(now).filter(|_| is_outside).map(|reason| FindingKind::Excluded { reason })
        };
        if fault.is_some() {
            list.add(Info, local_groups());
            list.add(Failed, fault);
            return true;
        }

        if cluster.has_no_epoch() {
            let waiting =
                || self.epoch.wait_reason().map(|reason| format!("{reason}{}", self.epoch.describe_time_left(now)));
            let reason = cluster.rollback().identity_change_reason.clone().or_else(waiting);
            list.add(
                Failed,
                FindingKind::NotStarted { reason: reason.unwrap_or_else(|| cluster.describe_missing_peers()) },
            );
        } else if is_outside && self.lost_state().is_none() {
            let has_lease = self.lease.term().is_valid_at(now);
            let is_serving = has_lease && status.groups.iter().filter(|it| it.is_wanted()).all(is_served);
            let is_silent = !has_lease && !self.lease.held_addresses(self.resources).is_empty();
            let wait = FindingKind::AwaitsPeers {
                peers: cluster.describe_peers(),
                reason: self.peer_wait_reason(),
                is_silent,
            };
            list.add(Info, local_groups());
            list.add(if is_serving { Degraded } else { Failed }, wait);
        } else {
            return false;
        }
        list.add(Info, refused_packets(cluster, now));
        true
    }

    pub(super) fn peer_wait_reason(&self) -> String {
        self.epoch.wait_reason().map_or_else(|| self.cluster.describe_missing_peers(), str::to_owned)
    }

    /// Returns the finding that most voters have lost the cluster state.
    fn lost_state(&self) -> Option<FindingKind> {
        let gone =
            self.epoch.voters_without_state(self.cluster).filter(|_| self.cluster.agreed_pair_peer().is_none())?;
        Some(FindingKind::StateLost { nodes: gone.iter().map(ToString::to_string).collect() })
    }

    /// Adds the fault for which a member's cluster cannot make any decision.
    fn add_decision_blocker(&self, list: &mut Findings, is_outside: bool) {
        list.add(Failed, self.lost_state().filter(|_| !is_outside));
        let node = self.lease.blocking_read_only_node(self.cluster).filter(|_| !is_outside);
        list.add(
            Degraded,
            node.map(|node| FindingKind::CannotWrite { node: node.to_string(), blocks_decisions: true }),
        );
    }

    /// Returns the finding that the enabled groups are running. `is_complete` is true if nothing threatens them.
    fn running_groups(&self, status: &Status, is_complete: bool) -> Finding {
        let name = |group: &GroupView| {
            (group.label().to_owned(), group.node.clone().unwrap_or_else(|| "this node".to_owned()))
        };
        let partial = self.cluster.cluster_state().and_then(|state| {
            let mut running =
                state.model.groups.iter().zip(&status.groups).filter(|(_, view)| view.state == RunState::Started);
            running.find(|(group, _)| state.overrides.enabled_members(group).len() < group.resources.len())
        });
        if let Some((group, node)) = partial.map(|(_, view)| name(view)) {
            return Finding { kind: FindingKind::PartlyDisabled { group, node }, severity: Degraded, is_planned: true };
        }

        let mut wanted = status.groups.iter().filter(|group| group.is_wanted());
        let has_disabled = status.groups.iter().any(|group| group.health == Some(GroupHealth::Disabled));
        let is_unmonitored = crate::admin::maintenance::has_unmonitored_group(self.cluster);
        let kind = match wanted.next().map(name) {
            Some(first) => {
                FindingKind::Running { count: 1 + wanted.count(), first, has_disabled, is_unmonitored, is_complete }
            }
            None => FindingKind::NoGroups {
                has_disabled,
                has_anycast: !self.cluster.config().addressing.anycast.is_empty(),
                is_complete,
            },
        };
        Finding { kind, severity: Info, is_planned: false }
    }
}
