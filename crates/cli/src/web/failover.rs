//! Failovers as spans with phases, read from the events of one node.

use hearth_control::{GroupView, OutageView, ServedView, TimelineEvent};
use std::collections::BTreeMap;

/// Signs that belong to one trouble come within that many milliseconds.
const TOGETHER_MS: u64 = 60_000;

/// One group on its way to a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Failover {
    /// Which group.
    pub(crate) group: String,
    /// Wall time of the first sign, milliseconds since 1970.
    pub(crate) wall_ms: u64,
    /// The node to which it went; `None` from an older daemon, whose `reason` names the node.
    pub(crate) node: Option<String>,
    /// Why it went there.
    pub(crate) reason: String,
    /// True if a node or resource failure led to it.
    pub(crate) is_fault: bool,
    /// Name and length in milliseconds of each phase that took time, in order.
    pub(crate) phases: Vec<(&'static str, u64)>,
}

impl Failover {
    pub(crate) fn total_ms(&self) -> u64 {
        self.phases.iter().map(|(_, length)| length).sum()
    }
}

/// All of them, newest first: each assignment of a group that had run before, to the start of its last resource.
pub(crate) fn failovers(events: &[TimelineEvent], groups: &[GroupView], served: &[ServedView]) -> Vec<Failover> {
    let by_id: BTreeMap<u64, usize> = events.iter().enumerate().map(|(at, event)| (event.id, at)).collect();
    let mut found = Vec::new();
    for group in groups {
        let own = |event: &TimelineEvent| event.subject == group.id || group.resources.contains(&event.subject);
        let outages = served.iter().find(|it| it.group == group.id).map_or(&[][..], |it| &it.outages);
        let mut ran = false;
        for (at, event) in events.iter().enumerate() {
            ran |= own(event) && SIGNS_OF_LIFE.contains(&&*event.name);
            if event.name != "group-assigned" || event.subject != group.id {
                continue;
            }
            let chain = chain(events, &by_id, event);
            // A node that came later than the group has not seen it start, but has heard its owner die.
            if !ran && chain.last().is_none_or(|root| root.name != "node-died") {
                continue;
            }
            let is_next = |later: &TimelineEvent| {
                later.subject == group.id && matches!(&*later.name, "group-assigned" | "group-unassigned")
            };
            let here = events[at + 1..].iter().take_while(|later| !is_next(later));
            let starts = here.filter(|later| matches!(&*later.name, "resource-started" | "start-failed") && own(later));
            // What is started again later is no part of it.
            let end = starts.take(group.resources.len()).last().filter(|last| last.name == "resource-started");
            if let Some(end) = end {
                found.push(span((&events[..at], outages), event, &chain, end));
            }
        }
    }
    found.sort_by_key(|failover| std::cmp::Reverse(failover.wall_ms));
    found
}

/// What is said only of a group that runs.
const SIGNS_OF_LIFE: [&str; 4] = ["resource-started", "resource-found", "monitor-failed", "group-unassigned"];

/// Events that drive a group away from a node that is still running.
const FAULTS: [&str; 5] = ["monitor-failed", "start-failed", "stop-failed", "node-hindered", "carrier-lost"];

/// What shows that a lost node runs nothing.
const FREES: [&str; 5] = ["node-lost", "node-fenced", "fence-counts", "lease-proven", "watchdog-proven"];

fn is_near(event: &TimelineEvent, decision: &TimelineEvent) -> bool {
    decision.wall_ms.saturating_sub(event.wall_ms) < TOGETHER_MS
}

/// The causes of a decision, back to the trouble; that a node was ever heard is none.
fn chain<'a>(
    events: &'a [TimelineEvent],
    by_id: &BTreeMap<u64, usize>,
    decision: &'a TimelineEvent,
) -> Vec<&'a TimelineEvent> {
    let cause = |event: &&TimelineEvent| {
        let cause = event.cause.and_then(|id| by_id.get(&id)).map(|at| &events[*at]);
        // A fence, or a person's word, may take its time.
        let belongs = |cause: &TimelineEvent| is_near(cause, decision) || event.subject == cause.subject;
        cause.filter(|cause| cause.id < event.id && belongs(cause) && cause.name != "node-appeared")
    };
    std::iter::successors(Some(decision), cause).skip(1).collect()
}

