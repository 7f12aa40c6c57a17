//! The only implementation of the table that decides whether this node has a lease, and until when (protocol section
//! 3).

use hearth_cib::MIN_VOTERS_FOR_LEASES;
use hearth_types::Timestamp;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The inputs of the lease rules.
#[derive(Clone, Debug)]
pub(crate) struct LeaseInputs {
    pub now: Timestamp,
    /// The number of voters in the epoch, or `None` if this node has no epoch.
    pub voters: Option<usize>,
    /// True if this node is in the epoch, either as a voter or under a lease from the voters.
    pub is_member: bool,
    /// True if this node is isolated (R-MEM-7).
    pub isolated: bool,
    /// True if a tiebreaker is configured on this node, or the peer reports one.
    pub has_tiebreaker: bool,
    /// True if the local tiebreaker is a disk.
    pub has_disk_tiebreaker: bool,
    /// True if the peer now holds the disk lock under which this node began to run alone.
    pub peer_took_disk_lock: bool,
    /// The creation time of the newest local heartbeat that the peer has acknowledged.
    pub acknowledged_at: Option<Timestamp>,
    /// The end of the lease that the tiebreaker grants this node.
    pub tiebreaker_lease_end: Option<Timestamp>,
    /// The end of the previous daemon's lease, as read from `/run` (R-TAKE-4).
    pub inherited_lease_end: Option<Timestamp>,
    /// The end of the lease that a majority has granted, in an epoch of three or more voters (R-LEASE-1).
    pub majority_lease_end: Option<Timestamp>,
    /// True if this node needs no majority: ha.cf has `quorum no`, and no voter has revoked the node (R-PAIR-7).
    pub needs_no_majority: bool,
    /// True if the cluster state marks this node as lost, which ends a majority lease at once (R-MEM-6).
    pub is_declared_lost: bool,
    /// The time until which this node's slot on the shared disk lets it keep resources, or `None` if it has no slot.
    pub slot_lease_end: Option<Timestamp>,
    /// The duration of a lease (L in the protocol).
    pub lease_duration: Duration,
}

/// The time for which a node may keep its resources.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum LeaseTerm {
    /// The node has no lease, and must stop its resources (R-LEASE-5).
    No,
    /// The lease ends at this time.
    Until(Timestamp),
    /// The lease has no time limit.
    Unbound,
}

impl LeaseTerm {
    /// Returns how long addresses may answer from `now` without a renewal (R-LEASE-8). The result is at most `lease`.
    pub(crate) fn gate_duration(self, now: Timestamp, lease: Duration) -> Duration {
        match self {
            LeaseTerm::No => Duration::ZERO,
            LeaseTerm::Until(end) => end.since(now).min(lease),
            LeaseTerm::Unbound => lease,
        }
    }

    /// Returns true if the node may keep its resources at `now`.
    pub(crate) fn is_valid_at(self, now: Timestamp) -> bool {
        match self {
            LeaseTerm::No => false,
            LeaseTerm::Until(end) => now < end,
            LeaseTerm::Unbound => true,
        }
    }
}

/// Returns this node's lease, according to the table in protocol section 3.
///
/// A fencing slot on a shared disk never grants a lease, but can end any lease. A peer that fences this node relies on
/// the lease ending when the slot has not been read for too long.
pub(crate) fn lease_term(inputs: &LeaseInputs) -> LeaseTerm {
    let term = term_without_slot(inputs);
    let Some(slot_until) = inputs.slot_lease_end else { return term };
    match term {
        LeaseTerm::No => LeaseTerm::No,
        _ if inputs.now >= slot_until => LeaseTerm::No,
        LeaseTerm::Until(end) => LeaseTerm::Until(end.min(slot_until)),
        LeaseTerm::Unbound => LeaseTerm::Until(slot_until),
    }
}

