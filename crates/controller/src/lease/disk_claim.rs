//! The claim on the disk of `tiebreaker disk`: when it is wanted, what an answer is worth, and when it is
//! given back.
//!
//! Of one term at most one machine ever holds the claim, whatever the disk does (`hearth_slots::Claimant`). It keeps a
//! machine of a pair in what it holds for a lease from the begin of the read that showed it, and lets it go on alone. Who
//! holds it gives it back when it needs it no more: both are together again, and the other one carries it by its vouch.

use crate::cluster::Cluster;
use crate::cluster::address_names::names;
use crate::effects::Effects;
use crate::lease::Lease;
use crate::resources::Resources;
use crate::{Output, Severity};
use hearth_cib::{Entry, Record};
use hearth_types::{ClaimHolder, ClaimWant, NodeName, PermitKind, Timestamp, by_any_clock};
use hearth_wire::{Heartbeat, Tiebreaker as Named};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// What is wanted of the disk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TiebreakerOrder {
    /// Rises whenever the claim begins or ceases to be wanted: an answer to an order before is worth nothing.
    pub number: u64,
    /// Path of the disk.
    pub device: String,
    /// The other machine.
    pub other: NodeName,
    /// What.
    pub want: ClaimWant,
    /// How often it is looked at.
    pub every: Duration,
}

/// An answer of the disk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TiebreakerSeen {
    /// Of the order that the attempt began under.
    pub number: u64,
    /// When its last read began.
    pub began_at: Timestamp,
    /// Who holds the claim, as far as it is known.
    pub holder: ClaimHolder,
}

/// State of it.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct DiskClaim {
    /// What the driver was told last.
    told: Option<TiebreakerOrder>,
    /// The newest answer to that order: when its read began, and what it says.
    answer: Option<(Timestamp, ClaimHolder)>,
    /// Since when this node has known that it holds the claim, without another word since.
    ours_since: Option<Timestamp>,
    /// When anything was last heard of the disk, or first asked.
    heard_at: Timestamp,
    trouble: Option<String>,
}

impl DiskClaim {
    fn holder(&self) -> Option<ClaimHolder> {
        self.answer.map(|(_, holder)| holder)
    }

    /// Whether the disk works, whatever it says.
    pub(crate) fn answers(&self) -> bool {
        self.answer.is_some() && self.trouble.is_none()
    }

    /// Returns true if a tiebreaker disk is in use and the last access has failed.
    pub(crate) fn has_error(&self) -> bool {
        self.told.is_some() && self.trouble.is_some()
    }

    /// Until when the disk favours this node.
    fn favoured_until(&self, lease: Duration) -> Option<Timestamp> {
        let wanted = matches!(self.told.as_ref()?.want, ClaimWant::Hold { .. });
        let (began_at, holder) = self.answer?;
        (wanted && holder == ClaimHolder::Ours).then(|| began_at + lease)
    }

    /// For people; none: nothing is wrong.
    pub(crate) fn note(&self) -> Option<String> {
        let told = self.told.as_ref()?;
        let device = &told.device;
        if let Some(trouble) = &self.trouble {
            return Some(format!(
                "The tiebreaker {device} cannot be used: {trouble}. If this node loses {}, it will stop its groups, \
                 unless it is already running alone.",
                told.other
            ));
        }
        let wanted = matches!(told.want, ClaimWant::Hold { .. });
        let theirs = wanted && self.holder() == Some(ClaimHolder::Theirs);
        theirs.then(|| format!("{} holds the disk lock on {device}.", told.other))
    }
}

/// What people are told of a tiebreaker that only the other node names; none: both name the same.
pub(crate) fn note_counted_on(cluster: &Cluster) -> Option<String> {
    let named =
        match cluster.counted_on().filter(|_| cluster.ledger().record().is_some_and(|it| it.voters.len() == 2))? {
            Named::Ping => "ping",
            Named::Disk => "disk",
        };
    let other = cluster.only_other()?;
    Some(format!(
        "{other} uses `tiebreaker {named}`, which is missing from ha.cf here, so this node runs its groups only while \
         {other} receives its heartbeats{}. Make ha.cf the same on both nodes.",
        if named == "ping" { " or the ping nodes answer" } else { "" }
    ))
}

