//! `hearth status`.

use crate::connection::{Connection, PATIENCE, ask, misplaced, next_status};
use crate::lvs::run_folder;
use crate::page::{Look, write_out};
use crate::remote::fleet;
use crate::trouble::{Exit, Trouble};
use crate::view::{Part, directors, status_text};
use clap::Args;
use hearth_control::{Health, Reply, Request, Status};
use hearth_runtime::director::views;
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
    /// Omits the commit from the text, because scripts parse the output of `crm_mon`.
    #[arg(skip)]
    pub(crate) omits_commit: bool,
}

/// Shows the status once, or again at each change.
pub(crate) fn run(socket: &Path, options: &StatusOptions, look: &Look) -> Result<Exit, Trouble> {
    if options.all_clusters {
        return fleet::run(options.clusters.as_deref(), options.json, options.exit_code, look);
    }
    if options.watch {
        return watch(socket, options, look);
    }
    let status = fetch(socket, PATIENCE)?;
    write_out(&shown(&status, options, look)?)?;
    Ok(if options.exit_code { health_exit(&status) } else { Exit::Done })
}

/// The status, once.
pub(crate) fn fetch(socket: &Path, within: std::time::Duration) -> Result<Status, Trouble> {
    match ask(socket, &Request::Status, within)? {
        Reply::Status { mut status } => {
            directors::join(&mut status, views(run_folder(socket)));
            Ok(*status)
        }
        other => Err(misplaced(&other)),
    }
}

fn watch(socket: &Path, options: &StatusOptions, look: &Look) -> Result<Exit, Trouble> {
    let mut connection = Connection::open(socket, &Request::Watch)?;
    let is_seen = look.terminal && !options.json;
    let mut first = true;
    loop {
        let (mut status, is_new) = next_status(&mut connection, is_seen)?;
        if !is_new && !is_seen {
            continue;
        }
        directors::join(&mut status, views(run_folder(socket)));
        let text = shown(&status, options, look)?;
        // A terminal is redrawn in place; a file or pipe gets one status after the other.
        let before = match (is_seen, first || options.json) {
            (true, _) => "\x1b[H\x1b[2J\x1b[3J",
            (false, true) => "",
            (false, false) => "\n",
        };
        if !write_out(&format!("{before}{text}"))? {
            return Ok(Exit::Done);
        }
        first = false;
    }
}

fn shown(status: &Status, options: &StatusOptions, look: &Look) -> Result<String, Trouble> {
    let part = if options.failed { Part::Failed } else { Part::All };
    if options.omits_commit && !options.json {
        return Ok(status_text(&Status { commit: None, ..status.clone() }, part, look));
    }
    if !options.json {
        return Ok(status_text(status, part, look));
    }
    let text = if options.watch { serde_json::to_string(status) } else { serde_json::to_string_pretty(status) };
    text.map(|text| text + "\n")
        .map_err(|error| Trouble::new(Exit::Error, format!("cannot encode the output as JSON: {error}")))
}

fn health_exit(status: &Status) -> Exit {
    match status.health {
        Health::Ok => Exit::Done,
        Health::Degraded => Exit::False,
        // A health that this version does not know is not taken for a good one.
        _ => Exit::Error,
    }
}
