//! The address agent's side of a planned move: it notifies the relay before an address is removed, and describes the
//! address's neighbours.

use super::AddressAgent;
use crate::link::{Link, NetworkSnapshot};
use crate::probe::neighbour_source;
use crate::relay::{MAX_REQUEST_AGE, RELAY_DURATION, Relay, RelayCommand, ServiceLocation};
use crate::{ProbeTarget, ScopedIp, packet};
use hearth_types::{OpOutcome, OpRequest};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::{Mutex, OnceLock, PoisonError, mpsc};
use std::time::Instant;
use tokio::sync::{RwLock, oneshot};

/// The maximum number of addresses of other nodes that are remembered.
const MAX_NODE_ADDRESSES: usize = 64;

/// The address agent's state for handing addresses over.
#[derive(Debug, Default)]
pub(super) struct Handover {
    relay: OnceLock<Relay>,
    node_ips: Mutex<BTreeSet<IpAddr>>,
    /// The time at which each address was released. The relay thread is not contacted about any other address.
    released_at_by_ip: Mutex<BTreeMap<IpAddr, Instant>>,
    /// A lock that every stop in progress holds for reading.
    stops: RwLock<()>,
}

impl Handover {
    /// Stops relaying an address that has returned to this node or whose stop has failed, so that all its requests are
    /// handled locally.
    pub(super) fn reclaim(&self, ip: IpAddr) {
        let released_at_time = self.released_at_by_ip.lock().unwrap_or_else(PoisonError::into_inner).remove(&ip);
        let may_be_relayed = released_at_time.is_some_and(|released_at| released_at.elapsed() < 2 * RELAY_DURATION);
        if may_be_relayed && let Some(relay) = self.relay.get() {
            let (done, done_receiver) = mpsc::channel();
            relay.send(RelayCommand::Reclaim { ip, done });
            relay.wake();
            // An error means that the relay thread has exited, so nothing is relayed anyway.
            let _ = done_receiver.recv();
        }
    }
}

/// A guard that reclaims an address if it is dropped before the handover is complete.
struct ReclaimGuard<'a>(Option<&'a Handover>, IpAddr);

impl Drop for ReclaimGuard<'_> {
    fn drop(&mut self) {
        if let Some(handover) = self.0 {
            handover.reclaim(self.1);
        }
    }
}

impl AddressAgent {
    /// Enables relaying. From now on, requests for an address that is stopped in a planned move go to its next owner.
    pub fn set_relay(&self, relay: Relay) {
        // If a relay is already set, it is kept.
        let _ = self.handover.relay.set(relay);
    }

    /// Records a permanent address of a node of the cluster, so that the relay can recognise that node as a next owner.
    pub fn add_node_address(&self, ip: IpAddr) {
        let mut node_ips = self.handover.node_ips.lock().unwrap_or_else(PoisonError::into_inner);
        if node_ips.len() < MAX_NODE_ADDRESSES {
            node_ips.insert(ip);
        }
    }

    /// Waits until the requests for the most recently released address have had time to be forwarded. Call this before
    /// the process exits.
    pub async fn finish_relaying(&self) {
        let last =
            self.handover.released_at_by_ip.lock().unwrap_or_else(PoisonError::into_inner).values().max().copied();
        if let Some(released_at) = last {
            tokio::time::sleep_until((released_at + MAX_REQUEST_AGE).into()).await;
        }
    }

    /// Stops an address in three steps: diverts new requests to the relay, waits for pending requests to be answered,
    /// and removes the address.
    ///
    /// The primary address of a network is removed after the other stops in progress. Otherwise the kernel would promote
    /// each of them in turn, and every promotion rebuilds the routes of all remaining addresses.
    pub async fn hand_over(&self, request: &OpRequest, ip: IpAddr) -> OpOutcome {
        let in_progress = self.handover.stops.read().await;
        let mut guard = ReclaimGuard(None, ip);
        if let Some((relay, location)) = self.handover.relay.get().zip(self.service_location(ip)) {
            let (done, done_receiver) = oneshot::channel();
            guard.0 = Some(&self.handover);
            self.handover.released_at_by_ip.lock().unwrap_or_else(PoisonError::into_inner).insert(ip, Instant::now());
            relay.send(RelayCommand::Release { ip, location, done });
            relay.wake();
            // An error means that the relay thread has exited, so there is nothing to wait for.
            let _ = done_receiver.await;
        }

        if self.cache.snapshot().is_ok_and(|snapshot| snapshot.has_secondaries(ip)) {
            drop(in_progress);
            tokio::task::yield_now().await;
            drop(self.handover.stops.write().await);
        }
        let outcome = AddressAgent::run(self, request);
        if outcome == OpOutcome::Ok {
            guard.0 = None;
        }
        outcome
    }

    /// Returns where `ip` is being served, or `None` if its requests cannot be relayed.
    fn service_location(&self, ip: IpAddr) -> Option<ServiceLocation> {
        let snapshot = self.cache.snapshot().ok()?;
        let (_, link) = snapshot
            .find_address(ip)
            .find(|(address, link)| self.is_managed_address(address) && !link.is_loopback())?;
        // The rules match the IP address alone, and would also divert the traffic of another link.
        if snapshot.find_address(ip).any(|(_, other)| !ScopedIp::on(ip, &link.name).applies_to_interface(&other.name)) {
            return None;
        }

        let port = self.virtual_mac_parent(link, &snapshot).unwrap_or(link);
        let node_ips = self.handover.node_ips.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let neighbour_requests = node_ips.iter().filter_map(|ip| node_mac_request(&snapshot, link, *ip)).collect();
        let (service_mac, source_mac) = (link.mac()?, port.mac()?);
        Some(ServiceLocation {
            index: port.index,
            interface: link.name.clone(),
            service_mac,
            source_mac,
            neighbour_requests,
            node_ips,
        })
    }
}

/// Returns the frame, with its protocol, that queries the MAC address of the node `ip` on `link`. Returns `None` if
/// that node is not a neighbour there.
fn node_mac_request(snapshot: &NetworkSnapshot, link: &Link, ip: IpAddr) -> Option<(u16, Vec<u8>)> {
    ProbeTarget::for_neighbour((), ip, snapshot).filter(|target| target.interface.as_ref() == Some(&link.name))?;
    packet::neighbour_request(link.mac()?, neighbour_source(snapshot, link, ip)?, ip)
}
