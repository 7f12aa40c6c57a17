//! Parses `alert PATH [RECIPIENT...]`, which configures notifications for operators.

use super::reader::{HaCfReader, Line};
use crate::AlertScript;
use crate::lex::Word;
use crate::report::{error, warning};
use alloc::borrow::ToOwned;
use alloc::format;
use alloc::string::String;

/// The name of the `MailTo` agent, which can also send an alert by mail. It is the only alert script that may be given
/// without a path.
const MAIL_TO: &str = "MailTo";
/// The maximum number of script and recipient pairs. Each pair has its own queue.
pub(crate) const MAX_ALERT_RECEIVERS: usize = 32;

impl HaCfReader<'_> {
    pub(super) fn parse_alert(&mut self, line: &Line<'_>) {
        let Line { name, words, .. } = line;
        let [script, recipients @ ..] = words else { return };
        let Some(program) = self.alert_program(script) else { return };
        if script.text == MAIL_TO {
            if recipients.is_empty() {
                let diagnostic = error("bad-alert", script.span.clone(), "`MailTo` needs a recipient");
                return self.report.push(diagnostic.help("write: alert MailTo ADDRESS"));
            }
            if let Some(option) = recipients.iter().find(|word| word.text.starts_with('-')) {
                return self.report_bad_value(option, "write a mail address");
            }
        }

        if self.file.cluster.alerts.scripts.iter().any(|existing| existing.program == program) {
            let diagnostic =
                warning("alert-twice", script.span.clone(), format!("`{}` appears in two `alert` lines", script.text));
            self.report
                .push(diagnostic.label("again").help("it runs once for each line: list all recipients in one line"));
        }

        let recipients = recipients.iter().map(|word| word.text.to_owned()).collect();
        self.file.cluster.alerts.scripts.push(AlertScript { program, recipients });
        if self.file.cluster.alerts.receivers().count() > MAX_ALERT_RECEIVERS {
            let title = format!("more than {MAX_ALERT_RECEIVERS} alert recipients");
            let diagnostic = error("too-many-recipients", name.span.clone(), title);
            self.report.push(diagnostic.help("use a mailing list, or one script that notifies them all"));
        }
    }

    fn alert_program(&mut self, script: &Word<'_>) -> Option<String> {
        if script.text == MAIL_TO {
            let found = self.environment.script(MAIL_TO);
            if found.is_none() {
                let diagnostic = error("no-alert-script", script.span.clone(), "the script `MailTo` was not found");
                self.report
                    .push(diagnostic.help("install Hearth's agents (resource.d), or write the path of a script"));
            }
            return found.map(|(_, path)| path);
        }

        if !script.text.starts_with('/') {
            let diagnostic =
                error("bad-alert", script.span.clone(), format!("`{}` is not an absolute path", script.text));
            self.report
                .push(diagnostic.help("write: alert /PATH/OF/A/SCRIPT [RECIPIENT...], or: alert MailTo ADDRESS"));
            return None;
        }

        match self.environment.program_error(script.text) {
            None => Some(script.text.to_owned()),
            Some(reason) => {
                let diagnostic = error("no-alert-script", script.span.clone(), format!("`{}` {reason}", script.text));
                self.report.push(
                    diagnostic
                        .help("write the path of a script that exists on this node and is executable (chmod 755)"),
                );
                None
            }
        }
    }
}
