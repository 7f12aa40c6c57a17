//! The rows of the option table for cluster properties, node attributes, constraints and fence devices.

use super::OptionContext::{Colocation, Fence, FenceMeta, Location, Node, Order, Property, Rule, Set};
use super::OptionValues::{Any, Boolean, Is, Keywords, Number, Time, Zero};
use super::{DEFAULT_NOTE, OptionNames, OptionRow, harmless_row, ignored_row, obeyed_row, refused_row};
use crate::duration::parse_duration;
use hearth_model::{HealthStrategy, PlacementStrategy, Score, parse_boolean};

const FENCING_ENABLED_NAMES: OptionNames = &["stonith-enabled", "fencing-enabled"];
const FENCING_ACTION_NAMES: OptionNames = &["stonith-action", "fencing-action"];
const WATCHDOG_TIMEOUT_NAMES: OptionNames = &["stonith-watchdog-timeout", "fencing-watchdog-timeout"];
const STOP_REMOVED_NAMES: OptionNames = &["stop-orphan-resources", "stop-removed-resources"];
const QUORUM_NOTE: &str = "with two nodes, the fence device, tiebreaker or `unfenced_takeover` in ha.cf decides which node continues; \
                      with more, nodes without a majority stop their resources unless ha.cf has `quorum no`";
const TIMERS_NOTE: &str = "`deadtime` and `initdead` in ha.cf set the cluster's timers";
const NO_THROTTLE_NOTE: &str = "Hearth does not throttle actions by this limit";
const ACTION_LIMIT_NAMES: OptionNames = &["batch-limit", "migration-limit", "node-action-limit"];
const HEALTH_STRATEGY: OptionNames = &["node-health-strategy"];

