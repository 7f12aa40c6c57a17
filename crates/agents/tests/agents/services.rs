//! What a start leaves running: where it belongs, what it may use, and that nothing of it stays when it is to be gone.

use crate::support::*;
use hearth_agents::cancel::Cancel;
use hearth_agents::process::census;
use hearth_types::{OpAction, OpOutcome};
use nix::sys::signal::Signal;
use std::time::{Duration, Instant};

/// Starts `$SERVE` in a session and an environment of its own, as `su -` does; `status` looks at its pid.
const SERVICE: &str = r#"case $1 in
start) env -i SITE="$SITE" setsid sh -c "$SERVE" & ;;
stop) kill $(cat "$SITE/pid"); exit 0 ;;
status) if kill -0 $(cat "$SITE/pid") 2>/dev/null; then echo running; else echo stopped; fi ;;
esac"#;

fn serving(what: &str) -> Site {
    let mut site = Site::new();
    site.scripts.env.insert("SERVE".into(), what.into());
    site.script("service", SERVICE);
    site
}

fn order(action: OpAction) -> hearth_types::OpRequest {
    heartbeat(action, "service", &[])
}

fn pid(site: &Site) -> i32 {
    site.content("pid").trim().parse().expect("a pid")
}

fn lives(pid: i32) -> bool {
    census::Stat::of(pid).is_some_and(|stat| stat.is_alive())
}

/// R-LEAVE-2. Harm: a service dies of the line that it prints, or waits for ever until somebody reads it.
#[tokio::test]
async fn a_service_that_goes_on_writing_to_the_output_that_it_inherited_dies_of_it() {
    // More than any pipe holds, line by line, and then all at once.
    let serve = r#"echo $$ >"$SITE/pid"; i=0
        while [ $i -lt 4000 ]; do echo "a line of seventy bytes, again and again, until any pipe is full: $i" || exit; i=$((i+1)); done
        head -c 3000000 /dev/zero || exit; : >"$SITE/wrote"; exec sleep 600"#;
    let site = serving(serve);
    let began = Instant::now();
    assert_eq!(site.run(order(OpAction::Start)).await, OpOutcome::Ok);
    assert!(began.elapsed() < Duration::from_secs(5), "{:?}", began.elapsed());
    eventually("it wrote all that it wanted to", || site.file("wrote").exists()).await;
    assert!(lives(pid(&site)));
    assert_eq!(site.run(order(OpAction::Stop)).await, OpOutcome::Ok);
}

/// R-TAKE-8. Harm: a slow start is given up, the next node starts, and what is left of the first one serves there as well.
#[tokio::test]
async fn a_start_that_was_given_up_goes_on_in_a_session_of_its_own() {
    let late = r#"case $1 in
start) setsid -w sh -c 'echo $$ >"$SITE/pid"; trap "" TERM; while [ ! -e "$SITE/go" ]; do sleep 0.05; done; : >"$SITE/serves"; sleep 600' ;;
status) [ -e "$SITE/serves" ] && echo running || echo stopped ;;
esac"#;
    let site = Site::new();
    site.script("service", late);
    let said = message(site.run(within(order(OpAction::Start), Duration::from_millis(500))).await);
    assert!(said.contains("start did not finish within"), "{said}");
    assert!(!lives(pid(&site)), "it is ended whole");
    std::fs::write(site.file("go"), "").expect("a file");

    // The same where the order is taken back.
    std::fs::remove_file(site.file("go")).expect("a file");
    std::fs::remove_file(site.file("pid")).expect("a file");
    let (handle, cancel) = Cancel::pair();
    let agents = site.agents();
    let running = tokio::spawn(async move { agents.run(order(OpAction::Start), cancel).await });
    eventually("it began", || !site.content("pid").is_empty()).await;
    handle.cancel();
    assert_eq!(running.await.expect("no panic").outcome, OpOutcome::Cancelled);
    assert!(!lives(pid(&site)), "it is ended whole");
}

/// R-TAKE-8. Harm: the disk is unmounted, and the database goes on elsewhere, while it still writes its last pages here.
#[tokio::test]
async fn a_stop_is_done_before_the_service_has_ended() {
    let serve =
        r#"trap 'sleep 1; echo whole >"$SITE/data"; exit' TERM; echo $$ >"$SITE/pid"; while :; do sleep 0.05; done"#;
    let site = serving(serve);
    assert_eq!(site.run(order(OpAction::Start)).await, OpOutcome::Ok);
    let pid = pid(&site);
    let stopped = site.result(order(OpAction::Stop)).await;
    assert_eq!((stopped.outcome, stopped.remark), (OpOutcome::Ok, None), "by its own stop");
    assert_eq!(site.content("data"), "whole\n");
    assert!(!lives(pid));
}

