//! `hearth status`: shows the state of the cluster.

use crate::connection::{Connection, RESPONSE_TIMEOUT, next_status, query, reply_error};
use crate::error::{CliError, Exit};
use crate::output::write_stdout;
use crate::remote::fleet;
use clap::Args;
use hearth_api::{GroupView, Health, Reply, Request, RunState, Status};
use hearth_display::status::directors::run_dir;
use hearth_display::status::{StatusFilter, crm_mon_text, directors, find_groups, status_text};
use hearth_display::{OutputStyle, sanitize};
use hearth_runtime::director::director_views;
use std::path::{Path, PathBuf};

#[derive(Debug, Default, Args)]
pub(crate) struct StatusOptions {
    /// Print the status as JSON; with --watch, one line per change
    #[arg(long, short)]
    pub(crate) json: bool,
    /// Show the status again whenever it changes
    #[arg(long, short)]
    pub(crate) watch: bool,
    /// Show only problems
    #[arg(long, short, conflicts_with = "json")]
    pub(crate) failed: bool,
    /// Exit with 0 if the cluster is healthy, 1 if it is degraded, 2 if a resource that should be running is not
    #[arg(long, conflicts_with = "watch")]
    pub(crate) exit_code: bool,
    /// Query every cluster in the --clusters file using ssh, and show one line for each, least healthy first
    #[arg(long, conflicts_with_all = ["watch", "failed"])]
    pub(crate) all_clusters: bool,
    /// File with the list of clusters [default: ~/.config/hearth/clusters, else /etc/ha.d/clusters]
    #[arg(long, value_name = "FILE", requires = "all_clusters")]
    pub(crate) clusters: Option<PathBuf>,
    /// Prints the text in the layout of `crm_mon`.
    #[arg(skip)]
    pub(crate) is_crm_mon: bool,
}

/// Shows the status once, or again at each change.
pub(crate) fn run(socket: &Path, options: &StatusOptions, style: &OutputStyle) -> Result<Exit, CliError> {
    if options.all_clusters {
        return fleet::run(options.clusters.as_deref(), options.json, options.exit_code, style);
    }
    if options.watch {
        return watch_status(socket, options, style);
    }

    let status = fetch_status(socket, RESPONSE_TIMEOUT)?;
    write_stdout(&render_status(&status, options, style)?)?;
    Ok(if options.exit_code { health_exit_code(&status) } else { Exit::Success })
}

#[derive(Debug, Args)]
pub(crate) struct OwnsOptions {
    /// The group, one of its resources, or a unique part of either name
    group: String,
}

/// Exits with 0 if all of the group is running on this node, and with 1 if it is not. Prints only errors.
pub(crate) fn run_owns(socket: &Path, options: &OwnsOptions) -> Result<Exit, CliError> {
    let status = fetch_status(socket, RESPONSE_TIMEOUT)?;
    let group = find_group(&status, &options.group)?;
    // A node that is not online may know only the cluster state from before it was cut off or restarted.
    let is_online = status.nodes.iter().any(|node| node.local && node.online);
    // An enabled member of a running group is stopped only if it was added in maintenance.
    let is_running = status
        .group_members(group)
        .all(|member| member.state == RunState::Started || (group.state == RunState::Started && !member.disabled));
    let is_owner = is_online && is_running && group.node.as_ref() == Some(&status.local);
    Ok(if is_owner { Exit::Success } else { Exit::Negative })
}

/// Queries the status from the daemon, and adds the state of the directors on this node.
pub(crate) fn fetch_status(socket: &Path, timeout: std::time::Duration) -> Result<Status, CliError> {
    let status = query_status(socket, timeout)?;
    Ok(Status { directors: directors::listed_directors(director_views(run_dir(socket))), ..status })
}

/// Queries the status without that of the directors, which may be slow to respond.
pub(crate) fn query_status(socket: &Path, timeout: std::time::Duration) -> Result<Status, CliError> {
    match query(socket, &Request::Status, timeout)? {
        Reply::Status { status } => Ok(*status),
        other => Err(reply_error(&other)),
    }
}

fn watch_status(socket: &Path, options: &StatusOptions, style: &OutputStyle) -> Result<Exit, CliError> {
    let mut connection = Connection::open(socket, &Request::Watch)?;
    let is_interactive = style.is_terminal && !options.json;
    let mut is_first = true;
    loop {
        let (mut status, is_new) = next_status(&mut connection, is_interactive)?;
        if !is_new && !is_interactive {
            continue;
        }

        status.directors = directors::listed_directors(director_views(run_dir(socket)));
        let text = render_status(&status, options, style)?;

        // A terminal is redrawn in place. A file or pipe receives one status after another.
        let prefix = match (is_interactive, is_first || options.json) {
            (true, _) => "\x1b[H\x1b[2J\x1b[3J",
            (false, true) => "",
            (false, false) => "\n",
        };
        if !write_stdout(&format!("{prefix}{text}"))? {
            return Ok(Exit::Success);
        }
        is_first = false;
    }
}

fn render_status(status: &Status, options: &StatusOptions, style: &OutputStyle) -> Result<String, CliError> {
    let part = if options.failed { StatusFilter::Failed } else { StatusFilter::All };
    if options.is_crm_mon && !options.json {
        return Ok(crm_mon_text(status, style));
    }
    if !options.json {
        return Ok(status_text(status, part, style));
    }

    let text = if options.watch { serde_json::to_string(status) } else { serde_json::to_string_pretty(status) };
    text.map(|text| text + "\n")
        .map_err(|error| CliError::new(Exit::Error, format!("cannot encode the output as JSON: {error}")))
}

fn health_exit_code(status: &Status) -> Exit {
    match status.health {
        Health::Ok => Exit::Success,
        Health::Degraded => Exit::Negative,
        // A health value that this version does not know must not count as healthy.
        _ => Exit::Error,
    }
}

/// Returns the only group that matches `name`.
pub(crate) fn find_group<'a>(status: &'a Status, name: &str) -> Result<&'a GroupView, CliError> {
    if let [group] = find_groups(status, name)[..] {
        return Ok(group);
    }
    let names: Vec<_> = status.groups.iter().map(GroupView::label).collect();
    Err(CliError::new(Exit::Usage, format!("`{}` does not match exactly one group", sanitize(name)))
        .help(format!("groups: {}", names.join(", "))))
}
