//! The owner's side: lists the connections, sends the changes, and destroys the sockets that a move leaves behind.

use super::datagram::{ConnectionEntry, Datagram};
use super::{AddressMap, MAX_CONNECTIONS};
use hearth_controller::AddressRole;
use hearth_net::Address;
use hearth_net::tcp::{TcpConnection, TcpSocketTable, connection_counters};
use hearth_types::Incarnation;
use std::collections::{BTreeSet, VecDeque};
use std::io;
use std::net::IpAddr;
use std::ops::Bound;
use std::time::{Duration, Instant};

/// The minimum time between two periodic listings of the TCP connections.
const LIST_INTERVAL: Duration = Duration::from_secs(1);
/// The time that pays for each unit of CPU time of a listing. Listing therefore uses 1 % of a CPU on average, however
/// many connections the node has.
const LIST_COST_FACTOR: u32 = 100;
/// The time that listings may borrow, so that a burst of new connections is listed without delay.
const MAX_LIST_DEBT: Duration = Duration::from_secs(10);
/// The shortest time between two lists, so that hundreds of addresses that move together cause few of them.
const LIST_PAUSE: Duration = Duration::from_millis(20);
/// The minimum time between two refreshes. A refresh resends the whole connection list for peers that have restarted or
/// lost a datagram. Long lists are refreshed less often.
const REFRESH_INTERVAL: Duration = Duration::from_secs(5);
const REFRESH_PER_CONNECTION: Duration = Duration::from_micros(500);
/// The number of refreshes after a change of the list or of the peers. The second one makes up for lost datagrams, and
/// for a peer that did not know the addresses yet.
const REFRESH_COUNT: u8 = 2;

pub(super) struct ConnectionPublisher {
    /// The addresses that this node holds.
    owned_ips: BTreeSet<IpAddr>,
    /// The addresses that this node has released since the last list.
    released_ips: BTreeSet<IpAddr>,
    /// The released addresses whose sockets will be destroyed once another node serves them.
    abandoned_ips: BTreeSet<IpAddr>,
    listed_connections: BTreeSet<TcpConnection>,
    /// The kernel's counters before the last list.
    counters: Option<[u64; 3]>,
    changes: VecDeque<ConnectionEntry>,
    /// The position at which the running refresh continues.
    refresh_cursor: Option<Bound<TcpConnection>>,
    remaining_refreshes: u8,
    live_peers: Vec<Incarnation>,
    listed_at: Instant,
    list_at: Instant,
    /// The time at which the CPU time of all listings so far is paid for.
    paid_at: Instant,
    refresh_at: Instant,
    send_at: Instant,
    /// The warnings that were logged. Each is logged once.
    warnings: BTreeSet<String>,
}

impl ConnectionPublisher {
    pub(super) fn new(now: Instant) -> ConnectionPublisher {
        let (owned_ips, released_ips, abandoned_ips, listed_connections, counters, changes, refresh_cursor, warnings) =
            Default::default();
        let (listed_at, list_at, refresh_at, send_at) = (now, now, now, now);
        ConnectionPublisher {
            owned_ips,
            released_ips,
            abandoned_ips,
            listed_connections,
            counters,
            changes,
            refresh_cursor,
            remaining_refreshes: 0,
            live_peers: Vec::new(),
            listed_at,
            list_at,
            paid_at: now,
            refresh_at,
            send_at,
            warnings,
        }
    }

    pub(super) fn set_addresses(&mut self, addresses: &AddressMap, now: Instant) {
        let held: BTreeSet<IpAddr> =
            addresses.iter().filter(|(_, address)| address.role.is_local_owner()).map(|(ip, _)| *ip).collect();
        self.released_ips.extend(self.owned_ips.difference(&held));
        self.released_ips.retain(|ip| !held.contains(ip) && addresses.contains_key(ip));
        self.abandoned_ips.retain(|ip| !held.contains(ip) && addresses.contains_key(ip));
        if held != self.owned_ips {
            self.counters = None;
        }
        self.owned_ips = held;

        let has_successor = |ip: &IpAddr| addresses[ip].role == AddressRole::Elsewhere;
        if !self.released_ips.is_empty() || self.abandoned_ips.iter().any(has_successor) {
            self.list_at = self.list_at.min(now.max(self.listed_at + LIST_PAUSE));
        }
        if self.owned_ips.is_empty() && self.released_ips.is_empty() {
            self.listed_connections.clear();
        }
    }

    /// Repeats the list if a peer has restarted or returned.
    pub(super) fn set_peers(&mut self, live_peers: Vec<Incarnation>) {
        if live_peers.iter().any(|peer| !self.live_peers.contains(peer)) {
            self.remaining_refreshes = REFRESH_COUNT;
        }
        self.live_peers = live_peers;
    }

