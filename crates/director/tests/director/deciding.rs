//! Which real servers get connections, whatever happens to them.

use crate::machine::Machine;
use hearth_director::balance::{Agent, Change, Check, Load, Service};
use hearth_director::{
    Director, Hosts, Input, Orders, Output, ROUND, Role, State, Table, Target, ldirectord, short, table,
};
use hearth_types::Timestamp;
use proptest::prelude::*;
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

/// Two virtual servers over the same three machines; one takes them out, one gives them weight 0.
const FILE: &str = "\
virtual=192.0.2.50:80
 real=192.0.2.11->192.0.2.13:80 gate 5
 fallback=127.0.0.1:80
 checktype=connect
virtual=192.0.2.50:81
 real=192.0.2.11->192.0.2.13:80 masq
 checktype=connect
 quiescent=yes
";

/// A director with its kernel, and real servers that answer or do not.
struct World {
    now: Timestamp,
    director: Director,
    kernel: Table,
    down: BTreeSet<IpAddr>,
    /// Those that do not even refuse, whose checks end by their timeouts: never here.
    silent: BTreeSet<IpAddr>,
    hosts: Hosts,
    told: Vec<&'static str>,
    checks: usize,
}

fn ip(last: u8) -> IpAddr {
    IpAddr::from([192, 0, 2, last])
}

fn servers(text: &str) -> Vec<hearth_director::balance::VirtualServer> {
    ldirectord::parse(text, &Machine).balancer.expect("a good file").servers
}

impl World {
    fn new(text: &str) -> World {
        let now = Timestamp(1_000_000_000_000);
        let director = Director::new(now, servers(text));
        let (kernel, down) = (Table::new(), BTreeSet::new());
        let (silent, mut hosts) = (BTreeSet::new(), Hosts::default());
        hosts.set((11..=13).map(|last| (ip(last), "eth0".into())));
        World { now, director, kernel, down, silent, hosts, told: Vec::new(), checks: 0 }
    }

    fn owner() -> World {
        let mut world = World::new(FILE);
        world.input(Input::TableSeen(Table::new()));
        world.input(Input::Role(Role::Own));
        world
    }

    fn input(&mut self, input: Input) {
        let mut out = Vec::new();
        self.director.handle(self.now, input, &mut out);
        let mut ended = Vec::new();
        for output in out {
            match output {
                Output::StartCheck(id, Check { ip, .. }) => {
                    self.checks += 1;
                    if self.silent.contains(&ip) {
                        continue;
                    }
                    ended.push((id, if self.down.contains(&ip) { Err("refused".into()) } else { Ok(()) }));
                }
                Output::Change(changes) => self.change(&changes),
                Output::Tell(event) => self.told.push(event.name),
                Output::Run(..) => {}
            }
        }
        for (id, verdict) in ended {
            self.input(Input::CheckEnded(id, verdict));
        }
    }

    /// At no step of a change may a virtual server be without anybody if it had and will have somebody.
    fn change(&mut self, changes: &[Change]) {
        let open = |table: &Table, service: &Service| {
            table.get(service).is_some_and(|(_, shares)| shares.values().any(|share| share.weight > 0))
        };
        let last = table::after(&self.kernel, changes);
        let served: Vec<Service> =
            self.kernel.keys().filter(|it| open(&self.kernel, it) && open(&last, it)).copied().collect();
        for change in changes {
            self.kernel = table::after(&self.kernel, std::slice::from_ref(change));
            for service in &served {
                assert!(open(&self.kernel, service), "nobody answers {service} after {change:?} of {changes:?}");
            }
        }
    }

    fn pass(&mut self, span: Duration) {
        let end = self.now + span;
        while let Some(due) = self.director.next_deadline().filter(|due| *due <= end) {
            self.now = self.now.max(due);
            self.input(Input::Deadline);
        }
        self.now = end;
    }

    /// Rounds of questions on the wire, answered by these.
    fn rounds(&mut self, count: u32, answering: &[u8]) {
        for _ in 0..count {
            self.pass(ROUND);
            for input in self.hosts.asked(self.now, &[ip(11), ip(12), ip(13)]) {
                self.input(input);
            }
            answering.iter().for_each(|last| self.hosts.answered(ip(*last)));
        }
    }

