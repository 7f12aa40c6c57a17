//! Runs the golden tests in cases/.

use super::daemon::{MockBehavior, MockDaemon, replies};
use std::fmt::Write as _;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

/// One command of a case file, with its expected output.
struct GoldenCase {
    /// The lines before the `----` separator: the command and the daemon's replies.
    input_lines: Vec<String>,
    /// The expected output, which follows the separator.
    expected_output: String,
}

#[test]
fn commands_match_the_golden_output_and_exit_code() {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/cargo/cli/cases");
    let update = std::env::var_os("UPDATE_GOLDEN").is_some();
    let mut files: Vec<_> = std::fs::read_dir(&dir).unwrap().map(|entry| entry.unwrap().path()).collect();
    files.sort();
    assert!(!files.is_empty());

    let mut mismatches = String::new();
    let mut commands = 0;
    for file in files {
        let text = std::fs::read_to_string(&file).unwrap();
        let (description, blocks) = parse_case_file(&text);
        let mut updated = description;
        for block in &blocks {
            commands += 1;
            let actual = run_block(&block.input_lines);
            if actual != block.expected_output && !update {
                let name = file.file_name().unwrap().display();
                let _ = writeln!(
                    mismatches,
                    "{name}: {}\nexpected:\n{}actual:\n{actual}",
                    block.input_lines[0], block.expected_output
                );
            }
            let _ = write!(updated, "\n{}\n----\n{actual}", block.input_lines.join("\n"));
        }
        if update {
            std::fs::write(&file, updated).unwrap();
        }
    }

    println!("{commands} commands");
    assert!(mismatches.is_empty(), "{mismatches}\nUPDATE_GOLDEN=1 rewrites the cases");
}

fn parse_case_file(text: &str) -> (String, Vec<GoldenCase>) {
    let mut description = String::new();
    let mut blocks: Vec<GoldenCase> = Vec::new();
    let mut in_golden = false;
    for line in text.lines() {
        if line.starts_with("$ ") {
            blocks.push(GoldenCase { input_lines: vec![line.to_owned()], expected_output: String::new() });
            in_golden = false;
        } else if let Some(block) = blocks.last_mut() {
            match (in_golden, line) {
                (false, "----") => in_golden = true,
                (_, "") => {}
                (false, line) => block.input_lines.push(line.to_owned()),
                (true, line) => {
                    let _ = writeln!(block.expected_output, "{line}");
                }
            }
        } else if !line.is_empty() {
            let _ = writeln!(description, "{line}");
        }
    }
    (description, blocks)
}

/// Runs the command of a block, and returns the text that belongs below its separator.
fn run_block(input_lines: &[String]) -> String {
    let mut responses = Vec::new();
    let mut script = MockBehavior::Absent;
    for line in &input_lines[1..] {
        match line.strip_prefix("< ").unwrap_or_else(|| panic!("invalid line in a case file: `{line}`")) {
            "(absent)" => script = MockBehavior::Absent,
            "(dead)" => script = MockBehavior::Dead,
            "(closes)" => script = MockBehavior::Closes,
            name => {
                responses.extend(replies(name));
                script = MockBehavior::Replies(responses.clone());
            }
        }
    }

    let daemon = MockDaemon::start(script);
    let socket = daemon.socket();
    let dir = socket.parent().unwrap().to_string_lossy().into_owned();

    let mut words = input_lines[0]["$ ".len()..].split_whitespace().peekable();
    let mut command = Command::new(env!("CARGO_BIN_EXE_hearth"));
    // `UTC0` is a POSIX time zone specification, so the test does not need the time zone database.
    command.env_clear().env("TZ", "UTC0").env("HEARTH_SOCKET", &socket);
    while let Some((name, value)) = words.peek().and_then(|word| word.split_once('=')) {
        command.env(name, value);
        words.next();
    }
    command.arg0(words.next().expect("a command"));
    command.args(words.map(|word| word.replace("'", "").replace('~', " ")));
    command.current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/cargo/cli"));

    let output = command.output().expect("hearth runs");
    let requests = daemon.requests();

    let mut text = String::new();
    for request in requests {
        let _ = writeln!(text, "> {request}");
    }
    for (prefix, bytes) in [('|', output.stdout), ('!', output.stderr)] {
        let stream_text = String::from_utf8(bytes).expect("UTF-8").replace(&dir, "/run/hearth");
        let stream_text = stream_text.replace(env!("HEARTH_BUILD_VERSION"), env!("CARGO_PKG_VERSION"));
        for line in stream_text.lines() {
            let _ = writeln!(text, "{}", format!("{prefix} {line}").trim_end());
        }
    }
    let _ = writeln!(text, "exit {}", output.status.code().expect("an exit code, not a signal"));
    text
}
