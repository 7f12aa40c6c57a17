//! Table test of the gatekeeper: the outcome of every command, with and without a gate, for each behaviour of the
//! kernel.

use super::{AddressOps, GateOps, Gatekeeper, ResourceSet, STOP_GRACE};
use crate::table::{Cells, compare};
use anyhow::bail;
use hearth_controller::{AddressChange, Input, Output};
use hearth_net::{ScopedIp, TickOutcome};
use hearth_types::{
    AddressSpec, AgentClass, OnStopFail, OpAction, OpId, OpRequest, OpTimeouts, ResourceId, ResourceKind, ResourceSpec,
    Timestamp,
};
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

/// The longest time for which one renewal opens the address gate.
const MAX_GATE_HOLD: Duration = Duration::from_millis(1400);
const GATE_HOLD_STEP: Duration = Duration::from_millis(200);
const FREEZE_MARKER: &str = "(sleeps)";
/// The end of a lease that lasts longer than one gate renewal.
const LEASE_END: Timestamp = Timestamp(10_000 * 1_000_000);

thread_local! {
    static NOW: Cell<Timestamp> = const { Cell::new(Timestamp::ZERO) };
    static CALLS: RefCell<Vec<String>> = const { RefCell::new(Vec::new()) };
    /// The remaining kernel lifetime of the addresses.
    static REMAINING_LIFETIME: Cell<Duration> = const { Cell::new(Duration::ZERO) };
    /// True if the address is also on loopback, as on a real server.
    static ON_LO: Cell<bool> = const { Cell::new(false) };
    /// True if renewals do not reach the gate.
    static IS_BLOCKING: Cell<bool> = const { Cell::new(false) };
}

fn now() -> Timestamp {
    NOW.get()
}

fn record_call(description: impl Into<String>) {
    CALLS.with_borrow_mut(|calls| calls.push(description.into()));
}

/// The behaviour of a simulated kernel.
#[derive(Clone, Copy, Default)]
struct FakeKernel {
    /// The number of checks that find the gate damaged.
    failing_checks: usize,
    /// The number of gate renewals before which the node freezes until its lease has nearly expired.
    freezes: usize,
    rejects_calls: bool,
}

impl FakeKernel {
    fn call(&self, description: impl Into<String>) -> anyhow::Result<()> {
        record_call(description);
        if self.rejects_calls { bail!("refused") } else { Ok(()) }
    }
}

/// A gate that records its calls and behaves as the simulated kernel prescribes.
struct FakeGate {
    behaviour: FakeKernel,
    freeze_count: Cell<usize>,
}

impl GateOps for FakeGate {
    fn check_integrity(&mut self) -> anyhow::Result<()> {
        record_call("look");
        if self.behaviour.failing_checks == 0 {
            return Ok(());
        }
        self.behaviour.failing_checks -= 1;
        bail!("changed")
    }

    fn configure(&mut self, addresses: &[ScopedIp], _: &[String]) -> anyhow::Result<()> {
        self.behaviour.call(format!("hold {} addresses", addresses.len()))
    }

    fn update_interfaces(&mut self, _: &[String]) -> anyhow::Result<()> {
        self.behaviour.call("update interfaces")
    }

    fn set_virtual_macs(&mut self, _: BTreeMap<ScopedIp, String>) {}

    fn tick(&mut self, _: &Arc<BTreeSet<ScopedIp>>, remaining: &dyn Fn() -> Duration) -> anyhow::Result<TickOutcome> {
        let duration =
            GATE_HOLD_STEP * (MAX_GATE_HOLD.min(remaining()).as_millis() / GATE_HOLD_STEP.as_millis()) as u32;
        if duration.is_zero() {
            return Ok(TickOutcome::LeaseTooShort);
        }

        let sleeps = self.freeze_count.get() < self.behaviour.freezes;
        if sleeps {
            NOW.set(Timestamp(LEASE_END.0 - 700_000_000 / (1 << self.freeze_count.get())));
            self.freeze_count.set(self.freeze_count.get() + 1);
            record_call(FREEZE_MARKER);
        }

        self.behaviour.call(format!("mark {} ms", duration.as_millis()))?;
        if sleeps {
            record_call("late");
            return Ok(TickOutcome::TooLate);
        }
        Ok(TickOutcome::Renewed(duration))
    }

