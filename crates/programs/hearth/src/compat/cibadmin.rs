//! `cibadmin --query`: prints the configuration and state as a Pacemaker CIB, for programs that read one.

use super::status_xml::{clone_of, is_lone_primitive, is_promotable};
use super::xml::{XmlBuilder, XmlElement, bool_text};
use super::xpath::{SUPPORTED_SYNTAX, XPath};
use crate::agents::options::{OptionSpec, ParsedOptions, ValueMode};
use crate::agents::{EXIT_NO_SUCH_OBJECT, ToolError, ToolResult, fetch_status, node_id, usage_error};
use hearth_api::{AttributeScope, GroupView, ResourceView, Status};
use hearth_types::Instance;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

pub(super) const CIBADMIN_HELP: &str = "\
usage: cibadmin --query [--local] [--scope SECTION | --xpath PATH]

  -Q, --query           print nodes, attributes, resources and preferences as XML
  -l, --local           ignored: every node has the whole cluster state
  -o, --scope SECTION   print only one section, such as nodes, resources or status
  -A, --xpath PATH      print only the matching elements
Parameters, operations and the constraints of resources.crm are left out: `hearth configure show` prints them.
Hearth emulates this Pacemaker tool. Any other option prints the Hearth command to use instead.
";

const CIBADMIN_OPTIONS: &[OptionSpec] = &[
    ("Q", &["query"], ValueMode::None),
    ("l", &["local"], ValueMode::None),
    ("o", &["scope"], ValueMode::Required),
    ("A", &["xpath"], ValueMode::Required),
    ("t", &["timeout"], ValueMode::Required),
    ("V", &["verbose"], ValueMode::None),
];

/// The property set that exists in every cluster.
const DEFAULT_PROPERTY_SET: &str = "cib-bootstrap-options";

/// Answers a query. Returns `None` for any other command line.
pub(crate) fn run(socket: &Path, arguments: &[String]) -> Option<ToolResult> {
    let options =
        ParsedOptions::parse(arguments, CIBADMIN_OPTIONS).ok().filter(|options| options.has_option("query"))?;
    Some(query_cib(socket, &options))
}

fn query_cib(socket: &Path, options: &ParsedOptions) -> ToolResult {
    let section = options.value("scope").map(|section| format!("//{section}"));
    let Some(path) = options.value("xpath").or(section.as_deref()) else {
        return Ok(build_cib(&fetch_status(socket)?).to_document());
    };

    let unsupported =
        || usage_error(format!("Hearth cannot evaluate the XPath {path}; it supports {SUPPORTED_SYNTAX}"));
    let xpath = XPath::parse(path).ok_or_else(unsupported)?;
    match &xpath.select(&build_cib(&fetch_status(socket)?))[..] {
        [] => Err(ToolError::new(format!("no element matches {path}"), EXIT_NO_SUCH_OBJECT)),
        [element] => Ok(element.to_text(0)),
        elements => Ok(format!(
            "<xpath-query>\n{}</xpath-query>\n",
            elements.iter().map(|element| element.to_text(1)).collect::<String>()
        )),
    }
}

/// A CIB document under construction. Its ids are unique XML names, as the schema requires.
struct CibBuilder<'a> {
    status: &'a Status,
    xml: XmlBuilder,
    ids: BTreeSet<String>,
}

fn build_cib(status: &Status) -> XmlElement {
    let dc = status.dc.as_ref().map(|dc| node_id(status, dc).to_string()).unwrap_or_default();
    let root = [
        ("validate-with", "pacemaker-3.7"),
        ("admin_epoch", "0"),
        ("epoch", &status.applied.to_string()),
        ("num_updates", "0"),
        ("have-quorum", if status.quorum { "1" } else { "0" }),
        ("dc-uuid", &dc),
    ];

    let mut cib = CibBuilder { status, xml: XmlBuilder::new("cib", &root), ids: BTreeSet::new() };
    cib.xml.open("configuration", &[]);
    cib.add_properties();
    cib.add_nodes();
    let groups = cib.add_resources();
    cib.add_preferences(&groups);
    cib.xml.close();
    cib.add_node_states();
    cib.xml.into_root()
}

impl<'a> CibBuilder<'a> {
    /// Returns an unused XML id that resembles `name`. Invalid characters are replaced, because names from haresources
    /// may contain slashes and colons, or begin with a digit.
    fn unique_id(&mut self, name: &str) -> String {
        let mut id = name.replace(|ch: char| !ch.is_ascii_alphanumeric() && !"-_.".contains(ch), "_");
        if !id.starts_with(|ch: char| ch.is_ascii_alphabetic() || ch == '_') {
            id.insert(0, '_');
        }

        while !self.ids.insert(id.clone()) {
            id.push('_');
        }
        id
    }

    fn attributes_of(&self, scope: &AttributeScope) -> Vec<(&'a str, &'a str)> {
        self.status
            .attributes
            .iter()
            .filter(|attribute| attribute.of == *scope)
            .map(|attribute| (&*attribute.name, &*attribute.value))
            .collect()
    }

    /// Adds a set of name-value pairs, unless it is empty.
    fn add_set(&mut self, tag: &'static str, id: &str, pairs: &[(&str, &str)]) {
        if pairs.is_empty() {
            return;
        }

        let id = self.unique_id(id);
        self.xml.open(tag, &[("id", &id)]);
        for (name, value) in pairs {
            let id = self.unique_id(&format!("{id}-{name}"));
            self.xml.add_empty("nvpair", &[("id", &id), ("name", name), ("value", value)]);
        }
        self.xml.close();
    }

