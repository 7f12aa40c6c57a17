//! Checks that the status of every node matches reality once the cluster is idle.

use super::{Checker, ViolationReporter};
use crate::site::Site;
use hearth_api::GroupView;
use std::collections::BTreeSet;

/// Compares each node's status with the real state at the end of a run.
#[derive(Clone, Debug, Default)]
pub struct StatusChecker;

impl Checker for StatusChecker {
    fn name(&self) -> &'static str {
        "status"
    }

    fn finish(&mut self, site: &Site, reporter: &mut ViolationReporter<'_>) {
        if super::health_problem(site).is_some() {
            // While the cluster is still changing, a status may lag behind.
            return;
        }

        let responsive = || site.nodes().filter(|node| site.hosts[*node].is_responsive());
        // A group that is starting or stopping at the end of the run has no definite location.
        let is_moving = |group: &GroupView| ["starting", "stopping"].contains(&group.state.as_str());
        let groups = responsive().filter_map(|node| site.status(node)).flat_map(|status| status.groups);
        let moving: BTreeSet<String> = groups.filter(is_moving).map(|group| group.id).collect();

        for node in responsive() {
            let Some(status) = site.status(node) else { continue };
            for group in &status.groups {
                let running_on = group.resources.first().map(|id| site.running_on(&id.as_str().into()));
                let owner = running_on.unwrap_or_default().first().map(|node| site.name(*node).to_owned());
                // A group that may be running on a lost node is reported only as blocked.
                if group.node != owner && group.state != "blocked" && !moving.contains(&group.id) {
                    let (name, reported) = (site.name(node), &group.node);
                    reporter.report(format!("{name} reports {} on {reported:?}, but it is on {owner:?}", group.id));
                }
            }

            for view in &status.nodes {
                let is_responsive = site.layout.node(&view.name).is_some_and(|other| site.hosts[other].is_responsive());
                if view.online != is_responsive {
                    let (name, other) = (site.name(node), &view.name);
                    reporter.report(format!(
                        "{name} reports {other} as online: {}, but its daemon is responsive: {is_responsive}",
                        view.online
                    ));
                }
            }
        }
    }
}