pub(super) static PROPERTY_ROWS: &[OptionRow] = &[
    obeyed_row(Property, &["maintenance-mode"], Boolean, "sets `maintenance` for all resources, and suspends fencing")
        .sets_property(|model, value| model.properties.maintenance = parse_boolean(value))
        .strict(),
    obeyed_row(Property, &["stop-all-resources"], Boolean, "stops all resources of the file")
        .sets_property(|model, value| model.properties.stop_all = parse_boolean(value))
        .strict(),
    obeyed_row(Property, &["symmetric-cluster"], Boolean, "if false, resources run only where a location allows it")
        .sets_property(|model, value| model.properties.symmetric = parse_boolean(value))
        .strict(),
    obeyed_row(Property, &["placement-strategy"], Keywords(&["default"]), "utilization is ignored")
        .sets_property(|model, _| model.properties.strategy = PlacementStrategy::Default),
    obeyed_row(Property, &["placement-strategy"], Keywords(&["utilization"]), "a node must have enough free capacity")
        .sets_property(|model, _| model.properties.strategy = PlacementStrategy::Utilization),
    obeyed_row(Property, &["placement-strategy"], Keywords(&["minimal"]), "the same, on as few nodes as possible")
        .sets_property(|model, _| model.properties.strategy = PlacementStrategy::Minimal),
    obeyed_row(
        Property,
        &["placement-strategy"],
        Keywords(&["balanced"]),
        "the same, preferring the most free capacity",
    )
    .sets_property(|model, _| model.properties.strategy = PlacementStrategy::Balanced),
    obeyed_row(
        Property,
        &["default-resource-stickiness"],
        Number,
        "the old name of `rsc_defaults resource-stickiness`",
    )
    .sets_property(|model, value| model.defaults.stickiness = Score::parse(value))
    .strict(),
    obeyed_row(Property, &["is-managed-default"], Boolean, "the old name of `rsc_defaults is-managed`")
        .sets_property(|model, value| model.defaults.managed = parse_boolean(value))
        .strict(),
    obeyed_row(
        Property,
        &["default-action-timeout"],
        Time,
        "the old name of `op_defaults timeout`, which overrides it",
    )
    .sets_property(|model, value| model.properties.action_timeout = parse_duration(value)),
    obeyed_row(
        Property,
        FENCING_ACTION_NAMES,
        Keywords(&["off", "poweroff"]),
        "the file's fence devices leave a fenced node off",
    )
    .strict(),
    harmless_row(Property, FENCING_ACTION_NAMES, Keywords(&["reboot"]), "this is the default"),
    obeyed_row(Property, &["stonith-timeout", "fencing-timeout"], Any, "the timeout of one command to a fence device"),
    harmless_row(
        Property,
        FENCING_ENABLED_NAMES,
        Is(true),
        "if a fence device is configured, Hearth always fences. Without one it cannot, and warns",
    )
    .sets_property(|model, _| model.properties.fencing = Some(true))
    .strict(),
    harmless_row(
        Property,
        FENCING_ENABLED_NAMES,
        Is(false),
        "ha.cf decides whether a lost node's resources may fail over",
    )
    .sets_property(|model, _| model.properties.fencing = Some(false)),
    harmless_row(Property, &["no-quorum-policy"], Keywords(&["stop", "ignore"]), QUORUM_NOTE),
    ignored_row(
        Property,
        &["no-quorum-policy"],
        Keywords(&["freeze", "demote"]),
        "nodes without quorum stop all their resources",
    ),
    ignored_row(
        Property,
        &["no-quorum-policy"],
        Keywords(&["fence", "suicide"]),
        "a node without quorum stops its resources; `watchdog` or `self_fence` in ha.cf resets it if that fails",
    ),
    harmless_row(Property, WATCHDOG_TIMEOUT_NAMES, Zero, "`watchdog` in ha.cf enables the watchdog"),
    refused_row(Property, WATCHDOG_TIMEOUT_NAMES, Any, "remove it, and configure `watchdog` in ha.cf"),
    harmless_row(
        Property,
        &["stonith-max-attempts", "fencing-max-attempts"],
        Any,
        "fencing is retried until it succeeds",
    ),
    harmless_row(
        Property,
        &["fence-reaction", "fencing-reaction"],
        Any,
        "a fenced node stops its resources and rejoins",
    ),
    harmless_row(
        Property,
        &["startup-fencing"],
        Boolean,
        "`initdead` and `wait_for_all` in ha.cf control the first start",
    ),
    harmless_row(Property, &["concurrent-fencing"], Boolean, "Hearth schedules fencing by itself"),
    harmless_row(Property, &["priority-fencing-delay"], Zero, DEFAULT_NOTE),
    obeyed_row(
        Property,
        &["priority-fencing-delay"],
        Any,
        "the node of a pair that runs more resources always has the first turn to fence",
    ),
    harmless_row(Property, &["fence-remote-without-quorum"], Boolean, "Hearth has no remote nodes"),
    harmless_row(Property, &["start-failure-is-fatal"], Is(true), DEFAULT_NOTE),
    ignored_row(
        Property,
        &["start-failure-is-fatal"],
        Is(false),
        "a failed start always bans the node until `failure-timeout` or `hearth clear`",
    ),
    harmless_row(Property, &["enable-startup-probes"], Is(true), DEFAULT_NOTE),
    ignored_row(
        Property,
        &["enable-startup-probes"],
        Is(false),
        "a node probes when it joins, except with `resource-discovery`",
    ),
    harmless_row(Property, STOP_REMOVED_NAMES, Is(true), DEFAULT_NOTE),
    refused_row(
        Property,
        STOP_REMOVED_NAMES,
        Is(false),
        "remove it: Hearth stops a resource that is deleted from the file",
    ),
    harmless_row(
        Property,
        &["stop-orphan-actions", "cancel-removed-actions"],
        Boolean,
        "a deleted monitor always ends",
    ),
    harmless_row(Property, &["remove-after-stop"], Boolean, "Hearth keeps no operation history to remove"),
    harmless_row(Property, &["shutdown-lock"], Is(false), DEFAULT_NOTE),
    refused_row(
        Property,
        &["shutdown-lock"],
        Is(true),
        "remove it: resources fail over when their node shuts down. To prevent that, stop them first",
    ),
    harmless_row(Property, &["shutdown-lock-limit"], Any, "Hearth has no shutdown lock"),
    harmless_row(Property, &["shutdown-escalation"], Any, "the stop timeouts of the resources limit a shutdown"),
    harmless_row(Property, &["enable-acl"], Is(false), DEFAULT_NOTE),
    refused_row(
        Property,
        &["enable-acl"],
        Is(true),
        "remove it: Hearth has no ACLs, and the group haclient grants access",
    ),
    harmless_row(Property, HEALTH_STRATEGY, Keywords(&["none"]), "this is the default")
        .sets_property(|model, _| model.properties.health.strategy = HealthStrategy::None),
    obeyed_row(Property, HEALTH_STRATEGY, Keywords(&["migrate-on-red"]), "a red `#health` attribute bans the node")
        .sets_property(|model, _| model.properties.health.strategy = HealthStrategy::MigrateOnRed),
    obeyed_row(Property, HEALTH_STRATEGY, Keywords(&["only-green"]), "a red or yellow one bans the node")
        .sets_property(|model, _| model.properties.health.strategy = HealthStrategy::OnlyGreen),
    obeyed_row(Property, HEALTH_STRATEGY, Keywords(&["progressive"]), "each one adds the score of its colour")
        .sets_property(|model, _| model.properties.health.strategy = HealthStrategy::Progressive),
    obeyed_row(Property, HEALTH_STRATEGY, Keywords(&["custom"]), "the same, without `node-health-base`")
        .sets_property(|model, _| model.properties.health.strategy = HealthStrategy::Custom),
    obeyed_row(Property, &["node-health-base"], Number, "the initial health of each node with `progressive`")
        .sets_property(|model, value| model.properties.health.base = Score::parse(value)),
    obeyed_row(Property, &["node-health-green"], Number, "the score of green; 0 by default")
        .sets_property(|model, value| model.properties.health.green = Score::parse(value)),
    obeyed_row(Property, &["node-health-yellow"], Number, "the score of yellow; 0 by default")
        .sets_property(|model, value| model.properties.health.yellow = Score::parse(value)),
    obeyed_row(Property, &["node-health-red"], Number, "the score of red; -INFINITY by default")
        .sets_property(|model, value| model.properties.health.red = Score::parse(value)),
    harmless_row(Property, ACTION_LIMIT_NAMES, Keywords(&["0", "-1"]), NO_THROTTLE_NOTE),
    ignored_row(
        Property,
        ACTION_LIMIT_NAMES,
        Any,
        "independent actions run at the same time; an order with `kind=Serialize` separates them",
    ),
    harmless_row(Property, &["load-threshold"], Any, NO_THROTTLE_NOTE),
    harmless_row(Property, &["dc-deadtime"], Any, TIMERS_NOTE),
    harmless_row(Property, &["election-timeout"], Any, TIMERS_NOTE),
    harmless_row(Property, &["node-pending-timeout"], Any, TIMERS_NOTE),
    harmless_row(Property, &["cluster-delay", "transition-idle-timeout"], Any, TIMERS_NOTE),
    harmless_row(Property, &["join-integration-timeout", "crmd-integration-timeout"], Any, TIMERS_NOTE),
    harmless_row(Property, &["join-finalization-timeout", "crmd-finalization-timeout"], Any, TIMERS_NOTE),
    harmless_row(
        Property,
        &["transition-delay", "crmd-transition-delay"],
        Any,
        "Hearth reacts to events without delay",
    ),
    harmless_row(Property, &["cluster-recheck-interval"], Any, "each failure expires at its own time, without polling"),
    harmless_row(Property, &["cluster-ipc-limit"], Any, "it tunes Pacemaker's own daemons"),
    harmless_row(
        Property,
        &["pe-input-series-max", "pe-warn-series-max", "pe-error-series-max"],
        Any,
        "Hearth writes no scheduler input files",
    ),
    harmless_row(Property, &["record-pending"], Any, "`hearth status` always shows pending starts and stops"),
    refused_row(
        Property,
        &["notification-agent", "notification-recipient"],
        Any,
        "write `alert PATH RECIPIENT` in ha.cf",
    ),
    harmless_row(
        Property,
        &[
            "dc-version",
            "cluster-infrastructure",
            "cluster-name",
            "have-watchdog",
            "last-lrm-refresh",
            "expected-quorum-votes",
        ],
        Any,
        "Pacemaker records this and similar properties for itself",
    ),
];

