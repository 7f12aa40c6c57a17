//! Units of systemd, which a program named `systemctl` plays here: it keeps what it would say of each in a file.

use crate::support::*;
use hearth_agents::process::census;
use hearth_types::{AgentClass, OpAction, OpOutcome, OpRequest, ResourceKind};
use nix::sys::signal::Signal;
use std::fs;
use std::time::Duration;

const SYSTEMCTL: &str = r#"
[ ! -e "$SITE/silent" ] || exit 1
[ ! -e "$SITE/busy" ] || { rm "$SITE/busy"; exit 1; }
becomes() { sed -i --follow-symlinks "s/^ActiveState=.*/ActiveState=$1/" "$SITE/$2"; }
ends() { [ -e "$SITE/main" ] || return 0; read -r main <"$SITE/main"; kill "$main"; while grep -q 'State:.[^Z]' "/proc/$main/status"; do sleep 0.05; done; }
case $1 in
show) shift 2; echo "$*" >>"$SITE/asked"; first=; for unit; do
        [ -z "$first" ] || echo; first=no
        [ ! -L "$SITE/$unit" ] || unit=$(readlink "$SITE/$unit")
        echo "Id=$unit"; cat "$SITE/$unit" 2>/dev/null || printf 'LoadState=not-found\nActiveState=inactive\n'
      done ;;
start) [ "$3" != hearth-shutdown.service ] || exec touch "$SITE/guarded"
      echo "$*" >>"$SITE/calls"; [ ! -e "$SITE/broken" ] || { echo "Job for $2 failed." >&2; exit 1; }; becomes active "$2" ;;
stop) echo "$*" >>"$SITE/calls"; ends; [ ! -e "$SITE/hangs" ] || exec touch "$SITE/silent"
      [ ! -e "$SITE/stubborn" ] || exit 0
      for unit; do [ ! -e "$SITE/$unit" ] || becomes inactive "$unit"; done ;;
is-system-running) cat "$SITE/system" ;;
esac"#;

pub fn with_units(units: &[(&str, &str)]) -> Site {
    let mut site = Site::new();
    let tools = site.file("bin");
    fs::create_dir(&tools).expect("a directory");
    site.script("systemctl", &format!("SITE='{}'; {SYSTEMCTL}", site.file("").display()));
    fs::copy(site.dir.path().join("resource.d/systemctl"), tools.join("systemctl")).expect("a program");
    site.scripts.systemd = tools.clone();
    site.scripts.env.insert("PATH".into(), format!("{}:/usr/sbin:/usr/bin:/sbin:/bin", tools.display()));
    fs::write(site.file("system"), "running\n").expect("a state");
    for (name, text) in units {
        fs::write(site.file(name), format!("LoadState=loaded\n{text}\n")).expect("a unit");
    }
    site
}

pub fn unit(action: OpAction, name: &str) -> OpRequest {
    order(action, resource(AgentClass::Heartbeat, name, &[], ResourceKind::Script))
}

/// Harm: systemd restarts what died, and nobody learns that it fails all the time; at shutdown it ends the service first, and
/// hearthd has nothing left to hand over.
#[tokio::test]
async fn a_unit_runs_where_the_cluster_says_and_systemd_leaves_it_alone() {
    use OpAction::{Monitor, Probe, Start, Stop};
    let site = with_units(&[("web.service", "ActiveState=inactive")]);
    for (action, outcome) in [
        (Probe, OpOutcome::NotRunning),
        (Start, OpOutcome::Ok),
        (Monitor, OpOutcome::Ok),
        (Stop, OpOutcome::Ok),
        (Stop, OpOutcome::Ok),
        (Monitor, OpOutcome::NotRunning),
    ] {
        assert_eq!(site.run(unit(action, "systemd:web")).await, outcome, "{action}");
    }
    assert_eq!(site.content("calls"), "start web.service\nstop web.service\n");
    let told = site.content("bin/web.service.d/50-hearth.conf");
    assert!(told.contains("\nRestart=no\n") && told.contains("\nBefore=hearth-shutdown.service\n"), "{told}");
    assert!(site.file("guarded").exists() && !told.contains("hearthd.service"), "that could close an ordering cycle");
    // A name alone is a script first, then the unit.
    assert_eq!(site.run(unit(Start, "web")).await, OpOutcome::Ok);
    site.script("web", "echo stopped");
    assert_eq!(site.run(unit(Monitor, "web")).await, OpOutcome::NotRunning);
}

