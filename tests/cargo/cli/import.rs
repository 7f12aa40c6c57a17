//! Tests of the files that `hearth import` writes, and of the input that it refuses.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

const KEEPALIVED_CONF: &str = "vrrp_script proxy {\n script \"killall -0 haproxy\"\n interval 2\n fall 3\n}\n\
    vrrp_instance web {\n interface eth0\n virtual_router_id 7\n priority PRIORITY\n preempt_delay 30\n\
    virtual_ipaddress {\n 192.0.2.50/24\n }\n track_script {\n proxy\n }\n}\n";
pub(super) const COROSYNC_CONF: &str = "totem {\n cluster_name: shop\n token: 5000\n}\nnodelist {\n node {\n name: db1\n \
    ring0_addr: 192.0.2.1\n }\n node {\n name: db2\n ring0_addr: 192.0.2.2\n }\n}\nquorum {\n two_node: 1\n}\n";

/// Writes the files, runs `hearth import` in their directory, and returns its exit code and all output.
pub(super) fn run_import(directory: &Path, files: &[(&str, &str)], args: &[&str]) -> (Option<i32>, String) {
    for (name, text) in files {
        std::fs::write(directory.join(name), text).unwrap();
    }
    let mut command = Command::new(env!("CARGO_BIN_EXE_hearth"));
    let output = command.current_dir(directory).arg("import").args(args).args(["--output", "new"]).output().unwrap();
    (output.status.code(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
}

fn import_keepalived(directory: &Path, first: &str) -> (Option<i32>, String) {
    let (first, second) = (first.replace("PRIORITY", "90"), KEEPALIVED_CONF.replace("PRIORITY", "110"));
    run_import(directory, &[("1.conf", &first), ("2.conf", &second)], &["keepalived", "lb1=1.conf", "lb2=2.conf"])
}

pub(super) fn read_output(directory: &Path, name: &str) -> String {
    std::fs::read_to_string(directory.join("new").join(name)).unwrap()
}

#[test]
fn priorities_checks_and_preempt_delay_are_translated_even_with_bom_and_crlf() {
    for text in [KEEPALIVED_CONF.to_owned(), format!("\u{feff}{}", KEEPALIVED_CONF.replace('\n', "\r\n"))] {
        let directory = tempfile::tempdir().unwrap();
        let (code, output) = import_keepalived(directory.path(), &text);
        assert_eq!(code, Some(0), "{output}");

        let (ha_cf, haresources) =
            (read_output(directory.path(), "ha.cf"), read_output(directory.path(), "haresources"));
        let check = "needs::script:proxy";
        let expected = format!("lb2,lb1 name::web 192.0.2.50/24/eth0 priority::lb2=110::lb1=90 {check}");
        assert!(haresources.contains(&expected), "{haresources}");
        let lines = ["auto_failback on 30", "script proxy killall -0 haproxy"].map(String::from);
        for line in lines.into_iter().chain([format!("monitor 2 {check}"), format!("fall 3 {check}")]) {
            assert!(ha_cf.lines().any(|actual| actual == line), "`{line}` is missing in {ha_cf}");
        }
        let key = std::fs::metadata(directory.path().join("new/authkeys")).unwrap();
        assert_eq!(key.permissions().mode() & 0o777, 0o600);
    }
}

#[test]
fn an_unsupported_statement_is_refused_with_its_line_and_nothing_is_written() {
    let directory = tempfile::tempdir().unwrap();
    let (code, output) = import_keepalived(directory.path(), &format!("\nbfd_instance link {{\n}}\n{KEEPALIVED_CONF}"));
    assert!(code == Some(6) && output.contains("1.conf:2") && output.contains("BFD"), "{code:?}: {output}");
    assert!(!directory.path().join("new/ha.cf").exists());
}

#[test]
fn an_existing_file_is_never_overwritten() {
    let directory = tempfile::tempdir().unwrap();
    std::fs::create_dir(directory.path().join("new")).unwrap();
    std::fs::write(directory.path().join("new/haresources"), "mine").unwrap();
    let (code, output) = import_keepalived(directory.path(), KEEPALIVED_CONF);
    assert!(code != Some(0) && output.contains("haresources"), "{output}");
    assert_eq!(read_output(directory.path(), "haresources"), "mine");
}

#[test]
fn corosync_becomes_ha_cf_and_sbd_points_to_the_shared_disk() {
    let pacemaker = |directory: &Path, cib: &str| {
        run_import(directory, &[("corosync.conf", COROSYNC_CONF), ("cib", cib)], &["pacemaker", "corosync.conf", "cib"])
    };
    let directory = tempfile::tempdir().unwrap();
    let (code, output) = pacemaker(directory.path(), "primitive sbd stonith:fence_sbd\n");
    assert!(code == Some(6) && output.contains("hearth-fencing(7)"), "{code:?}: {output}");

    let (code, output) = pacemaker(directory.path(), "primitive shop Dummy\n");
    assert_eq!(code, Some(0), "{output}");
    let ha_cf = read_output(directory.path(), "ha.cf");
    for part in ["cluster shop\n", "node db1 db2\n", " 192.0.2.2\n", "deadtime 5000ms\n"] {
        assert!(ha_cf.contains(part), "`{part}` is missing in {ha_cf}");
    }
    assert!(read_output(directory.path(), "resources.crm").contains("primitive shop"));
}

/// Harm: a cluster without sbd cannot be imported, because its CIB states that the watchdog timeout is off.
#[test]
fn only_a_watchdog_timeout_other_than_zero_counts_as_sbd() {
    for (timeout, expected_code) in [("0", 0), ("10s", 6)] {
        let directory = tempfile::tempdir().unwrap();
        let cib = format!("primitive shop Dummy\nproperty stonith-watchdog-timeout={timeout}\n");
        let files = [("corosync.conf", COROSYNC_CONF), ("cib", &cib)];
        let (code, output) = run_import(directory.path(), &files, &["pacemaker", "corosync.conf", "cib"]);
        assert_eq!(code, Some(expected_code), "{output}");
        assert_eq!(output.contains("sbd is not used"), expected_code != 0, "{output}");
    }
}

/// Harm: the password of a check or a fence device leaks through a preview that is pasted into a ticket, or through a
/// world-readable file.
#[test]
fn passwords_are_only_in_files_that_others_cannot_read() {
    let scripts = "global_defs {\n script_user root\n}\n\
        vrrp_script cache {\n script \"/usr/bin/redis-cli -a hushcache ping\"\n}\n\
        vrrp_script page {\n script \"curl -H 'Authorization: Bearer hushpage' http://127.0.0.1/\"\n}\n";
    let hook = "cache\n page\n }\n notify_master \"/bin/tell --token hushhook\"\n}";
    let keepalived_conf =
        scripts.to_owned() + &KEEPALIVED_CONF.replace("PRIORITY", "100").replace("proxy\n }\n}", hook);
    let cib = "primitive pdu stonith:fence_apc params ip=192.0.2.9 cookie=hushpdu pcmk_host_list=\"db1 db2\"\n\
        primitive db ocf:heartbeat:mysql params replication_passwd=\"hush db\"\n";
    let files = [("k.conf", keepalived_conf.as_str()), ("corosync.conf", COROSYNC_CONF), ("cib", cib)];

    for (args, passwords) in [
        (["keepalived", "lb1=k.conf", "lb2"], &["hushcache", "hushpage", "hushhook"][..]),
        (["pacemaker", "corosync.conf", "cib"], &["hushpdu", "hush db"]),
    ] {
        let directory = tempfile::tempdir().unwrap();
        let (code, report) = run_import(directory.path(), &files, &args);
        assert_eq!(code, Some(0), "{report}");

        let mut command = Command::new(env!("CARGO_BIN_EXE_hearth"));
        let preview = command.current_dir(directory.path()).args(["import"]).args(args).arg("-v").output().unwrap();
        let shown = report + &String::from_utf8_lossy(&[preview.stdout, preview.stderr].concat());
        assert!(shown.contains("Passwords are masked") && !shown.contains("hush"), "{shown}");

        for password in passwords {
            let found =
                Command::new("grep").args(["-rl", password]).arg(directory.path().join("new")).output().unwrap();
            let paths = String::from_utf8(found.stdout).unwrap();
            assert!(!paths.is_empty(), "{password} was lost");
            for path in paths.lines() {
                assert_eq!(std::fs::metadata(path).unwrap().permissions().mode() & 0o077, 0, "{path}");
            }
        }
    }
}

/// Imports a Pacemaker cluster, and returns the exit code, the output, and resources.crm if it was written.
fn import_pacemaker(corosync_conf: &str, cib: &str) -> (Option<i32>, String, String) {
    let directory = tempfile::tempdir().unwrap();
    let files = [("corosync.conf", corosync_conf), ("cib", cib)];
    let (code, output) = run_import(directory.path(), &files, &["pacemaker", "corosync.conf", "cib"]);
    // The verdict names this change unless the machine happens to have an address in the network of the nodes.
    let output = output.replace("changed behaviour (heartbeat-interface)", "same behaviour");
    let output = output.replace("heartbeat-interface, ", "").replace(", heartbeat-interface", "");
    let written = ["ha.cf", "authkeys", "resources.crm"].map(|name| directory.path().join("new").join(name));
    (code, output, written.iter().filter_map(|path| std::fs::read_to_string(path).ok()).collect())
}

/// Harm: a migration stops Corosync, and every node that has GFS2 mounted hangs.
#[test]
fn resources_that_need_corosync_are_impossible() {
    for agent in [
        "ocf:pacemaker:controld",
        "systemd:dlm.service",
        "Filesystem params device=/dev/sdb directory=/srv fstype=gfs2",
    ] {
        let (code, output, _) =
            import_pacemaker(COROSYNC_CONF, &format!("primitive shop Dummy\nprimitive locks {agent}\n"));
        assert!(code == Some(6) && output.contains("cib:2: `locks` needs Corosync"), "{output}");
        assert!(output.contains("Verdict: impossible"), "{output}");
    }
}

/// Harm: settings that never had an effect prevent the import, or begin to have one after it.
#[test]
fn what_pacemaker_ignores_is_left_out_and_the_state_of_agents_is_kept() {
    let cib = "node db1 attributes master-db=1001\nnode db2\nnode retired\n\
        primitive db pgsqlms params target-role=Stopped meta resource-stickines=5 op monitor interval=5 on_fail=block\n\
        ms dbs db\nprimitive pdu stonith:fence_apc params pcmk_host_list=db1\nlocation apart pdu -inf: db1\n\
        property stonith-enabled=false network-delay=3\nproperty replication: db_SOURCE=db1\n";
    let (code, output, files) = import_pacemaker(COROSYNC_CONF, cib);
    assert_eq!(code, Some(0), "{output}");
    for word in ["retired", "target-role", "stickines", "on_fail", "pdu", "network-delay"] {
        assert!(!files.contains(word), "`{word}` is in {files}");
    }
    for part in ["master-db=1001", "db_SOURCE=db1", "op monitor interval=5\n"] {
        assert!(files.contains(part), "`{part}` is missing in {files}");
    }
    assert!(output.contains("cib:4: Pacemaker ignores `on_fail`"), "{output}");
}

/// Harm: the cluster reacts differently to its next failure, and the import did not report that.
#[test]
fn each_change_in_behaviour_has_a_name() {
    let cib = "primitive shop Dummy op monitor interval=5 op migrate_to on-fail=block\n\
        property stonith-enabled=false start-failure-is-fatal=false\n";
    let (code, output, _) = import_pacemaker(COROSYNC_CONF, cib);
    assert_eq!(code, Some(0), "{output}");
    for change in
        ["[on-fail] cib:1:", "[start-failure-is-fatal] cib:2:", "[wait-for-all] ", "Verdict: changed behaviour ("]
    {
        assert!(output.contains(change), "`{change}` is missing in {output}");
    }
}

#[test]
fn fencing_without_a_device_is_one_change() {
    let (_, output, _) = import_pacemaker(COROSYNC_CONF, "primitive shop Dummy\nproperty stonith-enabled=true\n");
    assert!(output.contains("Verdict: changed behaviour (no-fence-device, wait-for-all)"), "{output}");
}

#[test]
fn the_turns_of_a_fenced_pair_are_named_but_are_no_change() {
    let cib = "primitive shop Dummy\nprimitive pdu stonith:fence_apc params pcmk_host_list=\"db1 db2\"\n";
    let (_, output, _) = import_pacemaker(COROSYNC_CONF, cib);
    assert!(output.contains("[fence-turn] ") && output.contains("Verdict: same behaviour"), "{output}");
}

/// Harm: a generous limit for the device silently becomes five minutes of waiting for a turn.
#[test]
fn a_long_turn_is_a_change() {
    let device = "primitive shop Dummy\nprimitive pdu stonith:fence_apc params pcmk_host_list=\"db1 db2\"";
    for timeout in ["\nproperty stonith-timeout=300s", " pcmk_reboot_timeout=480"] {
        let (_, output, _) = import_pacemaker(COROSYNC_CONF, &format!("{device}{timeout}\n"));
        assert!(output.contains("Verdict: changed behaviour (fence-turn)"), "{output}");
    }
}

fn unfenced_corosync_conf(count: u8) -> String {
    let node = |number| format!("node {{\nname: db{number}\nring0_addr: 192.0.2.{number}\n}}\n");
    format!("totem {{\ncrypto_cipher: aes256\n}}\nnodelist {{\n{}}}\n", (1..=count).map(node).collect::<String>())
}

/// Harm: the import lets two nodes mount a disk without asking, or ends its failover without saying so.
#[test]
fn data_fails_over_without_fencing_only_if_that_is_accepted() {
    let disk = "primitive store Filesystem params device=/dev/sdb1 directory=/srv fstype=ext4\n";
    let role = "primitive db pgsqlms\nms store db\n";
    let declared = "primitive store systemd:queue meta data=true\n";
    for (count, resources) in [2, 3].into_iter().flat_map(|count| [disk, role, declared].map(|text| (count, text))) {
        for is_accepted in [false, true] {
            let (conf, cib) = (unfenced_corosync_conf(count), format!("{resources}property stonith-enabled=false\n"));
            let (output, ha_cf) = import_with_consent(&conf, &cib, is_accepted);
            let is_named = output.lines().any(|line| line.contains("[wait-for-proof]") && line.contains("store"));
            let is_written = ha_cf.contains("unfenced_takeover yes\n");
            assert_eq!((is_named, is_written), (!is_accepted, is_accepted), "{count} nodes, {cib}{output}");
        }
    }
}

/// Harm: the option weakens a cluster that does not need it, or makes its files invalid.
#[test]
fn a_fenced_disk_and_a_pair_without_data_need_no_consent() {
    let fenced = "primitive store Filesystem params device=/dev/sdb1 directory=/srv fstype=ext4\n\
        primitive pdu stonith:fence_apc params pcmk_host_list=\"db1 db2\"\n";
    let share = "primitive store Filesystem params device=filer:/www directory=/srv fstype=nfs\n\
        property stonith-enabled=false\n";
    for (cib, is_accepted) in [(fenced, false), (fenced, true), (share, false), (share, true)] {
        let (output, ha_cf) = import_with_consent(COROSYNC_CONF, cib, is_accepted);
        assert!(!output.contains("wait-for-proof") && !ha_cf.contains("unfenced_takeover"), "{cib}{output}");
    }
}

/// Imports a Pacemaker cluster, with `--accept unfenced-takeover` if `is_accepted`. Returns the output and ha.cf.
fn import_with_consent(corosync_conf: &str, cib: &str, is_accepted: bool) -> (String, String) {
    let directory = tempfile::tempdir().unwrap();
    let mut args = vec!["pacemaker", "corosync.conf", "cib"];
    args.extend(is_accepted.then_some("--accept=unfenced-takeover"));
    let (code, output) = run_import(directory.path(), &[("corosync.conf", corosync_conf), ("cib", cib)], &args);
    assert_eq!(code, Some(0), "{output}");
    (output, read_output(directory.path(), "ha.cf"))
}

/// Harm: an imported unfenced cluster of three does not fail over, or sends its heartbeats unencrypted.
#[test]
fn unfenced_takeover_and_encryption_are_carried_over() {
    let (code, output, files) =
        import_pacemaker(&unfenced_corosync_conf(3), "primitive shop Dummy\nproperty stonith-enabled=false\n");
    assert_eq!(code, Some(0), "{output}");
    assert!(files.contains("unfenced_takeover yes\n") && files.contains("1 aes-siv "), "{output}");
}

/// Harm: the import succeeds, but its files check for other text than the original, or hearthd refuses them.
#[test]
fn invalid_utf8_and_exceeded_limits_are_refused() {
    let conf = KEEPALIVED_CONF.replace("PRIORITY", "90");
    let latin1: Vec<u8> = conf.replace("killall -0 haproxy", "grep -q Men? /srv/page").into_bytes();
    let latin1 = latin1.into_iter().map(|byte| if byte == b'?' { 0xfc } else { byte }).collect();
    let addresses: String =
        (0..3000).map(|number| format!("10.1.{}.{}/16\n", number / 200, number % 200 + 1)).collect();
    let too_large = conf.replace("192.0.2.50/24", &addresses).into_bytes();

    for (bytes, reason) in [(latin1, "k.conf:2: script: this line is not valid UTF-8"), (too_large, "too large")] {
        let directory = tempfile::tempdir().unwrap();
        std::fs::write(directory.path().join("k.conf"), bytes).unwrap();
        let (code, report) = run_import(directory.path(), &[], &["keepalived", "lb1=k.conf", "lb2"]);
        assert!(code == Some(6) && report.contains(reason) && !directory.path().join("new").exists(), "{report}");
    }
}
