//! Tests of what the archive of `hearth report` contains and omits, and that `hearth replay` can open it.

use super::daemon::{MockBehavior, MockDaemon, load_reply, replies};
use super::replay::{record_unknown_inputs, sample_recording};
use hearth_controller::Input;
use hearth_recording::{Record, RecordingReader, RecordingWriter};
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

const SECRETS: [&str; 3] = ["key-of-this-cluster", "word-for-the-power-switch", "word-of-the-database"];

fn run_hearth(daemon: &MockDaemon, recordings: &Path, args: &[&str]) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_hearth"));
    command.args(args).env_clear().env("PATH", "/usr/bin:/bin").env("TZ", "UTC0");
    command.env("HEARTH_RECORDING", recordings).env("HEARTH_SOCKET", daemon.socket()).output().expect("hearth runs")
}

fn write_config(dir: &Path) -> PathBuf {
    let directory = dir.join("ha.d");
    std::fs::create_dir(&directory).expect("a directory");
    let [key, power, database] = SECRETS;
    for (name, text) in [
        ("ha.cf", format!("node h1 h2\nbcast eth0\nstonith_host * external/ipmi h2 10.0.0.9 admin {power}\n")),
        ("haresources", format!("h1 10.0.0.50 db::--password={database}\n")),
        ("authkeys", format!("auth 1\n1 sha256 {key}\n")),
    ] {
        std::fs::write(directory.join(name), text).expect("a file");
    }
    directory
}

#[test]
fn report_contains_the_recording_and_no_secrets() {
    let dir = tempfile::tempdir().expect("a directory");
    let directory = write_config(dir.path());
    let recordings = dir.path().join("recording");
    std::fs::create_dir(&recordings).expect("a directory");
    let sample = recordings.join("00000001.rec");
    std::fs::write(&sample, sample_recording()).expect("a recording");
    let sample = sample.to_str().expect("UTF-8");
    let archive = dir.path().join("report.tar");
    let (archive, directory) = (archive.to_str().expect("UTF-8"), directory.to_str().expect("UTF-8"));

    let daemon = MockDaemon::start(MockBehavior::Replies(replies("healthy")));
    let output = run_hearth(&daemon, &recordings, &["report", archive, "--directory", directory]);
    assert_eq!(output.status.code(), Some(0), "{}", String::from_utf8_lossy(&output.stderr));

    let bytes = std::fs::read(archive).expect("an archive");
    let contains = |text: &str| bytes.windows(text.len()).any(|part| part == text.as_bytes());
    for name in ["status.txt", "ha.d/ha.cf", "ha.d/authkeys", "recording/00000001.rec", "versions.txt"] {
        assert!(contains(&format!("hearth-report/{name}")), "{name} is missing");
    }
    for secret in SECRETS {
        assert!(!contains(secret), "{secret} is in the archive");
    }

    let stdout = String::from_utf8_lossy(&output.stdout);
    assert!(stdout.contains(&format!("hearth replay {archive}")), "{stdout}");

    let no_daemon = MockDaemon::start(MockBehavior::Absent);
    let printed = run_hearth(&no_daemon, &recordings, &["report", "-", "--directory", directory]);
    assert!(printed.stdout.windows(5).any(|part| part == b"ustar") && printed.stdout.len().is_multiple_of(512));

    let replayed = run_hearth(&no_daemon, &recordings, &["replay", archive]);
    let original = run_hearth(&no_daemon, &recordings, &["replay", sample]);
    assert!(!original.stdout.is_empty());
    assert_eq!(String::from_utf8_lossy(&replayed.stdout), String::from_utf8_lossy(&original.stdout));

    let again = run_hearth(&no_daemon, &recordings, &["report", archive]);
    assert_eq!(again.status.code(), Some(2), "an existing report was overwritten");

    // Harm: the report suggests a replay to a user who may not read recordings.
    let archive_without_recordings = dir.path().join("without.tar");
    let output = run_hearth(
        &no_daemon,
        &dir.path().join("none"),
        &["report", archive_without_recordings.to_str().expect("UTF-8")],
    );
    let stdout = String::from_utf8_lossy(&output.stdout);
    assert!(stdout.contains("Omitted recordings") && !stdout.contains("hearth replay"), "{stdout}");
}

/// Runs `hearth report` on the files in `dir`, and returns the archive and the summary.
fn run_report(dir: &Path, daemon: MockBehavior) -> (String, String) {
    let args = ["report", "-", "--since", "now", "--directory", dir.to_str().expect("UTF-8")];
    let output = run_hearth(&MockDaemon::start(daemon), &dir.join("recording"), &args);
    let summary = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(output.status.success(), "{summary}");
    (String::from_utf8_lossy(&output.stdout).replace('\0', ""), summary)
}

