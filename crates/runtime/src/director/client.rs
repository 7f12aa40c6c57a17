//! The other side: asks a director, and starts one where none runs.

use super::place::{ListenerGuard, Place};
use crate::setup::Folders;
use hearth_agents::balance::BalanceOps;
use hearth_agents::runner::AddressFuture;
use hearth_control::{BalanceReply, BalanceRequest, BalanceView};
use hearth_lvs::{Daemon, Ipvs};
use hearth_types::{NodeName, OpAction, OpOutcome, OpRequest, ResourceSpec};
use std::io::{self, BufRead, BufReader, ErrorKind, Write};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

/// The resource that runs the kernel's sync daemons, as in old files.
pub(super) const SYNC: &str = "LVSSyncDaemonSwap";
/// How long a new process may take until it listens; the operation that waits for it has a bound of its own.
const START: Duration = Duration::from_secs(60);
/// How long an answer may take.
const ANSWER: Duration = Duration::from_secs(30);
const VIEW: Duration = Duration::from_secs(2);
const LOOK_AGAIN: Duration = Duration::from_millis(10);

/// Starts and asks the directors of this machine.
#[derive(Clone, Debug)]
pub(super) struct Directors {
    program: PathBuf,
    arguments: Vec<String>,
    config: PathBuf,
    run: PathBuf,
}

impl Directors {
    /// Those beside a daemon: they get its folders and its name.
    ///
    /// # Errors
    /// This program's own path cannot be read.
    pub(super) fn beside(folders: &Folders, node: &NodeName) -> io::Result<Directors> {
        let program = std::env::current_exe()?.display().to_string();
        // A package that was upgraded meanwhile put another file there.
        let program = program.strip_suffix(" (deleted)").unwrap_or(&program).into();
        let folder = |path: &Path| path.display().to_string();
        let arguments = [
            ["-d".to_owned(), folder(&folders.config)],
            ["--state".to_owned(), folder(&folders.state)],
            ["--run".to_owned(), folder(&folders.run)],
            ["--node".to_owned(), node.to_string()],
        ];
        Ok(Directors {
            program,
            arguments: arguments.concat(),
            config: folders.config.clone(),
            run: folders.run.clone(),
        })
    }

    /// Starts the process of a file. One that finds another one ends at once.
    fn begin(&self, name: &str) -> io::Result<Child> {
        let mut command = Command::new(&self.program);
        command.args(&self.arguments).arg("--director").arg(name).stdin(Stdio::null()).current_dir("/").spawn()
    }

    /// An open line to the process of a file, which is started if there is none.
    fn reach(&self, name: &str) -> io::Result<UnixStream> {
        let place = Place::new(&self.run, name);
        if let Ok(stream) = UnixStream::connect(place.socket()) {
            return Ok(stream);
        }
        let mut child = self.begin(name)?;
        let until = Instant::now() + START;
        while Instant::now() < until {
            if let Ok(stream) = UnixStream::connect(place.socket()) {
                return Ok(stream);
            }
            // One that ends well has found another one.
            if let Ok(Some(status)) = child.try_wait()
                && !status.success()
            {
                return Err(io::Error::other(format!("its director exited with {status}; see the log for the reason")));
            }
            std::thread::sleep(LOOK_AGAIN);
        }
        Err(io::Error::other("its director is not listening; see the log for the reason"))
    }

    /// Runs one operation. `caller` is dropped when the operation is cancelled or times out.
    fn balance(&self, action: OpAction, name: &str, caller: &Weak<()>) -> OpOutcome {
        let place = Place::new(&self.run, name);
        let is_gone = UnixStream::connect(place.socket()).is_err();
        if action == OpAction::Stop && is_gone && !place.may_be_active() {
            return OpOutcome::Ok;
        }
        if action == OpAction::Probe && is_gone {
            // It looks at real servers from now on. What the one before it was told stands in the kernel still.
            let runs = place.may_be_active();
            return match self.begin(name) {
                Ok(_) if runs => OpOutcome::Ok,
                Ok(_) => OpOutcome::NotRunning,
                Err(error) => OpOutcome::Failed { code: None, message: error.to_string() },
            };
        }
        let request = match action {
            OpAction::Start => BalanceRequest::Own,
            OpAction::Stop => BalanceRequest::Watch,
            OpAction::Probe | OpAction::Monitor => BalanceRequest::View,
            _ => return OpOutcome::Ok,
        };
        let stream = self.reach(name);
        // An abandoned start must not take effect after the stop that follows it.
        if action == OpAction::Start && caller.strong_count() == 0 {
            return OpOutcome::Cancelled;
        }
        match stream.and_then(|stream| ask_on(stream, &request, ANSWER)) {
            Ok(BalanceReply::Done { .. }) => OpOutcome::Ok,
            Ok(BalanceReply::View { view }) if !view.owns => OpOutcome::NotRunning,
            // Its virtual servers are installed, but it could not read its file and is checking nothing.
            Ok(BalanceReply::View { view }) if view.virtual_servers.is_empty() && !view.trouble.is_empty() => {
                OpOutcome::Failed { code: None, message: view.trouble.join("; ") }
            }
            Ok(BalanceReply::View { .. }) => OpOutcome::Ok,
            Ok(BalanceReply::Refused { reason }) => OpOutcome::Failed { code: None, message: reason },
            Err(error) => OpOutcome::Failed { code: None, message: error.to_string() },
        }
    }
}

