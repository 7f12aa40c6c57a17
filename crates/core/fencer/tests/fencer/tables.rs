//! The transition table of a fence: the result of every event in every state.

use crate::table::{Cells, compare};
use hearth_fencer::Fence;
use hearth_types::{FenceId, Timestamp};
use std::time::Duration;

/// The id of the command that is running, if there is one.
const CURRENT_COMMAND: FenceId = FenceId(7);
const NEXT_COMMAND: FenceId = FenceId(8);

/// A fence and the current time.
struct FenceFixture {
    fence: Fence,
    now: Timestamp,
}

impl FenceFixture {
    /// Creates a fence with one level for each of `devices`, whose first command is due after `delay` seconds.
    fn new(devices: usize, delay: u64) -> FenceFixture {
        let now = Timestamp(100_000_000_000);
        let levels = (0..devices).map(|device| vec![device]).collect();
        FenceFixture { fence: Fence::new(now, "b".into(), levels, Duration::from_secs(delay)), now }
    }

    /// Creates a fence with one level of two devices that must both succeed.
    fn with_joint_level() -> FenceFixture {
        let now = Timestamp(100_000_000_000);
        FenceFixture { fence: Fence::new(now, "b".into(), vec![vec![0, 1]], Duration::ZERO), now }
    }

    /// Issues the next command as soon as it is due.
    fn issue_command(mut self) -> FenceFixture {
        self.now = self.fence.next_deadline(self.now).unwrap_or(self.now);
        self.fence.on_command_issued(self.now, CURRENT_COMMAND);
        assert!(self.fence.is_running());
        self
    }

    /// Lets `times` commands fail.
    fn fail_commands(mut self, times: usize) -> FenceFixture {
        for _ in 0..times {
            self = self.issue_command();
            assert!(self.fence.on_command_finished(self.now, CURRENT_COMMAND, &Err("no power".into())).is_some());
        }
        self
    }

    fn succeed_command(mut self) -> FenceFixture {
        assert!(self.fence.on_command_finished(self.now, CURRENT_COMMAND, &Ok(String::new())).is_some());
        self
    }

    /// Schedules both devices to switch on again, and issues the command to the first.
    fn issue_power_on(mut self) -> FenceFixture {
        self.fence.schedule_power_on(vec![0, 1]);
        self.fence.on_power_on_issued(self.now, CURRENT_COMMAND);
        self
    }

    /// Describes the state of the fence for the table.
    fn describe_state(&self) -> String {
        let device = |number: usize| ["the first device", "the second device"][number];
        if self.fence.confirmed().is_some() {
            let names: Vec<&str> = self.fence.current_level_devices().iter().map(|index| device(*index)).collect();
            let on = match (self.fence.running_device(), self.fence.due_power_on()) {
                (Some(running), None) => format!("; {} switches on again", device(running)),
                (None, Some(due)) => format!("; {} is due to switch on again", device(due)),
                (None, None) => String::new(),
                other => panic!("inconsistent state: {other:?}"),
            };
            return format!("{} said that it is off{on}", names.join(" and "));
        }

        assert_eq!(self.fence.due_power_on(), None, "nothing is switched on before all have confirmed");
        match (self.fence.running_device(), self.fence.due_device(self.now), self.fence.next_deadline(self.now)) {
            (Some(running), None, None) => format!("{} is at it", device(running)),
            (None, Some(due), None) => format!("{} is due", device(due.device)),
            (None, None, Some(at)) => {
                let due = self.fence.due_device(at).expect("a device is due at the deadline");
                format!("{} in {} s", device(due.device), at.since(self.now).as_secs())
            }
            (None, None, None) => "nothing can be done".into(),
            other => panic!("inconsistent state: {other:?}"),
        }
    }
}

type ApplyEvent = fn(&mut FenceFixture) -> Option<bool>;

