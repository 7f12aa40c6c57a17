//! The right to be promoted by resources.crm: whatever befalls the machines, never two have it, and one gets it again.

use crate::stories::by_file::cluster;
use hearth_control::{Reply, Request, Which};
use hearth_sim::layout::ms;
use hearth_sim::{Act, World};

const CRM: &str = "primitive db ocf:heartbeat:pgsql\nms dbs db\n\
    primitive vip IPaddr2 params ip=10.0.0.50 cidr_netmask=24 nic=eth0\n\
    location anywhere dbs rule role=Promoted 1: defined #uname\n\
    colocation vip-with-promoted inf: vip dbs:Promoted\norder promoted-first Mandatory: dbs:promote vip:start\n";

const RIGHT: &str = "db:promoted";

fn holder(world: &World) -> usize {
    let holders = world.site.running_on(&RIGHT.into());
    assert_eq!(holders.len(), 1, "promoted on {holders:?}");
    holders[0]
}

/// R-TAKE-3, R-TAKE-5, R-PAIR-1: never two promoted, judged by what machines really run.
#[test]
fn never_two_are_promoted_and_one_is_again() {
    for (nodes, seed) in (0..24).map(|seed| (2 + (seed % 2) as usize, seed)) {
        let mut world = cluster(CRM, nodes, seed, None);
        world.run(ms(3000));
        let first = holder(&world);
        match seed % 3 {
            0 => world.act(&Act::PowerOff(first)),
            1 => world.act(&Act::Freeze(first)),
            _ => world.act(&Act::Kill(first)),
        }
        world.run(ms(20_000));
        let now = holder(&world);
        if seed % 3 == 0 {
            assert_ne!(now, first, "seed {seed}");
        }
        let address = world.site.running_on(&"vip".into());
        assert_eq!(address, [now], "seed {seed}: the address is not with the promoted one");
        assert!(world.complaints.is_empty(), "seed {seed}: {:?}", world.complaints);
    }
}

/// Harm: the disk has moved, and `hearth standby` waits on for the copy that stays.
#[test]
fn a_standby_ends_when_all_that_can_move_has_moved() {
    let mut world = cluster(CRM, 2, 1, None);
    world.run(ms(3000));
    let first = holder(&world);
    world.request(first, Request::Standby { which: Which::All, wait: true });
    world.run(ms(2000));
    assert_ne!(holder(&world), first);
    let open: Vec<_> = world.site.orders.values().filter(|order| !order.done).collect();
    assert!(open.is_empty(), "{open:?}");
}

/// Harm: a move is refused for scores that stand in no file: they are those of an earlier move, which nobody names.
#[test]
fn a_move_that_an_earlier_one_stands_against_names_that() {
    let crm = "primitive web Dummy\nprimitive db Dummy\nprimitive mail Dummy\ncolocation together inf: web db\n\
        location home db 10: a\nlocation post mail 10: a\nrsc_defaults resource-stickiness=100\n";
    let mut world = cluster(crm, 2, 1, None);
    let mut order = |request: Request| {
        let token = world.request(0, request);
        world.run(ms(2000));
        world.site.machines[0].replies[&token].clone()
    };
    let to =
        |name: &str, to: &str| Request::Move { name: Some(name.into()), from: None, to: Some(to.into()), wait: true };
    for name in ["mail", "db"] {
        assert!(matches!(order(to(name, "b")), Reply::Done { .. }), "{name}");
    }
    let answer = order(to("web", "a"));
    let Reply::Refused { reason, help, .. } = answer else { panic!("{answer:?}") };
    assert!(reason.starts_with("web would not move: resources.crm ties it to db, which was moved ("), "{reason}");
    assert_eq!(help.as_deref(), Some("`hearth clear db` ends that move; or move db itself"));
    order(Request::Clear { resource: Some("db".into()) });
    assert!(matches!(order(to("web", "a")), Reply::Done { .. }));
    assert_eq!(world.site.running_on(&"web".into()), [0]);
}

/// Harm: a crashed primary starts again as a replica before anybody has looked at its data.
#[test]
fn the_failure_of_a_promoted_role_counts_towards_the_threshold_of_its_instance() {
    let crm = "primitive db Dummy meta migration-threshold=1\nms dbs db\n\
        location anywhere dbs rule role=Promoted 1: defined #uname\n";
    let mut world = cluster(crm, 2, 1, None);
    let old = world.site.running_on(&"db:promoted".into())[0];
    world.act(&hearth_sim::Act::Dies { node: old, resource: "db:promoted".to_owned() });
    world.run(ms(10_000));
    assert_eq!(world.site.running_on(&"db:promoted".into()), [1 - old]);
    assert_eq!(world.site.running_on(&format!("db@{}", world.site.name(old)).into()), [0; 0]);
}
