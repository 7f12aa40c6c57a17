//! The state that the driver needs to reset clients, call providers, answer probes and serve anycast addresses, and the
//! driver's reports.
//!
//! The reports become events and node attributes, so every node can show them. The planner reads the attributes of
//! providers.

use super::Resources;
use crate::alerts::alert_program_failure;
use crate::cluster::Cluster;
use crate::context::Context;
use crate::{Output, Severity};
use hearth_cib::{ClearSubject, ClusterState, MemberState, ResourceState};
use hearth_executor::LocalState;
use hearth_scheduler::{ProviderStatus, is_provider_overdue};
use hearth_types::NodeFact;
use hearth_types::output::{shorten_text, to_single_line};
use hearth_types::{GroupId, GroupSpec, Incarnation, OpAction, ResourceId};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

/// The most characters of a reason that enter the cluster state.
const MAX_REASON_CHARS: usize = 200;

/// This node's relation to a virtual IP.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AddressRole {
    /// This node does not have the address, and no other node is known to serve it.
    Absent,
    /// This node has the address, but a member of its group is not running.
    Held,
    /// This node has the address, and its whole group is running.
    Serving,
    /// The whole group of the address is running on another node.
    Elsewhere,
}

impl AddressRole {
    /// Returns true if this node owns the address and has it.
    pub fn is_local_owner(self) -> bool {
        matches!(self, AddressRole::Held | AddressRole::Serving)
    }
}

/// The state of this node, as far as the driver's work on addresses depends on it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AddressDuties {
    /// All virtual IPs of the cluster state.
    pub addresses: BTreeMap<ResourceId, (IpAddr, AddressRole)>,
    /// The groups with a probe port that are running here completely.
    pub probe_port_groups: BTreeSet<GroupId>,
    /// The virtual IPs with a provider whose group is in maintenance.
    pub in_maintenance: BTreeSet<ResourceId>,
    /// The virtual IPs whose provider a standby must query now, because the address has not reached its owner.
    pub overdue_addresses: BTreeSet<ResourceId>,
    /// The virtual IPs with a provider that this node has although Hearth did not add them.
    pub foreign_addresses: BTreeSet<ResourceId>,
    /// True if this node is the second node of a pair and is continuing without a peer that was not fenced. It must
    /// then yield an address that the peer takes back at the provider.
    pub must_yield: bool,
    /// The incarnations of the peers that are alive.
    pub live_peers: Vec<Incarnation>,
    /// Whether this node is in standby or shutting down, and so serves no anycast address.
    pub is_draining: bool,
}

impl AddressDuties {
    /// Returns true for the kinds of output that accompany every change of the address duties. An idle node produces
    /// none of them.
    pub fn may_change_with(output: &Output) -> bool {
        matches!(
            output,
            Output::Event(_) | Output::ConfigureGate { .. } | Output::Persist { .. } | Output::WriteBootNote { .. }
        )
    }
}

/// The state of a virtual IP at its provider, as this node knows it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ProviderState {
    /// This node is a standby, with the error of its latest query.
    Standby(Option<String>),
    /// This node owns the address, but the provider has not confirmed that. Holds the error of the latest call.
    Waiting(Option<String>),
    /// The provider routes the address to this node.
    Here,
    /// The provider routed the address to this node, but the latest query has failed with this error.
    Unknown(String),
    /// The unreachable peer keeps taking the address back, so this node has stopped requesting it.
    Yielded,
    /// This node has waited so long for the provider to assign the address that another node should try. Holds the
    /// error of the latest call.
    Overdue(Option<String>),
    /// This node is a standby, and it can reach the provider while the owner's assignment is overdue.
    Ready,
}

/// A result of the driver's work on virtual IPs, probe ports and anycast addresses.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AddressReport {
    /// The clients of a previous owner were sent segments that lead to a reset.
    ClientsReset {
        /// The virtual IP.
        resource: ResourceId,
        /// The number of connections whose clients answered, and were therefore reset.
        count: usize,
        /// The number of connections whose clients did not answer.
        unanswered: usize,
    },
    /// The state of a provider has changed.
    Provider {
        /// The virtual IP.
        ip: IpAddr,
        /// The new state.
        state: ProviderState,
    },
    /// A probe port could not be opened, or has been opened again.
    Probe {
        /// The number of the probe port.
        port: u16,
        /// The reason why the port cannot be opened, or `None` if it is open.
        error: Option<String>,
    },
    /// An anycast address was added or withdrawn.
    Anycast {
        /// The anycast address.
        ip: IpAddr,
        /// The reason why the address was withdrawn, or `None` if it was added.
        reason: Option<String>,
        /// Whether the reason is a failure, not a standby or a shutdown.
        is_failure: bool,
    },
    /// The provider routes a virtual IP to this node, which already has the address although Hearth did not add it.
    ForeignConfirmed {
        /// The virtual IP.
        resource: ResourceId,
    },
}

