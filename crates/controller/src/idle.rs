//! Rest: everything takes part, nothing is under way, and nothing has come since everything was judged last. A beat then
//! leaves out what could only judge the same again.
//!
//! What rests is found anew at the end of every whole judgement and is not kept over a restart: who does not know judges.

use crate::cluster::Cluster;
use crate::fencing::failed_stop::is_led_by_unstopped;
use crate::peers::heartbeat::says_the_same;
use crate::view::View;
use crate::{Input, TimerKind};
use hearth_cib::{MemberState, Record, VOTERS_MAX};
use hearth_types::{NodeName, Timestamp};
use hearth_wire::{Heartbeat, Message};

/// So many groups, of so many resources in all, are planned within a few tenths of a millisecond.
const FEW_GROUPS: usize = 8;
const FEW_RESOURCES: usize = 32;
/// Bytes of a packet that holds no more than voters say to each other at rest.
const BALLOT_MAX: u32 = 400;

/// Whether this node rests.
#[derive(Clone, Debug, Default)]
pub(crate) struct Idle {
    /// By the last whole judgement.
    pub found: bool,
    /// Before that, time alone brings nothing but beats and ticks of the gate.
    pub until: Timestamp,
}

impl Idle {
    /// The next turn judges everything.
    pub(crate) fn end(&mut self) {
        self.found = false;
    }

    /// Whether a turn of which nothing but time has come would judge everything as the last one did.
    pub(crate) fn lasts(&self, now: Timestamp) -> bool {
        self.found && now < self.until
    }

    /// What a peer says of itself and is looked at by turns only: where it says something else than before, the next turn
    /// judges everything.
    pub(crate) fn judge_word(&mut self, before: Option<&Heartbeat>, heartbeat: &Heartbeat) {
        let same = before.is_some_and(|before| {
            before.strangers == heartbeat.strangers
                && before.watchdog == heartbeat.watchdog
                && before.identity == heartbeat.identity
                && before.mark.map(|mark| mark.began) == heartbeat.mark.map(|mark| mark.began)
        });
        if !same {
            self.end();
        }
    }
}

impl Cluster {
    /// Whether a node that rests has little to do with that input; `due`: what time brings next.
    pub(crate) fn is_slight(&self, now: Timestamp, input: &Input, due: TimerKind) -> bool {
        let has_stood_still = now.since(self.next_keepalive_at) > self.config.cluster.timing.keepalive / 2;
        let are_few =
            |it: &Record| it.model.groups.len() <= FEW_GROUPS && it.model.resources().nth(FEW_RESOURCES).is_none();
        let is_small = || self.record().is_some_and(are_few);
        match input {
            _ if has_stood_still => false,
            Input::Packet { message: Message::Heartbeat(heartbeat), .. } => {
                let before = self.members.peer(&heartbeat.from).and_then(|peer| peer.last_heartbeat.as_ref());
                heartbeat.from == self.local || before.is_some_and(|before| says_the_same(before, heartbeat))
            }
            Input::Deadline | Input::Rhythm { .. } => due == TimerKind::Keepalive || is_small(),
            // What else comes with every beat. It may bring news, and then all groups are looked at.
            Input::Packet { size, .. } => *size <= BALLOT_MAX && is_small(),
            Input::PingAnswered { .. } | Input::SlotSeen(_) | Input::TiebreakerSeen(_) => is_small(),
            _ => false,
        }
    }

    /// Every machine of the record is here in the run that was admitted, votes if it may, and judges nobody gone.
    fn is_whole(&self, record: &Record) -> bool {
        let votes = record.voters.len() == record.node_order.len().min(VOTERS_MAX);
        votes && record.check_wire.is_empty() && record.node_order.iter().all(|name| self.takes_part_well(record, name))
    }

