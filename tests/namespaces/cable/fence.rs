//! A pair with fence devices. The test itself acts as the power switch, and the fence agents communicate with it
//! through files.

use crate::testbed::{TIMEOUT, Testbed, WEB_UDP_PORT, ms, programs};
use hearth_lab::{Cluster, ConfigFiles, Direction, Net, wait_until};
use std::path::PathBuf;
use std::time::Duration;

/// A fence agent that reads its options from stdin, like those of fence-agents. It writes the requested action to a
/// file in its host's directory, and returns the result that the test writes to another file.
const FENCE_AGENT_SCRIPT: &str = r#"#!/bin/sh
while read -r line; do
    case $line in action=*) action=${line#action=} ;; esac
done
case $action in monitor | status) exit 0 ;; esac
mkdir -p /mnt/switch
exec 9>/mnt/switch/lock
flock 9
echo "$action" >/mnt/switch/order
while [ ! -s /mnt/switch/answer ]; do sleep 0.01; done
read -r word </mnt/switch/answer
[ "$word" = ok ] && exit 0
echo "the switch says $word" >&2
exit 1
"#;

const FENCE_DEVICE_CONFIG: &str = "stonith_host a /mnt/ha.d/resource.d/fence_lab pcmk_host_list=b\n\
    stonith_host b /mnt/ha.d/resource.d/fence_lab pcmk_host_list=a\n";

/// Starts a pair with a group of the address and a service on `a`, and with a fence device for each node.
pub fn start_pair() -> Testbed {
    start_pair_with("timeout fence 2s\n")
}

fn start_pair_with(ha_cf: &str) -> Testbed {
    let script = Cluster::service_script(&programs().helper, WEB_UDP_PORT, 80);
    let mut files = ConfigFiles { haresources: "a 10.77.0.50/24/eth0 web\n".into(), ..ConfigFiles::default() };
    files.ha_cf.extend([ha_cf, FENCE_DEVICE_CONFIG]);
    files.scripts = vec![("web".into(), script), ("fence_lab".into(), FENCE_AGENT_SCRIPT.into())];
    Testbed::new_pair(files, WEB_UDP_PORT).start_all()
}

fn switch_file(testbed: &Testbed, node: &str, file: &str) -> PathBuf {
    let directory = testbed.cluster.lab.host_dir(node).join("switch");
    std::fs::create_dir_all(&directory).unwrap();
    directory.join(file)
}

/// Sets the response that the fence agent on `node` receives from now on.
pub fn set_switch_response(testbed: &Testbed, node: &str, response: &str) {
    let (temporary, file) = (switch_file(testbed, node, "new"), switch_file(testbed, node, "answer"));
    std::fs::write(&temporary, response).unwrap();
    std::fs::rename(temporary, file).unwrap();
}

/// Waits until the fence agent on `node` requests an action, and returns that action.
pub fn wait_for_fence_action(testbed: &Testbed, node: &str) -> String {
    let file = switch_file(testbed, node, "order");
    let action = wait_until(TIMEOUT, Duration::from_millis(5), || {
        std::fs::read_to_string(&file).ok().filter(|text| text.ends_with('\n'))
    });
    action.unwrap_or_else(|| testbed.fail(&format!("{node} did not request fencing"))).trim().to_owned()
}

/// R-PAIR-1, R-TAKE-1: the owner is alive, but reaches neither its peer nor its fence device. It is powered off before
/// anything starts elsewhere.
#[test]
#[ignore = "needs root: ./run test"]
fn isolated_owner_is_fenced_before_its_service_moves() {
    let mut testbed = start_pair();
    set_switch_response(&testbed, "a", "unreachable");
    let from = testbed.cluster.lab.drop_packets("a", &Net::ALL, &Direction::BOTH).unwrap();
    assert_eq!(wait_for_fence_action(&testbed, "b"), "reboot");
    assert!(testbed.observer.responding_hosts() != ["b"], "b serves before the switch has answered");

    testbed.cluster.lab.power_off("a").unwrap();
    set_switch_response(&testbed, "b", "ok");
    testbed.wait_until_served_by("b", from);
    let to = testbed.observe_for(ms(500));
    let sample = testbed.sample(from, to);
    assert_eq!(sample.ownership.overlap, 0, "two owners");

    let status = testbed.wait_for_status("b", "the fencing is in the history", |status| {
        status.fencing.as_ref().is_some_and(|fencing| fencing.history.iter().any(|entry| entry.done))
    });
    assert!(status.protection.starts_with("Fenced: "), "{}", status.protection);

    let explanation = testbed.cluster.run_hearth("b", &["why", "web"]).unwrap();
    let explanation = String::from_utf8_lossy(&explanation.stdout).into_owned();
    assert!(explanation.contains("reports that it was switched off"), "{explanation}");
}

