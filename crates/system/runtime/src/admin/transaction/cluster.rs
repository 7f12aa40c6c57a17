//! Accesses the history and the configuration files of every node. All functions block.

use super::Transaction;
use crate::admin::deploy::NOT_RESPONDING;
use crate::admin::versions::edit::with_files;
use crate::admin::versions::variants::ClusterFiles;
use crate::config::files::LocalEnvironment;
use crate::config::setup::Directories;
use hearth_api::{
    ChangeError, ChangeErrorKind, ConfigFiles, FileCheck, FileOperation, FileResult, History, Reply, Request,
};
use hearth_config::{Config, Sources};
use hearth_types::{ConfigVersion, NodeName};
use std::cell::RefCell;
use std::time::{Duration, Instant};

/// The time limit for a query to the controller.
const QUERY_TIMEOUT: Duration = Duration::from_secs(30);
/// The time that this node may take to install a version, and the cluster to configure its resources.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(2);
/// The interval at which a condition is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A client for file operations, with the cluster's configuration history as it was when the client was opened.
pub(super) struct ClusterClient<'a> {
    pub(super) transaction: &'a Transaction,
    pub(super) history: History,
    /// The results of [`ClusterClient::parse_as`]. A review needs the same files several times.
    parsed: RefCell<Vec<(Sources, Option<Config>)>>,
}

impl ClusterClient<'_> {
    /// Reads the configuration history. If `for_change` is true, fails unless the cluster can commit a new version now.
    pub(super) fn open(transaction: &Transaction, for_change: bool) -> Result<ClusterClient<'_>, ChangeError> {
        match transaction.query_controller(Request::History { for_change }, QUERY_TIMEOUT)? {
            Reply::History { history } => {
                Ok(ClusterClient { transaction, history: *history, parsed: RefCell::default() })
            }
            other => Err(reply_error(other)),
        }
    }

    /// Opens a client for a change once the latest version has taken effect. A change that is based on older files would undo it.
    pub(super) fn open_settled(transaction: &Transaction) -> Result<ClusterClient<'_>, ChangeError> {
        let open = || {
            let deploy = transaction.deploy.clone();
            transaction.wait_for(async move { deploy.wait_for_installation().await })?;
            let client = ClusterClient::open(transaction, true)?;
            Ok(if client.history.is_in_effect { Ok(client) } else { Err(client) })
        };
        Ok(poll_until_ok(SETTLE_TIMEOUT, open)?.unwrap_or_else(|outdated| outdated))
    }

    /// Returns a client with the history as it is now.
    pub(super) fn reopen(&self) -> Result<ClusterClient<'_>, ChangeError> {
        ClusterClient::open(self.transaction, false)
    }

    /// Fails if a version has been committed since this client was opened.
    pub(super) fn require_latest(&self) -> Result<(), ChangeError> {
        if self.reopen()?.history.versions == self.history.versions { Ok(()) } else { Err(overtaken_error()) }
    }

    pub(super) fn directories(&self) -> &Directories {
        self.transaction.deploy.directories()
    }

    pub(super) fn environment(&self) -> LocalEnvironment {
        self.directories().environment(crate::config::host_names::Occasion::Reload)
    }

    /// Parses `files` as `node` would, but with the interfaces and programs of this node. Returns `None` if they have errors.
    pub(super) fn parse_as(&self, node: &str, files: &ConfigFiles) -> Option<Config> {
        let sources = with_files(&self.transaction.deploy.running_sources(), files);
        let (sources, mut parsed) = (Sources { nodeinfo: Some(node.to_owned()), ..sources }, self.parsed.borrow_mut());
        if let Some((_, config)) = parsed.iter().find(|(known, _)| *known == sources) {
            return config.clone();
        }
        let config = hearth_config::parse(&sources, &self.environment()).config;
        parsed.push((sources, config.clone()));
        config
    }

    /// Runs a file operation on `node`. The outer error means that this daemon is stopping. The inner
    /// error is the failure that `node` reported.
    pub(super) fn try_run_on(
        &self,
        node: &str,
        operation: FileOperation,
    ) -> Result<Result<FileResult, String>, ChangeError> {
        let (deploy, node) = (self.transaction.deploy.clone(), NodeName::new(node));
        Ok(match self.transaction.wait_for(async move { deploy.run_on_node(&node, operation).await })? {
            FileResult::Failed(reason) => Err(reason),
            result => Ok(result),
        })
    }

    pub(super) fn run_on(&self, node: &str, operation: FileOperation) -> Result<FileResult, ChangeError> {
        self.try_run_on(node, operation)?.map_err(|reason| ChangeError::failed(format!("{node}: {reason}")))
    }

    pub(super) fn running_files(&self, node: &str) -> Result<ConfigFiles, ChangeError> {
        match self.run_on(node, FileOperation::Running)? {
            FileResult::Running(files) => Ok(files),
            _ => Err(unexpected_response(node)),
        }
    }

    /// Returns the files that the online nodes are running, the local ones first, and what is known about the others.
    pub(super) fn current_files(&self) -> Result<ClusterFiles, ChangeError> {
        let running = self.history.online_nodes().map(|node| Ok((node.to_owned(), self.running_files(node)?)));
        let offline = self.history.offline.clone();
        let latest = self.history.versions.last().filter(|_| !offline.is_empty());
        let latest = latest.map(|version| self.fetch_version(version)).transpose()?.flatten();
        Ok(ClusterFiles { running: running.collect::<Result<_, ChangeError>>()?, offline, latest })
    }

    /// Returns true if two versions give each online node the same ha.cf, and this node the same resources.
    pub(super) fn is_same_version(&self, a: &ConfigFiles, b: &ConfigFiles) -> bool {
        a.for_node(&self.history.local) == b.for_node(&self.history.local)
            && self.history.online_nodes().all(|node| a.for_node(node).ha_cf == b.for_node(node).ha_cf)
    }

    pub(super) fn check_on(&self, node: &str, files: &ConfigFiles) -> Result<FileCheck, ChangeError> {
        match self.try_run_on(node, FileOperation::Check(files.clone()))? {
            Ok(FileResult::Checked(check)) => Ok(check),
            Ok(_) => Err(unexpected_response(node)),
            Err(reason) if reason == NOT_RESPONDING => Err(ChangeError::failed(format!("{node}: {reason}"))),
            Err(reason) => Err(ChangeError::refused(format!("{node} refuses the files:\n{}", reason.trim_end()))),
        }
    }

    /// Checks `files` on every online node.
    pub(super) fn check_files(&self, files: &ConfigFiles) -> Result<Vec<(String, FileCheck)>, ChangeError> {
        self.history.online_nodes().map(|node| Ok((node.to_owned(), self.check_on(node, files)?))).collect()
    }

    /// Returns the files of a version from the first node that has them.
    pub(super) fn fetch_version(&self, version: &ConfigVersion) -> Result<Option<ConfigFiles>, ChangeError> {
        for node in self.history.online_nodes() {
            if let Ok(FileResult::Fetched { files, .. }) = self.try_run_on(node, FileOperation::Fetch(version.id))? {
                return Ok(Some(files));
            }
        }
        Ok(None)
    }
}

