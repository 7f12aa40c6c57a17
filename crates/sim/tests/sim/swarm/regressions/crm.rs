//! The crm seeds that once exposed a bug, each with a description of that bug.

use crate::swarm::crm::save_failure_report;
use hearth_sim::crm::{CrmPlan, PlanEvent, draw_plan, play_plan};
use hearth_sim::{Act, FeatureAct, Rng};

fn assert_seeds_pass(seeds: &[(u64, &str)], adjust: impl Fn(CrmPlan) -> CrmPlan) {
    let describe_failure = |(seed, bug): &(u64, &str)| {
        let plan = adjust(draw_plan(*seed, None));
        let outcome = play_plan(&plan, None);
        outcome.has_failed().then(|| format!("{seed} ({bug}): {}", save_failure_report(&plan, &outcome)))
    };
    let failing_seeds: Vec<_> = seeds.iter().filter_map(describe_failure).collect();
    assert!(failing_seeds.is_empty(), "{failing_seeds:#?}");
}

#[test]
fn no_fixed_seed_fails_again() {
    assert_seeds_pass(AS_DRAWN, |plan| plan);
}

/// A race shows in only some runs of a plan, so each plan is also played with other timings.
#[test]
fn no_fixed_race_is_lost_again() {
    assert_seeds_pass(RACES, |plan| plan);
    for seed in [429, 604] {
        assert_seeds_pass(RACES, |plan| CrmPlan { seed, ..plan });
    }
    let moving_primary = (124_442, "a group makes room for one that then follows a moving primary to another node");
    let queued_stops = (4_500_019_584, "the checker does not know that stops queue behind each other's notifications");
    assert_seeds_pass(&[queued_stops], |plan| CrmPlan { seed: plan.seed + (7 << 32), ..plan });
    let shared_writes = (4_500_014_114, "the checker counts the writes of one input separately");
    assert_seeds_pass(&[shared_writes], |plan| CrmPlan { seed: plan.seed + (4 << 32), ..plan });
    for seed in [moving_primary.0, 2, 3] {
        assert_seeds_pass(&[moving_primary], |plan| CrmPlan { seed, ..without_features(plan) });
    }
}

#[test]
fn no_fixed_seed_fails_again_if_stopped_instances_lose_their_scores() {
    assert_seeds_pass(WITH_LOST_SCORES, |plan| CrmPlan { keeps_promotion_scores: false, ..plan });
}

#[test]
fn no_fixed_seed_fails_again_without_features() {
    assert_seeds_pass(WITHOUT_FEATURES, without_features);
}

/// The configurations that have exposed one bug are the likeliest to expose another.
#[test]
fn no_fixed_variant_of_a_seed_fails_again() {
    for (variant, seed, bug) in VARIANTS {
        assert_seeds_pass(&[(*seed, bug)], |plan| vary(plan, *variant));
    }
}

/// Returns a plan with the same events, but with other timings, options and constraints.
fn vary(mut plan: CrmPlan, variant: u64) -> CrmPlan {
    plan.seed += variant << 48;
    let mut rng = Rng::new(plan.seed, "variant");
    plan.uses_load ^= rng.chance(200);
    plan.driver_monitors ^= rng.chance(300);
    plan.uses_overrides ^= rng.chance(200);
    plan.keeps_promotion_scores ^= rng.chance(300);
    if rng.chance(400) {
        plan.design.stickiness = *rng.pick(&[0, 1, 100, 10_000]);
    }
    for clone in plan.design.units.iter_mut().filter_map(|unit| unit.clone.as_mut()) {
        clone.notify ^= rng.chance(200);
        clone.interleave ^= rng.chance(200);
        clone.ordered ^= rng.chance(50);
    }
    plan.design.constraints.retain(|_| !rng.chance(80));
    plan
}

fn without_features(mut plan: CrmPlan) -> CrmPlan {
    plan.episodes.retain(|episode| match &episode.event {
        PlanEvent::Act(Act::Feature(_, FeatureAct::Move(group, _))) => plan.design.unit(group).is_some(),
        event => !matches!(event, PlanEvent::Act(_)),
    });
    CrmPlan { features: None, ..plan }
}

const VARIANTS: &[(u64, u64, &str)] = &[
    (28, 8_000_006_263, "a group makes room for a promotion that is waiting for the probes of a better node"),
    (16, 7_300_002_110, "the checker does not know that a failed start on the destination cancels a primary's move"),
    (2, 6_800_000_343, "a deadlock, because a cycle passes through the withdrawal of a role whose demotion has ended"),
    (3, 4_500_019_584, "the checker does not know that a stop queues behind the notifications of starts"),
    (7, 4_800_000_369, "a resource follows a planned promotion while better instances are starting, and then returns"),
];

