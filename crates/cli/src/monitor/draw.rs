//! The layout of the screen: one column from 80 characters, and nodes beside the groups on a wide terminal.

use super::rows::{self, folded};
use super::screen::Screen;
use crate::labels::cluster_label;
use crate::page::clean;
use hearth_control::Status;
use ratatui::Frame;
use ratatui::layout::{Constraint, Layout, Rect};
use ratatui::style::{Modifier, Style};
use ratatui::text::Line;
use ratatui::widgets::{Block, Clear, Paragraph, Wrap};

const KEYS: &str = " t move here  s move away  h fail back  c clear  w why";
const WIDE_KEYS: &str = " up/down select  t move here  s move away  h fail back  c clear failures  w why";
/// From this width on, the nodes are shown beside the groups.
const WIDE: u16 = 120;
/// The timeline keeps at least its heading and three lines.
const TIMELINE_MIN: u16 = 4;

/// Draws the whole screen.
pub(super) fn draw(frame: &mut Frame<'_>, screen: &Screen) {
    let area = frame.area();
    let status = match &screen.status {
        Ok(status) => status,
        Err(error) => {
            let text = format!("{}\n\nRetrying every second. q: quit", clean(error));
            return frame.render_widget(Paragraph::new(text).wrap(Wrap { trim: true }), area);
        }
    };
    // The summary ends with what to do, so it is never cut short.
    let style = screen.style(cluster_label(status).0).add_modifier(Modifier::BOLD);
    let summary: Vec<Line<'_>> =
        folded(&clean(&status.summary), area.width.into()).into_iter().map(Line::raw).collect();
    let heights = [Constraint::Length(summary.len().max(2) as u16), Constraint::Fill(1), Constraint::Length(1)];
    let [head, body, keys] = Layout::vertical(heights).areas(area);
    frame.render_widget(Paragraph::new(summary).style(style), head);
    let rest = draw_cluster(frame, screen, status, body);
    let title = if screen.is_verbose { "All events, newest first" } else { "Important events, newest first" };
    section(frame, rest, title, rows::events(screen, status, rest.width.into(), rest.height.into()), 0);
    let help = if area.width >= WIDE { WIDE_KEYS } else { KEYS };
    let help = format!("{help}  v {} events  q quit", if screen.is_verbose { "fewer" } else { "all" });
    frame.render_widget(Paragraph::new(help).style(Style::new().add_modifier(Modifier::REVERSED)), keys);
    if let Some(question) = &screen.question {
        window(frame, &format!("{}\n\ny: yes    any other key: no", question.text));
    } else if let Some(text) = &screen.told {
        window(frame, &format!("{text}\n\nEsc: close"));
    }
}

/// Draws the groups and the nodes at the top of `area`, and returns the part that is left for the timeline.
fn draw_cluster(frame: &mut Frame<'_>, screen: &Screen, status: &Status, area: Rect) -> Rect {
    let is_wide = area.width >= WIDE;
    let [left, right] = match is_wide {
        true => Layout::horizontal([Constraint::Fill(2), Constraint::Fill(1)]).spacing(2).areas(area),
        false => [area, area],
    };
    let (groups, selected) = rows::groups(screen, status, left.width.into(), is_wide);
    let available = area.height.saturating_sub(TIMELINE_MIN);
    let height_of = |lines: &[Line<'_>]| lines.len().min(available.into()) as u16 + 1;
    let limit = if is_wide { available } else { (available / 2).max(available.saturating_sub(height_of(&groups))) };
    let mut nodes = rows::nodes(screen, status, right.width.into(), true);
    if nodes.len() >= limit.into() {
        nodes = rows::nodes(screen, status, right.width.into(), false);
    }
    let nodes_height = height_of(&nodes).min(limit);
    let groups_height = height_of(&groups).min(if is_wide { available } else { available - nodes_height });
    let nodes_top = if is_wide { 0 } else { groups_height };
    // Scroll until the selected group is visible. If it is taller than its section, its first lines win.
    let hidden = selected.end.saturating_sub(groups_height.saturating_sub(1).into()).min(selected.start);
    section(frame, Rect { height: groups_height, ..left }, "Groups and resources", groups, hidden);
    section(frame, Rect { y: area.y + nodes_top, height: nodes_height, ..right }, "Nodes", nodes, 0);
    let used = groups_height.max(nodes_top + nodes_height);
    let used = used + u16::from(is_wide && used < available);
    Rect { y: area.y + used, height: area.height - used, ..area }
}

/// Draws a heading and the lines after the first `hidden` ones. The heading says so if some lines do not fit.
fn section(frame: &mut Frame<'_>, area: Rect, title: &str, lines: Vec<Line<'static>>, hidden: usize) {
    let [head, body] = Layout::vertical([Constraint::Length(1), Constraint::Fill(1)]).areas(area);
    let title = match lines.len() > body.height.into() {
        true => format!("{title} (lines {}-{} of {})", hidden + 1, hidden + usize::from(body.height), lines.len()),
        false => title.to_owned(),
    };
    frame.render_widget(Line::styled(title, Style::new().add_modifier(Modifier::UNDERLINED)), head);
    frame.render_widget(Paragraph::new(lines.into_iter().skip(hidden).collect::<Vec<_>>()), body);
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
