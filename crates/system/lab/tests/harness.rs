//! Tests of the lab itself: addresses are assigned manually, faults with a known effect are injected, and the
//! measurements are checked.
//!
//! These tests need root and namespaces, and fail without them.

use hearth_lab::{
    AddressChangeKind, AddressWatch, Client, Direction, Flood, HelperCommand, Lab, LabOptions, Net, Observer,
    StallMeter, Verdict, check_limit, millis, now, wait_until,
};
use nix::sys::signal::Signal;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::path::Path;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

const ADDRESS: Ipv4Addr = Ipv4Addr::new(10, 77, 0, 50);
const UDP_PORT: u16 = 7777;
const PROBE_INTERVAL: u64 = 4_000_000;

/// Serialises the tests in this file, so that they do not disturb each other's measurements.
fn lock_exclusive() -> MutexGuard<'static, ()> {
    static LOCK: Mutex<()> = Mutex::new(());
    LOCK.lock().unwrap_or_else(PoisonError::into_inner)
}

fn helper() -> HelperCommand {
    HelperCommand { program: env!("CARGO_BIN_EXE_hearth-labhost").into(), args: Vec::new() }
}

fn start_lab() -> Lab {
    let base_dir = Path::new(env!("CARGO_TARGET_TMPDIR")).to_owned();
    let lab = Lab::new(&LabOptions { helper: helper(), base_dir, hosts: vec!["a".into(), "b".into()] }).unwrap();
    for name in ["a", "b"] {
        start_service(&lab, name);
    }
    lab
}

fn start_service(lab: &Lab, name: &str) {
    let mut command = lab.host(name).unwrap().command(helper().program);
    command.args(["serve", "--udp", "7777", "--http", "80", "--daemon", "--pidfile", "/run/s.pid"]);
    let output = command.output().unwrap();
    assert!(output.status.success(), "{output:?}");
}

fn add_address(lab: &Lab, name: &str) {
    let interface = "eth0";
    lab.host(name).unwrap().run(&["ip", "addr", "add", "10.77.0.50/24", "dev", interface]).unwrap();
    lab.host(name).unwrap().run(&["arping", "-q", "-c", "1", "-U", "-I", interface, "10.77.0.50"]).unwrap();
}

fn remove_address(lab: &Lab, name: &str) {
    lab.host(name).unwrap().run(&["ip", "addr", "del", "10.77.0.50/24", "dev", "eth0"]).unwrap();
}

fn start_client(lab: &Lab) -> Client {
    Client::start(lab.client(), SocketAddrV4::new(ADDRESS, UDP_PORT), 2_000_000).unwrap()
}

fn wait_for<T>(description: &str, condition: impl FnMut() -> Option<T>) -> T {
    wait_until(Duration::from_secs(5), Duration::from_millis(2), condition)
        .unwrap_or_else(|| panic!("not in 5 s: {description}"))
}

fn wait_for_response_from(client: &Client, name: &str) -> u64 {
    wait_for(name, || (client.last_responder(now() - 10_000_000)? == name).then(now))
}

#[test]
#[ignore = "needs root: ./run test"]
fn client_gap_matches_the_outage_and_both_owners_are_identified() {
    let _exclusive = lock_exclusive();
    let stalls = StallMeter::start().unwrap();
    let lab = start_lab();
    add_address(&lab, "a");
    let (client, observer) = (start_client(&lab), Observer::start(&lab, ADDRESS, UDP_PORT, PROBE_INTERVAL).unwrap());
    let from = wait_for_response_from(&client, "a");
    // The measured interval begins at `from`. It must contain a response from a, or nothing would show that a had the
    // address.
    wait_for("a response within the measured interval", || client.last_responder(from + 10_000_000));

    remove_address(&lab, "a");
    let removed_at = now();
    wait_for("300 ms", || (now() > removed_at + 300_000_000).then_some(()));
    add_address(&lab, "b");
    let to = wait_for_response_from(&client, "b");

    let stats = client.stats(from, to);
    let ownership = observer.ownership(from, to);
    let stalled = stalls.total_stall_time(from, to);
    assert!(stats.longest_gap > 295_000_000, "{stats:?}");
    assert!(
        stats.longest_gap < 400_000_000 + stalled,
        "{} ms, stalled {} ms",
        millis(stats.longest_gap),
        millis(stalled)
    );
    assert!(stats.lost_requests > 100 && stats.responses_by_host.len() == 2, "{stats:?}");
    assert_eq!(ownership.owner_sequence(), ["a", "b"]);
    assert_eq!(ownership.overlap, 0, "{ownership:?}");
}

