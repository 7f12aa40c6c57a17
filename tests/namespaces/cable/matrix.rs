//! Injects every single and double cut, kill and freeze into clusters of three and five nodes, and lets the cluster
//! recover between the cases. A surviving majority must serve, a minority must be silent, and there must never be two
//! owners.

use crate::testbed::{
    ADDRESS_LINE, DEADTIME, ECHO_PORT, FailoverSample, MAX_GAP_WITHOUT_OUTAGE, TIMEOUT, Testbed, ms, record_samples,
    record_samples_with_label,
};
use hearth_api::Status;
use hearth_lab::{ConfigFiles, Direction, Net, millis, now, wait_until};
use std::time::Duration;

/// A fault that is injected into one node.
#[derive(Clone, Copy, Debug, PartialEq)]
enum NodeFault {
    Cut,
    Kill,
    Freeze,
}

const NODE_FAULTS: [NodeFault; 3] = [NodeFault::Cut, NodeFault::Kill, NodeFault::Freeze];
/// The maximum number of runs of a case that stalls of the test machine make inconclusive.
const MAX_ATTEMPTS: usize = 3;

type NodeFaults = Vec<(&'static str, NodeFault)>;

fn inject_faults(testbed: &Testbed, faults: &NodeFaults) {
    for (name, fault) in faults {
        match fault {
            NodeFault::Cut => testbed.cluster.lab.drop_packets(name, &Net::ALL, &Direction::BOTH).unwrap(),
            NodeFault::Kill => testbed.cluster.lab.kill_daemon(name, true).unwrap(),
            NodeFault::Freeze => testbed.cluster.lab.freeze(name).unwrap(),
        };
    }
}

fn repair_faults(testbed: &Testbed, faults: &NodeFaults) {
    testbed.cluster.lab.heal().unwrap();
    for (name, fault) in faults {
        match fault {
            NodeFault::Cut => {}
            NodeFault::Kill => testbed.cluster.start(name).unwrap(),
            NodeFault::Freeze => {
                testbed.cluster.lab.thaw(name).unwrap();
            }
        }
    }
}

/// Waits until the cluster is healthy and stable, and returns the owner of the address.
fn wait_until_healthy(testbed: &Testbed) -> String {
    let status = testbed.wait_for_status("a", "all nodes are active and the group has started", |status| {
        status.nodes.iter().all(|node| node.online && node.state == "active")
            && status.groups.iter().all(|group| group.state == "started")
    });
    let owner = status.groups.first().and_then(|group| group.node.clone()).unwrap_or_default();
    testbed.wait_until_settled(&owner);
    owner
}

/// Waits until the survivors have declared the other nodes dead, and one of them serves the client.
fn expect_majority_to_serve(testbed: &Testbed, survivors: &[&str], from: u64) {
    let mut owner = String::new();
    for name in survivors {
        let has_settled = |status: &Status| {
            let is_survivor = |node: &str| survivors.contains(&node);
            let runs_on_survivor = |group: &hearth_api::GroupView| {
                group.state == "started" && group.node.as_deref().is_some_and(is_survivor)
            };
            let membership_matches = status.nodes.iter().all(|node| node.online == is_survivor(&node.name));
            membership_matches && status.groups.iter().all(runs_on_survivor)
        };
        let status = testbed.wait_for_status(name, &format!("{survivors:?} continue without the others"), has_settled);
        owner = status.groups.first().and_then(|group| group.node.clone()).unwrap_or_default();
    }

    testbed.wait_until_served_by(&owner, from);
}

/// Waits until no node answers for the address, and checks that none starts answering within `deadtime`.
fn expect_no_owner(testbed: &Testbed) {
    let silent =
        wait_until(TIMEOUT, Duration::from_millis(10), || testbed.observer.responding_hosts().is_empty().then_some(()));
    if silent.is_none() {
        testbed.fail(&format!("no majority, and {:?} answers", testbed.observer.responding_hosts()));
    }

    testbed.observe_for(DEADTIME + ms(200));
    if !testbed.observer.responding_hosts().is_empty() {
        testbed.fail(&format!("no majority, and {:?} answers again", testbed.observer.responding_hosts()));
    }
}

/// The measurements of all cases that have the same expected outcome.
#[derive(Default)]
struct CaseResults {
    samples: Vec<FailoverSample>,
    inconclusive_runs: usize,
}

/// Runs all cases on one cluster, and records three rows: the owner had a fault, only other nodes had faults, and no
/// majority was left.
fn run_cases(names: &[&'static str], row: &str, cases: &[NodeFaults]) {
    let files = ConfigFiles { haresources: ADDRESS_LINE.into(), ..ConfigFiles::default() };
    let testbed = Testbed::new(names, files, ECHO_PORT).start_all();
    let (mut owner_hit, mut owner_unaffected, mut no_majority) =
        (CaseResults::default(), CaseResults::default(), CaseResults::default());

    for faults in cases {
        for _ in 0..MAX_ATTEMPTS {
            let owner = wait_until_healthy(&testbed);
            let survivors: Vec<&str> =
                names.iter().filter(|name| !faults.iter().any(|(victim, _)| victim == *name)).copied().collect();

            let from = now();
            inject_faults(&testbed, faults);
            let has_majority = survivors.len() * 2 > names.len();
            let (limit, results) = match (has_majority, survivors.contains(&owner.as_str())) {
                (true, false) => (DEADTIME + ms(100), &mut owner_hit),
                (true, true) => (MAX_GAP_WITHOUT_OUTAGE, &mut owner_unaffected),
                (false, _) => (u64::MAX, &mut no_majority),
            };

            if has_majority {
                expect_majority_to_serve(&testbed, &survivors, from);
            } else {
                expect_no_owner(&testbed);
            }

            let repair_start = now();
            repair_faults(&testbed, faults);
            wait_until_healthy(&testbed);

            // The overlap of two owners is measured until the cluster has recovered, but the client's gap only until
            // the repair began.
            let ownership = testbed.sample(from, now()).ownership;
            let sample = FailoverSample { ownership, ..testbed.sample(from, repair_start) };
            println!("{faults:?}, owner {owner}: {:.1} ms", millis(sample.gap));
            if testbed.is_inconclusive(&sample, limit, 0) {
                results.inconclusive_runs += 1;
                continue;
            }
            results.samples.push(sample);
            break;
        }
    }

    for (results, label, limit) in [
        (owner_hit, "the owner hit", DEADTIME + ms(100)),
        (owner_unaffected, "the owner spared", MAX_GAP_WITHOUT_OUTAGE),
        (no_majority, "no majority", u64::MAX),
    ] {
        let row = format!("{row}, {label} ({} cases)", results.samples.len());
        match limit {
            _ if results.samples.is_empty() => {}
            u64::MAX => record_samples_with_label(&row, "silent".into(), &results.samples, results.inconclusive_runs),
            limit => record_samples(&row, limit, &results.samples, results.inconclusive_runs),
        }
    }
}

/// Returns every fault on every node, and every combination of two faults on two different nodes.
fn all_cases(names: &[&'static str]) -> Vec<NodeFaults> {
    let faults_of = |name: &&'static str| NODE_FAULTS.map(|fault| (*name, fault));
    let singles = names.iter().flat_map(faults_of).map(|node_fault| vec![node_fault]);
    let mut doubles = Vec::new();
    for (index, first_node) in names.iter().enumerate() {
        for second_node in &names[index + 1..] {
            for first in faults_of(first_node) {
                doubles.extend(faults_of(second_node).map(|second| vec![first, second]));
            }
        }
    }
    singles.chain(doubles).collect()
}

/// Returns true if the tests were started by `./run matrix`.
pub fn is_full_matrix() -> bool {
    std::env::var_os("HEARTH_MATRIX").is_some()
}

/// Returns all cases for `./run matrix`, and otherwise only `default_cases`.
fn select_cases(names: &[&'static str], default_cases: &[NodeFaults]) -> Vec<NodeFaults> {
    if is_full_matrix() { all_cases(names) } else { default_cases.to_vec() }
}

/// Checks on three nodes that a majority serves, a minority is silent, and there are never two owners
/// (docs/internals/protocol.md, section 8, items 1 to 3; R-LEASE-4, R-LEDGER-4).
#[test]
#[ignore = "needs root: ./run test"]
fn three_nodes_tolerate_single_and_double_faults() {
    let names = ["a", "b", "c"];
    let default_cases =
        [vec![("a", NodeFault::Cut), ("b", NodeFault::Kill)], vec![("b", NodeFault::Freeze), ("c", NodeFault::Cut)]];
    run_cases(&names, "60 three", &select_cases(&names, &default_cases));
}

/// Checks on five nodes that a majority serves and that there are never two owners. Five nodes tolerate the loss of two
/// at once.
#[test]
#[ignore = "needs root: ./run test"]
fn five_nodes_tolerate_single_and_double_faults() {
    let names = ["a", "b", "c", "d", "e"];
    let default_cases = [vec![("a", NodeFault::Kill), ("d", NodeFault::Freeze)]];
    run_cases(&names, "61 five", &select_cases(&names, &default_cases));
}