#[tokio::test]
async fn what_became_of_a_unit_is_told_in_words() {
    let killed = "ActiveState=failed\nResult=signal\nExecMainCode=2\nExecMainStatus=9";
    let site = with_units(&[
        ("web.service", killed),
        ("db.service", "ActiveState=active\nConsistsOf=db@main.service\nWants=db@main.service"),
        ("db@main.service", "ActiveState=failed\nExecMainCode=1\nExecMainStatus=3"),
        ("off.service", "LoadState=masked\nActiveState=inactive"),
    ]);
    assert_eq!(site.run(unit(OpAction::Probe, "systemd:web")).await, OpOutcome::NotRunning);
    for (name, action, wanted) in [
        ("systemd:web", OpAction::Monitor, "web.service failed: its main process was killed by signal 9"),
        (
            "systemd:db",
            OpAction::Monitor,
            "db@main.service, which is part of db.service, failed: its main process exited with 3",
        ),
        ("systemd:off", OpAction::Start, "off.service"),
        ("systemd:none", OpAction::Monitor, "there is no systemd unit none.service"),
        ("systemd:--all", OpAction::Stop, "`--all` is not the name of a systemd unit"),
    ] {
        fs::write(site.file("broken"), "").expect("a file");
        let said = message(site.run(unit(action, name)).await);
        assert!(said.contains(wanted), "{name}: {said}");
    }
}

/// Harm: a database is told to end before it listens, hangs, and is killed after a minute.
#[tokio::test]
async fn a_unit_that_is_about_to_have_started_is_stopped_after_that() {
    let site = with_units(&[("db.service", "ActiveState=activating")]);
    let stop = site.run(unit(OpAction::Stop, "systemd:db"));
    let starts = async {
        eventually("it is looked at again", || site.content("asked").lines().count() > 5).await;
        assert_eq!(site.content("calls"), "");
        fs::write(site.file("db.service"), "LoadState=loaded\nActiveState=active\n")
    };
    let (outcome, written) = tokio::join!(stop, starts);
    written.expect("a unit");
    assert_eq!((outcome, site.content("calls").as_str()), (OpOutcome::Ok, "stop db.service\n"));
}

/// Harm: where systemd stops hearthd, the unit's own stop is queued behind that, which waits for it until its time is over.
#[tokio::test]
async fn a_stop_while_hearthd_is_stopped_does_not_wait_for_it() {
    for (system, daemon) in [("stopping", "active"), ("running", "deactivating")] {
        let site = with_units(&[
            ("db.service", "ActiveState=active\nConsistsOf=db@main.service\nWants=db@main.service"),
            ("db@main.service", "ActiveState=active"),
            ("hearthd.service", &format!("ActiveState={daemon}")),
        ]);
        fs::write(site.file("system"), format!("{system}\n")).expect("a state");
        assert_eq!(site.run(unit(OpAction::Stop, "systemd:db")).await, OpOutcome::Ok);
        let calls = site.content("calls");
        assert_eq!(calls, "stop --job-mode=ignore-dependencies db.service db@main.service\n", "{system}, {daemon}");
    }
}

