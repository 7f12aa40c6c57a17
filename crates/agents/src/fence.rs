//! Fence devices: programs of fence-agents (options on standard input) and plugins of cluster-glue (options in the
//! environment).
//!
//! A device is believed only when it says in so many words that it is done: exit code 0 without an error beside it, and where
//! it turns a machine off, no word of its own that the machine is on. One that takes a right away instead of power must have
//! given it before.

mod glue;
mod timeouts;
mod unlisted;

use crate::cancel::Cancel;
use crate::manual::Manual;
use crate::operation::span;
use crate::process::{self, Ending, Finished, Invocation};
use crate::reason::{complaint, said};
use hearth_types::FenceTask;
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// How long a program may take to end after TERM.
const GRACE: Duration = Duration::from_secs(1);
/// Between two tries of an action that failed.
const AGAIN: Duration = Duration::from_secs(1);
/// How long a machine is waited for that has not come on before.
const ON_WITHIN: Duration = Duration::from_secs(5);
/// What a fence agent's `status` exits with when the machine is off.
const IS_OFF: i32 = 2;
const NO_POWER_STATUS: &str = "the device cannot report a node's power status";

/// What stands in a program that can say what it knows.
const KNOW_METADATA: [&str; 3] = ["metadata", "from fencing import", "import fencing"];

/// How a program is spoken to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Way {
    /// As `fence_*`.
    Agent,
    /// As a plugin of cluster-glue.
    Plugin,
}

/// One device.
#[derive(Clone)]
pub struct Device {
    /// Its program.
    pub program: PathBuf,
    /// How it is spoken to.
    pub way: Way,
    /// What it is told besides what is to be done.
    pub params: Vec<(String, String)>,
    /// What it calls the machine; none: that is told by the machine's own name, and only if the program knows a parameter
    /// for it.
    pub port: Option<String>,
    /// No host list names the node, so the device must confirm that it controls it.
    pub is_unlisted: bool,
    /// The parameter that names the machine, or `none` for no name; none: as the program says.
    pub argument: Option<String>,
    /// What it is told for an action where that is another word.
    pub words: BTreeMap<String, String>,
    /// How often an action that fails is tried within the time of its order; one that is not named: once.
    pub tries: BTreeMap<String, u32>,
    /// What its program says of itself; none: nothing is known.
    pub manual: Option<Arc<Manual>>,
    /// What orders before this one have shown.
    pub shown: Arc<Shown>,
}

/// What a device has shown of a machine, for the orders that follow.
#[derive(Debug, Default)]
pub struct Shown {
    /// The device had let the machine in when that was last heard: once it has taken the right away it does not say so any
    /// more.
    pub registered: AtomicBool,
    /// An order did not end in time, or the machine did not come on again: it may be off all the same.
    pub unclear: AtomicBool,
    /// Asked beforehand, it called the machine off.
    pub called_off: AtomicBool,
    /// It did so although the machine was heard at that time: what its status says is worth nothing.
    pub misled: AtomicBool,
}

/// Does one thing to the machine `node`. Always returns, about `GRACE` after `timeout` at the latest. `Ok` is what the
/// device said when it confirmed; everything else is no confirmation. Needs the tokio runtime.
///
/// # Errors
/// What the device said instead, in one line.
pub async fn run(device: &Device, task: FenceTask, node: &str, timeout: Duration) -> Result<String, String> {
    let order = Order { device, node, timeout, until: Instant::now() + timeout };
    if task != FenceTask::On {
        order.confirm_target().await?;
    }
    match device.way {
        Way::Agent => order.agent(task).await,
        Way::Plugin => order.plugin(task).await,
    }
}

/// What can be said of turning `node` off without asking the device: what is odd about it.
///
/// # Errors
/// It would fail.
pub fn foresee(device: &Device, node: &str) -> Result<Vec<String>, String> {
    let order = Order { device, node, timeout: Duration::ZERO, until: Instant::now() };
    match (device.way, &device.manual) {
        (Way::Agent, _) if device.is_unlisted => order.foresee(order.require_node_parameter()?),
        (Way::Agent, Some(manual)) => order.foresee(manual),
        _ => Ok(Vec::new()),
    }
}