/// Whether a node serves an anycast address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AnycastStatus<'a> {
    Serving,
    /// The node is in standby or shutting down.
    Drained,
    /// The node has withdrawn the address because of this failure.
    Failed(&'a str),
}

impl AnycastStatus<'_> {
    /// Decodes the value of an [`NodeFact::Anycast`]. Returns `None` for an unknown status.
    pub(crate) fn decode(value: &str) -> Option<AnycastStatus<'_>> {
        match value {
            "yes" => Some(AnycastStatus::Serving),
            "drained" => Some(AnycastStatus::Drained),
            _ => value.strip_prefix("no: ").map(AnycastStatus::Failed),
        }
    }

    /// Returns the value of an [`NodeFact::Anycast`]. It is a stored format.
    fn encode(self) -> String {
        match self {
            AnycastStatus::Serving => "yes".to_owned(),
            AnycastStatus::Drained => "drained".to_owned(),
            AnycastStatus::Failed(reason) => format!("no: {reason}"),
        }
    }
}

fn shorten_reason(reason: &str) -> String {
    shorten_text(to_single_line(reason).trim_end_matches('.'), MAX_REASON_CHARS)
}

/// An attribute's new value, and the event that announces a change to it.
struct AttributeUpdate {
    value: Option<String>,
    event: Option<(Severity, &'static str, String)>,
}

fn provider_change(ip: IpAddr, state: &ProviderState, previous: Option<&str>) -> AttributeUpdate {
    let failed = |status: ProviderStatus, error: &str, effect: &str| {
        let text = format!("The provider of {ip} does not answer: {}. {effect}", shorten_reason(error));
        (Some(status.encode(Some(&shorten_reason(error)))), Some((Severity::Warning, "provider-unknown", text)))
    };
    let plain =
        |status: ProviderStatus, severity, name, text| (Some(status.encode(None)), Some((severity, name, text)));
    let missed = previous
        .and_then(ProviderStatus::decode)
        .filter(|(status, _)| matches!(status, ProviderStatus::Overdue | ProviderStatus::Missed));
    let (value, event) = match state {
        // Keep the record of the missed assignment. A successful query does not prove that an assignment would work
        // now, because the API token may be read-only.
        ProviderState::Standby(None) | ProviderState::Ready if missed.is_some() => {
            (missed.map(|(_, error)| ProviderStatus::Missed.encode(error)), None)
        }
        ProviderState::Ready => (Some(ProviderStatus::Ready.encode(None)), None),
        ProviderState::Overdue(error) => {
            let error = error.as_deref().map(shorten_reason);
            let detail = error.as_ref().map(|error| format!(": {error}")).unwrap_or_default();
            let text = format!(
                "The provider has not assigned {ip} to this node{detail}. The group will move if another node reaches the \
                 provider."
            );
            (Some(ProviderStatus::Overdue.encode(error.as_deref())), Some((Severity::Error, "provider-overdue", text)))
        }
        ProviderState::Standby(None) => {
            let text = format!("This node is a backup node for {ip}, and no query to its provider has failed.");
            (None, previous.and(Some((Severity::Debug, "provider-standby", text))))
        }
        ProviderState::Standby(Some(error)) => {
            failed(ProviderStatus::Standby, error, "A failover to this node may not work.")
        }
        ProviderState::Waiting(Some(error)) => {
            failed(ProviderStatus::Waiting, error, "Clients may not reach this node; retrying.")
        }
        ProviderState::Unknown(error) => failed(ProviderStatus::Unknown, error, "The service keeps running."),
        ProviderState::Waiting(None) => {
            let text = format!("Waiting for the provider to assign {ip} to this node.");
            plain(ProviderStatus::Waiting, Severity::Info, "provider-waiting", text)
        }
        ProviderState::Here => {
            plain(ProviderStatus::Here, Severity::Info, "provider-assigned", format!("{ip} is assigned to this node."))
        }
        ProviderState::Yielded => {
            let text =
                format!("The other node keeps taking {ip} back, so it must be alive. This node yields the address.");
            plain(ProviderStatus::Yielded, Severity::Error, "provider-yielded", text)
        }
    };
    AttributeUpdate { value, event }
}

fn anycast_change(ip: IpAddr, reason: Option<String>, is_failure: bool) -> AttributeUpdate {
    let Some(reason) = reason.as_deref().map(shorten_reason) else {
        let event = (Severity::Info, "anycast-added", format!("This node serves the anycast address {ip}."));
        return AttributeUpdate { value: Some(AnycastStatus::Serving.encode()), event: Some(event) };
    };
    let (severity, status) = if is_failure {
        (Severity::Warning, AnycastStatus::Failed(&reason))
    } else {
        (Severity::Info, AnycastStatus::Drained)
    };
    let text = format!("This node does not serve the anycast address {ip}: {reason}.");
    AttributeUpdate { value: Some(status.encode()), event: Some((severity, "anycast-withdrawn", text)) }
}

impl Resources {
    /// Returns the state that the driver needs for its work on addresses. The cost grows with the number of resources.
    pub(crate) fn address_duties(&self, cluster: &Cluster) -> AddressDuties {
        let (config, local) = (cluster.config(), cluster.local());
        let mut duties = AddressDuties { is_draining: cluster.shutdown().is_some(), ..AddressDuties::default() };
        let foreign =
            cluster.connectivity().foreign.report_of(local).into_iter().flat_map(|addresses| addresses.keys());
        duties.foreign_addresses =
            foreign.filter(|id| config.addressing.providers.contains_key(*id)).cloned().collect();
        duties.overdue_addresses.clone_from(&self.overdue_addresses);

        let Some(state) = cluster.cluster_state() else {
            let addresses = self.gated_addresses.iter().filter_map(|spec| Some((spec.id.clone(), spec.address()?.ip)));
            duties.addresses = addresses.map(|(id, ip)| (id, (ip, AddressRole::Absent))).collect();
            return duties;
        };

        duties.is_draining |= state.overrides.standby.contains_key(local);
        let live_peers = cluster.members().peers().filter(|(_, peer)| peer.is_alive());
        duties.live_peers = live_peers.filter_map(|(_, peer)| peer.incarnation).collect();
        let is_lost = |peer| state.nodes.get(&peer).is_none_or(|node| node.member != MemberState::Left);
        duties.must_yield = config.cluster.nodes.first() != Some(local)
            && !config.cluster.fencing.is_configured()
            && cluster.pair_peer().is_some_and(|peer| !cluster.members().is_alive(&peer) && is_lost(peer));

        for group in &state.model.groups {
            let role = self.group_role(cluster, state, group);
            if role == AddressRole::Serving && config.addressing.probes.values().any(|id| *id == group.id) {
                duties.probe_port_groups.insert(group.id.clone());
            }
            for (id, address) in group.resources.iter().filter_map(|spec| Some((&spec.id, spec.address()?))) {
                let expected = if role.is_local_owner() { LocalState::Started } else { LocalState::Stopped };
                let role = if self.executor.local_state(id) == expected { role } else { AddressRole::Absent };
                duties.addresses.insert(id.clone(), (address.ip, role));
                if config.addressing.providers.contains_key(id) && state.maintenance_of(&group.id).is_some() {
                    duties.in_maintenance.insert(id.clone());
                }
            }
        }
        duties
    }

