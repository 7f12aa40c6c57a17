//! Faults and operator commands, and their text form. Random runs, scenario files, shrunk failures and regression tests
//! all use this syntax.

mod feature;

pub use feature::{FeatureAct, ProgramMode};

use crate::agent::AgentFault;
use crate::disk::DiskMode;
use crate::disk_state::PathMode;
use crate::layout::{Layout, POWER_SUPPLY_SIDES};
use crate::third_machines::RouterMode;
use std::fmt;
use std::time::Duration;

/// A fault, a repair or an operator command. Nodes and links are identified by their index in the [`Layout`].
#[derive(Clone, Debug, PartialEq)]
pub enum Act {
    /// Powers the node on if it is off, and starts its daemon.
    Start(usize),
    /// Kills the daemon with SIGKILL. The resources that it has started keep running.
    Kill(usize),
    /// Cuts the node's power.
    PowerOff(usize),
    /// Switches the node off and on again with its power switch.
    PowerCycle(usize),
    /// Sets the behaviour of a node's left (0) or right (1) power strip.
    Supply(usize, usize, SwitchMode),
    /// Sets the behaviour of a node's power switch.
    Switch(usize, SwitchMode),
    /// Freezes all processes of the node. The kernel keeps running.
    Freeze(usize),
    /// Lets the frozen processes continue.
    Thaw(usize),
    /// Pauses the whole virtual machine, including its clocks.
    Pause(usize),
    /// Resumes the paused virtual machine.
    Resume(usize),
    /// Silently drops all packets in one direction of one link.
    Cut {
        /// The sending node.
        from: usize,
        /// The receiving node.
        to: usize,
        /// The index of the link.
        link: usize,
    },
    /// Silently cuts all links between these nodes and the others.
    Split(Vec<usize>),
    /// Repairs all cuts, silent ports and the router, restores the quality of all links, and ends
    /// [`Act::DropHeartbeats`] and [`Act::OccupyPort`].
    Heal,
    /// If true, the node's firewall drops all incoming heartbeats. Other traffic passes, and the node still sends.
    DropHeartbeats(usize, bool),
    /// If true, another program occupies the heartbeat port, so the node cannot open any heartbeat path on a network.
    OccupyPort(usize, bool),
    /// Pulls a cable, so that the interface loses its carrier.
    Pull {
        /// The node whose cable is pulled.
        node: usize,
        /// The index of the link.
        link: usize,
    },
    /// Plugs a cable back in.
    Plug {
        /// The node whose cable is plugged in.
        node: usize,
        /// The index of the link.
        link: usize,
    },
    /// Makes a switch port forward nothing although it keeps its link, or repairs it. The fault survives a boot.
    SilentPort {
        /// The node that is connected to the port.
        node: usize,
        /// The index of the link.
        link: usize,
        /// True for the fault, and false for its repair.
        is_silent: bool,
    },
    /// Sets the behaviour of the default router.
    Router(RouterMode),
    /// Sets the packet loss of a link.
    Loss {
        /// The index of the link.
        link: usize,
        /// The share of packets that are lost, in thousandths.
        permille: u64,
    },
    /// Delays all packets on a link.
    Delay {
        /// The index of the link.
        link: usize,
        /// The additional latency of each packet.
        delay: Duration,
    },
    /// Makes a link duplicate, corrupt and reorder packets.
    Garble {
        /// The index of the link.
        link: usize,
        /// The probability of each of the three faults, in thousandths.
        permille: u64,
    },
    /// Makes an eavesdropper replay this many old packets for every thousand that are delivered.
    Replay(u64),
    /// Sets the behaviour of a node's local disk.
    Disk(usize, DiskMode),
    /// Sets the behaviour of a node's path to the shared disk.
    Path(usize, PathMode),
    /// Kills the daemon, and deletes its state file and log.
    LoseState(usize),
    /// Takes a backup of the node's state file and log.
    Backup(usize),
    /// Kills the daemon, and restores the backup.
    Restore(usize),
    /// Sets the probability that an agent operation on the node fails or hangs, in thousandths.
    AgentFailureRate(usize, u64),
    /// Breaks or repairs the agent of one resource on one node.
    Agent {
        /// The node on which the agent is affected.
        node: usize,
        /// The id of the resource.
        resource: String,
        /// The agent's defect; `None` repairs the agent.
        fault: Option<AgentFault>,
    },
    /// Makes a resource crash.
    ResourceDies {
        /// The node on which the resource crashes.
        node: usize,
        /// The id of the resource.
        resource: String,
    },
    /// Starts a resource by hand, without the cluster's knowledge.
    StartByHand {
        /// The node on which the resource is started.
        node: usize,
        /// The id of the resource.
        resource: String,
    },
    /// Sets whether the node can reach the ping target.
    Ping(usize, bool),
    /// Steps the node's wall clock by this many seconds.
    StepClock(usize, i64),
    /// Runs `hb_standby` on the node.
    Standby(usize),
    /// Runs `hb_takeover` on the node.
    Takeover(usize),
    /// Runs `hearth failback` on the node.
    Failback(usize),
    /// Runs `hearth clear` on the node.
    Clear(usize),
    /// Ends a quarantine or a hold, for the node or resource with this name.
    Release(usize, String),
    /// `hearth fence` on the first node, with the second node as its target.
    Fence(usize, usize),
    /// `hearth node confirm-off` on the first node, with the second node as its target.
    ConfirmOff(usize, usize),
    /// Runs `hearth stop` on the node.
    Stop(usize),
    /// Replaces the node's configuration files with this variant, and reloads them.
    Reload(usize, usize),
    /// Sets the list of nodes in the node's ha.cf. A running daemon reloads the file, but may reject the change.
    SetNodeList(usize, Vec<usize>),
    /// `hearth node add` on the first node, which adds the second node.
    NodeAdd(usize, usize),
    /// `hearth node remove` on the first node, which removes the second node.
    NodeRemove(usize, usize),
    /// Gives the node a wrong key (true) or the right one (false), with effect from the next start of its daemon.
    WrongKey(usize, bool),
    /// Installs a package that supports wire versions up to this one, with effect from the next start of the daemon
    /// (R-WIRE-6).
    InstallPackage(usize, u8),
    /// Sets the deadtime in the node's ha.cf. A running daemon reloads the file. If it rejects the change, it keeps the
    /// old deadtime until it is restarted.
    Deadtime(usize, Duration),
    /// Adds (true) or removes (false) a second host that sends heartbeats under this node's name.
    Duplicate(usize, bool),
    /// A fault or command on this node that concerns one of the optional features.
    Feature(usize, FeatureAct),
}

