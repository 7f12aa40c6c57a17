//! The facts about the host that only the driver can see, and the findings that follow from them.

use crate::report::findings::Findings;
use crate::report::view::ReportContext;
use hearth_api::FindingSeverity::{Degraded, Failed, Info};
use hearth_api::{FindingKind, Status, UnusableFiles};
use hearth_types::NodeFact;
use serde::{Deserialize, Serialize};

/// The state of this node's files, file systems and directors.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct HostFacts {
    /// The state directory, if its file system is full.
    pub full_state_dir: Option<String>,
    /// The run directory, if its file system is full.
    pub full_run_dir: Option<String>,
    /// True if the state store could not write on a full file system.
    pub lacks_reserve: bool,
    /// The effect of errors in the configuration files on the disk.
    pub unusable_files: Option<UnusableFiles>,
    /// True if a `hearth migrate` was interrupted.
    pub is_migration_unfinished: bool,
    /// True if systemd would not start hearthd at the next boot.
    pub is_disabled_at_boot: bool,
    /// The host names in ha.cf that do not resolve, each with true if its last known addresses are in use.
    pub unresolved_names: Vec<(String, bool)>,
    /// The virtual servers of this node that lack real servers.
    pub virtual_servers: Vec<hearth_api::VirtualServerFault>,
}

impl HostFacts {
    /// Returns the facts that the other nodes should show too, with their values.
    pub(crate) fn published(&self) -> [(NodeFact<'static>, Option<&'static str>); 3] {
        [
            (NodeFact::UnusableFiles, self.unusable_files.map(UnusableFiles::as_str)),
            (NodeFact::NoReserve, (self.lacks_reserve && self.full_state_dir.is_some()).then_some("yes")),
            (NodeFact::DisabledAtBoot, self.is_disabled_at_boot.then_some("yes")),
        ]
    }
}

impl ReportContext<'_> {
    /// Adds the virtual servers that are down, or those that have only lost some real servers.
    pub(super) fn add_virtual_servers(&self, list: &mut Findings, is_down: bool) {
        let Some(fault) = self.host.virtual_servers.iter().find(|fault| fault.is_down == is_down).cloned() else {
            return;
        };
        match is_down {
            true => {
                list.add(Failed, FindingKind::VirtualServerDown { service: fault.service, fallback: fault.fallback })
            }
            false => list.add(
                Degraded,
                FindingKind::RealServersDown { service: fault.service, addresses: fault.out_of_service },
            ),
        }
    }

    pub(super) fn add_host_findings(&self, list: &mut Findings, status: &Status) {
        let host = self.host;
        // Once the state cannot be written, another finding reports that instead.
        let full = host.full_state_dir.as_ref().or(host.full_run_dir.as_ref()).filter(|_| !self.cluster.cannot_write());
        let (node, is_state_disk) = (status.local.clone(), host.full_state_dir.is_some());
        let has_reserve = !(is_state_disk && host.lacks_reserve);
        list.add(
            Degraded,
            full.map(|path| FindingKind::DirectoryFull { node, path: path.clone(), is_state_disk, has_reserve }),
        );

        for node in status.nodes.iter().filter(|node| node.online) {
            for (fact, value) in status.node_facts(&node.name) {
                let node = node.name.clone();
                match (fact, UnusableFiles::parse(value)) {
                    // The health is degraded only if that node could not rejoin.
                    (NodeFact::UnusableFiles, Some(effect)) => list.add(
                        if effect == UnusableFiles::Fallback { Info } else { Degraded },
                        FindingKind::UnusableFiles { node, effect },
                    ),
                    (NodeFact::DisabledAtBoot, _) => list.add(Info, FindingKind::DisabledAtBoot { node }),
                    _ => {}
                }
            }
        }
        for (severity, has_addresses) in [(Degraded, false), (Info, true)] {
            let names =
                Vec::from_iter(host.unresolved_names.iter().filter(|it| it.1 == has_addresses).map(|it| it.0.clone()));
            list.add(severity, (!names.is_empty()).then_some(FindingKind::UnresolvedNames { names, has_addresses }));
        }
        list.add(Degraded, host.is_migration_unfinished.then_some(FindingKind::MigrationUnfinished));
    }
}
