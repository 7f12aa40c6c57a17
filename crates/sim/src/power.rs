//! The life of a machine and its daemon: power, kills, freezes, a hypervisor's pauses, and the watchdog.

use crate::act::SwitchMode;
use crate::check::Seen;
use crate::crm::Fact;
use crate::layout::{ms, us};
use crate::mutant::Mutant;
use crate::queue::What;
use crate::world::World;
use hearth_control::{Request, ResourceAction};
use hearth_controller::Input;
use hearth_types::Timestamp;
use std::time::Duration;

/// How long a machine needs from power to its daemon.
pub(crate) const BOOT: Duration = ms(800);

/// How long a daemon that was thawed needs to come to the first thing that waited.
const WAKES_IN: Duration = us(50);

/// How often a watchdog looks: so late it resets at most.
pub(crate) const WATCHDOG_EVERY: Duration = ms(100);

/// For how long sockets hold what comes while nobody reads: 200 KB, some hundred packets; after a longer freeze they may have
/// been too small.
const BUFFERS_LAST: Duration = ms(2000);

impl World {
    pub(crate) fn kill(&mut self, node: usize) {
        let now = self.site.now;
        let machine = &mut self.site.machines[node];
        // In a guest that stands still nobody can do anything.
        if machine.powered && machine.paused.is_none() && machine.controller.is_some() {
            machine.absent_since = machine.absent_since.or(Some(now));
            machine.lose_daemon();
            if self.site.mutant == Some(Mutant::EndsServices) {
                machine.kernel.running.retain(|_, active| active.spec.address().is_some());
            }
            self.close_watchdog(node);
            self.log(Fact::DaemonKilled(node));
            if self.site.mutant == Some(Mutant::RestartsForPeer) {
                let restart = Request::Resource { action: ResourceAction::Restart, name: "log".into(), wait: false };
                self.request((node + 1) % self.site.machines.len(), restart);
            }
        }
    }

    pub(crate) fn power_off(&mut self, node: usize) {
        self.site.machines[node].paused = None;
        self.kill(node);
        self.log(Fact::PowerLost(node));
        let now = self.site.now;
        let keeps_token = self.site.mutant == Some(Mutant::FencesWithoutToken);
        if node < 2 {
            self.site.excuse.heard_at = Default::default();
        }
        let machine = &mut self.site.machines[node];
        machine.powered = false;
        machine.frozen = false;
        machine.kernel.forget(now);
        machine.ops.clear();
        machine.volatile = machine.volatile.take().and_then(|note| keeps_token.then(|| token_of(&note)).flatten());
        (machine.heard_since_boot, machine.told_off_since_boot) = (0, 0);
        machine.agents.tried.clear();
        machine.agents.failed_stops.clear();
        machine.programs.lose_power();
        machine.adopts = false;
        machine.lease = None;
        machine.reset_at = None;
        machine.slot.poisoned = false;
    }

    /// Power on; nothing if it is on.
    pub(crate) fn power_on(&mut self, node: usize) {
        let now = self.site.now;
        let watched = self.site.layout.watchdog.is_some();
        let machine = &mut self.site.machines[node];
        if machine.powered {
            return;
        }
        machine.powered = true;
        machine.boots += 1;
        let wall_step_ms = machine.clock.wall_step_ms;
        machine.clock = crate::Clock { wall_step_ms, ..crate::Clock::boot(now, machine.clock.rate) };
        if watched {
            self.push(WATCHDOG_EVERY, What::Watchdog { node });
        }
    }

    pub(crate) fn power_cycle(&mut self, node: usize) {
        let after = match self.site.machines[node].switch {
            SwitchMode::Works | SwitchMode::SaysLate => ms(100),
            SwitchMode::Slow => ms(5000),
            SwitchMode::Hangs | SwitchMode::Fails | SwitchMode::ProvesNothing | SwitchMode::Lies => return,
        };
        self.site.machines[node].switching += 1;
        self.push(after, What::Switched { node });
    }

    pub(crate) fn switched(&mut self, node: usize) {
        self.tell(format!("{} is switched off and on", self.site.name(node)));
        self.power_off(node);
        self.push(BOOT, What::Boot { node });
    }

    /// An armed watchdog resets a machine that does not pet it. Its clock stands still with the guest's.
    pub(crate) fn watchdog(&mut self, node: usize) {
        let machine = &mut self.site.machines[node];
        if !machine.powered {
            return;
        }
        let resets = machine.paused.is_none() && machine.reset_at.is_some_and(|at| self.site.now >= at);
        if machine.paused.is_some() {
            machine.reset_at = machine.reset_at.map(|at| at + WATCHDOG_EVERY);
        }
        self.see(&Seen::WatchdogLooks { node, resets });
        if resets {
            self.tell(format!("the watchdog resets {}", self.site.name(node)));
            return self.reboot(node);
        }
        self.push(WATCHDOG_EVERY, What::Watchdog { node });
    }

    /// Its kernel resets a machine, because its daemon says so.
    pub(crate) fn reset_self(&mut self, node: usize, what: &str) {
        self.tell(format!("{} resets itself, for it cannot stop {what}", self.site.name(node)));
        self.reboot(node);
    }

    fn reboot(&mut self, node: usize) {
        self.power_off(node);
        self.site.machines[node].switching += 1;
        self.push(BOOT, What::Boot { node });
    }

