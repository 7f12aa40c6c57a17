//! Scripts that cannot be asked whether what they started runs, and names that are no scripts.

use hearth_config::{Config, Environment};
use hearth_runtime::director::is_kept;
use hearth_types::{AgentClass, ResourceKind, ScriptName};
use std::collections::BTreeSet;
use std::path::Path;

/// One line for each script in which nothing answers to `status`, and for each name that is no script.
pub(super) fn silent(directory: &Path, config: &Config, machine: &impl Environment) -> Vec<String> {
    let scripts = config.resources.resources().filter(|(_, spec)| matches!(spec.kind, ResourceKind::Script));
    let called = scripts.filter(|(_, spec)| !is_kept(directory, spec));
    let names: BTreeSet<&str> = called.map(|(_, spec)| spec.agent.as_str()).collect();
    let others = others(&names, machine);
    let silent = names.into_iter().filter_map(|name| {
        // An OCF agent is monitored by its `monitor` action, and a unit by systemd.
        let (_, path) = machine.script(name).filter(|_| ScriptName::of(name) == ScriptName::Plain(name))?;
        if path.contains("/ocf/resource.d/") {
            return None;
        }
        let text = machine.text(&path).ok()?;
        (!answers(&text)).then(|| {
            format!("{path} has no `status` action, so a crash will go unnoticed. Add one that prints `running` or `stopped`")
        })
    });
    silent.chain(others).collect()
}

/// One line for each name that is no script, or has more than one meaning: what it is here, and how the others are written.
fn others(names: &BTreeSet<&str>, machine: &impl Environment) -> Vec<String> {
    let plain = names.iter().filter(|name| ScriptName::of(name) == ScriptName::Plain(name));
    let taken = plain.filter_map(|name| {
        let (class, path) = machine.script(name)?;
        let (is_agent, is_unit) = (path.contains("/ocf/resource.d/"), path.contains("/systemd/"));
        let others = [(is_agent, format!("ocf:heartbeat:{name}")), (is_unit, format!("systemd:{name}"))];
        let others = others.into_iter().filter(|(is_taken, other)| !is_taken && machine.script(other).is_some());
        let others: Vec<String> = others.filter(|_| !is_unit).map(|(_, other)| other).collect();
        let kind = match class {
            _ if is_agent => "OCF agent",
            _ if is_unit => "systemd unit",
            _ if others.is_empty() => return None,
            AgentClass::Lsb => "init script",
            _ => "script",
        };
        let others = if others.is_empty() { String::new() } else { format!(", not {}", others.join(" or ")) };
        Some(format!("{name} is the {kind} {path}{others}"))
    });
    taken.collect()
}

/// Whether a script may answer to `status`: it names the word, or leaves the work to somebody else.
fn answers(text: &str) -> bool {
    let leaves = |line: &str| line.starts_with(". ") || line.starts_with("source ") || line.starts_with("exec ");
    !text.starts_with("#!") || text.contains("status") || text.lines().any(|line| leaves(line.trim_start()))
}

#[cfg(test)]
mod tests {
    use super::answers;

    #[test]
    fn who_may_know_the_word_is_not_accused() {
        assert!(!answers("#!/bin/sh\ncase $1 in start) db ;; stop) pkill db ;; esac\n"));
        for text in ["#!/bin/sh\ncase $1 in status) ;; esac", "#!/bin/sh\n  . /lib/lsb/init-functions\n", "\u{7f}ELF"] {
            assert!(answers(text), "{text}");
        }
    }
}
