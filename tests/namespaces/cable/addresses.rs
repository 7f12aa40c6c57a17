//! Virtual IPs in unusual surroundings: left behind by another program, on loopback, on an interface that the group creates.

use crate::bench::{ADDRESS_LINE, Bench, PATIENCE, UDP};
use hearth_lab::{Files, Net, now, wait_until};
use std::time::Duration;

fn sh(bench: &Bench, node: &str, script: &str) -> String {
    bench.cluster.lab.machine(node).unwrap().run(&["sh", "-c", script]).unwrap()
}

fn has(bench: &Bench, node: &str, ip: &str) -> bool {
    sh(bench, node, "ip -o addr").contains(&format!(" {ip}/"))
}

fn until(bench: &Bench, what: &str, holds: impl Fn() -> bool) {
    if wait_until(PATIENCE, Duration::from_millis(20), || holds().then_some(())).is_none() {
        bench.fail(&format!("timed out waiting until {what}"));
    }
}

fn cold(haresources: &str) -> Bench {
    Bench::cold(Files { haresources: haresources.into(), ..Files::default() }, UDP)
}

/// Starts both daemons and waits until every group is running; returns the owner and the standby.
fn start_both(bench: &Bench) -> (&'static str, &'static str) {
    ["a", "b"].iter().for_each(|node| bench.cluster.start(node).unwrap());
    let status = bench.wait("a", "the cluster is healthy", |status| status.health == "ok");
    if status.groups[0].node.as_deref() == Some("a") { ("a", "b") } else { ("b", "a") }
}

/// R-TAKE-13. The copies are on the heartbeat interface, where no ARP probe would find them.
#[test]
#[ignore = "needs root: ./run test"]
fn an_address_that_another_program_left_is_not_doubled() {
    let bench = cold("a 10.77.0.50/24/eth0\na IPv6addr::fd77::50/64/eth0\n");
    sh(&bench, "b", "ip addr add 10.77.0.50/32 dev eth1 valid_lft 300 preferred_lft 300");
    sh(&bench, "b", "ip addr add fd77::50/64 dev eth1 nodad");
    ["a", "b"].iter().for_each(|node| bench.cluster.start(node).unwrap());
    let remedies = ["ip addr del 10.77.0.50/32 dev eth1", "ip addr del fd77::50/64 dev eth1"];
    bench.wait("a", "both conflicts are named", |status| {
        let names = |(group, remedy): (&hearth_control::GroupView, &str)| group.reason.contains(remedy);
        status.nodes.iter().all(|node| node.online)
            && status.groups.iter().zip(remedies).filter(|it| names(*it)).count() == 2
    });
    assert!(["10.77.0.50", "fd77::50"].iter().all(|ip| has(&bench, "b", ip) && !has(&bench, "a", ip)));
    sh(&bench, "b", &remedies.join(" && "));
    bench.wait("a", "the cluster recovers", |status| status.health == "ok");
}

/// Waits until the permanent address of `b` is adopted, and checks that the client lost nothing and that it fails over.
fn expect_adoption_and_failover(bench: Bench, since: u64) {
    bench.wait("a", "b has adopted the address", |status| {
        let group = status.groups.iter().find(|group| group.id.starts_with("10.77.0.50"));
        group.is_some_and(|group| group.state == "started" && group.node.as_deref() == Some("b"))
    });
    until(&bench, "the address has a lifetime", || {
        !sh(&bench, "b", "ip -o addr show to 10.77.0.50").contains("forever")
    });
    bench.order("a", &["maintenance", "off"]);
    let end = bench.watch(2 * crate::bench::DEADTIME);
    // A request that is still in flight would count as lost.
    bench.watch(crate::bench::DEADTIME);
    let felt = bench.client.felt(since, end);
    assert_eq!(felt.lost, 0, "{felt:?}");
    assert!(has(&bench, "b", "10.77.0.50") && !has(&bench, "a", "10.77.0.50"));
    // Only the gate can silence the address of a frozen node in time.
    bench.cluster.lab.freeze("b").unwrap();
    bench.served_by("a", now());
}

/// Returns nodes that fail back automatically, and the time since which `b` has served the address.
fn with_address_on_b(nodes: &[&str], haresources: &str) -> (Bench, u64) {
    let mut files = Files { haresources: haresources.into(), ..Files::default() };
    files.ha_cf.push_str("auto_failback on\n");
    let bench = Bench::of(nodes, files, UDP);
    sh(&bench, "b", "ip addr add 10.77.0.50/32 dev eth0");
    bench.served_by("b", now());
    // The requests that waited for ARP arrive in one burst, which can overflow the server's socket.
    let resolved = now();
    until(&bench, "the backlog is answered", || bench.client.answers(resolved).iter().any(|it| it.asked_at > resolved));
    (bench, now())
}

/// R-TAKE-14
#[test]
#[ignore = "needs root: ./run test"]
fn adoption_of_a_permanent_address_loses_no_packet() {
    let (bench, since) = with_address_on_b(&["a", "b"], ADDRESS_LINE);
    ["b", "a"].iter().for_each(|node| bench.cluster.start_with(node, &["--adopt"]).unwrap());
    expect_adoption_and_failover(bench, since);
}

#[test]
#[ignore = "needs root: ./run test"]
fn adoption_by_a_late_node_loses_no_packet() {
    let (bench, since) = with_address_on_b(&["a", "b", "c"], ADDRESS_LINE);
    ["a", "c"].iter().for_each(|node| bench.cluster.start(node).unwrap());
    bench.wait("a", "a is waiting for the address", |status| status.groups.iter().any(|group| group.node.is_some()));
    bench.cluster.start_with("b", &["--adopt"]).unwrap();
    expect_adoption_and_failover(bench, since);
}

