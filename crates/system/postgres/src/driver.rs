//! The driver process. It reads commands from the daemon, and works on its duty in short steps.

use crate::config_error::find_error;
use crate::instance::{DATA_LOCK, DRIVER_LOCK, Instance};
use crate::primary::{self, Primary};
use crate::replica::{NeedsRebuild, Replica, check_data};
use crate::session::LocalSession;
use crate::settings::Settings;
use anyhow::{Context, anyhow, bail, ensure};
use hearth_types::replication::{
    DriverCommand, DriverMessage, PASSWORD_FILE, ReplicationDuty, ReplicationReport, ServerState,
};
use hearth_types::{NodeName, OpAction, OpId, OpOutcome};
use std::cell::{Cell, RefCell};
use std::io::Write;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep};

/// The pause between two steps.
const STEP_INTERVAL: Duration = Duration::from_millis(200);
/// The pause while a change of the in-sync set is waiting for the next step.
const SHORT_INTERVAL: Duration = Duration::from_millis(20);
/// The pause after a step of a replica has failed.
const FAILURE_INTERVAL: Duration = Duration::from_secs(1);
/// The interval at which the files of a running server are checked for errors.
const CONFIG_CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// The time for which a start waits for the duty of the primary, which needs one more entry after a boot.
const DUTY_TIMEOUT: Duration = Duration::from_secs(10);

/// The state that the reader of the commands shares with the worker.
struct Shared {
    node: NodeName,
    args: Vec<String>,
    /// The reason why the driver is not running as `postgres`. It then touches nothing.
    user_error: Option<String>,
    instance: RefCell<Option<Instance>>,
    /// True from the beginning of a start to the end of the next stop.
    may_be_primary: Cell<bool>,
    is_hung: Cell<bool>,
}

/// Runs the driver for the resource with the arguments `args`, until standard input ends. The server keeps running then.
///
/// # Errors
/// A command cannot be read.
pub fn run_driver(node: &str, args: Vec<String>) -> anyhow::Result<()> {
    let user_error = crate::become_system_user().err().map(|error| format!("{error:#}"));
    let (instance, may_be_primary, is_hung) = Default::default();
    let shared = Shared { node: NodeName::new(node), args, user_error, instance, may_be_primary, is_hung };
    let (duty_tx, duties) = watch::channel(Default::default());
    let (operation_tx, operations) = mpsc::unbounded_channel();
    let worker = Worker {
        shared: &shared,
        duties,
        lock: None,
        settings: None,
        config_check: None,
        last_report: None,
        session: LocalSession::default(),
        primary: None,
        replica: None,
    };
    crate::new_runtime()?
        .block_on(async { tokio::join!(shared.read_commands(duty_tx, operation_tx), worker.run(operations)).0 })
}

fn send(message: &DriverMessage) {
    // If the daemon is gone, the end of standard input follows.
    let _ = serde_json::to_string(message).map(|line| writeln!(std::io::stdout(), "{line}"));
}

fn outcome_of(result: anyhow::Result<OpOutcome>) -> OpOutcome {
    result.unwrap_or_else(|error| OpOutcome::Failed { code: None, message: format!("{error:#}") })
}

impl Shared {
    async fn instance(&self) -> anyhow::Result<Instance> {
        if let Some(error) = &self.user_error {
            bail!("{error}");
        }
        if let Some(instance) = self.instance.borrow().clone() {
            return Ok(instance);
        }
        let instance = Instance::locate(&self.node, &self.args).await?;
        // The path of a data directory that is not mounted yet may still turn out to be a link.
        self.instance.replace(instance.data.exists().then(|| instance.clone()));
        Ok(instance)
    }

    /// Returns the state of the resource, which is running only if the server is a primary.
    async fn probe(&self) -> anyhow::Result<OpOutcome> {
        match self.instance().await {
            Ok(instance) if !instance.is_running_as_primary() => Ok(OpOutcome::NotRunning),
            Ok(_) if self.is_hung.get() => bail!("PostgreSQL does not respond"),
            Ok(_) => Ok(OpOutcome::Ok),
            Err(error) if self.args.get(1).is_some_and(|config| crate::process::is_any_server_using(config)) => {
                Err(error)
            }
            Err(_) => Ok(OpOutcome::NotRunning),
        }
    }

