//! The list of fault scenarios, and the runner that prints their measurements as a table.

mod faults;

use super::expectations::Measurements;
use super::image::GuestImage;
use super::setup::ClusterSetup;
use super::testbed::Testbed;
use anyhow::{Context, ensure};
use faults::{
    all_cables_pulled, all_processes_frozen, bond_cables_pulled, cable_pulled, crashed_with_poison_pill,
    crashed_with_witness, daemon_killed, daemon_replaced, daemon_suspended, kernel_crashed, muted_owner_cannot_stop,
    muted_owner_stops_in_time, muted_with_witness, networks_cut, orderly_stop, owner_paused, paused_and_resumed,
    paused_without_fencing, power_cut, power_cut_with_poison_pill, power_cut_with_witness, processor_frozen,
    resumed_owner_cannot_stop, serial_only, split_with_poison_pill,
};
use std::time::{Duration, Instant};

/// The state of the power switches during a scenario.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SwitchState {
    Works,
    Broken,
}

/// A fault scenario, with the setup that it needs.
struct FaultScenario {
    name: &'static str,
    setup: ClusterSetup,
    switch: SwitchState,
    /// True if the scenario is part of the `short` and `timed` runs.
    is_in_short_run: bool,
    /// True if the scenario deliberately causes two owners. The file system is then not checked, and the testbed is not
    /// reused.
    corrupts_disk: bool,
    run: fn(&mut Testbed, &mut Measurements) -> anyhow::Result<()>,
}

const fn scenario(
    name: &'static str,
    setup: ClusterSetup,
    switch: SwitchState,
    run: fn(&mut Testbed, &mut Measurements) -> anyhow::Result<()>,
) -> FaultScenario {
    FaultScenario { name, setup, switch, is_in_short_run: false, corrupts_disk: false, run }
}

const SCENARIOS: &[FaultScenario] = &[
    FaultScenario {
        is_in_short_run: true,
        ..scenario("power cut", ClusterSetup::STANDARD, SwitchState::Works, power_cut)
    },
    FaultScenario {
        is_in_short_run: true,
        ..scenario("kernel crashed", ClusterSetup::STANDARD, SwitchState::Broken, kernel_crashed)
    },
    scenario("daemon killed", ClusterSetup::STANDARD, SwitchState::Broken, daemon_killed),
    scenario("daemon stopped", ClusterSetup::STANDARD, SwitchState::Broken, daemon_suspended),
    scenario("daemon replaced", ClusterSetup::STANDARD, SwitchState::Broken, daemon_replaced),
    scenario("orderly stop", ClusterSetup::STANDARD, SwitchState::Broken, orderly_stop),
    scenario("all frozen", ClusterSetup::STANDARD, SwitchState::Broken, all_processes_frozen),
    scenario("processor frozen", ClusterSetup::STANDARD, SwitchState::Broken, processor_frozen),
    scenario("paused", ClusterSetup::STANDARD, SwitchState::Works, owner_paused),
    scenario("paused, resumed", ClusterSetup::STANDARD, SwitchState::Broken, paused_and_resumed),
    scenario("networks cut", ClusterSetup::STANDARD, SwitchState::Works, networks_cut),
    scenario("cable pulled", ClusterSetup::STANDARD, SwitchState::Works, cable_pulled),
    scenario("bond and VLAN", ClusterSetup::BOND_VLAN, SwitchState::Works, bond_cables_pulled),
    scenario("all pulled", ClusterSetup::STANDARD, SwitchState::Works, all_cables_pulled),
    scenario("serial only", ClusterSetup::SERIAL_ONLY, SwitchState::Works, serial_only),
    scenario("power cut, witness", ClusterSetup::WITH_WITNESS, SwitchState::Broken, power_cut_with_witness),
    scenario("crashed, witness", ClusterSetup::WITH_WITNESS, SwitchState::Broken, crashed_with_witness),
    scenario("muted, witness", ClusterSetup::WITH_WITNESS, SwitchState::Broken, muted_with_witness),
    scenario("muted, itself", ClusterSetup::SELF_FENCED, SwitchState::Broken, muted_owner_stops_in_time),
    scenario("hangs, itself", ClusterSetup::SELF_FENCED, SwitchState::Broken, muted_owner_cannot_stop),
    scenario("split, pill", ClusterSetup::POISON_PILL, SwitchState::Broken, split_with_poison_pill),
    scenario("crashed, pill", ClusterSetup::POISON_PILL, SwitchState::Broken, crashed_with_poison_pill),
    scenario("power cut, pill", ClusterSetup::POISON_PILL, SwitchState::Broken, power_cut_with_poison_pill),
    scenario("frozen, unfenced", ClusterSetup::UNFENCED, SwitchState::Broken, all_processes_frozen),
    FaultScenario {
        corrupts_disk: true,
        ..scenario("resumed, hangs", ClusterSetup::UNFENCED, SwitchState::Broken, resumed_owner_cannot_stop)
    },
    FaultScenario {
        corrupts_disk: true,
        ..scenario("paused, unfenced", ClusterSetup::UNFENCED, SwitchState::Broken, paused_without_fencing)
    },
];

/// Runs the selected scenarios, and returns true if all passed. Consecutive scenarios with the same setup share a
/// testbed.
///
/// The filter `short` selects a subset that must also pass on a busy host, so a missed time limit is only printed. The
/// filter `timed` selects the same subset and enforces its time limits.
pub fn run(image: &GuestImage, filters: &[String]) -> anyhow::Result<bool> {
    let enforces_times = filters != ["short"];
    let is_selected = |scenario: &&FaultScenario| match filters {
        [] => true,
        [form] if form == "short" || form == "timed" => scenario.is_in_short_run,
        names => names.iter().any(|name| scenario.name.contains(name.as_str())),
    };

    let scenarios: Vec<&FaultScenario> = SCENARIOS.iter().filter(is_selected).collect();
    ensure!(!scenarios.is_empty(), "no scenario has such a name; choose from: {}", scenario_names());
    run_all(&[image], &scenarios, enforces_times)
}

