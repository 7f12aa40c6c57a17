//! Passes the requests of clients to the controller, and its replies back.

use super::{
    CLIENT_TIMEOUT, MAX_CLIENTS, MAX_PENDING_AUTH, MAX_QUEUED_REPLIES, MAX_WATCHERS, SHUTDOWN_TIMEOUT,
    fill_in_wall_times,
};
use crate::admin::host_facts::HostWatcher;
use crate::messages::LoopSender;
use crate::persistence::outages::OutageStore;
use hearth_api::{Reply, Request};
use hearth_controller::Input;
use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;
use tokio::sync::{Semaphore, mpsc};

/// A reply, and whether more replies to the same request will follow.
type QueuedReply = (Box<Reply>, bool);

/// The state shared by all connections to the control socket, including the requests that are waiting for a reply.
#[derive(Clone)]
pub(crate) struct ControlClients {
    /// The reply queue of each pending request, by token.
    pub(super) pending_requests: Arc<Mutex<BTreeMap<u64, mpsc::Sender<QueuedReply>>>>,
    pub(super) last_token: Arc<AtomicU64>,
    pub(super) request_timeout: Duration,
    /// The semaphore that limits the number of connected clients.
    pub(super) client_permits: Arc<Semaphore>,
    /// The semaphore from which each client takes a permit while it is waiting for a reply.
    pub(super) request_permits: Arc<Semaphore>,
    /// The semaphore that limits the number of clients that stream changes.
    pub(super) watcher_permits: Arc<Semaphore>,
    /// The semaphore that limits the number of concurrent user group lookups.
    pub(super) auth_permits: Arc<Semaphore>,
    /// The stored outage history.
    pub(crate) outages: Arc<OutageStore>,
    /// The source of the facts about the host, which are refreshed for each status.
    pub(super) host: Option<Arc<HostWatcher>>,
    /// The service that compares the shared files before a planned move.
    pub(crate) deploy: Arc<OnceLock<crate::admin::deploy::DeployService>>,
    /// The path and inode of the socket. A clean shutdown removes the socket, so a leftover socket means that the
    /// daemon died.
    pub(super) socket: Arc<OnceLock<(PathBuf, u64)>>,
    /// The commit that this daemon was built from, if known.
    pub(super) commit: Option<&'static str>,
}

impl Default for ControlClients {
    fn default() -> ControlClients {
        let permits = |count| Arc::new(Semaphore::new(count));
        ControlClients {
            pending_requests: Arc::default(),
            last_token: Arc::default(),
            request_timeout: CLIENT_TIMEOUT,
            client_permits: permits(MAX_CLIENTS),
            request_permits: permits(MAX_CLIENTS),
            watcher_permits: permits(MAX_WATCHERS),
            auth_permits: permits(MAX_PENDING_AUTH),
            outages: Arc::default(),
            host: None,
            deploy: Arc::default(),
            socket: Arc::default(),
            commit: None,
        }
    }
}

impl ControlClients {
    /// Creates an empty set of clients. Every status that they receive names `commit`.
    pub(crate) fn new(commit: Option<&'static str>, host: Arc<HostWatcher>) -> ControlClients {
        ControlClients { commit, host: Some(host), ..ControlClients::default() }
    }

    /// Returns the time at which a group was last running on this node, in milliseconds since 1970.
    pub(crate) fn last_ran_ms(&self, group: &str) -> Option<u64> {
        self.outages.last_ran_ms(group)
    }

    /// Queues a reply for the client that sent the request `token`, after filling in wall times.
    ///
    /// The request is dropped if this is its last reply, or if the client's queue is full.
    pub(crate) fn send_reply(&self, token: u64, mut reply: Box<Reply>, has_more: bool) {
        fill_in_wall_times(&mut reply);
        if let Reply::Status { status } = &mut *reply {
            status.commit = self.commit.map(str::to_owned);
        }

        let mut pending = self.pending_requests.lock().unwrap_or_else(PoisonError::into_inner);
        let sent = pending.get(&token).is_some_and(|client| client.try_send((reply, has_more)).is_ok());
        if !sent || !has_more {
            pending.remove(&token);
        }
    }

    /// Removes the socket, ends all pending requests, and waits briefly for clients to read their last replies.
    pub(crate) async fn shut_down(&self) {
        if let Some((path, inode)) = self.socket.get() {
            // The next daemon may already have created its own socket here. If the removal fails, that daemon replaces
            // the file.
            let is_ours = std::fs::metadata(path).is_ok_and(|metadata| metadata.ino() == *inode);
            let _ = if is_ours { std::fs::remove_file(path) } else { Ok(()) };
        }

        self.pending_requests.lock().unwrap_or_else(PoisonError::into_inner).clear();
        // Wait until all clients have read their replies. Clients that take longer than the timeout lose them.
        let _ = tokio::time::timeout(SHUTDOWN_TIMEOUT, self.request_permits.acquire_many(MAX_CLIENTS as u32)).await;
    }

    /// Sends a request to the controller on behalf of the user `by`. Returns `None` if there is no reply within `timeout`.
    pub(crate) async fn query_controller(
        &self,
        to_loop: &LoopSender,
        request: Request,
        by: String,
        timeout: Duration,
    ) -> Option<Reply> {
        let (token, mut replies) = self.register_request();
        to_loop.send_input(Input::Request { token, request, by });
        let response = tokio::time::timeout(timeout, replies.recv()).await;
        self.unregister_request(token);
        if response.is_err() {
            to_loop.send_input(Input::ClientDisconnected { token });
        }
        Some(*response.ok()??.0)
    }

    /// Allocates a token for a new request, and returns it with the queue on which the replies will arrive.
    pub(super) fn register_request(&self) -> (u64, mpsc::Receiver<QueuedReply>) {
        let token = self.last_token.fetch_add(1, Ordering::Relaxed) + 1;
        let (sender, receiver) = mpsc::channel(MAX_QUEUED_REPLIES);
        self.pending_requests.lock().unwrap_or_else(PoisonError::into_inner).insert(token, sender);
        (token, receiver)
    }

    pub(super) fn unregister_request(&self, token: u64) {
        self.pending_requests.lock().unwrap_or_else(PoisonError::into_inner).remove(&token);
    }
}
