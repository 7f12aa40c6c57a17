//! Table test of the watchdog thread: the outcome of every command for each state of the thread and response of the
//! hardware.

use super::tests::{FakeWatchdog, at_ms, pet_command};
use super::{WatchdogCommand, WatchdogWorker};
use crate::table::{compare, decisions, flag, input};
use std::cell::RefCell;

/// The time at which the watchdog was armed, or arming was attempted, in milliseconds.
const ARMED_AT_MS: u64 = 10_000;

const STATES: [&str; 3] = ["never tried", "armed", "failed"];
const COMMANDS: [&str; 2] = ["pet", "close"];
const ELAPSED_SECONDS: [u64; 2] = [1, 6];

/// Compares the outcome of each watchdog command, for each thread state, with the stored table (R-LEASE-6, R-LEASE-7).
#[test]
fn every_watchdog_command_matches_the_table() {
    let inputs = [
        input("it is", &STATES),
        input("s since then", &ELAPSED_SECONDS),
        input("ordered", &COMMANDS),
        flag("the right has ended meanwhile"),
        flag("the hardware does it"),
    ];

    let text = decisions(&inputs, "what is done, and told", |chosen| {
        let &[state, elapsed, command, has_lease_ended, succeeds] = chosen else { unreachable!("five inputs") };
        let (hardware, reports) = (FakeWatchdog::default(), RefCell::new(Vec::new()));
        let mut worker = WatchdogWorker::new(hardware.clone(), |status| reports.borrow_mut().push(status.map(|_| ())));

        hardware.should_fail.set(state == 2);
        if state > 0 {
            worker.handle_command(pet_command(ARMED_AT_MS), || at_ms(ARMED_AT_MS));
        }
        hardware.calls.take();
        reports.take();

        hardware.should_fail.set(succeeds == 0);
        let now = ARMED_AT_MS + ELAPSED_SECONDS[elapsed] * 1000;
        let command = match command {
            0 => pet_command(if has_lease_ended == 1 { now - 1 } else { now + 1000 }),
            _ => WatchdogCommand::Close,
        };
        worker.handle_command(command, || at_ms(now));

        let calls = hardware.calls.take().into_iter().map(str::to_owned);
        let reports = reports.take().into_iter().map(|status| match status {
            Ok(()) => "told: armed".to_owned(),
            Err(reason) => format!("told: {reason}"),
        });
        let parts: Vec<String> = calls.chain(reports).collect();
        if parts.is_empty() { "-".to_owned() } else { parts.join(", ") }
    });

    let header = "What the watchdog's thread does (crates/system/runtime/src/fencing/watchdog). `failed`: it could not be armed.";
    compare("watchdog.txt", header, &text);
}
