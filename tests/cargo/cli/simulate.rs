//! Tests of `hearth simulate` and `hearth why` on files, without a daemon.

use serde_json::{Value, json};
use std::io::Write;
use std::process::{Command, Output, Stdio};

const SHOP_CRM_CONFIG: &str = "node n1\nnode n2\nprimitive db ocf:linbit:drbd op monitor interval=10s role=Master\n\
    ms m db\nprimitive vip IPaddr2 params ip=192.0.2.9 meta migration-threshold=1 op monitor interval=10s\n\
    primitive www apache meta target-role=Stopped\ncolocation with inf: vip m:Master\norder first inf: m:promote vip:start\n\
    property stonith-enabled=false\n";

fn run_hearth(arguments: &[&str], input: &[u8]) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_hearth"));
    command.env_clear().args(arguments).args(["--config", "-"]);
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    child.stdin.take().unwrap().write_all(input).unwrap();
    child.wait_with_output().unwrap()
}

fn decode_output(output: &Output) -> (String, String, Option<i32>) {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    (text(&output.stdout), text(&output.stderr), output.status.code())
}

fn json_output(arguments: &[&str]) -> Value {
    let (stdout, stderr, code) = decode_output(&run_hearth(arguments, SHOP_CRM_CONFIG.as_bytes()));
    assert_eq!((stderr.as_str(), code), ("", Some(0)), "{stdout}");
    serde_json::from_str(&stdout).unwrap()
}

#[test]
fn json_has_the_placement_of_each_situation() {
    let first = json_output(&["simulate", "--json"]);
    let expected = json!({ "db": { "n1": "Promoted", "n2": "Unpromoted" }, "vip": { "n1": "Started" }, "www": {} });
    assert_eq!(first["placement"], expected);
    assert_eq!(first["hearthd"]["runs_it"], true);

    let lost = json_output(&["simulate", "--json", "--lost", "n1"]);
    assert_eq!(lost["placement"], json!({ "db": { "n2": "Promoted" }, "vip": { "n2": "Started" }, "www": {} }));
    assert_eq!(lost["actions"], json!(["promote db n2", "start vip n2"]));

    let failed = json_output(&["simulate", "--json", "--failed", "vip"]);
    assert_eq!(failed["steps"][0]["failed"], "monitor of vip on n1");
    assert_eq!(failed["steps"][0]["placement"]["db"]["n2"], "Promoted");
    assert_eq!(failed["placement"]["vip"], json!({}));
}

#[test]
fn text_output_explains_the_placement() {
    let (stdout, _, _) = decode_output(&run_hearth(&["simulate"], SHOP_CRM_CONFIG.as_bytes()));
    for expected in ["n1 (promoted)", "colocation with (line 7)", "it is disabled"] {
        assert!(stdout.contains(expected), "no `{expected}` in {stdout}");
    }

    let (stdout, _, _) = decode_output(&run_hearth(&["why", "vip", "n2"], SHOP_CRM_CONFIG.as_bytes()));
    assert!(
        stdout.contains("vip is not running on n2") && stdout.contains("-inf colocation with (line 7)"),
        "{stdout}"
    );
}

/// Harm: a file that an editor saved in another encoding is rejected, or describes a different cluster.
#[test]
fn encoding_and_line_endings_do_not_change_the_result() {
    let clean = decode_output(&run_hearth(&["simulate"], SHOP_CRM_CONFIG.as_bytes()));
    assert_eq!(clean.2, Some(0), "{clean:?}");
    let utf16 = [0xff, 0xfe].into_iter().chain(SHOP_CRM_CONFIG.encode_utf16().flat_map(u16::to_le_bytes)).collect();
    for saved in
        [utf16, SHOP_CRM_CONFIG.replace('\n', "\r\n").into_bytes(), format!("\u{feff}{SHOP_CRM_CONFIG}").into_bytes()]
    {
        assert_eq!(decode_output(&run_hearth(&["simulate"], &saved)), clean);
    }
}

#[test]
fn invalid_files_are_rejected_with_an_explanation() {
    let truncated = &SHOP_CRM_CONFIG.as_bytes()[..SHOP_CRM_CONFIG.len() - 60];
    for (file, expected) in [
        (&b""[..], "defines no resources"),
        (b"\x7fELF\0\0\0", "not a text file"),
        (b"primitive a\xff Dummy\n", "1:11: this word is not valid UTF-8"),
        (truncated, "needs two resources"),
        (b"<cib><configuration>", "XML is malformed or incomplete"),
        (b"primitive a Dummy\nlocation l b 1: n1\n", "2:12: unknown resource `b`"),
    ] {
        let (stdout, stderr, code) = decode_output(&run_hearth(&["simulate"], file));
        assert!(stderr.contains(expected) && code == Some(6), "{code:?}, no `{expected}` in {stderr}{stdout}");
    }

    let (_, stderr, code) = decode_output(&run_hearth(&["simulate", "--lost", "n3"], SHOP_CRM_CONFIG.as_bytes()));
    assert!(stderr.contains("its nodes are: n1 n2") && code == Some(3), "{code:?} {stderr}");
}

/// Harm: an operator migrates because `simulate` accepted the file, and hearthd then refuses to start.
#[test]
fn file_that_check_rejects_is_not_reported_as_runnable() {
    for (lines, expected) in [
        ("primitive twin IPaddr2 params ip=192.0.2.9", "192.0.2.9"),
        ("primitive board stonith:fence_ipmilan", "pcmk_host_list"),
        ("fencing_topology n1: missing", "no fence device"),
        ("location l vip rule 5: #is_dc eq true", "#is_dc"),
    ] {
        let (stdout, stderr, code) =
            decode_output(&run_hearth(&["simulate", "--json"], format!("{SHOP_CRM_CONFIG}{lines}\n").as_bytes()));
        assert_eq!(code, Some(0), "{stderr}");
        let hearthd = &serde_json::from_str::<Value>(&stdout).unwrap()["hearthd"];
        let reason = &hearthd["not_yet"][0];
        assert!(hearthd["runs_it"] == false && reason["line"] == 10, "{lines}: {hearthd}");
        assert!(reason["text"].as_str().unwrap().contains(expected), "{lines}: {hearthd}");
    }
}

/// Harm: a number that was meant as "no limit" uses up the memory of a production node.
#[test]
fn a_clone_with_too_many_instances_is_refused() {
    let text = "primitive p Dummy\nclone c p meta globally-unique=true clone-max=999999999 clone-node-max=999999999\n";
    let (_, stderr, code) = decode_output(&run_hearth(&["simulate"], text.as_bytes()));
    assert!(code == Some(6) && stderr.contains("clone-max"), "{stderr}");
}
