//! Describes the outcomes of failed operations.

use alloc::format;
use alloc::string::{String, ToString};
use hearth_types::OpOutcome;

/// Returns the exit code and message of a failed operation, or `None` if it succeeded.
pub(crate) fn failure_of(outcome: &OpOutcome) -> Option<(Option<i32>, String)> {
    match outcome {
        OpOutcome::Ok => None,
        OpOutcome::NotRunning => Some((None, "it is not running".to_string())),
        OpOutcome::Failed { code, message } => Some((*code, message.clone())),
        OpOutcome::TimedOut { message } => Some((None, timeout_message(message))),
        OpOutcome::Cancelled => Some((None, "cancelled".to_string())),
    }
}

pub(crate) fn timeout_message(message: &str) -> String {
    match message.trim() {
        "" => "timed out".to_string(),
        output => format!("timed out; output: {output}"),
    }
}
