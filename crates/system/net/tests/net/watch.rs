//! Tests of carrier reports (R-MEM-7), and of distinguishing the daemon's own address changes from those of other
//! programs and of the kernel (R-TAKE-7, R-LEASE-11).

use crate::address::{now, spec};
use crate::netns::{TIMEOUT, connect_pair, run};
use hearth_net::{AddressAgent, AddressLoss, Carrier, NetEvent, NetworkWatcher};
use std::time::Duration;

/// Returns the events up to and including the batch that contains `wanted`.
async fn wait_for_event(watcher: &mut NetworkWatcher, wanted: NetEvent) -> Vec<NetEvent> {
    let mut seen = Vec::new();
    while !seen.contains(&wanted) {
        let Ok(events) = tokio::time::timeout(TIMEOUT, watcher.next_events()).await else {
            panic!("no {wanted:?}, only {seen:?}");
        };
        seen.extend(events.unwrap());
    }
    seen
}

fn carrier(interface: &str, carrier: Carrier) -> NetEvent {
    NetEvent::Carrier { interface: interface.into(), carrier }
}

fn runtime() -> tokio::runtime::Runtime {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap()
}

#[test]
#[ignore = "needs root: ./run test"]
fn carrier_is_reported_initially_and_on_every_change() {
    let peer = connect_pair();
    runtime().block_on(async {
        let agent = AddressAgent::new().unwrap();
        let mut events = NetworkWatcher::start(&agent).unwrap();
        let initial = agent.interface_cache().watch_interfaces(["eth0", "lo", "br0", "mac0", "lan"]).unwrap();
        assert_eq!(initial, [("eth0".to_owned(), Carrier::Up), ("lo".to_owned(), Carrier::Unknown)]);
        peer.run(|| run("ip link set far down"));
        wait_for_event(&mut events, carrier("eth0", Carrier::Down)).await;
        peer.run(|| run("ip link set far up"));
        wait_for_event(&mut events, carrier("eth0", Carrier::Up)).await;

        run("ip link add br0 type bridge");
        run("ip link set br0 up");
        wait_for_event(&mut events, carrier("br0", Carrier::Unknown)).await;
        run("ip link set eth0 master br0");
        wait_for_event(&mut events, carrier("br0", Carrier::Up)).await;
        run("ip link add link br0 name mac0 type macvlan");
        run("ip link set mac0 up");
        wait_for_event(&mut events, carrier("mac0", Carrier::Up)).await;
        peer.run(|| run("ip link set far down"));
        wait_for_event(&mut events, carrier("mac0", Carrier::Down)).await;
        peer.run(|| run("ip link set far up"));
        wait_for_event(&mut events, carrier("mac0", Carrier::Up)).await;
        run("ip link del br0");
        let seen = wait_for_event(&mut events, carrier("br0", Carrier::Down)).await;
        assert!(seen.contains(&NetEvent::InterfacesChanged), "{seen:?}");

        run("ip link set eth0 name lan");
        let seen = wait_for_event(&mut events, carrier("lan", Carrier::Up)).await;
        assert!(seen.contains(&carrier("eth0", Carrier::Down)), "{seen:?}");
        run("ip link del lan");
        wait_for_event(&mut events, carrier("lan", Carrier::Down)).await;
    });
}

#[test]
#[ignore = "needs root: ./run test"]
fn only_external_changes_to_held_addresses_are_reported() {
    let _peer = connect_pair();
    runtime().block_on(async {
        let agent = AddressAgent::new().unwrap();
        let mut events = NetworkWatcher::start(&agent).unwrap();
        let second = Duration::from_secs(1);
        for (ip, prefix) in [("10.77.0.50", 24), ("fd77::50", 64)] {
            let spec = spec(ip);
            let ip = spec.ip;

            // The agent's own changes are not reported.
            agent.start(&spec, Some(30 * second), None).unwrap();
            agent.renew(&spec, 60 * second, Duration::MAX, now() + second).unwrap();
            agent.withdraw(ip).unwrap();
            agent.start(&spec, Some(30 * second), None).unwrap();

            // Another program removes the address.
            run(&format!("ip addr del {ip}/{prefix} dev eth0"));
            let seen =
                wait_for_event(&mut events, NetEvent::AddressLost { ip: ip.into(), loss: AddressLoss::Removed }).await;
            let is_external_change =
                |event: &&NetEvent| matches!(event, NetEvent::AddressLost { .. } | NetEvent::LifetimeChanged { .. });
            assert_eq!(seen.iter().filter(is_external_change).count(), 1, "{seen:?}");

            agent.start(&spec, Some(30 * second), None).unwrap();
            // Repeated changes of the lifetime are reported once, until the lifetime is restored.
            for _ in 0..2 {
                run(&format!("ip addr change {ip}/{prefix} dev eth0 valid_lft forever preferred_lft forever"));
            }
            let seen = wait_for_event(&mut events, NetEvent::LifetimeChanged { ip: ip.into() }).await;
            assert_eq!(seen.iter().filter(is_external_change).count(), 1, "{seen:?}");

            // The kernel expires the address.
            agent.start(&spec, Some(second), None).unwrap();
            let seen =
                wait_for_event(&mut events, NetEvent::AddressLost { ip: ip.into(), loss: AddressLoss::Expired }).await;
            assert_eq!(seen.iter().filter(is_external_change).count(), 1, "{seen:?}");
            agent.withdraw(ip).unwrap();
        }

        let spec = spec("10.77.0.50");
        agent.start(&spec, None, None).unwrap();
        run("ip link del eth0");
        wait_for_event(&mut events, NetEvent::AddressLost { ip: spec.ip.into(), loss: AddressLoss::InterfaceGone })
            .await;
    });
}

/// Harm: on a container host, every container that starts makes the daemon list all interfaces and evaluate its state.
#[test]
#[ignore = "needs root: ./run test"]
fn unrelated_interfaces_cost_no_dump_and_concern_only_the_gate() {
    crate::netns::enter_namespace();
    run("ip link add service type veth peer name far");
    runtime().block_on(async {
        let agent = AddressAgent::new().unwrap();
        let (cache, mut watcher) = (agent.interface_cache(), NetworkWatcher::start(&agent).unwrap());
        cache.watch_interfaces(["service"]).unwrap();
        cache.watch_virtual_ips(["10.77.0.50", "fe80::50"].map(|ip| spec(ip).ip).into()).unwrap();

        for number in 0..10 {
            run(&format!("ip link add guest{number} up type veth peer name inside"));
            run("ip link set inside up");
            run(&format!("ip addr add 10.78.{number}.1/24 dev guest{number}"));
            run(&format!("ip addr add fe80::1/64 dev guest{number} nodad"));
            run(&format!("ip link del guest{number}"));
        }
        let events = watcher.next_events().await.unwrap();
        assert_eq!(events, [NetEvent::OtherInterfacesChanged]);

        // The network of a virtual IP matters on any interface.
        run("ip addr add 10.77.0.1/24 dev far");
        wait_for_event(&mut watcher, NetEvent::AddressesChanged).await;
        assert_eq!(cache.dump_count(), 1);
    });
}
