//! Measures the cost of `files::` at rest, the time until a change is noticed, and the time of a copy.

use crate::idle::cpu_ns;
use crate::testbed::{ECHO_PORT, Testbed};
use hearth_lab::{Cluster, ConfigFiles, wait_until};
use std::time::{Duration, Instant};

const MEASUREMENT: Duration = Duration::from_secs(60);
const FILE_BYTES: usize = 6000;

/// Returns the CPU time that the daemons of each node have used, in milliseconds.
fn cpu_ms(cluster: &Cluster) -> [f64; 2] {
    ["a", "b"].map(|name| {
        let processes = cluster.lab.host(name).unwrap().processes().into_iter();
        processes
            .filter(|process| process.name == "hearthd")
            .map(|process| cpu_ns(process.pid, None) as f64 / 1e6)
            .sum()
    })
}

fn write_files(cluster: &Cluster, node: &str, count: usize, byte: u8) {
    for number in 0..count {
        let directory = cluster.lab.host_dir(node).join(format!("site/{}", number / 100));
        std::fs::create_dir_all(&directory).unwrap();
        std::fs::write(directory.join(format!("host-{number}.conf")), [byte; FILE_BYTES]).unwrap();
    }
}

#[test]
#[ignore = "needs root: ./run test"]
fn cost_of_shared_files() {
    println!(
        "\n| files | owner, ms/s | backup node, ms/s | a change is noticed, s | copy of one file, s | of all, s |"
    );
    for count in [0, 1000, 9900] {
        let word = if count == 0 { "" } else { "files::/mnt/site" };
        let haresources = format!("a 10.77.0.50/24/eth0 {word}\n");
        let testbed =
            Testbed::new_pair(ConfigFiles { haresources, ha_cf: String::new(), ..ConfigFiles::default() }, ECHO_PORT);
        ["a", "b"].into_iter().for_each(|node| write_files(&testbed.cluster, node, count, b'x'));
        // Answering the client and the observer would cost more than the comparisons.
        let Testbed { cluster, client, observer, .. } = testbed.start_all();
        drop((client, observer));
        let idle = |duration| wait_until(duration, Duration::from_secs(1), || None::<()>);
        idle(MEASUREMENT / 4);
        let before = cpu_ms(&cluster);
        idle(MEASUREMENT);
        let [owner, backup] = [0, 1].map(|node| (cpu_ms(&cluster)[node] - before[node]) / MEASUREMENT.as_secs_f64());

        let (noticed, one, all) = if count == 0 { (0.0, 0.0, 0.0) } else { time_changes(&cluster, count) };
        println!("| {count} | {owner:.2} | {backup:.2} | {noticed:.1} | {one:.2} | {all:.2} |");
    }
}

/// Returns the seconds until the change of one file is noticed, those of its copy, and those of a copy of all files.
fn time_changes(cluster: &Cluster, count: usize) -> (f64, f64, f64) {
    let time_copy = || {
        let began = Instant::now();
        let output = cluster.run_hearth("a", &["sync", "--yes"]).unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        began.elapsed().as_secs_f64()
    };
    write_files(cluster, "a", 1, b'y');
    let began = Instant::now();
    let is_noticed = || !cluster.run_hearth("a", &["status", "--exit-code"]).unwrap().status.success();
    wait_until(MEASUREMENT, Duration::from_millis(200), || is_noticed().then_some(())).expect("the change is noticed");
    let (noticed, one) = (began.elapsed().as_secs_f64(), time_copy());
    write_files(cluster, "a", count, b'z');
    (noticed, one, time_copy())
}
