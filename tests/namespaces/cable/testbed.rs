//! The test bed that all cable tests share: hosts with daemons, a client, an observer, and the checks of their
//! measurements.

use crate::bug_check::BugCheck;
use crate::figures::{FaultRow, record_fault};
use crate::slots::TestSlot;
use hearth_api::Status;
use hearth_lab::{
    Client, ClientStats, Cluster, ConfigFiles, HelperCommand, Observer, Ownership, Programs, StallMeter, Verdict,
    check_limit, millis, now, wait_until,
};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The virtual IP that the tests move between nodes.
pub const ADDRESS: Ipv4Addr = Ipv4Addr::new(10, 77, 0, 50);
/// The haresources line that configures [`ADDRESS`] with `a` as the preferred node.
pub const ADDRESS_LINE: &str = "a 10.77.0.50/24/eth0\n";
/// The port of the echo service that runs on every host, outside the cluster's control.
pub const ECHO_PORT: u16 = 7777;
/// The port of the echo service that runs as a resource of a group.
pub const WEB_UDP_PORT: u16 = 7778;
/// The time between two probes of the observer, in nanoseconds.
const PROBE_INTERVAL: u64 = 4_000_000;
/// The time between two requests of the client, in nanoseconds.
const REQUEST_INTERVAL: u64 = 2_000_000;
/// The maximum number of runs of a measurement that stalls of the test machine make inconclusive.
const MAX_ATTEMPTS: usize = 3;

/// The `keepalive` of the default test configuration.
const KEEPALIVE: u64 = ms(50);
/// The `deadtime` of the default test configuration.
pub const DEADTIME: u64 = ms(500);
/// The lease duration that follows from [`DEADTIME`].
pub const LEASE: u64 = ms(400);
/// The longest gap that counts as no outage, for a client that sends a request every 2 ms.
pub const MAX_GAP_WITHOUT_OUTAGE: u64 = ms(10);
/// The time after the last request at which the `heartbeat` thread has taken over the loop of an idle node.
pub const IDLE_AFTER: u64 = ms(1300);
/// The timeout for conditions that have no specific time limit.
pub const TIMEOUT: Duration = Duration::from_secs(10);

/// Converts milliseconds to nanoseconds.
pub const fn ms(milliseconds: u64) -> u64 {
    milliseconds * 1_000_000
}

/// Returns how often to repeat a quick measurement: `HEARTH_RUNS` times, or once by default.
pub fn run_count() -> usize {
    std::env::var("HEARTH_RUNS").map_or(1, |runs| runs.parse().expect("HEARTH_RUNS is a number"))
}

/// Returns the programs under test, which are all in the same build directory.
pub fn programs() -> Programs {
    let hearthd = PathBuf::from(env!("CARGO_BIN_EXE_hearthd"));
    let helper = hearthd.with_file_name("hearth-labhost");
    assert!(helper.is_file(), "{} is missing: cargo build -p hearth-lab --bins", helper.display());
    let helper = HelperCommand { program: helper, args: Vec::new() };
    Programs { hearthd, hearth: env!("CARGO_BIN_EXE_hearth").into(), helper }
}

/// Returns the directory for the hosts' files. It is in memory if possible, because other writers to the real disk
/// would delay every decision of the daemons. `./run bench` measures with the real disk.
pub fn host_disk_root() -> PathBuf {
    let (memory, disk) = (Path::new("/dev/shm"), PathBuf::from(env!("CARGO_TARGET_TMPDIR")));
    let disk_requested = std::env::var_os("HEARTH_ON_DISK").is_some();
    if disk_requested || !is_usable_for_hosts(memory) { disk } else { memory.to_owned() }
}

