//! A rule set that is saved with `nft list ruleset` loads again, and the copies of Hearth's tables do no harm.

use crate::address::{make_address_request, spec};
use crate::gate::{ping_for, scoped_ip};
use crate::netns::{PeerHost, command_output, connect_pair, run, wait_until};
use hearth_net::{AddressAgent, Gate, PortGuard, Relay, ScopedIp, TickOutcome, TrafficBlock, remove_saved_tables};
use hearth_types::OpAction;
use std::collections::BTreeSet;
use std::io::Write;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

const LEASE: Duration = Duration::from_secs(60);
const VIP: &str = "10.77.0.50";

fn load_ruleset(text: &str) {
    let mut nft = Command::new("nft").args(["-f", "-"]).stdin(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    nft.stdin.take().unwrap().write_all(text.as_bytes()).unwrap();
    let result = nft.wait_with_output().unwrap();
    assert!(result.status.success(), "{}\n{text}", String::from_utf8_lossy(&result.stderr));
}

/// Saves the rule set, and loads it on a node that has no interfaces yet. Returns the saved text.
fn save_and_boot(table: &str) -> String {
    let saved = command_output("nft list ruleset");
    assert!(saved.contains(table), "{saved}");
    let copy = format!("{saved}table inet hearth {{\n}}\n");
    PeerHost::new().run(move || {
        load_ruleset(&copy);
        remove_saved_tables().unwrap();
        assert_eq!(command_output("nft list tables"), "table inet hearth\n", "only the operator's own table remains");
    });
    saved
}

fn renew_gate(gate: &mut Gate, addresses: &[ScopedIp]) {
    let open = Arc::new(BTreeSet::from_iter(addresses.iter().copied()));
    assert!(matches!(gate.tick(&open, &|| LEASE).unwrap(), TickOutcome::Renewed(_)));
}

/// Returns an open gate with every kind of rule.
fn full_gate() -> (Gate, [ScopedIp; 5]) {
    let link_local = ScopedIp::on("fe80::1".parse().unwrap(), "eth0");
    let addresses =
        [scoped_ip(VIP), scoped_ip("10.77.0.51"), scoped_ip("10.77.9.1"), scoped_ip("fd77::50"), link_local];
    let mut gate = Gate::open(LEASE).unwrap();
    gate.set_virtual_macs([(addresses[1], "vrrp.7".to_owned())].into());
    gate.configure(&addresses, &["eth0".into(), "odd+name@1".into()]).unwrap();
    // A short renewal is followed by a longer one, as when a node has just received its lease.
    gate.tick(&Arc::new(addresses.into()), &|| LEASE / 4).unwrap();
    renew_gate(&mut gate, &addresses);
    (gate, addresses)
}

fn virtual_ip_responds(peer: &PeerHost) -> bool {
    !peer.run(|| ping_for(VIP.parse().unwrap(), Duration::from_millis(100))).is_empty()
}

/// Harm: the node boots without any firewall, or `systemctl restart nftables` leaves it without one.
#[test]
#[ignore = "needs root: ./run test"]
fn the_gate_and_a_probe_port_load_at_boot_and_beside_the_daemon() {
    let peer = connect_pair();
    run(&format!("ip addr add {VIP}/24 dev eth0"));
    let (mut gate, addresses) = full_gate();
    let guard = PortGuard::new(8099, LEASE).unwrap();
    guard.renew().unwrap();
    let saved = save_and_boot("hearth-probe-8099");
    for prefix in ["", "flush ruleset\n"] {
        load_ruleset(&format!("{prefix}{saved}"));
        drop(gate.check_integrity());
        gate.check_integrity().unwrap();
        renew_gate(&mut gate, &addresses);
        wait_until("the address responds", || virtual_ip_responds(&peer));
        gate.close_addresses(&addresses).unwrap();
        assert!(!virtual_ip_responds(&peer), "the copy has opened the gate");
    }
}

/// Harm: an operator saves, reloads and saves again before the daemon has removed the copy, and the second file does not load.
#[test]
#[ignore = "needs root: ./run test"]
fn the_gate_loads_after_any_number_of_round_trips() {
    let _peer = connect_pair();
    let (mut gate, addresses) = full_gate();
    for is_daemon_quick in [false, false, true, true] {
        load_ruleset(&format!("flush ruleset\n{}", save_and_boot("table ")));
        if is_daemon_quick {
            drop(gate.check_integrity());
            renew_gate(&mut gate, &addresses);
            assert!(!command_output("nft list tables").contains("saved"));
        }
    }
}

/// Harm: Hearth is removed from a node, and the saved gate silences the address for whatever manages it now.
#[test]
#[ignore = "needs root: ./run test"]
fn a_saved_gate_silences_nothing() {
    let peer = connect_pair();
    let (mut gate, addresses) = full_gate();
    gate.close_addresses(&addresses).unwrap();
    let saved = command_output("nft list ruleset");
    gate.uninstall().unwrap();
    load_ruleset(&saved);
    assert!(command_output("nft list ruleset").contains(VIP));
    run(&format!("ip addr add {VIP}/24 dev eth0"));
    wait_until("the address responds", || virtual_ip_responds(&peer));
    assert!(!Gate::is_installed(), "`gate no` would be overruled");
}

#[test]
#[ignore = "needs root: ./run test"]
fn the_table_of_a_drill_loads_again() {
    let _peer = connect_pair();
    let _cut = TrafficBlock::new("eth0", LEASE).unwrap();
    load_ruleset(&save_and_boot("hearth-drill"));
}

#[test]
#[ignore = "needs root: ./run test"]
fn the_table_of_a_planned_move_loads_again() {
    let _peer = connect_pair();
    let (agent, address) = (AddressAgent::new().unwrap(), spec(VIP));
    agent.set_relay(Relay::start(|| {}).unwrap());
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let mut saved = String::new();
    // The table exists for one second.
    wait_until("the table is listed", || {
        agent.start(&address, Some(LEASE), None).unwrap();
        runtime.block_on(agent.hand_over(&make_address_request(OpAction::Stop, &address, None, None), address.ip));
        saved = command_output("nft list ruleset");
        saved.contains(VIP)
    });
    PeerHost::new().run(move || load_ruleset(&saved));
}

/// An open gate in a table that the present mode does not use.
const OTHER_GATE: &str = "table netdev hearth {
    set alive { type mark; flags dynamic,timeout; elements = { 1 timeout 1m }; }
}";

/// Harm: a change of the gate's form blocks the address between the creation of the new gate and its first renewal.
#[test]
#[ignore = "needs root: ./run test"]
fn an_open_gate_in_another_table_is_replaced_at_the_first_renewal() {
    let peer = connect_pair();
    run(&format!("ip addr add {VIP}/24 dev eth0"));
    load_ruleset(OTHER_GATE);
    let mut gate = Gate::open(LEASE).unwrap();
    gate.configure(&[scoped_ip(VIP)], &["eth0".into()]).unwrap();
    wait_until("the address responds before the first tick", || virtual_ip_responds(&peer));
    renew_gate(&mut gate, &[scoped_ip(VIP)]);
    assert_eq!(command_output("nft list tables"), "table netdev hearth \n");
    renew_gate(&mut gate, &[]);
    assert!(!virtual_ip_responds(&peer));
}
