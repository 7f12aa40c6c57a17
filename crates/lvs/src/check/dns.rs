//! A name server: whether it answers, and with what.

use super::{Verdict, matches, plain, span};
use hearth_director::balance::Check;
use std::io;
use std::net::{IpAddr, SocketAddr};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, UdpSocket};
use tokio::time::timeout;

/// Number of the question; of one connection each.
const ID: [u8; 2] = [0x48, 0x61];
/// So many questions in the time that there is: one may get lost.
const TRIES: u32 = 3;
const A: u16 = 1;
const NS: u16 = 2;
const PTR: u16 = 12;
const AAAA: u16 = 28;
const CNAME: u16 = 5;

/// Asks over UDP.
pub(super) async fn over_udp(source: Option<IpAddr>, check: &Check, name: &str, expect: Option<&str>) -> Verdict {
    let any = if check.ip.is_ipv4() { IpAddr::from([0; 4]) } else { IpAddr::from([0; 16]) };
    let open = async {
        let socket = UdpSocket::bind(SocketAddr::new(source.unwrap_or(any), 0)).await?;
        socket.connect((check.ip, check.port)).await?;
        io::Result::Ok(socket)
    };
    let socket = open.await.map_err(|error| plain(&error))?;
    let question = question(name, expect);
    for _ in 0..TRIES {
        socket.send(&question).await.map_err(|error| plain(&error))?;
        let mut answer = [0; 4096];
        match timeout(check.pace.connect / TRIES, socket.recv(&mut answer)).await {
            Ok(Ok(length)) => return judge(&answer[..length], name, expect),
            Ok(Err(error)) => return Err(plain(&error)),
            Err(_) => {}
        }
    }
    Err(format!("silent for {}", span(check.pace.connect)))
}

/// Asks on an open connection.
pub(super) async fn over_tcp(mut stream: TcpStream, name: &str, expect: Option<&str>) -> Verdict {
    let question = question(name, expect);
    let talk = async {
        stream.write_all(&[&(question.len() as u16).to_be_bytes()[..], &question].concat()).await?;
        let length = stream.read_u16().await?;
        let mut answer = vec![0; length.into()];
        stream.read_exact(&mut answer).await?;
        io::Result::Ok(answer)
    };
    judge(&talk.await.map_err(|error| plain(&error))?, name, expect)
}

/// What is asked for: the name of an address, else the address of a name; without a name, who serves the root.
fn question(name: &str, expect: Option<&str>) -> Vec<u8> {
    let (name, kind) = match name.parse::<IpAddr>() {
        Ok(IpAddr::V4(ip)) => {
            let [a, b, c, d] = ip.octets();
            (format!("{d}.{c}.{b}.{a}.in-addr.arpa"), PTR)
        }
        Ok(IpAddr::V6(ip)) => {
            let digits = ip.octets().into_iter().rev().map(|byte| format!("{:x}.{:x}.", byte & 15, byte >> 4));
            (digits.collect::<String>() + "ip6.arpa", PTR)
        }
        Err(_) if name.is_empty() => (String::new(), NS),
        Err(_) if expect.is_some_and(|text| text.contains(':')) => (name.to_owned(), AAAA),
        Err(_) => (name.to_owned(), A),
    };
    let mut out = [&ID[..], &[1, 0, 0, 1, 0, 0, 0, 0, 0, 0]].concat();
    for label in name.split('.').filter(|label| !label.is_empty()) {
        let label = &label.as_bytes()[..label.len().min(63)];
        out.push(label.len() as u8);
        out.extend_from_slice(label);
    }
    out.push(0);
    out.extend_from_slice(&kind.to_be_bytes());
    out.extend_from_slice(&[0, 1]);
    out
}

