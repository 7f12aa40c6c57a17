//! A page of a real server: its status, and what stands in it.

use super::{GRACE, PATH, matches, plain, read_until, span, tls};
use hearth_agents::cancel::Cancel;
use hearth_agents::process::{self, Ending, Invocation};
use hearth_director::balance::Http;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::time::timeout;

/// Where the page is instead: what to ask for, at which port of the same machine.
pub(super) type Elsewhere = Option<(Http, u16)>;

/// Asks for the page on an open connection. A redirect is an answer of a server that works, unless a pattern is looked for:
/// then only the page itself will do.
pub(super) async fn ask(stream: TcpStream, http: &Http, to: SocketAddr, limit: Duration) -> Result<Elsewhere, String> {
    let answer = match http.over_tls {
        true => over_tls(stream, http, to, limit).await?,
        false => timeout(limit, plainly(stream, http, to)).await.unwrap_or_else(|_| Err(too_long(limit))).map(Some)?,
    };
    answer.map_or(Ok(None), |answer| judge(&answer, http, to))
}

fn too_long(limit: Duration) -> String {
    format!("no answer within {}", span(limit))
}

async fn plainly(mut stream: TcpStream, http: &Http, to: SocketAddr) -> Result<Vec<u8>, String> {
    stream.write_all(request(http, to).as_bytes()).await.map_err(|error| plain(&error))?;
    read_until(&mut stream, |so_far| is_whole(so_far, http.is_head)).await.map_err(|error| plain(&error))
}

/// Asks over TLS, by the openssl program: it is on every machine that has certificates, and a library of its own would be
/// most of this one. Without it a server is good that speaks TLS at all, and there is no answer. Certificates are not looked
/// at.
async fn over_tls(stream: TcpStream, http: &Http, to: SocketAddr, limit: Duration) -> Result<Option<Vec<u8>>, String> {
    const ASK: &str = "command -v openssl >/dev/null || exit 127; openssl s_client \"$@\" 2>/dev/null | head -c 65000";
    let mut args: Vec<String> = ["-c", ASK, "sh", "-quiet", "-connect"].map(String::from).into();
    args.push(to.to_string());
    if let Ok(local) = stream.local_addr() {
        // From where the connection came that is here already: never from a virtual address.
        args.extend(["-bind".into(), SocketAddr::new(local.ip(), 0).to_string()]);
    }
    let named = http.host.iter().map(|host| name_of(host)).filter(|name| name.parse::<IpAddr>().is_err());
    args.extend(named.flat_map(|name| ["-servername".to_owned(), name.to_owned()]));
    let invocation = Invocation {
        program: "/bin/sh".into(),
        args: args.into_iter().map(Into::into).collect(),
        env: vec![("PATH".into(), PATH.into())],
        stdin: Some(request(http, to)),
        timeout: limit,
        grace: GRACE,
    };
    let finished = process::run(&invocation, Cancel::never()).await.map_err(|error| error.to_string())?;
    match finished.ending {
        Ending::Exited(127) => tls::greet(stream).await.map(|()| None),
        Ending::TimedOut { .. } => Err(too_long(limit)),
        _ if finished.stdout.is_empty() => Err("no page over TLS".into()),
        _ => Ok(Some(finished.stdout.into_bytes())),
    }
}

/// A host without its port.
fn name_of(host: &str) -> &str {
    port_in(host).map_or(host, |(name, _)| name)
}

fn port_in(host: &str) -> Option<(&str, u16)> {
    let (name, port) = host.rsplit_once(':')?;
    Some((name, port.parse().ok()?))
}

fn request(http: &Http, to: SocketAddr) -> String {
    let verb = if http.is_head { "HEAD" } else { "GET" };
    let host = match &http.host {
        Some(host) => host.chars().filter(char::is_ascii_graphic).collect(),
        None if to.port() == if http.over_tls { 443 } else { 80 } && to.is_ipv4() => to.ip().to_string(),
        None => to.to_string(),
    };
    let path = escaped(&http.path);
    format!("{verb} {path} HTTP/1.1\r\nHost: {host}\r\nUser-Agent: hearth\r\nAccept: */*\r\nConnection: close\r\n\r\n")
}

