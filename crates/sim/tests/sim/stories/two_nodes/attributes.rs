//! What agents tell: taken at once, agreed on once.

use crate::stories::cluster::*;
use hearth_control::{AttributeOf, Reply, Request};

fn says(cluster: &mut Cluster, node: usize, value: Option<&str>) {
    let of = AttributeOf::Run { node: NAMES[node].to_owned() };
    let (name, value) = ("master-db".to_owned(), value.map(str::to_owned));
    let token = cluster.request(node, Request::Attribute { of, name, value, delay_ms: 0 });
    let is_done = |cluster: &Cluster| matches!(cluster.answered(token), Some(Reply::Done { .. }));
    // What it writes down first is a write of this node alone.
    cluster.run_to(ms(50), "an agent is kept waiting", is_done);
}

/// By what node `at` knows of node `of`.
fn score(cluster: &Cluster, at: usize, of: usize) -> Option<String> {
    let status = cluster.status(at);
    let of = AttributeOf::Run { node: NAMES[of].to_owned() };
    status.attributes.into_iter().find(|view| view.of == of && view.name == "master-db").map(|view| view.value)
}

/// Whether `at` says that the cluster has not agreed on what it was told of node `of`.
fn waits(cluster: &Cluster, at: usize, of: usize) -> bool {
    let of = AttributeOf::Run { node: NAMES[of].to_owned() };
    cluster.status(at).attributes.iter().any(|view| view.of == of && view.name == "master-db" && view.waits)
}

fn applied(cluster: &Cluster) -> u64 {
    cluster.status(A).applied
}

fn pair() -> Cluster {
    let groups = vec![group(&["a"], vec![address(IP)])];
    // Neither goes on alone but by somebody's word.
    let mut cluster = Cluster::laid_out(2, groups, |layout| layout.unfenced = false);
    cluster.start_all();
    cluster.run_to(ms(5000), "a serves the address", |cluster| cluster.owner() == Some(A));
    cluster.run(ms(3000));
    cluster
}

/// Harm: an agent that says at each monitor how good its copy is fills the log.
#[test]
fn the_same_word_again_changes_nothing() {
    let mut cluster = pair();
    for node in [A, B] {
        says(&mut cluster, node, Some("10"));
        assert_eq!(score(&cluster, node, node).as_deref(), Some("10"), "it can be read at once");
        cluster.run_to(ms(1000), "the other one knows", |cluster| score(cluster, 1 - node, node).is_some());
    }
    cluster.run(ms(5000));
    let before = applied(&cluster);
    for _ in 0..20 {
        [A, B].into_iter().for_each(|node| says(&mut cluster, node, Some("10")));
        cluster.run(ms(500));
    }
    assert_eq!(applied(&cluster), before, "{}", cluster.story());
}

/// Harm: a stop that takes its own score back hangs on a node without quorum, and the node cannot be emptied.
#[test]
fn a_node_alone_listens_to_its_agents() {
    let mut cluster = pair();
    says(&mut cluster, B, Some("10"));
    cluster.run_to(ms(1000), "a knows", |cluster| score(cluster, A, B).is_some());
    cluster.cut(A, B);
    cluster.run(ms(5000));
    says(&mut cluster, B, Some("20"));
    says(&mut cluster, B, Some("5"));
    assert_eq!(score(&cluster, B, B).as_deref(), Some("5"));
    assert_eq!(score(&cluster, A, B).as_deref(), Some("10"), "nobody could tell it");
    cluster.heal();
    cluster.run_to(ms(10_000), "a hears of it", |cluster| score(cluster, A, B).as_deref() == Some("5"));
    says(&mut cluster, B, None);
    cluster.run_to(ms(1000), "a hears that it is gone", |cluster| score(cluster, A, B).is_none());
}

/// Harm: DRBD lets writes go on because its peer is marked as old; but nobody else knows, and the peer is promoted without them.
#[test]
fn a_word_that_is_not_agreed_on_says_so() {
    let mut cluster = pair();
    says(&mut cluster, A, Some("10"));
    cluster.run_to(ms(1000), "they agree", |cluster| !waits(cluster, A, A));
    cluster.cut(A, B);
    cluster.run(ms(5000));
    says(&mut cluster, A, Some("20"));
    cluster.run(ms(5000));
    assert!(waits(&cluster, A, A), "{}", cluster.story());
    cluster.heal();
    cluster.run_to(ms(10_000), "they agree again", |cluster| !waits(cluster, A, A));
    assert_eq!(score(&cluster, B, A).as_deref(), Some("20"));
}

/// Harm: copies of a database compare how far each has come, and the one that is behind is promoted.
#[test]
fn what_is_kept_in_memory_alone_is_known_to_the_other_node() {
    let mut cluster = pair();
    let before = applied(&cluster);
    let of = AttributeOf::Private { node: "b".to_owned() };
    let (name, value) = ("lsn".to_owned(), Some("0/3000060".to_owned()));
    cluster.request(B, Request::Attribute { of: of.clone(), name, value, delay_ms: 0 });
    let known = |cluster: &Cluster| {
        let status = cluster.status(A);
        status.attributes.iter().any(|view| view.of == of && view.value == "0/3000060")
    };
    cluster.run_to(ms(1000), "a knows", known);
    assert_eq!(applied(&cluster), before, "nothing is written down");
    cluster.kill(B);
    cluster.run(ms(3000));
    assert!(!known(&cluster), "what it kept in memory is gone with it");
}

/// R-LEDGER-9. Harm: MariaDB is promoted on b right after a, a says again that it is the primary, and replicates from itself.
#[test]
fn a_word_is_not_said_again_over_the_newer_one_of_another_node() {
    let of = AttributeOf::Set { set: "replication".to_owned() };
    let primary = |cluster: &Cluster, at: usize| {
        cluster.status(at).attributes.into_iter().find(|view| view.of == of && !view.waits).map(|view| view.value)
    };
    for (first, second) in [(A, B), (B, A)] {
        let mut cluster = pair();
        for node in [first, second] {
            let (name, value) = ("primary".to_owned(), Some(NAMES[node].to_owned()));
            cluster.request(node, Request::Attribute { of: of.clone(), name, value, delay_ms: 0 });
            cluster.run(ms(200));
        }
        for _ in 0..50 {
            assert_eq!([A, B].map(|at| primary(&cluster, at)), [(); 2].map(|()| Some(NAMES[second].to_owned())));
            cluster.run(ms(100));
        }
    }
}
