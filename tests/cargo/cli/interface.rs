//! Tests of the interface that scripts rely on: JSON fields, exit codes, and the handling of a closed pipe or an
//! unresponsive daemon.

use super::daemon::{MockBehavior, MockDaemon, load_reply, replies};
use hearth_api::{Reply, Status};
use std::io::Write;
use std::os::unix::net::UnixListener;
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};

fn hearth_command(socket: &std::path::Path) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_hearth"));
    command.env_clear().env("TZ", "UTC0").env("HEARTH_SOCKET", socket);
    command
}

/// Harm: a script that follows the manual fails on a cluster that does not use some feature.
#[test]
fn a_member_is_always_present_unless_its_row_says_otherwise() {
    let Reply::Status { status } = serde_json::from_value(load_reply("healthy")).unwrap() else { panic!("no status") };
    let json = serde_json::to_value(&status).unwrap();
    let documentation = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/docs/reference/cli.md")).unwrap();
    let table = documentation.split("\n## JSON").nth(1).unwrap().split("`hearth timeline --json`").next().unwrap();
    let rows = table.lines().filter(|row| !row.contains("absent"));
    let names = Vec::from_iter(rows.filter_map(|row| row.strip_prefix("| `")?.split('`').next()));
    assert!(names.len() > 10, "only {names:?} were found");
    assert_eq!(Vec::from_iter(names.into_iter().filter(|name| json.get(name).is_none())), [""; 0]);
}

#[test]
fn json_status_reads_back_as_it_was_sent() {
    let daemon = MockDaemon::start(MockBehavior::Replies(replies("full")));
    let output = hearth_command(&daemon.socket()).args(["status", "--json"]).output().unwrap();
    let shown: Status = serde_json::from_slice(&output.stdout).unwrap();
    let sent: Reply = serde_json::from_value(load_reply("full")).unwrap();
    assert_eq!(Reply::Status { status: Box::new(shown) }, sent);
}

#[test]
fn closed_pipe_is_not_a_failure() {
    for arguments in [&["status"][..], &["status", "--watch"], &["timeline"], &["completions", "bash"], &["--help"]] {
        let reply = if arguments[0] == "timeline" { "timeline" } else { "full" };
        let daemon = MockDaemon::start(MockBehavior::Replies(replies(reply)));
        let (reader, writer) = std::io::pipe().unwrap();
        drop(reader);
        let output = hearth_command(&daemon.socket()).args(arguments).stdout(writer).output().unwrap();
        assert_eq!(output.status.code(), Some(0), "{arguments:?}");
        assert_eq!(String::from_utf8_lossy(&output.stderr), "", "{arguments:?}");
    }
}

#[test]
fn command_times_out_if_the_daemon_does_not_respond() {
    let dir = tempfile::tempdir().unwrap();
    let socket = dir.path().join("control");
    // The kernel completes the connection, but the listener never accepts it or responds.
    let _listener = UnixListener::bind(&socket).unwrap();

    let started = std::time::Instant::now();
    let output = hearth_command(&socket).args(["move", "web", "--timeout", "1"]).output().unwrap();
    assert_eq!(output.status.code(), Some(2));
    let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(stderr.contains("not finished within 1 s; the command remains in effect"), "{stderr}");
    assert!(started.elapsed().as_secs() < 8);
}

/// Harm: `hearth stop` prints nothing for minutes, so the operator cannot see which service is not stopping.
#[test]
fn pending_command_reports_what_it_is_waiting_for() {
    let dir = tempfile::tempdir().unwrap();
    let socket = dir.path().join("control");
    let listener = UnixListener::bind(&socket).unwrap();
    let command = hearth_command(&socket).arg("stop").stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();

    let (mut command_stream, _) = listener.accept().unwrap();
    // While its command is pending, the client queries the status on a second connection.
    let (mut status_stream, _) = listener.accept().unwrap();
    writeln!(status_stream, "{}", load_reply("full")).unwrap();
    writeln!(command_stream, "{}", load_reply("moved")).unwrap();

    let output = command.wait_with_output().unwrap();
    assert_eq!(output.status.code(), Some(0));
    let Reply::Status { status } = serde_json::from_value(load_reply("full")).unwrap() else { panic!("no status") };
    assert_eq!(String::from_utf8_lossy(&output.stderr), format!("hearth: still waiting: {}\n", status.summary));
}

/// Harm: an operator confirms that a node is off under a mistyped name, and waits for a failover that never happens.
#[test]
fn confirm_off_is_refused_for_an_unknown_or_online_node() {
    let Reply::Status { status } = serde_json::from_value(load_reply("full")).unwrap() else { panic!("no status") };
    let online = status.nodes.iter().find(|node| node.online).unwrap();
    for (name, expected) in [("h99", "unknown node h99"), (online.name.as_str(), "is online")] {
        let daemon = MockDaemon::start(MockBehavior::Replies(replies("full")));
        let output = hearth_command(&daemon.socket()).args(["node", "confirm-off", name]).output().unwrap();
        let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
        assert_eq!((output.status.code(), output.stdout.is_empty()), (Some(2), true), "{stderr}");
        assert!(stderr.contains(expected), "{stderr}");
    }
}

