//! `hearth drill`: measures on the real cluster how long a planned move, a lost cable and a killed daemon interrupt
//! clients, and tests the fence devices.

mod cable;
mod client;
mod fence;
mod interrupt;
mod moves;
mod readiness;
mod window;

use crate::connection::{RESPONSE_TIMEOUT, query, reply_error};
use crate::error::{CliError, Exit};
use crate::output::{ask_yes, write_stdout};
use crate::status::{fetch_status, find_group};
use anyhow::{anyhow, bail};
use cable::CableDrill;
use clap::Args;
use client::{ProbeClient, checked_port};
use fence::IdleNode;
use hearth_api::{GroupView, Reply, Request, Status};
use hearth_display::clock::format_duration_ms;
use hearth_display::{OutputStyle, Page, Tone, sanitize};
use interrupt::InterruptFlag;
use serde_json::{Value, json};
use std::io::Write;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};
use window::TimeWindow;

pub(crate) use cable::{WithdrawOptions, disconnect_interface};

/// The time limit for a command. A move may take as long as the slowest service needs to stop.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(300);
/// The time limit for the cluster to return to its state before a step.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(60);
/// The shortest time for which a step waits for the service to respond again, however low `--allowed` is.
const MIN_RECOVERY_WAIT: Duration = Duration::from_secs(5);
/// The port that is probed if the group names none. A refused connection shows that the address is up.
const FALLBACK_PORT: u16 = 694;
/// The verdict if no node without the address was able to measure.
const UNVERIFIED: &str = "could not be verified";

#[derive(Debug, Args)]
pub(crate) struct DrillOptions {
    /// Group to move away and back, or a part of its name; it must have a virtual IP
    #[arg(required_unless_present = "dry_run")]
    pub(crate) group: Option<String>,
    /// Move nothing, but test now whether the backup nodes could start the groups
    #[arg(long, conflicts_with_all = ["port", "kill", "cable", "fence", "allowed", "window", "keep"])]
    pub(crate) dry_run: bool,
    /// TCP port of the service to probe; by default that of the group's check of its virtual IP, or else 694. If nothing
    /// listens there, the drill measures the downtime of the virtual IP, not of the service
    #[arg(long)]
    pub(crate) port: Option<u16>,
    /// Also kill hearthd on this node, which should not interrupt the service
    #[arg(long)]
    pub(crate) kill: bool,
    /// Also disconnect this interface on the group's node for --seconds. Start the drill from another node
    /// that has ssh access to the group's node
    #[arg(long, value_name = "INTERFACE")]
    pub(crate) cable: Option<String>,
    /// How long the interface stays disconnected; must be longer than deadtime and deadping
    #[arg(long, value_name = "SECONDS", default_value_t = 8, requires = "cable", value_parser = clap::value_parser!(u64).range(1..=60))]
    pub(crate) seconds: u64,
    /// Also fence NODE, which must not be running any groups, and wait until it has rebooted
    #[arg(long, value_name = "NODE", requires = "window")]
    pub(crate) fence: Option<String>,
    /// Longest acceptable interruption in any step, in milliseconds
    #[arg(long, value_name = "MS", default_value_t = 5000)]
    pub(crate) allowed: u64,
    /// Time of day when clients may be interrupted. When it ends, the drill skips the remaining steps and moves
    /// the group back
    #[arg(long, value_name = "HH:MM-HH:MM", value_parser = TimeWindow::parse)]
    pub(crate) window: Option<TimeWindow>,
    /// Do not ask for confirmation
    #[arg(long)]
    pub(crate) yes: bool,
    /// Print the results as JSON
    #[arg(long, short)]
    pub(crate) json: bool,
    /// Where to save the results, for comparison with the next drill
    #[arg(long, value_name = "FILE", default_value = "/var/lib/hearth/drills.jsonl")]
    pub(crate) keep: PathBuf,
}

