//! `hearth check --json`: a program sees what was understood, in the members that docs/cli.md names.

use serde_json::Value;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

const HA_CF: &str = "keepalive 200ms\ndeadtime 2\ninitdead 10\nmcast lo 239.0.0.1 694 1 0\nnode h1 h2\nwitness h3\n\
                     auto_failback on\n";

fn write(folder: &Path, name: &str, text: &str, mode: u32) {
    let path = folder.join(name);
    std::fs::write(&path, text).unwrap();
    std::fs::set_permissions(&path, PermissionsExt::from_mode(mode)).unwrap();
}

/// What is printed about these lines of ha.cf, and the exit code.
fn checked(more: &str) -> (Value, String, Option<i32>) {
    let folder = tempfile::tempdir().unwrap();
    write(folder.path(), "fence_test", "#!/bin/sh\n", 0o755);
    let device = format!(
        "stonith_host * {}/fence_test ip=127.0.0.9 password=hidden-from-all pcmk_host_list=h1,h2\n",
        folder.path().display()
    );
    write(folder.path(), "ha.cf", &format!("{HA_CF}{more}{device}"), 0o644);
    std::fs::create_dir(folder.path().join("resource.d")).unwrap();
    write(&folder.path().join("resource.d"), "db", "#!/bin/sh\n# status\n", 0o755);
    write(folder.path(), "haresources", "h2 127.0.0.50/8/lo db::main\nh1 127.0.0.51/8/lo\n", 0o644);
    write(folder.path(), "authkeys", "auth 1\n1 sha256 a-key-that-is-long-enough-to-be-one\n", 0o600);
    write(folder.path(), "nodeinfo", "h1\n", 0o644);
    let mut command = Command::new(env!("CARGO_BIN_EXE_hearth"));
    let output = command.env_clear().args(["check", "--json", "-d"]).arg(folder.path()).output().unwrap();
    let said = String::from_utf8_lossy(&output.stdout).into_owned();
    let value = serde_json::from_str(&said).unwrap_or_else(|error| panic!("{error}: {said}"));
    (value, said, output.status.code())
}

#[test]
fn a_script_reads_what_was_understood_and_no_secret() {
    let (value, said, exit) = checked("");
    assert_eq!(exit, Some(0), "{said}");
    let at = |pointer: &str| value.pointer(pointer).unwrap_or_else(|| panic!("no {pointer} in {said}"));
    for (pointer, wanted) in [
        ("/local", "h1"),
        ("/nodes/1/name", "h2"),
        ("/nodes/2/name", "h3"),
        ("/groups/0/nodes/0", "h2"),
        ("/groups/0/resources/0/id", "127.0.0.50/8/lo"),
        ("/groups/0/resources/1/id", "db::main"),
        ("/groups/0/resources/1/does", "heartbeat script db main"),
        ("/fence_devices/0/told/0", "ip=127.0.0.9"),
        ("/fence_devices/0/told/1", "password=***"),
    ] {
        assert_eq!(at(pointer), wanted, "{pointer} of {said}");
    }
    assert_eq!((at("/usable"), at("/nodes/2/witness")), (&Value::Bool(true), &Value::Bool(true)));
    assert_eq!(at("/groups/0/nodes").as_array().map(Vec::len), Some(2), "a witness runs nothing: {said}");
    assert!(at("/faults").as_array().is_some_and(|faults| faults.iter().any(|it| it["served"] == true)), "{said}");
    assert!(!said.contains("hidden-from-all") && !said.contains("a-key-that-is-long"), "{said}");
}

/// Harm: a script takes files for good because it found a value where there was only an error.
#[test]
fn files_that_cannot_be_used_say_so_with_their_errors() {
    let (value, said, exit) = checked("deadtme 3\n");
    assert_eq!(exit, Some(6), "{said}");
    assert_eq!((&value["usable"], &value["local"]), (&Value::Bool(false), &Value::Null));
    let wrong = value["complaints"].as_array().into_iter().flatten().find(|it| it["level"] == "error");
    let wrong = wrong.unwrap_or_else(|| panic!("no error in {said}"));
    assert_eq!((&wrong["file"], &wrong["line"]), (&Value::from("ha.cf"), &Value::from(8)), "{said}");
    assert_eq!(wrong["fix"], "deadtime", "{said}");
}

/// Every member on the list of the manual exists, and every member stands there.
#[test]
fn every_member_is_documented() {
    let manual = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/docs/cli.md")).unwrap();
    let section = manual.split("`hearth check --json` prints").nth(1).unwrap().split("\n\n`hearth").next().unwrap();
    let (value, said, _) = checked("ping 127.0.0.1\n");
    for (name, member) in value.as_object().unwrap() {
        assert!(section.contains(&format!("`{name}`")), "`{name}` is not in the manual");
        let parts = member.pointer("/0").and_then(Value::as_object);
        for part in parts.into_iter().flat_map(|parts| parts.keys()) {
            assert!(section.contains(&format!("`{part}`")), "`{name}[].{part}` is not in the manual: {said}");
        }
    }
}
