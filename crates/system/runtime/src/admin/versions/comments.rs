//! Preserves comments that are not UTF-8, such as those in Latin-1 or GBK.
//!
//! Decoding turns their bytes into U+FFFD, so a text cannot reproduce them. One rule covers reading, distributing and writing a
//! file: *an undecodable comment never replaces the same comment in another form, and is never replaced by it.*
//!
//! The other form is either the bytes on disk, or the text in which each byte is a Latin-1 character. Stored versions and 0.4.0
//! peers have that text, and the digest of resources.crm covers it.

use super::edit::{config_files, with_files};
use super::store::VersionStore;
use crate::config::fallback::read_saved_files;
use crate::config::files::read_sources;
use crate::config::setup::Directories;
use hearth_api::ConfigFiles;
use hearth_config::Sources;
use std::io;

/// Reads the configuration files. An undecodable comment gets the text with which it was last loaded or installed.
///
/// # Errors
/// Fails as [`read_sources`] does.
pub(crate) fn read_with_known_comments(dirs: &Directories) -> io::Result<Sources> {
    let sources = read_sources(&dirs.config)?;
    let files = config_files(&sources);
    if !files.texts().iter().any(|(_, text)| text.is_some_and(is_lossy)) {
        return Ok(sources);
    }
    let known = [read_saved_files(dirs), VersionStore::new(&dirs.state).installed_files()];
    Ok(with_files(&sources, &known.iter().flatten().fold(files, with_comments_of)))
}

/// Returns `files` with each undecodable comment replaced by the text that `known` has for it.
pub(crate) fn with_comments_of(mut files: ConfigFiles, known: &ConfigFiles) -> ConfigFiles {
    for (text, (_, known)) in [&mut files.ha_cf, &mut files.haresources, &mut files.crm].into_iter().zip(known.texts())
    {
        if let (Some(text), Some(known)) = (text.as_mut().filter(|text| is_lossy(text)), known) {
            *text = String::from_utf8_lossy_owned(keep_comments(text, known.as_bytes()));
        }
    }
    files
}

/// Returns the bytes of `text`. A comment that `old` also has keeps its bytes from there, if either form is undecodable.
pub(crate) fn keep_comments(text: &str, old: &[u8]) -> Vec<u8> {
    let mut old = split_lines(old.split(|byte| b"\r\n".contains(byte)));
    old.retain(|line| is_lossy(&line.key));
    let mut new = split_lines(text.split('\n').map(str::as_bytes));

    // Different comments can have the same key, so those that belong to the same statement are paired first.
    let mut unpaired = Vec::from_iter(new.iter_mut().filter(|line| is_lossy(&line.key)));
    for ignores_statement in [false, true] {
        unpaired.retain_mut(|line| {
            let is_same =
                |old: &mut Line<'_>| old.key == line.key && (ignores_statement || old.statement == line.statement);
            let Some(same) = old.extract_if(.., is_same).next() else { return true };
            if [same.tail, line.tail].iter().any(|tail| is_lossy(&String::from_utf8_lossy(tail))) {
                line.tail = same.tail;
            }
            false
        });
    }
    Vec::from_iter(new.iter().map(|line| [line.head, line.tail].concat())).join(&b'\n')
}

/// A line of a configuration file, split before its comment.
struct Line<'a> {
    head: &'a [u8],
    /// The comment, or the whole line if it has none.
    tail: &'a [u8],
    /// A text that is equal for all forms of `tail`.
    key: String,
    /// The next text outside a comment, from this line on.
    statement: &'a [u8],
}

fn split_lines<'a>(lines: impl DoubleEndedIterator<Item = &'a [u8]>) -> Vec<Line<'a>> {
    let (mut result, mut statement) = (Vec::new(), &[][..]);
    for line in lines.rev() {
        let comment = find_comment(line);
        let code = line[..comment.unwrap_or(line.len())].trim_ascii();
        statement = if code.is_empty() { statement } else { code };

        let (head, tail) = line.split_at(comment.unwrap_or(0));
        let text = String::from_utf8_lossy(tail);
        let latin1 = comment.and_then(|_| text.chars().map(|character| u8::try_from(character).ok()).collect());
        let key = latin1.map_or_else(|| text.into_owned(), String::from_utf8_lossy_owned);
        result.push(Line { head, tail, key, statement });
    }
    result.reverse();
    result
}

fn is_lossy(text: &str) -> bool {
    text.contains(char::REPLACEMENT_CHARACTER)
}

/// Returns the offset of the first `#` that begins a word outside quotes.
fn find_comment(line: &[u8]) -> Option<usize> {
    let (mut open_quote, mut previous) = (None, b' ');
    let begins_comment = |byte: &u8| {
        if b"\"'".contains(byte) && open_quote.take_if(|quote| quote == byte).is_none() {
            open_quote.get_or_insert(*byte);
        }
        !std::mem::replace(&mut previous, *byte).is_ascii_graphic() && *byte == b'#' && open_quote.is_none()
    };
    line.iter().position(begins_comment)
}

#[cfg(test)]
mod tests {
    use super::super::edit::{has_edits, install_files, loses_edits};
    use super::super::variants::ClusterFiles;
    use super::*;
    use crate::config::fallback::save_loaded_files;
    use crate::config::files::decode_lines;
    use hearth_config::crm_digest;

