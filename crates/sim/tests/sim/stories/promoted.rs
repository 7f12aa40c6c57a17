//! The promoted role of a clone in resources.crm: after any node fault, at most one node holds it, and some node is
//! promoted again.

use crate::stories::crm_cluster::cluster;
use hearth_api::{GroupSelector, Reply, Request};
use hearth_sim::layout::ms;
use hearth_sim::{Act, Simulator};

const PROMOTABLE_CLONE_CRM: &str = "primitive db ocf:heartbeat:pgsql\nms dbs db\n\
    primitive vip IPaddr2 params ip=10.0.0.50 cidr_netmask=24 nic=eth0\n\
    location anywhere dbs rule role=Promoted 1: defined #uname\n\
    colocation vip-with-promoted inf: vip dbs:Promoted\norder promoted-first Mandatory: dbs:promote vip:start\n";

const PROMOTED_ID: &str = "db:promoted";

fn promoted_node(world: &Simulator) -> usize {
    let holders = world.site.running_on(&PROMOTED_ID.into());
    assert_eq!(holders.len(), 1, "promoted on {holders:?}");
    holders[0]
}

/// R-TAKE-3, R-TAKE-5, R-PAIR-1: two instances are never promoted at once, checked against what the nodes really run.
#[test]
fn exactly_one_instance_is_promoted_after_a_fault() {
    for (nodes, seed) in (0..24).map(|seed| (2 + (seed % 2) as usize, seed)) {
        let mut world = cluster(PROMOTABLE_CLONE_CRM, nodes, seed, None);
        world.run(ms(3000));
        let first = promoted_node(&world);

        match seed % 3 {
            0 => world.act(&Act::PowerOff(first)),
            1 => world.act(&Act::Freeze(first)),
            _ => world.act(&Act::Kill(first)),
        }
        world.run(ms(20_000));

        let current = promoted_node(&world);
        if seed % 3 == 0 {
            assert_ne!(current, first, "seed {seed}");
        }
        let address = world.site.running_on(&"vip".into());
        assert_eq!(address, [current], "seed {seed}: the address is not with the promoted instance");
        assert!(world.violations.is_empty(), "seed {seed}: {:?}", world.violations);
    }
}

/// Harm: the promoted role has moved, but `hearth standby` keeps waiting for the clone instance, which stays.
#[test]
fn a_standby_command_completes_once_the_movable_resources_have_moved() {
    let mut world = cluster(PROMOTABLE_CLONE_CRM, 2, 1, None);
    world.run(ms(3000));
    let first = promoted_node(&world);
    world.request(first, Request::Standby { which: GroupSelector::All, wait: true });
    world.run(ms(2000));
    assert_ne!(promoted_node(&world), first);

    let pending: Vec<_> = world.site.commands.values().filter(|command| !command.done).collect();
    assert!(pending.is_empty(), "{pending:?}");
}

/// Harm: a move is refused because of scores that appear in no configuration file. The scores come from an earlier
/// move, and the refusal does not mention that move.
#[test]
fn a_move_blocked_by_an_earlier_move_names_that_move() {
    let crm = "primitive web Dummy\nprimitive db Dummy\nprimitive mail Dummy\ncolocation together inf: web db\n\
        location home db 10: a\nlocation post mail 10: a\nrsc_defaults resource-stickiness=100\n";
    let mut world = cluster(crm, 2, 1, None);

    let mut send = |request: Request| {
        let token = world.request(0, request);
        world.run(ms(2000));
        world.site.hosts[0].replies[&token].clone()
    };
    let move_request =
        |name: &str, to: &str| Request::Move { name: Some(name.into()), from: None, to: Some(to.into()), wait: true };

    for name in ["mail", "db"] {
        assert!(matches!(send(move_request(name, "b")), Reply::Done { .. }), "{name}");
    }

    let reply = send(move_request("web", "a"));
    let Reply::Refused { reason, help, .. } = reply else { panic!("{reply:?}") };
    assert!(reason.starts_with("web would not move: resources.crm ties it to db, which was moved ("), "{reason}");
    assert_eq!(help.as_deref(), Some("`hearth clear db` ends that move; or move db itself"));

    send(Request::Clear { resource: Some("db".into()) });
    assert!(matches!(send(move_request("web", "a")), Reply::Done { .. }));
    assert_eq!(world.site.running_on(&"web".into()), [0]);
}

/// Harm: a crashed primary restarts as a replica before an operator has inspected its data.
#[test]
fn the_failure_of_a_promoted_role_counts_towards_the_threshold_of_its_instance() {
    let crm = "primitive db Dummy meta migration-threshold=1\nms dbs db\n\
        location anywhere dbs rule role=Promoted 1: defined #uname\n";
    let mut world = cluster(crm, 2, 1, None);
    let old = world.site.running_on(&"db:promoted".into())[0];

    world.act(&hearth_sim::Act::ResourceDies { node: old, resource: "db:promoted".to_owned() });
    world.run(ms(10_000));
    assert_eq!(world.site.running_on(&"db:promoted".into()), [1 - old]);
    assert_eq!(world.site.running_on(&format!("db@{}", world.site.name(old)).into()), [0; 0]);
}
