//! Section 8, 2: a takeover comes only after a confirmed stop, a fence, a permit or proof by time.

use super::restart::is_sole_voter;
use super::{Blame, Checker, Seen};
use crate::layout::ms;
use crate::site::Site;
use hearth_types::{OpAction, ResourceId, Timestamp};
use std::collections::BTreeMap;
use std::time::Duration;

/// Where something was started, and who was given up when.
#[derive(Clone, Debug, Default)]
pub struct Takeover {
    started: BTreeMap<ResourceId, BTreeMap<usize, Timestamp>>,
    given_up: BTreeMap<usize, Timestamp>,
    /// What may be wrong: the event that permits it can stand behind a write.
    doubts: Vec<Doubt>,
}

#[derive(Clone, Debug)]
struct Doubt {
    at: Timestamp,
    given_up: usize,
    text: String,
}

/// For how long at most.
const WRITTEN_WITHIN: Duration = ms(100);

impl Checker for Takeover {
    fn name(&self) -> &'static str {
        "takeover"
    }

    fn see(&mut self, site: &Site, seen: &Seen<'_>, _: &mut Blame<'_>) {
        match seen {
            Seen::Event { event, .. } if event.name == "permit" || event.name == "node-lost" => {
                if let Some(lost) = site.layout.node(&event.subject) {
                    self.given_up.insert(lost, site.now);
                    self.doubts.retain(|doubt| doubt.given_up != lost);
                }
            }
            // A stored permit still applies after a restart (R-MEM-8), even if the daemon died before it could report it.
            Seen::Event { node, event }
                if ["started", "resumed-alone"].contains(&&*event.name) && is_sole_voter(site, *node) =>
            {
                self.given_up.extend(site.nodes().filter(|other| other != node).map(|other| (other, site.now)));
                self.doubts.retain(|doubt| doubt.given_up == *node);
            }
            Seen::OpStarted { node, action: OpAction::Start, spec } => {
                let starts = self.started.entry(spec.id.clone()).or_default();
                for (other, at) in starts.iter().filter(|(other, _)| *other != node) {
                    let machine = &site.machines[*other];
                    let given_up = self.given_up.get(other).is_some_and(|given_up| given_up >= at);
                    let excused =
                        site.excuse.permits_two(spec) || site.excuse.excuses(&spec.id) || site.is_stateless(&spec.id);
                    // Where a fence device is configured, no word counts but its own, and that shows in the hardware.
                    let given_up = given_up && !(site.layout.is_fenced() && spec.address().is_none());
                    let excused = excused || site.excuse.lied(*node, *other, &spec.id);
                    let runs = machine.lives() && machine.kernel.runs(&spec.id);
                    if !given_up && !excused && runs && (spec.address().is_some() || site.writes(*other)) {
                        let (name, its) = (site.name(*node), site.name(*other));
                        let text = format!("{name} starts {} while {its} runs it, and nothing permits it", spec.id);
                        self.doubts.push(Doubt { at: site.now, given_up: *other, text });
                    }
                }
                starts.insert(*node, site.now);
            }
            _ => {}
        }
    }

    fn pass(&mut self, _: &Site, until: Timestamp, blame: &mut Blame<'_>) {
        let old = self.doubts.extract_if(.., |doubt| until.is_past(doubt.at, WRITTEN_WITHIN));
        old.for_each(|doubt| blame.that(doubt.text));
    }

    fn end(&mut self, _: &Site, blame: &mut Blame<'_>) {
        self.doubts.drain(..).for_each(|doubt| blame.that(doubt.text));
    }
}
