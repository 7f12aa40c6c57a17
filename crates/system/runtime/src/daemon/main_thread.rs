//! The main thread: carries out the outputs that the core loop delegates, reloads the configuration, and serves
//! clients.

use crate::admin::control;
use crate::admin::control::clients::ControlClients;
use crate::admin::deploy::DeployService;
use crate::admin::host_facts::HostWatcher;
use crate::admin::main_request::MainRequest;
use crate::admin::reload::{
    LoadResult, LoadedConfig, PendingReload, ReloadJob, ReloadOutcome, ReloadRequester, Requester, RunningConfig,
    describe_changes, try_realtime, wait_for_load,
};
use crate::admin::transaction::Transaction;
use crate::admin::versions::edit::config_files;
use crate::config::files::LocalEnvironment;
use crate::config::host_names::HostNames;
use crate::config::setup::{DaemonError, Directories, script_settings};
use crate::daemon::background::{self, ReplyWorker};
use crate::daemon::main_inbox::MainInbox;
use crate::daemon::resolution::spawn_resolver;
use crate::fencing::devices;
use crate::fencing::slots::{PillRequest, SlotThread, TiebreakerThread};
use crate::messages::{LoopMessage, LoopSender, MainMessage};
use crate::network::addresses::{Addresses, LeaseEnd, ListInbox};
use crate::network::pings;
use crate::network::watcher::{Network, watch_heartbeat_interfaces};
use crate::persistence::history::EventHistory;
use crate::report::alerts::AlertDispatcher;
use crate::report::hooks::Hooks;
use crate::report::log::{EventLog, Log};
use crate::resources::node_checks::NodeChecks;
use crate::resources::operations::OperationRunner;
use crate::resources::readiness::ReadinessTester;
use anyhow::anyhow;
use hearth_agents::process::Reaper;
use hearth_agents::replication::ReplicationDrivers;
use hearth_agents::runner::Agents;
use hearth_agents::script::{Inhibitor, PackageManager};
use hearth_api::Reply;
use hearth_config::{Config, FenceKind};
use hearth_controller::{Input, Output};
use hearth_net::AddressAgent;
use hearth_types::replication::{PASSWORD_FILE, ReplicationReport, ServerState};
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::JoinHandle;

const SUSPEND_REASON: &str = "This node is running cluster resources";
/// How long alert scripts may keep running after everything else has shut down.
const ALERT_SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(2);
/// The smallest step of the wall clock, in milliseconds, that is reported to the controller.
const MIN_CLOCK_STEP_MS: u64 = 500;

/// The state of the main thread.
pub(crate) struct MainThread {
    addresses: Addresses,
    alerts: AlertDispatcher,
    hooks: Hooks,
    checks: NodeChecks,
    weights: tokio::sync::watch::Sender<std::collections::BTreeMap<String, String>>,
    readiness: ReadinessTester,
    config: Config,
    log: Log,
    agent: Arc<AddressAgent>,
    dirs: Directories,
    node: Option<String>,
    to_loop: LoopSender,
    network: Network,
    ops: OperationRunner,
    replication: Arc<ReplicationDrivers>,
    slots: SlotThread,
    fence_metadata: devices::MetadataCache,
    disk_locks: TiebreakerThread,
    suspend: Inhibitor,
    clients: ControlClients,
    reply_worker: ReplyWorker,
    reviews: background::ReviewSender,
    events: EventLog,
    history: EventHistory,
    /// The wall time of the boot, as last sent in [`Input::WallClock`], in milliseconds since the Unix epoch.
    boot_wall_ms: u64,
    /// The task that reads the timeouts that fence agents recommend.
    fence_timeouts_task: JoinHandle<()>,
    requests: tokio::sync::mpsc::Receiver<MainRequest>,
    deploy: DeployService,
    ping_task: JoinHandle<()>,
    host: Arc<HostWatcher>,
    resolver_task: JoinHandle<()>,
}

