//! What people order, and what they are told when it is done.

pub(crate) mod change_nodes;
pub(crate) mod maintenance;
pub(crate) mod merge;
pub(crate) mod move_groups;
pub(crate) mod overrides;
pub(crate) mod release;
pub(crate) mod reload;
pub(crate) mod review;
pub(crate) mod rewrite;
pub(crate) mod shutdown;
pub(crate) mod stop_all;
pub(crate) mod versions;

use crate::admin::maintenance::{refused_by_maintenance, way_to_move};
use crate::cluster::Cluster;
use crate::cluster::adoption::is_pinned;
use crate::dc::Dc;
use crate::effects::{Effects, refused};
use crate::epoch::EpochState;
use crate::lease::Lease;
use crate::requests::names::{Named, find};
use crate::requests::{Goal, Requests, Wish};
use hearth_cib::{ClearSubject, Entry, FAILBACK_PREFIX, Record};
use hearth_control::{Reply, Which};
use hearth_scheduler::Alive;
use hearth_types::{GroupId, GroupSpec, NodeName};
use std::collections::BTreeSet;
use std::time::Duration;

/// What is decided is known everywhere within it.
pub(crate) const KNOWN_WITHIN: Duration = Duration::from_millis(500);

/// Groups that are to move.
pub(crate) struct Moves {
    pub groups: Vec<GroupId>,
    /// To that node, or away from one.
    pub to: Option<NodeName>,
    pub away_from: Option<NodeName>,
}

pub(crate) fn chosen(cluster: &Cluster, record: &Record, which: &Which, here: bool) -> Result<Vec<GroupId>, Reply> {
    let named = match which {
        Which::Groups(names) => names
            .iter()
            .map(|name| Ok(find(cluster, record, name)?.group().id.clone()))
            .collect::<Result<Vec<GroupId>, Reply>>()?,
        _ => Vec::new(),
    };
    let mut groups = Vec::new();
    for group in &record.model.groups {
        // Local and foreign are seen from the node that gives up, as Heartbeat saw them.
        let giver = record.assignments.get(&group.id).map(|assignment| &assignment.node);
        let local = giver.is_some() && group.preferred.first() == giver;
        let wanted = match which {
            Which::Groups(_) => named.contains(&group.id),
            _ if group.is_instance() => false,
            Which::All => true,
            Which::Local => local,
            Which::Foreign => !local,
        };
        if wanted && group.is_instance() {
            let text = format!(
                "{} is the clone instance of {}, so it cannot run on another node",
                group.id, group.preferred[0]
            );
            let help = "`hearth maintenance on` suspends its management; `hearth configure role` stops all instances";
            return Err(refused(text, Some(help), false));
        }
        if wanted && (giver == Some(cluster.local())) == here {
            groups.push(group.id.clone());
        }
    }
    Ok(groups)
}

/// What a witness says that is to take something.
pub(crate) fn refused_as_witness(cluster: &Cluster) -> Option<Reply> {
    let model = &cluster.ledger().record().filter(|record| record.model.is_witness(cluster.local()))?.model;
    let able = cluster.config().cluster.nodes.iter().filter(|node| !model.is_witness(node));
    let able = able.map(NodeName::as_str).collect::<Vec<_>>().join(", ");
    let help = format!("run `hearth takeover` on one of: {able}");
    Some(refused(format!("{} is a witness and cannot run resources", *cluster.local()), Some(&help), false))
}

/// What events call that which a person names by a part of its name.
pub(crate) fn subject_named(cluster: &Cluster, fx: &Effects, name: String) -> String {
    let known =
        fx.events.latest_of(&name).is_some() || cluster.config().cluster.nodes.iter().any(|it| it.as_str() == name);
    let found = cluster.ledger().record().filter(|_| !known).and_then(|record| find(cluster, record, &name).ok());
    match found {
        Some(Named::Group(group)) => group.id.to_string(),
        Some(Named::Resource(_, resource)) => resource.id.to_string(),
        Some(Named::Clone(_)) | None => name,
    }
}

/// Returns the node of that name, or a refusal that lists the nodes.
fn known_node(record: &Record, name: &str) -> Result<NodeName, Reply> {
    let node = NodeName::new(name);
    if record.node_order.contains(&node) {
        return Ok(node);
    }
    let nodes: Vec<&str> = record.node_order.iter().map(NodeName::as_str).collect();
    Err(refused(format!("unknown node {node}; the nodes are: {}", nodes.join(", ")), None, false))
}

