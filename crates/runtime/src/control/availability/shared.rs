//! Outages that a node has missed, since it was off or frozen: the others tell them in the agreed state, which every node
//! gets when it is back. Else the figure of the node that died is the only one in which its death does not count.

use super::{Availability, Outage, Served};
use hearth_control::{AttributeOf, AttributeView, Request, Status};

/// The set of the agreed state's attributes that holds them, by group.
const SET: &str = "hearth-outages";
/// A peer dates an outage from the last heartbeat, which may precede this node's last observation by this much.
const START_TOLERANCE_MS: u64 = 5000;
/// An attribute holds so much.
const LONGEST: usize = 1000;
/// What a cause may take of that.
const CAUSE: usize = 120;
/// Groups of one node fail together: so long the first one waits for the others.
const DELAY_MS: u64 = 2000;

fn is_ours(attribute: &AttributeView) -> bool {
    matches!(&attribute.of, AttributeOf::Set { set } if set == SET)
}

impl Availability {
    /// What those who were off should know: said by the coordinating node, once for each outage that is over. They may be back
    /// by then, as whoever was frozen. Any node reports a correction.
    pub(super) fn tell(&mut self, status: &Status) -> Vec<Request> {
        let is_dc = status.dc.as_ref() == Some(&status.local);
        let mut words = Vec::new();
        for (group, served) in &mut self.groups {
            let is_over = served.outages.last().is_some_and(|last| last.to_ms.is_some());
            if is_over && (served.has_correction || (is_dc && served.is_untold)) {
                (served.has_correction, served.is_untold) = (false, false);
                words.push((group.clone(), Some(served.newest())));
            }
        }
        if status.nodes.iter().all(|node| node.online) && words.is_empty() {
            return Vec::new();
        }
        let gone = status.attributes.iter().filter(|it| is_dc && is_ours(it) && !self.groups.contains_key(&it.name));
        words.extend(gone.map(|attribute| (attribute.name.clone(), None)));
        let of = || AttributeOf::Set { set: SET.to_owned() };
        words
            .into_iter()
            .map(|(name, value)| Request::Attribute { of: of(), name, value, delay_ms: DELAY_MS })
            .collect()
    }

    /// Adds what was told of the time in which this node saw nothing; says whether there was anything new.
    pub(super) fn learn(&mut self, status: &Status, (from_ms, to_ms): (u64, u64)) -> bool {
        let mut learnt = false;
        for attribute in status.attributes.iter().filter(|it| is_ours(it)) {
            let told = serde_json::from_str::<Vec<Outage>>(&attribute.value).unwrap_or_default();
            let Some(served) = self.groups.get_mut(&attribute.name) else { continue };
            let from_ms = from_ms.max(served.since_ms);
            let is_missed = |it: &Outage| it.from_ms < to_ms && it.to_ms.is_some_and(|end| end > from_ms);
            // An outage that this node saw to its end stays as it is, even if the missed one begins at that moment.
            let last_end = served.outages.iter().filter_map(|own| own.to_ms).filter(|end| *end <= from_ms).max();
            let earliest = last_end.map_or(0, |end| end.saturating_add(1));
            for outage in told.into_iter().filter(is_missed) {
                // The other node may have been off for longer, and this one saw the group running until `from_ms`.
                let is_too_early = outage.from_ms.saturating_add(START_TOLERANCE_MS) < from_ms;
                let start = if is_too_early { from_ms } else { outage.from_ms };
                let is_new = served.learn(Outage { from_ms: start.max(earliest), ..outage });
                served.has_correction |= is_new && is_too_early;
                learnt |= is_new;
            }
        }
        learnt
    }
}

impl Served {
    /// The newest that are over, as many as fit, oldest first.
    fn newest(&self) -> String {
        let mut told: Vec<Outage> = Vec::new();
        let mut text = String::new();
        for outage in self.outages.iter().rev().filter(|outage| outage.to_ms.is_some()) {
            let cause = outage.cause.chars().take(CAUSE).collect();
            told.insert(0, Outage { cause, ..outage.clone() });
            let longer = serde_json::to_string(&told).unwrap_or_default();
            if longer.len() > LONGEST {
                break;
            }
            text = longer;
        }
        text
    }

    /// Takes the place of what this node has seen of the same one.
    fn learn(&mut self, outage: Outage) -> bool {
        let end = outage.to_ms.unwrap_or(u64::MAX);
        let is_same = |own: &Outage| own.from_ms <= end && own.to_ms.is_none_or(|to| to >= outage.from_ms);
        if self.outages.iter().any(|own| *own == outage || (is_same(own) && own.to_ms.is_none())) {
            return false;
        }
        self.diagnosis = self.diagnosis.take().filter(|_| self.outages.last().is_some_and(|last| last.from_ms > end));
        self.outages.retain(|own| !is_same(own));
        let place = self.outages.partition_point(|own| own.from_ms < outage.from_ms);
        self.outages.insert(place, outage);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// As a node has told it: what lies in the agreed state is read by every later release.
    #[test]
    fn outages_that_were_told_are_read_as_they_were_written() {
        let told = r#"[{"from_ms":1798124000000,"to_ms":1798124002500,"cause":"web1 was lost"}]"#;
        let outages: Vec<Outage> = serde_json::from_str(told).unwrap();
        assert_eq!(serde_json::to_string(&outages).unwrap(), told);
        let mut here = Served::default();
        assert!(here.learn(outages[0].clone()));
        assert_eq!(here.newest(), told);
    }

    /// Harm: the last move before a power failure disappears from the history, because the blackout begins where it ends.
    #[test]
    fn a_missed_outage_does_not_replace_the_one_before_it() {
        let outage = |from_ms, to_ms| Outage { from_ms, to_ms: Some(to_ms), cause: "a cause".into(), failover: None };
        let mut availability = Availability::default();
        availability.groups.insert("web".into(), Served { outages: vec![outage(900, 1000)], ..Served::default() });
        let mut attribute = serde_json::to_value(AttributeOf::Set { set: SET.to_owned() }).unwrap();
        attribute["name"] = "web".into();
        attribute["value"] = serde_json::to_string(&[outage(1000, 5000)]).unwrap().into();

        let status = Status { attributes: vec![serde_json::from_value(attribute).unwrap()], ..Status::default() };
        assert!(availability.learn(&status, (1000, 6000)));
        assert_eq!(availability.groups["web"].outages, [outage(900, 1000), outage(1001, 5000)]);
    }
}