    /// What was ordered too long ago is dropped.
    pub(crate) fn pet_until(&mut self, node: usize, not_after: Timestamp) {
        let machine = &self.site.machines[node];
        let idle = machine.reset_at.is_some() && machine.kernel.running.is_empty();
        let broken = self.site.mutant == Some(Mutant::PetsOnlyOwners) && idle;
        if machine.local(self.site.now) <= not_after && !broken {
            self.pet(node);
        }
    }

    pub(crate) fn pet(&mut self, node: usize) {
        let Some(span) = self.site.layout.reset_after() else { return };
        let late = self.site.mutant == Some(Mutant::WatchdogIsLate);
        let machine = &mut self.site.machines[node];
        machine.reset_at = Some(self.site.now + span * if late { 5 } else { 1 });
        let run = machine.run;
        if std::mem::replace(&mut machine.told_armed, run) != run {
            self.push(ms(1), What::Armed { node, run });
        }
    }

    /// A daemon has ended, and the kernel closes what it had open: a watchdog that nobody has ended is petted once more.
    pub(crate) fn close_watchdog(&mut self, node: usize) {
        let machine = &self.site.machines[node];
        if machine.reset_at.is_some() && machine.told_armed == machine.run {
            self.pet(node);
        }
    }

    pub(crate) fn armed(&mut self, node: usize, run: u64) {
        let Some(timeout) = self.site.layout.watchdog else { return };
        let machine = &self.site.machines[node];
        if machine.run != run || machine.controller.is_none() || !machine.stands() {
            return;
        }
        let driver = if self.site.layout.late_watchdog { "iTCO_wdt" } else { "simulated" }.to_owned();
        let forgets = self.site.mutant == Some(Mutant::ForgetsLastPet);
        let timeout_ms = timeout.as_millis() as u32 / if forgets { 2 } else { 1 };
        let seen = hearth_wire::Watchdog { driver, timeout_ms, nowayout: false };
        self.feed(node, Input::WatchdogSeen(Ok(seen)));
    }

    pub(crate) fn freeze(&mut self, node: usize) {
        let now = self.site.now;
        let machine = &mut self.site.machines[node];
        if machine.controller.is_some() && !machine.frozen {
            machine.frozen = true;
            machine.absent_since = machine.absent_since.or(Some(now));
            machine.ask_deadline();
        }
    }

    pub(crate) fn thaw(&mut self, node: usize) {
        let now = self.site.now;
        let stops = self.site.mutant == Some(Mutant::ClockStops);
        let machine = &mut self.site.machines[node];
        if !machine.frozen || machine.paused.is_some() {
            return;
        }
        machine.frozen = false;
        machine.thawed_at = now;
        let frozen_at = machine.absent_since.take().unwrap_or(now);
        if stops {
            machine.clock.lose(now, now.since(frozen_at));
            let local = machine.clock.local(now);
            machine.lease = machine.lease.map(|_| local);
        }
        self.wake(node, now.since(frozen_at));
    }

    /// What waited for a daemon is told to it, as far as buffers held it; its own timers may come first.
    fn wake(&mut self, node: usize, away: Duration) {
        let machine = &mut self.site.machines[node];
        if away > BUFFERS_LAST && machine.rng.chance(500) {
            machine.backlog.retain(|input| !matches!(input, Input::Packet { .. }));
        }
        if machine.rng.chance(500) {
            self.feed(node, Input::Deadline);
        }
        let machine = &mut self.site.machines[node];
        if machine.controller.is_none() {
            return;
        }
        machine.drowsy = true;
        let run = machine.run;
        self.push(WAKES_IN, What::Awake { node, run });
    }

    /// It has come to what waited.
    pub(crate) fn awake(&mut self, node: usize, run: u64) {
        let machine = &mut self.site.machines[node];
        if machine.run != run || !machine.drowsy {
            return;
        }
        machine.drowsy = false;
        for input in std::mem::take(&mut machine.backlog) {
            self.feed(node, input);
        }
        if std::mem::take(&mut self.site.machines[node].disk.ended) {
            self.written(node);
        }
        self.site.machines[node].ask_deadline();
    }

    pub(crate) fn pause(&mut self, node: usize) {
        let now = self.site.now;
        let machine = &mut self.site.machines[node];
        if machine.powered && machine.paused.is_none() {
            machine.paused = Some(now);
            machine.ask_deadline();
            // A fence device covers a paused guest of a pair, which takes over only after the fence.
            if !(self.site.is_pair() && self.site.layout.stonith) {
                self.site.excuse.overlooks(node);
            }
        }
    }

    pub(crate) fn resume(&mut self, node: usize) {
        let now = self.site.now;
        let machine = &mut self.site.machines[node];
        let Some(since) = machine.paused.take() else { return };
        let span = now.since(since);
        machine.clock.lose(now, span);
        // The kernel's own clocks stood still with the guest.
        for until in machine.kernel.gate.values_mut() {
            *until = *until + span;
        }
        for active in machine.kernel.running.values_mut() {
            active.expires = active.expires.map(|at| at + span);
        }
        machine.kernel.anycast.values_mut().for_each(|expires| *expires = *expires + span);
        machine.thawed_at = now;
        if !machine.frozen {
            self.wake(node, span);
        }
    }
}

/// A note of /run of which nothing is left but the right to fence.
fn token_of(note: &str) -> Option<String> {
    let mut note: serde_json::Value = serde_json::from_str(note).ok()?;
    let fields = note.as_object_mut()?;
    fields.retain(|name, _| name == "may_fence" || name == "disk");
    fields.insert("started".to_owned(), serde_json::Value::Array(Vec::new()));
    Some(note.to_string())
}
