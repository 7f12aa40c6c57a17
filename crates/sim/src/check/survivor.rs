//! One of two survives: the nodes of a pair never switch each other off (R-PAIR-2), apart from the cases that
//! docs/split-brain.md lists under "Both nodes are switched off".

use super::{Blame, Checker, Seen};
use crate::act::{Act, SwitchMode};
use crate::disk::DiskMode;
use crate::site::Site;
use hearth_types::Timestamp;

/// Tracks the fence commands of a pair.
#[derive(Clone, Debug, Default)]
pub struct Survivor {
    /// When each node last gave a command to fence the other.
    ordered_at: [Option<Timestamp>; 2],
    /// When a device last switched each node off, unless one of the listed cases had occurred by then.
    off_at: [Option<Timestamp>; 2],
    /// The run of each daemon when the two last heard each other.
    runs: [u64; 2],
    /// Whether one of the listed cases has occurred since then.
    is_excused: bool,
}

impl Checker for Survivor {
    fn name(&self) -> &'static str {
        "one survives"
    }

    fn see(&mut self, site: &Site, seen: &Seen<'_>, blame: &mut Blame<'_>) {
        if site.machines.len() != 2 {
            return;
        }
        match seen {
            Seen::Act(Act::Fence(..)) => self.is_excused = true,
            Seen::Act(_) | Seen::Deadline { .. } => self.sample(site),
            Seen::FenceOrdered { node, .. } => self.ordered_at[*node] = Some(site.now),
            Seen::SwitchedOff { node } => {
                let peer = 1 - node;
                self.off_at[*node] = (!self.is_excused).then_some(site.now);
                // The peer was switched off while its own command was on its way.
                if self.ordered_at[peer].is_some() && self.off_at[peer] >= self.ordered_at[peer] {
                    blame.that(format!("{} and {} have switched each other off", site.name(peer), site.name(*node)));
                }
            }
            _ => {}
        }
    }

    fn sees_inputs(&self) -> bool {
        true
    }
}

impl Survivor {
    fn sample(&mut self, site: &Site) {
        let machines = [&site.machines[0], &site.machines[1]];
        let runs = machines.map(|machine| machine.run);
        let is_paired = machines.iter().all(|machine| {
            machine.awake() && machine.switching == 0 && machine.stated.as_ref().is_some_and(|it| it.voters == 2)
        });
        let is_recent = |heard_at: &Timestamp| site.now.since(*heard_at) < site.layout.timing.keepalive * 2;
        if is_paired && site.excuse.heard_at.iter().all(is_recent) {
            (self.runs, self.is_excused) = (runs, false);
        }
        let is_late = |machine: &&crate::machine::Machine| {
            machine.switch == SwitchMode::Slow || machine.disk.mode != DiskMode::Fast || !machine.stands()
        };
        self.is_excused |= runs != self.runs || machines.iter().any(is_late);
    }
}
