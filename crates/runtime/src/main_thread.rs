//! The main thread: does what the core loop leaves to it, reads changed files, and answers people.

use crate::addresses::{Addresses, LeaseEnd, ListInbox};
use crate::alerts::Alerts;
use crate::control::{self, Askers, MainRequest};
use crate::deploy::{Deploy, config_files};
use crate::fences;
use crate::files::System;
use crate::history::History;
use crate::hooks::Hooks;
use crate::later::{self, Answers};
use crate::log::{EventLog, Log};
use crate::messages::{News, Post, ToMain};
use crate::network::Network;
use crate::node_checks::NodeChecks;
use crate::ops::Ops;
use crate::orders::Orders;
use crate::pings;
use crate::reload::{Answer, Edit, Files, Fresh, Job, Outcome, Reading, Running, changes, has_read, try_realtime};
use crate::setup::{DaemonError, Folders, scripts};
use crate::slots::{Claims, Pill, Slots};
use hearth_agents::process::Reaper;
use hearth_agents::runner::Agents;
use hearth_agents::script::SuspendInhibitor;
use hearth_config::{Config, FenceKind};
use hearth_control::Reply;
use hearth_controller::{Input, Output};
use hearth_net::AddressAgent;
use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::JoinHandle;

/// How long scripts of alerts may still take when everything else has ended.
const LAST_WORDS: Duration = Duration::from_secs(2);
/// A smaller change of the wall clock is not reported.
const CLOCK_STEP_MS: u64 = 500;

/// The main thread's share.
pub(crate) struct Main {
    addresses: Addresses,
    alerts: Alerts,
    hooks: Hooks,
    checks: NodeChecks,
    config: Config,
    log: Log,
    agent: Arc<AddressAgent>,
    folders: Folders,
    node: Option<String>,
    post: Post,
    network: Network,
    ops: Ops,
    slots: Slots,
    manuals: fences::Manuals,
    claims: Claims,
    suspend: SuspendInhibitor,
    askers: Askers,
    answers: Answers,
    events: EventLog,
    history: History,
    /// The newest [`Input::WallClock`] that was sent.
    boot_wall_ms: u64,
    /// Reads the timeouts that fence agents ask for.
    fence_timeouts: JoinHandle<()>,
    requests: tokio::sync::mpsc::Receiver<MainRequest>,
    deploy: Deploy,
    pings: JoinHandle<()>,
    /// Changes of the files, one after the other, each to be made or only to be tried.
    edits: VecDeque<(u64, Edit, bool)>,
}

