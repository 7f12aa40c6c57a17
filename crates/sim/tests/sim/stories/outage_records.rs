//! Each interruption has one record, which the status, the alerts and the list of moves share.

use crate::seed_search::find_failing_seeds;
use crate::stories::cluster::{A, B, IP, TestCluster, address, group, ms, script};
use hearth_api::{OutageView, Request, ResourceAction};
use hearth_controller::{Input, Output};
use hearth_sim::agent::AgentFault;
use hearth_sim::layout::LinkKind;
use hearth_sim::swarm::draw_outages;
use hearth_sim::{Act, FeatureAct, Layout, Mutant};

/// Returns a pair whose node a is running the address and `web`, and whose daemons keep records and send alerts.
pub fn recording_pair(configure: impl FnOnce(&mut Layout)) -> TestCluster {
    let configure = |layout: &mut Layout| {
        (layout.links, layout.auto_failback) = (vec![LinkKind::Network; 2], false);
        (layout.records_outages, layout.alerts) = (true, true);
        configure(layout);
    };
    let mut cluster =
        TestCluster::with_layout(2, vec![group(&["a"], vec![address(IP), script("web")])], configure).start_serving();
    cluster.run(ms(3000));
    cluster
}

fn play(cluster: &mut TestCluster, acts: &[Act]) {
    for act in acts {
        cluster.act(act);
        cluster.run(ms(6000));
    }
}

/// Returns the outages, newest first, which must be equal on all running daemons.
fn outages(cluster: &TestCluster) -> Vec<OutageView> {
    let statuses = [A, B].into_iter().filter_map(|node| cluster.site.status(node));
    let mut lists = Vec::from_iter(statuses.map(|status| status.availability[0].outages.clone()));
    lists.dedup();
    assert_eq!(lists.len(), 1, "{lists:#?}");
    lists.remove(0)
}

fn alerts(cluster: &TestCluster, name: &str) -> Vec<String> {
    let outputs = [A, B].into_iter().flat_map(|node| cluster.outputs_of(node));
    outputs
        .filter_map(|(_, it)| {
            if let Output::Alert { alert, .. } = it { (alert.name() == name).then(|| alert.text.clone()) } else { None }
        })
        .collect()
}

fn web_dies(node: usize) -> Act {
    Act::ResourceDies { node, resource: "web".into() }
}

#[test]
fn the_records_match_what_a_client_has_seen() {
    let failed = find_failing_seeds(0..40, draw_outages, None, 3);
    assert!(
        failed.is_empty(),
        "{:#?}",
        Vec::from_iter(failed.iter().map(|(seed, verdict)| (seed, &verdict.violations)))
    );
}

#[test]
fn the_checker_detects_a_history_that_is_lost_in_a_blackout() {
    let failed = find_failing_seeds(0..8, draw_outages, Some(Mutant::ForgetsOutages), 1);
    assert!(failed.iter().any(|(_, verdict)| verdict.violations.iter().any(|it| it.checker == "outage record")));
}

#[test]
fn restarts_are_no_moves_and_do_not_change_a_failover() {
    let mut cluster = recording_pair(|_| {});
    play(&mut cluster, &[web_dies(A), Act::PowerOff(A)]);
    let moves = cluster.status(B).moves;
    let took_ms = moves[0].outage.took_ms.unwrap();
    assert!(moves.len() == 1 && took_ms < 2000, "{moves:?}");
    assert!(moves[0].phases.iter().map(|(_, ms)| ms).sum::<u64>().abs_diff(took_ms) < 5, "{moves:?}");

    play(&mut cluster, &[Act::Start(A), web_dies(B)]);
    cluster.request_and_wait(
        B,
        Request::Resource { action: hearth_api::ResourceAction::Restart, name: "web".into(), wait: true },
    );
    cluster.run(ms(3000));
    assert_eq!((outages(&cluster).len(), outages(&cluster)[0].cause.as_str()), (4, "web was restarted"));
    assert_eq!([cluster.status(A).moves, cluster.status(B).moves], [moves.clone(), moves]);
}

#[test]
fn a_drain_is_a_move_with_its_own_cause() {
    let mut cluster = recording_pair(|_| {});
    play(&mut cluster, &[Act::Feature(A, FeatureAct::NodeStandby(A, true))]);
    let moved = &cluster.status(B).moves[0];
    assert_eq!((&*moved.to, &*moved.outage.cause, &moved.outage.failover), ("b", "a was drained", &None));
    assert_eq!(alerts(&cluster, "takeover"), [""; 0]);
}

