//! Tests of the files that `hearth import` writes, and of the input that it refuses.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

const KEEPALIVED_CONF: &str = "vrrp_script proxy {\n script \"killall -0 haproxy\"\n interval 2\n fall 3\n}\n\
    vrrp_instance web {\n interface eth0\n virtual_router_id 7\n priority PRIORITY\n preempt_delay 30\n\
    virtual_ipaddress {\n 192.0.2.50/24\n }\n track_script {\n proxy\n }\n}\n";
const COROSYNC_CONF: &str = "totem {\n cluster_name: shop\n token: 5000\n}\nnodelist {\n node {\n name: db1\n \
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
        let check = "needs::/etc/ha.d/keepalived/check-1";
        let expected = format!("lb2,lb1 name::web 192.0.2.50/24/eth0 priority::lb2=110::lb1=90 {check}");
        assert!(haresources.contains(&expected), "{haresources}");
        for line in ["auto_failback on 30".to_owned(), format!("monitor 2 {check}"), format!("fall 3 {check}")] {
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
    assert!(code == Some(6) && output.contains("hearth-shared-disk(7)"), "{code:?}: {output}");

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
