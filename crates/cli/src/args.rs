//! The definition of the command line.

use crate::configure::ConfigureCommand;
use clap::{Args, CommandFactory, Parser, Subcommand};
use std::ffi::OsString;
use std::path::PathBuf;

const AFTER_HELP: &str = "Exit codes: 0 success, 1 negative result, 2 error, 3 usage error, 4 hearthd is not reachable, 5 \
    no quorum, 6 configuration error.\nWhen called through a link named cl_status, hb_standby, hb_takeover or \
    crm_mon, hearth emulates that tool.";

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
pub(crate) fn without_host(mut arguments: Vec<OsString>) -> Vec<OsString> {
    const MARKER: &str = "\0";

    // If the option is repeated, the last one counts.
    for index in (1..arguments.len()).rev() {
        let (length, marker_arguments) = match arguments[index].as_encoded_bytes() {
            b"--node" if index + 1 < arguments.len() => (2, vec!["--node".to_owned(), MARKER.to_owned()]),
            argument if argument.starts_with(b"--node=") => (1, vec![format!("--node={MARKER}")]),
            _ => continue,
        };

        let mut marked = arguments.clone();
        marked.splice(index..index + length, marker_arguments.into_iter().map(OsString::from));
        if Cli::try_parse_from(marked).is_ok_and(|cli| cli.host.as_deref() == Some(MARKER)) {
            arguments.drain(index..index + length);
        }
    }
    arguments
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Show the state of the cluster, its nodes and its resources
    Status(crate::status::StatusOptions),
    /// List the groups with their node, state and standby in a compact table
    List(crate::list::ListOptions),
    /// Show a live full-screen view of the cluster, with keys for common commands
    Monitor,
    /// Serve a status page, Prometheus metrics and health checks for load balancers; read-only
    Web(crate::web::WebOptions),
    /// Move groups away from this node, and wait until they are running on another one
    Standby(MoveOptions),
    /// Move groups to this node, and wait until they are running
    Takeover(MoveOptions),
    /// Move a resource, group or promoted role to another node, and wait until it is running there
    Move(MoveToOptions),
    /// Move every group to its preferred node, and wait until all are running
    Failback(WaitOptions),
    /// Show the cluster's events and their causes
    Timeline(TimelineOptions),
    /// Explain why a resource is running on its node, or why it is stopped
    Why(WhyOptions),
    /// Show where the resources of a file in crm syntax would run; needs no daemon
    Simulate(crate::simulate::SimulateOptions),
    /// Explain why a resource from resources.crm is not running on a given node
    WhyNot(crate::simulate::WhyNotOptions),
    /// Show, change or translate the configuration in crm syntax; changes apply to all nodes
    #[command(subcommand)]
    Configure(ConfigureCommand),
    /// Replay the inputs that hearthd recorded, and show its decisions; does not affect the cluster
    Replay(ReplayOptions),
    /// Clear the failures of a resource once its cause is fixed, so that Hearth starts it again where it failed (cleanup)
    Clear(ClearOptions),
    /// End the quarantine of a node that went down repeatedly, or clear the failures of a resource
    Release(ReleaseOptions),
    /// Check the configuration files and explain them; starts nothing
    Check(CheckOptions),
    /// Check this node's configuration files on all nodes, show the plan, and install them everywhere
    Apply(crate::apply::ApplyOptions),
    /// Return all nodes to an earlier version of the configuration
    Rollback(crate::apply::RollbackOptions),
    /// List the versions of the configuration, or show what one of them changed
    History(crate::apply::HistoryOptions),
    /// Change the key that authenticates heartbeats
    #[command(subcommand)]
    Key(crate::apply::KeyCommand),
    /// Load changed configuration files on this node only; a file with errors changes nothing
    Reload {
        /// Load the files even if they undo a newer change, or replace a running resource by one whose agent is missing here
        #[arg(long)]
        force: bool,
    },
    /// List the resource and fence agents on this node, or show the parameters of one
    Agents(crate::catalog::AgentsOptions),
    /// Fence (power off or reboot) a lost node now; `hearth fence test NODE` only tests its fence devices
    Fence(FenceOptions),
    /// Show virtual servers (LVS) and the state of their real servers, or drain a real server
    Lvs(crate::lvs::LvsOptions),
    /// Set up this machine as a real server behind a virtual IP (DR or tunnel); needs no daemon
    #[command(subcommand)]
    Realserver(crate::lvs::RealServerCommand),
    /// Prepare or show a shared disk for `stonith disk` or `tiebreaker disk`
    #[command(subcommand)]
    Disk(DiskCommand),
    /// Send a test alert
    #[command(subcommand)]
    Alert(AlertCommand),
    /// Stop, start or restart a resource, group or clone without editing a file
    #[command(subcommand)]
    Resource(ResourceCommand),
    /// Put a node into standby or back online, add or remove one, or confirm that a lost one is off
    #[command(subcommand)]
    Node(NodeCommand),
    /// Turn maintenance mode on or off
    Maintenance(MaintenanceOptions),
    /// Move a group away and back, and measure the interruption for its clients
    Drill(crate::drill::DrillOptions),
    /// The helper that `hearth drill --cable` runs on the node whose interface is disconnected
    #[command(hide = true)]
    Withdraw(crate::drill::WithdrawOptions),
    /// Write one archive for a support case, without keys and passwords
    Report(crate::report::ReportOptions),
    /// Translate the configuration of keepalived or Pacemaker; changes nothing on the nodes
    #[command(subcommand)]
    Import(crate::import::ImportCommand),
    /// Migrate a running cluster from keepalived, Heartbeat or Pacemaker without an outage, using ssh
    Migrate(crate::migrate::MigrateOptions),
    /// The helper that `hearth migrate` runs on each node
    #[command(hide = true)]
    MigrateNode,
    /// Create a cluster from machines on which Hearth is installed, using ssh
    Setup(crate::setup::SetupOptions),
    /// Move this node's groups away and shut down hearthd; with --all, stop the whole cluster
    Stop(StopOptions),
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
    /// Groups to move: all, local (those that prefer this node), foreign (the others), or group names [default: all]
    #[arg(value_name = "all|local|foreign|GROUP")]
    pub(crate) which: Vec<String>,
    #[command(flatten)]
    pub(crate) wait: WaitOptions,
}

