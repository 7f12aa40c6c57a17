//! All processes of the owner are stopped for five deadtimes, and then resumed (R-MEM-5).

use crate::testbed::{ADDRESS, DEADTIME, LEASE, MAX_GAP_WITHOUT_OUTAGE, Testbed, measure_fault, ms, record_samples};
use hearth_api::Status;
use hearth_lab::{AddressChange, AddressChangeKind, AddressWatch, PausedThread, millis, now};

/// Freezes and thaws the owner `a`, and records one row for the failover and one for the thaw.
pub fn measure_freeze_and_thaw(start: impl Fn() -> Testbed, fault: &str, limit: u64) {
    let mut thaw_sample = None;
    measure_fault(fault, limit, || {
        let testbed = start();
        let from = testbed.cluster.lab.freeze("a").unwrap();
        testbed.wait_until_served_by("b", from);
        let to = testbed.observe_for(5 * DEADTIME);
        let sample = testbed.sample(from, to);

        let watch = AddressWatch::start(testbed.cluster.lab.host("a").unwrap()).unwrap();
        let thawed_at = testbed.cluster.lab.thaw("a").unwrap();
        let end = testbed.observe_for(4 * DEADTIME);
        // The address must not come back even briefly: one packet from it would redirect clients to the wrong node.
        let is_address_added =
            |change: &AddressChange| change.address == ADDRESS && change.kind == AddressChangeKind::Present;
        if let Some(change) = watch.changes_since(thawed_at).into_iter().find(is_address_added) {
            let delay_ms = millis(change.at - thawed_at);
            testbed.fail(&format!("the thawed node added the address again, {delay_ms:.1} ms after the thaw"));
        }

        let after_thaw = testbed.sample(thawed_at, end);
        if after_thaw.ownership.owner_sequence() != ["b"] {
            testbed.fail(&format!("b does not keep the address after the thaw: {:?}", after_thaw.ownership));
        }
        testbed.is_inconclusive(&after_thaw, MAX_GAP_WITHOUT_OUTAGE, 0);
        testbed.wait_until_settled("b");
        thaw_sample = Some(after_thaw);
        (testbed, sample)
    });
    record_samples(&format!("{fault}; thawed"), MAX_GAP_WITHOUT_OUTAGE, &[thaw_sample.unwrap()], 0);
}

/// The kernel closes the address gate when the lease of a frozen owner ends, so there are never two owners (R-LEASE-8).
#[test]
#[ignore = "needs root: ./run test"]
fn address_gate_silences_a_frozen_owner() {
    measure_freeze_and_thaw(
        || Testbed::start_with_address(""),
        "17 all processes frozen 5 x deadtime",
        DEADTIME + ms(100),
    );
}

/// R-LEASE-11: without the address gate, the address lifetime in the kernel is the only protection.
#[test]
#[ignore = "needs root: ./run test"]
fn address_lifetime_silences_a_frozen_owner_without_the_gate() {
    measure_freeze_and_thaw(
        || Testbed::start_with_address("gate no\n"),
        "18 the same without gate",
        LEASE + ms(1000) + ms(1200),
    );
}

/// Harm: an owner that was frozen misses the outage, so its availability statistics show no outage for the next year.
#[test]
#[ignore = "needs root: ./run test"]
fn thawed_owner_learns_of_the_outage_during_its_freeze() {
    let testbed = Testbed::start_with_address("");
    let outages = |status: &Status| {
        status.availability.iter().map(|availability| availability.outages.clone()).collect::<Vec<_>>()
    };

    let from = testbed.cluster.lab.freeze("a").unwrap();
    testbed.wait_until_served_by("b", from);
    let has_published_outage = |status: &Status| {
        !status.attributes.is_empty() && status.attributes.iter().all(|attribute| !attribute.is_pending)
    };
    let status_of_b = testbed.wait_for_status("b", "b has published the outage", has_published_outage);

    testbed.cluster.lab.thaw("a").unwrap();
    testbed.wait_for_status("a", "a reports the same outages", |status| outages(status) == outages(&status_of_b));
    assert!(outages(&status_of_b)[0][0].took_ms.is_some_and(|duration| duration > 300), "{status_of_b:?}");
}

/// R-MEM-10. Harm: a node that is busy with a decision is declared dead, or a node that never finishes its decision
/// keeps the service down.
#[test]
#[ignore = "needs root: ./run test"]
fn heartbeats_continue_during_a_long_decision_but_not_forever() {
    let testbed = Testbed::start_with_address("");
    let pause_decisions = |name| {
        // A status request hands the main loop to the `decisions` thread, which keeps it for a second.
        testbed.cluster.status(name).unwrap();
        PausedThread::pause(testbed.cluster.lab.host(name).unwrap(), "decisions").unwrap()
    };

    let paused = pause_decisions("b");
    testbed.observe_for(DEADTIME + ms(100));
    drop(paused);
    testbed.wait_until_settled("a");
    if testbed.cluster.log_tail("a", usize::MAX).contains("event=node-died") {
        testbed.fail("b was declared dead");
    }

    let (paused, from) = (pause_decisions("a"), now());
    testbed.wait_until_served_by("b", from);
    drop(paused);
    let sample = testbed.sample(from, testbed.observe_for(4 * DEADTIME));
    testbed.wait_until_settled("b");
    // Both the address and the heartbeats fall silent when the lease ends.
    testbed.is_inconclusive(&sample, DEADTIME + ms(100), 0);
}
