//! Runs `tests/hosts/services/run nfs` inside one Debian guest, for machines whose kernel has no NFS server.

use super::debian::{self, HOSTS, RC};
use super::kit::{Kit, stripped};
use super::qemu::Debian;
use super::stage::{self, Reboot, Stage};
use super::wires::Wires;
use std::time::{Duration, Instant};

const SERVICES: &str = include_str!("../../../hosts/services/run");
const UNIT: &str = include_str!("../../../../etc/hearthd.service");
/// The scene has deadlines of its own; this one catches a guest that hangs.
const TIMEOUT: Duration = Duration::from_secs(2 * 3600);
const BOOT_TIMEOUT: Duration = Duration::from_secs(600);

/// `SLOWNESS` multiplies the deadlines of the scene, because an emulated CPU is about ten times slower.
const SCENE: &str = "mount -t tmpfs tmpfs /tmp
modprobe -a loop overlay veth bridge nf_tables nft_fib_netdev nfsd nfs nfsv4 ext4
ln -s /usr/sbin/hearth /usr/sbin/hearthd /opt/programs/
grep -qw nfsd /proc/filesystems || { echo 'the guest kernel has no NFS server'; exit 1; }
SLOWNESS=10 FAULTS=$(cat /opt/faults) BASE=/debian bash /opt/tests/hosts/services/run /opt/programs nfs
";

/// Plays the scene with the faults in `FAULTS`, prints its output, and returns true if it passed.
///
/// # Errors
/// When the guest cannot be created.
pub fn play(kit: &Kit) -> anyhow::Result<bool> {
    let debian = Debian { image: debian::prepare_image(kit)?, memory: "3G", cpus: "2" };
    let files = [
        ("/etc/rc", 0o755, Vec::new()),
        ("/opt/scene", 0o755, format!("{RC}{SCENE}").into()),
        ("/opt/faults", 0o644, std::env::var("FAULTS").unwrap_or_default().into()),
        ("/opt/etc/hearthd.service", 0o644, UNIT.into()),
        ("/opt/tests/hosts/hosts.sh", 0o644, HOSTS.into()),
        ("/opt/tests/hosts/services/run", 0o755, SERVICES.into()),
        ("/opt/programs/hearth-labhost", 0o755, stripped(&kit.programs.join("hearth-labhost"))?),
    ];
    let folder = stage::create_folder()?;
    let guest = debian::create_guest(kit, &folder, "a", debian, stage::blank(&folder, "data", 1)?, &files)?;
    let began = Instant::now();
    let mut stage = Stage::start(folder, vec![guest], Wires::default(), Reboot::Restarts)?;
    println!("--- NFS in an emulated machine; the output follows when the scene has ended");
    // The output goes to a file, because a leftover process would keep a pipe open.
    let result = stage
        .until("the guest boots", BOOT_TIMEOUT, |_, seen| seen.first().map(drop))
        .and_then(|()| stage.machines[0].order("sh /opt/scene >/run/scene.log 2>&1", TIMEOUT));
    if let Ok((_, output)) = stage.machines[0].order("cat /run/scene.log", Duration::from_secs(60)) {
        print!("{output}");
    }
    match result {
        Ok((0, _)) => return Ok(true),
        Ok((code, _)) => eprintln!("nfs: the scene exited with {code}"),
        Err(error) => eprintln!("nfs: {error:#}"),
    }
    eprintln!("{}", stage.story(began));
    Ok(false)
}
