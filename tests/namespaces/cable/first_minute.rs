//! The first steps of a new user on a machine without a cluster, and the removal of the package afterwards.

use crate::slots::TestSlot;
use crate::testbed::{ECHO_PORT, Testbed, programs};
use hearth_lab::ConfigFiles;
use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

/// Harm: Hearth advises a new user to start a daemon that cannot start, or an operator to set up a cluster that exists.
#[test]
#[ignore = "needs root: ./run test"]
fn only_a_machine_without_a_configuration_is_led_to_the_setup() {
    let testbed = Testbed::new_pair(ConfigFiles::default(), ECHO_PORT);
    let host = testbed.cluster.lab.host("a").unwrap();
    let leads_to_setup = |command| {
        let output = host.command(programs().hearth).arg(command).output().unwrap();
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        text.contains("`hearth setup`") && text.contains("hearth-guide")
    };
    host.run(&["sh", "-ec", "mount -t tmpfs tmpfs /etc; mkdir /etc/ha.d"]).unwrap();
    assert_eq!(["status", "check", "--help"].map(leads_to_setup), [true; 3]);
    host.run(&["touch", "/etc/ha.d/ha.cf"]).unwrap();
    assert_eq!(["status", "check"].map(leads_to_setup), [false; 2]);
}

/// Harm: the demo fails for an ordinary user, whose namespace lacks the package's group and whose `PATH` lacks `nft`.
#[test]
#[ignore = "needs root: ./run test"]
fn an_ordinary_user_can_run_the_demo() {
    let _slot = TestSlot::acquire();
    // The user may not be able to reach the build directory.
    let script = "mount -t tmpfs tmpfs /dev/shm; cp hearth hearthd /dev/shm; cd /dev/shm; chmod 755 hearth hearthd
        echo haclient:x:189: >group; mount --bind group /etc/group
        exec setpriv --reuid=4000 --regid=4000 --clear-groups env -i PATH=/usr/bin:/bin ./hearth demo 2>&1";
    let mut command = Command::new("unshare");
    command.args(["--mount", "sh", "-ec", script]).current_dir(programs().hearth.parent().unwrap());
    let mut demo = command.stdin(Stdio::null()).stdout(Stdio::piped()).spawn().unwrap();

    // The second scene begins only if the cluster has started.
    let mut output = String::new();
    let mut lines = BufReader::new(demo.stdout.take().unwrap()).lines().map(Result::unwrap);
    let has_started = lines.any(|line| {
        output.extend([&line, "\n"]);
        line.starts_with(" 2  ")
    });
    demo.kill().unwrap();
    demo.wait().unwrap();
    assert!(has_started, "{output}");
}

/// Harm: the package cannot be purged, and every later run of the package manager reports an error.
#[test]
#[ignore = "needs root: ./run test"]
fn a_purge_empties_a_state_directory_that_is_a_file_system() {
    let testbed = Testbed::new_pair(ConfigFiles::default(), ECHO_PORT);
    let script = format!(
        "mount -t tmpfs tmpfs /var/lib; mkdir /var/lib/hearth /run/hearth; mount -t tmpfs tmpfs /var/lib/hearth
        touch /var/lib/hearth/state /run/hearth/lock; purge=yes\n{}\nfind /var/lib /run -path '*/hearth*'",
        include_str!("../../../resources/packaging/scripts/removed")
    );
    let left = testbed.cluster.lab.host("a").unwrap().run(&["sh", "-ec", &script]).unwrap();
    assert_eq!(left, "/var/lib/hearth\n");
}
