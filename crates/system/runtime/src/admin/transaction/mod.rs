//! The one way to change the configuration of all nodes: propose files, validate them on every node, commit a version, and
//! wait until it is installed (R-JOIN-6). The DC then keeps or reverts it (R-JOIN-7).
//!
//! Each transaction has its own thread, and continues if its client hangs up.

mod cluster;
mod guards;
mod install;
mod proposal;
mod review;
mod rollback;
mod transition;

pub use cluster::poll_until_ok;
pub use install::UNRECORDED_COMMENT;

use super::reload::Requester;
use crate::admin::deploy::DeployService;
use crate::os::sys::STACK_SIZE;
use cluster::ClusterClient;
use hearth_api::{ChangeError, ChangeErrorKind, ChangeFlags, ChangeRequest, ChangeSource, ConfigFiles, Reply, Request};
use hearth_config::NodeListChange;
use hearth_types::NodeName;
use proposal::Proposal;
use review::review_change;
use std::time::{Duration, Instant};
use tokio::runtime::Handle;

/// The time that the controller may take for a request. It includes the shutdown of a node that is being removed.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(720);
/// The time that the cluster state may take to follow the files after a node has been removed from them.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(30);

/// One change, and its access to the daemon.
pub(crate) struct Transaction {
    deploy: DeployService,
    runtime: Handle,
    requester: Requester,
    started_at: Instant,
}

/// Returns true for the requests that [`Transaction::handle`] serves.
pub(crate) fn is_transaction(request: &Request) -> bool {
    matches!(request, Request::Change { .. } | Request::NodeAdd { .. } | Request::NodeRemove { .. })
}

impl Transaction {
    /// Runs `work` on a new thread.
    pub(crate) fn spawn(deploy: DeployService, requester: Requester, work: impl FnOnce(&Transaction) + Send + 'static) {
        let transaction = Transaction { deploy, runtime: Handle::current(), requester, started_at: Instant::now() };
        let thread = std::thread::Builder::new().name("change".into()).stack_size(STACK_SIZE);
        if let Err(error) = thread.spawn(move || work(&transaction)) {
            tracing::error!("cannot start a thread for a change of the configuration: {error}");
        }
    }

    /// Carries out a request, and returns its reply.
    pub(crate) fn handle(&self, request: Request) -> Reply {
        let result = match request {
            Request::Change { change } => self.apply(*change),
            // These commands have no exit code for refused files.
            request => self.change_nodes(request).map_err(|error| match error.kind {
                ChangeErrorKind::Refused => ChangeError { kind: ChangeErrorKind::Failed, ..error },
                _ => error,
            }),
        };
        result.unwrap_or_else(|error| Reply::ChangeFailed { error })
    }

    /// Adds the files that `hearth reload` has loaded to the history, after the `previous` ones if the cluster was running those.
    /// A version needs a quorum, so a failure is ignored. The next change then saves the missing version.
    pub(crate) fn record_reload(&self, previous: Option<ConfigFiles>) {
        let _ = install::save_reloaded_files(self, previous);
    }

    fn apply(
        &self,
        ChangeRequest { source, comment, options, confirmed }: ChangeRequest,
    ) -> Result<Reply, ChangeError> {
        let cluster = ClusterClient::open_settled(self)?;
        let edits_resources = matches!(source, ChangeSource::Resources { .. });
        let proposal = match source {
            ChangeSource::Files(files) => Proposal::from_edited_files(&cluster, files, comment),
            ChangeSource::Version(number) => rollback::propose_rollback(&cluster, number),
            ChangeSource::Resources { before, text } => Proposal::from_resources(&cluster, before, &text),
        };
        let reviewed = proposal.and_then(|proposal| review_change(&cluster, proposal, options));
        // A refusal may be the result of another change that has begun meanwhile.
        cluster.require_latest()?;

        let mut change = reviewed?;
        match confirmed {
            Some(fingerprint) if fingerprint == change.review.fingerprint => change.install(&cluster)?,
            Some(_) => {
                let text = "the files have changed since the plan was shown";
                let error = ChangeError::new(ChangeErrorKind::Overtaken, text);
                return Err(error.help("nothing was changed; run the command again"));
            }
            None => {}
        }
        // The client of this source does not wait for the plan, but its next command must find the change in effect.
        if edits_resources && change.review.installed.is_some() {
            ClusterClient::open_settled(self)?;
        }
        Ok(Reply::Change { review: Box::new(change.review) })
    }

    /// Carries out `hearth node add` or `hearth node remove`.
    fn change_nodes(&self, request: Request) -> Result<Reply, ChangeError> {
        if let Request::NodeRemove { node } = &request {
            guards::check_removal(&ClusterClient::open_settled(self)?, &NodeName::new(node))?;
        }
        let change: NodeListChange =
            match self.query_controller(Request::PrepareNodes { command: Box::new(request) }, COMMAND_TIMEOUT)? {
                Reply::NodesPrepared { json } => {
                    serde_json::from_str(&json).map_err(|error| ChangeError::failed(error.to_string()))?
                }
                reply => return Ok(reply),
            };

        let cluster = ClusterClient::open_settled(self)?;
        let mut reviewed =
            review_change(&cluster, Proposal::from_node_list(&cluster, &change)?, ChangeFlags::default())?;
        reviewed.install(&cluster)?;

        if let NodeListChange::Remove { node, .. } = &change {
            let is_gone = || {
                let is_listed = ClusterClient::open(self, false)?.history.offline.contains(&node.to_string());
                let error =
                    ChangeError::failed(format!("{node} is removed from ha.cf everywhere, but is still a member"));
                Ok(if is_listed { Err(error.help("see the notes of `hearth status`")) } else { Ok(()) })
            };
            poll_until_ok(REMOVAL_TIMEOUT, is_gone)??;
        }
        Ok(hearth_controller::node_change_reply(&change, &reviewed.config.cluster.nodes, self.elapsed_ms()))
    }

    fn query_controller(&self, request: Request, timeout: Duration) -> Result<Reply, ChangeError> {
        let (deploy, user) = (self.deploy.clone(), self.requester.user.clone());
        let reply = self.wait_for(async move { deploy.query_controller(request, user, timeout).await })?;
        reply.ok_or_else(|| ChangeError::failed("the cluster has not responded in time").help("see `hearth status`"))
    }

    /// Runs `task` on the main thread, and waits for its result.
    fn wait_for<T: Send + 'static>(&self, task: impl Future<Output = T> + Send + 'static) -> Result<T, ChangeError> {
        self.runtime.block_on(self.runtime.spawn(task)).map_err(|_| ChangeError::failed("hearthd is stopping"))
    }

    fn elapsed_ms(&self) -> u64 {
        self.started_at.elapsed().as_millis() as u64
    }
}
