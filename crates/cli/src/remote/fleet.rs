//! `hearth status --all-clusters`: one line for each cluster, worst first.

use super::{Host, OPTIONS, ssh};
use crate::page::{Look, Page, Tone, write_out};
use crate::trouble::{Exit, Trouble};
use hearth_control::{Health, Status};
use hearth_runtime::files::read_text;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;
use tokio::process::Command;
use tokio::task::JoinSet;
use tokio::time::timeout;

/// A node that has said nothing for so long is not waited for alone: the next one is asked, too.
const HEAD_START: Duration = Duration::from_secs(2);
/// Nobody is waited for longer: a frozen machine, or one whose disk hangs, may never answer.
const PATIENCE: Duration = Duration::from_secs(12);

/// One cluster and what it answered.
#[derive(Debug)]
struct Row {
    name: String,
    /// Who answered.
    host: String,
    /// `unknown`: nobody did.
    health: Health,
    summary: String,
}

/// Asks all clusters of the file at once.
///
/// # Errors
/// There is no such file, or it is wrong.
pub(crate) fn run(file: Option<&Path>, json: bool, exit_code: bool, look: &Look) -> Result<Exit, Trouble> {
    let clusters = read(&file.map_or_else(default_file, Path::to_owned))?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| Trouble::new(Exit::Error, format!("cannot query the clusters: {error}")))?;
    let mut rows = runtime.block_on(async {
        clusters.into_iter().map(|(name, hosts)| ask(name, hosts)).collect::<JoinSet<_>>().join_all().await
    });
    rows.sort_by(|a, b| (rank(&a.health), &a.name).cmp(&(rank(&b.health), &b.name)));
    write_out(&if json { as_json(&rows) } else { table(&rows, look) })?;
    Ok(match rows.first().map(|row| rank(&row.health)) {
        Some(0 | 1) if exit_code => Exit::Error,
        Some(2) if exit_code => Exit::False,
        _ => Exit::Done,
    })
}

/// The worse, the lower. Who does not answer may have failed.
fn rank(health: &Health) -> u8 {
    match health {
        Health::Ok => 3,
        Health::Degraded => 2,
        Health::Failed => 0,
        _ => 1,
    }
}

/// The user's own list if there is one, else that of the machine.
fn default_file() -> PathBuf {
    let home = std::env::var_os("HOME").map(|home| Path::new(&home).join(".config"));
    let own =
        std::env::var_os("XDG_CONFIG_HOME").map(PathBuf::from).or(home).map(|folder| folder.join("hearth/clusters"));
    own.filter(|file| file.symlink_metadata().is_ok()).unwrap_or_else(|| "/etc/ha.d/clusters".into())
}

fn read(file: &Path) -> Result<Vec<(String, Vec<Host>)>, Trouble> {
    let unusable = |reason: &str| {
        Trouble::new(Exit::Configuration, format!("the list of clusters cannot be read: {}: {reason}", file.display()))
            .help("write one line for each cluster: its name, then the ssh host names of its nodes, such as")
            .help("shop web1.example.org web2.example.org")
    };
    let text =
        read_text(file).map_err(|error| unusable(&error.to_string()))?.ok_or_else(|| unusable("no such file"))?;
    let mut clusters = Vec::new();
    for (at, line) in text.lines().enumerate() {
        let invalid = |text: &str| Trouble::new(Exit::Configuration, format!("{}:{}: {text}", file.display(), at + 1));
        let line = line.split('#').next().unwrap_or_default();
        if line.contains(char::REPLACEMENT_CHARACTER) {
            return Err(invalid("this line is not UTF-8 text").help("other encodings are allowed in comments only"));
        }
        if let Some(character) = hearth_config::invisible(line) {
            let text = format!("this line contains the invisible character U+{:04X}", u32::from(character));
            return Err(invalid(&text).help("delete the line and type it again"));
        }
        let mut words = line.split_whitespace();
        let Some(name) = words.next() else { continue };
        let hosts = words.map(Host::new).collect::<Result<Vec<_>, _>>().map_err(|trouble| invalid(&trouble.text))?;
        if hosts.is_empty() {
            return Err(invalid(&format!("{name} has no nodes")).help("list its nodes after its name"));
        }
        clusters.push((name.to_owned(), hosts));
    }
    if clusters.is_empty() { Err(unusable("it lists no cluster")) } else { Ok(clusters) }
}

/// The first node that answers speaks for its cluster.
async fn ask(name: String, hosts: Vec<Host>) -> Row {
    let (mut hosts, mut asked, mut silent) = (hosts.into_iter(), JoinSet::new(), Vec::new());
    loop {
        if let Some(host) = hosts.next() {
            asked.spawn(status(host));
        }
        match timeout(HEAD_START, asked.join_next()).await {
            Ok(Some(Ok(Ok((host, status))))) => {
                return Row { name, host: host.0, health: status.health, summary: status.summary };
            }
            Ok(Some(Ok(Err(trouble)))) => silent.push(trouble),
            Ok(Some(Err(error))) => silent.push(error.to_string()),
            Ok(None) => return Row { name, host: String::new(), health: "unknown".into(), summary: silent.join("; ") },
            Err(_) => {}
        }
    }
}

/// What a node says of its cluster, or why it says nothing. There is nobody here to answer questions of so many ssh.
async fn status(host: Host) -> Result<(Host, Status), String> {
    let mut command = Command::new(ssh());
    command.args(OPTIONS).args(["-o", "BatchMode=yes", "--", host.name(), "hearth status --json"]);
    let output = timeout(PATIENCE, command.stdin(Stdio::null()).kill_on_drop(true).output()).await;
    let output = output.map_err(|_| format!("{} did not respond within {} s", host.name(), PATIENCE.as_secs()))?;
    let output = output.map_err(|error| super::not_started(&error).text)?;
    if output.status.success() {
        let status = serde_json::from_slice(&output.stdout);
        return status.map(|status| (host.clone(), status)).map_err(|error| format!("{}: {error}", host.name()));
    }
    // The first line says what is wrong, the others the way out.
    let said = String::from_utf8_lossy(&output.stderr);
    let said = said.trim().lines().next().unwrap_or("no response").trim_start_matches("hearth: ");
    Err(format!("{}: {said}", host.name()))
}

fn table(rows: &[Row], look: &Look) -> String {
    let widest = rows.iter().map(|row| row.name.chars().count()).max().unwrap_or(0);
    let mut page = Page::new(look);
    for row in rows {
        let tone = [Tone::Bad, Tone::Bad, Tone::Warn, Tone::Good][usize::from(rank(&row.health))];
        page.put(&format!("{:widest$}  ", row.name)).tone(tone, &format!("{:8}", row.health));
        page.put(&format!("  {}", row.summary)).end();
    }
    page.text().to_owned()
}

fn as_json(rows: &[Row]) -> String {
    let row = |row: &Row| serde_json::json!({"cluster": row.name, "node": row.host, "health": row.health, "summary": row.summary});
    format!("{:#}\n", serde_json::Value::from(rows.iter().map(row).collect::<Vec<_>>()))
}
