//! Builds text output for a terminal or a file.

use crate::printable::sanitize;
use jiff::tz::TimeZone;
use std::io::IsTerminal;

/// The settings that control how output is formatted.
#[derive(Clone, Debug)]
pub struct OutputStyle {
    /// True if the output may use colours.
    pub colour: bool,
    /// True if stdout is a terminal.
    pub is_terminal: bool,
    /// The time zone in which times are shown.
    pub zone: TimeZone,
}

impl OutputStyle {
    /// Detects the style from stdout and the environment. Colour is used only on a terminal, and never with `NO_COLOR`
    /// or `TERM=dumb`.
    pub fn for_stdout() -> OutputStyle {
        let is_terminal = std::io::stdout().is_terminal();
        let no_color = std::env::var_os("NO_COLOR").is_some_and(|value| !value.is_empty());
        let is_dumb_terminal = std::env::var_os("TERM").is_some_and(|value| value == "dumb");
        OutputStyle { colour: is_terminal && !no_color && !is_dumb_terminal, is_terminal, zone: TimeZone::system() }
    }
}

/// The highlighting of a piece of text, which mostly reflects the health of the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tone {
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
pub struct Page {
    text: String,
    colour: bool,
}

impl Page {
    /// Creates an empty page.
    pub fn new(style: &OutputStyle) -> Page {
        Page { text: String::new(), colour: style.colour }
    }

    /// Appends plain text.
    pub fn push(&mut self, text: &str) -> &mut Page {
        self.text.push_str(&sanitize(text));
        self
    }

    /// Appends text that is highlighted with `tone` if colours are enabled.
    pub fn push_styled(&mut self, tone: Tone, text: &str) -> &mut Page {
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
    pub fn end_line(&mut self) {
        self.text.push('\n');
    }

    /// Appends highlighted text and ends the line.
    pub fn push_line(&mut self, tone: Tone, text: &str) {
        self.push_styled(tone, text).end_line();
    }

    /// Appends a heading, preceded by an empty line unless the page is empty.
    pub fn push_heading(&mut self, text: &str) {
        if !self.text.is_empty() {
            self.text.push('\n');
        }
        self.push_line(Tone::Heading, text);
    }

    /// Returns the text of the whole page.
    pub fn text(&self) -> &str {
        &self.text
    }
}
