//! The requests about configuration files that the main thread handles.

use super::reload::{ReloadJob, ReloadOutcome, Requester};
use hearth_api::{FileOperation, Reply, Request};
use tokio::sync::oneshot;

/// A request to the main thread about configuration files.
pub(crate) enum MainRequest {
    /// A request from `hearth reload` to reload the configuration files.
    Reload { by: Requester, force: bool, reply_tx: oneshot::Sender<Reply> },
    /// A change of the files of all nodes.
    Change { by: Requester, request: Request, reply_tx: oneshot::Sender<Reply> },
    /// A file operation on a node, as requested by [`Request::Files`].
    Files { node: String, operation: Box<FileOperation>, reply_tx: oneshot::Sender<Reply> },
    /// A reload for [`crate::admin::deploy`].
    Load { job: ReloadJob, reply_tx: oneshot::Sender<anyhow::Result<ReloadOutcome>> },
}
