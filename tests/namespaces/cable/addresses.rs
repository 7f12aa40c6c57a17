//! Virtual IPs in unusual situations: left behind by another program, on loopback, or on an interface that the group
//! creates.

use crate::testbed::{ADDRESS_LINE, ECHO_PORT, TIMEOUT, Testbed};
use hearth_lab::{ConfigFiles, Net, now, wait_until};
use std::time::Duration;

fn run_shell(testbed: &Testbed, node: &str, script: &str) -> String {
    testbed.cluster.lab.host(node).unwrap().run(&["sh", "-c", script]).unwrap()
}

fn has_address(testbed: &Testbed, node: &str, ip: &str) -> bool {
    run_shell(testbed, node, "ip -o addr").contains(&format!(" {ip}/"))
}

fn wait_for(testbed: &Testbed, description: &str, condition: impl Fn() -> bool) {
    if wait_until(TIMEOUT, Duration::from_millis(20), || condition().then_some(())).is_none() {
        testbed.fail(&format!("timed out waiting until {description}"));
    }
}

fn new_pair(haresources: &str) -> Testbed {
    Testbed::new_pair(ConfigFiles { haresources: haresources.into(), ..ConfigFiles::default() }, ECHO_PORT)
}

/// Starts both daemons and waits until every group is running; returns the owner and the standby.
fn start_both(testbed: &Testbed) -> (&'static str, &'static str) {
    ["a", "b"].iter().for_each(|node| testbed.cluster.start(node).unwrap());
    let status = testbed.wait_for_status("a", "the cluster is healthy", |status| status.health == "ok");
    if status.groups[0].node.as_deref() == Some("a") { ("a", "b") } else { ("b", "a") }
}

/// R-TAKE-13. The leftover addresses are on the heartbeat interface, where no ARP probe would find them.
#[test]
#[ignore = "needs root: ./run test"]
fn address_left_by_another_program_is_not_duplicated() {
    let testbed = new_pair("a 10.77.0.50/24/eth0\na IPv6addr::fd77::50/64/eth0\n");
    run_shell(&testbed, "b", "ip addr add 10.77.0.50/32 dev eth1 valid_lft 300 preferred_lft 300");
    run_shell(&testbed, "b", "ip addr add fd77::50/64 dev eth1 nodad");
    ["a", "b"].iter().for_each(|node| testbed.cluster.start(node).unwrap());

    let remedies = ["ip addr del 10.77.0.50/32 dev eth1", "ip addr del fd77::50/64 dev eth1"];
    testbed.wait_for_status("a", "both conflicts are reported", |status| {
        let mentions_remedy = |(group, remedy): (&hearth_api::GroupView, &str)| group.reason.contains(remedy);
        let reported = status.groups.iter().zip(remedies).filter(|pair| mentions_remedy(*pair)).count();
        status.nodes.iter().all(|node| node.online) && reported == 2
    });
    assert!(
        ["10.77.0.50", "fd77::50"].iter().all(|ip| has_address(&testbed, "b", ip) && !has_address(&testbed, "a", ip))
    );

    run_shell(&testbed, "b", &remedies.join(" && "));
    testbed.wait_for_status("a", "the cluster recovers", |status| status.health == "ok");
}

/// Waits until the permanent address of `b` is adopted, and checks that the client lost nothing and that it fails over.
fn expect_adoption_and_failover(testbed: Testbed, since: u64) {
    testbed.wait_for_status("a", "b has adopted the address", |status| {
        let group = status.groups.iter().find(|group| group.id.starts_with("10.77.0.50"));
        group.is_some_and(|group| group.state == "started" && group.node.as_deref() == Some("b"))
    });
    wait_for(&testbed, "the address has a lifetime", || {
        !run_shell(&testbed, "b", "ip -o addr show to 10.77.0.50").contains("forever")
    });

    testbed.run_command("a", &["maintenance", "off"]);
    let end = testbed.observe_for(2 * crate::testbed::DEADTIME);
    // A request that is still in flight would count as lost.
    testbed.observe_for(crate::testbed::DEADTIME);
    let stats = testbed.client.stats(since, end);
    if stats.lost_requests > 0 {
        testbed.fail(&format!("requests were lost: {stats:?}"));
    }
    assert!(has_address(&testbed, "b", "10.77.0.50") && !has_address(&testbed, "a", "10.77.0.50"));

    // Only the gate can silence the address of a frozen node in time.
    testbed.cluster.lab.freeze("b").unwrap();
    testbed.wait_until_served_by("a", now());
}

/// Creates a cluster with `auto_failback on`, and adds the address to `b` manually. Returns the test bed, and the time
/// since which `b` has been serving the client.
fn cluster_with_address_on_b(nodes: &[&str], haresources: &str) -> (Testbed, u64) {
    let mut files = ConfigFiles { haresources: haresources.into(), ..ConfigFiles::default() };
    files.ha_cf.push_str("auto_failback on\n");
    let testbed = Testbed::new(nodes, files, ECHO_PORT);

    run_shell(&testbed, "b", "ip addr add 10.77.0.50/32 dev eth0");
    testbed.wait_until_served_by("b", now());
    // The requests that waited for ARP arrive in one burst, which can overflow the server's socket.
    let resolved = now();
    wait_for(&testbed, "the backlog is answered", || {
        testbed.client.responses_since(resolved).iter().any(|response| response.sent_at > resolved)
    });
    (testbed, now())
}

