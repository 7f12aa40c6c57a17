//! Checks that stored samples of peer messages and boot notes can still be decoded.

use hearth_controller::Controller;

/// Harm: a later release cannot decode the message of a node that is adopting, and stops the resources that the node
/// found running.
#[test]
fn stored_adopting_message_still_decodes() {
    assert!(Controller::is_valid_peer_message(b"\xa1\x68Adopting\xf5"));
}

/// Harm: after an upgrade the daemon forgets a failed start, and retries what `on-fail=block` forbids.
#[test]
fn stored_start_failure_still_decodes() {
    let stored = r#"{"is_start":true,"code":1,"message":"no such volume"}"#;
    let failure = hearth_executor::UnclearedFailure { is_start: true, code: Some(1), message: "no such volume".into() };
    assert_eq!(serde_json::from_str::<hearth_executor::UnclearedFailure>(stored).unwrap(), failure);
}

/// Harm: a renamed field makes the replay of an adoption, or of the stop of a failed service, differ from its recording.
#[test]
fn stored_operation_options_still_decode() {
    let stored = r#"{"variables":[],"changed":[],"explicit_monitors":false,"presumes_running":true,"is_urgent":true}"#;
    let options = hearth_types::OpOptions { presumes_running: true, is_urgent: true, ..Default::default() };
    assert_eq!(serde_json::from_str::<hearth_types::OpOptions>(stored).unwrap(), options);
}

/// Harm: a later release does not learn that its peer has withdrawn a command, and restores it in a merge.
#[test]
fn stored_change_stamps_message_still_decodes() {
    let stamps =
        b"\xa1\x66Stamps\xa2\x68commands\x81\x82\xa1\x64stop\x62db\xa3\x66author\xf6\x65epoch\x03\x67wall_ms\x05\
        \x6dconfigured_in\x00";
    assert!(Controller::is_valid_peer_message(stamps));
}

#[test]
fn the_guard_of_a_drain_and_the_probe_of_a_peer_keep_their_form() {
    let stored = r#"{"override":{"request":{"origin":"a","incarnation":1,"number":2},"change":{"online":"a"},"by":"hearthd","guard":{"groups":["shop"],"may_undo":true,"undo_reason":"db could not start on b"}}}"#;
    let entry: hearth_cib::Entry = serde_json::from_str(stored).expect("a known entry");
    assert_eq!(serde_json::to_string(&entry).expect("JSON"), stored);
    assert!(matches!(serde_json::from_str(r#""ProbedByPeer""#), Ok(hearth_controller::Input::ProbedByPeer)));
}
