//! The violations that the daemon is known to commit. Every other violation fails the tests.
//!
//! A test also fails when a listed gap no longer occurs, so this list can only shrink.

use super::judge::{Circumstance, Kind, Violation};

/// A kind of violation that is tolerated in one circumstance.
#[derive(Debug, PartialEq, Eq)]
pub struct KnownGap {
    /// The kind of violation.
    pub kind: Kind,
    circumstance: Circumstance,
    /// What the daemon lacks.
    pub reason: &'static str,
}

/// All known gaps.
pub const KNOWN_GAPS: [KnownGap; 7] = [
    KnownGap {
        kind: Kind::EarlyStart,
        circumstance: Circumstance::CrossNodeRecovery,
        reason: "a node that recovers or boots does not wait for a predecessor on another node",
    },
    KnownGap {
        kind: Kind::EarlyStop,
        circumstance: Circumstance::CrossNodeRecovery,
        reason: "a node that recovers a resource does not wait for dependents on other nodes",
    },
    KnownGap {
        kind: Kind::NotRestarted,
        circumstance: Circumstance::CrossNodeRecovery,
        reason: "a restart does not restart dependents on other nodes",
    },
    KnownGap {
        kind: Kind::NotRunning,
        circumstance: Circumstance::PartialGroup,
        reason: "a group is assigned as a whole, so its head stays stopped if no node can run its tail",
    },
    KnownGap {
        kind: Kind::NeedlessStop,
        circumstance: Circumstance::EarlyPromotion,
        reason: "an instance is promoted before the other starting instances have reported their scores",
    },
    KnownGap {
        kind: Kind::NeedlessStop,
        circumstance: Circumstance::FewerPromoted,
        reason: "promoted roles are numbered, so an instance that must change its number is demoted and promoted again",
    },
    KnownGap {
        kind: Kind::WrongHealth,
        circumstance: Circumstance::SparseClone,
        reason: "health expects a clone instance on every node, whatever `clone-max` and the constraints allow",
    },
];

impl Violation {
    /// Returns the known gap that this violation belongs to.
    pub fn known_gap(&self) -> Option<&'static KnownGap> {
        KNOWN_GAPS.iter().find(|gap| gap.kind == self.kind && Some(gap.circumstance) == self.circumstance)
    }
}