/// The record, if it can be changed now; else why not and the way out.
pub(crate) fn changeable<'a>(cluster: &'a Cluster, lease: &Lease, epoch: &EpochState) -> Result<&'a Record, Reply> {
    if let Some(answer) = cluster.refused_by_disk() {
        return Err(answer);
    }
    let Some(record) = cluster.ledger().record() else {
        let why = epoch.waits_for().unwrap_or("this node has not joined yet");
        let help = "wait until `hearth status` shows this node online";
        return Err(refused(format!("this node is not ready: {why}"), Some(help), true));
    };
    if cluster.shutdown().is_some() {
        return Err(refused("this node is shutting down".to_owned(), None, false));
    }
    if let Some(mute) = lease.is_held_up_by(cluster) {
        let help = format!(
            "free or repair the disk of {mute}; hearthd there then restarts itself; running services are not affected"
        );
        let reason = format!("nothing can be changed now: {mute} cannot write its state");
        return Err(refused(reason, Some(&help), true));
    }
    if !cluster.has_quorum() || !lease.confirmed() {
        let why = epoch.waits_for().unwrap_or("the nodes are electing a coordinator (DC)");
        let help = "running services are not affected; try again, or see `hearth status`";
        return Err(refused(format!("nothing can be changed now: {why}"), Some(help), true));
    }
    Ok(record)
}

/// Why a group would not move.
struct Stays {
    reason: String,
    help: Help,
}

/// What would let it move.
enum Help {
    /// Nodes that could not run it.
    Unable(BTreeSet<NodeName>),
    /// An earlier move of that group, which holds it.
    Clear(GroupId),
}

impl Stays {
    fn refused(&self, cluster: &Cluster) -> Reply {
        let help = match &self.help {
            Help::Unable(nodes) => way_to_move(cluster, nodes),
            Help::Clear(group) => format!("`hearth clear {group}` ends that move; or move {group} itself"),
        };
        refused(self.reason.clone(), Some(&help), false)
    }
}

/// Groups that would stay and run nothing: they keep nobody from moving the rest.
///
/// # Errors
/// Why something else would not move, or nothing at all: better said before than after.
fn would_stay(
    dc: &Dc,
    cluster: &Cluster,
    entry: &Entry,
    groups: &[GroupId],
    goal: &Goal,
) -> Result<BTreeSet<GroupId>, Stays> {
    let Some(mut next) = cluster.ledger().record().cloned() else { return Ok(BTreeSet::new()) };
    if let Err(rejection) = next.apply(next.applied.next(), entry) {
        return Err(Stays { reason: rejection.plain(), help: Help::Unable(BTreeSet::new()) });
    }
    let mut alive = dc.alive(cluster);
    alive.blocked_ports = cluster.blocked_ports();
    if let Goal::To(node) = goal {
        alive.quarantined.remove(node);
    }
    if let Some((first, (other, by))) = groups.first().zip(earlier_move(&next, &alive, groups)) {
        let reason = format!("{first} would not move: resources.crm ties it to {other}, which was moved ({by})");
        return Err(Stays { reason, help: Help::Clear(other) });
    }
    // What goes with it, or needs it, may have to stop before.
    if !alive.model.rules.is_empty() && !hearth_scheduler::plan(&next, &alive).actions.is_empty() {
        return Ok(BTreeSet::new());
    }
    let actions = hearth_scheduler::plan_for(&next, &alive, groups);
    let moves: BTreeSet<&GroupId> = actions.iter().filter_map(|action| moved(&action.entry)).collect();
    let is_there = |group: &GroupId| {
        let at = next.assignments.get(group);
        at.is_some_and(|at| goal.is_met_by(&at.node, next.model.group(group)))
            // Ordered while another move is under way: it is placed when it has stopped.
            || next.is_on_its_way(group)
    };
    let stay: Vec<&GroupId> = groups.iter().filter(|group| !moves.contains(*group) && !is_there(group)).collect();
    let runs = |group: &GroupId| {
        let resources = next.model.group(group).map(|group| &group.resources);
        resources.into_iter().flatten().any(|resource| next.holders(&resource.id).next().is_some())
    };
    let busy = stay.iter().find(|group| runs(group)).copied();
    let Some(stays) = busy.or_else(|| stay.first().copied().filter(|_| stay.len() == groups.len())) else {
        return Ok(stay.into_iter().cloned().collect());
    };
    let plan = hearth_scheduler::plan(&next, &alive);
    let Some(placement) = plan.placements.iter().find(|placement| placement.group == *stays) else {
        return Ok(BTreeSet::new());
    };
    let against: Vec<String> =
        placement.alternatives.iter().map(|other| format!("{}: {}", other.node, other.against)).collect();
    let against = if against.is_empty() { placement.reason.clone() } else { against.join("; ") };
    let unable = placement.alternatives.iter().filter(|other| !other.could_run).map(|other| other.node.clone());
    let stays = cluster.config().label(stays);
    Err(Stays { reason: format!("{stays} would not move ({against})"), help: Help::Unable(unable.collect()) })
}

