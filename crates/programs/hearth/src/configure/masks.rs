//! Masks secrets for `hearth configure show`, and restores them when that output is loaded again.

use super::text::{ObjectKey, object_key, quote_value};
use hearth_config::spans::{MASK, find_in_definition, is_mask, mask, masked_comment, secret_comments};
use hearth_crm::split_definitions;
use std::ops::Range;

/// Keywords that begin a list of parameters.
const SECTION_KEYWORDS: [&str; 5] = ["params", "op", "meta", "attributes", "utilization"];

/// A token that contains a secret or a mask, with the context that identifies it in another version of the file.
struct SecretToken {
    object: ObjectKey,
    /// The tokens that introduce the token's parameter list, such as `params rule #uname eq web1`.
    section: String,
    /// The token without quotes.
    text: String,
    /// The byte range in the file, including the quotes.
    range: Range<usize>,
    /// The parts of `text` that `show` masks.
    secrets: Vec<Range<usize>>,
}

impl SecretToken {
    fn name(&self) -> &str {
        self.text.split_once('=').map_or("", |(name, _)| name)
    }

    fn masked_text(&self) -> String {
        mask(&self.text, self.secrets.clone())
    }

    /// Returns the ranges of the token that hold a mask instead of a real secret. If `had_secrets` is true, stars
    /// anywhere else in the token count as masks too, because an edit may have removed the label that identified them.
    fn mask_ranges(&self, had_secrets: bool) -> Vec<Range<usize>> {
        let masks = self.secrets.iter().filter(|range| is_mask(&self.text[(*range).clone()])).cloned();
        let others = self.text.match_indices(MASK).map(|(offset, _)| offset..offset + MASK.len());
        masks
            .chain(
                others.filter(|range| had_secrets && !self.secrets.iter().any(|secret| secret.contains(&range.start))),
            )
            .collect()
    }

    fn is_same_parameter(&self, other: &SecretToken) -> bool {
        self.object == other.object && self.name() == other.name()
    }

    /// Returns the name in front of a secret: `password` in `password=...`, or the user in a URL.
    fn label(&self, secret: &Range<usize>) -> Option<&str> {
        self.text[..secret.start].rsplit(|ch: char| !ch.is_alphanumeric() && ch != '_').find(|part| !part.is_empty())
    }
}

/// A mask for which the current file has no unambiguous value.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct UnknownMask {
    /// The byte offset in the new text.
    pub(super) offset: usize,
    pub(super) object: ObjectKey,
    pub(super) parameter: String,
}

/// Returns a text in crm syntax with its secrets masked.
pub(super) fn mask_secrets(text: &str) -> String {
    let tokens = secret_tokens(text).into_iter().filter(|token| !token.secrets.is_empty());
    let tokens = tokens.map(|token| (token.range.clone(), quote_value(&token.masked_text())));
    let comments = secret_comments(text).into_iter().map(|range| (range.clone(), masked_comment(&text[range])));
    apply_replacements(text, tokens.chain(comments).collect())
}

/// Returns `new` with each mask replaced by the value that it hides in `old`.
///
/// # Errors
/// Returns the masks whose value is unknown. Loading them would set a password to stars.
pub(super) fn restore_secrets(new: &str, old: &str) -> Result<String, Vec<UnknownMask>> {
    let (new_tokens, old_tokens) = (secret_tokens(new), secret_tokens(old));
    let (mut changes, mut unknown) = (Vec::new(), Vec::new());
    for token in new_tokens.iter().filter(|token| token.text.contains(MASK)) {
        let masks =
            token.mask_ranges(old_tokens.iter().any(|old| old.is_same_parameter(token) && !old.secrets.is_empty()));
        if masks.is_empty() {
            continue;
        }

        let text = find_counterpart(token, &new_tokens, &old_tokens).and_then(|former| {
            match token.text == former.masked_text() || token.text == former.text {
                true => Some(old[former.range.clone()].to_owned()),
                false => restore_edited_value(token, masks, former),
            }
        });
        match text {
            Some(text) => changes.push((token.range.clone(), text)),
            None => {
                let (object, parameter) = (token.object.clone(), token.name().to_owned());
                unknown.push(UnknownMask { offset: token.range.start, object, parameter });
            }
        }
    }

    let mut old_comments: Vec<&str> = secret_comments(old).into_iter().map(|range| &old[range]).collect();
    for range in secret_comments(new) {
        if let Some(index) = old_comments.iter().position(|comment| masked_comment(comment) == new[range.clone()]) {
            changes.push((range, old_comments.remove(index).to_owned()));
        }
    }

    if unknown.is_empty() { Ok(apply_replacements(new, changes)) } else { Err(unknown) }
}

