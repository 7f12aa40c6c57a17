//! Replaces the local data with a new copy of the primary.

use crate::files;
use crate::instance::{DATA_LOCK, Instance};
use crate::session::Source;
use anyhow::{Context, ensure};
use hearth_types::NodeName;
use std::fs;
use std::path::PathBuf;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The time to wait for the lock, and for a primary that has only just started.
const WAIT_TIMEOUT: Duration = Duration::from_secs(30);
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// Copies the data of `primary` for the resource with the arguments `args`, and shows the progress on standard error. Returns
/// the new path of the old data, if there was any. This process continues as the user `postgres`.
///
/// # Errors
/// The copy has failed. The old data is then unchanged.
pub fn rebuild(
    node: &NodeName,
    args: &[String],
    primary: (&NodeName, &[String]),
    password: &str,
) -> anyhow::Result<Option<PathBuf>> {
    crate::become_system_user()?;
    crate::new_runtime()?.block_on(async {
        let instance = Instance::locate(node, args).await?;
        let source = retry(async || Source::connect(&instance, primary, password).await).await?;
        let _lock =
            retry(async || instance.try_lock(DATA_LOCK)?.context("a rewind or another copy is in progress")).await?;
        ensure!(!instance.is_running_as_primary(), "PostgreSQL is running as a primary on this node");
        replace_data(&instance, &source, password).await
    })
}

async fn retry<T>(attempt: impl AsyncFn() -> anyhow::Result<T>) -> anyhow::Result<T> {
    let deadline = Instant::now() + WAIT_TIMEOUT;
    loop {
        match attempt().await {
            Err(_) if Instant::now() < deadline => sleep(RETRY_INTERVAL).await,
            result => return result,
        }
    }
}

async fn replace_data(instance: &Instance, source: &Source, password: &str) -> anyhow::Result<Option<PathBuf>> {
    let device = |path: &std::path::Path| nix::sys::stat::stat(path).map(|status| status.st_dev).ok();
    let is_mount_point = device(&instance.data).is_some_and(|own| Some(own) != instance.data.parent().and_then(device));
    ensure!(
        !is_mount_point,
        "{} is a mount point and cannot be renamed; keep the data in a directory below it",
        instance.data.display()
    );
    instance.shut_down().await?;

    // Only an interrupted copy has this name, and no server has ever used it.
    let copy = instance.sibling("incomplete");
    if copy.exists() {
        fs::remove_dir_all(&copy)?;
    }
    let mut command = instance.command("pg_basebackup");
    command.args(["--progress", "--checkpoint=fast", "--no-manifest", "--dbname", &source.conninfo, "-D"]).arg(&copy);
    let status = command.env("PGPASSWORD", password).status().await.context("cannot run pg_basebackup")?;
    ensure!(status.success(), "pg_basebackup has failed, and the old data is unchanged");
    files::write_if_changed(&copy.join("standby.signal"), b"")?;

    let has_data = fs::read_dir(&instance.data).is_ok_and(|mut entries| entries.next().is_some());
    let kept =
        has_data.then(|| instance.sibling(&format!("old-{}", jiff::Timestamp::now().strftime("%Y%m%dT%H%M%SZ"))));
    if let Some(kept) = &kept {
        fs::rename(&instance.data, kept).with_context(|| format!("cannot rename {}", instance.data.display()))?;
    }
    fs::rename(&copy, &instance.data)?;
    files::sync_parent(&instance.data)?;
    files::remove(&instance.rewind_marker())?;
    Ok(kept)
}
