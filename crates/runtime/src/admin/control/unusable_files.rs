//! Warns on every node if the configuration files on the disk of one have errors.

use super::ControlClients;
use crate::admin::deploy::DeployService;
use crate::config::fallback::{FileExaminer, UnusableFiles};
use hearth_control::{AttributeScope, Health, Request, Status};
use std::sync::PoisonError;
use std::time::Duration;

/// The node attribute that holds the warning. Its name and its values are stored in the cluster state.
const ATTRIBUTE: &str = "unusable-files";
const EXAMINATION_INTERVAL: Duration = Duration::from_secs(10);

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
    /// Examines the files for as long as the daemon runs.
    pub(crate) async fn watch_files(self, deploy: DeployService) {
        let mut examiner = FileExaminer::default();
        loop {
            let source = deploy.clone();
            let examine = move || (examiner.examine(source.directories(), &source.running_sources()), examiner);
            let Ok((effect, returned)) = tokio::task::spawn_blocking(examine).await else { return };
            examiner = returned;
            if std::mem::replace(&mut *self.unusable_files.lock().unwrap_or_else(PoisonError::into_inner), effect)
                != effect
            {
                self.notify_state_changed();
            }
            let _ = tokio::time::timeout(EXAMINATION_INTERVAL, deploy.wait_for_load()).await;
        }
    }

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
