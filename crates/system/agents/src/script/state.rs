//! The state of a systemd unit, as its properties describe it.

use super::record::ServiceRecord;
use crate::process::cgroup::Cgroup;
use crate::process::procfs::{self, ProcessStat};
use hearth_types::{OpOutcome, ResourceSpec};
use nix::time::{ClockId, clock_gettime};
use std::io;
use std::time::Duration;

/// The systemd properties from which a [`UnitState`] is built.
pub(super) const UNIT_PROPERTIES: [&str; 26] = [
    "Id",
    "LoadState",
    "ActiveState",
    "SubState",
    "Type",
    "Result",
    "Job",
    "ControlGroup",
    "Slice",
    "ExecMainCode",
    "ExecMainStatus",
    "StateChangeTimestampMonotonic",
    "ActiveEnterTimestampMonotonic",
    "ActiveExitTimestampMonotonic",
    "ExecMainExitTimestampMonotonic",
    "TriggeredBy",
    "After",
    "Wants",
    "Requires",
    "BindsTo",
    "ConsistsOf",
    "BoundBy",
    "RequiredBy",
    "PropagatesStopTo",
    "TimeoutStartUSec",
    "TimeoutStopUSec",
];

/// The state of one systemd unit.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct UnitState {
    /// The unit's own name, also if it was queried by an alias.
    pub name: String,
    /// The unit's `LoadState`, such as `loaded`, `not-found` or `masked`.
    pub load_state: String,
    /// The unit's `ActiveState`, such as `active`, `activating` or `failed`.
    pub state: String,
    /// The unit's `SubState`, such as `running`, `exited` or `auto-restart`.
    sub_state: String,
    /// The `Type` of a service, such as `simple` or `forking`.
    service_type: String,
    /// The unit's `Result`, such as `success` or `exit-code`.
    result: String,
    /// The exit of the main process, as `si_code` and `si_status` of waitid(2).
    main_exit: (String, String),
    /// Whether a start, stop, restart or reload is queued or in progress.
    pub has_job: bool,
    /// The time at which the unit last became active; zero if it has not been active since systemd loaded it.
    activated_at: Duration,
    /// The time at which the unit last ceased to be active, or zero.
    deactivated_at: Duration,
    /// The time at which the main process last exited, or zero.
    main_exited_at: Duration,
    /// The time of the last state change on the clock of [`monotonic_now`].
    pub changed_at: Duration,
    /// The control group, from the top of the hierarchy; empty if none is in use.
    cgroup: String,
    slice: String,
    /// Sockets, timers and paths that start the unit.
    pub triggers: Vec<String>,
    /// Units that systemd stops only after this one.
    pub after: Vec<String>,
    /// Units that systemd stops together with this one.
    pub stopped_with: Vec<String>,
    /// Units that systemd starts together with this one.
    pub started_with: Vec<String>,
    consists_of: Vec<String>,
    /// Whether `TimeoutStartSec=` and `TimeoutStopSec=` are `infinity`.
    is_unlimited: (bool, bool),
}

impl UnitState {
    /// Builds a unit from the values of its properties.
    ///
    /// # Errors
    /// The name or the state is missing.
    pub(super) fn from_properties<'a>(
        properties: impl Iterator<Item = (&'a str, Vec<String>)>,
    ) -> io::Result<UnitState> {
        let mut unit = UnitState::default();
        for (name, values) in properties {
            let first = values.first().cloned().unwrap_or_default();
            let number = first.parse::<u64>().unwrap_or_default();
            match name {
                "Id" => unit.name = first,
                "LoadState" => unit.load_state = first,
                "ActiveState" => unit.state = first,
                "SubState" => unit.sub_state = first,
                "Type" => unit.service_type = first,
                "Result" => unit.result = first,
                "Job" => unit.has_job = number != 0,
                "ControlGroup" => unit.cgroup = first,
                "Slice" => unit.slice = first,
                "ExecMainCode" => unit.main_exit.0 = first,
                "ExecMainStatus" => unit.main_exit.1 = first,
                "StateChangeTimestampMonotonic" => unit.changed_at = Duration::from_micros(number),
                "ActiveEnterTimestampMonotonic" => unit.activated_at = Duration::from_micros(number),
                "ActiveExitTimestampMonotonic" => unit.deactivated_at = Duration::from_micros(number),
                "ExecMainExitTimestampMonotonic" => unit.main_exited_at = Duration::from_micros(number),
                "TimeoutStartUSec" => unit.is_unlimited.0 = number == u64::MAX || first == "infinity",
                "TimeoutStopUSec" => unit.is_unlimited.1 = number == u64::MAX || first == "infinity",
                "TriggeredBy" => unit.triggers = values,
                "After" => unit.after = values,
                "Wants" | "Requires" | "BindsTo" => unit.started_with.extend(values),
                "ConsistsOf" => {
                    unit.stopped_with.extend(values.clone());
                    unit.consists_of = values;
                }
                "BoundBy" | "RequiredBy" | "PropagatesStopTo" => unit.stopped_with.extend(values),
                _ => {}
            }
        }
        if unit.name.is_empty() || unit.state.is_empty() {
            return Err(io::Error::other("the response lacks the state of a unit"));
        }
        Ok(unit)
    }

