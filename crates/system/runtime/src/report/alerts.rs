//! Runs alert scripts in the background, one at a time for each recipient, and reports their results.
//!
//! A script that hangs delays only the next alert to the same recipient, never a decision, a heartbeat or another
//! script. The queues are bounded, and an alert that does not fit is immediately reported as undelivered.

use crate::messages::LoopSender;
use crate::os::clock;
use crate::secrets;
use hearth_agents::{alert, script::Scripts};
use hearth_config::Config;
use hearth_controller::{Alert, Input};
use hearth_types::AlertId;
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::Path;
use std::time::{Duration, Instant};
use tokio::sync::mpsc::{self, error::TrySendError};
use tokio::task::JoinSet;

/// The maximum number of queued alerts for one recipient. If the script hangs, each alert takes the whole timeout, so
/// further alerts would be outdated when they are delivered.
const MAX_QUEUED_ALERTS: usize = 64;

/// The path of an alert script, and its recipient.
type AlertDestination = (String, Option<String>);

struct AlertJob {
    id: AlertId,
    environment: Vec<(OsString, OsString)>,
    timeout: Duration,
    queued_at: Instant,
}

/// Delivers alerts, with one queue and one task for each destination.
pub(crate) struct AlertDispatcher {
    version: String,
    to_loop: LoopSender,
    /// The environment variables that every script on this node receives.
    base_environment: BTreeMap<String, OsString>,
    queues: BTreeMap<AlertDestination, mpsc::Sender<AlertJob>>,
    workers: JoinSet<()>,
}

impl AlertDispatcher {
    pub(crate) fn new(version: &str, scripts: &Scripts, to_loop: LoopSender) -> AlertDispatcher {
        AlertDispatcher {
            version: version.to_owned(),
            to_loop,
            base_environment: scripts.base_environment(),
            queues: BTreeMap::new(),
            workers: JoinSet::new(),
        }
    }

    /// Applies a reloaded configuration. A destination that was removed still receives the alerts that are already
    /// queued.
    pub(crate) fn reconfigure(&mut self, alerts: &hearth_config::Alerts, scripts: &Scripts) {
        self.base_environment = scripts.base_environment();
        self.queues.retain(|(program, recipient), _| {
            alerts.receivers().any(|configured| configured == (program.as_str(), recipient.as_deref()))
        });
    }

    /// Queues an alert for one destination. The result is always reported as `Input::AlertFinished`. Needs the tokio
    /// runtime.
    pub(crate) fn queue_alert(
        &mut self,
        id: AlertId,
        alert: &Alert,
        config: &Config,
        destination: AlertDestination,
        timeout: Duration,
    ) {
        let environment = self.script_environment(alert, config, destination.1.as_deref());
        let job = AlertJob { id, environment, timeout, queued_at: Instant::now() };

        // Reap the workers of destinations that were removed from ha.cf.
        while self.workers.try_join_next().is_some() {}
        let (workers, to_loop) = (&mut self.workers, &self.to_loop);
        let queue = self.queues.entry(destination).or_insert_with_key(|(program, _)| {
            let (queue, jobs) = mpsc::channel(MAX_QUEUED_ALERTS);
            workers.spawn(deliver_alerts(program.clone(), jobs, to_loop.clone()));
            queue
        });

        let reason = match queue.try_send(job) {
            Ok(()) => return,
            Err(TrySendError::Full(_)) => {
                format!("{MAX_QUEUED_ALERTS} alerts are already waiting for it, so it may be hanging")
            }
            Err(TrySendError::Closed(_)) => "its delivery task has ended".to_owned(),
        };
        self.to_loop.send_input(Input::AlertFinished { id, result: Err(reason), duration: Duration::ZERO });
    }

    /// Waits up to `timeout` for the queued alerts. Scripts that are still running after that are terminated, with a
    /// warning.
    pub(crate) async fn wait_for_delivery(mut self, timeout: Duration) {
        self.queues.clear();
        let all_finished = async { while self.workers.join_next().await.is_some() {} };
        if tokio::time::timeout(timeout, all_finished).await.is_err() {
            tracing::warn!(
                "hearthd is exiting before all alerts were delivered; terminating the alert scripts that are still \
                 running"
            );
        }
    }

    /// Returns the complete environment of an alert script, which inherits no variables from the daemon.
    fn script_environment(&self, alert: &Alert, config: &Config, recipient: Option<&str>) -> Vec<(OsString, OsString)> {
        let mut variables = self.base_environment.clone();
        let wall_us = clock::wall_us(alert.at);
        let extra = [
            ("CRM_alert_version", self.version.clone()),
            ("CRM_alert_recipient", recipient.unwrap_or_default().to_owned()),
            ("CRM_alert_timestamp", clock::local_time(wall_us)),
            ("CRM_alert_timestamp_epoch", (wall_us / 1_000_000).to_string()),
            ("CRM_alert_timestamp_usec", (wall_us % 1_000_000).to_string()),
        ];

        // Mask secrets only in the alert's own variables. The recipient stays unmasked, because it may be the URL of a
        // webhook that the script must call.
        let group = alert.group().map(|group| ("HEARTH_alert_group", config.group_label(group).to_owned()));
        let masked = alert.environment().into_iter().chain(group).map(|(name, value)| (name, secrets::mask(&value)));
        variables.extend(masked.chain(extra).map(|(name, value)| (name.to_owned(), value.into())));
        variables.into_iter().map(|(name, value)| (name.into(), value)).collect()
    }
}

/// Runs `program` for each queued alert in turn, until the queue is closed.
async fn deliver_alerts(program: String, mut jobs: mpsc::Receiver<AlertJob>, to_loop: LoopSender) {
    while let Some(AlertJob { id, environment, timeout, queued_at }) = jobs.recv().await {
        let result = alert::run(Path::new(&program), environment, timeout).await.map_err(|error| format!("{error:#}"));
        to_loop.send_input(Input::AlertFinished { id, result, duration: queued_at.elapsed() });
    }
}
