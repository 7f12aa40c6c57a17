//! Five nodes: the majority continues, the minority stops its resources first, and the other nodes are not affected.

use crate::testbed::{
    ADDRESS_LINE, DEADTIME, ECHO_PORT, MAX_GAP_WITHOUT_OUTAGE, Testbed, WEB_UDP_PORT, measure_fault, ms, programs,
};
use hearth_lab::{Cluster, ConfigFiles, Direction, Net, now};

fn start_five_nodes() -> Testbed {
    let files = ConfigFiles { haresources: ADDRESS_LINE.into(), ..ConfigFiles::default() };
    Testbed::new(&["a", "b", "c", "d", "e"], files, ECHO_PORT).start_all()
}

/// Waits until a node other than those in `lost` owns the address and answers the client.
fn wait_for_takeover(testbed: &Testbed, from: u64, lost: [&str; 2]) {
    let status = testbed.wait_for_status("e", "another node owns the address", |status| {
        let is_survivor = |node: &String| !lost.contains(&node.as_str());
        status.groups.iter().all(|group| group.state == "started" && group.node.as_ref().is_some_and(is_survivor))
    });
    let owner = status.groups.first().and_then(|group| group.node.clone()).unwrap_or_default();
    testbed.wait_until_served_by(&owner, from);
}

/// R-LEASE-4, R-LEDGER-4: the owner and a second node, the DC if possible, lose power at the same time.
#[test]
#[ignore = "needs root: ./run test"]
fn address_fails_over_when_two_of_five_nodes_lose_power() {
    measure_fault("45 two of five off at once, the owner among them", DEADTIME + ms(100), || {
        let mut testbed = start_five_nodes();
        let dc = testbed.wait_for_status("e", "a DC is elected", |status| status.dc.is_some()).dc.unwrap_or_default();
        let other = if ["a", "e"].contains(&dc.as_str()) { "b".to_owned() } else { dc };

        testbed.cluster.lab.power_off(&other).unwrap();
        let from = testbed.cluster.lab.power_off("a").unwrap();
        wait_for_takeover(&testbed, from, ["a", &other]);
        let to = testbed.observe_for(ms(500));
        let sample = testbed.sample(from, to);
        (testbed, sample)
    });
}

/// docs/internals/protocol.md, section 8, item 3: a minority of two that includes the owner stops its resources before
/// the majority starts them.
#[test]
#[ignore = "needs root: ./run test"]
fn address_fails_over_when_two_of_five_nodes_are_cut_off() {
    measure_fault("46 the owner and another cut off from three", DEADTIME + ms(100), || {
        let testbed = start_five_nodes();
        testbed.cluster.lab.drop_packets("b", &Net::ALL, &[Direction::In, Direction::Out]).unwrap();
        let from = testbed.cluster.lab.drop_packets("a", &Net::ALL, &[Direction::In, Direction::Out]).unwrap();
        wait_for_takeover(&testbed, from, ["a", "b"]);
        let to = testbed.observe_for(ms(500));
        let sample = testbed.sample(from, to);
        (testbed, sample)
    });
}

/// R-LEAVE-2: all daemons are restarted one after the other, without any effect on the client.
#[test]
#[ignore = "needs root: ./run test"]
fn rolling_restart_of_five_daemons_causes_no_outage() {
    measure_fault("47 rolling restart of all five daemons", MAX_GAP_WITHOUT_OUTAGE, || {
        let testbed = start_five_nodes();
        let from = now();
        for name in testbed.cluster.lab.host_names() {
            testbed.cluster.lab.kill_daemon(&name, false).unwrap();
            testbed.wait_for_status(&name, "the node has rejoined and sees all peers", |status| {
                status.quorum && status.nodes.iter().all(|node| node.online && node.state == "active")
            });
        }

        let to = testbed.observe_for(ms(500));
        let sample = testbed.sample(from, to);
        if sample.has_moved_from("a") {
            testbed.fail(&format!("a does not keep the address: {:?}", sample.ownership));
        }
        (testbed, sample)
    });
}

/// Harm: web servers, mail servers and their spares cannot share one haresources file, or a mail server is tried first
/// for a web site.
#[test]
#[ignore = "needs root: ./run test"]
fn web_and_mail_servers_share_one_configuration() {
    measure_fault(
        "48 a web server on standby; the next node is a mail server, the spare has it",
        DEADTIME + ms(200),
        || {
            let web = Cluster::service_script(&programs().helper, WEB_UDP_PORT, 80);
            let mail = "#!/bin/sh\ncase $1 in\nstart) touch /run/mail ;;\nstop) rm -f /run/mail ;;\n\
                    status) if [ -e /run/mail ]; then echo running; else echo stopped; exit 3; fi ;;\nesac\n";
            let files = ConfigFiles {
                haresources: "a 10.77.0.50/24/eth0 web\nb mail\n".into(),
                scripts: vec![("web".into(), web), ("mail".into(), mail.into())],
                ..ConfigFiles::default()
            };

            let testbed = Testbed::new(&["a", "b", "c", "d"], files, WEB_UDP_PORT);
            for (name, script) in [("a", "mail"), ("b", "web"), ("c", "web"), ("d", "mail")] {
                std::fs::remove_file(testbed.cluster.lab.host_dir(name).join("ha.d/resource.d").join(script)).unwrap();
                testbed.cluster.start(name).unwrap();
            }

            let runs_on = |status: &hearth_api::Status, nodes: [&str; 2]| {
                let owners = status.groups.iter().map(|group| group.node.as_deref());
                owners.eq(nodes.map(Some)) && status.groups.iter().all(|group| group.state == "started")
            };
            testbed.wait_for_status("d", "each group runs on a node that has its script", |status| {
                runs_on(status, ["a", "b"])
                    && status.nodes.iter().all(|node| node.online && node.missing_agents.len() == 1)
            });
            testbed.observe_for(2 * DEADTIME);

            let from = testbed.run_command("a", &["move", "--from", "a"]);
            testbed.wait_until_served_by("d", from);
            let status =
                testbed.wait_for_status("d", "the spare runs the web group", |status| runs_on(status, ["d", "b"]));
            if !status.failures.is_empty() || status.notes.iter().any(|note| note.contains("differs")) {
                testbed.fail(&format!("{status:?}"));
            }

            let to = testbed.observe_for(ms(500));
            let sample = testbed.sample(from, to);
            (testbed, sample)
        },
    );
}
