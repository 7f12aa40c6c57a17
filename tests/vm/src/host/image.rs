//! Builds the image that guests boot: Debian's kernel, drivers and busybox, which apt downloads once, and the programs
//! under test.

use super::cache::PlatformCache;
use super::cpio::CpioArchive;
use super::platform::{Arch, Platform};
use anyhow::{Context, bail};
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// The modules that init loads. Their dependencies are loaded automatically.
const BOOT_MODULES: &str = "virtio_pci virtio_console virtio_rng virtio_blk virtio_net i6300esb crc32c_generic ext4 \
    nf_tables nft_fib_netdev nft_fib_inet";

/// The kernel and the base initrd, which all guests of one platform share.
pub struct GuestImage {
    /// The architecture and the kernel series.
    pub platform: Platform,
    /// The uncompressed kernel, which QEMU boots directly.
    pub kernel: PathBuf,
    /// The files that every guest's initrd contains.
    pub base_initrd: CpioArchive,
    /// The name of the Debian package that the kernel comes from.
    pub kernel_package: String,
    /// The directory that caches downloads and images.
    pub cache_dir: PathBuf,
    /// The directory of the programs under test.
    pub programs: PathBuf,
}

/// Builds the image from the cache below `cache_dir`, and downloads any missing packages.
///
/// # Errors
/// When a tool or a package is missing. The message names it and gives the remedy.
pub fn build_guest_image(cache_dir: &Path, programs: &Path, platform: Platform) -> anyhow::Result<GuestImage> {
    for (tool, package) in [
        platform.arch.emulator(),
        ("xz", "xz-utils"),
        ("strip", "binutils"),
        ("mkfs.ext4", "e2fsprogs"),
        ("debugfs", "e2fsprogs"),
    ] {
        let mut probe = Command::new(tool);
        probe.arg("-V").stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        if let Err(error) = probe.status() {
            bail!("{tool} cannot be started ({error}): as root, run apt-get install {package}");
        }
    }

    let cache = PlatformCache::open(&cache_dir.join("platforms").join(platform.name), platform)?;
    Ok(GuestImage {
        platform,
        base_initrd: build_base_initrd(&cache, programs, platform.arch)?,
        kernel: cache.kernel,
        kernel_package: cache.kernel_package,
        cache_dir: cache_dir.to_owned(),
        programs: programs.to_owned(),
    })
}

/// Builds the base initrd: drivers, busybox, the programs under test, and this program as init.
fn build_base_initrd(cache: &PlatformCache, programs: &Path, arch: Arch) -> anyhow::Result<CpioArchive> {
    let mut archive = CpioArchive::default();
    for dir in [
        "dev",
        "proc",
        "sys",
        "run",
        "srv",
        "tmp",
        "etc",
        "etc/ha.d",
        "etc/ha.d/resource.d",
        "etc/modprobe.d",
        "bin",
        "sbin",
        "usr",
        "usr/bin",
        "usr/sbin",
        "var",
        "var/lib",
        "var/lib/hearth",
        "lib",
        "lib/modules",
        "lib64",
    ] {
        archive.add_directory(dir);
    }

    add_tree(&mut archive, &cache.root, &cache.root)?;
    for applet in cache.applets.lines().filter(|applet| *applet != "busybox") {
        let dir = if matches!(applet, "sh" | "mount" | "umount") { "bin" } else { "usr/bin" };
        archive.add_symlink(&format!("{dir}/{applet}"), "/bin/busybox");
    }
    archive.add_symlink("sbin/modprobe", "/bin/busybox");
    archive.add_file("etc/drivers", 0o644, BOOT_MODULES.as_bytes());

    let mut libraries = std::collections::BTreeSet::new();
    for (name, guest_path) in [("hearthd", "usr/sbin/hearthd"), ("hearth", "usr/sbin/hearth"), ("hearth-vm", "init")] {
        let program = programs.join(name);
        if !program.is_file() {
            bail!("{} is missing: build it for {}", program.display(), arch.name());
        }
        if arch == Arch::Amd64 {
            archive.add_file(guest_path, 0o755, &read_stripped(&program)?);
            libraries.extend(shared_libraries(&program)?);
        } else {
            // The host's strip and ldd cannot read a program of another architecture.
            archive.add_file(guest_path, 0o755, &fs::read(&program)?);
        }
    }

    for name in ["usr/sbin/fence_vm", "usr/bin/vm-writer", "usr/bin/vm-talker", "usr/bin/vm-holds"] {
        archive.add_symlink(name, "/init");
    }

    for library in libraries {
        let parent = library.parent().context("a library path has no parent directory")?;
        let ancestors: Vec<_> = parent.ancestors().filter(|dir| dir.parent().is_some()).collect();
        for dir in ancestors.into_iter().rev() {
            archive.add_directory(&dir.to_string_lossy());
        }
        archive.add_file(&library.to_string_lossy(), 0o755, &fs::read(&library)?);
    }
    Ok(archive)
}

