//! Converts the outputs of a replay to timeline events.

use hearth_api::TimelineEvent;
use hearth_controller::{Controller, Event, Input, Output};
use hearth_recording::{Replay, ReplayError, ReplayStep};
use hearth_runtime::secrets;

pub(super) fn step_events(step: &ReplayStep) -> impl Iterator<Item = &Event> {
    step.outputs.iter().filter_map(|output| match output {
        Output::Event(event) => Some(event),
        _ => None,
    })
}

pub(super) fn to_timeline_event(event: &Event, replay: &Replay<'_>) -> TimelineEvent {
    let incarnation = replay.head().map(|head| head.incarnation.to_string());
    TimelineEvent { incarnation, wall_ms: replay.wall_ms(event.at), ..event.into() }
}

/// Registers the secrets of a replayed node, so that all later output masks them. A recording contains them unmasked.
pub(super) fn collect_secrets(controller: Option<&Controller>) {
    if let Some(controller) = controller {
        secrets::collect_config(controller.config());
        secrets::collect_names(controller.resource_names());
    }
}

/// Replays the next input, and registers any new secrets that the input introduced.
pub(super) fn next_step(replay: &mut Replay<'_>) -> Result<Option<ReplayStep>, ReplayError> {
    let digests = |replay: &Replay<'_>| replay.controller().map(Controller::resource_digests);
    let before = digests(replay);
    let step = replay.step()?;

    let is_reconfigured = |step: &ReplayStep| matches!(*step.input, Input::Reconfigured(_) | Input::Installed { .. });
    if digests(replay) != before || step.as_ref().is_some_and(is_reconfigured) {
        collect_secrets(replay.controller());
    }
    Ok(step)
}
