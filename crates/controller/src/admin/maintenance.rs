//! `hearth maintenance`: monitors and recovery rest while people work on something (R-TAKE-10).

use crate::cluster::Cluster;
use crate::effects::refused;
use crate::requests::names::find_group;
use crate::requests::{Goal, Requests, Wish};
use hearth_cib::{Entry, MAINTENANCE_FROM, Maintenance, MaintenanceSubject, Record};
use hearth_control::{MaintenanceView, Reply};
use hearth_types::{GroupId, GroupSpec, NodeName, ResourceId};
use std::collections::BTreeSet;

/// What somebody wants to be in maintenance, or not any more.
pub(crate) struct Asked {
    pub begins: bool,
    /// A group or node; none: everything.
    pub name: Option<String>,
    pub since: String,
    pub since_ms: u64,
}

/// The command that ends it.
fn way_out(subject: &MaintenanceSubject) -> String {
    match subject {
        MaintenanceSubject::All => "`hearth maintenance off`".to_owned(),
        named => format!("`hearth maintenance off {named}`"),
    }
}

fn orders(record: &Record) -> impl Iterator<Item = (MaintenanceSubject, &Maintenance)> {
    let resting = &record.maintenance;
    let all = resting.all.iter().map(|order| (MaintenanceSubject::All, order));
    let nodes = resting.nodes.iter().map(|(node, order)| (MaintenanceSubject::Node(node.clone()), order));
    all.chain(nodes)
        .chain(resting.groups.iter().map(|(group, order)| (MaintenanceSubject::Group(group.clone()), order)))
}

fn order_of<'a>(record: &'a Record, subject: &MaintenanceSubject) -> Option<&'a Maintenance> {
    orders(record).find(|(known, _)| known == subject).map(|(_, order)| order)
}

/// The order that keeps a group as it is, the widest first.
fn order_over<'a>(record: &'a Record, group: &GroupId) -> Option<(MaintenanceSubject, &'a Maintenance)> {
    record.maintenance_of(group)?;
    let of_node = record.assignments.get(group).map(|at| MaintenanceSubject::Node(at.node.clone()));
    let named = [MaintenanceSubject::All, MaintenanceSubject::Group(group.clone())].into_iter().chain(of_node);
    named.into_iter().find_map(|subject| order_of(record, &subject).map(|order| (subject, order)))
}

/// ` since Wed ... (root)`, as far as it is known.
fn since(order: &Maintenance) -> String {
    let since = if order.since.is_empty() { String::new() } else { format!(" since {}", order.since) };
    format!("{since} ({})", order.by)
}

/// Behind the answer to why a group is where it is; empty: it is looked after.
pub(crate) fn sentence(cluster: &Cluster, record: &Record, group: &GroupSpec) -> String {
    let by_file = || cluster.unmanaged(record, group).map(|it| format!(" {}", it.sentence())).unwrap_or_default();
    order_over(record, &group.id).map_or_else(by_file, |(subject, order)| {
        let (since, way) = (since(order), way_out(&subject));
        format!(" It is in maintenance{since}: neither monitored nor recovered; {way} ends it.")
    })
}

fn subject_of(cluster: &Cluster, record: &Record, name: Option<&str>) -> Result<MaintenanceSubject, Reply> {
    let Some(name) = name else { return Ok(MaintenanceSubject::All) };
    let node = NodeName::new(name);
    if record.nodes.contains_key(&node) {
        return Ok(MaintenanceSubject::Node(node));
    }
    find_group(cluster, record, name).map(|group| MaintenanceSubject::Group(group.id.clone()))
}

/// Whether this node of two could decide again if it fenced the other one.
fn rests_before_fence(cluster: &Cluster) -> bool {
    !cluster.is_many() && cluster.config().cluster.fencing.is_configured() && cluster.rests_all()
}

/// Whether nobody looks after some group: what is known of it may be over.
pub(crate) fn rests_any(cluster: &Cluster) -> bool {
    let rests = |record: &Record| record.model.groups.iter().any(|group| record.maintenance_of(&group.id).is_some());
    cluster.ledger().record().is_some_and(rests) || cluster.first_unmanaged().is_some_and(|it| !it.is_monitored)
}

