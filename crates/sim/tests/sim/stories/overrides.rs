//! `hearth node standby` and `hearth resource`, on groups of haresources.

use crate::stories::cluster::{A, B, IP, TestCluster, address, group, ms, script};
use hearth_api::{GroupHealth, GroupSelector, Reply, Request, ResourceAction};
use hearth_sim::agent::AgentFault;
use hearth_sim::{Act, Layout};
use hearth_types::{FailureOptions, FailurePolicy, OnFail};

fn start_pair() -> TestCluster {
    TestCluster::new(2, vec![group(&["a"], vec![address(IP), script("db"), script("web")])]).start_serving()
}

fn standby_request(node: &str, on: bool) -> Request {
    Request::NodeStandby { node: Some(node.into()), on, force: false, wait: true }
}

fn resource_request(action: ResourceAction, name: &str) -> Request {
    Request::Resource { action, name: name.into(), wait: true }
}

/// Runs a command on b, and asserts that the reply's debug form begins with `kind` and contains `text`.
fn assert_reply(cluster: &mut TestCluster, request: Request, kind: &str, text: &str) {
    let reply = format!("{:?}", cluster.request_and_wait(B, request));
    assert!(reply.starts_with(kind) && reply.contains(text), "{reply}\n{}", cluster.report());
}

fn running_ids(cluster: &TestCluster, node: usize) -> Vec<&str> {
    cluster.running_resources(node).into_iter().map(|id| id.as_str()).collect()
}

fn start_counts(cluster: &TestCluster, node: usize) -> Vec<u32> {
    cluster.site.hosts[node].start_counts.values().copied().collect()
}

fn power_cycle_both(cluster: &mut TestCluster) {
    cluster.power_off(A);
    cluster.power_off(B);
    cluster.start_all();
    cluster.run(ms(5000));
}

/// Harm: during patching, the first node is reported as online while it is still off, and the operator reboots the second.
#[test]
fn ending_the_drain_of_a_node_that_is_off_does_not_call_it_online() {
    let mut cluster = start_pair();
    assert_reply(&mut cluster, standby_request("a", true), "Done", "a is drained");
    cluster.power_off(A);
    cluster.run(ms(3000));
    assert_reply(&mut cluster, standby_request("a", false), "Done", "the node is offline");
}

/// Harm: a node that is being worked on takes the service back after its reboot.
#[test]
fn a_standby_survives_reboots_until_the_node_is_set_online() {
    let mut cluster = start_pair();
    assert_reply(&mut cluster, standby_request("a", true), "Done", "a is drained");
    assert_eq!((running_ids(&cluster, A), running_ids(&cluster, B)), (vec![], vec![IP, "db", "web"]));

    power_cycle_both(&mut cluster);
    assert_eq!((running_ids(&cluster, A), cluster.owner()), (vec![], Some(B)), "{}", cluster.report());
    let status = cluster.status(A);
    assert!(status.nodes[A].standby && status.health == "degraded", "{status:?}");
    assert!(status.summary.contains("`hearth node online a`"), "{}", status.summary);

    assert_reply(
        &mut cluster,
        Request::Move { name: Some("db".into()), from: None, to: None, wait: true },
        "Refused",
        "node online a",
    );

    assert_reply(&mut cluster, standby_request("a", false), "Done", "a is online");
    let reply = cluster.request_and_wait(A, Request::Takeover { which: GroupSelector::All, wait: true });
    assert!(matches!(reply, Reply::Done { .. }));
    assert_eq!(cluster.owner(), Some(A));
}

/// Harm: the owner dies while its peer is drained, and the operator does not learn that one command ends the outage.
#[test]
fn an_outage_beside_a_drained_node_names_the_remedy() {
    let mut cluster = start_pair();
    assert_reply(&mut cluster, standby_request("b", true), "Done", "b is drained");
    cluster.power_off(A);
    cluster.run(ms(3000));

    let status = cluster.status(B);
    assert!(status.health == "failed" && status.summary.contains("`hearth node online b`"), "{}", status.summary);
}

