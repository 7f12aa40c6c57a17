//! DRBD's `fence-peer` and `unfence-peer` handlers. The cluster state marks the nodes whose data is outdated, and a rule in
//! resources.crm prevents promotion there.
//!
//! When the replication link is cut, only one side may continue writing. A handler succeeds only if it sees a cluster
//! state in which the peer is marked as outdated and this node is not. That state must have been committed after the
//! handler started. All nodes apply changes in the same order, so the handlers on two nodes cannot both succeed.
//!
//! Concurrent handlers first take a lock. This ensures that one of them succeeds, and that its node is never marked.

use super::{
    EXIT_FAILED, EXIT_NO_SUCH_OBJECT, ToolError, ToolResult, fetch_status, find_node_by_name, set_attribute,
    usage_error,
};
use hearth_api::{AttributeScope, AttributeView, Status};
use std::path::Path;
use std::time::{Duration, Instant};

/// DRBD's exit code for "the peer's data is outdated", after which writes continue.
const EXIT_PEER_OUTDATED: u8 = 4;
/// The value of the attribute that marks a node as outdated. It is not 1, because a simulation assumes 1 for every
/// attribute that a rule tests, and would then promote no node.
const OUTDATED_MARK: &str = "yes";
/// Interval between two queries of the daemon.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The time for which the `unfence-peer` handler retries while the daemon does not respond.
const UNFENCE_TIMEOUT: Duration = Duration::from_secs(30);
/// The time after which another node's lock is ignored. The limit is needed because a killed handler never releases its
/// lock.
const LOCK_TIMEOUT: Duration = Duration::from_secs(10);
/// DRBD 9 numbers the nodes of a resource from 0 to 31.
const MAX_NODE_IDS: u32 = 32;

/// The arguments of a handler, which DRBD passes in the environment. Node names are those in drbd.conf.
struct HandlerArgs {
    resource: String,
    /// The peers that the call is about; may include this node.
    peers: Vec<String>,
    /// All nodes of the resource; empty with DRBD 8.4.
    nodes: Vec<String>,
    /// The nodes that DRBD 9 does not count as up to date.
    outdated_nodes: Vec<String>,
}

impl HandlerArgs {
    fn from_environment() -> Result<HandlerArgs, ToolError> {
        let variable = |name: &str| std::env::var(name).ok().filter(|value| !value.trim().is_empty());
        let node = |id: u32| variable(&format!("DRBD_NODE_ID_{id}"));
        let missing =
            |name: &str| usage_error(format!("this command is meant for `handlers` in drbd.conf; {name} is not set"));

        let resource = variable("DRBD_RESOURCE").ok_or_else(|| missing("DRBD_RESOURCE"))?;
        let nodes: Vec<String> = (0..MAX_NODE_IDS).filter_map(node).collect();
        let peers = match (variable("DRBD_PEER_NODE_ID"), variable("DRBD_PEER").or_else(|| variable("DRBD_PEERS"))) {
            (Some(id), _) if !nodes.is_empty() => {
                vec![id.parse().ok().and_then(node).ok_or_else(|| missing(&format!("DRBD_NODE_ID_{id}")))?]
            }
            (_, Some(names)) => names.split_whitespace().map(str::to_owned).collect(),
            // `drbdadm unfence-peer RESOURCE` of DRBD 9, as its OCF agent calls it, names no peer.
            _ if !nodes.is_empty() => nodes.clone(),
            _ => return Err(missing("DRBD_PEER (DRBD 8.4) or DRBD_NODE_ID_n (DRBD 9)")),
        };

        let up_to_date = match variable("UP_TO_DATE_NODES") {
            Some(mask) => u64::from_str_radix(mask.trim_start_matches("0x"), 16)
                .map_err(|_| usage_error(format!("UP_TO_DATE_NODES={mask} is not a hexadecimal number")))?,
            None => u64::MAX,
        };
        let outdated_nodes = (0..MAX_NODE_IDS).filter(|id| up_to_date & (1 << id) == 0).filter_map(node).collect();
        Ok(HandlerArgs { resource, peers, nodes, outdated_nodes })
    }

