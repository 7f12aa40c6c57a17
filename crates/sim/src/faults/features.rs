//! Adds the optional features to a cluster, with their faults and commands.
//!
//! Half of the seeds have features. Each feature is chosen independently, so that it also occurs without the features
//! that could hide its bugs.

use crate::act::{Act, FeatureAct, ProgramMode};
use crate::layout::{Layout, ms};
use crate::rng::Rng;
use crate::run::{Run, Step};
use std::sync::Arc;
use std::time::Duration;

const NEEDS_CHECK: &str = "needs::127.0.0.1:80";
const PREFERS_CHECK: &str = "prefers::127.0.0.1:81";
const ANYCAST_NEEDS: &str = "needs::127.0.0.1:53";
/// The first member of the group that has the features.
pub(crate) const FEATURE_GROUP_ADDRESS: &str = "10.0.0.50";
/// A pause that is longer than the timeout of any rule for a steady cluster.
pub(crate) const SETTLE_PAUSE: Duration = ms(7000);

/// The features of one cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Features {
    needs: bool,
    prefers: bool,
    hooks: bool,
    provider: bool,
    anycast: bool,
    pub(crate) stateless: bool,
    pub(crate) ping_nodes: bool,
    pub(crate) moves: bool,
    pub(crate) standby: bool,
    pub(crate) stop_all: bool,
    pub(crate) uses_hearth_apply: bool,
    pub(crate) adoption: bool,
}

/// The words of haresources that rank the nodes of the group with the features.
#[derive(Default)]
struct Ranking {
    nodes: String,
    /// The `priority::` and `nopreempt::` words.
    priorities: String,
    /// The `weight::` of the `prefers::` check.
    weight: String,
}

impl Ranking {
    /// Returns priorities with ties, with 255, and with weights that are too weak to move the group. Returns `None`
    /// for a run without priorities.
    fn draw(run: &Run, features: &Features) -> Option<Ranking> {
        let mut rng = Rng::new(run.seed, "priorities");
        // The checker of adoptions does not expect a preemption.
        if !features.prefers || (features.adoption && run.layout.auto_failback) || rng.chance(500) {
            return None;
        }

        let names: Vec<&str> = run.layout.names.iter().map(|name| name.as_str()).collect();
        let mut base = *rng.pick(&[255_u8, 250, 100, 100]);
        let (mut priorities, mut nopreempt) = (vec!["priority".to_owned()], Vec::new());
        for name in &names {
            priorities.push(format!("{name}={base}"));
            base = base.saturating_sub(*rng.pick(&[0, 1, 10])).max(1);
            nopreempt.extend(rng.chance(250).then(|| format!(" nopreempt::{name}")));
        }
        let weight = format!("weight::{}", rng.pick(&[-200, -20, -1, 2, 20]));
        Some(Ranking { nodes: names.join(","), priorities: priorities.join("::") + &nopreempt.concat(), weight })
    }
}

impl Features {
    /// Returns the features of a seed, or `None` if it has none.
    pub(crate) fn draw(seed: u64) -> Option<Features> {
        let mut rng = Rng::new(seed, "features");
        let has_any = rng.chance(500);
        let mut draw_flag = || rng.chance(450);
        has_any.then(|| Features {
            needs: draw_flag(),
            prefers: draw_flag(),
            hooks: draw_flag(),
            provider: draw_flag(),
            anycast: draw_flag(),
            stateless: draw_flag(),
            ping_nodes: draw_flag(),
            moves: draw_flag(),
            standby: draw_flag(),
            stop_all: draw_flag(),
            uses_hearth_apply: draw_flag(),
            adoption: draw_flag(),
        })
    }

    /// Returns the haresources of a variant. Variant 1 replaces the hook, and variant 2 lacks the checks of the group.
    pub(crate) fn haresources(&self, variant: usize) -> String {
        self.ranked_haresources(variant, &Ranking { nodes: "a".into(), ..Ranking::default() })
    }

