//! Reads crm text with the daemon's own parser.

use crate::layout::Layout;
use hearth_config::{Config, Environment, InterfaceFacts, Sources, parse};
use hearth_types::AgentClass;
use std::net::IpAddr;
use std::sync::Arc;

/// One version of `resources.crm`.
#[derive(Clone, Debug)]
pub struct CrmFile {
    /// The contents of the file.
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
        let config = self.parse_config(self.haresources.as_deref(), Some(text));
        self.variants.truncate(self.crm.len());
        self.variants.push(config.resources.groups.clone());
        self.crm.push(CrmFile { text: text.to_owned(), config: Arc::new(config) });
        self.crm.len() - 1
    }

    /// Parses these files with the daemon's parser, using short timers for checks and providers.
    pub(crate) fn parse_config(&self, haresources: Option<&str>, crm: Option<&str>) -> Config {
        let names: Vec<&str> = self.names.iter().map(|name| name.as_str()).collect();
        let mut ha_cf = format!("node {}\nbcast eth0\n", names.join(" "));
        for (kind, interval) in [("needs", "200ms"), ("prefers", "200ms"), ("assigned", "1s")] {
            let is_in_haresources = haresources.is_some_and(|text| text.contains(kind));
            let is_in_crm = crm.is_some_and(|text| text.contains(&format!("hearth-{kind}")));
            if is_in_haresources || is_in_crm {
                ha_cf += &format!("monitor {interval} {kind}\n");
            }
        }

        let sources = Sources {
            ha_cf: Some(ha_cf + if haresources.is_some() { "timeout start 2s\n" } else { "" }),
            authkeys: Some("auth 1\n1 sha256 of-the-simulator\n".into()),
            authkeys_mode: Some(0o600),
            haresources: haresources.map(str::to_owned),
            crm: crm.map(str::to_owned),
            ..Sources::default()
        };
        let parsed = parse(&sources, &FullyInstalledHost);
        parsed.config.unwrap_or_else(|| panic!("{haresources:?}\n{}\n{:#?}", crm.unwrap_or(""), parsed.diagnostics))
    }
}

/// A node on which every agent is installed.
pub struct FullyInstalledHost;

impl Environment for FullyInstalledHost {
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
        // A script with one of these names would override the built-in keyword.
        let is_built_in =
            ["assigned", "name", "needs", "nopreempt", "notify", "prefers", "priority", "weight"].contains(&name);
        (!is_built_in).then(|| (AgentClass::Heartbeat, name.into()))
    }
    fn scripts(&self) -> Vec<String> {
        Vec::new()
    }
    fn is_character_device(&self, _: &str) -> bool {
        true
    }
    fn program_error(&self, _: &str) -> Option<String> {
        None
    }
    fn fence_program(&self, _: &str) -> Option<String> {
        None
    }
    fn read_file(&self, _: &str) -> Result<String, String> {
        Err("no such file".into())
    }
    fn is_local_address(&self, _: IpAddr) -> bool {
        false
    }
}
