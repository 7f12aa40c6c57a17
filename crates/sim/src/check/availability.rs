//! Checks that a group runs, without an operator, whenever the nodes that are up could run it.
//!
//! This is required while those nodes are healthy apart from their cables and can communicate, and
//! docs/how-to/data-safety.md promises a failover from the nodes that are down. Past failures may decide between
//! several nodes, but must never exclude the last one (R-MEM-7).

use super::obligations::is_cluster_stable;
use super::{Checker, Observation, ViolationReporter};
use crate::act::{Act, SwitchMode};
use crate::disk_state::{LockVote, PathMode};
use crate::layout::{PowerSupplies, ms};
use crate::site::Site;
use hearth_types::{GroupId, GroupSpec, REPLICATION_WIRE_VERSION, ResourceKind, ResourceSpec, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The time within which a group must run: initdead (1.5 s) or deadtime, plus about 100 ms for each script. A cluster
/// with a longer deadtime gets three deadtimes.
const SERVICE_START_TIMEOUT: Duration = ms(4000);
/// The number of groups that are placed in one batch, and the time that a batch may take.
const PLACEMENT_BATCH: (usize, Duration) = (32, ms(500));
/// The time for which data waits for a node that has rejoined.
const DATA_RETURN_TIME: Duration = ms(10_000);
/// The interval between two checks.
const AVAILABILITY_CHECK_INTERVAL: Duration = ms(100);

/// Tracks since when each group could have been running.
#[derive(Clone, Debug, Default)]
pub struct AvailabilityChecker {
    next_check_at: Timestamp,
    down_since: BTreeMap<GroupId, Timestamp>,
    /// The beginning of the latest outage in which each group has had a reason to wait for the node with its data.
    awaited_node_in: BTreeMap<GroupId, Timestamp>,
    /// The nodes that had power at the last check. A fence device can change this without any scripted fault.
    powered_nodes: Vec<usize>,
    /// Nodes that have a duplicate on the network.
    duplicated_nodes: BTreeSet<usize>,
    /// True if the nodes have not been in contact since one had a duplicate. A pair does not fence then (R-PAIR-2).
    is_fencing_suspended: bool,
    /// The boot in which each node has joined the cluster, and so has acquired the right to fence (R-PAIR-3).
    joined_in_boot: BTreeMap<usize, u64>,
    /// The vote whose holder could have released the disk lock at the last check.
    releasable_vote: Option<LockVote>,
    /// The vote whose holder could have done so at two checks in a row, which is enough for the disk accesses.
    obsolete_vote: Option<LockVote>,
}

impl Checker for AvailabilityChecker {
    fn name(&self) -> &'static str {
        "never nowhere"
    }

    fn observe(&mut self, site: &Site, observation: &Observation<'_>, reporter: &mut ViolationReporter<'_>) {
        match observation {
            Observation::Act(Act::Pull { .. } | Act::Plug { .. }) => {}
            Observation::Act(act) => {
                if let Act::Duplicate(node, exists) = act {
                    let _ =
                        if *exists { self.duplicated_nodes.insert(*node) } else { self.duplicated_nodes.remove(node) };
                }
                self.down_since.clear();
            }
            Observation::Event { node, event } => match &*event.name {
                "confirmed" | "epoch-began" => _ = self.joined_in_boot.insert(*node, site.hosts[*node].boots),
                "gives-way" => _ = self.joined_in_boot.remove(node),
                "claimed" => self.obsolete_vote = None,
                _ => {}
            },
            Observation::Deadline { .. } if site.now >= self.next_check_at => {
                self.next_check_at = site.now + AVAILABILITY_CHECK_INTERVAL;
                self.check_availability(site, reporter);
            }
            _ => {}
        }
    }

    fn observes_inputs(&self) -> bool {
        true
    }
}

