//! Option values, and how one option is checked against the option table and stored.

use crate::options::{OptionContext, OptionLookup, OptionRow, OptionSetter, OptionSupport, OptionValues};
use crate::report::{DiagnosticCollector, UNSUPPORTED_OPTION_CODE, closest_match};
use alloc::format;
use alloc::string::ToString;
use core::ops::Range;
use hearth_model::{MetaAttributes, Model, NameValuePairs, Operation, Role};

/// Parses a role by its current or its legacy name.
pub(super) fn parse_role(text: &str) -> Option<Role> {
    match text.to_ascii_lowercase().as_str() {
        "master" | "promoted" => Some(Role::Promoted),
        "slave" | "unpromoted" => Some(Role::Unpromoted),
        "started" => Some(Role::Started),
        _ => None,
    }
}

/// A NAME=VALUE option with its position in the file.
pub(super) struct Setting<'a> {
    pub(super) name: &'a str,
    pub(super) value: &'a str,
    pub(super) range: Range<usize>,
}

impl Setting<'_> {
    /// Looks the option up in the option table. Reports a diagnostic if the option has no effect, is refused or has an
    /// invalid value.
    pub(super) fn check_support(&self, context: OptionContext, report: &mut DiagnosticCollector) -> OptionLookup {
        let lookup = context.lookup(self.name, self.value);
        match &lookup {
            OptionLookup::Found(row) => self.report_support(row, report),
            OptionLookup::InvalidValue { expected, is_fatal } => {
                let title = format!("`{}={}` is invalid: expected {expected}", self.name, self.value);
                let code = if *is_fatal { "bad-value" } else { UNSUPPORTED_OPTION_CODE };
                report.error(code, &self.range, title, "correct the value, or remove the option to use its default");
            }
            OptionLookup::UnknownName => {}
        }
        lookup
    }

    fn report_support(&self, row: &OptionRow, report: &mut DiagnosticCollector) {
        let option = || match row.values {
            OptionValues::Any => self.name.to_string(),
            _ => format!("{}={}", self.name, self.value),
        };
        match row.support {
            OptionSupport::Obeyed { .. } => {}
            OptionSupport::Harmless { note } | OptionSupport::Ignored { note } => {
                let level = if row.support == (OptionSupport::Harmless { note }) {
                    crate::Level::Note
                } else {
                    crate::Level::Warning
                };
                report.report_no_effect(
                    level,
                    (row.names[0], note),
                    &self.range,
                    format!("`{}` has no effect: {note}", option()),
                );
            }
            OptionSupport::Refused { remedy } => {
                report.unsupported(
                    UNSUPPORTED_OPTION_CODE,
                    &self.range,
                    format!("`{}` is not supported", option()),
                    remedy,
                );
            }
        }
    }

    /// Returns true if Hearth implements this option, so that the caller should apply it. Otherwise reports a
    /// diagnostic, even for an unknown option.
    pub(super) fn is_obeyed(&self, context: OptionContext, report: &mut DiagnosticCollector) -> bool {
        match self.check_support(context, report) {
            OptionLookup::Found(row) => matches!(row.support, OptionSupport::Obeyed { .. }),
            OptionLookup::InvalidValue { .. } => false,
            OptionLookup::UnknownName => {
                let suggestion =
                    self.closest_option(context).map(|suggestion| format!("; did you mean `{suggestion}`?"));
                let title = format!("`{}` is not supported here{}", self.name, suggestion.unwrap_or_default());
                report.unsupported(UNSUPPORTED_OPTION_CODE, &self.range, title, "correct it, or remove it");
                false
            }
        }
    }

    fn closest_option(&self, context: OptionContext) -> Option<&'static str> {
        closest_match(self.name, context.rows().flat_map(|row| row.names).copied())
    }

    /// Reports a known option name that is spelled with underscores instead of dashes, as in Heartbeat 2. Returns true
    /// if it reported one.
    fn report_underscores(&self, context: OptionContext, report: &mut DiagnosticCollector) -> bool {
        let dashed = self.name.replace('_', "-");
        let is_known = !matches!(context.lookup(&dashed, self.value), OptionLookup::UnknownName);
        if is_known {
            report.ignored_words.push(self.range.clone());
            let title = format!("`{}` is an obsolete spelling, which Pacemaker ignores too", self.name);
            report.unsupported(UNSUPPORTED_OPTION_CODE, &self.range, title, &format!("write `{dashed}`, or remove it"));
        }
        is_known
    }

    /// Stores an unknown option for the agent, unless it is probably a misspelling of a known one.
    fn pass_to_agent(&self, context: OptionContext, pairs: &mut NameValuePairs, report: &mut DiagnosticCollector) {
        if self.report_underscores(context, report) {
            return;
        }
        if let Some(suggestion) = self.closest_option(context) {
            report.ignored_words.push(self.range.clone());
            let is_obeyed = |row: &OptionRow| {
                row.names.contains(&suggestion) && matches!(row.support, OptionSupport::Obeyed { .. })
            };
            let code = if context.rows().any(is_obeyed) { "unknown-option" } else { UNSUPPORTED_OPTION_CODE };
            let title = format!("unknown option `{}`; did you mean `{suggestion}`?", self.name);
            return report.unsupported(
                code,
                &self.range,
                title,
                "correct the name: Pacemaker would ignore it silently",
            );
        }

        pairs.push((self.name.to_string(), self.value.to_string()));
        let title = format!("`{}` is not a Pacemaker option; it is only passed to the agent", self.name);
        report.note("agent-option", &self.range, title, "");
    }

    /// Stores a meta attribute of a primitive, group or clone.
    pub(super) fn store_meta(
        &self,
        context: OptionContext,
        meta: &mut MetaAttributes,
        report: &mut DiagnosticCollector,
    ) {
        // Pacemaker treats this value as unset.
        if self.value == "#default" {
            return;
        }
        match self.check_support(context, report) {
            OptionLookup::Found(OptionRow { setter: OptionSetter::Meta(set), .. }) => set(meta, self.value),
            OptionLookup::UnknownName => {
                let kinds = [(OptionContext::Clone, "clone"), (OptionContext::Group, "group")];
                let is_known =
                    |other: OptionContext| !matches!(other.lookup(self.name, self.value), OptionLookup::UnknownName);
                match kinds.into_iter().find(|(other, _)| is_known(*other)) {
                    Some((_, kind)) => {
                        let title = format!("`{}` has no effect here: it is an option of a {kind}", self.name);
                        report.note("misplaced-option", &self.range, title, &format!("write it on the {kind}"));
                    }
                    None => self.pass_to_agent(context, &mut meta.custom, report),
                }
            }
            _ => {}
        }
    }

    /// Stores an attribute of an operation, or of `op_defaults`.
    pub(super) fn store_in_operation(
        &self,
        context: OptionContext,
        operation: &mut Operation,
        report: &mut DiagnosticCollector,
    ) {
        match self.check_support(context, report) {
            OptionLookup::Found(OptionRow { setter: OptionSetter::Operation(set), .. }) => set(operation, self.value),
            OptionLookup::UnknownName => self.pass_to_agent(context, &mut operation.params, report),
            _ => {}
        }
    }

    /// Stores a cluster property.
    pub(super) fn store_property(&self, model: &mut Model, report: &mut DiagnosticCollector) {
        let context = OptionContext::Property;
        match self.check_support(context, report) {
            OptionLookup::Found(OptionRow { setter: OptionSetter::Property(set), .. }) => set(model, self.value),
            OptionLookup::UnknownName if self.report_underscores(context, report) => {}
            // Agents keep their state in properties, such as `redis_REPL_INFO`.
            OptionLookup::UnknownName if self.name.contains('_') => {
                let title = format!("`{}` is not a Pacemaker property; only agents read it", self.name);
                report.note("agent-property", &self.range, title, "");
            }
            OptionLookup::UnknownName => {
                report.ignored_words.push(self.range.clone());
                if report.count_if_suppressed("unknown-property") {
                    return;
                }
                let suggestion =
                    self.closest_option(context).map(|suggestion| format!("; did you mean `{suggestion}`?"));
                let title = format!("there is no property `{}`{}", self.name, suggestion.unwrap_or_default());
                report.unsupported("unknown-property", &self.range, title, "correct its name, or remove it");
            }
            _ => {}
        }
    }
}

/// Parses the class, provider and type of an agent. A bare `apache` means `ocf:heartbeat:apache`.
pub(super) fn parse_agent(text: &str) -> Option<hearth_model::Agent> {
    // pcs prints `ocf::heartbeat:IPaddr2`.
    let text = text.replacen("::", ":", 1);
    let mut parts: alloc::vec::Vec<&str> = text.split(':').collect();
    if parts.iter().any(|part| part.is_empty()) {
        return None;
    }

    let name = parts.pop()?.to_string();
    let (class, provider) = match parts[..] {
        [] => ("ocf", "heartbeat"),
        ["ocf"] => ("ocf", "heartbeat"),
        [class @ ("lsb" | "systemd" | "service" | "upstart" | "nagios" | "heartbeat")] => (class, ""),
        [class] if class.eq_ignore_ascii_case("stonith") => ("stonith", ""),
        [provider] => ("ocf", provider),
        ["ocf", provider] => ("ocf", provider),
        _ => return None,
    };
    Some(hearth_model::Agent { class: class.to_string(), provider: provider.to_string(), name })
}
