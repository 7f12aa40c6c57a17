//! Tests the failure settings from ha.cf and resources.crm.

use crate::environment::FakeEnvironment;
use hearth_config::{Level, ParseResult, Sources, parse};
use hearth_types::{FailureOptions, OnFail, OpAction};
use std::time::Duration;

fn parse_files(ha_cf: &str, crm: Option<&str>) -> ParseResult {
    let haresources = "alpha 192.0.2.9/24/eth0 systemd:nginx ocf:heartbeat:redis::config=/a check::192.0.2.9:80\n";
    let sources = Sources {
        directory: "etc".into(),
        ha_cf: Some(format!("node alpha beta\nbcast eth0\n{ha_cf}")),
        haresources: Some(haresources.into()),
        authkeys: Some("auth 1\n1 sha256 of-our-own-making\n".into()),
        authkeys_mode: Some(0o600),
        crm: crm.map(str::to_owned),
        ..Sources::default()
    };
    parse(&sources, &FakeEnvironment)
}

fn options_of(parsed: &ParseResult, id: &str) -> FailureOptions {
    parsed
        .config
        .as_ref()
        .unwrap_or_else(|| panic!("{:#?}", parsed.diagnostics))
        .model
        .failure_policy
        .options_for(&id.into())
}

#[test]
fn resource_settings_override_the_defaults() {
    let parsed = parse_files(
        "on_fail Stop systemd:nginx\non_fail ignore\nmigration_threshold 1\nmigration_threshold off ocf:heartbeat:redis\n\
         failure_timeout 10 m systemd:nginx\nfailure_timeout 60m\nfailure_timeout off check\n",
        None,
    );
    let minutes = |count: u64| Some(Duration::from_secs(60 * count));
    assert_eq!(
        options_of(&parsed, "systemd:nginx"),
        FailureOptions {
            on_fail: Some(OnFail::Stop),
            threshold: Some(1),
            timeout: minutes(10),
            ..FailureOptions::default()
        }
    );
    let redis = options_of(&parsed, "ocf:heartbeat:redis::config=/a");
    assert_eq!(
        redis,
        FailureOptions { on_fail: Some(OnFail::Ignore), threshold: Some(0), ..FailureOptions::default() }
    );
    assert_eq!(options_of(&parsed, "check::192.0.2.9:80").timeout, Some(Duration::ZERO));
    assert_eq!(parsed.config.expect("a valid configuration").cluster.timing.failure_timeout, minutes(60));
}

#[test]
fn invalid_setting_is_rejected_with_its_span() {
    for (line, code) in [
        ("on_fail restarts", "bad-value"),
        ("on_fail stop systemd:nginxb", "unknown-resource"),
        ("migration_threshold many", "bad-value"),
        ("migration_threshold -1 systemd:nginx", "bad-value"),
        ("failure_timeout soon systemd:nginx", "bad-value"),
        ("on_fail stop\non_fail block", "duplicate-directive"),
        ("on_fail stop systemd:nginx\non_fail block systemd:nginx", "duplicate-directive"),
    ] {
        let parsed = parse_files(&format!("{line}\n"), None);
        let errors: Vec<_> = parsed.diagnostics.iter().filter(|diagnostic| diagnostic.level == Level::Error).collect();
        assert!(errors.len() == 1 && errors[0].code == code && errors[0].span.is_some(), "{line}: {errors:#?}");
    }
}

/// Harm: a node that cannot be fenced keeps the resource that failed there.
#[test]
fn on_fail_fence_becomes_standby_without_a_fence_device() {
    let parsed = parse_files("on_fail fence systemd:nginx\n", None);
    assert_eq!(options_of(&parsed, "systemd:nginx").on_fail, Some(OnFail::Standby));
    assert!(
        parsed
            .diagnostics
            .iter()
            .any(|diagnostic| diagnostic.code == "no-device" && diagnostic.level == Level::Warning)
    );
}

#[test]
fn crm_syntax_sets_failure_options() {
    let crm = "primitive web apache op monitor interval=10 on-fail=block meta failure-timeout=60s\n\
               primitive cache redis op monitor interval=10 op monitor interval=5 role=Master on-fail=standby\n\
               ms caches cache\nop_defaults on-fail=ignore\n";
    let parsed = parse_files("on_fail stop\n", Some(crm));
    let on_fail = |id| options_of(&parsed, id).on_fail;
    assert_eq!(
        (on_fail("web"), options_of(&parsed, "web").timeout),
        (Some(OnFail::Block), Some(Duration::from_secs(60)))
    );
    assert_eq!(on_fail("cache@alpha"), Some(OnFail::Ignore));
    assert_eq!(on_fail("cache:promoted"), Some(OnFail::Standby));
    assert_eq!(on_fail("systemd:nginx"), Some(OnFail::Stop));
}

