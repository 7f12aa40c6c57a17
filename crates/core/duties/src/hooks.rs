//! Tracks the last call of each hook, and decides which call is due. Runs no program and touches no file.

use hearth_config::{Config, Hook};
use hearth_controller::{HookNotification, HookState};
use hearth_types::{GroupId, ResourceId, Timestamp};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The delays before a failed call is retried. The retries are limited, because a script may do its work and still exit
/// with an error.
const RETRY_DELAYS: [Duration; 3] = [Duration::from_secs(5), Duration::from_secs(30), Duration::from_secs(120)];

/// The result of a hook's last call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LastCall {
    /// The hook has never been called.
    Nothing,
    /// The last call has failed, has not ended, or was made before the node booted.
    Uncertain,
    /// The last call has succeeded.
    State(HookState),
}

/// One hook of one group. It is identified by the values that its program sees: its path, its arguments and the group's
/// name.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct HookEntry {
    /// The id of the group whose state changes the hook receives.
    pub group: GroupId,
    /// The group's alias, or else its id.
    pub name: String,
    /// The hook's program, arguments and timeout.
    pub hook: Hook,
    members: BTreeSet<ResourceId>,
    /// The priority that is passed to the program.
    pub priority: usize,
    /// The result of the hook's last call.
    #[serde(rename = "told")]
    pub last_call: LastCall,
    /// True if the hook has been removed from the configuration, and is kept only for its final call with `STOP`.
    #[serde(rename = "is_retired")]
    pub is_removed: bool,
    /// True if the hook was added while a removed hook had the same program. The removed hook's final call could undo
    /// the work of this one, so this one is called again afterwards.
    is_successor: bool,
    /// True if the hook was added by a reload, so no other cluster manager has called it.
    #[serde(skip)]
    is_added: bool,
    /// The state that the hook should be called with, if that is known.
    #[serde(skip)]
    desired_state: Option<HookState>,
    /// The number of failed calls for the desired state.
    #[serde(skip)]
    pub failures: usize,
    #[serde(skip)]
    retry_at: Option<Timestamp>,
}

impl HookEntry {
    /// Returns the hooks that this node's files name, in the order of their calls.
    pub fn from_config(config: &Config) -> Vec<HookEntry> {
        let is_witness = config.resources.is_witness(&config.cluster.local);
        let mut entries = Vec::new();
        for group in config.resources.groups.iter().filter(|_| !is_witness) {
            entries.extend(config.hooks.get(&group.id).into_iter().flatten().map(|hook| {
                let name = config.names.get(&group.id).cloned().unwrap_or_else(|| group.id.to_string());
                let members = group.resources.iter().map(|member| member.id.clone()).collect();
                HookEntry::new(group.id.clone(), name, hook.clone(), members)
            }));
        }
        entries
    }

    /// Returns a hook that has never been called.
    pub fn new(group: GroupId, name: String, hook: Hook, members: BTreeSet<ResourceId>) -> HookEntry {
        HookEntry {
            group,
            name,
            hook,
            members,
            priority: 0,
            last_call: LastCall::Nothing,
            is_removed: false,
            is_successor: false,
            is_added: false,
            desired_state: None,
            failures: 0,
            retry_at: None,
        }
    }

    /// Returns the stored part of this entry, with another `last_call`.
    pub fn with_last_call(&self, last_call: LastCall) -> HookEntry {
        HookEntry { last_call, is_added: false, desired_state: None, failures: 0, retry_at: None, ..self.clone() }
    }

    fn set_desired_state(&mut self, state: Option<HookState>) {
        if self.desired_state != state {
            (self.desired_state, self.failures, self.retry_at) = (state, 0, None);
        }
    }

    fn is_same_hook(&self, other: &HookEntry) -> bool {
        (&self.name, &self.hook.program, &self.hook.args) == (&other.name, &other.hook.program, &other.hook.args)
    }

    /// Returns true if the hook may have started something, and has not been called with `STOP` since.
    pub fn is_active(&self) -> bool {
        !matches!(self.last_call, LastCall::Nothing | LastCall::State(HookState::Stop))
    }
}

