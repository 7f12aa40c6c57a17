//! The two guests of a storage scene, and the steps and checks that the scenes share.

use super::holders::check_exclusive;
use super::{Scene, config_file};
use crate::host::debian::{self, RC};
use crate::host::event::{NAMES, What, Who};
use crate::host::judge::Judge;
use crate::host::kit::Kit;
use crate::host::qemu::Debian;
use crate::host::stage::{self, Reboot, Stage};
use crate::host::wires::Wires;
use anyhow::{Context, ensure};
use std::path::Path;
use std::time::{Duration, Instant};

/// The deadline of one step. An emulated CPU on a busy machine is very slow.
pub const TIMEOUT: Duration = Duration::from_secs(600);
/// The deadline of a step that includes a boot.
pub const REJOIN_TIMEOUT: Duration = Duration::from_secs(1200);
const POLL_INTERVAL: Duration = Duration::from_secs(5);
const DATA_MB: u64 = 256;

/// The times are long because an emulated CPU can stall for many seconds.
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

/// A scene's own conditions for a healthy cluster.
pub type HealthCheck = fn(&Pair) -> anyhow::Result<()>;

/// Two running guests, connected by two networks.
pub struct Pair {
    pub stage: Stage,
    /// The node that should be running the service.
    pub owner: Who,
    began: Instant,
}

impl Pair {
    /// Creates both guests and powers them on.
    pub fn boot(kit: &Kit, image: &Path, scene: &Scene) -> anyhow::Result<Self> {
        let folder = stage::create_folder()?;
        let mut guests = Vec::new();
        for (who, name) in NAMES.into_iter().enumerate().take(2) {
            let mut files = (scene.files)();
            files.extend([
                config_file("/etc/rc", &boot_script(who, scene.at_boot)),
                config_file("/etc/hosts", "127.0.0.1 localhost\n10.77.0.1 a\n10.77.0.2 b\n"),
                config_file("/etc/ha.d/ha.cf", HA_CF),
                ("/etc/ha.d/authkeys", 0o600, "auth 1\n1 sha256 of-this-lab-alone\n".into()),
            ]);
            let data = format!("{}.data", if scene.shared_disk { "shared" } else { name });
            let data = stage::blank(&folder, &data, DATA_MB)?;
            let debian = Debian { image: image.to_owned(), memory: "768M", cpus: "1" };
            guests.push(debian::create_guest(kit, &folder, name, debian, data, &files)?);
        }
        let began = Instant::now();
        Ok(Self { stage: Stage::start(folder, guests, Wires::with_two_networks(), Reboot::StaysOff)?, owner: 0, began })
    }

    /// Waits for both guests, formats the disks and starts hearthd.
    pub fn start_cluster(&mut self, scene: &Scene) -> anyhow::Result<()> {
        self.wait_until("both guests have booted", TIMEOUT, |pair| pair.run_on_both("test -e /run/booted"))?;
        (scene.prepare)(self).context("cannot prepare the disks")?;
        self.run_on_both("touch /etc/ha.d/prepared && sync")
    }

    /// Returns the node that is not the owner.
    pub fn standby(&self) -> Who {
        1 - self.owner
    }

    /// Runs one line of shell in a guest and returns its output. A non-zero exit code is an error.
    pub fn run(&self, who: Who, command: &str) -> anyhow::Result<String> {
        let (code, output) = self.stage.machines[who].order(&format!("exec 2>&1; {command}"), TIMEOUT)?;
        ensure!(code == 0, "`{command}` exited with {code} on {}: {output}", NAMES[who]);
        Ok(output)
    }

    /// Runs a command on one guest after the other.
    pub fn run_on_both(&self, command: &str) -> anyhow::Result<()> {
        (0..2).try_for_each(|who| self.run(who, command).map(drop))
    }

    /// Polls until `check` succeeds. After `timeout`, returns the last error of `check`.
    pub fn wait_until<T>(
        &mut self,
        what: &str,
        timeout: Duration,
        check: impl Fn(&Self) -> anyhow::Result<T>,
    ) -> anyhow::Result<T> {
        let deadline = Instant::now() + timeout;
        loop {
            self.stage.watch(POLL_INTERVAL)?;
            let result = check(self);
            if result.is_ok() || Instant::now() >= deadline {
                return result.with_context(|| format!("not within {timeout:?}: {what}"));
            }
        }
    }