/// What may not stand in a request line is written as its code: it stays a part of the path.
fn escaped(path: &str) -> String {
    let letter = |byte: u8| if byte.is_ascii_graphic() { char::from(byte).to_string() } else { format!("%{byte:02X}") };
    path.bytes().map(letter).collect()
}

/// Header and body, once the header has ended.
fn parts(answer: &[u8]) -> Option<(&[u8], &[u8])> {
    let end = answer.windows(4).position(|four| four == b"\r\n\r\n")?;
    Some((&answer[..end], &answer[end + 4..]))
}

fn header(head: &[u8], name: &str) -> Option<String> {
    let head = String::from_utf8_lossy(head).into_owned();
    head.lines().skip(1).find_map(|line| {
        let (found, value) = line.split_once(':')?;
        found.trim().eq_ignore_ascii_case(name).then(|| value.trim().to_owned())
    })
}

fn is_chunked(head: &[u8]) -> bool {
    header(head, "transfer-encoding").is_some_and(|how| how.to_ascii_lowercase().contains("chunked"))
}

/// Some servers keep a connection open though they were asked not to.
fn is_whole(answer: &[u8], is_head: bool) -> bool {
    let Some((head, body)) = parts(answer) else { return false };
    let length = header(head, "content-length").and_then(|length| length.parse::<usize>().ok());
    is_head || length.is_some_and(|length| body.len() >= length) || (is_chunked(head) && body.ends_with(b"0\r\n\r\n"))
}

/// The body without the marks between its chunks.
fn joined(mut body: &[u8]) -> Vec<u8> {
    let mut whole = Vec::new();
    while let Some(end) = body.windows(2).position(|two| two == b"\r\n") {
        let size = String::from_utf8_lossy(&body[..end]).into_owned();
        let size = usize::from_str_radix(size.split(';').next().unwrap_or("").trim(), 16).unwrap_or(0);
        let from = end + 2;
        whole.extend_from_slice(body.get(from..from.saturating_add(size).min(body.len())).unwrap_or_default());
        match body.get(from.saturating_add(size).saturating_add(2)..) {
            Some(rest) if size > 0 => body = rest,
            _ => break,
        }
    }
    whole
}

fn judge(answer: &[u8], http: &Http, to: SocketAddr) -> Result<Elsewhere, String> {
    let first = String::from_utf8_lossy(answer.split(|byte| *byte == b'\n').next().unwrap_or_default()).into_owned();
    let status = first.strip_prefix("HTTP/").and_then(|rest| rest.split_whitespace().nth(1)?.parse::<u16>().ok());
    let Some(status) = status else { return Err("its answer is no HTTP".into()) };
    let (head, body) = parts(answer).unwrap_or_default();
    let is_redirect = http.statuses.is_empty() && (300..400).contains(&status);
    let is_good = match &http.statuses[..] {
        [] => (200..300).contains(&status) || (http.pattern.is_none() && is_redirect),
        good => good.contains(&status),
    };
    if !is_good {
        let place = header(head, "location");
        if let Some(elsewhere) = place.as_deref().filter(|_| is_redirect).and_then(|place| follow(http, place, to)) {
            return Ok(Some(elsewhere));
        }
        let elsewhere = place.map(|place| format!(" to {place}")).unwrap_or_default();
        return Err(format!("HTTP status {status}{elsewhere}"));
    }
    let found = match &http.pattern {
        None => Ok(()),
        Some(pattern) if is_chunked(head) => matches(&joined(body), pattern),
        Some(pattern) => matches(body, pattern),
    };
    found.map(|()| None)
}

