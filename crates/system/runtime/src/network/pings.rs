//! Sends ICMP echo requests to the ping targets once per keepalive (R-MEM-9).

use crate::messages::LoopSender;
use crate::os::{clock, sys};
use hearth_config::PingTarget;
use hearth_controller::Input;
use hearth_net::{InterfaceCache, Pinger};
use hearth_types::Timestamp;
use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::os::fd::OwnedFd;
use std::time::Duration;
use tokio::io::unix::AsyncFd;

/// A reply that arrives more than this many intervals after its request is ignored.
const MAX_REPLY_INTERVALS: u32 = 64;

/// Pings the targets forever, or does nothing if there are none. A reload drops the future and creates a new one.
///
/// # Errors
/// The raw sockets cannot be opened.
pub(crate) async fn ping_targets(
    targets: Vec<PingTarget>,
    interval: Duration,
    cache: &InterfaceCache,
    to_loop: LoopSender,
) -> io::Result<()> {
    if targets.is_empty() {
        return std::future::pending().await;
    }

    let pinger = Pinger::new()?;
    let sockets: Vec<AsyncFd<OwnedFd>> = pinger
        .sockets()
        .map(|socket| sys::register_readable(socket.try_clone_to_owned()?))
        .collect::<io::Result<_>>()?;
    let mut sent: BTreeMap<u64, (Timestamp, IpAddr, String)> = BTreeMap::new();
    let mut ticker = tokio::time::interval(interval);
    ticker.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let is_local =
        |ip: IpAddr| cache.snapshot().is_ok_and(|snapshot| snapshot.addresses.iter().any(|local| local.ip == ip));

    loop {
        tokio::select! {
            _ = ticker.tick() => send_requests(&pinger, &targets, interval, &mut sent),
            () = wait_readable(&sockets) => {
                for (from, payload) in pinger.receive() {
                    let Some((sent_at, to, target)) = sent.remove(&payload) else { continue };
                    // A node answers pings to its own addresses even if the network is down, and a target's address may
                    // have been added locally since the start.
                    if to == from && !is_local(from) {
                        let in_group = targets.iter().any(|ping| ping.name == target && ping.addresses.len() > 1);
                        to_loop.send_input(Input::PingAnswered { target, sent_at, from: in_group.then_some(from) });
                    }
                }
            }
        }
    }
}

fn send_requests(
    pinger: &Pinger,
    targets: &[PingTarget],
    interval: Duration,
    sent: &mut BTreeMap<u64, (Timestamp, IpAddr, String)>,
) {
    let now = clock::now();
    sent.retain(|_, (at, _, _)| now.since(*at) < interval * MAX_REPLY_INTERVALS);
    for target in targets {
        for address in target.addresses.iter().filter(|address| !address.is_unspecified()) {
            // A request that cannot be sent counts as unanswered.
            if let Ok(payload) = pinger.send(*address) {
                sent.insert(payload, (now, *address, target.name.clone()));
            }
        }
    }
}

async fn wait_readable(sockets: &[AsyncFd<OwnedFd>]) {
    let waits = sockets.iter().map(|socket| {
        Box::pin(async move {
            match socket.readable().await {
                Ok(mut ready) => ready.clear_ready(),
                Err(_) => std::future::pending().await,
            }
        })
    });
    futures_util::future::select_all(waits).await;
}
