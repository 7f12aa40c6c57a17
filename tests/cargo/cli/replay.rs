//! Tests of the output and exit codes of `hearth replay` and `hearth timeline`, on generated recordings.

use super::daemon::{MockBehavior, MockDaemon};
use hearth_config::{Config, Environment, InterfaceFacts, Sources};
use hearth_controller::{Carrier, Controller, Input, Start};
use hearth_recording::{Checksum, InitialState, MAGIC, Record, RecordingHead, RecordingReader, RecordingWriter};
use hearth_types::{AgentClass, Incarnation, NodeIdentity, Timestamp};
use serde_json::json;
use std::collections::VecDeque;
use std::fmt::Write as _;
use std::io::Write as _;
use std::net::IpAddr;
use std::path::Path;
use std::process::{Command, Output, Stdio};

struct FakeEnvironment;

impl Environment for FakeEnvironment {
    fn host_name(&self) -> String {
        "a".into()
    }
    fn interface(&self, _: &str) -> Option<InterfaceFacts> {
        let addresses = vec![("10.0.0.1".parse().ok()?, 24)];
        Some(InterfaceFacts { addresses, has_broadcast: true, is_up: true })
    }
    fn interfaces(&self) -> Vec<String> {
        vec!["eth0".into()]
    }
    fn resolve(&self, host: &str) -> Result<Vec<IpAddr>, String> {
        host.parse().map(|address| vec![address]).map_err(|_| "no such host".to_owned())
    }
    fn script(&self, _: &str) -> Option<(AgentClass, String)> {
        None
    }
    fn scripts(&self) -> Vec<String> {
        Vec::new()
    }
    fn is_character_device(&self, _: &str) -> bool {
        false
    }
    fn program_error(&self, _: &str) -> Option<String> {
        Some("does not exist".into())
    }

    fn fence_program(&self, _: &str) -> Option<String> {
        None
    }
    fn read_file(&self, _: &str) -> Result<String, String> {
        Err("no such file".into())
    }
    fn is_local_address(&self, _: IpAddr) -> bool {
        false
    }
}

fn pair_config() -> Config {
    let sources = Sources {
        ha_cf: Some("keepalive 500ms\ndeadtime 2\ninitdead 4\nbcast eth0\nnode a b\n".into()),
        haresources: Some("a 10.0.0.9/24/eth0\n".into()),
        authkeys: Some("auth 1\n1 sha256 hidden-from-everybody\n".into()),
        authkeys_mode: Some(0o600),
        ..Sources::default()
    };
    hearth_config::parse(&sources, &FakeEnvironment).config.expect("a valid configuration")
}

/// Returns the recording of a node that starts and receives no heartbeat for six seconds.
pub(super) fn sample_recording() -> Vec<u8> {
    record_node(Incarnation(2), 1_795_230_000_000)
}

fn record_node(incarnation: Incarnation, wall_ms: u64) -> Vec<u8> {
    let mut now = Timestamp(5_000_000_000);
    let start = Start {
        config: pair_config(),
        fresh_identity: NodeIdentity(1),
        incarnation,
        seed: 3,
        state: None,
        log: Vec::new(),
        boot_note_json: None,
        previous_lease_end: None,
        adopt: false,
        written_ago: None,
        now,
        version: "0.0.1".into(),
    };

    let head = RecordingHead {
        version: "0.0.1".into(),
        node: "a".into(),
        incarnation: start.incarnation,
        inputs_before: 0,
        at: now,
        wall_ms,
        checksum: Checksum::default().value(),
        initial_state: InitialState::Start(Box::new(start.clone())),
    };

    let mut controller = Controller::new(start).expect("no state");
    let mut writer = RecordingWriter::new(Vec::new(), &head).expect("memory");
    let mut pending_inputs = VecDeque::from([Input::CarrierChanged { interface: "eth0".into(), carrier: Carrier::Up }]);
    let mut written_at = now;

    while now < Timestamp(11_000_000_000) {
        let input = pending_inputs.pop_front().unwrap_or(Input::Deadline);
        let mut outputs = Vec::new();
        controller.handle(now, input.clone(), &mut outputs);
        writer.write_input(now, &input, &outputs).expect("memory");
        // Simulate a disk that completes every write immediately.
        pending_inputs.extend(outputs.iter().filter_map(|output| match output {
            hearth_controller::Output::Persist { ticket, .. } => Some(Input::Persisted { ticket: *ticket }),
            _ => None,
        }));
        if now.since(written_at).as_secs() >= 1 {
            writer.flush().expect("memory");
            written_at = now;
        }
        if pending_inputs.is_empty() {
            now = controller.next_deadline().expect("a deadline").0.max(now);
        }
    }

    writer.write_end();
    writer.flush().expect("memory");
    writer.into_inner()
}

