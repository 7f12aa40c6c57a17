//! The gate and the addresses behind it, as the core loop drives them (R-LEASE-8, R-LEASE-11).

#[cfg(test)]
mod table;

use crate::clock;
use hearth_controller::{Input, Output};
use hearth_net::address::LONGEST_UNMARKED;
use hearth_net::{AddressAgent, Gate, ScopedIp, Snapshot, Ticked};
use hearth_types::{AddressSpec, OpAction, ResourceId, ResourceSpec, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::IpAddr;
use std::os::fd::{AsFd, BorrowedFd};
use std::sync::Arc;
use std::time::Duration;

/// A mark that comes late opens nothing, and is tried at most so often.
const TRIES: usize = 3;
/// Behind a gate that stands the kernel's lifetimes are so much longer, and set anew when half of them is over: for hundreds
/// of addresses that costs next to nothing (R-LEASE-11).
const BEHIND_GATE: u32 = 15;
/// From the order to stop an address on it may still answer what it was asked, if it is here for so long (R-TAKE-12).
const LAST_ANSWERS: Duration = Duration::from_millis(100);

/// The gate in the kernel. Errors are for people.
pub(crate) trait Door {
    /// As [`Gate::seen_whole`].
    fn seen_whole(&mut self) -> Result<(), String>;
    /// Holds exactly these, on every interface that there is; what could not be done although it stands.
    fn guard(&mut self, addresses: &[ScopedIp]) -> Result<Vec<String>, String>;
    /// As [`Gate::set_virtual_macs`].
    fn set_virtual_macs(&mut self, virtual_macs: BTreeMap<ScopedIp, String>);
    /// As [`Gate::tick`].
    fn tick(&mut self, addresses: &Arc<BTreeSet<ScopedIp>>, left: &dyn Fn() -> Duration) -> Result<Ticked, String>;
    /// As [`Gate::shut`].
    fn shut(&mut self, addresses: &[ScopedIp]) -> Result<(), String>;
    /// As [`Gate::set_lease`].
    fn set_lease(&mut self, lease: Duration) -> Result<(), String>;
}

impl Door for Gate {
    fn seen_whole(&mut self) -> Result<(), String> {
        Gate::seen_whole(self)
    }

    fn guard(&mut self, addresses: &[ScopedIp]) -> Result<Vec<String>, String> {
        let snapshot = Snapshot::read().map_err(|error| format!("interfaces cannot be read: {error}"))?;
        let report = Gate::guard(self, addresses, &snapshot.gate_interfaces());
        report.map(|report| report.notes).map_err(|error| error.to_string())
    }

    fn set_virtual_macs(&mut self, virtual_macs: BTreeMap<ScopedIp, String>) {
        Gate::set_virtual_macs(self, virtual_macs);
    }

    fn tick(&mut self, addresses: &Arc<BTreeSet<ScopedIp>>, left: &dyn Fn() -> Duration) -> Result<Ticked, String> {
        Gate::tick(self, addresses, left).map_err(|error| error.to_string())
    }

    fn shut(&mut self, addresses: &[ScopedIp]) -> Result<(), String> {
        Gate::shut(self, addresses).map_err(|error| error.to_string())
    }

    fn set_lease(&mut self, lease: Duration) -> Result<(), String> {
        Gate::set_lease(self, lease).map_err(|error| error.to_string())
    }
}

/// The addresses of this machine. Errors are for people.
pub(crate) trait Addresses {
    /// As [`AddressAgent::withdraw_all`].
    fn withdraw(&self, ips: &[ScopedIp]) -> Vec<String>;
    /// As [`AddressAgent::renew_all`].
    fn renew(
        &self,
        addresses: &[&AddressSpec],
        lifetime: Duration,
        enough: Duration,
        not_after: Timestamp,
    ) -> Vec<String>;
    /// As [`AddressAgent::renew_again`].
    fn renew_again(&self, lifetime: Duration, enough: Duration, not_after: Timestamp) -> Option<Vec<String>>;
    /// As [`AddressAgent::renews_few`].
    fn renews_few(&self) -> bool;
    /// As [`AddressAgent::holds_routed`].
    fn holds_routed(&self) -> bool;
    /// As [`AddressAgent::the_machines_own`].
    fn the_machines_own(&self, ips: &[ScopedIp]) -> io::Result<BTreeSet<ScopedIp>>;
    /// As [`AddressAgent::behind_directors`].
    fn behind_directors(&self, ips: &BTreeSet<ScopedIp>) -> io::Result<BTreeSet<ScopedIp>>;
    /// As [`AddressAgent::awaiting_gate`].
    fn awaiting_gate(&self) -> Vec<ScopedIp>;
    /// As [`AddressAgent::enter_gate`].
    fn enter_gate(&self, ips: &[ScopedIp]);
}

impl Addresses for AddressAgent {
    fn withdraw(&self, ips: &[ScopedIp]) -> Vec<String> {
        self.withdraw_all(ips)
    }

    fn renew(
        &self,
        addresses: &[&AddressSpec],
        lifetime: Duration,
        enough: Duration,
        not_after: Timestamp,
    ) -> Vec<String> {
        self.renew_all(addresses, lifetime, enough, not_after)
    }

    fn renew_again(&self, lifetime: Duration, enough: Duration, not_after: Timestamp) -> Option<Vec<String>> {
        AddressAgent::renew_again(self, lifetime, enough, not_after)
    }

    fn renews_few(&self) -> bool {
        AddressAgent::renews_few(self)
    }

    fn holds_routed(&self) -> bool {
        AddressAgent::holds_routed(self)
    }

    fn the_machines_own(&self, ips: &[ScopedIp]) -> io::Result<BTreeSet<ScopedIp>> {
        AddressAgent::the_machines_own(self, ips)
    }

    fn behind_directors(&self, ips: &BTreeSet<ScopedIp>) -> io::Result<BTreeSet<ScopedIp>> {
        AddressAgent::behind_directors(self, ips)
    }

    fn awaiting_gate(&self) -> Vec<ScopedIp> {
        AddressAgent::awaiting_gate(self)
    }

    fn enter_gate(&self, ips: &[ScopedIp]) {
        AddressAgent::enter_gate(self, ips);
    }
}

/// Of addresses. Two that are one list are equal without a look at them.
type Names = Arc<BTreeSet<ResourceId>>;

pub(crate) struct Gatekeeper<D = Gate, A = AddressAgent> {
    /// None: `gate no`, or the kernel has none.
    gate: Option<D>,
    agent: Arc<A>,
    clock: fn() -> Timestamp,
    resources: BTreeMap<ResourceId, ResourceSpec>,
    /// Addresses were given to it, so it should stand.
    asked: bool,
    /// To be told at the first look.
    unsaid: Vec<Input>,
    /// Somebody may have touched the kernel's tables since the last look.
    touched: bool,
    /// By the last that is known of it.
    is_whole: bool,
    /// What was renewed last, for how long and until when: done again at once when the gate breaks.
    renewed: Option<(Names, Duration, Timestamp)>,
    /// The names that were renewed last stand for what they stood for then.
    is_settled: bool,
    /// What the last tick was for.
    ticked: (Names, Arc<BTreeSet<ScopedIp>>),
    /// Those that are stopped in order, and until when they are ticked for all the same.
    leaving: BTreeMap<ResourceId, Timestamp>,
    /// Addresses that are the machine's own, and go on answering: shut, they would take it off its network.
    left_alone: BTreeSet<ScopedIp>,
    /// Those that stay here as addresses of a real server while the machine is the director: the kernel's lifetime alone ends
    /// them on the wire.
    ungated: BTreeSet<ScopedIp>,
    /// The last attempt to build the gate could not list the addresses, and the next tick will repeat it.
    is_outdated: bool,
}

impl Gatekeeper {
    /// Opens the gate if it is `wanted`; a kernel without one is reported as an input. One that a killed daemon left is
    /// used in any case until this one stops: it shuts what nobody ticks, and what it shuts now may be served elsewhere.
    pub(crate) fn open(wanted: bool, lease: Duration, agent: Arc<AddressAgent>) -> Gatekeeper {
        let left = !wanted && Gate::is_left();
        if left {
            tracing::warn!(
                "an earlier hearthd left its address gate in place; it is used until hearthd stops, although the \
                 configuration disables it"
            );
        }
        let mut keeper = Gatekeeper::new(None, agent, clock::now);
        if wanted || left {
            match Gate::open(lease) {
                Ok(gate) => keeper.gate = Some(gate),
                Err(error) => keeper.unsaid.push(missing(error.to_string())),
            }
        }
        keeper
    }

    /// Becomes readable when somebody touches the kernel's tables. None while no gate should stand: nothing reads it then,
    /// and whoever waited for it would never wait again.
    pub(crate) fn as_fd(&self) -> Option<BorrowedFd<'_>> {
        self.gate.as_ref().filter(|_| self.asked).map(AsFd::as_fd)
    }

    /// A machine of the cluster has that address of its own.
    pub(crate) fn met(&self, address: IpAddr) {
        self.agent.met(address);
    }

    /// Takes the gate down: this node holds nothing any more, and an address that somebody sets up here by hand must
    /// answer.
    pub(crate) fn close(self) {
        if let Some(Err(error)) = self.gate.map(Gate::close) {
            tracing::warn!("cannot remove the address gate (see `nft list tables`): {error}");
        }
    }
}

