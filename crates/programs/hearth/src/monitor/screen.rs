//! The monitor's state and key bindings, independent of the terminal and the daemon.

use hearth_api::{GroupSelector, GroupView, Request, Status, TimelineEvent};
use hearth_display::sanitize;
use jiff::tz::TimeZone;

/// The state of the `hearth monitor` screen: the displayed data, the selection and any open dialog.
#[derive(Debug)]
pub(super) struct MonitorScreen {
    /// The cluster status, or the reason why it is not available.
    pub(super) status: Result<Status, String>,
    /// The recent events, oldest first.
    pub(super) events: Vec<TimelineEvent>,
    /// The id of the selected group. An index would shift when other groups are added or removed.
    pub(super) selected_group: Option<String>,
    /// A command that is waiting for the user's confirmation.
    pub(super) confirmation: Option<Confirmation>,
    /// The text of the pop-up window: the result of the last command, or an explanation.
    pub(super) popup: Option<String>,
    /// True if the timeline includes the unimportant events.
    pub(super) is_verbose: bool,
    pub(super) colour: bool,
    pub(super) zone: TimeZone,
}

/// A command, and the prompt that describes its effect.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Confirmation {
    pub(super) text: String,
    pub(super) request: Request,
}

/// The action that the event loop must take after a key press.
#[derive(Debug, PartialEq)]
pub(super) enum KeyAction {
    /// Only redraw the screen.
    Redraw,
    /// Send this request to the daemon.
    Send(Request),
    Quit,
}

/// A key that the monitor handles.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Key {
    Up,
    Down,
    Escape,
    Char(char),
}

impl MonitorScreen {
    pub(super) fn groups(&self) -> &[GroupView] {
        self.status.as_ref().map_or(&[], |status| &status.groups)
    }

    /// Returns the index of the selected group, or 0 if that group no longer exists.
    pub(super) fn selected_index(&self) -> usize {
        let is_selected = |group: &GroupView| Some(&group.id) == self.selected_group.as_ref();
        self.groups().iter().position(is_selected).unwrap_or(0)
    }

    pub(super) fn handle_key(&mut self, key: Key) -> KeyAction {
        if let Some(confirmation) = self.confirmation.take() {
            if matches!(key, Key::Char('y' | 'Y')) {
                self.popup = Some("In progress ...".into());
                return KeyAction::Send(confirmation.request);
            }
            self.popup = Some("Nothing was changed.".into());
            return KeyAction::Redraw;
        }

        let had_popup = self.popup.take().is_some();
        match key {
            Key::Up | Key::Char('k') => self.select_group(self.selected_index().saturating_sub(1)),
            Key::Down | Key::Char('j') => self.select_group(self.selected_index() + 1),
            Key::Escape if had_popup => {}
            Key::Escape | Key::Char('q') => return KeyAction::Quit,
            Key::Char('v') => self.is_verbose = !self.is_verbose,
            Key::Char(character) => return self.handle_command_key(character),
        }
        KeyAction::Redraw
    }

    fn select_group(&mut self, index: usize) {
        let index = index.min(self.groups().len().saturating_sub(1));
        self.selected_group = self.groups().get(index).map(|group| group.id.clone());
    }

    /// Handles the key of a command. A command that changes the cluster must be confirmed first.
    fn handle_command_key(&mut self, character: char) -> KeyAction {
        let Ok(status) = &self.status else { return KeyAction::Redraw };
        let local_node = status.local.clone();
        if character == 'h' {
            let text = "Fail back all groups to their preferred nodes? Each group that moves will be down until it has restarted.";
            return self.request_confirmation(text.into(), Request::Failback { wait: true });
        }

        let Some(group) = status.groups.get(self.selected_index()).cloned() else { return KeyAction::Redraw };
        let name = sanitize(group.label()).into_owned();
        let selector = || GroupSelector::Groups(vec![group.id.clone()]);
        let runs_locally = group.node.as_ref() == Some(&local_node);
        let downtime_warning = "It will be down until it has started";

        match character {
            't' if runs_locally => self.popup = Some(format!("{name} is already on {local_node}.")),
            't' => {
                let from = group.node.as_ref().map(|node| format!(" from {node}")).unwrap_or_default();
                let text = format!("Move {name}{from} to {local_node}, this node? {downtime_warning} here.");
                return self.request_confirmation(text, Request::Takeover { which: selector(), wait: true });
            }
            's' if !runs_locally => {
                self.popup = Some(format!("{name} is not on {local_node}. To move it, use `hearth move`."))
            }
            's' => {
                let text =
                    format!("Move {name} away from {local_node}, this node? {downtime_warning} on another node.");
                return self.request_confirmation(text, Request::Standby { which: selector(), wait: true });
            }
            'c' => {
                let text = format!("Clear the failures of {name}? It may then start again on a node where it failed.");
                return self.request_confirmation(text, Request::Clear { resource: Some(group.id.clone()) });
            }
            'w' => return KeyAction::Send(Request::Why { resource: group.id }),
            _ => {}
        }
        KeyAction::Redraw
    }

    fn request_confirmation(&mut self, text: String, request: Request) -> KeyAction {
        self.confirmation = Some(Confirmation { text, request });
        KeyAction::Redraw
    }
}
