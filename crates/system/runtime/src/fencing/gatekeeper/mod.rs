//! Drives the address gate and the kernel lifetimes of the virtual IPs for the core loop (R-LEASE-8, R-LEASE-11).

mod kernel;
mod lifetime;
#[cfg(test)]
mod table;

use crate::os::clock;
use hearth_controller::{AddressChange, Input, Output};
use hearth_net::{AddressAgent, Gate, ScopedIp, TickOutcome};
use hearth_types::{AddressSpec, OpAction, ResourceId, ResourceSpec, Timestamp};
use kernel::{AddressOps, GateOps};
use lifetime::{LifetimePurpose, choose_lifetime};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::os::fd::{AsFd, BorrowedFd};
use std::sync::Arc;
use std::time::Duration;

/// The maximum number of attempts to renew the address gate. A renewal that reaches the kernel too late does not open
/// the gate, so it is repeated.
const MAX_GATE_RENEWAL_ATTEMPTS: usize = 3;
/// The number of gate renewals between two checks that the gate is really open, and also the number of consecutive failed checks
/// after which this node gives up its addresses. That many renewals take at most one lease.
const GATE_CHECK_RENEWALS: u32 = 8;
/// How long the gate stays open for an address after the command to stop it, so that responses to earlier requests
/// still go out (R-TAKE-12).
const STOP_GRACE: Duration = Duration::from_millis(100);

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
    /// The purpose of the lifetimes at their last renewal.
    lifetime_purpose: LifetimePurpose,
    /// The number of gate renewals until the next check that the gate is open.
    renewals_until_check: u32,
    /// The number of consecutive renewals after which the gate was still closed.
    ineffective_renewals: u32,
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
                Ok(gate) => gatekeeper.agent.set_gate(gatekeeper.gate.insert(gate).ticker()),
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

    /// Starts using `gate` if there was none. The virtual IPs that this node holds respond again after the next gate
    /// renewal.
    pub(crate) fn install_gate(&mut self, gate: Gate) -> Vec<Input> {
        self.agent.set_gate(self.gate.get_or_insert(gate).ticker());
        self.rebuild_gate()
    }

    /// Uninstalls the gate, and restores the settings of the interfaces. This node no longer holds any resources, and an address
    /// that an operator adds by hand must work.
    pub(crate) fn close(self) {
        self.agent.restore_original_settings();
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
            lifetime_purpose: LifetimePurpose::Protection,
            renewals_until_check: 0,
            ineffective_renewals: 0,
        }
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
    pub(crate) fn other_interfaces_changed(&mut self) {
        let Some(gate) = self.gate.as_mut().filter(|_| self.is_configured) else { return };
        if !self.agent.gate_interfaces().is_ok_and(|interfaces| gate.update_interfaces(&interfaces).is_ok()) {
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
        let interfaces = match found {
            Ok((ungated, unmanaged, interfaces)) => {
                (self.ungated_ips, self.unmanaged_ips) = (ungated, unmanaged);
                interfaces
            }
            // Gating an address that may be the node's own could take the node off its network.
            Err(error) => {
                self.set_intact(false);
                self.needs_rebuild = true;
                return vec![gate_failure(format!("this node's addresses cannot be listed: {error}"))];
            }
        };

        self.needs_rebuild = false;
        addresses.retain(|ip| !self.unmanaged_ips.contains(ip));
        gate.set_virtual_macs(virtual_macs(&self.resources));
        let result = gate.configure(&addresses, &interfaces);
        self.set_intact(result.is_ok() && self.ungated_ips.is_empty());

        match result {
            Ok(()) if !self.ungated_ips.is_empty() => {
                let ips: Vec<String> = self.ungated_ips.iter().map(ScopedIp::to_string).collect();
                vec![gate_failure(format!(
                    "it does not cover {}, configured on lo as on a real server",
                    ips.join(", ")
                ))]
            }
            Ok(()) => vec![Input::GateChecked { is_intact: true, error: None }],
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
        if !matches!(outcome, Some(Ok(TickOutcome::LeaseTooShort))) {
            inputs.extend(self.give_up_silent_addresses());
        }
        if let Some(Err(error)) = outcome {
            inputs.push(gate_failure(error));
            self.set_intact(false);
        }
        inputs
    }

    /// Removes the addresses if the gate stays closed although it is being renewed, and returns the inputs that report this. The
    /// kernel is queried, because a lost renewal does not always cause an error.
    fn give_up_silent_addresses(&mut self) -> Vec<Input> {
        self.renewals_until_check = self.renewals_until_check.saturating_sub(1);
        if self.renewals_until_check > 0 {
            return Vec::new();
        }
        if !self.gate.as_ref().is_some_and(D::is_blocking) {
            (self.renewals_until_check, self.ineffective_renewals) = (GATE_CHECK_RENEWALS, 0);
            return Vec::new();
        }
        self.ineffective_renewals = (self.ineffective_renewals + 1) % GATE_CHECK_RENEWALS;
        if self.ineffective_renewals > 0 {
            return Vec::new();
        }

        let is_gated = |id: &&ResourceId| self.addresses([*id]).any(|ip| !self.unmanaged_ips.contains(&ip));
        let silent: Vec<ResourceId> = self.last_gate_renewal.0.iter().filter(is_gated).cloned().collect();
        if !silent.is_empty() {
            self.agent.record_gate_failure();
            self.close_addresses(&silent);
        }
        silent.into_iter().map(|resource| Input::AddressChanged { resource, change: AddressChange::Silenced }).collect()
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
        let purpose = match self.is_intact {
            false => LifetimePurpose::Protection,
            true if self.agent.holds_routed_address() => LifetimePurpose::RouteWithdrawal,
            true => LifetimePurpose::CleanUp,
        };
        let (kernel_lifetime, mut min_remaining) = choose_lifetime(purpose, lifetime, (self.clock)());
        if std::mem::replace(&mut self.lifetime_purpose, purpose) != purpose
            && purpose == LifetimePurpose::RouteWithdrawal
        {
            // The lifetimes may be too long for a route.
            min_remaining = Duration::MAX;
        }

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
