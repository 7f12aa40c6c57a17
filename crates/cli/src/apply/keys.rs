//! `hearth key rotate` (R-WIRE-3). After each step, every node accepts the key that every other node signs with.

use super::KeyCommand;
use super::cluster::{Cluster, poll, random_id, unexpected};
use crate::page::write_out;
use crate::trouble::{Exit, Trouble};
use hearth_control::{FileOperation, FileResult, KeyStep};
use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

/// A node drops the old key only after it has received a heartbeat with the new one from every peer.
const HEARD_WITHIN: Duration = Duration::from_secs(30);
/// The numbers that a new key may get in authkeys.
const NUMBERS: std::ops::RangeInclusive<u8> = 1..=15;

pub(crate) fn key(socket: &Path, KeyCommand::Rotate: &KeyCommand) -> Result<Exit, Trouble> {
    let cluster = Cluster::open(socket, true)?;
    if let Some(node) = cluster.history.offline.first() {
        let trouble = Trouble::new(Exit::Error, format!("{node} is offline, and could not rejoin without the new key"));
        return Err(trouble.help(format!("start {node} first, or remove it with `hearth node remove {node}`")));
    }
    let (mut used, mut encrypts) = (BTreeSet::new(), false);
    for node in cluster.nodes() {
        let FileResult::Keys { numbers, encrypts: is_encrypting } = cluster.on(node, FileOperation::ListKeys)? else {
            return Err(unexpected(node));
        };
        used.extend(numbers);
        encrypts |= is_encrypting;
    }
    let full = || {
        Trouble::new(Exit::Configuration, "authkeys has no free key number").help("remove an unused key on every node")
    };
    let number = NUMBERS.into_iter().find(|number| !used.contains(number)).ok_or_else(full)?;
    let bytes: [u8; 32] = hearth_runtime::random_bytes().map_err(|error| Trouble::new(Exit::Error, error))?;
    let secret = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
    let rotation = random_id()?;
    let steps = [
        (KeyStep::Add { number, encrypts, secret }, Duration::ZERO),
        (KeyStep::Sign(number), Duration::ZERO),
        (KeyStep::RemoveOthers(number), HEARD_WITHIN),
    ];
    for (step, within) in steps {
        for node in cluster.nodes() {
            poll(within, || cluster.try_on(node, FileOperation::RotateKey(rotation, step.clone())))?.map_err(
                |reason| {
                    Trouble::new(Exit::Error, format!("the key rotation stopped at {node}: {reason}"))
                        .help("the nodes still accept each other's keys; fix the cause, and run the command again")
                },
            )?;
        }
    }
    let (nodes, method) = (cluster.history.online.join(", "), if encrypts { "aes-siv" } else { "sha256" });
    write_out(&format!("The new key (number {number}, {method}) is in use on {nodes}, and the old one is removed.\n"))?;
    Ok(Exit::Done)
}
