//! Tests that a broken backup node degrades the status, and that this prevents no failover.

use crate::testbed::{ECHO_PORT, Testbed, WEB_UDP_PORT, programs};
use hearth_api::Status;
use hearth_lab::{Cluster, ConfigFiles, Direction, Net};
use std::time::Duration;

/// A service that cannot start while `/run/broken` exists.
const SERVICE: &str = "#!/bin/sh\ncase $1 in\nstart) [ ! -e /run/broken ] && touch /run/app ;;\nstop) rm -f /run/app ;;\n\
    status) [ -e /run/app ] && echo running || echo stopped ;;\nesac\n";
/// A test that fails while `/run/typo` exists.
const TEST: &str = "#!/bin/sh\n[ ! -e /run/typo ] || { echo 'error: unknown directive' >&2; exit 1; }\n";
/// A script whose start waits while `/run/slow` exists.
const SLOW: &str = "#!/bin/sh\ncase $1 in\nstart) while [ -e /run/slow ]; do sleep 0.05; done; touch /run/up ;;\n\
    stop) rm -f /run/up ;;\nstatus) [ -e /run/up ] && echo running || echo stopped ;;\nesac\n";

fn start_pair(members: &str, ha_cf: &str) -> Testbed {
    let mut files = ConfigFiles {
        haresources: format!("a name::shop 10.77.0.50/24/eth0 {members}\n"),
        scripts: vec![("app".into(), SERVICE.into()), ("configtest".into(), TEST.into()), ("slow".into(), SLOW.into())],
        ..ConfigFiles::default()
    };
    files.ha_cf += ha_cf;
    Testbed::new_pair(files, ECHO_PORT).start_all()
}

fn run_on(testbed: &Testbed, node: &str, command: &str) {
    testbed.cluster.lab.host(node).unwrap().run(&["sh", "-c", command]).unwrap();
}

fn assert_command(testbed: &Testbed, command: &str, code: i32, text: &str) {
    let output = testbed.cluster.run_hearth("a", &command.split(' ').collect::<Vec<_>>()).unwrap();
    let printed = String::from_utf8_lossy(&[&output.stdout[..], &output.stderr].concat()).into_owned();
    assert!(output.status.code() == Some(code) && printed.contains(text), "{command}: {}: {printed}", output.status);
}

fn wait_for_warning(testbed: &Testbed, text: &str) -> Status {
    let has_warning = |status: &Status| status.health == "degraded" && status.summary.contains(text);
    testbed.wait_for_status("b", text, has_warning);
    testbed.wait_for_status("a", text, has_warning)
}

/// Starts a pair in which the test of `b` is failing.
fn start_pair_with_broken_backup() -> Testbed {
    let testbed = start_pair("slow ready::/mnt/ha.d/resource.d/configtest", "");
    run_on(&testbed, "b", "touch /run/typo");
    assert_command(&testbed, "drill --dry-run", 1, "unknown directive");
    wait_for_warning(&testbed, "b is not ready");
    testbed
}

/// Waits until `a` reports the failed test of `b`, and asserts that it does not report a healthy cluster before that.
fn assert_no_all_clear(testbed: &Testbed) {
    testbed.wait_for_status("a", "the failed test is reported", |status| {
        assert_ne!(status.health, "ok", "{}", status.summary);
        status.summary.contains("b is not ready")
    });
}

/// Harm: a script that patches one node after the other sees a healthy status, and shuts down the only working node.
#[test]
#[ignore = "needs root: ./run test"]
fn a_rebooted_backup_counts_only_after_its_first_test() {
    let mut testbed = start_pair_with_broken_backup();
    testbed.cluster.lab.power_off("b").unwrap();
    testbed.wait_for_status("a", "b is lost", |status| status.quorum && !status.nodes[1].online);
    testbed.cluster.lab.power_on("b").unwrap();
    run_on(&testbed, "b", "touch /run/typo");
    testbed.cluster.start("b").unwrap();
    assert_no_all_clear(&testbed);
}

#[test]
#[ignore = "needs root: ./run test"]
fn a_reconnected_backup_counts_only_after_its_next_test() {
    let testbed = start_pair_with_broken_backup();
    testbed.cluster.lab.pull_cables("b", &Net::ALL).unwrap();
    testbed.wait_for_status("a", "b is lost", |status| status.quorum && !status.nodes[1].online);
    testbed.wait_for_status("b", "b has dropped its results", |status| status.is_node_ready("b"));
    testbed.cluster.lab.reconnect_cables("b", &Net::ALL).unwrap();
    assert_no_all_clear(&testbed);
}

