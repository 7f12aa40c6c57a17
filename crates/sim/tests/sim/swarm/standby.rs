//! The healthy node of a pair must not stop its resources because its peer has died (protocol section 3).

use hearth_sim::agent::AgentFault;
use hearth_sim::disk::DiskMode;
use hearth_sim::layout::{address, group, ms, script};
use hearth_sim::{Act, Layout, Rng, Simulator, timeline};
use hearth_types::Timestamp;
use std::time::Duration;

const SEED_COUNT: u64 = 60;

fn layout(tiebreaker: bool) -> Layout {
    let mut layout = Layout::new(2);
    layout.tiebreaker = tiebreaker;
    layout.drift = true;
    layout.variants = vec![vec![
        group(&["a"], vec![address("10.0.0.50"), script("web"), script("log")]),
        group(&["b"], vec![address("10.0.0.51")]),
    ]];
    layout
}

#[test]
fn no_fault_of_the_standby_affects_the_owner() {
    for seed in 0..SEED_COUNT {
        let mut world = Simulator::new(layout(seed % 3 == 1), seed, None);
        world.act(&Act::Start(0));
        world.act(&Act::Start(1));
        world.run(ms(2500));

        // Move all groups to A, so that B is only a standby.
        world.act(&Act::Takeover(0));
        world.run(ms(1500));
        let stops = world.site.hosts[0].stop_count;
        world.measure_gaps("10.0.0.50");

        let mut rng = Rng::new(seed, "standby");
        for _ in 0..8 {
            let act = draw_fault(&mut rng);
            world.act(&act);
            let duration = rng.duration(ms(10), ms(900));
            world.run(duration);
        }

        let report = || timeline::format_events(&world.site, Timestamp::ZERO, false);
        assert_eq!(world.longest_gap(), Duration::ZERO, "seed {seed}: a gap\n{}", report());
        assert_eq!(world.site.hosts[0].stop_count, stops, "seed {seed}: the owner stopped a resource\n{}", report());
        assert!(world.violations.is_empty(), "seed {seed}: {:?}\n{}", world.violations, report());
    }
}

/// Draws a random fault or repair that affects only B.
fn draw_fault(rng: &mut Rng) -> Act {
    let resource = "10.0.0.51".to_owned();
    match rng.below(10) {
        0 => Act::PowerOff(1),
        1 => Act::Kill(1),
        2 => Act::Freeze(1),
        3 => Act::Thaw(1),
        4 => Act::Pull { node: 1, link: rng.index(2) },
        5 => Act::Plug { node: 1, link: rng.index(2) },
        6 => Act::Disk(1, DiskMode::Slow),
        7 => Act::Agent { node: 1, resource, fault: Some(AgentFault::FailStop) },
        _ => Act::Start(1),
    }
}