/// R-PAIR-2, R-PAIR-9: a turn of an hour delays the fence of neither node, and the return of the node ends the agent.
#[test]
#[ignore = "needs root: ./run test"]
fn frozen_node_is_fenced_at_once_and_its_return_cancels_the_command() {
    for (frozen, other) in [("a", "b"), ("b", "a")] {
        let testbed = start_pair_with("timeout fence 3600\n");
        testbed.cluster.lab.freeze(frozen).unwrap();
        assert_eq!(wait_for_fence_action(&testbed, other), "reboot");

        testbed.cluster.lab.thaw(frozen).unwrap();
        let warning = format!("{frozen} may still be switched off");
        for node in [frozen, other] {
            testbed.wait_for_status(node, &warning, |status| status.summary.contains(&warning));
        }
        let lock = std::fs::File::open(switch_file(&testbed, other, "lock")).unwrap();
        let has_ended = || lock.try_lock().ok();
        assert!(wait_until(TIMEOUT, Duration::from_millis(20), has_ended).is_some(), "the agent is still running");
    }
}

/// R-PAIR-1: a failed fence device allows no failover, but an operator's confirmation does.
#[test]
#[ignore = "needs root: ./run test"]
fn failed_fencing_blocks_the_failover_until_an_operator_confirms_power_off() {
    let mut testbed = start_pair();
    set_switch_response(&testbed, "b", "no");
    let from = testbed.cluster.lab.power_off("a").unwrap();
    assert_eq!(wait_for_fence_action(&testbed, "b"), "reboot");

    let status = testbed.wait_for_status("b", "the status shows the failed fencing and the remedy", |status| {
        status.summary.contains("the switch says no") && status.summary.contains("hearth node confirm-off a")
    });
    assert_eq!(status.health, "failed");
    assert!(
        testbed.observer.responding_hosts().is_empty(),
        "something moved: {:?}",
        testbed.observer.responding_hosts()
    );

    let self_confirmation = testbed.cluster.run_hearth("b", &["node", "confirm-off", "b", "--yes"]).unwrap();
    assert!(!self_confirmation.status.success(), "a node confirmed its own power-off");
    testbed.run_command("b", &["node", "confirm-off", "a", "--yes"]);
    testbed.wait_until_served_by("b", from);
    let to = testbed.observe_for(ms(500));
    assert_eq!(testbed.sample(from, to).ownership.overlap, 0, "two owners");

    let timeline = testbed.cluster.run_hearth("b", &["timeline", "a"]).unwrap();
    let timeline = String::from_utf8_lossy(&timeline.stdout).into_owned();
    assert!(timeline.contains("confirmed by root"), "{timeline}");
}

/// R-PAIR-4: `hearth fence test` affects no node, and reports the response of each device.
#[test]
#[ignore = "needs root: ./run test"]
fn fence_test_queries_the_devices_without_powering_anything_off() {
    let testbed = start_pair();
    let output = testbed.cluster.run_hearth("a", &["fence", "test", "b"]).unwrap();
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(output.status.success() && text.contains("monitor is confirmed"), "{output:?}");

    let refused = testbed.cluster.run_hearth("a", &["fence", "b"]).unwrap();
    let text = String::from_utf8_lossy(&refused.stderr).into_owned();
    assert!(!refused.status.success() && text.contains("b is not off"), "{refused:?}");
    assert!(!switch_file(&testbed, "a", "order").exists(), "the fence test powered a node off");
    testbed.wait_until_settled("a");
}

/// One fence agent for the two PDUs of a node with redundant power supplies. It logs each action to a file, and `off`
/// completes when the test allows it.
const PDU_AGENT: &str = r#"#!/bin/sh
while read -r line; do
    case $line in action=*) action=${line#action=} ;; ip=*) side=${line#ip=} ;; esac
done
case $action in monitor) exit 0 ;; status) exit 2 ;; esac
mkdir -p /mnt/switch
echo "$side $action" >>/mnt/switch/told
[ "$action" = on ] && exit 0
while [ ! -s "/mnt/switch/$side" ]; do sleep 0.01; done
read -r word <"/mnt/switch/$side"
[ "$word" = ok ] && exit 0
echo "the strip says $word" >&2
exit 1
"#;

const PDU_CONFIG: &str = "primitive left stonith:/mnt/ha.d/resource.d/fence_strip params ip=left pcmk_host_list=\"a b\"\n\
    primitive right stonith:/mnt/ha.d/resource.d/fence_strip params ip=right pcmk_host_list=\"a b\"\n\
    fencing_topology a: left,right b: left,right\n";

/// Waits until the PDU agent on `node` has logged as many actions as expected, and compares them.
fn expect_pdu_actions(testbed: &Testbed, node: &str, expected: &[&str]) {
    let file = switch_file(testbed, node, "told");
    let text = || std::fs::read_to_string(&file).unwrap_or_default();
    let actions =
        wait_until(TIMEOUT, Duration::from_millis(5), || (text().lines().count() >= expected.len()).then(text));
    let actions = actions.unwrap_or_else(|| testbed.fail(&format!("{node} sent its PDUs only {:?}", text())));
    assert_eq!(actions.lines().collect::<Vec<_>>(), expected);
}