    pub(super) fn next_deadline(&self) -> Option<Instant> {
        let is_sending = !self.changes.is_empty() || self.refresh_cursor.is_some();
        let is_idle = self.owned_ips.is_empty() && self.released_ips.is_empty() && self.abandoned_ips.is_empty();
        let list_at = (!is_idle).then_some(self.list_at);
        list_at.into_iter().chain(is_sending.then_some(self.send_at)).min()
    }

    /// Lists connections and starts a refresh if due. Returns the next datagram if at least `pause` has passed since
    /// the previous one.
    pub(super) fn next_datagram(&mut self, addresses: &AddressMap, pause: Duration) -> Option<Vec<u8>> {
        let started_at = Instant::now();
        if started_at >= self.list_at {
            let cpu_time_before = thread_cpu_time();
            if let Err(error) = self.list_connections() {
                self.warn_once(format!(
                    "waiting clients will not be reset, because TCP sockets cannot be listed: {error}"
                ));
            }
            let cpu_time = thread_cpu_time().saturating_sub(cpu_time_before);
            self.paid_at = self.paid_at.max(started_at) + cpu_time * LIST_COST_FACTOR;
            self.list_at = started_at + LIST_INTERVAL.max((self.paid_at - started_at).saturating_sub(MAX_LIST_DEBT));
            if let Err(error) = self.destroy_abandoned(addresses) {
                self.warn_once(format!(
                    "the connections to a virtual IP that has moved cannot be closed on this node: {error}"
                ));
            }
        }

        let now = Instant::now();
        self.start_refresh_if_due(now);
        if now < self.send_at {
            return None;
        }
        let datagram = self.fill_datagram()?;
        self.send_at = now + pause;
        Some(datagram)
    }

    fn start_refresh_if_due(&mut self, now: Instant) {
        let is_needed = self.remaining_refreshes > 0 && !self.listed_connections.is_empty();
        if is_needed && now >= self.refresh_at && self.refresh_cursor.is_none() {
            self.remaining_refreshes -= 1;
            self.refresh_cursor = Some(Bound::Unbounded);
            self.refresh_at = now + REFRESH_INTERVAL.max(REFRESH_PER_CONNECTION * self.listed_connections.len() as u32);
        }
    }

    /// Fills a datagram with changes, and then with the running refresh.
    fn fill_datagram(&mut self) -> Option<Vec<u8>> {
        let mut datagram = Datagram::new();
        while self.changes.front().is_some_and(|entry| datagram.push(*entry)) {
            self.changes.pop_front();
        }
        if let Some(from) = self.refresh_cursor.filter(|_| self.changes.is_empty()) {
            let first_unsent = self
                .listed_connections
                .range((from, Bound::Unbounded))
                .find(|connection| !datagram.push((**connection, true)));
            self.refresh_cursor = first_unsent.map(|connection| Bound::Included(*connection));
        }
        datagram.into_bytes()
    }

    /// Lists the connections, unless they cannot have changed or the previous changes are still being sent.
    fn list_connections(&mut self) -> io::Result<()> {
        let counters = connection_counters();
        let is_unchanged = counters.is_some() && counters == self.counters;
        let can_skip = self.owned_ips.is_empty() || is_unchanged || !self.changes.is_empty();
        if self.released_ips.is_empty() && can_skip {
            return Ok(());
        }

        let released = std::mem::take(&mut self.released_ips);
        self.abandoned_ips.extend(&released);
        let (mut current, mut is_truncated) = (Vec::new(), false);
        TcpSocketTable::open()?.list_connections(|connection| {
            // A client on this node needs no ACK, because its own socket is destroyed.
            if (self.owned_ips.contains(&connection.local) || released.contains(&connection.local))
                && connection.remote != connection.local
            {
                is_truncated |= current.len() >= MAX_CONNECTIONS;
                current.extend((!is_truncated).then_some(connection));
            }
        })?;

        if is_truncated {
            self.warn_once(format!(
                "only {MAX_CONNECTIONS} of this node's client connections will be reset after a failover"
            ));
        }
        (self.counters, self.listed_at) = (counters, Instant::now());
        self.queue_changes(BTreeSet::from_iter(current), &released);
        Ok(())
    }

    /// Queues the differences to the previous list, and the whole list of each `released` address.
    fn queue_changes(&mut self, mut current: BTreeSet<TcpConnection>, released: &BTreeSet<IpAddr>) {
        let is_released = |connection: &&TcpConnection| released.contains(&connection.local);
        self.changes.extend(current.difference(&self.listed_connections).map(|connection| (*connection, true)));
        // If a connection closed after its address was removed, the client was never notified and still needs an ACK.
        // Such a connection is therefore not reported as closed.
        self.changes.extend(
            self.listed_connections
                .difference(&current)
                .filter(|connection| !is_released(connection))
                .map(|connection| (*connection, false)),
        );
        self.changes.extend(self.listed_connections.iter().filter(is_released).map(|connection| (*connection, true)));
        self.changes.truncate(2 * MAX_CONNECTIONS);
        if !self.changes.is_empty() {
            self.remaining_refreshes = REFRESH_COUNT;
        }
        current.retain(|connection| !released.contains(&connection.local));
        self.listed_connections = current;
    }

