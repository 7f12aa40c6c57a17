//! Reads the source of a shell script to find out whether calling its status action can be of any use.
//!
//! Heartbeat called `status` only before a start, so many scripts treat it as a start or a stop. Calling such a script
//! to find that out already restarts or stops the service. The analysis is conservative: a script that it does not
//! understand may have a status.

use super::CallingConvention;
use std::fs::File;
use std::io::Read;
use std::path::Path;

/// The size of the largest script that is analysed.
const MAX_SOURCE_BYTES: u64 = 64 * 1024;
const SHELLS: [&str; 6] = ["sh", "bash", "dash", "ash", "ksh", "zsh"];
/// Words that may precede a command.
const KEYWORDS: [&str; 9] = ["if", "then", "elif", "else", "while", "until", "do", "!", "{"];
/// Commands that compare or log their arguments, and pass them to no other program.
const PASSIVE_COMMANDS: [&str; 9] = ["case", "[", "[[", "test", "echo", "printf", "logger", "ha_log", "for"];
/// Commands whose result does not depend on the service.
const CONSTANT_COMMANDS: [&str; 6] = ["echo", "printf", "exit", ":", "true", "false"];
/// Parts of the names of included files that hold settings or helper functions, and handle no action.
const PASSIVE_INCLUDES: [&str; 6] = ["shellfuncs", "HA_FUNCS", "/etc/default/", "/etc/sysconfig/", ".conf", "profile"];

/// Parts of the names of the libraries through which an init script passes its action to systemd.
const SYSTEMD_LIBRARIES: [&str; 3] = ["lsb/init-functions", "init.d/functions", "rc.status"];
const PROGRAM_DIRS: [&str; 6] = ["/usr/local/sbin", "/usr/local/bin", "/usr/sbin", "/usr/bin", "/sbin", "/bin"];

/// The actions that a script can distinguish.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ActionSupport {
    /// The script does the same for every action.
    None,
    /// The script has no status action, or one with a constant result.
    StartAndStop,
    /// The script may have a status action that reports the state of the service.
    Status,
}

/// The result of reading a script.
#[derive(Clone, Copy, Debug)]
pub struct ScriptSource {
    /// The actions that the script can distinguish.
    pub actions: ActionSupport,
    /// True if the script itself contains a text that reports "running". Its status may then be silent for a stopped service.
    pub(super) prints_running: bool,
    /// True for an init script that leaves its actions to systemd, if that is running.
    pub(super) redirects_to_systemd: bool,
}

impl ScriptSource {
    /// Analyses the script at `path`, whose action follows `argument_count` other arguments.
    pub fn read(path: &Path, convention: CallingConvention, argument_count: usize) -> ScriptSource {
        let mut bytes = Vec::new();
        let is_complete = convention != CallingConvention::Ocf
            && File::open(path)
                .and_then(|file| file.take(MAX_SOURCE_BYTES).read_to_end(&mut bytes))
                .is_ok_and(|size| (size as u64) < MAX_SOURCE_BYTES);
        let text = String::from_utf8_lossy(&bytes);
        let actions = match is_complete && is_shell_script(&text) {
            true => analyse_actions(&text, convention, argument_count + 1),
            false => ActionSupport::Status,
        };
        let redirects_to_systemd = convention == CallingConvention::Lsb
            && SYSTEMD_LIBRARIES.iter().chain(&["systemctl"]).any(|name| text.contains(name));
        ScriptSource { actions, redirects_to_systemd, prints_running: mentions_running(&text) || text.contains("OK") }
    }
}

/// Returns true if the text contains "running" as a word, and not only in a name such as `is_running`.
fn mentions_running(text: &str) -> bool {
    text.split(|character: char| !character.is_alphanumeric() && character != '_')
        .any(|word| word.eq_ignore_ascii_case("running"))
}

fn is_shell_script(text: &str) -> bool {
    match text.lines().next().and_then(|line| line.strip_prefix("#!")) {
        Some(line) => line.split([' ', '\t', '/']).any(|word| SHELLS.contains(&word)),
        None => !text.contains('\0'),
    }
}