/// Finds the same parameter in the old text. A parameter that has several values is identified by its section.
fn find_counterpart<'a>(token: &SecretToken, new: &[SecretToken], old: &'a [SecretToken]) -> Option<&'a SecretToken> {
    let same: Vec<&SecretToken> = old.iter().filter(|other| other.is_same_parameter(token)).collect();
    if same.iter().all(|other| other.text == same[0].text) {
        return same.first().copied();
    }

    let old: Vec<&SecretToken> = same.into_iter().filter(|other| other.section == token.section).collect();
    let new: Vec<&SecretToken> =
        new.iter().filter(|other| other.is_same_parameter(token) && other.section == token.section).collect();
    let index = new.iter().position(|other| other.range == token.range)?;
    (old.len() == new.len()).then(|| old[index])
}

/// Restores the masks in a value whose other parts were edited, such as a URL with a new host.
fn restore_edited_value(token: &SecretToken, masks: Vec<Range<usize>>, former: &SecretToken) -> Option<String> {
    let secret = |range: Range<usize>| {
        let mut found = former.secrets.iter().filter(|old| former.label(old) == token.label(&range));
        let secret = found.next()?;
        if found.next().is_some() {
            return None;
        }
        Some((range, former.text[secret.clone()].to_owned()))
    };
    let changes = masks.into_iter().map(secret).collect::<Option<_>>()?;
    Some(quote_value(&apply_replacements(&token.text, changes)))
}

/// Returns the tokens that contain secrets or masks.
fn secret_tokens(text: &str) -> Vec<SecretToken> {
    let mut tokens = Vec::new();
    for definition in split_definitions(text) {
        let (object, mut section) = (object_key(&definition).unwrap_or_default(), String::new());
        let secrets = find_in_definition(&definition.tokens);
        for ((text, range), secrets) in definition.tokens.into_iter().zip(definition.ranges).zip(secrets) {
            if !secrets.is_empty() || text.contains(MASK) {
                tokens.push(SecretToken { object: object.clone(), section: section.clone(), text, range, secrets });
            } else if SECTION_KEYWORDS.contains(&text.as_str()) {
                section = text;
            } else if !text.contains('=') {
                section = format!("{section} {text}");
            }
        }
    }
    tokens
}

/// Applies replacements that do not overlap.
fn apply_replacements(text: &str, mut changes: Vec<(Range<usize>, String)>) -> String {
    changes.sort_by_key(|(range, _)| range.start);
    let (mut result, mut end) = (String::new(), 0);
    for (range, replacement) in changes {
        result.push_str(&text[end..range.start]);
        result.push_str(&replacement);
        end = range.end;
    }
    result + &text[end..]
}

#[cfg(test)]
mod tests {
    use super::*;

    const CRM_WITH_SECRETS: &str = r#"# primitive old Db params password="hush one"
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
        let shown = mask_secrets(CRM_WITH_SECRETS);
        assert!(!shown.contains("hush") && !shown.contains("14") && !shown.contains("two"), "{shown}");
        assert!(shown.contains("url=pg://app:***@db1/shop") && shown.contains("ip=10.0.0.9"), "{shown}");
        assert_eq!(restore_secrets(&shown, CRM_WITH_SECRETS).as_deref(), Ok(CRM_WITH_SECRETS));
    }

    #[test]
    fn edits_next_to_a_mask_are_applied() {
        for (from, to, expected) in [
            ("@db1/shop", "@db2/shop", "url=pg://app:hush/4@db2/shop"),
            ("vers=3", "vers=2", "options=user=app,password=hush7,vers=2"),
            ("port=1", "port=2", r#"conninfo="host=db1 password='hush 5' port=2""#),
            ("-u root -p", "-p", "args=-phush13"),
            ("token=***", "token=new", "token=new"),
            ("token=***", "token=\"******\"", "token=hush6"),
            ("rule #uname eq a password=*** params ", "", "params rule #uname eq b password=hush10\n"),
        ] {
            let text = restore_secrets(&mask_secrets(CRM_WITH_SECRETS).replace(from, to), CRM_WITH_SECRETS).unwrap();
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
            let unknown =
                restore_secrets(&mask_secrets(CRM_WITH_SECRETS).replace(from, to), CRM_WITH_SECRETS).unwrap_err();
            assert_eq!(unknown[0].parameter, parameter);
        }
    }
}
