//! The client side of the director socket: sends requests to a director, and starts one if none is running.

use super::run_files::{BackupDaemonGuard, RunFiles};
use crate::config::setup::Directories;
use hearth_agents::balance::BalanceOps;
use hearth_agents::runner::AddressFuture;
use hearth_api::{BalanceReply, BalanceRequest, BalanceView};
use hearth_lvs::{Ipvs, SyncDaemon};
use hearth_types::{NodeName, OpAction, OpOutcome, OpRequest, ResourceSpec};
use nix::sys::signal::{Signal, kill};
use nix::sys::socket::{getsockopt, sockopt::PeerCredentials};
use nix::unistd::Pid;
use std::io::{self, BufRead, BufReader, ErrorKind, Write};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

/// The agent name of the resource that runs the kernel's sync daemons, as in Heartbeat configurations.
pub(super) const SYNC_AGENT: &str = "LVSSyncDaemonSwap";
/// How long a new director may take to start listening. The operation that waits for it has its own timeout.
const START_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a director may take to reply.
const REPLY_TIMEOUT: Duration = Duration::from_secs(30);
const VIEW_TIMEOUT: Duration = Duration::from_secs(2);
/// How long an outdated director may take to exit after each signal.
const EXIT_TIMEOUT: Duration = Duration::from_secs(5);
const CONNECT_RETRY_INTERVAL: Duration = Duration::from_millis(10);

/// The backend that starts and queries the directors of this node.
#[derive(Clone, Debug)]
pub(super) struct DirectorBackend {
    program: PathBuf,
    arguments: Vec<String>,
    config_dir: PathBuf,
    run_dir: PathBuf,
}

impl DirectorBackend {
    /// Creates the backend. The directors get the daemon's directories and node name.
    ///
    /// # Errors
    /// Fails if the path of the current executable cannot be read.
    pub(super) fn new(directories: &Directories, node: &NodeName) -> io::Result<DirectorBackend> {
        let program = std::env::current_exe()?.display().to_string();
        // A package upgrade may have replaced the executable since the daemon started.
        let program = program.strip_suffix(" (deleted)").unwrap_or(&program).into();
        let display = |path: &Path| path.display().to_string();

        let arguments = [
            ["-d".to_owned(), display(&directories.config)],
            ["--state".to_owned(), display(&directories.state)],
            ["--run".to_owned(), display(&directories.run)],
            ["--node".to_owned(), node.to_string()],
        ];
        Ok(DirectorBackend {
            program,
            arguments: arguments.concat(),
            config_dir: directories.config.clone(),
            run_dir: directories.run.clone(),
        })
    }

    /// Starts the director for the file `name`. The new process exits at once if that file already has a director.
    fn spawn(&self, name: &str) -> io::Result<Child> {
        let mut command = Command::new(&self.program);
        command.args(&self.arguments).arg("--director").arg(name).stdin(Stdio::null()).current_dir("/").spawn()
    }

    /// Connects to the director for the file `name`, and starts it first if it is not running.
    fn connect_or_spawn(&self, name: &str) -> io::Result<UnixStream> {
        let run_files = RunFiles::new(&self.run_dir, name);
        if let Ok(stream) = UnixStream::connect(run_files.socket()) {
            return Ok(stream);
        }

        let mut child = self.spawn(name)?;
        let deadline = Instant::now() + START_TIMEOUT;
        while Instant::now() < deadline {
            if let Ok(stream) = UnixStream::connect(run_files.socket()) {
                return Ok(stream);
            }
            // If the child has exited successfully, another director for this file already exists. Keep waiting for its
            // socket.
            if let Ok(Some(status)) = child.try_wait()
                && !status.success()
            {
                return Err(io::Error::other(format!("its director exited with {status}; see the log for the reason")));
            }
            std::thread::sleep(CONNECT_RETRY_INTERVAL);
        }
        Err(io::Error::other("its director is not listening; see the log for the reason"))
    }

    /// Ends a running director whose program an upgrade has replaced. Its virtual servers stay in the kernel.
    fn end_outdated_director(&self, run_files: &RunFiles) {
        let Some(pid) = find_director_process(run_files) else { return };
        // The link ends in " (deleted)" after an upgrade, and cannot be read once the process has exited.
        let is_outdated = || std::fs::read_link(format!("/proc/{pid}/exe")).is_ok_and(|it| it != self.program);
        for signal in [Signal::SIGTERM, Signal::SIGKILL] {
            if !is_outdated() || kill(Pid::from_raw(pid), signal).is_err() {
                return;
            }
            tracing::info!("{}: sent {signal} to its director, which is running an outdated program", run_files.name());
            let deadline = Instant::now() + EXIT_TIMEOUT;
            while is_outdated() && Instant::now() < deadline {
                std::thread::sleep(CONNECT_RETRY_INTERVAL);
            }
        }
    }

