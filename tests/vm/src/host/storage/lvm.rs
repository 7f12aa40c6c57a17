//! A volume group on a shared disk, protected by its LVM system ID. It holds a file system that is exported by NFS and a
//! volume that is exported by iSCSI.

use super::pair::StoragePair;
use super::{StorageScenario, config_file, writer_primitive};
use crate::host::debian::GuestFile;

pub const SCENARIO: StorageScenario = StorageScenario {
    name: "lvm",
    shared_disk: true,
    boot_commands: "modprobe -a dm_mod nfsd; rpcbind -w; rpc.nfsd 2; rpc.mountd; tgtd",
    config_files: lvm_config_files,
    prepare_disks: prepare_volume_group,
    run_steps,
};

const IQN: &str = "iqn.2026-01.test:disk";

/// The guests' lvm.conf. Only its first line matters for the cluster. The other lines are needed because the guests
/// have no udev.
const LVM_CONF: &str = r#"global { system_id_source = "uname" }
activation { udev_sync = 0 udev_rules = 0 }
devices { obtain_device_list_from_udev = 0 }
"#;

fn lvm_config_files() -> Vec<GuestFile> {
    let writer = writer_primitive("/srv/log");
    let crm = format!(
        "op_defaults timeout=600
primitive volumes LVM-activate params vgname=data vg_access_mode=system_id
primitive disk Filesystem params device=/dev/data/files directory=/srv fstype=ext4
{writer}
primitive nfs exportfs params clientspec=10.77.0.0/24 directory=/srv options=rw,insecure fsid=0
primitive target iSCSITarget params implementation=tgt iqn={IQN} tid=1 allowed_initiators=ALL
primitive lun iSCSILogicalUnit params implementation=tgt target_iqn={IQN} lun=1 path=/dev/data/lun
primitive address IPaddr2 params ip=10.77.0.50 cidr_netmask=24 nic=eth0
group all volumes disk service nfs target lun address
"
    );
    vec![
        config_file("/etc/lvm/lvm.conf", LVM_CONF),
        config_file("/etc/nfs.conf", "[nfsd]\ngrace-time=10\nlease-time=10\n"),
        config_file("/etc/ha.d/resources.crm", &crm),
    ]
}

fn prepare_volume_group(pair: &StoragePair) -> anyhow::Result<()> {
    pair.run_guest_command(0, "vgcreate --setautoactivation n data /dev/vda")?;
    pair.run_guest_command(0, "lvcreate -n files -L 64M data && lvcreate -n lun -L 32M data")?;
    pair.run_guest_command(0, "mkfs.ext4 -q /dev/data/files && vgchange -an data").map(drop)
}

fn run_steps(pair: &mut StoragePair) -> anyhow::Result<()> {
    pair.move_and_fail_over(check_exports)?;
    pair.check_single_writer(&["mounted", "active"])
}

/// Verifies that the standby can read both exports over the network, and cannot activate the volume group itself.
fn check_exports(pair: &StoragePair) -> anyhow::Result<()> {
    pair.run_guest_command(pair.standby(), "nfs-cat nfs://10.77.0.50/srv/log 2>/dev/null | grep -c ' [ab]$'")?;
    pair.run_guest_command(pair.standby(), "iscsi-ls -s iscsi://10.77.0.50 | grep 'Lun:1 .*DIRECT_ACCESS'")?;
    pair.run_guest_command(pair.standby(), "! lvchange -ay data").map(drop)
}
