//! Asking the wire who has an address: ARP probes and neighbour solicitations from nobody, every 20 ms (R-TAKE-6), and
//! ICMP echo where the addresses of a peer are asked. Neighbours are asked as any machine asks.

mod responders;

use super::address::is_a_daemons;
use super::carrier::Carrier;
use super::icmp::Pinger;
use super::link::{Address, Link, Snapshot, contains};
use super::netlink::Netlink;
use super::packet::{self, ARP, IPV4, IPV6};
use hearth_types::AddressSpec;
use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::socket::SockProtocol;
use responders::{Finding, Frame, Responders, Sender, draw_decoys};
use socket2::Socket;
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fs::File;
use std::io::{self, Read, Write};
use std::net::IpAddr;
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};
use tokio::sync::mpsc;

/// Period of the questions where nobody wants another one.
const PERIOD: Duration = Duration::from_millis(20);
/// What an answer by ICMP gives in place of a hardware address.
pub const ECHO: &str = "ICMP echo";
/// Echo requests whose answer still counts.
const PINGS: usize = 256;

/// One address to ask for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Question<K> {
    /// Returned with every event: the resource, or the peer.
    pub key: K,
    /// The address.
    pub ip: IpAddr,
    /// On which interface to ask by ARP or ND; none: not at all.
    pub interface: Option<String>,
    /// Prefix of the network there, from which unused addresses are drawn.
    pub prefix: u8,
    /// Whether to ask by ICMP echo as well.
    pub icmp: bool,
    /// Whether an address of this machine asks. Else nobody does, and a machine that gets the address just then takes it
    /// for a duplicate. The reply to an open question is not tested for being from a table, only for being from a proxy.
    pub is_open: bool,
    /// The virtual MAC of the address, which gets a copy of each probe. The kernel delivers broadcasts to a macvlan through a
    /// work queue, so a busy owner would respond to them too late.
    pub virtual_mac: Option<[u8; 6]>,
}

impl<K> Question<K> {
    /// A service address on the interface where it would be served. The error is for people.
    pub fn address(key: K, spec: &AddressSpec, snapshot: &Snapshot) -> Result<Question<K>, String> {
        let (link, prefix) = snapshot.home(spec)?;
        Ok(Question {
            key,
            ip: spec.ip,
            interface: Some(link.name.clone()),
            prefix,
            icmp: false,
            is_open: false,
            virtual_mac: None,
        })
    }

    /// An address of a peer: by ICMP, and by ARP or ND if it is in a network of this machine.
    pub fn peer(key: K, ip: IpAddr, snapshot: &Snapshot) -> Question<K> {
        let spec = AddressSpec { ip, prefix: None, interface: None, label: None, broadcast: None };
        let home = snapshot.home(&spec).ok().filter(|(link, _)| link.mac().is_some());
        Question {
            key,
            ip,
            interface: home.map(|(link, _)| link.name.clone()),
            prefix: home.map_or(0, |(_, prefix)| prefix),
            icmp: true,
            is_open: false,
            virtual_mac: None,
        }
    }

    /// Another machine on a wire of this one, that may be asked for ever; none: it is elsewhere, or this one.
    pub fn neighbour(key: K, ip: IpAddr, snapshot: &Snapshot) -> Option<Question<K>> {
        let question = Question { icmp: false, is_open: true, ..Question::peer(key, ip, snapshot) };
        let link = snapshot.link(question.interface.as_ref()?)?;
        (snapshot.holders(ip).next().is_none() && speaker(snapshot, link, ip).is_some()).then_some(question)
    }
}

/// The address by which this machine asks for another one: never one that moves between machines, as far as that is known.
pub(super) fn speaker(snapshot: &Snapshot, link: &Link, ip: IpAddr) -> Option<IpAddr> {
    let is_fit = |own: IpAddr| match own {
        IpAddr::V4(_) => true,
        IpAddr::V6(own) => own.is_unicast_link_local(),
    };
    let mut own = snapshot.addresses.iter().filter(|own| own.index == link.index && !is_a_daemons(own));
    own.find(|own| own.ip.is_ipv4() == ip.is_ipv4() && is_fit(own.ip) && (ip.is_ipv6() || contains(own, ip)))
        .map(|own| own.ip)
}

