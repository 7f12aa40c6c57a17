//! The manual's recipes for BIRD and FRR: two nodes in different networks, and a router between them and the client.

use crate::bench::{DEADTIME, PATIENCE, UDP, disks, ms, programs};
use crate::figures::record_guard;
use crate::places::Place;
use hearth_lab::{Client, Cluster, Files, Space, millis, now, wait_until};
use nix::sys::signal::Signal;
use std::net::Ipv4Addr;
use std::time::Duration;

const MANUAL: &str = include_str!("../../../../docs/addresses.md");
const ADDRESS: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 53);
/// Each node with its network.
const NODES: [(&str, &str); 2] = [("a", "10.1.1."), ("b", "10.1.2.")];
/// The router prefers `a`, so it goes on using a stale route from there for as long as one exists.
const ROUTER: &str = "router id 10.77.0.1;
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

fn sh(space: &Space, script: &str) -> String {
    space.run(&["sh", "-c", script]).unwrap()
}

/// Returns the manual's code block that starts with this comment.
fn recipe(comment: &str) -> String {
    let lines = MANUAL.lines().skip_while(|line| line.trim() != comment).take_while(|line| line.starts_with("    "));
    let text: String = lines.map(|line| format!("{}\n", &line[4..])).collect();
    assert!(!text.is_empty(), "the manual has no block `{comment}`");
    text
}

struct Site {
    client: Client,
    cluster: Cluster,
    _place: Place,
}

impl Site {
    fn new(line: &str, comment: &str, start: &str) -> Site {
        let place = Place::take();
        let mut files = Files { haresources: format!("{line}\n"), nets: Vec::new(), ..Files::default() };
        files.ha_cf.push_str("ucast eth0 10.1.1.2\nucast eth0 10.1.2.2\nauto_failback on\n");
        let cluster = Cluster::new(&programs(), &disks(), &["a", "b"], &files).unwrap();
        let (lab, settings) =
            (&cluster.lab, "cd /proc/sys/net/ipv4 && echo 1 >ip_forward && echo 0 | tee conf/*/send_redirects");
        sh(
            lab.target(),
            &format!("ip addr add 10.1.1.1/24 dev eth0 && ip addr add 10.1.2.1/24 dev eth0 && {settings}"),
        );
        sh(lab.target(), &format!("echo '{ROUTER}' >/run/bird.conf && bird -c /run/bird.conf -s /run/bird.ctl"));
        sh(lab.client(), "ip route add default via 10.77.0.1");
        for (name, network) in NODES {
            let machine = lab.machine(name).unwrap();
            let renumber = format!("ip addr add {network}2/24 dev eth0 && ip route add default via {network}1");
            sh(machine, &format!("ip link set eth1 down && ip -4 addr flush dev eth0 && {renumber}"));
            std::fs::write(lab.room(name).join("routing.conf"), recipe(comment).replace("10.1.1.", network)).unwrap();
            sh(machine, start);
            cluster.serve(name, UDP).unwrap();
        }
        NODES.iter().for_each(|(name, _)| cluster.start(name).unwrap());
        Site { client: Client::start(lab.client(), (ADDRESS, UDP), ms(10)).unwrap(), cluster, _place: place }
    }

    fn wait(&self, limit: Duration, what: &str, holds: impl Fn() -> bool) {
        if wait_until(limit, Duration::from_millis(20), || holds().then_some(())).is_none() {
            let router = sh(
                self.cluster.lab.target(),
                "for it in protocols 'bfd sessions' route; do birdc -s /run/bird.ctl show $it; done",
            );
            panic!("not seen: {what}\n{router}\n{}\n{}", self.cluster.log("a", 30), self.cluster.log("b", 30));
        }
    }

    fn is_served_by(&self, name: &str) -> bool {
        self.client.answered_by(now() - ms(50)).as_deref() == Some(name)
    }

    /// Waits until `a` serves, and the router has BGP and BFD sessions with both nodes.
    fn settle(&self) {
        let count = |what: &str, state: &str| {
            sh(self.cluster.lab.target(), &format!("birdc -s /run/bird.ctl show {what}")).matches(state).count()
        };
        self.wait(PATIENCE * 9, "a serves, and all sessions are up", || {
            let is_well = |name| self.cluster.status(name).is_ok_and(|status| status.health == "ok");
            self.is_served_by("a")
                && is_well("a")
                && is_well("b")
                && count("protocols", "Established") == 2
                && count("bfd sessions", " Up ") == 2
        });
    }

    /// Waits until `b` serves, and records the time since `from` beside its limit.
    fn fail_over(&self, scene: &str, from: u64) {
        self.wait(PATIENCE, scene, || self.is_served_by("b"));
        record_guard(
            &format!("{scene}: ms until a client is served"),
            millis(now() - from),
            millis(DEADTIME + ms(2000)),
        );
    }
}

fn run_faults(scene: &str, mut site: Site) {
    site.settle();
    let (machine, from) = (site.cluster.lab.machine("a").unwrap(), now());
    let daemons: Vec<_> = machine.processes().into_iter().filter(|process| process.name == "hearthd").collect();
    daemons.iter().for_each(|daemon| machine.signal(daemon, Signal::SIGSTOP).unwrap());
    site.fail_over(&format!("{scene}, hearthd frozen"), from);
    daemons.iter().for_each(|daemon| machine.signal(daemon, Signal::SIGCONT).unwrap());
    site.settle();
    let from = site.cluster.lab.power_off("a").unwrap();
    site.fail_over(&format!("{scene}, power loss"), from);
}

#[test]
#[ignore = "needs root: ./run test"]
fn bird_announces_the_owner() {
    run_faults("BIRD, one owner", Site::new("a 192.0.2.53/32/lo", "# /etc/bird/bird.conf", START_BIRD));
}

#[test]
#[ignore = "needs root: ./run test"]
fn frr_announces_the_owner() {
    run_faults("FRR, one owner", Site::new("a 192.0.2.53/32/lo", "! /etc/frr/frr.conf", START_FRR));
}

#[test]
#[ignore = "needs root: ./run test"]
fn bird_announces_an_anycast_address() {
    run_faults("BIRD, anycast", Site::new("everybody 192.0.2.53/32/lo", "# /etc/bird/bird.conf", START_BIRD));
}
