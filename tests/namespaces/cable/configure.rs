//! `hearth configure` changes resources.crm on all nodes, including those that were offline, or on none.

use crate::testbed::{ECHO_PORT, Testbed};
use hearth_lab::{ConfigFiles, wait_until};
use std::time::Duration;

const VIP_CRM: &str =
    "primitive vip IPaddr2 params ip=10.77.0.50 cidr_netmask=24 nic=eth0\nlocation rather-a vip 100: a\n";

fn vip_primitive(octet: u8) -> String {
    format!("primitive vip{octet} IPaddr2 params ip=10.77.0.{octet} cidr_netmask=24 nic=eth0\n")
}

/// Runs `hearth configure load`, and returns its exit code and output.
fn load_crm(testbed: &Testbed, name: &str, text: &str, args: &[&str]) -> (Option<i32>, String) {
    std::fs::write(testbed.cluster.lab.host_dir(name).join("ha.d/new.crm"), text).unwrap();
    let command = ["configure", "load", "--yes", "-d", "/mnt/ha.d", "/mnt/ha.d/new.crm"];
    let output = testbed.cluster.run_hearth(name, &[&command, args].concat()).unwrap();
    let bytes = [output.stdout, output.stderr].concat();
    (output.status.code(), String::from_utf8_lossy(&bytes).into_owned())
}

fn read_crm(testbed: &Testbed, name: &str) -> String {
    std::fs::read_to_string(testbed.cluster.lab.host_dir(name).join("ha.d/resources.crm")).unwrap_or_default()
}

/// Waits until the files of both nodes contain all of `present` and none of `absent`, and one group is running for each
/// entry of `present`.
fn wait_for_files(testbed: &Testbed, present: &[&str], absent: &[&str]) {
    let matches = |name: &str| {
        let text = read_crm(testbed, name);
        present.iter().all(|fragment| text.contains(fragment)) && !absent.iter().any(|fragment| text.contains(fragment))
    };
    let matched =
        wait_until(Duration::from_secs(60), Duration::from_millis(50), || (matches("a") && matches("b")).then_some(()));
    if matched.is_none() {
        testbed.fail(&format!("a has:\n{}\nb has:\n{}", read_crm(testbed, "a"), read_crm(testbed, "b")));
    }

    testbed.wait_for_status("a", "everything runs", |status| {
        status.groups.len() == present.len() && status.groups.iter().all(|group| group.state == "started")
    });
}

/// R-JOIN-4. Harm: an invalid file stops running resources, one change undoes a concurrent one, or a node returns with
/// its old file.
#[test]
#[ignore = "needs root: ./run test"]
fn change_reaches_the_files_of_all_nodes_or_of_none() {
    let files = ConfigFiles { crm: Some(VIP_CRM.into()), ..ConfigFiles::default() };
    let testbed = Testbed::new_pair(files, ECHO_PORT);
    ["a", "b"].into_iter().for_each(|name| testbed.cluster.start(name).unwrap());
    testbed.wait_for_status("a", "the protocol supports this command", |status| status.protocol_version >= Some(5));
    wait_for_files(&testbed, &["vip "], &[]);

    let (code, message) =
        load_crm(&testbed, "a", "primitive vip IPaddr2 params ip=10.77.0.50\nlocation l vap 5: a\n", &[]);
    assert!(code == Some(6) && message.contains("new.crm:2:12"), "{code:?}: {message}");
    assert_eq!([read_crm(&testbed, "a"), read_crm(&testbed, "b")], [VIP_CRM, VIP_CRM]);

    let results = std::thread::scope(|scope| {
        let first = scope.spawn(|| load_crm(&testbed, "a", &vip_primitive(51), &["--update"]));
        let second = load_crm(&testbed, "b", &vip_primitive(52), &["--update"]);
        [first.join().unwrap(), second]
    });
    assert!(results.iter().all(|(code, _)| *code == Some(0)), "{results:?}");
    wait_for_files(&testbed, &["vip ", "vip51", "vip52"], &[]);

    testbed.cluster.run_hearth("b", &["stop"]).unwrap();
    let (code, message) = load_crm(&testbed, "a", VIP_CRM, &[]);
    assert!(
        code == Some(0) && message.contains("b is offline, and gets the files when it returns"),
        "{code:?}: {message}"
    );
    testbed.cluster.start("b").unwrap();
    wait_for_files(&testbed, &["vip "], &["vip51", "vip52"]);
}

