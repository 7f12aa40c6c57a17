//! Runs commands on other hosts with the user's own ssh client, keys and configuration.

pub(crate) mod fleet;

use crate::error::{CliError, Exit};
use crate::output::quote_argument;
use hearth_display::{sanitize, shell_quote};
use std::ffi::{OsStr, OsString};
use std::io::{BufRead, BufReader, ErrorKind, IsTerminal, Write};
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};

/// Returns the ssh client to run. `HEARTH_SSH` overrides it, for a client with another name or a wrapper script.
fn ssh_program() -> OsString {
    std::env::var_os("HEARTH_SSH").filter(|program| !program.is_empty()).unwrap_or_else(|| "ssh".into())
}

/// Replaces this process with one that runs `hearth` with these arguments on another host. Returns only on failure.
pub(crate) fn exec_on_host(host: &str, arguments: &[OsString]) -> Result<Exit, CliError> {
    let on_terminal = std::io::stdin().is_terminal() && std::io::stdout().is_terminal();
    Err(SshHost::new(host)?.exec_hearth(arguments, on_terminal))
}

/// Options that make ssh print only errors, and keep it from waiting for minutes for a host that is off.
const SSH_OPTIONS: [&str; 4] = ["-o", "LogLevel=ERROR", "-o", "ConnectTimeout=10"];

/// The exit code of ssh itself when it cannot connect.
const SSH_CONNECTION_FAILED: i32 = 255;

/// The line that every script prints first. Any earlier output comes from the login shell.
const START_MARKER: &str = "hearth: the script has started\n";

/// The name of a remote host, which is safe to pass to ssh.
#[derive(Clone, Debug)]
pub(crate) struct SshHost(String);

impl SshHost {
    /// Validates a host name.
    ///
    /// # Errors
    /// Fails if the name is empty, contains whitespace or control characters, or could be mistaken for an option of
    /// ssh.
    pub(crate) fn new(name: &str) -> Result<SshHost, CliError> {
        let looks_like_option = name.split('@').any(|part| part.starts_with('-'));
        let has_invalid_char = name.chars().any(|c| c.is_whitespace() || c.is_control());
        if name.is_empty() || looks_like_option || has_invalid_char {
            return Err(CliError::new(Exit::Usage, format!("`{}` is not a valid host name", sanitize(name))));
        }
        Ok(SshHost(name.to_owned()))
    }

    pub(crate) fn name(&self) -> &str {
        &self.0
    }

    /// Replaces this process with ssh, which runs `hearth` with these arguments on the host. Returns only on failure.
    pub(crate) fn exec_hearth(&self, arguments: &[OsString], on_terminal: bool) -> CliError {
        let mut command = Command::new(ssh_program());
        command.args(SSH_OPTIONS).args(on_terminal.then_some("-t")).arg("--").arg(&self.0);
        let line: Vec<OsString> =
            std::iter::once("hearth".into()).chain(arguments.iter().map(quote_for_login)).collect();
        spawn_error(&command.arg(line.join(OsStr::new(" "))).exec())
    }

    /// Starts `program` on the host, as root or through sudo, with pipes for stdin, stdout and stderr. `program` may have
    /// arguments, but no quotes. Its output begins on a new line, whatever the login shell has printed.
    pub(crate) fn spawn(&self, program: &str) -> Result<Child, CliError> {
        // The login shell may be fish or csh, so it gets only a simple command.
        let command = format!("exec sh -c 'echo; [ \"$(id -u)\" = 0 ] && exec {program}; exec sudo -n {program}'");
        let mut ssh = Command::new(ssh_program());
        ssh.args(SSH_OPTIONS).arg("--").arg(&self.0).arg(command);
        ssh.stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .map_err(|error| spawn_error(&error))
    }

    /// Runs a script with `sh` on the host, as root or through sudo, and returns its output.
    ///
    /// # Errors
    /// Fails if the host is not reachable or the script fails. The message includes the script's stderr.
    pub(crate) fn run_script(&self, script: &str) -> Result<String, CliError> {
        self.start_script(script)?.finish()
    }

