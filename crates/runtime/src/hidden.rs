//! Names with passwords in them, as far as this daemon knows any: what it tells people or logs has stars there.

use hearth_config::{Config, Hidden, Secrets};
use hearth_controller::{AddressReport, Input, ProviderState};
use hearth_types::OpOutcome;
use std::sync::{Arc, PoisonError, RwLock};

/// None of most clusters: nothing is looked through for them.
static KNOWN: RwLock<Option<Arc<Hidden>>> = RwLock::new(None);

/// The credentials in every configuration that this process has read. A resource is stopped with its former password.
static SECRETS: RwLock<Option<Secrets>> = RwLock::new(None);

fn known() -> Option<Arc<Hidden>> {
    KNOWN.read().unwrap_or_else(PoisonError::into_inner).clone()
}

/// Whether any is known.
pub(crate) fn is_any() -> bool {
    known().is_some()
}

/// Takes note of names; whether any of them holds a password.
pub(crate) fn learn<'a>(names: impl IntoIterator<Item = &'a str>) -> bool {
    let names: Vec<&str> = names.into_iter().collect();
    let mut fresh = Hidden::default();
    fresh.learn(names.iter().copied());
    if !fresh.is_empty() {
        let mut known = KNOWN.write().unwrap_or_else(PoisonError::into_inner);
        Arc::make_mut(known.get_or_insert_default()).learn(names);
    }
    !fresh.is_empty()
}

/// The same for files that are about to be used.
pub(crate) fn learn_files(config: &Config) -> bool {
    let resources = config.resources.groups.iter().flat_map(|group| &group.resources);
    learn(resources.map(|resource| resource.id.as_str()))
}

/// Puts stars in place of passwords; nothing moves.
pub(crate) fn hide(bytes: &mut [u8]) {
    if let Some(hidden) = known() {
        hidden.hide(bytes);
    }
}

/// A text as people may see it.
pub(crate) fn shown(text: &str) -> String {
    known().map_or_else(|| text.to_owned(), |hidden| hidden.shown(text))
}

/// Puts names into a request that has stars, as its author was shown them.
pub(crate) fn reveal(json: &mut [u8]) {
    if let Some(hidden) = known() {
        hidden.reveal(json);
    }
}

/// Remembers the credentials that a configuration passes to agents.
pub(crate) fn learn_secrets(config: &Config) {
    SECRETS.write().unwrap_or_else(PoisonError::into_inner).get_or_insert_default().add_config(config);
}

/// Masks credentials that a program repeated, before its output reaches the log, alerts, recordings and other nodes.
pub(crate) fn mask_output(input: &mut Input) {
    let mask = |text: &mut String| {
        if let Some(secrets) = &*SECRETS.read().unwrap_or_else(PoisonError::into_inner) {
            *text = secrets.mask(text.as_bytes());
        }
    };
    match input {
        Input::OpFinished(result) => {
            result.remark.iter_mut().for_each(mask);
            if let OpOutcome::Failed { message, .. } | OpOutcome::TimedOut { message } = &mut result.outcome {
                mask(message);
            }
        }
        Input::FenceFinished { result: Ok(text) | Err(text), .. }
        | Input::AlertFinished { result: Ok(text) | Err(text), .. } => mask(text),
        Input::Address(AddressReport::Anycast { reason: Some(text), .. })
        | Input::Address(AddressReport::Provider {
            state:
                ProviderState::Standby(Some(text)) | ProviderState::Waiting(Some(text)) | ProviderState::Unknown(text),
            ..
        }) => mask(text),
        _ => {}
    }
}
