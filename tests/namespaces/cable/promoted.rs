//! A replicated service in resources.crm: a clone instance on each node, one of them promoted, and an address that
//! follows the promoted instance.

use crate::testbed::{ECHO_PORT, Testbed, ms};
use hearth_lab::{ConfigFiles, Net, now, wait_until};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

/// An OCF agent whose service is a file that contains its role. Promotion and demotion take a moment, as with a busy
/// database.
const PROMOTABLE_AGENT_SCRIPT: &str = r#"#!/bin/sh
role=/run/$OCF_RESOURCE_INSTANCE.role
hears() { echo $1 demote=$OCF_RESKEY_CRM_meta_notify_demote_uname promote=$OCF_RESKEY_CRM_meta_notify_promote_uname; }
exec 3>>/run/$OCF_RESOURCE_INSTANCE.heard
case $1 in
meta-data) echo '<resource-agent name="state"><version>1.1</version><parameters/><actions/></resource-agent>' ;;
start) [ -e "$role" ] || echo unpromoted >"$role"; crm_master -l reboot -v 10 ;;
stop) rm -f "$role"; crm_master -l reboot -D ;;
promote) [ -e "$role" ] || exit 7; hears promote >&3; sleep 0.05; echo promoted >"$role" ;;
demote) [ -e "$role" ] || exit 7; hears demote >&3; sleep 0.05; echo unpromoted >"$role" ;;
notify) hears "$OCF_RESKEY_CRM_meta_notify_type-$OCF_RESKEY_CRM_meta_notify_operation" >&3 ;;
monitor) [ -e "$role" ] || exit 7; read -r now <"$role"; [ "$now" != promoted ] || exit 8 ;;
*) exit 3 ;;
esac
"#;

const PROMOTABLE_CLONE_CRM: &str = "primitive db ocf:lab:state op monitor interval=1s op monitor interval=2s role=Promoted\n\
    primitive vip ocf:heartbeat:IPaddr2 params ip=10.77.0.50 cidr_netmask=24 nic=eth0\n\
    ms dbs db meta notify=true\n\
    location rather-a dbs role=Promoted 100: a\n\
    colocation vip-with-promoted inf: vip dbs:Promoted\n\
    order promoted-first Mandatory: dbs:promote vip:start\n";

/// A background thread that records which nodes are promoted.
struct PromotionWatcher {
    stop: Arc<AtomicBool>,
    thread: JoinHandle<Vec<Vec<String>>>,
}

impl PromotionWatcher {
    fn start(testbed: &Testbed) -> PromotionWatcher {
        let stop = Arc::new(AtomicBool::new(false));
        let role_file = |name: String| {
            let pid = testbed.cluster.lab.host(&name).unwrap().pid();
            (name, PathBuf::from(format!("/proc/{pid}/root/run/db.role")))
        };
        let roles: Vec<_> = testbed.cluster.lab.host_names().into_iter().map(role_file).collect();
        let thread_stop = stop.clone();

        let thread = std::thread::spawn(move || {
            let mut history: Vec<Vec<String>> = Vec::new();
            wait_until(Duration::from_secs(600), Duration::from_millis(2), || {
                let is_promoted = |file: &PathBuf| std::fs::read_to_string(file).is_ok_and(|role| role == "promoted\n");
                let promoted = roles.iter().filter(|(_, file)| is_promoted(file)).map(|(name, _)| name.clone());
                let promoted: Vec<String> = promoted.collect();
                if history.last() != Some(&promoted) {
                    history.push(promoted);
                }
                thread_stop.load(Ordering::Relaxed).then_some(())
            });
            history
        });
        PromotionWatcher { stop, thread }
    }

    /// Returns the nodes that were promoted, in order. Fails the test if two were ever promoted at once.
    fn stop_and_collect(self, testbed: &Testbed) -> Vec<String> {
        self.stop.store(true, Ordering::Relaxed);
        let history = self.thread.join().unwrap();
        if history.iter().any(|promoted| promoted.len() > 1) {
            testbed.fail(&format!("two are promoted: {history:?}"));
        }
        history.into_iter().flatten().collect()
    }
}

/// Starts a pair, and waits until `a` is promoted and has the address.
fn start_pair() -> Testbed {
    start_cluster(&["a", "b"])
}

fn start_cluster(hosts: &[&str]) -> Testbed {
    let mut files = ConfigFiles { crm: Some(PROMOTABLE_CLONE_CRM.into()), ..ConfigFiles::default() };
    files.ha_cf.push_str(if hosts.len() == 2 { "unfenced_takeover yes\n" } else { "unfenced_takeover no\n" });
    let testbed = Testbed::new(hosts, files, ECHO_PORT);
    start_all_with_agent(&testbed, "state", PROMOTABLE_AGENT_SCRIPT);
    wait_until_promoted(&testbed, "a");
    testbed
}

