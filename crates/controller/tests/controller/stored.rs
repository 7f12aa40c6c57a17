//! Stored samples of messages and notes.

use hearth_controller::Controller;

/// Harm: a later release does not understand a node that is adopting, and stops what that node has found.
#[test]
fn the_stored_message_of_an_adopting_node_is_understood() {
    assert!(Controller::is_valid_peer_message(b"\xa1\x68Adopting\xf5"));
}

/// Harm: after an upgrade the daemon forgets a failed start, and retries what `on-fail=block` forbids.
#[test]
fn the_stored_note_of_a_failed_start_is_read() {
    let stored = r#"{"is_start":true,"code":1,"message":"no such volume"}"#;
    let failure = hearth_executor::OpenFailure { is_start: true, code: Some(1), message: "no such volume".into() };
    assert_eq!(serde_json::from_str::<hearth_executor::OpenFailure>(stored).unwrap(), failure);
}

/// Harm: a later release does not learn that its peer has withdrawn a command, and restores it in a merge.
#[test]
fn the_stored_stamps_of_a_peer_are_understood() {
    let stamps =
        b"\xa1\x66Stamps\xa2\x68commands\x81\x82\xa1\x64stop\x62db\xa3\x66author\xf6\x65epoch\x03\x67wall_ms\x05\
        \x6dconfigured_in\x00";
    assert!(Controller::is_valid_peer_message(stamps));
}
