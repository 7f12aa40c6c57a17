//! A state and event table for continuing without the peer and rejoining it (crates/core/controller/src/epoch). For every
//! state of one node of a simulated pair and every event, the table shows the node's state a few seconds later.

use crate::table::{Cells, compare};
use hearth_sim::act::SwitchMode;
use hearth_sim::agent::AgentFault;
use hearth_sim::layout::{Layout, address, group, ms, script};
use hearth_sim::{Act, Simulator, Site};
use std::collections::BTreeSet;
use std::time::Duration;

const A: usize = 0;
const B: usize = 1;
/// The time that the pair gets to settle after an event. It covers a takeover with fencing, a comparison of diverged
/// epochs, and a reset with its consequences.
const SETTLE_TIME: Duration = ms(3000);
/// The maximum time to wait until node a reaches a transient state.
const TRANSIENT_STATE_TIMEOUT: Duration = ms(2500);

/// The permit that ha.cf gives one node of the pair.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Permit {
    Unfenced,
    Ping,
    Fenced,
}

const PERMITS: [(Permit, &str); 3] =
    [(Permit::Unfenced, "unfenced"), (Permit::Ping, "tiebreaker ping"), (Permit::Fenced, "fence devices")];

/// The initial states of node a, which form the rows of the table. [`state_name`] describes each.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum InitialState {
    FirstStart,
    Together,
    PeerLate,
    AwaitingPermit,
    PeerWiped,
    Alone,
    PeerJoining,
    Listening,
    Diverged,
    LostSplit,
    AwaitingAdmission,
}

const INITIAL_STATES: [InitialState; 11] = [
    InitialState::FirstStart,
    InitialState::Together,
    InitialState::PeerLate,
    InitialState::AwaitingPermit,
    InitialState::PeerWiped,
    InitialState::Alone,
    InitialState::PeerJoining,
    InitialState::Listening,
    InitialState::Diverged,
    InitialState::LostSplit,
    InitialState::AwaitingAdmission,
];

/// Returns the label of a state in the table.
fn state_name(state: InitialState) -> &'static str {
    match state {
        InitialState::FirstStart => "first start: no epoch, nobody was heard",
        InitialState::Together => "of two, b is heard",
        InitialState::PeerLate => "of two, b is late",
        InitialState::AwaitingPermit => "of two, b is dead, no permit",
        InitialState::PeerWiped => "of two, b came up without its state",
        InitialState::Alone => "alone, b is off",
        InitialState::PeerJoining => "alone, b asks to be let in",
        InitialState::Listening => "was alone before, and listens",
        InitialState::Diverged => "alone, and so is b: who goes on is being settled",
        InitialState::LostSplit => "gave up its epoch, and something does not stop",
        InitialState::AwaitingAdmission => "gave up its epoch, and b does not let it in",
    }
}

fn apply_acts(world: &mut Simulator, acts: &[Act]) {
    acts.iter().for_each(|act| world.act(act));
}

fn controller_state(site: &Site) -> Option<serde_json::Value> {
    hearth_recording::state_as_json(site.hosts[A].controller.as_ref()?).ok()
}