/// How long a claim must have been complete before the other machine's addresses may be taken: its gates are shut by the
/// end of its lease. Where it has not said that it has one for each, the kernel takes them away later.
pub(crate) fn claim_wait(cluster: &Cluster, other: &NodeName) -> Duration {
    let wait = by_any_clock(cluster.longest_lease(other));
    let claimed = cluster.members().peer(other).and_then(|peer| peer.last_heartbeat.as_ref());
    let gated = claimed.map(|claimed| &claimed.gated);
    let Some(record) = cluster.ledger().record() else {
        return if claimed.is_none() { wait + stranger_is_reset_within(cluster, other) } else { wait };
    };
    let is_address = |id: &&hearth_types::ResourceId| record.spec(id).is_some_and(|spec| spec.address().is_some());
    let open = |id: &hearth_types::ResourceId| gated.is_none_or(|gated| !names(gated, id));
    let given = |entry: &Entry| matches!(entry, Entry::Assign { node, .. } if node == other);
    match record.active_on(other).filter(is_address).any(open) || cluster.ledger().undecided_parts().any(given) {
        true => wait + cluster.ungated_outlasts(other),
        false => wait,
    }
}

/// How long a daemon that has not heard the other machine waits for that one's watchdog. Its own disk may be an older copy,
/// by which it would start what still runs there. The gate ends only addresses.
pub(crate) fn unheard_is_reset_within(cluster: &Cluster, other: &NodeName) -> Duration {
    let is_unheard = cluster.members().peer(other).is_some_and(|peer| peer.last_heartbeat.is_none());
    let has_more = |record: &Record| record.model.resources().any(|(_, spec)| spec.address().is_none());
    match watchdog_of(cluster, other).filter(|_| is_unheard && cluster.ledger().record().is_some_and(has_more)) {
        Some(timeout) => by_any_clock(cluster.longest_lease(other) + timeout) + crate::lease::PETS_WITHIN,
        None => Duration::ZERO,
    }
}

/// A node without state that has never heard the other machine does not know how that one ends what it has no right to:
/// it may have no gate, and hang until a watchdog like the one here resets it, of whatever driver.
fn stranger_is_reset_within(cluster: &Cluster, other: &NodeName) -> Duration {
    let gone = cluster.ungated_outlasts(other);
    let Some(device) = &cluster.config().cluster.watchdog else { return gone };
    let timeout = u32::try_from(device.timeout.as_millis()).unwrap_or(u32::MAX);
    gone.max(by_any_clock(hearth_types::fence::reset::reset_within(timeout)) + crate::lease::PETS_WITHIN)
}

/// Within which time a hardware watchdog resets the other machine, as that stated: in its heartbeats, to this run or to one
/// before, or else in the record. A softdog proves nothing by time (R-LEASE-7).
pub(crate) fn watchdog_of(cluster: &Cluster, other: &NodeName) -> Option<Duration> {
    let record = cluster.ledger().record();
    // Before that the record cannot say that it has acted (R-WIRE-6).
    let known = record.is_none_or(|record| record.wire_version >= hearth_cib::WATCHED_FROM);
    let claimed = cluster.members().peer(other).filter(|_| known)?.last_heartbeat.as_ref();
    let millis = match claimed.map(|claimed| claimed.watchdog.as_ref()) {
        Some(stated) => stated.filter(|armed| !crate::lease::watchdog::is_software(armed))?.timeout_ms,
        None => match cluster.ledger().peer_watchdog(other) {
            Some(stated) => stated?,
            None => record?.nodes.get(other)?.watchdog_ms?,
        },
    };
    Some(hearth_types::fence::reset::reset_within(millis))
}

/// Writes down what the other machine's heartbeat says of its watchdog: its entry in the record may never be decided, and
/// this node may start anew before it goes on alone.
pub(crate) fn remember_watchdog(cluster: &mut Cluster, heartbeat: &Heartbeat) {
    if cluster.config().cluster.tiebreaker_disk.is_none() || cluster.peer().as_ref() != Some(&heartbeat.from) {
        return;
    }
    let armed = heartbeat.watchdog.as_ref().filter(|armed| !crate::lease::watchdog::is_software(armed));
    let millis = armed.map(|armed| armed.timeout_ms);
    if millis != cluster.ledger().peer_watchdog(&heartbeat.from).flatten() {
        cluster.ledger_mut().set_peer_watchdog(&heartbeat.from, millis);
    }
}

/// When the other machine's watchdog must have reset it: `timeout` after its last right to anything (section 5).
pub(crate) fn reset_beyond_doubt_at(
    cluster: &Cluster,
    other: &NodeName,
    timeout: Duration,
    claimed: Timestamp,
) -> Timestamp {
    let span = cluster.longest_lease(other) + timeout;
    cluster.members().last_vouched_at(other).max(claimed) + by_any_clock(span) + crate::lease::PETS_WITHIN
}

