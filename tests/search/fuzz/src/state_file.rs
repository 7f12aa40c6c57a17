//! An edited state file and journal must be either restored or rejected with an error. On disk each line also has a
//! checksum, so such input can only come from a manual edit or from another version.

use hearth_cib::Entry;
use hearth_ledger::{LogOutput, LogParams, Note, ReplicatedLog};
use hearth_types::{MembershipGeneration, NodeIdentity, NodeName, PermitKind};
use std::time::Duration;

fn log_params() -> LogParams {
    LogParams {
        local: NodeName::new("us"),
        fresh_identity: NodeIdentity(7),
        nodes: vec![NodeName::new("us"), NodeName::new("peer")],
        digest: 1,
        retry_interval: Duration::from_secs(1),
        seed: 1,
    }
}

/// Returns a state file and its journal lines, as written by a node that has continued alone.
fn sample_files() -> (String, Vec<String>) {
    let mut log = ReplicatedLog::restore(log_params(), None, &[]).expect("a node without state");
    log.force_epoch(PermitKind::Unfenced, vec![Entry::Noop]);
    log.store_note(Note::HeardPeer(true));
    log.propose(Entry::Lost { node: NodeName::new("peer"), generation: MembershipGeneration(1) });

    let (mut state, mut lines) = (String::new(), Vec::new());
    for output in log.drain_all() {
        if let LogOutput::Persist { state: snapshot, lines: new_lines, .. } = output {
            state = snapshot.map_or(state, |draft| draft.to_string());
            lines.extend(new_lines);
        }
    }
    (state, lines)
}

pub(crate) fn run(bytes: &[u8]) {
    let (state, lines) = sample_files();
    let mut text = std::iter::once(state).chain(lines).collect::<Vec<_>>().join("\n").into_bytes();
    crate::apply_byte_edits(&mut text, bytes);

    let text = String::from_utf8_lossy(&text).into_owned();
    let mut parts = text.split('\n').map(str::to_owned);
    let state = parts.next();
    let lines: Vec<String> = parts.collect();
    if let Ok(mut log) = ReplicatedLog::restore(log_params(), state.as_deref(), &lines) {
        log.tick();
        log.drain_all();
    }
}

#[test]
fn the_largest_number_at_any_position_causes_no_overflow() {
    let (state, lines) = sample_files();
    let length = state.len() + lines.iter().map(|line| line.len() + 1).sum::<usize>();
    for position in 0..u16::try_from(length).unwrap() {
        let [high, low] = position.to_be_bytes();
        run(&[high, low, 0xfd]);
    }
}
