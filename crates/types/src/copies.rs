//! Names of what runs on several nodes: copies of a clone, and the right to be the promoted one.

use crate::{GroupSpec, ResourceSpec};
use alloc::format;
use alloc::string::String;

/// What an agent's copy is told beside its parameters, as Pacemaker tells it (`OCF_RESKEY_CRM_meta_...`).
const META: &str = "CRM_meta_";
/// Marks the right to be promoted among these.
const PROMOTED: &str = "CRM_meta_role=Promoted";
/// Begins those that name the two nodes of a live migration, which are told of everything that can be moved so.
const MIGRATES: &str = "CRM_meta_migrate_";
/// Says among these that all copies hear of what is done to one of them.
const NOTIFIED: &str = "CRM_meta_notify=true";

/// The name of a copy on a node: `cache@alpha`.
pub fn copy_name(id: &str, node: &str) -> String {
    format!("{id}@{node}")
}

/// The name of a right to be promoted: `cache:promoted`; of several the second is `cache:promoted2`.
pub fn promoted_name(id: &str, number: usize) -> String {
    match number {
        0 => format!("{id}:promoted"),
        more => format!("{id}:promoted{}", more + 1),
    }
}

/// The name without that of its node or right, and whether it is a right.
pub fn plain_name(id: &str) -> (&str, bool) {
    let digits = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
    match id.rsplit_once(":promoted") {
        Some((name, number)) if digits(number) => (name, true),
        _ => (id.rsplit_once('@').map_or(id, |(name, _)| name), false),
    }
}

impl ResourceSpec {
    /// Makes it the right to be promoted.
    pub fn mark_as_right(&mut self) {
        self.args.push(PROMOTED.into());
    }

    /// Whether it is the right to be the promoted copy: its start promotes, its stop demotes (R-TAKE-3).
    pub fn is_right(&self) -> bool {
        self.args.iter().any(|arg| arg == PROMOTED)
    }

    /// Whether it is a copy of a clone, or such a right.
    pub fn is_copy(&self) -> bool {
        self.args.iter().any(|arg| arg.starts_with(META) && !arg.starts_with(MIGRATES))
    }

    /// Returns the number of an instance that belongs to no node, such as `worker@3`. A clone has such instances if a node may
    /// run several. Each is exclusive, and fails over like a primitive.
    pub fn instance_number(&self) -> Option<&str> {
        let is_numbered = !self.owns.is_empty() && self.is_copy() && !self.is_right();
        Some(self.id.as_str().rsplit_once('@').filter(|_| is_numbered)?.1)
    }

    /// Returns true if the resource runs on one node, but may start elsewhere while a lost node could still be running it.
    pub fn is_stateless(&self) -> bool {
        self.owns.is_empty() && !self.is_copy()
    }

    /// Returns the name that the configuration gives the resource. All instances and roles of a clone share it.
    pub fn primitive(&self) -> &str {
        if self.is_copy() { plain_name(self.id.as_str()).0 } else { self.id.as_str() }
    }

    /// The same with what its agent is told of a live migration (R-TAKE-11).
    #[must_use]
    pub fn on_its_way(&self, from: &str, to: &str) -> ResourceSpec {
        let mut told = self.clone();
        told.args.extend([format!("{MIGRATES}source={from}"), format!("{MIGRATES}target={to}")]);
        told
    }

    /// Whether it is the copy of another node: its agent here would speak of the copy that runs here.
    pub fn is_copy_of_another(&self, node: &str) -> bool {
        let own = || self.id.as_str().rsplit_once('@').is_none_or(|(_, name)| name == node);
        self.owns.is_empty() && self.is_copy() && !self.is_right() && !own()
    }

    /// Whether all copies hear of what is done to it, before and after.
    pub fn is_notified(&self) -> bool {
        self.args.iter().any(|arg| arg == NOTIFIED)
    }

    /// What its agent is told by people.
    pub fn own_args(&self) -> impl Iterator<Item = &String> {
        self.args.iter().filter(|arg| !arg.starts_with(META))
    }
}

impl GroupSpec {
    /// Returns the clone of the group and whether the group is its promoted role, or `None` if it belongs to no clone.
    pub fn clone_role(&self) -> Option<(&str, bool)> {
        self.resources.first().filter(|head| head.is_copy()).map(|_| plain_name(self.id.as_str()))
    }

    /// Returns true if the group is an instance of a clone.
    pub fn is_copy(&self) -> bool {
        self.resources.iter().any(|it| it.is_copy() && !it.is_right())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_found_again_in_that_of_a_copy() {
        assert_eq!(plain_name(&copy_name("cache", "alpha")), ("cache", false));
        assert_eq!(plain_name(&promoted_name("cache", 0)), ("cache", true));
        assert_eq!(plain_name(&promoted_name("cache", 1)), ("cache", true));
        assert_eq!(plain_name("cache"), ("cache", false));
        assert_eq!(plain_name("a:promoted-by-hand"), ("a:promoted-by-hand", false));
    }
}
