//! Checks in the agent's own log that real daemons obey order constraints, reload parameters and leave unmanaged
//! resources alone.

use crate::apply::{edit_config, run_hearth};
use crate::promoted::{start_all_with_agent, start_node_with_agent};
use crate::testbed::{ECHO_PORT, Testbed};
use hearth_lab::{ConfigFiles, wait_until};
use std::path::PathBuf;
use std::time::Duration;

/// An agent that logs the beginning and end of each action. Its monitor logs the check level, and fails while
/// `NAME.broken` exists.
const LOGGING_AGENT_SCRIPT: &str = r#"#!/bin/sh
name=$OCF_RESOURCE_INSTANCE
case $1 in
meta-data) echo '<resource-agent name="logged"><version>1.1</version><parameters><parameter name="port"/>
    <parameter name="level" reloadable="1"/></parameters><actions><action name="start"/><action name="stop"/>
    <action name="monitor"/><action name="reload-agent"/></actions></resource-agent>'; exit ;;
monitor) echo "$OCF_CHECK_LEVEL" >>"/run/$name.levels"
    [ -e "/run/$name.runs" ] || exit 7; [ ! -e "/run/$name.promoted" ] || exit 8
    [ ! -e "/run/$name.broken" ]; exit ;;
esac
echo "+$1 $name" >>/run/actions; echo "$(date +%s%N) +$1 $name" >>/run/times
sleep 0.05
case $1 in
start) touch "/run/$name.runs" ;;
promote) touch "/run/$name.promoted" ;;
demote) rm -f "/run/$name.promoted" ;;
stop) rm -f "/run/$name.runs" "/run/$name.broken" ;;
esac
echo "$(date +%s%N) -$1 $name" >>/run/times; echo "-$1 $name" >>/run/actions
"#;

const ORDERED_RESOURCES_CRM: &str = "\
primitive volume ocf:lab:logged params port=1 level=1 op monitor interval=200ms
primitive database ocf:lab:logged op monitor interval=200ms op monitor interval=300ms OCF_CHECK_LEVEL=10
location home volume inf: a
colocation together inf: database volume
order volume-first Mandatory: volume database
";
const RESTART_ACTIONS: [&str; 4] = ["stop database", "stop volume", "start volume", "start database"];

fn path_on_a(testbed: &Testbed, file: &str) -> PathBuf {
    path_on(testbed, "a", file)
}

fn path_on(testbed: &Testbed, node: &str, file: &str) -> PathBuf {
    PathBuf::from(format!("/proc/{}/root/run/{file}", testbed.cluster.lab.host(node).unwrap().pid()))
}

fn read_lines(testbed: &Testbed, file: &str) -> Vec<String> {
    std::fs::read_to_string(path_on_a(testbed, file)).unwrap_or_default().lines().map(str::to_owned).collect()
}

fn wait_for(testbed: &Testbed, description: &str, condition: impl Fn() -> bool) {
    if wait_until(Duration::from_secs(30), Duration::from_millis(20), || condition().then_some(())).is_none() {
        testbed.fail(&format!(
            "timed out waiting for: {description}; the agent logged {:?}",
            read_lines(testbed, "actions")
        ));
    }
}

/// Waits until exactly these actions have run on `a`, each after the end of the one before, and empties the log.
fn expect_actions(testbed: &Testbed, actions: &[&str]) {
    let expected: Vec<String> =
        actions.iter().flat_map(|action| [format!("+{action}"), format!("-{action}")]).collect();
    wait_for(testbed, &actions.join(", "), || read_lines(testbed, "actions") == expected);
    std::fs::write(path_on_a(testbed, "actions"), "").unwrap();
}

fn load_crm(testbed: &Testbed, text: &str) {
    std::fs::write(testbed.cluster.lab.host_dir("a").join("ha.d/new.crm"), text).unwrap();
    testbed.run_command("a", &["configure", "load", "--yes", "-d", "/mnt/ha.d", "/mnt/ha.d/new.crm"]);
}

