//! `self_fence`: a node without a watchdog resets itself when a stop fails (R-LEASE-6).
//!
//! The countdown begins when the node starts to stop resources that it may no longer run. It is not reported to the
//! peers and proves nothing to them, because a crashed kernel or a hung daemon resets nothing.

use crate::cluster::Cluster;
use crate::context::Context;
use crate::lease::Lease;
use crate::resources::Resources;
use crate::{Output, Severity};
use hearth_types::{ResourceId, Timestamp};
use hearth_wire::NodeStatus;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::time::Duration;

/// The state of the countdown, which the next daemon of this boot inherits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ResetCountdown {
    /// True if this node has been active, with a lease for all its resources, at some time since it booted. A node
    /// resets itself only if this is set, because a node with faulty scripts would otherwise reboot in a loop.
    pub armed: bool,
    /// The time at which this node began to stop its resources.
    #[serde(rename = "since")]
    pub stop_began_at: Option<Timestamp>,
}

/// The state of `self_fence` on this node.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct SelfReset {
    countdown: ResetCountdown,
    /// The driver's report on whether it can reset this node, or `None` if it has not reported yet.
    capability: Option<Result<(), String>>,
    /// The time at which this daemon started.
    started_at: Timestamp,
    /// True once the reset command has been issued.
    reset_issued: bool,
}

/// The inputs of one step of the countdown.
#[derive(Clone, Copy, Debug)]
struct ResetInputs {
    /// True if this node holds a resource that it may no longer run. The same condition stops the pings to a watchdog.
    has_overdue_resource: bool,
    /// True if this node is stopping a resource that it may no longer run. A daemon that has just started stops nothing
    /// until it has determined the owner.
    stopping: bool,
    /// True if this daemon has probed every resource that may be running on this node.
    all_probed: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ResetStep {
    Idle,
    Begin,
    End { since: Timestamp },
    Reset,
}

impl SelfReset {
    /// Resumes the countdown that the previous daemon left.
    pub(crate) fn new(countdown: ResetCountdown, now: Timestamp) -> SelfReset {
        SelfReset { countdown, started_at: now, ..SelfReset::default() }
    }

    /// Returns the countdown to pass to the next daemon of this boot.
    pub(crate) fn countdown(&self) -> ResetCountdown {
        self.countdown
    }

    fn can_reset(&self) -> bool {
        self.capability == Some(Ok(()))
    }

    /// Returns true if this daemon has probed its resources, or has been running for the stop `budget`. The previous
    /// daemon's resources may have stopped in the meantime, but a hung probe must not postpone the reset for ever.
    fn has_probed_or_timed_out(&self, now: Timestamp, all_probed: bool, budget: Duration) -> bool {
        all_probed || now >= self.started_at + budget
    }

    fn step(&mut self, now: Timestamp, inputs: ResetInputs, budget: Duration) -> ResetStep {
        let Some(since) = self.countdown.stop_began_at else {
            if !(self.can_reset() && self.countdown.armed && inputs.has_overdue_resource && inputs.stopping) {
                return ResetStep::Idle;
            }
            self.countdown.stop_began_at = Some(now);
            return ResetStep::Begin;
        };

        if !inputs.has_overdue_resource {
            self.countdown.stop_began_at = None;
            self.reset_issued = false;
            return ResetStep::End { since };
        }

        let due = now >= since + budget && self.has_probed_or_timed_out(now, inputs.all_probed, budget);
        if self.reset_issued || !self.can_reset() || !due {
            return ResetStep::Idle;
        }
        self.reset_issued = true;
        ResetStep::Reset
    }

    /// Returns the next time at which the reset may become due without any other input.
    fn next_reset_deadline(&self, now: Timestamp, budget: Duration) -> Option<Timestamp> {
        let since = self.countdown.stop_began_at.filter(|_| self.can_reset() && !self.reset_issued)?;
        [since + budget, self.started_at + budget].into_iter().find(|at| *at > now)
    }

    pub(crate) fn self_fence_deadline(&self, cluster: &Cluster) -> Option<Timestamp> {
        let budget = hearth_config::self_fence_budget(cluster.config())?;
        self.next_reset_deadline(cluster.last_wake_at(), budget)
    }

