//! `hearth key rotate`: replaces the authentication key in three steps (R-WIRE-3). At every step, each node accepts the
//! keys that all other nodes sign with, so no heartbeat is rejected.

use super::KeyCommand;
use super::cluster::{ClusterClient, unexpected_response};
use crate::error::{CliError, Exit};
use crate::output::{quote_argument, write_stdout};
use hearth_api::{FileOperation, FileResult, KeyStep};
use hearth_runtime::{poll_until_ok, random_json_id};
use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

/// The time limit for removing the old key. A node removes it only after it has received a heartbeat with the new key
/// from every peer.
const NEW_KEY_TIMEOUT: Duration = Duration::from_secs(30);
/// The numbers that a new key may get in authkeys.
const KEY_NUMBERS: std::ops::RangeInclusive<u8> = 1..=15;

pub(crate) fn rotate_key(socket: &Path, KeyCommand::Rotate: &KeyCommand) -> Result<Exit, CliError> {
    let cluster = ClusterClient::open(socket, true)?;
    if let Some(node) = cluster.history.offline.first() {
        let error = CliError::new(Exit::Error, format!("{node} is offline, and could not rejoin without the new key"));
        return Err(
            error.help(format!("start {node} first, or remove it with `hearth node remove {}`", quote_argument(node)))
        );
    }

    let (mut used, mut encrypts) = (BTreeSet::new(), false);
    for node in cluster.history.online_nodes() {
        let FileResult::Keys { numbers, encrypts: is_encrypting } = cluster.run_on(node, FileOperation::ListKeys)?
        else {
            return Err(unexpected_response(node));
        };
        used.extend(numbers);
        encrypts |= is_encrypting;
    }

    let no_free_number = || {
        CliError::new(Exit::Configuration, "authkeys has no free key number").help("remove an unused key on every node")
    };
    let number = KEY_NUMBERS.into_iter().find(|number| !used.contains(number)).ok_or_else(no_free_number)?;
    let bytes: [u8; 32] =
        hearth_runtime::random_bytes().map_err(|error| CliError::new(Exit::Error, error.to_string()))?;
    let secret = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
    let rotation = random_json_id().map_err(|error| CliError::new(Exit::Error, error.to_string()))?;

    let steps = [
        (KeyStep::Add { number, encrypts, secret }, Duration::ZERO),
        (KeyStep::Sign(number), Duration::ZERO),
        (KeyStep::RemoveOthers(number), NEW_KEY_TIMEOUT),
    ];
    for (step, timeout) in steps {
        for node in cluster.history.online_nodes() {
            let result =
                poll_until_ok(timeout, || cluster.try_run_on(node, FileOperation::RotateKey(rotation, step.clone())))?;
            result.map_err(|reason| {
                CliError::new(Exit::Error, format!("the key rotation stopped at {node}: {reason}"))
                    .help("the nodes still accept each other's keys; fix the cause, and run the command again")
            })?;
        }
    }

    let (nodes, method) = (cluster.history.online.join(", "), if encrypts { "aes-siv" } else { "sha256" });
    write_stdout(&format!(
        "The new key (number {number}, {method}) is in use on {nodes}, and the old one is removed.\n"
    ))?;
    Ok(Exit::Success)
}
