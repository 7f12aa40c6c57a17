//! Validates `replicated::postgresql::DIRECTORY[::PROGRAMS]`, and the cluster that it needs.

use super::{ResourceDraft, ResourceReader};
use crate::lex::Word;
use crate::report::{Report, error};
use crate::{ClusterConfig, FileKind};
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use hearth_types::replication::REPLICATED_AGENT;
use hearth_types::{AgentClass, GroupSpec, REPLICATION_WIRE_VERSION, ResourceKind, ResourceSpec};

const FORM: &str =
    "write replicated::postgresql::DIRECTORY in haresources, with the directory that holds postgresql.conf";

impl ResourceReader<'_> {
    /// Builds a replicated resource. It has no exclusive object, because its in-sync set keeps a lost primary from
    /// acknowledging writes, and a failover need not wait for a fence (R-SYNC-3).
    pub(super) fn build_replicated(&mut self, word: &Word<'_>, rest: &str) -> Option<ResourceDraft> {
        let args: Vec<String> = rest.split("::").map(String::from).collect();
        let fault = match &args[..] {
            [driver, ..] if driver != "postgresql" => Some("only postgresql can be replicated"),
            [_, paths @ ..] if !(1..=2).contains(&paths.len()) => Some("this resource takes one or two directories"),
            [_, paths @ ..] if paths.iter().any(|path| !path.starts_with('/')) => {
                Some("a directory must be an absolute path")
            }
            _ => None,
        };
        if let Some(title) = fault {
            self.report.push(error("bad-replicated", word.span.clone(), title).help(FORM));
            return None;
        }

        let directory = args[1].trim_end_matches('/');
        self.register_exclusive_keys(&[format!("database:{directory}")].into(), word);
        let (agent, exclusive_objects) = (REPLICATED_AGENT.into(), BTreeSet::new());
        Some(ResourceDraft { class: AgentClass::Native, agent, args, kind: ResourceKind::Script, exclusive_objects })
    }
}

/// Refuses a replicated resource that follows an address, or that is in a cluster that could not decide which copy of the data is current (R-SYNC-4).
pub(crate) fn check_cluster(groups: &[GroupSpec], cluster: &ClusterConfig, report: &mut Report) {
    let Some(spec) = groups.iter().flat_map(GroupSpec::replicated).next() else { return };
    let follows_address = |group: &&GroupSpec| {
        group.resources.iter().skip_while(|it| it.address().is_none()).any(ResourceSpec::is_replicated)
    };
    if let Some(group) = groups.iter().find(follows_address) {
        let title =
            format!("clients of {} would reach a replica before it is promoted, and read outdated rows", group.id);
        let diagnostic = error("replicated-after-address", None, title).help("write the database before the address");
        report.push_for_file(FileKind::Haresources, diagnostic);
    }
    if cluster.nodes.len() < 3 && !(cluster.nodes.len() == 2 && cluster.fencing.is_configured()) {
        let title = format!("{} needs a third node or fence devices", spec.id);
        let help = "a node of a pair cannot tell a failed peer from a split, so both could accept writes; \
                    add a `witness`, which can be any small machine";
        report.push(error("replicated-without-majority", None, title).help(help));
    }
    if cluster.wire_version < REPLICATION_WIRE_VERSION {
        let title = format!("{} needs protocol version {REPLICATION_WIRE_VERSION}", spec.id);
        report.push(error("replicated-wire-version", None, title).help("remove the line `wire_version`"));
    }
}
