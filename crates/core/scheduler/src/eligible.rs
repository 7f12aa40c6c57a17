//! The eligibility rule, which sorts the nodes that can run a group into tiers.
//!
//! A better tier outweighs every score. The rule is the same for a group of haresources, a resource of resources.crm
//! and a promoted role. Nodes that cannot run the group at all have an [`Obstacle`](crate::obstacle_search::Obstacle) instead.
//!
//! Rule R-TAKE-15: Health outranks history, in the order of the fields of `NodeTier`. The DC ends a requested placement
//! when a check begins to fail on its node, except in maintenance.

use crate::LiveView;
use crate::obstacle_search::check_results;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use hearth_cib::{ClusterState, PlacementKind, RequestedPlacement};
use hearth_model::graph::{FAILBACK_ATTRIBUTE, NodeCheck, NodePriority};
use hearth_types::{AutoFailback, GroupSpec, Index, NodeFact, NodeName, ResourceSpec};

/// The suitability of a node, apart from its score. A greater tier is better, and each field outweighs the later ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct NodeTier {
    /// The log index of the request that returns a group to this node, which has its newest data (R-TAKE-21).
    data_return: Option<Index>,
    /// True unless the node is quarantined. It is also true for a quarantined owner, because a quarantine only keeps
    /// new groups away.
    is_not_quarantined: bool,
    /// The number of ping nodes that the node reaches (R-MEM-9).
    reachable_pings: u16,
    /// False if a restart has not repaired the group on this node, or on another one that this node is not ready to replace (R-TAKE-23).
    may_serve: bool,
    /// The log index of the newest operator move that allows this node.
    operator_move: Option<Index>,
    /// False if a readiness test is failing on a node that neither has the group nor was named in a request.
    is_ready: bool,
    /// The priority of the node with its weights, or 0 for a group without `priority::`.
    priority: u8,
    /// The number of `prefers::` checks that pass, or 0 for a group with `priority::`.
    passed_checks: usize,
    /// False if a failback must wait until heartbeats pass on the node's service interface (R-MEM-7).
    has_open_port: bool,
    /// The log index of the newest requested placement, of any kind, that allows this node.
    requested_placement: Option<Index>,
    /// False if a failback must wait for the time of `auto_failback on TIME`.
    is_failback_ready: bool,
}

/// Why a node is in a lower tier than another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TierDeficit {
    Quarantined,
    Pings {
        reached: u16,
        best: u16,
    },
    Unrepaired,
    Unready,
    /// The requested placement with this index allows only the other node.
    Request(Index),
    Priority {
        own: u8,
        best: u8,
    },
    Checks,
    BlockedPort,
    FailbackDelay,
}

impl NodeTier {
    /// Returns the tier of a node for the instances of a clone. They should run on every node, so only a quarantine
    /// counts.
    pub(crate) fn for_instance(view: &LiveView, node: &NodeName, is_owner: bool) -> NodeTier {
        NodeTier { is_not_quarantined: is_owner || !view.quarantined.contains_key(node), ..NodeTier::default() }
    }

    /// Returns true if an operator or an adoption has requested this node.
    pub(crate) fn is_requested(self) -> bool {
        self.requested_placement.is_some()
    }

    /// Returns why this tier is below `other`, or `None` if it is not.
    pub(crate) fn deficit(self, other: NodeTier) -> Option<TierDeficit> {
        if self >= other {
            None
        } else if self.data_return != other.data_return {
            other.data_return.map(TierDeficit::Request)
        } else if self.is_not_quarantined != other.is_not_quarantined {
            Some(TierDeficit::Quarantined)
        } else if self.reachable_pings != other.reachable_pings {
            Some(TierDeficit::Pings { reached: self.reachable_pings, best: other.reachable_pings })
        } else if self.may_serve != other.may_serve {
            Some(TierDeficit::Unrepaired)
        } else if self.operator_move != other.operator_move {
            other.operator_move.map(TierDeficit::Request)
        } else if self.is_ready != other.is_ready {
            Some(TierDeficit::Unready)
        } else if self.priority != other.priority {
            Some(TierDeficit::Priority { own: self.priority, best: other.priority })
        } else if self.passed_checks != other.passed_checks {
            Some(TierDeficit::Checks)
        } else if self.has_open_port != other.has_open_port {
            Some(TierDeficit::BlockedPort)
        } else if self.requested_placement != other.requested_placement {
            other.requested_placement.map(TierDeficit::Request)
        } else {
            Some(TierDeficit::FailbackDelay)
        }
    }
}

