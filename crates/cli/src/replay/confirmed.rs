//! The events that a recording confirms, for runs that have no stored events.
//!
//! A recording holds inputs, and with each a checksum of all outputs so far. While the checksums match, a replay produces exactly the
//! events of the daemon that recorded it. From the first mismatch on it may produce events that never happened.

use super::outputs::{collect_secrets, events as events_of, next_step, timeline};
use hearth_control::{Reply, Request, TimelineEvent};
use hearth_controller::{Controller, Input, Output};
use hearth_recording::Replay;
use hearth_types::Timestamp;
use std::path::PathBuf;

/// Events that are kept after a mismatch: they report a start or an operator's command, which are recorded inputs, and no decision.
const INPUT_EVENTS: [&str; 7] = [
    "started",
    "ordered",
    "maintenance-begun",
    "maintenance-ended",
    "move-requested",
    "failback-requested",
    "failures-cleared",
];

/// Returns the confirmed events of one run, oldest first. `files` are the parts of its recording, oldest first.
pub(crate) fn events(files: &[PathBuf]) -> Vec<TimelineEvent> {
    // The checkpoint that begins a later part includes the events before it.
    files.iter().rev().find_map(|file| of_part(&hearth_runtime::vault::recording(file).ok()?)).unwrap_or_default()
}

/// Returns `None` if this version cannot read the beginning of the part.
fn of_part(bytes: &[u8]) -> Option<Vec<TimelineEvent>> {
    let mut replay = Replay::new(bytes).ok()?;
    let (head, node) = (replay.head()?, replay.controller()?);
    collect_secrets(Some(node));
    let mut found = Vec::new();
    if matches!(head.begin, hearth_recording::Begin::Checkpoint(_)) && node.can_be_cloned() {
        found = remembered(node.clone(), replay.now());
        for event in &mut found {
            (event.wall_ms, event.run) = (replay.wall_ms(Timestamp(event.at_ns)), Some(head.incarnation.to_string()));
        }
    }
    let mut is_exact = true;
    // Damage further on, or the cut of a daemon that was killed, takes nothing from what comes before it.
    while let Ok(Some(step)) = next_step(&mut replay) {
        is_exact &= step.agrees;
        let confirmed = events_of(&step).filter(|event| is_exact || INPUT_EVENTS.contains(&event.name.as_str()));
        let mut events: Vec<TimelineEvent> = confirmed.map(|event| timeline(event, &replay)).collect();
        if !events.is_empty() {
            events.iter_mut().for_each(|event| event.cause = event.cause.filter(|_| is_exact));
            found.append(&mut events);
        }
    }
    found.sort_by_key(|event| event.id);
    found.dedup_by_key(|event| event.id);
    Some(found)
}

/// Returns the events that a node has in its memory.
fn remembered(mut node: Controller, now: Timestamp) -> Vec<TimelineEvent> {
    let (request, mut outputs) = (Request::Timeline { last: None, subject: None, follow: false }, Vec::new());
    node.handle(now, Input::Request { token: u64::MAX, request, by: "timeline".to_owned() }, &mut outputs);
    let answer = outputs.into_iter().find_map(|output| match output {
        Output::Reply { token: u64::MAX, reply, .. } => Some(*reply),
        _ => None,
    });
    match answer {
        // The request itself may cause events that the daemon never had.
        Some(Reply::Timeline { events, .. }) => events.into_iter().filter(|event| event.at_ns < now.0).collect(),
        _ => Vec::new(),
    }
}