/// The behaviour of a power switch or power strip.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SwitchMode {
    /// Switches the node off within 100 ms; the node then boots again.
    Works,
    /// Switches the node off only after 5 s.
    Slow,
    /// Is unreachable for 4 s, in which the agent keeps trying unless it is cancelled, and switches the node off 1 s later.
    Busy,
    /// Switches the node off within 100 ms, but confirms that only 5 s after the command.
    RespondsLate,
    /// The switch ignores the command, and never responds.
    Hangs,
    /// The switch leaves the node on, and reports an error.
    Fails,
    /// Does nothing, and reports a success that proves nothing, such as a power cycle or the removal of a disk key that
    /// was never registered. The fence driver recognises such a result as unconfirmed.
    ProvesNothing,
    /// The switch leaves the node on, but reports success.
    Lies,
}

/// The error for a line that cannot be parsed, or for an expectation of a scenario that does not hold.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScenarioError(pub String);

impl fmt::Display for ScenarioError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

const AGENT_FAULT_KEYWORDS: [(&str, AgentFault); 14] = [
    ("fails to start", AgentFault::FailStart),
    ("fails to stop", AgentFault::FailStop),
    ("hangs at start", AgentFault::HangStart),
    ("never starts", AgentFault::NeverStarts),
    ("hangs at stop", AgentFault::HangStop),
    ("must be killed to stop", AgentFault::KillStop),
    ("is slow", AgentFault::Slow),
    ("is missing", AgentFault::Missing),
    ("says it runs", AgentFault::ReportsRunning),
    ("says it is stopped", AgentFault::ReportsStopped),
    ("has no status", AgentFault::LacksStatus),
    ("breaks after its start", AgentFault::BreaksAfterStart),
    ("has a shell error", AgentFault::ShellError),
    ("outlasts its timeouts", AgentFault::Overruns),
];

