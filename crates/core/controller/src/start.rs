//! Creates a node from its configuration, its stored state and the note that the previous daemon left in /run.

use crate::Severity;
use crate::admin::node_list::NodeListChanges;
use crate::agreement::Agreement;
use crate::cluster::node_list::founding_nodes;
use crate::cluster::replica::Replica;
use crate::cluster::{Cluster, DaemonStart};
use crate::context::Context;
use crate::dc::Dc;
use crate::effects::Effects;
use crate::effects::alert_queue::Alerts;
use crate::epoch::EpochState;
use crate::fencing::Fencing;
use crate::fencing::right::FencingRight;
use crate::lease::{BootNote, Lease};
use crate::node::Node;
use crate::requests::Requests;
use crate::resources::Resources;
use hearth_config::Config;
use hearth_ledger::RestoreError;
use hearth_types::{Incarnation, NodeIdentity, Timestamp};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The initial conditions of a node. Together with the inputs, they determine every output.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Start {
    /// The validated configuration.
    pub config: Config,
    /// The identity to use if there is no stored state.
    pub fresh_identity: NodeIdentity,
    /// The random id of this start of the daemon.
    pub incarnation: Incarnation,
    /// The seed of all random generators.
    pub seed: u64,
    /// The content of the state file, if there is one.
    pub state: Option<String>,
    /// The log lines that follow the state file, oldest first. The reader omits a torn last line.
    pub log: Vec<String>,
    /// The content of the note in /run, if it was written under the current boot id.
    pub boot_note_json: Option<String>,
    /// The end of the previous daemon's lease, if it was written under the current boot id.
    pub previous_lease_end: Option<Timestamp>,
    /// The wall time since the state was last written, if known. It is used only in messages.
    pub written_ago: Option<Duration>,
    /// True for `hearthd --adopt`: keep the resources that are found running, if this node has never been a member.
    pub adopt: bool,
    /// The current time.
    pub now: Timestamp,
    /// The version of the daemon, for the status.
    pub version: String,
}

/// The reason why a node cannot be created.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The state file cannot be parsed or used. It is not overwritten.
    #[error(transparent)]
    State(#[from] RestoreError),
    /// The stored state has this protocol version, which is above the newest that the daemon supports (R-WIRE-6).
    #[error("it has protocol version {0}, which this hearthd does not support; install the newer release again")]
    NewerVersion(u8),
}

/// The kind of timer that causes a deadline.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TimerKind {
    /// A heartbeat is due.
    Keepalive,
    /// A peer, link or ping node will count as late or dead.
    Silence,
    /// An operation or a group is waiting for this time.
    Operation,
    /// The replicated log needs a tick or a retransmission.
    Log,
}

fn log_params(config: &Config, digest: u64, fresh_identity: NodeIdentity, seed: u64) -> hearth_ledger::LogParams {
    hearth_ledger::LogParams {
        local: config.cluster.local.clone(),
        fresh_identity,
        nodes: founding_nodes(config),
        digest,
        retry_interval: config.cluster.timing.deadtime,
        seed,
    }
}

fn report_start(cx: &mut Context<'_>, had_state: bool, is_alone: bool) {
    let text = match (had_state, is_alone) {
        (false, _) => "hearthd started without saved state.",
        (true, true) => "hearthd started; it was running without its peer before, and continues to do so.",
        (true, false) => "hearthd started; its saved state must be confirmed by another node first.",
    };
    cx.note(Severity::Info, "started", cx.cluster.local().clone(), text.to_owned());
}

