//! Availability figures across outages and restarts.

use super::*;
use hearth_control::{FailureView, LastChange, NodeView};

const HOUR: u64 = DAY / 24;
const BEGIN: u64 = 1_700_000_000_000;

/// The group as it is at some hour, on web1 where it runs; that one was heard a minute ago.
fn at(hour: u64, state: &str, node: &str) -> Status {
    let group = GroupView {
        id: "web".into(),
        state: state.into(),
        node: Some(node.into()),
        preferred: Vec::new(),
        resources: Vec::new(),
        reason: "it is moved".into(),
        asked: Vec::new(),
        health: None,
        name: None,
    };
    let web1 = NodeView {
        name: "web1".into(),
        state: "dead".into(),
        online: false,
        unclean: false,
        standby: false,
        stopped: false,
        quarantined: false,
        witness: false,
        local: false,
        heard_ms: Some(60_000),
        links: Vec::new(),
        pings: None,
        unservable: Vec::new(),
        lacks: Vec::new(),
        watchdog: None,
        reason: None,
    };
    Status { wall_ms: BEGIN + hour * HOUR, groups: vec![group], nodes: vec![web1], ..Status::default() }
}

fn restarted(mut served: Availability, hour: u64) -> Availability {
    let folder = tempfile::tempdir().unwrap();
    let text = served.text(BEGIN + hour * HOUR);
    save(folder.path(), &text, hour.is_multiple_of(2)).unwrap();
    Availability::open(folder.path())
}

#[test]
fn an_outage_counts_with_its_length_and_cause_and_over_a_restart() {
    let mut served = Availability::default();
    assert!(!served.look(&at(0, "starting", "web1")), "before it ran there is nothing to count");
    assert!(served.look(&at(0, "started", "web1")));
    assert!(served.look(&at(9, "blocked", "web1")));
    let mut served = restarted(served, 9);
    served.look(&at(9, "starting", "web2"));
    assert!(served.look(&at(10, "started", "web2")));
    let view = &served.views(BEGIN + 100 * HOUR)[0];
    let took = HOUR + 60_000;
    let cause = "web1 was not heard any more".into();
    let outage = OutageView { from_ms: BEGIN + 10 * HOUR - took, took_ms: Some(took), cause };
    assert_eq!(view.outages, [outage]);
    assert_eq!((view.day, view.month), (1.0, 1.0 - took as f64 / (100 * HOUR) as f64));
}

/// Harm: after an upgrade the figures of a year begin anew.
#[test]
fn what_an_earlier_daemon_has_counted_goes_on() {
    let stored = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/stored");
    let mut served = Availability::open(&stored);
    let view = &served.views(BEGIN + 10 * HOUR)[0];
    assert_eq!((&*view.group, view.since_ms), ("web", BEGIN));
    let took: Vec<Option<u64>> = view.outages.iter().map(|outage| outage.took_ms).collect();
    assert_eq!(took, [None, Some(1500)]);
    assert_eq!(served.text(0), std::fs::read_to_string(stored.join(FILE)).unwrap());
}

/// Harm: a failover that is over before anybody looks is none.
#[test]
fn a_group_that_runs_elsewhere_was_down_since_its_node_was_heard() {
    let mut served = Availability::default();
    served.look(&at(0, "started", "web1"));
    assert!(served.look(&at(1, "started", "web2")));
    assert_eq!(served.views(BEGIN + HOUR)[0].outages[0].took_ms, Some(60_000));
}

/// Harm: the side that stops after a split lists an outage that nobody felt, with the reason of an older move.
#[test]
fn a_group_that_was_served_all_the_time_had_no_outage() {
    let mut served = Availability::default();
    let on = |hour: u64, node: &str| {
        let mut status = at(hour, "started", node);
        status.nodes[0] = NodeView { local: true, online: true, heard_ms: None, ..status.nodes[0].clone() };
        status
    };
    served.look(&on(0, "web1"));
    served.look(&on(1, "web2"));
    assert_eq!(served.views(BEGIN + HOUR)[0].outages, []);
}