/// The result of one step of a drill.
#[derive(Debug)]
struct StepOutcome {
    /// The stable identifier of the step in JSON.
    step: &'static str,
    text: String,
    /// The longest time for which clients waited, or `None` if the step cannot affect clients.
    waited_ms: Option<u64>,
    /// The reason why the step failed, if it did.
    failure_reason: Option<String>,
    /// True if the wait was partly measured on the owner, because the step took the only other node away.
    is_measured_on_owner: bool,
    /// An additional observation that is printed with the result of the step.
    note: Option<String>,
    /// Further measurements in milliseconds, each with the name of its member in JSON.
    measurements: Vec<(&'static str, u64)>,
}

/// Checks the preconditions, asks for confirmation, runs the steps, restores the placement, and reports the results.
pub(crate) fn run(socket: &Path, options: &DrillOptions, style: &OutputStyle) -> Result<Exit, CliError> {
    let status = fetch_status(socket, RESPONSE_TIMEOUT)?;
    let group = options.group.as_ref().map(|name| find_group(&status, name));
    let group = match group {
        Some(group) if !options.dry_run => group,
        group => return readiness::run(socket, &status, group.transpose()?, options.json, style),
    };
    if !status.is_free_of_faults() {
        let text = format!("cannot start a drill while the cluster is not healthy: {}", status.summary);
        return Err(CliError::new(Exit::Error, text)
            .help("fix the problem that `hearth status` reports, then repeat the drill"));
    }
    if let Some(window) = options.window.filter(|window| !window.is_open()) {
        return Err(CliError::new(Exit::Error, format!("cannot start a drill outside its time window, {window}")));
    }

    let group = group?;
    let address = status.virtual_ip_of(group).ok_or_else(|| {
        CliError::new(Exit::Error, format!("{} has no virtual IP to probe", group.label()))
            .help("choose a group that has one")
    })?;
    let port = options.port.or_else(|| checked_port(&group.resources, address)).unwrap_or(FALLBACK_PORT);
    if options.kill && !is_managed_by_systemd() {
        return Err(CliError::new(
            Exit::Error,
            "systemd does not manage hearthd on this node, so nothing would restart it",
        )
        .help("omit --kill to only move the group"));
    }

    let cable = options
        .cable
        .as_ref()
        .map(|name| CableDrill::prepare(group, &status.local, name, options.seconds))
        .transpose()?;
    let standby = options.fence.as_ref().map(|name| IdleNode::find(&status, name)).transpose()?;
    let descriptions = (cable.as_ref().map(CableDrill::describe_step), standby.as_ref().map(IdleNode::describe_step));
    let plan = describe_plan(&status, group, options, descriptions);
    confirm_drill(&plan, options)?;

    let interrupt = InterruptFlag::catch_signals().map_err(|error| {
        CliError::new(Exit::Error, format!("cannot start the drill: cannot install a signal handler: {error}"))
    })?;
    let client = ProbeClient::start(socket, &status, group, (address, port).into()).map_err(|error| {
        CliError::new(Exit::Error, format!("nothing was moved, because the service {UNVERIFIED}: {error:#}"))
            .help("a drill needs a second node that is online and runs the same version of Hearth")
    })?;
    let drill = Drill { socket, options, group, local_node: &status.local, client, interrupt };
    drill.wait_for_first_response(address, port)?;
    drill.announce_drill(plan).map_err(|error| {
        CliError::new(Exit::Error, format!("cannot start the drill, because it could not be announced: {error:#}"))
    })?;

    let mut outcomes = drill.move_away_and_back();
    if let Some(cable) = cable.filter(|_| !drill.interrupt.is_requested()) {
        outcomes.extend(drill.disconnect_cable(&cable, have_all_passed(&outcomes)));
    }
    if options.kill && !drill.interrupt.is_requested() {
        outcomes.push(drill.kill_daemon());
    }
    if !drill.interrupt.is_requested() {
        outcomes.extend(drill.test_fence_devices(&status));
    }
    if let Some(standby) = standby.filter(|_| !drill.interrupt.is_requested()) {
        outcomes.push(drill.fence_idle_node(&standby, have_all_passed(&outcomes)));
    }

    let previous_steps = read_previous_steps(&options.keep, &group.id, port);
    let mut record = results_json(&status, group, &outcomes);
    record["port"] = json!(port);
    record["served"] = json!(drill.client.has_reached_service());
    record["measured_from"] = json!(drill.client.node_names());
    let save_result = append_results(&options.keep, &record);

    let passed = have_all_passed(&outcomes);
    let verdict = if passed { "all steps passed" } else { "not all steps passed" };
    let ending =
        if drill.interrupt.is_requested() { "interrupted.".to_owned() } else { format!("finished, {verdict}.") };
    // Ignore errors: if the daemon no longer responds, a step has already failed.
    let _ = drill.announce_drill(ending);

    if options.json {
        write_stdout(&format!("{record:#}\n"))?;
    } else {
        let mut text = render_results(&outcomes, &previous_steps, save_result, &drill.client.node_names(), style);
        if !drill.client.has_reached_service() {
            text += &format!(
                "Port {port} is closed, so only the virtual IP was measured. Use --port to name the port of the service.\n"
            );
        }
        write_stdout(&text)?;
    }

    if drill.interrupt.is_requested() {
        let on_node = drill.current_owner().map(|node| format!(" on {node}")).unwrap_or_default();
        return Err(CliError::new(Exit::Negative, format!("interrupted: {} is{on_node}", sanitize(group.label()))));
    }
    Ok(if passed { Exit::Success } else { Exit::Negative })
}

fn send_command(socket: &Path, request: &Request) -> anyhow::Result<()> {
    match query(socket, request, COMMAND_TIMEOUT)? {
        Reply::Done { .. } => Ok(()),
        other => Err(reply_error(&other).into()),
    }
}

struct Drill<'a> {
    socket: &'a Path,
    options: &'a DrillOptions,
    group: &'a GroupView,
    local_node: &'a str,
    client: ProbeClient,
    interrupt: InterruptFlag,
}

