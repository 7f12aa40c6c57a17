//! Nodes that start before their name server or their DHCP server responds.

use crate::testbed::{ADDRESS_LINE, ECHO_PORT, Testbed, ms};
use hearth_api::Status;
use hearth_lab::{ConfigFiles, Net, now};

/// Longer than `initdead` and `deadtime` together, in milliseconds.
const TAKEOVER_TIME: u64 = 3000;
const NODES: [&str; 2] = ["a", "b"];

fn run_shell(testbed: &Testbed, node: &str, script: &str) -> String {
    let host = testbed.cluster.lab.host(node).unwrap();
    host.run(&["sh", "-c", script]).unwrap_or_else(|error| testbed.fail(&format!("{error:#}")))
}

/// Returns a pair with these lines in its ha.cf, which resolves names only through its empty `/run/hosts`.
fn new_pair(lines: &str) -> Testbed {
    let mut files = ConfigFiles { haresources: ADDRESS_LINE.into(), nets: Vec::new(), ..ConfigFiles::default() };
    files.ha_cf = format!("keepalive 50ms\ndeadtime 500ms\n{lines}");
    let testbed = Testbed::new_pair(files, ECHO_PORT);
    for node in NODES {
        run_shell(&testbed, node, "cd /run && : >hosts && echo 'hosts: files' >nss && mount --bind hosts /etc/hosts");
        run_shell(&testbed, node, "mount --bind /run/nss /etc/nsswitch.conf");
    }
    testbed
}

/// Gives `node` the true addresses of the nodes and the router.
fn publish_names(testbed: &Testbed, node: &str) {
    let lab = &testbed.cluster.lab;
    let [a, b] = NODES.map(|node| lab.address(node, Net::Heartbeat).unwrap());
    let hosts = format!("{a} a.test\n{b} b.test\n{} router.test far.test", lab.ping_target_address());
    run_shell(testbed, node, &format!("echo '{hosts}' >/run/hosts"));
}

fn start_both(testbed: &Testbed) {
    NODES.iter().for_each(|node| testbed.cluster.start(node).unwrap());
}

fn is_well(status: &Status) -> bool {
    status.health == "ok" && status.notes.is_empty()
}

fn assert_nobody_continued_alone(testbed: &Testbed, forbidden: &[&str]) {
    for node in NODES {
        let (_, timeline) = testbed.cluster.run_command(node, &["timeline", "--json"]).unwrap();
        let has_event = |name: &&str| timeline.contains(&format!("\"{name}\""));
        assert!(!["permit"].iter().chain(forbidden).any(has_event), "{node}: {timeline}");
    }
}

/// Harm: nodes that cannot resolve each other both continue alone, or stay apart after the name server has started.
#[test]
#[ignore = "needs root: ./run test"]
fn nodes_without_the_addresses_of_their_peers_wait_for_them() {
    let testbed = new_pair("ucast eth1 a.test\nucast eth1 b.test\nping_group far far.test\ninitdead 2s\n");
    start_both(&testbed);
    testbed.wait_for_status("a", "the names are listed", |status| {
        status.summary.contains("cannot resolve a.test, b.test")
    });
    testbed.observe_for(ms(TAKEOVER_TIME));

    NODES.iter().for_each(|node| publish_names(&testbed, node));
    NODES.iter().for_each(|node| drop(testbed.wait_for_status(node, "the cluster is healthy", is_well)));
    assert_nobody_continued_alone(&testbed, &[]);
}

/// Harm: a ping node without an address keeps the service down, or is left out of the tiebreaker's majority.
#[test]
#[ignore = "needs root: ./run test"]
fn an_unresolved_ping_node_counts_as_unreachable() {
    let mut testbed = new_pair("bcast eth1\nping router.test gone.test\ntiebreaker ping\n");
    NODES.iter().for_each(|node| publish_names(&testbed, node));
    testbed = testbed.start_all();
    testbed.wait_for_status("b", "the name is listed", |status| {
        status.health == "degraded" && status.summary.contains("cannot resolve gone.test")
    });

    let lost_at = testbed.cluster.lab.power_off("a").unwrap();
    testbed.observe_for(ms(TAKEOVER_TIME));
    assert!(testbed.observer.responding_hosts().is_empty(), "one ping node of two is no majority");

    run_shell(&testbed, "b", "sed -n 's/ router.*/ gone.test/p' /run/hosts >/run/more && cat /run/more >>/run/hosts");
    testbed.wait_until_served_by("b", lost_at);
}

