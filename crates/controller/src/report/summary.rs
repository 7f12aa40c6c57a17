//! The first line of `hearth status`: whether the service is served, what could go wrong next, and what to do about it.

use crate::admin::maintenance::{rests_any, with_maintenance};
use crate::cluster::Cluster;
use crate::epoch::EpochState;
use crate::report::health::{clone_role, root_cause};
use crate::report::view::View;
use hearth_cib::{NodeRecord, Record, Voter};
use hearth_control::{GroupHealth, GroupView, NodeView, Status};
use hearth_scheduler::{Alternative, Demand, Plan};
use hearth_types::{GroupSpec, NodeName, OpAction, PermitKind, Timestamp};
use std::time::Duration;

/// Packets that were refused so long ago say nothing of what is wrong now.
const REFUSED_LATELY: Duration = Duration::from_secs(30);

/// The first line.
struct Headline {
    /// `ok`, `degraded` or `failed`.
    health: &'static str,
    text: String,
    /// The text says what this node waits for ([`EpochState::waits_for`]).
    says_wait: bool,
}

impl Headline {
    fn new(health: &'static str, text: String) -> Headline {
        Headline { health, text, says_wait: false }
    }

    /// The service is down, or would be with the next fault.
    fn failed(text: String) -> Option<Headline> {
        Some(Headline::new("failed", text))
    }

    /// Nothing goes on before what this node waits for.
    fn waiting(text: String) -> Option<Headline> {
        Some(Headline { says_wait: true, ..Headline::new("failed", text) })
    }
}

/// What keeps a silent node out, if its packets arrive and are refused: keys that differ, most often.
fn refused_lately(cluster: &Cluster, now: Timestamp) -> String {
    let last = cluster.wire_versions().refused_last.as_ref().filter(|last| now.since(last.at) < REFUSED_LATELY);
    last.map_or_else(String::new, |last| format!(" Packets from {} are refused: {}.", last.source, last.reason))
}

/// Whether one more machine may fail, and what it ran would be taken: a majority of the voters is left, and a machine
/// that may run something.
fn could_lose_another(cluster: &Cluster, status: &Status) -> bool {
    let Some(record) = cluster.ledger().record().filter(|_| cluster.is_many()) else { return false };
    let speaks = |voter: &&Voter| voter.name == *cluster.local() || cluster.voter_heartbeat(voter).is_some();
    let here = |voter: &&Voter| speaks(voter) && !cluster.says_it_cannot_write(&voter.name);
    let able = |view: &&NodeView| {
        view.online && !view.standby && !record.model.witnesses.iter().any(|it| it.as_str() == view.name)
    };
    let votes = record.voters.iter().filter(here).count();
    votes > record.majority() && status.nodes.iter().filter(able).count() > 1
}

/// Something that should run does not, or not for certain.
fn outage(
    epoch: &EpochState,
    cluster: &Cluster,
    isolated: bool,
    now: Timestamp,
    status: &Status,
    plan: &Plan,
) -> Option<Headline> {
    let record = cluster.ledger().record()?;
    if let Some(text) =
        record.model.groups.iter().find_map(|group| out_of_reach(epoch, cluster, isolated, record, group))
    {
        return Headline::waiting(format!("{text}.{}", refused_lately(cluster, now)));
    }
    let down: Vec<&GroupView> = status.groups.iter().filter(|group| group.is_down()).collect();
    let (first, count) = (down.first()?, status.groups.iter().filter(|group| group.is_wanted()).count());
    if cluster.is_many() && !cluster.has_quorum() {
        // No person's word on one machine helps where nothing can be decided.
        let text = format!("{} does not run, and too few nodes hear each other to start it", first.label());
        return Headline::failed(format!("{text}: {}.{}", cluster.waits_for(), refused_lately(cluster, now)));
    }
    let position = |health| status.groups.iter().position(|group| group.health == Some(health));
    let Some(worst) = position(GroupHealth::Failed).or_else(|| position(GroupHealth::Degraded)) else {
        let first = down.iter().find(|group| group.state != "stopped").unwrap_or(first);
        let text = format!("{} is {}; {} of {count} groups run.", first.label(), first.state, count - down.len());
        let sentences: Vec<_> = [text].into_iter().chain(cluster.foreign_address_notes().pop()).collect();
        return Some(Headline::new("degraded", sentences.join(" ")));
    };
    let health = if status.groups[worst].health == Some(GroupHealth::Failed) { "failed" } else { "degraded" };
    let is_dead = |group: &&GroupView| matches!(group.health, Some(GroupHealth::Failed | GroupHealth::Degraded));
    // Name the group that the others wait for: only its reason says what to do.
    let worst = status.groups.get(root_cause(record, plan, worst)).filter(is_dead).unwrap_or(&status.groups[worst]);
    let others: Vec<&str> =
        status.groups.iter().filter(is_dead).filter(|group| group.id != worst.id).map(GroupView::label).collect();
    let also = match others[..] {
        [] => String::new(),
        [other] => format!(" {other} does not run either."),
        _ => format!(" {} more groups do not run either.", others.len()),
    };
    let text = format!("{} does not run: {}.{also}", worst.label(), worst.reason.trim_end_matches('.'));
    Some(Headline::new(health, text))
}