impl AvailabilityChecker {
    fn check_availability(&mut self, site: &Site, reporter: &mut ViolationReporter<'_>) {
        let (up, down): (Vec<usize>, Vec<usize>) = site.nodes().partition(|node| site.hosts[*node].powered);
        if std::mem::replace(&mut self.powered_nodes, up.clone()) != up {
            self.down_since.clear();
        }
        self.is_fencing_suspended = self.is_fencing_suspended && !is_cluster_stable(site);
        self.is_fencing_suspended |= !self.duplicated_nodes.is_empty();
        let has_disk = |node: usize| site.hosts[node].slot.path == PathMode::Works;
        let can_release = |vote: &LockVote| site.layout.node(vote.holder.as_str()).is_some_and(has_disk);
        let releasable = lock_vote(site).filter(|vote| can_release(vote) && is_cluster_stable(site));
        if std::mem::replace(&mut self.releasable_vote, releasable.clone()) == releasable && releasable.is_some() {
            self.obsolete_vote = releasable;
        }

        let Some(first) = up.first().map(|node| &site.hosts[*node]) else { return self.down_since.clear() };
        let groups = &site.layout.variants[first.variant];
        let is_served = |spec: &ResourceSpec| match spec.address() {
            Some(_) => site.hosts.iter().any(|host| host.answers_until(&spec.id) > site.now),
            None => site.hosts.iter().any(|host| host.kernel.is_running(&spec.id)),
        };
        let may_run = |node: &&usize| site.layout.witness != Some(**node) && !site.is_shutting_down(**node);
        let is_in_standby = |node: usize| up.iter().any(|observer| site.is_in_standby(*observer, node));

        for group in groups {
            let can_host = |node: usize| site.hosts[node].carrier[0] && site.passes_needs(node, &group.id);
            let has_data = |node: usize| group.replicated().all(|spec| must_be_promotable(site, node, spec));
            let candidate =
                up.iter().filter(may_run).find(|node| can_host(**node) && !is_in_standby(**node) && has_data(**node));
            let missing = group.resources.iter().find(|spec| !is_served(spec));
            let Some((missing, candidate)) =
                missing.zip(candidate).filter(|_| self.must_group_run(site, group, &up, &down))
            else {
                self.down_since.remove(&group.id);
                continue;
            };

            let since = *self.down_since.entry(group.id.clone()).or_insert(site.now);
            // A watchdog proves that a node is off only after its timeout, and the last pet may have come at the moment
            // of the loss.
            let reset_time =
                site.layout.watchdog_reset_delay().filter(|_| !down.is_empty()).unwrap_or_default() * 5 / 2;
            let within = SERVICE_START_TIMEOUT.max(site.longest_deadtime * 3);
            // The survivor of a fenced pair may have to wait out the head start of the node that is down.
            let head_start_of = |node: &usize| {
                let settings = &site.hosts[*node].config.cluster;
                settings.fencing.worst_case_time(&settings.local, &site.layout.names[*candidate], Duration::ZERO)
            };
            let head_start = down.first().filter(|_| site.is_pair()).map_or(Duration::ZERO, head_start_of);
            let placement_time = PLACEMENT_BATCH.1 * (groups.len() / PLACEMENT_BATCH.0) as u32;
            // Data waits for the node that used it last, in case that node becomes able to run it (R-TAKE-21).
            if group.holds_data() && up.iter().any(|node| !can_host(*node)) {
                self.awaited_node_in.insert(group.id.clone(), since);
            }
            let may_await_node = self.awaited_node_in.get(&group.id) == Some(&since);
            let return_time = if may_await_node { DATA_RETURN_TIME } else { Duration::ZERO };
            if site.now.since(since) > within + head_start + reset_time + placement_time + return_time {
                let (id, name) = (&missing.id, site.name(*candidate));
                reporter.report(format!("{name} could serve {id}, but no node has served it since {since}"));
                self.down_since.clear();
            }
        }
    }

    /// Returns true if the group must be running: the only faults are unplugged cables, and lost nodes that the cluster
    /// can do without.
    fn must_group_run(&self, site: &Site, group: &GroupSpec, up: &[usize], down: &[usize]) -> bool {
        let has_working_agent =
            |spec: &ResourceSpec| !site.failed_agents.contains(&spec.id) && !site.excuses.may_be_misreported(&spec.id);
        // A duplicate costs a node its vote, and with three nodes that may cost the majority.
        let has_lost_state = site.excuses.state_was_lost || (site.excuses.had_duplicate && !site.is_pair());
        let is_undisturbed = !site.excuses.is_active()
            && !has_lost_state
            && self.duplicated_nodes.is_empty()
            && site.layout.changing_node.is_none();

        // Over a serial line alone, the recovery time depends on the speed of the line.
        let networks = || (0..site.layout.links.len()).filter(|link| site.layout.interface(*link).is_some());
        let has_network = |from, to| networks().any(|link| site.carries_heartbeats(from, to, link));
        let is_healthy = |node: usize| {
            let host = &site.hosts[node];
            let has_good_disk = host.disk.is_healthy(site.now);
            let has_good_agents = host.agents.failure_permille == 0 && host.agents.faults.is_empty();
            let has_same_files = host.variant == site.hosts[up[0]].variant && !site.is_outdated(node);
            let mut others = up.iter().copied().filter(|other| *other != node);
            let is_connected = others
                .all(|other| site.can_communicate(node, other) && has_network(node, other) && has_network(other, node));
            // A daemon that is shutting down may take any time to stop its resources.
            let runs_group = || group.resources.iter().any(|spec| host.kernel.is_running(&spec.id));
            let stays = !site.is_shutting_down(node) || !runs_group();
            let is_up = host.is_responsive() && host.pending_resets == 0 && !host.silent_ports.contains(&true);
            stays && is_up && has_good_disk && has_good_agents && has_same_files && is_connected
        };

        let states = || up.iter().filter_map(|node| site.hosts[*node].controller.as_ref()?.cluster_state());
        // Maintenance (R-TAKE-10), a disabled resource and a group that is not in the cluster state yet are the
        // operator's responsibility.
        let is_wanted = states().all(|state| {
            let is_enabled = state.overrides.enabled_members(group).len() == group.resources.len();
            is_enabled && state.maintenance_of(&group.id).is_none() && state.model.group(&group.id).is_some()
        });
        // Constraints and `on_fail` may require a resource to stay down. The checker in `crm` covers the constraints.
        let may_stay_down = !site.layout.crm.is_empty()
            || (!site.layout.failure_policy.is_empty() && states().any(|state| !state.failures.is_empty()));

        let can_fail_over =
            || !self.must_wait_for_operator(site, up[0], down) && is_failover_promised(site, group, up, down);
        is_undisturbed
            && is_wanted
            && !may_stay_down
            && group.resources.iter().all(has_working_agent)
            && up.iter().copied().all(is_healthy)
            && site.now >= site.slow_fence_ends_at
            && (down.is_empty() || can_fail_over())
    }

