//! Real daemons keep order constraints, reload parameters and leave unmanaged resources alone, judged by the agent's own log.

use crate::bench::{Bench, UDP};
use crate::promoted::{start_node_with, start_with};
use hearth_lab::{Files, wait_until};
use std::path::PathBuf;
use std::time::Duration;

/// Logs the beginning and end of each action. Its monitor fails while `NAME.broken` exists, and logs its check level.
const AGENT: &str = r#"#!/bin/sh
name=$OCF_RESOURCE_INSTANCE
case $1 in
meta-data) echo '<resource-agent name="logged"><version>1.1</version><parameters><parameter name="port"/>
    <parameter name="level" reloadable="1"/></parameters><actions><action name="start"/><action name="stop"/>
    <action name="monitor"/><action name="reload-agent"/></actions></resource-agent>'; exit ;;
monitor) echo "$OCF_CHECK_LEVEL" >>"/run/$name.levels"
    [ -e "/run/$name.runs" ] || exit 7; [ ! -e "/run/$name.broken" ]; exit ;;
esac
echo "+$1 $name" >>/run/actions; echo "$(date +%s%N) +$1 $name" >>/run/times
sleep 0.05
case $1 in
start) touch "/run/$name.runs" ;;
stop) rm -f "/run/$name.runs" "/run/$name.broken" ;;
esac
echo "$(date +%s%N) -$1 $name" >>/run/times; echo "-$1 $name" >>/run/actions
"#;

const CRM: &str = "\
primitive volume ocf:lab:logged params port=1 level=1 op monitor interval=200ms
primitive database ocf:lab:logged op monitor interval=200ms op monitor interval=300ms OCF_CHECK_LEVEL=10
location home volume inf: a
colocation together inf: database volume
order volume-first Mandatory: volume database
";
const RESTART: [&str; 4] = ["stop database", "stop volume", "start volume", "start database"];

fn path(bench: &Bench, file: &str) -> PathBuf {
    path_on(bench, "a", file)
}

fn path_on(bench: &Bench, node: &str, file: &str) -> PathBuf {
    PathBuf::from(format!("/proc/{}/root/run/{file}", bench.cluster.lab.machine(node).unwrap().pid()))
}

fn lines(bench: &Bench, file: &str) -> Vec<String> {
    std::fs::read_to_string(path(bench, file)).unwrap_or_default().lines().map(str::to_owned).collect()
}

fn await_that(bench: &Bench, what: &str, holds: impl Fn() -> bool) {
    if wait_until(Duration::from_secs(30), Duration::from_millis(20), || holds().then_some(())).is_none() {
        bench.fail(&format!("not seen: {what}; the agent logged {:?}", lines(bench, "actions")));
    }
}

/// Waits until exactly these actions have run on `a`, each after the end of the one before, and empties the log.
fn expect(bench: &Bench, actions: &[&str]) {
    let expected: Vec<String> = actions.iter().flat_map(|it| [format!("+{it}"), format!("-{it}")]).collect();
    await_that(bench, &actions.join(", "), || lines(bench, "actions") == expected);
    std::fs::write(path(bench, "actions"), "").unwrap();
}

fn load(bench: &Bench, text: &str) {
    std::fs::write(bench.cluster.lab.room("a").join("ha.d/new.crm"), text).unwrap();
    bench.order("a", &["configure", "load", "--yes", "-d", "/mnt/ha.d", "/mnt/ha.d/new.crm"]);
}

fn running() -> Bench {
    let text = format!("{CRM}location not-b volume -inf: b\n");
    let bench = Bench::cold(Files { crm: Some(text), ..Files::default() }, UDP);
    start_with(&bench, "logged", AGENT);
    expect(&bench, &["start volume", "start database"]);
    bench.wait("a", "the protocol can distribute files", |status| status.wire >= Some(5));
    bench
}

/// Harm: a volume is stopped under the database that uses it.
#[test]
#[ignore = "needs root: ./run test"]
fn failures_changes_and_the_last_shutdown_keep_the_order() {
    let bench = running();
    await_that(&bench, "the deep monitor", || lines(&bench, "database.levels").contains(&"10".to_owned()));
    std::fs::write(path(&bench, "volume.broken"), "").unwrap();
    expect(&bench, &RESTART);
    load(&bench, &CRM.replace("port=1 level=1", "level=2 port=1"));
    expect(&bench, &["reload-agent volume"]);
    load(&bench, &CRM.replace("port=1", "port=2"));
    expect(&bench, &RESTART);
    bench.order("b", &["stop"]);
    bench.order("a", &["stop"]);
    expect(&bench, &RESTART[..2]);
}

/// Harm: a database that an administrator has stopped for a repair is started again.
#[test]
#[ignore = "needs root: ./run test"]
fn an_unmanaged_resource_is_reported_and_not_recovered() {
    let bench = running();
    load(&bench, &CRM.replace("database ocf:lab:logged", "database ocf:lab:logged meta is-managed=false"));
    std::fs::remove_file(path(&bench, "database.runs")).unwrap();
    bench.wait("b", "the other node knows that it is down, and why it stays so", |status| {
        status.summary.starts_with("database is down") && status.summary.contains("database is unmanaged")
    });
    // A second probe comes more than a monitor interval after any restart would have begun.
    let probes = lines(&bench, "database.levels").len();
    await_that(&bench, "two more probes", || lines(&bench, "database.levels").len() >= probes + 2);
    expect(&bench, &[]);
    load(&bench, CRM);
    expect(&bench, &["start database"]);
}

