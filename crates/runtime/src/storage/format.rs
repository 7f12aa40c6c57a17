//! The formats of the state file and the log. Every release can read them, padding included.
//!
//! The state file is the line `hearth-state GENERATION CRC`, padded with blanks, and then the text. The log consists of lines
//! `CRC LENGTH TEXT`, the first of which names the generation, and is padded with blanks after its last line.

use super::Found;
use crate::spare::PADDING;

/// The smallest unit that a disk writes atomically, in bytes.
const SECTOR: usize = 512;
/// Follows the CRC, in place of the blank, if a line was appended in one write with the line before it.
const SAME_WRITE: char = '+';

/// Returns the parts of a state file before and after its padding.
pub(super) fn state(generation: u64, text: &str) -> (Vec<u8>, Vec<u8>) {
    (format!("hearth-state {generation} {:08x}", crc(&[text.as_bytes()])).into(), format!("\n{text}").into())
}

/// Returns a whole log, without padding.
pub(super) fn log(generation: u64, lines: &[String]) -> Vec<u8> {
    [format!("generation {generation}")].iter().chain(lines).flat_map(|text| frame(text, ' ')).collect()
}

/// Returns the bytes that append `lines` to a log in one write.
pub(super) fn appended(lines: &[String]) -> Vec<u8> {
    lines.iter().enumerate().flat_map(|(index, text)| frame(text, if index == 0 { ' ' } else { SAME_WRITE })).collect()
}

/// Returns the generation and the text of a state file.
pub(super) fn parse_state(bytes: Vec<u8>) -> Result<(u64, String), &'static str> {
    let text = String::from_utf8(bytes).map_err(|_| "it is not text")?;
    let (head, body) = text.split_once('\n').ok_or("it has no first line")?;
    let generation = header(head, body).ok_or("its checksum does not match")?;
    Ok((generation, body.to_owned()))
}

fn header(head: &str, body: &str) -> Option<u64> {
    let mut words = head.strip_prefix("hearth-state ")?.split(' ');
    let generation = words.next()?.parse().ok()?;
    (u32::from_str_radix(words.next()?, 16).ok()? == crc(&[body.as_bytes()])).then_some(generation)
}

/// Fills `found`, and returns the length of the valid lines, or zero if the log belongs to an older state.
pub(super) fn parse_log(bytes: &[u8], generation: u64, found: &mut Found) -> Result<usize, String> {
    let (mut at, mut lines) = (0, Vec::new());
    while at < bytes.len() {
        match line(&bytes[at..]) {
            Some((text, length)) => {
                lines.push(text);
                at += length;
            }
            None if is_damaged(&bytes[at..]) => {
                return Err(format!("line {} does not match its checksum", lines.len() + 1));
            }
            None => {
                found.torn = bytes[at..].iter().any(|byte| *byte != PADDING);
                break;
            }
        }
    }
    let mut lines = lines.into_iter();
    match lines.next() {
        None => Ok(0),
        Some(first) => {
            let of = first.strip_prefix("generation ").and_then(|number| number.parse::<u64>().ok());
            match of.ok_or("its first line names no generation")? {
                of if of == generation => {
                    found.log = lines.collect();
                    Ok(at)
                }
                of if of < generation => Ok(0),
                of => Err(format!("it belongs to state {of}, and the state file is {generation}: an old copy")),
            }
        }
    }
}

/// Returns true if the invalid line at the start of `rest` cannot be part of a torn last write.
///
/// The sectors of one write reach the disk in any order, so valid lines of that write may follow a gap of padding. A line of a
/// later write proves that the invalid line was durable once.
fn is_damaged(rest: &[u8]) -> bool {
    let is_unwritten = |sector: &[u8]| sector.iter().all(|byte| *byte == PADDING);
    let gap = if rest.starts_with(&[PADDING]) { Some(0) } else { rest.windows(SECTOR).position(is_unwritten) };
    let starts = rest.iter().enumerate().filter(|(_, byte)| **byte == b'\n').map(|(at, _)| at + 1);
    let mut valid = starts.filter(|start| line(&rest[*start..]).is_some());
    valid.any(|start| gap.is_none_or(|gap| start < gap) || char::from(rest[start + 8]) != SAME_WRITE)
}

fn frame(text: &str, separator: char) -> Vec<u8> {
    let length = format!("{:08x}", text.len());
    let sum = crc(&[length.as_bytes(), text.as_bytes()]);
    format!("{sum:08x}{separator}{length} {text}\n").into()
}

/// The first line and how many bytes it takes.
fn line(bytes: &[u8]) -> Option<(String, usize)> {
    let head = std::str::from_utf8(bytes.get(..18)?).ok()?;
    let (sum, length) = (head.get(..8)?, head.get(9..17)?);
    let end = 18_usize.checked_add(usize::from_str_radix(length, 16).ok()?)?;
    let text = bytes.get(18..end)?;
    if bytes.get(end) != Some(&b'\n') || u32::from_str_radix(sum, 16).ok()? != crc(&[length.as_bytes(), text]) {
        return None;
    }
    Some((String::from_utf8(text.to_vec()).ok()?, end + 1))
}

/// CRC-32 (IEEE): finds damage; nobody forges our own disk.
fn crc(parts: &[&[u8]]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    parts.iter().for_each(|part| hasher.update(part));
    hasher.finalize()
}
