//! Accesses the configuration files of every node through the local daemon.

use crate::connection::{RESPONSE_TIMEOUT, query, reply_error};
use crate::error::{CliError, Exit};
use hearth_control::{ConfigFiles, FileCheck, FileOperation, FileResult, History, Reply, Request};
use hearth_runtime::ClusterFiles;
use hearth_types::ConfigVersion;
use std::path::Path;
use std::time::{Duration, Instant};

/// The time limit for a file operation. It is longer than the time for which the daemon waits for a peer.
const OPERATION_TIMEOUT: Duration = Duration::from_secs(70);
/// The interval at which a condition is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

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

    /// Returns the online nodes, the local one first.
    pub(super) fn online_nodes(&self) -> impl Iterator<Item = &str> {
        let History { local, online, .. } = &self.history;
        [local].into_iter().chain(online.iter().filter(move |node| *node != local)).map(String::as_str)
    }

    /// Runs a file operation on `node`. The outer error means that the request to the local daemon failed. The inner
    /// error is the failure that `node` reported.
    pub(super) fn try_run_on(
        &self,
        node: &str,
        operation: FileOperation,
    ) -> Result<Result<FileResult, String>, CliError> {
        let request = Request::Files { node: node.to_owned(), operation: Box::new(operation) };
        match query(self.socket, &request, OPERATION_TIMEOUT)? {
            Reply::Files { result } => Ok(match *result {
                FileResult::Failed(reason) => Err(reason),
                result => Ok(result),
            }),
            other => Err(reply_error(&other)),
        }
    }

    pub(super) fn run_on(&self, node: &str, operation: FileOperation) -> Result<FileResult, CliError> {
        self.try_run_on(node, operation)?.map_err(|reason| CliError::new(Exit::Error, format!("{node}: {reason}")))
    }

    pub(super) fn running_files(&self, node: &str) -> Result<ConfigFiles, CliError> {
        match self.run_on(node, FileOperation::Running)? {
            FileResult::Running(files) => Ok(files),
            _ => Err(unexpected_response(node)),
        }
    }

    /// Returns the files that the online nodes are running, the local ones first, and what is known about the others.
    pub(super) fn current_files(&self) -> Result<ClusterFiles, CliError> {
        let running = self.online_nodes().map(|node| Ok((node.to_owned(), self.running_files(node)?)));
        let offline = self.history.offline.clone();
        let latest = self.history.versions.last().filter(|_| !offline.is_empty());
        let latest = latest.map(|version| self.fetch_version(version)).transpose()?.flatten();
        Ok(ClusterFiles { running: running.collect::<Result<_, CliError>>()?, offline, latest })
    }

    /// Returns true if two versions give each online node the same ha.cf, haresources and resources.crm.
    pub(super) fn is_same_version(&self, a: &ConfigFiles, b: &ConfigFiles) -> bool {
        self.online_nodes().all(|node| a.for_node(node) == b.for_node(node))
    }

    /// Returns `files` together with the local copies of the scripts and other files that they refer to. With an older
    /// daemon, `files` is returned unchanged.
    pub(super) fn with_referenced_files(&self, files: ConfigFiles) -> ConfigFiles {
        match self.run_on(&self.history.local, FileOperation::Attach(files.clone())) {
            Ok(FileResult::Running(files)) => files,
            _ => files,
        }
    }

    /// Checks `files` on every online node.
    pub(super) fn check_files(&self, files: &ConfigFiles) -> Result<Vec<(&str, FileCheck)>, CliError> {
        let check = |node| match self.try_run_on(node, FileOperation::Check(files.clone()))? {
            Ok(FileResult::Checked(check)) => Ok((node, check)),
            Ok(_) => Err(unexpected_response(node)),
            Err(reason) => {
                Err(CliError::new(Exit::Configuration, format!("{node} refuses the files:\n{}", reason.trim_end())))
            }
        };
        self.online_nodes().map(check).collect()
    }

    /// Returns the files of a version from the first node that has them.
    pub(super) fn fetch_version(&self, version: &ConfigVersion) -> Result<Option<ConfigFiles>, CliError> {
        for node in self.online_nodes() {
            if let Ok(FileResult::Fetched { files, .. }) = self.try_run_on(node, FileOperation::Fetch(version.id))? {
                return Ok(Some(files));
            }
        }
        Ok(None)
    }
}

pub(super) fn unexpected_response(node: &str) -> CliError {
    CliError::new(
        Exit::Error,
        format!("hearthd on {node} sent an unexpected response; check that it is the same version"),
    )
}

/// Calls `attempt` until its inner result is `Ok`, or `timeout` has passed. Returns the last inner result.
pub(super) fn poll_until_ok<T, E>(
    timeout: Duration,
    mut attempt: impl FnMut() -> Result<Result<T, E>, CliError>,
) -> Result<Result<T, E>, CliError> {
    let started = Instant::now();
    loop {
        let result = attempt()?;
        if result.is_ok() || started.elapsed() >= timeout {
            return Ok(result);
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Returns a random id for a version or a key rotation. It has 53 bits, so that every JSON parser represents it
/// exactly.
pub(super) fn random_id() -> Result<u64, CliError> {
    let bytes = hearth_runtime::random_bytes().map_err(|error| CliError::new(Exit::Error, error.to_string()))?;
    Ok(u64::from_le_bytes(bytes) >> 11)
}
