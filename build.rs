//! Passes the commit of the sources to `hearth` and `hearthd`.
//!
//! Sets `HEARTH_BUILD_COMMIT`, which is empty if the commit is unknown, and `HEARTH_BUILD_VERSION` for `--version`. No
//! library depends on this script, so a new commit recompiles none of them.

use std::path::Path;
use std::process::Command;

/// The commit of a source archive. `git archive` fills it in, as `.gitattributes` requests.
const ARCHIVED_COMMIT: &str = "$Format:%H$";

/// The length of the abbreviated commit id. It is fixed, because git's own abbreviation differs between clones.
const COMMIT_DIGITS: usize = 8;

fn main() {
    println!("cargo::rerun-if-env-changed=HEARTH_COMMIT");
    let commit = std::env::var("HEARTH_COMMIT").ok().or_else(archived_commit).or_else(checked_out_commit);
    let commit: String = commit.unwrap_or_default().chars().take(COMMIT_DIGITS).collect();

    if !commit.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        println!("cargo::error=HEARTH_COMMIT must be a hexadecimal commit id, or empty");
        return;
    }

    let suffix = if commit.is_empty() { String::new() } else { format!(" ({commit})") };
    println!("cargo::rustc-env=HEARTH_BUILD_COMMIT={commit}");
    println!("cargo::rustc-env=HEARTH_BUILD_VERSION={}{suffix}", env!("CARGO_PKG_VERSION"));
}

fn archived_commit() -> Option<String> {
    (!ARCHIVED_COMMIT.starts_with('$')).then(|| ARCHIVED_COMMIT.to_owned())
}

/// Returns the commit id of `HEAD`, and tells cargo to rerun this script when `HEAD` changes.
fn checked_out_commit() -> Option<String> {
    let branch = run_git(&["symbolic-ref", "--quiet", "HEAD"]);
    for name in ["HEAD", "reftable"].into_iter().chain(branch.as_deref()) {
        let path = run_git(&["rev-parse", "--git-path", name])?;
        // Cargo treats a missing file as always changed. A packed branch has no file until its next commit.
        let levels = if name.starts_with("refs/") { usize::MAX } else { 1 };
        if let Some(path) = Path::new(&path).ancestors().take(levels).find(|path| path.exists()) {
            println!("cargo::rerun-if-changed={}", path.display());
        }
    }
    run_git(&["rev-parse", "--verify", "HEAD"])
}

/// Runs git on this directory's own repository, never on one that encloses a copy of the sources.
fn run_git(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").arg("--git-dir=.git").args(arguments).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
