//! Tests leases across a change of epoch (R-LEASE-12). The majorities of the old and the new voter list need not
//! intersect, so each could support a different owner. In these tests, five voters shrink to three. At varying moments
//! of that change, the owner is cut off together with the former voters, while the other nodes begin the next epoch.

use hearth_sim::check::Violation;
use hearth_sim::layout::{Layout, address, group, ms, us};
use hearth_sim::{Act, Mutant, Rng, Simulator, Site};

const A: usize = 0;
const B: usize = 1;
const C: usize = 2;
const D: usize = 3;
const E: usize = 4;

/// Returns five nodes on one network. Node c owns the address, and d and e have just been cut off.
fn start_cluster(seed: u64, mutant: Option<Mutant>) -> Simulator {
    let mut layout = Layout::new(5);
    layout.links.truncate(1);
    layout.variants = vec![vec![group(&["c"], vec![address("10.0.0.50")])]];
    let mut world = Simulator::new(layout, seed, mutant);

    (A..=E).for_each(|node| world.act(&Act::Start(node)));
    world.run(ms(3000));
    assert_eq!(world.site.running_on(&"10.0.0.50".into()), [C], "c should own the address at the start");
    world.act(&Act::Split(vec![D, E]));
    world
}

/// Connects the given pairs in both directions, and cuts all other connections.
fn connect_only(world: &mut Simulator, pairs: &[(usize, usize)]) {
    world.act(&Act::Heal);
    for from in A..=E {
        for to in (A..=E).filter(|to| *to != from) {
            if !pairs.contains(&(from, to)) && !pairs.contains(&(to, from)) {
                world.act(&Act::Cut { from, to, link: 0 });
            }
        }
    }
}

fn is_stop_sign(line: &str) -> bool {
    line.contains("\"stop_sign\":{")
}

/// Runs until node a, which has lost d and e, writes the stop sign: the log entry that ends the epoch and makes a, b
/// and c the next voters.
fn run_until_stop_sign(world: &mut Simulator) {
    let writes_stop_sign =
        |site: &Site| site.hosts[A].disk.writes.iter().any(|write| write.log.iter().any(|line| is_stop_sign(line)));
    assert!(world.run_until(world.site.now + ms(1500), writes_stop_sign), "the voters shrink");
}

/// Cuts the owner off from a and b, and reconnects it to d and e.
fn move_owner_to_minority(world: &mut Simulator) {
    connect_only(world, &[(A, B), (C, D), (C, E), (D, E)]);
}

/// Plays a scenario, and returns the violations.
fn collect_violations(seed: u64, mutant: Option<Mutant>, play: impl Fn(&mut Simulator, &mut Rng)) -> Vec<Violation> {
    let mut world = start_cluster(seed, mutant);
    play(&mut world, &mut Rng::new(seed, "switch"));
    world.run(ms(2500));
    world.run_final_checks();
    world.violations
}

/// Returns the number of seeds whose run had two owners.
fn count_double_owners(
    seeds: u64,
    mutant: Option<Mutant>,
    play: impl Fn(&mut Simulator, &mut Rng) + Copy + Sync,
) -> usize {
    let threads = std::thread::available_parallelism().map_or(1, std::num::NonZero::get) as u64;
    std::thread::scope(|scope| {
        let count_from = |first: u64| {
            let seeds = (first..seeds).step_by(threads as usize);
            let has_two_owners = |seed: &u64| {
                let found = collect_violations(*seed, mutant, play);
                found.iter().any(|violation| violation.checker == "one owner")
            };
            seeds.filter(has_two_owners).count()
        };
        let workers: Vec<_> = (0..threads).map(|first| scope.spawn(move || count_from(first))).collect();
        workers.into_iter().map(|worker| worker.join().expect("no panic")).sum()
    })
}

/// The scenario in which c has accepted that a, b and c are the next voters, but does not learn that this was decided.
fn owner_accepts_new_voters(world: &mut Simulator, rng: &mut Rng) {
    run_until_stop_sign(world);
    world.run(us(rng.below(6_000)));
    move_owner_to_minority(world);
}

/// Plays the scenario in which node d accepts the new voter list and the owner c does not.
///
/// Node d can reach a and b, while c can reach only d and e. Once the stop sign is on d's disk, d stops receiving from
/// a and b. They still receive its acceptance, so the change is decided. The lease of c then depends on d's current or
/// earlier acknowledgements.
fn other_voter_accepts_new_voters(world: &mut Simulator, rng: &mut Rng) {
    run_until_stop_sign(world);
    move_owner_to_minority(world);
    world.run(ms(100) + us(rng.below(300_000)));

    connect_only(world, &[(A, B), (A, D), (B, D), (C, D), (C, E), (D, E)]);
    let end = world.site.now + ms(200);
    world.run_until(end, |site| site.hosts[D].disk.log.iter().any(|line| is_stop_sign(line)));

    [A, B].into_iter().for_each(|from| world.act(&Act::Cut { from, to: D, link: 0 }));
    if rng.chance(500) {
        [(C, D), (D, C)].into_iter().for_each(|(from, to)| world.act(&Act::Cut { from, to, link: 0 }));
    }

    world.run(ms(3));
    [A, B].into_iter().for_each(|to| world.act(&Act::Cut { from: D, to, link: 0 }));
}

#[test]
fn voter_lists_that_share_only_the_owner_cause_no_second_owner() {
    // The owner has accepted the stop sign itself, so its lease must also respect the next voters (R-LEASE-12).
    assert_eq!(count_double_owners(100, None, owner_accepts_new_voters), 0);
}

#[test]
fn a_voter_list_learned_from_an_acknowledgement_causes_no_second_owner() {
    // The owner's lease is limited by the next voters that another voter has reported, and by the age of the epoch
    // (R-LEASE-12).
    assert_eq!(count_double_owners(100, None, other_voter_accepts_new_voters), 0);
}

/// Verifies that the voter change scenarios hit the critical moments: if voters do not report the next voter list,
/// there are two owners.
#[test]
fn not_reporting_the_next_voters_causes_two_owners() {
    let detected = count_double_owners(60, Some(Mutant::ForgetsNextVoters), other_voter_accepts_new_voters);
    assert!(detected > 0, "no run had two owners");
}

#[test]
fn ignoring_the_age_of_an_epoch_causes_two_owners() {
    let detected = count_double_owners(60, Some(Mutant::EpochsAreOld), other_voter_accepts_new_voters);
    assert!(detected > 0, "no run had two owners");
}
