//! `reset_clients`, `assigned::`, `probe::` and `everybody`.

use crate::environment::FakeEnvironment;
use hearth_config::{Addressing, Level, ParseResult, Sources, config_digests, parse};
use std::time::Duration;

const TWO_ADDRESSES: &str = "alpha 192.0.2.9/24/eth0 192.0.2.8/24/eth0";

fn parse_files(ha_cf: &str, haresources: &str) -> ParseResult {
    let sources = Sources {
        directory: "etc".into(),
        ha_cf: Some(format!("node alpha beta\nbcast eth0\n{ha_cf}\n")),
        haresources: Some(format!("{haresources}\n")),
        authkeys: Some("auth 1\n1 sha256 of-our-own-making\n".into()),
        authkeys_mode: Some(0o600),
        ..Sources::default()
    };
    parse(&sources, &FakeEnvironment)
}

fn parse_addressing(ha_cf: &str, haresources: &str) -> Addressing {
    let parsed = parse_files(ha_cf, haresources);
    parsed.config.unwrap_or_else(|| panic!("{:#?}", parsed.diagnostics)).addressing
}

#[test]
fn a_reset_line_for_one_address_outranks_the_line_for_all() {
    let not_reset = |ha_cf| {
        parse_addressing(ha_cf, TWO_ADDRESSES).without_reset.iter().map(ToString::to_string).collect::<Vec<_>>()
    };
    assert!(not_reset("").is_empty());
    assert_eq!(not_reset("reset_clients no 192.0.2.8"), ["192.0.2.8/24/eth0"]);
    assert_eq!(not_reset("reset_clients yes 192.0.2.8/24/eth0\nreset_clients no"), ["192.0.2.9/24/eth0"]);
}

#[test]
fn a_provider_belongs_to_the_address_before_it() {
    let line = "alpha 192.0.2.9/24/eth0 systemd:nginx assigned::aws::eu-west-1 192.0.2.8/24/eth0 assigned::/bin/own";
    let providers = parse_addressing("monitor 5 assigned::/bin/own\nmonitor 30 assigned", line).providers;
    let actual: Vec<_> = providers
        .values()
        .map(|provider| {
            (provider.address.ip.to_string(), provider.program.as_str(), provider.args.len(), provider.interval)
        })
        .collect();
    let expected = [("192.0.2.8", "/bin/own", 0, 5), ("192.0.2.9", "assigned-aws", 1, 30)];
    assert_eq!(
        actual,
        expected.map(|(ip, program, args, seconds)| (ip.into(), program, args, Duration::from_secs(seconds)))
    );
    assert!(self::parse_files("", line).diagnostics.iter().any(|diagnostic| diagnostic.code == "no-program"));
}

#[test]
fn anycast_line_defines_no_group_and_its_checks_can_be_tuned() {
    let config =
        parse_files("fall 7", "everybody 192.0.2.54/32/lo needs::process:named").config.expect("a valid configuration");
    assert!(config.resources.groups.is_empty() && config.model.graph.checks().is_empty());
    assert_eq!(config.addressing.anycast[0].checks[0].schedule.fall, 7);
}

/// Harm: only one node notifies the provider, and the status does not show that the files differ.
#[test]
fn addressing_settings_change_the_digest() {
    let digest_with = |suffix: &str| {
        config_digests(&parse_files("", &format!("{TWO_ADDRESSES}{suffix}")).config.expect("a valid configuration")).1
    };
    for suffix in [" assigned::aws", " probe::61000", "\neverybody 192.0.2.54/32/lo"] {
        assert_ne!(digest_with(suffix), digest_with(""), "{suffix}");
    }
}

#[test]
fn invalid_addressing_settings_are_rejected() {
    let many: String = (1..=65).map(|port| format!(" probe::{port}")).collect();
    for (ha_cf, suffix, code) in [
        ("reset_clients maybe", "", "bad-value"),
        ("reset_clients no 192.0.2.7", "", "unknown-resource"),
        ("monitor off assigned", " assigned::aws", "bad-value"),
        ("", " assigned", "bad-assigned"),
        ("", " assigned::", "bad-assigned"),
        ("", " assigned:aws", "one-colon"),
        ("", " assigned::bin/own", "bad-assigned"),
        ("", " assigned::aws assigned::azure", "bad-assigned"),
        ("", " assigned::ocf:heartbeat:awsvip::192.0.2.8", "bad-assigned"),
        ("", "\nbeta assigned::aws 192.0.2.7/24/eth0", "bad-assigned"),
        ("", " probe::http", "bad-probe"),
        ("", " probe::0", "bad-probe"),
        ("", " probe::80\nbeta systemd:nginx probe::80", "bad-probe"),
        ("", &many, "too-many-addresses"),
        ("", "\neverybody", "bad-anycast"),
        ("", "\neverybody 192.0.2.54/32/eth0", "bad-anycast"),
        ("", "\neverybody 192.0.2.54/24/lo", "bad-anycast"),
        ("", "\neverybody 192.0.2.54/32/lo systemd:nginx", "bad-anycast"),
        ("", "\neverybody 192.0.2.54/32/lo prefers::true", "bad-anycast"),
        ("", "\neverybody 192.0.2.9/32/lo", "owned-twice"),
    ] {
        let parsed = parse_files(ha_cf, &format!("{TWO_ADDRESSES}{suffix}"));
        let codes: Vec<&str> = parsed
            .diagnostics
            .iter()
            .filter(|diagnostic| diagnostic.level == Level::Error)
            .map(|diagnostic| diagnostic.code)
            .collect();
        assert_eq!(codes, [code], "{ha_cf}{suffix}");
    }
}
