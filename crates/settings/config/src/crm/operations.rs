//! Reads the timeouts and monitor intervals of a primitive.

use core::time::Duration;
use hearth_model::{Operation, Primitive, Role};
use hearth_types::OpTimeouts;

pub(super) fn operation_timeouts(
    member: &Primitive,
    defaults: &Operation,
    fallback: OpTimeouts,
    [start, stop]: [&str; 2],
) -> OpTimeouts {
    let timeout = |action: &str, fallback: Duration| timeout_of(member, defaults, action).unwrap_or(fallback);
    let (start, stop, monitor) =
        (timeout(start, fallback.start), timeout(stop, fallback.stop), timeout("monitor", fallback.monitor));
    OpTimeouts { start, stop, monitor, notify: None, migrate: None }
}

pub(super) fn timeout_of(member: &Primitive, defaults: &Operation, action: &str) -> Option<Duration> {
    let explicit = member.operations.iter().find(|operation| operation.action == action && operation.timeout.is_some());
    explicit.and_then(|operation| operation.timeout).or(defaults.timeout)
}

/// Returns the monitor interval of the promoted or the unpromoted role.
pub(super) fn monitor_interval(member: &Primitive, promoted: bool) -> Option<Duration> {
    let is_match = |operation: &&Operation| {
        operation.action == "monitor"
            && !operation.interval.is_zero()
            && (operation.role == Some(Role::Promoted)) == promoted
    };
    member.operations.iter().find(is_match).map(|operation| operation.interval)
}