const AS_DRAWN: &[(u64, &str)] = &[
    (1_345_209_566, "a resource that becomes unmanaged attracts a group through two anti-colocations"),
    (8_310_014_810, "`clone-max` is exceeded when a constraint bans an instance from its node in maintenance"),
    (8_310_004_142, "a shutdown of all nodes loses its majority early, because one node is already off"),
    (
        8_310_001_641,
        "a promotable clone restarts, because an unmanaged dependent makes its predecessor move for the load",
    ),
    (8_400_049_623, "a resource stops when its primary becomes unmanaged on a node that another dependent cannot use"),
    (8_400_043_677, "a deadlock, because the withdrawal of an instance waits for a dependent's stop that has ended"),
    (
        7_000_007_437,
        "an instance is promoted while the node with the better one is still probing, and is demoted again",
    ),
    (7_000_008_143, "the same happens with a single promotable clone"),
    (
        7_500_000_108,
        "the cleanup after a failed start waits for a start on another node, which waits for the failed one",
    ),
    (7_600_002_240, "a group that cannot leave a probing node draws a clone instance to a node without ping nodes"),
    (7_800_000_287, "a resource starts apart from a colocated predecessor whose move an unmanaged primary prevents"),
    (7_900_000_809, "a resource stops while a move that evens out the load restarts a clone that its primary needs"),
    (8_000_006_263, "a group begins to move to a node that it prefers, and that the first promotion then bans"),
    (8_100_002_236, "the restart of a limited clone's replica begins to move it, because its score is missing"),
    (7_700_001_500, "the checker does not know that a failed promotion makes a move pointless"),
    (7_200_001_783, "a dependent stops for a move of its predecessor that an unmanaged dependent prevents"),
    (7_300_002_110, "the checker overlooks the move of a clone that only its colocation limits to one node"),
    (7_300_007_029, "the checker expects the daemons to know of a power loss before deadtime has passed"),
    (7_000_005_033, "the checker expects an instance on a node that bans the clone with which it is colocated"),
    (6_800_000_124, "a group stays down, although the group that it avoids has left the node without ping nodes"),
    (6_800_000_245, "all moves are cancelled halfway, because one instance would now stay on its node"),
    (6_800_000_343, "a resource starts beside a primary that is yet to move there, and is stopped again"),
    (6_500_009_403, "the checker does not know that a primary which an outage has stopped is restarting"),
    (
        6_500_007_080,
        "a primary leaves the only node with ping nodes, because two other resources compete for that node",
    ),
    (6_500_001_151, "a resource moves to even out the load while a second primary is starting, and then returns"),
    (6_500_001_175, "the same happens when the node of that primary returns from a power loss"),
    (6_500_000_298, "a group stays on a node without ping nodes, because a primary would follow it and lose its role"),
    (6_100_001_131, "a resource stops before its removed dependent on another node"),
    (6_100_001_767, "a stop overlaps a start that is ordered before it, and that a second primary would only delay"),
    (5_400_000_752, "an unrelated resource moves to even out the load while a primary is failing"),
    (5_400_001_166, "a resource moves to a better node, against its colocation with one that has become unmanaged"),
    (5_400_002_451, "the restart of a limited clone's only primary begins to move it, because its score is missing"),
    (4, "adopting two primaries demotes one and promotes it again"),
    (199, "a dependent is promoted again while a node in maintenance is shutting down with its predecessor"),
    (372, "lowering `promoted-max` demotes the instance that remains the primary"),
    (443, "a resource stops because a restarting primary has no promotion score"),
    (509, "a primary is demoted because only one instance of another clone has reported its score"),
    (785, "a new DC moves resources back to the node that is shutting down"),
    (931, "a demotion does not wait for an optional dependent that its node is restarting"),
    (989, "a primary leaves the node with more ping nodes because another resource cannot run there"),
    (
        2015,
        "with `symmetrical=false`, an interleaved instance is not promoted although only its start needs the predecessor",
    ),
    (2127, "at boot, a resource is stopped to even out a load that the next promotion score changes"),
    (2206, "a move that restarts a promotable clone is cancelled and begun again for ever"),
    (3424, "the move of a clone with `clone-max=1` is cancelled while the new instance is starting"),
    (3845, "an adopted resource moves from one primary to the other"),
    (4276, "a start does not wait for an optional predecessor whose node is still probing"),
    (4301, "a node starts an instance after it has completed its shutdown, and leaves it running"),
    (8585, "a demotion does not wait for a removed dependent while the new file is being written"),
    (9051, "the dependent of a disabled member stops before its own dependent on another node"),
    (9114, "a resource stays on a node without ping nodes only because its predecessor cannot leave that node"),
    (20270, "a stop does not wait for the start of a restarting resource whose own stop has ended"),
    (21663, "an interleaved instance is moved to even out a load that the next promotion score changes"),
    (22198, "a resource whose stop cannot happen is not monitored, and is shown as running after its death"),
    (70300, "the restart of a promotable clone restarts an unrelated group"),
    (71329, "without stickiness, a group moves when the clone that it prefers becomes unmanaged"),
    (810_083, "adopting several primaries restarts the dependent of one that is not demoted in the end"),
    (810_540, "the checker finds no cause for the stops that follow from a colocation with a disabled group"),
    (910_585, "at boot, a group is stopped and started again while a clone that affects its node is being promoted"),
    (4_100_000_585, "an interleaved instance stays down on a node to which its predecessor was moved after all"),
    (
        4_100_000_796,
        "a dead primary is never demoted, because it waits for a dependent that another primary is serving",
    ),
    (4_100_002_246, "when maintenance ends, a start under an old assignment overlaps that of an optional predecessor"),
    (4_100_004_835, "a start does not wait for the stop of a resource that is assigned to its node again meanwhile"),
    (4_300_011_347, "with `symmetrical=false`, a resource stops because it prefers a node on which it cannot start"),
    (4_300_011_983, "after an outage, a group follows a promoted role whose instance has not started yet"),
    (4_300_013_020, "a group with a member in maintenance is never restarted after the failover of its predecessor"),
    (4_300_013_821, "a recovery deadlocks, because the planner overlooks a stop that the node does not report"),
    (4_300_016_823, "a stop does not wait for the start of a group's first member on another node"),
    (4_300_019_370, "a demotion overlaps a reload"),
    (4_300_019_611, "adopting two primaries moves one of them"),
    (3_667_681_936, "after a blackout, a dependent does not wait for a group whose last member is disabled"),
    (3_653_877_263, "the checker expects a stop to wait for a start whose predecessor is waiting for that stop"),
    (3_653_878_314, "the checker finds no cause for a move that follows the retry of a failed promotion"),
    (3_768_672_464, "the checker does not know that a colocation follows an instance that an order holds back"),
];

