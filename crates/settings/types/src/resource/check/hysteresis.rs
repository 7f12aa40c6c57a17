//! The `rise` and `fall` counts of a node check.

use super::CheckSchedule;

/// The state of a check, which changes only after enough equal results in a row.
#[derive(Clone, Debug)]
pub struct Hysteresis {
    schedule: CheckSchedule,
    passes: Option<bool>,
    /// The latest result, and how often it has occurred in a row.
    streak: (bool, u32),
}

impl Hysteresis {
    /// Returns the state of a check that has not run yet.
    pub fn new(schedule: CheckSchedule) -> Hysteresis {
        Hysteresis { schedule, passes: None, streak: (true, 0) }
    }

    /// Records a result, and returns true if it changes the state. With `is_certain`, a single result is enough.
    pub fn record_result(&mut self, passes: bool, is_certain: bool) -> bool {
        self.streak = (passes, if self.streak.0 == passes { self.streak.1.saturating_add(1) } else { 1 });
        let needed = match (passes, self.passes) {
            (true, None) => 1,
            (true, Some(_)) => self.schedule.rise,
            (false, _) => self.schedule.fall,
        };
        (is_certain || self.streak.1 >= needed) && self.passes.replace(passes) != Some(passes)
    }

    /// Returns whether the check passes; `None` until its first success, or until `fall` failures.
    pub fn passes(&self) -> Option<bool> {
        self.passes
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::string::String;

    /// Returns a character for each result: `P` or `F` where the state changes, and `.` otherwise.
    fn state_changes(results: &str) -> String {
        let schedule = CheckSchedule { rise: 2, fall: 3, ..CheckSchedule::default() };
        let mut state = Hysteresis::new(schedule);
        let change = |result| match (state.record_result(result == '+', result == '!'), result) {
            (false, _) => '.',
            (true, '+') => 'P',
            (true, _) => 'F',
        };
        results.chars().map(change).collect()
    }

    #[test]
    fn only_consecutive_results_change_the_check_state() {
        assert_eq!(state_changes("+--+---+-++"), "P.....F...P");
        assert_eq!(state_changes("--+"), "..P", "a restarted daemon evicts nothing for one failure");
        assert_eq!(state_changes("----+"), "..F..");
        assert_eq!(state_changes("+!-++"), "PF..P", "an exit counts at once");
    }
}