    /// Returns the name of the attribute that marks a node's data as outdated.
    fn outdated_attribute_name(&self) -> String {
        format!("drbd-old-{}", self.resource)
    }

    /// Returns the attribute that marks `node` as outdated, whether it is committed or still pending.
    fn find_outdated_mark<'a>(&self, status: &'a Status, node: &str) -> Option<&'a AttributeView> {
        let (scope, name) = (AttributeScope::Node { node: node.to_owned() }, self.outdated_attribute_name());
        status.attributes.iter().find(|view| view.of == scope && view.name == name && view.value == OUTDATED_MARK)
    }

    fn set_outdated_mark(
        &self,
        socket: &Path,
        node: &str,
        value: Option<&str>,
        timeout: Duration,
    ) -> Result<(), ToolError> {
        let scope = AttributeScope::Node { node: node.to_owned() };
        with_retries(timeout, || {
            set_attribute(socket, scope.clone(), &self.outdated_attribute_name(), value, Duration::ZERO)
        })
    }

    fn lock_prefix(&self) -> String {
        format!("drbd-lock-{}@", self.resource)
    }

    /// Returns the locks on this resource, each with the node that has requested it.
    fn locks<'a>(&self, status: &'a Status) -> impl Iterator<Item = (&'a String, &'a AttributeView)> {
        let prefix = self.lock_prefix();
        status.attributes.iter().filter_map(move |view| match &view.of {
            AttributeScope::Run { node } if view.name.starts_with(&prefix) => Some((node, view)),
            _ => None,
        })
    }
}

/// Translates node names from drbd.conf into the cluster's names, and omits nodes that are not in the cluster.
fn to_cluster_node_names(status: &Status, names: &[String]) -> Vec<String> {
    names.iter().filter_map(|name| Some(find_node_by_name(status, name)?.name.clone())).collect()
}

/// Marks the peer as outdated, and returns once the cluster has committed the mark. Until then the peer could be
/// promoted, and writes made on this node would be lost. DRBD therefore suspends writes (`fencing
/// resource-and-stonith`), if necessary until this node is fenced.
pub(super) fn fence_peer(socket: &Path) -> ToolResult {
    let args = HandlerArgs::from_environment()?;
    let initial_status = with_retries(Duration::MAX, || fetch_status(socket))?;
    let local = &initial_status.local;

    if let Some(unknown_peer) = args.peers.iter().find(|peer| find_node_by_name(&initial_status, peer).is_none()) {
        return Err(ToolError::new(
            format!("DRBD's peer {unknown_peer} is not a node of this cluster; writes stay suspended"),
            EXIT_NO_SUCH_OBJECT,
        ));
    }
    if to_cluster_node_names(&initial_status, &args.outdated_nodes).contains(local) {
        return Err(ToolError::new(
            format!("the data of {} on {local} is not up to date; writes stay suspended", args.resource),
            EXIT_FAILED,
        ));
    }

    let mut peers = to_cluster_node_names(&initial_status, &args.peers);
    peers.retain(|peer| peer != local);
    if peers.is_empty() {
        return Err(usage_error(format!("DRBD names no peer other than {local}")));
    }

    // DRBD 9 runs one handler for each lost connection, possibly at the same time.
    let lock = FencePeerLock {
        scope: AttributeScope::Run { node: local.clone() },
        name: args.lock_prefix() + &peers.join(","),
        token: format!("{}-{}", initial_status.wall_ms, std::process::id()),
    };
    let result = lock.acquire(socket, &args).and_then(|()| mark_peers_outdated(socket, &args, &peers));
    // Ignore errors: a lock that is not released only delays the next handler.
    let _ = set_attribute(socket, lock.scope, &lock.name, None, Duration::ZERO);
    result?;
    Err(ToolError::new(
        format!("{} will not be promoted before it has this node's data", peers.join(", ")),
        EXIT_PEER_OUTDATED,
    ))
}

/// A node's request for the exclusive right to set the marks of a resource.
struct FencePeerLock {
    scope: AttributeScope,
    name: String,
    /// A value that is unique to this handler call. A cluster state that contains the token must be newer than the
    /// start of the call.
    token: String,
}

