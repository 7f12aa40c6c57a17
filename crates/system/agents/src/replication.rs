//! Runs one driver process for each replicated resource, and exchanges JSON lines with it.

use crate::process::spawn_registered;
use hearth_types::replication::{
    DriverCommand, DriverMessage, PASSWORD_FILE, ReplicationDuty, ReplicationReport, ServerState, parse_password,
};
use hearth_types::{NodeName, OpAction, OpId, OpOutcome, ResourceId, ResourceSpec};
use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::process::Command;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;

/// The pause before a driver that has exited is started again.
const RESTART_DELAY: Duration = Duration::from_millis(500);
/// The interval at which the password is read again.
const PASSWORD_INTERVAL: Duration = Duration::from_secs(5);
/// The time that the replicas have to stop when the daemon does.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(30);

/// Receives each report of a driver.
pub type ReportCallback = Box<dyn Fn(&ResourceId, ReplicationReport) + Send + Sync>;

/// Tests the password and the directories of a replicated resource.
pub(crate) fn test_files(ha_dir: &Path, spec: &ResourceSpec) -> Result<(), String> {
    let path = ha_dir.join(PASSWORD_FILE);
    if parse_password(&std::fs::read_to_string(&path).unwrap_or_default()).is_empty() {
        return Err(format!("{} is missing or empty", path.display()));
    }
    if path.metadata().is_ok_and(|file| file.mode() & 0o007 != 0) {
        return Err(format!("every user has access to {}; run chmod 600", path.display()));
    }
    let mut required = spec.args.iter().skip(1).zip(["postgresql.conf", "postgres"]);
    let missing = required.find(|(directory, file)| !Path::new(directory).join(file).exists());
    missing.map_or(Ok(()), |(directory, file)| Err(format!("there is no {file} in {directory}")))
}

enum DriverRequest {
    Duty(ReplicationDuty),
    Operate(OpId, OpAction, oneshot::Sender<OpOutcome>),
    /// Replaces a driver that has not finished an operation in time.
    Restart,
}

struct DriverSettings {
    node: NodeName,
    password_file: PathBuf,
    on_report: ReportCallback,
}

/// The driver processes of this node. Each is started when it is first needed.
pub struct ReplicationDrivers {
    settings: Arc<DriverSettings>,
    drivers: Mutex<BTreeMap<ResourceId, DriverHandle>>,
    /// The resources whose last duty was [`ReplicationDuty::Release`]. A late probe must not start their driver again.
    released: Mutex<BTreeSet<ResourceId>>,
}

struct DriverHandle {
    requests: mpsc::UnboundedSender<DriverRequest>,
    task: JoinHandle<()>,
}

impl ReplicationDrivers {
    /// Creates the list, without starting anything.
    pub fn new(node: NodeName, password_file: PathBuf, on_report: ReportCallback) -> ReplicationDrivers {
        ReplicationDrivers {
            settings: Arc::new(DriverSettings { node, password_file, on_report }),
            drivers: Mutex::default(),
            released: Mutex::default(),
        }
    }

    fn send(&self, spec: &ResourceSpec, request: DriverRequest) {
        let mut drivers = self.drivers.lock().unwrap_or_else(PoisonError::into_inner);
        let driver = drivers.entry(spec.id.clone()).or_insert_with(|| {
            let (requests, receiver) = mpsc::unbounded_channel();
            let link = DriverLink {
                settings: self.settings.clone(),
                spec: spec.clone(),
                requests: receiver,
                duty: None,
                pending: BTreeMap::new(),
            };
            DriverHandle { requests, task: tokio::spawn(link.supervise()) }
        });
        // The task ends only with this sender.
        let _ = driver.requests.send(request);
    }

    /// Replaces the duty of a resource's server. Needs the tokio runtime.
    pub fn set_duty(&self, spec: &ResourceSpec, duty: ReplicationDuty) {
        let is_last = duty == ReplicationDuty::Release;
        self.send(spec, DriverRequest::Duty(duty));
        let mut released = self.released.lock().unwrap_or_else(PoisonError::into_inner);
        released.remove(&spec.id);
        if is_last {
            released.insert(spec.id.clone());
            self.drivers.lock().unwrap_or_else(PoisonError::into_inner).remove(&spec.id);
        }
    }

    /// Runs an operation. The caller sets its time limit.
    pub(crate) async fn run(&self, spec: &ResourceSpec, id: OpId, action: OpAction) -> OpOutcome {
        if action == OpAction::Probe && self.released.lock().unwrap_or_else(PoisonError::into_inner).contains(&spec.id)
        {
            return OpOutcome::NotRunning;
        }
        let (sender, outcome) = oneshot::channel();
        self.send(spec, DriverRequest::Operate(id, action, sender));
        outcome.await.unwrap_or(OpOutcome::Cancelled)
    }

