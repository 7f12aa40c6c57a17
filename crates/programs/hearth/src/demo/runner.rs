//! Sets up the nodes, the client and the observer of the demo, and runs and evaluates its scenarios.

use super::outcome::ScenarioOutcome;
use anyhow::Context;
use hearth_api::{LinkState, Reply, Request, RunState};
use hearth_lab::{
    Client, Cluster, ConfigFiles, HelperCommand, Lab, Observer, Ownership, Programs, StallMeter, Verdict, check_limit,
    millis, now, wait_until,
};
use nix::sys::statvfs::{FsFlags, statvfs};
use nix::unistd::{AccessFlags, access};
use std::net::{Ipv4Addr, SocketAddrV4};
use std::path::{Path, PathBuf};
use std::time::Duration;

pub(crate) const ALDER: &str = "alder";
pub(crate) const BIRCH: &str = "birch";
/// The virtual IP of the service.
pub(crate) const SERVICE_IP: Ipv4Addr = Ipv4Addr::new(10, 77, 0, 50);
pub(crate) const UDP_PORT: u16 = 7778;
const HTTP_PORT: u16 = 80;
const MILLISECOND_NS: u64 = 1_000_000;
/// The time by which a wait may exceed its timers. It is ample for a slow machine, but shorter than a lease or a deadtime,
/// so that a scenario fails if the cluster has needlessly waited for one of them.
pub(super) const MARGIN_MS: u64 = 250;
/// The time after which a demo scenario that has not finished counts as failed.
const SCENARIO_TIMEOUT: Duration = Duration::from_secs(15);

/// The first command-line argument that makes this program run as the helper process of the namespace lab.
pub(crate) const LAB_HELPER_ARGUMENT: &str = "lab-helper";

/// Finds hearthd next to this program, in a system directory for daemons, or in `PATH`.
fn find_hearthd(hearth: &Path) -> anyhow::Result<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let directories =
        ["/usr/sbin", "/usr/local/sbin", "/sbin"].map(PathBuf::from).into_iter().chain(std::env::split_paths(&path));
    let candidates: Vec<PathBuf> = hearth.parent().map(Path::to_owned).into_iter().chain(directories).collect();
    let found = candidates.iter().map(|directory| directory.join("hearthd")).find(|program| program.is_file());
    found.with_context(|| {
        format!("hearthd is not installed: it was not found next to {}, in /usr/sbin or in PATH", hearth.display())
    })
}

/// Returns the directory for the disks of the nodes. It is in memory if possible. Otherwise the nodes share the disk of this
/// machine, where a sync can take longer than the demo's deadtime, for example just after a build.
fn disk_directory() -> PathBuf {
    const MEMORY: &str = "/dev/shm";
    const REQUIRED_BYTES: u64 = 256 << 20;
    let is_usable = statvfs(MEMORY).is_ok_and(|memory| {
        access(MEMORY, AccessFlags::W_OK).is_ok()
            && !memory.flags().contains(FsFlags::ST_NOEXEC)
            && u128::from(memory.blocks_available()) * u128::from(memory.fragment_size()) >= u128::from(REQUIRED_BYTES)
    });
    if is_usable { MEMORY.into() } else { std::env::temp_dir() }
}

/// The cluster of the demo, with the client and the observer that measure it.
pub(crate) struct DemoCluster {
    pub(crate) cluster: Cluster,
    pub(crate) programs: Programs,
    client: Client,
    observer: Observer,
    stall_meter: StallMeter,
}

/// One step of the demo: a fault or a command, and its expected result.
pub(crate) struct DemoScenario {
    /// The description that is shown to the user.
    pub(crate) title: &'static str,
    /// The function that injects the fault or runs the command. It returns the timestamp taken just before it acted.
    pub(crate) action: fn(&mut DemoCluster) -> anyhow::Result<u64>,
    /// The node that should own the service at the end.
    pub(crate) owner: &'static str,
    /// The part of the client's wait that the timers explain, in milliseconds. `None` if there is no service yet.
    pub(crate) timers_ms: Option<u64>,
    /// The step that undoes the fault. It must not interrupt the client.
    pub(crate) recovery: Option<RecoveryStep>,
}

/// The step that undoes the fault of a demo scenario.
pub(crate) struct RecoveryStep {
    /// The description that is shown to the user.
    pub(crate) text: &'static str,
    /// The function that undoes the fault. It returns the timestamp taken just before it acted.
    pub(crate) action: fn(&mut DemoCluster) -> anyhow::Result<u64>,
}

