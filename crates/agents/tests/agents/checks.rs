//! Checks: what is taken for an answer, and within which time one is missing.

use crate::support::*;
use hearth_types::{AgentClass, OnStopFail, OpAction, OpOutcome, OpRequest, ResourceKind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::{Duration, Instant};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

fn check(action: OpAction, args: &[&str]) -> OpRequest {
    let mut spec = resource(AgentClass::Heartbeat, "check", args, ResourceKind::Script);
    spec.owns.clear();
    spec.on_stop_fail = OnStopFail::Ignore;
    order(action, spec)
}

/// A web server that says what it is told to, or nothing at all.
async fn web(page: &'static str, answers: Arc<AtomicBool>, asked: Arc<AtomicU32>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("its address");
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            asked.fetch_add(1, Ordering::SeqCst);
            let answers = answers.load(Ordering::SeqCst);
            tokio::spawn(async move {
                let mut question = [0; 1024];
                let _ = stream.read(&mut question).await;
                if answers {
                    let _ = stream.write_all(page.as_bytes()).await;
                } else {
                    std::future::pending::<()>().await;
                }
            });
        }
    });
    address.to_string()
}

fn says(outcome: &OpOutcome, text: &str) -> bool {
    matches!(outcome, OpOutcome::Failed { message, .. } if message.contains(text))
}

/// Harm: a web server that takes connections and answers nothing counts as well for ever.
#[tokio::test]
async fn a_server_that_hangs_is_found_out_in_a_bounded_time() {
    let (answers, asked) = (Arc::new(AtomicBool::new(true)), Arc::<AtomicU32>::default());
    let page = "HTTP/1.0 200 OK\r\nContent-Type: text/plain\r\n\r\nall is ok\n";
    let server = web(page, answers.clone(), asked.clone()).await;
    let (site, url) = (Site::new(), format!("http://{server}/health"));
    let order = |action| {
        let mut request = check(action, &[&url, "ok"]);
        request.timeout = Duration::from_millis(1500);
        request
    };
    assert_eq!(site.run(order(OpAction::Probe)).await, OpOutcome::NotRunning, "it has not begun here");
    assert_eq!(asked.load(Ordering::SeqCst), 0, "a machine that does not serve it asks nobody");
    assert_eq!(site.run(order(OpAction::Start)).await, OpOutcome::Ok);
    assert_eq!(site.run(order(OpAction::Probe)).await, OpOutcome::Ok, "the next daemon goes on with it");
    assert_eq!(site.run(order(OpAction::Monitor)).await, OpOutcome::Ok);
    let wrong = site.run(check(OpAction::Monitor, &[&url, "fine"])).await;
    assert!(says(&wrong, "responded without the expected text `fine`"), "{wrong:?}");
    answers.store(false, Ordering::SeqCst);
    let before = (Instant::now(), asked.load(Ordering::SeqCst));
    let hung = site.run(order(OpAction::Monitor)).await;
    assert!(says(&hung, "did not respond within 500 ms"), "{hung:?}");
    assert_eq!(asked.load(Ordering::SeqCst), before.1 + 2, "one lost answer is no failure");
    assert!(before.0.elapsed() < Duration::from_secs(10), "{:?}", before.0.elapsed());
    let started = site.run(order(OpAction::Start)).await;
    assert!(says(&started, "did not pass within 1500 ms"), "{started:?}");
    assert_eq!(site.run(order(OpAction::Stop)).await, OpOutcome::Ok);
    assert_eq!(site.run(order(OpAction::Probe)).await, OpOutcome::NotRunning);
}

#[tokio::test]
async fn unusual_responses_do_not_restart_a_healthy_web_server() {
    let site = Site::new();
    // The text straddles the end of the first search window, or follows several windows.
    let large = |length| &*format!("HTTP/1.1 200 OK\r\n\r\n{}all is ok", "x".repeat(length)).leak();
    for page in [
        large((256 << 10) - 4),
        large(3 << 20),
        "HTTP/1.1 103 Early Hints\r\n\r\nHTTP/1.1 200 OK\r\n\r\nall is ok",
        "HTTP/1.0 200 OK\n\nall is ok\n",
        "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n4\r\nall \r\n5\r\nis ok\r\n0\r\n\r\n",
    ] {
        let server = web(page, Arc::new(AtomicBool::new(true)), Arc::default()).await;
        let outcome = site.run(check(OpAction::Monitor, &[&format!("http://{server}/"), "all is ok"])).await;
        assert_eq!(outcome, OpOutcome::Ok, "{page:.60}");
    }
}

#[tokio::test]
async fn an_error_status_or_a_missing_tls_handshake_fails_the_check() {
    let site = Site::new();
    let server = web("HTTP/1.1 503 Busy\r\n\r\n", Arc::new(AtomicBool::new(true)), Arc::default()).await;
    for (scheme, reason) in [("http", "responded with HTTP status 503"), ("https", "does not use TLS")] {
        let url = format!("{scheme}://{server}/");
        let outcome = site.run(check(OpAction::Monitor, &[&url])).await;
        assert!(says(&outcome, &url) && says(&outcome, reason), "{outcome:?}");
    }
}

#[tokio::test]
async fn a_port_and_a_program_can_be_asked() {
    let site = Site::new();
    let server = web("", Arc::default(), Arc::default()).await;
    assert_eq!(site.run(check(OpAction::Monitor, &[&server])).await, OpOutcome::Ok);
    // A port that was free a moment ago.
    let free = TcpListener::bind("127.0.0.1:0").await.expect("a port").local_addr().expect("its address").to_string();
    let closed = site.run(check(OpAction::Monitor, &[&free])).await;
    assert!(says(&closed, "cannot be reached"), "{closed:?}");
    assert_eq!(site.run(check(OpAction::Monitor, &["test", "-d", "/proc"])).await, OpOutcome::Ok);
    let said = site.run(check(OpAction::Monitor, &["/bin/sh", "-c", "echo no replica >&2; exit 3"])).await;
    assert!(says(&said, "/bin/sh exited with 3; it said: no replica"), "{said:?}");
    let advised = "echo \"error: 'Host is not allowed'\"; echo Check the socket; exit 1";
    let said = site.run(check(OpAction::Monitor, &["/bin/sh", "-c", advised])).await;
    assert!(says(&said, "exited with 1; it said: error: 'Host is not allowed'"), "{said:?}");
    let missing = site.run(check(OpAction::Monitor, &["there-is-none"])).await;
    assert!(says(&missing, "there is no program there-is-none in /usr/local/sbin:"), "{missing:?}");
    let mut slow = check(OpAction::Monitor, &["sleep", "600"]);
    slow.timeout = Duration::from_millis(900);
    let late = site.run(slow).await;
    assert!(says(&late, "sleep did not finish within 200 ms"), "{late:?}");
}