impl FencePeerLock {
    /// Waits until this node's lock request is committed and no other node holds or requests the lock. If two nodes
    /// compete, the node whose name sorts later withdraws its request.
    fn acquire(&self, socket: &Path, args: &HandlerArgs) -> Result<(), ToolError> {
        let mut contended_since: Option<Instant> = None;
        loop {
            let status = fetch_status_unless_outdated(socket, args)?;
            let competitor = args.locks(&status).map(|(node, _)| node).filter(|node| **node != status.local).min();
            let competitor =
                competitor.filter(|_| contended_since.get_or_insert_with(Instant::now).elapsed() < LOCK_TIMEOUT);

            let is_agreed = args
                .locks(&status)
                .any(|(_, view)| view.of == self.scope && view.value == self.token && !view.is_pending);
            if is_agreed && competitor.is_none() {
                return Ok(());
            }

            let value = competitor.is_none_or(|competitor| status.local < *competitor).then_some(self.token.as_str());
            with_retries(Duration::MAX, || {
                set_attribute(socket, self.scope.clone(), &self.name, value, Duration::ZERO)
            })?;
            std::thread::sleep(POLL_INTERVAL);
        }
    }
}

/// Marks the peers, and waits until the marks are committed. Fails if this node is marked first.
fn mark_peers_outdated(socket: &Path, args: &HandlerArgs, peers: &[String]) -> Result<(), ToolError> {
    loop {
        for peer in peers {
            args.set_outdated_mark(socket, peer, Some(OUTDATED_MARK), Duration::MAX)?;
        }

        let status = fetch_status_unless_outdated(socket, args)?;
        if peers.iter().all(|peer| args.find_outdated_mark(&status, peer).is_some_and(|mark| !mark.is_pending)) {
            return Ok(());
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Returns the cluster status. Fails if another node has marked this node's data as outdated.
fn fetch_status_unless_outdated(socket: &Path, args: &HandlerArgs) -> Result<Status, ToolError> {
    let status = with_retries(Duration::MAX, || fetch_status(socket))?;
    if args.find_outdated_mark(&status, &status.local).is_none() {
        return Ok(status);
    }

    let (resource, local) = (&args.resource, &status.local);
    let reason = format!(
        "another node has continued without {local}, so the data of {resource} here is outdated and writes stay suspended. \
         Make {local} secondary and reconnect it; the resynchronization removes the attribute {}",
        args.outdated_attribute_name()
    );
    Err(ToolError::new(reason, EXIT_FAILED))
}

/// Removes the marks of nodes that are synchronized again. DRBD blocks during the call, so this handler gives up after
/// a timeout. The agent on the primary then repeats the call.
pub(super) fn unfence_peer(socket: &Path) -> ToolResult {
    let args = HandlerArgs::from_environment()?;
    let status = with_retries(UNFENCE_TIMEOUT, || fetch_status(socket))?;
    let mut synchronized = to_cluster_node_names(&status, &args.peers);
    synchronized.retain(|peer| *peer != status.local);
    synchronized.push(status.local.clone());

    // Two outdated nodes that resynchronize with each other still lack the writes of a third one.
    let is_marked = |node: &String| args.find_outdated_mark(&status, node).is_some();
    if synchronized.iter().all(is_marked) && !to_cluster_node_names(&status, &args.nodes).iter().all(is_marked) {
        return Ok(String::new());
    }

    let outdated = to_cluster_node_names(&status, &args.outdated_nodes);
    for node in synchronized.iter().filter(|node| !outdated.contains(node)) {
        args.set_outdated_mark(socket, node, None, UNFENCE_TIMEOUT)?;
    }
    Ok(String::new())
}

/// Repeats `attempt` until it succeeds, the daemon refuses it, or `timeout` has passed. A daemon that is busy or
/// restarting must not leave DRBD or dlm without a result forever.
pub(super) fn with_retries<T>(timeout: Duration, attempt: impl Fn() -> Result<T, ToolError>) -> Result<T, ToolError> {
    let started = Instant::now();
    loop {
        match attempt() {
            Err(error) if error.exit_code != EXIT_NO_SUCH_OBJECT && started.elapsed() < timeout => {
                std::thread::sleep(POLL_INTERVAL)
            }
            result => return result,
        }
    }
}