#[test]
#[ignore = "needs root: ./run test"]
fn a_failed_test_outlasts_a_slow_restart_of_its_group() {
    let testbed = start_pair_with_broken_backup();
    run_on(&testbed, "a", "touch /run/slow");
    assert_command(&testbed, "resource restart slow --no-wait", 0, "");
    testbed.wait_for_status("b", "the restart", |status| status.groups[0].state == "starting");
    assert_command(&testbed, "drill --dry-run", 0, "Nothing was tested");
    run_on(&testbed, "a", "rm /run/slow");
    assert_no_all_clear(&testbed);
}

#[test]
#[ignore = "needs root: ./run test"]
fn a_failing_test_warns_and_guards_moves_but_prevents_no_failover() {
    let mut testbed = start_pair("app ready::/mnt/ha.d/resource.d/configtest", "");
    assert_command(&testbed, "drill --dry-run", 0, "shop on b");
    run_on(&testbed, "b", "touch /run/typo");
    assert_command(&testbed, "drill --dry-run", 1, "unknown directive");
    assert_eq!(wait_for_warning(&testbed, "b is not ready").groups[0].standbys, Some(Vec::new()));
    for command in ["move shop b", "move shop", "node standby a"] {
        assert_command(&testbed, command, 2, "unknown directive");
    }

    testbed.cluster.lab.freeze("a").unwrap();
    let cut_at = testbed.cluster.lab.power_off("a").unwrap();
    testbed.wait_until_served_by("b", cut_at);
}

#[test]
#[ignore = "needs root: ./run test"]
fn a_failed_start_outlasts_its_expiry_until_it_is_cleared_or_a_start_succeeds() {
    let testbed = start_pair("app", "failure_timeout 2s\n");
    for remedy in ["clear app", "move shop b"] {
        run_on(&testbed, "b", "touch /run/broken");
        assert_command(&testbed, "move shop b", 2, "app");
        assert_eq!(wait_for_warning(&testbed, "the last start of app on b failed").failures, []);
        assert_command(&testbed, "drill --dry-run", 1, "its last start here failed");

        run_on(&testbed, "b", "rm /run/broken");
        assert_command(&testbed, remedy, 0, "");
        testbed.wait_for_status("a", remedy, |status| status.health == "ok" && status.is_node_ready("b"));
    }
    assert_command(&testbed, "drill --dry-run", 0, "shop on a (last ran there");
}

#[test]
#[ignore = "needs root: ./run test"]
fn a_backup_that_does_not_reach_the_service_network_is_not_ready() {
    let testbed = start_pair("app", "");
    assert_command(&testbed, "drill --dry-run", 0, "its interface reaches the owner");
    testbed.cluster.lab.drop_packets("b", &[Net::Service], &[Direction::In, Direction::Out]).unwrap();
    assert_command(&testbed, "drill --dry-run", 1, "10.77.0.50 did not answer on eth0");
}

/// Harm: the owner is cut off, and the move that would end the outage is refused.
#[test]
#[ignore = "needs root: ./run test"]
fn a_group_can_be_moved_off_an_owner_that_is_cut_off() {
    let testbed = start_pair("app", "");
    testbed.cluster.lab.drop_packets("a", &[Net::Service], &[Direction::In, Direction::Out]).unwrap();
    assert_command(&testbed, "drill --dry-run", 1, "10.77.0.50 did not answer on eth0");
    wait_for_warning(&testbed, "b is not ready");
    assert_command(&testbed, "move shop b", 0, "");
}

#[test]
#[ignore = "needs root: ./run test"]
fn a_server_that_no_node_reaches_refuses_no_move() {
    let testbed = start_pair("app ready::127.0.0.1:9", "");
    wait_for_warning(&testbed, "b is not ready");
    assert_command(&testbed, "move shop b", 0, "");
}

/// Harm: every check passes on the owner, whose firewall drops all clients.
#[test]
#[ignore = "needs root: ./run test"]
fn the_backup_reports_a_service_that_only_the_owner_reaches() {
    let mut files = ConfigFiles {
        haresources: "a name::shop 10.77.0.50/24/eth0 web check::10.77.0.50:80\n".into(),
        ..ConfigFiles::default()
    };
    files.scripts.push(("web".into(), Cluster::service_script(&programs().helper, WEB_UDP_PORT, 80)));
    let testbed = Testbed::new_pair(files, WEB_UDP_PORT).start_all();
    assert_command(&testbed, "drill --dry-run", 0, "the owner answers on it");

    let chain = "add table inet site; add chain inet site input { type filter hook input priority 0; }";
    run_on(
        &testbed,
        "a",
        &format!("nft '{chain}; add rule inet site input iif != lo tcp dport 80 reject with tcp reset'"),
    );
    assert_command(&testbed, "drill --dry-run", 1, "10.77.0.50:80 cannot be reached");
    let status = wait_for_warning(&testbed, "its check passes on a, but fails from b");
    assert_eq!((status.groups[0].node.as_deref(), status.is_node_ready("b")), (Some("a"), true));

    run_on(&testbed, "a", "nft delete table inet site");
    assert_command(&testbed, "drill --dry-run", 0, "the owner answers on it");
    testbed.wait_for_status("a", "the end of the warning", |status| status.health == "ok");
}

