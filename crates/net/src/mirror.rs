//! The kernel's lists of interfaces and addresses, kept true by its own events: a look costs what has changed since the last
//! one, and not what is there.

use super::link::Snapshot;
use super::netlink::Netlink;
use super::watch::GROUPS;
use nix::sys::socket::SockProtocol;
use std::io;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

/// Both lists are read whole at least so often, should an event ever have been missed.
const WHOLE: Duration = Duration::from_secs(60);

/// The lists. Any thread may look, but not the one that sends heartbeats: it would wait for another that reads them just now.
#[derive(Debug)]
pub struct Mirror {
    events: Netlink,
    known: Mutex<Option<Known>>,
}

#[derive(Debug)]
struct Known {
    lists: Arc<Snapshot>,
    read_at: Instant,
}

impl Mirror {
    /// Opens its socket. Reads nothing yet.
    ///
    /// # Errors
    /// Those of netlink.
    pub fn new() -> io::Result<Mirror> {
        Ok(Mirror { events: Netlink::open(SockProtocol::NetlinkRoute, GROUPS)?, known: Mutex::default() })
    }

    /// One to which new lifetimes that the socket of that number sets are no news.
    ///
    /// # Errors
    /// Those of netlink.
    pub(super) fn without(port: u32) -> io::Result<Mirror> {
        let mirror = Mirror::new()?;
        mirror.events.ignore(port)?;
        Ok(mirror)
    }

    /// Both lists as they are now, where `ip` is looked for. Of IPv4 the kernel queues an event before it answers the request
    /// that it follows from; of an IPv6 address it says later that it is there, so that those are always read. Lifetimes,
    /// and what lies below an interface, are those of the last event.
    ///
    /// # Errors
    /// Those of netlink.
    pub fn look(&self, ip: IpAddr) -> io::Result<Arc<Snapshot>> {
        if ip.is_ipv6() { Snapshot::read().map(Arc::new) } else { self.follow() }
    }

    fn follow(&self) -> io::Result<Arc<Snapshot>> {
        let mut known = self.known.lock().unwrap_or_else(PoisonError::into_inner);
        if known.as_ref().is_some_and(|known| known.read_at.elapsed() >= WHOLE) {
            *known = None;
        }
        loop {
            match self.events.receive() {
                Ok(messages) if messages.is_empty() => break,
                Ok(messages) => {
                    if let Some(known) = known.as_mut() {
                        let lists = Arc::make_mut(&mut known.lists);
                        messages.iter().for_each(|message| lists.follow(message));
                    }
                }
                // Events were lost: what is known is no more.
                Err(error) if error.raw_os_error() == Some(libc::ENOBUFS) => *known = None,
                Err(error) => return Err(error),
            }
        }
        if let Some(known) = known.as_ref() {
            return Ok(known.lists.clone());
        }
        // What happens while they are read is in the queue, and is taken once more with the next look.
        let read_at = Instant::now();
        let lists = Arc::new(Snapshot::read()?);
        *known = Some(Known { lists: lists.clone(), read_at });
        Ok(lists)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Harm: every start, stop and announcement of one address reads all of them, and hundreds that move together take as long
    /// as their number squared.
    #[test]
    #[ignore = "needs root: ./run test"]
    fn the_lists_are_read_once_and_true_at_every_look() {
        nix::sched::unshare(nix::sched::CloneFlags::CLONE_NEWNET).expect("root, to make a network namespace");
        let run = |command: &str| {
            assert!(std::process::Command::new("ip").args(command.split(' ')).status().unwrap().success(), "{command}");
        };
        run("link add w0 type veth peer name w1");
        let mirror = Mirror::new().unwrap();
        let read_at = |mirror: &Mirror| mirror.known.lock().unwrap().as_ref().map(|known| known.read_at);
        let v4 = IpAddr::from([10, 77, 0, 3]);
        mirror.look(v4).unwrap();
        let first = read_at(&mirror);
        let agrees = || {
            let (seen, mut read) = (mirror.look(v4).unwrap(), Snapshot::read().unwrap());
            let mut seen = Snapshot::clone(&seen);
            for lists in [&mut seen, &mut read] {
                lists.addresses.sort_by_key(|address| (address.index, address.ip));
                lists.addresses.iter_mut().for_each(|address| address.valid = None);
                lists.addresses.retain(|address| address.ip.is_ipv4());
                lists.links.values_mut().for_each(|link| link.lower = None);
            }
            assert_eq!(seen, read);
            seen.addresses.len()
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
            assert_eq!(agrees(), addresses, "{command}");
        }
        assert_eq!(read_at(&mirror), first);
        run("addr add 10.77.0.3/24 dev w0");
        run("link del w0");
        assert!(mirror.look(v4).unwrap().holders(v4).next().is_none());
        assert_eq!(read_at(&mirror), first);
        run("link add w0 type veth peer name w1");
        run("link set w0 up");
        run("addr add fd77::1/64 dev w0 nodad");
        let v6: IpAddr = "fd77::1".parse().unwrap();
        assert!(mirror.look(v6).unwrap().holders(v6).next().is_some());
    }
}