    /// Waits until a node has acknowledged a write after `since`.
    pub fn wait_for_write(&mut self, who: Who, since: Instant, timeout: Duration) -> anyhow::Result<()> {
        let what = format!("{} writes", NAMES[who]);
        self.stage.until(&what, timeout, |judge, _| judge.has_written(who, since).then_some(()))
    }

    /// Waits until the owner reports a healthy cluster and `check` succeeds.
    pub fn wait_until_healthy(&mut self, timeout: Duration, check: HealthCheck) -> anyhow::Result<()> {
        self.wait_until("the cluster is healthy", timeout, |pair| {
            pair.run(pair.owner, "hearth status --exit-code")?;
            check(pair)
        })
    }

    /// Cuts the power of a node, waits until its peer has fenced it, and returns the time of the power cut.
    pub fn cut_power_and_wait_for_fencing(&mut self, who: Who) -> anyhow::Result<Instant> {
        let began = Instant::now();
        self.stage.machines[who].power_off();
        self.stage.until(&format!("{} is fenced", NAMES[who]), TIMEOUT, |_, seen| {
            let mut from_peer = seen.iter().filter(|event| event.at > began && event.who != who);
            let fences = |what: &What| matches!(what, What::Asked(action, _) if action == "off" || action == "reboot");
            from_peer.any(|event| fences(&event.what)).then_some(began)
        })
    }

    /// Waits for a service that runs on one node at a time, moves it, and then cuts the power of its new owner.
    pub fn move_and_fail_over(&mut self, check: HealthCheck) -> anyhow::Result<()> {
        let began = self.began;
        let writer = |judge: &Judge| (0..2).find(|who| judge.has_written(*who, began));
        self.owner = self.stage.until("a node writes", TIMEOUT, |judge, _| writer(judge))?;
        self.wait_until_healthy(TIMEOUT, check)?;

        let began = Instant::now();
        self.run(self.owner, "hearth standby")?;
        self.owner = self.standby();
        self.wait_for_write(self.owner, began, TIMEOUT)?;
        print_gap(&format!("moved to {}", NAMES[self.owner]), &self.stage.judge, began);
        self.wait_until_healthy(TIMEOUT, check)?;

        let began = self.cut_power_and_wait_for_fencing(self.owner)?;
        self.owner = self.standby();
        self.wait_for_write(self.owner, began, TIMEOUT)?;
        print_gap(&format!("{} lost power", NAMES[self.standby()]), &self.stage.judge, began);
        self.stage.machines[self.standby()].power_on()?;
        self.wait_until_healthy(REJOIN_TIMEOUT, check)
    }

    /// Verifies that only one node at a time held each resource, and that `/srv/log` has every acknowledged line.
    pub fn check_single_writer(&mut self, resources: &[&str]) -> anyhow::Result<()> {
        self.stage.watch(POLL_INTERVAL)?;
        resources.iter().try_for_each(|resource| check_exclusive(self.stage.seen(), resource))?;
        self.check_file("/srv/log", &self.stage.judge)
    }

    /// Verifies that `file`, read on the owner, has every line that `judge` saw acknowledged.
    pub fn check_file(&self, file: &str, judge: &Judge) -> anyhow::Result<()> {
        judge.verdict(self.began)?;
        let lines = judge.compare(&self.run(self.owner, &format!("cat {file}"))?).context(file.to_owned())?;
        println!("{file} has all {lines} lines");
        Ok(())
    }

    /// Returns the events, the logs and the current state of both guests, for a failure report.
    pub fn describe(&self) -> String {
        let mut text = self.stage.story(self.began);
        for (machine, name) in self.stage.machines.iter().zip(NAMES) {
            let command = "exec 2>&1; hearth status; cat /proc/drbd /proc/mounts; dmesg | tail -n 20";
            let state = machine.order(command, Duration::from_secs(60));
            text += &format!("--- state of {name}\n{}\n", state.map_or_else(|error| error.to_string(), |it| it.1));
        }
        text
    }
}

/// Prints the longest time without an acknowledged write after `since`.
pub fn print_gap(event: &str, judge: &Judge, since: Instant) {
    println!("{event}: {:.1} s without a write", judge.gap(since).as_secs_f64());
}

/// Returns `/etc/rc`. On the first boot it holds hearthd back until the disks are prepared.
fn boot_script(who: Who, at_boot: &str) -> String {
    let (name, number) = (NAMES[who], who + 1);
    format!(
        "{RC}hostname {name}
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
