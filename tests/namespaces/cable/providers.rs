//! Tests `assigned::` against a mock provider that is slow, refuses requests or applies an old request late. Also tests
//! `probe::`.

use crate::clients::{IPV4_RESOURCE, await_log};
use crate::testbed::{ECHO_PORT, TIMEOUT, Testbed, ms};
use hearth_api::Status;
use hearth_lab::{ConfigFiles, Net, now, wait_until};
use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::path::PathBuf;
use std::time::Duration;

/// The mock provider. It keeps its state in the lab's directory, which all hosts can see. The file `holders` lists
/// every node that has had the address.
const MOCK_PROVIDER_SCRIPT: &str = r#"#!/bin/sh
cd "$HA_cloud" || exit 1
echo "$HA_CURHOST $*" >>calls
[ ! -e "hangs-$HA_CURHOST" ] || exec sleep 1000
[ ! -e "refuses-$HA_CURHOST" ] || { echo 'ERROR: 429 rate limit exceeded' >&2; exit 1; }
[ "$1" != take ] || [ ! -e "read-only-$HA_CURHOST" ] || { echo 'ERROR: 403 forbidden' >&2; exit 1; }
holder=$(tail -n 1 holders 2>/dev/null)
case $1 in
take | start) if [ -e slow ]; then echo "$HA_CURHOST" >>pending; else echo "$HA_CURHOST" >>holders; fi ;;
where) case $holder in "") echo nowhere ;; "$HA_CURHOST") echo here ;; *) echo elsewhere ;; esac ;;
monitor) [ "$holder" = "$HA_CURHOST" ] && [ "$OCF_RESKEY_zone" = one ] || exit 7 ;;
esac
"#;

struct MockCloud {
    testbed: Testbed,
    directory: PathBuf,
}

impl MockCloud {
    fn new(hosts: &[&str], resource: &str) -> MockCloud {
        let scripts = vec![("assigned-test".into(), MOCK_PROVIDER_SCRIPT.into())];
        let files =
            ConfigFiles { haresources: format!("a {IPV4_RESOURCE} {resource}\n"), scripts, ..ConfigFiles::default() };
        let mut testbed = Testbed::new(hosts, files, ECHO_PORT);

        let directory = testbed.cluster.lab.root_dir().to_owned();
        let settings = "monitor 100ms assigned\ntimeout monitor 2s assigned\ntimeout start 2s\n";
        testbed.files.ha_cf.push_str(&format!("{settings}env cloud={}\n", directory.display()));
        for name in hosts {
            testbed.cluster.write_config(name, &testbed.files).unwrap();
            let install = "mkdir /run/over /run/work && \
                mount -t overlay lab -o lowerdir=/usr/lib,upperdir=/run/over,workdir=/run/work /usr/lib && \
                install -D /mnt/ha.d/resource.d/assigned-test /usr/lib/ocf/resource.d/test/vip";
            testbed.cluster.lab.host(name).unwrap().run(&["sh", "-c", install]).unwrap();
        }

        MockCloud { testbed: testbed.start_all(), directory }
    }

    fn set_flag(&self, file: &str, exists: bool) {
        let path = self.directory.join(file);
        if exists { std::fs::write(path, "") } else { std::fs::remove_file(path) }.unwrap();
    }

    fn read_lines(&self, file: &str) -> Vec<String> {
        std::fs::read_to_string(self.directory.join(file)).unwrap_or_default().lines().map(str::to_owned).collect()
    }

    fn assign_address_to(&self, node: &str) {
        let mut holders = std::fs::File::options().append(true).open(self.directory.join("holders")).unwrap();
        writeln!(holders, "{node}").unwrap();
    }

    fn wait_for(&self, description: &str, condition: impl Fn() -> bool) {
        if wait_until(TIMEOUT, Duration::from_millis(10), || condition().then_some(())).is_none() {
            self.testbed
                .fail(&format!("timed out waiting for: {description}; holders: {:?}", self.read_lines("holders")));
        }
    }

    fn await_holder(&self, node: &str) {
        self.wait_for(node, || self.read_lines("holders").last().is_some_and(|holder| holder == node));
    }

    fn await_summary(&self, node: &str, text: &str) -> Status {
        self.testbed.wait_for_status(node, text, |status| status.summary.contains(text))
    }
}

