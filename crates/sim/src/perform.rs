//! Applies acts to the world, and dispatches the scheduled events.

use crate::act::Act;
use crate::agent::AgentFault;
use crate::check::Observation;
use crate::disk::DiskMode;
use crate::kernel::ActiveResource;
use crate::layout::ms;
use crate::mutant::Mutant;
use crate::network::LinkQuality;
use crate::queue::SimEvent;
use crate::third_machines::RouterMode;
use crate::world::Simulator;
use hearth_api::{GroupSelector, Request};
use hearth_controller::{AddressChange, Input};
use hearth_types::ResourceId;
use std::time::Duration;

/// The interval at which [`Mutant::MovesForever`] repeats every command.
const REPEAT_INTERVAL: Duration = ms(150);

impl Simulator {
    /// Applies a fault or command. An act that does not apply at this moment, such as thawing a node that is not
    /// frozen, has no effect.
    pub fn act(&mut self, act: &Act) {
        let text = act.text(&self.site.layout);
        self.add_to_timeline(text);
        self.observe(&Observation::Act(act));
        if self.site.mutant == Some(Mutant::StaleStatus) {
            self.capture_stale_status();
        }

        self.site.excuses.state_was_lost |= matches!(act, Act::LoseState(_) | Act::Restore(_));
        self.site.excuses.had_duplicate |= matches!(act, Act::Duplicate(_, true));

        match act {
            Act::Start(node) => self.start_daemon(*node),
            Act::Kill(node) => self.kill_daemon(*node),
            Act::PowerOff(node) => self.power_off(*node),
            Act::PowerCycle(node) => self.power_cycle(*node),
            Act::Switch(node, mode) => self.site.hosts[*node].switch = *mode,
            Act::Supply(node, side, mode) => self.site.hosts[*node].strips[*side].mode = *mode,
            Act::Freeze(node) => self.freeze(*node),
            Act::Thaw(node) => self.thaw(*node),
            Act::DropHeartbeats(node, drops) => self.site.hosts[*node].drops_heartbeats = *drops,
            Act::OccupyPort(node, taken) => self.set_port_taken(*node, *taken),
            Act::Pause(node) => self.pause_vm(*node),
            Act::Resume(node) => self.resume_vm(*node),
            Act::Ping(node, is_reachable) => self.site.hosts[*node].pingable = *is_reachable,
            Act::SilentPort { node, link, is_silent } => self.site.hosts[*node].silent_ports[*link] = *is_silent,
            Act::Router(mode) => self.site.router = *mode,
            Act::Path(node, mode) => self.site.hosts[*node].slot.path = *mode,
            Act::Disk(node, mode) => self.site.hosts[*node].disk.mode = *mode,
            Act::LoseState(node) => self.lose_state(*node),
            Act::Backup(node) => {
                let disk = &mut self.site.hosts[*node].disk;
                disk.backup = Some((disk.state.clone(), disk.log.clone()));
            }
            Act::Restore(node) => self.restore_backup(*node),
            Act::AgentFailureRate(node, permille) => self.site.hosts[*node].agents.failure_permille = *permille,
            Act::StepClock(node, seconds) => {
                self.site.hosts[*node].clock.wall_step_ms += seconds * 1000;
                self.report_wall_clock(*node);
            }
            Act::WrongKey(node, wrong) => self.site.hosts[*node].wrong_key = *wrong,
            Act::InstallPackage(node, version) => self.site.hosts[*node].package_version = *version,
            Act::Deadtime(node, deadtime) => self.set_deadtime(*node, *deadtime),
            Act::Duplicate(node, exists) => self.set_duplicate(*node, *exists),
            Act::Feature(node, act) => self.act_on_feature(*node, act),
            Act::Cut { .. }
            | Act::Split(_)
            | Act::Heal
            | Act::Pull { .. }
            | Act::Plug { .. }
            | Act::Loss { .. }
            | Act::Delay { .. }
            | Act::Garble { .. }
            | Act::Replay(_) => self.act_on_network(act),
            Act::Agent { .. } | Act::ResourceDies { .. } | Act::StartByHand { .. } => self.act_on_resource(act),
            Act::Standby(_)
            | Act::Takeover(_)
            | Act::Failback(_)
            | Act::Clear(_)
            | Act::Release(..)
            | Act::Fence(..)
            | Act::ConfirmOff(..)
            | Act::Stop(_)
            | Act::Reload(..)
            | Act::SetNodeList(..)
            | Act::NodeAdd(..)
            | Act::NodeRemove(..) => self.run_command(act),
        }
    }

