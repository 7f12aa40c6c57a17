//! The holder of the gate as a table: whether it has one and what the kernel answers, and what comes of every order.

use super::{Addresses, Door, Gatekeeper, LAST_ANSWERS, Names};
use crate::table::{Cells, compare};
use hearth_controller::{Input, Output};
use hearth_net::{ScopedIp, Ticked};
use hearth_types::{
    AddressSpec, AgentClass, OnStopFail, OpAction, OpId, OpRequest, OpTimeouts, ResourceId, ResourceKind, ResourceSpec,
    Timestamp,
};
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

/// Each mark stands for this or less.
const MARK: Duration = Duration::from_millis(1400);
const STEP: Duration = Duration::from_millis(200);
const SLEEPS: &str = "(sleeps)";
/// A right that goes on for longer than a mark, and when it is asked for.
const END: Timestamp = Timestamp(10_000 * 1_000_000);

thread_local! {
    static NOW: Cell<Timestamp> = const { Cell::new(Timestamp::ZERO) };
    static DONE: RefCell<Vec<String>> = const { RefCell::new(Vec::new()) };
    /// What is left of the lifetimes.
    static LASTS: Cell<Duration> = const { Cell::new(Duration::ZERO) };
    /// The address is that of a real server, too.
    static ON_LO: Cell<bool> = const { Cell::new(false) };
}

fn now() -> Timestamp {
    NOW.get()
}

fn note(what: impl Into<String>) {
    DONE.with_borrow_mut(|done| done.push(what.into()));
}

/// A kernel on paper.
#[derive(Clone, Copy, Default)]
struct Paper {
    /// Looks that find the gate not whole.
    broken: usize,
    /// Marks before which the machine sleeps until the right is nearly over.
    sleeps: usize,
    refuses: bool,
    notes: bool,
}

impl Paper {
    fn does(&self, what: impl Into<String>) -> Result<(), String> {
        note(what);
        if self.refuses { Err("refused".into()) } else { Ok(()) }
    }
}

/// What changes of it as it is used.
struct PaperDoor {
    paper: Paper,
    slept: Cell<usize>,
}

impl Door for PaperDoor {
    fn seen_whole(&mut self) -> Result<(), String> {
        note("look");
        if self.paper.broken == 0 {
            return Ok(());
        }
        self.paper.broken -= 1;
        Err("changed".into())
    }

    fn guard(&mut self, addresses: &[ScopedIp]) -> Result<Vec<String>, String> {
        self.paper.does(format!("hold {} addresses", addresses.len()))?;
        Ok(self.paper.notes.then(|| "no arp_ignore".to_owned()).into_iter().collect())
    }

    fn set_virtual_macs(&mut self, _: BTreeMap<ScopedIp, String>) {}

    fn tick(&mut self, _: &Arc<BTreeSet<ScopedIp>>, left: &dyn Fn() -> Duration) -> Result<Ticked, String> {
        let span = STEP * (MARK.min(left()).as_millis() / STEP.as_millis()) as u32;
        if span.is_zero() {
            return Ok(Ticked::Short);
        }
        let sleeps = self.slept.get() < self.paper.sleeps;
        if sleeps {
            NOW.set(Timestamp(END.0 - 700_000_000 / (1 << self.slept.get())));
            self.slept.set(self.slept.get() + 1);
            note(SLEEPS);
        }
        self.paper.does(format!("mark {} ms", span.as_millis()))?;
        if sleeps {
            note("late");
            return Ok(Ticked::Late);
        }
        Ok(Ticked::For(span))
    }

    fn shut(&mut self, _: &[ScopedIp]) -> Result<(), String> {
        self.paper.does("shut")
    }

    fn set_lease(&mut self, _: Duration) -> Result<(), String> {
        self.paper.does("other marks")
    }
}

struct PaperAddresses;

impl Addresses for PaperAddresses {
    fn withdraw(&self, _: &[ScopedIp]) -> Vec<String> {
        note("withdraw");
        Vec::new()
    }

    fn renew(&self, known: &[&AddressSpec], lifetime: Duration, _: Duration, _: Timestamp) -> Vec<String> {
        if !known.is_empty() {
            note(format!("lifetime {} s", lifetime.as_secs()));
        }
        Vec::new()
    }

    fn renew_again(&self, _: Duration, enough: Duration, _: Timestamp) -> Option<Vec<String>> {
        (enough < LASTS.get()).then(Vec::new)
    }

    fn renews_few(&self) -> bool {
        true
    }

