//! `hearth history` and `hearth rollback`.

use super::change::{self, Goal};
use super::cluster::Cluster;
use super::{HistoryOptions, RollbackOptions, diff};
use crate::page::{Look, clean, clean_lines, write_out};
use crate::trouble::{Exit, Trouble};
use hearth_control::ConfigFiles;
use hearth_types::{ConfigVersion, VersionKind};
use std::path::Path;

/// The comment of a rollback, before the number of the version that it restores.
const ROLLBACK_TO: &str = "rollback to version ";

/// Lists the versions, or shows the diff of one.
pub(crate) fn history(socket: &Path, options: &HistoryOptions, look: &Look) -> Result<Exit, Trouble> {
    let cluster = Cluster::open(socket, false)?;
    let versions = &cluster.history.versions;
    let text = match options.version {
        Some(number) => changes(&cluster, find(&cluster, number)?)?,
        None if options.json => format!("{:#}\n", serde_json::json!({ "versions": versions })),
        None if versions.is_empty() => "There are no versions yet. The first change begins the history.\n".to_owned(),
        None => table(versions, look),
    };
    write_out(&text)?;
    Ok(Exit::Done)
}

/// Applies the files of an earlier version again.
pub(crate) fn rollback(socket: &Path, options: &RollbackOptions) -> Result<Exit, Trouble> {
    let cluster = Cluster::open(socket, true)?;
    let (number, files) = match options.version {
        Some(number) => (number, files_of(&cluster, find(&cluster, number)?)?),
        None => previous(&cluster)?,
    };
    change::require_same_nodes(&cluster, &options.how.directory, &files, number)?;
    if !options.how.json {
        write_out(&format!("Returning to version {number}.\n\n"))?;
    }
    let goal = Goal { files, comment: Some(format!("{ROLLBACK_TO}{number}")), is_rollback: true };
    change::run(&cluster, goal, &options.how)
}

fn find<'a>(cluster: &'a Cluster<'_>, number: u64) -> Result<&'a ConfigVersion, Trouble> {
    let found = cluster.history.versions.iter().find(|version| version.number == number);
    found.ok_or_else(|| {
        Trouble::new(Exit::Error, format!("there is no version {number}")).help("`hearth history` lists them")
    })
}

fn files_of(cluster: &Cluster<'_>, version: &ConfigVersion) -> Result<ConfigFiles, Trouble> {
    let missing = || Trouble::new(Exit::Error, format!("no online node has the files of version {}", version.number));
    cluster.fetch(version)?.ok_or_else(missing)
}

/// Returns the version before the latest change that has not been undone.
fn previous(cluster: &Cluster<'_>) -> Result<(u64, ConfigFiles), Trouble> {
    let running = cluster.running(&cluster.history.local)?;
    if !cluster.history.is_current {
        let trouble = Trouble::new(Exit::Error, "the files on this node are not those that the cluster runs");
        return Err(trouble.help("name a version from `hearth history`, or run this on another node"));
    }

    let versions = &cluster.history.versions;
    let was_in_force = |it: &ConfigVersion| it.kind != VersionKind::Step && !it.is_set_aside();
    let mut newest = u64::MAX;
    while let Some(version) = versions.iter().rfind(|it| it.number <= newest && was_in_force(it)) {
        let files = files_of(cluster, version)?;
        let replaces_script = || {
            let checks = cluster.check(&files)?;
            Ok::<_, Trouble>(checks.iter().any(|(_, check)| check.copies.values().any(Option::is_some)))
        };
        if files != running || (!files.referenced.is_empty() && replaces_script()?) {
            return Ok((version.number, files));
        }
        // Skip what a rollback or a revert has undone. A revert has the id of the version that it restores.
        let rolled_back_to = version.comment.strip_prefix(ROLLBACK_TO).and_then(|number| number.parse().ok());
        let original = versions.iter().find(|it| it.id == version.id).map_or(version.number, |it| it.number);
        newest = rolled_back_to.unwrap_or(original).min(version.number.saturating_sub(1));
    }
    Err(Trouble::new(Exit::Error, "there is no earlier version").help("`hearth history` lists the versions"))
}

fn changes(cluster: &Cluster<'_>, version: &ConfigVersion) -> Result<String, Trouble> {
    let earlier = cluster.history.versions.iter().find(|earlier| earlier.number + 1 == version.number);
    let old = earlier.map(|earlier| files_of(cluster, earlier)).transpose()?.unwrap_or_default();
    let old_label = earlier.map_or_else(|| "before".to_owned(), |earlier| format!("version {}", earlier.number));
    let text = diff::unified(&old, &files_of(cluster, version)?, (&old_label, &format!("version {}", version.number)));
    let same = || format!("Version {} has the same configuration files as the one before it.", version.number);
    Ok(format!("{}\n", if text.is_empty() { same() } else { clean_lines(text.trim_end()) }))
}

fn table(versions: &[ConfigVersion], look: &Look) -> String {
    let row = |version: &ConfigVersion| {
        let time = crate::clock::local(version.wall_ms, &look.zone).strftime("%Y-%m-%d %H:%M:%S").to_string();
        let is_saved = version.kind == VersionKind::Saved && version.comment == super::install::UNRECORDED;
        let author = if is_saved {
            format!("(saved from {})", version.node)
        } else {
            format!("{}@{}", version.by, version.node)
        };
        [version.number.to_string(), time, clean(&author).into_owned(), clean(&version.comment).into_owned()]
    };
    let heading = ["VERSION", "TIME", "AUTHOR", "CHANGE"].map(str::to_owned);
    let rows: Vec<[String; 4]> = [heading].into_iter().chain(versions.iter().map(row)).collect();
    let width = rows.iter().map(|row| row[2].chars().count()).max().unwrap_or(0);
    rows.iter()
        .map(|[number, time, author, change]| format!("{number:>7}  {time:19}  {author:width$}  {change}\n"))
        .collect()
}