#[test]
#[ignore = "needs root: ./run test"]
fn observer_sees_two_owners_even_if_the_client_reaches_only_one() {
    let _exclusive = lock_exclusive();
    let lab = start_lab();
    add_address(&lab, "a");
    let (client, observer) = (start_client(&lab), Observer::start(&lab, ADDRESS, UDP_PORT, PROBE_INTERVAL).unwrap());
    let from = wait_for_response_from(&client, "a");

    // Host b is cut off from all others, but the observer still probes it.
    lab.drop_packets("b", &Net::ALL, &Direction::BOTH).unwrap();
    let begin = now();
    lab.host("b").unwrap().run(&["ip", "addr", "add", "10.77.0.50/24", "dev", "eth0"]).unwrap();
    wait_for("both answer", || (observer.responding_hosts().len() == 2).then_some(()));
    wait_for("200 ms", || (now() > begin + 200_000_000).then_some(()));

    remove_address(&lab, "b");
    let end = now();
    wait_for("one answers", || (observer.responding_hosts() == ["a"]).then_some(()));

    let ownership = observer.ownership(from, now());
    assert!(ownership.overlap > 150_000_000 && ownership.overlap <= end - begin + PROBE_INTERVAL, "{ownership:?}");
    assert!(client.stats(from, now()).responses_by_host.keys().eq(["a"]), "only a should have answered the client");
}

#[test]
#[ignore = "needs root: ./run test"]
fn power_cycle_keeps_only_the_host_directory_and_changes_the_boot_id() {
    let _exclusive = lock_exclusive();
    let mut lab = start_lab();
    let boot_id = ["cat", "/proc/sys/kernel/random/boot_id"];
    let before = lab.host("a").unwrap().run(&boot_id).unwrap();
    assert_eq!(lab.host("a").unwrap().run(&boot_id).unwrap(), before);
    lab.host("a").unwrap().run(&["sh", "-c", "echo kept > /mnt/state/x; echo lost > /run/x"]).unwrap();

    add_address(&lab, "a");
    let (client, observer) = (start_client(&lab), Observer::start(&lab, ADDRESS, UDP_PORT, PROBE_INTERVAL).unwrap());
    wait_for_response_from(&client, "a");

    let powered_off_at = lab.power_off("a").unwrap();
    wait_for("nobody answers", || observer.responding_hosts().is_empty().then_some(()));
    lab.power_on("a").unwrap();
    observer.attach_host(&lab, "a").unwrap();

    let a = lab.host("a").unwrap();
    assert_ne!(a.run(&boot_id).unwrap(), before);
    assert_eq!(a.run(&["cat", "/mnt/state/x"]).unwrap(), "kept\n");
    assert!(a.run(&["cat", "/run/x"]).is_err());
    assert_eq!(a.run(&["hostname"]).unwrap(), "a\n");

    start_service(&lab, "a");
    add_address(&lab, "a");
    let recovered_at = wait_for_response_from(&client, "a");
    assert!(client.stats(powered_off_at, recovered_at).lost_requests > 0);
    wait_for("a answers the observer again", || (observer.responding_hosts() == ["a"]).then_some(()));
}

#[test]
#[ignore = "needs root: ./run test"]
fn pulled_cable_loses_carrier_but_dropped_packets_do_not() {
    let _exclusive = lock_exclusive();
    let lab = start_lab();
    let carrier = |name: &str, interface: &str| {
        lab.host(name).unwrap().run(&["cat", &format!("/sys/class/net/{interface}/carrier")]).unwrap().trim().to_owned()
    };
    let can_reach = |address: &str| {
        let source = lab.host("a").unwrap();
        source.run(&["ping", "-q", "-c", "1", "-W", "0.2", address]).is_ok()
    };

    assert_eq!((carrier("a", "eth0"), carrier("a", "eth1")), ("1".into(), "1".into()));
    assert!(can_reach("10.77.0.11") && can_reach("10.78.0.11") && can_reach("10.77.0.1"));

    lab.pull_cables("a", &[Net::Service]).unwrap();
    assert_eq!((carrier("a", "eth0"), carrier("a", "eth1")), ("0".into(), "1".into()));
    assert!(!can_reach("10.77.0.11") && can_reach("10.78.0.11"));
    lab.reconnect_cables("a", &[Net::Service]).unwrap();
    wait_for("b is reachable again", || can_reach("10.77.0.11").then_some(()));

    lab.drop_packets("a", &[Net::Heartbeat], &[Direction::In]).unwrap();
    assert_eq!(carrier("a", "eth1"), "1");
    assert!(!can_reach("10.78.0.11") && can_reach("10.77.0.11"));
    lab.heal().unwrap();
    wait_for("healed", || can_reach("10.78.0.11").then_some(()));
}

