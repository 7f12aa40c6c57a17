//! Tables that the kernel removes when the socket that created them is closed.
//!
//! The name of a table with an owner ends in a space. nft drops the space when it loads a saved rule set, and creates a
//! second table, which ends with that process. With the same name, the kernel would refuse the whole rule set while
//! hearthd is running.

use super::transaction::{GateError, commit};
use super::{Batch, OWNER, TableFamily};
use crate::netlink::Netlink;
use std::sync::atomic::{AtomicBool, Ordering};

/// Whether the kernel has refused the flag `owner`. This is remembered because a refused transaction takes milliseconds.
static LACKS_OWNERS: AtomicBool = AtomicBool::new(false);

/// Starts a transaction on a table that [`create`] has created.
pub fn batch(socket: &Netlink, family: TableFamily, name: &str) -> Batch {
    batch_with_ownership(socket, family, name, !LACKS_OWNERS.load(Ordering::Relaxed))
}

fn batch_with_ownership(socket: &Netlink, family: TableFamily, name: &str, is_owned: bool) -> Batch {
    let name = if is_owned { format!("{name} ") } else { name.to_owned() };
    let mut batch = Batch::new(&name, socket.next_sequence());
    batch.select(family, &name);
    batch
}

/// Creates a table that `socket` owns, and lets `fill` add its contents in the same transaction.
///
/// Linux before 5.12 has no table owners. There the table outlives a killed process, and the next call replaces it.
pub fn create(socket: &Netlink, family: TableFamily, name: &str, fill: impl Fn(&mut Batch)) -> Result<(), GateError> {
    let attempt = |flags: u32| {
        let mut batch = batch_with_ownership(socket, family, name, flags == OWNER);
        if flags != OWNER {
            batch.table(flags);
            batch.delete_table();
        }
        batch.table(flags);
        fill(&mut batch);
        commit(socket, batch)
    };

    if !LACKS_OWNERS.load(Ordering::Relaxed) {
        match attempt(OWNER) {
            Err(error) if matches!(error.refusal_code(), Some(libc::EINVAL | libc::EOPNOTSUPP)) => {}
            result => return result,
        }
    }
    attempt(0).inspect(|()| LACKS_OWNERS.store(true, Ordering::Relaxed))
}

/// Removes a table. It is not an error if a flush of the rule set has removed it already.
pub fn remove(socket: &Netlink, family: TableFamily, name: &str) -> Result<(), GateError> {
    let mut batch = batch(socket, family, name);
    batch.delete_table();
    ignore_missing(commit(socket, batch))
}

/// Treats the removal of a table that does not exist as a success.
pub fn ignore_missing(result: Result<(), GateError>) -> Result<(), GateError> {
    match result {
        Err(error) if error.refusal_code() == Some(libc::ENOENT) => Ok(()),
        result => result,
    }
}
