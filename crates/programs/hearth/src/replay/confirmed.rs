//! Recovers events by replaying a recording, for daemon incarnations whose events were not stored.
//!
//! A recording holds the inputs, each with a checksum of all outputs so far. While the checksums match, a replay
//! produces exactly the events of the daemon that made the recording. These events are called confirmed. After the
//! first mismatch, the replay may produce events that never happened.

use super::outputs::{collect_secrets, next_step, step_events as events_of, to_timeline_event};
use hearth_api::{Reply, Request, TimelineEvent};
use hearth_controller::{Controller, Input, Output};
use hearth_recording::Replay;
use hearth_types::Timestamp;
use std::path::PathBuf;

/// The events that remain trustworthy after the replay has diverged from the recording. They report a daemon start or
/// an operator's command, which are recorded inputs and not decisions.
const INPUT_EVENTS: [&str; 7] = [
    "started",
    "ordered",
    "maintenance-begun",
    "maintenance-ended",
    "move-requested",
    "failback-requested",
    "failures-cleared",
];

/// Returns the confirmed events of one daemon incarnation, oldest first. `files` are the files of its recording, oldest
/// first.
pub(crate) fn confirmed_events(files: &[PathBuf]) -> Vec<TimelineEvent> {
    // Only the newest readable file is needed, because its initial checkpoint includes the earlier events.
    let events_of_file = |file: &PathBuf| events_of_part(&hearth_runtime::vault::read_recording(file).ok()?);
    files.iter().rev().find_map(events_of_file).unwrap_or_default()
}

/// Returns the confirmed events of one part of a recording, or `None` if this version cannot read its beginning.
fn events_of_part(bytes: &[u8]) -> Option<Vec<TimelineEvent>> {
    let mut replay = Replay::new(bytes).ok()?;
    let (head, controller) = (replay.head()?, replay.controller()?);
    collect_secrets(Some(controller));

    let mut found = Vec::new();
    if matches!(head.initial_state, hearth_recording::InitialState::Checkpoint(_)) && controller.can_be_cloned() {
        found = events_in_memory(controller.clone(), replay.now());
        for event in &mut found {
            event.wall_ms = replay.wall_ms(Timestamp(event.at_ns));
            event.incarnation = Some(head.incarnation.to_string());
        }
    }

    let mut is_exact = true;
    // The events so far remain valid if a later record is damaged, or truncated because the daemon was killed.
    while let Ok(Some(step)) = next_step(&mut replay) {
        is_exact &= step.matches_recording;
        let confirmed = events_of(&step).filter(|event| is_exact || INPUT_EVENTS.contains(&event.name.as_str()));
        let mut events: Vec<TimelineEvent> = confirmed.map(|event| to_timeline_event(event, &replay)).collect();
        if !events.is_empty() {
            events.iter_mut().for_each(|event| event.cause = event.cause.filter(|_| is_exact));
            found.append(&mut events);
        }
    }

    found.sort_by_key(|event| event.id);
    found.dedup_by_key(|event| event.id);
    Some(found)
}

/// Returns the events that a controller holds in memory.
fn events_in_memory(mut controller: Controller, now: Timestamp) -> Vec<TimelineEvent> {
    let request = Request::Timeline { last: None, subject: None, follow: false };
    let mut outputs = Vec::new();
    controller.handle(now, Input::Request { token: u64::MAX, request, by: "timeline".to_owned() }, &mut outputs);

    let response = outputs.into_iter().find_map(|output| match output {
        Output::Reply { token: u64::MAX, reply, .. } => Some(*reply),
        _ => None,
    });
    match response {
        // The request itself may cause events that the daemon never had.
        Some(Reply::Timeline { events, .. }) => events.into_iter().filter(|event| event.at_ns < now.0).collect(),
        _ => Vec::new(),
    }
}
