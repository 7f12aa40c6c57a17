//! What people order about machines that are gone: fence it, try whether that would work, it is off.

use crate::Severity;
use crate::agreement::Agreement;
use crate::cluster::Cluster;
use crate::effects::{Effects, refused};
use crate::fencing::{Fencing, Rehearsal};
use crate::lease::Lease;
use crate::requests::{Goal, Requests, Wish};
use hearth_cib::{CLEAN_WHEN_OFF_FROM, FENCED_FROM, MemberState, NodeRecord, Record};
use hearth_control::Reply;
use hearth_membership::Liveness;
use hearth_types::{Admission, NodeName, ResourceId, Timestamp};
use std::collections::BTreeSet;

/// Another machine of ha.cf; else why not.
fn other(cluster: &Cluster, name: &str) -> Result<NodeName, Reply> {
    let node = NodeName::new(name);
    if node == *cluster.local() {
        let help = "run it on another node";
        return Err(refused(format!("{node} is the local node"), Some(help), false));
    }
    // One that ha.cf names no more can still be in the way by what is agreed.
    let agreed = cluster.record().is_some_and(|record| record.nodes.contains_key(&node));
    if !agreed && !cluster.config().cluster.nodes.contains(&node) {
        let known: Vec<&str> = cluster.config().cluster.nodes.iter().map(NodeName::as_str).collect();
        return Err(refused(format!("unknown node {node}; the nodes are: {}", known.join(", ")), None, false));
    }
    Ok(node)
}

/// The admission under which the record calls a node lost, or unclean though it was never let in.
fn lost_under(cluster: &Cluster, node: &NodeName) -> Option<Admission> {
    let known = cluster.record()?.nodes.get(node)?;
    (known.member == MemberState::Lost || known.is_unclean_outside()).then_some(known.admission)
}

fn is_unclean_outside(cluster: &Cluster, node: &NodeName) -> bool {
    cluster.record().and_then(|record| record.nodes.get(node)).is_some_and(NodeRecord::is_unclean_outside)
}

impl Fencing {
    pub(crate) fn fence_by_hand(
        &mut self,
        cluster: &Cluster,
        fx: &mut Effects,
        now: Timestamp,
        token: u64,
        node: NodeName,
        by: &str,
    ) -> Result<(), Reply> {
        if cluster.fence_levels(&node).is_empty() {
            let help = format!("switch {node} off yourself, then run `hearth node confirm-off {node}`");
            let reason = format!("this node has no fence device for {node}");
            return Err(refused(reason, Some(&help), false));
        }
        if let Some(why) = self.no_right_to_fence(cluster, &node) {
            let help = format!("start {node}; or switch it off yourself, then run `hearth node confirm-off {node}`");
            let reason = format!("this node may not fence {node}: {why}");
            return Err(refused(reason, Some(&help), false));
        }
        fx.events.record_cause(
            now,
            Severity::Info,
            "ordered",
            &node,
            format!("Command accepted: fence {node}, requested by {by}."),
        );
        let admission = lost_under(cluster, &node).filter(|_| cluster.is_many());
        self.fence_at_once(cluster, now, &node, admission);
        self.ordered.entry(node).or_default().push((token, now));
        Ok(())
    }

    /// Whether it may be fenced though it is heard: it takes part, and nothing is lost with it.
    pub(crate) fn is_idle_drill(&self, cluster: &Cluster, node: &NodeName) -> bool {
        let idle = |record: &Record| record.is_admitted(node) && record.active_on(node).next().is_none();
        self.drills.contains(node) && self.fences.contains_key(node) && cluster.ledger().record().is_some_and(idle)
    }

    /// `hearth drill --fence NODE` (R-PAIR-5).
    pub(crate) fn fence_idle(
        &mut self,
        cluster: &Cluster,
        record: &Record,
        fx: &mut Effects,
        now: Timestamp,
        (token, name): (u64, &str),
        by: &str,
    ) -> Result<(), Reply> {
        let node = other(cluster, name)?;
        if !cluster.members().is_alive(&node) || !record.is_admitted(&node) {
            let help = "`hearth status` shows the reason";
            return Err(refused(
                format!("{node} is not an online member, and a drill needs a complete cluster"),
                Some(help),
                false,
            ));
        }
        if let Some(resource) = record.active_on(&node).next() {
            let help = format!("`hearth move --from {node}` moves all groups off that node");
            return Err(refused(format!("{node} is running {resource}"), Some(&help), false));
        }
        self.fence_by_hand(cluster, fx, now, token, node.clone(), &format!("{by} as a drill"))?;
        self.drills.insert(node);
        Ok(())
    }

