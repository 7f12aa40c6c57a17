//! Decodes text files. Whichever editor or system saved a file, the parser gets UTF-8 lines that end with LF.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

/// The maximum size of a configuration file in bytes. The largest realistic files are a fifth of this.
pub const MAX_FILE_BYTES: u64 = 1 << 20;
/// The maximum number of lines in a configuration file.
pub const MAX_LINES: usize = 10_000;
/// The maximum length of one word in bytes. For comparison, Heartbeat accepted lines of up to 5120 bytes.
pub const MAX_WORD_BYTES: usize = 8192;

/// The character encoding of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum TextEncoding {
    Utf8,
    /// A single-byte encoding, or UTF-8 with comments in such an encoding.
    SingleByte,
    Utf16Little,
    Utf16Big,
}

/// The encoding and line ending of a file, so that an edited version can be saved in the same format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FileFormat {
    encoding: TextEncoding,
    has_bom: bool,
    line_ending: &'static str,
}

/// Reads a regular file. Returns `None` if it does not exist. Never blocks on a pipe or device.
///
/// # Errors
/// Fails if the path cannot be read, is not a regular file, or is too large for a configuration file.
pub(crate) fn read_bytes(path: &Path) -> io::Result<Option<Vec<u8>>> {
    // Check the type before opening: opening a pipe waits for its writer, and opening a watchdog arms it.
    let metadata = match std::fs::metadata(path) {
        Ok(metadata) => metadata,
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            // A dangling link is an error. Otherwise, a haresources on an unmounted disk would yield a cluster without
            // resources.
            return std::fs::read_link(path).map_or(Ok(None), |target| {
                Err(io::Error::other(format!("this is a link to {}, which does not exist", target.display())))
            });
        }
        Err(error) => return Err(error),
    };
    if !metadata.is_file() {
        return Err(io::Error::other(format!("{}, and not a file", super::describe_file_type(&metadata))));
    }

    let too_long = || {
        let text = format!("{}: was a log, or another file, written into it?", TextError::TooLong);
        Err(io::Error::other(text))
    };
    if metadata.len() > MAX_FILE_BYTES {
        return too_long();
    }

    let mut bytes = Vec::new();
    File::open(path)?.take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > MAX_FILE_BYTES { too_long() } else { Ok(Some(bytes)) }
}

/// The reason why a file cannot be used as text. Each message completes the sentence "The file is ...".
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum TextError {
    /// The file begins with a UTF-32 byte order mark.
    #[error("text in UTF-32: save it as UTF-8")]
    Utf32,
    /// The file contains NUL bytes.
    #[error("not a text file: it contains NUL bytes, like a program, an archive or a damaged file")]
    Binary,
    /// The file has the described format instead of plain text.
    #[error("{0}")]
    WrongFormat(String),
    /// The file exceeds [`MAX_FILE_BYTES`].
    #[error("longer than {} MB", MAX_FILE_BYTES >> 20)]
    TooLong,
    /// The file has this many lines, which exceeds [`MAX_LINES`].
    #[error("{0} lines long, but the limit is {MAX_LINES}: was a log, or another file, written into it?")]
    TooManyLines(usize),
    /// A word exceeds [`MAX_WORD_BYTES`].
    #[error("not a configuration file: line {line} has a word of more than {MAX_WORD_BYTES} bytes")]
    WordTooLong {
        /// The line number, counted from 1.
        line: usize,
    },
}

/// Decodes a file into lines that end with LF, whichever editor or system saved it. A comment that is not UTF-8 is read
/// as Latin-1. Anywhere else, such bytes become U+FFFD, which the parser rejects.
///
/// # Errors
/// Fails if the bytes are UTF-32 or are not text.
pub fn decode_text(bytes: &[u8]) -> Result<String, TextError> {
    if bytes.starts_with(&[0xff, 0xfe, 0, 0]) || bytes.starts_with(&[0, 0, 0xfe, 0xff]) {
        return Err(TextError::Utf32);
    }

    let (encoding, bom_length) = detect_encoding(bytes);
    let body = &bytes[bom_length..];
    let text = match encoding {
        TextEncoding::Utf8 => String::from_utf8_lossy(body).into_owned(),
        TextEncoding::SingleByte => {
            body.split_inclusive(|byte| *byte == b'\n').map(decode_line_with_latin1_comment).collect()
        }
        _ => char::decode_utf16(utf16_units(body, encoding))
            .map(|unit| unit.unwrap_or(char::REPLACEMENT_CHARACTER))
            .collect(),
    };

    let text = normalise_line_endings(text);
    if text.contains('\0') {
        return Err(TextError::Binary);
    }
    Ok(text)
}

