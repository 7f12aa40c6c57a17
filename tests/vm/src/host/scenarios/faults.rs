//! The fault that each scenario injects, and the outcome that it expects.

use crate::host::event::{EventKind, GuestEvent};
use crate::host::expectations::{
    LATE_MARGIN, Measurements, STEP_TIMEOUT, expect_failover_after_watchdog, expect_fenced_failover, expect_no_fencing,
    expect_no_move, expect_no_reset, expect_no_restart, expect_watchdog_reset, find_event, inject_fault,
};
use crate::host::setup::{
    ASSUMED_RESET_S, ClusterSetup, DEADTIME_S, INITDEAD_S, PILL_TIMEOUT_S, SELF_FENCE_S, WATCHDOG_TIMEOUT_S,
};
use crate::host::testbed::Testbed;
use anyhow::{bail, ensure};
use std::time::{Duration, Instant};

/// The owner loses power. The peer cannot know that, so it still fences the owner before it takes over.
pub(super) fn power_cut(testbed: &mut Testbed, measured: &mut Measurements) -> anyhow::Result<()> {
    measured.fault_at = Instant::now();
    testbed.machines[measured.owner].power_off();
    expect_fenced_failover(testbed, measured)
}

/// R-LEASE-6, R-LEASE-7: the hardware watchdog resets a node whose kernel has crashed.
pub(super) fn kernel_crashed(testbed: &mut Testbed, measured: &mut Measurements) -> anyhow::Result<()> {
    measured.fault_at = Instant::now();
    testbed.machines[measured.owner].spawn_command("echo c >/proc/sysrq-trigger")?;
    expect_watchdog_reset(testbed, measured)
}

pub(super) fn daemon_killed(testbed: &mut Testbed, measured: &mut Measurements) -> anyhow::Result<()> {
    inject_fault(testbed, measured, "kill -9 $(pidof hearthd)")?;
    expect_watchdog_reset(testbed, measured)
}

pub(super) fn daemon_suspended(testbed: &mut Testbed, measured: &mut Measurements) -> anyhow::Result<()> {
    inject_fault(testbed, measured, "kill -STOP $(pidof hearthd)")?;
    expect_watchdog_reset(testbed, measured)
}

/// R-LEASE-7: the new daemon takes over the armed watchdog, and leaves the running resources alone.
pub(super) fn daemon_replaced(testbed: &mut Testbed, measured: &mut Measurements) -> anyhow::Result<()> {
    inject_fault(testbed, measured, "kill -9 $(pidof hearthd); hearthd </dev/null >/dev/null 2>&1 &")?;
    testbed.observe_for(Duration::from_secs(WATCHDOG_TIMEOUT_S) + LATE_MARGIN)?;
    expect_no_move(testbed, measured)?;
    let gap = testbed.checker.longest_write_gap(measured.fault_at);
    ensure!(gap < Duration::from_secs(DEADTIME_S), "no node wrote for {gap:?}");
    Ok(())
}

/// Stops the owner's daemon cleanly. All resources must move and the watchdog must be disarmed, so that the node is not
/// reset while Hearth is stopped (R-LEAVE-1, R-LEASE-7).
pub(super) fn orderly_stop(testbed: &mut Testbed, measured: &mut Measurements) -> anyhow::Result<()> {
    let (owner, peer) = (measured.owner, 1 - measured.owner);
    inject_fault(testbed, measured, "kill $(pidof hearthd)")?;

    let fault_at = measured.fault_at;
    let (_, mounted_at) = testbed.wait_until("the peer mounts the file system", STEP_TIMEOUT, |checker, _| {
        checker.first_mount_after(Some(peer), fault_at)
    })?;
    testbed.wait_until("the peer writes", STEP_TIMEOUT, |checker, _| {
        checker.has_written(peer, mounted_at).then_some(())
    })?;
    measured.next_mount = Some((peer, mounted_at - fault_at));

    testbed.observe_for(Duration::from_secs(WATCHDOG_TIMEOUT_S) + LATE_MARGIN)?;
    expect_no_reset(testbed, measured)?;
    expect_no_fencing(testbed, measured)?;

    let (code, output) = testbed.machines[owner].run_command("hearthd </dev/null >/dev/null 2>&1 &", STEP_TIMEOUT)?;
    ensure!(code == 0, "cannot restart hearthd: {code} {output}");
    Ok(())
}

