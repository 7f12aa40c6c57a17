//! A witness votes, but is the DC only while no other node can be (R-LEDGER-2). The smallest host should not plan for
//! nodes that can do so themselves.

use hearth_sim::layout::{Layout, address, group, ms};
use hearth_sim::{Act, Simulator};
use hearth_types::NodeName;

/// Returns three nodes. Node a is the witness, although its name would make it the DC.
fn cluster_with_witness(seed: u64) -> Simulator {
    let mut layout = Layout::new(3);
    layout.witness = Some(0);
    layout.variants = vec![vec![group(&["b"], vec![address("10.0.0.50")])]];
    Simulator::new(layout, seed, None)
}

/// Returns the DC as reported by each node that has power.
fn reported_dcs(world: &Simulator) -> Vec<Option<String>> {
    let powered = world.site.nodes().filter(|node| world.site.hosts[*node].powered);
    powered.map(|node| world.site.status(node).and_then(|status| status.dc)).collect()
}

#[test]
fn a_witness_that_started_first_hands_the_dc_role_over() {
    for seed in 0..20 {
        let mut world = cluster_with_witness(seed);
        for (node, wait) in [(0, 300), (1, 2000), (2, 3000)] {
            world.act(&Act::Start(node));
            world.run(ms(wait));
        }

        let dcs = reported_dcs(&world);
        assert!(dcs.iter().all(|dc| dc == &dcs[0] && dc.as_deref() != Some("a")), "seed {seed}: {dcs:?}");
        let dc = dcs[0].as_ref().and_then(|name| world.site.layout.node(&NodeName::new(name).to_string()));
        let dc = dc.expect("there is a DC");

        world.act(&Act::PowerOff(dc));
        world.run(ms(2000));
        let other = if dc == 1 { "c" } else { "b" };
        let dcs = reported_dcs(&world);
        assert!(dcs.iter().all(|dc| dc.as_deref() == Some(other)), "seed {seed}: {dcs:?}");
        assert_eq!(world.site.running_on(&"10.0.0.50".into()).len(), 1, "seed {seed}");

        world.run_final_checks();
        assert!(world.violations.is_empty(), "seed {seed}: {:?}", world.violations);
    }
}
