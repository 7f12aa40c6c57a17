//! `hearth configure load`: changes `resources.crm` on all nodes at once.
//!
//! The new text is one log entry. Each node that has an older text then writes the new one to its file and reloads it,
//! even if the node was offline at the time. A text that was edited by hand does not count as older, and is kept.

use crate::admin::versions::with_verification;
use crate::agreement::{Agreement, RETRY_INTERVAL};
use crate::cluster::Cluster;
use crate::context::{Context, ContextMut};
use crate::effects::{Effects, refused};
use crate::requests::is_request_applied;
use crate::{Output, Severity};
use hearth_api::Reply;
use hearth_cib::{Capability, ClusterState, CrmFile, Entry, MAX_CRM_FILE_BYTES, RequestId, RevertTarget};
use hearth_types::{NodeName, Timestamp};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The time allowed for writing and reloading the files. Names in them may have to be resolved over the network.
const WRITE_TIMEOUT: Duration = Duration::from_secs(30);
/// The time for which the reply waits for nodes that are slower than this one.
const PEER_RELOAD_GRACE: Duration = Duration::from_secs(5);

/// The command `hearth configure load`.
pub(crate) struct RewriteCommand {
    /// The digest of the `resources.crm` text that the command replaces.
    pub previous_digest: u64,
    pub text: String,
    /// The previous text of `resources.crm`, if the change may be reverted automatically.
    pub previous_text: Option<String>,
    pub requester: String,
}

/// A command that was given on this node and has not been answered yet.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct PendingRewrite {
    token: u64,
    request: RequestId,
    #[serde(rename = "since")]
    started_at: Timestamp,
    #[serde(rename = "asked_at")]
    submitted_at: Timestamp,
    #[serde(rename = "before")]
    previous_digest: u64,
    digest: u64,
    entry: Entry,
    /// The time since which this node has been running the new text.
    done_at: Option<Timestamp>,
}

/// The state of `hearth configure load` on this node: the pending command, and the last write of the local file.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct RewriteState {
    #[serde(rename = "order")]
    pending: Option<PendingRewrite>,
    /// The digest of the last text that was written, the driver's task id, and the error if the write failed.
    #[serde(rename = "tried")]
    last_write: Option<(u64, u64, Option<String>)>,
    #[serde(rename = "tasks")]
    task_count: u64,
}

impl RewriteState {
    /// Returns true if no command is waiting for a reply.
    pub(crate) fn is_idle(&self) -> bool {
        self.pending.is_none()
    }
}

/// The driver's task ids from this value on belong to `resources.crm`, and lower ones to `ha.cf`.
const FIRST_REWRITE_TASK_ID: u64 = 1 << 32;

/// Returns true if only the DC should propose the new resources. The DC plans from its own file, so it must reload that
/// first.
pub(crate) fn leaves_resources_to_dc(cluster: &Cluster) -> bool {
    let written = cluster.cluster_state().and_then(|state| state.crm_file.as_ref());
    let is_loaded = |written: &CrmFile| written.is_pending() && written.digest == cluster.config().model.rules.digest();
    written.is_some_and(is_loaded) && !cluster.is_dc()
}

impl RewriteState {
    /// Returns true while this node is writing a resources.crm that the cluster has agreed on.
    pub(crate) fn is_writing(&self, cluster: &Cluster) -> bool {
        let has_failed = |digest: u64| {
            self.last_write.as_ref().is_some_and(|(last_write, _, error)| *last_write == digest && error.is_some())
        };
        newer_crm_file(cluster).is_some_and(|written| !has_failed(written.digest))
    }