    fn is_blocking(&self) -> bool {
        IS_BLOCKING.get()
    }

    fn close_addresses(&mut self, _: &[ScopedIp]) -> anyhow::Result<()> {
        self.behaviour.call("shut")
    }

    fn set_lease(&mut self, _: Duration) -> anyhow::Result<()> {
        self.behaviour.call("other marks")
    }
}

struct FakeAddresses;

impl AddressOps for FakeAddresses {
    fn withdraw(&self, _: &[ScopedIp]) -> Vec<String> {
        record_call("withdraw");
        Vec::new()
    }

    fn renew(&self, addresses: &[&AddressSpec], lifetime: Duration, _: Duration, _: Timestamp) -> Vec<String> {
        if !addresses.is_empty() {
            record_call(format!("lifetime {} s", lifetime.as_secs()));
        }
        Vec::new()
    }

    fn repeat_last_renewal(&self, _: Duration, min_remaining: Duration, _: Timestamp) -> Option<Vec<String>> {
        (min_remaining < REMAINING_LIFETIME.get()).then(Vec::new)
    }

    fn is_renewal_cheap(&self) -> bool {
        true
    }

    fn holds_routed_address(&self) -> bool {
        false
    }

    fn unmanaged_addresses(&self, ips: &[ScopedIp]) -> std::io::Result<BTreeSet<ScopedIp>> {
        Ok(ips.iter().filter(|_| ON_LO.get()).copied().collect())
    }

    fn loopback_addresses(&self, ips: &BTreeSet<ScopedIp>) -> std::io::Result<BTreeSet<ScopedIp>> {
        Ok(ips.clone())
    }

    fn gate_interfaces(&self) -> std::io::Result<Vec<String>> {
        Ok(Vec::new())
    }

    fn addresses_awaiting_gate(&self) -> Vec<ScopedIp> {
        Vec::new()
    }

    fn mark_as_gated(&self, _: &[ScopedIp]) {}

    fn record_gate_failure(&self) {
        record_call("refuse starts");
    }
}

fn resource(id: &str, kind: ResourceKind) -> ResourceSpec {
    ResourceSpec {
        id: id.into(),
        class: AgentClass::Native,
        agent: "IPaddr".into(),
        args: Vec::new(),
        kind,
        exclusive_objects: BTreeSet::new(),
        timeouts: OpTimeouts::default(),
        monitor: None,
        on_stop_fail: OnStopFail::default(),
        probe_before_add: true,
        is_declared_data: false,
    }
}

fn address(id: &str) -> ResourceSpec {
    let ip = IpAddr::from([10, 0, 0, 50]);
    let spec = AddressSpec { ip, prefix: None, interface: None, label: None, broadcast: None };
    resource(id, ResourceKind::Address(spec))
}

type TestGatekeeper = Gatekeeper<FakeGate, FakeAddresses>;
type PrepareFn = fn(&mut TestGatekeeper);
type CommandFn = fn(&mut TestGatekeeper, FakeKernel) -> Vec<Input>;

fn fake_gate(behaviour: FakeKernel) -> FakeGate {
    FakeGate { behaviour, freeze_count: Cell::new(0) }
}

const ADDRESS_ID: &str = "ip";

fn resource_ids() -> [ResourceId; 2] {
    [ADDRESS_ID.into(), "not known here".into()]
}

fn resource_set() -> ResourceSet {
    Arc::new(resource_ids().into())
}

