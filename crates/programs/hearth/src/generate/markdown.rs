//! Converts Markdown to the macros of man(7).

use pulldown_cmark::{Event, HeadingLevel, Options, Parser, Tag, TagEnd};
use roff::{Inline, Roff, bold, italic, roman};

/// The table columns whose cells are printed without a label. The cells of all other columns are prefixed with their
/// column heading.
const UNLABELLED_COLUMNS: &[&str] = &["", "meaning", "does", "says", "holds", "form", "value", "do"];

/// Appends a document to a manual page, or only the second-level section with the given title. `reference` returns the manual
/// page for the target of a link.
pub(super) fn append_markdown(
    page: &mut Roff,
    text: &str,
    section: Option<&str>,
    reference: &dyn Fn(&str) -> Option<String>,
) {
    let mut events: Vec<Event<'_>> = Parser::new_ext(text, Options::ENABLE_TABLES).collect();
    if let Some(title) = section {
        let is_start = |event: &Event<'_>| matches!(event, Event::Start(Tag::Heading { level: HeadingLevel::H2, .. }));
        let has_title = |events: &&[Event<'_>]| matches!(events.first(), Some(Event::Text(text)) if **text == *title);
        let body = events.split(is_start).find(has_title).and_then(|events| events.get(2..));
        events = body.unwrap_or_default().to_vec();
    }

    let title_level = if section.is_some() { HeadingLevel::H2 } else { HeadingLevel::H1 };
    let mut writer = RoffWriter { page, reference, title_level, line: Vec::new(), state: MarkupState::default() };
    for event in events {
        match event {
            Event::Start(tag) => writer.start_tag(tag),
            Event::End(tag) => writer.end_tag(tag),
            Event::Code(text) => writer.push(bold(&*text)),
            Event::Text(text) | Event::Html(text) | Event::InlineHtml(text) => writer.push_text(&text),
            Event::SoftBreak | Event::HardBreak => writer.push_text(" "),
            _ => {}
        }
    }
}

struct RoffWriter<'a> {
    page: &'a mut Roff,
    reference: &'a dyn Fn(&str) -> Option<String>,
    /// The level of the document's title, which is not printed.
    title_level: HeadingLevel,
    /// The text of the current block.
    line: Vec<Inline>,
    state: MarkupState,
}

#[derive(Default)]
struct MarkupState {
    is_strong: bool,
    is_emphasized: bool,
    /// The target of the current link.
    link: String,
    /// The next number of each open list, or `None` for a bulleted list.
    lists: Vec<Option<u64>>,
    /// True if the current list item has no text yet.
    is_new_item: bool,
    /// The column headings of the current table.
    columns: Vec<Vec<Inline>>,
    /// The cells of the current row.
    cells: Vec<Vec<Inline>>,
}

