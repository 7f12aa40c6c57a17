//! Clusters of three or more that continue without a majority (R-PAIR-7), or take over without fencing (R-PAIR-8).

use crate::seeds::seeds;
use crate::stories::cluster::{A, B, C, IP, TestCluster, address, group, ms, script};
use hearth_api::{Reply, Request};
use hearth_sim::layout::{Layout, filesystem};
use hearth_sim::run::{Run, Step};
use hearth_sim::swarm::{draw_without_features, play_catching_panics};
use hearth_sim::{Act, Rng};
use hearth_types::{GroupSpec, ResourceKind, ResourceSpec};

fn database_groups() -> Vec<GroupSpec> {
    vec![group(&["a"], vec![address(IP)]), group(&["b"], vec![filesystem("/srv"), script("db")])]
}

fn confirm_off(cluster: &mut TestCluster, on: usize, node: &str) -> Reply {
    cluster.request_and_wait(on, Request::ConfirmOff { node: node.into() })
}

/// Returns a cluster of three in which b and c have lost power together, and a has stopped its address.
fn cluster_without_majority() -> TestCluster {
    let mut cluster = TestCluster::new(3, database_groups()).start_serving();
    assert_eq!(cluster.nodes_running("db"), [B]);
    [B, C].into_iter().for_each(|node| cluster.power_off(node));
    cluster.run(ms(5000));
    assert_eq!(cluster.owner(), None);
    cluster
}

fn continue_on_a(cluster: &mut TestCluster) {
    for node in ["b", "c"] {
        let reply = confirm_off(cluster, A, node);
        assert!(matches!(reply, Reply::Done { .. }), "{reply:?}");
    }
    cluster
        .wait_for(ms(2000), "a runs everything", |cluster| cluster.owner() == Some(A) && cluster.is_running(A, "db"));
}

fn start_without_quorum(count: usize) -> TestCluster {
    let groups = vec![group(&["a", "b", "c"], vec![address(IP)])];
    TestCluster::with_layout(count, groups, |layout| layout.without_majority = true).start_serving()
}

#[test]
fn the_last_node_continues_only_when_every_other_node_is_confirmed_off() {
    let mut cluster = cluster_without_majority();
    assert!(cluster.status(A).summary.contains("hearth node confirm-off"), "{}", cluster.status(A).summary);

    let reply = confirm_off(&mut cluster, A, "c");
    assert!(matches!(&reply, Reply::Done { text, .. } if text.contains("confirm-off b")), "{reply:?}");
    cluster.run(ms(5000));
    assert_eq!((cluster.owner(), cluster.nodes_running("db")), (None, vec![]));

    continue_on_a(&mut cluster);
    cluster.assert_no_violations();
}

/// Harm: the address is stopped for a failback, and stays down while its new node listens for the third one.
#[test]
fn a_failback_waits_until_the_returning_node_may_start() {
    let groups = vec![group(&["a", "b", "c"], vec![address(IP)])];
    let configure = |layout: &mut Layout| (layout.without_majority, layout.auto_failback) = (true, true);
    let mut cluster = TestCluster::with_layout(3, groups, configure).start_serving();
    [A, B, C].into_iter().for_each(|node| cluster.power_off(node));
    cluster.start(C);
    cluster.wait_for(ms(5000), "c serves", |cluster| cluster.owner() == Some(C));
    cluster.run(ms(2000));
    cluster.restart_measurement();

    cluster.start(B);
    cluster.wait_for(ms(5000), "b serves", |cluster| cluster.owner() == Some(B));
    cluster.run(ms(100));
    cluster.assert_max_gap(200);
    cluster.assert_no_violations();
}

/// Harm: the two nodes form a majority in their old epoch before they hear the survivor, and mount its file system.
#[test]
fn nodes_that_boot_together_start_nothing_before_they_hear_the_survivor() {
    let mut cluster = cluster_without_majority();
    continue_on_a(&mut cluster);
    cluster.restart_measurement();

    cluster.split(&[A]);
    [B, C].into_iter().for_each(|node| cluster.start(node));
    cluster.run(ms(400));
    cluster.heal();
    cluster.run(ms(5000));

    assert_eq!((cluster.nodes_running("db"), cluster.voters(A).len()), (vec![A], 3));
    cluster.assert_max_gap(0);
    cluster.assert_healthy();
}

#[test]
fn a_node_that_a_present_peer_hears_cannot_be_confirmed_off() {
    let mut cluster = TestCluster::new(5, database_groups()).start_serving();
    (2..5).for_each(|other| cluster.cut_links_between(A, other));
    cluster.run(ms(3000));
    let reply = confirm_off(&mut cluster, A, "c");
    assert!(matches!(&reply, Reply::Refused { reason, .. } if reason.contains("b is receiving")), "{reply:?}");
}