/// Harm: the list of outages says of a service that died why it had been on that machine.
#[test]
fn an_outage_is_told_by_what_failed_or_was_decided() {
    let cause = |change: &mut dyn FnMut(&mut Status)| {
        let mut served = Availability::default();
        served.look(&at(0, "started", "web2"));
        let mut down = at(1, "starting", "web2");
        down.groups[0].resources = vec!["db".into()];
        change(&mut down);
        served.look(&down);
        served.views(down.wall_ms)[0].outages[0].cause.clone()
    };
    let decide = |status: &mut Status, group: &str, reason: &str| {
        let placed = Some((group.into(), reason.into()));
        status.last_change = Some(LastChange { wall_ms: 0, text: String::new(), placed });
    };
    assert_eq!(cause(&mut |status| decide(status, "web", "standby by root")), "standby by root");
    assert_eq!(cause(&mut |status| decide(status, "website", "it is preferred")), "it is moved");
    let fail = |status: &mut Status, ago_ms: u64| {
        status.failures = vec![FailureView {
            resource: "db".into(),
            node: "web2".into(),
            action: "monitor".into(),
            code: None,
            message: String::new(),
            count: 1,
            wall_ms: status.wall_ms - ago_ms,
            reported_ms: None,
            forgotten_in_ms: None,
        }];
    };
    assert_eq!(cause(&mut |status| fail(status, 1000)), "the monitor of db failed on web2");
    assert_eq!(cause(&mut |status| fail(status, HOUR)), "it is moved");
}

/// web2 takes over from web1 in the first hour. Gives what it has seen, and what web1 finds when it is back.
fn taken_over() -> (Availability, Status) {
    let mut there = Availability::default();
    there.look(&at(0, "started", "web1"));
    let mut after = at(1, "started", "web2");
    (after.dc, after.local) = (Some("web2".into()), "web2".into());
    there.look(&after);
    after.nodes[0].online = true;
    let [Request::Attribute { of, name, value: Some(value), .. }] = &there.tell(&after)[..] else {
        panic!("nothing is told")
    };
    assert_eq!(there.tell(&after), [], "once");
    let mut attribute = serde_json::to_value(of).unwrap();
    (attribute["name"], attribute["value"]) = (name.clone().into(), value.clone().into());
    let attribute = serde_json::from_value(attribute).unwrap();
    (there, Status { attributes: vec![attribute], ..at(2, "started", "web2") })
}

/// Harm: the node that died says for a year that its group was always served.
#[test]
fn what_others_saw_while_this_node_was_off_counts_here_too() {
    let (there, back) = taken_over();
    let mut here = Availability::default();
    here.look(&at(0, "started", "web1"));
    let mut here = restarted(here, 0);
    assert!(here.look(&back));
    assert_eq!(here.views(back.wall_ms), there.views(back.wall_ms));
    let mut here = restarted(here, 2);
    assert!(!here.look(&back), "what is known is not learnt again");
    assert_eq!(here.views(back.wall_ms), there.views(back.wall_ms));
}

/// Harm: so does one that was frozen, and it lists the failover as an outage of no length at the moment of its thaw.
#[test]
fn what_others_saw_while_this_node_was_frozen_counts_here_too() {
    let (there, back) = taken_over();
    let mut here = Availability::default();
    here.look(&at(0, "started", "web1"));
    here.paused(true);
    here.paused(false);
    let early = Status { attributes: Vec::new(), ..back.clone() };
    here.look(&early);
    assert!(here.look(&back), "it is agreed on a moment later");
    assert_eq!(here.views(back.wall_ms), there.views(back.wall_ms));
}

/// Harm: after a power cut of all nodes the figure says that nothing was down.
#[test]
fn what_runs_nowhere_when_the_node_is_back_was_down_since_it_last_looked() {
    let mut served = Availability::default();
    served.look(&at(0, "started", "web1"));
    let mut served = restarted(served, 1);
    served.look(&at(3, "starting", "web1"));
    served.look(&at(4, "started", "web1"));
    assert_eq!(served.views(BEGIN + 4 * HOUR)[0].year, 0.25);
    // It was served by another node while this one was off.
    let mut served = restarted(served, 4);
    served.look(&at(12, "started", "web2"));
    assert_eq!(served.views(BEGIN + 12 * HOUR)[0].year, 0.75);
}

/// Harm: a restart of the cluster erases the history of an instance whose node comes up last.
#[test]
fn an_instance_that_is_not_needed_keeps_its_history_and_gains_no_outage() {
    let mut served = Availability::default();
    let mut spare = at(2, "stopped", "web1");
    spare.groups[0].health = Some(GroupHealth::Spare);
    for status in [at(0, "started", "web2"), at(1, "stopped", "web2"), spare, at(9, "started", "web2")] {
        served.look(&status);
    }
    let view = &served.views(BEGIN + 10 * HOUR)[0];
    assert_eq!(view.since_ms, BEGIN);
    assert_eq!(view.outages.iter().map(|outage| outage.took_ms).collect::<Vec<_>>(), [Some(HOUR)]);
}
