//! Determines whether a script's service is running, from its status, its processes, its unit and its record.

use super::record::{ServiceRecord, StatusQuality, record_path};
use super::state::{self, UnitState};
use super::status::{self, StatusResponse, StatusVerdict};
use super::{ActionSupport, CallingConvention, NOT_INSTALLED, ScriptOperation, ocf};
use crate::cancel::Cancel;
use crate::process::ProcessResult;
use crate::process::procfs::{self, format_list};
use hearth_types::{OpAction, OpOutcome};
use std::io;
use std::time::{Duration, Instant};

/// The OCF exit code for parameters that are invalid on this node.
const INVALID_PARAMETERS: i32 = 2;
/// The maximum number of status calls in one monitor, if systemd changes the unit while the script is running.
const STATUS_ATTEMPTS: u32 = 3;

impl ScriptOperation<'_> {
    /// Updates the record after an operation that has shown whether the service is running.
    pub(super) async fn record_outcome(&self, outcome: &OpOutcome) -> io::Result<()> {
        let (scripts, id) = (self.scripts, &self.request.resource.id);
        match (self.request.action, outcome) {
            // The response of another script with the same name proves nothing.
            (OpAction::Probe, OpOutcome::NotRunning)
                if self.record.script.iter().all(|path| *path == self.script.path) =>
            {
                self.record.store_stopped(scripts, id);
            }
            (OpAction::Start | OpAction::MigrateFrom | OpAction::Probe, OpOutcome::Ok) => {
                // A start may have changed the record.
                let record = ServiceRecord::load(scripts, id)?;
                let is_inferred = self.request.action == OpAction::Probe && !self.record.is_status_usable();
                if record.is_status_usable() && !is_inferred {
                    let is_site_script = self.script.convention == CallingConvention::Heartbeat;
                    let script = is_site_script.then(|| self.script.path.clone());
                    let has_processes = self.has_own_processes().await.unwrap_or_default();
                    ServiceRecord { is_started: true, has_processes, script, ..record }.store(scripts, id);
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// Records that the status cannot be relied on, and logs a warning the first time.
    pub(super) fn distrust_status(&self, record: ServiceRecord, reason: &str) {
        let id = &self.request.resource.id;
        if self.record.status != record.status {
            let fallback = match record.has_processes {
                true => "Hearth will monitor its processes instead",
                false => "the service cannot be monitored, so a crash will go unnoticed",
            };
            tracing::warn!(resource = %id, "{} is unreliable: {reason}; {fallback}", self.status_command());
        }
        if self.record != record {
            record.store(self.scripts, id);
        }
    }

    /// Infers whether the resource is running from its processes or its last operation, because its status action is
    /// unreliable.
    async fn infer_state(&self) -> io::Result<OpOutcome> {
        let is_running = self.record.is_untraceable() || self.has_processes().await?;
        Ok(if is_running { OpOutcome::Ok } else { OpOutcome::NotRunning })
    }

    /// Returns true if a status that does not report "running" is enough to count the service as stopped, provided that
    /// no process is left. A broken script reports nothing either, so a started service needs more evidence, or it would
    /// run on two nodes.
    pub(super) fn is_stopped_by(&self, response: &StatusResponse) -> bool {
        match response.verdict {
            StatusVerdict::Running | StatusVerdict::Unknown => false,
            StatusVerdict::Broken => !self.record.is_started,
            StatusVerdict::Stopped | StatusVerdict::Unclear => response.is_explicit || !self.record.is_untraceable(),
        }
    }

    /// Returns the outcome for a status that has not shown whether the service is running.
    pub(super) fn unconfirmed_outcome(&self, finished: &ProcessResult) -> OpOutcome {
        match self.failure_outcome("status", finished.termination, finished) {
            OpOutcome::Failed { message, .. } if self.record.is_started => {
                OpOutcome::Failed { code: None, message: format!("{message}; {}", self.describe_remedy()) }
            }
            outcome => outcome,
        }
    }

    /// Returns what an operator can do about a started service whose script cannot confirm a stop.
    pub(super) fn describe_remedy(&self) -> String {
        let record = record_path(self.scripts, &self.request.resource.id);
        format!("repair the script, or stop the service by hand and remove {}", record.display())
    }

    /// Returns whether the resource is running. Sets `remark` if that is only presumed, for lack of a usable status.
    pub(super) async fn probe(&self, cancel: &Cancel, remark: &mut Option<String>) -> io::Result<OpOutcome> {
        let (scripts, id) = (self.scripts, &self.request.resource.id);
        if self.request.options.presumes_running && !self.record.is_status_usable() {
            let record = ServiceRecord { is_started: true, status: StatusQuality::NeverRunning, ..Default::default() };
            self.distrust_status(record, "it does not report the state of the adopted service");
            return Ok(OpOutcome::Ok);
        }

        let outcome = self.probe_script_and_unit(cancel).await?;
        let is_usable = self.record.is_status_usable() && ServiceRecord::load(scripts, id)?.is_status_usable();
        // A script that ignores its action leaves nothing that an operator could stop.
        let is_presumed = self.record.is_untraceable() && self.source.actions != ActionSupport::None;
        if !is_usable && (outcome == OpOutcome::NotRunning || is_presumed) {
            *remark = Some(format!("{} does not report the state of the service", self.status_command()));
        }
        Ok(outcome)
    }

    /// Returns whether the resource is running, by its status and by what systemd reports about its unit.
    async fn probe_script_and_unit(&self, cancel: &Cancel) -> io::Result<OpOutcome> {
        let outcome = match self.record.is_status_usable() {
            true => self.mask_probe_failure(self.probe_status(cancel).await?).await?,
            false => self.infer_state().await?,
        };

        let is_conclusive = matches!(outcome, OpOutcome::Ok | OpOutcome::NotRunning);
        let Some(service) = self.service.as_ref().filter(|_| is_conclusive) else { return Ok(outcome) };
        let snapshot = match service.snapshot().await {
            Err(_) if outcome == OpOutcome::Ok => return Ok(outcome),
            snapshot => snapshot?,
        };

        if let Some(failure) =
            snapshot.unit.failed_stop(&self.record, &self.request.resource).filter(|_| outcome != OpOutcome::Ok)
        {
            return Ok(failure);
        }

        // A status that calls systemctl reports "stopped" during a restart, and when systemctl fails.
        let is_running = |unit: &UnitState| unit.is_running_service() || (unit.has_job && unit.has_been_active());
        let is_running = outcome == OpOutcome::Ok || snapshot.all().any(is_running);
        service.adopt(&snapshot.unit, is_running).await?;
        if is_running {
            return Ok(OpOutcome::Ok);
        }

        let leftovers = snapshot.all().map(UnitState::leftover_processes).collect::<io::Result<Vec<_>>>()?.concat();
        Ok(self.stopped_outcome(&leftovers))
    }

    /// Returns whether the resource is running, by the script's status and by the processes that exist.
    async fn probe_status(&self, cancel: &Cancel) -> io::Result<OpOutcome> {
        let response = match self.query_status(self.request.timeout, cancel).await {
            Ok((response, _)) if response.verdict == StatusVerdict::Running => response,
            Ok((response, finished)) if response.verdict == StatusVerdict::Unknown => {
                return Ok(self.failure_outcome("status", finished.termination, &finished));
            }
            Ok((response, finished)) if !self.is_stopped_by(&response) => {
                // As in a monitor, a broken script is no reason to restart a service whose processes are running.
                let is_running = response.verdict == StatusVerdict::Broken && self.has_own_processes().await?;
                return Ok(if is_running { OpOutcome::Ok } else { self.unconfirmed_outcome(&finished) });
            }
            Ok((response, finished)) => {
                let outcome = self.stopped_outcome(&self.processes.cgroup_members().await?);
                let may_report_running = self.source.prints_running && !status::is_usage_text(&finished.output);
                let says_nothing = response.verdict == StatusVerdict::Broken
                    || (response.verdict == StatusVerdict::Unclear && !may_report_running);
                if says_nothing && outcome == OpOutcome::NotRunning {
                    self.suspend_status(StatusQuality::Silent);
                }
                return Ok(outcome);
            }
            Err(outcome) => return Ok(outcome),
        };

        if self.script.convention == CallingConvention::Ocf || self.has_processes().await.unwrap_or(true) {
            return Ok(OpOutcome::Ok);
        }
        // Some scripts always exit with 0 and print nothing, so such a status alone does not prove that the service is
        // running. This node has not started the service, and a needless stop could disrupt it on its real owner.
        let unproven = self.script.convention == CallingConvention::Lsb
            && response.is_silent()
            && !self.has_similar_process().await?;
        if self.is_masked().await? {
            return Ok(OpOutcome::NotRunning);
        }
        if unproven && !self.record.is_started {
            self.suspend_status(StatusQuality::AlwaysRunning);
            return Ok(OpOutcome::NotRunning);
        }
        Ok(OpOutcome::Ok)
    }

    /// Ends the recurring calls of a status that says nothing, because the script may take them for a start.
    fn suspend_status(&self, status: StatusQuality) {
        if !self.record.is_started {
            ServiceRecord { status, ..ServiceRecord::default() }.store(self.scripts, &self.request.resource.id);
        }
    }

    /// Turns a probe that failed because the resource cannot run on this node into "stopped", unless the resource was
    /// started or has processes.
    pub(super) async fn mask_probe_failure(&self, outcome: OpOutcome) -> io::Result<OpOutcome> {
        let is_probe = self.request.action == OpAction::Probe;
        let cannot_run_here = |code| {
            code == NOT_INSTALLED || (code == INVALID_PARAMETERS && self.script.convention == CallingConvention::Ocf)
        };
        Ok(match outcome {
            OpOutcome::Failed { code: Some(code), message } if is_probe && cannot_run_here(code) => {
                if self.has_processes().await? {
                    OpOutcome::Failed { code: None, message: format!("{message}; the service is still running") }
                } else if self.record.is_started {
                    OpOutcome::Failed { code: None, message: format!("{message}; {}", self.describe_remedy()) }
                } else {
                    tracing::debug!(resource = %self.request.resource.id, "counts as stopped: {message}");
                    OpOutcome::NotRunning
                }
            }
            outcome => outcome,
        })
    }

    /// Returns the outcome of a probe whose status did not report "running", given the processes that remain.
    fn stopped_outcome(&self, remaining: &[procfs::ProcessStat]) -> OpOutcome {
        if remaining.is_empty() {
            return OpOutcome::NotRunning;
        }
        let message = format!(
            "{} does not report the service as running, but its processes still exist: {}",
            self.status_command(),
            format_list(remaining)
        );
        OpOutcome::Failed { code: None, message }
    }

    /// Returns true if the resource has processes, or its systemd unit is not down.
    pub(super) async fn has_processes(&self) -> io::Result<bool> {
        if !self.processes.cgroup_members().await?.is_empty() || !self.processes.live_processes().await?.is_empty() {
            return Ok(true);
        }
        match &self.service {
            Some(service) => Ok(!service.query_unit().await?.is_down()),
            None => Ok(false),
        }
    }

    /// Returns true if the service has processes whose exit would show that it has stopped. An OCF agent needs no such
    /// evidence, because its exit codes are explicit.
    async fn has_own_processes(&self) -> io::Result<bool> {
        if self.script.convention == CallingConvention::Ocf {
            return Ok(false);
        }
        match &self.service {
            _ if !self.processes.service_processes().await?.is_empty() => Ok(true),
            Some(service) => {
                let snapshot = service.snapshot().await?;
                // Right after a start, a failed unit has lost its process. At a probe, its stop command may have failed instead.
                let has_crashed = self.request.action == OpAction::Start && snapshot.unit.state == "failed";
                Ok(has_crashed || snapshot.all().any(UnitState::is_running_service))
            }
            None => Ok(false),
        }
    }

    /// Returns true if the service may have been started outside the cluster: a process has its name, or is listed in a
    /// pid file of that name.
    async fn has_similar_process(&self) -> io::Result<bool> {
        let agent = self.request.resource.agent.clone();
        procfs::scan_in_background(move || procfs::is_running_by_name(&agent)).await
    }

    /// Returns true if the unit is masked and down. systemd then starts nothing, although the init script reports
    /// success.
    pub(super) async fn is_masked(&self) -> io::Result<bool> {
        let Some(service) = &self.service else { return Ok(false) };
        let unit = service.query_unit().await?;
        Ok(unit.load_state == "masked" && unit.is_down())
    }

    pub(super) fn status_command(&self) -> String {
        format!("`{} {}`", self.script.path.display(), self.action_name("status"))
    }

    /// Returns whether the resource is still running. For an init script, systemd's view of its unit and parts counts too.
    /// Sets `remark` if the script is broken.
    pub(super) async fn monitor(&self, cancel: &Cancel, remark: &mut Option<String>) -> io::Result<OpOutcome> {
        let deadline = Instant::now() + self.request.timeout;
        let (mut timeout, mut attempts) = (self.request.timeout, 1);
        loop {
            let started_at = state::monotonic_now();
            let outcome = match self.record.is_status_usable() {
                true => self.monitor_status(timeout, cancel, remark).await?,
                false => self.infer_state().await?,
            };

            let Some(service) = &self.service else { return Ok(outcome) };
            let snapshot = match service.snapshot_after_restart(self.request).await {
                Ok(Some(snapshot)) => snapshot,
                Ok(None) => return Ok(OpOutcome::Ok),
                // The script has responded, and an unresponsive systemd is no reason to restart a service.
                Err(_) if outcome == OpOutcome::Ok && !cancel.is_cancelled() => return Ok(outcome),
                Err(error) => return Err(error),
            };

            timeout = deadline.saturating_duration_since(Instant::now());
            let is_stale = snapshot.all().any(|unit| unit.changed_at >= started_at);
            if !is_stale || attempts == STATUS_ATTEMPTS || timeout.is_zero() {
                let failure = snapshot.describe_loss_of_all_parts().filter(|_| outcome == OpOutcome::Ok);
                return Ok(failure.map_or(outcome, |message| OpOutcome::Failed { code: None, message }));
            }
            attempts += 1;
        }
    }

    /// Runs the status action for a monitor. A shell error is a fault of the script and not of the service, which a
    /// restart would only interrupt.
    async fn monitor_status(
        &self,
        timeout: Duration,
        cancel: &Cancel,
        remark: &mut Option<String>,
    ) -> io::Result<OpOutcome> {
        let may_infer = self.record.is_started && self.script.convention != CallingConvention::Ocf;
        let error = match self.query_status(timeout, cancel).await {
            Ok((response, _)) if may_infer && response.verdict == StatusVerdict::Broken => response.quoted_output(),
            Err(OpOutcome::Failed { code: Some(NOT_INSTALLED), message }) if may_infer => format!("`{message}`"),
            Ok((response, finished)) => return Ok(self.evaluate_response(&response, &finished)),
            Err(outcome) => return Ok(outcome),
        };
        let record = ServiceRecord { status: StatusQuality::Broken, ..self.record.clone() };
        self.distrust_status(record, &format!("it fails with {error}"));
        *remark = Some(format!("{} fails with {error}", self.status_command()));
        self.infer_state().await
    }

    /// Returns whether the resource is running, by the script's status alone.
    pub(super) async fn status_outcome(&self, timeout: Duration, cancel: &Cancel) -> OpOutcome {
        match self.query_status(timeout, cancel).await {
            Ok((response, finished)) => self.evaluate_response(&response, &finished),
            Err(outcome) => outcome,
        }
    }

    fn evaluate_response(&self, response: &StatusResponse, finished: &ProcessResult) -> OpOutcome {
        match response.verdict {
            StatusVerdict::Running => OpOutcome::Ok,
            StatusVerdict::Stopped | StatusVerdict::Unclear => self.not_running_outcome(finished),
            // A status call that was killed or could not check proves nothing about the resource.
            StatusVerdict::Broken | StatusVerdict::Unknown => {
                self.failure_outcome("status", finished.termination, finished)
            }
        }
    }

    /// Returns the outcome for a stopped resource. A monitor includes the OCF agent's exit reason, which tells the
    /// operator why the service died.
    fn not_running_outcome(&self, finished: &ProcessResult) -> OpOutcome {
        let reason = ocf::exit_reason(&finished.output).filter(|_| self.request.action == OpAction::Monitor);
        match reason {
            Some(reason) => OpOutcome::Failed {
                code: Some(status::OCF_NOT_RUNNING),
                message: format!("the service is not running: {reason}"),
            },
            None => OpOutcome::NotRunning,
        }
    }

    pub(super) async fn query_status(
        &self,
        timeout: Duration,
        cancel: &Cancel,
    ) -> Result<(StatusResponse, ProcessResult), OpOutcome> {
        let finished = self.invoke("status", timeout, cancel).await?;
        Ok((StatusResponse::new(self.script.convention, &finished), finished))
    }
}