    /// Answers the operations that change nothing at once, so that they never interrupt a rewind, and passes on the others.
    async fn read_commands(
        &self,
        duties: watch::Sender<(ReplicationDuty, String)>,
        operations: mpsc::UnboundedSender<(OpId, OpAction)>,
    ) -> anyhow::Result<()> {
        let mut has_duty = false;
        let mut lines = BufReader::new(tokio::io::stdin()).lines();
        while let Some(line) = lines.next_line().await? {
            let (id, action) = match serde_json::from_str(&line)? {
                DriverCommand::Duty(duty, password) => {
                    let new = (duty, password);
                    // The first duty counts as a change even if it is the default.
                    duties.send_if_modified(|old| {
                        (std::mem::replace(old, new) != *old) | !std::mem::replace(&mut has_duty, true)
                    });
                    continue;
                }
                DriverCommand::Operate(id, action) => (id, action),
            };
            let state = outcome_of(self.probe().await);
            self.may_be_primary.update(|may_be| may_be || action == OpAction::Start || state != OpOutcome::NotRunning);
            match action {
                OpAction::Start | OpAction::Stop | OpAction::Notify if self.may_be_primary.get() => {
                    operations.send((id, action))?
                }
                OpAction::Probe | OpAction::Monitor => send(&DriverMessage::Finished(id, state)),
                _ => send(&DriverMessage::Finished(id, OpOutcome::Ok)),
            }
        }
        Ok(())
    }
}

/// The part of the driver that changes the server.
struct Worker<'a> {
    shared: &'a Shared,
    duties: watch::Receiver<(ReplicationDuty, String)>,
    lock: Option<std::fs::File>,
    settings: Option<Settings>,
    /// The time and the result of the last check of the configuration.
    config_check: Option<(Instant, Option<String>)>,
    last_report: Option<ReplicationReport>,
    session: LocalSession,
    primary: Option<Primary>,
    replica: Option<Replica>,
}