/// Asks a device of another machine that it turns off, where it can be asked of one.
///
/// # Errors
/// It does not say whether that is on.
pub async fn look(device: &Device, node: &str, timeout: Duration) -> Result<(), String> {
    let order = Order { device, node, timeout, until: Instant::now() + timeout };
    order.confirm_target().await?;
    if !order.registers() && order.may_look() {
        order.look().await?;
    }
    Ok(())
}

/// Lets this machine in, `node` by its name, if the device wants that when a machine joins. `usable`: it may be used from
/// here for more than that. Whether there was anything to do.
///
/// # Errors
/// It was not let in: why.
pub async fn let_in(device: &Device, node: &str, usable: bool, timeout: Duration) -> Result<bool, String> {
    let wanted = device.manual.as_ref().is_some_and(|it| it.registers() || (usable && it.lets_in()));
    if wanted {
        run(device, FenceTask::On, node, timeout).await?;
    }
    Ok(wanted)
}

/// What an agent says of itself.
///
/// # Errors
/// Why nothing is known.
pub async fn manual(program: &Path, timeout: Duration) -> Result<Manual, String> {
    if !may_be_asked(program) {
        return Err("the agent does not appear to support the metadata action".to_owned());
    }
    // Some agents know only one of the two ways. Never by arguments alone: one that reads none of them would do what it does
    // where nothing is said, and that is to reboot.
    let (args, stdin) = (vec!["-o".into(), "metadata".into()], Some("action=metadata\n".to_owned()));
    let program = program.to_owned();
    let done = spawn(Invocation { program, args, env: environment(), stdin, timeout, grace: GRACE }).await?;
    Manual::read(&done.stdout).map_err(|why| exit(&done, "metadata", timeout).err().unwrap_or(why))
}

/// Whether a program knows the word, or has it from the library of fence-agents. One that was written for a single switch may
/// take every word that it does not know for an order to turn a machine off, and is never asked.
pub fn may_be_asked(program: &Path) -> bool {
    let Ok(text) = std::fs::read(program) else { return false };
    let text = String::from_utf8_lossy(&text);
    KNOW_METADATA.iter().any(|word| text.contains(word))
}

/// One order, with its time.
struct Order<'a> {
    device: &'a Device,
    node: &'a str,
    timeout: Duration,
    until: Instant,
}