impl Drill<'_> {
    /// Waits until the owner responds to another node. Otherwise, nothing could be measured.
    fn wait_for_first_response(&self, address: IpAddr, port: u16) -> Result<(), CliError> {
        let started = Instant::now();
        while !self.client.has_response_since(started) {
            if self.interrupt.is_requested() {
                return Err(CliError::new(Exit::Negative, "interrupted: nothing was moved"));
            }
            if started.elapsed() > RESPONSE_TIMEOUT {
                let reason = self
                    .client
                    .blind_spot(started)
                    .unwrap_or_else(|| format!("{address} does not respond to another node on port {port}"));
                let text = format!("nothing was moved, because the service {UNVERIFIED}: {reason}");
                return Err(
                    CliError::new(Exit::Error, text).help("choose a port that no firewall blocks, such as --port 80")
                );
            }
            std::thread::sleep(Duration::from_millis(10));
        }
        Ok(())
    }

    fn announce_drill(&self, text: String) -> anyhow::Result<()> {
        self.send_command(&Request::Drill { text })
    }

    fn kill_daemon(&self) -> StepOutcome {
        let mut downtime = None;
        let outcome = self.run_step("kill", "hearthd killed on this node", || {
            self.require_open_window()?;
            let output =
                Command::new("systemctl").args(["kill", "--kill-who=main", "--signal=KILL", "hearthd"]).output();
            match output {
                Ok(output) if output.status.success() => {}
                Ok(output) => bail!("{}", String::from_utf8_lossy(&output.stderr).trim()),
                Err(error) => bail!("systemctl: {error}"),
            }

            let started = Instant::now();
            loop {
                let status = fetch_status(self.socket, RESPONSE_TIMEOUT);
                // Clients are interrupted if the restart takes longer than the lease, so the margin is of interest.
                downtime = downtime.or(status.is_ok().then(|| started.elapsed()));
                if status.is_ok_and(|status| status.is_free_of_faults()) {
                    return Ok(());
                }
                if started.elapsed() > SETTLE_TIMEOUT {
                    bail!("the cluster is still not healthy after {} s", SETTLE_TIMEOUT.as_secs());
                }
                std::thread::sleep(Duration::from_millis(20));
            }
        });

        let note = downtime.map(|downtime| format!("hearthd responded again after {} ms", downtime.as_millis()));
        StepOutcome { note, ..outcome }
    }

    /// Tests the fence devices of the other nodes, without fencing any node.
    fn test_fence_devices(&self, status: &Status) -> Vec<StepOutcome> {
        let others = status.nodes.iter().filter(|node| !node.local && status.fencing.is_some());
        let test = |node: &hearth_api::NodeView| {
            let result = self.send_command(&Request::FenceTest { node: node.name.clone() });
            StepOutcome {
                step: "fence",
                text: format!("fence devices of {}", node.name),
                waited_ms: None,
                failure_reason: result.err().map(|error| format!("{error:#}")),
                is_measured_on_owner: false,
                note: None,
                measurements: Vec::new(),
            }
        };
        others.map(test).collect()
    }

    fn require_open_window(&self) -> anyhow::Result<()> {
        let closed_window = self.options.window.filter(|window| !window.is_open());
        closed_window.map_or(Ok(()), |window| Err(anyhow!("skipped: the time window {window} has ended")))
    }

    fn send_command(&self, request: &Request) -> anyhow::Result<()> {
        send_command(self.socket, request)
    }

    /// Returns the time for which a service that has started may stay silent.
    fn recovery_wait(&self) -> Duration {
        Duration::from_millis(self.options.allowed).max(MIN_RECOVERY_WAIT)
    }

    fn current_owner(&self) -> Option<String> {
        let status = fetch_status(self.socket, RESPONSE_TIMEOUT).ok()?;
        status.groups.into_iter().find(|group| group.id == self.group.id)?.node
    }

    /// Runs `action` as a step, and measures the longest interruption that it causes.
    fn run_step(&self, step: &'static str, text: &str, action: impl FnOnce() -> anyhow::Result<()>) -> StepOutcome {
        self.run_step_without(None, step, text, action)
    }

    /// Runs a step during which the node `absent` cannot measure. If that is the only peer, the wait can only be
    /// measured on the local node, even while it is the owner. The caller must therefore name the node only if an earlier
    /// step has shown that the local node serves it. The step still fails unless it ends with a response to another node.
    fn run_step_without(
        &self,
        absent: Option<&str>,
        step: &'static str,
        text: &str,
        action: impl FnOnce() -> anyhow::Result<()>,
    ) -> StepOutcome {
        let (client, started) = (&self.client, Instant::now());
        let error = action().err();
        let has_waited = error.as_ref().is_some_and(anyhow::Error::is::<moves::CheckFails>);
        let mut failure_reason = error.map(|error| format!("{error:#}"));
        // The interruption lasts until the next response. Waiting beyond the limit would only delay the move back.
        let (finished, limit) = (Instant::now(), if has_waited { Duration::ZERO } else { self.recovery_wait() });
        while !(client.is_current(finished) && client.has_response_since(finished)) && finished.elapsed() < limit {
            std::thread::sleep(Duration::from_millis(10));
        }

        let is_serving = client.has_response_since(finished);
        let trusts_local = is_serving && client.node_names()[1..].iter().all(|peer| Some(peer.as_str()) == absent);
        let longest_gap_ms = |trusts_local| client.longest_gap(started, finished, trusts_local).as_millis() as u64;
        let waited_ms = longest_gap_ms(trusts_local);
        if waited_ms > self.options.allowed || !is_serving {
            failure_reason.get_or_insert(match client.blind_spot(finished) {
                Some(reason) => format!("the service {UNVERIFIED}: {reason}"),
                None if !is_serving => {
                    "the service does not respond to other nodes; check the firewall of its node".into()
                }
                None => format!("the limit is {} ms", self.options.allowed),
            });
        }
        StepOutcome {
            step,
            text: text.to_owned(),
            waited_ms: Some(waited_ms),
            failure_reason,
            is_measured_on_owner: trusts_local && waited_ms < longest_gap_ms(false),
            note: None,
            measurements: Vec::new(),
        }
    }
}

