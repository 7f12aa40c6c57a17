//! Constraints hold on nodes whose file or whose view of the other nodes is outdated.

use crate::stories::crm_cluster::layout;
use hearth_sim::agent::AgentFault;
use hearth_sim::layout::ms;
use hearth_sim::{Act, Simulator, Site};
use hearth_types::OpAction;

const INITIAL_CRM: &str = "primitive disk ocf:heartbeat:Dummy\nprimitive web ocf:heartbeat:Dummy\n\
                      location l disk 100: a\nlocation m web 100: a\n";

/// Harm: a DC with an outdated file fails a resource over to a node that the new configuration bans.
#[test]
fn constraints_hold_on_nodes_that_have_not_loaded_them() {
    let mut layout = layout(INITIAL_CRM, 3);
    let after = layout.add_crm(&format!("{INITIAL_CRM}location n disk -inf: b\ncolocation c inf: web disk\n"));
    let mut world = Simulator::with_healthy_cluster(layout, 1, None);
    world.run(ms(3000));

    world.act(&Act::Reload(0, after));
    world.run(ms(3000));
    world.act(&Act::PowerOff(0));
    world.run(ms(10_000));
    assert_eq!(["disk", "web"].map(|id| world.site.running_on(&id.into())), [[2], [2]]);
}

/// Harm: an application starts without its disk, because the state from before a power failure shows the disk as running.
#[test]
fn a_dependent_resource_waits_for_a_fresh_report_when_quorum_returns() {
    let crm = "primitive disk ocf:heartbeat:Dummy\nprimitive web ocf:heartbeat:Dummy\n\
               location l disk 100: b\nlocation m web 100: c\norder o Mandatory: disk web\n";
    for seed in 0..6 {
        let mut world = Simulator::with_healthy_cluster(layout(crm, 3), seed, None);
        world.run(ms(3000));

        [0, 1].into_iter().for_each(|node| world.act(&Act::PowerOff(node)));
        world.run(ms(1200));
        assert_eq!(world.site.running_on(&"web".into()), [0; 0]);

        (0..2).for_each(|link| world.act(&Act::Cut { from: 1, to: 2, link }));
        [0, 1].into_iter().for_each(|node| world.act(&Act::Start(node)));
        let starts_web = |site: &Site| {
            site.hosts[2].ops.values().any(|op| op.action == OpAction::Start && op.spec.id.as_str() == "web")
        };
        assert!(!world.run_until(world.site.now + ms(1000), starts_web), "seed {seed}");

        world.act(&Act::Heal);
        assert!(world.run_until(world.site.now + ms(20_000), starts_web), "seed {seed}");
        assert_eq!(world.site.running_on(&"disk".into()).len(), 1, "seed {seed}");
    }
}

/// Harm: a file server stops under an application on another node, because the edit that moves it also removes the application.
#[test]
fn a_predecessor_waits_for_a_removed_dependent_on_another_node() {
    for meta in ["", "meta stateless=true"] {
        let disk = "primitive disk ocf:heartbeat:Dummy\n";
        let web =
            format!("primitive web ocf:heartbeat:Dummy {meta}\nlocation m web 100: a\norder o Mandatory: disk web\n");
        let mut layout = layout(&format!("{disk}{web}location l disk 100: b\n"), 3);
        let after = layout.add_crm(&format!("{disk}location l disk -inf: b\n"));
        let mut world = Simulator::with_healthy_cluster(layout, 1, None);
        world.run(ms(3000));
        assert_eq!(["disk", "web"].map(|id| world.site.running_on(&id.into())), [[1], [0]]);

        (0..3).for_each(|node| world.act(&Act::Reload(node, after)));
        let stops_disk = |site: &Site| site.hosts[1].ops.values().any(|op| op.action == OpAction::Stop);
        assert!(world.run_until(world.site.now + ms(5000), stops_disk), "{meta}");
        assert_eq!(world.site.running_on(&"web".into()), [0; 0], "{meta}");
    }
}

/// Harm: a daemon that restarts during an edit forgets the order of a removed resource, and stops a file server under it.
#[test]
fn the_order_of_a_removed_resource_survives_a_restart_of_the_daemon() {
    let (disk, web) = ("primitive disk ocf:heartbeat:Dummy\n", "primitive web ocf:heartbeat:Dummy\n");
    let other = "primitive other ocf:heartbeat:Dummy\n";
    let stops = |node: usize, id: &'static str| {
        move |site: &Site| {
            site.hosts[node].ops.values().any(|op| op.action == OpAction::Stop && op.spec.id.as_str() == id)
        }
    };
    for (web_node, name) in [(0, "a"), (1, "b")] {
        for edited in [format!("{disk}location l disk -inf: b\n"), other.to_owned()] {
            let constraints =
                format!("location l disk 100: b\nlocation m web 100: {name}\norder o Mandatory: disk web\n");
            let mut layout = layout(&format!("{disk}{web}{constraints}"), 3);
            let after = layout.add_crm(&edited);
            let mut world = Simulator::with_healthy_cluster(layout, 1, None);
            world.run(ms(3000));
            world.act(&Act::Agent { node: web_node, resource: "web".into(), fault: Some(AgentFault::Slow) });

            (0..3).for_each(|node| world.act(&Act::Reload(node, after)));
            assert!(world.run_until(world.site.now + ms(5000), stops(web_node, "web")));
            world.act(&Act::Kill(1));
            world.act(&Act::Start(1));

            assert!(world.run_until(world.site.now + ms(5000), stops(1, "disk")), "web on {name}, {edited}");
            assert_eq!(world.site.running_on(&"web".into()), [0; 0], "web on {name}, {edited}");
        }
    }
}

