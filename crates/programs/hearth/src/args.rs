//! The definition of the command line.

use crate::configure::ConfigureCommand;
use clap::{CommandFactory, Parser, Subcommand};
use std::ffi::OsString;
use std::path::PathBuf;

const AFTER_HELP: &str = "Exit codes: 0 success, 1 negative result, 2 error, 3 usage error, 4 hearthd is not reachable, 5 \
    no quorum, 6 configuration error.\nWhen called through a link named cl_status, hb_standby, hb_takeover or \
    crm_mon, hearth emulates that tool.";

const MOVE_HELP: &str = "Examples:
  hearth move shop           move the group shop to any other node
  hearth move shop web2      move it to web2
  hearth move --from web1    move everything off web1
  hearth move --to web2      move everything to web2
  hearth move --back         move every group back to its preferred node

The command waits until the groups are running. They can still fail over to the node that they have left; `hearth node \
    drain` keeps a node empty. `hearth clear` ends a move.";

const CLEAR_HELP: &str = "Once the cause of a failure is fixed, clear it, so that Hearth may start the resource again \
    where it failed. This also ends a move of the resource's group. The name of a node ends that node's quarantine.";

/// Inspect and manage a Hearth cluster
#[derive(Debug, Parser)]
#[command(name = "hearth", version = crate::version())]
#[command(after_help = AFTER_HELP, max_term_width = 100, subcommand_required = true)]
pub(crate) struct Cli {
    /// Control socket of the daemon [default: $HEARTH_SOCKET, else /run/hearth/control]
    #[arg(long, global = true, value_name = "PATH")]
    pub(crate) socket: Option<PathBuf>,
    /// Run the command on this host, using ssh
    #[arg(long = "node", global = true, value_name = "HOST")]
    pub(crate) host: Option<String>,
    #[command(subcommand)]
    pub(crate) command: Command,
}

/// Moves the options at the end of `configure add` in front of the definition. The parser would otherwise treat them as
/// part of the definition, which may contain tokens such as `-inf:`. Nothing is moved if the command line contains
/// `--`.
pub(crate) fn hoist_trailing_options(mut arguments: Vec<OsString>) -> Vec<OsString> {
    let parse_definition = |arguments: &[OsString]| match Cli::try_parse_from(arguments) {
        Ok(Cli { command: Command::Configure(ConfigureCommand::Add { words, .. }), .. }) => Some(words),
        _ => None,
    };
    let Some(words) = parse_definition(&arguments).filter(|_| !arguments.iter().any(|argument| argument == "--"))
    else {
        return arguments;
    };

    let mut cli = Cli::command();
    cli.build();
    let add = cli.find_subcommand("configure").and_then(|configure| configure.find_subcommand("add"));
    // Returns whether the option `argument` takes a value, or `None` if `argument` is not an option.
    let takes_value = |argument: &str| {
        let is_named = |option: &&clap::Arg| {
            option.get_long().is_some_and(|long| argument.strip_prefix("--") == Some(long))
                || option.get_short().is_some_and(|short| argument == format!("-{short}"))
        };
        add?.get_arguments().find(is_named).map(|option| option.get_action().takes_values())
    };

    let mut definition_words = &words[..];
    loop {
        definition_words = match definition_words {
            [before @ .., option, _] if takes_value(option) == Some(true) => before,
            [before @ .., last] if takes_value(last.split('=').next().unwrap_or(last)).is_some() => before,
            _ => break,
        };
    }

    let start = arguments.len() - words.len();
    arguments[start..].rotate_left(definition_words.len());
    arguments
}

