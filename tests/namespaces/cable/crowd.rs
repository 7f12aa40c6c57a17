//! A cluster with more nodes than voters forms, loses a third of its nodes at once or is split, and settles again.

use crate::slots::TestSlot;
use crate::testbed::{ADDRESS, ADDRESS_LINE, ECHO_PORT, host_disk_root, ms, programs};
use hearth_api::Status;
use hearth_lab::{Client, Cluster, ConfigFiles, Observer, StallMeter, ahead_of_daemons, millis, now, wait_until};
use std::net::SocketAddr;
use std::time::Duration;

/// The number of nodes in the default run. Seven of them are voters.
const SMALL_CLUSTER: usize = 9;
/// The indices of the nodes that the small cluster loses: the owner (a voter), another voter, and a non-voter.
const LOST_IN_SMALL_CLUSTER: [usize; 3] = [0, 2, 8];
/// The maximum number of nodes in a cluster.
const LARGEST_CLUSTER: usize = 32;
/// The indices of the nodes that the largest cluster loses: the owner (a voter), two more voters, and seven non-voters.
const LOST_IN_LARGEST_CLUSTER: [usize; 10] = [0, 2, 5, 8, 11, 14, 17, 20, 26, 31];
/// The time within which the cluster must form. The timeouts are generous, because so many daemons overload the test
/// machine.
pub const FORMATION_TIMEOUT: Duration = Duration::from_secs(60);
const SETTLE_TIMEOUT: Duration = Duration::from_secs(30);

/// The default `deadtime` of two seconds.
const DEADTIME: u64 = ms(2000);

pub fn node_name(index: usize) -> String {
    format!("n{:02}", index + 1)
}

/// Returns a configuration with the default timing and multicast heartbeats. Unicast to every peer on two networks
/// would need more neighbour entries (1,984) than the kernel keeps for all namespaces together (1,024).
pub fn config_files() -> ConfigFiles {
    ConfigFiles {
        ha_cf: "initdead 10s\nmcast eth1 239.77.0.1 694 1 0\n".into(),
        nets: Vec::new(),
        haresources: format!("n01{}", &ADDRESS_LINE[1..]),
        ..ConfigFiles::default()
    }
}

/// Waits until each of `nodes` reports that exactly `nodes` are online, with the same epoch, quorum and all groups
/// started. Returns the owner of the address.
pub fn wait_for_agreement(
    cluster: &Cluster,
    all_nodes: &[String],
    nodes: &[String],
    timeout: Duration,
    description: &str,
) -> String {
    let agrees = |status: &Status, epoch: &Option<String>| {
        let is_online = |name: &str| status.nodes.iter().find(|node| node.name == name).is_some_and(|node| node.online);
        let membership_matches = all_nodes.iter().all(|name| is_online(name) == nodes.contains(name));
        let epoch_matches = status.epoch.as_ref().map(|epoch| epoch.name.clone()) == *epoch;
        membership_matches
            && epoch_matches
            && status.quorum
            && status.groups.iter().all(|group| group.state == "started")
    };

    let mut last_seen = String::new();
    let owner = wait_until(timeout, Duration::from_millis(200), || {
        let first = cluster.status(&nodes[0]).ok()?;
        let epoch = first.epoch.as_ref().map(|epoch| epoch.name.clone());
        for name in nodes {
            match cluster.status(name) {
                Ok(status) if agrees(&status, &epoch) => {}
                other => {
                    last_seen =
                        format!("{name}: {:?}", other.map(|status| (status.summary, status.epoch, status.notes)));
                    return None;
                }
            }
        }
        first.groups.first()?.node.clone()
    });
    owner.unwrap_or_else(|| {
        panic!("{description}: not within {timeout:?}; {last_seen}\n{}", cluster.log_tail(&nodes[0], 60))
    })
}

fn size_and_lost_nodes() -> (usize, &'static [usize]) {
    if crate::matrix::is_full_matrix() {
        (LARGEST_CLUSTER, &LOST_IN_LARGEST_CLUSTER)
    } else {
        (SMALL_CLUSTER, &LOST_IN_SMALL_CLUSTER)
    }
}

/// Starts the echo service on all nodes, and everything that measures it.
///
/// Together, the daemons can occupy all processors of the test machine at real-time priority, which no single daemon does
/// on its own host. The measurement has an even higher priority, so that it shows only gaps that the cluster causes.
fn start_service_and_clients(cluster: &Cluster, names: &[String]) -> (StallMeter, Client, Observer) {
    let start = || {
        names.iter().try_for_each(|name| cluster.start_echo_service(name, ECHO_PORT))?;
        let client = Client::start(cluster.lab.client(), SocketAddr::new(ADDRESS.into(), ECHO_PORT), ms(10))?;
        Ok((StallMeter::start_realtime()?, client, Observer::start(&cluster.lab, ADDRESS, ECHO_PORT, ms(50))?))
    };
    ahead_of_daemons(start).unwrap()
}