/// Installs `agent` as `ocf:lab:KIND` on every host, and starts the daemons. The agent is in an overlay of /usr/lib, so
/// the test machine is not changed.
pub fn start_all_with_agent(testbed: &Testbed, kind: &str, agent: &str) {
    for name in testbed.cluster.lab.host_names() {
        start_node_with_agent(testbed, &name, kind, agent);
    }
}

pub fn start_node_with_agent(testbed: &Testbed, name: &str, kind: &str, agent: &str) {
    let host = testbed.cluster.lab.host(name).unwrap();
    let install = format!(
        "mkdir /run/over /run/work && \
         mount -t overlay lab -o lowerdir=/usr/lib,upperdir=/run/over,workdir=/run/work /usr/lib && \
         mkdir -p /usr/lib/ocf/resource.d/lab && cat /mnt/ha.d/agent >/usr/lib/ocf/resource.d/lab/{kind} && \
         chmod +x /usr/lib/ocf/resource.d/lab/{kind}"
    );
    std::fs::write(testbed.cluster.lab.host_dir(name).join("ha.d/agent"), agent).unwrap();
    host.run(&["sh", "-c", &install]).unwrap();
    testbed.cluster.start(name).unwrap();
}

/// Waits until the node `name` is promoted, has the address and answers the client.
fn wait_until_promoted(testbed: &Testbed, name: &str) {
    let runs_here = |status: &hearth_api::Status, id: &str| {
        let mut started = status.groups.iter().filter(|group| group.state == "started");
        started.any(|group| group.id == id && group.node.as_deref() == Some(name))
    };
    testbed.wait_for_status(name, "the node is promoted and has the address", |status| {
        runs_here(status, "dbs:promoted") && runs_here(status, "vip")
    });
    testbed.wait_until_served_by(name, now());
}

/// Harm: the end of a period with two primaries interrupts the one that remains.
#[test]
#[ignore = "needs root: ./run test"]
fn lowering_promoted_max_does_not_demote_the_remaining_primary() {
    let crm =
        |max: usize| format!("primitive db ocf:lab:state op monitor interval=1s\nms dbs db meta promoted-max={max}\n");
    let testbed = Testbed::new(&["a", "b"], ConfigFiles { crm: Some(crm(2)), ..ConfigFiles::default() }, ECHO_PORT);
    start_all_with_agent(&testbed, "state", PROMOTABLE_AGENT_SCRIPT);
    let holder = |status: &hearth_api::Status, role: &str| {
        status.groups.iter().find(|group| group.id == role && group.state == "started")?.node.clone()
    };
    let status = testbed.wait_for_status("a", "both nodes are promoted", |status| {
        holder(status, "dbs:promoted").is_some() && holder(status, "dbs:promoted2").is_some()
    });
    let (demoted, kept) = (holder(&status, "dbs:promoted").unwrap(), holder(&status, "dbs:promoted2").unwrap());

    let lowered = crm(1) + &format!("location keep dbs role=Promoted 100: {kept}\n");
    std::fs::write(testbed.cluster.lab.host_dir("a").join("ha.d/lowered.crm"), lowered).unwrap();
    testbed.run_command("a", &["configure", "load", "--yes", "-d", "/mnt/ha.d", "/mnt/ha.d/lowered.crm"]);
    testbed.wait_for_status("a", "the preferred node has the only role", |status| {
        holder(status, "dbs:promoted").as_ref() == Some(&kept)
    });

    let calls = |name: &str| {
        let pid = testbed.cluster.lab.host(name).unwrap().pid();
        let heard = std::fs::read_to_string(format!("/proc/{pid}/root/run/db.heard")).unwrap();
        heard.lines().filter_map(|line| line.split(' ').next()).collect::<Vec<_>>().join(" ")
    };
    assert_eq!(calls(&kept), "promote");
    assert_eq!(calls(&demoted), "promote demote");
}