    fn holds_routed(&self) -> bool {
        false
    }

    fn the_machines_own(&self, ips: &[ScopedIp]) -> std::io::Result<BTreeSet<ScopedIp>> {
        Ok(ips.iter().filter(|_| ON_LO.get()).copied().collect())
    }

    fn behind_directors(&self, ips: &BTreeSet<ScopedIp>) -> std::io::Result<BTreeSet<ScopedIp>> {
        Ok(ips.clone())
    }

    fn awaiting_gate(&self) -> Vec<ScopedIp> {
        Vec::new()
    }

    fn enter_gate(&self, _: &[ScopedIp]) {}
}

fn resource(id: &str, kind: ResourceKind) -> ResourceSpec {
    ResourceSpec {
        id: id.into(),
        class: AgentClass::Native,
        agent: "IPaddr".into(),
        args: Vec::new(),
        kind,
        owns: BTreeSet::new(),
        timeouts: OpTimeouts::default(),
        monitor: None,
        on_stop_fail: OnStopFail::default(),
        wire_check: true,
    }
}

fn address(id: &str) -> ResourceSpec {
    let ip = IpAddr::from([10, 0, 0, 50]);
    let spec = AddressSpec { ip, prefix: None, interface: None, label: None, broadcast: None };
    resource(id, ResourceKind::Address(spec))
}

type Keeper = Gatekeeper<PaperDoor, PaperAddresses>;
type Prepare = fn(&mut Keeper);
type Happens = fn(&mut Keeper, Paper) -> Vec<Input>;

fn door(paper: Paper) -> PaperDoor {
    PaperDoor { paper, slept: Cell::new(0) }
}

const ADDRESS: &str = "ip";

fn ids() -> [ResourceId; 2] {
    [ADDRESS.into(), "not known here".into()]
}

fn names() -> Names {
    Arc::new(ids().into())
}

/// With how many of the kernels.
const HOLDERS: [(&str, Option<Prepare>, usize); 3] = [
    ("no gate (`gate no`, or the kernel has none), one address", None, 1),
    ("a gate that holds nothing yet", Some(|_| {}), 1),
    (
        "a gate, one address",
        Some(|keeper| drop(keeper.guard(&[address(ADDRESS), resource("web", ResourceKind::Script)]))),
        KERNELS.len(),
    ),
];

const KERNELS: [(&str, Paper); 7] = [
    ("", Paper { broken: 0, sleeps: 0, refuses: false, notes: false }),
    ("; it was changed, and is put back", Paper { broken: 1, sleeps: 0, refuses: false, notes: false }),
    ("; it was changed, and cannot be put back", Paper { broken: 2, sleeps: 0, refuses: false, notes: false }),
    ("; the machine sleeps before a mark", Paper { broken: 0, sleeps: 1, refuses: false, notes: false }),
    ("; the machine sleeps before every mark", Paper { broken: 0, sleeps: 9, refuses: false, notes: false }),
    ("; the kernel refuses", Paper { broken: 0, sleeps: 0, refuses: true, notes: false }),
    ("; not everything can be done", Paper { broken: 0, sleeps: 0, refuses: false, notes: true }),
];

const ORDERS: [(&str, Happens); 11] = [
    ("hold an address", |keeper, _| keeper.guard(&[address(ADDRESS)])),
    ("hold nothing", |keeper, _| keeper.guard(&[])),
    ("interfaces changed, and a look", |keeper, _| {
        keeper.interfaces_changed();
        keeper.look()
    }),
    ("look, nobody touched anything", |keeper, _| {
        keeper.touched = false;
        keeper.look()
    }),
    ("look, somebody touched it", |keeper, _| {
        keeper.set_touched();
        keeper.look()
    }),
    ("tick", |keeper, _| {
        keeper.touched = false;
        keeper.tick(&names(), END)
    }),
    ("tick, the right is nearly over", |keeper, _| {
        keeper.touched = false;
        keeper.tick(&names(), now() + Duration::from_millis(300))
    }),
    ("tick, the right is over", |keeper, _| {
        keeper.touched = false;
        keeper.tick(&names(), Timestamp::ZERO)
    }),
    ("shut", |keeper, _| {
        keeper.shut(&ids());
        Vec::new()
    }),
    ("another lease, and a look", |keeper, _| {
        keeper.touched = false;
        keeper.set_lease(Duration::from_secs(3));
        keeper.look()
    }),
    ("a gate after all", |keeper, paper| keeper.stand(door(paper))),
];

