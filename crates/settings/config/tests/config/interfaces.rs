//! Virtual MACs and link-local addresses.

use crate::environment::FakeEnvironment;
use hearth_config::{ParseResult, Sources, parse};
use hearth_types::{AgentClass, ResourceKind, ResourceSpec};

const VIRTUAL_MAC: &str = "VirtualMAC::shared::eth0::00:00:5e:00:01:07";

fn parse_files(haresources: &str, crm: Option<&str>) -> ParseResult {
    let sources = Sources {
        directory: "etc".into(),
        ha_cf: Some("node alpha beta\nbcast eth0\nauto_failback off\n".into()),
        haresources: Some(format!("{haresources}\n")),
        crm: crm.map(Into::into),
        authkeys: Some("auth 1\n1 sha256 of-our-own-making\n".into()),
        authkeys_mode: Some(0o600),
        ..Sources::default()
    };
    parse(&sources, &FakeEnvironment)
}

fn resources(parsed: ParseResult) -> Vec<ResourceSpec> {
    let config = parsed.config.unwrap_or_else(|| panic!("{:#?}", parsed.diagnostics));
    config.resources.resources().map(|(_, spec)| spec.clone()).collect()
}

fn has_diagnostic(haresources: &str, code: &str) -> bool {
    parse_files(haresources, None).diagnostics.iter().any(|diagnostic| diagnostic.code == code)
}

/// Harm: the digest differs from that of a node that still runs the script, or an upgrade restarts the group.
#[test]
fn a_native_virtual_mac_has_the_same_spec_as_the_former_script() {
    let line = format!("alpha 192.0.2.8/24/eth0 {VIRTUAL_MAC} 192.0.2.9/24/shared");
    let spec = &resources(parse_files(&line, None))[1];
    assert_eq!((spec.id.as_str(), spec.class, &spec.kind), (VIRTUAL_MAC, AgentClass::Heartbeat, &ResourceKind::Script));
    assert_eq!(spec.args, ["shared", "eth0", "00:00:5e:00:01:07"]);
    assert!(spec.exclusive_objects.is_empty());
    assert!(!has_diagnostic(&line, "unknown-script") && !has_diagnostic(&line, "unknown-interface"));
}

#[test]
fn mistakes_in_a_virtual_mac_are_reported() {
    assert!(has_diagnostic("alpha VirtualMAC::shared::eth0::00:00:5e:00:01", "bad-virtual-mac"));
    assert!(has_diagnostic("alpha VirtualMAC::shared::eth7::00:00:5e:00:01:07", "unknown-interface"));
    assert!(has_diagnostic(
        &format!("alpha {VIRTUAL_MAC}\nbeta VirtualMAC::shared::eth0::02:00:00:00:00:01"),
        "virtual-mac-twice"
    ));
}

#[test]
fn a_link_local_address_is_exclusive_on_each_interface() {
    let two = "alpha IPv6addr::fe80::1/64/eth0 IPv6addr::fe80::1/64/eth1";
    let crm = |nic| format!("primitive gw ocf:heartbeat:IPv6addr params ipv6addr=fe80::1 cidr_netmask=64 nic={nic}\n");
    let keys: Vec<String> =
        resources(parse_files(two, Some(&crm("eth2")))).into_iter().flat_map(|spec| spec.exclusive_objects).collect();
    assert_eq!(keys, ["address:fe80::1", "address:fe80::1%eth1", "address:fe80::1%eth2"]);

    for nic in ["eth0", "eth1"] {
        assert!(has_diagnostic(&format!("{two}\nbeta IPv6addr::fe80::1/80/{nic}"), "owned-twice"));
        assert!(
            parse_files(two, Some(&crm(nic))).diagnostics.iter().any(|diagnostic| diagnostic.code == "owned-twice")
        );
    }
    assert!(has_diagnostic("alpha IPv6addr::fd00::1/64/eth0 IPv6addr::fd00::1/64/eth1", "owned-twice"));
}
