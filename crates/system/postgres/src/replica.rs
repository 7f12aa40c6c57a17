//! Keeps the server following its primary, and rewinds it if the two have diverged.

use crate::files::{self, STAMP_FILE, StampFile};
use crate::instance::{Instance, last_error, run};
use crate::session::{LocalSession, QUERY_TIMEOUT, Source};
use crate::settings::{Role, SETTINGS_INTERVAL, Settings};
use anyhow::{bail, ensure};
use hearth_types::replication::{DataStamp, ReplicaDuty, ServerState};
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// The time without streaming and without replay after which the driver looks for the cause.
const DIAGNOSE_AFTER: Duration = Duration::from_secs(2);
/// The time for which a wait for the primary is ordinary. A failover takes less.
const WAIT_TIMEOUT: Duration = Duration::from_secs(10);
/// The time after which a standby that still refuses connections is reported.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(60);
/// The shortest time between two starts.
const RESTART_INTERVAL: Duration = Duration::from_secs(2);

/// Returns whether the standby is streaming, its replay position, and whether replay is paused. Also drops the slots that are
/// left from its time as the primary, because they would retain the log for ever.
const STATE_QUERY: &str = "\
    SELECT EXISTS (SELECT FROM pg_stat_wal_receiver WHERE status = 'streaming'), pg_last_wal_replay_lsn(), pg_is_wal_replay_paused(), \
    (SELECT count(pg_drop_replication_slot(slot_name)) FROM pg_replication_slots \
     WHERE slot_type = 'physical' AND slot_name LIKE 'hearth\\_%' AND NOT active)";

/// The error for data that cannot follow the primary.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct NeedsRebuild(pub String);

/// The driver's knowledge about a replica of one primary.
pub(crate) struct Replica {
    duty: ReplicaDuty,
    applied_at: Option<Instant>,
    /// The last time at which the server was started, was streaming or had replayed something.
    active_at: Instant,
    launched_at: Option<Instant>,
    /// The limits with which this driver has started the server.
    limits: Option<Vec<String>>,
    replayed: String,
    was_streaming: bool,
    was_paused: bool,
    /// The timeline of the primary for which the last rewind has succeeded.
    rewound_to: Option<u32>,
}

impl Replica {
    pub(crate) fn new(duty: &ReplicaDuty) -> Replica {
        Replica {
            duty: duty.clone(),
            applied_at: None,
            active_at: Instant::now(),
            launched_at: None,
            limits: None,
            replayed: String::new(),
            was_streaming: false,
            was_paused: false,
            rewound_to: None,
        }
    }

    /// Returns true if this state still applies under `duty`.
    pub(crate) fn is_for(&self, duty: &ReplicaDuty) -> bool {
        ReplicaDuty { may_rewind: duty.may_rewind, ..self.duty.clone() } == *duty
    }

    /// Takes the next step towards streaming from the primary, and returns the state.
    pub(crate) async fn follow(
        &mut self,
        (instance, settings, session): (&Instance, &Settings, &mut LocalSession),
        (duty, password): (&ReplicaDuty, &str),
    ) -> anyhow::Result<ServerState> {
        self.duty.may_rewind = duty.may_rewind;
        if instance.is_running_as_primary() {
            // Hearth has not started it, and clients must not write to it.
            instance.shut_down().await?;
        }
        if self.applied_at.is_none_or(|at| at.elapsed() >= SETTINGS_INTERVAL) {
            settings.apply(instance, Role::Replica(&duty.hosts, password))?;
            self.applied_at = Some(Instant::now());
        }
        if instance.postmaster().is_none() {
            return self.start(instance, settings, password).await;
        }

        let rows = match session.query(instance, STATE_QUERY).await {
            Err(error) if session.is_hung() => return instance.kill().await.and(Err(error)),
            Err(error) if self.active_at.elapsed() >= STARTUP_TIMEOUT => return Err(error),
            Err(_) => return Ok(ServerState::Connecting),
            Ok(rows) => rows,
        };
        let (is_streaming, replayed) = (rows[0].is_true(0), rows[0].text(1));
        if !std::mem::replace(&mut self.was_paused, rows[0].is_true(2)) && self.was_paused {
            // The replay pauses when the primary has raised a limit, which takes a restart. An operator may also have paused it.
            let limits = instance.raised_limits(&instance.control_data().await?).await?;
            if !limits.is_empty() && self.limits.as_ref() != Some(&limits) {
                instance.shut_down().await?;
                return self.start(instance, settings, password).await;
            }
        }

        // A diverged standby streams for a moment at each attempt.
        let is_steady = std::mem::replace(&mut self.was_streaming, is_streaming) && is_streaming;
        if is_steady || self.replayed != replayed {
            (self.active_at, self.replayed) = (Instant::now(), replayed.to_owned());
        }
        if is_steady {
            // The rewind has shown that the primary has a newer stamp. If it had nothing to copy, it has left the old one.
            if self.rewound_to.is_some() && instance.stamp().is_some_and(|stamp| stamp.revision > 0) {
                let stamp = DataStamp { lineage: duty.lineage, ..DataStamp::default() };
                StampFile { node: duty.primary.clone(), stamp }.write(&instance.data)?;
            }
            return Ok(ServerState::Streaming);
        }
        if self.active_at.elapsed() >= DIAGNOSE_AFTER && duty.may_rewind && !is_streaming {
            self.diagnose(instance, settings, password).await?;
        }
        Ok(ServerState::Connecting)
    }