impl DemoCluster {
    pub(crate) fn new() -> anyhow::Result<Self> {
        let hearth = std::env::current_exe()?;
        // This program is its own helper, so nothing else has to be installed.
        let helper = HelperCommand { program: hearth.clone(), args: vec![LAB_HELPER_ARGUMENT.into()] };
        let programs = Programs { hearthd: find_hearthd(&hearth)?, hearth, helper };

        let mut files =
            ConfigFiles { haresources: format!("{ALDER} {SERVICE_IP}/24/eth0 web\n"), ..ConfigFiles::default() };
        files.scripts.push(("web".into(), Cluster::service_script(&programs.helper, UDP_PORT, HTTP_PORT)));
        let cluster = Cluster::new(&programs, &disk_directory(), &[ALDER, BIRCH], &files)?;

        let service = SocketAddrV4::new(SERVICE_IP, UDP_PORT);
        let client = Client::start(cluster.lab.client(), service, 2 * MILLISECOND_NS)?;
        let observer = Observer::start(&cluster.lab, SERVICE_IP, UDP_PORT, 4 * MILLISECOND_NS)?;
        Ok(Self { cluster, programs, client, observer, stall_meter: StallMeter::start()? })
    }

    pub(crate) fn lab(&self) -> &Lab {
        &self.cluster.lab
    }

    pub(crate) fn start_node(&self, name: &str) -> anyhow::Result<u64> {
        let started = now();
        self.cluster.start(name)?;
        Ok(started)
    }

    pub(crate) fn start_both_nodes(&self) -> anyhow::Result<u64> {
        let started = self.start_node(ALDER)?;
        self.start_node(BIRCH)?;
        Ok(started)
    }

    pub(crate) fn run_command(&self, name: &str, arguments: &[&str]) -> anyhow::Result<u64> {
        Ok(self.cluster.run_command(name, arguments)?.0)
    }

    pub(crate) fn power_off(&mut self, name: &str) -> anyhow::Result<u64> {
        self.cluster.lab.power_off(name)
    }

    pub(crate) fn power_on(&mut self, name: &str) -> anyhow::Result<u64> {
        let started = now();
        self.cluster.lab.power_on(name)?;
        self.observer.attach_host(&self.cluster.lab, name)?;
        self.cluster.start(name)?;
        Ok(started)
    }

    /// Runs a demo scenario to completion, and returns its evaluated outcome.
    pub(crate) fn run_scenario(&mut self, scenario: &DemoScenario) -> ScenarioOutcome {
        let mut outcome =
            ScenarioOutcome { title: scenario.title, timers_ms: scenario.timers_ms, ..ScenarioOutcome::default() };
        if let Err(error) = self.try_run_scenario(scenario, &mut outcome) {
            outcome.failure = Some(format!("{error:#}"));
            outcome.is_fatal = true;
        }
        outcome
    }

    fn try_run_scenario(&mut self, scenario: &DemoScenario, outcome: &mut ScenarioOutcome) -> anyhow::Result<()> {
        let previous_owner = self.client.last_responder(now() - MARGIN_MS * MILLISECOND_NS);
        let from = (scenario.action)(self)?;

        // If the service should not move in this scenario, observe it for longer than a takeover would take.
        let observe_ms = if previous_owner.as_deref() == Some(scenario.owner) { 1500 } else { 500 };
        let first_response = wait_until(SCENARIO_TIMEOUT, Duration::from_millis(2), || {
            let recently = from.max(now() - 20 * MILLISECOND_NS);
            (self.client.last_responder(recently)? == scenario.owner).then_some(())
        });

        let to = sleep_ms(observe_ms);
        self.measure_interruption(from, to, scenario.owner, outcome);
        first_response.with_context(|| {
            format!("{} did not start serving within {} s", scenario.owner, SCENARIO_TIMEOUT.as_secs())
        })?;
        outcome.explanation = self.explain_placement(scenario.owner);

        if let Some(recovery) = &scenario.recovery {
            let recovery_start = (recovery.action)(self)?;
            self.wait_until_settled(scenario.owner)?;
            let mut recovery_outcome = ScenarioOutcome { timers_ms: Some(0), ..ScenarioOutcome::default() };
            self.measure_interruption(recovery_start, now(), scenario.owner, &mut recovery_outcome);
            outcome.recovery = Some(format!(
                "{}: the client waited {}, {}",
                recovery.text,
                recovery_outcome.gap_text(),
                recovery_outcome.owners_text()
            ));
            outcome.two_owners_ms = outcome.two_owners_ms.max(recovery_outcome.two_owners_ms);
            if let Some(failure) = recovery_outcome.failure {
                outcome.failure.get_or_insert(format!("{}: {failure}", recovery.text));
            }
            return Ok(());
        }
        self.wait_until_settled(scenario.owner)
    }

