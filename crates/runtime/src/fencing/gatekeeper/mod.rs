//! Drives the address gate and the kernel lifetimes of the virtual IPs for the core loop (R-LEASE-8, R-LEASE-11).

#[cfg(test)]
mod table;

use crate::os::clock;
use hearth_controller::{Input, Output};
use hearth_net::MAX_UNMARKED_LIFETIME;
use hearth_net::{AddressAgent, Gate, ScopedIp, TickOutcome};
use hearth_types::{AddressSpec, OpAction, ResourceId, ResourceSpec, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::IpAddr;
use std::os::fd::{AsFd, BorrowedFd};
use std::sync::Arc;
use std::time::Duration;

/// The maximum number of attempts to renew the address gate. A renewal that reaches the kernel too late does not open
/// the gate, so it is repeated.
const MAX_GATE_RENEWAL_ATTEMPTS: usize = 3;
/// The factor by which the kernel lifetimes of virtual IPs are extended while the address gate is intact. An extended
/// lifetime is renewed only when half of it has passed, which is cheap even for hundreds of addresses (R-LEASE-11).
const GATED_LIFETIME_FACTOR: u32 = 15;
/// How long the gate stays open for an address after the command to stop it, so that responses to earlier requests
/// still go out (R-TAKE-12).
const STOP_GRACE: Duration = Duration::from_millis(100);

/// The operations of the address gate, which tests replace with a fake. Errors are messages for the operator.
pub(crate) trait GateOps {
    /// Checks that the gate's nftables rules are unchanged. See [`Gate::check_integrity`].
    fn check_integrity(&mut self) -> anyhow::Result<()>;
    /// Makes the gate filter exactly these addresses on these interfaces. Returns notes about anything that could not be
    /// set up although the gate is installed.
    fn configure(&mut self, addresses: &[ScopedIp], interfaces: &[String]) -> anyhow::Result<Vec<String>>;
    /// Makes the installed gate filter exactly these interfaces. See [`Gate::update_interfaces`].
    fn update_interfaces(&mut self, interfaces: &[String], changed: &BTreeSet<String>) -> anyhow::Result<()>;
    /// Sets the virtual MAC interface of each address that has one. See [`Gate::set_virtual_macs`].
    fn set_virtual_macs(&mut self, virtual_macs: BTreeMap<ScopedIp, String>);
    /// Renews the gate for `addresses`, for at most the `remaining` lease time. See [`Gate::tick`].
    fn tick(
        &mut self,
        addresses: &Arc<BTreeSet<ScopedIp>>,
        remaining: &dyn Fn() -> Duration,
    ) -> anyhow::Result<TickOutcome>;
    /// Blocks the traffic of `addresses` at once. See [`Gate::close_addresses`].
    fn close_addresses(&mut self, addresses: &[ScopedIp]) -> anyhow::Result<()>;
    /// Adapts the gate to a new lease duration. See [`Gate::set_lease`].
    fn set_lease(&mut self, lease: Duration) -> anyhow::Result<()>;
}

impl GateOps for Gate {
    fn check_integrity(&mut self) -> anyhow::Result<()> {
        Gate::check_integrity(self)
    }

    fn configure(&mut self, addresses: &[ScopedIp], interfaces: &[String]) -> anyhow::Result<Vec<String>> {
        Ok(Gate::configure(self, addresses, interfaces)?.notes)
    }

    fn update_interfaces(&mut self, interfaces: &[String], changed: &BTreeSet<String>) -> anyhow::Result<()> {
        Ok(Gate::update_interfaces(self, interfaces, changed)?)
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

    fn close_addresses(&mut self, addresses: &[ScopedIp]) -> anyhow::Result<()> {
        Ok(Gate::close_addresses(self, addresses)?)
    }

    fn set_lease(&mut self, lease: Duration) -> anyhow::Result<()> {
        Ok(Gate::set_lease(self, lease)?)
    }
}

/// The operations on this node's addresses, which tests replace with a fake. Errors are messages for the operator.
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
}

/// A shared set of address resources. Two references to the same set compare equal without visiting the elements.
type ResourceSet = Arc<BTreeSet<ResourceId>>;

/// The core loop's driver for the address gate and the lifetimes of the virtual IPs.
pub(crate) struct Gatekeeper<D = Gate, A = AddressAgent> {
    /// The gate, or `None` with `gate no` or if the kernel does not support it.
    gate: Option<D>,
    agent: Arc<A>,
    clock: fn() -> Timestamp,
    resources: BTreeMap<ResourceId, ResourceSpec>,
    /// True once the gate has been given addresses, so that it should be installed.
    is_configured: bool,
    /// The inputs that the next check returns to the controller.
    pending_inputs: Vec<Input>,
    /// True if the nftables ruleset may have changed since the last check.
    needs_check: bool,
    /// True if the gate was intact when its state was last determined.
    is_intact: bool,
    /// The resources, lifetime and deadline of the last renewal. It is repeated at once if the gate breaks.
    last_renewal: Option<(ResourceSet, Duration, Timestamp)>,
    /// True if the resource ids of the last renewal still refer to the same addresses.
    is_renewal_current: bool,
    /// The resources and addresses for which the address gate was last renewed.
    last_gate_renewal: (ResourceSet, Arc<BTreeSet<ScopedIp>>),
    /// The addresses that are stopping in an orderly way, each with the time until which gate renewals still include
    /// it.
    stopping_addresses: BTreeMap<ResourceId, Timestamp>,
    /// The addresses that belong to the node's own network configuration. They are not gated, because closing them
    /// would take the node off its network.
    unmanaged_ips: BTreeSet<ScopedIp>,
    /// The addresses that stay on loopback because this node is a real server as well as the director. Only the kernel
    /// lifetime removes them from the network.
    ungated_ips: BTreeSet<ScopedIp>,
    /// True if the last attempt to build the gate failed because this node's addresses could not be listed. The next
    /// gate renewal tries again.
    needs_rebuild: bool,
}

impl Gatekeeper {
    /// Creates the gatekeeper, and opens the address gate if the configuration enables it. If the kernel does not
    /// support the gate, the failure is reported as a controller input.
    ///
    /// If a killed daemon has left a gate behind, that gate is used until this daemon stops, even if the configuration
    /// disables it. Ignoring the gate would block every virtual IP, because nothing would renew it. Removing the gate
    /// is unsafe, because an address that it blocks may be in service on another node.
    pub(crate) fn open(wanted: bool, lease: Duration, agent: Arc<AddressAgent>) -> Gatekeeper {
        let is_left_over = !wanted && Gate::is_installed();
        if is_left_over {
            tracing::warn!(
                "an earlier hearthd left its address gate in place; it is used until hearthd stops, although the \
                 configuration disables it"
            );
        }

        let mut gatekeeper = Gatekeeper::new(None, agent, clock::now);
        if wanted || is_left_over {
            match Gate::open(lease) {
                Ok(gate) => gatekeeper.gate = Some(gate),
                Err(error) => gatekeeper.pending_inputs.push(gate_failure(error)),
            }
        }
        gatekeeper
    }

    /// Returns a descriptor that becomes readable when the nftables ruleset changes. Returns `None` while no gate
    /// should be installed: nothing would drain the descriptor, so polling it would return at once forever.
    pub(crate) fn as_fd(&self) -> Option<BorrowedFd<'_>> {
        self.gate.as_ref().filter(|_| self.is_configured).map(AsFd::as_fd)
    }

    /// Records that `address` is a cluster node's own address.
    pub(crate) fn add_node_address(&self, address: IpAddr) {
        self.agent.add_node_address(address);
    }

    /// Uninstalls the gate. This node no longer holds any resources, and an address that an operator adds by hand must
    /// work.
    pub(crate) fn close(self) {
        if let Some(Err(error)) = self.gate.map(Gate::uninstall) {
            tracing::warn!("cannot remove the address gate (see `nft list tables`): {error}");
        }
    }
}

