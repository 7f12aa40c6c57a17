//! Names the cases in which Hearth deliberately waits where Heartbeat does not. Each code is a row of the table of
//! differences in docs/reference/configuration.md.

use super::forecast::Forecast;
use super::guarantees::format_duration;
use hearth_config::{Config, Diagnostic, FenceDevice, FenceKind, FileKind, Level};
use hearth_types::GroupSpec;
use std::time::Duration;

/// The name of the difference that a group with data does not fail over on silence.
pub(crate) const WAIT_FOR_PROOF: &str = "wait-for-proof";
/// The value of `--accept` that avoids [`WAIT_FOR_PROOF`] by writing `unfenced_takeover yes`.
pub(crate) const UNFENCED_TAKEOVER: &str = "unfenced-takeover";

/// Returns the notes of `hearth check`.
pub(super) fn describe_differences(config: &Config) -> Vec<Diagnostic> {
    let help = "configure a fence device, or choose in ha.cf: `unfenced_takeover no` accepts the wait, and `unfenced_takeover yes` risks \
        the data. Until then, this check exits with 1 and the health is `degraded`";
    let data_wait = describe_data_wait(config).map(|title| (WAIT_FOR_PROOF, title, help));
    let to_diagnostic = |(code, title, help): (&'static str, String, &str)| Diagnostic {
        level: if code == WAIT_FOR_PROOF { Level::Warning } else { Level::Note },
        code,
        file: FileKind::HaCf,
        span: None,
        title,
        label: String::new(),
        help: Some(help.to_owned()),
        fix: None,
    };
    describe_fencing_differences(config).into_iter().chain(data_wait).map(to_diagnostic).collect()
}

/// Describes the wait in a cluster that holds data, and has no fence device, tiebreaker disk or written
/// `unfenced_takeover`. Returns `None` for any other cluster.
pub(crate) fn describe_data_wait(config: &Config) -> Option<String> {
    let (cluster, holds_data) = (&config.cluster, config.resources.groups.iter().any(GroupSpec::holds_data));
    let is_unfenced = cluster.tiebreaker_disk.is_none() && cluster.fencing.devices.iter().all(FenceDevice::is_null);
    let groups = (holds_data && is_unfenced).then(|| Forecast::new(config).unprotected_groups())??;
    Some(format!(
        "to protect data, {groups} will not fail over from a silent node until that node returns or you run \
         `hearth node confirm-off`"
    ))
}

/// Returns the text for [`WAIT_FOR_PROOF`] in an import or a migration, given that of [`describe_data_wait`].
pub(crate) fn offer_unfenced_takeover(data_wait: &str) -> String {
    format!(
        "{data_wait}. The health will be `degraded` until you add a fence device. To fail over without fencing as before, \
         which destroys data if the node is only cut off, use `--accept {UNFENCED_TAKEOVER}` instead"
    )
}

/// Returns the name, title and remedy of each note for a pair whose fence devices Heartbeat could use too.
fn describe_fencing_differences(config: &Config) -> Vec<(&'static str, String, &'static str)> {
    let (cluster, fencing) = (&config.cluster, &config.cluster.fencing);
    let [first, second] = &cluster.nodes[..] else { return Vec::new() };
    if !fencing.devices.iter().any(|device| device.kind == FenceKind::Plugin) {
        return Vec::new();
    }

    let turn = |user, target| fencing.worst_case_time(user, target, Duration::ZERO) + cluster.timing.deadtime;
    let longest_turn = format_duration(turn(first, second).max(turn(second, first)));
    vec![
        (
            "fence-turn",
            format!(
                "the nodes take turns to fence, so that one survives a split; a failover can begin up to {longest_turn} \
                 later than under Heartbeat"
            ),
            "`timeout fence` sets the turn; keep it above the time that the device needs to cut the power",
        ),
        (
            "wait-for-all",
            "a node that boots alone does not fence its peer, which may have newer data; Heartbeat does so after initdead"
                .to_owned(),
            "when that happens, start the peer, or make sure that it is off and run `hearth node confirm-off NODE`",
        ),
    ]
}
