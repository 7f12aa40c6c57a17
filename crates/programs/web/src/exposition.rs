//! A writer for the Prometheus text format 0.0.4.

use std::fmt::Write as _;

/// A metrics page under construction. A metric family without samples is omitted.
#[derive(Debug, Default)]
pub(super) struct MetricsWriter {
    text: String,
    /// The name of the current family.
    family_name: &'static str,
    /// The `HELP` and `TYPE` lines of the current family; empty once its first sample has been written.
    header: String,
}

impl MetricsWriter {
    /// Begins a metric family of type gauge. Later samples belong to this family.
    pub(super) fn gauge(&mut self, name: &'static str, help: &str) {
        self.begin_family(name, "gauge", help);
    }

    /// Begins a metric family of type counter. Later samples belong to this family.
    pub(super) fn counter(&mut self, name: &'static str, help: &str) {
        self.begin_family(name, "counter", help);
    }

    /// Begins a metric family of type histogram. Later samples belong to this family.
    pub(super) fn histogram(&mut self, name: &'static str, help: &str) {
        self.begin_family(name, "histogram", help);
    }

    fn begin_family(&mut self, name: &'static str, kind: &str, help: &str) {
        self.family_name = name;
        self.header = format!("# HELP {name} {help}\n# TYPE {name} {kind}\n");
    }

    /// Writes a sample of 0 or 1.
    pub(super) fn write_flag(&mut self, labels: &[(&str, &str)], is_set: bool) {
        self.value(labels, f64::from(u8::from(is_set)));
    }

    /// Writes a sample of the current metric family.
    pub(super) fn value(&mut self, labels: &[(&str, &str)], value: f64) {
        self.write_series("", labels, value);
    }

    /// Writes a sample whose name is that of the family with a suffix, such as `_bucket`.
    pub(super) fn write_series(&mut self, suffix: &str, labels: &[(&str, &str)], value: f64) {
        let _ = write!(self.text, "{}{}{suffix}", std::mem::take(&mut self.header), self.family_name);
        for (index, (label, text)) in labels.iter().enumerate() {
            let text = text.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n");
            let _ = write!(self.text, "{}{label}=\"{text}\"", if index == 0 { '{' } else { ',' });
        }
        let _ = writeln!(self.text, "{} {value}", if labels.is_empty() { "" } else { "}" });
    }

    pub(super) fn into_string(self) -> String {
        self.text
    }
}
