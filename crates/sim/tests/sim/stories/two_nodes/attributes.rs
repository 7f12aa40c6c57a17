//! Attributes that agents set are accepted at once, and committed only once.

use crate::stories::cluster::*;
use hearth_api::{AttributeScope, Reply, Request};

fn set_score(cluster: &mut TestCluster, node: usize, value: Option<&str>) {
    let scope = AttributeScope::Run { node: NODE_NAMES[node].to_owned() };
    let (name, value) = ("master-db".to_owned(), value.map(str::to_owned));
    let token = cluster.request(node, Request::Attribute { of: scope, name, value, delay_ms: 0 });
    let is_done = |cluster: &TestCluster| matches!(cluster.reply_for(token), Some(Reply::Done { .. }));
    // The reply waits only for a write to the local disk.
    cluster.wait_for(ms(50), "the reply to the agent", is_done);
}

/// Returns the score of `node` as `observer` sees it.
fn observed_score(cluster: &TestCluster, observer: usize, node: usize) -> Option<String> {
    let status = cluster.status(observer);
    let scope = AttributeScope::Run { node: NODE_NAMES[node].to_owned() };
    status.attributes.into_iter().find(|view| view.of == scope && view.name == "master-db").map(|view| view.value)
}

/// Returns true if `observer` reports the score of `node` as not yet committed.
fn is_score_pending(cluster: &TestCluster, observer: usize, node: usize) -> bool {
    let scope = AttributeScope::Run { node: NODE_NAMES[node].to_owned() };
    let attributes = cluster.status(observer).attributes;
    attributes.iter().any(|view| view.of == scope && view.name == "master-db" && view.is_pending)
}

fn applied_entry_count(cluster: &TestCluster) -> u64 {
    cluster.status(A).applied
}

fn start_pair() -> TestCluster {
    let groups = vec![group(&["a"], vec![address(IP)])];
    // Neither node continues alone without an operator's confirmation.
    let mut cluster = TestCluster::with_layout(2, groups, |layout| layout.unfenced_takeover = Some(false));
    cluster.start_all();
    cluster.wait_for(ms(5000), "a serves the address", |cluster| cluster.owner() == Some(A));
    cluster.run(ms(3000));
    cluster
}

/// Harm: an agent that sets its promotion score at every monitor fills the log.
#[test]
fn setting_the_same_value_again_adds_no_log_entry() {
    let mut cluster = start_pair();
    for node in [A, B] {
        set_score(&mut cluster, node, Some("10"));
        assert_eq!(observed_score(&cluster, node, node).as_deref(), Some("10"), "the value should be readable at once");
        cluster
            .wait_for(ms(1000), "the peer sees the value", |cluster| observed_score(cluster, 1 - node, node).is_some());
    }
    cluster.run(ms(5000));

    let before = applied_entry_count(&cluster);
    for _ in 0..20 {
        [A, B].into_iter().for_each(|node| set_score(&mut cluster, node, Some("10")));
        cluster.run(ms(500));
    }
    assert_eq!(applied_entry_count(&cluster), before, "{}", cluster.report());
}

/// Harm: a stop action that deletes its score hangs on a node without quorum, so the node cannot be evacuated.
#[test]
fn an_isolated_node_accepts_attributes_from_its_agents() {
    let mut cluster = start_pair();
    set_score(&mut cluster, B, Some("10"));
    cluster.wait_for(ms(1000), "a sees the value", |cluster| observed_score(cluster, A, B).is_some());

    cluster.cut_links_between(A, B);
    cluster.run(ms(5000));
    set_score(&mut cluster, B, Some("20"));
    set_score(&mut cluster, B, Some("5"));
    assert_eq!(observed_score(&cluster, B, B).as_deref(), Some("5"));
    assert_eq!(observed_score(&cluster, A, B).as_deref(), Some("10"), "a is cut off and should have the old value");

    cluster.heal();
    cluster
        .wait_for(ms(10_000), "a sees the new value", |cluster| observed_score(cluster, A, B).as_deref() == Some("5"));
    set_score(&mut cluster, B, None);
    cluster.wait_for(ms(1000), "a sees the deletion", |cluster| observed_score(cluster, A, B).is_none());
}

/// Harm: DRBD resumes writes because it has marked its peer as outdated. But no other node knows that, and the peer is
/// promoted without those writes.
#[test]
fn an_uncommitted_attribute_is_shown_as_pending() {
    let mut cluster = start_pair();
    set_score(&mut cluster, A, Some("10"));
    cluster.wait_for(ms(1000), "the value is committed", |cluster| !is_score_pending(cluster, A, A));

    cluster.cut_links_between(A, B);
    cluster.run(ms(5000));
    set_score(&mut cluster, A, Some("20"));
    cluster.run(ms(5000));
    assert!(is_score_pending(&cluster, A, A), "{}", cluster.report());

    cluster.heal();
    cluster.wait_for(ms(10_000), "the new value is committed", |cluster| !is_score_pending(cluster, A, A));
    assert_eq!(observed_score(&cluster, B, A).as_deref(), Some("20"));
}

/// Harm: database instances cannot compare their log positions, and the one that lags is promoted.
#[test]
fn a_private_attribute_reaches_the_peer_without_a_log_entry() {
    let mut cluster = start_pair();
    let before = applied_entry_count(&cluster);
    let scope = AttributeScope::Private { node: "b".to_owned() };
    let (name, value) = ("lsn".to_owned(), Some("0/3000060".to_owned()));
    cluster.request(B, Request::Attribute { of: scope.clone(), name, value, delay_ms: 0 });

    let is_visible = |cluster: &TestCluster| {
        let status = cluster.status(A);
        status.attributes.iter().any(|view| view.of == scope && view.value == "0/3000060")
    };
    cluster.wait_for(ms(1000), "a sees the value", is_visible);
    assert_eq!(applied_entry_count(&cluster), before, "no entry should be added to the log");

    cluster.kill(B);
    cluster.run(ms(3000));
    assert!(!is_visible(&cluster), "a private attribute should vanish with its daemon");
}

/// R-LEDGER-9. Harm: MariaDB is promoted on b right after a. Node a then proposes itself as the primary again, and
/// replicates from itself.
#[test]
fn an_attribute_is_not_proposed_again_over_a_newer_value_from_the_peer() {
    let scope = AttributeScope::Set { set: "replication".to_owned() };
    let primary = |cluster: &TestCluster, observer: usize| {
        let attributes = cluster.status(observer).attributes;
        attributes.into_iter().find(|view| view.of == scope && !view.is_pending).map(|view| view.value)
    };

    for (first, second) in [(A, B), (B, A)] {
        let mut cluster = start_pair();
        for node in [first, second] {
            let (name, value) = ("primary".to_owned(), Some(NODE_NAMES[node].to_owned()));
            cluster.request(node, Request::Attribute { of: scope.clone(), name, value, delay_ms: 0 });
            cluster.run(ms(200));
        }

        for _ in 0..50 {
            let expected = Some(NODE_NAMES[second].to_owned());
            assert_eq!([A, B].map(|observer| primary(&cluster, observer)), [expected.clone(), expected]);
            cluster.run(ms(100));
        }
    }
}
