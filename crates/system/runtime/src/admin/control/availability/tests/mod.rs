//! Tests of the availability figures across outages and restarts.

mod edits;

use super::*;
use hearth_api::{NodeView, OutageView};

const HOUR_MS: u64 = DAY_MS / 24;
const START_MS: u64 = 1_700_000_000_000;

/// Returns a status at the given hour, with the group `web` on `node`. The node web1 is dead, and its last heartbeat
/// was a minute ago.
fn status_at(hour: u64, state: &str, node: &str) -> Status {
    let group = GroupView {
        id: "web".into(),
        state: state.into(),
        node: Some(node.into()),
        preferred: Vec::new(),
        resources: Vec::new(),
        reason: "it is moved".into(),
        requested_nodes: Vec::new(),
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
        missing_agents: Vec::new(),
        watchdog: None,
        reason: None,
    };
    let status =
        Status { wall_ms: START_MS + hour * HOUR_MS, groups: vec![group], nodes: vec![web1], ..Status::default() };
    with_incident(status, IncidentKind::Fault, "web1 stopped responding", None)
}

fn after_restart(mut availability: Availability, hour: u64) -> Availability {
    let directory = tempfile::tempdir().unwrap();
    let text = availability.snapshot_json(START_MS + hour * HOUR_MS);
    save_history(directory.path(), &text, hour.is_multiple_of(2)).unwrap();
    Availability::open(directory.path())
}

#[test]
fn outage_keeps_its_duration_and_cause_across_a_restart() {
    let mut availability = Availability::default();
    assert!(!availability.observe(&status_at(0, "starting", "web1")), "nothing is counted before the group first runs");
    assert!(availability.observe(&status_at(0, "started", "web1")));
    assert!(availability.observe(&status_at(9, "blocked", "web1")));
    let is_uncertain = |it: &Availability| it.views(START_MS + 9 * HOUR_MS)[0].outages[0].cause.ends_with("uncertain");
    assert!(!is_uncertain(&availability));
    let mut availability = after_restart(availability, 9);
    assert!(is_uncertain(&availability), "the outage may have ended while this node was off");
    availability.observe(&status_at(9, "starting", "web2"));
    assert!(availability.observe(&status_at(10, "started", "web2")));
    let view = &availability.views(START_MS + 100 * HOUR_MS)[0];
    let took = HOUR_MS + 60_000;
    let cause =
        "web1 stopped responding; this node missed a part of what happened, so the times and the cause are uncertain"
            .into();
    let outage = OutageView { from_ms: START_MS + 10 * HOUR_MS - took, took_ms: Some(took), cause, failover: None };
    assert_eq!(view.outages, [outage]);
    assert_eq!((view.day, view.month), (1.0, 1.0 - took as f64 / (100 * HOUR_MS) as f64));
}

/// Harm: an upgrade discards the figures of a year.
#[test]
fn history_of_an_earlier_release_is_continued() {
    let stored = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/stored");
    let mut availability = Availability::open(&stored);
    let view = &availability.views(START_MS + 10 * HOUR_MS)[0];
    assert_eq!((&*view.group, view.since_ms), ("web", START_MS));
    let took: Vec<Option<u64>> = view.outages.iter().map(|outage| outage.took_ms).collect();
    assert_eq!(took, [None, Some(1500)]);
    assert_eq!(availability.snapshot_json(0), std::fs::read_to_string(stored.join(FILE_NAME)).unwrap());
}

/// Harm: a failover that completes between two observations is not counted.
#[test]
fn failover_counts_as_an_outage_since_the_last_heartbeat() {
    let mut availability = Availability::default();
    availability.observe(&status_at(0, "started", "web1"));
    assert!(availability.observe(&status_at(1, "started", "web2")));
    assert_eq!(availability.views(START_MS + HOUR_MS)[0].outages[0].took_ms, Some(60_000));
}