    fn capture_stale_status(&mut self) {
        for node in self.site.nodes() {
            if self.site.hosts[node].stale_status.is_none() {
                self.site.hosts[node].stale_status = self.site.status(node);
            }
        }
    }

    fn act_on_network(&mut self, act: &Act) {
        let network = &mut self.site.network;
        match act {
            Act::Cut { from, to, link } => {
                network.cut.insert((*from, *to, *link));
            }
            Act::Split(side) => {
                for member in side {
                    for other in (0..self.site.hosts.len()).filter(|other| !side.contains(other)) {
                        for link in 0..self.site.layout.links.len() {
                            network.cut.extend([(*member, other, link), (other, *member, link)]);
                        }
                    }
                }
            }
            Act::Heal => {
                network.heal();
                self.site.router = RouterMode::Works;
                for node in self.site.nodes() {
                    self.site.hosts[node].drops_heartbeats = false;
                    self.site.hosts[node].silent_ports.fill(false);
                    self.set_port_taken(node, false);
                }
            }
            Act::Pull { node, link } => self.set_plugged(*node, *link, false),
            Act::Plug { node, link } => self.set_plugged(*node, *link, true),
            Act::Loss { link, permille } => network.quality[*link].loss = *permille,
            Act::Delay { link, delay } => network.quality[*link].delay = *delay,
            Act::Garble { link, permille } => {
                let quality = &mut network.quality[*link];
                *quality = LinkQuality { duplicate: *permille, corrupt: *permille, reorder: *permille, ..*quality };
            }
            Act::Replay(permille) => network.replay_permille = *permille,
            _ => {}
        }
    }

    fn set_port_taken(&mut self, node: usize, taken: bool) {
        if std::mem::replace(&mut self.site.hosts[node].port_taken, taken) != taken {
            self.report_port_state(node);
        }
    }

    fn act_on_resource(&mut self, act: &Act) {
        let now = self.site.now;
        match act {
            Act::Agent { node, resource, fault } => {
                let id = ResourceId::from(resource.as_str());
                let faults = &mut self.site.hosts[*node].agents.faults;
                match fault {
                    Some(fault) => {
                        faults.insert(id.clone(), *fault);
                        if matches!(
                            fault,
                            AgentFault::ReportsRunning | AgentFault::ReportsStopped | AgentFault::LacksStatus
                        ) {
                            self.site.excuses.misreported.insert(id);
                        }
                    }
                    None => {
                        faults.remove(&id);
                    }
                }
            }
            Act::ResourceDies { node, resource } => {
                let id = ResourceId::from(resource.as_str());
                let kernel = &mut self.site.hosts[*node].kernel;
                let is_address = kernel.running.get(&id).is_some_and(|active| active.spec.address().is_some());
                kernel.remove(now, &id);
                if crate::database::is_database(&id) {
                    self.site.stop_standby(*node);
                }
                if is_address {
                    self.feed_input(*node, Input::AddressChanged { resource: id, change: AddressChange::Removed });
                }
            }
            Act::StartByHand { node, resource } => {
                let id = ResourceId::from(resource.as_str());
                let spec = self.site.layout.resources().into_iter().find(|spec| spec.id == id);
                if let Some(spec) = spec.filter(|_| self.site.hosts[*node].is_kernel_running()) {
                    self.site.excuses.started_by_hand.insert(id.clone());
                    let running = &mut self.site.hosts[*node].kernel.running;
                    running.entry(id).or_insert(ActiveResource { spec, expires: None });
                }
            }
            _ => {}
        }
    }

