//! Tests of the gate that select its mode or write their own transactions.

use super::*;

/// Checks that the fallback gate restores its tables after another program has changed them (R-LEASE-13).
#[test]
#[ignore = "needs root: ./run test"]
fn fallback_gate_is_restored_after_tampering() {
    check_restore_and_upgrade(GateMode::Fallback, "inet hearth-gate");
    check_restore_and_upgrade(GateMode::Fallback, "arp hearth-gate");
}

/// Harm: a transaction that fails only when it is committed counts as applied.
#[test]
#[ignore = "needs root: ./run test"]
fn the_refusal_of_a_whole_transaction_is_reported() {
    nix::sched::unshare(nix::sched::CloneFlags::CLONE_NEWNET).expect("root, to make a network namespace");
    let socket = mode::open_socket().unwrap();
    let mut batch = NftBatch::new(SAVED_GATE_TABLE, socket.next_sequence());
    batch.create_table(0);
    let (mut bytes, first, _) = batch.finish();
    // The last byte of the first message names the subsystem, and there is none with this number.
    bytes[19] = 200;
    let refusal = socket.commit(&bytes, first, first).unwrap_err();
    assert_eq!(refusal.error.raw_os_error(), Some(libc::EINVAL));
}

/// Harm: on a host with thousands of interfaces, a restart of the daemon causes a failover without any warning.
#[test]
fn a_rebuild_that_may_outlast_the_lease_is_reported() {
    let lease = Duration::from_millis(1600);
    assert!(GateMode::Protected.slow_rebuild_warning(5000, lease).unwrap().ends_with("at least 10s"));
    assert_eq!(GateMode::Protected.slow_rebuild_warning(500, lease), None);
    assert_eq!(GateMode::Fallback.slow_rebuild_warning(5000, lease), None);
}

fn check_restore_and_upgrade(mode: GateMode, table: &str) {
    nix::sched::unshare(nix::sched::CloneFlags::CLONE_NEWNET).expect("root, to make a network namespace");
    let run = |command: &str| {
        let args: Vec<&str> = command.split(' ').collect();
        assert!(std::process::Command::new(args[0]).args(&args[1..]).status().unwrap().success(), "{command}");
    };

    run("ip link set lo up");
    let (lease, ip) = (Duration::from_millis(400), ScopedIp::from(std::net::IpAddr::from([10, 77, 0, 50])));
    let served = Arc::new(BTreeSet::from([ip]));
    let mut gate = Gate::open_with_mode(mode::open_socket().unwrap(), mode, lease).unwrap();
    gate.configure(&[ip], &[]).unwrap();
    assert!(Gate::is_installed());
    gate.check_integrity().unwrap();

    run("nft flush ruleset");
    assert!(gate.tick(&served, &|| lease).is_err());
    assert!(gate.close_addresses(&[ip]).is_err());
    let error = gate.check_integrity().unwrap_err().to_string();
    assert!(error.contains("restored"), "{error}");
    assert_eq!(gate.tick(&served, &|| lease).unwrap(), TickOutcome::Renewed(lease * 15 / 16));
    gate.check_integrity().unwrap();

    run(&format!("nft delete chain {table} tick"));
    assert!(gate.check_integrity().unwrap_err().to_string().contains("restored"));
    run(&format!("nft add element {table} leased4 {{ 10.77.0.51 }}"));
    assert!(gate.check_integrity().unwrap_err().to_string().contains("restored"));
    run("nft add table inet hearth");
    gate.check_integrity().unwrap();

    // A newer daemon that can protect the table replaces it.
    let mut newer = Gate::open(lease).unwrap();
    assert!(newer.configure(&[ip], &[]).unwrap());
    assert_eq!(newer.tick(&served, &|| lease).unwrap(), TickOutcome::Renewed(lease * 15 / 16));
    assert_eq!(listing::existing_tables(&newer.owner_socket).unwrap(), [(newer.mode.tables()[0], true)]);
    newer.uninstall().unwrap();
    run("nft delete table inet hearth");
}
