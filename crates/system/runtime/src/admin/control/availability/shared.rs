//! Shares outages with nodes that missed them because they were off, frozen or cut off.
//!
//! The other nodes store the outages as attributes in the cluster state, which every node receives when it returns.
//! Otherwise the node that died would be the only one whose figures omit the resulting outage.

use super::{Availability, GroupHistory, Outage, UNOBSERVED_CAUSE};
use hearth_api::{AttributeScope, AttributeView, Request, Status};
use hearth_types::output::shorten_text;

/// The attribute set in the cluster state that holds the outages, with one attribute for each group.
const ATTRIBUTE_SET: &str = "hearth-outages";
/// The time in milliseconds by which a reported outage may begin before this node's last observation. A peer dates an
/// outage from the last heartbeat that it received, which can be that much earlier.
const START_TOLERANCE_MS: u64 = 5000;
/// The time in milliseconds by which two nodes may differ about the end of an outage that both have observed.
const END_TOLERANCE_MS: u64 = 500;
/// The maximum age in milliseconds of an outage that is reported because a peer's daemon was restarted.
const RESTART_WINDOW_MS: u64 = 10_000;
/// The maximum length of an attribute value.
const MAX_ATTRIBUTE_LEN: usize = 1000;
/// The maximum number of characters of an outage's cause in an attribute value.
const MAX_CAUSE_CHARS: usize = 120;
/// The end of the cause of a failover from a node that did not stop the group.
const KEPT_RUNNING: &str = ", although it may have kept serving clients";
/// The delay before an attribute is stored, so that the groups of one node, which fail together, are stored together.
const ATTRIBUTE_DELAY_MS: u64 = 2000;

fn is_outage_attribute(attribute: &AttributeView) -> bool {
    matches!(&attribute.of, AttributeScope::Set { set } if set == ATTRIBUTE_SET)
}

impl Availability {
    /// Returns the requests that publish outages to the nodes that missed them, and that remove the attributes of
    /// deleted groups.
    ///
    /// The DC reports each outage once after it has ended, even if those nodes have already returned, as after a
    /// freeze. Any node reports a correction.
    pub(super) fn take_reports(&mut self, status: &Status) -> Vec<Request> {
        let is_dc = status.dc.as_ref() == Some(&status.local);
        let mut updates = Vec::new();
        for (group, history) in &mut self.groups {
            let is_over = history.outages.last().is_some_and(|last| last.to_ms.is_some());
            let inherited_outage_ms = history.inherited_outage_ms.take_if(|_| is_over);
            if let Some(from_ms) = inherited_outage_ms {
                let stored = status.attributes.iter().find(|it| is_outage_attribute(it) && it.name == *group);
                let stored: Vec<Outage> =
                    stored.and_then(|it| serde_json::from_str(&it.value).ok()).unwrap_or_default();
                history.has_correction |= stored.iter().all(|outage| outage.to_ms < Some(from_ms));
            }
            if is_over && (history.has_correction || (is_dc && history.has_unreported_outage)) {
                (history.has_correction, history.has_unreported_outage) = (false, false);
                // A delayed report of the previous daemon's outages could overwrite a peer's report of newer ones.
                let delay_ms = if inherited_outage_ms.is_some() { 0 } else { ATTRIBUTE_DELAY_MS };
                updates.push((group.clone(), Some(history.recent_outages_json()), delay_ms));
            }
        }

        if status.nodes.iter().all(|node| node.online) && updates.is_empty() {
            return Vec::new();
        }

        let removed = status
            .attributes
            .iter()
            .filter(|attribute| is_dc && is_outage_attribute(attribute) && !self.groups.contains_key(&attribute.name));
        updates.extend(removed.map(|attribute| (attribute.name.clone(), None, ATTRIBUTE_DELAY_MS)));
        let scope = || AttributeScope::Set { set: ATTRIBUTE_SET.to_owned() };
        updates
            .into_iter()
            .map(|(name, value, delay_ms)| Request::Attribute { of: scope(), name, value, delay_ms })
            .collect()
    }

    /// Notes the outages that the previous daemon observed in its last seconds. A peer that was booting then has missed them.
    pub(super) fn inherit_last_outages(&mut self) {
        let is_recent =
            |outage: &&Outage| outage.to_ms.is_none_or(|end| self.seen_ms.saturating_sub(end) < RESTART_WINDOW_MS);
        for history in self.groups.values_mut() {
            history.inherited_outage_ms = history.outages.last().filter(is_recent).map(|outage| outage.from_ms);
        }
    }

