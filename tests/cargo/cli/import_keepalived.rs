//! Tests that `hearth import keepalived` reads files and commands by keepalived's rules.

use super::import::{read_output, run_import};
use std::process::Command;

/// The directory in which a pair was imported, and the report.
struct Imported {
    directory: tempfile::TempDir,
    report: String,
}

impl Imported {
    /// Imports one text for the nodes `one` and `two`. In all files, `;;` ends a line and `DIR` is their directory.
    fn new(conf: &str, other_files: &[(&str, &str)]) -> Imported {
        let directory = tempfile::tempdir().unwrap();
        for (name, text) in other_files.iter().chain([&("k.conf", conf)]) {
            let path = directory.path().join(name);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(&path, text.replace(";;", "\n").replace("DIR", directory.path().to_str().unwrap())).unwrap();
        }
        let (code, report) = run_import(directory.path(), &[], &["keepalived", "one=k.conf", "two=k.conf"]);
        assert_eq!(code, Some(0), "{report}");
        Imported { directory, report }
    }

    /// Asserts that a generated file contains each text, if runs of white space count as one space.
    fn assert_contains(&self, file: &str, parts: &[&str]) {
        let text = read_output(self.directory.path(), file);
        let text = text.split_whitespace().filter(|word| *word != "\\").collect::<Vec<_>>().join(" ");
        for part in parts {
            assert!(text.contains(part), "`{part}` is missing in {text}\n{}", self.report);
        }
    }

    /// Returns the `script` lines of ha.cf without their directive, and with `DIR` in place of the directory.
    fn script_lines(&self) -> Vec<String> {
        let ha_cf = read_output(self.directory.path(), "ha.cf").replace(self.directory.path().to_str().unwrap(), "DIR");
        ha_cf.lines().filter_map(|line| line.strip_prefix("script ")).map(String::from).collect()
    }
}

fn instance(number: u8, lines: &str) -> String {
    format!(
        "vrrp_instance v{number} {{;;interface eth0;;virtual_router_id {number};;virtual_ipaddress {{ 192.0.2.{number} }};;{lines};;}};;"
    )
}

fn with_check(globals: &str, script: &str) -> String {
    format!(
        "global_defs {{;;{globals};;}};;vrrp_script shop {{;;{script};;}};;{}",
        instance(1, "track_script { shop }")
    )
}

/// Harm: the addresses of an included file or a variable are lost without a word.
#[test]
fn includes_variables_and_unclosed_blocks_yield_every_address() {
    let conf = format!(
        "$NET=192.0.2;;$BODY= \\;;interface eth0 \\;;virtual_router_id 9;;include s*/{{a,b}}/[0-9].conf#all;;include spare/*;;\
         vrrp_instance last;;{{;;$BODY;;@two state master;;nopreempt;;virtual_ipaddress {{;;${{NET}}.9 ! open;;{}",
        "}"
    );
    let files =
        [("sites/a/1.conf", &*instance(1, "")), ("sites/b/2.conf", &instance(2, "")), ("spare/.old", &instance(3, ""))];
    let imported = Imported::new(&conf, &files);
    imported.assert_contains("haresources", &["192.0.2.1/32/eth0", "192.0.2.2/32/eth0", "192.0.2.9/32/eth0"]);
    imported.assert_contains("ha.cf", &["auto_failback off"]);
    assert!(!read_output(imported.directory.path(), "haresources").contains("192.0.2.3"));
    assert!(imported.report.contains("Verdict: same"), "{}", imported.report);
}