    fn run_command(&mut self, act: &Act) {
        let (node, request) = match act {
            Act::Standby(node) => (*node, Request::Standby { which: GroupSelector::All, wait: true }),
            Act::Takeover(node) => (*node, Request::Takeover { which: GroupSelector::All, wait: true }),
            Act::Failback(node) => (*node, Request::Failback { wait: true }),
            Act::Clear(node) => (*node, Request::Clear { resource: None }),
            Act::Release(node, name) => (*node, Request::Release { name: name.clone() }),
            Act::Fence(node, other) => (*node, Request::Fence { node: self.site.name(*other).to_owned() }),
            Act::ConfirmOff(node, other) => (*node, Request::ConfirmOff { node: self.site.name(*other).to_owned() }),
            Act::Stop(node) => (*node, Request::Stop),
            Act::NodeAdd(node, other) => {
                let name = self.site.name(*other).to_owned();
                (*node, Request::NodeAdd { node: name, ucast: Vec::new() })
            }
            Act::NodeRemove(node, other) => (*node, Request::NodeRemove { node: self.site.name(*other).to_owned() }),
            Act::Reload(node, variant) => return self.reload_variant(*node, *variant),
            Act::SetNodeList(node, nodes) => return self.set_node_list(*node, nodes),
            _ => return,
        };

        if self.site.mutant == Some(Mutant::MovesForever) {
            let other = (node + 1) % self.site.hosts.len();
            self.schedule(
                REPEAT_INTERVAL,
                SimEvent::RepeatRequest { node: other, request: request.clone(), remaining: 1000 },
            );
        }
        self.request(node, request);
    }

    fn lose_state(&mut self, node: usize) {
        self.kill_daemon(node);
        let host = &mut self.site.hosts[node];
        host.disk.erase();
        host.versions = Default::default();
        host.programs.hooks_on_disk.clear();
    }

    fn restore_backup(&mut self, node: usize) {
        let Some((state, log)) = self.site.hosts[node].disk.backup.clone() else { return };
        self.kill_daemon(node);
        let disk = &mut self.site.hosts[node].disk;
        (disk.state, disk.log, disk.is_restored) = (state, log, true);
    }

    fn set_duplicate(&mut self, node: usize, exists: bool) {
        let bit = 1 << node;
        if exists && self.duplicated_nodes & bit == 0 {
            self.duplicated_nodes |= bit;
            self.schedule(ms(50), SimEvent::DuplicateHeartbeat { node });
        } else if !exists {
            self.duplicated_nodes &= !bit;
            self.last_heartbeats[node] = None;
        }
    }

