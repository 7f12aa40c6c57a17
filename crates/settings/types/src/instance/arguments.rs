//! The `CRM_meta_*` arguments of a resource. An OCF agent receives them as variables, with the names that Pacemaker uses.

use crate::{OpAction, ResourceSpec};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

const META_PREFIX: &str = "CRM_meta_";
const PROMOTED_ARG: &str = "CRM_meta_role=Promoted";
const NOTIFY_ARG: &str = "CRM_meta_notify=true";
const ROLE_PREFIX: &str = "CRM_meta_role=";
const NOTIFY_PREFIX: &str = "CRM_meta_notify_";
/// The prefix of the live migration arguments. They are the only meta arguments that a resource outside a clone can
/// have.
const MIGRATE_PREFIX: &str = "CRM_meta_migrate_";

/// Returns true for an argument that Hearth has added, and false for one that the operator has configured.
pub fn is_meta_argument(argument: &str) -> bool {
    argument.starts_with(META_PREFIX)
}

/// Returns the name of the environment variable in which an OCF agent finds a meta attribute.
pub fn meta_variable(attribute: &str) -> String {
    format!("OCF_RESKEY_{META_PREFIX}{}", attribute.replace('-', "_"))
}

/// The meta attributes of a clone that its agents receive.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CloneOptions {
    /// The maximum number of instances in the cluster (`clone-max`).
    pub clone_max: usize,
    /// The maximum number of instances on one node (`clone-node-max`).
    pub node_max: usize,
    /// True if the instances are not interchangeable (`globally-unique`).
    pub is_unique: bool,
    /// True if the instances are notified before and after each action of the clone (`notify`).
    pub is_notified: bool,
    /// True if an ordering between clones applies only to instances on the same node (`interleave`).
    pub is_interleaved: bool,
    /// True if the instances start one after another instead of in parallel (`ordered`).
    pub is_ordered: bool,
    /// The maximum number of promoted instances (`promoted-max`), or `None` if the clone is not promotable.
    pub promoted_max: Option<usize>,
}

impl CloneOptions {
    /// Returns the meta arguments of clone instance `number`, or those of a promoted role if `number` is `None`. The
    /// order of the arguments must not change, because the configuration digest depends on it.
    pub(super) fn encode(&self, number: Option<usize>) -> Vec<String> {
        let argument = |name: &str, value: &dyn ToString| format!("{META_PREFIX}{name}={}", value.to_string());
        let mut arguments = Vec::from([
            argument("clone_max", &self.clone_max),
            argument("clone_node_max", &self.node_max),
            argument("globally_unique", &self.is_unique),
            argument("notify", &self.is_notified),
            argument("interleave", &self.is_interleaved),
            argument("ordered", &self.is_ordered),
        ]);
        if let Some(clone_max) = self.promoted_max {
            arguments.extend([
                argument("promotable", &true),
                argument("promoted_max", &clone_max),
                argument("promoted_node_max", &1),
                argument("master_max", &clone_max),
                argument("master_node_max", &1),
            ]);
        }
        arguments.push(number.map_or_else(|| PROMOTED_ARG.into(), |number| argument("clone", &number)));
        arguments
    }
}

impl ResourceSpec {
    /// Returns true for an instance or a promoted role of a clone.
    pub fn is_cloned(&self) -> bool {
        self.args.iter().any(|arg| arg.starts_with(META_PREFIX) && !arg.starts_with(MIGRATE_PREFIX))
    }

    /// Returns true for a promoted role of a clone.
    pub fn is_promoted_role(&self) -> bool {
        self.args.iter().any(|arg| arg == PROMOTED_ARG)
    }

    /// Returns true if the resource belongs to a clone whose instances are notified before and after each action.
    pub fn is_notified(&self) -> bool {
        self.args.iter().any(|arg| arg == NOTIFY_ARG)
    }

    /// Returns the arguments that the operator has configured.
    pub fn configured_args(&self) -> impl Iterator<Item = &String> {
        self.args.iter().filter(|arg| !is_meta_argument(arg))
    }

    /// Returns the parameter names and values that an OCF agent receives during an operation.
    ///
    /// `is_status` is true if the agent's monitor action is being called, which also happens after a start or stop. The
    /// notification parameters are then omitted.
    pub fn ocf_parameters(&self, operation: OpAction, is_status: bool) -> impl Iterator<Item = (&str, &str)> {
        // The role is an attribute of a recurring monitor. A probe or a promotion must not claim that the instance is promoted.
        let is_hidden = move |arg: &str| {
            (is_status && arg.starts_with(NOTIFY_PREFIX))
                || (operation != OpAction::Monitor && arg.starts_with(ROLE_PREFIX))
        };
        self.args.iter().filter(move |arg| !is_hidden(arg)).filter_map(|arg| arg.split_once('='))
    }

    /// Returns a copy of the resource whose arguments name the source and target nodes of a live migration (R-TAKE-11).
    #[must_use]
    pub fn with_migration(&self, source: &str, target: &str) -> ResourceSpec {
        let mut spec = self.clone();
        spec.args.extend([format!("{MIGRATE_PREFIX}source={source}"), format!("{MIGRATE_PREFIX}target={target}")]);
        spec
    }

    /// Returns the resource with the arguments of a notification before or after `operation`. `lists` are encoded [`NotifyList`]s.
    #[must_use]
    pub fn with_notification(&self, operation: &str, is_done: bool, lists: Vec<String>) -> ResourceSpec {
        let (mut spec, kind) = (self.clone(), if is_done { "post" } else { "pre" });
        spec.args.extend(lists);
        spec.args.extend([format!("{NOTIFY_PREFIX}type={kind}"), format!("{NOTIFY_PREFIX}operation={operation}")]);
        spec
    }
}

/// A list of clone instances in a notification, such as those that will start or those that are active.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NotifyList<'a> {
    /// The name of the list, such as `start`, `stop`, `active` or `promoted`.
    pub name: &'a str,
    /// The number and the node of each instance.
    pub instances: Vec<(usize, &'a str)>,
}

impl<'a> NotifyList<'a> {
    /// Returns the list with that name in `arguments`. A missing list is empty.
    pub fn decode(name: &'a str, arguments: &'a [String]) -> NotifyList<'a> {
        let values = |column: &str| {
            let prefix = format!("{NOTIFY_PREFIX}{name}_{column}=");
            arguments.iter().find_map(|arg| arg.strip_prefix(&prefix)).unwrap_or_default().split_whitespace()
        };
        let number = |id: &str| id.rsplit(':').next().and_then(|number| number.parse().ok()).unwrap_or(0);
        NotifyList { name, instances: values("resource").map(number).zip(values("uname")).collect() }
    }

    /// Returns the names of the lists in `arguments`, in their order.
    pub fn list_names(arguments: &[String]) -> impl Iterator<Item = &str> {
        arguments.iter().filter_map(|arg| arg.split_once('=')?.0.strip_prefix(NOTIFY_PREFIX)?.strip_suffix("_resource"))
    }

    /// Returns the two arguments that hold the list, for a clone of `primitive`.
    pub fn encode(&self, primitive: &str) -> [String; 2] {
        let (ids, nodes): (Vec<String>, Vec<String>) =
            self.instances.iter().map(|(number, node)| (format!("{primitive}:{number}"), node.to_string())).unzip();
        [("resource", ids), ("uname", nodes)].map(|(column, values)| {
            // Agents expect an empty list to be encoded as a single space.
            let values = if values.is_empty() { " ".into() } else { values.join(" ") };
            format!("{NOTIFY_PREFIX}{}_{column}={values}", self.name)
        })
    }
}
