//! Starts and stops the primary, and makes its commits wait for the synchronous replicas.

use crate::REPLICATION_ROLE;
use crate::config_error::{ConfigError, find_error};
use crate::files::{self, StampFile};
use crate::instance::{DATA_LOCK, Instance, run};
use crate::process::POLL_INTERVAL;
use crate::progress::ProgressTracker;
use crate::session::{LocalSession, Row, Session};
use crate::settings::{
    OperatorFileError, Role, SETTINGS_FILE, SETTINGS_INTERVAL, Settings, replica_name, standby_names,
};
use anyhow::{Context, bail, ensure};
use hearth_types::NodeName;
use hearth_types::replication::{PrimaryDuty, ReplicaProgress, ReplicationReport};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};

/// The time for the checkpoint before a stop, which keeps the shutdown short.
const CHECKPOINT_TIMEOUT: Duration = Duration::from_secs(30);
/// The interval at which a promotion is requested again.
const PROMOTE_INTERVAL: Duration = Duration::from_millis(250);
/// The time after which a list of replicas that the server has not loaded counts as refused.
const RELOAD_TIMEOUT: Duration = Duration::from_millis(500);
/// The shortest time between two changes of the reported lags. Each change is a write to the state of all nodes.
const LAG_INTERVAL: Duration = Duration::from_secs(5);
/// The lag in bytes below which 0 is reported.
const MIN_LAG: u64 = 1 << 20;

/// Returns one row for the server itself, one for each connected replica, and one for each slot.
const STATE_QUERY: &str = "\
    SELECT 'server', current_setting('synchronous_standby_names'), pg_current_wal_flush_lsn() - '0/0', 0 \
    UNION ALL SELECT 'replica', application_name, flush_lsn - '0/0', sync_priority FROM pg_stat_replication \
    UNION ALL SELECT 'slot', slot_name, NULL, (wal_status = 'lost')::int FROM pg_replication_slots \
    WHERE slot_type = 'physical' AND slot_name LIKE 'hearth\\_%'";
/// The functions that `pg_rewind` calls on its source.
const REWIND_FUNCTIONS: &str = "pg_ls_dir(text, boolean, boolean), pg_stat_file(text, boolean), pg_read_binary_file(text), \
    pg_read_binary_file(text, bigint, bigint, boolean)";

/// Stores the stamp, and then the list of synchronous replicas. The stamp must never be older than the list (R-SYNC-4).
fn apply_duty(instance: &Instance, settings: &Settings, duty: &PrimaryDuty) -> anyhow::Result<()> {
    StampFile { node: instance.node.clone(), stamp: duty.stamp }.write(&instance.data)?;
    settings.apply(instance, Role::Primary(&duty.synchronous))
}

/// Makes the server the primary, and returns when it accepts writes.
///
/// A standby first ends its replication and replays all that it has received. A server that was the primary is started as
/// such. A promotion would begin a timeline that its replicas do not know, and one of them could later take the same number.
pub(crate) async fn start(instance: &Instance, settings: &Settings, duty: &PrimaryDuty) -> anyhow::Result<()> {
    let _lock = instance.try_lock(DATA_LOCK)?.context("the data is being copied")?;
    ensure!(!instance.rewind_marker().exists(), "the data is damaged, because a rewind was interrupted");
    let is_same_lineage = instance.stamp().is_some_and(|stamp| stamp.lineage == duty.stamp.lineage);
    ensure!(is_same_lineage || duty.is_forced, "{} does not hold the data of this cluster", instance.data.display());
    match apply_duty(instance, settings, duty) {
        // A primary without replicas needs none of these lines, so they must not prevent a failover.
        Err(error) if error.is::<OperatorFileError>() && duty.synchronous.is_empty() => {}
        result => result?,
    }

    let mut session = LocalSession::default();
    // A running standby may not load a list of replicas before its first commit, and one that is paused or hung needs a restart.
    let is_paused = "SELECT pg_is_in_recovery() AND pg_is_wal_replay_paused()";
    let is_usable = instance.is_running_as_primary()
        || (duty.synchronous.is_empty()
            && session.query(instance, is_paused).await.is_ok_and(|rows| !rows[0].is_true(0)));
    let mut limits = None;
    if !is_usable {
        launch_for_promotion(instance, &mut limits).await?;
    }

    let mut requested_at = None;
    loop {
        if instance.postmaster().is_none() {
            // A standby exits if the rest of its log raises one of the limits.
            launch_for_promotion(instance, &mut limits).await?;
        } else if instance.standby_signal().exists() {
            // The request fails during a crash recovery, and a server that is only just starting discards it.
            if requested_at.is_none_or(|at: Instant| at.elapsed() >= PROMOTE_INTERVAL) {
                let request = run(instance.command("pg_ctl").args(["promote", "-W", "-D"]).arg(&instance.data)).await;
                requested_at = request.is_ok().then(Instant::now);
            }
        } else {
            match session.query(instance, "SELECT pg_is_in_recovery()").await {
                Ok(rows) if !rows[0].is_true(0) => return Ok(()),
                Err(error)
                    if session.is_hung()
                        || (instance.is_ready()
                            && session.query(instance, "").await.is_err()
                            && !session.is_silent()) =>
                {
                    return Err(error.context("the user postgres must be able to connect over the local socket"));
                }
                _ => {}
            }
        }
        sleep(POLL_INTERVAL * 2).await;
    }
}

