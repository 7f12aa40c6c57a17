//! Ping nodes that take part in the choice of the owner (R-MEM-9).

use crate::stories::cluster::{A, B, IP, TestCluster};
use hearth_sim::layout::{address, group, ms};

/// Harm: after a reboot the status shows a node as ready, but a move there is refused because it "reaches 0 ping nodes".
#[test]
fn a_node_that_has_just_joined_can_take_a_group() {
    let groups = vec![group(&["a"], vec![address(IP)])];
    let mut cluster = TestCluster::with_layout(2, groups, |layout| layout.ping_nodes = true).start_serving();
    cluster.power_off(B);
    cluster.run(ms(3000));

    cluster.start(B);
    let is_ready = |cluster: &TestCluster| {
        let node = &cluster.status(A).nodes[B];
        node.online && node.pings.is_some_and(|(reached, total)| reached == total)
    };
    cluster.wait_for(ms(3000), "b is online and reaches the ping node", is_ready);
    cluster.run(ms(100));
    cluster.move_to(B);
    cluster.assert_no_violations();
}
