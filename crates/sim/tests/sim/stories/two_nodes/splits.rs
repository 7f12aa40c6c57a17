//! Two machines that do not hear each other, and both live: who goes on, who has stopped by then, and what is told.

use crate::stories::cluster::*;
use crate::stories::two_nodes::faults::pair;
use hearth_controller::Output;
use hearth_sim::Act;
use hearth_sim::agent::Flaw;

#[test]
fn a_silent_split_without_tiebreaker_is_healed_without_touching_the_winner_and_told_in_full() {
    let mut cluster = pair();
    cluster.cut(A, B);
    cluster.run(ms(3000));
    let overlap = cluster.overlap();
    assert!(overlap > ms(1000), "the split must have two owners, or this test shows nothing\n{}", cluster.story());
    cluster.heal();
    cluster.run(ms(3000));
    assert_eq!(cluster.owner(), Some(A), "{}", cluster.story());
    assert_eq!(cluster.site.machines[A].stops, 0, "the winner was touched\n{}", cluster.story());
    let told = cluster.events(B).find(|(_, event)| event.name == "two-owners-possible");
    let text = &told.unwrap_or_else(|| panic!("nothing told\n{}", cluster.story())).1.text;
    let span: u128 = text.split_whitespace().filter_map(|word| word.parse().ok()).next_back().unwrap_or(0);
    let healed = cluster.overlap();
    assert!(span >= healed.as_millis(), "told {span} ms of {healed:?}");
    assert!(span <= healed.as_millis() + 1000, "told {span} ms of {healed:?}");
    cluster.run(ms(5000));
    assert_eq!(cluster.overlap(), healed);
    cluster.sound();
}

#[test]
fn with_a_ping_tiebreaker_an_owner_that_reaches_nobody_has_stopped_before_the_other_starts() {
    let groups = vec![group(&["a"], vec![address(IP)])];
    let mut cluster = Cluster::laid_out(2, groups, |layout| layout.tiebreaker = true).serving();
    cluster.cut(A, B);
    cluster.act(&Act::Ping(A, false));
    cluster.run_to(ms(650), "b serves", |cluster| cluster.owner() == Some(B));
    cluster.run(ms(2000));
    cluster.fine(560);
    cluster.heal();
    cluster.act(&Act::Ping(A, true));
    cluster.watch();
    cluster.run(ms(3000));
    assert_eq!(cluster.owner(), Some(B));
    cluster.fine(0);
}

/// R-MEM-5, R-LEDGER-6: else both answer as soon as it has listened for deadtime.
#[test]
fn a_machine_that_wakes_up_beside_a_rival_stops_before_it_goes_on() {
    let mut cluster = pair();
    cluster.cut(A, B);
    cluster.run(ms(1000));
    cluster.freeze(B);
    cluster.run(ms(1500));
    cluster.heal();
    cluster.watch();
    cluster.thaw(B);
    cluster.run_to(ms(100), "b has stopped", |cluster| !cluster.runs(B, IP));
    cluster.run(ms(2000));
    cluster.fine(0);
}

/// R-TAKE-1, section 8, 8: it was unclean, no voter yet, and never comes back.
#[test]
fn what_the_loser_of_a_split_still_ran_when_it_died_is_not_held_back_for_ever() {
    let mut cluster = Cluster::new(2, vec![group(&["a"], vec![address(IP), script("web")])]).serving();
    cluster.cut(A, B);
    cluster.run(ms(2000));
    assert!(cluster.runs(B, "web"), "{}", cluster.story());
    cluster.agent(B, "web", Some(Flaw::FailStop));
    cluster.heal();
    cluster.run(ms(100));
    cluster.power_off(B);
    cluster.run(ms(1500));
    assert!(cluster.runs(A, "web"), "{}", cluster.story());
    // Now it has to start anew on A as well.
    cluster.kill(A);
    cluster.act(&Act::Dies { node: A, resource: "web".into() });
    cluster.start(A);
    cluster.run_to(ms(4000), "a runs it", |cluster| cluster.runs(A, "web"));
    cluster.sound();
}

fn announced(cluster: &Cluster, node: usize) -> usize {
    cluster.orders(node).filter(|(_, output)| matches!(output, Output::Announce { .. })).count()
}

/// R-MEM-5: rounds of announcement that came due during the freeze would lead clients back to it.
#[test]
fn a_thawed_node_announces_nothing_that_is_not_its_own() {
    let mut cluster = pair();
    cluster.freeze(A);
    cluster.run(ms(2500));
    let before = announced(&cluster, A);
    cluster.thaw(A);
    cluster.run(ms(3000));
    assert_eq!(cluster.owner(), Some(B), "{}", cluster.story());
    assert_eq!(announced(&cluster, A), before, "announced after the thaw\n{}", cluster.story());
}

/// R-TAKE-7: clients of the other side learn where the address is now.
#[test]
fn the_winner_of_a_split_announces_at_once() {
    let mut cluster = pair();
    cluster.cut(A, B);
    cluster.run(ms(2000));
    let before = announced(&cluster, A);
    cluster.heal();
    cluster.run_to(ms(300), "the split is decided", |cluster| cluster.has_event(A, "split-won"));
    assert!(announced(&cluster, A) > before, "{}", cluster.story());
}