/// Harm: one command on the wrong node stops the service.
#[test]
fn the_last_available_node_goes_into_standby_only_by_force() {
    let mut cluster = start_pair();
    assert_reply(&mut cluster, standby_request("b", true), "Done", "b is drained");
    assert_reply(&mut cluster, standby_request("a", true), "Refused", "--force");
    assert_reply(&mut cluster, standby_request("nowhere", true), "Refused", "unknown node");

    let forced = Request::NodeStandby { node: Some("a".into()), on: true, force: true, wait: true };
    assert_reply(&mut cluster, forced, "Done", "10.0.0.50 is not running: no node can run it");
    assert_eq!((cluster.owner(), cluster.status(A).health.as_str()), (None, "failed"));
}

#[test]
fn setting_a_node_online_clears_no_failure() {
    let mut cluster = start_pair();
    cluster.act(&Act::ResourceDies { node: A, resource: "web".into() });
    cluster.wait_for(ms(8000), "the failure", |cluster| !cluster.status(B).failures.is_empty());
    assert_reply(&mut cluster, standby_request("b", true), "Done", "drained");
    assert_reply(&mut cluster, standby_request("b", false), "Done", "online");
    assert_eq!(cluster.status(B).failures.len(), 1);
}

/// Harm: a service that was stopped for a repair comes back with the next failover or reboot.
#[test]
fn a_disabled_member_and_its_successors_stay_stopped_and_degrade_the_health() {
    let mut cluster = start_pair();
    assert_reply(&mut cluster, resource_request(ResourceAction::Stop, "db"), "Done", "Stopped and disabled: db");
    assert_eq!(running_ids(&cluster, A), [IP]);
    cluster.run(ms(100));
    assert!(cluster.status(B).health == "degraded" && cluster.status(B).summary.contains("only partly running on a"));
    assert!(
        cluster.status(B).summary.ends_with("run `hearth resource start db` to end that."),
        "{}",
        cluster.status(B).summary
    );
    assert_reply(&mut cluster, resource_request(ResourceAction::Start, "web"), "Refused", "resource start db");

    power_cycle_both(&mut cluster);
    cluster.power_off(A);
    cluster.wait_for(ms(3000), "the failover", |cluster| cluster.owner() == Some(B));
    cluster.run(ms(1000));
    assert_eq!(running_ids(&cluster, B), [IP]);

    assert_reply(&mut cluster, resource_request(ResourceAction::Start, "db"), "Done", "Started on b");
    assert_eq!(running_ids(&cluster, B), [IP, "db", "web"]);
}

#[test]
fn a_stopped_group_is_neither_running_nor_a_fault() {
    let mut cluster = start_pair();
    assert_reply(&mut cluster, resource_request(ResourceAction::Stop, IP), "Done", "Stopped");
    cluster.run(ms(100));
    cluster.assert_healthy();
    let status = cluster.status(A);
    assert_eq!((status.groups[0].state.as_str(), status.groups[0].health), ("stopped", Some(GroupHealth::Disabled)));
    assert!(status.summary.starts_with("No group is enabled"), "{}", status.summary);

    assert_reply(&mut cluster, resource_request(ResourceAction::Restart, "db"), "Refused", "db is not running");
    assert_reply(&mut cluster, resource_request(ResourceAction::Start, IP), "Done", "Started on a");
    assert_eq!(running_ids(&cluster, A), [IP, "db", "web"]);
}