impl Order<'_> {
    async fn agent(&self, task: FenceTask) -> Result<String, String> {
        match task {
            FenceTask::Off => self.off().await,
            FenceTask::Reboot if self.registers() => {
                let off = self.off().await?;
                Ok(format!("{off}; {} has no access to the shared disks until it rejoins", self.node))
            }
            FenceTask::Reboot if !self.knows("reboot") => {
                let off = self.off().await?;
                Ok(format!("{off}; the agent does not support reboot, so {} stays off", self.node))
            }
            FenceTask::Reboot if self.cycles() || self.may_do_nothing() || self.is_doubted() => {
                let off = self.off().await?;
                // One that did not come on before may never do so, and somebody waits for what it ran.
                let within = if self.device.shown.unclear.load(Ordering::Relaxed) { ON_WITHIN } else { self.timeout };
                let on = Order { timeout: within, until: self.until.min(Instant::now() + within), ..*self };
                Ok(match on.tell("on").await {
                    Ok(_) => format!("{off}, and the node was powered on again"),
                    Err(why) => format!("{off}, but the node could not be powered on again: {why}"),
                })
            }
            FenceTask::Reboot => self.reboot().await,
            FenceTask::On => self.tell("on").await,
            FenceTask::Check => self.check().await,
            // Who has no key to the disks may well be on.
            FenceTask::Status
                if !self.may_look() || self.device.manual.as_ref().is_some_and(|it| it.lets_in() || it.registers()) =>
            {
                Err(NO_POWER_STATUS.to_owned())
            }
            FenceTask::Status => match self.status().await? {
                Some(false) => Ok("the device reports that the node is off".to_owned()),
                _ => Err("the device reports that the node is on".to_owned()),
            },
        }
    }

    async fn plugin(&self, task: FenceTask) -> Result<String, String> {
        match task {
            FenceTask::Off => self.tell("off").await,
            FenceTask::On => self.tell("on").await,
            FenceTask::Reboot => self.tell("reset").await,
            FenceTask::Status => Err(NO_POWER_STATUS.to_owned()),
            FenceTask::Check => {
                self.tell("status").await?;
                let hosts = self.call("gethosts").await?;
                let wanted = self.device.port.as_deref().unwrap_or(self.node);
                let knows = hosts.stdout.split([' ', ',', '\n', '\t']).any(|host| host.eq_ignore_ascii_case(wanted));
                match exit(&hosts, "gethosts", self.timeout)? {
                    0 if knows => Ok(format!("the device is working and can fence {wanted}")),
                    0 => Err(format!("the device is working, but gethosts does not list {wanted}")),
                    code => Err(format!("gethosts exited with {code}{}", said(&hosts))),
                }
            }
        }
    }

    /// Turns it off, and takes a second look. An agent that has none is believed.
    async fn off(&self) -> Result<String, String> {
        let node = self.node;
        if !self.knows("off") {
            return Err(format!(
                "the agent does not support the action off, so it cannot confirm that {node} is fenced"
            ));
        }
        if self.registers() && !self.is_registered().await? {
            return Err(format!("{node} has no key registered on the shared disks, so its access cannot be revoked"));
        }
        let shown = &self.device.shown;
        let is_misled = shown.misled.load(Ordering::Relaxed);
        let is_unclear = shown.unclear.load(Ordering::Relaxed) && self.may_look();
        // An agent that hangs when all is done would hang again.
        if is_unclear && !is_misled && self.status().await == Ok(Some(false)) {
            return Ok("the device reports that the node is off".to_owned());
        }
        let done = self.insist("off").await?;
        if is_misled {
            return self.is_off_by_its_word(&done);
        }
        if self.knows("status") { self.is_off(&done).await } else { believed("off", &done) }
    }

    /// Where its status is worth nothing, what it did counts; not that there was nothing to do.
    fn is_off_by_its_word(&self, done: &Finished) -> Result<String, String> {
        if done.said.to_ascii_lowercase().contains("already off") {
            let node = self.node;
            return Err(format!(
                "the device reports that {node} was already off, as it did while {node} was running: it controls \
                 another machine"
            ));
        }
        believed("off", done)
    }

    /// Turns it off and on again. A machine that does not come on is off all the same.
    async fn reboot(&self) -> Result<String, String> {
        let Some(done) = self.unless_left_off(self.insist("reboot")).await else {
            return Ok(timeouts::LEFT_OFF.into());
        };
        let said = believed("reboot", &done?);
        let Err(why) = said else { return said };
        if self.may_look() && self.status().await == Ok(Some(false)) {
            return Ok(format!("the device reports that the node is off; {why}"));
        }
        self.device.shown.unclear.store(true, Ordering::Relaxed);
        Err(why)
    }

    /// What its status says after an `off` that was confirmed: some devices confirm what they have only begun.
    async fn is_off(&self, done: &Finished) -> Result<String, String> {
        let (until, mut is_on) = (self.until.min(Instant::now() + timeouts::SWITCHES_WITHIN), false);
        loop {
            match self.call("status").await?.ending {
                Ending::Exited(IS_OFF) => return Ok("the device reports that the node is off".to_owned()),
                Ending::Exited(0) => is_on = true,
                _ if !is_on => return believed("off", done),
                _ => {}
            }
            if Instant::now() + AGAIN >= until {
                return Err(format!("off was confirmed, but the device reports that {} is on", self.node));
            }
            tokio::time::sleep(AGAIN).await;
        }
    }

    /// Whether it would work, as far as that can be found out without turning anything off.
    async fn check(&self) -> Result<String, String> {
        let Some(manual) = &self.device.manual else { return self.tell("monitor").await };
        let mut said = vec![match manual.knows("monitor") || self.device.words.contains_key("monitor") {
            true => self.tell("monitor").await?,
            false => "the agent offers no way to test the device".to_owned(),
        }];
        let foreseen = self.foresee(manual)?;
        let node = self.node;
        if self.registers() {
            if !self.is_registered().await? {
                return Err(format!(
                    "{node} has no key registered on the shared disks, so its access could not be revoked; hearthd on \
                     {node} registers a key when it joins"
                ));
            }
        } else if !manual.knows("status") {
            said.push("the agent has no status action, so Hearth cannot verify that a fenced node is off".to_owned());
        } else if self.look().await? == Some(false) {
            said.push(format!(
                "the device reports that {node} is off: if the node is running, the configured port \
                belongs to another machine"
            ));
        }
        said.extend(foreseen);
        Ok(said.join("; "))
    }

    /// What its program says of an order at night, without being asked anything more.
    fn foresee(&self, manual: &Manual) -> Result<Vec<String>, String> {
        let mut notes = match (manual.knows("off"), manual.knows("reboot")) {
            (false, false) => return Err("the agent supports neither off nor reboot".to_owned()),
            (false, true) if self.cycles() => {
                return Err("`method=cycle` cannot confirm fencing, and the agent has no off action".to_owned());
            }
            (true, false) if !self.registers() => {
                vec![format!("the agent does not support reboot, so {} would stay off", self.node)]
            }
            _ => Vec::new(),
        };
        let told = self.options("");
        let told: Vec<&str> = told.iter().map(|(name, _)| &**name).filter(|name| *name != "action").collect();
        notes.extend(manual.complaints(&told));
        Ok(notes)
    }

    /// Whether the machine has something that can be taken away from it, or had it when it was last heard.
    async fn is_registered(&self) -> Result<bool, String> {
        let known = &self.device.shown.registered;
        if !known.load(Ordering::Relaxed) && self.status().await? == Some(true) {
            known.store(true, Ordering::Relaxed);
        }
        Ok(known.load(Ordering::Relaxed))
    }

    /// What it says of a machine that nobody wants to be off. A device that lets machines in may have shut this one out.
    async fn look(&self) -> Result<Option<bool>, String> {
        let found = self.status().await?;
        let lets_in = self.device.manual.as_ref().is_some_and(|manual| manual.lets_in());
        self.device.shown.called_off.store(found == Some(false) && !lets_in, Ordering::Relaxed);
        Ok(found)
    }

    /// What it says of the machine: on, off, or neither.
    async fn status(&self) -> Result<Option<bool>, String> {
        let looked = self.call("status").await?;
        match exit(&looked, "status", self.timeout)? {
            0 => Ok(Some(true)),
            IS_OFF => Ok(Some(false)),
            code => Err(format!("status of {} exited with {code}{}", self.node, said(&looked))),
        }
    }

    /// Tells it one thing, and expects that it says yes.
    async fn tell(&self, action: &str) -> Result<String, String> {
        believed(action, &self.insist(action).await?)
    }

    /// Tells it one thing, as often as the files say, until it exits with 0.
    async fn insist(&self, action: &str) -> Result<Finished, String> {
        let mut tries = self.device.tries.get(action).copied().unwrap_or(1);
        loop {
            let done = self.call(action).await?;
            let code = exit(&done, action, self.timeout)?;
            if code == 0 {
                return Ok(done);
            }
            tries = tries.saturating_sub(1);
            // As Pacemaker: what is left must be enough for another one.
            let left = self.until.saturating_duration_since(Instant::now());
            if tries == 0 || left < self.timeout.mul_f32(0.3) + AGAIN {
                return Err(format!("{action} exited with {code}{}", said(&done)));
            }
            tokio::time::sleep(AGAIN).await;
        }
    }

    fn knows(&self, action: &str) -> bool {
        self.device.manual.as_ref().is_none_or(|manual| manual.knows(action))
    }

    /// Whether its agent says that it can be asked of a machine.
    fn may_look(&self) -> bool {
        self.device.manual.as_ref().is_some_and(|manual| manual.knows("status"))
    }

    /// Whether `off` says more than a reboot, by what earlier orders have shown.
    fn is_doubted(&self) -> bool {
        let shown = &self.device.shown;
        self.may_look() && (shown.unclear.load(Ordering::Relaxed) || shown.misled.load(Ordering::Relaxed))
    }

    fn registers(&self) -> bool {
        self.device.manual.as_ref().is_some_and(|manual| manual.registers())
    }

    /// A device that cuts the power for a moment says that it was told to, and never that the machine was off.
    fn cycles(&self) -> bool {
        let is_cycle = |(name, value): &(String, String)| name == "method" && value.eq_ignore_ascii_case("cycle");
        self.device.way == Way::Agent && self.device.params.iter().any(is_cycle)
    }

    /// Whether nothing would show a reboot that did nothing, and `off` and `on` do the same with a look between them. Who
    /// writes of `reboot` in ha.cf wants that.
    fn may_do_nothing(&self) -> bool {
        let Device { manual, words, tries, .. } = self.device;
        let can = |manual: &Manual| ["off", "status", "on"].iter().all(|action| manual.knows(action));
        let wanted = words.contains_key("reboot") || tries.contains_key("reboot");
        !wanted && manual.as_ref().is_some_and(|manual| can(manual) && !manual.looks_itself())
    }

    /// What an agent is told, in the names that it has for it.
    fn options(&self, action: &str) -> Vec<(String, String)> {
        let Device { params, port, manual, argument, .. } = self.device;
        let called = |name: &str| {
            manual.as_ref().map_or_else(|| name.to_owned(), |manual| manual.called(manual.spelled(name)).to_owned())
        };
        let mut options: Vec<(String, String)> =
            params.iter().map(|(name, value)| (called(name), value.clone())).collect();
        let known = argument.as_deref().or_else(|| manual.as_ref().and_then(|manual| manual.machine()));
        let named = params.iter().any(|(name, _)| matches!(name.as_str(), "port" | "plug"));
        let own = known.filter(|_| !named).map(|_| self.node.to_owned());
        if let Some(machine) = port.clone().or(own).filter(|_| known != Some("none")) {
            options.push((known.unwrap_or("port").to_owned(), machine));
        }
        options.extend(self.timeout_options());
        options.push(("action".to_owned(), action.to_owned()));
        options
    }

    async fn call(&self, action: &str) -> Result<Finished, String> {
        let Device { program, way, params, port, words, shown, .. } = self.device;
        let ends = matches!(action, "off" | "reboot");
        let action = words.get(action).map_or(action, String::as_str);
        let timeout = self.until.saturating_duration_since(Instant::now());
        let (env, stdin, (program, args)) = match way {
            Way::Agent => {
                let lines = self.options(action).into_iter().map(|(name, value)| format!("{name}={value}\n"));
                (environment(), Some(lines.collect()), (program.clone(), Vec::new()))
            }
            Way::Plugin => {
                let env = environment().into_iter().chain(params.iter().map(|(name, it)| (name.into(), it.into())));
                (env.collect(), None, glue::command(program, action, port.as_deref().unwrap_or(self.node)))
            }
        };
        let done = spawn(Invocation { program, args, env, stdin, timeout, grace: GRACE }).await?;
        if ends && matches!(done.ending, Ending::TimedOut { .. }) {
            shown.unclear.store(true, Ordering::Relaxed);
        }
        Ok(done)
    }
}

