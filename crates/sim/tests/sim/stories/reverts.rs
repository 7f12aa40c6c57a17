//! The cluster reverts a change that takes a running group down, whatever happens to the nodes meanwhile (R-JOIN-7).

use crate::stories::crm_cluster::layout;
use hearth_api::{Reply, Request};
use hearth_sim::agent::AgentFault;
use hearth_sim::layout::{Layout, address, group, ms, script};
use hearth_sim::{Act, FeatureAct, Rng, Simulator, Site, timeline};
use hearth_types::{ResourceSpec, Timestamp};

const WORKING_CRM: &str =
    "primitive disk ocf:heartbeat:Dummy\nprimitive web ocf:heartbeat:Dummy\ngroup shop disk web\n";
const BROKEN_CRM: &str = "primitive disk ocf:heartbeat:Dummy\nprimitive wbe ocf:heartbeat:Dummy\ngroup shop disk wbe\n";
const NODE_COUNT: usize = 3;

/// Returns a cluster that ran the working configuration until node 1 received the new configuration `text`. The
/// resource `wbe` fails to start on every node.
fn cluster_after_change(seed: u64, text: &str) -> Simulator {
    let mut layout = layout(WORKING_CRM, NODE_COUNT);
    let variant = layout.add_crm(text);
    let mut world = Simulator::with_healthy_cluster(layout, seed, None);
    world.run(ms(3000));
    (0..NODE_COUNT)
        .for_each(|node| world.act(&Act::Agent { node, resource: "wbe".into(), fault: Some(AgentFault::FailStart) }));

    world.act(&Act::Feature(1, FeatureAct::Apply(variant)));
    world
}

#[track_caller]
fn assert_served(Simulator { site, .. }: &Simulator, case: &str) {
    let report = || timeline::format_events(site, Timestamp::ZERO, false) + &timeline::format_state(site);
    assert_eq!(site.running_on(&"web".into()).len(), 1, "{case}\n{}", report());
}

fn was_reverted(site: &Site) -> bool {
    let notes = site.nodes().filter_map(|node| site.status(node)).flat_map(|status| status.notes);
    notes.into_iter().any(|note| note.contains("was reverted"))
}

/// Harm: the service stays down because the operator's session, or the node that it was on, has ended before the revert.
#[test]
fn a_harmful_change_is_reverted_whichever_node_fails_meanwhile() {
    let faults: [fn(usize) -> Vec<Act>; 4] = [
        |node| vec![Act::Kill(node), Act::Start(node)],
        |node| vec![Act::PowerCycle(node)],
        |node| vec![Act::PowerOff(node)],
        |node| vec![Act::Split(vec![node])],
    ];

    let mut reverts = 0;
    for (seed, delay_ms) in [(4, 150), (0, 0), (2, 20), (6, 1000), (9, 2400), (10, 2900)] {
        for (kind, fault) in faults.iter().enumerate() {
            for node in 0..NODE_COUNT {
                let mut world = cluster_after_change(seed, BROKEN_CRM);
                world.run(ms(delay_ms));
                fault(node).iter().for_each(|act| world.act(act));
                world.run(ms(12_000));

                let case = format!("fault {kind} of node {node} after {delay_ms} ms");
                // A killed start can leave the resource running. The manual promises no revert for a failure after that.
                if timeline::format_events(&world.site, Timestamp::ZERO, false)
                    .contains("wbe: found running as expected")
                {
                    continue;
                }
                assert_served(&world, &case);
                reverts += usize::from(was_reverted(&world.site));

                world.act(&Act::Heal);
                (0..NODE_COUNT).for_each(|node| world.act(&Act::Start(node)));
                world.run(ms(8000));
                assert_served(&world, &case);
                assert!(world.site.hosts.iter().all(|host| host.variant == 0), "{case}: a node has the bad files");
            }
        }
    }
    assert!(reverts > 50, "only {reverts} changes were committed and reverted");
}

