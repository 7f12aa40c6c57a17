//! Scenarios: small scripts of faults and commands that also contain their own expected output.
//!
//! A line is a comment (`#`), a command, or output of the preceding command (`| ...`). [`play_scenario`] drops the output lines,
//! runs the commands and writes new output, so a correct file is reproduced unchanged.
//!
//! The commands are the acts of [`crate::act`], the cluster description of `setup`, the assertions of `expect`, and
//! `begin`, `run`, `watch`, `maintenance`, `status`, `why` and `unwatched`, which this module implements.

mod expect;
mod setup;

pub use expect::serves;

use crate::act::{self, ScenarioError};
use crate::check;
use crate::layout::Layout;
use crate::mutant::Mutant;
use crate::world::Simulator;
use hearth_api::{Reply, Request, Status};
use hearth_controller::Severity;
use hearth_types::{ResourceId, Timestamp};
use setup::ScenarioSetup;
use std::fmt::Write as _;
use std::time::Duration;

/// The time within which a fault-free cluster must have started all resources.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(20);

/// The time after which every node has learned of every change.
const SETTLE_TIME: Duration = Duration::from_secs(1);

/// The result of playing a scenario.
pub struct ScenarioResult {
    /// The whole file, with the output of this run.
    pub text: String,
    /// The failed commands, each with its line number, and the violations. Empty if the scenario passed.
    pub failures: Vec<String>,
}

/// Plays a scenario file from its first line to its last, optionally with a mutant.
pub fn play_scenario(source: &str, mutant: Option<Mutant>) -> ScenarioResult {
    let (setup, cursor) = (ScenarioSetup::default(), OutputCursor::default());
    let mut player =
        ScenarioPlayer { setup, mutant, is_measuring_gaps: false, world: None, cursor, failures: Vec::new() };
    let mut text = String::new();
    for (number, line) in source.lines().enumerate() {
        if line.starts_with('|') {
            continue;
        }

        text.push_str(line);
        text.push('\n');
        let command = line.trim();
        if command.is_empty() || command.starts_with('#') {
            continue;
        }

        match player.execute_line(command) {
            Ok(output) => output.lines().for_each(|line| push_output(&mut text, line)),
            Err(ScenarioError(reason)) => {
                push_output(&mut text, &format!("!! {reason}"));
                player.failures.push(format!("line {}: `{command}`: {reason}", number + 1));
            }
        }
    }
    player.finish_scenario(&mut text);
    ScenarioResult { text, failures: player.failures }
}

fn push_output(text: &mut String, line: &str) {
    // Writing to a string cannot fail.
    let _ = writeln!(text, "{}", format!("| {line}").trim_end());
}

/// The positions up to which the timeline, events, replies and violations have been printed.
#[derive(Default)]
struct OutputCursor {
    timeline: usize,
    events: Vec<usize>,
    replies: u64,
    violations: usize,
}

struct ScenarioPlayer {
    setup: ScenarioSetup,
    mutant: Option<Mutant>,
    /// True if the gaps of an address are being measured.
    is_measuring_gaps: bool,
    world: Option<Simulator>,
    cursor: OutputCursor,
    failures: Vec<String>,
}