/// What a program says that exits with 0 counts, unless it names an error: scripts forget to hand on that they failed.
fn believed(action: &str, done: &Finished) -> Result<String, String> {
    match complaint(&done.said) {
        Some(why) => Err(format!("{action} exited with 0, but reported: {why}")),
        None => Ok(format!("{action} is confirmed")),
    }
}

fn environment() -> Vec<(OsString, OsString)> {
    let path = format!("/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin:{}", glue::HELPERS);
    vec![("PATH".into(), path.into()), ("LC_ALL".into(), "C".into())]
}

async fn spawn(invocation: Invocation) -> Result<Finished, String> {
    // Nobody takes an order to a device back: it might have been carried out already.
    let (_keeps, cancel) = Cancel::pair();
    process::run(&invocation, cancel).await.map_err(|error| error.to_string())
}

pub(crate) fn exit(finished: &Finished, action: &str, timeout: Duration) -> Result<i32, String> {
    match finished.ending {
        Ending::Exited(code) => Ok(code),
        Ending::TimedOut { .. } => Err(format!("{action} did not finish within {}{}", span(timeout), said(finished))),
        Ending::Signalled(signal) => Err(format!("{action} was killed by signal {signal}{}", said(finished))),
        Ending::Cancelled => Err(format!("{action} was cancelled")),
    }
}