/// R-TAKE-3, R-TAKE-5: the old primary is demoted before the new one is promoted, and the address follows.
#[test]
#[ignore = "needs root: ./run test"]
fn promoted_role_and_its_address_move_on_request() {
    let testbed = start_pair();
    let watcher = PromotionWatcher::start(&testbed);
    testbed.run_command("b", &["move", "dbs:promoted", "b"]);
    wait_until_promoted(&testbed, "b");
    assert_eq!(watcher.stop_and_collect(&testbed), ["a", "b"]);

    // Both instances are notified before and after each step, and the notifications show that the two steps form one
    // switchover.
    let [demoted, switched] = ["demote=a promote=", "demote=a promote=b"];
    let expected_calls = |demote: &[&str], promote: &[&str]| -> Vec<String> {
        let step = |actions: &[&str], lists: &str| {
            actions.iter().map(|action| format!("{action} {lists}")).collect::<Vec<_>>()
        };
        [step(demote, demoted), step(promote, switched)].concat()
    };
    expect_agent_calls(
        &testbed,
        "a",
        &expected_calls(&["pre-demote", "demote", "post-demote"], &["pre-promote", "post-promote"]),
    );
    expect_agent_calls(
        &testbed,
        "b",
        &expected_calls(&["pre-demote", "post-demote"], &["pre-promote", "promote", "post-promote"]),
    );
}

/// R-TAKE-4. Harm: the restarted daemon mistakes its local instance for that of the other node, which should not run
/// here, and stops it.
#[test]
#[ignore = "needs root: ./run test"]
fn restarted_daemon_adopts_the_instances_without_touching_them() {
    let testbed = start_pair();
    let watcher = PromotionWatcher::start(&testbed);
    testbed.cluster.lab.kill_daemon("a", false).unwrap();

    let has_adopted = || {
        let timeline = testbed.cluster.run_hearth("a", &["timeline"]).ok()?;
        let timeline = String::from_utf8_lossy(&timeline.stdout).into_owned();
        let is_adopted = |id: &&str| timeline.contains(&format!("{id}: found running as expected"));
        ["db@a", "db:promoted"].iter().all(is_adopted).then_some(())
    };
    if wait_until(Duration::from_secs(10), Duration::from_millis(50), has_adopted).is_none() {
        testbed.fail("the new daemon did not adopt the running instances");
    }

    wait_until_promoted(&testbed, "a");
    assert_eq!(watcher.stop_and_collect(&testbed), ["a"]);
}

/// Waits until the agent's log on a node ends with the `expected` calls.
fn expect_agent_calls(testbed: &Testbed, name: &str, expected: &[String]) {
    let file = format!("/proc/{}/root/run/db.heard", testbed.cluster.lab.host(name).unwrap().pid());
    let lines = || -> Vec<String> {
        std::fs::read_to_string(&file).unwrap_or_default().lines().map(|line| line.trim_end().to_owned()).collect()
    };
    let matches = || lines().ends_with(expected).then_some(());
    if wait_until(Duration::from_secs(10), Duration::from_millis(10), matches).is_none() {
        testbed.fail(&format!("the agent on {name} logged {:#?}, not {expected:#?}", lines()));
    }
}

#[test]
#[ignore = "needs root: ./run test"]
fn another_instance_is_promoted_when_the_primary_node_dies() {
    let mut testbed = start_pair();
    testbed.cluster.lab.power_off("a").unwrap();
    wait_until_promoted(&testbed, "b");
    let to = testbed.observe_for(ms(300));
    assert_eq!(testbed.observer.ownership(to - ms(300), to).overlap, 0, "two owners");
}

/// R-TAKE-21. Harm: the role returns to its node for a moment, and then leaves for the replica that has missed writes, because
/// the address that holds it there has not started yet.
#[test]
#[ignore = "needs root: ./run test"]
fn a_role_that_has_waited_for_its_node_stays_there() {
    let crm = format!("{PROMOTABLE_CLONE_CRM}rsc_defaults resource-stickiness=1000\n");
    let testbed = Testbed::new(&["a", "b"], ConfigFiles { crm: Some(crm), ..ConfigFiles::default() }, ECHO_PORT);
    start_all_with_agent(&testbed, "state", PROMOTABLE_AGENT_SCRIPT);
    wait_until_promoted(&testbed, "a");
    testbed.run_command("b", &["move", "dbs:promoted", "b"]);
    wait_until_promoted(&testbed, "b");

    let watcher = PromotionWatcher::start(&testbed);
    testbed.cluster.lab.pull_cables("b", &Net::ALL).unwrap();
    testbed.wait_for_status("a", "the role waits for b", |status| {
        status.groups.iter().any(|group| group.id == "dbs:promoted" && group.state == "blocked")
    });
    testbed.cluster.lab.reconnect_cables("b", &Net::ALL).unwrap();
    wait_until_promoted(&testbed, "b");
    testbed.wait_for_status("a", "the request for b has ended", |status| {
        status.groups.iter().all(|group| group.state == "started" && group.requested_nodes.is_empty())
    });
    assert!(watcher.stop_and_collect(&testbed).iter().all(|node| node == "b"));
}

