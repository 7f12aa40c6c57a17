//! Commands and configuration changes survive every order of stopping and booting, and a healed split (R-LEDGER-10).

use crate::stories::cluster::{A, B, C, IP, TestCluster, address, group, ms, script};
use hearth_api::{Reply, Request, ResourceAction};
use hearth_controller::Controller;
use hearth_sim::Act;
use hearth_sim::act::FeatureAct;
use hearth_sim::swarm::{draw_run, play_catching_panics};

/// An operator command, the request that withdraws it, and its description in the list of active commands.
struct CommandPair {
    issue: Request,
    withdraw: Request,
    description: &'static str,
}

fn resource_request(action: ResourceAction, name: &str) -> Request {
    Request::Resource { action, name: name.into(), wait: false }
}

fn maintenance_request(name: Option<&str>, on: bool) -> Request {
    Request::Maintenance { on, name: name.map(String::from), since: String::new(), since_ms: 0 }
}

fn standby_request(on: bool) -> Request {
    Request::NodeStandby { node: Some("b".into()), on, force: true, wait: false }
}

fn stop_billing() -> CommandPair {
    let (issue, withdraw) =
        (resource_request(ResourceAction::Stop, "billing"), resource_request(ResourceAction::Start, "billing"));
    CommandPair { issue, withdraw, description: "resource stop billing" }
}

fn command_pairs() -> [CommandPair; 5] {
    let maintained = |name, description| CommandPair {
        issue: maintenance_request(name, true),
        withdraw: maintenance_request(name, false),
        description,
    };
    [
        stop_billing(),
        CommandPair { issue: standby_request(true), withdraw: standby_request(false), description: "node drain b" },
        maintained(None, "maintenance on"),
        maintained(Some("b"), "maintenance on b"),
        maintained(Some("billing"), "maintenance on billing"),
    ]
}

/// Returns a cluster whose variants 1 and 2 add the groups `mail` and `news`.
fn start_cluster(nodes: usize) -> TestCluster {
    let with = |more: &[&str]| {
        let scripts = ["billing"].iter().chain(more).map(|name| group(&["a"], vec![script(name)]));
        [group(&["a"], vec![address(IP)])].into_iter().chain(scripts).collect::<Vec<_>>()
    };
    TestCluster::with_layout(nodes, with(&[]), |layout| layout.variants.extend([with(&["mail"]), with(&["news"])]))
        .start_serving()
}

fn controller_of(cluster: &TestCluster, node: usize) -> &Controller {
    cluster.site.hosts[node].controller.as_ref().expect("a running daemon")
}

fn commands_in_force(cluster: &TestCluster, node: usize) -> Vec<String> {
    controller_of(cluster, node)
        .cluster_state()
        .unwrap()
        .persistent_commands()
        .keys()
        .map(|command| command.command_line(true))
        .collect()
}

/// Returns the comments of the versions, without the initial files that the first `hearth apply` saves.
fn version_comments(cluster: &TestCluster, node: usize) -> Vec<&str> {
    let versions = &controller_of(cluster, node).cluster_state().unwrap().versions.history;
    versions.iter().map(|version| version.comment.as_str()).filter(|comment| *comment != "files 0").collect()
}

fn run_command(cluster: &mut TestCluster, node: usize, request: &Request) {
    let reply = cluster.request_and_wait(node, request.clone());
    assert!(matches!(&reply, Reply::Done { text, .. } if !text.starts_with("Nothing")), "{request:?}: {reply:?}");
    cluster.run(ms(300));
}

fn apply_variant(cluster: &mut TestCluster, node: usize, variant: usize) {
    cluster.act(&Act::Feature(node, FeatureAct::Apply(variant)));
    cluster.run(ms(1000));
}

fn shut_down(cluster: &mut TestCluster, node: usize) {
    cluster.act(&Act::Stop(node));
    cluster.wait_for(ms(5000), "the daemon exits", |cluster| cluster.is_halted(node));
    cluster.power_off(node);
    cluster.run(ms(1500));
}

fn cut_power(cluster: &mut TestCluster, node: usize) {
    cluster.power_off(node);
    cluster.run(ms(1500));
}

fn boot_node(cluster: &mut TestCluster, node: usize) {
    cluster.start(node);
    cluster.run(ms(4000));
}

