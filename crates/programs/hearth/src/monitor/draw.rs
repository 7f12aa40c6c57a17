//! Lays out the screen: one column on a terminal of 80 characters, and the nodes next to the groups on a wide terminal.

use super::rows::{self, wrap_text};
use super::screen::MonitorScreen;
use hearth_api::Status;
use hearth_display::labels::cluster_label;
use hearth_display::sanitize;
use ratatui::Frame;
use ratatui::layout::{Constraint, Layout, Rect};
use ratatui::style::{Modifier, Style};
use ratatui::text::Line;
use ratatui::widgets::{Block, Clear, Paragraph, Wrap};

const KEY_HELP: &str = " t move here  s move away  h fail back  c clear  w why";
const WIDE_KEY_HELP: &str = " up/down select  t move here  s move away  h fail back  c clear failures  w why";
/// The terminal width from which the nodes are shown next to the groups.
const WIDE_MIN_COLUMNS: u16 = 120;
/// The minimum height of the timeline: its heading and three lines.
const TIMELINE_MIN_HEIGHT: u16 = 4;

/// Draws the whole screen.
pub(super) fn draw_screen(frame: &mut Frame<'_>, screen: &MonitorScreen) {
    let area = frame.area();
    let status = match &screen.status {
        Ok(status) => status,
        Err(error) => {
            let text = format!("{}\n\nRetrying every second. q: quit", sanitize(error));
            return frame.render_widget(Paragraph::new(text).wrap(Wrap { trim: true }), area);
        }
    };

    // The summary ends with the remedy, so it is never truncated.
    let style = screen.style(cluster_label(status).0).add_modifier(Modifier::BOLD);
    let summary: Vec<Line<'_>> =
        wrap_text(&sanitize(&status.summary), area.width.into()).into_iter().map(Line::raw).collect();
    let heights = [Constraint::Length(summary.len().max(2) as u16), Constraint::Fill(1), Constraint::Length(1)];
    let [head, body, keys] = Layout::vertical(heights).areas(area);
    frame.render_widget(Paragraph::new(summary).style(style), head);

    let timeline_area = draw_cluster(frame, screen, status, body);
    let title = if screen.is_verbose { "All events, newest first" } else { "Important events, newest first" };
    draw_section(
        frame,
        timeline_area,
        title,
        rows::timeline_lines(screen, timeline_area.width.into(), timeline_area.height.into()),
        0,
    );

    let help = if area.width >= WIDE_MIN_COLUMNS { WIDE_KEY_HELP } else { KEY_HELP };
    let help = format!("{help}  v {} events  q quit", if screen.is_verbose { "fewer" } else { "all" });
    frame.render_widget(Paragraph::new(help).style(Style::new().add_modifier(Modifier::REVERSED)), keys);

    if let Some(question) = &screen.confirmation {
        draw_popup(frame, &format!("{}\n\ny: yes    any other key: no", question.text));
    } else if let Some(text) = &screen.popup {
        draw_popup(frame, &format!("{text}\n\nEsc: close"));
    }
}

/// Draws the groups and the nodes at the top of `area`, and returns the part that is left for the timeline.
fn draw_cluster(frame: &mut Frame<'_>, screen: &MonitorScreen, status: &Status, area: Rect) -> Rect {
    let is_wide = area.width >= WIDE_MIN_COLUMNS;
    let [left, right] = match is_wide {
        true => Layout::horizontal([Constraint::Fill(2), Constraint::Fill(1)]).spacing(2).areas(area),
        false => [area, area],
    };

    let (groups, selected) = rows::group_lines(screen, status, left.width.into(), is_wide);
    let available = area.height.saturating_sub(TIMELINE_MIN_HEIGHT);
    let height_of = |lines: &[Line<'_>]| lines.len().min(available.into()) as u16 + 1;
    let max_nodes_height =
        if is_wide { available } else { (available / 2).max(available.saturating_sub(height_of(&groups))) };
    let mut nodes = rows::node_lines(screen, status, right.width.into(), true);
    if nodes.len() >= max_nodes_height.into() {
        nodes = rows::node_lines(screen, status, right.width.into(), false);
    }

    let nodes_height = height_of(&nodes).min(max_nodes_height);
    let groups_height = height_of(&groups).min(if is_wide { available } else { available - nodes_height });
    let nodes_top = if is_wide { 0 } else { groups_height };

    // Scroll until the selected group is visible. If it is taller than its section, show its first lines.
    let hidden = selected.end.saturating_sub(groups_height.saturating_sub(1).into()).min(selected.start);
    draw_section(frame, Rect { height: groups_height, ..left }, "Groups and resources", groups, hidden);
    draw_section(frame, Rect { y: area.y + nodes_top, height: nodes_height, ..right }, "Nodes", nodes, 0);

    let used = groups_height.max(nodes_top + nodes_height);
    let used = used + u16::from(is_wide && used < available);
    Rect { y: area.y + used, height: area.height - used, ..area }
}

/// Draws a heading and the lines after the first `hidden` ones. If some lines do not fit, the heading shows the visible
/// range.
fn draw_section(frame: &mut Frame<'_>, area: Rect, title: &str, lines: Vec<Line<'static>>, hidden: usize) {
    let [head, body] = Layout::vertical([Constraint::Length(1), Constraint::Fill(1)]).areas(area);
    let title = match lines.len() > body.height.into() {
        true => format!("{title} (lines {}-{} of {})", hidden + 1, hidden + usize::from(body.height), lines.len()),
        false => title.to_owned(),
    };
    frame.render_widget(Line::styled(title, Style::new().add_modifier(Modifier::UNDERLINED)), head);
    frame.render_widget(Paragraph::new(lines.into_iter().skip(hidden).collect::<Vec<_>>()), body);
}

/// Draws a centered pop-up window that is as tall as its text needs.
fn draw_popup(frame: &mut Frame<'_>, text: &str) {
    let area = frame.area();
    let width = area.width.min(76);
    let inner_width = usize::from(width.saturating_sub(2));
    let lines: usize = text.lines().map(|line| wrap_text(&sanitize(line), inner_width).len()).sum();
    let height = (lines as u16 + 2).min(area.height);
    let popup_area = Rect::new((area.width - width) / 2, (area.height - height) / 2, width, height);

    frame.render_widget(Clear, popup_area);
    let lines: Vec<Line<'_>> = text.lines().map(|line| Line::raw(sanitize(line).into_owned())).collect();
    frame.render_widget(Paragraph::new(lines).wrap(Wrap { trim: false }).block(Block::bordered()), popup_area);
}
