//! Runs the checks of `needs::` and `prefers::`.

use crate::duty_state::CheckRunner;
use crate::{Mutant, Simulator};
use hearth_controller::Input;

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
