//! The stand-in for keepalived. Many scripts stop or kill keepalived to give up an address. For them, a process of that
//! name runs in keepalived's unit, and every group needs that process.

use crate::{FileSource, OutputFile};
use std::path::{Path, PathBuf};

/// The check that every group needs. It also passes while the real keepalived is running.
pub(super) const CHECK: &str = "needs::process:keepalived";
/// The shell function with which generated scripts test the stand-in. Its pattern does not match the name itself.
pub(super) const IS_STOPPED_FUNCTION: &str =
    "is_stand_in_stopped() {\n\tpgrep -x '[k]eepalived' >/dev/null\n\t[ $? = 1 ]\n}\n";
pub(super) const EXPLANATION: &str = "it seems to stop or query keepalived, so the groups need a stand-in process in \
    keepalived's unit. `hearth migrate` installs it. After a plain import, copy keepalived/stand-in.conf to \
    /etc/systemd/system/keepalived.service.d on each node, and enable that unit";

const DROP_IN: &str = "\
# A drop-in for keepalived.service. It replaces keepalived with a process that only waits to be stopped.
[Unit]
Description=Stand-in for keepalived, which the groups of Hearth need
ConditionFileNotEmpty=
Before=hearthd.service

[Service]
Type=simple
PIDFile=
KillMode=control-group
ExecStartPre=
ExecStart=
ExecStart=/bin/sh /etc/ha.d/keepalived/stand-in
ExecReload=
ExecReload=/bin/true
ExecStopPost=/bin/rm -f /run/keepalived.pid
";

/// The most scripts that are searched for one command.
const MAX_SEARCHED_SCRIPTS: usize = 20;
const INTERPRETERS: [&str; 7] = ["sh", "bash", "dash", "python", "python2", "python3", "perl"];

/// Returns the drop-in and the program of the stand-in.
pub(super) fn files() -> [OutputFile; 2] {
    [
        OutputFile::new("keepalived/stand-in.conf", DROP_IN.to_owned(), 0o644),
        OutputFile::new("keepalived/stand-in", include_str!("stand-in.sh").to_owned(), 0o755),
    ]
}

/// Returns true if a command refers to the keepalived daemon, or a script that the command runs does so. Scripts that
/// call others are followed if the names of those end in `.sh` or `.py`.
pub(super) fn is_needed_by(command: &[String], files: &mut dyn FileSource) -> bool {
    let Some(program) = command.first() else { return false };
    let is_interpreter = INTERPRETERS.contains(&program.rsplit('/').next().unwrap_or(program));
    let arguments = command[1..].iter().filter(|argument| is_interpreter && argument.starts_with('/'));
    let mut paths: Vec<PathBuf> = arguments.map(PathBuf::from).collect();
    paths.extend(["/usr/local/sbin", "/usr/local/bin"].map(|directory| Path::new(directory).join(program)));
    paths.dedup();

    let (mut text, mut directory) = (command.join(" "), PathBuf::from("/"));
    for index in 0..MAX_SEARCHED_SCRIPTS {
        if mentions_daemon(&text) {
            return true;
        }
        for name in
            words(&text).filter(|word| Path::new(word).extension().is_some_and(|end| end == "sh" || end == "py"))
        {
            // A name that follows a variable is probably beside the calling script.
            for path in [directory.join(name), directory.join(Path::new(name).file_name().unwrap_or_default())] {
                if !paths.contains(&path) && paths.len() < MAX_SEARCHED_SCRIPTS {
                    paths.push(path);
                }
            }
        }

        let Some(path) = paths.get(index) else { break };
        text = files.read(path).ok().filter(|text| !text.contains('\0')).unwrap_or_default();
        path.parent().unwrap_or(path).clone_into(&mut directory);
    }
    false
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|ch: char| !ch.is_alphanumeric() && !"/._-".contains(ch)).filter(|word| !word.is_empty())
}

/// Returns true if a script names keepalived's process, unit or pid file, other than in a comment or a message.
fn mentions_daemon(script: &str) -> bool {
    let lines = script.lines().filter(|line| !line.trim_start().starts_with('#'));
    lines.flat_map(|line| line.split([';', '|', '&', '`', '(', '{'])).any(|command| {
        // Brackets are dropped for the sake of `grep [k]eepalived`.
        let command = command.split(" #").next().unwrap_or(command).replace(['[', ']'], "");
        let mut words = words(&command).skip_while(|word| ["then", "else", "do"].contains(word)).peekable();
        let is_message = words.peek().is_some_and(|first| ["echo", "printf", "logger", "log", "mail"].contains(first));
        let is_daemon = |word: &str| {
            let is_directory = word.starts_with('/') && !["bin/", "init.d/"].iter().any(|part| word.contains(part));
            match word.rsplit('/').next() {
                Some("keepalived") => !is_directory,
                name => matches!(name, Some("keepalived.service" | "keepalived.pid")),
            }
        };
        !is_message && words.any(is_daemon)
    })
}

#[cfg(test)]
mod tests {
    use super::mentions_daemon;

    #[test]
    fn commands_count_but_messages_and_directories_do_not() {
        for script in [
            "echo down; /etc/init.d/keepalived stop",
            "UNIT=keepalived.service",
            "kill $(cat /var/run/keepalived.pid)",
            "ps ax | grep '[k]eepalived' | xargs kill",
            "if ! up; then pkill keepalived; fi",
        ] {
            assert!(mentions_daemon(script), "{script}");
        }
        for script in [
            "# systemctl stop keepalived",
            "exit 1 # keepalived will stop",
            "if x; then logger -t keepalived stopping; fi",
            "cd /etc/keepalived; date >> /var/log/keepalived.log",
        ] {
            assert!(!mentions_daemon(script), "{script}");
        }
    }
}
