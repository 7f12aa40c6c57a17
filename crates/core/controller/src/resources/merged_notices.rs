//! Merges notifications that are queued for one agent.
//!
//! Every instance notifies every other one. Without merging, the start of a clone on 96 nodes would cost about 9,000 agent calls
//! in each phase.
//!
//! An instance that is starting during a promotion is notified of that promotion after its start.

use crate::agreement::message::CloneNotice;
use hearth_types::NotifyList;
use std::collections::{BTreeMap, BTreeSet};

/// Returns true if one call of the agent can deliver both notifications. Demotions and promotions are never merged,
/// because agents treat them as one switchover.
pub(super) fn can_merge_notices(a: &CloneNotice, b: &CloneNotice) -> bool {
    (&a.primitive, &a.operation, a.is_done) == (&b.primitive, &b.operation, b.is_done)
        && matches!(a.operation.as_str(), "start" | "stop")
}

/// Returns the agent's arguments for a batch of merged notifications, which are given oldest first.
///
/// The arguments describe the state before all of the operations. The entry for a node that performs an operation comes
/// from that node's own notification, and all other entries come from the newest notification.
pub(super) fn merged_variables(notices: &[&CloneNotice]) -> Vec<String> {
    let Some(newest) = notices.last() else { return Vec::new() };
    let actors: BTreeSet<&str> = notices.iter().map(|notice| notice.node.as_str()).collect();
    let merge = |name| {
        let mut merged = BTreeMap::from_iter(NotifyList::decode(name, &newest.variables).instances);
        merged.retain(|_, node| !actors.contains(node));
        for notice in notices {
            let instances = NotifyList::decode(name, &notice.variables).instances.into_iter();
            merged.extend(instances.filter(|(_, node)| *node == notice.node.as_str()));
        }
        NotifyList { name, instances: merged.into_iter().collect() }.encode(&newest.primitive)
    };
    NotifyList::list_names(&newest.variables).flat_map(merge).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn notify_variables(lists: &[(&str, &str, &str)]) -> Vec<String> {
        let pair = |(name, ids, nodes): &(&str, &str, &str)| {
            [format!("CRM_meta_notify_{name}_resource={ids}"), format!("CRM_meta_notify_{name}_uname={nodes}")]
        };
        lists.iter().flat_map(pair).collect()
    }

    fn start_notice(node: &str, lists: &[(&str, &str, &str)]) -> CloneNotice {
        let (primitive, operation, variables) = ("db".into(), "start".into(), notify_variables(lists));
        CloneNotice {
            incarnation: Default::default(),
            number: 1,
            primitive,
            operation,
            node: node.into(),
            is_done: true,
            variables,
            position: None,
        }
    }

    /// Harm: a notification lists a replica as both starting and active, and the agent configures it twice.
    #[test]
    fn merged_starts_name_every_starting_instance_once() {
        let c = start_notice("c", &[("start", "db:2", "c"), ("active", "db:0", "a"), ("stop", " ", " ")]);
        let b = start_notice("b", &[("start", "db:1", "b"), ("active", "db:0 db:2", "a c"), ("stop", " ", " ")]);
        let both = notify_variables(&[("start", "db:1 db:2", "b c"), ("active", "db:0", "a"), ("stop", " ", " ")]);
        assert_eq!(merged_variables(&[&c, &b]), both);
        assert_eq!(merged_variables(&[&b]), b.variables);
    }
}
