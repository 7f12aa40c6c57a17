//! Tests of `hearth web` with plain HTTP requests, as a browser, Prometheus or a load balancer sends them, against a
//! mock daemon.

use super::site::{MockStatusDaemon, WAIT_TIMEOUT, sample_status};
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use std::collections::BTreeSet;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};

fn send_request(address: SocketAddr, method_and_path: &str) -> TcpStream {
    let mut stream = TcpStream::connect(address).expect("the server is listening");
    stream.set_read_timeout(Some(WAIT_TIMEOUT)).expect("a deadline");
    write!(stream, "{method_and_path} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n").expect("a request");
    stream
}

/// Returns the status code, and the rest of the response after the status line.
fn http_get(address: SocketAddr, path: &str) -> (u16, String) {
    let mut text = String::new();
    send_request(address, &format!("GET {path}")).read_to_string(&mut text).expect("a complete response");
    let (status_line, remainder) = text.split_once("\r\n").expect("a first line");
    (status_line.split(' ').nth(1).and_then(|code| code.parse().ok()).expect("a code"), remainder.to_owned())
}

/// Reloads the page until it contains `expected`, and returns it.
fn wait_for_page(address: SocketAddr, expected: &str) -> String {
    let begin = std::time::Instant::now();
    loop {
        let (_, page) = http_get(address, "/");
        if page.contains(expected) {
            return page;
        }
        assert!(begin.elapsed() < WAIT_TIMEOUT, "`{expected}` is not on the page:\n{page}");
    }
}

/// Harm: anyone who can name a service or write an error message can run a script in the operator's browser.
#[test]
fn untrusted_text_is_escaped_on_the_page() {
    let daemon = MockStatusDaemon::start(sample_status());
    let page = wait_for_page(daemon.start_web_server(&[]).address, "All groups run.");
    assert!(page.contains("web::&lt;script&gt;alert(1)&lt;/script&gt;"), "{page}");
    assert!(!page.contains("<script>"), "{page}");
    assert!(page.contains("default-src 'none'"), "{page}");
}

#[test]
fn change_is_pushed_to_live_pages() {
    let daemon = MockStatusDaemon::start(sample_status());
    let server = daemon.start_web_server(&[]);
    let address = server.address;
    wait_for_page(address, "All groups run.");

    let mut events = BufReader::new(send_request(address, "GET /events")).lines();
    let mut wait_for = |expected: &str| {
        events.find(|line| line.as_ref().expect("in time").contains(expected)).expect("the stream stays open").is_ok()
    };

    assert!(wait_for("All groups run."));
    daemon.update_status(|status| status.summary = "web1 is dead; web2 has taken over.".into());
    assert!(wait_for("web2 has taken over"));
}

/// Harm: on an idle cluster, page.js replaces a fresh page with a stale one, which is never updated.
#[test]
fn change_without_an_event_is_pushed_to_live_pages() {
    let daemon = MockStatusDaemon::start(sample_status());
    let server = daemon.start_web_server(&[]);
    let pages = || {
        let lines =
            BufReader::new(send_request(server.address, "GET /events")).lines().map(|line| line.expect("in time"));
        lines.filter(|line| line.starts_with("data: <"))
    };

    assert!(pages().any(|page| page.contains("All groups run.")));
    daemon.update_status_silently(|status| status.summary = "Second.".into());
    let mut pages = pages();
    assert!(pages.next().is_some_and(|page| page.contains("Second.")));

    daemon.update_status_silently(|status| status.summary = "Third.".into());
    assert!(pages.any(|page| page.contains("Third.")));
}

#[test]
fn health_and_owner_checks_return_the_right_status_codes() {
    let daemon = MockStatusDaemon::start(sample_status());
    let server = daemon.start_web_server(&[]);
    let address = server.address;
    assert_eq!((http_get(address, "/health").0, http_get(address, "/owner/10.0.0.50").0), (200, 200));
    assert_eq!((http_get(address, "/owner/ldap").0, http_get(address, "/nothing").0), (404, 404));

    daemon.update_status(|status| (status.health, status.groups[0].state) = ("degraded".into(), "starting".into()));
    assert_eq!((http_get(address, "/health").0, http_get(address, "/owner/10.0.0.50").0), (503, 503));
    daemon.update_status(|status| status.groups[0].state = "started".into());
    assert_eq!(http_get(address, "/health").0, 200, "a degraded cluster in which all groups are running must pass");

    daemon.update_status(|status| (status.quorum, status.may_be_replaced) = (false, true));
    assert_eq!(http_get(address, "/owner/10.0.0.50").0, 503, "another node may have become the owner");
    daemon.update_status(|status| status.may_be_replaced = false);
    assert_eq!(http_get(address, "/owner/10.0.0.50").0, 200, "a node may rightly keep serving without quorum");

    daemon.update_status(|status| {
        status.health = "failed".into();
        status.groups[0].node = Some("web2".into());
    });
    assert_eq!((http_get(address, "/health").0, http_get(address, "/owner/10.0.0.50").0), (503, 503));

    let mut refusal = String::new();
    send_request(address, "POST /health").read_to_string(&mut refusal).expect("a response");
    assert!(refusal.starts_with("HTTP/1.1 405 "), "{refusal}");

    std::fs::remove_file(daemon.socket()).expect("the socket");
    daemon.disconnect();
    assert_eq!((http_get(address, "/health").0, http_get(address, "/owner/10.0.0.50").0), (503, 503));
    assert!(http_get(address, "/metrics").1.contains("\nhearth_up 0"), "a dead daemon must be reported as a metric");
}

