//! The command line of hearthd: read by the daemon, and by `hearth man` for hearthd(8).

use clap::Parser;
use std::path::PathBuf;

const AFTER: &str = "Exit codes: 0 clean stop, 2 error, 3 usage, 6 configuration, 7 state of another\n\
program (nothing was started).\n\
SIGHUP reads the configuration again; SIGTERM moves everything away and stops.";

/// Runs services on one node of a cluster, and on another one when it fails
#[derive(Debug, Parser)]
#[command(name = "hearthd", version, after_help = AFTER, max_term_width = 100)]
pub(crate) struct Options {
    /// Directory of ha.cf, haresources and authkeys
    #[arg(short = 'd', long = "directory", value_name = "DIR", default_value = "/etc/ha.d")]
    pub(crate) directory: PathBuf,
    /// Directory for what must survive a power failure
    #[arg(long, value_name = "DIR", default_value = "/var/lib/hearth")]
    pub(crate) state: PathBuf,
    /// Directory for the control socket and for what the next daemon must know
    #[arg(long, value_name = "DIR", default_value = "/run/hearth")]
    pub(crate) run: PathBuf,
    /// Name of this node in ha.cf [default: nodeinfo in DIR, else `uname -n`]
    #[arg(long, value_name = "NAME")]
    pub(crate) node: Option<String>,
    /// Keep the resources that are already running here, if this node has never been a member
    #[arg(long)]
    pub(crate) adopt: bool,
    /// Stay as parent and restart the daemon when it dies
    #[arg(long)]
    pub(crate) supervise: bool,
    /// Given by that parent
    #[arg(long, hide = true, conflicts_with = "supervise")]
    pub(crate) supervised: bool,
    /// Keep the virtual servers of this file (ldirectord.cf) instead; the daemon starts this itself
    #[arg(long, value_name = "FILE", conflicts_with_all = ["supervise", "supervised", "check"])]
    pub(crate) director: Option<String>,
    /// Check the files, print errors and notes, and start nothing
    #[arg(long, conflicts_with = "supervise")]
    pub(crate) check: bool,
}