/// Why a group is left as it is, with the way out.
pub(crate) fn refused_by_maintenance(cluster: &Cluster, groups: &[GroupId]) -> Option<Reply> {
    let record = cluster.ledger().record()?;
    if let Some(it) = groups.iter().find_map(|group| cluster.unmanaged(record, record.model.group(group)?)) {
        return Some(refused(it.cause, Some(&format!("first {}", it.remedy)), false));
    }
    let (group, subject) = groups.iter().find_map(|group| Some((group, order_over(record, group)?.0)))?;
    let reason = format!("{group} is in maintenance");
    Some(refused(reason, Some(&format!("first run {}", way_out(&subject))), false))
}

/// What to do where a group would not move to any of `others`: to end the maintenance of one that is there, if it has one.
pub(crate) fn way_to_move(cluster: &Cluster, others: &BTreeSet<NodeName>) -> String {
    let mut standby = cluster.ledger().record().into_iter().flat_map(|record| record.overrides.standby.keys());
    if let Some(node) = standby.find(|node| others.contains(*node)) {
        return format!("first run `hearth node online {node}`");
    }
    let mut resting = cluster.ledger().record().into_iter().flat_map(|record| record.maintenance.nodes.keys());
    match resting
        .find(|node| others.contains(*node) && (**node == *cluster.local() || cluster.members().is_alive(node)))
    {
        Some(node) => format!("first run {}", way_out(&MaintenanceSubject::Node(node.clone()))),
        None => "see `hearth why GROUP`; after a failure, fix the cause, then run `hearth clear`".to_owned(),
    }
}

/// For whoever stops a node: what no other one starts, though it has stopped here.
pub(crate) fn kept_down(cluster: &Cluster) -> Vec<String> {
    let Some(record) = cluster.ledger().record() else { return Vec::new() };
    let list = |is_one: &dyn Fn(&GroupSpec) -> bool| {
        let down = record.model.groups.iter().filter(|it| !record.assignments.contains_key(&it.id) && is_one(it));
        Some(down.map(|group| group.id.as_str()).collect::<Vec<_>>().join(", ")).filter(|list| !list.is_empty())
    };
    let rests = list(&|group| record.maintenance_of(&group.id).is_some());
    let rests = rests.map(|list| {
        format!(
            "in maintenance, so no other node starts it: {list}; `hearth maintenance off` on another node ends that"
        )
    });
    let failing = &cluster.failing();
    let waits = |id: &ResourceId| record.holding_failure(failing, id, cluster.local()).is_some();
    let has_failed = |group: &GroupSpec| group.resources.iter().any(|it| waits(&it.id));
    let failed = list(&|group| !failing.is_empty() && record.maintenance_of(&group.id).is_none() && has_failed(group));
    let failed = failed.map(|list| {
        format!("failed here before, so no other node starts it: {list}; `hearth clear` on another node ends that")
    });
    let unmanaged = list(&|group| cluster.unmanaged(record, group).is_some() && !group.is_instance());
    let unmanaged = unmanaged.map(|list| format!("unmanaged, so no other node will start it: {list}"));
    rests.into_iter().chain(failed).chain(unmanaged).collect()
}

/// For status.
pub(crate) fn maintenance_views(cluster: &Cluster) -> Vec<MaintenanceView> {
    let view = |(subject, order): (MaintenanceSubject, &Maintenance)| MaintenanceView {
        of: if subject == MaintenanceSubject::All { "all".to_owned() } else { subject.to_string() },
        by: order.by.clone(),
        since_ms: order.since_ms,
    };
    cluster.ledger().record().into_iter().flat_map(orders).map(view).collect()
}

/// Returns the sentence about maintenance for line 1 of the status. Nothing else explains why a service that is down stays down.
pub(crate) fn maintenance_notice(cluster: &Cluster) -> Option<String> {
    let record = cluster.ledger().record()?;
    let Some((subject, order)) = orders(record).next() else {
        return cluster.first_unmanaged().map(|unmanaged| unmanaged.sentence());
    };
    let more = orders(record).count() - 1;
    let what = match (&subject, more) {
        (MaintenanceSubject::All, _) => "The cluster is in maintenance".to_owned(),
        (named, 0) => format!("{named} is in maintenance"),
        (named, more) => format!("{named} and {more} more are in maintenance"),
    };
    let (since, command) = (since(order), way_out(if more > 0 { &MaintenanceSubject::All } else { &subject }));
    Some(format!("{what}{since}, without monitoring or recovery. Run {command} to end it."))
}

