//! Words that are no resource, address or parameter on any machine, though a script could be called so: whoever wrote them is
//! told what to write, in one complaint.

use super::{BASE, KEYS, read, read_with};
use hearth_config::{FileKind, Level, Parsed, masked};

/// Codes and ways out of the errors.
fn errors(parsed: &Parsed) -> Vec<(&'static str, String)> {
    let errors = parsed.complaints.iter().filter(|complaint| complaint.level == Level::Error);
    errors.map(|complaint| (complaint.code, complaint.help.clone().unwrap_or_default())).collect()
}

fn one(ha_cf: &str, haresources: &str, keys: &str, code: &str, way_out: &str) {
    let parsed = read(&format!("{BASE}{ha_cf}\n"), haresources, keys);
    let found = errors(&parsed);
    let written = format!("{ha_cf}{haresources}");
    assert!(parsed.config.is_none() && found.len() == 1, "{written}: {:#?}", parsed.complaints);
    assert!(found[0].0 == code && found[0].1.contains(way_out), "{written}: {found:?}");
}

/// Harm: the group begins with a script `24` that no machine has, and the service is down on all of them.
#[test]
fn a_word_that_can_be_no_script_becomes_a_resource() {
    for (line, code, way_out) in [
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
        one("", &format!("alpha {line}"), KEYS, code, way_out);
    }
    for (line, way_out) in [
        ("alpha.example.com apache2", "write: alpha"),
        ("; alpha apache2", "begins with `#`"),
        ("primitive web ocf:heartbeat:apache", "resources.crm"),
    ] {
        one("", line, KEYS, "unknown-node", way_out);
    }
    for good in [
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
        let parsed = read(BASE, &format!("alpha {good}"), KEYS);
        assert!(errors(&parsed).is_empty(), "{good}: {:#?}", parsed.complaints);
    }
}

/// Harm: heartbeats go out on an interface that never comes, and each machine starts everything.
#[test]
fn an_address_becomes_an_interface_and_the_other_way_round() {
    for (line, code, way_out) in [
        ("bcast 192.0.2.255", "unknown-interface", "eth0"),
        ("bcast eth0;", "unknown-interface", "write: eth0"),
        ("bcast ETH0", "unknown-interface", "write: eth0"),
        ("ucast 192.0.2.2 eth0", "bad-ucast", "write: ucast eth0 192.0.2.2"),
        ("ucast eth0 192.0.2.2:694", "bad-address", "write: 192.0.2.2;"),
        ("ping 192.0.2.254/24", "bad-address", "write: 192.0.2.254;"),
        ("ping eth0", "bad-address", "ADDRESS"),
        ("node alpha bet\u{430}", "lookalike", "write: beta"),
    ] {
        one(line, "", KEYS, code, way_out);
    }
    let cyrillic = read("node alpha \u{441}\u{435}\u{440}\u{432}\u{435}\u{440}\nbcast eth0\n", "", KEYS);
    assert!(errors(&cyrillic).is_empty(), "a name may be of another script: {:#?}", cyrillic.complaints);
}

/// Harm: the advice is to remove the line, and the cluster has another deadtime, or none of its nodes.
#[test]
fn a_directive_that_was_torn_or_glued_is_to_be_removed() {
    for (line, code, way_out) in [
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
        one(line, "", KEYS, code, way_out);
    }
    for (text, way_out) in [
        ("auth 1\n1 sha256 geheim9\n", "authkeys"),
        ("# ours\ntotem {\n version: 2\n}\nnodelist {\n node {\n }\n}\n", "corosync.conf"),
        ("vrrp_instance VI_1 {\n state MASTER\n}\n", "keepalived.conf"),
        ("primitive ip IPaddr2\ngroup g ip\n", "resources.crm"),
    ] {
        let found = errors(&read(text, "", KEYS));
        assert!(found.len() == 1 && found[0].0 == "another-file" && found[0].1.contains(way_out), "{text}: {found:?}");
    }
    let glued = errors(&read("nodealpha beta\nbcast eth0\n", "", KEYS));
    assert_eq!(glued.iter().map(|it| it.0).collect::<Vec<_>>(), ["glued-directive"]);
    let cut = errors(&read("node alpha \\\n beta\nbcast eth0\n", "", KEYS));
    assert!(cut.iter().all(|it| it.0 != "no-nodes"), "{cut:?}");
}

