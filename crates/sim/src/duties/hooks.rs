//! Calls the programs of `notify::`, one at a time.

use crate::Simulator;
use crate::act::ProgramMode;
use crate::layout::ms;
use hearth_controller::Input;
use hearth_duties::hooks::{HookChange, HookEntry, HookTable};

impl Simulator {
    /// Loads the hook table that the previous daemon has stored.
    pub(super) fn open_hooks(&mut self, node: usize) {
        let host = &mut self.site.hosts[node];
        let stored = host.programs.hooks_in_run.clone().unwrap_or_else(|| host.programs.hooks_on_disk.clone());
        host.driver.hooks.table = HookTable::new(stored, HookEntry::from_config(&host.config));
        // Queue a configuration change, so that the first poll reports the hooks that were removed from the
        // configuration.
        host.driver.hooks.push(HookChange::Configured(HookEntry::from_config(&host.config)));
    }

    pub(super) fn call_hooks(&mut self, node: usize) {
        while self.advance_hooks(node, false) {}
    }

    /// Makes the last calls of a daemon that is exiting.
    pub(super) fn finish_hooks(&mut self, node: usize) {
        while self.advance_hooks(node, true) {}
    }

    /// Ends a call, begins one, or applies a change. Returns false if nothing is due.
    fn advance_hooks(&mut self, node: usize, is_exiting: bool) -> bool {
        let (now, host) = (self.site.now, &mut self.site.hosts[node]);
        let (local_now, worker, programs) = (host.local_time(now), &mut host.driver.hooks, &mut host.programs);
        let mut inputs = Vec::new();

        if let Some((index, succeeds, ends_at)) = worker.call {
            if now < ends_at && !is_exiting {
                return false;
            }
            let program = worker.table.entries()[index].hook.program.clone();
            worker.table.end_call(index, succeeds, local_now);
            worker.call = None;
            inputs.extend((!succeeds).then(|| Input::HookFailed { text: format!("{program} failed."), program }));
        } else if let Some((index, state)) = worker.table.next_call(local_now) {
            let entry = worker.table.begin_call(index);
            let succeeds = matches!(programs.hook, ProgramMode::Works | ProgramMode::Slow);
            let duration = if programs.hook == ProgramMode::Slow { ms(400) } else { ms(5) };
            worker.call = Some((index, succeeds, now + duration));
            let text =
                format!("{} calls {} {} {}", host.config.cluster.local, entry.hook.program, entry.name, state.as_str());
            self.site.timeline.push((now, text));
            programs.hook_states.insert((entry.hook.program, entry.name), succeeds.then_some(state));
        } else if let Some(change) = worker.changes.pop_front() {
            let is_reload = matches!(change, HookChange::Configured(_));
            worker.table.apply_change(change);
            inputs.extend(
                worker.table.members_of_removed_hooks().filter(|_| is_reload).cloned().map(Input::WatchMembers),
            );
        } else {
            return false;
        }

        programs.hooks_in_run =
            Some(worker.table.entries().iter().map(|entry| entry.with_last_call(entry.last_call)).collect());
        programs.hooks_on_disk = worker.table.entries_for_next_boot();
        inputs.into_iter().filter(|_| !is_exiting).for_each(|input| self.feed_input(node, input));
        true
    }
}
