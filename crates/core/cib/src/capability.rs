//! Lists the capabilities of each wire version. An older daemon could not read a newer entry, or would apply it differently (R-WIRE-6).

use crate::{ClusterState, Rejection};

/// A behaviour that the cluster has only from a certain wire version on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Capability {
    /// The entry `Fenced` and the permit `fenced`.
    Fencing,
    /// Failures expire, and forced stops are recorded.
    FailureExpiry,
    /// The entries `WatchdogStatus` and `WatchdogReset`, and the permit `watchdog` (R-TAKE-2).
    Watchdog,
    /// Node attributes and clone notifications.
    Attributes,
    /// Fencing a node clears its unclean mark, even if that node has never been a member.
    CleanWhenOff,
    /// Maintenance mode.
    Maintenance,
    /// Live migration.
    Migration,
    /// The cluster state can hold resources.crm.
    Rewrite,
    /// Versions of the configuration files.
    History,
    /// Overrides, limits, the resource graph and [`crate::ReportKind::Stale`].
    Overrides,
    /// An edited resource stays stopped, or in maintenance, if an operator had requested that.
    EditsKeepCommands,
    /// [`crate::Entry::EndPlacement`].
    EndPlacement,
    /// Priorities in a graph.
    Priorities,
    /// A new graph marks promoted roles as possibly restarting, so that the other instances wait for the demotion.
    PromotedOutlook,
    /// Consecutive proposals share a message. Older recordings have one acknowledgement for each.
    SharedMessages,
    /// A stateless resource on a lost node delays neither its own restart nor the removal of that node.
    Stateless,
    /// A planned stop is reported when it begins. An older daemon would announce that report as a restart.
    StopReports,
    /// A majority can take over without fencing.
    UnfencedMajority,
    /// The cluster verifies and reverts changes.
    Verification,
    /// A group in maintenance returns to its node if that node was lost and has rejoined.
    ReturnInMaintenance,
    /// The nodes of a pair agree on who has the first turn to fence. Only daemons with this capability publish their claim.
    FenceClaims,
}

impl Capability {
    /// Returns the first wire version with this capability.
    pub const fn version(self) -> u8 {
        match self {
            Self::Fencing | Self::FailureExpiry => 3,
            Self::Watchdog => 4,
            Self::Attributes | Self::CleanWhenOff | Self::Maintenance | Self::Migration | Self::Rewrite => 5,
            Self::History | Self::Overrides => 6,
            Self::EditsKeepCommands
            | Self::EndPlacement
            | Self::Priorities
            | Self::PromotedOutlook
            | Self::SharedMessages
            | Self::Stateless
            | Self::StopReports
            | Self::UnfencedMajority
            | Self::Verification => 7,
            Self::FenceClaims | Self::ReturnInMaintenance => 8,
        }
    }
}

impl ClusterState {
    /// Returns true if the wire version in use has a capability.
    pub fn supports(&self, capability: Capability) -> bool {
        self.wire_version >= capability.version()
    }

    /// Rejects an entry that needs a capability which the wire version in use lacks.
    pub(crate) fn require(&self, capability: Capability) -> Result<(), Rejection> {
        self.require_wire_version(capability.version())
    }
}
