//! Checks that the samples parse, that each mistake has its code, and that arbitrary text causes no panic and no span
//! outside the file.

use core::net::IpAddr;
use hearth_config::{
    Config, Environment, FileKind, HeartbeatPath, InterfaceFacts, ParseResult, Sources, config_digests, kept_paths,
    min_baud_for, parse, reload_refusals, serial_move_time,
};
use hearth_types::AgentClass;
use proptest::prelude::*;
use std::time::Duration;

mod human_input;
mod mistakes;
mod named_scripts;

struct FakeEnvironment;

impl Environment for FakeEnvironment {
    fn host_name(&self) -> String {
        "alpha".into()
    }
    fn interface(&self, name: &str) -> Option<InterfaceFacts> {
        let addresses = vec![("192.0.2.1".parse().unwrap(), 24)];
        match name {
            "eth0" => Some(InterfaceFacts { addresses, has_broadcast: true, is_up: true }),
            "ppp0" => Some(InterfaceFacts { addresses, has_broadcast: false, is_up: true }),
            "tun0" => Some(InterfaceFacts::default()),
            _ => None,
        }
    }
    fn interfaces(&self) -> Vec<String> {
        vec!["eth0".into(), "lo".into(), "ppp0".into(), "tun0".into()]
    }
    fn resolve(&self, host: &str) -> Result<Vec<IpAddr>, String> {
        match host {
            "beta" => Ok(vec!["192.0.2.2".parse().unwrap()]),
            "alpha" | "gamma" => Ok(vec!["127.0.1.1".parse().unwrap()]),
            other => other.parse().map(|ip| vec![ip]).map_err(|_| "no such host".into()),
        }
    }
    fn script(&self, name: &str) -> Option<(AgentClass, String)> {
        (name == "apache2").then(|| (AgentClass::Lsb, "/etc/init.d/apache2".into()))
    }
    fn scripts(&self) -> Vec<String> {
        vec!["apache2".into()]
    }
    fn is_character_device(&self, path: &str) -> bool {
        path == "/dev/ttyS0"
    }
    fn program_error(&self, _: &str) -> Option<String> {
        Some("does not exist".into())
    }

    fn fence_program(&self, kind: &str) -> Option<String> {
        (kind == "fence_x").then(|| "/usr/sbin/fence_x".into())
    }
    fn read_file(&self, path: &str) -> Result<String, String> {
        match path {
            "/pdu" => Ok("ip = 10.0.0.9\npassword='a # b'\npcmk_host_list=BETA\n".into()),
            "/glued" => Ok("ip=10.0.0.9 password=geheim9 pcmk_host_list=beta\n".into()),
            "/cut" => Ok("ip=10.0.0.9\npassword=\"geheim9\npcmk_host_list=beta\n".into()),
            _ => Err("no such file".into()),
        }
    }
    fn can_mount(&self, fstype: &str) -> bool {
        fstype == "homemade"
    }
    fn is_local_address(&self, address: IpAddr) -> bool {
        address.is_loopback() || address == "192.0.2.1".parse::<IpAddr>().unwrap()
    }
}

fn parse_files(ha_cf: &str, haresources: &str, authkeys: &str) -> ParseResult {
    parse_with_crm(ha_cf, haresources, authkeys, None)
}

fn parse_with_crm(ha_cf: &str, haresources: &str, authkeys: &str, crm: Option<&str>) -> ParseResult {
    let sources = Sources {
        directory: "etc".into(),
        ha_cf: Some(ha_cf.into()),
        haresources: Some(haresources.into()),
        authkeys: Some(authkeys.into()),
        authkeys_mode: Some(0o600),
        crm: crm.map(str::to_owned),
        ..Sources::default()
    };
    parse(&sources, &FakeEnvironment)
}

const BASE_HA_CF: &str = "node alpha beta\nbcast eth0\n";
const KEYS: &str = "auth 1\n1 sha256 of-our-own-making\n";

