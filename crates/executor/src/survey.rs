//! Decides, before any operation is issued, what should become of each resource and which ones must stop.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use hearth_model::graph::Management;
use hearth_types::{GroupId, ResourceId};
use serde::{Deserialize, Serialize};

use crate::Executor;
use crate::local::{Local, State, Why};
use crate::outbox::admitted;

/// What should become of a resource here.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Intent {
    /// It is to run.
    Run,
    /// It stays as it is: we may keep it and start nothing.
    Leave,
    /// It is to stop.
    Stop,
    /// It is unmanaged or in maintenance: nothing is done to it.
    Rest,
}

/// The effect of a resource on its mandatory dependents on this node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Effect {
    /// None.
    #[default]
    None,
    /// It is down or about to go down, and should run here again. Its dependents must stop.
    Interrupts,
    /// It is stopping for good. Its dependents must stop unless an instance on another node serves them.
    Leaves,
}

/// What one pass has found out about the resources that it looks at, which are all of their groups.
pub(crate) struct Survey {
    pub intent: BTreeMap<ResourceId, Intent>,
    /// What holds something and must be stopped, be it to be started again.
    pub to_stop: BTreeMap<ResourceId, bool>,
    /// Not everything was probed under this admission: nothing else is done before.
    pub probing: bool,
    /// The progress of each group with more than one member.
    pub groups: BTreeMap<GroupId, Progress>,
    /// A removed resource for whose stop the replacements in this pass wait.
    pub pending_removal: Option<ResourceId>,
}

/// The members of a group for which others may have to wait, each with its position.
#[derive(Clone, Default)]
pub(crate) struct Progress {
    /// The first one that is not up.
    pub first_down: Option<(usize, ResourceId)>,
    /// The last one that is stopping or has to stop, among those that are still configured.
    pub last_stopping: Option<(usize, ResourceId)>,
}

impl Survey {
    pub(crate) fn intent(&self, id: &ResourceId) -> Intent {
        self.intent.get(id).copied().unwrap_or(Intent::Stop)
    }

    pub(crate) fn must_stop(&self, id: &ResourceId) -> bool {
        self.to_stop.get(id).copied().unwrap_or(false)
    }
}

impl Executor {
    /// Whether the record wants it to run here, under an id that no report of ours has given back.
    pub(crate) fn wanted(&self, id: &ResourceId) -> bool {
        let (Some(record), Some(it)) = (&self.record, self.resources.get(id)) else { return false };
        !self.stop_everything && record.wants(id, &self.local).is_some_and(|assignment| assignment > it.spent)
    }

    /// Returns true for an address that an adopting node has found. It stays outside the gate until it is assigned here.
    pub(crate) fn is_found_address(&self, it: &Local) -> bool {
        let is_found = it.is_address() && it.state == State::Running && it.can_rest();
        self.context.is_adopting && is_found && !self.stop_everything && !self.wanted(&it.spec.id)
    }

    pub(crate) fn intent_of(&self, it: &Local) -> Intent {
        let id = &it.spec.id;
        match (self.wanted(id), self.kept) {
            (wanted, true) if self.is_hands_off(it, wanted) => Intent::Rest,
            (false, true) if self.is_sent_from_here(id) => Intent::Rest,
            (false, true) if self.awaits_adoption(it) || self.is_found_address(it) => Intent::Rest,
            (false, _) => Intent::Stop,
            (true, true) if self.is_banned_by_check(it) => Intent::Stop,
            (true, true) => Intent::Run,
            (true, false) if it.is_address() || self.policy.stop_all_on_loss => Intent::Stop,
            (true, false) => Intent::Leave,
        }
    }

    /// Returns true if a changed definition can be applied now. Nothing is stopped for a restart while it could not start.
    pub(crate) fn applies_changes(&self) -> bool {
        self.rights.start && !self.context.awaits_files
    }

    /// Returns true if a resource is active and has to stop, for good or to be started again.
    pub(crate) fn has_to_stop(&self, it: &Local, intent: Intent) -> bool {
        let is_dirty = matches!(it.state, State::Dirty(_));
        it.holds()
            && match intent {
                Intent::Run => is_dirty || it.is_undermined || (self.applies_changes() && it.needs_restart()),
                Intent::Leave => is_dirty || it.is_undermined,
                Intent::Stop => true,
                Intent::Rest => false,
            }
    }