/// An input of the [`HookTable`]. The calls that one change causes are made before the next change is applied.
#[derive(Clone, Debug)]
pub enum HookChange {
    /// The configuration now has these hooks.
    Configured(Vec<HookEntry>),
    /// The state of a group has changed.
    State(HookNotification),
    /// None of these members of a former group is running.
    Stopped(BTreeSet<ResourceId>),
}

/// All hooks in the order of their calls. Hooks that were removed from the configuration come first.
#[derive(Clone, Debug, Default)]
pub struct HookTable {
    entries: Vec<HookEntry>,
    /// The state and priority of each group that has configured hooks, once the controller has reported them.
    states: BTreeMap<GroupId, (HookState, usize)>,
}

impl HookTable {
    /// Combines the entries that an earlier daemon has stored with the configured ones.
    pub fn new(stored: Vec<HookEntry>, configured: Vec<HookEntry>) -> HookTable {
        let mut table = HookTable { entries: stored, states: BTreeMap::new() };
        table.configure(configured);
        table.entries.iter_mut().for_each(|entry| entry.is_added = false);
        table
    }

    /// Applies a change of the configuration or of a group's state.
    pub fn apply_change(&mut self, change: HookChange) {
        match change {
            HookChange::Configured(entries) => self.configure(entries),
            HookChange::State(change) if change.is_adopted => self.adopt_state(&change),
            HookChange::State(change) => self.set_state(&change),
            HookChange::Stopped(members) => self.on_members_stopped(&members),
        }
    }

    /// Replaces the configured hooks. A new hook will be called with the state of its group. A hook that is no longer
    /// configured is marked as removed, and awaits its final call.
    fn configure(&mut self, mut configured: Vec<HookEntry>) {
        let groups: BTreeSet<&GroupId> = configured.iter().map(|entry| &entry.group).collect();
        self.states.retain(|group, _| groups.contains(group));

        for entry in &mut configured {
            let position = self.entries.iter().position(|existing| existing.is_same_hook(entry));
            match position.map(|index| self.entries.remove(index)) {
                Some(existing) => {
                    let HookEntry { group, hook, members, .. } = entry.clone();
                    *entry = HookEntry { group, hook, members, is_removed: false, ..existing };
                }
                None => entry.is_added = true,
            }
        }

        self.entries.retain(HookEntry::is_active);
        for entry in self.entries.iter_mut().filter(|entry| !entry.is_removed) {
            entry.is_removed = true;
            entry.set_desired_state(None);
        }

        for entry in &mut configured {
            let has_predecessor = self.entries.iter().any(|removed| removed.hook.program == entry.hook.program);
            entry.is_successor = has_predecessor && (entry.is_successor || entry.last_call == LastCall::Nothing);
            let state = self.states.get(&entry.group);
            entry.set_desired_state(state.map(|(state, _)| *state));
            entry.priority = state.map_or(entry.priority, |(_, priority)| *priority);
        }
        self.entries.append(&mut configured);
    }

    fn set_state(&mut self, change: &HookNotification) {
        let mut entries =
            self.entries.iter_mut().filter(|entry| !entry.is_removed && entry.group == change.group).peekable();
        if entries.peek().is_some() {
            self.states.insert(change.group.clone(), (change.state, change.priority));
        }
        for entry in entries {
            entry.set_desired_state(Some(change.state));
            entry.priority = change.priority;
        }
    }

    /// Records a group state that the previous cluster manager has already reported to the hooks, so that they are not
    /// called again.
    fn adopt_state(&mut self, change: &HookNotification) {
        self.set_state(change);
        let entries = self.entries.iter_mut().filter(|entry| entry.group == change.group && !entry.is_added);
        entries
            .filter(|entry| entry.last_call == LastCall::Nothing)
            .for_each(|entry| entry.last_call = LastCall::State(change.state));
    }

