//! The known bugs of the daemon that cause violations. Every other violation fails the tests.
//!
//! A test also fails when a listed gap does not occur, so this list can only shrink.

use super::checker::{Circumstance, Violation, ViolationKind};

/// A kind of violation that is tolerated in one circumstance.
#[derive(Debug, PartialEq, Eq)]
pub struct KnownGap {
    /// The kind of violation.
    pub kind: ViolationKind,
    circumstance: Circumstance,
    /// The cause of the violation in the daemon.
    pub reason: &'static str,
}

/// The known bugs whose violations the tests tolerate.
pub const KNOWN_GAPS: [KnownGap; 4] = [
    KnownGap {
        kind: ViolationKind::NotRunning,
        circumstance: Circumstance::PartialClonedGroup,
        reason: "an instance of a cloned group is placed as a whole, so its head stops where its tail cannot start",
    },
    KnownGap {
        kind: ViolationKind::NeedlessStop,
        circumstance: Circumstance::RenumberedPromotion,
        reason: "promoted roles are numbered, so an instance that must change its number is demoted and promoted again",
    },
    KnownGap {
        kind: ViolationKind::EarlyStop,
        circumstance: Circumstance::RenumberedPromotion,
        reason: "several adopted primaries look like duplicates of one role, which do not wait for other nodes",
    },
    KnownGap {
        kind: ViolationKind::NeedlessStop,
        circumstance: Circumstance::AbandonedMove,
        reason: "a move does not wait for starts in progress, whose failures or promotion scores may make it pointless",
    },
];

impl Violation {
    /// Returns the known gap that this violation belongs to.
    pub fn known_gap(&self) -> Option<&'static KnownGap> {
        KNOWN_GAPS.iter().find(|gap| gap.kind == self.kind && Some(gap.circumstance) == self.circumstance)
    }
}