    /// Prepares a report of the latest outages if a peer's daemon was restarted. That daemon may have been killed before it
    /// saved their end.
    pub(super) fn share_with_restarted_peers(&mut self, status: &Status, has_resumed: bool) {
        let previous = std::mem::replace(&mut self.generations, status.internal.generations.clone());
        if has_resumed || previous == self.generations {
            return;
        }

        let observed_since_ms = self.unobserved_period.map_or(0, |(_, end)| end);
        let is_recent = |outage: &Outage| {
            outage.from_ms > observed_since_ms
                && outage.to_ms.is_none_or(|end| status.wall_ms.saturating_sub(end) < RESTART_WINDOW_MS)
        };
        for history in self.groups.values_mut() {
            history.has_correction |= history.outages.last().is_some_and(is_recent);
        }
    }

    /// Merges the outages that peers have reported for a period in which this node observed nothing, and the failovers from
    /// this node that it missed while it was cut off. Returns true if any was new.
    pub(super) fn merge_reports(&mut self, status: &Status, (from_ms, to_ms): (u64, u64)) -> bool {
        let mut has_changed = false;
        for attribute in status.attributes.iter().filter(|attribute| is_outage_attribute(attribute)) {
            let reported = serde_json::from_str::<Vec<Outage>>(&attribute.value).unwrap_or_default();
            let Some(history) = self.groups.get_mut(&attribute.name) else { continue };
            let from_ms = from_ms.max(history.since_ms);
            let is_missed = |outage: &Outage| outage.from_ms < to_ms && outage.to_ms.is_some_and(|end| end > from_ms);
            let up_until_ms = history.last_seen_running_ms(from_ms);

            for outage in reported.iter().filter(|outage| is_missed(outage)) {
                if history.reject_report(outage) || history.has_observed(outage, from_ms) {
                    continue;
                }

                // The reporting node may have been off for longer than this one, which saw the group running until
                // `up_until_ms`. Move the start of such an outage to that time.
                let tolerance_ms = if outage.is_estimate() { 0 } else { START_TOLERANCE_MS };
                let is_too_early = outage.from_ms.saturating_add(tolerance_ms) < up_until_ms;
                let start = if is_too_early { up_until_ms } else { outage.from_ms };

                // Keep an earlier outage that this node observed until its end, even if the missed one begins at the same moment.
                let earlier = history.outages.iter().filter(|local| local.from_ms < start);
                let last_end = earlier.filter_map(|local| local.to_ms).filter(|end| *end <= up_until_ms).max();
                let earliest = last_end.map_or(0, |end| end.saturating_add(1));
                let mut missed = Outage { from_ms: start.max(earliest), ..outage.clone() };
                if is_too_early {
                    // The reported cause is that of an earlier outage, whose end the reporting node has missed.
                    let local = history.outages.last().filter(|local| local.is_estimate());
                    missed.cause = local.map_or(UNOBSERVED_CAUSE, |local| &local.cause).to_owned();
                }
                let is_new = history.merge_outage(missed);
                history.has_correction |= is_new && is_too_early;
                has_changed |= is_new;
            }
            for outage in reported {
                has_changed |= history.merge_split_failover(outage, &status.local);
            }
        }
        has_changed
    }
}

impl GroupHistory {
    /// Returns the time until which the group was running, if this node's observation was interrupted at `until_ms`. An outage
    /// that was in progress then may have been closed at that time, because the node missed its end.
    fn last_seen_running_ms(&self, until_ms: u64) -> u64 {
        let was_in_progress = |outage: &&Outage| {
            outage.is_incomplete && outage.from_ms <= until_ms && outage.to_ms.is_none_or(|end| end >= until_ms)
        };
        self.outages.iter().find(was_in_progress).map_or(until_ms, |outage| outage.from_ms)
    }

    /// Returns true if a report concerns the outage that only this node has observed. Prepares one correction of a wrong report.
    fn reject_report(&mut self, reported: &Outage) -> bool {
        let own = self.outages.iter().find(|local| Some(local.from_ms) == self.own_outage_ms);
        let Some(own) = own.filter(|own| own.overlaps(reported)) else { return false };
        if reported.from_ms != own.from_ms {
            self.has_correction |= self.corrected_report_ms.replace(reported.from_ms) != Some(reported.from_ms);
        }
        true
    }

    /// Returns true if this node has observed the whole of a reported outage by `until_ms`. The peer may have dated its end
    /// slightly later.
    fn has_observed(&self, reported: &Outage, until_ms: u64) -> bool {
        let observed = self.outages.iter().filter(|local| !local.is_estimate() && local.from_ms <= until_ms);
        let mut ends = observed.filter_map(|local| local.to_ms);
        ends.any(|end| reported.from_ms < end && reported.to_ms.is_some_and(|to| to.abs_diff(end) <= END_TOLERANCE_MS))
    }

