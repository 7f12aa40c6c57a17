//! Text as people save it: whatever editor, system or keyboard it comes from, the parser is given lines that end with LF.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

/// Bytes of a file. The longest that anybody needs have a fifth of it.
pub const FILE_MAX: u64 = 1 << 20;
/// Lines of a file.
pub const LINES_MAX: usize = 10_000;
/// Bytes between two blanks. Heartbeat took lines of 5120 bytes.
pub const WORD_MAX: usize = 8192;

/// How the letters of a file are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Encoding {
    Utf8,
    /// Some other one of a byte a letter, or with such comments.
    Bytes,
    Utf16Little,
    Utf16Big,
}

/// How a file was saved, so that a change of it is saved the same way.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Form {
    encoding: Encoding,
    has_mark: bool,
    end: &'static str,
}

/// The bytes of a file that is one; none: there is none.
///
/// # Errors
/// It cannot be read, is no file, or too long to be one that a person wrote. Nothing is waited for.
pub(crate) fn bytes(path: &Path) -> io::Result<Option<Vec<u8>>> {
    // Asked for before it is opened: opening a pipe waits for its writer, and opening a watchdog arms it.
    let facts = match std::fs::metadata(path) {
        Ok(facts) => facts,
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            // Or a cluster without resources would come of a haresources whose disk is not mounted.
            return std::fs::read_link(path).map_or(Ok(None), |to| {
                Err(io::Error::other(format!("this is a link to {}, which does not exist", to.display())))
            });
        }
        Err(error) => return Err(error),
    };
    if !facts.is_file() {
        return Err(io::Error::other(format!("{}, and not a file", super::kind_of(&facts))));
    }
    let too_long = || {
        let text = format!("longer than {} MB: was a log, or another file, written into it?", FILE_MAX >> 20);
        Err(io::Error::other(text))
    };
    if facts.len() > FILE_MAX {
        return too_long();
    }
    let mut bytes = Vec::new();
    File::open(path)?.take(FILE_MAX + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > FILE_MAX { too_long() } else { Ok(Some(bytes)) }
}

/// The text of a file, whatever editor or system saved it, as lines that end with LF. A comment that is not UTF-8 is read as
/// Latin-1. Anywhere else such bytes become U+FFFD, which the parser refuses.
///
/// # Errors
/// It is none; one phrase for people.
pub fn letters(bytes: &[u8]) -> Result<String, String> {
    if bytes.starts_with(&[0xff, 0xfe, 0, 0]) || bytes.starts_with(&[0, 0, 0xfe, 0xff]) {
        return Err("text in UTF-32: save it as UTF-8".into());
    }
    let (encoding, mark) = encoding(bytes);
    let rest = &bytes[mark..];
    let text = match encoding {
        Encoding::Utf8 => String::from_utf8_lossy(rest).into_owned(),
        Encoding::Bytes => rest.split_inclusive(|byte| *byte == b'\n').map(with_latin1_comment).collect(),
        _ => {
            char::decode_utf16(units(rest, encoding)).map(|unit| unit.unwrap_or(char::REPLACEMENT_CHARACTER)).collect()
        }
    };
    let text = plain(text);
    if text.contains('\0') {
        return Err("not a text file: it contains NUL bytes, like a program, an archive or a damaged file".into());
    }
    Ok(text)
}

fn with_latin1_comment(line: &[u8]) -> String {
    let begins_comment = |at: &usize| line[*at] == b'#' && (*at == 0 || line[at - 1].is_ascii_whitespace());
    let (code, comment) = line.split_at((0..line.len()).find(begins_comment).unwrap_or(line.len()));
    let latin1 = |_| comment.iter().map(|byte| char::from(*byte)).collect();
    String::from_utf8_lossy(code).into_owned() + &str::from_utf8(comment).map_or_else(latin1, str::to_owned)
}

/// The same for a file of the configuration, which has limits.
///
/// # Errors
/// It is no text, or beyond a limit; one phrase for people.
pub(crate) fn text(bytes: &[u8]) -> Result<String, String> {
    let text = letters(bytes)?;
    if let Some(kind) = another_kind(&text) {
        return Err(kind);
    }
    let lines = text.lines().count();
    if lines > LINES_MAX {
        return Err(format!(
            "{lines} lines long, but the limit is {LINES_MAX}: was a log, or another file, written into it?"
        ));
    }
    let long = |line: &str| line.len() > WORD_MAX && line.split_whitespace().any(|word| word.len() > WORD_MAX);
    match text.lines().position(long) {
        Some(line) => {
            Err(format!("not a configuration file: line {} has a word of more than {WORD_MAX} bytes", line + 1))
        }
        None => Ok(text),
    }
}