/// Harm: a slow fence device is killed repeatedly, a default overrides a configured timeout, or a command outlives its turn.
#[test]
fn fence_device_gets_the_configured_timeout_or_a_sufficient_default() {
    // Returns, in seconds: the timeout of a command, the turn with its retry window, and the total that `hearth check` reports.
    let times = |options: &str, crm: Option<&str>, advised: Option<u64>| {
        let parsed = parse_files(&format!("stonith_host * fence_bmc pcmk_host_list=alpha,beta {options}\n"), crm);
        let mut cluster = parsed.config.unwrap_or_else(|| panic!("{:#?}", parsed.diagnostics)).cluster;
        let advised = advised.map(|seconds| [("off".to_owned(), Duration::from_secs(seconds))].into());
        cluster.fencing.recommended_timeouts.extend(advised.map(|timeouts| ("fence_bmc".to_owned(), timeouts)));
        let fencing = &cluster.fencing;
        let limit = fencing.timeout_for(&fencing.devices[0], hearth_types::FenceTask::Reboot);
        let turn = fencing.worst_case_time(&"alpha".into(), &"beta".into(), Duration::ZERO) + fencing.retry_window;
        [limit, turn, hearth_config::fencing_delay(&cluster).0].map(|time| time.as_secs())
    };

    assert_eq!(times("", None, None), [60, 80, 120]);
    assert_eq!(times("", None, Some(45)), [60, 80, 120]);
    assert_eq!(times("", None, Some(160)), [160, 180, 320]);
    assert_eq!(times("pcmk_reboot_timeout=9", None, Some(160)), [9, 29, 18]);
    assert_eq!(times("\ntimeout fence 20", None, Some(160)), [20, 20, 40]);
    assert_eq!(times("", Some("property stonith-timeout=7s\n"), Some(160)), [7, 27, 14]);
    assert_eq!(times("pcmk_reboot_timeout=480", Some("property stonith-timeout=300s\n"), None), [480, 500, 960]);
    assert_eq!(times("pcmk_delay_base=alpha:0;beta:8s pcmk_delay_max=5", None, None), [60, 80, 120]);
    assert_eq!(times("", Some("property priority-fencing-delay=30\n"), None), [60, 80, 120]);
    assert_eq!(times("\nmax_outage 50s", None, Some(160)), [20, 20, 40]);
}

#[test]
fn priority_fencing_delay_keeps_the_first_turn_for_the_owner() {
    let prefers_owner = |delay: &str| {
        let crm = format!("property priority-fencing-delay={delay}\n");
        parse_files("stonith_host * fence_bmc pcmk_host_list=alpha,beta\n", Some(&crm))
            .config
            .unwrap()
            .cluster
            .fencing
            .prefers_owner
    };
    assert_eq!(["0", "15", "15s"].map(prefers_owner), [false, true, true]);
}

#[test]
fn each_action_has_its_own_response_and_invalid_ones_fall_back_to_the_default() {
    use OnFail::{Block, Demote, Fence, Ignore, Restart, Standby, Stop};
    for (operations, expected) in [
        ("", [Restart, Fence, Restart, Restart]),
        (
            "op start on-fail=ignore op stop on-fail=block op promote on-fail=demote op demote on-fail=stop",
            [Ignore, Block, Demote, Stop],
        ),
        ("op monitor interval=5 role=Promoted on-fail=block", [Restart, Fence, Restart, Block]),
        ("op monitor interval=5 role=Promoted on-fail=ignore", [Restart, Fence, Restart, Restart]),
        ("\nop_defaults on-fail=block", [Block; 4]),
        ("\nop_defaults on-fail=standby", [Standby, Fence, Standby, Standby]),
        ("\nop_defaults on-fail=demote", [Restart, Fence, Demote, Restart]),
    ] {
        let parsed = parse_files("", Some(&format!("primitive cache redis {operations}\nms caches cache\n")));
        let failing = parsed.config.unwrap().model.failure_policy;
        let responses =
            |id: &str| [OpAction::Start, OpAction::Stop].map(|action| failing.failure_response(&id.into(), action));
        assert_eq!([responses("cache@alpha"), responses("cache:promoted")].concat(), expected, "{operations}");
    }

    let parsed = parse_files("", Some("primitive cache redis op stop on-fail=standby"));
    assert!(parsed.diagnostics.iter().any(|diagnostic| diagnostic.title.contains("on-fail of its stop has no effect")));
}

/// Harm: two nodes mount one file system, answer for one address, or are both promoted.
#[test]
fn failed_stop_of_an_exclusive_resource_is_never_ignored() {
    for (text, id, action) in [
        ("primitive x IPaddr2 params ip=10.0.0.77 cidr_netmask=24 nic=eth0 OP", "x", "stop"),
        ("primitive x Filesystem params device=/dev/sdc1 directory=/srv/x fstype=ext4 OP", "x", "stop"),
        ("primitive x redis OP\nms xs x", "x:promoted", "demote"),
    ] {
        for (option, is_refused) in
            [(&*format!("op {action} on-fail=ignore"), true), ("\nop_defaults on-fail=ignore", false)]
        {
            let parsed = parse_files("", Some(&text.replace("OP", option)));
            let diagnostic =
                parsed.diagnostics.iter().find(|diagnostic| diagnostic.title.contains("cannot be ignored"));
            assert_eq!(
                diagnostic.map(|diagnostic| diagnostic.blocks_changes()),
                Some(is_refused),
                "{text}: {:#?}",
                parsed.diagnostics
            );
            assert_ne!(options_of(&parsed, id).on_stop_fail, Some(OnFail::Ignore), "{text}");
        }
    }
}
