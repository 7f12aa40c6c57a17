//! Guests with a Debian root file system and all kernel modules, for scenarios that need Debian's packages.

use super::image::{GuestImage, run_checked};
use super::platform::Platform;
use super::qemu::{DebianGuestConfig, GuestConfig};
use super::testbed::{create_blank_disk, create_ext4_disk};
use anyhow::{Context, ensure};
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use tempfile::TempDir;

/// The setup script for the systemd hosts. The Debian disk is built from their image.
pub const HOSTS_SETUP_SCRIPT: &str = include_str!("../../../hosts/hosts.sh");
const IMAGE_BUILD_SCRIPT: &str = include_str!("debian-image.sh");
const GUEST_BOOT_SCRIPT: &str = include_str!("../guest/debian-boot.sh");
/// Packages in addition to those of the systemd hosts.
const EXTRA_PACKAGES: &str =
    "systemd-container kmod nftables drbd-utils lvm2 ocfs2-tools corosync dlm-controld gfs2-utils";
const LOCAL_DISK_MB: u64 = 1024;

/// The first lines of every `/etc/rc`. They set up the mounts and variables that Debian's programs expect and the
/// guest's init does not provide.
pub const RC_PREAMBLE: &str = "mkdir -p /dev/pts /dev/shm /run/lock
mount -t devpts devpts /dev/pts
mount -t tmpfs tmpfs /dev/shm
ln -s /proc/self/fd /dev/fd
ip link set lo up
export HOME=/root LANG=C.UTF-8
";

/// A file that is installed at every boot: absolute path, mode and content.
pub type GuestFile = (&'static str, u32, Vec<u8>);

/// Returns the Debian disk, and builds it if it is missing or outdated. `BASE` overrides the image of the systemd hosts.
///
/// # Errors
/// When the build fails. It needs root, debootstrap and systemd-nspawn.
pub fn prepare_root_disk(image: &GuestImage) -> anyhow::Result<PathBuf> {
    ensure!(image.platform == Platform::DEFAULT, "Debian guests run only the default kernel; unset HEARTH_VM_KERNEL");

    let output = image.cache_dir.join("debian");
    let services =
        HOSTS_SETUP_SCRIPT.lines().find(|line| line.starts_with("SERVICE_PACKAGES=")).context("no SERVICE_PACKAGES")?;
    let contents = format!("{}\n{services}\n{EXTRA_PACKAGES}\n", image.kernel_package);
    if fs::read_to_string(output.join("complete")).ok().as_ref() != Some(&contents) {
        let base =
            std::env::var_os("BASE").map_or_else(|| image.cache_dir.with_file_name("services/debian"), PathBuf::from);
        let script = tempfile::NamedTempFile::new()?;
        fs::write(&script, format!("{HOSTS_SETUP_SCRIPT}{IMAGE_BUILD_SCRIPT}"))?;
        let mut build = Command::new("bash");
        build.arg(script.path()).arg(&output).arg(std::path::absolute(base)?);
        run_checked(build.arg(&image.kernel_package).args(EXTRA_PACKAGES.split(' ')))
            .context("cannot build the Debian disk; this needs root, debootstrap and systemd-container")?;
        fs::write(output.join("complete"), contents)?;
    }
    Ok(output.join("disk"))
}

/// Creates the initrd and the local disk of the guest `name` in `dir`. The disk `data` appears as `/dev/vda`.
///
/// # Errors
/// When a file cannot be written.
pub fn create_guest(
    image: &GuestImage,
    dir: &TempDir,
    name: &str,
    debian: DebianGuestConfig,
    data: PathBuf,
    files: &[GuestFile],
) -> anyhow::Result<GuestConfig> {
    let mut archive = image.base_initrd.clone();
    archive.add_file("etc/boot", 0o755, GUEST_BOOT_SCRIPT.as_bytes());

    let directories: BTreeSet<&Path> =
        files.iter().flat_map(|(path, ..)| Path::new(path).ancestors().skip(1)).collect();
    for directory in directories {
        archive.add_directory(format!("files{}", directory.display()).trim_end_matches('/'));
    }
    for (path, mode, content) in files {
        archive.add_file(&format!("files{path}"), *mode, content);
    }

    let initrd = dir.path().join(format!("{name}.initrd"));
    fs::write(&initrd, archive.into_bytes())?;
    Ok(GuestConfig {
        arch: image.platform.arch,
        kernel: image.kernel.clone(),
        initrd,
        shared_disk: data,
        local_disk: create_ext4_disk(dir, name, LOCAL_DISK_MB)?,
        pill_disk: create_blank_disk(dir, "slots", 1)?,
        log_dir: dir.path().to_owned(),
        debian: Some(debian),
    })
}
