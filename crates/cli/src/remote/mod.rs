//! Other machines over the user's own ssh: its client, its keys, its configuration.

pub(crate) mod fleet;

use crate::page::clean;
use crate::trouble::{Exit, Trouble};
use std::ffi::{OsStr, OsString};
use std::io::{ErrorKind, IsTerminal, Write};
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};

/// The client; another one for those who have it under another name or behind a script.
fn ssh() -> OsString {
    std::env::var_os("HEARTH_SSH").filter(|program| !program.is_empty()).unwrap_or_else(|| "ssh".into())
}

/// Replaces this process with `hearth WORDS` on another machine. Returns only on failure.
pub(crate) fn as_hearth_of(host: &str, words: &[OsString]) -> Result<Exit, Trouble> {
    let on_terminal = std::io::stdin().is_terminal() && std::io::stdout().is_terminal();
    Err(Host::new(host)?.become_hearth(words, on_terminal))
}

/// It says only why it fails, and does not wait for minutes for a machine that is off.
const OPTIONS: [&str; 4] = ["-o", "LogLevel=ERROR", "-o", "ConnectTimeout=10"];

/// What ssh itself exits with when it does not get through.
const NOT_REACHED: i32 = 255;

/// A machine and how it is called.
#[derive(Clone, Debug)]
pub(crate) struct Host(String);

impl Host {
    /// # Errors
    /// The name would be an option of ssh.
    pub(crate) fn new(name: &str) -> Result<Host, Trouble> {
        if name.is_empty()
            || name.split('@').any(|part| part.starts_with('-'))
            || name.chars().any(|c| c.is_whitespace() || c.is_control())
        {
            return Err(Trouble::new(Exit::Usage, format!("`{}` is not a valid host name", clean(name))));
        }
        Ok(Host(name.to_owned()))
    }

    pub(crate) fn name(&self) -> &str {
        &self.0
    }

    /// Becomes `hearth WORDS` on that machine. Returns only if that cannot be.
    pub(crate) fn become_hearth(&self, words: &[OsString], on_terminal: bool) -> Trouble {
        let mut command = Command::new(ssh());
        command.args(OPTIONS).args(on_terminal.then_some("-t")).arg("--").arg(&self.0);
        let line: Vec<OsString> =
            std::iter::once("hearth".into()).chain(words.iter().map(|word| quoted(word))).collect();
        not_started(&command.arg(line.join(OsStr::new(" "))).exec())
    }

    /// Starts a shell command there, with pipes for its input, output and errors.
    pub(crate) fn spawn(&self, command: &str) -> Result<std::process::Child, Trouble> {
        let mut ssh = Command::new(ssh());
        ssh.args(OPTIONS).arg("--").arg(&self.0).arg(command);
        ssh.stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .map_err(|error| not_started(&error))
    }

    /// Runs a script there by `sh`, as root or by sudo; gives what it printed.
    ///
    /// # Errors
    /// The machine is not reached, or the script fails: its last words are in the text.
    pub(crate) fn run(&self, script: &str) -> Result<String, Trouble> {
        let shell = "if [ \"$(id -u)\" = 0 ]; then exec sh -s; else exec sudo -n sh -s; fi";
        let mut child = self.spawn(shell)?;
        // The pipe is larger than any of our scripts; one that nobody reads ends with the program.
        let written = child.stdin.take().map(|mut stdin| stdin.write_all(script.as_bytes()));
        let output = child.wait_with_output().map_err(|error| not_started(&error))?;
        let said = String::from_utf8_lossy(&output.stderr);
        let said = said.trim();
        match output.status.code() {
            Some(0) if !matches!(written, Some(Err(_))) => Ok(String::from_utf8_lossy(&output.stdout).into_owned()),
            Some(NOT_REACHED) => Err(Trouble::new(Exit::Error, format!("cannot connect to {}: {said}", self.0)).help(
                format!("this command must work without a prompt: ssh {} true", quoted(self.0.as_ref()).display()),
            )),
            _ => Err(Trouble::new(Exit::Error, format!("the command failed on {}: {said}", self.0))),
        }
    }
}

fn not_started(error: &std::io::Error) -> Trouble {
    let program = ssh();
    let program = program.display();
    let trouble = Trouble::new(Exit::Error, format!("{program} cannot be started: {error}"));
    if error.kind() == ErrorKind::NotFound {
        trouble.help("install an ssh client, or name yours in HEARTH_SSH")
    } else {
        trouble
    }
}

/// A word as the shell on the other side reads it back.
pub(crate) fn quoted(word: &OsStr) -> OsString {
    let text = word.to_string_lossy();
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_./:=@%+,".contains(c);
    if !text.is_empty() && text.chars().all(is_plain) {
        return word.to_owned();
    }
    let parts: Vec<&[u8]> = word.as_bytes().split(|byte| *byte == b'\'').collect();
    OsString::from_vec([b"'", &parts.join(&br"'\''"[..])[..], b"'"].concat())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Harm: `hearth --node web2 why "a; reboot"`.
    #[test]
    fn words_reach_the_other_shell_as_they_are() {
        for (word, wanted) in [("status", "status"), ("a; reboot", "'a; reboot'"), ("it's", "'it'\\''s'"), ("", "''")] {
            assert_eq!(quoted(OsStr::new(word)), OsStr::new(wanted));
        }
        assert!(Host::new("-oProxyCommand=reboot").is_err() && Host::new("root@-oProxyCommand=reboot").is_err());
        assert_eq!(quoted(OsStr::from_bytes(b"f\xfcr")).as_bytes(), b"'f\xfcr'");
    }
}
