//! Runs the golden tests in cases/.

use super::daemon::{MockDaemon, Script, replies};
use std::fmt::Write as _;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

/// One command of a case file, with its expected output.
struct Block {
    /// The lines before the `----` separator: the command and the daemon's replies.
    head: Vec<String>,
    /// The expected output, which follows the separator.
    golden: String,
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
        let (description, blocks) = parse(&text);
        let mut updated = description;
        for block in &blocks {
            commands += 1;
            let actual = run_block(&block.head);
            if actual != block.golden && !update {
                let name = file.file_name().unwrap().display();
                let _ = writeln!(mismatches, "{name}: {}\nexpected:\n{}actual:\n{actual}", block.head[0], block.golden);
            }
            let _ = write!(updated, "\n{}\n----\n{actual}", block.head.join("\n"));
        }
        if update {
            std::fs::write(&file, updated).unwrap();
        }
    }

    println!("{commands} commands");
    assert!(mismatches.is_empty(), "{mismatches}\nUPDATE_GOLDEN=1 rewrites the cases");
}

fn parse(text: &str) -> (String, Vec<Block>) {
    let mut description = String::new();
    let mut blocks: Vec<Block> = Vec::new();
    let mut in_golden = false;
    for line in text.lines() {
        if line.starts_with("$ ") {
            blocks.push(Block { head: vec![line.to_owned()], golden: String::new() });
            in_golden = false;
        } else if let Some(block) = blocks.last_mut() {
            match (in_golden, line) {
                (false, "----") => in_golden = true,
                (_, "") => {}
                (false, line) => block.head.push(line.to_owned()),
                (true, line) => {
                    let _ = writeln!(block.golden, "{line}");
                }
            }
        } else if !line.is_empty() {
            let _ = writeln!(description, "{line}");
        }
    }
    (description, blocks)
}

/// Runs the command of a block, and returns the text that belongs below its separator.
fn run_block(head: &[String]) -> String {
    let mut responses = Vec::new();
    let mut script = Script::Absent;
    for line in &head[1..] {
        match line.strip_prefix("< ").unwrap_or_else(|| panic!("invalid line in a case file: `{line}`")) {
            "(absent)" => script = Script::Absent,
            "(dead)" => script = Script::Dead,
            "(closes)" => script = Script::Closes,
            name => {
                responses.extend(replies(name));
                script = Script::Replies(responses.clone());
            }
        }
    }

    let daemon = MockDaemon::start(script);
    let socket = daemon.socket();
    let dir = socket.parent().unwrap().to_string_lossy().into_owned();

    let mut words = head[0]["$ ".len()..].split_whitespace().peekable();
    let mut command = Command::new(env!("CARGO_BIN_EXE_hearth"));
    // A zone without a name needs no zone files.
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
