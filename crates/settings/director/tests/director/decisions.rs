//! Tests which real servers receive connections through failures, reloads and operator commands.

use crate::environment::FakeEnvironment;
use hearth_director::balance::{LoadAgent, ReportedLoad, ServerCheck, Service, TableChange};
use hearth_director::{
    Director, DirectorRole, HealthState, HostMonitor, Input, MAX_CONCURRENT_CHECKS, Output, PROBE_INTERVAL,
    RealServerSelector, Table, WeightOverrides, ldirectord, short, table,
};
use hearth_types::Timestamp;
use proptest::prelude::*;
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

/// Two virtual servers with the same three real servers. The first removes failed servers, and the second gives them
/// weight 0.
const SAMPLE_CONFIG: &str = "\
virtual=192.0.2.50:80
 real=192.0.2.11->192.0.2.13:80 gate 5
 fallback=127.0.0.1:80
 checktype=connect
virtual=192.0.2.50:81
 real=192.0.2.11->192.0.2.13:80 masq
 checktype=connect
 quiescent=yes
";

/// A director with a simulated kernel table and simulated real servers.
struct TestDirector {
    now: Timestamp,
    director: Director,
    kernel: Table,
    down: BTreeSet<IpAddr>,
    /// The hosts that do not even refuse connections. Their checks would time out, and never finish in these tests.
    silent: BTreeSet<IpAddr>,
    hosts: HostMonitor,
    events: Vec<&'static str>,
    started_checks: usize,
}

fn ip(last: u8) -> IpAddr {
    IpAddr::from([192, 0, 2, last])
}

fn parse_servers(text: &str) -> Vec<hearth_director::balance::VirtualServer> {
    ldirectord::parse(text, &FakeEnvironment).balancer.expect("a valid file").servers
}

impl TestDirector {
    fn new(text: &str) -> TestDirector {
        let now = Timestamp(1_000_000_000_000);
        let director = Director::new(now, parse_servers(text));
        let (kernel, down) = (Table::new(), BTreeSet::new());
        let (silent, mut hosts) = (BTreeSet::new(), HostMonitor::default());
        hosts.set_hosts((11..=13).map(|last| (ip(last), "eth0".into())));
        TestDirector { now, director, kernel, down, silent, hosts, events: Vec::new(), started_checks: 0 }
    }

    fn active() -> TestDirector {
        let mut harness = TestDirector::new(SAMPLE_CONFIG);
        harness.handle(Input::TableRead(Table::new()));
        harness.handle(Input::Role(DirectorRole::Active));
        harness
    }

    fn handle(&mut self, event: Input) {
        let mut out = Vec::new();
        self.director.handle(self.now, event, &mut out);
        let mut results = Vec::new();
        for output in out {
            match output {
                Output::StartCheck(id, ServerCheck { ip, .. }) => {
                    self.started_checks += 1;
                    if self.silent.contains(&ip) {
                        continue;
                    }
                    results.push((id, if self.down.contains(&ip) { Err("refused".into()) } else { Ok(()) }));
                }
                Output::Change(changes) => self.apply_changes(&changes),
                Output::Event(event) => self.events.push(event.name),
                Output::RunCommand(..) => {}
            }
        }
        for (id, result) in results {
            self.handle(Input::CheckFinished(id, result));
        }
    }

    /// Applies changes one by one, and asserts that a virtual server with a usable server before and after them has one
    /// at every step.
    fn apply_changes(&mut self, changes: &[TableChange]) {
        let has_server = |table: &Table, service: &Service| {
            table
                .get(service)
                .is_some_and(|(_, destinations)| destinations.values().any(|destination| destination.weight > 0))
        };
        let final_table = table::apply_changes(&self.kernel, changes);
        let served: Vec<Service> = self
            .kernel
            .keys()
            .filter(|service| has_server(&self.kernel, service) && has_server(&final_table, service))
            .copied()
            .collect();
        for change in changes {
            self.kernel = table::apply_changes(&self.kernel, std::slice::from_ref(change));
            for service in &served {
                assert!(has_server(&self.kernel, service), "{service} has no server after {change:?} of {changes:?}");
            }
        }
    }

