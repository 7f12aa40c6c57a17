//! Accesses the configuration files of every node through the local daemon.

use crate::connection::{RESPONSE_TIMEOUT, query, reply_error, run_on_node};
use crate::error::{CliError, Exit};
use hearth_api::{FileOperation, FileResult, History, Reply, Request};
use std::path::Path;
use std::time::Duration;

/// The time limit for a file operation. It is longer than the time for which the daemon waits for a peer.
const OPERATION_TIMEOUT: Duration = Duration::from_secs(70);

/// A client for file operations, with the cluster's configuration history as it was when the command began.
pub(super) struct ClusterClient<'a> {
    pub(super) socket: &'a Path,
    pub(super) history: History,
}

impl ClusterClient<'_> {
    /// Reads the configuration history from the local daemon. If `for_change` is true, fails unless the cluster is
    /// currently able to commit a new version.
    pub(super) fn open(socket: &Path, for_change: bool) -> Result<ClusterClient<'_>, CliError> {
        match query(socket, &Request::History { for_change }, RESPONSE_TIMEOUT)? {
            Reply::History { history } => Ok(ClusterClient { socket, history: *history }),
            other => Err(reply_error(&other)),
        }
    }

    pub(super) fn try_run_on(
        &self,
        node: &str,
        operation: FileOperation,
    ) -> Result<Result<FileResult, String>, CliError> {
        run_on_node(self.socket, node, operation, OPERATION_TIMEOUT)
    }

    pub(super) fn run_on(&self, node: &str, operation: FileOperation) -> Result<FileResult, CliError> {
        self.try_run_on(node, operation)?.map_err(|reason| CliError::new(Exit::Error, format!("{node}: {reason}")))
    }
}

pub(super) fn unexpected_response(node: &str) -> CliError {
    CliError::new(
        Exit::Error,
        format!("hearthd on {node} sent an unexpected response; check that it is the same version"),
    )
}