fn have_all_passed(outcomes: &[StepOutcome]) -> bool {
    outcomes.iter().all(|outcome| outcome.failure_reason.is_none())
}

/// Returns true if systemd manages hearthd, and so would restart it after it is killed.
fn is_managed_by_systemd() -> bool {
    let result = Command::new("systemctl").args(["is-active", "--quiet", "hearthd"]).status();
    result.is_ok_and(|status| status.success())
}

/// Describes what the drill will do. `cable` and `fence` are the descriptions of those optional steps.
fn describe_plan(
    status: &Status,
    group: &GroupView,
    options: &DrillOptions,
    (cable, fence): (Option<String>, Option<String>),
) -> String {
    let node = group.node.as_deref().unwrap_or_default();
    let kill = if options.kill { format!(" Then hearthd will be killed on {}.", status.local) } else { String::new() };
    let (cable, fence) = (cable.unwrap_or_default(), fence.unwrap_or_default());
    format!(
        "{} will be moved away from {node} and back. Each move will interrupt its clients and end their \
         sessions.{cable}{kill}{fence}",
        sanitize(group.label())
    )
}

fn confirm_drill(plan: &str, options: &DrillOptions) -> Result<(), CliError> {
    if !options.yes && !ask_yes(&format!("{plan}\nType yes to begin: "))? {
        return Err(CliError::new(Exit::Negative, "not confirmed: nothing was moved").help("in a script, add --yes"));
    }
    Ok(())
}