impl ScenarioPlayer {
    fn execute_line(&mut self, line: &str) -> Result<String, ScenarioError> {
        if self.world.is_none() && self.setup.parse_line(line)? {
            return Ok(String::new());
        }

        let error = |reason: &str| ScenarioError(reason.to_owned());
        if self.world.is_none() {
            let layout = self.setup.layout.clone().ok_or_else(|| error("first comes `cluster NAMES`"))?;
            self.cursor.events = vec![0; layout.names.len()];
            self.world = Some(Simulator::new(layout, self.setup.seed, self.mutant));
        }
        let Some(world) = self.world.as_mut() else { return Err(error("no world")) };

        let (verb, arguments) = line.split_once(' ').unwrap_or((line, ""));
        match verb {
            "begin" => {
                start_cluster(world)?;
                self.cursor.skip_to_end(world);
                Ok(format_owners(world))
            }
            "run" => {
                let holds = run_for_or_until(world, arguments)?;
                let output = self.cursor.take_output(world);
                if holds {
                    return Ok(output);
                }
                self.failures.push(format!("`{line}` did not come about: {}", describe_health(world)));
                Ok(format!("{output}!! it did not come about: {}\n", describe_health(world)))
            }
            "unwatched" => {
                run_for_or_until(world, arguments)?;
                self.cursor.skip_to_end(world);
                Ok(String::new())
            }
            "watch" => {
                world.measure_gaps(arguments);
                self.is_measuring_gaps = true;
                Ok(String::new())
            }
            "maintenance" => run_maintenance_command(world, arguments),
            "status" => format_node_states(world, arguments),
            "why" => run_why_command(world, arguments),
            "expect" if arguments.starts_with("gap") && !self.is_measuring_gaps => {
                Err(error("first comes `watch ADDRESS`"))
            }
            "expect" => expect::verify_expectation(world, arguments).map(|()| String::new()),
            _ => {
                let act = act::parse(&world.site.layout, line)?;
                let is_caught_up = world.site.timeline.len() == self.cursor.timeline;
                world.act(&act);
                // Do not print the act, because the scenario line already shows it.
                self.cursor.timeline += usize::from(is_caught_up);
                Ok(String::new())
            }
        }
    }

    fn finish_scenario(&mut self, text: &mut String) {
        let Some(world) = self.world.as_mut() else {
            self.failures.push("the scenario has no commands".to_owned());
            return;
        };

        // Let the cluster settle, so that a status that merely lags behind is not a violation.
        world.run(SETTLE_TIME);
        self.cursor.skip_to_end(world);
        world.run_final_checks();
        for line in self.cursor.take_output(world).lines() {
            push_output(text, line);
        }
        for violation in &world.violations {
            self.failures.push(format!("{} {}: {}", violation.at, violation.checker, violation.text));
        }
    }
}

impl OutputCursor {
    /// Marks the timeline, events and replies so far as printed.
    fn skip_to_end(&mut self, world: &Simulator) {
        self.timeline = world.site.timeline.len();
        self.events = world.site.hosts.iter().map(|host| host.events.len()).collect();
        self.replies = world.site.commands.keys().next_back().map_or(self.replies, |last| last + 1);
    }

    /// Returns everything that has happened since the last call, in order of real time.
    fn take_output(&mut self, world: &Simulator) -> String {
        let site = &world.site;
        let mut lines: Vec<(Timestamp, usize, String)> = Vec::new();
        for (at, text) in &site.timeline[self.timeline..] {
            lines.push((*at, 0, format!("==== {text}")));
        }
        for (node, host) in site.hosts.iter().enumerate() {
            for logged in &host.events[self.events[node]..] {
                if logged.event.severity > Severity::Debug {
                    lines.push((logged.at, node + 1, format!("{}: {}", site.name(node), logged.event.text)));
                }
            }
        }
        for violation in &world.violations[self.violations..] {
            lines.push((violation.at, usize::MAX, format!("!! {}: {}", violation.checker, violation.text)));
        }

        lines.sort_by_key(|(at, node, _)| (*at, *node));
        let mut text: String = lines.iter().map(|(at, _, line)| format!("{at} {line}\n")).collect();
        text.push_str(&self.take_replies(world));

        self.timeline = site.timeline.len();
        self.events = site.hosts.iter().map(|host| host.events.len()).collect();
        self.violations = world.violations.len();
        text
    }

    /// Returns the replies to the operator's commands since the last call.
    fn take_replies(&mut self, world: &Simulator) -> String {
        let site = &world.site;
        let mut text = String::new();
        let mut first_unanswered = None;
        for (token, command) in site.commands.range(self.replies..) {
            if !command.done {
                first_unanswered = first_unanswered.or(Some(*token));
                continue;
            }
            let reply = site.hosts[command.node].replies.get(token);
            if let Some(reply) = reply.and_then(format_reply).filter(|_| first_unanswered.is_none()) {
                // Writing to a string cannot fail.
                let _ = writeln!(text, "{} answers: {reply}", site.name(command.node));
            }
        }

        let next = site.commands.keys().next_back().map_or(self.replies, |last| last + 1);
        self.replies = first_unanswered.unwrap_or(next);
        text
    }
}

