//! The standby's side: stores the owner's connections, and sends their clients ACKs once it serves the address itself.

use super::datagram::ConnectionEntry;
use super::{AddressMap, MAX_CONNECTIONS};
use crate::messages::LoopSender;
use hearth_controller::{AddressReport, AddressRole, Input};
use hearth_net::tcp::{AckReceiver, AckSender, TcpConnection};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::IpAddr;
use std::time::{Duration, Instant};

/// The pause before each round of ACKs. The first pause lets the address announcement go out first. Linux responds to
/// one such ACK per connection in 500 ms. The later rounds are for routes that converge slowly.
const ROUND_DELAYS: [Duration; 5] = [
    Duration::from_millis(20),
    Duration::from_millis(550),
    Duration::from_millis(1500),
    Duration::from_secs(3),
    Duration::from_secs(10),
];
/// How long the connections are kept after the last round, in case a provider moves the address only then.
const CONNECTION_RETENTION: Duration = Duration::from_secs(600);
/// The number of ACKs in a batch. It limits the rate to 20,000 connections a second, so that the clients do not all
/// reconnect at the same moment.
const ACK_BATCH_SIZE: usize = 100;
const BATCH_PAUSE: Duration = Duration::from_millis(5);
/// How long responses are read after a batch. The kernel holds packets for up to three seconds while it resolves a
/// neighbour.
const RESPONSE_TIMEOUT: Duration = Duration::from_millis(3500);
/// The maximum number of TCP segments that are read in each pause.
const MAX_SEGMENTS_PER_READ: usize = 2000;
/// The age at which a stored connection expires: three times the longest refresh period. A connection expires only
/// while the owner keeps reporting other connections.
const CONNECTION_EXPIRY: Duration = Duration::from_secs(200);
const EXPIRY_INTERVAL: Duration = Duration::from_secs(10);

/// The progress of resetting the clients of one virtual IP.
struct ClientReset {
    connections: BTreeSet<TcpConnection>,
    /// The connections that remain in this round.
    queue: VecDeque<TcpConnection>,
    /// The index of the next round.
    round: usize,
    round_at: Instant,
    /// The connections whose clients have not answered.
    unanswered: BTreeSet<TcpConnection>,
    /// The numbers of connections and of responses that have been reported to the timeline.
    reported_counts: (usize, usize),
}

impl ClientReset {
    fn restart_rounds(&mut self, now: Instant) {
        self.round_at = if self.round == 0 { self.round_at } else { now + ROUND_DELAYS[0] };
        self.round = 0;
    }

    /// Returns the number of clients that have responded since the last report, and the number that have not responded.
    /// Returns `None` while further responses are expected, or if nothing has changed.
    fn take_result(&mut self, is_listening: bool) -> Option<(usize, usize)> {
        let totals = (self.connections.len(), self.connections.len() - self.unanswered.len());
        let is_over = self.round >= ROUND_DELAYS.len() && self.queue.is_empty() && !is_listening;
        // The first round may begin before the last list has arrived.
        let is_complete = self.round > 1 && self.unanswered.is_empty();
        if totals == self.reported_counts || !(is_over || is_complete) {
            return None;
        }

        let previous = std::mem::replace(&mut self.reported_counts, totals);
        Some((totals.1 - previous.1, self.unanswered.len()))
    }
}

#[derive(Default)]
pub(super) struct ClientResetter {
    /// The connections of other nodes, by virtual IP, each with the time at which it was last mentioned.
    peer_connections: BTreeMap<IpAddr, BTreeMap<TcpConnection, Instant>>,
    resets: BTreeMap<IpAddr, ClientReset>,
    expire_at: Option<Instant>,
    batch_at: Option<Instant>,
    /// The open receivers, by whether they are for IPv4, each with the time at which it is closed.
    receivers: BTreeMap<bool, (AckReceiver, Instant)>,
    /// The number of stored connections that was last logged.
    logged_count: usize,
}

impl ClientResetter {
    pub(super) fn set_addresses(&mut self, addresses: &AddressMap, now: Instant) {
        self.peer_connections.retain(|ip, _| addresses.contains_key(ip));
        self.resets.retain(|ip, _| addresses.get(ip).is_some_and(|address| address.role.is_local_owner()));
        for (ip, _) in addresses.iter().filter(|(_, address)| address.role == AddressRole::Serving) {
            for connection in self.peer_connections.remove(ip).unwrap_or_default().into_keys() {
                self.schedule_acks(connection, now);
            }
        }
    }