/// Freezes every process except init, which belongs to the harness.
pub(super) fn all_processes_frozen(testbed: &mut Testbed, measured: &mut Measurements) -> anyhow::Result<()> {
    inject_fault(testbed, measured, "freeze everything")?;
    expect_watchdog_reset(testbed, measured)
}

/// Freezes only the CPU. The hardware watchdog keeps counting.
pub(super) fn processor_frozen(testbed: &mut Testbed, measured: &mut Measurements) -> anyhow::Result<()> {
    measured.fault_at = Instant::now();
    let (fault_at, owner) = (measured.fault_at, measured.owner);
    let frozen = testbed.machines[owner].freeze_processor()?;
    testbed.wait_until("the watchdog fires while the CPU is frozen", STEP_TIMEOUT, |_, events| {
        find_event(events, fault_at, |event| event.guest == owner && event.kind == EventKind::WatchdogFired).map(drop)
    })?;
    // QEMU cannot reset the guest while its CPU thread is stopped.
    drop(frozen);
    expect_watchdog_reset(testbed, measured)
}

/// A hypervisor that pauses a guest also pauses its watchdog, so only a power switch allows a failover.
pub(super) fn owner_paused(testbed: &mut Testbed, measured: &mut Measurements) -> anyhow::Result<()> {
    measured.fault_at = Instant::now();
    testbed.machines[measured.owner].set_paused(true)?;
    expect_fenced_failover(testbed, measured)
}

/// Pauses the owner while the power switch is broken. Fencing fails, so no resource may move, and the owner must
/// continue when it is resumed.
pub(super) fn paused_and_resumed(testbed: &mut Testbed, measured: &mut Measurements) -> anyhow::Result<()> {
    measured.fault_at = Instant::now();
    let (fault_at, owner, peer) = (measured.fault_at, measured.owner, 1 - measured.owner);
    testbed.machines[owner].set_paused(true)?;
    testbed.wait_until("the peer has tried to fence twice", STEP_TIMEOUT, |_, events| {
        let attempts = events.iter().filter(|event| event.at > fault_at && event.guest == peer);
        let is_reboot = |kind: &EventKind| matches!(kind, EventKind::PowerRequest(action, _) if action == "reboot");
        (attempts.filter(|event| is_reboot(&event.kind)).count() > 1).then_some(())
    })?;

    testbed.machines[owner].set_paused(false)?;
    let resumed_at = Instant::now();
    testbed.wait_until("the owner writes again", STEP_TIMEOUT, |checker, _| {
        checker.has_written(owner, resumed_at).then_some(())
    })?;
    testbed.observe_for(Duration::from_secs(2 * DEADTIME_S))?;
    expect_no_move(testbed, measured)
}

/// The network drops all frames while the carriers stay up. The serial line alone keeps the cluster together.
pub(super) fn networks_cut(testbed: &mut Testbed, measured: &mut Measurements) -> anyhow::Result<()> {
    measured.fault_at = Instant::now();
    testbed.network.cut_network(true);
    let detected = testbed.wait_for_status(
        measured.owner,
        "the network is dead and the serial line is not",
        STEP_TIMEOUT,
        |status| {
            let nodes = status["nodes"].as_array()?;
            let links = nodes.iter().find(|node| node["local"] == false)?["links"].as_array()?;
            let has_link = |name: &str, state: &str| {
                let has_name = |link: &serde_json::Value| link["name"].as_str().is_some_and(|text| text.contains(name));
                links.iter().any(|link| has_name(link) && link["state"] == state)
            };
            (has_link("eth0", "dead") && has_link("ttyS1", "up")).then_some(())
        },
    );
    let observed = detected.and_then(|()| testbed.observe_for(Duration::from_secs(2 * DEADTIME_S)));

    testbed.network.cut_network(false);
    observed?;
    expect_no_move(testbed, measured)?;
    let gap = testbed.checker.longest_write_gap(measured.fault_at);
    ensure!(gap < Duration::from_secs(DEADTIME_S), "no node wrote for {gap:?}");
    expect_no_fencing(testbed, measured)
}

