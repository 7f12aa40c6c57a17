//! Checks of the addresses and interfaces that the configuration names.

use crate::lex::STRAY_PUNCTUATION;
use crate::report::{error, warning};
use crate::{Diagnostic, Environment};
use alloc::borrow::ToOwned;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::net::{IpAddr, Ipv4Addr};
use core::ops::Range;

/// Returns true if the network with the given address and prefix length contains `peer`.
pub(crate) fn network_contains((ip, prefix_len): (IpAddr, u8), peer: IpAddr) -> bool {
    let shift = |bits: u128, width: u32| bits.checked_shr(width.saturating_sub(u32::from(prefix_len))).unwrap_or(0);
    match (ip, peer) {
        (IpAddr::V4(a), IpAddr::V4(b)) => shift(u32::from(a).into(), 32) == shift(u32::from(b).into(), 32),
        (IpAddr::V6(a), IpAddr::V6(b)) => shift(a.into(), 128) == shift(b.into(), 128),
        _ => false,
    }
}

/// Returns true if `ip` is in the network of any local interface.
pub(crate) fn is_on_link(ip: IpAddr, environment: &dyn Environment) -> bool {
    let names = environment.interfaces();
    let facts = names.iter().filter_map(|name| environment.interface(name));
    facts.flat_map(|facts| facts.addresses).any(|net| network_contains(net, ip))
}

/// Returns an explanation if `text` is numeric but not a valid IPv4 address. The resolver would misread it: 010 as 8,
/// or 10.1 as 10.0.0.1.
pub(crate) fn explain_bad_ipv4(text: &str) -> Option<String> {
    let is_numeric = text.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.');
    if !is_numeric || text.parse::<IpAddr>().is_ok() {
        return None;
    }

    let strip_zeros =
        |part: &str| if part.len() > 1 { part.trim_start_matches('0').to_owned() } else { part.to_owned() };
    let parts: Vec<String> = text.split('.').map(strip_zeros).collect();
    let parts = parts.iter().map(|part| if part.is_empty() { "0" } else { part }).collect::<Vec<_>>().join(".");
    Some(match parts.parse::<Ipv4Addr>() {
        Ok(corrected) => {
            format!("some programs read a number with a leading zero as octal: write {corrected}")
        }
        Err(_) => String::from("an address has four numbers from 0 to 255"),
    })
}

/// Returns the diagnostic for an interface that this node does not have. It is only a warning if the interface may
/// appear later.
pub(crate) fn missing_interface_diagnostic(
    span: Range<usize>,
    name: &str,
    environment: &dyn Environment,
) -> Diagnostic {
    let names = environment.interfaces();
    let title = format!("this node has no interface `{name}`");
    // A name that differs from an existing one only in case or punctuation is a typo, not a future interface.
    if let Some(suggestion) =
        names.iter().find(|existing| existing.eq_ignore_ascii_case(name.trim_matches(STRAY_PUNCTUATION)))
    {
        return error("unknown-interface", span, title).help(format!("write: {suggestion}"));
    }

    // Linux limits interface names to 15 bytes.
    if name.len() > 15 || name.contains(['/', ',', ';']) || name.parse::<IpAddr>().is_ok() {
        return error("unknown-interface", span, title).help(format!("write one of: {}", names.join(", ")));
    }

    warning("unknown-interface", span, title)
        .label("will be used as soon as it exists")
        .help(format!("available interfaces: {}", names.join(", ")))
        .suggest_closest(name, names.iter().map(String::as_str))
}
