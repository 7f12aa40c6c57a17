//! The main loop of one director process.

mod connections;
mod requests;
mod role;
#[cfg(test)]
mod tests;

use super::events::EventReporter;
use super::files::{DirectorConfig, read_in_environment};
use super::host_prober::{HostProber, TimedProbeEvent};
use super::kernel;
use super::maintenance::MaintenanceWatcher;
use super::run_files::RunFiles;
use super::socket;
use crate::config::files::LocalEnvironment;
use crate::config::host_names::{self, HostNames, Occasion};
use crate::config::setup::{Directories, script_settings};
use crate::os::clock;
use anyhow::{Context, bail};
use connections::ScanState;
use hearth_config::Config;
use hearth_director::balance::{LoadAgent, ReportedLoad, Service, VirtualServer};
use hearth_director::{CheckId, Director, DirectorRole, Input, Output, WeightOverrides};
use hearth_lvs::check::run_check_program;
use hearth_lvs::translate::{self, AddressPairs};
use hearth_lvs::{HealthChecker, Ipvs, SyncDaemon};
use hearth_types::Timestamp;
use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc;

/// The interval between checks of the files, the addresses and the maintenance directory.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The number of poll intervals between two checks of the kernel's IPVS table.
const POLLS_PER_TABLE_CHECK: u64 = 10;
/// The time for which all virtual IPs must be missing before the director concludes that they have moved to another
/// node.
const ADDRESS_LOSS_TIMEOUT: Duration = Duration::from_secs(3);
/// A standby director exits once the daemon has been unreachable for this long.
const ORPHAN_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a `fallbackcommand` may take.
const FALLBACK_COMMAND_TIMEOUT: Duration = Duration::from_secs(60);

/// A real server, its load agent, and the result of querying that agent.
type LoadReport = (SocketAddr, LoadAgent, anyhow::Result<ReportedLoad>);
/// The result of a health check, with the reason if it failed.
type CheckReport = (CheckId, Result<(), String>);

struct DirectorProcess {
    directories: Directories,
    name: String,
    run_files: RunFiles,
    director: Director,
    checker: Arc<HealthChecker>,
    check_tx: mpsc::UnboundedSender<CheckReport>,
    host_prober: HostProber,
    /// The channel for the responses of load agents.
    load_tx: mpsc::UnboundedSender<LoadReport>,
    /// The load agents that have a query in progress.
    pending_load_queries: BTreeSet<(SocketAddr, LoadAgent)>,
    ipvs: Option<Ipvs>,
    sync_daemon: Option<SyncDaemon>,
    /// The role that was last assigned, or `None` if none has been assigned yet.
    assigned_role: Option<DirectorRole>,
    /// True if this director's virtual servers may be in the kernel's table.
    is_active: bool,
    /// The services that this director has added to the kernel's table and not removed.
    installed_services: BTreeSet<Service>,
    scans: ScanState,
    /// The weights that operators have set.
    operator_weights: WeightOverrides,
    /// The weights that result from the files in the maintenance directory.
    maintenance_weights: WeightOverrides,
    maintenance: MaintenanceWatcher,
    is_autoreload_enabled: bool,
    /// The task that ends when a host name turns out to have other addresses than the last known ones.
    resolver_task: Option<tokio::task::JoinHandle<HostNames>>,
    modification_times: Vec<(PathBuf, Option<SystemTime>)>,
    /// The reason why no configuration is loaded, or `None` if one is.
    config_error: Option<String>,
    /// The error from the last change to the table, if the kernel rejected it.
    kernel_error: Option<String>,
    /// The virtual IPs that have been seen on this node.
    seen_addresses: BTreeSet<IpAddr>,
    /// The time since which all virtual IPs have been missing from this node.
    addresses_missing_since: Option<Timestamp>,
    daemon_seen_at: Timestamp,
    logged_warnings: BTreeSet<String>,
    /// The FULLNAT address pairs for which translation rules are installed.
    translated_pairs: AddressPairs,
    /// The FULLNAT rules as the kernel listed them after their installation. They are used to detect changes by other
    /// programs.
    translation_rules: Vec<Vec<u8>>,
    reporter: EventReporter,
}

