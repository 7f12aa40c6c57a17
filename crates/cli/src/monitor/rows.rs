//! The lines of each section of the screen. Colours only repeat what the words say.

use super::screen::Screen;
use crate::clock;
use crate::labels::{self, Label};
use crate::page::{Tone, clean};
use crate::view::percent;
use hearth_control::{GroupView, Status, TimelineEvent};
use ratatui::style::{Color, Modifier, Style};
use ratatui::text::{Line, Span};
use std::ops::Range;

/// The width of the column of states, which fits `running on` and a usual node name.
const STATE_WIDTH: usize = 24;

/// Returns the lines of all groups with their resources, and the range that belongs to the selected group. A wide terminal
/// also shows availability and agents.
pub(super) fn groups(
    screen: &Screen,
    status: &Status,
    width: usize,
    is_wide: bool,
) -> (Vec<Line<'static>>, Range<usize>) {
    let names = status.groups.iter().map(|group| group.label().chars().count());
    let name_width = names.chain(status.resources.iter().map(|it| it.id.chars().count() + 2)).max().unwrap_or(0);
    let name_width = name_width.min(width.saturating_sub(STATE_WIDTH + 4 + if is_wide { 20 } else { 0 }));
    let row = |marker: char, name: &str, style: Style, (tone, state): Label, extra: String| {
        Line::from(vec![
            Span::styled(format!("{marker} {:name_width$}  ", shortened(&clean(name), name_width)), style),
            Span::styled(format!("{:STATE_WIDTH$}", clean(&state)), screen.style(tone)),
            Span::raw(if is_wide { format!("  {}", clean(&extra)) } else { String::new() }),
        ])
    };
    let (mut lines, mut selected, selected_index) = (Vec::new(), 0..0, screen.place());
    for (index, group) in status.groups.iter().enumerate() {
        let (start, is_selected) = (lines.len(), index == selected_index);
        let (marker, bold) = (if is_selected { '>' } else { ' ' }, Style::new().add_modifier(Modifier::BOLD));
        lines.push(row(marker, group.label(), bold, labels::group_label(status, group), availability(status, group)));
        if is_selected && group.is_down() && !status.summary.contains(group.reason.trim_end_matches('.')) {
            lines.extend(indented(&group.reason, 4, width, Style::new()));
        }
        for resource in labels::members(status, group) {
            let label = labels::resource_label(status, resource);
            lines.push(row(' ', &format!("  {}", resource.id), Style::new(), label, resource.agent.clone()));
            for failure in labels::failures(status, resource) {
                lines.extend(indented(&labels::failure_text(failure), 6, width, screen.style(Tone::Warn)));
            }
        }
        if is_selected {
            selected = start..lines.len();
        }
    }
    (lines, selected)
}

fn availability(status: &Status, group: &GroupView) -> String {
    let served = status.served.iter().find(|served| served.group == group.id);
    served.map(|served| format!("{} available", percent(served.month))).unwrap_or_default()
}

/// Returns the lines of all nodes with the heartbeat paths to them. Paths that are up are omitted unless `has_space`.
pub(super) fn nodes(screen: &Screen, status: &Status, width: usize, has_space: bool) -> Vec<Line<'static>> {
    let name_width = status.nodes.iter().map(|node| node.name.chars().count()).max().unwrap_or(0);
    let mut lines = Vec::new();
    for node in &status.nodes {
        let (tone, state) = labels::node_label(status, node);
        lines.push(Line::from(vec![
            Span::raw(format!("  {:name_width$}  ", clean(&node.name))),
            Span::styled(state, screen.style(tone)),
            Span::raw(if node.local { " (this node)" } else { "" }),
        ]));
        for link in &node.links {
            let (tone, state) = labels::link_label(node, link);
            let is_shown = if tone == Tone::Good { has_space && !node.local } else { has_space || node.online };
            if is_shown {
                let style = if tone == Tone::Good { Style::new() } else { screen.style(tone) };
                lines.extend(indented(&format!("{}: {state}", link.name), 4, width, style));
            }
        }
    }
    lines
}

/// Returns the newest events that fit below a heading.
pub(super) fn events(screen: &Screen, status: &Status, width: usize, height: usize) -> Vec<Line<'static>> {
    let shown = screen.events.iter().rev().filter(|event| screen.is_verbose || labels::is_important(event));
    shown.flat_map(|event| event_lines(screen, status, event, width)).take(height.saturating_sub(1)).collect()
}

/// Returns the lines of one event. Warnings and errors are wrapped, and other events are cut at the margin.
fn event_lines(screen: &Screen, status: &Status, event: &TimelineEvent, width: usize) -> Vec<Line<'static>> {
    let (mark, style) = match event.severity.as_str() {
        "error" => ('E', screen.style(Tone::Bad)),
        "warning" => ('W', screen.style(Tone::Warn)),
        _ => (' ', Style::new()),
    };
    let time = clock::local(event.wall_ms, &screen.zone).strftime("%H:%M:%S").to_string();
    let (mut head, text) = (format!("  {time} {mark} "), clean(&labels::event_text(status, event)).into_owned());
    let text_width = width.saturating_sub(head.len());
    let parts = if mark == ' ' { vec![shortened(&text, text_width)] } else { folded(&text, text_width) };
    let mut lines = Vec::new();
    for part in parts {
        lines.push(Line::styled(format!("{head}{part}"), style));
        head = " ".repeat(head.len());
    }
    lines
}

fn indented(text: &str, indent: usize, width: usize, style: Style) -> Vec<Line<'static>> {
    let parts = folded(&clean(text), width.saturating_sub(indent));
    parts.iter().map(|part| Line::styled(format!("{:indent$}{part}", ""), style)).collect()
}

fn shortened(text: &str, width: usize) -> String {
    match text.chars().count() > width {
        true => text.chars().take(width.saturating_sub(3)).chain("...".chars()).collect(),
        false => text.to_owned(),
    }
}

/// Wraps the text at spaces, and splits words that are longer than a line.
pub(super) fn folded(text: &str, width: usize) -> Vec<String> {
    let width = width.max(1);
    let mut lines = vec![String::new()];
    let mut used = 0;
    for word in text.split(' ') {
        let letters: Vec<char> = word.chars().collect();
        let space = usize::from(used > 0);
        if used + space + letters.len() > width && used > 0 {
            lines.push(String::new());
            used = 0;
        } else if let Some(line) = lines.last_mut().filter(|_| space > 0) {
            line.push(' ');
            used += 1;
        }
        for part in letters.chunks(width) {
            if used + part.len() > width {
                lines.push(String::new());
                used = 0;
            }
            if let Some(line) = lines.last_mut() {
                line.extend(part);
            }
            used += part.len();
        }
    }
    lines
}

impl Screen {
    /// Returns the style of a tone, which is plain on a screen without colours.
    pub(super) fn style(&self, tone: Tone) -> Style {
        match tone {
            _ if !self.colour => Style::new(),
            Tone::Good => Style::new().fg(Color::Green),
            Tone::Warn => Style::new().fg(Color::Yellow),
            Tone::Bad => Style::new().fg(Color::Red),
            Tone::Head | Tone::Dim => Style::new(),
        }
    }
}