/// Harm: a pair that serves its own DNS never starts again, or keeps pinging the address that the router once had.
#[test]
#[ignore = "needs root: ./run test"]
fn last_known_addresses_are_used_until_a_hanging_resolver_responds() {
    let testbed = new_pair("ucast eth1 a.test\nucast eth1 b.test\nping router.test\n");
    for node in NODES {
        publish_names(&testbed, node);
        run_shell(
            &testbed,
            node,
            "sed 's/^.* router/10.77.0.99 router/' /run/hosts >/run/old && cat /run/old >/run/hosts",
        );
    }
    let testbed = testbed.start_all();

    for node in NODES {
        testbed.cluster.lab.kill_daemon(node, true).unwrap();
        // The resolver blocks when it opens a pipe.
        run_shell(&testbed, node, "mkfifo /run/pipe && mount --bind /run/pipe /etc/hosts");
    }
    start_both(&testbed);
    testbed.wait_for_status("a", "the pair has formed with the last known addresses", |status| {
        status.nodes.iter().all(|node| node.online)
            && status.groups[0].state == "started"
            && status.notes.iter().any(|note| note.contains("router.test, and is using the last known addresses"))
    });

    for node in NODES {
        publish_names(&testbed, node);
        run_shell(&testbed, node, "umount -l /etc/hosts && : <>/run/pipe");
    }
    for node in NODES {
        testbed.wait_for_status(node, "the router responds at its new address", |status| {
            is_well(status) && status.pings.iter().all(|ping| ping.reached)
        });
    }
}

/// Leaves both nodes with only the address of a container bridge, as before DHCP has responded.
fn remove_addresses(testbed: &Testbed) {
    let script = "ip -4 address flush dev eth0 && ip -4 address flush dev eth1 && ip link add guests up type veth && \
                  ip address add 172.17.0.1/16 dev guests";
    NODES.iter().for_each(|node| drop(run_shell(testbed, node, script)));
}

fn grant_address(testbed: &Testbed, node: &str) {
    let address = testbed.cluster.lab.address(node, Net::Service).unwrap();
    run_shell(testbed, node, &format!("ip address add {address}/24 brd + dev eth0"));
}

/// Harm: after a power failure, the nodes take each other for dead because the DHCP server boots more slowly than they do.
#[test]
#[ignore = "needs root: ./run test"]
fn nodes_that_get_their_addresses_late_do_not_split() {
    let testbed = new_pair("bcast eth0\ninitdead 4s\n");
    remove_addresses(&testbed);
    start_both(&testbed);
    testbed.wait_for_status("a", "the cause is shown", |status| status.summary.contains("eth0 has no address"));
    testbed.observe_for(ms(4500));

    grant_address(&testbed, "b");
    testbed.observe_for(ms(2000));
    grant_address(&testbed, "a");
    testbed.wait_for_status("a", "the cluster is healthy", is_well);
    assert_nobody_continued_alone(&testbed, &["node-died"]);
}

/// Harm: a node waits for ever for a peer that gets no address.
#[test]
#[ignore = "needs root: ./run test"]
fn a_node_that_has_its_address_continues_without_one_that_has_none() {
    let testbed = new_pair("bcast eth0\ninitdead 2s\n");
    remove_addresses(&testbed);
    start_both(&testbed);
    testbed.wait_for_status("b", "the cause is shown", |status| status.summary.contains("eth0 has no address"));

    let granted_at = now();
    grant_address(&testbed, "b");
    testbed.wait_until_served_by("b", granted_at);
    testbed.wait_until_only_responder("b");
}
