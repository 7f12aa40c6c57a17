//! Checks that each parameter of a replaced agent is applied, selects the real agent, or is reported.

use crate::environment::FakeEnvironment;
use hearth_config::{Config, Handling, Level, ParseResult, REPLACED_AGENTS, Sources, config_digests, parse};
use hearth_types::{AddressSpec, AgentClass, MountPolicy, ResourceKind, ResourceSpec};

const DISK_PARAMS: &str = "device=/dev/vdb directory=/data";

fn parse_files(haresources: &str, crm: &str) -> ParseResult {
    let sources = Sources {
        ha_cf: Some("node alpha beta\nbcast eth0\n".into()),
        haresources: Some(haresources.into()),
        authkeys: Some("auth 1\n1 sha256 of-our-own-making\n".into()),
        authkeys_mode: Some(0o600),
        crm: Some(crm.into()),
        ..Sources::default()
    };
    parse(&sources, &FakeEnvironment)
}

/// Reads one resource from haresources and from crm syntax.
fn parse_in_both_syntaxes(agent: &str, params: &str) -> [ParseResult; 2] {
    let word = format!("alpha ocf:heartbeat:{agent}::{}", params.replace(' ', "::"));
    [parse_files(&word, ""), parse_files("", &format!("primitive it {agent} params {params}"))]
}

fn valid_config(parsed: &ParseResult) -> &Config {
    parsed.config.as_ref().unwrap_or_else(|| panic!("{:#?}", parsed.diagnostics))
}

fn first_resource(parsed: &ParseResult) -> &ResourceSpec {
    &valid_config(parsed).resources.groups[0].resources[0]
}

fn diagnostic_titles(parsed: &ParseResult, code: &str) -> String {
    let found = parsed.diagnostics.iter().filter(|diagnostic| diagnostic.code == code);
    found.map(|diagnostic| diagnostic.title.as_str()).collect()
}

fn error_codes(parsed: &ParseResult) -> Vec<&str> {
    parsed
        .diagnostics
        .iter()
        .filter(|diagnostic| diagnostic.level == Level::Error)
        .map(|diagnostic| diagnostic.code)
        .collect()
}

#[test]
fn no_parameter_is_dropped_silently() {
    for agent in REPLACED_AGENTS {
        let base = match agent.name {
            "Filesystem" => DISK_PARAMS,
            "IPv6addr" => "ipv6addr=2001:db8::7",
            "IPsrcaddr" => "ipaddress=192.0.2.7",
            _ => "ip=192.0.2.7",
        };
        for parameter in agent.parameters.iter().filter(|parameter| parameter.handling != Handling::Identity) {
            let name = parameter.name;
            let value = if name == "force_unmount" { "false" } else { "1" };
            for parsed in parse_in_both_syntaxes(agent.name, &format!("{base} {name}={value}")) {
                let is_native = || first_resource(&parsed).class == AgentClass::Native;
                let is_handled = match parameter.handling {
                    _ if name == "unique_clone_address" => diagnostic_titles(&parsed, "unsafe-clone").contains(name),
                    Handling::Ignored => is_native() && diagnostic_titles(&parsed, "ignored-parameter").contains(name),
                    Handling::Policy => is_native() && valid_config(&parsed).mounts.contains_key("/data"),
                    _ => {
                        let is_reported = agent.native_name.is_none()
                            || diagnostic_titles(&parsed, "native-as-script").contains(name);
                        !is_native() && is_reported && first_resource(&parsed).args.contains(&format!("{name}=1"))
                    }
                };
                assert!(is_handled, "{} {name}: {:#?}", agent.name, parsed.diagnostics);
            }
        }
    }
}

