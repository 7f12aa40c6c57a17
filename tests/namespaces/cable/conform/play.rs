//! Runs a test plan on real daemons.

use super::agent_log::{FENCE_AGENT, LOGGING_AGENT_SCRIPT, NODES, parse_log_line, parse_uptime};
use super::draw::{ConformancePlan, Step};
use super::rules::{describe_violations, placement_error};
use crate::bug_check::BugCheck;
use crate::slots::TestSlot;
use crate::testbed::{host_disk_root, programs};
use hearth_api::Status;
use hearth_lab::{Cluster, ConfigFiles, now, wait_until};
use hearth_sim::crm::{CrmDesign, DesignEdit, JournalChecker, MetaFlag, PlanEvent};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::path::PathBuf;
use std::time::Duration;

/// The deadtime outlasts the stalls of a busy machine. `initdead` never expires, so the first placement sees every node.
/// A node of a pair may wait one turn before it fences, and the default turn would exceed [`IDLE_TIMEOUT`].
const TIMING_CONFIG: &str = "keepalive 200ms\nwarntime 1500ms\ndeadtime 3s\ninitdead 120s\ntimeout fence 5s\n";
/// The longest time from an event until the cluster is idle.
const IDLE_TIMEOUT: Duration = Duration::from_secs(45);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The cluster is idle when neither the agents' log nor the cluster state has changed for this many nanoseconds.
const QUIET_PERIOD: u64 = 600_000_000;

/// Runs the plan. The error describes the violations, the configuration, the events and the log.
pub fn run_plan(plan: &ConformancePlan) -> Result<(), String> {
    let _slot = TestSlot::acquire();
    let mut player = PlanRunner::new(&plan.design);
    let mut simulated = Some(player.simulated_placement());

    for step in &plan.steps {
        player.perform_step(step);
        let mut errors = player.wait_until_idle();
        errors.extend(
            simulated.take().and_then(|placement| placement_error(&placement, &player.checker, &player.design)),
        );
        errors.extend(describe_violations(player.checker.end_episode()));
        if !errors.is_empty() {
            return Err(player.failure_report(plan, &errors));
        }
    }
    Ok(())
}

/// Returns the crm text, with frequent monitors and with timeouts that suit a busy machine.
fn crm_text(design: &CrmDesign) -> String {
    let text = design.text().replace("interval=1s", "interval=400ms").replace("interval=900ms", "interval=300ms");
    text.replace("timeout=2s", "timeout=60s")
}

fn uptime() -> String {
    std::fs::read_to_string("/proc/uptime").unwrap().split(' ').next().unwrap().to_owned()
}

struct PlanRunner {
    /// Dropped before the cluster, whose logs it reads.
    _logs: BugCheck,
    cluster: Cluster,
    /// The configuration, including what commands have overridden.
    design: CrmDesign,
    checker: JournalChecker,
    /// The number of log lines that the checker has read.
    lines_checked: usize,
    /// The nodes whose daemon should be running.
    online: BTreeSet<&'static str>,
}

impl PlanRunner {
    fn new(design: &CrmDesign) -> PlanRunner {
        let nodes = &NODES[..design.nodes];
        let device =
            |node| format!("stonith_host * /mnt/ha.d/resource.d/fence_lab victim={node} pcmk_host_list={node}\n");
        let files = ConfigFiles {
            ha_cf: nodes.iter().map(device).collect::<String>() + TIMING_CONFIG,
            crm: Some(crm_text(design)),
            scripts: vec![("fence_lab".into(), FENCE_AGENT.into()), ("agent".into(), LOGGING_AGENT_SCRIPT.into())],
            ..ConfigFiles::default()
        };

        let mut cluster = Cluster::new(&programs(), &host_disk_root(), nodes, &files).unwrap();
        let logs = BugCheck::new(&mut cluster, nodes);
        let checker = JournalChecker::new(design.clone());
        let player = PlanRunner {
            _logs: logs,
            cluster,
            design: design.clone(),
            checker,
            lines_checked: 0,
            online: BTreeSet::new(),
        };

        std::fs::write(player.log_path(), "").unwrap();
        for node in nodes {
            std::fs::hard_link(player.log_path(), player.cluster.lab.host_dir(node).join("actions")).unwrap();
            player.install_agents(node);
        }
        player
    }

