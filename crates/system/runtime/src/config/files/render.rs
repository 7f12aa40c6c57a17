//! Renders diagnostics as text: location, source line, caret and remedy.

use annotate_snippets::{AnnotationKind, Group, Level, Origin, Patch, Renderer, Snippet};
use hearth_config::{Diagnostic, FileKind, Level as Severity, Sources};
use hearth_types::diagnostic;
use std::ops::Range;

/// Renders all diagnostics in order, followed by a summary line. Returns an empty string if there are none. Uses ANSI
/// colours if `colour` is true. Keys and passwords are masked, because the text goes to terminals and logs.
pub fn render_diagnostics(sources: &Sources, diagnostics: &[Diagnostic], colour: bool) -> String {
    if diagnostics.is_empty() {
        return String::new();
    }

    let masked = |kind| sources.text(kind).map(|text| hearth_config::mask_secrets(kind, text));
    let sources = &Sources {
        ha_cf: masked(FileKind::HaCf),
        haresources: masked(FileKind::Haresources),
        crm: masked(FileKind::Crm),
        authkeys: masked(FileKind::Authkeys),
        ..sources.clone()
    };

    let renderer = if colour { Renderer::styled() } else { Renderer::plain() };
    let mut text = String::new();
    for diagnostic in diagnostics {
        let path = sources.path(diagnostic.file.name());
        text.push_str(&renderer.render(&snippet_groups(sources.text(diagnostic.file), path, diagnostic)));
        text.push_str("\n\n");
    }
    text + &summary_line(diagnostics) + "\n"
}

/// Renders the diagnostics of one additional file, without a summary line. The caller must have masked the secrets in
/// `content`.
pub(crate) fn render_file(path: &str, content: &str, diagnostics: &[diagnostic::Diagnostic], colour: bool) -> String {
    let renderer = if colour { Renderer::styled() } else { Renderer::plain() };
    let render_diagnostic =
        |diagnostic| renderer.render(&snippet_groups(Some(content), path.to_owned(), diagnostic)) + "\n\n";
    diagnostics.iter().map(render_diagnostic).collect()
}

/// Returns the 1-based line and column of a diagnostic, or `None` if it concerns the whole file.
pub fn line_and_column(sources: &Sources, diagnostic: &Diagnostic) -> Option<(usize, usize)> {
    let before = sources.text(diagnostic.file)?.get(..diagnostic.span.as_ref()?.start)?;
    let line_start = before.rfind('\n').map_or(0, |index| index + 1);
    Some((before.matches('\n').count() + 1, before[line_start..].chars().count() + 1))
}

/// Returns the lines that contain `span`, the number of the first line, and the span relative to those lines. The
/// renderer gets only this excerpt, because it would otherwise scan a long file for every diagnostic.
fn excerpt(text: &str, span: Range<usize>) -> (&str, usize, Range<usize>) {
    let line_start = text[..span.start].rfind('\n').map_or(0, |index| index + 1);
    let end = text[span.end..].find('\n').map_or(text.len(), |index| span.end + index + 1);
    let line_number = text[..line_start].matches('\n').count() + 1;
    (&text[line_start..end], line_number, span.start - line_start..span.end - line_start)
}

fn snippet_groups<'a, File>(
    content: Option<&'a str>,
    path: String,
    diagnostic: &'a diagnostic::Diagnostic<File>,
) -> Vec<Group<'a>> {
    let level = match diagnostic.level {
        Severity::Error | Severity::Unsupported => Level::ERROR,
        Severity::Warning => Level::WARNING,
        Severity::Note => Level::NOTE,
    };

    let title = level.primary_title(diagnostic.title.as_str()).id(diagnostic.code);
    let help = diagnostic.help.as_deref();
    let Some((span, source)) = diagnostic.span.clone().zip(content) else {
        let group = Group::with_title(title);
        // The diagnostic for a missing or insecure file already contains its name.
        let group = if content.is_some() && diagnostic.code != "insecure-file" {
            group.element(Origin::path(path))
        } else {
            group
        };
        return vec![match help {
            Some(help) => group.element(Level::HELP.message(help)),
            None => group,
        }];
    };

    let (source, line, span) = excerpt(source, span);
    let mut annotation = AnnotationKind::Primary.span(span.clone());
    if !diagnostic.label.is_empty() {
        annotation = annotation.label(diagnostic.label.as_str());
    }
    let group = title.element(Snippet::source(source).line_start(line).path(path.clone()).annotation(annotation));

    match (&diagnostic.fix, help) {
        (Some(fix), help) => {
            let patch = Snippet::source(source).line_start(line).path(path).patch(Patch::new(span, fix.as_str()));
            vec![group, Level::HELP.secondary_title(help.unwrap_or("write")).element(patch)]
        }
        (None, Some(help)) => vec![group.element(Level::HELP.message(help))],
        (None, None) => vec![group],
    }
}

/// The end of the summary line if there is an error.
pub(crate) const REFUSAL_SUFFIX: &str = ": hearthd refuses these files";

fn summary_line(diagnostics: &[Diagnostic]) -> String {
    let count = |level: Severity, noun: &str| {
        let number = diagnostics.iter().filter(|diagnostic| diagnostic.level == level).count();
        (number > 0).then(|| format!("{number} {noun}{}", if number == 1 { "" } else { "s" }))
    };
    let parts = [count(Severity::Error, "error"), count(Severity::Warning, "warning"), count(Severity::Note, "note")];
    let end = if parts[0].is_some() { REFUSAL_SUFFIX } else { "" };
    parts.into_iter().flatten().collect::<Vec<_>>().join(", ") + end
}
