//! The screen as text, for 80 columns and more. Colours only repeat what words say.

use super::screen::Screen;
use crate::clock;
use crate::page::clean;
use hearth_control::{NodeView, Status, TimelineEvent};
use ratatui::Frame;
use ratatui::layout::{Constraint, Layout, Rect};
use ratatui::style::{Color, Modifier, Style};
use ratatui::text::{Line, Span};
use ratatui::widgets::{Block, Clear, Paragraph, Wrap};

const KEYS: &str = " t take here  s give away  h all home  w why  c clear  up/down choose  q quit";

/// Draws all of it.
pub(super) fn draw(frame: &mut Frame<'_>, screen: &Screen) {
    let status = match &screen.status {
        Ok(status) => status,
        Err(trouble) => {
            let text = format!("{}\n\nIt is asked again and again. q: quit", clean(trouble));
            return frame.render_widget(Paragraph::new(text).wrap(Wrap { trim: true }), frame.area());
        }
    };
    let nodes = nodes(screen, status);
    let width = usize::from(frame.area().width);
    let groups = groups(screen, width);
    let reason = groups.len().saturating_sub(screen.groups().len());
    // The first sentences end with what to do: they are never cut for what stands below them.
    let summary = clean(&status.summary).into_owned();
    let sentences = folded(&summary, width).len().max(2);
    // The timeline gets what is left, and at least its heading and three events.
    let wanted = [sentences, nodes.len() + 1, groups.len() + 1].map(|lines| Constraint::Max(lines as u16));
    let rows = [wanted[0], wanted[1], wanted[2], Constraint::Min(4), Constraint::Length(1)];
    let [head, upper, middle, lower, keys] = Layout::vertical(rows).areas(frame.area());
    let tone = screen.tone(&status.health);
    let summary = Paragraph::new(summary).style(tone.add_modifier(Modifier::BOLD));
    frame.render_widget(summary.wrap(Wrap { trim: true }), head);
    section(frame, upper, "Nodes", nodes, 0);
    // The chosen one is always on the screen, with its reason.
    let end = screen.place() + 1 + reason;
    let hidden = end.saturating_sub(usize::from(middle.height.saturating_sub(1)).max(1));
    section(frame, middle, "Groups", groups, hidden);
    let fit = usize::from(lower.height.saturating_sub(1));
    let newest = screen.events.iter().rev().take(fit).flat_map(|event| told(screen, event, width));
    section(frame, lower, "Timeline, newest first", newest.take(fit).collect(), 0);
    frame.render_widget(Paragraph::new(KEYS).style(Style::new().add_modifier(Modifier::REVERSED)), keys);
    if let Some(question) = &screen.question {
        window(frame, &format!("{}\n\ny: yes    any other key: no", question.text));
    } else if let Some(text) = &screen.told {
        window(frame, &format!("{text}\n\nEsc: close"));
    }
}

fn section(frame: &mut Frame<'_>, area: Rect, title: &'static str, lines: Vec<Line<'static>>, hidden: usize) {
    let [head, body] = Layout::vertical([Constraint::Length(1), Constraint::Fill(1)]).areas(area);
    frame.render_widget(Line::styled(title, Style::new().add_modifier(Modifier::UNDERLINED)), head);
    frame.render_widget(Paragraph::new(lines).scroll((hidden as u16, 0)), body);
}

/// Each node, and below it its paths from here.
fn nodes(screen: &Screen, status: &Status) -> Vec<Line<'static>> {
    let widest = status.nodes.iter().map(|node| node.name.chars().count()).max().unwrap_or(0);
    status.nodes.iter().flat_map(|node| machine(screen, node, widest)).collect()
}

