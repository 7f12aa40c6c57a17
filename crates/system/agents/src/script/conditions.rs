//! Lets systemd evaluate the conditions and assertions of a unit that is not running.

use super::bus;
use super::readiness::not_tested;
use super::systemd::SystemdClient;
use crate::check::run_command;
use crate::readiness::{ReadinessContext, TEST_TIMEOUT};
use hearth_types::{Readiness, ReadinessError};
use std::path::{Path, PathBuf};

/// The endings of the kinds whose result depends on the moment, or on the process that evaluates them.
const VOLATILE_KINDS: [&str; 6] = ["Capability", "Controller", "CPUs", "Credential", "Environment", "Pressure"];
/// The directories of the conditions with which `hearth-generator` holds a unit back. A start lifts that hold.
const HOLD_DIRS: [&str; 2] = ["/run/hearth/", "/run/systemd/generator/"];

/// One `Condition...=` or `Assert...=` of a unit.
struct Condition<'a> {
    /// The setting, as in a unit file.
    line: String,
    /// True for the prefix `|`. Only one of these conditions must hold.
    is_alternative: bool,
    kind: &'a str,
    parameter: &'a str,
}

/// Tests the list `property` of a unit, which is `Conditions` or `Asserts`. Only the bus reports these lists.
pub(super) async fn test_conditions(
    context: &ReadinessContext<'_>,
    control: &SystemdClient,
    unit: &str,
    property: &str,
) -> Readiness {
    let found = bus::query_values(&control.bus_socket, unit, &[property]).await;
    let found = found.map_err(|error| not_tested(format!("the conditions of {unit} cannot be read: {error}")))?;
    let conditions = parse_conditions(found.first().map_or(&[], |(_, fields)| fields));

    let Some(failure) = evaluate(context, unit, &conditions).await? else { return Ok(()) };
    Err(match evaluate(context, unit, &without_changing(context, conditions)).await? {
        Some(failure) => ReadinessError::Failed(failure),
        None => ReadinessError::NotTested(format!("{failure}, but that may change before the start")),
    })
}

/// Parses a flattened list, in which each condition has five fields. Leaves out Hearth's own conditions.
fn parse_conditions(fields: &[String]) -> Vec<Condition<'_>> {
    let conditions = fields.as_chunks().0.iter().map(|[kind, trigger, negate, parameter, _]| {
        let signs = [(trigger, "|"), (negate, "!")].map(|(flag, sign)| if flag == "true" { sign } else { "" });
        let line = format!("{kind}={}{}", signs.concat(), parameter.replace('%', "%%"));
        Condition { line, is_alternative: trigger == "true", kind, parameter }
    });
    conditions.filter(|it| !HOLD_DIRS.iter().any(|directory| it.parameter.starts_with(directory))).collect()
}

/// Removes the conditions that may hold when the cluster starts the unit, and the alternatives of such a condition.
fn without_changing<'a>(context: &ReadinessContext<'_>, mut conditions: Vec<Condition<'a>>) -> Vec<Condition<'a>> {
    let may_alternative_hold = conditions.iter().any(|it| it.is_alternative && it.may_change(context));
    conditions.retain(|it| !(it.may_change(context) || (it.is_alternative && may_alternative_hold)));
    conditions
}

/// Returns why systemd would not start the unit now, or `None` if the conditions hold.
async fn evaluate(
    context: &ReadinessContext<'_>,
    unit: &str,
    conditions: &[Condition<'_>],
) -> Readiness<Option<String>> {
    if conditions.is_empty() {
        return Ok(None);
    }
    let args = Vec::from_iter(["condition".to_owned()].into_iter().chain(conditions.iter().map(|it| it.line.clone())));
    let (finished, result) =
        run_command(context.scripts, "systemd-analyze", &args, TEST_TIMEOUT).await.map_err(not_tested)?;
    let Err(error) = result else { return Ok(None) };
    let failed = finished.output.lines().filter_map(|line| line.split_once(".service: ")?.1.strip_suffix(" failed."));
    match failed.collect::<Vec<_>>().join(", ") {
        lines if lines.is_empty() => Err(not_tested(error)),
        lines => Ok(Some(format!("{unit} has {lines}, which is not met"))),
    }
}

impl Condition<'_> {
    /// Returns true if the result may be different when the cluster starts the unit.
    fn may_change(&self, context: &ReadinessContext<'_>) -> bool {
        let parts = Path::new(self.parameter).iter();
        let path: PathBuf = parts.take_while(|part| !part.to_string_lossy().contains(['*', '?', '[', '{'])).collect();
        let is_above_mount = context.absent_mounts.iter().any(|mount| mount.starts_with(&path));
        VOLATILE_KINDS.iter().any(|kind| self.kind.ends_with(kind))
            || (path.is_absolute() && (is_above_mount || context.require_settled(&path).is_err()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::script::Scripts;

    /// Returns those of the settings in `lines` that can fail the test, on a node that lacks the mount /srv/shared.
    fn decisive_lines(lines: &str, follows_script: bool) -> String {
        let fields = Vec::from_iter(lines.split(' ').flat_map(|line| {
            let (kind, value) = line.split_once('=').unwrap();
            let flags = ['|', '!'].map(|sign| value.contains(sign).to_string());
            [kind, &flags[0], &flags[1], value.trim_start_matches(['|', '!']), "0"].map(str::to_owned)
        }));
        let context = ReadinessContext {
            scripts: &Scripts::with_default_dirs("/none".as_ref(), "/none".as_ref(), "a".to_owned().into()),
            network: &Default::default(),
            absent_mounts: &["/srv/shared".into()],
            virtual_ips: &[],
            follows_script,
            may_call_agents: true,
        };
        Vec::from_iter(without_changing(&context, parse_conditions(&fields)).into_iter().map(|it| it.line)).join(" ")
    }

    /// Harm: a healthy backup node counts as broken, because a condition asks for the disk that the owner has mounted.
    #[test]
    fn only_a_condition_that_cannot_change_fails_the_test() {
        for (lines, expected) in [
            ("AssertPathExists=|!/opt/1% AssertHost=|a", "AssertPathExists=|!/opt/1%% AssertHost=|a"),
            ("ConditionPathExists=|/run/hearth/released/a ConditionHost=|a", "ConditionHost=|a"),
            ("ConditionPathExists=/srv/shared/app ConditionHost=a", "ConditionHost=a"),
            ("ConditionPathExists=|/opt ConditionPathExists=|/srv/shared/app", ""),
            ("ConditionPathIsMountPoint=/srv/shared ConditionPathExistsGlob=/srv/*/app", ""),
            ("ConditionPathExists=/run/app ConditionEnvironment=APP ConditionIOPressure=10%", ""),
        ] {
            assert_eq!(decisive_lines(lines, false), expected);
        }
        assert_eq!(decisive_lines("ConditionPathExists=/opt ConditionHost=a", true), "ConditionHost=a");
    }
}
