//! Runs commands on other hosts with the user's own ssh client, keys and configuration.

pub(crate) mod fleet;

use crate::error::{CliError, Exit};
use crate::output::quote_argument;
use hearth_display::{sanitize, shell_quote};
use std::ffi::{OsStr, OsString};
use std::io::{ErrorKind, IsTerminal, Write};
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};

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
            std::iter::once("hearth".into()).chain(arguments.iter().map(|argument| shell_quote(argument))).collect();
        spawn_error(&command.arg(line.join(OsStr::new(" "))).exec())
    }

    /// Starts a shell command on the host, with pipes for stdin, stdout and stderr.
    pub(crate) fn spawn(&self, command: &str) -> Result<std::process::Child, CliError> {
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
        let shell = "if [ \"$(id -u)\" = 0 ]; then exec sh -s; else exec sudo -n sh -s; fi";
        let mut child = self.spawn(shell)?;

        // The pipe buffer is larger than any of Hearth's scripts, so the write does not block. If nothing reads the
        // script, the pipe closes when ssh exits.
        let written = child.stdin.take().map(|mut stdin| stdin.write_all(script.as_bytes()));
        let output = child.wait_with_output().map_err(|error| spawn_error(&error))?;

        let stderr = String::from_utf8_lossy(&output.stderr);
        let stderr = stderr.trim();
        match output.status.code() {
            Some(0) if !matches!(written, Some(Err(_))) => Ok(String::from_utf8_lossy(&output.stdout).into_owned()),
            Some(SSH_CONNECTION_FAILED) => {
                Err(CliError::new(Exit::Error, format!("cannot connect to {}: {stderr}", self.0))
                    .help(format!("this command must work without a prompt: ssh {} true", quote_argument(&self.0))))
            }
            _ => Err(CliError::new(Exit::Error, format!("the command failed on {}: {stderr}", self.0))),
        }
    }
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
