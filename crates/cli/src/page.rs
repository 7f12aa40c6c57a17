//! Builds text output, and writes it to a terminal or a file.

use crate::error::{CliError, Exit};
pub(crate) use crate::printable::{sanitize, sanitize_lines};
use jiff::tz::TimeZone;
use std::io::{ErrorKind, IsTerminal, Write};

/// The settings that control how output is formatted.
#[derive(Clone, Debug)]
pub(crate) struct OutputStyle {
    /// True if the output may use colours.
    pub(crate) colour: bool,
    /// True if stdout is a terminal.
    pub(crate) is_terminal: bool,
    /// The time zone in which times are shown.
    pub(crate) zone: TimeZone,
}

impl OutputStyle {
    /// Detects the style from stdout and the environment. Colour is used only on a terminal, and never with `NO_COLOR`
    /// or `TERM=dumb`.
    pub(crate) fn for_stdout() -> OutputStyle {
        let is_terminal = std::io::stdout().is_terminal();
        let no_color = std::env::var_os("NO_COLOR").is_some_and(|value| !value.is_empty());
        let is_dumb_terminal = std::env::var_os("TERM").is_some_and(|value| value == "dumb");
        OutputStyle { colour: is_terminal && !no_color && !is_dumb_terminal, is_terminal, zone: TimeZone::system() }
    }
}

/// The highlighting of a piece of text, which mostly reflects the health of the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Tone {
    /// A healthy state.
    Good,
    /// A state that needs attention.
    Warn,
    /// A state that puts the service at risk.
    Bad,
    /// A heading.
    Heading,
    /// Less important text.
    Dim,
}

impl Tone {
    fn ansi_code(self) -> &'static str {
        match self {
            Tone::Good => "32",
            Tone::Warn => "33",
            Tone::Bad => "1;31",
            Tone::Heading => "1",
            Tone::Dim => "2",
        }
    }
}

/// A buffer for text output. Control characters are removed from all text that is appended.
#[derive(Debug)]
pub(crate) struct Page {
    text: String,
    colour: bool,
}

impl Page {
    pub(crate) fn new(style: &OutputStyle) -> Page {
        Page { text: String::new(), colour: style.colour }
    }

    /// Appends plain text.
    pub(crate) fn push(&mut self, text: &str) -> &mut Page {
        self.text.push_str(&sanitize(text));
        self
    }

    /// Appends text that is highlighted with `tone` if colours are enabled.
    pub(crate) fn push_styled(&mut self, tone: Tone, text: &str) -> &mut Page {
        if !self.colour || text.is_empty() {
            return self.push(text);
        }

        self.text.push_str("\x1b[");
        self.text.push_str(tone.ansi_code());
        self.text.push('m');
        self.text.push_str(&sanitize(text));
        self.text.push_str("\x1b[0m");
        self
    }

    /// Ends the current line.
    pub(crate) fn end_line(&mut self) {
        self.text.push('\n');
    }

    /// Appends highlighted text and ends the line.
    pub(crate) fn line(&mut self, tone: Tone, text: &str) {
        self.push_styled(tone, text).end_line();
    }

    /// Appends a heading, preceded by an empty line unless the page is empty.
    pub(crate) fn heading(&mut self, text: &str) {
        if !self.text.is_empty() {
            self.text.push('\n');
        }
        self.line(Tone::Heading, text);
    }

    /// Returns the text of the whole page.
    pub(crate) fn text(&self) -> &str {
        &self.text
    }
}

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