impl DiskClaim {
    /// Whether this node went on alone by a claim that is known to be the other one's by now: somebody has said of it that
    /// it is off.
    pub(crate) fn is_claimed_by_other(&self, cluster: &Cluster) -> bool {
        let claimed = matches!(
            cluster.ledger().record().and_then(|record| record.permit),
            Some(PermitKind::Tiebreaker | PermitKind::Watchdog)
        );
        claimed && cluster.config().cluster.tiebreaker_disk.is_some() && self.holder() == Some(ClaimHolder::Theirs)
    }

    /// A disk that hangs says nothing; how long it has been silent says it.
    fn note_silent_disk(&mut self, cluster: &Cluster, fx: &mut Effects, now: Timestamp) {
        let Some(told) = &self.told else { return };
        let silent = now.since(self.heard_at);
        if silent > told.every + cluster.config().cluster.timing.deadtime && self.trouble.is_none() {
            self.trouble_with_tiebreaker(
                cluster,
                fx,
                now,
                format!("it has not responded for {} ms", silent.as_millis()),
            );
        }
    }

    fn trouble_with_tiebreaker(&mut self, cluster: &Cluster, fx: &mut Effects, now: Timestamp, trouble: String) {
        let Some(device) = self.told.as_ref().map(|told| told.device.clone()) else { return };
        if self.trouble.is_none() {
            let text = format!(
                "The tiebreaker {device} cannot be used: {trouble}. In a split this node would stop its groups."
            );
            fx.events.note(now, Severity::Error, "tiebreaker-fails", cluster.local().clone(), text);
        }
        self.trouble = Some(trouble);
    }

    /// What the disk says, or why it says nothing.
    pub(crate) fn take_tiebreaker(
        &mut self,
        cluster: &Cluster,
        fx: &mut Effects,
        now: Timestamp,
        seen: Result<TiebreakerSeen, String>,
    ) {
        let Some(told) = self.told.clone() else { return };
        self.heard_at = now;
        let seen = match seen {
            Ok(seen) => seen,
            Err(trouble) => return self.trouble_with_tiebreaker(cluster, fx, now, trouble),
        };
        if self.trouble.take().is_some() {
            let text = format!("The tiebreaker {} works again.", told.device);
            fx.events.note(now, Severity::Info, "tiebreaker-works", cluster.local().clone(), text);
        }
        if seen.number != told.number {
            return;
        }
        let before = self.holder();
        self.answer = Some((seen.began_at, seen.holder));
        let ours = seen.holder == ClaimHolder::Ours;
        self.ours_since = self.ours_since.filter(|_| ours).or(ours.then_some(now));
        if before == Some(seen.holder) || !matches!(told.want, ClaimWant::Hold { .. }) {
            return;
        }
        let (name, text) = match seen.holder {
            ClaimHolder::Ours => ("claimed", format!("This node holds the disk lock on {}.", told.device)),
            ClaimHolder::Theirs => {
                ("claimed-by-other", format!("{} holds the disk lock on {}.", told.other, told.device))
            }
            ClaimHolder::Nobody => return,
        };
        fx.events.record_cause(now, Severity::Info, name, cluster.local().clone(), text);
    }
}

impl Lease {
    /// What this node wants of the disk now. `other_is_off`: the other machine relies on no claim.
    fn claim_wanted(
        &self,
        cluster: &Cluster,
        resources: &Resources,
        now: Timestamp,
        other: &NodeName,
        other_is_off: bool,
    ) -> ClaimWant {
        let lease = cluster.lease();
        let view = cluster.members().peer(other);
        let alive = cluster.members().is_alive(other);
        let one_way = view.is_some_and(|view| view.liveness == hearth_membership::Liveness::OneWay);
        let lost = !alive && !one_way && now >= cluster.members().lost_at(other);
        let epoch = match self.disk_claim.told.as_ref().map(|told| &told.want) {
            Some(ClaimWant::Hold { epoch, .. }) => *epoch,
            _ => cluster.ledger().number_seen().saturating_add(1),
        };
        let hold = ClaimWant::Hold { epoch, other_is_off };
        // What another one has to stop for is not claimed by who cannot serve it (R-MEM-7).
        let dark = self.is_cut_off(cluster);
        let Some(record) = cluster.ledger().record() else {
            // Who gave up its epoch knows that the other one goes on: only that one, or a person, lets it in.
            let founds = lost && !dark && cluster.ledger().given_up().is_empty();
            return if alive { ClaimWant::Rest } else { if founds { hold } else { ClaimWant::Idle } };
        };
        if !cluster.ledger().takes_part() {
            return ClaimWant::Idle;
        }
        if cluster.ledger().is_sole() {
            // By whatever permit it went on alone: the other one must not when it comes up unheard.
            return hold;
        }
        let vouched = cluster.members().vouched_at(other).is_some_and(|at| now.since(at) < lease / 2);
        let same = view.and_then(|view| view.last_heartbeat.as_ref()?.epoch.as_ref()) == Some(&record.epoch);
        let holding = resources.executor().holds_anything();
        if (alive && same && vouched) || (!holding && (one_way || dark)) {
            return ClaimWant::Rest;
        }
        // An owner does not wait until the other one is lost, or its lease would be over. Who holds nothing lets it go first.
        // Who has just come up knows neither what is here nor how things stand.
        let owes = holding && !vouched && self.confirmed;
        // An answer that comes when the lease has just ended is one.
        let asked = matches!(self.disk_claim.told.as_ref().map(|told| &told.want), Some(ClaimWant::Hold { .. }));
        if (owes || lost || asked) && !dark { hold } else { ClaimWant::Idle }
    }