    /// `hearth fence test NODE`.
    pub(crate) fn order_rehearsal(
        &mut self,
        cluster: &Cluster,
        fx: &mut Effects,
        now: Timestamp,
        token: u64,
        name: &str,
    ) {
        let node = match other(cluster, name) {
            Ok(node) => node,
            Err(answer) => return fx.reply(token, answer, false),
        };
        let waits = cluster.fence_levels(&node).into_iter().flatten().collect();
        if cluster.fence_levels(&node).is_empty() {
            let help = format!("add a line to ha.cf: stonith_host * TYPE ... pcmk_host_list={node}");
            let reason = format!("this node has no fence device for {node}");
            return fx.reply(token, refused(reason, Some(&help), false), false);
        }
        self.hurry_checks(now, &waits);
        self.rehearsals.push(Rehearsal { token, node, since: now, waits });
    }

    /// The first plan waits for a machine that never joined; the DC makes it.
    fn confirm_unseen(
        &mut self,
        cluster: &Cluster,
        fx: &mut Effects,
        now: Timestamp,
        node: NodeName,
        by: &str,
    ) -> Reply {
        if !cluster.ledger().is_dc() {
            let help = "run the command on the node that `hearth status` shows as the current DC";
            return refused(
                format!("at the moment, only the DC can accept a confirmation that {node} is off"),
                Some(help),
                false,
            );
        }
        let how = format!("confirmed by {by}");
        fx.events.record_cause(now, Severity::Warning, "confirmed-off", &node, format!("{node} is off: {how}."));
        self.words.insert(node.clone(), how);
        Reply::Done {
            text: format!("{node} is confirmed off; services will start without it."),
            took_ms: 0,
            notes: Vec::new(),
        }
    }

    fn rehearsed(&self, cluster: &Cluster, now: Timestamp, rehearsal: &Rehearsal) -> Reply {
        let (mut good, mut bad) = (Vec::new(), Vec::new());
        let devices: BTreeSet<usize> = cluster.fence_levels(&rehearsal.node).into_iter().flatten().collect();
        for position in devices {
            let Some(device) = cluster.config().cluster.fencing.devices.get(position) else { continue };
            match self.last_check(position) {
                Some(Ok(said)) => good.push(format!("{}: {said}", device.name)),
                Some(Err(why)) => bad.push(format!("{}: {why}", device.name)),
                None => bad.push(format!("{}: no response", device.name)),
            }
        }
        let node = &rehearsal.node;
        if bad.is_empty() {
            let text = format!("Every fence device of {node} works: {}.", good.join("; "));
            return Reply::Done { text, took_ms: now.since(rehearsal.since).as_millis() as u64, notes: Vec::new() };
        }
        let reason = format!("fencing {node} might fail: {}", bad.join("; "));
        Reply::Failed { reason, help: Some("run the device's program by hand with the same parameters".to_owned()) }
    }
}

/// The other node of that name, if it has been silent for long enough to count as lost; else the answer to the person.
/// With `overrules_signs`, only heartbeats count, and other signs of life do not (R-MEM-6).
pub(crate) fn other_that_is_silent(
    lease: &Lease,
    cluster: &Cluster,
    now: Timestamp,
    name: &str,
    overrules_signs: bool,
) -> Result<NodeName, Reply> {
    let (node, members) = (other(cluster, name)?, cluster.members());
    let lost_at = if overrules_signs { members.silent_until(&node) } else { members.lost_at(&node) };
    let is_unheard = members.peer(&node).is_some_and(|peer| peer.liveness == Liveness::NeverSeen);
    if is_unheard && now < members.silent_until(&node) {
        let reason = format!("{node} has sent no heartbeat since this node started, and may still be booting");
        let help = format!("try again in {} s", lost_at.since(now).as_millis().div_ceil(1000));
        return Err(refused(reason, Some(&help), false));
    }
    if members.is_alive(&node) || now < lost_at {
        let help = "to stop it, run `hearth stop` there".to_owned();
        return Err(refused(format!("{node} is not off: it is still sending heartbeats"), Some(&help), false));
    }
    if lease.is_cut_off(cluster) {
        let help = "plug in a heartbeat link first";
        let reason = format!("no interface of this node has a link, so it cannot tell whether {node} is off");
        return Err(refused(reason, Some(help), false));
    }
    Ok(node)
}

