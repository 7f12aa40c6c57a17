//! Sends and delivers packets, including authentication, corruption, replays and the heartbeats of a duplicate node.

use crate::check::Observation;
use crate::host::AnnouncedEpoch;
use crate::layout::{LinkKind, ms};
use crate::mutant::Mutant;
use crate::network::{CapturedPacket, PacketSize};
use crate::queue::{PacketPayload, SimEvent};
use crate::world::Simulator;
use hearth_api::Status;
use hearth_controller::Input;
use hearth_types::{Incarnation, LinkId, MessageNumber, Timestamp};
use hearth_wire::{AuthMethod, KeyRing, Message, PacketErrorKind};
use std::sync::Arc;

/// In clusters up to this size, every node also receives the segments that are addressed to other nodes.
const BROADCAST_NODES_MAX: usize = 10;
/// The size that is assumed for an unencoded packet when its transmit time on a serial line is computed. It is about
/// the size of an authenticated heartbeat in a pair.
const TYPICAL_PACKET_BYTES: usize = 220;

impl Simulator {
    /// Loads the key of a starting daemon, and reports if its heartbeat port is occupied.
    pub(crate) fn load_key(&mut self, node: usize) {
        let host = &mut self.site.hosts[node];
        host.uses_wrong_key = host.wrong_key;
        if host.port_taken {
            self.report_port_state(node);
        }

        if !self.site.layout.authenticates_packets {
            return;
        }

        let host = &mut self.site.hosts[node];
        let secret = if host.wrong_key { b"another key".to_vec() } else { b"the key of the cluster".to_vec() };
        host.key_ring = KeyRing::new("sim", 1, [(1, AuthMethod::Sha256, secret)]).ok();
    }

    /// Reports to a daemon whether its heartbeat paths on networks are open.
    pub(crate) fn report_port_state(&mut self, node: usize) {
        let taken = self.site.hosts[node].port_taken;
        let is_network = |link: &usize| self.site.layout.links[*link] == LinkKind::Network;
        let (networks, serial_lines): (Vec<usize>, Vec<usize>) =
            (0..self.site.layout.links.len()).partition(is_network);
        for link in networks {
            let Some(link) = self.site.hosts[node].path_on_link(link) else { continue };
            let error = taken.then(|| "the port is in use".to_owned());
            self.feed_input(node, Input::LinkChanged { link, error });
        }

        if serial_lines.is_empty() && self.site.mutant != Some(Mutant::HidesClosedPaths) {
            self.feed_input(node, Input::Listening(!taken));
        }
    }

    /// Sends a message on one heartbeat path of `node`, and records what a heartbeat announces.
    pub(crate) fn send_message(&mut self, node: usize, link: LinkId, version: u8, message: Message) {
        let message = self.falsify_message(node, message);
        if let Message::Heartbeat(heartbeat) = &message {
            let announced = AnnouncedEpoch {
                epoch: heartbeat.epoch.clone(),
                voters: heartbeat.voters.len(),
                is_member: heartbeat.generation.is_some(),
            };

            // A node whose own list has two nodes acts as one of a pair, even if the others have added a third.
            let is_pair = self.site.is_pair() || self.site.hosts[node].node_list.len() == 2;
            let host = &mut self.site.hosts[node];
            if host.announced.as_ref() != Some(&announced) {
                host.has_missed_writes &= !(announced.is_member && announced.voters > 1);
                host.announced = Some(announced);
                let state = host.controller.as_ref().and_then(|controller| controller.cluster_state());
                let founding_state =
                    state.filter(|state| state.ancestors.is_empty() && (is_pair || state.permit.is_none()));
                if let Some(epoch) = founding_state.map(|state| state.epoch.clone()) {
                    let is_first = *host.first_epoch.get_or_insert_with(|| epoch.clone()) == epoch;
                    let are_strangers = is_first && self.site.is_unaware_of_other_epochs(node, &epoch);
                    self.site.excuses.on_epoch_founded(&epoch, is_pair, are_strangers);
                }
            }

            if self.duplicated_nodes & (1 << node) != 0 {
                self.last_heartbeats[node] = Some((link, version, message.clone()));
            }
        }

        let is_heartbeat = matches!(message, Message::Heartbeat(_));
        // Receivers drop segments that are addressed to others. With dozens of nodes, delivering those would dominate
        // the run time.
        let addressee = match &message {
            Message::Segment(segment) if self.site.hosts.len() > BROADCAST_NODES_MAX => {
                self.site.layout.node(segment.to.as_str())
            }
            _ => None,
        };

        let payload = self.encode_payload(node, link, version, message);
        let Some(payload) = payload else { return };
        let bytes = if let PacketPayload::Sealed(bytes) = &payload { bytes.len() } else { TYPICAL_PACKET_BYTES };
        let size = PacketSize { bytes, is_heartbeat };

        let Some(index) = self.site.hosts[node].path_links.get(usize::from(link.0)).copied() else { return };
        let link = LinkId(index as u8);
        for to in self.other_nodes(node) {
            let is_for_another_node = addressee.is_some_and(|addressee| addressee != to);
            if is_for_another_node || !self.site.carries_heartbeats(node, to, index) {
                continue;
            }
            let now = self.site.now;
            for delivery in self.site.network.transmit(now, node, index, size).into_iter().flatten() {
                let payload = if delivery.damaged { corrupt_payload(&payload) } else { payload.clone() };
                self.schedule(delivery.delay, SimEvent::Packet { from: node, to, link, payload, replayed: None });
            }
        }
    }

