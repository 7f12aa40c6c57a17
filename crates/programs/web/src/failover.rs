//! Reconstructs failovers and their phases from the events of one node.

use hearth_api::{AvailabilityView, GroupView, OutageView, TimelineEvent};
use std::collections::BTreeMap;

/// The maximum time between events that are attributed to the same incident, in milliseconds.
const INCIDENT_WINDOW_MS: u64 = 60_000;

/// A failover or planned move of one group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Failover {
    /// The id of the group.
    pub(crate) group: String,
    /// The wall time at which the failover began, in milliseconds since 1970.
    pub(crate) wall_ms: u64,
    /// The destination node; `None` if a stored event lacks it, in which case `reason` names the node.
    pub(crate) node: Option<String>,
    /// The reason why the group was assigned to that node.
    pub(crate) reason: String,
    /// True if a node or resource failure caused the move.
    pub(crate) is_fault: bool,
    /// The name and duration in milliseconds of each phase, in order. Phases of zero length are omitted, except for
    /// `start`.
    pub(crate) phases: Vec<(&'static str, u64)>,
}

impl Failover {
    pub(crate) fn total_ms(&self) -> u64 {
        self.phases.iter().map(|(_, duration_ms)| duration_ms).sum()
    }
}

/// Returns all failovers and moves, newest first.
///
/// Each assignment of a group that had run before counts as one. It ends when the group's last resource has started.
pub(crate) fn find_failovers(
    events: &[TimelineEvent],
    groups: &[GroupView],
    availability: &[AvailabilityView],
) -> Vec<Failover> {
    let index_by_id: BTreeMap<u64, usize> = events.iter().enumerate().map(|(index, event)| (event.id, index)).collect();
    let mut found = Vec::new();
    for group in groups {
        let concerns_group =
            |event: &TimelineEvent| event.subject == group.id || group.resources.contains(&event.subject);
        let outages = availability.iter().find(|view| view.group == group.id).map_or(&[][..], |view| &view.outages);

        let mut has_run = false;
        for (index, event) in events.iter().enumerate() {
            has_run |= concerns_group(event) && GROUP_HAS_RUN_EVENTS.contains(&&*event.name);
            if event.name != "group-assigned" || event.subject != group.id {
                continue;
            }

            let causes = cause_chain(events, &index_by_id, event);
            // If this node joined after the group had started, it has no start event for the group. The death of the
            // owner then shows that the group was running.
            if !has_run && causes.last().is_none_or(|root| root.name != "node-died") {
                continue;
            }

            let is_next_assignment = |later: &TimelineEvent| {
                later.subject == group.id && matches!(&*later.name, "group-assigned" | "group-unassigned")
            };
            let during_assignment = events[index + 1..].iter().take_while(|later| !is_next_assignment(later));
            let starts = during_assignment
                .filter(|later| matches!(&*later.name, "resource-started" | "start-failed") && concerns_group(later));
            // Later restarts are not part of the failover.
            let end = starts.take(group.resources.len()).last().filter(|last| last.name == "resource-started");
            if let Some(end) = end {
                found.push(build_failover((&events[..index], outages), event, &causes, end));
            }
        }
    }

    found.sort_by_key(|failover| std::cmp::Reverse(failover.wall_ms));
    found
}

/// Events that occur only for a group that has been running.
const GROUP_HAS_RUN_EVENTS: [&str; 4] = ["resource-started", "resource-found", "monitor-failed", "group-unassigned"];

/// Events that prove that a lost node is running no resources.
const NODE_RELEASED_EVENTS: [&str; 5] = ["node-lost", "node-fenced", "fence-counts", "lease-proven", "watchdog-proven"];

fn is_same_incident(event: &TimelineEvent, decision: &TimelineEvent) -> bool {
    decision.wall_ms.saturating_sub(event.wall_ms) < INCIDENT_WINDOW_MS
}

/// Returns the causes of a decision, from the direct cause back to the original fault. `node-appeared` does not count
/// as a cause.
fn cause_chain<'a>(
    events: &'a [TimelineEvent],
    index_by_id: &BTreeMap<u64, usize>,
    decision: &'a TimelineEvent,
) -> Vec<&'a TimelineEvent> {
    let cause = |event: &&TimelineEvent| {
        let cause = event.cause.and_then(|id| index_by_id.get(&id)).map(|index| &events[*index]);
        // Fencing or an operator's confirmation can take long, so events about the same subject are related at any age.
        let is_related = |cause: &TimelineEvent| is_same_incident(cause, decision) || event.subject == cause.subject;
        cause.filter(|cause| cause.id < event.id && is_related(cause) && cause.name != "node-appeared")
    };
    std::iter::successors(Some(decision), cause).skip(1).collect()
}