    /// Handles the driver's report that it can reset this node, or that it cannot or has failed to.
    pub(crate) fn handle_capability(&mut self, cx: &mut Context<'_>, capability: Result<(), String>) {
        let unchanged = self.capability.as_ref() == Some(&capability);
        if let Some(budget) = hearth_config::self_fence_budget(cx.cluster.config()).filter(|_| !unchanged) {
            let (severity, name, text) = match &capability {
                Ok(()) => {
                    let text = format!(
                        "Self-fencing is on: if this node must give up its resources and cannot stop them \
                         within {budget:?}, it will reset itself."
                    );
                    (Severity::Info, "self-fence-armed", text)
                }
                Err(reason) => {
                    let text = format!("`self_fence` cannot reset this node: {reason}.");
                    (Severity::Error, "self-fence-failed", text)
                }
            };
            cx.note(severity, name, cx.cluster.local().clone(), text);
        }
        self.capability = Some(capability);
    }
}

impl Lease {
    /// Advances the countdown, and returns the reset command if it is due. The caller emits the command after the
    /// events that explain it.
    pub(crate) fn poll_self_reset(&mut self, cx: &mut Context<'_>, resources: &Resources) -> Option<Output> {
        let (cluster, now) = (cx.cluster, cx.now);
        let Some(budget) = hearth_config::self_fence_budget(cluster.config()) else {
            cx.fx.boot_note_dirty |= self.self_reset.countdown != ResetCountdown::default();
            self.self_reset = SelfReset::new(ResetCountdown::default(), self.self_reset.started_at);
            return None;
        };
        if cluster.shutdown().is_some_and(|shutdown| shutdown.halted) {
            return None;
        }

        let before = self.self_reset.countdown;
        let active = self.confirmed && cluster.local_status() == NodeStatus::Active;
        let has_overdue_resource = self.ping_deadline(cx, resources).is_none();
        // A node that has just joined has no lease yet, and may not have probed all its resources.
        self.self_reset.countdown.armed |= active && !has_overdue_resource && self.self_reset.can_reset();

        let inputs = ResetInputs {
            has_overdue_resource,
            stopping: !self.watchdog.lost_resources().is_empty()
                || resources.executor_permissions().is_some_and(|rights| !rights.may_keep),
            all_probed: self.self_reset.countdown.stop_began_at.is_some() && resources.are_held_states_known(),
        };
        let step = self.self_reset.step(now, inputs, budget);
        cx.fx.boot_note_dirty |= before != self.self_reset.countdown;

        let names =
            || self.overdue_resources(resources, now).iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
        match step {
            ResetStep::Idle => None,
            ResetStep::Begin => {
                let text = format!(
                    "This node must stop {}, and has not done so yet: this node will reset itself in \
                     {budget:?} unless the stop succeeds.",
                    names()
                );
                cx.fx.events.record_cause(now, Severity::Warning, "self-fence-begun", cluster.local().clone(), text);
                None
            }
            ResetStep::End { since } => {
                let millis = now.since(since).as_millis();
                let text = format!("This node will not reset itself: its resources stopped after {millis} ms.");
                cx.fx.events.record_cause(now, Severity::Info, "self-fence-over", cluster.local().clone(), text);
                None
            }
            ResetStep::Reset => {
                let names = names();
                let text = format!(
                    "{names} did not stop within {budget:?}, and this node may no longer run it: this node is resetting \
                     itself."
                );
                cx.fx.events.record_cause(now, Severity::Error, "self-fenced", cluster.local().clone(), text);
                Some(Output::ResetSelf { description: names })
            }
        }
    }

    /// Returns the resources that this node holds but may no longer run.
    fn overdue_resources(&self, resources: &Resources, now: Timestamp) -> BTreeSet<ResourceId> {
        let lost = self.watchdog.lost_resources();
        if self.term.is_valid_at(now) { lost.clone() } else { &resources.executor().possibly_active_resources() | lost }
    }

