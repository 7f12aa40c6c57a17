//! Checks, hooks, providers and probe ports in crm syntax, and the translation of haresources.

use crate::environment::FakeEnvironment;
use hearth_config::{Config, Level, ParseResult, Sources, parse, to_crm};

fn parse_files(ha_cf: &str, haresources: &str, crm: Option<&str>) -> ParseResult {
    let sources = Sources {
        directory: "etc".into(),
        ha_cf: Some(format!("node alpha beta\nbcast eth0\nauto_failback off\n{ha_cf}\n")),
        haresources: Some(format!("{haresources}\n")),
        crm: crm.map(Into::into),
        authkeys: Some("auth 1\n1 sha256 of-our-own-making\n".into()),
        authkeys_mode: Some(0o600),
        ..Sources::default()
    };
    parse(&sources, &FakeEnvironment)
}

fn valid_config(parsed: ParseResult) -> Config {
    parsed.config.unwrap_or_else(|| panic!("{:#?}", parsed.diagnostics))
}

/// Harm: a replay differs from its recording, because the nodes publish a digest of these settings.
#[test]
fn a_recorded_configuration_keeps_the_digest_of_its_tests_and_scripts() {
    let line = "alpha 192.0.2.8/24/eth0 ready::true::hunter2 needs::script:proxy";
    let config = valid_config(parse_files("script proxy /bin/true hunter2", line, None));
    let recorded = serde_json::to_string(&config).unwrap();
    let stored_members = r#""readiness_test_counts":{"192.0.2.8/24/eth0":1},"scripts":[["proxy","/bin/true"]]}"#;
    assert!(recorded.ends_with(stored_members) && !recorded.contains("hunter2"), "{recorded}");

    let digest = hearth_config::local_settings_digest;
    assert_eq!(digest(&serde_json::from_str(&recorded).unwrap()), digest(&config));
}

#[test]
fn shared_files_need_plain_full_paths_in_both_syntaxes() {
    let old =
        valid_config(parse_files("", "alpha 192.0.2.8/24/eth0 files::/etc/nginx/::/etc/a.pem Files::/srv/b", None));
    let new = valid_config(parse_files("", "", Some(&to_crm(&old))));
    for config in [old, new] {
        assert_eq!(config.shared_paths(&config.resources.groups[0].id), ["/etc/nginx", "/etc/a.pem", "/srv/b"]);
    }
    for paths in ["", "/", "etc/nginx", "/etc/../root", "/etc/ssl/*.pem", "/etc/a::", "/etc", "/var/lib/hearth"] {
        let parsed = parse_files("", &format!("alpha 192.0.2.8/24/eth0 files::{paths}"), None);
        assert!(parsed.diagnostics.iter().any(|it| it.code == "bad-files"), "{paths}: {:?}", parsed.diagnostics);
    }
}

/// Harm: the converted group no longer follows its service, or no longer notifies the provider of a move.
#[test]
fn the_translation_of_a_line_keeps_its_checks_hooks_and_providers() {
    let line = "alpha name::shop 192.0.2.8/24/eth0 assigned::/bin/true::a=b check::http://[::1]:80/::ok probe::61000 \
                needs::process:haproxy needs::carrier:eth0 prefers::/bin/true::\"x\" notify::/bin/true::one";
    let old = valid_config(parse_files("rise 3 needs", line, None));
    let new = valid_config(parse_files("rise 3 needs", "", Some(&to_crm(&old))));

    assert_eq!(new.resources.groups[0].id.as_str(), "shop");
    assert!(old.model.graph.checks().values().eq(new.model.graph.checks().values()));
    assert!(old.hooks.values().eq(new.hooks.values()));
    assert!(old.addressing.probes.keys().eq(new.addressing.probes.keys()));
    assert!(old.addressing.providers.values().eq(new.addressing.providers.values()));
    let members = |config: &Config| {
        config.resources.resources().map(|(_, spec)| (spec.is_check(), spec.address().cloned())).collect::<Vec<_>>()
    };
    assert_eq!(members(&old), members(&new));
    assert_eq!(old.resources.groups[0].resources[1].args, new.resources.groups[0].resources[1].args);
}

