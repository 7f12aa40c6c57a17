//! `hearth history` and `hearth rollback`.

use super::change::{self, ChangeRequest};
use super::cluster::ClusterClient;
use super::{HistoryOptions, RollbackOptions, diff};
use crate::error::{CliError, Exit};
use crate::output::write_stdout;
use hearth_control::ConfigFiles;
use hearth_display::{OutputStyle, sanitize, sanitize_lines};
use hearth_runtime::ClusterFiles;
use hearth_types::{ConfigVersion, VersionKind};
use std::path::Path;

/// The start of a rollback's comment, which is followed by the number of the restored version.
const ROLLBACK_COMMENT_PREFIX: &str = "rollback to version ";

/// Lists the versions of the configuration, or shows the diff of one version.
pub(crate) fn show_history(socket: &Path, options: &HistoryOptions, style: &OutputStyle) -> Result<Exit, CliError> {
    let cluster = ClusterClient::open(socket, false)?;
    let versions = &cluster.history.versions;
    let text = match options.version {
        Some(number) => version_diff(&cluster, find_version(&cluster, number)?)?,
        None if options.json => format!("{:#}\n", serde_json::json!({ "versions": versions })),
        None if versions.is_empty() => "There are no versions yet. The first change begins the history.\n".to_owned(),
        None => version_table(versions, style),
    };
    write_stdout(&text)?;
    Ok(Exit::Success)
}

/// Applies the files of an earlier version again.
pub(crate) fn roll_back_config(socket: &Path, options: &RollbackOptions) -> Result<Exit, CliError> {
    let cluster = ClusterClient::open(socket, true)?;
    let current = cluster.current_files()?;
    let (number, files) = match options.version {
        Some(number) => (number, files_to_restore(&cluster, &current, find_version(&cluster, number)?)?),
        None => previous_version(&cluster, &current)?,
    };
    change::require_same_nodes(&cluster, &options.change.directory, &files, number)?;

    if !options.change.json {
        write_stdout(&format!("Returning to version {number}.\n\n"))?;
    }
    let comment = Some(format!("{ROLLBACK_COMMENT_PREFIX}{number}"));
    let request = ChangeRequest { files, current, has_added_lines: false, comment, is_rollback: true };
    change::review_and_install(&cluster, request, &options.change)
}

fn find_version<'a>(cluster: &'a ClusterClient<'_>, number: u64) -> Result<&'a ConfigVersion, CliError> {
    let found = cluster.history.versions.iter().find(|version| version.number == number);
    found.ok_or_else(|| {
        CliError::new(Exit::Error, format!("there is no version {number}")).help("`hearth history` lists them")
    })
}

fn version_files(cluster: &ClusterClient<'_>, version: &ConfigVersion) -> Result<ConfigFiles, CliError> {
    let missing = || CliError::new(Exit::Error, format!("no online node has the files of version {}", version.number));
    cluster.fetch_version(version)?.ok_or_else(missing)
}

/// Returns the files of a version, with an ha.cf also for the nodes that were offline when it was made.
fn files_to_restore(
    cluster: &ClusterClient<'_>,
    current: &ClusterFiles,
    version: &ConfigVersion,
) -> Result<ConfigFiles, CliError> {
    let local = cluster.history.local.as_str();
    let author = cluster.online_nodes().find(|node| *node == version.node.as_str()).unwrap_or(local);
    Ok(current.distribute(&version_files(cluster, version)?.for_node(author), author).for_node(local))
}

/// Returns the version before the latest change that has not been undone.
fn previous_version(cluster: &ClusterClient<'_>, current: &ClusterFiles) -> Result<(u64, ConfigFiles), CliError> {
    let (local, running) = &current.running[0];
    let running = current.distribute(running, local);
    if !cluster.history.is_current {
        let error = CliError::new(Exit::Error, "the files on this node are not those that the cluster runs");
        return Err(error.help("name a version from `hearth history`, or run this on another node"));
    }

    let versions = &cluster.history.versions;
    let was_in_force = |version: &ConfigVersion| version.kind != VersionKind::Step && !version.is_superseded();
    let mut max_number = u64::MAX;
    while let Some(version) = versions.iter().rfind(|version| version.number <= max_number && was_in_force(version)) {
        let files = files_to_restore(cluster, current, version)?;
        let replaces_script = || {
            let checks = cluster.check_files(&files)?;
            Ok::<_, CliError>(checks.iter().any(|(_, check)| check.copies.values().any(Option::is_some)))
        };
        if !cluster.is_same_version(&files, &running) || (!files.referenced.is_empty() && replaces_script()?) {
            return Ok((version.number, files));
        }

        // Skip the versions that a rollback or a revert has undone. A revert can be traced because it reuses the id of
        // the version that it restores.
        let rolled_back_to =
            version.comment.strip_prefix(ROLLBACK_COMMENT_PREFIX).and_then(|number| number.parse().ok());
        let first_with_id = versions.iter().find(|entry| entry.id == version.id);
        let original = first_with_id.map_or(version.number, |entry| entry.number);
        max_number = rolled_back_to.unwrap_or(original).min(version.number.saturating_sub(1));
    }
    Err(CliError::new(Exit::Error, "there is no earlier version").help("`hearth history` lists the versions"))
}

fn version_diff(cluster: &ClusterClient<'_>, version: &ConfigVersion) -> Result<String, CliError> {
    let earlier = cluster.history.versions.iter().find(|earlier| earlier.number + 1 == version.number);
    let old = earlier.map(|earlier| version_files(cluster, earlier)).transpose()?.unwrap_or_default();

    let old_label = earlier.map_or_else(|| "before".to_owned(), |earlier| format!("version {}", earlier.number));
    let new_label = format!("version {}", version.number);
    let [old, new] = [old, version_files(cluster, version)?].map(|files| files.for_node(version.node.as_str()));
    let text = diff::unified_diff(&old, &new, (&old_label, &new_label));

    let unchanged_text =
        || format!("Version {} has the same configuration files as the one before it.", version.number);
    Ok(format!("{}\n", if text.is_empty() { unchanged_text() } else { sanitize_lines(text.trim_end()) }))
}

fn version_table(versions: &[ConfigVersion], style: &OutputStyle) -> String {
    let row = |version: &ConfigVersion| {
        let time =
            hearth_display::clock::local_time(version.wall_ms, &style.zone).strftime("%Y-%m-%d %H:%M:%S").to_string();
        let is_saved = version.kind == VersionKind::Saved && version.comment == super::install::UNRECORDED_COMMENT;
        let author = if is_saved {
            format!("(saved from {})", version.node)
        } else {
            format!("{}@{}", version.by, version.node)
        };
        [version.number.to_string(), time, sanitize(&author).into_owned(), sanitize(&version.comment).into_owned()]
    };

    let heading = ["VERSION", "TIME", "AUTHOR", "CHANGE"].map(str::to_owned);
    let rows: Vec<[String; 4]> = [heading].into_iter().chain(versions.iter().map(row)).collect();
    let width = rows.iter().map(|row| row[2].chars().count()).max().unwrap_or(0);
    rows.iter()
        .map(|[number, time, author, change]| format!("{number:>7}  {time:19}  {author:width$}  {change}\n"))
        .collect()
}
