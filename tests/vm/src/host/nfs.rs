//! Runs `tests/hosts/services/run nfs` inside one Debian guest, for hosts whose kernel has no NFS server.

use super::debian::{self, HOSTS_SETUP_SCRIPT, RC_PREAMBLE};
use super::image::{GuestImage, read_stripped};
use super::network::VirtualNetwork;
use super::qemu::DebianGuestConfig;
use super::testbed::{self, RebootBehavior, Testbed};
use std::time::{Duration, Instant};

const SERVICES_TEST_SCRIPT: &str = include_str!("../../../hosts/services/run");
const HEARTHD_UNIT_FILE: &str = include_str!("../../../../etc/hearthd.service");
/// The scenario has its own deadlines. This timeout catches a guest that hangs.
const NFS_SCENARIO_TIMEOUT: Duration = Duration::from_secs(2 * 3600);
const BOOT_TIMEOUT: Duration = Duration::from_secs(600);

/// The shell script that runs the NFS scenario in the guest. `SLOWNESS` multiplies the scenario's deadlines, because an
/// emulated CPU is about ten times slower.
const SCENARIO_SCRIPT: &str = "mount -t tmpfs tmpfs /tmp
modprobe -a loop overlay veth bridge nf_tables nft_fib_netdev nfsd nfs nfsv4 ext4
ln -s /usr/sbin/hearth /usr/sbin/hearthd /opt/programs/
grep -qw nfsd /proc/filesystems || { echo 'the guest kernel has no NFS server'; exit 1; }
SLOWNESS=10 FAULTS=$(cat /opt/faults) BASE=/debian bash /opt/tests/hosts/services/run /opt/programs nfs
";

/// Runs the scenario with the faults in `FAULTS`, prints its output, and returns true if it passed.
///
/// # Errors
/// When the guest cannot be created.
pub fn run(image: &GuestImage) -> anyhow::Result<bool> {
    let debian = DebianGuestConfig { image: debian::prepare_root_disk(image)?, memory: "3G", cpus: "2" };
    let files = [
        ("/etc/rc", 0o755, Vec::new()),
        ("/opt/scene", 0o755, format!("{RC_PREAMBLE}{SCENARIO_SCRIPT}").into()),
        ("/opt/faults", 0o644, std::env::var("FAULTS").unwrap_or_default().into()),
        ("/opt/etc/hearthd.service", 0o644, HEARTHD_UNIT_FILE.into()),
        ("/opt/tests/hosts/hosts.sh", 0o644, HOSTS_SETUP_SCRIPT.into()),
        ("/opt/tests/hosts/services/run", 0o755, SERVICES_TEST_SCRIPT.into()),
        ("/opt/programs/hearth-labhost", 0o755, read_stripped(&image.programs.join("hearth-labhost"))?),
    ];

    let dir = testbed::create_temp_dir()?;
    let guest = debian::create_guest(image, &dir, "a", debian, testbed::create_blank_disk(&dir, "data", 1)?, &files)?;
    let began = Instant::now();
    let mut testbed = Testbed::start(dir, vec![guest], VirtualNetwork::default(), RebootBehavior::Restarts)?;

    println!("--- NFS in an emulated machine; the output follows when the scenario has ended");
    // The output goes to a file, because a leftover process would keep a pipe open.
    let result = testbed
        .wait_until("the guest boots", BOOT_TIMEOUT, |_, events| events.first().map(drop))
        .and_then(|()| testbed.machines[0].run_command("sh /opt/scene >/run/scene.log 2>&1", NFS_SCENARIO_TIMEOUT));
    if let Ok((_, output)) = testbed.machines[0].run_command("cat /run/scene.log", Duration::from_secs(60)) {
        print!("{output}");
    }

    match result {
        Ok((0, _)) => return Ok(true),
        Ok((code, _)) => eprintln!("nfs: the scenario exited with {code}"),
        Err(error) => eprintln!("nfs: {error:#}"),
    }
    eprintln!("{}", testbed.diagnostic_report(began));
    Ok(false)
}
