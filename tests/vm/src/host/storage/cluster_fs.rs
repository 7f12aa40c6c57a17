//! Cluster file systems: both nodes mount the disk and write, one loses power, and the other continues.

use super::pair::{REJOIN_TIMEOUT, STEP_TIMEOUT, StoragePair, print_write_gap};
use super::{StorageScenario, config_file, writer_primitive};
use crate::host::debian::GuestFile;
use crate::host::event::GUEST_NAMES;
use std::time::{Duration, Instant};

/// OCFS2 on its own o2cb stack.
pub const OCFS2: StorageScenario = StorageScenario {
    name: "ocfs2",
    shared_disk: true,
    boot_commands: "/etc/init.d/o2cb start",
    config_files: || {
        let o2cb = "O2CB_ENABLED=true\nO2CB_BOOTCLUSTER=lab\nO2CB_HEARTBEAT_THRESHOLD=31\n";
        vec![
            config_file("/etc/ocfs2/cluster.conf", OCFS2_CONF),
            config_file("/etc/default/o2cb", o2cb),
            resources_file("ocfs2"),
        ]
    },
    prepare_disks: |pair| {
        pair.run_guest_command(0, "mkfs.ocfs2 -q --cluster-stack=o2cb --cluster-name=lab -N 2 -J size=4M /dev/vda")
            .map(drop)
    },
    run_steps,
};

/// GFS2. Its lock manager needs a running corosync, and Hearth fences for it.
pub const GFS2: StorageScenario = StorageScenario {
    name: "gfs2",
    shared_disk: true,
    boot_commands: GFS2_BOOT,
    config_files: || {
        vec![
            config_file("/etc/corosync/corosync.conf", COROSYNC_CONF),
            config_file("/etc/dlm/dlm.conf", "fence_all /run/hearth/sbin/dlm-fence\n"),
            resources_file("gfs2"),
        ]
    },
    prepare_disks: |pair| {
        pair.run_guest_command(0, "mkfs.gfs2 -q -O -p lock_dlm -t lab:data -j 2 -J 8 /dev/vda").map(drop)
    },
    run_steps,
};

const OCFS2_CONF: &str = "cluster:\n\tnode_count = 2\n\tname = lab\n\n\
    node:\n\tcluster = lab\n\tnumber = 0\n\tname = a\n\tip_address = 10.77.1.1\n\tip_port = 7777\n\n\
    node:\n\tcluster = lab\n\tnumber = 1\n\tname = b\n\tip_address = 10.77.1.2\n\tip_port = 7777\n";

const GFS2_BOOT: &str = "modprobe -a configfs gfs2 dlm
mount -t configfs configfs /sys/kernel/config
# The guests have no udev to create these links.
mkdir /dev/misc
ln -s /dev/dlm-control /dev/dlm-monitor /dev/dlm_plock /dev/misc/
corosync
dlm_controld";

const COROSYNC_CONF: &str = "totem {
    version: 2
    cluster_name: lab
    transport: udpu
    # Only for emulated CPUs, which respond late.
    token: 20000
}
nodelist {
    node {
        name: a
        nodeid: 1
        ring0_addr: 10.77.1.1
    }
    node {
        name: b
        nodeid: 2
        ring0_addr: 10.77.1.2
    }
}
quorum {
    provider: corosync_votequorum
    two_node: 1
}
logging {
    to_logfile: yes
    logfile: /run/corosync.log
    to_syslog: no
}
";

/// Returns `resources.crm`. Each node writes to a file that is named after it.
fn resources_file(fstype: &str) -> GuestFile {
    // The agent passes the options through a shell.
    let writer = writer_primitive("/srv/$(hostname)");
    let crm = format!(
        "op_defaults timeout=600
primitive disk Filesystem params device=/dev/vda directory=/srv fstype={fstype}
{writer}
group shared disk service
clone everywhere shared meta interleave=true
"
    );
    config_file("/etc/ha.d/resources.crm", &crm)
}

fn run_steps(pair: &mut StoragePair) -> anyhow::Result<()> {
    let (victim, survivor) = (0, 1);
    pair.owner = survivor;
    wait_until_both_write(pair, STEP_TIMEOUT)?;

    let began = pair.cut_power_and_wait_for_fencing(victim)?;
    // The locks of the node that lost power are released only after its journal has been replayed.
    pair.wait_until("b can read the file of a", STEP_TIMEOUT, |pair| {
        pair.run_guest_command(survivor, "tail -n 1 /srv/a && touch /srv/new")
    })?;
    pair.wait_for_write(survivor, Instant::now(), STEP_TIMEOUT)?;
    print_write_gap("a lost power, b continued", &pair.testbed.guest_checkers[survivor], began);
    check_files(pair)?;

    pair.testbed.machines[victim].power_on()?;
    wait_until_both_write(pair, REJOIN_TIMEOUT)?;
    check_files(pair)
}

/// Waits for a new write from each node, and then for a healthy cluster.
fn wait_until_both_write(pair: &mut StoragePair, timeout: Duration) -> anyhow::Result<()> {
    let since = Instant::now();
    (0..2).try_for_each(|guest| pair.wait_for_write(guest, since, timeout))?;
    pair.wait_until_healthy(STEP_TIMEOUT, |_| Ok(()))
}

fn check_files(pair: &StoragePair) -> anyhow::Result<()> {
    pair.testbed
        .guest_checkers
        .iter()
        .zip(GUEST_NAMES)
        .try_for_each(|(checker, name)| pair.check_file(&format!("/srv/{name}"), checker))
}
