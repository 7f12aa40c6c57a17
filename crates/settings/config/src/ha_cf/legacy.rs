//! Handles Heartbeat directives that Hearth rejects, or ignores with a note about their replacement.

use super::reader::{HaCfReader, Line};
use crate::report::{error, note};
use alloc::format;

pub(super) const OBSOLETE_FAILBACK: &str = "obsolete and ignored: write `auto_failback on` or `off`";
pub(super) const SOCKET_ACCESS: &str = "not needed: the owner and group of the control socket determine access";
pub(super) const OWN_LOGGING: &str = "not needed: hearthd does its own logging and rate-limits repeated lines";
pub(super) const OTHER_PROTOCOL: &str = "not needed: Hearth uses a different network protocol";
pub(super) const RANDOM_IDENTITY: &str = "not needed: node identities are generated at random";
pub(super) const SYSTEM_LIMITS: &str = "not needed: memory and core files are left to the system's limits";
pub(super) const EXTERNAL_MANAGER: &str = "ignored: it only applies to Heartbeat with an external cluster manager";

fn is_off(line: &Line<'_>) -> bool {
    matches!(line.value().text.to_lowercase().as_str(), "off" | "no" | "n" | "0" | "false" | "none")
}

impl HaCfReader<'_> {
    /// Reports why the line has no effect.
    pub(super) fn ignore(&mut self, line: &Line<'_>, reason: &str) {
        self.report.push(note("replaced", line.name.span.clone(), format!("`{}`: {reason}", line.name.text)));
    }

    pub(super) fn reject(&mut self, line: &Line<'_>) {
        let title = format!("`{}` is not supported", line.name.text);
        self.report.push(error("unsupported", line.name.span.clone(), title).help("remove the line"));
    }

    /// Rejects a feature of Heartbeat, unless the line switches it off.
    pub(super) fn reject_unless_off(&mut self, line: &Line<'_>) {
        let help = match line.name.text {
            _ if is_off(line) => return,
            "autojoin" => "remove the line; use `hearth node add` to add a node to the cluster",
            "crm" | "pacemaker" => {
                "remove the line, and define the resources in haresources, or in crm syntax in resources.crm"
            }
            _ => return self.reject(line),
        };
        let title = format!("`{} {}` is not supported", line.name.text, line.value().text);
        self.report.push(error("later-release", line.name.span.clone(), title).help(help));
    }

    /// Rejects `respawn` and `failfast`, except for the line that starts ipfail.
    pub(super) fn reject_companion(&mut self, line: &Line<'_>) {
        if line.name.text == "respawn" && line.words.get(1).is_some_and(|word| word.text.ends_with("/ipfail")) {
            return self.ignore(line, "not needed: hearthd evaluates ping nodes itself");
        }
        let title = format!("`{}` is not supported: hearthd does not start companion programs", line.name.text);
        let diagnostic = error("no-children", line.name.span.clone(), title);
        self.report.push(diagnostic.help("let the init system start it, or make it a resource in haresources"));
    }
}
