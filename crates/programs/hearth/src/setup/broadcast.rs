//! Tests whether a network delivers broadcasts. Most clouds do not, although their interfaces claim to.

use super::survey::{Interface, SurveyedNode, netmask};
use crate::error::CliError;
use hearth_display::shell_quote;
use std::net::Ipv4Addr;

/// The number of broadcast pings. All must arrive, so that an unrelated ping is not mistaken for them.
const PING_COUNT: u64 = 5;
/// Prints the ICMP counters. The kernel counts a broadcast ping even if it does not answer it.
const ICMP_COUNTERS_SCRIPT: &str = "grep '^Icmp:' /proc/net/snmp || true\n";

/// Returns true if broadcasts from the first node reach all others. `interface` belongs to the first node.
///
/// In case of doubt, such as a missing `ping` or a firewall that drops it, the result is false, because unicast works
/// everywhere.
///
/// # Errors
/// Fails if a node is not reachable.
pub(super) fn is_broadcast_delivered(nodes: &[SurveyedNode], interface: &Interface) -> Result<bool, CliError> {
    let Some((first, others)) = nodes.split_first().filter(|_| interface.prefix < 31) else { return Ok(false) };
    let counters = || {
        others
            .iter()
            .map(|node| Ok(count_echo_requests(&node.host.run_script(ICMP_COUNTERS_SCRIPT)?)))
            .collect::<Result<Vec<_>, CliError>>()
    };
    let before = counters()?;

    let address = Ipv4Addr::from(u32::from(interface.address) | !netmask(interface.prefix));
    let name = shell_quote(interface.name.as_ref());
    first.host.run_script(&format!(
        "ping -b -c {PING_COUNT} -i 0.2 -W 1 -I {} {address} >/dev/null 2>&1 || true\n",
        name.display()
    ))?;

    let has_received_all = |(before, after): (Option<u64>, Option<u64>)| {
        before.zip(after).is_some_and(|(before, after)| after >= before + PING_COUNT)
    };
    Ok(before.into_iter().zip(counters()?).all(has_received_all))
}

/// Returns the number of ICMP echo requests received, from the `Icmp:` lines of /proc/net/snmp.
fn count_echo_requests(counters: &str) -> Option<u64> {
    let mut lines = counters.lines().filter(|line| line.starts_with("Icmp:")).map(str::split_whitespace);
    let (names, values) = (lines.next()?, lines.next()?);
    let (_, count) = names.zip(values).find(|(name, _)| *name == "InEchos")?;
    count.parse().ok()
}
