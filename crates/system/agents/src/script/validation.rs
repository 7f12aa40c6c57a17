//! Calls the `validate-all` action of an OCF agent on a backup node, where that is safe, and evaluates the result.

use super::trial::call_action;
use super::{NOT_INSTALLED, ScriptFile, ocf};
use crate::process::{Termination, confine};
use crate::readiness::{ReadinessContext, TEST_TIMEOUT};
use hearth_types::{Readiness, ReadinessError, ResourceSpec};
use std::net::{IpAddr, SocketAddr};

/// The commands that change a node. For example, `pgsql` edits postgresql.conf, `slapd` changes the owner of a directory tree, and
/// `LVM-activate` rescans all disks.
const CHANGING_COMMANDS: [&str; 15] = [
    "chgrp", "chmod", "chown", "cp", "ln", "mkdir", "modprobe", "mount", "mv", "pvscan", "rm", "sed -i", "touch",
    "vgck", "vgscan",
];
/// The words of a shell script that can precede a command.
const COMMAND_PREFIXES: [&str; 7] = ["if", "elif", "then", "else", "do", "ocf_run", "-q"];

/// Calls `validate-all` of the agent whose source is `text`. Agents return errors other than "not installed" on healthy backup
/// nodes too.
pub(super) async fn validate(
    context: &ReadinessContext<'_>,
    spec: &ResourceSpec,
    script: &ScriptFile,
    text: &str,
) -> Readiness {
    if let Some(command) = find_side_effect(text) {
        return Err(ReadinessError::NotTested(format!("its validate-all is not called, because it runs `{command}`")));
    }
    let values: Vec<&str> = spec.args.iter().filter_map(|argument| Some(argument.split_once('=')?.1)).collect();
    values.iter().try_for_each(|value| context.require_visible(value.as_ref()))?;

    let Some(finished) = confine(call_action(context.scripts, spec, script, "validate-all", TEST_TIMEOUT)).await else {
        return Err(ReadinessError::NotTested("validate-all did not finish".into()));
    };

    let describe = |code| ocf::failure_message(&spec.agent, "validate-all", code, "failed", &finished.output);
    Err(match finished.termination {
        Termination::Exited(0) => return Ok(()),
        Termination::Exited(NOT_INSTALLED) if !may_miss_virtual_ip(context, &values, &finished.output) => {
            context.excuse(&finished).unwrap_or_else(|| context.missing_unless_created(describe(Some(NOT_INSTALLED))))
        }
        _ => ReadinessError::NotTested(describe(None)),
    })
}

/// Returns the first command that changes the node in a shell function that has `valid` in its name.
fn find_side_effect(text: &str) -> Option<&'static str> {
    let mut is_validation = false;
    let lines = text.lines().filter(|line| {
        // A function begins and ends in the first column.
        if line.starts_with(|first: char| first.is_ascii_alphabetic() || "_}".contains(first)) {
            let name = line.split_once("()").map(|(name, _)| name).or(line.strip_prefix("function "));
            is_validation = name.map_or(is_validation && !line.starts_with('}'), |name| name.contains("valid"));
        }
        is_validation
    });
    let code = lines.filter_map(|line| line.split(" #").next()).filter(|line| !line.trim_start().starts_with('#'));
    code.flat_map(|line| line.split([';', '&', '|', '!', '(', '{', '`'])).find_map(|command| {
        let words = command.split_whitespace().skip_while(|word| COMMAND_PREFIXES.contains(word));
        CHANGING_COMMANDS.into_iter().find(|known| words.clone().take(known.split(' ').count()).eq(known.split(' ')))
    })
}

/// Returns true if an agent may have failed only for lack of a virtual IP: its output names such an address, or one of the `values`
/// of its parameters does, and the output blames no command, file or other parameter.
fn may_miss_virtual_ip(context: &ReadinessContext<'_>, values: &[&str], output: &str) -> bool {
    let names_address = |text: &str| {
        let words = text.split(|character: char| !character.is_ascii_hexdigit() && !".:".contains(character));
        let parse = |word: &str| word.parse::<IpAddr>().or(word.parse::<SocketAddr>().map(|it| it.ip())).ok();
        words.filter_map(|word| parse(word.trim_end_matches(['.', ':']))).any(|ip| context.depends_on_virtual_ip(ip))
    };
    let reason = ocf::exit_reason(output).unwrap_or(output);
    let mut words = reason.split_whitespace().map(|word| word.trim_matches(['"', '\'', '[', ']', '.', ',', ':']));
    let blames_other =
        reason.contains("couldn't find command") || words.any(|word| word.starts_with('/') || values.contains(&word));
    names_address(reason) || (values.iter().any(|value| names_address(value)) && !blames_other)
}