/// R-MEM-7: the owner's only network cable is pulled. The nodes agree on the move over the serial line, and neither is
/// fenced.
pub(super) fn cable_pulled(testbed: &mut Testbed, measured: &mut Measurements) -> anyhow::Result<()> {
    measured.fault_at = Instant::now();
    let (fault_at, owner, peer) = (measured.fault_at, measured.owner, 1 - measured.owner);
    testbed.machines[owner].set_carrier(false)?;
    let moved = testbed.wait_until("the peer mounts the file system", STEP_TIMEOUT, |checker, _| {
        checker.first_mount_after(Some(peer), fault_at)
    });
    let moved = moved.and_then(|(_, mounted_at)| {
        measured.next_mount = Some((peer, mounted_at - fault_at));
        testbed.wait_until("the peer writes", STEP_TIMEOUT, |checker, _| {
            checker.has_written(peer, mounted_at).then_some(())
        })
    });
    testbed.machines[owner].set_carrier(true)?;
    moved?;
    expect_no_reset(testbed, measured)
}

/// R-MEM-7: the carrier of a VLAN on a bond is that of the active card. Pulling one cable has no effect, and pulling
/// both moves the group.
pub(super) fn bond_cables_pulled(testbed: &mut Testbed, measured: &mut Measurements) -> anyhow::Result<()> {
    measured.fault_at = Instant::now();
    testbed.machines[measured.owner].set_card_carrier(0, false)?;
    let stayed =
        testbed.observe_for(Duration::from_secs(2 * DEADTIME_S)).and_then(|()| expect_no_restart(testbed, measured));
    let gap = testbed.checker.longest_write_gap(measured.fault_at);

    testbed.machines[measured.owner].set_card_carrier(1, false)?;
    let both_pulled_at = Instant::now();
    let peer = 1 - measured.owner;
    let moved = testbed.wait_until("the peer mounts the file system", STEP_TIMEOUT, |checker, _| {
        checker.first_mount_after(Some(peer), both_pulled_at)
    });
    let moved = moved.and_then(|(_, mounted_at)| {
        measured.next_mount = Some((peer, mounted_at - both_pulled_at));
        testbed.wait_until("the peer writes", STEP_TIMEOUT, |checker, _| {
            checker.has_written(peer, mounted_at).then_some(())
        })
    });

    for card in 0..2 {
        testbed.machines[measured.owner].set_card_carrier(card, true)?;
    }

    stayed?;
    moved?;
    ensure!(gap < Duration::from_secs(DEADTIME_S), "no node wrote for {gap:?} while one cable was left");
    expect_no_reset(testbed, measured)
}