    pub(crate) fn dispatch_event(&mut self, event: SimEvent) {
        match event {
            SimEvent::Packet { from, to, link, payload, replayed } => {
                self.deliver_packet(from, to, link, payload, replayed)
            }
            SimEvent::WriteCompletes { node, incarnation } => {
                let host = &mut self.site.hosts[node];
                let never_completes = host.disk.mode == DiskMode::NeverCompletes;
                let is_hidden = host.disk.mode == DiskMode::Full && self.site.mutant == Some(Mutant::HidesFullDisk);
                if host.incarnation == incarnation && host.disk.is_writing && (never_completes || is_hidden) {
                    self.schedule(ms(100), SimEvent::WriteCompletes { node, incarnation });
                } else if host.incarnation == incarnation && host.disk.is_writing {
                    if host.is_unfrozen() {
                        self.complete_write(node);
                    } else {
                        host.disk.completed_while_frozen = true;
                    }
                }
            }
            SimEvent::OpDone { node, key } => {
                if self.site.hosts[node].paused_at.is_some() {
                    self.schedule(ms(50), SimEvent::OpDone { node, key });
                } else {
                    self.finish_operation(node, key);
                }
            }
            SimEvent::ResultsDue { node } => self.deliver_results(node),
            SimEvent::Duties { node, incarnation } => self.on_duties_timer(node, incarnation),
            SimEvent::DatabaseTick => self.tick_database(),
            SimEvent::AddressArrives { ip, node } => _ = self.site.provider_assignments.insert(ip, node),
            SimEvent::InterfacesFound { node, incarnation, addresses } => {
                if self.site.hosts[node].incarnation == incarnation {
                    self.report_interfaces_of(node, addresses);
                }
            }
            SimEvent::Install { node, incarnation } => self.attempt_installation(node, incarnation),
            SimEvent::DriverCheck(check) => self.run_driver_monitor(check),
            SimEvent::Probe { node } => self.send_probes(node),
            SimEvent::Ping { node, incarnation } => self.send_pings(node, incarnation),
            SimEvent::RoundEnds { node, round } => self.end_round(node, round),
            SimEvent::ThirdMachineAnswers { node, incarnation } => self.on_third_machine_answer(node, incarnation),
            SimEvent::AddressExpiry { node, resource } => self.expire_address(node, resource),
            SimEvent::DuplicateHeartbeat { node } => self.send_duplicate_heartbeat(node),
            SimEvent::Watchdog { node } => self.check_watchdog(node),
            SimEvent::WatchdogArmed { node, incarnation } => self.report_watchdog_armed(node, incarnation),
            SimEvent::PowerCycled { node } => self.on_power_cycled(node),
            SimEvent::Fenced { node } => self.on_fence_takes_effect(node),
            SimEvent::FenceDelivered { node, incarnation, id, target } => {
                self.deliver_fence_command(node, (incarnation, id), target)
            }
            SimEvent::StripSwitches { node, side, on } => self.on_strip_switched(node, side, on),
            SimEvent::FenceResponse { node, incarnation, id, result, duration } => {
                if self.site.hosts[node].incarnation == incarnation {
                    self.feed_input(node, Input::FenceFinished { id, result, duration });
                }
            }
            SimEvent::AlertDone { node, incarnation, id } => {
                if self.site.hosts[node].incarnation == incarnation {
                    self.feed_input(node, Input::AlertFinished { id, result: Ok(String::new()), duration: ms(20) });
                }
            }
            SimEvent::Planned { node, incarnation, number } if self.site.hosts[node].incarnation == incarnation => {
                self.feed_input(node, Input::Planned { number });
            }
            SimEvent::Reviewed { node, incarnation, report } if self.site.hosts[node].incarnation == incarnation => {
                self.feed_input(node, Input::Reviewed(report));
            }
            SimEvent::Planned { .. } | SimEvent::Reviewed { .. } => {}
            SimEvent::ChangeNodeList(change) => self.advance_node_list_change(*change),
            SimEvent::SlotPoll { node, incarnation } => self.poll_slot(node, incarnation),
            SimEvent::SlotResult { node, incarnation, result } => self.report_slot_read(node, incarnation, result),
            SimEvent::LockAttempt { node, incarnation, wakeup } => self.begin_lock_attempt(node, incarnation, wakeup),
            SimEvent::LockAccess { node, incarnation } => self.continue_lock_attempt(node, incarnation),
            SimEvent::LockResult { node, incarnation, result } => self.report_lock_result(node, incarnation, result),
            SimEvent::PillTimeout { node, incarnation, id } => self.on_pill_timeout(node, incarnation, id),
            SimEvent::Boot { node } => {
                self.site.hosts[node].pending_resets -= 1;
                self.start_daemon(node);
            }
            SimEvent::BootFlap { node, is_up } => self.on_boot_flap(node, is_up),
            SimEvent::Wake { node, incarnation } => self.process_backlog(node, incarnation),
            SimEvent::RepeatRequest { node, request, remaining } => {
                self.request(node, request.clone());
                if remaining > 0 {
                    let node = (node + 1) % self.site.hosts.len();
                    self.schedule(REPEAT_INTERVAL, SimEvent::RepeatRequest { node, request, remaining: remaining - 1 });
                }
            }
        }
    }
}
