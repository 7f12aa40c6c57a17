//! Check resources: which responses pass, and how soon a missing response fails.

use crate::support::*;
use hearth_types::{AgentClass, OnStopFail, OpAction, OpOutcome, OpRequest, ResourceKind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::{Duration, Instant};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

pub fn check_request(action: OpAction, args: &[&str]) -> OpRequest {
    let mut spec = resource_spec(AgentClass::Heartbeat, "check", args, ResourceKind::Script);
    spec.exclusive_objects.clear();
    spec.on_stop_fail = OnStopFail::Ignore;
    op_request(action, spec)
}

/// Starts a web server that responds with `page` while `responds` is set, and otherwise hangs. Returns its address.
async fn spawn_web_server(page: &'static str, responds: Arc<AtomicBool>, request_count: Arc<AtomicU32>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("its address");
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            request_count.fetch_add(1, Ordering::SeqCst);
            let responds = responds.load(Ordering::SeqCst);
            tokio::spawn(async move {
                let mut buffer = [0; 1024];
                let _ = stream.read(&mut buffer).await;
                if responds {
                    let _ = stream.write_all(page.as_bytes()).await;
                } else {
                    std::future::pending::<()>().await;
                }
            });
        }
    });
    address.to_string()
}

fn fails_with(outcome: &OpOutcome, text: &str) -> bool {
    matches!(outcome, OpOutcome::Failed { message, .. } if message.contains(text))
}

/// Harm: a web server that accepts connections but never responds counts as healthy for ever.
#[tokio::test]
async fn hanging_server_is_detected_in_bounded_time() {
    let (responds, request_count) = (Arc::new(AtomicBool::new(true)), Arc::<AtomicU32>::default());
    let page = "HTTP/1.0 200 OK\r\nContent-Type: text/plain\r\n\r\nall is ok\n";
    let server = spawn_web_server(page, responds.clone(), request_count.clone()).await;
    let (site, url) = (TestSite::new(), format!("http://{server}/health"));
    let short_check = |action| {
        let mut request = check_request(action, &[&url, "ok"]);
        request.timeout = Duration::from_millis(1500);
        request
    };

    assert_eq!(
        site.run(short_check(OpAction::Probe)).await,
        OpOutcome::NotRunning,
        "the check has not started on this node"
    );
    assert_eq!(request_count.load(Ordering::SeqCst), 0, "a probe sends no request");
    assert_eq!(site.run(short_check(OpAction::Start)).await, OpOutcome::Ok);
    assert_eq!(site.run(short_check(OpAction::Probe)).await, OpOutcome::Ok, "a restarted daemon adopts the check");
    assert_eq!(site.run(short_check(OpAction::Monitor)).await, OpOutcome::Ok);

    let wrong = site.run(check_request(OpAction::Monitor, &[&url, "fine"])).await;
    assert!(fails_with(&wrong, "responded without the expected text `fine`"), "{wrong:?}");

    responds.store(false, Ordering::SeqCst);
    let before = (Instant::now(), request_count.load(Ordering::SeqCst));
    let hung = site.run(short_check(OpAction::Monitor)).await;
    assert!(fails_with(&hung, "did not respond within "), "{hung:?}");
    assert_eq!(request_count.load(Ordering::SeqCst), before.1 + 2, "one lost response is retried");
    assert!(before.0.elapsed() < Duration::from_secs(10), "{:?}", before.0.elapsed());

    let started = site.run(short_check(OpAction::Start)).await;
    assert!(fails_with(&started, "did not pass within 1500 ms"), "{started:?}");
    assert_eq!(site.run(short_check(OpAction::Stop)).await, OpOutcome::Ok);
    assert_eq!(site.run(short_check(OpAction::Probe)).await, OpOutcome::NotRunning);
}

/// Returns the monitor of a started check, which may time out early, and whose server delays its first and its later responses.
async fn monitor_of_slow_server(site: &TestSite, delays: [Duration; 2]) -> OpRequest {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let url = format!("http://{}/", listener.local_addr().expect("its address"));
    tokio::spawn(async move {
        for delay in [delays[0]].into_iter().chain(std::iter::repeat(delays[1])) {
            let (mut stream, _) = listener.accept().await.expect("a client");
            tokio::spawn(async move {
                let _ = stream.read(&mut [0; 1024]).await;
                tokio::time::sleep(delay).await;
                let _ = stream.write_all(b"HTTP/1.0 200 OK\r\n\r\n").await;
            });
        }
    });
    assert_eq!(site.run(check_request(OpAction::Start, &[&url])).await, OpOutcome::Ok);
    let mut monitor = check_request(OpAction::Monitor, &[&url]);
    (monitor.timeout, monitor.options.times_out_early) = (site.scripts.default_timeouts.monitor, true);
    monitor
}

#[tokio::test]
async fn a_server_that_was_fast_counts_as_hung_early() {
    let site = TestSite::new();
    let outcome = site.run(monitor_of_slow_server(&site, [Duration::ZERO, Duration::from_secs(600)]).await).await;
    assert!(matches!(&outcome, OpOutcome::TimedOut { message } if message.contains("did not respond")), "{outcome:?}");
}

