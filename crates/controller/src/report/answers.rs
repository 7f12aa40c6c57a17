//! Answers to those who only look. Of a large cluster the driver makes them, from a copy of the node.

use crate::Output;
use crate::effects::refused;
use crate::later::{Later, is_large};
use crate::report::view::View;
use hearth_cib::Record;
use hearth_control::Reply;
use hearth_scheduler::Alive;
use hearth_types::{FailurePolicy, Timestamp};

/// The reply from which `hearth_dryrun::State` is read.
#[derive(serde::Serialize)]
struct State<'a, Rules> {
    record: &'a Record,
    alive: Alive,
    rules: &'a Rules,
    failing: &'a FailurePolicy,
}

impl View<'_> {
    /// The status for these. `more`: they watch.
    pub(crate) fn tell_status(&self, now: Timestamp, tokens: &[u64], more: bool) -> Vec<Output> {
        self.answer_by(tokens, more, move |view| Reply::Status { status: Box::new(view.status(now)) })
    }

    pub(crate) fn tell_why(&self, token: u64, resource: String) -> Vec<Output> {
        self.answer_by(&[token], false, move |view| view.why(&resource))
    }

    /// Replies with everything that the planner and the executors decide by, for a dry run.
    pub(crate) fn tell_state(&self, token: u64) -> Vec<Output> {
        self.answer_by(&[token], false, |View { cluster, dc, .. }| {
            let Some(record) = cluster.ledger().record() else {
                return refused("this node has not joined a cluster yet".to_owned(), None, false);
            };
            let (rules, failing) = (cluster.rules(), &cluster.failing());
            match serde_json::to_string(&State { record, alive: dc.alive(cluster), rules, failing }) {
                Ok(json) => Reply::State { json },
                Err(error) => refused(format!("the cluster state cannot be serialised: {error}"), None, false),
            }
        })
    }

    fn answer_by(
        &self,
        tokens: &[u64],
        more: bool,
        make: impl FnOnce(View<'_>) -> Reply + Send + 'static,
    ) -> Vec<Output> {
        if tokens.is_empty() {
            return Vec::new();
        }
        if !self.cluster.record().is_some_and(is_large) {
            let replies = std::iter::repeat_n(Box::new(make(*self)), tokens.len());
            return tokens.iter().zip(replies).map(|(&token, reply)| Output::Reply { token, reply, more }).collect();
        }
        let reply = if self.cluster.ledger().can_be_cloned() {
            Later::new(self.copied_for(make))
        } else {
            // By the driver all the same: it must not overtake an older one.
            let reply = make(*self);
            Later::new(move || reply)
        };
        tokens.iter().map(|&token| Output::ReplyLater { token, reply: reply.clone(), more }).collect()
    }
}