/// Removes `--node HOST` from a command line. The same tokens are kept where they are not this option: after `--`, in a
/// crm definition, or as the value of another option. Only the parser can distinguish these cases, so each candidate is
/// tested with a marker.
pub(crate) fn strip_host_option(mut arguments: Vec<OsString>) -> Vec<OsString> {
    const HOST_MARKER: &str = "\0";

    // If `--node` is repeated, the parser uses the last occurrence, so the search runs backwards.
    for index in (1..arguments.len()).rev() {
        let (length, marker_arguments) = match arguments[index].as_encoded_bytes() {
            b"--node" if index + 1 < arguments.len() => (2, vec!["--node".to_owned(), HOST_MARKER.to_owned()]),
            argument if argument.starts_with(b"--node=") => (1, vec![format!("--node={HOST_MARKER}")]),
            _ => continue,
        };

        let mut marked = arguments.clone();
        marked.splice(index..index + length, marker_arguments.into_iter().map(OsString::from));
        if Cli::try_parse_from(marked).is_ok_and(|cli| cli.host.as_deref() == Some(HOST_MARKER)) {
            arguments.drain(index..index + length);
        }
    }
    arguments
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Show what is running where, what is wrong, and what to do
    Status(crate::status::StatusOptions),
    /// List the groups with their node, state and backup nodes in a compact table
    List(crate::list::ListOptions),
    /// Exit with 0 if a group is running on this node, and with 1 if it is not; for cron jobs
    ///
    /// A group in maintenance is not monitored, so its last known state counts.
    Owns(crate::status::OwnsOptions),
    /// Show a live full-screen view of the cluster, with keys for common commands
    Monitor,
    /// Serve a read-only status page, Prometheus metrics and checks for load balancers
    Web(crate::web::WebOptions),
    /// Move a group, or all groups, to another node or back
    #[command(after_help = MOVE_HELP)]
    Move(crate::commands::MoveOptions),
    /// Show the cluster's events and their causes
    Timeline(crate::timeline::TimelineOptions),
    /// Explain why a resource is on its node, not on another, or stopped
    Why(crate::why::WhyOptions),
    /// Show where the resources of a file in crm syntax would run; needs no daemon
    Simulate(crate::simulate::SimulateOptions),
    /// Show, change or translate the configuration in crm syntax; changes apply to all nodes
    #[command(subcommand)]
    Configure(ConfigureCommand),
    /// Replay what hearthd recorded, and show its decisions; does not affect the cluster
    Replay(crate::replay::ReplayOptions),
    /// Clear failures once they are fixed; end a move or a quarantine
    #[command(after_help = CLEAR_HELP)]
    Clear(crate::commands::ClearOptions),
    /// Check the configuration files and explain them; starts nothing
    Check(crate::check::CheckOptions),
    /// Show the plan for this node's files, and install them everywhere
    Apply(crate::apply::ApplyOptions),
    /// Show how the files of a service differ, and copy those of this node to the others
    Sync(crate::sync::SyncOptions),
    /// Force a node to become the primary of a replicated database, even if it lacks writes
    Promote(crate::replication::PromoteOptions),
    /// Copy a replicated database from its primary to this node, and keep the old data
    Rebuild(crate::replication::RebuildOptions),
    /// Return all nodes to an earlier version of the configuration
    Rollback(crate::apply::RollbackOptions),
    /// List the versions of the configuration, or show what one of them changed
    History(crate::apply::HistoryOptions),
    /// Change the key that authenticates heartbeats
    #[command(subcommand)]
    Key(crate::apply::KeyCommand),
    /// Load changed files on this node only; a file with errors changes nothing
    Reload {
        /// Load the files even if they undo a newer change, or replace a running resource by one whose agent is missing here
        #[arg(long)]
        force: bool,
    },
    /// List the resource and fence agents on this node, or show the parameters of one
    Agents(crate::catalog::AgentsOptions),
    /// Fence (power off or reboot) a lost node now, or only test its fence devices
    Fence(crate::commands::FenceOptions),
    /// Show virtual servers (LVS) and the state of their real servers, or drain a real server
    Lvs(crate::lvs::LvsOptions),
    /// Set up this machine as a real server behind a virtual IP (DR or tunnel); needs no daemon
    #[command(subcommand)]
    Realserver(crate::lvs::RealServerCommand),
    /// Prepare or show a shared disk for `stonith disk` or `tiebreaker disk`
    #[command(subcommand)]
    Disk(crate::disk::DiskCommand),
    /// Send a test alert
    #[command(subcommand)]
    Alert(crate::commands::AlertCommand),
    /// Stop, start, restart or reload a resource, group or clone
    #[command(subcommand)]
    Resource(crate::commands::ResourceCommand),
    /// Drain, restore, add or remove a node, or confirm that it is off
    #[command(subcommand)]
    Node(NodeCommand),
    /// Suspend or resume monitoring and recovery; services keep running
    Maintenance(crate::commands::MaintenanceOptions),
    /// Move a group away and back, and measure the interruption
    Drill(crate::drill::DrillOptions),
    /// The helper that `hearth drill --cable` runs on the node whose interface is disconnected
    #[command(hide = true)]
    Withdraw(crate::drill::WithdrawOptions),
    /// Write one archive for a support case, without keys and passwords
    Report(crate::report::ReportOptions),
    /// Translate the configuration of keepalived or Pacemaker; changes nothing on the nodes
    #[command(subcommand)]
    Import(crate::import::ImportCommand),
    /// Take over a running keepalived, Heartbeat or Pacemaker cluster, using ssh
    Migrate(crate::migrate::MigrateOptions),
    /// The helper that `hearth migrate` runs on each node
    #[command(hide = true)]
    MigrateNode,
    /// The helper that `hearth setup` runs on each node
    #[command(hide = true)]
    ProbePaths { token: String, sender: String, targets: Vec<String> },
    /// The helper with which `hearth setup` compares files
    #[command(hide = true)]
    ListFiles { paths: Vec<String> },
    /// Create a cluster from machines on which Hearth is installed, using ssh
    Setup(crate::setup::SetupOptions),
    /// Move this node's groups away and shut down hearthd; with --all, stop the whole cluster
    Stop(crate::commands::StopOptions),
    /// Try Hearth: run two nodes on this machine, inject eleven faults, and measure each outage
    Demo(crate::demo::DemoOptions),
    /// Print completions for a shell
    Completions {
        /// The shell to print completions for
        shell: clap_complete::Shell,
    },
    /// Print the manual page, or write all of them to a directory
    Man {
        /// Directory for man1, man5, man7 and man8, such as /usr/local/share/man [default: print hearth(1)]
        directory: Option<PathBuf>,
    },
}

