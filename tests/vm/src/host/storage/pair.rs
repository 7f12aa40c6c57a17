//! The two guests of a storage scenario, and the steps and checks that the scenarios share.

use super::holders::check_exclusive;
use super::{StorageScenario, config_file};
use crate::host::checker::DiskChecker;
use crate::host::debian::{self, RC_PREAMBLE};
use crate::host::event::{EventKind, GUEST_NAMES, GuestIndex};
use crate::host::image::GuestImage;
use crate::host::network::VirtualNetwork;
use crate::host::qemu::DebianGuestConfig;
use crate::host::testbed::{self, RebootBehavior, Testbed};
use anyhow::{Context, ensure};
use std::path::Path;
use std::time::{Duration, Instant};

/// The timeout of one step. An emulated CPU on a busy host is very slow.
pub const STEP_TIMEOUT: Duration = Duration::from_secs(600);
/// The timeout of a step that includes a boot.
pub const REJOIN_TIMEOUT: Duration = Duration::from_secs(1200);
const POLL_INTERVAL: Duration = Duration::from_secs(5);
const DATA_DISK_MB: u64 = 256;

/// The ha.cf of both guests. Its timeouts are long because an emulated CPU can stall for many seconds.
const HA_CF: &str = "keepalive 4s
warntime 20s
deadtime 60s
initdead 120s
auto_failback off
bcast eth0 eth1
timeout fence 60s
stonith_host a /usr/sbin/fence_vm pcmk_host_list=b
stonith_host b /usr/sbin/fence_vm pcmk_host_list=a
node a b
";

/// A scenario's additional conditions for a healthy cluster.
pub type HealthCheck = fn(&StoragePair) -> anyhow::Result<()>;

/// Two running guests, connected by two networks.
pub struct StoragePair {
    pub testbed: Testbed,
    /// The node that should be running the service.
    pub owner: GuestIndex,
    started_at: Instant,
}

impl StoragePair {
    /// Creates both guests and powers them on.
    pub fn boot(image: &GuestImage, root_disk: &Path, scenario: &StorageScenario) -> anyhow::Result<Self> {
        let dir = testbed::create_temp_dir()?;
        let mut guests = Vec::new();
        for (guest, name) in GUEST_NAMES.into_iter().enumerate().take(2) {
            let mut files = (scenario.config_files)();
            files.extend([
                config_file("/etc/rc", &boot_script(guest, scenario.boot_commands)),
                config_file("/etc/hosts", "127.0.0.1 localhost\n10.77.0.1 a\n10.77.0.2 b\n"),
                config_file("/etc/ha.d/ha.cf", HA_CF),
                ("/etc/ha.d/authkeys", 0o600, "auth 1\n1 sha256 of-this-lab-alone\n".into()),
            ]);

            let data = format!("{}.data", if scenario.shared_disk { "shared" } else { name });
            let data = testbed::create_blank_disk(&dir, &data, DATA_DISK_MB)?;
            let debian = DebianGuestConfig { image: root_disk.to_owned(), memory: "768M", cpus: "1" };
            guests.push(debian::create_guest(image, &dir, name, debian, data, &files)?);
        }

        let started_at = Instant::now();
        Ok(Self {
            testbed: Testbed::start(dir, guests, VirtualNetwork::with_two_networks(), RebootBehavior::StaysOff)?,
            owner: 0,
            started_at,
        })
    }

    /// Waits for both guests, formats the disks and starts hearthd.
    pub fn start_cluster(&mut self, scenario: &StorageScenario) -> anyhow::Result<()> {
        self.wait_until("both guests have booted", STEP_TIMEOUT, |pair| pair.run_on_both("test -e /run/booted"))?;
        (scenario.prepare_disks)(self).context("cannot prepare the disks")?;
        self.run_on_both("touch /etc/ha.d/prepared && sync")
    }

    /// Returns the node that is not the owner.
    pub fn standby(&self) -> GuestIndex {
        1 - self.owner
    }

    /// Runs one line of shell in a guest and returns its output. A non-zero exit code is an error.
    pub fn run_guest_command(&self, guest: GuestIndex, command: &str) -> anyhow::Result<String> {
        let (code, output) =
            self.testbed.machines[guest].run_command(&format!("exec 2>&1; {command}"), STEP_TIMEOUT)?;
        ensure!(code == 0, "`{command}` exited with {code} on {}: {output}", GUEST_NAMES[guest]);
        Ok(output)
    }

    /// Runs a command on one guest after the other.
    pub fn run_on_both(&self, command: &str) -> anyhow::Result<()> {
        (0..2).try_for_each(|guest| self.run_guest_command(guest, command).map(drop))
    }

    /// Polls until `check` succeeds. After `timeout`, returns the last error of `check`.
    pub fn wait_until<T>(
        &mut self,
        description: &str,
        timeout: Duration,
        check: impl Fn(&Self) -> anyhow::Result<T>,
    ) -> anyhow::Result<T> {
        let deadline = Instant::now() + timeout;
        loop {
            self.testbed.observe_for(POLL_INTERVAL)?;
            let result = check(self);
            if result.is_ok() || Instant::now() >= deadline {
                return result.with_context(|| format!("timed out after {timeout:?} waiting until {description}"));
            }
        }
    }

