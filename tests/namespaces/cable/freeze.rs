//! Every process of the owner stops for five deadtimes, and goes on as if nothing had been (R-MEM-5).

use crate::bench::{ADDRESS, Bench, DEADTIME, LEASE, NONE, ms, row, save};
use hearth_control::Status;
use hearth_lab::{AddressChange, AddressWatch, ChangeKind, HeldThread, millis, now};

pub fn frozen(start: impl Fn() -> Bench, fault: &str, bound: u64) {
    let mut thaw = None;
    row(fault, bound, || {
        let bench = start();
        let from = bench.cluster.lab.freeze("a").unwrap();
        bench.served_by("b", from);
        let to = bench.watch(5 * DEADTIME);
        let sample = bench.sample(from, to);
        let watch = AddressWatch::start(bench.cluster.lab.machine("a").unwrap()).unwrap();
        let thawed = bench.cluster.lab.thaw("a").unwrap();
        let end = bench.watch(4 * DEADTIME);
        // Not even for a moment: one packet from there, and clients send to the wrong machine.
        let again = |change: &AddressChange| change.address == ADDRESS && change.kind == ChangeKind::Present;
        if let Some(change) = watch.changes(thawed).into_iter().find(again) {
            let after = millis(change.at - thawed);
            bench.fail(&format!("the thawed machine sets the address again, {after:.1} ms after the thaw"));
        }
        let after = bench.sample(thawed, end);
        if after.owners.order() != ["b"] {
            bench.fail(&format!("b does not keep the address after the thaw: {:?}", after.owners));
        }
        bench.says_nothing(&after, NONE, 0);
        bench.settled("b");
        thaw = Some(after);
        (bench, sample)
    });
    save(&format!("{fault}; thawed"), NONE, &[thaw.unwrap()], 0);
}

/// R-LEASE-8
#[test]
#[ignore = "needs root: ./run test"]
fn behind_the_gate() {
    frozen(|| Bench::address(""), "17 all processes frozen 5 x deadtime", DEADTIME + ms(100));
}

/// R-LEASE-11: the kernel's lifetime of the address is the only line.
#[test]
#[ignore = "needs root: ./run test"]
fn without_gate() {
    frozen(|| Bench::address("gate no\n"), "18 the same without gate", LEASE + ms(1000) + ms(1200));
}

/// Harm: the owner that was frozen says for a year that its group was always served.
#[test]
#[ignore = "needs root: ./run test"]
fn a_thawed_owner_knows_of_the_outage_that_it_slept_through() {
    let bench = Bench::address("");
    let outages = |status: &Status| status.served.iter().map(|it| it.outages.clone()).collect::<Vec<_>>();
    let from = bench.cluster.lab.freeze("a").unwrap();
    bench.served_by("b", from);
    let told = |status: &Status| !status.attributes.is_empty() && status.attributes.iter().all(|it| !it.waits);
    let there = bench.wait("b", "it has told of the outage", told);
    bench.cluster.lab.thaw("a").unwrap();
    bench.wait("a", "it knows of the same outages", |status| outages(status) == outages(&there));
    assert!(outages(&there)[0][0].took_ms.is_some_and(|took| took > 300), "{there:?}");
}

/// R-MEM-10. Harm: a node that is busy with a decision is taken for dead; or one that never ends it keeps the service down.
#[test]
#[ignore = "needs root: ./run test"]
fn heartbeats_go_on_during_a_long_decision_and_not_for_ever() {
    let bench = Bench::address("");
    let ponders = |name| {
        // A question is for that thread, and it stays for a second.
        bench.cluster.status(name).unwrap();
        HeldThread::hold(bench.cluster.lab.machine(name).unwrap(), "decisions").unwrap()
    };
    let held = ponders("b");
    bench.watch(DEADTIME + ms(100));
    drop(held);
    bench.settled("a");
    if bench.cluster.log("a", usize::MAX).contains("event=node-died") {
        bench.fail("b is taken for dead");
    }
    let (held, from) = (ponders("a"), now());
    bench.served_by("b", from);
    drop(held);
    let sample = bench.sample(from, bench.watch(4 * DEADTIME));
    bench.settled("b");
    // The address is silent from the end of the lease on, and so are the heartbeats.
    bench.says_nothing(&sample, DEADTIME + ms(100), 0);
}
