//! `hearth status --all-clusters`: one line for each cluster, worst first.

use super::{SSH_OPTIONS, SshHost, ssh_program};
use crate::error::{CliError, Exit};
use crate::output::write_stdout;
use anyhow::{Context, anyhow};
use hearth_api::{Health, Status};
use hearth_display::{OutputStyle, Page, Tone};
use hearth_runtime::files::read_text;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;
use tokio::process::Command;
use tokio::task::JoinSet;
use tokio::time::timeout;

/// The time for which one node may stay silent before the next node is queried as well.
const NEXT_NODE_QUERY_DELAY: Duration = Duration::from_secs(2);
/// The time limit for one node. A host that is frozen, or whose disk hangs, may never respond.
const QUERY_TIMEOUT: Duration = Duration::from_secs(12);

/// The status of one cluster.
#[derive(Debug)]
struct ClusterRow {
    name: String,
    /// The host that responded; empty if none did.
    host: String,
    /// The health of the cluster, which is `unknown` if no node responded.
    health: Health,
    is_planned: bool,
    summary: String,
}

/// Queries all clusters in the file in parallel.
///
/// # Errors
/// Fails if the file is missing or invalid.
pub(crate) fn run(file: Option<&Path>, json: bool, exit_code: bool, style: &OutputStyle) -> Result<Exit, CliError> {
    let clusters = read_clusters(&file.map_or_else(default_clusters_file, Path::to_owned))?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| CliError::new(Exit::Error, format!("cannot query the clusters: {error}")))?;
    let mut rows = runtime.block_on(async {
        clusters.into_iter().map(|(name, hosts)| query_cluster(name, hosts)).collect::<JoinSet<_>>().join_all().await
    });

    rows.sort_by(|a, b| (health_rank(&a.health), &a.name).cmp(&(health_rank(&b.health), &b.name)));
    write_stdout(&if json { render_json(&rows) } else { render_table(&rows, style) })?;

    Ok(match rows.first().map(|row| health_rank(&row.health)) {
        Some(0 | 1) if exit_code => Exit::Error,
        Some(2) if exit_code => Exit::Negative,
        _ => Exit::Success,
    })
}

/// Returns a sort key that is lower for worse health. A cluster that does not respond may have failed, so it ranks next
/// to a failed one.
fn health_rank(health: &Health) -> u8 {
    match health {
        Health::Ok => 3,
        Health::Degraded => 2,
        Health::Failed => 0,
        _ => 1,
    }
}

/// Returns the path of the user's list of clusters if it exists, and otherwise that of the system-wide list.
fn default_clusters_file() -> PathBuf {
    let home = std::env::var_os("HOME").map(|home| Path::new(&home).join(".config"));
    let user_file = std::env::var_os("XDG_CONFIG_HOME")
        .map(PathBuf::from)
        .or(home)
        .map(|directory| directory.join("hearth/clusters"));
    user_file.filter(|file| file.symlink_metadata().is_ok()).unwrap_or_else(|| "/etc/ha.d/clusters".into())
}

fn read_clusters(file: &Path) -> Result<Vec<(String, Vec<SshHost>)>, CliError> {
    let unusable = |reason: &str| {
        CliError::new(Exit::Configuration, format!("the list of clusters cannot be read: {}: {reason}", file.display()))
            .help("write one line for each cluster: its name, then the ssh host names of its nodes, such as")
            .help("shop web1.example.org web2.example.org")
    };
    let text =
        read_text(file).map_err(|error| unusable(&error.to_string()))?.ok_or_else(|| unusable("no such file"))?;

    let mut clusters = Vec::new();
    for (index, line) in text.lines().enumerate() {
        let invalid =
            |text: &str| CliError::new(Exit::Configuration, format!("{}:{}: {text}", file.display(), index + 1));
        let line = line.split('#').next().unwrap_or_default();
        if line.contains(char::REPLACEMENT_CHARACTER) {
            return Err(invalid("this line is not UTF-8 text").help("other encodings are allowed in comments only"));
        }
        if let Some(character) = hearth_config::find_invisible(line) {
            let text = format!("this line contains the invisible character U+{:04X}", u32::from(character));
            return Err(invalid(&text).help("delete the line and type it again"));
        }

        let mut words = line.split_whitespace();
        let Some(name) = words.next() else { continue };
        let hosts = words.map(SshHost::new).collect::<Result<Vec<_>, _>>().map_err(|error| invalid(&error.text))?;
        if hosts.is_empty() {
            return Err(invalid(&format!("{name} has no nodes")).help("list its nodes after its name"));
        }
        clusters.push((name.to_owned(), hosts));
    }
    if clusters.is_empty() { Err(unusable("it lists no cluster")) } else { Ok(clusters) }
}

