//! Builds the cluster that a configuration describes, assuming that everything is healthy.

use crate::takeover::{state_after_confirm_off, try_apply};
use crate::{Forecast, ForecastInputs, Watchdog};
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use hearth_cib::{AttributeChange, AttributeOwner, ClusterState, Entry, MAX_VOTERS, MemberState, ResourceState, Voter};
use hearth_config::Config;
use hearth_model::graph::{FAILBACK_ATTRIBUTE, NodeCheck};
use hearth_scheduler::score::UnitExplanation;
use hearth_scheduler::{Destination, LiveView, destinations, explain_scores};
use hearth_types::{EpochName, GroupId, NEWEST_WIRE_VERSION, NodeIdentity, NodeName};

/// A cluster whose nodes reach every ping node, pass every check, and report a promotion score for every instance.
#[derive(Clone)]
pub struct HealthyPreview<'a> {
    config: &'a Config,
    cluster_state: ClusterState,
    view: LiveView,
    /// The attributes that each node sets when it joins.
    attributes: BTreeMap<String, String>,
}

impl<'a> HealthyPreview<'a> {
    /// Returns the cluster before any node has joined. `attributes` are those that its agents are assumed to set.
    pub fn offline(config: &'a Config, mut attributes: BTreeMap<String, String>) -> HealthyPreview<'a> {
        let nodes = &config.cluster.nodes;
        let voter = |name: &NodeName| Voter { name: name.clone(), identity: NodeIdentity(1) };
        let epoch = EpochName { number: 1, founder: config.cluster.local.clone(), nonce: 0 };
        let mut state = ClusterState::new(epoch, nodes.iter().take(MAX_VOTERS).map(voter).collect());
        state.wire_version = NEWEST_WIRE_VERSION;
        try_apply(&mut state, &Entry::Configure { model: config.resources.clone(), digest: 0, nodes: nodes.clone() });

        let checks = config.model.graph.checks().values().flatten().map(|check| check.attribute.clone());
        attributes
            .extend(checks.chain([FAILBACK_ATTRIBUTE.into()]).map(|name| (name, NodeCheck::attribute_value(Ok(())))));
        let roles = config.resources.resources().filter(|(_, spec)| spec.is_promoted_role());
        attributes.extend(roles.map(|(_, spec)| (format!("master-{}", spec.primitive()), "1".into())));

        HealthyPreview {
            config,
            cluster_state: state,
            view: LiveView { model: config.model.clone(), ..LiveView::default() },
            attributes,
        }
    }

    /// Adds nodes as online members. No group moves until [`HealthyPreview::settled`] is called.
    #[must_use]
    pub fn with_nodes<'n>(mut self, nodes: impl IntoIterator<Item = &'n NodeName>) -> HealthyPreview<'a> {
        let settings = &self.config.cluster;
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
    /// repeats.
    #[must_use]
    pub fn settled(mut self) -> HealthyPreview<'a> {
        let mut seen = Vec::new();
        while !seen.contains(&self.cluster_state.may_be_active) {
            seen.push(self.cluster_state.may_be_active.clone());
            self.apply_destinations(&destinations(&self.cluster_state, &self.view, |_, _| false));
        }
        self
    }

    fn apply_destinations(&mut self, destinations: &[Destination]) {
        let (state, model) = (&mut self.cluster_state, self.config.resources.groups.iter());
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

    /// Returns the node scores of each top-level resource of resources.crm.
    pub fn scores(&self) -> Vec<UnitExplanation> {
        explain_scores(&self.cluster_state, &self.view)
    }

    /// Returns the forecast. A configured watchdog is assumed to be an armed hardware watchdog.
    pub fn forecast(&self) -> Forecast {
        let settings = &self.config.cluster;
        let armed = settings.nodes.iter().filter(|_| settings.watchdog.is_some());
        let watchdogs = armed.map(|node| (node.clone(), Watchdog::Hardware)).collect();
        let (cluster_state, view, peer_has_own_devices) =
            (&self.cluster_state, &self.view, settings.fencing.covers_only_peer);
        ForecastInputs { settings, cluster_state, view, watchdogs: &watchdogs, peer_has_own_devices }.forecast()
    }

    /// Returns the line that `hearth status` would show for this forecast.
    pub fn protection_summary(&self, forecast: &Forecast) -> String {
        crate::protection_summary(self.config, Some((&self.cluster_state, forecast)))
    }
}