fn format_reply(reply: &Reply) -> Option<String> {
    Some(match reply {
        Reply::Done { text, took_ms, .. } => format!("{text} ({took_ms} ms)"),
        Reply::Refused { reason, .. } => format!("refused: {reason}"),
        Reply::Files { .. } | Reply::Change { .. } | Reply::ChangeFailed { .. } | Reply::NodesPrepared { .. } => {
            format!("{reply:?}")
        }
        Reply::Conflict => "somebody else was faster".to_owned(),
        Reply::Failed { reason, .. } => format!("failed: {reason}"),
        Reply::History { .. }
        | Reply::Status { .. }
        | Reply::State { .. }
        | Reply::Timeline { .. }
        | Reply::Why { .. } => return None,
    })
}

/// Starts all nodes, and runs until the cluster is healthy.
fn start_cluster(world: &mut Simulator) -> Result<(), ScenarioError> {
    for node in world.site.nodes() {
        world.act(&act::Act::Start(node));
    }

    let end = world.site.now + STARTUP_TIMEOUT;
    if world.run_until(end, |site| check::health_problem(site).is_none()) {
        world.run(SETTLE_TIME);
        return Ok(());
    }
    Err(ScenarioError(describe_health(world)))
}

fn describe_health(world: &Simulator) -> String {
    check::health_problem(&world.site).unwrap_or_else(|| "all else is well".to_owned())
}

/// Returns a line that lists the owner of each group.
fn format_owners(world: &Simulator) -> String {
    let mut text = format!("{} all runs:", world.site.now);
    for group in &world.site.layout.variants[0] {
        let nodes = world.site.running_on(&group.resources[0].id);
        let nodes: Vec<&str> = nodes.into_iter().map(|node| world.site.name(node)).collect();
        // Writing to a string cannot fail.
        let _ = write!(text, " {} on {},", group.id, nodes.join(" and "));
    }
    text.trim_end_matches([',', ':']).to_owned()
}

/// Runs for `SPAN`, or `until CONDITION within SPAN`. Returns false if the condition was not met in time.
fn run_for_or_until(world: &mut Simulator, arguments: &str) -> Result<bool, ScenarioError> {
    let Some(until) = arguments.strip_prefix("until ") else {
        world.run(act::parse_duration(arguments)?);
        return Ok(true);
    };

    let error = || ScenarioError(format!("`{arguments}`: until CONDITION within SPAN"));
    let (condition, duration) = until.rsplit_once(" within ").ok_or_else(error)?;
    let end = world.site.now + act::parse_duration(duration)?;
    let tokens: Vec<&str> = condition.split_whitespace().collect();
    match tokens[..] {
        ["well"] => Ok(world.run_until(end, |site| check::health_problem(site).is_none())),
        [resource, "on", name] => {
            let node = find_node(&world.site.layout, name)?;
            let id = ResourceId::from(resource);
            Ok(world.run_until(end, |site| expect::serves(site, node, &id)))
        }
        [event] | [event, "of", _] => {
            let wanted_subject = tokens.get(2).copied();
            let from = world.site.now;
            Ok(world.run_until(end, |site| {
                let mut events = site.hosts.iter().flat_map(|host| host.events.iter().rev());
                events.any(|logged| {
                    let has_subject = wanted_subject.is_none_or(|wanted| logged.event.subject == wanted);
                    logged.at >= from && has_subject && logged.event.name == event
                })
            }))
        }
        _ => Err(error()),
    }
}

fn find_node(layout: &Layout, name: &str) -> Result<usize, ScenarioError> {
    layout.node(name).ok_or_else(|| ScenarioError(format!("unknown node `{name}`")))
}