/// Harm: a test blocks on a dead file server, so its last success stands for ever.
#[test]
#[ignore = "needs root: ./run test"]
fn a_test_that_hangs_fails_until_its_file_system_has_returned() {
    let testbed = start_pair("app ready::/mnt/ha.d/resource.d/configtest", "");
    run_on(&testbed, "b", "mkdir /run/tools; cp /mnt/ha.d/resource.d/configtest /run/tools/test");
    run_on(&testbed, "b", "ln -sf /run/tools/test /mnt/ha.d/resource.d/configtest");
    // No server answers on this descriptor.
    let mount = "exec 5<>/dev/fuse; mount -i -t fuse -o fd=5,rootmode=40000,user_id=0,group_id=0 dead /run/tools";
    run_on(&testbed, "b", &format!("{mount}; sleep 600 </dev/null >/dev/null 2>&1 & echo $! >/run/server"));
    let is_hung = |status: &Status| status.summary.contains("configtest has not ended within");
    testbed.cluster.wait_for_status("a", Duration::from_secs(90), "the failed test", is_hung).unwrap();

    run_on(&testbed, "b", "kill $(cat /run/server); umount -l /run/tools");
    testbed
        .cluster
        .wait_for_status("a", Duration::from_secs(60), "the repair", |status| status.health == "ok")
        .unwrap();
}

/// Harm: the start of the check uses up its minute before the group moves.
#[test]
#[ignore = "needs root: ./run test"]
fn a_restart_that_does_not_help_moves_the_group_to_a_ready_node() {
    let testbed = start_pair("app check::/mnt/ha.d/resource.d/configtest", "monitor 200ms check\n");
    run_on(&testbed, "a", "touch /run/typo");
    let is_moved =
        |status: &Status| status.groups[0].node.as_deref() == Some("b") && status.groups[0].state == "started";
    let status = testbed.wait_for_status("b", "the move", is_moved);
    assert!(
        status.groups[0].reason.contains("a still failed its check after a restart"),
        "{}",
        status.groups[0].reason
    );
    assert_command(&testbed, "drill --dry-run", 1, "it did not pass after a restart");
}

#[test]
#[ignore = "needs root: ./run test"]
fn the_headline_shows_a_stopped_member_and_the_response_of_a_starting_check() {
    let testbed = start_pair("app check::/mnt/ha.d/resource.d/configtest", "");
    assert_command(&testbed, "resource stop app", 0, "");
    wait_for_warning(
        &testbed,
        "shop is only partly running on a. app is disabled: run `hearth resource start app` to end that.",
    );

    run_on(&testbed, "a", "touch /run/typo");
    assert_command(&testbed, "resource start app --no-wait", 0, "");
    assert_eq!(wait_for_warning(&testbed, "unknown directive").failures, []);
    run_on(&testbed, "a", "rm /run/typo");
    testbed.wait_until_settled("a");
}

#[test]
#[ignore = "needs root: ./run test"]
fn a_preferred_check_that_fails_on_every_node_degrades_the_health() {
    let testbed = start_pair("prefers::/mnt/ha.d/resource.d/configtest", "");
    ["b", "a"].into_iter().for_each(|node| run_on(&testbed, node, "touch /run/typo"));
    wait_for_warning(&testbed, "of shop is failing on");
}

#[test]
#[ignore = "needs root: ./run test"]
fn a_reboot_of_the_backup_is_no_outage() {
    let mut testbed = start_pair("app", "");
    for _ in 0..2 {
        assert_command(&testbed, "drill --dry-run", 0, "shop on b");
        testbed.cluster.lab.power_off("b").unwrap();
        testbed.wait_for_status("a", "b is lost", |status| status.quorum && !status.nodes[1].online);
        testbed.cluster.lab.power_on("b").unwrap();
        testbed.cluster.start("b").unwrap();
        let status = testbed.wait_for_status("b", "b has joined", |status| status.health == "ok");
        assert_eq!(status.availability[0].outages, []);
    }
}