/// Starts a server that will be the primary. `limits` are those of the last attempt, which is repeated only with higher ones.
async fn launch_for_promotion(instance: &Instance, limits: &mut Option<Vec<String>>) -> anyhow::Result<()> {
    instance.kill().await?;
    let control = instance.control_data().await?;
    let needed = if instance.was_primary(&control) {
        files::remove(&instance.standby_signal())?;
        Vec::new()
    } else {
        files::write_if_changed(&instance.standby_signal(), b"")?;
        instance.raised_limits(&control).await?
    };
    if limits.as_ref() == Some(&needed) {
        return Err(instance.exit_error());
    }
    instance.launch(limits.insert(needed)).await
}

/// Turns a stopped primary into an ordinary server, which neither waits for replicas nor keeps the log for them.
pub(crate) async fn release(instance: &Instance) -> anyhow::Result<()> {
    if instance.was_primary(&instance.control_data().await?) {
        files::remove(&instance.own_file(SETTINGS_FILE)?)?;
        files::remove(&instance.standby_signal())?;
        for slot in std::fs::read_dir(instance.data.join("pg_replslot"))? {
            let slot = slot?;
            if slot.file_name().as_encoded_bytes().starts_with(b"hearth_") {
                std::fs::remove_dir_all(slot.path())?;
            }
        }
    }
    Ok(())
}

/// Stops the primary. If anything else starts the server afterwards, it will be a standby.
pub(crate) async fn stop(instance: &Instance, is_responsive: bool) -> anyhow::Result<()> {
    if prepare_stop(instance, is_responsive).await {
        instance.shut_down().await?;
    }
    instance.kill().await?;
    if instance.stamp().is_some() {
        // A full disk must not turn a complete stop into a failed one.
        let _ = files::write_if_changed(&instance.standby_signal(), b"");
    }
    Ok(())
}

/// Makes a checkpoint, so that the shutdown has little left to write. Returns false if no primary could shut down cleanly.
pub(crate) async fn prepare_stop(instance: &Instance, is_responsive: bool) -> bool {
    let is_usable = is_responsive && instance.is_running_as_primary();
    if is_usable {
        // A failure only costs time.
        let _ = timeout(CHECKPOINT_TIMEOUT, checkpoint(instance.clone(), 1)).await;
    }
    is_usable
}

async fn checkpoint(instance: Instance, count: usize) -> anyhow::Result<()> {
    Session::local(&instance).await?.query(&"CHECKPOINT;".repeat(count)).await.map(drop)
}

/// The driver's knowledge about a running primary.
#[derive(Default)]
pub(crate) struct Primary {
    /// The duty that the files hold, and the time at which they were written.
    applied: Option<(PrimaryDuty, Instant)>,
    /// The time at which the duty has last changed.
    changed_at: Option<Instant>,
    /// The password that the replication role is known to have.
    password: Option<String>,
    /// The time since which the server has had another list of replicas than the files.
    outdated_since: Option<Instant>,
    /// The checkpoints that began after the server had loaded a list that is not empty.
    barrier: Option<JoinHandle<anyhow::Result<()>>>,
    /// True once those checkpoints have finished.
    commits_wait: bool,
    /// The end of the log at a moment when the whole server had applied the duty.
    target: Option<u64>,
    is_confirmed: bool,
    trackers: BTreeMap<NodeName, ProgressTracker>,
    sampled_at: Option<Instant>,
    lags: Option<(BTreeMap<NodeName, u64>, Instant)>,
}

