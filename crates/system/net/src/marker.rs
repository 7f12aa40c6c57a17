//! Recognises the addresses and routes that a hearthd has added.

use crate::link::Address;
use std::time::Duration;

/// The `proto` number that marks Hearth's routes and addresses.
pub(crate) const HEARTH_PROTOCOL: u8 = 104;
/// The longest lifetime of an address that may have been added by hearthd without a protocol number.
pub const MAX_UNMARKED_LIFETIME: Duration = Duration::from_secs(600);

/// Returns true if the address looks like one that a hearthd added.
pub fn looks_like_virtual_ip(address: &Address) -> bool {
    match address.protocol {
        Some(number) => number == HEARTH_PROTOCOL,
        None => address.valid_for.is_some_and(|remaining| remaining <= MAX_UNMARKED_LIFETIME),
    }
}
