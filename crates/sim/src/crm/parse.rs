//! Reads crm text with the daemon's own parser.

use crate::layout::Layout;
use hearth_config::{Config, Environment, InterfaceFacts, Sources, parse};
use hearth_types::AgentClass;
use std::net::IpAddr;
use std::sync::Arc;

/// One version of `resources.crm`.
#[derive(Clone, Debug)]
pub struct CrmFile {
    /// The text.
    pub text: String,
    /// The parsed text. Only the parts that describe resources are used.
    pub config: Arc<Config>,
}

impl Layout {
    /// Adds a variant of the files whose resources come from this crm text, and returns its number.
    ///
    /// # Panics
    /// Panics if the parser refuses the text.
    pub fn add_crm(&mut self, text: &str) -> usize {
        let names: Vec<&str> = self.names.iter().map(|name| name.as_str()).collect();
        let sources = Sources {
            ha_cf: Some(format!("node {}\nbcast eth0\n", names.join(" "))),
            authkeys: Some("auth 1\n1 sha256 of-the-simulator\n".into()),
            authkeys_mode: Some(0o600),
            crm: Some(text.into()),
            ..Sources::default()
        };
        let parsed = parse(&sources, &FullyInstalled);
        let config = parsed.config.unwrap_or_else(|| panic!("{text}\n{:#?}", parsed.complaints));
        self.variants.truncate(self.crm.len());
        self.variants.push(config.resources.groups.clone());
        self.crm.push(CrmFile { text: text.to_owned(), config: Arc::new(config) });
        self.crm.len() - 1
    }
}

/// A node on which every agent is installed.
pub struct FullyInstalled;

impl Environment for FullyInstalled {
    fn host_name(&self) -> String {
        "a".into()
    }
    fn interface(&self, _: &str) -> Option<InterfaceFacts> {
        let addresses = vec![(IpAddr::from([10, 0, 0, 1]), 24)];
        Some(InterfaceFacts { addresses, has_broadcast: true, is_up: true })
    }
    fn interfaces(&self) -> Vec<String> {
        vec!["eth0".into()]
    }
    fn resolve(&self, host: &str) -> Result<Vec<IpAddr>, String> {
        host.parse().map(|ip| vec![ip]).map_err(|_| "no such host".into())
    }
    fn script(&self, name: &str) -> Option<(AgentClass, String)> {
        Some((AgentClass::Heartbeat, name.into()))
    }
    fn scripts(&self) -> Vec<String> {
        Vec::new()
    }
    fn is_character_device(&self, _: &str) -> bool {
        true
    }
    fn not_a_program(&self, _: &str) -> Option<String> {
        None
    }
    fn fence_program(&self, _: &str) -> Option<String> {
        None
    }
    fn text(&self, _: &str) -> Result<String, String> {
        Err("no such file".into())
    }
    fn is_local_address(&self, _: IpAddr) -> bool {
        false
    }
}
