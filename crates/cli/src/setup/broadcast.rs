//! Tests whether a network delivers broadcasts. Most clouds do not, although their interfaces claim to.

use super::survey::{Interface, Machine, mask};
use crate::remote::quoted;
use crate::trouble::Trouble;
use std::net::Ipv4Addr;

/// The number of broadcast pings. All must arrive, so that an unrelated ping is not mistaken for them.
const PINGS: u64 = 5;
/// Prints the ICMP counters. The kernel counts a broadcast ping even if it does not answer it.
const COUNTERS: &str = "grep '^Icmp:' /proc/net/snmp || true\n";

/// Returns true if broadcasts of the first machine reach all others. `interface` is the first machine's.
///
/// Any doubt, such as a missing `ping` or a firewall that drops it, counts as no, because unicast works everywhere.
///
/// # Errors
/// A machine cannot be reached.
pub(super) fn is_delivered(machines: &[Machine], interface: &Interface) -> Result<bool, Trouble> {
    let Some((first, others)) = machines.split_first().filter(|_| interface.prefix < 31) else { return Ok(false) };
    let counters =
        || others.iter().map(|it| Ok(echo_requests(&it.host.run(COUNTERS)?))).collect::<Result<Vec<_>, Trouble>>();
    let before = counters()?;
    let address = Ipv4Addr::from(u32::from(interface.address) | !mask(interface.prefix));
    let name = quoted(interface.name.as_ref());
    first
        .host
        .run(&format!("ping -b -c {PINGS} -i 0.2 -W 1 -I {} {address} >/dev/null 2>&1 || true\n", name.display()))?;
    Ok(before
        .into_iter()
        .zip(counters()?)
        .all(|(before, after)| before.zip(after).is_some_and(|(b, a)| a >= b + PINGS)))
}

fn echo_requests(counters: &str) -> Option<u64> {
    let mut lines = counters.lines().filter(|line| line.starts_with("Icmp:")).map(str::split_whitespace);
    lines.next()?.zip(lines.next()?).find(|(name, _)| *name == "InEchos")?.1.parse().ok()
}