fn judge(answer: &[u8], name: &str, expect: Option<&str>) -> Verdict {
    let is_answer = answer.len() >= 12 && answer[..2] == ID && answer[2] & 0x80 != 0;
    if !is_answer {
        return Err("its answer is no DNS".into());
    }
    match answer[3] & 15 {
        0 => {}
        2 => return Err(format!("it cannot resolve {name} (SERVFAIL)")),
        3 => return Err(format!("it knows no {name} (NXDOMAIN)")),
        5 => return Err("it refuses to answer".into()),
        code => return Err(format!("it answers with error {code}")),
    }
    let Some(expect) = expect else { return Ok(()) };
    let found = records(answer).unwrap_or_default();
    // A whole address is that one; anything else may be a part of what is answered, as in old files.
    let is_part = |text: &str| expect.parse::<IpAddr>().is_err() && matches(text.as_bytes(), expect).is_ok();
    let is_it = |text: &String| {
        let text = text.trim_end_matches('.');
        text.eq_ignore_ascii_case(expect.trim_end_matches('.')) || is_part(text)
    };
    match found.iter().any(is_it) {
        true => Ok(()),
        false if found.is_empty() => Err(format!("it has no answer for {name}")),
        false => Err(format!("it resolves {name} to {}", found.join(", "))),
    }
}

fn number(answer: &[u8], at: usize) -> Option<usize> {
    Some(usize::from(u16::from_be_bytes(answer.get(at..at + 2)?.try_into().ok()?)))
}

/// The name at a place, and what stands behind it.
fn name_at(answer: &[u8], mut at: usize) -> Option<(String, usize)> {
    let (mut name, mut behind) = (String::new(), None);
    // Names that refer to themselves end here.
    for _ in 0..128 {
        let length = usize::from(*answer.get(at)?);
        match length {
            0 => return Some((name, behind.unwrap_or(at + 1))),
            192.. => {
                behind.get_or_insert(at + 2);
                at = number(answer, at)? & 0x3fff;
            }
            _ => {
                name += &String::from_utf8_lossy(answer.get(at + 1..at + 1 + length)?);
                name.push('.');
                at += 1 + length;
            }
        }
    }
    None
}

/// Addresses and names in the answer.
fn records(answer: &[u8]) -> Option<Vec<String>> {
    let (mut at, mut found) = (12, Vec::new());
    for _ in 0..number(answer, 4)? {
        at = name_at(answer, at)?.1 + 4;
    }
    for _ in 0..number(answer, 6)? {
        at = name_at(answer, at)?.1;
        let (kind, length) = (number(answer, at)? as u16, number(answer, at + 8)?);
        let data = answer.get(at + 10..at + 10 + length)?;
        match kind {
            A => found.push(IpAddr::from(<[u8; 4]>::try_from(data).ok()?).to_string()),
            AAAA => found.push(IpAddr::from(<[u8; 16]>::try_from(data).ok()?).to_string()),
            PTR | CNAME => found.push(name_at(answer, at + 10)?.0),
            _ => {}
        }
        at += 10 + length;
    }
    Some(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn answer(code: u8) -> Vec<u8> {
        let mut answer = question("example.org", None);
        answer[2] |= 0x80;
        answer[3] = code;
        answer[7] = 1;
        answer.extend([192, 12, 0, 1, 0, 1, 0, 0, 0, 60, 0, 4, 192, 0, 2, 1]);
        answer
    }

    #[test]
    fn an_answer_is_compared_with_what_is_expected() {
        assert_eq!(judge(&answer(0), "example.org", Some("192.0.2.1")), Ok(()));
        assert_eq!(judge(&answer(0), "example.org", None), Ok(()));
        assert_eq!(judge(&answer(0), "example.org", Some(r"^192\.0\.2\.")), Ok(()));
        assert!(judge(&answer(0), "example.org", Some("192.0.2.10")).is_err());
        let wrong = judge(&answer(0), "example.org", Some("192.0.2.9"));
        assert_eq!(wrong, Err("it resolves example.org to 192.0.2.1".into()));
        assert!(judge(&answer(2), "example.org", None).is_err());
    }

    /// Harm: one hostile datagram ends the director.
    #[test]
    fn answers_that_are_cut_or_refer_to_themselves_are_read_to_no_end() {
        let whole = answer(0);
        for length in 0..whole.len() {
            assert!(judge(&whole[..length], "example.org", Some("192.0.2.1")).is_err(), "{length}");
        }
        let mut circle = whole;
        circle[12..14].copy_from_slice(&[192, 12]);
        assert_eq!(records(&circle), None);
    }

    #[test]
    fn an_address_is_asked_for_its_name() {
        let text = String::from_utf8_lossy(&question("192.0.2.1", None)).into_owned();
        assert!(text.contains("\u{1}1\u{1}2\u{1}0\u{3}192\u{7}in-addr\u{4}arpa"), "{text:?}");
    }
}
