//! `alert` definitions in resources.crm. They add to the `alert` lines of ha.cf.

use super::DeviceReader;
use crate::AlertScript;
use crate::ha_cf::RECEIVERS_MAX;
use crate::report::warning;
use alloc::format;
use alloc::vec::Vec;
use hearth_model::Name;

const USAGE: &str = "write: alert ID /PATH/OF/A/SCRIPT to RECIPIENT";

impl DeviceReader<'_> {
    /// Reads `alert ID PATH [to RECIPIENT]...`. crmsh may put braces around a recipient.
    pub(super) fn alert(&mut self, keyword: &Name, rest: &[Name]) {
        let [_, path, rest @ ..] = rest else {
            return self.refuse("bad-alert", keyword, "`alert` needs a name and a path".into(), USAGE);
        };
        if !path.text.starts_with('/') {
            return self.refuse("bad-alert", path, "the program of an alert needs a full path".into(), USAGE);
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
                _ => return self.refuse("bad-alert", word, "expected `to` and a recipient".into(), USAGE),
            };
            return self.refuse("bad-alert", word, format!("`{}` of an alert is not supported", word.text), help);
        }

        // The nodes share this file, so a program that one of them lacks must not keep that node from starting.
        if let Some(reason) = self.environment.program_error(&path.text) {
            let missing = warning("no-alert-script", path.range.clone(), format!("`{}` {reason}", path.text));
            self.report.push(missing.help("install it on every node; until then, alerts from this node will fail"));
        }

        let alerts = &mut self.file.cluster.alerts;
        alerts.scripts.push(AlertScript { program: path.text.clone(), recipients });
        if alerts.receivers().count() > RECEIVERS_MAX {
            let title = format!("more than {RECEIVERS_MAX} alert recipients");
            self.refuse(
                "too-many-recipients",
                keyword,
                title,
                "use a mailing list, or one script that notifies them all",
            );
        }
    }
}
