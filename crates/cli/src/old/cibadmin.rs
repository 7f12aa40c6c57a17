//! `cibadmin --query`: configuration and state in the form of Pacemaker's information base, for programs that read it.

use super::monitor::{clone_of, is_lone_primitive, is_promotable};
use super::xml::{Element, Xml, yes};
use super::xpath::{SUPPORTED, XPath};
use crate::agents::options::{Given, Known, Value};
use crate::agents::{Answer, NO_SUCH, number, status, usage};
use hearth_control::{AttributeOf, GroupView, ResourceView, Status};
use hearth_types::Instance;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

pub(super) const HELP: &str = "\
usage: cibadmin --query [--local] [--scope SECTION | --xpath PATH]

  -Q, --query           print nodes, attributes, resources and preferences as XML
  -l, --local           ignored: every node has the whole cluster state
  -o, --scope SECTION   print only one section, such as nodes, resources or status
  -A, --xpath PATH      print only the matching elements
Parameters, operations and the constraints of resources.crm are left out: `hearth configure show` prints them.
Hearth emulates this Pacemaker tool. Any other option prints the Hearth command to use instead.
";

const OPTIONS: &[Known] = &[
    ("Q", &["query"], Value::None),
    ("l", &["local"], Value::None),
    ("o", &["scope"], Value::Next),
    ("A", &["xpath"], Value::Next),
    ("t", &["timeout"], Value::Next),
    ("V", &["verbose"], Value::None),
];

/// The property set that exists in every cluster.
const DEFAULT_SET: &str = "cib-bootstrap-options";

/// Answers a query. Returns `None` for any other command line.
pub(crate) fn run(socket: &Path, arguments: &[String]) -> Option<Answer> {
    let given = Given::read(arguments, OPTIONS).ok().filter(|given| given.has("query"))?;
    Some(query(socket, &given))
}

fn query(socket: &Path, given: &Given) -> Answer {
    let section = given.value("scope").map(|section| format!("//{section}"));
    let Some(path) = given.value("xpath").or(section.as_deref()) else {
        return Ok(cib(&status(socket)?).document());
    };
    let unsupported = || usage(format!("Hearth cannot evaluate the XPath {path}; it supports {SUPPORTED}"));
    let xpath = XPath::parse(path).ok_or_else(unsupported)?;
    match &xpath.select(&cib(&status(socket)?))[..] {
        [] => Err((format!("no element matches {path}"), NO_SUCH)),
        [one] => Ok(one.text(0)),
        all => Ok(format!("<xpath-query>\n{}</xpath-query>\n", all.iter().map(|it| it.text(1)).collect::<String>())),
    }
}

/// A document whose ids are unique XML names, as the schema demands.
struct Cib<'a> {
    status: &'a Status,
    xml: Xml,
    ids: BTreeSet<String>,
}

fn cib(status: &Status) -> Element {
    let dc = status.dc.as_ref().map(|dc| number(status, dc).to_string()).unwrap_or_default();
    let root = [
        ("validate-with", "pacemaker-3.7"),
        ("admin_epoch", "0"),
        ("epoch", &status.applied.to_string()),
        ("num_updates", "0"),
        ("have-quorum", if status.quorum { "1" } else { "0" }),
        ("dc-uuid", &dc),
    ];
    let mut cib = Cib { status, xml: Xml::new("cib", &root), ids: BTreeSet::new() };
    cib.xml.open("configuration", &[]);
    cib.properties();
    cib.nodes();
    let groups = cib.resources();
    cib.preferences(&groups);
    cib.xml.close();
    cib.node_states();
    cib.xml.finish()
}