const FENCE_EVENTS: [(&str, ApplyEvent); 10] = [
    ("a second passes", |world| {
        world.now = world.now + Duration::from_secs(1);
        None
    }),
    ("a minute passes", |world| {
        world.now = world.now + Duration::from_secs(60);
        None
    }),
    ("(an order to what is due)", |world| {
        world.fence.on_command_issued(world.now, NEXT_COMMAND);
        None
    }),
    ("(an order to switch on again)", |world| {
        world.fence.on_power_on_issued(world.now, NEXT_COMMAND);
        None
    }),
    ("its order: done", |world| {
        Some(world.fence.on_command_finished(world.now, CURRENT_COMMAND, &Ok(String::new())).is_some())
    }),
    ("its order: failed", |world| {
        Some(world.fence.on_command_finished(world.now, CURRENT_COMMAND, &Err("no power".into())).is_some())
    }),
    ("an older order: done", |world| {
        Some(world.fence.on_command_finished(world.now, FenceId(3), &Ok(String::new())).is_some())
    }),
    ("an older order: failed", |world| {
        Some(world.fence.on_command_finished(world.now, FenceId(3), &Err("late".into())).is_some())
    }),
    ("a person wants it now", |world| {
        let levels =
            if world.fence.current_level_devices().len() == 2 { vec![vec![0, 1]] } else { vec![vec![0], vec![1]] };
        world.fence.make_due_now(world.now, levels);
        None
    }),
    ("not before 30 s (loop limit)", |world| {
        world.fence.postpone_until(world.now + Duration::from_secs(30));
        None
    }),
];

/// Compares every transition of a fence with the stored table. It covers levels, delays and retries (R-PAIR-1,
/// R-PAIR-2, R-PAIR-3).
#[test]
fn fence_transitions_match_the_table() {
    let states: [(&str, FenceFixture); 16] = [
        ("01 no device that this node can use", FenceFixture::new(0, 0)),
        ("02 waits 20 s for its turn", FenceFixture::new(2, 20)),
        ("03 its turn", FenceFixture::new(2, 0)),
        ("04 the first device is at it", FenceFixture::new(2, 0).issue_command()),
        ("05 the first device has failed", FenceFixture::new(2, 0).fail_commands(1)),
        ("06 the second device is at it", FenceFixture::new(2, 0).fail_commands(1).issue_command()),
        ("07 both have failed", FenceFixture::new(2, 0).fail_commands(2)),
        ("08 both have failed, and at it again", FenceFixture::new(2, 0).fail_commands(2).issue_command()),
        ("09 both have failed ten times", FenceFixture::new(2, 0).fail_commands(20)),
        ("10 confirmed", FenceFixture::new(2, 0).issue_command().succeed_command()),
        ("11 only both count: the first device is at it", FenceFixture::with_joint_level().issue_command()),
        (
            "12 only both count: the first device has confirmed",
            FenceFixture::with_joint_level().issue_command().succeed_command(),
        ),
        (
            "13 only both count: the second device is at it",
            FenceFixture::with_joint_level().issue_command().succeed_command().issue_command(),
        ),
        (
            "14 only both count: the second device has failed",
            FenceFixture::with_joint_level().issue_command().succeed_command().fail_commands(1),
        ),
        (
            "15 only both count: both have confirmed",
            FenceFixture::with_joint_level().issue_command().succeed_command().issue_command().succeed_command(),
        ),
        (
            "16 only both count: the first device switches on again",
            FenceFixture::with_joint_level()
                .issue_command()
                .succeed_command()
                .issue_command()
                .succeed_command()
                .issue_power_on(),
        ),
    ];

    let mut cells = Cells::default();
    for (state, world) in &states {
        for (event, apply) in FENCE_EVENTS {
            let mut after = FenceFixture { fence: world.fence.clone(), now: world.now };
            let was_handled = apply(&mut after);
            // Only the result of the fence's own command can confirm it.
            let is_newly_confirmed = after.fence.confirmed().is_some() && world.fence.confirmed().is_none();
            assert!(!is_newly_confirmed || event == "its order: done", "{state}, {event}");

            let is_unchanged = after.fence == world.fence && after.describe_state() == world.describe_state();
            let outcome =
                if is_unchanged || was_handled == Some(false) { "-".to_owned() } else { after.describe_state() };
            cells.note(state, event, outcome);
        }
    }

    let head = "One machine that must be turned off, by two devices (crates/core/fencer/src/fence.rs).";
    compare("fence.txt", head, &cells.print("-"));
}
