//! Names the cases in which Hearth deliberately waits where Heartbeat does not. Each code is a row of the table of
//! differences in docs/reference/configuration.md.

use super::guarantees::format_duration;
use hearth_config::{Config, Diagnostic, FenceKind, FileKind, Level};
use std::time::Duration;

/// Returns the notes for a pair whose fence devices Heartbeat could use too.
pub(super) fn describe_fencing_differences(config: &Config) -> Vec<Diagnostic> {
    let (cluster, fencing) = (&config.cluster, &config.cluster.fencing);
    let [first, second] = &cluster.nodes[..] else { return Vec::new() };
    if !fencing.devices.iter().any(|device| device.kind == FenceKind::Plugin) {
        return Vec::new();
    }

    let turn = |user, target| fencing.head_start((user, target), Duration::ZERO, None) + cluster.timing.deadtime;
    let longest_turn = format_duration(turn(first, second).max(turn(second, first)));
    let notes = [
        (
            "fence-turn",
            format!(
                "the nodes take turns to fence, so that one survives a split; a failover can begin up to {longest_turn} \
                 later than under Heartbeat"
            ),
            "Hearth shortens the turn for a device that responds quickly; `pcmk_delay_base` sets it",
        ),
        (
            "wait-for-all",
            "a node that boots alone does not fence its peer, which may have newer data; Heartbeat does so after initdead"
                .to_owned(),
            "when that happens, start the peer, or make sure that it is off and run `hearth node confirm-off NODE`",
        ),
    ];

    let to_diagnostic = |(code, title, help): (&'static str, String, &str)| Diagnostic {
        level: Level::Note,
        code,
        file: FileKind::HaCf,
        span: None,
        title,
        label: String::new(),
        help: Some(help.to_owned()),
        fix: None,
    };
    notes.into_iter().map(to_diagnostic).collect()
}
