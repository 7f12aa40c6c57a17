//! Masks secrets for `hearth configure show`, and restores them when that output is loaded again.

use super::text::{Key, key, quoted};
use hearth_config::spans::{MASK, crm_comments, embedded, in_definition, is_mask, mask};
use hearth_crm::definitions;
use std::ops::Range;

/// Keywords that begin a list of parameters.
const SECTIONS: [&str; 5] = ["params", "op", "meta", "attributes", "utilization"];

/// A word of a definition, with the context that identifies it in another version of the file.
struct Word {
    object: Key,
    /// The words that introduce its list, such as `params rule #uname eq web1`.
    section: String,
    /// The word without quotes.
    text: String,
    /// Its location in the file, with quotes.
    span: Range<usize>,
    /// The parts of `text` that `show` masks.
    secrets: Vec<Range<usize>>,
}

impl Word {
    fn name(&self) -> &str {
        self.text.split_once('=').map_or("", |(name, _)| name)
    }

    fn masked(&self) -> String {
        mask(&self.text, self.secrets.clone())
    }

    /// Returns the secrets that are masks. If the parameter had secrets before, stars elsewhere in it count too, since an edit
    /// may have removed their label.
    fn masks(&self, had_secrets: bool) -> Vec<Range<usize>> {
        let masks = self.secrets.iter().filter(|span| is_mask(&self.text[(*span).clone()])).cloned();
        let others = self.text.match_indices(MASK).map(|(at, _)| at..at + MASK.len());
        masks
            .chain(others.filter(|span| had_secrets && !self.secrets.iter().any(|it| it.contains(&span.start))))
            .collect()
    }

    fn is_same_parameter(&self, other: &Word) -> bool {
        self.object == other.object && self.name() == other.name()
    }

    /// Returns the name in front of a secret: `password` in `password=...`, or the user in a URL.
    fn label(&self, secret: &Range<usize>) -> Option<&str> {
        self.text[..secret.start].rsplit(|it: char| !it.is_alphanumeric() && it != '_').find(|part| !part.is_empty())
    }
}

/// A mask for which the current file has no unambiguous value.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct UnknownMask {
    /// Byte offset in the new text.
    pub(super) offset: usize,
    pub(super) object: Key,
    pub(super) parameter: String,
}

/// Returns a text in crm syntax with its secrets masked.
pub(super) fn masked(text: &str) -> String {
    let words = words(text).into_iter().filter(|word| !word.secrets.is_empty());
    let words = words.map(|word| (word.span.clone(), quoted(&word.masked())));
    let comments = comments(text).into_iter().map(|span| (span.clone(), masked_comment(&text[span])));
    replaced(text, words.chain(comments).collect())
}

/// Returns the text with a star for each byte of a value or comment that contains a secret, so that offsets stay valid.
pub(crate) fn starred(text: &str) -> String {
    let value = |word: Word| {
        let has_name = word.secrets.iter().all(|secret| secret.start > word.name().len());
        let name = text[word.span.clone()].find('=').filter(|_| has_name).map_or(0, |at| at + 1);
        word.span.start + name..word.span.end
    };
    let values = words(text).into_iter().filter(|word| !word.secrets.is_empty()).map(value);
    let spans = values.chain(comments(text).into_iter().map(|span| span.start + 1..span.end));
    replaced(text, spans.map(|span| (span.clone(), "*".repeat(span.len()))).collect())
}

/// Returns `new` with each mask replaced by the value that it hides in `old`.
///
/// # Errors
/// The masks whose value is unknown. Loading them would set a password to stars.
pub(super) fn restored(new: &str, old: &str) -> Result<String, Vec<UnknownMask>> {
    let (new_words, old_words) = (words(new), words(old));
    let (mut changes, mut unknown) = (Vec::new(), Vec::new());
    for word in new_words.iter().filter(|word| word.text.contains(MASK)) {
        let masks = word.masks(old_words.iter().any(|old| old.is_same_parameter(word) && !old.secrets.is_empty()));
        if masks.is_empty() {
            continue;
        }
        let text = counterpart(word, &new_words, &old_words).and_then(|former| {
            match word.text == former.masked() || word.text == former.text {
                true => Some(old[former.span.clone()].to_owned()),
                false => with_secrets_of(word, masks, former),
            }
        });
        match text {
            Some(text) => changes.push((word.span.clone(), text)),
            None => {
                let (object, parameter) = (word.object.clone(), word.name().to_owned());
                unknown.push(UnknownMask { offset: word.span.start, object, parameter });
            }
        }
    }
    let mut old_comments: Vec<&str> = comments(old).into_iter().map(|span| &old[span]).collect();
    for span in comments(new) {
        if let Some(index) = old_comments.iter().position(|comment| masked_comment(comment) == new[span.clone()]) {
            changes.push((span, old_comments.remove(index).to_owned()));
        }
    }
    if unknown.is_empty() { Ok(replaced(new, changes)) } else { Err(unknown) }
}