    fn group_role(&self, cluster: &Cluster, state: &ClusterState, group: &GroupSpec) -> AddressRole {
        let Some(owner) = state.assignments.get(&group.id).map(|assignment| &assignment.node) else {
            return AddressRole::Absent;
        };
        let members = state.overrides.enabled_members(group);
        let is_local = owner == cluster.local();
        let is_started = |id: &ResourceId| match is_local {
            true => self.executor.local_state(id) == LocalState::Started,
            false => state.states.get(&(id.clone(), owner.clone())) == Some(&ResourceState::Started),
        };
        match (is_local, !members.is_empty() && members.iter().all(|member| is_started(&member.id))) {
            (true, true) => AddressRole::Serving,
            (true, false) => AddressRole::Held,
            (false, true) => AddressRole::Elsewhere,
            (false, false) => AddressRole::Absent,
        }
    }

    /// Logs a report, alerts about a failure, and stores the value of its attribute.
    pub(crate) fn on_address_report(&mut self, cx: &mut Context<'_>, report: AddressReport) {
        let (name, change) = match report {
            AddressReport::ClientsReset { resource, count, unanswered } => {
                let noun = if count == 1 { "connection" } else { "connections" };
                let mut text = format!("{resource}: reset {count} client {noun} that the previous owner had.");
                if unanswered > 0 {
                    text += &format!(
                        " {unanswered} did not answer: these had already ended, or their clients are still waiting behind \
                         a firewall."
                    );
                }
                cx.note(Severity::Info, "clients-reset", resource, text);
                return;
            }
            AddressReport::ForeignConfirmed { resource } => {
                let resources = self.gated_addresses.iter().filter(|spec| spec.id == resource).cloned().collect();
                cx.fx.out.push(Output::AdoptAddresses { resources });
                self.executor.expect_adoption(resource.clone());
                let text = format!(
                    "{resource} is already on this node and its provider points here, so Hearth is adopting it."
                );
                cx.fx.events.record_cause(cx.now, Severity::Info, "provider-adopting", resource, text);
                return;
            }
            AddressReport::Provider { ip, state } => {
                let name = NodeFact::Provider(ip).name().into_owned();
                let change = provider_change(ip, &state, self.address_attributes.get(&name).and_then(Option::as_deref));
                (name, change)
            }
            AddressReport::Probe { port, error } => {
                let value = error.as_deref().map(shorten_reason);
                let text = |error| format!("The probe port {port} cannot be opened: {error}. Retrying.");
                let event = value.as_ref().map(|error| (Severity::Error, "probe-port-failed", text(error)));
                (NodeFact::ProbePort(port).name().into_owned(), AttributeUpdate { value, event })
            }
            AddressReport::Anycast { ip, reason, is_failure } => {
                (NodeFact::Anycast(ip).name().into_owned(), anycast_change(ip, reason, is_failure))
            }
        };

        // Error texts often contain a request id and so differ each time. Log an event only if the part of the value
        // before the colon has changed.
        let kind = |value: Option<&String>| value.map(|value| value.split_inclusive(':').next().map(str::to_owned));
        let is_new_kind =
            kind(self.address_attributes.get(&name).and_then(Option::as_ref)) != kind(change.value.as_ref());
        if let Some((severity, event, text)) = change.event.filter(|_| is_new_kind) {
            if matches!(severity, Severity::Warning | Severity::Error) {
                alert_program_failure(cx, (&name, OpAction::Monitor), &text);
            }
            cx.note(severity, event, &name, text);
        }
        self.address_attributes.insert(name, change.value);
    }

