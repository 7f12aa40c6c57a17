//! Watches `maintenancedir`. A file in that directory drains the real server that it is named after.

use super::process::parse_target;
use crate::config::files::System;
use hearth_config::Environment;
use hearth_director::{Target, WeightOverrides};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Receiver, Sender, channel};

/// The watcher of the maintenance directory. It resolves host names in the background.
pub(super) struct Maintenance {
    pub(super) directory: Option<PathBuf>,
    config: PathBuf,
    names: BTreeSet<String>,
    results: (Sender<WeightOverrides>, Receiver<WeightOverrides>),
}

impl Maintenance {
    /// Creates a watcher that has no directory yet. Host names are resolved as for the files in the directory `config`.
    pub(super) fn new(config: &Path) -> Maintenance {
        Maintenance { directory: None, config: config.to_owned(), names: BTreeSet::new(), results: channel() }
    }

    /// Returns weight 0 for each server in maintenance if a new result is available, and otherwise `None`. Must be
    /// called inside the tokio runtime.
    pub(super) fn poll(&mut self) -> Option<WeightOverrides> {
        let entries =
            self.directory.iter().filter_map(|directory| std::fs::read_dir(directory).ok()).flatten().flatten();
        let names: BTreeSet<String> = entries.map(|entry| entry.file_name().to_string_lossy().into_owned()).collect();
        if names != self.names {
            self.names.clone_from(&names);
            let (config, sender) = (self.config.clone(), self.results.0.clone());
            tokio::task::spawn_blocking(move || {
                let system = System::new(&config);
                let weights =
                    names.iter().flat_map(|name| resolve_targets(name, &system)).map(|target| (target, 0)).collect();
                // Fails only when the process is exiting.
                let _ = sender.send(weights);
            });
        }
        self.results.1.try_iter().last()
    }
}

/// Returns the real servers that a file name stands for: `HOST` or `HOST:PORT`, where the host is an address or a name.
fn resolve_targets(name: &str, system: &System) -> Vec<Target> {
    if let Some(target) = parse_target(name) {
        return vec![target];
    }
    let port = name.rsplit_once(':').and_then(|(host, port)| Some((host, Some(port.parse().ok()?))));
    let (host, port) = port.unwrap_or((name, None));
    system.resolve(host).unwrap_or_default().into_iter().map(|ip| Target { ip, port }).collect()
}
