//! Measures how fast one core simulates clusters (`hearth_sim::benchmark`), in CPU time and in wall time.
//!
//! Usage: `cargo run -p hearth-sim --example speed [CLUSTERS] [KEEPALIVE_MS]`

use hearth_sim::benchmark::{BENCHMARK_DURATION, run};
use std::time::{Duration, Instant};

fn main() {
    let mut arguments = std::env::args().skip(1).filter_map(|argument| argument.parse::<u64>().ok());
    let clusters = arguments.next().unwrap_or(1000);
    let keepalive = arguments.next().unwrap_or(200);

    let (started_at, cpu_time) = (Instant::now(), thread_cpu_time());
    let inputs: u64 = (0..clusters).map(|seed| run(seed, keepalive).inputs).sum();
    let (wall_time, cpu_time) = (started_at.elapsed(), thread_cpu_time() - cpu_time);

    println!(
        "{clusters} clusters of 3 nodes x 2 networks x {} s, keepalive {keepalive} ms: {:.1} s of CPU time, {:.1} s of \
         wall time; {inputs} inputs, {:.2} us each, {:.0} times real time",
        BENCHMARK_DURATION.as_secs(),
        cpu_time.as_secs_f64(),
        wall_time.as_secs_f64(),
        cpu_time.as_secs_f64() * 1e6 / inputs.max(1) as f64,
        BENCHMARK_DURATION.as_secs_f64() * clusters as f64 / cpu_time.as_secs_f64(),
    );
}

/// Returns the CPU time of this thread. Returns zero if the kernel does not report it, which makes the derived figures
/// meaningless.
fn thread_cpu_time() -> Duration {
    let text = std::fs::read_to_string("/proc/thread-self/schedstat").unwrap_or_default();
    Duration::from_nanos(text.split(' ').next().and_then(|field| field.parse().ok()).unwrap_or(0))
}
