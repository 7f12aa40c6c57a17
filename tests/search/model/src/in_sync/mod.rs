//! A model of the in-sync set of a replicated resource (R-SYNC-1 to R-SYNC-4). It calls the product's [`InSyncSet`].
//!
//! The model has no time, no leases and no fence before a promotion. It tracks a single write, which a client may send
//! to any primary at any moment. Further writes could only prevent steps, so one write stands for all of them.

mod node;
mod searches;
mod steps;

pub use searches::Outcome;
pub use steps::Step;

use hearth_cib::InSyncSet;
use node::{Duty, NAMES, Node};
use stateright::{Model, Property};
use std::sync::Arc;

/// The rules and bounds of one search.
#[derive(Clone, Copy, Debug)]
pub struct InSyncModel {
    /// The number of nodes with data: two or three.
    pub nodes: usize,
    /// True for a pair without a witness, in which each node can force an epoch.
    pub forces_epochs: bool,
    /// The amount by which the revision may rise.
    pub revisions: u64,
    /// The total number of power losses, forced epochs with a recovery, and losses of the cluster state.
    pub faults: u8,
    /// True if a single node may lose power. Any node that is down may also lose its data.
    pub loses_power: bool,
    /// True if all nodes may lose power and their cluster state together.
    pub loses_state: bool,
    /// The safeguard that is left out.
    pub omitted: Option<Safeguard>,
}

/// A rule that a search can leave out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Safeguard {
    /// A replica is admitted only after it has caught up.
    CatchUpBeforeAdmission,
    /// The primary waits for a replica until its removal is decided.
    WaitUntilRemoval,
    /// Only a member is promoted.
    PromoteOnlyMembers,
    /// A server ends its replication before it becomes the primary.
    EndReplication,
    /// A node that has booted recovers the set when it forces an epoch, even if it has fenced its peer.
    RecoverAfterBoot,
    /// The primary stores its stamp before it acts on a revision.
    StoreStampFirst,
    /// A change is valid only for the revision from which it was derived.
    CheckRevision,
    /// No node follows the candidate of a recovery.
    HoldDuringRecovery,
    /// A node that joins must report again, even if it has already reported in the current recovery.
    ReportAgainDuringRecovery,
    /// A report is valid only until its node joins again.
    RejectOldReports,
    /// The position that a joining replica must reach is read after the promotion, not while the server is a standby.
    ReadPositionAfterPromotion,
    /// The source of a rewind is running as a primary, and has therefore stored its stamp.
    RewindOnlyFromPrimary,
}

impl Safeguard {
    /// All safeguards.
    pub const ALL: [Safeguard; 12] = [
        Self::CatchUpBeforeAdmission,
        Self::WaitUntilRemoval,
        Self::PromoteOnlyMembers,
        Self::EndReplication,
        Self::RecoverAfterBoot,
        Self::StoreStampFirst,
        Self::CheckRevision,
        Self::HoldDuringRecovery,
        Self::ReportAgainDuringRecovery,
        Self::RejectOldReports,
        Self::ReadPositionAfterPromotion,
        Self::RewindOnlyFromPrimary,
    ];
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Write {
    node: usize,
    /// True if a newer primary had already been promoted when the client sent the write.
    is_late: bool,
    is_acknowledged: bool,
}

/// The state of all nodes and of the replicated log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct State {
    nodes: Vec<Node>,
    /// The set after the last decided entry of the epoch that the nodes share.
    shared_set: Arc<InSyncSet>,
    write: Option<Write>,
    /// The last node whose server was promoted while its epoch still named it as the primary.
    last_primary: usize,
    faults: u8,
    has_begun_recovery: bool,
}

impl State {
    /// Returns the set after the last decided entry of the node's epoch.
    fn set(&self, node: usize) -> &InSyncSet {
        self.nodes[node].forced_set.as_ref().unwrap_or(&self.shared_set)
    }

    fn is_split(&self) -> bool {
        self.nodes.iter().any(|node| node.forced_set.is_some())
    }

    fn acknowledged_write(&self) -> Option<Write> {
        self.write.filter(|write| write.is_acknowledged)
    }

    /// Returns true if the write is acknowledged, and the last primary is running with the consent of its epoch.
    fn is_serving(&self) -> bool {
        let node = self.last_primary;
        self.acknowledged_write().is_some() && self.nodes[node].is_primary && self.set(node).is_led_by(&NAMES[node])
    }
}

