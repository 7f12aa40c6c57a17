//! The boot note, which a daemon leaves in `/run` for the next daemon of the same boot (R-TAKE-4).

use crate::Output;
use crate::cluster::Cluster;
use crate::effects::Effects;
use crate::lease::Lease;
use crate::lease::self_reset::ResetCountdown;
use crate::resources::Resources;
use hearth_config::WatchdogDevice;
use hearth_executor::{StartedResourceList, UnclearedFailure};
use hearth_fencer::FenceTimeSlots;
use hearth_ledger::{LazyText, Note};
use hearth_types::{NodeIdentity, NodeName, ResourceId, Table, Timestamp};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The state that a daemon passes to the next daemon of the same boot (R-TAKE-4).
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct BootNote {
    /// The running resources, each with the parameters that it was started with and its position in the start order.
    #[serde(rename = "started")]
    pub started_resources: StartedResourceList,
    /// The local failures that need an operator.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub failures: BTreeMap<ResourceId, UnclearedFailure>,
    /// Whether this node may fence its peer (R-PAIR-3).
    #[serde(default)]
    pub may_fence: bool,
    /// The node that the daemon was fencing.
    #[serde(default)]
    #[serde(rename = "fencing")]
    pub fence_target: Option<NodeName>,
    /// The turns and the commands of the fences that were under way.
    #[serde(default, skip_serializing_if = "is_default")]
    pub pending_fences: PendingFences,
    /// The watchdog that is armed (R-LEASE-7).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub watchdog: Option<WatchdogDevice>,
    /// The watchdog's properties, as its driver reported them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(rename = "armed")]
    pub watchdog_properties: Option<hearth_wire::Watchdog>,
    /// The resources that have not stopped on this node, although other nodes may be running them by now (R-LEASE-6).
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    #[serde(rename = "lost")]
    pub lost_resources: BTreeSet<ResourceId>,
    /// The countdown until this node resets itself (R-LEASE-6).
    #[serde(default, skip_serializing_if = "is_default")]
    pub self_fence: ResetCountdown,
    /// The tiebreaker that may allow the peer to continue without this node. It is recorded because `ha.cf` may name no
    /// tiebreaker, or more nodes, by the time the next daemon starts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tiebreaker: Option<hearth_wire::Tiebreaker>,
    /// The identity and write counter of the stored state. They reveal a rollback that happens while the daemon is
    /// stopped (R-LEDGER-3).
    #[serde(default)]
    #[serde(rename = "disk")]
    pub storage_stamp: Option<(NodeIdentity, u64)>,
    /// Whether a third machine was answering, so that its silence means isolation (R-MEM-11).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub knows_third_machine: bool,
    /// Whether the groups that hold data were still waiting after the boot (R-MEM-12).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub blocks_data: bool,
}

/// The fences that are under way, as the next daemon of this boot inherits them.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct PendingFences {
    /// This node's turns to fence the peer of its pair (R-PAIR-2).
    pub turns: Option<FenceTimeSlots>,
    /// The time until which a command may still switch each node off.
    pub deadlines: BTreeMap<NodeName, Timestamp>,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

impl BootNote {
    /// Returns true if the note was written under this identity, with a write counter no higher than `write_counter`.
    pub(crate) fn matches_storage(&self, identity: NodeIdentity, write_counter: u64) -> bool {
        self.storage_stamp
            .is_some_and(|(noted_identity, noted_counter)| noted_identity == identity && noted_counter <= write_counter)
    }

    /// Returns the write counter that this identity had reached in this boot, if the stored state has been rolled back
    /// to a lower one.
    pub(crate) fn rolled_back_from(&self, identity: NodeIdentity, write_counter: u64) -> Option<u64> {
        self.storage_stamp
            .filter(|(noted_identity, noted_counter)| *noted_identity == identity && *noted_counter > write_counter)
            .map(|(_, noted_counter)| noted_counter)
    }
}

/// Renders boot notes. It keeps the text of each started resource, because a move of many groups writes a note for
/// every few of them.
#[derive(Clone, Debug, Default)]
pub(super) struct BootNoteRenderer {
    resources: StartedResourceList,
    texts: Table<ResourceId, LazyText>,
}

impl BootNoteRenderer {
    fn render(&mut self, mut note: BootNote) -> LazyText {
        let earlier = std::mem::replace(&mut self.resources, std::mem::take(&mut note.started_resources));
        for (id, started) in self.resources.changes_since(&earlier) {
            match started {
                Some(started) => self.texts.insert(id.clone(), LazyText::new(move || to_json(&started))),
                None => self.texts.remove(id),
            };
        }

        let texts = self.texts.clone();
        LazyText::new(move || {
            let resources: Vec<&str> = texts.values().map(|text| &**text).collect();
            // The list of started resources is the first member of the note, and is empty there.
            to_json(&note).replacen("[]", &format!("[{}]", resources.join(",")), 1)
        })
    }
}

fn to_json(value: &impl Serialize) -> String {
    serde_json::to_string(value).unwrap_or_default()
}