    /// Falsifies an outgoing message as the mutant requires: its write counters, epochs, timers, identity, resources or
    /// gates.
    fn falsify_message(&self, node: usize, mut message: Message) -> Message {
        let mutant = self
            .site
            .mutant
            .filter(|candidate| matches!(candidate, Mutant::IgnoresWriteCounters | Mutant::AdvancesWriteCounterEarly));
        let has_flapped = self.site.mutant == Some(Mutant::ExcludesLastNode) && self.site.hosts[node].carrier_flaps > 1;
        match &mut message {
            Message::Heartbeat(heartbeat) if has_flapped => {
                let addresses = self.site.layout.resources().into_iter().filter(|spec| spec.address().is_some());
                Arc::make_mut(heartbeat).unservable_resources = addresses.map(|spec| spec.id).collect();
            }
            Message::Heartbeat(heartbeat) if self.site.mutant == Some(Mutant::ShortDeadtime) => {
                let heartbeat = Arc::make_mut(heartbeat);
                heartbeat.deadtime_ms = self.site.hosts[0].config.cluster.timing.deadtime.as_millis() as u32;
                heartbeat.peers.iter_mut().for_each(|report| report.granted_deadtime_ms = Some(u32::MAX));
            }
            Message::Heartbeat(heartbeat) if self.site.mutant == Some(Mutant::ForgetsNextVoters) => {
                Arc::make_mut(heartbeat).quorum_report.iter_mut().for_each(|statement| statement.next_voters.clear());
            }
            Message::Heartbeat(heartbeat) if self.site.mutant == Some(Mutant::EpochsAreOld) => {
                Arc::make_mut(heartbeat).quorum_report.iter_mut().for_each(|report| report.epoch_age_ms = u32::MAX);
            }
            Message::Heartbeat(heartbeat) if self.site.mutant == Some(Mutant::FakesGates) => {
                let addresses = self.site.layout.resources().into_iter().filter(|spec| spec.address().is_some());
                Arc::make_mut(heartbeat).gated_addresses = addresses.map(|spec| spec.id).collect();
            }
            Message::Heartbeat(heartbeat) if self.site.mutant == Some(Mutant::HidesStateLoss) => {
                let states = self.site.hosts.iter().filter_map(|host| host.controller.as_ref()?.cluster_state());
                let mut voters = states.flat_map(|state| &state.voters);
                if let Some(voter) = voters.find(|voter| voter.name == heartbeat.from) {
                    let heartbeat = Arc::make_mut(heartbeat);
                    (heartbeat.identity, heartbeat.write_counter) = (voter.identity, None);
                }
            }
            Message::Heartbeat(heartbeat) if mutant.is_some() => {
                let heartbeat = Arc::make_mut(heartbeat);
                heartbeat.write_counter =
                    heartbeat.write_counter.filter(|_| mutant == Some(Mutant::AdvancesWriteCounterEarly));
                heartbeat.write_counter.iter_mut().for_each(|counter| counter.durable += 1);
            }
            Message::Segment(segment) if self.site.mutant == Some(Mutant::MisnamesResources) => {
                corrupt_resource_names(&mut Arc::make_mut(segment).bytes);
            }
            Message::Segment(segment) if mutant == Some(Mutant::IgnoresWriteCounters) => {
                Arc::make_mut(segment).write_counter = None;
            }
            _ => {}
        }
        message
    }