#[test]
fn priorities_weights_and_interfaces_may_differ_between_nodes() {
    let lines = "@one state MASTER;;@two nopreempt;;@two interface enp1s0;;track_script { weak };;garp_master_refresh 5;;\
                 @one unicast_peer { 198.51.100.2/24 };;@two unicast_peer { 198.51.100.1/24 }";
    let conf = "global_defs { vrrp_startup_delay 20 };;vrrp_script weak {;;script /bin/sh;;weight 2;;};;".to_owned();
    let imported = Imported::new(&(conf + &instance(1, lines)), &[]);
    let line = "192.0.2.1/32/eth0 priority::one=255::two=100 nopreempt::two prefers::script:weak weight::two=2";
    imported.assert_contains("haresources", &[line]);
    imported.assert_contains(
        "ha.cf",
        &["interface eth0 two=enp1s0", "ucast eth0 198.51.100.2 ", "initdead 23", "garp_refresh 5", "fall 4 prefers::"],
    );
    assert_eq!(imported.script_lines(), ["weak node=two /bin/sh"], "priority 255 does not run the script");
}

#[test]
fn virtual_macs_with_one_router_id_get_different_names() {
    let six = instance(1, "use_vmac").replace("v1", "six").replace("192.0.2.1", "2001:db8::1");
    let imported = Imported::new(&(instance(1, "use_vmac") + &six), &[]);
    imported
        .assert_contains("haresources", &["::vrrp.1::eth0::00:00:5e:00:01:01", "::vrrp6.1::eth0::00:00:5e:00:02:01"]);
}

