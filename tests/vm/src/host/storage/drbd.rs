//! DRBD managed by Hearth alone. After a move and a failover, the replication link is cut and the primary loses power:
//! the outdated replica must not be promoted.

use super::pair::{REJOIN_TIMEOUT, STEP_TIMEOUT, StoragePair, print_write_gap};
use super::{StorageScenario, config_file, writer_primitive};
use crate::host::debian::GuestFile;
use crate::host::event::GUEST_NAMES;
use anyhow::ensure;
use std::time::{Duration, Instant};

pub const SCENARIO: StorageScenario = StorageScenario {
    name: "drbd",
    shared_disk: false,
    boot_commands: "",
    config_files: drbd_config_files,
    prepare_disks: prepare_drbd_disks,
    run_steps,
};

/// The network card that carries the replication.
const REPLICATION_CARD: usize = 1;

const DRBD_RESOURCE_CONF: &str = "resource data {
    disk { fencing resource-and-stonith; }
    handlers {
        fence-peer /run/hearth/sbin/drbd-fence-peer;
        unfence-peer /run/hearth/sbin/drbd-unfence-peer;
        after-resync-target /run/hearth/sbin/drbd-unfence-peer;
    }
    # Only for emulated CPUs, which respond late.
    net { timeout 300; ping-int 60; ping-timeout 300; }
    device /dev/drbd0;
    disk /dev/vda;
    meta-disk internal;
    on a { address 10.77.1.1:7789; }
    on b { address 10.77.1.2:7789; }
}
";

fn drbd_config_files() -> Vec<GuestFile> {
    let writer = writer_primitive("/srv/log");
    let crm = format!(
        r"primitive data ocf:linbit:drbd params drbd_resource=data unfence_if_all_uptodate=true \
    op start timeout=600 op promote timeout=600 op demote timeout=600 op stop timeout=600 op notify timeout=600 \
    op monitor interval=50 role=Master timeout=600 op monitor interval=60 role=Slave timeout=600
ms copies data meta notify=true
location no-old-copy copies rule role=Master -inf: drbd-old-data eq yes
primitive disk Filesystem params device=/dev/drbd0 directory=/srv fstype=ext4
primitive address IPaddr2 params ip=10.77.0.50 cidr_netmask=24 nic=eth0
{writer} op start timeout=600 op stop timeout=600 op monitor timeout=600
group all disk address service
colocation all-with-primary inf: all copies:Master
order promote-first Mandatory: copies:promote all:start
"
    );
    vec![config_file("/etc/drbd.d/data.res", DRBD_RESOURCE_CONF), config_file("/etc/ha.d/resources.crm", &crm)]
}

fn prepare_drbd_disks(pair: &StoragePair) -> anyhow::Result<()> {
    pair.run_on_both("drbdadm create-md --force data && drbdadm up data")?;
    pair.run_guest_command(0, "drbdadm wait-connect data && drbdadm new-current-uuid --clear-bitmap data/0")?;
    pair.run_guest_command(0, "drbdadm primary data && mkfs.ext4 -q /dev/drbd0 && drbdadm secondary data")?;
    pair.run_on_both("drbdadm down data")
}

fn run_steps(pair: &mut StoragePair) -> anyhow::Result<()> {
    pair.move_and_fail_over(check_in_sync)?;
    outdate_standby(pair)?;
    pair.run_on_both("! dmesg | grep 'Split-Brain detected'")?;
    pair.check_single_writer(&["primary", "mounted"])
}

/// Verifies that both replicas are up to date and that neither is marked as outdated.
fn check_in_sync(pair: &StoragePair) -> anyhow::Result<()> {
    let command = "grep ds:UpToDate/UpToDate /proc/drbd && ! hearth status --json | grep drbd-old-data";
    pair.run_guest_command(pair.owner, command).map(drop)
}

/// Cuts the replication link and then the power of the primary, so that the standby lacks the latest writes.
fn outdate_standby(pair: &mut StoragePair) -> anyhow::Result<()> {
    let (owner, standby) = (pair.owner, pair.standby());
    let began = Instant::now();
    pair.testbed.network.cut_card(standby, REPLICATION_CARD, true);
    pair.wait_until("the standby is marked as outdated", STEP_TIMEOUT, |pair| {
        pair.run_guest_command(owner, "hearth status --json | grep -q drbd-old-data")
    })?;
    pair.wait_for_write(owner, Instant::now(), STEP_TIMEOUT)?;
    print_write_gap("the replication link was cut", &pair.testbed.checker, began);

    let began = pair.cut_power_and_wait_for_fencing(owner)?;
    pair.wait_until("the standby is banned from promotion", STEP_TIMEOUT, |pair| {
        pair.run_guest_command(standby, "hearth why copies:promoted | grep 'resources.crm excludes'")
    })?;
    // Collects the writes that were reported while the last command ran.
    pair.testbed.observe_for(Duration::from_millis(100))?;
    ensure!(!pair.testbed.checker.has_written(standby, began), "{} continued with outdated data", GUEST_NAMES[standby]);
    println!("{} lost power: {} did not continue with outdated data", GUEST_NAMES[owner], GUEST_NAMES[standby]);

    pair.testbed.network.cut_card(standby, REPLICATION_CARD, false);
    let began = Instant::now();
    pair.testbed.machines[owner].power_on()?;
    pair.wait_for_write(owner, began, REJOIN_TIMEOUT)?;
    pair.wait_until_healthy(REJOIN_TIMEOUT, check_in_sync)
}
