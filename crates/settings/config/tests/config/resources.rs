//! Checks that the resources of resources.crm become groups of the cluster state, with the right agent parameters.

use crate::environment::FakeEnvironment;
use hearth_config::{Config, Level, ParseResult, Sources, config_digests, parse};
use hearth_types::{GroupSpec, NodeName, ResourceKind};
use std::time::Duration;

fn parse_files(crm: &str, haresources: Option<&str>) -> ParseResult {
    let sources = Sources {
        directory: "etc".into(),
        ha_cf: Some("node alpha beta\nbcast eth0\n".into()),
        haresources: haresources.map(str::to_owned),
        authkeys: Some("auth 1\n1 sha256 of-our-own-making\n".into()),
        authkeys_mode: Some(0o600),
        crm: Some(crm.into()),
        ..Sources::default()
    };
    parse(&sources, &FakeEnvironment)
}

fn valid_config(crm: &str) -> Config {
    let parsed = parse_files(crm, None);
    parsed.config.unwrap_or_else(|| panic!("{:#?}", parsed.diagnostics))
}

fn diagnostic_codes(parsed: &ParseResult, level: Level) -> Vec<&str> {
    parsed.diagnostics.iter().filter(|diagnostic| diagnostic.level == level).map(|diagnostic| diagnostic.code).collect()
}

fn find_group<'a>(config: &'a Config, id: &str) -> &'a GroupSpec {
    let found = config.resources.groups.iter().find(|group| group.id.as_str() == id);
    found.unwrap_or_else(|| panic!("no {id} in {:#?}", config.resources.groups))
}

#[test]
fn group_has_native_addresses_and_per_resource_timeouts() {
    let config = valid_config(
        "primitive vip IPaddr2 params ip=192.0.2.9 cidr_netmask=24 op monitor interval=7s\n\
         primitive web apache params configfile=\"/etc/a b.conf\" op start timeout=90s\n\
         group site vip web\nlocation l site 100: beta\nproperty no-quorum-policy=ignore\n",
    );

    let site = find_group(&config, "site");
    let (vip, web) = (&site.resources[0], &site.resources[1]);
    assert!(matches!(&vip.kind, ResourceKind::Address(spec) if spec.ip.to_string() == "192.0.2.9"), "{vip:?}");
    assert_eq!((vip.id.as_str(), vip.monitor), ("vip", Some(Duration::from_secs(7))));
    assert_eq!((web.agent.as_str(), web.timeouts.start), ("ocf:heartbeat:apache", Duration::from_secs(90)));
    assert_eq!(web.args, ["configfile=/etc/a b.conf"]);
    assert_eq!(config.model.rules.model().constraints.len(), 1);
}

#[test]
fn promotable_clone_has_an_instance_per_node_and_one_promoted_role() {
    let config = valid_config(
        "primitive cache redis op monitor interval=10 op monitor interval=5 role=Master op promote timeout=33\n\
         ms caches cache meta notify=true\n",
    );

    let names: Vec<&str> = config.resources.groups.iter().map(|group| group.id.as_str()).collect();
    assert_eq!(names, ["caches@alpha", "caches@beta", "caches:promoted"]);

    let instance = find_group(&config, "caches@beta");
    assert_eq!(instance.preferred_nodes, [NodeName::new("beta"), NodeName::new("nobody")]);
    assert!(
        instance.resources[0].exclusive_objects.is_empty()
            && instance.resources[0].is_cloned()
            && !instance.resources[0].is_promoted_role()
    );
    assert!(instance.resources[0].args.contains(&"CRM_meta_notify=true".to_owned()));

    let promoted = &find_group(&config, "caches:promoted").resources[0];
    // R-TAKE-3: only the promoted role is exclusive.
    assert!(promoted.is_promoted_role() && !promoted.exclusive_objects.is_empty());
    assert_eq!((promoted.timeouts.start, promoted.monitor), (Duration::from_secs(33), Some(Duration::from_secs(5))));
}

/// Harm: two nodes with different constraints believe that their files are equal.
#[test]
fn digest_covers_constraints_but_not_fence_devices() {
    let base = "primitive web apache\nprimitive vip IPaddr2 params ip=192.0.2.9 nic=eth0\n";
    let digest_with = |extra: &str| config_digests(&valid_config(&format!("{base}{extra}"))).1;
    assert_ne!(digest_with("colocation c inf: vip web\n"), digest_with("colocation c -inf: vip web\n"));
    let device = |password| format!("primitive p stonith:fence_pdu params passwd={password} pcmk_host_list=beta\n");
    assert_eq!(digest_with(&device("geheim-1")), digest_with(&device("geheim-2")));
}

#[test]
fn invalid_resources_are_rejected_and_the_rest_is_still_checked() {
    let crm = "primitive web apache\nprimitive vip IPaddr2 params ip=192.0.2.900\ngroup g web vipp\n\
               location l web 5: gamma\nclone c cl meta globally-unique=true clone-node-max=2 notify=true\n\
               primitive cl apache params configfile=/x\n";
    let parsed = parse_files(crm, Some("alpha 192.0.2.9/24/eth0\n"));
    assert_eq!(
        diagnostic_codes(&parsed, Level::Error),
        ["bad-address", "no-resource", "not-yet"],
        "{:#?}",
        parsed.diagnostics
    );
    assert_eq!(diagnostic_codes(&parsed, Level::Warning), ["no-node"]);
}

