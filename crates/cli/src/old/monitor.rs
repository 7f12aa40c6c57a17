//! `crm_mon -X`: the status in Pacemaker's XML, which its exporters and checks read.

use super::xml::{Xml, time, yes};
use crate::agents::number;
use hearth_control::{AttributeOf, AttributeView, GroupView, NodeState, NodeView, ResourceView, RunState, Status};
use hearth_types::Instance;

/// Pacemaker's number for failures without a limit.
const NO_LIMIT: &str = "1000000";

/// The version of Pacemaker's schema for `pacemaker-result` that the document follows.
const API_VERSION: &str = "2.25";

/// The whole document. `by_node`: resources stand under the node on which they run. With `request`, the command line, the root
/// element is `pacemaker-result`.
pub(super) fn xml(status: &Status, by_node: bool, request: Option<&str>) -> String {
    let mut xml = match request {
        Some(request) => Xml::new("pacemaker-result", &[("api-version", API_VERSION), ("request", request)]),
        None => Xml::new("crm_mon", &[("version", env!("CARGO_PKG_VERSION"))]),
    };
    summary(&mut xml, status);
    xml.open("nodes", &[]);
    for node in &status.nodes {
        let running = status.resources.iter().filter(|resource| runs_on(resource, &node.name));
        if by_node {
            machine(&mut xml, status, node, true);
            running.filter(|resource| !is_right(status, resource)).for_each(|resource| one(&mut xml, status, resource));
            xml.close();
        } else {
            machine(&mut xml, status, node, false);
        }
    }
    xml.close();
    xml.open("resources", &[]);
    let mut clones: Vec<&str> = Vec::new();
    for group in &status.groups {
        if let Some(id) = clone_of(status, group) {
            if !clones.contains(&id) && !by_node {
                clone(&mut xml, status, id);
            }
            clones.push(id);
            continue;
        }
        let members = || status.resources.iter().filter(|resource| resource.group == group.id);
        let shown: Vec<_> = members().filter(|resource| !by_node || resource.node.is_none()).collect();
        if shown.is_empty() {
            continue;
        }
        if is_lone_primitive(group) {
            one(&mut xml, status, shown[0]);
            continue;
        }
        let number = members().count().to_string();
        let managed = yes(!rests(status, &[&group.id]));
        xml.open(
            "group",
            &[("id", &group.id), ("number_resources", &number), ("managed", managed), ("disabled", "false")],
        );
        shown.into_iter().for_each(|resource| one(&mut xml, status, resource));
        xml.close();
    }
    xml.close();
    attributes(&mut xml, status);
    history(&mut xml, status);
    if request.is_some() {
        xml.empty("status", &[("code", "0"), ("message", "OK")]);
    }
    xml.finish().document()
}

fn summary(xml: &mut Xml, status: &Status) {
    let changed = time(status.last_change.as_ref().map_or(0, |change| change.wall_ms));
    let blocked = status.resources.iter().filter(|resource| resource.state == RunState::Blocked).count().to_string();
    let dc = status.dc.as_deref().unwrap_or_default();
    xml.open("summary", &[]);
    xml.empty("stack", &[("type", "hearth")]);
    let dc_id = number(status, dc).to_string();
    let quorum = yes(status.quorum);
    let present = yes(status.dc.is_some());
    xml.empty(
        "current_dc",
        &[("present", present), ("version", &status.version), ("name", dc), ("id", &dc_id), ("with_quorum", quorum)],
    );
    xml.empty("last_update", &[("time", &time(status.wall_ms))]);
    xml.empty("last_change", &[("time", &changed), ("user", ""), ("client", "hearthd"), ("origin", dc)]);
    xml.empty("nodes_configured", &[("number", &status.nodes.len().to_string())]);
    let number = status.resources.len().to_string();
    xml.empty("resources_configured", &[("number", &number), ("disabled", "0"), ("blocked", &blocked)]);
    xml.empty(
        "cluster_options",
        &[
            ("stonith-enabled", yes(status.fencing.is_some())),
            ("symmetric-cluster", "true"),
            ("no-quorum-policy", "stop"),
            ("maintenance-mode", yes(rests(status, &[]))),
            ("stop-all-resources", "false"),
            ("stonith-timeout-ms", "0"),
            ("priority-fencing-delay-ms", "0"),
        ],
    );
    xml.close();
}

