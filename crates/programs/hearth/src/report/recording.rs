//! Decodes recordings so that they can be checked for secrets, which their delta encoding hides from a byte search.
//!
//! The runs before an upgrade were recorded by another release, so nothing here depends on the controller's types.

use hearth_config::Secrets;
use hearth_recording::{ReadError, StoredHead, StoredReader, StoredRecord, cbor_to_json};
use serde::Deserialize;
use serde_json::Value;
use std::collections::{BTreeMap, HashSet};

/// The recording of one run of hearthd, with its decoded content.
pub(super) struct Recording {
    /// The recording without damaged or incomplete blocks, which cannot be checked.
    pub(super) bytes: Vec<u8>,
    pub(super) content: RecordedStrings,
}

impl Recording {
    /// Decodes the files of one run, oldest first.
    ///
    /// # Errors
    /// A record cannot be read by this version.
    pub(super) fn decode(parts: &[Vec<u8>]) -> Result<Recording, ReadError> {
        let (mut bytes, mut readers) = (Vec::new(), Vec::new());
        for part in parts {
            let (mut reader, mut end) = (StoredReader::new(part)?, 0);
            readers.push(reader.clone());
            while let Some(record) = reader.next().filter(|_| !reader.is_truncated()) {
                if let Err(ReadError::Damaged(_)) = record {
                    break;
                }
                end = record.map(|_| reader.offset())?;
            }
            bytes.extend_from_slice(&part[..end]);
        }
        let content = RecordedStrings::find(readers.into_iter().flatten().flatten())?;
        Ok(Recording { bytes, content })
    }
}

/// The distinct strings that occur in a recording.
#[derive(Default)]
pub(crate) struct RecordedStrings {
    strings: HashSet<String>,
    binaries: HashSet<Vec<u8>>,
}

/// The members of a recorded `hearth_wire::Segment` that are needed to reassemble a message.
#[derive(Deserialize)]
struct Fragment {
    from: String,
    incarnation: u64,
    session: u64,
    number: u64,
    #[serde(rename = "last")]
    ends_message: bool,
    bytes: Vec<u8>,
}

impl RecordedStrings {
    /// Finds the strings in the records, including those in checkpoints and in the messages between nodes.
    ///
    /// # Errors
    /// A record is malformed, or has a segment of an unknown form.
    pub(crate) fn find(records: impl Iterator<Item = StoredRecord>) -> Result<RecordedStrings, ReadError> {
        let unknown = |error: serde_json::Error| ReadError::Unknown(error.to_string());
        let (mut found, mut fragments) = (RecordedStrings::default(), BTreeMap::new());
        for record in records {
            let (StoredRecord::Head(StoredHead { bytes, .. }) | StoredRecord::Input { bytes, .. }) = record else {
                continue;
            };
            let value = cbor_to_json(&bytes)?;
            if let Some(segment) = value.pointer("/Packet/message/Segment") {
                let part = Fragment::deserialize(segment).map_err(unknown)?;
                // Number 0 marks a segment without data.
                if part.number > 0 {
                    fragments.insert((part.from.clone(), part.incarnation, part.session, part.number), part);
                }
            } else if let Some(checkpoint) = value.pointer("/begin/Checkpoint") {
                let checkpoint = Vec::deserialize(checkpoint).map_err(unknown)?;
                found.add_cbor(&checkpoint);
                found.add_hooks(&cbor_to_json(&checkpoint)?);
            } else {
                found.add_cbor(&bytes);
                found.add_hooks(&value);
            }
        }

        // Reassemble the messages between nodes, because a fragment boundary may fall in the middle of a password.
        let fragments: Vec<Fragment> = fragments.into_values().collect();
        for fragments in fragments.split_inclusive(|fragment| fragment.ends_message) {
            let message: Vec<u8> = fragments.iter().flat_map(|fragment| fragment.bytes.iter().copied()).collect();
            found.add_cbor(&message);
            found.binaries.insert(message);
        }
        Ok(found)
    }

    /// Adds the secrets found in the recording to `secrets`, and returns true if there are any. The recording must be
    /// searched itself, because the configuration files may have changed since it was written.
    pub(crate) fn collect_secrets(&self, secrets: &mut Secrets) -> bool {
        // A resource name is a whole string, or a string in the JSON of the cluster state.
        let parts = self.strings.iter().filter(|string| string.contains("::")).flat_map(|string| string.split('"'));
        parts
            .filter(|part| !part.contains(char::is_whitespace))
            .for_each(|name| secrets.add_unknown_arguments(None, name));
        // Use `count` rather than `any`, so that every string is added.
        self.strings.iter().filter(|string| secrets.add_text(string)).count() > 0
    }

    /// Returns true if the recording contains one of these secrets.
    pub(super) fn contains(&self, secrets: &Secrets) -> bool {
        let mut contents = self.strings.iter().map(String::as_bytes).chain(self.binaries.iter().map(Vec::as_slice));
        contents.any(|bytes| secrets.occur_in(bytes))
    }

    /// Adds each hook as it is written in haresources. Its arguments are recorded as separate strings, among which a
    /// password cannot be recognised.
    fn add_hooks(&mut self, value: &Value) {
        // A provider has a program and arguments too, but also its whole word.
        if let (Some(program), Some(args)) = (value["program"].as_str(), value["args"].as_array())
            && value["word"].is_null()
        {
            let args = args.iter().filter_map(Value::as_str);
            self.strings.insert(args.fold(format!("notify::{program}"), |word, argument| word + "::" + argument));
        }
        match value {
            Value::Array(values) => values.iter().for_each(|value| self.add_hooks(value)),
            Value::Object(members) => members.values().for_each(|value| self.add_hooks(value)),
            _ => {}
        }
    }

    /// Collects the strings of a sequence of CBOR items (RFC 8949, section 3). The nesting of the items is ignored.
    fn add_cbor(&mut self, mut remaining: &[u8]) {
        // serde writes a `Vec<u8>` as an array of numbers.
        let mut numbers = Vec::new();
        while let Some((initial, after)) = remaining.split_first() {
            let (major, info) = (initial >> 5, initial & 31);
            let width = if (24..28).contains(&info) { 1 << (info - 24) } else { 0 };
            let Some((argument, after)) = after.split_at_checked(width) else { break };
            let argument = match width {
                0 => usize::from(info),
                _ => argument.iter().fold(0, |sum, byte| sum << 8 | usize::from(*byte)),
            };
            remaining = after;

            if let (0, Ok(byte)) = (major, u8::try_from(argument)) {
                numbers.push(byte);
                continue;
            }
            self.add_binary(&numbers);
            numbers.clear();

            if matches!(major, 2 | 3) && info < 28 {
                let (content, after) = remaining.split_at(argument.min(remaining.len()));
                remaining = after;
                match std::str::from_utf8(content) {
                    Ok(string) if self.strings.contains(string) => {}
                    Ok(string) => drop(self.strings.insert(string.to_owned())),
                    Err(_) => self.add_binary(content),
                }
            }
        }
        self.add_binary(&numbers);
    }

    fn add_binary(&mut self, bytes: &[u8]) {
        if bytes.len() > 2 && !self.binaries.contains(bytes) {
            self.binaries.insert(bytes.to_vec());
        }
    }
}