/// Returns true if the file system has enough space, and allows both execution and O_DIRECT. The hosts run scripts from
/// their directories, and read some files without the page cache.
fn is_usable_for_hosts(directory: &Path) -> bool {
    let Ok(stats) = nix::sys::statvfs::statvfs(directory) else { return false };
    let free = stats.blocks_available() * stats.fragment_size();
    let open_direct = || {
        let file = tempfile::NamedTempFile::new_in(directory)?;
        std::fs::OpenOptions::new().read(true).custom_flags(nix::libc::O_DIRECT).open(file.path())
    };
    let allows_exec = !stats.flags().contains(nix::sys::statvfs::FsFlags::ST_NOEXEC);
    allows_exec && free >= 256 << 20 && open_direct().is_ok()
}

/// A cluster (usually the hosts `a` and `b`) with a client, an observer and a stall meter.
pub struct Testbed {
    /// Declared first so that it is dropped first, because the logs are removed with the cluster.
    _logs: BugCheck,
    pub cluster: Cluster,
    pub client: Client,
    pub observer: Observer,
    pub stalls: StallMeter,
    pub files: ConfigFiles,
    _slot: TestSlot,
}

impl Testbed {
    /// Creates the hosts `a` and `b` and writes their configuration, but starts no daemon.
    pub fn new_pair(files: ConfigFiles, udp_port: u16) -> Self {
        Self::new(&["a", "b"], files, udp_port)
    }

    /// Creates the given hosts and writes their configuration, but starts no daemon.
    pub fn new(hosts: &[&str], files: ConfigFiles, udp_port: u16) -> Self {
        Self::with_address(hosts, ADDRESS.into(), files, udp_port)
    }

    /// Creates the given hosts, with the client and the observer probing `address`. If that is an IPv6 address, the
    /// hosts get IPv6 addresses too. With [`ECHO_PORT`], the echo service is started on every host.
    pub fn with_address(hosts: &[&str], address: IpAddr, files: ConfigFiles, udp_port: u16) -> Self {
        let slot = TestSlot::acquire();
        let mut cluster = Cluster::new(&programs(), &host_disk_root(), hosts, &files).unwrap();
        let logs = BugCheck::new(&mut cluster, hosts);

        if address.is_ipv6() {
            cluster.lab.add_ipv6_addresses().unwrap();
        }
        for name in hosts.iter().filter(|_| udp_port == ECHO_PORT) {
            cluster.start_echo_service(name, ECHO_PORT).unwrap();
        }

        let client = Client::start(cluster.lab.client(), SocketAddr::new(address, udp_port), REQUEST_INTERVAL).unwrap();
        let observer = Observer::start(&cluster.lab, address, udp_port, PROBE_INTERVAL).unwrap();
        Self { _logs: logs, cluster, client, observer, stalls: StallMeter::start().unwrap(), files, _slot: slot }
    }

    /// Starts a pair with one virtual IP, and waits until its preferred node `a` owns it. `extra_ha_cf` is appended to
    /// ha.cf.
    pub fn start_with_address(extra_ha_cf: &str) -> Self {
        let mut files = ConfigFiles { haresources: ADDRESS_LINE.into(), ..ConfigFiles::default() };
        files.ha_cf.push_str(extra_ha_cf);
        Self::new_pair(files, ECHO_PORT).start_all()
    }

    /// Starts a pair with a group of the virtual IP and the lab's service, and waits until its preferred node `a` owns
    /// the group.
    pub fn start_with_group(extra_ha_cf: &str) -> Self {
        Self::with_group(extra_ha_cf).start_all()
    }

    /// Creates the pair of [`Testbed::start_with_group`], but starts no daemon.
    pub fn with_group(extra_ha_cf: &str) -> Self {
        let script = Cluster::service_script(&programs().helper, WEB_UDP_PORT, 80);
        let mut files = ConfigFiles { haresources: "a 10.77.0.50/24/eth0 web\n".into(), ..ConfigFiles::default() };
        files.ha_cf.push_str(extra_ha_cf);
        files.scripts.push(("web".into(), script));
        Self::new_pair(files, WEB_UDP_PORT)
    }

