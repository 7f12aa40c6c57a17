//! Checks, hooks, providers and probe ports in crm syntax, and the translation of haresources.

use crate::environment::FakeEnvironment;
use hearth_config::{Config, Level, ParseResult, Sources, parse, to_crm};

fn parse_files(ha_cf: &str, haresources: &str, crm: Option<&str>) -> ParseResult {
    let sources = Sources {
        directory: "etc".into(),
        ha_cf: Some(format!("node alpha beta\nbcast eth0\nauto_failback off\n{ha_cf}\n")),
        haresources: Some(format!("{haresources}\n")),
        crm: crm.map(Into::into),
        authkeys: Some("auth 1\n1 sha256 of-our-own\n".into()),
        authkeys_mode: Some(0o600),
        ..Sources::default()
    };
    parse(&sources, &FakeEnvironment)
}

fn valid_config(parsed: ParseResult) -> Config {
    parsed.config.unwrap_or_else(|| panic!("{:#?}", parsed.diagnostics))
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
