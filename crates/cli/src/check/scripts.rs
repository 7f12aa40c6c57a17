//! Finds scripts that have no `status` action, and names that do not refer to a plain script.

use hearth_config::{Config, Environment};
use hearth_runtime::director::is_built_in;
use hearth_types::{AgentClass, ResourceKind, ScriptName};
use std::collections::BTreeSet;
use std::path::Path;

/// Returns one line for each script without a `status` action, and for each name that is not a script or is ambiguous.
pub(super) fn describe_scripts(directory: &Path, config: &Config, system: &impl Environment) -> Vec<String> {
    let scripts = config.resources.resources().filter(|(_, spec)| matches!(spec.kind, ResourceKind::Script));
    let external = scripts.filter(|(_, spec)| !is_built_in(directory, spec));
    let names: BTreeSet<&str> = external.map(|(_, spec)| spec.agent.as_str()).collect();
    let ambiguous = describe_ambiguous_names(&names, system);

    let without_status = names.into_iter().filter_map(|name| {
        // An OCF agent is monitored by its `monitor` action, and a unit by systemd.
        let (_, path) = system.script(name).filter(|_| ScriptName::parse(name) == ScriptName::Plain(name))?;
        if path.contains("/ocf/resource.d/") {
            return None;
        }
        let text = system.read_file(&path).ok()?;
        (!may_support_status(&text)).then(|| {
            format!("{path} has no `status` action, so a crash will go unnoticed. Add one that prints `running` or `stopped`")
        })
    });
    without_status.chain(ambiguous).collect()
}

/// Returns one line for each name that is not a script or has several meanings. The line states the meaning on this
/// node, and how to write the alternatives.
fn describe_ambiguous_names(names: &BTreeSet<&str>, system: &impl Environment) -> Vec<String> {
    let plain = names.iter().filter(|name| ScriptName::parse(name) == ScriptName::Plain(name));
    let lines = plain.filter_map(|name| {
        let (class, path) = system.script(name)?;
        let (is_agent, is_unit) = (path.contains("/ocf/resource.d/"), path.contains("/systemd/"));
        let alternatives = [(is_agent, format!("ocf:heartbeat:{name}")), (is_unit, format!("systemd:{name}"))];
        let alternatives =
            alternatives.into_iter().filter(|(is_chosen, other)| !is_chosen && system.script(other).is_some());
        let alternatives: Vec<String> = alternatives.filter(|_| !is_unit).map(|(_, other)| other).collect();

        let kind = match class {
            _ if is_agent => "OCF agent",
            _ if is_unit => "systemd unit",
            _ if alternatives.is_empty() => return None,
            AgentClass::Lsb => "init script",
            _ => "script",
        };
        let alternatives =
            if alternatives.is_empty() { String::new() } else { format!(", not {}", alternatives.join(" or ")) };
        Some(format!("{name} is the {kind} {path}{alternatives}"))
    });
    lines.collect()
}

/// Returns true if a program may support `status`: it is not a script, it contains that word, or it delegates to
/// another file.
fn may_support_status(text: &str) -> bool {
    let delegates = |line: &str| line.starts_with(". ") || line.starts_with("source ") || line.starts_with("exec ");
    !text.starts_with("#!") || text.contains("status") || text.lines().any(|line| delegates(line.trim_start()))
}

#[cfg(test)]
mod tests {
    use super::may_support_status;

    #[test]
    fn only_a_script_that_cannot_support_status_is_reported() {
        assert!(!may_support_status("#!/bin/sh\ncase $1 in start) db ;; stop) pkill db ;; esac\n"));
        for text in ["#!/bin/sh\ncase $1 in status) ;; esac", "#!/bin/sh\n  . /lib/lsb/init-functions\n", "\u{7f}ELF"] {
            assert!(may_support_status(text), "{text}");
        }
    }
}
