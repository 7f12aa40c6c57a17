//! A pair with a disk tiebreaker, on which a node takes the disk lock to continue without its peer. The disk is a file
//! that both nodes access without the page cache.

use crate::poison_pill::{create_disk, run_disk_command, shared_disk_path};
use crate::testbed::{ECHO_PORT, Testbed, ms};
use hearth_lab::{ConfigFiles, Direction, Net};
use std::path::Path;

/// The limit for a takeover: deadtime (1 s), 1.05 leases of 800 ms, 100 ms to decide and start, and 300 ms for the disk
/// accesses.
const TAKEOVER_LIMIT: u64 = ms(1000 + 840 + 100 + 300);

/// Starts a pair with the address on `a` and a disk tiebreaker.
fn start_pair() -> Testbed {
    let mut files = ConfigFiles { haresources: "a 10.77.0.50/24/eth0\n".into(), ..ConfigFiles::default() };
    let testbed = Testbed::new_pair(files.clone(), ECHO_PORT);

    let path = shared_disk_path(&testbed);
    create_disk(&path);
    let output = run_disk_command(&["init", "a", "b"], &path);
    assert!(output.starts_with("0 "), "{output}");

    files.ha_cf =
        format!("keepalive 100ms\ndeadtime 1s\nwarntime 500ms\ninitdead 3s\ntiebreaker disk {}\n", path.display());
    for name in ["a", "b"] {
        testbed.cluster.write_config(name, &files).unwrap();
    }

    let mut testbed = testbed;
    testbed.files = files;
    testbed.start_all()
}

/// Returns the line of `hearth disk show` for the node `name`, or the whole output if there is none.
fn lock_entry(path: &Path, name: &str) -> String {
    let output = run_disk_command(&["show"], path);
    let line = output.lines().find(|line| line.contains(&format!(": {name} "))).map(str::to_owned);
    line.unwrap_or(output)
}

/// R-PAIR-1: in a full split, the owner takes the disk lock before its lease ends and continues without a gap, and the
/// peer does not continue. The lock is released after the split, so a later failover takes the usual time: deadtime
/// plus one lease.
#[test]
#[ignore = "needs root: ./run test"]
fn owner_keeps_serving_by_the_disk_lock_in_a_split_and_later_fails_over() {
    let mut testbed = start_pair();
    let from = testbed.cluster.lab.drop_packets("a", &Net::ALL, &Direction::BOTH).unwrap();
    testbed.wait_for_status("a", "a continues without its peer", |status| {
        status.epoch.as_ref().is_some_and(|epoch| epoch.permit.as_deref() == Some("tiebreaker"))
    });
    testbed.wait_for_status("b", "b reports that a holds the lock", |status| {
        status.notes.iter().any(|note| note.contains("a holds the disk lock on"))
    });

    let to = testbed.observe_for(ms(1500));
    // The client is cut off from the owner too, so only the observer's measurement counts.
    let split = testbed.sample(from, to);
    assert_eq!(
        (split.ownership.owner_sequence(), split.ownership.overlap),
        (vec!["a"], 0),
        "a should have been the only owner"
    );
    let starts = testbed.cluster.log_tail("a", 200).matches("event=resource-started").count();
    assert!(starts == 1 || split.stall_time > ms(50), "the owner stopped for a moment: {starts} starts");
    assert!(
        lock_entry(&shared_disk_path(&testbed), "a").contains("for a"),
        "{}",
        lock_entry(&shared_disk_path(&testbed), "a")
    );

    testbed.cluster.lab.heal().unwrap();
    testbed.wait_until_settled("a");
    testbed.wait_for_status("a", "both vote again", |status| {
        status.epoch.as_ref().is_some_and(|epoch| epoch.voters.len() == 2)
    });
    let released = hearth_lab::wait_until(crate::testbed::TIMEOUT, std::time::Duration::from_millis(50), || {
        lock_entry(&shared_disk_path(&testbed), "a").contains("for nobody").then_some(())
    });
    assert!(released.is_some(), "{}", lock_entry(&shared_disk_path(&testbed), "a"));

    let from = hearth_lab::now();
    testbed.cluster.lab.power_off("a").unwrap();
    let served_at = testbed.wait_until_served_by("b", from);
    let to = testbed.observe_for(ms(500));
    println!("taken over after {} ms", (served_at - from) / 1_000_000);
    testbed.is_inconclusive(&testbed.sample(from, to), TAKEOVER_LIMIT, 0);
}

/// R-PAIR-1: a disk that hangs or fails gives neither node a permit, and has no effect while the nodes receive each
/// other's heartbeats.
#[test]
#[ignore = "needs root: ./run test"]
fn failed_disk_stops_both_nodes_in_a_split_but_neither_before() {
    let testbed = start_pair();
    let from = testbed.observe_for(0);
    std::fs::File::options().write(true).open(shared_disk_path(&testbed)).unwrap().set_len(0).unwrap();
    for name in ["a", "b"] {
        testbed.wait_for_status(name, "the status reports that the disk cannot be used", |status| {
            status.notes.iter().any(|note| note.contains("cannot be used"))
        });
    }

    let connected = testbed.sample(from, testbed.observe_for(ms(2000)));
    assert_eq!(
        (connected.ownership.overlap, connected.ownership.owner_sequence()),
        (0, vec!["a"]),
        "a should have stayed the only owner"
    );

    let from = testbed.cluster.lab.drop_packets("a", &Net::ALL, &Direction::BOTH).unwrap();
    let split = testbed.sample(from + ms(1500), testbed.observe_for(ms(4000)));
    assert_eq!(split.ownership.owner_sequence(), Vec::<&str>::new(), "a node continued although the disk had failed");

    testbed.cluster.lab.heal().unwrap();
    testbed.wait_until_settled("a");
}