/// Returns a copy of the recording without the input with number `omitted`, counted from 1.
fn without_input(bytes: &[u8], omitted: u64) -> Vec<u8> {
    let mut items = RecordingReader::new(bytes).expect("a file header");
    let Some(Ok(Record::Head(head))) = items.next() else { panic!("no head") };
    let mut writer = RecordingWriter::new(Vec::new(), &head).expect("memory");
    let mut number = 0;
    for item in items {
        if let Record::Input { at, bytes, checksum, .. } = item.expect("a complete recording") {
            number += 1;
            if number != omitted {
                writer.write_encoded(at, &bytes, checksum);
            }
        }
    }
    writer.flush().expect("memory");
    writer.into_inner()
}

/// Returns a copy of the recording that contains only its header.
fn header_only(bytes: &[u8]) -> Vec<u8> {
    let Some(Ok(Record::Head(head))) = RecordingReader::new(bytes).expect("a file header").next() else {
        panic!("no head")
    };
    RecordingWriter::new(Vec::new(), &head).expect("memory").into_inner()
}

/// Returns the same records with the first line of an older release.
fn as_other_release(bytes: &[u8]) -> Vec<u8> {
    [b"hearth-recording 1\n", &bytes[MAGIC.len()..]].concat()
}

/// Returns a recording of an older release. It begins with a checkpoint, and has inputs that this release does not know.
pub(super) fn record_unknown_inputs(checkpoint: &serde_json::Value, inputs: &[serde_json::Value]) -> Vec<u8> {
    let Some(Ok(Record::Head(mut head))) = RecordingReader::new(&sample_recording()).expect("a file header").next()
    else {
        panic!("no head")
    };
    head.initial_state = InitialState::checkpoint(minicbor_serde::to_vec(checkpoint).expect("CBOR"));
    let mut writer = RecordingWriter::new(Vec::new(), &head).expect("memory");
    for input in inputs {
        writer.write_encoded(head.at, &minicbor_serde::to_vec(input).expect("CBOR"), [0; 2]);
    }
    writer.flush().expect("memory");
    as_other_release(&writer.into_inner())
}

fn run_replay(dir: &Path, args: &[&str], stdin: &str) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_hearth"));
    command.env_clear().env("TZ", "UTC0").current_dir(dir).arg("replay").args(args);
    let mut child =
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("hearth runs");
    // The process may exit before it has read all of its input.
    let _ = child.stdin.take().expect("a pipe").write_all(stdin.as_bytes());
    child.wait_with_output().expect("hearth ends")
}

#[test]
fn replay_matches_the_golden_output_and_exit_codes() {
    let dir = tempfile::tempdir().unwrap();
    let complete = sample_recording();
    let write = |name: &str, bytes: &[u8]| std::fs::write(dir.path().join(name), bytes).unwrap();
    write("whole.rec", &complete);
    write("cut.rec", &complete[..complete.len() - 3]);
    write("head.rec", &complete[..40]);
    write("dropped.rec", &without_input(&complete, 3));
    write("began.rec", &header_only(&complete));
    write("text", b"keepalive 2\n");
    write("newer.rec", b"hearth-recording 9\nxyz");
    write("older.rec", include_bytes!("replay.0.1.0.rec"));
    std::fs::create_dir(dir.path().join("none")).unwrap();
    std::fs::create_dir(dir.path().join("ring")).unwrap();
    write("ring/00000001.rec", &complete);
    write("ring/00000002.rec", b"hearth-recor");

    let script = "next 2\n\nevent\nback\ndiff\nwhy 10.0.0.9/24/eth0\nuntil 03:00:04\nstate cluster.version\nbogus\nnext 1000\nquit\n";
    let cases: &[(&[&str], &str)] = &[
        (&["whole.rec"], ""),
        (&["whole.rec", "--until", "2"], ""),
        (&["whole.rec", "--until", "03:00:00.100"], ""),
        (&["whole.rec", "--until", "soon"], ""),
        (&["whole.rec", "--until", "99"], ""),
        (&["whole.rec", "--json", "--until", "1"], ""),
        (&["whole.rec", "--compare"], ""),
        (&["whole.rec", "--compare", "--json"], ""),
        (&["dropped.rec", "--compare"], ""),
        (&["dropped.rec", "--until", "1"], ""),
        (&["cut.rec", "--compare"], ""),
        (&["ring", "--compare"], ""),
        (&["head.rec"], ""),
        (&["began.rec", "--compare"], ""),
        (&["text"], ""),
        (&["newer.rec"], ""),
        (&["older.rec", "--until", "08:59:51.600"], ""),
        (&["older.rec", "--until", "08:59:51.590", "--json"], ""),
        (&["older.rec", "--until", "2"], ""),
        (&["older.rec", "--step"], ""),
        (&["older.rec", "--compare"], ""),
        (&["older.rec", "--compare", "--json"], ""),
        (&["none"], ""),
        (&["absent.rec"], ""),
        (&["whole.rec", "--step"], script),
        (
            &["dropped.rec", "--step", "--until", "03:00:00.300"],
            "next 2\nstatus\ndiff 1 2\ngoto 3\ngoto 0\ngoto 99\nback x\n",
        ),
        (&["whole.rec", "--step", "--json"], ""),
    ];

    let mut actual = String::new();
    for (args, stdin) in cases {
        let output = run_replay(dir.path(), args, stdin);
        let _ = writeln!(actual, "$ hearth replay {}", args.join(" "));
        for line in stdin.lines() {
            let _ = writeln!(actual, "< {line}");
        }
        let _ = writeln!(actual, "----\n{}", String::from_utf8_lossy(&output.stdout).trim_end());
        for line in String::from_utf8_lossy(&output.stderr).lines() {
            let _ = writeln!(actual, "! {line}");
        }
        let _ = writeln!(actual, "exit {}\n", output.status.code().expect("no signal"));
    }

    assert!(!actual.contains("hidden-from-everybody"));
    let golden = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/cargo/cli/replay.txt");
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        std::fs::write(&golden, &actual).unwrap();
    }
    let expected = std::fs::read_to_string(&golden).unwrap_or_default();
    assert!(actual == expected, "{actual}\nUPDATE_GOLDEN=1 rewrites {}", golden.display());
}

