//! The life cycle of a host and its daemon: power, kills, freezes, pauses by the hypervisor, and the watchdog.

use crate::act::SwitchMode;
use crate::check::Observation;
use crate::crm::JournalFact;
use crate::host::WATCHDOG_INTERVAL;
use crate::layout::{ms, us};
use crate::mutant::Mutant;
use crate::queue::SimEvent;
use crate::world::Simulator;
use hearth_api::{Request, ResourceAction};
use hearth_controller::Input;
use hearth_types::Timestamp;
use std::time::Duration;

/// The time from power-on to the start of the daemon.
const BOOT_TIME: Duration = ms(800);

/// The time that a thawed daemon needs to reach its backlog.
const WAKE_DELAY: Duration = us(50);

/// The time for which the socket buffers (200 KB, a few hundred packets) hold incoming packets. After a longer freeze,
/// they may have overflowed.
const SOCKET_BUFFER_TIME: Duration = ms(2000);

impl Simulator {
    pub(crate) fn kill_daemon(&mut self, node: usize) {
        let now = self.site.now;
        let host = &mut self.site.hosts[node];
        // Nothing can be killed in a paused virtual machine.
        if host.powered && host.paused_at.is_none() && host.controller.is_some() {
            host.absent_since = host.absent_since.or(Some(now));
            host.discard_daemon();
            if self.site.mutant == Some(Mutant::EndsServices) {
                host.kernel.running.retain(|_, active| active.spec.address().is_some());
            }

            self.close_watchdog(node);
            self.append_journal(JournalFact::DaemonKilled(node));
            if self.site.mutant == Some(Mutant::RestartsForPeer) {
                let restart = Request::Resource { action: ResourceAction::Restart, name: "log".into(), wait: false };
                self.request((node + 1) % self.site.hosts.len(), restart);
            }
        }
    }

    pub(crate) fn power_off(&mut self, node: usize) {
        self.site.hosts[node].paused_at = None;
        self.kill_daemon(node);
        self.append_journal(JournalFact::PowerLost(node));

        self.site.stop_standby(node);
        let now = self.site.now;
        let keeps_token = self.site.mutant == Some(Mutant::FencesWithoutToken);
        if node < 2 {
            self.site.excuses.last_heartbeat_at = Default::default();
        }

        let host = &mut self.site.hosts[node];
        host.powered = false;
        host.frozen = false;
        host.kernel.lose_power(now);
        host.prober.answered_at = None;
        host.ops.clear();
        let note = host.boot_note.take();
        host.boot_note = note.filter(|_| keeps_token).and_then(|note| keep_only_fence_token(&note));
        (host.peers_seen_since_boot, host.confirmed_off_since_boot) = (0, 0);
        host.agents.started_or_stopped.clear();
        host.agents.failed_stops.clear();
        host.programs.lose_power();
        (host.adopts, host.had_other_manager) = (false, false);
        host.stored_lease_end = None;
        host.reset_at = None;
        host.slot.poisoned = false;
        self.update_direct_cable();
    }

    /// Powers a host on. Does nothing if it already has power.
    pub(crate) fn power_on(&mut self, node: usize) {
        let now = self.site.now;
        let has_watchdog = self.site.layout.watchdog.is_some();
        let host = &mut self.site.hosts[node];
        if host.powered {
            return;
        }

        host.powered = true;
        host.boots += 1;
        let wall_step_ms = host.clock.wall_step_ms;
        host.clock = crate::Clock { wall_step_ms, ..crate::Clock::boot(now, host.clock.rate) };
        if has_watchdog {
            self.schedule(WATCHDOG_INTERVAL, SimEvent::Watchdog { node });
        }
        self.update_direct_cable();
    }

    /// Lets a host boot whose power has just returned.
    pub(crate) fn schedule_boot(&mut self, node: usize) {
        self.schedule(BOOT_TIME, SimEvent::Boot { node });
        self.schedule_boot_flaps(node);
    }

