//! The server as a browser, Prometheus and a load balancer meet it, without a browser: the test plays the daemon.

use super::site::{DEADLINE, Daemon, status};
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use std::collections::BTreeSet;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};

fn ask(place: SocketAddr, head: &str) -> TcpStream {
    let mut stream = TcpStream::connect(place).expect("it listens");
    stream.set_read_timeout(Some(DEADLINE)).expect("a deadline");
    write!(stream, "{head} HTTP/1.1\r\nHost: {place}\r\nConnection: close\r\n\r\n").expect("a request");
    stream
}

/// The code, and all behind the first line.
fn get(place: SocketAddr, path: &str) -> (u16, String) {
    let mut text = String::new();
    ask(place, &format!("GET {path}")).read_to_string(&mut text).expect("a whole answer");
    let (first, rest) = text.split_once("\r\n").expect("a first line");
    (first.split(' ').nth(1).and_then(|code| code.parse().ok()).expect("a code"), rest.to_owned())
}

/// Asks again until the page has these words.
fn until_shown(place: SocketAddr, words: &str) -> String {
    let begin = std::time::Instant::now();
    loop {
        let (_, page) = get(place, "/");
        if page.contains(words) {
            return page;
        }
        assert!(begin.elapsed() < DEADLINE, "`{words}` is not on the page:\n{page}");
    }
}

/// Harm: whoever may name a service or write an error message runs a script in the administrator's browser.
#[test]
fn what_others_say_is_text_on_the_page() {
    let daemon = Daemon::start(status());
    let page = until_shown(daemon.serve(&[]).place, "All groups run.");
    assert!(page.contains("web::&lt;script&gt;alert(1)&lt;/script&gt;"), "{page}");
    assert!(!page.contains("<script>"), "{page}");
    assert!(page.contains("default-src 'none'"), "{page}");
}

#[test]
fn a_change_reaches_who_watches() {
    let daemon = Daemon::start(status());
    let server = daemon.serve(&[]);
    let place = server.place;
    until_shown(place, "All groups run.");
    let mut events = BufReader::new(ask(place, "GET /events")).lines();
    let mut next = |words: &str| {
        events.find(|line| line.as_ref().expect("in time").contains(words)).expect("the stream goes on").is_ok()
    };
    assert!(next("All groups run."));
    daemon.change(|status| status.summary = "web1 is dead; web2 has taken over.".into());
    assert!(next("web2 has taken over"));
}

/// Harm: on a quiet cluster the script replaces a fresh page by an old one, and that stays.
#[test]
fn what_changes_without_an_event_reaches_who_watches() {
    let daemon = Daemon::start(status());
    let server = daemon.serve(&[]);
    let pages = || {
        let lines = BufReader::new(ask(server.place, "GET /events")).lines().map(|line| line.expect("in time"));
        lines.filter(|line| line.starts_with("data: <"))
    };
    assert!(pages().any(|page| page.contains("All groups run.")));
    daemon.drift(|status| status.summary = "Second.".into());
    let mut pages = pages();
    assert!(pages.next().is_some_and(|page| page.contains("Second.")));
    daemon.drift(|status| status.summary = "Third.".into());
    assert!(pages.any(|page| page.contains("Third.")));
}

#[test]
fn a_load_balancer_gets_a_code() {
    let daemon = Daemon::start(status());
    let server = daemon.serve(&[]);
    let place = server.place;
    assert_eq!((get(place, "/health").0, get(place, "/owner/10.0.0.50").0), (200, 200));
    assert_eq!((get(place, "/owner/ldap").0, get(place, "/nothing").0), (404, 404));
    daemon.change(|status| (status.health, status.groups[0].state) = ("degraded".into(), "starting".into()));
    assert_eq!((get(place, "/health").0, get(place, "/owner/10.0.0.50").0), (503, 503));
    daemon.change(|status| status.groups[0].state = "started".into());
    assert_eq!(get(place, "/health").0, 200, "all runs, whatever else is wrong");
    daemon.change(|status| {
        status.health = "failed".into();
        status.groups[0].node = Some("web2".into());
    });
    assert_eq!((get(place, "/health").0, get(place, "/owner/10.0.0.50").0), (503, 503));
    let mut refusal = String::new();
    ask(place, "POST /health").read_to_string(&mut refusal).expect("an answer");
    assert!(refusal.starts_with("HTTP/1.1 405 "), "{refusal}");
    std::fs::remove_file(daemon.socket()).expect("the socket");
    daemon.disconnect();
    assert_eq!((get(place, "/health").0, get(place, "/owner/10.0.0.50").0), (503, 503));
    assert!(get(place, "/metrics").1.contains("\nhearth_up 0"), "a dead daemon is a figure, too");
}

