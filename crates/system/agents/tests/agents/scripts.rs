//! Scripts as they are found in practice: unusual, hanging, forking, or refusing to stop.

use crate::support::*;
use hearth_agents::cancel::Cancel;
use hearth_agents::process::procfs;
use hearth_types::{OpAction, OpOutcome, ResourceKind, Timestamp};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// A script with a state file, which start creates, stop removes, and status checks.
const PLAIN_SCRIPT: &str = r#"
for action; do :; done
case $action in
start) echo "$*" >>"$SITE/calls"; : >"$SITE/state" ;;
stop) echo "$*" >>"$SITE/calls"; rm -f "$SITE/state" ;;
status) if [ -f "$SITE/state" ]; then echo "is running"; else echo "is stopped"; fi ;;
esac"#;

#[tokio::test]
async fn a_heartbeat_script_is_called_with_its_arguments_and_the_action_last() {
    let site = TestSite::new();
    site.write_script("plain", PLAIN_SCRIPT);
    let args = ["one two", "*", "$HOME"];
    assert_eq!(site.run(heartbeat_request(OpAction::Probe, "plain", &args)).await, OpOutcome::NotRunning);
    assert_eq!(site.run(heartbeat_request(OpAction::Start, "plain", &args)).await, OpOutcome::Ok);
    assert_eq!(site.run(heartbeat_request(OpAction::Monitor, "plain", &args)).await, OpOutcome::Ok);
    assert_eq!(
        site.run(heartbeat_request(OpAction::Start, "plain", &args)).await,
        OpOutcome::Ok,
        "a running service is not started again"
    );
    assert_eq!(site.run(heartbeat_request(OpAction::Stop, "plain", &args)).await, OpOutcome::Ok);
    assert_eq!(site.read_file("calls"), "one two * $HOME start\none two * $HOME stop\n");
}

#[tokio::test]
async fn heartbeat_status_depends_on_the_output_and_not_on_the_exit_code() {
    let site = TestSite::new();
    site.write_script("says", "case $2 in status) echo \"$1\"; echo 'running' >&2; exit 1 ;; esac");
    for (text, outcome) in [
        ("stopped, not OK", OpOutcome::Ok),
        ("Running", OpOutcome::Ok),
        ("Not Running OK", OpOutcome::NotRunning),
        ("stopped", OpOutcome::NotRunning),
        ("", OpOutcome::NotRunning),
    ] {
        assert_eq!(site.run(heartbeat_request(OpAction::Monitor, "says", &[text])).await, outcome, "{text:?}");
    }
}

#[tokio::test]
async fn lsb_status_depends_on_the_exit_code() {
    let site = TestSite::new();
    site.write_init_script("coded", "[ $1 = status ] || exit 0; echo 'apache2 is running'; exit $(cat \"$SITE/code\")");
    for (code, running) in
        [(0, Some(true)), (1, Some(false)), (2, Some(false)), (3, Some(false)), (4, None), (150, None)]
    {
        std::fs::write(site.file("code"), code.to_string()).expect("a code");
        match (site.run(lsb_request(OpAction::Monitor, "coded")).await, running) {
            (OpOutcome::Ok, Some(true)) | (OpOutcome::NotRunning, Some(false)) => {}
            (OpOutcome::Failed { code: Some(actual), .. }, None) => assert_eq!(actual, code),
            (other, _) => panic!("{code}: {other:?}"),
        }
    }

    // A heartbeat-class resource whose script is in init.d is also evaluated by its exit code.
    std::fs::write(site.file("code"), "3").expect("a code");
    assert_eq!(site.run(heartbeat_request(OpAction::Probe, "coded", &[])).await, OpOutcome::NotRunning);
}