fn decode_line_with_latin1_comment(line: &[u8]) -> String {
    // Between quotes, `#` is part of a value, whose bytes must not change.
    let (mut open_quote, mut previous) = (None, b' ');
    let begins_comment = |byte: &u8| {
        if b"\"'".contains(byte) && open_quote.take_if(|quote| quote == byte).is_none() {
            open_quote.get_or_insert(*byte);
        }
        std::mem::replace(&mut previous, *byte).is_ascii_whitespace() && *byte == b'#' && open_quote.is_none()
    };
    let (code, comment) = line.split_at(line.iter().position(begins_comment).unwrap_or(line.len()));
    let latin1 = |_| comment.iter().map(|byte| char::from(*byte)).collect();
    String::from_utf8_lossy(code).into_owned() + &str::from_utf8(comment).map_or_else(latin1, str::to_owned)
}

/// Decodes a configuration file, and checks its limits.
///
/// # Errors
/// Fails if the bytes are not plain text or exceed a limit.
pub(crate) fn decode_config(bytes: &[u8]) -> Result<String, TextError> {
    let text = decode_text(bytes)?;
    if let Some(kind) = detect_wrong_format(&text) {
        return Err(TextError::WrongFormat(kind));
    }
    check_limits(&text).map(|()| text)
}

/// Checks the limits of a configuration file.
///
/// # Errors
/// Fails if the text exceeds a limit.
pub fn check_limits(text: &str) -> Result<(), TextError> {
    if text.len() as u64 > MAX_FILE_BYTES {
        return Err(TextError::TooLong);
    }
    let lines = text.lines().count();
    if lines > MAX_LINES {
        return Err(TextError::TooManyLines(lines));
    }

    let has_long_word =
        |line: &str| line.len() > MAX_WORD_BYTES && line.split_whitespace().any(|word| word.len() > MAX_WORD_BYTES);
    match text.lines().position(has_long_word) {
        Some(line) => Err(TextError::WordTooLong { line: line + 1 }),
        None => Ok(()),
    }
}

/// Describes the text if it is a web page, an RTF document or an unfinished merge. Such a file gets one error instead
/// of one for each line.
fn detect_wrong_format(text: &str) -> Option<String> {
    let starts_with =
        |prefix: &str| text.trim_start().get(..prefix.len()).is_some_and(|begin| begin.eq_ignore_ascii_case(prefix));
    if starts_with("<!doctype html") || starts_with("<html") {
        return Some("a web page: copy only the configuration lines from it".into());
    }
    if starts_with("{\\rtf") {
        return Some("a word processor document: save it as plain text".into());
    }

    let conflict_line = text.lines().position(|line| line.starts_with("<<<<<<< "))?;
    text.lines().skip(conflict_line).any(|line| line.starts_with(">>>>>>> ")).then(|| {
        format!(
            "an unfinished merge: a conflict begins in line {}. Keep one version, and remove the conflict markers",
            conflict_line + 1
        )
    })
}

/// Decodes a file for editing, without adding or removing lines. Also returns the format in which to save it.
pub(crate) fn decode_for_edit(bytes: &[u8]) -> (String, FileFormat) {
    let (encoding, bom_length) = detect_encoding(bytes);
    let body = &bytes[bom_length..];
    let text: String = match encoding {
        TextEncoding::Utf8 => String::from_utf8_lossy(body).into_owned(),
        // Map each byte to one character, so that encoding restores every byte.
        TextEncoding::SingleByte => body.iter().map(|byte| char::from(*byte)).collect(),
        _ => char::decode_utf16(utf16_units(body, encoding))
            .map(|unit| unit.unwrap_or(char::REPLACEMENT_CHARACTER))
            .collect(),
    };

    let line_feeds = text.matches('\n').count();
    let line_ending = match () {
        () if line_feeds > 0 && text.matches("\r\n").count() == line_feeds => "\r\n",
        () if line_feeds == 0 && text.contains('\r') => "\r",
        () => "\n",
    };
    let format = FileFormat { encoding, has_bom: bom_length > 0, line_ending };
    (if line_ending == "\n" { text } else { text.replace(line_ending, "\n") }, format)
}