impl<D: GateOps, A: AddressOps> Gatekeeper<D, A> {
    fn new(gate: Option<D>, agent: Arc<A>, clock: fn() -> Timestamp) -> Self {
        let (resources, pending_inputs) = (BTreeMap::new(), Vec::new());
        let (unmanaged_ips, ungated_ips) = (BTreeSet::new(), BTreeSet::new());
        let (is_configured, needs_check, is_intact, last_renewal, is_renewal_current) =
            (false, true, false, None, false);
        let (last_gate_renewal, stopping_addresses) = Default::default();
        Gatekeeper {
            gate,
            agent,
            clock,
            resources,
            is_configured,
            pending_inputs,
            needs_check,
            is_intact,
            last_renewal,
            is_renewal_current,
            last_gate_renewal,
            stopping_addresses,
            unmanaged_ips,
            ungated_ips,
            needs_rebuild: false,
        }
    }

    /// Starts using `gate` if there was none. The virtual IPs that this node holds respond again after the next gate
    /// renewal.
    pub(crate) fn install_gate(&mut self, gate: D) -> Vec<Input> {
        self.gate.get_or_insert(gate);
        self.rebuild_gate()
    }

    /// Records that [`Gatekeeper::as_fd`] has become readable.
    pub(crate) fn on_ruleset_changed(&mut self) {
        self.needs_check = true;
    }

