//! Checks that the nodes of a pair never switch each other off (R-PAIR-2), apart from the cases that
//! docs/how-to/data-safety.md lists under "Both nodes are switched off".

use super::{Checker, Observation, ViolationReporter};
use crate::act::{Act, SwitchMode};
use crate::layout::ms;
use crate::site::Site;
use hearth_types::Timestamp;

/// Tracks the fence commands of a pair.
#[derive(Clone, Debug, Default)]
pub struct MutualFencingChecker {
    /// The time at which each node last gave a command to fence the other.
    requested_at: [Option<Timestamp>; 2],
    /// The time at which a fence device last switched each node off; `None` if a documented exception
    /// (docs/how-to/data-safety.md) applied then.
    off_at: [Option<Timestamp>; 2],
    /// The incarnation of each daemon.
    incarnations: [u64; 2],
    /// The time at which the newer daemon started. Earlier heartbeats tell it nothing about the turns to fence.
    started_at: Timestamp,
    /// Whether each node has given a fence command, and so has computed its turns, since the nodes last exchanged heartbeats.
    knows_turns: [bool; 2],
    /// True if a documented exception, in which both nodes may be switched off, has occurred since the nodes last
    /// exchanged heartbeats.
    is_excused: bool,
}

impl Checker for MutualFencingChecker {
    fn name(&self) -> &'static str {
        "one survives"
    }

    fn observe(&mut self, site: &Site, observation: &Observation<'_>, reporter: &mut ViolationReporter<'_>) {
        if site.hosts.len() != 2 {
            return;
        }
        match observation {
            Observation::Act(Act::Fence(..)) => self.is_excused = true,
            Observation::Act(_) | Observation::Deadline { .. } => self.update_exemption(site),
            Observation::FenceRequested { node, .. } => {
                (self.requested_at[*node], self.knows_turns[*node]) = (Some(site.now), true);
            }
            Observation::SwitchedOff { node } => {
                let peer = 1 - node;
                self.off_at[*node] = (!self.is_excused).then_some(site.now);
                // The peer was switched off while its own fence command was in progress.
                if self.requested_at[peer].is_some() && self.off_at[peer] >= self.requested_at[peer] {
                    reporter.report(format!(
                        "{} and {} have switched each other off",
                        site.name(peer),
                        site.name(*node)
                    ));
                }
            }
            _ => {}
        }
    }

    fn observes_inputs(&self) -> bool {
        true
    }
}

impl MutualFencingChecker {
    fn update_exemption(&mut self, site: &Site) {
        let hosts = [&site.hosts[0], &site.hosts[1]];
        let incarnations = hosts.map(|host| host.incarnation);
        if incarnations != self.incarnations {
            self.is_excused |=
                (0..2).any(|node| incarnations[node] != self.incarnations[node] && !self.knows_turns[node]);
            (self.incarnations, self.started_at) = (incarnations, site.now);
        }
        let is_paired = hosts.iter().all(|host| {
            let has_two_voters = host.announced.as_ref().is_some_and(|announced| announced.voters == 2);
            host.is_responsive() && host.pending_resets == 0 && has_two_voters
        });
        let is_recent = |heard_at: &Timestamp| {
            *heard_at > self.started_at && site.now.since(*heard_at) < site.layout.timing.keepalive * 2
        };
        if is_paired && site.excuses.last_heartbeat_at.iter().all(is_recent) {
            (self.is_excused, self.knows_turns) = (false, [false; 2]);
        }

        let is_late = |host: &&crate::host::Host| {
            let exceeds_timeout =
                matches!(host.switch, SwitchMode::Slow | SwitchMode::Busy) && site.layout.fence_timeout <= ms(5000);
            exceeds_timeout || host.disk.is_slow(site.now) || !host.is_unfrozen()
        };
        self.is_excused |= hosts.iter().any(is_late);
    }
}