/// Analyses a shell script that receives its action as the parameter with the number `position`.
fn analyse_actions(text: &str, convention: CallingConvention, position: usize) -> ActionSupport {
    let code = text.lines().map(strip_line).collect::<Vec<_>>().join("\n");
    let commands = split_commands(&code);
    let has_command = |names: &[&str]| commands.iter().any(|words| names.contains(&words[0]));

    let mut variables: Vec<String> = ["@", "*", "#", "!", "BASH_ARGV"].map(String::from).into();
    let first = if has_command(&["shift"]) { 1 } else { position };
    variables.extend((first..=position).map(|number| number.to_string()));
    let (mut reads_action, mut delegates) = (false, has_command(&["eval", "getopts"]));
    // A function that gets the action before the script's own `case` only logs it, or uses `$1` for its own argument.
    let mut awaits_case = has_command(&["case"]) && code.contains("start)") && code.contains("stop)");
    for words in &commands {
        let uses_action = words.iter().any(|word| variables.iter().any(|name| expands_variable(word, name)));
        match words[..] {
            ["case", ..] if uses_action => awaits_case = false,
            // Without a list, `for` iterates over the arguments.
            ["for", name] | ["for", name, "do", ..] => variables.push(name.to_owned()),
            ["for", name, ..] if uses_action => variables.push(name.to_owned()),
            [word] if uses_action && word.contains('=') => variables.extend(word.split('=').next().map(String::from)),
            _ if uses_action => {
                delegates |= !PASSIVE_COMMANDS.contains(&words[0]) && (!awaits_case || is_program(words[0]))
            }
            _ => continue,
        }
        reads_action = true;
    }

    let is_active_include = |words: &Vec<&str>| {
        matches!(words[0], "." | "source")
            && !words.iter().any(|word| PASSIVE_INCLUDES.iter().any(|part| word.contains(part)))
    };
    let is_redirected =
        convention == CallingConvention::Lsb && SYSTEMD_LIBRARIES.iter().any(|name| code.contains(name));
    if is_redirected || (!reads_action && commands.iter().any(is_active_include)) {
        return ActionSupport::Status;
    }

    // A usage text may offer an action that the script lacks, so this errs on the side of a status.
    let has_status_word = code.contains("status");
    let default_reports_state = code.split_once("*)").is_some_and(|(_, tail)| mentions_running(tail));
    match status_branch(&code) {
        _ if !reads_action && !delegates => ActionSupport::None,
        Some((branch, end)) if is_constant(branch) && is_constant(end) => ActionSupport::StartAndStop,
        _ if delegates || default_reports_state || has_status_word => ActionSupport::Status,
        _ => ActionSupport::StartAndStop,
    }
}

/// Returns true if the first word of a command names a program, and not a shell function.
fn is_program(word: &str) -> bool {
    word == "exec" || word.contains(['/', '$']) || PROGRAM_DIRS.iter().any(|dir| Path::new(dir).join(word).exists())
}

/// Removes the comment from a line, each `$` in single quotes, as in the program of `awk`, and quoted separators.
fn strip_line(line: &str) -> String {
    let (mut code, mut quote, mut previous) = (String::new(), None, ' ');
    let has_substitution = line.contains("$(") || line.contains('`');
    for character in line.chars() {
        match (quote, character) {
            (None, '#') if previous.is_whitespace() => break,
            (None, '\'' | '"') if previous != '\\' => quote = Some(character),
            (Some('\''), '$') => continue,
            (Some(_), ';' | '&' | '|' | '(' | ')' | '<') if !has_substitution => continue,
            (Some(open), _) if open == character && (open == '\'' || previous != '\\') => quote = None,
            _ => {}
        }
        code.push(character);
        previous = character;
    }
    code
}

/// Splits code into the words of its simple commands. No command is empty.
fn split_commands(code: &str) -> Vec<Vec<&str>> {
    let commands = code.split([';', '&', '|', '(', ')', '`', '\n']);
    let commands =
        commands.map(|command| command.split_whitespace().skip_while(|word| KEYWORDS.contains(word)).collect());
    commands.filter(|words: &Vec<&str>| !words.is_empty()).collect()
}

/// Returns true if a word contains `$name` or `${name`. `$!` is a process id, whereas `${!` may refer to any parameter.
fn expands_variable(word: &str, name: &str) -> bool {
    word.contains(&format!("${{{name}")) || (name != "!" && word.contains(&format!("${name}")))
}