    fn takes_part_well(&self, record: &Record, name: &NodeName) -> bool {
        let Some(known) = record.nodes.get(name) else { return false };
        let whole = known.probed && known.unclean.is_none() && self.unstopped(record, name).is_none();
        let agreed = known.member == MemberState::Admitted && whole;
        if *name == self.local {
            return agreed && known.incarnation == self.incarnation && known.identity == Some(self.ledger.identity());
        }
        let Some(peer) = self.members.peer(name).filter(|peer| peer.is_alive() && !peer.is_cloned()) else {
            return false;
        };
        let Some(said) = peer.last_heartbeat.as_deref().filter(|_| agreed) else { return false };
        let accuses = |said: &Heartbeat| {
            said.statement
                .as_ref()
                .is_some_and(|it| !(it.unheard.is_empty() && it.next.is_empty() && it.revoked.is_empty()))
        };
        known.incarnation == said.incarnation
            && known.identity == Some(said.identity)
            && said.epoch.as_ref() == Some(&record.epoch)
            && said.digest == self.digest
            && said.strangers.is_none()
            && said.status == hearth_wire::NodeStatus::Active
            && !accuses(said)
            && !self.is_refused(name)
            && self.rolled_back_by(said).is_none()
    }
}

impl View<'_> {
    /// Whether it may keep and start what it could; only the end of a lease moves on.
    pub(crate) fn keeps_its_rights(&self, now: Timestamp) -> bool {
        let rights = self.epoch.rights(self.cluster, self.lease, now);
        self.resources.told_rights.is_some_and(|told| (told.keep, told.start) == (rights.keep, rights.start))
    }

    /// Everything takes part as agreed, and nobody waits for anything.
    pub(crate) fn is_at_rest(&self) -> bool {
        let Some(record) = self.cluster.ledger.record() else { return false };
        self.is_well(record) && self.ledger_rests() && self.owes_nothing() && self.cluster.is_whole(record)
    }

    /// This node is as it should be.
    fn is_well(&self, record: &Record) -> bool {
        self.lease.rests()
            && !self.cluster.connectivity.has_stayed()
            && !self.cluster.is_listening()
            && !self.cluster.cannot_write()
            && self.cluster.shutdown.is_none()
            && self.cluster.own_refusal().is_none()
            && self.resources.probes_done
            && self.resources.told_rights.is_some_and(|rights| rights.keep && rights.start)
            && record.node_order == self.cluster.config.cluster.nodes
            && record.digest == self.cluster.digest.1
    }

    fn ledger_rests(&self) -> bool {
        self.cluster.ledger.takes_part()
            && self.cluster.known_dc().is_some()
            && !self.cluster.ledger.has_output()
            && !self.cluster.ledger.has_undecided()
            && !self.cluster.ledger.is_stuck()
            && self.cluster.ledger.accepted_end().is_empty()
            && self.agreement.without_dc_since.is_none()
            && !self.cluster.is_led_by_witness()
            && !is_led_by_unstopped(self.cluster, self.requests, self.lease)
    }

    /// No order, fence, alert or question is under way.
    fn owes_nothing(&self) -> bool {
        !self.fx.beat_now
            && !self.fx.announce_burst
            && !self.fx.record_changed
            && self.requests.rests(self.fx.events.newest())
            && self.fencing.rests()
            && self.fx.alerts.rests()
            && self.resources.attributes.attributes_rest(self.cluster)
            && self.resources.notices.rest()
            && self.cluster.wire_due().is_none()
            && self.epoch.rests()
            && self.node_changes.rests()
            && self.rewriting.rests()
            && (self.dc.plans.are_made() || !self.cluster.ledger.is_dc())
            && self.cluster.unlisted.rests(self.cluster.last_wake_at, self.cluster.config.cluster.timing.deadtime)
            && self.cluster.leaving.is_empty()
            && self.dc.quarantined(self.cluster).is_empty()
            && self.resources.needs_wire.is_empty()
            && self.epoch.asked_wire.is_empty()
            && self.epoch.probed_peers.is_empty()
            && self.resources.executor.unconfirmed_reports().next().is_none()
            && self.lease.leased_entry(self.cluster).is_none()
            && self.lease.watched_entry(self.cluster).is_none()
    }
}