    /// Begins a `hearth configure load` command that was given on this node, and submits the new text to the DC.
    pub(crate) fn begin_rewrite(
        &mut self,
        cluster: &mut Cluster,
        agreement: &mut Agreement,
        request: RequestId,
        now: Timestamp,
        token: u64,
        RewriteCommand { previous_digest, text, previous_text, requester }: RewriteCommand,
    ) {
        let digest = hearth_config::crm_digest(&text);
        // The previous text is kept for a revert only if both texts fit into one log entry, and into the cluster state.
        let previous = previous_text.filter(|previous| previous.len() + text.len() <= MAX_CRM_FILE_BYTES);
        let fallback = previous.map(|text| RevertTarget::Text { digest: previous_digest, text });

        let entry = with_verification(
            cluster,
            Entry::Rewrite { request: request.clone(), base_digest: previous_digest, digest, text, by: requester },
            fallback,
        );
        agreement.submit_entries(cluster, vec![entry.clone()]);
        self.pending = Some(PendingRewrite {
            token,
            request,
            started_at: now,
            submitted_at: now,
            previous_digest,
            digest,
            entry,
            done_at: None,
        });
    }

    pub(crate) fn validate_rewrite(
        &self,
        cluster: &Cluster,
        writable: Result<&ClusterState, Reply>,
        before: u64,
        text: &str,
    ) -> Result<(), Reply> {
        let state = writable?;
        if !state.supports(Capability::Rewrite) {
            let version = state.wire_version;
            let reason = format!(
                "protocol version {version} is in use, and this command needs {}",
                Capability::Rewrite.version()
            );
            return Err(refused(reason, cluster.wire_version_note().as_deref(), false));
        }

        if self.pending.is_some() {
            return Err(Reply::Conflict);
        }
        if text.len() > MAX_CRM_FILE_BYTES {
            let reason = format!("this command supports a resources.crm of at most {} KiB", MAX_CRM_FILE_BYTES >> 10);
            return Err(refused(reason, Some("copy it to every node, and run `hearth reload` on each"), false));
        }
        if state.crm_file.as_ref().is_some_and(|written| written.digest != before) {
            return Err(Reply::Conflict);
        }
        if cluster.config().model.rules.digest() != before {
            let reason = "resources.crm on this node differs from the running configuration".to_owned();
            return Err(refused(reason, Some("run `hearth reload` first, or restore the file"), false));
        }

        Ok(())
    }

    /// Updates this node's file to the agreed text, and advances the pending command.
    pub(crate) fn advance_rewrite(&mut self, cx: &mut ContextMut<'_>, agreement: &mut Agreement) {
        let now = cx.now;
        self.write_agreed_text(cx.cluster, cx.fx);
        let Some(mut pending) = self.pending.take() else { return };
        if let Some(reply) = self.final_reply(cx.cluster, now, &mut pending) {
            return cx.fx.reply(pending.token, reply, false);
        }

        if now.since(pending.submitted_at) >= RETRY_INTERVAL && !is_request_applied(cx.cluster, &pending.request) {
            pending.submitted_at = now;
            agreement.submit_entries(cx.cluster, vec![pending.entry.clone()]);
        }
        self.pending = Some(pending);
    }

    fn write_agreed_text(&mut self, cluster: &Cluster, fx: &mut Effects) {
        if cluster.cluster_state().is_some_and(|state| state.crm_file.is_none()) {
            // Another change has replaced the last text, which may be loaded again later.
            self.last_write = None;
        }
        let Some(written) = newer_crm_file(cluster) else { return };
        if self.last_write.as_ref().is_some_and(|(digest, ..)| *digest == written.digest) {
            return;
        }

        let (digest, text) = (written.digest, written.text.clone());
        self.task_count += 1;
        let id = FIRST_REWRITE_TASK_ID + self.task_count;
        self.last_write = Some((digest, id, None));
        fx.out.push(Output::WriteResources { id, text });
    }

    /// Reports an error if the driver could not write or load the file.
    pub(crate) fn handle_write_result(&mut self, cx: &mut Context<'_>, id: u64, result: &Result<u64, String>) {
        let Err(error) = result else { return };
        let Some((_, _, failed)) = self.last_write.as_mut().filter(|(_, task, _)| *task == id) else { return };
        *failed = Some(error.clone());
        let text = format!("resources.crm was changed for all nodes, but this node could not install it: {error}");
        cx.fx.events.record_cause(cx.now, Severity::Error, "file-kept", cx.cluster.local().clone(), text);
    }