#[derive(Debug, Args)]
pub(crate) struct MoveToOptions {
    /// Resource, group or clone, or a part of its name
    #[arg(value_name = "RESOURCE", required_unless_present = "from")]
    pub(crate) resource: Option<String>,
    /// Target node [default: any other node]
    pub(crate) node: Option<String>,
    /// Move everything that is running on this node
    #[arg(long, value_name = "NODE", conflicts_with = "resource")]
    pub(crate) from: Option<String>,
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
    /// Wait at most this many seconds; the command continues after a timeout
    #[arg(long, value_name = "SECONDS", default_value_t = 300, value_parser = clap::value_parser!(u64).range(1..=86_400))]
    pub(crate) timeout: u64,
}

#[derive(Debug, Args)]
pub(crate) struct TimelineOptions {
    /// Only events of this resource, group or node
    pub(crate) subject: Option<String>,
    /// Show only the newest N events
    #[arg(long, short = 'n', value_name = "N")]
    pub(crate) last: Option<usize>,
    /// Only events since this time: `10m`, `2h 30m`, `14:05`, `2026-11-21T14:05`
    #[arg(long, value_name = "WHEN")]
    pub(crate) since: Option<String>,
    /// Keep showing new events
    #[arg(long, short)]
    pub(crate) follow: bool,
    /// Also show protocol detail, such as epochs and probes
    #[arg(long, short)]
    pub(crate) verbose: bool,
    /// Print one JSON object per line; includes protocol detail
    #[arg(long, short)]
    pub(crate) json: bool,
}

#[derive(Debug, Args)]
pub(crate) struct WhyOptions {
    /// Resource or group, or an unambiguous part of its name [default: the groups that are not running]
    pub(crate) resource: Option<String>,
    /// Print the explanation as JSON
    #[arg(long, short)]
    pub(crate) json: bool,
}

#[derive(Debug, Args)]
pub(crate) struct ReplayOptions {
    /// A recording, or a directory of recordings, of which the newest run is replayed
    pub(crate) file: PathBuf,
    /// Stop at a time (`14:05:03.250`, `2026-11-21T14:05:03`) or after the event with this number
    #[arg(long, value_name = "TIME|EVENT")]
    pub(crate) until: Option<String>,
    /// Step through the recording interactively; commands are read from stdin, and `help` lists them
    #[arg(long, conflicts_with_all = ["compare", "json"])]
    pub(crate) step: bool,
    /// Check that this version makes the same decisions as the recorded one; exit with 1 if not
    #[arg(long)]
    pub(crate) compare: bool,
    /// Print one JSON object per line, as `timeline` does; with --compare, print the result as one object
    #[arg(long, short)]
    pub(crate) json: bool,
}

