//! Extracts the boot image and the modules that guests need from an unpacked kernel package.

use super::platform::Arch;
use anyhow::{Context, bail, ensure};
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The modules that guests can load, without their dependencies. A trailing `*` matches any suffix.
pub const GUEST_KERNEL_MODULES: &str = "virtio_pci virtio_blk virtio_net virtio_console virtio_rng i6300esb \
    bonding 8021q bridge veth dummy ipip nf_tables nft_* nf_conntrack_netlink ip_vs* tcp_diag \
    loop zram dm_snapshot dm_crypt xts ecb algif_skcipher overlay ext4 crc32c_generic";

/// Returns the uncompressed kernel image of `release` from the Debian package that was extracted into `package`. An
/// uncompressed kernel boots several seconds faster in an emulator.
///
/// # Errors
/// When the image is missing or has an unknown format.
pub fn read_image(package: &Path, release: &str, arch: Arch) -> anyhow::Result<Vec<u8>> {
    let bytes = fs::read(package.join(format!("boot/vmlinuz-{release}")))?;
    if arch == Arch::Arm64 {
        return Ok(bytes);
    }

    let payload = package.join("payload");
    fs::write(&payload, find_payload(&bytes).context("the kernel image has no x86 boot header")?)?;
    read_elf(&payload)
}

/// Copies [`GUEST_KERNEL_MODULES`] and their dependencies from the module directory `from` into `to`, uncompressed.
///
/// # Errors
/// When a module is neither in the package nor built into the kernel.
pub fn copy_modules(from: &Path, to: &Path) -> anyhow::Result<()> {
    let mut available = BTreeMap::new();
    index_modules(&from.join("kernel"), &mut available)?;
    let builtin = fs::read_to_string(from.join("modules.builtin"))?;
    fs::create_dir_all(to)?;
    fs::write(to.join("modules.builtin"), &builtin)?;

    let mut present: BTreeSet<String> = builtin.lines().map(module_name).collect();
    let mut pending: Vec<String> = GUEST_KERNEL_MODULES.split_whitespace().map(str::to_owned).collect();
    while let Some(name) = pending.pop() {
        if let Some(prefix) = name.strip_suffix('*') {
            pending.extend(available.keys().filter(|name| name.starts_with(prefix)).cloned());
        } else if present.insert(name.clone()) {
            let module = read_elf(available.get(&name).with_context(|| format!("the kernel has no module {name}"))?)?;
            let depends = module.split(|byte| *byte == 0).find_map(|field| field.strip_prefix(b"depends="));
            pending.extend(str::from_utf8(depends.unwrap_or_default())?.split_terminator(',').map(module_name));
            fs::write(to.join(format!("{name}.ko")), module)?;
        }
    }
    Ok(())
}

fn index_modules(directory: &Path, index: &mut BTreeMap<String, PathBuf>) -> anyhow::Result<()> {
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        if path.is_dir() {
            index_modules(&path, index)?;
        } else {
            index.insert(module_name(&path.to_string_lossy()), path);
        }
    }
    Ok(())
}

/// Returns `dm_crypt` for `kernel/drivers/md/dm-crypt.ko.xz`.
fn module_name(path: &str) -> String {
    let file = path.rsplit('/').next().unwrap_or(path);
    file.split('.').next().unwrap_or(file).replace('-', "_")
}

/// Returns the compressed kernel inside a bzImage, as located by the header of the x86 boot protocol.
fn find_payload(image: &[u8]) -> Option<&[u8]> {
    let read_u32 = |offset: usize| Some(u32::from_le_bytes(*image.get(offset..)?.first_chunk()?) as usize);
    let start = (usize::from(*image.get(0x1f1)?) + 1) * 512 + read_u32(0x248)?;
    // The last four bytes are the uncompressed size.
    image.get(start..start + read_u32(0x24c)? - 4)
}

/// Reads an ELF file that may be compressed.
fn read_elf(path: &Path) -> anyhow::Result<Vec<u8>> {
    let bytes = fs::read(path)?;
    let tool = match bytes.first_chunk() {
        Some(b"\x7fELF") => return Ok(bytes),
        Some(b"\xfd7zX") => "xz",
        Some(b"\x28\xb5\x2f\xfd") => "zstd",
        _ => bail!("{} has an unknown compression format", path.display()),
    };

    let output = Command::new(tool).arg("-dc").arg(path).output().with_context(|| format!("cannot run {tool}"))?;
    ensure!(output.status.success(), "{tool} failed: {}", String::from_utf8_lossy(&output.stderr));
    Ok(output.stdout)
}
