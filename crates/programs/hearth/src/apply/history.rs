//! `hearth history`.

use super::cluster::ClusterClient;
use super::{HistoryOptions, diff};
use crate::error::{CliError, Exit};
use crate::output::write_stdout;
use hearth_api::{ConfigFiles, FileOperation, FileResult};
use hearth_display::{OutputStyle, sanitize, sanitize_lines};
use hearth_types::{ConfigVersion, VersionKind};
use std::path::Path;

/// Lists the versions of the configuration, or shows the diff of one version.
pub(crate) fn show_history(socket: &Path, options: &HistoryOptions, style: &OutputStyle) -> Result<Exit, CliError> {
    let cluster = ClusterClient::open(socket, false)?;
    let versions = &cluster.history.versions;
    let text = match options.version {
        Some(number) => version_diff(&cluster, cluster.history.version(number)?)?,
        // JSON of `hearth history --json`
        None if options.json => format!("{:#}\n", serde_json::json!({ "versions": versions })),
        None if versions.is_empty() => "There are no versions yet. The first change begins the history.\n".to_owned(),
        None => version_table(versions, style),
    };
    write_stdout(&text)?;
    Ok(Exit::Success)
}

fn version_files(cluster: &ClusterClient<'_>, version: &ConfigVersion) -> Result<ConfigFiles, CliError> {
    for node in cluster.history.online_nodes() {
        if let Ok(FileResult::Fetched { files, .. }) = cluster.try_run_on(node, FileOperation::Fetch(version.id))? {
            return Ok(files);
        }
    }
    Err(CliError::new(Exit::Error, format!("no online node has the files of version {}", version.number)))
}

fn version_diff(cluster: &ClusterClient<'_>, version: &ConfigVersion) -> Result<String, CliError> {
    let earlier = cluster.history.versions.iter().find(|earlier| earlier.number + 1 == version.number);
    let old = earlier.map(|earlier| version_files(cluster, earlier)).transpose()?.unwrap_or_default();

    let old_label = earlier.map_or_else(|| "before".to_owned(), |earlier| format!("version {}", earlier.number));
    let new_label = format!("version {}", version.number);
    let [old, new] = [old, version_files(cluster, version)?].map(|files| files.for_node(version.node.as_str()));
    let text = diff::unified_diff(&old, &new, (&old_label, &new_label))
        + &diff::script_diffs(&old, &new, (&old_label, &new_label));

    let unchanged_text =
        || format!("Version {} has the same configuration files as the one before it.", version.number);
    Ok(format!("{}\n", if text.is_empty() { unchanged_text() } else { sanitize_lines(text.trim_end()) }))
}

fn version_table(versions: &[ConfigVersion], style: &OutputStyle) -> String {
    let row = |version: &ConfigVersion| {
        let time =
            hearth_display::clock::local_time(version.wall_ms, &style.zone).strftime("%Y-%m-%d %H:%M:%S").to_string();
        let is_saved = version.kind == VersionKind::Saved && version.comment == hearth_runtime::UNRECORDED_COMMENT;
        let author = if is_saved {
            format!("(saved from {})", version.node)
        } else if version.by == "hearthd" {
            // The node of an automatic revert is the one that wrote the restored files.
            version.by.clone()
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
