//! Any line on the control socket must be either parsed or rejected, and a parsed request must round-trip.

use hearth_control::Request;

pub(crate) const SEEDS: &[&str] = &[r#"{"request":"status"}"#];

pub(crate) fn run(bytes: &[u8]) {
    if let Ok(request) = serde_json::from_slice::<Request>(bytes) {
        let encoded = serde_json::to_vec(&request).expect("writes to memory");
        assert!(serde_json::from_slice::<Request>(&encoded).is_ok_and(|decoded| decoded == request));
    }
}
