//! `alert` definitions in resources.crm. They add to the `alert` lines of ha.cf.

use super::DeviceReader;
use crate::AlertScript;
use crate::ha_cf::MAX_ALERT_RECEIVERS;
use crate::report::warning;
use alloc::format;
use alloc::vec::Vec;
use hearth_model::Name;

const ALERT_USAGE: &str = "write: alert ID /PATH/OF/A/SCRIPT to RECIPIENT";

impl DeviceReader<'_> {
    /// Reads `alert ID PATH [to RECIPIENT]...`. crmsh may put braces around a recipient.
    pub(super) fn read_alert(&mut self, keyword: &Name, rest: &[Name]) {
        let [_, path, rest @ ..] = rest else {
            return self.report_error("bad-alert", keyword, "`alert` needs a name and a path".into(), ALERT_USAGE);
        };
        if !path.text.starts_with('/') {
            return self.report_error(
                "bad-alert",
                path,
                "the program of an alert needs a full path".into(),
                ALERT_USAGE,
            );
        }

        let (mut recipients, mut words) = (Vec::new(), rest.iter().filter(|word| !matches!(&*word.text, "{" | "}")));
        while let Some(word) = words.next() {
            let help = match (&*word.text, words.next()) {
                ("to", Some(recipient)) => {
                    recipients.push(recipient.text.clone());
                    continue;
                }
                ("attributes", _) => "set these variables in a script that calls the program",
                ("meta", _) => "remove it: `timeout alert` in ha.cf sets the timeout, and timestamps have one format",
                ("select", _) => "remove it, and let the program test CRM_alert_kind",
                _ => return self.report_error("bad-alert", word, "expected `to` and a recipient".into(), ALERT_USAGE),
            };
            return self.report_error("bad-alert", word, format!("`{}` of an alert is not supported", word.text), help);
        }

        // The nodes share this file, so a program that one of them lacks must not keep that node from starting.
        if let Some(reason) = self.environment.program_error(&path.text) {
            let missing = warning("no-alert-script", path.range.clone(), format!("`{}` {reason}", path.text));
            self.report.push(missing.help("install it on every node; until then, alerts from this node will fail"));
        }

        let alerts = &mut self.file.cluster.alerts;
        alerts.scripts.push(AlertScript { program: path.text.clone(), recipients });
        if alerts.receivers().count() > MAX_ALERT_RECEIVERS {
            let title = format!("more than {MAX_ALERT_RECEIVERS} alert recipients");
            self.report_error(
                "too-many-recipients",
                keyword,
                title,
                "use a mailing list, or one script that notifies them all",
            );
        }
    }
}
