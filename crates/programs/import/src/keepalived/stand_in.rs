//! The stand-in for keepalived. Many scripts stop or kill keepalived to give up an address. For them, a process of that
//! name runs in keepalived's unit, and every group needs that process.

use crate::{FileSource, OutputFile};
use std::path::{Path, PathBuf};

pub(super) const EXPLANATION: &str = "it seems to stop or query keepalived, so the groups need a stand-in process in \
    keepalived's unit. `hearth migrate` installs it. After a plain import, install keepalived/stand-in.conf as \
    /etc/systemd/system/keepalived.service on each node, and enable that unit";

const UNIT: &str = "\
# keepalived.service, or a drop-in for it. It replaces keepalived with a process that only waits to be stopped.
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
ExecStop=
ExecStop=-/bin/sh /etc/ha.d/keepalived/stand-in stop
ExecStopPost=/bin/rm -f /run/keepalived.pid

[Install]
# Purging keepalived's package removes the first link.
WantedBy=multi-user.target default.target
";

/// The most scripts that are searched for one command.
const MAX_SEARCHED_SCRIPTS: usize = 20;
const INTERPRETERS: [&str; 7] = ["sh", "bash", "dash", "python", "python2", "python3", "perl"];
/// The programs and functions with which a script controls or finds a daemon.
const CONTROL_WORDS: &str = "systemctl service invoke-rc.d rc-service start-stop-daemon supervisorctl monit docker podman kill \
    killall killproc pkill pgrep pidof ps grep egrep awk";
/// The commands whose arguments are a message. So are those of any command with `log` in its name.
const MESSAGE_COMMANDS: &str = "echo printf print mail mailx wall";

/// Returns the unit and the program of the stand-in.
pub(super) fn files() -> [OutputFile; 2] {
    [
        OutputFile::new("keepalived/stand-in.conf", UNIT.to_owned(), 0o644),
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

/// Splits a line of shell into simple commands, without its comment. A command substitution is a command of its own, even
/// between double quotes.
fn split_commands(line: &str) -> Vec<String> {
    let (mut commands, mut command, mut quote) = (Vec::new(), String::new(), None);
    // The commands that a substitution has interrupted, each with its open quote and the character that resumes it.
    let mut interrupted: Vec<(String, Option<char>, char)> = Vec::new();
    for ch in line.chars() {
        let opens = ch == '`' || (ch == '(' && command.ends_with('$'));
        if let Some((outer, outer_quote, _)) = interrupted.pop_if(|(.., end)| *end == ch && quote.is_none()) {
            commands.push(std::mem::replace(&mut command, outer));
            quote = outer_quote;
        } else if opens && quote != Some('\'') {
            interrupted.push((std::mem::take(&mut command), quote.take(), if ch == '`' { ch } else { ')' }));
        } else if quote.is_none() && ch == '#' && command.chars().next_back().is_none_or(char::is_whitespace) {
            break;
        } else if quote.is_none() && (";|&)".contains(ch) || (ch == '{' && !command.ends_with('$'))) {
            commands.push(std::mem::take(&mut command));
        } else {
            let is_quote = "\"'".contains(ch) && !command.ends_with('\\');
            quote = if quote == Some(ch) && is_quote { None } else { quote.or(is_quote.then_some(ch)) };
            command.push(ch);
        }
    }
    commands.into_iter().chain([command]).chain(interrupted.into_iter().map(|(outer, ..)| outer)).collect()
}

/// Returns true if a script names keepalived's process, unit or pid file, other than in a comment, a message or a sentence.
fn mentions_daemon(script: &str) -> bool {
    let is_listed = |list: &str, word: &str| list.split(' ').any(|listed| Some(listed) == word.rsplit('/').next());
    script.lines().flat_map(split_commands).any(|command| {
        // Brackets are dropped for the sake of `grep [k]eepalived`.
        let command = command.replace(['[', ']'], "");
        let words: Vec<&str> = words(&command).skip_while(|word| ["if", "then", "else", "do"].contains(word)).collect();
        let program = words.first().and_then(|first| first.rsplit('/').next()).unwrap_or_default().to_lowercase();
        let is_message = is_listed(MESSAGE_COMMANDS, &program) || program.contains("log");
        // `NAME=keepalived` and `halt_unit keepalived` are too short for a sentence.
        let is_short =
            words.len() <= 3 && !command.split(['"', '\'']).skip(1).step_by(2).any(|text| text.contains(' '));
        let is_control = is_short || words.iter().any(|word| is_listed(CONTROL_WORDS, word));

        let is_daemon =
            |word: &&str| match word.rsplit_once('/').map_or(("", *word), |(directory, name)| (directory, name)) {
                (_, "keepalived.pid") => true,
                ("", "keepalived" | "keepalived.service") => is_control,
                (directory, "keepalived") => directory.ends_with("bin") || directory.ends_with("init.d"),
                _ => false,
            };
        !is_message && words.iter().any(is_daemon)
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
            r#"echo "$(date) giving up" >>log && systemctl stop keepalived"#,
            r#"logger "pid: $(pidof keepalived)""#,
            r#"os.system("systemctl stop keepalived")"#,
            r#"subprocess.run(["pkill", "keepalived"])"#,
            "case $1 in down) halt_unit keepalived ;; esac",
            "(sleep 1; killall keepalived) &",
        ] {
            assert!(mentions_daemon(script), "{script}");
        }
        for script in [
            "# systemctl stop keepalived",
            "exit 1 # keepalived will stop",
            "if x; then logger -t keepalived stopping; fi",
            r#"echo "$(date +%T) [keepalived] is master; run systemctl stop keepalived to move" >>"$LOG""#,
            "echo `date` keepalived is now backup >>/var/log/state",
            r#"subject="keepalived on $HOST has changed its state""#,
            r#"write_log keepalived "$1""#,
            r#"notify_team "keepalived: $1""#,
            r#"print("keepalived (vrrp) is master")"#,
            "MASTER) /usr/bin/logger -t keepalived master ;;",
            "The keepalived of this host is the master now",
            "cd /etc/keepalived; date >> /var/log/keepalived.log",
        ] {
            assert!(!mentions_daemon(script), "{script}");
        }
    }
}
