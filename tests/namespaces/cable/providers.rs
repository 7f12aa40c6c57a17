//! `assigned::` against a stand-in provider that is slow, refuses requests or applies an old one late; and `probe::`.

use crate::bench::{Bench, PATIENCE, UDP, ms};
use crate::clients::{V4, await_log};
use hearth_control::Status;
use hearth_lab::{Files, Net, now, wait_until};
use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::path::PathBuf;
use std::time::Duration;

/// The provider's state is in the lab's directory, which all machines see. `holders` lists every node that has had the address.
const PROVIDER: &str = r#"#!/bin/sh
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

struct Cloud {
    bench: Bench,
    directory: PathBuf,
}

impl Cloud {
    fn new(machines: &[&str], word: &str) -> Cloud {
        let scripts = vec![("assigned-test".into(), PROVIDER.into())];
        let files = Files { haresources: format!("a {V4} {word}\n"), scripts, ..Files::default() };
        let mut bench = Bench::of(machines, files, UDP);
        let directory = bench.cluster.lab.disk().to_owned();
        let settings = "monitor 100ms assigned\ntimeout monitor 2s assigned\ntimeout start 2s\n";
        bench.files.ha_cf.push_str(&format!("{settings}env cloud={}\n", directory.display()));
        for name in machines {
            bench.cluster.write(name, &bench.files).unwrap();
            let install = "mkdir /run/over /run/work && \
                mount -t overlay lab -o lowerdir=/usr/lib,upperdir=/run/over,workdir=/run/work /usr/lib && \
                install -D /mnt/ha.d/resource.d/assigned-test /usr/lib/ocf/resource.d/test/vip";
            bench.cluster.lab.machine(name).unwrap().run(&["sh", "-c", install]).unwrap();
        }
        Cloud { bench: bench.warm(), directory }
    }

    fn set(&self, file: &str, exists: bool) {
        let path = self.directory.join(file);
        if exists { std::fs::write(path, "") } else { std::fs::remove_file(path) }.unwrap();
    }

    fn lines(&self, file: &str) -> Vec<String> {
        std::fs::read_to_string(self.directory.join(file)).unwrap_or_default().lines().map(str::to_owned).collect()
    }

    fn assign(&self, node: &str) {
        writeln!(std::fs::File::options().append(true).open(self.directory.join("holders")).unwrap(), "{node}")
            .unwrap();
    }

    fn until(&self, what: &str, holds: impl Fn() -> bool) {
        if wait_until(PATIENCE, Duration::from_millis(10), || holds().then_some(())).is_none() {
            self.bench.fail(&format!("not seen: {what}; holders: {:?}", self.lines("holders")));
        }
    }

    fn await_holder(&self, node: &str) {
        self.until(node, || self.lines("holders").last().is_some_and(|it| it == node));
    }

    fn await_summary(&self, node: &str, text: &str) -> Status {
        self.bench.wait(node, text, |status| status.summary.contains(text))
    }
}

/// Harm: an outage of the provider's API stops a healthy service, or an expired token is found only by the failover.
#[test]
#[ignore = "needs root: ./run test"]
fn a_provider_that_does_not_answer_changes_only_the_status() {
    let cloud = Cloud::new(&["a", "b"], "assigned::test");
    let check = cloud.bench.cluster.order("a", &["check", "-d", "/mnt/ha.d"]).unwrap().1;
    assert!(check.contains("10.77.0.50 is requested by assigned::test") && !check.contains("no-program"), "{check}");
    let (bench, began, requests) = (&cloud.bench, now(), cloud.lines("holders").len());
    for (fault, error) in [("refuses-a", "429 rate limit"), ("hangs-a", "2 s")] {
        cloud.set(fault, true);
        let status = cloud.await_summary("b", "does not answer a; the service keeps running");
        assert_eq!((status.health.as_str(), status.groups[0].state.as_str()), ("degraded", "started"));
        assert!(status.summary.replace("2s", "2 s").contains(error), "{}", status.summary);
        cloud.set(fault, false);
        bench.wait("b", "the provider answers again", |status| status.health == "ok");
    }
    cloud.set("refuses-b", true);
    cloud.await_summary("a", "a failover to b may not work");
    cloud.set("refuses-b", false);
    bench.wait("a", "the standby's credentials work again", |status| status.health == "ok");
    bench.cluster.lab.kill_daemon("a", false).unwrap();
    bench.settled("a");
    assert!(!bench.sample(began, now()).has_left("a"));
    assert_eq!(cloud.lines("holders").len(), requests, "neither unknown nor a restart causes a request");
}