    /// Real servers of the virtual server at that port, with their weights.
    fn weights(&self, port: u16) -> Vec<(u8, u32)> {
        let found = self.kernel.iter().find(|(service, _)| service.port() == port);
        let last = |ip: IpAddr| ip.to_string().rsplit('.').next().and_then(|last| last.parse().ok()).unwrap_or(0);
        found.map_or(Vec::new(), |(_, (_, shares))| {
            shares.iter().map(|(address, share)| (last(address.ip()), share.weight)).collect()
        })
    }
}

#[test]
fn a_server_that_fails_leaves_within_a_second_and_a_half_and_comes_back() {
    let mut world = World::owner();
    assert_eq!(world.weights(80), [(11, 5), (12, 5), (13, 5)]);
    world.pass(Duration::from_secs(5));
    world.down.insert(ip(12));
    world.pass(Duration::from_millis(1300));
    assert_eq!(world.weights(80), [(11, 5), (13, 5)]);
    assert_eq!(world.weights(81), [(11, 1), (12, 0), (13, 1)], "quiescent: it keeps its place");
    world.down.clear();
    world.pass(Duration::from_millis(1300));
    assert_eq!(world.weights(80), [(11, 5), (12, 5), (13, 5)]);
    assert_eq!(world.told, ["real-server-down", "real-server-up"]);
}

#[test]
fn a_silent_host_leaves_within_a_second_and_comes_back_by_its_checks() {
    let mut world = World::owner();
    world.rounds(5, &[11, 12, 13]);
    world.silent.insert(ip(12));
    world.rounds(3, &[11, 13]);
    assert_eq!(world.weights(80), [(11, 5), (12, 5), (13, 5)], "two missed questions may be an accident");
    world.rounds(1, &[11, 13]);
    assert_eq!((world.weights(80), world.weights(81)), (vec![(11, 5), (13, 5)], vec![(11, 1), (12, 0), (13, 1)]));
    let (_, _, reason) = world.director.state(world.now, &world.director.servers()[0].servers[1]);
    assert_eq!(reason, "its host does not answer (ARP)");
    world.silent.clear();
    // The file is read again, which also ends the checks that hang.
    world.input(Input::Reconfigured(servers(&FILE.replace("connect", "connect\n checktimeout=4"))));
    world.rounds(10, &[11, 12, 13]);
    assert_eq!(world.weights(80), [(11, 5), (12, 5), (13, 5)]);
    assert_eq!(world.told, ["real-server-down", "real-server-up"]);
}

/// Harm: a real server that works goes out, and its connections end, because this machine or the wire lost questions.
#[test]
fn nobody_is_accused_of_what_this_machine_did_not_hear() {
    let all = [(11, 5), (12, 5), (13, 5)];
    let begun = |answering: &[u8]| {
        let mut world = World::owner();
        world.rounds(5, answering);
        world.silent.insert(ip(12));
        world
    };
    let mut never = begun(&[11, 13]);
    never.rounds(20, &[11, 13]);
    assert_eq!(never.weights(80), all, "one that never answers such questions");

    let mut deaf = begun(&[11, 12, 13]);
    deaf.rounds(20, &[]);
    assert_eq!(deaf.weights(80), all, "nobody is heard");

    let mut paused = begun(&[11, 12, 13]);
    for _ in 0..20 {
        paused.rounds(2, &[11, 13]);
        paused.pass(ROUND * 5);
    }
    assert_eq!(paused.weights(80), all, "this machine stood still again and again");

    let mut proxied = begun(&[11, 12, 13]);
    proxied.rounds(1, &[11, 12, 13]);
    proxied.hosts.was_another(ip(12));
    proxied.rounds(20, &[11, 13]);
    assert_eq!(proxied.weights(80), all, "a router had answered for it");

    let mut mute = begun(&[11, 12, 13]);
    mute.silent.clear();
    mute.rounds(20, &[11, 13]);
    assert_eq!((mute.weights(80), mute.told.len()), (all.to_vec(), 0), "its service answers");
}

#[test]
fn virtual_servers_share_checks() {
    let mut world = World::owner();
    let before = world.checks;
    assert_eq!(before, 3);
    world.pass(Duration::from_secs(10));
    assert_eq!(world.checks - before, 30, "each machine once a second");
}

