//! Handles Heartbeat directives that Hearth rejects, or ignores with a note about their replacement.

use super::HaCfReader;
use crate::lex::Word;
use crate::report::{error, note};
use alloc::format;

impl HaCfReader<'_> {
    /// Reports an error or a note for a Heartbeat directive that Hearth does not implement.
    pub(super) fn report_legacy_directive(&mut self, name: &Word<'_>, value: &Word<'_>, rest: &[Word<'_>]) {
        let (span, lowercase) = (name.span.clone(), value.text.to_lowercase());
        let is_off = matches!(lowercase.as_str(), "off" | "no" | "n" | "0" | "false" | "none");
        let is_ipfail = rest.get(1).is_some_and(|word| word.text.ends_with("/ipfail"));

        let reason = match name.text {
            "crm" | "pacemaker" | "autojoin" | "use_apphbd" if is_off => return,
            "crm" | "pacemaker" | "autojoin" => {
                let help = match name.text {
                    "autojoin" => "remove the line; use `hearth node add` to add a node to the cluster",
                    _ => "remove the line, and define the resources in haresources, or in crm syntax in resources.crm",
                };
                let title = format!("`{} {}` is not supported", name.text, value.text);
                self.report.push(error("later-release", span, title).help(help));
                return;
            }
            "respawn" if is_ipfail => "not needed: hearthd evaluates ping nodes itself",
            "respawn" | "failfast" => {
                let diagnostic = error(
                    "no-children",
                    span,
                    format!("`{}` is not supported: hearthd does not start companion programs", name.text),
                );
                self.report.push(diagnostic.help("let the init system start it, or make it a resource in haresources"));
                return;
            }
            "hbaping" | "normalpoll" | "quorum_server" | "use_apphbd" => {
                self.report.push(
                    error("unsupported", span, format!("`{}` is not supported", name.text)).help("remove the line"),
                );
                return;
            }
            "nice_failback" => "obsolete and ignored: write `auto_failback on` or `off`",
            "apiauth" => "not needed: the owner and group of the control socket determine access",
            "use_logd" | "conn_logd_time" | "syslogmsgfmt" | "log_badpack" => {
                "not needed: hearthd does its own logging and rate-limits repeated lines"
            }
            "hopfudge"
            | "msgfmt"
            | "compression"
            | "compression_threshold"
            | "traditional_compression"
            | "max_rexmit_delay" => "not needed: Hearth uses a different network protocol",
            "uuidfrom" | "hbgenmethod" => "not needed: node identities are generated at random",
            "memreserve" | "coredumps" | "coreroot" => {
                "not needed: memory and core files are left to the system's limits"
            }
            _ => "ignored: it only applies to Heartbeat with an external cluster manager",
        };

        self.report.push(note("replaced", span, format!("`{}`: {reason}", name.text)));
    }
}