#[test]
fn a_start_after_a_clear_is_no_failover() {
    let mut cluster = recording_pair(|_| {});
    [A, B].into_iter().for_each(|node| cluster.set_agent_fault(node, "web", Some(AgentFault::FailStart)));
    play(&mut cluster, &[web_dies(A)]);
    cluster.set_agent_fault(B, "web", None);
    cluster.act(&Act::Clear(A));
    cluster.wait_for(ms(20_000), "web is running on b", |cluster| cluster.is_running(B, "web"));
    cluster.run(ms(3000));
    assert_eq!(outages(&cluster).iter().map(|outage| &outage.failover).collect::<Vec<_>>(), [&None]);
}

#[test]
fn the_loss_of_a_node_is_a_failover_although_it_has_needed_a_clear() {
    let mut cluster = recording_pair(|_| {});
    cluster.set_agent_fault(B, "web", Some(AgentFault::FailStart));
    play(&mut cluster, &[Act::PowerOff(A)]);
    cluster.set_agent_fault(B, "web", None);
    play(&mut cluster, &[Act::Clear(B)]);
    assert!(matches!(&outages(&cluster)[..], [outage] if outage.failover.is_some()), "{:?}", outages(&cluster));
}

#[test]
fn disabling_a_broken_member_is_no_failover_and_enabling_it_is_an_outage() {
    let mut cluster = recording_pair(|_| {});
    [A, B].into_iter().for_each(|node| cluster.set_agent_fault(node, "web", Some(AgentFault::FailStart)));
    play(&mut cluster, &[web_dies(A)]);
    for (action, is_over) in [(hearth_api::ResourceAction::Stop, true), (hearth_api::ResourceAction::Start, false)] {
        cluster.request_and_wait(A, Request::Resource { action, name: "web".into(), wait: false });
        cluster.run(ms(1000));
        assert_eq!(cluster.status(A).availability[0].outages[0].took_ms.is_some(), is_over, "{}", cluster.report());
    }
    assert_eq!(alerts(&cluster, "takeover"), [""; 0]);
}

#[test]
fn a_node_with_the_old_files_keeps_the_history_of_a_renamed_group() {
    let renamed = vec![group(&["a"], vec![address("10.0.0.49"), address(IP), script("web")])];
    let mut cluster = recording_pair(|layout| layout.variants.push(renamed));
    play(&mut cluster, &[web_dies(A), Act::Reload(A, 1)]);
    assert_eq!((outages(&cluster).len(), &*cluster.status(B).groups[0].id), (1, "10.0.0.49"));
}

/// Harm: the link has returned before the group has stopped, and the alert says only that the new node is preferred.
#[test]
fn the_takeover_alert_says_why_the_group_has_left() {
    let mut cluster = recording_pair(|_| {});
    play(&mut cluster, &[Act::Standby(A), Act::Clear(A)]);
    cluster.act(&Act::Pull { node: B, link: 0 });
    cluster.wait_for(ms(5000), "the group is leaving", |cluster| cluster.status(A).groups[0].node.is_none());
    play(&mut cluster, &[Act::Plug { node: B, link: 0 }]);
    assert_eq!(alerts(&cluster, "takeover"), ["10.0.0.50 is running on a, taken over from b: b lost a network link."]);
}

/// Harm: every start succeeds, so nobody learns that clients have not been served for hours.
#[test]
fn a_crash_loop_counts_as_down_until_it_has_ended() {
    let mut cluster = recording_pair(|_| {});
    for _ in 0..100 {
        [A, B].into_iter().for_each(|node| cluster.act(&web_dies(node)));
        cluster.run(ms(300));
    }
    assert_eq!(
        (alerts(&cluster, "group-down").len(), alerts(&cluster, "group-up").len()),
        (1, 0),
        "{}",
        cluster.report()
    );
    let status = cluster.status(B);
    assert!(status.health == "failed" && status.summary.contains("soon after its start"), "{}", status.summary);
    assert_eq!(status.availability[0].outages[0].took_ms, None);

    cluster.run(ms(10_000));
    assert_eq!((alerts(&cluster, "group-up").len(), cluster.status(B).health), (1, "degraded".into()));
    assert!(outages(&cluster)[0].took_ms > Some(10_000), "{:#?}", outages(&cluster));
    assert!(cluster.status(B).counters.unwrap().outages[0].sum_ms > 10_000);
}

