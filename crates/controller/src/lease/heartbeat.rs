//! What this node says of itself in its heartbeats, and when.

use crate::agreement::Agreement;
use crate::agreement::channels::OUT_OF_TURN;
use crate::cluster::Cluster;
use crate::cluster::address_names::named;
use crate::effects::Effects;
use crate::lease::Lease;
use crate::resources::Resources;
use crate::{Carrier, Output, Severity};
use hearth_types::{LinkId, Timestamp};
use hearth_wire::{Heartbeat, Message};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

impl Lease {
    /// Sends heartbeats when they are due, or at once when something must be known at once.
    pub(crate) fn beat(
        &mut self,
        cluster: &mut Cluster,
        agreement: &Agreement,
        resources: &Resources,
        fx: &mut Effects,
        now: Timestamp,
        epoch_age: Duration,
    ) {
        let timing = cluster.config().cluster.timing;
        // A target that was lost or is back is said at once: the DC counts the lease from when it hears of it (R-MEM-9).
        fx.beat_now |= cluster.has_news_of_pings(now);
        if now >= cluster.next_keepalive_at() {
            // A fixed rhythm; after a stall it begins anew, missed beats are not made up for.
            let next = cluster.next_keepalive_at() + timing.keepalive;
            cluster.schedule_keepalive(if next > now { next } else { now + timing.keepalive });
        } else if !fx.beat_now || now.since(self.beat_at) < agreement.out_of_turn(cluster) {
            return;
        }
        fx.beat_now = false;
        self.beat_at = now;
        let (version, heartbeat) =
            (cluster.heartbeat_version(now), Arc::new(self.make_heartbeat(cluster, resources, now, epoch_age)));
        for position in 0..cluster.config().cluster.media.len() {
            let link = LinkId(position as u8);
            let message = Message::Heartbeat(heartbeat.clone());
            fx.out.push(Output::Send { link, version, message });
        }
    }

    fn make_heartbeat(
        &self,
        cluster: &mut Cluster,
        resources: &Resources,
        now: Timestamp,
        epoch_age: Duration,
    ) -> Heartbeat {
        cluster.state_files_alike();
        let timing = cluster.config().cluster.timing;
        let own_clone = cluster.members().is_own_name_cloned();
        let number = cluster.members_mut().next_message(now);
        let stall = cluster.members_mut().take_stall();
        let held = self.held_addresses(resources);
        let gated = cluster.config().is_gated() && self.gate_trouble.is_none();
        let refused = if cluster.is_many() { cluster.not_vouched_for() } else { BTreeSet::new() };
        let entitled =
            if cluster.is_many() { cluster.ledger().is_voting() } else { cluster.ledger().record().is_some() };
        let mut peers = cluster.members_mut().reports(now, |name| !own_clone && entitled && !refused.contains(name));
        self.judge_reports(cluster, now, &mut peers);
        cluster.report_marks(&mut peers);
        cluster.add_grants(&mut peers);
        let statement = self.make_statement(cluster, now, epoch_age);
        let sequence = cluster.members_mut().next_sequence();
        let pings = cluster.publish_pings(now);
        let record = cluster.ledger().record();
        Heartbeat {
            from: cluster.local().clone(),
            identity: cluster.ledger().identity(),
            incarnation: cluster.incarnation(),
            sequence,
            number,
            epoch: record.map(|record| record.epoch.clone()),
            lineage: record.map(|record| record.lineage.clone()).unwrap_or_default(),
            admission: record.and_then(|record| record.nodes.get(cluster.local())).map(|node| node.admission),
            applied: cluster.ledger().decided(),
            decided: cluster.ledger().decided(),
            status: cluster.status_word(),
            deadtime_ms: timing.deadtime.as_millis() as u32,
            versions: cluster.spoken(),
            digest: cluster.digest(),
            stall_us: stall.as_micros().min(u128::from(u32::MAX)) as u32,
            gated: if gated { named(held.iter()) } else { Vec::new() },
            unservable: named(cluster.connectivity().unservable(now, timing.carrier_grace).iter()),
            pings,
            answer_now: self.wants_answer(cluster, now),
            has_carrier: cluster.connectivity().has_carrier(&held),
            dc: cluster.ledger().dc(),
            voters: record
                .map(|record| record.voters.iter().map(|voter| voter.name.clone()).collect())
                .unwrap_or_default(),
            wire: record.map(|record| record.wire_version),
            peers,
            statement,
            mark: Some(cluster.own_mark()),
            watchdog: self.watchdog.stated(),
            strangers: cluster.unlisted().strangers(now, timing.deadtime),
            tiebreaker: cluster.own_tiebreaker(),
        }
    }

    pub(crate) fn take_carrier(
        &self,
        cluster: &mut Cluster,
        resources: &Resources,
        fx: &mut Effects,
        now: Timestamp,
        interface: &str,
        carrier: Carrier,
    ) {
        let grace = cluster.config().cluster.timing.carrier_grace;
        let heard = cluster.connectivity().links_have_carrier();
        if !cluster.connectivity_mut().carrier_changed(now, interface, carrier, grace) {
            return;
        }
        if !heard && cluster.connectivity().links_have_carrier() {
            // What was silent while no link had carrier accuses nobody: this node listens anew.
            cluster.members_mut().listen_anew(now);
        }
        if carrier == Carrier::Up {
            let here = self.wanted_or_held(cluster, resources);
            cluster.connectivity_mut().carrier_is_back(interface, |resource| here.contains(resource));
        }
        fx.beat_now = true;
        let (severity, name, text) = match carrier {
            Carrier::Up => (Severity::Info, "carrier-up", format!("{interface} has a link.")),
            Carrier::Down => (Severity::Warning, "carrier-lost", format!("No link on {interface}.")),
            Carrier::Unknown => return,
        };
        if carrier == Carrier::Up {
            fx.announce_burst = true;
        }
        fx.events.record_cause(now, severity, name, interface, text);
    }

    /// When a heartbeat that waits for its turn may go, over a line or with news of ping targets; none: none waits so.
    pub(crate) fn out_of_turn_at(&self, cluster: &Cluster, agreement: &Agreement, fx: &Effects) -> Option<Timestamp> {
        let has_news = cluster.has_news_of_pings(cluster.last_wake_at());
        if !fx.beat_now && !has_news {
            return None;
        }
        let span = agreement.out_of_turn(cluster);
        (has_news || span > OUT_OF_TURN).then(|| self.beat_at + span)
    }
}