impl Primary {
    /// Applies the duty, and adds the progress of the replicas to `report`.
    pub(crate) async fn lead(
        &mut self,
        (instance, settings, session): (&Instance, &Settings, &mut LocalSession),
        (duty, password): (&PrimaryDuty, &str),
        report: &mut ReplicationReport,
    ) -> anyhow::Result<()> {
        if self.applied.as_ref().is_none_or(|(applied, _)| applied != duty) {
            (self.applied, self.target, self.is_confirmed, self.outdated_since) = (None, None, false, None);
            self.changed_at = Some(Instant::now());
        }
        let is_due = self.outdated_since.is_some()
            || self.applied.as_ref().is_none_or(|(_, at)| at.elapsed() >= SETTINGS_INTERVAL);
        let applied = if is_due { apply_duty(instance, settings, duty) } else { Ok(()) };
        if is_due && applied.is_ok() {
            self.applied = Some((duty.clone(), Instant::now()));
        }

        let rows = session.query(instance, STATE_QUERY).await?;
        let of_kind = |kind: &str| Vec::from_iter(rows.iter().filter(|row| row.text(0) == kind));
        let (server, senders) = (of_kind("server")[0], of_kind("replica"));
        let position = server.number(2).context("the server has no log position")?;
        report.replicas = self.track_replicas(duty, position, &senders);
        // A stalled replica is reported even after an error, because its removal may still release the commits.
        applied?;

        update_slots((instance, session), duty, &of_kind("slot")).await?;
        if self.password.as_deref() != Some(password) && !password.is_empty() {
            session.query(instance, &role_statement(password)).await?;
            self.password = Some(password.to_owned());
            // A rewind needs a checkpoint after the promotion.
            tokio::spawn(checkpoint(instance.clone(), 1));
        }

        if duty.synchronous.is_empty() || server.text(1).is_empty() {
            (self.barrier, self.commits_wait) = (None, false);
        }
        if server.text(1) != standby_names(&duty.synchronous) {
            (self.target, self.is_confirmed) = (None, false);
            if self.outdated_since.get_or_insert_with(Instant::now).elapsed() >= RELOAD_TIMEOUT {
                // Commits may be waiting for a replica that is gone.
                find_error(instance, session).await?.as_ref().map(ConfigError::disable_line).transpose()?;
                instance.reload();
                bail!("PostgreSQL has not loaded its list of synchronous replicas");
            }
            return Ok(());
        }
        if self.outdated_since.take().is_some_and(|since| since.elapsed() >= RELOAD_TIMEOUT) {
            // Each process reads the files at its own time, so only this session may have seen them without the error.
            instance.reload();
            return Ok(());
        }
        self.confirm(instance, duty, position, &senders).await?;
        report.confirmed_revision = self.is_confirmed.then_some(duty.stamp.revision);
        Ok(())
    }

    /// Advances the proof that the synchronous replicas have every commit that was or will be acknowledged.
    ///
    /// Each process of the server loads the list at its own time. The checkpointer decides whether commits wait at all, and has
    /// loaded the list before it begins a second checkpoint. Each sender releases the commits by its own list, which shows in
    /// its priority, because a joining replica is listed first.
    async fn confirm(
        &mut self,
        instance: &Instance,
        duty: &PrimaryDuty,
        position: u64,
        senders: &[&Row],
    ) -> anyhow::Result<()> {
        let names = Vec::from_iter(duty.synchronous.iter().map(replica_name));
        if !names.is_empty() && !self.commits_wait {
            let barrier = self.barrier.get_or_insert_with(|| tokio::spawn(checkpoint(instance.clone(), 2)));
            if let Ok(result) = timeout(POLL_INTERVAL, barrier).await {
                self.barrier = None;
                self.commits_wait = result?.map(|()| true)?;
            }
            // The position in this sample is older than the end of the checkpoints.
            return Ok(());
        }

        let priority = |row: &Row| names.iter().position(|name| name == row.text(1)).map_or(0, |index| index + 1);
        let has_flushed =
            |name: &String, target| senders.iter().any(|row| row.text(1) == name && row.number(2) >= Some(target));
        match self.target {
            // The query reads the position first, so only the next sample has one from after the senders were seen.
            None if senders.iter().all(|row| row.number(3) == Some(priority(row))) => self.target = Some(0),
            None => {}
            Some(0) => self.target = Some(position),
            Some(target) => self.is_confirmed |= names.iter().all(|name| has_flushed(name, target)),
        }
        Ok(())
    }

