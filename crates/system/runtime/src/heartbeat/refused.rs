//! Counts refused packets, and reports the counts once per second (R-WIRE-1).

use crate::heartbeat::transport::PacketSource;
use crate::os::clock;
use hearth_controller::Input;
use hearth_types::{LinkId, Timestamp};
use hearth_wire::PacketError;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

const REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// The maximum number of sources that are counted separately in one second. The remainder of a flood from forged
/// sources shares one counter.
const MAX_SOURCES: usize = 32;

/// The source by which packets are grouped. It omits the port, because a forger can use a new port for each packet.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum PacketOrigin {
    Address(IpAddr),
    Device(Arc<str>),
    Unknown,
    Many,
}

impl PacketOrigin {
    fn describe(&self) -> String {
        match self {
            PacketOrigin::Address(address) => address.to_string(),
            PacketOrigin::Device(device) => device.to_string(),
            PacketOrigin::Unknown => "an unknown source".into(),
            PacketOrigin::Many => "many sources".into(),
        }
    }
}

/// The counts of refused packets in the current interval.
#[derive(Default)]
pub(crate) struct RefusedPackets {
    counts: BTreeMap<(LinkId, PacketError, PacketOrigin), u64>,
    due_at: Option<Timestamp>,
}

impl RefusedPackets {
    /// Counts one refused packet.
    pub(crate) fn record(&mut self, link: LinkId, reason: PacketError, source: PacketSource) {
        let origin = match source {
            PacketSource::Address(source) => PacketOrigin::Address(source.ip()),
            PacketSource::Device(device) => PacketOrigin::Device(device),
            PacketSource::Unknown => PacketOrigin::Unknown,
        };

        let mut key = (link, reason, origin);
        if self.counts.len() >= MAX_SOURCES && !self.counts.contains_key(&key) {
            key.2 = PacketOrigin::Many;
        }
        *self.counts.entry(key).or_default() += 1;
        self.due_at.get_or_insert_with(|| clock::now() + REPORT_INTERVAL);
    }

    /// Returns the time of the next report, if any packet has been counted.
    pub(crate) fn next_deadline(&self) -> Option<Timestamp> {
        self.due_at
    }

    /// Returns the reports and resets the counts if the interval has ended.
    pub(crate) fn take_due_reports(&mut self, now: Timestamp) -> Vec<Input> {
        if self.due_at.is_none_or(|due| now < due) { Vec::new() } else { self.take_all_reports() }
    }

    /// Returns the reports and resets the counts, even if the interval has not ended.
    pub(crate) fn take_all_reports(&mut self) -> Vec<Input> {
        self.due_at = None;
        let to_input = |((link, reason, origin), count): ((LinkId, PacketError, PacketOrigin), u64)| {
            Input::PacketsRefused { link, reason: reason.to_string(), source: origin.describe(), count }
        };
        std::mem::take(&mut self.counts).into_iter().map(to_input).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::SocketAddr;

    #[test]
    fn r_wire_1_flood_from_forged_sources_uses_bounded_memory_and_loses_no_count() {
        let mut refused = RefusedPackets::default();
        for number in 0..50_000_u32 {
            let [_, _, high, low] = number.to_be_bytes();
            let source = SocketAddr::from(([10, 0, high, low], low.into()));
            refused.record(LinkId(0), PacketError::BadTag(1), PacketSource::Address(source));
        }
        let due = refused.next_deadline().unwrap();
        assert!(refused.take_due_reports(due.saturating_sub(REPORT_INTERVAL)).is_empty());
        let reports = refused.take_due_reports(due);
        assert!(reports.len() <= MAX_SOURCES + 1);
        let count = |input: &Input| if let Input::PacketsRefused { count, .. } = input { *count } else { 0 };
        assert_eq!(reports.iter().map(count).sum::<u64>(), 50_000);
        assert_eq!(refused.next_deadline(), None);
    }
}