    fn advance(&mut self, duration: Duration) {
        let end = self.now + duration;
        while let Some(due) = self.director.next_deadline().filter(|due| *due <= end) {
            self.now = self.now.max(due);
            self.handle(Input::Deadline);
        }
        self.now = end;
    }

    /// Runs `count` rounds of ARP probes, to which the hosts with the given last octets respond.
    fn run_probe_rounds(&mut self, count: u32, responding: &[u8]) {
        for _ in 0..count {
            self.advance(PROBE_INTERVAL);
            for input in self.hosts.on_probes_sent(self.now, &[ip(11), ip(12), ip(13)]) {
                self.handle(input);
            }
            responding.iter().for_each(|last| self.hosts.on_response(ip(*last)));
        }
    }

    /// Returns the last octet and the weight of each real server of the virtual server on `port`.
    fn weights(&self, port: u16) -> Vec<(u8, u32)> {
        let found = self.kernel.iter().find(|(service, _)| service.port() == port);
        let last = |ip: IpAddr| ip.to_string().rsplit('.').next().and_then(|last| last.parse().ok()).unwrap_or(0);
        found.map_or(Vec::new(), |(_, (_, destinations))| {
            destinations.iter().map(|(address, destination)| (last(address.ip()), destination.weight)).collect()
        })
    }
}

#[test]
fn failed_server_is_removed_within_1500_ms_and_returns() {
    let mut harness = TestDirector::active();
    assert_eq!(harness.weights(80), [(11, 5), (12, 5), (13, 5)]);
    harness.advance(Duration::from_secs(5));
    harness.down.insert(ip(12));
    harness.advance(Duration::from_millis(1300));
    assert_eq!(harness.weights(80), [(11, 5), (13, 5)]);
    assert_eq!(harness.weights(81), [(11, 1), (12, 0), (13, 1)], "quiescent: the server stays in the table");
    harness.down.clear();
    harness.advance(Duration::from_millis(1300));
    assert_eq!(harness.weights(80), [(11, 5), (12, 5), (13, 5)]);
    assert_eq!(harness.events, ["real-server-down", "real-server-up"]);
}

#[test]
fn silent_host_is_removed_within_a_second_and_returns_after_its_checks_pass() {
    let mut harness = TestDirector::active();
    harness.run_probe_rounds(5, &[11, 12, 13]);
    harness.silent.insert(ip(12));
    harness.run_probe_rounds(3, &[11, 13]);
    assert_eq!(harness.weights(80), [(11, 5), (12, 5), (13, 5)], "two missed probes are not conclusive");
    harness.run_probe_rounds(1, &[11, 13]);
    assert_eq!((harness.weights(80), harness.weights(81)), (vec![(11, 5), (13, 5)], vec![(11, 1), (12, 0), (13, 1)]));
    let (_, _, reason) = harness.director.server_state(harness.now, &harness.director.servers()[0].servers[1]);
    assert_eq!(reason, "its host does not answer (ARP)");
    harness.silent.clear();
    // A reload with a changed check also abandons the checks that are hanging.
    harness.handle(Input::Reconfigured(parse_servers(&SAMPLE_CONFIG.replace("connect", "connect\n checktimeout=4"))));
    harness.run_probe_rounds(10, &[11, 12, 13]);
    assert_eq!(harness.weights(80), [(11, 5), (12, 5), (13, 5)]);
    assert_eq!(harness.events, ["real-server-down", "real-server-up"]);
}