#[test]
#[ignore = "needs root: ./run test"]
fn frozen_host_stops_serving_but_its_kernel_answers_arp() {
    let _exclusive = lock_exclusive();
    let lab = start_lab();
    add_address(&lab, "a");
    let (client, observer) = (start_client(&lab), Observer::start(&lab, ADDRESS, UDP_PORT, PROBE_INTERVAL).unwrap());
    wait_for_response_from(&client, "a");

    let frozen = lab.freeze("a").unwrap();
    assert!(lab.host("a").unwrap().processes().iter().all(|process| process.state == 'T'));
    wait_for("the client gets no responses", || client.last_responder(now() - 100_000_000).is_none().then_some(()));
    assert_eq!(observer.responding_hosts(), ["a"], "the kernel should still answer ARP");

    lab.thaw("a").unwrap();
    let thawed = wait_for_response_from(&client, "a");
    assert!(client.stats(frozen, thawed).longest_gap > 90_000_000);
}

#[test]
#[ignore = "needs root: ./run test"]
fn address_changes_are_recorded_and_an_interface_can_be_replaced() {
    let _exclusive = lock_exclusive();
    let lab = start_lab();
    let a = lab.host("a").unwrap();
    let watch = AddressWatch::start(a).unwrap();
    add_address(&lab, "a");
    remove_address(&lab, "a");

    let kinds = wait_for("two events", || {
        let changes = watch.changes_since(0);
        let matching: Vec<_> =
            changes.iter().filter(|change| change.address == ADDRESS).map(|change| change.kind).collect();
        (matching.len() == 2).then_some(matching)
    });
    assert_eq!(kinds, [AddressChangeKind::Present, AddressChangeKind::Removed]);

    a.run(&["ip", "link", "del", "eth1"]).unwrap();
    lab.add_interface("a", Net::Heartbeat).unwrap();
    wait_for("the new interface works", || a.run(&["ping", "-q", "-c", "1", "-W", "0.2", "10.78.0.11"]).ok());
}

#[test]
#[ignore = "needs root: ./run test"]
fn a_flood_arrives_at_its_rate() {
    let _exclusive = lock_exclusive();
    let lab = start_lab();
    let b = lab.host("b").unwrap();
    // Send b continuous traffic on the heartbeat network, so that the flood has packets to copy.
    let send_loop = "while :; do echo x > /dev/udp/10.78.0.11/7777; sleep 0.02; done";
    lab.host("a")
        .unwrap()
        .spawn_detached(&["bash", "-c", send_loop], &[], &lab.host_dir("a").join("log/talk"))
        .unwrap();
    let received_packets = || {
        let text = b.run(&["cat", "/sys/class/net/eth1/statistics/rx_packets"]).unwrap();
        text.trim().parse::<u64>().unwrap()
    };

    let before = received_packets();
    let flood = Flood::start(&lab, "b", Net::Heartbeat, 20_000, Duration::from_millis(500)).unwrap();
    let stats = flood.wait_until_sent();
    assert!(stats.packets() > 8_000, "{stats:?}");
    assert!(stats.forged > 1000 && stats.truncated > 1000 && stats.replayed > 1000, "{stats:?}");
    wait_for("the packets arrive", || (received_packets() - before >= stats.packets() * 9 / 10).then_some(()));
}

#[test]
#[ignore = "needs root: ./run test"]
fn dropping_the_lab_leaves_no_processes_or_files() {
    let _exclusive = lock_exclusive();
    let lab = start_lab();
    let (init_pid, disk) = (lab.host("a").unwrap().pid(), lab.root_dir().to_owned());
    let others: Vec<i32> = lab.host("a").unwrap().processes().iter().map(|process| process.pid).collect();
    assert!(!others.is_empty() && disk.exists());

    drop(lab);
    let has_exited = |pid: &i32| !Path::new(&format!("/proc/{pid}")).exists();
    wait_for("processes are gone", || (has_exited(&init_pid) && others.iter().all(has_exited)).then_some(()));
    assert!(!disk.exists());
}

#[test]
#[ignore = "needs root: ./run test"]
fn processes_of_a_host_can_be_killed_one_by_one() {
    let _exclusive = lock_exclusive();
    let lab = start_lab();
    let a = lab.host("a").unwrap();
    for process in a.processes() {
        a.signal(&process, Signal::SIGKILL).unwrap();
    }
    wait_for("no process is left", || a.processes().is_empty().then_some(()));
}

#[test]
#[ignore = "needs root: ./run test"]
fn stalled_run_is_inconclusive() {
    assert_eq!(check_limit(10, 10, 0), Verdict::WithinLimit);
    assert_eq!(check_limit(30, 10, 5), Verdict::Exceeded);
    assert_eq!(check_limit(30, 10, 25), Verdict::Inconclusive(25));
}