    /// Merges a reported failover from the `local` node while it was cut off. Only that node knows whether the group has kept
    /// running there, so it adds that to the cause for its peers. Returns true if the history has changed.
    fn merge_split_failover(&mut self, mut outage: Outage, local: &str) -> bool {
        if !self.is_unknown_failover(&outage, local) {
            let is_completed = |known: &Outage| known.from_ms == outage.from_ms && outage.cause.ends_with(KEPT_RUNNING);
            return self.outages.iter().any(is_completed) && self.merge_outage(outage);
        }
        if !self.outages.iter().any(|known| known.overlaps(&outage)) && !outage.cause.ends_with(KEPT_RUNNING) {
            outage.cause += KEPT_RUNNING;
            self.has_correction = true;
        }
        self.merge_outage(outage)
    }

    /// Returns true if an outage ended with a failover from `node`, and began after the latest failover in this history.
    fn is_unknown_failover(&self, outage: &Outage, node: &str) -> bool {
        let latest = self.outages.iter().rev().find(|known| known.failover.is_some());
        outage.failover.as_ref().is_some_and(|failover| failover.from == node)
            && outage.from_ms > latest.and_then(|known| known.to_ms).unwrap_or(self.since_ms)
    }

    /// Serializes as many of the newest finished outages as fit into an attribute, oldest first.
    fn recent_outages_json(&self) -> String {
        let mut outages: Vec<Outage> = Vec::new();
        let mut text = String::new();
        for outage in self.outages.iter().rev().filter(|outage| outage.to_ms.is_some()) {
            let cause = shorten_text(&outage.cause, MAX_CAUSE_CHARS);
            outages.insert(0, Outage { cause, ..outage.clone() });
            let candidate = serde_json::to_string(&outages).unwrap_or_default();
            if candidate.len() > MAX_ATTRIBUTE_LEN {
                break;
            }
            text = candidate;
        }
        text
    }

