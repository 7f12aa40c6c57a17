//! Markup that only this crate can write: text of others is escaped on its only way in.

use crate::page::Tone;
use std::fmt::{Display, Write as _};

/// A piece of a page being put together.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Html(String);

impl Html {
    /// Markup, written in this crate.
    pub(crate) fn raw(&mut self, markup: &'static str) -> &mut Html {
        self.0.push_str(markup);
        self
    }

    /// Text of anybody, also within a quoted attribute.
    pub(crate) fn text(&mut self, text: impl Display) -> &mut Html {
        escape(&mut self.0, &text.to_string());
        self
    }

    /// Appends escaped text, and formats the parts between backticks as code.
    pub(crate) fn prose(&mut self, text: &str) -> &mut Html {
        let mut rest = text;
        while let Some((before, (code, after))) =
            rest.split_once('`').and_then(|(before, tail)| Some((before, tail.split_once('`')?)))
        {
            self.text(before).raw("<code>").text(code).raw("</code>");
            rest = after;
        }
        self.text(rest)
    }

    /// A number of a drawing.
    pub(crate) fn number(&mut self, number: i32) -> &mut Html {
        let _ = write!(self.0, "{number}");
        self
    }

    /// Another piece.
    pub(crate) fn piece(&mut self, piece: &Html) -> &mut Html {
        self.0.push_str(&piece.0);
        self
    }

    pub(crate) fn as_str(&self) -> &str {
        &self.0
    }

    pub(crate) fn into_string(self) -> String {
        self.0
    }
}

/// Returns the class that page.css has for a tone.
pub(super) fn class(tone: Tone) -> &'static str {
    match tone {
        Tone::Good => "good",
        Tone::Warn => "warn",
        Tone::Bad => "bad",
        Tone::Head | Tone::Dim => "idle",
    }
}

/// Without markup, control characters, and marks that turn the direction of what follows.
fn escape(out: &mut String, text: &str) {
    for c in text.chars() {
        match c {
            '&' => out.push_str("&amp;"),
            '<' => out.push_str("&lt;"),
            '>' => out.push_str("&gt;"),
            '"' => out.push_str("&quot;"),
            '\'' => out.push_str("&#39;"),
            '\n' => out.push(' '),
            '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}' => {}
            c if c.is_control() => {}
            c => out.push(c),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Harm: a script's error message runs in the administrator's browser.
    #[test]
    fn text_is_no_markup_also_in_an_attribute() {
        let mut html = Html::default();
        html.raw("<p title=\"").text("\"><script>'x'&\u{1b}[2J\u{202e}\n.").raw("\">");
        assert_eq!(html.as_str(), "<p title=\"&quot;&gt;&lt;script&gt;&#39;x&#39;&amp;[2J .\">");
    }

    #[test]
    fn a_command_in_backticks_is_escaped_code() {
        let mut html = Html::default();
        html.prose("<run> `hearth clear <b>` or `");
        assert_eq!(html.as_str(), "&lt;run&gt; <code>hearth clear &lt;b&gt;</code> or `");
    }
}