/// Evaluates the lease rules without the limit that the disk slot imposes.
fn term_without_slot(inputs: &LeaseInputs) -> LeaseTerm {
    let inherited = inputs.inherited_lease_end.filter(|end| inputs.now < *end).map_or(LeaseTerm::No, LeaseTerm::Until);
    if inputs.isolated {
        return LeaseTerm::No;
    }

    match inputs.voters {
        None => inherited,
        Some(_) if !inputs.is_member => inherited,
        Some(1) if !inputs.peer_took_disk_lock => LeaseTerm::Unbound,
        Some(2) if !inputs.has_tiebreaker => LeaseTerm::Unbound,
        Some(MIN_VOTERS_FOR_LEASES..) if inputs.needs_no_majority && !inputs.is_declared_lost => LeaseTerm::Unbound,
        Some(MIN_VOTERS_FOR_LEASES..) => {
            // A lease that a majority granted to the previous daemon stays valid until its end. The new daemon needs
            // that time to reach a majority: with five voters, for example, contact with one peer is not enough.
            let end = inputs
                .majority_lease_end
                .max(inputs.inherited_lease_end)
                .filter(|end| inputs.now < *end && !inputs.is_declared_lost);
            end.map_or(LeaseTerm::No, LeaseTerm::Until)
        }
        Some(_) => {
            let acknowledged = inputs.acknowledged_at.map(|at| at + inputs.lease_duration);
            let end = acknowledged.max(inputs.tiebreaker_lease_end).max(inputs.inherited_lease_end);
            end.filter(|end| inputs.now < *end).map_or(LeaseTerm::No, LeaseTerm::Until)
        }
    }
}

