//! A flood of 50,000 invalid packets per second (R-WIRE-1, R-WIRE-4).

use crate::testbed::{MAX_GAP_WITHOUT_OUTAGE, Testbed, measure_fault, ms};
use hearth_lab::{Flood, Net, now};
use std::time::Duration;

const PACKETS_PER_SECOND: u64 = 50_000;
const FLOOD_DURATION: Duration = Duration::from_secs(10);

#[test]
#[ignore = "needs root: ./run test"]
fn flood_of_invalid_packets_causes_no_outage_or_memory_growth() {
    measure_fault("32 50,000 forged, truncated, replayed packets a second for 10 s", MAX_GAP_WITHOUT_OUTAGE, || {
        let testbed = Testbed::start_with_address("");
        let before = resident_kb(&testbed);

        let from = now();
        let flood =
            Flood::start(&testbed.cluster.lab, "a", Net::Heartbeat, PACKETS_PER_SECOND, FLOOD_DURATION).unwrap();
        let stats = flood.wait_until_sent();
        let to = testbed.observe_for(ms(500));
        let sample = testbed.sample(from, to);

        println!("sent {stats:?}; resident before {before} kB, after {} kB", resident_kb(&testbed));
        assert_eq!(stats.packets(), PACKETS_PER_SECOND * FLOOD_DURATION.as_secs(), "{stats:?}");
        if resident_kb(&testbed) > before + 8 * 1024 {
            testbed.fail(&format!("the daemon grew from {before} to {} kB", resident_kb(&testbed)));
        }

        testbed.wait_for_status("a", "refused packets are counted", |status| {
            status.notes.iter().any(|note| note.contains("Refused packets"))
        });
        if sample.has_moved_from("a") {
            testbed.fail(&format!("a does not keep the address: {:?}", sample.ownership));
        }
        (testbed, sample)
    });
}

/// Returns the resident memory of the largest daemon process on a, in kilobytes.
fn resident_kb(testbed: &Testbed) -> u64 {
    let processes = testbed.cluster.lab.host("a").unwrap().processes();
    let read_rss = |pid: i32| {
        let text = std::fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
        text.lines().find(|line| line.starts_with("VmRSS"))?.split_whitespace().nth(1)?.parse().ok()
    };
    let daemons = processes.iter().filter(|process| process.name == "hearthd");
    daemons.filter_map(|process| read_rss(process.pid)).max().unwrap_or(0)
}
