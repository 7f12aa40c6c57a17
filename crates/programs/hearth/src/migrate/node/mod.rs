//! `hearth migrate-node`: the helper that carries out the steps on one node. Every step may be repeated.

mod agent_state;
mod facts;
mod files;
mod handover;
mod heartbeat_tools;
mod hearthd;
mod install;
mod labels;
mod loopback;
mod old_manager;
mod owners;
mod packages;
mod site_scripts;
mod stand_in;
mod system;
mod vrrp;

pub(super) use files::STAGED_KEYS;

use super::protocol::{HelperRequest, HelperResponse, MigrationStep, OldManager};
use crate::error::{CliError, Exit};
use anyhow::{Context, anyhow, bail};
use hearth_config::Config;
use hearth_import::{FileSource, LocalFiles};
use std::io::Write as _;
use std::net::UdpSocket;
use std::path::Path;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::{Duration, Instant};

/// The time that a new helper waits for the migration lock. The helper of an interrupted command may still hold the
/// lock while it finishes its fallback action.
const LOCK_TIMEOUT: Duration = Duration::from_secs(120);
/// How long the old manager may take to start if no other node will take over meanwhile.
const START_TIMEOUT: Duration = Duration::from_secs(600);

/// The action that the helper takes if the next step does not arrive in time.
enum Fallback {
    /// Resumes the frozen processes of the old manager, which are given by their ids.
    Resume(Vec<i32>),
    /// Releases the resources, because the old daemon on another node may take them over.
    Release,
}

struct MigrationHelper<'a> {
    socket: &'a Path,
    /// The pending fallback with its deadline.
    pending_fallback: Option<(Instant, Fallback)>,
    /// The configuration and the old manager, cached before the time-critical steps.
    cached_config: Option<(Config, OldManager)>,
    listeners: Vec<UdpSocket>,
    vrrp: Option<vrrp::VrrpListener>,
    /// True if this helper has killed a running old daemon, so that nothing has changed since that daemon's last action.
    has_killed_daemon: bool,
}

