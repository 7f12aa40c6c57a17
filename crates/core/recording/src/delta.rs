//! Delta encoding of inputs. Inputs are repetitive, so only the differences from the last input of the same length are
//! stored.

use crate::bytes::{read_bytes, read_varint, write_varint};
use std::collections::BTreeMap;

/// The maximum length of an input that serves as a reference. Longer inputs are rare and do not repeat.
const MAX_REFERENCE_LEN: usize = 4096;
/// The number of consecutive unchanged bytes that ends a difference. From this length on, two separate differences are
/// shorter than one that includes the unchanged bytes.
const MIN_EQUAL_RUN: usize = 3;

/// The state of the delta encoding: the last input of each length, which serves as the reference for the next. The
/// writer and the reader keep identical copies.
#[derive(Clone, Debug, Default)]
pub(crate) struct DeltaCodec(BTreeMap<usize, Vec<u8>>);

impl DeltaCodec {
    /// Appends the length of `input`, then its differences as (bytes to skip, count, bytes), and finally a count of
    /// zero. Without a reference of that length, the whole input is one difference.
    pub(crate) fn encode(&mut self, input: &[u8], out: &mut Vec<u8>) {
        write_varint(input.len() as u64, out);
        match self.0.get(&input.len()) {
            None => {
                write_difference(0, input, out);
            }
            Some(last) => {
                let (mut at, mut encoded_until) = (0, 0);
                while at < input.len() {
                    if input[at] == last[at] {
                        at += 1;
                        continue;
                    }
                    let start = at;
                    let mut equal = 0;
                    while at < input.len() && equal < MIN_EQUAL_RUN {
                        equal = if input[at] == last[at] { equal + 1 } else { 0 };
                        at += 1;
                    }
                    write_difference(start - encoded_until, &input[start..at - equal], out);
                    encoded_until = at - equal;
                }
            }
        }

        write_varint(0, out);
        write_varint(0, out);
        self.store_reference(input);
    }

    /// Consumes one input from the front of `encoded`. Returns `None` if it is truncated or invalid.
    pub(crate) fn decode(&mut self, encoded: &mut &[u8]) -> Option<Vec<u8>> {
        let length = usize::try_from(read_varint(encoded)?).ok()?;
        let reference = self.0.get(&length);
        // An input without a reference is stored in full, so a length beyond the remaining bytes is invalid and must
        // not be allocated.
        let mut input = match reference {
            Some(reference) => reference.clone(),
            None => vec![0; if length <= encoded.len() { length } else { return None }],
        };

        let mut at = 0_usize;
        loop {
            let skip = usize::try_from(read_varint(encoded)?).ok()?;
            let count = usize::try_from(read_varint(encoded)?).ok()?;
            if count == 0 {
                break;
            }
            let bytes = read_bytes(encoded, count)?;
            at = at.checked_add(skip)?;
            let end = at.checked_add(count)?;
            input.get_mut(at..end)?.copy_from_slice(bytes);
            at = end;
        }

        self.store_reference(&input);
        Some(input)
    }

    fn store_reference(&mut self, input: &[u8]) {
        if input.len() > MAX_REFERENCE_LEN {
            return;
        }
        let reference = self.0.entry(input.len()).or_default();
        reference.clear();
        reference.extend_from_slice(input);
    }
}

fn write_difference(skip: usize, bytes: &[u8], out: &mut Vec<u8>) {
    if !bytes.is_empty() {
        write_varint(skip as u64, out);
        write_varint(bytes.len() as u64, out);
        out.extend_from_slice(bytes);
    }
}