impl Fencing {
    /// Answers whoever waits for a fence, a rehearsal, or for what follows from his word.
    pub(crate) fn answer_by_hand(
        &mut self,
        cluster: &mut Cluster,
        agreement: &mut Agreement,
        lease: &Lease,
        fx: &mut Effects,
        now: Timestamp,
    ) {
        let took = |since: Timestamp| now.since(since).as_millis() as u64;
        for (node, result) in std::mem::take(&mut self.ended) {
            self.drills.remove(&node);
            let how = "its fence device confirmed a manual fence command".to_owned();
            if result.is_ok() && cluster.is_many() && lost_under(cluster, &node).is_some() {
                let off = self.off(cluster, &node, how, None);
                agreement.submit(cluster, off.into_iter().collect());
            }
            for (token, since) in self.ordered.remove(&node).unwrap_or_default() {
                let answer = match &result {
                    Ok(said) => {
                        let text = format!("{node} was fenced: {said}.");
                        Reply::Done { text, took_ms: took(since), notes: Vec::new() }
                    }
                    Err(why) => {
                        let help = format!("switch it off yourself, then run `hearth node confirm-off {node}`");
                        Reply::Failed { reason: format!("{node} was not fenced: {why}"), help: Some(help) }
                    }
                };
                fx.reply(token, answer, false);
            }
        }
        for told in std::mem::take(&mut self.told) {
            let (node, token, since) = &told;
            let held = cluster.record().is_some_and(|record| record.active_on(node).next().is_some());
            if cluster.ledger().is_sole() && lease.confirmed() && !held {
                let text = format!("{node} is confirmed off; this node continues without it.");
                let answer = Reply::Done { text, took_ms: took(*since), notes: Vec::new() };
                fx.reply(*token, answer, false);
            } else if self.words.contains_key(node) {
                self.told.push(told);
            } else {
                let reason = format!("{node} is not off: a heartbeat from it has arrived");
                fx.reply(*token, Reply::Failed { reason, help: None }, false);
            }
        }
        for rehearsal in std::mem::take(&mut self.rehearsals) {
            if rehearsal.waits.is_empty() {
                let answer = self.rehearsed(cluster, now, &rehearsal);
                fx.reply(rehearsal.token, answer, false);
            } else {
                self.rehearsals.push(rehearsal);
            }
        }
    }

    /// `hearth node confirm-off`: takes a person's word that a machine is off. None: the record must be told, too.
    /// `overruled` lists the virtual IPs whose probe replies the command has overruled.
    pub(crate) fn take_word(
        &mut self,
        cluster: &Cluster,
        lease: &Lease,
        fx: &mut Effects,
        now: Timestamp,
        (token, node): (u64, &NodeName),
        (by, overruled): (&str, &[ResourceId]),
    ) -> Option<Result<(), Reply>> {
        if self.is_unseen(cluster, node) || self.lives_unread(cluster).any(|(name, _)| name == *node) {
            return Some(Err(self.confirm_unseen(cluster, fx, now, node.clone(), by)));
        }
        let held = cluster.record().is_some_and(|record| record.active_on(node).next().is_some());
        let decides = cluster.is_many() || (cluster.ledger().is_sole() && lease.confirmed());
        if !held && decides {
            let addresses = Vec::from_iter(overruled.iter().map(ResourceId::as_str)).join(", ");
            let text = match overruled {
                [] => format!("Nothing is waiting for {node}: no resources were running there."),
                _ => format!("{node} is confirmed off; the replies for {addresses} no longer prevent a start."),
            };
            return Some(Err(Reply::Done { text, took_ms: 0, notes: Vec::new() }));
        }
        if cluster.is_many() {
            return None;
        }
        let how = format!("confirmed by {by}");
        let text = format!("{node} is off: {how}.");
        fx.events.record_cause(now, Severity::Warning, "confirmed-off", node, text);
        self.words.insert(node.clone(), how);
        self.told.push((node.clone(), token, now));
        Some(Ok(()))
    }

    /// Of three and more: what tells the record that a lost machine is off, by a person's word.
    pub(crate) fn confirming(
        &self,
        cluster: &Cluster,
        requests: &mut Requests,
        node: NodeName,
        by: &str,
    ) -> Result<Wish, Reply> {
        if lost_under(cluster, &node).is_none() {
            let reason = format!("{node} has not been declared lost, so its groups stay there");
            return Err(refused(reason, Some("see `hearth status`"), false));
        }
        let (request, how) = (requests.next_request(cluster), format!("confirmed by {by}"));
        let wire = cluster.record().map_or(0, |record| record.wire_version);
        let needed = if is_unclean_outside(cluster, &node) { CLEAN_WHEN_OFF_FROM } else { FENCED_FROM };
        let entry = self.off(cluster, &node, how.clone(), Some(request.clone()));
        let Some(entry) = entry.filter(|_| needed == FENCED_FROM || wire >= needed) else {
            let reason = format!("protocol version {wire} is in use, and this command needs {needed}");
            let help = format!("upgrade hearthd on every node (`hearth status` shows the versions), or start {node}");
            return Err(refused(reason, Some(&help), false));
        };
        let told = (Severity::Warning, "confirmed-off", node.to_string(), format!("{node} is off: {how}."));
        Ok(Wish { told: Some(told), ..Wish::new(request, entry, Goal::Off(node)) })
    }
}