/// Harm: a healthy real server is removed and loses its connections, because the director or the network lost probes.
#[test]
fn probes_lost_by_the_director_do_not_remove_a_server() {
    let all = [(11, 5), (12, 5), (13, 5)];
    let prepare = |responding: &[u8]| {
        let mut harness = TestDirector::active();
        harness.run_probe_rounds(5, responding);
        harness.silent.insert(ip(12));
        harness
    };
    let mut never_responding = prepare(&[11, 13]);
    never_responding.run_probe_rounds(20, &[11, 13]);
    assert_eq!(never_responding.weights(80), all, "a host that never responds to probes");

    let mut isolated = prepare(&[11, 12, 13]);
    isolated.run_probe_rounds(20, &[]);
    assert_eq!(isolated.weights(80), all, "no host responds");

    let mut paused = prepare(&[11, 12, 13]);
    for _ in 0..20 {
        paused.run_probe_rounds(2, &[11, 13]);
        paused.advance(PROBE_INTERVAL * 5);
    }
    assert_eq!(paused.weights(80), all, "the director stalled repeatedly");

    let mut proxied = prepare(&[11, 12, 13]);
    proxied.run_probe_rounds(1, &[11, 12, 13]);
    proxied.hosts.on_proxy_response(ip(12));
    proxied.run_probe_rounds(20, &[11, 13]);
    assert_eq!(proxied.weights(80), all, "a router had responded as a proxy");

    let mut ignores_probes = prepare(&[11, 12, 13]);
    ignores_probes.silent.clear();
    ignores_probes.run_probe_rounds(20, &[11, 13]);
    assert_eq!(
        (ignores_probes.weights(80), ignores_probes.events.len()),
        (all.to_vec(), 0),
        "the service still passes its check"
    );
}

#[test]
fn virtual_servers_share_checks() {
    let mut harness = TestDirector::active();
    let before = harness.started_checks;
    assert_eq!(before, 3);
    harness.advance(Duration::from_secs(10));
    assert_eq!(harness.started_checks - before, 30, "each real server is checked once per second");
}

#[test]
fn fallback_is_used_only_while_no_real_server_is_usable() {
    let mut harness = TestDirector::active();
    harness.down.extend([ip(11), ip(12), ip(13)]);
    harness.advance(Duration::from_secs(2));
    assert_eq!(harness.weights(80), [(1, 1)]);
    assert_eq!(harness.weights(81), [(11, 0), (12, 0), (13, 0)]);
    assert!(harness.events.contains(&"virtual-server-lost"));
    harness.down.remove(&ip(13));
    harness.advance(Duration::from_secs(2));
    assert_eq!(harness.weights(80), [(13, 5)]);
    assert_eq!(harness.events.iter().filter(|name| **name == "virtual-server-back").count(), 2);
}

#[test]
fn flapping_server_is_held_down_longer_each_time_unless_it_is_the_last() {
    let mut harness = TestDirector::active();
    let mut longest = Duration::ZERO;
    for _ in 0..8 {
        harness.down.insert(ip(11));
        harness.advance(Duration::from_secs(2));
        harness.down.remove(&ip(11));
        let from = harness.now;
        while harness.weights(80).len() < 3 {
            harness.advance(Duration::from_millis(500));
            assert!(harness.now.since(from) < Duration::from_secs(400), "the server never returns to service");
        }
        longest = longest.max(harness.now.since(from));
    }
    assert!(longest > Duration::from_secs(30), "{longest:?}");
    harness.down.insert(ip(11));
    harness.advance(Duration::from_secs(2));
    harness.down = [ip(12), ip(13)].into();
    harness.advance(Duration::from_secs(3));
    assert_eq!(harness.weights(80), [(11, 5)], "the last remaining server is used");
}

#[test]
fn standby_changes_nothing_and_has_check_results_at_takeover() {
    let mut harness = TestDirector::new(SAMPLE_CONFIG);
    harness.down.insert(ip(12));
    harness.handle(Input::TableRead(Table::new()));
    harness.advance(Duration::from_secs(3));
    assert!(harness.kernel.is_empty() && harness.director.has_checked_all());
    harness.handle(Input::Role(DirectorRole::Active));
    assert_eq!(harness.weights(80), [(11, 5), (13, 5)]);
    harness.handle(Input::Role(DirectorRole::Standby));
    assert!(harness.kernel.is_empty());
}

