//! What an owner states of its own vote: it carried itself until it accepted its own loss.

use crate::stories::cluster::*;
use crate::stories::more_nodes::faults::trio;
use hearth_types::Timestamp;
use std::time::Duration;

fn told(cluster: &Cluster, node: usize, event: &str) -> Option<Timestamp> {
    cluster.events(node).rev().find(|(_, it)| it.name == event).map(|(at, _)| at)
}

/// For how long a node has not vouched for itself, as its newest heartbeat states; none: it vouches for itself.
fn stated(cluster: &Cluster, node: usize) -> Option<Duration> {
    let statement = cluster.heartbeat(node)?.statement.as_ref()?;
    let revoked = statement.revoked.iter().find(|it| it.node.as_str() == NAMES[node])?;
    Some(Duration::from_micros(revoked.age_us.into()))
}

/// R-LEASE-3, R-LEASE-4 (found by the model in tests/search/model): the owner is carried by itself and the third, which has not heard
/// that it is lost. It accepts its own loss from a DC that has not heard it for long, and with its word the DC has a
/// majority. Were its own last vouch as old as its daemon, the proof would be there at once, and its gate open, where it
/// was frozen in that moment.
#[test]
fn a_lost_owner_is_proven_over_by_its_own_word_while_it_could_still_answer() {
    let mut cluster = trio();
    let dc = cluster.dc();
    let (owner, third) = ((dc + 1) % 3, (dc + 2) % 3);
    cluster.move_to(owner);
    assert_eq!(cluster.dc(), dc, "{}", cluster.story());
    // The third accuses the owner first and says so; then the DC is left with that word, and with nobody.
    cluster.cut(owner, third);
    cluster.run(ms(100));
    cluster.cut(owner, dc);
    let begin = cluster.site.now;
    let died = |cluster: &Cluster, node: usize| told(cluster, node, "node-died").is_some_and(|at| at >= begin);
    cluster.run_to(ms(700), "the third accuses the owner", |cluster| died(cluster, third));
    cluster.run(ms(60));
    cluster.cut(dc, third);
    cluster.run_to(ms(100), "the DC accuses the owner", |cluster| died(cluster, dc));
    cluster.run(ms(5));
    // The owner and the third find each other: it serves.
    cluster.heal();
    cluster.cut(owner, dc);
    cluster.cut(dc, third);
    cluster.run_to(ms(200), "the owner serves", |cluster| cluster.owner() == Some(owner));
    cluster.run(ms(50));
    // Now it hears the DC, and that it is lost.
    cluster.heal();
    cluster.cut(dc, third);
    let served_until = cluster.site.now;
    cluster.run_to(ms(300), "the owner accepts its loss", |cluster| stated(cluster, owner).is_some());
    let age = stated(&cluster, owner).expect("a word on itself");
    let truly = cluster.site.now.since(served_until);
    assert!(age <= truly, "it says that it has carried itself no more for {age:?}: {truly:?}\n{}", cluster.story());
    cluster.heal();
    cluster.run(ms(4000));
    cluster.sound();
    assert!(cluster.owner().is_some(), "{}", cluster.story());
}
