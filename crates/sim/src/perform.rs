//! Acts are performed: what the hardware, the network or a person does.

use crate::act::Act;
use crate::agent::Flaw;
use crate::check::Seen;
use crate::disk::DiskMode;
use crate::kernel::Active;
use crate::layout::ms;
use crate::mutant::Mutant;
use crate::network::Quality;
use crate::queue::What;
use crate::world::World;
use hearth_control::{Request, Which};
use hearth_controller::{AddressChange, Input};
use hearth_types::ResourceId;
use std::time::Duration;

/// A broken world gives every order again after this.
const AGAIN: Duration = ms(150);

impl World {
    /// Does one thing to the cluster. What makes no sense at this moment (a thaw of what is not frozen) does nothing.
    pub fn act(&mut self, act: &Act) {
        let text = act.text(&self.site.layout);
        self.tell(text);
        self.see(&Seen::Act(act));
        if self.site.mutant == Some(Mutant::StatusStandsStill) {
            self.keep_status();
        }
        self.site.excuse.forgot |= matches!(act, Act::LoseState(_) | Act::Restore(_));
        self.site.excuse.cloned |= matches!(act, Act::Clone(_, true));
        match act {
            Act::Start(node) => self.start(*node),
            Act::Kill(node) => self.kill(*node),
            Act::PowerOff(node) => self.power_off(*node),
            Act::PowerCycle(node) => self.power_cycle(*node),
            Act::Switch(node, mode) => self.site.machines[*node].switch = *mode,
            Act::Supply(node, side, mode) => self.site.machines[*node].strips[*side].mode = *mode,
            Act::Freeze(node) => self.freeze(*node),
            Act::Thaw(node) => self.thaw(*node),
            Act::Deaf(node, deaf) => self.site.machines[*node].deaf = *deaf,
            Act::Port(node, taken) => self.take_port(*node, *taken),
            Act::Pause(node) => self.pause(*node),
            Act::Resume(node) => self.resume(*node),
            Act::Ping(node, reached) => self.site.machines[*node].pingable = *reached,
            Act::Path(node, mode) => self.site.machines[*node].slot.path = *mode,
            Act::Disk(node, mode) => self.site.machines[*node].disk.mode = *mode,
            Act::LoseState(node) => self.lose_state(*node),
            Act::Backup(node) => {
                let disk = &mut self.site.machines[*node].disk;
                disk.backup = Some((disk.state.clone(), disk.log.clone()));
            }
            Act::Restore(node) => self.restore(*node),
            Act::Trouble(node, permille) => self.site.machines[*node].agents.trouble = *permille,
            Act::StepClock(node, seconds) => {
                self.site.machines[*node].clock.wall_step_ms += seconds * 1000;
                self.tell_wall_clock(*node);
            }
            Act::WrongKey(node, wrong) => self.site.machines[*node].wrong_key = *wrong,
            Act::Package(node, version) => self.site.machines[*node].package = *version,
            Act::Deadtime(node, deadtime) => self.set_deadtime(*node, *deadtime),
            Act::Clone(node, there) => self.clone_machine(*node, *there),
            Act::Feature(node, act) => self.act_on_feature(*node, act),
            Act::Cut { .. }
            | Act::Split(_)
            | Act::Heal
            | Act::Pull { .. }
            | Act::Plug { .. }
            | Act::Loss { .. }
            | Act::Delay { .. }
            | Act::Disorder { .. }
            | Act::Replay(_) => self.act_on_network(act),
            Act::Agent { .. } | Act::Dies { .. } | Act::ByHand { .. } => self.act_on_resource(act),
            Act::Standby(_)
            | Act::Takeover(_)
            | Act::Failback(_)
            | Act::Clear(_)
            | Act::Release(..)
            | Act::Fence(..)
            | Act::ConfirmOff(..)
            | Act::Stop(_)
            | Act::Reload(..)
            | Act::List(..)
            | Act::NodeAdd(..)
            | Act::NodeRemove(..) => self.order(act),
        }
    }