/// Harm: an outage of the provider's API stops a healthy service, or an expired token is found only by the failover.
#[test]
#[ignore = "needs root: ./run test"]
fn a_provider_that_does_not_answer_changes_only_the_status() {
    let cloud = MockCloud::new(&["a", "b"], "assigned::test");
    let check = cloud.testbed.cluster.run_command("a", &["check", "-d", "/mnt/ha.d"]).unwrap().1;
    assert!(check.contains("10.77.0.50 is requested by assigned::test") && !check.contains("no-program"), "{check}");

    let (testbed, started_at, requests) = (&cloud.testbed, now(), cloud.read_lines("holders").len());
    for (fault, error) in [("refuses-a", "429 rate limit"), ("hangs-a", "2 s")] {
        cloud.set_flag(fault, true);
        let status = cloud.await_summary("b", "does not answer a; the service keeps running");
        assert_eq!((status.health.as_str(), status.groups[0].state.as_str()), ("degraded", "started"));
        assert!(status.summary.replace("2s", "2 s").contains(error), "{}", status.summary);
        cloud.set_flag(fault, false);
        testbed.wait_for_status("b", "the provider answers again", |status| status.health == "ok");
    }

    cloud.set_flag("refuses-b", true);
    cloud.await_summary("a", "a failover to b may not work");
    cloud.set_flag("refuses-b", false);
    testbed.wait_for_status("a", "the standby's credentials work again", |status| status.health == "ok");

    testbed.cluster.lab.kill_daemon("a", false).unwrap();
    testbed.wait_until_settled("a");
    assert!(!testbed.sample(started_at, now()).has_moved_from("a"));
    assert_eq!(
        cloud.read_lines("holders").len(),
        requests,
        "neither an unknown result nor a restart should cause a request"
    );
}

/// Harm: the status is healthy while the provider still sends clients to the old owner.
#[test]
#[ignore = "needs root: ./run test"]
fn a_slow_provider_is_an_outage_and_a_late_request_is_corrected() {
    let cloud = MockCloud::new(&["a", "b"], "assigned::test");
    cloud.set_flag("slow", true);
    let (_, output) = cloud.testbed.cluster.run_command("a", &["move", "--from", "a"]).unwrap();
    assert!(output.contains("Waiting for the provider"), "{output}");
    let status = cloud.await_summary("a", "Waiting for the provider to assign 10.77.0.50 to b");
    assert!(status.groups[0].is_down(), "{status:?}");

    cloud.wait_for("the request of b", || cloud.read_lines("pending").contains(&"b".to_owned()));
    cloud.set_flag("slow", false);
    cloud.assign_address_to("b");
    cloud.testbed.wait_until_settled("b");

    cloud.assign_address_to("a");
    cloud.await_holder("b");
    cloud.testbed.wait_until_settled("b");
}

/// Harm: Hearth undoes what an operator does at the provider during maintenance.
#[test]
#[ignore = "needs root: ./run test"]
fn maintenance_suspends_corrections() {
    let cloud = MockCloud::new(&["a", "b"], "assigned::test");
    cloud.testbed.run_command("a", &["maintenance", "on"]);
    let queries = || cloud.read_lines("calls").iter().filter(|call| call.starts_with("a where")).count();
    let await_queries = |count: usize| cloud.wait_for("further queries of a", || queries() >= count);
    await_queries(queries() + 3);

    cloud.assign_address_to("b");
    await_queries(queries() + 3);
    assert_eq!(cloud.read_lines("holders").last().unwrap(), "b");

    cloud.testbed.run_command("a", &["maintenance", "off"]);
    cloud.await_holder("a");
}

/// Harm: without a fence device the address never fails over, or a request that was refused once is never repeated.
#[test]
#[ignore = "needs root: ./run test"]
fn three_nodes_fail_over_without_fencing_through_a_rate_limit() {
    let mut cloud = MockCloud::new(&["a", "b", "c"], "assigned::test");
    ["refuses-b", "refuses-c"].into_iter().for_each(|fault| cloud.set_flag(fault, true));
    cloud.testbed.cluster.lab.power_off("a").unwrap();
    let is_refused = |status: &Status| status.summary.contains("Waiting for the provider") && status.health == "failed";
    let owner =
        cloud.testbed.wait_for_status("c", "the request is refused", is_refused).groups[0].node.clone().unwrap();

    cloud.set_flag(&format!("refuses-{owner}"), false);
    cloud.await_holder(&owner);
    cloud.testbed.wait_for_status("c", "the group is running", |status| status.groups[0].state == "started");
}

