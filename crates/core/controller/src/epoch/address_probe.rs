//! Probes the network for virtual IPs that may have to be started without a confirmed stop from their old owner
//! (R-TAKE-6).

use crate::background::is_large_cluster;
use crate::cluster::Cluster;
use crate::cluster::address_names::address_list_contains;
use crate::cluster::connectivity::describe_probe_reply;
use crate::cluster::quorum::ClusterMode;
use crate::context::Context;
use crate::epoch::EpochState;
use crate::epoch::blocking::address_conflict_remedy;
use crate::epoch::proofs::address_holder_is_late;
use crate::epoch::survivor::hosts_to_probe;
use crate::fencing::turns::probing_begins_at;
use crate::lease::Lease;
use crate::resources::Resources;
use crate::{Output, Severity};
use hearth_cib::MemberState;
use hearth_membership::PeerView;
use hearth_types::{NodeName, ResourceId, Timestamp};
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use std::collections::BTreeSet;
use std::time::Duration;

/// The number of probes that must have been sent before silence counts (R-TAKE-6).
const MIN_ADDRESS_PROBES: u32 = 3;
/// The maximum age of a probe reply that `hearth node confirm-off` overrules. A reply this recent is assumed to be the
/// one that the operator has seen in the status.
const MAX_REPLY_AGE: Duration = Duration::from_secs(1);
/// The maximum number of hardware addresses that are remembered as responders for one virtual IP. The driver tests no
/// more at a time.
const MAX_RESPONDERS: usize = 8;

/// The state of the probe for one virtual IP.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct AddressProbe {
    probes_sent: u32,
    first_probe_at: Timestamp,
    last_probe_at: Timestamp,
    /// The time from which the latest reply counts, and the description of the replies since the last silence.
    last_reply: Option<(Timestamp, String)>,
    /// The hardware addresses that have replied since the last silence.
    responders: BTreeSet<String>,
    error: Option<String>,
    /// True once an event has reported that another host is answering.
    reply_reported: bool,
}

impl AddressProbe {
    /// Returns the time at which the last reply becomes too old to count.
    pub(super) fn reply_expires_at(&self, quiet_period: Duration) -> Option<Timestamp> {
        self.last_reply.as_ref().map(|(at, _)| *at + quiet_period)
    }

    /// Returns the description of the replies, unless the latest is too old to count.
    pub(super) fn reply_description(&self, now: Timestamp, quiet_period: Duration) -> Option<&str> {
        self.last_reply.as_ref().filter(|(at, _)| now.since(*at) < quiet_period).map(|(_, evidence)| evidence.as_str())
    }

    /// Forgets the replies, and returns their senders.
    pub(super) fn take_responders(&mut self) -> BTreeSet<String> {
        let is_current = self.last_reply.take().is_some_and(|(at, _)| self.last_probe_at.since(at) < MAX_REPLY_AGE);
        let responders = std::mem::take(&mut self.responders);
        if is_current { responders } else { Default::default() }
    }
}

/// Returns true if a peer has been silent for `warntime`, so that probing should begin (R-TAKE-6).
fn peer_is_late(cluster: &Cluster, now: Timestamp) -> bool {
    match cluster.mode() {
        // Dozens of nodes that probe hundreds of addresses would flood the network. In a large cluster, a node probes
        // an address only when it is assigned that address.
        ClusterMode::Majority => {
            !cluster.cluster_state().is_some_and(is_large_cluster) && address_holder_is_late(cluster, now)
        }
        ClusterMode::Pair(peer) => {
            let silent = now.since(cluster.members().silent_since(peer)) >= cluster.config().cluster.timing.warntime;
            silent || !cluster.members().is_alive(peer)
        }
        ClusterMode::Single => false,
    }
}

/// Returns the peer on which the address may be active, and whether that peer still counts as its owner. A reply from
/// an owner is expected.
fn address_holder<'a>(cluster: &'a Cluster, now: Timestamp, resource: &'a ResourceId) -> Option<(&'a NodeName, bool)> {
    let state = cluster.cluster_state()?;
    let holder = state.active_nodes(resource).find(|node| **node != *cluster.local())?;
    let lost = state.nodes.get(holder).is_none_or(|node| node.member == MemberState::Lost);
    Some((holder, !lost && (cluster.is_majority_mode() || !cluster.members().is_dead(holder, now))))
}

/// Returns true if the peer is not alive and a resource may still be active on it. The peer's host is probed during
/// that time, because the resource is released only if the host does not answer.
fn needs_host_probe(cluster: &Cluster, peer: &NodeName) -> bool {
    let may_be_active =
        || cluster.cluster_state().is_some_and(|state| state.resources_active_on(peer).next().is_some());
    !cluster.members().is_alive(peer) && may_be_active()
}

