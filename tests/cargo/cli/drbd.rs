//! Tests of the DRBD handlers: whether writes resume while the daemon is unavailable or a change is pending, and which
//! nodes are marked as outdated.

use super::daemon::{MockResponse, load_reply, serve};
use serde_json::{Value, json};
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::sync::{Arc, Mutex};

const OUTDATED_MARK: &str = "drbd-old-data";
/// The environment of a DRBD 9 resource on three nodes; h1 is the local node.
const DRBD_9_ENV: &str = "DRBD_NODE_ID_0=H1 DRBD_NODE_ID_1=h2.example.org DRBD_NODE_ID_4=h3";

fn outdated_attribute(node: &str) -> Value {
    json!({"of": "node", "node": node, "name": OUTDATED_MARK, "value": "yes", "waits": false})
}

/// Runs a handler against a daemon that drops its first connection and reports each change as pending once.
///
/// `before_status` may change the attributes before each status reply. Returns the exit code and the nodes whose marks
/// are committed at the end.
fn run_handler(
    handler: &str,
    variables: &str,
    marked: &[&str],
    before_status: fn(&mut Vec<Value>),
) -> (i32, Vec<String>) {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("control");
    let shared = Arc::new(Mutex::new(Vec::from_iter(marked.iter().map(|node| outdated_attribute(node)))));
    let (for_daemon, mut is_first, mut reply) = (shared.clone(), true, load_reply("healthy"));
    let mut third = reply["status"]["nodes"][1].clone();
    third["name"] = json!("h3");
    reply["status"]["nodes"].as_array_mut().unwrap().push(third);

    serve(&path, move |line| {
        let mut attributes = for_daemon.lock().unwrap();
        match serde_json::from_str(line).unwrap() {
            _ if std::mem::take(&mut is_first) => MockResponse::Close,
            hearth_api::Request::Attribute { of, name, value, .. } => {
                let view = |value| json!(hearth_api::AttributeView { of, name: name.clone(), value, is_pending: true });
                let new = view(value.clone().unwrap_or_default());
                let is_same = |entry: &Value| ["of", "node", "name"].iter().all(|key| entry[key] == new[key]);
                if !attributes.iter().any(|entry| is_same(entry) && entry["value"] == new["value"]) {
                    attributes.retain(|entry| !is_same(entry));
                    attributes.extend(value.map(|_| new));
                }
                MockResponse::done()
            }
            _ => {
                before_status(&mut attributes);
                // A change that the previous status showed as pending is committed in this one.
                let previous = reply["status"]["attributes"].as_array().cloned().unwrap_or_default();
                attributes
                    .iter_mut()
                    .filter(|entry| previous.contains(entry))
                    .for_each(|entry| entry["waits"] = json!(false));
                reply["status"]["attributes"] = json!(*attributes);
                MockResponse::Reply(reply.clone())
            }
        }
    });

    let mut command = Command::new(env!("CARGO_BIN_EXE_hearth"));
    command.arg0(handler).env_clear().env("HEARTH_SOCKET", &path).env("DRBD_RESOURCE", "data");
    let output = command.envs(variables.split(' ').filter_map(|entry| entry.split_once('='))).output().unwrap();

    let attributes = shared.lock().unwrap();
    assert!(attributes.iter().all(|entry| entry["name"] == OUTDATED_MARK), "a lock was not released: {attributes:?}");
    let committed = attributes.iter().filter(|entry| entry["waits"] == false);
    (output.status.code().unwrap(), committed.map(|entry| entry["node"].as_str().unwrap().to_owned()).collect())
}

fn fence_peer(variables: &str, marked: &[&str]) -> (i32, String) {
    let (code, marked) = run_handler("drbd-fence-peer", variables, marked, |_| {});
    (code, marked.join(" "))
}

/// Harm: hearthd is being restarted when DRBD loses its peer. The handler fails, and writes stay suspended until an
/// operator intervenes.
#[test]
fn writes_resume_even_if_the_outdated_mark_is_committed_late() {
    assert_eq!(fence_peer("DRBD_PEER=h2", &[]), (4, "h2".into()));
}

/// Harm: the handler does not find the peer among DRBD's variables, and writes stay suspended.
#[test]
fn the_peer_is_found_in_the_variables_of_both_drbd_versions() {
    assert_eq!(fence_peer("DRBD_PEER=H2", &[]), (4, "h2".into()));
    assert_eq!(fence_peer("DRBD_PEERS=h3", &[]), (4, "h3".into()));
    assert_eq!(
        fence_peer(&format!("{DRBD_9_ENV} DRBD_PEER_NODE_ID=1 UP_TO_DATE_NODES=0x00000011"), &[]),
        (4, "h2".into())
    );
    assert_eq!(fence_peer(&format!("{DRBD_9_ENV} DRBD_PEER_NODE_ID=2"), &[]), (64, String::new()));
    assert_eq!(fence_peer("DRBD_PEER=elsewhere", &[]), (105, String::new()));
}

/// Harm: both nodes continue to write, and their data diverge.
#[test]
fn a_node_with_outdated_data_does_not_continue() {
    assert_eq!(fence_peer("DRBD_PEER=h2", &["h1"]), (1, "h1".into()));
    assert_eq!(fence_peer(&format!("{DRBD_9_ENV} DRBD_PEER_NODE_ID=1 UP_TO_DATE_NODES=0x10"), &[]), (1, String::new()));
    // This node may be marked while its handler waits for the peer's mark to be committed.
    let mark_local_node = |attributes: &mut Vec<Value>| {
        if attributes.iter().any(|entry| entry["name"] == OUTDATED_MARK) {
            attributes.push(outdated_attribute("h1"));
        }
    };
    assert_eq!(run_handler("drbd-fence-peer", "DRBD_PEER=h2", &[], mark_local_node).0, 1);
}

/// Harm: the outdated mark is cleared on a node that still lacks the newest writes, and that node is promoted.
#[test]
fn outdated_mark_is_cleared_only_on_up_to_date_nodes() {
    let remaining_marks = |variables: &str, marked: &[&str]| {
        let (code, marked) = run_handler("drbd-unfence-peer", variables, marked, |_| {});
        assert_eq!(code, 0);
        marked.join(" ")
    };
    assert_eq!(remaining_marks("DRBD_PEER=h2", &["h1", "h2"]), "");
    assert_eq!(remaining_marks(DRBD_9_ENV, &["h2", "h3"]), "");
    assert_eq!(remaining_marks(&format!("{DRBD_9_ENV} DRBD_PEER_NODE_ID=1"), &["h2", "h3"]), "h3");
    assert_eq!(remaining_marks(&format!("{DRBD_9_ENV} UP_TO_DATE_NODES=0x3"), &["h2", "h3"]), "h3");
    assert_eq!(remaining_marks(&format!("{DRBD_9_ENV} DRBD_PEER_NODE_ID=1"), &["h1", "h2"]), "h1 h2");
}