/// Harm: a check gets other arguments or more privileges than under keepalived.
#[test]
fn a_check_keeps_its_name_its_user_and_its_arguments() {
    let conf =
        with_check("script_user shop www;;enable_script_security", r#"script "/bin/sh a&b $STATE 'c #d' >e" dropped"#);
    let lines = Imported::new(&conf, &[]).script_lines();
    assert_eq!(lines, ["shop user=shop:www secure=yes /bin/sh 'a&b' '$STATE' 'c #d' '>e'"]);
}

#[test]
fn notify_scripts_get_keepaliveds_arguments() {
    let conf = instance(1, "notify_master \"/bin/echo up\" root;;@two notify /bin/echo")
        + "vrrp_sync_group all {;;group { v1 };;@two notify /bin/true;;}";
    let imported = Imported::new(&conf, &[]);
    imported.assert_contains("haresources", &["notify::script:all"]);
    let expected = [
        "all state=MASTER user=root /bin/echo up",
        "all node=two /bin/echo INSTANCE v1 $STATE $PRIORITY",
        "all node=two /bin/true GROUP all $STATE 0",
    ];
    assert_eq!(imported.script_lines(), expected);
}

fn virtual_server(real_servers: &str) -> String {
    format!("virtual_server 192.0.2.1 3306 {{;;delay_loop 2;;lb_kind DR;;{real_servers};;}};;")
}

/// Harm: both nodes forward their writes to the first database, or the address stays with a dead one.
#[test]
fn a_virtual_server_that_only_tests_its_own_node_becomes_a_check() {
    let real = "@one real_server 192.0.2.11 3306 {;;@two real_server 192.0.2.12 3306 {;;notify_down DIR/resign;;TCP_CHECK { };;}";
    let conf = instance(1, "@one priority 110") + &virtual_server(real);
    let imported = Imported::new(&conf, &[("resign", "pkill keepalived")]);
    imported.assert_contains("haresources", &["needs::127.0.0.1:3306"]);
    imported.assert_contains("ha.cf", &["auto_failback off", "fall 2 needs::127.0.0.1:3306"]);
    assert!(imported.report.contains("Verdict: changed behaviour (local-real-server)"), "{}", imported.report);
    assert!(!read_output(imported.directory.path(), "haresources").contains("ldirectord"));

    let harmless = Imported::new(&conf, &[("resign", "logger the database is down")]);
    let haresources = read_output(harmless.directory.path(), "haresources");
    assert!(!haresources.contains("needs::") && !haresources.contains("ldirectord"), "{haresources}");
}

/// Harm: every real server is judged by the check of the first one.
#[test]
fn each_real_server_keeps_its_own_misc_check() {
    let real = |number: u8| {
        format!(
            "real_server 192.0.2.{number} 3306 {{;;MISC_CHECK {{;;misc_path \"/bin/sh -c 'exit {number}'\";;user root;;}};;}};;"
        )
    };
    let imported = Imported::new(&(instance(1, "") + &virtual_server(&(real(11) + &real(12)))), &[]);
    let script = "keepalived/misc-192_0_2_1-3306";
    imported.assert_contains("lvs-v1.cf", &[&format!("checktype=external checkcommand=\"/etc/ha.d/{script}\"")]);
    assert!(imported.report.contains("Verdict: same"), "{}", imported.report);

    for number in [11, 12] {
        let mut check = Command::new("sh");
        check.arg(imported.directory.path().join("new").join(script));
        let status = check.args(["192.0.2.1", "3306", &format!("192.0.2.{number}"), "3306"]).status().unwrap();
        assert_eq!(status.code(), Some(number));
    }
}

#[test]
fn keywords_that_keepalived_ignores_are_no_change() {
    let conf = "global_defs {;;vrrp_no_such_option 1;;use_symlink_paths;;};;".to_owned()
        + &instance(1, "smtp_alter;;vrrp_strict;;notify_down /bin/true");
    let report = Imported::new(&conf, &[]).report;
    assert!(report.contains("Verdict: same") && report.contains("smtp_alter"), "{report}");
}

/// Harm: a router pair loses its gateway on one of its networks.
#[test]
fn a_link_local_address_is_kept_on_each_of_its_interfaces() {
    let conf = instance(1, "").replace("192.0.2.1", ";;fe80::1/64 dev eth0;;fe80::1/64 dev eth1;;");
    Imported::new(&conf, &[]).assert_contains("haresources", &["fe80::1/64/eth0", "fe80::1/64/eth1"]);
}

/// Harm: a script stops keepalived to give up the address, but the address stays because hearthd is serving it.
#[test]
fn a_script_that_stops_keepalived_through_another_makes_the_groups_need_a_stand_in() {
    let conf = with_check("", "script \"/bin/sh DIR/watch\"") + &instance(2, "");
    let files =
        [("watch", "pidof shop || \"$(dirname \"$0\")\"/resign.sh"), ("resign.sh", "systemctl stop keepalived")];
    let imported = Imported::new(&conf, &files);
    assert_eq!(read_output(imported.directory.path(), "haresources").matches("needs::process:keepalived").count(), 2);
    imported.assert_contains("keepalived/stand-in.conf", &["ExecStart=/bin/sh /etc/ha.d/keepalived/stand-in"]);

    let harmless = Imported::new(&conf, &files[..1]);
    assert!(!harmless.directory.path().join("new/keepalived/stand-in").exists());
}

/// Harm: the last of three nodes gives up the address that it served under keepalived.
#[test]
fn three_nodes_with_routes_and_hooks_need_no_majority() {
    let directory = tempfile::tempdir().unwrap();
    let hook_only = "vrrp_instance cloud {;;interface eth0;;virtual_router_id 2;;notify /bin/true;;}";
    let conf = (instance(1, "use_vmac;;virtual_routes { 198.51.100.0/24 dev eth0 }") + hook_only).replace(";;", "\n");
    let (code, report) = run_import(directory.path(), &[("k", &conf)], &["keepalived", "a=k", "b=k", "c=k"]);
    assert!(code == Some(0) && report.contains("Verdict: same"), "{report}");
    assert!(read_output(directory.path(), "ha.cf").contains("\nquorum no\n"));
}

/// Harm: a node that boots alone serves after the default of 10 s, and under keepalived after 3.6 s.
#[test]
fn a_node_that_boots_alone_waits_no_longer_than_under_keepalived() {
    let imported = Imported::new(&instance(1, ""), &[]);
    let ha_cf = read_output(imported.directory.path(), "ha.cf");
    let value = |directive: &str| ha_cf.lines().find_map(|line| line.strip_prefix(directive));
    assert!(value("initdead").is_some() && value("initdead") == value("deadtime"), "{ha_cf}");
}
