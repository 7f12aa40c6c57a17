//! Expresses the status in Heartbeat's terms.

use hearth_api::{GroupView, LinkState, LinkView, NodeState, NodeView, PingView, RunState, Status};

/// A node as `cl_status` lists it: a cluster node, a ping node or a ping group.
#[derive(Clone, Copy, Debug)]
pub(crate) enum HeartbeatNode<'a> {
    /// A cluster node.
    Normal(&'a NodeView),
    /// A ping node or ping group.
    Ping(&'a PingView),
}

impl<'a> HeartbeatNode<'a> {
    /// Returns all nodes, with the cluster nodes first.
    pub(crate) fn all(status: &'a Status) -> impl Iterator<Item = HeartbeatNode<'a>> {
        status.nodes.iter().map(HeartbeatNode::Normal).chain(status.pings.iter().map(HeartbeatNode::Ping))
    }

    pub(crate) fn find(status: &'a Status, name: &str) -> Option<HeartbeatNode<'a>> {
        HeartbeatNode::all(status).find(|node| node.name() == name)
    }

    pub(crate) fn name(self) -> &'a str {
        match self {
            HeartbeatNode::Normal(node) => &node.name,
            HeartbeatNode::Ping(ping) => &ping.name,
        }
    }

    pub(crate) fn node_type(self) -> &'static str {
        match self {
            HeartbeatNode::Normal(_) => "normal",
            HeartbeatNode::Ping(_) => "ping",
        }
    }

    /// Returns `init`, `up`, `active`, `dead` or `ping`. Heartbeat has no equivalent of `leaving` and `one-way`, which
    /// become `up` (alive, but not a member), or of `never-seen`, which becomes `init`.
    pub(crate) fn state(self) -> &'static str {
        match self {
            HeartbeatNode::Ping(PingView { reached: true, .. }) => "ping",
            HeartbeatNode::Ping(_) => "dead",
            HeartbeatNode::Normal(node) => match node.state {
                NodeState::Active => "active",
                NodeState::Up | NodeState::Leaving | NodeState::OneWay => "up",
                NodeState::Init | NodeState::NeverSeen => "init",
                _ => "dead",
            },
        }
    }

    /// Returns the links with their state, `up` or `dead`. As in Heartbeat, a link is named after its interface or
    /// device. It is up if any of the heartbeat paths on that interface is up.
    pub(crate) fn links(self) -> Vec<(&'a str, &'static str)> {
        let mut links: Vec<(&str, &'static str)> = Vec::new();
        let view = match self {
            // Heartbeat showed a ping node's only link under the node's own name.
            HeartbeatNode::Ping(ping) => return vec![(&ping.name, if ping.reached { "up" } else { "dead" })],
            HeartbeatNode::Normal(node) => node,
        };

        for link in &view.links {
            let state = if link.state == LinkState::Up { "up" } else { "dead" };
            match links.iter_mut().find(|(name, _)| *name == interface_name(link)) {
                None => links.push((interface_name(link), state)),
                Some((_, existing)) if state == "up" => *existing = state,
                Some(_) => {}
            }
        }
        links
    }
}

fn interface_name(link: &LinkView) -> &str {
    link.name.split_whitespace().next().unwrap_or(&link.name)
}

/// Returns the resources that this node holds: `none`, `local`, `foreign`, `all`, or `transition` while a group is
/// starting or stopping. Unlike in Heartbeat, this describes the actual state and not the intended one.
pub(crate) fn resource_status(status: &Status) -> &'static str {
    if status.groups.iter().any(|group| matches!(group.state, RunState::Starting | RunState::Stopping)) {
        return "transition";
    }

    let runs_here = |group: &&GroupView| group.node.as_ref() == Some(&status.local) && group.state == RunState::Started;
    let prefers_local = |group: &&GroupView| group.preferred.first() == Some(&status.local);
    let holds_local = status.groups.iter().filter(runs_here).any(|group| prefers_local(&group));
    let holds_foreign = status.groups.iter().filter(runs_here).any(|group| !prefers_local(&group));
    let holds_everything = status.groups.iter().all(|group| runs_here(&group) || !group.is_wanted());
    let is_alone = status.nodes.iter().all(|node| node.local || !node.online);

    match (holds_local, holds_foreign) {
        (true, true) => "all",
        // As in Heartbeat, report `all` for a node that is running every group, if it is alone or has taken the groups
        // over. This applies even if all groups are local or all are foreign.
        (true, false) if holds_everything && is_alone => "all",
        (false, true) if holds_everything => "all",
        (true, false) => "local",
        (false, true) => "foreign",
        (false, false) => "none",
    }
}
