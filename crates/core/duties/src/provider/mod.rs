//! Keeps a provider's address pointed at its owner, and tests the credentials of standby nodes.
//!
//! No provider call stops a service. The planner moves a group only if the provider has not assigned its address to the
//! owner, and a standby can reach the provider (R-TAKE-19).

mod owner;
mod standby;

use hearth_config::{Config, ProviderConfig};
use hearth_controller::{AddressDuties, AddressReport, ProviderState};
use hearth_types::address::AddressLocation;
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
    pub provider: ProviderConfig,
    /// The number of addresses that share the provider's rate limit, including this one.
    sharing_addresses: u32,
    is_owner: bool,
}

/// Returns the settings of every client that this node must run.
pub fn required_clients(config: &Config, duties: &AddressDuties) -> BTreeMap<ResourceId, ProviderSettings> {
    let addressing = &config.addressing;
    let settings = |(id, provider): (&ResourceId, &ProviderConfig)| {
        let is_owner = duties.addresses.get(id).is_some_and(|(_, role)| role.is_local_owner());
        (
            id.clone(),
            ProviderSettings {
                provider: provider.clone(),
                sharing_addresses: addressing.count_sharing_program(provider),
                is_owner,
            },
        )
    };
    addressing.providers.iter().filter(|(id, _)| may_run_here(config, id)).map(settings).collect()
}

/// Returns false on a witness, and on a node that the resource's haresources line excludes with `nobody`.
fn may_run_here(config: &Config, resource: &ResourceId) -> bool {
    let local = &config.cluster.local;
    let Some((group, _)) = config.resources.resource(resource) else { return false };
    let is_closed = group.preferred_nodes.iter().any(|name| name.is_nobody() && !config.cluster.nodes.contains(name));
    !config.resources.is_witness(local) && (!is_closed || group.preferred_nodes.contains(local))
}

/// The addresses that this daemon has begun to add. Only for these can the daemon assume that the provider still routes
/// them to another node.
#[derive(Clone, Debug, Default)]
pub struct NewAddresses(BTreeSet<ResourceId>);

impl NewAddresses {
    /// Notes an operation that is about to run.
    pub fn on_operation(&mut self, request: &OpRequest) {
        if request.action == OpAction::Start && request.resource.address().is_some() {
            self.0.insert(request.resource.id.clone());
        }
    }

    /// Forgets the addresses that this node now owns or no longer has duties for. Must be called after their clients
    /// have been created.
    pub fn on_duties(&mut self, duties: &AddressDuties) {
        self.0.retain(|id| duties.addresses.get(id).is_some_and(|(_, role)| !role.is_local_owner()));
    }
}

#[derive(Clone, Debug)]
enum ClientRole {
    Owner(OwnerState),
    Standby(StandbyState),
}

/// One node's calls to the provider of one address. A driver makes one call at a time.
#[derive(Clone, Debug)]
pub struct ProviderClient {
    id: ResourceId,
    settings: ProviderSettings,
    role: ClientRole,
    next_scheduled_call: (ProviderCall, Timestamp),
    reported_state: Option<ProviderState>,
    has_reported_confirmation: bool,
}

impl ProviderClient {
    /// Returns the client for one entry of [`required_clients`].
    pub fn new(
        id: ResourceId,
        settings: ProviderSettings,
        new: &NewAddresses,
        duties: &AddressDuties,
        now: Timestamp,
    ) -> ProviderClient {
        let (role, next_scheduled_call) = if settings.is_owner {
            let is_new = new.0.contains(&id);
            let mut assignment = OwnerState::new(settings.provider.clone(), settings.sharing_addresses, is_new);
            assignment.set_conditions(OwnerConditions::from_duties(duties, &id));
            (ClientRole::Owner(assignment), (if is_new { ProviderCall::Take } else { ProviderCall::Where }, now))
        } else {
            let standby = StandbyState::new(settings.provider.clone());
            let first = (ProviderCall::Where, now + standby.first_pause());
            (ClientRole::Standby(standby), first)
        };
        ProviderClient {
            id,
            settings,
            role,
            next_scheduled_call,
            reported_state: None,
            has_reported_confirmation: false,
        }
    }

    /// Returns the call that is due, if any. `has_lease` is false once the address gate may have closed.
    pub fn next_call(&mut self, duties: &AddressDuties, has_lease: bool, now: Timestamp) -> Option<ProviderCall> {
        if self.is_affected_by(duties) {
            match &mut self.role {
                ClientRole::Owner(assignment) => {
                    assignment.set_conditions(OwnerConditions::from_duties(duties, &self.id))
                }
                ClientRole::Standby(standby) => standby.triggers = QueryTriggers::from_duties(duties, &self.id),
            }
            self.next_scheduled_call = (ProviderCall::Where, now);
        }

        match self.next_scheduled_call {
            (_, due_at) if now < due_at => None,
            // A thawed daemon must not take the address from its successor.
            (ProviderCall::Take, _) if !has_lease => {
                self.next_scheduled_call.1 = now + FIRST_PAUSE / 5;
                None
            }
            (call, _) => Some(call),
        }
    }

    /// Handles the result of [`ProviderCall::Where`].
    pub fn on_query_result(&mut self, result: Result<AddressLocation, String>, now: Timestamp) {
        let (call, pause) = match &mut self.role {
            ClientRole::Owner(assignment) => assignment.on_query_result(result, now),
            ClientRole::Standby(standby) => (ProviderCall::Where, standby.on_query_result(result)),
        };
        self.next_scheduled_call = (call, now + pause);
    }

    /// Handles the result of [`ProviderCall::Take`].
    pub fn on_request_result(&mut self, result: Result<(), String>, now: Timestamp) {
        if let ClientRole::Owner(assignment) = &mut self.role {
            let (call, pause) = assignment.on_request_result(result, now);
            self.next_scheduled_call = (call, now + pause);
        }
    }

    /// Returns the changes that have not been reported to the controller yet.
    pub fn take_reports(&mut self, now: Timestamp) -> Vec<AddressReport> {
        let (state, is_confirmed) = match &mut self.role {
            ClientRole::Owner(assignment) => (assignment.state_to_report(now), false),
            ClientRole::Standby(standby) => (standby.state.clone(), standby.is_confirmed),
        };

        let mut reports = Vec::new();
        if !std::mem::replace(&mut self.has_reported_confirmation, is_confirmed) && is_confirmed {
            reports.push(AddressReport::ForeignConfirmed { resource: self.id.clone() });
        }
        if self.reported_state.replace(state.clone()).as_ref() != Some(&state) {
            reports.push(AddressReport::Provider { ip: self.settings.provider.address.ip, state });
        }
        reports
    }

    /// Returns true if these duties make a query due at once.
    pub fn is_affected_by(&self, duties: &AddressDuties) -> bool {
        match &self.role {
            ClientRole::Owner(assignment) => assignment.conditions() != OwnerConditions::from_duties(duties, &self.id),
            ClientRole::Standby(standby) => standby.triggers != QueryTriggers::from_duties(duties, &self.id),
        }
    }

    /// Returns when the next call is due, unless the duties change.
    pub fn due_at(&self) -> Timestamp {
        self.next_scheduled_call.1
    }

    /// Returns the settings that the client was created with.
    pub fn settings(&self) -> &ProviderSettings {
        &self.settings
    }
}