    /// Until when the tiebreaker favours this node (section 3); none: it does not.
    pub(crate) fn favoured_until(&self, cluster: &Cluster) -> Option<Timestamp> {
        let lease = cluster.lease();
        match (&cluster.config().cluster.tiebreaker_disk, cluster.counted_on()) {
            (Some(_), _) => self.disk_claim.favoured_until(lease),
            (None, Some(Named::Disk)) => None,
            (None, _) => cluster.connectivity().favoured_until(lease),
        }
    }

    /// Since when the disk has favoured this node; else why it does not, for people.
    pub(crate) fn claimed_since(&self, cluster: &Cluster, now: Timestamp) -> Result<Timestamp, String> {
        let state = &self.disk_claim;
        let Some(told) = &state.told else { return Err("there is no tiebreaker".to_owned()) };
        if let Some(version) =
            cluster.ledger().record().map(|it| it.wire_version).filter(|it| *it < hearth_cib::WATCHED_FROM)
        {
            // Who speaks that does not stop for a claim that it lost, and its watchdog is not on record (R-WIRE-6).
            let way = "upgrade hearthd on both, and remove `wire_version` from ha.cf";
            return Err(format!(
                "protocol version {version} is in use, which has no disk lock (tiebreaker {}); {way}",
                told.device
            ));
        }
        let favoured = self.favoured_until(cluster).is_some_and(|until| now < until);
        if let Some(since) = state.ours_since.filter(|_| favoured) {
            return Ok(since);
        }
        Err(match (state.holder(), &state.trouble) {
            (_, Some(trouble)) => format!("the tiebreaker {} cannot be used: {trouble}", told.device),
            (Some(ClaimHolder::Theirs), _) => format!("{} holds the disk lock on {}", told.other, told.device),
            _ if cluster.ledger().has_no_epoch() && !cluster.ledger().given_up().is_empty() => {
                format!("{} continues, and this node must rejoin it", told.other)
            }
            _ => format!("this node is requesting the disk lock on {}", told.device),
        })
    }

    /// Tells the driver what is wanted, whenever that has changed.
    pub(crate) fn order_tiebreaker(
        &mut self,
        cluster: &Cluster,
        resources: &Resources,
        fx: &mut Effects,
        now: Timestamp,
        other_is_off: bool,
    ) {
        let order = match (cluster.config().cluster.tiebreaker_disk.clone(), cluster.peer()) {
            (Some(device), Some(other)) => {
                let want = self.claim_wanted(cluster, resources, now, &other, other_is_off);
                let held = |want: &ClaimWant| matches!(want, ClaimWant::Hold { .. });
                let told = self.disk_claim.told.as_ref();
                let number = told.map_or(1, |told| told.number + u64::from(held(&told.want) != held(&want)));
                let same = told.is_some_and(|told| told.want == want);
                // What is not known, or is to be given back, is tried again soon.
                let settled = match want {
                    ClaimWant::Idle => true,
                    ClaimWant::Rest => same && self.disk_claim.holder() == Some(ClaimHolder::Nobody),
                    ClaimWant::Hold { .. } => false,
                };
                let every = if settled {
                    hearth_config::TIEBREAKER_TRY
                } else {
                    hearth_config::tiebreaker_every(cluster.lease())
                };
                Some(TiebreakerOrder { number, device, other, want, every })
            }
            _ => None,
        };
        self.disk_claim.note_silent_disk(cluster, fx, now);
        if order == self.disk_claim.told {
            return;
        }
        let before = self.disk_claim.told.as_ref().map(|told| (told.number, told.device.clone()));
        if before != order.as_ref().map(|order| (order.number, order.device.clone())) {
            (self.disk_claim.answer, self.disk_claim.ours_since) = (None, None);
        }
        self.disk_claim.heard_at = now;
        self.disk_claim.told.clone_from(&order);
        fx.out.push(Output::Tiebreaker { order });
    }
}