fn results_json(status: &Status, group: &GroupView, outcomes: &[StepOutcome]) -> Value {
    let step = |outcome: &StepOutcome| {
        let StepOutcome { step, text, waited_ms, failure_reason, is_measured_on_owner, note, measurements } = outcome;
        // JSON of `hearth drill --json`: `steps[]`
        // * `step`: `move`, `back`, `cable`, `kill`, `fence` (a device test) or `fenced`.
        // * `waited_ms`: The longest wait of a client.
        // * `trouble`: Why the step failed, or null.
        // * `measured_on_owner`: True if the owner measured part of the wait.
        // * `device_ms`?: The duration of the fence.
        // * `back_ms`?: The time until the fenced node rejoined.
        let mut step_json =
            json!({"step": step, "text": text, "waited_ms": waited_ms, "trouble": failure_reason, "note": note});
        step_json["measured_on_owner"] = json!(is_measured_on_owner);
        measurements.iter().for_each(|(key, ms)| step_json[*key] = json!(ms));
        step_json
    };
    let steps: Vec<Value> = outcomes.iter().map(step).collect();
    // JSON of `hearth drill --json`
    // * `seen_by`: This node.
    // * `port`: The probed port.
    // * `served`: False if the port was closed.
    // * `measured_from`: The measuring nodes.
    json!({"schema": 1, "wall_ms": status.wall_ms, "cluster": status.cluster, "group": group.id, "seen_by": status.local, "steps": steps})
}

/// Returns the steps of all saved drills for this group and port, newest drill first.
fn read_previous_steps(file: &Path, group: &str, port: u16) -> Vec<Value> {
    let text = std::fs::read_to_string(file).unwrap_or_default();
    let drills = text.lines().rev().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    let drills = drills.filter(|drill| drill["group"] == group && drill["port"] == port);
    drills.flat_map(|drill| drill["steps"].as_array().cloned().unwrap_or_default()).collect()
}

fn append_results(file: &Path, record: &Value) -> std::io::Result<()> {
    let mut file = std::fs::File::options().create(true).append(true).open(file)?;
    writeln!(file, "{record}")
}

fn render_results(
    outcomes: &[StepOutcome],
    previous_steps: &[Value],
    save_result: std::io::Result<()>,
    measuring_nodes: &[String],
    style: &OutputStyle,
) -> String {
    let mut page = Page::new(style);
    for outcome in outcomes {
        let (tone, verdict) = if outcome.failure_reason.is_none() { (Tone::Good, "ok") } else { (Tone::Bad, "NOT OK") };
        page.push(&format!("  {:32} ", outcome.text)).push_styled(tone, verdict);

        let is_same_step = |step: &&Value| step["step"] == outcome.step && step["text"] == outcome.text.as_str();
        let previous_text = |key: &str| {
            let ms = previous_steps.iter().find(is_same_step).and_then(|step| step[key].as_u64());
            ms.map(|ms| format!(" (last time {})", format_duration_ms(ms))).unwrap_or_default()
        };
        if let Some(waited) = outcome.waited_ms {
            page.push(&format!(", clients waited {}{}", format_duration_ms(waited), previous_text("waited_ms")));
        }
        if outcome.is_measured_on_owner {
            page.push(" as seen by the owner");
        }
        for (key, ms) in &outcome.measurements {
            page.push(&format!(
                "; {} after {}{}",
                key.trim_end_matches("_ms"),
                format_duration_ms(*ms),
                previous_text(key)
            ));
        }
        if let Some(note) = &outcome.note {
            page.push(&format!("; {note}"));
        }
        if let Some(reason) = &outcome.failure_reason {
            page.push(&format!(": {reason}"));
        }
        page.end_line();
    }

    let nodes = measuring_nodes.join(" and ");
    page.push_line(Tone::Dim, &format!("Measured from {nodes}, with a resolution of about 35 ms."));
    if let Err(error) = save_result {
        page.push_line(Tone::Warn, &format!("The results could not be saved: {error}"));
    }
    page.text().to_owned()
}