/// Harm: a broken release crashes, its group fails over, and the deployment reads only that the restart has succeeded.
#[test]
fn a_restart_reports_only_the_crashes_that_follow_it() {
    let mut db = script("db");
    db.monitor = Some(ms(100));
    let mut cluster = TestCluster::new(2, vec![group(&["a"], vec![address(IP), db, script("web")])]).start_serving();
    let crash = Act::ResourceDies { node: A, resource: "db".into() };
    cluster.act(&crash);
    cluster.wait_for(ms(20_000), "db is restarted", |cluster| start_counts(cluster, A) == [1, 2, 2]);
    cluster.run(ms(3000));
    assert_reply(&mut cluster, resource_request(ResourceAction::Restart, "db"), "Done", "notes: []");

    cluster.set_agent_fault(A, "web", Some(AgentFault::HangStart));
    let token = cluster.request(B, resource_request(ResourceAction::Restart, "db"));
    cluster.wait_for(ms(5000), "web is starting", |cluster| start_counts(cluster, A) == [1, 4, 4]);
    cluster.act(&crash);
    cluster.wait_for(ms(120_000), "the reply", |cluster| cluster.reply_for(token).is_some());
    let reply = format!("{:?}", cluster.reply_for(token));
    assert!(
        reply.contains("Restarted on b") && reply.contains("db failed after its start on a"),
        "{reply}\n{}",
        cluster.report()
    );
}

#[test]
fn a_restart_affects_only_later_members_and_happens_once() {
    let mut cluster = start_pair();
    assert_reply(&mut cluster, resource_request(ResourceAction::Restart, "db"), "Done", "Restarted on a: db");
    assert_eq!((start_counts(&cluster, A), running_ids(&cluster, A)), (vec![1, 2, 2], vec![IP, "db", "web"]));

    cluster.kill(A);
    cluster.start(A);
    cluster.run(ms(3000));
    assert_eq!(start_counts(&cluster, A), [1, 2, 2]);
    cluster.assert_max_gap(10);
    cluster.assert_healthy();
}

/// Harm: the command reports success, or never ends, although the service is down or still running.
#[test]
fn a_start_or_stop_that_fails_is_reported() {
    let mut cluster = start_pair();
    assert_reply(&mut cluster, resource_request(ResourceAction::Stop, "web"), "Done", "Stopped");
    [A, B].into_iter().for_each(|node| cluster.set_agent_fault(node, "web", Some(AgentFault::FailStart)));
    assert_reply(&mut cluster, resource_request(ResourceAction::Start, "web"), "Failed", "could not start web");

    let mut cluster = start_pair();
    cluster.set_agent_fault(A, "web", Some(AgentFault::FailStop));
    assert_reply(&mut cluster, resource_request(ResourceAction::Stop, "db"), "Failed", "the stop of web failed on a");
    assert!(cluster.is_running(A, "db"));
}

/// Harm: a parallel ssh command drains both nodes, each counts on the other, and everything stays down.
#[test]
fn simultaneous_drains_of_both_nodes_leave_the_group_running() {
    let mut cluster = start_pair();
    let tokens = [(A, "a"), (B, "b")].map(|(node, name)| cluster.request(node, standby_request(name, true)));
    cluster.run(ms(3000));
    assert!(cluster.owner().is_some(), "{}", cluster.report());
    assert!(tokens.iter().any(|token| matches!(cluster.reply_for(*token), Some(Reply::Failed { .. }))));
}

#[test]
fn a_move_reports_the_disabled_part_of_its_group() {
    let mut cluster = start_pair();
    assert_reply(&mut cluster, resource_request(ResourceAction::Stop, "web"), "Done", "Stopped");
    let takeover = Request::Takeover { which: GroupSelector::All, wait: true };
    assert_reply(&mut cluster, takeover, "Done", "is running, because web is disabled");
}

/// Harm: at night, the operator examines the healthy node instead of the cables, or reads about an old failure.
#[test]
fn an_unplugged_node_does_not_blame_its_peer() {
    let mut cluster = start_pair();
    let why = |cluster: &mut TestCluster| match cluster.request_and_wait(A, Request::Why { resource: "db".into() }) {
        Reply::Why { why } => why,
        other => panic!("{other:?}"),
    };
    cluster.pull_cables(A);
    cluster.run(ms(3000));
    assert!(why(&mut cluster).answer.contains("check its cables"), "{}", cluster.report());
    assert!(cluster.status(A).groups[0].reason.contains("check its cables"));

    cluster.plug_cables(A);
    cluster.run(ms(3000));
    assert_eq!(cluster.owner(), Some(B));
    assert_eq!(why(&mut cluster).latest, None, "a has not seen the failover");
}

