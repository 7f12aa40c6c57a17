//! Checks that no definition in resources.crm is dropped silently, and that its digest matches that of other versions.

use crate::environment::FakeEnvironment;
use hearth_config::{
    Config, Diagnostic, FileKind, Level, ParseResult, Sources, config_digests, crm_digest, mask_secrets, parse,
    without_devices,
};

const WEB_PRIMITIVE: &str = "primitive web apache";
const DEVICE_PRIMITIVE: &str = "primitive pdu stonith:fence_pdu params password=s3cr3t pcmk_host_list=\"alpha beta\"";

fn parse_crm(crm: &str) -> ParseResult {
    let sources = Sources {
        ha_cf: Some("node alpha beta\nbcast eth0\n".into()),
        haresources: Some(String::new()),
        authkeys: Some("auth 1\n1 sha256 of-our-own-making\n".into()),
        authkeys_mode: Some(0o600),
        crm: Some(crm.into()),
        ..Sources::default()
    };
    parse(&sources, &FakeEnvironment)
}

fn valid_config(crm: &str) -> Config {
    let parsed = parse_crm(crm);
    parsed.config.unwrap_or_else(|| panic!("{crm}: {:#?}", parsed.diagnostics))
}

/// Harm: the pair runs unfenced, and the password of the device is sent to the peer as part of a resource.
#[test]
fn a_device_and_a_resource_are_both_read_however_they_are_pasted() {
    let clean = valid_config(&format!("{WEB_PRIMITIVE}\n{DEVICE_PRIMITIVE}\n"));
    for text in [
        format!("{WEB_PRIMITIVE} \\\n#  op monitor interval=5\n{DEVICE_PRIMITIVE}\n"),
        format!(
            "{DEVICE_PRIMITIVE} \\\n  op monitor interval=60 \\\n  # meta target-role=Started\n  {WEB_PRIMITIVE}\n"
        ),
        format!("{WEB_PRIMITIVE}\ncrm(live)configure# {DEVICE_PRIMITIVE}\n"),
        format!("crm configure {WEB_PRIMITIVE}\ncrm configure {DEVICE_PRIMITIVE}\ncommit\n"),
        format!("{WEB_PRIMITIVE}\n{}  # rack 4\n", DEVICE_PRIMITIVE.replace(" params", " \\\n\n  params")),
        format!("{WEB_PRIMITIVE}\n{}\n", DEVICE_PRIMITIVE.replace("stonith", "STONITH")),
    ] {
        let pasted = valid_config(&text);
        assert!(pasted.cluster.fencing == clean.cluster.fencing, "{text}");
        assert_eq!(pasted.resources, clean.resources, "{text}");
        assert!(
            !without_devices(&text).contains("s3cr3t") && !mask_secrets(FileKind::Crm, &text).contains("s3cr3t"),
            "{text}"
        );
    }
}

#[test]
fn unused_definition_allows_startup_but_blocks_changes() {
    for (text, cause) in [
        (format!("{WEB_PRIMITIVE}\n{DEVICE_PRIMITIVE}\ngroup all pdu web"), "`all` is not started"),
        (
            format!("{WEB_PRIMITIVE}\nrsc_template t stonith:fence_pdu\nprimitive pdu @t params pcmk_host_list=beta"),
            "template",
        ),
        (format!("{DEVICE_PRIMITIVE}\nprimitive pdu apache"), "both a resource and a fence device"),
        (format!("{DEVICE_PRIMITIVE}\nclone pdus pdu meta target-role=Stopped"), "`target-role=` is not supported"),
        (format!("{DEVICE_PRIMITIVE} op monitor interval=60 \\\n  location l pdu -inf: beta"), "has no value"),
        (format!("{DEVICE_PRIMITIVE} username=“admin”"), "typographic quote"),
        (format!("{WEB_PRIMITIVE} meta critical=false"), "`critical=false` is not supported"),
    ] {
        let parsed = parse_crm(&text);
        let is_reported = |diagnostic: &Diagnostic| diagnostic.blocks_changes() && diagnostic.title.contains(cause);
        assert!(
            parsed.config.is_some() && parsed.diagnostics.iter().any(is_reported),
            "{text}: {:#?}",
            parsed.diagnostics
        );
    }
}