pub(super) static NODE_ATTRIBUTE_ROWS: &[OptionRow] = &[
    obeyed_row(Node, &["standby"], Boolean, "no resource of the file runs on the node"),
    obeyed_row(Node, &["maintenance"], Boolean, "sets `maintenance` for all resources on the node"),
    harmless_row(Node, &["terminate", "shutdown"], Is(false), DEFAULT_NOTE),
    refused_row(Node, &["terminate", "shutdown"], Any, "remove it: the file cannot fence or shut down a node"),
    harmless_row(Node, &["resource-discovery-enabled"], Any, "it only applies to remote nodes"),
    obeyed_row(Node, &["#health*"], Any, "`red`, `yellow`, `green` or a score, for `node-health-strategy`"),
    obeyed_row(Node, &["master-*"], Any, "the promotion score, until the agent sets or deletes it"),
    harmless_row(Node, &["fail-count-*", "last-failure-*", "probe_complete"], Any, "Hearth keeps its own status"),
];

const NODE_ATTRIBUTE_REMEDY: &str = "write one location constraint for each value of the attribute";

pub(super) static CONSTRAINT_ROWS: &[OptionRow] = &[
    obeyed_row(Location, &["role"], Keywords(&["Promoted", "Master"]), "the score applies to the promoted role")
        .strict(),
    obeyed_row(
        Location,
        &["role"],
        Keywords(&["Started", "Unpromoted", "Slave"]),
        "the score applies to every instance",
    ),
    obeyed_row(
        Location,
        &["resource-discovery"],
        Keywords(&["exclusive"]),
        "only nodes with such a location probe and run the resource",
    ),
    obeyed_row(
        Location,
        &["resource-discovery"],
        Keywords(&["never"]),
        "the nodes of this location do not probe the resource",
    ),
    harmless_row(Location, &["resource-discovery"], Keywords(&["always"]), "this is the default"),
    harmless_row(Colocation, &["node-attribute"], Keywords(&["#uname"]), DEFAULT_NOTE),
    refused_row(Colocation, &["node-attribute"], Any, NODE_ATTRIBUTE_REMEDY),
    harmless_row(Colocation, &["influence"], Is(true), DEFAULT_NOTE),
    refused_row(Colocation, &["influence"], Is(false), "remove it: a colocated resource always influences its primary"),
    obeyed_row(Order, &["kind"], Keywords(&["Mandatory"]), "the second resource cannot run without the first").strict(),
    obeyed_row(
        Order,
        &["kind"],
        Keywords(&["Optional", "Advisory"]),
        "the order applies only if both actions are pending",
    ),
    obeyed_row(Order, &["kind"], Keywords(&["Serialize"]), "the actions do not overlap"),
    obeyed_row(Order, &["score"], Number, "0 means `Optional`, and any other score `Mandatory`").strict(),
    obeyed_row(Order, &["symmetrical"], Boolean, "if false, the reverse order does not apply to stops"),
    obeyed_row(Set, &["sequential"], Boolean, "if false, the members of the set are independent of each other"),
    obeyed_row(Set, &["require-all"], Boolean, "if false, one running member satisfies an order"),
    harmless_row(Set, &["ordering"], Keywords(&["group"]), DEFAULT_NOTE),
    refused_row(Set, &["ordering"], Keywords(&["listed"]), "remove it, and list the members in reverse order"),
    refused_row(Set, &["score", "kind"], Any, "write a separate constraint for this set"),
    obeyed_row(Rule, &["#uname"], Any, "the name of the node"),
    obeyed_row(Rule, &["#kind"], Any, "always `cluster`"),
    refused_row(
        Rule,
        &["#id", "#is_dc", "#cluster-name", "#site-name", "#ra-version"],
        Any,
        "compare `#uname`, or an attribute that a `node` line sets",
    ),
];

