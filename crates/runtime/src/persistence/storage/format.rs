//! The formats of the state file and the log. Every release can read them, padding included.
//!
//! The state file is the line `hearth-state GENERATION CRC`, padded with blanks, and then the text. The log consists of lines
//! `CRC LENGTH TEXT`, the first of which names the generation, and is padded with blanks after its last line.

use super::StoredState;
use crate::os::spare::PADDING;

/// The smallest unit that a disk writes atomically, in bytes.
const SECTOR_BYTES: usize = 512;
/// The separator that follows the CRC, instead of a blank, if a line was appended in the same write as the line before
/// it.
const SAME_WRITE_SEPARATOR: char = '+';

/// Returns the parts of a state file before and after its padding.
pub(super) fn encode_state(generation: u64, text: &str) -> (Vec<u8>, Vec<u8>) {
    (format!("hearth-state {generation} {:08x}", crc(&[text.as_bytes()])).into(), format!("\n{text}").into())
}

/// Returns a whole log, without padding.
pub(super) fn encode_log(generation: u64, lines: &[String]) -> Vec<u8> {
    [format!("generation {generation}")].iter().chain(lines).flat_map(|text| encode_line(text, ' ')).collect()
}

/// Returns the bytes that append `lines` to a log in one write.
pub(super) fn encode_append(lines: &[String]) -> Vec<u8> {
    lines
        .iter()
        .enumerate()
        .flat_map(|(index, text)| encode_line(text, if index == 0 { ' ' } else { SAME_WRITE_SEPARATOR }))
        .collect()
}

/// The way in which the state file or the log is damaged.
#[derive(Debug, thiserror::Error)]
pub(super) enum Damage {
    #[error("it is not text")]
    NotText,
    #[error("it has no first line")]
    NoHeader,
    #[error("its checksum does not match")]
    Checksum,
    #[error("line {0} does not match its checksum")]
    LineChecksum(usize),
    #[error("its first line names no generation")]
    NoGeneration,
    #[error("it belongs to state {log}, and the state file is {state}: an old copy")]
    OutdatedState { log: u64, state: u64 },
    #[error("the state was written with a different key")]
    WrongKey,
}

/// Returns the generation and the text of a state file.
pub(super) fn parse_state(bytes: Vec<u8>) -> Result<(u64, String), Damage> {
    let text = String::from_utf8(bytes).map_err(|_| Damage::NotText)?;
    let (header_text, body) = text.split_once('\n').ok_or(Damage::NoHeader)?;
    let generation = parse_header(header_text, body).ok_or(Damage::Checksum)?;
    Ok((generation, body.to_owned()))
}

fn parse_header(header_text: &str, body: &str) -> Option<u64> {
    let mut words = header_text.strip_prefix("hearth-state ")?.split(' ');
    let generation = words.next()?.parse().ok()?;
    (u32::from_str_radix(words.next()?, 16).ok()? == crc(&[body.as_bytes()])).then_some(generation)
}

/// Parses a log into `stored`. Returns the length of the valid lines in bytes, or zero if the log belongs to an older
/// state.
pub(super) fn parse_log(bytes: &[u8], generation: u64, stored: &mut StoredState) -> Result<usize, Damage> {
    let (mut offset, mut lines) = (0, Vec::new());
    while offset < bytes.len() {
        match parse_line(&bytes[offset..]) {
            Some((text, length)) => {
                lines.push(text);
                offset += length;
            }
            None if is_damaged(&bytes[offset..]) => {
                return Err(Damage::LineChecksum(lines.len() + 1));
            }
            None => {
                stored.torn = bytes[offset..].iter().any(|byte| *byte != PADDING);
                break;
            }
        }
    }

    let mut lines = lines.into_iter();
    match lines.next() {
        None => Ok(0),
        Some(first) => {
            let log_generation = first.strip_prefix("generation ").and_then(|number| number.parse::<u64>().ok());
            match log_generation.ok_or(Damage::NoGeneration)? {
                log_generation if log_generation == generation => {
                    stored.log = lines.collect();
                    Ok(offset)
                }
                log_generation if log_generation < generation => Ok(0),
                log_generation => Err(Damage::OutdatedState { log: log_generation, state: generation }),
            }
        }
    }
}

/// Returns true if the invalid line at the start of `remaining` cannot be part of a torn last write.
///
/// The sectors of one write reach the disk in any order, so valid lines of that write may follow a gap of padding. A line of a
/// later write proves that the invalid line was durable once.
fn is_damaged(remaining: &[u8]) -> bool {
    let is_unwritten = |sector: &[u8]| sector.iter().all(|byte| *byte == PADDING);
    let gap = if remaining.starts_with(&[PADDING]) {
        Some(0)
    } else {
        remaining.windows(SECTOR_BYTES).position(is_unwritten)
    };

    let line_starts = remaining.iter().enumerate().filter(|(_, byte)| **byte == b'\n').map(|(at, _)| at + 1);
    let mut valid = line_starts.filter(|start| parse_line(&remaining[*start..]).is_some());
    valid.any(|start| gap.is_none_or(|gap| start < gap) || char::from(remaining[start + 8]) != SAME_WRITE_SEPARATOR)
}

fn encode_line(text: &str, separator: char) -> Vec<u8> {
    let length = format!("{:08x}", text.len());
    let checksum = crc(&[length.as_bytes(), text.as_bytes()]);
    format!("{checksum:08x}{separator}{length} {text}\n").into()
}

/// Parses the first line of `bytes`. Returns its text and its encoded length, or `None` if it is invalid.
fn parse_line(bytes: &[u8]) -> Option<(String, usize)> {
    let header_text = std::str::from_utf8(bytes.get(..18)?).ok()?;
    let (checksum, length) = (header_text.get(..8)?, header_text.get(9..17)?);
    let end = 18_usize.checked_add(usize::from_str_radix(length, 16).ok()?)?;
    let text = bytes.get(18..end)?;
    if bytes.get(end) != Some(&b'\n') || u32::from_str_radix(checksum, 16).ok()? != crc(&[length.as_bytes(), text]) {
        return None;
    }
    Some((String::from_utf8(text.to_vec()).ok()?, end + 1))
}

/// Returns the CRC-32 (IEEE) of the concatenated parts. It only has to detect damage, because the local disk is
/// trusted.
fn crc(parts: &[&[u8]]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    parts.iter().for_each(|part| hasher.update(part));
    hasher.finalize()
}