const SWITCH_KEYWORDS: [(&str, SwitchMode); 8] = [
    ("works", SwitchMode::Works),
    ("slow", SwitchMode::Slow),
    ("busy", SwitchMode::Busy),
    ("says so late", SwitchMode::RespondsLate),
    ("hangs", SwitchMode::Hangs),
    ("fails", SwitchMode::Fails),
    ("proves nothing", SwitchMode::ProvesNothing),
    ("lies", SwitchMode::Lies),
];

const DISK_KEYWORDS: [(&str, DiskMode); 5] = [
    ("fast", DiskMode::Fast),
    ("slow", DiskMode::Slow),
    ("hangs", DiskMode::Hangs),
    ("never answers", DiskMode::NeverCompletes),
    ("full", DiskMode::Full),
];

const ROUTER_KEYWORDS: [(&str, RouterMode); 4] = [
    ("works", RouterMode::Works),
    ("slow", RouterMode::Slow),
    ("lossy", RouterMode::Lossy),
    ("fails", RouterMode::Fails),
];

const PATH_KEYWORDS: [(&str, PathMode); 4] =
    [("works", PathMode::Works), ("slow", PathMode::Slow), ("hangs", PathMode::Hangs), ("broken", PathMode::Broken)];

/// Parses a duration such as `250ms` or `3s`. The units are `us`, `ms` and `s`.
///
/// # Errors
/// Returns an error if the number or the unit is invalid.
pub fn parse_duration(token: &str) -> Result<Duration, ScenarioError> {
    let invalid = || ScenarioError(format!("`{token}` is not a duration such as 250ms or 3s"));
    let unit_start = token.find(|character: char| !character.is_ascii_digit()).unwrap_or(token.len());
    let (digits, unit) = token.split_at(unit_start);
    let number: u64 = digits.parse().map_err(|_| invalid())?;
    match unit {
        "us" => Ok(Duration::from_micros(number)),
        "ms" => Ok(Duration::from_millis(number)),
        "s" => Ok(Duration::from_secs(number)),
        _ => Err(invalid()),
    }
}