#[test]
fn commands_leave_a_group_in_maintenance_alone() {
    let mut cluster = start_pair();
    cluster.request_and_wait(A, Request::Maintenance { on: true, name: None, since: String::new(), since_ms: 0 });
    cluster.run(ms(100));
    assert_reply(&mut cluster, resource_request(ResourceAction::Restart, "db"), "Refused", "in maintenance");
    assert_reply(&mut cluster, standby_request("a", true), "Refused", "in maintenance");
    let why = Request::Why { resource: "db".into() };
    assert_reply(&mut cluster, why, "Why", "would have to wait: the group is in maintenance");
}

/// Harm: a running service that is added to the cluster during maintenance is stopped.
#[test]
fn a_resource_added_in_maintenance_keeps_running_where_it_is() {
    let old = vec![group(&["a"], vec![address(IP)])];
    let new = [old.clone(), vec![group(&["a"], vec![script("shop"), script("mail")])]].concat();
    let mut cluster = TestCluster::with_layout(2, old, |layout| layout.variants.push(new)).start_serving();
    let maintenance = |on| Request::Maintenance { on, name: None, since: String::new(), since_ms: 0 };

    cluster.request_and_wait(A, maintenance(true));
    cluster.act(&Act::StartByHand { node: B, resource: "shop".into() });
    [A, B].into_iter().for_each(|node| cluster.act(&Act::Reload(node, 1)));
    cluster.run(ms(3000));
    assert_eq!((running_ids(&cluster, B), cluster.operation_count(B)), (vec!["shop"], 0), "{}", cluster.report());

    cluster.request_and_wait(A, maintenance(false));
    cluster.run(ms(3000));
    assert_eq!(
        (running_ids(&cluster, B), cluster.operation_count(B)),
        (vec!["mail", "shop"], 1),
        "{}",
        cluster.report()
    );
}

/// Harm: after a power cut in maintenance, the standby reports a group as started that runs nowhere.
#[test]
fn a_group_that_stays_down_in_maintenance_is_blocked_on_every_node() {
    let mut cluster = start_pair();
    cluster.request_and_wait(A, Request::Maintenance { on: true, name: None, since: String::new(), since_ms: 0 });
    cluster.run(ms(500));
    [Act::PowerOff(A), Act::PowerOff(B), Act::Start(A), Act::Start(B)].iter().for_each(|act| cluster.act(act));
    cluster.run(ms(8000));

    assert!(!cluster.is_running(A, "db") && !cluster.is_running(B, "db"));
    for node in [A, B] {
        assert_eq!(cluster.status(node).groups[0].state, "blocked", "{}", cluster.report());
    }
}

/// Harm: a service starts in the middle of an operator's work on it, when its node returns.
#[test]
fn a_service_that_was_stopped_by_hand_stays_stopped_in_maintenance() {
    let interruptions =
        [[Act::Freeze(A), Act::Thaw(A)], [Act::Kill(A), Act::Start(A)], [Act::PowerOff(A), Act::Start(A)]];
    for (interruption, name) in interruptions.iter().flat_map(|acts| [(acts, None), (acts, Some(IP))]) {
        let mut cluster = start_pair();
        let maintenance =
            |on| Request::Maintenance { on, name: name.map(Into::into), since: String::new(), since_ms: 0 };
        cluster.request_and_wait(A, maintenance(true));
        cluster.act(&Act::ResourceDies { node: A, resource: "web".into() });
        let instance_count = |cluster: &TestCluster| cluster.nodes_running("web").len();
        for (pause, [begin, end]) in [(ms(50), interruption), (ms(2000), &interruptions[0])] {
            cluster.act(begin);
            cluster.run(pause);
            cluster.act(end);
            cluster.run(ms(4000));
            assert_eq!(instance_count(&cluster), 0, "{begin:?}\n{}", cluster.report());
        }
        assert!(!matches!(interruption[0], Act::Freeze(_)) || cluster.is_running(A, "db"), "{}", cluster.report());

        cluster.request_and_wait(A, maintenance(false));
        cluster.wait_for(ms(5000), "web runs", |cluster| instance_count(cluster) == 1);
    }
}