/// Opens connections that send nothing yet.
fn connect(place: SocketAddr, count: usize) -> Vec<TcpStream> {
    let (_, hard) = getrlimit(Resource::RLIMIT_NOFILE).expect("a limit");
    setrlimit(Resource::RLIMIT_NOFILE, hard, hard).expect("a higher limit");
    (0..count).map(|_| TcpStream::connect(place).expect("it listens")).collect()
}

/// Harm: a load balancer checks all its backends at once, gets 503 from the owner, and takes it out.
#[test]
fn a_thousand_checks_at_once_share_one_connection_to_the_daemon() {
    let daemon = Daemon::start(status());
    let server = daemon.serve(&[]);
    let checks = [("/owner/10.0.0.50", "200"), ("/health", "200"), ("/owner/ldap", "404")];
    let clients = connect(server.place, 1000);
    for (mut client, (path, _)) in clients.iter().zip(checks.iter().cycle()) {
        client.write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes()).expect("a request");
    }
    for (mut client, (path, code)) in clients.iter().zip(checks.iter().cycle()) {
        let mut response = String::new();
        client.set_read_timeout(Some(DEADLINE)).and_then(|()| client.read_to_string(&mut response)).expect("in time");
        assert_eq!(response.split(' ').nth(1), Some(*code), "{path}: {response}");
    }
    assert_eq!(daemon.connections.lock().expect("nobody panicked").len(), 1);
}

/// Harm: connections that send nothing keep health checks waiting until they time out.
#[test]
fn the_oldest_idle_connection_makes_way_for_a_check() {
    let daemon = Daemon::start(status());
    let server = daemon.serve(&[]);
    let idle = connect(server.place, 4200);
    assert_eq!(get(server.place, "/health").0, 200);
    let is_open = |mut stream: &TcpStream| {
        stream.set_nonblocking(true).expect("a socket");
        stream.read(&mut [0]).is_err_and(|error| error.kind() == std::io::ErrorKind::WouldBlock)
    };
    assert!(!is_open(&idle[0]) && is_open(&idle[4000]));
}

/// Harm: a node whose daemon hangs is still reported as the owner, or one whose daemon was restarted is not.
#[test]
fn a_check_reflects_a_daemon_that_hangs_or_was_restarted() {
    let daemon = Daemon::start(status());
    let server = daemon.serve(&[]);
    let check = || get(server.place, "/owner/10.0.0.50").0;
    assert_eq!(check(), 200);
    daemon.while_frozen(|| assert_eq!(check(), 503));
    assert_eq!(check(), 200);
    daemon.disconnect();
    assert_eq!(check(), 200);
}

#[test]
fn another_cluster_is_shown_by_what_its_own_page_says() {
    let mut theirs = status();
    theirs.summary = "db runs nowhere <b>".into();
    theirs.health = "failed".into();
    let other = Daemon::start(theirs);
    let theirs = other.serve(&[]);
    let url = format!("http://{}", theirs.place);
    let daemon = Daemon::start(status());
    let ours = daemon.serve(&["--cluster".into(), format!("mail={url}")]);
    let page = until_shown(ours.place, "db runs nowhere &lt;b&gt;");
    assert!(page.contains(&format!("<a href=\"{url}\">mail</a>")), "{page}");
}

/// Harm: an alert that never comes, because its figure has another name.
#[test]
fn rules_dashboard_and_documents_name_figures_that_exist() {
    let root = concat!(env!("CARGO_MANIFEST_DIR"), "/");
    let read = |path: &str| std::fs::read_to_string(format!("{root}{path}")).expect(path);
    let names = |text: &str| {
        let words =
            text.split(|c: char| !(c.is_ascii_lowercase() || c == '_')).filter(|word| word.starts_with("hearth_"));
        words.map(|name| name.trim_end_matches("_bucket").trim_end_matches("_sum").to_owned()).collect::<BTreeSet<_>>()
    };
    let source = read("crates/cli/src/web/metrics.rs");
    let known =
        names(&source[source.find("fn metrics").expect("the code")..source.find("#[cfg(test)]").expect("tests")]);
    assert!(known.len() > 10, "{known:?}");
    for path in ["etc/prometheus/hearth.rules.yml", "etc/grafana/hearth.json", "docs/watching.md"] {
        let unknown: Vec<_> = names(&read(path)).difference(&known).cloned().collect();
        assert!(unknown.is_empty(), "{path} names {unknown:?}");
    }
    let unsaid: Vec<_> = known.difference(&names(&read("docs/watching.md"))).cloned().collect();
    assert!(unsaid.is_empty(), "docs/watching.md does not name {unsaid:?}");
}
