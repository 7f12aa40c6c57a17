//! Tables that the kernel removes when the socket that created them is closed.
//!
//! The name of an owned table ends in a space. When nft loads a saved rule set, it drops the space and creates a second
//! table, which disappears when nft exits. If both tables had the same name, the kernel would refuse the whole rule set
//! while hearthd is running.

use super::transaction::{GateError, commit_batch};
use super::{NftBatch, OWNER, TableFamily};
use crate::netlink::Netlink;
use std::sync::atomic::{AtomicBool, Ordering};

/// Whether the kernel has refused the flag `owner`. This is remembered because a refused transaction takes milliseconds.
static KERNEL_LACKS_TABLE_OWNERS: AtomicBool = AtomicBool::new(false);

/// Starts a transaction on a table that [`create_owned_table`] has created.
pub fn begin_batch(socket: &Netlink, family: TableFamily, name: &str) -> NftBatch {
    batch_with_ownership(socket, family, name, !KERNEL_LACKS_TABLE_OWNERS.load(Ordering::Relaxed))
}

fn batch_with_ownership(socket: &Netlink, family: TableFamily, name: &str, is_owned: bool) -> NftBatch {
    let name = if is_owned { format!("{name} ") } else { name.to_owned() };
    let mut batch = NftBatch::new(&name, socket.next_sequence());
    batch.select_table(family, &name);
    batch
}

/// Creates a table that `socket` owns, and lets `fill` add its contents in the same transaction.
///
/// Linux before 5.12 has no table owners. There the table outlives a killed process, and the next call replaces it.
pub fn create_owned_table(
    socket: &Netlink,
    family: TableFamily,
    name: &str,
    fill: impl Fn(&mut NftBatch),
) -> Result<(), GateError> {
    let attempt = |flags: u32| {
        let mut batch = batch_with_ownership(socket, family, name, flags == OWNER);
        if flags != OWNER {
            batch.create_table(flags);
            batch.delete_table();
        }
        batch.create_table(flags);
        fill(&mut batch);
        commit_batch(socket, batch)
    };

    if !KERNEL_LACKS_TABLE_OWNERS.load(Ordering::Relaxed) {
        match attempt(OWNER) {
            Err(error) if matches!(error.refusal_code(), Some(libc::EINVAL | libc::EOPNOTSUPP)) => {}
            result => return result,
        }
    }
    attempt(0).inspect(|()| KERNEL_LACKS_TABLE_OWNERS.store(true, Ordering::Relaxed))
}

/// Removes a table. It is not an error if a flush of the rule set has removed it already.
pub fn remove_owned_table(socket: &Netlink, family: TableFamily, name: &str) -> Result<(), GateError> {
    let mut batch = begin_batch(socket, family, name);
    batch.delete_table();
    ignore_missing(commit_batch(socket, batch))
}

/// Treats the removal of a table that does not exist as a success.
pub fn ignore_missing(result: Result<(), GateError>) -> Result<(), GateError> {
    match result {
        Err(error) if error.refusal_code() == Some(libc::ENOENT) => Ok(()),
        result => result,
    }
}
