//! Tests the upgrade of checkpoints from hearth 0.1.0. In that version, the fields that now belong to components of the
//! controller were at the top level.

use crate::pair::RecordedPair;
use hearth_controller::Controller;
use hearth_recording::{checkpoint, resume, state_as_json};
use minicbor::{Decoder, Encoder};
use std::collections::BTreeMap;

/// The top-level fields of 0.1.0, each with the part and field that holds it now.
const LEGACY_FIELDS: &str = "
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

/// The parts that were already structs in 0.1.0, as (current name, old name).
const RENAMED_STRUCTS: [(&str, &str); 5] = [
    ("lease", "keeping"),
    ("epoch", "alone"),
    ("requests", "orders"),
    ("fencing", "fences"),
    ("node_changes", "listing"),
];

/// The fields of those structs that now belong to another part, as (old struct, field, current part).
const MOVED_FIELDS: [(&str, &str, &str); 2] =
    [("alone", "peer_addresses", "cluster"), ("keeping", "announce_burst", "fx")];

/// The fields that 0.1.0 did not have.
const NEW_FIELDS: [&str; 15] = [
    "cluster boot_wall_ms",
    "cluster counted_before",
    "cluster data_returns_end_at",
    "cluster failed_at",
    "cluster heard_from",
    "cluster lease_bounds",
    "dc configured",
    "dc placements",
    "dc plans",
    "resources attributes",
    "resources notices",
    "resources watched_said",
    "installer",
    "merger",
    "rewriting",
];

fn decode_struct(bytes: &[u8]) -> BTreeMap<String, Vec<u8>> {
    let mut decoder = Decoder::new(bytes);
    let count = decoder.map().expect("a struct").expect("of known length");
    let field = |_| {
        let (name, from) = (decoder.str().expect("a name").to_owned(), decoder.position());
        decoder.skip().expect("a value");
        (name, bytes[from..decoder.position()].to_vec())
    };
    (0..count).map(field).collect()
}

fn encode_struct(fields: &BTreeMap<String, Vec<u8>>) -> Vec<u8> {
    let mut encoder = Encoder::new(Vec::new());
    encoder.map(fields.len() as u64).expect("memory");
    for (name, value) in fields {
        encoder.str(name).expect("memory").writer_mut().extend_from_slice(value);
    }
    encoder.into_writer()
}

/// Harm: after an upgrade, the incidents that were recorded before it cannot be replayed.
#[test]
fn checkpoint_of_0_1_0_restores_the_same_controller() {
    let pair = RecordedPair::takeover();
    let controller = &pair.nodes[1].controller;
    // CBOR for false, true, null, and a string of one character.
    let rights: [(&[u8], &[u8], &str); 3] =
        [(&[0xf4], &[0xf6], r#""Missing""#), (&[0xf5], &[0xf6], r#""Held""#), (&[0xf4], b"\x61a", r#"{"UsedOn":"a"}"#)];
    for (held, used_on, right) in rights {
        let resumed = resume(&legacy_checkpoint(controller, held, used_on)).unwrap_or_else(|error| panic!("{error}"));
        let mut expected = state_as_json(controller).expect("an idle controller");
        expected["fencing"]["right"] = serde_json::from_str(right).expect("JSON");
        expected["dc"].as_object_mut().expect("a struct").remove("configured");
        let resumed = state_as_json(&resumed).expect("an idle controller");
        // The planner's budgets are reset.
        expected["dc"]["plans"] = resumed["dc"]["plans"].clone();
        // The lease bounds are read from the stored state with the next input.
        expected["cluster"]["lease_bounds"] = resumed["cluster"]["lease_bounds"].clone();
        assert_eq!(resumed, expected);
    }
}

/// Encodes a controller as 0.1.0 did, with `held` and `used_on` as the two fields of the right to fence.
fn legacy_checkpoint(controller: &Controller, held: &[u8], used_on: &[u8]) -> Vec<u8> {
    let mut parts = decode_struct(&checkpoint(controller).expect("an idle controller"));
    let mut fields_by_part: BTreeMap<String, BTreeMap<String, Vec<u8>>> = BTreeMap::new();
    let mut legacy = BTreeMap::new();

    for (old_name, new_name) in LEGACY_FIELDS.split(',').filter_map(|pair| pair.trim().split_once(": ")) {
        let (part, field) = new_name.split_once(' ').expect("a part and a field");
        let part_fields = fields_by_part.entry(part.to_owned()).or_insert_with(|| decode_struct(&parts[part]));
        legacy.insert(
            old_name.to_owned(),
            part_fields.remove(field).unwrap_or_else(|| panic!("{new_name} is gone: {old_name} cannot be mapped")),
        );
    }

    for (new_name, old_name) in RENAMED_STRUCTS {
        let mut remaining = fields_by_part.remove(new_name).unwrap_or_else(|| decode_struct(&parts[new_name]));
        if let Some(term) = remaining.remove("term") {
            remaining.insert("keep".to_owned(), term);
        }
        if remaining.remove("right").is_some() {
            remaining.extend([("token".to_owned(), held.to_vec()), ("spent_on".to_owned(), used_on.to_vec())]);
        }
        for (_, field, part) in MOVED_FIELDS.iter().filter(|(owner, ..)| *owner == old_name) {
            let value = fields_by_part.get_mut(*part).and_then(|fields| fields.remove(*field));
            remaining.insert((*field).to_owned(), value.unwrap_or_else(|| panic!("{part} {field} is gone")));
        }
        legacy.insert(old_name.to_owned(), encode_struct(&remaining));
        parts.remove(new_name);
    }

    let mut unmapped: Vec<String> = Vec::new();
    for (part, remaining) in fields_by_part {
        parts.remove(&part);
        unmapped.extend(remaining.keys().map(|field| format!("{part} {field}")));
    }
    legacy.insert("due".to_owned(), parts.remove("due").expect("the next deadline"));
    unmapped.extend(parts.into_keys());
    assert_eq!(unmapped, NEW_FIELDS, "a field that 0.1.0 lacks needs a default, and an entry in NEW_FIELDS");
    encode_struct(&legacy)
}
