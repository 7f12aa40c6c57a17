//! Reaches the files of every node through the local daemon.

use crate::connection::{PATIENCE, ask, misplaced};
use crate::trouble::{Exit, Trouble};
use hearth_control::{ConfigFiles, FileCheck, FileOperation, FileResult, History, Reply, Request};
use hearth_types::ConfigVersion;
use std::path::Path;
use std::time::{Duration, Instant};

/// Longer than the daemon waits for a peer.
const OPERATION_TIMEOUT: Duration = Duration::from_secs(70);
/// The interval at which a condition is polled.
const POLL: Duration = Duration::from_millis(50);

/// The cluster as it was when the command began.
pub(super) struct Cluster<'a> {
    pub(super) socket: &'a Path,
    pub(super) history: History,
}

impl Cluster<'_> {
    /// Reads the history. With `for_change`, fails unless the cluster could commit a version now.
    pub(super) fn open(socket: &Path, for_change: bool) -> Result<Cluster<'_>, Trouble> {
        match ask(socket, &Request::History { for_change }, PATIENCE)? {
            Reply::History { history } => Ok(Cluster { socket, history: *history }),
            other => Err(misplaced(&other)),
        }
    }

    /// Returns the online nodes, the local one first.
    pub(super) fn nodes(&self) -> impl Iterator<Item = &str> {
        let History { local, online, .. } = &self.history;
        [local].into_iter().chain(online.iter().filter(move |node| *node != local)).map(String::as_str)
    }

    /// Carries out an operation on `node`. The inner error is the node's reason.
    pub(super) fn try_on(&self, node: &str, operation: FileOperation) -> Result<Result<FileResult, String>, Trouble> {
        let request = Request::Files { node: node.to_owned(), operation: Box::new(operation) };
        match ask(self.socket, &request, OPERATION_TIMEOUT)? {
            Reply::Files { result } => Ok(match *result {
                FileResult::Failed(reason) => Err(reason),
                result => Ok(result),
            }),
            other => Err(misplaced(&other)),
        }
    }

    pub(super) fn on(&self, node: &str, operation: FileOperation) -> Result<FileResult, Trouble> {
        self.try_on(node, operation)?.map_err(|reason| Trouble::new(Exit::Error, format!("{node}: {reason}")))
    }

    pub(super) fn running(&self, node: &str) -> Result<ConfigFiles, Trouble> {
        match self.on(node, FileOperation::Running)? {
            FileResult::Running(files) => Ok(files),
            _ => Err(unexpected(node)),
        }
    }

    /// Returns `files` with the local copies of the scripts and other files that they refer to. An older daemon has none.
    pub(super) fn with_referenced(&self, files: ConfigFiles) -> ConfigFiles {
        match self.on(&self.history.local, FileOperation::Attach(files.clone())) {
            Ok(FileResult::Running(files)) => files,
            _ => files,
        }
    }

    /// Checks `files` on every online node.
    pub(super) fn check(&self, files: &ConfigFiles) -> Result<Vec<(&str, FileCheck)>, Trouble> {
        let check = |node| match self.try_on(node, FileOperation::Check(files.clone()))? {
            Ok(FileResult::Checked(check)) => Ok((node, check)),
            Ok(_) => Err(unexpected(node)),
            Err(reason) => {
                Err(Trouble::new(Exit::Configuration, format!("{node} refuses the files:\n{}", reason.trim_end())))
            }
        };
        self.nodes().map(check).collect()
    }

    /// Returns the files of a version from the first node that has them.
    pub(super) fn fetch(&self, version: &ConfigVersion) -> Result<Option<ConfigFiles>, Trouble> {
        for node in self.nodes() {
            if let Ok(FileResult::Fetched { files, .. }) = self.try_on(node, FileOperation::Fetch(version.id))? {
                return Ok(Some(files));
            }
        }
        Ok(None)
    }
}

pub(super) fn unexpected(node: &str) -> Trouble {
    Trouble::new(
        Exit::Error,
        format!("hearthd on {node} sent an unexpected response; check that it is the same version"),
    )
}

/// Calls `attempt` until its inner result is `Ok`, or `within` has passed. Returns the last inner result.
pub(super) fn poll<T, E>(
    within: Duration,
    mut attempt: impl FnMut() -> Result<Result<T, E>, Trouble>,
) -> Result<Result<T, E>, Trouble> {
    let began = Instant::now();
    loop {
        let result = attempt()?;
        if result.is_ok() || began.elapsed() >= within {
            return Ok(result);
        }
        std::thread::sleep(POLL);
    }
}

/// Returns a random number that identifies a version or a key rotation. It has 53 bits, so that every JSON reader keeps it.
pub(super) fn random_id() -> Result<u64, Trouble> {
    let bytes = hearth_runtime::random_bytes().map_err(|error| Trouble::new(Exit::Error, error))?;
    Ok(u64::from_le_bytes(bytes) >> 11)
}