/// Builds the failover that lasts from the last heartbeat, or else the first related event, to the start event `end`.
///
/// `before` holds all events before the decision, and `causes` holds those that led to it.
fn build_failover(
    (before, outages): (&[TimelineEvent], &[OutageView]),
    decision: &TimelineEvent,
    causes: &[&TimelineEvent],
    end: &TimelineEvent,
) -> Failover {
    // A silent node is reported as late before it is declared dead.
    let death = causes.iter().copied().find(|cause| cause.name == "node-died");
    let late_warning = death.and_then(|death| {
        let earlier = before.iter().filter(|event| event.subject == death.subject && event.id < death.id);
        let mut node_events = earlier.filter(|event| event.name.starts_with("node-"));
        node_events.next_back().filter(|event| event.name == "node-late")
    });
    let release = causes.iter().find(|cause| NODE_RELEASED_EVENTS.contains(&&*cause.name));

    // If the previous owner is still running, the group is stopped there first.
    let is_assignment_change = |event: &&TimelineEvent| {
        event.subject == decision.subject && matches!(&*event.name, "group-unassigned" | "group-assigned")
    };
    let stop = before
        .iter()
        .rfind(is_assignment_change)
        .filter(|event| event.name == "group-unassigned" && is_same_incident(event, decision));

    // The failover begins with the earliest related event that is known.
    let begin = late_warning.or(death).or(causes.last().copied()).or(stop).unwrap_or(decision);
    let phase_ends = [
        ("detect", death),
        ("fence", release.copied()),
        ("decide", stop.or(Some(decision))),
        ("stop", stop.and(Some(decision))),
        ("start", Some(end)),
    ];

    // An outage begins at the failed node's last heartbeat, which is earlier than any event about the failure.
    let covers_begin = |outage: &&OutageView| {
        outage.from_ms <= begin.wall_ms && outage.took_ms.is_none_or(|ms| begin.wall_ms <= outage.from_ms + ms)
    };
    let silent_ms = match outages.iter().find(covers_begin) {
        Some(outage) if death.is_some() => begin.wall_ms - outage.from_ms,
        _ => 0,
    };

    let mut phase_start_ns = begin.at_ns.saturating_sub(silent_ms * 1_000_000);
    let mut phases = Vec::new();
    for (name, end_ns) in phase_ends.into_iter().filter_map(|(name, end)| Some((name, end?.at_ns))) {
        let duration_ms = end_ns.saturating_sub(phase_start_ns) / 1_000_000;
        if duration_ms > 0 || name == "start" {
            phases.push((name, duration_ms));
        }
        phase_start_ns = phase_start_ns.max(end_ns);
    }

    let (node, reason) = match &decision.assignment {
        Some(assignment) => (Some(assignment.node.clone()), format!("Reason: {}.", assignment.reason)),
        None => (None, decision.text.clone()),
    };
    // The stored events of an earlier release show only the loss of a node.
    let is_fault = decision.assignment.as_ref().is_some_and(|assignment| assignment.after_fault) || death.is_some();
    Failover { group: decision.subject.clone(), wall_ms: begin.wall_ms - silent_ms, node, reason, is_fault, phases }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(id: u64, ms: u64, cause: Option<u64>, name: &str, subject: &str) -> TimelineEvent {
        TimelineEvent {
            incarnation: None,
            id,
            wall_ms: 1_000_000 + ms,
            at_ns: ms * 1_000_000,
            cause,
            severity: "info".into(),
            name: name.into(),
            subject: subject.into(),
            text: format!("{subject}: {name}"),
            assignment: None,
        }
    }

    fn group() -> GroupView {
        GroupView {
            id: "ip".into(),
            state: "started".into(),
            node: Some("b".into()),
            preferred: Vec::new(),
            resources: vec!["ip".into(), "web".into()],
            reason: String::new(),
            requested_nodes: Vec::new(),
            health: None,
            name: None,
            standbys: None,
            losses: Vec::new(),
        }
    }

    #[test]
    fn move_lasts_from_the_stop_to_the_last_start() {
        let events = [
            event(1, 0, None, "node-appeared", "a"),
            event(2, 10, Some(1), "resource-started", "ip"),
            event(3, 9000, Some(1), "group-unassigned", "ip"),
            event(4, 9010, Some(3), "resource-stopped", "web"),
            event(5, 9020, Some(1), "group-assigned", "ip"),
            event(6, 9021, Some(5), "resource-started", "ip"),
            event(7, 9050, Some(6), "resource-started", "web"),
        ];
        let found = find_failovers(&events, &[group()], &[]);
        assert_eq!(found[0].phases, [("stop", 20), ("start", 30)]);
    }

    /// Harm: the page of the node that took over shows no failover, because the group was started before that node
    /// joined.
    #[test]
    fn failover_is_found_for_a_group_that_started_before_this_node_joined() {
        let late = [
            event(1, 0, None, "node-appeared", "a"),
            event(2, 99_000, None, "node-late", "a"),
            event(3, 100_000, None, "node-died", "a"),
            event(4, 100_000, Some(3), "node-lost", "a"),
            event(5, 100_002, Some(4), "group-assigned", "ip"),
            event(6, 100_400, Some(5), "resource-started", "ip"),
        ];
        assert_eq!(find_failovers(&late, &[group()], &[])[0].phases, [("detect", 1000), ("decide", 2), ("start", 398)]);

        let planned_move = [
            event(1, 0, None, "node-appeared", "a"),
            event(2, 5000, None, "move-requested", "record"),
            event(3, 5001, Some(2), "group-unassigned", "ip"),
            event(4, 5021, Some(2), "group-assigned", "ip"),
            event(5, 5100, Some(4), "resource-started", "web"),
        ];
        assert_eq!(
            find_failovers(&planned_move, &[group()], &[])[0].phases,
            [("decide", 1), ("stop", 20), ("start", 79)]
        );

        let first = [event(1, 0, None, "node-appeared", "a"), event(2, 1, Some(1), "group-assigned", "ip")];
        let started = event(3, 2, Some(2), "resource-started", "ip");
        assert_eq!(find_failovers(&[&first[..], &[started]].concat(), &[group()], &[]), []);
    }

    #[test]
    fn failover_from_a_dead_owner_lasts_from_the_late_heartbeat_to_the_last_start() {
        let events = [
            event(1, 0, None, "group-assigned", "ip"),
            event(2, 10, Some(1), "resource-started", "ip"),
            event(3, 9000, None, "node-late", "a"),
            event(4, 10_000, None, "node-died", "a"),
            event(5, 13_000, Some(4), "node-lost", "a"),
            event(6, 13_005, Some(5), "group-assigned", "ip"),
            event(7, 13_006, Some(6), "resource-started", "ip"),
            event(8, 13_105, Some(7), "resource-started", "web"),
        ];
        let found = find_failovers(&events, &[group()], &[]);
        assert_eq!(found.len(), 1, "the initial start is not a failover: {found:?}");
        assert_eq!(found[0].phases, [("detect", 1000), ("fence", 3000), ("decide", 5), ("start", 100)]);
        assert_eq!((found[0].wall_ms, found[0].total_ms()), (1_009_000, 4105));
    }

    /// Harm: the page shows 220 ms for an outage of 9 s, or counts from a cable fault that ended long before.
    #[test]
    fn failover_from_a_fenced_owner_begins_at_its_last_heartbeat() {
        let events = [
            event(1, 10, None, "resource-started", "ip"),
            event(2, 1000, None, "link-died", "a"),
            event(3, 1000, None, "node-late", "a"),
            event(4, 1200, None, "node-late-ended", "a"),
            event(5, 21_000, None, "node-late", "a"),
            event(6, 22_000, None, "node-died", "a"),
            event(7, 22_000, Some(6), "fence-ordered", "a"),
            event(8, 92_000, Some(7), "node-fenced", "a"),
            event(9, 92_001, Some(8), "fence-counts", "a"),
            event(10, 92_003, Some(9), "group-assigned", "ip"),
            event(11, 92_004, Some(10), "resource-started", "ip"),
            event(12, 92_203, Some(11), "resource-started", "web"),
            event(13, 99_000, None, "resource-started", "web"),
        ];
        let outages =
            vec![OutageView { from_ms: 1_020_000, took_ms: Some(72_203), cause: String::new(), failover: None }];
        let availability =
            AvailabilityView { group: "ip".into(), since_ms: 0, day: 1.0, month: 1.0, year: 1.0, outages };
        let found = find_failovers(&events, &[group()], &[availability]);
        assert_eq!(found[0].phases, [("detect", 2000), ("fence", 70_001), ("decide", 2), ("start", 200)]);
        assert_eq!((found[0].wall_ms, found[0].total_ms()), (1_020_000, 72_203));
    }

    #[test]
    fn destination_is_not_parsed_from_the_event_text() {
        let stored = r#"{"id":2,"wall_ms":1000020,"at_ns":20000000,"cause":null,"severity":"info","name":"group-assigned",
            "subject":"ip","text":"Any text.","assignment":{"node":"b","reason":"a is down"}}"#;
        let mut events = [
            event(1, 0, None, "group-unassigned", "ip"),
            serde_json::from_str(stored).unwrap(),
            event(3, 21, Some(2), "resource-started", "ip"),
        ];
        let found = find_failovers(&events, &[group()], &[]).remove(0);
        assert_eq!((found.node.as_deref(), &*found.reason), (Some("b"), "Reason: a is down."));

        events[1].assignment = None;
        let found = find_failovers(&events, &[group()], &[]).remove(0);
        assert_eq!((found.node, &*found.reason), (None, "Any text."));
    }

    /// Harm: a group that starts nowhere is shown as having moved.
    #[test]
    fn failed_start_is_not_a_failover() {
        let events = [
            event(1, 0, None, "group-unassigned", "ip"),
            event(2, 20, None, "group-assigned", "ip"),
            event(3, 21, Some(2), "resource-started", "ip"),
            event(4, 40, Some(3), "start-failed", "web"),
        ];
        assert_eq!(find_failovers(&events, &[group()], &[]), []);
    }
}