#[test]
fn the_samples_parse() {
    let parsed = parse_files(
        include_str!("../../../../../../etc/ha.cf"),
        include_str!("../../../../../../etc/haresources"),
        include_str!("../../../../../../etc/authkeys"),
    );
    // The key in the samples is public.
    let codes: Vec<&str> = parsed.diagnostics.iter().map(|diagnostic| diagnostic.code).collect();
    assert_eq!(codes, ["published-key"], "{:#?}", parsed.diagnostics);
    assert!(parsed.config.is_none());
}

/// Harm: a stranger joins with a public key and installs a script; or a pair on a private line cannot start.
#[test]
fn a_public_key_is_accepted_only_where_no_stranger_can_send() {
    for line in ["2 crc", "2 sha1 HI!", "2 sha1 (stdin)= 7a1f0c5d9e3b2a48", "2 aes-siv my-secret-of-many-characters"] {
        for (paths, is_accepted) in [
            ("bcast eth0", false),
            ("baud 115200\nserial /dev/ttyS0\nbcast eth0", false),
            ("bcast eth0\ntrusted_network no", false),
            ("bcast eth0\ntrusted_network yes", true),
            ("baud 115200\nserial /dev/ttyS0", true),
        ] {
            let parsed = parse_files(&format!("node alpha beta\n{paths}\n"), "", &format!("{KEYS}{line}\n"));
            assert_eq!(parsed.config.is_some(), is_accepted, "{line}, {paths}: {:#?}", parsed.diagnostics);
        }
    }
}

#[test]
fn a_key_of_fewer_than_16_characters_is_short() {
    let is_short = |lines: &str, key: &str| {
        let parsed = parse_files(&format!("{BASE_HA_CF}{lines}"), "", &format!("auth 1\n1 sha256 {key}\n"));
        parsed.config.unwrap().cluster.has_short_key
    };
    assert!(is_short("", "7a1f0c5d9e3b2a4") && is_short("", "üöäüöäüöäü"));
    assert!(!is_short("", "7a1f0c5d9e3b2a48") && !is_short("trusted_network yes\n", "7a1f"));
}

/// R-LEASE-10: the traditional keepalive 2 with deadtime 10 stays valid, and the keepalive is lowered to an eighth of
/// the deadtime.
#[test]
fn keepalive_is_lowered_to_an_eighth_of_deadtime() {
    let parsed = parse_files(
        &format!("{BASE_HA_CF}keepalive 2\ndeadtime 10 # old\r\n"),
        "alpha apache2\\\n 192.0.2.9/24 # x\n",
        KEYS,
    );
    let config = parsed.config.unwrap_or_else(|| panic!("{:#?}", parsed.diagnostics));
    assert_eq!(config.cluster.timing.keepalive, Duration::from_millis(1250));
    assert_eq!(config.resources.groups[0].resources.len(), 2);
}

