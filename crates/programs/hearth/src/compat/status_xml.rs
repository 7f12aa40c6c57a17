//! `crm_mon -X`: the status in Pacemaker's XML, which its exporters and checks read.

use super::xml::{XmlBuilder, bool_text, format_time};
use crate::agents::node_id;
use hearth_api::{AttributeScope, AttributeView, GroupView, NodeState, NodeView, ResourceView, RunState, Status};
use hearth_types::Instance;

/// Pacemaker's INFINITY, used as an unlimited `migration-threshold`.
const UNLIMITED_THRESHOLD: &str = "1000000";

/// The version of Pacemaker's schema for `pacemaker-result` that the document follows.
const API_VERSION: &str = "2.25";

/// Returns the whole document. If `by_node` is true, resources are listed under the node that runs them. If `request`
/// (the command line) is given, the root element is `pacemaker-result`.
pub(super) fn render_status(status: &Status, by_node: bool, request: Option<&str>) -> String {
    let mut xml = match request {
        Some(request) => XmlBuilder::new("pacemaker-result", &[("api-version", API_VERSION), ("request", request)]),
        None => XmlBuilder::new("crm_mon", &[("version", env!("CARGO_PKG_VERSION"))]),
    };
    write_summary(&mut xml, status);

    xml.open("nodes", &[]);
    for node in &status.nodes {
        let running = status.resources.iter().filter(|resource| runs_on(resource, &node.name));
        if by_node {
            write_node(&mut xml, status, node, true);
            running
                .filter(|resource| !is_promoted_role(status, resource))
                .for_each(|resource| write_resource(&mut xml, status, resource));
            xml.close();
        } else {
            write_node(&mut xml, status, node, false);
        }
    }
    xml.close();

    xml.open("resources", &[]);
    let mut clones: Vec<&str> = Vec::new();
    for group in &status.groups {
        if let Some(id) = clone_of(status, group) {
            if !clones.contains(&id) && !by_node {
                write_clone(&mut xml, status, id);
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
            write_resource(&mut xml, status, shown[0]);
            continue;
        }

        let number = members().count().to_string();
        let managed = bool_text(!is_in_maintenance(status, &[&group.id]));
        xml.open(
            "group",
            &[("id", &group.id), ("number_resources", &number), ("managed", managed), ("disabled", "false")],
        );
        shown.into_iter().for_each(|resource| write_resource(&mut xml, status, resource));
        xml.close();
    }
    xml.close();

    write_node_attributes(&mut xml, status);
    write_history(&mut xml, status);
    if request.is_some() {
        xml.add_empty("status", &[("code", "0"), ("message", "OK")]);
    }
    xml.into_root().to_document()
}

fn write_summary(xml: &mut XmlBuilder, status: &Status) {
    let changed = format_time(status.last_change.as_ref().map_or(0, |change| change.wall_ms));
    let blocked = status.resources.iter().filter(|resource| resource.state == RunState::Blocked).count().to_string();
    let dc = status.dc.as_deref().unwrap_or_default();

    xml.open("summary", &[]);
    xml.add_empty("stack", &[("type", "hearth")]);
    let dc_id = node_id(status, dc).to_string();
    let quorum = bool_text(status.quorum);
    let present = bool_text(status.dc.is_some());
    xml.add_empty(
        "current_dc",
        &[("present", present), ("version", &status.version), ("name", dc), ("id", &dc_id), ("with_quorum", quorum)],
    );
    xml.add_empty("last_update", &[("time", &format_time(status.wall_ms))]);
    xml.add_empty("last_change", &[("time", &changed), ("user", ""), ("client", "hearthd"), ("origin", dc)]);
    xml.add_empty("nodes_configured", &[("number", &status.nodes.len().to_string())]);
    let number = status.resources.len().to_string();
    xml.add_empty("resources_configured", &[("number", &number), ("disabled", "0"), ("blocked", &blocked)]);
    xml.add_empty(
        "cluster_options",
        &[
            ("stonith-enabled", bool_text(status.fencing.is_some())),
            ("symmetric-cluster", "true"),
            ("no-quorum-policy", "stop"),
            ("maintenance-mode", bool_text(is_in_maintenance(status, &[]))),
            ("stop-all-resources", "false"),
            ("stonith-timeout-ms", "0"),
            ("priority-fencing-delay-ms", "0"),
        ],
    );
    xml.close();
}

fn write_node(xml: &mut XmlBuilder, status: &Status, node: &NodeView, stays_open: bool) {
    let running = status.resources.iter().filter(|resource| runs_on(resource, &node.name)).count().to_string();
    let id = node_id(status, &node.name).to_string();
    let attributes = [
        ("name", node.name.as_str()),
        ("id", &id),
        ("online", bool_text(node.online)),
        ("standby", bool_text(node.standby)),
        ("standby_onfail", "false"),
        ("maintenance", bool_text(is_in_maintenance(status, &[&node.name]))),
        ("pending", bool_text(matches!(node.state, NodeState::Init | NodeState::Up))),
        ("unclean", bool_text(node.unclean)),
        ("shutdown", bool_text(node.state == NodeState::Leaving)),
        ("expected_up", bool_text(node.online)),
        ("is_dc", bool_text(status.dc.as_ref() == Some(&node.name))),
        ("resources_running", &running),
        ("type", "member"),
    ];
    if stays_open { xml.open("node", &attributes) } else { xml.add_empty("node", &attributes) }
}

fn runs_on(resource: &ResourceView, node: &str) -> bool {
    resource.node.as_deref() == Some(node)
}

/// Returns true if the whole cluster, or one of the named groups and nodes, is in maintenance.
fn is_in_maintenance(status: &Status, names: &[&str]) -> bool {
    status
        .maintenance
        .iter()
        .any(|maintenance| maintenance.scope == "all" || names.contains(&maintenance.scope.as_str()))
}

/// Returns the id of the clone if a group represents one of its instances or its promoted role.
pub(super) fn clone_of<'a>(status: &Status, group: &'a GroupView) -> Option<&'a str> {
    let (id, instance) = Instance::split(&group.id);
    let is_on_node = status.nodes.iter().any(|node| instance == Instance::OnNode(&node.name));
    let is_same_instance = |member: &String| Instance::split(member).1 == instance;
    ((instance.is_promoted() || is_on_node) && group.resources.iter().all(is_same_instance)).then_some(id)
}

