//! Orders to fence devices: runs their programs on the main thread's runtime and reports how they ended.

use crate::clock;
use crate::messages::Post;
use hearth_agents::fence::{self, Device, Shown, Way};
use hearth_agents::manual::Manual;
use hearth_config::{ClusterConfig, FenceDevice, FenceKind, FenceSettings, Fencing};
use hearth_controller::Input;
use hearth_types::{FenceId, FenceTask, NodeName, Timestamp};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};
use tokio::sync::watch;

/// How long an agent may take to say what it knows when it is checked.
const MANUAL_WITHIN: Duration = Duration::from_secs(10);
/// The same where a machine is to be turned off and nobody has asked the agent yet.
const MANUAL_IN_HASTE: Duration = Duration::from_secs(2);

type Known = Result<Arc<Manual>, String>;

/// What agents say of themselves, by their programs. They are asked with every check, so that an order waits for none.
#[derive(Clone, Default)]
pub(crate) struct Manuals(Arc<Mutex<BTreeMap<PathBuf, Known>>>);

impl Manuals {
    /// Drops the meta-data of programs that none of these devices uses.
    pub(crate) fn retain(&self, devices: &[FenceDevice]) {
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        known.retain(|program, _| devices.iter().any(|device| Path::new(&device.program) == program));
    }

    async fn of(&self, program: &Path, task: FenceTask) -> Known {
        let known = self.0.lock().unwrap_or_else(PoisonError::into_inner).get(program).cloned();
        // Whether this machine has to be let in, is worth asking again.
        let holds = |known: &Known| task != FenceTask::Check && (task != FenceTask::On || known.is_ok());
        if let Some(known) = known.filter(holds) {
            return known;
        }
        let within = match task {
            FenceTask::Check | FenceTask::On | FenceTask::Status => MANUAL_WITHIN,
            FenceTask::Off | FenceTask::Reboot => MANUAL_IN_HASTE,
        };
        let known = fence::manual(program, within).await.map(Arc::new);
        self.0.lock().unwrap_or_else(PoisonError::into_inner).insert(program.to_owned(), known.clone());
        known
    }
}

/// What a device has shown of a machine, and of which moment that is: when the machine was last heard.
type Orders = BTreeMap<(String, NodeName), (Option<Timestamp>, Arc<Shown>)>;
/// When a device called a machine off that nobody had lost.
type Odd = BTreeMap<(String, NodeName), Timestamp>;

/// A machine that was heard so shortly before a device called it off was on.
const JUST_HEARD: Duration = Duration::from_secs(1);

/// What earlier orders to devices have shown. Of those that take away a right to the disks, and not power, also whether they
/// have let this machine in, which starts nothing on the disks before.
#[derive(Clone, Default)]
pub(crate) struct Joining {
    running: Arc<watch::Sender<usize>>,
    orders: Arc<Mutex<Orders>>,
    odd: Arc<Mutex<Odd>>,
}

impl Joining {
    /// Drops the results of earlier commands to devices other than these.
    pub(crate) fn retain(&self, devices: &[FenceDevice]) {
        let mut orders = self.orders.lock().unwrap_or_else(PoisonError::into_inner);
        orders.retain(|(name, _), _| devices.iter().any(|device| device.name == *name));
    }

    /// Returns when no device is letting this machine in any more.
    pub(crate) async fn over(&self) {
        // Fails only where the sender is gone, which is held here.
        let _ = self.running.subscribe().wait_for(|running| *running == 0).await;
    }

    /// What a device has shown of a machine since that was last heard: an order that has to be repeated goes by it.
    fn shown(&self, device: &str, node: &NodeName, heard_at: Option<Timestamp>) -> Arc<Shown> {
        let place = (device.to_owned(), node.clone());
        let odd = self.odd.lock().unwrap_or_else(PoisonError::into_inner).get(&place).copied();
        let mut orders = self.orders.lock().unwrap_or_else(PoisonError::into_inner);
        let known = orders.entry(place).or_default();
        if known.0 != heard_at {
            *known = (heard_at, Arc::default());
        }
        let misled = odd.is_some_and(|odd| heard_at.is_some_and(|heard| heard > odd));
        known.1.misled.store(misled, Ordering::Relaxed);
        known.1.clone()
    }