#[test]
fn a_setting_without_effect_is_reported() {
    for (agent, params, code, mentioned) in [
        ("Filesystem", format!("{DISK_PARAMS} force_unmont=false"), "ignored-parameter", "force_unmont"),
        ("Filesystem", format!("{DISK_PARAMS} arp_count=3"), "ignored-parameter", "arp_count"),
        ("Filesystem", format!("{DISK_PARAMS} force_unmount=maybe"), "bad-parameter", "force_unmount"),
        ("Filesystem", format!("{DISK_PARAMS} run_fsck=false"), "bad-parameter", "run_fsck"),
        ("IPaddr2", "ip=2001:db8::7 preferred_lft=0".into(), "ignored-parameter", "preferred_lft"),
        ("IPaddr2", "ip=2001:db8::7 iflabel=web".into(), "ignored-parameter", "iflabel"),
        ("IPaddr2", "ip=192.0.2.7 nic=eth0:a iflabel=b".into(), "ignored-parameter", "iflabel"),
        ("IPaddr2", "ip=192.0.2.7 nic=eth0 iflabel=elevenchars".into(), "bad-address", "iflabel"),
        ("IPaddr2", "ip=192.0.2.7 cidr_netmask=24/eth0".into(), "bad-address", "cidr_netmask"),
        ("IPaddr2", "ip=fe80::7".into(), "bad-parameter", "link-local"),
        ("IPaddr2", "nic=eth0".into(), "bad-address", "`ip`"),
        ("Filesystem", "directory=/data".into(), "bad-filesystem", "device"),
    ] {
        for parsed in parse_in_both_syntaxes(agent, &params) {
            assert!(diagnostic_titles(&parsed, code).contains(mentioned), "{params}: {:#?}", parsed.diagnostics);
        }
    }

    let deep = parse_files(
        "",
        &format!("primitive it Filesystem params {DISK_PARAMS} op monitor interval=9 OCF_CHECK_LEVEL=20"),
    );
    assert!(diagnostic_titles(&deep, "ignored-parameter").contains("OCF_CHECK_LEVEL"));
    let extra = parse_files("alpha Filesystem::/dev/vdb::/data::ext4::noatime::nodev", "");
    assert!(diagnostic_titles(&extra, "ignored-parameter").contains("four arguments"));
}

#[test]
fn parameter_values_are_preserved() {
    let address = |prefix, interface: Option<&str>, label: Option<&str>, broadcast: Option<&str>| AddressSpec {
        ip: "192.0.2.7".parse().unwrap(),
        prefix,
        interface: interface.map(Into::into),
        label: label.map(Into::into),
        broadcast: broadcast.map(|ip| ip.parse().unwrap()),
    };

    for (params, expected) in [
        ("iflabel=db", address(None, None, Some("db"), None)),
        ("nic=6in4 iflabel=a/b", address(None, Some("6in4"), Some("a/b"), None)),
        ("nic=eth0:a iflabel=b broadcast=+", address(None, Some("eth0"), Some("a"), None)),
        ("cidr_netmask=255.255.255.0 broadcast=-", address(Some(24), None, None, Some("192.0.2.0"))),
    ] {
        for parsed in parse_in_both_syntaxes("IPaddr2", &format!("ip=192.0.2.7 {params}")) {
            assert_eq!(first_resource(&parsed).address(), Some(&expected), "{params}");
        }
    }

    for parsed in parse_in_both_syntaxes("IPv6addr", "ipv6addr=2001:db8::7/48 cidr_netmask=64 nic=eth0") {
        assert_eq!(first_resource(&parsed).address().unwrap().prefix, Some(64));
    }

    let crm = "primitive it Filesystem params device=[2001:db8::1]:/a directory=\"/my data::1\" fstype=nfs run_fsck=no";
    let parsed = parse_files("", crm);
    let [device, directory, fstype, options] = ["[2001:db8::1]:/a", "/my data::1", "nfs", ""].map(String::from);
    assert_eq!(valid_config(&parsed).mounts[&directory], MountPolicy { run_fsck: false, ..MountPolicy::default() });
    assert_eq!(first_resource(&parsed).kind, ResourceKind::Filesystem { device, directory, fstype, options });
}

#[test]
fn a_misspelt_native_agent_has_a_fix_without_any_installed_agent() {
    let diagnostics = parse_files("alpha ocf:heartbeat:IPadr2::ip=192.0.2.50", "").diagnostics;
    let diagnostic = diagnostics.into_iter().find(|diagnostic| diagnostic.code == "unknown-script").unwrap();
    assert_eq!(diagnostic.fix.as_deref(), Some("ocf:heartbeat:IPaddr2"));
}

#[test]
fn a_fix_replaces_the_misspelt_type_and_nothing_else() {
    let text = "alpha ocf:heartbeat:Filesystem::fstype=ext44::device=/dev/vdb::directory=/data";
    let diagnostic =
        parse_files(text, "").diagnostics.into_iter().find(|diagnostic| diagnostic.code == "unknown-fstype").unwrap();
    assert_eq!((&text[diagnostic.span.unwrap()], diagnostic.fix.as_deref()), ("ext44", Some("ext4")));
}