/// Runs the director until it is terminated or no longer needed.
pub(super) async fn run_main_loop(
    directories: Directories,
    name: &str,
    run_files: RunFiles,
    config: Option<Config>,
) -> io::Result<()> {
    let (check_tx, mut check_rx) = mpsc::unbounded_channel();
    let sync = config.as_ref().and_then(|config| kernel::sync_daemon_for(config, name));
    let (alerts, base_environment) = config.map_or_else(Default::default, |config| {
        let base_environment = script_settings(&config, &directories).base_environment();
        (config.cluster.alerts, base_environment)
    });
    let reporter = EventReporter::new(name, alerts, base_environment);

    let (load_tx, mut load_rx) = mpsc::unbounded_channel();
    let (probe_tx, mut probe_rx) = mpsc::unbounded_channel();
    let mut process = DirectorProcess::new(
        directories,
        name,
        run_files,
        sync,
        (check_tx, load_tx),
        HostProber::new(probe_tx),
        reporter,
    );

    let director_config = process.read_files().await;
    // Errors have been logged, and will be returned in reply to a start command.
    let _ = process.apply_config(director_config, true);
    process.restore_previous_state();

    let (request_tx, mut request_rx) = mpsc::channel(16);
    // Listen only now, so that every request sees the state that was inherited from the previous process.
    tokio::spawn(socket::accept_connections(socket::listen(&process.run_files.socket())?, request_tx));
    process.adopt_cluster_weights();

    let (mut terminate, mut hangup) = (signal(SignalKind::terminate())?, signal(SignalKind::hangup())?);
    let mut tick = tokio::time::interval(POLL_INTERVAL);
    tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut ticks = 0;

    loop {
        let due = process.director.next_deadline().map(|due| due.since(clock::now()));
        tokio::select! {
            biased;
            Some((request, reply_tx)) = request_rx.recv() => process.handle_request(request, reply_tx).await,
            Some((id, result)) = check_rx.recv() => process.handle_input(Input::CheckFinished(id, result)),
            Some(event) = probe_rx.recv() => process.on_probe_event(event),
            Some((server, agent, load)) = load_rx.recv() => process.on_load_report(server, agent, load),
            result = process.scans.wait_for_completion() => process.on_scan_finished(result),
            () = tokio::time::sleep(due.unwrap_or(POLL_INTERVAL)) => process.handle_input(Input::Deadline),
            _ = hangup.recv() => drop(process.reload().await),
            _ = terminate.recv() => break,
            _ = tick.tick() => {
                ticks += 1;
                if !process.poll_for_changes(ticks).await {
                    break;
                }
            }
        }
    }

    // The kernel's table is left in place for the next process.
    std::fs::remove_file(process.run_files.socket())
}

impl DirectorProcess {
    fn new(
        directories: Directories,
        name: &str,
        run_files: RunFiles,
        sync_daemon: Option<SyncDaemon>,
        (check_tx, load_tx): (mpsc::UnboundedSender<CheckReport>, mpsc::UnboundedSender<LoadReport>),
        host_prober: HostProber,
        reporter: EventReporter,
    ) -> DirectorProcess {
        let now = clock::now();
        let maintenance = MaintenanceWatcher::new(&directories.config);
        let (is_active, installed_services) = (run_files.may_be_active(), run_files.load_services());
        DirectorProcess {
            directories,
            name: name.to_owned(),
            run_files,
            director: Director::new(now, Vec::new()),
            checker: Arc::default(),
            check_tx,
            host_prober,
            load_tx,
            pending_load_queries: BTreeSet::new(),
            ipvs: None,
            sync_daemon,
            assigned_role: None,
            is_active,
            installed_services,
            scans: ScanState::default(),
            operator_weights: WeightOverrides::new(),
            maintenance_weights: WeightOverrides::new(),
            maintenance,
            is_autoreload_enabled: false,
            resolver_task: None,
            modification_times: Vec::new(),
            config_error: None,
            kernel_error: None,
            seen_addresses: BTreeSet::new(),
            addresses_missing_since: None,
            daemon_seen_at: now,
            logged_warnings: BTreeSet::new(),
            translated_pairs: AddressPairs::new(),
            translation_rules: Vec::new(),
            reporter,
        }
    }

