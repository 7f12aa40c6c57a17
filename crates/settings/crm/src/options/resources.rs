//! The rows of the option table for meta attributes and operations.

use super::OptionContext::{Action, Clone, Group, Operation, OperationDefaults, Resource};
use super::OptionValues::{Any, Boolean, Count, Is, Keywords, Number, Time, Zero};
use super::{DEFAULT_NOTE, OptionRow, harmless_row, ignored_row, obeyed_row, refused_row};
use crate::duration::parse_duration;
use alloc::format;
use hearth_model::{MultipleActive, OnFail, Role, Score, TargetRole, parse_boolean};

const DESCRIPTION_NOTE: &str = "it is a comment, and the agent does not receive it";
const REMOTE_NODE_REMEDY: &str = "Hearth has no remote or guest nodes: run hearthd on that host, and list it in ha.cf";
const UNFENCING_NOTE: &str = "with fence_scsi and fence_mpath, each node unfences itself when it joins";
const ONE_INSTANCE_REMEDY: &str =
    "a promotable clone runs one instance on each node: define a separate resource for each further instance";
const SPLIT_GROUP_REMEDY: &str = "replace the group with order and colocation constraints";

pub(super) static META_ATTRIBUTE_ROWS: &[OptionRow] = &[
    obeyed_row(Resource, &["target-role"], Keywords(&["Started"]), "the resource should run")
        .sets_meta(|meta, _| meta.target = Some(TargetRole::Started))
        .strict(),
    obeyed_row(Resource, &["target-role"], Keywords(&["Stopped"]), "stops the resource")
        .sets_meta(|meta, _| meta.target = Some(TargetRole::Stopped)),
    obeyed_row(Resource, &["target-role"], Keywords(&["Promoted", "Master"]), "the same as `Started`")
        .sets_meta(|meta, _| meta.target = Some(TargetRole::Promoted)),
    obeyed_row(Resource, &["target-role"], Keywords(&["Unpromoted", "Slave"]), "no instance is promoted")
        .sets_meta(|meta, _| meta.target = Some(TargetRole::Unpromoted)),
    obeyed_row(Resource, &["is-managed"], Boolean, "if false, the resource is monitored, but not started or stopped")
        .sets_meta(|meta, value| meta.managed = parse_boolean(value))
        .strict(),
    obeyed_row(Resource, &["maintenance"], Boolean, "if true, the resource is not monitored, started or stopped")
        .sets_meta(|meta, value| meta.maintenance = parse_boolean(value))
        .strict(),
    obeyed_row(Resource, &["priority"], Number, "resources with a higher priority are placed first")
        .sets_meta(|meta, value| meta.priority = Score::parse(value))
        .strict(),
    obeyed_row(Resource, &["resource-stickiness"], Number, "the score for staying on the current node")
        .sets_meta(|meta, value| meta.stickiness = Score::parse(value))
        .strict(),
    obeyed_row(
        Resource,
        &["migration-threshold"],
        Number,
        "the number of failures after which the resource leaves a node",
    )
    .sets_meta(|meta, value| meta.threshold = Score::parse(value))
    .strict(),
    obeyed_row(Resource, &["failure-timeout"], Time, "the age at which a failure expires")
        .sets_meta(|meta, value| meta.failure_timeout = parse_duration(value))
        .strict(),
    obeyed_row(Resource, &["allow-migrate"], Boolean, "moves an OCF primitive by live migration")
        .sets_meta(|meta, value| meta.migrates = parse_boolean(value))
        .strict(),
    obeyed_row(Resource, &["stateless"], Boolean, "the service fails over without fencing (a Hearth extension)")
        .sets_meta(|meta, value| meta.stateless = parse_boolean(value))
        .strict(),
    obeyed_row(
        Resource,
        &["data"],
        Boolean,
        "the service fails over only with proof that it has stopped (a Hearth extension)",
    )
    .sets_meta(|meta, value| meta.data = parse_boolean(value))
    .strict(),
    obeyed_row(
        Resource,
        &["hearth-needs*"],
        Any,
        "the group runs only where this check passes, as with `needs::` (a Hearth extension)",
    )
    .sets_meta(|meta, value| meta.extensions.push(format!("needs::{value}"))),
    obeyed_row(
        Resource,
        &["hearth-prefers*"],
        Any,
        "the group prefers nodes where this check passes, as with `prefers::` (a Hearth extension)",
    )
    .sets_meta(|meta, value| meta.extensions.push(format!("prefers::{value}"))),
    obeyed_row(
        Resource,
        &["hearth-ready*"],
        Any,
        "a test for the backup nodes, as with `ready::` (a Hearth extension)",
    )
    .sets_meta(|meta, value| meta.extensions.push(format!("ready::{value}"))),
    obeyed_row(
        Resource,
        &["hearth-files*"],
        Any,
        "files that must be equal on all nodes, as with `files::` (a Hearth extension)",
    )
    .sets_meta(|meta, value| meta.extensions.push(format!("files::{value}"))),
    obeyed_row(Resource, &["hearth-notify*"], Any, "a hook of the group, as with `notify::` (a Hearth extension)")
        .sets_meta(|meta, value| meta.extensions.push(format!("notify::{value}"))),
    obeyed_row(
        Resource,
        &["hearth-assigned*"],
        Any,
        "the provider of the primitive's address, as with `assigned::` (a Hearth extension)",
    )
    .sets_meta(|meta, value| meta.extensions.push(format!("assigned::{value}"))),
    obeyed_row(Resource, &["hearth-probe*"], Any, "a probe port of the group, as with `probe::` (a Hearth extension)")
        .sets_meta(|meta, value| meta.extensions.push(format!("probe::{value}"))),
    obeyed_row(
        Resource,
        &["multiple-active"],
        Keywords(&["stop_unexpected"]),
        "stops the extra instances (the default)",
    )
    .sets_meta(|meta, _| meta.multiple_active = Some(MultipleActive::StopUnexpected))
    .strict(),
    obeyed_row(
        Resource,
        &["multiple-active"],
        Keywords(&["stop_start", "stop-start"]),
        "stops all instances, then starts one",
    )
    .sets_meta(|meta, _| meta.multiple_active = Some(MultipleActive::StopStart)),
    obeyed_row(Resource, &["multiple-active"], Keywords(&["stop_only"]), "stops all instances until `hearth clear`")
        .sets_meta(|meta, _| meta.multiple_active = Some(MultipleActive::StopOnly)),
    obeyed_row(Resource, &["multiple-active"], Keywords(&["block"]), "the resource is unmanaged until `hearth clear`")
        .sets_meta(|meta, _| meta.multiple_active = Some(MultipleActive::Block)),
    harmless_row(
        Resource,
        &["requires"],
        Keywords(&["fencing"]),
        "ha.cf sets the quorum and fencing policy for all resources",
    ),
    ignored_row(
        Resource,
        &["requires"],
        Keywords(&["quorum", "nothing"]),
        "every resource needs quorum, and only one with `stateless=true` fails over without waiting for fencing",
    ),
    harmless_row(Resource, &["requires", "provides"], Keywords(&["unfencing"]), UNFENCING_NOTE),
    harmless_row(Resource, &["critical"], Is(true), DEFAULT_NOTE),
    refused_row(Resource, &["critical"], Is(false), "remove it: a colocated resource always influences its primary"),
    harmless_row(Resource, &["restart-type"], Any, "only mandatory order constraints restart dependent resources"),
    obeyed_row(Resource, &["allow-unhealthy-nodes"], Boolean, "negative node health does not count for the resource")
        .sets_meta(|meta, value| meta.allows_unhealthy = parse_boolean(value)),
    harmless_row(Resource, &["container-attribute-target"], Any, "it only applies inside bundles"),
    harmless_row(Resource, &["description"], Any, DESCRIPTION_NOTE),
    refused_row(Resource, &["remote-node", "container"], Any, REMOTE_NODE_REMEDY),
    refused_row(
        Resource,
        &["remote-addr", "remote-port", "remote-connect-timeout", "remote-allow-migrate"],
        Any,
        REMOTE_NODE_REMEDY,
    ),
    harmless_row(Group, &["ordered"], Is(true), DEFAULT_NOTE),
    harmless_row(Group, &["collocated"], Is(true), DEFAULT_NOTE),
    refused_row(Group, &["ordered", "collocated"], Is(false), SPLIT_GROUP_REMEDY),
    obeyed_row(Clone, &["clone-max"], Count, "the maximum number of instances")
        .sets_meta(|meta, value| meta.clone_max = value.parse().ok())
        .strict(),
    obeyed_row(Clone, &["promotable"], Boolean, "instances can be promoted, as with `ms`")
        .sets_meta(|meta, value| meta.promotable = parse_boolean(value))
        .strict(),
    obeyed_row(Clone, &["promoted-max", "master-max"], Count, "the maximum number of promoted instances")
        .sets_meta(|meta, value| meta.promoted_max = value.parse().ok())
        .strict(),
    obeyed_row(Clone, &["interleave"], Boolean, "orders between clones apply to the instances on each node separately")
        .sets_meta(|meta, value| meta.interleave = parse_boolean(value))
        .strict(),
    obeyed_row(Clone, &["ordered"], Boolean, "instances start one after another")
        .sets_meta(|meta, value| meta.ordered = parse_boolean(value))
        .strict(),
    obeyed_row(Clone, &["notify"], Boolean, "all instances are notified before and after an action on one of them")
        .sets_meta(|meta, value| meta.notify = parse_boolean(value))
        .strict(),
    obeyed_row(Clone, &["globally-unique"], Boolean, "tells the agent that the instances are distinct")
        .sets_meta(|meta, value| meta.unique = parse_boolean(value))
        .strict(),
    obeyed_row(Clone, &["clone-node-max"], Count, "the instances that one node may run, with `globally-unique=true`")
        .sets_meta(|meta, value| meta.clone_node_max = value.parse().ok())
        .strict(),
    harmless_row(Clone, &["promoted-node-max", "master-node-max"], Keywords(&["1"]), DEFAULT_NOTE),
    refused_row(Clone, &["promoted-node-max", "master-node-max"], Count, ONE_INSTANCE_REMEDY),
    obeyed_row(Clone, &["clone-min"], Count, "resources that are ordered after the clone need this many instances")
        .sets_meta(|meta, value| meta.min_instances = value.parse().ok()),
];

