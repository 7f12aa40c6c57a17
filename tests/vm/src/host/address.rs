//! Moves and fails over a virtual IP in both directions, and checks on the network that its owners never overlap.

use super::client::{FrameKind, ObservedFrame, ProbeClient, VIRTUAL_IP};
use super::event::{GUEST_NAMES, GuestIndex};
use super::expectations::STEP_TIMEOUT;
use super::image::GuestImage;
use super::setup::ClusterSetup;
use super::testbed::Testbed;
use anyhow::{Context, bail, ensure};
use std::time::{Duration, Instant};

/// How long a frozen node is probed after its peer has taken over.
const FROZEN_PROBE_DURATION: Duration = Duration::from_secs(2);

/// A function that makes the owner lose the address.
type HandoverTrigger = fn(&mut AddressTestPair) -> anyhow::Result<()>;

const HANDOVER_STEPS: [(&str, HandoverTrigger); 3] = [
    ("move", AddressTestPair::move_away),
    ("daemon frozen", AddressTestPair::freeze_owner_daemon),
    ("power cut", AddressTestPair::cut_power),
];

/// Runs every step on a pair with one guest from each image. Returns true if all steps passed.
///
/// # Errors
/// When the guests cannot be started.
pub fn run_failovers(images: [&GuestImage; 2]) -> anyhow::Result<bool> {
    let began = Instant::now();
    let lab = Testbed::new(&images, &ClusterSetup::ADDRESS_ONLY)?;
    let client = ProbeClient::start(lab.network.clone());
    let mut pair = AddressTestPair { lab, client, owner: 0, samples: Vec::new() };

    let result = pair.run_steps();
    if result.is_err() || std::env::var_os("HEARTH_VM_STORY").is_some() {
        println!("{}", pair.lab.diagnostic_report(began));
    }
    Ok(result.inspect_err(|error| println!("FAILED {error:#}")).is_ok())
}

struct AddressTestPair {
    lab: Testbed,
    client: ProbeClient,
    /// The owner at the start of the current step.
    owner: GuestIndex,
    /// The frames from the virtual IP since the last handover was checked.
    samples: Vec<ObservedFrame>,
}

impl AddressTestPair {
    fn run_steps(&mut self) -> anyhow::Result<()> {
        self.lab.wait_until_formed(&ClusterSetup::ADDRESS_ONLY)?;
        self.owner = self.client.samples.recv_timeout(STEP_TIMEOUT).context("no guest serves the address")?.guest;
        println!(
            "ok pair formed: a runs {}, b runs {}",
            self.run_in_guest(0, "uname -rm")?,
            self.run_in_guest(1, "uname -rm")?
        );

        for (name, step) in HANDOVER_STEPS.into_iter().flat_map(|step| [step, step]) {
            let title = format!("{name}, {} to {}", GUEST_NAMES[self.owner], GUEST_NAMES[1 - self.owner]);
            let [silent, served] = self.run_step(step).context(title.clone())?.map(|time| time.as_secs_f64());
            println!("ok {title}: silent after {silent:.2} s, served by the peer after {served:.2} s");
        }
        Ok(())
    }

    /// Returns the times until the old owner's last frame and until the new owner's first frame.
    fn run_step(&mut self, step: HandoverTrigger) -> anyhow::Result<[Duration; 2]> {
        self.wait_until_served(self.owner)?;
        let began = Instant::now();
        step(self)?;

        let (old, new) = (self.owner, 1 - self.owner);
        self.lab.wait_until_formed(&ClusterSetup::ADDRESS_ONLY)?;
        self.wait_until_served(new)?;

        let samples = std::mem::take(&mut self.samples);
        let first = samples.iter().find(|sample| sample.guest == new).context("the new owner sent nothing")?;
        let last = samples.iter().rfind(|sample| sample.guest == old).context("the old owner sent nothing")?;
        ensure!(
            last.at < first.at,
            "the old owner used the address ({:?}) {:?} after the new owner had begun",
            last.traffic,
            last.at - first.at
        );

        self.owner = new;
        Ok([last, first].map(|sample| sample.at.saturating_duration_since(began)))
    }

    fn move_away(&mut self) -> anyhow::Result<()> {
        self.run_in_guest(self.owner, &format!("hearth move --from {} 2>&1", GUEST_NAMES[self.owner])).map(drop)
    }

    /// Freezes the owner's daemon until the peer has taken over. The owner's kernel keeps running and still has the
    /// address, so only the address gate can stop it from answering (R-LEASE-8).
    fn freeze_owner_daemon(&mut self) -> anyhow::Result<()> {
        self.run_in_guest(self.owner, "kill -STOP $(pidof hearthd)")?;
        self.wait_until_served(1 - self.owner)?;
        self.lab.observe_for(FROZEN_PROBE_DURATION)?;

        let addresses = self.run_in_guest(self.owner, "ip -4 addr show dev eth0")?;
        ensure!(
            addresses.contains(&format!("{VIRTUAL_IP}/")),
            "the address expired, so the address gate is not in use"
        );
        self.run_in_guest(1 - self.owner, &format!("ping -c 1 10.77.0.{}", self.owner + 1))
            .context("the frozen node's own address does not answer")?;
        self.run_in_guest(self.owner, "kill -CONT $(pidof hearthd)").map(drop)
    }

    fn cut_power(&mut self) -> anyhow::Result<()> {
        self.lab.machines[self.owner].power_off();
        self.wait_until_served(1 - self.owner)?;
        self.lab.machines[self.owner].power_on()
    }

    /// Waits until `guest` has sent ARP, echo reply and outbound frames from the virtual IP. This also proves that the
    /// client can detect each kind of frame if the old owner leaks one.
    fn wait_until_served(&mut self, guest: GuestIndex) -> anyhow::Result<()> {
        let since = Instant::now();
        let mut missing = vec![FrameKind::Arp, FrameKind::EchoReply, FrameKind::Outbound];
        while !missing.is_empty() {
            let Ok(sample) = self.client.samples.recv_timeout(STEP_TIMEOUT.saturating_sub(since.elapsed())) else {
                bail!("{} sent no {missing:?} from the virtual IP within {STEP_TIMEOUT:?}", GUEST_NAMES[guest]);
            };
            if sample.guest == guest && sample.at >= since {
                missing.retain(|traffic| *traffic != sample.traffic);
            }
            self.samples.push(sample);
        }
        Ok(())
    }

    /// Runs a shell command that must succeed in a guest, and returns its output.
    fn run_in_guest(&self, guest: GuestIndex, command: &str) -> anyhow::Result<String> {
        let (code, output) = self.lab.machines[guest].run_command(command, STEP_TIMEOUT)?;
        ensure!(code == 0, "`{command}` exited with {code} on {}: {output}", GUEST_NAMES[guest]);
        Ok(output.trim().to_owned())
    }
}
