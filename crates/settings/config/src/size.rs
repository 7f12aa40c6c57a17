//! Refuses a configuration whose cluster state would not fit into one message of 1 MiB, which is how nodes exchange it.

use crate::report::{Report, error, note, warning};
use alloc::format;
use hearth_crm::GraphSource;
use hearth_types::{GroupSpec, NodeName, ResourceSpec};
use serde::Serialize;

const MAX_MESSAGE_BYTES: usize = 1 << 20;

/// The bytes that the cluster state holds for each node, and a reserve for the rest and for errors of the estimate.
const NODE_BYTES: usize = 300;
const HEADER_BYTES: usize = 12 << 10;

/// The number of nodes that an average group is assumed to have run on. The cluster state keeps a "stopped" entry for
/// each resource on each of those nodes.
const ASSUMED_NODES_PER_GROUP: usize = 7;

/// The longest resources.crm, without fence devices, that `hearth configure` stores in the cluster state.
const MAX_SOURCE_BYTES: usize = 256 << 10;

/// Returns the length of a value in the encoding of the cluster state, in which one character may take six bytes.
fn encoded_len(value: &(impl Serialize + ?Sized)) -> usize {
    serde_json::to_vec(value).map_or(MAX_MESSAGE_BYTES, |bytes| bytes.len())
}

/// Returns the bytes that a group takes: its definition, and for each resource an allowance for its assignment with the
/// reason, its may-be-active flag and its state on each node that it has run on. `name_len` is the length of the
/// longest node name.
fn group_bytes(group: &GroupSpec, name_len: usize, node_count: usize) -> usize {
    let more_nodes = if group.is_instance() { 0 } else { node_count.min(ASSUMED_NODES_PER_GROUP) - 2 };
    let state_bytes = |spec: &ResourceSpec| {
        220 + 5 * encoded_len(&spec.id) + 4 * name_len + more_nodes * (20 + encoded_len(&spec.id) + name_len)
    };
    encoded_len(group) + group.resources.iter().map(state_bytes).sum::<usize>()
}

/// Returns true if the cluster state can hold these groups.
pub fn fits_cluster_state(groups: &[GroupSpec], nodes: &[NodeName]) -> bool {
    let (needed, capacity) = needed_and_capacity(groups, nodes);
    needed <= capacity
}

/// Returns the bytes that the groups take, and the bytes that are available for them.
fn needed_and_capacity(groups: &[GroupSpec], nodes: &[NodeName]) -> (usize, usize) {
    let name_len = nodes.iter().map(|name| name.as_str().len()).max().unwrap_or(0);
    let needed = groups.iter().map(|group| group_bytes(group, name_len, nodes.len().max(2))).sum();
    (needed, MAX_MESSAGE_BYTES.saturating_sub(HEADER_BYTES + nodes.len() * NODE_BYTES))
}

/// Reports an error if the groups and `crm`, the text of resources.crm, do not fit into the cluster state. A
/// single-node cluster has no limit, because it never sends its state.
///
/// If everything fits except the `graph`, the graph is cleared and a warning is reported. Such a configuration worked
/// before the cluster state included the graph, and must keep working.
pub(crate) fn check_fits(
    groups: &[GroupSpec],
    crm: Option<&str>,
    graph: &mut GraphSource,
    nodes: &[NodeName],
    report: &mut Report,
) {
    if nodes.len() < 2 {
        return;
    }

    let mut source = crm.map(crate::without_devices);
    if source.take_if(|text| text.len() > MAX_SOURCE_BYTES).is_some() {
        let title = format!("`hearth configure` cannot distribute a file of more than {} KiB", MAX_SOURCE_BYTES >> 10);
        report.push(note("long-file", None, title).help("copy changes to every node, and run `hearth reload` on each"));
    }

    let (needed, capacity) = needed_and_capacity(groups, nodes);
    let total = needed + source.as_ref().map_or(0, encoded_len);
    if total <= capacity {
        if !graph.is_empty() && total + encoded_len(graph) > capacity {
            *graph = GraphSource::default();
            let title = "the cluster state has no room for the constraints, so each node applies those of its own file";
            report.push(warning("local-constraints", None, title).help("keep resources.crm the same on all nodes"));
        }
        return;
    }

    let resources = || groups.iter().flat_map(|group| &group.resources);
    let title = format!(
        "the configuration is too large: its {} resources and clone instances need {} KiB of cluster state, and the limit is {} KiB",
        resources().count(),
        total.div_ceil(1024),
        capacity / 1024
    );

    let parameters: usize = resources().map(|spec| encoded_len(&spec.args)).sum();
    let help = match parameters > total / 4 {
        true => format!(
            "parameters take {} KiB, counted once for each clone instance: move long values into files that the agents read",
            parameters / 1024
        ),
        false => "split the resources between several clusters".into(),
    };
    report.push(error("too-many-resources", None, title).help(help));
}
