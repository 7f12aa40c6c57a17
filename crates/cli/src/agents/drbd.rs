//! DRBD's `fence-peer` and `unfence-peer` handlers. The cluster state marks the nodes whose data is outdated, and a rule in
//! resources.crm prevents promotion there.
//!
//! Only one side of a cut link may continue. A handler succeeds only if one snapshot of the cluster state, agreed after the handler
//! began, shows the peer marked and this node unmarked. All nodes apply changes in the same order, so two handlers cannot both
//! see that. Handlers that run at once first take a lock, so that one of them succeeds and its node is never marked.

use super::{Answer, FAILED, NO_SUCH, node_named, set, status, usage};
use hearth_control::{AttributeOf, AttributeView, Status};
use std::path::Path;
use std::time::{Duration, Instant};

/// DRBD's exit code for "the peer's data is outdated", after which writes continue.
const OUTDATED: u8 = 4;
/// The value of the mark. A simulation assumes 1 of all that rules ask for, and would promote nobody.
const OLD: &str = "yes";
/// Interval between two queries of the daemon.
const LOOK: Duration = Duration::from_millis(100);
/// How long a daemon may leave the second handler without an answer.
const UNFENCING: Duration = Duration::from_secs(30);
/// How long another node's lock is respected: a handler that was killed never releases it.
const LOCK_TIMEOUT: Duration = Duration::from_secs(10);
/// DRBD 9 numbers the nodes of a resource from 0 to 31.
const NODE_IDS: u32 = 32;

type Failure = (String, u8);

/// The arguments of a handler, which DRBD passes in the environment. Nodes have the names of drbd.conf.
struct Call {
    resource: String,
    /// The peers that the call is about; may include this node.
    peers: Vec<String>,
    /// All nodes of the resource; empty with DRBD 8.4.
    nodes: Vec<String>,
    /// The nodes that DRBD 9 does not count as up to date.
    behind: Vec<String>,
}

impl Call {
    fn from_environment() -> Result<Call, Failure> {
        let variable = |name: &str| std::env::var(name).ok().filter(|value| !value.trim().is_empty());
        let node = |id: u32| variable(&format!("DRBD_NODE_ID_{id}"));
        let missing =
            |what: &str| usage(format!("this command is meant for `handlers` in drbd.conf; {what} is not set"));
        let resource = variable("DRBD_RESOURCE").ok_or_else(|| missing("DRBD_RESOURCE"))?;
        let nodes: Vec<String> = (0..NODE_IDS).filter_map(node).collect();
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
                .map_err(|_| usage(format!("UP_TO_DATE_NODES={mask} is not a hexadecimal number")))?,
            None => u64::MAX,
        };
        let behind = (0..NODE_IDS).filter(|id| up_to_date & (1 << id) == 0).filter_map(node).collect();
        Ok(Call { resource, peers, nodes, behind })
    }

    /// Returns the name of the attribute that marks a node's data as outdated.
    fn mark(&self) -> String {
        format!("drbd-old-{}", self.resource)
    }

    /// Returns the mark of `node`, whether agreed or still pending.
    fn mark_of<'a>(&self, status: &'a Status, node: &str) -> Option<&'a AttributeView> {
        let (of, name) = (AttributeOf::Node { node: node.to_owned() }, self.mark());
        status.attributes.iter().find(|view| view.of == of && view.name == name && view.value == OLD)
    }

    fn set_mark(&self, socket: &Path, node: &str, value: Option<&str>, limit: Duration) -> Result<(), Failure> {
        let of = AttributeOf::Node { node: node.to_owned() };
        patiently(limit, || set(socket, of.clone(), &self.mark(), value, Duration::ZERO))
    }

    fn lock_prefix(&self) -> String {
        format!("drbd-lock-{}@", self.resource)
    }

    /// Returns the locks on this resource, each with the node that has requested it.
    fn locks<'a>(&self, status: &'a Status) -> impl Iterator<Item = (&'a String, &'a AttributeView)> {
        let prefix = self.lock_prefix();
        status.attributes.iter().filter_map(move |view| match &view.of {
            AttributeOf::Run { node } if view.name.starts_with(&prefix) => Some((node, view)),
            _ => None,
        })
    }
}

/// Translates names of drbd.conf into those of the cluster, and leaves out nodes that are not in the cluster.
fn members(status: &Status, names: &[String]) -> Vec<String> {
    names.iter().filter_map(|name| Some(node_named(status, name)?.name.clone())).collect()
}