/// Harm: the new owner adds up to one `keepalive` to each planned move.
#[test]
fn planned_move_counts_from_the_stop() {
    let mut availability = Availability::default();
    for (second, state, node) in [(0, "started", "web1"), (1, "stopping", "web1"), (2, "started", "web2")] {
        availability.observe(&with_incident(healthy_status(second, state, node), IncidentKind::Planned, "move", None));
    }
    assert_eq!(availability.views(START_MS + HOUR_MS)[0].outages[0].took_ms, Some(1000));
}

/// Harm: the side that stops after a split lists an outage that no client noticed, with the reason of an older move.
#[test]
fn group_that_was_always_running_has_no_outage() {
    let mut availability = Availability::default();
    let on = |hour: u64, node: &str| {
        let mut status = status_at(hour, "started", node);
        status.internal.incidents.clear();
        status.nodes[0] = NodeView { local: true, online: true, heard_ms: None, ..status.nodes[0].clone() };
        status
    };
    availability.observe(&on(0, "web1"));
    availability.observe(&on(1, "web2"));
    assert_eq!(availability.views(START_MS + HOUR_MS)[0].outages, []);
}

/// Returns a status in which both nodes are online and the group has the member `db`.
fn healthy_status(seconds: u64, state: &str, node: &str) -> Status {
    let mut status = status_at(0, state, node);
    status.internal.incidents.clear();
    status.applied = seconds;
    status.wall_ms += seconds * 1000;
    status.groups[0].resources = vec!["db".into()];
    let web1 = NodeView { online: true, state: "active".into(), heard_ms: Some(10), ..status.nodes[0].clone() };
    status.nodes = vec![web1.clone(), NodeView { name: "web2".into(), ..web1 }];
    status
}

fn with_incident(mut status: Status, kind: IncidentKind, cause: &str, ended_at: Option<u64>) -> Status {
    let incident = Incident {
        node: "web1".into(),
        kind,
        cause: cause.into(),
        has_failed_recovery: false,
        is_delayed_move: false,
        detection_ms: 0,
        ended_at,
    };
    status.internal.incidents.insert("web".into(), incident);
    status
}

/// Returns the cause of the last outage and the sentence about a failover after these statuses.
fn cause_and_failover(statuses: &[Status]) -> (String, Option<String>) {
    let mut availability = Availability::default();
    for status in statuses {
        availability.observe(status);
    }
    let last = statuses.last().unwrap();
    (
        availability.views(last.wall_ms)[0].outages[0].cause.clone(),
        availability.describe_failover(last, || jiff::tz::TimeZone::UTC),
    )
}

/// Harm: an outage is blamed on the reason for the group's placement, or a planned move is reported as a failover.
#[test]
fn an_outage_names_its_cause_and_only_a_fault_makes_a_failover() {
    for kind in [IncidentKind::Fault, IncidentKind::Planned, IncidentKind::Decision] {
        let (cause, failover) = cause_and_failover(&[
            healthy_status(0, "started", "web1"),
            with_incident(healthy_status(10, "stopping", "web1"), IncidentKind::Unknown, "it is not known yet", None),
            with_incident(healthy_status(20, "started", "web2"), kind, "of this", Some(15)),
        ]);
        assert_eq!(cause, "of this");
        let sentence = "Failed over from web1 to web2 at 22:13 UTC because of this.";
        assert_eq!(failover.as_deref(), (kind == IncidentKind::Fault).then_some(sentence));
    }
}

/// Harm: a service hangs for 11 s, and the status reports only the 600 ms of its restart.
#[test]
fn an_outage_that_a_check_has_found_may_have_begun_earlier() {
    let (cause, _) = cause_and_failover(&[
        healthy_status(0, "started", "web1"),
        with_incident(
            healthy_status(10, "stopping", "web1"),
            IncidentKind::Fault,
            "check::/bin/t failed on web1",
            None,
        ),
        healthy_status(11, "started", "web1"),
    ]);
    assert!(cause.starts_with("check::/bin/t failed on web1; clients may have waited longer"), "{cause}");
}