/// Returns false if all of these nodes are in the same tier for every group. This is the usual case.
pub(crate) fn may_tiers_differ<'n>(
    state: &ClusterState,
    view: &LiveView,
    mut nodes: impl Iterator<Item = &'n NodeName>,
) -> bool {
    let first = nodes.next().map(|node| reachable_ping_count(state, node));
    nodes.any(|node| Some(reachable_ping_count(state, node)) != first)
        || !state.placements.is_empty()
        || !view.quarantined.is_empty()
        || !view.blocked_ports.is_empty()
        || !view.model.graph.checks().is_empty()
        || view.model.graph.failback_delay().is_some()
        || tier_facts(state).next().is_some()
}

/// Returns the facts on which tiers depend, each with its node.
pub(crate) fn tier_facts(state: &ClusterState) -> impl Iterator<Item = (&NodeName, NodeFact<'_>)> {
    let names =
        |node| state.attributes.transient_names(node).filter_map(move |name| Some((node, NodeFact::parse(name)?)));
    let facts = state.node_order.iter().flat_map(names);
    facts.filter(|(_, fact)| fact.unready_group().is_some() || matches!(fact, NodeFact::Unrepaired(_)))
}

fn reachable_ping_count(state: &ClusterState, node: &NodeName) -> u16 {
    state.nodes.get(node).map_or(0, |node| node.ping_counts.0)
}

/// Evaluates nodes for groups that must run together.
pub(crate) struct Eligibility<'a> {
    cluster_state: &'a ClusterState,
    view: &'a LiveView,
    groups: &'a [&'a GroupSpec],
    /// The nodes that have the groups and can keep them.
    owners: &'a [&'a NodeName],
    requests: Vec<&'a RequestedPlacement>,
    /// True if a restart has not repaired one of the groups on some node, and none of them needs patience.
    is_unrepaired: bool,
}