/// Harm: status says that all is well while the provider still sends clients to the old owner.
#[test]
#[ignore = "needs root: ./run test"]
fn a_slow_provider_is_an_outage_and_a_late_request_is_corrected() {
    let cloud = Cloud::new(&["a", "b"], "assigned::test");
    cloud.set("slow", true);
    let (_, said) = cloud.bench.cluster.order("a", &["standby"]).unwrap();
    assert!(said.contains("Waiting for the provider"), "{said}");
    let status = cloud.await_summary("a", "Waiting for the provider to assign 10.77.0.50 to b");
    assert!(status.groups[0].is_down(), "{status:?}");
    cloud.until("the request of b", || cloud.lines("pending").contains(&"b".to_owned()));
    cloud.set("slow", false);
    cloud.assign("b");
    cloud.bench.settled("b");
    cloud.assign("a");
    cloud.await_holder("b");
    cloud.bench.settled("b");
}

/// Harm: Hearth undoes what an operator does at the provider during maintenance.
#[test]
#[ignore = "needs root: ./run test"]
fn maintenance_suspends_corrections() {
    let cloud = Cloud::new(&["a", "b"], "assigned::test");
    cloud.bench.order("a", &["maintenance", "on"]);
    let queries = || cloud.lines("calls").iter().filter(|call| call.starts_with("a where")).count();
    let await_queries = |count: usize| cloud.until("further queries of a", || queries() >= count);
    await_queries(queries() + 3);
    cloud.assign("b");
    await_queries(queries() + 3);
    assert_eq!(cloud.lines("holders").last().unwrap(), "b");
    cloud.bench.order("a", &["maintenance", "off"]);
    cloud.await_holder("a");
}

/// Harm: without a fence device the address never fails over, or a request that was refused once is never repeated.
#[test]
#[ignore = "needs root: ./run test"]
fn three_nodes_fail_over_without_fencing_through_a_rate_limit() {
    let mut cloud = Cloud::new(&["a", "b", "c"], "assigned::test");
    ["refuses-b", "refuses-c"].into_iter().for_each(|fault| cloud.set(fault, true));
    cloud.bench.cluster.lab.power_off("a").unwrap();
    let is_refused = |status: &Status| status.summary.contains("Waiting for the provider") && status.health == "failed";
    let owner = cloud.bench.wait("c", "the request is refused", is_refused).groups[0].node.clone().unwrap();
    cloud.set(&format!("refuses-{owner}"), false);
    cloud.await_holder(&owner);
    cloud.bench.wait("c", "the group is running", |status| status.groups[0].state == "started");
}

/// Harm: a group stays on a node whose token cannot move the address, or fails back to it again and again (R-TAKE-19).
#[test]
#[ignore = "needs root: ./run test"]
fn a_group_whose_address_does_not_arrive_moves_on() {
    let mut cloud = Cloud::new(&["a", "b", "c"], "assigned::test");
    cloud.set("read-only-b", true);
    cloud.bench.cluster.lab.power_off("a").unwrap();
    cloud.await_holder("c");
    assert!(cloud.lines("calls").iter().any(|call| call.starts_with("b take")));
    let status = cloud.await_summary("c", "did not assign 10.77.0.50 to b: `take` exited with 1");
    assert_eq!(status.groups[0].node.as_deref(), Some("c"));
    cloud.bench.order("c", &["clear"]);
    cloud.bench.wait("c", "b is a standby again", |status| !status.summary.contains("did not assign"));
}

