//! The programs that agents, DRBD and dlm call to query the cluster. They are links to `hearth` in a directory that
//! only agents have in their path. Any programs that Pacemaker has installed on the node are left unchanged.

use std::io;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

const TOOL_NAMES: [&str; 19] = [
    "attrd_updater",
    "cibadmin",
    "crm_attribute",
    "crm_diff",
    "crm_failcount",
    "crm_master",
    "crm_mon",
    "crm_node",
    "crm_resource",
    "crm_simulate",
    "crm_standby",
    "crm_ticket",
    "crm_verify",
    "crmadmin",
    "dlm-fence",
    "drbd-fence-peer",
    "drbd-unfence-peer",
    "pacemakerd",
    "stonith_admin",
];
/// The directories in which `hearth` is searched if it is not next to this program.
const SEARCH_DIRECTORIES: [&str; 4] = ["/usr/bin", "/usr/local/bin", "/usr/sbin", "/usr/local/sbin"];

/// Creates or repairs the directory of links, and returns its path. Returns `None` if `hearth` is not installed or the
/// directory cannot be created. Agents then run without these tools.
pub(crate) fn prepare_tool_directory(run: &Path) -> Option<PathBuf> {
    let program_directory = std::env::current_exe().ok().and_then(|path| Some(path.parent()?.to_owned()));
    let candidates = program_directory.into_iter().chain(SEARCH_DIRECTORIES.map(PathBuf::from));
    let Some(hearth) = candidates.map(|directory| directory.join("hearth")).find(|path| path.is_file()) else {
        tracing::warn!("agents cannot query the cluster: there is no program `hearth` beside hearthd or in /usr/bin");
        return None;
    };

    let directory = run.join("sbin");
    match create_links(&directory, &hearth) {
        Ok(()) => Some(directory),
        Err(error) => {
            tracing::warn!("agents cannot query the cluster: {}: {error}", directory.display());
            None
        }
    }
}

fn create_links(directory: &Path, hearth: &Path) -> io::Result<()> {
    std::fs::create_dir_all(directory)?;
    for name in TOOL_NAMES {
        let path = directory.join(name);
        if std::fs::read_link(&path).is_ok_and(|target| target == hearth) {
            continue;
        }
        match std::fs::remove_file(&path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => symlink(hearth, &path)?,
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Harm: after an update has moved `hearth` to another directory, agents call a program that no longer exists.
    #[test]
    fn tool_links_are_updated_when_the_program_moves() {
        let directory = tempfile::tempdir().unwrap();
        let sbin = directory.path().join("sbin");
        for location in ["old", "new", "new"] {
            let hearth = directory.path().join(location);
            create_links(&sbin, &hearth).unwrap();
            assert!(TOOL_NAMES.iter().all(|name| std::fs::read_link(sbin.join(name)).unwrap() == hearth));
        }
    }
}