#[test]
fn failures_that_a_move_has_ended_are_no_crash_loop() {
    let mut cluster = recording_pair(|_| {});
    while !cluster.is_running(B, "web") {
        cluster.act(&web_dies(A));
        cluster.run(ms(300));
    }
    assert_eq!(cluster.status(B).health, "degraded");
    cluster.run(ms(15_000));
    assert_eq!(alerts(&cluster, "group-down"), [""; 0]);
}

/// Harm: a start or stop hangs, and nobody is alerted.
#[test]
fn an_outage_is_reported_while_its_start_is_still_running() {
    let mut cluster = recording_pair(|layout| layout.variants[0][0].resources[1].timeouts.start = ms(60_000));
    cluster.set_agent_fault(A, "web", Some(AgentFault::HangStart));
    play(&mut cluster, &[web_dies(A)]);
    assert_eq!(alerts(&cluster, "group-down"), [""; 0]);
    cluster.run(ms(8000));
    assert_eq!(alerts(&cluster, "group-down"), ["10.0.0.50 is down: it is still starting on a."]);
    assert_eq!(cluster.status(B).availability[0].outages[0].took_ms, None);
}

/// Harm: a firewall between the nodes lowers the figures of a group that has served its clients throughout.
#[test]
fn silence_of_the_owner_is_no_outage_if_it_has_kept_the_group_running() {
    let mut cluster = recording_pair(|layout| layout.unfenced_takeover = Some(false));
    play(&mut cluster, &[Act::DropHeartbeats(A, true), Act::DropHeartbeats(A, false)]);
    assert_eq!(outages(&cluster), []);
}

/// Returns a pair whose group holds data, so that it waits for a silent owner.
fn waiting_pair() -> TestCluster {
    recording_pair(|layout| layout.variants[0][0].resources.push(script("drbddisk")))
}

/// Harm: the backup node records the time for which it has waited, although the owner was serving. In the opposite fault, the
/// outage of a hung owner is lost.
#[test]
fn a_wait_for_a_silent_owner_is_an_outage_only_if_it_was_not_serving() {
    for (fault, repair, count) in
        [(Act::Split(vec![A]), Act::Heal, 0), (Act::Freeze(A), Act::Thaw(A), 1), (Act::PowerOff(A), Act::Start(A), 1)]
    {
        let mut cluster = waiting_pair();
        play(&mut cluster, &[fault.clone(), repair]);
        let outages = outages(&cluster);
        assert!(outages.len() == count && outages.iter().all(|it| it.took_ms > Some(4000)), "{fault:?}: {outages:?}");
    }
}

#[test]
fn a_disabled_member_does_not_turn_a_split_into_an_outage() {
    let mut cluster = recording_pair(|layout| layout.variants[0][0].resources.insert(1, script("drbddisk")));
    cluster.request_and_wait(A, Request::Resource { action: ResourceAction::Stop, name: "web".into(), wait: true });
    cluster.run(ms(3000));
    let before = outages(&cluster);
    play(&mut cluster, &[Act::Split(vec![A]), Act::Heal]);
    assert_eq!(outages(&cluster), before);
}

/// Harm: the operator confirms that the owner is off, because the backup node has claimed that nobody is being served.
#[test]
fn during_a_split_a_waiting_group_only_may_be_down() {
    let mut cluster = waiting_pair();
    play(&mut cluster, &[Act::Split(vec![A])]);
    let summary = cluster.status(B).summary;
    assert!(summary.contains(" may be down") && !summary.contains(" is down:"), "{summary}");
}

/// Harm: the alert on `hearth_node_unclean` never fires, while a group waits for a lost node.
#[test]
fn a_lost_node_is_unclean_while_a_group_waits_for_it() {
    let refusing_pair = recording_pair(|layout| layout.unfenced_takeover = Some(false));
    for (mut cluster, is_unclean) in [(waiting_pair(), true), (refusing_pair, true), (recording_pair(|_| {}), false)] {
        play(&mut cluster, &[Act::PowerOff(A)]);
        assert_eq!(cluster.status(B).nodes[A].unclean, is_unclean);
        play(&mut cluster, &[Act::Start(A)]);
        assert!(!cluster.status(B).nodes[A].unclean);
    }
}

#[test]
fn a_node_learns_the_outages_that_it_has_missed() {
    for (fault, repair) in
        [(Act::PowerOff(A), Act::Start(A)), (Act::Freeze(A), Act::Thaw(A)), (Act::Split(vec![A]), Act::Heal)]
    {
        let mut cluster = recording_pair(|_| {});
        play(&mut cluster, &[fault.clone(), repair]);
        let first = outages(&cluster).pop().unwrap();
        assert!(first.cause.starts_with("a stopped responding"), "{fault:?}: {first:?}");
        // Node a wins the split, and has never stopped.
        let is_split = matches!(fault, Act::Split(_));
        assert_eq!((first.is_estimate, first.failover.is_none()), (is_split, is_split), "{fault:?}");
    }
}

