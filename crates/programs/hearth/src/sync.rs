//! `hearth sync`: shows how the files of `files::` differ between the nodes, and copies those of this node to the others.

use crate::connection::{RESPONSE_TIMEOUT, run_on_node};
use crate::error::{CliError, Exit};
use crate::output::{ask_confirmation, write_stdout};
use crate::status::{fetch_status, find_group};
use clap::Args;
use hearth_api::{
    CopyOptions, DifferenceKind, FileDifference, FileOperation, FileResult, GroupView, SharedOperation, SharedResult,
    Status,
};
use hearth_display::sanitize;
use std::path::Path;
use std::time::Duration;

/// The time limit for a copy to one node. The daemon gives up sooner if that node stops responding.
const COPY_TIMEOUT: Duration = Duration::from_secs(3600);

#[derive(Debug, Args)]
pub(crate) struct SyncOptions {
    /// The group, or a part of its name [default: all that have `files::`]
    group: Option<String>,
    /// Only compare and copy this file or directory
    #[arg(long, value_name = "PATH")]
    only: Option<String>,
    /// Only show the differences; exit with 1 if there are any
    #[arg(long, short = 'n', conflicts_with = "yes")]
    dry_run: bool,
    /// Also delete the files that this node does not have
    #[arg(long)]
    delete: bool,
    /// Also overwrite files that are newer on another node
    #[arg(long)]
    force: bool,
    /// Do not ask for confirmation
    #[arg(long, short)]
    yes: bool,
}

/// The differences in the files of one group between this node and one peer.
struct PeerDifferences<'a> {
    group: &'a GroupView,
    peer: &'a str,
    differences: Vec<FileDifference>,
    /// The number that identifies the compared files.
    identity: u64,
}

fn run_shared(
    socket: &Path,
    status: &Status,
    group: &GroupView,
    operation: SharedOperation,
) -> Result<SharedResult, CliError> {
    match run_on_node(socket, &status.local, FileOperation::Shared(group.id.clone(), operation), COPY_TIMEOUT)? {
        Ok(FileResult::Shared(result)) => Ok(result),
        other => Err(CliError::new(Exit::Error, other.err().unwrap_or_else(|| "hearthd has another version".into()))),
    }
}

impl SyncOptions {
    fn copy_options(&self) -> CopyOptions {
        let only = self.only.as_ref().map(|path| path.trim_end_matches('/').to_owned());
        CopyOptions { only, deletes: self.delete, is_forced: self.force }
    }
}

/// Returns the line that shows a difference, and what a copy would destroy.
fn describe(difference: &FileDifference, local: &str, peer: &str, options: &SyncOptions) -> String {
    let effect = match difference.kind {
        DifferenceKind::OnlyOnPeer if options.delete => ", and will be deleted".into(),
        _ if difference.replaces_link => format!("; a copy replaces the link on {peer} with a regular file"),
        _ => String::new(),
    };
    format!("  {}{effect}\n", sanitize(&difference.describe(local, peer)))
}

/// Compares every group with every peer that is online, and prints the differences. The exit code shows whether a node was left out.
fn compare<'a>(
    socket: &Path,
    status: &'a Status,
    options: &SyncOptions,
) -> Result<(Vec<PeerDifferences<'a>>, Exit), CliError> {
    let Ok(FileResult::Groups(shared)) =
        run_on_node(socket, &status.local, FileOperation::SharingGroups, RESPONSE_TIMEOUT)?
    else {
        return Err(CliError::new(Exit::Error, "hearthd has another version").help("restart it after an upgrade"));
    };
    let named = options.group.as_ref().map(|name| find_group(status, name)).transpose()?;
    let groups =
        status.groups.iter().filter(|group| shared.contains(&group.id) && named.is_none_or(|it| it.id == group.id));
    let groups = Vec::from_iter(groups);
    if groups.is_empty() {
        let subject = named.map_or("no group names".into(), |group| format!("{} names no", group.label()));
        return Err(CliError::new(Exit::Error, format!("{subject} files that this node shares"))
            .help("add a word such as files::/etc/nginx to the group's line in haresources, and run `hearth apply`"));
    }

    let (mut compared, mut exit, copy) = (Vec::new(), Exit::Success, options.copy_options());
    for node in status.nodes.iter().filter(|node| !node.local && !node.witness) {
        let peer = node.name.as_str();
        for group in &groups {
            let offline =
                CliError::new(Exit::Negative, format!("{peer} is offline; run `hearth sync` again when it is back"));
            let result = node.online.then(|| run_shared(socket, status, group, SharedOperation::Compare(peer.into())));
            match result.unwrap_or(Err(offline)) {
                Ok(SharedResult::Differences(mut differences, identity)) => {
                    differences.retain(|difference| copy.covers(difference));
                    let lines = differences.iter().map(|it| describe(it, &status.local, peer, options));
                    let verdict = if differences.is_empty() { "are equal on" } else { "differ from those on" };
                    let end = if differences.is_empty() { "." } else { ":" };
                    write_stdout(&format!(
                        "The files of {} {verdict} {peer}{end}\n{}",
                        sanitize(group.label()),
                        lines.collect::<String>()
                    ))?;
                    compared.push(PeerDifferences { group, peer, differences, identity });
                }
                Ok(_) => {
                    _ = write_stdout(&format!("{peer} does not share the files of {}.\n", sanitize(group.label())))?
                }
                Err(error) => {
                    error.print("hearth");
                    exit = if exit == Exit::Error { exit } else { error.exit };
                }
            }
        }
    }
    Ok((compared, exit))
}

