//! Drives the address gate and the kernel lifetimes of the virtual IPs for the core loop (R-LEASE-8, R-LEASE-11).

#[cfg(test)]
mod table;

use crate::os::clock;
use anyhow::Context;
use hearth_controller::{Input, Output};
use hearth_net::MAX_UNMARKED_LIFETIME;
use hearth_net::{AddressAgent, Gate, ScopedIp, Snapshot, TickOutcome};
use hearth_types::{AddressSpec, OpAction, ResourceId, ResourceSpec, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::IpAddr;
use std::os::fd::{AsFd, BorrowedFd};
use std::sync::Arc;
use std::time::Duration;

/// The maximum number of attempts for one tick. A tick that reaches the kernel too late opens nothing, and is repeated.
const MAX_TICK_ATTEMPTS: usize = 3;
/// The factor by which kernel lifetimes are longer while the gate is intact. They are then renewed when half has
/// passed, which costs almost nothing even for hundreds of addresses (R-LEASE-11).
const GATED_LIFETIME_FACTOR: u32 = 15;
/// How long the gate stays open for an address after the command to stop it, so that responses to earlier requests
/// still go out (R-TAKE-12).
const STOP_GRACE: Duration = Duration::from_millis(100);

/// The operations of the address gate, which tests replace with a fake. Errors are messages for the operator.
pub(crate) trait GateOps {
    /// See [`Gate::check_integrity`].
    fn check_integrity(&mut self) -> anyhow::Result<()>;
    /// Makes the gate filter exactly these addresses on every interface. Returns notes about anything that could not be
    /// set up although the gate is installed.
    fn configure(&mut self, addresses: &[ScopedIp]) -> anyhow::Result<Vec<String>>;
    /// See [`Gate::set_virtual_macs`].
    fn set_virtual_macs(&mut self, virtual_macs: BTreeMap<ScopedIp, String>);
    /// See [`Gate::tick`].
    fn tick(
        &mut self,
        addresses: &Arc<BTreeSet<ScopedIp>>,
        remaining: &dyn Fn() -> Duration,
    ) -> anyhow::Result<TickOutcome>;
    /// See [`Gate::close_addresses`].
    fn close_addresses(&mut self, addresses: &[ScopedIp]) -> anyhow::Result<()>;
    /// See [`Gate::set_lease`].
    fn set_lease(&mut self, lease: Duration) -> anyhow::Result<()>;
}

impl GateOps for Gate {
    fn check_integrity(&mut self) -> anyhow::Result<()> {
        Gate::check_integrity(self)
    }

    fn configure(&mut self, addresses: &[ScopedIp]) -> anyhow::Result<Vec<String>> {
        let snapshot = Snapshot::read().context("interfaces cannot be read")?;
        Ok(Gate::configure(self, addresses, &snapshot.gate_interfaces())?.notes)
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
    /// See [`AddressAgent::withdraw_all`].
    fn withdraw(&self, ips: &[ScopedIp]) -> Vec<String>;
    /// See [`AddressAgent::renew_all`].
    fn renew(
        &self,
        addresses: &[&AddressSpec],
        lifetime: Duration,
        min_remaining: Duration,
        not_after: Timestamp,
    ) -> Vec<String>;
    /// See [`AddressAgent::renew_queued`].
    fn renew_queued(&self, lifetime: Duration, min_remaining: Duration, not_after: Timestamp) -> Option<Vec<String>>;
    /// See [`AddressAgent::is_renewal_cheap`].
    fn is_renewal_cheap(&self) -> bool;
    /// See [`AddressAgent::holds_routed`].
    fn holds_routed(&self) -> bool;
    /// See [`AddressAgent::foreign_addresses`].
    fn foreign_addresses(&self, ips: &[ScopedIp]) -> io::Result<BTreeSet<ScopedIp>>;
    /// See [`AddressAgent::loopback_addresses`].
    fn loopback_addresses(&self, ips: &BTreeSet<ScopedIp>) -> io::Result<BTreeSet<ScopedIp>>;
    /// See [`AddressAgent::awaiting_gate`].
    fn awaiting_gate(&self) -> Vec<ScopedIp>;
    /// See [`AddressAgent::enter_gate`].
    fn enter_gate(&self, ips: &[ScopedIp]);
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

    fn renew_queued(&self, lifetime: Duration, min_remaining: Duration, not_after: Timestamp) -> Option<Vec<String>> {
        AddressAgent::renew_queued(self, lifetime, min_remaining, not_after)
    }

    fn is_renewal_cheap(&self) -> bool {
        AddressAgent::is_renewal_cheap(self)
    }

    fn holds_routed(&self) -> bool {
        AddressAgent::holds_routed(self)
    }

    fn foreign_addresses(&self, ips: &[ScopedIp]) -> io::Result<BTreeSet<ScopedIp>> {
        AddressAgent::foreign_addresses(self, ips)
    }

    fn loopback_addresses(&self, ips: &BTreeSet<ScopedIp>) -> io::Result<BTreeSet<ScopedIp>> {
        AddressAgent::loopback_addresses(self, ips)
    }

    fn awaiting_gate(&self) -> Vec<ScopedIp> {
        AddressAgent::awaiting_gate(self)
    }

    fn enter_gate(&self, ips: &[ScopedIp]) {
        AddressAgent::enter_gate(self, ips);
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
    /// The resources and addresses of the last tick.
    last_tick: (ResourceSet, Arc<BTreeSet<ScopedIp>>),
    /// The addresses that are stopping in an orderly way, each with the time until which ticks still include it.
    stopping: BTreeMap<ResourceId, Timestamp>,
    /// The addresses that belong to the node's own network configuration. They are not gated, because closing them
    /// would take the node off its network.
    foreign: BTreeSet<ScopedIp>,
    /// The addresses that stay on loopback because this node is a real server as well as the director. Only the kernel
    /// lifetime removes them from the network.
    ungated: BTreeSet<ScopedIp>,
    /// The last attempt to build the gate could not list the addresses, and the next tick will repeat it.
    is_outdated: bool,
}

impl Gatekeeper {
    /// Opens the gate if it is `wanted`. A kernel that does not support it is reported as an input.
    ///
    /// A gate that a killed daemon has left behind is used in any case until this daemon stops. That gate blocks every
    /// address that gets no ticks, and an address that it blocks now may be in service on another node.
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
        let (foreign, ungated) = (BTreeSet::new(), BTreeSet::new());
        let (is_configured, needs_check, is_intact, last_renewal, is_renewal_current) =
            (false, true, false, None, false);
        let (last_tick, stopping) = Default::default();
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
            last_tick,
            stopping,
            foreign,
            ungated,
            is_outdated: false,
        }
    }

    /// Starts using `gate` if there was none. The addresses that this node holds respond again after the next tick.
    pub(crate) fn install_gate(&mut self, gate: D) -> Vec<Input> {
        self.gate.get_or_insert(gate);
        self.rebuild()
    }

    /// Records that [`Gatekeeper::as_fd`] has become readable.
    pub(crate) fn on_ruleset_changed(&mut self) {
        self.needs_check = true;
    }

    /// Returns true if the next check has to read the nftables ruleset.
    pub(crate) fn is_check_due(&self) -> bool {
        self.is_configured && self.needs_check && self.gate.is_some()
    }

    /// Returns true if the cost of a tick and of a renewal does not depend on the number of addresses.
    pub(crate) fn is_cheap_to_drive(&self) -> bool {
        !self.is_check_due() && self.agent.is_renewal_cheap()
    }

    /// Checks the gate if the ruleset has changed, and restores it if it is damaged. Returns the inputs for the
    /// controller.
    pub(crate) fn check(&mut self) -> Vec<Input> {
        let mut inputs = std::mem::take(&mut self.pending_inputs);
        if self.is_configured
            && std::mem::take(&mut self.needs_check)
            && let Some(gate) = &mut self.gate
            && let Err(error) = gate.check_integrity()
        {
            inputs.push(gate_failure(error));
            let is_restored = gate.check_integrity().is_ok() && self.ungated.is_empty();
            if is_restored {
                inputs.push(Input::GateChecked { is_intact: true, error: None });
            }
            self.set_intact(is_restored);
        }
        inputs
    }

    /// Records whether the gate is intact. If it has just broken, shortens the lifetimes before the peers learn of
    /// that, so that the kernel soon removes every address that is not renewed.
    fn set_intact(&mut self, is_intact: bool) {
        let was_intact = std::mem::replace(&mut self.is_intact, is_intact);
        if was_intact
            && !is_intact
            && let Some((resources, lifetime, not_after)) = self.last_renewal.take()
        {
            self.renew(resources, lifetime, not_after);
        }
    }

    /// Makes the gate filter exactly the addresses of `resources`.
    pub(crate) fn configure(&mut self, resources: &[ResourceSpec]) -> Vec<Input> {
        self.resources = resources.iter().map(|spec| (spec.id.clone(), spec.clone())).collect();
        self.last_tick = Default::default();
        self.is_renewal_current = false;
        self.rebuild()
    }

    /// Rebuilds the gate after interfaces have been added or removed, so that it covers all of them.
    pub(crate) fn interfaces_changed(&mut self) {
        let inputs = self.rebuild();
        self.pending_inputs.extend(inputs);
    }

    /// Applies a new lease duration to the gate.
    pub(crate) fn set_lease(&mut self, lease: Duration) {
        if let Some(Err(error)) = self.gate.as_mut().map(|gate| gate.set_lease(lease)) {
            self.pending_inputs.push(gate_failure(error));
        }
    }

    /// Installs the gate for the configured addresses, except the node's own, and returns its state as inputs for the
    /// controller.
    fn rebuild(&mut self) -> Vec<Input> {
        let Some(gate) = &mut self.gate else { return Vec::new() };
        if self.resources.is_empty() && !self.is_configured {
            return Vec::new();
        }

        self.is_configured = true;
        let mut addresses: Vec<_> = self.resources.values().filter_map(address).collect();
        let foreign = self.agent.foreign_addresses(&addresses);
        match foreign.and_then(|foreign| Ok((self.agent.loopback_addresses(&foreign)?, foreign))) {
            Ok(found) => (self.ungated, self.foreign) = found,
            // Gating an address that may be the node's own could take the node off its network.
            Err(error) => {
                self.set_intact(false);
                self.is_outdated = true;
                return vec![gate_failure(format!("this node's addresses cannot be listed: {error}"))];
            }
        }

        self.is_outdated = false;
        addresses.retain(|ip| !self.foreign.contains(ip));
        gate.set_virtual_macs(virtual_macs(&self.resources));
        let result = gate.configure(&addresses);
        self.set_intact(result.is_ok() && self.ungated.is_empty());

        match result {
            Ok(_) if !self.ungated.is_empty() => {
                let ips: Vec<String> = self.ungated.iter().map(ScopedIp::to_string).collect();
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
                && self.last_tick.0.contains(&request.resource.id)
            {
                self.stopping.insert(request.resource.id.clone(), (self.clock)() + STOP_GRACE);
            }
        }
    }

    /// Lets the addresses of `resources` respond until `end` at the latest, however long this node is frozen before the
    /// tick reaches the kernel.
    pub(crate) fn tick(&mut self, resources: &ResourceSet, end: Timestamp) -> Vec<Input> {
        let mut inputs = self.check();
        if self.gate.is_none() {
            return inputs;
        }

        if !self.stopping.is_empty() {
            let now = (self.clock)();
            self.stopping.retain(|_, until| now < *until);
        }
        let resources = match self.stopping.is_empty() {
            true => resources.clone(),
            false => Arc::new(resources.iter().chain(self.stopping.keys()).cloned().collect()),
        };
        if self.last_tick.0 != resources {
            let addresses = self.addresses(&*resources).collect();
            self.last_tick = (resources, Arc::new(addresses));
        }

        let has_adopted = self.open_for_adopted(end);
        let is_served = |ip: &ScopedIp| self.last_tick.1.contains(ip);
        let serves_foreign = || self.foreign.difference(&self.ungated).any(is_served);
        if has_adopted || self.is_outdated || serves_foreign() {
            // An address that was the node's own may be needed now. Either it has been removed since, or its start will
            // report the conflict.
            inputs.extend(self.rebuild());
        }

        let ips = &self.last_tick.1;
        let (Some(gate), false) = (&mut self.gate, ips.is_empty()) else { return inputs };
        let clock = self.clock;
        let remaining = || end.since(clock());
        let mut attempts = (0..MAX_TICK_ATTEMPTS).map(|_| gate.tick(ips, &remaining));
        let outcome = attempts.find(|outcome| !matches!(outcome, Ok(TickOutcome::TooLate)));
        if let Some(Err(error)) = outcome {
            inputs.push(gate_failure(error));
            self.set_intact(false);
        }
        inputs
    }

    /// Opens the gate for adopted addresses before it filters them, so that no packet is lost. Returns true if it did.
    fn open_for_adopted(&mut self, end: Timestamp) -> bool {
        let Some(gate) = self.gate.as_mut().filter(|_| !self.foreign.is_empty()) else { return false };
        let mut adopted = self.agent.awaiting_gate();
        adopted.retain(|ip| self.last_tick.1.contains(ip));

        let clock = self.clock;
        let is_open = !adopted.is_empty()
            && matches!(gate.tick(&self.last_tick.1, &|| end.since(clock())), Ok(TickOutcome::Renewed(_)));
        if is_open {
            self.agent.enter_gate(&adopted);
        }
        is_open
    }

    fn addresses<'a>(&self, resources: impl IntoIterator<Item = &'a ResourceId>) -> impl Iterator<Item = ScopedIp> {
        resources.into_iter().filter_map(|id| self.resources.get(id)).filter_map(address)
    }

    /// Closes the gate for these resources, and removes their addresses.
    pub(crate) fn close_addresses(&mut self, resources: &[ResourceId]) {
        self.stopping.retain(|id, _| !resources.contains(id));
        self.last_tick = Default::default();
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

    /// Renews kernel lifetimes (R-LEASE-11).
    pub(crate) fn renew(&mut self, resources: ResourceSet, lifetime: Duration, not_after: Timestamp) {
        // Before Linux 5.18, a restarted daemon recognises its addresses only by their short lifetime.
        let longer = (lifetime * GATED_LIFETIME_FACTOR).min(MAX_UNMARKED_LIFETIME).max(lifetime);
        // The gate drops packets, but only the end of its lifetime withdraws the route to an address on loopback.
        let is_gate_sufficient = self.is_intact && !self.agent.holds_routed();
        let (kernel_lifetime, min_remaining) =
            if is_gate_sufficient { (longer, longer / 2) } else { (lifetime, Duration::MAX) };

        let is_same =
            self.is_renewal_current && self.last_renewal.as_ref().is_some_and(|(previous, ..)| *previous == resources);
        let repeated = is_same.then(|| self.agent.renew_queued(kernel_lifetime, min_remaining, not_after)).flatten();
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

fn address(spec: &ResourceSpec) -> Option<ScopedIp> {
    spec.address().map(ScopedIp::from)
}

/// Returns the interface of each address that is on a virtual MAC.
fn virtual_macs(resources: &BTreeMap<ResourceId, ResourceSpec>) -> BTreeMap<ScopedIp, String> {
    let names: BTreeSet<String> = resources.values().filter_map(|spec| Some(spec.virtual_mac()?.name)).collect();
    let entry = |address: &AddressSpec| Some((address.into(), names.get(address.interface.as_ref()?)?.clone()));
    resources.values().filter_map(ResourceSpec::address).filter_map(entry).collect()
}
