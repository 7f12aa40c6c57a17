//! Verification of configuration changes. The data that is needed to revert a change is kept until the DC has seen its
//! effect (R-JOIN-7).

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use hearth_types::{
    ConfigVersion, GroupId, GroupSpec, Index, MembershipGeneration, NodeName, OpAction, ResourceId, VersionKind,
};
use serde::{Deserialize, Serialize};

use crate::{ClusterState, Failure, IndexedModel, Rejection};

/// The configuration that a revert restores.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RevertTarget {
    /// The version that precedes the one with this number and id.
    BeforeVersion {
        /// The number of the new version.
        number: u64,
        /// The id of the new version, because another version may have won the race for that number.
        id: u64,
    },
    /// The previous resources.crm.
    Text {
        /// The digest of the previous resources.crm.
        digest: u64,
        /// The text of the previous resources.crm, without fence devices.
        text: String,
    },
}

/// A change that has been committed, and whose effect is not known yet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeVerification {
    /// The index of the log entry that committed the change.
    #[serde(rename = "began")]
    pub began_at_index: Index,
    /// The progress of the verification.
    pub stage: VerificationStage,
    /// The configuration to return to. A revert sets this to `None`, so that a change is reverted at most once.
    pub fallback: Option<RevertTarget>,
    /// The groups that were running before the change, under their current ids.
    #[serde(rename = "groups")]
    pub running_groups: BTreeSet<GroupId>,
    /// The groups that were starting or moving when the change was committed, and had not failed. Once the change is in
    /// effect, only the groups that it edited remain in the set.
    #[serde(rename = "moving")]
    pub moving_groups: BTreeSet<GroupId>,
    /// The nodes that were running a group when the change was committed, each with its membership generation.
    pub owners: BTreeMap<NodeName, MembershipGeneration>,
}

/// The progress of a [`ChangeVerification`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum VerificationStage {
    /// The nodes are installing the new files.
    Installing,
    /// The new resources are configured.
    InEffect,
    /// The nodes are installing the previous files.
    Reverting,
}

impl ChangeVerification {
    /// Returns true if a group was running before the change, and has not failed by itself since. A failed monitor shows that the
    /// change has not interrupted the group, or that the group has started with it.
    pub fn watches(&self, state: &ClusterState, group: &GroupSpec) -> bool {
        let mut failures = state.failures.iter().filter(|(_, failure)| failure.index > self.began_at_index);
        (self.running_groups.contains(&group.id) || self.moving_groups.contains(&group.id))
            && state.maintenance_of(&group.id).is_none()
            && !failures.any(|((id, _, action), _)| {
                *action == OpAction::Monitor && group.resources.iter().any(|member| member.id == *id)
            })
    }
}

impl ClusterState {
    /// Returns the failed starts for which the latest change is being reverted, each with its group, resource and node.
    pub fn harmful_starts(&self) -> impl Iterator<Item = (&GroupSpec, &ResourceId, &NodeName, &Failure)> {
        let verification = self.versions.verification.iter().filter(|it| it.stage != VerificationStage::Installing);
        verification.flat_map(move |verification| {
            self.failures.iter().filter_map(move |((id, node, action), failure)| {
                let is_new = *action == OpAction::Start && failure.index > verification.began_at_index;
                let (group, _) =
                    self.model.resource(id).filter(|(group, _)| is_new && verification.watches(self, group))?;
                Some((group, id, node, failure))
            })
        })
    }

    /// Begins to verify the change that the same batch has committed.
    pub(crate) fn begin_verification(&mut self, fallback: &RevertTarget) -> Result<(), Rejection> {
        if matches!(fallback, RevertTarget::BeforeVersion { number, id } if self.version_before(*number, *id).is_none())
        {
            return Ok(());
        }

        let running_groups: BTreeSet<GroupId> = self.running_groups().map(|group| group.id.clone()).collect();
        let owners = running_groups.iter().filter_map(|group| Some(&self.assignments.get(group)?.node));
        let owners = owners.filter_map(|node| Some((node.clone(), self.nodes.get(node)?.generation))).collect();

        let moving =
            self.model.groups.iter().filter(|group| !running_groups.contains(&group.id) && self.is_moving(group));
        let moving_groups = moving.map(|group| group.id.clone()).collect();

        let (began_at_index, stage, fallback) = (self.applied, VerificationStage::Installing, Some(fallback.clone()));
        self.versions.verification =
            Some(ChangeVerification { began_at_index, stage, fallback, running_groups, moving_groups, owners });
        Ok(())
    }

