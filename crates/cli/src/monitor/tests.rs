//! The screen as a terminal of 80 columns shows it, and what keys lead to.

use super::draw::draw;
use super::screen::{Answer, Key, Screen};
use hearth_control::{GroupView, Reply, Request, TimelineEvent, Which};
use jiff::tz::TimeZone;
use ratatui::Terminal;
use ratatui::backend::TestBackend;

fn screen() -> Screen {
    let text = include_str!("../../../../tests/cargo/cli/replies/healthy.json");
    let Reply::Status { status } = serde_json::from_str(text).expect("a reply") else { panic!("no status") };
    Screen {
        status: Ok(*status),
        events: Vec::new(),
        chosen: None,
        question: None,
        told: None,
        is_verbose: false,
        colour: false,
        zone: TimeZone::UTC,
    }
}

fn shown(screen: &Screen) -> String {
    shown_on(screen, 80, 24)
}

fn shown_on(screen: &Screen, width: u16, height: u16) -> String {
    let mut terminal = Terminal::new(TestBackend::new(width, height)).expect("a terminal");
    terminal.draw(|frame| draw(frame, screen)).expect("drawn");
    let buffer = terminal.backend().buffer();
    let row = |y| (0..width).map(|x| buffer[(x, y)].symbol()).collect::<String>().trim_end().to_owned();
    (0..height).map(row).collect::<Vec<_>>().join("\n")
}

#[test]
fn eighty_columns_without_colour_say_what_matters() {
    let screen = screen();
    let text = shown(&screen);
    let status = screen.status.as_ref().expect("a status");
    let first: String = status.summary.chars().take(40).collect();
    assert!(text.starts_with(&first), "{text}");
    for node in &status.nodes {
        assert!(text.contains(&format!("  {}", node.name)), "{} is not in\n{text}", node.name);
    }
    assert!(text.contains("> "), "nothing is chosen\n{text}");
    assert!(text.ends_with("q quit"), "the keys are cut off\n{text}");
}

#[test]
fn resources_are_listed_and_a_wide_terminal_shows_more() {
    let screen = screen();
    let (narrow, wide) = (shown(&screen), shown_on(&screen, 160, 24));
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
    let mut screen = screen();
    let event = serde_json::json!({
        "id": 1, "wall_ms": 0, "at_ns": 0, "severity": "info", "name": "node-probed", "subject": "h2", "text": "h2 probed"
    });
    screen.events = vec![serde_json::from_value(event).expect("an event")];
    assert!(!shown(&screen).contains("h2 probed"));
    screen.press(Key::Letter('v'));
    assert!(shown(&screen).contains("h2 probed"));
}

/// Harm: the monitor crashes while its window is being resized.
#[test]
fn a_tiny_terminal_is_drawn() {
    let mut screen = screen();
    screen.press(Key::Letter('h'));
    for (width, height) in [1, 10, 80, 120].into_iter().flat_map(|width| (1..12).map(move |height| (width, height))) {
        shown_on(&screen, width, height);
    }
}

/// Harm: a long trouble is cut before the command that ends it.
#[test]
fn the_first_sentences_are_shown_whole() {
    let mut screen = screen();
    screen.status.as_mut().expect("a status").summary =
        "10.77.0.50/24/eth0 runs on web1, but web2 could not take over: \
        web2 could not start shop (shop.service failed: its main process exited with 203). Once that is fixed: \
        `hearth clear shop`."
            .into();
    let text = shown(&screen);
    assert!(text.contains("`hearth clear shop`."), "{text}");
    assert!(text.contains("Nodes\n") && text.contains("Important events, newest first"), "{text}");
}

/// Harm: of an error the half is read that does not say what to do.
#[test]
fn an_error_and_the_reason_of_the_chosen_group_are_shown_whole() {
    let mut screen = screen();
    let text = "The disk has held up the failover, and nothing is started by it now: free or repair the disk of web2, then \
                hearthd restarts itself.";
    let event = |id: u64, severity: &str| TimelineEvent {
        run: None,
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
    screen.chosen = Some("web29".into());
    let shown = shown(&screen);
    let words: Vec<&str> = shown.split_whitespace().collect();
    let is_whole = |text: &str| words.join(" ").contains(text);
    assert!(is_whole(text) && is_whole(&group.reason) && is_whole("> web29"), "{shown}");
}

/// Harm: a finger on the wrong key moves a service.
#[test]
fn an_order_is_given_only_after_a_yes_to_what_it_will_do() {
    let mut screen = screen();
    let (here, group) = {
        let status = screen.status.as_mut().expect("a status");
        let here = status.local.clone();
        status.groups[0].node = Some(here.clone());
        (here, status.groups[0].id.clone())
    };
    assert_eq!(screen.press(Key::Letter('s')), Answer::Nothing);
    let text = shown(&screen);
    assert!(text.contains("Move") && text.contains(&here) && text.contains("y: yes"), "{text}");
    assert_eq!(screen.press(Key::Escape), Answer::Nothing);
    assert_eq!(screen.press(Key::Letter('y')), Answer::Nothing, "the question was answered already");
    screen.press(Key::Letter('s'));
    let order = Request::Standby { which: Which::Groups(vec![group]), wait: true };
    assert_eq!(screen.press(Key::Letter('y')), Answer::Ask(order));
}
