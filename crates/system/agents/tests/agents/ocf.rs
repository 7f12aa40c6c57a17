//! OCF agents: the environment that they receive, and the interpretation of their results.

use crate::support::*;
use hearth_agents::cancel::Cancel;
use hearth_agents::process::procfs;
use hearth_types::{AgentClass, OpAction, OpOutcome, OpRequest, OpTimeouts, ResourceKind};
use nix::sys::signal::Signal;
use std::fs;
use std::sync::Arc;
use std::time::Duration;

/// A typical agent, with a state file and a process.
const AGENT_SCRIPT: &str = r#"
state="$SITE/$OCF_RESOURCE_INSTANCE.pid"
env >"$SITE/$1.env"
case $1 in
start) [ -e "$state" ] || { sleep 600 >/dev/null 2>&1 & echo $! >"$state"; } ;;
stop) [ ! -e "$state" ] || { kill "$(cat "$state")"; rm "$state"; } ;;
monitor) [ -e "$state" ] || exit 7; kill -0 "$(cat "$state")" || { echo "ocf-exit-reason:its process is gone" >&2; exit 7; } ;;
meta-data) cat "$SITE/meta" ;;
*) exit 3 ;;
esac"#;

fn agent_request(action: OpAction, name: &str, params: &[&str]) -> OpRequest {
    let mut spec = resource_spec(AgentClass::Heartbeat, &format!("ocf:site:{name}"), params, ResourceKind::Script);
    spec.monitor = Some(Duration::from_secs(15));
    op_request(action, spec)
}

#[tokio::test]
async fn agent_receives_its_parameters_and_meta_variables() {
    let site = TestSite::new();
    site.write_ocf_agent("db", AGENT_SCRIPT);
    let params = ["port=5432", "config=/etc/my db=main.conf"];
    assert_eq!(site.run(agent_request(OpAction::Probe, "db", &params)).await, OpOutcome::NotRunning);
    let probed = site.read_file("monitor.env");
    assert_eq!(site.run(agent_request(OpAction::Start, "db", &params)).await, OpOutcome::Ok);
    assert_eq!(site.run(agent_request(OpAction::Start, "db", &params)).await, OpOutcome::Ok);
    assert_eq!(site.run(agent_request(OpAction::Monitor, "db", &params)).await, OpOutcome::Ok);

    let root = format!("OCF_ROOT={}", site.dir.path().join("ocf").display());
    for line in [
        "OCF_RESKEY_port=5432",
        "OCF_RESKEY_config=/etc/my db=main.conf",
        "OCF_RESOURCE_TYPE=db",
        "OCF_RESOURCE_PROVIDER=site",
        "OCF_RESKEY_CRM_meta_name=monitor",
        "OCF_RESKEY_CRM_meta_timeout=20000",
        "OCF_RESKEY_CRM_meta_interval=15000",
        "OCF_RESKEY_CRM_meta_on_node_uuid=1",
        "OCF_EXIT_REASON_PREFIX=ocf-exit-reason:",
        "OCF_CHECK_LEVEL=0",
        &root,
    ] {
        let env = site.read_file("monitor.env");
        assert!(env.lines().any(|found| found == line), "{line} is missing in {env}");
    }

    // This tells the agent that the call is a probe, for which the software need not be installed.
    assert!(probed.contains("OCF_RESKEY_CRM_meta_interval=0\n"), "{probed}");
    assert_eq!(site.processes().len(), 1, "one service, however often it was started");
    assert_eq!(site.run(agent_request(OpAction::Stop, "db", &params)).await, OpOutcome::Ok);
    assert_eq!(site.run(agent_request(OpAction::Stop, "db", &params)).await, OpOutcome::Ok);
    assert!(site.processes().is_empty());
}

#[tokio::test]
async fn exit_codes_follow_ocf_and_are_reported_with_the_exit_reason() {
    let site = TestSite::new();
    site.write_ocf_agent("coded", "echo 'ocf-exit-reason:disk is full' >&2; echo more; exit $(cat \"$SITE/code\")");
    let running = [0, 8, 190, 191].map(|code| (code, Some(true)));
    let stopped = [7, 2, 5].map(|code| (code, Some(false)));
    for (code, running) in running.into_iter().chain(stopped).chain([1, 3, 4, 6, 9].map(|code| (code, None))) {
        fs::write(site.file("code"), code.to_string()).expect("a code");
        match (site.run(agent_request(OpAction::Probe, "coded", &[])).await, running) {
            (OpOutcome::Ok, Some(true)) | (OpOutcome::NotRunning, Some(false)) => {}
            (OpOutcome::Failed { code: Some(actual), message }, None) => {
                assert_eq!(actual, code);
                assert!(message.ends_with(": disk is full"), "{message}");
            }
            (other, _) => panic!("{code}: {other:?}"),
        }
    }

    fs::write(site.file("code"), "7").expect("a code");
    let error = failure_message(site.run(agent_request(OpAction::Monitor, "coded", &[])).await);
    assert_eq!(error, "the service is not running: disk is full");
    fs::write(site.file("code"), "5").expect("a code");
    let error = failure_message(site.run(agent_request(OpAction::Start, "coded", &[])).await);
    assert_eq!(error, "ocf:site:coded start exited with 5 (a required component is not installed): disk is full");
}