    /// Compiles `NAME.c` of this directory, and returns the path for `LD_PRELOAD`.
    pub fn build_library(&self, name: &str, flags: &[&str]) -> String {
        let library = format!("{}/{name}.so", self.cluster.lab.root_dir().display());
        let source = format!("{}/tests/namespaces/cable/{name}.c", env!("CARGO_MANIFEST_DIR"));
        let mut compiler = std::process::Command::new("cc");
        let output = compiler.args(["-shared", "-fPIC", "-O1", "-o", &library, &source]).args(flags).output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        library
    }

    /// Starts all daemons, and waits until `a` owns all groups and the cluster is stable.
    pub fn start_all(self) -> Self {
        for name in self.cluster.lab.host_names() {
            self.cluster.start(&name).unwrap();
        }
        // When the nodes start at the same moment, either may become the owner, so request a takeover if necessary.
        self.wait_for_status("a", "all nodes are online and all groups have started", |status| {
            status.nodes.iter().all(|node| node.online) && status.groups.iter().all(|group| group.state == "started")
        });
        let runs_elsewhere = |status: Status| status.groups.iter().any(|group| group.node.as_deref() != Some("a"));
        if self.cluster.status("a").is_ok_and(runs_elsewhere) {
            self.run_command("a", &["move", "--to", "a"]);
        }
        self.wait_until_settled("a");
        self
    }

    /// Waits until `owner` runs all groups and answers the client, and all nodes see each other. This must hold
    /// continuously for longer than `deadtime`, so that a node that falls silent afterwards is declared dead within
    /// `deadtime`.
    pub fn wait_until_settled(&self, owner: &str) {
        let is_settled = |status: &Status| {
            status.nodes.iter().all(|node| node.online && !node.unclean && node.state == "active")
                && status.groups.iter().all(|group| group.state == "started" && group.node.as_deref() == Some(owner))
        };

        let mut stable_since = now();
        let mut last_seen = String::new();
        let settled = wait_until(TIMEOUT, Duration::from_millis(50), || {
            for name in self.cluster.lab.host_names() {
                match self.cluster.status(&name) {
                    Ok(status) if is_settled(&status) => {}
                    other => {
                        last_seen = format!("{name}: {other:?}");
                        stable_since = now();
                    }
                }
            }
            let serves_client = self.client.last_responder(now() - ms(20)).as_deref() == Some(owner);
            if !serves_client || self.observer.responding_hosts() != [owner] {
                last_seen = format!("answering: {:?}", self.observer.responding_hosts());
                stable_since = now();
            }
            (now() - stable_since > DEADTIME + ms(100)).then_some(())
        });

        if settled.is_none() {
            self.fail(&format!("{owner} did not become the stable owner; {last_seen}"));
        }
    }

    /// Waits until `name` answers the client, and returns the time at which that was noticed.
    pub fn wait_until_served_by(&self, name: &str, since: u64) -> u64 {
        let served_at = wait_until(TIMEOUT, Duration::from_millis(5), || {
            (self.client.last_responder(since.max(now() - ms(20)))? == name).then(now)
        });
        served_at.unwrap_or_else(|| self.fail(&format!("{name} does not answer the client")))
    }

    /// Waits until the observer receives responses from `name`, and requires that no other host is responding.
    pub fn wait_until_only_responder(&self, name: &str) {
        let responders = || Some(self.observer.responding_hosts()).filter(|hosts| !hosts.is_empty());
        let hosts = wait_until(TIMEOUT, Duration::from_millis(5), responders).unwrap_or_default();
        if hosts != [name] {
            self.fail(&format!("{hosts:?} respond, but only {name} should"));
        }
    }

    /// Waits for `duration` nanoseconds while the client and the observer keep measuring. Returns the time afterwards.
    pub fn observe_for(&self, duration: u64) -> u64 {
        let end = now() + duration;
        wait_until(Duration::from_nanos(duration + ms(1000)), Duration::from_millis(5), || {
            (now() >= end).then_some(())
        });
        now()
    }