/// A way in which each node of a pair comes to run without the other.
#[derive(Clone, Copy, Debug)]
enum Separation {
    Shutdown,
    PowerFailure,
    Split,
}

/// An action that an operator performs on a node while that node runs without its peer.
type OperatorAction<'a> = &'a dyn Fn(&mut TestCluster, usize);

impl Separation {
    /// Lets `first` run alone and then the other node, and brings them together again.
    fn play(
        self,
        cluster: &mut TestCluster,
        first: usize,
        on_first: OperatorAction<'_>,
        on_second: OperatorAction<'_>,
    ) {
        let second = 1 - first;
        let switch_off = match self {
            Separation::Shutdown => shut_down,
            Separation::PowerFailure => cut_power,
            Separation::Split => {
                cluster.split(&[A]);
                cluster.run(ms(2000));
                on_first(cluster, first);
                on_second(cluster, second);
                cluster.heal();
                return cluster.run(ms(6000));
            }
        };

        switch_off(cluster, second);
        on_first(cluster, first);
        switch_off(cluster, first);
        boot_node(cluster, second);
        on_second(cluster, second);
        boot_node(cluster, first);
    }
}

/// Calls `scenario` for every kind of separation, with either node running alone first. After a split, the epoch of
/// node a wins the merge. Otherwise the epoch of the node that boots first wins.
fn for_each_separation(scenario: impl Fn(Separation, usize)) {
    for separation in [Separation::Shutdown, Separation::PowerFailure, Separation::Split] {
        [A, B].into_iter().for_each(|first| scenario(separation, first));
    }
}

fn assert_commands_in_force(cluster: &TestCluster, commands: &[&str], context: impl std::fmt::Debug) {
    for node in cluster.site.nodes() {
        let state = controller_of(cluster, node).cluster_state().unwrap();
        assert!(state.nodes.values().all(|member| member.has_probed), "{context:?}\n{}", cluster.report());
        assert_eq!(commands_in_force(cluster, node), commands, "{context:?}\n{}", cluster.report());
    }
    cluster.assert_no_violations();
}

/// Harm: the node that was stopped first boots alone, and starts a service that an operator has stopped.
#[test]
fn a_node_that_boots_alone_obeys_the_commands_from_before_its_shutdown() {
    for pair in command_pairs() {
        let mut cluster = start_cluster(2);
        apply_variant(&mut cluster, A, 1);
        run_command(&mut cluster, A, &pair.issue);
        shut_down(&mut cluster, B);
        shut_down(&mut cluster, A);

        let starts = |cluster: &TestCluster| cluster.site.hosts[B].start_counts.get(&"billing".into()).copied();
        let before = starts(&cluster);
        boot_node(&mut cluster, B);
        assert_eq!(
            (commands_in_force(&cluster, B), version_comments(&cluster, B)),
            (vec![pair.description.to_owned()], vec!["files 1"])
        );
        assert_eq!(starts(&cluster), before, "{}\n{}", pair.description, cluster.report());

        boot_node(&mut cluster, A);
        assert_commands_in_force(&cluster, &[pair.description], pair.description);
        assert_eq!(version_comments(&cluster, A), ["files 1"]);
    }
}

#[test]
fn a_command_that_only_one_side_knows_survives() {
    for_each_separation(|separation, first| {
        for pair in command_pairs() {
            let mut cluster = start_cluster(2);
            separation.play(&mut cluster, first, &|cluster, node| run_command(cluster, node, &pair.issue), &|_, _| {});
            assert_commands_in_force(&cluster, &[pair.description], (separation, first));
        }
    });
}

#[test]
fn a_command_that_either_side_has_withdrawn_does_not_come_back() {
    for_each_separation(|separation, first| {
        for (pair, is_first) in command_pairs().iter().flat_map(|pair| [(pair, true), (pair, false)]) {
            let mut cluster = start_cluster(2);
            run_command(&mut cluster, A, &pair.issue);
            let withdraw: OperatorAction<'_> = &|cluster, node| run_command(cluster, node, &pair.withdraw);
            match is_first {
                true => separation.play(&mut cluster, first, withdraw, &|_, _| {}),
                false => separation.play(&mut cluster, first, &|_, _| {}, withdraw),
            }
            assert_commands_in_force(&cluster, &[], (separation, first, pair.description, is_first));
        }
    });
}