/// Returns a function that waits until these further actions have run on either node, each after the end of the one before.
fn timeline(bench: &Bench) -> impl FnMut(&[&str]) {
    let mut expected = Vec::new();
    move |actions| {
        expected.extend(actions.iter().flat_map(|it| [format!("+{it}"), format!("-{it}")]));
        await_that(bench, &actions.join(", "), || {
            let logs =
                ["a", "b"].map(|node| std::fs::read_to_string(path_on(bench, node, "times")).unwrap_or_default());
            let mut lines: Vec<(&str, &str)> =
                logs.iter().flat_map(|log| log.lines()).filter_map(|it| it.split_once(' ')).collect();
            lines.sort_unstable();
            lines.iter().map(|(_, action)| action).eq(&expected)
        });
    }
}

/// Harm: a new version starts while the old one still holds its licence, or the old one stops before the new one serves.
#[test]
#[ignore = "needs root: ./run test"]
fn orders_that_force_no_action_hold_across_nodes() {
    let text = |disabled: &str, port: u8, order: &str| {
        let primitive = |(name, node): (&str, &str)| {
            let role = if name == disabled { "Stopped" } else { "Started" };
            format!(
                "primitive {name} ocf:lab:logged params port={port} meta target-role={role}\nlocation on-{node} {name} inf: {node}\n"
            )
        };
        format!("{}order o {order}\n", [("old", "a"), ("new", "b")].map(primitive).concat())
    };
    let (stop_first, start_first) = ("Mandatory: old:stop new:start", "Mandatory: new:start old:stop");
    let bench = Bench::cold(Files { crm: Some(text("new", 1, stop_first)), ..Files::default() }, UDP);
    let mut expect = timeline(&bench);
    start_with(&bench, "logged", AGENT);
    expect(&["start old"]);
    bench.wait("a", "the newest protocol is in use", |status| status.wire >= Some(6));
    load(&bench, &text("old", 1, stop_first));
    expect(&["stop old", "start new"]);
    load(&bench, &text("new", 1, start_first));
    expect(&["start old", "stop new"]);
    load(&bench, &text("", 1, "Optional: old new"));
    expect(&["start new"]);
    load(&bench, &text("", 2, "Optional: old new"));
    expect(&["stop new", "stop old", "start old", "start new"]);
}

/// Harm: a volume is restarted under the database that uses it from another node.
#[test]
#[ignore = "needs root: ./run test"]
fn restarts_and_commands_keep_the_order_across_nodes() {
    let text = CRM.replace("colocation together inf: database volume", "location away database inf: b");
    let bench = Bench::cold(Files { crm: Some(text.clone()), ..Files::default() }, UDP);
    let mut expect = timeline(&bench);
    start_with(&bench, "logged", AGENT);
    expect(&RESTART[2..]);
    bench.wait("a", "the newest protocol is in use", |status| status.wire >= Some(6));
    std::fs::write(path(&bench, "volume.broken"), "").unwrap();
    expect(&RESTART);
    load(&bench, &text.replace("port=1", "port=2"));
    expect(&RESTART);
    bench.order("b", &["resource", "restart", "volume"]);
    expect(&RESTART);
    bench.order("b", &["resource", "stop", "volume"]);
    expect(&RESTART[..2]);
    bench.wait("a", "what was stopped on purpose is no fault", |status| status.health == "ok");
    bench.order("a", &["resource", "start", "volume"]);
    expect(&RESTART[2..]);
    bench.order("b", &["node", "standby", "a"]);
    expect(&RESTART);
    assert!(path_on(&bench, "b", "volume.runs").exists());
    bench.order("a", &["node", "online"]);
    expect(&RESTART);
}

/// Harm: the first daemon stops the database that Pacemaker has handed over.
#[test]
#[ignore = "needs root: ./run test"]
fn a_first_start_in_maintenance_mode_keeps_running_services() {
    let bench =
        Bench::cold(Files { crm: Some(format!("{CRM}property maintenance-mode=true\n")), ..Files::default() }, UDP);
    for file in ["volume.runs", "database.runs"] {
        std::fs::write(path(&bench, file), "").unwrap();
    }
    let both_run =
        |status: &hearth_control::Status| status.groups.iter().filter(|it| it.state == "started").count() == 2;
    start_node_with(&bench, "a", "logged", AGENT);
    await_that(&bench, "the probes", || {
        ["volume.levels", "database.levels"].iter().all(|it| !lines(&bench, it).is_empty())
    });
    start_node_with(&bench, "b", "logged", AGENT);
    bench.wait("a", "both are adopted", |status| status.wire >= Some(6) && both_run(status));
    load(&bench, CRM);
    await_that(&bench, "the deep monitor", || lines(&bench, "database.levels").contains(&"10".to_owned()));
    expect(&bench, &[]);
}
