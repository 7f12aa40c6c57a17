//! How a node begins: what it is made from, and what follows from its files, its state and what the daemon before it left.

use crate::Severity;
use crate::admin::change_nodes::NodeChanges;
use crate::admin::rewrite::Rewriting;
use crate::agreement::Agreement;
use crate::cluster::node_list::founders;
use crate::cluster::{Cluster, DaemonRun};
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
use hearth_ledger::Ledger;
use hearth_types::{Incarnation, NodeIdentity, Timestamp};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// Everything that the first moment depends on; with the inputs it determines every output.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Start {
    /// The checked files.
    pub config: Config,
    /// Identity to use where no state exists yet.
    pub fresh_identity: NodeIdentity,
    /// Random number of this run.
    pub incarnation: Incarnation,
    /// Seed of all generators.
    pub seed: u64,
    /// Content of the state file, if there is one.
    pub state: Option<String>,
    /// Lines of the log behind it, oldest first; a torn last line is left out by the reader.
    pub log: Vec<String>,
    /// Content of the note in /run, only if its boot id is the current one.
    pub volatile: Option<String>,
    /// Until when the daemon before us held its right to tick, only with the current boot id.
    pub volatile_lease: Option<Timestamp>,
    /// How long ago the state was written last, by the wall clock: only what people are told rests on it. None: not known.
    #[serde(default)]
    pub written_ago: Option<Duration>,
    /// `hearthd --adopt`: keep what is found running, if this node has never been a member.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub adopt: bool,
    /// Now.
    pub now: Timestamp,
    /// Version of the daemon, for status.
    pub version: String,
}

/// Why a node cannot be made.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StartError {
    /// The state file cannot be read; it is not overwritten.
    State(String),
}

/// Why a deadline was set.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TimerKind {
    /// A heartbeat is due.
    Keepalive,
    /// A peer, link or ping node would be late or dead.
    Silence,
    /// An operation or group waits for it.
    Operation,
    /// The ledger's clock.
    Ledger,
}

fn ledger_params(config: &Config, digest: u64, fresh_identity: NodeIdentity, seed: u64) -> hearth_ledger::Params {
    hearth_ledger::Params {
        local: config.cluster.local.clone(),
        fresh_identity,
        nodes: founders(config),
        digest,
        retry: config.cluster.timing.deadtime,
        seed,
    }
}

fn tell_of_start(cluster: &Cluster, fx: &mut Effects, now: Timestamp, had_state: bool, alone: bool) {
    let text = match (had_state, alone) {
        (false, _) => "hearthd started without saved state.",
        (true, true) => "hearthd started; it was running without its peer before, and continues to do so.",
        (true, false) => "hearthd started; its saved state must be confirmed by another node first.",
    };
    fx.events.note(now, Severity::Info, "started", cluster.local().clone(), text.to_owned());
}

/// Makes a node of its files, its state and what the daemon before it left.
///
/// # Errors
/// The state file cannot be read, or belongs to another node; nothing was changed.
pub(crate) fn begin(start: Start) -> Result<Node, StartError> {
    let (digest, written_ago, adopt) = (hearth_config::digest(&start.config), start.written_ago, start.adopt);
    let Start { config, fresh_identity, incarnation, seed, state, log, volatile, volatile_lease, now, version, .. } =
        start;
    let params = ledger_params(&config, digest.0, fresh_identity, seed);
    let mut ledger = Ledger::restore(params, state.as_deref(), &log).map_err(StartError::State)?;
    let left: BootNote = volatile.and_then(|text| serde_json::from_str(&text).ok()).unwrap_or_default();
    // R-MEM-8: a sole voter resumes by itself only if it has not heard the other machine since it went on alone; at
    // once where the lease of the daemon before bridges, else after it has listened (see `hearth_fencer::decide`).
    // What the daemon before has left in /run stands for nothing on a disk that was put back (R-LEDGER-3): neither its
    // lease nor that it had heard the peer (R-PAIR-3).
    let (identity, mark) = (ledger.identity(), ledger.mark_at_start());
    let (ours, beyond) = (left.is_of(identity, mark), left.rolled_back_from(identity, mark));
    let alone = beyond.is_none() && ledger.is_voting() && ledger.is_sole() && !ledger.has_heard_peer();
    let confirmed = alone && ours && volatile_lease.is_some_and(|end| now < end);
    if !ledger.has_no_epoch() && !ledger.takes_part() {
        // It left in order: what it knows is a record without a part for it.
        ledger.give_up_epoch();
    }
    let had_state = state.is_some();
    let mut resources = Resources::new(config.cluster.local.clone(), incarnation, now);
    let run = DaemonRun { incarnation, version, had_state, counted_before: left.tiebreaker };
    let mut cluster = Cluster::new(config, digest, ledger, run, now);
    let agreement = Agreement::new(now);
    let device = cluster.config().cluster.watchdog.clone();
    let right = FencingRight::of_note((left.may_fence, left.fencing.clone()));
    let fencing = Fencing::inherited(if ours { right } else { FencingRight::Missing });
    let mut lease = Lease::new(now, left, device, volatile_lease, confirmed);
    let mut fx = Effects::begin(Alerts::begin(cluster.ledger().record()));
    lease.recall_stop(&mut cluster, written_ago);
    resources.set_shadow(cluster.empty_shadow());
    // What was read back is durable.
    cluster.note_revocations(now);
    cluster.note_admissions();
    lease.give_up_unspoken(&mut cluster, &mut resources);
    tell_of_start(&cluster, &mut fx, now, had_state, confirmed || (alone && !cluster.starts_alone()));
    cluster.begin_adoption(&mut fx, now, adopt, !lease.inherited().is_empty());
    if let Some(members) = cluster.ledger().node_addresses() {
        cluster.connectivity_mut().recall_members(members);
    }
    if let Some((epoch, spent)) = cluster.ledger().spent_assignments() {
        resources.executor_mut().remember_spent(epoch, spent);
    }
    let mut node = Node {
        fx,
        resources,
        dc: Dc::default(),
        agreement,
        lease,
        epoch: EpochState::default(),
        node_changes: NodeChanges::default(),
        rewriting: Rewriting::default(),
        installer: crate::admin::versions::Installer::default(),
        verifier: None,
        merger: crate::admin::merge::Merger::default(),
        requests: Requests::default(),
        due: (now, TimerKind::Keepalive),
        idle: Default::default(),
        fencing,
        cluster,
    };
    node.take_up(now, beyond);
    Ok(node)
}