    /// Parses the output of `systemctl show` for one unit. Fails if the name or the state is missing.
    pub(super) fn parse(text: &str) -> io::Result<UnitState> {
        // In a list, systemctl quotes a name that contains a backslash.
        let unquote = |word: &str| match word.strip_prefix('"').and_then(|tail| tail.strip_suffix('"')) {
            Some(quoted) => quoted.replace("\\\\", "\\"),
            None => word.to_owned(),
        };
        let lines = text.lines().filter_map(|line| line.split_once('='));
        UnitState::from_properties(lines.map(|(name, value)| (name, value.split_whitespace().map(unquote).collect())))
    }

    /// Returns whether the start or stop in progress has no timeout, or `None` if none is in progress.
    pub(super) fn is_change_unlimited(&self) -> Option<bool> {
        match self.state.as_str() {
            "activating" => Some(self.is_unlimited.0),
            "deactivating" => Some(self.is_unlimited.1),
            _ => None,
        }
    }

    /// Returns the unit's parts: the units that it starts and that declare `PartOf=` it. For example,
    /// `postgresql@15-main` is a part of `postgresql`.
    ///
    /// `PartOf=` alone only propagates stops and restarts. A unit that this one does not also start is therefore no
    /// evidence of this unit's health.
    pub(super) fn parts(&self) -> Vec<&str> {
        self.consists_of.iter().filter(|name| self.started_with.contains(name)).map(String::as_str).collect()
    }

    /// Returns true if the unit has started and has not begun to stop.
    pub(super) fn is_up(&self) -> bool {
        matches!(self.state.as_str(), "active" | "reloading" | "refreshing")
    }

    /// Returns true if the unit is up or starting.
    pub(super) fn is_active(&self) -> bool {
        self.is_up() || self.state == "activating"
    }

    /// Returns true if the unit is inactive or failed. It may have a queued job.
    pub(super) fn is_down(&self) -> bool {
        matches!(self.state.as_str(), "inactive" | "failed")
    }

    /// Returns true if the unit has a job, or is neither up nor down. That includes states that we do not know.
    pub(super) fn is_changing(&self) -> bool {
        self.has_job || !(self.is_up() || self.is_down())
    }

    /// Returns true for a service that is not down, unless it is only active because of `RemainAfterExit=`.
    pub(super) fn is_running_service(&self) -> bool {
        self.name.ends_with(".service") && !self.is_down() && self.sub_state != "exited"
    }

    /// Returns true if the unit has been active since systemd loaded it.
    pub(super) fn has_been_active(&self) -> bool {
        !self.activated_at.is_zero()
    }

    /// Returns true for a service that has stopped since `parent` became active, and that no socket or timer will start again.
    /// A service that was skipped, or is a oneshot, has not been active in that time.
    pub(super) fn has_stopped_under(&self, parent: &UnitState) -> bool {
        let is_stopped = self.name.ends_with(".service") && self.is_down() && self.triggers.is_empty();
        is_stopped && self.deactivated_at > parent.activated_at
    }

    /// Returns true if the service may be a job that has done its work: it does not announce itself as a daemon, and it exited
    /// with 0 before anybody asked it to stop.
    pub(super) fn may_be_finished_job(&self) -> bool {
        let has_succeeded = self.main_exit.0 == "1" && self.main_exit.1 == "0";
        let is_plain = matches!(self.service_type.as_str(), "simple" | "exec" | "idle" | "oneshot");
        is_plain && has_succeeded && self.main_exited_at <= self.deactivated_at
    }

    /// Returns true if the service has died and its own `Restart=` will start it again.
    pub(super) fn awaits_auto_restart(&self) -> bool {
        self.sub_state.starts_with("auto-restart")
    }

    /// Returns true if the unit is not up because of a requested job, such as `systemctl restart`, and has been in its
    /// present state for less than `limit`.
    pub(super) fn is_restarting(&self, limit: Duration) -> bool {
        self.has_job && !self.is_up() && !self.awaits_auto_restart() && self.time_in_state() < limit
    }

    /// Returns true if the unit is not up because of a requested job, and not because it has failed by itself. A service that
    /// handles SIGTERM badly ends as failed too, but only after its stop has begun.
    pub(super) fn is_stopped_on_request(&self) -> bool {
        let has_exited_late = self.state == "failed" && self.main_exited_at > self.deactivated_at;
        let is_requested = self.has_job || self.state == "inactive" || has_exited_late;
        self.load_state == "loaded" && !self.is_up() && !self.awaits_auto_restart() && is_requested
    }

    /// Returns true if the unit is up, and has started less than `limit` ago.
    pub(super) fn has_started_within(&self, limit: Duration) -> bool {
        self.is_up() && self.has_been_active() && monotonic_now().saturating_sub(self.activated_at) < limit
    }

