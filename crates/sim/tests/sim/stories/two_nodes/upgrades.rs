//! R-WIRE-6: daemons of two wire versions in one pair, each test named for the harm.

use crate::stories::cluster::*;
use hearth_control::Request;
use hearth_controller::Output;
use hearth_sim::agent::Flaw;
use hearth_types::PermitKind;

/// What every daemon speaks that is held at nothing.
const NEWEST: u8 = hearth_types::NEWEST_WIRE_VERSION;

/// Both serve and vote; a owns the address. Each daemon speaks up to that version.
fn pair_at(versions: [u8; 2]) -> Cluster {
    let mut cluster = Cluster::new(2, vec![group(&["a"], vec![address(IP)])]);
    for (node, version) in [A, B].into_iter().zip(versions) {
        cluster.install(node, version);
        cluster.start(node);
    }
    cluster.run_to(ms(1500), "a serves the address", |cluster| cluster.owner() == Some(A));
    cluster.run(ms(1000));
    cluster.watch();
    cluster
}

/// The daemon is replaced while what it started runs on (R-LEAVE-2).
fn replace(cluster: &mut Cluster, node: usize, version: u8) {
    cluster.kill(node);
    cluster.run(ms(60));
    cluster.install(node, version);
    cluster.start(node);
}

fn in_use(cluster: &Cluster) -> [Option<u8>; 2] {
    [A, B].map(|node| cluster.site.status(node)?.wire)
}

/// Whether anybody has sent a packet of that version.
fn spoken(cluster: &Cluster, version: u8) -> bool {
    let of_it = |output: &Output| matches!(output, Output::Send { version: it, .. } if *it == version);
    [A, B].into_iter().any(|node| cluster.orders(node).any(|(_, output)| of_it(output)))
}

fn done(cluster: &Cluster) -> u32 {
    cluster.touched(A) + cluster.touched(B)
}

/// R-WIRE-6, R-PAIR-1: of a pair without a tiebreaker; what a person's word clears is the same by either name.
#[test]
fn older_peer_comes_back_to_a_record_that_says_by_a_name_it_cannot_read_that_it_was_off() {
    let permit = |cluster: &Cluster| {
        let record = cluster.site.machines[A].controller.as_ref().and_then(|it| it.record());
        (record.and_then(|record| record.permit), cluster.status(A).epoch.and_then(|epoch| epoch.permit))
    };
    for before in [None, Some(2), Some(3)] {
        let groups = vec![group(&["a"], vec![address(IP)])];
        let mut cluster = Cluster::laid_out(2, groups, |layout| layout.unfenced = false);
        [A, B].into_iter().for_each(|node| cluster.install(node, before.unwrap_or(3)));
        cluster.start(A);
        if before.is_some() {
            cluster.start(B);
            cluster
                .run_to(ms(5000), "both serve", |cluster| in_use(cluster) == [before; 2] && cluster.owner() == Some(A));
            cluster.run(ms(1000));
            cluster.power_off(B);
        }
        cluster.run(ms(5000));
        assert_eq!(permit(&cluster).0, None, "{}", cluster.story());
        cluster.request(A, Request::ConfirmOff { node: "b".to_owned() });
        cluster.run_to(ms(2000), "a serves the address", |cluster| {
            permit(cluster).0.is_some() && cluster.owner() == Some(A)
        });
        let read_by_all = if before == Some(3) { PermitKind::Fenced } else { PermitKind::Tiebreaker };
        assert_eq!(permit(&cluster), (Some(read_by_all), Some("fenced".to_owned())), "{before:?}");
    }
}

fn says(cluster: &Cluster, node: usize, text: &str) -> bool {
    let status = cluster.status(node);
    let reasons = status.nodes.iter().filter_map(|node| node.reason.clone());
    let said: Vec<String> = reasons.chain(status.notes).chain([status.summary]).collect();
    let found = said.iter().any(|line| line.contains(text));
    if !found {
        println!("{text:?} is not in {said:#?}");
    }
    found
}

