//! Publishes why groups would not start on this node: failed readiness tests, and starts that have failed here.
//!
//! These attributes never stop or move a running group. They only rank the nodes that it could go to.

use super::Resources;
use crate::cluster::Cluster;
use hearth_cib::{AttributeOwner, ClearSubject, ClusterState, Entry};
use hearth_types::NodeFact;
use hearth_types::output::{shorten_text, summarize_failure};
use hearth_types::{GroupId, MembershipGeneration, OpAction, ResourceId, TestFault, Timestamp};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The most attributes of each kind for one node. The agents need room for theirs, and one is enough to degrade the health.
const MAX_ATTRIBUTES_PER_KIND: usize = 32;
/// The most characters of a reason that enter the cluster state.
const MAX_REASON_CHARS: usize = 250;

/// The groups with a failed readiness test, each with the place of the fault and the reason.
pub type FailedTests = BTreeMap<GroupId, (TestFault, String)>;

/// The facts from which the attributes follow.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct LocalReadiness {
    failed_tests: FailedTests,
    /// True if the tests have not finished since this node joined.
    is_untested: bool,
    /// The failed starts that the cluster state still counts, each with the membership generation of this node then.
    failed_starts: BTreeMap<ResourceId, MembershipGeneration>,
}

/// Returns the resource whose failed start an attribute records.
fn failed_start(attribute: &str) -> Option<ResourceId> {
    if let NodeFact::StartFailed(id) = NodeFact::parse(attribute)? { Some(id.into()) } else { None }
}

impl Resources {
    /// Stores the failures of the latest round of tests. `None` means that there are no results.
    pub(crate) fn set_failed_tests(&mut self, failures: Option<FailedTests>) {
        let readiness = self.readiness.get_or_insert_default();
        readiness.is_untested = failures.is_none();
        readiness.failed_tests = failures.unwrap_or_default();
    }

    /// Keeps the attribute of a failed start if `entry` only lets that failure expire.
    pub(crate) fn remember_expired_start(&mut self, cluster: &Cluster, entry: &Entry) {
        if let (Entry::FailureExpired { resource, node, action: OpAction::Start, .. }, Some(readiness)) =
            (entry, &mut self.readiness)
            && node == cluster.local()
        {
            readiness.failed_starts.remove(resource);
        }
    }

    /// Removes the failed starts that the entry of `hearth clear` covers, on all nodes.
    pub(crate) fn forget_failed_starts(&mut self, state: &ClusterState, now: Timestamp, entry: &Entry) {
        let is_cleared = |id: ResourceId| {
            let entries = if let Entry::Batch(entries) = entry { &entries[..] } else { std::slice::from_ref(entry) };
            entries.iter().any(|entry| match entry {
                Entry::Clear { subject: ClearSubject::Resource(named), .. } => *named == id,
                Entry::Clear { subject: ClearSubject::Group(named), .. } => {
                    state.model.resource(&id).is_some_and(|(group, _)| group.id == *named)
                }
                entry => matches!(entry, Entry::Clear { .. }),
            })
        };
        for (owner, name, _) in state.attributes.iter() {
            if failed_start(name).is_some_and(is_cleared) {
                self.attributes.set_attribute(state, now, owner.clone(), name, None);
            }
        }
    }

    /// Brings the attributes up to date. Does nothing before the driver's first report.
    pub(crate) fn publish_readiness(&mut self, cluster: &Cluster, state: &ClusterState, now: Timestamp) {
        let (Some(readiness), local) = (&mut self.readiness, cluster.local()) else { return };
        let shorten = |reason: &str| Some(shorten_text(reason, MAX_REASON_CHARS));

        let stored = state.attributes.transient_names(local).filter(|name| {
            NodeFact::parse(name)
                .is_some_and(|fact| fact.unready_group().is_some() || matches!(fact, NodeFact::Unreachable(_)))
        });
        let mut tests: BTreeMap<String, Option<String>> = stored.map(|name| (name.to_owned(), None)).collect();
        let failed = readiness.failed_tests.iter().take(MAX_ATTRIBUTES_PER_KIND);
        tests
            .extend(failed.map(|(group, (fault, reason))| (fault.fact(group.as_str()).name().into(), shorten(reason))));
        tests.insert(NodeFact::Untested.name().into(), readiness.is_untested.then(|| "yes".to_owned()));
        tests.into_iter().for_each(|(name, value)| self.attributes.set_local_attribute(cluster, now, &name, value));

        let (owner, generation) = (AttributeOwner::Node(local.clone()), state.nodes[local].generation);
        let mut set = |id: &ResourceId, value| {
            self.attributes.set_attribute(state, now, owner.clone(), &NodeFact::StartFailed(id.as_str()).name(), value);
        };
        // A command, an edit or a revert ends a failure for good. A restart of the daemon repairs nothing.
        readiness.failed_starts.retain(|id, seen_in| {
            let is_counted = state.failure_count(id, local, OpAction::Start) > 0;
            if !is_counted && *seen_in == generation {
                set(id, None);
            }
            is_counted
        });

        let failures =
            state.failures.iter().filter(|((_, node, action), _)| node == local && *action == OpAction::Start);
        for ((id, ..), failure) in failures.take(MAX_ATTRIBUTES_PER_KIND) {
            if !state.is_started(id, local) && readiness.failed_starts.insert(id.clone(), generation).is_none() {
                set(id, shorten(&summarize_failure(&failure.message)));
            }
        }
        let remembered = state.attributes.names_of(owner.clone()).filter_map(failed_start);
        for id in remembered.filter(|id| state.is_started(id, local) || state.model.resource(id).is_none()) {
            set(&id, None);
        }
    }
}