/// Harm: an operator stops a service on both sides and starts it again, and the older stop wins.
#[test]
fn of_two_contrary_commands_the_later_one_survives() {
    for_each_separation(|separation, first| {
        let CommandPair { issue, withdraw, description } = stop_billing();
        let once: OperatorAction<'_> = &|cluster, node| run_command(cluster, node, &issue);
        let and_back: OperatorAction<'_> =
            &|cluster, node| [&issue, &withdraw].iter().for_each(|request| run_command(cluster, node, request));
        for (earlier, later, commands) in [(once, and_back, vec![]), (and_back, once, vec![description])] {
            let mut cluster = start_cluster(2);
            separation.play(&mut cluster, first, earlier, later);
            assert_commands_in_force(&cluster, &commands, (separation, first));
        }
    });
}

/// Harm: a node's wall clock is wrong, so a command that was given on it seems older than the command that it replaced,
/// and is lost in the merge.
#[test]
fn a_wrong_clock_does_not_undo_the_change_of_one_side() {
    for_each_separation(|separation, first| {
        let (mut cluster, pair) = (start_cluster(2), stop_billing());
        cluster.act(&Act::StepClock(first, -86_400));
        run_command(&mut cluster, A, &pair.issue);
        separation.play(&mut cluster, first, &|cluster, node| run_command(cluster, node, &pair.withdraw), &|_, _| {});
        assert_commands_in_force(&cluster, &[], (separation, first));
    });
}

/// Harm: one side of a split ends the cluster-wide maintenance, and the merge also ends a separate maintenance that the
/// other side has begun.
#[test]
fn different_commands_of_both_sides_are_combined() {
    for_each_separation(|separation, first| {
        let mut cluster = start_cluster(2);
        run_command(&mut cluster, A, &maintenance_request(None, true));
        let end: OperatorAction<'_> = &|cluster, node| run_command(cluster, node, &maintenance_request(None, false));
        separation.play(&mut cluster, first, end, &|cluster, node| {
            run_command(cluster, node, &maintenance_request(Some("b"), true))
        });
        assert_commands_in_force(&cluster, &["maintenance on b"], (separation, first));
    });
}

/// Harm: an acknowledged `hearth apply` vanishes, or its new service starts although it was stopped.
#[test]
fn a_version_that_only_one_side_has_applied_survives() {
    for_each_separation(|separation, first| {
        let mut cluster = start_cluster(2);
        let add_mail: OperatorAction<'_> = &|cluster, node| {
            apply_variant(cluster, node, 1);
            run_command(cluster, node, &resource_request(ResourceAction::Stop, "mail"));
        };
        apply_variant(&mut cluster, A, 2);
        separation.play(&mut cluster, first, add_mail, &|_, _| {});

        assert_commands_in_force(&cluster, &["resource stop mail"], (separation, first));
        assert_eq!(
            version_comments(&cluster, A),
            ["files 2", "files 1"],
            "{separation:?}, {first}\n{}",
            cluster.report()
        );
        assert!(cluster.site.hosts.iter().all(|host| host.variant == 1), "{}", cluster.report());
        assert_eq!(cluster.site.hosts[1 - first].start_counts.get(&"mail".into()), None, "{}", cluster.report());
        assert_eq!(cluster.nodes_running("news"), [0; 0]);
    });
}

#[test]
fn a_reload_that_only_one_side_has_made_survives() {
    for_each_separation(|separation, first| {
        let mut cluster = start_cluster(2);
        let reload: OperatorAction<'_> = &|cluster, node| {
            cluster.act(&Act::Reload(node, 1));
            cluster.run(ms(500));
        };
        separation.play(&mut cluster, first, reload, &|_, _| {});
        assert_eq!(cluster.nodes_running("mail").len(), 1, "{separation:?}, {first}\n{}", cluster.report());
    });
}

#[test]
fn a_change_of_resources_crm_that_only_one_side_has_made_reaches_both_files() {
    let before = "primitive web ocf:heartbeat:Dummy\n";
    let after = format!("{before}primitive mail ocf:heartbeat:Dummy\n");
    for_each_separation(|separation, first| {
        let mut cluster =
            TestCluster::with_layout(2, Vec::new(), |layout| _ = [before, &after].map(|text| layout.add_crm(text)));
        cluster.start_all();
        cluster.run(ms(3000));

        separation.play(&mut cluster, first, &|cluster, node| apply_variant(cluster, node, 1), &|_, _| {});
        assert_eq!(cluster.nodes_running("mail").len(), 1, "{separation:?}, {first}\n{}", cluster.report());
        assert!(cluster.site.hosts.iter().all(|host| host.variant == 1), "{}", cluster.report());
    });
}

