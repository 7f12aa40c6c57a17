//! Reports on providers, probe ports and anycast addresses in the status. Their states are node attributes.

use crate::cluster::Cluster;
use crate::cluster::unreachable::unreachable_finding;
use crate::report::findings::Findings;
use crate::report::view::ReportContext;
use crate::resources::addressing::AnycastStatus;
use hearth_api::FindingSeverity::{Degraded, Failed, Info};
use hearth_api::{AttributeView, Finding, FindingKind, GroupHealth, GroupView, RunState, Status, node_facts};
use hearth_cib::ClusterState;
use hearth_scheduler::ProviderStatus;
use hearth_types::{NodeFact, NodeName};
use std::collections::BTreeMap;

/// Returns the digest of this node's local settings, which it publishes as a node attribute. Returns `None` for a witness.
pub(crate) fn local_settings(cluster: &Cluster, state: &ClusterState) -> Option<String> {
    let is_compared = !state.model.is_witness(cluster.local());
    hearth_config::local_settings_digest(cluster.config())
        .filter(|_| is_compared)
        .map(|digest| format!("{digest:016x}"))
}

/// Returns a finding for each running group whose check fails from an online node other than its owner.
fn unreachable_services(status: &Status) -> impl Iterator<Item = Finding> {
    let online = status.nodes.iter().filter(|node| node.online);
    let facts = online.flat_map(|node| status.node_facts(&node.name).map(move |(fact, reason)| (node, fact, reason)));
    let by_group = BTreeMap::from_iter(facts.filter_map(|(observer, fact, reason)| {
        let NodeFact::Unreachable(id) = fact else { return None };
        let group = status.groups.iter().find(|group| group.id == id && group.state == RunState::Started)?;
        let owner = group.node.clone().filter(|owner| *owner != observer.name)?;
        let (group, observer) = (group.label().to_string(), observer.name.clone());
        Some((id, FindingKind::ServiceUnreachable { id: id.into(), group, owner, observer, reason: reason.into() }))
    }));
    by_group.into_values().map(|kind| Finding { kind, severity: Degraded, is_planned: false })
}

/// Marks each running group that clients cannot reach as starting or blocked, and returns the findings that its reason does not show.
pub(super) fn mark_unreachable_groups(
    cluster: &Cluster,
    views: &mut [GroupView],
    attributes: &[AttributeView],
) -> Findings {
    let mut waits = Findings::default();
    let Some(state) = cluster.cluster_state() else { return waits };
    for (group, view) in state.model.groups.iter().zip(views).filter(|(_, view)| view.state == RunState::Started) {
        // The owner's own reports count before they are committed.
        let node = view.node.clone().unwrap_or_default();
        let fact = |wanted: NodeFact<'_>| {
            node_facts(attributes, &node).find(|(fact, _)| *fact == wanted).map(|(_, value)| value)
        };
        let Some((severity, kind)) =
            unreachable_finding(cluster, state.overrides.enabled_members(group), (&group.id, &node), fact)
        else {
            continue;
        };
        view.reason = kind.to_string().trim_end_matches('.').to_owned();
        if severity == Failed {
            (view.state, view.health) = (RunState::Blocked, Some(GroupHealth::Failed));
        } else {
            (view.state, view.health) = (RunState::Starting, Some(GroupHealth::Changing));
            waits.add(Info, kind);
        }
    }
    waits
}

impl ReportContext<'_> {
    /// Adds the findings about providers, anycast addresses and the settings for them. `waits` holds those about unreachable groups.
    pub(super) fn add_address_findings(&self, list: &mut Findings, status: &Status, mut waits: Findings) {
        list.0.append(&mut waits.0);
        let addressing = &self.cluster.config().addressing;
        let reports = |wanted: NodeFact<'static>| {
            let online = status.nodes.iter().filter(|node| node.online);
            online.filter_map(move |node| {
                Some((node.name.clone(), status.node_facts(&node.name).find(|(fact, _)| *fact == wanted)?.1))
            })
        };

        list.0.extend(unreachable_services(status));
        for ip in addressing.providers.values().map(|provider| provider.address.ip) {
            for (node, value) in reports(NodeFact::Provider(ip)) {
                let kind =
                    match ProviderStatus::decode(value).map(|(reported, error)| (reported, error.map(str::to_owned))) {
                        Some((ProviderStatus::Missed, error)) => FindingKind::ProviderMissed { ip, node, error },
                        Some((ProviderStatus::Unknown, Some(error))) => {
                            FindingKind::ProviderSilent { ip, node, error, is_owner: true }
                        }
                        Some((ProviderStatus::Standby, Some(error))) => {
                            FindingKind::ProviderSilent { ip, node, error, is_owner: false }
                        }
                        _ => continue,
                    };
                list.add(Degraded, kind);
            }
        }

        for ip in addressing.anycast_addresses() {
            let (mut serving, mut withdrawn) = (Vec::new(), None);
            for (node, value) in reports(NodeFact::Anycast(ip)) {
                match AnycastStatus::decode(value) {
                    Some(AnycastStatus::Serving) => serving.push(node),
                    Some(AnycastStatus::Failed(reason)) => withdrawn = withdrawn.or(Some((node, reason.to_string()))),
                    _ => {}
                }
            }
            let severity = if serving.is_empty() { Failed } else { withdrawn.as_ref().map_or(Info, |_| Degraded) };
            list.add(severity, FindingKind::Anycast { ip, serving, withdrawn });
        }
        list.add(Degraded, self.cluster.cluster_state().and_then(|state| settings_mismatch(state, status)));
    }
}

/// Returns a finding if a node would take a group over without the hook or the provider that another node has for it.
fn settings_mismatch(state: &ClusterState, status: &Status) -> Option<FindingKind> {
    let reports =
        |node: &&NodeName| state.is_admitted(node) && state.nodes[*node].has_probed && !state.model.is_witness(node);
    let is_online = |node: &&NodeName| status.nodes.iter().any(|view| view.online && view.name == node.as_str());
    let mut nodes = state.node_order.iter().filter(reports).filter(is_online);
    let first = nodes.next()?;
    let other =
        nodes.find(|node| state.fact(node, NodeFact::LocalSettings) != state.fact(first, NodeFact::LocalSettings))?;
    Some(FindingKind::LocalSettingsDiffer { nodes: [first.to_string(), other.to_string()] })
}
