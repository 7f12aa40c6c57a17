//! Chooses the event with which `hearth why` begins.

use crate::Event;
use crate::effects::event::STOPPING_EVENT;
use crate::effects::event_log::NODE_LOSS_EVENTS;
use hearth_types::NodeName;
use std::time::Duration;

/// Events that report a fault of a resource.
const FAULT_EVENTS: [&str; 6] =
    ["start-failed", "stop-failed", "monitor-failed", "probe-failed", "migration-failed", "wire-answered"];
/// Events that report a decision about a group.
const DECISION_EVENTS: [&str; 3] = ["group-assigned", "group-unassigned", "group-limited"];
/// Events that report a command or a shutdown. The reason of the placement that follows does not mention them.
const COMMAND_EVENTS: [&str; 5] =
    ["restart-requested", "resource-enabled", "node-standby", "node-leaving", STOPPING_EVENT];
/// The longest delay between a fault and a decision that it explains.
const MAX_REACTION_TIME: Duration = Duration::from_secs(60);

/// Returns the latest event that explains the state of a group.
///
/// `history` is the group's chain of events, oldest first, and `subjects` names the group and its members. A fault is
/// preferred to the decision that it caused. `node` is the group's node, and `node_death` is its death, if it has been
/// silent since. Returns `None` if the group has moved while this node was not a member.
pub(super) fn latest_event<'a>(
    history: &'a [Event],
    subjects: &[&str],
    node: Option<&NodeName>,
    node_death: Option<&'a Event>,
) -> Option<&'a Event> {
    let group_events = || history.iter().rev().filter(|event| subjects.contains(&event.subject.as_str()));
    let is_one_of = |event: &Event, names: &[&str]| names.contains(&event.name.as_str());
    let last_assignment = group_events().find_map(|event| event.assignment.as_deref());
    if node.zip(last_assignment).is_some_and(|(node, assignment)| assignment.node != node.as_str()) {
        return node_death;
    }

    // A group is assigned to its node again, for its old reason, whenever a member is started again.
    let is_repeated = |event: &Event| {
        let placements = group_events()
            .filter(|earlier| earlier.id < event.id && is_one_of(earlier, &["group-assigned", "group-unassigned"]));
        let mut pairs = placements.take(1).filter_map(|old| old.assignment.as_ref().zip(event.assignment.as_ref()));
        pairs.any(|(old, new)| old.node == new.node && old.reason == new.reason)
    };

    let latest = group_events()
        .find(|event| is_one_of(event, &FAULT_EVENTS) || (is_one_of(event, &DECISION_EVENTS) && !is_repeated(event)));
    let Some(latest) = node_death.or(latest) else { return group_events().next() };
    if !is_one_of(latest, &DECISION_EVENTS) {
        return Some(latest);
    }

    let cause = |event: &&Event| history.iter().find(|other| Some(other.id) == event.cause);
    let Some(direct) = cause(&latest).filter(|direct| latest.at.since(direct.at) < MAX_REACTION_TIME) else {
        return Some(latest);
    };

    // The event log names the newest fault as the cause of any decision. If the group was assigned between that fault
    // and this decision, the fault has already been handled and does not explain the decision.
    let is_handled =
        group_events().any(|event| event.name == "group-assigned" && direct.id < event.id && event.id < latest.id);
    if is_handled {
        Some(latest)
    } else if is_one_of(direct, &NODE_LOSS_EVENTS) {
        std::iter::successors(Some(direct), cause).take_while(|event| is_one_of(event, &NODE_LOSS_EVENTS)).last()
    } else if is_one_of(direct, &COMMAND_EVENTS)
        || (is_one_of(direct, &FAULT_EVENTS) && subjects.contains(&direct.subject.as_str()))
    {
        Some(direct)
    } else {
        Some(latest)
    }
}