fn machine(xml: &mut Xml, status: &Status, node: &NodeView, stays_open: bool) {
    let running = status.resources.iter().filter(|resource| runs_on(resource, &node.name)).count().to_string();
    let id = number(status, &node.name).to_string();
    let attributes = [
        ("name", node.name.as_str()),
        ("id", &id),
        ("online", yes(node.online)),
        ("standby", yes(node.standby)),
        ("standby_onfail", "false"),
        ("maintenance", yes(rests(status, &[&node.name]))),
        ("pending", yes(matches!(node.state, NodeState::Init | NodeState::Up))),
        ("unclean", yes(node.unclean)),
        ("shutdown", yes(node.state == NodeState::Leaving)),
        ("expected_up", yes(node.online)),
        ("is_dc", yes(status.dc.as_ref() == Some(&node.name))),
        ("resources_running", &running),
        ("type", "member"),
    ];
    if stays_open { xml.open("node", &attributes) } else { xml.empty("node", &attributes) }
}

fn runs_on(resource: &ResourceView, node: &str) -> bool {
    resource.node.as_deref() == Some(node)
}

/// Whether everything, or one of these groups and nodes, is in maintenance.
fn rests(status: &Status, names: &[&str]) -> bool {
    status.maintenance.iter().any(|one| one.of == "all" || names.contains(&one.of.as_str()))
}

/// The clone of which a group is a copy, or the right to be promoted.
pub(super) fn clone_of<'a>(status: &Status, group: &'a GroupView) -> Option<&'a str> {
    let (id, instance) = Instance::split(&group.id);
    let is_on_node = status.nodes.iter().any(|node| instance == Instance::OnNode(&node.name));
    let is_alike = |member: &String| Instance::split(member).1 == instance;
    ((instance.is_promoted() || is_on_node) && group.resources.iter().all(is_alike)).then_some(id)
}

/// Returns true for a primitive of resources.crm that is in no group. A line of haresources is always a group.
pub(super) fn is_lone_primitive(group: &GroupView) -> bool {
    group.preferred.is_empty() && group.resources == [group.id.as_str()]
}

pub(super) fn is_promotable(status: &Status, clone: &str) -> bool {
    status.groups.iter().any(|group| Instance::split(&group.id) == (clone, Instance::Promoted(0)))
}

/// The clone of a resource, if it is in one.
fn cloned<'a>(status: &'a Status, resource: &ResourceView) -> Option<&'a str> {
    status.groups.iter().find(|group| group.id == resource.group).and_then(|group| clone_of(status, group))
}

fn is_right(status: &Status, resource: &ResourceView) -> bool {
    Instance::split(&resource.id).1.is_promoted() && cloned(status, resource).is_some()
}

/// All copies under the name of what they are copies of: agents look there for the promoted one.
fn clone(xml: &mut Xml, status: &Status, id: &str) {
    let copies = status.resources.iter().filter(|it| cloned(status, it) == Some(id) && !is_right(status, it));
    xml.open(
        "clone",
        &[
            ("id", id),
            ("multi_state", yes(is_promotable(status, id))),
            ("unique", "false"),
            ("managed", yes(!rests(status, &[]))),
            ("disabled", "false"),
            ("failed", "false"),
            ("failure_ignored", "false"),
        ],
    );
    copies.for_each(|copy| one(xml, status, copy));
    xml.close();
}

/// The role of a copy that runs; none: it is in no clone that has roles.
fn role(status: &Status, resource: &ResourceView) -> Option<&'static str> {
    let clone = cloned(status, resource)?;
    let name = Instance::split(&resource.id).0;
    let is_role = |it: &&ResourceView| matches!(Instance::split(&it.id), (of, Instance::Promoted(_)) if of == name);
    let mut rights = status.resources.iter().filter(is_role).peekable();
    rights.peek()?;
    let has_it = |it: &ResourceView| {
        it.node == resource.node && it.state == RunState::Started && cloned(status, it) == Some(clone)
    };
    Some(if rights.any(has_it) { "Promoted" } else { "Unpromoted" })
}