    /// Handles `hearth clear`: forgets that the providers did not assign these addresses to this node.
    pub(crate) fn clear_missed_addresses(&mut self, cluster: &Cluster, subject: &ClearSubject) {
        for (id, provider) in &cluster.config().addressing.providers {
            let is_subject = match subject {
                ClearSubject::All => true,
                ClearSubject::Resource(resource) => resource == id,
                ClearSubject::Group(group) => {
                    cluster.config().resources.resource(id).is_some_and(|found| found.0.id == *group)
                }
            };
            if let Some(value) =
                self.address_attributes.get_mut(&NodeFact::Provider(provider.address.ip).name().into_owned())
            {
                value.take_if(|value| {
                    is_subject && matches!(ProviderStatus::decode(value), Some((ProviderStatus::Missed, _)))
                });
            }
        }
    }

    /// Updates the set of virtual IPs that the provider has not assigned in time to their owner on another node. Each
    /// change logs an event, which also makes the driver fetch its address duties again.
    fn update_overdue_addresses(&mut self, cx: &mut Context<'_>) {
        let cluster = cx.cluster;
        let Some(state) = cluster.cluster_state() else { return };
        let peers = || cluster.members().peers().filter(|(_, peer)| peer.is_alive());
        let providers = cluster.config().addressing.providers.iter();
        let overdue = providers
            .filter(|(_, provider)| peers().any(|(node, _)| is_provider_overdue(state, node, provider.address.ip)));
        let overdue: BTreeSet<ResourceId> = overdue.map(|(id, _)| id.clone()).collect();
        for id in overdue.symmetric_difference(&self.overdue_addresses) {
            let text = match overdue.contains(id) {
                true => format!("{id} has not reached its owner, so this node is querying the provider."),
                false => format!("No other node is overdue for {id} any more."),
            };
            cx.note(Severity::Debug, "provider-standby", id, text);
        }
        self.overdue_addresses = overdue;
    }

    /// Publishes the driver's address reports as attributes of this node, and removes the attributes of addresses and
    /// ports that are no longer configured.
    pub(crate) fn publish_address_reports(&mut self, cx: &mut Context<'_>) {
        let (cluster, now) = (cx.cluster, cx.now);
        if self.address_attributes.is_empty()
            || !cluster.cluster_state().is_some_and(|state| state.is_admitted(cluster.local()))
        {
            return;
        }
        self.update_overdue_addresses(cx);

        let addressing = &cluster.config().addressing;
        let providers =
            addressing.providers.values().map(|provider| NodeFact::Provider(provider.address.ip).name().into_owned());
        let others = addressing.probes.keys().map(|port| NodeFact::ProbePort(*port).name().into_owned());
        let names: BTreeSet<String> = providers
            .chain(others)
            .chain(addressing.anycast_addresses().map(|ip| NodeFact::Anycast(ip).name().into_owned()))
            .collect();
        // Keep the stored report even if it is not configured, because a report may arrive before the reloaded
        // configuration that it belongs to.
        for (name, value) in &self.address_attributes {
            self.attributes.set_local_attribute(cluster, now, name, value.clone().filter(|_| names.contains(name)));
        }
    }
}
