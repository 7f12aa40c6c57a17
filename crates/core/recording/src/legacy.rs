//! Upgrades checkpoints of hearth 0.1.0, in which almost all fields of the controller were at the top level.

use minicbor::data::Type;
use minicbor::{Decoder, Encoder, decode, encode};
use std::borrow::Cow;
use std::collections::BTreeMap;

/// A component of the controller, and the locations of its fields in a checkpoint of 0.1.0.
struct ControllerPart {
    name: &'static str,
    /// The name of the struct that held some of the part's fields in 0.1.0; empty if there was none.
    old_name: &'static str,
    /// The fields of the part that were at the top level.
    top_level_fields: &'static [&'static str],
}

const CONTROLLER_PARTS: [ControllerPart; 10] = [
    ControllerPart {
        name: "cluster",
        old_name: "",
        top_level_fields: &[
            "config",
            "digest",
            "local",
            "incarnation",
            "version",
            "members",
            "standing",
            "speech",
            "marks",
            "unlisted",
            "peer_addresses",
            "media_trouble",
            "refused",
            "leaving",
            "last_wake_at",
            "ledger",
            "ahead",
            "disk_failed",
            "writes",
            "ticket",
            "durable_ticket",
            "revoked",
            "admissions",
            "next_keepalive_at",
            "said_pings",
            "shutdown",
        ],
    },
    ControllerPart {
        name: "agreement",
        old_name: "",
        top_level_fields: &["channels", "sessions", "next_ledger_at", "without_dc_since", "asked_at"],
    },
    ControllerPart {
        name: "resources",
        old_name: "",
        top_level_fields: &[
            "executor",
            "told_rights",
            "told_wire",
            "needs_wire",
            "waiting",
            "probes_done",
            "resend_at",
            "last_dc",
            "leased_said",
            "shadow",
            "shadow_probed",
            "guarded",
            "guard_dirty",
        ],
    },
    ControllerPart {
        name: "lease",
        old_name: "keeping",
        top_level_fields: &["watchdog", "self_fence", "slot", "tiebreaker", "gate_trouble", "started"],
    },
    ControllerPart { name: "fencing", old_name: "fences", top_level_fields: &[] },
    ControllerPart { name: "epoch", old_name: "alone", top_level_fields: &["asked", "probed_peers"] },
    ControllerPart { name: "dc", old_name: "", top_level_fields: &["planned", "standings", "failures", "flaps"] },
    ControllerPart { name: "requests", old_name: "orders", top_level_fields: &["last_change_at"] },
    ControllerPart { name: "node_changes", old_name: "listing", top_level_fields: &[] },
    ControllerPart {
        name: "fx",
        old_name: "",
        top_level_fields: &[
            "chronicle",
            "alerts",
            "problems",
            "beat_now",
            "announce_burst",
            "record_changed",
            "volatile_dirty",
        ],
    },
];

/// The fields that have moved from a struct of 0.1.0 to a different part, as (struct, field).
const MOVED_FIELDS: [(&str, &str); 2] = [("alone", "peer_addresses"), ("keeping", "announce_burst")];

/// The fields that have been renamed, as (old name, new name).
const RENAMED_FIELDS: [(&str, &str); 10] = [
    ("standing", "connectivity"),
    ("speech", "wire_versions"),
    ("marks", "rollback"),
    ("ahead", "pending_record"),
    ("keep", "term"),
    ("self_fence", "self_reset"),
    ("slot", "fence_slot"),
    ("tiebreaker", "disk_claim"),
    ("asked", "asked_wire"),
    ("chronicle", "events"),
];

/// Moves the fields of a 0.1.0 checkpoint into their current parts. A newer checkpoint is returned unchanged.
pub(crate) fn upgrade_checkpoint(bytes: &[u8]) -> Result<Cow<'_, [u8]>, decode::Error> {
    let mut fields = decode_fields(bytes)?;
    if fields.contains_key("cluster") {
        return Ok(Cow::Borrowed(bytes));
    }

    for (owner, field) in MOVED_FIELDS {
        let part_fields = fields.get(owner).copied().map(decode_fields).transpose()?.unwrap_or_default();
        fields.extend(part_fields.get_key_value(field));
    }

    let mut parts = Vec::new();
    for ControllerPart { name, old_name, top_level_fields } in CONTROLLER_PARTS {
        let mut part_fields = fields.remove(old_name).map(decode_fields).transpose()?.unwrap_or_default();
        part_fields.extend(top_level_fields.iter().filter_map(|field| fields.remove_entry(field)));
        let used_on = part_fields.remove("spent_on");
        let right = used_on.map(|used_on| encode_fencing_right(part_fields.remove("token"), used_on)).transpose()?;
        let part_fields = part_fields.into_iter().map(|(field, value)| (current_name(field), value));
        parts.push((name, encode_fields(part_fields.chain(right.as_deref().map(|right| ("right", right))))));
    }

    let parts = parts.iter().map(|(name, bytes)| (*name, &bytes[..]));
    Ok(Cow::Owned(encode_fields(fields.into_iter().chain(parts))))
}

/// Encodes the permission to fence from its two fields in 0.1.0: whether it was held, and on which node it was used.
fn encode_fencing_right(held: Option<&[u8]>, used_on: &[u8]) -> Result<Vec<u8>, decode::Error> {
    if Decoder::new(used_on).datatype()? == Type::String {
        return Ok(encode_fields([("UsedOn", used_on)].into_iter()));
    }

    let mut encoder = Encoder::new(Vec::new());
    let is_held = held.map(|held| Decoder::new(held).bool()).transpose()? == Some(true);
    // Writing to a vector cannot fail.
    let _: Result<_, encode::Error<_>> = encoder.str(if is_held { "Held" } else { "Missing" });
    Ok(encoder.into_writer())
}

fn current_name(field: &str) -> &str {
    RENAMED_FIELDS.iter().find(|(old_name, _)| *old_name == field).map_or(field, |(_, new_name)| new_name)
}

/// Splits an encoded struct into its field names and their encoded values.
fn decode_fields(bytes: &[u8]) -> Result<BTreeMap<&str, &[u8]>, decode::Error> {
    let (mut decoder, mut fields) = (Decoder::new(bytes), BTreeMap::new());
    let count = decoder.map()?.ok_or_else(|| decode::Error::message("a checkpoint of unknown length"))?;
    for _ in 0..count {
        let (name, start) = (decoder.str()?, decoder.position());
        decoder.skip()?;
        fields.insert(name, &bytes[start..decoder.position()]);
    }
    Ok(fields)
}

/// Encodes a struct from field names and values that are already encoded.
fn encode_fields<'a>(fields: impl Iterator<Item = (&'a str, &'a [u8])>) -> Vec<u8> {
    let fields: Vec<_> = fields.collect();
    let mut encoder = Encoder::new(Vec::new());
    // Writing to a vector cannot fail.
    let _: Result<_, encode::Error<_>> = encoder.map(fields.len() as u64);
    for (name, value) in fields {
        let _: Result<_, encode::Error<_>> = encoder.str(name);
        encoder.writer_mut().extend_from_slice(value);
    }
    encoder.into_writer()
}