#[tokio::test]
async fn scripts_are_found_in_search_order_or_reported_as_missing() {
    let site = TestSite::new();
    site.write_init_script("both", "exit 0");
    site.write_script("both", "[ $1 = status ] || exit 0; echo running");
    site.write_script("Delay", "[ $1 = status ] || exit 0; echo running from the site");
    assert_eq!(
        site.run(heartbeat_request(OpAction::Monitor, "Delay", &[])).await,
        OpOutcome::Ok,
        "the site's script comes first"
    );
    assert_eq!(site.run(heartbeat_request(OpAction::Monitor, "both", &[])).await, OpOutcome::Ok);

    assert_eq!(site.run(heartbeat_request(OpAction::Probe, "nowhere", &[])).await, OpOutcome::NotRunning);
    let error = failure_message(site.run(heartbeat_request(OpAction::Start, "nowhere", &[])).await);
    assert!(
        error.contains("no script nowhere in ") && error.contains("resource.d") && error.contains("init.d"),
        "{error}"
    );

    std::fs::write(site.dir.path().join("resource.d/plain.txt"), "text").expect("a file");
    let error = failure_message(site.run(heartbeat_request(OpAction::Start, "plain.txt", &[])).await);
    assert!(error.contains("chmod +x"), "{error}");
    let error = failure_message(site.run(heartbeat_request(OpAction::Start, "../resource.d/both", &[])).await);
    assert!(error.contains("not the name of a script"), "{error}");
}

#[tokio::test]
async fn environment_is_clean_and_has_the_heartbeat_variables() {
    let mut site = TestSite::new();
    site.scripts = site
        .scripts
        .clone()
        .with_env(&[("COLOUR".to_string(), "blue sky".to_string())].into())
        .with_logging(1, None, None, Some("local0"));
    site.write_script(
        "environment",
        "[ $1 = status ] || exit 0; env >\"$SITE/env\"; . \"$HA_FUNCS\" && ocf_log info sourced; echo OK",
    );
    site.run(heartbeat_request(OpAction::Probe, "environment", &[])).await;

    let env = site.read_file("env");
    let dir = site.dir.path().display();
    for line in [
        &format!("HA_DIR={dir}"),
        &format!("HA_RESOURCEDIR={dir}/resource.d"),
        "HA_CURHOST=nodea",
        "HA_LOGFACILITY=local0",
        "HA_debug=1",
        "HA_COLOUR=blue sky",
        &format!("OCF_ROOT={dir}/ocf"),
        "HEARTH_RESOURCE=environment",
    ] {
        assert!(env.lines().any(|found| found == line), "{line} is missing in {env}");
    }
    assert!(!env.contains("CARGO"), "the daemon's own environment is not inherited: {env}");
}

#[tokio::test]
async fn site_script_like_drbddisk_works_unchanged() {
    let mut site = TestSite::new();
    let fixtures = repository_root().join("crates/system/agents/tests/fixtures");
    site.scripts.resource_dirs.push(fixtures.join("resource.d"));
    site.scripts.env.insert("DRBDADM".into(), fixtures.join("drbdadm").display().to_string());
    site.scripts.env.insert("DRBD_STATE".into(), site.file("drbd").display().to_string());
    assert_eq!(site.run(heartbeat_request(OpAction::Probe, "drbddisk", &["r0"])).await, OpOutcome::NotRunning);
    assert_eq!(site.run(heartbeat_request(OpAction::Start, "drbddisk", &["r0"])).await, OpOutcome::Ok);
    assert_eq!(site.run(heartbeat_request(OpAction::Monitor, "drbddisk", &["r0"])).await, OpOutcome::Ok);
    assert_eq!(site.read_file("drbd.r0"), "Primary/Secondary\n");
    assert_eq!(site.run(heartbeat_request(OpAction::Stop, "drbddisk", &["r0"])).await, OpOutcome::Ok);
    assert_eq!(site.run(heartbeat_request(OpAction::Probe, "drbddisk", &["r0"])).await, OpOutcome::NotRunning);
}

#[tokio::test]
async fn a_failed_start_shows_its_code_and_its_last_lines() {
    let site = TestSite::new();
    site.write_script("broken", "[ $1 = status ] && exit; echo first; echo 'disk is full' >&2; exit 7");
    match site.run(heartbeat_request(OpAction::Start, "broken", &[])).await {
        OpOutcome::Failed { code: Some(7), message } => {
            assert!(
                message.contains("broken start exited with 7; it said:") && message.contains("disk is full"),
                "{message}"
            );
        }
        other => panic!("{other:?}"),
    }
}