/// Harm: the failover goes to a standby whose token is known to have expired.
#[test]
#[ignore = "needs root: ./run test"]
fn a_standby_that_reaches_the_provider_is_preferred() {
    let mut cloud = Cloud::new(&["a", "b", "c"], "assigned::test");
    cloud.set("refuses-b", true);
    cloud.await_summary("c", "a failover to b may not work");
    cloud.bench.cluster.lab.power_off("a").unwrap();
    cloud.await_holder("c");
    assert!(!cloud.lines("calls").iter().any(|call| call.starts_with("b take")));
}

/// Harm: during an outage of the provider, the group is restarted on one node after the other.
#[test]
#[ignore = "needs root: ./run test"]
fn an_overdue_group_stays_until_another_node_reaches_the_provider() {
    let cloud = Cloud::new(&["a", "b"], "assigned::test");
    cloud.set("read-only-a", true);
    cloud.set("hangs-b", true);
    cloud.assign("elsewhere");
    await_log(&cloud.bench, "a", "The provider has not assigned 10.77.0.50");
    let status = cloud.await_summary("a", "a failover to b may not work");
    assert_eq!(status.groups[0].node.as_deref(), Some("a"));
    assert!(!cloud.lines("calls").iter().any(|call| call.starts_with("b take")));
    cloud.set("hangs-b", false);
    cloud.await_holder("b");
}

/// Harm: a cloud image adds the assigned address at boot, and the group then starts nowhere.
#[test]
#[ignore = "needs root: ./run test"]
fn an_address_that_the_image_added_is_adopted_only_if_the_provider_confirms_it() {
    for node in ["a", "b"] {
        let mut cloud = Cloud::new(&["a", "b"], "assigned::test");
        let cluster = &mut cloud.bench.cluster;
        cluster.lab.freeze("b").unwrap();
        for name in ["a", "b"] {
            cluster.lab.power_off(name).unwrap();
        }
        for name in ["a", "b"] {
            cluster.lab.power_on(name).unwrap();
            cluster.serve(name, UDP).unwrap();
            cloud.bench.observer.attach(&cluster.lab, name).unwrap();
        }
        cluster.lab.machine(node).unwrap().run(&["ip", "addr", "add", "10.77.0.50/24", "dev", "eth0"]).unwrap();
        cloud.assign("elsewhere");
        let queries = || cloud.lines("calls").iter().filter(|call| call.starts_with(&format!("{node} where"))).count();
        let seen = queries();
        ["a", "b"].into_iter().for_each(|name| cloud.bench.cluster.start(name).unwrap());
        cloud.until("queries about the foreign address", || queries() > seen + 5);
        cloud.await_summary("a", "Hearth did not add it");
        cloud.assign(node);
        let is_healthy = |status: &Status| status.health == "ok" && status.groups[0].state == "started";
        let owner = cloud.bench.wait("a", "the group is running", is_healthy).groups[0].node.clone().unwrap();
        cloud.bench.settled(&owner);
        // The address is now under the lease, and moves like any other.
        cloud.bench.order(&owner, &["standby"]);
        cloud.bench.settled(if owner == "a" { "b" } else { "a" });
    }
}