fn one(xml: &mut Xml, status: &Status, resource: &ResourceView) {
    let id = if cloned(status, resource).is_some() { Instance::split(&resource.id).0 } else { &resource.id };
    let role = match resource.state {
        RunState::Started => role(status, resource).unwrap_or("Started"),
        RunState::Starting => "Starting",
        RunState::Stopping => "Stopping",
        _ => "Stopped",
    };
    let nodes = if resource.node.is_some() { resource.may_be_active.len().max(1) } else { 0 };
    xml.open(
        "resource",
        &[
            ("id", id),
            ("resource_agent", &resource.agent),
            ("role", role),
            ("active", yes(resource.state == RunState::Started)),
            ("orphaned", "false"),
            ("blocked", yes(resource.state == RunState::Blocked)),
            ("managed", yes(!rests(status, &[&resource.group, resource.node.as_deref().unwrap_or_default()]))),
            ("failed", yes(resource.state == RunState::Failed)),
            ("failure_ignored", "false"),
            ("nodes_running_on", &nodes.to_string()),
        ],
    );
    if let Some(node) = &resource.node {
        xml.empty("node", &[("name", node), ("id", &number(status, node).to_string()), ("cached", "true")]);
    }
    xml.close();
}

/// What agents have told of each node.
fn attributes(xml: &mut Xml, status: &Status) {
    let of = |node: &str| {
        let is_of = |it: &&AttributeView| matches!(&it.of, AttributeOf::Run { node: of } | AttributeOf::Node { node: of } if of == node);
        status.attributes.iter().filter(is_of).collect::<Vec<_>>()
    };
    let told: Vec<_> =
        status.nodes.iter().map(|node| (node, of(&node.name))).filter(|(_, own)| !own.is_empty()).collect();
    if told.is_empty() {
        return;
    }
    xml.open("node_attributes", &[]);
    for (node, own) in told {
        xml.open("node", &[("name", &node.name)]);
        own.into_iter().for_each(|it| xml.empty("attribute", &[("name", &it.name), ("value", &it.value)]));
        xml.close();
    }
    xml.close();
}

fn history(xml: &mut Xml, status: &Status) {
    xml.open("node_history", &[]);
    for node in &status.nodes {
        xml.open("node", &[("name", &node.name)]);
        for resource in status.resources.iter().filter(|resource| !is_right(status, resource)) {
            let id = if cloned(status, resource).is_some() { Instance::split(&resource.id).0 } else { &resource.id };
            let is_of = |failed: &str| failed == resource.id || Instance::split(failed) == (id, Instance::Promoted(0));
            let own = status.failures.iter().filter(|it| it.node == node.name && is_of(&it.resource));
            let count: u32 = own.clone().map(|failure| failure.count).sum();
            if count == 0 && !runs_on(resource, &node.name) {
                continue;
            }
            let last = own.map(|failure| failure.wall_ms).max().map(time).unwrap_or_default();
            xml.empty(
                "resource_history",
                &[
                    ("id", id),
                    ("orphan", "false"),
                    ("migration-threshold", NO_LIMIT),
                    ("fail-count", &count.to_string()),
                    ("last-failure", &last),
                ],
            );
        }
        xml.close();
    }
    xml.close();
    xml.open("failures", &[]);
    for failure in &status.failures {
        let key = format!("{}_{}_0", failure.resource, failure.action);
        xml.empty(
            "failure",
            &[
                ("op_key", &key),
                ("node", &failure.node),
                ("exitstatus", "error"),
                ("exitreason", &failure.message),
                ("exitcode", &failure.code.unwrap_or(1).to_string()),
                ("call", "0"),
                ("status", "complete"),
                ("last-rc-change", &time(failure.wall_ms)),
                ("queued", "0"),
                ("exec", "0"),
                ("interval", "0"),
                ("task", &failure.action),
            ],
        );
    }
    xml.close();
}
