//! May this node take over? [`EpochState::judge_permit`] asks, `hearth_fencer::judge` answers by [`EpochState::permit_inputs`],
//! and [`EpochState::force`] goes on without the other machine (protocol section 5).

use crate::Severity;
use crate::cluster::Cluster;
use crate::effects::Effects;
use crate::epoch::{EpochState, Turn, Waiting};
use hearth_cib::Entry;
use hearth_fencer::{Facts, Policy, Verdict};
use hearth_types::{NodeName, PermitKind, ResourceId, Timestamp};
use std::time::Duration;

/// Leave to go on without another machine.
struct Granted<'a> {
    peer: &'a NodeName,
    permit: PermitKind,
    reason: String,
}

impl EpochState {
    /// First epochs, permits and joins, by what is known at this moment. True if this node has just gone on without another
    /// one: that is carried out at once.
    pub(crate) fn judge_permit(&mut self, turn: &mut Turn<'_>) -> bool {
        self.waiting = None;
        // Who has to stop is settled also by a node that may start nothing yet (R-MEM-5), cannot write, or is to stop: it
        // would wait for ever for a successor that is in another epoch.
        self.go_on_with_rival(turn);
        self.end_split(turn);
        self.tell_what_the_loser_ran(turn);
        // A peer that came up without its state can take over what this node gives up only once it is let in.
        if turn.cluster.shutdown.is_some() && self.resigned.is_none() {
            return false;
        }
        if turn.cluster.disk_failed.is_some() || turn.lease.is_suspended() {
            return false;
        }
        self.come_back_in(turn);
        self.give_up_empty_epoch(turn);
        if let Some(refusal) = turn.cluster.own_refusal() {
            self.waiting = Some(Waiting::new(refusal));
            return false;
        }
        self.found(turn.cluster, turn.now);
        if turn.cluster.may_resume_alone() && !turn.lease.confirmed {
            self.resume_alone(turn);
            return false;
        }
        if let Some(peer) = turn.cluster.peer() {
            turn.fencing.fence_unstopped_peer(turn.cluster, turn.requests, turn.lease, turn.fx, turn.now, &peer);
            // Also one that went on alone: its peer may have come back, run something, and died again before it voted.
            let held_there =
                || turn.cluster.ledger.record().is_some_and(|record| record.active_on(&peer).next().is_some());
            let needs_permit = !turn.cluster.ledger.is_sole() || !turn.lease.confirmed || held_there();
            if needs_permit && turn.cluster.is_no_pair() {
                self.waiting = turn.cluster.list_note().map(Waiting::new);
            } else if let Some(why) = self.forbidden_without_record(turn, &peer) {
                self.waiting = Some(Waiting::for_person(why));
            } else if needs_permit {
                return self.ask_for_permit(turn, &peer);
            }
        } else if let Some(other) = turn.cluster.other_of_two().filter(|_| self.has_resigned(turn.cluster)) {
            // Its own word forces nothing, whatever number of machines ha.cf lists here by now.
            return self.ask_for_permit(turn, &other);
        }
        false
    }

    /// Why a node without a record may not go on by whatever permit, but that of a machine that is off.
    fn forbidden_without_record(&self, turn: &Turn<'_>, peer: &NodeName) -> Option<String> {
        if turn.cluster.members.is_alive(peer) || turn.fencing.fencing_confirmation(turn.cluster, peer).is_some() {
            return None;
        }
        let cluster = &*turn.cluster;
        cluster
            .votes_with_others(peer)
            .or_else(|| cluster.has_other_files(peer))
            .or_else(|| cluster.relies_on_our_word(peer))
    }

    fn ask_for_permit(&mut self, turn: &mut Turn<'_>, peer: &NodeName) -> bool {
        if !self.has_resigned(turn.cluster) && turn.lease.confirmed && turn.cluster.members.is_alive(peer) {
            // There is nothing to ask for, and nobody who takes part is told what he waits for.
            return false;
        }
        match hearth_fencer::judge(turn.cluster.policy(), &self.permit_inputs(turn, peer)) {
            Verdict::Granted { permit, reason } => return self.force(turn, Granted { peer, permit, reason }),
            Verdict::Waiting { reason, until } => {
                self.waiting = Some(Waiting { until, ..Waiting::new(reason) });
            }
            Verdict::MustFence => self.waiting = Some(fence_first(turn, peer)),
            Verdict::Refused { reason } => {
                let way = format!("if it is off: `hearth node confirm-off {peer}`; if not: start hearthd there");
                self.waiting = Some(Waiting::for_person(format!("{reason}; {way}")));
            }
        }
        false
    }

