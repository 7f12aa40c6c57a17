//! Keeps a provider's address pointed at its owner, and tests the credentials of standby nodes.
//!
//! No call here stops a service. The planner moves a group only if its address has not arrived, and a standby reaches the
//! provider (R-TAKE-19).

mod owner;
mod standby;

use hearth_config::{Config, Provider};
use hearth_controller::{AddressDuties, AddressReport, ProviderState};
use hearth_types::address::Location;
use hearth_types::{OpAction, OpRequest, ResourceId, Timestamp};
use owner::{FIRST_PAUSE, OwnerConditions, OwnerState};
use standby::{QueryTriggers, StandbyState};
use std::collections::{BTreeMap, BTreeSet};

/// A subcommand of the provider's program.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProviderCall {
    /// Queries where the address points.
    Where,
    /// Requests the address for this node.
    Take,
}

/// The settings of one [`ProviderClient`]. A driver replaces the client when they change.
#[derive(Clone, Debug, PartialEq)]
pub struct ProviderSettings {
    /// The program and its timers.
    pub provider: Provider,
    /// The number of addresses that share the provider's rate limit, including this one.
    sharers: u32,
    is_owner: bool,
}

/// Returns the settings of every client that this node must run.
pub fn wanted_clients(config: &Config, duties: &AddressDuties) -> BTreeMap<ResourceId, ProviderSettings> {
    let addressing = &config.addressing;
    let settings = |(id, provider): (&ResourceId, &Provider)| {
        let is_owner = duties.addresses.get(id).is_some_and(|(_, role)| role.is_here());
        (
            id.clone(),
            ProviderSettings {
                provider: provider.clone(),
                sharers: addressing.count_sharing_program(provider),
                is_owner,
            },
        )
    };
    addressing.providers.iter().filter(|(id, _)| may_run_here(config, id)).map(settings).collect()
}

/// Returns false on a witness, and on a node that the line of the resource excludes with `nobody`.
fn may_run_here(config: &Config, resource: &ResourceId) -> bool {
    let local = &config.cluster.local;
    let Some((group, _)) = config.resources.resource(resource) else { return false };
    let is_closed = group.preferred.iter().any(|name| name.is_nobody() && !config.cluster.nodes.contains(name));
    !config.resources.is_witness(local) && (!is_closed || group.preferred.contains(local))
}

/// The addresses that this daemon is adding. Only for those can it assume that the provider points elsewhere.
#[derive(Clone, Debug, Default)]
pub struct NewAddresses(BTreeSet<ResourceId>);

impl NewAddresses {
    /// Notes an operation that is about to run.
    pub fn on_operation(&mut self, request: &OpRequest) {
        if request.action == OpAction::Start && request.resource.address().is_some() {
            self.0.insert(request.resource.id.clone());
        }
    }

    /// Forgets the addresses that have arrived. Must be called after their clients have been created.
    pub fn on_duties(&mut self, duties: &AddressDuties) {
        self.0.retain(|id| duties.addresses.get(id).is_some_and(|(_, role)| !role.is_here()));
    }
}

#[derive(Clone, Debug)]
enum Role {
    Owner(OwnerState),
    Standby(StandbyState),
}

/// One node's calls to the provider of one address. A driver makes one call at a time.
#[derive(Clone, Debug)]
pub struct ProviderClient {
    id: ResourceId,
    settings: ProviderSettings,
    role: Role,
    next: (ProviderCall, Timestamp),
    reported: Option<ProviderState>,
    has_reported_confirmation: bool,
}

impl ProviderClient {
    /// Returns the client for one entry of [`wanted_clients`].
    pub fn new(
        id: ResourceId,
        settings: ProviderSettings,
        new: &NewAddresses,
        duties: &AddressDuties,
        now: Timestamp,
    ) -> ProviderClient {
        let (role, next) = if settings.is_owner {
            let is_new = new.0.contains(&id);
            let mut assignment = OwnerState::new(settings.provider.clone(), settings.sharers, is_new);
            assignment.set_conditions(OwnerConditions::from_duties(duties, &id));
            (Role::Owner(assignment), (if is_new { ProviderCall::Take } else { ProviderCall::Where }, now))
        } else {
            let standby = StandbyState::new(settings.provider.clone());
            let first = (ProviderCall::Where, now + standby.first_pause());
            (Role::Standby(standby), first)
        };
        ProviderClient { id, settings, role, next, reported: None, has_reported_confirmation: false }
    }

    /// Returns the call that is due, if any. `has_lease` is false once the address gate may have closed.
    pub fn next_call(&mut self, duties: &AddressDuties, has_lease: bool, now: Timestamp) -> Option<ProviderCall> {
        if self.is_affected_by(duties) {
            match &mut self.role {
                Role::Owner(assignment) => assignment.set_conditions(OwnerConditions::from_duties(duties, &self.id)),
                Role::Standby(standby) => standby.triggers = QueryTriggers::from_duties(duties, &self.id),
            }
            self.next = (ProviderCall::Where, now);
        }

        match self.next {
            (_, due_at) if now < due_at => None,
            // A thawed daemon must not take the address from its successor.
            (ProviderCall::Take, _) if !has_lease => {
                self.next.1 = now + FIRST_PAUSE / 5;
                None
            }
            (call, _) => Some(call),
        }
    }

    /// Handles the result of [`ProviderCall::Where`].
    pub fn on_where(&mut self, result: Result<Location, String>, now: Timestamp) {
        let (call, pause) = match &mut self.role {
            Role::Owner(assignment) => assignment.on_where(result, now),
            Role::Standby(standby) => (ProviderCall::Where, standby.on_where(result)),
        };
        self.next = (call, now + pause);
    }

    /// Handles the result of [`ProviderCall::Take`].
    pub fn on_take(&mut self, result: Result<(), String>, now: Timestamp) {
        if let Role::Owner(assignment) = &mut self.role {
            let (call, pause) = assignment.on_take(result, now);
            self.next = (call, now + pause);
        }
    }

    /// Returns the changes that have not been reported to the controller yet.
    pub fn take_reports(&mut self, now: Timestamp) -> Vec<AddressReport> {
        let (state, is_confirmed) = match &mut self.role {
            Role::Owner(assignment) => (assignment.report(now), false),
            Role::Standby(standby) => (standby.state.clone(), standby.is_confirmed),
        };

        let mut reports = Vec::new();
        if !std::mem::replace(&mut self.has_reported_confirmation, is_confirmed) && is_confirmed {
            reports.push(AddressReport::ForeignConfirmed { resource: self.id.clone() });
        }
        if self.reported.replace(state.clone()).as_ref() != Some(&state) {
            reports.push(AddressReport::Provider { ip: self.settings.provider.address.ip, state });
        }
        reports
    }

    /// Returns true if these duties make a query due at once.
    pub fn is_affected_by(&self, duties: &AddressDuties) -> bool {
        match &self.role {
            Role::Owner(assignment) => assignment.conditions() != OwnerConditions::from_duties(duties, &self.id),
            Role::Standby(standby) => standby.triggers != QueryTriggers::from_duties(duties, &self.id),
        }
    }

    /// Returns when the next call is due, unless the duties change.
    pub fn due_at(&self) -> Timestamp {
        self.next.1
    }

    /// Returns the settings that the client was created with.
    pub fn settings(&self) -> &ProviderSettings {
        &self.settings
    }
}