/// R-PAIR-1: an owner with two power supplies keeps running on either one. Nothing moves until both are off, and both
/// are switched on again afterwards.
#[test]
#[ignore = "needs root: ./run test"]
fn owner_with_two_power_supplies_is_fenced_only_when_both_are_off() {
    let script = Cluster::service_script(&programs().helper, WEB_UDP_PORT, 80);
    let mut files = ConfigFiles { haresources: "a 10.77.0.50/24/eth0 web\n".into(), ..ConfigFiles::default() };
    files.ha_cf.push_str("timeout fence 3s\n");
    files.crm = Some(PDU_CONFIG.into());
    files.scripts = vec![("web".into(), script), ("fence_strip".into(), PDU_AGENT.into())];
    let mut testbed = Testbed::new_pair(files, WEB_UDP_PORT).start_all();

    let fence_test = testbed.cluster.run_hearth("b", &["fence", "test", "a"]).unwrap();
    let text = String::from_utf8_lossy(&fence_test.stdout).into_owned();
    assert!(fence_test.status.success() && text.contains("left: ") && text.contains("right: "), "{fence_test:?}");

    std::fs::write(switch_file(&testbed, "a", "left"), "unreachable\n").unwrap();
    let from = testbed.cluster.lab.drop_packets("a", &Net::ALL, &Direction::BOTH).unwrap();
    expect_pdu_actions(&testbed, "b", &["left off"]);
    std::fs::write(switch_file(&testbed, "b", "left"), "ok\n").unwrap();
    expect_pdu_actions(&testbed, "b", &["left off", "right off"]);

    testbed.observe_for(ms(300));
    assert!(testbed.observer.responding_hosts() != ["b"], "b serves while one supply of a has power");
    let status = testbed.wait_for_status("b", "the status shows the progress of the fencing", |status| {
        status.summary.contains("left succeeded, and all devices must")
    });
    assert!(
        !status.fencing.unwrap().history.iter().any(|entry| entry.fenced),
        "one of two supplies counted as a completed fencing"
    );

    testbed.cluster.lab.power_off("a").unwrap();
    std::fs::write(switch_file(&testbed, "b", "right"), "ok\n").unwrap();
    testbed.wait_until_served_by("b", from);
    expect_pdu_actions(&testbed, "b", &["left off", "right off", "left on", "right on"]);
    let to = testbed.observe_for(ms(500));
    assert_eq!(testbed.sample(from, to).ownership.overlap, 0, "two owners");

    let fence_history = |status: &hearth_api::Status| {
        let fencing = status.fencing.clone().unwrap();
        fencing.history.into_iter().map(|entry| (entry.device, entry.task, entry.fenced)).collect::<Vec<_>>()
    };
    let step = |device: &str, task: &str, fenced: bool| (device.to_owned(), task.to_owned(), fenced);
    let expected_history =
        [step("right", "on", false), step("left", "on", false), step("right", "off", true), step("left", "off", false)];
    testbed.wait_for_status("b", "the history shows the action of each device", |status| {
        fence_history(status) == expected_history
    });

    let status_text = testbed.cluster.run_hearth("b", &["status"]).unwrap();
    let status_text = String::from_utf8_lossy(&status_text.stdout).into_owned();
    for (action, device) in [
        ("a: switched on again", "device right (one of left, right)"),
        ("a: one of several power supplies switched off", "device left (one of left, right)"),
    ] {
        assert!(
            status_text.lines().any(|line| line.contains(action) && line.contains(device)),
            "no `{action}` in {status_text}"
        );
    }
}

/// Harm: a slow agent is killed, or its node is fenced by the peer, before the timeout in its metadata has expired.
#[test]
#[ignore = "needs root: ./run test"]
fn the_timeout_in_an_agents_meta_data_reaches_the_daemon() {
    let agent = r#"#!/bin/sh
case $(cat) in *action=metadata*)
    echo "<resource-agent><actions><action name='off' timeout='3000s'/><action name='monitor'/></actions></resource-agent>" ;;
esac
"#;
    let mut files = ConfigFiles { haresources: "a 10.77.0.50/24/eth0\n".into(), ..ConfigFiles::default() };
    files.ha_cf.extend(["ping 10.77.0.1\n", FENCE_DEVICE_CONFIG]);
    files.scripts = vec![("fence_lab".into(), agent.into())];
    let mut testbed = Testbed::new_pair(files, crate::testbed::ECHO_PORT).start_all();

    let check = testbed.cluster.run_command("b", &["check", "-d", "/mnt/ha.d"]).unwrap().1;
    assert!(check.contains("its timeout is 3000s"), "{check}");

    for name in ["a", "b"] {
        testbed.wait_for_status(name, "b has the first turn, because its ping node answers", |status| {
            status.node_facts("b").any(|fact| fact == (hearth_api::NodeFact::FenceTurn, "first"))
        });
    }
    testbed.cluster.lab.power_off("b").unwrap();
    let mentions_long_timeout =
        |text: &String| text.split(' ').filter_map(|word| word.parse::<u32>().ok()).any(|seconds| seconds > 2900);
    testbed.wait_for_status("a", "the turn of b lasts for the long timeout", |status| {
        status.fencing.iter().flat_map(|fencing| &fencing.in_progress).any(mentions_long_timeout)
    });
}