impl RoffWriter<'_> {
    fn start_tag(&mut self, tag: Tag<'_>) {
        match tag {
            Tag::Paragraph if self.state.is_new_item => {}
            Tag::Paragraph if self.state.lists.is_empty() => _ = self.page.control("PP", []),
            Tag::Paragraph => _ = self.page.control("IP", ["\"\"", "4"]),
            Tag::List(first) => {
                self.flush_block();
                if !self.state.lists.is_empty() {
                    self.page.control("RS", ["4"]);
                }
                self.state.lists.push(first);
            }
            Tag::Item => {
                let number = self.state.lists.last_mut().and_then(Option::as_mut);
                let marker =
                    number.map_or("\\(bu".to_owned(), |next| format!("{}.", std::mem::replace(next, *next + 1)));
                self.page.control("IP", [marker.as_str(), "4"]);
                self.state.is_new_item = true;
            }
            Tag::CodeBlock(_) | Tag::Table(_) => self.flush_block(),
            Tag::Strong => self.state.is_strong = true,
            Tag::Emphasis => self.state.is_emphasized = true,
            Tag::Link { dest_url, .. } => self.state.link = dest_url.into_string(),
            _ => {}
        }
    }

    fn end_tag(&mut self, tag: TagEnd) {
        match tag {
            TagEnd::Paragraph | TagEnd::Item | TagEnd::HtmlBlock => self.flush_block(),
            TagEnd::Heading(level) => {
                let title = plain_text(&std::mem::take(&mut self.line));
                match (level as usize).saturating_sub(self.title_level as usize) {
                    0 => {}
                    1 => _ = self.page.control("SH", [title.to_uppercase().as_str()]),
                    _ => _ = self.page.control("SS", [title.as_str()]),
                }
            }
            TagEnd::CodeBlock => {
                let indent = if self.state.lists.is_empty() { "4" } else { "8" };
                self.page.control("PP", []).control("RS", [indent]).control("nf", []);
                for line in plain_text(&std::mem::take(&mut self.line)).lines() {
                    self.page.text([roman(line)]);
                }
                self.page.control("fi", []).control("RE", []);
            }
            TagEnd::List(_) => {
                self.state.lists.pop();
                if !self.state.lists.is_empty() {
                    self.page.control("RE", []);
                }
            }
            TagEnd::TableCell => self.state.cells.push(std::mem::take(&mut self.line)),
            TagEnd::TableHead => self.state.columns = std::mem::take(&mut self.state.cells),
            TagEnd::TableRow => self.write_row(),
            TagEnd::Strong => self.state.is_strong = false,
            TagEnd::Emphasis => self.state.is_emphasized = false,
            TagEnd::Link => {
                if let Some(page) = (self.reference)(&self.state.link) {
                    self.push_text(&format!(" [{page}]"));
                }
            }
            _ => {}
        }
    }

    fn push_text(&mut self, text: &str) {
        let MarkupState { is_strong, is_emphasized, .. } = self.state;
        self.push(match () {
            () if is_strong => bold(text),
            () if is_emphasized => italic(text),
            () => roman(text),
        });
    }

    fn push(&mut self, inline: Inline) {
        match (self.line.last_mut(), inline) {
            (Some(Inline::Roman(last)), Inline::Roman(text)) | (Some(Inline::Bold(last)), Inline::Bold(text)) => {
                last.push_str(&text);
            }
            (_, inline) => self.line.push(inline),
        }
    }

    fn flush_block(&mut self) {
        self.state.is_new_item = false;
        if !self.line.is_empty() {
            self.page.text(std::mem::take(&mut self.line));
        }
    }

    /// Writes a table row as a tagged paragraph: the first cell is the tag, and each other cell has a line of its own.
    fn write_row(&mut self) {
        let mut cells = std::mem::take(&mut self.state.cells).into_iter();
        self.page.control("TP", []).text(cells.next().unwrap_or_default());
        let columns = &self.state.columns;
        let filled = columns.iter().skip(1).zip(cells).filter(|(_, cell)| !cell.is_empty());
        for (index, (column, mut cell)) in filled.enumerate() {
            if index > 0 {
                self.page.control("br", []);
            }
            if columns.len() > 2 && !UNLABELLED_COLUMNS.contains(&plain_text(column).as_str()) {
                cell.splice(0..0, column.iter().cloned().chain([roman(": ")]));
            }
            self.page.text(cell);
        }
    }
}

/// Returns the text without its fonts.
fn plain_text(inlines: &[Inline]) -> String {
    let texts = inlines.iter().map(|inline| match inline {
        Inline::Roman(text) | Inline::Italic(text) | Inline::Bold(text) => text.as_str(),
        Inline::LineBreak => " ",
    });
    texts.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn render(text: &str, section: Option<&str>) -> String {
        let mut page = Roff::new();
        append_markdown(&mut page, text, section, &|target| (target == "a.md").then(|| "a(7)".to_owned()));
        page.to_roff()
    }

    #[test]
    fn markup_does_not_reach_the_page() {
        let text = "# Title\n\nSee [one\ntwo](a.md), <http://h/> and *this*.\n\n```\n.start\n```\n\n\
                    | key | cost | meaning |\n| - | - | - |\n| `a\\|b` | 1 | x |\n\n3. first\n   * inner\n";
        let expected = ".PP\nSee one two [a(7)], http://h/ and \\fIthis\\fR.\n.PP\n.RS 4\n.nf\n\\&.start\n.fi\n.RE\n\
                        .TP\n\\fBa|b\\fR\ncost: 1\n.br\nx\n.IP 3. 4\nfirst\n.RS 4\n.IP \\(bu 4\ninner\n.RE\n";
        assert_eq!(render(text, None), expected);
    }

    #[test]
    fn a_section_ends_at_the_next_one() {
        let text = "## a\n\none\n\n## b\n\n### Part\n\ntwo\n\n## c\n\nthree\n";
        assert_eq!(render(text, Some("b")), ".SH PART\n.PP\ntwo\n");
    }
}
