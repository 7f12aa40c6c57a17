//! The DNS check: builds the query and evaluates the response.

use super::describe_error;
use super::pattern::ResponsePattern;
use anyhow::{Result, anyhow, bail};
use simple_dns::rdata::RData;
use simple_dns::{CLASS, Name, Packet, PacketFlag, Question, RCODE, TYPE, header_buffer};
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// The query ID. It can be constant because every check has its own socket.
const QUERY_ID: u16 = 0x4861;

/// Runs the check on an open TCP connection.
pub(super) async fn query_over_tcp(mut stream: TcpStream, name: &str, expect: Option<&str>) -> Result<()> {
    let query = build_query(name, expect)?;
    let exchange = async {
        stream.write_all(&[&(query.len() as u16).to_be_bytes()[..], &query].concat()).await?;
        let mut response = vec![0; stream.read_u16().await?.into()];
        stream.read_exact(&mut response).await?;
        io::Result::Ok(response)
    };
    evaluate_response(&exchange.await.map_err(describe_error)?, name, expect)
}

/// Builds a PTR query for an address, an A or AAAA query for a name, and an NS query for the root if `name` is empty.
pub(super) fn build_query(name: &str, expect: Option<&str>) -> Result<Vec<u8>> {
    let (name, kind) = match name.parse::<IpAddr>() {
        Ok(IpAddr::V4(ip)) => {
            let [a, b, c, d] = ip.octets();
            (format!("{d}.{c}.{b}.{a}.in-addr.arpa"), TYPE::PTR)
        }
        Ok(IpAddr::V6(ip)) => {
            let digits = ip.octets().into_iter().rev().map(|byte| format!("{:x}.{:x}.", byte & 15, byte >> 4));
            (digits.collect::<String>() + "ip6.arpa", TYPE::PTR)
        }
        Err(_) if name.is_empty() => (String::new(), TYPE::NS),
        Err(_) if expect.is_some_and(expects_ipv6) => (name.to_owned(), TYPE::AAAA),
        Err(_) => (name.to_owned(), TYPE::A),
    };

    let invalid = |_| anyhow!("`{name}` is not a valid DNS name");
    let mut packet = Packet::new_query(QUERY_ID);
    packet.set_flags(PacketFlag::RECURSION_DESIRED);
    packet.questions.push(Question::new(Name::new(&name).map_err(invalid)?, kind.into(), CLASS::IN.into(), false));
    packet.build_bytes_vec().map_err(invalid)
}

/// Returns true if the pattern contains a colon that is not regular expression syntax, as in `(?:` or `[[:digit:]]`.
fn expects_ipv6(pattern: &str) -> bool {
    ["?:", "?i:", "[[:", ":]]"]
        .iter()
        .fold(pattern.to_owned(), |remaining, syntax| remaining.replace(syntax, ""))
        .contains(':')
}

/// Accepts a message whose header marks it as the response to our query.
pub(super) fn check_header(message: &[u8]) -> Result<()> {
    let has_query_id = header_buffer::id(message).is_ok_and(|id| id == QUERY_ID);
    match has_query_id && has_flag(message, PacketFlag::RESPONSE) {
        true => Ok(()),
        false => bail!("the response is not valid DNS"),
    }
}

/// Returns true if the response did not fit into a datagram.
pub(super) fn is_truncated(response: &[u8]) -> bool {
    has_flag(response, PacketFlag::TRUNCATION)
}

fn has_flag(message: &[u8], flag: PacketFlag) -> bool {
    header_buffer::has_flags(message, flag).unwrap_or(false)
}

/// Checks the response code and compares the answer records with `expect`.
pub(super) fn evaluate_response(response: &[u8], name: &str, expect: Option<&str>) -> Result<()> {
    check_header(response)?;

    let invalid = |error| anyhow!("the response is not valid DNS ({error})");
    match header_buffer::rcode(response).map_err(invalid)? {
        RCODE::NoError => {}
        // A healthy authoritative server refuses the query for the root.
        RCODE::Refused if name.is_empty() => {}
        RCODE::ServerFailure => bail!("the server cannot resolve {name} (SERVFAIL)"),
        RCODE::NameError => bail!("{name} does not exist (NXDOMAIN)"),
        RCODE::Refused => bail!("the server refused the query (REFUSED)"),
        code => bail!("the server returned DNS error {code:?}"),
    }

    let Some(expect) = expect else { return Ok(()) };
    let packet = Packet::parse(response).map_err(invalid)?;
    let found: Vec<String> = packet.answers.iter().filter_map(|record| record_text(&record.rdata)).collect();
    let pattern = ResponsePattern::new(expect)?;
    // A complete address must match exactly; anything else is a name or a pattern.
    let is_expected = |text: &String| match expect.parse::<IpAddr>() {
        Ok(address) => text.parse() == Ok(address),
        Err(_) => text.eq_ignore_ascii_case(expect.trim_end_matches('.')) || pattern.matches_response(text.as_bytes()),
    };
    match found.iter().any(is_expected) {
        true => Ok(()),
        false if found.is_empty() => bail!("the server has no record for {name}"),
        false => bail!("the server resolves {name} to {}", found.join(", ")),
    }
}

fn record_text(data: &RData<'_>) -> Option<String> {
    match data {
        RData::A(record) => Some(Ipv4Addr::from(record.address).to_string()),
        RData::AAAA(record) => Some(Ipv6Addr::from(record.address).to_string()),
        RData::PTR(name) => Some(name.0.to_string()),
        RData::CNAME(name) => Some(name.0.to_string()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn response(code: u8) -> Vec<u8> {
        let mut response = build_query("example.org", None).expect("a valid name");
        response[2] |= 0x80;
        response[3] = code;
        response[7] = 1;
        response.extend([192, 12, 0, 1, 0, 1, 0, 0, 0, 60, 0, 4, 192, 0, 2, 1]);
        response
    }

    #[test]
    fn answer_records_are_compared_with_the_expected_value() {
        evaluate_response(&response(0), "example.org", Some("192.0.2.1")).unwrap();
        evaluate_response(&response(0), "example.org", None).unwrap();
        evaluate_response(&response(0), "example.org", Some(r"^192\.0\.2\.")).unwrap();
        assert!(evaluate_response(&response(0), "example.org", Some("192.0.2.10")).is_err());
        let mismatch = evaluate_response(&response(0), "example.org", Some("192.0.2.9"));
        assert_eq!(format!("{:#}", mismatch.unwrap_err()), "the server resolves example.org to 192.0.2.1");
        assert!(evaluate_response(&response(2), "example.org", None).is_err());
    }

    /// Harm: one hostile datagram crashes the director.
    #[test]
    fn truncated_and_self_referencing_responses_are_rejected() {
        let complete = response(0);
        for length in 0..complete.len() {
            assert!(evaluate_response(&complete[..length], "example.org", Some("192.0.2.1")).is_err(), "{length}");
        }
        let mut cyclic = complete;
        cyclic[12..14].copy_from_slice(&[192, 12]);
        assert!(evaluate_response(&cyclic, "example.org", Some("192.0.2.1")).is_err());
    }

    #[test]
    fn an_address_is_queried_by_reverse_lookup() {
        let text = String::from_utf8_lossy(&build_query("192.0.2.1", None).expect("a valid name")).into_owned();
        assert!(text.contains("\u{1}1\u{1}2\u{1}0\u{3}192\u{7}in-addr\u{4}arpa"), "{text:?}");
    }
}
