//! Helpers that all kinds of agents share: the future of an operation, and the formatting of durations.

use hearth_types::OpOutcome;
use std::pin::Pin;
use std::time::Duration;

/// The future of an operation on an address or on virtual servers.
pub type AddressFuture<'a> = Pin<Box<dyn Future<Output = OpOutcome> + Send + 'a>>;

/// Formats a duration for messages, such as `60 s` or `250 ms`.
pub fn format_duration(duration: Duration) -> String {
    match duration.as_millis() {
        millis if millis % 1000 == 0 => format!("{} s", millis / 1000),
        millis => format!("{millis} ms"),
    }
}