/// Every operation has a timeout, after which no process of the script remains (R-TAKE-8).
#[tokio::test]
async fn hanging_start_is_killed_with_all_its_children() {
    let site = TestSite::new();
    site.write_script("hangs", "[ $1 = status ] && exit; echo waiting for the moon; sleep 600 & (sleep 600; :) ; wait");
    let started_at = Instant::now();
    let error = failure_message(
        site.run(with_timeout(heartbeat_request(OpAction::Start, "hangs", &[]), Duration::from_millis(300))).await,
    );
    assert!(error.contains("did not finish within") && error.contains("waiting for the moon"), "{error}");
    assert!(started_at.elapsed() < Duration::from_secs(3), "TERM was enough: {:?}", started_at.elapsed());
    assert_eq!(site.processes(), []);
}

#[tokio::test]
async fn script_that_ignores_sigterm_is_sent_sigkill() {
    let site = TestSite::new();
    site.write_script("deaf", "[ $1 = status ] && exit; trap '' TERM; while :; do sleep 600; done");
    let mut durations: Vec<Duration> = Vec::new();
    // SIGKILL never comes before the grace period ends, and soon after it. A busy host may miss the upper bound, but
    // not every time.
    while durations.len() < 4 && durations.iter().all(|duration| *duration >= Duration::from_secs(6)) {
        let started_at = Instant::now();
        failure_message(
            site.run(with_timeout(heartbeat_request(OpAction::Start, "deaf", &[]), Duration::from_millis(200))).await,
        );
        durations.push(started_at.elapsed());
        assert!(durations.iter().all(|duration| *duration > Duration::from_secs(3)), "{durations:?}");
        assert_eq!(site.processes(), []);
    }
    assert!(durations.iter().any(|duration| *duration < Duration::from_secs(6)), "{durations:?}");
}

#[tokio::test]
async fn cancelled_operation_leaves_no_processes() {
    let site = TestSite::new();
    site.write_script("slow", "[ $1 = status ] && exit; : >\"$SITE/began\"; sleep 600");
    let (handle, cancel) = Cancel::with_handle();
    let agents = site.agents();
    let running =
        tokio::spawn(async move { agents.run(heartbeat_request(OpAction::Start, "slow", &[]), cancel).await });
    eventually("the script has started", || site.file("began").exists()).await;
    handle.cancel();
    assert_eq!(running.await.expect("no panic").outcome, OpOutcome::Cancelled);
    assert_eq!(site.processes(), []);
}

#[tokio::test]
async fn dropped_operation_leaves_no_processes() {
    let site = TestSite::new();
    site.write_script("slow", "[ $1 = status ] && exit; : >\"$SITE/began\"; sleep 600");
    let agents = site.agents();
    let running =
        tokio::spawn(async move { agents.run(heartbeat_request(OpAction::Start, "slow", &[]), Cancel::never()).await });
    eventually("the script has started", || site.file("began").exists()).await;
    running.abort();
    eventually("its processes are gone", || site.processes().is_empty()).await;
}

/// The stop escalates from the agent to SIGTERM and SIGKILL, and then checks the status. All stages are reported
/// (R-TAKE-8).
#[tokio::test]
async fn failing_stop_kills_the_processes_that_the_start_left() {
    let site = TestSite::new();
    let body = r#"case $1 in
start) setsid sleep 600 >/dev/null 2>&1 & ;;
stop) echo x >>"$SITE/tries"; exit 1 ;;
status) pid=$(pgrep -x -f 'sleep 600' | while read p; do grep -qs "HEARTH_DIR=$HEARTH_DIR" /proc/$p/environ && echo $p; done)
        [ -n "$pid" ] && echo running || echo stopped ;;
