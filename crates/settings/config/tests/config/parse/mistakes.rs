//! Tests words that cannot be a resource, address or parameter on any node, even though a script could have such a
//! name. Each must yield one diagnostic that says what to write instead.

use super::{BASE_HA_CF, KEYS, parse_files, parse_with_crm};
use hearth_config::{FileKind, Level, ParseResult, mask_secrets};

/// Returns the code and the help text of each error.
fn error_codes_and_help(parsed: &ParseResult) -> Vec<(&'static str, String)> {
    let errors = parsed.diagnostics.iter().filter(|diagnostic| diagnostic.level == Level::Error);
    errors.map(|diagnostic| (diagnostic.code, diagnostic.help.clone().unwrap_or_default())).collect()
}

fn assert_one_error(ha_cf: &str, haresources: &str, keys: &str, code: &str, remedy: &str) {
    let parsed = parse_files(&format!("{BASE_HA_CF}{ha_cf}\n"), haresources, keys);
    let found = error_codes_and_help(&parsed);
    let input = format!("{ha_cf}{haresources}");
    assert!(parsed.config.is_none() && found.len() == 1, "{input}: {:#?}", parsed.diagnostics);
    assert!(found[0].0 == code && found[0].1.contains(remedy), "{input}: {found:?}");
}

/// Harm: the group begins with a script `24` that no node has, so the service is down on all of them.
#[test]
fn word_that_cannot_be_a_script_is_rejected() {
    for (line, code, remedy) in [
        ("192.0.2.50/24/eth0, apache2", "unknown-interface", "write: eth0"),
        ("192.0.2.50/24/eth0,apache2", "unknown-interface", "write one of"),
        ("192.0.2.50/24/ETH0", "unknown-interface", "write: eth0"),
        ("192.0.2.50 apache2;", "no-resource", "write: apache2"),
        ("192.0.2.50 postfix,apache2", "no-resource", "write: postfix apache2"),
        ("192.0.2.50 /24 /eth0", "no-resource", "without spaces"),
        ("192.0.2.50 24 eth0", "no-resource", "without spaces"),
        ("eth0 192.0.2.50", "no-resource", "without spaces"),
        ("192.0.2.50./24/eth0", "bad-address", "four numbers"),
        ("192,0,2,50/24/eth0", "bad-address", "four numbers"),
        ("2001:db8::50/64/eth0", "bad-address", "write: IPv6addr::2001:db8::50/64/eth0"),
        ("[2001:db8::50]/64", "bad-address", "write: IPv6addr::2001:db8::50/64"),
        ("beta 192.0.2.50", "no-resource", "alpha,beta"),
        ("192.0.2.50 /etc/init.d/apache2", "no-resource", "write: apache2"),
        ("192.0.2.50 apache2 start", "no-resource", "the cluster starts"),
        ("192.0.2.50 apache2 ; web", "no-resource", "begins with `#`"),
        ("192.0.2.50 apache2 // web", "no-resource", "begins with `#`"),
        ("192.0.2.50 apache2 http://192.0.2.50/", "no-resource", "check::http://192.0.2.50/"),
        ("192.0.2.50 apache2 check:http://192.0.2.50/", "one-colon", "check::http://192.0.2.50/"),
        ("192.0.2.50 apache2 check::192.0.2.50", "bad-check", "check::10.0.0.50:5432"),
        ("192.0.2.50 Filesystem /dev/sdb1 /srv ext4", "bad-filesystem", "Filesystem::/dev/sdb1"),
        ("192.0.2.50 Filesystem::/srv::/dev/sdb1::ext4", "bad-filesystem", "DEVICE::DIRECTORY"),
        ("192.0.2.50 Filesystem::/dev/sdb1::srv::ext4", "bad-filesystem", "DEVICE::DIRECTORY"),
        ("192.0.2.50 Filesystem::sdb1::/srv::ext4", "bad-filesystem", "/dev/sdb1"),
        ("192.0.2.50 Filesystem:::/dev/sdb1::/srv::ext4", "bad-filesystem", "/dev/sdb1"),
        ("192.0.2.50 Filesystem::/dev/sdb1::/srv::noatime", "bad-filesystem", "TYPE::OPTIONS"),
        ("192.0.2.50 Filesystem::/dev/sdb1::/srv::ext4,noatime", "bad-filesystem", "TYPE::OPTIONS"),
    ] {
        assert_one_error("", &format!("alpha {line}"), KEYS, code, remedy);
    }

    for (line, remedy) in [
        ("alpha.example.com apache2", "write: alpha"),
        ("; alpha apache2", "begins with `#`"),
        ("primitive web ocf:heartbeat:apache", "resources.crm"),
    ] {
        assert_one_error("", line, KEYS, "unknown-node", remedy);
    }

    for valid in [
        "Filesystem::tmpfs::/srv::tmpfs",
        "Filesystem::LABEL=a::/srv::ext4",
        "Filesystem::-Lsrv::/srv::ext4::noatime",
        "Filesystem::pool/srv::/srv::zfs",
        "Filesystem::nas:/a::/srv::nfs",
        "192.0.2.0/31",
        "192.0.2.255/24",
        "Filesystem::hugetlbfs::/dev/hugepages::hugetlbfs",
        "389ds",
        "web.sh",
        "postfix::in",
    ] {
        let parsed = parse_files(BASE_HA_CF, &format!("alpha {valid}"), KEYS);
        assert!(error_codes_and_help(&parsed).is_empty(), "{valid}: {:#?}", parsed.diagnostics);
    }
}