fn machine(screen: &Screen, node: &NodeView, widest: usize) -> Vec<Line<'static>> {
    let (health, state) = match (node.online, node.unclean) {
        (true, _) => ("ok", "online".to_owned()),
        (false, true) => ("failed", format!("{}, may still run its groups", node.state)),
        (false, false) => ("degraded", node.state.clone()),
    };
    let mut first = vec![
        Span::raw(format!("  {:widest$}  ", clean(&node.name))),
        Span::styled(clean(&state).into_owned(), screen.tone(health)),
    ];
    if node.local {
        first.push(Span::raw(", this node"));
        return vec![Line::from(first)];
    }
    let links = node.links.iter().map(|link| {
        let mut text = format!("  {:widest$}    {} {}", "", clean(&link.name), clean(&link.state));
        if let (Some(round_trip), "up") = (link.rtt_us, &*link.state) {
            let lost = f64::from(link.loss_permille) / 10.0;
            text += &format!(", {:.1} ms, {lost:.1} % lost", round_trip as f64 / 1e3);
        }
        Line::styled(text, screen.tone(if link.state == "up" { "" } else { "failed" }))
    });
    std::iter::once(Line::from(first)).chain(links).collect()
}

/// Each group; below the chosen one why it is where it is.
fn groups(screen: &Screen, width: usize) -> Vec<Line<'static>> {
    let widest = screen.groups().iter().map(|group| group.label().chars().count()).max().unwrap_or(0).min(40);
    let mut lines = Vec::new();
    for (at, group) in screen.groups().iter().enumerate() {
        let is_chosen = at == screen.place();
        let place = group.node.as_ref().map(|node| format!(" on {node}")).unwrap_or_default();
        let health = if group.is_down() { "failed" } else { "ok" };
        lines.push(Line::from(vec![
            Span::raw(format!("{} {:widest$}  ", if is_chosen { '>' } else { ' ' }, clean(group.label()))),
            Span::styled(clean(&group.state).into_owned(), screen.tone(health)),
            Span::raw(clean(&place).into_owned()),
        ]));
        if is_chosen && !group.reason.is_empty() {
            let reason = folded(&clean(&group.reason), width.saturating_sub(4));
            lines.extend(reason.iter().map(|part| Line::raw(format!("    {part}"))));
        }
    }
    lines
}

/// One event; what somebody should read is never cut.
fn told(screen: &Screen, event: &TimelineEvent, width: usize) -> Vec<Line<'static>> {
    let (mark, health) = match event.severity.as_str() {
        "error" => ('E', "failed"),
        "warning" => ('W', "degraded"),
        _ => (' ', ""),
    };
    let time = clock::local(event.wall_ms, &screen.zone).strftime("%H:%M:%S").to_string();
    let (mut head, text) = (format!("  {time} {mark} "), clean(&event.text));
    let room = width.saturating_sub(head.len());
    let parts = match health.is_empty() && text.chars().count() > room {
        true => vec![text.chars().take(room.saturating_sub(3)).chain("...".chars()).collect()],
        false => folded(&text, room),
    };
    let mut lines = Vec::new();
    for part in parts {
        lines.push(Line::styled(format!("{head}{part}"), screen.tone(health)));
        head = " ".repeat(head.len());
    }
    lines
}

/// The text in lines that end with a whole word, as far as words fit.
fn folded(text: &str, width: usize) -> Vec<String> {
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

/// A text in front of everything else, as large as it needs to be.
fn window(frame: &mut Frame<'_>, text: &str) {
    let area = frame.area();
    let width = area.width.min(76);
    let inner = usize::from(width.saturating_sub(2));
    let lines: usize = text.lines().map(|line| folded(&clean(line), inner).len()).sum();
    let height = (lines as u16 + 2).min(area.height);
    let place = Rect::new((area.width - width) / 2, (area.height - height) / 2, width, height);
    frame.render_widget(Clear, place);
    let lines: Vec<Line<'_>> = text.lines().map(|line| Line::raw(clean(line).into_owned())).collect();
    frame.render_widget(Paragraph::new(lines).wrap(Wrap { trim: false }).block(Block::bordered()), place);
}

impl Screen {
    /// The colour of a health; none on a screen without colours.
    fn tone(&self, health: &str) -> Style {
        match health {
            _ if !self.colour => Style::new(),
            "ok" => Style::new().fg(Color::Green),
            "degraded" => Style::new().fg(Color::Yellow),
            "failed" => Style::new().fg(Color::Red),
            _ => Style::new(),
        }
    }
}
