//! A service outlives the daemon that started it, and the next daemon adopts it.

use crate::support::*;
use hearth_agents::process::procfs;
use hearth_types::{OpAction, OpOutcome};
use std::os::unix::process::ExitStatusExt;
use std::process::{Command, Stdio};
use std::time::Duration;

const SERVICE_SCRIPT: &str = r#"case $1 in
start) (trap '' TERM; while :; do sleep 0.02; echo alive; done) & echo $! >"$SITE/pid" ;;
stop) kill -9 $(cat "$SITE/pid"); exit 0 ;;
status) if kill -0 $(cat "$SITE/pid") 2>/dev/null; then echo running; else echo stopped; fi ;;
esac"#;

/// Services are unaffected by `kill -9` of the daemon, although they still write to its pipe (R-LEAVE-2, R-TAKE-4).
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_service_outlives_kill_9_of_the_daemon_and_is_adopted() {
    if let Some(dir) = std::env::var_os("HEARTH_FIRST_DAEMON") {
        return run_first_daemon(dir.into(), &[OpAction::Start]).await;
    }
    let site = TestSite::new();
    site.write_script("service", SERVICE_SCRIPT);

    await_killed_daemon(&site, "a_service_outlives_kill_9_of_the_daemon_and_is_adopted");

    let pid: i32 = site.read_file("pid").trim().parse().expect("a pid");
    let ticks = || std::fs::read_to_string(format!("/proc/{pid}/schedstat")).unwrap_or_default();
    let before = ticks();
    eventually("the service keeps writing", || ticks() != before && procfs::ProcessStat::try_read(pid).is_some()).await;
    assert_eq!(site.run(heartbeat_request(OpAction::Probe, "service", &[])).await, OpOutcome::Ok, "found");
    assert_eq!(site.run(heartbeat_request(OpAction::Start, "service", &[])).await, OpOutcome::Ok, "not started twice");
    assert_eq!(site.read_file("pid").trim(), pid.to_string());
    assert!(site.processes().iter().any(|stat| stat.pid == pid), "its environment identifies the service");
    assert_eq!(site.run(heartbeat_request(OpAction::Stop, "service", &[])).await, OpOutcome::Ok);
}

/// A script whose status reports "running" throughout its start and stop. The action in `$SITE/fatal` kills the daemon as
/// soon as that has noted the call, and then waits for `$SITE/finish`.
const INTERRUPTED_SCRIPT: &str = r#"[ $1 != start ] || touch "$SITE/up"
if [ $1 = "$(cat "$SITE/fatal")" ]; then
    : >"$SITE/fatal"
    while [ -d "$SITE" ] && [ ! -s "$SITE"/*.call ]; do sleep 0.02; done
    kill -9 $PPID
    while [ -d "$SITE" ] && [ ! -e "$SITE/finish" ]; do sleep 0.02; done
    touch "$SITE/finished"
fi
case $1 in
stop) rm -f "$SITE/up" ;;
status) if [ -e "$SITE/up" ]; then echo running; else echo stopped; fi ;;
esac"#;

/// Harm: the next daemon adopts a service that is shutting down, or starts the dependents of one that is not up yet.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_probe_waits_for_an_action_of_the_previous_daemon() {
    if let Some(dir) = std::env::var_os("HEARTH_FIRST_DAEMON") {
        return run_first_daemon(dir.into(), &[OpAction::Start, OpAction::Stop]).await;
    }
    for (action, expected) in [("stop", OpOutcome::NotRunning), ("start", OpOutcome::Ok)] {
        let site = TestSite::new();
        site.write_script("service", INTERRUPTED_SCRIPT);
        std::fs::write(site.file("fatal"), action).expect("a file");
        await_killed_daemon(&site, "a_probe_waits_for_an_action_of_the_previous_daemon");

        let probe = || heartbeat_request(OpAction::Probe, "service", &[]);
        let message = failure_message(site.run(with_timeout(probe(), Duration::from_millis(300))).await);
        assert!(message.contains(&format!("the {action} that the previous hearthd began")), "{message}");

        let finish = async { std::fs::write(site.file("finish"), "").expect("a file") };
        assert_eq!(tokio::join!(site.run(probe()), finish).0, expected, "{action}");
        assert!(site.file("finished").exists(), "{action}");
    }
}

/// Harm: a stop of the previous daemon continues after the service was started again, and stops it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stop_ends_a_hanging_stop_of_the_previous_daemon() {
    if let Some(dir) = std::env::var_os("HEARTH_FIRST_DAEMON") {
        return run_first_daemon(dir.into(), &[OpAction::Start, OpAction::Stop]).await;
    }
    let site = TestSite::new();
    site.write_script("service", INTERRUPTED_SCRIPT);
    std::fs::write(site.file("fatal"), "stop").expect("a file");
    await_killed_daemon(&site, "a_stop_ends_a_hanging_stop_of_the_previous_daemon");
    assert!(!site.processes().is_empty());

    assert_eq!(site.run(heartbeat_request(OpAction::Stop, "service", &[])).await, OpOutcome::Ok);
    assert_eq!(site.processes().len(), 0);
    assert_eq!(site.run(heartbeat_request(OpAction::Probe, "service", &[])).await, OpOutcome::NotRunning);
}

/// Runs the named test in another process as the first daemon of `site`, and waits until that process has been killed.
fn await_killed_daemon(site: &TestSite, test: &str) {
    let mut daemon = Command::new(std::env::current_exe().expect("this program"))
        .args(["--exact", &format!("adoption::{test}"), "--include-ignored"])
        .env("HEARTH_FIRST_DAEMON", site.dir.path())
        .stdin(Stdio::null())
        .spawn()
        .expect("a first daemon");
    assert_eq!(daemon.wait().expect("the daemon's exit status").signal(), Some(9));
}

/// Runs the actions on the service of the site in `dir`, then kills this process.
async fn run_first_daemon(dir: std::path::PathBuf, actions: &[OpAction]) {
    let mut scripts = TestSite::new().scripts.clone();
    for resource_dir in &mut scripts.resource_dirs[..1] {
        *resource_dir = dir.join("resource.d");
    }
    scripts.ha_dir = dir.clone();
    for name in ["SITE", "HA_RSCTMP"] {
        scripts.env.insert(name.into(), dir.join("tmp").display().to_string());
    }

    let agents = hearth_agents::runner::Agents::new(scripts, std::sync::Arc::new(NoAddresses));
    for action in actions {
        let request = heartbeat_request(*action, "service", &[]);
        let result = agents.run(request, hearth_agents::cancel::Cancel::never()).await;
        assert_eq!(result.outcome, OpOutcome::Ok);
    }
    let daemon_pid = nix::unistd::getpid();
    nix::sys::signal::kill(daemon_pid, nix::sys::signal::Signal::SIGKILL).expect("SIGKILL is sent");
}