    /// Restores the state of the previous process. A director that is not active receives synchronised connections and
    /// does not change the table.
    fn restore_previous_state(&mut self) {
        self.operator_weights = self.load_weights();
        self.handle_input(Input::OverridesChanged(self.operator_weights.clone()));
        if self.is_active {
            return self.resume_virtual_servers();
        }

        if let Err(error) = self.run_files.save_role(DirectorRole::Standby) {
            tracing::warn!("cannot write to the run directory: {error}");
        }
        match Ipvs::open() {
            Ok(ipvs) => self.ipvs = Some(ipvs),
            Err(error) => tracing::warn!("{}: this machine cannot serve it: {error}", self.name),
        }

        kernel::forwarding_warnings(self.director.servers()).iter().for_each(|reason| tracing::warn!("{reason}"));
        self.prepare_standby();
        self.reconcile_sync_daemons();
    }

    /// Takes over the virtual servers of the previous process, unless a start or stop command has arrived since.
    fn resume_virtual_servers(&mut self) {
        if self.assigned_role.is_none()
            && self.is_active
            && let Err(error) = self.install_services()
        {
            tracing::error!("{}: {error:#}", self.name);
        }
    }

    async fn read_files(&mut self) -> DirectorConfig {
        let (directory, name) = (self.directories.config.clone(), self.name.clone());
        let file = self.directories.state.join(format!("{}-{}", host_names::FILE_NAME, self.run_files.name()));
        let system = LocalEnvironment::new(&directory).with_known_names(Occasion::Reload, HostNames::read(&file));
        let read = move || (read_in_environment(&directory, &name, &system), system.host_names());
        let (config, names) = tokio::task::spawn_blocking(read).await.unwrap_or_default();
        if config.balancer.is_some() {
            let task = tokio::spawn(names.wait_for_new_addresses(file, |_| {}));
            self.resolver_task.replace(task).inspect(|previous| previous.abort());
        }
        config
    }

    /// Applies a configuration that has been read. A file with errors changes nothing.
    fn apply_config(&mut self, config: DirectorConfig, is_first: bool) -> anyhow::Result<String> {
        self.modification_times =
            config.searched_paths.iter().map(|path| (path.clone(), modification_time(path))).collect();

        let errors = config.errors();
        let Some(balancer) = config.balancer else {
            let reason = errors.join("\n");
            tracing::error!("{} was not loaded:\n{reason}", self.name);
            if is_first {
                self.config_error = Some(reason.clone());
            }
            bail!(reason);
        };

        self.config_error = None;
        (self.maintenance.directory, self.is_autoreload_enabled) =
            (balancer.maintenance_dir.map(PathBuf::from), balancer.autoreload);
        let virtual_ips =
            balancer.servers.iter().filter_map(|server| server.service.address()).map(|address| address.ip());
        self.checker = Arc::new(HealthChecker::new(virtual_ips.collect()));
        let text = format!("{}: {} virtual servers", self.name, balancer.servers.len());

        if self.assigned_role == Some(DirectorRole::Active) {
            self.prepare_owner(&balancer.servers);
        }
        self.handle_input(Input::Reconfigured(balancer.servers));
        self.prepare_standby();
        if self.update_translation() && !self.translated_pairs.is_empty() {
            self.start_takeover_scan();
        }
        Ok(text)
    }

    async fn reload(&mut self) -> anyhow::Result<String> {
        let config = self.read_files().await;
        self.adopt_cluster_weights();
        let result = self.apply_config(config, false);
        if let Ok(text) = &result {
            tracing::info!("reloaded: {text}");
            self.resume_virtual_servers();
        }
        result
    }