    /// Returns the time since the last change of the unit's state.
    pub(super) fn time_in_state(&self) -> Duration {
        monotonic_now().saturating_sub(self.changed_at)
    }

    /// Returns the processes in the unit's control group.
    pub(super) fn processes(&self) -> io::Result<Vec<ProcessStat>> {
        if self.cgroup.is_empty() { Ok(Vec::new()) } else { Cgroup::members_at(&self.cgroup) }
    }

    /// Returns the processes that remain after a unit has stopped. With `KillMode=process`, which every init script
    /// gets, systemd kills only the main process, and its children may continue to write.
    pub(super) fn leftover_processes(&self) -> io::Result<Vec<ProcessStat>> {
        let cgroup =
            if self.cgroup.is_empty() { cgroup_path(&self.slice, &self.name) } else { Some(self.cgroup.clone()) };
        match cgroup.filter(|_| self.is_down() && !self.has_job) {
            Some(cgroup) => Cgroup::members_at(&cgroup).map(procfs::without_protected),
            None => Ok(Vec::new()),
        }
    }

    /// Returns a failure if the unit of a started service without processes has failed. Only its `ExecStop=` can end such a
    /// service, and systemd counts the unit as down even if that command has failed. The same applies to a unit that
    /// holds data, if its stop has failed or timed out.
    pub(super) fn failed_stop(&self, record: &ServiceRecord, resource: &ResourceSpec) -> Option<OpOutcome> {
        let UnitState { name, result, main_exit: (code, status), .. } = self;
        // An exit code that is not the main process's belongs to a stop command.
        let has_stop_failed = self.has_timed_out() || (result == "exit-code" && (code != "1" || status == "0"));
        let is_doubtful = record.is_untraceable() || (record.is_started && resource.holds_data() && has_stop_failed);
        (self.state == "failed" && self.has_been_active() && is_doubtful).then(|| OpOutcome::Failed {
            code: None,
            message: format!(
                "may still be active: the stop command of {name} has failed ({result}); stop the service by hand, then \
                 run `systemctl reset-failed {name}`"
            ),
        })
    }

    /// Returns true if systemd has ended the unit's last start or stop at its timeout.
    pub(super) fn has_timed_out(&self) -> bool {
        self.result == "timeout"
    }

    /// Describes how the unit exited. The text is meant to follow the unit's name in a message.
    pub(super) fn describe_exit(&self) -> String {
        let (code, status) = &self.main_exit;
        match code.as_str() {
            "1" => format!("failed: its main process exited with {status}"),
            "2" | "3" => format!("failed: its main process was killed by signal {status}"),
            _ if self.state == "failed" => format!("failed ({})", self.result),
            _ => format!("is {} ({})", self.state, self.sub_state),
        }
    }
}

/// Returns the time on `CLOCK_MONOTONIC`, which systemd uses for its timestamps.
pub(super) fn monotonic_now() -> Duration {
    clock_gettime(ClockId::CLOCK_MONOTONIC).map(Duration::from).unwrap_or_default()
}

/// Returns the control group of a unit from its slice: `a-b.slice` is inside `a.slice`.
fn cgroup_path(slice: &str, unit: &str) -> Option<String> {
    let name = slice.strip_suffix(".slice").filter(|name| !name.is_empty())?;
    let ends = name.match_indices('-').map(|(index, _)| index).chain([name.len()]).filter(|_| name != "-");
    let slices: String = ends.map(|end| format!("/{}.slice", &name[..end])).collect();
    Some(format!("{slices}/{unit}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stopped_unit_has_its_control_group_in_its_slice() {
        assert_eq!(cgroup_path("system.slice", "db.service").as_deref(), Some("/system.slice/db.service"));
        let instance = cgroup_path("system-postgresql.slice", "postgresql@15-main.service");
        assert_eq!(instance.as_deref(), Some("/system.slice/system-postgresql.slice/postgresql@15-main.service"));
        assert_eq!(cgroup_path("-.slice", "db.service").as_deref(), Some("/db.service"));
        assert_eq!(cgroup_path("", "db.service"), None, "an unknown unit has no slice");
    }

    #[test]
    fn a_unit_with_a_job_or_an_unknown_state_has_not_stopped() {
        let unit = |text: &str| UnitState::parse(&format!("Id=db.service\n{text}")).expect("a unit");
        for text in ["ActiveState=active\nJob=4711", "ActiveState=deactivating", "ActiveState=maintenance"] {
            assert!(unit(text).is_changing(), "{text}");
        }
        let stopped = unit("ActiveState=inactive\nJob=\nConsistsOf=db@a.service\nRequiredBy=\"my\\\\x2dapp.service\"");
        assert!(!stopped.is_changing() && stopped.is_down());
        assert_eq!(stopped.stopped_with, ["db@a.service", "my\\x2dapp.service"]);
        assert!(UnitState::parse("Failed to connect to bus").is_err() && UnitState::parse("Id=db.service").is_err());
    }
}
