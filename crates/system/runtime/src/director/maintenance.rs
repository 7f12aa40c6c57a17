//! Watches `maintenancedir`. A file in that directory drains the real server that it is named after.

use crate::config::files::LocalEnvironment;
use hearth_config::Environment;
use hearth_director::{RealServerSelector, WeightOverrides};
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Receiver, channel};

/// The watcher of the maintenance directory. It resolves host names in the background.
pub(super) struct MaintenanceWatcher {
    pub(super) directory: Option<PathBuf>,
    config_dir: PathBuf,
    file_names: BTreeSet<String>,
    /// Receives the weights for `names`. Each listing has its own channel, because resolutions finish in any order.
    result: Option<Receiver<WeightOverrides>>,
}

impl MaintenanceWatcher {
    /// Creates a watcher that has no directory yet. Host names are resolved as for the files in the directory `config`.
    pub(super) fn new(config: &Path) -> MaintenanceWatcher {
        MaintenanceWatcher { directory: None, config_dir: config.to_owned(), file_names: BTreeSet::new(), result: None }
    }

    /// Returns weight 0 for each server in maintenance if a new result is available, and otherwise `None`. Must be
    /// called inside the tokio runtime.
    pub(super) fn poll(&mut self) -> Option<WeightOverrides> {
        let entries =
            self.directory.iter().filter_map(|directory| std::fs::read_dir(directory).ok()).flatten().flatten();
        let names: BTreeSet<String> = entries.map(|entry| entry.file_name().to_string_lossy().into_owned()).collect();
        if names != self.file_names {
            self.file_names.clone_from(&names);
            let (sender, receiver) = channel();
            self.result = Some(receiver);
            let config = self.config_dir.clone();
            tokio::task::spawn_blocking(move || {
                let system = LocalEnvironment::new(&config);
                let weights =
                    names.iter().flat_map(|name| resolve_targets(name, &system)).map(|target| (target, 0)).collect();
                // Fails if the directory has changed again, or the process is exiting.
                let _ = sender.send(weights);
            });
        }
        self.result.as_ref()?.try_recv().ok()
    }
}

/// Returns the real servers that a file in the maintenance directory selects. The file name is `HOST` or `HOST:PORT`,
/// where the host is an address or a name.
fn resolve_targets(name: &str, system: &LocalEnvironment) -> Vec<RealServerSelector> {
    if let Some(target) = parse_target(name) {
        return vec![target];
    }
    let port = name.rsplit_once(':').and_then(|(host, port)| Some((host, Some(port.parse().ok()?))));
    let (host, port) = port.unwrap_or((name, None));
    system.resolve(host).unwrap_or_default().into_iter().map(|ip| RealServerSelector { ip, port }).collect()
}

/// Parses `ADDRESS`, `ADDRESS:PORT` or `[ADDRESS]:PORT`.
pub fn parse_target(name: &str) -> Option<RealServerSelector> {
    let with_port =
        name.parse::<SocketAddr>().map(|address| RealServerSelector { ip: address.ip(), port: Some(address.port()) });
    let ip = || name.trim_matches(['[', ']']).parse().ok().map(|ip| RealServerSelector { ip, port: None });
    with_port.ok().or_else(ip)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::mpsc::Sender;

    /// Harm: a slow name server delivers an old listing last, and a server stays drained after its file was removed.
    #[test]
    fn the_result_for_an_outdated_listing_is_discarded() {
        // One thread runs the blocking tasks in order, so the test controls when each result arrives.
        let runtime = tokio::runtime::Builder::new_current_thread().max_blocking_threads(1).build().unwrap();
        let _context = runtime.enter();
        let hold_tasks = || {
            let (release, released) = channel::<()>();
            runtime.spawn_blocking(move || released.recv());
            release
        };
        let run_tasks = |release: Sender<()>| {
            drop(release);
            runtime.block_on(runtime.spawn_blocking(|| ())).unwrap();
        };

        let directory = tempfile::tempdir().unwrap();
        let mut maintenance = MaintenanceWatcher::new(directory.path());
        maintenance.directory = Some(directory.path().to_owned());
        let file = directory.path().join("192.0.2.11");

        std::fs::write(&file, "").unwrap();
        let release = hold_tasks();
        assert_eq!(maintenance.poll(), None);
        run_tasks(release);

        std::fs::remove_file(&file).unwrap();
        let release = hold_tasks();
        assert_eq!(maintenance.poll(), None);
        run_tasks(release);
        assert_eq!(maintenance.poll(), Some(WeightOverrides::new()));
    }
}
