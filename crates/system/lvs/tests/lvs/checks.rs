//! A healthy real server passes its check, however unusual its response; a broken one fails with a reason.

use crate::servers::{self, read_request};
use hearth_director::balance::{CheckKind, CheckTiming, GreetingProtocol, HttpCheck, ServerCheck};
use hearth_lvs::HealthChecker;
use simple_dns::rdata::{A, RData};
use simple_dns::{CLASS, Packet, PacketFlag, QTYPE, RCODE, ResourceRecord, TYPE};
use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, TcpListener, UdpSocket};
use std::time::Duration;

const LONG_TIMEOUT: Duration = Duration::from_secs(60);
/// The timeout of checks that are expected to time out.
const SHORT_TIMEOUT: Duration = Duration::from_millis(300);

async fn check_within(response_timeout: Duration, port: u16, kind: CheckKind) -> Result<(), String> {
    let timing =
        CheckTiming { interval: LONG_TIMEOUT, connect_timeout: LONG_TIMEOUT, response_timeout, fall: 1, rise: 1 };
    HealthChecker::default()
        .run(&ServerCheck { ip: Ipv4Addr::LOCALHOST.into(), port, kind, timing })
        .await
        .map_err(|error| format!("{error:#}"))
}

async fn run_check(port: u16, kind: CheckKind) -> Result<(), String> {
    check_within(LONG_TIMEOUT, port, kind).await
}

fn http_check(pattern: &str) -> HttpCheck {
    HttpCheck { path: "/".into(), pattern: (!pattern.is_empty()).then(|| pattern.into()), ..HttpCheck::default() }
}

async fn check_response(response: &str, pattern: &str) -> Result<(), String> {
    let response = response.to_owned();
    run_check(servers::start_http(move |_| response.clone()), CheckKind::Http(http_check(pattern))).await
}

fn udp_socket() -> UdpSocket {
    UdpSocket::bind("127.0.0.1:0").unwrap()
}

#[tokio::test]
async fn unusual_responses_do_not_remove_a_healthy_web_server() {
    let cookies = "Set-Cookie: a=b\r\n".repeat(300);
    for (response, pattern) in [
        (
            "HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 103 Early Hints\r\nLink: </s>\r\n\r\nHTTP/1.1 200 OK\r\n\r\nready",
            "^ready$",
        ),
        ("HTTP/1.1 200 OK\nContent-Length: 6\n\nready\n", "^ready$"),
        ("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nrea\r\n2\r\ndy\r\n0\r\n\r\n", "^ready$"),
        ("HTTP/1.1 200 OK\r\nContent-Length: 40\r\n\r\nready", "^ready$"),
        ("HTTP/1.1 200\r\nFolded: a\r\n b\r\nSpaced : c\r\nno colon\r\n\r\nready", "ready"),
        (&format!("HTTP/1.1 200 OK\r\n{cookies}\r\nready"), "ready"),
        ("HTTP/1.0 200 OK\n", ""),
        ("HTTP/1.1 204 No Content\r\n\r\n", ""),
        ("HTTP/1.0 302 Found\r\nLocation: /login\r\n\r\n", ""),
    ] {
        assert_eq!(check_response(response, pattern).await, Ok(()), "{response}");
    }
}

#[tokio::test]
async fn a_broken_web_server_is_removed_with_a_reason() {
    for (response, pattern, reason) in [
        ("HTTP/1.1 200 OK\r\nServer: ready\r\n\r\ndown", "ready", "the response does not match `ready`"),
        ("HTTP/1.1 103 Early Hints\r\n\r\nHTTP/1.1 503 Busy\r\n\r\nready", "ready", "HTTP status 503"),
        ("HTTP/1.1 103 Early Hints\r\n\r\n", "", "closed the connection without a response"),
        ("HTTP/1.0 500 Oops\n", "", "HTTP status 500"),
        ("HTTP/1.0 302 Found\r\nLocation: ftp://a/\r\n\r\n", "x", "HTTP status 302 to ftp://a/"),
        ("HTTP/1.0 302 Found\r\nLocation: /\r\n\r\n", "x", "more than 7 redirects"),
        ("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\nfffffffffffffffff\r\nready", "ready", "does not match"),
        ("SSH-2.0-x\r\n", "", "not valid HTTP"),
        ("HTTP/1.1 20", "", "not valid HTTP"),
        ("", "", "closed the connection without a response"),
    ] {
        let result = check_response(response, pattern).await;
        assert!(result.as_ref().is_err_and(|error| error.contains(reason)), "{response}: {result:?}");
    }
}

