//! Faults in a three-node cluster, with one test for each fault.

use crate::stories::cluster::*;
use hearth_api::{GroupSelector, Reply, Request};
use hearth_sim::Act;
use hearth_sim::disk::DiskMode;
use hearth_sim::layout::us;

/// Returns three running nodes, of which a serves the address.
pub fn start_three_nodes() -> TestCluster {
    TestCluster::new(3, vec![group(&["a"], vec![address(IP)])]).start_serving()
}

#[test]
fn three_nodes_form_one_epoch_elect_a_dc_and_serve() {
    let cluster = start_three_nodes();
    cluster.assert_max_gap(0);
    for node in [A, B, C] {
        let status = cluster.status(node);
        let epoch = status.epoch.clone().expect("an epoch");
        assert_eq!(epoch.voters, ["a", "b", "c"], "{}", cluster.report());
        assert!(status.quorum && status.dc.is_some(), "{status:?}");
        assert_eq!(status.health, "ok", "{}", status.summary);
        assert_eq!(status.dc, cluster.status(A).dc);
    }
}

/// Harm: the last node of three suggests `confirm-off` for only one of the two nodes that must be confirmed.
#[test]
fn the_last_of_three_nodes_suggests_confirm_off_for_each_absent_node() {
    let mut cluster = TestCluster::new(3, vec![group(&["a"], vec![address(IP), script("web")])]).start_serving();
    cluster.power_off(A);
    cluster.run(ms(3000));
    assert!(cluster.status(C).summary.contains("`hearth node confirm-off a`"), "{}", cluster.status(C).summary);

    cluster.power_off(B);
    cluster.run(ms(3000));
    let summary = cluster.status(C).summary;
    assert!(summary.contains("no quorum") && summary.contains("confirm-off NODE` on this node for each"), "{summary}");
}

#[test]
fn a_planned_move_among_three_costs_milliseconds() {
    let mut cluster = start_three_nodes();
    let reply = cluster.request_and_wait(A, Request::Standby { which: GroupSelector::All, wait: true });
    assert!(matches!(reply, Reply::Done { .. }), "{reply:?}");
    assert_eq!(cluster.owner(), Some(B));

    let reply = cluster.request_and_wait(C, Request::Takeover { which: GroupSelector::All, wait: true });
    assert_eq!(cluster.owner(), Some(C), "{reply:?}");

    let reply = cluster.request_and_wait(B, Request::Failback { wait: true });
    assert_eq!(cluster.owner(), Some(A), "{reply:?}");

    cluster.run(ms(2000));
    cluster.assert_max_gap(PLANNED_GAP_MS);
}

#[test]
fn the_address_fails_over_whether_or_not_its_owner_was_the_dc() {
    for dc_owns in [true, false] {
        let mut cluster = start_three_nodes();
        let dc = cluster.dc();
        let owner = if dc_owns { dc } else { (dc + 1) % 3 };
        cluster.move_to(owner);
        cluster.restart_measurement();

        cluster.power_off(owner);
        cluster.wait_for(ms(700), "another node serves", |cluster| cluster.owner().is_some_and(|node| node != owner));
        cluster.run(ms(3000));
        cluster.assert_max_gap(545);

        cluster.restart_measurement();
        cluster.start(owner);
        cluster.run(ms(4000));
        cluster.assert_max_gap(0);
        cluster.assert_healthy();
    }
}

#[test]
fn losing_the_dc_or_a_standby_does_not_affect_a_healthy_owner() {
    for fault in ["power", "kill", "freeze", "cut"] {
        for victim in [0, 1] {
            let mut cluster = start_three_nodes();
            let dc = cluster.dc();
            let owner = (dc + 1) % 3;
            cluster.move_to(owner);
            cluster.restart_measurement();

            let victim = if victim == 0 { dc } else { (dc + 2) % 3 };
            match fault {
                "power" => cluster.power_off(victim),
                "kill" => cluster.kill(victim),
                "freeze" => cluster.freeze(victim),
                _ => cluster.split(&[victim]),
            }
            cluster.run(ms(3000));

            match fault {
                "freeze" => cluster.thaw(victim),
                "cut" => cluster.heal(),
                _ => cluster.start(victim),
            }
            cluster.run(ms(4000));

            assert_eq!(cluster.owner(), Some(owner), "{fault}\n{}", cluster.report());
            cluster.assert_max_gap(0);
            cluster.assert_healthy();
        }
    }
}