    fn keep_status(&mut self) {
        for node in self.site.nodes() {
            if self.site.machines[node].old_status.is_none() {
                self.site.machines[node].old_status = self.site.status(node);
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
                for one in side {
                    for other in (0..self.site.machines.len()).filter(|other| !side.contains(other)) {
                        for link in 0..self.site.layout.links.len() {
                            network.cut.extend([(*one, other, link), (other, *one, link)]);
                        }
                    }
                }
            }
            Act::Heal => {
                network.heal();
                for node in self.site.nodes() {
                    self.site.machines[node].deaf = false;
                    self.take_port(node, false);
                }
            }
            Act::Pull { node, link } => self.carrier(*node, *link, false),
            Act::Plug { node, link } => self.carrier(*node, *link, true),
            Act::Loss { link, permille } => network.quality[*link].loss = *permille,
            Act::Delay { link, span } => network.quality[*link].delay = *span,
            Act::Disorder { link, permille } => {
                let quality = &mut network.quality[*link];
                *quality = Quality { duplicate: *permille, corrupt: *permille, reorder: *permille, ..*quality };
            }
            Act::Replay(permille) => network.replay = *permille,
            _ => {}
        }
    }

    fn take_port(&mut self, node: usize, taken: bool) {
        if std::mem::replace(&mut self.site.machines[node].port_taken, taken) != taken {
            self.tell_port(node);
        }
    }

    fn act_on_resource(&mut self, act: &Act) {
        let now = self.site.now;
        match act {
            Act::Agent { node, resource, flaw } => {
                let id = ResourceId::from(resource.as_str());
                let flaws = &mut self.site.machines[*node].agents.flaws;
                match flaw {
                    Some(flaw) => {
                        flaws.insert(id.clone(), *flaw);
                        if matches!(flaw, Flaw::SaysRunning | Flaw::SaysStopped) {
                            self.site.excuse.lied_about.insert(id);
                        }
                    }
                    None => {
                        flaws.remove(&id);
                    }
                }
            }
            Act::Dies { node, resource } => {
                let id = ResourceId::from(resource.as_str());
                let kernel = &mut self.site.machines[*node].kernel;
                let address = kernel.running.get(&id).is_some_and(|it| it.spec.address().is_some());
                kernel.remove(now, &id);
                if address {
                    self.feed(*node, Input::AddressChanged { resource: id, change: AddressChange::Removed });
                }
            }
            Act::ByHand { node, resource } => {
                let id = ResourceId::from(resource.as_str());
                let spec = self.site.layout.resources().into_iter().find(|spec| spec.id == id);
                if let Some(spec) = spec.filter(|_| self.site.machines[*node].lives()) {
                    self.site.excuse.resources.insert(id.clone());
                    let running = &mut self.site.machines[*node].kernel.running;
                    running.entry(id).or_insert(Active { spec, expires: None });
                }
            }
            _ => {}
        }
    }

    fn order(&mut self, act: &Act) {
        let (node, request) = match act {
            Act::Standby(node) => (*node, Request::Standby { which: Which::All, wait: true }),
            Act::Takeover(node) => (*node, Request::Takeover { which: Which::All, wait: true }),
            Act::Failback(node) => (*node, Request::Failback { wait: true }),
            Act::Clear(node) => (*node, Request::Clear { resource: None }),
            Act::Release(node, what) => (*node, Request::Release { name: what.clone() }),
            Act::Fence(node, other) => (*node, Request::Fence { node: self.site.name(*other).to_owned() }),
            Act::ConfirmOff(node, other) => (*node, Request::ConfirmOff { node: self.site.name(*other).to_owned() }),
            Act::Stop(node) => (*node, Request::Stop),
            Act::NodeAdd(node, other) => {
                let name = self.site.name(*other).to_owned();
                (*node, Request::NodeAdd { node: name, ucast: Vec::new() })
            }
            Act::NodeRemove(node, other) => (*node, Request::NodeRemove { node: self.site.name(*other).to_owned() }),
            Act::Reload(node, variant) => return self.reload(*node, *variant),
            Act::List(node, nodes) => return self.list(*node, nodes),
            _ => return,
        };
        if self.site.mutant == Some(Mutant::MovesForever) {
            let other = (node + 1) % self.site.machines.len();
            self.push(AGAIN, What::Again { node: other, request: request.clone(), left: 1000 });
        }
        self.request(node, request);
    }

    fn lose_state(&mut self, node: usize) {
        self.kill(node);
        let machine = &mut self.site.machines[node];
        machine.disk.lose();
        machine.versions = Default::default();
        machine.programs.hooks_on_disk.clear();
    }