/// What is meant, and what is said when it is done; else the answer, as where there is nothing to do.
fn maintenance_asked(
    cluster: &Cluster,
    changeable: Result<&Record, Reply>,
    asked: &Asked,
) -> Result<(MaintenanceSubject, String), Reply> {
    // A pair whose other half is lost decides nothing before that is fenced, and that waits for the end of maintenance.
    let record = match changeable {
        Err(_) if !asked.begins && rests_before_fence(cluster) => cluster.ledger().record(),
        other => Some(other?),
    };
    let Some(record) = record else { return Err(refused("this node is not ready".to_owned(), None, false)) };
    let subject = subject_of(cluster, record, asked.name.as_deref())?;
    let nothing = |text: String| Err(Reply::Done { text, took_ms: 0, notes: Vec::new() });
    let known = order_of(record, &subject);
    if asked.begins {
        if record.wire_version < MAINTENANCE_FROM {
            let wire = record.wire_version;
            let reason = format!("protocol version {wire} is in use, and maintenance needs {MAINTENANCE_FROM}");
            return Err(refused(reason, cluster.wire_version_note().as_deref(), false));
        }
        if let Some(known) = known {
            return nothing(format!("Nothing to do: {subject} has been in maintenance since {}.", known.since));
        }
        let text = format!(
            "Maintenance mode is on for {subject}: monitoring, recovery and moves are suspended. Run {} to end it.",
            way_out(&subject)
        );
        return Ok((subject, text));
    }
    if known.is_some() || (subject == MaintenanceSubject::All && !record.maintenance.is_empty()) {
        return Ok((subject.clone(), format!("Maintenance mode is off for {subject}.")));
    }
    let wider = match &subject {
        MaintenanceSubject::Group(group) => record.maintenance_of(group).is_some(),
        _ => record.maintenance.all.is_some(),
    };
    if wider {
        let all = record.maintenance.all.as_ref().map(|_| MaintenanceSubject::All);
        let wider = all.or_else(|| orders(record).map(|(subject, _)| subject).next()).unwrap_or(subject.clone());
        let reason = format!("{subject} cannot leave maintenance separately while {wider} is in maintenance");
        return Err(refused(reason, Some(&format!("{} ends it for all of {wider}", way_out(&wider))), false));
    }
    let is_meant = |group: &&GroupSpec| match &subject {
        MaintenanceSubject::All => true,
        MaintenanceSubject::Node(node) => record.assignments.get(&group.id).is_some_and(|it| it.node == *node),
        MaintenanceSubject::Group(id) => group.id == *id,
    };
    if let Some(it) = record.model.groups.iter().filter(is_meant).find_map(|group| cluster.unmanaged(record, group)) {
        return Err(refused(format!("{}; this command cannot end that", it.cause), Some(&it.remedy), false));
    }
    nothing(match subject {
        MaintenanceSubject::All => "Nothing to do: nothing is in maintenance.".to_owned(),
        _ => format!("Nothing to do: {subject} is not in maintenance."),
    })
}

/// What begins or ends a maintenance.
pub(crate) fn maintaining(
    requests: &mut Requests,
    cluster: &Cluster,
    changeable: Result<&Record, Reply>,
    asked: Asked,
    by: &str,
) -> Result<Wish, Reply> {
    let (subject, text) = maintenance_asked(cluster, changeable, &asked)?;
    let state = if asked.begins { "on" } else { "off" };
    let told = format!("maintenance {state} for {subject} by {by}");
    let request = requests.next_request(cluster);
    let order = Maintenance { by: by.to_owned(), since: asked.since, since_ms: asked.since_ms };
    let entry = Entry::Maintain { request: request.clone(), subject, begins: asked.begins, order };
    Ok(Wish::new(request, entry, Goal::Said(text)).told("record", &told))
}