/// Returns true for a primitive of resources.crm that is in no group. A line of haresources is always a group.
pub(super) fn is_lone_primitive(group: &GroupView) -> bool {
    group.preferred.is_empty() && group.resources == [group.id.as_str()]
}

pub(super) fn is_promotable(status: &Status, clone: &str) -> bool {
    status.groups.iter().any(|group| Instance::split(&group.id) == (clone, Instance::Promoted(0)))
}

/// Returns the id of the clone that a resource belongs to, if any.
fn clone_of_resource<'a>(status: &'a Status, resource: &ResourceView) -> Option<&'a str> {
    status.groups.iter().find(|group| group.id == resource.group).and_then(|group| clone_of(status, group))
}

/// Returns true if a resource represents the promoted role of a clone, which Pacemaker does not list as a resource.
fn is_promoted_role(status: &Status, resource: &ResourceView) -> bool {
    Instance::split(&resource.id).1.is_promoted() && clone_of_resource(status, resource).is_some()
}

/// Writes a clone with all its instances, each under the name of its primitive. Resource agents search this element to
/// find the promoted instance.
fn write_clone(xml: &mut XmlBuilder, status: &Status, id: &str) {
    let instances = status
        .resources
        .iter()
        .filter(|resource| clone_of_resource(status, resource) == Some(id) && !is_promoted_role(status, resource));
    xml.open(
        "clone",
        &[
            ("id", id),
            ("multi_state", bool_text(is_promotable(status, id))),
            ("unique", "false"),
            ("managed", bool_text(!is_in_maintenance(status, &[]))),
            ("disabled", "false"),
            ("failed", "false"),
            ("failure_ignored", "false"),
        ],
    );
    instances.for_each(|instance| write_resource(xml, status, instance));
    xml.close();
}

