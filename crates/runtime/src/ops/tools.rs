//! Programs that agents, DRBD and dlm call to speak with the cluster: a folder of links to `hearth`, which only agents are shown. Pacemaker's
//! own ones may lie on the machine and are left as they are.

use std::io;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

const NAMES: [&str; 19] = [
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
/// Where `hearth` may lie, if not beside this program.
const PLACES: [&str; 4] = ["/usr/bin", "/usr/local/bin", "/usr/sbin", "/usr/local/sbin"];

/// Makes the folder, or puts it right. None: there is no `hearth` here, or no folder can be made; agents do without.
pub(crate) fn folder(run: &Path) -> Option<PathBuf> {
    let own = std::env::current_exe().ok().and_then(|path| Some(path.parent()?.to_owned()));
    let places = own.into_iter().chain(PLACES.map(PathBuf::from));
    let Some(hearth) = places.map(|folder| folder.join("hearth")).find(|path| path.is_file()) else {
        tracing::warn!("agents cannot query the cluster: there is no program `hearth` beside hearthd or in /usr/bin");
        return None;
    };
    let folder = run.join("sbin");
    match link(&folder, &hearth) {
        Ok(()) => Some(folder),
        Err(error) => {
            tracing::warn!("agents cannot query the cluster: {}: {error}", folder.display());
            None
        }
    }
}

fn link(folder: &Path, hearth: &Path) -> io::Result<()> {
    std::fs::create_dir_all(folder)?;
    for name in NAMES {
        let path = folder.join(name);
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

    /// Harm: after an update in another folder agents call a program that is gone.
    #[test]
    fn links_follow_the_program() {
        let folder = tempfile::tempdir().unwrap();
        let sbin = folder.path().join("sbin");
        for place in ["old", "new", "new"] {
            let hearth = folder.path().join(place);
            link(&sbin, &hearth).unwrap();
            assert!(NAMES.iter().all(|name| std::fs::read_link(sbin.join(name)).unwrap() == hearth));
        }
    }
}