#[derive(Debug, Subcommand)]
pub(crate) enum NodeCommand {
    /// Drain a node: move everything off it and keep it empty, also after a reboot, until `hearth node online`
    #[command(name = "drain", visible_alias = "standby")]
    Standby(crate::commands::NodeStandbyOptions),
    /// Let a drained node run resources again
    Online {
        /// The node [default: this one]
        node: Option<String>,
    },
    /// Add a node to ha.cf on every node and reload it. Then start hearthd on the new node
    Add(crate::node_list::NodeAddOptions),
    /// Shut a node down, remove it from ha.cf on every other node, and reload the configuration
    Remove(crate::node_list::NodeRemoveOptions),
    /// Confirm that a lost node is off, so that its groups fail over (manual fencing)
    ConfirmOff(crate::commands::ConfirmOffOptions),
}

/// The commands that an operator needs in the first month. The short help describes only these.
pub(crate) const EVERYDAY_COMMANDS: &[&str] =
    &["status", "why", "timeline", "check", "apply", "move", "clear", "node", "maintenance", "drill"];

/// All other commands, by task.
pub(crate) const COMMANDS_BY_TASK: &[(&str, &[&str])] = &[
    ("Observe", &["list", "owns", "monitor", "web", "alert", "report", "replay"]),
    ("Operate", &["resource", "sync", "promote", "rebuild", "stop", "fence", "lvs"]),
    ("Configure", &["history", "rollback", "reload", "key", "agents", "configure", "simulate"]),
    ("Set up", &["setup", "disk", "realserver", "demo", "man", "completions"]),
    ("Migrate", &["import", "migrate"]),
];
