//! `hearth migrate-node`: the helper that carries out the steps on one node. Every step may be repeated.

mod files;
mod hearthd;
mod old_manager;
mod system;

use super::protocol::{Manager, Request, Response, Step};
use crate::error::{CliError, Exit};
use anyhow::{Context, anyhow, bail};
use hearth_config::Config;
use hearth_import::{FileSource, LocalFiles};
use std::io::Write as _;
use std::net::UdpSocket;
use std::path::Path;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::{Duration, Instant};

/// The time that a new helper waits for the helper of an interrupted command to finish its fallback.
const LOCK_TIMEOUT: Duration = Duration::from_secs(120);

/// The action that the helper takes if the next step does not arrive in time.
enum Fallback {
    /// Resumes these frozen processes.
    Resume(Vec<i32>),
    /// Releases the resources, because the old daemon on another node may take them over.
    Release,
}

struct Helper<'a> {
    socket: &'a Path,
    /// The pending fallback with its deadline.
    pending: Option<(Instant, Fallback)>,
    /// The configuration and the old manager, cached before the time-critical steps.
    cached: Option<(Config, Manager)>,
    listeners: Vec<UdpSocket>,
}

/// Serves requests from stdin until stdin is closed.
pub(crate) fn serve(socket: &Path) -> Result<Exit, CliError> {
    // The fallback must also run when the ssh session ends.
    let _ = nix::sys::signal::SigSet::from(nix::sys::signal::SIGHUP).thread_block();
    let _lock = system::lock(LOCK_TIMEOUT).map_err(|error| CliError::from_error(Exit::Error, error))?;

    let (sender, lines) = channel();
    std::thread::spawn(move || std::io::stdin().lines().map_while(Result::ok).try_for_each(|line| sender.send(line)));

    let mut helper = Helper { socket, pending: None, cached: None, listeners: Vec::new() };
    loop {
        let line = match &helper.pending {
            Some((deadline, _)) => lines.recv_timeout(deadline.saturating_duration_since(Instant::now())),
            None => lines.recv().map_err(|_| RecvTimeoutError::Disconnected),
        };

        let response = match line {
            Ok(line) => {
                serde_json::from_str(&line).map_err(anyhow::Error::from).and_then(|request| helper.handle(request))
            }
            Err(RecvTimeoutError::Timeout) => Err(anyhow!("the other nodes were too slow")),
            Err(RecvTimeoutError::Disconnected) => {
                helper.run_fallback();
                return Ok(Exit::Success);
            }
        };

        let response = response.unwrap_or_else(|error| Response::Failed(format!("{error:#}{}", helper.run_fallback())));
        // A write error can be ignored: if the command has exited, stdin is closed too.
        let _ = writeln!(std::io::stdout(), "{}", serde_json::to_string(&response).unwrap_or_default());
    }
}

impl Helper<'_> {
    /// Carries out the pending fallback. Returns a clause that describes it.
    fn run_fallback(&mut self) -> &'static str {
        match (self.pending.take(), &self.cached) {
            (Some((_, Fallback::Resume(processes))), _) => {
                old_manager::signal(&processes, nix::sys::signal::SIGCONT);
                ", so the old daemon keeps running on this node"
            }
            (Some((_, Fallback::Release)), Some((config, from))) if *from != Manager::Pacemaker => {
                old_manager::release(*from, config);
                ", so this node has released its resources"
            }
            _ => "",
        }
    }

    fn config_and_manager(&mut self) -> anyhow::Result<&(Config, Manager)> {
        let cached = match self.cached.take() {
            Some(cached) => cached,
            None => (files::parse(&[])?.0, files::read_progress()?.context("no migration has begun here")?.from),
        };
        Ok(self.cached.insert(cached))
    }

    /// Returns the pending fallback, which the caller's step replaces. Fails if it has been carried out or is overdue.
    fn take_pending(&mut self) -> anyhow::Result<(Instant, Fallback)> {
        self.pending.take_if(|(deadline, _)| Instant::now() < *deadline).context("the other nodes were too slow")
    }

    fn handle(&mut self, request: Request) -> anyhow::Result<Response> {
        match request {
            Request::Survey => return system::survey().map(|facts| Response::Facts(Box::new(facts))),
            Request::Read(path) => return LocalFiles.read(&path).map(Response::Text),
            Request::List(directory) => return LocalFiles.list(&directory).map(Response::Names),
            Request::ReadCib => return system::run(&["cibadmin", "--query"]).map(Response::Text),
            Request::Inspect(new_files) => return files::inspect(&new_files).map(Response::Inspection),
            Request::TryChecks => return hearthd::try_checks(&self.config_and_manager()?.0).map(Response::Failures),
            Request::ProbePaths(targets, count) => {
                return Ok(Response::Names(system::probe_paths(&std::mem::take(&mut self.listeners), &targets, count)));
            }
            Request::Status => return hearthd::status(self.socket).map(|status| Response::Status(Box::new(status))),
            Request::Prepare(from, new_files) => files::prepare(from, &new_files)?,
            Request::Listen => self.listeners = system::listen(&files::inspect(&[])?.paths)?,
            Request::Inhibit => {
                files::advance_progress(Step::Retiring)?;
                old_manager::inhibit(self.config_and_manager()?.1)?;
            }
            // A peer takes over no earlier than two thirds of the dead time after this node falls silent.
            Request::Freeze => {
                let (config, from) = self.config_and_manager()?;
                let deadline = Instant::now() + config.cluster.timing.deadtime / 3;
                let processes = old_manager::processes(*from)?;
                old_manager::signal(&processes, nix::sys::signal::SIGSTOP);
                self.pending = Some((deadline, Fallback::Resume(processes)));
            }
            Request::Kill => {
                let extension = self.config_and_manager()?.0.cluster.timing.deadtime / 6;
                let (deadline, Fallback::Resume(processes)) = self.take_pending()? else {
                    bail!("nothing is frozen");
                };
                old_manager::signal(&processes, nix::sys::signal::SIGKILL);
                self.pending = Some((deadline + extension, Fallback::Release));
            }
            Request::Confirm => drop(self.take_pending()?),
            Request::PacemakerMaintenance(is_on) => old_manager::set_maintenance(is_on, &self.config_and_manager()?.0)?,
            Request::StopUnit(index) => {
                let unit = self.config_and_manager()?.1.units().get(index).context("there is no such unit")?;
                system::run(&["systemctl", "stop", unit])?;
            }
            Request::Adopt => hearthd::adopt(self.config_and_manager()?.1)?,
            Request::Finish => hearthd::finish(self.socket)?,
            Request::BeginUndo => hearthd::inhibit()?,
            Request::HearthMaintenance => hearthd::begin_maintenance(self.socket)?,
            Request::KillHearthd => hearthd::kill_and_keep_resources(self.socket, &self.config_and_manager()?.0)?,
            Request::Arm => {
                let (config, from) = self.config_and_manager()?;
                let deadline = Instant::now() + config.cluster.timing.deadtime / 3;
                // A daemon that is already running manages its node's resources itself.
                self.pending = (!system::is_active(from.units()[0])).then_some((deadline, Fallback::Release));
            }
            Request::StartOld => {
                old_manager::start(self.config_and_manager()?.1)?;
                self.pending = None;
            }
            Request::Restore => files::restore()?,
        }
        Ok(Response::Done)
    }
}
