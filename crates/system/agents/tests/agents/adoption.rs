//! A service outlives the daemon that started it, and the next daemon adopts it.

use crate::support::*;
use hearth_agents::process::procfs;
use hearth_types::{OpAction, OpOutcome};
use std::os::unix::process::ExitStatusExt;
use std::process::{Command, Stdio};

const SERVICE_SCRIPT: &str = r#"case $1 in
start) (trap '' TERM; while :; do sleep 0.02; echo alive; done) & echo $! >"$SITE/pid" ;;
stop) kill -9 $(cat "$SITE/pid"); exit 0 ;;
status) if kill -0 $(cat "$SITE/pid") 2>/dev/null; then echo running; else echo stopped; fi ;;
esac"#;

/// Services are unaffected by `kill -9` of the daemon, although they still write to its pipe (R-LEAVE-2, R-TAKE-4).
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_service_outlives_kill_9_of_the_daemon_and_is_adopted() {
    if let Some(dir) = std::env::var_os("HEARTH_FIRST_DAEMON") {
        return run_first_daemon(dir.into()).await;
    }
    let site = TestSite::new();
    site.write_script("service", SERVICE_SCRIPT);

    let mut daemon = Command::new(std::env::current_exe().expect("this program"))
        .args(["--exact", "adoption::a_service_outlives_kill_9_of_the_daemon_and_is_adopted", "--include-ignored"])
        .env("HEARTH_FIRST_DAEMON", site.dir.path())
        .stdin(Stdio::null())
        .spawn()
        .expect("a first daemon");
    assert_eq!(daemon.wait().expect("the daemon's exit status").signal(), Some(9));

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

/// Starts the service of the site in `dir`, then kills this process.
async fn run_first_daemon(dir: std::path::PathBuf) {
    let mut scripts = TestSite::new().scripts.clone();
    for resource_dir in &mut scripts.resource_dirs[..1] {
        *resource_dir = dir.join("resource.d");
    }
    scripts.ha_dir = dir.clone();
    scripts.env.insert("SITE".into(), dir.join("tmp").display().to_string());

    let agents = hearth_agents::runner::Agents::new(scripts, std::sync::Arc::new(NoAddresses));
    let request = heartbeat_request(OpAction::Start, "service", &[]);
    let result = agents.run(request, hearth_agents::cancel::Cancel::never()).await;
    assert_eq!(result.outcome, OpOutcome::Ok);
    let daemon_pid = nix::unistd::getpid();
    nix::sys::signal::kill(daemon_pid, nix::sys::signal::Signal::SIGKILL).expect("SIGKILL is sent");
}