impl Worker<'_> {
    /// Runs steps and operations until the daemon is gone. An operation interrupts whatever is in progress.
    async fn run(mut self, mut operations: mpsc::UnboundedReceiver<(OpId, OpAction)>) {
        let mut operation = None;
        loop {
            let is_last = operations.is_closed();
            let work = async {
                match operation.take() {
                    Some((id, action)) => send(&DriverMessage::Finished(id, outcome_of(self.operate(action).await))),
                    None => self.step_and_pause().await,
                }
            };
            // A step is finished even without a daemon, because an interrupted rewind would cost the data.
            operation = tokio::select! {
                Some(next) = operations.recv() => Some(next),
                () = work => None,
            };
            if is_last && operation.is_none() {
                return;
            }
        }
    }

    async fn operate(&mut self, action: OpAction) -> anyhow::Result<OpOutcome> {
        let is_responsive = !self.session.is_silent();
        if action == OpAction::Notify {
            primary::prepare_stop(&self.shared.instance().await?, is_responsive).await;
            return Ok(OpOutcome::Ok);
        }
        (self.session, self.primary, self.replica) = Default::default();
        if action == OpAction::Stop {
            match self.shared.instance().await {
                Ok(instance) => primary::stop(&instance, is_responsive).await?,
                Err(_) => drop(self.shared.probe().await?),
            }
            self.settings = None;
            self.shared.may_be_primary.set(false);
            self.shared.is_hung.set(false);
            return Ok(OpOutcome::Ok);
        }

        let instance = self.shared.instance().await?;
        let deadline = Instant::now() + DUTY_TIMEOUT;
        let duty = loop {
            let duty = self.duties.borrow().0.clone();
            match duty {
                ReplicationDuty::Lead(duty) => break duty,
                _ if Instant::now() >= deadline => bail!("this node is not known to have every acknowledged write"),
                // After a boot, the duty follows from the report of the stamp.
                ReplicationDuty::Hold if self.duties.has_changed().is_ok() => self.step_and_pause().await,
                _ => sleep(SHORT_INTERVAL).await,
            }
        };
        self.take_over(&instance).await?;
        let settings = cached_settings(&mut self.settings, &instance).await?;
        primary::start(&instance, settings, &duty).await.map(|()| OpOutcome::Ok)
    }

    /// Waits until no other driver controls the server. That of a previous daemon, or of a renamed resource, is about to exit.
    async fn take_over(&mut self, instance: &Instance) -> anyhow::Result<()> {
        let deadline = Instant::now() + DUTY_TIMEOUT;
        while self.lock.is_none() {
            self.lock = instance.try_lock(DRIVER_LOCK)?;
            if self.lock.is_none() {
                ensure!(Instant::now() < deadline, "another driver is still working on {}", instance.data.display());
                sleep(SHORT_INTERVAL).await;
            }
        }
        Ok(())
    }

    async fn step_and_pause(&mut self) {
        let mut report = ReplicationReport::default();
        self.last_report.take_if(|_| self.duties.has_changed().unwrap_or_default());
        if let Err(error) = self.step(&mut report).await {
            if error.is::<NeedsRebuild>() {
                report.state = ServerState::NeedsRebuild;
            } else if report.state != ServerState::Primary || self.session.is_hung() {
                report.state = ServerState::Failed;
            }
            report.problem = Some(format!("{error:#}"));
        }
        self.shared.is_hung.set(self.session.is_hung());
        report.problem = report.problem.or(self.check_configuration(report.state).await);

        let pause = match report.state {
            ServerState::Failed | ServerState::NeedsRebuild => FAILURE_INTERVAL,
            _ if self.primary.as_ref().is_some_and(Primary::is_confirming) => SHORT_INTERVAL,
            _ => STEP_INTERVAL,
        };
        if self.last_report.as_ref() != Some(&report) {
            send(&DriverMessage::Report(self.last_report.insert(report).clone()));
        }
        tokio::select! {
            // The daemon ignores reports until it has sent the first duty, so each duty is answered with one.
            Ok(()) = self.duties.changed() => self.last_report = None,
            () = sleep(pause), if self.duties.has_changed().is_ok() => {}
            else => {}
        }
    }

    /// Returns the error in the files of a running server. The result is kept for a while.
    async fn check_configuration(&mut self, state: ServerState) -> Option<String> {
        let is_working = matches!(state, ServerState::Primary | ServerState::Streaming) && !self.session.is_silent();
        self.config_check.take_if(|(at, _)| !is_working || at.elapsed() >= CONFIG_CHECK_INTERVAL);
        if is_working && self.config_check.is_none() {
            let error = find_error(&self.shared.instance().await.ok()?, &mut self.session).await.ok().flatten();
            self.config_check = Some((Instant::now(), error.map(|error| error.to_string())));
        }
        self.config_check.clone()?.1
    }

    async fn step(&mut self, report: &mut ReplicationReport) -> anyhow::Result<()> {
        let instance = self.shared.instance().await;
        let is_acting = self.duties.borrow().0 != ReplicationDuty::Hold;
        if let Some(instance) = instance.as_ref().ok().filter(|_| is_acting) {
            self.take_over(instance).await?;
        }
        let (duty, password) = self.duties.borrow_and_update().clone();
        let (instance, duty) = (instance?, if self.lock.is_some() { duty } else { ReplicationDuty::Hold });
        let is_primary = instance.is_running_as_primary();
        report.stamp = instance.stamp();
        report.state = match instance.postmaster() {
            Some(_) if is_primary => ServerState::Primary,
            Some(_) => ServerState::Connecting,
            None => ServerState::Stopped,
        };
        self.primary.take_if(|_| !is_primary || !matches!(duty, ReplicationDuty::Lead(_)));
        self.replica.take_if(|replica| !matches!(&duty, ReplicationDuty::Follow(duty) if replica.is_for(duty)));

        match &duty {
            ReplicationDuty::Lead(duty) if is_primary => {
                let server = (&instance, cached_settings(&mut self.settings, &instance).await?, &mut self.session);
                self.primary.get_or_insert_default().lead(server, (duty, &password), report).await
            }
            ReplicationDuty::Follow(duty) => {
                let Some(_lock) = instance.try_lock(DATA_LOCK)? else {
                    (report.state, self.settings, self.replica) = (ServerState::Copying, None, None);
                    return Ok(());
                };
                if let Err(refusal) = check_data(&instance, duty) {
                    // Data without a stamp is not Hearth's, and neither is its server.
                    if report.stamp.is_some() && report.state != ServerState::Stopped {
                        instance.shut_down().await?;
                    }
                    return Err(anyhow!(refusal));
                }
                ensure!(!password.is_empty(), "the file {PASSWORD_FILE} is missing or empty");
                let server = (&instance, cached_settings(&mut self.settings, &instance).await?, &mut self.session);
                report.state =
                    self.replica.get_or_insert_with(|| Replica::new(duty)).follow(server, (duty, &password)).await?;
                Ok(())
            }
            ReplicationDuty::Stop if report.state == ServerState::Connecting => {
                (report.state, self.settings) = (ServerState::Stopped, None);
                instance.shut_down().await.context("cannot stop the replica")
            }
            ReplicationDuty::Release if report.stamp.is_some() && !is_primary => {
                instance.shut_down().await?;
                primary::release(&instance).await
            }
            _ => Ok(()),
        }
    }
}

/// Returns the operator's settings, which are read once for each run of the server. A later error in the files then cannot prevent a failover.
async fn cached_settings<'a>(cache: &'a mut Option<Settings>, instance: &Instance) -> anyhow::Result<&'a Settings> {
    match cache {
        Some(settings) => Ok(settings),
        None => Ok(cache.insert(Settings::read(instance).await?)),
    }
}