#[test]
fn the_fallback_answers_only_while_nobody_else_can() {
    let mut world = World::owner();
    world.down.extend([ip(11), ip(12), ip(13)]);
    world.pass(Duration::from_secs(2));
    assert_eq!(world.weights(80), [(1, 1)]);
    assert_eq!(world.weights(81), [(11, 0), (12, 0), (13, 0)]);
    assert!(world.told.contains(&"virtual-server-lost"));
    world.down.remove(&ip(13));
    world.pass(Duration::from_secs(2));
    assert_eq!(world.weights(80), [(13, 5)]);
    assert_eq!(world.told.iter().filter(|name| **name == "virtual-server-back").count(), 2);
}

#[test]
fn who_goes_and_comes_stays_out_longer_each_time_unless_it_is_needed() {
    let mut world = World::owner();
    let mut longest = Duration::ZERO;
    for _ in 0..8 {
        world.down.insert(ip(11));
        world.pass(Duration::from_secs(2));
        world.down.remove(&ip(11));
        let from = world.now;
        while world.weights(80).len() < 3 {
            world.pass(Duration::from_millis(500));
            assert!(world.now.since(from) < Duration::from_secs(400), "it never comes back");
        }
        longest = longest.max(world.now.since(from));
    }
    assert!(longest > Duration::from_secs(30), "{longest:?}");
    world.down.insert(ip(11));
    world.pass(Duration::from_secs(2));
    world.down = [ip(12), ip(13)].into();
    world.pass(Duration::from_secs(3));
    assert_eq!(world.weights(80), [(11, 5)], "the only one left serves");
}

#[test]
fn a_watcher_touches_nothing_and_knows_all_when_it_is_needed() {
    let mut world = World::new(FILE);
    world.down.insert(ip(12));
    world.input(Input::TableSeen(Table::new()));
    world.pass(Duration::from_secs(3));
    assert!(world.kernel.is_empty() && world.director.knows_all());
    world.input(Input::Role(Role::Own));
    assert_eq!(world.weights(80), [(11, 5), (13, 5)]);
    world.input(Input::Role(Role::Watch));
    assert!(world.kernel.is_empty());
}

/// Harm: each restart or reload lets a server in that is known to fail.
#[test]
fn who_was_out_stays_out_over_a_restart_and_a_reload() {
    let mut world = World::owner();
    world.down.insert(ip(12));
    world.pass(Duration::from_secs(2));
    let (left, down) = (world.kernel.clone(), world.down.clone());
    world.input(Input::Reconfigured(servers(&FILE.replace("gate 5", "gate 7\n checktimeout=4"))));
    assert_eq!(world.weights(80), [(11, 7), (13, 7)]);

    let mut next = World::new(FILE);
    (next.kernel, next.now) = (left.clone(), world.now);
    let mut out = Vec::new();
    next.director.handle(next.now, Input::TableSeen(left.clone()), &mut out);
    next.director.handle(next.now, Input::Role(Role::Own), &mut out);
    assert!(!out.iter().any(|output| matches!(output, Output::Change(_))), "{out:?}");
    assert_eq!(next.director.state(next.now, &next.director.servers()[0].servers[1]).0, State::Doubted);
    assert_eq!(down.len(), 1);
}

#[test]
fn who_is_drained_keeps_its_connections() {
    let mut world = World::owner();
    world.input(Input::Ordered(Orders::from([(Target { ip: ip(11), port: None }, 0)])));
    assert_eq!(world.weights(80), [(11, 0), (12, 5), (13, 5)]);
    world.input(Input::Ordered(Orders::from([(Target { ip: ip(11), port: Some(80) }, 9)])));
    assert_eq!(world.weights(80), [(11, 9), (12, 5), (13, 5)]);
    world.input(Input::Ordered(Orders::new()));
    assert_eq!(world.weights(80), [(11, 5), (12, 5), (13, 5)]);
}