/// Harm: a command kills a healthy database, and cannot start it elsewhere.
#[test]
fn a_group_with_a_broken_script_is_neither_stopped_nor_moved() {
    let groups = vec![group(&["a"], vec![address(IP), script("db")])];
    let mut cluster = TestCluster::with_layout(2, groups, |layout| layout.driver_monitors = false).start_serving();
    cluster.set_agent_fault(A, "db", Some(AgentFault::ShellError));
    cluster.wait_for(ms(30_000), "b reports it", |cluster| cluster.status(B).summary.contains("Repair the script"));
    assert_eq!(cluster.status(B).health, hearth_api::Health::Degraded);
    crate::stories::readiness::assert_published(&cluster, A, "broken-script::10.0.0.50");

    let move_to_b = || Request::Move { name: None, from: None, to: Some("b".into()), wait: true };
    for request in [
        move_to_b(),
        Request::Takeover { which: GroupSelector::All, wait: true },
        standby_request("a", true),
        resource_request(ResourceAction::Stop, "db"),
        resource_request(ResourceAction::Restart, IP),
    ] {
        assert_reply(&mut cluster, request, "Refused", "because on a its status fails");
    }

    cluster.set_agent_fault(A, "db", None);
    cluster.wait_for(ms(30_000), "b sees the repair", |cluster| !cluster.status(B).summary.contains("Repair"));
    assert_reply(&mut cluster, move_to_b(), "Done", "");
}

/// Returns a pair in which `web` has died on a, and stays stopped until an operator clears the failure.
fn pair_with_halted_service() -> TestCluster {
    let options = FailureOptions { on_fail: Some(OnFail::Stop), ..FailureOptions::default() };
    let groups = vec![group(&["a"], vec![address(IP), script("db"), script("web")])];
    let configure = |layout: &mut Layout| layout.failure_policy = FailurePolicy::new(options, Default::default());
    let mut cluster = TestCluster::with_layout(2, groups, configure).start_serving();
    cluster.act(&Act::ResourceDies { node: A, resource: "web".into() });
    cluster.run(ms(2000));
    cluster
}

/// Harm: the command stops the address, and cannot start the failed service.
#[test]
fn a_restart_is_refused_while_a_failure_must_be_cleared() {
    let mut cluster = pair_with_halted_service();
    assert_reply(&mut cluster, resource_request(ResourceAction::Restart, "web"), "Refused", "hearth clear web");
}

/// Harm: the restarted member stays down, and the status reports for ever that its group is starting.
#[test]
fn a_member_before_a_failed_one_can_be_restarted() {
    let mut cluster = pair_with_halted_service();
    cluster.request(A, resource_request(ResourceAction::Restart, "db"));
    cluster.run(ms(2000));
    assert_eq!(start_counts(&cluster, A), [1, 2, 1], "{}", cluster.report());
    assert_eq!(running_ids(&cluster, A), [IP, "db"]);
}

/// Harm: the operator looks for an earlier move, instead of clearing the failure.
#[test]
fn a_refused_move_names_the_failure_that_holds_the_group() {
    let mut cluster = pair_with_halted_service();
    let request = Request::Move { name: Some("web".into()), from: None, to: Some("b".into()), wait: true };
    assert_reply(&mut cluster, request, "Refused", "until `hearth clear web`");
}

/// Harm: after a failed move, a drain stops the group again while it is starting on its only usable node.
#[test]
fn a_drain_is_refused_while_a_stranded_group_is_starting() {
    let mut cluster = start_pair();
    cluster.set_agent_fault(B, "web", Some(AgentFault::FailStart));
    cluster.set_agent_fault(A, "web", Some(AgentFault::Slow));
    let request = Request::Move { name: Some("web".into()), from: None, to: Some("b".into()), wait: true };
    assert_reply(&mut cluster, request, "Failed", "was not moved");
    assert!(!cluster.is_running(A, "web"));
    assert_reply(&mut cluster, standby_request("a", true), "Refused", "would stop");
}