    /// What a permit is judged by, as of now.
    pub(super) fn permit_inputs(&self, turn: &Turn<'_>, peer: &NodeName) -> Facts {
        let span = turn.cluster.config.cluster.timing.lease();
        let view = turn.cluster.members.peer(peer);
        let resigned = self.has_resigned(turn.cluster);
        let asked = self.peer_asked_since.is_some_and(|at| turn.now.since(at) >= turn.cluster.silence());
        let reset = if turn.lease.confirmed { Duration::ZERO } else { turn.cluster.unheard_is_reset_within(peer) };
        Facts {
            now: turn.now,
            peer: peer.clone(),
            lost_at: turn.cluster.members.lost_at(peer),
            alive: view.is_some_and(|view| view.is_alive()) && !resigned,
            one_way: turn.cluster.is_one_way(peer),
            isolated: turn.lease.is_cut_off(turn.cluster),
            resigned,
            fenced: turn.fencing.fencing_confirmation(turn.cluster, peer),
            pings: turn.cluster.connectivity.pings(turn.now, span),
            pings_for: turn.cluster.connectivity.favoured_for(turn.now, span),
            peer_asked: asked || turn.cluster.addresses_to_ask(peer).is_empty(),
            peer_answered_at: self.peer_answered.get(peer).copied(),
            lease: span,
            claimed: turn.lease.claimed_since(turn.cluster, turn.now),
            claim_wait: turn.cluster.claim_wait(peer).max(reset),
            watchdog: turn.cluster.watchdog_of(peer).is_some(),
        }
    }

    /// Whether the peer's watchdog has reset it beyond doubt; if not, this node waits until then.
    fn is_reset(&mut self, turn: &Turn<'_>, peer: &NodeName) -> bool {
        let (Some(timeout), Ok(claimed)) =
            (turn.cluster.watchdog_of(peer), turn.lease.claimed_since(turn.cluster, turn.now))
        else {
            return false;
        };
        let at = turn.cluster.reset_beyond_doubt_at(peer, timeout, claimed);
        if turn.now < at {
            let text = format!("what ran on {peer} besides addresses moves when its watchdog must have reset it");
            self.waiting = Some(Waiting { until: Some(at), ..Waiting::new(text) });
        }
        turn.now >= at
    }

    /// Goes on without the other machine by a permit. True if that is to be carried out.
    fn force(&mut self, turn: &mut Turn<'_>, granted: Granted<'_>) -> bool {
        let Granted { peer, permit, reason } = granted;
        let span = turn.cluster.config.cluster.timing.lease();
        let answered = self.peer_answered.get(peer);
        let known = !turn.cluster.addresses_to_ask(peer).is_empty();
        // Silence counts where something was asked, or a file system would be mounted beside one whose machine lives.
        let asked = self.peer_asked_since.is_some_and(|at| turn.now.since(at) >= turn.cluster.silence());
        let silent = known && asked && answered.is_none_or(|at| turn.now.since(*at) >= span);
        let node_silent = match permit {
            PermitKind::Resigned | PermitKind::Fenced => true,
            PermitKind::Watchdog => self.is_reset(turn, peer),
            // Who loses a claim lives, cut off: that it does not answer says nothing.
            PermitKind::Tiebreaker if turn.cluster.config.cluster.tiebreaker_disk.is_some() => {
                let text = format!(
                    "file systems that {peer} may have mounted wait until {peer} is back, or until `hearth node confirm-off {peer}`"
                );
                self.waiting = Some(Waiting::for_person(text));
                false
            }
            PermitKind::Tiebreaker | PermitKind::Unfenced => silent,
        };
        let said = turn.cluster.permit_to_say(permit);
        let forced = Entry::Forced { node: peer.clone(), permit: said, node_silent };
        if turn.cluster.ledger.is_sole() && turn.lease.confirmed {
            return turn.cluster.release_lost(turn.fx, turn.now, forced, peer, &reason);
        }
        let weight = turn.cluster.executor_weight();
        turn.fx.events.record_cause(
            turn.now,
            Severity::Warning,
            "permit",
            peer,
            format!("Continues without {peer} ({permit}): {reason}."),
        );
        let mut entries = Vec::new();
        if turn.cluster.ledger.record().is_none() {
            entries.push(turn.cluster.own_configuration());
            let unknown = turn.cluster.not_cleared_by(&forced, peer);
            entries.push(forced);
            if !unknown.is_empty() {
                // No record says what it ran, so it may run all that this permit says nothing of.
                let reason = format!("this node has no saved state and cannot tell what {peer} has mounted");
                entries.push(Entry::Unclean { node: peer.clone(), reason, running: unknown, identity: None });
            }
        } else {
            entries.push(forced);
        }
        let still_runs = self.still_runs.take().filter(|(_, it)| permit == PermitKind::Resigned && !it.is_empty());
        if let Some((_, running)) = still_runs {
            let reason = "it has no cluster state, and has not stopped everything".to_owned();
            let claimed = turn.cluster.members.peer(peer).and_then(|it| it.last_heartbeat.as_ref());
            let identity = claimed.map(|claimed| claimed.identity);
            entries.push(Entry::Unclean { node: peer.clone(), reason, running, identity });
        }
        if let Some(how) = turn.fencing.fencing_confirmation(turn.cluster, peer).filter(|_| said == PermitKind::Fenced)
        {
            let known = turn.cluster.ledger.record().and_then(|record| record.nodes.get(peer));
            let admission = known.map(|node| node.admission).unwrap_or_default();
            let upto = turn.fencing.known_at_order(peer);
            entries.push(Entry::Fenced { node: peer.clone(), admission, how, upto, request: None });
        }
        turn.cluster.ledger.set_note("fork-weight", &weight.to_string());
        turn.cluster.ledger.set_note("heard-other", "");
        turn.cluster.ledger.force(said, entries);
        turn.lease.confirmed = true;
        self.resigned = None;
        true
    }