#[test]
fn an_upgrade_of_one_node_after_the_other_interrupts_the_service() {
    for order in [[A, B], [B, A]] {
        let mut cluster = pair_at([2, 2]);
        assert_eq!((in_use(&cluster), spoken(&cluster, NEWEST)), ([Some(2); 2], false));
        let before = done(&cluster);
        replace(&mut cluster, order[0], NEWEST);
        cluster.run(ms(3000));
        assert_eq!((in_use(&cluster), spoken(&cluster, NEWEST)), ([Some(2); 2], false), "{}", cluster.story());
        let other = NAMES[order[1]];
        let text =
            format!("this node supports {NEWEST}, which will be used as soon as {other} supports it (it supports 2)");
        assert!(says(&cluster, order[0], &text), "{}", cluster.story());
        replace(&mut cluster, order[1], NEWEST);
        cluster.run_to(ms(20_000), "the newest version is in use", |cluster| in_use(cluster) == [Some(NEWEST); 2]);
        cluster.run(ms(3000));
        assert!(spoken(&cluster, NEWEST) && cluster.has_event(order[0], "wire-raised"));
        assert_eq!(done(&cluster), before, "something was stopped or started\n{}", cluster.story());
        assert_eq!((cluster.overlap(), cluster.longest_gap()), (ms(0), ms(0)), "{}", cluster.story());
        // Both vote: either may fail now.
        cluster.watch();
        cluster.power_off(A);
        cluster.run_to(ms(700), "b serves", |cluster| cluster.owner() == Some(B));
    }
}

/// What needs the newer version is refused until then, and nobody is missing who could be named.
#[test]
fn an_order_that_comes_too_early_after_an_upgrade_is_refused_without_saying_how_long_to_wait() {
    // `hearth node standby` needs version 6.
    let mut cluster = pair_at([5; 2]);
    for node in [A, B] {
        replace(&mut cluster, node, NEWEST);
        cluster.run(ms(3000));
    }
    let order = || Request::NodeStandby { node: Some("b".into()), on: true, force: false, wait: true };
    let early = cluster.request(A, order());
    cluster.run(ms(100));
    let said = format!("{:?}", cluster.answered(early));
    assert!(said.starts_with("Some(Refused") && said.contains("switch to it in 15 s"), "{said}");
    assert!(says(&cluster, B, "switch to it in 15 s"), "{}", cluster.story());
    cluster.run_to(ms(16_000), "the newest version is in use", |cluster| in_use(cluster) == [Some(NEWEST); 2]);
    assert!(!says(&cluster, A, "switch to it in 15 s"), "{}", cluster.story());
    let later = cluster.request(A, order());
    cluster.run(ms(100));
    let said = format!("{:?}", cluster.answered(later));
    assert!(said.contains("b is in standby"), "{said}");
}

#[test]
fn a_package_cannot_be_put_back_while_one_node_is_held_at_the_older_version() {
    let mut cluster = pair_at([2, 1]);
    cluster.run(ms(5000));
    assert_eq!(in_use(&cluster), [Some(1); 2]);
    assert!(says(&cluster, B, "ha.cf limits this node to protocol version 1"));
    let before = done(&cluster);
    replace(&mut cluster, A, 1);
    cluster.run(ms(3000));
    assert_eq!((done(&cluster), cluster.owner()), (before, Some(A)), "{}", cluster.story());
    assert_eq!((cluster.overlap(), cluster.longest_gap()), (ms(0), ms(0)), "{}", cluster.story());
}