#[test]
#[ignore = "needs root: ./run test"]
fn adoption_during_maintenance_loses_no_packet() {
    let (mut bench, since) = with_address_on_b(&["a", "b"], "a 10.77.0.51/24/eth0\n");
    start_both(&bench);
    bench.wait("a", "the newest protocol is in use", |status| status.wire >= Some(6));
    bench.order("a", &["maintenance", "on"]);
    bench.files.haresources.push_str(ADDRESS_LINE);
    for node in ["a", "b"] {
        bench.cluster.write(node, &bench.files).unwrap();
        bench.order(node, &["reload"]);
    }
    expect_adoption_and_failover(bench, since);
}

/// Harm: a node's own address is configured by mistake, and the node drops off the network when it moves.
#[test]
#[ignore = "needs root: ./run test"]
fn adoption_leaves_a_heartbeat_address_foreign() {
    let mut bench = cold(ADDRESS_LINE);
    let own = bench.cluster.lab.address("b", Net::Service).unwrap();
    bench.files.haresources = format!("a {own}/24/eth0\n");
    for node in ["a", "b"] {
        bench.cluster.write(node, &bench.files).unwrap();
        bench.cluster.start_with(node, &["--adopt"]).unwrap();
    }
    bench.wait("a", "the conflict is named", |status| status.groups.iter().any(|it| it.reason.contains("ip addr del")));
    assert!(sh(&bench, "b", &format!("ip -o addr show to {own}")).contains("forever"));
}

/// Harm: a routing daemon goes on announcing the address of a frozen node, or no other node takes it.
#[test]
#[ignore = "needs root: ./run test"]
fn an_address_on_loopback_has_a_short_lifetime_and_fails_over() {
    let mut bench = cold("a 198.51.100.7/32/lo\n");
    let (owner, standby) = start_both(&bench);
    bench.watch(crate::bench::DEADTIME);
    let listed = sh(&bench, owner, "ip -o addr show to 198.51.100.7");
    assert!(listed.contains("valid_lft 1sec") || listed.contains("valid_lft 0sec"), "{listed}");
    bench.cluster.lab.power_off(owner).unwrap();
    until(&bench, "the standby has the address", || has(&bench, standby, "198.51.100.7"));
}

#[test]
#[ignore = "needs root: ./run test"]
fn a_group_that_creates_its_interface_moves_and_fails_over() {
    let script = "#!/bin/sh\ncase $1 in\n\
        start) ip link add svc0 link eth0 type macvlan mode bridge && ip link set svc0 up ;;\n\
        stop) ! ip link show svc0 || ip link del svc0 ;;\n\
        status) if ip link show svc0 >/dev/null 2>&1; then echo running; else echo stopped; fi ;;\nesac\n";
    let scripts = vec![("svc0".into(), script.into())];
    let mut bench =
        Bench::cold(Files { haresources: "a svc0 10.77.0.50/32/svc0\n".into(), scripts, ..Files::default() }, UDP);
    let (owner, standby) = start_both(&bench);
    bench.order(owner, &["standby"]);
    until(&bench, "the group has moved", || has(&bench, standby, "10.77.0.50"));
    bench.wait(owner, "the old owner is a standby", |status| status.health == "ok");
    bench.cluster.lab.power_off(standby).unwrap();
    until(&bench, "the group has failed over", || has(&bench, owner, "10.77.0.50"));
}

#[test]
#[ignore = "needs root: ./run test"]
fn the_own_address_is_the_source_after_the_interface_is_reconfigured() {
    let bench = cold(ADDRESS_LINE);
    let (owner, _) = start_both(&bench);
    let own = bench.cluster.lab.address(owner, Net::Service).unwrap();
    sh(&bench, owner, "ip -4 addr flush dev eth0");
    until(&bench, "the virtual IP is restored", || has(&bench, owner, "10.77.0.50"));
    sh(&bench, owner, &format!("ip addr add {own}/24 dev eth0"));
    until(&bench, "the own address is the source", || {
        sh(&bench, owner, "ip route get 10.77.0.200").contains(&format!("src {own} "))
    });
    bench.served_by(owner, now());
}

/// Harm: the name server comes up after hearthd, which has ended for good by then.
#[test]
#[ignore = "needs root: ./run test"]
fn names_that_resolve_late_are_waited_for() {
    let mut files = Files { haresources: ADDRESS_LINE.into(), nets: Vec::new(), ..Files::default() };
    files
        .ha_cf
        .push_str("ucast eth1 a.test\nucast eth1 b.test\nping router.test\nping_group far far.test\ntiebreaker ping\n");
    let bench = Bench::cold(files, UDP);
    let lab = &bench.cluster.lab;
    let [a, b] = ["a", "b"].map(|node| lab.address(node, Net::Heartbeat).unwrap());
    for node in ["a", "b"] {
        sh(&bench, node, "cd /run && : >hosts && echo 'hosts: files' >nss && mount --bind hosts /etc/hosts");
        sh(&bench, node, "mount --bind /run/nss /etc/nsswitch.conf");
        bench.cluster.start(node).unwrap();
        until(&bench, "the daemon waits", || bench.cluster.log(node, 20).contains("when every name in ha.cf resolves"));
    }
    let hosts = format!("{a} a.test\n{b} b.test\n{} router.test far.test", lab.target_address());
    ["a", "b"].iter().for_each(|node| drop(sh(&bench, node, &format!("echo '{hosts}' >/run/hosts"))));
    bench.wait("a", "the cluster is healthy", |status| status.health == "ok");
}