/// Finds the same parameter in the old text. A parameter that has several values is identified by its section.
fn counterpart<'a>(word: &Word, new: &[Word], old: &'a [Word]) -> Option<&'a Word> {
    let same: Vec<&Word> = old.iter().filter(|other| other.is_same_parameter(word)).collect();
    if same.iter().all(|other| other.text == same[0].text) {
        return same.first().copied();
    }
    let old: Vec<&Word> = same.into_iter().filter(|other| other.section == word.section).collect();
    let new: Vec<&Word> = new.iter().filter(|it| it.is_same_parameter(word) && it.section == word.section).collect();
    let index = new.iter().position(|other| other.span == word.span)?;
    (old.len() == new.len()).then(|| old[index])
}

/// Restores the masks of a value that was edited elsewhere, such as a URL with a new host.
fn with_secrets_of(word: &Word, masks: Vec<Range<usize>>, former: &Word) -> Option<String> {
    let secret = |span: Range<usize>| {
        let mut found = former.secrets.iter().filter(|old| former.label(old) == word.label(&span));
        let secret = found.next().filter(|_| found.next().is_none())?;
        Some((span, former.text[secret.clone()].to_owned()))
    };
    let changes = masks.into_iter().map(secret).collect::<Option<_>>()?;
    Some(quoted(&replaced(&word.text, changes)))
}

/// Returns the words that contain secrets or masks.
fn words(text: &str) -> Vec<Word> {
    let mut all = Vec::new();
    for definition in definitions(text) {
        let (object, mut section) = (key(&definition).unwrap_or_default(), String::new());
        let secrets = in_definition(&definition.words);
        for ((text, span), secrets) in definition.words.into_iter().zip(definition.spans).zip(secrets) {
            if !secrets.is_empty() || text.contains(MASK) {
                all.push(Word { object: object.clone(), section: section.clone(), text, span, secrets });
            } else if SECTIONS.contains(&text.as_str()) {
                section = text;
            } else if !text.contains('=') {
                section = format!("{section} {text}");
            }
        }
    }
    all
}

/// Returns the comments that contain secrets or masks.
fn comments(text: &str) -> Vec<Range<usize>> {
    let all = crm_comments(text, &definitions(text)).into_iter();
    all.filter(|span| masked_comment(&text[span.clone()]).contains(MASK)).collect()
}

fn masked_comment(comment: &str) -> String {
    mask(comment, embedded(comment))
}

/// Applies replacements that do not overlap.
fn replaced(text: &str, mut changes: Vec<(Range<usize>, String)>) -> String {
    changes.sort_by_key(|(span, _)| span.start);
    let (mut result, mut end) = (String::new(), 0);
    for (span, replacement) in changes {
        result.push_str(&text[end..span.start]);
        result.push_str(&replacement);
        end = span.end;
    }
    result + &text[end..]
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILE: &str = r#"# primitive old Db params password="hush one"
primitive db Db params password='hush "two"' keyfile=/etc/hush.pem \ # was passwd=hush3
    url="pg://app:hush/4@db1/shop" conninfo="host=db1 password='hush 5' port=1" note="*** careful ***" \
    op monitor interval=10s token=hush6
primitive share Filesystem params options=user=app,password=hush7,vers=3 bindpw="hush\"8\\"
primitive each Db params rule #uname eq a password=hush9 params rule #uname eq b password=hush10
primitive power stonith:fence_x params ip=10.0.0.9 login_as="hush 11" pcmk_host_list=a
rsc_template base Db params api_key=hush12 args="-u root -phush13" secret="hush \
14"
node a attributes secret=hush15
"#;

    #[test]
    fn show_then_load_keeps_every_value() {
        let shown = masked(FILE);
        assert!(!shown.contains("hush") && !shown.contains("14") && !shown.contains("two"), "{shown}");
        assert!(shown.contains("url=pg://app:***@db1/shop") && shown.contains("ip=10.0.0.9"), "{shown}");
        assert_eq!(restored(&shown, FILE).as_deref(), Ok(FILE));
    }

    #[test]
    fn edits_beside_a_mask_are_applied() {
        for (from, to, expected) in [
            ("@db1/shop", "@db2/shop", "url=pg://app:hush/4@db2/shop"),
            ("vers=3", "vers=2", "options=user=app,password=hush7,vers=2"),
            ("port=1", "port=2", r#"conninfo="host=db1 password='hush 5' port=2""#),
            ("-u root -p", "-p", "args=-phush13"),
            ("token=***", "token=new", "token=new"),
            ("token=***", "token=\"******\"", "token=hush6"),
            ("rule #uname eq a password=*** params ", "", "params rule #uname eq b password=hush10\n"),
        ] {
            let text = restored(&masked(FILE).replace(from, to), FILE).unwrap();
            assert!(text.contains(expected), "{to}: {text}");
        }
    }

    #[test]
    fn a_mask_without_a_known_value_is_refused() {
        for (from, to, parameter) in [
            ("primitive share", "primitive renamed", "options"),
            ("token=***", "other_token=***", "other_token"),
            ("//app:", "//admin:", "url"),
            ("eq b", "eq c", "password"),
        ] {
            let unknown = restored(&masked(FILE).replace(from, to), FILE).unwrap_err();
            assert_eq!(unknown[0].parameter, parameter);
        }
    }
}
