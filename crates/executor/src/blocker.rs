//! The order of starts and stops on this node: within groups, between roles, and by order constraints.

use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;
use alloc::{format, vec};
use hearth_cib::Record;
use hearth_model::graph::{Action, Edge, Strength, Vertex};
use hearth_types::{Instance, NodeName, OpAction, ResourceId};

use crate::Executor;
use crate::local::{Local, State};
use crate::survey::{Effect, Intent, Progress, Survey};

/// What an action is waiting for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Wait {
    /// An action of this resource on this node.
    Local(ResourceId),
    /// A mandatory predecessor that is not assigned to this node and not known to be running elsewhere.
    Absent(Vertex),
    /// Other nodes.
    Remote { reason: String, is_lasting: bool },
}

impl Wait {
    fn on(it: &Local) -> Wait {
        Wait::Local(it.spec.id.clone())
    }

    /// Returns the reason as status shows it.
    pub(crate) fn reason(&self) -> String {
        match self {
            Wait::Local(id) => format!("it is waiting for {id}"),
            Wait::Absent(Vertex { resource, promoted: false }) => format!("it needs {resource}, which is not running"),
            Wait::Absent(Vertex { resource, .. }) => format!("it needs {resource}, which is not promoted"),
            Wait::Remote { reason, .. } => reason.clone(),
        }
    }
}

impl Executor {
    /// Returns what must happen before a resource may start or stop, or `None` if the order allows the action now.
    pub(crate) fn blocker(&self, it: &Local, action: Action, survey: &Survey) -> Option<Wait> {
        let local = match action {
            Action::Start => self.start_blocker(it, survey),
            Action::Stop => self.stop_blocker(it, survey),
        };
        local.or_else(|| self.remote_blocker(it, survey)).or_else(|| self.peer_blocker(it, action, survey))
    }

    fn start_blocker(&self, it: &Local, survey: &Survey) -> Option<Wait> {
        let Progress { first_down, last_stopping } = self.progress(it, survey);
        let earlier = first_down.filter(|(position, _)| *position < it.position);
        if let Some((_, id)) = earlier.or(last_stopping.filter(|(position, _)| *position > it.position)) {
            return Some(Wait::Local(id));
        }
        let copy = || self.copy_of_role(it).filter(|copy| !self.is_up(copy, survey));
        // Two rights to be promoted on one node would act on the same process.
        let is_rival = |role: &&Local| role.spec.id != it.spec.id && (role.holds() || role.is_changing());
        let role = || self.roles_of(it).find(|role| it.spec.is_promoted_role() && is_rival(role));
        if let Some(other) = copy().or_else(role) {
            return Some(Wait::on(other));
        }
        let edges = self.edges_before(it, Action::Start);
        let wait = edges.iter().find_map(|edge| self.start_edge_blocker(edge, edges, survey));
        // A dependent of its previous instance must be gone.
        let is_stale = |other: &Local, mandatory: bool| mandatory && other.in_model && self.is_stopping(other, survey);
        wait.or_else(|| self.find_follower(it, it.restarting, is_stale).map(Wait::on))
    }

    fn progress(&self, it: &Local, survey: &Survey) -> Progress {
        survey.groups.get(&it.group).cloned().unwrap_or_else(|| self.measure_progress(it, survey))
    }

    /// Returns the progress of a resource's group.
    pub(crate) fn measure_progress(&self, it: &Local, survey: &Survey) -> Progress {
        let members = || self.beside(it).filter(|member| member.in_model);
        let place = |member: &Local| (member.position, member.spec.id.clone());
        Progress {
            first_down: members().filter(|member| !self.is_up(member, survey)).map(place).min(),
            last_stopping: members().filter(|member| self.is_stopping(member, survey)).map(place).max(),
        }
    }

    fn start_edge_blocker(&self, edge: &Edge, all: &[Edge], survey: &Survey) -> Option<Wait> {
        let mut instances = self.instances(&edge.other).into_iter();
        match (edge.strength, edge.action) {
            (Strength::Exclusive, _) => instances.find(|other| other.is_changing()).map(Wait::on),
            (_, Action::Stop) => instances.find(|other| self.is_going_down(other, survey)).map(Wait::on),
            (Strength::Optional, _) => {
                let is_coming = |other: &&Local| self.intent(other, survey) == Intent::Run && !other.is_stalled;
                instances.filter(is_coming).find(|other| !self.is_up(other, survey)).map(Wait::on)
            }
            (Strength::Mandatory, _) => self.missing(edge, survey),
            (Strength::AnyOf(_), _) => {
                let mut alternatives = all.iter().filter(|other| other.strength == edge.strength);
                // The first edge of a set answers for all of them.
                let is_first = alternatives.next().is_some_and(|first| core::ptr::eq(first, edge));
                let wait = is_first.then(|| self.missing(edge, survey)).flatten();
                wait.filter(|_| alternatives.all(|other| self.missing(other, survey).is_some()))
                    .map(|_| Wait::Absent(edge.other.clone()))
            }
        }
    }

