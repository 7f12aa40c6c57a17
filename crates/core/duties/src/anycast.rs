//! Keeps the addresses of `everybody` lines on this node while its checks pass, with or without a quorum.
//!
//! Each address has a short kernel lifetime, so it disappears, and its route with it, if the daemon freezes or dies.

use hearth_config::{AnycastConfig, Config};
use hearth_controller::AddressReport;
use hearth_types::address::{LIFETIME_RENEWAL_INTERVAL, time_to_next_renewal};
use hearth_types::{AddressSpec, Timestamp};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

/// The loopback interface of this node.
pub trait Loopback {
    /// Returns true if the interface has the address.
    fn has_address(&self, address: &AddressSpec) -> bool;

    /// Adds the address, or renews its lifetime.
    ///
    /// # Errors
    /// The kernel's reason for refusing.
    fn add(&mut self, address: &AddressSpec, lifetime: Duration) -> Result<(), String>;

    /// Removes the address if it is there.
    ///
    /// # Errors
    /// The kernel's reason for refusing.
    fn withdraw(&mut self, address: &AddressSpec) -> Result<(), String>;
}

/// Returns deadtime, rounded up to whole seconds. That is the kernel lifetime of a probe port, and the time by which the
/// lifetime of an anycast address outlasts its next renewal.
pub fn address_lifetime(config: &Config) -> Duration {
    Duration::from_secs(config.cluster.timing.deadtime.as_millis().div_ceil(1000).max(1) as u64)
}

/// The settings of one [`AnycastLine`]. A driver replaces the line when they change.
#[derive(Clone, Debug, PartialEq)]
pub struct AnycastSettings {
    /// The addresses and their checks.
    pub line: AnycastConfig,
    lifetime: Duration,
}

impl AnycastSettings {
    /// Returns the longest time between two calls of [`AnycastLine::sync_addresses`].
    pub fn renewal_period(&self) -> Duration {
        (self.lifetime / 4).min(LIFETIME_RENEWAL_INTERVAL / 10)
    }
}

/// The changes to anycast addresses that the driver must make after the configuration or this node's drain state has
/// changed.
#[derive(Debug, Default)]
pub struct AnycastUpdate {
    /// The `everybody` lines of haresources to serve, by their first address. The driver stops serving all other lines.
    pub lines: BTreeMap<IpAddr, AnycastSettings>,
    /// The addresses to remove at once, because the daemon may exit next.
    pub withdrawn: Vec<AddressSpec>,
    /// The reports for the controller.
    pub reports: Vec<AddressReport>,
}

/// The state that determines which `everybody` lines this node serves.
#[derive(Clone, Debug, Default)]
pub struct AnycastSelector {
    /// The addresses that may be on this node.
    served: BTreeMap<IpAddr, AddressSpec>,
    is_draining: bool,
}

impl AnycastSelector {
    /// Computes the actions for the current configuration and [`hearth_controller::AddressDuties::is_draining`].
    pub fn compute_update(&mut self, config: &Config, is_draining: bool) -> AnycastUpdate {
        let is_witness = config.resources.is_witness(&config.cluster.local);
        let configured = if is_witness { &[][..] } else { &config.addressing.anycast };
        let wanted = if is_draining { &[][..] } else { configured };
        let settings = |line: &AnycastConfig| {
            (line.addresses[0].ip, AnycastSettings { line: line.clone(), lifetime: address_lifetime(config) })
        };

        let served = wanted.iter().flat_map(|line| &line.addresses).map(|address| (address.ip, address.clone()));
        let mut withdrawn = std::mem::replace(&mut self.served, served.collect());
        withdrawn.retain(|ip, _| !self.served.contains_key(ip));

        let begins_to_drain = !std::mem::replace(&mut self.is_draining, is_draining) && is_draining;
        let drained = configured.iter().flat_map(|line| &line.addresses).filter(|_| begins_to_drain);
        // The previous daemon may have left an address that this one has never served.
        withdrawn.extend(drained.clone().map(|address| (address.ip, address.clone())));
        let report = |address: &AddressSpec| {
            let reason = Some("it is drained or shutting down".to_owned());
            AddressReport::Anycast { ip: address.ip, reason, is_failure: false }
        };
        AnycastUpdate {
            lines: wanted.iter().map(settings).collect(),
            withdrawn: withdrawn.into_values().collect(),
            reports: drained.map(report).collect(),
        }
    }
}

/// The state of one `everybody` line of haresources: its anycast addresses and the results of its checks.
#[derive(Clone, Debug)]
pub struct AnycastLine {
    settings: AnycastSettings,
    /// The result of each check; `None` until it has one.
    check_results: Vec<Option<Result<(), String>>>,
    /// The last report for each address: the reason why it is withdrawn, or `None` if it is served.
    reported: BTreeMap<IpAddr, Option<String>>,
    /// The time of the next renewal of each address that this line has added.
    renewals: BTreeMap<IpAddr, Timestamp>,
}

impl AnycastLine {
    /// Creates the state for an `everybody` line whose checks have not run yet.
    pub fn new(settings: AnycastSettings) -> AnycastLine {
        let check_results = vec![None; settings.line.checks.len()];
        AnycastLine { check_results, settings, reported: BTreeMap::new(), renewals: BTreeMap::new() }
    }

    /// Records the changed state of the check with this index.
    pub fn on_check_result(&mut self, index: usize, result: Result<(), String>) {
        let name = &self.settings.line.checks[index].attribute;
        self.check_results[index] = Some(result.map_err(|reason| format!("{name} fails: {reason}")));
    }

    /// Adds, renews or withdraws the addresses. Returns the changes that have not been reported to the controller yet.
    pub fn sync_addresses(&mut self, loopback: &mut impl Loopback, now: Timestamp) -> Vec<AddressReport> {
        let failure = self.check_results.iter().flatten().find_map(|result| result.clone().err());
        let is_undecided = failure.is_none() && self.check_results.contains(&None);
        let mut reports = Vec::new();
        for address in &self.settings.line.addresses {
            // A restarted or reloaded daemon keeps the existing addresses until the checks have results, so the route
            // does not flap.
            let is_present = loopback.has_address(address);
            if is_undecided && !is_present {
                continue;
            }
            let reason = match &failure {
                None if is_present && self.renewals.get(&address.ip).is_some_and(|due_at| now < *due_at) => None,
                None => {
                    let delay = time_to_next_renewal(now, LIFETIME_RENEWAL_INTERVAL);
                    let added = loopback.add(address, delay + self.settings.lifetime);
                    self.renewals.insert(address.ip, if added.is_ok() { now + delay } else { now });
                    added.err()
                }
                Some(reason) => Some(loopback.withdraw(address).err().unwrap_or_else(|| reason.clone())),
            };
            if self.reported.insert(address.ip, reason.clone()) != Some(reason.clone()) {
                reports.push(AddressReport::Anycast { ip: address.ip, is_failure: reason.is_some(), reason });
            }
        }
        reports
    }

    /// Returns the settings with which this `everybody` line was created.
    pub fn settings(&self) -> &AnycastSettings {
        &self.settings
    }
}