/// Returns the permanent address of `link` that a machine with the address `ip` is most likely to reach.
fn source_for(snapshot: &Snapshot, link: &Link, ip: IpAddr) -> Option<IpAddr> {
    let is_link_local = |ip: IpAddr| matches!(ip, IpAddr::V6(ip) if ip.is_unicast_link_local());
    let is_usable = |own: &&Address| own.index == link.index && own.ip.is_ipv4() == ip.is_ipv4() && own.ip != ip;
    let usable = snapshot.addresses.iter().filter(is_usable).filter(|own| !is_a_daemons(own));
    usable.min_by_key(|own| (!contains(own, ip), is_link_local(own.ip))).map(|own| own.ip)
}

/// What came of asking.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AskEvent<K> {
    /// A round of questions went out.
    Asked {
        /// Whose: hundreds are one event.
        keys: Vec<K>,
    },
    /// A live machine has the address (R-TAKE-18). Reported at most once per round and hardware address.
    Answered {
        /// Whose.
        key: K,
        /// Hardware address, or [`ECHO`].
        hardware: String,
        /// Whether the evidence is an echo reply, and not an ARP reply or a neighbour advertisement.
        is_echo: bool,
    },
    /// The ARP or ND replies with that hardware address come from a table or a proxy, and do not count. Reported once.
    Proxy {
        /// Whose.
        key: K,
        /// Hardware address.
        hardware: String,
    },
    /// The question could not be asked.
    Trouble {
        /// Whose.
        key: K,
        /// Why not, for people.
        trouble: String,
    },
}

fn format_hardware(hardware: [u8; 6]) -> String {
    hardware.map(|byte| format!("{byte:02x}")).join(":")
}

struct Order<K> {
    questions: Option<Vec<Question<K>>>,
    /// Addresses that must not serve as decoys.
    in_use: Arc<BTreeSet<IpAddr>>,
    period: Duration,
    stop: bool,
}

/// Asks until told otherwise, on a thread of its own that sleeps while there is nothing to ask.
pub struct Asker<K> {
    order: Arc<Mutex<Order<K>>>,
    wake: UnixStream,
    thread: Option<JoinHandle<()>>,
}

impl<K: Clone + Ord + Send + 'static> Asker<K> {
    /// Starts the thread, and gives what it says; needs CAP_NET_RAW once it asks.
    pub fn start() -> io::Result<(Asker<K>, mpsc::UnboundedReceiver<AskEvent<K>>)> {
        let (events, receiver) = mpsc::unbounded_channel();
        // Refused only when nobody wants to know any more.
        Ok((Asker::telling(|| {}, move |event| drop(events.send(event)))?, receiver))
    }

    /// The same where `tell` is told, on that thread, which does `begin` first.
    pub fn telling(
        begin: impl FnOnce() + Send + 'static,
        tell: impl Fn(AskEvent<K>) + Send + 'static,
    ) -> io::Result<Asker<K>> {
        let (wake, woken) = UnixStream::pair()?;
        wake.set_nonblocking(true)?;
        woken.set_nonblocking(true)?;
        let order =
            Arc::new(Mutex::new(Order { questions: None, in_use: Arc::default(), period: PERIOD, stop: false }));
        let inquiry = Inquiry {
            netlink: Netlink::open(SockProtocol::NetlinkRoute, 0)?,
            sender: packet::sender()?,
            random: File::open("/dev/urandom")?,
            pinger: None,
            pings: VecDeque::new(),
            listeners: BTreeMap::new(),
            own: BTreeSet::new(),
            subjects: Vec::new(),
            tell: Box::new(tell),
        };
        let for_thread = order.clone();
        let thread = std::thread::Builder::new().name("ask-wire".into()).stack_size(256 << 10).spawn(move || {
            begin();
            inquiry.run(&for_thread, &woken);
        })?;
        Ok(Asker { order, wake, thread: Some(thread) })
    }

    /// Asks so often from the next round on.
    pub fn set_period(&self, period: Duration) {
        self.order.lock().unwrap_or_else(PoisonError::into_inner).period = period;
    }

    /// Names the cluster's virtual IPs. An owner of many would look like a proxy if they were taken for unused addresses.
    pub fn set_in_use(&self, ips: BTreeSet<IpAddr>) {
        self.order.lock().unwrap_or_else(PoisonError::into_inner).in_use = Arc::new(ips);
    }

    /// The complete set of questions from now on. One that stays keeps what is known of proxies; a new one is asked at
    /// once.
    pub fn set(&self, questions: Vec<Question<K>>) {
        self.order.lock().unwrap_or_else(PoisonError::into_inner).questions = Some(questions);
        self.wake();
    }
}