    /// Surveys `ids` and every resource that a stop among them affects. Returns all of those, in order.
    pub(crate) fn survey(&mut self, ids: Vec<ResourceId>) -> (Vec<ResourceId>, Survey) {
        let mut intent: BTreeMap<ResourceId, Intent> = BTreeMap::new();
        let mut batch = ids;
        // This ends because effects travel only along edges, and those have no cycles.
        while !batch.is_empty() {
            intent.extend(batch.iter().filter_map(|id| Some((id.clone(), self.assess(id)?))));
            let mut affected = BTreeSet::new();
            let place = |id: &ResourceId| self.resources.get(id).map(|it| (it.group.clone(), it.position));
            batch.sort_by_cached_key(place);
            let mut interrupted = None;
            for (id, intent) in batch.iter().filter_map(|id| intent.get_key_value(id)) {
                self.propagate(id, *intent, &mut interrupted, &mut affected);
            }
            batch = self.members_of(&affected);
        }
        let must_stop = |(id, intent): (&ResourceId, &Intent)| {
            (id.clone(), self.resources.get(id).is_some_and(|it| self.has_to_stop(it, *intent)))
        };
        let to_stop = intent.iter().map(must_stop).collect();
        let probed = self.record.as_ref().and_then(|record| admitted(record, &self.local, self.incarnation));
        let probing = !probed.is_some_and(|node| node.probed) && self.has_unknown();
        let mut survey = Survey { intent, to_stop, probing, groups: BTreeMap::new(), pending_removal: None };
        for it in survey.intent.keys().filter_map(|id| self.resources.get(id)).filter(|it| it.position == 1) {
            survey.groups.insert(it.group.clone(), self.measure_progress(it, &survey));
        }
        if survey.intent.keys().any(|id| self.resources.get(id).is_some_and(|it| it.is_replacement)) {
            survey.pending_removal = self.pending_removal(&survey);
        }
        (survey.intent.keys().cloned().collect(), survey)
    }

    /// Determines the intent for one resource and updates what follows from that alone.
    fn assess(&mut self, id: &ResourceId) -> Option<Intent> {
        self.expect_arrival(id);
        let it = self.resources.get(id)?;
        let (intent, management) = (self.intent_of(it), self.management(it));
        let is_changed = self.applies_changes() && it.needs_restart();
        // A group that is stopped for its check keeps its assignment until the DC decides otherwise.
        let is_banned = self.kept && self.is_banned_by_check(it) && self.wanted(id);
        let is_given_up = management == Management::Managed && !self.wanted(id);
        let it = self.resources.get_mut(id)?;
        // A start under a later assignment is no restart, and interrupts no dependent.
        it.left_off &= !is_given_up;
        // Nothing depends on an address so much that it must not be put back under it.
        let has_failed = matches!(it.state, State::Dirty(_)) && !it.is_address();
        // It may have become well again by itself: the old parameters are back in the record.
        let on_its_way = (it.restarting || (it.left_off && !it.is_address())) && it.state != State::Running;
        // While the peer cannot be heard it is given nothing, so a stop after a failure hands nothing over.
        let stays_here = intent != Intent::Stop || (self.rights.only_again && self.kept) || is_banned;
        it.has_run = stays_here && (it.has_run || it.state == State::Running);
        it.unwatched |= intent == Intent::Rest && management != Management::Unmanaged;
        it.left_off |= intent == Intent::Rest && management != Management::Managed && it.state == State::Stopped;
        it.restarting = (has_failed || is_changed || on_its_way) && intent == Intent::Run;
        Some(intent)
    }

    /// Updates whether a resource loses a predecessor, and its own effect. Adds the groups to survey because of a change.
    ///
    /// The members of a group come in their order. `interrupted` is the last group in which one of them interrupts the rest.
    fn propagate(
        &mut self,
        id: &ResourceId,
        intent: Intent,
        interrupted: &mut Option<GroupId>,
        affected: &mut BTreeSet<GroupId>,
    ) {
        let Some(it) = self.resources.get(id) else { return };
        let is_undermined = (it.in_model && interrupted.as_ref() == Some(&it.group)) || self.loses_predecessor(it);
        let is_stopped_by_hand = it.state == State::Stopped && self.management(it) == Management::Unmanaged;
        let effect = match intent {
            Intent::Run if it.restarting || is_undermined => Effect::Interrupts,
            Intent::Rest if is_stopped_by_hand => Effect::Interrupts,
            Intent::Stop if it.holds() && it.state != State::Dirty(Why::Sent) && !self.wanted(id) => Effect::Leaves,
            _ => Effect::None,
        };
        if it.in_model && effect == Effect::Interrupts {
            *interrupted = Some(it.group.clone());
        }
        if (is_undermined, effect) == (it.is_undermined, it.effect) {
            return;
        }
        affected.insert(it.group.clone());
        affected.extend(self.dependents(it).map(|dependent| dependent.group.clone()));
        affected.extend(self.index.take_waiters(id));
        if let Some(it) = self.resources.get_mut(id) {
            (it.is_undermined, it.effect) = (is_undermined, effect);
        }
    }
}