/// Harm: heartbeats are configured on an interface that never appears, and each node starts all resources.
#[test]
fn confused_address_and_interface_are_rejected() {
    for (line, code, remedy) in [
        ("bcast 192.0.2.255", "unknown-interface", "eth0"),
        ("bcast eth0;", "unknown-interface", "write: eth0"),
        ("bcast ETH0", "unknown-interface", "write: eth0"),
        ("ucast 192.0.2.2 eth0", "bad-ucast", "write: ucast eth0 192.0.2.2"),
        ("ucast eth0 192.0.2.2:694", "bad-address", "write: 192.0.2.2;"),
        ("ping 192.0.2.254/24", "bad-address", "write: 192.0.2.254;"),
        ("ping eth0", "bad-address", "ADDRESS"),
        ("node alpha bet\u{430}", "lookalike", "write: beta"),
    ] {
        assert_one_error(line, "", KEYS, code, remedy);
    }

    let cyrillic = parse_files("node alpha \u{441}\u{435}\u{440}\u{432}\u{435}\u{440}\nbcast eth0\n", "", KEYS);
    assert!(
        error_codes_and_help(&cyrillic).is_empty(),
        "a name may use a non-Latin alphabet: {:#?}",
        cyrillic.diagnostics
    );
}

/// Harm: the advice is to remove the line, which leaves the cluster with a different deadtime or without its nodes.
#[test]
fn split_or_glued_directive_gets_a_specific_remedy() {
    for (line, code, remedy) in [
        ("keep alive 1", "split-directive", "write: keepalive"),
        ("auto failback on", "split-directive", "write: auto_failback"),
        ("nodealpha beta", "glued-directive", "write: node alpha"),
        ("// both", "comment-sign", "#"),
        ("; both", "comment-sign", "#"),
        ("ping 192.0.2.9 // router", "comment-sign", "#"),
        ("bcast ppp9 ; second", "comment-sign", "#"),
        ("warntime 1;", "trailing-sign", "write: 1"),
        ("alpha 192.0.2.50 apache2", "unknown-directive", "haresources"),
    ] {
        assert_one_error(line, "", KEYS, code, remedy);
    }

    for (text, remedy) in [
        ("auth 1\n1 sha256 geheim9\n", "authkeys"),
        ("# ours\ntotem {\n version: 2\n}\nnodelist {\n node {\n }\n}\n", "corosync.conf"),
        ("vrrp_instance VI_1 {\n state MASTER\n}\n", "keepalived.conf"),
        ("primitive ip IPaddr2\ngroup g ip\n", "resources.crm"),
    ] {
        let found = error_codes_and_help(&parse_files(text, "", KEYS));
        assert!(found.len() == 1 && found[0].0 == "another-file" && found[0].1.contains(remedy), "{text}: {found:?}");
    }

    let glued = error_codes_and_help(&parse_files("nodealpha beta\nbcast eth0\n", "", KEYS));
    assert_eq!(glued.iter().map(|error| error.0).collect::<Vec<_>>(), ["glued-directive"]);
    let continued = error_codes_and_help(&parse_files("node alpha \\\n beta\nbcast eth0\n", "", KEYS));
    assert!(continued.iter().all(|error| error.0 != "no-nodes"), "{continued:?}");
}

