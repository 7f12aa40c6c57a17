//! Three machines: one test per fault; each is named for the harm that it would do.

use crate::stories::cluster::*;
use hearth_control::{Reply, Request, Which};
use hearth_sim::Act;
use hearth_sim::disk::DiskMode;
use hearth_sim::layout::us;

/// All run, and a serves the address.
pub fn trio() -> Cluster {
    Cluster::new(3, vec![group(&["a"], vec![address(IP)])]).serving()
}

#[test]
fn three_machines_found_one_epoch_elect_and_serve() {
    let cluster = trio();
    cluster.fine(0);
    for node in [A, B, C] {
        let status = cluster.status(node);
        let epoch = status.epoch.clone().expect("an epoch");
        assert_eq!(epoch.voters, ["a", "b", "c"], "{}", cluster.story());
        assert!(status.quorum && status.dc.is_some(), "{status:?}");
        assert_eq!(status.health, "ok", "{}", status.summary);
        assert_eq!(status.dc, cluster.status(A).dc);
    }
}

/// Harm: the last node of three asks for a word on one of the others, which it would refuse.
#[test]
fn the_last_of_three_is_told_what_it_cannot_use() {
    let mut cluster = Cluster::new(3, vec![group(&["a"], vec![address(IP), script("web")])]).serving();
    cluster.power_off(A);
    cluster.run(ms(3000));
    assert!(cluster.status(C).summary.contains("`hearth node confirm-off a`"), "{}", cluster.status(C).summary);
    cluster.power_off(B);
    cluster.run(ms(3000));
    let said = cluster.status(C).summary;
    assert!(said.contains("no quorum") && !said.contains("confirm-off"), "{said}");
}

#[test]
fn a_planned_move_among_three_costs_milliseconds() {
    let mut cluster = trio();
    let said = cluster.ask(A, Request::Standby { which: Which::All, wait: true });
    assert!(matches!(said, Reply::Done { .. }), "{said:?}");
    assert_eq!(cluster.owner(), Some(B));
    let said = cluster.ask(C, Request::Takeover { which: Which::All, wait: true });
    assert_eq!(cluster.owner(), Some(C), "{said:?}");
    let said = cluster.ask(B, Request::Failback { wait: true });
    assert_eq!(cluster.owner(), Some(A), "{said:?}");
    cluster.run(ms(2000));
    cluster.fine(PLANNED);
}

#[test]
fn the_owner_loses_power_also_when_it_was_the_dc() {
    for dc_owns in [true, false] {
        let mut cluster = trio();
        let dc = cluster.dc();
        let owner = if dc_owns { dc } else { (dc + 1) % 3 };
        cluster.move_to(owner);
        cluster.watch();
        cluster.power_off(owner);
        cluster.run_to(ms(700), "another serves", |cluster| cluster.owner().is_some_and(|node| node != owner));
        cluster.run(ms(3000));
        cluster.fine(545);
        cluster.watch();
        cluster.start(owner);
        cluster.run(ms(4000));
        cluster.fine(0);
        cluster.healthy();
    }
}

#[test]
fn the_death_of_the_dc_or_of_a_standby_touches_no_healthy_owner() {
    for fault in ["power", "kill", "freeze", "cut"] {
        for victim in [0, 1] {
            let mut cluster = trio();
            let dc = cluster.dc();
            let owner = (dc + 1) % 3;
            cluster.move_to(owner);
            cluster.watch();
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
            assert_eq!(cluster.owner(), Some(owner), "{fault}\n{}", cluster.story());
            cluster.fine(0);
            cluster.healthy();
        }
    }
}

#[test]
fn a_cut_between_two_that_both_see_the_third_moves_nothing_and_all_take_part() {
    // R-LEASE-2, R-LEDGER-2
    for (one, other) in [(A, B), (A, C), (B, C)] {
        for owner in [A, B, C] {
            let mut cluster = trio();
            cluster.move_to(owner);
            cluster.watch();
            cluster.cut(one, other);
            cluster.run(ms(3000));
            assert_eq!(cluster.owner(), Some(owner), "{}", cluster.story());
            cluster.fine(0);
            // What is decided reaches whoever does not hear the DC, and its requests reach the DC.
            for node in [one, other] {
                let said = cluster.ask(node, Request::Takeover { which: Which::All, wait: true });
                assert_eq!(cluster.owner(), Some(node), "{said:?}\n{}", cluster.story());
            }
            cluster.heal();
            cluster.run(ms(3000));
            cluster.sound();
            cluster.healthy();
        }
    }
}

#[test]
fn an_owner_that_is_cut_off_has_stopped_before_the_majority_starts() {
    for owner in [A, B, C] {
        let mut cluster = trio();
        cluster.move_to(owner);
        cluster.watch();
        cluster.split(&[owner]);
        cluster.run_to(ms(700), "another serves", |cluster| cluster.owner().is_some_and(|node| node != owner));
        cluster.run(ms(2000));
        assert!(cluster.running(owner).is_empty(), "it still runs\n{}", cluster.story());
        cluster.fine(545);
        let server = cluster.owner();
        cluster.heal();
        cluster.watch();
        cluster.run(ms(4000));
        cluster.fine(0);
        assert_eq!(cluster.owner(), server);
        cluster.healthy();
    }
}

/// R-TAKE-1: it would start again under the assignment that its report gave back, while another node has it. A majority
/// decides a report without the disk of its sender, so the disk has to have it first.
#[test]
fn a_stop_report_that_left_before_it_was_durable_at_its_origin() {
    let mut cluster = trio();
    for (node, to) in [(A, B), (B, C), (C, A)] {
        cluster.move_to(to);
        assert!(cluster.durable(node).contains("spent"), "{} gave it back unwritten\n{}", node, cluster.story());
        cluster.power_off(node);
        cluster.run(ms(500));
        cluster.start(node);
        cluster.run(ms(1500));
        assert_eq!(cluster.owner(), Some(to), "{}", cluster.story());
    }
    cluster.sound();
}

/// R-TAKE-1, R-LEDGER-3: the disk is slow in just the moment in which the report is made. Were it said before it is
/// written, another node would have the resource while a power cut of this one makes it start again.
#[test]
fn a_stop_report_that_overtook_its_own_write() {
    let mut cluster = trio();
    for (node, to) in [(A, B), (B, C), (C, A)] {
        let which = Request::Takeover { which: Which::All, wait: false };
        let had = cluster.durable(node).matches("spent").count();
        cluster.request(to, which);
        while !cluster.running(node).is_empty() {
            cluster.run(us(100));
        }
        cluster.act(&Act::Disk(node, DiskMode::Mute));
        cluster.run(ms(280));
        assert_eq!(cluster.durable(node).matches("spent").count(), had, "the disk was not slow");
        assert_eq!(cluster.owner(), None, "{node} said it before it was written\n{}", cluster.story());
        cluster.act(&Act::Disk(node, DiskMode::Fast));
        cluster.run(ms(3000));
        assert_eq!(cluster.owner(), Some(to), "{}", cluster.story());
    }
    cluster.sound();
}