/// Parses one act. Node names are resolved in `layout`.
///
/// # Errors
/// Returns an error that names the invalid line or token.
pub fn parse(layout: &Layout, line: &str) -> Result<Act, ScenarioError> {
    let tokens: Vec<&str> = line.split_whitespace().collect();
    let invalid = || ScenarioError(format!("`{line}` is no act"));
    let node = |index: usize| -> Result<usize, ScenarioError> {
        let token = tokens.get(index).ok_or_else(invalid)?;
        layout.node(token).ok_or_else(|| ScenarioError(format!("unknown node `{token}`")))
    };
    let number = |index: usize| -> Result<i64, ScenarioError> {
        let token = tokens.get(index).ok_or_else(invalid)?;
        token.parse().map_err(|_| ScenarioError(format!("`{token}` is not a number")))
    };
    let link = |index: usize| -> Result<usize, ScenarioError> {
        let link = number(index)? as usize;
        if link < layout.links.len() { Ok(link) } else { Err(ScenarioError(format!("no link {link}"))) }
    };
    let resource = |index: usize| tokens.get(index).map(|token| (*token).to_owned()).ok_or_else(invalid);
    let tail = |from: usize| tokens.get(from..).unwrap_or(&[]).join(" ");
    let unknown_mode = |text: &str| unknown_mode_error(text, line);

    Ok(match *tokens.first().ok_or_else(invalid)? {
        "start" => Act::Start(node(1)?),
        "kill" => Act::Kill(node(1)?),
        "power-off" => Act::PowerOff(node(1)?),
        "power-cycle" => Act::PowerCycle(node(1)?),
        "switch" => {
            Act::Switch(node(1)?, parse_keyword(&SWITCH_KEYWORDS, &tail(2)).ok_or_else(|| unknown_mode("switch"))?)
        }
        "supply" => {
            let side = POWER_SUPPLY_SIDES.iter().position(|side| tokens.get(2) == Some(side)).ok_or_else(invalid)?;
            Act::Supply(
                node(1)?,
                side,
                parse_keyword(&SWITCH_KEYWORDS, &tail(3)).ok_or_else(|| unknown_mode("switch"))?,
            )
        }
        "freeze" => Act::Freeze(node(1)?),
        "thaw" => Act::Thaw(node(1)?),
        "pause" => Act::Pause(node(1)?),
        "resume" => Act::Resume(node(1)?),
        "cut" => Act::Cut { from: node(1)?, to: node(2)?, link: link(3)? },
        "split" => Act::Split((1..tokens.len()).map(node).collect::<Result<_, _>>()?),
        "heal" => Act::Heal,
        "deaf" => Act::DropHeartbeats(node(1)?, tail(2) == "on"),
        "port" => Act::OccupyPort(node(1)?, tail(2) == "taken"),
        "pull" => Act::Pull { node: node(1)?, link: link(2)? },
        "plug" => Act::Plug { node: node(1)?, link: link(2)? },
        verb @ ("silence" | "forward") => {
            Act::SilentPort { node: node(1)?, link: link(2)?, is_silent: verb == "silence" }
        }
        "router" => Act::Router(parse_keyword(&ROUTER_KEYWORDS, &tail(1)).ok_or_else(|| unknown_mode("router"))?),
        "loss" => Act::Loss { link: link(1)?, permille: number(2)? as u64 },
        "delay" => Act::Delay { link: link(1)?, delay: parse_duration(tokens.get(2).ok_or_else(invalid)?)? },
        "disorder" => Act::Garble { link: link(1)?, permille: number(2)? as u64 },
        "replay" => Act::Replay(number(1)? as u64),
        "disk" => Act::Disk(node(1)?, parse_keyword(&DISK_KEYWORDS, &tail(2)).ok_or_else(|| unknown_mode("disk"))?),
        "path" => Act::Path(node(1)?, parse_keyword(&PATH_KEYWORDS, &tail(2)).ok_or_else(|| unknown_mode("path"))?),
        "lose-state" => Act::LoseState(node(1)?),
        "backup" => Act::Backup(node(1)?),
        "restore" => Act::Restore(node(1)?),
        "trouble" => Act::AgentFailureRate(node(1)?, number(2)? as u64),
        "agent" if tail(3) == "is well" => Act::Agent { node: node(1)?, resource: resource(2)?, fault: None },
        "agent" => {
            let fault = parse_keyword(&AGENT_FAULT_KEYWORDS, &tail(3)).ok_or_else(|| unknown_mode("agent"))?;
            Act::Agent { node: node(1)?, resource: resource(2)?, fault: Some(fault) }
        }
        "dies" => Act::ResourceDies { node: node(1)?, resource: resource(2)? },
        "by-hand" => Act::StartByHand { node: node(1)?, resource: resource(2)? },
        "ping" => Act::Ping(node(1)?, tail(2) == "on"),
        "step-clock" => Act::StepClock(node(1)?, number(2)?),
        "standby" => Act::Standby(node(1)?),
        "takeover" => Act::Takeover(node(1)?),
        "failback" => Act::Failback(node(1)?),
        "clear" => Act::Clear(node(1)?),
        "release" => Act::Release(node(1)?, resource(2)?),
        "fence" => Act::Fence(node(1)?, node(2)?),
        "confirm-off" => Act::ConfirmOff(node(1)?, node(2)?),
        "stop" => Act::Stop(node(1)?),
        "reload" => {
            let variant = number(2)? as usize;
            if variant >= layout.variants.len() {
                return Err(ScenarioError(format!("no files {variant}")));
            }
            Act::Reload(node(1)?, variant)
        }
        "list" => {
            let names = tokens.get(2..).filter(|names| !names.is_empty()).ok_or_else(invalid)?;
            let nodes = names.iter().map(|name| layout.node(name).ok_or_else(invalid)).collect::<Result<_, _>>()?;
            Act::SetNodeList(node(1)?, nodes)
        }
        "node-add" => Act::NodeAdd(node(1)?, node(2)?),
        "node-remove" => Act::NodeRemove(node(1)?, node(2)?),
        "wrong-key" => Act::WrongKey(node(1)?, tail(2) == "on"),
        "package" => Act::InstallPackage(node(1)?, u8::try_from(number(2)?).map_err(|_| invalid())?),
        "deadtime" => Act::Deadtime(node(1)?, parse_duration(tokens.get(2).ok_or_else(invalid)?)?),
        "clone" => Act::Duplicate(node(1)?, tail(2) == "on"),
        verb => {
            let feature = FeatureAct::parse(layout, verb, tokens.get(2..).unwrap_or_default())?.ok_or_else(invalid)?;
            Act::Feature(node(1)?, feature)
        }
    })
}