#[test]
fn each_mistake_has_its_diagnostic_code() {
    let faults: &[(&str, &str, &str, &str)] = &[
        ("undport 694", "", KEYS, "unknown-directive"),
        ("bcats eth0", "", KEYS, "unknown-directive"),
        ("logfacility local10", "", KEYS, "bad-facility"),
        ("keepalive 2sec\ndeadtime 20", "", KEYS, "time-unit"),
        ("deadtime 1500 ms", "", KEYS, "time-unit"),
        ("keepalive", "", KEYS, "empty-value"),
        ("deadtime 3\ndeadtime 4", "", KEYS, "duplicate-directive"),
        ("keepalive 2\ndeadtime 3", "", KEYS, "deadtime-too-short"),
        ("keepalive 200", "", KEYS, "long-keepalive"),
        ("deadtime 40ms", "", KEYS, "lease-too-short"),
        ("deadtime 100ms", "", KEYS, "short-deadtime"),
        ("bcast eth1", "", KEYS, "unknown-interface"),
        ("ucast eth0 gamma", "", KEYS, "peer-is-loopback"),
        ("ucast eth0 alpha", "", KEYS, "own-name-loopback"),
        ("ucast eth0 198.51.100.7", "", KEYS, "peer-elsewhere"),
        ("serial /dev/ttyS0", "", KEYS, "keepalive-raised"),
        ("serial /dev/ttyS0\nkeepalive 200ms", "", KEYS, "serial-busy"),
        ("serial /dev/ttyS0\nkeepalive 100ms", "", KEYS, "serial-too-slow"),
        (
            "node n3 n4 n5 n6 n7 n8 n9 n10 n11 n12 n13 n14 n15 n16 n17 n18 n19 n20 n21 n22 n23 n24 n25 n26 n27 n28 n29 n30 n31 n32 n33 n34 n35 n36 n37 n38 n39 n40 n41 n42 n43 n44 n45 n46 n47 n48 n49 n50 n51 n52 n53 n54 n55 n56 n57 n58 n59 n60 n61 n62 n63 n64 n65 n66 n67 n68 n69 n70 n71 n72 n73 n74 n75 n76 n77 n78 n79 n80 n81 n82 n83 n84 n85 n86 n87 n88 n89 n90 n91 n92 n93 n94 n95 n96 n97",
            "",
            KEYS,
            "too-many-nodes",
        ),
        ("node gamma\nping 192.0.2.1\ntiebreaker ping", "", KEYS, "only-of-two"),
        ("node gamma\ntiebreaker disk /dev/sdb1", "", KEYS, "only-of-two"),
        ("tiebreaker disk sdb1", "", KEYS, "bad-value"),
        ("tiebreaker ping now", "", KEYS, "extra-word"),
        ("tiebreaker disk /dev/sdb1\nunfenced_takeover yes", "", KEYS, "two-permits"),
        ("tiebreaker disk /dev/sdb1\ndeadtime 400ms", "", KEYS, "tiebreaker-too-late"),
        ("node gamma\nquorum no", "alpha Filesystem::/dev/sdb1::/srv::ext4", KEYS, "needs-quorum"),
        ("node gamma\nserial /dev/ttyS0", "", KEYS, "only-of-two"),
        ("node alpha", "", KEYS, "duplicate-node"),
        ("wire_check no nothing", "", KEYS, "unknown-resource"),
        ("ping 2001:db8::1", "", KEYS, "wrong-family"),
        ("ping6 192.0.2.1", "", KEYS, "wrong-family"),
        ("udpport 695", "", KEYS, "late-setting"),
        ("gate yes no", "", KEYS, "extra-word"),
        ("crm yes", "", KEYS, "later-release"),
        ("respawn hacluster /usr/lib/heartbeat/ipfail", "", KEYS, "replaced"),
        ("respawn hacluster /usr/bin/other", "", KEYS, "no-children"),
        ("", "192.0.2.9 apache2", KEYS, "node-missing"),
        ("", "alpha192.0.2.9 apache2", KEYS, "glued-node"),
        ("", "alpa apache2", KEYS, "unknown-node"),
        ("", "alpha apache", KEYS, "unknown-script"),
        ("", "alpha 192.0.2.9\nbeta IPaddr2::192.0.2.9/24", KEYS, "owned-twice"),
        ("", "alpha,,beta apache2", KEYS, "empty-name"),
        ("", "alpha ipaddr::192.0.2.9", KEYS, "unknown-script"),
        ("", "alpha 198.51.100.9", KEYS, "address-elsewhere"),
        ("", "", "auth 1\n1 sha1secret\n", "glued-key"),
        ("", "", "auth 1\n1 secret\n", "no-method"),
        ("", "", "auth 1\n1 sha256 a\n1 sha256 b\n", "duplicate-key"),
        ("", "", "auth\n1 sha256 a\n", "no-key-number"),
        ("", "", "auth 1\n1 crc\n", "crc"),
    ];

    for (line, haresources, authkeys, code) in faults {
        let parsed = parse_files(&format!("{BASE_HA_CF}{line}\n"), haresources, authkeys);
        assert!(
            parsed.diagnostics.iter().any(|c| c.code == *code),
            "{line:?} {haresources:?}: {:#?}",
            parsed.diagnostics
        );
    }
}