/// Harm: two nodes mount one disk, or answer for one address.
#[test]
fn unsafe_clones_are_refused_in_every_shape() {
    let disk = |params: &str| format!("Filesystem params {DISK_PARAMS} {params}");
    for primitive in [
        disk("fstype=xfs"),
        disk("fstype=ext4 options=ro"),
        disk("fstype=ext4 run_fsck=force"),
        disk("fstype=btrfs force_clones=true"),
        disk("fstype=ext2 options=ro,rw"),
        disk("fstype=ext2 options=errors=remount-ro"),
        disk("fstype=none"),
        disk(""),
        "IPaddr params ip=192.0.2.7".into(),
        "IPaddr2 params ip=192.0.2.7 flush_routes=true".into(),
        "IPaddr2 params ip=192.0.2.7 unique_clone_address=true".into(),
        "IPv6addr params ipv6addr=2001:db8::7".into(),
    ] {
        for shape in ["clone c it", "clone c it meta clone-max=1", "group g web it\nclone c g", "ms c it"] {
            let parsed = parse_files("", &format!("primitive it {primitive}\nprimitive web apache\n{shape}"));
            assert_eq!(error_codes(&parsed), ["unsafe-clone"], "{primitive}; {shape}");
        }
    }
}

#[test]
fn clones_that_the_real_agents_allow_are_accepted() {
    let disk = |params: &str| format!("Filesystem params {DISK_PARAMS} {params}");
    for (primitive, warns) in [
        (disk("fstype=gfs2"), false),
        (disk("fstype=nfs4"), false),
        (disk("fstype=none options=bind"), false),
        (disk("fstype=ext2 options=noatime,ro"), true),
        (disk("fstype=xfs force_clones=true"), true),
        ("IPaddr2 params ip=192.0.2.7 unique_clone_address=true".into(), false),
        ("IPaddr2 params ip=192.0.2.7 clusterip_hash=sourceip".into(), true),
    ] {
        let cloned = |meta: &str| {
            parse_files("", &format!("primitive it {primitive}\nclone c it meta globally-unique=true {meta}"))
        };
        assert_eq!(
            (error_codes(&cloned("")), !diagnostic_titles(&cloned(""), "local-clone").is_empty()),
            (vec![], warns),
            "{primitive}"
        );
        assert_eq!(error_codes(&cloned("promotable=true")), ["unsafe-clone"], "{primitive}");
    }
}

#[test]
fn real_agent_cannot_duplicate_a_native_address() {
    let parsed = parse_files("alpha 192.0.2.7\nbeta ocf:heartbeat:IPaddr2::ip=192.0.2.7::flush_routes=true", "");
    assert_eq!(error_codes(&parsed), ["owned-twice"]);
}

/// Harm: during a rolling upgrade, the nodes disagree about files that nobody changed.
#[test]
fn the_digest_of_released_forms_does_not_change() {
    let haresources = "alpha ocf:heartbeat:IPaddr::ip=192.0.2.5::nic=eth0::arp_count=2 \
                       ocf:heartbeat:Filesystem::device=/dev/nodisk1::directory=/a::options=ro::force_unmount=false\n";
    let crm = "primitive a IPaddr2 params ip=192.0.2.6 cidr_netmask=24 iflabel=x broadcast=192.0.2.255 nodad=false\n\
               primitive b IPv6addr params ipv6addr=2001:db8::7/64\n\
               primitive c Filesystem params device=/dev/nodisk2 directory=/b fstype=xfs fast_stop=yes run_fsck=no\n\
               primitive d Filesystem params device=/dev/nodisk3 directory=/c fstype=xfs run_fsck=force\n\
               primitive e IPaddr2 params ip=192.0.2.8 netmask=24\n";
    assert_eq!(config_digests(valid_config(&parse_files(haresources, crm))).1, 8_386_027_582_878_150_823);
}

#[test]
fn the_manual_lists_every_parameter_as_the_code_handles_it() {
    let manual = include_str!("../../../../../docs/reference/native-agents.md");
    for agent in REPLACED_AGENTS {
        let mut section = format!("### {}\n\n", agent.name);
        for (title, handlings) in [
            ("Obeyed", &[Handling::Identity, Handling::Policy][..]),
            ("Real agent", &[Handling::RealAgent]),
            ("Real agent if on", &[Handling::Switch]),
            ("No effect", &[Handling::Ignored]),
        ] {
            let parameters = agent.parameters.iter().filter(|parameter| handlings.contains(&parameter.handling));
            let names: Vec<String> = parameters.map(|parameter| format!("`{}`", parameter.name)).collect();
            if !names.is_empty() {
                section += &format!("* {title}: {}.\n", names.join(", "));
            }
        }
        section.push('\n');
        assert!(manual.contains(&section), "docs/reference/native-agents.md should contain:\n{section}");
    }
}
