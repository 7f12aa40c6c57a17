//! What scripts rely on: the JSON members, the exit codes, a closed pipe, a daemon that says nothing.

use super::daemon::{Daemon, Script, load, replies};
use hearth_control::{Reply, Status};
use std::io::{Read, Write};
use std::os::unix::net::UnixListener;
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};

fn hearth(socket: &std::path::Path) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_hearth"));
    command.env_clear().env("TZ", "UTC0").env("HEARTH_SOCKET", socket);
    command
}

fn documentation() -> String {
    std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/docs/cli.md")).unwrap()
}

/// Where each struct of the status appears in the JSON.
const PREFIXES: [(&str, &str); 24] = [
    ("Status", ""),
    ("EpochStatus", "epoch."),
    ("LastChange", "last_change."),
    ("NodeView", "nodes[]."),
    ("LinkView", "nodes[].links[]."),
    ("GroupView", "groups[]."),
    ("ResourceView", "resources[]."),
    ("PingView", "pings[]."),
    ("FailureView", "failures[]."),
    ("WaitView", "waiting[]."),
    ("FencingView", "fencing."),
    ("DeviceView", "fencing.devices[]."),
    ("FenceView", "fencing.history[]."),
    ("MaintenanceView", "maintenance[]."),
    ("ServedView", "served[]."),
    ("OutageView", "served[].outages[]."),
    ("Counters", "counters."),
    ("FailoverCount", "counters.failovers[]."),
    ("FailureCount", "counters.failures[]."),
    ("FenceCount", "counters.fences[]."),
    ("OutageHistogram", "counters.outages[]."),
    ("FailoverView", "served[].outages[].failover."),
    ("TimelineEvent", "event."),
    ("EventAssignment", "event.assignment."),
];

#[test]
fn every_json_member_is_documented() {
    let documentation = documentation();
    let mut missing = Vec::new();
    let mut checked = 0;
    for source in ["status.rs", "status/counters.rs", "reply.rs"] {
        let path = format!("{}/crates/control/src/{source}", env!("CARGO_MANIFEST_DIR"));
        let mut prefix = None;
        let mut is_hidden = false;
        for line in std::fs::read_to_string(path).unwrap().lines() {
            // What is never written is no member.
            let was_hidden = std::mem::replace(&mut is_hidden, line.trim() == "#[serde(skip)]");
            if let Some(name) = line.strip_prefix("pub struct ").and_then(|rest| rest.split_whitespace().next()) {
                prefix = PREFIXES.iter().find(|(known, _)| *known == name).map(|(_, prefix)| *prefix);
                let elsewhere = ["Why", "WhyNode", "NodeScore", "ScorePart"].contains(&name);
                assert!(
                    prefix.is_some() || elsewhere,
                    "{name} is new: say where it stands in the JSON, and document it"
                );
            } else if line == "}" {
                prefix = None;
            } else if let (Some(prefix), Some(rest), false) = (prefix, line.strip_prefix("    pub "), was_hidden) {
                let key = format!("`{prefix}{}`", rest.split(':').next().unwrap());
                checked += 1;
                if !documentation.contains(&key) {
                    missing.push(key);
                }
            }
        }
    }
    assert!(checked > 50, "only {checked} members were found");
    assert!(missing.is_empty(), "not in docs/cli.md: {}", missing.join(", "));
}

#[test]
fn every_json_member_on_the_list_exists() {
    let status: Status = match serde_json::from_value(load("full")).unwrap() {
        Reply::Status { status } => *status,
        other => panic!("{other:?}"),
    };
    let json = serde_json::to_value(&status).unwrap();
    let documentation = documentation();
    let table = documentation.split("## JSON").nth(1).unwrap().split("\n## ").next().unwrap();
    let cells = table.lines().filter(|line| line.starts_with("| `")).filter_map(|line| line.split('|').nth(1));
    let paths: Vec<&str> = cells.flat_map(|cell| cell.split('`').skip(1).step_by(2)).collect();
    assert!(paths.len() > 50, "only {} members were found", paths.len());
    for path in paths.into_iter().filter(|path| !path.starts_with("event.")) {
        let pointer = format!("/{}", path.replace("[]", "/0").replace('.', "/"));
        assert!(json.pointer(&pointer).is_some(), "`{path}` is documented and not there");
    }
}

