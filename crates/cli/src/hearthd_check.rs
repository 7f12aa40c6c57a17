//! Checks whether hearthd would run a file in crm syntax, using the same parser as `hearth check`.

use hearth_config::{
    Config, Diagnostic, Environment, FileKind, InterfaceFacts, KEYWORDS, Level, ParseResult, Sources, is_built_in,
    parse,
};
use hearth_types::{AgentClass, GroupSpec};
use std::net::IpAddr;

/// A node on which every agent and program that the file names is installed.
struct FullyInstalledNode<'a> {
    name: &'a str,
}

impl Environment for FullyInstalledNode<'_> {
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
        // A script with one of these names would override the haresources keyword.
        let is_keyword = KEYWORDS.iter().any(|keyword| keyword.eq_ignore_ascii_case(name));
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

    fn program_error(&self, _path: &str) -> Option<String> {
        None
    }

    fn read_file(&self, _path: &str) -> Result<String, String> {
        Ok(String::new())
    }

    fn is_local_address(&self, _address: IpAddr) -> bool {
        false
    }
}

/// The result of checking a resources.crm as hearthd does.
pub(crate) struct CheckResult {
    /// The errors that `hearth check` finds, and its warnings about behaviour that differs from Pacemaker. An error in
    /// the node list has no source location.
    pub(crate) diagnostics: Vec<Diagnostic>,
    /// The resource groups of the file, or `None` if hearthd would refuse to start with it.
    pub(crate) groups: Option<Vec<GroupSpec>>,
}

/// Parses the configuration files that `file` supplies, assuming that every agent and program is installed. Returns
/// `None` if the files have an error.
pub(crate) fn parse_config(file: impl Fn(FileKind) -> Option<String>) -> Option<Config> {
    parse_files(file)?.config
}

/// Parses the files as [`parse_config`] does, and also returns their diagnostics. Returns `None` if they name no node.
pub(crate) fn parse_files(file: impl Fn(FileKind) -> Option<String>) -> Option<ParseResult> {
    let ha_cf = file(FileKind::HaCf)?;
    let first_node = ha_cf.lines().find_map(|line| line.strip_prefix("node ")?.split_whitespace().next())?.to_owned();
    let sources = Sources {
        ha_cf: Some(ha_cf),
        haresources: file(FileKind::Haresources),
        crm: file(FileKind::Crm),
        ..sources_with_dummy_key()
    };
    Some(parse(&sources, &FullyInstalledNode { name: &first_node }))
}

fn sources_with_dummy_key() -> Sources {
    let authkeys = Some("auth 1\n1 sha256 a-key-that-signs-nothing\n".to_owned());
    Sources { authkeys, authkeys_mode: Some(0o600), ..Sources::default() }
}

/// Returns all diagnostics that `hearth check` has for a resources.crm in a cluster of these nodes.
pub(crate) fn crm_diagnostics(text: &str, nodes: &[String]) -> Vec<Diagnostic> {
    let sources = Sources {
        ha_cf: Some(format!("node {}\nbcast eth0\n", nodes.join(" "))),
        haresources: Some(String::new()),
        crm: Some(text.to_owned()),
        ..sources_with_dummy_key()
    };
    let node = FullyInstalledNode { name: nodes.first().map_or("", String::as_str) };

    let mut diagnostics = parse(&sources, &node).diagnostics;
    diagnostics.retain(|diagnostic| diagnostic.file == FileKind::Crm || diagnostic.level == Level::Error);
    diagnostics.iter_mut().filter(|other| other.file != FileKind::Crm).for_each(|other| other.span = None);
    diagnostics
}

/// Checks a resources.crm for a cluster of these nodes.
pub(crate) fn check_resources_crm(text: &str, nodes: &[String]) -> CheckResult {
    let node_line = format!("node {}\n", nodes.join(" "));
    let sources = Sources {
        ha_cf: Some(format!("{node_line}bcast eth0\n")),
        crm: Some(text.to_owned()),
        ..sources_with_dummy_key()
    };
    let node = FullyInstalledNode { name: nodes.first().map_or("", String::as_str) };

    let keep_relevant = |diagnostic: Diagnostic| match (diagnostic.file, diagnostic.level) {
        (FileKind::Crm, level)
            if level == Level::Error || diagnostic.blocks_changes() || diagnostic.code == "not-yet" =>
        {
            Some(diagnostic)
        }
        // If resources.crm has no resources, hearthd requires haresources.
        (FileKind::Haresources, Level::Error) => Some(Diagnostic { span: None, ..diagnostic }),
        (FileKind::HaCf, Level::Error) if diagnostic.span.as_ref()?.end < node_line.len() => {
            Some(Diagnostic { span: None, ..diagnostic })
        }
        _ => None,
    };

    let parsed = parse(&sources, &node);
    CheckResult {
        diagnostics: parsed.diagnostics.into_iter().filter_map(keep_relevant).collect(),
        groups: parsed.config.map(|config| config.resources.groups),
    }
}
