//! Schedules and runs the director's scans of the kernel's connection table.
//!
//! The director waits for a scan only during a takeover or handover, and then for at most [`MAX_SCAN_WAIT`].

use super::DirectorProcess;
use crate::director::kernel;
use crate::director::run_files::BackupDaemonGuard;
use hearth_lvs::scan::{CONNECTION_TABLE, ConnectionScan};
use hearth_lvs::sync::SyncScope;
use hearth_lvs::translate::ConnectionAdopter;
use std::io;
use std::path::Path;
use std::time::{Duration, Instant};

/// The longest time that a takeover or handover waits for its scan.
const MAX_SCAN_WAIT: Duration = Duration::from_millis(500);
/// The shortest pause between periodic scans.
const MIN_SCAN_PAUSE: Duration = Duration::from_secs(10);
/// A pause lasts this many times as long as the last scan, which limits scans to a fifth of one core.
const PAUSE_FACTOR: u32 = 4;
/// Time for the local backup daemon to process the last datagrams of a takeover scan.
const BACKUP_DAEMON_GRACE: Duration = Duration::from_millis(500);

/// The state of a director's scans. At most one is running; a new one cancels it.
#[derive(Default)]
pub(super) struct ScanState {
    running: Option<RunningScan>,
    /// The earliest start of the next periodic scan.
    next_at: Option<Instant>,
    /// Keeps the backup daemon running after a takeover scan, until the given time.
    backup_daemon_hold: Option<(Instant, BackupDaemonGuard)>,
}

struct RunningScan {
    scan: ConnectionScan,
    started_at: Instant,
    /// The guard that keeps the backup sync daemon running. Only the scan after a takeover has one.
    backup_daemon_guard: Option<BackupDaemonGuard>,
}

impl ScanState {
    /// Waits for the end of the running scan; waits forever if there is none. Cancel safe.
    pub(super) async fn wait_for_completion(&mut self) -> io::Result<usize> {
        match &mut self.running {
            Some(running) => running.scan.finished().await,
            None => std::future::pending().await,
        }
    }
}

impl DirectorProcess {
    /// Starts the scan after a takeover. It restores FULLNAT translations, and replays every connection to the local
    /// backup daemon, which binds the connection to its real server. An unbound connection is forwarded, but it is not
    /// counted and does not end when its server fails.
    pub(super) fn start_takeover_scan(&mut self) {
        if let Err(error) = self.try_takeover_scan() {
            self.warn_once(format!("connections from before the takeover may be dropped: {error}"));
        }
    }

    fn try_takeover_scan(&mut self) -> io::Result<()> {
        let Some(ipvs) = &self.ipvs else { return Ok(()) };
        let listener = BackupDaemonGuard::acquire(&self.directories.run)?;
        let sender = self.sync_daemon.as_ref().map(|sync| kernel::loopback_sender(ipvs, sync)).transpose();
        let adopter = ConnectionAdopter::new(self.director.servers());

        // Connection synchronisation and FULLNAT tracking are independent, so the scan runs even if one of them is
        // unavailable.
        let sender = self.ok_or_warn(sender.map(Option::flatten), "connection synchronization");
        let adopter = self.ok_or_warn(adopter, "FULLNAT connection tracking");
        if sender.is_none() && adopter.is_none() {
            return Ok(());
        }

        let scan = ConnectionScan::start(Path::new(CONNECTION_TABLE), move |batch| {
            let adopted = adopter.as_ref().map_or(Ok(()), |adopter| adopter.adopt_connections(batch));
            sender.as_ref().map_or(Ok(()), |sender| sender.send(batch)).and(adopted)
        })?;
        self.scans.running =
            Some(RunningScan { scan, started_at: Instant::now(), backup_daemon_guard: Some(listener) });
        Ok(())
    }

    /// Starts a scan that sends every connection to the standby.
    fn start_sync_scan(&mut self) {
        let Some((ipvs, sync)) = self.ipvs.as_ref().zip(self.sync_daemon.as_ref()) else { return };
        let start = || -> io::Result<Option<ConnectionScan>> {
            let Some(sender) = kernel::open_sync_sender(ipvs, sync, SyncScope::OtherNodes)? else { return Ok(None) };
            ConnectionScan::start(Path::new(CONNECTION_TABLE), move |batch| sender.send(batch)).map(Some)
        };
        let scan = self.ok_or_warn(start(), "connection synchronization");
        self.scans.running =
            scan.map(|scan| RunningScan { scan, started_at: Instant::now(), backup_daemon_guard: None });
    }

    fn ok_or_warn<T>(&mut self, result: io::Result<Option<T>>, feature: &str) -> Option<T> {
        result.unwrap_or_else(|error| {
            self.warn_once(format!("{feature} failed, so a takeover may drop connections: {error}"));
            None
        })
    }

    /// Starts a periodic scan if one is due, and releases the backup daemon after a takeover scan.
    pub(super) fn schedule_scans(&mut self, is_owner: bool) {
        let now = Instant::now();
        if self.scans.backup_daemon_hold.take_if(|(until, _)| now >= *until).is_some() {
            self.reconcile_sync_daemons();
        }
        if is_owner && self.scans.running.is_none() && self.scans.next_at.is_none_or(|next_at| now >= next_at) {
            self.scans.next_at = Some(now + MIN_SCAN_PAUSE);
            self.start_sync_scan();
        }
    }

    /// Sends connections to the standby before a planned stop. The kernel discards them when their virtual server is
    /// removed, so the scan cannot continue afterwards.
    pub(super) async fn hand_over_connections(&mut self) {
        self.start_sync_scan();
        self.wait_briefly_for_scan().await;
    }

    /// Waits until the running scan ends, for at most [`MAX_SCAN_WAIT`].
    pub(super) async fn wait_briefly_for_scan(&mut self) {
        if self.scans.running.is_some()
            && let Ok(result) = tokio::time::timeout(MAX_SCAN_WAIT, self.scans.wait_for_completion()).await
        {
            self.on_scan_finished(result);
        }
    }

    pub(super) fn on_scan_finished(&mut self, result: io::Result<usize>) {
        let Some(RunningScan { started_at, backup_daemon_guard, .. }) = self.scans.running.take() else { return };
        let (now, duration) = (Instant::now(), started_at.elapsed());
        self.scans.next_at = Some(now + MIN_SCAN_PAUSE.max(duration * PAUSE_FACTOR));

        let count = self.ok_or_warn(result.map(Some), "scanning the connection table");
        let Some(listener) = backup_daemon_guard else { return };
        self.scans.backup_daemon_hold = Some((now + BACKUP_DAEMON_GRACE, listener));
        if let Some(count) = count {
            tracing::info!("{}: took over {count} connections in {:.1} s", self.name, duration.as_secs_f64());
        }
    }
}