#[test]
fn secrets_of_all_files_are_masked_in_logs_and_status() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().display();
    let write = |name: &str, bytes: &[u8]| std::fs::write(dir.path().join(name), bytes).expect("a file");
    let ha_cf = format!(
        "\u{feff}node a b # hush-0\rLogfile {path}/log # ours\rstonith fence_x {path}/pdu\renv DB=hush-env-1\r"
    );
    write("ha.cf", &ha_cf.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>());
    // hearthd refuses UTF-16 without a byte order mark, but the password is still a secret.
    write(
        "pdu",
        &"ip = 192.0.2.9\npasswd = \"hush 2\"\n".encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>(),
    );
    write("ldirectord.cf", b"virtual=192.0.2.1:21\n\tpasswd=\"hush-3\"\n");
    write("authkeys", b"<<<<<<< ours\n1 sha1 hush-4\n=======\n1 sha1 hush-5\n>>>>>>> theirs\n");
    write("resources.crm", b"primitive db Db params url=pg://app:hush%2F6@db/\n");
    write("log", b"denied: hush-env-1, hush 2, hush-3, hush-4, hush-5, hush/6, token=hush-7 for app\n");

    let mut status = load_reply("healthy");
    status["status"]["summary"] = "db failed: \"hush 2\" is wrong".into();
    let (archive, summary) = run_report(dir.path(), MockBehavior::Replies(vec![status.to_string()]));
    assert!(!archive.contains("hush"), "{archive}");
    for kept in ["node a b # ***\n", "denied: ***, ***, ***, ***, ***, ***, token=*** for app", r#"\"***\" is wrong"#] {
        assert!(archive.contains(kept), "{kept} is missing: {archive}");
    }
    assert!(summary.contains("Omitted authkeys: this is an unfinished merge"), "{summary}");
}

/// Harm: a secret leaks into the report. A recording stores only the bytes in which an input differs from an earlier
/// one, so searching the raw file would not find the secret.
#[test]
fn a_recording_that_contains_a_secret_is_omitted() {
    let sample = sample_recording();
    let Some(Ok(Record::Head(head))) = RecordingReader::new(&sample).expect("a recording").next() else {
        panic!("no head")
    };

    let input_with_text = |text: &str| Input::Shutdown { by: text.into() };
    let fragment = |number, bytes: &[u8]| {
        let (from, to, incarnation) = (head.node.clone(), head.node.clone(), head.incarnation);
        let segment = serde_json::json!({"from": from, "incarnation": incarnation, "to": to, "to_incarnation": incarnation,
            "number": number, "acknowledged": 0, "last": number == 2, "bytes": bytes, "session": 0, "ask": false});
        let packet = serde_json::json!({"link": 0, "message": {"Segment": segment}, "size": 0, "received_at": 0});
        serde_json::from_value::<Input>(serde_json::json!({"Packet": packet})).expect("a packet")
    };

    for (inputs, is_kept) in [
        (vec![input_with_text("saw another-word")], true),
        (vec![input_with_text("saw hush-KEY-of-ours"), input_with_text("saw hush-key-of-ours")], false),
        (vec![fragment(2, b"-of-ours"), fragment(1, b"\x70hush-key")], false),
        (vec![fragment(1, b"\x6fpassw"), fragment(2, b"ord=former")], false),
    ] {
        let dir = tempfile::tempdir().expect("a directory");
        std::fs::write(dir.path().join("authkeys"), "auth 1\n1 sha256 hush-key-of-ours\n").expect("a file");
        let mut writer = RecordingWriter::new(Vec::new(), &head).expect("a head");
        inputs.iter().for_each(|input| writer.write_input(head.at, input, &[]).expect("an input"));
        writer.flush().expect("a block");
        // An incomplete block cannot be decoded, and so cannot be checked.
        let bytes = [&writer.into_inner()[..], b"\xff\0\0\0crc!unchecked"].concat();
        std::fs::create_dir(dir.path().join("recording")).expect("a directory");
        std::fs::write(dir.path().join("recording/00000001.rec"), bytes).expect("a file");

        let (archive, summary) = run_report(dir.path(), MockBehavior::Absent);
        assert_eq!(archive.contains("00000001.rec"), is_kept, "{inputs:?}: {summary}");
        assert_eq!(summary.contains("Omitted recording/00000001.rec"), !is_kept, "{summary}");
        assert!(!archive.contains("unchecked"));
    }
}

/// Harm: the report of a failed upgrade lacks the runs before it, or reveals a password that only those runs knew.
#[test]
fn recordings_of_other_releases_are_included_unless_they_contain_a_secret() {
    let hook = serde_json::json!({ "program": "/bin/page", "args": ["--password", "hush-of-a-hook"] });
    let older = include_bytes!("replay.0.1.0.rec").to_vec();
    let dir = tempfile::tempdir().expect("a directory");
    std::fs::create_dir(dir.path().join("recording")).expect("a directory");
    for (number, bytes) in (1..).zip([record_unknown_inputs(&hook, &[]), older, sample_recording()]) {
        std::fs::write(dir.path().join(format!("recording/0000000{number}.rec")), bytes).expect("a file");
    }

    let (archive, summary) = run_report(dir.path(), MockBehavior::Absent);
    assert!(archive.contains("00000002.rec") && archive.contains("00000003.rec"), "{summary}");
    assert!(
        summary.contains("Omitted recording/00000001.rec: it contains a key") && !archive.contains("hush"),
        "{summary}"
    );
}
