//! `hearth migrate-node`: the helper that carries out the steps on one node. Every step may be repeated.

mod files;
mod hearthd;
mod old;
mod system;

use super::protocol::{Manager, Request, Response, Step};
use crate::import::{Files, LocalFiles};
use crate::trouble::{Exit, Trouble};
use hearth_config::Config;
use std::io::Write as _;
use std::net::UdpSocket;
use std::path::Path;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::{Duration, Instant};

/// The error of a step, for the operator.
type Outcome<T = ()> = Result<T, String>;

/// How long a new helper waits for the one of an interrupted command to finish its fallback.
const LOCK_WITHIN: Duration = Duration::from_secs(120);

/// The helper's action if the next step does not come in time.
enum Fallback {
    /// Continues these frozen processes.
    Continue(Vec<i32>),
    /// Gives up the resources, because the old daemon of another node may take them.
    Release,
}

struct Helper<'a> {
    socket: &'a Path,
    /// The fallback, and when it is due.
    pending: Option<(Instant, Fallback)>,
    /// The configuration and the old manager, read before the steps that must be fast.
    known: Option<(Config, Manager)>,
    listeners: Vec<UdpSocket>,
}

/// Answers requests from stdin until it is closed.
pub(crate) fn serve(socket: &Path) -> Result<Exit, Trouble> {
    // The fallback must also run when the ssh session ends.
    let _ = nix::sys::signal::SigSet::from(nix::sys::signal::SIGHUP).thread_block();
    let _lock = system::lock(LOCK_WITHIN).map_err(|reason| Trouble::new(Exit::Error, reason))?;
    let (sender, lines) = channel();
    std::thread::spawn(move || std::io::stdin().lines().map_while(Result::ok).try_for_each(|line| sender.send(line)));
    let mut helper = Helper { socket, pending: None, known: None, listeners: Vec::new() };
    loop {
        let line = match &helper.pending {
            Some((due, _)) => lines.recv_timeout(due.saturating_duration_since(Instant::now())),
            None => lines.recv().map_err(|_| RecvTimeoutError::Disconnected),
        };
        let response = match line {
            Ok(line) => serde_json::from_str(&line).map_err(|error| error.to_string()).and_then(|it| helper.handle(it)),
            Err(RecvTimeoutError::Timeout) => Err("the other nodes were too slow".to_owned()),
            Err(RecvTimeoutError::Disconnected) => {
                helper.fall_back();
                return Ok(Exit::Done);
            }
        };
        let response = response.unwrap_or_else(|reason| Response::Failed(reason + helper.fall_back()));
        // If the command is gone, stdin is closed too.
        let _ = writeln!(std::io::stdout(), "{}", serde_json::to_string(&response).unwrap_or_default());
    }
}

impl Helper<'_> {
    /// Carries out the pending fallback. Returns a clause that describes it.
    fn fall_back(&mut self) -> &'static str {
        match (self.pending.take(), &self.known) {
            (Some((_, Fallback::Continue(processes))), _) => {
                old::signal(&processes, nix::sys::signal::SIGCONT);
                ", so the old daemon keeps running on this node"
            }
            (Some((_, Fallback::Release)), Some((config, from))) if *from != Manager::Pacemaker => {
                old::release(*from, config);
                ", so this node has released its resources"
            }
            _ => "",
        }
    }

    fn known(&mut self) -> Outcome<&(Config, Manager)> {
        let known = match self.known.take() {
            Some(known) => known,
            None => (files::parse(&[])?.0, files::progress()?.ok_or("no migration has begun here")?.from),
        };
        Ok(self.known.insert(known))
    }

    /// Returns the pending fallback, which the caller's step replaces. Fails if it has been carried out or is overdue.
    fn take_pending(&mut self) -> Outcome<(Instant, Fallback)> {
        self.pending.take_if(|(due, _)| Instant::now() < *due).ok_or_else(|| "the other nodes were too slow".to_owned())
    }

    fn handle(&mut self, request: Request) -> Outcome<Response> {
        match request {
            Request::Survey => return system::survey().map(|facts| Response::Facts(Box::new(facts))),
            Request::Read(path) => return LocalFiles.read(&path).map(Response::Text),
            Request::List(directory) => return LocalFiles.list(&directory).map(Response::Names),
            Request::ReadCib => return system::run(&["cibadmin", "--query"]).map(Response::Text),
            Request::Inspect(new) => return files::inspect(&new).map(Response::Inspection),
            Request::TryChecks => return hearthd::try_checks(&self.known()?.0).map(Response::Failures),
            Request::Greet(targets, count) => {
                return Ok(Response::Names(system::greet(&std::mem::take(&mut self.listeners), &targets, count)));
            }
            Request::Status => return hearthd::status(self.socket).map(|status| Response::Status(Box::new(status))),
            Request::Prepare(from, new) => files::prepare(from, &new)?,
            Request::Listen => self.listeners = system::listen(&files::inspect(&[])?.paths)?,
            Request::Inhibit => {
                files::advance(Step::Retiring)?;
                old::inhibit(self.known()?.1)?;
            }
            // A peer takes over two thirds of the dead time after this node falls silent, at the earliest.
            Request::Freeze => {
                let (config, from) = self.known()?;
                let (due, processes) = (Instant::now() + config.cluster.timing.deadtime / 3, old::processes(*from)?);
                old::signal(&processes, nix::sys::signal::SIGSTOP);
                self.pending = Some((due, Fallback::Continue(processes)));
            }
            Request::Kill => {
                let more = self.known()?.0.cluster.timing.deadtime / 6;
                let (due, Fallback::Continue(processes)) = self.take_pending()? else {
                    return Err("nothing is frozen".into());
                };
                old::signal(&processes, nix::sys::signal::SIGKILL);
                self.pending = Some((due + more, Fallback::Release));
            }
            Request::Confirm => drop(self.take_pending()?),
            Request::PacemakerMaintenance(is_on) => old::set_maintenance(is_on, &self.known()?.0)?,
            Request::StopUnit(index) => {
                let unit = self.known()?.1.units().get(index).ok_or("there is no such unit")?;
                system::run(&["systemctl", "stop", unit])?;
            }
            Request::Adopt => hearthd::adopt(self.known()?.1)?,
            Request::Finish => hearthd::finish(self.socket)?,
            Request::BeginUndo => hearthd::inhibit()?,
            Request::HearthMaintenance => hearthd::begin_maintenance(self.socket)?,
            Request::Leave => hearthd::leave(self.socket, &self.known()?.0)?,
            Request::Arm => {
                let (config, from) = self.known()?;
                let due = Instant::now() + config.cluster.timing.deadtime / 3;
                // A running daemon looks after its node's resources itself.
                self.pending = (!system::is_active(from.units()[0])).then_some((due, Fallback::Release));
            }
            Request::StartOld => {
                old::start(self.known()?.1)?;
                self.pending = None;
            }
            Request::Restore => files::restore()?,
        }
        Ok(Response::Done)
    }
}
