//! Tests the live migration of a virtual machine, with faults on either node during the move (R-TAKE-11).

use crate::stories::crm_cluster::cluster;
use hearth_sim::layout::ms;
use hearth_sim::{Act, Mutant, Simulator};
use hearth_types::ResourceId;

const MIGRATABLE_VM_CRM: &str = "primitive vm ocf:heartbeat:VirtualDomain meta allow-migrate=true\n\
    primitive web ocf:heartbeat:apache\norder vm-first Mandatory: vm web\n";

fn vm_host(world: &Simulator) -> usize {
    let hosts = world.site.running_on(&"vm".into());
    assert_eq!(hosts.len(), 1, "the VM runs on {hosts:?}");
    hosts[0]
}

fn start_count(world: &Simulator, id: &str) -> u32 {
    world.site.hosts.iter().filter_map(|host| host.start_counts.get(&ResourceId::from(id))).sum()
}

#[test]
fn a_planned_move_migrates_the_vm_without_a_restart() {
    for nodes in [2, 3] {
        let mut world = cluster(MIGRATABLE_VM_CRM, nodes, 1, None);
        world.run(ms(3000));
        let to = (vm_host(&world) + 1) % nodes;
        world.act(&Act::Takeover(to));
        world.run(ms(3000));
        assert_eq!((vm_host(&world), start_count(&world, "vm")), (to, 1), "{nodes} nodes");
        assert!(world.violations.is_empty(), "{:?}", world.violations);
    }
}

/// Starts a migration, injects the fault that the seed selects, and lets the cluster recover.
fn migrate_with_fault(seed: u64, mutant: Option<Mutant>) -> Simulator {
    let nodes = 2 + (seed % 2) as usize;
    let mut world = cluster(MIGRATABLE_VM_CRM, nodes, seed, mutant);
    world.run(ms(3000));

    let from = vm_host(&world);
    let to = (from + 1) % nodes;
    if seed.is_multiple_of(3) {
        (0..nodes).for_each(|node| world.act(&Act::AgentFailureRate(node, 400)));
    }
    world.act(&Act::Takeover(to));
    world.run(ms(seed * 7 % 180));

    let victim = if seed % 7 < 3 { to } else { from };
    match seed % 5 {
        0 => world.act(&Act::PowerOff(victim)),
        1 => world.act(&Act::Freeze(victim)),
        2 => world.act(&Act::Split(vec![victim])),
        3 => world.act(&Act::Kill(victim)),
        // An operator moves the VM back.
        _ => world.act(&Act::Takeover(from)),
    }

    world.run(ms(2000));
    (0..nodes).for_each(|node| world.act(&Act::AgentFailureRate(node, 0)));
    world.run(ms(20_000));
    world
}

/// Harm: the VM is restarted while it is arriving on the target node, so two instances write to one disk.
#[test]
fn no_fault_during_a_migration_makes_the_vm_run_twice() {
    for seed in 0..24 {
        let world = migrate_with_fault(seed, None);
        assert!(world.violations.is_empty(), "seed {seed}: {:?}", world.violations);
        let agents_fail = seed.is_multiple_of(3);
        assert!(agents_fail || world.site.running_on(&"vm".into()).len() == 1, "seed {seed}: the VM was not recovered");
    }
}

#[test]
fn a_mutant_that_keeps_an_arrived_vm_is_detected() {
    let is_detected = |seed: u64| {
        let world = migrate_with_fault(seed, Some(Mutant::KeepsMigratedResources));
        world.violations.iter().any(|violation| violation.checker == "one owner")
    };
    // These seeds make agents fail and move the VM back.
    assert!((0..60).map(|number| number * 15 + 9).any(is_detected));
}