#[derive(Debug, Args)]
pub(crate) struct CheckOptions {
    /// Directory of ha.cf, haresources and authkeys
    #[arg(long, short, value_name = "DIR", default_value = "/etc/ha.d")]
    pub(crate) directory: PathBuf,
    /// Print the diagnostics and the parsed configuration as JSON
    #[arg(long, short)]
    pub(crate) json: bool,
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
pub(crate) enum DiskCommand {
    /// Create a slot for each node on a shared disk; refuses a disk that contains data
    Init(DiskInitOptions),
    /// Add a slot for another node
    Add {
        /// The disk
        device: PathBuf,
        /// The node
        node: String,
    },
    /// Show the slot of each node: when it was last read, and whether it holds a fence request (poison pill)
    Show {
        /// The disk
        device: PathBuf,
    },
}

#[derive(Debug, Args)]
pub(crate) struct DiskInitOptions {
    /// The disk, partition or volume; it must not be used for anything else
    pub(crate) device: PathBuf,
    /// Nodes that get a slot [default: the nodes in ha.cf]
    pub(crate) nodes: Vec<String>,
    /// Directory of ha.cf
    #[arg(long, short, value_name = "DIR", default_value = "/etc/ha.d")]
    pub(crate) directory: PathBuf,
    /// Overwrite existing data on the disk
    #[arg(long)]
    pub(crate) anyway: bool,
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

#[derive(Debug, Subcommand)]
pub(crate) enum NodeCommand {
    /// Move everything off a node and keep it empty, also after a reboot, until `hearth node online`
    Standby(NodeStandbyOptions),
    /// End the standby of a node
    Online {
        /// The node [default: this one]
        node: Option<String>,
    },
    /// Add a node to ha.cf on every node and reload it. Then start hearthd on the new node
    Add(NodeAddOptions),
    /// Shut a node down, remove it from ha.cf on every other node, and reload the configuration
    Remove(NodeRemoveOptions),
    /// Confirm that a lost node is off, so that its groups fail over (manual fencing)
    ConfirmOff(ConfirmOffOptions),
}

#[derive(Debug, Args)]
pub(crate) struct NodeAddOptions {
    /// Name of the new node, as `uname -n` prints it there
    pub(crate) node: String,
    /// Address of the new node, for each interface that has ucast lines in ha.cf
    #[arg(long, value_name = "INTERFACE=ADDRESS")]
    pub(crate) ucast: Vec<String>,
    /// Also copy the configuration and the key to this host using ssh, and start hearthd there
    #[arg(long, value_name = "HOST")]
    pub(crate) ssh: Option<String>,
    /// Replace an existing configuration on that host; the old files are kept in /etc/ha.d/old-TIME
    #[arg(long, requires = "ssh")]
    pub(crate) replace: bool,
    /// Do not ask for confirmation, even if the change reduces the cluster's protection against failures
    #[arg(long, short)]
    pub(crate) yes: bool,
    /// Wait at most this many seconds; the command continues after a timeout
    #[arg(long, value_name = "SECONDS", default_value_t = 120, value_parser = clap::value_parser!(u64).range(1..=86_400))]
    pub(crate) timeout: u64,
}

#[derive(Debug, Args)]
pub(crate) struct NodeRemoveOptions {
    /// The node
    pub(crate) node: String,
    /// Do not ask for confirmation, even if the change reduces the cluster's protection against failures
    #[arg(long, short)]
    pub(crate) yes: bool,
    /// Wait at most this many seconds; the command continues after a timeout
    #[arg(long, value_name = "SECONDS", default_value_t = 300, value_parser = clap::value_parser!(u64).range(1..=86_400))]
    pub(crate) timeout: u64,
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
pub(crate) struct ReleaseOptions {
    /// Node, group or resource
    pub(crate) name: String,
}

#[derive(Debug, Args)]
pub(crate) struct ClearOptions {
    /// Resource or group [default: all]
    pub(crate) resource: Option<String>,
}