/// Harm: a failure that was recovered just before is blamed for another outage.
#[test]
fn an_earlier_incident_is_not_the_cause() {
    let statuses = [healthy_status(3, "started", "web1"), healthy_status(5, "stopping", "web1")]
        .map(|status| with_incident(status, IncidentKind::Fault, "db failed", Some(3)));
    assert_eq!(cause_and_failover(&statuses).0, "it stopped running on web1");
}

/// Harm: the first line of the status reports a failover for a year, or drops it while the failed node is still down.
#[test]
fn a_failover_is_reported_for_a_day_or_while_its_node_is_offline() {
    let later = |status: Status| {
        cause_and_failover(&[status_at(0, "started", "web1"), status_at(1, "started", "web2"), status]).1
    };
    let sentence = later(status_at(72, "started", "web2")).unwrap();
    assert_eq!(sentence, "Failed over from web1 to web2 on Nov 14 at 23:13 UTC because web1 stopped responding.");
    assert_eq!(later(healthy_status(72 * 3600, "started", "web2")), None);
    assert!(
        later(healthy_status(7200, "started", "web1")).unwrap().starts_with("The last failover was from web1 to web2")
    );
}

/// Harm: an old failover reads as the reason for a placement that a planned move has caused.
#[test]
fn a_failover_is_in_the_past_after_a_planned_move_to_the_same_node() {
    let moved =
        |seconds, node| with_incident(healthy_status(seconds, "started", node), IncidentKind::Planned, "move", None);
    let statuses =
        [status_at(0, "started", "web1"), status_at(1, "started", "web2"), moved(3700, "web1"), moved(3800, "web2")];
    assert!(cause_and_failover(&statuses).1.unwrap().starts_with("The last failover was from web1 to web2"));
}

/// Harm: after the clock was set back, every new failover is dated at the time when the group first ran.
#[test]
fn a_failover_has_its_own_time_after_the_clock_was_set_back() {
    let statuses = [
        status_at(9, "started", "web1"),
        status_at(0, "started", "web1"),
        status_at(1, "stopped", "web2"),
        status_at(1, "started", "web2"),
    ];
    let sentence = cause_and_failover(&statuses).1.unwrap();
    assert!(sentence.starts_with("Failed over from web1 to web2 at 23:13 UTC"), "{sentence}");
}

/// Harm: after a blackout, an alert reports a takeover while the status calls an earlier failover the last one.
#[test]
fn no_failover_is_called_the_last_after_an_unobserved_outage() {
    let (history, _) = simulate_takeover();
    let mut history = after_restart(history, 1);
    let statuses = [healthy_status(7200, "stopped", "web1"), healthy_status(7210, "started", "web1")];
    statuses.iter().for_each(|status| _ = history.observe(status));
    assert_eq!(history.describe_failover(&statuses[1], || jiff::tz::TimeZone::UTC), None);
}

/// Simulates a takeover from web1 by web2 in the first hour. Returns the history of web2, and the status that web1 sees
/// when it returns.
fn simulate_takeover() -> (Availability, Status) {
    let mut peer = Availability::default();
    peer.observe(&status_at(0, "started", "web1"));
    let mut after = status_at(1, "started", "web2");
    (after.dc, after.local) = (Some("web2".into()), "web2".into());
    peer.observe(&after);
    after.nodes[0].online = true;
    let attributes = report(&mut peer, &after);
    assert_eq!(peer.take_reports(&after), [], "an outage is reported only once");
    (peer, Status { attributes, ..status_at(2, "started", "web2") })
}

/// Returns the attributes that the pending report of a node creates.
fn report(from: &mut Availability, status: &Status) -> Vec<hearth_api::AttributeView> {
    let [Request::Attribute { of, name, value: Some(value), .. }] = &from.take_reports(status)[..] else {
        panic!("nothing is reported")
    };
    let mut attribute = serde_json::to_value(of).unwrap();
    (attribute["name"], attribute["value"]) = (name.clone().into(), value.clone().into());
    vec![serde_json::from_value(attribute).unwrap()]
}