/// Harm: a service stops for the move of its predecessor, which an unmanaged resource prevents, and stays down.
#[test]
fn no_dependent_stops_for_a_ban_that_an_unmanaged_resource_blocks() {
    let crm = "primitive disk ocf:heartbeat:Dummy\nprimitive nfs ocf:heartbeat:Dummy\ngroup g disk nfs\n\
               primitive web ocf:heartbeat:Dummy\n\
               location k g 50: c\nlocation l g 100: a\nlocation m web 100: b\nlocation n db 100: b\n\
               order o Mandatory: g web\norder p Mandatory: disk db\nprimitive db ocf:heartbeat:Dummy";
    for ban in ["node a attributes standby=on", "location ban g -inf: a"] {
        let mut layout = layout(&format!("{crm}\n"), 3);
        let unmanaged = layout.add_crm(&format!("{crm} meta is-managed=false\n"));
        let blocked = layout.add_crm(&format!("{crm} meta is-managed=false\n{ban}\n"));
        let managed = layout.add_crm(&format!("{crm}\n{ban}\n"));
        let mut world = Simulator::with_healthy_cluster(layout, 1, None);
        let mut locations_after = |variant| {
            world.run(ms(3000));
            (0..3).for_each(|node| world.act(&Act::Reload(node, variant)));
            world.run(ms(10_000));
            ["nfs", "web", "db"].map(|id| world.site.running_on(&id.into()))
        };

        assert_eq!(locations_after(unmanaged), [vec![0], vec![1], vec![1]], "{ban}");
        assert_eq!(locations_after(blocked), [vec![0], vec![1], vec![1]], "{ban}");
        assert_eq!(locations_after(managed), [vec![2], vec![1], vec![1]], "{ban}");
    }
}

/// Harm: a service moves without the disk with which it is colocated, because an unmanaged resource prevents the disk's move.
#[test]
fn colocated_resources_stay_with_one_whose_move_is_blocked() {
    let crm = "primitive disk ocf:heartbeat:Dummy\nprimitive web ocf:heartbeat:Dummy\nprimitive ip ocf:heartbeat:Dummy\n\
               colocation c inf: web disk\ncolocation d inf: ip disk\ncolocation e inf: late disk\n\
               location k disk 50: c\nlocation l disk 100: a\nlocation n db 100: b\n\
               order o Mandatory: disk web\norder p Mandatory: disk db\nprimitive db ocf:heartbeat:Dummy";
    let late = "primitive late ocf:heartbeat:Dummy";
    for ban in ["node a attributes standby=on", "location ban disk -inf: a"] {
        let mut layout = layout(&format!("{crm}\n{late}\n"), 3);
        let unmanaged = layout.add_crm(&format!("{crm} meta is-managed=false\n{late} meta target-role=Stopped\n"));
        let blocked = layout.add_crm(&format!("{crm} meta is-managed=false\n{late}\n{ban}\n"));
        let managed = layout.add_crm(&format!("{crm}\n{late}\n{ban}\n"));
        let mut world = Simulator::with_healthy_cluster(layout, 1, None);
        let mut locations_after = |variant| {
            world.run(ms(3000));
            (0..3).for_each(|node| world.act(&Act::Reload(node, variant)));
            world.run(ms(10_000));
            ["disk", "web", "ip", "late"].map(|id| world.site.running_on(&id.into()))
        };

        assert_eq!(locations_after(unmanaged), [vec![0], vec![0], vec![0], vec![]], "{ban}");
        assert_eq!(locations_after(blocked), [vec![0], vec![0], vec![0], vec![]], "{ban}");
        assert_eq!(locations_after(managed), [[2]; 4], "{ban}");
    }
}

/// Harm: a resource starts beside one that it must avoid, because an unmanaged resource prevents the move of that one.
#[test]
fn a_resource_does_not_start_beside_an_anti_colocated_one_whose_move_is_blocked() {
    let crm = "primitive disk ocf:heartbeat:Dummy\ncolocation c -inf: backup disk\nlocation k disk 50: c\n\
               location l disk 500: a\nlocation m backup 100: a\nlocation n db 100: b\n\
               order p Mandatory: disk db\nprimitive db ocf:heartbeat:Dummy";
    let (backup, ban) = ("primitive backup ocf:heartbeat:Dummy", "location ban disk -inf: a");
    let mut layout = layout(&format!("{crm}\n{backup}\n"), 3);
    let unmanaged = layout.add_crm(&format!("{crm} meta is-managed=false\n{backup} meta target-role=Stopped\n"));
    let blocked = layout.add_crm(&format!("{crm} meta is-managed=false\n{backup}\n{ban}\n"));
    let managed = layout.add_crm(&format!("{crm}\n{backup}\n{ban}\n"));
    let mut world = Simulator::with_healthy_cluster(layout, 1, None);
    let mut locations_after = |variant| {
        world.run(ms(3000));
        (0..3).for_each(|node| world.act(&Act::Reload(node, variant)));
        world.run(ms(10_000));
        ["disk", "backup"].map(|id| world.site.running_on(&id.into()))
    };

    assert_eq!(locations_after(unmanaged), [vec![0], vec![]]);
    assert_eq!(locations_after(blocked), [vec![0], vec![]]);
    assert_eq!(locations_after(managed), [[2], [0]]);
}