/// Pulls the network cables of both nodes. The virtual IP must be withdrawn, and the other resources must stay where
/// they are (R-MEM-7). In a pair with power switches, only fencing could move those resources, and no node fences its
/// peer while the serial line works.
pub(super) fn all_cables_pulled(testbed: &mut Testbed, measured: &mut Measurements) -> anyhow::Result<()> {
    measured.fault_at = Instant::now();
    let (owner, peer) = (measured.owner, 1 - measured.owner);
    // Pull the peer's cable first, so that the owner finds no node to move the group to.
    testbed.machines[peer].set_carrier(false)?;
    let peer_unusable = testbed.wait_for_status(owner, "the peer cannot serve the address", STEP_TIMEOUT, |status| {
        let nodes = status["nodes"].as_array()?;
        let unservable = nodes.iter().find(|node| node["local"] == false)?["unservable"].as_array()?;
        (!unservable.is_empty()).then_some(())
    });

    testbed.machines[owner].set_carrier(false)?;
    let withdrawn = peer_unusable.and_then(|()| {
        testbed.wait_for_status(owner, "its address is not served", STEP_TIMEOUT, |status| {
            status["resources"].as_array()?.iter().any(|resource| resource["state"] != "started").then_some(())
        })
    });
    let observed =
        withdrawn.and_then(|()| testbed.observe_for(Duration::from_secs(2 * DEADTIME_S + WATCHDOG_TIMEOUT_S)));

    for machine in &testbed.machines {
        machine.set_carrier(true)?;
    }
    observed?;
    expect_no_move(testbed, measured)?;
    expect_no_fencing(testbed, measured)
}

/// A pair without a network. Its watchdog could never be disarmed, so Hearth reports that and does not arm it
/// (R-LEASE-7).
pub(super) fn serial_only(testbed: &mut Testbed, measured: &mut Measurements) -> anyhow::Result<()> {
    for guest in 0..ClusterSetup::SERIAL_ONLY.guest_count() {
        testbed.wait_for_status(guest, "its watchdog is refused", STEP_TIMEOUT, |status| {
            let notes = status["notes"].as_array()?;
            notes.iter().any(|note| note.as_str().is_some_and(|note| note.contains("nowayout"))).then_some(())
        })?;
    }
    power_cut(testbed, measured)
}

/// R-TAKE-2: nothing can confirm that the owner is off, so the peer waits until the owner's watchdog must have fired.
pub(super) fn power_cut_with_witness(testbed: &mut Testbed, measured: &mut Measurements) -> anyhow::Result<()> {
    measured.fault_at = Instant::now();
    testbed.machines[measured.owner].power_off();
    expect_failover_after_watchdog(testbed, measured)?;
    testbed.machines[measured.owner].power_on()
}

/// Crashes the owner's kernel, and checks that its watchdog resets it before the peer takes over (R-TAKE-2). The owner
/// is kept off after the reset, so that the peer can take over only because the watchdog timeout has passed.
pub(super) fn crashed_with_witness(testbed: &mut Testbed, measured: &mut Measurements) -> anyhow::Result<()> {
    measured.fault_at = Instant::now();
    let (fault_at, owner) = (measured.fault_at, measured.owner);
    testbed.machines[owner].spawn_command("echo c >/proc/sysrq-trigger")?;
    let reset_at = testbed.wait_until("the watchdog resets the owner", STEP_TIMEOUT, |_, events| {
        find_event(events, fault_at, |event| event.guest == owner && event.kind == EventKind::Reset)
            .map(|event| event.at)
    })?;
    measured.reset_after = Some(reset_at - fault_at);

    testbed.machines[owner].power_off();
    expect_failover_after_watchdog(testbed, measured)?;
    ensure!(
        measured.next_mount.is_some_and(|(_, delay)| fault_at + delay > reset_at),
        "the file system was mounted before the reset"
    );
    testbed.machines[owner].power_on()
}

/// Drops all frames that the owner sends, while it still receives heartbeats. The owner stops its resources in time and
/// is not reset. The other nodes cannot know that, so they wait for its watchdog timeout (R-MEM-3, R-LEASE-6).
pub(super) fn muted_with_witness(testbed: &mut Testbed, measured: &mut Measurements) -> anyhow::Result<()> {
    measured.fault_at = Instant::now();
    testbed.network.set_muted(measured.owner, true);
    let moved = expect_failover_after_watchdog(testbed, measured);
    testbed.network.set_muted(measured.owner, false);
    moved?;
    expect_no_reset(testbed, measured)
}

