//! systemd units, simulated by a mock `systemctl` that keeps the properties of each unit in a file.

use crate::support::*;
use crate::units_external::set_state;
use hearth_agents::process::procfs;
use hearth_types::{AgentClass, OpAction, OpOutcome, OpRequest, ResourceKind};
use nix::sys::signal::Signal;
use std::fs;
use std::time::Duration;

const MOCK_SYSTEMCTL: &str = r#"
[ ! -e "$SITE/silent" ] || exit 1
[ ! -e "$SITE/busy" ] || { rm "$SITE/busy"; exit 1; }
becomes() { flock "$SITE/lock" sed -i --follow-symlinks "s/^ActiveState=.*/ActiveState=$1/" "$SITE/$2"; }
ends() { [ -e "$SITE/main" ] || return 0; read -r main <"$SITE/main"; kill "$main"; while grep -q 'State:.[^Z]' "/proc/$main/status"; do sleep 0.05; done; }
case $1 in
show) shift 2; echo "$*" >>"$SITE/asked"; [ ! -e "$SITE/overloaded" ] || sleep 5.5; first=; for unit; do
        [ -z "$first" ] || echo; first=no
        [ ! -L "$SITE/$unit" ] || unit=$(readlink "$SITE/$unit")
        echo "Id=$unit"; cat "$SITE/$unit" 2>/dev/null || printf 'LoadState=not-found\nActiveState=inactive\n'
      done
      [ ! -e "$SITE/crashes" ] || ! grep -q =active "$SITE/$1" || becomes failed "$1" ;;
start) [ "$3" != hearth-shutdown.service ] || exec touch "$SITE/guarded"
      [ ! -e "$SITE/slow" ] || sleep 2.5
      echo "$*" >>"$SITE/calls"; [ ! -e "$SITE/broken" ] || { echo "Job for $2 failed." >&2; exit 1; }; becomes active "$2" ;;
stop) echo "$*" >>"$SITE/calls"; ends; [ ! -e "$SITE/hangs" ] || exec touch "$SITE/silent"
      [ ! -e "$SITE/stubborn" ] || exit 0
      [ ! -e "$SITE/times-out" ] || { echo Result=timeout >>"$SITE/$2"; becomes failed "$2"; exit 0; }
      [ ! -e "$SITE/slow" ] || sleep 2.5
      for unit; do [ ! -e "$SITE/$unit" ] || becomes inactive "$unit"; done ;;
is-system-running) cat "$SITE/system" ;;
esac"#;

pub fn site_with_units(units: &[(&str, &str)]) -> TestSite {
    let mut site = TestSite::new();
    let tools = site.file("bin");
    fs::create_dir(&tools).expect("a directory");
    site.write_script("systemctl", &format!("SITE='{}'; {MOCK_SYSTEMCTL}", site.file("").display()));
    fs::copy(site.dir.path().join("resource.d/systemctl"), tools.join("systemctl")).expect("a program");
    site.scripts.systemd_dir = tools.clone();
    site.scripts.env.insert("PATH".into(), format!("{}:/usr/sbin:/usr/bin:/sbin:/bin", tools.display()));
    fs::write(site.file("system"), "running\n").expect("a state");
    for (name, text) in units {
        fs::write(site.file(name), format!("LoadState=loaded\n{text}\n")).expect("a unit");
    }
    site
}

pub fn unit_request(action: OpAction, name: &str) -> OpRequest {
    op_request(action, resource_spec(AgentClass::Heartbeat, name, &[], ResourceKind::Script))
}

/// Harm: systemd restarts a crashed service, so its repeated failures go unnoticed. At shutdown, systemd stops the
/// service first, and hearthd has nothing left to hand over.
#[tokio::test]
async fn unit_is_controlled_by_the_cluster_and_not_restarted_by_systemd() {
    use OpAction::{Monitor, Probe, Start, Stop};
    let site = site_with_units(&[("web.service", "ActiveState=inactive")]);
    for (action, outcome) in [
        (Probe, OpOutcome::NotRunning),
        (Start, OpOutcome::Ok),
        (Monitor, OpOutcome::Ok),
        (Stop, OpOutcome::Ok),
        (Stop, OpOutcome::Ok),
        (Monitor, OpOutcome::NotRunning),
    ] {
        assert_eq!(site.run(unit_request(action, "systemd:web")).await, outcome, "{action}");
    }

    assert_eq!(site.read_file("calls"), "start web.service\nstop web.service\n");
    let drop_in = site.read_file("bin/web.service.d/zz-hearth.conf");
    assert!(drop_in.contains("\nRestart=no\n") && drop_in.contains("\nBefore=hearth-shutdown.service\n"), "{drop_in}");
    assert!(
        site.file("guarded").exists() && !drop_in.contains("hearthd.service"),
        "ordering the unit before hearthd.service could create a cycle"
    );

    // A plain name refers to a script if there is one, and otherwise to the unit.
    assert_eq!(site.run(unit_request(Start, "web")).await, OpOutcome::Ok);
    site.write_script("web", "echo stopped");
    assert_eq!(site.run(unit_request(Monitor, "web")).await, OpOutcome::NotRunning);
}