    /// Returns true if the next check has to read the nftables ruleset.
    pub(crate) fn is_check_due(&self) -> bool {
        self.is_configured && self.needs_check && self.gate.is_some()
    }

    /// Returns true if the cost of renewing the gate and the address lifetimes does not depend on the number of
    /// addresses.
    pub(crate) fn is_cheap_to_drive(&self) -> bool {
        !self.is_check_due() && self.agent.is_renewal_cheap()
    }

    /// Checks the gate if the ruleset has changed, and restores it if it is damaged. Returns the inputs for the
    /// controller.
    pub(crate) fn check_gate(&mut self) -> Vec<Input> {
        let mut inputs = std::mem::take(&mut self.pending_inputs);
        if self.is_configured
            && std::mem::take(&mut self.needs_check)
            && let Some(gate) = &mut self.gate
            && let Err(error) = gate.check_integrity()
        {
            inputs.push(gate_failure(error));
            let is_restored = gate.check_integrity().is_ok() && self.ungated_ips.is_empty();
            if is_restored {
                inputs.push(Input::GateChecked { is_intact: true, error: None });
            }
            self.set_intact(is_restored);
        }
        inputs
    }

    /// Records whether the address gate is intact. If the gate has just broken, the kernel lifetimes of the virtual IPs
    /// are the only protection that remains. They are therefore shortened at once, before the peers learn of the
    /// failure and rely on the short lifetimes.
    fn set_intact(&mut self, is_intact: bool) {
        let was_intact = std::mem::replace(&mut self.is_intact, is_intact);
        if was_intact
            && !is_intact
            && let Some((resources, lifetime, not_after)) = self.last_renewal.take()
        {
            self.renew_lifetimes(resources, lifetime, not_after);
        }
    }

    /// Makes the gate filter exactly the addresses of `resources`.
    pub(crate) fn configure(&mut self, resources: &[ResourceSpec]) -> Vec<Input> {
        self.resources = resources.iter().map(|spec| (spec.id.clone(), spec.clone())).collect();
        self.last_gate_renewal = Default::default();
        self.is_renewal_current = false;
        self.rebuild_gate()
    }

    /// Rebuilds the gate after interfaces have been added or removed, so that it covers all of them.
    pub(crate) fn interfaces_changed(&mut self) {
        let inputs = self.rebuild_gate();
        self.pending_inputs.extend(inputs);
    }

    /// Extends the gate to interfaces that carry neither heartbeats nor virtual IPs. The controller is involved only if
    /// that fails.
    pub(crate) fn other_interfaces_changed(&mut self, changed: &BTreeSet<String>) {
        let Some(gate) = self.gate.as_mut().filter(|_| self.is_configured) else { return };
        if !self.agent.gate_interfaces().is_ok_and(|interfaces| gate.update_interfaces(&interfaces, changed).is_ok()) {
            self.interfaces_changed();
        }
    }

    /// Applies a new lease duration to the gate.
    pub(crate) fn set_lease(&mut self, lease: Duration) {
        if let Some(Err(error)) = self.gate.as_mut().map(|gate| gate.set_lease(lease)) {
            self.pending_inputs.push(gate_failure(error));
        }
    }

