//! `hearth configure load`: resources.crm of all nodes changes at once. The new text is one entry; then each node that has an
//! older one writes it into its file and reads it, whenever it comes back. A text that somebody wrote by hand is no older one.

use crate::admin::versions::verified;
use crate::agreement::{Agreement, REPEAT};
use crate::cluster::Cluster;
use crate::effects::{Effects, refused};
use crate::requests::is_applied;
use crate::{Output, Severity};
use hearth_cib::{Entry, Fallback, REWRITE_BYTES, REWRITES_FROM, Record, RequestId, Written};
use hearth_control::Reply;
use hearth_types::{NodeName, Timestamp};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// How long files may take to be written and read: names in them may be asked for over a network.
const PATIENCE: Duration = Duration::from_secs(30);
/// How long the answer waits for nodes that are slower than this one.
const COURTESY: Duration = Duration::from_secs(5);

/// The command `hearth configure load`.
pub(crate) struct Rewrite {
    /// The digest of the text that is replaced.
    pub before: u64,
    pub text: String,
    /// The text that is replaced, if the change may be reverted.
    pub previous: Option<String>,
    pub by: String,
}

/// An order of this machine.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Order {
    token: u64,
    request: RequestId,
    since: Timestamp,
    asked_at: Timestamp,
    before: u64,
    digest: u64,
    entry: Entry,
    /// Since when this node runs by it.
    done_at: Option<Timestamp>,
}

/// What was ordered here, and the newest text that was to be written here.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Rewriting {
    order: Option<Order>,
    /// Its digest, the number under which the driver writes it, and why that failed.
    tried: Option<(u64, u64, Option<String>)>,
    tasks: u64,
}

impl Rewriting {
    /// Whether nobody waits for an answer.
    pub(crate) fn rests(&self) -> bool {
        self.order.is_none()
    }
}

/// Numbers of the driver's tasks from here on are about resources.crm, those below about ha.cf.
const TASKS: u64 = 1 << 32;

/// Whether the record gets new resources from the DC alone: it places by its own file, and reads that first.
pub(crate) fn leaves_resources_to_dc(cluster: &Cluster) -> bool {
    let written = cluster.ledger().record().and_then(|record| record.written.as_ref());
    let by_it = |written: &Written| written.is_new() && written.digest == cluster.config().model.rules.digest();
    written.is_some_and(by_it) && !cluster.ledger().is_dc()
}

impl Rewriting {
    /// Returns true while this node is writing a resources.crm that the cluster has agreed on.
    pub(crate) fn is_writing(&self, cluster: &Cluster) -> bool {
        let has_failed =
            |digest: u64| self.tried.as_ref().is_some_and(|(tried, _, why)| *tried == digest && why.is_some());
        newer_text(cluster).is_some_and(|written| !has_failed(written.digest))
    }

    /// An order of somebody here begins, for another text in place of that of digest `before`.
    pub(crate) fn begin(
        &mut self,
        cluster: &mut Cluster,
        agreement: &mut Agreement,
        request: RequestId,
        now: Timestamp,
        token: u64,
        Rewrite { before, text, previous, by }: Rewrite,
    ) {
        let digest = hearth_config::crm_digest(&text);
        // Both texts are in one entry, and then in the cluster state.
        let previous = previous.filter(|previous| previous.len() + text.len() <= REWRITE_BYTES);
        let fallback = previous.map(|text| Fallback::Text { digest: before, text });
        let entry = verified(cluster, Entry::Rewrite { request: request.clone(), before, digest, text, by }, fallback);
        agreement.submit(cluster, vec![entry.clone()]);
        self.order = Some(Order { token, request, since: now, asked_at: now, before, digest, entry, done_at: None });
    }

    pub(crate) fn may_rewrite(
        &self,
        cluster: &Cluster,
        changeable: Result<&Record, Reply>,
        before: u64,
        text: &str,
    ) -> Result<(), Reply> {
        let record = changeable?;
        if record.wire_version < REWRITES_FROM {
            let wire = record.wire_version;
            let reason = format!("protocol version {wire} is in use, and this command needs {REWRITES_FROM}");
            return Err(refused(reason, cluster.wire_version_note().as_deref(), false));
        }
        if self.order.is_some() {
            return Err(Reply::Overtaken);
        }
        if text.len() > REWRITE_BYTES {
            let reason = format!("this command supports a resources.crm of at most {} KiB", REWRITE_BYTES >> 10);
            return Err(refused(reason, Some("copy it to every node, and run `hearth reload` on each"), false));
        }
        if record.written.as_ref().is_some_and(|written| written.digest != before) {
            return Err(Reply::Overtaken);
        }
        if cluster.config().model.rules.digest() != before {
            let reason = "resources.crm on this node differs from the running configuration".to_owned();
            return Err(refused(reason, Some("run `hearth reload` first, or restore the file"), false));
        }
        Ok(())
    }