/// R-LEASE-6: a node without a watchdog that stops its resources in time is not reset. The file system is not mounted
/// again until that node has reported the stop.
pub(super) fn muted_owner_stops_in_time(testbed: &mut Testbed, measured: &mut Measurements) -> anyhow::Result<()> {
    measured.fault_at = Instant::now();
    let (fault_at, owner) = (measured.fault_at, measured.owner);
    testbed.network.set_muted(owner, true);
    let stopped = testbed.wait_until("the owner unmounts the file system", STEP_TIMEOUT, |_, events| {
        find_event(events, fault_at, |event| event.guest == owner && event.kind == EventKind::Unmounted).map(drop)
    });

    let observed = stopped.and_then(|()| testbed.observe_for(Duration::from_secs(SELF_FENCE_S) + LATE_MARGIN));
    let early_mount = testbed.checker.first_mount_after(None, fault_at);
    testbed.network.set_muted(owner, false);

    observed?;
    ensure!(early_mount.is_none(), "the file system was mounted before the owner had reported its release");
    wait_for_next_owner(testbed, measured, fault_at)?;
    expect_no_reset(testbed, measured)
}

/// Drops all frames that the owner sends, and makes its service hang on stop. The owner resets itself when the
/// `self_fence` timeout expires. The other nodes cannot rely on that reset, so the resources move only after the owner
/// has rebooted and reported that it runs nothing (R-LEASE-6, R-TAKE-2).
pub(super) fn muted_owner_cannot_stop(testbed: &mut Testbed, measured: &mut Measurements) -> anyhow::Result<()> {
    inject_fault(testbed, measured, "touch /run/hangs")?;
    let (fault_at, owner) = (measured.fault_at, measured.owner);
    testbed.network.set_muted(owner, true);
    let reset_at = testbed.wait_until("the owner resets itself", STEP_TIMEOUT, |_, events| {
        find_event(events, fault_at, |event| event.guest == owner && event.kind == EventKind::Reset)
            .map(|event| event.at)
    });
    testbed.network.set_muted(owner, false);

    let reset_at = reset_at?;
    measured.reset_after = Some(reset_at - fault_at);
    let earliest = Duration::from_secs(DEADTIME_S) * 4 / 5 - Duration::from_secs(1) + Duration::from_secs(SELF_FENCE_S);
    ensure!(
        reset_at - fault_at >= earliest,
        "the owner was reset after {:?}, before its time to stop had run out",
        reset_at - fault_at
    );
    let latest = Duration::from_secs(DEADTIME_S + SELF_FENCE_S) + LATE_MARGIN;
    measured.check_time_limit("the reset", reset_at - fault_at, earliest..=latest);

    let booted_at = testbed.wait_until("the owner boots", STEP_TIMEOUT, |_, events| {
        find_event(events, reset_at, |event| event.guest == owner && event.kind == EventKind::Booted)
            .map(|event| event.at)
    })?;
    let mounted_at = wait_for_next_owner(testbed, measured, fault_at)?;
    ensure!(mounted_at > booted_at, "the file system was mounted before the owner had rebooted");

    // The recording is the only file that was synced before the reset.
    let replay = "for part in /var/lib/hearth/recording/*.rec; do hearth replay $part; done 2>&1";
    let (_, replay_output) = testbed.machines[owner].run_command(replay, STEP_TIMEOUT)?;
    ensure!(
        replay_output.contains("this node is resetting itself."),
        "the recording does not give the reason for the reset: {replay_output}"
    );
    Ok(())
}

fn wait_for_next_owner(
    testbed: &mut Testbed,
    measured: &mut Measurements,
    fault_at: Instant,
) -> anyhow::Result<Instant> {
    let (guest, mounted_at) = testbed.wait_until("a node mounts the file system", STEP_TIMEOUT, |checker, _| {
        checker.first_mount_after(None, fault_at)
    })?;
    testbed.wait_until("the new owner writes", STEP_TIMEOUT, |checker, _| {
        checker.has_written(guest, mounted_at).then_some(())
    })?;
    measured.next_mount = Some((guest, mounted_at - fault_at));
    Ok(mounted_at)
}