#[tokio::test]
async fn failure_of_a_unit_is_explained() {
    let killed = "ActiveState=failed\nResult=signal\nExecMainCode=2\nExecMainStatus=9";
    let site = site_with_units(&[
        ("web.service", killed),
        ("db.service", "ActiveState=active\nConsistsOf=db@main.service\nWants=db@main.service"),
        ("db@main.service", "ActiveState=failed\nExecMainCode=1\nExecMainStatus=3"),
        ("off.service", "LoadState=masked\nActiveState=inactive"),
    ]);
    assert_eq!(site.run(unit_request(OpAction::Probe, "systemd:web")).await, OpOutcome::NotRunning);
    for (name, action, expected) in [
        ("systemd:web", OpAction::Monitor, "web.service failed: its main process was killed by signal 9"),
        (
            "systemd:db",
            OpAction::Monitor,
            "db@main.service, which is part of db.service, failed: its main process exited with 3",
        ),
        ("systemd:off", OpAction::Start, "off.service"),
        ("systemd:none", OpAction::Monitor, "there is no systemd unit none.service"),
        ("none", OpAction::Start, "there is no systemd unit none.service, and there is no script none in "),
        ("off", OpAction::Start, "systemd cannot load off.service (masked), and there is no script off in "),
        ("systemd:--all", OpAction::Stop, "`--all` is not the name of a systemd unit"),
    ] {
        fs::write(site.file("broken"), "").expect("a file");
        let error = failure_message(site.run(unit_request(action, name)).await);
        assert!(error.contains(expected), "{name}: {error}");
    }
}

/// Harm: systemd has killed a service, and the stop is reported as clean.
#[tokio::test]
async fn stop_that_systemd_has_ended_is_reported_as_forced() {
    let site = site_with_units(&[("db.service", "ActiveState=active")]);
    fs::write(site.file("times-out"), "").expect("a file");
    let stopped = site.run_for_result(unit_request(OpAction::Stop, "systemd:db")).await;
    assert!(stopped.outcome == OpOutcome::Ok && stopped.remark.is_some_and(|it| it.contains("systemd killed it")));
}

/// Harm: a database is stopped before it listens, hangs, and is killed after a minute.
#[tokio::test]
async fn starting_unit_is_stopped_after_it_has_started() {
    let site = site_with_units(&[]);
    set_state(&site, "db.service", "ActiveState=activating");
    let stop = site.run(unit_request(OpAction::Stop, "systemd:db"));
    let finish_start = async {
        eventually("the unit is polled", || site.read_file("asked").lines().count() > 5).await;
        assert_eq!(site.read_file("calls"), "");
        fs::write(site.file("db.service"), "LoadState=loaded\nActiveState=active\n")
    };
    let (outcome, written) = tokio::join!(stop, finish_start);
    written.expect("a unit");
    assert_eq!((outcome, site.read_file("calls").as_str()), (OpOutcome::Ok, "stop db.service\n"));
}

/// Harm: a hung start delays the failover for longer than its configured timeout.
#[tokio::test]
async fn unit_that_has_exceeded_its_start_timeout_is_stopped_at_once() {
    let queries_before_stop = async |state| {
        let site = site_with_units(&[]);
        set_state(&site, "db.service", state);
        let mut request = unit_request(OpAction::Stop, "systemd:db");
        std::sync::Arc::make_mut(&mut request.resource).timeouts.start = Duration::ZERO;
        assert_eq!(site.run(request).await, OpOutcome::Ok);
        site.read_file("asked").lines().count()
    };
    assert_eq!(queries_before_stop("ActiveState=activating").await, queries_before_stop("ActiveState=active").await);
}

/// Harm: while systemd is stopping hearthd, the unit's stop job is queued behind that job, and hearthd waits for it
/// until the timeout.
#[tokio::test]
async fn stop_during_shutdown_does_not_wait_for_hearthd() {
    for (system, daemon) in [("stopping", "active"), ("running", "deactivating")] {
        let site = site_with_units(&[
            ("db.service", "ActiveState=active\nConsistsOf=db@main.service\nWants=db@main.service"),
            ("db@main.service", "ActiveState=active"),
            ("hearthd.service", &format!("ActiveState={daemon}")),
        ]);
        fs::write(site.file("system"), format!("{system}\n")).expect("a state");
        assert_eq!(site.run(unit_request(OpAction::Stop, "systemd:db")).await, OpOutcome::Ok);
        let calls = site.read_file("calls");
        assert_eq!(calls, "stop --job-mode=ignore-dependencies db.service db@main.service\n", "{system}, {daemon}");
    }
}