#[test]
fn translation_mentions_an_anycast_line() {
    assert!(
        to_crm(&valid_config(parse_files("", "everybody 192.0.2.54/32/lo", None)))
            .contains("# 192.0.2.54: an `everybody` line")
    );
}

#[test]
fn an_extension_that_could_not_take_effect_is_refused() {
    for (crm, expected) in [
        ("primitive a Dummy meta hearth-needs=process:x\nclone c a", "not supported in a clone"),
        ("primitive a Dummy\nrsc_defaults hearth-needs=process:x", "not supported in `rsc_defaults`"),
        ("primitive a Dummy meta hearth-assigned=/bin/true", "no virtual IP"),
        ("primitive a Dummy meta hearth-notify=relative", "full path"),
        ("primitive a ocf:hearth:check params tset=true", "exactly one parameter"),
    ] {
        let diagnostics = parse_files("", "", Some(crm)).diagnostics;
        assert!(
            diagnostics
                .iter()
                .any(|diagnostic| diagnostic.level == Level::Error && diagnostic.title.contains(expected)),
            "{crm}: {diagnostics:#?}"
        );
    }
}

/// Harm: the operator expects one node of three to keep running without quorum, but it stops all resources.
#[test]
fn no_quorum_policy_ignore_is_a_warning_with_three_nodes() {
    let crm = Some("primitive a Dummy\nproperty no-quorum-policy=ignore");
    let warns = |ha_cf| {
        parse_files(ha_cf, "", crm)
            .diagnostics
            .iter()
            .any(|diagnostic| diagnostic.level == Level::Warning && diagnostic.code == "no-effect")
    };
    assert_eq!((warns(""), warns("node gamma")), (false, true));
}

/// Harm: ha.cf refuses the name that every command and the status use.
#[test]
fn ha_cf_accepts_the_alias_of_a_group() {
    let config = valid_config(parse_files("monitor 3 shop", "alpha name::shop 192.0.2.8/24/eth0 check::true", None));
    assert!(config.resources.resources().all(|(_, spec)| spec.monitor == Some(std::time::Duration::from_secs(3))));
}

#[test]
fn a_line_with_an_error_causes_no_false_error_in_ha_cf() {
    let diagnostics = parse_files("fall 3 needs", "alhpa 192.0.2.8/24/eth0 needs::process:haproxy", None).diagnostics;
    let errors: Vec<_> = diagnostics
        .iter()
        .filter(|diagnostic| diagnostic.level == Level::Error)
        .map(|diagnostic| diagnostic.code)
        .collect();
    assert_eq!(errors, ["unknown-node"]);
}

#[test]
fn an_alias_with_one_colon_is_corrected() {
    let diagnostics = parse_files("", "alpha name:shop 192.0.2.8/24/eth0", None).diagnostics;
    assert!(
        diagnostics.iter().any(|diagnostic| diagnostic.help.as_deref() == Some("write: name::shop")),
        "{diagnostics:#?}"
    );
}

#[test]
fn priorities_and_weights_are_read_for_each_node_and_change_the_digest() {
    let line =
        |words: &str| format!("alpha,beta 192.0.2.8/24/eth0 priority::alpha=101::beta=100 prefers::true {words}");
    let config = |words: &str| valid_config(parse_files("", &line(words), None));
    let one_sided = config("weight::beta=-7 nopreempt::ALPHA");
    let nodes = one_sided.model.graph.priorities().values().next().unwrap().values();
    let found: Vec<_> = nodes.map(|node| (node.effective(|_| false), node.preempts)).collect();
    assert_eq!(found, [(101, false), (93, true)]);

    let digest = |words: &str| hearth_config::config_digests(&config(words)).1;
    assert_ne!(digest("weight::2"), digest("weight::3"));
    assert_ne!(digest("weight::2"), digest("weight::2 nopreempt::beta"));
}