    pub(crate) fn power_cycle(&mut self, node: usize) {
        let delay = match self.site.hosts[node].switch {
            SwitchMode::Works | SwitchMode::RespondsLate => ms(100),
            SwitchMode::Slow | SwitchMode::Busy => ms(5000),
            SwitchMode::Hangs | SwitchMode::Fails | SwitchMode::ProvesNothing | SwitchMode::Lies => return,
        };
        self.site.hosts[node].pending_resets += 1;
        self.schedule(delay, SimEvent::PowerCycled { node });
    }

    pub(crate) fn on_power_cycled(&mut self, node: usize) {
        self.add_to_timeline(format!("{} is switched off and on", self.site.name(node)));
        self.power_off(node);
        self.schedule_boot(node);
    }

    /// Resets the host if its armed watchdog has expired. The watchdog's timer stops while the virtual machine is
    /// paused.
    pub(crate) fn check_watchdog(&mut self, node: usize) {
        let host = &mut self.site.hosts[node];
        if !host.powered {
            return;
        }

        let resets = host.paused_at.is_none() && host.reset_at.is_some_and(|at| self.site.now >= at);
        if host.paused_at.is_some() {
            host.reset_at = host.reset_at.map(|at| at + WATCHDOG_INTERVAL);
        }

        self.observe(&Observation::WatchdogChecked { node, resets });
        if resets {
            self.add_to_timeline(format!("the watchdog resets {}", self.site.name(node)));
            return self.reboot(node);
        }
        self.schedule(WATCHDOG_INTERVAL, SimEvent::Watchdog { node });
    }

    /// Resets a host at the request of its daemon, which cannot stop `resource`.
    pub(crate) fn reset_self(&mut self, node: usize, resource: &str) {
        self.add_to_timeline(format!("{} resets itself, for it cannot stop {resource}", self.site.name(node)));
        self.reboot(node);
    }

    fn reboot(&mut self, node: usize) {
        self.power_off(node);
        self.site.hosts[node].pending_resets += 1;
        self.schedule_boot(node);
    }

    /// Pets the watchdog, unless the node's clock has passed `not_after`.
    pub(crate) fn pet_watchdog_before(&mut self, node: usize, not_after: Timestamp) {
        let host = &self.site.hosts[node];
        let idle = host.reset_at.is_some() && host.kernel.running.is_empty();
        let is_skipped = self.site.mutant == Some(Mutant::PetsOnlyOwners) && idle;
        if host.local_time(self.site.now) <= not_after && !is_skipped {
            self.pet_watchdog(node);
        }
    }

    pub(crate) fn pet_watchdog(&mut self, node: usize) {
        let Some(timeout) = self.site.layout.watchdog_reset_delay() else { return };
        let is_late = self.site.mutant == Some(Mutant::WatchdogIsLate);
        let host = &mut self.site.hosts[node];
        host.reset_at = Some(self.site.now + timeout * if is_late { 5 } else { 1 });
        let incarnation = host.incarnation;
        if std::mem::replace(&mut host.armed_incarnation, incarnation) != incarnation {
            self.schedule(ms(1), SimEvent::WatchdogArmed { node, incarnation });
        }
    }

    /// Closes the watchdog device of a daemon that has exited. As in the kernel, this pets a watchdog that is still
    /// armed one last time.
    pub(crate) fn close_watchdog(&mut self, node: usize) {
        let host = &self.site.hosts[node];
        if host.reset_at.is_some() && host.armed_incarnation == host.incarnation {
            self.pet_watchdog(node);
        }
    }

    pub(crate) fn report_watchdog_armed(&mut self, node: usize, incarnation: u64) {
        let Some(timeout) = self.site.layout.watchdog else { return };
        let host = &self.site.hosts[node];
        if host.incarnation != incarnation || host.controller.is_none() || !host.is_unfrozen() {
            return;
        }

        let driver = if self.site.layout.late_watchdog { "iTCO_wdt" } else { "simulated" }.to_owned();
        let halves_timeout = self.site.mutant == Some(Mutant::ForgetsLastPet);
        let timeout_ms = timeout.as_millis() as u32 / if halves_timeout { 2 } else { 1 };
        let status = hearth_wire::Watchdog { driver, timeout_ms, nowayout: false };
        self.feed_input(node, Input::WatchdogStatus(Ok(status)));
    }

