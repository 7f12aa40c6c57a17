//! `hearth promote` and `hearth rebuild`, the two commands for replicated resources.

use crate::commands::run_command;
use crate::connection::RESPONSE_TIMEOUT;
use crate::error::{CliError, Exit};
use crate::output::{ask_confirmation, write_stdout};
use crate::status::fetch_status;
use clap::Args;
use hearth_api::{ReplicationView, Request, Status};
use hearth_display::sanitize;
use hearth_types::NodeName;
use hearth_types::replication::{PASSWORD_FILE, parse_password};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The time for which the command waits for the new primary. The promotion continues afterwards.
const PROMOTION_TIMEOUT: Duration = Duration::from_secs(600);

#[derive(Debug, Args)]
pub(crate) struct PromoteOptions {
    /// The new primary
    node: String,
    #[command(flatten)]
    common: CommonOptions,
}

#[derive(Debug, Args)]
pub(crate) struct RebuildOptions {
    /// Directory of ha.cf and replication-password
    #[arg(short, long, value_name = "DIR", default_value = "/etc/ha.d")]
    directory: PathBuf,
    #[command(flatten)]
    common: CommonOptions,
}

#[derive(Debug, Args)]
struct CommonOptions {
    /// The group or the resource, if several are replicated
    #[arg(long, value_name = "NAME")]
    group: Option<String>,
    /// Do not ask for confirmation
    #[arg(long, short)]
    yes: bool,
}

impl CommonOptions {
    fn select<'a>(&self, status: &'a Status) -> Result<&'a ReplicationView, CliError> {
        let is_named = |view: &&ReplicationView| {
            self.group.as_ref().is_none_or(|name| [&view.group, &view.resource].contains(&name))
        };
        let names = Vec::from_iter(status.replication.iter().map(|view| view.group.as_str())).join(", ");
        match Vec::from_iter(status.replication.iter().filter(is_named))[..] {
            [view] => Ok(view),
            _ if names.is_empty() => Err(CliError::new(Exit::Error, "no resource is replicated yet")
                .help("add replicated::postgresql::DIRECTORY to haresources, and wait until all nodes have joined")),
            _ => Err(CliError::new(Exit::Usage, "name one replicated group with --group")
                .help(format!("the groups are: {names}"))),
        }
    }

    fn confirm(&self, warning: &str, verb: &str) -> Result<(), CliError> {
        write_stdout(&format!("{}\n", sanitize(warning)))?;
        if self.yes || ask_confirmation(verb)? {
            return Ok(());
        }
        Err(CliError::new(Exit::Negative, "not confirmed: nothing was changed").help("in a script, add --yes"))
    }
}

/// Forces a promotion, after stating what may be lost.
pub(crate) fn promote(socket: &Path, options: &PromoteOptions) -> Result<Exit, CliError> {
    let (status, node) = (fetch_status(socket, RESPONSE_TIMEOUT)?, &options.node);
    let view = options.common.select(&status)?;
    // The daemon refuses while a primary is running, so there is nothing to confirm.
    if view.primary.is_none() {
        let warning = format!(
            "{} will continue with the data of {node}. Acknowledged writes that {node} has not received will be missing. \
             The other nodes will keep their data untouched, and will each need `hearth rebuild`.",
            view.group
        );
        options.common.confirm(&warning, "Promote")?;
    }
    run_command(socket, &Request::Promote { resource: view.resource.clone(), node: node.clone() }, PROMOTION_TIMEOUT)
}

/// Replaces the local data with a copy of the primary. The daemon then starts the replica.
pub(crate) fn rebuild(socket: &Path, options: &RebuildOptions) -> Result<Exit, CliError> {
    let status = fetch_status(socket, RESPONSE_TIMEOUT)?;
    let (view, local) = (options.common.select(&status)?, &status.local);
    let refusal = |text: String, help: &str| CliError::new(Exit::Error, text).help(help);
    match view.nodes.iter().find(|replica| replica.node == *local) {
        None => {
            return Err(refusal(
                format!("{local} keeps no copy of {}", view.group),
                "run this command on the node that needs one",
            ));
        }
        Some(_) if view.primary.as_ref() == Some(local) => {
            return Err(refusal(format!("{local} is the primary of {}", view.group), "run this command on a replica"));
        }
        Some(replica) if replica.in_sync => {
            return Err(refusal(
                format!("{local} has every acknowledged write of {}", view.group),
                "to replace its data anyway, drain it first",
            ));
        }
        Some(_) => {}
    }
    let no_primary = || refusal(format!("{} has no primary to copy from", view.group), "see `hearth status`");
    let primary = view.primary.as_ref().ok_or_else(no_primary)?;
    let path = options.directory.join(PASSWORD_FILE);
    let password = std::fs::read_to_string(&path).map_err(|error| {
        refusal(
            format!("cannot read {}: {error}", path.display()),
            "run this command as root, and copy that file from another node",
        )
    })?;

    let warning = format!(
        "{local} will get a new copy of {} from {primary}. Its old data will be kept, so it needs space for both.",
        view.group
    );
    options.common.confirm(&warning, "Rebuild")?;
    let args = Vec::from_iter(view.resource.split("::").skip(1).map(str::to_owned));
    let source = (&NodeName::new(primary), &view.primary_hosts[..]);
    let kept = hearth_postgres::rebuild(&NodeName::new(local), &args, source, parse_password(&password))
        .map_err(|error| refusal(format!("{error:#}"), "fix the cause, then repeat this command"))?;
    let note =
        kept.map(|path| format!(" The old data is in {}; remove it when you no longer need it.", path.display()));
    write_stdout(&format!(
        "The copy is complete, and {local} will be in sync once it has caught up.{}\n",
        note.unwrap_or_default()
    ))?;
    Ok(Exit::Success)
}