const PER_MONITOR_REMEDY: &str = "write it on each `op monitor` instead";

pub(super) static OPERATION_ROWS: &[OptionRow] = &[
    obeyed_row(Action, &["monitor"], Any, "a recurring monitor"),
    obeyed_row(Action, &["start", "stop", "promote", "demote", "notify"], Any, "sets the timeout of that action"),
    obeyed_row(Action, &["migrate_to", "migrate_from"], Any, "sets the timeout of a live migration"),
    obeyed_row(Action, &["reload", "reload-agent"], Any, "sets the timeout of a reload"),
    harmless_row(Action, &["status"], Any, "write `op monitor` to set the interval of the recurring monitor"),
    harmless_row(
        Action,
        &["meta-data", "validate-all", "methods", "usage", "help", "recover", "restart", "force-reload", "migrate"],
        Any,
        "Hearth does not schedule this action",
    ),
    obeyed_row(Operation, &["interval"], Time, "the period of a recurring monitor")
        .sets_operation(|operation, value| operation.interval = parse_duration(value).unwrap_or_default())
        .strict(),
    obeyed_row(Operation, &["timeout"], Time, "the time after which the action has failed")
        .sets_operation(|operation, value| operation.timeout = parse_duration(value))
        .strict(),
    obeyed_row(Operation, &["enabled"], Boolean, "if false, the recurring monitor does not run")
        .sets_operation(|operation, value| operation.enabled = parse_boolean(value)),
    obeyed_row(Operation, &["start-delay"], Time, "the delay before a recurring monitor first runs")
        .sets_operation(|operation, value| operation.start_delay = parse_duration(value)),
    obeyed_row(Operation, &["OCF_CHECK_LEVEL"], Any, "the depth of the check, which the agent receives")
        .sets_operation(|operation, value| operation.params.push(("OCF_CHECK_LEVEL".into(), value.into()))),
    obeyed_row(Operation, &["role"], Keywords(&["Started"]), "the monitor applies to instances that are not promoted")
        .sets_operation(|operation, _| operation.role = Some(Role::Started))
        .strict(),
    obeyed_row(Operation, &["role"], Keywords(&["Promoted", "Master"]), "the monitor applies to promoted instances")
        .sets_operation(|operation, _| operation.role = Some(Role::Promoted)),
    obeyed_row(Operation, &["role"], Keywords(&["Unpromoted", "Slave"]), "the same as `Started`")
        .sets_operation(|operation, _| operation.role = Some(Role::Unpromoted)),
    // Clearing the action makes the parser drop the operation, which would otherwise monitor the running resource.
    ignored_row(
        Operation,
        &["role"],
        Keywords(&["Stopped"]),
        "stopped resources are probed, but not monitored periodically",
    )
    .sets_operation(|operation, _| operation.action.clear()),
    obeyed_row(
        Operation,
        &["on-fail"],
        Keywords(&["restart", "restart-container"]),
        "the resource is stopped and started again",
    )
    .sets_operation(|operation, _| operation.on_fail = Some(OnFail::Restart))
    .strict(),
    obeyed_row(Operation, &["on-fail"], Keywords(&["ignore"]), "the failure is only reported")
        .sets_operation(|operation, _| operation.on_fail = Some(OnFail::Ignore)),
    obeyed_row(Operation, &["on-fail"], Keywords(&["block"]), "the failed resource is left alone until `hearth clear`")
        .sets_operation(|operation, _| operation.on_fail = Some(OnFail::Block)),
    obeyed_row(Operation, &["on-fail"], Keywords(&["stop"]), "the failed resource stays stopped until `hearth clear`")
        .sets_operation(|operation, _| operation.on_fail = Some(OnFail::Stop)),
    obeyed_row(Operation, &["on-fail"], Keywords(&["demote"]), "a failed promoted instance is demoted, not stopped")
        .sets_operation(|operation, _| operation.on_fail = Some(OnFail::Demote)),
    obeyed_row(Operation, &["on-fail"], Keywords(&["standby"]), "all resources move away from the node")
        .sets_operation(|operation, _| operation.on_fail = Some(OnFail::Standby)),
    obeyed_row(Operation, &["on-fail"], Keywords(&["fence"]), "the node is fenced")
        .sets_operation(|operation, _| operation.on_fail = Some(OnFail::Fence)),
    harmless_row(Operation, &["depth"], Any, "as in Pacemaker, OCF_CHECK_LEVEL selects the depth of a check"),
    harmless_row(Operation, &["interval-origin"], Any, "the interval is counted from the start of the resource"),
    harmless_row(Operation, &["record-pending"], Any, "`hearth status` always shows pending starts and stops"),
    harmless_row(Operation, &["requires"], Any, "ha.cf sets the quorum and fencing policy for all resources"),
    harmless_row(Operation, &["description"], Any, DESCRIPTION_NOTE),
    refused_row(Operation, &["allow-migrate"], Any, "write it under `meta`"),
    harmless_row(OperationDefaults, &["interval"], Zero, DEFAULT_NOTE),
    refused_row(OperationDefaults, &["interval"], Time, PER_MONITOR_REMEDY),
    refused_row(OperationDefaults, &["role"], Any, PER_MONITOR_REMEDY),
];