impl InSyncModel {
    fn has(&self, safeguard: Safeguard) -> bool {
        self.omitted != Some(safeguard)
    }
}

/// The lineage of all data. The model has no forced promotion that would begin another.
const LINEAGE: u64 = 1;
/// The revision of the initial state.
const FIRST_REVISION: u64 = 1;

impl Model for InSyncModel {
    type State = State;
    type Action = Step;

    /// Returns the state in which node 0 is the primary and all nodes are members.
    fn init_states(&self) -> Vec<State> {
        let set = InSyncSet {
            lineage: LINEAGE,
            revision: FIRST_REVISION,
            primary: Some(NAMES[0].clone()),
            members: NAMES[..self.nodes].iter().cloned().collect(),
            ..InSyncSet::default()
        };
        let create_node = |node| {
            let duty = Duty::derive(&set, node, true);
            let local = Node { duties: vec![duty], ..Node::default() };
            let Duty::Lead(settings) = duty else {
                return Node { stamp: Some(steps::COPIED_STAMP), upstream: Some(0), ..local };
            };
            let (stamp, applied) = (Some(settings.stamp), Some(settings));
            Node { stamp, requested: applied, configured: applied, applied, is_primary: true, ..local }
        };
        vec![State { nodes: (0..self.nodes).map(create_node).collect(), shared_set: Arc::new(set), ..State::default() }]
    }

    fn actions(&self, state: &State, steps: &mut Vec<Step>) {
        for node in 0..self.nodes {
            self.list_log_steps(state, node, steps);
            self.list_server_steps(state, node, steps);
            self.list_faults(state, node, steps);
        }
        steps.extend((self.loses_state && state.faults < self.faults).then_some(Step::LoseState));
    }

    fn next_state(&self, before: &State, step: Step) -> Option<State> {
        let mut state = before.clone();
        self.apply(&mut state, step)?;
        state.nodes.iter_mut().for_each(Node::reconcile_standby);

        if let Some(write) = state.write.as_mut().filter(|write| !write.is_acknowledged) {
            // A write whose server has stopped is never acknowledged, so no later state can violate a property.
            let writer = Some(&state.nodes[write.node]).filter(|writer| writer.is_primary)?;
            let mut replicas = state.nodes.iter().zip(writer.applied?.waits_for);
            write.is_acknowledged = replicas.all(|(replica, is_awaited)| replica.has_write || !is_awaited);
        }
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        let mut properties = vec![
            Property::always("a node that may be promoted has the write", |_, state: &State| {
                let is_eligible = |node: usize| state.nodes[node].is_up() && state.set(node).may_promote(&NAMES[node]);
                state.acknowledged_write().is_none()
                    || state.nodes.iter().enumerate().all(|(node, local)| local.has_write || !is_eligible(node))
            }),
            Property::always("the last primary has the write", |_, state: &State| {
                let primary = &state.nodes[state.last_primary];
                state.acknowledged_write().is_none() || primary.has_write || primary.stamp.is_none()
            }),
            Property::always("an old primary acknowledges no new write", |_, state: &State| {
                state.acknowledged_write().is_none_or(|write| !write.is_late)
            }),
            Property::sometimes("a failover", |_, state: &State| {
                state.is_serving() && state.write.is_some_and(|write| write.node != state.last_primary)
            }),
            Property::sometimes("a removal", |_, state: &State| {
                state.is_serving() && state.last_primary == 0 && state.faults == 0 && !state.nodes[1].has_write
            }),
            Property::sometimes("the old primary rewinds and joins", |_, state: &State| {
                let has_rewound = state.nodes[0].stamp == Some(steps::COPIED_STAMP);
                state.is_serving() && has_rewound && state.shared_set.may_promote(&NAMES[0])
            }),
        ];
        if self.loses_state || self.forces_epochs {
            properties.push(Property::sometimes("a recovery", |_, state: &State| {
                state.is_serving() && state.has_begun_recovery && !state.is_split()
            }));
        }
        if self.forces_epochs {
            properties.push(Property::sometimes("a failover after a fence", |_, state: &State| {
                state.is_serving()
                    && state.last_primary == 1
                    && state.shared_set.is_led_by(&NAMES[0])
                    && !state.has_begun_recovery
            }));
        }
        properties
    }
}
