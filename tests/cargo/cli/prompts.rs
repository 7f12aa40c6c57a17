//! Tests which answers confirm a prompt.

use std::io::Write;
use std::process::{Command, Stdio};

/// Harm: an operator types `y` during an outage, and the command does nothing.
#[test]
fn y_and_yes_confirm_in_any_case_and_nothing_else_does() {
    let confirming = ["y\n", "Y\n", "yes\n", "YES\n", " Yes \r\n", "y"].map(|answer| (answer, true));
    let refusing = ["", "\n", "n\n", "ye\n", "yes but\n", "\nyes\n"].map(|answer| (answer, false));
    for (answer, confirms) in confirming.into_iter().chain(refusing) {
        let mut command = Command::new(env!("CARGO_BIN_EXE_hearth"));
        command.env_clear().env("HEARTH_SOCKET", "/nonexistent").args(["node", "confirm-off", "h2"]);
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap();
        child.stdin.take().unwrap().write_all(answer.as_bytes()).unwrap();

        let message = String::from_utf8(child.wait_with_output().unwrap().stderr).unwrap();
        let expected = if confirms { "hearthd is not running" } else { "not confirmed" };
        assert!(message.contains(expected), "{answer:?}: {message}");
    }
}