    async fn reload_if_modified(&mut self) {
        let has_new_addresses = self.resolver_task.take_if(|task| task.is_finished()).is_some();
        if has_new_addresses
            || (self.is_autoreload_enabled
                && self.modification_times.iter().any(|(path, time)| modification_time(path) != *time))
        {
            // Errors have been logged.
            drop(self.reload().await);
        }
    }

    fn handle_input(&mut self, input: Input) {
        let mut out = Vec::new();
        self.director.handle(clock::now(), input, &mut out);
        for output in out {
            match output {
                Output::StartCheck(id, check) => {
                    let (checker, check_tx) = (self.checker.clone(), self.check_tx.clone());
                    tokio::spawn(async move {
                        let result = checker.run(&check).await.map_err(|error| format!("{error:#}"));
                        // Fails only when the process is exiting.
                        let _ = check_tx.send((id, result));
                    });
                }
                Output::Change(changes) => self.apply_changes(&changes),
                Output::RunCommand(line, action) => {
                    tokio::spawn(run_fallback_command(line, action));
                }
                Output::Event(event) => self.reporter.report(event, self.assigned_role == Some(DirectorRole::Active)),
            }
        }
    }

    /// Updates the rules that give FULLNAT clients the virtual address. Returns true if they have changed.
    fn update_translation(&mut self) -> bool {
        let is_owner = self.director.role() == DirectorRole::Active;
        let wanted = if is_owner { translate::fullnat_pairs(self.director.servers()) } else { AddressPairs::new() };
        wanted != self.translated_pairs && self.install_translation(wanted)
    }

    /// Restores the rules if a firewall reload has removed them, or replaced them with saved ones.
    fn repair_translation(&mut self) {
        if translate::installed_rules(self.run_files.name()).is_ok_and(|rules| rules != self.translation_rules) {
            self.warn_once(format!(
                "{}: another program changed the nftables rules for FULLNAT; restoring them",
                self.name
            ));
            self.install_translation(self.translated_pairs.clone());
        }
    }

    fn install_translation(&mut self, wanted: AddressPairs) -> bool {
        if let Err(error) = translate::install_rules(self.run_files.name(), &wanted) {
            self.warn_once(format!("FULLNAT does not work: the kernel refuses to translate: {error}"));
            return false;
        }
        self.translated_pairs = wanted;
        self.translation_rules = translate::installed_rules(self.run_files.name()).unwrap_or_default();
        true
    }

    fn prepare_standby(&self) {
        if self.ipvs.is_some() {
            kernel::prepare_standby(self.director.servers()).iter().for_each(|reason| tracing::warn!("{reason}"));
        }
    }

    fn prepare_owner(&self, servers: &[VirtualServer]) {
        kernel::prepare_owner(servers).iter().for_each(|reason| tracing::warn!("{reason}"));
    }

    /// Logs a warning unless the same text has been logged before.
    fn warn_once(&mut self, reason: String) {
        if self.logged_warnings.insert(reason.clone()) {
            tracing::warn!("{reason}");
        }
    }

    fn check_table(&mut self) -> anyhow::Result<()> {
        let Some(ipvs) = &self.ipvs else { return Ok(()) };
        let table = kernel::read_table(ipvs).context("the kernel's table cannot be read")?;
        self.handle_input(Input::TableRead(table));
        Ok(())
    }

    fn reconcile_sync_daemons(&mut self) {
        let Some((ipvs, sync)) = self.ipvs.as_ref().zip(self.sync_daemon.as_ref()) else { return };
        if let Err(error) = kernel::reconcile_sync_daemons(ipvs, &self.directories.run, sync) {
            self.warn_once(format!("a takeover will drop connections: no sync daemon on {}: {error}", sync.interface));
        }
    }