    /// Makes a verification that has just begun also watch the groups of the one that it replaces.
    pub(crate) fn inherit_watched_groups(&mut self, before: &ClusterState) {
        let Some(old) = &before.versions.verification else { return };
        if let Some(new) = self.versions.verification.as_mut().filter(|new| new.began_at_index != old.began_at_index) {
            let watched = before.model.groups.iter().filter(|group| old.watches(before, group));
            new.running_groups.extend(watched.map(|group| group.id.clone()));
        }
    }

    /// Keeps the change of the entry `began`, or reverts it if there is a `revert_reason`. Does nothing if a newer
    /// change has replaced it.
    pub(crate) fn end_verification(
        &mut self,
        began: Index,
        revert_reason: Option<&str>,
        wall_ms: u64,
    ) -> Result<(), Rejection> {
        let Some(mut verification) = self.versions.verification.take_if(|current| current.began_at_index == began)
        else {
            return Ok(());
        };
        let Some((revert_reason, fallback)) = revert_reason.zip(verification.fallback.take()) else { return Ok(()) };

        match fallback {
            RevertTarget::BeforeVersion { number, id } => {
                let Some(previous) = self.version_before(number, id) else { return Ok(()) };
                // The nodes have stored the files under the id of the previous version.
                let revert = ConfigVersion {
                    number: self.next_version_number(),
                    kind: VersionKind::Applied,
                    by: "hearthd".into(),
                    wall_ms,
                    comment: format!("automatic revert of version {number}"),
                    ..previous.clone()
                };
                self.commit_version(&revert)?;
            }
            RevertTarget::Text { digest, text } if self.revert_crm_file(digest, &text) => {}
            RevertTarget::Text { .. } => return Ok(()),
        }

        self.versions.verification = Some(ChangeVerification { stage: VerificationStage::Reverting, ..verification });
        self.versions.last_revert = Some((began, revert_reason.into()));
        Ok(())
    }

    /// Advances the verification after the configured resources have changed from those of `before`.
    pub(crate) fn advance_verification(&mut self, before: &IndexedModel) {
        let Some(verification) = self.versions.verification.take() else {
            self.versions.last_revert = None;
            return;
        };
        match verification.stage {
            VerificationStage::Installing => {
                let running_groups = self.successor_groups(before, &verification.running_groups);
                let mut moving_groups = self.successor_groups(before, &verification.moving_groups);
                moving_groups.retain(|id| self.model.group(id) != before.group(id));
                self.versions.verification = Some(ChangeVerification {
                    stage: VerificationStage::InEffect,
                    running_groups,
                    moving_groups,
                    ..verification
                });
            }
            // A reload has replaced the change.
            VerificationStage::InEffect => {}
            // Remove the failures that the reverted change has caused, because they would keep the restored groups from
            // starting. Failed stops and probes remain, because their resource may still be running.
            VerificationStage::Reverting => self.failures.retain(|(_, _, action), failure| {
                failure.index < verification.began_at_index || matches!(action, OpAction::Stop | OpAction::Probe)
            }),
        }
    }

    /// Returns true if a group has a node or is leaving one, and has not failed to start on the node that it has.
    fn is_moving(&self, group: &GroupSpec) -> bool {
        match self.assignments.get(&group.id) {
            Some(assignment) => group
                .resources
                .iter()
                .all(|member| self.failure_count(&member.id, &assignment.node, OpAction::Start) == 0),
            None => group.resources.iter().any(|member| self.active_nodes(&member.id).next().is_some()),
        }
    }

    fn version_before(&self, number: u64, id: u64) -> Option<&ConfigVersion> {
        let mut pairs = self.versions.history.windows(2);
        Some(&pairs.rfind(|pair| (pair[1].number, pair[1].id) == (number, id))?[0])
    }
}