impl<K> Asker<K> {
    fn wake(&self) {
        // Fails only when thousands of wakes are pending, and then it wakes anyway.
        let _ = (&self.wake).write(&[0]);
    }
}

impl<K> Drop for Asker<K> {
    fn drop(&mut self) {
        self.order.lock().unwrap_or_else(PoisonError::into_inner).stop = true;
        self.wake();
        if let Some(thread) = self.thread.take() {
            // A panic in there was printed by the thread itself.
            let _ = thread.join();
        }
    }
}

/// A question with what its answers have shown.
struct Subject<K> {
    question: Question<K>,
    responders: Responders,
    /// The index of the interface and the sender of the latest round.
    origin: Option<(u32, Sender)>,
    reported: BTreeSet<[u8; 6]>,
}

struct Inquiry<K> {
    netlink: Netlink,
    sender: Socket,
    random: File,
    pinger: Option<Pinger>,
    pings: VecDeque<(IpAddr, u64)>,
    listeners: BTreeMap<(u32, u16), Socket>,
    own: BTreeSet<[u8; 6]>,
    subjects: Vec<Subject<K>>,
    tell: Box<dyn Fn(AskEvent<K>) + Send>,
}

impl<K: Clone + Ord> Inquiry<K> {
    fn run(mut self, order: &Mutex<Order<K>>, woken: &UnixStream) {
        let mut next = Instant::now();
        loop {
            self.wait(woken, (!self.subjects.is_empty()).then_some(next));
            let _ = (&*woken).read(&mut [0; 64]); // Only empties it; what was ordered stands in `order`.
            let period = {
                let mut order = order.lock().unwrap_or_else(PoisonError::into_inner);
                if order.stop {
                    return;
                }
                if order.questions.take().is_some_and(|questions| self.replace(questions, &order.in_use)) {
                    next = Instant::now();
                }
                order.period
            };
            self.read_answers();
            let now = Instant::now();
            if now >= next && !self.subjects.is_empty() {
                self.round();
                next = (next + period).max(now);
            }
        }
    }

    fn wait(&self, woken: &UnixStream, until: Option<Instant>) {
        let mut fds = vec![PollFd::new(woken.as_fd(), PollFlags::POLLIN)];
        fds.extend(self.listeners.values().map(|socket| PollFd::new(socket.as_fd(), PollFlags::POLLIN)));
        if let Some(pinger) = &self.pinger {
            fds.extend(pinger.sockets().map(|socket| PollFd::new(socket, PollFlags::POLLIN)));
        }
        let timeout = until.map_or(PollTimeout::NONE, |until| {
            // One more millisecond, because poll rounds down and would spin.
            let left = until.saturating_duration_since(Instant::now()).as_micros().div_ceil(1000);
            PollTimeout::try_from(left as u32).unwrap_or(PollTimeout::MAX)
        });
        // An interrupted or refused wait only makes this round come early.
        let _ = poll(&mut fds, timeout);
    }

