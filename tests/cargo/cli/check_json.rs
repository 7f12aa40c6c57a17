//! Tests that `hearth check --json` prints the parsed configuration and its diagnostics.

use serde_json::Value;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

const HA_CF: &str = "keepalive 200ms\ndeadtime 2\ninitdead 10\nmcast lo 239.0.0.1 694 1 0\nnode h1 h2\nwitness h3\n\
                     auto_failback on\n";

fn write_file(dir: &Path, name: &str, text: &str, mode: u32) {
    let path = dir.join(name);
    std::fs::write(&path, text).unwrap();
    std::fs::set_permissions(&path, PermissionsExt::from_mode(mode)).unwrap();
}

/// Runs the check with `extra_lines` added to ha.cf. Returns the output as JSON and as text, and the exit code.
fn check_json(extra_lines: &str) -> (Value, String, Option<i32>) {
    let dir = tempfile::tempdir().unwrap();
    write_file(dir.path(), "fence_test", "#!/bin/sh\n", 0o755);
    let device = format!(
        "stonith_host * {}/fence_test ip=127.0.0.9 password=hidden-from-all pcmk_host_list=h1,h2\n",
        dir.path().display()
    );
    write_file(dir.path(), "ha.cf", &format!("{HA_CF}{extra_lines}{device}"), 0o644);
    std::fs::create_dir(dir.path().join("resource.d")).unwrap();
    write_file(&dir.path().join("resource.d"), "db", "#!/bin/sh\n# status\n", 0o755);
    write_file(dir.path(), "haresources", "h2 127.0.0.50/8/lo db::main\nh1 127.0.0.51/8/lo\n", 0o644);
    write_file(dir.path(), "authkeys", "auth 1\n1 sha256 a-key-that-is-long-enough-to-be-one\n", 0o600);
    write_file(dir.path(), "nodeinfo", "h1\n", 0o644);

    let mut command = Command::new(env!("CARGO_BIN_EXE_hearth"));
    let output = command.env_clear().args(["check", "--json", "-d"]).arg(dir.path()).output().unwrap();
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    let value = serde_json::from_str(&text).unwrap_or_else(|error| panic!("{error}: {text}"));
    (value, text, output.status.code())
}

#[test]
fn json_contains_the_parsed_configuration_without_secrets() {
    let (value, text, exit) = check_json("");
    assert_eq!(exit, Some(0), "{text}");

    let field = |pointer: &str| value.pointer(pointer).unwrap_or_else(|| panic!("no {pointer} in {text}"));
    for (pointer, expected) in [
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
        assert_eq!(field(pointer), expected, "{pointer} of {text}");
    }

    assert_eq!((field("/usable"), field("/nodes/2/witness")), (&Value::Bool(true), &Value::Bool(true)));
    assert_eq!(field("/groups/0/nodes").as_array().map(Vec::len), Some(2), "a witness runs nothing: {text}");
    assert!(
        field("/faults").as_array().is_some_and(|faults| faults.iter().any(|fault| fault["served"] == true)),
        "{text}"
    );
    assert!(!text.contains("hidden-from-all") && !text.contains("a-key-that-is-long"), "{text}");
}

/// Harm: a script accepts an invalid configuration, because the output contains values despite the error.
#[test]
fn invalid_configuration_is_marked_unusable_and_lists_its_errors() {
    let (value, text, exit) = check_json("deadtme 3\n");
    assert_eq!(exit, Some(6), "{text}");
    assert_eq!((&value["usable"], &value["local"]), (&Value::Bool(false), &Value::Null));
    let diagnostic = value["complaints"].as_array().into_iter().flatten().find(|entry| entry["level"] == "error");
    let diagnostic = diagnostic.unwrap_or_else(|| panic!("no error in {text}"));
    assert_eq!((&diagnostic["file"], &diagnostic["line"]), (&Value::from("ha.cf"), &Value::from(8)), "{text}");
    assert_eq!(diagnostic["fix"], "deadtime", "{text}");
}

/// Harm: the check promises a quick failover for an address whose database would wait for an operator.
#[test]
fn an_address_waits_with_the_service_that_it_depends_on() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::create_dir(dir.path().join("resource.d")).unwrap();
    write_file(&dir.path().join("resource.d"), "db", "#!/bin/sh\n# status\n", 0o755);
    write_file(dir.path(), "ha.cf", HA_CF, 0o644);
    write_file(dir.path(), "haresources", "", 0o644);
    write_file(dir.path(), "authkeys", "auth 1\n1 sha256 a-key-that-is-long-enough-to-be-one\n", 0o600);
    write_file(dir.path(), "nodeinfo", "h1\n", 0o644);
    let resources = "primitive data heartbeat:db\n\
        primitive dependent IPaddr2 params ip=127.0.0.50 cidr_netmask=8 nic=lo\n\
        primitive independent IPaddr2 params ip=127.0.0.51 cidr_netmask=8 nic=lo\n\
        order data-first Mandatory: data dependent\n";
    write_file(dir.path(), "resources.crm", resources, 0o644);

    let mut command = Command::new(env!("CARGO_BIN_EXE_hearth"));
    let output = command.env_clear().args(["check", "--json", "-d"]).arg(dir.path()).output().unwrap();
    let value: Value = serde_json::from_slice(&output.stdout).unwrap();
    let mut faults = value["faults"].as_array().into_iter().flatten();
    let served = faults.find(|row| row["fault"] == "owner powered off or cut off" && row["served"] == true);
    assert_eq!(served.map(|row| &row["groups"]), Some(&serde_json::json!(["independent"])), "{value}");
}
