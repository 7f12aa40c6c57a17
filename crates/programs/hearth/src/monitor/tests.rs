//! Tests of the monitor's rendering, by default on a terminal of 80 columns, and of its key bindings.

use super::draw::draw_screen;
use super::screen::{Key, KeyAction, MonitorScreen};
use hearth_api::{GroupSelector, GroupView, Reply, Request, TimelineEvent};
use jiff::tz::TimeZone;
use ratatui::Terminal;
use ratatui::backend::TestBackend;

fn healthy_screen() -> MonitorScreen {
    let text = include_str!("../../../../../tests/cargo/cli/replies/healthy.json");
    let Reply::Status { status } = serde_json::from_str(text).expect("a reply") else { panic!("no status") };
    MonitorScreen {
        status: Ok(*status),
        events: Vec::new(),
        selected_group: None,
        confirmation: None,
        popup: None,
        is_verbose: false,
        colour: false,
        zone: TimeZone::UTC,
    }
}

fn render_screen(screen: &MonitorScreen) -> String {
    render_with_size(screen, 80, 24)
}

fn render_with_size(screen: &MonitorScreen, width: u16, height: u16) -> String {
    let mut terminal = Terminal::new(TestBackend::new(width, height)).expect("a terminal");
    terminal.draw(|frame| draw_screen(frame, screen)).expect("drawn");
    let buffer = terminal.backend().buffer();
    let row = |y| (0..width).map(|x| buffer[(x, y)].symbol()).collect::<String>().trim_end().to_owned();
    (0..height).map(row).collect::<Vec<_>>().join("\n")
}

#[test]
fn eighty_columns_without_colour_show_the_summary_nodes_and_keys() {
    let screen = healthy_screen();
    let text = render_screen(&screen);
    let status = screen.status.as_ref().expect("a status");
    let summary_start: String = status.summary.chars().take(40).collect();
    assert!(text.starts_with(&summary_start), "{text}");
    for node in &status.nodes {
        assert!(text.contains(&format!("  {}", node.name)), "{} is not in\n{text}", node.name);
    }
    assert!(text.contains("> "), "no group is selected\n{text}");
    assert!(text.ends_with("q quit"), "the keys are cut off\n{text}");
}

#[test]
fn resources_are_listed_and_a_wide_terminal_shows_more() {
    let screen = healthy_screen();
    let (narrow, wide) = (render_screen(&screen), render_with_size(&screen, 160, 24));
    for resource in &screen.status.as_ref().expect("a status").resources {
        let has_row =
            |text: &str, words: &[&str]| text.lines().any(|line| words.iter().all(|word| line.contains(word)));
        assert!(has_row(&narrow, &[&format!("    {} ", resource.id), "running"]), "{narrow}");
        assert!(has_row(&wide, &[&resource.id, "running", &resource.agent]), "{wide}");
    }
    assert!(wide.lines().any(|line| line.starts_with("Groups and resources") && line.ends_with("Nodes")), "{wide}");
}

#[test]
fn protocol_events_are_shown_on_request() {
    let mut screen = healthy_screen();
    let event = serde_json::json!({
        "id": 1, "wall_ms": 0, "at_ns": 0, "severity": "info", "name": "node-probed", "subject": "h2", "text": "h2 probed"
    });
    screen.events = vec![serde_json::from_value(event).expect("an event")];
    assert!(!render_screen(&screen).contains("h2 probed"));
    screen.handle_key(Key::Char('v'));
    assert!(render_screen(&screen).contains("h2 probed"));
}

/// Harm: the monitor crashes while its window is being resized.
#[test]
fn drawing_on_a_tiny_terminal_does_not_panic() {
    let mut screen = healthy_screen();
    screen.handle_key(Key::Char('h'));
    for (width, height) in [1, 10, 80, 120].into_iter().flat_map(|width| (1..12).map(move |height| (width, height))) {
        render_with_size(&screen, width, height);
    }
}

/// Harm: a long summary is truncated before the command that fixes the problem.
#[test]
fn long_summary_is_not_truncated() {
    let mut screen = healthy_screen();
    screen.status.as_mut().expect("a status").summary =
        "10.77.0.50/24/eth0 runs on web1, but web2 could not take over: \
        web2 could not start shop (shop.service failed: its main process exited with 203). Once that is fixed: \
        `hearth clear shop`."
            .into();
    let text = render_screen(&screen);
    assert!(text.contains("`hearth clear shop`."), "{text}");
    assert!(text.contains("Nodes\n") && text.contains("Important events, newest first"), "{text}");
}

/// Harm: an error is truncated before the part that gives the remedy.
#[test]
fn error_event_and_reason_of_the_selected_group_are_not_truncated() {
    let mut screen = healthy_screen();
    let text = "The disk has held up the failover, and nothing is started by it now: free or repair the disk of web2, then \
                hearthd restarts itself.";
    let event = |id: u64, severity: &str| TimelineEvent {
        incarnation: None,
        id,
        wall_ms: 0,
        at_ns: 0,
        cause: None,
        severity: severity.into(),
        name: "held-up".into(),
        subject: String::new(),
        text: text.into(),
        assignment: None,
    };
    screen.events = vec![event(1, "info"), event(2, "error")];

    let status = screen.status.as_mut().expect("a status");
    let mut group = GroupView { state: "blocked".into(), ..status.groups[0].clone() };
    group.reason =
        "it waits for web1, which may still run it and does not answer; if that is off, say so: `hearth node \
                    confirm-off web1`"
            .into();
    status.groups = (0..30).map(|number| GroupView { id: format!("web{number}"), ..group.clone() }).collect();
    screen.selected_group = Some("web29".into());

    let rendered = render_screen(&screen);
    let words: Vec<&str> = rendered.split_whitespace().collect();
    let is_complete = |text: &str| words.join(" ").contains(text);
    assert!(is_complete(text) && is_complete(&group.reason) && is_complete("> web29"), "{rendered}");
}

/// Harm: an accidental key press moves a service.
#[test]
fn command_is_sent_only_after_confirmation() {
    let mut screen = healthy_screen();
    let (local_node, group) = {
        let status = screen.status.as_mut().expect("a status");
        let local_node = status.local.clone();
        status.groups[0].node = Some(local_node.clone());
        (local_node, status.groups[0].id.clone())
    };

    assert_eq!(screen.handle_key(Key::Char('s')), KeyAction::Redraw);
    let text = render_screen(&screen);
    assert!(text.contains("Move") && text.contains(&local_node) && text.contains("y: yes"), "{text}");
    assert_eq!(screen.handle_key(Key::Escape), KeyAction::Redraw);
    assert_eq!(screen.handle_key(Key::Char('y')), KeyAction::Redraw, "the prompt was already dismissed");

    screen.handle_key(Key::Char('s'));
    let request = Request::Standby { which: GroupSelector::Groups(vec![group]), wait: true };
    assert_eq!(screen.handle_key(Key::Char('y')), KeyAction::Send(request));
}