/// Converts the controller's refusal or failure.
pub(super) fn reply_error(reply: Reply) -> ChangeError {
    let (kind, text, help) = match reply {
        Reply::Refused { reason, help, quorum: true } => {
            (ChangeErrorKind::NoQuorum, format!("refused: {reason}"), help)
        }
        Reply::Refused { reason, help, .. } => (ChangeErrorKind::Failed, format!("refused: {reason}"), help),
        Reply::Failed { reason, help } => (ChangeErrorKind::Failed, format!("failed: {reason}"), help),
        _ => return unexpected_response("this node"),
    };
    ChangeError { kind, text, help: Vec::from_iter(help) }
}

pub(super) fn overtaken_error() -> ChangeError {
    ChangeError::new(ChangeErrorKind::Overtaken, "another change was applied meanwhile, so this one was not")
        .help("see `hearth history`; the replaced files are in /var/lib/hearth/versions/replaced")
}

pub(super) fn unexpected_response(node: &str) -> ChangeError {
    ChangeError::failed(format!("hearthd on {node} sent an unexpected response; check that it is the same version"))
}

/// Calls `attempt` until its inner result is `Ok`, or `timeout` has passed. Returns the last inner result.
///
/// # Errors
/// An attempt has failed with its outer error.
pub fn poll_until_ok<T, E, F>(
    timeout: Duration,
    mut attempt: impl FnMut() -> Result<Result<T, E>, F>,
) -> Result<Result<T, E>, F> {
    let started = Instant::now();
    loop {
        let result = attempt()?;
        if result.is_ok() || started.elapsed() >= timeout {
            return Ok(result);
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}