    fn nodes(&self) -> &'static [&'static str] {
        &NODES[..self.design.nodes]
    }

    fn install_agents(&self, node: &str) {
        let script = "mkdir /run/over /run/work && \
            mount -t overlay lab -o lowerdir=/usr/lib,upperdir=/run/over,workdir=/run/work /usr/lib && \
            install -D /mnt/ha.d/resource.d/agent /usr/lib/ocf/resource.d/sim/Reloading && \
            install -D /mnt/ha.d/resource.d/agent /usr/lib/ocf/resource.d/sim/Restarting";
        self.cluster.lab.host(node).unwrap().run(&["sh", "-c", script]).unwrap();
    }

    /// Returns the placement that `hearth simulate` predicts.
    fn simulated_placement(&self) -> Value {
        let (_, json) =
            self.cluster.run_command("a", &["simulate", "--json", "-c", "/mnt/ha.d/resources.crm"]).unwrap();
        serde_json::from_str::<Value>(&json).unwrap()["placement"].take()
    }

    fn log_path(&self) -> PathBuf {
        self.cluster.lab.root_dir().join("actions")
    }

    fn append_to_log(&self, line: &str) {
        let mut file = std::fs::File::options().append(true).open(self.log_path()).unwrap();
        file.write_all(format!("{line}\n").as_bytes()).unwrap();
    }

    fn log_fact(&self, node: &str, fact: &str) {
        self.append_to_log(&format!("{} {node} {fact}", uptime()));
    }

    /// Passes the new lines of the log to the checker.
    fn read_log(&mut self) {
        let log = std::fs::read_to_string(self.log_path()).unwrap();
        for line in log.split_inclusive('\n').skip(self.lines_checked).filter(|line| line.ends_with('\n')) {
            self.lines_checked += 1;
            if let Some(mut entry) = parse_log_line(line) {
                // The clock has a resolution of 10 ms, but the checker must not treat two lines as simultaneous.
                entry.at.0 += self.lines_checked as u64;
                self.checker.read_entry(&entry);
            }
        }
    }

    /// Returns the path of a file in the /run directory of a node.
    fn run_file(&self, node: &str, file: &str) -> PathBuf {
        format!("/proc/{}/root/run/{file}", self.cluster.lab.host(node).unwrap().pid()).into()
    }

    /// Runs `hearth` and logs its output. A command may fail, for example if its resource cannot run anywhere, but it
    /// must not hang.
    fn run_command(&self, node: &str, args: &[&str]) {
        let began_at = now();
        let output = self.cluster.run_hearth(node, args).unwrap();
        assert!(Duration::from_nanos(now() - began_at) < IDLE_TIMEOUT, "`hearth {}` hung: {output:?}", args.join(" "));
        for line in String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).lines() {
            self.append_to_log(&format!("==== {node}: {line}"));
        }
    }

    fn notify_checker(&mut self, event: &PlanEvent) {
        self.checker.on_event(parse_uptime(&uptime()), event);
    }

    fn apply_edit(&mut self, edit: DesignEdit) {
        self.design.apply(&edit);
        self.notify_checker(&PlanEvent::DesignEdit(vec![edit]));
        self.checker.reconfigure(self.design.clone());
    }

    fn perform_step(&mut self, step: &Step) {
        self.append_to_log(&format!("==== {step:?}"));
        match step {
            Step::StartAll => self.start_all(),
            Step::Crash(name, choice) => self.crash_instance(name, *choice),
            Step::PowerOff(index) => {
                let node = NODES[*index];
                self.notify_checker(&PlanEvent::PowerOff(*index));
                self.log_fact(node, "power-lost");
                self.cluster.lab.power_off(node).unwrap();
                self.online.remove(node);
                for other in &self.online {
                    std::fs::write(self.cluster.lab.host_dir(other).join(format!("off-{node}")), "").unwrap();
                }
            }
            Step::StopDaemon(index) => {
                self.notify_checker(&PlanEvent::Stop(*index));
                self.run_command(NODES[*index], &["stop"]);
                self.online.remove(NODES[*index]);
            }
            Step::Standby(index, on) => {
                self.apply_edit(DesignEdit::Standby(on.then_some(*index)));
                self.run_command("a", &["node", if *on { "standby" } else { "online" }, NODES[*index]]);
            }
            Step::Disable(name, on) => {
                self.apply_edit(DesignEdit::Set(name.clone(), MetaFlag::Stopped, *on));
                self.run_command("b", &["resource", if *on { "stop" } else { "start" }, name]);
            }
            Step::Restart(name) => {
                self.notify_checker(&PlanEvent::Restart(name.clone()));
                self.run_command("a", &["resource", "restart", name]);
            }
            Step::Load(edit) => {
                self.apply_edit(edit.clone());
                std::fs::write(self.cluster.lab.host_dir("b").join("new.crm"), crm_text(&self.design)).unwrap();
                self.run_command("b", &["configure", "load", "--yes", "-d", "/mnt/ha.d", "/mnt/new.crm"]);
            }
        }
    }

    fn start_all(&mut self) {
        self.notify_checker(&PlanEvent::Return);
        for node in self.nodes() {
            if !self.cluster.lab.is_powered_on(node) {
                for other in &self.online {
                    std::fs::remove_file(self.cluster.lab.host_dir(other).join(format!("off-{node}"))).unwrap();
                }
                self.cluster.lab.power_on(node).unwrap();
                self.install_agents(node);
            }
            if self.online.insert(node) {
                self.log_fact(node, "daemon-started");
                self.cluster.start(node).unwrap();
            }
        }
    }

    /// Kills an instance, if one is running, and waits until a monitor has noticed that.
    fn crash_instance(&mut self, name: &str, choice: usize) {
        let state = format!("{name}.state");
        let nodes: Vec<&str> =
            self.online.iter().copied().filter(|node| self.run_file(node, &state).exists()).collect();
        let Some(node) = nodes.get(choice % nodes.len().max(1)) else { return };

        self.notify_checker(&PlanEvent::Crash(name.to_owned(), choice));
        self.log_fact(node, &format!("crashed {name}"));
        std::fs::remove_file(self.run_file(node, &state)).unwrap();

        let monitors = || std::fs::metadata(self.run_file(node, &format!("{name}.monitors"))).unwrap().len();
        let before = monitors();
        // If no monitor runs, the checker will report that the resource is down.
        wait_until(IDLE_TIMEOUT, POLL_INTERVAL, || (monitors() > before).then_some(()));
    }

    /// Returns how many log entries each daemon has applied, or `None` while a node is joining or leaving, or a resource is
    /// changing.
    fn applied_entries(&self) -> Option<BTreeMap<&'static str, u64>> {
        let is_steady = |status: &Status| {
            let mut nodes = status.nodes.iter();
            let membership_matches =
                nodes.all(|view| view.online == self.online.contains(view.name.as_str()) && !view.unclean);
            let groups_settled =
                status.groups.iter().all(|group| group.state != "starting" && group.state != "stopping");
            status.protocol_version >= Some(6) && membership_matches && groups_settled
        };
        let applied = |node: &&'static str| Some((*node, self.cluster.status(node).ok().filter(is_steady)?.applied));
        self.online.iter().map(applied).collect()
    }

    /// Waits until the cluster is idle in a state that the checker accepts. Returns the violations if that does not
    /// happen.
    fn wait_until_idle(&mut self) -> Vec<String> {
        let (mut last, mut unchanged_since, mut errors) = ((None, 0), now(), Vec::new());
        let idle = wait_until(IDLE_TIMEOUT, POLL_INTERVAL, || {
            let progress = self.applied_entries();
            self.read_log();
            errors = describe_violations(self.checker.check_idle(parse_uptime(&uptime()), &[]));
            let current = (progress, self.lines_checked);
            if current != last || current.0.is_none() || !errors.is_empty() {
                (last, unchanged_since) = (current, now());
            }
            (now() - unchanged_since > QUIET_PERIOD).then_some(())
        });

        if idle.is_none() {
            errors.push(format!("the cluster is not idle after {IDLE_TIMEOUT:?}; applied entries: {:?}", last.0));
        }
        errors
    }

    fn failure_report(&self, plan: &ConformancePlan, errors: &[String]) -> String {
        let log = std::fs::read_to_string(self.log_path()).unwrap();
        let mut text = format!(
            "{}\n--- resources.crm at the start\n{}--- events\n{:?}\n--- the agents' log\n{log}",
            errors.join("\n"),
            crm_text(&plan.design),
            plan.steps
        );

        for node in self.nodes() {
            let status = self.cluster.run_hearth(node, &["status"]).map(|output| output.stdout).unwrap_or_default();
            let (status, log) = (String::from_utf8_lossy(&status), self.cluster.log_tail(node, 80));
            text.push_str(&format!("--- status of {node}\n{status}--- log of {node}\n{log}\n"));
        }
        text
    }
}