    /// Returns the wait for a mandatory predecessor that is not running.
    fn missing(&self, edge: &Edge, survey: &Survey) -> Option<Wait> {
        let instances = self.instances(&edge.other);
        // A predecessor that the cluster state lacks is the planner's matter: this node's files may be outdated.
        if instances.is_empty() || instances.iter().any(|other| self.is_up(other, survey)) {
            return None;
        }
        match instances.iter().find(|other| self.wanted(&other.spec.id)) {
            Some(other) => Some(Wait::on(other)),
            None if self.is_served_remotely(edge, |record, node| self.is_current(record, node)) => None,
            None => Some(Wait::Absent(edge.other.clone())),
        }
    }

    fn stop_blocker(&self, it: &Local, survey: &Survey) -> Option<Wait> {
        let is_awaited = |(position, id): &(usize, ResourceId)| {
            *position > it.position && self.resources.get(id).is_some_and(|later| self.is_going_down(later, survey))
        };
        if let Some((_, id)) = self.progress(it, survey).last_stopping.filter(is_awaited) {
            return Some(Wait::Local(id));
        }
        let holds_up = |other: &Local, mandatory: bool| {
            if other.ends_with_instance
                && other.op.is_none()
                && self.copy_of_role(other).is_some_and(|copy| copy.spec.id == it.spec.id)
            {
                return false;
            }
            let intent = self.intent(other, survey);
            let is_starting = other.doing(OpAction::Start) || other.doing(OpAction::MigrateFrom);
            let is_starting = is_starting && (mandatory || intent != Intent::Run);
            // `on_fail block` protects only the failed member, not the rest of its group.
            let is_exempt = other.group == it.group && self.is_left_alone(&other.spec.id);
            let is_kept_up = mandatory && other.is_undermined && other.holds() && !is_exempt;
            let may_be_active = other.state == State::Unknown && intent == Intent::Stop;
            self.is_going_down(other, survey) || is_starting || is_kept_up || may_be_active
        };
        let is_about_to_start = |other: &Local| {
            let is_due = other.state == State::Stopped && self.intent(other, survey) == Intent::Run;
            is_due && self.hindrance(self.now, other, survey).is_none()
        };
        let edge_blocker = |edge: &Edge| {
            let mut instances = self.instances(&edge.other).into_iter();
            match (edge.strength, edge.action) {
                (Strength::Exclusive, _) => instances.find(|other| other.is_changing()),
                // Waiting for a start that is itself waiting could deadlock.
                (_, Action::Start) => instances.find(|other| other.doing(OpAction::Start) || is_about_to_start(other)),
                (_, Action::Stop) => None,
            }
        };
        let follower = self.find_follower(it, true, holds_up);
        follower.or_else(|| self.edges_before(it, Action::Stop).iter().find_map(edge_blocker)).map(Wait::on)
    }