/// R-PAIR-1, R-PAIR-2: all heartbeats are lost, but the shared disk still works. One node finds a poison pill, releases
/// its resources and is reset. The other runs all resources, and keeps them after the first has rebooted while the
/// network is still cut (R-PAIR-3).
pub(super) fn split_with_poison_pill(testbed: &mut Testbed, measured: &mut Measurements) -> anyhow::Result<()> {
    measured.fault_at = Instant::now();
    testbed.network.cut_network(true);
    let result = expect_one_node_reset(testbed, measured);
    testbed.network.cut_network(false);
    result
}

fn expect_one_node_reset(testbed: &mut Testbed, measured: &mut Measurements) -> anyhow::Result<()> {
    let fault_at = measured.fault_at;
    let is_reset = |event: &GuestEvent| event.kind == EventKind::Reset;
    let (loser, reset_at) = testbed.wait_until("a watchdog resets a node", STEP_TIMEOUT, |_, events| {
        find_event(events, fault_at, is_reset).map(|event| (event.guest, event.at))
    })?;
    measured.reset_after = Some(reset_at - fault_at);

    let winner = 1 - loser;
    if loser == measured.owner {
        let (_, mounted_at) = testbed.wait_until("the winner mounts the file system", STEP_TIMEOUT, |checker, _| {
            checker.first_mount_after(Some(winner), fault_at)
        })?;
        measured.next_mount = Some((winner, mounted_at - fault_at));
    }
    testbed.wait_until("the winner writes", STEP_TIMEOUT, |checker, _| {
        checker.has_written(winner, reset_at).then_some(())
    })?;

    let booted_at = testbed.wait_until("the loser boots", STEP_TIMEOUT, |_, events| {
        find_event(events, reset_at, |event| event.guest == loser && event.kind == EventKind::Booted)
            .map(|event| event.at)
    })?;
    testbed.observe_for(Duration::from_secs(INITDEAD_S + 2 * DEADTIME_S))?;
    ensure!(
        find_event(testbed.history(), booted_at, is_reset).is_none(),
        "a node was reset again after the loser had booted"
    );
    ensure!(testbed.checker.owner() == Some(winner), "the winner is no longer the only owner");
    Ok(())
}

/// Crashes the owner's kernel, so that its watchdog resets it. The peer may take over once the owner has rebooted, or
/// once the poison pill is old enough to prove the reset (R-LEASE-7, R-TAKE-1).
pub(super) fn crashed_with_poison_pill(testbed: &mut Testbed, measured: &mut Measurements) -> anyhow::Result<()> {
    measured.fault_at = Instant::now();
    testbed.machines[measured.owner].spawn_command("echo c >/proc/sysrq-trigger")?;
    expect_watchdog_reset(testbed, measured)
}

/// Cuts the owner's power. No device can confirm that the owner is off, so the peer writes a poison pill and waits for
/// the timeouts that the owner published on the disk (R-TAKE-1).
pub(super) fn power_cut_with_poison_pill(testbed: &mut Testbed, measured: &mut Measurements) -> anyhow::Result<()> {
    measured.fault_at = Instant::now();
    let (fault_at, peer) = (measured.fault_at, 1 - measured.owner);
    testbed.machines[measured.owner].power_off();
    let (_, mounted_at) = testbed.wait_until("the peer mounts the file system", STEP_TIMEOUT, |checker, _| {
        checker.first_mount_after(Some(peer), fault_at)
    })?;
    measured.next_mount = Some((peer, mounted_at - fault_at));
    testbed.wait_until("the peer writes", STEP_TIMEOUT, |checker, _| {
        checker.has_written(peer, mounted_at).then_some(())
    })?;

    let earliest = Duration::from_secs(DEADTIME_S + ASSUMED_RESET_S);
    ensure!(
        mounted_at - fault_at >= earliest,
        "the peer mounted after {:?}, before the watchdog must have fired",
        mounted_at - fault_at
    );
    // The node without resources waits before it fences, so that the owner can fence first (R-PAIR-2). `timeout fence`
    // covers one watchdog timeout, but the peer must wait for two, so the second one is added here.
    let fence =
        Duration::from_secs(PILL_TIMEOUT_S) + Duration::from_secs(ASSUMED_RESET_S - WATCHDOG_TIMEOUT_S) * 21 / 20;
    let latest = 2 * (Duration::from_secs(DEADTIME_S) + fence + LATE_MARGIN);
    measured.check_time_limit("the failover", mounted_at - fault_at, earliest..=latest);

    testbed.machines[measured.owner].power_on()
}

