//! The command line of hearthd. The daemon parses it, and `hearth man` generates hearthd(8) from it.

use clap::Parser;
use std::path::PathBuf;

const AFTER_HELP: &str = "Exit codes: 0 clean stop, 2 error, 3 usage error, 6 configuration error, 7 the saved\n\
state belongs to another program (nothing was started).\n\
SIGHUP reloads the configuration; SIGTERM moves all groups away and stops hearthd.";

/// Runs services on one node of a cluster, and moves them to another if that node fails
#[derive(Debug, Parser)]
#[command(name = "hearthd", version = crate::version(), after_help = AFTER_HELP, max_term_width = 100)]
pub(crate) struct Options {
    /// Directory of ha.cf, haresources and authkeys
    #[arg(short = 'd', long = "directory", value_name = "DIR", default_value = "/etc/ha.d")]
    pub(crate) directory: PathBuf,
    /// Directory for the state that must survive a power failure
    #[arg(long, value_name = "DIR", default_value = "/var/lib/hearth")]
    pub(crate) state: PathBuf,
    /// Directory for the control socket and the state that survives a restart of hearthd
    #[arg(long, value_name = "DIR", default_value = "/run/hearth")]
    pub(crate) run: PathBuf,
    /// Name of this node in ha.cf [default: the name in the file `nodeinfo` next to ha.cf, else `uname -n`]
    #[arg(long, value_name = "NAME")]
    pub(crate) node: Option<String>,
    /// Keep the resources that are already running here, if this node has never been a member
    #[arg(long)]
    pub(crate) adopt: bool,
    /// Run the daemon as a child process, and restart it if it dies
    #[arg(long)]
    pub(crate) supervise: bool,
    /// Set by the supervising parent process
    #[arg(long, hide = true, conflicts_with = "supervise")]
    pub(crate) supervised: bool,
    /// Run as the director for the virtual servers in FILE (ldirectord.cf); used internally by hearthd
    #[arg(long, value_name = "FILE", conflicts_with_all = ["supervise", "supervised", "check"])]
    pub(crate) director: Option<String>,
    /// Run as the driver of the replicated resource with these arguments; used internally by hearthd
    #[arg(long, value_name = "ARGUMENT", num_args = 2.., hide = true, requires = "node")]
    pub(crate) replica_driver: Vec<String>,
    /// Check the files, print errors and notes, and start nothing
    #[arg(long, conflicts_with = "supervise")]
    pub(crate) check: bool,
}
