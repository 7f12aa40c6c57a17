//! What all kinds of agents share: the future of an operation, and the wording of its duration.

use hearth_types::OpOutcome;
use std::pin::Pin;
use std::time::Duration;

/// The future of an operation on an address or on virtual servers.
pub type AddressFuture<'a> = Pin<Box<dyn Future<Output = OpOutcome> + Send + 'a>>;

/// `60 s` or `250 ms`, for messages.
pub fn span(span: Duration) -> String {
    match span.as_millis() {
        millis if millis % 1000 == 0 => format!("{} s", millis / 1000),
        millis => format!("{millis} ms"),
    }
}