/// Returns the resources that are really running and the reported status, for one node or for all if `name` is empty.
fn format_node_states(world: &Simulator, name: &str) -> Result<String, ScenarioError> {
    let site = &world.site;
    let nodes = if name.is_empty() { site.nodes().collect() } else { vec![find_node(&site.layout, name)?] };
    let mut text = String::new();
    for node in nodes {
        let host = &site.hosts[node];
        let running: Vec<&str> = host.kernel.running.keys().map(|id| id.as_str()).collect();
        let running = if running.is_empty() { "nothing".to_owned() } else { running.join(", ") };
        let running = if host.powered { format!("really runs {running}") } else { "has no power".to_owned() };
        // Writing to a string cannot fail.
        let _ = writeln!(text, "{} {running}", site.name(node));
        if let Some(status) = site.status(node) {
            text.push_str(&format_status(&status));
        }
    }
    Ok(text)
}

fn format_status(status: &Status) -> String {
    let mut text = format!("   says: {}\n", status.summary);
    for view in &status.nodes {
        let reason = view.reason.as_ref().map_or_else(String::new, |reason| format!(": {reason}"));
        text.push_str(&format!("   {} {}{reason}\n", view.name, view.state));
    }
    for view in &status.groups {
        let location = view.node.as_ref().map_or_else(String::new, |node| format!(" on {node}"));
        text.push_str(&format!("   {} {}{location}: {}\n", view.id, view.state, view.reason));
    }

    for view in &status.resources {
        let is_other_node = |node: &&String| view.node.as_ref() != Some(*node);
        let others: Vec<&str> = view.may_be_active.iter().filter(is_other_node).map(String::as_str).collect();
        if !others.is_empty() {
            text.push_str(&format!("   {} may be active on {}\n", view.id, others.join(", ")));
        }
    }
    for view in &status.failures {
        let expiry = view.expires_in_ms.map_or_else(String::new, |ms| format!(", forgotten in {ms} ms"));
        text.push_str(&format!(
            "   {} of {} failed on {}: {}{expiry}\n",
            view.action, view.resource, view.node, view.message
        ));
    }
    for note in &status.notes {
        text.push_str(&format!("   note: {note}\n"));
    }
    text
}

/// Runs `hearth maintenance` for the arguments `NODE on|off [GROUP|NODE]`, and returns the reply that arrives within a
/// second.
fn run_maintenance_command(world: &mut Simulator, arguments: &str) -> Result<String, ScenarioError> {
    let error = || ScenarioError("maintenance NODE on|off [NAME]".to_owned());
    let tokens: Vec<&str> = arguments.split_whitespace().collect();
    let [name, on_or_off, target @ ..] = &tokens[..] else { return Err(error()) };
    let node = find_node(&world.site.layout, name)?;
    let on = ["off", "on"].iter().position(|token| token == on_or_off).ok_or_else(error)? == 1;

    let on = on && world.site.mutant != Some(Mutant::ForgetsMaintenance);
    let (name, since) = (target.first().map(ToString::to_string), "noon".to_owned());
    let token = world.request(node, Request::Maintenance { on, name, since, since_ms: 0 });
    let end = world.site.now + SETTLE_TIME;
    world.run_until(end, |site| site.hosts[node].replies.contains_key(&token));
    Ok(world.site.hosts[node].replies.get(&token).and_then(format_reply).unwrap_or_else(|| "no answer yet".to_owned()))
}

/// Runs `hearth why` for the arguments `NODE RESOURCE`, and returns that node's explanation.
fn run_why_command(world: &mut Simulator, arguments: &str) -> Result<String, ScenarioError> {
    let error = || ScenarioError("why NODE RESOURCE".to_owned());
    let (name, resource) = arguments.split_once(' ').ok_or_else(error)?;
    let node = find_node(&world.site.layout, name)?;
    let token = world.request(node, Request::Why { resource: resource.to_owned() });
    match world.site.hosts[node].replies.get(&token) {
        Some(Reply::Why { why }) => {
            let nodes = why.nodes.iter().map(|entry| format!("   {}: {}\n", entry.node, entry.reason));
            Ok(format!("{}\n{}", why.answer, nodes.collect::<String>()))
        }
        Some(reply) => Ok(format_reply(reply).unwrap_or_default()),
        None => Err(ScenarioError("no answer".to_owned())),
    }
}
