//! Starts and stops the processes of a server.

use crate::files;
use crate::instance::{Instance, last_error};
use anyhow::{Context, anyhow, bail};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::fs::{self, File};
use std::io::{Read, Seek, SeekFrom};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The interval at which a starting or stopping server is checked.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// The time for a fast shutdown. Its checkpoint is short, because a planned stop has made one just before.
const FAST_SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(20);
/// The time that the processes have to exit after SIGQUIT, and again after SIGKILL.
const SIGNAL_TIMEOUT: Duration = Duration::from_secs(2);
/// The number of bytes at the end of the log that are searched for the reason of a failed start.
const LOG_TAIL_BYTES: u64 = 4096;

/// The content of postmaster.pid.
pub(crate) struct Postmaster {
    pub pid: Pid,
    /// The port and the directory of the local socket. They are missing while the server is starting.
    pub socket: Option<(u16, String)>,
}

impl Instance {
    /// Returns true if the process belongs to this server. All of its processes work in the data directory.
    fn owns_process(&self, pid: Pid) -> bool {
        fs::read_link(format!("/proc/{pid}/cwd")).is_ok_and(|directory| directory == self.data)
            && fs::read_to_string(format!("/proc/{pid}/comm"))
                .is_ok_and(|name| matches!(name.trim(), "postgres" | "postmaster"))
    }

    /// Returns the main process, if it is running. After a boot, another process may have the pid in the file.
    pub(crate) fn postmaster(&self) -> Option<Postmaster> {
        let text = fs::read_to_string(self.data.join("postmaster.pid")).ok()?;
        let line = |number: usize| text.lines().nth(number - 1).filter(|line| !line.is_empty());
        let pid = Some(Pid::from_raw(line(1)?.parse().ok()?)).filter(|pid| self.owns_process(*pid))?;
        Some(Postmaster { pid, socket: line(4).and_then(|port| port.parse().ok()).zip(line(5).map(str::to_owned)) })
    }

    pub(crate) fn is_running_as_primary(&self) -> bool {
        self.postmaster().is_some() && !self.standby_signal().exists()
    }

    /// Returns true if the server is a primary that has finished its recovery.
    pub(crate) fn is_ready(&self) -> bool {
        fs::read_to_string(self.data.join("postmaster.pid")).is_ok_and(|text| text.trim_end().ends_with("\nready"))
    }

    /// Returns all processes of the server, including those that have outlived a killed postmaster.
    fn processes(&self) -> Vec<Pid> {
        all_processes().filter(|pid| self.owns_process(*pid)).collect()
    }

    /// Makes a running server read its configuration files again. That takes effect later.
    pub(crate) fn reload(&self) {
        self.postmaster().into_iter().for_each(|postmaster| _ = kill(postmaster.pid, Signal::SIGHUP));
    }

    /// Starts the server with these additional settings, and returns as soon as its main process is running.
    pub(crate) async fn launch(&self, settings: &[String]) -> anyhow::Result<()> {
        self.kill().await?;
        files::remove(&self.data.join("postmaster.pid"))?;
        let path = self.log_file()?;
        let log = File::options()
            .append(true)
            .create(true)
            .open(&path)
            .with_context(|| format!("cannot open {}", path.display()))?;
        let mut command = self.command("postgres");
        command.args(self.server_arguments()).args(settings.iter().flat_map(|setting| ["-c", setting]));
        let mut child = command.stdout(log.try_clone()?).stderr(log).process_group(0).kill_on_drop(false).spawn()?;
        while self.postmaster().is_none() {
            if child.try_wait()?.is_some() {
                return Err(self.exit_error());
            }
            sleep(POLL_INTERVAL).await;
        }
        tokio::spawn(async move { child.wait().await });
        Ok(())
    }

    /// Returns the error for a server that has exited, with the reason from its log.
    pub(crate) fn exit_error(&self) -> anyhow::Error {
        let read_tail = || -> anyhow::Result<Vec<u8>> {
            // With `logging_collector`, the server names its own file here.
            let collected = fs::read_to_string(self.data.join("current_logfiles")).unwrap_or_default();
            let collected = collected.lines().find_map(|line| Some(self.data.join(line.strip_prefix("stderr ")?)));
            let newest = collected
                .into_iter()
                .chain([self.log_file()?])
                .max_by_key(|path| path.metadata().and_then(|it| it.modified()).ok());
            let (mut log, mut tail) = (File::open(newest.unwrap_or_default())?, Vec::new());
            log.seek(SeekFrom::Start(log.metadata()?.len().saturating_sub(LOG_TAIL_BYTES)))?;
            log.read_to_end(&mut tail)?;
            Ok(tail)
        };
        // A log on a full disk does not show the reason.
        match nix::sys::statvfs::statvfs(&self.data) {
            Ok(disk) if disk.blocks_available() == 0 => {
                anyhow!("PostgreSQL has exited, and the disk of {} is full", self.data.display())
            }
            _ => anyhow!("PostgreSQL has exited: {}", last_error(&read_tail().unwrap_or_default())),
        }
    }

    /// Shuts the server down. A primary sends its last record to the replicas first, so that it can follow one of them without
    /// a rewind. A server that takes too long is killed.
    pub(crate) async fn shut_down(&self) -> anyhow::Result<()> {
        if let Some(postmaster) = self.postmaster() {
            let _ = kill(postmaster.pid, Signal::SIGINT);
            let deadline = Instant::now() + FAST_SHUTDOWN_TIMEOUT;
            while self.owns_process(postmaster.pid) && Instant::now() < deadline {
                sleep(POLL_INTERVAL).await;
            }
        }
        self.kill().await
    }

    /// Ends all processes without a checkpoint.
    pub(crate) async fn kill(&self) -> anyhow::Result<()> {
        for signal in [Signal::SIGQUIT, Signal::SIGKILL] {
            let deadline = Instant::now() + SIGNAL_TIMEOUT;
            for pid in self.processes() {
                let _ = (kill(pid, signal), kill(pid, Signal::SIGCONT));
            }
            while Instant::now() < deadline {
                if self.processes().is_empty() {
                    return Ok(());
                }
                sleep(POLL_INTERVAL).await;
            }
        }
        bail!("processes of PostgreSQL are still running after SIGKILL")
    }
}

fn all_processes() -> impl Iterator<Item = Pid> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok().map(Pid::from_raw))
}

/// Returns true if a server was started with the configuration in `directory`. This works even if that has errors.
pub(crate) fn is_any_server_using(directory: &str) -> bool {
    let argument = format!("config_file={}/", directory.trim_end_matches('/'));
    all_processes()
        .any(|pid| fs::read_to_string(format!("/proc/{pid}/cmdline")).is_ok_and(|line| line.contains(&argument)))
}
