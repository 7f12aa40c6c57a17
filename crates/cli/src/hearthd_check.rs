//! Whether hearthd would run a file of crm syntax. The answer comes from the parser behind `hearth check`.

use hearth_config::{Complaint, Config, Environment, FileKind, InterfaceFacts, Level, Sources, is_built_in, parse};
use hearth_types::{AgentClass, GroupSpec};
use std::net::IpAddr;

/// A node on which every agent and program that the file names is installed.
struct CompleteNode<'a> {
    name: &'a str,
}

impl Environment for CompleteNode<'_> {
    fn host_name(&self) -> String {
        self.name.to_owned()
    }

    fn interface(&self, _name: &str) -> Option<InterfaceFacts> {
        Some(InterfaceFacts { addresses: Vec::new(), has_broadcast: true, is_up: true })
    }

    fn interfaces(&self) -> Vec<String> {
        Vec::new()
    }

    fn resolve(&self, host: &str) -> Result<Vec<IpAddr>, String> {
        Ok(host.parse().into_iter().collect())
    }

    fn script(&self, name: &str) -> Option<(AgentClass, String)> {
        // A script with one of these names would replace the word of haresources.
        let is_keyword = ["assigned", "check", "name", "needs", "notify", "prefers", "probe"].contains(&name);
        (!is_built_in(name) && !is_keyword).then(|| (AgentClass::Heartbeat, name.to_owned()))
    }

    fn scripts(&self) -> Vec<String> {
        Vec::new()
    }

    fn is_character_device(&self, _path: &str) -> bool {
        true
    }

    fn fence_program(&self, kind: &str) -> Option<String> {
        Some(kind.to_owned())
    }

    fn not_a_program(&self, _path: &str) -> Option<String> {
        None
    }

    fn text(&self, _path: &str) -> Result<String, String> {
        Ok(String::new())
    }

    fn is_local_address(&self, _address: IpAddr) -> bool {
        false
    }
}

/// The result of checking a resources.crm as hearthd does.
pub(crate) struct Verdict {
    /// The errors that `hearth check` finds, and its warnings about what hearthd does differently from Pacemaker. An error in
    /// the list of nodes has no span.
    pub(crate) objections: Vec<Complaint>,
    /// The resources; `None` if hearthd would not start.
    pub(crate) groups: Option<Vec<GroupSpec>>,
}

/// Returns the configuration that these files give on a node that has everything installed, or `None` if they have an error.
pub(crate) fn config_of(file: impl Fn(FileKind) -> Option<String>) -> Option<Config> {
    let ha_cf = file(FileKind::HaCf)?;
    let first_node = ha_cf.lines().find_map(|line| line.strip_prefix("node ")?.split_whitespace().next())?.to_owned();
    let sources = Sources {
        ha_cf: Some(ha_cf),
        haresources: file(FileKind::Haresources),
        crm: file(FileKind::Crm),
        ..with_key()
    };
    parse(&sources, &CompleteNode { name: &first_node }).config
}

fn with_key() -> Sources {
    let authkeys = Some("auth 1\n1 sha256 a-key-that-signs-nothing\n".to_owned());
    Sources { authkeys, authkeys_mode: Some(0o600), ..Sources::default() }
}

/// Checks a resources.crm for a cluster of these nodes.
pub(crate) fn check(text: &str, nodes: &[String]) -> Verdict {
    let node_line = format!("node {}\n", nodes.join(" "));
    let sources = Sources { ha_cf: Some(format!("{node_line}bcast eth0\n")), crm: Some(text.to_owned()), ..with_key() };
    let node = CompleteNode { name: nodes.first().map_or("", String::as_str) };
    let objection = |it: Complaint| match (it.file, it.level) {
        (FileKind::Crm, level) if level == Level::Error || it.blocks_changes() || it.code == "not-yet" => Some(it),
        // Without resources in this file, hearthd needs the other one.
        (FileKind::Haresources, Level::Error) => Some(Complaint { span: None, ..it }),
        (FileKind::HaCf, Level::Error) if it.span.as_ref()?.end < node_line.len() => {
            Some(Complaint { span: None, ..it })
        }
        _ => None,
    };
    let parsed = parse(&sources, &node);
    Verdict {
        objections: parsed.complaints.into_iter().filter_map(objection).collect(),
        groups: parsed.config.map(|config| config.resources.groups),
    }
}