    /// Says of a permit that waits what it waits for, where that is more than silence.
    pub(crate) fn explain_waiting(&mut self, cluster: &Cluster, now: Timestamp) {
        let Some(waiting) = self.waiting.as_mut() else { return };
        let sign = || cluster.peer().and_then(|peer| cluster.sign_of_life(now, &peer));
        let better = cluster.deaf_because().map(Waiting::new).or_else(|| sign().map(Waiting::for_peer));
        if let Some(better) = better {
            *waiting = Waiting { until: waiting.until, ..better };
        }
    }

    /// Whether the other voter said that it has no part in our epoch any more.
    pub(crate) fn has_resigned(&self, cluster: &Cluster) -> bool {
        self.resigned.as_ref().is_some_and(|epoch| Some(epoch) == cluster.ledger.epoch())
    }
}

/// The peer must be off before this node goes on: has it fenced, and says what that waits for.
pub(super) fn fence_first(turn: &mut Turn<'_>, peer: &NodeName) -> Waiting {
    let rests = turn.fencing.rests_for(turn.cluster, turn.requests, peer);
    let reason = turn.fencing.start_fencing(turn.cluster, turn.requests, turn.lease, turn.now, peer);
    Waiting { says_way_out: !rests, ..Waiting::new(reason) }
}

impl Cluster {
    pub(crate) fn policy(&self) -> Policy {
        let permits = self.config.cluster.permits;
        let fencing = self.config.cluster.fencing.is_configured();
        let tiebreaker_disk = self.config.cluster.tiebreaker_disk.is_some();
        Policy { fencing, tiebreaker_ping: permits.tiebreaker_ping, tiebreaker_disk, unfenced: permits.unfenced }
    }

    pub(super) fn is_one_way(&self, peer: &NodeName) -> bool {
        self.members.peer(peer).is_some_and(|view| view.liveness == hearth_membership::Liveness::OneWay)
    }

    /// Of a machine that might run everything: what may still run there after a permit.
    fn not_cleared_by(&self, permit: &Entry, peer: &NodeName) -> Vec<ResourceId> {
        let Some(mut record) = self.empty_shadow() else { return Vec::new() };
        let running = record.model.resources().map(|(_, spec)| spec.id.clone()).collect();
        let everything = Entry::Unclean { node: peer.clone(), reason: String::new(), running, identity: None };
        for entry in [&everything, permit] {
            if record.apply(record.applied.next(), entry).is_err() {
                return Vec::new();
            }
        }
        record.active_on(peer).cloned().collect()
    }

    /// How many resources this node runs: what it brings into a comparison of rivals.
    fn executor_weight(&self) -> u32 {
        let Some(record) = self.ledger.record() else { return 0 };
        record.active_on(&self.local).count() as u32
    }

    /// What may be active on a lost peer of a node that goes on alone already: the permit clears it, if it clears anything. True if it does.
    fn release_lost(&mut self, fx: &mut Effects, now: Timestamp, entry: Entry, peer: &NodeName, reason: &str) -> bool {
        let Some(record) = self.ledger.record() else { return false };
        let mut next = record.clone();
        let refused = next.apply(next.applied.next(), &entry).is_err();
        if refused || next.active_on(peer).count() >= record.active_on(peer).count() {
            return false;
        }
        fx.events.record_cause(now, Severity::Warning, "permit", peer, format!("{peer} is lost again: {reason}."));
        self.propose(entry);
        true
    }
}
