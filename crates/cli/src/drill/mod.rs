//! `hearth drill`: on the real cluster, what a planned move, a lost cable and a dead daemon cost clients, and whether fence devices work.

mod cable;
mod felt;
mod fence;
mod interrupt;
mod window;

use crate::clock::span_ms;
use crate::connection::{PATIENCE, ask, misplaced};
use crate::page::{Look, Page, Tone, clean, write_out};
use crate::status::fetch;
use crate::trouble::{Exit, Trouble};
use crate::view::named;
use cable::Cable;
use clap::Args;
use felt::Client;
use fence::Standby;
use hearth_control::{GroupView, Health, Reply, Request, Status, Which};
use interrupt::Interrupt;
use serde_json::{Value, json};
use std::io::{BufRead, Write};
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};
use window::Window;

pub(crate) use cable::{WithdrawOptions, withdraw};

/// A move may take as long as the slowest service to stop.
const ORDER: Duration = Duration::from_secs(300);
/// Until all is as it was before.
const SETTLE: Duration = Duration::from_secs(60);

#[derive(Debug, Args)]
pub(crate) struct DrillOptions {
    /// Group to move away and back, or a part of its name; it must have a virtual IP
    pub(crate) group: String,
    /// TCP port of the service to probe. If nothing listens there, the drill measures the downtime of the virtual
    /// IP, not of the service
    #[arg(long, default_value_t = 694)]
    pub(crate) port: u16,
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
    #[arg(long, value_name = "HH:MM-HH:MM", value_parser = Window::read)]
    pub(crate) window: Option<Window>,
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

/// One step and what came of it.
#[derive(Debug)]
struct Outcome {
    /// Stable word.
    step: &'static str,
    text: String,
    /// How long clients waited; none: nothing was to be felt.
    waited_ms: Option<u64>,
    /// Why it is no success.
    trouble: Option<String>,
    /// What else was measured.
    note: Option<String>,
    /// The same in milliseconds, by the names of their members in JSON.
    figures: Vec<(&'static str, u64)>,
}

/// Looks, asks, does it, puts everything back, and judges.
pub(crate) fn run(socket: &Path, options: &DrillOptions, look: &Look) -> Result<Exit, Trouble> {
    let status = fetch(socket, PATIENCE)?;
    if status.health != Health::Ok {
        let text = format!("cannot start a drill while the cluster is not healthy: {}", status.summary);
        return Err(
            Trouble::new(Exit::Error, text).help("fix the problem that `hearth status` reports, then repeat the drill")
        );
    }
    if let Some(window) = options.window.filter(|window| !window.is_open()) {
        return Err(Trouble::new(Exit::Error, format!("cannot start a drill outside its time window, {window}")));
    }
    let group = chosen(&status, &options.group)?;
    let address = address_of(group)?;
    if options.kill && !is_restarted() {
        return Err(Trouble::new(
            Exit::Error,
            "systemd does not manage hearthd on this node, so nothing would restart it",
        )
        .help("omit --kill to only move the group"));
    }
    let cable =
        options.cable.as_ref().map(|name| Cable::of(group, &status.local, name, options.seconds)).transpose()?;
    let standby = options.fence.as_ref().map(|name| Standby::of(&status, name)).transpose()?;
    let foretold = (cable.as_ref().map(Cable::foretold), standby.as_ref().map(Standby::foretold));
    let plan = plan(&status, group, options, foretold);
    confirm(&plan, options)?;
    let interrupt = Interrupt::catch().map_err(|error| {
        Trouble::new(Exit::Error, format!("cannot start the drill: cannot install a signal handler: {error}"))
    })?;
    let client = Client::start(address, options.port);
    let drill = Drill { socket, options, group, here: &status.local, client, interrupt };
    drill.first_answer(address)?;
    drill.announce(plan).map_err(|trouble| {
        Trouble::new(Exit::Error, format!("cannot start the drill, because it could not be announced: {trouble}"))
    })?;
    let mut outcomes = drill.moves();
    if let Some(cable) = cable.filter(|_| !drill.interrupt.is_asked()) {
        outcomes.extend(drill.cable(&cable));
    }
    if options.kill && !drill.interrupt.is_asked() {
        outcomes.push(drill.kill());
    }
    if !drill.interrupt.is_asked() {
        outcomes.extend(drill.fences(&status));
    }
    if let Some(standby) = standby.filter(|_| !drill.interrupt.is_asked()) {
        let is_well = outcomes.iter().all(|outcome| outcome.trouble.is_none());
        outcomes.push(drill.fence(&standby, is_well));
    }
    let before = past(&options.keep, &group.id, options.port);
    let mut record = record(&status, group, &outcomes);
    (record["port"], record["served"]) = (json!(options.port), json!(drill.client.is_served()));
    let kept = keep(&options.keep, &record);
    let passed = outcomes.iter().all(|outcome| outcome.trouble.is_none());
    let verdict = if passed { "all steps passed" } else { "not all steps passed" };
    // A daemon that does not answer any more has failed a step already.
    let _ = drill.announce(format!("finished, {verdict}."));
    if options.json {
        write_out(&format!("{record:#}\n"))?;
    } else {
        let mut text = told(&outcomes, &before, kept, &status.local, look);
        if !drill.client.is_served() {
            text += &format!(
                "Port {} is closed, so only the virtual IP was measured. Use --port to name the port of the service.\n",
                options.port
            );
        }
        write_out(&text)?;
    }
    if drill.interrupt.is_asked() {
        let place = drill.owner().map(|node| format!(" on {node}")).unwrap_or_default();
        return Err(Trouble::new(Exit::False, format!("interrupted: {} is{place}", clean(&group.id))));
    }
    Ok(if passed { Exit::Done } else { Exit::False })
}

struct Drill<'a> {
    socket: &'a Path,
    options: &'a DrillOptions,
    group: &'a GroupView,
    here: &'a str,
    client: Client,
    interrupt: Interrupt,
}

impl Drill<'_> {
    /// Waits until the client is answered: else nothing could be measured.
    fn first_answer(&self, address: IpAddr) -> Result<(), Trouble> {
        let begin = Instant::now();
        while !self.client.is_answered_since(begin) {
            if self.interrupt.is_asked() {
                return Err(Trouble::new(Exit::False, "interrupted: nothing was moved"));
            }
            if begin.elapsed() > PATIENCE {
                let text = format!("{address} does not respond to this node on port {}", self.options.port);
                return Err(
                    Trouble::new(Exit::Error, text).help("choose a port that no firewall blocks, such as --port 80")
                );
            }
            std::thread::sleep(Duration::from_millis(10));
        }
        Ok(())
    }

