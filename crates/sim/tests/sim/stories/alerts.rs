//! Alerts that the rate limit delays. The recorded scenarios cover all other alerts.

use crate::stories::cluster::{A, B, C, IP, TestCluster, address, group, ms};
use hearth_controller::Output;

/// Returns the names of the alerts about node c that any node has sent, in order.
fn alerts_about_c(cluster: &TestCluster) -> Vec<&'static str> {
    let about_c = |(_, _, output): &(_, _, Output)| match output {
        Output::Alert { alert, .. } if alert.node.as_str() == "c" => Some(alert.name()),
        _ => None,
    };
    cluster
        .outputs
        .iter()
        .flatten()
        .filter_map(about_c)
        .filter(|name| ["node-lost", "node-back"].contains(name))
        .collect()
}

/// Harm: the DC dies with the delayed alert, and the operator believes that a node is down. Or the next DC repeats an alert
/// that was sent long ago.
#[test]
fn the_final_state_is_sent_once_whenever_the_dc_dies() {
    for seconds in [60, 720] {
        let groups = vec![group(&["a"], vec![address(IP)])];
        let mut cluster = TestCluster::with_layout(3, groups, |layout| layout.alerts = true).start_serving();
        for _ in 0..2 {
            cluster.power_off(C);
            cluster.run(ms(2000));
            cluster.start(C);
            cluster.run(ms(2000));
        }
        assert_eq!((cluster.dc(), alerts_about_c(&cluster)), (A, vec!["node-lost", "node-back", "node-lost"]));

        cluster.run(ms(seconds * 1000));
        cluster.power_off(A);
        cluster.run(ms(3000));
        assert_eq!(cluster.dc(), B);
        assert_eq!(alerts_about_c(&cluster)[3..], ["node-back"], "after {seconds} s\n{}", cluster.report());
    }
}
