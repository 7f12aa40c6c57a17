//! Any line on the control socket must be either parsed or rejected, and a parsed request must round-trip.

use hearth_api::Request;

const SEEDS: [&str; 5] = [
    r#"{"request":"status"}"#,
    r#"{"request":"move","name":"shop","from":"a","to":"b","wait":true}"#,
    r#"{"request":"node_add","node":"c","ucast":[["eth0","10.0.0.3"]]}"#,
    r#"{"request":"as_drill","order":{"request":"resource","action":"restart","name":"web","wait":false}}"#,
    r#"{"request":"files","node":"b","operation":{"check":{"ha_cf":"node a b","modes":{"ha.cf":420}}}}"#,
];

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    SEEDS.map(Vec::from).into()
}

pub(crate) fn run(bytes: &[u8]) {
    if let Ok(request) = serde_json::from_slice::<Request>(bytes) {
        let encoded = serde_json::to_vec(&request).expect("writes to memory");
        assert!(serde_json::from_slice::<Request>(&encoded).is_ok_and(|decoded| decoded == request));
    }
}

#[test]
fn the_seeds_are_valid_requests() {
    for seed in SEEDS {
        serde_json::from_str::<Request>(seed).expect(seed);
    }
}
