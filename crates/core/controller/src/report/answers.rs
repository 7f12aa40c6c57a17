//! Replies to read-only requests. In a large cluster, the driver builds the reply on another thread from a copy of the
//! node's state.

use crate::Output;
use crate::background::is_large_cluster;
use crate::effects::refused;
use crate::report::view::ReportContext;
use hearth_api::Reply;
use hearth_cib::ClusterState;
use hearth_scheduler::LiveView;
use hearth_types::{FailurePolicy, Timestamp};

/// The planner's and executors' inputs as they are sent for a dry run. The client reads them as `hearth_forecast::dry_run::InitialState`.
#[derive(serde::Serialize)]
struct DryRunState<'a, Rules> {
    record: &'a ClusterState,
    alive: LiveView,
    rules: &'a Rules,
    failing: &'a FailurePolicy,
}

impl ReportContext<'_> {
    /// Replies with the status to each of `tokens`. `more` is true for clients that are watching for further updates.
    pub(crate) fn reply_with_status(&self, now: Timestamp, tokens: &[u64], more: bool) -> Vec<Output> {
        self.reply_with(tokens, more, move |view| Reply::Status { status: Box::new(view.status(now)) })
    }

    pub(crate) fn reply_with_explanation(&self, token: u64, resource: String) -> Vec<Output> {
        self.reply_with(&[token], false, move |view| view.explain_request(&resource))
    }

    /// Replies with all inputs of the planner and the executors, for a dry run.
    pub(crate) fn reply_with_state(&self, token: u64) -> Vec<Output> {
        self.reply_with(&[token], false, |ReportContext { cluster, dc, .. }| {
            let Some(state) = cluster.cluster_state() else {
                return refused("this node has not joined a cluster yet".to_owned(), None, false);
            };
            let (rules, failing) = (cluster.rules(), &cluster.failure_policy());
            match serde_json::to_string(&DryRunState { record: state, alive: dc.live_view(cluster), rules, failing }) {
                Ok(json) => Reply::State { json },
                Err(error) => refused(format!("the cluster state cannot be serialised: {error}"), None, false),
            }
        })
    }

    fn reply_with(
        &self,
        tokens: &[u64],
        more: bool,
        build: impl FnOnce(ReportContext<'_>) -> Reply + Send + 'static,
    ) -> Vec<Output> {
        if tokens.is_empty() {
            return Vec::new();
        }

        if !self.cluster.cluster_state().is_some_and(is_large_cluster) {
            let replies = std::iter::repeat_n(Box::new(build(*self)), tokens.len());
            return tokens.iter().zip(replies).map(|(&token, reply)| Output::Reply { token, reply, more }).collect();
        }

        // Even a reply that is complete goes through the driver, so that it cannot overtake an older one.
        let reply = self.defer(build);
        tokens.iter().map(|&token| Output::ReplyLater { token, reply: reply.clone(), more }).collect()
    }
}