impl FileFormat {
    /// Encodes `text` in this format.
    pub(crate) fn encode(self, text: &str) -> Vec<u8> {
        let text = if self.line_ending == "\n" { text.to_owned() } else { text.replace('\n', self.line_ending) };
        let bom = if self.has_bom { "\u{feff}" } else { "" };
        let text = format!("{bom}{text}");
        match self.encoding {
            TextEncoding::Utf8 => text.into_bytes(),
            TextEncoding::SingleByte => text.chars().map(|character| u8::try_from(character).unwrap_or(b'?')).collect(),
            TextEncoding::Utf16Little => text.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            TextEncoding::Utf16Big => text.encode_utf16().flat_map(u16::to_be_bytes).collect(),
        }
    }
}

/// Returns the encoding and the length of the byte order mark in bytes.
fn detect_encoding(bytes: &[u8]) -> (TextEncoding, usize) {
    match bytes {
        [0xef, 0xbb, 0xbf, ..] if std::str::from_utf8(bytes).is_ok() => return (TextEncoding::Utf8, 3),
        [0xff, 0xfe, ..] => return (TextEncoding::Utf16Little, 2),
        [0xfe, 0xff, ..] => return (TextEncoding::Utf16Big, 2),
        _ => {}
    }

    // In UTF-16 without a byte order mark, every ASCII character has a zero byte on the same side, and lines end with
    // such a character. A character of another script may have a zero on the other side.
    let zeros = |first: usize| bytes.iter().skip(first).step_by(2).filter(|byte| **byte == 0).count();
    let ends = |end: [u8; 2]| bytes.as_chunks().0.iter().filter(|pair| **pair == end).count();
    let (big, little) = ((ends([0, b'\n']), zeros(0)), (ends([b'\n', 0]), zeros(1)));

    // Trailing zeros alone are the result of a power cut, and do not indicate UTF-16.
    let has_many_zeros = big.1 + little.1 > bytes.len() / 8;
    let is_utf16 = has_many_zeros && bytes.iter().rev().skip_while(|byte| **byte == 0).any(|byte| *byte == 0);
    let encoding = match () {
        () if is_utf16 && little > big => TextEncoding::Utf16Little,
        () if is_utf16 && big > little => TextEncoding::Utf16Big,
        () if std::str::from_utf8(bytes).is_ok() => TextEncoding::Utf8,
        () => TextEncoding::SingleByte,
    };
    (encoding, 0)
}

fn utf16_units(bytes: &[u8], encoding: TextEncoding) -> impl Iterator<Item = u16> + '_ {
    bytes.as_chunks().0.iter().map(move |&pair| match encoding {
        TextEncoding::Utf16Big => u16::from_be_bytes(pair),
        _ => u16::from_le_bytes(pair),
    })
}

