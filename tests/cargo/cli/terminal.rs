//! Tests of the output on a terminal: colours, and a status that is redrawn in place.

use super::daemon::{MockBehavior, MockDaemon, replies};
use nix::pty::openpty;
use std::fs::File;
use std::io::Read;
use std::process::{Command, Stdio};

/// Returns the text that `hearth` writes to a pseudo terminal.
fn run_on_terminal(arguments: &[&str], reply: &str, environment: &[(&str, &str)]) -> String {
    run_on_terminal_with_mock(arguments, MockBehavior::Replies(replies(reply)), environment)
}

fn run_on_terminal_with_mock(arguments: &[&str], script: MockBehavior, environment: &[(&str, &str)]) -> String {
    let daemon = MockDaemon::start(script);
    let pty = openpty(None, None).expect("a pseudo terminal");
    let mut child = Command::new(env!("CARGO_BIN_EXE_hearth"))
        .args(arguments)
        .env_clear()
        .env("HEARTH_SOCKET", daemon.socket())
        .envs(environment.iter().copied())
        .stdout(Stdio::from(pty.slave))
        .stderr(Stdio::null())
        .spawn()
        .expect("hearth runs");

    let mut text = Vec::new();
    let mut master = File::from(pty.master);
    let mut chunk = [0; 4096];
    // Reading from a terminal fails once its last writer has closed it.
    while let Ok(length @ 1..) = master.read(&mut chunk) {
        text.extend_from_slice(&chunk[..length]);
    }

    child.wait().expect("hearth ends");
    drop(daemon.requests());
    String::from_utf8(text).expect("UTF-8")
}

#[test]
fn colours_are_used_unless_the_environment_disables_them() {
    let coloured = run_on_terminal(&["status"], "unclean", &[]);
    assert!(coloured.starts_with("\x1b[1;31mapache2 is down"), "{coloured:?}");
    for opt_out in [("NO_COLOR", "1"), ("TERM", "dumb")] {
        let plain = run_on_terminal(&["status"], "unclean", &[opt_out]);
        assert!(!plain.contains('\x1b'), "{plain:?}");
    }
    assert!(run_on_terminal(&["status"], "unclean", &[("NO_COLOR", "")]).contains('\x1b'));
}

#[test]
fn escape_sequences_in_agent_output_are_removed() {
    let text = run_on_terminal(&["status"], "failed-resource", &[("NO_COLOR", "1")]);
    assert!(text.contains("[31mInvalid command") && !text.contains('\x1b'), "{text:?}");
}

#[test]
fn watch_redraws_a_terminal_in_place() {
    let text = run_on_terminal(&["status", "--watch"], "full", &[("NO_COLOR", "1")]);
    assert!(text.starts_with("\x1b[H\x1b[2J"), "{text:?}");
}

/// Harm: the screen shows a healthy cluster for as long as the daemon hangs, although another node has taken over.
#[test]
fn status_watch_exits_if_the_daemon_hangs() {
    let text =
        run_on_terminal_with_mock(&["status", "--watch"], MockBehavior::Hangs(replies("full")), &[("NO_COLOR", "1")]);
    assert!(text.starts_with("\x1b[H\x1b[2J"), "{text:?}");
}
