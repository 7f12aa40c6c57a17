//! The sentence in `hearth check` and `hearth status` on what a configuration does not protect from.

use crate::Policy;
use alloc::string::{String, ToString};

/// One sentence on what the configured permits do not protect from (R-PAIR-4). `starts_alone`: R-PAIR-6 holds.
pub fn protection(policy: Policy, nodes: usize, starts_alone: bool) -> String {
    if nodes < 2 {
        return "Single node: no other node can take over if it fails.".to_string();
    }
    if policy.fencing && (nodes > 2 || starts_alone) {
        return "Fenced: groups of a lost node fail over once a fence device has confirmed that it is off. If none does, run \
                `hearth node confirm-off NODE`."
            .to_string();
    }
    if policy.fencing {
        return "Fenced: nothing fails over before a fence device has confirmed that the lost node is off. If none does, or if \
                both nodes boot and only one comes up, run `hearth node confirm-off NODE`."
            .to_string();
    }
    if nodes > 2 {
        return "Not fenced: addresses of a lost node fail over when its lease has expired. Everything else that ran there \
                waits until its watchdog has reset it or, without a watchdog, until the node is back."
            .to_string();
    }
    if policy.tiebreaker_ping {
        return "Not fenced: if the nodes lose each other while both still reach the ping nodes, both may run \
            everything until they meet again (split-brain)."
            .to_string();
    }
    if policy.tiebreaker_disk {
        return "Not fenced: in a split the node that holds the disk lock continues. Scripts that do not stop on the other node \
                keep running there, unless its hardware watchdog resets it. If the disk fails too, both nodes stop."
            .to_string();
    }
    if policy.unfenced {
        return "Not fenced: if every link between the nodes fails while both are up, both run everything until they meet \
                again (split-brain)."
            .to_string();
    }
    "No automatic failover: if a node dies, run `hearth node confirm-off NODE` on the other one.".to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_waits_for_a_lost_machine_is_said_beforehand() {
        // R-PAIR-4
        let nothing = Policy { fencing: false, tiebreaker_disk: false, tiebreaker_ping: false, unfenced: false };
        assert!(protection(nothing, 3, false).contains("without a watchdog, until the node is back"));
        assert!(protection(nothing, 2, false).contains("hearth node confirm-off NODE"));
        let fenced = |starts_alone| protection(Policy { fencing: true, ..nothing }, 2, starts_alone);
        assert!(fenced(false).contains("only one comes up") && !fenced(true).contains("only one comes up"));
    }
}