impl<'a> Cib<'a> {
    /// Returns an unused id that resembles `name`. Names from haresources contain slashes and colons, or begin with a digit.
    fn id(&mut self, name: &str) -> String {
        let mut id = name.replace(|c: char| !c.is_ascii_alphanumeric() && !"-_.".contains(c), "_");
        if !id.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_') {
            id.insert(0, '_');
        }
        while !self.ids.insert(id.clone()) {
            id.push('_');
        }
        id
    }

    fn attributes_of(&self, of: &AttributeOf) -> Vec<(&'a str, &'a str)> {
        self.status.attributes.iter().filter(|it| it.of == *of).map(|it| (&*it.name, &*it.value)).collect()
    }

    /// Adds a set of name-value pairs, unless it is empty.
    fn set(&mut self, tag: &'static str, id: &str, pairs: &[(&str, &str)]) {
        if pairs.is_empty() {
            return;
        }
        let id = self.id(id);
        self.xml.open(tag, &[("id", &id)]);
        for (name, value) in pairs {
            let id = self.id(&format!("{id}-{name}"));
            self.xml.empty("nvpair", &[("id", &id), ("name", name), ("value", value)]);
        }
        self.xml.close();
    }

    fn properties(&mut self) {
        let built_in = vec![
            ("cluster-infrastructure", "hearth"),
            ("cluster-name", self.status.cluster.as_str()),
            ("stonith-enabled", yes(self.status.fencing.is_some())),
        ];
        let mut sets = BTreeMap::from([(DEFAULT_SET, built_in)]);
        for attribute in &self.status.attributes {
            if let AttributeOf::Set { set } = &attribute.of {
                sets.entry(set).or_default().push((&attribute.name, &attribute.value));
            }
        }
        self.xml.open("crm_config", &[]);
        sets.iter().for_each(|(set, pairs)| self.set("cluster_property_set", set, pairs));
        self.xml.close();
    }

    fn nodes(&mut self) {
        self.xml.open("nodes", &[]);
        for (node, id) in self.status.nodes.iter().zip(1..) {
            self.xml.open("node", &[("id", &id.to_string()), ("uname", &node.name)]);
            let permanent = self.attributes_of(&AttributeOf::Node { node: node.name.clone() });
            self.set("instance_attributes", &format!("nodes-{id}"), &permanent);
            let capacity = self.attributes_of(&AttributeOf::Capacity { node: node.name.clone() });
            self.set("utilization", &format!("nodes-{id}-utilization"), &capacity);
            self.xml.close();
        }
        self.xml.close();
    }

    /// Adds the resources, each clone once. Returns the groups that are no clone instances, with their ids in the document.
    fn resources(&mut self) -> Vec<(&'a GroupView, String)> {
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
                None if is_lone_primitive(group) => groups.push((group, self.primitive(&group.id, members[0]))),
                None => {
                    // A group of haresources has the name of its first resource.
                    let is_taken = group.resources.contains(&group.id);
                    let id = self.id(&if is_taken { format!("group-{}", group.id) } else { group.id.clone() });
                    self.xml.open("group", &[("id", &id)]);
                    members.iter().for_each(|member| drop(self.primitive(&member.id, member)));
                    self.xml.close();
                    groups.push((group, id));
                }
            }
        }
        self.xml.close();
        groups
    }

    fn add_clone(&mut self, name: &str, members: &[&ResourceView]) {
        let id = self.id(name);
        self.xml.open("clone", &[("id", &id)]);
        if is_promotable(self.status, name) {
            self.set("meta_attributes", &format!("{id}-meta_attributes"), &[("promotable", "true")]);
        }
        if members.len() > 1 {
            let id = self.id(&format!("{id}-group"));
            self.xml.open("group", &[("id", &id)]);
        }
        members.iter().for_each(|member| drop(self.primitive(Instance::split(&member.id).0, member)));
        if members.len() > 1 {
            self.xml.close();
        }
        self.xml.close();
    }

    /// Adds a primitive and returns its id. If that differs from `name`, the description holds the name.
    fn primitive(&mut self, name: &str, resource: &ResourceView) -> String {
        let id = self.id(name);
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
        self.xml.empty("primitive", &attributes);
        id
    }

    /// The order of preference as scores: the higher, the sooner.
    fn preferences(&mut self, groups: &[(&GroupView, String)]) {
        self.xml.open("constraints", &[]);
        for (group, resource) in groups {
            for (at, node) in group.preferred.iter().enumerate() {
                let score = (group.preferred.len() - at).to_string();
                let id = self.id(&format!("prefer-{resource}-{node}"));
                self.xml.empty("rsc_location", &[("id", &id), ("rsc", resource), ("node", node), ("score", &score)]);
            }
        }
        self.xml.close();
    }

    fn node_states(&mut self) {
        self.xml.open("status", &[]);
        for (node, id) in self.status.nodes.iter().zip(1..) {
            let (member, joined) = if node.online { ("online", "member") } else { ("offline", "down") };
            let (id, online) = (id.to_string(), yes(node.online));
            let state = [("id", &*id), ("uname", &node.name), ("in_ccm", online), ("crmd", member), ("join", joined)];
            self.xml.open("node_state", &state);
            let transient = self.attributes_of(&AttributeOf::Run { node: node.name.clone() });
            if !transient.is_empty() {
                self.xml.open("transient_attributes", &[("id", &id)]);
                self.set("instance_attributes", &format!("status-{id}"), &transient);
                self.xml.close();
            }
            self.xml.close();
        }
        self.xml.close();
    }
}
