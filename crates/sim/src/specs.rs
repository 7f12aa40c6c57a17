//! Creates the resources and groups of a layout.

use crate::layout::ms;
use hearth_types::{
    AddressSpec, AgentClass, GroupId, GroupSpec, NodeName, OnStopFail, OpTimeouts, ResourceId, ResourceKind,
    ResourceSpec,
};
use std::net::IpAddr;

/// Returns a virtual IP on the service network.
///
/// # Panics
/// Panics if `ip` is not an IP address.
pub fn address(ip: &str) -> ResourceSpec {
    let parsed: IpAddr = ip.parse().expect("a valid IP address");
    ResourceSpec {
        id: ResourceId::from(ip),
        class: AgentClass::Native,
        agent: "IPaddr".into(),
        args: vec![ip.into()],
        kind: ResourceKind::Address(AddressSpec {
            ip: parsed,
            prefix: Some(24),
            interface: Some("eth0".into()),
            label: None,
            broadcast: None,
        }),
        exclusive_objects: [format!("address:{ip}")].into(),
        timeouts: OpTimeouts { start: ms(1000), stop: ms(1000), monitor: ms(1000), notify: None, migrate: None },
        monitor: Some(ms(2000)),
        on_stop_fail: OnStopFail::Block,
        probe_before_add: true,
        is_declared_data: false,
    }
}

/// Returns a resource that a script in resource.d manages.
pub fn script(name: &str) -> ResourceSpec {
    ResourceSpec {
        id: ResourceId::from(name),
        class: AgentClass::Heartbeat,
        agent: name.into(),
        args: Vec::new(),
        kind: ResourceKind::Script,
        exclusive_objects: [format!("script:{name}")].into(),
        ..address("10.0.0.1")
    }
}

/// Returns a check resource with the id `name`.
pub fn check(name: &str) -> ResourceSpec {
    ResourceSpec { agent: "check".into(), exclusive_objects: Default::default(), ..script(name) }
}

/// Returns the replicated resource.
pub fn database() -> ResourceSpec {
    ResourceSpec {
        class: AgentClass::Native,
        agent: hearth_types::replication::REPLICATED_AGENT.into(),
        args: vec!["postgresql".into(), "/db".into()],
        ..check(crate::database::DATABASE)
    }
}

/// Returns a file system resource that is mounted at `directory`.
pub fn filesystem(directory: &str) -> ResourceSpec {
    let device = format!("/dev/{}", directory.trim_start_matches('/'));
    let exclusive_objects = [format!("device:{device}"), format!("mount:{directory}")].into();
    ResourceSpec {
        id: ResourceId::from(directory),
        agent: "Filesystem".into(),
        kind: ResourceKind::Filesystem {
            device,
            directory: directory.into(),
            fstype: "ext4".into(),
            options: String::new(),
        },
        exclusive_objects,
        ..address("10.0.0.1")
    }
}

/// Returns a group that is named after its first resource.
///
/// # Panics
/// Panics if `resources` is empty.
pub fn group(preferred: &[&str], resources: Vec<ResourceSpec>) -> GroupSpec {
    GroupSpec {
        id: GroupId::from(resources[0].id.as_str()),
        preferred_nodes: preferred.iter().map(|name| NodeName::new(name)).collect(),
        resources,
    }
}