    /// Installs the gate for the configured addresses, except the node's own, and returns its state as inputs for the
    /// controller.
    fn rebuild_gate(&mut self) -> Vec<Input> {
        let Some(gate) = &mut self.gate else { return Vec::new() };
        if self.resources.is_empty() && !self.is_configured {
            return Vec::new();
        }

        self.is_configured = true;
        let mut addresses: Vec<_> = self.resources.values().filter_map(scoped_ip).collect();
        let foreign = self.agent.unmanaged_addresses(&addresses);
        let found = foreign
            .and_then(|foreign| Ok((self.agent.loopback_addresses(&foreign)?, foreign, self.agent.gate_interfaces()?)));
        let interfaces;
        match found {
            Ok(found) => (self.ungated_ips, self.unmanaged_ips, interfaces) = found,
            // Gating an address that may be the node's own could take the node off its network.
            Err(error) => {
                self.set_intact(false);
                self.needs_rebuild = true;
                return vec![gate_failure(format!("this node's addresses cannot be listed: {error}"))];
            }
        }

        self.needs_rebuild = false;
        addresses.retain(|ip| !self.unmanaged_ips.contains(ip));
        gate.set_virtual_macs(virtual_macs(&self.resources));
        let result = gate.configure(&addresses, &interfaces);
        self.set_intact(result.is_ok() && self.ungated_ips.is_empty());

        match result {
            Ok(_) if !self.ungated_ips.is_empty() => {
                let ips: Vec<String> = self.ungated_ips.iter().map(ScopedIp::to_string).collect();
                vec![gate_failure(format!(
                    "it does not cover {}, configured on lo as on a real server",
                    ips.join(", ")
                ))]
            }
            Ok(notes) => {
                let error = (!notes.is_empty()).then(|| notes.join("; "));
                vec![Input::GateChecked { is_intact: true, error }]
            }
            Err(error) => vec![gate_failure(error)],
        }
    }

    /// Starts the grace period of each address that `outputs` stop, even if the output still waits for the disk. A stop
    /// never reopens an address that is already closed.
    pub(crate) fn note_pending_stops(&mut self, outputs: &[Output]) {
        for output in outputs {
            if let Output::StartOp(request) = output
                && request.action == OpAction::Stop
                && self.last_gate_renewal.0.contains(&request.resource.id)
            {
                self.stopping_addresses.insert(request.resource.id.clone(), (self.clock)() + STOP_GRACE);
            }
        }
    }

    /// Renews the address gate, so that the virtual IPs of `resources` respond until `end` at the latest. That limit
    /// holds even if this node freezes before the renewal reaches the kernel.
    pub(crate) fn renew_gate(&mut self, resources: &ResourceSet, end: Timestamp) -> Vec<Input> {
        let mut inputs = self.check_gate();
        if self.gate.is_none() {
            return inputs;
        }

        if !self.stopping_addresses.is_empty() {
            let now = (self.clock)();
            self.stopping_addresses.retain(|_, until| now < *until);
        }
        let resources = match self.stopping_addresses.is_empty() {
            true => resources.clone(),
            false => Arc::new(resources.iter().chain(self.stopping_addresses.keys()).cloned().collect()),
        };
        if self.last_gate_renewal.0 != resources {
            let addresses = self.addresses(&*resources).collect();
            self.last_gate_renewal = (resources, Arc::new(addresses));
        }

        let has_adopted = self.open_for_adopted(end);
        let is_served = |ip: &ScopedIp| self.last_gate_renewal.1.contains(ip);
        let serves_unmanaged = || self.unmanaged_ips.difference(&self.ungated_ips).any(is_served);
        if has_adopted || self.needs_rebuild || serves_unmanaged() {
            // A virtual IP that this node should serve may have been excluded as one of the node's own addresses.
            // Either the address has been removed since and can now be gated, or its start will report the conflict.
            inputs.extend(self.rebuild_gate());
        }

        let ips = &self.last_gate_renewal.1;
        let (Some(gate), false) = (&mut self.gate, ips.is_empty()) else { return inputs };
        let clock = self.clock;
        let remaining = || end.since(clock());
        let mut attempts = (0..MAX_GATE_RENEWAL_ATTEMPTS).map(|_| gate.tick(ips, &remaining));
        let outcome = attempts.find(|outcome| !matches!(outcome, Ok(TickOutcome::TooLate)));
        if let Some(Err(error)) = outcome {
            inputs.push(gate_failure(error));
            self.set_intact(false);
        }
        inputs
    }