fn is_verifying(site: &Site) -> bool {
    let mut states = site.hosts.iter().filter_map(|host| host.controller.as_ref()?.cluster_state());
    states.any(|state| state.versions.verification.is_some())
}

/// Harm: a change or command during the verification of another one, or a crash between them, loses the last working version, or
/// leaves a verification open that refuses every further change.
#[test]
fn drawn_changes_and_commands_from_several_nodes_leave_the_group_running() {
    let mail = "primitive mail ocf:heartbeat:Dummy\n";
    let texts = [format!("{WORKING_CRM}{mail}"), BROKEN_CRM.to_owned(), format!("{BROKEN_CRM}{mail}")];
    for seed in crate::seeds::seeds(0..100) {
        let mut layout = layout(WORKING_CRM, NODE_COUNT);
        let variants = texts.each_ref().map(|text| layout.add_crm(text));
        let (mut world, mut rng) = (Simulator::with_healthy_cluster(layout, seed, None), Rng::new(seed, "changes"));
        world.run(ms(3000));

        // In every third cluster, the group could not start on a backup node either.
        let owner = world.site.running_on(&"web".into())[0];
        for node in 0..NODE_COUNT {
            let broken = ["wbe"].into_iter().chain((seed % 3 == 0 && node != owner).then_some("web"));
            broken.for_each(|name| {
                world.act(&Act::Agent { node, resource: name.into(), fault: Some(AgentFault::FailStart) })
            });
        }

        let (crash_step, victim) = (rng.index(4), rng.index(NODE_COUNT));
        for step in 0..4 {
            let (node, target) = (rng.index(NODE_COUNT), rng.index(NODE_COUNT));
            match rng.below(6) {
                0 if node != victim => world.act(&Act::Feature(node, FeatureAct::NodeStandby(target, true))),
                1 => world.act(&Act::Feature(node, FeatureAct::Move("shop".into(), target))),
                _ => world.act(&Act::Feature(node, FeatureAct::Apply(*rng.pick(&variants)))),
            }
            let longest = *rng.pick(&[30, 300, 3000]);
            world.run(ms(rng.below(longest)));
            if step == crash_step {
                world.act(&Act::PowerCycle(victim));
            }
        }
        world.run(ms(20_000));

        assert_served(&world, &format!("seed {seed}"));
        assert!(world.site.hosts.iter().all(|host| host.variant == world.site.hosts[0].variant), "seed {seed}");
        assert!(!is_verifying(&world.site), "seed {seed}");
    }
}

/// Harm: the second command succeeds at once, and its operator reboots the node while the groups are returning to it.
#[test]
fn a_repeated_drain_shares_the_result_of_the_first() {
    for delay_ms in (0..200).step_by(5) {
        let mut world = Simulator::with_healthy_cluster(layout(WORKING_CRM, 2), 1, None);
        let owner = world.site.running_on(&"web".into())[0];
        world.act(&Act::Agent { node: 1 - owner, resource: "web".into(), fault: Some(AgentFault::FailStart) });
        let drain =
            Request::NodeStandby { node: Some(world.site.name(owner).into()), on: true, force: false, wait: true };
        world.request(owner, drain.clone());
        world.run(ms(delay_ms));

        let token = world.request(1 - owner, drain);
        world.run(ms(5000));
        assert_served(&world, "after the undo");
        let reply = &world.site.hosts[1 - owner].replies[&token];
        assert!(matches!(reply, Reply::Failed { .. }), "after {delay_ms} ms: {reply:?}");
    }
}

/// Harm: no node can be drained while an unrelated group is down.
#[test]
fn a_drain_is_not_blamed_for_a_group_that_was_down_before() {
    let mut layout = Layout::new(NODE_COUNT);
    layout.variants = vec![vec![group(&["a"], vec![script("web")]), group(&["b"], vec![script("mail")])]];
    let mut world = Simulator::with_healthy_cluster(layout, 1, None);
    // Without fencing, mail cannot fail over.
    world.act(&Act::PowerOff(1));
    world.run(ms(3000));

    let token = world.request(0, Request::NodeStandby { node: None, on: true, force: false, wait: true });
    world.run(ms(3000));
    let reply = &world.site.hosts[0].replies[&token];
    assert!(matches!(reply, Reply::Done { .. }), "{reply:?}");
}

