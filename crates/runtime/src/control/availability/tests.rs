//! Availability figures across outages and restarts.

use super::*;
use hearth_control::{FailureView, NodeView};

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
        standbys: None,
        losses: Vec::new(),
    };
    let web1 = NodeView {
        name: "web1".into(),
        state: "dead".into(),
        online: false,
        unclean: false,
        standby: false,
        quarantined: false,
        witness: false,
        shut_down: false,
        cannot_write: false,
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
    let cause = "web1 stopped responding".into();
    let outage = OutageView { from_ms: BEGIN + 10 * HOUR - took, took_ms: Some(took), cause, failover: None };
    assert_eq!(view.outages, [outage]);
    assert_eq!((view.day, view.month), (1.0, 1.0 - took as f64 / (100 * HOUR) as f64));
}

/// Harm: after an upgrade the figures of a year begin anew.
#[test]
fn what_an_earlier_daemon_has_counted_goes_on() {
    let stored = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/cargo/stored");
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

/// Returns a status in which both nodes are online and the group has the member `db`.
fn healthy(seconds: u64, state: &str, node: &str) -> Status {
    let mut status = at(0, state, node);
    status.wall_ms += seconds * 1000;
    status.groups[0].resources = vec!["db".into()];
    let web1 = NodeView { online: true, state: "active".into(), heard_ms: Some(10), ..status.nodes[0].clone() };
    status.nodes = vec![web1.clone(), NodeView { name: "web2".into(), ..web1 }];
    status
}

fn with_failure(mut status: Status, action: &str, node: &str) -> Status {
    status.failures.push(FailureView {
        resource: "db".into(),
        node: node.into(),
        action: action.into(),
        code: None,
        message: "no licence\n failed!".into(),
        count: 1,
        wall_ms: status.wall_ms,
        reported_ms: None,
        forgotten_in_ms: None,
    });
    status
}

/// Returns the cause of the last outage and the sentence about a failover after these statuses.
fn diagnosed(statuses: &[Status]) -> (String, Option<String>) {
    let mut served = Availability::default();
    for status in statuses {
        served.look(status);
    }
    let last = statuses.last().unwrap();
    (served.views(last.wall_ms)[0].outages[0].cause.clone(), served.describe_failover(last, || jiff::tz::TimeZone::UTC))
}

/// Harm: an outage is blamed on the reason for the group's placement, or a planned move is reported as a failover.
#[test]
fn an_outage_names_its_cause_and_only_a_fault_makes_a_failover() {
    type Change = fn(&mut Status);
    let cases: [(Change, &str, bool); 9] = [
        (|it| it.nodes[0].online = false, "web1 stopped responding", true),
        (|it| it.nodes[0].unservable = vec!["db".into()], "web1 lost the network link for db", true),
        (|it| (it.nodes[0].pings, it.nodes[1].pings) = (Some((0, 1)), Some((1, 1))), "web1 reached only 0 of 1", true),
        (|it| it.nodes[0].cannot_write = true, "web1 could not write its state", true),
        (|it| *it = with_failure(it.clone(), "monitor", "web1"), "db failed on web1 (no licence)", true),
        (|it| (it.nodes[0].online, it.nodes[0].shut_down) = (false, true), "hearthd was stopped on web1", false),
        (|it| it.nodes[0].standby = true, "web1 was put into standby", false),
        (|it| it.groups[0].asked = vec!["web2".into()], "planned move", false),
        (|it| it.internal.stop_reasons = [("web".into(), "failback".into())].into(), "failback", false),
    ];
    for (change, expected, is_failover) in cases {
        let mut down = healthy(10, "stopping", "web1");
        change(&mut down);
        let (cause, failover) = diagnosed(&[healthy(0, "started", "web1"), down, healthy(20, "started", "web2")]);
        assert!(cause.starts_with(expected), "{cause}");
        let sentence = format!("Failed over from web1 to web2 at 22:13 UTC because {cause}.");
        assert_eq!(failover, is_failover.then_some(sentence));
    }
}

/// Harm: a failure that was recovered just before is blamed for a planned move.
#[test]
fn an_earlier_failure_is_not_the_cause() {
    let [up, mut down] =
        [healthy(0, "started", "web1"), healthy(5, "stopping", "web1")].map(|it| with_failure(it, "monitor", "web1"));
    down.nodes[0].standby = true;
    assert_eq!(diagnosed(&[up, down]).0, "web1 was put into standby");
}

/// Harm: the node sees its resource fail before the cluster state has the failure, and the cause stays unknown. Or the start
/// then fails for hours, and the cause does not mention that.
#[test]
fn failures_that_are_reported_later_complete_the_cause() {
    let crashed = |seconds| with_failure(healthy(seconds, "failed", "web1"), "monitor", "web1");
    let broken = with_failure(crashed(60), "start", "web1");
    let (cause, failover) =
        diagnosed(&[healthy(0, "started", "web1"), healthy(10, "failed", "web1"), crashed(11), broken]);
    assert_eq!(cause, "db failed on web1 (no licence), and then db failed to start on web1 (no licence)");
    assert_eq!(failover, None);
}

/// Harm: line 1 reports a failover for a year, or drops it while the failed node is still down.
#[test]
fn a_failover_is_reported_for_a_day_or_while_its_node_is_offline() {
    let later = |status: Status| diagnosed(&[at(0, "started", "web1"), at(1, "started", "web2"), status]).1;
    let sentence = later(at(72, "started", "web2")).unwrap();
    assert_eq!(sentence, "Failed over from web1 to web2 on Nov 14 at 23:13 UTC because web1 stopped responding.");
    assert_eq!(later(healthy(72 * 3600, "started", "web2")), None);
    assert!(later(healthy(7200, "started", "web1")).unwrap().starts_with("The last failover was from web1 to web2"));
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

/// Harm: the group has started again before this node's first evaluation, and the blackout counts as served.
#[test]
fn a_group_that_was_started_after_this_node_joined_was_down_until_then() {
    let mut served = Availability::default();
    served.look(&at(0, "started", "web1"));
    let mut served = restarted(served, 1);
    let mut back = at(4, "started", "web1");
    back.internal.assigned_since_join.extend([back.groups[0].id.clone()]);
    served.look(&back);
    assert_eq!(served.views(BEGIN + 4 * HOUR)[0].year, 0.25);
}

/// Harm: the node that stopped first boots alone, and counts the hours in which its peer was serving as an outage.
#[test]
fn a_node_that_booted_alone_learns_for_how_long_its_peer_had_served() {
    let report = |from: &mut Availability, status: &Status| {
        let [Request::Attribute { of, name, value: Some(value), .. }] = &from.tell(status)[..] else {
            panic!("nothing is reported")
        };
        let mut attribute = serde_json::to_value(of).unwrap();
        (attribute["name"], attribute["value"]) = (name.clone().into(), value.clone().into());
        vec![serde_json::from_value(attribute).unwrap()]
    };
    let (mut first, mut last) = (Availability::default(), Availability::default());
    first.look(&at(0, "started", "web2"));
    last.look(&at(0, "started", "web2"));
    let (mut first, mut last) = (restarted(first, 1), restarted(last, 5));

    let alone = Status { dc: Some("web2".into()), local: "web2".into(), ..at(6, "started", "web2") };
    first.look(&at(6, "starting", "web2"));
    first.look(&alone);
    let mut joined = Status { attributes: report(&mut first, &alone), ..at(8, "started", "web2") };
    joined.nodes[0].online = true;
    last.look(&joined);
    joined.attributes = report(&mut last, &joined);
    first.look(&joined);
    assert_eq!([&first, &last].map(|it| it.views(joined.wall_ms)[0].year), [0.875; 2]);
    assert_eq!([first.tell(&joined), last.tell(&joined)], [[], []]);
}

/// Harm: two nodes show different durations, because one was frozen shortly after its last heartbeat.
#[test]
fn an_outage_keeps_the_start_that_the_peer_has_observed() {
    let (there, back) = taken_over();
    let start = there.views(back.wall_ms)[0].outages[0].from_ms;
    let mut here = Availability::default();
    here.look(&at(0, "started", "web1"));
    here.look(&Status { wall_ms: start + 30, ..at(0, "started", "web1") });
    here.paused(true);
    here.paused(false);
    here.look(&back);
    assert_eq!(here.views(back.wall_ms)[0].outages, there.views(back.wall_ms)[0].outages);
}

/// Harm: an address is added at the front of a line, and the group's outages are forgotten.
#[test]
fn a_group_keeps_its_history_when_its_id_changes() {
    let at = |hour, state, id: &str| {
        let mut status = at(hour, state, "web1");
        (status.groups[0].id, status.groups[0].name) = (id.into(), Some("shop".into()));
        status
    };
    let mut served = Availability::default();
    for (hour, state, id) in
        [(0, "started", "old"), (1, "starting", "old"), (2, "started", "old"), (4, "started", "new")]
    {
        served.look(&at(hour, state, id));
    }
    let views = served.views(BEGIN + 4 * HOUR);
    assert_eq!((views.len(), views[0].group.as_str(), views[0].outages.len()), (1, "new", 1));
}

/// Harm: a restart of the cluster erases the history of an instance whose node comes up last.
#[test]
fn a_group_keeps_its_history_while_a_merge_may_bring_it_back() {
    let mut served = Availability::default();
    served.look(&at(1, "started", "a"));
    let mut without = Status { groups: Vec::new(), ..at(2, "started", "a") };
    without.internal.is_merging = true;
    served.look(&without);
    assert_eq!(served.groups.len(), 1);
    without.internal.is_merging = false;
    served.look(&without);
    assert!(served.groups.is_empty());
}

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