/// Creates a node from its configuration, its stored state and the previous daemon's note.
///
/// # Errors
/// Fails if the state file cannot be parsed, belongs to another node, or has a newer protocol version. Nothing is changed in that case.
pub(crate) fn create_node(start: Start) -> Result<Node, StartError> {
    let digest = hearth_config::config_digests(&start.config);
    let (written_ago, adopt) = (start.written_ago, start.adopt);
    let Start {
        config,
        fresh_identity,
        incarnation,
        seed,
        state,
        log,
        boot_note_json,
        previous_lease_end,
        now,
        version,
        ..
    } = start;
    let params = log_params(&config, digest.0, fresh_identity, seed);
    let replica = Replica::restore(params, state.as_deref(), &log)?;
    let stored_version = replica.cluster_state().map(|state| state.wire_version).max(replica.retained_wire_version());
    if let Some(version) = stored_version.filter(|version| *version > config.cluster.wire_version) {
        return Err(StartError::NewerVersion(version));
    }
    let boot_note: BootNote = boot_note_json.and_then(|text| serde_json::from_str(&text).ok()).unwrap_or_default();

    // A sole voter resumes by itself only if it has had no contact with the peer since it began to run alone (R-MEM-8).
    // It resumes at once if the previous daemon's lease is still valid, and otherwise after it has listened (see
    // `hearth_fencer::decide_takeover`).
    //
    // If the disk was rolled back (R-LEDGER-3), the previous daemon's note is void: neither its lease nor its right to
    // fence is inherited (R-PAIR-3).
    let (identity, write_counter) = (replica.identity(), replica.write_counter_at_start());
    let is_note_valid = boot_note.matches_storage(identity, write_counter);
    let rolled_back_from = boot_note.rolled_back_from(identity, write_counter);
    let is_alone = rolled_back_from.is_none() && replica.is_sole_voter() && !replica.has_seen_peer();
    let is_confirmed = is_alone && is_note_valid && previous_lease_end.is_some_and(|end| now < end);

    let had_state = state.is_some();
    let mut resources = Resources::new(config.cluster.local.clone(), incarnation, now);
    let daemon = DaemonStart { incarnation, version, had_state, inherited_peer_tiebreaker: boot_note.tiebreaker };
    let mut cluster = Cluster::new(config, digest, replica, daemon, now);
    let agreement = Agreement::new(now);
    let watchdog = cluster.config().cluster.watchdog.clone();
    let fencing_right = FencingRight::from_boot_note((boot_note.may_fence, boot_note.fence_target.clone()));
    let fencing = Fencing::inherit(
        if is_note_valid { fencing_right } else { FencingRight::Missing },
        boot_note.pending_fences.clone(),
    );
    // After a clean stop, the note may be hours old.
    let knows_third_machine = boot_note.knows_third_machine && boot_note.started_resources.iter().next().is_some();
    cluster.connectivity_mut().third_machines.restore(now, knows_third_machine, boot_note.blocks_data);
    let mut lease = Lease::new(now, boot_note, watchdog, previous_lease_end, is_confirmed);
    let mut fx = Effects::new(Alerts::new(cluster.cluster_state()));

    lease.restore_clean_stop(&mut cluster, written_ago);
    resources.set_shadow_state(cluster.empty_shadow_state());
    // The state that was read from disk is already durable.
    cluster.note_revocations(now);
    cluster.update_generations();
    report_start(
        &mut Context::new(&cluster, &mut fx, now),
        had_state,
        is_confirmed || (is_alone && !cluster.may_start_alone()),
    );
    cluster.begin_adoption(&mut fx, now, adopt, !lease.inherited_resources().is_empty());

    if let Some(members) = cluster.replica().node_addresses() {
        cluster.connectivity_mut().restore_member_addresses(members);
    }
    if let Some((epoch, spent)) = cluster.replica().released_assignments() {
        resources.executor_mut().restore_released_assignments(epoch, spent);
    }

    let mut node = Node {
        fx,
        resources,
        dc: Dc::default(),
        agreement,
        lease,
        epoch: EpochState::default(),
        node_changes: NodeListChanges::default(),
        installer: crate::admin::versions::VersionInstaller::default(),
        verifier: None,
        outages: Default::default(),
        host: Default::default(),
        review: Default::default(),
        merger: crate::admin::merge::MergeState::default(),
        requests: Requests::default(),
        next_deadline: (now, TimerKind::Keepalive),
        idle: Default::default(),
        fencing,
        cluster,
    };
    node.initialize(now, rolled_back_from);
    Ok(node)
}