esac"#;
    site.write_script("clings", body);
    assert_eq!(site.run(heartbeat_request(OpAction::Start, "clings", &[])).await, OpOutcome::Ok);
    eventually("the service is running", || site.processes().len() == 1).await;

    let stopped = site.run_for_result(heartbeat_request(OpAction::Stop, "clings", &[])).await;
    assert_eq!(stopped.outcome, OpOutcome::Ok);
    let remark = stopped.remark.expect("the escalation is reported");
    assert!(remark.contains("tried 4 times") && remark.contains("SIGTERM sent to sleep"), "{remark}");
    assert_eq!(site.read_file("tries").lines().count(), 5, "a few tries with pauses, and one after the signal");
    assert_eq!(site.processes(), []);
}

#[tokio::test]
async fn unconfirmed_stop_fails_and_reports_every_stage() {
    let site = TestSite::new();
    let body = r#"case $1 in
start) (trap '' TERM; exec sleep 600) >/dev/null 2>&1 & ;;
stop) echo 'the disk is busy' >&2; exit 5 ;;
status) [ -e "$SITE/asked" ] && echo running; : >"$SITE/asked" ;;
esac"#;
    site.write_script("sticks", body);
    assert_eq!(site.run(heartbeat_request(OpAction::Start, "sticks", &[])).await, OpOutcome::Ok);
    eventually("the service is running", || site.processes().iter().any(|stat| stat.name == "sleep")).await;

    let stop = with_timeout(heartbeat_request(OpAction::Stop, "sticks", &[]), Duration::from_secs(1));
    let error = failure_message(site.run(stop).await);
    for part in [
        "may still be active",
        " times: ",
        "the disk is busy",
        "SIGTERM sent to sleep",
        "not all exited within 5 s",
        "SIGKILL sent to sleep",
        "they exited",
        "still reports that it is running",
    ] {
        assert!(error.contains(part), "{part} is missing in: {error}");
    }
    assert_eq!(site.processes(), []);
}

#[tokio::test]
async fn failing_stop_of_a_stopped_service_succeeds() {
    let site = TestSite::new();
    site.write_script("refuses", "case $1 in stop) exit 1 ;; status) echo not running ;; esac");
    assert_eq!(site.run(heartbeat_request(OpAction::Stop, "refuses", &[])).await, OpOutcome::Ok);
}

/// Harm: a misspelt service cannot be stopped, and blocks its group for ever, even after the name is corrected.
#[tokio::test]
async fn a_start_without_a_script_leaves_nothing_to_stop() {
    let site = TestSite::new();
    let run = async |action| site.run(heartbeat_request(action, "late", &[])).await;
    let is_missing = |outcome: OpOutcome| matches!(outcome, OpOutcome::Failed { code: Some(5), .. });
    assert!(is_missing(run(OpAction::Stop).await), "an earlier daemon may have started it");
    assert!(is_missing(run(OpAction::Start).await));
    assert_eq!(run(OpAction::Stop).await, OpOutcome::Ok);
    site.write_script("late", PLAIN_SCRIPT);
    assert_eq!(run(OpAction::Start).await, OpOutcome::Ok);
    std::fs::remove_file(site.file("../resource.d/late")).expect("the script");
    assert!(failure_message(run(OpAction::Stop).await).contains("the service was started here"));
}

#[tokio::test]
async fn stop_kills_only_the_processes_of_the_same_resource() {
    let site = TestSite::new();
    let body = "case $2 in start) setsid sleep 600 >/dev/null 2>&1 & ;; stop) exit 1 ;; status) ;; esac";
    site.write_script("twins", body);
    for name in ["a", "b"] {
        assert_eq!(site.run(heartbeat_request(OpAction::Start, "twins", &[name])).await, OpOutcome::Ok);
    }
    eventually("both run", || site.processes().iter().filter(|stat| stat.name == "sleep").count() == 2).await;
    let stop = with_timeout(heartbeat_request(OpAction::Stop, "twins", &["a"]), Duration::from_millis(500));
    assert!(failure_message(site.run(stop).await).contains("they exited"));
    assert_eq!(site.processes().len(), 1, "the other resource is still running");
    assert!(procfs::find_by_environment(&["HEARTH_RESOURCE=twins::a".to_string()]).expect("/proc").is_empty());
}