    /// Records in `outcome` what the client and the observer saw between `from` and `to`, and whether that was wrong.
    /// The service may only have moved to `owner`.
    fn measure_interruption(&self, from: u64, to: u64, owner: &str, outcome: &mut ScenarioOutcome) {
        let interruption = self.client.stats(from, to);
        let owners: Ownership = self.observer.ownership(from.saturating_sub(20 * MILLISECOND_NS), to);
        let stalled = self.stall_meter.total_stall_time(from, to);
        outcome.gap_ms = millis(interruption.longest_gap);
        outcome.two_owners_ms = millis(owners.overlap);
        let sequence = owners.owner_sequence();
        outcome.owner_sequence = sequence.join(" -> ");

        if let Some(timers_ms) = outcome.timers_ms {
            match check_limit(interruption.longest_gap, (timers_ms + MARGIN_MS) * MILLISECOND_NS, stalled) {
                Verdict::WithinLimit => {}
                Verdict::Inconclusive(stalled) => outcome.inconclusive_stall_ms = Some(millis(stalled)),
                Verdict::Exceeded => {
                    let waited = outcome.gap_text();
                    outcome.failure =
                        Some(format!("the client waited {waited}, but the timers explain only {timers_ms} ms"));
                }
            }
        }

        if let Some(other) = sequence.iter().skip(1).find(|name| **name != owner) {
            outcome.failure = Some(format!("the service moved to {other}, but belongs on {owner}"));
        }
        if owners.overlap > 0 {
            outcome.failure = Some(format!("two nodes responded at once for {:.0} ms", outcome.two_owners_ms));
        }
    }

    /// Waits until both nodes have been members, with all groups running on `owner`, for 500 ms. Both heartbeat paths must
    /// work too, or the next fault would be a double one.
    fn wait_until_settled(&self, owner: &str) -> anyhow::Result<()> {
        let mut last_summary = String::new();
        let mut unsettled_at = now();
        let settled = wait_until(SCENARIO_TIMEOUT, Duration::from_millis(20), || {
            for name in [ALDER, BIRCH] {
                let is_healthy = match self.cluster.status(name) {
                    Ok(status) => {
                        last_summary.clone_from(&status.summary);
                        let are_nodes_online = status.nodes.iter().all(|node| node.online && !node.unclean);
                        let are_groups_on_owner = status
                            .groups
                            .iter()
                            .all(|group| group.state == RunState::Started && group.node.as_deref() == Some(owner));
                        let mut peer_links =
                            status.nodes.iter().filter(|node| node.name != name).flat_map(|node| &node.links);
                        let are_links_up = peer_links.all(|link| link.state == LinkState::Up);
                        are_nodes_online && are_groups_on_owner && are_links_up
                    }
                    Err(error) => {
                        last_summary = format!("{error:#}");
                        false
                    }
                };
                if !is_healthy {
                    unsettled_at = now();
                }
            }
            (now() - unsettled_at > 500 * MILLISECOND_NS).then_some(())
        });

        let seconds = SCENARIO_TIMEOUT.as_secs();
        settled.with_context(|| format!("the cluster did not settle on {owner} within {seconds} s: {last_summary}"))
    }

    /// Returns the owner's explanation of why the service is running there.
    fn explain_placement(&self, owner: &str) -> Option<String> {
        let group = self.cluster.status(owner).ok()?.groups.first()?.id.clone();
        let request = Request::Why { resource: group };
        match self.cluster.request(owner, &request, Duration::from_secs(2)).ok()? {
            Reply::Why { why } => Some(why.answer),
            _ => None,
        }
    }
}

/// Sleeps, and returns the time afterwards.
fn sleep_ms(milliseconds: u64) -> u64 {
    let duration = Duration::from_millis(milliseconds);
    let _ = wait_until(duration, duration, || None::<()>);
    now()
}
