//! What follows when something fails while it runs, from ha.cf and from resources.crm.

use crate::machine::Machine;
use hearth_config::{Level, Parsed, Sources, parse};
use hearth_types::{Failing, OnFail, OpAction};
use std::time::Duration;

fn read(ha_cf: &str, crm: Option<&str>) -> Parsed {
    let haresources = "alpha 192.0.2.9/24/eth0 systemd:nginx ocf:heartbeat:redis::config=/a check::192.0.2.9:80\n";
    let sources = Sources {
        directory: "etc".into(),
        ha_cf: Some(format!("node alpha beta\nbcast eth0\n{ha_cf}")),
        haresources: Some(haresources.into()),
        authkeys: Some("auth 1\n1 sha256 of-our-own\n".into()),
        authkeys_mode: Some(0o600),
        crm: crm.map(str::to_owned),
        ..Sources::default()
    };
    parse(&sources, &Machine)
}

fn of(parsed: &Parsed, id: &str) -> Failing {
    parsed.config.as_ref().unwrap_or_else(|| panic!("{:#?}", parsed.complaints)).model.failing.of(&id.into())
}

#[test]
fn one_resource_may_be_treated_in_another_way_than_all() {
    let parsed = read(
        "on_fail Stop systemd:nginx\non_fail ignore\nmigration_threshold 1\nmigration_threshold off ocf:heartbeat:redis\n\
         failure_timeout 10 m systemd:nginx\nfailure_timeout 60m\nfailure_timeout off check\n",
        None,
    );
    let minutes = |count: u64| Some(Duration::from_secs(60 * count));
    assert_eq!(
        of(&parsed, "systemd:nginx"),
        Failing { on_fail: Some(OnFail::Stop), threshold: Some(1), timeout: minutes(10), ..Failing::default() }
    );
    let redis = of(&parsed, "ocf:heartbeat:redis::config=/a");
    assert_eq!(redis, Failing { on_fail: Some(OnFail::Ignore), threshold: Some(0), ..Failing::default() });
    assert_eq!(of(&parsed, "check::192.0.2.9:80").timeout, Some(Duration::ZERO));
    assert_eq!(parsed.config.expect("a value").cluster.timing.failure_timeout, minutes(60));
}

#[test]
fn what_is_not_understood_is_refused_with_its_place() {
    for (line, code) in [
        ("on_fail restarts", "bad-value"),
        ("on_fail stop systemd:nginxb", "unknown-resource"),
        ("migration_threshold many", "bad-value"),
        ("migration_threshold -1 systemd:nginx", "bad-value"),
        ("failure_timeout soon systemd:nginx", "bad-value"),
        ("on_fail stop\non_fail block", "duplicate-directive"),
        ("on_fail stop systemd:nginx\non_fail block systemd:nginx", "duplicate-directive"),
    ] {
        let parsed = read(&format!("{line}\n"), None);
        let wrong: Vec<_> = parsed.complaints.iter().filter(|it| it.level == Level::Error).collect();
        assert!(wrong.len() == 1 && wrong[0].code == code && wrong[0].span.is_some(), "{line}: {wrong:#?}");
    }
}

/// Harm: a node that nobody can turn off keeps what failed there.
#[test]
fn without_a_device_a_node_is_left_instead_of_fenced() {
    let parsed = read("on_fail fence systemd:nginx\n", None);
    assert_eq!(of(&parsed, "systemd:nginx").on_fail, Some(OnFail::Standby));
    assert!(parsed.complaints.iter().any(|it| it.code == "no-device" && it.level == Level::Warning));
}

#[test]
fn crm_syntax_says_the_same() {
    let crm = "primitive web apache op monitor interval=10 on-fail=block meta failure-timeout=60s\n\
               primitive cache redis op monitor interval=10 op monitor interval=5 role=Master on-fail=standby\n\
               ms caches cache\nop_defaults on-fail=ignore\n";
    let parsed = read("on_fail stop\n", Some(crm));
    let on_fail = |id| of(&parsed, id).on_fail;
    assert_eq!((on_fail("web"), of(&parsed, "web").timeout), (Some(OnFail::Block), Some(Duration::from_secs(60))));
    assert_eq!(on_fail("cache@alpha"), Some(OnFail::Ignore));
    assert_eq!(on_fail("cache:promoted"), Some(OnFail::Standby));
    assert_eq!(on_fail("systemd:nginx"), Some(OnFail::Stop));
}

