//! A group of haresources and its translation to crm syntax must have the same owner after the same events.

use crate::seed_search::search_seeds_in_parallel;
use crate::seeds::seeds;
use hearth_sim::layout::{Layout, LinkKind, ms};
use hearth_sim::{Act, FeatureAct, Mutant, Rng, Simulator};

const NODE_CHECKS: [&str; 3] = ["needs::process:web", "prefers::process:cache", "prefers::carrier:eth7"];
const EVENT_COUNT: usize = 8;

fn layout(nodes: usize) -> Layout {
    let mut layout = Layout::new(nodes);
    (layout.links, layout.stonith, layout.ping_nodes) = (vec![LinkKind::Network], true, true);
    let timing = &mut layout.timing;
    (timing.keepalive, timing.warntime, timing.deadtime, timing.deadping) = (ms(200), ms(500), ms(1000), ms(1000));
    timing.initdead = ms(2000);
    layout
}

/// Returns the same cluster in both syntaxes. The haresources line lists every node, because the two syntaxes
/// deliberately break ties between nodes differently.
fn clusters_in_both_syntaxes(rng: &mut Rng, seed: u64, mutant: Option<Mutant>) -> [Simulator; 2] {
    let mut original = layout(*rng.pick(&[2, 3]));
    let nodes = *rng.pick(&["a,b,c", "b,c,a", "c,b,a"]);
    let nodes: Vec<&str> = nodes.split(',').filter(|name| original.node(name).is_some()).collect();
    let checks: Vec<&str> = NODE_CHECKS.into_iter().filter(|_| *rng.pick(&[true, false])).collect();
    original.auto_failback = *rng.pick(&[true, false]);
    let mut translated = original.clone();

    original.haresources = Some(format!("{} name::web 10.0.0.50/24/eth0 {}\n", nodes.join(","), checks.join(" ")));
    original.add_crm("");
    let mut config = hearth_config::Config::clone(&original.crm[0].config);
    config.resources.auto_failback = original.config(0, 0).resources.auto_failback;
    translated.haresources = Some(String::new());
    translated.add_crm(&hearth_config::to_crm(&config));
    [Simulator::new(original, seed, None), Simulator::new(translated, seed, mutant)]
}

fn draw_event(rng: &mut Rng, world: &Simulator) -> Act {
    let all = world.site.final_nodes();
    let up: Vec<usize> = all.iter().copied().filter(|node| world.site.hosts[*node].is_responsive()).collect();
    let (node, operator, on) = (*rng.pick(&all), *rng.pick(&up), *rng.pick(&[true, false]));
    let power = if up.len() == all.len() {
        Act::PowerOff(node)
    } else {
        // Exactly one node is down, so the difference of the sums is its index.
        Act::Start(all.iter().sum::<usize>() - up.iter().sum::<usize>())
    };

    let check = (*rng.pick(&NODE_CHECKS)).to_owned();
    let events = [
        power,
        Act::Ping(node, on),
        Act::Feature(node, FeatureAct::Check(check.clone(), on)),
        Act::Feature(node, FeatureAct::Check(check, false)),
        Act::Feature(operator, FeatureAct::Move("web".into(), node)),
        Act::Feature(operator, FeatureAct::NodeStandby(node, on)),
        Act::Clear(operator),
    ];
    rng.pick(&events).clone()
}

/// Returns the events up to the first one after which the owners differ.
fn first_difference(seed: u64, mutant: Option<Mutant>) -> Option<String> {
    let mut rng = Rng::new(seed, "twins");
    let mut worlds = clusters_in_both_syntaxes(&mut rng, seed, mutant);
    let mut history = worlds[1].site.layout.crm[0].text.clone();
    worlds.iter_mut().for_each(Simulator::power_on_all);

    for _ in 0..=EVENT_COUNT {
        let owners = worlds.each_mut().map(|world| {
            world.run(ms(8000));
            world.site.running_on(&world.site.layout.variants[0][0].resources[0].id)
        });
        history += &format!(" -> {owners:?}\n");
        if owners[0] != owners[1] {
            return Some(history);
        }

        let event = draw_event(&mut rng, &worlds[0]);
        history += &event.text(&worlds[0].site.layout);
        worlds.iter_mut().for_each(|world| world.act(&event));
    }
    None
}

/// Harm: after a conversion to crm syntax, an address stays on a node that has lost its ping nodes or its service.
#[test]
fn both_syntaxes_choose_the_same_owner() {
    let limit = if std::env::var("HEARTH_SURVEY").is_ok() { usize::MAX } else { 1 };
    let failed = search_seeds_in_parallel(seeds(0..30), |seed| first_difference(seed, None), limit);
    failed.iter().for_each(|(seed, history)| println!("seed {seed}:\n{history}"));
    assert!(failed.is_empty(), "the owners differ for the seeds {:?}", failed.keys());
}

#[test]
fn a_crm_translation_that_ignores_its_node_checks_is_detected() {
    assert!((0..30).any(|seed| first_difference(seed, Some(Mutant::IgnoresNeeds)).is_some()));
}