    /// Starts a script like [`Self::run_script`], and leaves its stdin open.
    pub(crate) fn start_script(&self, script: &str) -> Result<RunningScript<'_>, CliError> {
        let mut child = self.spawn("sh -s")?;
        let script = format!("printf '{START_MARKER}'\nPATH=$PATH:/usr/sbin:/sbin\n{script}");
        // The pipe buffer is larger than any of Hearth's scripts, so the write does not block. If nothing reads the
        // script, the pipe closes when ssh exits.
        let is_written = child.stdin.as_mut().is_some_and(|stdin| stdin.write_all(script.as_bytes()).is_ok());
        Ok(RunningScript { host: &self.0, child, is_written, stdout: Vec::new() })
    }
}

/// A script that is running on another host.
pub(crate) struct RunningScript<'a> {
    host: &'a str,
    child: Child,
    is_written: bool,
    /// The output that has been read so far.
    stdout: Vec<u8>,
}

impl RunningScript<'_> {
    /// Waits until the script has printed a line, or has ended.
    pub(crate) fn wait_for_line(&mut self) {
        // A buffer of one byte leaves all later output in the pipe.
        let Some(mut pipe) = self.child.stdout.as_mut().map(|pipe| BufReader::with_capacity(1, pipe)) else { return };
        let mut has_started = false;
        while pipe.read_until(b'\n', &mut self.stdout).is_ok_and(|length| length > 0) && !has_started {
            has_started = self.stdout.ends_with(START_MARKER.as_bytes());
        }
    }

    /// Closes the script's stdin, waits for its end, and returns its output. Fails like [`SshHost::run_script`].
    pub(crate) fn finish(self) -> Result<String, CliError> {
        let RunningScript { host, child, is_written, stdout } = self;
        let output = child.wait_with_output().map_err(|error| spawn_error(&error))?;
        let stdout = String::from_utf8_lossy(&[stdout, output.stdout].concat()).into_owned();
        let stderr = String::from_utf8_lossy(&output.stderr);
        let stderr = stderr.trim();
        match (output.status.code(), stdout.split_once(START_MARKER)) {
            (Some(0), Some((_, text))) if is_written => Ok(text.to_owned()),
            (Some(SSH_CONNECTION_FAILED), _) => {
                Err(CliError::new(Exit::Error, format!("cannot connect to {host}: {stderr}"))
                    .help(format!("this command must work without a prompt: ssh {} true", quote_argument(host))))
            }
            (_, Some(_)) => Err(CliError::new(Exit::Error, format!("the command failed on {host}: {stderr}"))),
            (_, None) => {
                let output = format!("{}\n{stderr}", stdout.trim());
                Err(CliError::new(Exit::Error, format!("cannot run commands as root on {host}: {}", output.trim())))
            }
        }
    }
}

/// Quotes a word for any login shell. Between single quotes, fish still interprets `\`, and csh `!`.
fn quote_for_login(word: &OsString) -> OsString {
    if shell_quote(word) == *word {
        return word.clone();
    }
    let escape = |&byte: &u8| if b"'\\!".contains(&byte) { vec![b'\'', b'\\', byte, b'\''] } else { vec![byte] };
    OsString::from_vec([vec![b'\''], word.as_bytes().iter().flat_map(escape).collect(), vec![b'\'']].concat())
}

fn spawn_error(error: &std::io::Error) -> CliError {
    let program = ssh_program();
    let program = program.display();
    let cli_error = CliError::new(Exit::Error, format!("{program} cannot be started: {error}"));
    if error.kind() == ErrorKind::NotFound {
        cli_error.help("install an ssh client, or name yours in HEARTH_SSH")
    } else {
        cli_error
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_name_cannot_become_an_option_of_ssh() {
        assert!(SshHost::new("-oProxyCommand=reboot").is_err() && SshHost::new("root@-oProxyCommand=reboot").is_err());
    }
}
