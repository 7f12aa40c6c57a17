//! The cluster that a configuration describes, in perfect health.

use crate::takeover::{confirmed_off, try_apply};
use crate::{Facts, Forecast, Watchdog};
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use hearth_cib::{AttributeChange, Entry, Holder, MemberState, Record, ResourceState, VOTERS_MAX, Voter};
use hearth_config::Config;
use hearth_model::graph::{FAILBACK_ATTRIBUTE, NodeCheck};
use hearth_scheduler::score::Why;
use hearth_scheduler::{Alive, Destination, destinations, scores};
use hearth_types::{EpochName, GroupId, NEWEST_WIRE_VERSION, NodeIdentity, NodeName};

/// A cluster whose nodes reach every ping node, pass every check, and report a promotion score for every instance.
#[derive(Clone)]
pub struct Preview<'a> {
    config: &'a Config,
    record: Record,
    view: Alive,
    /// The attributes that each node sets when it joins.
    attributes: BTreeMap<String, String>,
}

impl<'a> Preview<'a> {
    /// Returns the cluster before any node has joined. `attributes` are those that its agents are assumed to set.
    pub fn offline(config: &'a Config, mut attributes: BTreeMap<String, String>) -> Preview<'a> {
        let nodes = &config.cluster.nodes;
        let voter = |name: &NodeName| Voter { name: name.clone(), identity: NodeIdentity(1) };
        let epoch = EpochName { number: 1, founder: config.cluster.local.clone(), nonce: 0 };
        let mut record = Record::found(epoch, nodes.iter().take(VOTERS_MAX).map(voter).collect());
        record.wire_version = NEWEST_WIRE_VERSION;
        try_apply(&mut record, &Entry::Configure { model: config.resources.clone(), digest: 0, nodes: nodes.clone() });

        let checks = config.model.graph.checks().values().flatten().map(|check| check.attribute.clone());
        attributes.extend(checks.chain([FAILBACK_ATTRIBUTE.into()]).map(|name| (name, NodeCheck::value(Ok(())))));
        let roles = config.resources.resources().filter(|(_, spec)| spec.is_promoted_role());
        attributes.extend(roles.map(|(_, spec)| (format!("master-{}", spec.primitive()), "1".into())));

        Preview { config, record, view: Alive { model: config.model.clone(), ..Alive::default() }, attributes }
    }

    /// Lets nodes join. Nothing moves before [`Preview::settled`].
    #[must_use]
    pub fn with<'n>(mut self, nodes: impl IntoIterator<Item = &'n NodeName>) -> Preview<'a> {
        let settings = &self.config.cluster;
        for node in nodes {
            let Some(known) = self.record.nodes.get_mut(node) else { continue };
            let targets = settings.ping_targets.iter().filter(|target| target.counts()).count() as u16;
            (known.member, known.admission) = (MemberState::Admitted, known.admission.next());
            (known.probed, known.leased, known.pings) = (true, true, (targets, targets));
            known.watchdog_ms = settings.watchdog.as_ref().map(|_| 1);

            let incarnation = known.incarnation;
            let change = |(name, value): (&String, &String)| AttributeChange {
                of: Holder::Run(node.clone()),
                name: name.clone(),
                value: Some(value.clone()),
            };
            let changes = self.attributes.iter().map(change).collect();
            let number = self.record.attributes.said_by(node, incarnation) + 1;
            try_apply(&mut self.record, &Entry::Attributes { node: node.clone(), incarnation, number, changes });
            self.view.alive.insert(node.clone());
        }
        self
    }

    /// Switches a node off. Nothing moves before [`Preview::settled`].
    #[must_use]
    pub fn without(mut self, node: &NodeName) -> Preview<'a> {
        self.record = confirmed_off(&self.record, node);
        self.view.alive.remove(node);
        self
    }

    /// Moves every group to the node on which it comes to rest.
    ///
    /// The planner's placement is final for the promotion scores that it knows, but only running instances have one. Each clone in
    /// a chain of promotions therefore takes another round. The rounds end when a placement repeats.
    #[must_use]
    pub fn settled(mut self) -> Preview<'a> {
        let mut seen = Vec::new();
        while !seen.contains(&self.record.may_be_active) {
            seen.push(self.record.may_be_active.clone());
            self.go_to(&destinations(&self.record, &self.view, |_, _| false));
        }
        self
    }

    fn go_to(&mut self, destinations: &[Destination]) {
        let (record, model) = (&mut self.record, self.config.resources.groups.iter());
        (record.assignments, record.limits) = Default::default();
        (record.may_be_active, record.states) = Default::default();

        for (group, Destination { node, members, .. }) in model.zip(destinations) {
            let Some(node) = node.as_ref().filter(|_| *members > 0) else { continue };
            let assignment =
                hearth_cib::Assignment { node: node.clone(), id: Default::default(), reason: String::new() };
            record.assignments.insert(group.id.clone(), assignment);
            if let Some(excluded) = group.resources.get(*members) {
                record.limits.insert(group.id.clone(), excluded.id.clone());
            }
            for key in group.resources.iter().take(*members).map(|member| (member.id.clone(), node.clone())) {
                record.may_be_active.insert(key.clone(), Default::default());
                record.states.insert(key, ResourceState::Started);
            }
        }
    }

    /// Returns the node on which a group is running.
    pub fn node_of(&self, group: &GroupId) -> Option<&NodeName> {
        self.record.assignments.get(group).map(|assignment| &assignment.node)
    }

    /// Returns the scores of each unit of resources.crm.
    pub fn scores(&self) -> Vec<Why> {
        scores(&self.record, &self.view)
    }

    /// Returns the forecast. A configured watchdog is assumed to be an armed hardware watchdog.
    pub fn forecast(&self) -> Forecast {
        let settings = &self.config.cluster;
        let armed = settings.nodes.iter().filter(|_| settings.watchdog.is_some());
        let watchdogs = armed.map(|node| (node.clone(), Watchdog::Hardware)).collect();
        Facts { settings, record: &self.record, view: &self.view, watchdogs: &watchdogs }.forecast()
    }

    /// Returns the line that `hearth status` would show for this forecast.
    pub fn protection(&self, forecast: &Forecast) -> String {
        crate::protection(self.config, Some((&self.record, forecast)))
    }
}
