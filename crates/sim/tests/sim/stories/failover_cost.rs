//! The cost of a plain pair's failover in log entries, messages and disk writes.

use crate::stories::crm_cluster::layout;
use hearth_api::{AttributeScope, Request};
use hearth_controller::Output;
use hearth_sim::layout::{Layout, address, group, ms, script};
use hearth_sim::{Act, Simulator};
use hearth_types::OpAction;
use hearth_wire::Message;

/// The costs are summed over this many seeds, because timing decides which writes are merged.
const SEED_COUNT: u64 = 8;

const PLAIN_GROUP_CRM: &str = "primitive vip IPaddr2 params ip=10.0.0.50 cidr_netmask=24 nic=eth0\n\
    primitive web Dummy\ngroup site vip web\n";

/// The numbers of log entries, of messages other than heartbeats, and of disk writes that a failover needs.
type FailoverCost = [u64; 3];

/// A test case: its name, the layout of the pair, the action on the active node, and the highest allowed cost.
type FailoverCase = (&'static str, fn() -> Layout, fn(usize) -> Act, FailoverCost);

const FAILOVER_CASES: [FailoverCase; 6] = [
    ("haresources, power loss", haresources_pair, Act::PowerOff, [40, 0, 48]),
    ("haresources, standby", haresources_pair, Act::Standby, [56, 722, 224]),
    ("haresources, stop", haresources_pair, Act::Stop, [64, 460, 195]),
    ("crm, power loss", crm_pair, Act::PowerOff, [48, 0, 56]),
    ("crm, standby", crm_pair, Act::Standby, [56, 722, 224]),
    ("crm, stop", crm_pair, Act::Stop, [64, 460, 195]),
];

fn haresources_pair() -> Layout {
    let mut layout = Layout::new(2);
    layout.variants = vec![vec![group(&["a"], vec![address("10.0.0.50"), script("web")])]];
    layout
}

fn crm_pair() -> Layout {
    layout(PLAIN_GROUP_CRM, 2)
}

/// Returns the cost of the three seconds after the fault. `extra` runs on the standby at the moment of the fault.
fn measure_failover((name, pair, fault, _): FailoverCase, extra: fn(&mut Simulator, usize)) -> FailoverCost {
    let mut cost = FailoverCost::default();
    for seed in 0..SEED_COUNT {
        let mut world = Simulator::new(pair(), seed, None);
        (0..2).for_each(|node| world.act(&Act::Start(node)));
        world.run(ms(5000));

        let active = world.site.running_on(&"web".into())[0];
        let applied = |world: &Simulator| world.site.status(1 - active).expect("the standby is running").applied;
        let before = applied(&world);
        world.outputs = Some(Vec::new());

        world.act(&fault(active));
        extra(&mut world, 1 - active);
        world.run(ms(3000));
        assert_eq!(world.site.running_on(&"web".into()), [1 - active], "{name}, seed {seed}");

        cost[0] += applied(&world) - before;
        for (_, _, output) in world.outputs.iter().flatten() {
            match output {
                Output::Send { message: Message::Heartbeat(_), .. } => {}
                Output::Send { .. } => cost[1] += 1,
                Output::Persist { .. } => cost[2] += 1,
                _ => {}
            }
        }
    }
    cost
}

/// Harm: support for constraints and clones slows down the failover of a pair that uses neither.
#[test]
fn the_failover_of_a_plain_pair_stays_within_its_cost() {
    let costs = FAILOVER_CASES.map(|case| (case.0, measure_failover(case, |_, _| {}), case.3));
    let too_high = |(_, cost, limit): &(&str, FailoverCost, FailoverCost)| {
        cost.iter().zip(limit).any(|(cost, limit)| cost > limit)
    };
    assert!(!costs.iter().any(too_high), "case, cost and limit: {costs:?}");
}

/// Harm: a move of many addresses costs the peer a message, an evaluation and a disk write for every log entry.
#[test]
fn the_entries_of_a_large_move_share_their_messages_and_writes() {
    let many_groups = || {
        let mut layout = haresources_pair();
        layout.variants[0].extend((100..160).map(|octet| group(&["a"], vec![address(&format!("10.0.0.{octet}"))])));
        layout
    };
    let case: FailoverCase = ("many groups, standby", many_groups, Act::Standby, FailoverCost::default());
    let [entries, messages, writes] = measure_failover(case, |_, _| {});
    let [single_entries, single_messages, single_writes] = measure_failover(FAILOVER_CASES[1], |_, _| {});
    // An entry costs less than two thirds of what it costs in the move of a single group.
    let is_shared = |cost: u64, single_cost: u64| 3 * cost * single_entries < 2 * single_cost * entries;
    assert!(is_shared(messages, single_messages), "{entries} entries, {messages} messages");
    assert!(is_shared(writes, single_writes), "{entries} entries, {writes} writes");
}

#[test]
fn one_more_log_entry_per_failover_exceeds_every_limit() {
    let case = FAILOVER_CASES[1];
    let cost = measure_failover(case, |world, node| {
        let of = AttributeScope::Run { node: world.site.name(node).to_owned() };
        world.request(node, Request::Attribute { of, name: "extra".into(), value: Some("1".into()), delay_ms: 0 });
    });
    assert!(cost.iter().zip(case.3).all(|(cost, limit)| *cost > limit), "{cost:?} against {:?}", case.3);
}

/// Harm: on a busy disk, every sync delays a takeover by up to a second. The daemon merges the writes of one input, and a
/// state file alone costs one sync.
#[test]
fn a_takeover_waits_for_one_state_file_and_no_other_write() {
    for seed in 0..SEED_COUNT {
        let mut world = Simulator::new(haresources_pair(), seed, None);
        (0..2).for_each(|node| world.act(&Act::Start(node)));
        world.run(ms(5000));
        world.outputs = Some(Vec::new());
        world.act(&Act::PowerOff(world.site.running_on(&"web".into())[0]));
        world.run(ms(3000));

        let outputs = world.outputs.take().unwrap();
        let is_start =
            |output: &Output| matches!(output, Output::StartOp(request) if request.action == OpAction::Start);
        let (started_at, ..) = outputs.iter().find(|(.., output)| is_start(output)).expect("the address is started");
        let writes: Vec<_> = outputs
            .iter()
            .filter_map(|(at, _, output)| match output {
                Output::Persist { state, log, .. } if at <= started_at => Some((at, state.is_some() && log.is_empty())),
                _ => None,
            })
            .collect();
        assert!(writes.iter().all(|(at, _)| *at == started_at), "seed {seed}: {writes:?}");
        assert_eq!(writes.last(), Some(&(started_at, true)), "seed {seed}");
    }
}

/// Harm: the change of the epoch counts as an outage, so the stop of every failback is delayed like a late decision.
#[test]
fn a_failback_stops_the_group_as_soon_as_that_is_decided() {
    let mut world = Simulator::new(Layout { auto_failback: true, ..haresources_pair() }, 0, None);
    (0..2).for_each(|node| world.act(&Act::Start(node)));
    world.run(ms(5000));
    world.act(&Act::PowerOff(0));
    world.run(ms(3000));
    assert_eq!(world.site.running_on(&"web".into()), [1]);

    world.act(&Act::Start(0));
    let is_withdrawn = |site: &hearth_sim::Site| {
        let state = site.hosts[1].controller.as_ref().and_then(|controller| controller.cluster_state());
        state.is_some_and(|state| state.assignment_for(&"web".into(), &"b".into()).is_none())
    };
    assert!(world.run_until(world.site.now + ms(60_000), is_withdrawn));
    assert!(world.run_until(world.site.now + ms(150), |site| !site.running_on(&"web".into()).contains(&1)));
}
