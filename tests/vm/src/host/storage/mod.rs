//! Cluster storage on two Debian guests: DRBD, LVM with NFS and iSCSI, OCFS2 and GFS2.

mod cluster_fs;
mod drbd;
mod holders;
mod lvm;
mod pair;

use super::debian::{self, GuestFile};
use super::image::GuestImage;
use anyhow::Context;
use pair::StoragePair;
use std::time::Instant;

/// A storage scenario.
struct StorageScenario {
    name: &'static str,
    /// True if `/dev/vda` is the same disk in both guests.
    shared_disk: bool,
    /// Shell commands that run at every boot, before hearthd.
    boot_commands: &'static str,
    /// Returns the configuration files, which are the same on both nodes.
    config_files: fn() -> Vec<GuestFile>,
    /// Formats the disks, once, before hearthd starts.
    prepare_disks: fn(&StoragePair) -> anyhow::Result<()>,
    run_steps: fn(&mut StoragePair) -> anyhow::Result<()>,
}

const SCENARIOS: [StorageScenario; 4] = [drbd::SCENARIO, lvm::SCENARIO, cluster_fs::OCFS2, cluster_fs::GFS2];

/// Runs the named scenarios, or all of them, and returns true if all passed.
///
/// # Errors
/// When a name is unknown or the guests cannot be created.
pub fn run(image: &GuestImage, names: &[String]) -> anyhow::Result<bool> {
    let known = SCENARIOS.map(|scenario| scenario.name).join(", ");
    let find = |name: &String| {
        let scenario = SCENARIOS.iter().find(|scenario| scenario.name == name);
        scenario.with_context(|| format!("unknown storage scenario `{name}`; choose from {known}"))
    };
    let scenarios: Vec<&StorageScenario> = match names {
        [] => SCENARIOS.iter().collect(),
        names => names.iter().map(find).collect::<Result<_, _>>()?,
    };

    let root_disk = debian::prepare_root_disk(image)?;
    let mut passed = true;
    for scenario in scenarios {
        println!("--- {}", scenario.name);
        let began = Instant::now();
        let mut pair = StoragePair::boot(image, &root_disk, scenario)?;
        match pair.start_cluster(scenario).and_then(|()| (scenario.run_steps)(&mut pair)) {
            Ok(()) => println!("{}: passed after {} s", scenario.name, began.elapsed().as_secs()),
            Err(error) => {
                eprintln!("{}\n{}: FAILED: {error:#}", pair.failure_report(), scenario.name);
                passed = false;
            }
        }
    }
    Ok(passed)
}

/// Returns a guest file with mode 0o644 at the absolute `path`.
fn config_file(path: &'static str, content: &str) -> GuestFile {
    (path, 0o644, content.into())
}

/// Returns the crm primitive `service`, which appends a numbered line to `file` every 100 ms.
fn writer_primitive(file: &str) -> String {
    format!("primitive service anything params binfile=/usr/bin/vm-writer cmdline_options=\"{file} 100\"")
}
