//! Builds the cluster that a configuration describes, assuming that everything is healthy.

use crate::takeover::{state_after_confirm_off, try_apply};
use crate::{Forecast, ForecastInputs, ModelCache, Watchdog};
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::rc::Rc;
use alloc::string::String;
use alloc::vec::Vec;
use hearth_cib::{
    AttributeChange, AttributeOwner, ClusterState, Entry, InSyncSet, MAX_VOTERS, MemberState, ResourceState, Voter,
};
use hearth_config::{ClusterConfig, Config};
use hearth_model::CompiledModel;
use hearth_model::graph::{FAILBACK_ATTRIBUTE, NodeCheck};
use hearth_scheduler::score::UnitExplanation;
use hearth_scheduler::{Destination, DestinationBlocker, LiveView, explain_scores};
use hearth_types::{EpochName, GroupId, GroupSpec, NodeIdentity, NodeName, ResourceModel};

/// Returns the state of a fictitious cluster that no node has joined yet. All of its replicas are in sync.
pub(crate) fn new_cluster_state(nodes: &[NodeName], voters: Vec<Voter>, model: ResourceModel) -> ClusterState {
    let founder = nodes.first().cloned().unwrap_or_else(|| NodeName::new("nobody"));
    let mut state = ClusterState::new(EpochName { number: 1, founder, nonce: 0 }, voters);
    try_apply(&mut state, &Entry::Configure { model, digest: 0, nodes: nodes.to_vec() });
    let in_sync = |group| InSyncSet { members: state.data_nodes(group).cloned().collect(), ..InSyncSet::default() };
    let replicated = state.model.resources().filter(|(_, spec)| spec.is_replicated());
    state.in_sync = replicated.map(|(group, spec)| (spec.id.clone(), in_sync(group))).collect();
    state
}

/// A cluster whose nodes reach every ping node, pass every check, and report a promotion score for every instance.
#[derive(Clone)]
pub struct HealthyPreview<'a> {
    settings: &'a ClusterConfig,
    resources: &'a ResourceModel,
    cluster_state: ClusterState,
    view: LiveView,
    cache: Rc<ModelCache>,
    /// The attributes that each node sets when it joins.
    attributes: BTreeMap<String, String>,
}

impl<'a> HealthyPreview<'a> {
    /// Returns the cluster before any node has joined.
    pub fn offline(config: &'a Config) -> HealthyPreview<'a> {
        HealthyPreview::new(&config.cluster, &config.resources, config.model.clone())
    }

    pub(crate) fn new(
        settings: &'a ClusterConfig,
        resources: &'a ResourceModel,
        model: CompiledModel,
    ) -> HealthyPreview<'a> {
        let nodes = &settings.nodes;
        let voter = |name: &NodeName| Voter { name: name.clone(), identity: NodeIdentity(1) };
        let state = new_cluster_state(nodes, nodes.iter().take(MAX_VOTERS).map(voter).collect(), resources.clone());

        let checks = model.graph.checks().values().flatten().map(|check| check.attribute.clone());
        let mut attributes: BTreeMap<String, String> =
            checks.chain([FAILBACK_ATTRIBUTE.into()]).map(|name| (name, NodeCheck::attribute_value(Ok(())))).collect();
        let roles = resources.resources().filter(|(_, spec)| spec.is_promoted_role());
        attributes.extend(roles.map(|(_, spec)| (format!("master-{}", spec.primitive()), "1".into())));

        HealthyPreview {
            settings,
            resources,
            cluster_state: state,
            view: LiveView { model, ..LiveView::default() },
            cache: Rc::default(),
            attributes,
        }
    }

