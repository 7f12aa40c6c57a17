//! The newest change of the cluster state, as a sentence that daemons of every version can show.

use crate::Record;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use hearth_types::{GroupId, Index, NodeName};
use serde::{Deserialize, Serialize};

/// A change that people would call one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Change {
    /// Its index.
    pub index: Index,
    /// One sentence.
    pub text: String,
}

/// A group got a node.
pub(crate) fn moved(group: &GroupId, node: &NodeName, reason: &str) -> String {
    format!("{group} moved to {node}: {reason}")
}

/// A group lost its node.
pub(crate) fn stopped(group: &GroupId, node: &NodeName, reason: &str) -> String {
    format!("{group} stopped on {node}: {reason}")
}

impl Record {
    pub(crate) fn note(&mut self, text: String) {
        self.last_change = Some(Change { index: self.applied, text });
    }

    /// That this epoch began is the newest change.
    pub(crate) fn note_epoch(&mut self) {
        self.note(self.epoch_in_words());
    }

    fn epoch_in_words(&self) -> String {
        let list: Vec<&str> = self.voters.iter().map(|voter| voter.name.as_str()).collect();
        let permit = self.permit.map_or(String::new(), |permit| format!(", under permit {permit}"));
        format!("epoch {} of {}{permit}", self.epoch, list.join(" and "))
    }

    /// The index at which this epoch began, if that is the newest change.
    pub fn epoch_is_news(&self) -> Option<Index> {
        self.last_change.as_ref().filter(|change| change.text == self.epoch_in_words()).map(|change| change.index)
    }
}