/// The description and preparation of each setup, and the number of entries of `KERNEL_BEHAVIOURS` with which it is tested.
const GATE_SETUPS: [(&str, Option<PrepareFn>, usize); 3] = [
    ("no gate (`gate no`, or the kernel has none), one address", None, 1),
    ("a gate that holds nothing yet", Some(|_| {}), 1),
    (
        "a gate, one address",
        Some(|gatekeeper| drop(gatekeeper.configure(&[address(ADDRESS_ID), resource("web", ResourceKind::Script)]))),
        KERNEL_BEHAVIOURS.len(),
    ),
];

const KERNEL_BEHAVIOURS: [(&str, FakeKernel); 6] = [
    ("", FakeKernel { failing_checks: 0, freezes: 0, rejects_calls: false }),
    ("; it was changed, and is put back", FakeKernel { failing_checks: 1, freezes: 0, rejects_calls: false }),
    ("; it was changed, and cannot be put back", FakeKernel { failing_checks: 2, freezes: 0, rejects_calls: false }),
    ("; the machine sleeps before a mark", FakeKernel { failing_checks: 0, freezes: 1, rejects_calls: false }),
    ("; the machine sleeps before every mark", FakeKernel { failing_checks: 0, freezes: 9, rejects_calls: false }),
    ("; the kernel refuses", FakeKernel { failing_checks: 0, freezes: 0, rejects_calls: true }),
];

const COMMANDS: [(&str, CommandFn); 11] = [
    ("hold an address", |gatekeeper, _| gatekeeper.configure(&[address(ADDRESS_ID)])),
    ("hold nothing", |gatekeeper, _| gatekeeper.configure(&[])),
    ("interfaces changed, and a look", |gatekeeper, _| {
        gatekeeper.interfaces_changed();
        gatekeeper.check_gate()
    }),
    ("look, nobody touched anything", |gatekeeper, _| {
        gatekeeper.needs_check = false;
        gatekeeper.check_gate()
    }),
    ("look, somebody touched it", |gatekeeper, _| {
        gatekeeper.on_ruleset_changed();
        gatekeeper.check_gate()
    }),
    ("tick", |gatekeeper, _| {
        gatekeeper.needs_check = false;
        gatekeeper.renew_gate(&resource_set(), LEASE_END)
    }),
    ("tick, the right is nearly over", |gatekeeper, _| {
        gatekeeper.needs_check = false;
        gatekeeper.renew_gate(&resource_set(), now() + Duration::from_millis(300))
    }),
    ("tick, the right is over", |gatekeeper, _| {
        gatekeeper.needs_check = false;
        gatekeeper.renew_gate(&resource_set(), Timestamp::ZERO)
    }),
    ("shut", |gatekeeper, _| {
        gatekeeper.close_addresses(&resource_ids());
        Vec::new()
    }),
    ("another lease, and a look", |gatekeeper, _| {
        gatekeeper.needs_check = false;
        gatekeeper.set_lease(Duration::from_secs(3));
        gatekeeper.check_gate()
    }),
    ("a gate after all", |gatekeeper, behaviour| {
        gatekeeper.gate.get_or_insert(fake_gate(behaviour));
        gatekeeper.rebuild_gate()
    }),
];

fn describe_input(input: &Input) -> String {
    match input {
        Input::GateChecked { is_intact: true, error: None } => "told: whole".into(),
        Input::GateChecked { is_intact: false, error } => {
            format!("told: NOT whole, {}", error.as_deref().unwrap_or("-"))
        }
        other => panic!("unexpected input from the gatekeeper: {other:?}"),
    }
}

/// Harm: with hundreds of addresses, the heartbeat thread does little else, and heartbeats are late.
#[test]
fn one_gate_renewal_covers_all_addresses() {
    let mut gatekeeper: TestGatekeeper =
        Gatekeeper::new(Some(fake_gate(FakeKernel::default())), Arc::new(FakeAddresses), now);
    let all: Vec<ResourceSpec> = (0..500).map(|number| address(&format!("ip{number}"))).collect();
    let ids: Vec<ResourceId> = all.iter().map(|spec| spec.id.clone()).collect();
    drop(gatekeeper.configure(&all));
    gatekeeper.needs_check = false;
    CALLS.take();

    assert!(gatekeeper.renew_gate(&Arc::new(ids.iter().cloned().collect()), LEASE_END).is_empty());
    assert_eq!(CALLS.take(), ["mark 1400 ms"]);
    gatekeeper.close_addresses(&ids);
    assert_eq!(CALLS.take(), ["shut", "withdraw"]);
}