    /// Runs one operation. `caller` is dropped when the operation is cancelled or times out.
    fn run_operation(&self, action: OpAction, name: &str, caller: &Weak<()>) -> OpOutcome {
        let run_files = RunFiles::new(&self.run_dir, name);
        if action == OpAction::Probe {
            self.end_outdated_director(&run_files);
        }

        let is_down = UnixStream::connect(run_files.socket()).is_err();
        if action == OpAction::Stop && is_down && !run_files.may_be_active() {
            return OpOutcome::Ok;
        }

        if action == OpAction::Probe && is_down {
            // The new director checks the real servers from now on. The virtual servers of its predecessor are still in
            // the kernel.
            let is_active = run_files.may_be_active();
            return match self.spawn(name) {
                Ok(_) if is_active => OpOutcome::Ok,
                Ok(_) => OpOutcome::NotRunning,
                Err(error) => OpOutcome::Failed { code: None, message: error.to_string() },
            };
        }

        let request = match action {
            OpAction::Start => BalanceRequest::Activate,
            OpAction::Stop => BalanceRequest::Deactivate,
            OpAction::Probe | OpAction::Monitor => BalanceRequest::View,
            _ => return OpOutcome::Ok,
        };

        let stream = self.connect_or_spawn(name);
        // An abandoned start must not take effect after the stop that follows it.
        if action == OpAction::Start && caller.strong_count() == 0 {
            return OpOutcome::Cancelled;
        }

        match stream.and_then(|stream| send_request(stream, &request, REPLY_TIMEOUT)) {
            Ok(BalanceReply::Done { .. }) => OpOutcome::Ok,
            Ok(BalanceReply::View { view }) if !view.is_owner => OpOutcome::NotRunning,
            // The director's virtual servers are installed, but it could not read its file and is checking nothing.
            Ok(BalanceReply::View { view }) if view.virtual_servers.is_empty() && !view.errors.is_empty() => {
                OpOutcome::Failed { code: None, message: view.errors.join("; ") }
            }
            Ok(BalanceReply::View { .. }) => OpOutcome::Ok,
            Ok(BalanceReply::Refused { reason }) => OpOutcome::Failed { code: None, message: reason },
            Err(error) => OpOutcome::Failed { code: None, message: error.to_string() },
        }
    }
}

impl BalanceOps for DirectorBackend {
    fn handles(&self, resource: &ResourceSpec) -> bool {
        // An active director must still be stopped after its file has been deleted.
        let is_active =
            super::director_file_name(resource).is_some_and(|name| RunFiles::new(&self.run_dir, &name).may_be_active());
        is_active || super::is_built_in(&self.config_dir, resource)
    }

    fn run<'a>(&'a self, request: &'a OpRequest) -> AddressFuture<'a> {
        let (this, action, resource) = (self.clone(), request.action, request.resource.clone());
        Box::pin(async move {
            let waiting = Arc::new(());
            let caller = Arc::downgrade(&waiting);
            let work = tokio::task::spawn_blocking(move || match super::director_file_name(&resource) {
                Some(name) => this.run_operation(action, &name, &caller),
                None => swap_sync_daemons(&this.run_dir, action, &resource.args),
            });
            work.await.unwrap_or(OpOutcome::Cancelled)
        })
    }
}

/// Returns the process that is listening on a director's socket, unless it is in another PID namespace.
fn find_director_process(run_files: &RunFiles) -> Option<i32> {
    let peer = getsockopt(&UnixStream::connect(run_files.socket()).ok()?, PeerCredentials).ok()?;
    Some(peer.pid()).filter(|pid| *pid > 0)
}

/// Returns the process ids of the running directors of this node.
pub fn director_processes(run: &Path) -> Vec<i32> {
    RunFiles::list_all(run).iter().filter_map(find_director_process).collect()
}