/// Builds a pair in `state`. Returns `None` if that state is unreachable under `permit`.
fn build_pair(permit: Permit, state: InitialState) -> Option<Simulator> {
    let mut layout = Layout::new(2);
    layout.timing.keepalive = ms(100);
    layout.variants = vec![vec![group(&["a"], vec![address("10.0.0.50"), script("web")])]];
    layout.unfenced_takeover = (permit != Permit::Unfenced).then_some(false);
    layout.tiebreaker = permit == Permit::Ping;
    // The table describes `a`, so `a` keeps the first turn to fence.
    (layout.stonith, layout.prefers_owner) = (permit == Permit::Fenced, true);

    let mut world = Simulator::new(layout, 1, None);
    if state == InitialState::FirstStart {
        world.act(&Act::Start(A));
        world.run(ms(300));
        return Some(world);
    }

    apply_acts(&mut world, &[Act::Start(A), Act::Start(B)]);
    world.run(ms(2500));

    let deadline = |world: &Simulator| world.site.now + TRANSIENT_STATE_TIMEOUT;
    match state {
        InitialState::FirstStart | InitialState::Together => {}
        InitialState::PeerLate => {
            world.act(&Act::Split(vec![A]));
            world.run(ms(300));
        }
        // Without protection, a node never has to wait for a permit.
        InitialState::AwaitingPermit if permit == Permit::Unfenced => return None,
        InitialState::AwaitingPermit => {
            apply_acts(&mut world, &[Act::Ping(A, false), Act::Switch(B, SwitchMode::Fails), Act::PowerOff(B)]);
            world.run(ms(1500));
        }
        InitialState::PeerWiped => {
            apply_acts(&mut world, &[Act::LoseState(B), Act::Start(B)]);
            let until = deadline(&world);
            let resigned =
                |site: &Site| controller_state(site).is_some_and(|json| !json["epoch"]["resigned"].is_null());
            world.run_until(until, resigned).then_some(())?;
        }
        InitialState::Alone | InitialState::PeerJoining | InitialState::Listening => {
            world.act(&Act::PowerOff(B));
            world.run(ms(1800));
            if state == InitialState::PeerJoining {
                world.act(&Act::Start(B));
                let until = deadline(&world);
                let has_join_request = |site: &Site| {
                    let Some(json) = controller_state(site) else { return false };
                    json["epoch"]["joins"].as_object().is_some_and(|joins| !joins.is_empty())
                };
                world.run_until(until, has_join_request).then_some(())?;
            } else if state == InitialState::Listening {
                apply_acts(&mut world, &[Act::PowerOff(A), Act::Start(A)]);
                world.run(ms(200));
            }
        }
        InitialState::Diverged | InitialState::LostSplit | InitialState::AwaitingAdmission => {
            // The node with the worse connectivity loses the comparison of epochs.
            apply_acts(&mut world, &[Act::Split(vec![A]), Act::Pull { node: A, link: 1 }]);
            if state == InitialState::LostSplit {
                let fault = Some(AgentFault::HangStop);
                world.act(&Act::Agent { node: A, resource: "web".into(), fault });
            }
            world.run(ms(1800));

            world.act(&Act::Heal);
            let until = deadline(&world);
            let is_reached = |site: &Site| {
                let Some(json) = controller_state(site) else { return false };
                match state {
                    InitialState::Diverged => !json["epoch"]["rival"].is_null(),
                    InitialState::LostSplit => !json["epoch"]["split"].is_null(),
                    _ => {
                        site.hosts[A].controller.as_ref().is_some_and(|controller| controller.cluster_state().is_none())
                    }
                }
            };
            world.run_until(until, is_reached).then_some(())?;

            if state == InitialState::AwaitingAdmission {
                apply_acts(&mut world, &[Act::Cut { from: A, to: B, link: 0 }, Act::Cut { from: A, to: B, link: 1 }]);
                world.run(ms(300));
            }
        }
    }
    Some(world)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum InjectedEvent {
    Nothing,
    Heals,
    Splits,
    CablesPulled,
    PeerStarts,
    PeerOff,
    PeerKilled,
    PeerFrozen,
    PeerStateLost,
    Killed,
    PowerCycled,
    Frozen,
    StateLost,
    NoPing,
    Ping,
    Stop,
    ConfirmOff,
}

const INJECTED_EVENTS: [InjectedEvent; 17] = [
    InjectedEvent::Nothing,
    InjectedEvent::Heals,
    InjectedEvent::Splits,
    InjectedEvent::CablesPulled,
    InjectedEvent::PeerStarts,
    InjectedEvent::PeerOff,
    InjectedEvent::PeerKilled,
    InjectedEvent::PeerFrozen,
    InjectedEvent::PeerStateLost,
    InjectedEvent::Killed,
    InjectedEvent::PowerCycled,
    InjectedEvent::Frozen,
    InjectedEvent::StateLost,
    InjectedEvent::NoPing,
    InjectedEvent::Ping,
    InjectedEvent::Stop,
    InjectedEvent::ConfirmOff,
];

/// Returns the label of an event in the table.
fn event_name(event: InjectedEvent) -> &'static str {
    match event {
        InjectedEvent::Nothing => "nothing: time",
        InjectedEvent::Heals => "every link is good",
        InjectedEvent::Splits => "every link is cut",
        InjectedEvent::CablesPulled => "all its cables are pulled",
        InjectedEvent::PeerStarts => "b starts",
        InjectedEvent::PeerOff => "b loses its power",
        InjectedEvent::PeerKilled => "b's daemon is killed",
        InjectedEvent::PeerFrozen => "b is frozen",
        InjectedEvent::PeerStateLost => "b loses its state, and starts",
        InjectedEvent::Killed => "its daemon is killed, and starts",
        InjectedEvent::PowerCycled => "it loses its power, and starts",
        InjectedEvent::Frozen => "it is frozen for longer than deadtime",
        InjectedEvent::StateLost => "it loses its state, and starts",
        InjectedEvent::NoPing => "it reaches no ping target",
        InjectedEvent::Ping => "it reaches the ping target",
        InjectedEvent::Stop => "`hearth stop` on it",
        InjectedEvent::ConfirmOff => "`hearth node confirm-off b`",
    }
}

