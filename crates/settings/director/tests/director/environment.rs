//! A fake environment with two resolvable host names and three programs.

use hearth_config::{Environment, InterfaceFacts};
use hearth_types::AgentClass;
use std::net::IpAddr;

pub struct FakeEnvironment;

impl Environment for FakeEnvironment {
    fn host_name(&self) -> String {
        "alpha".into()
    }

    fn interface(&self, _: &str) -> Option<InterfaceFacts> {
        None
    }

    fn interfaces(&self) -> Vec<String> {
        Vec::new()
    }

    fn resolve(&self, host: &str) -> Result<Vec<IpAddr>, String> {
        match host {
            "web1" => Ok(vec!["192.0.2.11".parse().expect("an address")]),
            "web3" => Ok(vec!["192.0.2.13".parse().expect("an address")]),
            _ => Err("no such host".into()),
        }
    }

    fn script(&self, _: &str) -> Option<(AgentClass, String)> {
        None
    }

    fn scripts(&self) -> Vec<String> {
        Vec::new()
    }

    fn is_character_device(&self, _: &str) -> bool {
        false
    }

    fn fence_program(&self, _: &str) -> Option<String> {
        None
    }

    fn program_error(&self, path: &str) -> Option<String> {
        let installed = ["/usr/local/bin/look", "/opt/our checks/look", "/usr/bin/perl"];
        (!installed.contains(&path)).then(|| "does not exist".into())
    }

    fn read_file(&self, path: &str) -> Result<String, String> {
        match path {
            "/etc/services" => Ok("# all of them\ngit 9418/tcp # Git\nzabbix 10051/tcp trapper\n".into()),
            "/etc/ha.d/look.pl" => Ok("exit 0;\n".into()),
            _ => Err("no such file".into()),
        }
    }

    fn is_local_address(&self, _: IpAddr) -> bool {
        false
    }
}
