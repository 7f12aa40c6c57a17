//! The time that a start or stop may really take (R-TAKE-8).
//!
//! A configured timeout is obeyed. A default timeout is only a guess, and killing a database in the middle of its recovery
//! or its last checkpoint does more harm than waiting. Such an operation therefore continues while it makes progress.

use super::Scripts;
use crate::operation::format_duration;
use crate::process::progress::wait_until_hung;
use hearth_types::{OpAction, OpOutcome, OpRequest, ResourceId};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// The limit of an operation for which neither the configuration nor the service has one.
pub(crate) const LONG_LIMIT: Duration = Duration::from_secs(3600);
/// The limit of an operation that systemd ends by the unit's own timeouts.
pub(crate) const NO_LIMIT: Duration = Duration::from_secs(365 * 24 * 3600);

/// Returns the duration of each resource's last start, if it has failed.
fn failed_starts() -> MutexGuard<'static, BTreeMap<(PathBuf, ResourceId), Duration>> {
    static FAILED_STARTS: Mutex<BTreeMap<(PathBuf, ResourceId), Duration>> = Mutex::new(BTreeMap::new());
    FAILED_STARTS.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Scripts {
    /// Returns true unless the configuration sets the timeout of the resource's start or stop to `timeout`.
    pub(crate) fn is_default_timeout(&self, id: &ResourceId, action: OpAction, timeout: Duration) -> bool {
        let defaults = self.default_timeouts;
        timeout == (if action == OpAction::Stop { defaults.stop } else { defaults.start })
            && !self.configured_timeouts.contains(&(id.clone(), action))
    }

    /// Returns true for a start or stop with the default timeout, except the stop of a service that has failed.
    pub(crate) fn may_overrun(&self, request: &OpRequest) -> bool {
        matches!(request.action, OpAction::Start | OpAction::Stop)
            && !request.options.is_urgent
            && self.is_default_timeout(&request.resource.id, request.action, request.timeout)
    }

    /// Returns the time after which an operation is killed: its timeout, or at least `limit` if it may overrun that. A start
    /// gets twice the time of a start that has just failed, so that a recovery of any length finishes in the end.
    pub(crate) fn time_limit(&self, request: &OpRequest, limit: Duration) -> Duration {
        if !self.may_overrun(request) {
            return request.timeout;
        }
        let failed = failed_starts().get(&(self.ha_dir.clone(), request.resource.id.clone())).copied();
        let retry_limit = failed.filter(|_| request.action == OpAction::Start).unwrap_or_default() * 2;
        request.timeout.max(limit).max(Duration::from_secs(retry_limit.as_secs()))
    }

    /// Runs `work`, and returns a message instead if it hangs. `tasks` is as for [`wait_until_hung`]. The stop of a planned move
    /// never counts as hung, and neither does an operation that cannot outlast its timeout.
    pub(crate) async fn unless_hung<T, F>(
        &self,
        request: &OpRequest,
        tasks: impl Fn() -> F,
        work: impl Future<Output = T>,
    ) -> Result<T, String>
    where
        F: Future<Output = Option<Vec<String>>>,
    {
        let is_watched =
            self.may_overrun(request) && (request.action == OpAction::Start || request.options.follows_fault);
        let began_at = Instant::now();
        let limits = (self.time_limit(request, Duration::ZERO), self.time_limit(request, LONG_LIMIT));
        tokio::select! {
            biased;
            result = work => Ok(result),
            () = wait_until_hung(limits, tasks), if is_watched => {
                let elapsed = format_duration(Duration::from_secs(began_at.elapsed().as_secs()));
                Err(format!("{} did not finish within {elapsed}, and seems to hang{}", request.action, timeout_advice(request)))
            }
        }
    }

    /// Remembers the duration of a failed start for [`Scripts::time_limit`].
    pub(crate) fn record_duration(&self, request: &OpRequest, outcome: &OpOutcome, duration: Duration) {
        let key = || (self.ha_dir.clone(), request.resource.id.clone());
        match outcome {
            _ if request.action != OpAction::Start => {}
            OpOutcome::Failed { .. } | OpOutcome::TimedOut { .. } => drop(failed_starts().insert(key(), duration)),
            _ => drop(failed_starts().remove(&key())),
        }
    }
}

/// Returns the part of a timeout's message that names the setting, or nothing if the action has none in ha.cf.
pub(crate) fn timeout_advice(request: &OpRequest) -> String {
    let action = match request.action {
        OpAction::Probe => OpAction::Monitor,
        action @ (OpAction::Start | OpAction::Stop | OpAction::Monitor) if !request.resource.is_promoted_role() => {
            action
        }
        _ => return String::new(),
    };
    format!(" (see `timeout {action} TIME RESOURCE` in ha.cf, or `op {action} timeout=` in resources.crm)")
}

#[cfg(test)]
mod tests {
    use super::*;
    use hearth_types::{AgentClass, OnStopFail, OpId, ResourceKind, ResourceSpec};
    use std::path::Path;

    /// Harm: a recovery that needs more than its limit is interrupted at the same point for ever.
    #[test]
    fn default_limit_grows_with_each_start_that_uses_it_up() {
        let mut scripts = Scripts::with_default_dirs(Path::new("/growing"), Path::new("/none"), "a".into());
        let timeouts = scripts.default_timeouts;
        let resource = ResourceSpec {
            id: "db".into(),
            class: AgentClass::Heartbeat,
            agent: "db".into(),
            args: Vec::new(),
            kind: ResourceKind::Script,
            exclusive_objects: Default::default(),
            timeouts,
            monitor: None,
            on_stop_fail: OnStopFail::Block,
            probe_before_add: false,
            is_declared_data: false,
        };
        let (action, timeout, options) = (OpAction::Start, timeouts.start, Default::default());
        let request = OpRequest {
            id: OpId(1),
            action,
            resource: resource.into(),
            timeout,
            lifetime: None,
            not_after: None,
            options,
        };

        let timed_out = OpOutcome::TimedOut { message: String::new() };
        for seconds in [60, 120, 240] {
            let limit = scripts.time_limit(&request, Duration::ZERO);
            assert_eq!(limit.as_secs(), seconds);
            scripts.record_duration(&request, &timed_out, limit);
        }
        scripts.record_duration(&request, &OpOutcome::Ok, timeout);
        assert_eq!(scripts.time_limit(&request, Duration::ZERO), timeout);
        scripts.configured_timeouts = std::sync::Arc::new([("db".into(), action)].into());
        assert_eq!(scripts.time_limit(&request, LONG_LIMIT), timeout, "a configured timeout is obeyed");
    }
}
