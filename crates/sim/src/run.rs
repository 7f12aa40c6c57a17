//! A random run: a cluster, and the steps that are played on it.

use crate::act::Act;
use crate::layout::{Layout, ms};
use std::time::Duration;

/// The time after the last fault within which every resource must run exactly once again.
///
/// The longest chain is as follows. A failed stop is retried after 5 s and may take 1 s. A carrier that has flapped
/// counts as restored after 4 s. A node that starts alone waits for initdead (1.5 s). Comparing diverged epochs takes a
/// few round trips, and the operator clears agent failures once a second.
pub const RECOVERY_TIMEOUT: Duration = ms(30_000);

/// An act, and the time to wait after it.
#[derive(Clone, Debug, PartialEq)]
pub struct Step {
    /// The fault or command to apply.
    pub act: Act,
    /// The time that passes before the next step.
    pub wait: Duration,
}

/// All inputs of a simulation run.
#[derive(Clone, Debug)]
pub struct Run {
    /// The seed for the behaviour of networks, disks and agents.
    pub seed: u64,
    /// The description of the cluster.
    pub layout: Layout,
    /// The faults and commands, in order.
    pub steps: Vec<Step>,
    /// The nodes that stay off during the recovery. The other nodes must continue without them.
    pub lost_nodes: Vec<usize>,
    /// The nodes that the operator writes into every ha.cf during the recovery, if the run changes the list of nodes.
    pub final_node_list: Option<Vec<usize>>,
}

impl Run {
    /// Returns the same run, but with equal timers on all nodes and with fence devices whose power status cannot be
    /// queried. Differing timers and status queries shift the timing, which would invalidate a seed that was chosen for
    /// a particular race.
    #[must_use]
    pub fn without_timing_changes(mut self) -> Run {
        (self.layout.fence_agents, self.layout.starts_without_peer) = (false, false);
        self.steps.retain(|step| !matches!(step.act, Act::Deadtime(..)));
        self
    }
}