    /// Schedules the final `STOP` call for the removed hooks of the group that had these members.
    fn on_members_stopped(&mut self, members: &BTreeSet<ResourceId>) {
        for entry in &mut self.entries {
            if entry.is_removed && entry.members == *members {
                entry.set_desired_state(Some(HookState::Stop));
            } else if entry.desired_state == Some(HookState::Master) && !entry.members.is_disjoint(members) {
                // Some members have stopped, so the hook must not be called with `MASTER` again. The controller will
                // report the current state.
                entry.set_desired_state(None);
                self.states.remove(&entry.group);
            }
        }
    }

    /// Notes that a call is beginning, and returns its hook. `index` is from [`HookTable::next_call`].
    pub fn begin_call(&mut self, index: usize) -> HookEntry {
        self.entries[index].last_call = LastCall::Uncertain;
        self.entries[index].clone()
    }

    /// Records the end of the call that [`HookTable::begin_call`] began. Returns the delay before its retry, if there
    /// will be one.
    pub fn end_call(&mut self, index: usize, has_succeeded: bool, now: Timestamp) -> Option<Duration> {
        let entry = &mut self.entries[index];
        let delay = RETRY_DELAYS.get(entry.failures).copied().filter(|_| !has_succeeded);
        entry.retry_at = delay.map(|delay| now + delay);
        entry.failures = if has_succeeded { 0 } else { entry.failures + 1 };
        entry.last_call = entry.desired_state.filter(|_| has_succeeded).map_or(LastCall::Uncertain, LastCall::State);

        if entry.is_removed {
            let program = entry.hook.program.clone();
            let successors =
                self.entries.iter_mut().filter(|entry| entry.is_successor && !entry.is_removed && entry.is_active());
            successors
                .filter(|entry| entry.hook.program == program)
                .for_each(|entry| entry.last_call = LastCall::Uncertain);
            if delay.is_none() {
                self.entries.remove(index);
            }
        }
        delay
    }

    /// Returns the hooks that a node must remember over a reboot, so that a removed one still gets its last call.
    pub fn entries_for_next_boot(&self) -> Vec<HookEntry> {
        self.entries
            .iter()
            .filter(|entry| entry.is_active())
            .map(|entry| entry.with_last_call(LastCall::Uncertain))
            .collect()
    }

    /// Returns all hooks.
    pub fn entries(&self) -> &[HookEntry] {
        &self.entries
    }

    /// Returns the members of each group that must stop before the group's removed hook gets its final call.
    pub fn members_of_removed_hooks(&self) -> impl Iterator<Item = &BTreeSet<ResourceId>> {
        self.entries
            .iter()
            .filter(|entry| entry.is_removed && entry.desired_state.is_none())
            .map(|entry| &entry.members)
    }

    /// Returns the index of the first hook whose call is due, and the state to pass to it.
    pub fn next_call(&self, now: Timestamp) -> Option<(usize, HookState)> {
        self.entries.iter().enumerate().find_map(|(index, entry)| {
            let state = entry.desired_state.filter(|state| entry.last_call != LastCall::State(*state))?;
            (entry.failures == 0 || entry.retry_at.is_some_and(|retry_at| retry_at <= now)).then_some((index, state))
        })
    }

