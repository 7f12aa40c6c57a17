//! Tests that `hearth import keepalived` reads files and runs scripts by keepalived's rules.

use super::import::{read_output, run_import};
use std::os::unix::fs::PermissionsExt;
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
            // Another test may have forked while the file was open for writing, and it could not be executed then.
            if text.starts_with("#!") {
                let installed = Command::new("install").arg(&path).arg(path.with_extension("")).status().unwrap();
                assert!(installed.success());
            }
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

    /// Runs a generated script as on `node`, and returns its exit code and output.
    fn run(&self, script: &str, node: &str, args: &[&str]) -> (i32, String) {
        let mut command = Command::new(self.directory.path().join("new/keepalived").join(script));
        command.env("PATH", format!("{}:/usr/bin:/bin", self.directory.path().display()));
        let output = command.args(args).env("HA_CURHOST", node).env("HOME", "/nowhere").output().unwrap();
        (output.status.code().unwrap(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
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
    let line = "192.0.2.1/32/eth0 priority::one=255::two=100 nopreempt::two prefers::/etc/ha.d/keepalived/check-1 weight::two=2";
    imported.assert_contains("haresources", &[line]);
    imported.assert_contains(
        "ha.cf",
        &["interface eth0 two=enp1s0", "ucast eth0 198.51.100.2 ", "initdead 23", "garp_refresh 5", "fall 4 prefers::"],
    );
    assert_eq!(imported.run("check-1", "one", &[]), (0, String::new()), "priority 255 does not run the script");
}

#[test]
fn virtual_macs_with_one_router_id_get_different_names() {
    let six = instance(1, "use_vmac").replace("v1", "six").replace("192.0.2.1", "2001:db8::1");
    let imported = Imported::new(&(instance(1, "use_vmac") + &six), &[]);
    imported
        .assert_contains("haresources", &["::vrrp.1::eth0::00:00:5e:00:01:01", "::vrrp6.1::eth0::00:00:5e:00:02:01"]);
}

/// Harm: a check finds the shell that runs it, or a shell changes its arguments, and a dead service keeps the address.
#[test]
fn a_check_replaces_the_generated_script_and_gets_its_arguments_unchanged() {
    let probe = "#!/bin/sh\nprintf '[%s]' \"$@\" \"$PPID\" \"$IDS\" \"$HOME\"; exit 3";
    // These replacements let the test run without root, and without particular accounts.
    let getent = "#!/bin/sh\n[ $3 = www ] && echo www:x:73: || echo $3:x:71:72:A shop:/srv/$3:/bin/sh";
    let setpriv = "#!/bin/sh\nexport IDS=\"$1 $2 $3 $4 $5 $6\"; shift 6; exec \"$@\"";
    let conf = with_check("script_user shop www", "script \"DIR/probe a&b $x 'c d' >e\" dropped");
    let imported = Imported::new(&conf, &[("probe.in", probe), ("getent.in", getent), ("setpriv.in", setpriv)]);

    let expected = format!("[a&b][$x][c d][>e][{}][--reuid 71 --regid 73 --groups 73][/srv/shop]", std::process::id());
    assert_eq!(imported.run("check-1", "one", &[]), (3, expected));
}

/// Harm: whoever can edit a script that keepalived had disabled becomes root.
#[test]
fn script_security_skips_a_script_that_others_can_change() {
    let conf = |script: &str| with_check("script_user root;;enable_script_security", &format!("script {script}"));
    assert_eq!(Imported::new(&conf("false"), &[]).run("check-1", "one", &[]), (1, String::new()));

    let imported = Imported::new(&conf("DIR/bin/probe"), &[("bin/probe.in", "#!/bin/sh\nexit 3")]);
    std::fs::set_permissions(imported.directory.path().join("bin"), std::fs::Permissions::from_mode(0o777)).unwrap();
    let (code, output) = imported.run("check-1", "one", &[]);
    assert!(code == 0 && output.contains("users other than root"), "{code}: {output}");
}

#[test]
fn notify_scripts_get_keepaliveds_arguments_and_are_not_repeated() {
    let conf = instance(1, "notify_master \"DIR/tell up\" root;;notify DIR/tell root")
        + "vrrp_sync_group all {;;group { v1 };;notify DIR/tell root;;}";
    let imported = Imported::new(&conf, &[("tell.in", "#!/bin/sh\necho \"$*\"; exit 1")]);
    let calls = "up\nINSTANCE v1 MASTER 98\nGROUP all MASTER 0\n".to_owned();
    assert_eq!(imported.run("notify-1", "two", &["INSTANCE", "all", "MASTER", "98"]), (0, calls));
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