impl Main {
    pub(crate) fn start(
        config: Config,
        (log, history): (Log, History),
        folders: Folders,
        (node, version, commit): (Option<String>, &str, Option<&'static str>),
        post: Post,
        agent: Arc<AddressAgent>,
        (client_lists, lease_end): (ListInbox, LeaseEnd),
    ) -> io::Result<Main> {
        let realtime = config.cluster.realtime.then_some(config.cluster.rtprio);
        let mut network = Network::start(post.clone(), agent.clone(), realtime)?;
        network.look_for_scripts(&config, System::new(&folders.config));
        let ops = Ops::new(agents(&config, &folders, &agent, &post), post.clone())?;
        let askers = Askers::new(commit);
        let listener = control::listen(&folders.run.join("control"))?;
        let (main, requests) = tokio::sync::mpsc::channel(1);
        // The files were parsed a moment ago. If they have gone since, `hearth apply` shows all of their text as new.
        let running = crate::setup::sources(&folders, node.as_deref()).unwrap_or_default();
        let deploy = Deploy::new(&config, running, &folders, post.clone(), main.clone());
        tokio::spawn(askers.clone().watch_availability(post.clone(), folders.state.clone(), folders.run.clone()));
        tokio::spawn(control::serve(listener, askers.clone(), post.clone(), main));
        tokio::spawn(async {
            if let Err(error) = Reaper::prompt().run().await {
                tracing::warn!("cannot reap orphaned script processes: {error}");
            }
        });
        let pings = ping(&config, &post);
        let slots = Slots::new(post.clone(), config.cluster.local.clone());
        let claims = Claims::new(post.clone(), config.cluster.local.clone());
        let alerts = Alerts::new(version, &scripts(&config, &folders), post.clone());
        let fence_timeouts = read_fence_timeouts(&config, &post);
        Ok(Main {
            addresses: Addresses::start(scripts(&config, &folders), post.clone(), &client_lists, lease_end)?,
            alerts,
            hooks: Hooks::start(&folders, &config, &scripts(&config, &folders), post.clone()),
            checks: NodeChecks::new(scripts(&config, &folders), post.clone()),
            config,
            log,
            agent,
            folders,
            node,
            post,
            network,
            ops,
            slots,
            manuals: fences::Manuals::default(),
            claims,
            suspend: SuspendInhibitor::default(),
            answers: Answers::start(askers.clone()),
            askers,
            events: EventLog::new(),
            history,
            boot_wall_ms: 0,
            fence_timeouts,
            requests,
            deploy,
            pings,
            edits: VecDeque::new(),
        })
    }

    pub(crate) async fn serve(
        mut self,
        mut ordered: Orders,
        mut finished: tokio::sync::oneshot::Receiver<io::Result<()>>,
    ) -> io::Result<String> {
        let mut hangup = signal(SignalKind::hangup())?;
        let mut terminate = signal(SignalKind::terminate())?;
        let mut interrupt = signal(SignalKind::interrupt())?;
        // A supervisor hands its blocked signals down; nothing is lost that came before the handlers above. Threads of
        // before this line keep them blocked, and scripts of after it have none blocked.
        nix::sys::signal::SigSet::all().thread_unblock()?;
        tell_systemd(&[sd_notify::NotifyState::Ready]);
        let mut alive =
            tokio::time::interval(sd_notify::watchdog_enabled().map_or(Duration::from_secs(3600), |span| span / 3));
        let (mut reason, mut reading) = (None, None);
        loop {
            self.follow_wall_clock();
            if reading.is_none()
                && let Some((id, edit, commit)) = self.edits.pop_front()
            {
                let job = Job { edit: Some(edit), commit, force: false };
                reading = Some(self.read(job.title(), Answer::List { id, commit }, job));
            }
            tokio::select! {
                biased;
                orders = ordered.next() => match orders {
                    Some(orders) => for order in orders {
                        match order {
                            ToMain::Output(output) => reason = self.obey(*output).or(reason),
                            ToMain::GivesUp(ips) => self.agent.give_up_soon(&ips),
                            ToMain::Duties(duties) => self.addresses.on_duties(&self.config, *duties),
                            ToMain::HoldsResources(holds) => self.suspend.set_inhibited(holds),
                            ToMain::StateChanged => self.askers.happened(),
                            ToMain::LastWords(what, done) => {
                                tracing::error!("resetting this machine now: {what} has not stopped");
                                self.history.sync(done);
                            }
                        }
                    },
                    None => {
                        // The core loop is gone, and everything that it ordered is done.
                        let ended = (&mut finished).await.map_err(|_| io::Error::other("it panicked"))?;
                        self.pings.abort();
                        self.checks.run(Default::default());
                        self.hooks.finish().await;
                        self.askers.finish().await;
                        self.alerts.finish(LAST_WORDS).await;
                        self.agent.pass_on_the_last().await;
                        self.history.finish();
                        return ended.map(|()| reason.unwrap_or_else(|| "stopped".into()));
                    }
                },
                Some(request) = self.requests.recv(), if reading.is_none() => reading = self.handle(request),
                _ = hangup.recv(), if reading.is_none() => {
                    reading = Some(self.read("SIGHUP".into(), Answer::Nobody, Job::plain(false)));
                }
                files = has_read(&mut reading) => if let Some(reading) = reading.take() {
                    self.reload(reading, files);
                },
                _ = terminate.recv() => self.post.input(Input::Shutdown { by: "SIGTERM".into() }),
                _ = interrupt.recv() => self.post.input(Input::Shutdown { by: "SIGINT".into() }),
                _ = alive.tick() => tell_systemd(&[sd_notify::NotifyState::Watchdog]),
                () = self.events.left_out() => self.events.renew(),
                () = self.network.next() => {}
            }
        }
    }

    /// Reports the wall clock to the controller at the start, and whenever it has been set.
    fn follow_wall_clock(&mut self) {
        let boot_ms = crate::clock::wall_ms(hearth_types::Timestamp::ZERO);
        if boot_ms.abs_diff(self.boot_wall_ms) > CLOCK_STEP_MS {
            self.boot_wall_ms = boot_ms;
            self.post.input(Input::WallClock { boot_ms });
        }
    }

    /// Does what the core loop leaves to this one; the reason if it is the last.
    fn obey(&mut self, output: Output) -> Option<String> {
        match output {
            Output::StartOp(request) => {
                self.addresses.on_operation(&request);
                self.ops.start(request);
            }
            Output::CancelOp(id) => self.ops.cancel(id),
            Output::Fence { id, device, node: target, task, timeout, heard_at } if device.kind == FenceKind::Disk => {
                self.slots.pill(Pill { id, target, task, timeout, heard_at });
            }
            Output::Slot { order } => self.slots.state(order),
            Output::Tiebreaker { order } => self.claims.order(order),
            Output::Fence { id, device, node, task, timeout, heard_at } => {
                let order = fences::Order { id, node, task, timeout, heard_at };
                let known = (&self.manuals, self.ops.joining());
                fences::start(&self.config.cluster, &device, order, known, self.post.clone());
            }
            Output::Alert { id, alert, program, recipient, timeout } => {
                self.alerts.tell(id, &alert, (program, recipient), timeout);
            }
            Output::ChangeList { id, change, commit } => self.edits.push_back((id, Edit::List(change), commit)),
            Output::WriteResources { id, text } => self.edits.push_back((id, Edit::Resources(text), true)),
            Output::InstallVersion { version, base } => self.deploy.install(version, base),
            Output::RunChecks { checks } => self.checks.run(checks),
            Output::Notify(change) => self.hooks.notify(*change),
            Output::MembersStopped(members) => self.hooks.on_members_stopped(members),
            Output::FromPeer { node, payload } => self.deploy.receive(node, &payload),
            Output::AdoptAddresses { resources } => self.network.adopt(&resources, &self.config.cluster.media),
            Output::Guard { resources } => self.network.guard(&resources),
            Output::AskWire { resources } => {
                self.network.ask(resources, self.config.cluster.timing.question_period());
            }
            Output::ProbePeer { nodes } => self.network.probe(nodes),
            Output::Announce { resources, burst } => self.network.announce(&resources, burst),
            Output::Reply { token, reply, more } => self.askers.answer(token, reply, more),
            Output::ReplyLater { token, reply, more } => self.answers.give((token, reply, more)),
            Output::Plan { number, wished } => later::plan(number, wished, self.post.clone()),
            Output::Event(event) => {
                if event.is_shutdown_of(&self.config.cluster.local) {
                    tell_systemd(&[sd_notify::NotifyState::Stopping]);
                    crate::stop_marker::set(&self.folders.run);
                }
                self.events.write(&event);
                self.history.append(&event);
                if let Some(begins) = event.is_pause_of(&self.config.cluster.local) {
                    self.askers.paused(begins);
                }
                self.askers.happened();
            }
            Output::Halt { reason } => return Some(reason),
            Output::Send { .. }
            | Output::GateTick { .. }
            | Output::GateShut { .. }
            | Output::RenewLifetime { .. }
            | Output::Persist { .. }
            | Output::Volatile { .. }
            | Output::VolatileLease { .. }
            | Output::PetWatchdog { .. }
            | Output::ResetSelf { .. }
            | Output::CloseWatchdog => unreachable!("the core loop carries out this output itself"),
        }
        None
    }

    /// Begins a request. Returns the reload that it has started, if any.
    fn handle(&self, request: MainRequest) -> Option<Reading> {
        match request {
            MainRequest::Reload { by, force, answer } => Some(self.read(by, Answer::Client(answer), Job::plain(force))),
            MainRequest::Load { job, answer } => {
                Some(self.read(job.title(), Answer::Deploy { answer, commit: job.commit }, job))
            }
            MainRequest::Files { node, operation, answer } => {
                let deploy = self.deploy.clone();
                tokio::spawn(async move {
                    let result = Box::new(deploy.run(&hearth_types::NodeName::new(&node), *operation).await);
                    // The client may have hung up.
                    drop(answer.send(Reply::Files { result }));
                });
                None
            }
        }
    }

    /// Begins to read all three files again. Names in them may be asked for over a network: others are answered meanwhile.
    fn read(&self, by: String, answer: Answer, job: Job) -> Reading {
        let (folders, node, config) = (self.folders.clone(), self.node.clone(), self.config.clone());
        let running = Running { folders, node, config, sources: self.deploy.running() };
        Reading { task: tokio::spawn(Fresh::read(running, self.post.clone(), job)), by, answer, began: Instant::now() }
    }

    fn reload(&mut self, reading: Reading, files: Files) {
        let digest = files.as_ref().map(|fresh| hearth_config::digest(&fresh.config).0).map_err(ToString::to_string);
        let outcome = files.as_ref().map(|fresh| Outcome { check: fresh.check.clone() }).map_err(ToString::to_string);
        let waits_for_restart = outcome.as_ref().is_ok_and(|outcome| !outcome.check.needs_restart.is_empty());
        let answer = match reading.answer {
            Answer::List { id, commit: false } => return self.post.input(Input::ListChanged { id, result: digest }),
            Answer::Deploy { answer, commit } if !commit || waits_for_restart => return drop(answer.send(outcome)),
            answer => answer,
        };
        let is_edited =
            files.as_ref().is_ok_and(|it| config_files(&it.sources) != config_files(&self.deploy.running()));
        if is_edited && matches!(answer, Answer::Client(_) | Answer::Nobody) {
            self.deploy.on_manual_change();
        }
        let reply = self.take_over(&reading.by, reading.began, files);
        match &reply {
            Reply::Refused { reason, .. } => tracing::error!("the configuration was not reloaded:\n{reason}"),
            Reply::Done { text, .. } => text.lines().for_each(|line| tracing::info!("{}", line.trim_start())),
            _ => {}
        }
        match answer {
            Answer::Deploy { answer, .. } => drop(answer.send(match reply {
                Reply::Refused { reason, .. } => Err(reason),
                _ => outcome,
            })),
            // A client that hung up meanwhile does not hear it.
            Answer::Client(answer) => drop(answer.send(reply)),
            Answer::List { id, .. } => {
                let result = match reply {
                    Reply::Refused { reason, .. } => Err(reason),
                    _ => digest,
                };
                self.post.input(Input::ListChanged { id, result });
            }
            Answer::Nobody => {}
        }
    }

    /// Uses the files; a bad one is refused whole.
    fn take_over(&mut self, by: &str, began: Instant, files: Files) -> Reply {
        let way = "nothing was changed; fix the files and reload again";
        let refused = |reason: String| Reply::Refused { reason, help: Some(way.into()), quorum: false };
        let mut fresh = match files {
            Ok(good) => good,
            Err(DaemonError::Complaints(text)) => {
                let reason = format!("the files have errors, so nothing was changed\n\n{text}");
                let help = Some(format!("{way}: `hearth check` shows every error with its location"));
                return Reply::Refused { reason, help, quorum: false };
            }
            Err(error) => return refused(error.to_string()),
        };
        let (old, new) = (&self.config.cluster, &fresh.config.cluster);
        // The last of what can fail; from here on everything takes effect.
        if let Err(reason) = try_realtime(old, new) {
            return refused(reason);
        }
        crate::urgent::here(new.realtime.then_some(new.rtprio));
        let text = format!("reloaded by {by}:\n  {}", changes(&self.config, &fresh.config, &fresh.review).join("\n  "));
        self.log.switch(std::mem::take(&mut fresh.log));
        self.ops.use_agents(agents(&fresh.config, &self.folders, &self.agent, &self.post));
        self.alerts.reconfigure(&fresh.config.cluster.alerts, &scripts(&fresh.config, &self.folders));
        self.hooks.reconfigure(&fresh.config, &scripts(&fresh.config, &self.folders));
        self.checks.reconfigure(scripts(&fresh.config, &self.folders));
        self.addresses.reconfigure(&fresh.config, scripts(&fresh.config, &self.folders));
        self.manuals.retain(&fresh.config.cluster.fencing.devices);
        self.ops.joining().retain(&fresh.config.cluster.fencing.devices);
        self.pings.abort();
        self.pings = ping(&fresh.config, &self.post);
        self.network.look_for_scripts(&fresh.config, System::new(&self.folders.config));
        self.config = fresh.config.clone();
        crate::director::reload(&self.folders);
        let tasks = tokio::runtime::Handle::current().metrics().num_alive_tasks();
        tracing::debug!(tasks, "asynchronous tasks after the reload");
        let notes = std::mem::take(&mut fresh.check.warnings);
        self.deploy.on_loaded(&fresh.config, std::mem::take(&mut fresh.sources));
        self.post.send(News::Reconfigured(Box::new(fresh.reloaded())));
        crate::storage::follow_wire_version(&self.config.cluster);
        self.fence_timeouts.abort();
        self.fence_timeouts = read_fence_timeouts(&self.config, &self.post);
        Reply::Done { text, took_ms: began.elapsed().as_millis() as u64, notes }
    }
}

/// The agents as the files want them: where scripts lie and what they are told. With who knows about all addresses at once.
fn agents(
    config: &Config,
    folders: &Folders,
    addresses: &Arc<AddressAgent>,
    post: &Post,
) -> (Agents, Arc<AddressAgent>) {
    let post = post.clone();
    let told = Arc::new(move |resource| post.input(Input::ProcessEnded { resource }));
    let agents =
        Agents::new(scripts(config, folders), addresses.clone()).with_mounts(&config.resources, &config.mounts);
    let is_native = !System::new(&folders.config).has_virtual_mac_script();
    let agents = if is_native { agents.with_virtual_macs(addresses.clone()) } else { agents };
    (agents.telling(told), addresses.clone())
}

/// Asks the fence agents for their timeouts in the background, where those count.
fn read_fence_timeouts(config: &Config, post: &Post) -> JoinHandle<()> {
    let (fencing, post) = (config.cluster.fencing.clone(), post.clone());
    tokio::spawn(async move {
        if fencing.agent_timeout.is_some() {
            post.input(Input::FenceTimeouts(crate::fence_timeouts::query(&fencing).await));
        }
    })
}

fn ping(config: &Config, post: &Post) -> JoinHandle<()> {
    let (targets, every) = (config.cluster.ping_targets.clone(), config.cluster.timing.keepalive);
    let post = post.clone();
    tokio::spawn(async move {
        if let Err(error) = pings::run(targets, every, post).await {
            tracing::error!("cannot ping the ping nodes: {error}");
        }
    })
}

fn tell_systemd(state: &[sd_notify::NotifyState<'_>]) {
    // Without systemd there is nobody to tell.
    let _ = sd_notify::notify(state);
}