/// Harm: a diagnostic leaks a key into a log.
#[test]
fn no_diagnostic_quotes_a_key() {
    for authkeys in ["auth 1\n1 sha1secret\n", "auth 1\n1 secret\n", "auth 1\n1 md5 secret x\n", "auth 1\nsecret\n"] {
        let output = format!("{:?}", parse_files(BASE_HA_CF, "", authkeys).diagnostics);
        assert!(!output.contains("secret"), "{output}");
    }
}

/// As in Heartbeat, -1 selects the system's default hop limit.
#[test]
fn mcast6_accepts_a_hop_limit_of_minus_one() {
    let config = parse_files("node alpha beta\nmcast6 eth0 ff05::694 694 -1 0\n", "", KEYS).config.unwrap();
    assert!(
        matches!(config.cluster.heartbeat_paths[0], HeartbeatPath::Mcast6 { hops: 1, .. }),
        "{:?}",
        config.cluster.heartbeat_paths
    );
}

const FULL_HA_CF: &str =
    "cluster c\nnode alpha beta\nbcast eth0\nmcast eth0 239.0.0.1 694 1 0\nserial /dev/ttyS0\nping 192.0.2.1\n";
const GROUPS: &str = "alpha,beta 192.0.2.9/24/eth0 Filesystem::/dev/sdb1::/srv::ext4 apache2::x\n";

fn valid_config(ha_cf: &str, haresources: &str) -> Config {
    let parsed = parse_files(ha_cf, haresources, KEYS);
    parsed.config.unwrap_or_else(|| panic!("{:#?}", parsed.diagnostics))
}

/// R-JOIN-4: nodes of different versions compare these digests, so they must never change.
#[test]
fn the_digest_is_pinned() {
    assert_eq!(
        config_digests(&valid_config(FULL_HA_CF, GROUPS)),
        (7_595_042_511_279_433_780, 9_838_721_453_099_124_558)
    );
}

/// Harm: a pair starts nothing, because each ha.cf has a fence device only for the other node.
#[test]
fn a_file_that_fences_only_the_peer_matches_its_mirror_image() {
    let config = |lines: &str| valid_config(&format!("{BASE_HA_CF}{lines}\n"), "");
    let mirror = |lines: &str| hearth_config::mirrored_digest(&config(lines).cluster);
    for (local, on_peer) in [
        ("stonith_host * fence_x pcmk_host_list=beta", "stonith_host * fence_x pcmk_host_list=alpha"),
        ("stonith_host alpha fence_x pcmk_host_list=beta", "stonith_host beta fence_x pcmk_host_list=alpha"),
        ("stonith_host alpha fence_x pcmk_host_list=alpha,beta", "stonith_host beta fence_x pcmk_host_list=alpha,beta"),
    ] {
        assert_eq!(mirror(local), Some(config_digests(&config(on_peer)).0), "{local}");
        assert_eq!(mirror(on_peer), None, "{on_peer}");
    }
    assert_eq!(mirror("stonith_host * fence_x pcmk_host_list=alpha,beta"), None);
    assert_eq!(mirror("node gamma\nstonith_host * fence_x pcmk_host_list=beta"), None);
}

#[test]
fn digest_omits_settings_that_may_differ_between_nodes() {
    let baseline = config_digests(&valid_config(FULL_HA_CF, GROUPS));
    for line in
        ["keepalive 300ms\ndeadtime 5", "initdead 60", "deadping 9", "debug 1", "logfacility local1", "realtime no"]
    {
        assert_eq!(config_digests(&valid_config(&format!("{FULL_HA_CF}{line}\n"), GROUPS)), baseline, "{line}");
    }

    let mut on_other_node = valid_config(FULL_HA_CF, GROUPS);
    on_other_node.cluster.local = hearth_types::NodeName::new("beta");
    on_other_node.cluster.ping_targets[0].addresses.clear();
    assert_eq!(config_digests(&on_other_node), baseline);
}

