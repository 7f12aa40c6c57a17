//! The content of a report. Every file passes through [`ReportArchive::mask_and_pack`], which masks secrets and then checks the result.

use super::recording::Recording;
use crate::tar::TarBuilder;
use hearth_config::Secrets;
use serde_json::Value;
use std::fmt::Write as _;

/// One file of a report, before its secrets are masked.
pub(super) enum ReportContent {
    Text(Vec<u8>),
    /// One indented JSON document.
    Json(Value),
    /// One JSON document on each line.
    JsonLines(Vec<Value>),
    /// A recording of the daemon's inputs. It cannot be masked, because that would change the decisions in a replay, so
    /// a recording that contains a secret is omitted.
    Recording(Recording),
}

/// A report that is being collected.
#[derive(Default)]
pub(super) struct ReportArchive {
    pub(super) secrets: Secrets,
    files: Vec<(String, ReportContent)>,
    notes: String,
}

/// A report whose files have been masked and checked for secrets.
pub(super) struct FinishedReport {
    pub(super) tar: Vec<u8>,
    pub(super) names: Vec<String>,
    /// One line for each omission, each preceded by a newline.
    pub(super) notes: String,
}

impl ReportArchive {
    pub(super) fn add_file(&mut self, name: &str, content: ReportContent) {
        if let ReportContent::Recording(recording) = &content
            && recording.content.collect_secrets(&mut self.secrets)
        {
            return self.note_omission(name, CONTAINS_SECRET_REASON);
        }
        self.files.push((name.to_owned(), content));
    }

    /// Notes that an item is not in the report, with the reason.
    pub(super) fn note_omission(&mut self, item: &str, reason: &str) {
        let _ = write!(self.notes, "\nOmitted {item}: {reason}.");
    }

    /// Masks all files, and omits those in which a known secret remains.
    pub(super) fn mask_and_pack(mut self) -> FinishedReport {
        let (mut tar, mut names) = (TarBuilder::default(), Vec::new());
        let now = jiff::Timestamp::now().as_second().unsigned_abs();
        for (name, content) in std::mem::take(&mut self.files) {
            match self.masked_bytes(content) {
                Some(bytes) => {
                    tar.add_file(&format!("hearth-report/{name}"), &bytes, now);
                    names.push(name);
                }
                None => self.note_omission(&name, CONTAINS_SECRET_REASON),
            }
        }
        FinishedReport { tar: tar.into_archive(), names, notes: self.notes }
    }

    /// Returns the masked bytes of a file, or `None` if they would still contain a secret.
    fn masked_bytes(&self, content: ReportContent) -> Option<Vec<u8>> {
        let text = match content {
            ReportContent::Recording(recording) => {
                return (!recording.content.contains(&self.secrets)).then_some(recording.bytes);
            }
            ReportContent::Text(bytes) => self.secrets.mask_external(&bytes),
            ReportContent::Json(value) => format!("{:#}\n", self.mask_json(value)),
            ReportContent::JsonLines(values) => {
                values.into_iter().map(|value| format!("{}\n", self.mask_json(value))).collect()
            }
        };
        (!self.secrets.occur_in(text.as_bytes())).then_some(text.into_bytes())
    }

    /// Masks the strings of a document one by one, so that it remains valid JSON.
    fn mask_json(&self, value: Value) -> Value {
        let mask = |text: String| self.secrets.mask_external(text.as_bytes());
        match value {
            Value::String(text) => mask(text).into(),
            Value::Array(values) => values.into_iter().map(|value| self.mask_json(value)).collect(),
            Value::Object(members) => {
                members.into_iter().map(|(name, value)| (mask(name), self.mask_json(value))).collect()
            }
            other => other,
        }
    }
}

const CONTAINS_SECRET_REASON: &str = "it contains a key, a password or an argument of a script that cannot be masked";