/// Returns a group outside `groups` that would have to leave the node to which an operator has moved it, and that move's reason.
fn earlier_move(record: &Record, alive: &Alive, groups: &[GroupId]) -> Option<(GroupId, String)> {
    let is_in_effect = |(group, request): &(&GroupId, &hearth_cib::RequestedPlacement)| {
        let is_met = record.assignments.get(*group).is_some_and(|it| request.allows(&it.node));
        is_met && request.kind() == hearth_cib::PlacementKind::Move && !groups.contains(group)
    };
    let others: Vec<_> = record.placements.iter().filter(is_in_effect).collect();
    if alive.model.rules.is_empty() || others.is_empty() {
        return None;
    }
    let destinations = hearth_scheduler::destinations(record, alive, |_, _| false);
    let (group, request) = others.into_iter().find(|(group, request)| {
        let node = record.model.position(group).and_then(|at| destinations[at].node.as_ref());
        node.is_some_and(|node| !request.allows(node))
    })?;
    Some((group.clone(), request.by.clone()))
}

/// The group that an entry gives another place.
fn moved(entry: &Entry) -> Option<&GroupId> {
    match entry {
        Entry::Unassign { group, .. } | Entry::Assign { group, .. } | Entry::Migrate { group, .. } => Some(group),
        _ => None,
    }
}

/// What moves groups. `by`: who wants it, as the record keeps it.
pub(crate) fn moving(
    requests: &mut Requests,
    cluster: &Cluster,
    dc: &Dc,
    moves: Moves,
    by: String,
    wait: bool,
) -> Result<Wish, Reply> {
    let Moves { mut groups, to, away_from } = moves;
    if groups.is_empty() {
        let text = match to {
            Some(_) => "Nothing to do: no other node is running any of the requested groups.".to_owned(),
            None => "Nothing to do: this node is not running any of the requested groups.".to_owned(),
        };
        return Err(Reply::Done { text, took_ms: 0, notes: Vec::new() });
    }
    if let Some(answer) = refused_by_maintenance(cluster, &groups) {
        return Err(answer);
    }
    let request = requests.next_request(cluster);
    let goal = match (&to, &away_from) {
        (Some(to), _) => Goal::To(to.clone()),
        (None, Some(from)) => Goal::AwayFrom(from.clone()),
        (None, None) => Goal::Applied,
    };
    let mut entry = Entry::Move { request: request.clone(), groups: groups.clone(), to, away_from, by: by.clone() };
    match would_stay(dc, cluster, &entry, &groups, &goal) {
        Ok(idle) => leave_out(&idle, &mut groups, &mut entry),
        Err(stays) => return Err(stays.refused(cluster)),
    }
    Ok(Wish { groups, wait, ..Wish::new(request, entry, goal) }.told("record", &by))
}