fn apply_event(world: &mut Simulator, event: InjectedEvent) {
    match event {
        InjectedEvent::Nothing => {}
        InjectedEvent::Heals => apply_acts(world, &[Act::Heal, Act::Plug { node: A, link: 1 }]),
        InjectedEvent::Splits => world.act(&Act::Split(vec![A])),
        InjectedEvent::CablesPulled => {
            apply_acts(world, &[Act::Pull { node: A, link: 0 }, Act::Pull { node: A, link: 1 }])
        }
        InjectedEvent::PeerStarts => world.act(&Act::Start(B)),
        InjectedEvent::PeerOff => world.act(&Act::PowerOff(B)),
        InjectedEvent::PeerKilled => world.act(&Act::Kill(B)),
        InjectedEvent::PeerFrozen => world.act(&Act::Freeze(B)),
        InjectedEvent::PeerStateLost => apply_acts(world, &[Act::LoseState(B), Act::Start(B)]),
        InjectedEvent::Killed => apply_acts(world, &[Act::Kill(A), Act::Start(A)]),
        InjectedEvent::PowerCycled => apply_acts(world, &[Act::PowerOff(A), Act::Start(A)]),
        InjectedEvent::Frozen => {
            world.act(&Act::Freeze(A));
            world.run(ms(700));
            world.act(&Act::Thaw(A));
        }
        InjectedEvent::StateLost => apply_acts(world, &[Act::LoseState(A), Act::Start(A)]),
        InjectedEvent::NoPing => world.act(&Act::Ping(A, false)),
        InjectedEvent::Ping => world.act(&Act::Ping(A, true)),
        InjectedEvent::Stop => world.act(&Act::Stop(A)),
        InjectedEvent::ConfirmOff => world.act(&Act::ConfirmOff(A, B)),
    }
}

/// The daemon events that the table lists: those that begin or end a period in which the node runs without its peer.
const SHOWN_EVENTS: [&str; 10] = [
    "permit",
    "resumed-alone",
    "left-out",
    "superseded",
    "resigned",
    "split-found",
    "split-won",
    "split-lost",
    "two-owners-possible",
    "admitted",
];

/// Describes the current state of node a.
fn describe_node(world: &Simulator) -> String {
    let host = &world.site.hosts[A];
    if !host.powered {
        return "off".into();
    }
    let Some(controller) = host.controller.as_ref() else { return "no daemon".into() };

    let status = controller.status(host.local_time(world.site.now));
    let epoch = match host.announced.as_ref() {
        Some(stated) if stated.epoch.is_some() && stated.voters == 1 => "alone",
        Some(stated) if stated.epoch.is_some() => "of two",
        _ => "no epoch",
    };
    let quorum_note = if status.quorum { "" } else { ", decides nothing" };
    let resource_note = match host.kernel.running.len() {
        0 => ", runs nothing",
        2 => "",
        _ => ", runs part of it",
    };
    format!("{epoch}{quorum_note}{resource_note}")
}

/// Describes the state of node a after an event. `since` holds the number of a's events and the total time with two
/// owners, both from before the event.
fn describe_outcome(world: &Simulator, since: (usize, Duration)) -> String {
    let shown: BTreeSet<&str> = SHOWN_EVENTS.into_iter().collect();
    let mut names: Vec<&str> = Vec::new();
    for event in world.site.hosts[A].events[since.0..].iter().map(|logged| logged.event.name.as_str()) {
        if shown.contains(event) && names.last() != Some(&event) {
            names.push(event);
        }
    }

    let mut text = describe_node(world);
    if !names.is_empty() {
        text += &format!("  [{}]", names.join(", "));
    }
    if world.overlap_time() > since.1 {
        text += "  (two owners)";
    }
    text
}

fn build_table(permit: Permit, title: &str) -> String {
    let mut cells = Cells::default();
    for state in INITIAL_STATES {
        let Some(before) = build_pair(permit, state) else { continue };
        let from = format!("{}: {}", state_name(state), describe_node(&before));
        for event in INJECTED_EVENTS {
            let mut world = build_pair(permit, state).expect("the state was reachable before");
            let since = (world.site.hosts[A].events.len(), world.overlap_time());

            apply_event(&mut world, event);
            world.run(SETTLE_TIME);
            assert!(world.violations.is_empty(), "{permit:?} {state:?} {event:?}: {:?}", world.violations);
            cells.note(&from, event_name(event), describe_outcome(&world, since));
        }
    }
    format!("Permitted by {title}: {}", cells.print(""))
}

#[test]
fn every_state_and_event_of_a_lone_node_matches_the_table() {
    let texts: Vec<String> = std::thread::scope(|scope| {
        let tables: Vec<_> =
            PERMITS.map(|(permit, title)| scope.spawn(move || build_table(permit, title))).into_iter().collect();
        tables.into_iter().map(|table| table.join().expect("a table")).collect()
    });
    let header = "Going alone and meeting again (crates/core/controller/src/epoch): one of two machines, a, in every state that it can be in\n\
                with the other one, b, and how it stands with it three seconds after everything that can befall it there.\n\
                of two, alone: voters of its epoch; [what it told on the way], (two owners): some time from then on.\n\
                What ha.cf permits decides; a state that it never leads to is left out.";
    compare("alone.txt", header, &texts.join("\n"));
}
