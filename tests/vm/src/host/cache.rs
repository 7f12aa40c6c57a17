//! The files from Debian's packages that guests of one platform boot with. They are downloaded once.

use super::apt::Apt;
use super::image::{capture_stdout, run_checked};
use super::kernel::{self, GUEST_KERNEL_MODULES};
use super::platform::{Arch, Platform};
use anyhow::Context;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

const BUSYBOX: &str = "busybox-static";
/// The libraries that cross-built programs may need. Guests of the host's architecture get the host's libraries.
const ARM64_LIBRARIES: &str =
    "ld-linux-aarch64.so.1 libc.so.6 libm.so.6 libdl.so.2 libpthread.so.0 librt.so.1 libutil.so.1 libgcc_s.so.1";

/// The downloaded files of one platform.
pub struct PlatformCache {
    /// The uncompressed kernel.
    pub kernel: PathBuf,
    /// The name of the Debian package that the kernel comes from.
    pub kernel_package: String,
    /// The directory tree that every guest starts with: busybox, modules and libraries.
    pub root: PathBuf,
    /// The commands that busybox provides, one per line.
    pub applets: String,
}

impl PlatformCache {
    /// Opens the cache in `directory`, and fills it if it is incomplete or was made for other contents.
    ///
    /// # Errors
    /// When the packages cannot be downloaded.
    pub fn open(directory: &Path, platform: Platform) -> anyhow::Result<Self> {
        let (stamp, contents) =
            (directory.join("complete"), format!("{platform:?}\n{GUEST_KERNEL_MODULES}\n{ARM64_LIBRARIES}\n"));
        if fs::read_to_string(&stamp).ok().as_ref() != Some(&contents) {
            if let Err(first_error) = populate_cache(directory, platform) {
                // The host's package lists may be missing, or name versions that the mirror no longer has.
                Apt::HOST.update_lists().with_context(|| format!("{first_error:#}; as root, run apt-get update"))?;
                populate_cache(directory, platform)?;
            }
            fs::write(stamp, contents)?;
        }

        Ok(Self {
            kernel: directory.join("kernel"),
            kernel_package: fs::read_to_string(directory.join("package"))?,
            root: directory.join("root"),
            applets: fs::read_to_string(directory.join("applets"))?,
        })
    }
}

fn populate_cache(directory: &Path, platform: Platform) -> anyhow::Result<()> {
    if directory.exists() {
        fs::remove_dir_all(directory)?;
    }

    let root = directory.join("root");
    fs::create_dir_all(root.join("bin"))?;
    let scratch = tempfile::tempdir_in(directory)?;
    super::remove_on_signal(scratch.path());
    let (host, guest) = (scratch.path().join("host"), scratch.path().join("guest"));

    let apt = match platform.suites {
        Some(suites) => Apt::with_private_lists(&scratch.path().join("apt"), suites, platform.arch)?,
        None => Apt::HOST,
    };

    let package = apt.resolve_kernel(platform.metapackage)?;
    apt.download_and_extract(&[&package], &guest)?;
    let release = package.trim_start_matches("linux-image-");
    let modules = Path::new("lib/modules").join(release);
    kernel::copy_modules(&guest.join(&modules), &root.join(&modules))?;
    fs::write(directory.join("kernel"), kernel::read_image(&guest, release, platform.arch)?)?;
    fs::write(directory.join("package"), &package)?;

    Apt::HOST.download_and_extract(&[BUSYBOX], &host)?;
    let mut busybox = host.join("bin/busybox");
    run_checked(Command::new(&busybox).args(["depmod", "-b"]).arg(&root).arg(release))?;
    fs::write(directory.join("applets"), capture_stdout(Command::new(&busybox).arg("--list"))?)?;
    if platform.arch == Arch::Arm64 {
        apt.download_and_extract(&[BUSYBOX, "libc6", "libgcc-s1"], &guest)?;
        busybox = guest.join("bin/busybox");
        for library in ARM64_LIBRARIES.split(' ') {
            fs::copy(guest.join("lib/aarch64-linux-gnu").join(library), root.join("lib").join(library))?;
        }
    }
    fs::copy(busybox, root.join("bin/busybox"))?;
    Ok(())
}
