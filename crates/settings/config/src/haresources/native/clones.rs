//! Refuses clones that would mount one disk, or add one address, on several nodes at once.

use super::AgentUsage;
use super::table::{is_off, is_true};
use crate::Diagnostic;
use crate::haresources::ResourceReader;
use crate::report::{error, warning};
use alloc::boxed::Box;
use alloc::format;
use hearth_model::MetaAttributes;

/// Network and cluster file systems, and those that exist only in the memory of one node.
const SHAREABLE_FILE_SYSTEMS: &[&str] = &[
    "nfs",
    "nfs4",
    "efs",
    "smbfs",
    "cifs",
    "smb3",
    "gfs2",
    "ocfs2",
    "gpfs",
    "cvfs",
    "glusterfs",
    "fuse.glusterfs",
    "ceph",
    "fuse.ceph",
    "lustre",
    "beegfs",
    "9p",
    "virtiofs",
    "overlay",
    "overlayfs",
    "tmpfs",
    "ramfs",
];

/// Local file systems that replay their journal even when they are mounted read-only.
const JOURNALED_FILE_SYSTEMS: &[&str] = &["ext3", "ext4", "ext4dev", "reiserfs", "reiser4", "xfs", "jfs"];

impl ResourceReader<'_> {
    /// Applies the real agents' rules for clones, whether the native or the real agent will run. Returns `None` after
    /// reporting an error.
    pub(super) fn check_clone(&mut self, usage: &AgentUsage<'_>, clone: Option<&MetaAttributes>) -> Option<()> {
        let verdict = match usage.is_filesystem() {
            true => clone.map_or(Ok(None), |_| check_filesystem_clone(usage)),
            false => check_address_clone(usage, clone),
        };
        let verdict = verdict.and_then(|caveat| match clone.and_then(|meta| meta.promotable) {
            Some(true) => {
                let title = format!(
                    "`{}` is in a promotable clone, but {} cannot be promoted",
                    usage.word.text, usage.agent.name
                );
                Err(unsafe_clone_error(
                    usage,
                    &title,
                    "put it into a plain clone, and order the promotable clone after that one",
                ))
            }
            _ => Ok(caveat),
        });

        match verdict {
            Ok(caveat) => {
                caveat.into_iter().for_each(|caveat| self.report.push(caveat));
                Some(())
            }
            Err(refusal) => {
                self.report.push(*refusal);
                None
            }
        }
    }
}

/// An error, or an optional warning about a clone that may run.
type CloneCheckResult = Result<Option<Diagnostic>, Box<Diagnostic>>;

fn unsafe_clone_error(usage: &AgentUsage<'_>, title: &str, help: &str) -> Box<Diagnostic> {
    error("unsafe-clone", usage.word.span.clone(), title).help(help).into()
}

fn check_filesystem_clone(usage: &AgentUsage<'_>) -> CloneCheckResult {
    let (id, fstype) = (usage.word.text, usage.value("fstype").text);
    let options = || usage.value("options").text.split(',').map(str::trim);
    let is_bind = options().any(|option| matches!(option, "bind" | "rbind"));
    if is_bind || fstype.split(',').all(|name| SHAREABLE_FILE_SYSTEMS.contains(&name)) {
        return Ok(None);
    }

    let kind = if matches!(fstype, "" | "auto" | "none") { "a file system of unknown type" } else { fstype };
    let caveat = |title, help| Ok(Some(warning("local-clone", usage.word.span.clone(), title).help(help)));
    let is_journaled = fstype.split(',').any(|name| JOURNALED_FILE_SYSTEMS.contains(&name));
    if is_journaled && is_true(usage.value("force_clones").text) {
        let title = format!("`{id}` mounts {kind} on several nodes at once because of `force_clones`");
        return caveat(title, "make sure that the device is a different disk on each node");
    }
    if !is_journaled && options().rfind(|option| matches!(*option, "ro" | "rw")) == Some("ro") {
        let title = format!("`{id}` mounts {kind} read-only on several nodes at once");
        return caveat(title, "make sure that mounting it writes nothing to the disk, not even a journal");
    }

    let title = format!("`{id}` cannot be cloned: mounting {kind} on several nodes at once can destroy it");
    let help = match is_journaled {
        true => "take it out of the clone; if each node has a disk of its own, set force_clones=true",
        false => {
            "take it out of the clone, set `fstype` to a cluster or network file system, or mount it with options=ro"
        }
    };
    Err(unsafe_clone_error(usage, &title, help))
}

fn check_address_clone(usage: &AgentUsage<'_>, clone: Option<&MetaAttributes>) -> CloneCheckResult {
    let (id, is_ipv6) = (usage.word.text, usage.address_or_device().text.contains(':'));
    let value = |name: &str| usage.agent.parameter(name).map_or("", |_| usage.value(name).text);
    if is_true(value("unique_clone_address")) {
        if is_ipv6 || clone.and_then(|meta| meta.unique) != Some(true) {
            let title = "`unique_clone_address` needs an IPv4 address in a clone with globally-unique=true";
            return Err(unsafe_clone_error(
                usage,
                title,
                "write `clone ID RESOURCE meta globally-unique=true`, or remove the parameter",
            ));
        }
    } else if clone.is_none() {
        return Ok(None);
    } else if is_off(value("clusterip_hash")) {
        let title = format!("`{id}` cannot be cloned: several nodes would answer for the same address");
        let help = "take it out of the clone; for one address per node, use IPaddr2 with unique_clone_address=true";
        return Err(unsafe_clone_error(usage, &title, help));
    }

    if is_true(value("lvs_support")) {
        return Err(unsafe_clone_error(
            usage,
            "`lvs_support` cannot be used in a clone",
            "remove the parameter or the clone",
        ));
    }

    let fails_over = clone.is_some_and(|meta| meta.unique == Some(true) && meta.clone_node_max > Some(1));
    let title = format!("`{id}` shares its address by CLUSTERIP, and the share of a failed node does not fail over");
    let caveat = warning("local-clone", usage.word.span.clone(), title);
    let caveat = caveat.help("use one virtual IP with a load balancer instead: hearth-load-balancing(7)");
    Ok((!is_true(value("unique_clone_address")) && !fails_over).then_some(caveat))
}
