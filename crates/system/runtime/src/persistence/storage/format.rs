//! The formats of the state file and the log. Every release can read them, padding included.
//!
//! A copy of the state is the line `hearth-state GENERATION CRC`, padded with blanks, and then the text. The log consists of
//! lines `CRC LENGTH TEXT`, the first of which names the generation, and is padded with blanks after its last line. Earlier
//! releases ignore the characters between these fields.

use crate::os::spare::PADDING;

/// The smallest unit that a disk writes atomically, in bytes.
pub(super) const SECTOR_BYTES: usize = 512;
/// The separator that follows the CRC, instead of a blank, if a line was written together with the line before it.
const SAME_WRITE_SEPARATOR: u8 = b'+';
/// The length of the CRC and the length of a line, with their separators.
const LINE_PREFIX_BYTES: usize = 18;

/// The separator that follows the length in each line of a log.
///
/// A new log overwrites the previous one, and has the other tag. If a power cut leaves sectors of both, the tag identifies the
/// obsolete lines. Earlier releases write a blank, which belongs to every log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct LogTag(u8);

impl LogTag {
    pub(super) const FIRST: LogTag = LogTag(b':');
    const SECOND: LogTag = LogTag(b';');
    const NONE: LogTag = LogTag(b' ');

    pub(super) fn other(self) -> LogTag {
        if self == LogTag::FIRST { LogTag::SECOND } else { LogTag::FIRST }
    }
}

/// The contents of a valid copy of the state.
#[derive(Debug)]
pub(super) struct StateCopy {
    pub generation: u64,
    pub text: String,
}

/// The contents of a log.
#[derive(Debug, Default)]
pub(super) struct ParsedLog {
    /// The complete lines that follow the state; empty if the log belongs to an older state.
    pub lines: Vec<String>,
    /// The length of the valid part in bytes; `None` if the log is empty or belongs to an older state.
    pub end: Option<u64>,
    /// The tag of the lines; `None` if an earlier release has written any of them, or there are none.
    pub tag: Option<LogTag>,
    /// True if an incomplete write follows the valid part.
    pub is_torn: bool,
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

/// One valid line of a log.
struct Line<'a> {
    text: &'a str,
    tag: LogTag,
    begins_write: bool,
}

impl Line<'_> {
    fn encoded_len(&self) -> usize {
        LINE_PREFIX_BYTES + self.text.len() + 1
    }
}

/// Returns the parts of a copy of the state before and after its padding.
pub(super) fn encode_state(generation: u64, text: &str) -> (Vec<u8>, Vec<u8>) {
    (format!("hearth-state {generation} {:08x}", crc(&[text.as_bytes()])).into(), format!("\n{text}").into())
}

/// Returns the bytes that add `lines` to a log in one write. With a `generation`, they begin a new log.
pub(super) fn encode_lines(generation: Option<u64>, lines: &[String], tag: LogTag) -> Vec<u8> {
    let header = generation.map(|generation| format!("generation {generation}"));
    let mut bytes = Vec::new();
    for text in header.iter().chain(lines) {
        let separator = char::from(if bytes.is_empty() { b' ' } else { SAME_WRITE_SEPARATOR });
        let length = format!("{:08x}", text.len());
        let checksum = crc(&[length.as_bytes(), text.as_bytes()]);
        bytes.extend(format!("{checksum:08x}{separator}{length}{}{text}\n", char::from(tag.0)).into_bytes());
    }
    bytes
}

pub(super) fn parse_state(bytes: &[u8]) -> Result<StateCopy, Damage> {
    let text = str::from_utf8(bytes).map_err(|_| Damage::NotText)?;
    let (header, body) = text.split_once('\n').ok_or(Damage::NoHeader)?;
    let generation = parse_header(header, body).ok_or(Damage::Checksum)?;
    Ok(StateCopy { generation, text: body.to_owned() })
}

fn parse_header(header: &str, body: &str) -> Option<u64> {
    let mut words = header.strip_prefix("hearth-state ")?.split(' ');
    let generation = words.next()?.parse().ok()?;
    (u32::from_str_radix(words.next()?, 16).ok()? == crc(&[body.as_bytes()])).then_some(generation)
}