    /// True if there is a new one.
    fn replace(&mut self, questions: Vec<Question<K>>, in_use: &BTreeSet<IpAddr>) -> bool {
        let mut is_new = false;
        let place = |question: &Question<K>| (question.key.clone(), question.ip);
        let old = std::mem::take(&mut self.subjects);
        let mut old: BTreeMap<_, _> = old.into_iter().map(|subject| (place(&subject.question), subject)).collect();
        let asked: BTreeSet<IpAddr> = questions.iter().map(|question| question.ip).chain(in_use.clone()).collect();
        for question in questions {
            let known = old.remove(&place(&question)).filter(|subject| subject.question == question);
            is_new |= known.is_none();
            let subject = known.unwrap_or_else(|| {
                let mut nonce = [0; 8];
                // Without randomness the payload still names the responder, and only forgery becomes easier.
                let _ = self.random.read_exact(&mut nonce);
                let decoys = draw_decoys(&mut self.random, (question.ip, question.prefix), &asked);
                let responders = Responders::new(question.ip, decoys, nonce, question.is_open);
                Subject { question, responders, origin: None, reported: BTreeSet::new() }
            });
            self.subjects.push(subject);
        }
        if self.subjects.is_empty() {
            self.listeners.clear();
            self.pings.clear();
            self.pinger = None;
        }
        is_new
    }

    fn round(&mut self) {
        let snapshot = match Snapshot::read_through(&self.netlink) {
            Ok(snapshot) => snapshot,
            Err(error) => return self.report_failure(&format!("the list of interfaces cannot be read: {error}")),
        };
        self.own = snapshot.responding_macs().collect();
        let (mut used, mut keys) = (BTreeSet::new(), Vec::new());
        for at in 0..self.subjects.len() {
            self.subjects[at].reported.clear();
            let question = self.subjects[at].question.clone();
            let asked = self.ask(&question, at, &snapshot, &mut used);
            let pinged = if question.icmp { self.ping(question.ip) } else { Ok(false) };
            match (asked, pinged) {
                _ if self.subjects[at].responders.is_undecided() => {}
                (Ok(true), _) | (_, Ok(true)) => keys.push(question.key),
                (Err(trouble), _) | (_, Err(trouble)) => self.say(AskEvent::Trouble { key: question.key, trouble }),
                (Ok(false), Ok(false)) => {}
            }
        }
        if !keys.is_empty() {
            self.say(AskEvent::Asked { keys });
        }
        self.listeners.retain(|listener, _| used.contains(listener));
    }

    fn ask(
        &mut self,
        question: &Question<K>,
        at: usize,
        snapshot: &Snapshot,
        used: &mut BTreeSet<(u32, u16)>,
    ) -> Result<bool, String> {
        let Some(name) = &question.interface else { return Ok(false) };
        let (ip, link) = (question.ip, snapshot.link(name).ok_or_else(|| format!("there is no interface {name}"))?);
        if !link.is_up() || snapshot.carrier(name) == Carrier::Down {
            return Err(format!("no link on {name}, so it cannot be probed for {ip}"));
        }
        if !link.has_neighbours() {
            return Ok(true);
        }
        let hardware = link.mac().ok_or_else(|| {
            format!("{name} is not Ethernet, so it cannot be probed for {ip} (`wire_check no` skips the probe)")
        })?;
        let source = if question.is_open { speaker(snapshot, link, ip) } else { source_for(snapshot, link, ip) };
        if question.is_open && source.is_none() {
            return Err(format!("{name} has no address of its own from which to probe for {ip}"));
        }
        let protocols: &[u16] = if ip.is_ipv4() { &[ARP, IPV4] } else { &[IPV6] };
        used.extend(protocols.iter().map(|protocol| (link.index, *protocol)));
        let sender = Sender { hardware, ip: source };
        self.subjects[at].origin = Some((link.index, sender));
        let mut frames = self.subjects[at].responders.next_round(sender);
        let direct = question.virtual_mac.zip(frames.first());
        frames.extend(direct.map(|(mac, (protocol, probe))| (*protocol, [&mac, &probe[mac.len()..]].concat())));
        self.send(link.index, frames).map_err(|error| format!("cannot probe for {ip} on {name}: {error}"))?;
        Ok(true)
    }

