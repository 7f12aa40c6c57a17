//! A sole voter goes on after its restart, unless the other machine may have taken over meanwhile (R-MEM-8, R-JOIN-2).

use crate::Severity;
use crate::cluster::Cluster;
use crate::epoch::permit::fence_first;
use crate::epoch::{EpochState, Turn, Waiting};
use crate::fencing::Fencing;
use hearth_fencer::{Facts, Verdict};
use hearth_types::{NodeName, PermitKind, Timestamp};

impl EpochState {
    /// A sole voter listens for deadtime before it goes on: the other machine may have come up alone while this one was
    /// away, and then it is heard at once.
    pub(crate) fn resume_alone(&mut self, turn: &mut Turn<'_>) {
        let until = turn.cluster.members.started_at() + turn.cluster.config.cluster.timing.deadtime;
        if turn.now < until || turn.lease.is_cut_off(turn.cluster) {
            let reason = "this node ran alone before its restart, and the peer may have taken over since".to_owned();
            let until = Some(until).filter(|until| turn.now < *until);
            self.waiting = Some(Waiting { until, ..Waiting::new(reason) });
            return;
        }
        // Who is there and cannot be read may have taken over meanwhile, as before every other takeover (R-MEM-6).
        if let Some(sign) = turn.cluster.any_sign_of_life(turn.now) {
            self.waiting = Some(Waiting::for_peer(sign));
            return;
        }
        if let Some(other) = self.not_told_by(turn.cluster) {
            let text =
                format!("this node ran alone before its restart, and {other} has not said yet what still runs there");
            self.waiting = Some(Waiting::new(text));
            return;
        }
        if let Some(other) = turn.fencing.may_have_gone_on_since(turn.cluster) {
            let text = "this node ran alone by a tiebreaker that ha.cf no longer names, and so may";
            let way = format!("start {other}, or restart hearthd here with the previous ha.cf");
            self.waiting = Some(Waiting::new(format!("{text} {other} have done since; {way}")));
            return;
        }
        let text = match turn.cluster.peer().filter(|peer| !turn.cluster.members.is_alive(peer)) {
            Some(peer) if turn.fencing.may_have_started_alone(turn.cluster, &peer) => {
                let text = format!(
                    "this node ran alone before its restart, but {peer} may have done so since, and no fence device says that \
                     it is off; start {peer}, or if it is off: `hearth node confirm-off {peer}`"
                );
                self.waiting = Some(Waiting::for_person(text));
                return;
            }
            Some(peer) if turn.cluster.has_tiebreaker() || turn.cluster.is_one_way(&peer) => {
                match self.judge_again(turn, until, &peer) {
                    Ok(reason) => format!("Continues without its peer, as before: {reason}."),
                    Err(waiting) => {
                        let reason = format!("this node ran alone before its restart, but {}", waiting.reason);
                        self.waiting = Some(Waiting { reason, ..waiting });
                        return;
                    }
                }
            }
            _ => "No other node was heard: this node continues without its peer, as before.".to_owned(),
        };
        turn.lease.confirmed = true;
        turn.fx.record_changed = true;
        turn.fx.events.record_cause(turn.now, Severity::Info, "resumed-alone", turn.cluster.local.clone(), text);
    }

    /// Both can have gone on alone, one after the other: who comes up where the targets do not answer may be the one that was
    /// taken for dead (R-PAIR-1). And who is heard keeps what it runs.
    fn judge_again(&self, turn: &mut Turn<'_>, lost_at: Timestamp, peer: &NodeName) -> Result<String, Waiting> {
        let facts = Facts { lost_at, ..self.permit_inputs(turn, peer) };
        match hearth_fencer::judge(turn.cluster.policy(), &facts) {
            Verdict::Granted { reason, .. } => Ok(reason),
            Verdict::Waiting { reason, until } => Err(Waiting { until, ..Waiting::new(reason) }),
            Verdict::Refused { reason } => Err(Waiting::new(reason)),
            Verdict::MustFence => Err(fence_first(turn, peer)),
        }
    }
}

impl Fencing {
    /// The other one of two, where this node went on alone by a tiebreaker, and nothing that ha.cf names by now says whether
    /// that one has done so since.
    fn may_have_gone_on_since(&self, cluster: &Cluster) -> Option<NodeName> {
        let permit = cluster.ledger.record().and_then(|record| record.permit);
        let settings = &cluster.config.cluster;
        let judged = cluster.has_tiebreaker() || settings.permits.unfenced || settings.fencing.is_configured();
        let by_tiebreaker = matches!(permit, Some(PermitKind::Tiebreaker | PermitKind::Watchdog));
        let other = cluster.only_other().filter(|_| by_tiebreaker && !judged)?;
        (!cluster.members.is_alive(&other) && self.fencing_confirmation(cluster, &other).is_none()).then_some(other)
    }
}
