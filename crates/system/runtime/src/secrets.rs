//! The secrets that this process has encountered. Both programs mask them in their output.
//!
//! Reading a configuration collects its secrets. They are never forgotten, because a resource is stopped with its former password.
//! Text is masked where it leaves the process: in the log, the control socket, stored events, alerts, and the stdout and stderr of
//! `hearth`. Code that formats a message does not mask it.

use hearth_config::{Config, FileKind, Secrets, Sources, contains_secret, json_strings};
use hearth_controller::{AddressReport, Input, ProviderState};
use hearth_types::OpOutcome;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock, Mutex, PoisonError, RwLock};

static SECRETS: LazyLock<RwLock<Arc<Secrets>>> = LazyLock::new(RwLock::default);
static HAS_SECRETS_IN_NAMES: AtomicBool = AtomicBool::new(false);

fn snapshot() -> Arc<Secrets> {
    SECRETS.read().unwrap_or_else(PoisonError::into_inner).clone()
}

/// Adds the secrets that `add` finds to the global set. `add` runs without the lock, because real-time threads need
/// that lock for their log lines.
pub fn collect(add: impl FnOnce(&mut Secrets)) {
    let mut found = Secrets::default();
    add(&mut found);
    Arc::make_mut(&mut SECRETS.write().unwrap_or_else(PoisonError::into_inner)).merge(found);
}

/// Remembers the secrets in the texts of a configuration. The daemon reads the same texts every few seconds, and a change
/// reads the old and the new ones in turn, so a repetition is skipped.
pub fn collect_sources(sources: &Sources) {
    static RECENT_TEXTS: Mutex<[[Option<String>; 4]; 2]> = Mutex::new([const { [const { None }; 4] }; 2]);
    let kinds = [FileKind::HaCf, FileKind::Haresources, FileKind::Crm, FileKind::Authkeys];
    let texts = kinds.map(|kind| sources.text(kind).map(str::to_owned));
    let mut recent = RECENT_TEXTS.lock().unwrap_or_else(PoisonError::into_inner);
    if recent.contains(&texts) {
        return;
    }

    collect(|secrets| secrets.add_files(kinds.into_iter().filter_map(|kind| Some((kind, sources.text(kind)?)))));
    recent.swap(0, 1);
    recent[0] = texts;
}

/// Remembers the secrets in a parsed configuration. Returns true if one of its names contains a secret.
pub fn collect_config(config: &Config) -> bool {
    collect(|secrets| secrets.add_config(config));
    track_secret_in_names(config.configured_names().any(|word| contains_secret(&word)))
}

/// Remembers the secrets in resource names, which may no longer appear in any file. Returns true if there are any.
pub fn collect_names(names: impl IntoIterator<Item = impl AsRef<str>>) -> bool {
    let mut has_secret = false;
    collect(|secrets| {
        for name in names.into_iter().filter(|name| name.as_ref().contains("::")) {
            has_secret |= contains_secret(name.as_ref());
            secrets.add_name(name.as_ref());
        }
    });
    track_secret_in_names(has_secret)
}

fn track_secret_in_names(has_secret: bool) -> bool {
    HAS_SECRETS_IN_NAMES.fetch_or(has_secret, Ordering::Relaxed);
    has_secret
}

/// Returns true if a name has contained a secret. Files that store names must then be encrypted.
pub(crate) fn has_secrets_in_names() -> bool {
    HAS_SECRETS_IN_NAMES.load(Ordering::Relaxed)
}

/// Masks the secrets in text, with one asterisk for each byte of a secret. If the text consists of JSON objects or arrays,
/// only their strings are masked.
pub fn mask(text: &str) -> String {
    let mut documents = serde_json::Deserializer::from_str(text).into_iter::<serde::de::IgnoredAny>();
    let is_json = text.starts_with(['{', '[']) && documents.all(|document| document.is_ok());
    if is_json { mask_json(text) } else { snapshot().mask(text) }
}

/// Masks the secrets in the strings of valid JSON.
pub(crate) fn mask_json(json: &str) -> String {
    snapshot().mask_json(json)
}

/// Remembers the secrets in the resource names that stored JSON contains. Returns true if there are any.
pub(crate) fn collect_names_in_json(json: &str) -> bool {
    let strings = json_strings(json).map(|(_, text)| text).filter(|text| text.contains("::"));
    let (documents, texts): (Vec<String>, Vec<String>) = strings.partition(|text| text.starts_with(['{', '[']));
    let has_secret = collect_names(texts.iter().flat_map(|text| text.split_whitespace()));
    documents.iter().fold(has_secret, |has_secret, document| collect_names_in_json(document) | has_secret)
}

/// Restores the masked names in a request.
pub(crate) fn restore_names(json: &str) -> String {
    snapshot().restore_names(json)
}

/// Masks the output of a program before the controller truncates it, records it, and sends it to other nodes.
pub(crate) fn mask_program_output(input: &mut Input) {
    let mask = |text: &mut String| *text = mask_external(text);
    match input {
        Input::OpFinished(result) => {
            result.remark.iter_mut().for_each(mask);
            if let OpOutcome::Failed { message, .. } | OpOutcome::TimedOut { message } = &mut result.outcome {
                mask(message);
            }
        }
        Input::FenceFinished { result: Ok(text) | Err(text), .. }
        | Input::AlertFinished { result: Ok(text) | Err(text), .. }
        | Input::StartWaiting { reason: Some(text), .. }
        | Input::CheckResult { result: Err(text), .. }
        | Input::Address(AddressReport::Anycast { reason: Some(text), .. }) => mask(text),
        Input::Address(AddressReport::Provider { state, .. }) => match state {
            ProviderState::Standby(error) | ProviderState::Waiting(error) | ProviderState::Overdue(error) => {
                error.iter_mut().for_each(mask)
            }
            ProviderState::Unknown(error) => mask(error),
            ProviderState::Here | ProviderState::Yielded | ProviderState::Ready => {}
        },
        _ => {}
    }
}

/// Masks the output of a program that does not pass through the controller.
pub(crate) fn mask_external(text: &str) -> String {
    snapshot().mask_external(text.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Harm: after a restart, part of the stored JSON counts as a password, and the status cannot be parsed.
    #[test]
    fn names_in_a_stored_state_are_decoded_before_they_are_collected() {
        let note = serde_json::json!({ "failed": "svc::--password=made-up-sesame" }).to_string();
        assert!(collect_names_in_json(&serde_json::json!({ "notes": { "failures": note } }).to_string()));
        assert_eq!(mask("svc::--password=made-up-sesame\\"), "svc::--password=**************\\");
        assert_eq!(mask("[\"made-up-sesame!\", 1]\n{}\n"), "[\"**************!\", 1]\n{}\n");
    }
}