    /// Checks the state that has no change notification: files, load agents, addresses and kernel tables. Returns false
    /// if the director is no longer needed.
    async fn poll_for_changes(&mut self, ticks: u64) -> bool {
        self.reload_if_modified().await;
        if let Some(weights) = self.maintenance.poll() {
            self.maintenance_weights = weights;
            self.apply_weights();
        }

        self.query_load_agents();
        self.host_prober.update_targets(self.director.servers());
        if self.assigned_role == Some(DirectorRole::Active) {
            self.check_addresses();
        }
        self.schedule_scans(self.assigned_role == Some(DirectorRole::Active));

        if !self.translated_pairs.is_empty() || ticks.is_multiple_of(POLLS_PER_TABLE_CHECK) {
            self.repair_translation();
        }
        if !ticks.is_multiple_of(POLLS_PER_TABLE_CHECK) {
            return true;
        }

        if self.assigned_role == Some(DirectorRole::Active)
            && let Err(error) = self.check_table()
        {
            self.warn_once(format!("{error:#}"));
        }
        self.reconcile_sync_daemons();

        let now = clock::now();
        if UnixStream::connect(self.directories.run.join("control")).is_ok() {
            self.daemon_seen_at = now;
        }
        self.is_active || now.since(self.daemon_seen_at) < ORPHAN_TIMEOUT
    }

    /// Empties the table while the virtual IPs are missing from this node, and restores it when they return.
    ///
    /// Otherwise, the table would balance traffic that another director sends to this node as a real server.
    fn check_addresses(&mut self) {
        // A failed query does not mean that the addresses have left.
        let Ok(local) = kernel::local_addresses() else { return };
        let virtual_ips =
            self.director.servers().iter().filter_map(|server| server.service.address()).map(|address| address.ip());
        let present: BTreeSet<IpAddr> = virtual_ips.filter(|ip| local.contains(ip)).collect();

        let now = clock::now();
        if present.is_empty() && !self.seen_addresses.is_empty() {
            let since = *self.addresses_missing_since.get_or_insert(now);
            if self.director.role() == DirectorRole::Active && now.since(since) >= ADDRESS_LOSS_TIMEOUT {
                tracing::warn!("{}: its addresses have left this machine; emptying the IPVS table", self.name);
                self.handle_input(Input::Role(DirectorRole::Standby));
            }
            return;
        }

        self.addresses_missing_since = None;
        self.seen_addresses.extend(present);
        if self.director.role() == DirectorRole::Standby {
            self.handle_input(Input::Role(DirectorRole::Active));
        }
    }

    /// Queries every load agent that has no query in progress.
    fn query_load_agents(&mut self) {
        let real_servers = self.director.servers().iter().flat_map(|server| &server.servers);
        let agents: BTreeSet<(SocketAddr, LoadAgent)> =
            real_servers.filter_map(|real| Some((real.address, real.agent.clone()?))).collect();

        for (server, agent) in agents {
            if self.pending_load_queries.insert((server, agent.clone())) {
                let (checker, load_tx) = (self.checker.clone(), self.load_tx.clone());
                tokio::spawn(async move {
                    let load = checker.query_load(server, &agent).await;
                    // Fails only when the process is exiting.
                    let _ = load_tx.send((server, agent, load));
                });
            }
        }
    }

    fn on_probe_event(&mut self, event: TimedProbeEvent) {
        for input in self.host_prober.handle_event(event) {
            self.handle_input(input);
        }
    }

    fn on_load_report(&mut self, server: SocketAddr, agent: LoadAgent, load: anyhow::Result<ReportedLoad>) {
        self.pending_load_queries.remove(&(server, agent.clone()));
        if let Err(error) = &load {
            self.warn_once(format!(
                "the agent of {server} does not report its load, so its full weight is used: {error:#}"
            ));
        }
        self.handle_input(Input::LoadReported(server, agent, load.ok()));
    }
}

fn modification_time(path: &std::path::Path) -> Option<SystemTime> {
    std::fs::metadata(path).and_then(|metadata| metadata.modified()).ok()
}

async fn run_fallback_command(line: String, action: &'static str) {
    let mut words = line.split_whitespace().map(str::to_owned);
    let Some(program) = words.next() else { return };
    let arguments: Vec<String> = words.chain([action.to_owned()]).collect();
    if let Err(reason) = run_check_program(&program, &arguments, FALLBACK_COMMAND_TIMEOUT).await {
        tracing::warn!("`{line} {action}`: {reason:#}");
    }
}