/// Parses the interface and id of a sync daemon from resource arguments, as in `LVSSyncDaemonSwap::master::eth1::7`.
/// The defaults are `eth0` and 0.
pub(super) fn parse_sync_daemon(args: &[String], is_master: bool) -> SyncDaemon {
    let interface = args.get(1).filter(|name| !name.is_empty()).map_or("eth0", String::as_str).to_owned();
    SyncDaemon { is_master, interface, id: args.get(2).and_then(|id| id.parse().ok()).unwrap_or(0) }
}

/// Runs an operation of `LVSSyncDaemonSwap`. The owner runs the master daemon, which sends connections, and the other
/// nodes run the backup daemon, which receives them.
fn swap_sync_daemons(run: &Path, action: OpAction, args: &[String]) -> OpOutcome {
    let switch_to = |is_master: bool| -> io::Result<OpOutcome> {
        let ipvs = Ipvs::open()?;
        if !(is_master && BackupDaemonGuard::is_held(run)) {
            ipvs.stop_daemon(!is_master)?;
        }
        ipvs.ensure_daemon(&parse_sync_daemon(args, is_master))?;
        Ok(OpOutcome::Ok)
    };
    let probe = || -> io::Result<OpOutcome> {
        let is_running = Ipvs::open()?.sync_daemons()?.iter().any(|daemon| daemon.is_master);
        Ok(if is_running { OpOutcome::Ok } else { OpOutcome::NotRunning })
    };

    let result = match action {
        OpAction::Start => switch_to(true),
        OpAction::Stop => switch_to(false),
        OpAction::Probe | OpAction::Monitor => probe(),
        _ => Ok(OpOutcome::Ok),
    };
    result.unwrap_or_else(|error| match (action, error.kind()) {
        // Nothing runs in a kernel without IPVS. After any other error the state is unknown.
        (OpAction::Probe, ErrorKind::Unsupported) => OpOutcome::NotRunning,
        (OpAction::Stop, ErrorKind::Unsupported) => OpOutcome::Ok,
        _ => OpOutcome::Failed { code: None, message: error.to_string() },
    })
}

fn send_request(mut stream: UnixStream, request: &BalanceRequest, timeout: Duration) -> io::Result<BalanceReply> {
    stream.set_read_timeout(Some(timeout))?;
    let line = serde_json::to_string(request)? + "\n";
    stream.write_all(line.as_bytes())?;

    let mut reply = String::new();
    match BufReader::new(stream).read_line(&mut reply) {
        Ok(0) => Err(io::Error::other("the director exited without responding")),
        Ok(_) => Ok(serde_json::from_str(&reply)?),
        Err(error) if error.kind() == ErrorKind::WouldBlock => {
            Err(io::Error::other(format!("the director did not respond within {} s", timeout.as_secs())))
        }
        Err(error) => Err(error),
    }
}

/// Sends a request to every director of this node that is running or may be active. Returns each file name with its reply.
pub fn query_all(run: &Path, request: &BalanceRequest) -> Vec<(String, io::Result<BalanceReply>)> {
    query_each(run, request, REPLY_TIMEOUT)
}

fn query_each(run: &Path, request: &BalanceRequest, timeout: Duration) -> Vec<(String, io::Result<BalanceReply>)> {
    let query = |run_files: RunFiles| {
        let reply = match UnixStream::connect(run_files.socket()) {
            Ok(stream) => send_request(stream, request, timeout),
            Err(error) if !matches!(error.kind(), ErrorKind::NotFound | ErrorKind::ConnectionRefused) => {
                Err(io::Error::other(format!("cannot connect to the director: {error}")))
            }
            Err(_) if run_files.may_be_active() => Err(io::Error::other("the director process is not running")),
            Err(_) => return None,
        };
        Some((run_files.name().to_owned(), reply))
    };
    RunFiles::list_all(run).into_iter().filter_map(query).collect()
}

/// Returns the state of every director of this node. A director that does not respond promptly is listed with the error
/// and without virtual servers.
pub fn director_views(run: &Path) -> Vec<BalanceView> {
    let view = |(file, reply): (String, io::Result<BalanceReply>)| match reply {
        Ok(BalanceReply::View { view }) => Some(view),
        Ok(_) => None,
        Err(error) => {
            let is_owner = RunFiles::new(run, &file).may_be_active();
            let errors = vec![format!("{error}; the state of the real servers is unknown")];
            Some(BalanceView { file, is_owner, errors, ..BalanceView::default() })
        }
    };
    query_each(run, &BalanceRequest::View, VIEW_TIMEOUT).into_iter().filter_map(view).collect()
}