fn start_pair() -> Testbed {
    let text = format!("{ORDERED_RESOURCES_CRM}location not-b volume -inf: b\n");
    let testbed = Testbed::new_pair(ConfigFiles { crm: Some(text), ..ConfigFiles::default() }, ECHO_PORT);
    start_all_with_agent(&testbed, "logged", LOGGING_AGENT_SCRIPT);
    expect_actions(&testbed, &["start volume", "start database"]);
    testbed.wait_for_status("a", "the protocol can distribute files", |status| status.protocol_version >= Some(5));
    testbed
}

/// Harm: a volume is stopped while the database is still using it.
#[test]
#[ignore = "needs root: ./run test"]
fn order_holds_during_recovery_reconfiguration_and_shutdown() {
    let testbed = start_pair();
    wait_for(&testbed, "the deep monitor", || read_lines(&testbed, "database.levels").contains(&"10".to_owned()));

    std::fs::write(path_on_a(&testbed, "volume.broken"), "").unwrap();
    expect_actions(&testbed, &RESTART_ACTIONS);

    load_crm(&testbed, &ORDERED_RESOURCES_CRM.replace("port=1 level=1", "level=2 port=1"));
    expect_actions(&testbed, &["reload-agent volume"]);
    load_crm(&testbed, &ORDERED_RESOURCES_CRM.replace("port=1", "port=2"));
    expect_actions(&testbed, &RESTART_ACTIONS);

    testbed.run_command("b", &["stop"]);
    testbed.run_command("a", &["stop"]);
    expect_actions(&testbed, &RESTART_ACTIONS[..2]);
}

/// Harm: the restart of a volume waits for the replica on the other node to stop. The replica waits for a demotion that
/// has long ended, so the database stays down.
#[test]
#[ignore = "needs root: ./run test"]
fn a_replicated_database_recovers_from_a_failure_of_its_predecessor() {
    let text = ORDERED_RESOURCES_CRM
        .replace("colocation together inf: database volume", "ms replicas database")
        .replace("volume database", "volume replicas")
        + "location primary replicas role=Promoted 100: a\n";
    let testbed = Testbed::new_pair(ConfigFiles { crm: Some(text), ..ConfigFiles::default() }, ECHO_PORT);
    start_all_with_agent(&testbed, "logged", LOGGING_AGENT_SCRIPT);
    expect_actions(&testbed, &["start volume", "start database", "promote database"]);
    wait_for(&testbed, "the replica", || path_on(&testbed, "b", "database.runs").exists());

    std::fs::write(path_on_a(&testbed, "volume.broken"), "").unwrap();
    expect_actions(&testbed, &[&["demote database"], &RESTART_ACTIONS[..], &["promote database"]].concat());
}

/// Harm: a number that was meant as "never" overflows, and the daemons on all nodes panic.
#[test]
#[ignore = "needs root: ./run test"]
fn the_longest_durations_do_not_overflow() {
    let never = "PT99999999999999999999S";
    let text = format!(
        "{ORDERED_RESOURCES_CRM}op_defaults timeout={never}\nrsc_defaults failure-timeout={never}\n\
         primitive idle ocf:lab:logged op monitor interval={never} start-delay={never}\nlocation away idle inf: b\n"
    );
    let testbed = Testbed::new_pair(ConfigFiles { crm: Some(text), ..ConfigFiles::default() }, ECHO_PORT);
    start_all_with_agent(&testbed, "logged", LOGGING_AGENT_SCRIPT);
    expect_actions(&testbed, &RESTART_ACTIONS[2..]);
    wait_for(&testbed, "the start of idle", || path_on(&testbed, "b", "idle.runs").exists());

    std::fs::write(path_on_a(&testbed, "volume.broken"), "").unwrap();
    expect_actions(&testbed, &RESTART_ACTIONS);
}

