//! Checkpoints of hearth 0.1.0: it had all fields beside each other that belong to a part now.

use crate::pair::Pair;
use hearth_controller::Controller;
use hearth_recording::{checkpoint, resume, state};
use minicbor::{Decoder, Encoder};
use std::collections::BTreeMap;

/// What 0.1.0 wrote, and where it stands now.
const WROTE: &str = "
    config: cluster config, digest: cluster digest, local: cluster local, incarnation: cluster incarnation,
    version: cluster version, members: cluster members, ledger: cluster ledger, executor: resources executor,
    standing: cluster connectivity, watchdog: lease watchdog, self_fence: lease self_reset, slot: lease fence_slot,
    tiebreaker: lease disk_claim, speech: cluster wire_versions, unlisted: cluster unlisted, marks: cluster rollback,
    chronicle: fx events, channels: agreement channels, sessions: agreement sessions, resend_at: resources resend_at,
    last_dc: resources last_dc, probes_done: resources probes_done, ahead: cluster pending_record,
    shadow: resources shadow, standings: dc standings, said_pings: cluster said_pings,
    media_trouble: cluster media_trouble, refused: cluster refused, gate_trouble: lease gate_trouble,
    leaving: cluster leaving, shutdown: cluster shutdown, guarded: resources guarded, guard_dirty: resources guard_dirty,
    volatile_dirty: fx volatile_dirty, asked: epoch asked_wire, probed_peers: epoch probed_peers, ticket: cluster ticket,
    next_keepalive_at: cluster next_keepalive_at, next_ledger_at: agreement next_ledger_at,
    without_dc_since: agreement without_dc_since, last_wake_at: cluster last_wake_at, beat_now: fx beat_now,
    record_changed: fx record_changed, started: lease started, told_rights: resources told_rights,
    told_wire: resources told_wire, needs_wire: resources needs_wire, shadow_probed: resources shadow_probed,
    planned: dc planned, disk_failed: cluster disk_failed, writes: cluster writes, durable_ticket: cluster durable_ticket,
    revoked: cluster revoked, admissions: cluster admissions, asked_at: agreement asked_at,
    leased_said: resources leased_said, last_change_at: requests last_change_at, failures: dc failures, flaps: dc flaps,
    waiting: resources waiting, problems: fx problems, alerts: fx alerts";

/// Parts that were structs already, under another name.
const WERE: [(&str, &str); 5] = [
    ("lease", "keeping"),
    ("epoch", "alone"),
    ("requests", "orders"),
    ("fencing", "fences"),
    ("node_changes", "listing"),
];

/// Their fields that another part has now.
const ELSEWHERE: [(&str, &str, &str); 2] =
    [("alone", "peer_addresses", "cluster"), ("keeping", "announce_burst", "fx")];

/// What 0.1.0 did not have.
const NEW: [&str; 15] = [
    "cluster boot_wall_ms",
    "cluster counted_before",
    "cluster failed_at",
    "cluster heard_from",
    "cluster lease_bounds",
    "dc configured",
    "dc placements",
    "dc plans",
    "dc stop_reasons",
    "resources attributes",
    "resources notices",
    "resources watched_said",
    "installer",
    "merger",
    "rewriting",
];

fn fields(bytes: &[u8]) -> BTreeMap<String, Vec<u8>> {
    let mut decoder = Decoder::new(bytes);
    let count = decoder.map().expect("a struct").expect("of known length");
    let field = |_| {
        let (name, from) = (decoder.str().expect("a name").to_owned(), decoder.position());
        decoder.skip().expect("a value");
        (name, bytes[from..decoder.position()].to_vec())
    };
    (0..count).map(field).collect()
}

fn as_struct(fields: &BTreeMap<String, Vec<u8>>) -> Vec<u8> {
    let mut encoder = Encoder::new(Vec::new());
    encoder.map(fields.len() as u64).expect("memory");
    for (name, value) in fields {
        encoder.str(name).expect("memory").writer_mut().extend_from_slice(value);
    }
    encoder.into_writer()
}

/// Harm: after an upgrade nobody can replay what went wrong before it.
#[test]
fn a_checkpoint_of_0_1_0_makes_the_same_node() {
    let pair = Pair::takeover();
    let controller = &pair.nodes[1].controller;
    // CBOR: false, true, null, and a string of one letter.
    let rights: [(&[u8], &[u8], &str); 3] =
        [(&[0xf4], &[0xf6], r#""Missing""#), (&[0xf5], &[0xf6], r#""Held""#), (&[0xf4], b"\x61a", r#"{"UsedOn":"a"}"#)];
    for (held, used_on, right) in rights {
        let resumed = resume(&as_0_1_0_wrote(controller, held, used_on)).unwrap_or_else(|why| panic!("{why}"));
        let mut wanted = state(controller).expect("at rest");
        wanted["fencing"]["right"] = serde_json::from_str(right).expect("JSON");
        wanted["dc"]
            .as_object_mut()
            .expect("a struct")
            .retain(|name, _| !["configured", "stop_reasons"].contains(&name.as_str()));
        let resumed = state(&resumed).expect("at rest");
        // The planner's budgets begin anew.
        wanted["dc"]["plans"] = resumed["dc"]["plans"].clone();
        // The lease bounds are read from the stored state with the next input.
        wanted["cluster"]["lease_bounds"] = resumed["cluster"]["lease_bounds"].clone();
        assert_eq!(resumed, wanted);
    }
}

/// The node with that right to fence, which were two fields.
fn as_0_1_0_wrote(controller: &Controller, held: &[u8], used_on: &[u8]) -> Vec<u8> {
    let mut parts = fields(&checkpoint(controller).expect("it is at rest"));
    let mut of_parts: BTreeMap<String, BTreeMap<String, Vec<u8>>> = BTreeMap::new();
    let mut former = BTreeMap::new();
    for (was, now) in WROTE.split(',').filter_map(|pair| pair.trim().split_once(": ")) {
        let (part, field) = now.split_once(' ').expect("a part and a field");
        let of_part = of_parts.entry(part.to_owned()).or_insert_with(|| fields(&parts[part]));
        former.insert(
            was.to_owned(),
            of_part.remove(field).unwrap_or_else(|| panic!("{now} is gone: {was} has no place")),
        );
    }
    for (now, was) in WERE {
        let mut rest = of_parts.remove(now).unwrap_or_else(|| fields(&parts[now]));
        if let Some(term) = rest.remove("term") {
            rest.insert("keep".to_owned(), term);
        }
        if rest.remove("right").is_some() {
            rest.extend([("token".to_owned(), held.to_vec()), ("spent_on".to_owned(), used_on.to_vec())]);
        }
        for (_, field, part) in ELSEWHERE.iter().filter(|(of, ..)| *of == was) {
            let value = of_parts.get_mut(*part).and_then(|fields| fields.remove(*field));
            rest.insert((*field).to_owned(), value.unwrap_or_else(|| panic!("{part} {field} is gone")));
        }
        former.insert(was.to_owned(), as_struct(&rest));
        parts.remove(now);
    }
    let mut left: Vec<String> = Vec::new();
    for (part, rest) in of_parts {
        parts.remove(&part);
        left.extend(rest.keys().map(|field| format!("{part} {field}")));
    }
    former.insert("due".to_owned(), parts.remove("due").expect("the next deadline"));
    left.extend(parts.into_keys());
    assert_eq!(left, NEW, "0.1.0 did not write that: it needs a default, and its place here");
    as_struct(&former)
}