/// Exits with 0 only if the files are equal on all nodes afterwards.
pub(crate) fn run(socket: &Path, options: &SyncOptions) -> Result<Exit, CliError> {
    if let Some(path) =
        options.only.as_ref().filter(|path| !path.starts_with('/') || !(options.delete || Path::new(path).exists()))
    {
        return Err(CliError::new(
            Exit::Usage,
            format!("--only needs the full path of a file on this node, and not {path}"),
        ));
    }
    let status = fetch_status(socket, RESPONSE_TIMEOUT)?;
    let ((mut compared, mut exit), copy) = (compare(socket, &status, options)?, options.copy_options());
    let all = || compared.iter().flat_map(|it| it.differences.iter().map(|difference| (it.peer, difference)));
    let is_copied = |difference: &FileDifference| copy.ends(difference);
    if exit == Exit::Success && all().any(|(_, difference)| options.dry_run || !is_copied(difference)) {
        exit = Exit::Negative;
    }
    if options.dry_run {
        return Ok(exit);
    }
    if let Some((peer, newer)) =
        all().find(|(_, difference)| difference.is_newer_on_peer == Some(true) && !options.force)
    {
        return Err(CliError::new(
            Exit::Error,
            format!("nothing was copied, because {} is newer on {peer}", newer.path),
        )
        .help(format!(
            "run `hearth sync` on {peer} instead; or copy one path with --only, or overwrite with --force"
        )));
    }
    if !options.delete && all().any(|(_, difference)| difference.kind == DifferenceKind::OnlyOnPeer) {
        write_stdout("Files that only another node has are left alone. To remove them, add --delete.\n")?;
    }
    compared.retain(|it| it.differences.iter().any(is_copied));
    if compared.is_empty() {
        return Ok(exit);
    }
    let verb =
        format!("Copy the files of {}{}", status.local, if options.delete { ", and delete the others" } else { "" });
    if !options.yes && !ask_confirmation(&verb)? {
        return Err(CliError::new(Exit::Negative, "nothing was copied").help("to copy without a question, add --yes"));
    }

    for PeerDifferences { group, peer, identity, .. } in &compared {
        match run_shared(socket, &status, group, SharedOperation::Copy(peer.to_string(), copy.clone(), *identity)) {
            Ok(SharedResult::Done(kept)) => {
                let kept =
                    kept.map(|path| format!(" Its old ones are kept in {}.", sanitize(&path))).unwrap_or_default();
                write_stdout(&format!(
                    "{peer} has the new files of {}, and has passed the tests.{kept}\n",
                    sanitize(group.label())
                ))?;
            }
            result => {
                result
                    .err()
                    .unwrap_or_else(|| CliError::new(Exit::Error, format!("{peer} no longer shares the files")))
                    .print("hearth");
                exit = Exit::Error;
            }
        }
    }
    // The status should not show the old difference after this command.
    for node in status.nodes.iter().filter(|node| node.online && !node.witness) {
        let _ = run_on_node(socket, &node.name, FileOperation::TestReadiness, COPY_TIMEOUT);
    }
    Ok(exit)
}