#[test]
fn json_status_reads_back_as_it_was_sent() {
    let daemon = Daemon::start(Script::Answers(replies("full")));
    let output = hearth(&daemon.socket()).args(["status", "--json"]).output().unwrap();
    let shown: Status = serde_json::from_slice(&output.stdout).unwrap();
    let sent: Reply = serde_json::from_value(load("full")).unwrap();
    assert_eq!(Reply::Status { status: Box::new(shown) }, sent);
}

#[test]
fn a_closed_pipe_is_no_failure() {
    for arguments in [&["status"][..], &["status", "--watch"], &["timeline"], &["completions", "bash"], &["--help"]] {
        let reply = if arguments[0] == "timeline" { "timeline" } else { "full" };
        let daemon = Daemon::start(Script::Answers(replies(reply)));
        let (reader, writer) = std::io::pipe().unwrap();
        drop(reader);
        let output = hearth(&daemon.socket()).args(arguments).stdout(writer).output().unwrap();
        assert_eq!(output.status.code(), Some(0), "{arguments:?}");
        assert_eq!(String::from_utf8_lossy(&output.stderr), "", "{arguments:?}");
    }
}

#[test]
fn a_daemon_that_says_nothing_is_not_waited_for_for_ever() {
    let folder = tempfile::tempdir().unwrap();
    let socket = folder.path().join("control");
    // It is never accepted: the kernel takes the connection, nobody answers.
    let _listener = UnixListener::bind(&socket).unwrap();
    let waited = std::time::Instant::now();
    let output = hearth(&socket).args(["standby", "--timeout", "1"]).output().unwrap();
    assert_eq!(output.status.code(), Some(2));
    let said = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(said.contains("not finished within 1 s; the command remains in effect"), "{said}");
    assert!(waited.elapsed().as_secs() < 8);
}

/// Harm: `hearth stop` says nothing for minutes, and nobody sees which service does not stop.
#[test]
fn what_an_order_waits_for_is_told_while_it_waits() {
    let folder = tempfile::tempdir().unwrap();
    let socket = folder.path().join("control");
    let listener = UnixListener::bind(&socket).unwrap();
    let command = hearth(&socket).arg("stop").stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let (mut order, _) = listener.accept().unwrap();
    // It asks how things stand while its order is not answered.
    let (mut question, _) = listener.accept().unwrap();
    writeln!(question, "{}", load("full")).unwrap();
    writeln!(order, "{}", load("moved")).unwrap();
    let output = command.wait_with_output().unwrap();
    assert_eq!(output.status.code(), Some(0));
    let Reply::Status { status } = serde_json::from_value(load("full")).unwrap() else { panic!("no status") };
    assert_eq!(String::from_utf8_lossy(&output.stderr), format!("hearth: still waiting: {}\n", status.summary));
}

/// Harm: somebody swears that a machine is off that does not exist, and waits for a failover.
#[test]
fn a_word_is_asked_for_on_a_machine_that_is_none() {
    let Reply::Status { status } = serde_json::from_value(load("full")).unwrap() else { panic!("no status") };
    let online = status.nodes.iter().find(|node| node.online).unwrap();
    for (name, wanted) in [("h99", "unknown node h99"), (online.name.as_str(), "is online")] {
        let daemon = Daemon::start(Script::Answers(replies("full")));
        let output = hearth(&daemon.socket()).args(["node", "confirm-off", name]).output().unwrap();
        let said = String::from_utf8_lossy(&output.stderr).into_owned();
        assert_eq!((output.status.code(), output.stdout.is_empty()), (Some(2), true), "{said}");
        assert!(said.contains(wanted), "{said}");
    }
}