#[test]
fn digest_covers_settings_that_must_match() {
    let baseline = config_digests(&valid_config(FULL_HA_CF, GROUPS));
    for line in [
        "tiebreaker ping",
        "tiebreaker disk /dev/sdb1",
        "unfenced_takeover no",
        "gate no",
        "ping 192.0.2.3",
        "ucast eth0 192.0.2.2",
    ] {
        let other = config_digests(&valid_config(&format!("{FULL_HA_CF}{line}\n"), GROUPS));
        assert!(other.0 != baseline.0 && other.1 == baseline.1, "{line}");
    }

    for line in ["auto_failback on", "monitor 20", "monitor off", "timeout stop 9", "wire_check no"] {
        let other = config_digests(&valid_config(&format!("{FULL_HA_CF}{line}\n"), GROUPS));
        assert!(other.0 == baseline.0 && other.1 != baseline.1, "{line}");
    }

    for groups in ["", "beta 192.0.2.9/24/eth0\n", "alpha 192.0.2.9/24/eth0\n", "alpha 192.0.2.9/24\n"] {
        let other = config_digests(&valid_config(FULL_HA_CF, groups));
        assert!(other.0 == baseline.0 && other.1 != baseline.1, "{groups}");
    }
}

#[test]
fn reload_refuses_only_changes_that_need_a_restart() {
    let old = valid_config(FULL_HA_CF, GROUPS);
    assert!(reload_refusals(&old, &old).is_empty());

    let times = valid_config(&format!("{FULL_HA_CF}keepalive 300ms\ndeadtime 5\n"), "");
    assert!(reload_refusals(&old, &times).is_empty());

    let renamed = valid_config(&FULL_HA_CF.replace("cluster c", "cluster d"), GROUPS);
    let single_node = valid_config(&FULL_HA_CF.replace("alpha beta", "alpha"), "");
    let reordered = valid_config(&FULL_HA_CF.replace("alpha beta", "beta alpha"), GROUPS);
    let mut renamed_node = old.clone();
    renamed_node.cluster.local = hearth_types::NodeName::new("beta");
    let without_gate = valid_config(&format!("{FULL_HA_CF}gate no\n"), GROUPS);
    let recorded = valid_config(&format!("{FULL_HA_CF}record off\n"), GROUPS);
    let reloadable = "debug 1\nlogfile /var/log/other\nrealtime no\nenv a=b\nucast eth0 192.0.2.2\nping 192.0.2.3\n";
    assert!(reload_refusals(&old, &valid_config(&format!("{FULL_HA_CF}{reloadable}"), GROUPS)).is_empty());
    assert!(reload_refusals(&without_gate, &old).is_empty());

    for (new, expected) in [(without_gate, "gate"), (recorded, "record")] {
        let refusals = reload_refusals(&old, &new);
        assert!(
            refusals.len() == 1 && refusals[0].contains(expected) && refusals[0].contains("restart"),
            "{refusals:?}"
        );
    }

    for (new, expected) in [(single_node, "from a running two-node cluster"), (reordered, "alpha, beta")] {
        let refusal = hearth_config::node_list_refusal(&old.cluster.nodes, &new.cluster.nodes);
        assert!(refusal.as_ref().is_some_and(|reason| reason.contains(expected)), "{refusal:?}");
    }

    for (new, expected) in [(renamed, "cluster name"), (renamed_node, "this node's name")] {
        let refusals = reload_refusals(&old, &new);
        assert!(refusals.len() == 1 && refusals[0].contains(expected), "{refusals:?}");
    }
}