    fn announce(&self, text: String) -> Result<(), String> {
        self.order(&Request::Drill { text })
    }

    /// Away from its node, and back to it.
    fn moves(&self) -> Vec<Outcome> {
        let which = || Which::Groups(vec![self.group.id.clone()]);
        let was_here = self.group.node.as_deref() == Some(self.here);
        let away = match was_here {
            true => Request::Standby { which: which(), wait: true },
            false => Request::Takeover { which: which(), wait: true },
        };
        let away = Request::AsDrill { order: Box::new(away) };
        self.and_back(self.step("move", "moved to another node", || self.order(&away)), "moved back")
    }

    /// What came of a step, and of the way home behind it.
    fn and_back(&self, there: Outcome, text: &str) -> Vec<Outcome> {
        // What did not leave need not be brought back. Among many nodes only one is the right one.
        let left = self.owner() != self.group.node;
        let to = self.group.node.clone();
        let back = Request::Move { name: Some(self.group.id.clone()), from: None, to, wait: true };
        // The daemon ends a drill's move when the group is back. A move that preceded the drill must stay in effect.
        let back = if self.group.asked.is_empty() { Request::AsDrill { order: Box::new(back) } } else { back };
        if !left {
            // Cancels a move that is still waiting. If that fails, the step has already reported the reason.
            let _ = self.order(&back);
        }
        let back = left.then(|| self.step("back", text, || self.bring_home(&back)));
        let mut outcomes: Vec<Outcome> = std::iter::once(there).chain(back).collect();
        if let (Some(last), false) = (outcomes.last_mut(), self.owner() == self.group.node) {
            last.trouble.get_or_insert(format!("{} did not return to its original node", self.group.id));
        }
        outcomes
    }