/// Runs a command that needs no daemon, and returns its output.
fn read_output(arguments: &[&str]) -> String {
    let output = hearth_command("/nonexistent".as_ref()).args(arguments).output().unwrap();
    assert_eq!(output.status.code(), Some(0), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

/// Returns the commands that `hearth help --all` describes.
fn described_commands() -> Vec<String> {
    let help = read_output(&["help", "--all"]);
    let lines = help.split("Options:").next().unwrap().lines();
    let lines = lines.filter(|line| line.starts_with("  ") && !line.starts_with("   "));
    let names: Vec<String> = lines.map(|line| line.split_whitespace().next().unwrap().to_owned()).collect();
    assert!(names.len() >= 35, "{help}");
    names
}

#[test]
fn redirected_help_and_the_completions_name_every_command() {
    let (help, completions) = (read_output(&["--help"]), read_output(&["completions", "fish"]));
    assert!(help.contains("\nCommands:\n") && help.contains("--version"), "{help}");
    for name in described_commands() {
        assert!(help.split([' ', ',', '\n']).any(|word| word == name), "{name} is not in\n{help}");
        assert!(completions.contains(&format!("-a \"{name}\"")), "{name} has no completion");
    }
}

#[test]
fn manual_pages_are_written_for_every_command() {
    let dir = tempfile::tempdir().unwrap();
    let output = hearth_command(dir.path()).arg("man").arg(dir.path()).output().unwrap();
    assert_eq!(output.status.code(), Some(0), "{}", String::from_utf8_lossy(&output.stderr));

    for name in described_commands() {
        assert!(dir.path().join(format!("man1/hearth-{name}.1")).is_file(), "no page for {name}");
    }

    for (page, expected) in [
        ("man8/hearthd.8", "Run the daemon as a child process"),
        ("man1/cl_status.1", "the value of NAME in ha.cf"),
        ("man1/hb_standby.1", "groups that prefer this node"),
        ("man1/hb_takeover.1", "groups that prefer another node"),
        ("man8/crm_mon.8", "print the status once"),
    ] {
        let text = std::fs::read_to_string(dir.path().join(page)).unwrap();
        assert!(text.contains(expected), "{page}: {text}");
    }
}

/// Returns the paths of the manual pages that a text refers to, such as `man5/ha.cf.5` for `ha.cf(5)`.
fn referenced_pages(text: &str) -> Vec<String> {
    let mut found = Vec::new();
    for section in ["(5)", "(7)"] {
        for (end, _) in text.match_indices(section) {
            let is_name_char = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_');
            let name = text[..end].rsplit(|c| !is_name_char(c)).next().unwrap();
            found.push(format!("man{}/{name}.{}", &section[1..2], &section[1..2]));
        }
    }
    found
}

#[test]
fn manual_pages_of_files_and_guides_are_complete_and_their_references_exist() {
    let dir = tempfile::tempdir().unwrap();
    let output = hearth_command(dir.path()).arg("man").arg(dir.path()).output().unwrap();
    assert_eq!(output.status.code(), Some(0), "{}", String::from_utf8_lossy(&output.stderr));

    let page = |name: &str| std::fs::read_to_string(dir.path().join(name)).unwrap();
    for (name, expected) in [
        ("man5/ha.cf.5", "keepalive TIME"),
        ("man5/haresources.5", "web1       10.0.0.50/24/eth0 apache2"),
        ("man5/authkeys.5", "sha256 KEY"),
        ("man5/resources.crm.5", "fencing_topology"),
        ("man7/hearth-troubleshooting.7", "/var/lib/hearth"),
    ] {
        assert!(page(name).contains(expected), "{name} does not contain {expected}");
    }

    let mut pages = 0;
    for section in ["man5", "man7"] {
        for entry in std::fs::read_dir(dir.path().join(section)).unwrap() {
            let name = format!("{section}/{}", entry.unwrap().file_name().into_string().unwrap());
            let text = page(&name).replace("\\-", "-").replace("\\fB", "").replace("\\fR", "");
            for mark in ["](", "**", "`", "| --- "] {
                assert!(!text.contains(mark), "{name}: contains the Markdown syntax {mark}");
            }
            for other in referenced_pages(&text) {
                assert!(dir.path().join(&other).is_file(), "{name} refers to the missing page {other}");
            }
            pages += 1;
        }
    }
    assert!(pages >= 10, "{pages} pages");
}

#[test]
fn help_of_hb_standby_and_hb_takeover_explains_their_arguments() {
    for name in ["hb_standby", "hb_takeover"] {
        let dir = tempfile::tempdir().unwrap();
        let output = hearth_command(&dir.path().join("nobody")).arg0(name).arg("--help").output().unwrap();
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        assert_eq!(output.status.code(), Some(0), "{text}");
        assert!(text.contains("foreign    groups that prefer another node"), "{text}");
    }
}