impl Lease {
    /// Writes the boot note if its contents have changed.
    pub(crate) fn write_boot_note(
        &mut self,
        cluster: &Cluster,
        resources: &Resources,
        fx: &mut Effects,
        ((may_fence, fence_target), pending_fences): ((bool, Option<NodeName>), PendingFences),
    ) {
        let knows_third_machine = !self.is_isolation_overruled && cluster.knows_third_machine();
        let has_changed = self.last_boot_note.as_ref().is_some_and(|last| {
            (last.knows_third_machine, last.blocks_data, &last.pending_fences)
                != (knows_third_machine, self.blocks_data, &pending_fences)
        });
        if !std::mem::take(&mut fx.boot_note_dirty) && !has_changed {
            return;
        }

        // While this daemon is adopting running resources, the note lists none as started. The next daemon must then
        // adopt them too, instead of treating them as started by Hearth.
        let mut started_resources = if cluster.adoptions().is_joining() {
            StartedResourceList::default()
        } else {
            self.started_resources.clone()
        };
        if !resources.probes_done() {
            started_resources.add_missing(&self.inherited_resources);
        }

        let note = BootNote {
            started_resources,
            failures: self.failures.clone(),
            may_fence,
            fence_target,
            pending_fences,
            watchdog: self.watchdog.armed_device(),
            watchdog_properties: self.watchdog.armed_properties().cloned(),
            lost_resources: self.watchdog.lost_resources().clone(),
            self_fence: self.self_reset.countdown(),
            tiebreaker: cluster.local_tiebreaker().or_else(|| cluster.peer_only_tiebreaker()),
            storage_stamp: Some((cluster.replica().identity(), cluster.rollback().durable_counter())),
            knows_third_machine,
            blocks_data: self.blocks_data,
        };

        if self.last_boot_note.as_ref() != Some(&note) {
            self.last_boot_note = Some(note.clone());
            fx.out.push(Output::WriteBootNote { text: self.boot_note_renderer.render(note) });
        }
    }

    /// Records for how long this node ran no resources before the daemon started, if the previous daemon stopped
    /// cleanly. If the peer began to run alone within that time, no resource ever had two owners.
    pub(crate) fn restore_clean_stop(&mut self, cluster: &mut Cluster, written_ago: Option<Duration>) {
        if cluster.replica().has_stopped_cleanly() {
            self.idle_time_before_start = written_ago.filter(|_| self.inherited_resources.is_empty());
            cluster.replica_mut().store_note(Note::StoppedCleanly(false));
        }
    }

    /// Records the running resources for the boot note, which the next daemon reads.
    pub(crate) fn set_started_resources(&mut self, started: StartedResourceList) {
        self.started_resources = started;
    }

    /// Records the failures that need an operator, for the next daemon.
    pub(crate) fn set_failures(&mut self, failures: BTreeMap<ResourceId, UnclearedFailure>) {
        self.failures = failures;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use hearth_executor::StartedResource;
    use hearth_types::{AgentClass, OnStopFail, ResourceKind, ResourceSpec};

    /// Harm: after an upgrade behind a silent port, the daemon fences its healthy peer or starts outdated data.
    #[test]
    fn a_stored_note_about_the_network_keeps_its_form() {
        let stored = r#"{"started":[],"may_fence":false,"fencing":null,"disk":null,"knows_third_machine":true,"blocks_data":true}"#;
        let note = BootNote { knows_third_machine: true, blocks_data: true, ..BootNote::default() };
        assert_eq!(serde_json::from_str::<BootNote>(stored).unwrap(), note);
    }

    /// Harm: after an upgrade, the daemon fences out of turn, or gives a group to a node that will be switched off.
    #[test]
    fn a_stored_note_about_a_fence_keeps_its_form() {
        let stored = r#"{"started":[],"may_fence":false,"fencing":"b","pending_fences":{"turns":{"first":7000000000,"period":{"secs":144,"nanos":0},"tolerance":{"secs":21,"nanos":0}},"deadlines":{"b":69000000000}},"disk":null}"#;
        assert_eq!(to_json(&serde_json::from_str::<BootNote>(stored).unwrap()), stored);
    }

    #[test]
    fn a_stored_note_keeps_how_soon_a_check_has_passed() {
        let stored = include_str!("../../tests/stored/started-check.json").trim_end();
        let check: StartedResource = serde_json::from_str(stored).unwrap();
        assert_eq!((check.passed_after_ms, serde_json::to_string(&check).unwrap().as_str()), (Some(3), stored));
    }

    /// Harm: every note of a large move serialises all resources again, or a note keeps the text of a changed resource.
    #[test]
    fn a_note_renders_only_the_resources_that_have_changed() {
        let note = |resources: &[(&str, &str)]| {
            let started = resources.iter().map(|(id, agent)| StartedResource {
                spec: ResourceSpec {
                    id: (*id).into(),
                    class: AgentClass::Native,
                    agent: (*agent).into(),
                    args: Vec::new(),
                    kind: ResourceKind::Script,
                    exclusive_objects: Default::default(),
                    timeouts: Default::default(),
                    monitor: None,
                    on_stop_fail: OnStopFail::Block,
                    probe_before_add: true,
                    is_declared_data: false,
                },
                group: None,
                position: 0,
                former_predecessor: None,
                former_dependents: Vec::new(),
                stop_edges: Vec::new(),
                passed_after_ms: None,
            });
            BootNote { started_resources: started.collect(), may_fence: true, ..BootNote::default() }
        };

        let mut renderer = BootNoteRenderer::default();
        let mut render = |note: BootNote| {
            assert_eq!(&*renderer.render(note.clone()), to_json(&note));
            renderer.texts.get(&"a".into()).cloned()
        };
        let first = render(note(&[("a", "[]"), ("b", "old"), ("c", "old")])).unwrap();
        let second = render(note(&[("a", "[]"), ("b", "new"), ("d", "new")])).unwrap();
        assert_eq!(first.as_ptr(), second.as_ptr());
        assert!(render(note(&[])).is_none());
    }
}