/// Harm: every container that starts rebuilds the gate; or a new interface stays unfiltered without a warning.
#[test]
fn an_unrelated_interface_reaches_the_controller_only_if_it_cannot_be_filtered() {
    let mut gatekeeper: TestGatekeeper =
        Gatekeeper::new(Some(fake_gate(FakeKernel::default())), Arc::new(FakeAddresses), now);
    drop(gatekeeper.configure(&[address(ADDRESS_ID)]));
    CALLS.take();

    gatekeeper.other_interfaces_changed();
    assert_eq!(CALLS.take(), ["update interfaces"]);
    assert!(gatekeeper.check_gate().is_empty());

    gatekeeper.gate = Some(fake_gate(FakeKernel { rejects_calls: true, ..FakeKernel::default() }));
    gatekeeper.other_interfaces_changed();
    assert!(matches!(gatekeeper.check_gate()[..], [Input::GateChecked { is_intact: false, .. }]));
}

/// Harm: the gate breaks and a virtual IP keeps its long lifetime, although the peers now rely on the short one
/// (R-LEASE-11).
#[test]
fn lifetimes_are_shortened_when_the_gate_breaks() {
    let mut gatekeeper: TestGatekeeper =
        Gatekeeper::new(Some(fake_gate(FakeKernel::default())), Arc::new(FakeAddresses), now);
    drop(gatekeeper.configure(&[address(ADDRESS_ID)]));
    CALLS.take();

    gatekeeper.renew_lifetimes(resource_set(), Duration::from_secs(2), LEASE_END);
    assert_eq!(CALLS.take(), ["lifetime 30 s"]);

    gatekeeper.gate = Some(fake_gate(KERNEL_BEHAVIOURS[2].1));
    gatekeeper.on_ruleset_changed();
    gatekeeper.check_gate();
    assert_eq!(CALLS.take(), ["look", "look", "lifetime 2 s"]);
    gatekeeper.renew_lifetimes(resource_set(), Duration::from_secs(2), LEASE_END);
    assert_eq!(CALLS.take(), ["lifetime 2 s"]);
}

/// R-LEASE-11, R-LEASE-13. Harm: a hung director that is also a real server keeps its address for half a minute,
/// because only the lifetime removes the address while the peers believe that the gate blocks it.
#[test]
fn an_address_of_a_real_server_has_a_short_lifetime_and_no_gate() {
    let mut gatekeeper: TestGatekeeper =
        Gatekeeper::new(Some(fake_gate(FakeKernel::default())), Arc::new(FakeAddresses), now);
    ON_LO.set(true);
    let inputs = gatekeeper.configure(&[address(ADDRESS_ID)]);
    assert!(matches!(inputs[..], [Input::GateChecked { is_intact: false, error: Some(_) }]));
    assert_eq!(CALLS.take(), ["hold 0 addresses"]);

    gatekeeper.renew_lifetimes(resource_set(), Duration::from_secs(2), LEASE_END);
    assert_eq!(CALLS.take(), ["lifetime 2 s"]);

    gatekeeper.on_ruleset_changed();
    gatekeeper.gate = Some(fake_gate(KERNEL_BEHAVIOURS[1].1));
    let inputs = gatekeeper.check_gate();
    assert!(
        matches!(inputs[..], [Input::GateChecked { is_intact: false, .. }]),
        "a restored gate still does not cover this address"
    );

    CALLS.take();
    ON_LO.set(false);
    assert!(matches!(gatekeeper.configure(&[address(ADDRESS_ID)])[..], [Input::GateChecked { is_intact: true, .. }]));
}

