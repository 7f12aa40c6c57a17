//! Tests of address lifetimes (R-LEASE-11) and of the behaviour that users expect from IPaddr2.

use crate::netns::{connect_pair, run, wait_until};
use hearth_net::{AddressAgent, NetworkSnapshot};
use hearth_types::{
    AddressSpec, AgentClass, OnStopFail, OpAction, OpId, OpOutcome, OpRequest, OpTimeouts, ResourceKind, ResourceSpec,
    Timestamp,
};
use nix::time::{ClockId, clock_gettime};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

pub fn spec(ip: &str) -> AddressSpec {
    AddressSpec { ip: ip.parse().unwrap(), prefix: None, interface: None, label: None, broadcast: None }
}

pub fn now() -> Timestamp {
    let now = clock_gettime(ClockId::CLOCK_BOOTTIME).unwrap();
    Timestamp(now.tv_sec() as u64 * 1_000_000_000 + now.tv_nsec() as u64)
}

pub fn make_address_request(
    action: OpAction,
    spec: &AddressSpec,
    lifetime: Option<Duration>,
    not_after: Option<Timestamp>,
) -> OpRequest {
    let resource = ResourceSpec {
        id: "address".into(),
        class: AgentClass::Native,
        agent: "IPaddr2".into(),
        args: Vec::new(),
        kind: ResourceKind::Address(spec.clone()),
        exclusive_objects: Default::default(),
        timeouts: OpTimeouts::default(),
        monitor: None,
        on_stop_fail: OnStopFail::Block,
        probe_before_add: true,
        is_declared_data: false,
    };
    let timeout = Duration::from_secs(1);
    OpRequest {
        id: OpId(1),
        action,
        resource: Arc::new(resource),
        timeout,
        lifetime,
        not_after,
        options: Default::default(),
    }
}

fn list_addresses() -> String {
    String::from_utf8(std::process::Command::new("ip").args(["addr", "show"]).output().unwrap().stdout).unwrap()
}

#[test]
#[ignore = "needs root: ./run test"]
fn address_lifecycle_uses_the_settings_of_the_local_network() {
    let _peer = connect_pair();
    let agent = AddressAgent::new().unwrap();
    let v4 = AddressSpec { label: Some("0".into()), ..spec("10.77.0.50") };
    let lifetime = Some(Duration::from_millis(1500));
    for (spec, line) in
        [(&v4, "10.77.0.50/24 brd 10.77.0.255 scope global secondary"), (&spec("fd77::50"), "fd77::50/64")]
    {
        let run =
            |action| agent.run(&make_address_request(action, spec, lifetime, Some(now() + Duration::from_secs(5))));
        assert_eq!(run(OpAction::Probe), OpOutcome::NotRunning);
        assert_eq!(run(OpAction::Monitor), OpOutcome::NotRunning);
        for _ in 0..2 {
            assert_eq!(run(OpAction::Start), OpOutcome::Ok);
            assert_eq!(run(OpAction::Probe), OpOutcome::Ok);
            assert_eq!(run(OpAction::Monitor), OpOutcome::Ok);
        }

        let listing = list_addresses();
        assert!(listing.contains(line), "{line} is missing in {listing}");
        let preferred = if spec.ip.is_ipv4() { 2 } else { 0 };
        assert!(listing.contains(&format!("valid_lft 2sec preferred_lft {preferred}sec")), "{listing}");
        assert!(
            listing.contains(&format!("{line} dynamic"))
                || listing.contains(&format!("{line} scope global nodad deprecated dynamic")),
            "{listing}"
        );

        assert_eq!(agent.held().addresses(), [spec.ip]);
        for _ in 0..2 {
            assert_eq!(run(OpAction::Stop), OpOutcome::Ok);
            assert_eq!(run(OpAction::Probe), OpOutcome::NotRunning);
        }
        assert!(agent.held().addresses().is_empty());
    }

    assert_eq!(std::fs::read_to_string("/proc/sys/net/ipv4/conf/eth0/promote_secondaries").unwrap(), "1\n");
    let permanent = make_address_request(OpAction::Start, &v4, None, None);
    assert_eq!(agent.run(&permanent), OpOutcome::Ok);
    assert!(list_addresses().contains("global secondary eth0:0\n       valid_lft forever"), "{}", list_addresses());
}

