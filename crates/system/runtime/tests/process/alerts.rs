//! Tests of alert scripts: the variables that they get, what they inherit, and how a hung script is handled.

use crate::node::{HA_CF, TestNode, wait_for};
use hearth_api::{Reply, Request};
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;

/// A script that records its environment, descriptors and process status.
const RECORDING_SCRIPT: &str = "#!/bin/sh\nhere=$(dirname \"$0\")\nn=$HEARTH_alert_name\n{ env | sort; for fd in /proc/$$/fd/*; do echo \"fd $(readlink $fd)\"; done; \
    echo \"stat $(cat /proc/$$/stat)\"; echo \"args $#\"; } > \"$here/$n.new\"\nmv \"$here/$n.new\" \"$here/$n.told\"\necho \"noted $n\"\n";
/// A script that never exits and leaves a child in its process group.
const HANGING_SCRIPT: &str = "#!/bin/sh\nhere=$(dirname \"$0\")\necho $$ >> \"$here/hangs\"\ntrap '' TERM\nsleep 1000 &\nwhile :; do wait; done\n";

fn install_script(node: &TestNode, name: &str, text: &str) -> PathBuf {
    node.write(name, text);
    let path = node.path("ha.d").join(name);
    fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).unwrap();
    path
}

/// Starts one node of a pair. Its peer is absent, so it is reported as lost right after the start.
fn start_node(lines: impl Fn(&TestNode) -> String) -> TestNode {
    let mut node = TestNode::new(HA_CF, "");
    let extra_lines = lines(&node);
    node.write("ha.cf", &format!("{HA_CF}{extra_lines}"));
    node.start("daemon");
    node.wait_until_up();
    node
}

fn recorded_lines(node: &TestNode, name: &str) -> Vec<String> {
    let file = node.path("ha.d").join(format!("{name}.told"));
    let text = wait_for(name, || fs::read_to_string(&file).ok());
    text.lines().map(str::to_owned).collect()
}

pub fn script_gets_all_variables() {
    let node =
        start_node(|node| format!("alert {} root\n", install_script(node, "scribe", RECORDING_SCRIPT).display()));
    let lines = recorded_lines(&node, "node-lost");
    let assert_has =
        |line: &str| assert!(lines.iter().any(|recorded| recorded == line), "{line} is not among {lines:#?}");
    for line in [
        "CRM_alert_kind=node",
        "CRM_alert_node=beta",
        "CRM_alert_nodeid=2",
        "CRM_alert_desc=lost",
        "CRM_alert_node_sequence=1",
        "CRM_alert_recipient=root",
        "HEARTH_alert_name=node-lost",
        "HEARTH_alert_from=alpha",
        "HEARTH_alert_left_out=0",
        "args 0",
    ] {
        assert_has(line);
    }

    let value = |name: &str| {
        let found = lines.iter().find_map(|line| line.strip_prefix(&format!("{name}=")));
        found.unwrap_or_else(|| panic!("{name} is not among {lines:#?}")).to_owned()
    };
    assert!(value("HEARTH_alert_text").contains("beta is down"));
    assert!(!value("CRM_alert_version").is_empty());
    let epoch: u64 = value("CRM_alert_timestamp_epoch").parse().unwrap();
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap().as_secs();
    assert!((now - 60..=now).contains(&epoch), "{epoch} is not now, {now}");
    let timestamp = value("CRM_alert_timestamp");
    assert!(
        timestamp.len() == "2026-11-21T14:05:03.250000+01:00".len() && timestamp.as_bytes()[10] == b'T',
        "{timestamp}"
    );

    // The script inherits neither the daemon's environment and descriptors nor its priority.
    let inherited = lines.iter().find(|line| line.starts_with("CARGO") || line.starts_with("NOTIFY_SOCKET"));
    assert_eq!(inherited, None, "the script inherited the daemon's environment");
    let sockets = lines.iter().find(|line| line.starts_with("fd socket") || line.starts_with("fd anon_inode"));
    assert_eq!(sockets, None, "the script inherited the daemon's descriptors: {lines:#?}");
    let stat = lines.iter().find(|line| line.starts_with("stat ")).unwrap();
    let fields: Vec<&str> = stat.rsplit(')').next().unwrap().split_whitespace().collect();
    assert_eq!(fields[41 - 3], "0", "the script runs with real-time priority");
    assert_eq!(fields[5 - 3], stat.split_whitespace().nth(1).unwrap(), "the script is not a process group leader");

    // An alert test reports the output of each script.
    match node.request(&Request::AlertTest) {
        Some(Reply::Done { text, .. }) => assert!(text.contains("output: noted test"), "{text}"),
        other => panic!("{other:?}"),
    }
    assert!(recorded_lines(&node, "test").iter().any(|line| line == "CRM_alert_desc=test"));
}

/// A hung script is killed with all its children, is reported, and does not delay other scripts.
pub fn hung_script_is_killed() {
    let node = start_node(|node| {
        let (hanging, recording) =
            (install_script(node, "hangs", HANGING_SCRIPT), install_script(node, "scribe", RECORDING_SCRIPT));
        format!("alert {}\nalert {}\ntimeout alert 300ms\n", hanging.display(), recording.display())
    });
    recorded_lines(&node, "node-lost");

    let reply = node.request(&Request::AlertTest);
    let Some(Reply::Failed { reason, .. }) = reply else { panic!("{reply:?}") };
    assert!(
        reason.contains("hangs: the program did not finish within 300 ms") && reason.contains("noted test"),
        "{reason}"
    );

    let log = node.log();
    assert!(log.contains("alert-failed"), "the failure was not logged: {log}");
    let leaders = fs::read_to_string(node.path("ha.d/hangs")).unwrap();
    for leader in leaders.lines() {
        wait_for("the script's process group is killed", || {
            let alive = fs::read_dir("/proc").unwrap().flatten().any(|entry| {
                let stat = fs::read_to_string(entry.path().join("stat")).unwrap_or_default();
                let fields: Vec<&str> = stat.rsplit(')').next().unwrap_or("").split_whitespace().collect();
                fields.get(2) == Some(&leader) && fields.first() != Some(&"Z")
            });
            (!alive).then_some(())
        });
    }
}

/// Checks the response to `hearth alert test` when no alert is configured, and when the script is missing.
pub fn missing_receiver_is_reported() {
    let node = start_node(|_| String::new());
    let reply = node.request(&Request::AlertTest);
    assert!(matches!(&reply, Some(Reply::Refused { reason, .. }) if reason.contains("no `alert` line")), "{reply:?}");

    let path = install_script(&node, "scribe", RECORDING_SCRIPT);
    node.write("ha.cf", &format!("{HA_CF}alert {}\n", path.display()));
    let reply = node.request(&Request::Reload { force: false });
    assert!(matches!(&reply, Some(Reply::Done { text, .. }) if text.contains("ha.cf: alerts")), "{reply:?}");

    fs::remove_file(&path).unwrap();
    let reply = node.request(&Request::AlertTest);
    assert!(matches!(&reply, Some(Reply::Failed { reason, .. }) if reason.contains("cannot run")), "{reply:?}");
}