/// Harm: the fence device is asked for a machine at `10.0.9.2,`, and nothing fails over.
#[test]
fn signs_become_a_part_of_what_a_fence_device_is_told() {
    let line = |params: &str| format!("stonith_host * fence_x {params} pcmk_host_list=alpha");
    one(&line("ip=10.0.9.2, password=geheim"), "", KEYS, "bad-stonith", "spaces only");
    one(&line("--ip=10.0.9.2 password=geheim"), "", KEYS, "bad-stonith", "write: ip=VALUE");
    one(&line("ip=10.0.9.256 password=geheim"), "", KEYS, "bad-stonith", "four numbers");
    one(&line("ip=10.0.9.2 ip=10.0.9.3"), "", KEYS, "bad-stonith", "remove one");
    one("stonith fence_x /glued", "", KEYS, "bad-stonith", "one parameter per line");
    let capitals = read(&format!("{BASE}stonith_host * fence_x IP=10.0.9.2 Pcmk-Host-List=alpha\n"), "", KEYS);
    let device = &capitals.config.unwrap_or_else(|| panic!("{:#?}", capitals.complaints)).cluster.fencing.devices[0];
    assert_eq!(device.params, [("ip".to_owned(), "10.0.9.2".to_owned())]);
    one(&line("ip=10.0.9.2 password = geheim"), "", KEYS, "bad-stonith", "without spaces around `=`");
    let parsed = read(&format!("{BASE}{}\n", line("ip=10.0.9.2 password=geheim,")), "", KEYS);
    assert!(errors(&parsed).is_empty(), "a password may end so: {:#?}", parsed.complaints);
    // As it always worked.
    let lists = read(&format!("{BASE}stonith_host * fence_x pcmk_host_list=alpha, pcmk_host_list=beta\n"), "", KEYS);
    let devices = lists.config.unwrap_or_else(|| panic!("{:#?}", lists.complaints)).cluster.fencing.devices;
    assert_eq!(devices[0].targets.len(), 2);
}

/// Harm: one slip in a device leads to five complaints, and the first advice is to name another device.
#[test]
fn a_slip_in_crm_syntax_hides_behind_what_follows_from_it() {
    let good = "primitive a stonith:fence_x params ip=10.0.0.1 password=geheim pcmk_host_list=alpha\n\
                primitive b stonith:fence_x params ip=10.0.0.2 password=geheim pcmk_host_list=beta\n\
                location l a -inf: alpha\n";
    for (from, to, code, way_out) in [
        ("ip=10.0.0.1", "ip:10.0.0.1", "bad-stonith", "NAME=VALUE"),
        ("ip=10.0.0.1", "ip=10.0.0.1,", "bad-stonith", "spaces only"),
        ("params", "param", "bad-stonith", "write: params"),
        ("password=geheim", "password=\"geheim", "open-quotes", "quotes"),
        ("primitive a", "// power\nprimitive a", "unknown-word", "begins with `#`"),
    ] {
        let parsed = read_with(BASE, "", KEYS, Some(&good.replacen(from, to, 1)));
        let found = errors(&parsed);
        assert!(found.first().is_some_and(|it| it.0 == code && it.1.contains(way_out)), "{to}: {found:?}");
        assert!(found.len() == 1, "{to}: one is enough: {found:?}");
    }
    let xml = errors(&read_with(BASE, "", KEYS, Some("<cib>\n</cib>\n")));
    assert!(xml[0].1.contains("to-crm"), "{xml:?}");
}

/// Harm: the advice for `sha512` is a weaker method than the one that everybody has.
#[test]
fn a_key_file_of_another_kind_is_answered_with_what_to_write() {
    one("", "", "auth 1\n1 sha512 of-our-own\n", "unknown-method", "write: sha256");
    one("", "", "auth 1\nsha256 of-our-own\n", "bad-key-number", "write: 1 sha256 KEY");
    let quoted = read(BASE, "", "auth 1\n1 sha256 \"of-our-own\"\n");
    assert!(quoted.complaints.iter().any(|one| one.code == "quoted"), "{:#?}", quoted.complaints);
    assert_eq!(masked(FileKind::Haresources, "h1 db::-u::root::-p::hidden"), "h1 db::-u::root::-p::******");
}