    /// Sends frames on an interface, and listens there for their replies.
    fn send(&mut self, index: u32, frames: Vec<Frame>) -> io::Result<()> {
        for (protocol, frame) in frames {
            if let Entry::Vacant(free) = self.listeners.entry((index, protocol)) {
                free.insert(packet::answer_listener((index, protocol))?);
            }
            self.sender.send_to(&frame, &packet::exit(index, protocol))?;
        }
        Ok(())
    }

    fn ping(&mut self, ip: IpAddr) -> Result<bool, String> {
        let failed = |error: io::Error| format!("cannot ping {ip}: {error}");
        let pinger = match self.pinger.take() {
            Some(pinger) => pinger,
            None => Pinger::new().map_err(failed)?,
        };
        let sent = self.pinger.insert(pinger).send(ip).map_err(failed)?;
        self.pings.push_back((ip, sent));
        if self.pings.len() > PINGS {
            self.pings.pop_front();
        }
        Ok(true)
    }

    fn read_answers(&mut self) {
        let (mut answers, mut failure) = (Vec::new(), None);
        for ((index, protocol), socket) in &self.listeners {
            let mut frame = [0; 1514];
            loop {
                match (&*socket).read(&mut frame) {
                    Ok(length) => answers.push((*index, *protocol, frame[..length].to_vec())),
                    Err(error) if error.raw_os_error() == Some(Errno::EINTR as i32) => {}
                    // The next round reports an interface that is down.
                    Err(error) if matches!(error.raw_os_error(), Some(libc::EAGAIN | libc::ENETDOWN)) => break,
                    Err(error) => {
                        failure = Some(format!("responses cannot be read: {error}"));
                        break;
                    }
                }
            }
        }
        if let Some(trouble) = failure {
            self.report_failure(&trouble);
        }
        for (index, protocol, frame) in answers {
            if let Some(reply) = packet::neighbour_reply(protocol, &frame).filter(|it| !self.own.contains(&it.hardware))
            {
                self.on_reply(index, &reply);
            } else if let Some((from, payload)) = packet::echo_reply(protocol, &frame) {
                for at in 0..self.subjects.len() {
                    if let Some(hardware) = self.subjects[at].responders.on_echo(from, payload) {
                        self.report_alive(at, hardware, true);
                    }
                }
            }
        }
        let echoes = self.pinger.as_ref().map(Pinger::receive).unwrap_or_default();
        for echo in echoes.into_iter().filter(|echo| self.pings.contains(echo)) {
            let asked = self.subjects.iter().filter(|subject| subject.question.icmp && subject.question.ip == echo.0);
            for subject in asked {
                let key = subject.question.key.clone();
                self.say(AskEvent::Answered { key, hardware: ECHO.into(), is_echo: true });
            }
        }
    }

    fn on_reply(&mut self, index: u32, reply: &packet::NeighbourReply) {
        for at in 0..self.subjects.len() {
            let subject = &mut self.subjects[at];
            let Some((_, sender)) = subject.origin.filter(|(origin, _)| *origin == index) else { continue };
            match subject.responders.on_reply(reply) {
                Some(Finding::Alive) => self.report_alive(at, reply.hardware, false),
                Some(Finding::Table) => {
                    let key = subject.question.key.clone();
                    self.say(AskEvent::Proxy { key, hardware: format_hardware(reply.hardware) });
                }
                Some(Finding::Discovered) => {
                    let frames = subject.responders.tests(sender, reply.hardware);
                    // The next round repeats the tests, and reports an error.
                    let _ = self.send(index, frames);
                }
                None => {}
            }
        }
    }

    fn report_alive(&mut self, at: usize, hardware: [u8; 6], is_echo: bool) {
        if self.subjects[at].reported.insert(hardware) {
            let key = self.subjects[at].question.key.clone();
            self.say(AskEvent::Answered { key, hardware: format_hardware(hardware), is_echo });
        }
    }

    fn report_failure(&self, trouble: &str) {
        for subject in &self.subjects {
            self.say(AskEvent::Trouble { key: subject.question.key.clone(), trouble: trouble.to_owned() });
        }
    }

    fn say(&self, event: AskEvent<K>) {
        (self.tell)(event);
    }
}