    /// Returns when the next failed call is repeated.
    pub fn next_retry_at(&self) -> Option<Timestamp> {
        self.entries.iter().filter_map(|entry| entry.retry_at).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use HookState::{Backup, Master};

    /// Returns a hook of a group whose only member has the group's id.
    fn entry(group: &str, name: &str, program: &str) -> HookEntry {
        let hook = Hook { program: program.into(), args: Vec::new(), timeout: Duration::from_secs(20) };
        HookEntry::new(group.into(), name.into(), hook, [group.into()].into())
    }

    fn change(group: &str, state: HookState) -> HookNotification {
        let (name, hooks) = (group.into(), Vec::new());
        HookNotification { group: group.into(), name, hooks, state, priority: 100, is_adopted: false }
    }

    /// Makes the calls that are due at that second, and lists them.
    fn make_due_calls(table: &mut HookTable, second: u64, succeeds: bool) -> String {
        let (now, mut calls) = (Timestamp::ZERO + Duration::from_secs(second), Vec::new());
        while let Some((index, state)) = table.next_call(now) {
            let entry = table.begin_call(index);
            calls.push(format!("{} {} {}", entry.hook.program, entry.name, state.as_str()));
            table.end_call(index, succeeds, now);
        }
        calls.join(", ")
    }

    fn table_in_master_state() -> HookTable {
        let mut table = HookTable::new(Vec::new(), vec![entry("ip", "web", "dns")]);
        table.set_state(&change("ip", Master));
        assert_eq!(make_due_calls(&mut table, 0, true), "dns web MASTER");
        table
    }

    #[test]
    fn a_failed_call_is_repeated_three_times_and_a_new_state_does_not_wait() {
        let mut table = table_in_master_state();
        table.set_state(&change("ip", Backup));
        let seconds: Vec<u64> =
            (0..1000).filter(|second| !make_due_calls(&mut table, *second, false).is_empty()).collect();
        assert_eq!((seconds, table.next_retry_at()), (vec![0, 5, 35, 155], None));
        // The failed call may have done half of its work, so the state before it is no longer valid.
        table.set_state(&change("ip", Master));
        assert_eq!(make_due_calls(&mut table, 1000, true), "dns web MASTER");
    }

    #[test]
    fn a_replaced_hook_is_not_stopped_while_its_group_is_running() {
        let mut table = table_in_master_state();
        table.configure(vec![entry("ip", "web", "route")]);
        assert_eq!(make_due_calls(&mut table, 0, true), "route web MASTER");
        table.on_members_stopped(&["ip".into()].into());
        table.set_state(&change("ip", Backup));
        assert_eq!(make_due_calls(&mut table, 0, true), "dns web STOP, route web BACKUP");
        assert_eq!(table.entries().len(), 1);
    }

    #[test]
    fn a_late_stop_under_the_old_name_is_not_the_last_call() {
        let mut table = table_in_master_state();
        table.configure(vec![entry("other", "shop", "dns")]);
        table.set_state(&change("other", Master));
        assert_eq!(make_due_calls(&mut table, 0, true), "dns shop MASTER");
        table.on_members_stopped(&["ip".into()].into());
        assert_eq!(make_due_calls(&mut table, 0, true), "dns web STOP, dns shop MASTER");
    }

    #[test]
    fn a_renamed_group_that_has_stopped_is_not_called_with_master_again() {
        let mut table = table_in_master_state();
        table.configure(vec![entry("ip", "shop", "dns")]);
        assert_eq!(make_due_calls(&mut table, 0, true), "dns shop MASTER");
        table.on_members_stopped(&["ip".into()].into());
        assert_eq!(make_due_calls(&mut table, 0, true), "dns web STOP");
        table.set_state(&change("ip", Backup));
        assert_eq!(make_due_calls(&mut table, 0, true), "dns shop BACKUP");
    }

    #[test]
    fn a_changed_group_id_or_a_restored_hook_causes_no_repeated_call() {
        let mut table = table_in_master_state();
        table.configure(Vec::new());
        table.configure(vec![entry("disk", "web", "dns")]);
        table.on_members_stopped(&["ip".into()].into());
        table.set_state(&change("disk", Master));
        assert_eq!(make_due_calls(&mut table, 0, true), "");
    }

    #[test]
    fn adoption_skips_only_the_hooks_that_the_other_manager_has_called() {
        let mut table = HookTable::new(Vec::new(), vec![entry("ip", "web", "dns")]);
        table.configure(vec![entry("ip", "web", "dns"), entry("ip", "web", "route")]);
        table.adopt_state(&change("ip", Master));
        assert_eq!(make_due_calls(&mut table, 0, true), "route web MASTER");
        table.adopt_state(&change("ip", Backup));
        assert_eq!(make_due_calls(&mut table, 0, true), "dns web BACKUP, route web BACKUP");
    }
}
