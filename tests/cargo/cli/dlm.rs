//! What dlm calls for a lost machine: GFS2 may go on only once that one is off, and a pair must not fence each other.

use super::daemon::{load, replies};
use serde_json::{Value, json};
use std::io::{BufRead, BufReader, Write};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixListener;
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};

/// When dlm noticed the loss, in seconds.
const LOST: u64 = 1_795_221_700;
const COROSYNC: &str = "#!/bin/sh\nprintf 'nodelist.node.0.name (str) = h1\\nnodelist.node.0.nodeid (u32) = 7\\n\
    nodelist.node.1.name (str) = h2\\nnodelist.node.1.nodeid (u32) = 8\\n'\n";

/// What the cluster says so many seconds after that: h2 was last heard then, and fenced then.
fn told(after: u64, heard: i64, fenced: Option<i64>, online: bool) -> Value {
    let mut reply = load("healthy");
    let status = &mut reply["status"];
    let ago = |at: i64| (i64::try_from(after).unwrap() - at) * 1000;
    status["wall_ms"] = json!((LOST + after) * 1000);
    status["nodes"][1]["heard_ms"] = json!(ago(heard));
    status["nodes"][1]["online"] = json!(online);
    let past = fenced.map(|at| {
        json!({"node": "h2", "device": "ipmi", "fenced": true, "done": true, "said": "", "ago_ms": ago(at), "took_ms": 9})
    });
    status["fencing"] = json!({"devices": [], "may_fence": true, "under_way": [], "history": Vec::from_iter(past)});
    reply
}

/// Its exit code, and the last request, after the daemon gave these answers.
fn fence(answers: Vec<String>) -> (Option<i32>, String) {
    let folder = tempfile::tempdir().unwrap();
    let corosync = folder.path().join("corosync-cmapctl");
    std::fs::write(&corosync, COROSYNC).unwrap();
    std::fs::set_permissions(&corosync, std::fs::Permissions::from_mode(0o755)).unwrap();
    let path = folder.path().join("control");
    let listener = UnixListener::bind(&path).unwrap();
    let daemon = std::thread::spawn(move || {
        let mut request = String::new();
        for answer in answers {
            let (mut stream, _) = listener.accept().unwrap();
            request.clear();
            BufReader::new(stream.try_clone().unwrap()).read_line(&mut request).unwrap();
            writeln!(stream, "{answer}").unwrap();
        }
        request
    });
    let mut agent = Command::new(env!("CARGO_BIN_EXE_hearth"));
    agent.arg0("dlm-fence").env("HEARTH_SOCKET", &path).env("PATH", folder.path()).stdin(Stdio::piped());
    let mut agent = agent.spawn().unwrap();
    write!(agent.stdin.take().unwrap(), "fail_time={LOST}\nnode=8\n").unwrap();
    (agent.wait().unwrap().code(), daemon.join().unwrap())
}

fn is_order(request: &str) -> bool {
    request.contains("fence") && request.contains("h2")
}

/// Harm: dlm takes a machine for gone that still writes, and the file system is destroyed.
#[test]
fn locks_are_freed_once_the_machine_is_off_and_not_before() {
    let (code, last) = fence(vec![
        // It still counts as online.
        told(1, -9, None, true).to_string(),
        // An older fence says nothing of this loss.
        told(2, -9, Some(-3600), true).to_string(),
        told(20, -9, Some(19), false).to_string(),
    ]);
    assert_eq!((code, is_order(&last)), (Some(0), false), "{last}");
}

/// Harm: Hearth noticed first, and the machine that boots again is reset once more.
#[test]
fn a_fence_shortly_before_corosync_noticed_will_do() {
    let (code, last) = fence(vec![told(1, -9, Some(-2), false).to_string()]);
    assert_eq!((code, is_order(&last)), (Some(0), false), "{last}");
}

/// Harm: hearthd is replaced in that moment, and the locks stay.
#[test]
fn a_daemon_that_does_not_answer_is_asked_again() {
    let (code, last) = fence(vec![String::new(), told(20, -9, Some(19), false).to_string()]);
    assert_eq!((code, is_order(&last)), (Some(0), false), "{last}");
}

/// Harm: only corosync has lost the other one, and both of the pair fence each other, or nobody does and GFS2 stands still.
#[test]
fn of_a_pair_that_hears_each_other_one_is_fenced() {
    let done = replies("moved").pop().unwrap();
    let mut heard = told(9, 8, None, true);
    heard["status"]["dc"] = json!("h2");
    let mut dc = heard.clone();
    dc["status"]["dc"] = json!("h1");
    let (code, last) = fence(vec![heard.to_string(), dc.to_string(), done]);
    assert_eq!((code, is_order(&last)), (Some(0), true), "{last}");
}

/// Harm: a pair in which Hearth runs nothing is split, both handlers skip their turn, and both nodes are switched off.
#[test]
fn a_split_pair_does_not_fence_each_other() {
    let split = |dc: &str, under_way: &[&str]| {
        let mut reply = told(3, -9, None, false);
        reply["status"]["resources"] = json!([]);
        reply["status"]["dc"] = json!(dc);
        reply["status"]["fencing"]["under_way"] = json!(under_way);
        reply.to_string()
    };
    let fenced = told(20, -9, Some(19), false).to_string();
    let (code, last) = fence(vec![split("h2", &[]), split("h1", &["h2 must be fenced first"]), fenced]);
    assert_eq!((code, is_order(&last)), (Some(0), false), "{last}");
}