/// Opens connections that send nothing yet.
fn open_idle_connections(address: SocketAddr, count: usize) -> Vec<TcpStream> {
    let (_, hard) = getrlimit(Resource::RLIMIT_NOFILE).expect("a limit");
    setrlimit(Resource::RLIMIT_NOFILE, hard, hard).expect("a higher limit");
    (0..count).map(|_| TcpStream::connect(address).expect("the server is listening")).collect()
}

/// Harm: a load balancer checks all its backends at once, gets 503 from the owner, and removes it from the pool.
#[test]
fn a_thousand_checks_at_once_share_one_connection_to_the_daemon() {
    let daemon = MockStatusDaemon::start(sample_status());
    let server = daemon.start_web_server(&[]);
    let checks = [("/owner/10.0.0.50", "200"), ("/health", "200"), ("/owner/ldap", "404")];

    let clients = open_idle_connections(server.address, 1000);
    for (mut client, (path, _)) in clients.iter().zip(checks.iter().cycle()) {
        client.write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes()).expect("a request");
    }

    for (mut client, (path, code)) in clients.iter().zip(checks.iter().cycle()) {
        let mut response = String::new();
        client
            .set_read_timeout(Some(WAIT_TIMEOUT))
            .and_then(|()| client.read_to_string(&mut response))
            .expect("in time");
        assert_eq!(response.split(' ').nth(1), Some(*code), "{path}: {response}");
    }
    assert_eq!(daemon.connections.lock().expect("nobody panicked").len(), 1);
}

/// Harm: connections that send nothing keep health checks waiting until they time out.
#[test]
fn oldest_idle_connection_is_closed_to_admit_a_check() {
    let daemon = MockStatusDaemon::start(sample_status());
    let server = daemon.start_web_server(&[]);
    let idle = open_idle_connections(server.address, 4200);
    assert_eq!(http_get(server.address, "/health").0, 200);

    let is_open = |mut stream: &TcpStream| {
        stream.set_nonblocking(true).expect("a socket");
        stream.read(&mut [0]).is_err_and(|error| error.kind() == std::io::ErrorKind::WouldBlock)
    };
    assert!(!is_open(&idle[0]) && is_open(&idle[4000]));
}

/// Harm: a node whose daemon hangs is still reported as the owner, or the real owner fails the check after its daemon
/// has been restarted.
#[test]
fn a_check_reflects_a_daemon_that_hangs_or_was_restarted() {
    let daemon = MockStatusDaemon::start(sample_status());
    let server = daemon.start_web_server(&[]);
    let check = || http_get(server.address, "/owner/10.0.0.50").0;
    assert_eq!(check(), 200);
    daemon.while_frozen(|| assert_eq!(check(), 503));
    assert_eq!(check(), 200);
    daemon.disconnect();
    assert_eq!(check(), 200);
}

#[test]
fn other_cluster_is_shown_with_the_status_from_its_own_server() {
    let mut other_status = sample_status();
    other_status.summary = "db runs nowhere <b>".into();
    other_status.health = "failed".into();
    let other_daemon = MockStatusDaemon::start(other_status);
    let other_server = other_daemon.start_web_server(&[]);
    let url = format!("http://{}", other_server.address);

    let daemon = MockStatusDaemon::start(sample_status());
    let local_server = daemon.start_web_server(&["--cluster".into(), format!("mail={url}")]);
    let page = wait_for_page(local_server.address, "db runs nowhere &lt;b&gt;");
    assert!(page.contains(&format!("<a href=\"{url}\">mail</a>")), "{page}");
}

/// Harm: an alert never fires, because its rule uses the wrong metric name.
#[test]
fn rules_dashboard_and_manual_use_only_existing_metrics() {
    let root = concat!(env!("CARGO_MANIFEST_DIR"), "/");
    let read = |path: &str| std::fs::read_to_string(format!("{root}{path}")).expect(path);
    let names = |text: &str| {
        let tokens =
            text.split(|c: char| !(c.is_ascii_lowercase() || c == '_')).filter(|word| word.starts_with("hearth_"));
        tokens.map(|name| name.trim_end_matches("_bucket").trim_end_matches("_sum").to_owned()).collect::<BTreeSet<_>>()
    };

    let source = read("crates/programs/web/src/metrics.rs");
    let metrics =
        names(&source[source.find("fn metrics").expect("the code")..source.find("#[cfg(test)]").expect("tests")]);
    assert!(metrics.len() > 10, "{metrics:?}");

    for path in ["etc/prometheus/hearth.rules.yml", "etc/grafana/hearth.json", "docs/how-to/monitoring.md"] {
        let unknown: Vec<_> = names(&read(path)).difference(&metrics).cloned().collect();
        assert!(unknown.is_empty(), "{path} uses the unknown metrics {unknown:?}");
    }

    let undocumented: Vec<_> = metrics.difference(&names(&read("docs/how-to/monitoring.md"))).cloned().collect();
    assert!(undocumented.is_empty(), "docs/how-to/monitoring.md does not mention {undocumented:?}");
}
