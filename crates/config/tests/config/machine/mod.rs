//! The machine `alpha` with one interface and a few agents, whatever the one is that runs the tests.

use core::net::IpAddr;
use hearth_config::{Environment, InterfaceFacts};
use hearth_types::AgentClass;

pub struct Machine;

impl Environment for Machine {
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
        let known = ["ocf:heartbeat:redis", "ocf:heartbeat:apache", "systemd:nginx"].contains(&name);
        known.then(|| (AgentClass::Heartbeat, name.into()))
    }
    fn scripts(&self) -> Vec<String> {
        Vec::new()
    }
    fn is_character_device(&self, _: &str) -> bool {
        false
    }
    fn not_a_program(&self, _: &str) -> Option<String> {
        None
    }
    fn fence_program(&self, kind: &str) -> Option<String> {
        Some(format!("/usr/sbin/{kind}"))
    }
    fn text(&self, _: &str) -> Result<String, String> {
        Err("no such file".into())
    }
    fn mounts(&self, _: &str) -> bool {
        false
    }
    fn is_local_address(&self, address: IpAddr) -> bool {
        address.is_loopback()
    }
}