    pub(super) fn repeat_acks(&mut self, ip: IpAddr, now: Instant) {
        self.resets.get_mut(&ip).into_iter().for_each(|reset| reset.restart_rounds(now));
    }

    pub(super) fn receive_entries(&mut self, entries: &[ConnectionEntry], addresses: &AddressMap, now: Instant) {
        // Entries expire only when a list arrives, which shows that the owner is alive. They must survive the owner's
        // death, because a failover may wait indefinitely for fencing or for an operator.
        if now >= *self.expire_at.get_or_insert(now) {
            for (connection, _) in entries.chunk_by(|a, b| a.0.local == b.0.local).map(|section| section[0]) {
                let stored = self.peer_connections.get_mut(&connection.local);
                stored
                    .into_iter()
                    .for_each(|connections| connections.retain(|_, seen_at| now - *seen_at < CONNECTION_EXPIRY));
            }
            self.expire_at = Some(now + EXPIRY_INTERVAL);
        }

        let mut stored: usize = self.peer_connections.values().map(BTreeMap::len).sum();
        let mut scheduled: usize = self.resets.values().map(|reset| reset.connections.len()).sum();
        for &(connection, is_open) in entries {
            let Some(address) = addresses.get(&connection.local) else { continue };
            if address.role == AddressRole::Serving {
                // This node already serves the address, so the list comes from the previous owner or from the losing
                // side of a split-brain.
                if is_open && scheduled < MAX_CONNECTIONS {
                    scheduled += usize::from(self.schedule_acks(connection, now));
                }
                continue;
            }

            let connections = self.peer_connections.entry(connection.local).or_default();
            stored -= usize::from(connections.remove(&connection).is_some());
            if is_open && stored < MAX_CONNECTIONS {
                connections.insert(connection, now);
                stored += 1;
            }
        }

        if std::mem::replace(&mut self.logged_count, stored) != stored {
            tracing::debug!("storing {stored} client connections of other nodes");
        }
    }

    /// Schedules ACKs for a connection. Returns false if the connection is already being reset.
    fn schedule_acks(&mut self, connection: TcpConnection, now: Instant) -> bool {
        let reset = self.resets.entry(connection.local).or_insert_with(|| ClientReset {
            connections: BTreeSet::new(),
            queue: VecDeque::new(),
            round: 0,
            round_at: now + ROUND_DELAYS[0],
            unanswered: BTreeSet::new(),
            reported_counts: (0, 0),
        });

        let is_new = reset.connections.insert(connection);
        reset.unanswered.extend(is_new.then_some(connection));
        if is_new && reset.round > 0 {
            reset.queue.push_back(connection);
            (reset.round, reset.round_at) = (1, reset.round_at.min(now + ROUND_DELAYS[1]));
        }
        is_new
    }

    pub(super) fn next_deadline(&self) -> Option<Instant> {
        let due = |reset: &ClientReset| if reset.queue.is_empty() { Some(reset.round_at) } else { self.batch_at };
        let read_at = self.batch_at.filter(|_| !self.receivers.is_empty());
        self.resets.values().filter_map(due).chain(read_at).min()
    }

    /// Reads the clients' responses, and reports the resets that have ended. A connection counts as reset only if its
    /// client has responded.
    pub(super) fn count_responses(&mut self, addresses: &AddressMap, to_loop: &LoopSender, now: Instant) {
        for (receiver, _) in self.receivers.values() {
            receiver.receive(MAX_SEGMENTS_PER_READ, |connection| {
                if let Some(reset) = self.resets.get_mut(&connection.local) {
                    reset.unanswered.remove(&connection);
                }
            });
        }

        let is_waiting = self.resets.values().any(|reset| !reset.unanswered.is_empty());
        self.receivers.retain(|_, (_, close_at)| is_waiting && now < *close_at);
        for (ip, reset) in &mut self.resets {
            if let Some((count, unanswered)) = reset.take_result(self.receivers.contains_key(&ip.is_ipv4())) {
                let resource = addresses[ip].id.clone();
                to_loop.send_input(Input::Address(AddressReport::ClientsReset { resource, count, unanswered }));
            }
        }
    }

