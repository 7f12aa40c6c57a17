//! Writes to stdout, and prompts the operator.

use crate::error::{CliError, Exit};
use hearth_api::TimelineEvent;
use hearth_display::{sanitize, shell_quote};
use std::ffi::OsStr;
use std::io::{ErrorKind, IsTerminal, Write};

/// Writes to stdout, with secrets masked. Returns false if the reader has closed the pipe, which is not an error.
pub(crate) fn write_stdout(text: &str) -> Result<bool, CliError> {
    write_unmasked(&hearth_runtime::secrets::mask(text))
}

/// Writes text that must remain a working configuration. It is masked only on a terminal, and not when redirected into a file.
pub(crate) fn write_configuration(text: &str) -> Result<bool, CliError> {
    if std::io::stdout().is_terminal() { write_stdout(text) } else { write_unmasked(text) }
}

/// Writes to stdout like [`write_stdout`], but leaves the masking to the caller.
pub(crate) fn write_unmasked(text: &str) -> Result<bool, CliError> {
    let mut out = std::io::stdout().lock();
    match out.write_all(text.as_bytes()).and_then(|()| out.flush()) {
        Ok(()) => Ok(true),
        Err(error) if error.kind() == ErrorKind::BrokenPipe => Ok(false),
        Err(error) => Err(CliError::new(Exit::Error, format!("cannot write to stdout: {error}"))),
    }
}

/// Prints `prompt`, and returns true if the next line of stdin is `y` or `yes` in any case.
pub(crate) fn ask_yes(prompt: &str) -> Result<bool, CliError> {
    write_stdout(prompt)?;
    let answer = std::io::stdin().lines().next().and_then(Result::ok).unwrap_or_default();
    Ok(["y", "yes"].iter().any(|word| answer.trim().eq_ignore_ascii_case(word)))
}

/// Asks on the terminal whether to proceed. Returns false if stdin is not a terminal.
pub(crate) fn ask_confirmation(verb: &str) -> Result<bool, CliError> {
    Ok(std::io::stdin().is_terminal() && ask_yes(&format!("{verb}? [y/N] "))?)
}

/// Returns `word` as an argument of a suggested command, which a shell reads back unchanged.
pub(crate) fn quote_argument(word: impl AsRef<OsStr>) -> String {
    // Mask first, because quoting may split a secret, and a shell would expand the stars.
    let masked = hearth_runtime::secrets::mask(&word.as_ref().to_string_lossy());
    sanitize(&shell_quote(masked.as_ref()).to_string_lossy()).into_owned()
}

/// Formats a section of a plan. `title` is printed before the first line, and the other lines are indented to match.
pub(crate) fn format_section(title: &str, lines: &[String]) -> String {
    let titles = [title].into_iter().chain(std::iter::repeat(""));
    titles.zip(lines).map(|(title, line)| format!("{title:9} {}\n", sanitize(line))).collect()
}

/// Returns the events as JSON, one object on each line.
pub(crate) fn json_lines(events: &[TimelineEvent]) -> Result<String, CliError> {
    let mut text = String::new();
    for event in events {
        let line = serde_json::to_string(event)
            .map_err(|error| CliError::new(Exit::Error, format!("cannot encode the output as JSON: {error}")))?;
        text.push_str(&line);
        text.push('\n');
    }
    Ok(text)
}
