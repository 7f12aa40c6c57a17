//! `hearth simulate` and `hearth why-not` over files, without a daemon.

use serde_json::{Value, json};
use std::io::Write;
use std::process::{Command, Output, Stdio};

const SHOP: &str = "node n1\nnode n2\nprimitive db ocf:linbit:drbd op monitor interval=10s role=Master\n\
    ms m db\nprimitive vip IPaddr2 params ip=192.0.2.9 meta migration-threshold=1 op monitor interval=10s\n\
    primitive www apache meta target-role=Stopped\ncolocation with inf: vip m:Master\norder first inf: m:promote vip:start\n\
    property stonith-enabled=false\n";

fn hearth(arguments: &[&str], input: &[u8]) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_hearth"));
    command.env_clear().args(arguments).args(["--config", "-"]);
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    child.stdin.take().unwrap().write_all(input).unwrap();
    child.wait_with_output().unwrap()
}

fn said(output: &Output) -> (String, String, Option<i32>) {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    (text(&output.stdout), text(&output.stderr), output.status.code())
}

fn answer(arguments: &[&str]) -> Value {
    let (stdout, stderr, code) = said(&hearth(arguments, SHOP.as_bytes()));
    assert_eq!((stderr.as_str(), code), ("", Some(0)), "{stdout}");
    serde_json::from_str(&stdout).unwrap()
}

#[test]
fn programs_get_the_placement_of_each_situation() {
    let first = answer(&["simulate", "--json"]);
    let wanted = json!({ "db": { "n1": "Promoted", "n2": "Unpromoted" }, "vip": { "n1": "Started" }, "www": {} });
    assert_eq!(first["placement"], wanted);
    assert_eq!(first["hearthd"]["runs_it"], true);
    let lost = answer(&["simulate", "--json", "--lost", "n1"]);
    assert_eq!(lost["placement"], json!({ "db": { "n2": "Promoted" }, "vip": { "n2": "Started" }, "www": {} }));
    assert_eq!(lost["actions"], json!(["promote db n2", "start vip n2"]));
    let failed = answer(&["simulate", "--json", "--failed", "vip"]);
    assert_eq!(failed["steps"][0]["failed"], "monitor of vip on n1");
    assert_eq!(failed["steps"][0]["placement"]["db"]["n2"], "Promoted");
    assert_eq!(failed["placement"]["vip"], json!({}));
}

#[test]
fn people_get_the_reasons() {
    let (stdout, _, _) = said(&hearth(&["simulate"], SHOP.as_bytes()));
    for words in ["n1 (promoted)", "colocation with (line 7)", "it is disabled"] {
        assert!(stdout.contains(words), "no `{words}` in {stdout}");
    }
    let (stdout, _, _) = said(&hearth(&["why-not", "vip", "n2"], SHOP.as_bytes()));
    assert!(
        stdout.contains("vip is not running on n2") && stdout.contains("-inf colocation with (line 7)"),
        "{stdout}"
    );
}

/// Each file says what is wrong with it, and none is taken for a right one.
/// Harm: a file that an editor saved again is refused, or another cluster comes of it.
#[test]
fn whatever_saved_a_file_it_is_the_same_cluster() {
    let clean = said(&hearth(&["simulate"], SHOP.as_bytes()));
    assert_eq!(clean.2, Some(0), "{clean:?}");
    let wide = [0xff, 0xfe].into_iter().chain(SHOP.encode_utf16().flat_map(u16::to_le_bytes)).collect();
    for saved in [wide, SHOP.replace('\n', "\r\n").into_bytes(), format!("\u{feff}{SHOP}").into_bytes()] {
        assert_eq!(said(&hearth(&["simulate"], &saved)), clean);
    }
}

#[test]
fn wrong_files_are_refused_in_words() {
    let cut = &SHOP.as_bytes()[..SHOP.len() - 60];
    for (file, words) in [
        (&b""[..], "defines no resources"),
        (b"\x7fELF\0\0\0", "not a text file"),
        (b"primitive a\xff Dummy\n", "1:11: this word is not valid UTF-8"),
        (cut, "needs two resources"),
        (b"<cib><configuration>", "XML is malformed or incomplete"),
        (b"primitive a Dummy\nlocation l b 1: n1\n", "2:12: unknown resource `b`"),
    ] {
        let (stdout, stderr, code) = said(&hearth(&["simulate"], file));
        assert!(stderr.contains(words) && code == Some(6), "{code:?}, no `{words}` in {stderr}{stdout}");
    }
    let (_, stderr, code) = said(&hearth(&["simulate", "--lost", "n3"], SHOP.as_bytes()));
    assert!(stderr.contains("its nodes are: n1 n2") && code == Some(3), "{code:?} {stderr}");
}

/// Harm: an operator migrates on the word of `simulate`, and hearthd then refuses to start.
#[test]
fn a_file_that_check_refuses_is_not_said_to_run() {
    for (lines, words) in [
        ("primitive twin IPaddr2 params ip=192.0.2.9", "192.0.2.9"),
        ("primitive board stonith:fence_ipmilan", "pcmk_host_list"),
        ("fencing_topology n1: missing", "no fence device"),
        ("location l vip rule 5: #is_dc eq true", "#is_dc"),
        ("node n3 attributes master-db=1001", "promotion score"),
    ] {
        let (stdout, stderr, code) = said(&hearth(&["simulate", "--json"], format!("{SHOP}{lines}\n").as_bytes()));
        assert_eq!(code, Some(0), "{stderr}");
        let hearthd = &serde_json::from_str::<Value>(&stdout).unwrap()["hearthd"];
        let reason = &hearthd["not_yet"][0];
        assert!(hearthd["runs_it"] == false && reason["line"] == 10, "{lines}: {hearthd}");
        assert!(reason["text"].as_str().unwrap().contains(words), "{lines}: {hearthd}");
    }
}