#[test]
fn a_cut_between_two_of_three_nodes_moves_nothing_and_keeps_all_members() {
    // The third node still reaches both others, so no node is declared lost and the log keeps working (R-LEASE-2,
    // R-LEDGER-2).
    for (first, second) in [(A, B), (A, C), (B, C)] {
        for owner in [A, B, C] {
            let mut cluster = start_three_nodes();
            cluster.move_to(owner);
            cluster.restart_measurement();

            cluster.cut_links_between(first, second);
            cluster.run(ms(3000));
            assert_eq!(cluster.owner(), Some(owner), "{}", cluster.report());
            cluster.assert_max_gap(0);

            // Committed entries reach a node that is cut off from the DC, and that node's requests reach the DC.
            for node in [first, second] {
                let reply = cluster.request_and_wait(node, Request::Takeover { which: GroupSelector::All, wait: true });
                assert_eq!(cluster.owner(), Some(node), "{reply:?}\n{}", cluster.report());
            }

            cluster.heal();
            cluster.run(ms(3000));
            cluster.assert_no_violations();
            cluster.assert_healthy();
        }
    }
}

#[test]
fn an_owner_that_is_cut_off_has_stopped_before_the_majority_starts() {
    for owner in [A, B, C] {
        let mut cluster = start_three_nodes();
        cluster.move_to(owner);
        cluster.restart_measurement();

        cluster.split(&[owner]);
        cluster.wait_for(ms(700), "another node serves", |cluster| cluster.owner().is_some_and(|node| node != owner));
        cluster.run(ms(2000));
        assert!(
            cluster.running_resources(owner).is_empty(),
            "the isolated owner still runs resources\n{}",
            cluster.report()
        );
        cluster.assert_max_gap(545);

        let new_owner = cluster.owner();
        cluster.heal();
        cluster.restart_measurement();
        cluster.run(ms(4000));
        cluster.assert_max_gap(0);
        assert_eq!(cluster.owner(), new_owner);
        cluster.assert_healthy();
    }
}

/// R-TAKE-1: a majority can commit a stop report without its sender's disk, so the sender must store the report first.
/// Otherwise it could reboot and start the resource under the assignment that it has given up, while another node runs
/// it.
#[test]
fn a_stop_report_is_durable_on_its_sender_before_it_is_committed() {
    let mut cluster = start_three_nodes();
    for (node, to) in [(A, B), (B, C), (C, A)] {
        cluster.move_to(to);
        assert!(
            cluster.disk_contents(node).contains("spent"),
            "node {} did not store its stop report\n{}",
            node,
            cluster.report()
        );

        cluster.power_off(node);
        cluster.run(ms(500));
        cluster.start(node);
        cluster.run(ms(1500));
        assert_eq!(cluster.owner(), Some(to), "{}", cluster.report());
    }
    cluster.assert_no_violations();
}

/// R-TAKE-1, R-LEDGER-3: the disk stalls just as the stop report is made. If the report were sent before it is written,
/// another node would start the resource, and after a power cut this node would start it too.
#[test]
fn a_stop_report_waits_for_a_slow_disk() {
    let mut cluster = start_three_nodes();
    for (node, to) in [(A, B), (B, C), (C, A)] {
        let takeover = Request::Takeover { which: GroupSelector::All, wait: false };
        let spent_before = cluster.disk_contents(node).matches("spent").count();
        cluster.request(to, takeover);
        while !cluster.running_resources(node).is_empty() {
            cluster.run(us(100));
        }

        cluster.act(&Act::Disk(node, DiskMode::NeverCompletes));
        cluster.run(ms(280));
        assert_eq!(cluster.disk_contents(node).matches("spent").count(), spent_before, "the disk was not slow");
        assert_eq!(cluster.owner(), None, "node {node} reported the stop before it was durable\n{}", cluster.report());

        cluster.act(&Act::Disk(node, DiskMode::Fast));
        cluster.run(ms(3000));
        assert_eq!(cluster.owner(), Some(to), "{}", cluster.report());
    }
    cluster.assert_no_violations();
}
