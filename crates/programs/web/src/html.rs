//! An HTML builder that accepts markup only as static strings, and escapes all other text.

use hearth_display::Tone;
use hearth_display::clock::local_time;
use jiff::tz::TimeZone;
use std::fmt::{Display, Write as _};

/// An HTML fragment under construction.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Html(String);

impl Html {
    /// Appends markup without escaping. The static lifetime keeps untrusted text out.
    pub(crate) fn raw(&mut self, markup: &'static str) -> &mut Html {
        self.0.push_str(markup);
        self
    }

    /// Appends untrusted text in escaped form, which is also safe inside a quoted attribute.
    pub(crate) fn text(&mut self, text: impl Display) -> &mut Html {
        escape_html(&mut self.0, &text.to_string());
        self
    }

    /// Appends escaped text, and formats the parts between backticks as code.
    pub(crate) fn prose(&mut self, text: &str) -> &mut Html {
        let mut remaining = text;
        while let Some((before, (code, after))) =
            remaining.split_once('`').and_then(|(before, tail)| Some((before, tail.split_once('`')?)))
        {
            self.text(before).raw("<code>").text(code).raw("</code>");
            remaining = after;
        }
        self.text(remaining)
    }

    /// Appends a number, such as an SVG coordinate.
    pub(crate) fn number(&mut self, number: i32) -> &mut Html {
        let _ = write!(self.0, "{number}");
        self
    }

    /// Appends another fragment.
    pub(crate) fn fragment(&mut self, fragment: &Html) -> &mut Html {
        self.0.push_str(&fragment.0);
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
pub(super) fn tone_class(tone: Tone) -> &'static str {
    match tone {
        Tone::Good => "good",
        Tone::Warn => "warn",
        Tone::Bad => "bad",
        Tone::Heading | Tone::Dim => "idle",
    }
}

/// Appends `text` to `out`. Escapes markup, and removes control characters and Unicode marks that change the text
/// direction.
fn escape_html(out: &mut String, text: &str) {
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

/// Formats a time in the local zone. The date is omitted if it is the same as that of `now_ms`.
pub(super) fn format_time(wall_ms: u64, now_ms: u64) -> String {
    let zone = TimeZone::system();
    let time = local_time(wall_ms, &zone);
    let is_today = time.date() == local_time(now_ms, &zone).date();
    time.strftime(if is_today { "%H:%M:%S" } else { "%Y-%m-%d %H:%M:%S" }).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Harm: a script's error message runs in the administrator's browser.
    #[test]
    fn text_is_escaped_inside_an_attribute() {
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
