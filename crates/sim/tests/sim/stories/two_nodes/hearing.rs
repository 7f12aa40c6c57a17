//! What a machine concludes from not hearing, and from hearing what it cannot read (R-MEM-6).

use crate::stories::cluster::*;
use crate::stories::two_nodes::faults::pair;
use hearth_control::{Reply, Request};
use hearth_controller::Input;
use hearth_wire::RefusalKind;
use std::net::IpAddr;

const THERE: [u8; 4] = [10, 0, 1, 2];
const ELSEWHERE: [u8; 4] = [10, 0, 0, 99];

/// A packet that says it is of a machine was refused.
fn refuse(cluster: &mut Cluster, on: usize, of: &str, from: [u8; 4], reason: RefusalKind) {
    let address = Some(IpAddr::from(from));
    cluster.feed(on, Input::PeerRefused { node: of.into(), address, reason });
}

/// A database on a; nothing but a machine's own judgement keeps the other one from starting it, too.
fn with_database() -> Cluster {
    let mut cluster = Cluster::new(2, vec![group(&["a"], vec![script("db")])]);
    cluster.start_all();
    cluster.run(ms(3000));
    assert!(cluster.runs(A, "db"), "{}", cluster.story());
    cluster
}

#[test]
fn r_mem_6_a_machine_without_a_working_medium_takes_the_other_one_for_dead() {
    let mut cluster = with_database();
    cluster.cut(A, B);
    cluster.feed(B, Input::Listening(false));
    cluster.run(ms(5000));
    assert!(cluster.running(B).is_empty(), "two databases\n{}", cluster.story());
    assert!(cluster.has_event(B, "deaf"));
    // What was not heard meanwhile accuses nobody afterwards.
    cluster.heal();
    cluster.feed(B, Input::Listening(true));
    cluster.run(ms(3000));
    assert!(cluster.running(B).is_empty() && !cluster.has_event(B, "permit"), "{}", cluster.story());
}

#[test]
fn r_mem_6_two_machines_with_two_keys_take_each_other_for_dead() {
    for reason in [
        RefusalKind::BadTag,
        RefusalKind::UnknownKey,
        RefusalKind::OtherCluster,
        RefusalKind::Version,
        RefusalKind::NotOurs,
    ] {
        let mut cluster = Cluster::new(2, vec![group(&["a"], vec![script("db")])]);
        cluster.cut(A, B);
        cluster.start_all();
        for _ in 0..100 {
            refuse(&mut cluster, A, "b", THERE, reason);
            refuse(&mut cluster, B, "a", THERE, reason);
            cluster.run(ms(100));
        }
        let runs = |cluster: &Cluster, node: usize| !cluster.running(node).is_empty();
        assert!(!runs(&cluster, A) && !runs(&cluster, B), "{reason:?}: {}", cluster.story());
        assert!(cluster.has_event(A, "peer-refused") && cluster.has_event(B, "peer-refused"));
        // One of them is switched off: from then on nothing comes, and the other one goes on.
        cluster.power_off(B);
        cluster.run(ms(2000));
        assert!(runs(&cluster, A), "{reason:?}: nobody serves\n{}", cluster.story());
    }
}

#[test]
fn r_mem_6_an_outsider_who_sends_rubbish_keeps_the_service_down() {
    let mut cluster = pair();
    cluster.feed(B, Input::PeerAddress { node: "a".into(), address: THERE.into() });
    cluster.power_off(A);
    for _ in 0..6 {
        refuse(&mut cluster, B, "a", ELSEWHERE, RefusalKind::BadTag);
        cluster.run(ms(100));
    }
    assert_eq!(cluster.owner(), Some(B), "{}", cluster.story());
    cluster.fine(600);
}

/// Harm: the owner says that its peer is offline, and somebody looks for the fault there.
#[test]
fn r_mem_6_an_owner_whose_peer_has_another_key_says_so_first() {
    let mut cluster = pair();
    cluster.kill(B);
    for _ in 0..20 {
        refuse(&mut cluster, A, "b", THERE, RefusalKind::BadTag);
        cluster.run(ms(50));
    }
    let token = cluster.request(A, Request::Status);
    let Some(Reply::Status { status }) = cluster.answered(token) else { panic!("no status\n{}", cluster.story()) };
    let first = "10.0.0.50 is running on a. b (10.0.1.2) is alive, but the keys differ";
    assert!(status.summary.starts_with(first) && !status.summary.contains("offline"), "{}", status.summary);
    let later = cluster.status(A).summary;
    assert!(later.starts_with(first), "whoever watches is told something else: {later}");
    assert_eq!(cluster.owner(), Some(A));
}

/// Harm: status says of what has just happened that it was before hearthd started.
#[test]
fn an_epoch_that_begins_now_is_told_as_one_of_long_ago() {
    let mut cluster = pair();
    cluster.power_off(B);
    cluster.run(ms(3000));
    cluster.start(B);
    cluster.run(ms(5000));
    for node in [A, B] {
        let status = cluster.status(node);
        let change = status.last_change.unwrap();
        assert!(change.wall_ms > 0, "{}: {}", change.text, cluster.story());
    }
}
