//! Compares the shared files with those of a peer, and keeps doing so for the groups that other nodes are running.
//!
//! The files are divided into buckets by their paths. Equal nodes exchange one digest, and others only the buckets that differ.

use super::super::{DeployService, NOT_RESPONDING, OTHER_VERSION};
use super::scan::{Listing, find_differences, first_number, summarize_differences};
use anyhow::{Result, bail};
use futures_util::future::{BoxFuture, join_all};
use hearth_api::{
    DifferenceKind, FileDifference, FileOperation, FileResult, Reply, Request, SharedOperation, SharedResult, Status,
};
use hearth_types::{GroupId, NodeName, Readiness, ReadinessError, TestFault};
use ring::digest;
use std::time::Duration;
use tokio::time::{Instant, timeout};

const BUCKET_COUNT: usize = 32;
/// The age at which a comparison is repeated. With the interval below and the next round of tests, a change shows within 30 s.
const MAX_AGE: Duration = Duration::from_secs(18);
const WATCH_INTERVAL: Duration = Duration::from_secs(4);
/// The time for which a backup node waits for the owner.
const OWNER_TIMEOUT: Duration = Duration::from_secs(10);

/// The longest delay of a planned move by the comparisons.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(2);

/// The latest comparison of a group's files with those of its owner.
#[derive(Clone)]
pub(super) struct Comparison {
    at: Instant,
    owner: NodeName,
    /// The digests of this node and of the owner. While they stay the same, so does the verdict.
    digests: [Vec<u64>; 2],
    verdict: (Readiness<&'static str>, TestFault),
}

pub(super) fn bucket_of(path: &str) -> usize {
    crc32fast::hash(path.as_bytes()) as usize % BUCKET_COUNT
}

pub(super) fn bucket_digests(listing: &Listing) -> Vec<u64> {
    let mut buckets = vec![digest::Context::new(&digest::SHA256); BUCKET_COUNT];
    for entry in listing.values() {
        let (user, group) = (entry.owner.0.as_bytes(), entry.owner.1.as_bytes());
        let fields: [&[u8]; 6] = [&entry.digest.to_be_bytes(), &entry.mode.to_be_bytes(), user, b":", group, b":"];
        fields.iter().for_each(|field| buckets[bucket_of(&entry.path)].update(field));
    }
    buckets.into_iter().map(|bucket| first_number(bucket.finish().as_ref())).collect()
}

pub(super) fn sum_of(digests: &[u64]) -> u64 {
    digests.iter().fold(0, |sum, digest| sum.wrapping_add(*digest))
}

impl DeployService {
    /// Returns the digests of this node and of a peer, or `None` if the peer does not share the group's files.
    pub(super) async fn fetch_digests(
        &self,
        group: &GroupId,
        peer: &NodeName,
        local: &Listing,
    ) -> Result<Option<[Vec<u64>; 2]>> {
        let ours = bucket_digests(local);
        Ok(match self.request_shared(peer, group, SharedOperation::Digests(self.0.shared.key, sum_of(&ours))).await? {
            SharedResult::Digests(theirs) if theirs.is_empty() => Some([ours.clone(), ours]),
            SharedResult::Digests(theirs) if theirs.len() == BUCKET_COUNT => Some([ours, theirs]),
            SharedResult::NotShared => None,
            _ => bail!(OTHER_VERSION),
        })
    }

    pub(super) async fn fetch_differences(
        &self,
        group: &GroupId,
        peer: &NodeName,
        local: &Listing,
        [ours, theirs]: &[Vec<u64>; 2],
    ) -> Result<Vec<FileDifference>> {
        let differs = |bucket: usize| ours[bucket] != theirs[bucket];
        let mut remote = Listing::new();
        for bucket in (0..BUCKET_COUNT).filter(|bucket| differs(*bucket)) {
            let request = SharedOperation::Entries(self.0.shared.key, bucket);
            let SharedResult::Entries(entries) = self.request_shared(peer, group, request).await? else {
                bail!(OTHER_VERSION)
            };
            remote.extend(entries.into_iter().map(|entry| (entry.path.clone(), entry)));
        }
        let mut differences = find_differences(local, &remote);
        differences.retain(|difference| differs(bucket_of(&difference.path)));
        let config = self.0.readiness.config();
        for path in config
            .shared_paths(group)
            .into_iter()
            .filter(|root| !local.contains_key(*root) && !remote.contains_key(*root))
        {
            differences.push(FileDifference {
                path: path.into(),
                kind: DifferenceKind::Nowhere,
                is_newer_on_peer: None,
                replaces_link: false,
            });
        }
        Ok(differences)
    }

    /// Returns the verdict on a group's files for a round of readiness tests. Equal files are left to [`Self::watch_files`].
    pub(crate) async fn test_files(&self, group: &GroupId, owner: &NodeName) -> (Readiness<&'static str>, TestFault) {
        let equal =
            self.0.shared.comparisons().get(group).filter(|it| it.owner == *owner && it.verdict.0.is_ok()).cloned();
        match equal {
            Some(comparison) => comparison.verdict,
            None => self.compare_files(group, owner).await,
        }
    }

