//! Tells a slow operation from a hung one, by whether its processes use the disk or the processor (R-TAKE-8).

use super::procfs::ProcessStat;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// The share of one processor that counts as work, in percent. An idle service and a polling shell stay below it.
const MIN_CPU_PERCENT: u32 = 2;
/// The factor by which the time of children that have exited is discounted. A polling loop starts many of them.
const CHILD_DISCOUNT: u64 = 10;
/// The disk traffic that counts as work, in bytes per second. A line in a log now and then stays below it.
const MIN_DISK_RATE: f64 = 2048.0;
/// The unit of the processor times in /proc (`USER_HZ`).
const CLOCK_TICK: Duration = Duration::from_millis(10);

/// Returns the directories in /proc of these processes.
pub(crate) fn task_paths(processes: impl IntoIterator<Item = ProcessStat>) -> Vec<String> {
    processes.into_iter().map(|stat| format!("/proc/{}", stat.pid)).collect()
}

/// Returns the clock ticks and the bytes of disk traffic that a process or thread has used, or `None` if it is gone.
fn read_usage(task: &str) -> Option<(u64, u64)> {
    let stat = std::fs::read(format!("{task}/stat")).ok()?;
    let stat = String::from_utf8_lossy(&stat);
    let times: Vec<u64> = stat.rsplit_once(") ")?.1.split(' ').skip(11).take(4).flat_map(str::parse).collect();
    let [user, system, child_user, child_system] = times[..] else { return None };

    let io = std::fs::read_to_string(format!("{task}/io")).unwrap_or_default();
    let counters =
        io.lines().filter_map(|line| line.strip_prefix("read_bytes: ").or(line.strip_prefix("write_bytes: ")));
    Some((user + system + (child_user + child_system) / CHILD_DISCOUNT, counters.flat_map(str::parse::<u64>).sum()))
}

/// Returns once an operation counts as hung: `timeout` has passed and it has done no work for half of that time, or `limit` has
/// passed. `tasks` returns the directories in /proc of its processes, or `None` while something else limits the operation.
pub(crate) async fn wait_until_hung<F>((timeout, limit): (Duration, Duration), tasks: impl Fn() -> F)
where
    F: Future<Output = Option<Vec<String>>>,
{
    let (began_at, window) = (Instant::now(), timeout / 2);
    let mut previous: Option<BTreeMap<String, (u64, u64)>> = None;
    loop {
        tokio::time::sleep(window).await;
        let sample = |tasks: Vec<String>| {
            tasks.into_iter().filter_map(|task| Some((task.clone(), read_usage(&task)?))).collect()
        };
        let current: Option<BTreeMap<String, (u64, u64)>> = tasks().await.map(sample);

        if let (Some(previous), Some(current)) = (&previous, &current) {
            let (ticks, bytes) = current.iter().fold((0, 0), |sum: (u64, u64), (task, usage)| {
                let before = previous.get(task).copied().unwrap_or_default();
                (sum.0 + usage.0.saturating_sub(before.0), sum.1 + usage.1.saturating_sub(before.1))
            });
            let is_working = CLOCK_TICK.mul_f64(ticks as f64) > window * MIN_CPU_PERCENT / 100
                || bytes as f64 > MIN_DISK_RATE * window.as_secs_f64();
            if !is_working || began_at.elapsed() >= limit {
                return;
            }
        }
        previous = current;
    }
}