/// Harm: an address is silent while the status is healthy; or a few late renewals on a busy node move it.
#[test]
fn an_address_is_given_up_only_if_the_gate_stays_closed() {
    let mut gatekeeper: TestGatekeeper =
        Gatekeeper::new(Some(fake_gate(FakeKernel::default())), Arc::new(FakeAddresses), now);
    drop(gatekeeper.configure(&[address(ADDRESS_ID)]));
    let mut renew = |is_blocking: bool, count: usize| {
        IS_BLOCKING.set(is_blocking);
        (0..count).flat_map(|_| gatekeeper.renew_gate(&resource_set(), LEASE_END)).collect::<Vec<_>>()
    };

    assert!((0..5).all(|_| renew(true, 7).is_empty() && renew(false, 1).is_empty()));
    assert!(matches!(renew(true, 15)[..], [Input::AddressChanged { change: AddressChange::Silenced, .. }]));
    assert!(CALLS.take().ends_with(&["refuse starts", "shut", "withdraw"].map(String::from)));
}

/// Harm: with `deadtime 60` on Linux 5.15, a restarted daemon mistakes its virtual IP for the node's own, and does not gate it.
#[test]
fn a_long_deadtime_keeps_the_lifetime_recognisable() {
    let mut gatekeeper: TestGatekeeper =
        Gatekeeper::new(Some(fake_gate(FakeKernel::default())), Arc::new(FakeAddresses), now);
    drop(gatekeeper.configure(&[address(ADDRESS_ID)]));
    CALLS.take();
    gatekeeper.renew_lifetimes(resource_set(), Duration::from_secs(60), LEASE_END);
    assert_eq!(CALLS.take(), ["lifetime 595 s"]);
}

/// Harm: hundreds of unchanged addresses are processed several times a second.
#[test]
fn lifetimes_with_enough_time_left_are_not_renewed() {
    let mut gatekeeper: TestGatekeeper =
        Gatekeeper::new(Some(fake_gate(FakeKernel::default())), Arc::new(FakeAddresses), now);
    drop(gatekeeper.configure(&[address(ADDRESS_ID)]));
    let (all, lifetime) = (resource_set(), Duration::from_secs(2));
    CALLS.take();
    let set_time = |seconds: u64, expiry: u64| {
        NOW.set(Timestamp::ZERO + Duration::from_secs(seconds));
        REMAINING_LIFETIME.set(Duration::from_secs(expiry - seconds));
    };

    set_time(0, 30);
    gatekeeper.renew_lifetimes(all.clone(), lifetime, LEASE_END);
    assert_eq!(CALLS.take(), ["lifetime 30 s"], "these addresses have not been renewed yet");
    set_time(14, 30);
    gatekeeper.renew_lifetimes(all.clone(), lifetime, LEASE_END);
    assert!(CALLS.take().is_empty());
    gatekeeper.renew_lifetimes(all.clone(), lifetime * 2, LEASE_END);
    assert_eq!(CALLS.take(), ["lifetime 46 s"], "the remaining lifetime is too short for the new lifetime");

    set_time(15, 30);
    gatekeeper.renew_lifetimes(all.clone(), lifetime, LEASE_END);
    assert_eq!(CALLS.take(), ["lifetime 30 s"], "half of the lifetime has passed");

    set_time(15, 45);
    drop(gatekeeper.configure(&[address(ADDRESS_ID)]));
    CALLS.take();
    gatekeeper.renew_lifetimes(all, lifetime, LEASE_END);
    assert_eq!(CALLS.take(), ["lifetime 30 s"], "the id may now refer to another address");
}