/// Harm: the node that died reports for a year that its group was always available.
#[test]
fn outage_missed_while_off_is_learned_from_a_peer() {
    let (peer, after_return) = simulate_takeover();
    let mut local = Availability::default();
    local.observe(&status_at(0, "started", "web1"));
    let mut local = after_restart(local, 0);
    assert!(local.observe(&after_return));
    assert_eq!(local.views(after_return.wall_ms), peer.views(after_return.wall_ms));
    let mut local = after_restart(local, 2);
    assert!(!local.observe(&after_return), "a known outage is not merged again");
    assert_eq!(local.views(after_return.wall_ms), peer.views(after_return.wall_ms));
}

/// Harm: a node that was frozen misses the outage, and lists the failover with zero duration at the time when it
/// resumed.
#[test]
fn outage_missed_while_frozen_is_learned_from_a_peer() {
    let (peer, after_return) = simulate_takeover();
    let mut local = Availability::default();
    local.observe(&status_at(0, "started", "web1"));
    local.set_paused(true);
    local.set_paused(false);
    let early = Status { attributes: Vec::new(), ..after_return.clone() };
    local.observe(&early);
    assert!(local.observe(&after_return), "the report arrives a moment later");
    assert_eq!(local.views(after_return.wall_ms), peer.views(after_return.wall_ms));
}

/// Harm: a node that was cut off reports an older failover as the latest, and sends the operator to the wrong cause.
#[test]
fn failover_missed_during_a_split_is_learned_from_a_peer() {
    let (mut peer, after_return) = simulate_takeover();
    let on_web1 = |mut status: Status| {
        (status.local, status.nodes[0].heard_ms) = ("web1".into(), None);
        status
    };
    let mut local = Availability::default();
    local.observe(&on_web1(healthy_status(0, "started", "web1")));
    let mut isolated = on_web1(healthy_status(3600, "started", "web1"));
    isolated.nodes[1].online = false;
    local.observe(&isolated);

    let healed = Status { attributes: after_return.attributes, ..on_web1(healthy_status(3700, "started", "web2")) };
    assert!(local.observe(&healed));
    let cause = &local.views(healed.wall_ms)[0].outages[0].cause;
    assert_eq!(cause, "web1 stopped responding, although it may have kept serving clients");
    peer.observe(&Status { attributes: report(&mut local, &healed), ..healthy_status(3700, "started", "web2") });
    assert_eq!(local.views(healed.wall_ms), peer.views(healed.wall_ms));
    assert!(!local.observe(&healed), "a known failover is not merged again");
}

/// Harm: after a power cut of all nodes, the figures show no downtime.
#[test]
fn group_that_is_down_after_a_restart_was_down_since_the_last_observation() {
    let mut availability = Availability::default();
    availability.observe(&status_at(0, "started", "web1"));
    let mut availability = after_restart(availability, 1);
    availability.observe(&status_at(3, "starting", "web1"));
    availability.observe(&status_at(4, "started", "web1"));
    assert_eq!(availability.views(START_MS + 4 * HOUR_MS)[0].year, 0.25);
    assert!(availability.views(START_MS + 4 * HOUR_MS)[0].outages[0].cause.ends_with("are estimates"));
    // Another node was running the group while this one was off.
    let mut availability = after_restart(availability, 4);
    availability.observe(&status_at(12, "started", "web2"));
    assert_eq!(availability.views(START_MS + 12 * HOUR_MS)[0].year, 0.75);
}

#[test]
fn a_blackout_counts_although_the_saved_state_shows_the_group_as_running() {
    let mut availability = Availability::default();
    availability.observe(&status_at(0, "started", "web1"));
    let (mut availability, mut booted) = (after_restart(availability, 1), status_at(3, "started", "web1"));
    booted.internal.unprobed_nodes.insert("web1".into());
    for status in [booted, status_at(3, "starting", "web1"), status_at(4, "started", "web1")] {
        availability.observe(&status);
    }
    assert_eq!(availability.views(START_MS + 4 * HOUR_MS)[0].year, 0.25);
}

