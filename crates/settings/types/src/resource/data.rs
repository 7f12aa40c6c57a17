//! Tells which resources hold data that a second owner would destroy (R-TAKE-20).

use super::{GroupSpec, ResourceKind, ResourceSpec, ScriptName};

/// The agents, scripts and units that activate storage, export it, or run a machine on it. Names are compared without
/// regard to case, and without a provider, instance or suffix.
const DATA_AGENTS: &str = "drbd drbddisk drbdupper drbd-promote drbd-services \
    LVM LVM-activate lvm2 EvmsSCC vdo-vol crypt \
    Raid1 mdraid mdadm ManageRAID ServeRAID ICP \
    ZFS zpool zfs-import zfs-import-cache zfs-import-scan \
    iSCSITarget iSCSILogicalUnit iscsi-target tgt tgtd target rtslib-fb-targetctl scst SCSTTarget SCSTLun \
    AoEtarget nvmet-namespace \
    VirtualDomain Xen xendomains libvirt-guests vmware ManageVE lxc";

/// The databases and message brokers, named like [`DATA_AGENTS`]. A suffix after a hyphen, such as a version, is ignored.
const DATABASES: &str = "postgres postgresql pgsql pgsqlms patroni mysql mysqld mariadb galera \
    redis valkey keydb mongod mongodb couchdb cassandra scylla neo4j firebird etcd zookeeper \
    elasticsearch opensearch solr influxdb clickhouse oracle db2 mssql sybaseASE SAPDatabase SAPHana \
    slapd dirsrv rabbitmq kafka activemq";

/// The file systems on block devices that several nodes may mount at once: cluster file systems, and read-only formats.
const SHAREABLE_FILE_SYSTEMS: [&str; 8] = ["gfs", "gfs2", "ocfs2", "gpfs", "iso9660", "squashfs", "erofs", "cvfs"];

impl ResourceSpec {
    /// Returns true if two owners of this resource, or an owner that has missed the other's writes, would lose data.
    ///
    /// A resource without exclusive objects never holds data: it is either declared stateless, or is the instance of a
    /// clone that every node runs.
    pub fn holds_data(&self) -> bool {
        let is_known = || match &self.kind {
            ResourceKind::Address(_) => false,
            ResourceKind::Filesystem { device, fstype, options, .. } => is_exclusive_disk(device, fstype, options),
            ResourceKind::Script => self.is_promoted_role() || self.has_data_agent(),
        };
        !self.exclusive_objects.is_empty() && (self.is_declared_data || is_known())
    }

    fn has_data_agent(&self) -> bool {
        let parameter = |name: &str| {
            let mut values = self.args.iter().filter_map(|arg| arg.strip_prefix(name)?.strip_prefix('='));
            values.next_back().unwrap_or_default()
        };
        match ScriptName::parse(&self.agent) {
            ScriptName::Ocf { kind: "Filesystem", .. } => {
                is_exclusive_disk(parameter("device"), parameter("fstype"), parameter("options"))
            }
            // The name of a mount unit does not show what it mounts.
            ScriptName::Unit(unit) if unit.ends_with(".mount") => true,
            _ => DATA_AGENTS.split(' ').any(|agent| agent.eq_ignore_ascii_case(self.agent_stem())),
        }
    }

    /// Returns true if the resource holds data or is a known database. It may need long to recover from a crash, and another node
    /// may have other data, so it is never replaced early.
    pub fn needs_patience(&self) -> bool {
        let stem = self.agent_stem().split('-').next().unwrap_or_default();
        self.holds_data() || self.is_replicated() || DATABASES.split(' ').any(|name| name.eq_ignore_ascii_case(stem))
    }

    /// Returns the name of the agent without its provider, directory, instance and suffix.
    fn agent_stem(&self) -> &str {
        let (ScriptName::Ocf { kind: name, .. } | ScriptName::Unit(name) | ScriptName::Plain(name)) =
            ScriptName::parse(&self.agent);
        name.rsplit('/').next().and_then(|file| file.split(['@', '.']).next()).unwrap_or(name)
    }
}