    pub(crate) fn freeze(&mut self, node: usize) {
        let now = self.site.now;
        let host = &mut self.site.hosts[node];
        if host.controller.is_some() && !host.frozen {
            host.frozen = true;
            host.absent_since = host.absent_since.or(Some(now));
            host.refresh_deadline();
        }
    }

    pub(crate) fn thaw(&mut self, node: usize) {
        let now = self.site.now;
        let clock_stops = self.site.mutant == Some(Mutant::ClockStops);
        let host = &mut self.site.hosts[node];
        if !host.frozen || host.paused_at.is_some() {
            return;
        }

        host.frozen = false;
        host.thawed_at = now;
        let frozen_at = host.absent_since.take().unwrap_or(now);
        if clock_stops {
            host.clock.skip_pause(now, now.since(frozen_at));
            let local = host.clock.to_local(now);
            host.stored_lease_end = host.stored_lease_end.map(|_| local);
        }
        self.schedule_backlog_delivery(node, now.since(frozen_at));
    }

    /// Schedules the delivery of the backlog after a freeze. Packets may have been lost to full buffers, and the
    /// daemon's timers may fire first.
    fn schedule_backlog_delivery(&mut self, node: usize, absence: Duration) {
        let host = &mut self.site.hosts[node];
        if absence > SOCKET_BUFFER_TIME && host.rng.chance(500) {
            host.backlog.retain(|input| !matches!(input, Input::Packet { .. }));
        }

        if host.rng.chance(500) {
            self.feed_input(node, Input::Deadline);
        }

        let host = &mut self.site.hosts[node];
        if host.controller.is_none() {
            return;
        }
        host.is_waking = true;
        let incarnation = host.incarnation;
        self.schedule(WAKE_DELAY, SimEvent::Wake { node, incarnation });
    }

    /// Delivers the inputs that have queued up during a freeze.
    pub(crate) fn process_backlog(&mut self, node: usize, incarnation: u64) {
        let host = &mut self.site.hosts[node];
        if host.incarnation != incarnation || !host.is_waking {
            return;
        }

        host.is_waking = false;
        for input in std::mem::take(&mut host.backlog) {
            self.feed_input(node, input);
        }
        if std::mem::take(&mut self.site.hosts[node].disk.completed_while_frozen) {
            self.complete_write(node);
        }
        self.site.hosts[node].refresh_deadline();
    }

    pub(crate) fn pause_vm(&mut self, node: usize) {
        let now = self.site.now;
        let host = &mut self.site.hosts[node];
        if host.powered && host.paused_at.is_none() {
            host.paused_at = Some(now);
            host.refresh_deadline();
            // In a pair with fence devices, a paused node needs no excuse, because its peer takes over only after
            // fencing it.
            if !(self.site.is_pair() && self.site.layout.stonith) {
                self.site.excuses.excuse_undetectable_owner(node, self.site.layout.relies_on_watchdog());
            }
        }
    }

    pub(crate) fn resume_vm(&mut self, node: usize) {
        let now = self.site.now;
        let host = &mut self.site.hosts[node];
        let Some(since) = host.paused_at.take() else { return };

        let pause_duration = now.since(since);
        host.clock.skip_pause(now, pause_duration);
        // The kernel's timers were stopped together with the virtual machine.
        for until in host.kernel.gate.values_mut() {
            *until = *until + pause_duration;
        }
        for active in host.kernel.running.values_mut() {
            active.expires = active.expires.map(|at| at + pause_duration);
        }
        host.kernel.anycast.values_mut().for_each(|expires| *expires = *expires + pause_duration);

        host.thawed_at = now;
        if !host.frozen {
            self.schedule_backlog_delivery(node, pause_duration);
        }
    }
}

/// Returns a boot note that retains only the node's permission to fence (`may_fence`) and its disk state.
fn keep_only_fence_token(note: &str) -> Option<String> {
    let mut note: serde_json::Value = serde_json::from_str(note).ok()?;
    let fields = note.as_object_mut()?;
    fields.retain(|name, _| name == "may_fence" || name == "disk");
    fields.insert("started".to_owned(), serde_json::Value::Array(Vec::new()));
    Some(note.to_string())
}