/// Marks the peer, and returns when the cluster has agreed. Until then the peer could be promoted and writes made here would be lost,
/// so DRBD suspends them (`fencing resource-and-stonith`), if need be until this node is fenced.
pub(super) fn fence_peer(socket: &Path) -> Answer {
    let call = Call::from_environment()?;
    let first = patiently(Duration::MAX, || status(socket))?;
    let local = &first.local;
    if let Some(stranger) = call.peers.iter().find(|peer| node_named(&first, peer).is_none()) {
        return Err((format!("DRBD's peer {stranger} is not a node of this cluster; writes stay suspended"), NO_SUCH));
    }
    if members(&first, &call.behind).contains(local) {
        return Err((
            format!("the data of {} on {local} is not up to date; writes stay suspended", call.resource),
            FAILED,
        ));
    }
    let mut peers = members(&first, &call.peers);
    peers.retain(|peer| peer != local);
    if peers.is_empty() {
        return Err(usage(format!("DRBD names no peer other than {local}")));
    }
    // DRBD 9 runs one handler for each lost connection, possibly at the same time.
    let lock = Lock {
        of: AttributeOf::Run { node: local.clone() },
        name: call.lock_prefix() + &peers.join(","),
        token: format!("{}-{}", first.wall_ms, std::process::id()),
    };
    let marked = lock.acquire(socket, &call).and_then(|()| mark_peers(socket, &call, &peers));
    // A lock that stays delays the next handler and nothing else.
    let _ = set(socket, lock.of, &lock.name, None, Duration::ZERO);
    marked?;
    Err((format!("{} will not be promoted before it has this node's data", peers.join(", ")), OUTDATED))
}

/// A node's request to be the only one that sets marks for a resource.
struct Lock {
    of: AttributeOf,
    name: String,
    /// Unique to this call, so that a cluster state that contains it cannot be stale.
    token: String,
}

impl Lock {
    /// Waits until the request is agreed and no other node has one. Of two nodes, the later one by name yields.
    fn acquire(&self, socket: &Path, call: &Call) -> Result<(), Failure> {
        let mut contended_since: Option<Instant> = None;
        loop {
            let status = unmarked_status(socket, call)?;
            let other = call.locks(&status).map(|(node, _)| node).filter(|node| **node != status.local).min();
            let other = other.filter(|_| contended_since.get_or_insert_with(Instant::now).elapsed() < LOCK_TIMEOUT);
            let is_agreed =
                call.locks(&status).any(|(_, view)| view.of == self.of && view.value == self.token && !view.waits);
            if is_agreed && other.is_none() {
                return Ok(());
            }
            let value = other.is_none_or(|other| status.local < *other).then_some(self.token.as_str());
            patiently(Duration::MAX, || set(socket, self.of.clone(), &self.name, value, Duration::ZERO))?;
            std::thread::sleep(LOOK);
        }
    }
}

/// Marks the peers and waits for agreement. Fails if this node is marked first.
fn mark_peers(socket: &Path, call: &Call, peers: &[String]) -> Result<(), Failure> {
    loop {
        for peer in peers {
            call.set_mark(socket, peer, Some(OLD), Duration::MAX)?;
        }
        let status = unmarked_status(socket, call)?;
        if peers.iter().all(|peer| call.mark_of(&status, peer).is_some_and(|mark| !mark.waits)) {
            return Ok(());
        }
        std::thread::sleep(LOOK);
    }
}

/// Returns the cluster's status, or fails if another node has marked this one.
fn unmarked_status(socket: &Path, call: &Call) -> Result<Status, Failure> {
    let status = patiently(Duration::MAX, || status(socket))?;
    if call.mark_of(&status, &status.local).is_none() {
        return Ok(status);
    }
    let (resource, local) = (&call.resource, &status.local);
    let why = format!(
        "another node has continued without {local}, so the data of {resource} here is outdated and writes stay suspended. \
         Make {local} secondary and reconnect it; the resynchronization removes the attribute {}",
        call.mark()
    );
    Err((why, FAILED))
}

/// Removes the marks of nodes that have the same data again. DRBD blocks meanwhile, so this gives up after a while: the agent of the
/// primary repeats the call.
pub(super) fn unfence_peer(socket: &Path) -> Answer {
    let call = Call::from_environment()?;
    let status = patiently(UNFENCING, || status(socket))?;
    let mut synchronized = members(&status, &call.peers);
    synchronized.retain(|peer| *peer != status.local);
    synchronized.push(status.local.clone());
    // Two outdated nodes that resynchronize with each other still lack the writes of a third one.
    let is_marked = |node: &String| call.mark_of(&status, node).is_some();
    if synchronized.iter().all(is_marked) && !members(&status, &call.nodes).iter().all(is_marked) {
        return Ok(String::new());
    }
    let behind = members(&status, &call.behind);
    for node in synchronized.iter().filter(|node| !behind.contains(node)) {
        call.set_mark(socket, node, None, UNFENCING)?;
    }
    Ok(String::new())
}

/// Asks again while no daemon answers: one that is busy, or just being replaced, must not leave DRBD or dlm without an answer
/// for ever.
pub(super) fn patiently<T>(limit: Duration, ask: impl Fn() -> Result<T, (String, u8)>) -> Result<T, (String, u8)> {
    let began = Instant::now();
    loop {
        match ask() {
            Err((_, code)) if code != NO_SUCH && began.elapsed() < limit => std::thread::sleep(LOOK),
            answer => return answer,
        }
    }
}