impl MainThread {
    pub(crate) fn start(
        (config, running, names): (Config, hearth_config::Sources, HostNames),
        (log, history): (Log, EventHistory),
        dirs: Directories,
        (node, version, commit): (Option<String>, &str, Option<&'static str>),
        to_loop: LoopSender,
        agent: Arc<AddressAgent>,
        (client_lists, lease_end): (ListInbox, LeaseEnd),
    ) -> io::Result<MainThread> {
        let realtime = config.cluster.realtime.then_some(config.cluster.rtprio);
        let mut network = Network::start(to_loop.clone(), agent.clone(), realtime)?;
        watch_heartbeat_interfaces(&agent.interface_cache(), &config, &to_loop)?;
        network.reconfigure(&config, &LocalEnvironment::new(&dirs.config));
        let (readiness, worker) = ReadinessTester::new(&config, script_settings(&config, &dirs));
        let replication = Arc::new(replication_drivers(&config, &dirs, to_loop.clone()));
        let agents =
            build_agents(&config, &dirs, &agent, &to_loop).with_replication(&config.resources, replication.clone());
        let ops = OperationRunner::new(agents, agent.clone(), readiness.clone(), to_loop.clone())?;

        let host = HostWatcher::new(dirs.clone(), to_loop.clone());
        let clients = ControlClients::new(commit, host.clone());
        let boot_wall_ms = crate::os::clock::wall_ms(hearth_types::Timestamp::ZERO);
        to_loop.send_input(Input::WallClock { boot_ms: boot_wall_ms });
        to_loop.send_input(Input::OutageHistory(clients.outages.open(dirs.state.clone())));
        let listener = control::listen(&dirs.run.join("control"))?;
        let (requests_tx, requests) = tokio::sync::mpsc::channel(1);
        let deploy = DeployService::new(
            &config,
            running,
            &dirs,
            to_loop.clone(),
            requests_tx.clone(),
            (readiness.clone(), clients.clone()),
        )?;
        worker.spawn(deploy.clone(), agent.clone(), to_loop.clone())?;

        let reviews = background::start_reviewer(readiness.clone(), to_loop.clone());
        tokio::spawn(host.clone().watch(deploy.clone()));
        tokio::spawn(control::serve(listener, clients.clone(), to_loop.clone(), requests_tx));
        tokio::spawn(async {
            if let Err(error) = Reaper::immediate().run().await {
                tracing::warn!("cannot reap orphaned script processes: {error}");
            }
        });

        let ping_task = spawn_pinger(&config, &agent, &to_loop);
        let slots = SlotThread::new(to_loop.clone(), config.cluster.local.clone());
        let disk_locks = TiebreakerThread::new(to_loop.clone(), config.cluster.local.clone());
        let alerts = AlertDispatcher::new(version, &script_settings(&config, &dirs), to_loop.clone());
        let fence_timeouts_task = read_fence_timeouts(&config, &to_loop);

        Ok(MainThread {
            addresses: Addresses::start(script_settings(&config, &dirs), to_loop.clone(), &client_lists, lease_end)?,
            alerts,
            readiness,
            hooks: Hooks::start(&dirs, &config, &script_settings(&config, &dirs), to_loop.clone()),
            weights: crate::director::spawn_weight_forwarder(dirs.run.clone()),
            checks: NodeChecks::new(
                script_settings(&config, &dirs),
                config.addressing.interface_names.clone(),
                to_loop.clone(),
            ),
            config,
            log,
            agent,
            dirs,
            node,
            to_loop,
            network,
            ops,
            replication,
            slots,
            fence_metadata: devices::MetadataCache::default(),
            disk_locks,
            suspend: Inhibitor::for_suspend(),
            reply_worker: ReplyWorker::start(clients.clone()),
            reviews,
            clients,
            events: EventLog::new(),
            history,
            boot_wall_ms,
            fence_timeouts_task,
            requests,
            resolver_task: spawn_resolver(names, deploy.clone(), host.clone()),
            deploy,
            ping_task,
            host,
        })
    }

    /// Runs until the core loop has ended, and returns the reason for the shutdown.
    pub(crate) async fn serve(
        mut self,
        mut from_loop: MainInbox,
        mut finished: tokio::sync::oneshot::Receiver<io::Result<()>>,
    ) -> io::Result<String> {
        let mut hangup = signal(SignalKind::hangup())?;
        let mut terminate = signal(SignalKind::terminate())?;
        let mut interrupt = signal(SignalKind::interrupt())?;

        // Unblock the signals that a supervisor passed on as blocked, now that the handlers exist, so that none is
        // lost. Threads that were started earlier keep them blocked, and scripts that start later have none blocked.
        nix::sys::signal::SigSet::all().thread_unblock()?;
        notify_systemd(&[sd_notify::NotifyState::Ready]);

        let mut watchdog_interval = tokio::time::interval(
            sd_notify::watchdog_enabled().map_or(Duration::from_secs(3600), |timeout| timeout / 3),
        );
        let (mut reason, mut pending_reload) = (None, None);
        loop {
            self.report_wall_clock();

            tokio::select! {
                biased;
                messages = from_loop.next_batch() => match messages {
                    Some(messages) => for message in messages {
                        match message {
                            MainMessage::Output(output) => reason = self.execute_output(*output).or(reason),
                            MainMessage::Duties(duties) => self.addresses.on_duties(&self.config, *duties),
                            MainMessage::HoldsResources(holds) => self.suspend.set_reason(holds.then(|| SUSPEND_REASON.into())),
                            MainMessage::AboutToReset(resources, done) => {
                                tracing::error!("resetting this machine now: {resources} has not stopped");
                                self.history.sync(done);
                            }
                        }
                    },
                    None => {
                        // The core loop has ended, and all of its messages have been handled.
                        let result = (&mut finished).await.map_err(|_| io::Error::other("it panicked"))?;
                        self.ping_task.abort();
                        self.checks.set_checks(Default::default());
                        self.hooks.wait_for_last_calls().await;
                        self.replication.shut_down().await;
                        self.clients.shut_down().await;
                        self.clients.outages.flush().await;
                        self.alerts.wait_for_delivery(ALERT_SHUTDOWN_TIMEOUT).await;
                        self.agent.finish_relaying().await;
                        self.history.wait_until_durable();
                        return result.map(|()| reason.unwrap_or_else(|| "stopped".into()));
                    }
                },
                Some(request) = self.requests.recv(), if pending_reload.is_none() => {
                    pending_reload = self.handle_request(request);
                }
                _ = hangup.recv(), if pending_reload.is_none() => {
                    let job = ReloadJob::without_edit(false);
                    let by = Requester { user: "SIGHUP".into(), operator: "SIGHUP".into() };
                    pending_reload = Some(self.start_reload(by.user.clone(), ReloadRequester::Operator(by, None), job));
                }
                load_result = wait_for_load(&mut pending_reload) => if let Some(pending) = pending_reload.take() {
                    self.finish_reload(pending, load_result);
                },
                _ = terminate.recv() => self.to_loop.send_input(Input::Shutdown { by: "SIGTERM".into() }),
                _ = interrupt.recv() => self.to_loop.send_input(Input::Shutdown { by: "SIGINT".into() }),
                _ = watchdog_interval.tick() => notify_systemd(&[sd_notify::NotifyState::Watchdog]),
                () = self.events.wait_for_suppression_report() => self.events.report_suppressed(),
                () = self.network.handle_next_event(self.config.addressing.garp_refresh) => {}
            }
        }
    }

    /// Reports the wall clock to the controller whenever it has been set.
    fn report_wall_clock(&mut self) {
        let boot_ms = crate::os::clock::wall_ms(hearth_types::Timestamp::ZERO);
        if boot_ms.abs_diff(self.boot_wall_ms) > MIN_CLOCK_STEP_MS {
            self.boot_wall_ms = boot_ms;
            self.to_loop.send_input(Input::WallClock { boot_ms });
        }
    }

    /// Carries out an output that the core loop has delegated. Returns the reason for the shutdown if the output is
    /// `Halt`.
    fn execute_output(&mut self, output: Output) -> Option<String> {
        match output {
            Output::StartOp(request) => {
                self.addresses.on_operation(&request);
                self.ops.start(request);
            }
            Output::CancelOp(id) => self.ops.cancel(id),
            Output::Fence { id, device, node: target, task, timeout, last_packet_at: last_seen_at }
                if device.kind == FenceKind::Disk =>
            {
                self.slots.send_pill(PillRequest { id, target, task, timeout, last_seen_at });
            }
            Output::CancelFence(id) => self.ops.fence_tracker().cancel_command(id),
            Output::Slot { command } => self.slots.configure(command),
            Output::Tiebreaker { command } => self.disk_locks.set_command(command),
            Output::Fence { id, device, node, task, timeout, last_packet_at } => {
                let command = devices::FenceCommand { id, node, task, timeout, last_heartbeat_at: last_packet_at };
                let fence_state = (&self.fence_metadata, self.ops.fence_tracker());
                devices::start_fence_command(&self.config.cluster, &device, command, fence_state, self.to_loop.clone());
            }
            Output::Alert { id, alert, program, recipient, timeout } => {
                self.alerts.queue_alert(id, &alert, &self.config, (program, recipient), timeout);
            }
            Output::InstallVersion { version, base } => self.deploy.install_version(version, base),
            Output::Replicate { resource, duty } => self.replication.set_duty(&resource, *duty),
            Output::RunChecks { checks } => self.checks.set_checks(checks),
            Output::SetWeights(weights) => drop(self.weights.send_replace(weights)),
            Output::Notify(change) => self.hooks.notify(*change),
            Output::MembersStopped(members) => self.hooks.on_members_stopped(members),
            Output::FromPeer { node, payload } => self.deploy.receive_frame(node, &payload),
            Output::AdoptAddresses { resources } => {
                self.network.adopt_addresses(&resources, &self.config.cluster.heartbeat_paths)
            }
            Output::ConfigureGate { resources } => self.network.set_virtual_ips(&resources),
            Output::ProbeAddresses { resources } => {
                self.network.set_probed_addresses(resources, self.config.cluster.timing.address_probe_interval());
            }
            Output::ProbePeer { nodes } => self.network.set_probed_peers(nodes),
            Output::ProbeThirdMachines { interval, peer_addresses } => {
                self.network.set_third_machine_probes(interval, peer_addresses)
            }
            Output::Announce { resources, burst } => self.network.announce_addresses(&resources, burst),
            Output::Reply { token, reply, more: has_more } => self.clients.send_reply(token, reply, has_more),
            Output::ReplyLater { token, reply, more: has_more } => self.reply_worker.enqueue((token, reply, has_more)),
            Output::Review(review) => _ = self.reviews.send_replace(Some(review)),
            Output::SaveOutages(history) => self.clients.outages.save(history),
            Output::Plan { number, placements } => {
                background::compute_placement(number, placements, self.to_loop.clone())
            }
            Output::Event(event) => {
                if event.is_shutdown_of(&self.config.cluster.local) {
                    notify_systemd(&[sd_notify::NotifyState::Stopping]);
                    crate::persistence::stop_marker::set(&self.dirs.run);
                }
                self.events.write(&event);
                self.history.append(&event);
            }
            Output::Halt { reason } => return Some(reason),
            Output::Send { .. }
            | Output::GateTick { .. }
            | Output::CloseGate { .. }
            | Output::RenewLifetime { .. }
            | Output::Persist { .. }
            | Output::WriteBootNote { .. }
            | Output::WriteLeaseEnd { .. }
            | Output::PetWatchdog { .. }
            | Output::ResetSelf { .. }
            | Output::CloseWatchdog => unreachable!("the core loop carries out this output itself"),
        }
        None
    }

    /// Starts handling a request. Returns the reload that it has started, if any.
    fn handle_request(&self, request: MainRequest) -> Option<PendingReload> {
        match request {
            MainRequest::Reload { by, force, reply_tx } => Some(self.start_reload(
                by.user.clone(),
                ReloadRequester::Operator(by, Some(reply_tx)),
                ReloadJob::without_edit(force),
            )),
            MainRequest::Change { by, request, reply_tx } => {
                Transaction::spawn(self.deploy.clone(), by, |transaction| {
                    drop(reply_tx.send(transaction.handle(request)))
                });
                None
            }
            MainRequest::Load { job, reply_tx } => {
                Some(self.start_reload(job.title(), ReloadRequester::Deploy { reply_tx, commit: job.commit }, job))
            }
            MainRequest::Files { node, operation, reply_tx } => {
                let deploy = self.deploy.clone();
                tokio::spawn(async move {
                    let result = Box::new(deploy.run_on_node(&hearth_types::NodeName::new(&node), *operation).await);
                    // The client may have hung up.
                    drop(reply_tx.send(Reply::Files { result }));
                });
                None
            }
        }
    }

    /// Starts reading the configuration files in the background, because resolving the host names in them may be slow.
    fn start_reload(&self, by: String, requester: ReloadRequester, job: ReloadJob) -> PendingReload {
        let (dirs, node, config) = (self.dirs.clone(), self.node.clone(), self.config.clone());
        let running = RunningConfig { dirs, node, config, sources: self.deploy.running_sources() };
        PendingReload {
            task: tokio::spawn(LoadedConfig::load(running, self.agent.interface_cache(), self.to_loop.clone(), job)),
            by,
            requester,
            started_at: Instant::now(),
        }
    }

    /// Applies the loaded files unless the reload was only a trial, and sends the result to the requester.
    fn finish_reload(&mut self, pending_reload: PendingReload, load_result: LoadResult) {
        let outcome = load_result
            .as_ref()
            .map(|loaded| ReloadOutcome { check: loaded.file_check.clone() })
            .map_err(|error| anyhow!("{error}"));
        let waits_for_restart = outcome.as_ref().is_ok_and(|outcome| !outcome.check.needs_restart.is_empty());

        let requester = match pending_reload.requester {
            ReloadRequester::Deploy { reply_tx, commit } if !commit || waits_for_restart => {
                return drop(reply_tx.send(outcome));
            }
            requester => requester,
        };

        let previous = config_files(&self.deploy.running_sources());
        let is_edited = load_result.as_ref().is_ok_and(|loaded| config_files(&loaded.sources) != previous);
        let previous = load_result.as_ref().is_ok_and(|loaded| loaded.review.is_current).then_some(previous);
        if is_edited && matches!(requester, ReloadRequester::Operator(..)) {
            self.deploy.on_manual_change();
        }

        let reply = self.apply_config(&pending_reload.by, pending_reload.started_at, load_result);
        match &reply {
            Reply::Refused { reason, .. } => tracing::error!("the configuration was not reloaded:\n{reason}"),
            Reply::Done { text, .. } => text.lines().for_each(|line| tracing::info!("{}", line.trim_start())),
            _ => {}
        }

        match requester {
            ReloadRequester::Deploy { reply_tx, .. } => drop(reply_tx.send(match reply {
                Reply::Refused { reason, .. } => Err(anyhow!(reason)),
                _ => outcome,
            })),
            ReloadRequester::Operator(by, reply_tx) if is_edited && matches!(reply, Reply::Done { .. }) => {
                Transaction::spawn(self.deploy.clone(), by, |transaction| {
                    transaction.record_reload(previous);
                    drop(reply_tx.map(|reply_tx| reply_tx.send(reply)));
                });
            }
            // The client may have disconnected in the meantime.
            ReloadRequester::Operator(_, reply_tx) => drop(reply_tx.map(|reply_tx| reply_tx.send(reply))),
        }
    }

    /// Switches to the loaded configuration. If any file is bad, nothing changes.
    fn apply_config(&mut self, by: &str, started_at: Instant, load_result: LoadResult) -> Reply {
        let remedy = "nothing was changed; fix the files and reload again";
        let refused = |reason: String| Reply::Refused { reason, help: Some(remedy.into()), quorum: false };

        let mut loaded = match load_result {
            Ok(loaded) => loaded,
            Err(DaemonError::Diagnostics(text)) => {
                let reason = format!("the files have errors, so nothing was changed\n\n{text}");
                let help = Some(format!("{remedy}: `hearth check` shows every error with its location"));
                return Reply::Refused { reason, help, quorum: false };
            }
            Err(error) => return refused(error.to_string()),
        };

        let (old, new) = (&self.config.cluster, &loaded.config.cluster);
        // This is the last step that can fail. Everything after it takes effect.
        if let Err(error) = try_realtime(old, new) {
            return refused(format!("{error:#}"));
        }

        crate::os::realtime::set_helper_priority(new.realtime.then_some(new.rtprio));
        let text = format!(
            "reloaded by {by}:\n  {}",
            describe_changes(&self.config, &loaded.config, &loaded.review).join("\n  ")
        );

        self.log.switch_files(std::mem::take(&mut loaded.log));
        let agents = build_agents(&loaded.config, &self.dirs, &self.agent, &self.to_loop);
        self.ops.set_agents(agents.with_replication(&loaded.config.resources, self.replication.clone()));
        self.alerts.reconfigure(&loaded.config.cluster.alerts, &script_settings(&loaded.config, &self.dirs));
        self.hooks.reconfigure(&loaded.config, &script_settings(&loaded.config, &self.dirs));
        self.checks.reconfigure(script_settings(&loaded.config, &self.dirs));
        self.addresses.reconfigure(&loaded.config, script_settings(&loaded.config, &self.dirs));
        self.fence_metadata.retain_devices(&loaded.config.cluster.fencing.devices);
        self.ops.fence_tracker().retain_devices(&loaded.config.cluster.fencing.devices);
        self.ping_task.abort();
        self.ping_task = spawn_pinger(&loaded.config, &self.agent, &self.to_loop);
        self.resolver_task.abort();
        self.resolver_task = spawn_resolver(std::mem::take(&mut loaded.names), self.deploy.clone(), self.host.clone());
        self.network.reconfigure(&loaded.config, &LocalEnvironment::new(&self.dirs.config));

        self.config = loaded.config.clone();
        crate::director::reload_directors(&self.dirs);
        let tasks = tokio::runtime::Handle::current().metrics().num_alive_tasks();
        tracing::debug!(tasks, "asynchronous tasks after the reload");

        let notes = std::mem::take(&mut loaded.file_check.warnings);
        self.deploy.on_loaded(&loaded.config, std::mem::take(&mut loaded.sources));
        self.to_loop.send(LoopMessage::Reconfigured(Box::new(loaded.into_reloaded())));
        // The controller ignores a report about a resource that it does not know yet.
        self.readiness.reconfigure(&self.config, script_settings(&self.config, &self.dirs));
        self.fence_timeouts_task.abort();
        self.fence_timeouts_task = read_fence_timeouts(&self.config, &self.to_loop);
        Reply::Done { text, took_ms: started_at.elapsed().as_millis() as u64, notes }
    }
}

/// Builds the resource agents with the script directories and environment of `config`.
fn build_agents(config: &Config, dirs: &Directories, addresses: &Arc<AddressAgent>, to_loop: &LoopSender) -> Agents {
    let (to_loop, waits) = (to_loop.clone(), to_loop.clone());
    let on_exit = Arc::new(move |resource| to_loop.send_input(Input::ProcessExited { resource }));
    let agents =
        Agents::new(script_settings(config, dirs), addresses.clone()).with_mounts(&config.resources, &config.mounts);
    let agents = agents.with_package_manager(PackageManager::default().with_checks_of(&config.resources));
    let is_native = !LocalEnvironment::new(&dirs.config).has_virtual_mac_script();
    let agents = if is_native { agents.with_virtual_macs(addresses.clone()) } else { agents };
    agents.with_exit_callback(on_exit).with_wait_callback(Box::new(move |id, reason| {
        waits.send_input(Input::StartWaiting { resource: id.clone(), reason })
    }))
}

/// Creates the drivers of the replicated resources. A primary that has exited or hangs is monitored at once.
fn replication_drivers(config: &Config, dirs: &Directories, to_loop: LoopSender) -> ReplicationDrivers {
    let on_report = Box::new(move |id: &hearth_types::ResourceId, report: ReplicationReport| {
        if matches!(report.state, ServerState::Stopped | ServerState::Failed) {
            to_loop.send_input(Input::ProcessExited { resource: id.clone() });
        }
        to_loop.send_input(Input::Replication { resource: id.clone(), report: Box::new(report) });
    });
    ReplicationDrivers::new(config.cluster.local.clone(), dirs.config.join(PASSWORD_FILE), on_report)
}

/// Queries the fence agents for their recommended timeouts in the background, if the configuration uses those.
fn read_fence_timeouts(config: &Config, to_loop: &LoopSender) -> JoinHandle<()> {
    let (fencing, to_loop) = (config.cluster.fencing.clone(), to_loop.clone());
    tokio::spawn(async move {
        if fencing.agent_timeout.is_some() {
            to_loop.send_input(Input::FenceTimeouts(crate::fencing::timeouts::query_advised_timeouts(&fencing).await));
        }
    })
}

fn spawn_pinger(config: &Config, agent: &AddressAgent, to_loop: &LoopSender) -> JoinHandle<()> {
    let (targets, interval) = (config.cluster.ping_targets.clone(), config.cluster.timing.keepalive);
    let (cache, to_loop) = (agent.interface_cache(), to_loop.clone());
    tokio::spawn(async move {
        if let Err(error) = pings::ping_targets(targets, interval, &cache, to_loop).await {
            tracing::error!("cannot ping the ping nodes: {error}");
        }
    })
}

fn notify_systemd(state: &[sd_notify::NotifyState<'_>]) {
    // Without systemd there is nothing to notify.
    let _ = sd_notify::notify(state);
}