/// A group of a node that is not heard, while nobody may take it over: whether it is served nobody knows.
pub(crate) fn out_of_reach(
    epoch: &EpochState,
    cluster: &Cluster,
    isolated: bool,
    record: &Record,
    group: &GroupSpec,
) -> Option<String> {
    let holder = &record.assignments.get(&group.id).filter(|_| !cluster.has_quorum())?.node;
    if *holder == *cluster.local() || cluster.members().is_alive(holder) {
        return None;
    }
    let why = epoch.waits_for().unwrap_or("a failover needs a majority of the nodes");
    let is_told = epoch.waiting().is_some_and(|waiting| waiting.says_way_out);
    // Who hears nobody because of its own cables learns nothing by a word on the other one.
    let way = if is_told || isolated {
        String::new()
    } else if cluster.is_many() {
        format!(": {}", cluster.waits_for())
    } else {
        format!(". If {holder} is off: `hearth node confirm-off {holder}`; if not: start hearthd there")
    };
    let id = &group.id;
    Some(format!("{id} is not failed over, and may be down: it ran on {holder}, which is offline ({why}){way}"))
}

impl View<'_> {
    /// What matters most, for somebody who was just woken.
    pub(crate) fn summary(&self, now: Timestamp, status: &Status, plan: &Plan) -> (String, String) {
        let found = self
            .trouble_of_this_node(now)
            .or_else(|| self.trouble_of_all())
            .or_else(|| outage(self.epoch, self.cluster, self.lease.is_isolated(), now, status, plan));
        let Headline { health, text, says_wait } = found.unwrap_or_else(|| {
            let risk = self.risk(now, status, plan);
            Headline { text: risk.text + &self.stopped_on_purpose(status), ..risk }
        });
        let (health, text) = with_maintenance(self.cluster, (health, text));
        // Who is heard and cannot be read counts as offline: whoever reads no further would look for the fault there.
        let is_said = says_wait && self.epoch.waiting().is_some_and(|waiting| waiting.for_refused);
        let sign = self.cluster.any_refused_words(now).filter(|_| !is_said);
        let text = match sign {
            Some(sign) => format!("{sign}. {text}"),
            None => text,
        };
        (health.to_owned(), text)
    }

    /// This node has no part in the cluster, so it cannot say how the service is.
    fn trouble_of_this_node(&self, now: Timestamp) -> Option<Headline> {
        if let Some(error) = self.cluster.disk_failed() {
            return Headline::failed(format!(
                "This node cannot write its state ({error}): what runs here keeps running, but it takes nothing over. Free or \
                 repair the disk; hearthd then restarts itself."
            ));
        }
        if self.cluster.members().is_own_name_cloned() {
            let local = self.cluster.local();
            return Headline::failed(format!(
                "Another machine is named {local}, too, so the cluster ignores both. Change its host name, then restart \
                 hearthd there."
            ));
        }
        if self.lease.is_isolated() {
            return Headline::failed(
                "No interface of this node has a carrier, so it runs nothing and hears nobody: check its cables."
                    .to_owned(),
            );
        }
        let outside = self.cluster.ledger().has_no_epoch() || !self.lease.confirmed();
        if let Some(way) = self.cluster.outcast(now).filter(|_| outside) {
            return Headline::failed(format!("This node is not a member: {way}."));
        }
        if self.cluster.ledger().has_no_epoch() {
            let refused = refused_lately(self.cluster, now);
            if let Some(why) = &self.cluster.rollback().forgot {
                return Headline::failed(format!("Nothing is started yet: {why}.{refused}"));
            }
            let waits = self.epoch.waits_for().map(|why| format!("{why}{}", self.epoch.time_left(now)));
            let why = waits.unwrap_or_else(|| self.cluster.waits_for());
            return Headline::waiting(format!("Nothing is started yet: {why}.{refused}"));
        }
        if !self.lease.confirmed() && self.state_is_lost().is_none() {
            let why = self.epoch.waits_for().map_or_else(|| self.cluster.waits_for(), str::to_owned);
            return Headline::waiting(format!(
                "Waiting for {}: {why}.{}",
                self.cluster.whom_it_needs(),
                refused_lately(self.cluster, now)
            ));
        }
        None
    }

    /// Most voters have forgotten the epoch: nobody may decide for them.
    fn state_is_lost(&self) -> Option<Headline> {
        let gone = self.epoch.forgotten_by(self.cluster).filter(|_| self.cluster.other_of_two().is_none())?;
        let text = format!(
            "Nothing can fail over: most nodes have lost the cluster state ({}). Stop hearthd on every node, empty its state \
             directory there, and start it again.",
            gone.join(", ")
        );
        Headline::failed(text)
    }

    /// Nobody can decide anything.
    fn trouble_of_all(&self) -> Option<Headline> {
        if let Some(lost) = self.state_is_lost() {
            return Some(lost);
        }
        let mute = self.lease.is_held_up_by(self.cluster)?;
        let text = format!(
            "{mute} cannot write its state: what runs keeps running, but nothing can fail over. Free or repair the disk of \
             {mute}; hearthd then restarts itself."
        );
        Some(Headline::new("degraded", text))
    }

    /// Everything runs: what the next fault would do.
    fn risk(&self, now: Timestamp, status: &Status, plan: &Plan) -> Headline {
        let node = |group: &GroupView| group.node.clone().unwrap_or_else(|| "this node".to_owned());
        let wanted: Vec<&GroupView> = status.groups.iter().filter(|group| group.is_wanted()).collect();
        let has_disabled = status.groups.iter().any(|group| group.health == Some(GroupHealth::Disabled));
        let enabled = if has_disabled { " enabled" } else { "" };
        let all = match (&wanted[..], rests_any(self.cluster)) {
            ([], _) if has_disabled => "No group is enabled".to_owned(),
            ([], _) => "No group is configured".to_owned(),
            ([group], false) => format!("{} runs on {}", group.label(), node(group)),
            ([group], true) => format!("{} ran on {} when last checked", group.label(), node(group)),
            (groups, false) => format!("All {}{enabled} groups run", groups.len()),
            (groups, true) => format!("All {}{enabled} groups ran when last checked", groups.len()),
        };
        let degraded = |text: String| Headline::new("degraded", format!("{all}, but {text}"));
        let named = |wanted: &dyn Fn(&&NodeView) -> bool| {
            let names: Vec<&str> = status.nodes.iter().filter(wanted).map(|node| node.name.as_str()).collect();
            (!names.is_empty()).then(|| names.join(", "))
        };
        if let Some(unclean) = named(&|node| node.unclean) {
            return degraded(format!(
                "{unclean} is unclean and takes nothing over until everything has stopped there."
            ));
        }
        if let Some(dead) = named(&|node| !node.online) {
            let nobody = if could_lose_another(self.cluster, status) { "" } else { ": nobody could take over" };
            let refused = refused_lately(self.cluster, now);
            let permit = self.cluster.ledger().record().and_then(|record| record.permit);
            let way = match permit.map(|permit| self.cluster.permit_meant(permit)) {
                _ if !refused.is_empty() => refused,
                // It was silent, and no more is known of it.
                Some(PermitKind::Unfenced) => format!(
                    " Start {dead}, or hearthd there. If that runs, check the heartbeat links: both nodes may serve \
                     (split-brain)."
                ),
                _ => format!(" Start {dead}, or hearthd there."),
            };
            return degraded(format!("{dead} is offline{nobody}.{way}"));
        }
        if !status.quorum {
            return degraded(
                "nothing can fail over at the moment: the nodes are electing a coordinator (DC).".to_owned(),
            );
        }
        if let Some((node, why)) = self.dc.quarantined(self.cluster).first_key_value() {
            return degraded(format!("{node} {why}; `hearth release {node}` ends that."));
        }
        if let Some(text) = self.without_successor(plan) {
            return degraded(text);
        }
        if let Some(text) = dead_links(status) {
            return degraded(text);
        }
        if let Some(failure) = status.failures.first() {
            let (resource, action, node) = (&failure.resource, &failure.action, &failure.node);
            let more = match status.failures.len() {
                1 => String::new(),
                count => format!(" ({count} failures in all)"),
            };
            return degraded(format!(
                "the {action} of {resource} failed on {node}{more}. Once that is fixed: `hearth clear {resource}`."
            ));
        }
        let standby = status.nodes.iter().filter(|node| node.standby).map(|node| node.name.as_str());
        Headline::new(
            "ok",
            format!("{all} and every node is online.{}", sentence_about(standby.collect(), "in standby")),
        )
    }

    /// Returns a sentence that names what is disabled, or nothing.
    fn stopped_on_purpose(&self, status: &Status) -> String {
        let Some(record) = self.cluster.ledger().record() else { return String::new() };
        let mut names: Vec<&str> = Vec::new();
        for (group, view) in record.model.groups.iter().zip(&status.groups) {
            if view.health == Some(GroupHealth::Disabled) {
                let clone = clone_role(group).filter(|(clone, is_role)| !is_role || names.last() == Some(clone));
                names.push(clone.map_or(view.label(), |(clone, _)| clone));
            } else {
                names.extend(
                    group.resources.get(record.overrides.enabled_members(group).len()).map(|it| it.primitive()),
                );
            }
        }
        names.dedup();
        sentence_about(names, "disabled")
    }

    /// A group that no other node could take over, though there are others, and why the first of them could not.
    fn without_successor(&self, plan: &Plan) -> Option<String> {
        let record = self.cluster.ledger().record()?;
        plan.placements.iter().filter(|placement| matches!(placement.demand, Demand::Members(_))).find_map(
            |placement| {
                // A copy has no other node, and needs none.
                let group = record.model.group(&placement.group).filter(|group| !group.is_copy())?;
                let others: Vec<_> =
                    placement.alternatives.iter().filter(|other| !record.model.is_witness(&other.node)).collect();
                let Alternative { node, against, .. } =
                    others.first().filter(|_| !others.iter().any(|it| it.could_run))?;
                let nobody =
                    if others.len() == 1 { format!("{node} could not") } else { "no other node could".to_owned() };
                let id = if record.model.groups.len() > 1 { format!(" {}", group.id) } else { String::new() };
                let way = way_out(record, group, node);
                Some(format!("{nobody} take over{id}: {node} {against}.{way}"))
            },
        )
    }
}

