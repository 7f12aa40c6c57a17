//! The list of fault scenarios, and the runner that prints their measurements as a table.

mod faults;

use super::expectations::Measurements;
use super::image::GuestImage;
use super::setup::Setup;
use super::testbed::Testbed;
use anyhow::{Context, ensure};
use faults::{
    all_frozen, all_pulled, bond_pulled, cable_pulled, crashed_with_poison_pill, crashed_with_witness, daemon_killed,
    daemon_replaced, daemon_stopped, kernel_crashed, muted_and_hangs, muted_and_stops, muted_with_witness,
    networks_cut, orderly_stop, paused, paused_and_resumed, paused_without_fencing, power_cut,
    power_cut_with_poison_pill, power_cut_with_witness, processor_frozen, resumed_and_hangs, serial_only,
    split_with_poison_pill,
};
use std::time::{Duration, Instant};

/// The state of the power switches during a scenario.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SwitchState {
    Works,
    Broken,
}

/// A fault scenario, with the setup that it needs.
struct Scenario {
    name: &'static str,
    setup: Setup,
    switch: SwitchState,
    /// True if the scenario is part of the `short` and `timed` runs.
    short: bool,
    /// True if the scenario deliberately causes two owners. The file system is then not checked, and the testbed is not
    /// reused.
    corrupts_disk: bool,
    run: fn(&mut Testbed, &mut Measurements) -> anyhow::Result<()>,
}

const fn scenario(
    name: &'static str,
    setup: Setup,
    switch: SwitchState,
    run: fn(&mut Testbed, &mut Measurements) -> anyhow::Result<()>,
) -> Scenario {
    Scenario { name, setup, switch, short: false, corrupts_disk: false, run }
}

const SCENARIOS: &[Scenario] = &[
    Scenario { short: true, ..scenario("power cut", Setup::STANDARD, SwitchState::Works, power_cut) },
    Scenario { short: true, ..scenario("kernel crashed", Setup::STANDARD, SwitchState::Broken, kernel_crashed) },
    scenario("daemon killed", Setup::STANDARD, SwitchState::Broken, daemon_killed),
    scenario("daemon stopped", Setup::STANDARD, SwitchState::Broken, daemon_stopped),
    scenario("daemon replaced", Setup::STANDARD, SwitchState::Broken, daemon_replaced),
    scenario("orderly stop", Setup::STANDARD, SwitchState::Broken, orderly_stop),
    scenario("all frozen", Setup::STANDARD, SwitchState::Broken, all_frozen),
    scenario("processor frozen", Setup::STANDARD, SwitchState::Broken, processor_frozen),
    scenario("paused", Setup::STANDARD, SwitchState::Works, paused),
    scenario("paused, resumed", Setup::STANDARD, SwitchState::Broken, paused_and_resumed),
    scenario("networks cut", Setup::STANDARD, SwitchState::Works, networks_cut),
    scenario("cable pulled", Setup::STANDARD, SwitchState::Works, cable_pulled),
    scenario("bond and VLAN", Setup::BOND_VLAN, SwitchState::Works, bond_pulled),
    scenario("all pulled", Setup::STANDARD, SwitchState::Works, all_pulled),
    scenario("serial only", Setup::SERIAL, SwitchState::Works, serial_only),
    scenario("power cut, witness", Setup::WITH_WITNESS, SwitchState::Broken, power_cut_with_witness),
    scenario("crashed, witness", Setup::WITH_WITNESS, SwitchState::Broken, crashed_with_witness),
    scenario("muted, witness", Setup::WITH_WITNESS, SwitchState::Broken, muted_with_witness),
    scenario("muted, itself", Setup::SELF_FENCED, SwitchState::Broken, muted_and_stops),
    scenario("hangs, itself", Setup::SELF_FENCED, SwitchState::Broken, muted_and_hangs),
    scenario("split, pill", Setup::PILL, SwitchState::Broken, split_with_poison_pill),
    scenario("crashed, pill", Setup::PILL, SwitchState::Broken, crashed_with_poison_pill),
    scenario("power cut, pill", Setup::PILL, SwitchState::Broken, power_cut_with_poison_pill),
    scenario("frozen, unfenced", Setup::UNFENCED, SwitchState::Broken, all_frozen),
    Scenario {
        corrupts_disk: true,
        ..scenario("resumed, hangs", Setup::UNFENCED, SwitchState::Broken, resumed_and_hangs)
    },
    Scenario {
        corrupts_disk: true,
        ..scenario("paused, unfenced", Setup::UNFENCED, SwitchState::Broken, paused_without_fencing)
    },
];

/// Runs the selected scenarios, and returns true if all passed. Consecutive scenarios with the same setup share a
/// testbed.
///
/// `short` must pass on a busy host, so a missed time limit is only printed. `timed` runs the same scenarios and
/// enforces their limits.
pub fn run(image: &GuestImage, filters: &[String]) -> anyhow::Result<bool> {
    let enforces_times = filters != ["short"];
    let is_selected = |scenario: &&Scenario| match filters {
        [] => true,
        [form] if form == "short" || form == "timed" => scenario.short,
        names => names.iter().any(|name| scenario.name.contains(name.as_str())),
    };

    let scenarios: Vec<&Scenario> = SCENARIOS.iter().filter(is_selected).collect();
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

fn run_all(images: &[&GuestImage], scenarios: &[&Scenario], enforces_times: bool) -> anyhow::Result<bool> {
    let (mut table, mut passed, mut current) = (Vec::new(), true, None::<(Testbed, Setup)>);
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
fn finish_testbed(testbed: Option<(Testbed, Setup)>, table: &mut Vec<String>) -> bool {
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
fn run_scenario(scenario: &Scenario, testbed: &mut Testbed, enforces_times: bool) -> anyhow::Result<String> {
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
        testbed.checker.check(measured.fault_at)?;
        testbed.set_switches_broken(false);
        testbed.wait_until_serving(&scenario.setup).context("after the fault")?;
        testbed.checker.check(measured.fault_at)?;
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
        _ if scenario.setup.pill => "pill",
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