fn told(input: &Input) -> String {
    match input {
        Input::GateSeen { whole: true, trouble: None } => "told: whole".into(),
        Input::GateSeen { whole: true, trouble: Some(trouble) } => format!("told: whole, but {trouble}"),
        Input::GateSeen { whole: false, trouble } => format!("told: NOT whole, {}", trouble.as_deref().unwrap_or("-")),
        other => panic!("not told by a gate: {other:?}"),
    }
}

/// Harm: with hundreds of addresses the heartbeat thread does little else, and heartbeats come late.
#[test]
fn each_address_costs_a_mark_of_its_own_at_every_tick() {
    let mut keeper: Keeper = Gatekeeper::new(Some(door(Paper::default())), Arc::new(PaperAddresses), now);
    let all: Vec<ResourceSpec> = (0..500).map(|number| address(&format!("ip{number}"))).collect();
    let ids: Vec<ResourceId> = all.iter().map(|spec| spec.id.clone()).collect();
    drop(keeper.guard(&all));
    keeper.touched = false;
    DONE.take();
    assert!(keeper.tick(&Arc::new(ids.iter().cloned().collect()), END).is_empty());
    assert_eq!(DONE.take(), ["mark 1400 ms"]);
    keeper.shut(&ids);
    assert_eq!(DONE.take(), ["shut", "withdraw"]);
}

/// R-LEASE-11. Harm: others count on the short lifetime as soon as they hear that there is no gate.
#[test]
fn gate_that_breaks_leaves_long_lifetimes_behind() {
    let mut keeper: Keeper = Gatekeeper::new(Some(door(Paper::default())), Arc::new(PaperAddresses), now);
    drop(keeper.guard(&[address(ADDRESS)]));
    DONE.take();
    keeper.renew(names(), Duration::from_secs(2), END);
    assert_eq!(DONE.take(), ["lifetime 30 s"]);
    keeper.gate = Some(door(KERNELS[2].1));
    keeper.set_touched();
    keeper.look();
    assert_eq!(DONE.take(), ["look", "look", "lifetime 2 s"]);
    keeper.renew(names(), Duration::from_secs(2), END);
    assert_eq!(DONE.take(), ["lifetime 2 s"]);
}

/// R-LEASE-11, R-LEASE-13. Harm: a director that hangs, and is a real server as well, keeps its address for half a minute,
/// because nothing but the lifetime ends it and others hear that a gate does.
#[test]
fn an_address_of_a_real_server_has_a_short_lifetime_and_no_gate() {
    let mut keeper: Keeper = Gatekeeper::new(Some(door(Paper::default())), Arc::new(PaperAddresses), now);
    ON_LO.set(true);
    let news = keeper.guard(&[address(ADDRESS)]);
    assert!(matches!(news[..], [Input::GateSeen { whole: false, trouble: Some(_) }]));
    assert_eq!(DONE.take(), ["hold 0 addresses"]);
    keeper.renew(names(), Duration::from_secs(2), END);
    assert_eq!(DONE.take(), ["lifetime 2 s"]);
    keeper.set_touched();
    keeper.gate = Some(door(KERNELS[1].1));
    let news = keeper.look();
    assert!(matches!(news[..], [Input::GateSeen { whole: false, .. }]), "a gate that is put back is none for it");
    DONE.take();
    ON_LO.set(false);
    assert!(matches!(keeper.guard(&[address(ADDRESS)])[..], [Input::GateSeen { whole: true, .. }]));
}

/// Harm: with `deadtime 60` on Linux 5.15, a restarted daemon mistakes its virtual IP for the node's own, and does not gate it.
#[test]
fn a_long_deadtime_keeps_the_lifetime_recognisable() {
    let mut keeper: Keeper = Gatekeeper::new(Some(door(Paper::default())), Arc::new(PaperAddresses), now);
    drop(keeper.guard(&[address(ADDRESS)]));
    DONE.take();
    keeper.renew(names(), Duration::from_secs(60), END);
    assert_eq!(DONE.take(), ["lifetime 600 s"]);
}

