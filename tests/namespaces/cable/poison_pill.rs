//! A pair that fences with a poison pill on a shared disk, which is a file that both nodes access without the page
//! cache. The lab's hosts have no watchdog, so the test performs the reset itself.

use crate::testbed::{TIMEOUT, Testbed, WEB_UDP_PORT, ms, programs};
use hearth_lab::{Cluster, ConfigFiles, Direction, Net, wait_until};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

/// Lines of ha.cf from which the wait after a poison pill is derived: 3.7 s.
const WATCHDOG_LINES: &str = "watchdog /dev/watchdog 2s\ntimeout fence 9s\n";

pub fn shared_disk_path(testbed: &Testbed) -> PathBuf {
    testbed.cluster.lab.root_dir().join("shared")
}

/// Runs `hearth disk` on the test machine, and returns its exit code followed by its output.
pub fn run_disk_command(args: &[&str], path: &Path) -> String {
    let output = Command::new(programs().hearth).arg("disk").arg(args[0]).arg(path).args(&args[1..]).output().unwrap();
    let bytes = [output.stdout, output.stderr].concat();
    format!("{} {}", output.status.code().unwrap_or(-1), String::from_utf8_lossy(&bytes))
}

pub fn create_disk(path: &Path) {
    std::fs::File::create(path).unwrap().set_len(1 << 20).unwrap();
}

/// Starts a pair with a group of the address and a service on `a`, and waits until both nodes read their disk slots.
fn start_pair() -> Testbed {
    let script = Cluster::service_script(&programs().helper, WEB_UDP_PORT, 80);
    let mut files = ConfigFiles { haresources: "a 10.77.0.50/24/eth0 web\n".into(), ..ConfigFiles::default() };
    files.scripts.push(("web".into(), script));
    let mut testbed = Testbed::new_pair(files.clone(), WEB_UDP_PORT);

    let path = shared_disk_path(&testbed);
    create_disk(&path);
    let output = run_disk_command(&["init", "a", "b"], &path);
    assert!(output.starts_with("0 "), "{output}");

    files.ha_cf.push_str(&format!("{WATCHDOG_LINES}ping 10.77.0.1\nstonith disk {}\n", path.display()));
    for name in ["a", "b"] {
        testbed.cluster.write_config(name, &files).unwrap();
    }
    testbed.files = files;

    let testbed = testbed.start_all();
    wait_until_slot_is_read(&testbed, "a");
    wait_until_slot_is_read(&testbed, "b");
    testbed
}

/// Waits until `hearth disk show` reports that `name` is reading its slot and has no poison pill.
fn wait_until_slot_is_read(testbed: &Testbed, name: &str) {
    let path = shared_disk_path(testbed);
    let is_read = wait_until(TIMEOUT, Duration::from_millis(50), || {
        let output = run_disk_command(&["show"], &path);
        let is_clean_read = |line: &str| line.contains(&format!(": {name} read its slot ")) && !line.contains("PILL");
        output.lines().any(is_clean_read).then_some(())
    });
    if is_read.is_none() {
        testbed.fail(&format!("{name} is not reading its slot: {}", run_disk_command(&["show"], &path)));
    }
}

/// R-PAIR-2: in a full split the backup node fences first. The owner finds its poison pill, but the fencing does not
/// count until it has been reset. After its boot, it is not reset again.
#[test]
#[ignore = "needs root: ./run test"]
fn in_a_full_split_one_node_fences_the_other_and_continues() {
    let mut testbed = start_pair();
    for name in ["a", "b"] {
        testbed.wait_for_status(name, "b has the first turn, because its ping node answers", |status| {
            status.node_facts("b").any(|fact| fact == (hearth_api::NodeFact::FenceTurn, "first"))
        });
    }
    let from = testbed.cluster.lab.drop_packets("a", &Net::ALL, &Direction::BOTH).unwrap();
    testbed.wait_for_status("a", "a reports its poison pill", |status| {
        status.notes.iter().any(|note| note.contains("b has fenced this node through the shared disk"))
    });
    assert!(
        run_disk_command(&["show"], &shared_disk_path(&testbed)).contains("POISON PILL from b"),
        "no pill is shown"
    );
    let status = testbed.cluster.status("b").unwrap();
    assert_eq!(status.epoch.unwrap().voters.len(), 2, "b continued before the fencing was confirmed");

    testbed.cluster.lab.power_off("a").unwrap();
    testbed.cluster.lab.power_on("a").unwrap();
    testbed.observer.attach_host(&testbed.cluster.lab, "a").unwrap();
    testbed.cluster.start("a").unwrap();

    testbed.wait_for_status("b", "b continues without its peer", |status| {
        status.epoch.as_ref().is_some_and(|epoch| epoch.permit.as_deref() == Some("fenced"))
    });
    wait_until_slot_is_read(&testbed, "a");
    let to = testbed.observe_for(ms(500));
    assert_eq!(testbed.sample(from, to).ownership.overlap, 0, "two owners");

    testbed.cluster.lab.heal().unwrap();
    testbed.wait_until_settled("b");
}

/// A failed disk has no effect while the nodes receive each other's heartbeats.
#[test]
#[ignore = "needs root: ./run test"]
fn failed_shared_disk_does_not_disturb_a_healthy_pair() {
    let testbed = start_pair();
    let from = testbed.observe_for(0);
    std::fs::File::options().write(true).open(shared_disk_path(&testbed)).unwrap().set_len(0).unwrap();
    for name in ["a", "b"] {
        testbed.wait_for_status(name, "the node reports that its slot cannot be used", |status| {
            status.notes.iter().any(|note| note.contains("This node's fencing slot on"))
        });
    }

    // Wait for longer than a node would tolerate an unreadable slot without its peer's acknowledgement.
    let to = testbed.observe_for(ms(5000));
    let sample = testbed.sample(from, to);
    assert_eq!(
        (sample.ownership.overlap, sample.ownership.owner_sequence()),
        (0, vec!["a"]),
        "a should have stayed the only owner"
    );

    create_disk(&shared_disk_path(&testbed));
    let output = run_disk_command(&["init", "a", "b"], &shared_disk_path(&testbed));
    assert!(output.starts_with("0 "), "{output}");
    wait_until_slot_is_read(&testbed, "a");

    let refused = run_disk_command(&["init", "a", "b"], &shared_disk_path(&testbed));
    assert!(refused.starts_with("2 ") && refused.contains("already contains Hearth slots"), "{refused}");
    testbed.wait_until_settled("a");
}