/// Returns the status of a cluster from the first of its nodes that responds.
async fn query_cluster(name: String, hosts: Vec<SshHost>) -> ClusterRow {
    let (mut hosts, mut queries, mut errors) = (hosts.into_iter(), JoinSet::new(), Vec::new());
    loop {
        if let Some(host) = hosts.next() {
            queries.spawn(query_node(host));
        }
        match timeout(NEXT_NODE_QUERY_DELAY, queries.join_next()).await {
            Ok(Some(Ok(Ok((host, status))))) => {
                return ClusterRow {
                    name,
                    host: host.0,
                    is_planned: status.is_planned_work(),
                    health: status.health,
                    summary: status.summary,
                };
            }
            Ok(Some(Ok(Err(error)))) => errors.push(format!("{error:#}")),
            Ok(Some(Err(error))) => errors.push(error.to_string()),
            Ok(None) => {
                return ClusterRow {
                    name,
                    host: String::new(),
                    is_planned: false,
                    health: "unknown".into(),
                    summary: errors.join("; "),
                };
            }
            Err(_) => {}
        }
    }
}

/// Queries the status from one node. ssh runs in batch mode, because nobody could answer the prompts of so many
/// parallel connections.
async fn query_node(host: SshHost) -> anyhow::Result<(SshHost, Status)> {
    let mut command = Command::new(ssh_program());
    command.args(SSH_OPTIONS).args(["-o", "BatchMode=yes", "--", host.name(), "hearth status --json"]);
    let output = timeout(QUERY_TIMEOUT, command.stdin(Stdio::null()).kill_on_drop(true).output()).await;
    let output = output.map_err(|_| anyhow!("{} did not respond within {} s", host.name(), QUERY_TIMEOUT.as_secs()))?;
    let output = output.map_err(|error| super::spawn_error(&error))?;

    if output.status.success() {
        // The login shell may have printed a banner, with braces of its own.
        let text = String::from_utf8_lossy(&output.stdout);
        let status = text.match_indices('{').find_map(|(start, _)| serde_json::from_str(&text[start..]).ok());
        let status = status.map_or_else(|| serde_json::from_str(&text), Ok);
        return status.map(|status| (host.clone(), status)).with_context(|| host.name().to_owned());
    }
    // The first line describes the error, and the others the remedy.
    let reason = String::from_utf8_lossy(&output.stderr);
    let reason = reason.trim().lines().next().unwrap_or("no response").trim_start_matches("hearth: ");
    Err(anyhow!("{}: {reason}", host.name()))
}

fn render_table(rows: &[ClusterRow], style: &OutputStyle) -> String {
    let width = rows.iter().map(|row| row.name.chars().count()).max().unwrap_or(0);
    let mut page = Page::new(style);
    for row in rows {
        let tone = [Tone::Bad, Tone::Bad, Tone::Warn, Tone::Good][usize::from(health_rank(&row.health))];
        let (tone, state) = if row.is_planned { (Tone::Warn, "planned") } else { (tone, row.health.as_str()) };
        page.push(&format!("{:width$}  ", row.name)).push_styled(tone, &format!("{state:8}"));
        page.push(&format!("  {}", row.summary)).end_line();
    }
    page.text().to_owned()
}

fn render_json(rows: &[ClusterRow]) -> String {
    // JSON of `hearth status --all-clusters --json`: `[]`
    // * `health`: `unknown` if no node responded.
    let row = |row: &ClusterRow| serde_json::json!({"cluster": row.name, "node": row.host, "health": row.health, "summary": row.summary});
    format!("{:#}\n", serde_json::Value::from(rows.iter().map(row).collect::<Vec<_>>()))
}