/// Harm: a group stays on a node whose token cannot move the address, or fails back to it again and again (R-TAKE-19).
#[test]
#[ignore = "needs root: ./run test"]
fn group_moves_on_if_the_provider_does_not_assign_its_address() {
    let mut cloud = MockCloud::new(&["a", "b", "c"], "assigned::test");
    cloud.set_flag("read-only-b", true);
    cloud.testbed.cluster.lab.power_off("a").unwrap();
    cloud.await_holder("c");
    assert!(cloud.read_lines("calls").iter().any(|call| call.starts_with("b take")));
    let status = cloud.await_summary("c", "did not assign 10.77.0.50 to b: `take` exited with 1");
    assert_eq!(status.groups[0].node.as_deref(), Some("c"));

    cloud.testbed.run_command("c", &["clear"]);
    cloud.testbed.wait_for_status("c", "b is a standby again", |status| !status.summary.contains("did not assign"));
}

/// Harm: the failover goes to a standby whose token is known to have expired.
#[test]
#[ignore = "needs root: ./run test"]
fn a_standby_that_reaches_the_provider_is_preferred() {
    let mut cloud = MockCloud::new(&["a", "b", "c"], "assigned::test");
    cloud.set_flag("refuses-b", true);
    cloud.await_summary("c", "a failover to b may not work");
    cloud.testbed.cluster.lab.power_off("a").unwrap();
    cloud.await_holder("c");
    assert!(!cloud.read_lines("calls").iter().any(|call| call.starts_with("b take")));
}

/// Harm: during an outage of the provider, the group is restarted on one node after the other.
#[test]
#[ignore = "needs root: ./run test"]
fn an_overdue_group_stays_until_another_node_reaches_the_provider() {
    let cloud = MockCloud::new(&["a", "b"], "assigned::test");
    cloud.set_flag("read-only-a", true);
    cloud.set_flag("hangs-b", true);
    cloud.assign_address_to("elsewhere");
    await_log(&cloud.testbed, "a", "The provider has not assigned 10.77.0.50");
    let status = cloud.await_summary("a", "a failover to b may not work");
    assert_eq!(status.groups[0].node.as_deref(), Some("a"));
    assert!(!cloud.read_lines("calls").iter().any(|call| call.starts_with("b take")));

    cloud.set_flag("hangs-b", false);
    cloud.await_holder("b");
}

/// Harm: a cloud image adds the assigned address at boot, and the group then starts nowhere.
#[test]
#[ignore = "needs root: ./run test"]
fn an_address_that_the_image_added_is_adopted_only_if_the_provider_confirms_it() {
    for node in ["a", "b"] {
        let mut cloud = MockCloud::new(&["a", "b"], "assigned::test");

        let cluster = &mut cloud.testbed.cluster;
        cluster.lab.freeze("b").unwrap();
        for name in ["a", "b"] {
            cluster.lab.power_off(name).unwrap();
        }
        for name in ["a", "b"] {
            cluster.lab.power_on(name).unwrap();
            cluster.start_echo_service(name, ECHO_PORT).unwrap();
            cloud.testbed.observer.attach_host(&cluster.lab, name).unwrap();
        }

        cluster.lab.host(node).unwrap().run(&["ip", "addr", "add", "10.77.0.50/24", "dev", "eth0"]).unwrap();
        cloud.assign_address_to("elsewhere");
        let queries =
            || cloud.read_lines("calls").iter().filter(|call| call.starts_with(&format!("{node} where"))).count();
        let queries_before = queries();
        ["a", "b"].into_iter().for_each(|name| cloud.testbed.cluster.start(name).unwrap());
        cloud.wait_for("queries about the preexisting address", || queries() > queries_before + 5);
        cloud.await_summary("a", "Hearth did not add it");

        cloud.assign_address_to(node);
        let is_healthy = |status: &Status| status.health == "ok" && status.groups[0].state == "started";
        let owner =
            cloud.testbed.wait_for_status("a", "the group is running", is_healthy).groups[0].node.clone().unwrap();
        cloud.testbed.wait_until_settled(&owner);
        // The address is now under the lease, and moves like any other.
        cloud.testbed.run_command(&owner, &["move", "--from", &owner]);
        cloud.testbed.wait_until_settled(if owner == "a" { "b" } else { "a" });
    }
}