impl EpochState {
    /// Updates the virtual IPs and peer addresses that the driver probes.
    pub(crate) fn update_probes(&mut self, cx: &mut Context<'_>, resources: &Resources, lease: &Lease) {
        let (cluster, now) = (cx.cluster, cx.now);
        self.ignored_responders.retain(|node, _| !cluster.members().is_alive(node));

        // A decision that is waiting for a slow write is re-evaluated when the write completes, so probing continues.
        let has_taken_over = cluster.is_sole_voter()
            && lease.confirmed()
            && !cluster.is_blocked_by_disk()
            && !lease.may_have_been_replaced();
        let late = peer_is_late(cluster, now) && !has_taken_over;
        let needed = resources.addresses_to_probe();
        let wanted: Cow<'_, BTreeSet<ResourceId>> = match late {
            true => {
                let held = lease.held_addresses(resources);
                let others = resources.gated_addresses().iter().map(|spec| &spec.id).filter(|id| !held.contains(*id));
                Cow::Owned(needed.iter().chain(others).cloned().collect())
            }
            false => Cow::Borrowed(needed),
        };

        if *wanted != self.probed_addresses {
            self.address_probes.retain(|resource, _| wanted.contains(resource));
            self.probed_addresses = wanted.into_owned();
            cx.fx.out.push(Output::ProbeAddresses { resources: self.probed_addresses.iter().cloned().collect() });
        }

