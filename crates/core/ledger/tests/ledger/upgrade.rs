//! The boundary to release 0.4.0, whose first epoch begins at wire version 1 (R-WIRE-6).

use hearth_ledger::founding::FoundingMessage;
use hearth_ledger::{LogMessage, LogOutput, LogParams, ReplicatedLog};
use hearth_types::{Incarnation, NodeIdentity, NodeName, PermitKind};
use std::time::Duration;

const SETTINGS_DIGEST: u64 = 77;

fn restore(state: Option<&str>, lines: &[String]) -> ReplicatedLog {
    let params = LogParams {
        local: NodeName::new("h1"),
        fresh_identity: NodeIdentity(1),
        nodes: ["h1", "h2"].map(NodeName::new).into(),
        digest: SETTINGS_DIGEST,
        retry_interval: Duration::from_secs(1),
        seed: 1,
    };
    ReplicatedLog::restore(params, state, lines).unwrap()
}

/// Returns the log that a daemon of release 0.4.0 has written, or only its first `count` lines.
fn first_epoch(count: usize) -> ReplicatedLog {
    let lines = include_str!("../stored/first-epoch/log.jsonl").lines().take(count);
    restore(Some(include_str!("../stored/first-epoch/state.json")), &Vec::from_iter(lines.map(String::from)))
}

/// Harm: an upgraded node derives another cluster state from its log than its peer does.
#[test]
fn the_first_epoch_of_the_previous_release_yields_the_same_state() {
    let state = serde_json::to_string(&first_epoch(usize::MAX).cluster_state()).unwrap();
    assert_eq!(state, include_str!("../stored/first-epoch/result.json").trim_end());
}

#[test]
fn a_forced_epoch_raises_a_state_of_version_1() {
    let mut log = first_epoch(0);
    assert_eq!(log.cluster_state().unwrap().wire_version, 1);
    log.force_epoch(PermitKind::Fenced, Incarnation(0), Vec::new());
    assert_eq!(
        log.cluster_state().map(|state| (state.wire_version, state.permit)),
        Some((8, Some(PermitKind::Fenced)))
    );
}

/// Harm: two releases found one epoch, and each of them begins it with another cluster state.
#[test]
fn a_founder_of_the_previous_release_gets_no_promise() {
    for (digest, is_older) in [(SETTINGS_DIGEST, true), (SETTINGS_DIGEST ^ 8, false)] {
        let (mut log, peer) = (restore(None, &[]), NodeName::new("h2"));
        let prepare = FoundingMessage::Prepare { round: (1, peer.clone()), digest };
        assert_eq!(log.is_from_older_founder(&prepare), is_older);
        log.handle(&peer, LogMessage::Founding(prepare));
        assert_eq!(log.drain_all().iter().any(|output| matches!(output, LogOutput::Send { .. })), !is_older);
    }
}