    /// Waits until the status of `name` satisfies `condition`, and fails the test on timeout.
    pub fn wait_for_status(&self, name: &str, description: &str, condition: impl FnMut(&Status) -> bool) -> Status {
        match self.cluster.wait_for_status(name, TIMEOUT, description, condition) {
            Ok(status) => status,
            Err(error) => self.fail(&format!("{error:#}")),
        }
    }

    /// Runs a `hearth` command on a host, and fails the test unless it succeeds. Returns the time just before the
    /// command.
    pub fn run_command(&self, name: &str, args: &[&str]) -> u64 {
        match self.cluster.run_command(name, args) {
            Ok((at, _)) => at,
            Err(error) => self.fail(&format!("{error:#}")),
        }
    }

    /// Fails the test with `text`, followed by each node's `hearth why` output, log and timeline.
    pub fn fail(&self, text: &str) -> ! {
        let mut report = text.to_owned();
        for name in self.cluster.lab.host_names() {
            let explanation = self.cluster.run_hearth(&name, &["why", "10.77.0.50/24/eth0"]).ok();
            let explanation =
                explanation.map(|output| String::from_utf8_lossy(&output.stdout).into_owned()).unwrap_or_default();
            report.push_str(&format!("\n--- hearth why on {name}\n{explanation}"));
            let events = self.cluster.run_hearth(&name, &["timeline", "--last", "60"]).ok();
            let events = events.map(|output| String::from_utf8_lossy(&output.stdout).into_owned()).unwrap_or_default();
            report.push_str(&format!(
                "\n--- log of {name}\n{}\n--- timeline of {name}\n{events}",
                self.cluster.log_tail(&name, 60)
            ));
        }
        panic!("{report}");
    }

    /// Returns the measurements for the interval from `from` to `to`.
    pub fn sample(&self, from: u64, to: u64) -> FailoverSample {
        let ownership = self.observer.ownership(from.saturating_sub(ms(20)), to);
        let client_stats = self.client.stats(from, to);
        FailoverSample {
            from,
            gap: client_stats.longest_gap,
            client_stats,
            stall_time: self.stall_delay(from, to),
            worst_stall: self.stalls.longest_stall(from, to),
            stall_exceeded_lease: self.stall_outlasts_lease(from, to),
            ownership,
        }
    }

    /// Returns the nanoseconds by which stalls of the test machine may have delayed the cluster. A stall that outlasts
    /// a lease costs more than its own length, because every node then listens for another deadtime before it acts
    /// (R-MEM-5).
    fn stall_delay(&self, from: u64, to: u64) -> u64 {
        self.stalls.total_stall_time(from, to) + if self.stall_outlasts_lease(from, to) { DEADTIME } else { 0 }
    }

    fn stall_outlasts_lease(&self, from: u64, to: u64) -> bool {
        // A daemon measures the pause from its last wake-up, which can be a keepalive before the stall.
        self.stalls.longest_stall(from.saturating_sub(DEADTIME), to) + KEEPALIVE > LEASE
    }

    /// Checks a sample against the limits for the client's gap and for the overlap of two owners. Fails the test if a
    /// limit is exceeded, and returns true if a stall makes the gap inconclusive.
    pub fn is_inconclusive(&self, sample: &FailoverSample, limit: u64, max_overlap: u64) -> bool {
        let verdict = match limit == MAX_GAP_WITHOUT_OUTAGE && !sample.has_outage() {
            true => Verdict::WithinLimit,
            false => check_limit(sample.gap, limit, sample.stall_time),
        };
        if verdict == Verdict::Exceeded {
            self.fail(&format!(
                "the client waited {:.1} ms, the limit is {:.1} ms (this machine stalled {:.1} ms)\n\
                 from {:.1} ms after the fault; {:?}\n{:?}",
                millis(sample.gap),
                millis(limit),
                millis(sample.stall_time),
                millis(sample.client_stats.gap_start.saturating_sub(sample.from)),
                sample.client_stats,
                sample.ownership
            ));
        }

        // The timestamps come from the kernel, so a stall cannot shift a response and never excuses two owners.
        if sample.ownership.overlap > max_overlap {
            self.fail(&format!("two owners for {:.1} ms: {:?}", millis(sample.ownership.overlap), sample.ownership));
        }

        if let Verdict::Inconclusive(stalled) = verdict {
            println!("inconclusive: stalled {:.1} ms, gap {:.1} ms", millis(stalled), millis(sample.gap));
            return true;
        }
        false
    }
}