/// Harm: the fence program tries to reach `10.0.9.2,`, and nothing fails over.
#[test]
fn stray_punctuation_in_fence_parameters_is_rejected() {
    let line = |params: &str| format!("stonith_host * fence_x {params} pcmk_host_list=alpha");
    assert_one_error(&line("ip=10.0.9.2, password=geheim"), "", KEYS, "bad-stonith", "spaces only");
    assert_one_error(&line("--ip=10.0.9.2 password=geheim"), "", KEYS, "bad-stonith", "write: ip=VALUE");
    assert_one_error(&line("ip=10.0.9.256 password=geheim"), "", KEYS, "bad-stonith", "four numbers");
    assert_one_error(&line("ip=10.0.9.2 ip=10.0.9.3"), "", KEYS, "bad-stonith", "remove one");
    assert_one_error("stonith fence_x /glued", "", KEYS, "bad-stonith", "one parameter per line");

    let capitals =
        parse_files(&format!("{BASE_HA_CF}stonith_host * fence_x IP=10.0.9.2 Pcmk-Host-List=alpha\n"), "", KEYS);
    let device = &capitals.config.unwrap_or_else(|| panic!("{:#?}", capitals.diagnostics)).cluster.fencing.devices[0];
    assert_eq!(device.params, [("ip".to_owned(), "10.0.9.2".to_owned())]);

    assert_one_error(&line("ip=10.0.9.2 password = geheim"), "", KEYS, "bad-stonith", "without spaces around `=`");
    let parsed = parse_files(&format!("{BASE_HA_CF}{}\n", line("ip=10.0.9.2 password=geheim,")), "", KEYS);
    assert!(error_codes_and_help(&parsed).is_empty(), "a password may end with a comma: {:#?}", parsed.diagnostics);

    // Repeated host lists and a trailing comma must remain valid.
    let lists = parse_files(
        &format!("{BASE_HA_CF}stonith_host * fence_x pcmk_host_list=alpha, pcmk_host_list=beta\n"),
        "",
        KEYS,
    );
    let devices = lists.config.unwrap_or_else(|| panic!("{:#?}", lists.diagnostics)).cluster.fencing.devices;
    assert_eq!(devices[0].targets.len(), 2);
}

/// Harm: one typo in a device causes five diagnostics, and the first advice is to name another device.
#[test]
fn typo_in_crm_syntax_causes_no_follow_up_errors() {
    let valid = "primitive a stonith:fence_x params ip=10.0.0.1 password=geheim pcmk_host_list=alpha\n\
                primitive b stonith:fence_x params ip=10.0.0.2 password=geheim pcmk_host_list=beta\n\
                location l a -inf: alpha\n";
    for (from, to, code, remedy) in [
        ("ip=10.0.0.1", "ip:10.0.0.1", "bad-stonith", "NAME=VALUE"),
        ("ip=10.0.0.1", "ip=10.0.0.1,", "bad-stonith", "spaces only"),
        ("params", "param", "bad-stonith", "write: params"),
        ("password=geheim", "password=\"geheim", "open-quotes", "quotes"),
        ("primitive a", "// power\nprimitive a", "unknown-word", "begins with `#`"),
    ] {
        let parsed = parse_with_crm(BASE_HA_CF, "", KEYS, Some(&valid.replacen(from, to, 1)));
        let found = error_codes_and_help(&parsed);
        assert!(found.first().is_some_and(|error| error.0 == code && error.1.contains(remedy)), "{to}: {found:?}");
        assert!(found.len() == 1, "{to}: expected only one error: {found:?}");
    }

    let xml = error_codes_and_help(&parse_with_crm(BASE_HA_CF, "", KEYS, Some("<cib>\n</cib>\n")));
    assert!(xml[0].1.contains("to-crm"), "{xml:?}");
}

/// Harm: the advice for `sha512` is a weaker method than the one that everybody has.
#[test]
fn invalid_authkeys_syntax_gets_a_specific_remedy() {
    assert_one_error("", "", "auth 1\n1 sha512 of-our-own\n", "unknown-method", "write: sha256");
    assert_one_error("", "", "auth 1\nsha256 of-our-own-making\n", "bad-key-number", "write: 1 sha256 KEY");
    let quoted = parse_files(BASE_HA_CF, "", "auth 1\n1 sha256 \"of-our-own\"\n");
    assert!(quoted.diagnostics.iter().any(|diagnostic| diagnostic.code == "quoted"), "{:#?}", quoted.diagnostics);
    assert_eq!(mask_secrets(FileKind::Haresources, "h1 db::-u::root::-p::hidden"), "h1 db::-u::root::-p::******");
}