    fn ranked_haresources(&self, variant: usize, ranking: &Ranking) -> String {
        let tokens = [
            (self.provider, "assigned::/bin/provider"),
            (self.needs && variant != 2, NEEDS_CHECK),
            (self.prefers && variant != 2, PREFERS_CHECK),
            (self.prefers && variant != 2, &ranking.weight),
            (true, &ranking.priorities),
            (self.hooks, if variant == 1 { "notify::/bin/other-hook" } else { "notify::/bin/hook" }),
        ];
        let tokens: Vec<&str> = tokens
            .into_iter()
            .filter_map(|(is_enabled, token)| (is_enabled && !token.is_empty()).then_some(token))
            .collect();
        let anycast = if self.anycast { format!("everybody 10.9.0.1/32/lo {ANYCAST_NEEDS}\n") } else { String::new() };
        format!("{} {FEATURE_GROUP_ADDRESS} {}\n{anycast}", ranking.nodes, tokens.join(" "))
    }

    /// Returns faults of a random node, each with the act that repairs it.
    pub(crate) fn draw_faults(&self, rng: &mut Rng, nodes: usize) -> Vec<(Act, Act)> {
        let node = rng.index(nodes);
        let on_node = |fault, repair| (Act::Feature(node, fault), Act::Feature(node, repair));
        let check = |name: &str| on_node(FeatureAct::Check(name.into(), false), FeatureAct::Check(name.into(), true));
        let mode = *rng.pick(&[ProgramMode::Slow, ProgramMode::Fails, ProgramMode::ReadOnly]);
        let faults = [
            (self.needs, check(NEEDS_CHECK)),
            (self.prefers, check(PREFERS_CHECK)),
            (self.anycast, check(ANYCAST_NEEDS)),
            (self.provider, on_node(FeatureAct::Provider(mode), FeatureAct::Provider(ProgramMode::Works))),
            (self.hooks, on_node(FeatureAct::Hook(mode), FeatureAct::Hook(ProgramMode::Works))),
            (self.ping_nodes, (Act::Ping(node, false), Act::Ping(node, true))),
        ];
        faults.into_iter().filter_map(|(is_enabled, fault)| is_enabled.then_some(fault)).collect()
    }

    /// Returns the acts of one random incident: those that begin it, and those that end it.
    fn draw_incident(&self, rng: &mut Rng, layout: &Layout) -> (Vec<Act>, Vec<Act>) {
        let nodes = layout.names.len();
        let (node, other) = (rng.index(nodes), rng.index(nodes));
        let command = |act| vec![Act::Feature(node, act)];
        let group = rng.pick(&layout.variants[0]).id.to_string();
        let faults = self.draw_faults(rng, nodes).into_iter().map(|(fault, repair)| (true, vec![fault], vec![repair]));
        // The group moves to a node on which the provider's program does not work.
        let refused = |mode| Act::Feature(other, FeatureAct::Provider(mode));
        let overdue = vec![
            refused(ProgramMode::ReadOnly),
            Act::Feature(node, FeatureAct::Move(FEATURE_GROUP_ADDRESS.into(), other)),
        ];
        let commands = [
            (self.moves, command(FeatureAct::Move(group, other)), Vec::new()),
            (self.provider, overdue, vec![refused(ProgramMode::Works)]),
            (self.provider, vec![Act::Freeze(node)], vec![Act::Thaw(node)]),
            (
                self.standby,
                command(FeatureAct::NodeStandby(other, true)),
                command(FeatureAct::NodeStandby(other, false)),
            ),
            (self.stop_all, command(FeatureAct::StopAll), (0..nodes).map(Act::Start).collect()),
            (self.uses_hearth_apply, command(FeatureAct::Apply(rng.index(layout.variants.len()))), Vec::new()),
        ];

        let possible: Vec<_> = faults.chain(commands).filter(|(is_enabled, ..)| *is_enabled).collect();
        if possible.is_empty() {
            return Default::default();
        }
        let (_, begin, end) = rng.pick(&possible).clone();
        (begin, end)
    }

    fn apply_to_layout(&self, layout: &mut Layout, ranking: Option<&Ranking>) {
        (layout.ping_nodes, layout.uses_hearth_apply) = (self.ping_nodes, self.uses_hearth_apply);
        let text = |variant| {
            ranking.map_or_else(|| self.haresources(variant), |ranking| self.ranked_haresources(variant, ranking))
        };
        let parse = |variant| Arc::new(layout.parse_config(Some(&text(variant)), None));
        layout.duties = (0..layout.variants.len()).map(parse).collect();
        let resources = layout.variants.iter_mut().flatten().flat_map(|group| &mut group.resources);
        resources
            .filter(|spec| self.stateless && ["web", "log"].contains(&spec.id.as_str()))
            .for_each(|spec| spec.exclusive_objects.clear());
    }
}