/// The measurements of one run. All times are in nanoseconds.
pub struct FailoverSample {
    /// The start of the measured interval, usually the time of the fault.
    pub from: u64,
    pub client_stats: ClientStats,
    /// The client's longest wait for a response.
    pub gap: u64,
    pub ownership: Ownership,
    /// The time by which stalls of the test machine may have delayed the cluster.
    pub stall_time: u64,
    /// The longest single stall of the test machine.
    pub worst_stall: u64,
    /// True if a processor of the test machine stalled for longer than a lease.
    pub stall_exceeded_lease: bool,
}

impl FailoverSample {
    /// Returns true if the client lost more requests in a row than fit into [`MAX_GAP_WITHOUT_OUTAGE`]. Responses that
    /// are merely late show the speed of the test machine, and are no outage.
    fn has_outage(&self) -> bool {
        (self.client_stats.longest_loss as u64 + 1) * REQUEST_INTERVAL > MAX_GAP_WITHOUT_OUTAGE
    }

    /// Returns true if the address has left `owner` without a cause. A stall of the test machine that outlasts a lease
    /// is a valid cause: the stalled daemon behaves like a frozen node, so its peer is right to take over.
    pub fn has_moved_from(&self, owner: &str) -> bool {
        self.ownership.owner_sequence() != [owner] && !self.stall_exceeded_lease
    }
}

/// Measures one row of the results table. Repeats `run_once`, which creates or reuses a test bed, until its timing is
/// conclusive. If the test machine stalls in every attempt, the row has no timing, but all other checks have passed in
/// each attempt.
pub fn measure_fault(fault: &str, limit: u64, mut run_once: impl FnMut() -> (Testbed, FailoverSample)) {
    for inconclusive_runs in 0..MAX_ATTEMPTS {
        let (testbed, sample) = run_once();
        if !testbed.is_inconclusive(&sample, limit, 0) {
            return record_samples(fault, limit, &[sample], inconclusive_runs);
        }
    }
    println!("{fault}: the timing was inconclusive in {MAX_ATTEMPTS} runs, because this machine stalled");
    record_samples(fault, limit, &[], MAX_ATTEMPTS);
}

/// Records the samples as one row of the results table.
pub fn record_samples(fault: &str, limit: u64, samples: &[FailoverSample], inconclusive_runs: usize) {
    let limit_label = if limit == MAX_GAP_WITHOUT_OUTAGE { "none".into() } else { format!("{:.0}", millis(limit)) };
    record_samples_with_label(fault, limit_label, samples, inconclusive_runs);
}

/// Records the samples as one row of the results table, with a text in the limit column.
pub fn record_samples_with_label(fault: &str, limit: String, samples: &[FailoverSample], inconclusive_runs: usize) {
    let max_millis = |metric: fn(&FailoverSample) -> u64| millis(samples.iter().map(metric).max().unwrap_or(0));
    let row = FaultRow {
        fault: fault.into(),
        limit,
        gaps_ms: samples.iter().map(|sample| millis(sample.gap)).collect(),
        overlap_ms: max_millis(|sample| sample.ownership.overlap),
        probe_interval: millis(PROBE_INTERVAL),
        longest_stall_ms: max_millis(|sample| sample.worst_stall),
        inconclusive_runs,
    };
    println!(
        "{fault}: gaps {:.1?} ms, two owners {:.1} ms, worst stall {:.1} ms",
        row.gaps_ms, row.overlap_ms, row.longest_stall_ms
    );
    record_fault(&row);
}