/// The request to which a redirect leads. This machine is the one that is looked at, whatever name it is sent to.
fn follow(http: &Http, place: &str, to: SocketAddr) -> Elsewhere {
    let Some((scheme, rest)) = place.split_once("://") else {
        let folder = &http.path[..http.path.rfind('/').map_or(0, |at| at + 1)];
        let path = if place.starts_with('/') { place.to_owned() } else { format!("{folder}{place}") };
        return Some((Http { path, ..http.clone() }, to.port()));
    };
    let over_tls = scheme.eq_ignore_ascii_case("https");
    if !over_tls && !scheme.eq_ignore_ascii_case("http") {
        return None;
    }
    let (host, path) = rest.split_once('/').unwrap_or((rest, ""));
    let port = match port_in(host) {
        Some((_, port)) => port,
        // Translated ports are not those that clients know.
        None if over_tls == http.over_tls => to.port(),
        None if over_tls => 443,
        None => 80,
    };
    Some((Http { over_tls, path: format!("/{path}"), host: Some(host.to_owned()), ..http.clone() }, port))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn page(pattern: Option<&str>) -> Http {
        Http { path: "/a b\r\nX: y".into(), pattern: pattern.map(Into::into), ..Http::default() }
    }

    #[test]
    fn what_is_written_stays_a_path() {
        let text = request(&page(None), SocketAddr::from(([192, 0, 2, 1], 8080)));
        assert!(text.starts_with("GET /a%20b%0D%0AX:%20y HTTP/1.1\r\nHost: 192.0.2.1:8080\r\n"), "{text}");
    }

    #[test]
    fn status_and_pattern_decide() {
        let answers: [(&[u8], Option<&str>, &str); 7] = [
            (b"HTTP/1.1 200 OK\r\n\r\nit works", Some("w.rks"), ""),
            (b"HTTP/1.1 200 OK\r\n\r\nit works", Some("fails"), "`fails` is not in its answer"),
            (b"HTTP/1.1 503 Busy\r\n\r\nit works", Some("works"), "HTTP status 503"),
            (b"HTTP/1.0 302 Found\r\nLocation: /login\r\n\r\n", None, ""),
            (b"HTTP/1.0 302 Found\r\nLocation: ftp://a/\r\n\r\n", Some("x"), "HTTP status 302 to ftp://a/"),
            (
                b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n5\r\nit wo\r\n3\r\nrks\r\n0\r\n\r\n",
                Some("works"),
                "",
            ),
            (b"SSH-2.0-x\r\n", None, "its answer is no HTTP"),
        ];
        for (answer, pattern, wanted) in answers {
            let found = judge(answer, &page(pattern), SocketAddr::from(([192, 0, 2, 1], 80))).err().unwrap_or_default();
            assert_eq!(found, wanted, "{}", String::from_utf8_lossy(answer));
        }
    }

    /// Harm: a site whose first page is elsewhere had no real server left.
    #[test]
    fn a_page_is_looked_for_where_it_is() {
        let asked = Http { path: "/shop/".into(), ..page(Some("Welcome")) };
        for (place, wanted) in [
            ("/login?a=b", "http 8080 /login?a=b"),
            ("index.php", "http 8080 /shop/index.php"),
            ("http://www.example.org", "http 8080 / www.example.org"),
            ("https://www.example.org/a", "https 443 /a www.example.org"),
            ("HTTP://www.example.org:81/a", "http 81 /a www.example.org:81"),
        ] {
            let answer = format!("HTTP/1.1 301 Moved\r\nLocation: {place}\r\n\r\n");
            let next = judge(answer.as_bytes(), &asked, SocketAddr::from(([192, 0, 2, 1], 8080)));
            let (next, port) = next.expect("a redirect").expect("to elsewhere");
            let scheme = if next.over_tls { "https" } else { "http" };
            let told = format!("{scheme} {port} {} {}", next.path, next.host.unwrap_or_default());
            assert_eq!(told.trim_end(), wanted);
        }
    }

    #[test]
    fn a_length_that_lies_ends_nothing() {
        for body in [&b"ffffffffffffffff\r\nabc"[..], b"5\r\nab", b"\r\n", b"zz\r\nab\r\n", b""] {
            assert!(joined(body).len() <= body.len());
        }
        assert!(!is_whole(b"HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nabc", false));
        assert!(is_whole(b"HTTP/1.1 200 OK\r\nContent-Length: 3\r\n\r\nabc", false));
    }
}
