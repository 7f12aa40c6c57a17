//! Detects silent hosts of real servers on the local networks, from periodic ARP and ND probes.
//!
//! A host must not be blamed for a fault of the director's own network. A missed probe therefore counts only if the
//! host has responded before, and another host on the same interface has responded in the same round.

use crate::state_machine::Input;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
use core::net::IpAddr;
use core::time::Duration;
use hearth_types::Timestamp;

/// The time between two rounds of probes.
pub const PROBE_INTERVAL: Duration = Duration::from_millis(200);
/// The maximum number of probed hosts. It is limited because all of them respond at the same time.
pub const MAX_PROBED_HOSTS: usize = 250;
/// A host that misses this many consecutive probes counts as silent.
const SILENT_AFTER_MISSES: u32 = 3;

#[derive(Clone, Debug)]
struct ProbedHost {
    interface: String,
    /// True if the host has responded at least once.
    has_ever_responded: bool,
    /// True if the last round probed the host.
    was_probed: bool,
    /// True if the host has responded since the last round.
    has_responded: bool,
    missed_probes: u32,
    /// The time at which the first of the missed probes was sent.
    first_missed_at: Timestamp,
}

/// The probe results of all hosts.
#[derive(Clone, Debug, Default)]
pub struct HostMonitor {
    hosts: BTreeMap<IpAddr, ProbedHost>,
    probed_at: Option<Timestamp>,
}

impl HostMonitor {
    /// Replaces the set of probed hosts, each given with its interface. A host that stays on its interface keeps its
    /// results.
    pub fn set_hosts(&mut self, hosts: impl IntoIterator<Item = (IpAddr, String)>) {
        let mut old = core::mem::take(&mut self.hosts);
        let host = |(ip, interface): (IpAddr, String)| {
            let existing = old.remove(&ip).filter(|host| host.interface == interface);
            let (has_ever_responded, was_probed, has_responded, missed_probes, first_missed_at) =
                (false, false, false, 0, Timestamp::ZERO);
            (
                ip,
                existing.unwrap_or(ProbedHost {
                    interface,
                    has_ever_responded,
                    was_probed,
                    has_responded,
                    missed_probes,
                    first_missed_at,
                }),
            )
        };
        self.hosts = hosts.into_iter().map(host).collect();
    }

    /// Records a response from a host.
    pub fn on_response(&mut self, ip: IpAddr) {
        if let Some(host) = self.hosts.get_mut(&ip) {
            host.has_responded = true;
        }
    }

    /// Discards the earlier responses for a host, because they came from a proxy whose responses are now ignored.
    pub fn on_proxy_response(&mut self, ip: IpAddr) {
        if let Some(host) = self.hosts.get_mut(&ip) {
            (host.has_ever_responded, host.has_responded, host.missed_probes) = (false, false, 0);
        }
    }

    /// Records that a round of probes was sent to `probed`. Returns the inputs for the director that follow from the
    /// previous round.
    pub fn on_probes_sent(&mut self, at: Timestamp, probed: &[IpAddr]) -> Vec<Input> {
        let previous_at = self.probed_at.unwrap_or(at);
        let elapsed = at.since(previous_at);
        if self.probed_at.is_some() && elapsed < PROBE_INTERVAL / 2 {
            return Vec::new(); // Too early to expect responses.
        }

        self.probed_at = Some(at);
        let is_on_time = elapsed <= PROBE_INTERVAL * 2;
        let live_interfaces: BTreeSet<String> =
            self.hosts.values().filter(|host| host.has_responded).map(|host| host.interface.clone()).collect();

        let mut inputs = Vec::new();
        for (ip, host) in &mut self.hosts {
            let was_probed_before = core::mem::replace(&mut host.was_probed, probed.contains(ip));
            // A missed probe counts only if both rounds probed the host on time, and the interface works for other
            // hosts.
            if core::mem::take(&mut host.has_responded) {
                (host.has_ever_responded, host.missed_probes) = (true, 0);
            } else if !(is_on_time && was_probed_before && host.was_probed && live_interfaces.contains(&host.interface))
            {
                host.missed_probes = 0;
            } else if host.has_ever_responded {
                host.missed_probes = host.missed_probes.saturating_add(1);
                match host.missed_probes {
                    1 => {
                        host.first_missed_at = previous_at;
                        inputs.push(Input::HostMissedProbe(*ip));
                    }
                    SILENT_AFTER_MISSES => inputs.push(Input::HostSilent(*ip, host.first_missed_at)),
                    _ => {}
                }
            }
        }
        inputs
    }
}