    /// As soon as its node may have it: one that reached less than others a moment ago is refused for a while.
    fn bring_home(&self, back: &Request) -> Result<(), String> {
        let begin = Instant::now();
        loop {
            let done = self.order(back);
            if done.is_ok() || begin.elapsed() > SETTLE {
                return done;
            }
            std::thread::sleep(Duration::from_millis(200));
        }
    }

    fn kill(&self) -> Outcome {
        let mut away = None;
        let outcome = self.step("kill", "hearthd killed on this node", || {
            self.is_in_time()?;
            let output =
                Command::new("systemctl").args(["kill", "--kill-who=main", "--signal=KILL", "hearthd"]).output();
            match output {
                Ok(output) if output.status.success() => {}
                Ok(output) => return Err(String::from_utf8_lossy(&output.stderr).trim().to_owned()),
                Err(error) => return Err(format!("systemctl: {error}")),
            }
            let begin = Instant::now();
            loop {
                let status = fetch(self.socket, PATIENCE);
                // Clients elsewhere feel it when that takes longer than the lease; the address answers its own node all the same.
                away = away.or(status.is_ok().then(|| begin.elapsed()));
                if status.is_ok_and(|status| status.health == Health::Ok) {
                    return Ok(());
                }
                if begin.elapsed() > SETTLE {
                    return Err(format!("the cluster is still not healthy after {} s", SETTLE.as_secs()));
                }
                std::thread::sleep(Duration::from_millis(20));
            }
        });
        let note = away.map(|away| format!("hearthd responded again after {} ms", away.as_millis()));
        Outcome { note, ..outcome }
    }

    /// Whether the devices of the other nodes would work; harms nobody.
    fn fences(&self, status: &Status) -> Vec<Outcome> {
        let others = status.nodes.iter().filter(|node| !node.local && status.fencing.is_some());
        let test = |node: &hearth_control::NodeView| {
            let said = self.order(&Request::FenceTest { node: node.name.clone() });
            Outcome {
                step: "fence",
                text: format!("fence devices of {}", node.name),
                waited_ms: None,
                trouble: said.err(),
                note: None,
                figures: Vec::new(),
            }
        };
        others.map(test).collect()
    }

    fn is_in_time(&self) -> Result<(), String> {
        let over = self.options.window.filter(|window| !window.is_open());
        over.map_or(Ok(()), |window| Err(format!("skipped: the time window {window} has ended")))
    }

    fn order(&self, request: &Request) -> Result<(), String> {
        match ask(self.socket, request, ORDER) {
            Ok(Reply::Done { .. }) => Ok(()),
            Ok(other) => Err(misplaced(&other).text),
            Err(trouble) => Err(trouble.text),
        }
    }

    fn owner(&self) -> Option<String> {
        let status = fetch(self.socket, PATIENCE).ok()?;
        status.groups.into_iter().find(|group| group.id == self.group.id)?.node
    }

    fn step(&self, step: &'static str, text: &str, act: impl FnOnce() -> Result<(), String>) -> Outcome {
        let begin = Instant::now();
        let mut trouble = act().err();
        // The end of the silence belongs to it.
        let done = Instant::now();
        while !self.client.is_answered_since(done) && done.elapsed() < SETTLE {
            std::thread::sleep(Duration::from_millis(10));
        }
        let waited_ms = self.client.longest_silence(begin).as_millis() as u64;
        if waited_ms > self.options.allowed {
            trouble.get_or_insert(format!("the limit is {} ms", self.options.allowed));
        }
        Outcome { step, text: text.to_owned(), waited_ms: Some(waited_ms), trouble, note: None, figures: Vec::new() }
    }
}

fn chosen<'a>(status: &'a Status, name: &str) -> Result<&'a GroupView, Trouble> {
    if let [group] = named(status, name)[..] {
        return Ok(group);
    }
    let names: Vec<_> = status.groups.iter().map(|group| group.id.as_str()).collect();
    Err(Trouble::new(Exit::Usage, format!("`{}` does not match exactly one group", clean(name)))
        .help(format!("groups: {}", names.join(", "))))
}

/// Whether somebody starts hearthd again when it is killed.
fn is_restarted() -> bool {
    let asked = Command::new("systemctl").args(["is-active", "--quiet", "hearthd"]).status();
    asked.is_ok_and(|status| status.success())
}