    /// Waits until a node has acknowledged a write after `since`.
    pub fn wait_for_write(&mut self, guest: GuestIndex, since: Instant, timeout: Duration) -> anyhow::Result<()> {
        let description = format!("{} writes", GUEST_NAMES[guest]);
        self.testbed.wait_until(&description, timeout, |checker, _| checker.has_written(guest, since).then_some(()))
    }

    /// Waits until the owner reports a healthy cluster and `check` succeeds.
    pub fn wait_until_healthy(&mut self, timeout: Duration, check: HealthCheck) -> anyhow::Result<()> {
        self.wait_until("the cluster is healthy", timeout, |pair| {
            pair.run_guest_command(pair.owner, "hearth status --exit-code")?;
            check(pair)
        })
    }

    /// Cuts the power of a node, waits until its peer has fenced it, and returns the time of the power cut.
    pub fn cut_power_and_wait_for_fencing(&mut self, guest: GuestIndex) -> anyhow::Result<Instant> {
        let began = Instant::now();
        self.testbed.machines[guest].power_off();
        self.testbed.wait_until(&format!("{} is fenced", GUEST_NAMES[guest]), STEP_TIMEOUT, |_, events| {
            let mut from_peer = events.iter().filter(|event| event.at > began && event.guest != guest);
            let is_fencing = |kind: &EventKind| matches!(kind, EventKind::PowerRequest(action, _) if action == "off" || action == "reboot");
            from_peer.any(|event| is_fencing(&event.kind)).then_some(began)
        })
    }

    /// Waits for a service that runs on one node at a time, moves it, and then cuts the power of its new owner.
    pub fn move_and_fail_over(&mut self, check: HealthCheck) -> anyhow::Result<()> {
        let began = self.started_at;
        let writer = |checker: &DiskChecker| (0..2).find(|guest| checker.has_written(*guest, began));
        self.owner = self.testbed.wait_until("a node writes", STEP_TIMEOUT, |checker, _| writer(checker))?;
        self.wait_until_healthy(STEP_TIMEOUT, check)?;

        let began = Instant::now();
        self.run_guest_command(self.owner, &format!("hearth move --from {}", GUEST_NAMES[self.owner]))?;
        self.owner = self.standby();
        self.wait_for_write(self.owner, began, STEP_TIMEOUT)?;
        print_write_gap(&format!("moved to {}", GUEST_NAMES[self.owner]), &self.testbed.checker, began);
        self.wait_until_healthy(STEP_TIMEOUT, check)?;

        let began = self.cut_power_and_wait_for_fencing(self.owner)?;
        self.owner = self.standby();
        self.wait_for_write(self.owner, began, STEP_TIMEOUT)?;
        print_write_gap(&format!("{} lost power", GUEST_NAMES[self.standby()]), &self.testbed.checker, began);
        self.testbed.machines[self.standby()].power_on()?;
        self.wait_until_healthy(REJOIN_TIMEOUT, check)
    }

    /// Verifies that only one node at a time held each resource, and that `/srv/log` has every acknowledged line.
    pub fn check_single_writer(&mut self, resources: &[&str]) -> anyhow::Result<()> {
        self.testbed.observe_for(POLL_INTERVAL)?;
        resources.iter().try_for_each(|resource| check_exclusive(self.testbed.history(), resource))?;
        self.check_file("/srv/log", &self.testbed.checker)
    }

    /// Verifies that `file`, read on the owner, has every line that `checker` has recorded as acknowledged.
    pub fn check_file(&self, file: &str, checker: &DiskChecker) -> anyhow::Result<()> {
        checker.check_no_violations(self.started_at)?;
        let lines = checker
            .check_file(&self.run_guest_command(self.owner, &format!("cat {file}"))?)
            .context(file.to_owned())?;
        println!("{file} has all {lines} lines");
        Ok(())
    }

    /// Returns the events, the logs and the current state of both guests, for a failure report.
    pub fn failure_report(&self) -> String {
        let mut text = self.testbed.diagnostic_report(self.started_at);
        for (machine, name) in self.testbed.machines.iter().zip(GUEST_NAMES) {
            let command = "exec 2>&1; hearth status; cat /proc/drbd /proc/mounts; dmesg | tail -n 20";
            let state = machine.run_command(command, Duration::from_secs(60));
            let state = state.map_or_else(|error| error.to_string(), |(_, output)| output);
            text += &format!("--- state of {name}\n{state}\n");
        }
        text
    }
}

/// Prints the longest time without an acknowledged write after `since`.
pub fn print_write_gap(event: &str, checker: &DiskChecker, since: Instant) {
    println!("{event}: {:.1} s without a write", checker.longest_write_gap(since).as_secs_f64());
}

/// Returns `/etc/rc`. On the first boot it holds hearthd back until the disks are prepared.
fn boot_script(guest: GuestIndex, at_boot: &str) -> String {
    let (name, number) = (GUEST_NAMES[guest], guest + 1);
    format!(
        "{RC_PREAMBLE}hostname {name}
for net in 0 1; do
    ip address add 10.77.$net.{number}/24 dev eth$net
    ip link set eth$net up
done
vm-holds &
{at_boot}
touch /run/booted
until [ -e /etc/ha.d/prepared ]; do sleep 1; done
exec hearthd --supervise >$LOG 2>&1
"
    )
}