impl<D: Door, A: Addresses> Gatekeeper<D, A> {
    fn new(gate: Option<D>, agent: Arc<A>, clock: fn() -> Timestamp) -> Self {
        let (resources, unsaid) = (BTreeMap::new(), Vec::new());
        let (left_alone, ungated) = (BTreeSet::new(), BTreeSet::new());
        let (asked, touched, is_whole, renewed, is_settled) = (false, true, false, None, false);
        let (ticked, leaving) = Default::default();
        Gatekeeper {
            gate,
            agent,
            clock,
            resources,
            asked,
            unsaid,
            touched,
            is_whole,
            renewed,
            is_settled,
            ticked,
            leaving,
            left_alone,
            ungated,
            is_outdated: false,
        }
    }

    /// Has a gate from now on, if there was none. What is held answers again with the next tick.
    pub(crate) fn stand(&mut self, gate: D) -> Vec<Input> {
        self.gate.get_or_insert(gate);
        self.build()
    }

    /// [`Gatekeeper::as_fd`] is readable.
    pub(crate) fn set_touched(&mut self) {
        self.touched = true;
    }

    /// Whether [`Gatekeeper::look`] has the kernel's tables to read.
    pub(crate) fn is_touched(&self) -> bool {
        self.asked && self.touched && self.gate.is_some()
    }