/// Returns true if only the ping nodes can be granting the lease: the epoch has two voters, and the peer's
/// acknowledgement has expired. A disk tiebreaker is excluded, because the disk shows which node has continued.
pub(crate) fn depends_on_ping_nodes(inputs: &LeaseInputs) -> bool {
    let acknowledged = inputs.acknowledged_at.is_some_and(|at| inputs.now < at + inputs.lease_duration);
    inputs.voters == Some(2) && inputs.has_tiebreaker && !inputs.has_disk_tiebreaker && !acknowledged
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::table::{compare, decisions, flag, input};

    const LEASE_DURATION: Duration = Duration::from_millis(400);

    fn at(ms: u64) -> Timestamp {
        Timestamp(ms * 1_000_000)
    }

    fn lease_inputs() -> LeaseInputs {
        LeaseInputs {
            now: at(1000),
            voters: Some(2),
            is_member: true,
            isolated: false,
            has_tiebreaker: false,
            has_disk_tiebreaker: false,
            peer_took_disk_lock: false,
            acknowledged_at: None,
            tiebreaker_lease_end: None,
            inherited_lease_end: None,
            majority_lease_end: None,
            needs_no_majority: false,
            is_declared_lost: false,
            slot_lease_end: None,
            lease_duration: LEASE_DURATION,
        }
    }

    /// Describes a lease term for the table. The exhaustive match forces a new variant to be added here.
    fn describe_term(term: LeaseTerm, ends: &[(Timestamp, &str)]) -> String {
        match term {
            LeaseTerm::No => "no".into(),
            LeaseTerm::Unbound => "yes, no lease binds".into(),
            LeaseTerm::Until(end) => {
                let label = ends.iter().find(|(at, _)| *at == end).map_or("?", |(_, name)| name);
                format!("until {label}")
            }
        }
    }

    /// Compares the rules with the table of protocol section 3, row by row.
    #[test]
    fn lease_table_covers_every_input_combination() {
        const PAST: u64 = 900;
        let moment = |choice: usize, future_ms: u64| {
            [None, Some(PAST), Some(future_ms)][choice].map(|ms| Timestamp(ms * 1_000_000))
        };
        let columns = [
            input("voters", &["no epoch", "1", "2", "3", "4", "5", "6", "7"]),
            flag("takes part"),
            flag("isolated"),
            flag("tiebreaker"),
            flag("the claim is the other one's"),
            flag("lost"),
            flag("quorum no"),
            input("lease", &["none", "over", "runs"]),
            input("peer vouched", &["never", "a lease ago", "since"]),
            input("targets favour", &["never", "before", "now"]),
            input("left by the run before", &["nothing", "over", "runs"]),
            input("own slot", &["has none", "too long ago, or a pill", "looked at"]),
        ];

        let text = decisions(&columns, "may it keep what it holds", |chosen| {
            let &[
                voters,
                participates,
                isolated,
                tiebreaker,
                superseded,
                lost,
                needs_no_majority,
                lease,
                acknowledged,
                favoured,
                inherited,
                slot,
            ] = chosen
            else {
                unreachable!("twelve inputs")
            };

            let inputs = LeaseInputs {
                now: at(1000),
                voters: (voters > 0).then_some(voters),
                is_member: participates == 1,
                isolated: isolated == 1,
                has_tiebreaker: tiebreaker == 1,
                has_disk_tiebreaker: false,
                peer_took_disk_lock: superseded == 1,
                // The resulting lease ends L after the acknowledgement.
                acknowledged_at: moment(acknowledged, 1100).map(|at| at.saturating_sub(LEASE_DURATION)),
                tiebreaker_lease_end: moment(favoured, 1200),
                inherited_lease_end: moment(inherited, 1300),
                majority_lease_end: moment(lease, 1400),
                needs_no_majority: needs_no_majority == 1,
                is_declared_lost: lost == 1,
                slot_lease_end: moment(slot, 1050),
                lease_duration: LEASE_DURATION,
            };

            let term = lease_term(&inputs);
            assert_eq!(term.is_valid_at(inputs.now), term != LeaseTerm::No, "an expired lease must be `No`");
            assert!(
                term.gate_duration(inputs.now, LEASE_DURATION) <= LEASE_DURATION,
                "a gate is never open for longer than a lease"
            );
            let ends = [
                (at(1100), "the vouch is a lease old"),
                (at(1200), "the favour ends"),
                (at(1300), "the run before had said"),
                (at(1400), "the lease ends"),
                (at(1050), "the slot must be looked at again"),
            ];
            describe_term(term, &ends)
        });

        let head = "Whether a node may keep what it holds, and its gate stays open (protocol section 3): all that `rules::lease_term`\n\
                    reads. Where several carry it, the one that ends last. left by the run before: what the daemon that ran\n\
                    before this one had a right to, while this one does not know yet how things stand. own slot: on the disk of `stonith disk`.";
        compare("keep.txt", head, &text);
    }

    #[test]
    fn death_of_a_standby_does_not_end_the_owners_lease() {
        assert_eq!(lease_term(&lease_inputs()), LeaseTerm::Unbound);
        assert_eq!(lease_term(&LeaseInputs { voters: Some(1), ..lease_inputs() }), LeaseTerm::Unbound);
    }

    #[test]
    fn lease_ends_when_the_disk_slot_is_not_read_in_time() {
        for voters in [1, 2] {
            let owner = LeaseInputs { voters: Some(voters), slot_lease_end: Some(at(1500)), ..lease_inputs() };
            assert_eq!(lease_term(&owner), LeaseTerm::Until(at(1500)));
            assert_eq!(lease_term(&LeaseInputs { now: at(1500), ..owner.clone() }), LeaseTerm::No);
            assert_eq!(
                lease_term(&LeaseInputs { isolated: true, ..owner }),
                LeaseTerm::No,
                "a slot must not grant a lease"
            );
        }
        let leased = LeaseInputs {
            voters: Some(3),
            majority_lease_end: Some(at(1200)),
            slot_lease_end: Some(at(1100)),
            ..lease_inputs()
        };
        assert_eq!(lease_term(&leased), LeaseTerm::Until(at(1100)));
    }

    #[test]
    fn isolated_owner_has_no_lease_in_any_epoch() {
        for voters in [None, Some(1), Some(2)] {
            for has_tiebreaker in [false, true] {
                let tiebreaker_lease_end = Some(at(2000));
                assert_eq!(
                    lease_term(&LeaseInputs {
                        voters,
                        has_tiebreaker,
                        tiebreaker_lease_end,
                        isolated: true,
                        ..lease_inputs()
                    }),
                    LeaseTerm::No
                );
            }
        }
    }

    #[test]
    fn unacknowledged_owner_with_a_tiebreaker_stops_after_one_lease() {
        let alone = LeaseInputs { has_tiebreaker: true, ..lease_inputs() };
        assert_eq!(lease_term(&alone), LeaseTerm::No);
        assert_eq!(
            lease_term(&LeaseInputs { acknowledged_at: Some(at(700)), ..alone.clone() }),
            LeaseTerm::Until(at(1100))
        );
        assert_eq!(lease_term(&LeaseInputs { acknowledged_at: Some(at(600)), ..alone.clone() }), LeaseTerm::No);
        assert_eq!(
            lease_term(&LeaseInputs { tiebreaker_lease_end: Some(at(1300)), ..alone }),
            LeaseTerm::Until(at(1300))
        );
    }

    #[test]
    fn with_three_voters_only_a_majority_grants_a_lease() {
        // Neither ping nodes nor the silence of the peers grant a lease (R-LEASE-1, R-MEM-6).
        let alone = LeaseInputs {
            voters: Some(3),
            tiebreaker_lease_end: Some(at(2000)),
            acknowledged_at: Some(at(999)),
            ..lease_inputs()
        };
        assert_eq!(lease_term(&alone), LeaseTerm::No);
        let leased = LeaseInputs { majority_lease_end: Some(at(1200)), ..alone };
        assert_eq!(lease_term(&leased), LeaseTerm::Until(at(1200)));
        assert_eq!(lease_term(&LeaseInputs { now: at(1200), ..leased.clone() }), LeaseTerm::No);
        assert_eq!(lease_term(&LeaseInputs { is_declared_lost: true, ..leased.clone() }), LeaseTerm::No);
        let restarted = LeaseInputs { majority_lease_end: None, inherited_lease_end: Some(at(1100)), ..leased.clone() };
        assert_eq!(lease_term(&restarted), LeaseTerm::Until(at(1100)));
        assert_eq!(lease_term(&LeaseInputs { is_declared_lost: true, ..restarted.clone() }), LeaseTerm::No);
        assert_eq!(lease_term(&LeaseInputs { now: at(1100), ..restarted }), LeaseTerm::No);
        assert_eq!(lease_term(&LeaseInputs { isolated: true, ..leased }), LeaseTerm::No);
    }

    #[test]
    fn node_without_an_epoch_has_only_the_inherited_lease() {
        let outside = LeaseInputs { voters: None, ..lease_inputs() };
        assert_eq!(lease_term(&outside), LeaseTerm::No);
        assert_eq!(
            lease_term(&LeaseInputs { inherited_lease_end: Some(at(1200)), ..outside.clone() }),
            LeaseTerm::Until(at(1200))
        );
        assert_eq!(lease_term(&LeaseInputs { inherited_lease_end: Some(at(900)), ..outside }), LeaseTerm::No);
    }

    #[test]
    fn a_gate_never_stays_open_past_the_lease() {
        assert_eq!(LeaseTerm::Until(at(1100)).gate_duration(at(1000), LEASE_DURATION), Duration::from_millis(100));
        assert_eq!(LeaseTerm::Until(at(9000)).gate_duration(at(1000), LEASE_DURATION), LEASE_DURATION);
        assert_eq!(LeaseTerm::No.gate_duration(at(1000), LEASE_DURATION), Duration::ZERO);
    }
}