    /// Starts the standby. Data that a primary has used is rewound first, because a standby could replay the new timeline on
    /// top of its own diverged pages.
    async fn start(&mut self, instance: &Instance, settings: &Settings, password: &str) -> anyhow::Result<ServerState> {
        if self.launched_at.is_some_and(|at| at.elapsed() < RESTART_INTERVAL) {
            return Err(instance.exit_error());
        }
        if instance.was_primary(&instance.control_data().await?) {
            let Some(source) = self.source(instance, password).await? else { return Ok(ServerState::Connecting) };
            self.rewind(instance, &source, password).await?;
        }

        // A rewind replaces the configuration files in the data directory.
        settings.apply(instance, Role::Replica(&self.duty.hosts, password))?;
        files::write_if_changed(&instance.standby_signal(), b"")?;
        let limits = instance.raised_limits(&instance.control_data().await?).await?;
        (self.launched_at, self.active_at) = (Some(Instant::now()), Instant::now());
        self.was_paused = false;
        instance.launch(self.limits.insert(limits)).await?;
        Ok(ServerState::Connecting)
    }

    /// Returns the primary, or `None` if it is not ready yet, or this node may not rewind.
    async fn source(&self, instance: &Instance, password: &str) -> anyhow::Result<Option<Source>> {
        match Source::connect(instance, (&self.duty.primary, &self.duty.hosts), password).await {
            Ok(source) => {
                let is_newer = instance.stamp().is_some_and(|own| {
                    own.lineage == source.stamp.stamp.lineage && own.revision < source.stamp.stamp.revision
                });
                Ok((is_newer && self.duty.may_rewind).then_some(source))
            }
            Err(_) if self.active_at.elapsed() < WAIT_TIMEOUT => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Finds out why a running standby does not stream from a primary that works, and rewinds it once.
    async fn diagnose(&mut self, instance: &Instance, settings: &Settings, password: &str) -> anyhow::Result<()> {
        let Some(source) = self.source(instance, password).await? else { return Ok(()) };
        let sql = format!(
            "SELECT min(substr(name, 9)) > substr(pg_walfile_name('{}'::pg_lsn + 1), 9) FROM pg_ls_dir('pg_wal', false, false) name \
             WHERE name ~ '^[0-9A-F]{{24}}$'",
            self.replayed
        );
        if timeout(QUERY_TIMEOUT, source.session.query_one(&sql)).await??.is_true(0) {
            bail!(NeedsRebuild("the primary no longer has the log that this replica has missed".into()));
        }
        if self.rewound_to == Some(source.timeline) {
            ensure!(
                self.active_at.elapsed() < WAIT_TIMEOUT,
                "it does not stream from the primary; see {}",
                instance.log_file()?.display()
            );
            return Ok(());
        }

        instance.shut_down().await?;
        ensure!(instance.control_data().await?.is_shut_down(), "it has not shut down cleanly, which a rewind needs");
        self.rewind(instance, &source, password).await?;
        self.launched_at = None;
        self.start(instance, settings, password).await.map(drop)
    }

    /// Discards the writes that the primary lacks. None of them was acknowledged, because the primary was in the set.
    async fn rewind(&mut self, instance: &Instance, source: &Source, password: &str) -> anyhow::Result<()> {
        instance.kill().await?;
        if !instance.control_data().await?.is_shut_down() {
            // The crash recovery runs without connections, and keeps the log that the rewind will read.
            files::remove(&instance.standby_signal())?;
            files::remove(&instance.data.join("postmaster.pid"))?;
            let mut command = instance.command("postgres");
            run(command.arg("--single").args(instance.server_arguments()).args([
                "-c",
                "wal_keep_size=1TB",
                "template1",
            ]))
            .await?;
        }

        files::write_if_changed(&instance.rewind_marker(), b"")?;
        let mut command = instance.command("pg_rewind");
        command
            .args(["--progress", "--no-ensure-shutdown", "--source-server", &source.conninfo, "-D"])
            .arg(&instance.data);
        let output = command.env("PGPASSWORD", password).output().await;
        let messages =
            output.as_ref().map(|output| String::from_utf8_lossy(&output.stderr)).unwrap_or_default().into_owned();
        let has_succeeded = output.as_ref().is_ok_and(|output| output.status.success());
        // The program prints the amount before its first change.
        if has_succeeded || !messages.contains("need to copy") {
            files::write_if_changed(&instance.standby_signal(), b"")?;
            files::remove(&instance.rewind_marker())?;
        }

        output?;
        let reason = format!("pg_rewind has failed: {}", last_error(messages.as_bytes()));
        if has_succeeded {
            self.rewound_to = Some(source.timeline);
            Ok(())
        } else if reason.contains("WAL record") {
            bail!(NeedsRebuild(reason))
        } else {
            bail!(reason)
        }
    }
}

/// Checks that the data belongs to the history of the primary, so that following it can lose no acknowledged write.
pub(crate) fn check_data(instance: &Instance, duty: &ReplicaDuty) -> Result<(), NeedsRebuild> {
    let reason = match instance.stamp() {
        Some(stamp) if stamp.lineage == duty.lineage => return Ok(()),
        Some(_) => "a promotion was forced, and this copy may hold acknowledged writes that the primary lacks",
        None if instance.rewind_marker().exists() => "a rewind was interrupted",
        None if instance.data.join(STAMP_FILE).exists() => {
            "it was promoted outside Hearth, and may hold writes of its own"
        }
        None => "it has no copy of this database",
    };
    Err(NeedsRebuild(reason.into()))
}
