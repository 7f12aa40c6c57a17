//! A cache of the kernel's interfaces and addresses that is kept current by netlink events. The cost of a lookup
//! depends on the changes since the last one, and not on the number of addresses.

use super::link::NetworkSnapshot;
use super::netlink::Netlink;
use super::watch::LINK_AND_ADDRESS_GROUPS;
use nix::sys::socket::SockProtocol;
use std::io;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

/// The maximum time between two full reads of both lists, in case an event was missed.
const FULL_READ_INTERVAL: Duration = Duration::from_secs(60);

/// The cached interfaces and addresses. Any thread may use the cache except the heartbeat thread, which could block
/// while another thread reads the lists.
#[derive(Debug)]
pub struct InterfaceCache {
    events: Netlink,
    cached: Mutex<Option<CachedSnapshot>>,
}

#[derive(Debug)]
struct CachedSnapshot {
    snapshot: Arc<NetworkSnapshot>,
    read_at: Instant,
}

impl InterfaceCache {
    /// Opens the event socket. The lists are read on first use.
    ///
    /// # Errors
    /// Fails if the netlink socket cannot be opened.
    pub fn new() -> io::Result<InterfaceCache> {
        Ok(InterfaceCache {
            events: Netlink::open(SockProtocol::NetlinkRoute, LINK_AND_ADDRESS_GROUPS)?,
            cached: Mutex::default(),
        })
    }

    /// Creates a cache that ignores the events caused by the netlink socket `port`, which renews lifetimes.
    ///
    /// # Errors
    /// Fails if the netlink socket cannot be opened or filtered.
    pub(super) fn ignoring_port(port: u32) -> io::Result<InterfaceCache> {
        let cache = InterfaceCache::new()?;
        cache.events.ignore_port(port)?;
        Ok(cache)
    }

    /// Returns the current interfaces and addresses, for looking up `ip`.
    ///
    /// For IPv4, the kernel queues an event before it acknowledges the request that caused it, so the cache is current.
    /// A new IPv6 address is reported only later, so the lists are always read afresh if `ip` is IPv6. Cached lifetimes
    /// and underlying interfaces are those of the latest event.
    ///
    /// # Errors
    /// Fails if netlink fails.
    pub fn snapshot(&self, ip: IpAddr) -> io::Result<Arc<NetworkSnapshot>> {
        if ip.is_ipv6() { NetworkSnapshot::read().map(Arc::new) } else { self.refresh() }
    }

    fn refresh(&self) -> io::Result<Arc<NetworkSnapshot>> {
        let mut cached = self.cached.lock().unwrap_or_else(PoisonError::into_inner);
        if cached.as_ref().is_some_and(|cached| cached.read_at.elapsed() >= FULL_READ_INTERVAL) {
            *cached = None;
        }

        loop {
            match self.events.receive() {
                Ok(messages) if messages.is_empty() => break,
                Ok(messages) => {
                    if let Some(cached) = cached.as_mut() {
                        let snapshot = Arc::make_mut(&mut cached.snapshot);
                        messages.iter().for_each(|message| snapshot.apply_event(message));
                    }
                }
                // Events were lost, so the cache is invalid.
                Err(error) if error.raw_os_error() == Some(libc::ENOBUFS) => *cached = None,
                Err(error) => return Err(error),
            }
        }

        if let Some(cached) = cached.as_ref() {
            return Ok(cached.snapshot.clone());
        }

        // Changes made during the read stay in the event queue, and the next lookup applies them again.
        let read_at = Instant::now();
        let snapshot = Arc::new(NetworkSnapshot::read()?);
        *cached = Some(CachedSnapshot { snapshot: snapshot.clone(), read_at });
        Ok(snapshot)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Harm: every start, stop and announcement reads all addresses, so moving hundreds of them takes quadratic time.
    #[test]
    #[ignore = "needs root: ./run test"]
    fn cache_reads_the_lists_once_and_stays_current() {
        nix::sched::unshare(nix::sched::CloneFlags::CLONE_NEWNET).expect("root, to make a network namespace");
        let run = |command: &str| {
            assert!(std::process::Command::new("ip").args(command.split(' ')).status().unwrap().success(), "{command}");
        };
        run("link add w0 type veth peer name w1");
        let cache = InterfaceCache::new().unwrap();
        let read_at = |cache: &InterfaceCache| cache.cached.lock().unwrap().as_ref().map(|cached| cached.read_at);
        let v4 = IpAddr::from([10, 77, 0, 3]);
        cache.snapshot(v4).unwrap();
        let first = read_at(&cache);

        let assert_matches_kernel = || {
            let (from_cache, mut from_kernel) = (cache.snapshot(v4).unwrap(), NetworkSnapshot::read().unwrap());
            let mut from_cache = NetworkSnapshot::clone(&from_cache);
            for snapshot in [&mut from_cache, &mut from_kernel] {
                snapshot.addresses.sort_by_key(|address| (address.index, address.ip));
                snapshot.addresses.iter_mut().for_each(|address| address.valid_for = None);
                snapshot.addresses.retain(|address| address.ip.is_ipv4());
                snapshot.links.values_mut().for_each(|link| link.lower = None);
            }
            assert_eq!(from_cache, from_kernel);
            from_cache.addresses.len()
        };

        for (command, addresses) in [
            ("link set w0 up", 0),
            ("addr add 10.77.0.1/24 dev w0", 1),
            ("addr add 10.77.0.2/24 dev w0", 2),
            ("addr change 10.77.0.2/24 dev w0 valid_lft 60 preferred_lft 60", 2),
            ("link set w0 address 02:00:00:00:00:07", 2),
            ("addr del 10.77.0.2/24 dev w0", 1),
            ("link add w3 type veth peer name w4", 1),
            ("link set w3 name w5", 1),
            ("link del w5", 1),
            ("addr flush dev w0", 0),
        ] {
            run(command);
            assert_eq!(assert_matches_kernel(), addresses, "{command}");
        }
        assert_eq!(read_at(&cache), first);

        run("addr add 10.77.0.3/24 dev w0");
        run("link del w0");
        assert!(cache.snapshot(v4).unwrap().find_address(v4).next().is_none());
        assert_eq!(read_at(&cache), first);

        run("link add w0 type veth peer name w1");
        run("link set w0 up");
        run("addr add fd77::1/64 dev w0 nodad");
        let v6: IpAddr = "fd77::1".parse().unwrap();
        assert!(cache.snapshot(v6).unwrap().find_address(v6).next().is_some());
    }
}
