//! Compares the old and the new ha.cf of each node, to find an intermediate step and settings that would no longer match.

use super::cluster::ClusterClient;
use hearth_api::{ChangeError, ConfigFiles};
use hearth_config::{Config, config_digests, differing_directives, mirrored_digest, transition_config};

/// An intermediate version, for heartbeat paths or timing that cannot change in one step.
pub(super) struct Transition {
    pub(super) files: ConfigFiles,
    /// A description of how the intermediate version differs from the old one.
    pub(super) description: String,
    /// True if a node that still has the old files would lose contact with the nodes that have the new ones.
    pub(super) needs_all_nodes: bool,
}

/// The ha.cf that some online nodes have before and after a change, as text and parsed.
pub(super) struct NodeChange<'a> {
    nodes: Vec<&'a str>,
    texts: [String; 2],
    configs: [Config; 2],
}

/// Parses the old and the new files of the online nodes, the local ones first. Omits files that this node cannot parse.
pub(super) fn node_changes<'a>(cluster: &'a ClusterClient<'_>, old_and_new: [&ConfigFiles; 2]) -> Vec<NodeChange<'a>> {
    let mut changes: Vec<NodeChange<'a>> = Vec::new();
    for node in cluster.history.online_nodes() {
        let [old, new] = old_and_new.map(|files| files.for_node(node));
        let texts = [&old, &new].map(|files| files.ha_cf.clone().unwrap_or_default());
        if let Some(same) = changes.iter_mut().find(|change| change.texts == texts) {
            same.nodes.push(node);
            continue;
        }

        // Here, the name of this node may resolve to a loopback address, which is an error for any other node.
        let parse = |files| cluster.parse_as(node, files).or_else(|| cluster.parse_as(&cluster.history.local, files));
        if let (Some(old), Some(new)) = (parse(&old), parse(&new)) {
            changes.push(NodeChange { nodes: vec![node], texts, configs: [old, new] });
        }
    }
    changes
}

/// Returns the intermediate version, or `None` if no node needs one. `before` are the old files.
pub(super) fn plan_transition(changes: &[NodeChange<'_>], before: &ConfigFiles) -> Option<Transition> {
    let mut transition = None;
    for NodeChange { nodes, texts, configs } in changes {
        let Some(step) = transition_config((&texts[0], &configs[0].cluster), (&texts[1], &configs[1].cluster)) else {
            continue;
        };
        let Transition { files, needs_all_nodes, .. } = transition.get_or_insert_with(|| Transition {
            files: before.clone(),
            description: step.description,
            needs_all_nodes: false,
        });
        *needs_all_nodes |= step.needs_all_nodes;
        nodes.iter().for_each(|node| files.set_variant(node, step.ha_cf.clone(), None));
    }
    transition
}

/// Refuses an edit of a node-specific line after which the nodes would disagree about the cluster's settings.
pub(super) fn require_matching_settings(changes: &[NodeChange<'_>]) -> Result<(), ChangeError> {
    let Some((first, others)) = changes.split_first() else { return Ok(()) };
    let matches = |other: &NodeChange<'_>, side: usize| {
        let (digest, local) = (config_digests(&other.configs[side]).0, &first.configs[side]);
        digest == config_digests(local).0 || Some(digest) == mirrored_digest(&local.cluster)
    };
    let Some(other) = others.iter().find(|other| matches(other, 0) && !matches(other, 1)) else { return Ok(()) };

    let text = format!(
        "{} has its own lines for {} in ha.cf, and they would no longer match those of {}",
        other.nodes[0],
        differing_directives(&first.texts[1], &other.texts[1]).join(", "),
        first.nodes[0]
    );
    Err(ChangeError::refused(text).help(
        "put a new heartbeat path on a line of its own, or edit ha.cf on each node and run `hearth reload` there",
    ))
}