/// Harm: a database that an administrator has stopped for a repair is started again.
#[test]
#[ignore = "needs root: ./run test"]
fn an_unmanaged_resource_is_reported_and_not_recovered() {
    let testbed = start_pair();
    load_crm(
        &testbed,
        &ORDERED_RESOURCES_CRM.replace("database ocf:lab:logged", "database ocf:lab:logged meta is-managed=false"),
    );
    std::fs::remove_file(path_on_a(&testbed, "database.runs")).unwrap();

    testbed.wait_for_status("b", "b reports that the database is down and unmanaged", |status| {
        status.summary.starts_with("database is down") && status.summary.contains("database is unmanaged")
    });

    // A second probe comes more than a monitor interval after any restart would have begun.
    let probes = read_lines(&testbed, "database.levels").len();
    wait_for(&testbed, "two more probes", || read_lines(&testbed, "database.levels").len() >= probes + 2);
    expect_actions(&testbed, &[]);

    load_crm(&testbed, ORDERED_RESOURCES_CRM);
    expect_actions(&testbed, &["start database"]);
}

/// Returns a function that waits until these further actions have run on either node, each after the end of the one before.
fn action_checker(testbed: &Testbed) -> impl FnMut(&[&str]) {
    let mut expected = Vec::new();
    move |actions| {
        expected.extend(actions.iter().flat_map(|action| [format!("+{action}"), format!("-{action}")]));
        wait_for(testbed, &actions.join(", "), || {
            let logs =
                ["a", "b"].map(|node| std::fs::read_to_string(path_on(testbed, node, "times")).unwrap_or_default());
            let mut lines: Vec<(&str, &str)> =
                logs.iter().flat_map(|log| log.lines()).filter_map(|line| line.split_once(' ')).collect();
            lines.sort_unstable();
            lines.iter().map(|(_, action)| action).eq(&expected)
        });
    }
}

/// Harm: a new version starts while the old one still holds its licence, or the old one stops before the new one serves.
#[test]
#[ignore = "needs root: ./run test"]
fn orders_that_force_no_action_hold_across_nodes() {
    let crm = |disabled: &str, port: u8, order: &str| {
        let primitive = |(name, node): (&str, &str)| {
            let role = if name == disabled { "Stopped" } else { "Started" };
            format!(
                "primitive {name} ocf:lab:logged params port={port} meta target-role={role}\nlocation on-{node} {name} inf: {node}\n"
            )
        };
        format!("{}order o {order}\n", [("old", "a"), ("new", "b")].map(primitive).concat())
    };

    let (stop_first, start_first) = ("Mandatory: old:stop new:start", "Mandatory: new:start old:stop");
    let testbed =
        Testbed::new_pair(ConfigFiles { crm: Some(crm("new", 1, stop_first)), ..ConfigFiles::default() }, ECHO_PORT);
    let mut expect = action_checker(&testbed);
    start_all_with_agent(&testbed, "logged", LOGGING_AGENT_SCRIPT);
    expect(&["start old"]);
    testbed.wait_for_status("a", "the newest protocol is in use", |status| status.protocol_version >= Some(6));

    load_crm(&testbed, &crm("old", 1, stop_first));
    expect(&["stop old", "start new"]);
    load_crm(&testbed, &crm("new", 1, start_first));
    expect(&["start old", "stop new"]);
    load_crm(&testbed, &crm("", 1, "Optional: old new"));
    expect(&["start new"]);
    load_crm(&testbed, &crm("", 2, "Optional: old new"));
    expect(&["stop new", "stop old", "start old", "start new"]);
}

