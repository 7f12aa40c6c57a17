//! `hearth monitor`: a full-screen view of the cluster, with keys for common commands.

mod draw;
mod rows;
mod screen;
#[cfg(test)]
mod tests;

use crate::connection::{Connection, RESPONSE_TIMEOUT, next_status, query, reply_error};
use crate::error::{CliError, Exit};
use hearth_api::{Reply, Request, Status, TimelineEvent};
use hearth_display::OutputStyle;
use ratatui::crossterm::event::{self, Event, KeyCode, KeyEvent, KeyEventKind, KeyModifiers};
use screen::{Key, KeyAction, MonitorScreen};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;

/// The number of recent events that are fetched for the screen.
const EVENT_HISTORY_LEN: usize = 500;
/// The timeout of a command, which may take as long as the slowest service needs to stop.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(300);
/// The delay before reconnecting to a daemon that did not respond.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// A message from a background thread to the drawing loop.
enum MonitorMessage {
    Status(Box<Status>, Vec<TimelineEvent>),
    Disconnected(String),
    Key(Key),
    Quit,
    Resized,
    CommandResult(String),
}

/// Shows the cluster until the user quits.
pub(crate) fn run(socket: &Path, style: &OutputStyle) -> Result<Exit, CliError> {
    if !style.is_terminal {
        return Err(CliError::new(Exit::Usage, "monitor needs a terminal")
            .help("for files and pipes: `hearth status`, or `hearth status --watch`"));
    }

    let (sender, receiver) = channel();
    let (status_sender, key_sender) = (sender.clone(), sender.clone());
    let path = socket.to_owned();
    std::thread::spawn(move || watch_status(&path, &status_sender));
    std::thread::spawn(move || read_keys(&key_sender));

    let screen = MonitorScreen {
        status: Err("Connecting to hearthd ...".into()),
        events: Vec::new(),
        selected_group: None,
        confirmation: None,
        popup: None,
        is_verbose: false,
        colour: style.colour,
        zone: style.zone.clone(),
    };

    let mut terminal = ratatui::try_init().map_err(|error| terminal_error(&error))?;
    let result = event_loop(&mut terminal, screen, &receiver, socket, &sender);
    ratatui::restore();
    result.map(|()| Exit::Success).map_err(|error| terminal_error(&error))
}

fn terminal_error(error: &std::io::Error) -> CliError {
    CliError::new(Exit::Error, format!("the terminal cannot be used: {error}"))
}

fn event_loop(
    terminal: &mut ratatui::DefaultTerminal,
    mut screen: MonitorScreen,
    receiver: &Receiver<MonitorMessage>,
    socket: &Path,
    sender: &Sender<MonitorMessage>,
) -> std::io::Result<()> {
    loop {
        terminal.draw(|frame| draw::draw_screen(frame, &screen))?;
        // Handle all pending messages before drawing again, so that a slow terminal is not sent outdated frames.
        let Ok(first) = receiver.recv() else { return Ok(()) };
        for message in std::iter::once(first).chain(receiver.try_iter()) {
            match message {
                MonitorMessage::Status(status, events) => (screen.status, screen.events) = (Ok(*status), events),
                MonitorMessage::Disconnected(text) => screen.status = Err(text),
                MonitorMessage::CommandResult(text) => screen.popup = Some(text),
                MonitorMessage::Resized => {}
                MonitorMessage::Quit => return Ok(()),
                MonitorMessage::Key(key) => match screen.handle_key(key) {
                    KeyAction::Redraw => {}
                    KeyAction::Quit => return Ok(()),
                    KeyAction::Send(request) => spawn_request(socket.to_owned(), request, sender.clone()),
                },
            }
        }
    }
}

/// Sends the status and the events after each change, and reconnects after errors. Returns when the screen is closed.
fn watch_status(socket: &Path, sender: &Sender<MonitorMessage>) {
    let timeline = Request::Timeline { last: Some(EVENT_HISTORY_LEN), subject: None, follow: false };
    loop {
        let result = Connection::open(socket, &Request::Watch).and_then(|mut connection| {
            loop {
                let (status, _) = next_status(&mut connection, true)?;
                let Reply::Timeline { events, .. } = query(socket, &timeline, RESPONSE_TIMEOUT)? else { continue };
                if sender.send(MonitorMessage::Status(status, events)).is_err() {
                    return Ok(());
                }
            }
        });

        let Err(error) = result else { return };
        let text = std::iter::once(error.text).chain(error.help).collect::<Vec<_>>().join("; ");
        if sender.send(MonitorMessage::Disconnected(text)).is_err() {
            return;
        }
        std::thread::sleep(RETRY_DELAY);
    }
}

/// Sends a request from a new thread, so that the screen keeps updating, and reports the result.
fn spawn_request(socket: PathBuf, request: Request, sender: Sender<MonitorMessage>) {
    std::thread::spawn(move || {
        let text = match query(&socket, &request, COMMAND_TIMEOUT) {
            Ok(Reply::Done { text, took_ms, notes }) => {
                let notes: String = notes.iter().map(|note| format!("\n{note}")).collect();
                format!("{text} ({took_ms} ms){notes}")
            }
            Ok(Reply::Why { why }) => {
                let describe =
                    |candidate: &hearth_api::PlacementCandidate| format!("\n{}: {}", candidate.node, candidate.reason);
                format!("{}\n{}", why.answer, why.nodes.iter().map(describe).collect::<String>())
            }
            Ok(other) => reply_error(&other).text,
            Err(error) => error.text,
        };
        // The receiver is gone if the screen has been closed.
        let _ = sender.send(MonitorMessage::CommandResult(text));
    });
}

fn read_keys(sender: &Sender<MonitorMessage>) {
    loop {
        let message = match event::read() {
            Ok(Event::Key(key)) if key.kind == KeyEventKind::Press => match translate_key(&key) {
                Some(message) => message,
                None => continue,
            },
            Ok(Event::Resize(..)) => MonitorMessage::Resized,
            Ok(_) => continue,
            Err(_) => MonitorMessage::Quit,
        };

        let is_last = matches!(message, MonitorMessage::Quit);
        if sender.send(message).is_err() || is_last {
            return;
        }
    }
}

fn translate_key(key: &KeyEvent) -> Option<MonitorMessage> {
    let key = match key.code {
        KeyCode::Char('c') if key.modifiers.contains(KeyModifiers::CONTROL) => return Some(MonitorMessage::Quit),
        KeyCode::Char(character) => Key::Char(character),
        KeyCode::Up => Key::Up,
        KeyCode::Down => Key::Down,
        KeyCode::Esc | KeyCode::Enter => Key::Escape,
        _ => return None,
    };
    Some(MonitorMessage::Key(key))
}
