//! The node on which the tests parse their configurations.

use hearth_config::{Environment, InterfaceFacts, ParseResult, Sources};
use hearth_types::AgentClass;
use std::net::IpAddr;

/// A node that has every agent and every interface.
struct FakeHost;

impl Environment for FakeHost {
    fn host_name(&self) -> String {
        "a".into()
    }
    fn interface(&self, _: &str) -> Option<InterfaceFacts> {
        Some(InterfaceFacts { addresses: vec![([10, 0, 0, 1].into(), 24)], has_broadcast: true, is_up: true })
    }
    fn interfaces(&self) -> Vec<String> {
        vec!["eth0".into()]
    }
    fn resolve(&self, host: &str) -> Result<Vec<IpAddr>, String> {
        Err(format!("{host} is unknown"))
    }
    fn script(&self, name: &str) -> Option<(AgentClass, String)> {
        Some((AgentClass::Heartbeat, name.into()))
    }
    fn scripts(&self) -> Vec<String> {
        Vec::new()
    }
    fn is_character_device(&self, _: &str) -> bool {
        false
    }
    fn fence_program(&self, kind: &str) -> Option<String> {
        Some(kind.into())
    }
    fn program_error(&self, _: &str) -> Option<String> {
        None
    }
    fn read_file(&self, path: &str) -> Result<String, String> {
        Err(format!("{path} does not exist"))
    }
    fn is_local_address(&self, _: IpAddr) -> bool {
        false
    }
}

/// Parses a resources.crm for the nodes a and b.
pub fn parse_crm(crm: &str) -> ParseResult {
    parse_crm_for_nodes("a b", crm)
}

pub fn parse_crm_for_nodes(nodes: &str, crm: &str) -> ParseResult {
    let sources = Sources {
        ha_cf: Some(format!("node {nodes}\nbcast eth0\n")),
        authkeys: Some("auth 1\n1 sha256 only-for-this-dry-run\n".into()),
        authkeys_mode: Some(0o600),
        crm: Some(crm.into()),
        ..Sources::default()
    };
    hearth_config::parse(&sources, &FakeHost)
}

pub fn parse_haresources(ha_cf: &str, haresources: &str) -> ParseResult {
    let sources = Sources {
        ha_cf: Some(format!("bcast eth0\n{ha_cf}\n")),
        authkeys: Some("auth 1\n1 sha256 only-for-this-dry-run\n".into()),
        authkeys_mode: Some(0o600),
        haresources: Some(format!("{haresources}\n")),
        ..Sources::default()
    };
    hearth_config::parse(&sources, &FakeHost)
}