/// Harm: an operator pastes a listing into a ticket, with the password of a database.
#[test]
fn the_listing_of_another_release_masks_passwords() {
    let hook = |password: &str| json!({ "program": "/bin/page", "args": ["--password", password] });
    let inputs = [
        json!({ "Printed": "denied: hush-of-a-name, hush-of-a-hook, hush-of-a-later-name" }),
        json!({ "Results": { "web::--password=hush-of-a-later-name": "failed" } }),
        json!({ "Reloaded": hook("zq") }),
        json!({ "Payload": b"hush" }),
    ];
    let checkpoint = json!(["db::--password=hush-of-a-name", hook("hush-of-a-hook")]);
    let dir = tempfile::tempdir().unwrap();
    // The recording follows one of this release that ends in the middle of a write.
    let own = sample_recording();
    let bytes = [&own[..own.len() - 3], &record_unknown_inputs(&checkpoint, &inputs)].concat();
    std::fs::write(dir.path().join("old.rec"), bytes).unwrap();

    for args in [&["old.rec"][..], &["old.rec", "--json"]] {
        let output = run_replay(dir.path(), args, "");
        let text = String::from_utf8(output.stdout).unwrap();
        assert!(output.status.success() && output.stderr.is_empty(), "{}", String::from_utf8_lossy(&output.stderr));
        assert!(!text.contains("hush") && !text.contains("zq"), "{text}");
        for kept in ["denied: ***, ***, ***", "web::--password=***", "/bin/page", r#"{"Payload":"(4 omitted)"}"#] {
            assert!(text.contains(kept), "{kept} is missing: {text}");
        }
    }
}