/// From the last heartbeat, or the first sign, to the last start; `before`: all that happened up to the decision, `chain`: what
/// led to it.
fn span(
    (before, outages): (&[TimelineEvent], &[OutageView]),
    decision: &TimelineEvent,
    chain: &[&TimelineEvent],
    end: &TimelineEvent,
) -> Failover {
    // A silence is seen before it is judged.
    let death = chain.iter().copied().find(|cause| cause.name == "node-died");
    let sign = death.and_then(|death| {
        let earlier = before.iter().filter(|event| event.subject == death.subject && event.id < death.id);
        let mut signs = earlier.filter(|event| event.name.starts_with("node-"));
        signs.next_back().filter(|event| event.name == "node-late")
    });
    let lost = chain.iter().find(|cause| FREES.contains(&&*cause.name));
    // Where the old node still works the group is stopped there first.
    let own = |event: &&TimelineEvent| {
        event.subject == decision.subject && matches!(&*event.name, "group-unassigned" | "group-assigned")
    };
    let stop = before.iter().rfind(own).filter(|event| event.name == "group-unassigned" && is_near(event, decision));
    let begin = sign.or(death).or(chain.last().copied()).or(stop).unwrap_or(decision);
    let ends = [
        ("detect", death),
        ("fence", lost.copied()),
        ("decide", stop.or(Some(decision))),
        ("stop", stop.and(Some(decision))),
        ("start", Some(end)),
    ];
    // An outage is counted from the last heartbeat on.
    let covers =
        |it: &&OutageView| it.from_ms <= begin.wall_ms && it.took_ms.is_none_or(|ms| begin.wall_ms <= it.from_ms + ms);
    let silent_ms = outages.iter().find(covers).filter(|_| death.is_some()).map_or(0, |it| begin.wall_ms - it.from_ms);
    let mut from = begin.at_ns.saturating_sub(silent_ms * 1_000_000);
    let mut phases = Vec::new();
    for (name, to) in ends.into_iter().filter_map(|(name, end)| Some((name, end?.at_ns))) {
        let length = to.saturating_sub(from) / 1_000_000;
        if length > 0 || name == "start" {
            phases.push((name, length));
        }
        from = from.max(to);
    }
    let (node, reason) = match &decision.assignment {
        Some(assignment) => (Some(assignment.node.clone()), format!("Reason: {}.", assignment.reason)),
        None => (None, decision.text.clone()),
    };
    let is_fault = death.or(lost.copied()).is_some() || chain.iter().any(|cause| FAULTS.contains(&&*cause.name));
    Failover { group: decision.subject.clone(), wall_ms: begin.wall_ms - silent_ms, node, reason, is_fault, phases }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(id: u64, ms: u64, cause: Option<u64>, name: &str, subject: &str) -> TimelineEvent {
        TimelineEvent {
            run: None,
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
            asked: Vec::new(),
            health: None,
            name: None,
            standbys: None,
            losses: Vec::new(),
        }
    }

    #[test]
    fn a_move_is_a_span_from_the_stop_to_the_last_start() {
        let events = [
            event(1, 0, None, "node-appeared", "a"),
            event(2, 10, Some(1), "resource-started", "ip"),
            event(3, 9000, Some(1), "group-unassigned", "ip"),
            event(4, 9010, Some(3), "resource-stopped", "web"),
            event(5, 9020, Some(1), "group-assigned", "ip"),
            event(6, 9021, Some(5), "resource-started", "ip"),
            event(7, 9050, Some(6), "resource-started", "web"),
        ];
        let found = failovers(&events, &[group()], &[]);
        assert_eq!(found[0].phases, [("stop", 20), ("start", 30)]);
    }

    /// Harm: the page of the node that took over says that there was no failover, since the group had run before it came.
    #[test]
    fn a_group_that_ran_before_this_node_came_has_moved_too() {
        let late = [
            event(1, 0, None, "node-appeared", "a"),
            event(2, 99_000, None, "node-late", "a"),
            event(3, 100_000, None, "node-died", "a"),
            event(4, 100_000, Some(3), "node-lost", "a"),
            event(5, 100_002, Some(4), "group-assigned", "ip"),
            event(6, 100_400, Some(5), "resource-started", "ip"),
        ];
        assert_eq!(failovers(&late, &[group()], &[])[0].phases, [("detect", 1000), ("decide", 2), ("start", 398)]);
        let ordered = [
            event(1, 0, None, "node-appeared", "a"),
            event(2, 5000, None, "move-requested", "record"),
            event(3, 5001, Some(2), "group-unassigned", "ip"),
            event(4, 5021, Some(2), "group-assigned", "ip"),
            event(5, 5100, Some(4), "resource-started", "web"),
        ];
        assert_eq!(failovers(&ordered, &[group()], &[])[0].phases, [("decide", 1), ("stop", 20), ("start", 79)]);
        let first = [event(1, 0, None, "node-appeared", "a"), event(2, 1, Some(1), "group-assigned", "ip")];
        let started = event(3, 2, Some(2), "resource-started", "ip");
        assert_eq!(failovers(&[&first[..], &[started]].concat(), &[group()], &[]), []);
    }

    #[test]
    fn a_dead_owner_is_a_span_from_the_first_silence_to_the_last_start() {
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
        let found = failovers(&events, &[group()], &[]);
        assert_eq!(found.len(), 1, "the first start is none: {found:?}");
        assert_eq!(found[0].phases, [("detect", 1000), ("fence", 3000), ("decide", 5), ("start", 100)]);
        assert_eq!((found[0].wall_ms, found[0].total_ms()), (1_009_000, 4105));
    }

    /// Harm: the page says 220 ms of an outage of 9 s, or counts from a cable that was out and back long before.
    #[test]
    fn a_fenced_owner_is_a_span_from_its_last_heartbeat() {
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
        let served = ServedView { group: "ip".into(), since_ms: 0, day: 1.0, month: 1.0, year: 1.0, outages };
        let found = failovers(&events, &[group()], &[served]);
        assert_eq!(found[0].phases, [("detect", 2000), ("fence", 70_001), ("decide", 2), ("start", 200)]);
        assert_eq!((found[0].wall_ms, found[0].total_ms()), (1_020_000, 72_203));
    }

    #[test]
    fn the_destination_does_not_come_from_the_text() {
        let stored = r#"{"id":2,"wall_ms":1000020,"at_ns":20000000,"cause":null,"severity":"info","name":"group-assigned",
            "subject":"ip","text":"Any text.","assignment":{"node":"b","reason":"a is down"}}"#;
        let mut events = [
            event(1, 0, None, "group-unassigned", "ip"),
            serde_json::from_str(stored).unwrap(),
            event(3, 21, Some(2), "resource-started", "ip"),
        ];
        let found = failovers(&events, &[group()], &[]).remove(0);
        assert_eq!((found.node.as_deref(), &*found.reason), (Some("b"), "Reason: a is down."));
        events[1].assignment = None;
        let found = failovers(&events, &[group()], &[]).remove(0);
        assert_eq!((found.node, &*found.reason), (None, "Any text."));
    }

    /// Harm: a group that starts nowhere is shown as having moved.
    #[test]
    fn a_start_that_fails_is_no_failover() {
        let events = [
            event(1, 0, None, "group-unassigned", "ip"),
            event(2, 20, None, "group-assigned", "ip"),
            event(3, 21, Some(2), "resource-started", "ip"),
            event(4, 40, Some(3), "start-failed", "web"),
        ];
        assert_eq!(failovers(&events, &[group()], &[]), []);
    }
}
