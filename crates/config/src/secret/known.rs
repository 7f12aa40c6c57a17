//! The set of known secret values, collected from configuration files and parameters.

use super::redact::{comments, in_directive, redacted};
use super::search::{Needles, encodings, percent_decoded};
use super::spans::{embedded, is_mask, is_secret, labelled, mask};
use super::{in_word, is_alone, is_identifier, of_authkeys};
use crate::lex::{boolean, lines, words};
use crate::{Config, FileKind, quotes};
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use core::ops::Range;

/// The shortest value that is searched for only because it might be a secret. Shorter ones are mostly ordinary words.
const SUSPECT_MIN: usize = 8;

/// Keys and passwords that must not appear in output.
#[derive(Clone, Default)]
pub struct Secrets {
    needles: Needles,
}

impl fmt::Debug for Secrets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Secrets").finish_non_exhaustive()
    }
}

impl Secrets {
    /// Adds the credentials that a configuration passes to agents and scripts.
    pub fn add_config(&mut self, config: &Config) {
        let devices = config.cluster.fencing.devices.iter().flat_map(|device| &device.params);
        for (name, value) in devices.map(|(name, value)| (name, value)).chain(&config.cluster.env) {
            self.add_parameter(name, value);
        }
        for (_, resource) in config.resources.resources() {
            self.add_name(resource.id.as_str());
            resource.args.iter().for_each(|argument| self.add_argument(argument));
        }
    }

    /// Adds the secrets in configuration files, including those in comments. The files need not be valid.
    pub fn add_files(&mut self, files: &[(FileKind, String)]) {
        let mut suspects: Vec<Range<usize>> = Vec::new();
        let public: String = files.iter().map(|(kind, text)| redacted(*kind, text)).collect();
        for (kind, text) in files {
            for comment in comments(*kind, text) {
                self.add_comment(&text[comment.clone()]);
                let has_digit = |word: &str| word.contains(|it: char| it.is_ascii_digit());
                let words = words(&text[comment.clone()], comment.start, true).into_iter();
                let words = words.filter(|word| has_digit(word.text) && word.text.contains(char::is_alphabetic));
                if mentions_secret(&text[comment]) {
                    suspects.extend(words.map(|word| word.span));
                }
            }
            match kind {
                FileKind::Authkeys => {
                    let key = |(start, line)| of_authkeys(line, start).into_iter().find(|span| !span.is_empty());
                    lines(text).filter_map(key).for_each(|span| self.add(&text[span]));
                }
                FileKind::Haresources => text.split_whitespace().for_each(|word| self.add_name(word)),
                FileKind::Crm => {
                    let words = hearth_placement::definitions(text).into_iter().flat_map(|definition| definition.words);
                    words.for_each(|word| self.add_argument(&word));
                }
                FileKind::HaCf => {
                    for words in lines(text).map(|(start, line)| quotes::words(line, start)) {
                        words.iter().for_each(|word| self.add_line(word.text));
                        suspects.extend(in_directive(&words));
                    }
                }
            }
            // Most parameters in resources.crm are ordinary settings, which logs and recordings repeat.
            if *kind != FileKind::Crm {
                suspects.extend(super::secrets(*kind, text));
            }
            for suspect in suspects.drain(..).map(|span| unquoted(&text[span])) {
                if suspect.len() >= SUSPECT_MIN && !suspect.starts_with('/') && !public.contains(&suspect) {
                    self.add(&suspect);
                }
            }
        }
    }

    /// Adds the secrets in a file of `NAME = VALUE` lines, such as the parameters of a fence device or ldirectord.cf.
    pub fn add_parameter_file(&mut self, text: &str) {
        text.lines().for_each(|line| self.add_line(line.trim_start_matches(['#', ' ', '\t'])));
    }