/// Harm: a volume is restarted while a database on another node is using it.
#[test]
#[ignore = "needs root: ./run test"]
fn restarts_and_commands_keep_the_order_across_nodes() {
    let text =
        ORDERED_RESOURCES_CRM.replace("colocation together inf: database volume", "location away database inf: b");
    let testbed = Testbed::new_pair(ConfigFiles { crm: Some(text.clone()), ..ConfigFiles::default() }, ECHO_PORT);
    let mut expect = action_checker(&testbed);
    start_all_with_agent(&testbed, "logged", LOGGING_AGENT_SCRIPT);
    expect(&RESTART_ACTIONS[2..]);
    testbed.wait_for_status("a", "the newest protocol is in use", |status| status.protocol_version >= Some(6));

    std::fs::write(path_on_a(&testbed, "volume.broken"), "").unwrap();
    expect(&RESTART_ACTIONS);
    load_crm(&testbed, &text.replace("port=1", "port=2"));
    expect(&RESTART_ACTIONS);

    testbed.run_command("b", &["resource", "restart", "volume"]);
    expect(&RESTART_ACTIONS);
    testbed.run_command("b", &["resource", "stop", "volume"]);
    expect(&RESTART_ACTIONS[..2]);
    testbed.wait_for_status("a", "a deliberate stop does not degrade the health", |status| status.health == "ok");
    testbed.run_command("a", &["resource", "start", "volume"]);
    expect(&RESTART_ACTIONS[2..]);

    testbed.run_command("b", &["node", "standby", "a"]);
    expect(&RESTART_ACTIONS);
    assert!(path_on(&testbed, "b", "volume.runs").exists());
    testbed.run_command("a", &["node", "online"]);
    expect(&RESTART_ACTIONS);
}

/// Harm: a correct change is reported as a failure, and the operator rolls it back.
#[test]
#[ignore = "needs root: ./run test"]
fn member_that_is_added_in_maintenance_mode_is_stopped_and_has_not_failed() {
    let members = "primitive volume ocf:lab:logged\ngroup shop volume\nlocation home shop inf: a\n";
    for setting in ["property maintenance-mode=true\n", "node a attributes maintenance=on\n"] {
        let testbed = Testbed::new_pair(ConfigFiles { crm: Some(members.into()), ..ConfigFiles::default() }, ECHO_PORT);
        let mut expect = action_checker(&testbed);
        start_all_with_agent(&testbed, "logged", LOGGING_AGENT_SCRIPT);
        expect(&["start volume"]);
        testbed.wait_for_status("a", "the group is running", |status| status.health == "ok");

        let apply = |from: &str, to: &str| {
            edit_config(&testbed, "a", "resources.crm", |text| text.replace(from, to));
            run_hearth(&testbed, "a", &["apply", "--yes"], 0);
        };
        apply("location", &format!("{setting}location"));
        apply("group shop volume", "primitive database ocf:lab:logged\ngroup shop volume database");
        for node in ["a", "b"] {
            testbed.wait_for_status(node, "the new member is stopped", |status| {
                status.resources.iter().any(|member| member.id == "database" && member.state == "stopped")
            });
            let answer = run_hearth(&testbed, node, &["why", "shop"], 0);
            assert!(answer.contains("shop is only partly running on a"), "{answer}");
        }

        apply(setting, "");
        expect(&["start database"]);
    }
}

/// Harm: the first daemon stops the database that Pacemaker has handed over.
#[test]
#[ignore = "needs root: ./run test"]
fn a_first_start_in_maintenance_mode_keeps_running_services() {
    let testbed = Testbed::new_pair(
        ConfigFiles {
            crm: Some(format!("{ORDERED_RESOURCES_CRM}property maintenance-mode=true\n")),
            ..ConfigFiles::default()
        },
        ECHO_PORT,
    );
    for file in ["volume.runs", "database.runs"] {
        std::fs::write(path_on_a(&testbed, file), "").unwrap();
    }

    let both_running =
        |status: &hearth_api::Status| status.groups.iter().filter(|group| group.state == "started").count() == 2;
    start_node_with_agent(&testbed, "a", "logged", LOGGING_AGENT_SCRIPT);
    wait_for(&testbed, "the probes", || {
        ["volume.levels", "database.levels"].iter().all(|file| !read_lines(&testbed, file).is_empty())
    });

    start_node_with_agent(&testbed, "b", "logged", LOGGING_AGENT_SCRIPT);
    testbed
        .wait_for_status("a", "both are adopted", |status| status.protocol_version >= Some(6) && both_running(status));

    load_crm(&testbed, ORDERED_RESOURCES_CRM);
    wait_for(&testbed, "the deep monitor", || read_lines(&testbed, "database.levels").contains(&"10".to_owned()));
    expect_actions(&testbed, &[]);
}
