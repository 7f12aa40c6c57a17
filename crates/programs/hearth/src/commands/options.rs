//! The command-line options of the operator commands.

use clap::{Args, Subcommand};

#[derive(Debug, Args)]
pub(crate) struct WaitOptions {
    /// Return as soon as the command is accepted
    #[arg(long)]
    pub(crate) no_wait: bool,
    /// Wait at most this many seconds; the command continues after a timeout
    #[arg(long, value_name = "SECONDS", default_value_t = 300, conflicts_with = "no_wait",
          value_parser = clap::value_parser!(u64).range(1..=86_400))]
    pub(crate) timeout: u64,
}

#[derive(Debug, Args)]
pub(crate) struct MoveOptions {
    /// Resource, group or clone, or a part of its name
    #[arg(value_name = "RESOURCE", required_unless_present_any = ["from", "to", "back"])]
    pub(crate) resource: Option<String>,
    /// Target node [default: any other node]
    pub(crate) node: Option<String>,
    /// Move everything that is running on this node
    #[arg(long, value_name = "NODE", conflicts_with = "resource")]
    pub(crate) from: Option<String>,
    /// Target node; without RESOURCE and --from, move the groups of all other nodes there
    #[arg(long, value_name = "NODE", conflicts_with = "node")]
    pub(crate) to: Option<String>,
    /// Move every group back to its preferred node
    #[arg(long, conflicts_with_all = ["resource", "from", "to"])]
    pub(crate) back: bool,
    #[command(flatten)]
    pub(crate) wait: WaitOptions,
}

#[derive(Debug, Args)]
pub(crate) struct MaintenanceOptions {
    /// In maintenance mode, resources keep running, but Hearth does not monitor, start, stop or move them
    #[arg(value_name = "on|off", value_parser = ["on", "off"], ignore_case = true)]
    pub(crate) switch: String,
    /// Only this group or node [default: everything]
    #[arg(value_name = "GROUP|NODE")]
    pub(crate) name: Option<String>,
    /// Wait at most this many seconds; the command continues after a timeout
    #[arg(long, value_name = "SECONDS", default_value_t = 60, value_parser = clap::value_parser!(u64).range(1..=86_400))]
    pub(crate) timeout: u64,
}

#[derive(Debug, Args)]
pub(crate) struct StopOptions {
    /// Stop all nodes. Every resource stops where it is running
    #[arg(long)]
    pub(crate) all: bool,
    /// Do not ask for confirmation if no other node can take over
    #[arg(long)]
    pub(crate) force: bool,
    /// Wait at most this many seconds; the command continues after a timeout
    #[arg(long, value_name = "SECONDS", default_value_t = 300, value_parser = clap::value_parser!(u64).range(1..=86_400))]
    pub(crate) timeout: u64,
}

#[derive(Debug, Args)]
pub(crate) struct FenceOptions {
    /// `NODE` fences that lost node; `test NODE` only tests the fence devices of another node
    #[arg(value_name = "NODE|test NODE", num_args = 1..=2, required = true)]
    pub(crate) words: Vec<String>,
    /// Wait at most this many seconds; the command continues after a timeout
    #[arg(long, value_name = "SECONDS", default_value_t = 300, value_parser = clap::value_parser!(u64).range(1..=86_400))]
    pub(crate) timeout: u64,
}

#[derive(Debug, Subcommand)]
pub(crate) enum AlertCommand {
    /// Send a test alert through every `alert` line of this node, and show the result of each script
    Test(AlertTestOptions),
}

#[derive(Debug, Args)]
pub(crate) struct AlertTestOptions {
    /// Wait at most this many seconds; the scripts keep running after a timeout
    #[arg(long, value_name = "SECONDS", default_value_t = 120, value_parser = clap::value_parser!(u64).range(1..=86_400))]
    pub(crate) timeout: u64,
}

#[derive(Debug, Subcommand)]
pub(crate) enum ResourceCommand {
    /// Stop a resource and its dependents, and keep them stopped until `hearth resource start`
    Stop(ResourceOptions),
    /// Start a resource that `hearth resource stop` has stopped
    Start(ResourceOptions),
    /// Stop a resource and its dependents, and start them again on the same nodes
    Restart(ResourceOptions),
    /// Make a service read its files again, on whichever node it is running
    Reload {
        /// Resource, group or clone, or an unambiguous part of a group's name
        name: String,
    },
}

#[derive(Debug, Args)]
pub(crate) struct ResourceOptions {
    /// Resource, group or clone, or an unambiguous part of its name
    pub(crate) name: String,
    #[command(flatten)]
    pub(crate) wait: WaitOptions,
}

#[derive(Debug, Args)]
pub(crate) struct NodeStandbyOptions {
    /// The node [default: this one]
    pub(crate) node: Option<String>,
    /// Proceed even if no other node is available, which stops all resources
    #[arg(long)]
    pub(crate) force: bool,
    #[command(flatten)]
    pub(crate) wait: WaitOptions,
}

#[derive(Debug, Args)]
pub(crate) struct ConfirmOffOptions {
    /// The node. It must really be off, or its services will run twice and shared disks will be corrupted
    pub(crate) node: String,
    /// Do not ask for confirmation
    #[arg(long)]
    pub(crate) yes: bool,
    /// Wait at most this many seconds; the confirmation remains valid after a timeout
    #[arg(long, value_name = "SECONDS", default_value_t = 60, value_parser = clap::value_parser!(u64).range(1..=86_400))]
    pub(crate) timeout: u64,
}

#[derive(Debug, Args)]
pub(crate) struct ClearOptions {
    /// Resource or group, or a quarantined node [default: all]
    #[arg(value_name = "RESOURCE|NODE")]
    pub(crate) resource: Option<String>,
}
