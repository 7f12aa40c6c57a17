//! `hearth replay` on recordings that are made here: what it prints, and how it ends.

use super::daemon::{Daemon, Script};
use hearth_config::{Config, Environment, InterfaceFacts, Sources};
use hearth_controller::{Carrier, Controller, Input, Start};
use hearth_recording::{Begin, Check, Head, Item, Reader, Writer};
use hearth_types::{AgentClass, Incarnation, NodeIdentity, Timestamp};
use std::collections::VecDeque;
use std::fmt::Write as _;
use std::io::Write as _;
use std::net::IpAddr;
use std::path::Path;
use std::process::{Command, Output, Stdio};

struct Machine;

impl Environment for Machine {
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
    fn not_a_program(&self, _: &str) -> Option<String> {
        Some("does not exist".into())
    }

    fn fence_program(&self, _: &str) -> Option<String> {
        None
    }
    fn text(&self, _: &str) -> Result<String, String> {
        Err("no such file".into())
    }
    fn is_local_address(&self, _: IpAddr) -> bool {
        false
    }
}

fn config() -> Config {
    let sources = Sources {
        ha_cf: Some("keepalive 500ms\ndeadtime 2\ninitdead 4\nbcast eth0\nnode a b\n".into()),
        haresources: Some("a 10.0.0.9/24/eth0\n".into()),
        authkeys: Some("auth 1\n1 sha256 hidden-from-everybody\n".into()),
        authkeys_mode: Some(0o600),
        ..Sources::default()
    };
    hearth_config::parse(&sources, &Machine).config.expect("good files")
}

/// A node that starts and hears nobody for six seconds.
fn recording() -> Vec<u8> {
    recorded(Incarnation(2), 1_795_230_000_000)
}

fn recorded(incarnation: Incarnation, wall_ms: u64) -> Vec<u8> {
    let mut now = Timestamp(5_000_000_000);
    let start = Start {
        config: config(),
        fresh_identity: NodeIdentity(1),
        incarnation,
        seed: 3,
        state: None,
        log: Vec::new(),
        volatile: None,
        volatile_lease: None,
        adopt: false,
        written_ago: None,
        now,
        version: "0.0.1".into(),
    };
    let head = Head {
        version: "0.0.1".into(),
        node: "a".into(),
        incarnation: start.incarnation,
        inputs_before: 0,
        at: now,
        wall_ms,
        check: Check::default().number(),
        begin: Begin::Start(Box::new(start.clone())),
    };
    let mut controller = Controller::new(start).expect("no state");
    let mut writer = Writer::begin(Vec::new(), &head).expect("memory");
    let mut next = VecDeque::from([Input::CarrierChanged { interface: "eth0".into(), carrier: Carrier::Up }]);
    let mut written_at = now;
    while now < Timestamp(11_000_000_000) {
        let input = next.pop_front().unwrap_or(Input::Deadline);
        let mut outputs = Vec::new();
        controller.handle(now, input.clone(), &mut outputs);
        writer.input(now, &input, &outputs).expect("memory");
        // A disk that takes everything at once.
        next.extend(outputs.iter().filter_map(|output| match output {
            hearth_controller::Output::Persist { ticket, .. } => Some(Input::Persisted { ticket: *ticket }),
            _ => None,
        }));
        if now.since(written_at).as_secs() >= 1 {
            writer.flush().expect("memory");
            written_at = now;
        }
        if next.is_empty() {
            now = controller.next_deadline().expect("a deadline").0.max(now);
        }
    }
    writer.end();
    writer.flush().expect("memory");
    writer.into_inner()
}

/// The recording without one of its inputs.
fn without(bytes: &[u8], lost: u64) -> Vec<u8> {
    let mut items = Reader::new(bytes).expect("a beginning");
    let Some(Ok(Item::Head(head))) = items.next() else { panic!("no head") };
    let mut writer = Writer::begin(Vec::new(), &head).expect("memory");
    let mut number = 0;
    for item in items {
        if let Item::Input { at, bytes, check, .. } = item.expect("a whole recording") {
            number += 1;
            if number != lost {
                writer.copy(at, &bytes, check);
            }
        }
    }
    writer.flush().expect("memory");
    writer.into_inner()
}

/// Only what it begins with.
fn began(bytes: &[u8]) -> Vec<u8> {
    let Some(Ok(Item::Head(head))) = Reader::new(bytes).expect("a beginning").next() else { panic!("no head") };
    Writer::begin(Vec::new(), &head).expect("memory").into_inner()
}

fn hearth(folder: &Path, words: &[&str], stdin: &str) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_hearth"));
    command.env_clear().env("TZ", "UTC0").current_dir(folder).arg("replay").args(words);
    let mut child =
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("hearth runs");
    // It may end before it has read everything.
    let _ = child.stdin.take().expect("a pipe").write_all(stdin.as_bytes());
    child.wait_with_output().expect("hearth ends")
}