/// Converts all line endings to LF. Removes the DOS end-of-file character, and byte order marks at the start of a line,
/// which come from concatenated files.
fn normalise_line_endings(text: String) -> String {
    let text = text.strip_suffix('\u{1a}').map(str::to_owned).unwrap_or(text);
    let is_special = |character: char| matches!(character, '\r' | '\u{85}' | '\u{2028}' | '\u{2029}' | '\u{feff}');
    if !text.contains(is_special) {
        return text;
    }

    let (mut normalised, mut characters) = (String::with_capacity(text.len()), text.chars().peekable());
    while let Some(character) = characters.next() {
        match character {
            '\n' => {
                // Some programs write LF CR instead of CR LF.
                let mut lookahead = characters.clone();
                if lookahead.next() == Some('\r') && lookahead.peek() != Some(&'\n') {
                    characters = lookahead;
                }
                normalised.push('\n');
            }
            '\r' => {
                // A file that was converted twice has several CRs before one LF.
                let mut lookahead = characters.clone();
                while lookahead.peek() == Some(&'\r') {
                    lookahead.next();
                }
                if lookahead.peek() == Some(&'\n') {
                    characters = lookahead;
                    characters.next();
                }
                normalised.push('\n');
            }
            '\u{85}' | '\u{2028}' | '\u{2029}' => normalised.push('\n'),
            '\u{feff}' if normalised.is_empty() || normalised.ends_with('\n') => {}
            other => normalised.push(other),
        }
    }
    normalised
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Harm: `hearth apply` writes the text to all nodes, and an old comment is lost.
    #[test]
    fn only_a_comment_may_be_in_latin1() {
        assert_eq!(decode_text(b"# B\xfcro\nnode \xe4 # f\xfcr\n").unwrap(), "# B\u{fc}ro\nnode \u{fffd} # f\u{fc}r\n");
        assert_eq!(decode_text(b"a='x #\xfc' # \xfc").unwrap(), "a='x #\u{fffd}' # \u{fc}");
    }

    const SAMPLE_TEXT: &str = "# für alle\nnode alpha beta\nbcast eth0\n";

    fn encode_utf16(text: &str, little: bool, has_bom: bool) -> Vec<u8> {
        let encoding = if little { TextEncoding::Utf16Little } else { TextEncoding::Utf16Big };
        FileFormat { encoding, has_bom, line_ending: "\n" }.encode(text)
    }

    /// Harm: the bytes that an editor adds change the meaning of a configuration, or make it invalid.
    #[test]
    fn every_encoding_and_line_ending_decodes_to_the_same_text() {
        let variants = [
            SAMPLE_TEXT.as_bytes().to_vec(),
            format!("\u{feff}{SAMPLE_TEXT}").into_bytes(),
            SAMPLE_TEXT.replace('\n', "\r\n").into_bytes(),
            SAMPLE_TEXT.replace('\n', "\r").into_bytes(),
            SAMPLE_TEXT.replace('\n', "\r\r\n").into_bytes(),
            SAMPLE_TEXT.replace('\n', "\n\r").into_bytes(),
            SAMPLE_TEXT.replace('\n', "\u{2028}").into_bytes(),
            SAMPLE_TEXT.replace("\nb", "\n\u{feff}b").into_bytes(),
            format!("{SAMPLE_TEXT}\u{1a}").into_bytes(),
            encode_utf16(SAMPLE_TEXT, true, true),
            encode_utf16(SAMPLE_TEXT, false, true),
            encode_utf16(SAMPLE_TEXT, true, false),
            encode_utf16(SAMPLE_TEXT, false, false),
        ];
        for bytes in variants {
            assert_eq!(decode_config(&bytes).as_deref(), Ok(SAMPLE_TEXT), "{bytes:?}");
        }

        let asian = "# 一一一一一一一一一一\nnode alpha beta\n";
        assert_eq!(
            decode_config(&encode_utf16(asian, true, false)).as_deref(),
            Ok(asian),
            "a character may end with a zero byte"
        );
        assert_eq!(decode_config(b"# f\xfcr alle\nnode a\n").as_deref(), Ok("# f\u{fc}r alle\nnode a\n"));
    }

    #[test]
    fn files_that_are_not_configuration_text_are_rejected_with_a_reason() {
        let long_word = format!("node {}\n", "a".repeat(MAX_WORD_BYTES + 1));
        for (bytes, reason) in [
            (&b"\x7fELF\x02\x01\x01\0\0\0\0\0\0\0\0\0\x03\0\x3e\0"[..], "NUL bytes"),
            (&[0; 100][..], "NUL bytes"),
            (&b"web1\n\0"[..], "NUL bytes"),
            (&b"\xff\xfe\0\0w\0\0\0"[..], "UTF-32"),
            (
                &b"# all\n<<<<<<< HEAD\nnode a\n=======\nnode b\n>>>>>>> theirs\n"[..],
                "merge: a conflict begins in line 2",
            ),
            (&b"\n<!DOCTYPE html>\n<pre>node a</pre>\n"[..], "a web page"),
            (&b"{\\rtf1\\ansi node a\\par}"[..], "a word processor"),
            ("a\n".repeat(MAX_LINES + 1).as_bytes(), "10001 lines"),
            (long_word.as_bytes(), "line 1 has a word"),
        ] {
            assert!(decode_config(bytes).is_err_and(|error| error.to_string().contains(reason)), "{reason}");
        }
    }

    /// Harm: a node is added to the cluster, and ha.cf becomes unreadable on the other nodes.
    #[test]
    fn an_edited_file_keeps_its_encoding_and_line_endings() {
        let latin = b"# f\xfcr\xa0alle\r\nnode alpha\r\n".to_vec();
        let variants = [
            latin,
            encode_utf16(SAMPLE_TEXT, true, true),
            encode_utf16("node a\r\n", false, true),
            b"node a\rnode b\r".to_vec(),
        ];
        for bytes in variants.into_iter().chain([format!("\u{feff}{SAMPLE_TEXT}").into_bytes(), b"a\r\nb\n".to_vec()]) {
            let (text, format) = decode_for_edit(&bytes);
            assert_eq!(format.encode(&text), bytes);
            assert!(format.encode(&format!("{text}node c\n")).len() > bytes.len());
        }
    }
}
