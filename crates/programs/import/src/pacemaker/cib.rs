//! Turns the CIB into resources.crm, and judges how each part of it will affect the running cluster.

use super::{Cib, sbd};
use crate::{ImportResult, ImportVerdict};
use hearth_config::{Diagnostic, Level};
use hearth_crm::{Definition, split_definitions};
use std::ops::Range;

/// The agents and units of the lock manager, and of the other daemons that talk to Corosync.
const COROSYNC_CLIENTS: [&str; 10] = [
    "clvm",
    "clvmd",
    "cmirrord",
    "controld",
    "corosync-notifyd",
    "corosync-qdevice",
    "dlm",
    "dlm_controld",
    "lvmlockd",
    "o2cb",
];
/// The parameters with which a resource needs the lock manager, which may be running outside the CIB.
const LOCKING_PARAMETERS: [(&str, &str); 2] = [("fstype", "gfs2"), ("vg_access_mode", "lvmlockd")];
const FENCING_ENABLED_NAMES: [&str; 2] = ["stonith-enabled", "fencing-enabled"];

/// The configuration in crm syntax, with the parts that the translation has removed.
pub(super) struct CibTranslation<'a> {
    cib: &'a Cib<'a>,
    definitions: Vec<Definition>,
    removed: Vec<Range<usize>>,
}

impl<'a> CibTranslation<'a> {
    /// Translates the CIB of a cluster with these nodes, and adds the findings to `result`.
    pub(super) fn new(cib: &'a Cib<'a>, nodes: &[String], result: &mut ImportResult) -> CibTranslation<'a> {
        let mut translation = CibTranslation { cib, definitions: split_definitions(cib.crm_text), removed: Vec::new() };
        for (line, text) in &cib.problems {
            result.add_finding(ImportVerdict::Impossible, format!("{}:{line}: {text}", cib.name));
        }

        translation.remove_ignored_words(result);
        translation.remove_former_nodes(nodes, result);
        if !translation.is_fencing_enabled() {
            translation.remove_fence_devices(result);
        }