/// Harm: Debian's init script of postgresql asks systemd for a unit that only starts others: a dead one runs for ever.
#[tokio::test]
async fn an_init_script_runs_nothing_once_all_that_its_unit_starts_is_dead() {
    let killed = "ActiveState=failed\nExecMainCode=2\nExecMainStatus=9";
    let site = with_units(&[
        ("db.service", "ActiveState=active\nConsistsOf=db@a.service db@b.service\nWants=db@a.service db@b.service"),
        ("db@a.service", killed),
        ("db@b.service", "ActiveState=active"),
    ]);
    site.init("db", "exit 0");
    assert_eq!(site.run(lsb(OpAction::Monitor, "db")).await, OpOutcome::Ok, "one of them serves");
    fs::write(site.file("db@b.service"), "LoadState=loaded\nActiveState=inactive\n").expect("a unit");
    for action in [OpAction::Monitor, OpAction::Start] {
        let said = message(site.run(lsb(action, "db")).await);
        let wanted = "db@a.service, which db starts, failed: its main process was killed by signal 9";
        assert!(said.contains(wanted), "{action}: {said}");
    }
}

/// A control group for a unit, with a process in it that nobody tells to end; and its path as systemd names it.
pub fn with_process(site: &Site) -> (std::process::Child, String) {
    let group = site.scripts.kin(&"any".into()).folder().expect("control groups that may be made").join("unit");
    fs::create_dir_all(&group).expect("a control group");
    let worker = std::process::Command::new("sleep").arg("1000").spawn().expect("a process");
    fs::write(group.join("cgroup.procs"), worker.id().to_string()).expect("a member");
    let mounts = fs::read_to_string("/proc/mounts").expect("a mount table");
    let points = mounts.lines().filter(|line| line.starts_with("cgroup")).filter_map(|line| line.split(' ').nth(1));
    let within = points.filter_map(|point| group.strip_prefix(point).ok());
    let path = within.min_by_key(|path| path.as_os_str().len()).expect("a hierarchy");
    (worker, format!("/{}", path.display()))
}

/// Harm: with `KillMode=process`, which every init script gets, systemd ends the main process alone. What that has started
/// writes on, beside the next owner's.
#[tokio::test]
#[ignore = "needs root: ./run test"]
async fn what_a_unit_leaves_running_ends_before_it_counts_as_stopped() {
    for is_script in [false, true] {
        let site = with_units(&[("db.service", "ActiveState=inactive")]);
        site.init("db", "case $1 in stop) systemctl stop db.service;; status) echo stopped;; esac");
        let (mut worker, path) = with_process(&site);
        fs::write(site.file("db.service"), format!("LoadState=loaded\nActiveState=active\nControlGroup={path}\n"))
            .expect("a unit");
        let stop = |action| if is_script { lsb(action, "db") } else { unit(action, "systemd:db") };
        assert_eq!(site.run(stop(OpAction::Stop)).await, OpOutcome::Ok);
        let ended = worker.try_wait().expect("its state");
        let _ = worker.kill();
        assert!(ended.is_some(), "script: {is_script}");
    }
}

/// Harm: what a signal has stopped holds up the restart of its unit, or of the init script that asks for it, until systemd kills it.
#[tokio::test]
#[ignore = "needs root: ./run test"]
async fn a_unit_that_hangs_by_a_signal_stops_at_once() {
    for is_script in [false, true] {
        let site = with_units(&[]);
        site.init("db", "case $1 in stop) systemctl stop db.service;; status) exit 3;; esac");
        let (mut worker, path) = with_process(&site);
        fs::write(site.file("db.service"), format!("LoadState=loaded\nActiveState=active\nControlGroup={path}\n"))
            .expect("a unit");
        fs::write(site.file("main"), format!("{}\n", worker.id())).expect("its main process");
        let known = census::Stat::of(worker.id() as i32).expect("a process");
        census::signal(&[known], Signal::SIGSTOP);
        eventually("it has stopped", || census::Stat::of(worker.id() as i32).is_some_and(|it| it.state == 'T')).await;
        let order = if is_script { lsb(OpAction::Stop, "db") } else { unit(OpAction::Stop, "systemd:db") };
        let stopped = tokio::time::timeout(Duration::from_secs(15), site.result(order)).await;
        worker.kill().and_then(|()| worker.wait()).expect("its end");
        let stopped = stopped.expect("its stop waits for what cannot end");
        assert_eq!((stopped.outcome, stopped.remark), (OpOutcome::Ok, None), "script: {is_script}");
    }
}