/// Harm: a slow fence device is killed again and again; or a default overrides a written timeout, or slows every failover down.
#[test]
fn a_fence_device_gets_the_written_timeout_or_else_enough_time() {
    // The limit of a command, the turn, and the promise of `hearth check` for both together, in seconds.
    let times = |more: &str, crm: Option<&str>, advised: Option<u64>| {
        let parsed = read(&format!("stonith_host * fence_bmc pcmk_host_list=alpha,beta {more}\n"), crm);
        let mut cluster = parsed.config.unwrap_or_else(|| panic!("{:#?}", parsed.complaints)).cluster;
        let advised = advised.map(|seconds| [("off".to_owned(), Duration::from_secs(seconds))].into());
        cluster.fencing.advised.extend(advised.map(|timeouts| ("fence_bmc".to_owned(), timeouts)));
        let fencing = &cluster.fencing;
        let limit = fencing.time_for(&fencing.devices[0], hearth_types::FenceTask::Reboot);
        let turn = fencing.turn(&"alpha".into(), &"beta".into(), Duration::ZERO);
        [limit, turn, hearth_config::fence_share(&cluster).0].map(|time| time.as_secs())
    };
    assert_eq!(times("", None, None), [60, 20, 80]);
    assert_eq!(times("", None, Some(5)), [60, 20, 80]);
    assert_eq!(times("", None, Some(45)), [60, 45, 105]);
    assert_eq!(times("", None, Some(160)), [160, 160, 320]);
    assert_eq!(times("pcmk_reboot_timeout=9", None, Some(160)), [9, 9, 18]);
    assert_eq!(times("\ntimeout fence 20", None, Some(160)), [20, 20, 40]);
    assert_eq!(times("", Some("property stonith-timeout=7s\n"), Some(160)), [7, 7, 14]);
    assert_eq!(times("\nmax_outage 50s", None, Some(160)), [20, 20, 40]);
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
        let parsed = read("", Some(&format!("primitive cache redis {operations}\nms caches cache\n")));
        let failing = parsed.config.unwrap().model.failing;
        let of = |id: &str| [OpAction::Start, OpAction::Stop].map(|action| failing.response(&id.into(), action));
        assert_eq!([of("cache@alpha"), of("cache:promoted")].concat(), expected, "{operations}");
    }
    let parsed = read("", Some("primitive cache redis op stop on-fail=standby"));
    assert!(parsed.complaints.iter().any(|it| it.title.contains("on-fail of its stop has no effect")));
}

/// Harm: two nodes mount one file system, answer for one address, or are both promoted.
#[test]
fn a_failed_stop_is_never_ignored_for_what_must_have_one_owner() {
    for (text, id, action) in [
        ("primitive x IPaddr2 params ip=10.0.0.77 cidr_netmask=24 nic=eth0 OP", "x", "stop"),
        ("primitive x Filesystem params device=/dev/sdc1 directory=/srv/x fstype=ext4 OP", "x", "stop"),
        ("primitive x redis OP\nms xs x", "x:promoted", "demote"),
    ] {
        for (option, is_refused) in
            [(&*format!("op {action} on-fail=ignore"), true), ("\nop_defaults on-fail=ignore", false)]
        {
            let parsed = read("", Some(&text.replace("OP", option)));
            let complaint = parsed.complaints.iter().find(|it| it.title.contains("cannot be ignored"));
            assert_eq!(complaint.map(|it| it.blocks_changes()), Some(is_refused), "{text}: {:#?}", parsed.complaints);
            assert_ne!(of(&parsed, id).on_stop_fail, Some(OnFail::Ignore), "{text}");
        }
    }
}
