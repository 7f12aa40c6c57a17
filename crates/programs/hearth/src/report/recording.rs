//! Decodes recordings so that they can be checked for secrets, which their delta encoding hides from a byte search.

use hearth_config::Secrets;
use hearth_controller::Input;
use hearth_recording::{InitialState, ReadError, Record, RecordingReader};
use hearth_types::{Incarnation, NodeName};
use hearth_wire::{Message, Segment};
use serde_json::Value;
use std::collections::{BTreeMap, HashSet};

/// The recording of one run of hearthd, with its decoded content.
#[derive(Default)]
pub(super) struct Recording {
    /// The recording without damaged or incomplete blocks, which cannot be checked.
    pub(super) bytes: Vec<u8>,
    /// Every distinct text string that occurs in the recording.
    strings: HashSet<String>,
    /// Every distinct byte string that occurs in the recording.
    binaries: HashSet<Vec<u8>>,
}

/// The fragments received over each channel between nodes, by their number.
type FragmentsByChannel = BTreeMap<(NodeName, Incarnation, u64), BTreeMap<u64, Segment>>;

impl Recording {
    /// Decodes the files of one run, oldest first.
    ///
    /// # Errors
    /// A record was written by a version that this one cannot read.
    pub(super) fn decode(parts: &[Vec<u8>]) -> Result<Recording, ReadError> {
        let (mut recording, mut channels) = (Recording::default(), FragmentsByChannel::new());
        for part in parts {
            let (mut reader, mut end) = (RecordingReader::new(part)?, 0);
            while let Some(item) = reader.next().filter(|_| !reader.is_truncated()) {
                match item {
                    Err(ReadError::Damaged(_)) => break,
                    item => recording.add_item(item?, &mut channels)?,
                }
                end = reader.offset();
            }
            recording.bytes.extend_from_slice(&part[..end]);
        }

        // Reassemble the messages between nodes, because a fragment boundary may fall in the middle of a password.
        let fragments: Vec<Segment> = channels.into_values().flat_map(BTreeMap::into_values).collect();
        for fragments in fragments.split_inclusive(|fragment| fragment.ends_message) {
            let message: Vec<u8> = fragments.iter().flat_map(|fragment| fragment.bytes.iter().copied()).collect();
            recording.add_cbor(&message);
            recording.binaries.insert(message);
        }
        Ok(recording)
    }

    /// Adds the secrets found in the recording to `secrets`, and returns true if there are any. The recording must be
    /// searched itself, because the configuration files may have changed since it was written.
    pub(super) fn collect_secrets(&self, secrets: &mut Secrets) -> bool {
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

    fn add_item(&mut self, item: Record, channels: &mut FragmentsByChannel) -> Result<(), ReadError> {
        match item {
            Record::Head(head) => match &head.initial_state {
                InitialState::Checkpoint(checkpoint) => self.add_cbor(&checkpoint.0),
                InitialState::Start(start) => {
                    self.strings.extend(start.config.configured_names().map(String::from));
                    self.add_json(serde_json::to_value(start).map_err(|error| ReadError::Unknown(error.to_string()))?);
                }
            },
            Record::Input { input, bytes, .. } => match *input {
                Input::Packet { message: Message::Segment(segment), .. } if segment.number > 0 => {
                    let channel = channels.entry((segment.from.clone(), segment.incarnation, segment.session));
                    channel.or_default().insert(segment.number, Segment::clone(&segment));
                }
                // Use the words of the configuration as well. In the encoded input, the arguments of a hook are
                // separate strings, so a password cannot be recognized there.
                Input::Reconfigured(config) | Input::Installed { config, .. } => {
                    self.strings.extend(config.configured_names().map(String::from));
                    self.add_cbor(&bytes);
                }
                _ => self.add_cbor(&bytes),
            },
            Record::Gap(_) | Record::WallTime(..) | Record::End => {}
        }
        Ok(())
    }

    fn add_json(&mut self, value: Value) {
        match value {
            Value::String(string) => drop(self.strings.insert(string)),
            Value::Array(values) => values.into_iter().for_each(|value| self.add_json(value)),
            Value::Object(members) => members.into_iter().for_each(|(_, value)| self.add_json(value)),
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