/// Harm: the group has started again before this node's first evaluation, and a blackout of the cluster counts as
/// uptime.
#[test]
fn a_group_that_was_started_after_this_node_joined_was_down_until_then() {
    let mut availability = Availability::default();
    availability.observe(&status_at(0, "started", "web1"));
    let mut availability = after_restart(availability, 1);
    let mut after_return = status_at(4, "started", "web1");
    after_return.internal.assigned_since_join.extend([after_return.groups[0].id.clone()]);
    availability.observe(&after_return);
    assert_eq!(availability.views(START_MS + 4 * HOUR_MS)[0].year, 0.25);
}

/// Harm: the node that stopped first boots alone, and counts the hours in which its peer was serving as an outage.
#[test]
fn node_that_booted_alone_corrects_its_outage_from_its_peer() {
    let (mut first, mut last) = (Availability::default(), Availability::default());
    first.observe(&status_at(0, "started", "web2"));
    last.observe(&status_at(0, "started", "web2"));
    let (mut first, mut last) = (after_restart(first, 1), after_restart(last, 5));

    let alone = Status { dc: Some("web2".into()), local: "web2".into(), ..status_at(6, "started", "web2") };
    first.observe(&status_at(6, "starting", "web2"));
    first.observe(&alone);
    let mut joined = Status { attributes: report(&mut first, &alone), ..status_at(8, "started", "web2") };
    joined.nodes[0].online = true;
    last.observe(&joined);
    joined.attributes = report(&mut last, &joined);
    first.observe(&joined);
    assert_eq!([&first, &last].map(|availability| availability.views(joined.wall_ms)[0].year), [0.875; 2]);
    assert_eq!([first.take_reports(&joined), last.take_reports(&joined)], [[], []]);
}

/// Harm: two nodes show different durations, because one was frozen shortly after its last heartbeat.
#[test]
fn an_outage_keeps_the_start_that_the_peer_has_observed() {
    let (peer, after_return) = simulate_takeover();
    let start = peer.views(after_return.wall_ms)[0].outages[0].from_ms;
    let mut local = Availability::default();
    local.observe(&status_at(0, "started", "web1"));
    local.observe(&Status { wall_ms: start + 30, ..status_at(0, "started", "web1") });
    local.set_paused(true);
    local.set_paused(false);
    local.observe(&after_return);
    assert_eq!(local.views(after_return.wall_ms)[0].outages, peer.views(after_return.wall_ms)[0].outages);
}

/// Harm: an address is added at the front of a haresources line, which changes the group's id, and its outages are
/// forgotten.
#[test]
fn a_group_keeps_its_history_when_its_id_changes() {
    let status_at = |hour, state, id: &str| {
        let mut status = status_at(hour, state, "web1");
        (status.groups[0].id, status.groups[0].name) = (id.into(), Some("shop".into()));
        status
    };
    let mut availability = Availability::default();
    for (hour, state, id) in
        [(0, "started", "old"), (1, "starting", "old"), (2, "started", "old"), (4, "started", "new")]
    {
        availability.observe(&status_at(hour, state, id));
    }
    let views = availability.views(START_MS + 4 * HOUR_MS);
    assert_eq!((views.len(), views[0].group.as_str(), views[0].outages.len()), (1, "new", 1));
}

/// Harm: a restart of the cluster erases the history of an instance whose node comes up last.
#[test]
fn absent_group_keeps_its_history_during_a_merge() {
    let mut availability = Availability::default();
    availability.observe(&status_at(1, "started", "a"));
    let mut without = Status { groups: Vec::new(), ..status_at(2, "started", "a") };
    without.internal.is_merging = true;
    availability.observe(&without);
    assert_eq!(availability.groups.len(), 1);
    without.internal.is_merging = false;
    availability.observe(&without);
    assert!(availability.groups.is_empty());
}