impl BalanceOps for Directors {
    fn is_one(&self, resource: &ResourceSpec) -> bool {
        // An active director must still be stopped after its file has been deleted.
        let is_active = super::file_of(resource).is_some_and(|name| Place::new(&self.run, &name).may_be_active());
        is_active || super::is_kept(&self.config, resource)
    }

    fn run<'a>(&'a self, request: &'a OpRequest) -> AddressFuture<'a> {
        let (this, action, resource) = (self.clone(), request.action, request.resource.clone());
        Box::pin(async move {
            let waiting = Arc::new(());
            let caller = Arc::downgrade(&waiting);
            let work = tokio::task::spawn_blocking(move || match super::file_of(&resource) {
                Some(name) => this.balance(action, &name, &caller),
                None => swap(&this.run, action, &resource.args),
            });
            work.await.unwrap_or(OpOutcome::Cancelled)
        })
    }
}

/// Interface and number of sync daemons, as `LVSSyncDaemonSwap::master::eth1::7` names them.
pub(super) fn daemon_of(args: &[String], is_master: bool) -> Daemon {
    let interface = args.get(1).filter(|name| !name.is_empty()).map_or("eth0", String::as_str).to_owned();
    Daemon { is_master, interface, id: args.get(2).and_then(|id| id.parse().ok()).unwrap_or(0) }
}

/// The owner tells connections, the other machines listen.
fn swap(run: &Path, action: OpAction, args: &[String]) -> OpOutcome {
    let turn = |is_master: bool| -> io::Result<OpOutcome> {
        let ipvs = Ipvs::open()?;
        if !(is_master && ListenerGuard::is_held(run)) {
            ipvs.end_daemon(!is_master)?;
        }
        ipvs.run_daemon(&daemon_of(args, is_master))?;
        Ok(OpOutcome::Ok)
    };
    let look = || -> io::Result<OpOutcome> {
        let runs = Ipvs::open()?.daemons()?.iter().any(|daemon| daemon.is_master);
        Ok(if runs { OpOutcome::Ok } else { OpOutcome::NotRunning })
    };
    let result = match action {
        OpAction::Start => turn(true),
        OpAction::Stop => turn(false),
        OpAction::Probe | OpAction::Monitor => look(),
        _ => Ok(OpOutcome::Ok),
    };
    result.unwrap_or_else(|error| match (action, error.kind()) {
        // Nothing runs in a kernel without IPVS. After any other error the state is unknown.
        (OpAction::Probe, ErrorKind::Unsupported) => OpOutcome::NotRunning,
        (OpAction::Stop, ErrorKind::Unsupported) => OpOutcome::Ok,
        _ => OpOutcome::Failed { code: None, message: error.to_string() },
    })
}

fn ask_on(mut stream: UnixStream, request: &BalanceRequest, within: Duration) -> io::Result<BalanceReply> {
    stream.set_read_timeout(Some(within))?;
    let line = serde_json::to_string(request)? + "\n";
    stream.write_all(line.as_bytes())?;
    let mut answer = String::new();
    match BufReader::new(stream).read_line(&mut answer) {
        Ok(0) => Err(io::Error::other("the director exited without responding")),
        Ok(_) => Ok(serde_json::from_str(&answer)?),
        Err(error) if error.kind() == ErrorKind::WouldBlock => {
            Err(io::Error::other(format!("the director did not respond within {} s", within.as_secs())))
        }
        Err(error) => Err(error),
    }
}

/// Sends a request to every director of this node that is running or may be active. Returns each file name with its reply.
pub fn ask_all(run: &Path, request: &BalanceRequest) -> Vec<(String, io::Result<BalanceReply>)> {
    ask_each(run, request, ANSWER)
}

fn ask_each(run: &Path, request: &BalanceRequest, within: Duration) -> Vec<(String, io::Result<BalanceReply>)> {
    let ask = |place: Place| {
        let reply = match UnixStream::connect(place.socket()) {
            Ok(stream) => ask_on(stream, request, within),
            Err(error) if !matches!(error.kind(), ErrorKind::NotFound | ErrorKind::ConnectionRefused) => {
                Err(io::Error::other(format!("cannot connect to the director: {error}")))
            }
            Err(_) if place.may_be_active() => Err(io::Error::other("the director process is not running")),
            Err(_) => return None,
        };
        Some((place.name().to_owned(), reply))
    };
    Place::all(run).into_iter().filter_map(ask).collect()
}

/// Returns the state of every director of this node. A director that does not respond promptly is listed with the error
/// and without virtual servers.
pub fn views(run: &Path) -> Vec<BalanceView> {
    let view = |(file, reply): (String, io::Result<BalanceReply>)| match reply {
        Ok(BalanceReply::View { view }) => Some(view),
        Ok(_) => None,
        Err(error) => {
            let owns = Place::new(run, &file).may_be_active();
            let trouble = vec![format!("{error}; the state of the real servers is unknown")];
            Some(BalanceView { file, owns, trouble, ..BalanceView::default() })
        }
    };
    ask_each(run, &BalanceRequest::View, VIEW).into_iter().filter_map(view).collect()
}
