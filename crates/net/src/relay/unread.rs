//! Whether programs of this machine have read what they were asked, as the kernel lists their sockets.

use crate::rules::octets;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::Read;
use std::net::IpAddr;
use std::time::{Duration, Instant};

/// For so long a program has to answer what it has read.
const ANSWER: Duration = Duration::from_micros(150);
/// And for so long at most to read it, on a machine that is busy.
const READ: Duration = Duration::from_millis(20);

/// Bytes of an ordinary list.
const ROOM: usize = 16 << 10;
/// Who was too late so often on end reads nothing, and is not waited for again.
const TIMES: u32 = 3;

/// Programs that listen for datagrams.
#[derive(Default)]
pub struct Programs {
    /// Sockets in which something has waited at every look since it waited for too long, and at how many stops it did.
    late: BTreeMap<String, u32>,
}

impl Programs {
    /// Waits until what came for these addresses has been answered.
    pub fn let_answer(&mut self, ips: &[IpAddr]) {
        let began = Instant::now();
        loop {
            let unread = unread(ips);
            self.late.retain(|socket, _| unread.contains(socket));
            if unread.iter().all(|socket| self.late.get(socket).is_some_and(|times| *times >= TIMES)) {
                break;
            }
            if began.elapsed() > READ {
                unread.into_iter().for_each(|socket| *self.late.entry(socket).or_default() += 1);
                return;
            }
            std::thread::sleep(ANSWER);
        }
        std::thread::sleep(ANSWER);
    }
}

/// Sockets at one of these addresses, or at any, in which a datagram waits.
fn unread(ips: &[IpAddr]) -> BTreeSet<String> {
    let list = |name| {
        // The kernel gives as much as there is room for: a longer list is read in few pieces.
        let mut list = String::with_capacity(ROOM);
        let file = File::open(format!("/proc/thread-self/net/{name}"));
        let _ = file.and_then(|mut file| file.read_to_string(&mut list));
        list
    };
    let lists = [list("udp"), list("udp6")];
    lists
        .iter()
        .flat_map(|list| list.lines().skip(1))
        .filter_map(|line| waiting(line, ips))
        .map(str::to_owned)
        .collect()
}

/// The socket's number, if it is one. Its line is `number: local:port remote:port state unsent:unread timer retransmits uid
/// timeout inode ...`; an address is written as 32-bit numbers of this machine.
fn waiting<'a>(line: &'a str, ips: &[IpAddr]) -> Option<&'a str> {
    let words: Vec<&str> = line.split_whitespace().collect();
    let (&[_, local, _, _, queues], inode) = (words.first_chunk()?, words.get(9)?);
    let ((local, _), (_, unread)) = (local.split_once(':')?, queues.split_once(':')?);
    let written = |ip: &IpAddr| -> String {
        let numbers =
            octets(*ip).chunks(4).map(|four| four.try_into().map_or(0, u32::from_ne_bytes)).collect::<Vec<_>>();
        numbers.iter().map(|number| format!("{number:08X}")).collect()
    };
    let is_zero = |text: &str| text.bytes().all(|byte| byte == b'0');
    let is_asked = is_zero(local) || ips.iter().any(|ip| written(ip) == local);
    (is_asked && !is_zero(unread)).then_some(inode)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::UdpSocket;

    /// Harm: a service that waits for the processor loses what it was asked, or a dead one makes every move slow.
    #[test]
    fn who_has_something_to_read_is_waited_for_once() {
        let local: IpAddr = [127, 0, 0, 1].into();
        for (at, asked, other) in
            [("127.0.0.1:0", local, [127, 0, 0, 2].into()), ("[::1]:0", "::1".parse().unwrap(), local)]
        {
            let socket = UdpSocket::bind(at).unwrap();
            let mut programs = Programs::default();
            let before = unread(&[asked]);
            let from = UdpSocket::bind(at).unwrap();
            from.send_to(b"?", socket.local_addr().unwrap()).unwrap();
            let mine = || unread(&[asked]).difference(&before).count();
            assert_eq!(mine(), 1);
            assert_eq!(unread(&[other]).difference(&before).count(), 0);
            for times in 1..=TIMES {
                programs.let_answer(&[asked]);
                assert!(programs.late.values().any(|late| *late == times), "nobody has read it: {times}");
            }
            programs.let_answer(&[asked]);
            assert!(programs.late.values().all(|late| *late <= TIMES), "it was waited for again");
            socket.recv(&mut [0; 8]).unwrap();
            assert_eq!(mine(), 0);
            programs.let_answer(&[asked]);
            assert!(programs.late.keys().all(|socket| before.contains(socket)), "it has read");
        }
    }
}