/// Harm: a database that needs 90 s to replay its journal is killed after the default of 60 s, on one node after
/// another, although its agent declares a longer timeout.
#[tokio::test]
async fn agent_gets_the_timeout_that_it_suggests() {
    let site = TestSite::new();
    site.write_ocf_agent("slow", AGENT_SCRIPT);
    let actions = "<action name='start' timeout='90s'/><action name='monitor' timeout='10'/>";
    let meta = format!("<resource-agent name='slow'><actions>{actions}</actions></resource-agent>");
    fs::write(site.file("meta"), meta).expect("meta-data");
    let defaults = OpTimeouts::default();
    let timeout_seconds = async |action, timeout, file| {
        site.run(with_timeout(agent_request(action, "slow", &[]), timeout)).await;
        let env = site.read_file(file);
        let line = env.lines().find_map(|line| line.strip_prefix("OCF_RESKEY_CRM_meta_timeout="));
        // The agent receives the time that remains when it is called.
        line.and_then(|millis| millis.parse::<u64>().ok()).expect("a time").div_ceil(1000)
    };

    assert_eq!(timeout_seconds(OpAction::Start, defaults.start, "start.env").await, 90);
    assert_eq!(
        timeout_seconds(OpAction::Monitor, defaults.monitor, "monitor.env").await,
        20,
        "a shorter suggestion is ignored"
    );
    assert_eq!(
        timeout_seconds(OpAction::Stop, Duration::from_secs(30), "stop.env").await,
        30,
        "a configured timeout wins"
    );
}

#[tokio::test]
async fn missing_agent_is_reported_with_its_path() {
    let site = TestSite::new();
    assert_eq!(site.run(agent_request(OpAction::Probe, "nowhere", &[])).await, OpOutcome::NotRunning);
    let error = failure_message(site.run(agent_request(OpAction::Start, "nowhere", &[])).await);
    assert!(error.contains("ocf/resource.d/site/nowhere; install the package"), "{error}");
    let error = failure_message(site.run(agent_request(OpAction::Start, "../db", &[])).await);
    assert!(error.contains("is not the name of an agent"), "{error}");
}

/// Returns true if this process has a pidfd for the service's process.
fn is_watched(site: &TestSite) -> bool {
    let Some(service) = site.processes().first().map(|stat| format!("Pid:\t{}", stat.pid)) else { return false };
    let entries = fs::read_dir("/proc/self/fdinfo").into_iter().flatten().flatten();
    entries
        .filter_map(|entry| fs::read_to_string(entry.path()).ok())
        .any(|text| text.lines().any(|line| line == service))
}

/// Harm: a crash goes unnoticed until the next monitor.
#[tokio::test]
async fn crash_is_reported_at_once_but_a_stop_is_not() {
    let site = TestSite::new();
    site.write_ocf_agent("db", AGENT_SCRIPT);
    let (exit_tx, mut exit_rx) = tokio::sync::mpsc::unbounded_channel();
    let agents = site.agents().with_exit_callback(Arc::new(move |resource| drop(exit_tx.send(resource))));
    let run = async |action| agents.run(agent_request(action, "db", &[]), Cancel::never()).await.outcome;

    assert_eq!(run(OpAction::Start).await, OpOutcome::Ok);
    eventually("the service is watched", || is_watched(&site)).await;

    let service = site.processes();
    procfs::signal_all(&service, Signal::SIGKILL);
    let event = tokio::time::timeout(Duration::from_secs(10), exit_rx.recv()).await;
    assert_eq!(event.ok().flatten(), Some("ocf:site:db".into()), "the exit is not reported within 10 s");
    // The test does not reap orphans, and the script checks with signal 0, which succeeds for a zombie.
    eventually("the process is reaped", || procfs::ProcessStat::try_read(service[0].pid).is_none()).await;
    assert!(matches!(run(OpAction::Monitor).await, OpOutcome::Failed { .. }));

    assert_eq!(run(OpAction::Stop).await, OpOutcome::Ok);
    assert_eq!(run(OpAction::Start).await, OpOutcome::Ok);
    eventually("the service is watched again", || is_watched(&site)).await;
    assert_eq!(run(OpAction::Stop).await, OpOutcome::Ok);
    drop(agents);
    assert_eq!(exit_rx.recv().await, None, "an exit during a stop is not reported");
}

