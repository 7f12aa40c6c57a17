//! Tests that the files which an import writes pass `hearth check`.

use super::import::{COROSYNC_CONF, run_import};
use std::path::{Path, PathBuf};
use std::process::Command;

/// The errors that depend on the machine on which the files are checked.
const HOST_ERRORS: [&str; 3] = ["no-alert-script", "no-stonith-program", "unresolvable"];

/// Imports into a new directory. Returns false if the import refuses, and otherwise asserts that the check passes.
fn imports_and_passes(files: &[(&str, &str)], args: &[&str]) -> bool {
    let directory = tempfile::tempdir().unwrap();
    let (code, report) = run_import(directory.path(), files, args);
    let output = directory.path().join("new");
    if code != Some(0) {
        assert!(code == Some(6) && !output.exists(), "{report}");
        return false;
    }

    std::fs::write(output.join("nodeinfo"), "h1\n").unwrap();
    let check =
        Command::new(env!("CARGO_BIN_EXE_hearth")).args(["check", "--json", "-d"]).arg(&output).output().unwrap();
    let result: serde_json::Value = serde_json::from_slice(&check.stdout).unwrap();
    for diagnostic in result["complaints"].as_array().unwrap().iter().filter(|each| each["level"] == "error") {
        assert!(HOST_ERRORS.iter().any(|code| diagnostic["code"] == *code), "{diagnostic}\n{files:?}\n{report}");
    }
    true
}

fn samples(manager: &str) -> Vec<PathBuf> {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/namespaces/judge").join(manager).join("clusters");
    directory.read_dir().unwrap().map(|entry| entry.unwrap().path()).collect()
}

#[test]
fn all_sample_clusters_are_imported_and_pass() {
    for cluster in samples("keepalived").iter().filter(|path| path.is_dir()) {
        let nodes = ["h1", "h2", "h3"].map(|node| (node, cluster.join(format!("{node}.conf"))));
        let nodes =
            nodes.iter().filter(|(_, path)| path.exists()).map(|(node, path)| format!("{node}={}", path.display()));
        let args: Vec<String> = std::iter::once("keepalived".to_owned()).chain(nodes).collect();
        assert!(imports_and_passes(&[], &args.iter().map(String::as_str).collect::<Vec<_>>()), "{cluster:?}");
    }

    for cluster in samples("pacemaker") {
        let cib = std::fs::read_to_string(&cluster).unwrap();
        let third = if cib.contains("h3") { "node {\nname: h3\nring0_addr: 192.0.2.3\n}\n" } else { "" };
        let corosync = COROSYNC_CONF.replace("db", "h").replace("nodelist {\n", &format!("nodelist {{\n{third}"));
        assert!(imports_and_passes(&[("c", &corosync), ("cib", &cib)], &["pacemaker", "c", "cib"]), "{cluster:?}");
    }
}

/// Harm: the verdict is "same behaviour", and hearthd does not start after the old manager has been stopped.
#[test]
fn odd_values_are_refused_or_pass() {
    let lines = [
        "advert_int 0.01",
        "advert_int 255",
        "preempt_delay 99999999999",
        "garp_master_refresh 0.1",
        "unicast_peer {\n192.0.2.1\n}",
        "unicast_peer {\n224.0.0.5\n}",
        "virtual_ipaddress {\n192.0.2.0/24\n}",
        "virtual_ipaddress {\n127.0.0.1/8\n}",
        "virtual_ipaddress {\n0.0.0.0\n}",
        "virtual_ipaddress {\n192.0.2.9/24 dev a-name-that-is-too-long\n}",
        "virtual_ipaddress {\n192.0.2.9/24 label eth0:a-label-that-is-too-long\n}",
        "virtual_ipaddress {\n192.0.2.9/24 brd ::1\n}",
        "use_vmac a-name-that-is-too-long",
        "track_interface {\neth1 weight 254\n}",
        "notify \"/bin/echo \u{200b}\"",
        "}\nvirtual_server 192.0.2.1 80 {\nlb_algo none\nreal_server 192.0.2.11 80 {\n}",
        "}\nvirtual_server 192.0.2.1 80 {\nlb_kind DR\nreal_server 2001:db8::1 81 {\n}",
    ];
    let accepted = lines.iter().filter(|line| {
        let conf = format!(
            "vrrp_instance a {{\ninterface eth0\nvirtual_router_id 1\nvirtual_ipaddress {{\n192.0.2.1\n}}\n{line}\n}}\n"
        );
        imports_and_passes(&[("k", &conf)], &["keepalived", "h1=k", "h2=k"])
    });
    assert!((1..lines.len()).contains(&accepted.count()));
}