    fn restore(&mut self, node: usize) {
        let Some((state, log)) = self.site.machines[node].disk.backup.clone() else { return };
        self.kill(node);
        let disk = &mut self.site.machines[node].disk;
        (disk.state, disk.log, disk.is_copy) = (state, log, true);
    }

    fn carrier(&mut self, node: usize, link: usize, up: bool) {
        let machine = &mut self.site.machines[node];
        if machine.carrier[link] == up {
            return;
        }
        machine.carrier[link] = up;
        machine.flaps += u32::from(up);
        if up || self.site.mutant != Some(Mutant::HidesCarrier) {
            self.tell_carrier(node, link);
        }
    }

    fn clone_machine(&mut self, node: usize, there: bool) {
        let bit = 1 << node;
        if there && self.ghosts & bit == 0 {
            self.ghosts |= bit;
            self.push(ms(50), What::Ghost { node });
        } else if !there {
            self.ghosts &= !bit;
            self.last_beats[node] = None;
        }
    }

    pub(crate) fn happen(&mut self, what: What) {
        match what {
            What::Packet { from, to, link, parcel, replayed } => self.deliver(from, to, link, parcel, replayed),
            What::Written { node, run } => {
                let machine = &mut self.site.machines[node];
                let mute = machine.disk.mode == DiskMode::Mute;
                let hides = machine.disk.mode == DiskMode::Full && self.site.mutant == Some(Mutant::HidesFullDisk);
                if machine.run == run && machine.disk.writing && (mute || hides) {
                    self.push(ms(100), What::Written { node, run });
                } else if machine.run == run && machine.disk.writing {
                    if machine.stands() {
                        self.written(node);
                    } else {
                        machine.disk.ended = true;
                    }
                }
            }
            What::OpDone { node, key } => {
                if self.site.machines[node].paused.is_some() {
                    self.push(ms(50), What::OpDone { node, key });
                } else {
                    self.op_done(node, key);
                }
            }
            What::Duties { node, run } => self.on_duties_timer(node, run),
            What::AddressArrives { ip, node } => _ = self.site.assigned.insert(ip, node),
            What::Install { node, run } => self.attempt_installation(node, run),
            What::Look(look) => self.look(look),
            What::Ask { node } => self.ask(node),
            What::Ping { node, run } => self.ping(node, run),
            What::Expire { node, resource } => self.expire(node, resource),
            What::Ghost { node } => self.ghost(node),
            What::Watchdog { node } => self.watchdog(node),
            What::Armed { node, run } => self.armed(node, run),
            What::Switched { node } => self.switched(node),
            What::Fenced { node } => self.fenced(node),
            What::Strip { node, side, on } => self.strip_switched(node, side, on),
            What::FenceSaid { node, run, id, result, took } => {
                if self.site.machines[node].run == run {
                    self.feed(node, Input::FenceFinished { id, result, took });
                }
            }
            What::AlertDone { node, run, id } => {
                if self.site.machines[node].run == run {
                    self.feed(node, Input::AlertFinished { id, result: Ok(String::new()), took: ms(20) });
                }
            }
            What::Planned { node, run, number } if self.site.machines[node].run == run => {
                self.feed(node, Input::Planned { number });
            }
            What::Planned { .. } => {}
            What::ChangesList { node, run, id, change, commit } => self.change_list(node, (run, id), &change, commit),
            What::WritesResources { node, run, id, variant } => self.write_resources(node, (run, id), variant),
            What::SlotLook { node, run } => self.slot_look(node, run),
            What::SlotSaid { node, run, seen } => self.slot_said(node, run, seen),
            What::ClaimBegins { node, run, wake } => self.claim_begins(node, run, wake),
            What::ClaimGoesOn { node, run } => self.claim_goes_on(node, run),
            What::ClaimSaid { node, run, seen } => self.claim_said(node, run, seen),
            What::PillLate { node, run, id } => self.pill_late(node, run, id),
            What::Boot { node } => {
                self.site.machines[node].switching -= 1;
                self.start(node);
            }
            What::Awake { node, run } => self.awake(node, run),
            What::Again { node, request, left } => {
                self.request(node, request.clone());
                if left > 0 {
                    let node = (node + 1) % self.site.machines.len();
                    self.push(AGAIN, What::Again { node, request, left: left - 1 });
                }
            }
        }
    }
}