/// Harm: both sides of a split take the address from each other for as long as it lasts.
#[test]
#[ignore = "needs root: ./run test"]
fn the_second_node_yields_in_a_split() {
    let cloud = MockCloud::new(&["a", "b"], "assigned::test");
    let before = cloud.read_lines("holders").len() - 1;
    cloud.testbed.cluster.lab.partition("a", "b").unwrap();
    cloud.await_summary("b", "b has yielded 10.77.0.50");

    let queries = || cloud.read_lines("calls").iter().filter(|call| call.starts_with("b where")).count();
    let queries_before = queries();
    cloud.wait_for("further queries of b", || queries() > queries_before + 5);
    let mut holders = cloud.read_lines("holders").split_off(before);
    holders.dedup();
    assert_eq!(holders, ["a", "b", "a", "b", "a"]);

    cloud.testbed.cluster.lab.heal().unwrap();
    let is_recovered =
        |status: &Status| status.nodes.iter().all(|node| node.online) && status.groups[0].state == "started";
    cloud.wait_for("the address is at the owner", || {
        let status = cloud.testbed.cluster.status("a").ok().filter(is_recovered);
        status.is_some_and(|status| status.groups[0].node.as_ref() == cloud.read_lines("holders").last())
    });
}

#[test]
#[ignore = "needs root: ./run test"]
fn an_ocf_agent_can_call_the_provider() {
    let cloud = MockCloud::new(&["a", "b"], "assigned::ocf:test:vip::zone=one");
    cloud.testbed.run_command("a", &["move", "--from", "a"]);
    cloud.await_holder("b");
    await_log(&cloud.testbed, "b", "10.77.0.50 is assigned to this node");
    assert!(!cloud.read_lines("calls").iter().any(|call| call.ends_with("stop")));
}

/// Returns whether the probe port answers a request with 200, or `None` if it accepts no connection.
pub fn query_probe_port(testbed: &Testbed, node: &str) -> Option<bool> {
    let address = (testbed.cluster.lab.address(node, Net::Service).unwrap(), 61000).into();
    let timeout = Duration::from_millis(300);
    let mut stream =
        testbed.cluster.lab.client().in_network(|| Ok(TcpStream::connect_timeout(&address, timeout)?)).ok()?;
    let mut response = String::new();
    stream.set_read_timeout(Some(timeout)).unwrap();
    let _ = stream.write_all(b"GET / HTTP/1.1\r\n\r\n").and_then(|()| stream.read_to_string(&mut response));
    Some(response.starts_with("HTTP/1.1 200 "))
}

pub fn await_probes(testbed: &Testbed, expected: [Option<bool>; 2]) {
    let results = || ["a", "b"].map(|node| query_probe_port(testbed, node));
    if wait_until(TIMEOUT, Duration::from_millis(20), || (results() == expected).then_some(())).is_none() {
        testbed.fail(&format!("the probes of a and b give {:?}, not {expected:?}", results()));
    }
}

/// Harm: a load balancer keeps selecting a frozen node, whose kernel still accepts connections.
#[test]
#[ignore = "needs root: ./run test"]
fn the_probe_port_follows_the_group_and_closes_on_a_frozen_node() {
    let files = ConfigFiles { haresources: format!("a {IPV4_RESOURCE} probe::61000\n"), ..ConfigFiles::default() };
    let testbed = Testbed::new_pair(files, ECHO_PORT).start_all();
    await_probes(&testbed, [Some(true), None]);

    let listen = || Ok(TcpListener::bind((Ipv4Addr::UNSPECIFIED, 61001))?);
    let conflicting_listener = testbed.cluster.lab.host("b").unwrap().in_network(listen).unwrap();
    let mut files = testbed.files.clone();
    files.haresources = format!("a {IPV4_RESOURCE} probe::61000 probe::61001\n");
    testbed.cluster.write_config("a", &files).unwrap();
    testbed.run_command("a", &["apply", "--yes", "-d", "/mnt/ha.d"]);

    testbed.run_command("a", &["move", "--from", "a"]);
    testbed.wait_for_status("a", "the port is in use", |status| {
        status.summary.contains("probe port 61001 cannot be opened")
    });
    drop(conflicting_listener);
    testbed.wait_until_settled("b");
    await_probes(&testbed, [None, Some(true)]);

    testbed.cluster.lab.freeze("b").unwrap();
    // Polling would fill the listen backlog of the frozen daemon, which would close the port even without the nftables
    // guard. So the test waits until the guard's timeout has expired, and connects only once.
    testbed.observe_for(ms(1500));
    assert_eq!(query_probe_port(&testbed, "b"), None);
    await_probes(&testbed, [Some(true), None]);
    testbed.cluster.lab.thaw("b").unwrap();
}