/// Harm: the cluster waits for resources that it has already, and refuses every other change meanwhile.
#[test]
fn a_version_that_repeats_the_running_resources_is_verified() {
    let mut world = Simulator::with_healthy_cluster(layout(WORKING_CRM, NODE_COUNT), 1, None);
    world.act(&Act::Feature(0, FeatureAct::Apply(0)));
    world.run(ms(1000));

    let state = world.site.hosts[0].controller.as_ref().and_then(|controller| controller.cluster_state()).unwrap();
    let mut version = state.versions.history.last().unwrap().clone();
    version.number += 1;
    world.request(1, Request::CommitVersion { version, may_revert: true });
    assert!(world.run_until(world.site.now + ms(1000), is_verifying));
    assert!(world.run_until(world.site.now + ms(2000), |site| !is_verifying(site)));
}

/// Harm: a mistyped address stops the database before it in its group, and the group ends up on another node.
#[test]
fn an_edited_address_disturbs_no_earlier_member() {
    let good = "primitive db ocf:heartbeat:Dummy\nprimitive web IPaddr2 params ip=10.0.0.7\ngroup shop db web\n\
        location home shop 50: a\nrsc_defaults resource-stickiness=100\n";
    let mut layout = layout(good, NODE_COUNT);
    let edited = layout.add_crm(&good.replace("10.0.0.7", "10.0.0.8"));
    let mut world = Simulator::with_healthy_cluster(layout, 1, None);
    for act in [Act::Stop(0), Act::Start(0)] {
        world.act(&act);
        world.run(ms(5000));
    }

    let (owner, since) = (world.site.running_on(&"db".into()), world.site.now);
    assert_ne!(owner, [0]);
    world.act(&Act::Feature(1, FeatureAct::Apply(edited)));
    let is_disturbed = world.run_until(since + ms(5000), |site| site.running_on(&"db".into()) != owner);
    assert!(!is_disturbed, "{}", timeline::format_events(&world.site, since, false));
    let address = world.site.hosts[owner[0]].kernel.running[&"web".into()].spec.address().unwrap().ip;
    assert_eq!(address.to_string(), "10.0.0.8");
}

/// Harm: a rejected edit of a group's only member moves the group to its preferred node.
#[test]
fn a_replaced_group_returns_to_the_node_where_it_was() {
    let mut layout = Layout::new(2);
    layout.variants = ["good", "typo"]
        .map(|argument| ResourceSpec { agent: "web".into(), ..script(&format!("web::{argument}")) })
        .map(|service| vec![group(&["a"], vec![service])])
        .into();
    let mut world = Simulator::with_healthy_cluster(layout, 1, None);
    for act in [Act::Stop(0), Act::Start(0)] {
        world.act(&act);
        world.run(ms(5000));
    }
    assert_eq!(world.site.running_on(&"web::good".into()), [1]);

    for node in 0..2 {
        world.act(&Act::Agent { node, resource: "web::typo".into(), fault: Some(AgentFault::FailStart) });
    }
    world.act(&Act::Feature(0, FeatureAct::Apply(1)));
    world.run(ms(5000));
    assert!(was_reverted(&world.site));
    assert_eq!(world.site.running_on(&"web::good".into()), [1]);
}