    /// Returns a warning for the operator if `self_fence` cannot reset this node, or the countdown to a reset is
    /// running.
    pub(crate) fn self_fence_warning(
        &self,
        cluster: &Cluster,
        resources: &Resources,
        now: Timestamp,
    ) -> Option<String> {
        let budget = hearth_config::self_fence_budget(cluster.config())?;
        if let Some(Err(reason)) = &self.self_reset.capability {
            return Some(format!("`self_fence` cannot reset this node: {reason}."));
        }

        let since = self.self_reset.countdown.stop_began_at?;
        let names: Vec<String> = self.overdue_resources(resources, now).iter().map(ToString::to_string).collect();
        let seconds_left = (since + budget).since(now).as_secs_f64().ceil();
        let unless = match &names[..] {
            [resource] => format!("{resource} stops"),
            all => format!("these stop: {}", all.join(", ")),
        };
        Some(format!("This node will reset itself in {seconds_left} s unless {unless}."))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::table::{compare, decisions, flag, input};

    const STOP_BUDGET: Duration = Duration::from_secs(3);

    fn at(ms: u64) -> Timestamp {
        Timestamp(ms * 1_000_000)
    }

    #[test]
    fn self_reset_table_covers_every_state() {
        // The table lists when a node without a watchdog resets itself (R-LEASE-6).
        let columns = [
            input("the kernel can", &["no", "not said yet", "yes"]),
            flag("active since it booted"),
            flag("holds what is not its own"),
            flag("stops it"),
            input(
                "counts",
                &["not", "for less than the budget", "for the budget", "for the budget, and has ordered it"],
            ),
            flag("has looked at everything"),
            input("this daemon runs", &["for less than the budget", "for the budget"]),
        ];

        let text = decisions(&columns, "what it does", |chosen| {
            let &[capability, armed, overdue, stopping, counts, all_probed, runs] = chosen else {
                unreachable!("seven inputs")
            };
            let capability = [Some(Err("told to".to_owned())), None, Some(Ok(()))][capability].clone();
            let stop_began_at = [None, Some(at(7001)), Some(at(7000)), Some(at(7000))][counts];
            let countdown = ResetCountdown { armed: armed == 1, stop_began_at };
            let started_at = [at(7001), at(7000)][runs];
            let mut state =
                SelfReset { countdown, capability: capability.clone(), started_at, reset_issued: counts == 3 };
            let inputs = ResetInputs {
                has_overdue_resource: overdue == 1,
                stopping: stopping == 1,
                all_probed: all_probed == 1,
            };

            let step = state.step(at(10_000), inputs, STOP_BUDGET);
            let may_reset = capability == Some(Ok(())) && inputs.has_overdue_resource && counts == 2;
            assert!(step != ResetStep::Reset || may_reset, "{chosen:?}");
            assert_eq!(
                state.countdown.stop_began_at.is_some(),
                step == ResetStep::Begin || (stop_began_at.is_some() && inputs.has_overdue_resource)
            );
            match step {
                ResetStep::Idle => "nothing".into(),
                ResetStep::Begin => "begins to count".into(),
                ResetStep::End { .. } => "counts no more".into(),
                ResetStep::Reset => "resets this machine".into(),
            }
        });

        let head = "When a machine without a watchdog resets itself (R-LEASE-6): all that `SelfReset::step` reads.\n\
                    holds what is not its own: nothing would pet a watchdog now. stops it: a daemon that has just started looks first\n\
                    whose it is. counts: since it began to stop, or the daemon before it did.";
        compare("self-fence.txt", head, &text);
    }

    #[test]
    fn reset_is_triggered_by_a_deadline_alone() {
        let capability = Some(Ok(()));
        let counting = |since, started_at| {
            let countdown = ResetCountdown { armed: true, stop_began_at: Some(at(since)) };
            SelfReset { countdown, capability: capability.clone(), started_at: at(started_at), reset_issued: false }
        };
        assert_eq!(counting(7000, 100).next_reset_deadline(at(7500), STOP_BUDGET), Some(at(10_000)));
        // The previous daemon began the countdown, and this daemon is still probing.
        assert_eq!(counting(7000, 9000).next_reset_deadline(at(9500), STOP_BUDGET), Some(at(10_000)));
        assert_eq!(counting(7000, 9000).next_reset_deadline(at(10_000), STOP_BUDGET), Some(at(12_000)));
        assert_eq!(counting(7000, 100).next_reset_deadline(at(10_000), STOP_BUDGET), None);
        assert_eq!(SelfReset::default().next_reset_deadline(at(0), STOP_BUDGET), None);
    }
}