/// What is text, and was never meant to be read as it is: one word on the whole of it, not one on each of its lines.
fn another_kind(text: &str) -> Option<String> {
    let begins = |with: &str| text.trim_start().get(..with.len()).is_some_and(|begin| begin.eq_ignore_ascii_case(with));
    if begins("<!doctype html") || begins("<html") {
        return Some("a web page: copy only the configuration lines from it".into());
    }
    if begins("{\\rtf") {
        return Some("a word processor document: save it as plain text".into());
    }
    let at = text.lines().position(|line| line.starts_with("<<<<<<< "))?;
    text.lines().skip(at).any(|line| line.starts_with(">>>>>>> ")).then(|| {
        format!(
            "an unfinished merge: a conflict begins in line {}. Keep one version, and remove the conflict markers",
            at + 1
        )
    })
}

/// The text of a file as it is to be changed, line for line, and how it was saved.
pub(crate) fn editable(bytes: &[u8]) -> (String, Form) {
    let (encoding, mark) = encoding(bytes);
    let rest = &bytes[mark..];
    let text: String = match encoding {
        Encoding::Utf8 => String::from_utf8_lossy(rest).into_owned(),
        // A letter for each byte, so that each comes back as it was.
        Encoding::Bytes => rest.iter().map(|byte| char::from(*byte)).collect(),
        _ => {
            char::decode_utf16(units(rest, encoding)).map(|unit| unit.unwrap_or(char::REPLACEMENT_CHARACTER)).collect()
        }
    };
    let feeds = text.matches('\n').count();
    let end = match () {
        () if feeds > 0 && text.matches("\r\n").count() == feeds => "\r\n",
        () if feeds == 0 && text.contains('\r') => "\r",
        () => "\n",
    };
    let form = Form { encoding, has_mark: mark > 0, end };
    (if end == "\n" { text } else { text.replace(end, "\n") }, form)
}

impl Form {
    /// The bytes of that text, saved like this.
    pub(crate) fn bytes(self, text: &str) -> Vec<u8> {
        let text = if self.end == "\n" { text.to_owned() } else { text.replace('\n', self.end) };
        let mark = if self.has_mark { "\u{feff}" } else { "" };
        let text = format!("{mark}{text}");
        match self.encoding {
            Encoding::Utf8 => text.into_bytes(),
            Encoding::Bytes => text.chars().map(|letter| u8::try_from(letter).unwrap_or(b'?')).collect(),
            Encoding::Utf16Little => text.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            Encoding::Utf16Big => text.encode_utf16().flat_map(u16::to_be_bytes).collect(),
        }
    }
}

/// How the letters are written, and how many bytes of a byte order mark say so.
fn encoding(bytes: &[u8]) -> (Encoding, usize) {
    match bytes {
        [0xef, 0xbb, 0xbf, ..] if std::str::from_utf8(bytes).is_ok() => return (Encoding::Utf8, 3),
        [0xff, 0xfe, ..] => return (Encoding::Utf16Little, 2),
        [0xfe, 0xff, ..] => return (Encoding::Utf16Big, 2),
        _ => {}
    }
    // Without a mark: of each plain letter one byte is zero, always the same one, and lines end with such a letter. A letter of
    // another script may have a zero as its other byte.
    let zeros = |first: usize| bytes.iter().skip(first).step_by(2).filter(|byte| **byte == 0).count();
    let ends = |end: [u8; 2]| bytes.chunks_exact(2).filter(|pair| **pair == end).count();
    let (big, little) = ((ends([0, b'\n']), zeros(0)), (ends([b'\n', 0]), zeros(1)));
    // Zeros at the end alone are what a power cut leaves of a file.
    let is_wide =
        big.1 + little.1 > bytes.len() / 8 && bytes.iter().rev().skip_while(|byte| **byte == 0).any(|byte| *byte == 0);
    let encoding = match () {
        () if is_wide && little > big => Encoding::Utf16Little,
        () if is_wide && big > little => Encoding::Utf16Big,
        () if std::str::from_utf8(bytes).is_ok() => Encoding::Utf8,
        () => Encoding::Bytes,
    };
    (encoding, 0)
}

fn units(bytes: &[u8], encoding: Encoding) -> impl Iterator<Item = u16> + '_ {
    bytes.chunks_exact(2).map(move |pair| match encoding {
        Encoding::Utf16Big => u16::from_be_bytes([pair[0], pair[1]]),
        _ => u16::from_le_bytes([pair[0], pair[1]]),
    })
}