    /// Opens the gate for adopted addresses before it filters them, so that no packet is lost. Returns true if it did.
    fn open_for_adopted(&mut self, end: Timestamp) -> bool {
        let Some(gate) = self.gate.as_mut().filter(|_| !self.unmanaged_ips.is_empty()) else { return false };
        let mut adopted = self.agent.addresses_awaiting_gate();
        adopted.retain(|ip| self.last_gate_renewal.1.contains(ip));

        let clock = self.clock;
        let is_open = !adopted.is_empty()
            && matches!(gate.tick(&self.last_gate_renewal.1, &|| end.since(clock())), Ok(TickOutcome::Renewed(_)));
        if is_open {
            self.agent.mark_as_gated(&adopted);
        }
        is_open
    }

    fn addresses<'a>(&self, resources: impl IntoIterator<Item = &'a ResourceId>) -> impl Iterator<Item = ScopedIp> {
        resources.into_iter().filter_map(|id| self.resources.get(id)).filter_map(scoped_ip)
    }

    /// Closes the gate for these resources, and removes their addresses.
    pub(crate) fn close_addresses(&mut self, resources: &[ResourceId]) {
        self.stopping_addresses.retain(|id, _| !resources.contains(id));
        self.last_gate_renewal = Default::default();
        let ips: Vec<ScopedIp> = self.addresses(resources).collect();
        if ips.is_empty() {
            return;
        }

        if let Some(Err(error)) = self.gate.as_mut().map(|gate| gate.close_addresses(&ips)) {
            tracing::error!("cannot close the address gate, so the addresses are only being removed: {error:#}");
        }
        for error in self.agent.withdraw(&ips) {
            tracing::error!("{error}");
        }
    }

    /// Renews the kernel lifetimes of the virtual IPs of `resources`. The lifetimes are longer while the address gate
    /// is intact (R-LEASE-11).
    pub(crate) fn renew_lifetimes(&mut self, resources: ResourceSet, lifetime: Duration, not_after: Timestamp) {
        // Before Linux 5.18, a restarted daemon recognises its addresses only by their short lifetime.
        let longer = (lifetime * GATED_LIFETIME_FACTOR).min(MAX_UNMARKED_LIFETIME).max(lifetime);
        // The gate drops packets, but only the end of its lifetime withdraws the route to an address on loopback.
        let is_gate_sufficient = self.is_intact && !self.agent.holds_routed_address();
        let (kernel_lifetime, min_remaining) =
            if is_gate_sufficient { (longer, longer / 2) } else { (lifetime, Duration::MAX) };

        let is_same =
            self.is_renewal_current && self.last_renewal.as_ref().is_some_and(|(previous, ..)| *previous == resources);
        let repeated =
            is_same.then(|| self.agent.repeat_last_renewal(kernel_lifetime, min_remaining, not_after)).flatten();
        let errors = repeated.unwrap_or_else(|| {
            let specs = resources.iter().filter_map(|id| self.resources.get(id));
            let addresses: Vec<&AddressSpec> = specs.filter_map(ResourceSpec::address).collect();
            self.agent.renew(&addresses, kernel_lifetime, min_remaining, not_after)
        });

        errors.iter().for_each(|error| tracing::warn!("{error}"));
        (self.last_renewal, self.is_renewal_current) = (Some((resources, lifetime, not_after)), true);
    }
}

fn gate_failure(error: impl std::fmt::Display) -> Input {
    Input::GateChecked { is_intact: false, error: Some(format!("{error:#}")) }
}

fn scoped_ip(spec: &ResourceSpec) -> Option<ScopedIp> {
    spec.address().map(ScopedIp::from)
}

/// Returns the interface of each address that is on a virtual MAC.
fn virtual_macs(resources: &BTreeMap<ResourceId, ResourceSpec>) -> BTreeMap<ScopedIp, String> {
    let names: BTreeSet<String> = resources.values().filter_map(|spec| Some(spec.virtual_mac()?.name)).collect();
    let entry = |address: &AddressSpec| Some((address.into(), names.get(address.interface.as_ref()?)?.clone()));
    resources.values().filter_map(ResourceSpec::address).filter_map(entry).collect()
}