/// Harm: a slow server is restarted, although it has always been slow, has no backup node, or has been given more time.
#[tokio::test]
async fn a_slow_server_does_not_count_as_hung() {
    let (fast, slow) = (Duration::ZERO, Duration::from_millis(3300));
    let run = async |first, times_out_early, is_configured| {
        let mut site = TestSite::new();
        let mut monitor = monitor_of_slow_server(&site, [first, slow]).await;
        monitor.options.times_out_early = times_out_early;
        if is_configured {
            site.scripts.configured_timeouts = Arc::new([(monitor.resource.id.clone(), OpAction::Monitor)].into());
        }
        site.run(monitor).await
    };
    let outcomes = tokio::join!(run(slow, true, false), run(fast, false, false), run(fast, true, true));
    assert_eq!(outcomes, (OpOutcome::Ok, OpOutcome::Ok, OpOutcome::Ok));
}

#[tokio::test]
async fn unusual_responses_do_not_restart_a_healthy_web_server() {
    let site = TestSite::new();
    // The text straddles the end of the first search window, or follows several windows.
    let large = |length| &*format!("HTTP/1.1 200 OK\r\n\r\n{}all is ok", "x".repeat(length)).leak();
    for page in [
        large((256 << 10) - 4),
        large(3 << 20),
        "HTTP/1.1 103 Early Hints\r\n\r\nHTTP/1.1 200 OK\r\n\r\nall is ok",
        "HTTP/1.0 200 OK\n\nall is ok\n",
        "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n4\r\nall \r\n5\r\nis ok\r\n0\r\n\r\n",
    ] {
        let server = spawn_web_server(page, Arc::new(AtomicBool::new(true)), Arc::default()).await;
        let outcome = site.run(check_request(OpAction::Monitor, &[&format!("http://{server}/"), "all is ok"])).await;
        assert_eq!(outcome, OpOutcome::Ok, "{page:.60}");
    }
}

#[tokio::test]
async fn an_error_status_or_a_missing_tls_handshake_fails_the_check() {
    let site = TestSite::new();
    let server = spawn_web_server("HTTP/1.1 503 Busy\r\n\r\n", Arc::new(AtomicBool::new(true)), Arc::default()).await;
    for (scheme, reason) in [("http", "responded with HTTP status 503"), ("https", "does not use TLS")] {
        let url = format!("{scheme}://{server}/");
        let outcome = site.run(check_request(OpAction::Monitor, &[&url])).await;
        assert!(fails_with(&outcome, &url) && fails_with(&outcome, reason), "{outcome:?}");
    }
}

#[tokio::test]
async fn ports_and_commands_can_be_checked() {
    let site = TestSite::new();
    let server = spawn_web_server("", Arc::default(), Arc::default()).await;
    assert_eq!(site.run(check_request(OpAction::Monitor, &[&server])).await, OpOutcome::Ok);
    // A port that was free a moment ago.
    let free = TcpListener::bind("127.0.0.1:0").await.expect("a port").local_addr().expect("its address").to_string();
    let closed = site.run(check_request(OpAction::Monitor, &[&free])).await;
    assert!(fails_with(&closed, "cannot be reached"), "{closed:?}");

    assert_eq!(site.run(check_request(OpAction::Monitor, &["test", "-d", "/proc"])).await, OpOutcome::Ok);
    let outcome = site.run(check_request(OpAction::Monitor, &["/bin/sh", "-c", "echo no replica >&2; exit 3"])).await;
    assert!(fails_with(&outcome, "/bin/sh exited with 3; it said: no replica"), "{outcome:?}");
    let script_with_advice = "echo \"error: 'Host is not allowed'\"; echo Check the socket; exit 1";
    let outcome = site.run(check_request(OpAction::Monitor, &["/bin/sh", "-c", script_with_advice])).await;
    assert!(fails_with(&outcome, "exited with 1; it said: error: 'Host is not allowed'"), "{outcome:?}");

    let missing = site.run(check_request(OpAction::Monitor, &["there-is-none"])).await;
    assert!(fails_with(&missing, "there is no program there-is-none in /usr/local/sbin:"), "{missing:?}");
    let mut slow = check_request(OpAction::Monitor, &["sleep", "600"]);
    slow.timeout = Duration::from_millis(400);
    let timed_out = site.run(slow).await;
    assert!(fails_with(&timed_out, "sleep did not finish within 100 ms"), "{timed_out:?}");
}

/// Harm: a check that blocks in /proc never times out, and delays the other operations on its thread.
#[test]
#[ignore = "needs root: ./run test"]
fn a_process_check_times_out_if_proc_blocks() {
    crate::mounts::in_mount_namespace(async {
        let site = TestSite::new();
        assert!(crate::mounts::run_shell("mount -t tmpfs none /proc && mkdir /proc/7 && mkfifo /proc/7/stat"));
        // Reading the FIFO blocks until its only writer is closed.
        let writer = std::fs::File::options().read(true).write(true).open("/proc/7/stat").expect("a FIFO");
        let (finished, wait) = std::sync::mpsc::channel::<()>();
        std::thread::spawn(move || drop((wait.recv_timeout(Duration::from_secs(10)), writer)));

        let timeout = Duration::from_millis(100);
        let result = hearth_agents::node_check::run_check_once(&site.scripts, "needs::process:db", timeout).await;
        drop(finished);
        nix::mount::umount2("/proc", nix::mount::MntFlags::MNT_DETACH).expect("an unmount");
        assert_eq!(format!("{:#}", result.unwrap_err()), "db did not respond within 100 ms");
    });
}