#[test]
fn a_standby_that_was_taken_back_is_half_understood() {
    let mut cluster = pair_at([2, 2]);
    assert_eq!(in_use(&cluster), [Some(2); 2], "{}", cluster.story());
    replace(&mut cluster, B, 1);
    cluster.run_to(ms(2000), "both say it", |cluster| {
        cluster.has_event(A, "node-refused") && cluster.has_event(B, "wire-refused")
    });
    cluster.run(ms(5000));
    assert!(
        says(&cluster, A, "the cluster uses protocol version 2, but that node supports up to 1; upgrade hearthd on b"),
        "{}",
        cluster.story()
    );
    assert!(says(&cluster, A, "b is not a member yet, so there is no standby"), "{}", cluster.story());
    assert!(says(
        &cluster,
        B,
        "the cluster uses protocol version 2, but hearthd here supports up to 1; ha.cf limits this node to 1"
    ));
    assert_eq!((in_use(&cluster), cluster.owner()), ([Some(2), None], Some(A)), "{}", cluster.story());
    assert_eq!((cluster.overlap(), cluster.longest_gap()), (ms(0), ms(0)), "{}", cluster.story());
    // The way out leads back in: either may fail then.
    replace(&mut cluster, B, 2);
    cluster.run_to(ms(3000), "b votes again", |cluster| in_use(cluster) == [Some(2); 2]);
    cluster.run(ms(2000));
    cluster.watch();
    cluster.power_off(A);
    cluster.run_to(ms(700), "b serves", |cluster| cluster.owner() == Some(B));
}

#[test]
fn an_owner_that_was_taken_back_runs_beside_its_peer_or_takes_the_service_with_it() {
    let mut cluster = pair_at([2, 2]);
    replace(&mut cluster, A, 1);
    cluster.run_to(ms(1500), "b serves", |cluster| cluster.owner() == Some(B));
    cluster.run(ms(5000));
    assert_eq!((cluster.owner(), cluster.overlap()), (Some(B), ms(0)), "{}", cluster.story());
    assert!(cluster.longest_gap() < ms(900), "{:?}\n{}", cluster.longest_gap(), cluster.story());
    // What it cannot speak it does not found anew either, nor when it is started again.
    cluster.power_off(B);
    cluster.run(ms(5000));
    assert_eq!(cluster.owner(), None, "{}", cluster.story());
    replace(&mut cluster, A, 1);
    cluster.run(ms(5000));
    assert_eq!(cluster.owner(), None, "{}", cluster.story());
    assert!(says(&cluster, A, "remove `wire_version 1` from it"));
    replace(&mut cluster, A, 2);
    cluster.run_to(ms(4000), "a serves", |cluster| cluster.owner() == Some(A));
}

#[test]
fn an_older_daemon_hears_nobody_and_takes_over() {
    let mut cluster = pair_at([2, 2]);
    cluster.power_off(B);
    cluster.run(ms(2000));
    cluster.watch();
    cluster.lose_state(B);
    cluster.install(B, 1);
    cluster.start(B);
    cluster.run(ms(6000));
    assert_eq!((cluster.owner(), cluster.overlap()), (Some(A), ms(0)), "{}", cluster.story());
    assert!(cluster.has_event(A, "node-refused") && cluster.has_event(B, "wire-refused"), "{}", cluster.story());
    assert_eq!(cluster.longest_gap(), ms(0), "{}", cluster.story());
    assert_eq!(in_use(&cluster), [Some(2), None], "{}", cluster.story());
}

/// What is refused is not let in, and is heard all the same on what still runs there.
#[test]
fn a_script_that_a_refused_daemon_could_not_stop_is_started_beside_it() {
    for goes_on_alone in [false, true] {
        let mut cluster = Cluster::new(2, vec![group(&["a"], vec![address(IP), script("web")])]);
        cluster.start_all();
        cluster.run_to(ms(3000), "a serves", |cluster| cluster.runs(A, "web"));
        cluster.run(ms(1000));
        cluster.agent(A, "web", Some(Flaw::FailStop));
        cluster.kill(A);
        // A daemon that is away for so long has lost its vote when it comes back.
        cluster.run(if goes_on_alone { ms(25_000) } else { ms(60) });
        let ran_beside = cluster.runs(B, "web");
        cluster.install(A, 1);
        cluster.start(A);
        cluster.run(ms(40_000));
        assert!(cluster.runs(A, "web"), "{}", cluster.story());
        assert_eq!(cluster.runs(B, "web"), ran_beside, "{}", cluster.story());
        // What has stopped is said, and does not block the other any longer.
        cluster.agent(A, "web", None);
        cluster.request(A, Request::Clear { resource: None });
        cluster.run_to(ms(5000), "b runs it alone", |cluster| cluster.runs(B, "web") && !cluster.runs(A, "web"));
    }
}