    /// Returns a resource that stops before `it` and matches. `matches` also learns whether the order is mandatory.
    ///
    /// A deep search continues through mandatory dependents that are not active here. Otherwise an address that went first, or a
    /// resource on another node, would break the chain.
    fn find_follower<'a>(
        &'a self,
        it: &'a Local,
        is_deep: bool,
        matches: impl Fn(&Local, bool) -> bool,
    ) -> Option<&'a Local> {
        let mut seen: BTreeSet<&ResourceId> = BTreeSet::new();
        // With each resource: whether the rest of its group still has to be searched.
        let mut open = vec![(it, true)];
        while let Some((next, with_group)) = open.pop() {
            let later = self.beside(next).take_while(|_| with_group).filter(|other| other.position > next.position);
            let roles = self.roles_of(next).filter(|_| !next.spec.is_promoted_role());
            let is_order = |edge: &&Edge| edge.action == Action::Stop && edge.strength != Strength::Exclusive;
            let ordered = self.edges_before(next, Action::Stop).iter().filter(is_order).flat_map(|edge| {
                self.instances(&edge.other).into_iter().map(|other| (other, edge.strength == Strength::Mandatory))
            });
            for (other, mandatory) in later.chain(roles).map(|other| (other, true)).chain(ordered) {
                if matches(other, mandatory) {
                    return Some(other);
                }
                let has_more = other.group != next.group || !self.graph.is_empty() || other.spec.is_cloned();
                if is_deep && mandatory && has_more && !other.holds() && seen.insert(&other.spec.id) {
                    open.push((other, other.group != next.group));
                }
            }
        }
        None
    }

    /// Returns true if a mandatory predecessor outside its group is going down, so that a resource must stop first.
    pub(crate) fn loses_predecessor(&self, it: &Local) -> bool {
        let takes_along = |edge: &Edge| {
            let instances = self.instances(&edge.other);
            let stays = |other: &&Local| other.effect == Effect::None && other.holds() && other.spec.is_numbered();
            instances.iter().any(|other| match other.effect {
                Effect::None => false,
                Effect::Interrupts => true,
                Effect::Leaves => !instances.iter().any(stays) && !self.is_served_remotely(edge, |_, _| true),
            })
        };
        self.copy_of_role(it).is_some_and(|copy| copy.effect != Effect::None)
            || self.edges_before(it, Action::Start).iter().filter(|edge| edge.propagates).any(takes_along)
    }

    /// Returns the resources outside its group that stop whenever a resource does.
    pub(crate) fn dependents<'a>(&'a self, it: &'a Local) -> impl Iterator<Item = &'a Local> {
        let ordered = self.graph.edges(&it.spec).into_iter().flat_map(|edges| &edges.dependents);
        ordered.flat_map(|vertex| self.instances(vertex)).chain(self.roles_of(it))
    }

    /// Returns the actions that an action on a resource waits for.
    pub(crate) fn edges_before(&self, it: &Local, action: Action) -> &[Edge] {
        let edges = self.graph.edges(&it.spec).filter(|_| !it.spec.belongs_to_other_node(self.local.as_str()));
        edges.map_or(&[], |edges| edges.before(action))
    }

    /// Returns the members of a resource's group, itself included, by name.
    pub(crate) fn beside<'a>(&'a self, it: &'a Local) -> impl Iterator<Item = &'a Local> {
        self.members(&it.group).filter_map(|id| self.resources.get(id))
    }

    /// Returns the resources that represent a vertex on this node.
    pub(crate) fn instances(&self, vertex: &Vertex) -> Vec<&Local> {
        let ids = self.instance_ids(vertex, &self.local);
        let known = ids.iter().filter_map(|id| self.resources.get(id));
        known.filter(|it| vertex.includes(&it.spec)).collect()
    }

    /// Returns the ids that an instance of a vertex can have on a node.
    pub(crate) fn instance_ids(&self, vertex: &Vertex, node: &NodeName) -> Vec<ResourceId> {
        match vertex.promoted {
            true => self.rights(&vertex.resource),
            false => {
                let instances = self.resources.range(Instance::id_range(&vertex.resource, false));
                let numbered = instances.filter(|(_, it)| it.spec.is_numbered()).map(|(id, _)| id.clone());
                let own = [vertex.resource.as_str().into(), Instance::OnNode(node.as_str()).id(&vertex.resource)];
                own.into_iter().chain(numbered).collect()
            }
        }
    }

    /// Returns true if the cluster state shows an instance that satisfies a start edge on another node for which `counts` holds.
    fn is_served_remotely(&self, edge: &Edge, counts: impl Fn(&Record, &NodeName) -> bool) -> bool {
        let Some(record) = self.record.as_ref().filter(|_| !edge.same_node) else { return false };
        let mut others = record.node_order.iter().filter(|node| **node != self.local && record.is_admitted(node));
        others.any(|node| {
            let runs = |id: &ResourceId| record.flag(id, node).is_some() && record.is_started(id, node);
            counts(record, node) && self.instance_ids(&edge.other, node).iter().any(runs)
        })
    }

    fn intent(&self, it: &Local, survey: &Survey) -> Intent {
        survey.intent.get(&it.spec.id).copied().unwrap_or_else(|| self.intent_of(it))
    }

    pub(crate) fn is_going_down(&self, it: &Local, survey: &Survey) -> bool {
        it.holds() && self.has_to_stop(it, self.intent(it, survey))
    }

    fn is_stopping(&self, it: &Local, survey: &Survey) -> bool {
        self.is_going_down(it, survey) || it.doing(OpAction::Stop)
    }

    /// Returns true if a resource is running and will stay so. A pending reload may still end in a restart, and after
    /// maintenance nothing is known until the first monitor.
    pub(crate) fn is_up(&self, it: &Local, survey: &Survey) -> bool {
        let is_in_doubt = it.unwatched || (it.changed() && self.applies_changes());
        let is_in_doubt = is_in_doubt && self.intent(it, survey) == Intent::Run;
        it.state == State::Running && !it.doing(OpAction::Stop) && !is_in_doubt && !self.is_going_down(it, survey)
    }
}
