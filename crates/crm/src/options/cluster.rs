//! The rows for cluster properties, node attributes, constraints and fence devices.

use super::Context::{Colocation, Fence, FenceMeta, Location, Node, Order, Property, Rule, Set};
use super::Values::{Any, Boolean, Is, Keywords, Number, Time, Zero};
use super::{DEFAULT, Names, OptionRow, harmless, ignored, obeyed, refused};
use crate::duration::parse_duration;
use hearth_model::PlacementStrategy;
use hearth_model::Score;
use hearth_model::{HealthStrategy, parse_boolean};

const FENCING_ENABLED: Names = &["stonith-enabled", "fencing-enabled"];
const FENCING_ACTION: Names = &["stonith-action", "fencing-action"];
const WATCHDOG_TIMEOUT: Names = &["stonith-watchdog-timeout", "fencing-watchdog-timeout"];
const STOP_REMOVED: Names = &["stop-orphan-resources", "stop-removed-resources"];
const QUORUM: &str = "with two nodes, the fence device, tiebreaker or `unfenced` in ha.cf decides which node continues; \
                      with more, nodes without a majority stop their resources";
const TIMERS: &str = "`deadtime` and `initdead` in ha.cf set the cluster's timers";
const NO_THROTTLE: &str = "Hearth does not throttle actions by this limit";
const LIMITS: Names = &["batch-limit", "migration-limit", "node-action-limit"];
const HEALTH_STRATEGY: Names = &["node-health-strategy"];
const STAGGERED_FENCING: &str = "two nodes that could fence each other take turns";

