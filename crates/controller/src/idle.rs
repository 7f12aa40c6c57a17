//! Rest: everything takes part, nothing is under way, and nothing has come since everything was judged last. A beat then
//! leaves out what could only judge the same again.
//!
//! What rests is found anew at the end of every whole judgement and is not kept over a restart: who does not know judges.

use crate::agreement::election::is_led_by_witness;
use crate::cluster::Cluster;
use crate::cluster::heartbeat::says_the_same;
use crate::fencing::failed_stop::{is_led_by_unstopped, unstopped};
use crate::report::view::View;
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
    found: bool,
    /// Before that, time alone brings nothing but beats and ticks of the gate.
    until: Timestamp,
}

/// Read access for the other parts.
impl Idle {
    pub(crate) fn found(&self) -> bool {
        self.found
    }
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

    /// Records whether a full evaluation has found the node idle.
    pub(crate) fn set_found(&mut self, is_idle: bool) {
        self.found = is_idle;
    }

    /// Sets when time alone requires the next full evaluation.
    pub(crate) fn set_end(&mut self, until: Timestamp) {
        self.until = until;
    }
}

/// Whether a node that rests has little to do with that input; `due`: what time brings next.
pub(crate) fn is_slight(cluster: &Cluster, now: Timestamp, input: &Input, due: TimerKind) -> bool {
    let has_stood_still = now.since(cluster.next_keepalive_at()) > cluster.config().cluster.timing.keepalive / 2;
    let are_few =
        |it: &Record| it.model.groups.len() <= FEW_GROUPS && it.model.resources().nth(FEW_RESOURCES).is_none();
    let is_small = || cluster.record().is_some_and(are_few);
    match input {
        _ if has_stood_still => false,
        Input::Packet { message: Message::Heartbeat(heartbeat), .. } => {
            let before = cluster.members().peer(&heartbeat.from).and_then(|peer| peer.last_heartbeat.as_ref());
            heartbeat.from == *cluster.local() || before.is_some_and(|before| says_the_same(before, heartbeat))
        }
        Input::Deadline | Input::Rhythm { .. } => due == TimerKind::Keepalive || is_small(),
        // What else comes with every beat. It may bring news, and then all groups are looked at.
        Input::Packet { size, .. } => *size <= BALLOT_MAX && is_small(),
        Input::PingAnswered { .. } | Input::SlotSeen(_) | Input::TiebreakerSeen(_) => is_small(),
        _ => false,
    }
}

/// Every machine of the record is here in the run that was admitted, votes if it may, and judges nobody gone.
fn is_whole(cluster: &Cluster, record: &Record) -> bool {
    let votes = record.voters.len() == record.node_order.len().min(VOTERS_MAX);
    votes && record.check_wire.is_empty() && record.node_order.iter().all(|name| takes_part_well(cluster, record, name))
}

fn takes_part_well(cluster: &Cluster, record: &Record, name: &NodeName) -> bool {
    let Some(known) = record.nodes.get(name) else { return false };
    let whole = known.probed && known.unclean.is_none() && unstopped(cluster, record, name).is_none();
    let agreed = known.member == MemberState::Admitted && whole;
    if *name == *cluster.local() {
        return agreed
            && known.incarnation == cluster.incarnation()
            && known.identity == Some(cluster.ledger().identity());
    }
    let Some(peer) = cluster.members().peer(name).filter(|peer| peer.is_alive() && !peer.is_cloned()) else {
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
        && said.digest == cluster.digest()
        && said.strangers.is_none()
        && said.status == hearth_wire::NodeStatus::Active
        && !accuses(said)
        && !cluster.is_refused(name)
        && cluster.rolled_back_by(said).is_none()
}

/// Whether it may keep and start what it could; only the end of a lease moves on.
pub(crate) fn keeps_its_rights(view: &View<'_>, now: Timestamp) -> bool {
    let rights = view.epoch.rights(view.cluster, view.lease, now);
    view.resources.told_rights().is_some_and(|told| (told.keep, told.start) == (rights.keep, rights.start))
}

/// Everything takes part as agreed, and nobody waits for anything.
pub(crate) fn is_at_rest(view: &View<'_>) -> bool {
    let Some(record) = view.cluster.ledger().record() else { return false };
    is_well(view, record) && ledger_rests(view) && owes_nothing(view) && is_whole(view.cluster, record)
}

/// This node is as it should be.
fn is_well(view: &View<'_>, record: &Record) -> bool {
    view.lease.rests()
        && !view.cluster.connectivity().has_stayed()
        && !view.cluster.is_listening()
        && !view.cluster.cannot_write()
        && view.cluster.shutdown().is_none()
        && view.cluster.own_refusal().is_none()
        && view.resources.probes_done()
        && view.resources.told_rights().is_some_and(|rights| rights.keep && rights.start)
        && record.node_order == view.cluster.config().cluster.nodes
        && record.digest == view.cluster.digest().1
}

fn ledger_rests(view: &View<'_>) -> bool {
    view.cluster.ledger().takes_part()
        && view.cluster.known_dc().is_some()
        && !view.cluster.ledger().has_output()
        && !view.cluster.ledger().has_undecided()
        && !view.cluster.ledger().is_stuck()
        && view.cluster.ledger().accepted_end().is_empty()
        && view.agreement.without_dc_since().is_none()
        && !is_led_by_witness(view.cluster)
        && !is_led_by_unstopped(view.cluster, view.requests, view.lease)
}

/// No order, fence, alert or question is under way.
fn owes_nothing(view: &View<'_>) -> bool {
    !view.fx.beat_now
        && !view.fx.announce_burst
        && !view.fx.record_changed
        && view.requests.rests(view.fx.events.newest())
        && view.fencing.rests()
        && view.fx.alerts.rests()
        && view.resources.attributes().attributes_rest(view.cluster)
        && view.resources.notices().rest()
        && view.cluster.wire_due().is_none()
        && view.epoch.rests()
        && view.node_changes.rests()
        && view.rewriting.rests()
        && (view.dc.plans().are_made() || !view.cluster.ledger().is_dc())
        && view.cluster.unlisted().rests(view.cluster.last_wake_at(), view.cluster.config().cluster.timing.deadtime)
        && view.cluster.leaving().is_empty()
        && view.dc.quarantined(view.cluster).is_empty()
        && view.cluster.blocked_failbacks().is_empty()
        && view.resources.needs_wire().is_empty()
        && view.epoch.asked_wire().is_empty()
        && view.epoch.probed_peers().is_empty()
        && view.resources.executor().unconfirmed_reports().next().is_none()
        && view.lease.leased_entry(view.cluster).is_none()
        && view.lease.watched_entry(view.cluster).is_none()
}
