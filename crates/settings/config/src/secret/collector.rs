//! Collects the values of all secrets in a configuration, and masks them in any text that repeats them.

use super::files::{find_in_authkeys_line, webhook_paths};
use super::redact::{find_comments, find_unknown_directive, redacted_copy};
use super::search::{SecretPattern, SecretPatterns, TextOrigin, encoded_forms, percent_decoded};
use super::spans::{find_embedded, find_in_definition, find_labelled, is_mask, mask};
use super::{arguments, files, find_in_word, is_identifier, is_secret, is_secret_option, without_quotes};
use crate::lex::{lines, parse_boolean, words};
use crate::{Config, FileKind, quotes};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use core::ops::Range;

/// The shortest value that is searched for only because it might be a secret. Shorter ones are mostly ordinary words.
const MIN_SUSPECT_LEN: usize = 8;

/// Keys and passwords that must not appear in output.
///
/// Hearth's own text is masked with [`Secrets::mask`], and the text of other programs with [`Secrets::mask_external`].
#[derive(Clone, Default)]
pub struct Secrets {
    needles: SecretPatterns,
    /// The names of nodes, resources and programs. They stay readable even if a password equals one of them.
    public_names: BTreeSet<String>,
    /// The words of haresources that have arguments. Operators see them masked, and use the masked form in commands.
    resource_names: BTreeSet<String>,
}

impl fmt::Debug for Secrets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Secrets").finish_non_exhaustive()
    }
}

