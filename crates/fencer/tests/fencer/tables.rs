//! The transition table of a fence: the result of every event in every state.

use crate::table::{Cells, compare};
use hearth_fencer::Fence;
use hearth_types::{FenceId, Timestamp};
use std::time::Duration;

/// The ids of the running command, if any, and of the next one.
const CURRENT: FenceId = FenceId(7);
const NEXT: FenceId = FenceId(8);

/// A fence and the current time.
struct World {
    fence: Fence,
    now: Timestamp,
}

impl World {
    /// Creates a fence with one level for each of `devices`, whose first command is due after `delay` seconds.
    fn new(devices: usize, delay: u64) -> World {
        let now = Timestamp(100_000_000_000);
        let levels = (0..devices).map(|device| vec![device]).collect();
        World { fence: Fence::new(now, "b".into(), levels, Duration::from_secs(delay)), now }
    }

    /// Creates a fence with one level of two devices that must both succeed.
    fn with_joint_level() -> World {
        let now = Timestamp(100_000_000_000);
        World { fence: Fence::new(now, "b".into(), vec![vec![0, 1]], Duration::ZERO), now }
    }

    /// Issues the next command as soon as it is due.
    fn issue(mut self) -> World {
        self.now = self.fence.next_deadline(self.now).unwrap_or(self.now);
        self.fence.on_command_issued(self.now, CURRENT);
        assert!(self.fence.is_running());
        self
    }

    /// Lets `times` commands fail.
    fn failed(mut self, times: usize) -> World {
        for _ in 0..times {
            self = self.issue();
            assert!(self.fence.on_finished(self.now, CURRENT, &Err("no power".into())).is_some());
        }
        self
    }

    fn succeed(mut self) -> World {
        assert!(self.fence.on_finished(self.now, CURRENT, &Ok(String::new())).is_some());
        self
    }

    /// Schedules both devices to switch on again, and issues the command to the first.
    fn issue_power_on(mut self) -> World {
        self.fence.schedule_power_on(vec![0, 1]);
        self.fence.on_power_on_issued(self.now, CURRENT);
        self
    }

    /// Describes the state of the fence for the table.
    fn describe(&self) -> String {
        let device = |number: usize| ["the first device", "the second device"][number];
        if self.fence.confirmed().is_some() {
            let names: Vec<&str> = self.fence.level().iter().map(|index| device(*index)).collect();
            let on = match (self.fence.device(), self.fence.due_power_on()) {
                (Some(running), None) => format!("; {} switches on again", device(running)),
                (None, Some(due)) => format!("; {} is due to switch on again", device(due)),
                (None, None) => String::new(),
                other => panic!("inconsistent state: {other:?}"),
            };
            return format!("{} said that it is off{on}", names.join(" and "));
        }

        assert_eq!(self.fence.due_power_on(), None, "nothing is switched on before all have confirmed");
        match (self.fence.device(), self.fence.due(self.now), self.fence.next_deadline(self.now)) {
            (Some(running), None, None) => format!("{} is at it", device(running)),
            (None, Some(due), None) => format!("{} is due", device(due.device)),
            (None, None, Some(at)) => {
                let due = self.fence.due(at).expect("a device is due at the deadline");
                format!("{} in {} s", device(due.device), at.since(self.now).as_secs())
            }
            (None, None, None) => "nothing can be done".into(),
            other => panic!("inconsistent state: {other:?}"),
        }
    }
}

type ApplyEvent = fn(&mut World) -> Option<bool>;

const EVENTS: [(&str, ApplyEvent); 10] = [
    ("a second passes", |world| {
        world.now = world.now + Duration::from_secs(1);
        None
    }),
    ("a minute passes", |world| {
        world.now = world.now + Duration::from_secs(60);
        None
    }),
    ("(an order to what is due)", |world| {
        world.fence.on_command_issued(world.now, NEXT);
        None
    }),
    ("(an order to switch on again)", |world| {
        world.fence.on_power_on_issued(world.now, NEXT);
        None
    }),
    ("its order: done", |world| Some(world.fence.on_finished(world.now, CURRENT, &Ok(String::new())).is_some())),
    ("its order: failed", |world| Some(world.fence.on_finished(world.now, CURRENT, &Err("no power".into())).is_some())),
    ("an older order: done", |world| {
        Some(world.fence.on_finished(world.now, FenceId(3), &Ok(String::new())).is_some())
    }),
    ("an older order: failed", |world| {
        Some(world.fence.on_finished(world.now, FenceId(3), &Err("late".into())).is_some())
    }),
    ("a person wants it now", |world| {
        let levels = if world.fence.level().len() == 2 { vec![vec![0, 1]] } else { vec![vec![0], vec![1]] };
        world.fence.expedite(world.now, levels);
        None
    }),
    ("not before 30 s (loop limit)", |world| {
        world.fence.postpone(world.now + Duration::from_secs(30));
        None
    }),
];

/// R-PAIR-1, R-PAIR-2, R-PAIR-3
#[test]
fn fence_transitions_match_the_table() {
    let states: [(&str, World); 16] = [
        ("01 no device that this node can use", World::new(0, 0)),
        ("02 waits 20 s for its turn", World::new(2, 20)),
        ("03 its turn", World::new(2, 0)),
        ("04 the first device is at it", World::new(2, 0).issue()),
        ("05 the first device has failed", World::new(2, 0).failed(1)),
        ("06 the second device is at it", World::new(2, 0).failed(1).issue()),
        ("07 both have failed", World::new(2, 0).failed(2)),
        ("08 both have failed, and at it again", World::new(2, 0).failed(2).issue()),
        ("09 both have failed ten times", World::new(2, 0).failed(20)),
        ("10 confirmed", World::new(2, 0).issue().succeed()),
        ("11 only both count: the first device is at it", World::with_joint_level().issue()),
        ("12 only both count: the first device has confirmed", World::with_joint_level().issue().succeed()),
        ("13 only both count: the second device is at it", World::with_joint_level().issue().succeed().issue()),
        ("14 only both count: the second device has failed", World::with_joint_level().issue().succeed().failed(1)),
        ("15 only both count: both have confirmed", World::with_joint_level().issue().succeed().issue().succeed()),
        (
            "16 only both count: the first device switches on again",
            World::with_joint_level().issue().succeed().issue().succeed().issue_power_on(),
        ),
    ];

    let mut cells = Cells::default();
    for (state, world) in &states {
        for (event, apply) in EVENTS {
            let mut after = World { fence: world.fence.clone(), now: world.now };
            let was_handled = apply(&mut after);
            // Only the result of the fence's own command can confirm it.
            let is_newly_confirmed = after.fence.confirmed().is_some() && world.fence.confirmed().is_none();
            assert!(!is_newly_confirmed || event == "its order: done", "{state}, {event}");

            let is_unchanged = after.fence == world.fence && after.describe() == world.describe();
            let outcome = if is_unchanged || was_handled == Some(false) { "-".to_owned() } else { after.describe() };
            cells.note(state, event, outcome);
        }
    }

    let head = "One machine that must be turned off, by two devices (crates/fencer/src/fence.rs).";
    compare("fence.txt", head, &cells.print("-"));
}