/// Harm: both sides of a split take the address from each other for as long as it lasts.
#[test]
#[ignore = "needs root: ./run test"]
fn the_second_node_yields_in_a_split() {
    let cloud = Cloud::new(&["a", "b"], "assigned::test");
    let before = cloud.lines("holders").len() - 1;
    cloud.bench.cluster.lab.part("a", "b").unwrap();
    cloud.await_summary("b", "b has yielded 10.77.0.50");
    let queries = || cloud.lines("calls").iter().filter(|call| call.starts_with("b where")).count();
    let seen = queries();
    cloud.until("further queries of b", || queries() > seen + 5);
    let mut holders = cloud.lines("holders").split_off(before);
    holders.dedup();
    assert_eq!(holders, ["a", "b", "a", "b", "a"]);
    cloud.bench.cluster.lab.heal().unwrap();
    let is_whole = |status: &Status| status.nodes.iter().all(|node| node.online) && status.groups[0].state == "started";
    cloud.until("the address is at the owner", || {
        let status = cloud.bench.cluster.status("a").ok().filter(is_whole);
        status.is_some_and(|status| status.groups[0].node.as_ref() == cloud.lines("holders").last())
    });
}

#[test]
#[ignore = "needs root: ./run test"]
fn an_ocf_agent_can_call_the_provider() {
    let cloud = Cloud::new(&["a", "b"], "assigned::ocf:test:vip::zone=one");
    cloud.bench.order("a", &["standby"]);
    cloud.await_holder("b");
    await_log(&cloud.bench, "b", "10.77.0.50 is assigned to this node");
    assert!(!cloud.lines("calls").iter().any(|call| call.ends_with("stop")));
}

/// Returns `None` if the port takes no connection, and else whether it answers a request with 200.
pub fn probe(bench: &Bench, node: &str) -> Option<bool> {
    let to = (bench.cluster.lab.address(node, Net::Service).unwrap(), 61000).into();
    let timeout = Duration::from_millis(300);
    let mut stream = bench.cluster.lab.client().in_network(|| Ok(TcpStream::connect_timeout(&to, timeout)?)).ok()?;
    let mut response = String::new();
    stream.set_read_timeout(Some(timeout)).unwrap();
    let _ = stream.write_all(b"GET / HTTP/1.1\r\n\r\n").and_then(|()| stream.read_to_string(&mut response));
    Some(response.starts_with("HTTP/1.1 200 "))
}

pub fn await_probes(bench: &Bench, expected: [Option<bool>; 2]) {
    let seen = || ["a", "b"].map(|node| probe(bench, node));
    if wait_until(PATIENCE, Duration::from_millis(20), || (seen() == expected).then_some(())).is_none() {
        bench.fail(&format!("the probes of a and b give {:?}, not {expected:?}", seen()));
    }
}

/// Harm: a load balancer goes on selecting a frozen node, whose kernel still accepts connections.
#[test]
#[ignore = "needs root: ./run test"]
fn the_probe_port_follows_the_group_and_closes_on_a_frozen_node() {
    let files = Files { haresources: format!("a {V4} probe::61000\n"), ..Files::default() };
    let bench = Bench::cold(files, UDP).warm();
    await_probes(&bench, [Some(true), None]);
    let listen = || Ok(TcpListener::bind((Ipv4Addr::UNSPECIFIED, 61001))?);
    let squatter = bench.cluster.lab.machine("b").unwrap().in_network(listen).unwrap();
    let mut files = bench.files.clone();
    files.haresources = format!("a {V4} probe::61000 probe::61001\n");
    bench.cluster.write("a", &files).unwrap();
    bench.order("a", &["apply", "--yes", "-d", "/mnt/ha.d"]);
    bench.order("a", &["standby"]);
    bench.wait("a", "the port is in use", |status| status.summary.contains("probe port 61001 cannot be opened"));
    drop(squatter);
    bench.settled("b");
    await_probes(&bench, [None, Some(true)]);
    bench.cluster.lab.freeze("b").unwrap();
    // Polling would fill the frozen daemon's backlog, which closes the port even without the guard. So wait out the lifetime.
    bench.watch(ms(1500));
    assert_eq!(probe(&bench, "b"), None);
    await_probes(&bench, [Some(true), None]);
    bench.cluster.lab.thaw("b").unwrap();
}