    /// Starts the rounds of ACKs that are due, and sends one batch of ACKs.
    pub(super) fn send_acks(&mut self, addresses: &AddressMap, now: Instant) {
        self.resets.retain(|_, reset| reset.round < ROUND_DELAYS.len() || now < reset.round_at);
        for reset in self.resets.values_mut().filter(|reset| reset.queue.is_empty() && now >= reset.round_at) {
            reset.queue = reset.connections.iter().copied().collect();
            reset.round += 1;
            reset.round_at = now + ROUND_DELAYS.get(reset.round).copied().unwrap_or(CONNECTION_RETENTION);
        }

        if self.batch_at.is_some_and(|at| now < at) {
            return;
        }
        self.batch_at = Some(now + BATCH_PAUSE);

        let mut waiting: Vec<_> = self.resets.iter_mut().filter(|(_, reset)| !reset.queue.is_empty()).collect();
        waiting.sort_by_key(|(_, reset)| reset.round);
        let mut budget = ACK_BATCH_SIZE;
        for (ip, reset) in waiting {
            if budget == 0 {
                break;
            }

            let (count, sequence) = (budget.min(reset.queue.len()), (reset.round as u32) << 29);
            budget -= count;
            if !reset.unanswered.is_empty() {
                // Without a receiver, the connections are reported as unconfirmed.
                let open = self.receivers.remove(&ip.is_ipv4()).map(|(receiver, _)| receiver);
                let receiver = open.or_else(|| AckReceiver::open(ip.is_ipv4()).ok());
                self.receivers.extend(receiver.map(|receiver| (ip.is_ipv4(), (receiver, now + RESPONSE_TIMEOUT))));
            }

            match AckSender::open(*ip, addresses[ip].interface.as_deref()) {
                // One client without a route must not hold up the others, and the next round tries again.
                Ok(sender) => {
                    reset.queue.drain(..count).for_each(|connection| drop(sender.send(&connection, sequence)))
                }
                Err(error) => {
                    tracing::warn!("the waiting clients of {ip} cannot be reset: {error}");
                    reset.queue.clear();
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::ResetAddress;
    use super::*;

    const IP: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(10, 0, 0, 50));

    fn with_role(role: AddressRole) -> AddressMap {
        [(IP, ResetAddress { id: "address".into(), interface: None, role })].into()
    }

    fn entries(clients: std::ops::Range<u32>, is_open: bool) -> Vec<ConnectionEntry> {
        let connection =
            |n: u32| TcpConnection { local: IP, local_port: 80, remote: n.to_be_bytes().into(), remote_port: 1 };
        clients.map(|number| (connection(number), is_open)).collect()
    }

    fn scheduled_count(incoming: &ClientResetter) -> usize {
        incoming.resets.values().map(|reset| reset.connections.len()).sum()
    }

    /// Harm: clients reconnect to a closed port, or are forgotten while the failover waits for an operator.
    #[test]
    fn open_connections_are_reset_once_the_whole_group_runs_even_after_a_long_delay() {
        let (mut incoming, now, standby) =
            (ClientResetter::default(), Instant::now(), with_role(AddressRole::Elsewhere));
        incoming.receive_entries(&entries(0..10, true), &standby, now);
        incoming.receive_entries(&entries(0..3, false), &standby, now);
        incoming.set_addresses(&with_role(AddressRole::Held), now);
        assert_eq!(scheduled_count(&incoming), 0);
        incoming.set_addresses(&with_role(AddressRole::Serving), now + CONNECTION_EXPIRY * 10);
        assert_eq!(scheduled_count(&incoming), 7);
    }

    /// Harm: lost datagrams, or a flood of connections, fill the standby's memory.
    #[test]
    fn the_list_is_bounded_and_stale_entries_expire() {
        let (mut incoming, now, standby) =
            (ClientResetter::default(), Instant::now(), with_role(AddressRole::Elsewhere));
        incoming.receive_entries(&entries(0..MAX_CONNECTIONS as u32 + 10, true), &standby, now);
        assert_eq!(incoming.peer_connections[&IP].len(), MAX_CONNECTIONS);
        incoming.receive_entries(&entries(0..5, true), &standby, now + CONNECTION_EXPIRY);
        assert_eq!(incoming.peer_connections[&IP].len(), 5);
    }
}