const WITH_LOST_SCORES: &[(u64, &str)] = &[
    (28, "when all nodes shut down at once, the last clone instances stop before a dependent that is moving"),
    (56, "after a blackout, a node promotes its instance while the DC is withdrawing the role"),
    (78, "a primary is demoted when a node with a resource that is colocated with its clone enters maintenance"),
    (83, "a resource that moves after a failed start does not wait for its optional predecessor"),
    (179, "the dependent of an unmanaged clone stops when the predecessor of that clone restarts"),
    (195, "an optional order of stops is not kept while the nodes shut down one after the other"),
    (216, "a primary is demoted while the daemon restarts on a node that has lost its ping nodes"),
    (217, "a primary is demoted when its colocated dependent becomes unmanaged"),
    (262, "a group does not start after an interleaved clone that can run on only one node"),
    (338, "when a clone is managed again, its dependent starts and is restarted at once"),
    (1021, "the restart of a clone never begins, because each node waits for the dependents on the other"),
    (1039, "a group moves when its colocated dependent becomes unmanaged"),
    (1050, "a clone runs on a node where the interleaved clone that it is colocated with cannot"),
    (1055, "a failover waits for ever to stop a resource whose start has failed"),
    (1121, "an instance of an interleaved clone stays down although another node could run it"),
    (1204, "after a blackout, a clone never starts, because each node waits for the dependents on the other"),
    (1263, "a group runs on a node where the interleaved clone that it is colocated with cannot"),
    (2075, "a later member of a group restarts although the group's predecessor with `symmetrical=false` is down"),
    (3127, "raising `promoted-max` restarts a dependent of the promoted role"),
    (3128, "after a failed restart, a group never moves, because an indirect dependent on its node is not stopped"),
    (3147, "a planned stop does not wait for a start that is ordered before it"),
    (50093, "a group that an operator has moved stops with a predecessor whose order has `symmetrical=false`"),
    (60047, "after a blackout, a dependent starts because its stopping predecessor is assigned again"),
    (60118, "a restart of the daemon restarts a group on another node that prefers to run with a local one"),
    (70307, "a change stops a dependent although another one on a node in maintenance prevents the restart"),
    (70364, "a change stops the dependents of a group although an unmanaged member prevents the restart"),
    (70424, "a replica waits for ever for the demotion of a moved primary that is restarting with its predecessor"),
    (70583, "a replica waits for ever for the demotion of an adopted primary that is restarting with its predecessor"),
    (71169, "the stop of a failed instance waits for a start that is waiting for that instance"),
    (71560, "a dead primary is shown as promoted while an unmanaged dependent prevents its demotion"),
    (71625, "all instances of a clone stop because a new one lacks a predecessor with `symmetrical=false`"),
    (72053, "a restart of the primary's daemon, or an unmanaged group that prefers it, restarts a dependent"),
    (72104, "the maintenance of a node starts an instance beyond `clone-max`"),
    (800_116, "the checker finds no cause for the stop of a colocated dependent whose predecessor is on another node"),
    (810_817, "with `symmetrical=false`, a restarted instance waits on a node that its predecessor has left"),
    (2089, "a planned stop waits for ever for a dependent that another node has already stopped for a restart"),
    (2244, "after maintenance, a later member keeps running although an earlier one is started again"),
    (2329, "the restart of a clone never begins while its dependent clone has an unmanaged instance"),
    (2483, "a clone does not restart if the demotion waits for a start that needs the clone"),
    (2969, "without a lease, a stop waits for a start that is ordered before it, but will not happen"),
    (3003, "a start does not wait for the stop of a group whose first member has already stopped"),
    (3597, "a node does not shut down if the orders between two stateless groups form a cycle"),
    (4247, "a promotion does not wait for an optional predecessor whose last member is disabled"),
    (60286, "after a blackout, a start overlaps that of an optional predecessor which is about to move"),
    (70649, "a later member starts during the withdrawn start of an optional predecessor on another node"),
    (71242, "a dependent is not restarted if a new instance starts before the death of the only other one is detected"),
    (
        800_160,
        "a failed primary stops during a start that is ordered before that stop, if other orders connect the two",
    ),
    (810_023, "a group is not restarted after its predecessor if an unmanaged dependent has delayed its stop"),
    (810_946, "after a blackout, a start overlaps that of an optional predecessor whose group has an unmanaged member"),
    (4_300_000_155, "an adoption by five nodes reports three forecasts for each resource"),
    (4_300_004_392, "the checker finds no cause for a restart that an unmanaged dependent has postponed"),
    (4_300_008_174, "an interleaved instance stays down although its predecessor with `clone-max` runs on that node"),
    (4_300_009_697, "the checker assumes that the probe of a promoted role reveals a dead replica"),
    (4_500_019_135, "an election during `stop --all` makes the previous DC ignore the orders between nodes"),
    (4_500_019_424, "a resource leaves an indirect dependent that has failed earlier and becomes unmanaged"),
    (5_000_000_289, "the checker expects a resource to stay up while its new primary is promoted on another node"),
    (5_000_002_629, "a deadlock, because a cycle of waits passes through a restart that its node does not report"),
    (910_285, "when the nodes shut down in quick succession, a stop overlaps a start that is ordered before it"),
];

