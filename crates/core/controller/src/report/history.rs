//! Reports the outage records: the availability of each group, the latest moves and the latest failover.

use crate::outages::history::{DAY_MS, Outage, availability};
use crate::report::view::ReportContext;
use hearth_api::{FailoverView, GroupView, LatestFailover, RunState, Status};
use hearth_types::{GroupId, NodeName, Timestamp};

/// The number of moves in a status.
const MAX_MOVES: usize = 10;
/// The most milliseconds by which a time from another node's clock is expected to lie in the future.
const CLOCK_TOLERANCE_MS: u64 = 600_000;
/// The most milliseconds by which a failover may end before another one begins, if both are reported together. A group with only
/// an address can be running again before the old owner has noticed the fault for its other groups.
const INCIDENT_TOLERANCE_MS: u64 = 2000;

/// Returns the key by which outages are sorted. One that is dated in the future happened before the clock was set back.
fn recency(outage: &Outage, now_ms: u64) -> (bool, Option<u64>) {
    (outage.to_ms < Some(now_ms + CLOCK_TOLERANCE_MS), outage.to_ms)
}

impl ReportContext<'_> {
    /// Returns the status with everything that follows from the outage records.
    pub(super) fn with_history(&self, status: Status, now: Timestamp) -> Status {
        let (outages, now_ms) = (self.outages, self.cluster.wall_ms(now).unwrap_or(0));
        let ongoing = Vec::from_iter(status.groups.iter().map(|group| {
            let (id, node) =
                (GroupId::from(&*group.id), group.node.as_ref().filter(|_| group.state == RunState::Started));
            (outages.ongoing(self.cluster, &id, node.map(|node| NodeName::new(node)), now), id)
        }));
        let (mut views, mut moves, mut failovers) = (Vec::new(), Vec::new(), Vec::new());
        for (group, (ongoing, id)) in status.groups.iter().zip(&ongoing) {
            let Some((since_ms, finished)) = outages.finished(id) else { continue };
            let list = Vec::from_iter(
                finished.filter(|it| ongoing.as_ref().is_none_or(|new| new.from_ms != it.from_ms)).chain(ongoing),
            );
            views.push(availability(id, since_ms, &list, now_ms));
            moves.extend(
                list.iter().rev().filter(|it| it.destination().is_some()).take(MAX_MOVES).map(|outage| (id, *outage)),
            );
            failovers.extend(list.iter().enumerate().rev().find_map(|(index, outage)| {
                Some(Failover { group, nodes: outage.failover.as_ref()?, outage, later: list[index + 1..].to_vec() })
            }));
        }
        // A node that has not joined yet knows no groups, but still has its stored history.
        for id in outages.recorded_groups().filter(|_| status.groups.is_empty()) {
            let stored = outages.finished(id);
            views.extend(stored.map(|(since_ms, list)| availability(id, since_ms, &Vec::from_iter(list), now_ms)));
        }
        views.sort_by(|a, b| a.group.cmp(&b.group));
        moves.sort_by_key(|(_, outage)| std::cmp::Reverse(recency(outage, now_ms)));
        Status {
            availability: views,
            moves: moves.into_iter().take(MAX_MOVES).filter_map(|(id, outage)| outage.move_view(id)).collect(),
            undated_failover: latest_failover(&failovers, &status, now_ms),
            counters: Some(self.fx.alerts.totals.to_counters(outages.histograms())),
            ..status
        }
    }
}

/// The latest failover of one group.
struct Failover<'a> {
    group: &'a GroupView,
    nodes: &'a FailoverView,
    outage: &'a Outage,
    /// The later outages of the group.
    later: Vec<&'a Outage>,
}

/// Returns the latest failover, if the status should mention it: for a day, and for as long as the failed node stays offline. If the
/// group has since left the node that took it over, the failover is omitted during an outage, where it would only distract.
fn latest_failover(failovers: &[Failover<'_>], status: &Status, now_ms: u64) -> Option<LatestFailover> {
    let Failover { group, nodes, outage, later } =
        failovers.iter().max_by_key(|failover| recency(failover.outage, now_ms))?;
    let at_ms = outage.to_ms?;
    let is_recent = now_ms.saturating_sub(at_ms) < DAY_MS;
    let is_in_effect = group.state == RunState::Started && group.node.as_ref() == Some(&nodes.to);
    let is_relevant = match is_in_effect {
        true => is_recent || status.nodes.iter().any(|node| node.name == nodes.from && !node.online && !node.shut_down),
        false => is_recent && !status.groups.iter().any(GroupView::is_down),
    };
    let may_hide_later_one = |outage: &&Outage| outage.is_unobserved() && outage.from_ms >= at_ms;
    if !is_relevant || failovers.iter().any(|failover| failover.later.iter().any(may_hide_later_one)) {
        return None;
    }

    let period = Some(outage.from_ms.saturating_sub(INCIDENT_TOLERANCE_MS))..=Some(at_ms);
    let together = Vec::from_iter(
        failovers.iter().filter(|other| other.nodes.from == nodes.from && period.contains(&other.outage.to_ms)),
    );
    Some(LatestFailover {
        group: (status.groups.len() > 1).then(|| group.label().to_owned()),
        count: together.len(),
        from: nodes.from.clone(),
        to: together.iter().all(|other| other.nodes.to == nodes.to).then(|| nodes.to.clone()),
        at_ms,
        cause: together.iter().all(|other| other.outage.cause == outage.cause).then(|| outage.cause.clone()),
        is_current: is_in_effect && later.is_empty(),
    })
}