/// Returns a sentence such as ` a and b are disabled.`, or nothing if there are no names.
fn sentence_about(names: Vec<&str>, state: &str) -> String {
    match names[..] {
        [] => String::new(),
        [one] => format!(" {one} is {state}."),
        [one, other] => format!(" {one} and {other} are {state}."),
        [one, ..] => format!(" {one} and {} more are {state}.", names.len() - 1),
    }
}

/// What to do so that a node can take over a group again, where that is known.
fn way_out(record: &Record, group: &GroupSpec, node: &NodeName) -> String {
    if record.overrides.standby.contains_key(node) {
        return format!(" `hearth node online {node}` ends that.");
    }
    let failed = |action| group.resources.iter().find(|it| record.failure_count(&it.id, node, action) > 0);
    if let Some(resource) = failed(OpAction::Start).or_else(|| failed(OpAction::Monitor)) {
        return format!(" Once that is fixed: `hearth clear {}`.", resource.id);
    }
    let unable = |known: &NodeRecord| group.resources.iter().find(|it| known.unservable.contains(&it.id));
    match record.nodes.get(node).and_then(unable) {
        Some(resource) if resource.address().is_none() => " Install it there.".to_owned(),
        Some(_) => format!(" Check the cable and the switch port of {node}."),
        None => String::new(),
    }
}

/// Links that are down while both of their ends run.
fn dead_links(status: &Status) -> Option<String> {
    let of = |state: &'static str| {
        let links = status.nodes.iter().filter(|node| !node.local);
        links
            .flat_map(|node| node.links.iter().map(move |link| (node, link)))
            .filter(move |(_, link)| link.state == state)
    };
    let own = status.nodes.iter().filter(|node| node.local).flat_map(|node| &node.links);
    let shut: Vec<&str> = own.filter(|link| link.state == "dead").map(|link| link.name.as_str()).collect();
    let dead: Vec<String> = of("dead").map(|(node, link)| format!("{} to {}", link.name, node.name)).collect();
    let text = match (&dead[..], &shut[..]) {
        ([], []) => return None,
        ([], shut) => format!("the heartbeat link {} is down here", shut.join(", ")),
        ([one], _) => format!("the heartbeat link {one} is down"),
        (several, _) => format!("{} heartbeat links are down ({})", several.len(), several.join(", ")),
    };
    let mut left = of("up");
    Some(match (left.next(), left.next()) {
        (Some((_, last)), None) => format!("{text}. Check its cable: {} is the last.", last.name),
        _ => format!("{text}. Check its cable."),
    })
}