/// Harm: the nodes that return after a split overload the majority, whose owner then loses its lease.
#[test]
#[ignore = "needs root: ./run test"]
fn the_end_of_a_split_interrupts_no_client() {
    let _slot = TestSlot::acquire();
    let (count, cut_off) = size_and_lost_nodes();
    let names: Vec<String> = (0..count).map(node_name).collect();
    let hosts: Vec<&str> = names.iter().map(String::as_str).collect();
    let mut files = config_files();
    files.ha_cf += "auto_failback off\n";
    let cluster = Cluster::new(&programs(), &host_disk_root(), &hosts, &files).unwrap();
    let (stalls, client, observer) = start_service_and_clients(&cluster, &names);
    for name in &names {
        cluster.start(name).unwrap();
    }
    wait_for_agreement(&cluster, &names, &names, FORMATION_TIMEOUT, "all nodes form a cluster");

    let minority: Vec<String> = cut_off.iter().copied().map(node_name).collect();
    let majority: Vec<String> = names.iter().filter(|name| !minority.contains(name)).cloned().collect();
    let split_at = cluster.lab.split(&minority).unwrap();
    let owner = wait_for_agreement(&cluster, &names, &majority, SETTLE_TIMEOUT, "the majority settles");

    let healed_at = cluster.lab.heal().unwrap();
    let last_owner = wait_for_agreement(&cluster, &names, &names, FORMATION_TIMEOUT, "the sides meet");
    let to = now();
    let (stats, stalled) = (client.stats(healed_at, to), stalls.longest_series(healed_at, to));
    println!(
        "{count} met in {:.1} s, the client waited {:.0} ms (this machine stalled {:.1} ms)",
        millis(to - healed_at) / 1000.0,
        millis(stats.longest_gap),
        millis(stalled),
    );
    assert_eq!(observer.ownership(split_at, to).overlap, 0);
    let log = || cluster.log_tail(&owner, 150);
    assert!(last_owner == owner && stats.longest_gap <= ms(200) + stalled, "{last_owner}: {stats:?}\n{}", log());
    let is_complete = || (client.stats(healed_at, to).lost_requests == 0).then_some(());
    let has_lost_none = wait_until(SETTLE_TIMEOUT, Duration::from_millis(20), is_complete).is_some();
    assert!(has_lost_none, "{stats:?}\n{}", log());
}

/// R-LEDGER-2, R-LEDGER-4: seven nodes are voters and the others are plain members. Lost voters are replaced, and
/// nothing runs twice. The cluster has 9 nodes, or 32 in `./run matrix`.
#[test]
#[ignore = "needs root: ./run test"]
fn large_cluster_survives_the_loss_of_a_third_of_its_nodes() {
    let _slot = TestSlot::acquire();
    let (count, lost) = size_and_lost_nodes();
    let names: Vec<String> = (0..count).map(node_name).collect();
    let hosts: Vec<&str> = names.iter().map(String::as_str).collect();
    let mut cluster = Cluster::new(&programs(), &host_disk_root(), &hosts, &config_files()).unwrap();
    let (stalls, client, observer) = start_service_and_clients(&cluster, &names);

    let from = now();
    for name in &names {
        cluster.start(name).unwrap();
    }
    let owner = wait_for_agreement(&cluster, &names, &names, FORMATION_TIMEOUT, "all nodes form a cluster");
    let formation_time = now() - from;
    let status = cluster.status(&owner).unwrap();
    assert_eq!(status.epoch.map(|epoch| epoch.voters.len()), Some(7));

    let lost_nodes: Vec<String> = lost.iter().copied().map(node_name).collect();
    let survivors: Vec<String> = names.iter().filter(|name| !lost_nodes.contains(name)).cloned().collect();
    let from = now();
    for name in lost_nodes.iter().rev() {
        cluster.lab.power_off(name).unwrap();
    }
    let powered_off_at = now();
    let new_owner = wait_for_agreement(&cluster, &names, &survivors, SETTLE_TIMEOUT, "the remaining nodes settle");
    let to = now();
    let (stats, ownership, stalled) =
        (client.stats(from, to), observer.ownership(from, to), stalls.longest_series(from, to));
    println!(
        "{count} formed in {:.1} s; a third off within {:.1} s, settled {:.1} s later, {owner} to {new_owner}, the client waited {:.0} ms \
         (this machine stalled {:.1} ms)",
        millis(formation_time) / 1000.0,
        millis(powered_off_at - from) / 1000.0,
        millis(to - powered_off_at) / 1000.0,
        millis(stats.longest_gap),
        millis(stalled),
    );

    assert_eq!(ownership.overlap, 0, "two owners: {ownership:?}");
    if lost_nodes.contains(&owner) {
        assert!(stats.longest_gap <= DEADTIME + (powered_off_at - from) + ms(1000) + stalled, "{stats:?}");
    } else {
        assert_eq!(new_owner, owner, "a healthy owner was moved");
    }

    // R-LEDGER-4: surviving non-voters replace the lost voters.
    let replaced = wait_until(SETTLE_TIMEOUT, Duration::from_millis(100), || {
        let epoch = cluster.status(&new_owner).ok()?.epoch?;
        let live_voters = epoch.voters.iter().filter(|name| survivors.contains(name)).count();
        (live_voters == survivors.len().min(7)).then_some(())
    });
    let epoch = cluster.status(&new_owner).unwrap().epoch;
    assert!(replaced.is_some(), "the lost voters were not replaced: {epoch:?}");

    // R-LEASE-13: however busy the kernel was, it accepted the owner's renewals of the address gate.
    for name in survivors {
        let log = cluster.log_tail(&name, usize::MAX);
        assert!(!log.contains("event=gate-broken"), "{name}:\n{log}");
    }
}