/// Serves requests from stdin until stdin is closed.
pub(crate) fn serve_requests(socket: &Path) -> Result<Exit, CliError> {
    // Block SIGHUP, so that the helper still runs its fallback action when the ssh session ends.
    let _ = nix::sys::signal::SigSet::from(nix::sys::signal::SIGHUP).thread_block();
    let _lock = system::acquire_helper_lock(LOCK_TIMEOUT).map_err(|error| CliError::from_error(Exit::Error, error))?;

    let (sender, lines) = channel();
    std::thread::spawn(move || std::io::stdin().lines().map_while(Result::ok).try_for_each(|line| sender.send(line)));

    let mut helper = MigrationHelper {
        socket,
        pending_fallback: None,
        cached_config: None,
        listeners: Vec::new(),
        vrrp: None,
        has_killed_daemon: false,
    };
    loop {
        let line = match &helper.pending_fallback {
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

        let response =
            response.unwrap_or_else(|error| HelperResponse::Failed(format!("{error:#}{}", helper.run_fallback())));
        // A write error can be ignored: if the command has exited, stdin is closed too.
        let _ = writeln!(std::io::stdout(), "{}", serde_json::to_string(&response).unwrap_or_default());
    }
}

impl MigrationHelper<'_> {
    /// Carries out the pending fallback. Returns a clause that describes it.
    fn run_fallback(&mut self) -> &'static str {
        match (self.pending_fallback.take(), &self.cached_config) {
            (Some((_, Fallback::Resume(processes))), _) => {
                system::signal_processes(&processes, nix::sys::signal::SIGCONT);
                ", so the old daemon keeps running on this node"
            }
            (Some((_, Fallback::Release)), Some((config, from))) if *from != OldManager::Pacemaker => {
                old_manager::release_resources(*from, config);
                ", so this node has released its resources"
            }
            _ => "",
        }
    }

    fn config_and_manager(&mut self) -> anyhow::Result<&(Config, OldManager)> {
        let cached = match self.cached_config.take() {
            Some(cached) => cached,
            None => (files::read_local_config()?, files::read_progress()?.context("no migration has begun here")?.from),
        };
        Ok(self.cached_config.insert(cached))
    }

    /// Removes and returns the pending fallback action, so that the next migration step can replace it. Fails if the
    /// fallback has already run or its deadline has passed.
    fn take_pending_fallback(&mut self) -> anyhow::Result<(Instant, Fallback)> {
        self.pending_fallback
            .take_if(|(deadline, _)| Instant::now() < *deadline)
            .context("the other nodes were too slow")
    }

    /// Starts hearthd so that it adopts what the old manager has left running, unless hearthd is already running.
    fn adopt(&mut self) -> anyhow::Result<()> {
        let (from, are_hooks_current) = (self.config_and_manager()?.1, self.has_killed_daemon);
        let is_adopted = system::is_unit_active(hearthd::HEARTHD_UNIT);
        if from == OldManager::Keepalived {
            self.vrrp = Some(vrrp::VrrpListener::open(&old_manager::read_keepalived_conf()?.root)?);
            stand_in::start()?;
            if !is_adopted {
                handover::pass_to_hearth(&self.config_and_manager()?.0, are_hooks_current)?;
            }
        }

        // The old manager's units are in the failed state after their daemon was killed.
        let _ = system::run_program(&[&["systemctl", "reset-failed"], from.units()].concat());
        if !is_adopted {
            hearthd::start_with_adopt()?;
        }
        if from == OldManager::Heartbeat { heartbeat_tools::redirect_to_hearth() } else { Ok(()) }
    }

    fn find_speaker(&mut self) -> anyhow::Result<HelperResponse> {
        let resources = self.config_and_manager()?.0.resources.resources();
        let addresses: Vec<_> = resources.filter_map(|(_, spec)| Some(spec.address()?.ip)).collect();
        let Some(listener) = &self.vrrp else { return Ok(HelperResponse::Done) };

        // The time is read first, so that no advertisement arrives unnoticed between the two calls.
        let without_speaker = if listener.is_complete() { HelperResponse::Done } else { HelperResponse::Listening };
        let speaker = listener.find_speaker(&addresses);
        Ok(speaker.map_or(without_speaker, |(source, address)| HelperResponse::Speaker(source, address)))
    }

    /// Kills hearthd, and prepares what it leaves running for the old manager.
    fn leave(&mut self) -> anyhow::Result<()> {
        let socket = self.socket;
        let (config, from) = self.config_and_manager()?;
        if *from == OldManager::Pacemaker {
            agent_state::save(socket)?;
        }
        if *from == OldManager::Heartbeat {
            heartbeat_tools::end_stand_in()?;
        }
        hearthd::kill_and_keep_resources(socket, config)?;
        if *from == OldManager::Heartbeat {
            heartbeat_tools::restore_programs()?;
            files::edit_ha_cf(files::without_unfenced_takeover)?;
            labels::label_for_heartbeat(config)?;
        }
        if *from == OldManager::Keepalived && !old_manager::is_running(*from) {
            old_manager::stop_stand_in()?;
            handover::pass_to_keepalived(config)?;
        }
        Ok(())
    }

    /// Starts the old manager. A start that is too slow fails, so that the fallback releases the resources in time.
    fn start_old_manager(&mut self) -> anyhow::Result<()> {
        install::restore_heartbeat_keys()?;
        let armed_until = self.pending_fallback.as_ref().map(|(deadline, _)| *deadline);
        let (config, from) = self.config_and_manager()?;
        // A peer that has just started takes over after `initdead`. Pacemaker does not, because it is in maintenance.
        let deadline = match armed_until.filter(|_| *from != OldManager::Pacemaker) {
            Some(at) => at + old_manager::takeover_timers(*from, config)?.initdead / 2,
            None => Instant::now() + START_TIMEOUT,
        };
        old_manager::start_old_manager(*from, deadline)?;
        self.pending_fallback = None;
        Ok(())
    }

    fn handle(&mut self, request: HelperRequest) -> anyhow::Result<HelperResponse> {
        match request {
            HelperRequest::Survey => {
                return facts::collect_node_facts().map(|facts| HelperResponse::Facts(Box::new(facts)));
            }
            HelperRequest::Read(path) => return LocalFiles.read(&path).map(HelperResponse::Text),
            HelperRequest::List(directory) => return LocalFiles.list(&directory).map(HelperResponse::Names),
            HelperRequest::ReadCib => return system::run_program(&["cibadmin", "--query"]).map(HelperResponse::Text),
            HelperRequest::Inspect(new_files) => {
                return install::summarize_config(&new_files).map(HelperResponse::Inspection);
            }
            HelperRequest::SearchScripts => {
                let (config, network) = (files::read_local_config()?, system::network_snapshot()?);
                return Ok(HelperResponse::Scripts(site_scripts::find_heartbeat_uses(&config, &network)));
            }
            HelperRequest::TryChecks => {
                return hearthd::run_checks(&self.config_and_manager()?.0).map(HelperResponse::Failures);
            }
            HelperRequest::CompareOwners(nodes) => {
                let (config, from) = self.config_and_manager()?;
                return owners::find_differences(config, *from, &nodes).map(HelperResponse::Names);
            }
            HelperRequest::FindSpeaker => return self.find_speaker(),
            HelperRequest::ProbePaths(targets, count) => {
                return Ok(HelperResponse::Names(system::probe_paths(
                    &std::mem::take(&mut self.listeners),
                    &targets,
                    count,
                )));
            }
            HelperRequest::Status => {
                return hearthd::daemon_status(self.socket).map(|status| HelperResponse::Status(Box::new(status)));
            }
            HelperRequest::Prepare(from, new_files) => install::install_new_files(from, &new_files)?,
            HelperRequest::Listen => {
                self.listeners = system::open_heartbeat_ports(&install::summarize_config(&[])?.paths)?
            }
            HelperRequest::Inhibit => {
                files::advance_progress(MigrationStep::Retiring)?;
                old_manager::inhibit_old_manager(self.config_and_manager()?.1)?;
                files::exchange_keys(Path::new(files::CONFIG_DIR), STAGED_KEYS, files::HEARTBEAT_KEYS)?;
                hearthd::enable_at_boot()?;
            }
            // A peer takes over no earlier than two thirds of the dead time after this node stops sending. The fallback
            // deadlines below stay within that time.
            HelperRequest::Freeze => {
                let (config, from) = self.config_and_manager()?;
                let deadline = Instant::now() + config.cluster.timing.deadtime / 3;
                let processes = old_manager::manager_processes(*from)?;
                system::signal_processes(&processes, nix::sys::signal::SIGSTOP);
                self.pending_fallback = Some((deadline, Fallback::Resume(processes)));
            }
            HelperRequest::Kill => {
                let extension = self.config_and_manager()?.0.cluster.timing.deadtime / 6;
                let (deadline, Fallback::Resume(processes)) = self.take_pending_fallback()? else {
                    bail!("nothing is frozen");
                };
                system::signal_processes(&processes, nix::sys::signal::SIGKILL);
                self.has_killed_daemon = !processes.is_empty();
                self.pending_fallback = Some((deadline + extension, Fallback::Release));
            }
            HelperRequest::Confirm => drop(self.take_pending_fallback()?),
            HelperRequest::PacemakerMaintenance(is_on) => {
                old_manager::set_maintenance(is_on, &self.config_and_manager()?.0)?
            }
            HelperRequest::StopUnit(index) => {
                let unit = self.config_and_manager()?.1.units().get(index).context("there is no such unit")?;
                if old_manager::is_running(OldManager::Pacemaker) {
                    agent_state::pass_to_hearth()?;
                }
                system::run_program(&["systemctl", "stop", unit])?;
            }
            HelperRequest::AllowUnfencedTakeover => files::allow_unfenced_takeover()?,
            HelperRequest::Adopt => self.adopt()?,
            HelperRequest::Finish => {
                if let (config, OldManager::Heartbeat | OldManager::Pacemaker) = self.config_and_manager()? {
                    packages::keep_agents(config);
                }
                hearthd::finish_migration(self.socket)?
            }
            HelperRequest::BeginUndo => hearthd::inhibit_hearthd()?,
            HelperRequest::HearthMaintenance => hearthd::begin_maintenance(self.socket)?,
            HelperRequest::KillHearthd => self.leave()?,
            HelperRequest::Arm => {
                let (config, from) = self.config_and_manager()?;
                let deadline = Instant::now() + old_manager::takeover_timers(*from, config)?.deadtime / 3;
                // A daemon that is already running manages its node's resources itself.
                self.pending_fallback = (!old_manager::is_running(*from)).then_some((deadline, Fallback::Release));
            }
            HelperRequest::StartOld => self.start_old_manager()?,
            HelperRequest::Restore => install::remove_migration_files()?,
        }
        Ok(HelperResponse::Done)
    }
}