/// Harm: the node does not recognise its merge once the DC has appended an assignment, and reports none of its results.
#[test]
fn the_merge_of_an_edited_address_is_reported() {
    let texts = ["10.0.0.7", "10.0.0.8"].map(|ip| format!("primitive web IPaddr2 params ip={ip}\n"));
    let mut cluster =
        TestCluster::with_layout(2, Vec::new(), |layout| _ = texts.each_ref().map(|text| layout.add_crm(text)));
    cluster.start_all();
    cluster.run(ms(3000));
    Separation::Shutdown.play(&mut cluster, A, &|cluster, node| apply_variant(cluster, node, 1), &|_, _| {});
    assert!(cluster.has_event(A, "changes-merged"), "{}", cluster.report());
}

#[test]
fn of_two_versions_one_is_set_aside_and_the_status_says_so() {
    for_each_separation(|separation, first| {
        let mut cluster = start_cluster(2);
        separation.play(&mut cluster, first, &|cluster, node| apply_variant(cluster, node, 1), &|cluster, node| {
            apply_variant(cluster, node, 2)
        });

        let kept = cluster.site.hosts[A].variant;
        let in_force = format!("files {kept}");
        let set_aside = format!("not in force after a conflict: files {}", 3 - kept);
        let is_noted =
            |cluster: &TestCluster, node| cluster.status(node).notes.iter().any(|note| note.contains("rollback 4"));
        for node in [A, B] {
            assert_eq!(
                version_comments(&cluster, node),
                [&in_force, &set_aside, "version 2 stays in force"],
                "{}",
                cluster.report()
            );
            assert!(cluster.site.hosts[node].variant == kept && is_noted(&cluster, node), "{}", cluster.report());
        }
        assert_eq!(["mail", "news"].map(|name| cluster.nodes_running(name).len()), [2 - kept, kept - 1]);
        assert!(cluster.has_event(A, "change-set-aside") != cluster.has_event(B, "change-set-aside"));

        apply_variant(&mut cluster, A, 3 - kept);
        assert!(!is_noted(&cluster, A));
        cluster.assert_no_violations();
    });
}

/// Harm: the node that gives way installs the version of its peer, and thereby undoes the reload that followed that version.
#[test]
fn a_conflict_does_not_undo_a_later_reload_on_the_node_that_continues() {
    for_each_separation(|separation, first| {
        let mut cluster = start_cluster(2);
        let apply_and_reload: OperatorAction<'_> = &|cluster, node| {
            apply_variant(cluster, node, 1);
            cluster.act(&Act::Reload(node, 2));
            cluster.run(ms(500));
        };
        separation.play(&mut cluster, first, apply_and_reload, apply_and_reload);
        let copies = ["mail", "news"].map(|name| cluster.nodes_running(name).len());
        assert_eq!(copies, [0, 1], "{separation:?}, {first}\n{}", cluster.report());
    });
}

/// Harm: a change that the returning node has already received counts as a conflict, and its own change is set aside.
#[test]
fn a_change_survives_a_split_that_follows_a_return_at_once() {
    for delay in 0..20 {
        let mut cluster = start_cluster(2);
        run_command(&mut cluster, A, &stop_billing().issue);
        cut_power(&mut cluster, B);
        apply_variant(&mut cluster, A, 1);

        cluster.start(B);
        cluster.wait_for(ms(5000), "b knows the version", |cluster| {
            controller_of(cluster, B).cluster_state().is_some_and(|state| !state.versions.history.is_empty())
        });
        cluster.run(ms(delay));
        Separation::Split.play(&mut cluster, A, &|_, _| {}, &|cluster, node| apply_variant(cluster, node, 2));

        assert_eq!(version_comments(&cluster, A).last(), Some(&"files 2"), "{delay}\n{}", cluster.report());
        assert!(cluster.site.hosts.iter().all(|host| host.variant == 2), "{delay}\n{}", cluster.report());
    }
}

