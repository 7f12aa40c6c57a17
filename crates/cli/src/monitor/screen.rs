//! What the monitor shows and what its keys mean; knows no terminal and no daemon.

use crate::page::clean;
use hearth_control::{GroupView, Request, Status, TimelineEvent, Which};
use jiff::tz::TimeZone;

/// The state of the screen.
#[derive(Debug)]
pub(super) struct Screen {
    /// The status, or why there is none.
    pub(super) status: Result<Status, String>,
    /// Oldest first.
    pub(super) events: Vec<TimelineEvent>,
    /// The chosen group, by its name: others may come and go.
    pub(super) chosen: Option<String>,
    /// An order that waits for a yes.
    pub(super) question: Option<Question>,
    /// What came of the last order, or an explanation.
    pub(super) told: Option<String>,
    /// True if the timeline includes the unimportant events.
    pub(super) is_verbose: bool,
    pub(super) colour: bool,
    pub(super) zone: TimeZone,
}

/// An order, and what it will do.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Question {
    pub(super) text: String,
    pub(super) order: Request,
}

/// What a key is answered with.
#[derive(Debug, PartialEq)]
pub(super) enum Answer {
    /// Only the screen changes.
    Nothing,
    /// The daemon is asked.
    Ask(Request),
    Quit,
}

/// Keys that are more than a letter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Key {
    Up,
    Down,
    Escape,
    Letter(char),
}

impl Screen {
    pub(super) fn groups(&self) -> &[GroupView] {
        self.status.as_ref().map_or(&[], |status| &status.groups)
    }

    /// Place of the chosen group; the first one if it is gone.
    pub(super) fn place(&self) -> usize {
        let is_chosen = |group: &GroupView| Some(&group.id) == self.chosen.as_ref();
        self.groups().iter().position(is_chosen).unwrap_or(0)
    }

    pub(super) fn press(&mut self, key: Key) -> Answer {
        if let Some(question) = self.question.take() {
            if matches!(key, Key::Letter('y' | 'Y')) {
                self.told = Some("In progress ...".into());
                return Answer::Ask(question.order);
            }
            self.told = Some("Nothing was changed.".into());
            return Answer::Nothing;
        }
        let had_told = self.told.take().is_some();
        match key {
            Key::Up | Key::Letter('k') => self.choose(self.place().saturating_sub(1)),
            Key::Down | Key::Letter('j') => self.choose(self.place() + 1),
            Key::Escape if had_told => {}
            Key::Escape | Key::Letter('q') => return Answer::Quit,
            Key::Letter('v') => self.is_verbose = !self.is_verbose,
            Key::Letter(letter) => return self.order(letter),
        }
        Answer::Nothing
    }

    fn choose(&mut self, place: usize) {
        let place = place.min(self.groups().len().saturating_sub(1));
        self.chosen = self.groups().get(place).map(|group| group.id.clone());
    }

    fn order(&mut self, letter: char) -> Answer {
        let Ok(status) = &self.status else { return Answer::Nothing };
        let here = status.local.clone();
        if letter == 'h' {
            let text = "Fail back all groups to their preferred nodes? Each group that moves will be down until it has restarted.";
            return self.ask(text.into(), Request::Failback { wait: true });
        }
        let Some(group) = status.groups.get(self.place()).cloned() else { return Answer::Nothing };
        let name = clean(group.label()).into_owned();
        let which = || Which::Groups(vec![group.id.clone()]);
        let runs_here = group.node.as_ref() == Some(&here);
        let pause = "It will be down until it has started";
        match letter {
            't' if runs_here => self.told = Some(format!("{name} is already on {here}.")),
            't' => {
                let from = group.node.as_ref().map(|node| format!(" from {node}")).unwrap_or_default();
                let text = format!("Move {name}{from} to {here}, this node? {pause} here.");
                return self.ask(text, Request::Takeover { which: which(), wait: true });
            }
            's' if !runs_here => self.told = Some(format!("{name} is not on {here}. To move it, use `hearth move`.")),
            's' => {
                let text = format!("Move {name} away from {here}, this node? {pause} on another node.");
                return self.ask(text, Request::Standby { which: which(), wait: true });
            }
            'c' => {
                let text = format!("Clear the failures of {name}? It may then start again on a node where it failed.");
                return self.ask(text, Request::Clear { resource: Some(group.id.clone()) });
            }
            'w' => return Answer::Ask(Request::Why { resource: group.id }),
            _ => {}
        }
        Answer::Nothing
    }

    fn ask(&mut self, text: String, order: Request) -> Answer {
        self.question = Some(Question { text, order });
        Answer::Nothing
    }
}
