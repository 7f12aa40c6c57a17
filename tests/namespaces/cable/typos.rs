//! Makes typical typing mistakes in a working configuration, and applies each result while a client uses the service
//! (R-JOIN-7).
//!
//! `HEARTH_TYPOS` sets the number of mistakes. They are drawn from a fixed seed.

use crate::apply::{SERVER_SCRIPT, edit_config, read_config};
use crate::testbed::{ECHO_PORT, Testbed};
use hearth_api::Status;
use hearth_lab::{ConfigFiles, now};
use hearth_sim::Rng;
use std::collections::BTreeMap;

const WORKING_HARESOURCES: &str = "a name::shop 10.77.0.50/24/eth0 server::one check::/bin/true needs::/bin/true\n";
const WORKING_CRM: &str = "primitive vip IPaddr2 params ip=10.77.0.60 cidr_netmask=24 nic=eth0 op monitor interval=1s\n\
                   primitive mail IPaddr2 params ip=10.77.0.61 cidr_netmask=24 nic=eth0\n\
                   location home vip 100: b\ncolocation together inf: mail vip\norder first Mandatory: vip mail\n";
const APPLY: &[&str] = &["apply", "--yes", "-d", "/mnt/ha.d", "--timeout", "30"];
const CONFIGURE: &[&str] = &["configure", "load", "--yes", "-d", "/mnt/ha.d", "/mnt/ha.d/new.crm"];

/// Returns `text` with one character dropped, doubled or swapped, with a wrong interface, or with a missing colon.
fn mistype(text: &str, rng: &mut Rng) -> String {
    let mut bytes = text.as_bytes().to_vec();
    let position = rng.index(bytes.len() - 1);
    let find_from =
        |pattern: &str| text[position..].find(pattern).map(|found| position + found).or_else(|| text.find(pattern));
    match (rng.below(8), find_from("eth"), find_from(":")) {
        (0, Some(interface), _) => bytes[interface + 3] = b'7',
        (1, _, Some(colon)) => _ = bytes.remove(colon),
        (2 | 3, ..) => bytes.insert(position, bytes[position]),
        (4 | 5, ..) => bytes.swap(position, position + 1),
        _ => _ = bytes.remove(position),
    }
    String::from_utf8(bytes).unwrap()
}

fn is_serving(status: &Status) -> bool {
    status.quorum && status.groups.len() >= 3 && status.groups.iter().all(|group| group.state == "started")
}

fn run(testbed: &Testbed, command: &[&str]) -> (Option<i32>, String) {
    let output = testbed.cluster.run_hearth("a", command).unwrap();
    (output.status.code(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
}

/// Submits the mistyped text of the file `name` with a command, restores the working file, and returns the outcome.
fn try_typo(testbed: &Testbed, name: &str, mistyped: &str, command: &[&str]) -> &'static str {
    let original = read_config(testbed, "a", name);
    let edited = if command == CONFIGURE { "new.crm" } else { name };
    std::fs::write(testbed.cluster.lab.host_dir("a").join("ha.d").join(edited), mistyped).unwrap();
    let (code, output_text) = run(testbed, command);

    let has_address = |status: &Status| status.resources.iter().any(|resource| resource.id.starts_with("10.77.0.50/"));
    let status = testbed.cluster.status("b").unwrap();
    let outcome = match code {
        Some(6) => "refused",
        Some(2) if output_text.contains("was reverted") => "reverted",
        Some(0 | 1) if has_address(&status) => "harmless",
        Some(0) => "another address",
        _ => "still down",
    };

    if outcome == "still down" {
        eprintln!("{name}:\n{mistyped}\nexit code {code:?}:\n{output_text}");
    } else if outcome != "another address" {
        testbed.wait_for_status("b", &format!("everything is running after:\n{mistyped}\n{output_text}"), |status| {
            status.groups.iter().all(|group| group.state == "started")
        });
        testbed.wait_until_served_by(testbed.cluster.status("b").unwrap().groups[0].node.as_deref().unwrap(), now());
    }

    edit_config(testbed, "a", name, |_| original);
    let (code, output_text) = run(testbed, &[APPLY, &["--force"]].concat());
    assert!(matches!(code, Some(0 | 1)), "the working {name} after:\n{mistyped}\n{output_text}");
    testbed.wait_for_status("b", "the working configuration is running", is_serving);
    outcome
}

/// Harm: one wrong character leaves a service down.
#[test]
#[ignore = "needs root: ./run test"]
fn no_typo_leaves_a_service_down() {
    let count = std::env::var("HEARTH_TYPOS").map_or(15, |count| count.parse().unwrap());
    // The service accepts only its own name, like one that reads a file of that name.
    let server = SERVER_SCRIPT.replace("[ $1 != bad ]", "[ $1 = one ]");
    let (haresources, crm, scripts) =
        (WORKING_HARESOURCES.into(), Some(WORKING_CRM.into()), vec![("server".into(), server)]);
    let testbed =
        Testbed::new_pair(ConfigFiles { haresources, crm, scripts, ..ConfigFiles::default() }, ECHO_PORT).start_all();
    testbed.wait_for_status("a", "everything is running", |status| {
        is_serving(status) && status.protocol_version >= Some(7)
    });

    let mut rng = Rng::new(1, "typos");
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for _ in 0..count {
        let name = *rng.pick(&["haresources", "haresources", "resources.crm", "ha.cf", "resource.d/server"]);
        let mistyped = mistype(&read_config(&testbed, "a", name), &mut rng);
        let outcome = try_typo(&testbed, name, &mistyped, APPLY);
        *counts.entry(outcome).or_default() += 1;

        if name == "resources.crm" {
            assert_eq!(try_typo(&testbed, name, &mistyped, CONFIGURE), outcome, "configure:\n{mistyped}");
        }
        // A reload writes no files, so it can neither revert a change nor hold back a script.
        if outcome == "refused" && name.contains("resources") {
            assert_eq!(try_typo(&testbed, name, &mistyped, &["reload"]), outcome, "reload:\n{mistyped}");
        }
    }

    eprintln!("{count} typos: {counts:?}");
    assert!(!counts.contains_key("still down"), "{counts:?}");
}
