//! Every single and double fault of three machines at several moments, and every split of three and of five: never two
//! owners, and after the heal everything runs exactly once.

use crate::stories::cluster::*;
use std::time::Duration;

/// What befalls a machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    Kill,
    Freeze,
    Power,
    Cut,
}

const FAULTS: [Fault; 4] = [Fault::Kill, Fault::Freeze, Fault::Power, Fault::Cut];
/// Something owns nothing, so that it may be taken without proof; something is exclusive and is never cleared by time.
const WEB: &str = "web";
/// After the heal: a carrier that flapped counts as back, initdead (2 s) is over for who came up alone, a failed
/// comparison of rounds takes another deadtime.
const HEALED_WITHIN: Duration = ms(6000);

fn strike(cluster: &mut Cluster, fault: Fault, node: usize) {
    match fault {
        Fault::Kill => cluster.kill(node),
        Fault::Freeze => cluster.freeze(node),
        Fault::Power => cluster.power_off(node),
        Fault::Cut => cluster.split(&[node]),
    }
}

pub fn mend(cluster: &mut Cluster) {
    cluster.heal();
    for node in cluster.site.nodes() {
        if cluster.site.machines[node].frozen {
            cluster.thaw(node);
        }
        if cluster.site.machines[node].controller.is_none() {
            cluster.start(node);
        }
    }
}

/// Never twice, and after the heal exactly once, with every machine well.
pub fn well(cluster: &mut Cluster, case: &str) {
    let ids = [IP, WEB, "10.0.0.51"];
    let end = cluster.site.now + HEALED_WITHIN;
    loop {
        cluster.run(ms(100));
        let once = ids.iter().all(|id| cluster.servers(id).len() == 1);
        let ok = cluster.site.nodes().all(|node| cluster.status(node).health == "ok");
        if once && ok {
            break;
        }
        if cluster.site.now >= end {
            let status: Vec<String> = cluster.site.nodes().map(|node| cluster.status(node).summary).collect();
            panic!("{case}: not well again: {status:?}\n{}", cluster.story());
        }
    }
    cluster.sound();
}

/// So many machines run two addresses and a script.
pub fn three_groups(count: usize) -> Cluster {
    let groups = vec![
        group(&["a", "b"], vec![address(IP)]),
        group(&["a"], vec![script(WEB)]),
        group(&["b"], vec![address("10.0.0.51")]),
    ];
    Cluster::new(count, groups).serving()
}

#[test]
fn r_lease_5_no_single_fault_of_three_makes_two_owners() {
    for fault in FAULTS {
        for node in [A, B, C] {
            for span in [100, 300, 450, 520, 700, 3000] {
                let mut cluster = three_groups(3);
                strike(&mut cluster, fault, node);
                cluster.run(ms(span));
                mend(&mut cluster);
                well(&mut cluster, &format!("{fault:?} of {} for {span} ms", NAMES[node]));
            }
        }
    }
}

#[test]
fn r_lease_5_no_double_fault_of_three_makes_two_owners() {
    for first in FAULTS {
        for second in FAULTS {
            for (one, other) in [(A, B), (A, C), (B, A), (B, C), (C, A), (C, B)] {
                for between in [0, 200, 430, 505, 900] {
                    let mut cluster = three_groups(3);
                    strike(&mut cluster, first, one);
                    cluster.run(ms(between));
                    strike(&mut cluster, second, other);
                    cluster.run(ms(1500));
                    mend(&mut cluster);
                    let (one, other) = (NAMES[one], NAMES[other]);
                    well(&mut cluster, &format!("{first:?} of {one}, after {between} ms {second:?} of {other}"));
                }
            }
        }
    }
}

/// Judged from outside, by gates and agents: what the minority held is silent before the majority has it.
#[test]
fn a_minority_has_stopped_before_the_majority_starts_in_every_split() {
    for count in [3, 5] {
        for sides in 1..(1u32 << count) - 1 {
            let side: Vec<usize> = (0..count).filter(|node| sides & (1 << node) != 0).collect();
            // Each split once.
            if !side.contains(&A) {
                continue;
            }
            let mut cluster = three_groups(count);
            cluster.split(&side);
            cluster.run(ms(2500));
            let majority = |node: &usize| (side.contains(node)) == (side.len() * 2 > count);
            for node in (0..count).filter(|node| !majority(node)) {
                let left = cluster.running(node);
                assert!(left.is_empty(), "{side:?}: {left:?} still runs on {}\n{}", NAMES[node], cluster.story());
            }
            let served = (0..count).filter(majority).any(|node| cluster.servers(IP).contains(&node));
            assert!(served, "{side:?}: nobody serves\n{}", cluster.story());
            mend(&mut cluster);
            well(&mut cluster, &format!("{side:?} against the rest of {count}"));
        }
    }
}

#[test]
fn a_cluster_of_five_loses_two_at_once_and_goes_on_with_three() {
    for (one, other) in [(0, 1), (0, 4), (1, 2), (3, 4)] {
        let mut cluster = three_groups(5);
        cluster.power_off(one);
        cluster.power_off(other);
        cluster.run_to(ms(800), "the address is served", |cluster| cluster.owner().is_some());
        cluster.run(ms(3000));
        // R-LEDGER-4: five shrink to three, so that a third may follow.
        let left: Vec<usize> = (0..5).filter(|node| ![one, other].contains(node)).collect();
        let status = cluster.status(left[0]);
        assert_eq!(status.epoch.expect("an epoch").voters.len(), 3, "{}", cluster.story());
        cluster.power_off(left[0]);
        cluster.run_to(ms(800), "the address is served again", |cluster| cluster.owner().is_some());
        // Three stay three.
        cluster.run(ms(2000));
        assert_eq!(cluster.status(left[1]).epoch.expect("an epoch").voters.len(), 3, "{}", cluster.story());
        mend(&mut cluster);
        cluster.run(ms(3000));
        well(&mut cluster, &format!("{} and {} were off", NAMES[one], NAMES[other]));
        assert_eq!(cluster.status(A).epoch.expect("an epoch").voters.len(), 5, "{}", cluster.story());
    }
}