/// Returns the commands of the only `status)` branch, and those that follow the last `esac`.
fn status_branch(code: &str) -> Option<(&str, &str)> {
    let mut branches = code.match_indices("status").filter_map(|(index, word)| {
        let begins_pattern = code[..index].trim_end_matches([' ', '\t', '"', '\'']).ends_with(['\n', ';'])
            || code[..index].ends_with(" in ");
        let (pattern, tail) = code[index + word.len()..].split_once(')')?;
        let is_pattern = matches!(pattern.trim_matches([' ', '"', '\'']), "" | "|monitor");
        tail.split_once(";;").filter(|_| begins_pattern && is_pattern).map(|(branch, _)| branch)
    });
    let branch = branches.next().filter(|_| branches.next().is_none())?;
    Some((branch, code.rsplit_once("esac")?.1))
}

fn is_constant(code: &str) -> bool {
    !code.replace("$0", "").replace("exit $?", "exit").contains(['$', '`', '<'])
        && split_commands(code).iter().all(|words| CONSTANT_COMMANDS.contains(&words[0]))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn assert_actions(expected: ActionSupport, scripts: &[&str]) {
        for text in scripts {
            assert_eq!(analyse_actions(text, CallingConvention::Heartbeat, 1), expected, "{text}");
        }
    }

    #[test]
    fn script_that_never_reads_its_action_is_recognised() {
        let scripts = [
            "",
            "systemctl restart exports; systemctl status exports; echo OK",
            "# Called as $0 $1\nkill $(ps ax | awk '/exportd/ { print $1 }')",
            ". /etc/ha.d/shellfuncs\nexportd & echo $! >/run/exportd.pid",
        ];
        assert_actions(ActionSupport::None, &scripts);
        assert_eq!(analyse_actions("systemctl restart $1", CallingConvention::Heartbeat, 2), ActionSupport::None);
    }

    #[test]
    fn missing_or_constant_status_is_recognised() {
        let scripts = [
            "case $1 in start) db ;; stop) pkill db ;; esac",
            "if [ \"$1\" = start ]; then db; else pkill db; fi",
            "verb=${1:-start}\ncase $verb in\nstop) pkill db ;;\n*) db; logger \"db $verb\" ;;\nesac\necho OK",
            "case $1 in start) db ;; stop) pkill db ;; status) exit 0 ;; esac",
            "case $1 in start) db ;; stop) pkill db ;; status) echo \"Usage: $0 {start|stop}\"; exit 1 ;; esac",
            ". /opt/site/lib\nsite_log $1\ncase $1 in start) db ;; stop) pkill db ;; *) is_running || db ;; esac",
            "case $1 in\nstart) db ;;\n  'status')\n echo stopped; exit 3\n ;;\nesac\nexit $?",
        ];
        assert_actions(ActionSupport::StartAndStop, &scripts);
    }

    /// Harm: a service is no longer monitored, because its script is written in an unexpected way.
    #[test]
    fn any_other_script_may_have_a_status() {
        let scripts = [
            "case $1 in status) pgrep db && echo running ;; esac",
            "case $1 in status) echo $state ;; esac",
            "case $1 in status) ;; esac; pgrep db && echo running",
            "case $1 in start) db ;; *) pgrep db && echo running ;; esac",
            "exec /opt/db/control \"$@\"",
            "/opt/db/control $1\ncase $1 in start) warm_up ;; stop) sync ;; esac",
            "case $1 in start) warm_up ;; stop) sync ;; esac; db_control $1",
            "for verb; do :; done; dbctl $verb",
            "verb=\"$1\"; echo \"it's $(dbctl $verb)\"",
            "NAME=db; . /usr/lib/site/service.sh",
            "eval verb=\\${$#}; dbctl $verb",
        ];
        assert_actions(ActionSupport::Status, &scripts);
        let init_script = ". /lib/lsb/init-functions\ncase $1 in start) db ;; esac";
        assert_eq!(analyse_actions(init_script, CallingConvention::Lsb, 1), ActionSupport::Status);
        assert!(is_shell_script("rm /run/lock") && is_shell_script("#!/usr/bin/env bash\n"));
        assert!(!is_shell_script("#!/usr/bin/python3\n") && !is_shell_script("\x7fELF\0"));
    }
}