/// Harm: in the middle of a change, one node cannot receive the other's heartbeats, or declares it dead between two of
/// them.
#[test]
fn transition_config_is_compatible_with_both_files() {
    let step = |old: &str, new: &str| {
        let [old, new] = [old, new].map(|lines| format!("node alpha beta\n{lines}"));
        let transition = hearth_config::transition_config(
            (&old, &valid_config(&old, "").cluster),
            (&new, &valid_config(&new, "").cluster),
        )?;
        Some((valid_config(&transition.ha_cf, "").cluster, transition.needs_all_nodes))
    };
    assert!(step("bcast eth0\n", "bcast eth0\nucast eth0 192.0.2.2\n").is_none());
    assert!(step("bcast eth0\nkeepalive 1\ndeadtime 5\n", "bcast eth0\nkeepalive 2\ndeadtime 10\n").is_none());

    let (ports, needs_all) = step("bcast eth0", "udpport 695\nbcast eth0\n").unwrap();
    let bcast = |port| HeartbeatPath::Bcast { interface: "eth0".into(), port };
    assert_eq!((ports.heartbeat_paths, needs_all), (vec![bcast(694), bcast(695)], true));

    for slow in ["keepalive 2\ndeadtime 10\ninitdead 30", "worst_pause 5s", "max_outage 20s", "keepalive 2"] {
        for fast in ["", "keepalive 100ms\ndeadtime 1", "max_outage 1s", "max_outage 2s\nworst_pause 100ms"] {
            let [slow, fast] = [slow, fast].map(|lines| format!("bcast eth0\n{lines}\n"));
            let timing_of = |lines: &str| valid_config(&format!("node alpha beta\n{lines}"), "").cluster.timing;
            let expected = (timing_of(&fast).keepalive, timing_of(&slow).deadtime);
            for (old, new) in [(&slow, &fast), (&fast, &slow)] {
                let timing = step(old, new).unwrap().0.timing;
                assert_eq!((timing.keepalive, timing.deadtime), expected, "from {old:?} to {new:?}");
            }
        }
    }
}

/// R-LEDGER-4. Harm: several voters leave at once, and the old and new majorities do not overlap.
#[test]
fn only_three_nodes_can_shrink_to_a_pair_and_a_pair_cannot_shrink() {
    let config_with = |nodes: &str| valid_config(&format!("node {nodes}\nbcast eth0\n"), "");
    for (old, new, expected) in [
        ("alpha b c", "alpha b", None),
        ("alpha b c d", "alpha c", Some("one node at a time")),
        ("alpha b", "alpha c", Some("from a running two-node cluster")),
        ("alpha b c", "b alpha c d", Some("keep this order across all `node` and `witness` lines: alpha, b, c")),
        ("alpha", "alpha b", None),
        ("alpha b", "alpha b c", None),
        ("alpha b c d", "alpha b d", None),
        ("alpha b c d", "alpha b d e", None),
    ] {
        let refusals = Vec::from_iter(hearth_config::node_list_refusal(
            &config_with(old).cluster.nodes,
            &config_with(new).cluster.nodes,
        ));
        match expected {
            None => assert!(refusals.is_empty(), "{old} -> {new}: {refusals:?}"),
            Some(expected) => {
                assert!(refusals.len() == 1 && refusals[0].contains(expected), "{old} -> {new}: {refusals:?}")
            }
        }
    }
}

/// Returns the old and new index of each heartbeat path that survives the change.
fn kept_path_indices(old: &str, new: &str) -> Vec<(usize, usize)> {
    let paths = |lines: &str| valid_config(&format!("cluster c\nnode alpha beta\n{lines}"), "").cluster.heartbeat_paths;
    kept_paths(&paths(old), &paths(new), &["192.0.2.9".parse().unwrap()]).into_iter().collect()
}