    /// A file with comments in Latin-1 and GBK. The last comment ends with the trail byte 0x5c.
    const CRM_BYTES: &[u8] = b"# B\xfcro\nprimitive a Dummy # \xd6\xd0\xc2\xb7\xce\xc4\nprimitive b Dummy # \x95\x5c\n";

    /// Returns the text that 0.4.0 stores and sends for a file whose comments are not UTF-8.
    fn as_latin1(bytes: &[u8]) -> String {
        bytes.iter().copied().map(char::from).collect()
    }

    fn crm_files(text: impl Into<String>) -> ConfigFiles {
        ConfigFiles { crm: Some(text.into()), ..ConfigFiles::default() }
    }

    fn node_with_crm(root: &tempfile::TempDir) -> Directories {
        std::fs::write(root.path().join("resources.crm"), CRM_BYTES).unwrap();
        Directories { config: root.path().into(), state: root.path().into(), run: root.path().into() }
    }

    /// Harm: an edit of one line destroys the comments of others, or attaches them to the wrong lines.
    #[test]
    fn an_edit_keeps_the_bytes_of_every_comment() {
        let old = b"# \xb0\xa1\r\nrise 1\r\n# \xb1\xa2\r\nfall 2\r\nnode a # \xfc\r\ndebug 1#\xe4\r\n";
        let edits: [&[u8]; 4] = [
            b"# \xb0\xa1\nrise 1\n# \xb1\xa2\nfall 2\nnode a b # \xfc\ndebug 1#\xe4\n",
            b"# \xb1\xa2\nfall 2\nnode a # \xfc\n",
            b"node a # \xfc\n# \xb0\xa1\nrise 1\n# \xb1\xa2\nfall 2\n",
            b"# \xb0\xa1\nrise 1\nenv A=\xc3\xbc # \xe4\xb8\xad\n",
        ];
        for new in edits {
            assert_eq!(
                keep_comments(&decode_lines(new), old).escape_ascii().to_string(),
                new.escape_ascii().to_string()
            );
        }
    }

    /// Harm: a password that was retyped in Latin-1 silently keeps its old value, or a new comment is dropped.
    #[test]
    fn values_and_decodable_comments_are_never_replaced() {
        for (new, old) in
            [("a=\u{fffd}", "a=ü"), ("a='x #\u{fffd}'", "a='x #ü'"), ("a=x#\u{fffd}", "a=x#ü"), ("# Bär", "# Bür")]
        {
            assert_eq!(keep_comments(new, old.as_bytes()), new.as_bytes(), "{new}");
        }
        assert_eq!(keep_comments("a=ü # 中", b"a=\xfc # \xd6\xd0"), "a=ü # 中".as_bytes());
    }

    /// Harm: an upgraded node reports other resources than its peer, or a reload although nothing was edited.
    #[test]
    fn a_file_that_was_loaded_with_latin1_comments_keeps_its_text_and_digest() {
        let root = tempfile::tempdir().unwrap();
        let (dirs, stored) = (node_with_crm(&root), as_latin1(CRM_BYTES));
        assert_ne!(crm_digest(&decode_lines(CRM_BYTES)), crm_digest(&stored));

        save_loaded_files(&dirs, &Sources { crm: Some(stored.clone()), ..Sources::default() });
        assert_eq!(crate::config::setup::read_sources(&dirs, None).unwrap().crm, Some(stored));
    }

    /// Harm: a version from a 0.4.0 peer turns GBK into nonsense on disk, and the file then counts as edited.
    #[test]
    fn a_version_with_latin1_comments_is_installed_without_changing_their_bytes() {
        let root = tempfile::tempdir().unwrap();
        let (dirs, bytes) = (node_with_crm(&root), [b"primitive c Dummy\n", CRM_BYTES].concat());
        let (running, version) = (read_with_known_comments(&dirs).unwrap(), crm_files(as_latin1(&bytes)));
        assert!(!loses_edits(&crm_files(decode_lines(&bytes)), &running, &version));

        install_files(&dirs, &config_files(&running), &version).unwrap();
        assert_eq!(std::fs::read(root.path().join("resources.crm")).unwrap(), bytes);
        assert_eq!(std::fs::read(root.path().join("versions/replaced/resources.crm")).unwrap(), CRM_BYTES);

        let store = VersionStore::new(&dirs.state);
        store.write_version(1, &version).and_then(|()| store.set_installed(1)).unwrap();
        assert!(!has_edits(&dirs, &config_files(&read_with_known_comments(&dirs).unwrap()), &running));
    }

    /// Harm: a 0.4.0 peer writes U+FFFD over its comments.
    #[test]
    fn a_peer_gets_its_comments_in_the_form_that_it_runs() {
        let running =
            vec![("a".into(), crm_files(decode_lines(CRM_BYTES))), ("b".into(), crm_files(as_latin1(CRM_BYTES)))];
        let edited = [CRM_BYTES, b"primitive c Dummy\n"].concat();
        let cluster = ClusterFiles { running, offline: Vec::new(), latest: None };
        assert_eq!(
            cluster.distribute(&crm_files(decode_lines(&edited)), "a").for_node("b").crm,
            Some(as_latin1(&edited))
        );
    }
}