    /// Inserts a reported outage in place of the local ones that it overlaps. Returns false if it is already known, or
    /// overlaps an outage that is still in progress.
    fn merge_outage(&mut self, outage: Outage) -> bool {
        let end = outage.to_ms.unwrap_or(u64::MAX);
        let overlaps = |local: &Outage| local.overlaps(&outage);
        if self.outages.iter().any(|local| *local == outage || (overlaps(local) && local.to_ms.is_none())) {
            return false;
        }

        self.cause_kind = self.cause_kind.take().filter(|_| self.outages.last().is_some_and(|last| last.from_ms > end));
        self.outages.retain(|local| !overlaps(local));
        let index = self.outages.partition_point(|local| local.from_ms < outage.from_ms);
        self.outages.insert(index, outage);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The text is a report as a node has stored it. Every later release must be able to read it from the cluster
    /// state.
    #[test]
    fn stored_outage_reports_round_trip() {
        let json = concat!(
            r#"[{"from_ms":1798124000000,"to_ms":1798124002500,"cause":"web1 was lost"},"#,
            r#"{"from_ms":1798124005000,"to_ms":1798124009000,"cause":"hearthd was stopped on web2","is_incomplete":true}]"#
        );
        let outages: Vec<Outage> = serde_json::from_str(json).unwrap();
        assert_eq!(serde_json::to_string(&outages).unwrap(), json);
        let mut history = GroupHistory::default();
        assert!(outages.into_iter().all(|outage| history.merge_outage(outage)));
        assert_eq!(history.recent_outages_json(), json);
    }

    fn status_with_report(outages: &[Outage]) -> Status {
        let mut attribute = serde_json::to_value(AttributeScope::Set { set: ATTRIBUTE_SET.to_owned() }).unwrap();
        attribute["name"] = "web".into();
        attribute["value"] = serde_json::to_string(outages).unwrap().into();
        Status { attributes: vec![serde_json::from_value(attribute).unwrap()], ..Status::default() }
    }

    /// Merges an outage that a peer reports for the time from `off_ms` on, and returns the resulting outages.
    fn merge_report(known: Vec<Outage>, reported: Outage, off_ms: u64) -> Vec<Outage> {
        let mut availability = Availability::default();
        availability.groups.insert("web".into(), GroupHistory { outages: known, ..GroupHistory::default() });
        assert!(availability.merge_reports(&status_with_report(&[reported]), (off_ms, 6000)));
        availability.groups["web"].outages.clone()
    }

    /// Harm: a node that was booting never learns of the move with which its peer shut down.
    #[test]
    fn outage_from_just_before_a_restart_is_reported_unless_it_is_stored() {
        let outage = Outage { from_ms: 5000, to_ms: Some(6000), ..Outage::default() };
        let reports = |seen_ms, stored: &[Outage]| {
            let mut availability = Availability { seen_ms, ..Availability::default() };
            let history = GroupHistory { outages: vec![outage.clone()], ..GroupHistory::default() };
            availability.groups.insert("web".into(), history);
            availability.inherit_last_outages();
            let reports = availability.take_reports(&status_with_report(stored));
            assert!(reports.iter().all(|report| matches!(report, Request::Attribute { delay_ms: 0, .. })));
            reports.len()
        };
        assert_eq!([reports(6500, &[]), reports(6500, std::slice::from_ref(&outage)), reports(60_000, &[])], [1, 0, 0]);
    }

    /// Harm: after a power failure, a node replaces its last outage with the peer's observation of it.
    #[test]
    fn outage_that_ended_just_before_a_restart_is_kept() {
        let outage = |from_ms, to_ms| Outage { from_ms, to_ms: Some(to_ms), ..Outage::default() };
        let mut availability = Availability::default();
        let history = GroupHistory { outages: vec![outage(900, 1000)], ..GroupHistory::default() };
        availability.groups.insert("web".into(), history);
        assert!(!availability.merge_reports(&status_with_report(&[outage(850, 1020)]), (1010, 6000)));
        assert_eq!(availability.groups["web"].outages, [outage(900, 1000)]);
    }

    /// Harm: the last move before a power failure disappears from the history, because the blackout begins where it ends.
    #[test]
    fn missed_outage_does_not_replace_the_preceding_one() {
        let outage =
            |from_ms, to_ms| Outage { from_ms, to_ms: Some(to_ms), cause: "a cause".into(), ..Outage::default() };
        let merged = merge_report(vec![outage(900, 1000)], outage(1000, 5000), 1000);
        assert_eq!(merged, [outage(900, 1000), outage(1001, 5000)]);
    }

    /// Harm: an unplugged node, which notices the outage only when its lease ends, shows it as shorter than it was.
    #[test]
    fn missed_outage_replaces_the_part_that_this_node_has_observed() {
        let outage =
            |from_ms, to_ms| Outage { from_ms, to_ms: Some(to_ms), cause: "a cause".into(), ..Outage::default() };
        assert_eq!(merge_report(vec![outage(5000, 5000)], outage(3400, 5700), 5000), [outage(3400, 5700)]);
    }

    /// Harm: an unplugged node lists one outage as two, and shows the shorter part as the last outage.
    #[test]
    fn missed_outage_continues_the_one_that_was_in_progress() {
        let outage = |from_ms, to_ms| Outage { from_ms, to_ms: Some(to_ms), ..Outage::default() };
        let interrupted = Outage { is_incomplete: true, ..outage(100, 5500) };
        for start in [50, 101, 2000] {
            assert_eq!(merge_report(vec![interrupted.clone()], outage(start, 5900), 5500), [outage(start, 5900)]);
        }
    }

    /// Harm: the loss of the second node is blamed on the shutdown of the first, which the group had survived.
    #[test]
    fn outage_that_is_reported_too_early_loses_its_cause() {
        let outage = |from_ms, to_ms, cause: &str, is_incomplete| Outage {
            from_ms,
            to_ms: Some(to_ms),
            cause: cause.into(),
            failover: None,
            is_incomplete,
        };
        let reported = outage(100, 9000, "a stopped", true);
        let merged = merge_report(vec![outage(5800, 5900, "b stopped", true)], reported.clone(), 5900);
        assert_eq!(merged, [outage(5800, 9000, "b stopped", true)]);

        let merged = merge_report(vec![outage(100, 1500, "a stopped", false)], reported, 1500);
        assert_eq!(merged, [outage(100, 1500, "a stopped", false), outage(1501, 9000, UNOBSERVED_CAUSE, true)]);
    }

    /// Harm: the seconds in which this node outlived its peer count as an outage.
    #[test]
    fn estimated_outage_begins_after_the_last_local_observation() {
        let outage =
            |from_ms| Outage { from_ms, to_ms: Some(5000), cause: UNOBSERVED_CAUSE.into(), ..Outage::default() };
        assert_eq!(merge_report(Vec::new(), outage(1000), 3000), [outage(3000)]);
    }
}