#[test]
fn an_instance_that_is_not_needed_keeps_its_history_and_gains_no_outage() {
    let mut availability = Availability::default();
    let mut spare = status_at(2, "stopped", "web1");
    spare.groups[0].health = Some(GroupHealth::Spare);
    let at = |hour, state| status_at(hour, state, "web2");
    for status in [at(0, "started"), at(1, "stopped"), spare, at(8, "starting"), at(9, "started")] {
        availability.observe(&status);
    }
    let view = &availability.views(START_MS + 10 * HOUR_MS)[0];
    assert_eq!(view.since_ms, START_MS);
    assert_eq!(view.outages.iter().map(|outage| outage.took_ms).collect::<Vec<_>>(), [Some(HOUR_MS)]);
}

#[test]
fn a_stored_history_keeps_the_time_at_which_a_group_last_ran_here() {
    let stored = include_str!("../../../../../tests/stored/availability-2.json").trim_end();
    let history: Availability = serde_json::from_str(stored).unwrap();
    assert_eq!(history.groups["shop"].last_ran_ms, Some(1_798_761_630_000));
    assert_eq!(serde_json::to_string(&history).unwrap(), stored);
}

/// Harm: a group that has long been running on the survivor is counted among those that have just failed over.
#[test]
fn only_overlapping_failovers_are_reported_as_one() {
    let status = |seconds: u64, web, cache: &str| {
        let mut status = Status { wall_ms: START_MS + seconds * 1000, ..status_at(0, "started", web) };
        status.groups.push(GroupView { id: "cache".into(), node: Some(cache.into()), ..status.groups[0].clone() });
        status.internal.incidents.insert("cache".into(), status.internal.incidents["web"].clone());
        status
    };
    for (second, subject) in [(110, "2 groups failed over"), (300, "web failed over")] {
        let statuses = [status(0, "web1", "web1"), status(100, "web1", "web2"), status(second, "web2", "web2")];
        let sentence = cause_and_failover(&statuses).1.unwrap();
        assert!(sentence.starts_with(subject), "{sentence}");
    }
}

/// Harm: a firewall between the nodes lowers the figures of a group that has served its clients throughout.
#[test]
fn silence_of_the_owner_is_no_outage_if_its_daemon_has_kept_the_group_running() {
    let outages_after = |generation: u64| {
        let running = |hour, generation| {
            let mut status = status_at(hour, "started", "web1");
            status.internal.incidents.clear();
            status.internal.generations.insert("web1".into(), generation);
            status
        };
        let mut silent = status_at(1, "blocked", "web1");
        silent.internal.generations.insert("web1".into(), 1);

        let mut availability = Availability::default();
        for status in [running(0, 1), silent, running(2, generation)] {
            availability.observe(&status);
        }
        availability.views(START_MS + DAY_MS)[0].outages.len()
    };
    assert_eq!((outages_after(1), outages_after(2)), (0, 1));
}

#[test]
fn outage_includes_the_time_that_its_detection_has_taken() {
    let mut stopped = status_at(1, "stopped", "web2");
    stopped.internal.incidents.values_mut().for_each(|incident| incident.detection_ms = 3600);
    let mut availability = Availability::default();
    for status in [status_at(0, "started", "web2"), stopped, status_at(2, "started", "web3")] {
        availability.observe(&status);
    }
    assert_eq!(availability.views(START_MS + DAY_MS)[0].outages[0].took_ms, Some(HOUR_MS + 3600));
}

/// Harm: hearthd is killed at the end of a move, and that node shows the move as shorter than it was.
#[test]
fn a_recent_outage_is_reported_to_a_restarted_peer() {
    let status = |second, state, generation| {
        let mut status = healthy_status(second, state, "web1");
        status.internal.generations.insert("web1".into(), generation);
        status
    };
    let mut peer = Availability::default();
    for (second, state) in [(0, "started"), (10, "starting"), (11, "started")] {
        peer.observe(&status(second, state, 1));
    }
    assert_eq!(peer.take_reports(&status(11, "started", 1)), []);
    peer.observe(&status(12, "started", 2));
    assert_eq!(peer.take_reports(&status(12, "started", 2)).len(), 1);
}