impl GroupSpec {
    /// Returns true if any member holds data. Such a group starts on another node only with proof that it has stopped.
    pub fn holds_data(&self) -> bool {
        self.resources.iter().any(ResourceSpec::holds_data)
    }
}

/// Returns true if these arguments of mount(8) name a file system on a disk that only one node may mount.
fn is_exclusive_disk(device: &str, fstype: &str, options: &str) -> bool {
    let is_tag = ["UUID=", "LABEL=", "PARTUUID=", "PARTLABEL=", "ID=", "-U", "-L"].map(|tag| device.starts_with(tag));
    let is_disk = is_tag.contains(&true) || fstype == "zfs" || (device.starts_with('/') && !device.starts_with("//"));
    let is_bind = options.split(',').any(|option| matches!(option, "bind" | "rbind"));
    is_disk && !is_bind && !SHAREABLE_FILE_SYSTEMS.contains(&fstype)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{AgentClass, CloneOptions, Instance, OnStopFail, OpTimeouts};
    use alloc::string::String;

    fn script(agent: &str, args: &[&str]) -> ResourceSpec {
        ResourceSpec {
            id: "subject".into(),
            class: AgentClass::Heartbeat,
            agent: agent.into(),
            args: args.iter().copied().map(String::from).collect(),
            kind: ResourceKind::Script,
            exclusive_objects: ["script:subject".into()].into(),
            timeouts: OpTimeouts::default(),
            monitor: None,
            on_stop_fail: OnStopFail::Block,
            probe_before_add: true,
            is_declared_data: false,
        }
    }

    #[test]
    fn a_disk_holds_data_whichever_agent_mounts_it() {
        for (device, fstype, options, expected) in [
            ("/dev/sdb1", "ext4", "", true),
            ("/dev/drbd0", "", "noatime", true),
            ("UUID=0f3e", "xfs", "", true),
            ("-L srv", "ext4", "", true),
            ("tank/srv", "zfs", "", true),
            ("/var/images/srv.img", "ext4", "loop", true),
            ("/dev/sdb1", "ocfs2", "", false),
            ("/dev/sr0", "iso9660", "ro", false),
            ("/data/www", "none", "ro,bind", false),
            ("filer:/export", "nfs", "", false),
            ("//filer/share", "cifs", "", false),
            ("admin@.main=/", "ceph", "", false),
            ("tmpfs", "tmpfs", "", false),
        ] {
            let args = [("device", device), ("fstype", fstype), ("options", options)];
            let args = args.map(|(name, value)| alloc::format!("{name}={value}"));
            let by_ocf = script("ocf:heartbeat:Filesystem", &args.each_ref().map(String::as_str));
            let [device, directory, fstype, options] = [device, "/srv", fstype, options].map(String::from);
            let kind = ResourceKind::Filesystem { device, directory, fstype, options };
            let native = ResourceSpec { kind, ..script("Filesystem", &[]) };
            assert_eq!((native.holds_data(), by_ocf.holds_data()), (expected, expected), "{args:?}");
        }
    }

    #[test]
    fn storage_agents_hold_data_in_every_spelling() {
        let storage = "drbddisk LVM Raid1 ocf:linbit:drbd ocf:heartbeat:LVM-activate ocf:heartbeat:ZFS iscsitarget \
            ocf:heartbeat:iSCSILogicalUnit ocf:heartbeat:VirtualDomain systemd:drbd-promote@r0.service systemd:srv.mount \
            /etc/init.d/tgt";
        storage.split(' ').for_each(|agent| assert!(script(agent, &[]).holds_data(), "{agent}"));
        for agent in ["nginx", "ocf:heartbeat:apache", "systemd:haproxy.service", "systemd:web.target", "lvmreport"] {
            assert!(!script(agent, &[]).holds_data(), "{agent}");
            assert!(ResourceSpec { is_declared_data: true, ..script(agent, &[]) }.holds_data(), "{agent}");
        }
    }

    #[test]
    fn the_promoted_role_holds_the_data_of_a_clone() {
        let instance = |kind| script("ocf:linbit:drbd", &[]).to_instance(kind, 0, &CloneOptions::default());
        assert!(instance(Instance::Promoted(0)).holds_data());
        assert!(!instance(Instance::OnNode("alpha")).holds_data());
    }
}
