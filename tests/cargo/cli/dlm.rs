//! Tests of the fence agent that dlm calls for a lost node. GFS2 may resume only once that node is off, and the nodes
//! of a pair must not fence each other.

use super::daemon::{load_reply, replies};
use serde_json::{Value, json};
use std::io::{BufRead, BufReader, Write};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixListener;
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};

/// The time at which dlm noticed the loss, in seconds since 1970.
const NODE_LOST_AT_SECS: u64 = 1_795_221_700;
const MOCK_CMAPCTL_SCRIPT: &str = "#!/bin/sh\nprintf 'nodelist.node.0.name (str) = h1\\nnodelist.node.0.nodeid (u32) = 7\\n\
    nodelist.node.1.name (str) = h2\\nnodelist.node.1.nodeid (u32) = 8\\n'\n";

/// Returns a status reply as of `elapsed` seconds after the loss of node h2. `last_heard` is the time of the last
/// heartbeat from h2, and `fenced_at` the time at which h2 was fenced, both in seconds relative to the loss.
fn status_reply(elapsed: u64, last_heard: i64, fenced_at: Option<i64>, online: bool) -> Value {
    let mut reply = load_reply("healthy");
    let status = &mut reply["status"];
    let ago = |at: i64| (i64::try_from(elapsed).unwrap() - at) * 1000;
    status["wall_ms"] = json!((NODE_LOST_AT_SECS + elapsed) * 1000);
    status["nodes"][1]["heard_ms"] = json!(ago(last_heard));
    status["nodes"][1]["online"] = json!(online);

    let operation = fenced_at.map(|at| {
        json!({"node": "h2", "device": "ipmi", "fenced": true, "done": true, "said": "", "ago_ms": ago(at), "took_ms": 9})
    });
    status["fencing"] =
        json!({"devices": [], "may_fence": true, "under_way": [], "history": Vec::from_iter(operation)});
    reply
}

/// Runs the agent against a daemon that sends these responses. Returns the agent's exit code and its last request.
fn run_agent(responses: Vec<String>) -> (Option<i32>, String) {
    let dir = tempfile::tempdir().unwrap();
    let corosync = dir.path().join("corosync-cmapctl");
    std::fs::write(&corosync, MOCK_CMAPCTL_SCRIPT).unwrap();
    std::fs::set_permissions(&corosync, std::fs::Permissions::from_mode(0o755)).unwrap();

    let path = dir.path().join("control");
    let listener = UnixListener::bind(&path).unwrap();
    let daemon = std::thread::spawn(move || {
        let mut request = String::new();
        for response in responses {
            let (mut stream, _) = listener.accept().unwrap();
            request.clear();
            BufReader::new(stream.try_clone().unwrap()).read_line(&mut request).unwrap();
            writeln!(stream, "{response}").unwrap();
        }
        request
    });

    let mut agent = Command::new(env!("CARGO_BIN_EXE_hearth"));
    agent.arg0("dlm-fence").env("HEARTH_SOCKET", &path).env("PATH", dir.path()).stdin(Stdio::piped());
    let mut agent = agent.spawn().unwrap();
    write!(agent.stdin.take().unwrap(), "fail_time={NODE_LOST_AT_SECS}\nnode=8\n").unwrap();
    (agent.wait().unwrap().code(), daemon.join().unwrap())
}

fn is_fence_request(request: &str) -> bool {
    request.contains("fence") && request.contains("h2")
}

/// Harm: dlm considers a node gone while that node is still writing, which destroys the file system.
#[test]
fn locks_are_released_only_after_the_node_is_off() {
    let (code, last_request) = run_agent(vec![
        // The node is still considered online.
        status_reply(1, -9, None, true).to_string(),
        // An earlier fencing operation does not cover this loss.
        status_reply(2, -9, Some(-3600), true).to_string(),
        status_reply(20, -9, Some(19), false).to_string(),
    ]);
    assert_eq!((code, is_fence_request(&last_request)), (Some(0), false), "{last_request}");
}

/// Harm: Hearth noticed the loss first, and the node is reset a second time while it is rebooting.
#[test]
fn fencing_shortly_before_corosync_noticed_is_accepted() {
    let (code, last_request) = run_agent(vec![status_reply(1, -9, Some(-2), false).to_string()]);
    assert_eq!((code, is_fence_request(&last_request)), (Some(0), false), "{last_request}");
}

/// Harm: hearthd is restarting just when dlm calls the fence agent, and the lost node's locks are never released.
#[test]
fn unresponsive_daemon_is_queried_again() {
    let (code, last_request) = run_agent(vec![String::new(), status_reply(20, -9, Some(19), false).to_string()]);
    assert_eq!((code, is_fence_request(&last_request)), (Some(0), false), "{last_request}");
}

/// Harm: only corosync has lost the peer, and either both nodes fence each other, or neither does and GFS2 hangs.
#[test]
fn only_the_dc_fences_if_a_pair_still_exchanges_heartbeats() {
    let done = replies("moved").pop().unwrap();
    let mut peer_is_dc = status_reply(9, 8, None, true);
    peer_is_dc["status"]["dc"] = json!("h2");
    let mut local_is_dc = peer_is_dc.clone();
    local_is_dc["status"]["dc"] = json!("h1");
    let (code, last_request) = run_agent(vec![peer_is_dc.to_string(), local_is_dc.to_string(), done]);
    assert_eq!((code, is_fence_request(&last_request)), (Some(0), true), "{last_request}");
}

/// Harm: a pair that runs no Hearth resources is split. The dlm fence agents on both nodes fence without waiting for
/// each other, and both nodes are switched off.
#[test]
fn nodes_of_a_split_pair_do_not_fence_each_other() {
    let split = |dc: &str, in_progress: &[&str]| {
        let mut reply = status_reply(3, -9, None, false);
        reply["status"]["resources"] = json!([]);
        reply["status"]["dc"] = json!(dc);
        reply["status"]["fencing"]["under_way"] = json!(in_progress);
        reply.to_string()
    };

    let fenced = status_reply(20, -9, Some(19), false).to_string();
    let (code, last_request) = run_agent(vec![split("h2", &[]), split("h1", &["h2 must be fenced first"]), fenced]);
    assert_eq!((code, is_fence_request(&last_request)), (Some(0), false), "{last_request}");
}