#[test]
#[ignore = "needs root: ./run test"]
fn no_address_starts_after_the_lease_has_ended() {
    // The lease is checked just before the address is added (R-LEASE-5).
    let _peer = connect_pair();
    let agent = AddressAgent::new().unwrap();
    let spec = spec("10.77.0.50");
    let outcome = agent.run(&make_address_request(OpAction::Start, &spec, None, Some(now())));
    assert!(
        matches!(outcome, OpOutcome::Failed { ref message, .. } if message.contains("the lease for")),
        "{outcome:?}"
    );
    assert!(!list_addresses().contains("10.77.0.50"));
}

#[test]
#[ignore = "needs root: ./run test"]
fn a_lifetime_is_renewed_and_an_expired_address_is_not_brought_back() {
    let _peer = connect_pair();
    let agent = AddressAgent::new().unwrap();
    let second = Duration::from_secs(1);
    for ip in ["10.77.0.50", "fd77::50"] {
        let spec = spec(ip);
        assert!(
            agent
                .renew(&spec, second, Duration::MAX, now() + second)
                .unwrap_err()
                .to_string()
                .contains("not on any interface")
        );
        agent.start(&spec, Some(second), None).unwrap();
        agent.renew(&spec, 2 * second, Duration::MAX, now() + second).unwrap();
        assert!(list_addresses().contains("valid_lft 2sec"), "{}", list_addresses());
        assert!(agent.renew(&spec, second, Duration::MAX, now()).unwrap_err().to_string().contains("the lease for"));
        agent.renew(&spec, second, Duration::MAX, now() + second).unwrap();
        wait_until("the kernel to remove the address", || {
            NetworkSnapshot::read().unwrap().find_address(spec.ip).next().is_none()
        });
        assert!(
            agent.renew(&spec, second, Duration::MAX, now() + second).unwrap_err().to_string().contains("has expired")
        );
        assert!(!list_addresses().contains(ip));
    }
    assert!(list_addresses().contains("10.77.0.1/24"), "the node's own address must remain");
}

#[test]
#[ignore = "needs root: ./run test"]
fn a_restarted_daemon_renews_the_addresses_of_its_predecessor() {
    let _peer = connect_pair();
    let spec = spec("10.77.0.50");
    AddressAgent::new().unwrap().start(&spec, Some(Duration::from_secs(30)), None).unwrap();
    let next = AddressAgent::new().unwrap();
    next.renew(&spec, Duration::from_secs(60), Duration::MAX, now() + Duration::from_secs(1)).unwrap();
    assert!(list_addresses().contains("valid_lft 60sec"), "{}", list_addresses());
    assert_eq!(next.held().addresses(), [spec.ip]);
}

#[test]
#[ignore = "needs root: ./run test"]
fn an_address_on_the_wrong_interface_or_with_another_prefix_is_moved() {
    let _peer = connect_pair();
    run("ip link add eth1 type veth peer name eth2");
    run("ip link set eth1 up");
    // Add the addresses as a previous daemon would have left them.
    run("ip addr add 10.77.0.50/32 dev eth1 valid_lft 30 preferred_lft 30");
    run("ip addr add 10.77.0.50/32 dev eth0 valid_lft 30 preferred_lft 30");

    let agent = AddressAgent::new().unwrap();
    agent.inherit_unmarked_addresses().unwrap();
    let spec = AddressSpec { prefix: Some(24), interface: Some("eth0".into()), ..spec("10.77.0.50") };
    agent.start(&spec, None, None).unwrap();
    let snapshot = NetworkSnapshot::read().unwrap();
    let ip: IpAddr = spec.ip;
    let found: Vec<_> = snapshot.find_address(ip).map(|(address, link)| (address.prefix, link.name.as_str())).collect();
    assert_eq!(found, [(24, "eth0")]);

    run("ip link set eth0 down");
    let outcome = agent.run(&make_address_request(OpAction::Monitor, &spec, None, None));
    assert!(
        matches!(outcome, OpOutcome::Failed { ref message, .. } if message.contains("which is down")),
        "{outcome:?}"
    );
    assert!(agent.start(&spec, None, None).unwrap_err().to_string().contains("ip link set eth0 up"));
}