    /// Whether a tick and a renewal cost the same for any number of addresses.
    pub(crate) fn is_slight(&self) -> bool {
        !self.is_touched() && self.agent.renews_few()
    }

    /// Whether the gate is whole, if somebody touched the kernel's tables; it is put back if not.
    pub(crate) fn look(&mut self) -> Vec<Input> {
        let mut news = std::mem::take(&mut self.unsaid);
        if self.asked
            && std::mem::take(&mut self.touched)
            && let Some(gate) = &mut self.gate
            && let Err(trouble) = gate.seen_whole()
        {
            news.push(missing(trouble));
            let is_back = gate.seen_whole().is_ok() && self.ungated.is_empty();
            if is_back {
                news.push(Input::GateSeen { whole: true, trouble: None });
            }
            self.stands(is_back);
        }
        news
    }

    /// Before others hear that there is no gate, the kernel takes every address away soon that is not renewed.
    fn stands(&mut self, is_whole: bool) {
        let before = std::mem::replace(&mut self.is_whole, is_whole);
        if before
            && !is_whole
            && let Some((resources, lifetime, not_after)) = self.renewed.take()
        {
            self.renew(resources, lifetime, not_after);
        }
    }

    /// Holds exactly these addresses.
    pub(crate) fn guard(&mut self, resources: &[ResourceSpec]) -> Vec<Input> {
        self.resources = resources.iter().map(|spec| (spec.id.clone(), spec.clone())).collect();
        self.ticked = Default::default();
        self.is_settled = false;
        self.build()
    }