/// Line ends of every system as LF, and without what only marks: byte order marks at the begin of a line, where files were
/// put together, and the end mark of DOS.
fn plain(text: String) -> String {
    let text = text.strip_suffix('\u{1a}').map(str::to_owned).unwrap_or(text);
    let special = |letter: char| matches!(letter, '\r' | '\u{85}' | '\u{2028}' | '\u{2029}' | '\u{feff}');
    if !text.contains(special) {
        return text;
    }
    let (mut plain, mut letters) = (String::with_capacity(text.len()), text.chars().peekable());
    while let Some(letter) = letters.next() {
        match letter {
            '\n' => {
                // Some write the two the other way round.
                let mut more = letters.clone();
                if more.next() == Some('\r') && more.peek() != Some(&'\n') {
                    letters = more;
                }
                plain.push('\n');
            }
            '\r' => {
                // What was converted twice has several before one LF.
                let mut more = letters.clone();
                while more.peek() == Some(&'\r') {
                    more.next();
                }
                if more.peek() == Some(&'\n') {
                    letters = more;
                    letters.next();
                }
                plain.push('\n');
            }
            '\u{85}' | '\u{2028}' | '\u{2029}' => plain.push('\n'),
            '\u{feff}' if plain.is_empty() || plain.ends_with('\n') => {}
            other => plain.push(other),
        }
    }
    plain
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Harm: `hearth apply` writes the text to all nodes, and an old comment is lost.
    #[test]
    fn only_a_comment_may_be_in_latin1() {
        assert_eq!(letters(b"# B\xfcro\nnode \xe4 # f\xfcr\n").unwrap(), "# B\u{fc}ro\nnode \u{fffd} # f\u{fc}r\n");
    }

    const CLEAN: &str = "# für alle\nnode alpha beta\nbcast eth0\n";

    fn wide(text: &str, little: bool, mark: bool) -> Vec<u8> {
        let encoding = if little { Encoding::Utf16Little } else { Encoding::Utf16Big };
        Form { encoding, has_mark: mark, end: "\n" }.bytes(text)
    }

    /// Harm: what an editor adds makes another cluster of the same lines, or none.
    #[test]
    fn however_it_was_saved_it_is_the_same_text() {
        let forms = [
            CLEAN.as_bytes().to_vec(),
            format!("\u{feff}{CLEAN}").into_bytes(),
            CLEAN.replace('\n', "\r\n").into_bytes(),
            CLEAN.replace('\n', "\r").into_bytes(),
            CLEAN.replace('\n', "\r\r\n").into_bytes(),
            CLEAN.replace('\n', "\n\r").into_bytes(),
            CLEAN.replace('\n', "\u{2028}").into_bytes(),
            CLEAN.replace("\nb", "\n\u{feff}b").into_bytes(),
            format!("{CLEAN}\u{1a}").into_bytes(),
            wide(CLEAN, true, true),
            wide(CLEAN, false, true),
            wide(CLEAN, true, false),
            wide(CLEAN, false, false),
        ];
        for bytes in forms {
            assert_eq!(text(&bytes).as_deref(), Ok(CLEAN), "{bytes:?}");
        }
        let asian = "# 一一一一一一一一一一\nnode alpha beta\n";
        assert_eq!(text(&wide(asian, true, false)).as_deref(), Ok(asian), "a letter may end with a zero byte");
        assert_eq!(text(b"# f\xfcr alle\nnode a\n").as_deref(), Ok("# f\u{fc}r alle\nnode a\n"));
    }

    #[test]
    fn what_is_no_text_is_refused_with_its_reason() {
        let long = format!("node {}\n", "a".repeat(WORD_MAX + 1));
        for (bytes, why) in [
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
            ("a\n".repeat(LINES_MAX + 1).as_bytes(), "10001 lines"),
            (long.as_bytes(), "line 1 has a word"),
        ] {
            assert!(text(bytes).is_err_and(|error| error.contains(why)), "{why}");
        }
    }

    /// Harm: a machine is added to the cluster, and the ha.cf of the others cannot be read any more.
    #[test]
    fn a_changed_file_is_saved_as_it_was() {
        let latin = b"# f\xfcr\xa0alle\r\nnode alpha\r\n".to_vec();
        let forms = [latin, wide(CLEAN, true, true), wide("node a\r\n", false, true), b"node a\rnode b\r".to_vec()];
        for bytes in forms.into_iter().chain([format!("\u{feff}{CLEAN}").into_bytes(), b"a\r\nb\n".to_vec()]) {
            let (text, form) = editable(&bytes);
            assert_eq!(form.bytes(&text), bytes);
            assert!(form.bytes(&format!("{text}node c\n")).len() > bytes.len());
        }
    }
}
