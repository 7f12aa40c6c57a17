//! How the agent of addresses gives one up: who is told before it goes, and what is known of its neighbours.

use super::{ANNOUNCED, FRESH, Hardware, Order, Relay, SPAN};
use crate::address::AddressAgent;
use crate::ask::speaker;
use crate::link::{Link, Snapshot};
use crate::{Question, ScopedIp, packet};
use hearth_types::{OpOutcome, OpRequest};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::{Mutex, OnceLock, PoisonError, mpsc};
use std::time::Instant;
use tokio::sync::oneshot;

/// Addresses of other machines that are remembered.
const MACHINES: usize = 64;

/// What the agent of addresses needs for it.
#[derive(Debug, Default)]
pub(crate) struct Handover {
    relay: OnceLock<Relay>,
    machines: Mutex<BTreeSet<IpAddr>>,
    /// What was given up, and when: the thread is asked for nothing else.
    given: Mutex<BTreeMap<IpAddr, Instant>>,
    /// Of what was announced, those for which nothing has to be waited for any more.
    ready: Mutex<BTreeSet<IpAddr>>,
}

impl Handover {
    /// Whether it was announced a moment ago, and all that came before is answered.
    fn is_ready(&self, ip: IpAddr) -> bool {
        let is_ready = self.ready.lock().unwrap_or_else(PoisonError::into_inner).remove(&ip);
        let given = self.given.lock().unwrap_or_else(PoisonError::into_inner);
        is_ready && given.get(&ip).is_some_and(|at| at.elapsed() < ANNOUNCED / 2)
    }

    /// It is served here again, or still: everything for it is answered here.
    pub(crate) fn take_back(&self, ip: IpAddr) {
        let given = self.given.lock().unwrap_or_else(PoisonError::into_inner).remove(&ip);
        if let Some(relay) = self.relay.get().filter(|_| given.is_some_and(|at| at.elapsed() < 2 * SPAN)) {
            let (done, is_done) = mpsc::channel();
            relay.send(Order::TakeBack { ip, done });
            relay.wake();
            // A thread that has ended keeps nothing.
            let _ = is_done.recv();
        }
    }
}

/// An address that is given up; dropped before that is done, it is taken back.
struct Leaving<'a>(Option<&'a Handover>, IpAddr);

impl Drop for Leaving<'_> {
    fn drop(&mut self) {
        if let Some(handover) = self.0 {
            handover.take_back(self.1);
        }
    }
}

impl AddressAgent {
    /// From now on requests for an address that is stopped in order go to its next owner.
    pub fn pass_on_by(&self, relay: Relay) {
        // There is one already, and one is enough.
        let _ = self.handover.relay.set(relay);
    }

    /// A machine of the cluster has that address of its own.
    pub fn met(&self, ip: IpAddr) {
        let mut machines = self.handover.machines.lock().unwrap_or_else(PoisonError::into_inner);
        if machines.len() < MACHINES {
            machines.insert(ip);
        }
    }

    /// These are about to be stopped, one right after the other: what each of them waits for is waited for once.
    pub fn give_up_soon(&self, ips: &[IpAddr]) {
        let Some(relay) = self.handover.relay.get() else { return };
        // They may have gone before, and come back.
        self.handover.ready.lock().unwrap_or_else(PoisonError::into_inner).retain(|ip| !ips.contains(ip));
        for (ip, place) in ips.iter().filter_map(|ip| Some((*ip, self.place(*ip)?))) {
            self.handover.given.lock().unwrap_or_else(PoisonError::into_inner).insert(ip, Instant::now());
            relay.send(Order::GiveUp { ip, place, done: None });
        }
        relay.wake();
    }

    /// For whoever ends this process: waits until what was given up last has had its time.
    pub async fn pass_on_the_last(&self) {
        let last = self.handover.given.lock().unwrap_or_else(PoisonError::into_inner).values().max().copied();
        if let Some(at) = last {
            tokio::time::sleep_until((at + FRESH).into()).await;
        }
    }

    /// Stops an address: first nothing new is asked here, then what was asked is answered, then the address goes.
    pub async fn hand_over(&self, request: &OpRequest, ip: IpAddr) -> OpOutcome {
        let mut leaving = Leaving(None, ip);
        if let Some((relay, place)) = self.handover.relay.get().zip(self.place(ip)) {
            let (done, is_done) = oneshot::channel();
            leaving.0 = Some(&self.handover);
            let is_ready = self.handover.is_ready(ip);
            self.handover.given.lock().unwrap_or_else(PoisonError::into_inner).insert(ip, Instant::now());
            relay.send(Order::GiveUp { ip, place, done: Some(done) });
            relay.wake();
            // A thread that has ended passes nothing on.
            if !is_ready && let Ok(ready) = is_done.await {
                *self.handover.ready.lock().unwrap_or_else(PoisonError::into_inner) = ready;
            }
        }
        let outcome = AddressAgent::run(self, request);
        if outcome == OpOutcome::Ok {
            leaving.0 = None;
        }
        outcome
    }

    fn place(&self, ip: IpAddr) -> Option<Place> {
        let lists = self.lists().look(ip).ok()?;
        let (_, link) = lists.holders(ip).find(|(address, link)| self.is_ours(address) && !link.is_loopback())?;
        // The rules match the IP address alone, and would also divert the traffic of another link.
        if lists.holders(ip).any(|(_, other)| !ScopedIp::on(ip, &link.name).includes(&other.name)) {
            return None;
        }
        let port = self.parent_of(link, &lists).unwrap_or(link);
        let machines = self.handover.machines.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let calls = machines.iter().filter_map(|machine| call(&lists, link, *machine)).collect();
        let (hardware, sender) = (link.mac()?, port.mac()?);
        Some(Place { index: port.index, interface: link.name.clone(), hardware, sender, calls, machines })
    }
}

/// Where an address was served, and how its neighbours there are known.
pub(super) struct Place {
    /// The interface that receives and forwards the requests. For a virtual MAC, which is about to be deleted, it is the parent.
    pub index: u32,
    pub interface: String,
    pub hardware: Hardware,
    /// The MAC address of `index`.
    pub sender: Hardware,
    /// Questions to the machines of the cluster on that wire.
    pub calls: Vec<(u16, Vec<u8>)>,
    pub machines: BTreeSet<IpAddr>,
}

/// The frame, and its protocol, by which this machine asks another one on that interface for its hardware address; none: it is
/// no neighbour there.
fn call(snapshot: &Snapshot, link: &Link, ip: IpAddr) -> Option<(u16, Vec<u8>)> {
    Question::neighbour((), ip, snapshot).filter(|question| question.interface.as_ref() == Some(&link.name))?;
    packet::question(link.mac()?, speaker(snapshot, link, ip)?, ip)
}