/// Harm: a database that somebody has stopped with a signal holds up its restart, and a move, for as long as its stop may take, and
/// is killed then.
#[tokio::test]
#[ignore = "needs root: ./run test"]
async fn a_service_that_hangs_by_a_signal_stops_in_order() {
    let serve = r#"trap 'echo whole >"$SITE/data"; exit' TERM; echo $$ >"$SITE/pid"; while :; do sleep 0.05; done"#;
    let patient = SERVICE.replace("; exit 0", "; until [ -e \"$SITE/data\" ]; do sleep 0.05; done");
    let judged = patient.replace("status) if", "status|monitor) if").replace("echo stopped", "exit 7");
    for manner in ["heartbeat", "ocf"] {
        let site = serving(serve);
        site.script("service", &patient);
        site.ocf("service", &judged);
        let order = |action| heartbeat(action, if manner == "ocf" { "ocf:site:service" } else { "service" }, &[]);
        assert_eq!(site.run(order(OpAction::Start)).await, OpOutcome::Ok, "{manner}");
        eventually("it runs", || !site.content("pid").is_empty()).await;
        let service = census::Stat::of(pid(&site)).expect("a service");
        census::signal(&[service], Signal::SIGSTOP);
        eventually("it hangs", || census::Stat::of(pid(&site)).is_some_and(|stat| stat.state == 'T')).await;
        let stopped = tokio::time::timeout(Duration::from_secs(15), site.result(order(OpAction::Stop))).await;
        let stopped = stopped.expect("its stop waits for what cannot end");
        assert_eq!((stopped.outcome, stopped.remark), (OpOutcome::Ok, None), "{manner}: by its own stop");
        assert_eq!(site.content("data"), "whole\n", "{manner}");
    }
}

/// Harm: a disk that is served to others cannot be stopped, because the server that its agent asks for that hangs by a signal: the
/// group stays down.
#[tokio::test]
#[ignore = "needs root: ./run test"]
async fn a_stop_waits_for_another_service_that_hangs_by_a_signal() {
    let serve = r#"echo $$ >"$SITE/pid"; while :; do [ ! -e "$SITE/asked" ] || : >"$SITE/done"; sleep 0.05; done"#;
    let site = serving(serve);
    site.ocf("lun", r#"case $1 in stop) : >"$SITE/asked"; until [ -e "$SITE/done" ]; do sleep 0.05; done ;; monitor) exit 7 ;; esac"#);
    assert_eq!(site.run(order(OpAction::Start)).await, OpOutcome::Ok);
    eventually("it runs", || !site.content("pid").is_empty()).await;
    census::signal(&[census::Stat::of(pid(&site)).expect("a service")], Signal::SIGSTOP);
    eventually("it hangs", || census::Stat::of(pid(&site)).is_some_and(|stat| stat.state == 'T')).await;
    let stop = site.run(heartbeat(OpAction::Stop, "ocf:site:lun", &[]));
    let stopped = tokio::time::timeout(Duration::from_secs(15), stop).await;
    assert_eq!(stopped.expect("it waits for ever"), OpOutcome::Ok);
    assert_eq!(site.run(order(OpAction::Stop)).await, OpOutcome::Ok);
}

/// Harm: a database may open 4096 files and is spared by the OOM killer, because hearthd is.
#[tokio::test]
async fn a_service_lives_under_the_limits_of_the_daemon() {
    let site = serving(
        r#"cat /proc/self/oom_score_adj >"$SITE/oom"; cat /proc/self/limits >"$SITE/limits"; echo $$ >"$SITE/pid"; exec sleep 600"#,
    );
    // Raised, which anybody may do; the daemon's own is lower.
    std::fs::write("/proc/self/oom_score_adj", "7").expect("a score");
    assert_eq!(site.run(order(OpAction::Start)).await, OpOutcome::Ok);
    assert_eq!(site.content("oom"), "0\n");
    let limits = site.content("limits");
    let soft = |name: &str| {
        let line = limits.lines().find_map(|line| line.strip_prefix(name)).expect("a limit");
        line.split_whitespace().next().unwrap_or_default().to_owned()
    };
    assert_eq!(soft("Max realtime priority"), "0");
    assert!(soft("Max locked memory").parse::<u64>().is_ok_and(|bytes| bytes <= 8 << 20), "{limits}");
    assert_eq!(site.run(order(OpAction::Stop)).await, OpOutcome::Ok);
}
