//! Tests that the version and the commit are shown in the right places.

use super::daemon::{MockBehavior, MockDaemon, replies};
use std::os::unix::process::CommandExt;
use std::process::Command;

fn capture_stdout(command: &mut Command) -> String {
    String::from_utf8(command.output().unwrap().stdout).unwrap()
}

#[test]
fn both_programs_print_their_version_and_commit() {
    for (name, program) in [("hearth", env!("CARGO_BIN_EXE_hearth")), ("hearthd", env!("CARGO_BIN_EXE_hearthd"))] {
        let text = capture_stdout(Command::new(program).arg("--version"));
        assert!(text.starts_with(&format!("{name} {}", env!("CARGO_PKG_VERSION"))), "{text}");
        assert!(text.contains(env!("HEARTH_BUILD_COMMIT")), "{text}");
    }
}

#[test]
fn the_status_shows_the_daemons_commit_and_crm_mon_does_not() {
    for (name, arguments, expected) in [
        ("hearth", &["status"][..], "(hearth 0.1.0, commit feedc0de)\n"),
        ("hearth", &["status", "--json"], "\"version\": \"0.1.0\",\n  \"commit\": \"feedc0de\","),
        ("crm_mon", &["-1"], "(hearth 0.1.0)\n"),
    ] {
        let daemon = MockDaemon::start(MockBehavior::Replies(replies("with-commit")));
        let mut command = Command::new(env!("CARGO_BIN_EXE_hearth"));
        let text = capture_stdout(command.arg0(name).args(arguments).env_clear().env("HEARTH_SOCKET", daemon.socket()));
        assert!(text.contains(expected), "{name} {arguments:?}: {text}");
    }
}