/// Adds features to a run. If `is_sparse` is true, a pause follows each of their acts.
pub(crate) fn add_features(mut run: Run, is_sparse: bool) -> Run {
    // The commands and checkers for a changing list of nodes assume plain groups.
    let Some(features) = Features::draw(run.seed).filter(|_| run.layout.changing_node.is_none()) else { return run };
    let ranking = Ranking::draw(&run, &features);
    features.apply_to_layout(&mut run.layout, ranking.as_ref());
    for step in &mut run.steps {
        if let Act::Reload(node, variant) = step.act
            && features.uses_hearth_apply
        {
            step.act = Act::Feature(node, FeatureAct::Apply(variant));
        }
    }

    let mut rng = Rng::new(run.seed, "feature faults");
    let count = if is_sparse { 1 + rng.below(2) } else { 2 + rng.below(6) };
    // A restore is placed so that the cluster can detect it. An additional incident could leave only outdated nodes
    // running.
    let has_restore = run.steps.iter().any(|step| matches!(step.act, Act::Restore(_)));
    for _ in (0..count).filter(|_| !has_restore) {
        let (begin, end) = features.draw_incident(&mut rng, &run.layout);
        let mut earliest = run.layout.names.len();
        for acts in [begin, end] {
            let follows_pause = |index: &usize| !is_sparse || run.steps[index - 1].wait > ms(4000);
            let positions: Vec<usize> = (earliest..=run.steps.len()).filter(follows_pause).collect();
            let index = *rng.pick(&positions);
            let longest = *rng.pick(&[ms(30), ms(300), ms(1500), ms(3000)]);
            let pause = if is_sparse { SETTLE_PAUSE } else { rng.duration(ms(0), longest) };
            earliest = index + acts.len();
            run.steps.splice(index..index, steps_with_final_pause(acts, pause));
        }
    }

    if features.adoption {
        run.steps.splice(0..0, adoption_steps(&mut rng, &run.layout));
    }
    run
}

/// Returns steps that pause only after the last act.
pub(super) fn steps_with_final_pause(acts: Vec<Act>, pause: Duration) -> Vec<Step> {
    let last = acts.len().saturating_sub(1);
    let step = |(index, act)| Step { act, wait: if index == last { pause } else { Duration::ZERO } };
    acts.into_iter().enumerate().map(step).collect()
}

/// Returns the steps for the first start of a cluster whose groups are already running.
fn adoption_steps(rng: &mut Rng, layout: &Layout) -> Vec<Step> {
    let nodes = 0..layout.names.len();
    let owners: Vec<usize> = nodes.clone().filter(|node| layout.witness != Some(*node)).collect();
    // A node that cannot join within `initdead` may duplicate the resources that it has found. The manual treats that
    // like a start by hand.
    let is_disturbed = rng.chance(300);
    let mut acts: Vec<Act> = nodes.clone().map(|node| Act::Feature(node, FeatureAct::Adopt)).collect();
    for group in &layout.variants[0] {
        let node = *rng.pick(&owners);
        acts.push(Act::Feature(node, FeatureAct::LeaveRunning(group.id.to_string())));
        let members = group.resources.iter().filter(|_| is_disturbed);
        acts.extend(members.map(|member| Act::StartByHand { node, resource: member.id.to_string() }));
    }

    let mut all = steps_with_final_pause(acts, Duration::ZERO);
    let spread = ms(600) / nodes.len() as u32;
    all.extend(nodes.clone().map(|node| Step { act: Act::Start(node), wait: rng.duration(ms(0), spread) }));
    let node = rng.index(nodes.len());
    if rng.chance(300) {
        all.extend(steps_with_final_pause(vec![Act::Kill(node), Act::Start(node)], Duration::ZERO));
    }
    if let Some(last) = all.last_mut().filter(|_| !is_disturbed) {
        last.wait = ms(3000);
    }
    all
}