    fn add_properties(&mut self) {
        let built_in = vec![
            ("cluster-infrastructure", "hearth"),
            ("cluster-name", self.status.cluster.as_str()),
            ("stonith-enabled", bool_text(self.status.fencing.is_some())),
        ];
        let mut sets = BTreeMap::from([(DEFAULT_PROPERTY_SET, built_in)]);
        for attribute in &self.status.attributes {
            if let AttributeScope::Set { set } = &attribute.of {
                sets.entry(set).or_default().push((&attribute.name, &attribute.value));
            }
        }

        self.xml.open("crm_config", &[]);
        sets.iter().for_each(|(set, pairs)| self.add_set("cluster_property_set", set, pairs));
        self.xml.close();
    }

    fn add_nodes(&mut self) {
        self.xml.open("nodes", &[]);
        for (node, id) in self.status.nodes.iter().zip(1..) {
            self.xml.open("node", &[("id", &id.to_string()), ("uname", &node.name)]);
            let permanent = self.attributes_of(&AttributeScope::Node { node: node.name.clone() });
            self.add_set("instance_attributes", &format!("nodes-{id}"), &permanent);
            let capacity = self.attributes_of(&AttributeScope::Capacity { node: node.name.clone() });
            self.add_set("utilization", &format!("nodes-{id}-utilization"), &capacity);
            self.xml.close();
        }
        self.xml.close();
    }

    /// Adds the resources, each clone once. Returns the groups that are not clone instances, with their ids in the
    /// document.
    fn add_resources(&mut self) -> Vec<(&'a GroupView, String)> {
        let status = self.status;
        let mut members: BTreeMap<&str, Vec<&ResourceView>> = BTreeMap::new();
        status.resources.iter().for_each(|resource| members.entry(&resource.group).or_default().push(resource));
        let (mut clones, mut groups) = (BTreeSet::new(), Vec::new());

        self.xml.open("resources", &[]);
        for group in &status.groups {
            let Some(members) = members.get(group.id.as_str()) else { continue };
            match clone_of(status, group) {
                Some(clone) if clones.insert(clone) => self.add_clone(clone, members),
                Some(_) => {}
                None if is_lone_primitive(group) => groups.push((group, self.add_primitive(&group.id, members[0]))),
                None => {
                    // A group from haresources has the same name as its first resource, so it needs a prefix to get a
                    // distinct id.
                    let is_taken = group.resources.contains(&group.id);
                    let id = self.unique_id(&if is_taken { format!("group-{}", group.id) } else { group.id.clone() });
                    self.xml.open("group", &[("id", &id)]);
                    members.iter().for_each(|member| drop(self.add_primitive(&member.id, member)));
                    self.xml.close();
                    groups.push((group, id));
                }
            }
        }
        self.xml.close();
        groups
    }

    fn add_clone(&mut self, name: &str, members: &[&ResourceView]) {
        let id = self.unique_id(name);
        self.xml.open("clone", &[("id", &id)]);
        if is_promotable(self.status, name) {
            self.add_set("meta_attributes", &format!("{id}-meta_attributes"), &[("promotable", "true")]);
        }

        if members.len() > 1 {
            let id = self.unique_id(&format!("{id}-group"));
            self.xml.open("group", &[("id", &id)]);
        }
        members.iter().for_each(|member| drop(self.add_primitive(Instance::split(&member.id).0, member)));
        if members.len() > 1 {
            self.xml.close();
        }
        self.xml.close();
    }

    /// Adds a primitive and returns its id. If that differs from `name`, the description holds the name.
    fn add_primitive(&mut self, name: &str, resource: &ResourceView) -> String {
        let id = self.unique_id(name);
        let mut attributes = vec![("id", id.as_str())];

        let (class, kind) = resource.agent.split_once(':').unwrap_or(("heartbeat", &resource.agent));
        match (class, kind.split_once(':')) {
            ("ocf", Some((provider, kind))) => {
                attributes.extend([("class", class), ("provider", provider), ("type", kind)]);
            }
            ("native", _) => attributes.extend([("class", "ocf"), ("provider", "heartbeat"), ("type", kind)]),
            _ => attributes.extend([("class", class), ("type", kind)]),
        }
        attributes.extend((id != name).then_some(("description", name)));
        self.xml.add_empty("primitive", &attributes);
        id
    }

    /// Adds the preferred nodes of each group as location constraints. A more preferred node has a higher score.
    fn add_preferences(&mut self, groups: &[(&GroupView, String)]) {
        self.xml.open("constraints", &[]);
        for (group, resource) in groups {
            for (index, node) in group.preferred.iter().enumerate() {
                let score = (group.preferred.len() - index).to_string();
                let id = self.unique_id(&format!("prefer-{resource}-{node}"));
                self.xml
                    .add_empty("rsc_location", &[("id", &id), ("rsc", resource), ("node", node), ("score", &score)]);
            }
        }
        self.xml.close();
    }

    fn add_node_states(&mut self) {
        self.xml.open("status", &[]);
        for (node, id) in self.status.nodes.iter().zip(1..) {
            let (member, joined) = if node.online { ("online", "member") } else { ("offline", "down") };
            let (id, online) = (id.to_string(), bool_text(node.online));
            let state = [("id", &*id), ("uname", &node.name), ("in_ccm", online), ("crmd", member), ("join", joined)];
            self.xml.open("node_state", &state);
            let transient = self.attributes_of(&AttributeScope::Run { node: node.name.clone() });
            if !transient.is_empty() {
                self.xml.open("transient_attributes", &[("id", &id)]);
                self.add_set("instance_attributes", &format!("status-{id}"), &transient);
                self.xml.close();
            }
            self.xml.close();
        }
        self.xml.close();
    }
}