/// Harm: each restart or reload returns a server to service that is known to be failing.
#[test]
fn failed_server_stays_out_across_a_restart_and_a_reload() {
    let mut harness = TestDirector::active();
    harness.down.insert(ip(12));
    harness.advance(Duration::from_secs(2));
    let (kernel_table, down) = (harness.kernel.clone(), harness.down.clone());
    harness.handle(Input::Reconfigured(parse_servers(&SAMPLE_CONFIG.replace("gate 5", "gate 7\n checktimeout=4"))));
    assert_eq!(harness.weights(80), [(11, 7), (13, 7)]);

    let mut restarted = TestDirector::new(SAMPLE_CONFIG);
    (restarted.kernel, restarted.now) = (kernel_table.clone(), harness.now);
    let mut out = Vec::new();
    restarted.director.handle(restarted.now, Input::TableRead(kernel_table.clone()), &mut out);
    restarted.director.handle(restarted.now, Input::Role(DirectorRole::Active), &mut out);
    assert!(!out.iter().any(|output| matches!(output, Output::Change(_))), "{out:?}");
    assert_eq!(
        restarted.director.server_state(restarted.now, &restarted.director.servers()[0].servers[1]).0,
        HealthState::PresumedDown
    );

    restarted.down = down;
    for output in out {
        if let Output::StartCheck(id, check) = output {
            let result = if restarted.down.contains(&check.ip) { Err("refused".into()) } else { Ok(()) };
            restarted.handle(Input::CheckFinished(id, result));
        }
    }
    restarted.advance(Duration::from_secs(5));
    assert_eq!(restarted.weights(80), [(11, 5), (13, 5)]);
}

/// Harm: a healthy server stays out of service while the checks of other servers are timing out.
#[test]
fn hold_down_expires_while_no_further_check_can_start() {
    let mut harness = TestDirector::active();
    let state = |harness: &TestDirector| {
        harness.director.server_state(harness.now, &harness.director.servers()[0].servers[0]).0
    };
    for _ in 0..8 {
        harness.down.insert(ip(11));
        harness.advance(Duration::from_secs(2));
        harness.down.clear();
        harness.advance(Duration::from_secs(3));
    }
    assert_eq!(state(&harness), HealthState::HeldDown);

    let hanging_server = |index| {
        let port = 1000 + index;
        format!("virtual=192.0.2.50:{port}\n real=192.0.2.99:{port} gate\n checktype=connect\n")
    };
    let hanging: String = (0..MAX_CONCURRENT_CHECKS).map(hanging_server).collect();
    harness.silent.insert(ip(99));
    harness.handle(Input::Reconfigured(parse_servers(&format!("{SAMPLE_CONFIG}{hanging}"))));
    harness.advance(Duration::from_secs(400));
    assert_eq!(state(&harness), HealthState::Up);
}

#[test]
fn drained_server_keeps_its_connections() {
    let mut harness = TestDirector::active();
    harness
        .handle(Input::OverridesChanged(WeightOverrides::from([(RealServerSelector { ip: ip(11), port: None }, 0)])));
    assert_eq!(harness.weights(80), [(11, 0), (12, 5), (13, 5)]);
    harness.handle(Input::OverridesChanged(WeightOverrides::from([(
        RealServerSelector { ip: ip(11), port: Some(80) },
        9,
    )])));
    assert_eq!(harness.weights(80), [(11, 9), (12, 5), (13, 5)]);
    harness.handle(Input::OverridesChanged(WeightOverrides::new()));
    assert_eq!(harness.weights(80), [(11, 5), (12, 5), (13, 5)]);
}

/// Harm: a server that reports a high load receives as much traffic as the others, or one whose agent has died receives
/// none.
#[test]
fn weight_follows_the_load_report() {
    let text = "serve 192.0.2.50:80 fullnat 192.0.2.11 192.0.2.12*2 check connect agent 8081";
    let mut harness = TestDirector::new(SAMPLE_CONFIG);
    harness.handle(Input::TableRead(Table::new()));
    harness.handle(Input::Reconfigured(short::parse(text, &FakeEnvironment).balancer.expect("a valid file").servers));
    harness.handle(Input::Role(DirectorRole::Active));
    assert_eq!(harness.weights(80), [(11, 100), (12, 200)]);
    let agent = LoadAgent::Port(8081);
    let address = |last| (ip(last), 80).into();
    harness.handle(Input::LoadReported(address(12), agent.clone(), Some(ReportedLoad::Percent(25))));
    harness.handle(Input::LoadReported(address(11), agent.clone(), Some(ReportedLoad::Percent(0))));
    assert_eq!(harness.weights(80), [(11, 0), (12, 50)]);
    harness
        .handle(Input::OverridesChanged(WeightOverrides::from([(RealServerSelector { ip: ip(12), port: None }, 7)])));
    assert_eq!(harness.weights(80), [(11, 0), (12, 7)], "an operator's override takes precedence");
    harness.handle(Input::OverridesChanged(WeightOverrides::new()));
    harness.handle(Input::LoadReported(address(11), agent.clone(), None));
    harness.handle(Input::LoadReported(address(12), agent, None));
    assert_eq!(harness.weights(80), [(11, 100), (12, 200)]);
    let kernel = harness.kernel.clone();
    harness.events.clear();
    harness.handle(Input::TableRead(kernel));
    assert!(harness.events.is_empty(), "full NAT stored as NAT is not reported as a change by another program");
}