    /// Interfaces came or went: the gate stands on all that there are.
    pub(crate) fn interfaces_changed(&mut self) {
        let news = self.build();
        self.unsaid.extend(news);
    }

    /// The length of a lease changed.
    pub(crate) fn set_lease(&mut self, lease: Duration) {
        if let Some(Err(error)) = self.gate.as_mut().map(|gate| gate.set_lease(lease)) {
            self.unsaid.push(missing(error));
        }
    }

    fn build(&mut self) -> Vec<Input> {
        let Some(gate) = &mut self.gate else { return Vec::new() };
        if self.resources.is_empty() && !self.asked {
            return Vec::new();
        }
        self.asked = true;
        let mut addresses: Vec<_> = self.resources.values().filter_map(address).collect();
        let own = self.agent.the_machines_own(&addresses);
        match own.and_then(|own| Ok((self.agent.behind_directors(&own)?, own))) {
            Ok(found) => (self.ungated, self.left_alone) = found,
            // Gating an address that may be the node's own could take the node off its network.
            Err(error) => {
                self.stands(false);
                self.is_outdated = true;
                return vec![missing(format!("this node's addresses cannot be listed: {error}"))];
            }
        }
        self.is_outdated = false;
        addresses.retain(|ip| !self.left_alone.contains(ip));
        gate.set_virtual_macs(virtual_macs(&self.resources));
        let guarded = gate.guard(&addresses);
        self.stands(guarded.is_ok() && self.ungated.is_empty());
        match guarded {
            Ok(_) if !self.ungated.is_empty() => {
                let ips: Vec<String> = self.ungated.iter().map(ScopedIp::to_string).collect();
                vec![missing(format!("it does not cover {}, configured on lo as on a real server", ips.join(", ")))]
            }
            Ok(notes) => {
                let trouble = (!notes.is_empty()).then(|| notes.join("; "));
                vec![Input::GateSeen { whole: true, trouble }]
            }
            Err(trouble) => vec![missing(trouble)],
        }
    }

    /// Orders that are about to be carried out, or wait for the disk. What was shut before is not opened for a stop.
    pub(crate) fn foresee(&mut self, orders: &[Output]) {
        for order in orders {
            if let Output::StartOp(request) = order
                && request.action == OpAction::Stop
                && self.ticked.0.contains(&request.resource.id)
            {
                self.leaving.insert(request.resource.id.clone(), (self.clock)() + LAST_ANSWERS);
            }
        }
    }