/// What brings every group to its preferred node.
pub(crate) fn failing_back(
    requests: &mut Requests,
    cluster: &Cluster,
    dc: &Dc,
    record: &Record,
    wait: bool,
    by: &str,
) -> Result<Wish, Reply> {
    let away = |group: &&GroupSpec| {
        let node = record.assignments.get(&group.id).map(|assignment| &assignment.node);
        // What resources.crm places has no home in this sense: it is where its scores are best.
        node.is_some() && !group.preferred.is_empty() && node != group.preferred.first()
    };
    let mut groups: Vec<GroupId> = record.model.groups.iter().filter(away).map(|group| group.id.clone()).collect();
    // An adopted group of resources.crm has no preferred node: without its pin, its scores decide.
    let was_moved = |group: &GroupSpec| !group.preferred.is_empty() && record.placements.contains_key(&group.id);
    let is_unpinned = |group: &&GroupSpec| (is_pinned(record, &group.id) || was_moved(group)) && !away(group);
    let unpinned: Vec<GroupId> = record.model.groups.iter().filter(is_unpinned).map(|it| it.id.clone()).collect();
    if groups.is_empty() && !unpinned.is_empty() {
        let (request, by) = (requests.next_request(cluster), format!("{FAILBACK_PREFIX}{by}"));
        let text = match unpinned.iter().any(|group| is_pinned(record, group)) {
            true => "The adopted groups are no longer pinned, and may move now.",
            false => "Earlier moves have ended. No group is running away from its preferred node.",
        };
        let entry = Entry::Failback { request: request.clone(), groups: unpinned, by: by.clone() };
        let goal = Goal::Said(text.to_owned());
        return Ok(Wish::new(request, entry, goal).told("record", &by));
    }
    if groups.is_empty() {
        let text = "Nothing to do: every group is running on its preferred node.".to_owned();
        return Err(Reply::Done { text, took_ms: 0, notes: Vec::new() });
    }
    if let Some(answer) = refused_by_maintenance(cluster, &groups) {
        return Err(answer);
    }
    let request = requests.next_request(cluster);
    let by = format!("{FAILBACK_PREFIX}{by}");
    let mut entry = Entry::Failback { request: request.clone(), groups: groups.clone(), by: by.clone() };
    match would_stay(dc, cluster, &entry, &groups, &Goal::Home) {
        Ok(idle) => leave_out(&idle, &mut groups, &mut entry),
        Err(stays) => return Err(stays.refused(cluster)),
    }
    if let Entry::Failback { groups: named, .. } = &mut entry {
        named.extend(unpinned);
    }
    Ok(Wish { groups, wait, ..Wish::new(request, entry, Goal::Home) }.told("record", &by))
}

/// What forgets failures: of one resource or group, or all.
pub(crate) fn clearing(
    requests: &mut Requests,
    cluster: &Cluster,
    record: &Record,
    subject: Option<&str>,
) -> Result<Wish, Reply> {
    let named = subject.map(|name| find(cluster, record, name)).transpose()?;
    let as_subject = |part: &Named<'_>| match part {
        Named::Resource(_, resource) => ClearSubject::Resource(resource.id.clone()),
        _ => ClearSubject::Group(part.group().id.clone()),
    };
    let subjects = named.as_ref().map_or(vec![ClearSubject::All], |it| it.parts().iter().map(as_subject).collect());
    let is_meant =
        |moved: &GroupId| named.as_ref().is_none_or(|it| it.parts().iter().any(|it| it.group().id == *moved));
    // Who is placed by scores goes where they put it; others stay.
    let is_wished = |group: &GroupId| record.model.group(group).is_some_and(|it| cluster.rules().names(it.unit()));
    let moved: Vec<&str> =
        record.placements.keys().filter(|id| is_meant(id) && is_wished(id)).map(GroupId::as_str).collect();
    let goal = match moved[..] {
        [] => Goal::Applied,
        _ => Goal::Said(format!(
            "Failures are cleared. Manual moves of {} are cancelled, so resources.crm decides the placement again.",
            moved.join(", ")
        )),
    };
    let mut clear = |subject| (requests.next_request(cluster), subject);
    let numbered: Vec<_> = subjects.into_iter().map(&mut clear).collect();
    let request = numbered[0].0.clone();
    let mut entries: Vec<Entry> =
        numbered.into_iter().map(|(request, subject)| Entry::Clear { request, subject }).collect();
    let entry = if entries.len() == 1 { entries.remove(0) } else { Entry::Batch(entries) };
    Ok(Wish::new(request, entry, goal))
}

/// Takes groups out of an order.
fn leave_out(idle: &BTreeSet<GroupId>, groups: &mut Vec<GroupId>, entry: &mut Entry) {
    groups.retain(|group| !idle.contains(group));
    if let Entry::Move { groups: named, .. } | Entry::Failback { groups: named, .. } = entry {
        named.clone_from(groups);
    }
}