    /// Keeps what a check has shown.
    fn keep(&self, device: &str, node: &NodeName, shown: &Shown) {
        let mut odd = self.odd.lock().unwrap_or_else(PoisonError::into_inner);
        let place = (device.to_owned(), node.clone());
        if shown.called_off.load(Ordering::Relaxed) {
            odd.insert(place, clock::now());
        } else {
            odd.remove(&place);
        }
    }
}

/// An order of the controller.
pub(crate) struct Order {
    pub(crate) id: FenceId,
    pub(crate) node: NodeName,
    pub(crate) task: FenceTask,
    pub(crate) timeout: Duration,
    pub(crate) heard_at: Option<Timestamp>,
}

/// Does one; its end is reported, whatever happens. What is secret of the device is taken from the files in use. Needs the
/// tokio runtime.
pub(crate) fn start(
    cluster: &ClusterConfig,
    wanted: &FenceDevice,
    order: Order,
    (manuals, joining): (&Manuals, &Joining),
    post: Post,
) {
    // Device and files come from the same file, but on different ways: a reload may have overtaken the order.
    let known = cluster.fencing.devices.iter().find(|device| is_same(device, wanted));
    let shown = match order.task {
        // Of a machine that was never heard nobody can say yet whether it has its key.
        FenceTask::Check => Arc::new(Shown { registered: order.heard_at.is_none().into(), ..Shown::default() }),
        _ => joining.shown(&wanted.name, &order.node, order.heard_at),
    };
    let others = others(cluster, known, &order);
    let known = known.and_then(|device| as_agent(device, &order.node, shown));
    let own = (order.node == cluster.local).then(|| wanted.is_usable_by(&cluster.local));
    if own.is_some() {
        joining.running.send_modify(|running| *running += 1);
    }
    let (manuals, joining, name) = (manuals.clone(), joining.clone(), wanted.name.clone());
    tokio::spawn(async move {
        let began = Instant::now();
        let result = match known {
            Some(device) if order.task == FenceTask::Check => {
                check(device, others, &order, (&manuals, &joining), &name).await
            }
            Some(device) => run(device, &order, own, &manuals, &joining).await,
            None => Err("the configuration changed in the meantime".to_owned()),
        };
        if own.is_some() {
            joining.running.send_modify(|running| *running -= 1);
        }
        post.input(Input::FenceFinished { id: order.id, result, took: began.elapsed() });
    });
}

/// The same device for all other machines that it turns off, where it is to be checked.
fn others(cluster: &ClusterConfig, device: Option<&FenceDevice>, order: &Order) -> Vec<(NodeName, Device)> {
    let device = device.filter(|_| order.task == FenceTask::Check);
    let targets = device.into_iter().flat_map(|device| device.targets.keys().map(move |target| (device, target)));
    let others = targets.filter(|(_, target)| **target != order.node && **target != cluster.local);
    others.filter_map(|(device, target)| Some((target.clone(), as_agent(device, target, Arc::default())?))).collect()
}

/// Whether a device would work, for each machine that it turns off: one wrong port among many is found only when that is asked.
async fn check(
    device: Device,
    others: Vec<(NodeName, Device)>,
    order: &Order,
    (manuals, joining): (&Manuals, &Joining),
    name: &str,
) -> Result<String, String> {
    let (node, shown) = (&order.node, device.shown.clone());
    let is_on = order.heard_at.is_some_and(|at| clock::now().since(at) < JUST_HEARD);
    let said = run(device, order, None, manuals, joining).await?;
    joining.keep(name, node, &shown);
    if is_on && shown.called_off.load(Ordering::Relaxed) {
        return Err(format!("it reports {node} as off while {node} is running: it controls another machine, or none"));
    }
    for (other, mut device) in others {
        if device.way == Way::Agent {
            device.manual = manuals.of(&device.program, FenceTask::Reboot).await.ok();
        }
        fence::look(&device, other.as_str(), order.timeout).await?;
        joining.keep(name, &other, &device.shown);
    }
    Ok(said)
}

/// `own`: it is this machine, which is to be let in, and whether the device may be used from here for more.
async fn run(
    mut device: Device,
    order: &Order,
    own: Option<bool>,
    manuals: &Manuals,
    joining: &Joining,
) -> Result<String, String> {
    let Order { node, task, timeout, .. } = order;
    let mut note = String::new();
    if device.way == Way::Agent {
        match manuals.of(&device.program, *task).await {
            Ok(manual) => device.manual = Some(manual),
            Err(why) if own.is_some() && fence::may_be_asked(&device.program) => return Err(why),
            Err(why) if *task == FenceTask::Check => note = format!("; its metadata could not be read: {why}"),
            Err(_) => {}
        }
    }
    if let Some(usable) = own {
        let told = fence::let_in(&device, node.as_str(), usable, *timeout).await?;
        return Ok(if told { "on is confirmed" } else { "there is nothing to do" }.to_owned());
    }
    if *task == FenceTask::Check && device.manual.as_ref().is_some_and(|manual| manual.registers()) {
        // Without a key of its own this machine cannot take away another one's.
        let _ = tokio::time::timeout(*timeout, joining.over()).await;
    }
    fence::run(&device, *task, node.as_str(), *timeout).await.map(|said| said + &note)
}