#[tokio::test]
async fn a_pattern_is_found_at_the_end_of_a_large_page() {
    for (length, pattern) in [(150_000, "^<html>x+</html>$"), (20_000_000, "x</html>")] {
        let response = format!("HTTP/1.1 200 OK\r\n\r\n<html>{}</html>", "x".repeat(length));
        assert_eq!(check_response(&response, pattern).await, Ok(()), "{length}");
        assert!(check_response(&response, "<body>").await.is_err(), "{length}");
    }
}

#[tokio::test]
async fn a_page_that_never_ends_passes_only_if_it_contains_the_pattern() {
    let port = servers::start_tcp(|mut stream| {
        stream.write_all(b"HTTP/1.1 200 OK\r\n\r\nevent: ready\n")?;
        io::copy(&mut stream, &mut io::sink()).map(drop)
    });
    // The server responds before it reads the request, and serves the next check only after this one has disconnected.
    for _ in 0..3 {
        assert_eq!(run_check(port, CheckKind::Http(http_check("re.dy"))).await, Ok(()));
    }
    for pattern in ["done", ""] {
        assert_eq!(
            check_within(SHORT_TIMEOUT, port, CheckKind::Http(http_check(pattern))).await,
            Err("no response within 300 ms".into())
        );
    }
}

#[tokio::test]
async fn seven_redirects_are_followed() {
    let port = servers::start_http(|request| match request.split(' ').nth(1).unwrap().len() {
        8 => "HTTP/1.1 200 OK\n\nready".into(),
        length => format!("HTTP/1.1 302 Found\nLocation: /{}\n\n", "x".repeat(length)),
    });
    assert_eq!(run_check(port, CheckKind::Http(http_check("ready"))).await, Ok(()));
}

#[tokio::test]
async fn configured_text_cannot_add_headers_and_a_proxy_gets_the_whole_url() {
    let port = servers::start_http(|request| format!("HTTP/1.1 200 OK\r\n\r\n{request}"));
    for (path, host, request) in [
        ("/a b\r\nX: <y>", Some("shop\r\nY:z"), "^GET /a%20b%0D%0AX:%20%3Cy%3E HTTP/1.1\r\nHost: shopY:z\r\n"),
        ("http://origin.example/a", None, "^GET http://origin.example/a HTTP/1.1\r\nHost: origin.example\r\n"),
    ] {
        let page = HttpCheck { path: path.into(), host: host.map(Into::into), ..http_check(request) };
        assert_eq!(run_check(port, CheckKind::Http(page)).await, Ok(()));
    }
}

#[tokio::test]
async fn https_needs_one_connection_and_no_valid_certificate() {
    for version in rustls::ALL_VERSIONS {
        let port = servers::start_https(version);
        for (host, name) in [(None, "^anonymous$"), (Some("shop.example:8443"), "^shop.example$")] {
            let page = HttpCheck { over_tls: true, host: host.map(Into::into), ..http_check(name) };
            assert_eq!(run_check(port, CheckKind::Http(page)).await, Ok(()), "{version:?}");
        }
        assert_eq!(run_check(port, CheckKind::Tls).await, Ok(()));
    }
}

#[tokio::test]
async fn a_server_without_modern_tls_passes_only_the_tls_check() {
    let responding = |response: &'static [u8]| {
        servers::start_tcp(move |mut stream| {
            stream.write_all(response)?;
            io::copy(&mut stream, &mut io::sink()).map(drop)
        })
    };
    let https = || CheckKind::Http(HttpCheck { over_tls: true, ..http_check("") });
    let protocol_version_alert = responding(&[21, 3, 1, 0, 2, 2, 70]);
    assert_eq!(run_check(protocol_version_alert, CheckKind::Tls).await, Ok(()));
    assert!(run_check(protocol_version_alert, https()).await.is_err_and(|reason| reason.contains("TLS 1.2")));
    let plain = responding(b"HTTP/1.1 400 Bad Request\r\n\r\n");
    for kind in [CheckKind::Tls, https()] {
        assert!(run_check(plain, kind).await.is_err_and(|reason| reason.contains("does not use TLS")));
    }
}

fn text_check(pattern: &str, over_tcp: bool) -> CheckKind {
    CheckKind::Text { send: "status".into(), pattern: Some(pattern.into()), over_tcp }
}

#[tokio::test]
async fn simpletcp_ends_its_request_and_matches_each_line() {
    let port = servers::start_tcp(|mut stream| {
        let mut request = String::new();
        stream.read_to_string(&mut request)?;
        stream.write_all(format!("first\n{request}: up\n{}last", "filler\n".repeat(12_000)).as_bytes())
    });
    for pattern in ["^status: up$", "^last$", r"first\nstatus"] {
        assert_eq!(run_check(port, text_check(pattern, true)).await, Ok(()), "{pattern}");
    }
    assert_eq!(run_check(port, text_check("^up$", true)).await, Err("the response does not match `^up$`".into()));
    let prompt = servers::start_tcp(|mut stream| {
        stream.write_all(b"login: ")?;
        // The connection stays open.
        std::mem::forget(stream);
        Ok(())
    });
    assert_eq!(run_check(prompt, text_check("login", true)).await, Ok(()));
    assert!(run_check(servers::start_tcp(|_| Ok(())), text_check("", true)).await.is_err());
}

