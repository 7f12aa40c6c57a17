//! Hearth changes nothing on a host but what the manual lists.

use crate::testbed::{ECHO_PORT, TIMEOUT, Testbed};
use hearth_lab::{ConfigFiles, wait_until};
use std::collections::BTreeSet;
use std::time::Duration;

/// An ordinary address, one in a network of its own, one on a virtual MAC, a routed one, a probe port and an anycast address.
const HARESOURCES: &str = "a 10.77.0.50/24/eth0 10.88.0.50/24/eth0 VirtualMAC::shared::eth0::00:00:5e:00:01:07 \
    10.99.0.50/24/shared 192.0.2.53/32/lo probe::61000\neverybody 192.0.2.54/32/lo\n";

/// Gives the host the interface of a guest, and collects all changes to its system directories in /run/upper.
const PREPARE: &str = "set -e; ip link add guest type veth peer name inside
    for name in etc var usr tmp root home opt srv; do
        [ ! -d /$name ] || mkdir -p /run/upper/$name /run/scratch/$name
        [ ! -d /$name ] || mount -t overlay -o lowerdir=/$name,upperdir=/run/upper/$name,workdir=/run/scratch/$name overlay /$name
    done";

/// Prints one line for each setting and object of the host. Link-local addresses come and go by themselves.
const LIST: &str = r#"grep -r '' /proc/sys/net 2>/dev/null | grep -v 'conntrack_count'
    ip -o link | cut -d' ' -f2 | sed 's/^/link /'
    ip -o address | awk '{ print "address", $2, $4 }' | grep -v fe80::
    for family in -4 -6; do
        ip $family route show table all | grep -v 'fe80::\|ff00::' | sed 's/^/route /'
        ip $family rule | sed 's/^/rule /'
    done
    nft list tables
    find /run /mnt/ha.d /mnt/state -mindepth 1 -not -path '/run/scratch/*' | sed 's|^/mnt/state|/var/lib/hearth|; s/^/file /'"#;

/// The parts of the lines that may differ, the manual's words for them, and whether the difference may outlast a stop.
const ALLOWED: [(&[&str], &str, bool); 9] = [
    (&["10.77.0.50", "10.88.0.", "10.99.0.", "192.0.2.5"], "virtual IPs", false),
    (&["link shared@", "/shared/"], "`VirtualMAC`", false),
    (&["/conf/eth0/arp_ignore", "/conf/eth0/arp_announce"], "`arp_ignore`", false),
    (&["/conf/eth0/promote_secondaries"], "`promote_secondaries`", false),
    (&["table netdev hearth"], "`netdev hearth`", false),
    (&["table inet hearth-probe-61000"], "`inet hearth-probe-PORT`", false),
    (&["file /var/lib/hearth/"], "`/var/lib/hearth`", true),
    (&["file /run/hearth"], "`/run/hearth`", true),
    (&["file /run/resource-agents"], "`/run/resource-agents`", true),
];

fn run_shell(testbed: &Testbed, node: &str, script: &str) -> String {
    let output = testbed.cluster.lab.host(node).unwrap().run(&["sh", "-c", script]);
    output.unwrap_or_else(|error| testbed.fail(&format!("{error:#}")))
}

fn new_pair() -> Testbed {
    Testbed::new_pair(ConfigFiles { haresources: HARESOURCES.into(), ..ConfigFiles::default() }, ECHO_PORT)
}

/// Harm: a guest loses its gateway because hearthd has changed a setting of its interface, and a stop does not restore it.
#[test]
#[ignore = "needs root: ./run test"]
fn every_change_to_a_host_is_in_the_manual() {
    let manual = include_str!("../../../docs/reference/systems.md");
    let manual = manual.split("\n## ").find(|section| section.starts_with("What Hearth changes on a host")).unwrap();
    assert!(ALLOWED.iter().all(|(_, words, _)| manual.contains(words)));

    let testbed = new_pair();
    let list = |testbed: &Testbed, node| -> BTreeSet<String> {
        run_shell(testbed, node, LIST).lines().map(str::to_owned).collect()
    };
    let before = ["a", "b"].map(|node| {
        run_shell(&testbed, node, PREPARE);
        (node, list(&testbed, node))
    });
    let check = |testbed: &Testbed, is_stopped: bool| {
        for (node, before) in &before {
            let after = list(testbed, node);
            let allowed =
                || ALLOWED.iter().filter(|(.., remains)| *remains || !is_stopped).flat_map(|(parts, ..)| *parts);
            let changes: Vec<&String> = before.symmetric_difference(&after).collect();
            let unlisted: Vec<_> = changes.iter().filter(|line| !allowed().any(|part| line.contains(part))).collect();
            assert!(unlisted.is_empty(), "{node}, stopped: {is_stopped}: {unlisted:#?}");
            assert!(is_stopped || changes.iter().any(|line| line.contains("192.0.2.54")), "{node}: {changes:#?}");
        }
    };

    let testbed = testbed.start_all();
    check(&testbed, false);
    // The next daemon must restore what this one has changed.
    testbed.cluster.lab.kill_daemon("a", false).unwrap();
    testbed.wait_until_settled("a");
    testbed.run_command("a", &["move", "--from", "a"]);
    testbed.wait_until_settled("b");
    check(&testbed, false);

    for node in ["a", "b"] {
        testbed.run_command(node, &["stop"]);
        let host = testbed.cluster.lab.host(node).unwrap();
        let has_exited = || host.processes().iter().all(|process| process.name != "hearthd").then_some(());
        assert!(wait_until(TIMEOUT, Duration::from_millis(20), has_exited).is_some());
    }
    check(&testbed, true);
}

/// Harm: ntpd never binds to a new address, because it waits for 3 s without an address event.
#[test]
#[ignore = "needs root: ./run test"]
fn an_idle_owner_renews_each_address_at_most_every_five_seconds() {
    let testbed = new_pair().start_all();
    let events = run_shell(&testbed, "a", "timeout 11 ip -o monitor address || true");
    for address in ["10.77.0.50/", "192.0.2.53/", "192.0.2.54/"] {
        // The first renewal after the start may also fall into this time.
        assert!((1..=4).contains(&events.matches(address).count()), "{address}: {events}");
    }
}