/// R-TAKE-12. Harm: a service's response is dropped because its address is about to be stopped; or an address that had
/// to be silent responds again because a stop follows.
#[test]
fn an_orderly_stop_keeps_the_gate_open_for_the_last_responses() {
    let mut gatekeeper: TestGatekeeper =
        Gatekeeper::new(Some(fake_gate(FakeKernel::default())), Arc::new(FakeAddresses), now);
    let set_of = |ids: &[&str]| -> ResourceSet { Arc::new(ids.iter().map(|id| (*id).into()).collect()) };
    let stop = Output::StartOp(OpRequest {
        id: OpId(1),
        action: OpAction::Stop,
        resource: Arc::new(address(ADDRESS_ID)),
        timeout: MAX_GATE_HOLD,
        lifetime: None,
        not_after: None,
        options: Default::default(),
    });

    type Step<'a> = &'a dyn Fn(&mut TestGatekeeper);
    let cases: [(Step<'_>, bool); 4] = [
        (&|gatekeeper| gatekeeper.note_pending_stops(std::slice::from_ref(&stop)), true),
        (&|_| NOW.set(now() + STOP_GRACE), false),
        (
            &|gatekeeper| {
                gatekeeper.note_pending_stops(std::slice::from_ref(&stop));
                gatekeeper.close_addresses(&resource_ids());
            },
            false,
        ),
        (
            &|gatekeeper| {
                gatekeeper.close_addresses(&resource_ids());
                gatekeeper.note_pending_stops(std::slice::from_ref(&stop));
            },
            false,
        ),
    ];

    NOW.set(Timestamp(1_000_000_000));
    drop(gatekeeper.configure(&[address(ADDRESS_ID), address("stays")]));
    for (index, (step, is_open)) in cases.into_iter().enumerate() {
        if index != 1 {
            gatekeeper.renew_gate(&set_of(&[ADDRESS_ID, "stays"]), LEASE_END);
        }
        step(&mut gatekeeper);
        gatekeeper.renew_gate(&set_of(&["stays"]), LEASE_END);
        assert_eq!(gatekeeper.last_gate_renewal.0.contains(&resource_ids()[0]), is_open, "case {index}");
    }
    CALLS.take();
}

/// Compares the outcome of each command, for each gate setup and kernel behaviour, with the stored table (R-LEASE-8,
/// R-LEASE-11, R-LEASE-13).
#[test]
fn every_gate_state_and_command_matches_the_table() {
    let mut cells = Cells::default();
    for (setup, with_gate, kernels) in GATE_SETUPS {
        for (kernel, behaviour) in KERNEL_BEHAVIOURS.iter().take(kernels) {
            for (command, execute) in COMMANDS {
                NOW.set(Timestamp(1_000_000_000));
                let mut gatekeeper: TestGatekeeper = Gatekeeper::new(None, Arc::new(FakeAddresses), now);
                drop(gatekeeper.configure(&[address(ADDRESS_ID)]));
                if let Some(prepare) = with_gate {
                    gatekeeper = Gatekeeper::new(Some(fake_gate(FakeKernel::default())), Arc::new(FakeAddresses), now);
                    prepare(&mut gatekeeper);
                    gatekeeper.gate = Some(fake_gate(*behaviour));
                }

                CALLS.take();
                let inputs = execute(&mut gatekeeper, *behaviour);
                let mut parts = CALLS.take();
                parts.extend(inputs.iter().map(describe_input));

                let renewed = {
                    gatekeeper.renew_lifetimes(resource_set(), Duration::from_secs(2), LEASE_END);
                    CALLS.take()
                };
                let is_configured = gatekeeper.resources.contains_key(&resource_ids()[0]);
                assert_eq!(!renewed.is_empty(), is_configured, "exactly the configured addresses are renewed");

                let outcome = if parts.is_empty() { "-".to_owned() } else { parts.join(", ") };
                cells.note(&format!("{setup}{kernel}"), command, outcome);
            }
        }
    }

    let header = "The holder of the gate (crates/system/runtime/src/fencing/gatekeeper): what it does at the kernel, and what it tells. A mark\n\
                stands for 1,400 ms at most; the right ends in 9 s where nothing else is said.";
    compare("gatekeeper.txt", header, &cells.print("-"));
}
