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
    /// The file contains NUL bytes.
    #[error(
        "not a text file in UTF-8: it contains NUL bytes, like UTF-16 without a byte order mark, UTF-32, a program, \
         an archive or a damaged file; save it as UTF-8, or restore it"
    )]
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

/// Decodes UTF-8, or the encoding that a byte order mark names, into lines that end with LF. Undecodable bytes become U+FFFD,
/// which the parsers reject outside comments.
pub fn decode_lines(bytes: &[u8]) -> String {
    normalise_line_endings(&encoding_rs::UTF_8.decode(bytes).0)
}

/// Decodes a text file with [`decode_lines`].
///
/// # Errors
/// Fails if the file contains NUL bytes.
pub fn decode_text(bytes: &[u8]) -> Result<String, TextError> {
    Some(decode_lines(bytes)).filter(|text| !text.contains('\0')).ok_or(TextError::Binary)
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

/// Converts all line endings to LF. Removes the DOS end-of-file character, and byte order marks at the start of a line,
/// which come from concatenated files.
fn normalise_line_endings(text: &str) -> String {
    // Some programs write LF CR instead of CR LF, and a file that was converted twice has several CRs before one LF.
    let text = text.strip_suffix('\u{1a}').unwrap_or(text).replace("\n\r", "\n");
    let parts = text.split_inclusive('\n').flat_map(|line| match line.strip_suffix('\n') {
        Some(line) => [line.trim_end_matches('\r'), "\n"],
        None => [line, ""],
    });
    let text = String::from_iter(parts).replace(['\r', '\u{85}', '\u{2028}', '\u{2029}'], "\n");
    text.split_inclusive('\n').map(|line| line.trim_start_matches('\u{feff}')).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const SAMPLE_TEXT: &str = "# für alle\n\nnode alpha beta\nbcast eth0\n";

    fn encode_utf16(text: &str, to_bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(to_bytes).collect()
    }

    /// Harm: a byte of a comment swallows the line feed after it, or ends the comment early.
    #[test]
    fn undecodable_bytes_stay_within_their_line() {
        let text = decode_text(b"# B\xfcro \x85 f\xe4\nnode a # \x95\x5c\nbcast \xe4\n").unwrap();
        assert_eq!(text, "# B\u{fffd}ro \u{fffd} f\u{fffd}\nnode a # \u{fffd}\\\nbcast \u{fffd}\n");
    }

    /// Harm: the bytes that an editor adds change the meaning of a configuration, or make it invalid.
    #[test]
    fn every_encoding_and_line_ending_decodes_to_the_same_text() {
        let with_bom = format!("\u{feff}{SAMPLE_TEXT}");
        let variants = [
            SAMPLE_TEXT.as_bytes().to_vec(),
            with_bom.as_bytes().to_vec(),
            SAMPLE_TEXT.replace('\n', "\r\n").into_bytes(),
            SAMPLE_TEXT.replace('\n', "\r").into_bytes(),
            SAMPLE_TEXT.replace('\n', "\r\r\n").into_bytes(),
            SAMPLE_TEXT.replace('\n', "\n\r").into_bytes(),
            SAMPLE_TEXT.replace('\n', "\u{2028}").into_bytes(),
            SAMPLE_TEXT.replace("\nb", "\n\u{feff}b").into_bytes(),
            format!("{SAMPLE_TEXT}\u{1a}").into_bytes(),
            encode_utf16(&with_bom, u16::to_le_bytes),
            encode_utf16(&with_bom, u16::to_be_bytes),
        ];
        for bytes in variants {
            assert_eq!(decode_config(&bytes).as_deref(), Ok(SAMPLE_TEXT), "{bytes:?}");
        }
    }

    #[test]
    fn files_that_are_not_configuration_text_are_rejected_with_a_reason() {
        let long_word = format!("node {}\n", "a".repeat(MAX_WORD_BYTES + 1));
        for (bytes, reason) in [
            (&b"\x7fELF\x02\x01\x01\0\0\0\0\0\0\0\0\0\x03\0\x3e\0"[..], "NUL bytes"),
            (&[0; 100][..], "NUL bytes"),
            (&b"web1\n\0"[..], "NUL bytes"),
            (&b"\xff\xfe\0\0w\0\0\0"[..], "UTF-32"),
            (&encode_utf16(SAMPLE_TEXT, u16::to_le_bytes), "UTF-16 without a byte order mark"),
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
}
