//! Lists the records of a recording that another release wrote. This release would make other decisions from them.

use super::{ReplayOptions, StopPoint, load};
use crate::error::{CliError, Exit};
use crate::output::write_stdout;
use crate::report::recording::RecordedStrings;
use hearth_config::Secrets;
use hearth_display::{OutputStyle, clock, sanitize};
use hearth_recording::{ReadError, StoredHead, StoredReader, StoredRecord, cbor_to_json};
use serde_json::{Value, json};

/// Prints one line for each record, or explains why an option needs the release that wrote `head`.
pub(super) fn run(
    reader: StoredReader<'_>,
    head: &StoredHead,
    options: &ReplayOptions,
    style: &OutputStyle,
) -> Result<Exit, CliError> {
    let reason = ReadError::OtherRelease(sanitize(&head.version).into());
    let note = format!("{}: {reason}", options.file.display());
    if options.compare {
        // JSON, not in the manual: some of the members of a comparison.
        let result = json!({ "schema": 1, "node": head.node.as_str(), "incarnation": head.incarnation.to_string(),
                             "version": head.version, "inputs": 0, "agrees": false, "differs_at": null });
        write_stdout(&if options.json { format!("{result}\n") } else { format!("Not compared: {note}.\n") })?;
        return Ok(Exit::Negative);
    }
    let until_ms = match StopPoint::from_options(options, head.wall_ms, style)? {
        StopPoint::End if !options.step => u64::MAX,
        StopPoint::WallTime(wall_ms) if !options.step => wall_ms,
        _ => {
            let help = "leave out --step, and give --until only a time, to list the stored records";
            return Err(CliError::new(Exit::Error, note).help(help));
        }
    };

    // Search the whole recording first, because a script may print a password before any record reveals it as one.
    let to_cli_error = |error: ReadError| load::replay_error(&options.file, error.into());
    let mut secrets = Secrets::default();
    RecordedStrings::find(reader.clone().flatten()).map_err(to_cli_error)?.collect_secrets(&mut secrets);

    if !options.json {
        write_stdout(&format!("{note}. These are its stored records:\n"))?;
    }
    let (mut now, mut wall_reference) = (head.at, (head.at, head.wall_ms));
    for record in reader {
        let (kind, content) = match record.map_err(to_cli_error)? {
            StoredRecord::Head(StoredHead { version, node, incarnation, at, wall_ms, .. }) => {
                (now, wall_reference) = (at, (at, wall_ms));
                // JSON, not in the manual: the `content` of a record, which is internal.
                ("head", json!({ "version": version, "node": node.as_str(), "incarnation": incarnation.to_string() }))
            }
            StoredRecord::Input { at, bytes, .. } => {
                now = at;
                ("input", mask(cbor_to_json(&bytes).map_err(to_cli_error)?, "", &secrets))
            }
            StoredRecord::WallTime(at, wall_ms) => {
                (now, wall_reference) = (at, (at, wall_ms));
                ("clock", Value::Null)
            }
            // JSON, not in the manual: the `content` of a record, which is internal.
            StoredRecord::Gap(inputs) => ("gap", json!({ "missing": inputs })),
            StoredRecord::End => ("end", Value::Null),
        };

        let wall_ms = wall_reference.1.saturating_add(now.since(wall_reference.0).as_millis() as u64);
        let line = if options.json {
            // JSON, not in the manual: a stored record of another release, which is listed for debugging.
            json!({ "wall_ms": wall_ms, "at_ns": now.0, "record": kind, "content": content }).to_string()
        } else {
            let time = clock::local_time(wall_ms, &style.zone);
            sanitize(&format!("{}  {kind:5}  {content}", time.strftime("%Y-%m-%d %H:%M:%S.%3f"))).into_owned()
        };
        if wall_ms > until_ms || !write_stdout(&(line + "\n"))? {
            break;
        }
    }
    Ok(Exit::Success)
}

/// Masks the secrets in the value of the member `name`. Bytes and lists of arguments are omitted, because a password in
/// them cannot always be recognised. IP addresses are the only bytes that are shown.
fn mask(value: Value, name: &str, secrets: &Secrets) -> Value {
    let mask_text = |text: &str| secrets.mask_external(text.as_bytes());
    match value {
        Value::String(text) => mask_text(&text).into(),
        Value::Array(ref items) if items.is_empty() || matches!(name, "V4" | "V6") => value,
        Value::Array(items) if name == "args" || items.iter().all(Value::is_u64) => {
            format!("({} omitted)", items.len()).into()
        }
        Value::Array(items) => items.into_iter().map(|item| mask(item, "", secrets)).collect(),
        Value::Object(members) => {
            members.into_iter().map(|(name, value)| (mask_text(&name), mask(value, &name, secrets))).collect()
        }
        _ => value,
    }
}