/// Harm: an operator sets maintenance-mode for the groups of haresources, and they are restarted during the
/// maintenance.
#[test]
fn resource_options_are_reported_in_a_file_without_resources() {
    let levels = |text: &str| parse_crm(text).diagnostics.iter().map(|diagnostic| diagnostic.level).collect::<Vec<_>>();
    assert_eq!(levels("property maintenance-mode=true"), [Level::Error]);
    assert_eq!(levels("node beta attributes standby=on"), [Level::Error]);
    assert_eq!(levels("rsc_defaults resource-stickiness=100"), [Level::Warning]);
    assert_eq!(levels("property no-quorum-policy=ignore"), [Level::Note]);
}

#[test]
fn a_comment_that_a_diagnostic_quotes_is_masked() {
    for text in [
        format!("# crm configure {DEVICE_PRIMITIVE}"),
        "primitive p stonith:fence_pdu ip=192.0.2.8 # was s3cr3t".into(),
    ] {
        assert!(
            !parse_crm(&text).diagnostics.is_empty() && !mask_secrets(FileKind::Crm, &text).contains("s3cr3t"),
            "{text}"
        );
    }
}

/// Harm: in a rolling upgrade, the old and the new daemon disagree about the same file.
#[test]
fn digests_are_those_of_the_released_versions() {
    for (text, released) in [
        ("primitive web apache \\\n  params port=\"8 0\"\n# why\n", 0xc4ee_c57a_59a0_ab8d),
        ("primitive web apache  # the \"shop\"\ncrm configure primitive db redis\ncommit\n", 0x5811_0b81_87ee_a1b3),
        (
            "primitive web apache \\  # the shop\n  params port=80 \\\n\n  op monitor interval=5\n",
            0xb0e4_be1c_0656_213b,
        ),
    ] {
        assert_eq!(crm_digest(text), released, "{text}");
        assert_eq!(crm_digest(&format!("{DEVICE_PRIMITIVE}\n{text}")), released, "{text}");
    }

    let with_timeout = valid_config(&format!("{WEB_PRIMITIVE}\nproperty default-action-timeout=240s"));
    assert_eq!(with_timeout.resources, valid_config(WEB_PRIMITIVE).resources);
    assert_eq!(config_digests(&with_timeout).0, config_digests(&valid_config(WEB_PRIMITIVE)).0);
}

/// Harm: the pager stays silent after a migration from Pacemaker.
#[test]
fn crm_alert_takes_effect_or_is_rejected() {
    let alerts = valid_config(&format!("{WEB_PRIMITIVE}\nalert pager /opt/page to night to {{ \"day shift\" }}\n"))
        .cluster
        .alerts;
    let [script] = &alerts.scripts[..] else { panic!("{} scripts", alerts.scripts.len()) };
    assert_eq!((&*script.program, script.recipients.join("|")), ("/opt/page", "night|day shift".into()));

    for invalid in
        ["page", "/opt/page night", "/opt/page to", "/opt/page select nodes", "/opt/page to { a meta timeout=5 }"]
    {
        let parsed = parse_crm(&format!("{WEB_PRIMITIVE}\nalert pager {invalid}\n"));
        assert!(
            parsed.config.is_none() && parsed.diagnostics.iter().any(|diagnostic| diagnostic.code == "bad-alert"),
            "{invalid}"
        );
    }
}

/// Harm: a failed deep check that was meant to be ignored restarts the database, or a real failure is ignored.
#[test]
fn monitors_that_differ_in_on_fail_are_reported() {
    let is_reported = |options: &str| {
        let parsed = parse_crm(&format!("{WEB_PRIMITIVE} op monitor interval=5 op monitor interval=60 {options}"));
        parsed
            .diagnostics
            .iter()
            .any(|diagnostic| diagnostic.level == Level::Warning && diagnostic.title.contains("differ in on-fail"))
    };
    assert!(
        is_reported("on-fail=ignore") && !is_reported("on-fail=restart") && !is_reported("on-fail=block role=Promoted")
    );
}
