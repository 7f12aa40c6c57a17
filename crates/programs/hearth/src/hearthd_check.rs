//! Checks whether hearthd would run a file in crm syntax, using the same parser as `hearth check`.

use hearth_config::{
    Config, Diagnostic, Environment, FileKind, InterfaceFacts, KEYWORDS, Level, ParseResult, Sources, is_built_in,
    parse,
};
use hearth_types::{AgentClass, GroupSpec};
use std::net::IpAddr;

/// A node on which every agent and program that the file names is installed, and every host name resolves.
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
        // Each name gets its own addresses in the ranges for benchmarks and documentation.
        let number = host.bytes().fold(0_u16, |hash, byte| hash.wrapping_mul(31).wrapping_add(byte.into()));
        let [high, low] = number.to_be_bytes();
        let invented = || vec![[198, 18, high, low].into(), [0x2001, 0xdb8, 0, 0, 0, 0, 1, number].into()];
        Ok(host.parse().map_or_else(|_| invented(), |address| vec![address]))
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
    parse_on_each_node(file).next()?.config
}

/// Returns the first error that any node has in the files, under the assumptions of [`parse_config`].
pub(crate) fn find_error(file: impl Fn(FileKind) -> Option<String>) -> Option<Diagnostic> {
    parse_on_each_node(file).flat_map(|parsed| parsed.diagnostics).find(|diagnostic| diagnostic.level == Level::Error)
}

/// Returns the first error in a file for `ldirectord::`, assuming that every program is installed.
pub(crate) fn find_balancer_error(text: &str) -> Option<hearth_director::Diagnostic> {
    let diagnostics = hearth_director::ldirectord::parse(text, &FullyInstalledNode { name: "" }).diagnostics;
    diagnostics.into_iter().find(|diagnostic| diagnostic.level == Level::Error)
}

/// Parses the files as each node on the first `node` line does.
fn parse_on_each_node(file: impl Fn(FileKind) -> Option<String>) -> impl Iterator<Item = ParseResult> {
    let (ha_cf, haresources, crm) = (file(FileKind::HaCf), file(FileKind::Haresources), file(FileKind::Crm));
    let line = ha_cf.iter().flat_map(|text| text.lines()).find_map(|line| line.strip_prefix("node "));
    let nodes: Vec<String> = line.unwrap_or_default().split_whitespace().map(str::to_owned).collect();
    let sources = Sources { ha_cf, haresources, crm, ..sources_with_dummy_key() };
    nodes.into_iter().map(move |name| parse(&sources, &FullyInstalledNode { name: &name }))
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