    pub(crate) fn restart(&self, spec: &ResourceSpec) {
        self.send(spec, DriverRequest::Restart);
    }

    /// Ends the drivers. Each stops its replica first, unless that is in maintenance.
    pub async fn shut_down(&self) {
        let drivers = std::mem::take(&mut *self.drivers.lock().unwrap_or_else(PoisonError::into_inner));
        for DriverHandle { requests, task } in drivers.into_values() {
            drop(requests);
            let _ = tokio::time::timeout(SHUTDOWN_TIMEOUT, task).await;
        }
    }
}

/// The daemon's end of one driver. It outlasts the process, and repeats the duty and the open operations to the next one.
struct DriverLink {
    settings: Arc<DriverSettings>,
    spec: ResourceSpec,
    requests: mpsc::UnboundedReceiver<DriverRequest>,
    duty: Option<ReplicationDuty>,
    pending: BTreeMap<OpId, (OpAction, oneshot::Sender<OpOutcome>)>,
}

impl DriverLink {
    async fn supervise(mut self) {
        while let Err(error) = self.serve().await {
            let problem = Some(format!("its driver has failed: {error}"));
            // The last report must not lead to a change of the in-sync set any more.
            (self.settings.on_report)(
                &self.spec.id,
                ReplicationReport { state: ServerState::Unknown, problem, ..Default::default() },
            );
            tokio::time::sleep(RESTART_DELAY).await;
        }
    }

    async fn duty_command(&self) -> Option<DriverCommand> {
        let password = tokio::fs::read_to_string(&self.settings.password_file).await.unwrap_or_default();
        Some(DriverCommand::Duty(self.duty.clone()?, parse_password(&password).to_owned()))
    }

    /// Runs one process. Returns `Ok` once the daemon has ended it.
    async fn serve(&mut self) -> anyhow::Result<()> {
        // This link also names the running program after an upgrade has replaced its file, so both ends speak one protocol.
        let mut command = Command::new("/proc/self/exe");
        command.arg0("hearthd").args(["--node", self.settings.node.as_str(), "--replica-driver"]).args(&self.spec.args);
        let (mut child, _registration) =
            spawn_registered(command.env_clear().stdin(Stdio::piped()).stdout(Stdio::piped()))?;
        let (Some(mut input), Some(output)) = (child.stdin.take(), child.stdout.take()) else {
            anyhow::bail!("it has no pipes")
        };
        let mut lines = BufReader::new(output).lines();

        self.pending.retain(|_, (_, waiter)| !waiter.is_closed());
        let mut commands = Vec::from_iter(self.duty_command().await);
        commands.extend(self.pending.iter().map(|(id, (action, _))| DriverCommand::Operate(*id, *action)));
        let mut password_checks = tokio::time::interval(PASSWORD_INTERVAL);
        loop {
            for command in commands.drain(..) {
                input.write_all(format!("{}\n", serde_json::to_string(&command)?).as_bytes()).await?;
            }
            tokio::select! {
                line = lines.next_line() => match serde_json::from_str(&line?.ok_or_else(|| anyhow::anyhow!("it has exited"))?)? {
                    DriverMessage::Report(report) => (self.settings.on_report)(&self.spec.id, report),
                    DriverMessage::Finished(id, outcome) => drop(self.pending.remove(&id).map(|(_, waiter)| waiter.send(outcome))),
                },
                _ = password_checks.tick() => commands.extend(self.duty_command().await),
                request = self.requests.recv() => match request {
                    Some(DriverRequest::Duty(duty)) => {
                        self.duty = Some(duty);
                        commands.extend(self.duty_command().await);
                    }
                    Some(DriverRequest::Operate(id, action, waiter)) => {
                        self.pending.retain(|_, (_, waiter)| !waiter.is_closed());
                        self.pending.insert(id, (action, waiter));
                        commands.push(DriverCommand::Operate(id, action));
                    }
                    Some(DriverRequest::Restart) => {
                        child.start_kill()?;
                        anyhow::bail!("an operation has timed out");
                    }
                    None => {
                        if let Some(ReplicationDuty::Follow(_)) = self.duty {
                            let stop = serde_json::to_string(&DriverCommand::Duty(ReplicationDuty::Stop, String::new()))?;
                            input.write_all(format!("{stop}\n").as_bytes()).await?;
                        }
                        drop(input);
                        child.wait().await?;
                        return Ok(());
                    }
                },
            }
        }
    }
}
