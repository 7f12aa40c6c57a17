//! Builds the lines of each section of the screen. Colours never carry information that the text lacks.

use super::screen::MonitorScreen;
use hearth_api::{GroupView, Status, TimelineEvent};
use hearth_display::labels::{self, StateLabel};
use hearth_display::status::{format_percent, has_meaningful_ratio};
use hearth_display::{Tone, clock, sanitize};
use hearth_types::output::shorten_text;
use ratatui::style::{Color, Modifier, Style};
use ratatui::text::{Line, Span};
use std::ops::Range;

/// The width of the state column, which fits `running on` and a typical node name.
const STATE_WIDTH: usize = 24;

/// Returns the lines of all groups with their resources, and the range that belongs to the selected group. A wide terminal
/// also shows availability and agents.
pub(super) fn group_lines(
    screen: &MonitorScreen,
    status: &Status,
    width: usize,
    is_wide: bool,
) -> (Vec<Line<'static>>, Range<usize>) {
    let group_widths = status.groups.iter().map(|group| group.label().chars().count());
    let resource_widths = status.resources.iter().map(|resource| resource.id.chars().count() + 2);
    let longest_name = group_widths.chain(resource_widths).max().unwrap_or(0);
    let other_columns = STATE_WIDTH + 4 + if is_wide { 20 } else { 0 };
    let name_width = longest_name.min(width.saturating_sub(other_columns));

    let row = |marker: char, name: &str, style: Style, (tone, state): StateLabel, extra: String| {
        Line::from(vec![
            Span::styled(format!("{marker} {:name_width$}  ", shorten_text(&sanitize(name), name_width)), style),
            Span::styled(format!("{:STATE_WIDTH$}", sanitize(&state)), screen.style(tone)),
            Span::raw(if is_wide { format!("  {}", sanitize(&extra)) } else { String::new() }),
        ])
    };

    let (mut lines, mut selected, selected_index) = (Vec::new(), 0..0, screen.selected_index());
    for (index, group) in status.groups.iter().enumerate() {
        let (start, is_selected) = (lines.len(), index == selected_index);
        let (marker, bold) = (if is_selected { '>' } else { ' ' }, Style::new().add_modifier(Modifier::BOLD));
        lines.push(row(
            marker,
            group.label(),
            bold,
            labels::group_label(status, group),
            availability_text(status, group),
        ));
        if is_selected && group.is_down() && !status.is_explained_in_summary(group) {
            lines.extend(wrap_indented(&group.reason, 4, width, Style::new()));
        }

        for resource in status.group_members(group) {
            let label = labels::resource_label(status, resource);
            lines.push(row(' ', &format!("  {}", resource.id), Style::new(), label, resource.agent.clone()));
            for failure in labels::resource_failures(status, resource) {
                lines.extend(wrap_indented(&labels::failure_text(failure), 6, width, screen.style(Tone::Warn)));
            }
        }
        if is_selected {
            selected = start..lines.len();
        }
    }
    (lines, selected)
}

fn availability_text(status: &Status, group: &GroupView) -> String {
    let availability = status.availability.iter().find(|availability| availability.group == group.id);
    let availability = availability.filter(|availability| has_meaningful_ratio(availability, status.wall_ms));
    availability.map(|availability| format!("{} available", format_percent(availability.month))).unwrap_or_default()
}

/// Returns the screen lines of all nodes, each with its heartbeat paths. Paths that are up are listed only if
/// `has_space` is true.
pub(super) fn node_lines(screen: &MonitorScreen, status: &Status, width: usize, has_space: bool) -> Vec<Line<'static>> {
    let name_width = status.nodes.iter().map(|node| node.name.chars().count()).max().unwrap_or(0);
    let mut lines = Vec::new();
    for node in &status.nodes {
        let (tone, state) = labels::node_label(status, node);
        lines.push(Line::from(vec![
            Span::raw(format!("  {:name_width$}  ", sanitize(&node.name))),
            Span::styled(state, screen.style(tone)),
            Span::raw(if node.local { " (this node)" } else { "" }),
        ]));

        for link in &node.links {
            let (tone, state) = labels::link_label(status, node, link);
            let is_shown = if tone == Tone::Good { has_space && !node.local } else { has_space || node.online };
            if is_shown {
                let style = if tone == Tone::Good { Style::new() } else { screen.style(tone) };
                lines.extend(wrap_indented(&format!("{}: {state}", link.name), 4, width, style));
            }
        }
    }
    lines
}

/// Returns the newest events that fit below a heading.
pub(super) fn timeline_lines(screen: &MonitorScreen, width: usize, height: usize) -> Vec<Line<'static>> {
    let shown = screen.events.iter().rev().filter(|event| screen.is_verbose || labels::is_important_event(event));
    shown.flat_map(|event| event_lines(screen, event, width)).take(height.saturating_sub(1)).collect()
}

/// Returns the lines of one event. Warnings and errors are wrapped, and other events are cut at the margin.
fn event_lines(screen: &MonitorScreen, event: &TimelineEvent, width: usize) -> Vec<Line<'static>> {
    let (marker, style) = match event.severity.as_str() {
        "error" => ('E', screen.style(Tone::Bad)),
        "warning" => ('W', screen.style(Tone::Warn)),
        _ => (' ', Style::new()),
    };

    let time = clock::local_time(event.wall_ms, &screen.zone).strftime("%H:%M:%S").to_string();
    let mut prefix = format!("  {time} {marker} ");
    let text = sanitize(&labels::event_sentence(event)).into_owned();
    let text_width = width.saturating_sub(prefix.len());
    let parts = if marker == ' ' { vec![shorten_text(&text, text_width)] } else { wrap_text(&text, text_width) };

    let mut lines = Vec::new();
    for part in parts {
        lines.push(Line::styled(format!("{prefix}{part}"), style));
        prefix = " ".repeat(prefix.len());
    }
    lines
}

fn wrap_indented(text: &str, indent: usize, width: usize, style: Style) -> Vec<Line<'static>> {
    let parts = wrap_text(&sanitize(text), width.saturating_sub(indent));
    parts.iter().map(|part| Line::styled(format!("{:indent$}{part}", ""), style)).collect()
}

/// Wraps the text at spaces, and splits words that are longer than a line.
pub(super) fn wrap_text(text: &str, width: usize) -> Vec<String> {
    let width = width.max(1);
    let mut lines = vec![String::new()];
    let mut used = 0;
    for word in text.split(' ') {
        let chars: Vec<char> = word.chars().collect();
        let space = usize::from(used > 0);
        if used + space + chars.len() > width && used > 0 {
            lines.push(String::new());
            used = 0;
        } else if let Some(line) = lines.last_mut().filter(|_| space > 0) {
            line.push(' ');
            used += 1;
        }

        for part in chars.chunks(width) {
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

impl MonitorScreen {
    /// Returns the style of a tone, which is plain on a screen without colours.
    pub(super) fn style(&self, tone: Tone) -> Style {
        match tone {
            _ if !self.colour => Style::new(),
            Tone::Good => Style::new().fg(Color::Green),
            Tone::Warn => Style::new().fg(Color::Yellow),
            Tone::Bad => Style::new().fg(Color::Red),
            Tone::Heading | Tone::Dim => Style::new(),
        }
    }
}