/// The first virtual IP of a group: `10.0.0.50/24/eth0`, also behind the name of its script.
fn address_of(group: &GroupView) -> Result<IpAddr, Trouble> {
    let address = |id: &String| id.rsplit("::").next()?.split('/').next()?.parse().ok();
    group.resources.iter().find_map(address).ok_or_else(|| {
        Trouble::new(Exit::Error, format!("{} has no virtual IP to probe", group.id))
            .help("choose a group that has one")
    })
}

/// What it will do, with the words of its other parts on themselves.
fn plan(
    status: &Status,
    group: &GroupView,
    options: &DrillOptions,
    (cable, fence): (Option<String>, Option<String>),
) -> String {
    let node = group.node.as_deref().unwrap_or_default();
    let kill = if options.kill { format!(" Then hearthd will be killed on {}.", status.local) } else { String::new() };
    let (cable, fence) = (cable.unwrap_or_default(), fence.unwrap_or_default());
    format!(
        "{} will be moved away from {node} and back. Its clients will be interrupted twice, and open sessions will \
         break.{cable}{kill}{fence}",
        clean(&group.id)
    )
}

fn confirm(plan: &str, options: &DrillOptions) -> Result<(), Trouble> {
    if options.yes {
        return Ok(());
    }
    write_out(&format!("{plan}\nType yes to begin: "))?;
    let mut answer = String::new();
    if std::io::stdin().lock().read_line(&mut answer).is_err() || answer.trim() != "yes" {
        return Err(Trouble::new(Exit::False, "not confirmed: nothing was moved").help("in a script, add --yes"));
    }
    Ok(())
}

fn record(status: &Status, group: &GroupView, outcomes: &[Outcome]) -> Value {
    let step = |outcome: &Outcome| {
        let Outcome { step, text, waited_ms, trouble, note, figures } = outcome;
        let mut told = json!({"step": step, "text": text, "waited_ms": waited_ms, "trouble": trouble, "note": note});
        figures.iter().for_each(|(of, ms)| told[*of] = json!(ms));
        told
    };
    let steps: Vec<Value> = outcomes.iter().map(step).collect();
    json!({"schema": 1, "wall_ms": status.wall_ms, "cluster": status.cluster, "group": group.id, "seen_by": status.local, "steps": steps})
}

/// The steps of all drills that measured the same of this group, newest first.
fn past(file: &Path, group: &str, port: u16) -> Vec<Value> {
    let text = std::fs::read_to_string(file).unwrap_or_default();
    let drills = text.lines().rev().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    let drills = drills.filter(|drill| drill["group"] == group && drill["port"] == port);
    drills.flat_map(|drill| drill["steps"].as_array().cloned().unwrap_or_default()).collect()
}

fn keep(file: &Path, record: &Value) -> std::io::Result<()> {
    let mut file = std::fs::File::options().create(true).append(true).open(file)?;
    writeln!(file, "{record}")
}

fn told(outcomes: &[Outcome], before: &[Value], kept: std::io::Result<()>, here: &str, look: &Look) -> String {
    let mut page = Page::new(look);
    for outcome in outcomes {
        let (tone, verdict) = if outcome.trouble.is_none() { (Tone::Good, "ok") } else { (Tone::Bad, "NOT OK") };
        page.put(&format!("  {:32} ", outcome.text)).tone(tone, verdict);
        let same = |step: &&Value| step["step"] == outcome.step && step["text"] == outcome.text.as_str();
        let last = |of: &str| {
            let ms = before.iter().find(same).and_then(|step| step[of].as_u64());
            ms.map(|ms| format!(" (last time {})", span_ms(ms))).unwrap_or_default()
        };
        if let Some(waited) = outcome.waited_ms {
            page.put(&format!(", clients waited {}{}", span_ms(waited), last("waited_ms")));
        }
        for (of, ms) in &outcome.figures {
            page.put(&format!("; {} after {}{}", of.trim_end_matches("_ms"), span_ms(*ms), last(of)));
        }
        if let Some(note) = &outcome.note {
            page.put(&format!("; {note}"));
        }
        if let Some(trouble) = &outcome.trouble {
            page.put(&format!(": {trouble}"));
        }
        page.end();
    }
    page.line(Tone::Dim, &format!("Measured from {here}, with a resolution of about 35 ms."));
    if let Err(error) = kept {
        page.line(Tone::Warn, &format!("The results could not be saved: {error}"));
    }
    page.text().to_owned()
}