/// Returns an error that lists the valid keywords for a switch, router, path, disk or agent.
fn unknown_mode_error(kind: &str, line: &str) -> ScenarioError {
    let keywords: Vec<&str> = match kind {
        "switch" => SWITCH_KEYWORDS.iter().map(|(token, _)| *token).collect(),
        "router" => ROUTER_KEYWORDS.iter().map(|(token, _)| *token).collect(),
        "path" => PATH_KEYWORDS.iter().map(|(token, _)| *token).collect(),
        "disk" => DISK_KEYWORDS.iter().map(|(token, _)| *token).collect(),
        _ => AGENT_FAULT_KEYWORDS.iter().map(|(token, _)| *token).chain(["is well"]).collect(),
    };
    ScenarioError(format!("`{line}`: a {kind} is one of: {}", keywords.join(", ")))
}

fn parse_keyword<T: Copy>(table: &[(&str, T)], token: &str) -> Option<T> {
    table.iter().find(|(candidate, _)| *candidate == token).map(|(_, value)| *value)
}

fn keyword_of<T: PartialEq>(table: &[(&'static str, T)], value: &T) -> &'static str {
    table.iter().find(|(_, candidate)| candidate == value).map_or("?", |(token, _)| token)
}

impl Act {
    /// Returns the act in the syntax that [`parse`] accepts.
    pub fn text(&self, layout: &Layout) -> String {
        let name = |node: &usize| layout.names[*node].as_str().to_owned();
        let on_off = |is_on: &bool| if *is_on { "on" } else { "off" };

        match self {
            Act::Start(node) => format!("start {}", name(node)),
            Act::Kill(node) => format!("kill {}", name(node)),
            Act::PowerOff(node) => format!("power-off {}", name(node)),
            Act::PowerCycle(node) => format!("power-cycle {}", name(node)),
            Act::Switch(node, mode) => format!("switch {} {}", name(node), keyword_of(&SWITCH_KEYWORDS, mode)),
            Act::Supply(node, side, mode) => {
                format!("supply {} {} {}", name(node), POWER_SUPPLY_SIDES[*side], keyword_of(&SWITCH_KEYWORDS, mode))
            }
            Act::Freeze(node) => format!("freeze {}", name(node)),
            Act::Thaw(node) => format!("thaw {}", name(node)),
            Act::Pause(node) => format!("pause {}", name(node)),
            Act::Resume(node) => format!("resume {}", name(node)),
            Act::Cut { from, to, link } => format!("cut {} {} {link}", name(from), name(to)),
            Act::Split(side) => format!("split {}", side.iter().map(name).collect::<Vec<_>>().join(" ")),
            Act::Heal => "heal".to_owned(),
            Act::DropHeartbeats(node, deaf) => format!("deaf {} {}", name(node), on_off(deaf)),
            Act::OccupyPort(node, taken) => format!("port {} {}", name(node), if *taken { "taken" } else { "free" }),
            Act::Pull { node, link } => format!("pull {} {link}", name(node)),
            Act::Plug { node, link } => format!("plug {} {link}", name(node)),
            Act::SilentPort { node, link, is_silent } => {
                format!("{} {} {link}", if *is_silent { "silence" } else { "forward" }, name(node))
            }
            Act::Router(mode) => format!("router {}", keyword_of(&ROUTER_KEYWORDS, mode)),
            Act::Loss { link, permille } => format!("loss {link} {permille}"),
            Act::Delay { link, delay } => format!("delay {link} {}us", delay.as_micros()),
            Act::Garble { link, permille } => format!("disorder {link} {permille}"),
            Act::Replay(permille) => format!("replay {permille}"),
            Act::Disk(node, mode) => format!("disk {} {}", name(node), keyword_of(&DISK_KEYWORDS, mode)),
            Act::Path(node, mode) => format!("path {} {}", name(node), keyword_of(&PATH_KEYWORDS, mode)),
            Act::LoseState(node) => format!("lose-state {}", name(node)),
            Act::Backup(node) => format!("backup {}", name(node)),
            Act::Restore(node) => format!("restore {}", name(node)),
            Act::AgentFailureRate(node, permille) => format!("trouble {} {permille}", name(node)),
            Act::Agent { node, resource, fault } => {
                let fault = fault.as_ref().map_or("is well", |fault| keyword_of(&AGENT_FAULT_KEYWORDS, fault));
                format!("agent {} {resource} {fault}", name(node))
            }
            Act::ResourceDies { node, resource } => format!("dies {} {resource}", name(node)),
            Act::StartByHand { node, resource } => format!("by-hand {} {resource}", name(node)),
            Act::Ping(node, is_reachable) => format!("ping {} {}", name(node), on_off(is_reachable)),
            Act::StepClock(node, seconds) => format!("step-clock {} {seconds}", name(node)),
            Act::Standby(node) => format!("standby {}", name(node)),
            Act::Takeover(node) => format!("takeover {}", name(node)),
            Act::Failback(node) => format!("failback {}", name(node)),
            Act::Clear(node) => format!("clear {}", name(node)),
            Act::Release(node, subject) => format!("release {} {subject}", name(node)),
            Act::Fence(node, other) => format!("fence {} {}", name(node), name(other)),
            Act::ConfirmOff(node, other) => format!("confirm-off {} {}", name(node), name(other)),
            Act::Stop(node) => format!("stop {}", name(node)),
            Act::Reload(node, variant) => format!("reload {} {variant}", name(node)),
            Act::NodeAdd(node, other) => format!("node-add {} {}", name(node), name(other)),
            Act::NodeRemove(node, other) => format!("node-remove {} {}", name(node), name(other)),
            Act::SetNodeList(node, nodes) => {
                let names: Vec<String> = nodes.iter().map(name).collect();
                format!("list {} {}", name(node), names.join(" "))
            }
            Act::WrongKey(node, wrong) => format!("wrong-key {} {}", name(node), on_off(wrong)),
            Act::InstallPackage(node, version) => format!("package {} {version}", name(node)),
            Act::Deadtime(node, deadtime) => format!("deadtime {} {}ms", name(node), deadtime.as_millis()),
            Act::Duplicate(node, exists) => format!("clone {} {}", name(node), on_off(exists)),
            Act::Feature(node, act) => act.text(layout, *node),
        }
    }
}