pub(super) static PROPERTIES: &[OptionRow] = &[
    obeyed(Property, &["maintenance-mode"], Boolean, "sets `maintenance` for all resources, and suspends fencing")
        .property(|model, value| model.properties.maintenance = parse_boolean(value))
        .strict(),
    obeyed(Property, &["stop-all-resources"], Boolean, "stops all resources of the file")
        .property(|model, value| model.properties.stop_all = parse_boolean(value))
        .strict(),
    obeyed(Property, &["symmetric-cluster"], Boolean, "if false, resources run only where a location allows it")
        .property(|model, value| model.properties.symmetric = parse_boolean(value))
        .strict(),
    obeyed(Property, &["placement-strategy"], Keywords(&["default"]), "utilization is ignored")
        .property(|model, _| model.properties.strategy = PlacementStrategy::Default),
    obeyed(Property, &["placement-strategy"], Keywords(&["utilization"]), "a node must have enough free capacity")
        .property(|model, _| model.properties.strategy = PlacementStrategy::Utilization),
    obeyed(Property, &["placement-strategy"], Keywords(&["minimal"]), "the same, on as few nodes as possible")
        .property(|model, _| model.properties.strategy = PlacementStrategy::Minimal),
    obeyed(Property, &["placement-strategy"], Keywords(&["balanced"]), "the same, preferring the most free capacity")
        .property(|model, _| model.properties.strategy = PlacementStrategy::Balanced),
    obeyed(Property, &["default-resource-stickiness"], Number, "the old name of `rsc_defaults resource-stickiness`")
        .property(|model, value| model.defaults.stickiness = Score::parse(value))
        .strict(),
    obeyed(Property, &["is-managed-default"], Boolean, "the old name of `rsc_defaults is-managed`")
        .property(|model, value| model.defaults.managed = parse_boolean(value))
        .strict(),
    obeyed(Property, &["default-action-timeout"], Time, "the old name of `op_defaults timeout`, which overrides it")
        .property(|model, value| model.properties.action_timeout = parse_duration(value)),
    obeyed(
        Property,
        FENCING_ACTION,
        Keywords(&["off", "poweroff"]),
        "the file's fence devices leave a fenced node off",
    )
    .strict(),
    harmless(Property, FENCING_ACTION, Keywords(&["reboot"]), "this is the default"),
    obeyed(Property, &["stonith-timeout", "fencing-timeout"], Any, "the same as `timeout fence` in ha.cf"),
    harmless(Property, FENCING_ENABLED, Is(true), "Hearth fences if, and only if, a fence device is configured")
        .property(|model, _| model.properties.fencing = Some(true))
        .strict(),
    harmless(Property, FENCING_ENABLED, Is(false), "ha.cf decides whether a lost node's resources may fail over")
        .property(|model, _| model.properties.fencing = Some(false)),
    harmless(Property, &["no-quorum-policy"], Keywords(&["stop", "ignore"]), QUORUM),
    ignored(
        Property,
        &["no-quorum-policy"],
        Keywords(&["freeze", "demote"]),
        "nodes without quorum stop all their resources",
    ),
    ignored(
        Property,
        &["no-quorum-policy"],
        Keywords(&["fence", "suicide"]),
        "a node without quorum stops its resources; `watchdog` or `self_fence` in ha.cf resets it if that fails",
    ),
    harmless(Property, WATCHDOG_TIMEOUT, Zero, "`watchdog` in ha.cf enables the watchdog"),
    refused(Property, WATCHDOG_TIMEOUT, Any, "remove it, and configure `watchdog` in ha.cf"),
    harmless(Property, &["stonith-max-attempts", "fencing-max-attempts"], Any, "fencing is retried until it succeeds"),
    harmless(Property, &["fence-reaction", "fencing-reaction"], Any, "a fenced node stops its resources and rejoins"),
    harmless(Property, &["startup-fencing"], Boolean, "`initdead` and `wait_for_all` in ha.cf control the first start"),
    harmless(Property, &["concurrent-fencing"], Boolean, "Hearth schedules fencing by itself"),
    harmless(Property, &["priority-fencing-delay"], Zero, DEFAULT),
    ignored(
        Property,
        &["priority-fencing-delay"],
        Any,
        "two nodes that could fence each other take turns, whatever they run",
    ),
    harmless(Property, &["fence-remote-without-quorum"], Boolean, "Hearth has no remote nodes"),
    harmless(Property, &["start-failure-is-fatal"], Is(true), DEFAULT),
    ignored(
        Property,
        &["start-failure-is-fatal"],
        Is(false),
        "a failed start always bans the node until `failure-timeout` or `hearth clear`",
    ),
    harmless(Property, &["enable-startup-probes"], Is(true), DEFAULT),
    ignored(
        Property,
        &["enable-startup-probes"],
        Is(false),
        "a node probes when it joins, except with `resource-discovery`",
    ),
    harmless(Property, STOP_REMOVED, Is(true), DEFAULT),
    refused(Property, STOP_REMOVED, Is(false), "remove it: Hearth stops a resource that is deleted from the file"),
    harmless(Property, &["stop-orphan-actions", "cancel-removed-actions"], Boolean, "a deleted monitor always ends"),
    harmless(Property, &["remove-after-stop"], Boolean, "Hearth keeps no operation history to remove"),
    harmless(Property, &["shutdown-lock"], Is(false), DEFAULT),
    refused(
        Property,
        &["shutdown-lock"],
        Is(true),
        "remove it: resources fail over when their node shuts down. To prevent that, stop them first",
    ),
    harmless(Property, &["shutdown-lock-limit"], Any, "Hearth has no shutdown lock"),
    harmless(Property, &["shutdown-escalation"], Any, "the stop timeouts of the resources limit a shutdown"),
    harmless(Property, &["enable-acl"], Is(false), DEFAULT),
    refused(Property, &["enable-acl"], Is(true), "remove it: Hearth has no ACLs, and the group haclient grants access"),
    harmless(Property, HEALTH_STRATEGY, Keywords(&["none"]), "this is the default")
        .property(|model, _| model.properties.health.strategy = HealthStrategy::None),
    obeyed(Property, HEALTH_STRATEGY, Keywords(&["migrate-on-red"]), "a red `#health` attribute bans the node")
        .property(|model, _| model.properties.health.strategy = HealthStrategy::MigrateOnRed),
    obeyed(Property, HEALTH_STRATEGY, Keywords(&["only-green"]), "a red or yellow one bans the node")
        .property(|model, _| model.properties.health.strategy = HealthStrategy::OnlyGreen),
    obeyed(Property, HEALTH_STRATEGY, Keywords(&["progressive"]), "each one adds the score of its colour")
        .property(|model, _| model.properties.health.strategy = HealthStrategy::Progressive),
    obeyed(Property, HEALTH_STRATEGY, Keywords(&["custom"]), "the same, without `node-health-base`")
        .property(|model, _| model.properties.health.strategy = HealthStrategy::Custom),
    obeyed(Property, &["node-health-base"], Number, "the initial health of each node with `progressive`")
        .property(|model, value| model.properties.health.base = Score::parse(value)),
    obeyed(Property, &["node-health-green"], Number, "the score of green; 0 by default")
        .property(|model, value| model.properties.health.green = Score::parse(value)),
    obeyed(Property, &["node-health-yellow"], Number, "the score of yellow; 0 by default")
        .property(|model, value| model.properties.health.yellow = Score::parse(value)),
    obeyed(Property, &["node-health-red"], Number, "the score of red; -INFINITY by default")
        .property(|model, value| model.properties.health.red = Score::parse(value)),
    harmless(Property, LIMITS, Keywords(&["0", "-1"]), NO_THROTTLE),
    ignored(
        Property,
        LIMITS,
        Any,
        "independent actions run at the same time; an order with `kind=Serialize` separates them",
    ),
    harmless(Property, &["load-threshold"], Any, NO_THROTTLE),
    harmless(Property, &["dc-deadtime"], Any, TIMERS),
    harmless(Property, &["election-timeout"], Any, TIMERS),
    harmless(Property, &["node-pending-timeout"], Any, TIMERS),
    harmless(Property, &["cluster-delay", "transition-idle-timeout"], Any, TIMERS),
    harmless(Property, &["join-integration-timeout", "crmd-integration-timeout"], Any, TIMERS),
    harmless(Property, &["join-finalization-timeout", "crmd-finalization-timeout"], Any, TIMERS),
    harmless(Property, &["transition-delay", "crmd-transition-delay"], Any, "Hearth reacts to events without delay"),
    harmless(Property, &["cluster-recheck-interval"], Any, "each failure expires at its own time, without polling"),
    harmless(Property, &["cluster-ipc-limit"], Any, "it tunes Pacemaker's own daemons"),
    harmless(
        Property,
        &["pe-input-series-max", "pe-warn-series-max", "pe-error-series-max"],
        Any,
        "Hearth writes no scheduler input files",
    ),
    harmless(Property, &["record-pending"], Any, "`hearth status` always shows pending starts and stops"),
    refused(Property, &["notification-agent", "notification-recipient"], Any, "write `alert PATH RECIPIENT` in ha.cf"),
    harmless(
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

pub(super) static NODES: &[OptionRow] = &[
    obeyed(Node, &["standby"], Boolean, "no resource of the file runs on the node"),
    obeyed(Node, &["maintenance"], Boolean, "sets `maintenance` for all resources on the node"),
    harmless(Node, &["terminate", "shutdown"], Is(false), DEFAULT),
    refused(Node, &["terminate", "shutdown"], Any, "remove it: the file cannot fence or shut down a node"),
    harmless(Node, &["resource-discovery-enabled"], Any, "it only applies to remote nodes"),
    obeyed(Node, &["#health*"], Any, "`red`, `yellow`, `green` or a score, for `node-health-strategy`"),
    ignored(Node, &["master-*"], Any, "only promotion scores that agents set at run time count"),
    harmless(Node, &["fail-count-*", "last-failure-*", "probe_complete"], Any, "Hearth keeps its own status"),
];

const BY_ATTRIBUTE: &str = "write one location constraint for each value of the attribute";

pub(super) static CONSTRAINTS: &[OptionRow] = &[
    obeyed(Location, &["role"], Keywords(&["Promoted", "Master"]), "the score applies to the promoted role").strict(),
    obeyed(Location, &["role"], Keywords(&["Started", "Unpromoted", "Slave"]), "the score applies to every instance"),
    obeyed(
        Location,
        &["resource-discovery"],
        Keywords(&["exclusive"]),
        "only nodes with such a location probe and run the resource",
    ),
    obeyed(
        Location,
        &["resource-discovery"],
        Keywords(&["never"]),
        "the nodes of this location do not probe the resource",
    ),
    harmless(Location, &["resource-discovery"], Keywords(&["always"]), "this is the default"),
    harmless(Colocation, &["node-attribute"], Keywords(&["#uname"]), DEFAULT),
    refused(Colocation, &["node-attribute"], Any, BY_ATTRIBUTE),
    harmless(Colocation, &["influence"], Is(true), DEFAULT),
    refused(Colocation, &["influence"], Is(false), "remove it: a colocated resource always influences its primary"),
    obeyed(Order, &["kind"], Keywords(&["Mandatory"]), "the second resource cannot run without the first").strict(),
    obeyed(Order, &["kind"], Keywords(&["Optional", "Advisory"]), "the order applies only if both actions are pending"),
    obeyed(Order, &["kind"], Keywords(&["Serialize"]), "the actions do not overlap"),
    obeyed(Order, &["score"], Number, "0 means `Optional`, and any other score `Mandatory`").strict(),
    obeyed(Order, &["symmetrical"], Boolean, "if false, the reverse order does not apply to stops"),
    obeyed(Set, &["sequential"], Boolean, "if false, the members of the set are independent of each other"),
    obeyed(Set, &["require-all"], Boolean, "if false, one running member satisfies an order"),
    harmless(Set, &["ordering"], Keywords(&["group"]), DEFAULT),
    refused(Set, &["ordering"], Keywords(&["listed"]), "remove it, and list the members in reverse order"),
    refused(Set, &["score", "kind"], Any, "write a separate constraint for this set"),
    obeyed(Rule, &["#uname"], Any, "the name of the node"),
    obeyed(Rule, &["#kind"], Any, "always `cluster`"),
    refused(
        Rule,
        &["#id", "#is_dc", "#cluster-name", "#site-name", "#ra-version"],
        Any,
        "compare `#uname`, or an attribute that a `node` line sets",
    ),
];

const NOT_PLACED: &str = "a fence device is not started or placed; every node can use it";

pub(super) static FENCING: &[OptionRow] = &[
    obeyed(Fence, &["pcmk_host_list"], Any, "the nodes that the device can fence"),
    obeyed(Fence, &["pcmk_host_map"], Any, "the same, each with its port"),
    obeyed(Fence, &["pcmk_host_argument"], Any, "the agent's parameter that receives the port"),
    harmless(
        Fence,
        &["pcmk_host_check"],
        Keywords(&["static-list"]),
        "this is the default for a device with a host list",
    ),
    obeyed(
        Fence,
        &["pcmk_host_check"],
        Keywords(&["dynamic-list", "status", "none"]),
        "also every other node that the device confirms",
    ),
    harmless(Fence, &["pcmk_delay_base", "pcmk_delay_max"], Any, STAGGERED_FENCING),
    harmless(Fence, &["pcmk_action_limit"], Any, NO_THROTTLE),
    obeyed(Fence, &["pcmk_reboot_action"], Any, "`off` leaves a fenced node off; `reboot` is the default"),
    harmless(Fence, &["pcmk_off_action"], Keywords(&["off"]), DEFAULT),
    refused(Fence, &["pcmk_off_action"], Any, "remove it: another action does not prove that the node is off"),
    obeyed(
        Fence,
        &["pcmk_on_action", "pcmk_monitor_action", "pcmk_status_action", "pcmk_list_action"],
        Any,
        "the agent's name for that action",
    ),
    obeyed(
        Fence,
        &["pcmk_off_timeout", "pcmk_reboot_timeout", "pcmk_on_timeout", "pcmk_monitor_timeout", "pcmk_status_timeout"],
        Any,
        "the timeout of that action",
    ),
    obeyed(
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
    harmless(Fence, &["pcmk_list_timeout"], Any, "`list` counts towards the timeout of the action that follows it"),
    refused(Fence, &["pcmk_arg_map"], Any, "write pcmk_host_argument instead"),
    refused(Fence, &["pcmk_poweroff_action"], Any, "write pcmk_reboot_action=off instead"),
    harmless(FenceMeta, &["target-role"], Keywords(&["Started"]), NOT_PLACED),
    obeyed(FenceMeta, &["target-role"], Keywords(&["Stopped"]), "no node uses the device"),
    refused(FenceMeta, &["target-role"], Any, "write Started or Stopped"),
    harmless(FenceMeta, &["provides"], Any, "with fence_scsi and fence_mpath, each node unfences itself when it joins"),
    harmless(FenceMeta, &["priority"], Any, "devices are tried in the order of `fencing_topology`, or of the file"),
    harmless(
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
        NOT_PLACED,
    ),
];