#[test]
fn a_node_without_state_starts_alone_when_the_others_are_confirmed_off() {
    let mut cluster = TestCluster::new(3, database_groups());
    cluster.start(A);
    cluster.run(ms(5000));
    assert_eq!(cluster.owner(), None);
    continue_on_a(&mut cluster);

    [B, C].into_iter().for_each(|node| cluster.start(node));
    cluster.run(ms(5000));
    cluster.assert_healthy();
}

#[test]
fn without_quorum_the_owner_serves_while_all_others_leave_and_return() {
    for (count, boot_interval) in [(3, 0), (3, 3000), (5, 0), (5, 100)] {
        let mut cluster = start_without_quorum(count);
        for node in (1..count).rev() {
            cluster.power_off(node);
            cluster.run(ms(3000));
        }
        assert_eq!(cluster.status(A).groups[0].state, "started");

        for node in 1..count {
            cluster.start(node);
            cluster.run(ms(boot_interval));
        }
        cluster.run(ms(5000));
        cluster.assert_max_gap(0);
        cluster.assert_healthy();
        assert!(!(0..count).any(|node| cluster.has_event(node, "split-found")), "{}", cluster.report());
    }
}

#[test]
fn without_quorum_the_last_standby_takes_over_as_the_forecast_predicts() {
    let mut cluster = start_without_quorum(3);
    cluster.power_off(A);
    cluster.wait_for(ms(1000), "the first failover", |cluster| cluster.owner() == Some(B));
    cluster.run(ms(1000));
    let protection = cluster.status(C).protection;
    assert!(protection.contains("would survive the loss of any one node."), "{protection}");
    assert!(protection.contains("With `quorum no`"), "{protection}");

    cluster.power_off(B);
    cluster.wait_for(ms(700), "the second failover", |cluster| cluster.owner() == Some(C));
    cluster.assert_no_violations();
}

/// Harm: the last survivor counts an earlier loss again, and the quarantine then prevents a failback.
#[test]
fn without_quorum_a_node_that_was_lost_earlier_is_not_reported_again() {
    let mut cluster = start_without_quorum(3);
    for node in [A, B] {
        cluster.power_off(node);
        cluster.run(ms(3000));
    }
    let about_a =
        |name: &str| cluster.events(C).filter(|(_, event)| event.name == name && event.subject == "a").count();
    assert_eq!((about_a("node-lost"), about_a("node-unclean")), (1, 0), "{}", cluster.report());
}

/// Harm: the majority yields to the node that was cut off, and loses the commands that it was given meanwhile.
#[test]
fn without_quorum_the_majority_wins_a_split() {
    let mut cluster = start_without_quorum(3);
    cluster.split(&[A]);
    cluster.run(ms(3000));
    assert_eq!(cluster.nodes_running(IP), [A, B]);

    cluster.heal();
    cluster.wait_for(ms(300), "a single owner", |cluster| cluster.nodes_running(IP) == [B]);
    cluster.run(ms(3000));
    assert!(cluster.has_event(A, "two-owners-possible"), "{}", cluster.report());
    cluster.assert_healthy();
}

#[test]
fn without_quorum_three_lone_nodes_merge_into_one_cluster() {
    let mut cluster = start_without_quorum(3);
    [(A, B), (B, C), (A, C)].into_iter().for_each(|(node, other)| cluster.cut_links_between(node, other));
    cluster.run(ms(3000));
    assert_eq!(cluster.nodes_running(IP), [A, B, C]);

    cluster.heal();
    cluster.run(ms(5000));
    assert_eq!(cluster.nodes_running(IP), [A]);
    cluster.assert_healthy();
}

/// Harm: a configuration from another node adds a database, which then runs on both sides of a split.
#[test]
fn quorum_no_has_no_effect_while_a_resource_needs_a_majority() {
    let mut cluster =
        TestCluster::with_layout(3, database_groups(), |layout| layout.without_majority = true).start_serving();
    cluster.split(&[B]);
    cluster.run(ms(5000));
    assert_eq!(cluster.running_resources(B).len(), 0);
    cluster.assert_no_violations();
}

#[test]
fn an_unfenced_majority_takes_a_file_system_over_only_from_a_silent_host() {
    let mut groups = database_groups();
    groups.push(group(&["b"], vec![script("mail")]));
    let mut cluster =
        TestCluster::with_layout(3, groups, |layout| layout.majority_unfenced_takeover = Some(true)).start_serving();
    let runs_elsewhere =
        |cluster: &TestCluster, resource| [A, C].iter().any(|node| cluster.is_running(*node, resource));

    cluster.kill(B);
    cluster.wait_for(ms(1000), "the failover of the script", |cluster| runs_elsewhere(cluster, "mail"));
    cluster.run(ms(3000));
    assert!(!runs_elsewhere(&cluster, "/srv"), "{}", cluster.report());

    cluster.power_off(B);
    cluster.wait_for(ms(1500), "the failover of the file system", |cluster| runs_elsewhere(cluster, "db"));
    cluster.assert_no_violations();
}