/// Parses the log that lies beside the state with this `generation`.
pub(super) fn parse_log(bytes: &[u8], generation: u64) -> Result<ParsedLog, Damage> {
    let Some(header) = parse_line(bytes) else {
        let is_torn = !bytes.trim_ascii_end().is_empty();
        let is_damaged = lines_after(bytes).any(|(_, line)| line.begins_write);
        return if is_damaged { Err(Damage::LineChecksum(1)) } else { Ok(ParsedLog { is_torn, ..Default::default() }) };
    };
    let number = header.text.strip_prefix("generation ").and_then(|number| number.parse::<u64>().ok());
    match number.ok_or(Damage::NoGeneration)? {
        log if log > generation => return Err(Damage::OutdatedState { log, state: generation }),
        // The next log may have begun to overwrite this one, so the other lines are not read.
        log if log < generation => return Ok(ParsedLog::default()),
        _ => {}
    }

    let belongs_to_log = |line: &Line<'_>| line.tag == header.tag || line.tag == LogTag::NONE;
    let mut log = ParsedLog { tag: Some(header.tag).filter(|tag| *tag != LogTag::NONE), ..ParsedLog::default() };
    let (mut offset, mut is_first_write) = (header.encoded_len(), true);
    while let Some(line) = parse_line(&bytes[offset..]).filter(belongs_to_log) {
        offset += line.encoded_len();
        is_first_write &= !line.begins_write;
        log.tag.take_if(|tag| *tag != line.tag);
        log.lines.push(line.text.to_owned());
    }

    // The sectors of one write reach the disk in any order, so valid lines of the last write may follow a sector that it has not
    // changed. That sector is blank, unless the write began the log. A line of a later write proves that the invalid line was
    // durable once.
    let remaining = &bytes[offset..];
    let is_blank = |sector: &[u8]| sector.iter().all(|byte| *byte == PADDING);
    let may_follow_gap = |start: usize| {
        is_first_write || remaining.starts_with(&[PADDING]) || remaining[..start].windows(SECTOR_BYTES).any(is_blank)
    };
    let mut later = lines_after(remaining).filter(|(_, line)| belongs_to_log(line));
    if later.any(|(start, line)| line.begins_write || !may_follow_gap(start)) {
        return Err(Damage::LineChecksum(log.lines.len() + 2));
    }
    Ok(ParsedLog { end: Some(offset as u64), is_torn: !is_blank(remaining), ..log })
}

/// Returns the valid lines that follow a line feed, each with its offset.
fn lines_after(bytes: &[u8]) -> impl Iterator<Item = (usize, Line<'_>)> {
    let starts = bytes.iter().enumerate().filter(|(_, byte)| **byte == b'\n').map(|(at, _)| at + 1);
    starts.filter_map(|start| Some((start, parse_line(&bytes[start..])?)))
}

/// Parses the first line of `bytes`. Returns `None` if it is invalid.
fn parse_line(bytes: &[u8]) -> Option<Line<'_>> {
    let prefix = str::from_utf8(bytes.get(..LINE_PREFIX_BYTES)?).ok()?;
    let (checksum, length) = (prefix.get(..8)?, prefix.get(9..17)?);
    let end = LINE_PREFIX_BYTES.checked_add(usize::from_str_radix(length, 16).ok()?)?;
    let text = bytes.get(LINE_PREFIX_BYTES..end)?;
    if bytes.get(end) != Some(&b'\n') || u32::from_str_radix(checksum, 16).ok()? != crc(&[length.as_bytes(), text]) {
        return None;
    }
    Some(Line {
        text: str::from_utf8(text).ok()?,
        tag: LogTag(bytes[17]),
        begins_write: bytes[8] != SAME_WRITE_SEPARATOR,
    })
}

/// Returns the CRC-32 (IEEE) of the concatenated parts. It only has to detect damage, because the local disk is
/// trusted.
fn crc(parts: &[&[u8]]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    parts.iter().for_each(|part| hasher.update(part));
    hasher.finalize()
}