/// Harm: a mistyped priority is ignored, and the address stays on a node whose service is dead.
#[test]
fn priorities_that_cannot_take_effect_are_rejected() {
    for words in [
        "priority::alpha=0",
        "priority::alpha=256",
        "priority::gamma=100",
        "priority::alpha=1::beta=2",
        "priority::alpha=2::alpha=1",
        "priority::alpha=2 priority::beta=1",
        "priority::alpha=2 prefers::true",
        "priority::alpha=2 needs::true weight::2",
        "priority::alpha=2 prefers::true weight::254",
        "priority::alpha=2 nopreempt::beta",
        "prefers::true weight::2",
    ] {
        let parsed = parse_files("", &format!("alpha,beta 192.0.2.8/24/eth0 {words}"), None);
        assert!(parsed.diagnostics.iter().any(|found| found.code == "bad-priority"), "{words}");
    }
}

#[test]
fn an_interface_gets_its_local_name_everywhere_but_in_the_shared_resources() {
    let line = "alpha 192.0.2.8/24/lan IProute::default::dev::lan check::carrier:lan";
    let parse_on = |node: &str| parse_files(&format!("ucast lan 192.0.2.2\ninterface lan {node}=eth0"), line, None);
    let parsed = parse_on("alpha");
    assert!(parsed.diagnostics.iter().all(|found| found.code != "unknown-interface"), "{:#?}", parsed.diagnostics);
    let (config, other) = (valid_config(parsed), valid_config(parse_on("beta")));
    assert_eq!(config.resources, other.resources);
    assert_eq!(hearth_config::config_digests(&config), hearth_config::config_digests(&other));
    assert!(!format!("{:?}", config.cluster.heartbeat_paths).contains("lan"));
    assert_eq!(hearth_config::reload_refusals(&other, &config).len(), 1);

    let (names, mut specs) = (&config.addressing.interface_names, config.resources.groups[0].resources.clone());
    specs.iter_mut().for_each(|spec| names.localize(spec));
    assert_eq!(specs[0].address().unwrap().interface.as_deref(), Some("eth0"));
    assert_eq!((specs[1].args[2].as_str(), specs[2].args[0].as_str()), ("eth0", "carrier:eth0"));
    assert_eq!(names.local_check("needs::carrier:lan"), "needs::carrier:eth0");

    for wrong in ["interface lan", "interface lan eth0", "interface lan alpha=", "interface lan beta=a beta=b"] {
        assert!(parse_files(wrong, "", None).config.is_none(), "{wrong}");
    }
}

/// Harm: both nodes of a split pair accept writes, or two drivers control one database (R-SYNC-4).
#[test]
fn a_replicated_database_needs_a_majority_or_fence_devices() {
    let errors = |ha_cf: &str, resources: &str, crm| {
        let parsed = parse_files(ha_cf, &format!("alpha {resources} 192.0.2.8/24/eth0"), crm);
        Vec::from_iter(parsed.diagnostics.iter().filter(|it| it.level == Level::Error).map(|it| it.code))
    };
    let (database, witness) = ("replicated::postgresql::/db", "witness gamma");
    for (ha_cf, expected) in [
        (witness, None),
        ("node gamma", None),
        ("stonith_host * fence_bmc pcmk_host_list=alpha,beta", None),
        ("", Some("replicated-without-majority")),
        ("unfenced_takeover yes", Some("replicated-without-majority")),
        ("witness gamma\nwire_version 8", Some("replicated-wire-version")),
    ] {
        assert_eq!(errors(ha_cf, database, None), Vec::from_iter(expected), "{ha_cf}");
    }

    for word in
        ["replicated", "replicated::mysql::/db", "replicated::postgresql::db", "replicated::postgresql::/a::/b::/c"]
    {
        assert_eq!(errors(witness, word, None), ["bad-replicated"], "{word}");
    }
    assert_eq!(errors(witness, &format!("{database} {database}/::/opt/bin"), None), ["owned-twice"]);
    assert_eq!(errors(witness, &format!("192.0.2.9/24/eth0 {database}"), None), ["replicated-after-address"]);
    let primitive = "primitive db heartbeat:replicated params 1=postgresql 2=/db\n";
    assert_eq!(errors(witness, "", Some(primitive)), ["bad-replicated"]);
}
