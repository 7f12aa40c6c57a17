//! Checks that a replicated resource loses no acknowledged write (R-SYNC-1, R-SYNC-2, R-SYNC-3, R-SYNC-4).
//!
//! A forced promotion begins a new lineage, which owes nothing to the others (R-SYNC-5).

use super::{Checker, Observation, ViolationReporter};
use crate::database::{DATABASE, Write};
use crate::site::Site;
use hearth_types::replication::{DataStamp, ReplicationDuty};
use hearth_types::{ResourceId, Timestamp};
use std::collections::BTreeMap;

/// The latest promotion of a lineage.
#[derive(Clone, Debug)]
struct Promotion {
    node: usize,
    at: Timestamp,
    revision: u64,
}

/// Tracks the acknowledged writes and the promotions of each lineage.
#[derive(Clone, Debug, Default)]
pub struct LostWriteChecker {
    /// The last acknowledged write, with its index. A log that has it also has all writes that precede it.
    last_acknowledged: BTreeMap<u64, (usize, Write)>,
    promotions: BTreeMap<u64, Promotion>,
}

impl Checker for LostWriteChecker {
    fn name(&self) -> &'static str {
        "lost write"
    }

    fn observe(&mut self, site: &Site, observation: &Observation<'_>, reporter: &mut ViolationReporter<'_>) {
        match *observation {
            Observation::Promoted { node, stamp } => self.on_promotion(site, node, stamp, reporter),
            Observation::Acknowledged { node, index } => self.on_acknowledgement(site, node, index, reporter),
            _ => {}
        }
    }
}

impl LostWriteChecker {
    fn require_writes(
        &self,
        site: &Site,
        (node, role): (usize, &str),
        lineage: u64,
        reporter: &mut ViolationReporter<'_>,
    ) {
        if let Some((index, write)) = self.last_acknowledged.get(&lineage)
            && site.servers[node].log.get(*index) != Some(write)
        {
            let (name, author, at) = (site.name(node), site.name(write.node), write.sent_at);
            reporter.report(format!("{name} {role}, but lacks the write of {at} that {author} has acknowledged"));
        }
    }

    fn on_promotion(&mut self, site: &Site, node: usize, stamp: DataStamp, reporter: &mut ViolationReporter<'_>) {
        if !self.promotions.is_empty() && !self.promotions.contains_key(&stamp.lineage) && !site.was_promotion_forced()
        {
            reporter.report(format!("{} begins a new lineage without an operator", site.name(node)));
        }
        // A start that a freeze has delayed yields a primary that is already deposed, and must acknowledge nothing.
        if self.promotions.get(&stamp.lineage).is_none_or(|latest| latest.revision <= stamp.revision) {
            self.require_writes(site, (node, "is promoted"), stamp.lineage, reporter);
            self.promotions.insert(stamp.lineage, Promotion { node, at: site.now, revision: stamp.revision });
        }
    }

    fn on_acknowledgement(&mut self, site: &Site, node: usize, index: usize, reporter: &mut ViolationReporter<'_>) {
        let server = &site.servers[node];
        let (write, lineage) = (server.log[index], server.stamp.unwrap_or_default().lineage);
        self.require_writes_of_author(site, node, index, reporter);
        if self.last_acknowledged.get(&lineage).is_none_or(|(last, _)| *last <= index) {
            self.last_acknowledged.insert(lineage, (index, write));
        }

        if let Some(latest) = self.promotions.get(&lineage).filter(|latest| latest.node != node) {
            let (name, successor) = (site.name(node), site.name(latest.node));
            if write.sent_at > latest.at {
                reporter
                    .report(format!("{name} acknowledges a write that was sent after the promotion of {successor}"));
            } else if site.servers[latest.node].log.get(index) != Some(&write) {
                reporter.report(format!("{name} acknowledges a write that its successor {successor} lacks"));
            }
            // A deposed primary has an outdated set, whose members may lack the writes of its successor.
            return;
        }

        // A member that lacks a write is harmful only if the primary then fails, which random faults rarely achieve in time.
        let state = site.hosts[node].controller.as_ref().and_then(|controller| controller.cluster_state());
        let set = state.and_then(|state| state.in_sync.get(&ResourceId::from(DATABASE)));
        if let (Some(set), Some(ReplicationDuty::Lead(duty))) = (set, &server.driver.duty)
            && set.stamp() == duty.stamp
        {
            let members = set.members.iter().filter_map(|name| site.layout.node(name.as_str()));
            for member in members.filter(|member| site.servers[*member].stamp.is_some_and(|it| it.lineage == lineage)) {
                self.require_writes(site, (member, "is in sync"), lineage, reporter);
            }
        }
    }

    /// Checks that a primary has all earlier acknowledged writes. Only a late acknowledgement can precede the last one.
    fn require_writes_of_author(&self, site: &Site, node: usize, index: usize, reporter: &mut ViolationReporter<'_>) {
        let server = &site.servers[node];
        let lineage = server.stamp.unwrap_or_default().lineage;
        if self.last_acknowledged.get(&lineage).is_some_and(|(_, last)| last.sent_at <= server.log[index].sent_at) {
            self.require_writes(site, (node, "acknowledges a write"), lineage, reporter);
        }
    }
}

/// Describes a data node that has power, but is not a streaming member of the in-sync set.
pub(super) fn replication_problem(site: &Site) -> Option<String> {
    let mut data_nodes = (0..site.servers.len()).filter(|node| site.layout.witness != Some(*node));
    data_nodes.find_map(|node| {
        let state = site.hosts[node].controller.as_ref()?.cluster_state()?;
        let set = state.in_sync.get(&ResourceId::from(DATABASE));
        let is_replicating = site.is_primary(node) || site.nodes().any(|primary| site.is_streaming(node, primary));
        let is_in_sync = is_replicating && set.is_some_and(|set| set.may_promote(&site.layout.names[node]));
        (!is_in_sync).then(|| format!("{} is not in sync: {set:?}", site.name(node)))
    })
}
