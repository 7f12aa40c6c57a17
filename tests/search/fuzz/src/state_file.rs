//! A state file and the journal behind it, with some bytes of it changed: read, or refused with a reason. (On disk each line has
//! a sum besides: what comes here is what somebody wrote by hand, or another version.)

use hearth_cib::Entry;
use hearth_ledger::{Ledger, LedgerOut, Params};
use hearth_types::{Admission, NodeIdentity, NodeName, PermitKind};
use std::time::Duration;

fn params() -> Params {
    Params {
        local: NodeName::new("us"),
        fresh_identity: NodeIdentity(7),
        nodes: vec![NodeName::new("us"), NodeName::new("peer")],
        digest: 1,
        retry: Duration::from_secs(1),
        seed: 1,
    }
}

/// A state file and the lines behind it, as a node writes them that went on alone.
fn written() -> (String, Vec<String>) {
    let mut ledger = Ledger::restore(params(), None, &[]).expect("a node without state");
    ledger.force(PermitKind::Unfenced, vec![Entry::Noop]);
    ledger.set_heard_peer(true);
    ledger.propose(Entry::Lost { node: NodeName::new("peer"), admission: Admission(1) });
    let (mut state, mut lines) = (String::new(), Vec::new());
    for out in ledger.settle() {
        if let LedgerOut::Persist { state: whole, lines: more, .. } = out {
            state = whole.map_or(state, |draft| draft.to_string());
            lines.extend(more);
        }
    }
    (state, lines)
}

pub(crate) fn run(bytes: &[u8]) {
    let (state, lines) = written();
    let mut text = std::iter::once(state).chain(lines).collect::<Vec<_>>().join("\n").into_bytes();
    crate::edit(&mut text, bytes);
    let text = String::from_utf8_lossy(&text).into_owned();
    let mut all = text.split('\n').map(str::to_owned);
    let state = all.next();
    let lines: Vec<String> = all.collect();
    if let Ok(mut ledger) = Ledger::restore(params(), state.as_deref(), &lines) {
        ledger.tick();
        ledger.settle();
    }
}

#[test]
fn the_largest_number_at_any_position_causes_no_overflow() {
    let (state, lines) = written();
    let length = state.len() + lines.iter().map(|line| line.len() + 1).sum::<usize>();
    for position in 0..u16::try_from(length).unwrap() {
        let [high, low] = position.to_be_bytes();
        run(&[high, low, 0xfd]);
    }
}
