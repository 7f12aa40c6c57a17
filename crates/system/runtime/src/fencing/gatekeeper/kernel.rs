//! The gatekeeper's view of the kernel, which tests replace with fakes.

use hearth_net::{AddressAgent, Gate, ScopedIp, TickOutcome};
use hearth_types::{AddressSpec, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::time::Duration;

/// The operations of the address gate. Errors are messages for the operator.
pub(crate) trait GateOps {
    /// Checks that the gate's nftables rules are unchanged. See [`Gate::check_integrity`].
    fn check_integrity(&mut self) -> anyhow::Result<()>;
    /// Makes the gate filter exactly these addresses on these interfaces.
    fn configure(&mut self, addresses: &[ScopedIp], interfaces: &[String]) -> anyhow::Result<()>;
    /// Makes the installed gate filter exactly these interfaces. See [`Gate::update_interfaces`].
    fn update_interfaces(&mut self, interfaces: &[String]) -> anyhow::Result<()>;
    /// Sets the virtual MAC interface of each address that has one. See [`Gate::set_virtual_macs`].
    fn set_virtual_macs(&mut self, virtual_macs: BTreeMap<ScopedIp, String>);
    /// Renews the gate for `addresses`, for at most the `remaining` lease time. See [`Gate::tick`].
    fn tick(
        &mut self,
        addresses: &Arc<BTreeSet<ScopedIp>>,
        remaining: &dyn Fn() -> Duration,
    ) -> anyhow::Result<TickOutcome>;
    /// Returns true if the gate silences all addresses. See [`Gate::is_blocking`].
    fn is_blocking(&self) -> bool;
    /// Blocks the traffic of `addresses` at once. See [`Gate::close_addresses`].
    fn close_addresses(&mut self, addresses: &[ScopedIp]) -> anyhow::Result<()>;
    /// Adapts the gate to a new lease duration. See [`Gate::set_lease`].
    fn set_lease(&mut self, lease: Duration) -> anyhow::Result<()>;
}

impl GateOps for Gate {
    fn check_integrity(&mut self) -> anyhow::Result<()> {
        Gate::check_integrity(self)
    }

    fn configure(&mut self, addresses: &[ScopedIp], interfaces: &[String]) -> anyhow::Result<()> {
        Ok(Gate::configure(self, addresses, interfaces).map(drop)?)
    }

    fn update_interfaces(&mut self, interfaces: &[String]) -> anyhow::Result<()> {
        Ok(Gate::update_interfaces(self, interfaces)?)
    }

    fn set_virtual_macs(&mut self, virtual_macs: BTreeMap<ScopedIp, String>) {
        Gate::set_virtual_macs(self, virtual_macs);
    }

    fn tick(
        &mut self,
        addresses: &Arc<BTreeSet<ScopedIp>>,
        remaining: &dyn Fn() -> Duration,
    ) -> anyhow::Result<TickOutcome> {
        Ok(Gate::tick(self, addresses, remaining)?)
    }

    fn is_blocking(&self) -> bool {
        Gate::is_blocking(self)
    }

    fn close_addresses(&mut self, addresses: &[ScopedIp]) -> anyhow::Result<()> {
        Ok(Gate::close_addresses(self, addresses)?)
    }

    fn set_lease(&mut self, lease: Duration) -> anyhow::Result<()> {
        Ok(Gate::set_lease(self, lease)?)
    }
}

/// The operations on this node's addresses. Errors are messages for the operator.
pub(crate) trait AddressOps {
    /// Removes virtual IPs from this node, and returns the error messages. See [`AddressAgent::withdraw_all`].
    fn withdraw(&self, ips: &[ScopedIp]) -> Vec<String>;
    /// Renews the kernel lifetimes of `addresses`, and returns the error messages. See [`AddressAgent::renew_all`].
    fn renew(
        &self,
        addresses: &[&AddressSpec],
        lifetime: Duration,
        min_remaining: Duration,
        not_after: Timestamp,
    ) -> Vec<String>;
    /// Repeats the last lifetime renewal for the same addresses. Returns `None` if a full renewal is needed instead.
    fn repeat_last_renewal(
        &self,
        lifetime: Duration,
        min_remaining: Duration,
        not_after: Timestamp,
    ) -> Option<Vec<String>>;
    /// Returns true if the cost of a lifetime renewal does not depend on the number of addresses.
    fn is_renewal_cheap(&self) -> bool;
    /// Returns true if this node holds a routed virtual IP, which is configured on the loopback interface.
    fn holds_routed_address(&self) -> bool;
    /// Returns those of `ips` that belong to the node's own network configuration and are not managed by the cluster.
    fn unmanaged_addresses(&self, ips: &[ScopedIp]) -> io::Result<BTreeSet<ScopedIp>>;
    /// Returns those of `ips` that are configured on the loopback interface.
    fn loopback_addresses(&self, ips: &BTreeSet<ScopedIp>) -> io::Result<BTreeSet<ScopedIp>>;
    /// Returns the interfaces that the address gate must filter.
    fn gate_interfaces(&self) -> io::Result<Vec<String>>;
    /// Returns the adopted addresses that the address gate does not filter yet.
    fn addresses_awaiting_gate(&self) -> Vec<ScopedIp>;
    /// Records that the address gate is open for these adopted addresses, so that it may start to filter them.
    fn mark_as_gated(&self, ips: &[ScopedIp]);
    /// Makes starts fail because the gate does not open. See [`AddressAgent::record_gate_failure`].
    fn record_gate_failure(&self);
}

impl AddressOps for AddressAgent {
    fn withdraw(&self, ips: &[ScopedIp]) -> Vec<String> {
        self.withdraw_all(ips)
    }

    fn renew(
        &self,
        addresses: &[&AddressSpec],
        lifetime: Duration,
        min_remaining: Duration,
        not_after: Timestamp,
    ) -> Vec<String> {
        self.renew_all(addresses, lifetime, min_remaining, not_after)
    }

    fn repeat_last_renewal(
        &self,
        lifetime: Duration,
        min_remaining: Duration,
        not_after: Timestamp,
    ) -> Option<Vec<String>> {
        AddressAgent::repeat_last_renewal(self, lifetime, min_remaining, not_after)
    }

    fn is_renewal_cheap(&self) -> bool {
        AddressAgent::is_renewal_cheap(self)
    }

    fn holds_routed_address(&self) -> bool {
        AddressAgent::holds_routed_address(self)
    }

    fn unmanaged_addresses(&self, ips: &[ScopedIp]) -> io::Result<BTreeSet<ScopedIp>> {
        AddressAgent::unmanaged_addresses(self, ips)
    }

    fn loopback_addresses(&self, ips: &BTreeSet<ScopedIp>) -> io::Result<BTreeSet<ScopedIp>> {
        AddressAgent::loopback_addresses(self, ips)
    }

    fn gate_interfaces(&self) -> io::Result<Vec<String>> {
        Ok(self.interface_cache().snapshot()?.gate_interfaces())
    }

    fn addresses_awaiting_gate(&self) -> Vec<ScopedIp> {
        AddressAgent::addresses_awaiting_gate(self)
    }

    fn mark_as_gated(&self, ips: &[ScopedIp]) {
        AddressAgent::mark_as_gated(self, ips);
    }

    fn record_gate_failure(&self) {
        AddressAgent::record_gate_failure(self);
    }
}