/// Adds everything below `dir`, with paths relative to `root`.
fn add_tree(archive: &mut CpioArchive, root: &Path, dir: &Path) -> anyhow::Result<()> {
    for entry in fs::read_dir(dir)?.flatten() {
        let path = entry.path();
        let relative = path.strip_prefix(root)?.to_string_lossy().into_owned();
        if path.is_dir() {
            archive.add_directory(&relative);
            add_tree(archive, root, &path)?;
        } else {
            archive.add_file(&relative, entry.metadata()?.permissions().mode() & 0o777, &fs::read(&path)?);
        }
    }
    Ok(())
}

/// Adds a program from the host, with the libraries that it needs.
///
/// # Errors
/// When the program is not installed on the host.
pub fn add_host_tool(archive: &mut CpioArchive, name: &str) -> anyhow::Result<()> {
    let candidates = ["/usr/sbin", "/sbin", "/usr/bin", "/bin"].map(|dir| Path::new(dir).join(name));
    let program = candidates
        .iter()
        .find(|path| path.is_file())
        .with_context(|| format!("{name} is not installed on the host"))?;
    archive.add_file(&format!("usr/sbin/{name}"), 0o755, &fs::read(program)?);

    for library in shared_libraries(program)? {
        let ancestors: Vec<_> = library.ancestors().skip(1).filter(|dir| dir.parent().is_some()).collect();
        for dir in ancestors.into_iter().rev() {
            archive.add_directory(&dir.to_string_lossy());
        }
        archive.add_file(&library.to_string_lossy(), 0o755, &fs::read(&library)?);
    }
    Ok(())
}

/// Returns a program without its debug information, which would take up most of a guest's memory.
pub fn read_stripped(program: &Path) -> anyhow::Result<Vec<u8>> {
    let out = tempfile::NamedTempFile::new()?;
    run_checked(Command::new("strip").arg("-o").arg(out.path()).arg(program))?;
    Ok(fs::read(out.path())?)
}

/// Returns the shared libraries that a program needs, including the dynamic loader.
fn shared_libraries(program: &Path) -> anyhow::Result<Vec<PathBuf>> {
    let text = capture_stdout(Command::new("ldd").arg(program))?;
    let paths = text.split_whitespace().filter(|word| word.starts_with('/'));
    Ok(paths.map(PathBuf::from).collect())
}

/// Runs a command, and fails unless it exits successfully.
pub fn run_checked(command: &mut Command) -> anyhow::Result<()> {
    let status = command.status().with_context(|| format!("{command:?}"))?;
    if !status.success() {
        bail!("{command:?} ended with {status}");
    }
    Ok(())
}

/// Runs a command and returns its stdout. Fails unless the command exits successfully.
pub fn capture_stdout(command: &mut Command) -> anyhow::Result<String> {
    let output = command.output().with_context(|| format!("{command:?}"))?;
    if !output.status.success() {
        bail!("{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}
