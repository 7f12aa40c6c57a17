//! Checks that a takeover happens only after a confirmed stop, fencing, a permit or the expiry of the previous owner's
//! lease (docs/internals/protocol.md, section 8, item 2).

use super::restart::is_sole_voter;
use super::{Checker, Observation, ViolationReporter};
use crate::layout::ms;
use crate::site::Site;
use hearth_types::{OpAction, ResourceId, Timestamp};
use std::collections::BTreeMap;
use std::time::Duration;

/// Tracks where each resource was started, and when each node was declared lost.
#[derive(Clone, Debug, Default)]
pub struct TakeoverChecker {
    start_times: BTreeMap<ResourceId, BTreeMap<usize, Timestamp>>,
    declared_lost_at: BTreeMap<usize, Timestamp>,
    /// The starts that may be violations. The event that permits a start can still be waiting for a write.
    suspect_starts: Vec<SuspectStart>,
}

#[derive(Clone, Debug)]
struct SuspectStart {
    at: Timestamp,
    previous_owner: usize,
    text: String,
}

/// The longest time for which a write can delay the event that permits a start.
const EVENT_WRITE_DELAY_MAX: Duration = ms(100);

impl Checker for TakeoverChecker {
    fn name(&self) -> &'static str {
        "takeover"
    }

    fn observe(&mut self, site: &Site, observation: &Observation<'_>, _: &mut ViolationReporter<'_>) {
        match observation {
            Observation::Event { event, .. } if event.name == "permit" || event.name == "node-lost" => {
                if let Some(lost) = site.layout.node(&event.subject) {
                    self.declared_lost_at.insert(lost, site.now);
                    self.suspect_starts.retain(|suspect| suspect.previous_owner != lost);
                }
            }
            // A stored permit still applies after a pause or a restart (R-MEM-8), even if the daemon died before it
            // could report it.
            Observation::Event { node, event }
                if ["started", "resumed", "resumed-alone"].contains(&&*event.name) && is_sole_voter(site, *node) =>
            {
                let others = site.nodes().filter(|other| other != node);
                self.declared_lost_at.extend(others.map(|other| (other, site.now)));
                self.suspect_starts.retain(|suspect| suspect.previous_owner == *node);
            }
            Observation::OpStarted { node, action: OpAction::Start, spec } => {
                let starts = self.start_times.entry(spec.id.clone()).or_default();
                for (other, at) in starts.iter().filter(|(other, _)| *other != node) {
                    let host = &site.hosts[*other];
                    let is_declared_lost = self.declared_lost_at.get(other).is_some_and(|lost_at| lost_at >= at);
                    let excused = site.excuses.permits_two_owners(spec)
                        || site.excuses.was_started_by_hand(&spec.id)
                        || site.is_stateless(&spec.id);
                    // With fence devices, declaring a node lost permits only the takeover of its virtual IPs. Other
                    // resources require real fencing, after which the simulated node no longer runs them.
                    let is_declared_lost = is_declared_lost && !(site.layout.is_fenced() && spec.address().is_none());
                    let excused = excused || site.excuses.is_falsely_fenced(*node, *other, &spec.id);
                    let is_running = host.is_kernel_running() && host.kernel.is_running(&spec.id);
                    let can_do_harm = spec.address().is_some() || site.can_write(*other);
                    if !is_declared_lost && !excused && is_running && can_do_harm {
                        let (name, other_name) = (site.name(*node), site.name(*other));
                        let text =
                            format!("{name} starts {} while {other_name} runs it, and nothing permits it", spec.id);
                        self.suspect_starts.push(SuspectStart { at: site.now, previous_owner: *other, text });
                    }
                }
                starts.insert(*node, site.now);
            }
            _ => {}
        }
    }

    fn on_time_passing(&mut self, _: &Site, until: Timestamp, reporter: &mut ViolationReporter<'_>) {
        let overdue =
            self.suspect_starts.extract_if(.., |suspect| until.has_elapsed(suspect.at, EVENT_WRITE_DELAY_MAX));
        overdue.for_each(|suspect| reporter.report(suspect.text));
    }

    fn finish(&mut self, _: &Site, reporter: &mut ViolationReporter<'_>) {
        self.suspect_starts.drain(..).for_each(|suspect| reporter.report(suspect.text));
    }
}