/// Returns the random faults of a seed for three to five nodes without fence devices, or `None` if the run changes the
/// list of nodes or needs a fence device. Older releases are left out, because they reject the directives.
fn draw_unfenced_run(seed: u64, configure: impl FnOnce(&mut Layout)) -> Option<Run> {
    let mut run = draw_without_features(seed, Some([3, 3, 4, 5][seed as usize % 4]));
    configure(&mut run.layout);
    let run = hearth_sim::swarm::draw_environment(run);
    (!run.layout.is_fenced() && run.layout.changing_node.is_none() && run.layout.witness.is_none()).then_some(run)
}

/// Makes all nodes but one or two fail for good.
fn lose_majority(run: &mut Run) {
    let (mut rng, count) = (Rng::new(run.seed, "survivors"), run.layout.names.len());
    let (first, survivors) = (rng.index(count), 1 + rng.index(count / 2));
    run.lost_nodes = (survivors..count).map(|offset| (first + offset) % count).collect();
}

fn assert_runs_pass(runs: impl Iterator<Item = Run>) {
    let (mut count, mut failures) = (0, Vec::new());
    for run in runs {
        let verdict = play_catching_panics(&run, None);
        count += 1;
        if let Some(violation) = verdict.violations.first() {
            failures.push((format!("seed {}: {violation:?}", run.seed), verdict.timeline));
        }
    }

    assert!(count > 0, "no seed gave a run");
    let summary = Vec::from_iter(failures.iter().map(|(text, _)| text.as_str())).join("\n");
    assert!(failures.is_empty(), "{}\n{} of {count} runs failed:\n{summary}", failures[0].1, failures.len());
}

#[test]
fn random_faults_without_quorum_leave_a_cluster_that_heals() {
    let make_stateless = |layout: &mut Layout| {
        layout.without_majority = true;
        for group in layout.variants.iter_mut().flatten() {
            let services = group.resources.iter_mut().filter(|spec| spec.address().is_none());
            services.for_each(|spec| {
                *spec = ResourceSpec { kind: ResourceKind::Script, exclusive_objects: [].into(), ..spec.clone() };
            });
        }
    };
    assert_runs_pass(seeds(0..120).filter_map(|seed| {
        let mut run = draw_unfenced_run(seed, make_stateless)?;
        if seed % 3 == 0 {
            lose_majority(&mut run);
        }
        Some(run)
    }));
}

#[test]
fn random_faults_of_an_unfenced_majority_leave_a_cluster_that_heals() {
    assert_runs_pass(
        seeds(0..60)
            .filter_map(|seed| draw_unfenced_run(seed, |layout| layout.majority_unfenced_takeover = Some(true))),
    );
}

#[test]
fn after_random_faults_an_operator_can_continue_with_any_minority() {
    assert_runs_pass(seeds(0..80).filter_map(|seed| {
        let mut run = draw_unfenced_run(seed, |_| {})?;
        lose_majority(&mut run);
        if seed % 2 == 0 {
            return_after_confirmation(&mut run);
        }
        Some(run)
    }));
}

/// Lets the operator confirm the lost nodes as off during the run. They then boot again, in contact with the survivors.
fn return_after_confirmation(run: &mut Run) {
    let (lost, mut rng) = (std::mem::take(&mut run.lost_nodes), Rng::new(run.seed, "returns"));
    let survivors: Vec<usize> = (0..run.layout.names.len()).filter(|node| !lost.contains(node)).collect();
    let is_plain = |step: &Step| {
        matches!(
            step.act,
            Act::Start(_)
                | Act::Kill(_)
                | Act::PowerOff(_)
                | Act::Split(_)
                | Act::Heal
                | Act::Standby(_)
                | Act::Stop(_)
        )
    };
    run.steps.retain(is_plain);

    let mut add = |act, wait| run.steps.push(Step { act, wait });
    lost.iter().for_each(|node| add(Act::PowerOff(*node), rng.duration(ms(0), ms(700))));
    add(Act::Heal, ms(1000));
    survivors.iter().for_each(|node| add(Act::Start(*node), ms(2000)));
    lost.iter().for_each(|node| add(Act::ConfirmOff(survivors[0], *node), rng.duration(ms(0), ms(700))));
    lost.iter().for_each(|node| add(Act::Start(*node), [ms(0), ms(30), ms(1000)][rng.index(3)]));
}