/// Harm: hundreds of addresses that were added together are renewed together, and heartbeats wait for all of them.
#[test]
#[ignore = "needs root: ./run test"]
fn non_urgent_renewals_are_spread_over_several_calls() {
    let _peer = connect_pair();
    let agent = AddressAgent::new().unwrap();
    let second = Duration::from_secs(1);
    let specs: Vec<AddressSpec> = (100..140).map(|last| spec(&format!("10.77.0.{last}"))).collect();
    for spec in &specs {
        agent.start(spec, Some(60 * second), None).unwrap();
    }
    let all: Vec<&AddressSpec> = specs.iter().collect();

    let count_longer_than = |seconds: u32| {
        let listing = list_addresses();
        let remaining = listing.split("valid_lft ").filter_map(|tail| tail.split_once("sec")?.0.parse::<u32>().ok());
        remaining.filter(|remaining| *remaining > seconds).count()
    };
    let renew = |lifetime: u32, min_remaining: u32| {
        agent.repeat_last_renewal(lifetime * second, min_remaining * second, now() + second)
    };

    assert_eq!(renew(200, 70), None, "there is no queue before the first full renewal");
    assert!(agent.renew_all(&all, 200 * second, 70 * second, now() + second).is_empty());
    assert_eq!((count_longer_than(150), agent.is_renewal_cheap()), (16, true));
    assert_eq!((renew(200, 70), count_longer_than(150)), (Some(Vec::new()), 32));
    assert_eq!((renew(200, 70), count_longer_than(150)), (Some(Vec::new()), 40));
    assert_eq!((renew(300, 70), count_longer_than(250)), (Some(Vec::new()), 0), "no renewal is due yet");
    assert_eq!((renew(300, 1000), count_longer_than(250)), (Some(Vec::new()), 40), "all renewals are urgent");

    let late = agent.repeat_last_renewal(400 * second, Duration::MAX, now()).unwrap();
    assert_eq!((late.len(), count_longer_than(350)), (40, 0), "nothing is renewed after the lease has ended");
    assert!(!agent.is_renewal_cheap(), "all are due");
    assert_eq!((renew(400, 1400), count_longer_than(350)), (Some(Vec::new()), 40), "failed renewals are retried");

    agent.withdraw(specs[0].ip).unwrap();
    assert_eq!(renew(200, 70), None, "a change invalidates the queue");
    assert!(!agent.is_renewal_cheap(), "the queue must be rebuilt");
}

/// Harm: the stop of a virtual IP removes an address of the host; or the host keeps a changed setting.
#[test]
#[ignore = "needs root: ./run test"]
fn secondaries_are_promoted_until_the_settings_are_restored() {
    let _peer = connect_pair();
    let current = || std::fs::read_to_string("/proc/sys/net/ipv4/conf/eth0/promote_secondaries").unwrap();
    let path = std::path::PathBuf::from(format!("{}/sysctls-{}", env!("CARGO_TARGET_TMPDIR"), std::process::id()));
    let new_agent = || AddressAgent::new().inspect(|agent| agent.keep_original_settings_in(path.clone())).unwrap();
    let address = AddressSpec { prefix: Some(24), interface: Some("eth0".into()), ..spec("10.88.0.50") };

    new_agent().start(&address, Some(Duration::from_secs(60)), None).unwrap();
    assert_eq!(current(), "1\n");
    run("ip addr add 10.88.0.1/24 dev eth0");

    let successor = new_agent();
    assert!(successor.withdraw(&address).unwrap());
    successor.restore_original_settings();
    std::fs::remove_file(&path).unwrap();
    assert!(current() == "0\n" && list_addresses().contains("10.88.0.1/24"), "{}", list_addresses());
}

/// Harm: the kernel promotes every address of a move in turn, which takes seconds for a thousand of them.
#[test]
#[ignore = "needs root: ./run test"]
fn a_primary_address_is_removed_after_the_other_stops_in_progress() {
    let _peer = connect_pair();
    let agent = Arc::new(AddressAgent::new().unwrap());
    let interface = Some(NetworkSnapshot::read().unwrap().placement(&spec("10.77.0.50")).unwrap().0.name.clone());
    let specs = [1, 2, 3].map(|host| AddressSpec {
        prefix: Some(24),
        interface: interface.clone(),
        ..spec(&format!("10.88.0.{host}"))
    });
    specs.iter().for_each(|spec| agent.start(spec, None, None).unwrap());

    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    let removed = runtime.block_on(async {
        let mut stops = tokio::task::JoinSet::new();
        for spec in specs {
            let agent = agent.clone();
            stops.spawn(async move {
                let request = make_address_request(OpAction::Stop, &spec, None, None);
                assert_eq!(agent.hand_over(&request, spec.ip).await, OpOutcome::Ok);
                spec.ip.to_string()
            });
        }
        stops.join_all().await
    });
    assert_eq!(removed, ["10.88.0.2", "10.88.0.3", "10.88.0.1"]);
    assert!(!list_addresses().contains("10.88.0."));
}
