//! Tests how the script that the packages run before an upgrade treats protocol versions.
//! tests/hosts/packages/upgrade tests the script in a real package.

use super::daemon::{MockBehavior, MockDaemon, load_reply};
use std::path::Path;
use std::process::Command;

const UNPIN_STEP: &str = "Under 0.4.0, remove the line";
const UPGRADE_STEP: &str = "Upgrade every node to 0.4.0 first";

/// Runs the guard on a node with this daemon and this line in ha.cf, and returns the upgrade steps that it demands.
fn demanded_steps(behavior: MockBehavior, line: &str) -> Vec<&'static str> {
    let (daemon, directory) = (MockDaemon::start(behavior), tempfile::tempdir().unwrap());
    std::fs::write(directory.path().join("ha.cf"), format!("node h1 h2\n{line}\n")).unwrap();
    let script = include_str!("../../../resources/packaging/scripts/guard");
    let script = script.replace("/etc/ha.d", directory.path().to_str().unwrap());
    let programs = Path::new(env!("CARGO_BIN_EXE_hearth")).parent().unwrap();

    let mut shell = Command::new("sh");
    shell.env("PATH", format!("{}:/usr/bin:/bin", programs.display())).env("HEARTH_SOCKET", daemon.socket());
    let output = shell.args(["-ec", &script]).output().unwrap();
    let stderr = String::from_utf8_lossy(&output.stderr);
    let steps: Vec<_> = [UPGRADE_STEP, UNPIN_STEP].into_iter().filter(|step| stderr.contains(step)).collect();
    assert_eq!(output.status.success(), steps.is_empty(), "{stderr}");
    steps
}

fn daemon_with_version(version: Option<u8>) -> MockBehavior {
    let mut reply = load_reply("healthy");
    reply["status"]["wire"] = version.into();
    MockBehavior::Replies(vec![reply.to_string()])
}

/// Harm: the package replaces the daemon by one that refuses ha.cf, and so does not start at the next boot.
#[test]
fn a_pin_below_version_8_is_refused() {
    for line in ["wire_version 7", "\tWire_Version\t4 # until May", "wire_version 07\r", "wire_version,1"] {
        assert_eq!(demanded_steps(MockBehavior::Absent, line), [UNPIN_STEP], "{line}");
    }
    for line in ["wire_version 8", "wire_version 8 # was 7", "# wire_version 7", "wire_version 10"] {
        assert!(demanded_steps(daemon_with_version(Some(8)), line).is_empty(), "{line}");
    }
}

/// Harm: the package replaces the daemon by one that cannot join its peers.
#[test]
fn a_cluster_below_version_8_is_refused() {
    assert_eq!(demanded_steps(daemon_with_version(Some(1)), ""), [UPGRADE_STEP]);
    assert_eq!(demanded_steps(daemon_with_version(Some(7)), "wire_version 8"), [UPGRADE_STEP]);
    assert_eq!(demanded_steps(daemon_with_version(Some(7)), "wire_version 7"), [UPGRADE_STEP, UNPIN_STEP]);
    assert!(demanded_steps(daemon_with_version(Some(10)), "").is_empty());
}

/// Harm: a node cannot be upgraded while its daemon is stopped, broken or waiting for its peers.
#[test]
fn a_daemon_that_shows_no_version_is_upgraded() {
    for behavior in [MockBehavior::Absent, MockBehavior::Dead, MockBehavior::Closes, daemon_with_version(None)] {
        assert!(demanded_steps(behavior.clone(), "").is_empty(), "{behavior:?}");
    }
}
