//! The conditions of protocol section 3 that are marked (M). The search omits one at a time to show that it is
//! necessary.

use crate::steps::Rules;

/// One condition of a rule.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Condition {
    /// R-LEASE-3: a voter stops acknowledging as soon as it accepts the loss.
    RevokeOnAccept,
    /// R-LEASE-3: the revocation lasts even if the entry is overwritten.
    RevokePermanently,
    /// R-LEASE-3: the revocation is reported only once it is durable.
    DurableFirst,
    /// R-LEASE-3: the reported age is that of the last acknowledgement in any generation.
    AnyGeneration,
    /// R-LEASE-3: a restarted voter reports no age greater than its uptime.
    AgeSinceRestart,
    /// R-LEASE-3: a restarted voter reads its log before it acknowledges.
    LogFirst,
    /// R-LEASE-1, R-LEASE-3: the owner's own vote counts as an acknowledgement until the owner accepts the entry that
    /// declares it lost.
    SelfAcknowledgement,
    /// R-LEASE-4: the proof needs revocations from a majority.
    Majority,
    /// R-LEASE-4: the wait for the lease to expire starts at the latest acknowledgement of any voter in the majority.
    LatestAck,
    /// R-LEASE-4: the DC waits 1.05 times the lease, to allow for clock drift.
    DriftMargin,
    /// R-LEASE-12: an acknowledgement names the next voters once a stop sign is accepted.
    ReportNextVoters,
    /// R-LEASE-12: once the owner has accepted a stop sign, its lease also needs a majority of the next voters.
    AcceptedStopSign,
    /// R-LEASE-12: a lease counts as expired only in an epoch that is older than 1.05 times the lease.
    EpochAge,
    /// R-LEASE-12: the voters do not change while the DC is waiting for a lost owner's lease to expire.
    ProofFirst,
    /// R-LEASE-5: the owner checks its lease again just before it acts.
    RecheckLease,
    /// R-LEASE-5: the owner checks its assignment again just before it acts.
    RecheckAssignment,
    /// R-LEASE-14: the longest granted lease is passed on with the decided entries.
    LongestLease,
    /// R-LEASE-14: a voter remembers its longest grant across a restart.
    StoredGrant,
    /// R-LEASE-14: the owner's lease is never longer than the voters have granted.
    OnlyGranted,
    /// R-LEASE-14: a revocation reports the voter's longest grant.
    ReportedGrant,
}

impl Condition {
    /// The conditions whose omission leads to two owners.
    pub const SAFETY_CRITICAL: [Condition; 19] = [
        Condition::RevokeOnAccept,
        Condition::RevokePermanently,
        Condition::DurableFirst,
        Condition::AnyGeneration,
        Condition::AgeSinceRestart,
        Condition::LogFirst,
        Condition::SelfAcknowledgement,
        Condition::Majority,
        Condition::LatestAck,
        Condition::DriftMargin,
        Condition::ReportNextVoters,
        Condition::AcceptedStopSign,
        Condition::EpochAge,
        Condition::RecheckLease,
        Condition::RecheckAssignment,
        Condition::LongestLease,
        Condition::StoredGrant,
        Condition::OnlyGranted,
        Condition::ReportedGrant,
    ];

    /// Returns the smallest search that shows the purpose of this condition, with the condition omitted.
    pub fn search_without(self) -> Rules {
        let clause = self.rule_and_description().0;
        let rules = match clause {
            "R-LEASE-12" => Rules::full().without_crash(),
            _ if self == Condition::LongestLease => Rules::unequal_in_two_epochs(),
            "R-LEASE-14" => Rules::full().in_one_epoch().with_unequal_timers(),
            _ => Rules::full().in_one_epoch(),
        };
        rules.with_lease(2).without_condition(self)
    }

    /// Returns the id of the rule and a description of the condition.
    pub fn rule_and_description(self) -> (&'static str, &'static str) {
        match self {
            Condition::RevokeOnAccept => {
                ("R-LEASE-3", "a voter stops acknowledging as soon as it accepts a loss, decided or not")
            }
            Condition::RevokePermanently => ("R-LEASE-3", "the revocation lasts even if its entry is overwritten"),
            Condition::DurableFirst => ("R-LEASE-3", "a revocation is reported only once it is durable"),
            Condition::AnyGeneration => ("R-LEASE-3", "the reported age covers acknowledgements in any generation"),
            Condition::AgeSinceRestart => {
                ("R-LEASE-3", "a restarted voter counts that age from its own start at the earliest")
            }
            Condition::LogFirst => ("R-LEASE-3", "a restarted voter acknowledges nothing before it has read its log"),
            Condition::SelfAcknowledgement => {
                ("R-LEASE-3", "the owner reports the time at which it accepted its own loss")
            }
            Condition::Majority => ("R-LEASE-4", "a majority of voters have reported the revocation"),
            Condition::LatestAck => ("R-LEASE-4", "the latest acknowledgement of that majority counts"),
            Condition::DriftMargin => ("R-LEASE-4", "1.05 L has passed, to allow for clock drift"),
            Condition::ReportNextVoters => {
                ("R-LEASE-12", "a voter that has accepted a stop-sign reports it in its acknowledgement")
            }
            Condition::AcceptedStopSign => ("R-LEASE-12", "a stop-sign that the owner accepted itself binds it"),
            Condition::EpochAge => {
                ("R-LEASE-12", "in a new epoch the proof needs also that the epoch is older than 1.05 L")
            }
            Condition::ProofFirst => ("R-LEASE-12", "a proof under way is finished before a reconfiguration"),
            Condition::RecheckLease => ("R-LEASE-5", "immediately before it acts the owner re-checks its lease"),
            Condition::RecheckAssignment => {
                ("R-LEASE-5", "immediately before it acts the owner re-checks its assignment")
            }
            Condition::LongestLease => ("R-LEASE-14", "the longest granted lease travels with the decided entries"),
            Condition::ReportedGrant => {
                ("R-LEASE-14", "a revocation reports the longest lease that the voter has granted")
            }
            Condition::StoredGrant => ("R-LEASE-14", "a voter remembers that length across a restart"),
            Condition::OnlyGranted => ("R-LEASE-14", "the owner derives no longer a lease than was granted"),
        }
    }
}