    /// Returns true if the survivor of a pair must wait for an operator, because it lacks the disk lock or the right to fence.
    fn must_wait_for_operator(&self, site: &Site, survivor: usize, down: &[usize]) -> bool {
        let has_joined = self.joined_in_boot.get(&survivor) == Some(&site.hosts[survivor].boots);
        let lacks_right = site.is_pair() && site.layout.is_fenced() && (!has_joined || self.is_fencing_suspended);
        // A node keeps the disk lock while it is off.
        let vote = lock_vote(site).filter(|vote| self.obsolete_vote.as_ref() != Some(vote));
        lacks_right || vote.is_some_and(|vote| down.iter().any(|node| vote.holder == site.layout.names[*node]))
    }
}

fn lock_vote(site: &Site) -> Option<LockVote> {
    (site.is_pair() && site.layout.tiebreaker_disk).then(|| site.shared_disk.lock_vote()).flatten()
}

/// Returns true if `node` is a member of a replicated resource's in-sync set, or if nothing keeps the cluster from finding
/// a member (R-SYNC-3, R-SYNC-4).
fn must_be_promotable(site: &Site, node: usize, spec: &ResourceSpec) -> bool {
    let state = site.hosts[node].controller.as_ref().and_then(|controller| controller.cluster_state());
    match state.and_then(|state| state.in_sync.get(&spec.id)) {
        Some(set) if !set.is_recovering => set.members.contains(&site.layout.names[node]),
        Some(_) => {
            let can_report = |other: usize| site.hosts[other].powered && site.servers[other].stamp.is_some();
            site.nodes().all(|other| site.layout.witness == Some(other) || can_report(other))
        }
        None => site.hosts.iter().all(|host| host.powered && host.package_version >= REPLICATION_WIRE_VERSION),
    }
}

/// Returns true if the tables of docs/how-to/data-safety.md promise that the nodes that are `up` run `group` without
/// the others.
fn is_failover_promised(site: &Site, group: &GroupSpec, up: &[usize], down: &[usize]) -> bool {
    let layout = &site.layout;
    // Only for plain power switches can the simulator tell whether fencing would work.
    let has_switches = layout.stonith && layout.supplies == PowerSupplies::One && site.disk_keys.is_none();
    let can_fence = has_switches && down.iter().all(|node| site.hosts[*node].switch == SwitchMode::Works);

    let is_member = |node: &usize| {
        let host = &site.hosts[*node];
        // After a boot, a node may have to wait for nodes that it has not heard (R-PAIR-3, R-JOIN-1).
        let has_met = down.iter().all(|other| host.has_been_member_with(*other));
        has_met
            && !host.plugged.contains(&false)
            && !host.drops_heartbeats
            && !host.port_taken
            && !site.may_count_as_isolated(*node)
    };
    if !up.iter().all(is_member) || (layout.is_fenced() && !can_fence) {
        return false;
    }

    let has_resource = |is_kind: fn(&ResourceSpec) -> bool| group.resources.iter().any(is_kind);
    if !site.is_pair() {
        let has_majority = |node: &usize| {
            let state = site.hosts[*node].controller.as_ref().and_then(|controller| controller.cluster_state());
            state.is_some_and(|state| {
                let voters = state.voters.iter().filter_map(|voter| layout.node(voter.name.as_str()));
                voters.filter(|voter| up.contains(voter)).count() * 2 > state.voters.len()
            })
        };
        let needs_fencing = has_resource(|spec| spec.address().is_none() && !spec.exclusive_objects.is_empty());
        return up.iter().all(has_majority) && (can_fence || !needs_fencing);
    }

    let survivor = &site.hosts[up[0]];
    let has_filesystem = has_resource(|spec| matches!(spec.kind, ResourceKind::Filesystem { .. }));
    let may_release_data = layout.has_consent_for_data() && !survivor.has_missed_writes;
    match () {
        () if group.holds_data() && !may_release_data && (layout.null_device || !layout.powers_off_lost_nodes()) => {
            false
        }
        () if can_fence => true,
        () if layout.tiebreaker_disk => survivor.slot.path == PathMode::Works && !has_filesystem,
        () if layout.tiebreaker => survivor.pingable,
        () => layout.allows_unfenced(),
    }
}
