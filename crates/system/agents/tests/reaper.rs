//! Tests of the reaper. They need their own test program, because they make the whole process a subreaper.

use hearth_agents::cancel::Cancel;
use hearth_agents::process::{self, Invocation, Reaper, Termination, procfs};
use std::time::{Duration, Instant};

fn shell_invocation(script: &str) -> Invocation {
    Invocation {
        program: "/bin/sh".into(),
        args: vec!["-c".into(), script.into()],
        env: vec![("PATH".into(), "/usr/bin:/bin".into())],
        stdin: None,
        timeout: Duration::from_secs(20),
        grace: Duration::from_secs(1),
    }
}

fn zombie_count() -> usize {
    let test_pid = std::process::id() as i32;
    procfs::list_processes()
        .expect("/proc")
        .into_iter()
        .filter(|stat| stat.parent == test_pid && stat.state == 'Z')
        .count()
}

async fn eventually(description: &str, mut condition: impl FnMut() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(10);
    while !condition() {
        assert!(Instant::now() < deadline, "not within 10 s: {description}");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// Orphans are adopted and reaped. No exit code of an awaited child is lost, whether this crate or other code started
/// it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn orphans_are_reaped_but_awaited_children_are_not() {
    process::become_subreaper().expect("prctl");
    let mut reaper = Reaper::new();

    // An orphan that exits is adopted, recorded by the first sweep, and reaped by the second.
    let orphan =
        process::run(&shell_invocation("(exit 3) & sleep 0.05 & echo $!"), Cancel::never()).await.expect("a shell");
    let pid: i32 = orphan.stdout.parse().expect("a pid");
    eventually("the orphan is a zombie of ours", || {
        procfs::ProcessStat::try_read(pid)
            .is_some_and(|stat| stat.state == 'Z' && stat.parent == std::process::id() as i32)
    })
    .await;
    assert!(reaper.sweep_zombies() >= 1, "the zombie is recorded");
    assert!(procfs::ProcessStat::try_read(pid).is_some(), "but not yet reaped");
    reaper.sweep_zombies();
    assert!(procfs::ProcessStat::try_read(pid).is_none(), "reaped");

    // A child that other code in this process starts, and waits for at once.
    let reaping = tokio::spawn(Reaper::new().run());
    let mut unregistered_child = tokio::process::Command::new("sh").args(["-c", "exit 9"]).spawn().expect("a shell");
    assert_eq!(unregistered_child.wait().await.expect("its code is not lost").code(), Some(9));

    // Many children of this crate, while a reaper sweeps continuously.
    let sweeper = std::thread::spawn(move || {
        let deadline = Instant::now() + Duration::from_millis(1500);
        while Instant::now() < deadline {
            reaper.sweep_zombies();
        }
    });
    let mut running = tokio::task::JoinSet::new();
    for number in 0..100 {
        running.spawn(async move {
            let result = process::run(&shell_invocation(&format!("(true) & exit {number}")), Cancel::never())
                .await
                .expect("a shell");
            assert_eq!(result.termination, Termination::Exited(number), "no exit code is lost");
        });
    }
    while let Some(result) = running.join_next().await {
        result.expect("no panic");
    }
    sweeper.join().expect("no panic");
    eventually("no zombie is left", || zombie_count() == 0).await;
    reaping.abort();

    // A stop script that polls until its process is gone, as most do, must not be delayed by the reaper.
    let reaping = tokio::spawn(Reaper::immediate().run());
    let script = "(sleep 60 >/dev/null 2>&1 </dev/null & echo $!)";
    let mut durations: Vec<Duration> = Vec::new();
    // A delay by the reaper would occur every time, whereas one by a busy host would not.
    while durations.len() < 5 && durations.iter().all(|duration| *duration > Duration::from_millis(800)) {
        let service = process::run(&shell_invocation(script), Cancel::never()).await.expect("a shell");
        let stop = format!("kill {0}; while kill -0 {0} 2>/dev/null; do sleep 0.005; done", service.stdout.trim());
        let started_at = Instant::now();
        process::run(&shell_invocation(&stop), Cancel::never()).await.expect("a shell");
        durations.push(started_at.elapsed());
    }
    assert!(
        durations.iter().any(|duration| *duration <= Duration::from_millis(800)),
        "zombies remained for {durations:?}"
    );
    reaping.abort();
}