/// Harm: a start that fails only at its timeout, such as that of a mistyped check, is retried on one node after the
/// other, and the service stays down because the group is always starting somewhere.
#[test]
fn a_slowly_failing_change_is_reverted_after_one_attempt() {
    for failure_timeout in [None, Some(ms(3000))] {
        let mut mistyped = script("wbe");
        mistyped.timeouts.start = ms(20_000);
        let mut layout = Layout::new(2);
        layout.variants =
            [script("web"), mistyped].map(|service| vec![group(&["a"], vec![address("10.0.0.50"), service])]).into();
        layout.timing.failure_timeout = failure_timeout;
        let mut world = Simulator::with_healthy_cluster(layout, 1, None);
        world.run(ms(3000));

        for node in 0..2 {
            world.act(&Act::Agent { node, resource: "wbe".into(), fault: Some(AgentFault::HangStart) });
        }
        world.act(&Act::Feature(1, FeatureAct::Apply(1)));
        world.run(ms(25_000));

        assert_served(&world, &format!("failure_timeout {failure_timeout:?}"));
        assert!(was_reverted(&world.site));
    }
}

/// Harm: a good change is taken back because of a resource that it adds, or because a node is lost at that moment.
#[test]
fn other_failures_revert_nothing() {
    let added = format!("{WORKING_CRM}primitive wbe ocf:heartbeat:Dummy\n");
    let renamed = WORKING_CRM.replace("web", "www");
    let mut world = cluster_after_change(1, &added);
    world.run(ms(8000));
    assert!(world.site.hosts.iter().all(|host| host.variant == 1) && !was_reverted(&world.site));

    let mut world = cluster_after_change(2, &renamed);
    let owner = world.site.running_on(&"web".into())[0];
    world.run_until(world.site.now + ms(5000), |site| site.running_on(&"web".into()).is_empty());
    world.act(&Act::PowerOff(owner));
    world.run(ms(8000));
    assert_eq!(world.site.running_on(&"www".into()).len(), 1);
}

/// Harm: the old address of an edited resource counts as running for ever, so that no other resource can have it.
#[test]
fn an_edited_address_is_released() {
    for owner in ["a", "b", "c"] {
        let good = format!("primitive web IPaddr2 params ip=10.0.0.7\nlocation home web 100: {owner}\n");
        let mut layout = layout(&good, NODE_COUNT);
        let bad = good.replace("10.0.0.7", "10.0.0.8");
        let edited = layout.add_crm(&bad);
        let mut world = Simulator::with_healthy_cluster(layout, 1, None);
        world.run(ms(3000));

        world.act(&Act::Feature(1, FeatureAct::Apply(edited)));
        world.run(ms(5000));

        let status = world.site.status(0).unwrap();
        assert_eq!(status.resources.len(), 1, "the old address still counts as running on {owner}");
    }
}

/// Harm: the DC keeps a change of parameters before the owner has restarted the resource with them.
#[test]
fn a_slow_restart_with_new_parameters_is_awaited_on_every_node() {
    for owner in ["a", "b", "c"] {
        let good = format!("primitive web ocf:heartbeat:Dummy params port=1\nlocation home web 100: {owner}\n");
        let mut layout = layout(&good, NODE_COUNT);
        let bad = good.replace("port=1", "port=2");
        let edited = layout.add_crm(&bad);
        let mut world = Simulator::with_healthy_cluster(layout, 1, None);
        world.run(ms(3000));

        (0..NODE_COUNT).for_each(|node| {
            world.act(&Act::Agent { node, resource: "web".into(), fault: Some(AgentFault::HangStart) })
        });
        world.act(&Act::Feature(1, FeatureAct::Apply(edited)));

        // The start timeout is 60 s.
        world.run(ms(70_000));
        assert!(was_reverted(&world.site), "{}", timeline::format_events(&world.site, Timestamp::ZERO, false));
    }
}

/// Harm: a start that keeps its processor busy for ever leaves the group down, and the change is kept.
#[test]
fn a_change_whose_start_never_ends_is_reverted() {
    let mut world = cluster_after_change(0, BROKEN_CRM);
    (0..NODE_COUNT)
        .for_each(|node| world.act(&Act::Agent { node, resource: "wbe".into(), fault: Some(AgentFault::NeverStarts) }));
    world.run(ms(3_610_000));
    assert_served(&world, "after an hour");
    assert!(was_reverted(&world.site));
}