/// Harm: hearthd was ended in the middle of a stop, and the next one says that nothing runs here.
#[tokio::test]
#[ignore = "needs root: ./run test"]
async fn a_unit_that_has_ended_and_left_something_running_may_be_active() {
    let site = with_units(&[]);
    let (mut worker, path) = with_process(&site);
    fs::write(site.file("db.service"), format!("LoadState=loaded\nActiveState=inactive\nControlGroup={path}\n"))
        .expect("a unit");
    let said = message(site.run(unit(OpAction::Probe, "systemd:db")).await);
    worker.kill().and_then(|()| worker.wait()).expect("its end");
    assert!(said.contains("left running: sleep"), "{said}");
    assert_eq!(site.run(unit(OpAction::Probe, "systemd:db")).await, OpOutcome::NotRunning);
}

/// Harm: a client connects to a standby, and systemd starts there what another machine runs.
#[tokio::test]
async fn a_socket_rests_where_its_unit_is_not_to_run() {
    use OpAction::{Probe, Start, Stop};
    for is_script in [false, true] {
        let site = with_units(&[
            ("web.service", "ActiveState=inactive\nTriggeredBy=web.socket"),
            ("web.socket", "ActiveState=active"),
        ]);
        let word = "status) grep -q =active \"$SITE/web.service\" && echo running || exit 3";
        site.init("web", &format!("case $1 in start|stop) systemctl $1 web.service;; {word};; esac"));
        for (action, outcome, socket) in [
            (Probe, OpOutcome::NotRunning, "inactive"),
            (Start, OpOutcome::Ok, "active"),
            (Stop, OpOutcome::Ok, "inactive"),
            (Start, OpOutcome::Ok, "active"),
        ] {
            let request = if is_script { lsb(action, "web") } else { unit(action, "systemd:web") };
            assert_eq!(site.run(request).await, outcome, "{action}, script: {is_script}");
            let state = site.content("web.socket");
            assert!(state.contains(&format!("ActiveState={socket}\n")), "{action}, script: {is_script}: {state}");
        }
    }
}

/// Harm: Debian's PostgreSQL dies, its unit takes a moment to end, and nobody looks again for a second.
#[tokio::test]
async fn a_part_that_is_about_to_have_failed_is_waited_for() {
    let site = with_units(&[
        ("db.service", "ActiveState=active\nConsistsOf=db@main.service\nWants=db@main.service"),
        ("db@main.service", "ActiveState=deactivating"),
    ]);
    let monitor = site.run(unit(OpAction::Monitor, "systemd:db"));
    let ends = async {
        eventually("its part is asked for", || site.content("asked").contains("db@main")).await;
        fs::write(
            site.file("db@main.service"),
            "LoadState=loaded\nActiveState=failed\nExecMainCode=2\nExecMainStatus=9\n",
        )
    };
    let (outcome, written) = tokio::join!(monitor, ends);
    written.expect("a unit");
    let said = message(outcome);
    assert!(said.contains("db@main.service, which is part of db.service, failed"), "{said}");
}

/// Harm: on a machine with too much to do systemd answers late, and every healthy service is started anew.
#[tokio::test]
async fn a_unit_has_not_failed_because_systemd_answers_late() {
    let site = with_units(&[("web.service", "ActiveState=active")]);
    fs::write(site.file("busy"), "").expect("a file");
    assert_eq!(site.run(unit(OpAction::Monitor, "systemd:web")).await, OpOutcome::Ok);
}
