//! A fake environment that is independent of the test host: the node `alpha`, with one interface and a few agents.

use core::net::IpAddr;
use hearth_config::{Environment, InterfaceFacts};
use hearth_types::AgentClass;

pub struct FakeEnvironment;

impl Environment for FakeEnvironment {
    fn host_name(&self) -> String {
        "alpha".into()
    }
    fn interface(&self, name: &str) -> Option<InterfaceFacts> {
        let addresses = vec![("192.0.2.1".parse().unwrap(), 24)];
        (name == "eth0").then_some(InterfaceFacts { addresses, has_broadcast: true, is_up: true })
    }
    fn interfaces(&self) -> Vec<String> {
        vec!["eth0".into()]
    }
    fn resolve(&self, host: &str) -> Result<Vec<IpAddr>, String> {
        host.parse().map(|ip| vec![ip]).map_err(|_| "no such host".into())
    }
    fn script(&self, name: &str) -> Option<(AgentClass, String)> {
        let is_installed = ["ocf:heartbeat:redis", "ocf:heartbeat:apache", "systemd:nginx"].contains(&name);
        is_installed.then(|| (AgentClass::Heartbeat, name.into()))
    }
    fn scripts(&self) -> Vec<String> {
        Vec::new()
    }
    fn is_character_device(&self, _: &str) -> bool {
        false
    }
    fn program_error(&self, _: &str) -> Option<String> {
        None
    }
    fn fence_program(&self, kind: &str) -> Option<String> {
        Some(format!("/usr/sbin/{kind}"))
    }
    fn read_file(&self, _: &str) -> Result<String, String> {
        Err("no such file".into())
    }
    fn can_mount(&self, _: &str) -> bool {
        false
    }
    fn is_local_address(&self, address: IpAddr) -> bool {
        address.is_loopback()
    }
}