        // Blanks keep the offsets of the remaining text, which the findings need for their line numbers.
        let text = translation.replace_removed(|part| " ".repeat(part.len()));
        translation.definitions = split_definitions(&text);
        translation.classify_resources(&text, result);
        sbd::report_steps(translation.fence_devices(), |names| translation.property(names), result);
        // Syntax errors would be reported a second time.
        if cib.problems.is_empty() && !nodes.is_empty() {
            (cib.check)(&text, nodes).iter().for_each(|diagnostic| translation.classify_diagnostic(diagnostic, result));
        }
        translation
    }

    /// Returns the text of resources.crm.
    pub(super) fn crm_text(&self) -> String {
        self.replace_removed(|_| String::new())
    }

    /// Returns the value of a cluster property. `names` are its current and former names.
    pub(super) fn property(&self, names: &[&str]) -> Option<&str> {
        let sets = self.definitions.iter().filter(|definition| definition.tokens[0].eq_ignore_ascii_case("property"));
        let options = sets.flat_map(|set| &set.tokens).filter_map(|token| token.split_once('='));
        options.filter(|(name, _)| names.contains(name)).map(|(_, value)| value).next_back()
    }

    /// Returns the longest timeout that the CIB sets for switching a node off, or zero.
    pub(super) fn longest_fence_timeout(&self) -> std::time::Duration {
        let parameters =
            self.fence_devices().flat_map(|device| &device.tokens).filter_map(|token| token.split_once('='));
        let own =
            parameters.filter(|(name, _)| ["pcmk_off_timeout", "pcmk_reboot_timeout"].contains(name)).map(|it| it.1);
        let timeouts = own.chain(self.property(&["stonith-timeout", "fencing-timeout"]));
        timeouts.filter_map(|text| Some(hearth_config::parse_duration(text)?.0)).max().unwrap_or_default()
    }

    pub(super) fn is_fencing_enabled(&self) -> bool {
        let value = self.property(&FENCING_ENABLED_NAMES);
        value.and_then(hearth_model::parse_boolean).unwrap_or(true)
    }

    /// Returns the definitions of the fence devices that Hearth will use.
    pub(super) fn fence_devices(&self) -> impl Iterator<Item = &Definition> {
        let is_device = |agent: &String| agent.to_ascii_lowercase().starts_with("stonith:");
        self.definitions.iter().filter(move |definition| definition.tokens.get(2).is_some_and(is_device))
    }

    fn report(&self, result: &mut ImportResult, verdict: ImportVerdict, offset: usize, text: &str) {
        result.add_finding(verdict, format!("{}:{}: {text}", self.cib.name, (self.cib.line_of)(offset)));
    }

    fn replace_removed(&self, replacement: impl Fn(&str) -> String) -> String {
        let mut ranges = self.removed.clone();
        ranges.sort_by_key(|range| range.start);

        let (original, mut text, mut end) = (self.cib.crm_text, String::new(), 0);
        for range in ranges {
            // A removed definition may contain a removed word.
            let part = range.start.max(end)..range.end.max(end);
            text.push_str(&original[end..part.start]);
            end = part.end;
            text.push_str(&replacement(&original[part]));
        }
        text + &original[end..]
    }

    fn remove_ignored_words(&mut self, result: &mut ImportResult) {
        for range in hearth_crm::find_ignored_words(self.cib.crm_text) {
            let name = self.option_name(&range);
            let text = format!("Pacemaker ignores `{name}` in this place, so it is left out");
            self.report(result, ImportVerdict::Same, range.start, &text);
            self.removed.push(self.cib.crm_text[..range.start].trim_end_matches(' ').len()..range.end);
        }
    }

    /// Removes the nodes that have left the cluster. Pacemaker keeps their entries until an operator deletes them.
    fn remove_former_nodes(&mut self, nodes: &[String], result: &mut ImportResult) {
        let entries = hearth_crm::read(self.cib.crm_text).0.nodes;
        let is_member = |name: &str| nodes.iter().any(|node| node.eq_ignore_ascii_case(name));
        // If a member is missing, the two files name the nodes differently, which must remain an error.
        if entries.iter().filter(|entry| is_member(&entry.name.text)).count() < nodes.len().max(1) {
            return;
        }

        for name in entries.iter().map(|entry| &entry.name).filter(|name| !is_member(&name.text)) {
            let text = format!("{} is not in corosync.conf and cannot join, so its entry is left out", name.text);
            self.report(result, ImportVerdict::Same, name.range.start, &text);
            let lines = self.definitions.iter().map(|definition| definition.lines.clone());
            self.removed.extend(lines.filter(|lines| lines.contains(&name.range.start)));
        }
    }

    /// Removes the fence devices and the definitions that name them, because Hearth uses every configured device.
    fn remove_fence_devices(&mut self, result: &mut ImportResult) {
        let mut kept = split_definitions(&hearth_config::without_devices(self.cib.crm_text)).into_iter().peekable();
        for definition in &self.definitions {
            if kept.next_if(|next| next.tokens == definition.tokens).is_none() {
                let text = format!("this {} is left out, because fencing is disabled", definition.tokens[0]);
                self.report(result, ImportVerdict::Same, definition.ranges[0].start, &text);
                self.removed.push(definition.lines.clone());
            }
        }
    }

    /// Reports the resources that need Corosync, and those that Hearth will handle differently.
    fn classify_resources(&self, text: &str, result: &mut ImportResult) {
        let model = hearth_crm::read(text).0;
        for (_, primitive) in model.primitives() {
            let agent = primitive.agent.name.trim_end_matches(".service");
            let needs_locks =
                |(name, value): &(String, String)| LOCKING_PARAMETERS.contains(&(name.as_str(), value.as_str()));
            if COROSYNC_CLIENTS.contains(&agent) || primitive.params.iter().any(needs_locks) {
                let text = format!(
                    "`{}` needs Corosync or its lock manager (dlm), and a migration stops Corosync. To run it under Hearth, \
                     set the storage up again by hand; see hearth-services(7)",
                    primitive.id.text
                );
                self.report(result, ImportVerdict::Impossible, primitive.id.range.start, &text);
            }
        }

        for limitation in hearth_crm::find_limitations(&model).iter().filter(|limitation| !limitation.is_refused) {
            let verdict = limitation.change.map_or(ImportVerdict::Same, ImportVerdict::Changed);
            self.report(
                result,
                verdict,
                limitation.range.start,
                &format!("{} ({})", limitation.title, limitation.help),
            );
        }
    }

    /// Reports a diagnostic of `hearth check` if hearthd refuses the file, or ignores an option that Pacemaker obeys.
    fn classify_diagnostic(&self, diagnostic: &Diagnostic, result: &mut ImportResult) {
        let span = diagnostic.span.clone().unwrap_or_default();
        let verdict = if diagnostic.level == Level::Error || diagnostic.blocks_changes() {
            ImportVerdict::Impossible
        } else if diagnostic.level == Level::Warning && diagnostic.code == "no-effect" {
            let name = self.option_name(&span);
            if FENCING_ENABLED_NAMES.contains(&name) {
                // The change `no-fence-device` covers this, also where the property has its default value.
                return;
            }
            let row = hearth_crm::option_rows().find(|row| row.names.contains(&name));
            ImportVerdict::Changed(row.map_or("ignored-option", |row| row.names[0]))
        } else {
            return;
        };

        let help = diagnostic.help.as_ref().map(|help| format!(" ({help})")).unwrap_or_default();
        self.report(result, verdict, span.start, &format!("{}{help}", diagnostic.title));
    }

    /// Returns the name in a `NAME=VALUE` token. The value may be a secret, and must not appear in a finding.
    fn option_name(&self, token: &Range<usize>) -> &str {
        self.cib.crm_text.get(token.clone()).and_then(|text| text.split('=').next()).unwrap_or_default()
    }
}
