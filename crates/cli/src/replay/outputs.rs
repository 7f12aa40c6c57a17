//! Converts the outputs of a replay to timeline events.

use hearth_control::TimelineEvent;
use hearth_controller::{Controller, Event, Input, Output};
use hearth_recording::{Replay, ReplayError, Step};
use hearth_runtime::secrets;

pub(super) fn events(step: &Step) -> impl Iterator<Item = &Event> {
    step.outputs.iter().filter_map(|output| match output {
        Output::Event(event) => Some(event),
        _ => None,
    })
}

pub(super) fn timeline(event: &Event, replay: &Replay<'_>) -> TimelineEvent {
    let run = replay.head().map(|head| head.incarnation.to_string());
    TimelineEvent { run, wall_ms: replay.wall_ms(event.at), ..event.into() }
}

/// Has the secrets of a replayed node masked in all later output. A recording contains them unmasked.
pub(super) fn collect_secrets(node: Option<&Controller>) {
    if let Some(node) = node {
        secrets::collect_config(node.config());
        secrets::collect_names(node.resource_names());
    }
}

/// Replays the next input, and collects the secrets that it has brought.
pub(super) fn next_step(replay: &mut Replay<'_>) -> Result<Option<Step>, ReplayError> {
    let files = |replay: &Replay<'_>| replay.controller().map(Controller::resource_files);
    let (before, step) = (files(replay), replay.step()?);
    let is_reconfigured = |step: &Step| matches!(*step.input, Input::Reconfigured(_) | Input::Installed { .. });
    if files(replay) != before || step.as_ref().is_some_and(is_reconfigured) {
        collect_secrets(replay.controller());
    }
    Ok(step)
}
