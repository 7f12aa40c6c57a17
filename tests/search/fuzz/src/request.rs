//! A line on the control socket: an order or refused, and stable when written again.

use hearth_control::Request;

pub(crate) const SEEDS: &[&str] = &[r#"{"request":"status"}"#];

pub(crate) fn run(bytes: &[u8]) {
    if let Ok(request) = serde_json::from_slice::<Request>(bytes) {
        let again = serde_json::to_vec(&request).expect("writes to memory");
        assert!(serde_json::from_slice::<Request>(&again).is_ok_and(|same| same == request));
    }
}