    /// Returns the indices of all nodes except `node`.
    fn other_nodes(&self, node: usize) -> OtherNodes {
        OtherNodes { next: 0, end: self.site.hosts.len(), skip: node }
    }

    fn encode_payload(&self, node: usize, link: LinkId, version: u8, message: Message) -> Option<PacketPayload> {
        let Some(key_ring) = &self.site.hosts[node].key_ring else {
            return Some(PacketPayload::Plain(version, message));
        };
        let mut bytes = Vec::new();
        // A message that does not fit into a packet is not sent. The channel splits its messages so that they fit.
        key_ring.seal(version, link, &message, &mut bytes).ok()?;
        Some(PacketPayload::Sealed(bytes))
    }

    /// Delivers a packet to node `to`. For a replayed packet, `replayed` is the time of the original delivery.
    pub(crate) fn deliver_packet(
        &mut self,
        from: usize,
        to: usize,
        link: LinkId,
        payload: PacketPayload,
        replayed: Option<Timestamp>,
    ) {
        let host = &self.site.hosts[to];
        if !host.is_kernel_running() || host.controller.is_none() {
            return;
        }
        let Some(path) = host.path_on_link(usize::from(link.0)) else { return };
        let received_at = host.local_time(self.site.now);

        if replayed.is_none() && host.is_unfrozen() {
            // An attacker without the key can still replay earlier packets.
            let replay = self.site.network.eavesdrop(self.site.now, to, from, link, &payload);
            if let Some((CapturedPacket { arrived_at, from, link, payload }, delay)) = replay {
                self.schedule(delay, SimEvent::Packet { from, to, link, payload, replayed: Some(arrived_at) });
            }
        }

        let host = &self.site.hosts[to];
        let address = self.site.layout.address(from, usize::from(link.0));
        let mut rejected_sender = None;
        let message = match payload {
            // As in the runtime, a packet in an unsupported wire version never reaches the controller (R-WIRE-6).
            PacketPayload::Plain(version, _) if version > host.config.cluster.wire_version => {
                rejected_sender = Some((self.site.layout.names[from].clone(), PacketErrorKind::Version));
                Err(format!("wire version {version} is not understood here"))
            }
            PacketPayload::Plain(..) if self.site.hosts[from].uses_wrong_key != host.uses_wrong_key => {
                rejected_sender = Some((self.site.layout.names[from].clone(), PacketErrorKind::BadTag));
                Err("its tag does not fit".to_owned())
            }
            PacketPayload::Plain(_, message) => Ok(message),
            PacketPayload::Corrupted => Err("bad tag".to_owned()),
            PacketPayload::Sealed(bytes) => match &host.key_ring {
                Some(key_ring) => key_ring.open(&bytes).map(|(_, message)| message).map_err(|error| {
                    rejected_sender =
                        hearth_wire::claimed_sender(&bytes, &self.site.layout.names).map(|node| (node, error.kind()));
                    error.to_string()
                }),
                None => return,
            },
        };

        let message = match message {
            Ok(message) => message,
            Err(reason) => {
                let is_serial = self.site.layout.interface(usize::from(link.0)).is_none();
                let is_reported = self.site.mutant != Some(Mutant::IgnoresRefused);
                let rejected_sender =
                    rejected_sender.filter(|(node, _)| is_reported && *node != self.site.layout.names[to]);
                if let Some((node, reason)) = rejected_sender {
                    self.feed_input(to, Input::PeerRefused { node, address: (!is_serial).then_some(address), reason });
                }
                return self.feed_input(
                    to,
                    Input::PacketsRefused { link: path, reason, source: address.to_string(), count: 1 },
                );
            }
        };

        if replayed.is_some() && !(host.forwards(usize::from(link.0)) && host.is_unfrozen()) {
            return;
        }
        self.site.hosts[to].peers_seen_since_boot |= 1 << from;
        if replayed.is_none() {
            self.site.hosts[to].last_packet_at = self.site.now;
        }
        // The first heartbeat of a daemon lists no peers, and is not a sign of life (R-WIRE-4).
        if let Message::Heartbeat(heartbeat) = &message
            && from + to == 1
            && replayed.is_none()
            && !heartbeat.peers.is_empty()
        {
            self.site.excuses.on_heartbeat(to, self.site.now, heartbeat);
        }

        let has_epoch = matches!(&message, Message::Heartbeat(heartbeat) if heartbeat.epoch.is_some());
        self.site.hosts[to].epoch_announcers |= u128::from(has_epoch) << from;
        self.report_peer_address(from, to, link);

        // As in the runtime, a segment for another node never reaches the controller.
        if matches!(&message, Message::Segment(segment) if segment.to != self.site.layout.names[to]) {
            return;
        }
        if self.site.mutant == Some(Mutant::IgnoresOtherNodeLists)
            && self.site.hosts[from].node_list != self.site.hosts[to].node_list
        {
            return;
        }

        if let Some(arrived_at) = replayed {
            return self.deliver_replay((from, arrived_at), to, path, message);
        }
        self.feed_input(to, Input::Packet { link: path, message, size: TYPICAL_PACKET_BYTES as u32, received_at });
    }

