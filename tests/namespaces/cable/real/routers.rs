//! Tests the manual's recipes for BIRD and FRR, with two nodes in different networks and a router between them and the
//! client.

use crate::figures::record_limit_check;
use crate::slots::TestSlot;
use crate::testbed::{DEADTIME, ECHO_PORT, TIMEOUT, host_disk_root, ms, programs};
use hearth_lab::{Client, Cluster, ConfigFiles, Namespaces, millis, now, wait_until};
use hearth_types::address::LIFETIME_RENEWAL_INTERVAL;
use nix::sys::signal::Signal;
use std::net::Ipv4Addr;
use std::time::Duration;

const MANUAL: &str = include_str!("../../../../docs/how-to/addresses.md");
const ADDRESS: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 53);
/// The name of each node, and the prefix of its network.
const NODES: [(&str, &str); 2] = [("a", "10.1.1."), ("b", "10.1.2.")];
/// The BIRD configuration of the router. It prefers `a`, so it keeps using a stale route from `a` for as long as one
/// exists.
const ROUTER_CONFIG: &str = "router id 10.77.0.1;
    protocol device { }
    protocol kernel { ipv4 { export all; }; }
    protocol bfd { interface \"eth0\" { interval 200 ms; multiplier 3; }; }
    template bgp node { local as 65000; bfd yes; connect delay time 1; error wait time 1, 2; ipv4 { import all; export none; }; }
    protocol bgp a from node { neighbor 10.1.1.2 as 65001; default bgp_local_pref 200; }
    protocol bgp b from node { neighbor 10.1.2.2 as 65001; }";
const START_BIRD: &str = "bird -c /mnt/routing.conf -s /run/bird.ctl";
/// FRR writes to /var/tmp. Only its daemons get a private one, because the programs under test may be below that directory.
const START_FRR: &str = "install -d -o frr -g frr /run/frr && unshare --mount sh -c 'mount -t tmpfs tmpfs /var/tmp &&
    for daemon in zebra bfdd bgpd; do /usr/lib/frr/$daemon -d -f /dev/null -P 0 >/dev/null 2>&1 || exit; done' &&
    vtysh -f /mnt/routing.conf";

fn run_shell(host: &Namespaces, script: &str) -> String {
    host.run(&["sh", "-c", script]).unwrap()
}

/// Returns the manual's code block that starts with this comment.
fn manual_code_block(comment: &str) -> String {
    let lines = MANUAL.lines().skip_while(|line| line.trim() != comment).take_while(|line| line.starts_with("    "));
    let text: String = lines.map(|line| format!("{}\n", &line[4..])).collect();
    assert!(!text.is_empty(), "the manual has no block `{comment}`");
    text
}

struct RoutedSite {
    client: Client,
    cluster: Cluster,
    _slot: TestSlot,
}

impl RoutedSite {
    fn new(line: &str, comment: &str, start: &str) -> RoutedSite {
        let slot = TestSlot::acquire();
        let mut files = ConfigFiles { haresources: format!("{line}\n"), nets: Vec::new(), ..ConfigFiles::default() };
        files.ha_cf.push_str("ucast eth0 10.1.1.2\nucast eth0 10.1.2.2\nauto_failback on\n");
        let cluster = Cluster::new(&programs(), &host_disk_root(), &["a", "b"], &files).unwrap();

        let lab = &cluster.lab;
        let addresses = "ip addr add 10.1.1.1/24 dev eth0 && ip addr add 10.1.2.1/24 dev eth0";
        let forwarding = "cd /proc/sys/net/ipv4 && echo 1 >ip_forward && echo 0 | tee conf/*/send_redirects";
        run_shell(lab.ping_target(), &format!("{addresses} && {forwarding}"));
        run_shell(
            lab.ping_target(),
            &format!("echo '{ROUTER_CONFIG}' >/run/bird.conf && bird -c /run/bird.conf -s /run/bird.ctl"),
        );
        run_shell(lab.client(), "ip route add default via 10.77.0.1");

        for (name, network) in NODES {
            let host = lab.host(name).unwrap();
            let renumber = format!("ip addr add {network}2/24 dev eth0 && ip route add default via {network}1");
            run_shell(host, &format!("ip link set eth1 down && ip -4 addr flush dev eth0 && {renumber}"));
            std::fs::write(
                lab.host_dir(name).join("routing.conf"),
                manual_code_block(comment).replace("10.1.1.", network),
            )
            .unwrap();
            run_shell(host, start);
            cluster.start_echo_service(name, ECHO_PORT).unwrap();
        }

        NODES.iter().for_each(|(name, _)| cluster.start(name).unwrap());
        RoutedSite { client: Client::start(lab.client(), (ADDRESS, ECHO_PORT), ms(10)).unwrap(), cluster, _slot: slot }
    }

    fn wait_for(&self, timeout: Duration, description: &str, condition: impl Fn() -> bool) {
        if wait_until(timeout, Duration::from_millis(20), || condition().then_some(())).is_none() {
            let router = run_shell(
                self.cluster.lab.ping_target(),
                "for it in protocols 'bfd sessions' route; do birdc -s /run/bird.ctl show $it; done",
            );
            panic!(
                "timed out waiting for: {description}\n{router}\n{}\n{}",
                self.cluster.log_tail("a", 30),
                self.cluster.log_tail("b", 30)
            );
        }
    }

    fn is_served_by(&self, name: &str) -> bool {
        self.client.last_responder(now() - ms(50)).as_deref() == Some(name)
    }

    /// Waits until `a` serves, and the router has BGP and BFD sessions with both nodes.
    fn wait_until_settled(&self) {
        let count = |topic: &str, state: &str| {
            run_shell(self.cluster.lab.ping_target(), &format!("birdc -s /run/bird.ctl show {topic}"))
                .matches(state)
                .count()
        };
        self.wait_for(TIMEOUT * 9, "a serves, and all sessions are up", || {
            let is_healthy = |name| self.cluster.status(name).is_ok_and(|status| status.health == "ok");
            self.is_served_by("a")
                && is_healthy("a")
                && is_healthy("b")
                && count("protocols", "Established") == 2
                && count("bfd sessions", " Up ") == 2
        });
    }

    /// Waits until `b` serves, and records the time since `from` beside its limit.
    fn expect_failover(&self, scenario: &str, from: u64, allowance: u64) {
        self.wait_for(TIMEOUT, scenario, || self.is_served_by("b"));
        record_limit_check(
            &format!("{scenario}: ms until a client is served"),
            millis(now() - from),
            millis(DEADTIME + allowance),
        );
    }
}

fn run_faults(scenario: &str, mut site: RoutedSite) {
    site.wait_until_settled();

    let (host, from) = (site.cluster.lab.host("a").unwrap(), now());
    let daemons: Vec<_> = host.processes().into_iter().filter(|process| process.name == "hearthd").collect();
    daemons.iter().for_each(|daemon| host.signal(daemon, Signal::SIGSTOP).unwrap());
    let renewal_interval = ms(LIFETIME_RENEWAL_INTERVAL.as_millis() as u64);
    site.expect_failover(&format!("{scenario}, hearthd frozen"), from, ms(2000) + renewal_interval);
    daemons.iter().for_each(|daemon| host.signal(daemon, Signal::SIGCONT).unwrap());
    site.wait_until_settled();

    let from = site.cluster.lab.power_off("a").unwrap();
    site.expect_failover(&format!("{scenario}, power loss"), from, ms(2000));
}

#[test]
#[ignore = "needs root: ./run test"]
fn bird_announces_the_owner() {
    run_faults("BIRD, one owner", RoutedSite::new("a 192.0.2.53/32/lo", "# /etc/bird/bird.conf", START_BIRD));
}

#[test]
#[ignore = "needs root: ./run test"]
fn frr_announces_the_owner() {
    run_faults("FRR, one owner", RoutedSite::new("a 192.0.2.53/32/lo", "! /etc/frr/frr.conf", START_FRR));
}

#[test]
#[ignore = "needs root: ./run test"]
fn bird_announces_an_anycast_address() {
    run_faults("BIRD, anycast", RoutedSite::new("everybody 192.0.2.53/32/lo", "# /etc/bird/bird.conf", START_BIRD));
}