    /// Returns true if the next sample should be taken soon, because a change of the set is waiting for it.
    pub(crate) fn is_confirming(&self) -> bool {
        !self.is_confirmed && self.changed_at.is_some_and(|at| at.elapsed() < Duration::from_secs(1))
    }

    fn track_replicas(
        &mut self,
        duty: &PrimaryDuty,
        position: u64,
        senders: &[&Row],
    ) -> BTreeMap<NodeName, (ReplicaProgress, Option<u64>)> {
        let now = Instant::now();
        // After a pause or a crash of this server, the replicas have had no chance to make progress.
        if self.sampled_at.replace(now).is_some_and(|at| now - at > duty.stall_timeout.max(Duration::from_secs(1))) {
            self.trackers.clear();
        }
        let flushed = |node: &NodeName| {
            let name = replica_name(node);
            senders.iter().filter(|row| row.text(1) == name).filter_map(|row| row.number::<u64>(2)).max()
        };

        let round = |lag: u64| if lag < MIN_LAG { 0 } else { lag.next_power_of_two() };
        let lags = BTreeMap::from_iter(
            duty.replicas
                .iter()
                .filter_map(|node| Some((node.clone(), round(position.saturating_sub(flushed(node)?))))),
        );
        let is_kept = |(old, at): &(BTreeMap<NodeName, u64>, Instant)| {
            *old == lags || (now - *at < LAG_INTERVAL && old.keys().eq(lags.keys()))
        };
        let (lags, _) = &*self.lags.insert(self.lags.clone().filter(is_kept).unwrap_or((lags.clone(), now)));

        let update = |node: &NodeName| {
            let tracker = self.trackers.entry(node.clone()).or_insert_with(|| ProgressTracker::new(now, position));
            (node.clone(), (tracker.update(now, position, flushed(node), duty.stall_timeout), lags.get(node).copied()))
        };
        duty.replicas.iter().map(update).collect()
    }
}

/// Gives every replica a slot. A slot that has exceeded its limit is replaced, so that a new copy can use it.
async fn update_slots(
    (instance, session): (&Instance, &mut LocalSession),
    duty: &PrimaryDuty,
    slots: &[&Row],
) -> anyhow::Result<()> {
    let wanted = Vec::from_iter(duty.replicas.iter().map(replica_name));
    for slot in slots.iter().filter(|slot| slot.number(3) == Some(1) || !wanted.iter().any(|name| name == slot.text(1)))
    {
        let sql = format!(
            "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE slot_name = '{}' AND NOT active",
            slot.text(1)
        );
        session.query(instance, &sql).await?;
    }
    for name in wanted.iter().filter(|name| slots.iter().all(|slot| slot.text(1) != *name)) {
        session.query(instance, &format!("SELECT pg_create_physical_replication_slot('{name}', true)")).await?;
    }
    Ok(())
}

/// Returns the statements that create or update the replication role. They hold only a hash, because they may be logged.
fn role_statement(password: &str) -> String {
    let hash = postgres_protocol::password::scram_sha_256(password.as_bytes());
    format!(
        "DO $$ BEGIN IF to_regrole('{REPLICATION_ROLE}') IS NULL THEN CREATE ROLE {REPLICATION_ROLE}; END IF; END $$; \
         ALTER ROLE {REPLICATION_ROLE} LOGIN REPLICATION PASSWORD '{hash}'; \
         GRANT CONNECT ON DATABASE postgres TO {REPLICATION_ROLE}; \
         GRANT EXECUTE ON FUNCTION {REWIND_FUNCTIONS} TO {REPLICATION_ROLE}"
    )
}