/// Returns the role of a running clone instance, or `None` if the resource is not in a promotable clone.
fn instance_role(status: &Status, resource: &ResourceView) -> Option<&'static str> {
    let clone = clone_of_resource(status, resource)?;
    let name = Instance::split(&resource.id).0;

    let is_role = |other: &&ResourceView| matches!(Instance::split(&other.id), (primitive, Instance::Promoted(_)) if primitive == name);
    let mut promoted_roles = status.resources.iter().filter(is_role).peekable();
    promoted_roles.peek()?;

    let is_promoted_here = |other: &ResourceView| {
        other.node == resource.node
            && other.state == RunState::Started
            && clone_of_resource(status, other) == Some(clone)
    };
    Some(if promoted_roles.any(is_promoted_here) { "Promoted" } else { "Unpromoted" })
}

fn write_resource(xml: &mut XmlBuilder, status: &Status, resource: &ResourceView) {
    let id = if clone_of_resource(status, resource).is_some() { Instance::split(&resource.id).0 } else { &resource.id };
    let role = match resource.state {
        RunState::Started => instance_role(status, resource).unwrap_or("Started"),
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
            ("active", bool_text(resource.state == RunState::Started)),
            ("orphaned", "false"),
            ("blocked", bool_text(resource.state == RunState::Blocked)),
            (
                "managed",
                bool_text(!is_in_maintenance(status, &[&resource.group, resource.node.as_deref().unwrap_or_default()])),
            ),
            ("failed", bool_text(resource.state == RunState::Failed)),
            ("failure_ignored", "false"),
            ("nodes_running_on", &nodes.to_string()),
        ],
    );
    if let Some(node) = &resource.node {
        xml.add_empty("node", &[("name", node), ("id", &node_id(status, node).to_string()), ("cached", "true")]);
    }
    xml.close();
}

/// Writes the transient and permanent attributes of each node.
fn write_node_attributes(xml: &mut XmlBuilder, status: &Status) {
    let attributes_of = |node: &str| {
        let belongs_to_node = |attribute: &&AttributeView| matches!(&attribute.of, AttributeScope::Run { node: owner } | AttributeScope::Node { node: owner } if owner == node);
        status.attributes.iter().filter(belongs_to_node).collect::<Vec<_>>()
    };
    let by_node: Vec<_> = status
        .nodes
        .iter()
        .map(|node| (node, attributes_of(&node.name)))
        .filter(|(_, attributes)| !attributes.is_empty())
        .collect();
    if by_node.is_empty() {
        return;
    }

    xml.open("node_attributes", &[]);
    for (node, attributes) in by_node {
        xml.open("node", &[("name", &node.name)]);
        attributes.into_iter().for_each(|attribute| {
            xml.add_empty("attribute", &[("name", &attribute.name), ("value", &attribute.value)])
        });
        xml.close();
    }
    xml.close();
}

fn write_history(xml: &mut XmlBuilder, status: &Status) {
    xml.open("node_history", &[]);
    for node in &status.nodes {
        xml.open("node", &[("name", &node.name)]);
        for resource in status.resources.iter().filter(|resource| !is_promoted_role(status, resource)) {
            let id = if clone_of_resource(status, resource).is_some() {
                Instance::split(&resource.id).0
            } else {
                &resource.id
            };
            let is_this_resource =
                |failed: &str| failed == resource.id || Instance::split(failed) == (id, Instance::Promoted(0));
            let failures = status
                .failures
                .iter()
                .filter(|failure| failure.node == node.name && is_this_resource(&failure.resource));
            let count: u32 = failures.clone().map(|failure| failure.count).sum();
            if count == 0 && !runs_on(resource, &node.name) {
                continue;
            }

            let last = failures.map(|failure| failure.wall_ms).max().map(format_time).unwrap_or_default();
            xml.add_empty(
                "resource_history",
                &[
                    ("id", id),
                    ("orphan", "false"),
                    ("migration-threshold", UNLIMITED_THRESHOLD),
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
        xml.add_empty(
            "failure",
            &[
                ("op_key", &key),
                ("node", &failure.node),
                ("exitstatus", "error"),
                ("exitreason", &failure.message),
                ("exitcode", &failure.code.unwrap_or(1).to_string()),
                ("call", "0"),
                ("status", "complete"),
                ("last-rc-change", &format_time(failure.wall_ms)),
                ("queued", "0"),
                ("exec", "0"),
                ("interval", "0"),
                ("task", &failure.action),
            ],
        );
    }
    xml.close();
}
