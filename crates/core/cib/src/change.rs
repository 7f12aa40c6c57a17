//! The latest change of the cluster state: its stored form, and the sentence that users read.
//!
//! Every node computes the stored text itself, and the text is part of the cluster state. It must therefore stay the
//! same in all releases, or the nodes of a mixed cluster would disagree about their state. To reword a change, edit
//! `DISPLAY_TEMPLATES`.

use crate::ClusterState;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::fmt::Display;
use hearth_types::Index;
use serde::{Deserialize, Serialize};

/// The latest change of the cluster state that is worth showing to an operator.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LastChange {
    /// The index of its log entry.
    pub index: Index,
    /// The stored form. [`LastChange::display_text`] returns the text for users.
    pub text: String,
}

impl LastChange {
    /// Returns the change as a sentence for users.
    pub fn display_text(&self) -> String {
        let reworded = DISPLAY_TEMPLATES
            .iter()
            .find_map(|(kind, template)| Some(fill_template(template, &kind.parse_values(&self.text)?)));
        reworded.unwrap_or_else(|| self.text.clone())
    }
}

/// The kind of a [`LastChange`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the template of each variant describes it")]
pub enum ChangeKind {
    Moved,
    Stopped,
    ForcedEpoch,
    Epoch,
    FailureExpired,
    MoveRequested,
    AllCleared,
    GroupCleared,
    Configured,
    MaintenanceBegan,
    MaintenanceEnded,
    Joined,
    PeerLost,
    Lost,
    Renewed,
    LeaseExpired,
    Reset,
    Resigned,
    Fenced,
    Left,
    Unclean,
    Clean,
    Overridden,
    Rewritten,
    VersionAdded,
    ProtocolRaised,
}

impl ChangeKind {
    /// Returns the stored form, with `{}` for each value.
    pub fn template(self) -> &'static str {
        match self {
            Self::Moved => "{} moved to {}: {}",
            Self::Stopped => "{} stopped on {}: {}",
            Self::ForcedEpoch => "epoch {} of {}, under permit {}",
            Self::Epoch => "epoch {} of {}",
            Self::FailureExpired => "the failed {} of {} on {} no longer counts",
            Self::MoveRequested => "{}: {}",
            Self::AllCleared => "all failures and moves by hand were cleared",
            Self::GroupCleared => "failures of {} were cleared",
            Self::Configured => "new configuration: {} groups on {} nodes",
            Self::MaintenanceBegan => "maintenance of {} was begun by {}",
            Self::MaintenanceEnded => "maintenance of {} was ended by {}",
            Self::Joined => "{} joined",
            Self::PeerLost => "{} was lost; its peer continues alone ({})",
            Self::Lost => "{} was lost",
            Self::Renewed => "{} stays a member",
            Self::LeaseExpired => "the lease of {} has expired",
            Self::Reset => "the watchdog of {} has reset it",
            Self::Resigned => "{} started without its saved state",
            Self::Fenced => "{} is off: {}",
            Self::Left => "{} shut down cleanly",
            Self::Unclean => "{} is unclean: {}",
            Self::Clean => "{} is clean again",
            Self::Overridden => "{} by {}",
            Self::Rewritten => "resources.crm was changed",
            Self::VersionAdded => "configuration version {} by {} on {}",
            Self::ProtocolRaised => "protocol version {} is in use",
        }
    }

    /// Returns the values in a stored text, or `None` if the text is of another kind.
    fn parse_values(self, text: &str) -> Option<Vec<&str>> {
        let mut literals = self.template().split(PLACEHOLDER).peekable();
        let mut rest = text.strip_prefix(literals.next()?)?;
        let mut values = Vec::new();
        while let Some(literal) = literals.next() {
            let (value, tail) = match literals.peek() {
                Some(_) => rest.split_once(literal)?,
                None => (rest.strip_suffix(literal)?, ""),
            };
            values.push(value);
            rest = tail;
        }

        // Require the first value to be a single word. Otherwise a text of another kind could match, if its free-form
        // reason happens to end like this template.
        (rest.is_empty() && values.first().is_none_or(|first| !first.contains(' '))).then_some(values)
    }
}

const PLACEHOLDER: &str = "{}";

/// The changes that are displayed differently from their stored form. The first match applies.
const DISPLAY_TEMPLATES: &[(ChangeKind, &str)] = &[
    (ChangeKind::Moved, "{} was assigned to {}: {}"),
    (ChangeKind::ForcedEpoch, "epoch {} began; voters: {} (permit: {})"),
    (ChangeKind::Epoch, "epoch {} began; voters: {}"),
    (ChangeKind::FailureExpired, "the {} failure of {} on {} expired"),
    (ChangeKind::AllCleared, "all failures and manual moves were cleared"),
    (ChangeKind::Configured, "new configuration (groups: {}, nodes: {})"),
    (ChangeKind::MaintenanceBegan, "maintenance mode for {} was turned on by {}"),
    (ChangeKind::MaintenanceEnded, "maintenance mode for {} was turned off by {}"),
    (ChangeKind::PeerLost, "{} went down; its peer continued without it (permit: {})"),
    (ChangeKind::Lost, "{} went down"),
    (ChangeKind::Renewed, "{} remains a member"),
    (ChangeKind::Reset, "{} was reset by its watchdog"),
];

fn fill_template(template: &str, values: &[impl Display]) -> String {
    let (mut text, mut values) = (String::new(), values.iter());
    for literal in template.split(PLACEHOLDER) {
        text.push_str(literal);
        text.extend(values.next().map(ToString::to_string));
    }
    text
}

impl ClusterState {
    /// Records the latest change. `values` are those of the kind's template, in order.
    pub(crate) fn record_change(&mut self, kind: ChangeKind, values: &[&dyn Display]) {
        // The calling code fixes both the template and the number of values, so no log entry can trigger this
        // assertion.
        assert_eq!(kind.template().matches(PLACEHOLDER).count(), values.len(), "{}", kind.template());
        self.last_change = Some(LastChange { index: self.applied, text: fill_template(kind.template(), values) });
    }

    /// Records the start of this epoch as the latest change.
    pub(crate) fn record_epoch_change(&mut self) {
        self.last_change = Some(LastChange { index: self.applied, text: self.epoch_change_text() });
    }

    /// Returns the index at which this epoch began, if that is the latest change.
    pub fn epoch_change_index(&self) -> Option<Index> {
        self.last_change.as_ref().filter(|change| change.text == self.epoch_change_text()).map(|change| change.index)
    }

    fn epoch_change_text(&self) -> String {
        let names: Vec<&str> = self.voters.iter().map(|voter| voter.name.as_str()).collect();
        let (epoch, voters) = (self.epoch.to_string(), names.join(" and "));
        match self.permit {
            Some(permit) => fill_template(ChangeKind::ForcedEpoch.template(), &[epoch, voters, permit.to_string()]),
            None => fill_template(ChangeKind::Epoch.template(), &[epoch, voters]),
        }
    }
}