#[test]
fn resource_of_haresources_cannot_be_defined_again() {
    let crm = "primitive vip IPaddr2 params ip=192.0.2.9 nic=eth0\n";
    let parsed = parse_files(crm, Some("alpha 192.0.2.9/24/eth0\n"));
    assert_eq!(diagnostic_codes(&parsed, Level::Error), ["owned-twice"], "{:#?}", parsed.diagnostics);
}

/// Harm: a carelessly pasted file crashes the daemon.
#[test]
fn fragments_of_a_file_never_cause_a_panic() {
    let text = "node 1: alpha attributes standby=off\nprimitive vip IPaddr2 params ip=192.0.2.9 nic=eth7\n\
                primitive fs Filesystem params device=/dev/sdb1 directory=/srv fstype=ext\u{e4}\nprimitive web apache\n\
                ms m web meta promoted-max=9\ncolocation c inf: vip m:Master\norder o inf: m:promote vip:start\n\
                primitive p stonith:fence_x params pcmk_host_list=beta\nlocation l p -inf: beta\nfencing_topology beta: p\n";
    for (end, _) in text.char_indices() {
        for start in [0, end / 2, end / 3] {
            if let Some(fragment) = text.get(start..end) {
                for diagnostic in parse_files(fragment, None).diagnostics {
                    let span = diagnostic.span.filter(|_| diagnostic.file == hearth_config::FileKind::Crm);
                    assert!(span.is_none_or(|span| fragment.get(span).is_some()), "{}", diagnostic.title);
                }
            }
        }
    }
}

/// Harm: the cluster state does not fit into a message, the cluster never forms, and both nodes use a whole CPU.
#[test]
fn resources_that_exceed_the_cluster_state_are_rejected() {
    let file = |count: usize| (0..count).map(|at| format!("primitive r{at} apache\n")).collect::<String>();
    assert_eq!(valid_config(&file(1500)).resources.groups.len(), 1500);
    assert!(diagnostic_codes(&parse_files(&file(1500), None), Level::Warning).contains(&"local-constraints"));
    assert!(valid_config(&file(1500)).source.is_empty() && !valid_config(&file(1000)).source.is_empty());
    assert_eq!(diagnostic_codes(&parse_files(&file(1700), None), Level::Error), ["too-many-resources"]);
}

/// Harm: a pair of this size runs, and its daemons refuse to start after an upgrade.
#[test]
fn a_pair_can_have_1275_addresses() {
    let address = |at: usize| format!("10.77.{}.{}/16/eth0", 1 + at / 250, 1 + at % 250);
    let haresources: String = (0..1275).map(|at| format!("alpha {}\n", address(at))).collect();
    let parsed = parse_files("", Some(&haresources));
    assert!(diagnostic_codes(&parsed, Level::Error).is_empty(), "{:?}", parsed.diagnostics.first());
}

/// Harm: long parameters or a long resources.crm make the cluster state larger than a message.
#[test]
fn parameters_clone_instances_and_source_text_count_towards_the_limit() {
    let is_refused = |text: &str| diagnostic_codes(&parse_files(text, None), Level::Error) == ["too-many-resources"];
    let primitive =
        |character: &str, count: usize| format!("primitive web apache params options='{}'\n", character.repeat(count));
    assert!(!is_refused(&primitive("x", 600_000)));
    assert!(is_refused(&format!("{}clone webs web\n", primitive("x", 600_000))), "one instance for each node");
    assert!(is_refused(&primitive("\"", 600_000)), "a quote takes two bytes");
    let many: String = (0..1400).map(|at| format!("primitive r{at} apache\n")).collect();
    assert!(!is_refused(&many));
    assert!(is_refused(&format!("{many}# {}\n", "x".repeat(200_000))));
}

/// Harm: a timeout that equals the default is not obeyed, or the timeout of one resource applies to another.
#[test]
fn configured_timeouts_are_known_by_resource_and_action() {
    let parse_with = |lines: &str| {
        let sources = Sources {
            ha_cf: Some(format!("node alpha beta\nbcast eth0\n{lines}\n")),
            haresources: Some("alpha systemd:db systemd:web\n".into()),
            authkeys: Some("auth 1\n1 sha256 of-our-own-making\n".into()),
            authkeys_mode: Some(0o600),
            crm: Some("primitive mail systemd:mail op stop timeout=60s\n".into()),
            ..Sources::default()
        };
        parse(&sources, &FakeEnvironment)
    };
    let configured = |config: &Config| -> Vec<String> {
        config.configured_timeouts.iter().map(|(id, action)| format!("{action} {id}")).collect()
    };

    let config = parse_with("timeout start 15m systemd:db\ntimeout stop 60 systemd:db").config.expect("valid files");
    assert_eq!(configured(&config), ["stop mail", "start systemd:db", "stop systemd:db"]);
    let starts: Vec<u64> =
        config.resources.groups[0].resources.iter().map(|spec| spec.timeouts.start.as_secs()).collect();
    assert_eq!(starts, [900, 60]);
    let config = parse_with("timeout stop 60").config.expect("valid files");
    assert_eq!(configured(&config), ["stop mail", "stop systemd:db", "stop systemd:web"]);

    for (line, code) in
        [("timeout start 5m nothing", "unknown-resource"), ("timeout stop soon systemd:db", "bad-value")]
    {
        assert_eq!(diagnostic_codes(&parse_with(line), Level::Error), [code]);
    }
}
