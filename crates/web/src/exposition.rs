//! A writer for the Prometheus text format 0.0.4.

use std::fmt::Write as _;

/// A metrics page under construction. A metric family without samples is omitted.
#[derive(Debug, Default)]
pub(super) struct Exposition {
    text: String,
    /// The name of the current family.
    name: &'static str,
    /// The `HELP` and `TYPE` lines of the current family; empty once its first sample has been written.
    header: String,
}

impl Exposition {
    /// Begins a gauge.
    pub(super) fn gauge(&mut self, name: &'static str, help: &str) {
        self.begin(name, "gauge", help);
    }

    /// Begins a counter.
    pub(super) fn counter(&mut self, name: &'static str, help: &str) {
        self.begin(name, "counter", help);
    }

    /// Begins a histogram.
    pub(super) fn histogram(&mut self, name: &'static str, help: &str) {
        self.begin(name, "histogram", help);
    }

    fn begin(&mut self, name: &'static str, kind: &str, help: &str) {
        (self.name, self.header) = (name, format!("# HELP {name} {help}\n# TYPE {name} {kind}\n"));
    }

    /// Writes a sample of 0 or 1.
    pub(super) fn flag(&mut self, labels: &[(&str, &str)], is_set: bool) {
        self.value(labels, f64::from(u8::from(is_set)));
    }

    /// Writes a sample.
    pub(super) fn value(&mut self, labels: &[(&str, &str)], value: f64) {
        self.series("", labels, value);
    }

    /// Writes a sample whose name is that of the family with a suffix, such as `_bucket`.
    pub(super) fn series(&mut self, suffix: &str, labels: &[(&str, &str)], value: f64) {
        let _ = write!(self.text, "{}{}{suffix}", std::mem::take(&mut self.header), self.name);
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