/// Harm: hearthd crashed and was restarted overnight, and the events that led to the crash are no longer visible.
#[test]
fn timeline_includes_earlier_incarnations() {
    const HOUR_MS: u64 = 3_600_000;
    let first_start_ms = 1_795_230_000_000;
    let event = |id: u64, text: &str| {
        let wall_ms = first_start_ms + 2 * HOUR_MS + id;
        json!({ "id": id, "wall_ms": wall_ms, "at_ns": id, "cause": null, "severity": "info", "name": "x",
                            "subject": "a", "text": text })
    };
    let stored_run = |run: &str, start_ms: u64| {
        let lines = [1, 2].map(|id| {
            let mut stored = event(id, "an earlier run");
            (stored["run"], stored["wall_ms"], stored["at_ns"]) =
                (run.into(), (start_ms + id).into(), (10 * id).into());
            format!("{stored}\n")
        });
        lines.concat()
    };
    let reply = |events| json!({ "reply": "timeline", "dropped": 0, "events": events }).to_string();

    let run_timeline = |args: &[&str], script: MockBehavior| {
        let daemon = MockDaemon::start(script);
        let dir = daemon.socket().with_file_name("events");
        std::fs::create_dir(&dir).unwrap();
        // The second incarnation was killed in the middle of a write.
        let stored = stored_run("2", first_start_ms) + &stored_run("7", first_start_ms + HOUR_MS) + r#"{"id":3,"#;
        std::fs::write(dir.join("current.jsonl"), stored).unwrap();

        let mut command = Command::new(env!("CARGO_BIN_EXE_hearth"));
        command.env_clear().env("TZ", "UTC0").env("HEARTH_SOCKET", daemon.socket()).arg("timeline").args(args);
        let output = command.env("HEARTH_RECORDING", dir.with_file_name("recording")).output().unwrap();
        (String::from_utf8_lossy(&output.stdout).into_owned(), output.status.code())
    };
    let live_daemon = || MockBehavior::Replies(vec![reply(vec![event(1, "the present run"), event(2, "goes on")])]);
    let count = |text: &str, needle: &str| text.matches(needle).count();

    let (all, exit) = run_timeline(&[], live_daemon());
    assert_eq!((count(&all, "the present run"), exit), (1, Some(0)), "{all}");
    let (json, _) = run_timeline(&["--json"], live_daemon());
    let starts = json.lines().filter(|line| line.contains("\"id\":1,")).count();
    assert_eq!(starts, 3, "expected three incarnations: {json}");
    assert!(all.find("03:00:0").unwrap() < all.find("04:00:0").unwrap(), "{all}");
    assert!(all.find("04:00:0").unwrap() < all.find("the present run").unwrap(), "{all}");

    assert_eq!(run_timeline(&["--last", "2", "--json"], live_daemon()).0.lines().count(), 2);
    assert_eq!(run_timeline(&["--last", "3", "--json"], live_daemon()).0.lines().count(), 3);
    let (since, _) = run_timeline(&["--since", "2026-11-21T03:30"], live_daemon());
    assert!(!since.contains("03:00:0") && since.contains("04:00:0"), "{since}");

    let (after_death, exit) = run_timeline(&[], MockBehavior::Dead);
    assert_eq!(exit, Some(4));
    assert!(after_death.contains("04:00:0"), "the events of a dead daemon are missing: {after_death}");
}

/// Runs `hearth timeline --json` without a daemon on a state directory, and returns the events and the notes.
fn run_timeline_offline(state: &Path, args: &[&str]) -> (Vec<serde_json::Value>, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_hearth"));
    command.env_clear().env("HEARTH_SOCKET", state.join("none")).env("HEARTH_RECORDING", state.join("recording"));
    let output = command.args(["timeline", "--json"]).args(args).output().unwrap();
    let events =
        String::from_utf8(output.stdout).unwrap().lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    (events, String::from_utf8(output.stderr).unwrap())
}

/// Harm: an operator takes the timeline for complete, although a whole run is missing.
#[test]
fn timeline_notes_a_run_that_has_only_a_recording() {
    let state = tempfile::tempdir().unwrap();
    std::fs::create_dir(state.path().join("recording")).unwrap();
    std::fs::write(state.path().join("recording/00000001.rec"), as_other_release(&sample_recording())).unwrap();

    let (events, notes) = run_timeline_offline(state.path(), &[]);
    assert!(events.is_empty() && notes.contains("no stored events"), "{notes}{events:#?}");
    let (_, notes) = run_timeline_offline(state.path(), &["--since", "2026-11-23T00:00"]);
    assert!(!notes.contains("no stored events"), "{notes}");
}

/// Harm: a later release cannot read the stored events, or reports a run as missing because it also has a recording.
#[test]
fn timeline_shows_stored_events_unchanged() {
    let state = tempfile::tempdir().unwrap();
    ["events", "recording"].iter().for_each(|name| std::fs::create_dir(state.path().join(name)).unwrap());
    let sample =
        &std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/cargo/cli/events-1.jsonl")).unwrap();
    let stored: Vec<serde_json::Value> = sample.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    std::fs::write(state.path().join("events/current.jsonl"), sample).unwrap();
    let incarnation = Incarnation(stored[0]["run"].as_str().unwrap().parse().unwrap());
    std::fs::write(state.path().join("recording/00000001.rec"), record_node(incarnation, 1)).unwrap();

    let (events, notes) = run_timeline_offline(state.path(), &[]);
    assert!(events == stored && !notes.contains("note:"), "{notes}{events:#?}");

    let with_gap: String =
        sample.split_inclusive('\n').enumerate().filter(|(index, _)| *index != 1).map(|(_, line)| line).collect();
    std::fs::write(state.path().join("events/current.jsonl"), with_gap).unwrap();
    assert!(run_timeline_offline(state.path(), &[]).1.contains("could not be stored: 1."));
}