#[test]
fn path_is_kept_only_if_all_its_lines_still_work() {
    let pair = "ucast eth0 192.0.2.1\nucast eth0 192.0.2.2\nbcast eth0\n";
    assert_eq!(kept_path_indices(pair, pair), [(0, 0), (2, 2)]);
    assert_eq!(kept_path_indices(pair, "bcast eth0\nucast eth0 192.0.2.2\n"), [(2, 0)], "the other line is gone");
    let more = "bcast eth0\nucast eth0 192.0.2.3\nucast eth0 192.0.2.2\nucast eth0 192.0.2.1\n";
    assert_eq!(kept_path_indices(pair, more), [(0, 1), (2, 0)]);

    let with_removed_peer = "ucast eth0 192.0.2.1\nucast eth0 192.0.2.9\n";
    assert_eq!(kept_path_indices(with_removed_peer, "ucast eth0 192.0.2.1\n"), [(0, 0)], "that peer is being removed");
    assert_eq!(kept_path_indices(with_removed_peer, "bcast eth0\n"), [], "the ucast path was replaced");

    assert_eq!(kept_path_indices("bcast eth0\n", "udpport 700\nbcast eth0\n"), []);
    assert_eq!(kept_path_indices("serial /dev/ttyS0\n", "bcast eth0\nserial /dev/ttyS0\n"), [(0, 1)]);
    assert_eq!(
        kept_path_indices("baud 9600\nserial /dev/ttyS0\n", "baud 19200\nserial /dev/ttyS0\n"),
        [],
        "the two ends use different speeds"
    );

    let group = |ttl: u8| format!("mcast eth0 239.0.0.1 694 {ttl} 0\n");
    assert_eq!(kept_path_indices(&group(1), &group(2)), [(0, 0)]);
    assert_eq!(kept_path_indices(&group(1), &group(0)), [], "no packet leaves the node with a TTL of 0");
    assert_eq!(kept_path_indices(&group(1), "mcast eth0 239.0.0.2 694 1 0\n"), []);
}

proptest! {
    #[test]
    fn arbitrary_text_never_panics_and_spans_lie_inside(
        a in "((node|ucast|timeout|wire_check|ping_group|env|keepalive|mcast)?[ ,\t]?\\PC{0,20}[\r\n#]?){0,8}",
        b in "(alpha\\PC{0,12}|IPaddr::|1\\.2\\.3\\.4|[/\\\\\n, ]|\\PC{0,6}){0,12}",
        c in "((auth|1 sha1|2)?[ ]?\\PC{0,10}\n?){0,6}",
        d in "((primitive|location|fencing_topology|property|node|clone|x stonith:fence_x|-inf:|a=|[\"'\\\\])?[ \n]?\\PC{0,8}\n?){0,12}",
    ) {
        for ha_cf in [a.clone(), format!("{BASE_HA_CF}{a}")] {
            for diagnostic in parse_with_crm(&ha_cf, &b, &c, Some(&d)).diagnostics {
                let text = match diagnostic.file {
                    FileKind::HaCf => &ha_cf,
                    FileKind::Haresources => &b,
                    FileKind::Crm => &d,
                    FileKind::Authkeys => &c,
                };
                if let Some(span) = diagnostic.span {
                    prop_assert!(text.get(span.clone()).is_some(), "{} {:?} in {:?}", diagnostic.code, span, text);
                }
            }
        }
    }
}

/// R-WIRE-8: an operator must know in advance how long a move takes over a slow line, and which speed is sufficient.
#[test]
fn move_time_and_minimum_baud_are_estimated_for_serial_lines() {
    let ms = Duration::from_millis;
    let move_time = |paths: &[HeartbeatPath], keepalive| {
        let timing = valid_config(FULL_HA_CF, GROUPS).cluster.timing;
        serial_move_time(paths, &hearth_config::Timing { keepalive, ..timing })
    };
    let line = |baud| HeartbeatPath::Serial { device: "/dev/ttyS0".into(), baud };
    let network = HeartbeatPath::Bcast { interface: "eth0".into(), port: 694 };

    assert_eq!(move_time(&[line(115_200)], ms(100)).map(|time| time.as_millis()), Some(289));
    assert_eq!(move_time(&[line(9600)], ms(1250)).map(|time| time.as_millis()), Some(3419));
    // The faster of two lines is used, and heartbeats never take more than half of it.
    assert_eq!(move_time(&[line(9600), line(115_200)], ms(10)).map(|time| time.as_millis()), Some(434));
    assert_eq!(move_time(&[line(9600), network], ms(1250)), None);
    assert_eq!(move_time(&[], ms(1250)), None);

    assert_eq!(
        [2000, 600, 200, 100, 10].map(|keepalive| min_baud_for(ms(keepalive))),
        [Some(9600), Some(9600), Some(38400), Some(57600), None]
    );
}