/// Harm: hundreds of addresses that nobody touches are gone through several times a second.
#[test]
fn lifetimes_that_last_are_not_looked_at() {
    let mut keeper: Keeper = Gatekeeper::new(Some(door(Paper::default())), Arc::new(PaperAddresses), now);
    drop(keeper.guard(&[address(ADDRESS)]));
    let (all, lifetime) = (names(), Duration::from_secs(2));
    DONE.take();
    LASTS.set(Duration::from_secs(16));
    keeper.renew(all.clone(), lifetime, END);
    assert_eq!(DONE.take(), ["lifetime 30 s"], "nobody has renewed these");
    keeper.renew(all.clone(), lifetime, END);
    assert!(DONE.take().is_empty());
    keeper.renew(all.clone(), lifetime * 2, END);
    assert_eq!(DONE.take(), ["lifetime 60 s"], "that is not enough any more");
    LASTS.set(Duration::from_secs(15));
    keeper.renew(all.clone(), lifetime, END);
    assert_eq!(DONE.take(), ["lifetime 30 s"], "half of it is over");
    LASTS.set(Duration::from_secs(16));
    drop(keeper.guard(&[address(ADDRESS)]));
    DONE.take();
    keeper.renew(all, lifetime, END);
    assert_eq!(DONE.take(), ["lifetime 30 s"], "the name may be that of another address");
}

/// R-TAKE-12. Harm: a service answers what it was asked, and that is dropped because its address is about to be stopped; or an
/// address that had to be silent answers again because it is stopped after that.
#[test]
fn an_address_that_is_stopped_in_order_has_its_last_answers_out() {
    let mut keeper: Keeper = Gatekeeper::new(Some(door(Paper::default())), Arc::new(PaperAddresses), now);
    let names = |ids: &[&str]| -> Names { Arc::new(ids.iter().map(|id| (*id).into()).collect()) };
    let stop = Output::StartOp(OpRequest {
        id: OpId(1),
        action: OpAction::Stop,
        resource: Arc::new(address(ADDRESS)),
        timeout: MARK,
        lifetime: None,
        not_after: None,
        options: Default::default(),
    });
    type Then<'a> = &'a dyn Fn(&mut Keeper);
    let cases: [(Then<'_>, bool); 4] = [
        (&|keeper| keeper.foresee(std::slice::from_ref(&stop)), true),
        (&|_| NOW.set(now() + LAST_ANSWERS), false),
        (
            &|keeper| {
                keeper.foresee(std::slice::from_ref(&stop));
                keeper.shut(&ids());
            },
            false,
        ),
        (
            &|keeper| {
                keeper.shut(&ids());
                keeper.foresee(std::slice::from_ref(&stop));
            },
            false,
        ),
    ];
    NOW.set(Timestamp(1_000_000_000));
    drop(keeper.guard(&[address(ADDRESS), address("stays")]));
    for (at, (then, answers)) in cases.into_iter().enumerate() {
        if at != 1 {
            keeper.tick(&names(&[ADDRESS, "stays"]), END);
        }
        then(&mut keeper);
        keeper.tick(&names(&["stays"]), END);
        assert_eq!(keeper.ticked.0.contains(&ids()[0]), answers, "case {at}");
    }
    DONE.take();
}

/// R-LEASE-8, R-LEASE-11, R-LEASE-13
#[test]
fn every_gate_and_every_order() {
    let mut cells = Cells::default();
    for (holder, with_gate, kernels) in HOLDERS {
        for (kernel, paper) in KERNELS.iter().take(kernels) {
            for (order, happens) in ORDERS {
                NOW.set(Timestamp(1_000_000_000));
                let mut keeper: Keeper = Gatekeeper::new(None, Arc::new(PaperAddresses), now);
                drop(keeper.guard(&[address(ADDRESS)]));
                if let Some(prepare) = with_gate {
                    keeper = Gatekeeper::new(Some(door(Paper::default())), Arc::new(PaperAddresses), now);
                    prepare(&mut keeper);
                    keeper.gate = Some(door(*paper));
                }
                DONE.take();
                let news = happens(&mut keeper, *paper);
                let mut parts = DONE.take();
                parts.extend(news.iter().map(told));
                let renewed = {
                    keeper.renew(names(), Duration::from_secs(2), END);
                    DONE.take()
                };
                let known = keeper.resources.contains_key(&ids()[0]);
                assert_eq!(!renewed.is_empty(), known, "a lifetime is that of an address that it knows");
                let outcome = if parts.is_empty() { "-".to_owned() } else { parts.join(", ") };
                cells.note(&format!("{holder}{kernel}"), order, outcome);
            }
        }
    }
    let head = "The holder of the gate (crates/runtime/src/gatekeeper): what it does at the kernel, and what it tells. A mark\n\
                stands for 1,400 ms at most; the right ends in 9 s where nothing else is said.";
    compare("gatekeeper.txt", head, &cells.print("-"));
}