/// Harm: a machine that says it is busy gets as much as the others; one whose agent is gone gets nothing any more.
#[test]
fn a_weight_follows_what_the_agent_says() {
    let text = "serve 192.0.2.50:80 fullnat 192.0.2.11 192.0.2.12*2 check connect agent 8081";
    let mut world = World::new(FILE);
    world.input(Input::TableSeen(Table::new()));
    world.input(Input::Reconfigured(short::parse(text, &Machine).balancer.expect("a good file").servers));
    world.input(Input::Role(Role::Own));
    assert_eq!(world.weights(80), [(11, 100), (12, 200)]);
    let agent = Agent::Port(8081);
    let address = |last| (ip(last), 80).into();
    world.input(Input::Loaded(address(12), agent.clone(), Some(Load::Percent(25))));
    world.input(Input::Loaded(address(11), agent.clone(), Some(Load::Percent(0))));
    assert_eq!(world.weights(80), [(11, 0), (12, 50)]);
    world.input(Input::Ordered(Orders::from([(Target { ip: ip(12), port: None }, 7)])));
    assert_eq!(world.weights(80), [(11, 0), (12, 7)], "a person's word counts more");
    world.input(Input::Ordered(Orders::new()));
    world.input(Input::Loaded(address(11), agent.clone(), None));
    world.input(Input::Loaded(address(12), agent, None));
    assert_eq!(world.weights(80), [(11, 100), (12, 200)]);
    let kernel = world.kernel.clone();
    world.told.clear();
    world.input(Input::TableSeen(kernel));
    assert!(world.told.is_empty(), "the kernel knows no FULLNAT, and nobody changed anything");
}

#[test]
fn a_reload_takes_out_what_is_gone_and_leaves_the_rest_alone() {
    let mut world = World::owner();
    let first = FILE.split("virtual=192.0.2.50:81").next().expect("a part").to_owned();
    world.input(Input::Reconfigured(servers(&first)));
    assert_eq!(world.kernel.keys().map(Service::port).collect::<Vec<_>>(), [80]);
}

#[derive(Clone, Debug)]
enum Step {
    Fails(u8),
    Works(u8),
    Passes(u64),
    Role(bool),
    Drains(u8),
    Frees,
    /// Somebody else empties the kernel's table, or puts something into it.
    Flushed,
    Foreign,
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        (11..=13u8).prop_map(Step::Fails),
        (11..=13u8).prop_map(Step::Works),
        (10..20_000u64).prop_map(Step::Passes),
        any::<bool>().prop_map(Step::Role),
        (11..=13u8).prop_map(Step::Drains),
        Just(Step::Frees),
        Just(Step::Flushed),
        Just(Step::Foreign),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    /// Whatever happens: who works serves in the end, who fails does not, and what is foreign stays.
    #[test]
    fn the_table_comes_right(steps in prop::collection::vec(step(), 1..24)) {
        let mut world = World::owner();
        let foreign = servers("virtual=198.51.100.1:80\n real=198.51.100.2:80 gate");
        let mut others = Table::new();
        for step in steps {
            match step {
                Step::Fails(last) => { world.down.insert(ip(last)); }
                Step::Works(last) => { world.down.remove(&ip(last)); }
                Step::Passes(ms) => world.pass(Duration::from_millis(ms)),
                Step::Role(owns) => world.input(Input::Role(if owns { Role::Own } else { Role::Watch })),
                Step::Drains(last) => {
                    world.input(Input::Ordered(Orders::from([(Target { ip: ip(last), port: None }, 0)])));
                }
                Step::Frees => world.input(Input::Ordered(Orders::new())),
                Step::Flushed => { world.kernel.clear(); others.clear(); }
                Step::Foreign => {
                    let entry = (foreign[0].service, ((&foreign[0]).into(), Default::default()));
                    others.extend([entry.clone()]);
                    world.kernel.extend([entry]);
                }
            }
            let seen = world.kernel.clone();
            world.input(Input::TableSeen(seen));
        }
        world.input(Input::Ordered(Orders::new()));
        world.input(Input::Role(Role::Own));
        world.pass(Duration::from_secs(700));
        let wanted: Vec<(u8, u32)> = (11..=13).filter(|last| !world.down.contains(&ip(*last))).map(|last| (last, 5)).collect();
        let wanted = if wanted.is_empty() { vec![(1, 1)] } else { wanted };
        prop_assert_eq!(world.weights(80), wanted);
        prop_assert!(others.iter().all(|(service, entry)| world.kernel.get(service) == Some(entry)));
    }
}
