//! `crm_node`.

use super::options::{Given, Known, Value};
use super::{Answer, NO_SUCH, local, number, status};
use std::path::Path;

const OPTIONS: &[Known] = &[
    ("n", &["name"], Value::None),
    ("l", &["list"], Value::None),
    ("p", &["partition"], Value::None),
    ("q", &["quorum"], Value::None),
    ("i", &["cluster-id"], Value::None),
    ("N", &["name-for-id"], Value::Next),
    ("Q", &["quiet"], Value::None),
    ("V", &["verbose"], Value::None),
];

/// None: it is asked for something that `hearth` has another command for.
pub(super) fn run(socket: &Path, arguments: &[String]) -> Option<Answer> {
    let given = Given::read(arguments, OPTIONS).ok()?;
    let known = ["name", "list", "partition", "quorum", "cluster-id", "name-for-id"];
    known.iter().any(|name| given.has(name)).then(|| answer(socket, &given))
}

fn answer(socket: &Path, given: &Given) -> Answer {
    if given.has("name") {
        return Ok(local(socket)? + "\n");
    }
    let status = status(socket)?;
    if let Some(id) = given.value("name-for-id") {
        let node = id.parse().ok().and_then(|id: usize| status.nodes.get(id.checked_sub(1)?));
        return node
            .map(|node| format!("{}\n", node.name))
            .ok_or_else(|| (format!("no node has the id {id}"), NO_SUCH));
    }
    if given.has("cluster-id") {
        return Ok(format!("{}\n", number(&status, &status.local)));
    }
    if given.has("quorum") {
        return Ok(if status.quorum { "1\n" } else { "0\n" }.to_owned());
    }
    let online = status.nodes.iter().filter(|node| node.online);
    if given.has("partition") {
        return Ok(online.map(|node| format!("{} ", node.name)).collect::<String>() + "\n");
    }
    let line = |(at, node): (usize, &hearth_control::NodeView)| {
        format!("{} {} {}\n", at + 1, node.name, if node.online { "member" } else { "lost" })
    };
    Ok(status.nodes.iter().enumerate().map(line).collect())
}
