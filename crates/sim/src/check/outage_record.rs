//! Checks the outage records against what a client has seen: each interruption has one record, and each record an interruption.

use super::{Checker, Observation, ViolationReporter};
use crate::act::Act;
use crate::site::Site;
use crate::world::WALL_CLOCK_ORIGIN_MS;
use hearth_types::{GroupId, OpAction, ResourceSpec, Timestamp};
use std::collections::BTreeMap;

/// A period in which a member of a group was served nowhere, in milliseconds of the simulation.
#[derive(Clone, Copy, Debug, Default)]
struct Interruption {
    from_ms: u64,
    to_ms: u64,
    /// True if a daemon has stopped a member, so that the cluster knows of the interruption however short it was.
    has_stop: bool,
    /// The time for which only a monitor could have found the fault.
    hidden_ms: u64,
}

/// Samples the groups as a client would, if the daemons keep records ([`crate::Layout::records_outages`]).
#[derive(Clone, Debug, Default)]
pub struct OutageRecordChecker {
    /// The interruption that would begin if a group were not served at the next sample, and whether it has begun.
    open: BTreeMap<GroupId, (Interruption, bool)>,
    finished: BTreeMap<GroupId, Vec<Interruption>>,
}

fn millis(at: Timestamp) -> u64 {
    at.0 / 1_000_000
}

impl Checker for OutageRecordChecker {
    fn name(&self) -> &'static str {
        "outage record"
    }

    fn observe(&mut self, site: &Site, observation: &Observation<'_>, _: &mut ViolationReporter<'_>) {
        let is_served = |spec: &ResourceSpec| match spec.address() {
            Some(_) => site.hosts.iter().any(|host| host.carrier[0] && host.answers_until(&spec.id) > site.now),
            None => site.hosts.iter().any(|host| host.kernel.is_running(&spec.id)),
        };
        for group in site.layout.variants[0].iter().filter(|_| site.layout.records_outages) {
            let (now_ms, is_up) = (millis(site.now), group.resources.iter().all(is_served));
            if is_up && !self.open.contains_key(&group.id) {
                self.open.insert(group.id.clone(), Default::default());
            }
            let Some((open, has_begun)) = self.open.get_mut(&group.id) else { continue };
            if is_up && *has_begun {
                self.finished.entry(group.id.clone()).or_default().push(Interruption { to_ms: now_ms, ..*open });
                *open = Interruption::default();
            }
            *has_begun = !is_up;
            open.from_ms = if is_up { now_ms } else { open.from_ms };

            let member = |id: &str| group.resources.iter().find(|member| member.id.as_str() == id);
            match observation {
                Observation::OpEnded { op, .. } if op.action == OpAction::Stop && !is_up => open.has_stop = true,
                Observation::Act(Act::ResourceDies { resource, .. }) => {
                    open.hidden_ms =
                        member(resource).and_then(|it| it.monitor).map_or(open.hidden_ms, |it| it.as_millis() as u64);
                }
                _ => {}
            }
        }
    }

    fn finish(&mut self, site: &Site, reporter: &mut ViolationReporter<'_>) {
        let deadtime_ms = site.layout.timing.deadtime.as_millis() as u64;
        for node in site.nodes().filter(|_| site.layout.records_outages) {
            let history = serde_json::to_value(&site.hosts[node].outage_history).unwrap_or_default();
            for group in self.open.keys() {
                let mut report = |text: String| reporter.report(format!("{}, {group}: {text}", site.name(node)));
                let stored = history["groups"][group.as_str()]["outages"].as_array().into_iter().flatten();
                let time =
                    |value: &serde_json::Value| value.as_u64().unwrap_or(0).saturating_sub(WALL_CLOCK_ORIGIN_MS as u64);
                let records = Vec::from_iter(stored.map(|it| (time(&it["from_ms"]), time(&it["to_ms"]), it)));
                let seen = self.finished.get(group).map_or(&[][..], Vec::as_slice);
                // A record belongs to the last interruption before its end. The DC may learn of a short one only when it is over.
                let is_same = |gap: &Interruption, from_ms: u64, to_ms: u64| {
                    let last = seen
                        .iter()
                        .rfind(|other| other.from_ms <= to_ms)
                        .filter(|last| from_ms <= last.to_ms + deadtime_ms);
                    last.is_some_and(|last| last.from_ms == gap.from_ms)
                        || (from_ms <= gap.to_ms && gap.from_ms <= to_ms)
                };

                for gap in seen {
                    let duration_ms = gap.to_ms - gap.from_ms;
                    match Vec::from_iter(records.iter().filter(|(from_ms, to_ms, _)| is_same(gap, *from_ms, *to_ms)))[..]
                    {
                        [] if duration_ms <= deadtime_ms && !gap.has_stop => {}
                        [(_, _, record)] if record["is_incomplete"] == true => {}
                        [(from_ms, to_ms, _)]
                            if from_ms.abs_diff(gap.from_ms) <= deadtime_ms + gap.hidden_ms
                                && to_ms.abs_diff(gap.to_ms) <= deadtime_ms => {}
                        ref found => report(format!("a client has seen {gap:?}, and the records are {found:?}")),
                    }
                }
                for (from_ms, to_ms, record) in &records {
                    if !seen.iter().any(|gap| is_same(gap, *from_ms, *to_ms)) {
                        report(format!("no client has seen the outage from {from_ms} to {to_ms}: {record}"));
                    }
                }
            }
        }
    }

    fn observes_inputs(&self) -> bool {
        true
    }
}