/// Runs the scenarios with exactly these names, in this order, on guests from `images`. Returns true if all passed.
pub fn run_sequence(images: &[&GuestImage], names: &[&str]) -> anyhow::Result<bool> {
    let find = |name: &&str| {
        SCENARIOS.iter().find(|scenario| scenario.name == *name).with_context(|| format!("unknown scenario {name}"))
    };
    run_all(images, &names.iter().map(find).collect::<anyhow::Result<Vec<_>>>()?, true)
}

/// Returns true if a scenario has `word` in its name.
pub fn is_known(word: &str) -> bool {
    SCENARIOS.iter().any(|scenario| scenario.name.contains(word))
}

fn run_all(images: &[&GuestImage], scenarios: &[&FaultScenario], enforces_times: bool) -> anyhow::Result<bool> {
    let (mut table, mut passed, mut current) = (Vec::new(), true, None::<(Testbed, ClusterSetup)>);
    for scenario in scenarios {
        if current.as_ref().is_some_and(|(_, setup)| *setup != scenario.setup) {
            passed &= finish_testbed(current.take(), &mut table);
        }

        let (mut testbed, setup) = match current.take() {
            Some(reused) => reused,
            None => (Testbed::new(images, &scenario.setup)?, scenario.setup),
        };

        let started = Instant::now();
        match run_scenario(scenario, &mut testbed, enforces_times) {
            Ok(line) => {
                if std::env::var_os("HEARTH_VM_STORY").is_some() {
                    println!("{}", testbed.diagnostic_report(started));
                }
                table.push(line);
                current = (!scenario.corrupts_disk).then_some((testbed, setup));
            }
            Err(error) => {
                eprintln!("{}: {error:#}\n{}", scenario.name, testbed.diagnostic_report(started));
                table.push(format!("{:<16} FAILED: {error:#}", scenario.name));
                passed = false;
            }
        }
    }

    passed &= finish_testbed(current.take(), &mut table);

    println!(
        "\n{:<16} {:<8} {:>8} {:>9} {:>16} {:>9} {:>11} {:>7}",
        "scenario", "switch", "reset", "fenced", "mounted again", "gap", "two mounts", "lines"
    );
    println!("{}", table.join("\n"));
    Ok(passed)
}

fn scenario_names() -> String {
    SCENARIOS.iter().map(|scenario| scenario.name).collect::<Vec<_>>().join(", ")
}

/// Shuts the testbed down, checks the shared disk, and adds the result to the table. Returns true if the check passed.
fn finish_testbed(testbed: Option<(Testbed, ClusterSetup)>, table: &mut Vec<String>) -> bool {
    let Some((mut testbed, _)) = testbed else { return true };
    match testbed.shut_down_and_check() {
        Ok(lines) => {
            table.push(format!("{:<16} the file system is intact, and its {lines} lines are in order", "final check"));
            true
        }
        Err(error) => {
            table.push(format!("{:<16} FAILED: {error:#}", "final check"));
            false
        }
    }
}

/// Runs one scenario on a healthy cluster, and returns its row of the table.
fn run_scenario(scenario: &FaultScenario, testbed: &mut Testbed, enforces_times: bool) -> anyhow::Result<String> {
    println!("--- {}", scenario.name);
    testbed.set_switches_broken(false);
    let owner = testbed.wait_until_serving(&scenario.setup).context("before the fault")?;
    testbed.set_switches_broken(scenario.switch == SwitchState::Broken);

    let mut measured = Measurements {
        fault_at: Instant::now(),
        owner,
        reset_after: None,
        fenced_after: None,
        next_mount: None,
        missed_limits: Vec::new(),
    };
    (scenario.run)(testbed, &mut measured)?;
    if !scenario.corrupts_disk {
        testbed.checker.check_no_violations(measured.fault_at)?;
        testbed.set_switches_broken(false);
        testbed.wait_until_serving(&scenario.setup).context("after the fault")?;
        testbed.checker.check_no_violations(measured.fault_at)?;
    }

    ensure!(!enforces_times || measured.missed_limits.is_empty(), "{}", measured.missed_limits.join("; "));
    measured.missed_limits.iter().for_each(|miss| println!("not checked in the short form: {miss}"));

    let seconds =
        |duration: Option<Duration>| duration.map_or("-".into(), |duration| format!("{:.1} s", duration.as_secs_f64()));
    let mounted = measured.next_mount.map_or("-".into(), |(guest, duration)| {
        let location = if guest == measured.owner { "the owner" } else { "the peer" };
        format!("{} on {location}", seconds(Some(duration)))
    });
    let switch = match scenario.switch {
        _ if scenario.setup.uses_poison_pill => "pill",
        _ if !scenario.setup.stonith => "none",
        SwitchState::Works => "works",
        SwitchState::Broken => "broken",
    };

    Ok(format!(
        "{:<16} {:<8} {:>8} {:>9} {:>16} {:>9} {:>8} ms {:>7}",
        scenario.name,
        switch,
        seconds(measured.reset_after),
        seconds(measured.fenced_after),
        mounted,
        seconds(Some(testbed.checker.longest_write_gap(measured.fault_at))),
        testbed.checker.double_mount_time(measured.fault_at, Instant::now()).as_millis(),
        testbed.checker.lines_written(measured.fault_at),
    ))
}