    /// Brings the order that is under way here further, and this node's file to what is agreed.
    pub(crate) fn go_on_with_file(
        &mut self,
        cluster: &mut Cluster,
        agreement: &mut Agreement,
        fx: &mut Effects,
        now: Timestamp,
    ) {
        self.take_written(cluster, fx);
        let Some(mut order) = self.order.take() else { return };
        if let Some(answer) = self.rewritten(cluster, now, &mut order) {
            return fx.reply(order.token, answer, false);
        }
        if now.since(order.asked_at) >= REPEAT && !is_applied(cluster, &order.request) {
            order.asked_at = now;
            agreement.submit(cluster, vec![order.entry.clone()]);
        }
        self.order = Some(order);
    }

    fn take_written(&mut self, cluster: &Cluster, fx: &mut Effects) {
        let Some(written) = newer_text(cluster) else { return };
        if self.tried.as_ref().is_some_and(|(digest, ..)| *digest == written.digest) {
            return;
        }
        let (digest, text) = (written.digest, written.text.clone());
        self.tasks += 1;
        let id = TASKS + self.tasks;
        self.tried = Some((digest, id, None));
        fx.out.push(Output::WriteResources { id, text });
    }

    /// The driver could not write the file, or does not take it over.
    pub(crate) fn take_file_written(
        &mut self,
        cluster: &Cluster,
        fx: &mut Effects,
        now: Timestamp,
        id: u64,
        result: &Result<u64, String>,
    ) {
        let Err(why) = result else { return };
        let Some((_, _, failed)) = self.tried.as_mut().filter(|(_, task, _)| *task == id) else { return };
        *failed = Some(why.clone());
        let text = format!("resources.crm was changed for all nodes, but this node could not install it: {why}");
        fx.events.record_cause(now, Severity::Error, "file-kept", cluster.local().clone(), text);
    }

    fn rewritten(&self, cluster: &Cluster, now: Timestamp, order: &mut Order) -> Option<Reply> {
        let waited = now.since(order.since);
        let failed = |reason: String, help: &str| Some(Reply::Failed { reason, help: Some(help.to_owned()) });
        let Some(record) = cluster.ledger().record() else {
            return failed(
                "this node lost contact with the cluster before the change was complete".to_owned(),
                "see `hearth timeline`",
            );
        };
        let written = record.written.as_ref();
        let is_ours = |written: &Written| written.digest == order.digest || written.replaced.contains(&order.digest);
        if !is_applied(cluster, &order.request) {
            // Refused for good: another one was faster.
            if written.is_some_and(|written| written.digest != order.before) {
                return Some(Reply::Overtaken);
            }
            let help = "the command may still take effect: see `hearth status`";
            return if waited >= PATIENCE {
                failed("the cluster has not committed the change".to_owned(), help)
            } else {
                None
            };
        }
        if let Some((_, _, Some(why))) = self.tried.as_ref().filter(|(digest, ..)| *digest == order.digest) {
            return failed(
                format!("this node could not install the new file: {why}"),
                "fix that, then run `hearth reload`",
            );
        }
        let runs = cluster.config().model.rules.digest() == order.digest && record.digest == cluster.digest().1;
        if !runs && written.is_some_and(is_ours) {
            let help = "see `hearth status` and `hearth timeline`";
            return if waited >= PATIENCE {
                failed("not every file was changed within 30 s".to_owned(), help)
            } else {
                None
            };
        }
        let done_at = *order.done_at.get_or_insert(now);
        let others = record.node_order.iter().filter(|name| **name != *cluster.local());
        let (with_us, away): (Vec<&NodeName>, Vec<&NodeName>) =
            others.partition(|name| cluster.is_with_us(record, name));
        let says_same = |name: &&&NodeName| {
            let claimed = cluster.members().peer(name).and_then(|peer| peer.last_heartbeat.as_ref());
            claimed.is_some_and(|claimed| claimed.digest.1 == cluster.digest().1)
        };
        let late: Vec<&str> = with_us.iter().filter(|name| !says_same(name)).map(|name| name.as_str()).collect();
        if !late.is_empty() && now.since(done_at) < COURTESY {
            return None;
        }
        let mut notes = Vec::new();
        if !late.is_empty() {
            notes.push(format!("{} still has different files: see `hearth status` there", late.join(", ")));
        }
        if !away.is_empty() {
            let names: Vec<&str> = away.iter().map(|name| name.as_str()).collect();
            notes.push(format!("offline, and will be updated on return: {}", names.join(", ")));
        }
        let text = "resources.crm has been changed on all nodes.".to_owned();
        Some(Reply::Done { text, took_ms: waited.as_millis() as u64, notes })
    }

    /// When the order that is under way here wants to be looked at again.
    pub(crate) fn rewrite_deadline(&self, cluster: &Cluster) -> Option<Timestamp> {
        self.order.as_ref().map(|order| order.asked_at.max(cluster.last_wake_at()) + REPEAT)
    }
}

/// The text that is agreed, if this node's is an older one.
fn newer_text(cluster: &Cluster) -> Option<&Written> {
    let written = cluster.ledger().record()?.written.as_ref()?;
    let own = cluster.config().model.rules.digest();
    (own != written.digest && written.replaced.contains(&own)).then_some(written)
}