    /// Adds the secrets in arbitrary text, such as a string of a recording: labelled values, resource names and comments.
    /// Returns true if there are any, even if they are too short to be searched for.
    pub fn add_text(&mut self, text: &str) -> bool {
        let mut has_secret = false;
        // The cluster state is JSON, whose strings are examined one by one.
        let text = text.replace("\\n", "\n");
        for part in text.lines().flat_map(|line| core::iter::once(line).chain(line.split('"'))) {
            let mut spans = labelled(part);
            match part.split_once('=') {
                _ if part.contains("::") && !part.contains([' ', '"']) => spans.extend(in_word(part)),
                Some((name, _)) if is_identifier(name) && !part.contains('"') => spans.extend(embedded(part)),
                _ => {}
            }
            for value in spans.into_iter().map(|span| &part[span]) {
                has_secret |= !value.trim_matches(['*', '\\']).is_empty() && !value.starts_with("***");
                self.add(value);
            }
            if let Some(at) = part.find("# ").or(part.starts_with('#').then_some(0)) {
                has_secret |= self.add_comment(&part[at..]);
            }
        }
        has_secret
    }

    /// Returns true if the bytes contain a known secret, in plain or encoded form.
    pub fn occur_in(&self, bytes: &[u8]) -> bool {
        !self.needles.find(bytes).is_empty()
    }

    /// Returns the bytes as text, with known secrets and labelled ones (`password=...`) masked.
    pub fn mask(&self, bytes: &[u8]) -> String {
        let (mut masked, mut end) = (Vec::with_capacity(bytes.len()), 0);
        for span in self.needles.find(bytes) {
            masked.extend_from_slice(&bytes[end..span.start]);
            masked.extend_from_slice(super::spans::MASK.as_bytes());
            end = span.end;
        }
        masked.extend_from_slice(&bytes[end..]);
        let text = String::from_utf8_lossy(&masked);
        mask(&text, labelled(&text))
    }

    /// Adds the secrets in a resource name of haresources.
    fn add_name(&mut self, name: &str) {
        in_word(name).into_iter().for_each(|span| self.add(&name[span]));
    }

    fn add_line(&mut self, line: &str) {
        let (name, value) = line.split_once('=').unwrap_or(("", line));
        self.add_parameter(name.trim(), &unquoted(value.trim()));
    }

    fn add_argument(&mut self, argument: &str) {
        let (name, value) = argument.split_once('=').filter(|(name, _)| is_identifier(name)).unwrap_or(("", argument));
        self.add_parameter(name, value);
    }

    fn add_parameter(&mut self, name: &str, value: &str) {
        if is_secret(name, value) {
            self.add(value);
        }
        embedded(value).into_iter().for_each(|span| self.add(&unquoted(&value[span])));
    }

    /// Adds a comment that mentions a secret as a whole, since `hearth configure load` sends comments to the daemon. Returns
    /// true if the comment was added.
    fn add_comment(&mut self, comment: &str) -> bool {
        labelled(comment).into_iter().for_each(|span| self.add(&comment[span]));
        let is_sensitive = comment.len() >= SUSPECT_MIN && mentions_secret(comment) && !comment.contains("***");
        if is_sensitive {
            self.add(comment.trim_end());
        }
        is_sensitive
    }

    fn add(&mut self, value: &str) {
        // Searching for these would mask ordinary text and protect nothing. They are masked where they are labelled.
        let is_number = value.len() < 4 && value.bytes().all(|byte| byte.is_ascii_digit());
        if value.len() < 3 || is_number || boolean(value).is_some() || is_mask(value) || value.starts_with("***") {
            return;
        }
        for form in core::iter::once(value.into()).chain(percent_decoded(value)) {
            encodings(&form).into_iter().for_each(|encoded| self.needles.add(encoded));
            self.needles.add(form);
        }
    }
}

fn unquoted(value: &str) -> String {
    quotes::unquoted(value).unwrap_or_else(|| quotes::bare(value).unwrap_or(value).into())
}

fn mentions_secret(comment: &str) -> bool {
    let comment = comment.to_ascii_lowercase();
    let mut words = comment.split(|character: char| !character.is_ascii_alphanumeric());
    words.any(|word| is_alone(word) || word.starts_with("passw") || ["key", "credentials", "login"].contains(&word))
}