    /// Reports the address of node `from` to node `to`, as the runtime does when a packet arrives over a network.
    fn report_peer_address(&mut self, from: usize, to: usize, link: LinkId) {
        let host = &self.site.hosts[to];
        let (source, link_index) = (1u128 << from, usize::from(link.0));
        // The runtime reports a peer's address again for each new incarnation of either node. Where that matters, which
        // is when nodes ping each other, the simulator reports it with every packet.
        let reports_address = host.peers_seen_on_link[link_index] & source == 0 || self.site.layout.pings_members;
        if reports_address
            && self.site.mutant != Some(Mutant::CountsMembersAsPingNodes)
            && self.site.layout.links[usize::from(link.0)] == LinkKind::Network
        {
            let address = self.site.layout.address(from, usize::from(link.0));
            self.site.hosts[to].peers_seen_on_link[link_index] |= source;
            let node = self.site.layout.names[from].clone();
            self.feed_input(to, Input::PeerAddress { node, address });
        }
    }

    /// Delivers a replayed packet, which must change nothing. The checker compares the node's status before and after.
    fn deliver_replay(
        &mut self,
        (from, arrived_at): (usize, Timestamp),
        to: usize,
        link: LinkId,
        mut message: Message,
    ) {
        // Handle expired timers first, so that their effects are not attributed to the packet.
        self.feed_input(to, Input::Deadline);
        let host = &self.site.hosts[to];
        let (now, is_unfrozen) = (host.local_time(self.site.now), host.is_unfrozen());

        if self.site.mutant == Some(Mutant::AcceptsReplays)
            && let Message::Heartbeat(heartbeat) = &mut message
        {
            let heartbeat = Arc::make_mut(heartbeat);
            heartbeat.number = MessageNumber(1_000_000_000 + self.inputs);
            heartbeat.sequence = 1_000_000_000 + self.inputs;
        }

        let status_of = |world: &Simulator| world.site.hosts[to].status(world.site.now);
        // A deadline that is due anyway would change the status.
        let is_deadline_due = self.site.hosts[to].deadline.is_some_and(|at| at <= self.site.now);
        // If the sender is new in the list of nodes, the original packet was rejected, so the replay is new to this
        // node.
        let node_list_since = host.node_list_since;
        let is_new = |status: &Status| {
            let name = self.site.name(from);
            let sender = status.nodes.iter().find(|node| node.name == name);
            let was_never_seen = sender.is_none_or(|node| node.state == "never-seen");
            self.site.layout.changing_node == Some(from) && (was_never_seen || arrived_at < node_list_since)
        };

        let before = status_of(self).filter(|status| is_unfrozen && !is_deadline_due && !is_new(status));
        self.feed_input(to, Input::Packet { link, message, size: TYPICAL_PACKET_BYTES as u32, received_at: now });
        if let (Some(before), Some(after)) = (before, status_of(self)) {
            self.observe(&Observation::Replayed { node: to, before: &before, after: &after });
        }
    }