        let may_fence_soon = !has_taken_over && probing_begins_at(cluster).is_some_and(|at| now >= at);
        let silent = cluster.pair_peer().filter(|peer| late || may_fence_soon || needs_host_probe(cluster, peer));
        // Rejected packets count only while their source address answers probes (R-MEM-6).
        let is_refused = |peer: &NodeName| cluster.members().rejected_packets(peer, now).is_some();
        let peers: BTreeSet<NodeName> = silent
            .or_else(|| cluster.any_pair_peer().filter(is_refused))
            .into_iter()
            .chain(hosts_to_probe(cluster))
            .collect();
        if peers != self.probed_peers {
            self.probed_peers.clone_from(&peers);
            self.peer_probed_since = (!peers.is_empty()).then_some(now);
            self.peer_replied_at.clear();
            let nodes = peers.iter().map(|peer| (peer.clone(), cluster.addresses_to_probe(peer))).collect();
            cx.fx.out.push(Output::ProbePeer { nodes });
        }
    }

    /// Handles a reply to the probe for a virtual IP.
    pub(crate) fn handle_probe_reply(
        &mut self,
        cx: &mut Context<'_>,
        resource: ResourceId,
        (hardware, is_echo): (String, bool),
    ) {
        let (cluster, now) = (cx.cluster, cx.now);
        let reports_gated = |peer: &PeerView| {
            peer.last_heartbeat
                .as_ref()
                .is_some_and(|heartbeat| address_list_contains(&heartbeat.gated_addresses, &resource))
        };
        let gated = cluster.members().peers().any(|(_, peer)| reports_gated(peer));
        // If the old owner has no address gate, only the probe can show that its frozen kernel still has the address.
        // Three packets in a row can be lost by chance, but nine are not, so the silence must last for three quiet
        // periods.
        let counts_from = if gated { now } else { now + cluster.quiet_period() * 2 };

        if let Some(probe) = self.address_probes.get_mut(&resource) {
            // The first description stays, so that the status does not alternate between two kinds of reply.
            let evidence =
                probe.reply_description(now, cluster.quiet_period()).map(str::to_owned).unwrap_or_else(|| {
                    probe.responders.clear();
                    describe_probe_reply(Some(&hardware), is_echo)
                });
            probe.last_reply = Some((counts_from, evidence));
            if probe.responders.len() < MAX_RESPONDERS {
                probe.responders.insert(hardware.clone());
            }
        }

        if !cluster.has_no_epoch() {
            self.warn_address_in_use(cx, &resource, &hardware);
        }
    }

    /// Warns once that an address cannot be started because a host that should not have it is answering.
    fn warn_address_in_use(&mut self, cx: &mut Context<'_>, resource: &ResourceId, hardware: &str) {
        let subject = match address_holder(cx.cluster, cx.now, resource) {
            Some((_, true)) => return,
            Some((holder, false)) => format!("{holder}, or another machine ({hardware}), still"),
            None => format!("Another machine ({hardware})"),
        };

        let Some(probe) = self.address_probes.get_mut(resource).filter(|probe| !probe.reply_reported) else { return };
        probe.reply_reported = true;
        let text =
            format!("{subject} uses the address {resource}, so this node will not start it until the address is free.");
        cx.note(Severity::Warning, "wire-answered", resource, text);
    }

    /// Records that probes were sent for `resources`, and returns true if the result for any of them has changed. The
    /// driver probes fifty times a second while an address is blocked, so most calls change nothing.
    pub(crate) fn handle_probes_sent(
        &mut self,
        cluster: &mut Cluster,
        now: Timestamp,
        resources: &[ResourceId],
    ) -> bool {
        let quiet_period = cluster.quiet_period();
        let before: Vec<_> = resources.iter().map(|resource| self.probe_result(now, resource, quiet_period)).collect();
        self.restart_after_probe_gap(cluster, now);
        resources.iter().for_each(|resource| self.record_probe(now, resource));
        resources.iter().zip(before).any(|(resource, before)| self.probe_result(now, resource, quiet_period) != before)
    }

    fn record_probe(&mut self, now: Timestamp, resource: &ResourceId) {
        if !self.probed_addresses.contains(resource) {
            // The notification is late, and the address is no longer being probed.
            return;
        }
        let first_probe = AddressProbe { first_probe_at: now, last_probe_at: now, ..AddressProbe::default() };
        let probe = self.address_probes.entry(resource.clone()).or_insert(first_probe);
        probe.probes_sent = probe.probes_sent.saturating_add(1);
        probe.last_probe_at = now;
        probe.error = None;
    }

    pub(crate) fn record_probe_error(&mut self, resource: &ResourceId, error: String) {
        if let Some(probe) = self.address_probes.get_mut(resource) {
            probe.probes_sent = 0;
            probe.error = Some(error);
        }
    }

    pub(crate) fn record_peer_reply(&mut self, now: Timestamp, node: &NodeName) {
        self.peer_replied_at.insert(node.clone(), now);
    }

    /// Returns whether enough probes have gone unanswered, and a description of the reply or error if there is one.
    pub(crate) fn probe_result(
        &self,
        now: Timestamp,
        resource: &ResourceId,
        quiet_period: Duration,
    ) -> (bool, Option<String>) {
        let Some(probe) = self.address_probes.get(resource) else { return (false, None) };
        let evidence = probe.reply_description(now, quiet_period);
        let long_enough = probe.probes_sent >= MIN_ADDRESS_PROBES
            && probe.last_probe_at.since(probe.first_probe_at) >= quiet_period * 2 / 3;
        (evidence.is_none() && long_enough, evidence.map(str::to_owned).or_else(|| probe.error.clone()))
    }

    /// Records the time of a probe. After a gap in probing, all earlier silence stops counting (R-TAKE-6).
    fn restart_after_probe_gap(&mut self, cluster: &mut Cluster, now: Timestamp) {
        let quiet_period = cluster.quiet_period();
        if cluster.connectivity_mut().probes.on_probe_sent(now, quiet_period) {
            for resource in self.probed_addresses.clone() {
                self.record_probe_error(&resource, "the address has not been probed recently".to_owned());
            }
        }
    }

    /// Returns the probe result to pass to the executor: whether the address is free, and otherwise who is answering.
    /// Returns `None` if the executor already has that result.
    pub(crate) fn changed_probe_result(
        &self,
        cluster: &Cluster,
        resources: &mut Resources,
        now: Timestamp,
        resource: &ResourceId,
        suspected_takeover: Option<&String>,
    ) -> Option<(bool, Option<String>)> {
        if cluster.connectivity().probes.was_just_started(now, resource) {
            return None;
        }

        let (silent, answered_by) = self.probe_result(now, resource, cluster.quiet_period());
        let has_reply = self
            .address_probes
            .get(resource)
            .is_some_and(|probe| probe.reply_description(now, cluster.quiet_period()).is_some());
        let answered_by = answered_by
            .map(|text| if has_reply { format!("{text}; {}", address_conflict_remedy(cluster)) } else { text });
        let clear = silent
            && suspected_takeover.is_none()
            && cluster.connectivity().probes.is_probing(now, cluster.quiet_period());
        let mut result = (clear, answered_by.or_else(|| suspected_takeover.cloned()));

        // The linear search of the gated addresses runs only if the result has changed. Otherwise every input would
        // take quadratic time with hundreds of addresses.
        let is_unchanged = |result: &(bool, Option<String>)| resources.probe_results().get(resource) == Some(result);
        if !is_unchanged(&result)
            && resources.gated_addresses().iter().any(|spec| spec.id == *resource && !spec.probe_before_add)
        {
            result = (true, None);
        }

        let changed = !is_unchanged(&result);
        changed.then(|| {
            resources.note_probe_result(resource, result.clone());
            result
        })
    }
}