/// Harm: Debian's init script for postgresql checks a unit that only starts others, so a dead database counts as
/// running for ever.
#[tokio::test]
async fn init_script_fails_once_all_parts_of_its_unit_are_down() {
    let killed = "ActiveState=failed\nExecMainCode=2\nExecMainStatus=9";
    let site = site_with_units(&[
        ("db.service", "ActiveState=active\nConsistsOf=db@a.service db@b.service\nWants=db@a.service db@b.service"),
        ("db@a.service", killed),
        ("db@b.service", "ActiveState=active"),
    ]);
    site.write_init_script("db", "[ $1 != status ] || echo active");
    assert_eq!(site.run(lsb_request(OpAction::Monitor, "db")).await, OpOutcome::Ok, "one part is still active");
    fs::write(site.file("db@b.service"), "LoadState=loaded\nActiveState=inactive\n").expect("a unit");
    for action in [OpAction::Monitor, OpAction::Start] {
        let error = failure_message(site.run(lsb_request(action, "db")).await);
        let expected = "db@a.service, which is part of db.service, failed: its main process was killed by signal 9";
        assert!(error.contains(expected), "{action}: {error}");
    }
}

/// Creates a control group with a process that the mock's stop does not kill. Returns the process, and the group's path
/// as systemd reports it.
pub fn spawn_in_cgroup(site: &TestSite) -> (std::process::Child, String) {
    let group = site
        .scripts
        .process_tracker(&"any".into())
        .cluster_cgroup_dir()
        .expect("control groups that may be made")
        .join("unit");
    fs::create_dir_all(&group).expect("a control group");
    let worker = std::process::Command::new("sleep").arg("1000").spawn().expect("a process");
    fs::write(group.join("cgroup.procs"), worker.id().to_string()).expect("a member");

    let mounts = fs::read_to_string("/proc/mounts").expect("a mount table");
    let points = mounts.lines().filter(|line| line.starts_with("cgroup")).filter_map(|line| line.split(' ').nth(1));
    let relative = points.filter_map(|point| group.strip_prefix(point).ok());
    let path = relative.min_by_key(|path| path.as_os_str().len()).expect("a hierarchy");
    (worker, format!("/{}", path.display()))
}

/// Harm: with `KillMode=process`, which every init script gets, systemd kills only the main process. Its children keep
/// writing, at the same time as the next owner's.
#[tokio::test]
#[ignore = "needs root: ./run test"]
async fn leftover_processes_are_killed_before_a_unit_counts_as_stopped() {
    for is_script in [false, true] {
        let site = site_with_units(&[("db.service", "ActiveState=inactive")]);
        site.write_init_script("db", "case $1 in stop) systemctl stop db.service;; status) echo stopped;; esac");
        let (mut worker, path) = spawn_in_cgroup(&site);
        fs::write(site.file("db.service"), format!("LoadState=loaded\nActiveState=active\nControlGroup={path}\n"))
            .expect("a unit");
        let request = |action| if is_script { lsb_request(action, "db") } else { unit_request(action, "systemd:db") };
        assert_eq!(site.run(request(OpAction::Stop)).await, OpOutcome::Ok);
        let ended = worker.try_wait().expect("its state");
        let _ = worker.kill();
        assert!(ended.is_some(), "script: {is_script}");
    }
}

/// Harm: a process that a signal has suspended delays the restart of its unit or init script until systemd kills it.
#[tokio::test]
#[ignore = "needs root: ./run test"]
async fn suspended_unit_stops_at_once() {
    for is_script in [false, true] {
        let site = site_with_units(&[]);
        site.write_init_script("db", "case $1 in stop) systemctl stop db.service;; status) exit 3;; esac");
        let (mut worker, path) = spawn_in_cgroup(&site);
        fs::write(site.file("db.service"), format!("LoadState=loaded\nActiveState=active\nControlGroup={path}\n"))
            .expect("a unit");
        fs::write(site.file("main"), format!("{}\n", worker.id())).expect("its main process");

        let stat = procfs::ProcessStat::try_read(worker.id() as i32).expect("a process");
        procfs::signal_all(&[stat], Signal::SIGSTOP);
        eventually("the process is suspended", || {
            procfs::ProcessStat::try_read(worker.id() as i32).is_some_and(|stat| stat.state == 'T')
        })
        .await;

        let request =
            if is_script { lsb_request(OpAction::Stop, "db") } else { unit_request(OpAction::Stop, "systemd:db") };
        let stopped = tokio::time::timeout(Duration::from_secs(15), site.run_for_result(request)).await;
        worker.kill().and_then(|()| worker.wait()).expect("the worker is killed");
        let stopped = stopped.expect("the stop does not wait for a suspended process");
        assert_eq!((stopped.outcome, stopped.remark), (OpOutcome::Ok, None), "script: {is_script}");
    }
}

