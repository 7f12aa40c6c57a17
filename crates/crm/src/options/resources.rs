//! The rows for meta attributes and operations.

use super::Context::{Action, Clone, Group, Operation, OperationDefaults, Resource};
use super::Values::{Any, Boolean, Count, Is, Keywords, Number, Time, Zero};
use super::{DEFAULT, OptionRow, harmless, ignored, obeyed, refused};
use crate::duration::parse_duration;
use alloc::format;
use hearth_model::Score;
use hearth_model::{MultipleActive, OnFail, Role, TargetRole, parse_boolean};

const COMMENT: &str = "it is a comment, and the agent does not receive it";
const REMOTE: &str = "Hearth has no remote or guest nodes: run hearthd on that host, and list it in ha.cf";
const UNFENCING: &str = "with fence_scsi and fence_mpath, each node unfences itself when it joins";
const ONE_INSTANCE: &str =
    "a promotable clone runs one instance on each node: define a separate resource for each further instance";
const SPLIT_GROUP: &str = "replace the group with order and colocation constraints";

pub(super) static META: &[OptionRow] = &[
    obeyed(Resource, &["target-role"], Keywords(&["Started"]), "the resource should run")
        .meta(|meta, _| meta.target = Some(TargetRole::Started))
        .strict(),
    obeyed(Resource, &["target-role"], Keywords(&["Stopped"]), "stops the resource")
        .meta(|meta, _| meta.target = Some(TargetRole::Stopped)),
    obeyed(Resource, &["target-role"], Keywords(&["Promoted", "Master"]), "the same as `Started`")
        .meta(|meta, _| meta.target = Some(TargetRole::Promoted)),
    obeyed(Resource, &["target-role"], Keywords(&["Unpromoted", "Slave"]), "no instance is promoted")
        .meta(|meta, _| meta.target = Some(TargetRole::Unpromoted)),
    obeyed(Resource, &["is-managed"], Boolean, "if false, the resource is monitored, but not started or stopped")
        .meta(|meta, value| meta.managed = parse_boolean(value))
        .strict(),
    obeyed(Resource, &["maintenance"], Boolean, "if true, the resource is not monitored, started or stopped")
        .meta(|meta, value| meta.maintenance = parse_boolean(value))
        .strict(),
    obeyed(Resource, &["priority"], Number, "resources with a higher priority are placed first")
        .meta(|meta, value| meta.priority = Score::parse(value))
        .strict(),
    obeyed(Resource, &["resource-stickiness"], Number, "the score for staying on the current node")
        .meta(|meta, value| meta.stickiness = Score::parse(value))
        .strict(),
    obeyed(Resource, &["migration-threshold"], Number, "the number of failures after which the resource leaves a node")
        .meta(|meta, value| meta.threshold = Score::parse(value))
        .strict(),
    obeyed(Resource, &["failure-timeout"], Time, "the age at which a failure expires")
        .meta(|meta, value| meta.failure_timeout = parse_duration(value))
        .strict(),
    obeyed(Resource, &["allow-migrate"], Boolean, "moves an OCF primitive by live migration")
        .meta(|meta, value| meta.migrates = parse_boolean(value))
        .strict(),
    obeyed(Resource, &["stateless"], Boolean, "the service fails over without fencing (a Hearth extension)")
        .meta(|meta, value| meta.stateless = parse_boolean(value))
        .strict(),
    obeyed(
        Resource,
        &["hearth-needs*"],
        Any,
        "the group runs only where this check passes, as with `needs::` (a Hearth extension)",
    )
    .meta(|meta, value| meta.extensions.push(format!("needs::{value}"))),
    obeyed(
        Resource,
        &["hearth-prefers*"],
        Any,
        "the group prefers nodes where this check passes, as with `prefers::` (a Hearth extension)",
    )
    .meta(|meta, value| meta.extensions.push(format!("prefers::{value}"))),
    obeyed(Resource, &["hearth-notify*"], Any, "a hook of the group, as with `notify::` (a Hearth extension)")
        .meta(|meta, value| meta.extensions.push(format!("notify::{value}"))),
    obeyed(
        Resource,
        &["hearth-assigned*"],
        Any,
        "the provider of the primitive's address, as with `assigned::` (a Hearth extension)",
    )
    .meta(|meta, value| meta.extensions.push(format!("assigned::{value}"))),
    obeyed(Resource, &["hearth-probe*"], Any, "a probe port of the group, as with `probe::` (a Hearth extension)")
        .meta(|meta, value| meta.extensions.push(format!("probe::{value}"))),
    obeyed(Resource, &["multiple-active"], Keywords(&["stop_unexpected"]), "stops the extra instances (the default)")
        .meta(|meta, _| meta.multiple_active = Some(MultipleActive::StopUnexpected))
        .strict(),
    obeyed(
        Resource,
        &["multiple-active"],
        Keywords(&["stop_start", "stop-start"]),
        "stops all instances, then starts one",
    )
    .meta(|meta, _| meta.multiple_active = Some(MultipleActive::StopStart)),
    obeyed(Resource, &["multiple-active"], Keywords(&["stop_only"]), "stops all instances until `hearth clear`")
        .meta(|meta, _| meta.multiple_active = Some(MultipleActive::StopOnly)),
    obeyed(Resource, &["multiple-active"], Keywords(&["block"]), "the resource is unmanaged until `hearth clear`")
        .meta(|meta, _| meta.multiple_active = Some(MultipleActive::Block)),
    harmless(
        Resource,
        &["requires"],
        Keywords(&["fencing"]),
        "ha.cf sets the quorum and fencing policy for all resources",
    ),
    ignored(
        Resource,
        &["requires"],
        Keywords(&["quorum", "nothing"]),
        "every resource needs quorum, and only one with `stateless=true` fails over without waiting for fencing",
    ),
    harmless(Resource, &["requires", "provides"], Keywords(&["unfencing"]), UNFENCING),
    harmless(Resource, &["critical"], Is(true), DEFAULT),
    refused(Resource, &["critical"], Is(false), "remove it: a colocated resource always influences its primary"),
    harmless(Resource, &["restart-type"], Any, "only mandatory order constraints restart dependent resources"),
    obeyed(Resource, &["allow-unhealthy-nodes"], Boolean, "negative node health does not count for the resource")
        .meta(|meta, value| meta.allows_unhealthy = parse_boolean(value)),
    harmless(Resource, &["container-attribute-target"], Any, "it only applies inside bundles"),
    harmless(Resource, &["description"], Any, COMMENT),
    refused(Resource, &["remote-node", "container"], Any, REMOTE),
    refused(Resource, &["remote-addr", "remote-port", "remote-connect-timeout", "remote-allow-migrate"], Any, REMOTE),
    harmless(Group, &["ordered"], Is(true), DEFAULT),
    harmless(Group, &["collocated"], Is(true), DEFAULT),
    refused(Group, &["ordered", "collocated"], Is(false), SPLIT_GROUP),
    obeyed(Clone, &["clone-max"], Count, "the maximum number of instances")
        .meta(|meta, value| meta.clone_max = value.parse().ok())
        .strict(),
    obeyed(Clone, &["promotable"], Boolean, "instances can be promoted, as with `ms`")
        .meta(|meta, value| meta.promotable = parse_boolean(value))
        .strict(),
    obeyed(Clone, &["promoted-max", "master-max"], Count, "the maximum number of promoted instances")
        .meta(|meta, value| meta.promoted_max = value.parse().ok())
        .strict(),
    obeyed(Clone, &["interleave"], Boolean, "orders between clones apply to the instances on each node separately")
        .meta(|meta, value| meta.interleave = parse_boolean(value))
        .strict(),
    obeyed(Clone, &["ordered"], Boolean, "instances start one after another")
        .meta(|meta, value| meta.ordered = parse_boolean(value))
        .strict(),
    obeyed(Clone, &["notify"], Boolean, "all instances are notified before and after an action on one of them")
        .meta(|meta, value| meta.notify = parse_boolean(value))
        .strict(),
    obeyed(Clone, &["globally-unique"], Boolean, "tells the agent that the instances are distinct")
        .meta(|meta, value| meta.unique = parse_boolean(value))
        .strict(),
    obeyed(Clone, &["clone-node-max"], Count, "the instances that one node may run, with `globally-unique=true`")
        .meta(|meta, value| meta.clone_node_max = value.parse().ok())
        .strict(),
    harmless(Clone, &["promoted-node-max", "master-node-max"], Keywords(&["1"]), DEFAULT),
    refused(Clone, &["promoted-node-max", "master-node-max"], Count, ONE_INSTANCE),
    obeyed(Clone, &["clone-min"], Count, "resources that are ordered after the clone need this many instances")
        .meta(|meta, value| meta.min_instances = value.parse().ok()),
];

