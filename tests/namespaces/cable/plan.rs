//! Checks that the agents are called for exactly the actions in the plan that `hearth configure load` prints.

use crate::promoted::start_all_with_agent;
use crate::testbed::{ECHO_PORT, Testbed};
use hearth_lab::{ConfigFiles, wait_until};
use std::collections::BTreeMap;
use std::time::Duration;

/// An agent that logs its actions in the form of the plan's steps. Node `a` gives the higher promotion score.
const LOGGING_AGENT_SCRIPT: &str = r#"#!/bin/sh
state=/run/$OCF_RESOURCE_INSTANCE.state
node=$OCF_RESKEY_CRM_meta_on_node
case $1 in
meta-data)
    echo '<resource-agent name="logged"><version>1.1</version><parameters><parameter name="port"/>
    <parameter name="level" reloadable="1"/></parameters><actions><action name="reload-agent"/></actions></resource-agent>'
    exit 0 ;;
monitor) [ -e "$state" ] || exit 7; exit "$(cat "$state")" ;;
start)
    echo 0 >"$state"
    [ -z "$OCF_RESKEY_CRM_meta_promotable" ] || [ "$node" != a ] || crm_master -l reboot -v 10 ;;
demote) echo 0 >"$state" ;;
promote) echo 8 >"$state" ;;
stop) rm -f "$state" ;;
esac
echo "${1%-agent} $OCF_RESOURCE_INSTANCE on $node" >>/mnt/ha.d/calls
"#;

const INITIAL_CRM: &str = "primitive db ocf:lab:logged params port=5432 level=1\n\
    primitive disk ocf:lab:logged params port=1\n\
    primitive web ocf:lab:logged params port=80 level=2 meta target-role=Started\n\
    primitive mail ocf:lab:logged params port=25 meta priority=1\n\
    ms dbs db meta interleave=false\n\
    group site disk web\n\
    location site-here site 100: a\n\
    colocation mail-with-site inf: mail site\n\
    order site-first Mandatory: site mail\n";

/// The actions of each resource on each node, in order. Independent resources may act in any order.
type ActionsByResource = BTreeMap<String, Vec<String>>;

fn add_steps<'a>(actions: &mut ActionsByResource, steps: impl Iterator<Item = &'a str>) {
    for (action, subject) in steps.filter_map(|step| step.split_once(' ')) {
        actions.entry(subject.to_owned()).or_default().push(action.to_owned());
    }
}

fn logged_actions(testbed: &Testbed) -> ActionsByResource {
    let mut actions = ActionsByResource::new();
    for node in ["a", "b"] {
        let log = std::fs::read_to_string(testbed.cluster.lab.host_dir(node).join("ha.d/calls")).unwrap_or_default();
        add_steps(&mut actions, log.lines());
    }
    actions
}

/// Runs `hearth configure` on node `b` with `text` as its file, and returns the output.
fn run_configure(testbed: &Testbed, command: &[&str], text: &str) -> String {
    std::fs::write(testbed.cluster.lab.host_dir("b").join("ha.d/new.crm"), text).unwrap();
    let args = [&["configure"], command, &["-d", "/mnt/ha.d", "/mnt/ha.d/new.crm"]].concat();
    let output = testbed.cluster.run_hearth("b", &args).unwrap();
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(output.status.success(), "{text}");
    text
}

/// Waits until the agents have logged `expected`, and the cluster state shows that nothing is left to do.
fn wait_for_actions(testbed: &Testbed, crm: &str, expected: &ActionsByResource) {
    let harmless_change = format!("{crm}node a attributes rack=1\n");
    let is_done = || {
        logged_actions(testbed) == *expected
            && run_configure(testbed, &["diff"], &harmless_change).contains("nothing starts")
    };
    if wait_until(Duration::from_secs(60), Duration::from_millis(50), || is_done().then_some(())).is_none() {
        testbed.fail(&format!("planned: {expected:?}\ncalled: {:?}\n{crm}", logged_actions(testbed)));
    }
}

/// Harm: an operator confirms a plan that stops nothing, and the database is restarted.
#[test]
#[ignore = "needs root: ./run test"]
fn agent_calls_match_the_printed_plan() {
    let testbed = Testbed::new_pair(ConfigFiles { crm: Some(INITIAL_CRM.into()), ..ConfigFiles::default() }, ECHO_PORT);
    start_all_with_agent(&testbed, "logged", LOGGING_AGENT_SCRIPT);
    testbed.wait_for_status("b", "everything is running", |status| {
        let all_started = status.groups.iter().all(|group| group.state == "started");
        status.protocol_version >= Some(5) && status.groups.len() == 5 && all_started
    });

    // The log is never emptied, so an unplanned action shows up in every later comparison.
    let (mut crm, mut expected) = (INITIAL_CRM.to_owned(), logged_actions(&testbed));
    for (from, to, steps) in [
        ("priority=1", "priority=2", ""),
        ("interleave=false", "interleave=true", ""),
        ("port=80 level=2", "level=3 port=80", "reload web on a"),
        (
            "port=1\n",
            "port=2\n",
            "stop mail on a, stop web on a, stop disk on a, start disk on a, start web on a, start mail on a",
        ),
        ("level=1", "level=4", "reload db on a, reload db on b"),
        ("port=5432", "port=5433", "demote db on a, stop db on b, stop db on a"),
        (
            "100: a",
            "100: b",
            "stop mail on a, stop web on a, stop disk on a, start disk on b, start web on b, start mail on b",
        ),
        ("role=Started", "role=Stopped", "stop web on b"),
        ("role=Stopped", "role=Started", "start web on b"),
        ("inf: mail site", "-inf: mail site", "stop mail on b, start mail on a"),
        ("colocation mail-with-site -inf: mail site", "clone mails mail", "stop mail on a"),
        ("interleave=true", "interleave=true target-role=Unpromoted", "demote db on a"),
    ] {
        crm = crm.replace(from, to);
        let output = run_configure(&testbed, &["load", "--yes"], &crm);

        let is_number = |text: &str| text.trim_start_matches("plan").trim().parse::<u32>().is_ok();
        let planned = output.lines().filter_map(|line| line.split_once(". ")).filter(|(number, _)| is_number(number));
        let planned: Vec<&str> = planned.map(|(_, step)| step).collect();
        assert!(planned.join(", ").contains(steps) && planned.is_empty() == steps.is_empty(), "{to}: {output}");

        add_steps(&mut expected, planned.into_iter());
        wait_for_actions(&testbed, &crm, &expected);
    }
}
