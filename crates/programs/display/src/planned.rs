//! Distinguishes the effects of operator commands from the effects of faults, so that planned work raises no alerts.
//!
//! A state counts as planned only if a command explains it and no fault does.

use hearth_api::{GroupHealth, GroupView, LinkState, NodeState, NodeView, RunState, Status};

/// Returns true if the group, its node or the whole cluster is in maintenance.
pub fn is_in_maintenance(status: &Status, group: &GroupView) -> bool {
    status.maintenance.iter().any(|maintenance| {
        let scope = &maintenance.scope;
        *scope == "all" || *scope == group.id || group.node.as_ref() == Some(scope)
    })
}

/// Returns true if the group is down for a planned reason: it is disabled or in maintenance, all nodes have been taken
/// out of service, or it is being moved or restarted without a fault.
pub fn is_planned_downtime(status: &Status, group: &GroupView) -> bool {
    if group.state == RunState::Started {
        return false;
    }

    let is_out_of_service =
        |node: &NodeView| node.standby || node.shut_down || node.witness || node.state == NodeState::Leaving;
    let has_no_node_in_service = group.state != RunState::Blocked && status.nodes.iter().all(is_out_of_service);
    let has_fault =
        || !status.quorum || has_stalled_resources(status) || status.interrupted_by_fault.contains(&group.id);
    let is_planned_move = group.health == Some(GroupHealth::Changing) && !has_fault();
    !group.is_wanted() || is_in_maintenance(status, group) || has_no_node_in_service || is_planned_move
}

/// Returns true if the cluster is not healthy, and operator commands are the only reason.
pub fn is_planned_degradation(status: &Status) -> bool {
    let has_command = !status.maintenance.is_empty()
        || status.nodes.iter().any(|node| node.standby || node.shut_down)
        || status
            .groups
            .iter()
            .any(|group| group.state == RunState::Started && status.group_members(group).any(|member| member.disabled))
        || status
            .groups
            .iter()
            .any(|group| matches!(group.health, Some(GroupHealth::Unmanaged | GroupHealth::Changing)));
    let has_fault = !status.quorum
        || !status.failures.is_empty()
        || status.nodes.iter().any(|node| is_node_faulty(status, node))
        || status.groups.iter().any(|group| group.is_down() && !is_planned_downtime(status, group));
    !status.is_free_of_faults() && has_command && !has_fault
}

fn is_node_faulty(status: &Status, node: &NodeView) -> bool {
    if node.unclean || !node.online {
        return node.unclean || !node.shut_down;
    }

    // If all peers are shut down, a dead heartbeat path is expected, because a direct cable has no link then.
    let is_alone = status.nodes.iter().all(|other| other.local || other.shut_down);
    let has_dead_path = node.links.iter().any(|link| link.state != LinkState::Up);
    node.quarantined
        || (!node.standby && !status.is_node_ready(&node.name))
        || is_node_impaired(node)
        || (!is_alone && has_dead_path)
}

/// Returns true if a node that is in service cannot run some resource, or has lost a ping node.
fn is_node_impaired(node: &NodeView) -> bool {
    let lacks_pings = node.pings.is_some_and(|(reached, all)| reached < all);
    node.online
        && !node.standby
        && !node.witness
        && (lacks_pings || !node.unservable.is_empty() || !node.missing_agents.is_empty())
}

/// Returns true if resources are waiting although no operation is in progress, as when another host is using an address.
fn has_stalled_resources(status: &Status) -> bool {
    let mut changing =
        status.resources.iter().filter(|resource| matches!(resource.state, RunState::Starting | RunState::Stopping));
    !status.waiting.is_empty()
        && changing.all(|resource| status.waiting.iter().any(|waiting| waiting.resource == resource.id))
}

#[cfg(test)]
mod tests {
    use super::*;
    use hearth_api::{FailureView, MaintenanceView, Reply, WaitingAddressView};

    /// Returns a degraded pair with one running group and no fault.
    fn degraded_pair() -> Status {
        let text = include_str!("../../../../tests/cargo/cli/replies/healthy.json");
        let Ok(Reply::Status { mut status }) = serde_json::from_str(text) else { panic!("no status") };
        status.health = "degraded".into();
        status.groups.truncate(1);
        *status
    }

    fn failure(wall_ms: u64) -> FailureView {
        let failure = serde_json::json!({
            "resource": "web", "node": "h1", "action": "monitor", "message": "", "count": 1, "wall_ms": wall_ms
        });
        serde_json::from_value(failure).unwrap()
    }

    /// Guards against a node in standby suppressing the alert for a fault that occurs at the same time.
    #[test]
    fn operator_command_does_not_hide_a_fault() {
        assert!(!is_planned_degradation(&degraded_pair()), "no operator command explains the degradation");
        let commands: [fn(&mut Status); 2] = [
            |status| status.nodes[1].standby = true,
            |status| status.maintenance.push(MaintenanceView { scope: "all".into(), by: "root".into(), since_ms: 0 }),
        ];
        let faults: [fn(&mut Status); 6] = [
            |status| status.nodes[1].online = false,
            |status| status.nodes[1].quarantined = true,
            |status| status.nodes[1].links[0].state = "dead".into(),
            |status| status.nodes[0].missing_agents.push("nginx".into()),
            |status| status.failures.push(failure(0)),
            |status| status.quorum = false,
        ];

        for command in commands {
            let mut planned = degraded_pair();
            command(&mut planned);
            assert!(is_planned_degradation(&planned));
            for (index, fault) in faults.iter().enumerate() {
                let mut status = planned.clone();
                fault(&mut status);
                assert!(!is_planned_degradation(&status), "fault {index}");
            }
        }
    }

    #[test]
    fn a_slow_start_is_planned_unless_a_fault_led_to_it() {
        let mut status = degraded_pair();
        (status.groups[0].state, status.groups[0].health) = ("starting".into(), Some(GroupHealth::Changing));
        let is_planned = |status: &Status| is_planned_downtime(status, &status.groups[0]);

        status.failures.push(failure(status.wall_ms - 3_600_000));
        assert!(is_planned(&status), "the failure is an hour old");

        status.waiting.push(WaitingAddressView { resource: status.resources[1].id.clone(), reason: String::new() });
        status.resources[1].state = "starting".into();
        assert!(!is_planned(&status), "a resource is waiting, and nothing is in progress");
        status.resources[0].state = "starting".into();
        assert!(is_planned(&status), "the resource is waiting for the start of its predecessor");

        status.interrupted_by_fault.push(status.groups[0].id.clone());
        assert!(!is_planned(&status));
    }
}