/// Adopting a manually added address must not interrupt its traffic (R-TAKE-14).
#[test]
#[ignore = "needs root: ./run test"]
fn adoption_of_a_permanent_address_loses_no_packet() {
    let (testbed, since) = cluster_with_address_on_b(&["a", "b"], ADDRESS_LINE);
    ["b", "a"].iter().for_each(|node| testbed.cluster.start_with_options(node, &["--adopt"]).unwrap());
    expect_adoption_and_failover(testbed, since);
}

#[test]
#[ignore = "needs root: ./run test"]
fn adoption_by_a_late_node_loses_no_packet() {
    let (testbed, since) = cluster_with_address_on_b(&["a", "b", "c"], ADDRESS_LINE);
    ["a", "c"].iter().for_each(|node| testbed.cluster.start(node).unwrap());
    testbed.wait_for_status("a", "a is waiting for the address", |status| {
        status.groups.iter().any(|group| group.node.is_some())
    });
    testbed.cluster.start_with_options("b", &["--adopt"]).unwrap();
    expect_adoption_and_failover(testbed, since);
}

#[test]
#[ignore = "needs root: ./run test"]
fn adoption_during_maintenance_loses_no_packet() {
    let (mut testbed, since) = cluster_with_address_on_b(&["a", "b"], "a 10.77.0.51/24/eth0\n");
    start_both(&testbed);
    testbed.wait_for_status("a", "the newest protocol is in use", |status| status.protocol_version >= Some(6));
    testbed.run_command("a", &["maintenance", "on"]);

    testbed.files.haresources.push_str(ADDRESS_LINE);
    for node in ["a", "b"] {
        testbed.cluster.write_config(node, &testbed.files).unwrap();
        testbed.run_command(node, &["reload"]);
    }
    expect_adoption_and_failover(testbed, since);
}

/// Harm: a node's fixed address is configured as a virtual IP by mistake, and the node drops off the network when the
/// address moves.
#[test]
#[ignore = "needs root: ./run test"]
fn heartbeat_address_is_not_adopted() {
    let mut testbed = new_pair(ADDRESS_LINE);
    let node_address = testbed.cluster.lab.address("b", Net::Service).unwrap();
    testbed.files.haresources = format!("a {node_address}/24/eth0\n");
    for node in ["a", "b"] {
        testbed.cluster.write_config(node, &testbed.files).unwrap();
        testbed.cluster.start_with_options(node, &["--adopt"]).unwrap();
    }

    testbed.wait_for_status("a", "the conflict is reported", |status| {
        status.groups.iter().any(|group| group.reason.contains("ip addr del"))
    });
    assert!(run_shell(&testbed, "b", &format!("ip -o addr show to {node_address}")).contains("forever"));
}

/// Harm: a routing daemon keeps announcing the address of a frozen node, or no other node takes the address over.
#[test]
#[ignore = "needs root: ./run test"]
fn an_address_on_loopback_has_a_short_lifetime_and_fails_over() {
    let mut testbed = new_pair("a 198.51.100.7/32/lo\n");
    let (owner, standby) = start_both(&testbed);
    testbed.observe_for(crate::testbed::DEADTIME);
    let listing = run_shell(&testbed, owner, "ip -o addr show to 198.51.100.7");
    // One second outlasts the lease, and the next renewal is at most five seconds away.
    assert!((0..=6).any(|seconds| listing.contains(&format!("valid_lft {seconds}sec"))), "{listing}");

    testbed.cluster.lab.power_off(owner).unwrap();
    wait_for(&testbed, "the standby has the address", || has_address(&testbed, standby, "198.51.100.7"));
}

#[test]
#[ignore = "needs root: ./run test"]
fn a_group_that_creates_its_interface_moves_and_fails_over() {
    let script = "#!/bin/sh\ncase $1 in\n\
        start) ip link add svc0 link eth0 type macvlan mode bridge && ip link set svc0 up ;;\n\
        stop) ! ip link show svc0 || ip link del svc0 ;;\n\
        status) if ip link show svc0 >/dev/null 2>&1; then echo running; else echo stopped; fi ;;\nesac\n";
    let scripts = vec![("svc0".into(), script.into())];
    let mut testbed = Testbed::new_pair(
        ConfigFiles { haresources: "a svc0 10.77.0.50/32/svc0\n".into(), scripts, ..ConfigFiles::default() },
        ECHO_PORT,
    );
    let (owner, standby) = start_both(&testbed);

    testbed.run_command(owner, &["move", "--from", owner]);
    wait_for(&testbed, "the group has moved", || has_address(&testbed, standby, "10.77.0.50"));
    testbed.wait_for_status(owner, "the old owner is a standby", |status| status.health == "ok");

    testbed.cluster.lab.power_off(standby).unwrap();
    wait_for(&testbed, "the group has failed over", || has_address(&testbed, owner, "10.77.0.50"));
}

#[test]
#[ignore = "needs root: ./run test"]
fn node_address_is_the_source_after_the_interface_is_reconfigured() {
    let testbed = new_pair(ADDRESS_LINE);
    let (owner, _) = start_both(&testbed);
    let node_address = testbed.cluster.lab.address(owner, Net::Service).unwrap();

    run_shell(&testbed, owner, "ip -4 addr flush dev eth0");
    wait_for(&testbed, "the virtual IP is restored", || has_address(&testbed, owner, "10.77.0.50"));
    run_shell(&testbed, owner, &format!("ip addr add {node_address}/24 dev eth0"));
    wait_for(&testbed, "the node's fixed address is the source", || {
        run_shell(&testbed, owner, "ip route get 10.77.0.200").contains(&format!("src {node_address} "))
    });
    testbed.wait_until_served_by(owner, now());
}