#[tokio::test]
async fn a_flood_of_output_is_bounded() {
    let site = TestSite::new();
    site.write_script(
        "floods",
        "[ $1 = status ] && exit; yes 0123456789012345678901234567890123456789 & yes flood >&2",
    );
    let error = failure_message(
        site.run(with_timeout(heartbeat_request(OpAction::Start, "floods", &[]), Duration::from_millis(500))).await,
    );
    assert!(error.len() < 5000, "{} bytes", error.len());
    assert_eq!(site.processes(), []);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn hundred_operations_run_concurrently() {
    let site = TestSite::new();
    // Each script waits for all the others, so running them in sequence would never finish.
    site.write_script("meets", "[ $2 = status ] && { [ ! -e \"$SITE/all\" ] || echo running; exit; }; : >\"$SITE/m$1\"; until [ -e \"$SITE/all\" ]; do sleep 0.1; done");
    let agents = Arc::new(site.agents());
    let mut running = tokio::task::JoinSet::new();
    for number in 0..100 {
        let agents = agents.clone();
        running.spawn(async move {
            let request = with_timeout(
                heartbeat_request(OpAction::Start, "meets", &[&number.to_string()]),
                Duration::from_secs(60),
            );
            agents.run(request, Cancel::never()).await.outcome
        });
    }

    let deadline = Instant::now() + Duration::from_secs(40);
    while !(0..100).all(|number| site.file(&format!("m{number}")).exists()) {
        assert!(Instant::now() < deadline, "the operations do not run concurrently");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    std::fs::write(site.file("all"), "").expect("a file");
    while let Some(outcome) = running.join_next().await {
        assert_eq!(outcome.expect("no panic"), OpOutcome::Ok);
    }
}

/// An agent must not start a resource after the lease has expired (R-LEASE-5).
#[tokio::test]
async fn start_after_the_lease_has_expired_does_nothing() {
    let site = TestSite::new();
    site.write_script("plain", PLAIN_SCRIPT);
    let mut start = heartbeat_request(OpAction::Start, "plain", &[]);
    start.not_after = Some(Timestamp(1));
    let error = failure_message(site.run(start).await);
    assert!(error.contains("this node's lease expired"), "{error}");
    assert_eq!(site.read_file("calls"), "");
}

#[tokio::test]
async fn address_operation_is_aborted_at_its_timeout() {
    let site = TestSite::new();
    let address = hearth_types::AddressSpec {
        ip: "10.0.0.50".parse().expect("an address"),
        prefix: None,
        interface: None,
        label: None,
        broadcast: None,
    };
    let spec =
        resource_spec(hearth_types::AgentClass::Native, "IPaddr", &["10.0.0.50"], ResourceKind::Address(address));
    let error =
        failure_message(site.run(with_timeout(op_request(OpAction::Probe, spec), Duration::from_millis(50))).await);
    assert!(error.contains("probe of 10.0.0.50 took longer than 50 ms"), "{error}");
}

/// Harm: the shipped template reports a site's service as started, and the service never runs.
#[test]
fn the_shipped_sample_does_not_hide_an_init_script() {
    let site = TestSite::new();
    site.write_init_script("sample", "exit 3");
    assert_eq!(
        site.scripts.locate_agent("sample"),
        Some((hearth_types::AgentClass::Lsb, site.dir.path().join("init.d/sample")))
    );
}

/// Harm: an init script mistakes a parameter or a clone's meta attribute for its action, and cannot start on any node.
#[tokio::test]
async fn script_receives_only_the_numbered_parameters_of_a_primitive() {
    let site = TestSite::new();
    let body = "echo \"$*\" >\"$SITE/called\"; case $* in *status) test -e \"$SITE/on\" || exit 3 ;; esac";
    site.write_init_script("mailer", body);
    site.write_script("sorter", body);
    for (agent, called) in [("mailer", "status\n"), ("sorter", "in a=b status\n")] {
        let mut request =
            heartbeat_request(OpAction::Probe, agent, &["2=a=b", "config=/etc/x", "1=in", "CRM_meta_clone=0"]);
        std::sync::Arc::make_mut(&mut request.resource).id = "mail@nodea".into();
        assert_eq!(site.run(request).await, OpOutcome::NotRunning);
        assert_eq!(site.read_file("called"), called);
    }
}
