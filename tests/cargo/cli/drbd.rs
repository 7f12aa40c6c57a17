//! DRBD's handlers: what becomes of writes while the daemon is away or the cluster does not agree, and whom they mark.

use super::daemon::{load, replies};
use serde_json::{Value, json};
use std::io::{BufRead, BufReader, Write};
use std::os::unix::net::{UnixListener, UnixStream};
use std::os::unix::process::CommandExt;
use std::process::Command;

const MARK: &str = "drbd-old-data";
/// A resource of DRBD 9 on three nodes; h1 is the local one.
const DRBD_9: &str = "DRBD_NODE_ID_0=H1 DRBD_NODE_ID_1=h2.example.org DRBD_NODE_ID_4=h3";

fn mark(node: &str) -> Value {
    json!({"of": "node", "node": node, "name": MARK, "value": "yes", "waits": false})
}

/// Runs a handler against a daemon that drops its first connection and shows each change as pending once. `meanwhile` may change the
/// attributes before each status. Returns the exit code and the nodes whose marks are agreed at the end.
fn run(handler: &str, variables: &str, marked: &[&str], meanwhile: fn(&mut Vec<Value>)) -> (i32, Vec<String>) {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("control");
    let listener = UnixListener::bind(&path).unwrap();
    let mut attributes: Vec<Value> = marked.iter().map(|node| mark(node)).collect();
    let daemon = std::thread::spawn(move || {
        let (done, mut reply) = (replies("moved").pop().unwrap(), load("healthy"));
        let mut third = reply["status"]["nodes"][1].clone();
        third["name"] = json!("h3");
        reply["status"]["nodes"].as_array_mut().unwrap().push(third);
        for (number, stream) in listener.incoming().enumerate() {
            let (mut stream, mut line) = (stream.unwrap(), String::new());
            BufReader::new(&stream).read_line(&mut line).unwrap();
            match serde_json::from_str(&line) {
                Err(_) => break,
                Ok(_) if number == 0 => {}
                Ok(hearth_control::Request::Attribute { of, name, value, .. }) => {
                    let view =
                        |value| json!(hearth_control::AttributeView { of, name: name.clone(), value, waits: true });
                    let new = view(value.clone().unwrap_or_default());
                    let is_same = |it: &Value| ["of", "node", "name"].iter().all(|key| it[key] == new[key]);
                    if !attributes.iter().any(|it| is_same(it) && it["value"] == new["value"]) {
                        attributes.retain(|it| !is_same(it));
                        attributes.extend(value.map(|_| new));
                    }
                    writeln!(stream, "{done}").unwrap();
                }
                Ok(_) => {
                    meanwhile(&mut attributes);
                    // What the last status showed as pending is agreed in this one.
                    let last = reply["status"]["attributes"].as_array().cloned().unwrap_or_default();
                    attributes.iter_mut().filter(|it| last.contains(it)).for_each(|it| it["waits"] = json!(false));
                    reply["status"]["attributes"] = json!(attributes);
                    writeln!(stream, "{reply}").unwrap();
                }
            }
        }
        attributes
    });
    let mut command = Command::new(env!("CARGO_BIN_EXE_hearth"));
    command.arg0(handler).env_clear().env("HEARTH_SOCKET", &path).env("DRBD_RESOURCE", "data");
    let output = command.envs(variables.split(' ').filter_map(|it| it.split_once('='))).output().unwrap();
    drop(UnixStream::connect(&path));
    let attributes = daemon.join().unwrap();
    assert!(attributes.iter().all(|it| it["name"] == MARK), "a lock is left: {attributes:?}");
    let agreed = attributes.iter().filter(|it| it["waits"] == false);
    (output.status.code().unwrap(), agreed.map(|it| it["node"].as_str().unwrap().to_owned()).collect())
}

fn fence(variables: &str, marked: &[&str]) -> (i32, String) {
    let (code, marked) = run("drbd-fence-peer", variables, marked, |_| {});
    (code, marked.join(" "))
}

/// Harm: hearthd is just being replaced when DRBD loses its peer; the handler fails, and writes stand still until somebody comes.
#[test]
fn writes_go_on_when_the_cluster_has_agreed_however_late() {
    assert_eq!(fence("DRBD_PEER=h2", &[]), (4, "h2".into()));
}

/// Harm: the handler does not find the peer among DRBD's variables, and writes stay suspended.
#[test]
fn the_peer_is_found_in_the_variables_of_both_drbd_versions() {
    assert_eq!(fence("DRBD_PEER=H2", &[]), (4, "h2".into()));
    assert_eq!(fence("DRBD_PEERS=h3", &[]), (4, "h3".into()));
    assert_eq!(fence(&format!("{DRBD_9} DRBD_PEER_NODE_ID=1 UP_TO_DATE_NODES=0x00000011"), &[]), (4, "h2".into()));
    assert_eq!(fence(&format!("{DRBD_9} DRBD_PEER_NODE_ID=2"), &[]), (64, String::new()));
    assert_eq!(fence("DRBD_PEER=elsewhere", &[]), (105, String::new()));
}

/// Harm: both sides write on, and their data diverge.
#[test]
fn a_node_with_outdated_data_does_not_continue() {
    assert_eq!(fence("DRBD_PEER=h2", &["h1"]), (1, "h1".into()));
    assert_eq!(fence(&format!("{DRBD_9} DRBD_PEER_NODE_ID=1 UP_TO_DATE_NODES=0x10"), &[]), (1, String::new()));
    // A handler of an older release takes no lock.
    let overtaken = |attributes: &mut Vec<Value>| {
        if attributes.iter().any(|it| it["name"] == MARK) {
            attributes.push(mark("h1"));
        }
    };
    assert_eq!(run("drbd-fence-peer", "DRBD_PEER=h2", &[], overtaken).0, 1);
}

/// Harm: a node that still lacks the newest writes loses its mark, and is promoted.
#[test]
fn only_nodes_with_the_newest_data_lose_their_mark() {
    let left = |variables: &str, marked: &[&str]| {
        let (code, marked) = run("drbd-unfence-peer", variables, marked, |_| {});
        assert_eq!(code, 0);
        marked.join(" ")
    };
    assert_eq!(left("DRBD_PEER=h2", &["h1", "h2"]), "");
    assert_eq!(left(DRBD_9, &["h2", "h3"]), "");
    assert_eq!(left(&format!("{DRBD_9} DRBD_PEER_NODE_ID=1"), &["h2", "h3"]), "h3");
    assert_eq!(left(&format!("{DRBD_9} UP_TO_DATE_NODES=0x3"), &["h2", "h3"]), "h3");
    assert_eq!(left(&format!("{DRBD_9} DRBD_PEER_NODE_ID=1"), &["h1", "h2"]), "h1 h2");
}