/// Harm: a wrong constraint or parameter in `hearth configure` leaves a running service down.
#[test]
#[ignore = "needs root: ./run test"]
fn a_change_that_would_stop_a_group_is_refused_or_reverted() {
    let testbed = Testbed::new_pair(
        ConfigFiles { crm: Some(VIP_CRM.into()), haresources: String::new(), ..ConfigFiles::default() },
        ECHO_PORT,
    )
    .start_all();
    testbed.wait_for_status("a", "the protocol can revert", |status| status.protocol_version >= Some(7));
    let bans = "location not-a vip -inf: a\nlocation not-b vip -inf: b\n";
    let (code, message) = load_crm(&testbed, "a", bans, &["--update"]);
    assert!(code == Some(6) && message.contains("vip would stop"), "{code:?}: {message}");

    let (code, message) = load_crm(&testbed, "b", &VIP_CRM.replace("eth0", "eht0"), &[]);
    assert!(code == Some(6) && message.contains("eht0") && !message.contains("***"), "{code:?}: {message}");
    wait_for_files(&testbed, &["nic=eth0"], &["eht0"]);

    std::fs::write(testbed.cluster.lab.host_dir("a").join("ha.d/resources.crm"), format!("{VIP_CRM}{bans}")).unwrap();
    for command in [&["reload"][..], &["apply", "--yes", "-d", "/mnt/ha.d"]] {
        let output = testbed.cluster.run_hearth("a", command).unwrap();
        assert!(String::from_utf8_lossy(&output.stderr).contains("vip would stop"), "{command:?}: {output:?}");
    }

    std::fs::write(testbed.cluster.lab.host_dir("a").join("ha.d/resources.crm"), VIP_CRM).unwrap();
    assert_eq!(load_crm(&testbed, "a", bans, &["--update", "--force"]).0, Some(0));
    testbed.wait_for_status("b", "the group has stopped", |status| status.groups[0].state == "stopped");
}

/// Harm: the safety check refuses to move a production service to a node on which a test system would be stopped to
/// make way for it.
#[test]
#[ignore = "needs root: ./run test"]
fn group_may_be_stopped_to_make_way_for_another() {
    let crm = format!("{VIP_CRM}{}location spare vip51 -inf: a\ncolocation apart -inf: vip51 vip\n", vip_primitive(51));
    let testbed = Testbed::new_pair(
        ConfigFiles { crm: Some(crm), haresources: String::new(), ..ConfigFiles::default() },
        ECHO_PORT,
    );
    ["a", "b"].into_iter().for_each(|name| testbed.cluster.start(name).unwrap());
    wait_for_files(&testbed, &["vip ", "vip51 "], &[]);
    let (code, message) = load_crm(&testbed, "a", "location not-a vip -inf: a\n", &["--update"]);
    assert!(code == Some(0) && message.contains("stop vip51 on b"), "{code:?}: {message}");
}

/// Harm: one node's fence device, with its password, replaces that of the other node.
#[test]
#[ignore = "needs root: ./run test"]
fn each_node_keeps_its_own_fence_device() {
    let scripts = vec![("fence_mock".into(), "#!/bin/sh\n".into())];
    let testbed =
        Testbed::new_pair(ConfigFiles { crm: Some(VIP_CRM.into()), scripts, ..ConfigFiles::default() }, ECHO_PORT);
    let device = |node| {
        format!(
            "primitive switch stonith:/mnt/ha.d/resource.d/fence_mock params pcmk_host_list=\"a b\" password=secret-of-{node}\n"
        )
    };
    for node in ["a", "b"] {
        crate::apply::edit_config(&testbed, node, "resources.crm", |text| text + &device(node));
    }
    let testbed = testbed.start_all();

    let (code, message) = load_crm(&testbed, "a", &vip_primitive(51), &["--update"]);
    assert_eq!(code, Some(0), "{message}");
    wait_for_files(&testbed, &["vip ", "vip51"], &[]);
    assert!(["a", "b"].iter().all(|node| read_crm(&testbed, node).contains(&device(node))));
    assert!(!message.contains("secret-of"), "{message}");
}

/// Harm: operators need root for a change that their group may make, or learn a password from the files.
#[test]
#[ignore = "needs root: ./run test"]
fn a_member_of_haclient_changes_resources_without_seeing_other_files() {
    let mut files = ConfigFiles { crm: Some(VIP_CRM.into()), haresources: String::new(), ..ConfigFiles::default() };
    files.ha_cf.push_str("# for root only\n");
    let testbed = Testbed::new_pair(files, ECHO_PORT).start_all();
    let host = testbed.cluster.lab.host("a").unwrap();
    // The user may have no access to the directory of the build.
    let prepare = "echo haclient:x:7002: >/mnt/group && mount --bind /mnt/group /etc/group && touch /mnt/hearth && \
                   mount --bind \"$0\" /mnt/hearth && chmod a+rX /mnt /mnt/ha.d /mnt/ha.d/resources.crm && chmod 600 /mnt/ha.d/ha.cf";
    host.run(&["sh", "-c", prepare, env!("CARGO_BIN_EXE_hearth")]).unwrap();

    let run = |args: &str| {
        let user = ["--reuid=7002", "--regid=7002", "--clear-groups", "/mnt/hearth"];
        let output = host.command("setpriv").args(user).args(args.split_whitespace()).output().unwrap();
        (output.status.code(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
    };
    let (code, message) = run(&format!("configure add --yes -d /mnt/ha.d {}", vip_primitive(51)));
    assert!(code == Some(0) && message.contains("primitive vip51 is new"), "{code:?}: {message}");
    assert!(message.contains("only root may see the plan") && !message.contains("for root only"), "{message}");
    wait_for_files(&testbed, &["vip ", "vip51"], &[]);

    let (code, message) = run("rollback --yes -d /mnt/ha.d");
    assert!(code == Some(2) && message.contains("only root"), "{code:?}: {message}");
}