/// Harm: a power failure during the merge loses the command, or repeats it after its withdrawal.
#[test]
fn a_merge_can_be_interrupted_at_any_moment() {
    for delay in 0..40 {
        let (mut cluster, pair) = (start_cluster(2), stop_billing());
        cut_power(&mut cluster, A);
        run_command(&mut cluster, B, &pair.issue);
        cut_power(&mut cluster, B);
        boot_node(&mut cluster, A);

        cluster.start(B);
        cluster.wait_for(ms(5000), "b is admitted", |cluster| {
            controller_of(cluster, A).cluster_state().unwrap().is_admitted(&"b".into())
        });
        cluster.run(ms(delay));
        cut_power(&mut cluster, B);

        let is_merged = !commands_in_force(&cluster, A).is_empty();
        if is_merged {
            run_command(&mut cluster, A, &pair.withdraw);
        }
        boot_node(&mut cluster, B);
        let expected: &[&str] = if is_merged { &[] } else { &[pair.description] };
        assert_commands_in_force(&cluster, expected, delay);
    }
}

/// Harm: a reinstalled node boots first, and its empty state erases the commands and the history.
#[test]
fn a_node_without_a_state_learns_the_commands_and_the_history() {
    let (mut cluster, pair) = (start_cluster(2), stop_billing());
    apply_variant(&mut cluster, A, 1);
    run_command(&mut cluster, A, &pair.issue);
    [A, B].into_iter().for_each(|node| cut_power(&mut cluster, node));
    cluster.lose_state(A);
    [A, B].into_iter().for_each(|node| boot_node(&mut cluster, node));
    assert_commands_in_force(&cluster, &[pair.description], "reinstalled");
    assert_eq!((version_comments(&cluster, A), cluster.nodes_running("billing")), (vec!["files 1"], vec![]));
}

#[test]
fn three_nodes_keep_commands_and_withdrawals_in_every_boot_order() {
    let orders = [[A, B, C], [A, C, B], [B, A, C], [B, C, A], [C, A, B], [C, B, A]];
    for (order, switch_off) in
        orders.into_iter().flat_map(|order| [(order, shut_down as fn(&mut _, _)), (order, cut_power)])
    {
        let (mut cluster, pair) = (start_cluster(3), stop_billing());
        run_command(&mut cluster, A, &pair.issue);
        switch_off(&mut cluster, C);
        run_command(&mut cluster, A, &pair.withdraw);
        run_command(&mut cluster, A, &standby_request(true));
        apply_variant(&mut cluster, A, 1);
        [B, A].into_iter().for_each(|node| switch_off(&mut cluster, node));

        order.into_iter().for_each(|node| boot_node(&mut cluster, node));
        assert_commands_in_force(&cluster, &["node drain b"], order);
        assert_eq!(
            (version_comments(&cluster, C), cluster.nodes_running("mail").len()),
            (vec!["files 1"], 1),
            "{}",
            cluster.report()
        );
    }
}

/// Harm: a node in standby starts resources after it has lost a split.
#[test]
fn a_node_stays_in_standby_after_losing_a_split() {
    let verdict = play_catching_panics(&draw_run(1136, None), None);
    assert!(verdict.violations.is_empty(), "{:?}\n{}", verdict.violations, verdict.timeline);
}

/// Harm: a daemon that restarts into a diverged epoch reports the uptime of its host as the time with two owners.
#[test]
fn a_possible_overlap_is_no_longer_than_the_other_epoch() {
    let mut cluster = TestCluster::new(2, vec![group(&["a"], vec![address(IP)])]).start_serving();
    cluster.run(ms(60_000));
    cluster.act(&Act::Stop(B));
    cluster.run(ms(1000));
    cluster.kill(A);
    cluster.start(B);
    cluster.wait_for(ms(10_000), "b serves alone", |cluster| cluster.owner() == Some(B));
    cluster.start(A);
    cluster.run(ms(3000));

    let mut events = [A, B].into_iter().flat_map(|node| cluster.events(node));
    let (_, event) = events.find(|(_, event)| event.name == "two-owners-possible").expect("the split is reported");
    let overlap_ms: u64 = event.text.split(' ').find_map(|word| word.parse().ok()).unwrap();
    assert!(overlap_ms < 10_000, "{}", event.text);
}
