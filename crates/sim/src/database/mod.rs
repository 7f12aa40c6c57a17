//! A replicated database and its clients. The servers behave as PostgreSQL does, and `driver` as `hearth-postgres`.
//!
//! A server is a primary while its resource is running in the kernel. A layout has at most one replicated resource.

mod driver;

use crate::check::Observation;
use crate::layout::ms;
use crate::queue::SimEvent;
use crate::rng::Rng;
use crate::site::Site;
use crate::world::Simulator;
use hearth_types::replication::DataStamp;
use hearth_types::{ResourceId, Timestamp};
use std::collections::BTreeMap;
use std::time::Duration;

/// The id of the replicated resource.
pub const DATABASE: &str = "replicated::postgresql::/db";

/// The interval at which the servers work.
const TICK_INTERVAL: Duration = ms(10);

/// A write of a client. It is identified by its primary and the time at which it was sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Write {
    /// The primary that received the write.
    pub node: usize,
    /// The real time at which the client sent the write.
    pub sent_at: Timestamp,
}

/// The data, the server and the driver on one host.
#[derive(Clone)]
pub struct Server {
    /// The durable writes, in order.
    pub log: Vec<Write>,
    /// The durable stamp.
    pub stamp: Option<DataStamp>,
    /// True if the data was last used by a primary, so that it needs a rewind before it can follow another one.
    was_primary: bool,
    /// The node that the running standby follows; `None` if no standby is running.
    pub upstream: Option<usize>,
    /// True if no replication reaches or leaves this host, although its heartbeats do.
    pub is_stalled: bool,
    /// On a primary: the replicas for which commits wait.
    wait_list: Vec<usize>,
    /// On a primary: a list that has been written, and the time at which the server will load it.
    next_wait_list: Option<(Vec<usize>, Timestamp)>,
    /// On a primary: the length of the log that each replica has confirmed.
    flushed: BTreeMap<usize, usize>,
    /// On a primary: the index of the first write whose client is still waiting.
    pub first_waiting: usize,
    pub(crate) driver: driver::Driver,
    rng: Rng,
}

impl Server {
    /// Returns a stopped server. The first data node has been a primary, and the others hold a copy of its empty database.
    pub(crate) fn new(is_first: bool, rng: Rng) -> Server {
        Server {
            log: Vec::new(),
            stamp: Some(DataStamp { lineage: 1, revision: u64::from(is_first), is_alone: is_first }),
            was_primary: is_first,
            upstream: None,
            is_stalled: false,
            wait_list: Vec::new(),
            next_wait_list: None,
            flushed: BTreeMap::new(),
            first_waiting: 0,
            driver: driver::Driver::default(),
            rng,
        }
    }

    /// Returns true if this server's log is a prefix of that of `other`.
    fn is_prefix_of(&self, other: &Server) -> bool {
        self.log.len().checked_sub(1).is_none_or(|last| other.log.get(last) == self.log.last())
    }
}

impl Site {
    /// Returns true if the server on `node` is running as a primary, whether or not it has been deposed.
    pub fn is_primary(&self, node: usize) -> bool {
        self.hosts[node].kernel.running.values().any(|active| active.spec.is_replicated())
    }

    /// Returns true if `replica` can open a connection to a running primary on `primary`.
    fn reaches_primary(&self, replica: usize, primary: usize) -> bool {
        let works = |node: usize| self.hosts[node].is_unfrozen() && !self.servers[node].is_stalled;
        self.is_primary(primary) && works(replica) && works(primary) && self.can_probe(replica, primary)
    }

    /// Returns true if the standby on `replica` is receiving the log of `primary`.
    pub fn is_streaming(&self, replica: usize, primary: usize) -> bool {
        self.servers[replica].upstream == Some(primary)
            && self.servers[replica].is_prefix_of(&self.servers[primary])
            && self.reaches_primary(replica, primary)
    }

    /// Ends the standby on `node`, if the layout has a database.
    pub(crate) fn stop_standby(&mut self, node: usize) {
        if let Some(server) = self.servers.get_mut(node) {
            server.upstream = None;
        }
    }

    /// Copies the running primary to `node`, as `hearth rebuild` does. Does nothing unless the driver is asking for that.
    pub(crate) fn rebuild_replica(&mut self, node: usize) {
        let Some(primary) = self.servers[node].driver.rebuild_source(&self.layout) else { return };
        if self.reaches_primary(node, primary) {
            self.copy_data(primary, node);
        }
    }

    fn copy_data(&mut self, from: usize, to: usize) {
        let (log, stamp) = (self.servers[from].log.clone(), self.servers[from].stamp);
        let server = &mut self.servers[to];
        server.stamp = stamp.map(|stamp| DataStamp { lineage: stamp.lineage, ..DataStamp::default() });
        (server.log, server.was_primary) = (log, false);
    }
}

impl Simulator {
    /// Lets every server and driver work, and schedules the next tick.
    pub(crate) fn tick_database(&mut self) {
        self.schedule(TICK_INTERVAL, SimEvent::DatabaseTick);
        for node in self.site.nodes() {
            if self.site.is_primary(node) && self.site.hosts[node].is_unfrozen() {
                self.replicate_from(node);
                self.serve_clients(node);
            }
            self.run_database_driver(node);
        }
    }

    /// Receives the confirmations for earlier writes, and then sends some more. A replica can thus have a write before its
    /// primary knows that.
    fn replicate_from(&mut self, primary: usize) {
        for replica in self.site.nodes() {
            if self.site.is_streaming(replica, primary) {
                let [from, to] = self.site.servers.get_disjoint_mut([primary, replica]).expect("two different nodes");
                from.flushed.insert(replica, to.log.len());
                let count = from.rng.index(12).saturating_sub(3);
                to.log.extend(from.log[to.log.len()..].iter().take(count));
            }
        }
    }

    /// Acknowledges the writes that every replica in the wait list has confirmed, and may receive a new one.
    fn serve_clients(&mut self, node: usize) {
        let (now, server) = (self.site.now, &mut self.site.servers[node]);
        if let Some((list, _)) = server.next_wait_list.take_if(|(_, at)| *at <= now) {
            server.wait_list = list;
        }
        if server.rng.chance(500) {
            server.log.push(Write { node, sent_at: now });
        }

        let flushed = server.wait_list.iter().map(|replica| server.flushed.get(replica).copied().unwrap_or(0));
        let end = flushed.min().unwrap_or(server.log.len()).max(server.first_waiting);
        for index in std::mem::replace(&mut server.first_waiting, end)..end {
            self.observe(&Observation::Acknowledged { node, index });
        }
    }
}

/// Returns true if `resource` is the replicated resource.
pub(crate) fn is_database(resource: &ResourceId) -> bool {
    resource.as_str() == DATABASE
}