    /// Destroys the local sockets of released addresses that another node now serves.
    ///
    /// This waits for the successor, because the kernel sends a reset that could make a client reconnect to a closed
    /// port, and because the connections survive if the address returns.
    fn destroy_abandoned(&mut self, addresses: &AddressMap) -> io::Result<()> {
        let has_successor =
            |ip: &IpAddr| addresses.get(ip).is_some_and(|address| address.role == AddressRole::Elsewhere);
        let mut moved: BTreeSet<IpAddr> = self.abandoned_ips.iter().copied().filter(has_successor).collect();
        if moved.is_empty() {
            return Ok(());
        }

        self.abandoned_ips.retain(|ip| !moved.contains(ip));
        // A real server of a load balancer still has the address on lo, and still serves these connections.
        for address in Address::read_all()? {
            moved.remove(&address.ip);
        }
        let count = TcpSocketTable::open()?.abort_connections(|connection| moved.contains(&connection.local))?;
        if count > 0 {
            tracing::info!("closed {count} local sockets of virtual IPs that have moved");
        }
        Ok(())
    }

    fn warn_once(&mut self, text: String) {
        if self.warnings.insert(text.clone()) {
            tracing::warn!("{text}");
        }
    }
}

fn thread_cpu_time() -> Duration {
    nix::time::ClockId::CLOCK_THREAD_CPUTIME_ID.now().map(Duration::from).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::super::datagram::decode_entries;
    use super::*;

    fn connections(ports: std::ops::Range<u16>) -> BTreeSet<TcpConnection> {
        let (local, remote) = ([10, 0, 0, 50].into(), [10, 0, 0, 7].into());
        ports.map(|remote_port| TcpConnection { local, local_port: 80, remote, remote_port }).collect()
    }

    /// Returns the clients' ports of the connections that are sent as open, and of those that are sent as closed.
    fn sent_ports(outgoing: &mut ConnectionPublisher) -> [Vec<u16>; 2] {
        let entries: Vec<ConnectionEntry> = std::iter::from_fn(|| outgoing.fill_datagram())
            .flat_map(|datagram| decode_entries(&datagram).unwrap())
            .collect();
        [true, false]
            .map(|state| entries.iter().filter(|entry| entry.1 == state).map(|entry| entry.0.remote_port).collect())
    }

    #[test]
    fn changes_are_sent_once_and_a_refresh_repeats_everything() {
        let (mut outgoing, none) = (ConnectionPublisher::new(Instant::now()), BTreeSet::new());
        outgoing.queue_changes(connections(0..1000), &none);
        assert_eq!(sent_ports(&mut outgoing), [(0..1000).collect(), vec![]]);
        outgoing.queue_changes(connections(2..1001), &none);
        assert_eq!(sent_ports(&mut outgoing), [vec![1000], vec![0, 1]]);
        outgoing.refresh_cursor = Some(Bound::Unbounded);
        assert_eq!(sent_ports(&mut outgoing), [(2..1001).collect(), vec![]]);
    }

    /// Harm: an idle owner sends its whole list for ever, or a restarted peer never receives it.
    #[test]
    fn an_unchanged_list_is_repeated_only_for_a_new_peer() {
        let mut now = Instant::now();
        let mut outgoing = ConnectionPublisher::new(now);
        let mut count_refreshes = |outgoing: &mut ConnectionPublisher| {
            let has_refresh = |_: &u32| {
                now += REFRESH_INTERVAL;
                outgoing.start_refresh_if_due(now);
                !sent_ports(outgoing)[0].is_empty()
            };
            (0..10).filter(has_refresh).count()
        };

        outgoing.set_peers(vec![Incarnation(1)]);
        outgoing.queue_changes(connections(0..10), &BTreeSet::new());
        assert_eq!(count_refreshes(&mut outgoing), 2);
        outgoing.set_peers(vec![Incarnation(1)]);
        outgoing.queue_changes(connections(0..10), &BTreeSet::new());
        assert_eq!(count_refreshes(&mut outgoing), 0);
        outgoing.set_peers(vec![Incarnation(2)]);
        assert_eq!(count_refreshes(&mut outgoing), 2);
    }

    /// Harm: a service that stops after its address has gone aborts its connections, and their clients are never reset.
    #[test]
    fn the_final_list_of_a_released_address_reports_no_connection_as_closed() {
        let mut outgoing = ConnectionPublisher::new(Instant::now());
        outgoing.queue_changes(connections(0..2), &BTreeSet::new());
        sent_ports(&mut outgoing);
        outgoing.queue_changes(connections(1..3), &[[10, 0, 0, 50].into()].into());
        assert_eq!(sent_ports(&mut outgoing), [vec![2, 0, 1], vec![]]);
        assert!(outgoing.listed_connections.is_empty());
    }
}
