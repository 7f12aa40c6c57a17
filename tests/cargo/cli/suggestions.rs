//! Tests that the commands which `hearth` suggests can be pasted into a shell.

use std::path::Path;
use std::process::Command;

/// A name with the characters that a shell would interpret.
const ODD_NAME: &str = "it's $HOME; (a) *";

/// Runs `hearth` in `directory` without a daemon, and returns stdout followed by stderr.
fn run_hearth(directory: &Path, args: &[&str]) -> String {
    let mut command = Command::new(env!("CARGO_BIN_EXE_hearth"));
    command.env_clear().env("PATH", "/usr/bin:/bin").env("HEARTH_SOCKET", "/nonexistent").current_dir(directory);
    let output = command.env("TMPDIR", directory).env("EDITOR", "sed -i s/params/parms/").args(args).output().unwrap();
    String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
}

/// Returns the arguments that a shell finds in `message` between `start` and `end`.
fn pasted_arguments(message: &str, start: &str, end: &str) -> Vec<String> {
    let text = message.split_once(start).and_then(|(_, rest)| rest.split_once(end)).expect(message).0;
    let output = Command::new("/bin/sh").arg("-c").arg(format!("printf '%s\\n' {text}")).output().unwrap();
    String::from_utf8(output.stdout).unwrap().lines().map(str::to_owned).collect()
}

/// Harm: a pasted command acts on another resource or file, or runs a part of the name as a program.
#[test]
fn names_and_paths_in_suggested_commands_survive_the_shell() {
    let temporary = tempfile::tempdir().unwrap();
    let directory = temporary.path().join(ODD_NAME);
    std::fs::create_dir(&directory).unwrap();
    for name in [ODD_NAME, "resources.crm"] {
        std::fs::write(directory.join(name), "node h1\nprimitive a Dummy params x=1\n").unwrap();
    }

    for (args, start, end) in [
        (&["status", ODD_NAME][..], "`hearth why ", "`"),
        (&["cleanup", ODD_NAME], "`hearth clear ", "`"),
        (&["why", "--config", ODD_NAME, "b", "h1"], "hearth simulate --config ", " lists them"),
    ] {
        assert_eq!(pasted_arguments(&run_hearth(&directory, args), start, end), [ODD_NAME], "{args:?}");
    }

    let message = run_hearth(&directory, &["configure", "edit", "--yes", "-d", "."]);
    let saved = pasted_arguments(&message, "`hearth configure load ", "`");
    assert!(matches!(&saved[..], [path] if Path::new(path).is_file()), "{message}");
}