    /// Returns the reply to the pending command, or `None` while the command is still in progress.
    fn final_reply(&self, cluster: &Cluster, now: Timestamp, pending: &mut PendingRewrite) -> Option<Reply> {
        let waited = now.since(pending.started_at);
        let failed = |reason: String, help: &str| Some(Reply::Failed { reason, help: Some(help.to_owned()) });
        let Some(state) = cluster.cluster_state() else {
            return failed(
                "this node lost contact with the cluster before the change was complete".to_owned(),
                "see `hearth timeline`",
            );
        };

        let written = state.crm_file.as_ref();
        let includes_change =
            |written: &CrmFile| written.digest == pending.digest || written.replaced_digests.contains(&pending.digest);
        if !is_request_applied(cluster, &pending.request) {
            // Another change came first, so this one is rejected for good.
            if written.is_some_and(|written| written.digest != pending.previous_digest) {
                return Some(Reply::Conflict);
            }
            let help = "the command may still take effect: see `hearth status`";
            return if waited >= WRITE_TIMEOUT {
                failed("the cluster has not committed the change".to_owned(), help)
            } else {
                None
            };
        }

        if let Some((_, _, Some(error))) = self.last_write.as_ref().filter(|(digest, ..)| *digest == pending.digest) {
            return failed(
                format!("this node could not install the new file: {error}"),
                "fix that, then run `hearth reload`",
            );
        }

        let is_in_effect =
            cluster.config().model.rules.digest() == pending.digest && state.digest == cluster.digest().1;
        if !is_in_effect && written.is_some_and(includes_change) {
            let help = "see `hearth status` and `hearth timeline`";
            return if waited >= WRITE_TIMEOUT {
                failed(format!("not every file was changed within {} s", WRITE_TIMEOUT.as_secs()), help)
            } else {
                None
            };
        }

        let done_at = *pending.done_at.get_or_insert(now);
        let others = state.node_order.iter().filter(|name| **name != *cluster.local());
        let (online, offline): (Vec<&NodeName>, Vec<&NodeName>) =
            others.partition(|name| cluster.is_live_member(state, name));
        let has_same_files = |name: &&&NodeName| {
            let heartbeat = cluster.members().peer(name).and_then(|peer| peer.last_heartbeat.as_ref());
            heartbeat.is_some_and(|heartbeat| heartbeat.config_digests.1 == cluster.digest().1)
        };
        let late: Vec<&str> = online.iter().filter(|name| !has_same_files(name)).map(|name| name.as_str()).collect();
        if !late.is_empty() && now.since(done_at) < PEER_RELOAD_GRACE {
            return None;
        }

        let mut notes = Vec::new();
        if !late.is_empty() {
            notes.push(format!("{} still has different files: see `hearth status` there", late.join(", ")));
        }
        if !offline.is_empty() {
            let names: Vec<&str> = offline.iter().map(|name| name.as_str()).collect();
            notes.push(format!("offline, and will be updated on return: {}", names.join(", ")));
        }

        let text = "resources.crm has been changed on all nodes.".to_owned();
        Some(Reply::Done { text, took_ms: waited.as_millis() as u64, notes })
    }

    /// Returns the time at which the pending command needs to be evaluated again.
    pub(crate) fn next_deadline(&self, cluster: &Cluster) -> Option<Timestamp> {
        self.pending.as_ref().map(|pending| pending.submitted_at.max(cluster.last_wake_at()) + RETRY_INTERVAL)
    }
}

/// Returns the agreed text if this node's text is an older one.
fn newer_crm_file(cluster: &Cluster) -> Option<&CrmFile> {
    let written = cluster.cluster_state()?.crm_file.as_ref()?;
    let local_digest = cluster.config().model.rules.digest();
    (local_digest != written.digest && written.replaced_digests.contains(&local_digest)).then_some(written)
}