const DEVICE_NOT_PLACED_NOTE: &str = "a fence device is not started or placed; every node can use it";

pub(super) static FENCE_DEVICE_ROWS: &[OptionRow] = &[
    obeyed_row(Fence, &["pcmk_host_list"], Any, "the nodes that the device can fence"),
    obeyed_row(Fence, &["pcmk_host_map"], Any, "the same, each with its port"),
    obeyed_row(Fence, &["pcmk_host_argument"], Any, "the agent's parameter that receives the port"),
    harmless_row(
        Fence,
        &["pcmk_host_check"],
        Keywords(&["static-list"]),
        "this is the default for a device with a host list",
    ),
    obeyed_row(
        Fence,
        &["pcmk_host_check"],
        Keywords(&["dynamic-list", "status", "none"]),
        "also every other node that the device confirms",
    ),
    harmless_row(
        Fence,
        &["pcmk_delay_base", "pcmk_delay_max"],
        Any,
        "the nodes of a pair take turns to fence, so they need no delay",
    ),
    harmless_row(Fence, &["pcmk_action_limit"], Any, NO_THROTTLE_NOTE),
    obeyed_row(Fence, &["pcmk_reboot_action"], Any, "`off` leaves a fenced node off; `reboot` is the default"),
    harmless_row(Fence, &["pcmk_off_action"], Keywords(&["off"]), DEFAULT_NOTE),
    refused_row(Fence, &["pcmk_off_action"], Any, "remove it: another action does not prove that the node is off"),
    obeyed_row(
        Fence,
        &["pcmk_on_action", "pcmk_monitor_action", "pcmk_status_action", "pcmk_list_action"],
        Any,
        "the agent's name for that action",
    ),
    obeyed_row(
        Fence,
        &["pcmk_off_timeout", "pcmk_reboot_timeout", "pcmk_on_timeout", "pcmk_monitor_timeout", "pcmk_status_timeout"],
        Any,
        "the timeout of that action",
    ),
    obeyed_row(
        Fence,
        &[
            "pcmk_off_retries",
            "pcmk_reboot_retries",
            "pcmk_on_retries",
            "pcmk_monitor_retries",
            "pcmk_status_retries",
            "pcmk_list_retries",
        ],
        Any,
        "how often that action is tried",
    ),
    harmless_row(Fence, &["pcmk_list_timeout"], Any, "`list` counts towards the timeout of the action that follows it"),
    refused_row(Fence, &["pcmk_arg_map"], Any, "write pcmk_host_argument instead"),
    refused_row(Fence, &["pcmk_poweroff_action"], Any, "write pcmk_reboot_action=off instead"),
    harmless_row(FenceMeta, &["target-role"], Keywords(&["Started"]), DEVICE_NOT_PLACED_NOTE),
    obeyed_row(FenceMeta, &["target-role"], Keywords(&["Stopped"]), "no node uses the device"),
    refused_row(FenceMeta, &["target-role"], Any, "write Started or Stopped"),
    harmless_row(
        FenceMeta,
        &["provides"],
        Any,
        "with fence_scsi and fence_mpath, each node unfences itself when it joins",
    ),
    harmless_row(FenceMeta, &["priority"], Any, "devices are tried in the order of `fencing_topology`, or of the file"),
    harmless_row(
        FenceMeta,
        &[
            "requires",
            "is-managed",
            "maintenance",
            "resource-stickiness",
            "migration-threshold",
            "failure-timeout",
            "multiple-active",
            "allow-migrate",
            "allow-unhealthy-nodes",
            "critical",
            "description",
            "clone-max",
            "clone-node-max",
            "globally-unique",
            "interleave",
            "ordered",
            "notify",
        ],
        Any,
        DEVICE_NOT_PLACED_NOTE,
    ),
];
