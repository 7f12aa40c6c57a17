//! The groups for which a node blocks its own shutdown.

use crate::stories::cluster::{A, B, IP, TestCluster, address, group, ms};
use hearth_controller::Input;
use hearth_sim::Act;
use hearth_types::TestFault;

fn serving_cluster(count: usize) -> TestCluster {
    TestCluster::new(count, vec![group(&["a"], vec![address(IP)])]).start_serving()
}

fn count_after_a_while(cluster: &mut TestCluster, node: usize) -> usize {
    cluster.run(ms(3000));
    cluster.site.hosts[node].controller.as_ref().expect("the daemon is running").groups_without_other_node().len()
}

/// Harm: an unattended upgrade reboots the owner while the other node is still down.
#[test]
fn the_owner_blocks_its_shutdown_only_while_no_other_node_could_take_over() {
    let mut cluster = serving_cluster(2);
    assert_eq!([A, B].map(|node| count_after_a_while(&mut cluster, node)), [0, 0]);

    let failure = (IP.into(), (TestFault::Node, "it has failed".into()));
    cluster.feed_input(B, Input::Readiness([failure].into_iter().collect()));
    assert_eq!([A, B].map(|node| count_after_a_while(&mut cluster, node)), [1, 0]);
    cluster.feed_input(B, Input::Readiness(Default::default()));
    assert_eq!(count_after_a_while(&mut cluster, A), 0);

    cluster.act(&Act::Stop(B));
    assert_eq!(count_after_a_while(&mut cluster, A), 1);
    cluster.start(B);
    assert_eq!(count_after_a_while(&mut cluster, A), 0);
}

/// Harm: a node that can never have a backup node never gets a new kernel.
#[test]
fn a_single_node_does_not_block_its_shutdown() {
    assert_eq!(count_after_a_while(&mut serving_cluster(1), A), 0);
}