    /// Assumes that the agents set these attributes on the nodes that join from now on.
    #[must_use]
    pub fn assuming(mut self, attributes: BTreeMap<String, String>) -> HealthyPreview<'a> {
        self.attributes = attributes.into_iter().chain(self.attributes).collect();
        self
    }

    /// Adds nodes as online members. No group moves until [`HealthyPreview::settled`] is called.
    #[must_use]
    pub fn with_nodes<'n>(mut self, nodes: impl IntoIterator<Item = &'n NodeName>) -> HealthyPreview<'a> {
        let settings = self.settings;
        for node in nodes {
            let Some(info) = self.cluster_state.nodes.get_mut(node) else { continue };
            let targets = settings.ping_targets.iter().filter(|target| target.is_usable()).count() as u16;
            (info.member, info.generation) = (MemberState::Admitted, info.generation.next());
            (info.has_probed, info.uses_lease, info.ping_counts) = (true, true, (targets, targets));
            info.watchdog_ms = settings.watchdog.as_ref().map(|_| 1);

            let incarnation = info.incarnation;
            let change = |(name, value): (&String, &String)| AttributeChange {
                owner: AttributeOwner::Transient(node.clone()),
                name: name.clone(),
                value: Some(value.clone()),
            };
            let changes = self.attributes.iter().map(change).collect();
            let number = self.cluster_state.attributes.last_update_number(node, incarnation) + 1;
            try_apply(&mut self.cluster_state, &Entry::Attributes { node: node.clone(), incarnation, number, changes });
            self.view.alive.insert(node.clone());
        }
        self
    }

    /// Switches a node off. No group moves until [`HealthyPreview::settled`] is called.
    #[must_use]
    pub fn without_node(mut self, node: &NodeName) -> HealthyPreview<'a> {
        self.cluster_state = state_after_confirm_off(&self.cluster_state, node);
        self.view.alive.remove(node);
        self
    }

    /// Moves every group to its stable node.
    ///
    /// The planner's placement is final for the promotion scores that it knows, but only running instances have one.
    /// Each clone in a chain of promotions therefore takes another iteration. The iterations end when a placement
    /// repeats, or at once if no group can wait for a promotion or a predecessor.
    #[must_use]
    pub fn settled(mut self) -> HealthyPreview<'a> {
        let mut seen = Vec::new();
        while !seen.contains(&self.cluster_state.may_be_active) {
            seen.push(self.cluster_state.may_be_active.clone());
            let destinations = self.cache.destinations(&self.cluster_state, &self.view, |_, _| false);
            self.apply_destinations(&destinations);
            let waits = |it: &Destination| matches!(it.blocker, Some(DestinationBlocker::Predecessor(_)));
            if !destinations.iter().any(waits) && !self.resources.resources().any(|(_, spec)| spec.is_promoted_role()) {
                break;
            }
        }
        self
    }

    fn apply_destinations(&mut self, destinations: &[Destination]) {
        let (state, model) = (&mut self.cluster_state, self.resources.groups.iter());
        (state.assignments, state.group_limits) = Default::default();
        (state.may_be_active, state.states) = Default::default();

        for (group, Destination { node, members, .. }) in model.zip(destinations) {
            let Some(node) = node.as_ref().filter(|_| *members > 0) else { continue };
            let assignment =
                hearth_cib::Assignment { node: node.clone(), id: Default::default(), reason: String::new() };
            state.assignments.insert(group.id.clone(), assignment);
            if let Some(excluded) = group.resources.get(*members) {
                state.group_limits.insert(group.id.clone(), excluded.id.clone());
            }
            for key in group.resources.iter().take(*members).map(|member| (member.id.clone(), node.clone())) {
                state.may_be_active.insert(key.clone(), Default::default());
                state.states.insert(key, ResourceState::Started);
            }
        }
    }

    /// Returns the node on which a group is running.
    pub fn node_of(&self, group: &GroupId) -> Option<&NodeName> {
        self.cluster_state.assignments.get(group).map(|assignment| &assignment.node)
    }

    /// Returns the number of a group's members that are running.
    pub(crate) fn running_members(&self, group: &GroupSpec) -> usize {
        self.node_of(&group.id).map_or(0, |_| self.cluster_state.included_members(group).len())
    }

    /// Returns the node scores of each top-level resource of resources.crm.
    pub fn scores(&self) -> Vec<UnitExplanation> {
        explain_scores(&self.cluster_state, &self.view)
    }

    /// Returns the forecast. A configured watchdog is assumed to be an armed hardware watchdog.
    pub fn forecast(&self) -> Forecast {
        self.forecast_fault(false)
    }

    /// Returns the forecast for the time before a watchdog, or the fencing by a majority, has proven that the node is off. With
    /// `is_host_up`, only the node's daemon has failed.
    pub fn forecast_before_proof(&self, is_host_up: bool) -> Forecast {
        let (mut settings, mut preview) = (ClusterConfig { watchdog: None, ..self.settings.clone() }, self.clone());
        if settings.nodes.len() > 2 && core::mem::take(&mut settings.fencing).is_configured() {
            (settings.permits.unfenced, settings.permits.without_majority) = (false, false);
        }
        preview.cluster_state.nodes.values_mut().for_each(|node| node.watchdog_ms = None);
        HealthyPreview { settings: &settings, ..preview }.forecast_fault(is_host_up)
    }

    fn forecast_fault(&self, is_host_up: bool) -> Forecast {
        let settings = self.settings;
        let armed = settings.nodes.iter().filter(|_| settings.watchdog.is_some());
        let watchdogs = armed.map(|node| (node.clone(), Watchdog::Hardware)).collect();
        let (cluster_state, view, peer_has_own_devices) =
            (&self.cluster_state, &self.view, settings.fencing.covers_only_peer);
        ForecastInputs { settings, cluster_state, view, watchdogs: &watchdogs, peer_has_own_devices, is_host_up }
            .forecast_with(&self.cache)
    }

    /// Returns the line that `hearth status` would show for this forecast.
    pub fn protection_summary(&self, config: &Config, forecast: &Forecast) -> String {
        crate::protection_summary(config, Some((&self.cluster_state, forecast)))
    }
}