#[test]
#[ignore = "needs root: ./run test"]
fn a_clean_restart_of_the_backup_is_no_outage() {
    let testbed = start_pair("app", "");
    let is_saved =
        |_: &Status| testbed.cluster.lab.host("b").unwrap().run(&["grep", "since_ms", "/mnt/state/served"]).is_ok();
    testbed.wait_for_status("b", "the history is saved", is_saved);
    testbed.run_command("b", &["stop"]);
    testbed.wait_for_status("a", "b has left", |status| !status.nodes[1].online);
    testbed.cluster.start("b").unwrap();
    let status = testbed.wait_for_status("b", "b has joined", |status| status.health == "ok");
    assert_eq!(status.availability[0].outages, []);
}

#[test]
#[ignore = "needs root: ./run test"]
fn a_node_does_not_test_a_resource_that_it_must_leave_alone() {
    for (location, code) in [("-inf: b", 0), ("resource-discovery=exclusive 0: a", 0), ("-100: b", 1)] {
        let crm = format!(
            "primitive extra IPaddr2 params ip=10.77.0.51 meta hearth-ready=/bin/false\nlocation home extra {location}\n"
        );
        let files = ConfigFiles {
            haresources: "a name::shop 10.77.0.50/24/eth0\n".into(),
            crm: Some(crm),
            ..ConfigFiles::default()
        };
        let testbed = Testbed::new_pair(files, ECHO_PORT).start_all();
        assert_command(&testbed, "drill --dry-run", code, "shop on b");
    }
}

#[test]
#[ignore = "needs root: ./run test"]
fn a_backup_that_lacks_the_network_of_a_gateway_is_not_ready() {
    let testbed =
        crate::node_checks::new_pair("name::shop 10.77.0.50/24/eth0 IProute::192.0.2.0/24::via::198.51.100.1", "");
    ["a", "b"].into_iter().for_each(|node| run_on(&testbed, node, "ip route add 198.51.100.1 dev eth0"));
    let testbed = testbed.start_all();
    assert_command(&testbed, "drill --dry-run", 0, "shop on b");
    run_on(&testbed, "b", "ip route del 198.51.100.1");
    assert_command(&testbed, "drill --dry-run", 1, "the gateway 198.51.100.1 is not on a local network");
}

#[test]
#[ignore = "needs root: ./run test"]
fn a_change_is_validated_with_the_same_tests() {
    let testbed = start_pair("app", "");
    run_on(&testbed, "a", "sed -i 's| app| Filesystem::/dev/typo::/mnt/data::ext4&|' /mnt/ha.d/haresources");
    for command in ["apply --yes -d /mnt/ha.d", "reload"] {
        assert_command(&testbed, command, 6, "/dev/typo does not exist");
    }

    run_on(&testbed, "a", "sed -i 's| Filesystem.*| app ready::true|' /mnt/ha.d/haresources");
    assert_command(&testbed, "reload", 0, "ready::");
    wait_for_warning(&testbed, "`ready::` tests");
}

/// Harm: after every reboot, the status tells the operator to repair files that are equal.
#[test]
#[ignore = "needs root: ./run test"]
fn a_node_that_rejoins_is_not_reported_to_have_other_tests() {
    let mut testbed = start_pair("app ready::/mnt/ha.d/resource.d/configtest", "");
    let cut_at = testbed.cluster.lab.power_off("a").unwrap();
    testbed.wait_until_served_by("b", cut_at);
    testbed.cluster.lab.power_on("a").unwrap();
    testbed.cluster.start("a").unwrap();

    let status =
        testbed.wait_for_status("b", "a is ready", |status| status.groups[0].standbys == Some(vec!["a".into()]));
    assert!(!status.summary.contains("different hooks"), "{}", status.summary);
}

/// Harm: the operator has repaired one line of a file, and the status keeps naming that line instead of the next one.
#[test]
#[ignore = "needs root: ./run test"]
fn a_reason_that_differs_only_in_a_number_replaces_the_old_one() {
    let testbed = start_pair("ready::/mnt/ha.d/resource.d/configtest", "");
    for text in ["error in line 12", "error in line 47"] {
        run_on(&testbed, "b", &format!("printf '#!/bin/sh\\necho {text}; exit 1\\n' >/mnt/ha.d/resource.d/configtest"));
        testbed.wait_for_status("a", text, |status| {
            assert_command(&testbed, "drill --dry-run", 1, text);
            status.summary.contains(text)
        });
    }
}