/// Harm: hearthd was killed in the middle of a stop, and the next daemon reports that nothing is running here.
#[tokio::test]
#[ignore = "needs root: ./run test"]
async fn inactive_unit_with_leftover_processes_may_be_active() {
    let site = site_with_units(&[]);
    let (mut worker, path) = spawn_in_cgroup(&site);
    fs::write(site.file("db.service"), format!("LoadState=loaded\nActiveState=inactive\nControlGroup={path}\n"))
        .expect("a unit");
    let error = failure_message(site.run(unit_request(OpAction::Probe, "systemd:db")).await);
    worker.kill().and_then(|()| worker.wait()).expect("the worker is killed");
    assert!(error.contains("left running: sleep"), "{error}");
    assert_eq!(site.run(unit_request(OpAction::Probe, "systemd:db")).await, OpOutcome::NotRunning);
}

/// Harm: a client connects to a standby, and systemd starts a service there that another node is running.
#[tokio::test]
async fn socket_is_stopped_where_its_unit_should_not_run() {
    use OpAction::{Probe, Start, Stop};
    for is_script in [false, true] {
        let site = site_with_units(&[
            ("web.service", "ActiveState=inactive\nTriggeredBy=web.socket"),
            ("web.socket", "ActiveState=active"),
        ]);
        let status_case = "status) grep -q =active \"$SITE/web.service\" && echo running || exit 3";
        site.write_init_script(
            "web",
            &format!("case $1 in start|stop) systemctl $1 web.service;; {status_case};; esac"),
        );
        for (action, outcome, socket) in [
            (Probe, OpOutcome::NotRunning, "inactive"),
            (Start, OpOutcome::Ok, "active"),
            (Stop, OpOutcome::Ok, "inactive"),
            (Start, OpOutcome::Ok, "active"),
        ] {
            let request = if is_script { lsb_request(action, "web") } else { unit_request(action, "systemd:web") };
            assert_eq!(site.run(request).await, outcome, "{action}, script: {is_script}");
            let state = site.read_file("web.socket");
            assert!(state.contains(&format!("ActiveState={socket}\n")), "{action}, script: {is_script}: {state}");
        }
    }
}

/// Harm: Debian's PostgreSQL dies, its unit takes a moment to fail, and the failure goes unnoticed until the next
/// monitor.
#[tokio::test]
async fn monitor_waits_for_a_part_that_is_failing() {
    let site = site_with_units(&[
        ("db.service", "ActiveState=active\nConsistsOf=db@main.service\nWants=db@main.service"),
        ("db@main.service", "ActiveState=deactivating"),
    ]);
    let monitor = site.run(unit_request(OpAction::Monitor, "systemd:db"));
    let fail_part = async {
        eventually("the part is queried", || site.read_file("asked").contains("db@main")).await;
        fs::write(
            site.file("db@main.service"),
            "LoadState=loaded\nActiveState=failed\nExecMainCode=2\nExecMainStatus=9\n",
        )
    };
    let (outcome, written) = tokio::join!(monitor, fail_part);
    written.expect("a unit");
    let error = failure_message(outcome);
    assert!(error.contains("db@main.service, which is part of db.service, failed"), "{error}");
}

/// Harm: systemd responds late on an overloaded node, and every healthy service is restarted.
#[tokio::test]
async fn slow_response_of_systemd_is_not_a_unit_failure() {
    let site = site_with_units(&[("web.service", "ActiveState=active")]);
    fs::write(site.file("busy"), "").expect("a file");
    assert_eq!(site.run(unit_request(OpAction::Monitor, "systemd:web")).await, OpOutcome::Ok);
}

/// Harm: a service exits right after its start, counts as one whose stop command has failed, and its group cannot fail over.
#[tokio::test]
async fn unit_that_exits_right_after_its_start_can_be_stopped() {
    let exit = "ActiveState=inactive\nActiveEnterTimestampMonotonic=1\nExecMainCode=1\nExecMainStatus=1";
    let site = site_with_units(&[("web.service", exit)]);
    ["crashes", "stubborn"].into_iter().for_each(|name| fs::write(site.file(name), "").expect("a file"));
    let error = failure_message(site.run(unit_request(OpAction::Start, "systemd:web")).await);
    assert!(error.contains("its main process exited with 1"), "{error}");
    assert_eq!(site.run(unit_request(OpAction::Stop, "systemd:web")).await, OpOutcome::Ok);
}