#[tokio::test]
async fn simpletcp_over_udp_survives_a_lost_request() {
    let mut requests = 0;
    let port = servers::start_udp(udp_socket(), move |request| {
        requests += 1;
        if requests == 1 { Vec::new() } else { vec![b"first\n".to_vec(), [b"second\n", request, b"\n"].concat()] }
    });
    assert_eq!(run_check(port, text_check("^status$", false)).await, Ok(()));
    assert!(check_within(SHORT_TIMEOUT, port, text_check("^other$", false)).await.is_err());
}

/// Builds a response with the address 192.0.2.7 for an A query, and a refusal for any other.
fn dns_response(query: &[u8]) -> Packet<'_> {
    let mut packet = Packet::parse(query).unwrap().into_reply();
    let question = packet.questions[0].clone();
    match question.qtype {
        QTYPE::TYPE(TYPE::A) => {
            let data = RData::A(A::from(Ipv4Addr::new(192, 0, 2, 7)));
            packet.answers.push(ResourceRecord::new(question.qname, CLASS::IN, 60, data));
        }
        _ => *packet.rcode_mut() = RCODE::Refused,
    }
    packet
}

fn dns_check(name: &str, expect: Option<&str>) -> CheckKind {
    CheckKind::Dns { name: name.into(), expect: expect.map(Into::into), over_tcp: false }
}

#[tokio::test]
async fn a_stray_datagram_or_a_group_in_the_pattern_does_not_remove_a_name_server() {
    let port = servers::start_udp(udp_socket(), |query| {
        vec![b"noise".to_vec(), dns_response(query).build_bytes_vec().unwrap()]
    });
    for expect in ["192.0.2.7", r"^192\.0\.2\.(?:7|8)$", "[[:digit:]]$"] {
        assert_eq!(run_check(port, dns_check("www.example.org.", Some(expect))).await, Ok(()), "{expect}");
    }
    assert_eq!(run_check(port, dns_check("", None)).await, Ok(()), "an authoritative server refuses the root");
    assert!(
        run_check(port, dns_check("www.example.org", Some("2001:db8::7")))
            .await
            .is_err_and(|reason| reason.contains("REFUSED"))
    );
    assert!(
        run_check(port, dns_check(&"x".repeat(64), None))
            .await
            .is_err_and(|reason| reason.contains("not a valid DNS name"))
    );
}

#[tokio::test]
async fn a_truncated_dns_response_is_fetched_over_tcp() {
    let bind_both = || {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        Some((UdpSocket::bind(listener.local_addr().unwrap()).ok()?, listener))
    };
    let (socket, listener) = (0..100).find_map(|_| bind_both()).expect("a port that is free for TCP and UDP");
    servers::start_udp(socket, |query| {
        let mut packet = Packet::parse(query).unwrap().into_reply();
        packet.set_flags(PacketFlag::TRUNCATION);
        vec![packet.build_bytes_vec().unwrap()]
    });
    let port = servers::serve(listener, |mut stream| {
        let mut length = [0; 2];
        stream.read_exact(&mut length)?;
        let mut query = vec![0; u16::from_be_bytes(length).into()];
        stream.read_exact(&mut query)?;
        let response = dns_response(&query).build_bytes_vec().unwrap();
        stream.write_all(&[&(response.len() as u16).to_be_bytes()[..], &response].concat())
    });
    assert_eq!(run_check(port, dns_check("www.example.org", Some("192.0.2.7"))).await, Ok(()));
}

#[tokio::test]
async fn every_positive_greeting_passes() {
    for (protocol, greeting, is_healthy) in [
        (GreetingProtocol::Nntp, "202 transfer only\n", true),
        (GreetingProtocol::Imap, "* ok ready\r\n", true),
        (GreetingProtocol::Smtp, "554 no service\r\n", false),
        (GreetingProtocol::Imap, "* BYE full\r\n", false),
    ] {
        let port = servers::start_tcp(move |mut stream| {
            stream.write_all(greeting.as_bytes())?;
            read_request(&mut stream).map(drop)
        });
        assert_eq!(run_check(port, CheckKind::Greeting(protocol)).await.is_ok(), is_healthy, "{greeting}");
    }
}