#[test]
fn a_blackout_is_one_estimated_outage() {
    let mut cluster = recording_pair(|_| {});
    [A, B].into_iter().for_each(|node| cluster.power_off(node));
    cluster.run(ms(30_000));
    cluster.start_all();
    cluster.run(ms(8000));
    assert!(
        matches!(&outages(&cluster)[..], [outage] if outage.is_estimate && outage.took_ms > Some(30_000)),
        "{:?}",
        outages(&cluster)
    );
}

/// Harm: a blackout of days is recorded as the moment in which the booted owner waited for its peer.
#[test]
fn resources_that_a_booted_node_finds_stopped_do_not_date_the_blackout() {
    let mut cluster = recording_pair(|_| {});
    [A, B].into_iter().for_each(|node| cluster.power_off(node));
    cluster.run(ms(30_000));
    let history = cluster.site.hosts[A].outage_history.clone();
    cluster.start(A);
    cluster.run(ms(100));
    // This examines the groups again after their probes, as a change of the demands does.
    cluster.feed_input(A, Input::OutageHistory(history));
    cluster.start(B);
    cluster.run(ms(8000));
    for node in [A, B] {
        let outages = &cluster.status(node).availability[0].outages;
        assert!(matches!(&outages[..], [outage] if outage.took_ms > Some(30_000)), "{outages:?}");
    }
}

/// Harm: the node that stopped first counts the hours in which its peer was serving as an outage.
#[test]
fn the_node_that_ran_longer_dates_a_shutdown_of_the_cluster() {
    let mut cluster = recording_pair(|_| {});
    play(&mut cluster, &[Act::Stop(B)]);
    cluster.run(ms(30_000));
    play(&mut cluster, &[Act::Stop(A)]);
    cluster.start_all();
    cluster.run(ms(8000));
    assert!(matches!(&outages(&cluster)[..], [outage] if outage.took_ms < Some(10_000)), "{:?}", outages(&cluster));
}

#[test]
fn a_node_that_is_waiting_for_its_peer_shows_its_stored_history() {
    let mut cluster = recording_pair(|_| {});
    play(&mut cluster, &[web_dies(A), Act::Stop(B), Act::Stop(A)]);
    cluster.act(&Act::Start(B));
    cluster.run(ms(300));
    assert_eq!(cluster.site.status(B).unwrap().groups, []);
    assert_eq!(outages(&cluster).len(), 1);
}

#[test]
fn an_outage_has_one_record_whatever_the_clocks_show() {
    let mut cluster = recording_pair(|_| {});
    play(
        &mut cluster,
        &[Act::StepClock(B, 3_600_000), web_dies(A), Act::StepClock(A, -7_200_000), Act::PowerOff(A), Act::Start(A)],
    );
    assert_eq!(outages(&cluster).len(), 2);
    assert_eq!(cluster.status(B).undated_failover.unwrap().to.as_deref(), Some("b"));
}

#[test]
fn an_edit_keeps_the_history_and_is_an_outage_only_if_it_interrupts_a_service() {
    for (members, count) in [
        (vec![address("10.0.0.49"), address(IP), script("web")], 1),
        (vec![address(IP), script("web"), script("mail")], 1),
        (vec![address(IP)], 1),
        (vec![address(IP), script("shop")], 2),
    ] {
        let mut cluster = recording_pair(|layout| layout.variants.push(vec![group(&["a"], members.clone())]));
        play(&mut cluster, &[web_dies(A), Act::Feature(A, FeatureAct::Apply(1))]);
        assert_eq!(outages(&cluster).len(), count, "{members:?}: {:?}", outages(&cluster));
    }
}

/// Harm: a service that was switched off for a week ruins every quantile.
#[test]
fn the_histogram_counts_each_outage_once_unless_the_group_was_disabled() {
    let mut cluster = recording_pair(|_| {});
    play(&mut cluster, &[web_dies(A)]);
    for action in [hearth_api::ResourceAction::Stop, hearth_api::ResourceAction::Start] {
        cluster.request_and_wait(A, Request::Resource { action, name: IP.into(), wait: true });
        cluster.run(ms(3000));
    }
    assert_eq!(outages(&cluster).len(), 2);
    assert_eq!([A, B].map(|node| cluster.status(node).counters.unwrap().outages[0].count), [1, 1]);
}