fn is_same(one: &FenceDevice, other: &FenceDevice) -> bool {
    *one == FenceDevice { params: one.params.clone(), ..other.clone() }
}

/// None: it has no program.
fn as_agent(device: &FenceDevice, node: &NodeName, shown: Arc<Shown>) -> Option<Device> {
    let written = device.targets.get(node).filter(|port| !port.is_empty()).cloned();
    // One of several must be told which, also where it does not say that it can be.
    let named = device.params.iter().any(|(name, _)| matches!(name.as_str(), "port" | "plug"));
    let FenceSettings { argument, words, tries, unlisted, .. } = device.settings.clone();
    let several = (device.targets.len() > 1 && !named).then(|| node.to_string());
    Some(Device {
        program: (&device.program).into(),
        way: match device.kind {
            FenceKind::Agent => Way::Agent,
            FenceKind::Plugin => Way::Plugin,
            FenceKind::Disk => return None,
        },
        params: device.params.clone(),
        port: written.or(several),
        // A heuristic switches nothing off, so it cannot hit the wrong machine.
        is_unlisted: unlisted.contains(node) && !device.only_permits(),
        argument,
        words,
        tries,
        manual: None,
        shown,
    })
}

/// What the programs of fence devices on this machine say of orders to turn machines off, a sentence each; nothing of those
/// that say nothing. No device is asked.
pub fn foreseen(fencing: &Fencing) -> Vec<String> {
    let Ok(runtime) = tokio::runtime::Builder::new_current_thread().enable_all().build() else { return Vec::new() };
    let (manuals, mut lines) = (Manuals::default(), Vec::new());
    for written in &fencing.devices {
        let program = Path::new(&written.program);
        if written.kind == FenceKind::Agent
            && fence::may_be_asked(program)
            && let Err(why) = runtime.block_on(manuals.of(program, FenceTask::Check))
        {
            lines.push(format!("{}: cannot read the metadata of its program: {why}", written.name));
        }
        if let Some(advised) = fencing.advised.get(&written.name).and_then(|timeouts| timeouts.get("off")) {
            let (name, allowed) = (&written.name, fencing.time_for(written, FenceTask::Reboot));
            lines.push(match allowed < *advised {
                true => {
                    format!(
                        "{name}: its metadata recommends {advised:?}, but the configured timeout is only {allowed:?}"
                    )
                }
                false => format!("{name}: its metadata recommends {advised:?}; its timeout is {allowed:?}"),
            });
        }
        for target in written.targets.keys() {
            let agent = as_agent(written, target, Arc::default()).filter(|device| device.way == Way::Agent);
            let Some(mut device) = agent else { continue };
            device.manual = runtime.block_on(manuals.of(&device.program, FenceTask::Reboot)).ok();
            let name = &written.name;
            lines.extend(match fence::foresee(&device, target.as_str()) {
                Ok(notes) => notes.into_iter().map(|note| format!("{name} for {target}: {note}")).collect(),
                Err(why) => vec![format!("{name} would NOT fence {target}: {why}")],
            });
        }
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    /// R-PAIR-1: a machine that is off for good is called off, too; one that was heard behind that was not off.
    #[test]
    fn two_owners_because_a_device_was_believed_that_had_called_a_running_machine_off() {
        let (joining, node) = (Joining::default(), NodeName::from("b".to_owned()));
        let is_misled = |heard_at| joining.shown("pdu", &node, Some(heard_at)).misled.load(Ordering::Relaxed);
        let before = clock::now();
        joining.keep("pdu", &node, &Shown { called_off: true.into(), ..Shown::default() });
        assert!(!is_misled(before));
        assert!(is_misled(clock::now() + Duration::from_secs(1)));
        joining.keep("pdu", &node, &Shown::default());
        assert!(!is_misled(clock::now() + Duration::from_secs(1)), "it was put right");
    }
}