#[test]
fn manual_pages_are_written_for_every_command() {
    let folder = tempfile::tempdir().unwrap();
    let output = hearth(folder.path()).arg("man").arg(folder.path()).output().unwrap();
    assert_eq!(output.status.code(), Some(0), "{}", String::from_utf8_lossy(&output.stderr));
    let mut help = String::new();
    let mut child = hearth(folder.path()).arg("--help").stdout(Stdio::piped()).spawn().unwrap();
    child.stdout.take().unwrap().read_to_string(&mut help).unwrap();
    assert!(child.wait().unwrap().success());
    let commands = help.split("Commands:").nth(1).unwrap().split("Options:").next().unwrap();
    let mut pages = 0;
    for name in commands.lines().filter(|line| line.starts_with("  ") && !line.starts_with("   ")) {
        let name = name.split_whitespace().next().unwrap();
        if name == "help" {
            continue;
        }
        assert!(folder.path().join(format!("man1/hearth-{name}.1")).is_file(), "no page for {name}");
        assert!(documentation().contains(&format!("hearth {name}")), "`hearth {name}` is not in docs/cli.md");
        pages += 1;
    }
    assert!(pages >= 11, "{help}");
    for (page, said) in [
        ("man8/hearthd.8", "Run the daemon as a child process"),
        ("man1/cl_status.1", "the value of NAME in ha.cf"),
        ("man1/hb_standby.1", "groups that prefer this node"),
        ("man1/hb_takeover.1", "groups that prefer another node"),
        ("man8/crm_mon.8", "print the status once"),
    ] {
        let text = std::fs::read_to_string(folder.path().join(page)).unwrap();
        assert!(text.contains(said), "{page}: {text}");
    }
}

/// Places like `ha.cf(5)` in a text.
fn pages_named(text: &str) -> Vec<String> {
    let mut found = Vec::new();
    for section in ["(5)", "(7)"] {
        for (end, _) in text.match_indices(section) {
            let letter = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_');
            let name = text[..end].rsplit(|c| !letter(c)).next().unwrap();
            found.push(format!("man{}/{name}.{}", &section[1..2], &section[1..2]));
        }
    }
    found
}

#[test]
fn manual_pages_of_files_and_guides_are_whole_and_lead_to_each_other() {
    let folder = tempfile::tempdir().unwrap();
    let output = hearth(folder.path()).arg("man").arg(folder.path()).output().unwrap();
    assert_eq!(output.status.code(), Some(0), "{}", String::from_utf8_lossy(&output.stderr));
    let page = |name: &str| std::fs::read_to_string(folder.path().join(name)).unwrap();
    for (name, said) in [
        ("man5/ha.cf.5", "keepalive TIME"),
        ("man5/haresources.5", "web1       10.0.0.50/24/eth0 apache2"),
        ("man5/authkeys.5", "sha256 KEY"),
        ("man5/resources.crm.5", "fencing_topology"),
        ("man7/hearth-troubleshooting.7", "/var/lib/hearth"),
    ] {
        assert!(page(name).contains(said), "{name} does not say {said}");
    }
    let mut pages = 0;
    for section in ["man5", "man7"] {
        for entry in std::fs::read_dir(folder.path().join(section)).unwrap() {
            let name = format!("{section}/{}", entry.unwrap().file_name().into_string().unwrap());
            let text = page(&name).replace("\\-", "-").replace("\\fB", "").replace("\\fR", "");
            for mark in ["](", "**", "`", "| --- "] {
                assert!(!text.contains(mark), "{name}: {mark} is no manual page's");
            }
            for other in pages_named(&text) {
                assert!(folder.path().join(&other).is_file(), "{name} names {other}");
            }
            pages += 1;
        }
    }
    assert!(pages >= 10, "{pages} pages");
}

#[test]
fn who_asks_hb_standby_for_help_reads_what_its_words_mean() {
    for name in ["hb_standby", "hb_takeover"] {
        let folder = tempfile::tempdir().unwrap();
        let output = hearth(&folder.path().join("nobody")).arg0(name).arg("--help").output().unwrap();
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        assert_eq!(output.status.code(), Some(0), "{text}");
        assert!(text.contains("foreign    groups that prefer another node"), "{text}");
    }
}