impl Secrets {
    /// Adds the secrets in configuration files. The files need not be valid.
    pub fn add_files<'a>(&mut self, files: impl IntoIterator<Item = (FileKind, &'a str)>) {
        let files: Vec<(FileKind, &str)> = files.into_iter().collect();
        let public: String = files.iter().map(|(kind, text)| redacted_copy(*kind, text) + "\n").collect();
        public.split_whitespace().for_each(|word| self.add_public(word));

        for (kind, text) in files {
            // Most parameters in resources.crm are ordinary settings, which logs and recordings repeat.
            let spans = if kind == FileKind::Crm { Vec::new() } else { files::find_secrets(kind, text) };
            let mut suspects: Vec<String> = spans.into_iter().map(|span| remove_quotes(&text[span])).collect();
            match kind {
                FileKind::Authkeys => {
                    let key =
                        |(start, line)| find_in_authkeys_line(line, start).into_iter().find(|span| !span.is_empty());
                    lines(text).filter_map(key).for_each(|span| self.add_for_external_text(&text[span]));
                }
                FileKind::Haresources => text.split_whitespace().for_each(|word| self.add_word(word)),
                FileKind::Crm => {
                    for words in hearth_crm::split_definitions(text).into_iter().map(|definition| definition.tokens) {
                        for (word, spans) in words.iter().zip(find_in_definition(&words)) {
                            self.add_argument(word);
                            suspects.extend(spans.into_iter().map(|span| word[span].into()));
                        }
                    }
                }
                FileKind::HaCf => {
                    for words in lines(text).map(|(start, line)| quotes::split_quoted_words(line, start)) {
                        words.iter().for_each(|word| self.add_line(word.text));
                        self.add_spans(text, webhook_paths(&words));
                        if let [first, .., last] = &words[..]
                            && first.text.eq_ignore_ascii_case("script")
                        {
                            self.add_command(&text[first.span.end..last.span.end]);
                        }
                        suspects.extend(find_unknown_directive(&words).map(|span| remove_quotes(&text[span])));
                    }
                }
            }
            suspects.iter().for_each(|suspect| self.add_suspect(suspect, &public));
        }
    }

    /// Adds the secrets in a parsed configuration, which includes the parameter files of fence devices.
    pub fn add_config(&mut self, config: &Config) {
        let devices = config.cluster.fencing.devices.iter().flat_map(|device| &device.params);
        for (name, value) in devices.map(|(name, value)| (name, value)).chain(&config.cluster.env) {
            self.add_parameter(name, value);
        }

        config.cluster.nodes.iter().for_each(|node| self.add_public(node.as_str()));
        for recipient in config.cluster.alerts.receivers().filter_map(|(_, recipient)| recipient) {
            self.add_spans(recipient, super::url_path(recipient));
            self.add_command(recipient);
        }

        config.configured_names().for_each(|word| self.add_name(&word));
        let arguments = config.resources.resources().flat_map(|(_, resource)| &resource.args);
        arguments.for_each(|argument| self.add_argument(argument));
    }

    /// Adds the secrets in the name of a resource, check, hook or provider, which includes its arguments.
    pub fn add_name(&mut self, name: &str) {
        self.add_public(name);
        self.add_word(name);
    }

    /// Adds the secrets in a shell command, or in a line of another cluster manager's configuration.
    pub fn add_command(&mut self, text: &str) {
        self.add_spans(text, find_embedded(text));
    }

    /// Adds the secrets in a file of `NAME = VALUE` lines, such as the parameters of a fence device or ldirectord.cf.
    /// Any word of a line without names may be a password.
    pub fn add_parameter_file(&mut self, text: &str) {
        let is_value_list = |line: &&str| line.split_whitespace().take(2).all(|word| !word.contains(['=', '#']));
        text.lines().filter(is_value_list).flat_map(str::split_whitespace).for_each(|word| self.add_suspect(word, ""));
        text.lines().for_each(|line| self.add_line(line.trim_start_matches(['#', ' ', '\t'])));
    }

    /// Adds what may be a secret in the comments of a file, such as a former password that old logs still contain.
    pub fn add_comments(&mut self, kind: FileKind, text: &str) {
        let public = redacted_copy(kind, text);
        for comment in find_comments(kind, text).into_iter().map(|span| &text[span]) {
            self.add_comment(comment);
            let is_mixed =
                |word: &&str| word.contains(|c: char| c.is_ascii_digit()) && word.contains(char::is_alphabetic);
            let words = words(comment, 0, true).into_iter().map(|word| word.text).filter(is_mixed);
            if mentions_secret(comment) {
                words.for_each(|word| self.add_suspect(&remove_quotes(word), &public));
            }
        }
    }

    /// Adds the secrets in arbitrary text, such as a string of a recording: labelled values, resource names and comments.
    /// Returns true if there are any, even if they are too short to be searched for.
    pub fn add_text(&mut self, text: &str) -> bool {
        let mut has_secret = false;
        // The cluster state is JSON, whose strings are examined one by one.
        let text = text.replace("\\n", "\n");
        for part in text.lines().flat_map(|line| core::iter::once(line).chain(line.split('"'))) {
            let mut spans = find_labelled(part);
            match part.split_once('=') {
                _ if part.contains("::") && !part.contains([' ', '"']) => spans.extend(find_in_word(part)),
                Some((name, _)) if is_identifier(name) && !part.contains('"') => spans.extend(find_embedded(part)),
                _ => {}
            }
            let is_value = |value: &str| !value.trim_matches(['*', '\\']).is_empty() && !value.starts_with("***");
            has_secret |= spans.iter().any(|span| is_value(&part[span.clone()]));
            self.add_spans(part, spans);
            if let Some(at) = part.find("# ").or(part.starts_with('#').then_some(0)) {
                has_secret |= self.add_comment(&part[at..]);
            }
        }
        has_secret
    }

    /// Adds the arguments of scripts that are not known to be harmless, from a file of that kind or else from resource names.
    pub fn add_unknown_arguments(&mut self, kind: Option<FileKind>, text: &str) {
        for span in kind.map_or_else(|| arguments::find_in_names(text), |kind| arguments::find_in_file(kind, text)) {
            let (before, value) = (&text[..span.start], &text[span]);
            self.needles.add(value.into(), SecretPattern::for_own_text(before, value));
            // The name of a node or resource is masked only where it is an argument.
            if !self.public_names.contains(value) {
                self.add_for_external_text(value);
            }
        }
    }

    /// Adds everything that `other` has collected.
    pub fn merge(&mut self, other: Secrets) {
        self.needles.merge(other.needles);
        self.public_names.extend(other.public_names);
        self.resource_names.extend(other.resource_names);
    }

    /// Returns true if the bytes contain a known secret, in plain or encoded form.
    pub fn occur_in(&self, bytes: &[u8]) -> bool {
        !self.needles.find(bytes, TextOrigin::External).is_empty()
    }

    /// Returns Hearth's own text with a star for each byte of a secret. Tables stay aligned.
    ///
    /// A password that is an ordinary word is masked only after its label, as in `--password=postgres`.
    pub fn mask(&self, text: &str) -> String {
        self.mask_matches(text, TextOrigin::Hearth(&self.public_names))
    }

    /// Masks only the secrets that follow their labels.
    pub(super) fn mask_labelled(&self, text: &str) -> String {
        self.mask_matches(text, TextOrigin::Labelled)
    }

    pub(super) fn may_occur_in_own_text(&self) -> bool {
        self.needles.may_occur_in_own_text()
    }

    fn mask_matches(&self, text: &str, origin: TextOrigin<'_>) -> String {
        let mut bytes = text.as_bytes().to_vec();
        for span in self.needles.find(text.as_bytes(), origin) {
            // Half of a character must not remain.
            let start = (0..=span.start).rfind(|at| text.is_char_boundary(*at)).unwrap_or(0);
            let end = (span.end..text.len()).find(|at| text.is_char_boundary(*at)).unwrap_or(text.len());
            bytes[start..end].fill(b'*');
        }
        String::from_utf8(bytes).unwrap_or_default()
    }

    /// Returns the output of another program, or an old log, with `***` in place of every known secret and of every value that is
    /// labelled as one (`password=...`).
    pub fn mask_external(&self, bytes: &[u8]) -> String {
        let (mut masked, mut end) = (Vec::with_capacity(bytes.len()), 0);
        for span in self.needles.find(bytes, TextOrigin::External) {
            masked.extend_from_slice(&bytes[end..span.start]);
            masked.extend_from_slice(super::spans::MASK.as_bytes());
            end = span.end;
        }
        masked.extend_from_slice(&bytes[end..]);

        let text = String::from_utf8_lossy(&masked);
        let mut spans = find_labelled(&text);
        for (start, line) in lines(&text).filter(|(_, line)| line.contains("::")) {
            for word in words(line, start, false).into_iter().filter(|word| word.text.contains("::")) {
                let (name, at) = (word.text.trim_end_matches([':', ',', ';', '.', ')', '"', '`']), word.span.start);
                spans.extend(find_in_word(name).into_iter().map(|span| at + span.start..at + span.end));
            }
        }
        mask(&text, spans)
    }

    /// Returns a request in JSON with each masked name replaced by the real one, unless several names look alike when masked.
    pub fn restore_names(&self, json: &str) -> String {
        let mut by_mask: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for name in self.resource_names.iter().filter(|_| json.contains('*')) {
            let string = serde_json::to_string(name).unwrap_or_default();
            by_mask.entry(self.mask_json(&string)).or_default().push(string);
        }
        let unique = by_mask.iter().filter(|(masked, names)| names.len() == 1 && **masked != names[0]);
        unique.fold(json.into(), |json: String, (masked, names)| json.replace(masked, &names[0]))
    }

    /// Adds the names in a word, without its arguments.
    fn add_public(&mut self, word: &str) {
        let name = word.strip_prefix("name::").unwrap_or(word).split("::").next().unwrap_or_default();
        for token in name.split(|c: char| !c.is_ascii() || !super::search::is_name_byte(c as u8)) {
            if !self.public_names.contains(token) {
                self.public_names.insert(token.into());
            }
        }
    }

    fn add_word(&mut self, word: &str) {
        if word.contains("::") {
            self.resource_names.insert(word.into());
        }
        self.add_spans(word, find_in_word(word));
    }

    fn add_line(&mut self, line: &str) {
        let (name, value) = line.split_once('=').unwrap_or(("", line));
        // ha.cf tunes a check by its whole word of haresources.
        if name.contains("::") || (name.is_empty() && value.contains("::")) {
            return self.add_word(line);
        }
        self.add_parameter(name.trim(), &remove_quotes(value.trim()));
    }

    fn add_argument(&mut self, argument: &str) {
        let (name, value) = argument.split_once('=').filter(|(name, _)| is_identifier(name)).unwrap_or(("", argument));
        self.add_parameter(name, value);
    }

    fn add_parameter(&mut self, name: &str, value: &str) {
        if is_secret(name, value) {
            self.add_secret(&format!("{name}="), value);
        }
        self.add_command(value);
    }

    /// Adds a comment that mentions a secret as a whole, since `hearth configure load` sends comments to the daemon. Returns
    /// true if the comment was added.
    fn add_comment(&mut self, comment: &str) -> bool {
        self.add_spans(comment, find_labelled(comment));
        let is_sensitive = comment.len() >= MIN_SUSPECT_LEN && mentions_secret(comment) && !comment.contains("***");
        if is_sensitive {
            self.add_for_external_text(comment.trim_end());
        }
        is_sensitive
    }

    fn add_suspect(&mut self, value: &str, public: &str) {
        if value.len() >= MIN_SUSPECT_LEN && !value.starts_with('/') && !public.contains(value) {
            self.add_for_external_text(value);
        }
    }

    fn add_spans(&mut self, text: &str, spans: impl IntoIterator<Item = Range<usize>>) {
        for span in spans.into_iter().map(|span| without_quotes(text, span)) {
            self.add_secret(&text[..span.start], &text[span]);
        }
    }

    /// Adds a secret that follows the text `before` in the configuration.
    fn add_secret(&mut self, before: &str, value: &str) {
        if value.bytes().all(|byte| byte == b'*') || value.starts_with("***") {
            return;
        }
        self.needles.add(value.into(), SecretPattern::for_own_text(before, value));
        self.add_for_external_text(value);
    }

    /// Adds a secret that Hearth never prints, but that a program may repeat.
    fn add_for_external_text(&mut self, value: &str) {
        // Searching for these would mask ordinary text and protect nothing. They are masked where they are labelled.
        let is_number = value.len() < 4 && value.bytes().all(|byte| byte.is_ascii_digit());
        let is_common_text = value.len() < 3 || is_number || parse_boolean(value).is_some();
        let is_already_masked = is_mask(value) || value.starts_with("***");
        if is_common_text || is_already_masked {
            return;
        }

        for form in core::iter::once(value.into()).chain(percent_decoded(value)) {
            encoded_forms(&form)
                .into_iter()
                .chain([form])
                .for_each(|encoded| self.needles.add(encoded, SecretPattern::for_external_text()));
        }
    }
}

fn remove_quotes(value: &str) -> String {
    quotes::parse_quoted_value(value).unwrap_or_else(|| quotes::strip_quotes(value).unwrap_or(value).into())
}

fn mentions_secret(comment: &str) -> bool {
    let comment = comment.to_ascii_lowercase();
    let mut words = comment.split(|character: char| !character.is_ascii_alphanumeric());
    words.any(|word| {
        is_secret_option(word) || word.starts_with("passw") || ["key", "credentials", "login"].contains(&word)
    })
}

/// Returns true if a file contains a secret, so that other users must not read it.
pub fn file_contains_secret(kind: FileKind, text: &str) -> bool {
    let mut secrets = Secrets::default();
    secrets.add_files([(kind, text)]);
    secrets.occur_in(text.as_bytes())
}
