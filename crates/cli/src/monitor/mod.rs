//! `hearth monitor`: the cluster on a whole terminal, with keys for everyday orders.

mod draw;
mod rows;
mod screen;
#[cfg(test)]
mod tests;

use crate::connection::{Connection, PATIENCE, ask, misplaced, next_status};
use crate::page::Look;
use crate::trouble::{Exit, Trouble};
use hearth_control::{Reply, Request, Status, TimelineEvent};
use ratatui::crossterm::event::{self, Event, KeyCode, KeyEvent, KeyEventKind, KeyModifiers};
use screen::{Answer, Key, Screen};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;

/// Events that are kept for the screen.
const EVENTS: usize = 500;
/// An order may take as long as the slowest service to stop.
const ORDER: Duration = Duration::from_secs(300);
/// Until the daemon is asked again that did not answer.
const AGAIN: Duration = Duration::from_secs(1);

/// What happens to the screen.
enum News {
    Status(Box<Status>, Vec<TimelineEvent>),
    Lost(String),
    Key(Key),
    Quit,
    Resized,
    Told(String),
}

/// Shows the cluster until `q`.
pub(crate) fn run(socket: &Path, look: &Look) -> Result<Exit, Trouble> {
    if !look.terminal {
        return Err(Trouble::new(Exit::Usage, "monitor needs a terminal")
            .help("for files and pipes: `hearth status`, or `hearth status --watch`"));
    }
    let (sender, news) = channel();
    let (follower, keys) = (sender.clone(), sender.clone());
    let path = socket.to_owned();
    std::thread::spawn(move || follow(&path, &follower));
    std::thread::spawn(move || read_keys(&keys));
    let screen = Screen {
        status: Err("Connecting to hearthd ...".into()),
        events: Vec::new(),
        chosen: None,
        question: None,
        told: None,
        is_verbose: false,
        colour: look.colour,
        zone: look.zone.clone(),
    };
    let mut terminal = ratatui::try_init().map_err(|error| broken(&error))?;
    let shown = show(&mut terminal, screen, &news, socket, &sender);
    ratatui::restore();
    shown.map(|()| Exit::Done).map_err(|error| broken(&error))
}

fn broken(error: &std::io::Error) -> Trouble {
    Trouble::new(Exit::Error, format!("the terminal cannot be used: {error}"))
}

fn show(
    terminal: &mut ratatui::DefaultTerminal,
    mut screen: Screen,
    news: &Receiver<News>,
    socket: &Path,
    sender: &Sender<News>,
) -> std::io::Result<()> {
    loop {
        terminal.draw(|frame| draw::draw(frame, &screen))?;
        // Whatever has come meanwhile is drawn once: a slow line gets no old pictures.
        let Ok(first) = news.recv() else { return Ok(()) };
        for one in std::iter::once(first).chain(news.try_iter()) {
            match one {
                News::Status(status, events) => (screen.status, screen.events) = (Ok(*status), events),
                News::Lost(text) => screen.status = Err(text),
                News::Told(text) => screen.told = Some(text),
                News::Resized => {}
                News::Quit => return Ok(()),
                News::Key(key) => match screen.press(key) {
                    Answer::Nothing => {}
                    Answer::Quit => return Ok(()),
                    Answer::Ask(request) => order(socket.to_owned(), request, sender.clone()),
                },
            }
        }
    }
}

fn follow(socket: &Path, news: &Sender<News>) {
    let timeline = Request::Timeline { last: Some(EVENTS), subject: None, follow: false };
    loop {
        let ended = Connection::open(socket, &Request::Watch).and_then(|mut connection| {
            loop {
                let (status, _) = next_status(&mut connection, true)?;
                let Reply::Timeline { events, .. } = ask(socket, &timeline, PATIENCE)? else { continue };
                if news.send(News::Status(status, events)).is_err() {
                    return Ok(());
                }
            }
        });
        let Err(trouble) = ended else { return };
        let text = std::iter::once(trouble.text).chain(trouble.help).collect::<Vec<_>>().join("; ");
        if news.send(News::Lost(text)).is_err() {
            return;
        }
        std::thread::sleep(AGAIN);
    }
}

/// Gives an order, and tells its end; the screen goes on meanwhile.
fn order(socket: PathBuf, request: Request, news: Sender<News>) {
    std::thread::spawn(move || {
        let text = match ask(&socket, &request, ORDER) {
            Ok(Reply::Done { text, took_ms, notes }) => {
                let notes: String = notes.iter().map(|note| format!("\n{note}")).collect();
                format!("{text} ({took_ms} ms){notes}")
            }
            Ok(Reply::Why { why }) => {
                let node = |node: &hearth_control::WhyNode| format!("\n{}: {}", node.node, node.reason);
                format!("{}\n{}", why.answer, why.nodes.iter().map(node).collect::<String>())
            }
            Ok(other) => misplaced(&other).text,
            Err(trouble) => trouble.text,
        };
        // Nobody reads it any more once the screen is closed.
        let _ = news.send(News::Told(text));
    });
}

fn read_keys(news: &Sender<News>) {
    loop {
        let one = match event::read() {
            Ok(Event::Key(key)) if key.kind == KeyEventKind::Press => match meaning(&key) {
                Some(one) => one,
                None => continue,
            },
            Ok(Event::Resize(..)) => News::Resized,
            Ok(_) => continue,
            Err(_) => News::Quit,
        };
        let is_last = matches!(one, News::Quit);
        if news.send(one).is_err() || is_last {
            return;
        }
    }
}

fn meaning(key: &KeyEvent) -> Option<News> {
    let key = match key.code {
        KeyCode::Char('c') if key.modifiers.contains(KeyModifiers::CONTROL) => return Some(News::Quit),
        KeyCode::Char(letter) => Key::Letter(letter),
        KeyCode::Up => Key::Up,
        KeyCode::Down => Key::Down,
        KeyCode::Esc | KeyCode::Enter => Key::Escape,
        _ => return None,
    };
    Some(News::Key(key))
}
