//! `reset_clients`, `assigned::`, `probe::` and `everybody`.

use crate::machine::Machine;
use hearth_config::{Addressing, Level, Parsed, Sources, digest, parse};
use std::time::Duration;

const TWO: &str = "alpha 192.0.2.9/24/eth0 192.0.2.8/24/eth0";

fn read(ha_cf: &str, haresources: &str) -> Parsed {
    let sources = Sources {
        directory: "etc".into(),
        ha_cf: Some(format!("node alpha beta\nbcast eth0\n{ha_cf}\n")),
        haresources: Some(format!("{haresources}\n")),
        authkeys: Some("auth 1\n1 sha256 of-our-own\n".into()),
        authkeys_mode: Some(0o600),
        ..Sources::default()
    };
    parse(&sources, &Machine)
}

fn addressing(ha_cf: &str, haresources: &str) -> Addressing {
    let parsed = read(ha_cf, haresources);
    parsed.config.unwrap_or_else(|| panic!("{:#?}", parsed.complaints)).addressing
}

#[test]
fn a_reset_line_for_one_address_outranks_the_line_for_all() {
    let spared = |ha_cf| addressing(ha_cf, TWO).without_reset.iter().map(ToString::to_string).collect::<Vec<_>>();
    assert!(spared("").is_empty());
    assert_eq!(spared("reset_clients no 192.0.2.8"), ["192.0.2.8/24/eth0"]);
    assert_eq!(spared("reset_clients yes 192.0.2.8/24/eth0\nreset_clients no"), ["192.0.2.9/24/eth0"]);
}

#[test]
fn a_provider_belongs_to_the_address_before_it() {
    let line = "alpha 192.0.2.9/24/eth0 systemd:nginx assigned::aws::eu-west-1 192.0.2.8/24/eth0 assigned::/bin/own";
    let providers = addressing("monitor 5 assigned::/bin/own\nmonitor 30 assigned", line).providers;
    let read: Vec<_> = providers
        .values()
        .map(|it| (it.address.ip.to_string(), it.program.as_str(), it.args.len(), it.interval))
        .collect();
    let expected = [("192.0.2.8", "/bin/own", 0, 5), ("192.0.2.9", "assigned-aws", 1, 30)];
    assert_eq!(read, expected.map(|(ip, program, args, every)| (ip.into(), program, args, Duration::from_secs(every))));
    assert!(self::read("", line).complaints.iter().any(|it| it.code == "no-program"));
}

#[test]
fn an_anycast_line_is_no_group_and_its_checks_are_tuned() {
    let config = read("fall 7", "everybody 192.0.2.54/32/lo needs::process:named").config.expect("a value");
    assert!(config.resources.groups.is_empty() && config.model.graph.checks().is_empty());
    assert_eq!(config.addressing.anycast[0].checks[0].schedule.fall, 7);
}

/// Harm: only one node tells the provider, and status does not say that the files differ.
#[test]
fn nodes_notice_when_they_differ_in_these_words() {
    let of = |rest: &str| digest(&read("", &format!("{TWO}{rest}")).config.expect("a value")).1;
    for rest in [" assigned::aws", " probe::61000", "\neverybody 192.0.2.54/32/lo"] {
        assert_ne!(of(rest), of(""), "{rest}");
    }
}

#[test]
fn what_cannot_be_obeyed_is_refused() {
    let many: String = (1..=65).map(|port| format!(" probe::{port}")).collect();
    for (ha_cf, rest, code) in [
        ("reset_clients maybe", "", "bad-value"),
        ("reset_clients no 192.0.2.7", "", "unknown-resource"),
        ("monitor off assigned", " assigned::aws", "bad-value"),
        ("wire_version 5", " assigned::aws", "old-wire-version"),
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
        let parsed = read(ha_cf, &format!("{TWO}{rest}"));
        let codes: Vec<&str> =
            parsed.complaints.iter().filter(|it| it.level == Level::Error).map(|it| it.code).collect();
        assert_eq!(codes, [code], "{ha_cf}{rest}");
    }
}