#[test]
fn reload_removes_only_deleted_virtual_servers() {
    let mut harness = TestDirector::active();
    let first = SAMPLE_CONFIG.split("virtual=192.0.2.50:81").next().expect("a part").to_owned();
    harness.handle(Input::Reconfigured(parse_servers(&first)));
    assert_eq!(harness.kernel.keys().map(Service::port).collect::<Vec<_>>(), [80]);
}

#[derive(Clone, Debug)]
enum ScenarioStep {
    Fails(u8),
    Recovers(u8),
    TimePasses(u64),
    Role(bool),
    Drains(u8),
    ClearOverrides,
    /// Another program empties the kernel's table.
    Flushed,
    /// Another program adds an entry to the kernel's table.
    OtherProgramAdds,
}

fn step() -> impl Strategy<Value = ScenarioStep> {
    prop_oneof![
        (11..=13u8).prop_map(ScenarioStep::Fails),
        (11..=13u8).prop_map(ScenarioStep::Recovers),
        (10..20_000u64).prop_map(ScenarioStep::TimePasses),
        any::<bool>().prop_map(ScenarioStep::Role),
        (11..=13u8).prop_map(ScenarioStep::Drains),
        Just(ScenarioStep::ClearOverrides),
        Just(ScenarioStep::Flushed),
        Just(ScenarioStep::OtherProgramAdds),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    /// After any sequence of steps, exactly the healthy servers end up in service, and the entries of other programs
    /// are preserved.
    #[test]
    fn table_converges_to_the_healthy_servers(steps in prop::collection::vec(step(), 1..24)) {
        let mut harness = TestDirector::active();
        let unrelated = parse_servers("virtual=198.51.100.1:80\n real=198.51.100.2:80 gate");
        let mut others = Table::new();
        for step in steps {
            match step {
                ScenarioStep::Fails(last) => { harness.down.insert(ip(last)); }
                ScenarioStep::Recovers(last) => { harness.down.remove(&ip(last)); }
                ScenarioStep::TimePasses(ms) => harness.advance(Duration::from_millis(ms)),
                ScenarioStep::Role(owns) => harness.handle(Input::Role(if owns { DirectorRole::Active } else { DirectorRole::Standby })),
                ScenarioStep::Drains(last) => {
                    let drained = WeightOverrides::from([(RealServerSelector { ip: ip(last), port: None }, 0)]);
                    harness.handle(Input::OverridesChanged(drained));
                }
                ScenarioStep::ClearOverrides => harness.handle(Input::OverridesChanged(WeightOverrides::new())),
                ScenarioStep::Flushed => { harness.kernel.clear(); others.clear(); }
                ScenarioStep::OtherProgramAdds => {
                    let entry = (unrelated[0].service, ((&unrelated[0]).into(), Default::default()));
                    others.extend([entry.clone()]);
                    harness.kernel.extend([entry]);
                }
            }
            let seen = harness.kernel.clone();
            harness.handle(Input::TableRead(seen));
        }
        harness.handle(Input::OverridesChanged(WeightOverrides::new()));
        harness.handle(Input::Role(DirectorRole::Active));
        harness.advance(Duration::from_secs(700));
        let expected: Vec<(u8, u32)> = (11..=13).filter(|last| !harness.down.contains(&ip(*last))).map(|last| (last, 5)).collect();
        let expected = if expected.is_empty() { vec![(1, 1)] } else { expected };
        prop_assert_eq!(harness.weights(80), expected);
        prop_assert!(others.iter().all(|(service, entry)| harness.kernel.get(service) == Some(entry)));
    }
}
