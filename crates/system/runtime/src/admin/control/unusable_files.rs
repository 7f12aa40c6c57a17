//! Warns on every node if the configuration files on the disk of one have errors.

use super::ControlClients;
use crate::config::fallback::UnusableFiles;
use hearth_api::{AttributeScope, Health, Request, Status};
use std::sync::PoisonError;

/// The node attribute that holds the warning. Its name and its values are stored in the cluster state.
const ATTRIBUTE: &str = "unusable-files";

fn attribute_value(effect: UnusableFiles) -> &'static str {
    match effect {
        UnusableFiles::Fallback => "fallback",
        UnusableFiles::Fatal => "fatal",
    }
}

fn published_value<'a>(status: &'a Status, node: &'a str) -> Option<&'a str> {
    status.prefixed_attributes(node, ATTRIBUTE).find(|(rest, _)| rest.is_empty()).map(|(_, value)| value)
}

impl ControlClients {
    /// Returns the request that publishes the state of the local files, unless `status` shows it already.
    pub(super) fn file_report(&self, status: &Status) -> Option<Request> {
        let value = self.unusable_files.lock().unwrap_or_else(PoisonError::into_inner).map(attribute_value);
        let (of, name) = (AttributeScope::Run { node: status.local.clone() }, ATTRIBUTE.to_owned());
        (published_value(status, &status.local) != value).then(|| Request::Attribute {
            of,
            name,
            value: value.map(str::to_owned),
            delay_ms: 0,
        })
    }
}

/// Adds a note for each node whose files have errors. The health is degraded only if that node could not boot.
pub(super) fn add_warnings(status: &mut Status) {
    let online = status.nodes.iter().filter(|node| node.online);
    let affected = online.filter_map(|node| {
        Some((node.name.clone(), published_value(status, &node.name)? == attribute_value(UnusableFiles::Fatal)))
    });
    for (node, is_fatal) in affected.collect::<Vec<_>>() {
        let effect = if is_fatal { "would not start again" } else { "uses the last working ones, also after a reboot" };
        let text =
            format!("The configuration files on {node} have errors, so hearthd {effect}. Run `hearth check` there.");
        if !is_fatal {
            status.notes.push(text);
            continue;
        }
        status.summary = format!("{} {text}", status.summary);
        if status.health == Health::Ok {
            status.health = Health::Degraded;
        }
    }
}