/// Harm: after a web server's master process is killed, a restart or move waits for the whole stop timeout, because the
/// workers keep running and the agent checks only the master.
#[tokio::test]
async fn stop_kills_workers_that_have_lost_their_master() {
    let site = TestSite::new();
    let agent_text = r#"
pid="$SITE/web.pid"
is_there() { kill -0 "$(cat "$pid")" 2>/dev/null; }
case $1 in
start)
    sh -c 'sh -c "trap \"exit 0\" TERM; while :; do sleep 0.05; done" & echo $$ >"$0"; wait' "$pid" >/dev/null 2>&1 &
    while [ ! -s "$pid" ]; do sleep 0.02; done ;;
stop) ! is_there || kill "$(cat "$pid")" ;;
monitor) is_there || exit 7 ;;
esac"#;
    site.write_ocf_agent("web", agent_text);

    assert_eq!(site.run(agent_request(OpAction::Start, "web", &[])).await, OpOutcome::Ok);
    let master: i32 = site.read_file("web.pid").trim().parse().expect("a number");
    let masters: Vec<procfs::ProcessStat> = site.processes().into_iter().filter(|stat| stat.pid == master).collect();
    procfs::signal_all(&masters, Signal::SIGKILL);

    let stop = site.run(agent_request(OpAction::Stop, "web", &[]));
    let stopped = tokio::time::timeout(Duration::from_secs(15), stop).await;
    assert_eq!(stopped.expect("the stop does not wait for the workers"), OpOutcome::Ok);
    assert!(site.processes().is_empty(), "{:?}", site.processes());
}

/// Harm: a replica drops connections when it is notified of a new primary. A monitor at that moment fails, and the
/// replica is restarted.
#[tokio::test]
async fn instance_is_not_monitored_during_a_notification() {
    let site = TestSite::new();
    let text = "case $1 in notify) touch \"$SITE/busy\"; sleep 0.5; rm \"$SITE/busy\" ;; monitor) [ ! -e \"$SITE/busy\" ] ;; esac";
    site.write_ocf_agent("replica", text);
    let request = |action| agent_request(action, "replica", &["CRM_meta_notify=true"]);
    let monitor = async {
        eventually("the notification is running", || site.file("busy").exists()).await;
        site.run(request(OpAction::Monitor)).await
    };
    let both = tokio::join!(site.run(request(OpAction::Notify)), monitor);
    assert_eq!(both, (OpOutcome::Ok, OpOutcome::Ok));
}

/// Harm: parameters that do not fit one node keep the resource from running on any node; or a running service counts as stopped
/// because its configuration file was removed.
#[tokio::test]
async fn probe_of_an_uninstalled_service_reports_stopped_unless_processes_remain() {
    let site = TestSite::new();
    site.write_ocf_agent(
        "db",
        "[ $1 != start ] || { sleep 600 >/dev/null 2>&1 & exit 0; }; exit $(cat \"$SITE/code\")",
    );
    for is_started in [false, true] {
        if is_started {
            assert_eq!(site.run(instance_request(OpAction::Start)).await, OpOutcome::Ok);
        }
        for code in [2, 5] {
            fs::write(site.file("code"), code.to_string()).expect("a code");
            for request in [instance_request, promoted_role_request] {
                match site.run(request(OpAction::Probe)).await {
                    OpOutcome::NotRunning if !is_started => {}
                    OpOutcome::Failed { code: None, message } if is_started => {
                        assert!(message.ends_with("the service is still running"), "{message}");
                    }
                    other => panic!("exit code {code}, started: {is_started}: {other:?}"),
                }
                let monitored = site.run(request(OpAction::Monitor)).await;
                assert!(
                    matches!(monitored, OpOutcome::Failed { code: Some(actual), .. } if actual == code),
                    "{monitored:?}"
                );
            }
        }
    }
}

/// Harm: an agent that names its state file after its clone number promotes another instance than it has started.
#[tokio::test]
async fn a_promotion_gets_the_clone_number_and_only_a_monitor_gets_the_role() {
    let mut site = TestSite::new();
    site.scripts.clone_number = 2;
    let log = r#"echo "$1 $OCF_RESKEY_CRM_meta_clone $OCF_RESKEY_CRM_meta_role." >>"$SITE/log""#;
    site.write_ocf_agent("db", &format!("{log}; [ $1 != monitor ] || exit 8"));
    for action in [OpAction::Start, OpAction::Monitor] {
        let request = with_timeout(promoted_role_request(action), Duration::from_secs(7));
        assert_eq!(site.run(request).await, OpOutcome::Ok);
    }
    assert_eq!(site.read_file("log"), "promote 2 .\nmonitor 2 .\nmonitor 2 Promoted.\n");
}