    /// Tests whether this node has the same files as the owner of a group. If the owner does not respond, the last result holds.
    async fn compare_files(&self, group: &GroupId, owner: &NodeName) -> (Readiness<&'static str>, TestFault) {
        let previous = self.0.shared.comparisons().get(group).filter(|it| it.owner == *owner).cloned();
        let unknown = ReadinessError::NotTested(format!("{owner} has not compared its files"));
        let mut comparison = previous.unwrap_or_else(|| Comparison {
            at: Instant::now(),
            owner: owner.clone(),
            digests: Default::default(),
            verdict: (Err(unknown), TestFault::OtherFiles),
        });
        let result = match self.list_shared(group, self.0.shared.key).await {
            Ok(Some(local)) => {
                timeout(OWNER_TIMEOUT, self.update_comparison(group, &local, &mut comparison)).await.unwrap_or(Ok(()))
            }
            other => other.map(drop),
        };
        if let Err(error) = result
            && ![NOT_RESPONDING, OTHER_VERSION].contains(&error.root_cause().to_string().as_str())
        {
            comparison.verdict = (Err(ReadinessError::Failed(format!("{error:#}"))), TestFault::OtherFiles);
            comparison.digests = Default::default();
        }
        comparison.at = Instant::now();
        self.0.shared.comparisons().insert(group.clone(), comparison.clone());
        comparison.verdict
    }

    async fn update_comparison(&self, group: &GroupId, local: &Listing, comparison: &mut Comparison) -> Result<()> {
        let owner = &comparison.owner;
        let Some(digests) = self.fetch_digests(group, owner, local).await? else {
            bail!("{owner} has not loaded a files:: for this group")
        };
        if digests != comparison.digests {
            let differences = self.fetch_differences(group, owner, local, &digests).await?;
            let is_behind =
                |it: &FileDifference| it.kind == DifferenceKind::OnlyOnPeer || it.is_newer_on_peer == Some(true);
            let fault = if differences.iter().any(is_behind) { TestFault::OlderFiles } else { TestFault::OtherFiles };
            let reason =
                ReadinessError::Failed(summarize_differences(&differences, self.0.local.as_str(), owner.as_str()));
            comparison.verdict =
                (if differences.is_empty() { Ok("they equal those of the owner") } else { Err(reason) }, fault);
            comparison.digests = digests;
        }
        Ok(())
    }

    /// Makes the comparisons that are missing, or have at least this age. Returns true if a result has changed.
    pub(in super::super) async fn repeat_comparisons(&self, age: Duration) -> bool {
        let (groups, mut has_changed) = (self.0.readiness.remote_sharing_groups(), false);
        self.0.shared.comparisons().retain(|group, it| groups.contains(&(group.clone(), it.owner.clone())));
        let failure = |verdict: (Readiness<&str>, TestFault)| match verdict {
            (Err(ReadinessError::Failed(reason)), fault) => Some((reason, fault)),
            _ => None,
        };
        for (group, owner) in groups {
            let previous = self.0.shared.comparisons().get(&group).cloned();
            if previous.as_ref().is_none_or(|it| it.at.elapsed() >= age) {
                has_changed |=
                    failure(self.compare_files(&group, &owner).await) != previous.and_then(|it| failure(it.verdict));
            }
        }
        has_changed
    }

    /// Repeats the readiness tests whenever the result of a comparison changes.
    pub(crate) async fn watch_files(self) {
        loop {
            tokio::time::sleep(WATCH_INTERVAL).await;
            if self.repeat_comparisons(MAX_AGE).await {
                self.0.readiness.retest();
            }
            self.0.shared.drop_abandoned_copy();
        }
    }

    /// Boxes the operation, whose future is too deep for the compiler to prove that the caller's is `Send`.
    fn refresh_node(&self, node: NodeName) -> BoxFuture<'_, FileResult> {
        Box::pin(async move { self.run_on_node(&node, FileOperation::RefreshFiles).await })
    }

    /// Makes all nodes compare their files now, and waits briefly until the cluster state has the results. An operator often edits a
    /// file just before a move.
    pub(crate) async fn refresh_all_comparisons(&self) {
        let status = async || match self.query_controller(Request::Status, "root".into(), REFRESH_TIMEOUT).await? {
            Reply::Status { status } => Some(status),
            _ => None,
        };
        let differences = |status: &Status, node: &str| {
            let facts = status.node_facts(node).filter(|(fact, _)| fact.differing_group().is_some());
            Vec::from_iter(facts.map(|(fact, _)| fact.name()))
        };
        let config = self.0.readiness.config();
        if config.readiness_tests.keys().all(|group| config.shared_paths(group).is_empty()) {
            return;
        }
        let Some(before) = status().await else { return };
        let refresh = async |node: String| {
            let has_changed = self.refresh_node(NodeName::new(&node)).await == FileResult::CheckPassed(false);
            while has_changed
                && status().await.is_some_and(|now| differences(&now, &node) == differences(&before, &node))
            {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        let nodes = Vec::from_iter(
            before.nodes.iter().filter(|node| node.online && !node.witness).map(|node| node.name.clone()),
        );
        let _ = timeout(REFRESH_TIMEOUT, join_all(nodes.into_iter().map(|node| refresh(node)))).await;
    }
}
