//! Tests that the cache agrees with the kernel, and counts the dumps that it needs for that.

use super::*;
use crate::{AddressAgent, AddressLoss, Carrier, NetEvent, NetworkWatcher};
use hearth_types::{AddressSpec, Timestamp};
use nix::sys::socket::{setsockopt, sockopt};
use std::time::Duration;

const MINUTE: Duration = Duration::from_secs(60);

fn ip(command: &str) {
    assert!(std::process::Command::new("ip").args(command.split(' ')).status().unwrap().success(), "{command}");
}

/// Enters a new network namespace, in which `w0` is up but has no carrier.
fn enter_namespace() {
    nix::sched::unshare(nix::sched::CloneFlags::CLONE_NEWNET).expect("root, to make a network namespace");
    ["link add w0 type veth peer name w1", "link set w0 up", "addr add 10.77.0.1/24 dev w0"].into_iter().for_each(ip);
}

fn spec(ip: &str, prefix: u8) -> AddressSpec {
    let ip = ip.parse().unwrap();
    AddressSpec { ip, prefix: Some(prefix), interface: Some("w0".into()), label: None, broadcast: None }
}

fn kernel_has(spec: &AddressSpec) -> bool {
    NetworkSnapshot::read().unwrap().find_address(spec).next().is_some()
}

#[test]
#[ignore = "needs root: ./run test"]
fn one_dump_and_the_events_give_the_kernels_lists_in_its_order() {
    enter_namespace();
    let cache = InterfaceCache::new().unwrap();
    let comparable = |snapshot: &NetworkSnapshot| {
        let addresses = snapshot.addresses.iter().filter(|address| address.ip.is_ipv4());
        let links = snapshot.links.values().map(|link| (link.name.clone(), link.is_up(), link.mac()));
        (addresses.map(|address| (address.ip, address.flags)).collect::<Vec<_>>(), links.collect::<Vec<_>>())
    };

    for command in [
        "addr add 10.77.0.2/24 dev w0",
        "addr add 10.77.0.3/24 dev w0",
        "addr add 10.78.0.1/24 dev w0",
        "addr change 10.77.0.2/24 dev w0 valid_lft 60 preferred_lft 60",
        "link set w0 address 02:00:00:00:00:07",
        "addr del 10.77.0.1/24 dev w0",
        "link add w3 type veth peer name w4",
        "link set w3 name w5",
        "link del w5",
        "link del w0",
    ] {
        crate::sysctl::set("ipv4", "w0", "promote_secondaries", 1).unwrap();
        ip(command);
        assert_eq!(comparable(&cache.snapshot().unwrap()), comparable(&NetworkSnapshot::read().unwrap()), "{command}");
    }
    assert_eq!(cache.dump_count(), 1);
}

/// Harm: moving hundreds of addresses takes quadratic time; or a stop misses an IPv6 address that has caused no event.
#[test]
#[ignore = "needs root: ./run test"]
fn starts_renewals_and_stops_need_no_dump() {
    enter_namespace();
    let agent = AddressAgent::new().unwrap();
    let both_families = |host| [spec(&format!("10.77.0.{host}"), 24), spec(&format!("fd77::{host}"), 64)];
    let specs: Vec<AddressSpec> = (50..100).flat_map(both_families).collect();
    for spec in &specs {
        assert!(agent.renew_all(&[spec], MINUTE, Duration::MAX, Timestamp(u64::MAX)).is_empty());
        agent.start(spec, Some(MINUTE), None).unwrap();
        assert!(agent.has_address(spec).unwrap(), "{}", spec.ip);
    }
    for spec in &specs {
        assert!(agent.withdraw(spec).unwrap() && !kernel_has(spec) && !agent.has_address(spec).unwrap(), "{}", spec.ip);
    }

    ip("addr add fd77::7/64 dev w0 nodad");
    assert!(agent.start(&spec("fd77::7", 64), None, None).unwrap_err().to_string().contains("not by hearthd"));
    assert_eq!(agent.interface_cache().dump_count(), 1);
}

/// Harm: the owner's main thread wakes ten times a second to read and compare addresses (R-LEASE-11).
#[test]
#[ignore = "needs root: ./run test"]
fn a_routine_renewal_causes_no_event() {
    enter_namespace();
    let (agent, spec) = (AddressAgent::new().unwrap(), spec("10.77.0.50", 24));
    agent.start(&spec, Some(MINUTE), None).unwrap();
    agent.interface_cache().snapshot().unwrap();
    agent.renew(&spec, MINUTE, Duration::MAX, Timestamp(u64::MAX)).unwrap();
    assert!(agent.interface_cache().events.receive().unwrap().iter().all(|event| event.kind != libc::RTM_NEWADDR));
}

/// Harm: a renewal restores an address just after another program has removed it. The address then counts as stopped,
/// and stays on this node when it moves.
#[test]
#[ignore = "needs root: ./run test"]
fn an_address_that_a_renewal_has_restored_is_found_and_removed() {
    enter_namespace();
    let (agent, spec) = (AddressAgent::new().unwrap(), spec("10.77.0.50", 24));
    let start_remove_and_renew = || {
        agent.start(&spec, Some(MINUTE), None).unwrap();
        ip("addr del 10.77.0.50/24 dev w0");
        agent.renew(&spec, MINUTE, Duration::MAX, Timestamp(u64::MAX)).unwrap();
        assert!(kernel_has(&spec));
    };

    start_remove_and_renew();
    assert!(agent.has_address(&spec).unwrap());
    start_remove_and_renew();
    assert!(agent.withdraw_all(&[(&spec).into()]).is_empty() && !kernel_has(&spec));
}

#[test]
#[ignore = "needs root: ./run test"]
fn lost_events_cost_one_dump_and_their_changes_are_reported() {
    enter_namespace();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let _context = runtime.enter();
    let (agent, spec) = (AddressAgent::new().unwrap(), spec("10.77.0.50", 24));
    let (cache, mut watcher) = (agent.interface_cache(), NetworkWatcher::start(&agent).unwrap());
    agent.start(&spec, None, None).unwrap();
    ip("link set w1 up");
    cache.reload().unwrap();
    assert_eq!(cache.watch_interfaces(["w0"]).unwrap(), [("w0".to_owned(), Carrier::Up)]);

    setsockopt(&cache.events, sockopt::RcvBuf, &0).unwrap();
    (0..20).for_each(|number| ip(&format!("addr add 10.78.0.{number}/32 dev w1")));
    ip("addr del 10.77.0.50/24 dev w0");
    ip("link set w0 down");
    let dumps = cache.dump_count();
    assert!(cache.snapshot().unwrap().find_address(&spec).next().is_none());
    assert_eq!(cache.dump_count(), dumps + 1);

    let events = runtime.block_on(watcher.next_events()).unwrap();
    assert!(events.contains(&NetEvent::AddressLost { ip: spec.ip.into(), loss: AddressLoss::Removed }), "{events:?}");
    assert!(events.contains(&NetEvent::Carrier { interface: "w0".into(), carrier: Carrier::Down }), "{events:?}");
}
