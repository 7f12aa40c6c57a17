//! `hearth apply`, `rollback`, `history` and `key rotate`: the commands that change the configuration files on all
//! nodes.
//!
//! The daemons validate and install a change (R-JOIN-6), and decide whether to keep or revert it (R-JOIN-7). The command can
//! therefore be interrupted safely at any point.

mod change;
mod cluster;
mod diff;
mod history;
mod keys;
mod preview;
mod verify;

pub(crate) use history::show_history;
pub(crate) use keys::rotate_key;

use crate::configure;
use crate::error::{CliError, Exit};
use clap::{Args, Subcommand};
use hearth_api::ChangeSource;
use hearth_runtime::config_files;
use std::path::{Path, PathBuf};

/// The default directory of the configuration files.
pub(crate) const DEFAULT_CONFIG_DIR: &str = "/etc/ha.d";

/// The default time for which a command waits for the resources. The cluster continues to verify the change afterwards.
const DEFAULT_TIMEOUT_SECS: u64 = 300;

const EXIT_CODES_HELP: &str = "Exit codes: 0 something was changed (or would be, with --dry-run), 1 nothing was changed, \
2 the change failed, 5 no quorum, 6 the files were refused.";

#[derive(Debug, Args)]
#[command(after_help = EXIT_CODES_HELP)]
pub(crate) struct ApplyOptions {
    /// Describe the change in `hearth history`
    #[arg(long, short, value_name = "TEXT")]
    message: Option<String>,
    #[command(flatten)]
    change: ChangeOptions,
}

#[derive(Debug, Args)]
#[command(after_help = EXIT_CODES_HELP)]
pub(crate) struct RollbackOptions {
    /// A number from `hearth history` [default: the one before the latest change that has not been undone]
    version: Option<u64>,
    #[command(flatten)]
    change: ChangeOptions,
}

#[derive(Debug, Args)]
struct ChangeOptions {
    /// Check the files and show the plan, but change nothing
    #[arg(long, short = 'n')]
    dry_run: bool,
    /// Do not ask for confirmation
    #[arg(long, short)]
    yes: bool,
    /// Proceed even if a running group would stop, a newer change would be undone or edits would be lost; implies --no-revert
    #[arg(long)]
    force: bool,
    /// Keep the change even if a group that was running fails with it
    #[arg(long)]
    no_revert: bool,
    /// Print the result as JSON; needs --yes or --dry-run
    #[arg(long, short)]
    json: bool,
    /// Directory of ha.cf
    #[arg(long, short, value_name = "DIR", default_value = DEFAULT_CONFIG_DIR)]
    directory: PathBuf,
    /// Wait at most this many seconds for the resources to start and stop
    #[arg(long, value_name = "SECONDS", default_value_t = DEFAULT_TIMEOUT_SECS, value_parser = clap::value_parser!(u64).range(1..=86_400))]
    timeout: u64,
}

#[derive(Debug, Args)]
pub(crate) struct HistoryOptions {
    /// Show how this version differs from the one before it
    #[arg(conflicts_with = "json")]
    version: Option<u64>,
    /// Print the list as JSON
    #[arg(long, short)]
    json: bool,
}

#[derive(Debug, Subcommand)]
pub(crate) enum KeyCommand {
    /// Replace the key in authkeys by a new random one on all nodes, without an interruption
    Rotate,
}

/// Installs this node's configuration files on all nodes.
pub(crate) fn apply_config(socket: &Path, options: &ApplyOptions) -> Result<Exit, CliError> {
    let files = config_files(&read_sources(&options.change.directory)?);
    if files.ha_cf.is_none() {
        let text = format!("{} does not exist", options.change.directory.join("ha.cf").display());
        return Err(CliError::new(Exit::Configuration, text).help("to use another directory, add -d DIR"));
    }
    change::review_and_install(socket, ChangeSource::Files(files), options.message.clone(), &options.change)
}

/// Applies the files of an earlier version again.
pub(crate) fn roll_back_config(socket: &Path, options: &RollbackOptions) -> Result<Exit, CliError> {
    change::review_and_install(socket, ChangeSource::Version(options.version), None, &options.change)
}

/// Installs the resources.crm that `hearth configure` has edited.
pub(crate) fn install_resources(
    socket: &Path,
    source: ChangeSource,
    options: &configure::ChangeOptions,
) -> Result<Exit, CliError> {
    let configure::ChangeOptions { directory, yes, force, no_revert } = options.clone();
    let timeout = DEFAULT_TIMEOUT_SECS;
    let options = ChangeOptions { directory, yes, force, no_revert, timeout, dry_run: false, json: false };
    change::review_and_install(socket, source, None, &options)
}

fn read_sources(directory: &Path) -> Result<hearth_config::Sources, CliError> {
    hearth_runtime::files::read_sources(directory).map_err(|error| CliError::unreadable(&error))
}
