//! The part of the cluster state that concerns the owner: a few kinds of log entry, and their effect.

/// The index of a node. Initially `A` owns the resource, and `A`, `B` and `C` are the voters.
pub type Node = usize;
/// The node that initially owns the resource. It is also a voter.
pub const A: Node = 0;
/// The second of the three initial voters.
pub const B: Node = 1;
/// The third of the three initial voters.
pub const C: Node = 2;
/// A member that initially has no vote. It is the node that may replace a voter.
pub const D: Node = 3;
/// The four nodes of the model.
pub const NODES: [Node; 4] = [A, B, C, D];

/// A list of voters: one bit for each node.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Voters(u8);

impl Voters {
    /// The initial voters.
    pub const INITIAL: Voters = Voters(0b0111);

    /// Returns the initial voters with `D` in place of `removed`.
    pub fn with_replacement(removed: Node) -> Voters {
        Voters((Voters::INITIAL.0 & !(1 << removed)) | 1 << D)
    }

    /// Returns true if `node` is a voter.
    pub fn contains(self, node: Node) -> bool {
        self.0 & (1 << node) != 0
    }

    /// Returns the voters in ascending order.
    pub fn nodes(self) -> impl Iterator<Item = Node> {
        NODES.into_iter().filter(move |node| self.contains(*node))
    }
}

/// The owner's membership generation. It starts at 1 and is raised at most once.
pub type Generation = u8;

/// A log entry. The product has more kinds, but only these affect the rules of protocol section 3.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum LogEntry {
    /// The owner is declared lost in this generation. This does not release its resource yet (R-LEASE-2).
    Lost(Generation),
    /// The owner continues in its next generation, and keeps its assignment (R-LEASE-3).
    Renew,
    /// The lost owner rejoins in its next generation, without an assignment (R-JOIN-3).
    Admit,
    /// The lease of the lost owner has provably expired, so another node may start its resource (R-LEASE-4).
    Proven,
    /// A stop sign: the epoch ends, and these are the voters of the next one (R-LEDGER-4).
    Switch(Voters),
    /// An unrelated entry. It occupies a slot of the log, and can overwrite an entry that was accepted there.
    Other,
}

/// The maximum number of decided entries in a run.
pub const MAX_LOG_ENTRIES: usize = 6;

/// The decided entries, oldest first.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub struct DecidedLog {
    entries: [Option<LogEntry>; MAX_LOG_ENTRIES],
}

impl DecidedLog {
    /// Returns the number of decided entries.
    pub fn len(&self) -> usize {
        self.entries.iter().flatten().count()
    }

    /// Returns true if no entry has been decided.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Appends an entry. Panics if the log is full.
    pub fn push(&mut self, entry: LogEntry) {
        let index = self.len();
        self.entries[index] = Some(entry);
    }

    /// Returns the entry in `slot`, if one has been decided.
    pub fn at(&self, slot: usize) -> Option<LogEntry> {
        self.entries.get(slot).copied().flatten()
    }

    /// Returns the number of decided entries that match `predicate`.
    pub fn count(&self, predicate: impl Fn(&LogEntry) -> bool) -> usize {
        self.entries.iter().flatten().filter(|entry| predicate(entry)).count()
    }

    /// Returns the index that follows the stop sign, if one has been decided.
    pub fn second_epoch_start(&self) -> Option<usize> {
        self.entries.iter().position(|entry| matches!(entry, Some(LogEntry::Switch(_)))).map(|index| index + 1)
    }

    /// Returns the cluster state of a node that has applied the first `applied` entries. Every node computes the same
    /// state from the same entries (R-LEDGER-1).
    pub fn cluster_state(&self, applied: usize) -> ClusterState {
        let mut state = ClusterState {
            voters: Voters::INITIAL,
            is_second_epoch: false,
            generation: 1,
            is_owner_lost: false,
            is_assigned: true,
            is_resource_released: false,
        };
        for entry in self.entries.iter().take(applied).flatten() {
            state.apply(*entry);
        }
        state
    }
}

/// The result of applying a prefix of the log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ClusterState {
    /// The voters of the current epoch.
    pub voters: Voters,
    /// True if the voters have changed, which begins the second epoch.
    pub is_second_epoch: bool,
    /// The owner's current membership generation.
    pub generation: Generation,
    /// True if the owner has been declared lost.
    pub is_owner_lost: bool,
    /// True if the resource is assigned to the initial owner.
    pub is_assigned: bool,
    /// True if another node may start the resource, because it can no longer be active on the initial owner.
    pub is_resource_released: bool,
}

impl ClusterState {
    /// Applies an entry. An entry whose precondition does not hold changes nothing (R-LEDGER-1).
    fn apply(&mut self, entry: LogEntry) {
        match entry {
            LogEntry::Lost(generation) if !self.is_owner_lost && generation == self.generation => {
                self.is_owner_lost = true;
                self.is_assigned = false;
            }
            LogEntry::Renew if !self.is_owner_lost => self.generation += 1,
            LogEntry::Admit if self.is_owner_lost => {
                self.is_owner_lost = false;
                self.generation += 1;
            }
            LogEntry::Proven if self.is_owner_lost => self.is_resource_released = true,
            LogEntry::Switch(voters) if !self.is_second_epoch => {
                self.voters = voters;
                self.is_second_epoch = true;
            }
            _ => {}
        }
    }
}