#[test]
fn replay_prints_and_exits_as_the_page_says() {
    let folder = tempfile::tempdir().unwrap();
    let whole = recording();
    let write = |name: &str, bytes: &[u8]| std::fs::write(folder.path().join(name), bytes).unwrap();
    write("whole.rec", &whole);
    write("cut.rec", &whole[..whole.len() - 3]);
    write("head.rec", &whole[..40]);
    write("dropped.rec", &without(&whole, 3));
    write("began.rec", &began(&whole));
    write("text", b"keepalive 2\n");
    write("newer.rec", b"hearth-recording 2\nxyz");
    std::fs::create_dir(folder.path().join("none")).unwrap();
    std::fs::create_dir(folder.path().join("ring")).unwrap();
    write("ring/00000001.rec", &whole);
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
    for (words, stdin) in cases {
        let output = hearth(folder.path(), words, stdin);
        let _ = writeln!(actual, "$ hearth replay {}", words.join(" "));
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

/// Harm: hearthd died at night and was started again, and nobody sees any more what led to that.
#[test]
fn a_timeline_reaches_back_beyond_the_last_start() {
    const HOUR: u64 = 3_600_000;
    let first = 1_795_230_000_000;
    let event = |id: u64, text: &str| {
        let wall_ms = first + 2 * HOUR + id;
        serde_json::json!({ "id": id, "wall_ms": wall_ms, "at_ns": id, "cause": null, "severity": "info", "name": "x",
                            "subject": "a", "text": text })
    };
    let reply = |events| serde_json::json!({ "reply": "timeline", "dropped": 0, "events": events }).to_string();
    let asked = |words: &[&str], script: Script| {
        let daemon = Daemon::start(script);
        let folder = daemon.socket().with_file_name("recording");
        std::fs::create_dir(&folder).unwrap();
        // The second run was killed in the middle of a write.
        let second = recorded(Incarnation(7), first + HOUR);
        std::fs::write(folder.join("00000001.rec"), recorded(Incarnation(2), first)).unwrap();
        std::fs::write(folder.join("00000002.rec"), &second[..second.len() - 3]).unwrap();
        let mut command = Command::new(env!("CARGO_BIN_EXE_hearth"));
        command.env_clear().env("TZ", "UTC0").env("HEARTH_SOCKET", daemon.socket()).arg("timeline").args(words);
        let output = command.env("HEARTH_RECORDING", &folder).output().unwrap();
        (String::from_utf8_lossy(&output.stdout).into_owned(), output.status.code())
    };
    let now = || Script::Answers(vec![reply(vec![event(1, "the present run"), event(2, "goes on")])]);
    let count = |text: &str, of: &str| text.matches(of).count();

    let (all, exit) = asked(&[], now());
    assert_eq!((count(&all, "the present run"), exit), (1, Some(0)), "{all}");
    let (whole, _) = asked(&["--json"], now());
    let starts = whole.lines().filter(|line| line.contains("\"id\":1,")).count();
    assert_eq!(starts, 3, "three runs: {whole}");
    assert!(all.find("03:00:0").unwrap() < all.find("04:00:0").unwrap(), "{all}");
    assert!(all.find("04:00:0").unwrap() < all.find("the present run").unwrap(), "{all}");

    assert_eq!(asked(&["--last", "2", "--json"], now()).0.lines().count(), 2);
    assert_eq!(asked(&["--last", "3", "--json"], now()).0.lines().count(), 3);
    let (since, _) = asked(&["--since", "2026-11-21T03:30"], now());
    assert!(!since.contains("03:00:0") && since.contains("04:00:0"), "{since}");

    let (gone, exit) = asked(&[], Script::Dead);
    assert_eq!(exit, Some(4));
    assert!(gone.contains("04:00:0"), "what a dead daemon saw: {gone}");
}

/// Runs `hearth timeline --json` without a daemon on a state directory, and returns the events and the notes.
fn timeline_of(state: &Path) -> (Vec<serde_json::Value>, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_hearth"));
    command.env_clear().env("HEARTH_SOCKET", state.join("none")).env("HEARTH_RECORDING", state.join("recording"));
    let output = command.args(["timeline", "--json"]).output().unwrap();
    let events =
        String::from_utf8(output.stdout).unwrap().lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    (events, String::from_utf8(output.stderr).unwrap())
}

/// Harm: newer code replays an older recording, and the timeline warns of a disk that was healthy.
#[test]
fn a_timeline_invents_nothing_where_a_recording_does_not_match() {
    let state = tempfile::tempdir().unwrap();
    std::fs::create_dir(state.path().join("recording")).unwrap();
    let of = |bytes: &[u8]| {
        std::fs::write(state.path().join("recording/00000001.rec"), bytes).unwrap();
        timeline_of(state.path())
    };
    let (whole, _) = of(&recording());
    let items = Vec::from_iter(Reader::new(&recording()).unwrap().flatten());
    let is_write =
        |item: &Item| matches!(item, Item::Input { input, .. } if matches!(**input, Input::Persisted { .. }));
    let first_write = items.iter().position(is_write).unwrap();
    let (events, notes) = of(&without(&recording(), first_write as u64));
    assert!(events.len() < whole.len() && whole.starts_with(&events), "{events:#?}");
    assert!(notes.contains("cannot be exact"), "{notes}");
}

/// Harm: a later release cannot read the stored events, or shows a run twice because it also has a recording.
#[test]
fn stored_events_are_shown_as_they_were_stored() {
    let state = tempfile::tempdir().unwrap();
    ["events", "recording"].iter().for_each(|name| std::fs::create_dir(state.path().join(name)).unwrap());
    let sample =
        &std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/cargo/stored/events-1.jsonl")).unwrap();
    let stored: Vec<serde_json::Value> = sample.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    std::fs::write(state.path().join("events/current.jsonl"), sample).unwrap();
    let run = Incarnation(stored[0]["run"].as_str().unwrap().parse().unwrap());
    std::fs::write(state.path().join("recording/00000001.rec"), recorded(run, 1)).unwrap();
    let (events, notes) = timeline_of(state.path());
    assert!(events == stored && !notes.contains("note:"), "{notes}{events:#?}");
    let holed: String =
        sample.split_inclusive('\n').enumerate().filter(|(at, _)| *at != 1).map(|(_, line)| line).collect();
    std::fs::write(state.path().join("events/current.jsonl"), holed).unwrap();
    assert!(timeline_of(state.path()).1.contains("could not be stored: 1."));
}
