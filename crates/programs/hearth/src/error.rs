//! The exit codes and the error type of the command-line tool.

use hearth_api::{ChangeError, ChangeErrorKind};
use hearth_display::{sanitize, sanitize_lines};
use std::fmt::Write as _;
use std::io::Write as _;

/// Exit codes of `hearth` (docs/reference/cli.md).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum Exit {
    /// The command succeeded.
    Success = 0,
    /// The result is negative. With `--exit-code`, the cluster is degraded.
    Negative = 1,
    /// The command failed. With `--exit-code`, the cluster has failed.
    Error = 2,
    /// The command line is invalid.
    Usage = 3,
    /// The daemon is not reachable.
    NoDaemon = 4,
    /// The command was refused because the node has no quorum or permit.
    NoQuorum = 5,
    /// The configuration has errors.
    Configuration = 6,
}

/// An error that ends a command, with its exit code and remedies.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{text}")]
pub(crate) struct CliError {
    /// The exit code of the process.
    pub(crate) exit: Exit,
    /// The error message. It is one sentence, which may be followed by further lines of detail.
    pub(crate) text: String,
    /// The remedies, one for each line of output.
    pub(crate) help: Vec<String>,
    /// True if the daemon is running but did not respond in time.
    pub(crate) is_timeout: bool,
    /// True if nothing was changed because another change of the configuration came first.
    pub(crate) is_overtaken: bool,
}

impl From<ChangeError> for CliError {
    fn from(ChangeError { kind, text, help }: ChangeError) -> CliError {
        let exit = match kind {
            ChangeErrorKind::Refused => Exit::Configuration,
            ChangeErrorKind::NoQuorum => Exit::NoQuorum,
            ChangeErrorKind::Overtaken | ChangeErrorKind::Failed => Exit::Error,
        };
        CliError { help, is_overtaken: kind == ChangeErrorKind::Overtaken, ..CliError::new(exit, text) }
    }
}

impl CliError {
    pub(crate) fn new(exit: Exit, text: impl Into<String>) -> CliError {
        CliError { exit, text: text.into(), help: Vec::new(), is_timeout: false, is_overtaken: false }
    }

    /// Creates an error whose message is that of `error`, followed by its causes.
    pub(crate) fn from_error(exit: Exit, error: impl Into<anyhow::Error>) -> CliError {
        CliError::new(exit, format!("{:#}", error.into()))
    }

    /// Creates the error for configuration files that cannot be read.
    pub(crate) fn unreadable(error: &std::io::Error) -> CliError {
        let failure = CliError::new(Exit::Configuration, format!("cannot read {error}"));
        if error.kind() == std::io::ErrorKind::PermissionDenied {
            failure.help("run the command as root")
        } else {
            failure
        }
    }

    /// Marks the error as a timeout of a daemon that is running.
    pub(crate) fn mark_timeout(mut self) -> CliError {
        self.is_timeout = true;
        self
    }

    /// Adds a line that describes a remedy.
    pub(crate) fn help(mut self, line: impl Into<String>) -> CliError {
        self.help.push(line.into());
        self
    }

    /// Prints `program: text` and the remedies on stderr, with secrets masked. A write error is ignored, because it
    /// cannot be reported anywhere.
    pub(crate) fn print(&self, program: &str) {
        // Mask first, so that no character of a secret is named.
        let mut message = hearth_runtime::secrets::mask(&self.text);
        hearth_config::name_odd_character(&mut message, "");
        let mut text = format!("{program}: {}\n", sanitize_lines(&message));
        for line in &self.help {
            let _ = writeln!(text, "  {}", sanitize(line));
        }
        let _ = std::io::stderr().write_all(hearth_runtime::secrets::mask(&text).as_bytes());
    }
}
