//! Runs the checks of `needs::` and `prefers::`.

use super::ExternalPrograms;
use crate::{Mutant, Simulator};
use hearth_controller::Input;
use hearth_types::Timestamp;
use hearth_types::resource::check::{CheckSchedule, Hysteresis};

/// One check that a driver repeats.
#[derive(Clone, Debug)]
pub(super) struct CheckRunner {
    pub(super) schedule: CheckSchedule,
    state: Hysteresis,
    due_at: Timestamp,
}

impl CheckRunner {
    pub(super) fn new(schedule: CheckSchedule, now: Timestamp) -> CheckRunner {
        CheckRunner { schedule, state: Hysteresis::new(schedule), due_at: now }
    }

    /// Runs the check if it is due. Returns the result only if it changes the check's state.
    pub(super) fn poll(
        &mut self,
        name: &str,
        programs: &ExternalPrograms,
        now: Timestamp,
    ) -> Option<Result<(), String>> {
        if now < self.due_at {
            return None;
        }
        self.due_at = now + self.schedule.interval;
        let passes = !programs.failing_checks.contains_key(name);
        self.state
            .record_result(passes, false)
            .then(|| if passes { Ok(()) } else { Err("it exited with 1".to_owned()) })
    }
}

impl Simulator {
    pub(super) fn run_checks(&mut self, node: usize) {
        let (now, host) = (self.site.now, &mut self.site.hosts[node]);
        let poll = |(name, runner): (&String, &mut CheckRunner)| {
            runner.poll(name, &host.programs, now).map(|result| (name.clone(), result))
        };
        for (name, result) in host.driver.checks.iter_mut().filter_map(poll).collect::<Vec<_>>() {
            let is_hidden = match self.site.mutant {
                Some(Mutant::IgnoresNeeds) => name.starts_with("needs::"),
                Some(Mutant::IgnoresPrefers) => name.starts_with("prefers::"),
                _ => false,
            };
            self.feed_input(node, Input::CheckResult { name, result: if is_hidden { Ok(()) } else { result } });
        }
    }
}