    /// Lets them answer until `end` at most, however long this machine sleeps on the way to the mark.
    pub(crate) fn tick(&mut self, resources: &Names, end: Timestamp) -> Vec<Input> {
        let mut news = self.look();
        if self.gate.is_none() {
            return news;
        }
        if !self.leaving.is_empty() {
            let now = (self.clock)();
            self.leaving.retain(|_, until| now < *until);
        }
        let resources = match self.leaving.is_empty() {
            true => resources.clone(),
            false => Arc::new(resources.iter().chain(self.leaving.keys()).cloned().collect()),
        };
        if self.ticked.0 != resources {
            let addresses = self.addresses(&*resources).collect();
            self.ticked = (resources, Arc::new(addresses));
        }
        let has_adopted = self.open_for_adopted(end);
        let is_served = |ip: &ScopedIp| self.ticked.1.contains(ip);
        if has_adopted || self.is_outdated || self.left_alone.difference(&self.ungated).any(is_served) {
            // It is to be served now: whoever had it here has taken it away, or the start will say so.
            news.extend(self.build());
        }
        let ips = &self.ticked.1;
        let (Some(gate), false) = (&mut self.gate, ips.is_empty()) else { return news };
        let clock = self.clock;
        let left = || end.since(clock());
        let mut tries = (0..TRIES).map(|_| gate.tick(ips, &left));
        let ticked = tries.find(|ticked| *ticked != Ok(Ticked::Late));
        if let Some(Err(error)) = ticked {
            news.push(missing(error));
            self.stands(false);
        }
        news
    }

    /// Opens the gate for adopted addresses before it filters them, so that no packet is lost. Returns true if it did.
    fn open_for_adopted(&mut self, end: Timestamp) -> bool {
        let Some(gate) = self.gate.as_mut().filter(|_| !self.left_alone.is_empty()) else { return false };
        let mut adopted = self.agent.awaiting_gate();
        adopted.retain(|ip| self.ticked.1.contains(ip));
        let clock = self.clock;
        let is_open =
            !adopted.is_empty() && matches!(gate.tick(&self.ticked.1, &|| end.since(clock())), Ok(Ticked::For(_)));
        if is_open {
            self.agent.enter_gate(&adopted);
        }
        is_open
    }

    fn addresses<'a>(&self, resources: impl IntoIterator<Item = &'a ResourceId>) -> impl Iterator<Item = ScopedIp> {
        resources.into_iter().filter_map(|id| self.resources.get(id)).filter_map(address)
    }

    /// Shuts, and takes the addresses away.
    pub(crate) fn shut(&mut self, resources: &[ResourceId]) {
        self.leaving.retain(|id, _| !resources.contains(id));
        self.ticked = Default::default();
        let ips: Vec<ScopedIp> = self.addresses(resources).collect();
        if ips.is_empty() {
            return;
        }
        if let Some(Err(error)) = self.gate.as_mut().map(|gate| gate.shut(&ips)) {
            tracing::error!("cannot close the address gate, so the addresses are only being removed: {error}");
        }
        for error in self.agent.withdraw(&ips) {
            tracing::error!("{error}");
        }
    }

    /// Renews kernel lifetimes (R-LEASE-11).
    pub(crate) fn renew(&mut self, resources: Names, lifetime: Duration, not_after: Timestamp) {
        // Before Linux 5.18, a restarted daemon recognises its addresses only by their short lifetime.
        let longer = (lifetime * BEHIND_GATE).min(LONGEST_UNMARKED).max(lifetime);
        // The gate drops packets, but only the end of its lifetime withdraws the route to an address on loopback.
        let (span, enough) =
            if self.is_whole && !self.agent.holds_routed() { (longer, longer / 2) } else { (lifetime, Duration::MAX) };
        let is_same = self.is_settled && self.renewed.as_ref().is_some_and(|(known, ..)| *known == resources);
        let again = is_same.then(|| self.agent.renew_again(span, enough, not_after)).flatten();
        let errors = again.unwrap_or_else(|| {
            let specs = resources.iter().filter_map(|id| self.resources.get(id));
            let addresses: Vec<&AddressSpec> = specs.filter_map(ResourceSpec::address).collect();
            self.agent.renew(&addresses, span, enough, not_after)
        });
        errors.iter().for_each(|error| tracing::warn!("{error}"));
        (self.renewed, self.is_settled) = (Some((resources, lifetime, not_after)), true);
    }
}

fn missing(trouble: String) -> Input {
    Input::GateSeen { whole: false, trouble: Some(trouble) }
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