/// Pauses the owner in a pair without power switches, which are the only protection against a paused guest. The result
/// is two owners. The disk checker must detect this, and Hearth must report it afterwards, with the duration.
pub(super) fn paused_without_fencing(testbed: &mut Testbed, measured: &mut Measurements) -> anyhow::Result<()> {
    cause_two_owners(testbed, measured)?;
    testbed.wait_until("only one owner is left", STEP_TIMEOUT, |checker, _| checker.owner().map(drop))?;
    let overlap = testbed.checker.double_mount_time(measured.fault_at, Instant::now());
    ensure!(
        overlap > Duration::ZERO && testbed.checker.check_no_violations(measured.fault_at).is_err(),
        "the checker did not detect the two owners"
    );

    let reports =
        [measured.owner, 1 - measured.owner].map(|guest| testbed.timeline_texts(guest, "two-owners-possible"));
    let [Ok(mut reports), Ok(peer_reports)] = reports else {
        bail!("cannot read the timeline of a daemon: {reports:?}")
    };
    reports.extend(peer_reports);
    ensure!(!reports.is_empty(), "neither daemon reported the two owners");
    println!("the file system was mounted twice for {overlap:.1?}; Hearth reported: {}", reports.join(" / "));
    Ok(())
}

/// R-LEASE-6: a node that has lost its lease and cannot stop its resources is reset. The configured stop timeout of a
/// minute would be too long.
pub(super) fn resumed_owner_cannot_stop(testbed: &mut Testbed, measured: &mut Measurements) -> anyhow::Result<()> {
    inject_fault(testbed, measured, "touch /run/hangs")?;
    let resumed_at = cause_two_owners(testbed, measured)?;

    let owner = measured.owner;
    let reset_at = testbed.wait_until("the watchdog resets the node that cannot stop", STEP_TIMEOUT, |_, events| {
        find_event(events, resumed_at, |event| event.guest == owner && event.kind == EventKind::Reset)
            .map(|event| event.at)
    })?;
    measured.reset_after = Some(reset_at - resumed_at);
    let latest = Duration::from_secs(WATCHDOG_TIMEOUT_S) + LATE_MARGIN;
    measured.check_time_limit("the watchdog reset", reset_at - resumed_at, Duration::ZERO..=latest);
    ensure!(testbed.checker.owner() == Some(1 - owner), "the peer is not the only owner");
    Ok(())
}

/// Pauses the owner until the peer has taken over, and then resumes it. Returns the time at which it was resumed.
fn cause_two_owners(testbed: &mut Testbed, measured: &mut Measurements) -> anyhow::Result<Instant> {
    measured.fault_at = Instant::now();
    let (fault_at, owner, peer) = (measured.fault_at, measured.owner, 1 - measured.owner);
    testbed.machines[owner].set_paused(true)?;
    let (_, mounted_at) = testbed.wait_until("the peer mounts the file system", STEP_TIMEOUT, |checker, _| {
        checker.first_mount_after(Some(peer), fault_at)
    })?;
    testbed.wait_until("the peer writes", STEP_TIMEOUT, |checker, _| {
        checker.has_written(peer, mounted_at).then_some(())
    })?;
    measured.next_mount = Some((peer, mounted_at - fault_at));
    let resumed_at = Instant::now();
    testbed.machines[owner].set_paused(false)?;
    Ok(resumed_at)
}
