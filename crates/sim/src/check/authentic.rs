//! Checks that a replayed packet never changes a node's view of the cluster (docs/internals/protocol.md, section 8,
//! item 5).

use super::{Checker, Observation, ViolationReporter};
use crate::site::Site;
use hearth_api::Status;

/// Compares a node's status before and after a replayed packet.
#[derive(Clone, Debug, Default)]
pub struct ReplayChecker;

impl Checker for ReplayChecker {
    fn name(&self) -> &'static str {
        "authentic"
    }

    fn observe(&mut self, site: &Site, observation: &Observation<'_>, reporter: &mut ViolationReporter<'_>) {
        let Observation::Replayed { node, before, after } = observation else { return };
        if cluster_view(before) != cluster_view(after) {
            let name = site.name(*node);
            reporter.report(format!(
                "a replayed packet changed the status of {name}: {:?} to {:?}",
                cluster_view(before),
                cluster_view(after)
            ));
        }
    }
}

/// Returns the parts of a status that a replayed packet must not change.
fn cluster_view(status: &Status) -> (Option<&str>, Option<String>, u64, Vec<String>, Vec<String>) {
    let nodes = status.nodes.iter().map(|node| format!("{} {} heard {:?}", node.name, node.state, node.heard_ms));
    let groups = status.groups.iter().map(|group| format!("{} {} {:?}", group.id, group.state, group.node));
    let epoch = status.epoch.as_ref().map(|epoch| format!("{} {:?}", epoch.name, epoch.voters));
    (status.dc.as_deref(), epoch, status.applied, nodes.collect(), groups.collect())
}