const WITHOUT_FEATURES: &[(u64, &str)] = &[
    (100_449, "without stickiness, a restart of the daemon restarts a group on another node"),
    (100_714, "a clone instance moves when a group that prefers its dependent becomes unmanaged"),
    (101_888, "a failed dependent starts again on the node that its predecessor has left"),
    (102_461, "a group moves when a group that only prefers it becomes unmanaged"),
    (102_814, "a dependent stays down for a failed local instance that cannot start, although another is running"),
    (105_126, "a resource moves to the other primary when an unrelated dependent enters maintenance"),
    (107_813, "a dependent that fails during a move starts again on its old node"),
    (112_059, "after a blackout, a group starts although the resource with which it is colocated has no node"),
    (112_633, "a primary is demoted and promoted again while an instance of another clone is starting"),
    (118_534, "a replica moves when a group that avoids the primary becomes unmanaged"),
    (122_710, "a reload releases a stop before the start that is ordered before it has ended"),
    (126_280, "after a colocation is added, a clone stops before its dependent on another node"),
    (128_065, "a dependent starts on an unmanaged primary that is known to be dead"),
    (128_862, "a start does not wait for the stop of a later group member on another node"),
    (129_774, "a move is cancelled halfway when the node that has caused it completes its shutdown"),
    (
        131_795,
        "a dependent is not restarted if its dead primary loses the promotion score before the monitor has ended",
    ),
];

const RACES: &[(u64, &str)] = &[
    (4_500_010_429, "a dependent is not restarted if both the dead instance and its successor are younger than it"),
    (4_500_011_614, "a node stops a predecessor while the withdrawal of its optional dependent is undecided"),
    (4_500_012_472, "when all nodes stop, a resource does not wait for a dependent that maintenance had held"),
    (4_500_012_782, "after a blackout, a dependent moves to the primary that has started first, and returns"),
    (4_500_017_384, "a node stops an instance while the start that is ordered before it is undecided"),
    (4_500_019_805, "a node starts an instance while the assignment of its optional predecessor is undecided"),
    (5_000_001_834, "a deadlock, because only the node sees that its stop waits for one behind a stopped dependent"),
    (4_800_000_369, "a dependent starts on the role of an unmanaged instance that is known to be dead"),
];