impl<'a> Eligibility<'a> {
    pub(crate) fn new(
        state: &'a ClusterState,
        view: &'a LiveView,
        groups: &'a [&'a GroupSpec],
        owners: &'a [&'a NodeName],
    ) -> Eligibility<'a> {
        let requests = groups.iter().filter_map(|group| state.placements.get(&group.id)).collect();
        let is_unrepaired =
            groups.iter().any(|group| state.node_order.iter().any(|node| state.is_unrepaired(node, group)))
                && !groups.iter().flat_map(|group| &group.resources).any(ResourceSpec::needs_patience);
        Eligibility { cluster_state: state, view, groups, owners, requests, is_unrepaired }
    }

    /// Returns the tier of a node.
    ///
    /// A blocked port and the failback delay should only delay a voluntary move. They therefore lower the tier only if
    /// a current owner is as good as this node in all criteria that rank higher.
    pub(crate) fn tier(&self, node: &NodeName) -> NodeTier {
        let mut tier = self.unconditional_tier(node);
        if self.is_return_unopposed(node, tier) {
            return NodeTier { priority: NodePriority::FIXED, ..tier };
        }
        if self.owners.contains(&node) {
            return tier;
        }

        let owners = || self.owners.iter().map(|owner| self.unconditional_tier(owner));
        if let Some(owner) = self.owners.first().filter(|_| self.priorities().is_some()) {
            tier.priority = self.priority_against_owner((node, tier), owner);
        }
        if self.is_port_blocked(node) {
            tier.has_open_port =
                !owners().any(|owner| NodeTier { requested_placement: tier.requested_placement, ..owner } == tier);
        }
        if self.is_failback_delayed(node) {
            tier.is_failback_ready = !owners().any(|owner| owner == tier);
        }
        tier
    }

    fn priorities(&self) -> Option<&'a BTreeMap<NodeName, NodePriority>> {
        self.groups.iter().find_map(|group| self.view.model.graph.priorities().get(&group.id))
    }

    /// Returns true if a node takes a group with priorities from an owner whose priority is lower.
    fn preempts(&self, node: &NodeName) -> bool {
        self.cluster_state.model.auto_failback == AutoFailback::On
            && self.priorities().and_then(|nodes| nodes.get(node)).is_some_and(|priority| priority.preempts)
    }

    /// Returns true if a failback or the return after a drill requests this node for a group with priorities, and no
    /// other node would take the group from it. This must not depend on the owner, because a moving group has none.
    fn is_return_unopposed(&self, node: &NodeName, tier: NodeTier) -> bool {
        let would_preempt = |other: &NodeName| {
            self.cluster_state.is_admitted(other)
                && self.preempts(other)
                && self.priorities().is_some_and(|nodes| {
                    let fails = |check: &str| {
                        NodeCheck::parse_result(self.cluster_state.attribute(other, check)) == Some(false)
                    };
                    other != node && nodes[other].effective(|check| !fails(check)) > tier.priority
                })
        };
        tier.requested_placement > tier.operator_move
            && self.priorities().is_some_and(|nodes| !self.is_port_blocked(node) && !nodes.keys().any(would_preempt))
    }

    /// Returns the priority with which a node competes against the owner. A node that must not preempt is at best
    /// equal to the owner, so the group stays.
    fn priority_against_owner(&self, (node, tier): (&NodeName, NodeTier), owner: &NodeName) -> u8 {
        let owner_tier = self.unconditional_tier(owner);
        let higher_criteria =
            |tier: NodeTier| (tier.is_not_quarantined, tier.reachable_pings, tier.may_serve, tier.operator_move);
        let may_preempt = self.preempts(node) && !self.is_port_blocked(node) && !self.is_failback_delayed(node);
        match may_preempt || higher_criteria(tier) != higher_criteria(owner_tier) {
            true => tier.priority,
            false => tier.priority.min(owner_tier.priority),
        }
    }

    fn unconditional_tier(&self, node: &NodeName) -> NodeTier {
        let is_owner = self.owners.contains(&node);
        let matching_requests = || self.requests.iter().filter(|request| request.allows_node(node));
        let newest_request =
            |kind| matching_requests().filter(|request| request.kind() == kind).map(|request| request.index).max();
        let results =
            self.groups.iter().flat_map(|group| check_results(self.cluster_state, self.view, (group, node), false));
        // An unknown result must not evict a group, or a restart of the daemon would move it.
        let results = results.map(|(check, result)| (check, result.unwrap_or(is_owner)));
        let passes = |check: &str| results.clone().all(|(name, passes)| passes || name != check);
        let (priority, passed_checks) = match self.priorities() {
            Some(nodes) => (nodes.get(node).map_or(0, |priority| priority.effective(passes)), 0),
            None => (0, results.filter(|(_, passes)| *passes).count()),
        };
        let (state, groups) = (self.cluster_state, || self.groups.iter());
        let may_serve = |group: &&GroupSpec| {
            if is_owner { !state.is_unrepaired(node, group) } else { state.is_ready_backup(node, group) }
        };
        NodeTier {
            reachable_pings: reachable_ping_count(state, node),
            may_serve: !self.is_unrepaired || groups().all(may_serve),
            is_ready: is_owner
                || groups()
                    .all(|group| state.failed_test(node, group).or(state.differing_files(node, group)).is_none())
                || matching_requests().any(|request| request.to.is_some()),
            data_return: newest_request(PlacementKind::DataReturn),
            operator_move: newest_request(PlacementKind::Move),
            priority,
            passed_checks,
            has_open_port: true,
            requested_placement: matching_requests().map(|request| request.index).max(),
            is_failback_ready: true,
            ..NodeTier::for_instance(self.view, node, is_owner)
        }
    }

    /// Returns true if a failback to the node must wait until heartbeats pass on its service interface. The return
    /// after a failover drill does not wait, because the group was running on that node a moment ago.
    fn is_port_blocked(&self, node: &NodeName) -> bool {
        let ports = &self.view.blocked_ports;
        !ports.is_empty()
            && self.groups.iter().any(|group| ports.contains(&(group.id.clone(), node.clone())))
            && !self.requests.iter().any(|request| request.kind() == PlacementKind::DrillReturn)
    }

    fn is_failback_delayed(&self, node: &NodeName) -> bool {
        self.view.model.graph.failback_delay().is_some()
            && NodeCheck::parse_result(self.cluster_state.attribute(node, FAILBACK_ATTRIBUTE)) != Some(true)
    }
}
