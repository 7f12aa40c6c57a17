//! Cluster storage on two Debian guests: DRBD, LVM with NFS and iSCSI, OCFS2 and GFS2.

mod cluster_fs;
mod drbd;
mod holders;
mod lvm;
mod pair;

use super::debian::{self, GuestFile};
use super::kit::Kit;
use anyhow::Context;
use pair::Pair;
use std::time::Instant;

/// One storage scene.
struct Scene {
    name: &'static str,
    /// Whether `/dev/vda` is the same disk in both guests.
    shared_disk: bool,
    /// Shell commands that run at every boot, before hearthd.
    at_boot: &'static str,
    /// Returns the configuration files, which are the same on both nodes.
    files: fn() -> Vec<GuestFile>,
    /// Formats the disks, once, before hearthd starts.
    prepare: fn(&Pair) -> anyhow::Result<()>,
    play: fn(&mut Pair) -> anyhow::Result<()>,
}

const SCENES: [Scene; 4] = [drbd::SCENE, lvm::SCENE, cluster_fs::OCFS2, cluster_fs::GFS2];

/// Plays the named scenes, or all of them, and returns true if all passed.
///
/// # Errors
/// When a name is unknown or the guests cannot be created.
pub fn play(kit: &Kit, names: &[String]) -> anyhow::Result<bool> {
    let known = SCENES.map(|scene| scene.name).join(", ");
    let find = |name: &String| {
        let scene = SCENES.iter().find(|scene| scene.name == name);
        scene.with_context(|| format!("unknown storage scene `{name}`; choose from {known}"))
    };
    let scenes: Vec<&Scene> = match names {
        [] => SCENES.iter().collect(),
        names => names.iter().map(find).collect::<Result<_, _>>()?,
    };
    let image = debian::prepare_image(kit)?;
    let mut passed = true;
    for scene in scenes {
        println!("--- {}", scene.name);
        let began = Instant::now();
        let mut pair = Pair::boot(kit, &image, scene)?;
        match pair.start_cluster(scene).and_then(|()| (scene.play)(&mut pair)) {
            Ok(()) => println!("{}: passed after {} s", scene.name, began.elapsed().as_secs()),
            Err(error) => {
                eprintln!("{}\n{}: FAILED: {error:#}", pair.describe(), scene.name);
                passed = false;
            }
        }
    }
    Ok(passed)
}

/// Returns a configuration file.
fn config_file(path: &'static str, content: &str) -> GuestFile {
    (path, 0o644, content.into())
}

/// Returns the crm primitive `service`, which appends a numbered line to `file` every 100 ms.
fn writer_primitive(file: &str) -> String {
    format!("primitive service anything params binfile=/usr/bin/vm-writer cmdline_options=\"{file} 100\"")
}
