//! Emulates `crm_node`.

use super::options::{OptionSpec, ParsedOptions, ValueMode};
use super::{EXIT_NO_SUCH_OBJECT, ToolError, ToolResult, fetch_status, local_node_name, node_id};
use std::path::Path;

const CRM_NODE_OPTIONS: &[OptionSpec] = &[
    ("n", &["name"], ValueMode::None),
    ("l", &["list"], ValueMode::None),
    ("p", &["partition"], ValueMode::None),
    ("q", &["quorum"], ValueMode::None),
    ("i", &["cluster-id"], ValueMode::None),
    ("N", &["name-for-id"], ValueMode::Required),
    ("Q", &["quiet"], ValueMode::None),
    ("V", &["verbose"], ValueMode::None),
];

/// Answers a query. Returns `None` for any other command line, for which `hearth` has its own command.
pub(super) fn run(socket: &Path, arguments: &[String]) -> Option<ToolResult> {
    let options = ParsedOptions::parse(arguments, CRM_NODE_OPTIONS).ok()?;
    let queries = ["name", "list", "partition", "quorum", "cluster-id", "name-for-id"];
    queries.iter().any(|name| options.has_option(name)).then(|| respond_to_query(socket, &options))
}

fn respond_to_query(socket: &Path, options: &ParsedOptions) -> ToolResult {
    if options.has_option("name") {
        return Ok(local_node_name(socket)? + "\n");
    }

    let status = fetch_status(socket)?;
    if let Some(id) = options.value("name-for-id") {
        let node = id.parse().ok().and_then(|id: usize| status.nodes.get(id.checked_sub(1)?));
        return node
            .map(|node| format!("{}\n", node.name))
            .ok_or_else(|| ToolError::new(format!("no node has the id {id}"), EXIT_NO_SUCH_OBJECT));
    }
    if options.has_option("cluster-id") {
        return Ok(format!("{}\n", node_id(&status, &status.local)));
    }
    if options.has_option("quorum") {
        return Ok(if status.quorum { "1\n" } else { "0\n" }.to_owned());
    }

    let online = status.nodes.iter().filter(|node| node.online);
    if options.has_option("partition") {
        return Ok(online.map(|node| format!("{} ", node.name)).collect::<String>() + "\n");
    }

    let line = |(index, node): (usize, &hearth_api::NodeView)| {
        format!("{} {} {}\n", index + 1, node.name, if node.online { "member" } else { "lost" })
    };
    Ok(status.nodes.iter().enumerate().map(line).collect())
}