/// R-TAKE-2, R-TAKE-3: among three nodes, the role moves on request. It moves away from a silent node only when that
/// node is confirmed to be off.
#[test]
#[ignore = "needs root: ./run test"]
fn only_one_of_three_instances_is_promoted_through_a_move_and_a_node_loss() {
    let mut testbed = start_cluster(&["a", "b", "c"]);
    testbed.wait_for_status("a", "all instances are running", |status| {
        status.groups.iter().all(|group| group.state == "started")
    });
    let watcher = PromotionWatcher::start(&testbed);
    testbed.run_command("b", &["move", "dbs", "c"]);
    wait_until_promoted(&testbed, "c");

    let from = testbed.cluster.lab.power_off("c").unwrap();
    testbed.wait_for_status("a", "the summary names the blocked promotion and the remedy", |status| {
        status.health == "failed"
            && status.summary.starts_with("dbs:promoted ")
            && status.summary.contains("hearth node confirm-off c")
    });
    assert!(
        testbed.observer.responding_hosts().is_empty(),
        "something moved: {:?}",
        testbed.observer.responding_hosts()
    );

    testbed.run_command("b", &["node", "confirm-off", "c", "--yes"]);
    wait_until_promoted(&testbed, "a");
    assert_eq!(testbed.observer.ownership(from, now()).overlap, 0, "two owners");
    assert_eq!(watcher.stop_and_collect(&testbed), ["a", "c", "a"]);
}

/// When the promoted service dies, its instance is restarted, and only a running instance is promoted.
#[test]
#[ignore = "needs root: ./run test"]
fn cluster_recovers_when_the_promoted_instance_dies() {
    let testbed = start_pair();
    let watcher = PromotionWatcher::start(&testbed);
    testbed.cluster.lab.host("a").unwrap().run(&["rm", "/run/db.role"]).unwrap();
    let recovered = wait_until(Duration::from_secs(20), Duration::from_millis(20), || {
        let status = testbed.cluster.status("b").ok()?;
        let is_noticed = status.counters.as_ref().is_some_and(|counters| !counters.failures.is_empty());
        (is_noticed && status.groups.iter().all(|group| group.state == "started")).then_some(())
    });
    if recovered.is_none() {
        testbed.fail("not all groups have recovered");
    }
    assert!(!watcher.stop_and_collect(&testbed).is_empty());
}

/// An agent that finds its node's name and its peers as the agents of resource-agents do.
const NODE_LOOKUP_AGENT_SCRIPT: &str = r#"#!/bin/sh
if pacemakerd -$ | grep -q '^Pacemaker 2'; then me=$(crm_node -n); else me=unknown; fi
case $1 in
start)
    echo 0 >/run/role
    echo "$me" >"$HA_DIR/nodeinfo"
    hostname "host-of-$me"
    crm_attribute -N "$me" -l reboot -n master-db -v 10 && crm_attribute -N "$(uname -n)" -l reboot -n peer-db -v "$me" ;;
stop) rm -f /run/role ;;
promote) echo 8 >/run/role ;;
demote) echo 0 >/run/role ;;
monitor)
    [ -e /run/role ] || exit 7
    primary=$(crm_resource --resource db --locate | sed -n 's/.*running on: \(.*\) Master$/\1/p')
    own=$(cibadmin -Q --xpath "//node_state[@id='$(crm_node -i)']//nvpair[@name='peer-db']" | sed 's/.*value="\(.*\)".*/\1/')
    [ "$primary $own" != "a b" ] || crm_resource -B -r db -N "$me" -Q
    exit "$(cat /run/role)" ;;
esac
"#;

/// Harm: a replica cannot find its primary or its own node, or cannot ban itself when its data have diverged.
#[test]
#[ignore = "needs root: ./run test"]
fn an_agent_finds_its_node_and_its_primary_and_bans_itself() {
    let testbed =
        Testbed::new_pair(ConfigFiles { crm: Some(PROMOTABLE_CLONE_CRM.into()), ..ConfigFiles::default() }, ECHO_PORT);
    start_all_with_agent(&testbed, "state", NODE_LOOKUP_AGENT_SCRIPT);
    wait_until_promoted(&testbed, "a");

    let is_banned = || {
        let file = std::fs::read_to_string(testbed.cluster.lab.host_dir("a").join("ha.d/resources.crm")).ok()?;
        file.contains("location cli-ban-db-on-b db -inf: b").then_some(())
    };
    if wait_until(Duration::from_secs(60), Duration::from_millis(50), is_banned).is_none() {
        testbed.fail("the agent on b has not banned itself");
    }
    testbed.wait_for_status("a", "the instance on b is stopped", |status| {
        status.resources.iter().any(|resource| resource.id == "db@b" && resource.state == "stopped")
    });
}