    /// Sends a copy of the last heartbeat of `node` from its duplicate, under a different incarnation.
    pub(crate) fn send_duplicate_heartbeat(&mut self, node: usize) {
        if self.duplicated_nodes & (1 << node) == 0 {
            return;
        }
        self.schedule(ms(50), SimEvent::DuplicateHeartbeat { node });
        let Some((link, version, Message::Heartbeat(mut heartbeat))) = self.last_heartbeats[node].clone() else {
            return;
        };

        self.duplicate_sequence += 1;
        let forged = Arc::make_mut(&mut heartbeat);
        forged.incarnation = Incarnation(0x1234_5678_9abc ^ node as u64);
        forged.number = MessageNumber(self.duplicate_sequence);
        forged.sequence = self.duplicate_sequence;

        for to in self.site.nodes() {
            let host = &self.site.hosts[to];
            // The duplicate has the same key as the original.
            let has_same_key = host.uses_wrong_key == self.site.hosts[node].uses_wrong_key;
            let can_decode = has_same_key && version <= host.config.cluster.wire_version;
            if can_decode && host.is_kernel_running() && host.forwards(usize::from(link.0)) {
                let received_at = host.local_time(self.site.now);
                let message = Message::Heartbeat(heartbeat.clone());
                self.feed_input(to, Input::Packet { link, message, size: TYPICAL_PACKET_BYTES as u32, received_at });
            }
        }
    }
}

/// An iterator over the indices of all nodes except one. It does not borrow the world.
struct OtherNodes {
    next: usize,
    end: usize,
    skip: usize,
}

impl Iterator for OtherNodes {
    type Item = usize;

    fn next(&mut self) -> Option<usize> {
        self.next += usize::from(self.next == self.skip);
        let number = self.next;
        self.next += 1;
        (number < self.end).then_some(number)
    }
}

fn corrupt_payload(payload: &PacketPayload) -> PacketPayload {
    match payload {
        PacketPayload::Sealed(bytes) => {
            let mut bytes = bytes.clone();
            let offset = bytes.len() * 2 / 3;
            if let Some(byte) = bytes.get_mut(offset) {
                *byte ^= 0x40;
            }
            PacketPayload::Sealed(bytes)
        }
        PacketPayload::Plain(..) | PacketPayload::Corrupted => PacketPayload::Corrupted,
    }
}

/// Changes the first character of each name in the CBOR lists `may_run` and `running`, which occur in requests and
/// offers. Applying this to the echo of an offer restores the names.
fn corrupt_resource_names(bytes: &mut [u8]) {
    // The low five bits of a CBOR header are the length of a short list or string.
    let length = |head: Option<&u8>| usize::from(head.copied().unwrap_or(0) & 0x1f);
    let is_key = |window: &[u8]| window == b"may_run" || window == b"running";
    let keys = bytes.windows(7).enumerate().filter(|(_, window)| is_key(window));
    let lists: Vec<usize> = keys.map(|(offset, _)| offset + 7).collect();

    for list in lists {
        let mut offset = list + 1;
        for _ in 0..length(bytes.get(list)) {
            if let Some(character) = bytes.get_mut(offset + 1) {
                *character ^= 1;
            }
            offset += 1 + length(bytes.get(offset));
        }
    }
}