const ON_ALL_OPERATIONS: &str = "write it on each `op monitor` instead";

pub(super) static OPERATIONS: &[OptionRow] = &[
    obeyed(Action, &["monitor"], Any, "a recurring monitor"),
    obeyed(Action, &["start", "stop", "promote", "demote", "notify"], Any, "sets the timeout of that action"),
    obeyed(Action, &["migrate_to", "migrate_from"], Any, "sets the timeout of a live migration"),
    obeyed(Action, &["reload", "reload-agent"], Any, "sets the timeout of a reload"),
    harmless(Action, &["status"], Any, "write `op monitor` to set the interval of the recurring monitor"),
    harmless(
        Action,
        &["meta-data", "validate-all", "methods", "usage", "help", "recover", "restart", "force-reload", "migrate"],
        Any,
        "Hearth does not schedule this action",
    ),
    obeyed(Operation, &["interval"], Time, "the period of a recurring monitor")
        .operation(|operation, value| operation.interval = parse_duration(value).unwrap_or_default())
        .strict(),
    obeyed(Operation, &["timeout"], Time, "the time after which the action has failed")
        .operation(|operation, value| operation.timeout = parse_duration(value))
        .strict(),
    obeyed(Operation, &["enabled"], Boolean, "if false, the recurring monitor does not run")
        .operation(|operation, value| operation.enabled = parse_boolean(value)),
    obeyed(Operation, &["start-delay"], Time, "the delay before a recurring monitor first runs")
        .operation(|operation, value| operation.start_delay = parse_duration(value)),
    obeyed(Operation, &["OCF_CHECK_LEVEL"], Any, "the depth of the check, which the agent receives")
        .operation(|operation, value| operation.params.push(("OCF_CHECK_LEVEL".into(), value.into()))),
    obeyed(Operation, &["role"], Keywords(&["Started"]), "the monitor applies to instances that are not promoted")
        .operation(|operation, _| operation.role = Some(Role::Started))
        .strict(),
    obeyed(Operation, &["role"], Keywords(&["Promoted", "Master"]), "the monitor applies to promoted instances")
        .operation(|operation, _| operation.role = Some(Role::Promoted)),
    obeyed(Operation, &["role"], Keywords(&["Unpromoted", "Slave"]), "the same as `Started`")
        .operation(|operation, _| operation.role = Some(Role::Unpromoted)),
    // Clearing the action makes the parser drop the operation, which would otherwise monitor the running resource.
    ignored(
        Operation,
        &["role"],
        Keywords(&["Stopped"]),
        "stopped resources are probed, but not monitored periodically",
    )
    .operation(|operation, _| operation.action.clear()),
    obeyed(
        Operation,
        &["on-fail"],
        Keywords(&["restart", "restart-container"]),
        "the resource is stopped and started again",
    )
    .operation(|operation, _| operation.on_fail = Some(OnFail::Restart))
    .strict(),
    obeyed(Operation, &["on-fail"], Keywords(&["ignore"]), "the failure is only reported")
        .operation(|operation, _| operation.on_fail = Some(OnFail::Ignore)),
    obeyed(Operation, &["on-fail"], Keywords(&["block"]), "the failed resource is left alone until `hearth clear`")
        .operation(|operation, _| operation.on_fail = Some(OnFail::Block)),
    obeyed(Operation, &["on-fail"], Keywords(&["stop"]), "the failed resource stays stopped until `hearth clear`")
        .operation(|operation, _| operation.on_fail = Some(OnFail::Stop)),
    obeyed(Operation, &["on-fail"], Keywords(&["demote"]), "a failed promoted instance is demoted, not stopped")
        .operation(|operation, _| operation.on_fail = Some(OnFail::Demote)),
    obeyed(Operation, &["on-fail"], Keywords(&["standby"]), "all resources move away from the node")
        .operation(|operation, _| operation.on_fail = Some(OnFail::Standby)),
    obeyed(Operation, &["on-fail"], Keywords(&["fence"]), "the node is fenced")
        .operation(|operation, _| operation.on_fail = Some(OnFail::Fence)),
    harmless(Operation, &["depth"], Any, "as in Pacemaker, OCF_CHECK_LEVEL selects the depth of a check"),
    harmless(Operation, &["interval-origin"], Any, "the interval is counted from the start of the resource"),
    harmless(Operation, &["record-pending"], Any, "`hearth status` always shows pending starts and stops"),
    harmless(Operation, &["requires"], Any, "ha.cf sets the quorum and fencing policy for all resources"),
    harmless(Operation, &["description"], Any, COMMENT),
    refused(Operation, &["allow-migrate"], Any, "write it under `meta`"),
    harmless(OperationDefaults, &["interval"], Zero, DEFAULT),
    refused(OperationDefaults, &["interval"], Time, ON_ALL_OPERATIONS),
    refused(OperationDefaults, &["role"], Any, ON_ALL_OPERATIONS),
];
