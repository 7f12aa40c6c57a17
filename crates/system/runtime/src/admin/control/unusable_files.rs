//! Warns on every node if the configuration files on the disk of one have errors.

use super::ControlClients;
use crate::config::fallback::UnusableFiles;
use hearth_api::{AttributeScope, Request, Status};
use std::sync::PoisonError;

/// The node attribute that holds the warning. Its name and its values are stored in the cluster state.
const ATTRIBUTE: &str = "unusable-files";

fn attribute_value(effect: UnusableFiles) -> &'static str {
    match effect {
        UnusableFiles::Fallback => "fallback",
        UnusableFiles::Fatal => "fatal",
        UnusableFiles::MissingKey => "missing-key",
    }
}

fn published_value<'a>(status: &'a Status, node: &'a str) -> Option<&'a str> {
    status.node_facts(node).find(|(fact, _)| fact.name() == ATTRIBUTE).map(|(_, value)| value)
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

/// Returns the warning about the files of `node`, and whether they would keep it out of the cluster after a restart.
fn describe_files(node: &str, value: &str) -> (String, bool) {
    let errors = |effect| {
        format!("The configuration files on {node} have errors, so hearthd {effect}. Run `hearth check` there.")
    };
    if value == attribute_value(UnusableFiles::MissingKey) {
        let effect = "lacks the key that is in use, so hearthd would not rejoin after a restart";
        (format!("authkeys on {node} {effect}. Undo the edit, and use `hearth key rotate`."), true)
    } else if value == attribute_value(UnusableFiles::Fatal) {
        (errors("would not start again"), true)
    } else {
        (errors("uses the last working ones, also after a reboot"), false)
    }
}

/// Adds a note for each node whose files have errors. The health is degraded only if that node could not rejoin.
pub(super) fn add_warnings(status: &mut Status) {
    let online = status.nodes.iter().filter(|node| node.online);
    let warnings = online.filter_map(|node| Some(describe_files(&node.name, published_value(status, &node.name)?)));
    for (text, is_fatal) in warnings.collect::<Vec<_>>() {
        if !is_fatal {
            status.notes.push(text);
            continue;
        }
        status.summary = format!("{} {text}", status.summary);
        status.degrade();
    }
}
