//! Produces the files of each node from what a command has supplied.

use super::cluster::ClusterClient;
use crate::admin::versions::comments::read_with_known_comments;
use crate::admin::versions::edit::config_files;
use crate::admin::versions::referenced::attach_local_copies;
use crate::admin::versions::store::VersionStore;
use crate::admin::versions::variants::ClusterFiles;
use crate::config::files::read_text;
use hearth_api::{ChangeError, ChangeErrorKind, ConfigFiles};
use hearth_config::{HaCfChange, NodeListChange, crm_digest, with_devices_of};

/// A set of configuration files for all nodes.
pub(super) struct Proposal {
    pub(super) files: ConfigFiles,
    pub(super) current: ClusterFiles,
    pub(super) kind: ProposalKind,
    pub(super) comment: Option<String>,
    /// True if the files include the edits on this node's disk, although they differ from them.
    pub(super) includes_local_edits: bool,
}

/// The command that has made a proposal.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ProposalKind {
    Apply,
    /// A rollback to the version with this number, which undoes newer changes on purpose.
    Rollback(u64),
    Resources,
    NodeList,
}

impl Proposal {
    /// Proposes the files that an operator has edited on this node, with the scripts that they refer to.
    pub(super) fn from_edited_files(
        cluster: &ClusterClient<'_>,
        edited: ConfigFiles,
        comment: Option<String>,
    ) -> Result<Proposal, ChangeError> {
        let (local, current) = (&cluster.history.local, cluster.current_files()?);
        let edited = current.with_known_comments(edited);
        let mut files = attach_local_copies(cluster.directories(), edited.clone());

        // Each new heartbeat path needs a `ucast` line for this node.
        let texts = current.running[0].1.ha_cf.as_deref().zip(edited.ha_cf.as_deref());
        if let Some((old, new)) = texts.filter(|(old, new)| old != new)
            && let Some(config) = cluster.parse_as(local, &edited)
        {
            files.ha_cf =
                Some(hearth_config::with_local_ucast_lines(HaCfChange { old, new }, &config, &cluster.environment()));
        }
        let includes_local_edits = files != edited;
        Ok(Proposal {
            files: current.distribute(&files, local),
            current,
            kind: ProposalKind::Apply,
            comment,
            includes_local_edits,
        })
    }

    /// Proposes `text` in place of the resources.crm with the digest `before`. Each node keeps its fence devices.
    pub(super) fn from_resources(
        cluster: &ClusterClient<'_>,
        before: u64,
        text: &str,
    ) -> Result<Proposal, ChangeError> {
        let proposal = Proposal::from_edit(cluster, ProposalKind::Resources, "hearth configure", |files| {
            files.crm = Some(with_devices_of(text, files.crm.as_deref().unwrap_or_default()));
            Ok(())
        })?;
        // The digest covers trailing comments, and the client does not know the text of an undecodable one.
        let on_disk = read_text(&cluster.directories().config.join("resources.crm")).unwrap_or_default();
        let texts = [&proposal.current.running[0].1.crm, &on_disk];
        match texts.iter().any(|text| crm_digest(text.as_deref().unwrap_or_default()) == before) {
            true => Ok(proposal),
            false => Err(ChangeError::new(ChangeErrorKind::Overtaken, "resources.crm was changed in the meantime")),
        }
    }

    /// Proposes to add a node to the ha.cf of each node, or to remove one.
    pub(super) fn from_node_list(
        cluster: &ClusterClient<'_>,
        change: &NodeListChange,
    ) -> Result<Proposal, ChangeError> {
        let comment =
            if matches!(change, NodeListChange::Add { .. }) { "hearth node add" } else { "hearth node remove" };
        Proposal::from_edit(cluster, ProposalKind::NodeList, comment, |files| {
            let edited = change.apply_to_ha_cf(files.ha_cf.as_deref().unwrap_or_default());
            files.ha_cf =
                Some(edited.map_err(|error| ChangeError::refused(error.to_string()).help("nothing was changed"))?);
            Ok(())
        })
    }

    /// Proposes the same edit of each node's own files. It takes no script from the disk, because the caller need not be root.
    fn from_edit(
        cluster: &ClusterClient<'_>,
        kind: ProposalKind,
        comment: &str,
        edit: impl Fn(&mut ConfigFiles) -> Result<(), ChangeError>,
    ) -> Result<Proposal, ChangeError> {
        let (local, current) = (&cluster.history.local, cluster.current_files()?);
        let edited = |mut files: ConfigFiles| edit(&mut files).map(|()| files);
        let mut files = edited(read_unedited_files(cluster, &current.running[0].1)?)?;
        // A node that is offline may have missed the version that brought these.
        files.referenced =
            VersionStore::new(&cluster.directories().state).installed_files().unwrap_or_default().referenced;
        files.referenced.values_mut().for_each(|file| file.is_edited = false);

        let mut own_files = vec![(local.clone(), files.clone())];
        for (node, running) in &current.running[1..] {
            let check = cluster.check_on(node, running)?;
            let own = edited(check.equivalent_files.map_or_else(|| running.clone(), |on_disk| *on_disk))?;
            files.set_variant(node, own.ha_cf.clone().unwrap_or_default(), None);
            // A node whose resources are outdated gets the local ones.
            let has_own_resources = !own.has_same_resources(&files) && check.is_current;
            own_files.push((node.clone(), if has_own_resources { own } else { files.clone() }));
        }
        for (node, latest) in current.offline.iter().zip(current.latest.iter().cycle()) {
            let has_own_resources =
                latest.for_node(local).has_same_resources(&current.running[0].1) && kind == ProposalKind::Resources;
            own_files
                .push((node.clone(), if has_own_resources { edited(latest.for_node(node))? } else { files.clone() }));
        }
        files.set_resource_variants(&own_files);

        let comment = Some(comment.to_owned());
        Ok(Proposal { files: current.distribute(&files, local), current, kind, comment, includes_local_edits: true })
    }
}

/// Returns the files on this node's disk, unless they hold an unfinished change. They may have other comments than `running`.
fn read_unedited_files(cluster: &ClusterClient<'_>, running: &ConfigFiles) -> Result<ConfigFiles, ChangeError> {
    let sources = read_with_known_comments(cluster.directories())
        .map_err(|error| ChangeError::failed(format!("cannot read {error}")))?;
    let (on_disk, local) = (config_files(&sources), &cluster.history.local);
    if on_disk == *running || cluster.parse_as(local, &on_disk) == cluster.parse_as(local, running) {
        return Ok(on_disk);
    }
    let error = ChangeError::failed("the files on this node differ from the running configuration");
    Err(error.help("run `hearth apply` first, or restore the files"))
}
