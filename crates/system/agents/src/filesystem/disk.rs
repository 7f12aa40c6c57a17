//! Identifies disks by the device numbers that sysfs relates to each other, and checks whether the kernel still uses a
//! disk.

use super::table::parse_device_number;
use super::{list_dir, none_if_not_found};
use anyhow::{Context, Result, bail};
use nix::errno::Errno;
use nix::fcntl::{OFlag, open};
use nix::sys::stat::{Mode, major, minor};
use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};

/// The kernel's use of a disk, regardless of what any mount table shows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum DiskUsage {
    /// The disk is not mounted in any mount namespace.
    Free,
    /// The disk is mounted in some mount namespace.
    Mounted,
    /// These devices (device-mapper, md) are stacked on the disk, and one of them is in use.
    UsedByHolders(Vec<String>),
}

/// Tests whether a disk is in use by opening it exclusively. The kernel refuses that if the disk is mounted in any
/// namespace, and also if device-mapper or md has claimed it. In the latter case, the stacked devices are tested
/// instead.
pub(super) fn query_usage(disk: &Path) -> Result<DiskUsage> {
    query_usage_in(Path::new("/sys"), disk, 8)
}

fn query_usage_in(sys: &Path, disk: &Path, depth: u8) -> Result<DiskUsage> {
    // Open read-only, because closing a device that was open for writing makes udev probe it again.
    let flags = OFlag::O_RDONLY | OFlag::O_EXCL | OFlag::O_NONBLOCK | OFlag::O_CLOEXEC;
    match open(disk, flags, Mode::empty()) {
        // A device without a medium, or a secondary DRBD device, cannot be mounted either.
        Ok(_) | Err(Errno::ENXIO | Errno::ENODEV | Errno::ENOMEDIUM | Errno::EMEDIUMTYPE) => {
            return Ok(DiskUsage::Free);
        }
        Err(Errno::EBUSY) => {}
        Err(errno) => bail!("cannot check whether {} is in use: {}", disk.display(), errno.desc()),
    }

    let holders = device_number(disk).map(|number| holder_names(sys, number)).transpose()?.unwrap_or_default();
    if holders.is_empty() || depth == 0 {
        return Ok(DiskUsage::Mounted);
    }
    for name in &holders {
        if query_usage_in(sys, &Path::new("/dev").join(name), depth - 1)? != DiskUsage::Free {
            return Ok(DiskUsage::UsedByHolders(holders));
        }
    }
    Ok(DiskUsage::Free)
}

/// Tests whether a disk, or any loop device over an image file, is in use. `device` is the number under which it was
/// mounted.
pub(super) fn usage_of_disk_or_image(disk: &Path, device: u64) -> Result<DiskUsage> {
    let sys = Path::new("/sys");
    match none_if_not_found(disk, fs::metadata(disk))? {
        Some(metadata) if metadata.file_type().is_block_device() => return query_usage(disk),
        None if disk.starts_with("/dev")
            && require_sysfs(sys).and_then(|()| read_device_number(&sysfs_dir(sys, device)))?.is_some() =>
        {
            bail!("cannot check whether {} is in use: the device exists, but its file is gone", disk.display());
        }
        _ => {}
    }

    for (name, _) in loop_devices(|_, file| file == disk)? {
        let loop_usage = query_usage(&Path::new("/dev").join(name))?;
        if loop_usage != DiskUsage::Free {
            return Ok(loop_usage);
        }
    }
    Ok(DiskUsage::Free)
}

/// Returns the device number of a block device, or `None` for any other path.
pub(super) fn device_number(path: &Path) -> Option<u64> {
    fs::metadata(path).ok().filter(|metadata| metadata.file_type().is_block_device()).map(|metadata| metadata.rdev())
}

/// Returns the path of the block device with this number.
pub(super) fn device_path(device: u64) -> Option<PathBuf> {
    let text = fs::read_to_string(sysfs_dir(Path::new("/sys"), device).join("uevent")).ok()?;
    let path = Path::new("/dev").join(text.lines().find_map(|line| line.strip_prefix("DEVNAME="))?);
    (device_number(&path) == Some(device)).then_some(path)
}

/// Returns the sysfs directory of a device.
fn sysfs_dir(sys: &Path, device: u64) -> PathBuf {
    sys.join(format!("dev/block/{}:{}", major(device), minor(device)))
}

/// Returns the names of the devices stacked on this device or, for a partition without any, on its disk.
fn holder_names(sys: &Path, device: u64) -> Result<Vec<String>> {
    let dir = sysfs_dir(sys, device);
    let direct = file_names(&dir.join("holders"))?;
    if !direct.is_empty() || !dir.join("partition").exists() {
        return Ok(direct);
    }
    // The link in dev/block leads to the partition's directory, which is inside the directory of its disk.
    file_names(&dir.join("../holders"))
}

fn file_names(directory: &Path) -> Result<Vec<String>> {
    Ok(list_dir(directory)?.iter().filter_map(|path| Some(path.file_name()?.to_string_lossy().into_owned())).collect())
}

/// Fails if sysfs is not mounted, because every disk would then seem to have no related devices and no loop devices.
fn require_sysfs(sys: &Path) -> Result<()> {
    let path = sys.join("dev/block");
    fs::read_dir(&path).map(drop).with_context(|| format!("cannot read {}", path.display()))
}

fn read_text(path: &Path) -> Result<Option<String>> {
    match fs::read(path).map(|bytes| String::from_utf8_lossy(&bytes).into_owned()) {
        // The device is being removed.
        Err(error) if error.raw_os_error() == Some(Errno::ENODEV as i32) => Ok(None),
        result => none_if_not_found(path, result),
    }
}

/// Returns all devices that expose the same data as this one: the disks of one btrfs, and the paths of a multipath disk
/// together with the device-mapper device that combines them.
pub(super) fn related_devices(device: u64) -> Result<BTreeSet<u64>> {
    related_devices_in(Path::new("/sys"), device)
}

fn related_devices_in(sys: &Path, device: u64) -> Result<BTreeSet<u64>> {
    require_sysfs(sys)?;

    let mut related = BTreeSet::from([device]);
    for relation in ["holders", "slaves"] {
        let mut next = vec![sysfs_dir(sys, device)];
        while let Some(dir) = next.pop() {
            for dir in list_dir(&dir.join(relation))? {
                if read_device_number(&dir)?.is_some_and(|number| related.insert(number)) {
                    next.push(dir);
                }
            }
        }
    }

    for volume in list_dir(&sys.join("fs/btrfs"))? {
        let devices = list_dir(&volume.join("devices"))?;
        let numbers: BTreeSet<u64> =
            devices.iter().filter_map(|device| read_device_number(device).transpose()).collect::<Result<_, _>>()?;
        if numbers.iter().any(|number| related.contains(number)) {
            related.extend(numbers);
        }
    }
    Ok(related)
}

fn read_device_number(dir: &Path) -> Result<Option<u64>> {
    Ok(read_text(&dir.join("dev"))?.and_then(|text| parse_device_number(&text)))
}

/// Returns the name and number of each partition of a device and of each device-mapper or md device stacked on it,
/// topmost first.
pub(super) fn stacked_devices(device: u64) -> Vec<(String, u64)> {
    stacked_devices_in(Path::new("/sys"), device, 8)
}

fn stacked_devices_in(sys: &Path, device: u64, depth: u8) -> Vec<(String, u64)> {
    let dir = sysfs_dir(sys, device);
    // Best effort: a device that is missed stays in place, and the stop fails because the disk is not free.
    let file_names = |directory: &Path| file_names(directory).unwrap_or_default();
    let parts = file_names(&dir).into_iter().map(|name| dir.join(name)).filter(|part| part.join("partition").exists());
    let holders = file_names(&dir.join("holders")).into_iter().map(|name| sys.join("block").join(name));
    let next = parts.chain(holders);

    let mut stack = Vec::new();
    for dir in next.filter(|_| depth > 0) {
        if let (Some(name), Ok(Some(number))) = (dir.file_name(), read_device_number(&dir)) {
            stack.extend(stacked_devices_in(sys, number, depth - 1));
            stack.push((name.to_string_lossy().into_owned(), number));
        }
    }
    stack
}

/// Returns the device-mapper name of a device in /sys/block, or `None` if device-mapper does not manage it.
pub(super) fn mapped_name(name: &str) -> Option<String> {
    Some(fs::read_to_string(format!("/sys/block/{name}/dm/name")).ok()?.trim_end().to_string())
}

/// Returns the device number of the file system that holds a loop device's backing file. The file's path is meaningless
/// once that file system has been unmounted.
pub(super) fn file_system_of_loop(name: &str) -> Option<u64> {
    crate::sys::file_system_of_loop(&fs::File::open(Path::new("/dev").join(name)).ok()?)
}

/// Returns the name and backing file of each loop device that `matches` accepts.
pub(super) fn loop_devices(matches: impl Fn(&str, &Path) -> bool) -> Result<Vec<(String, PathBuf)>> {
    require_sysfs(Path::new("/sys"))?;
    let mut loops = Vec::new();
    for name in file_names(Path::new("/sys/block"))? {
        let path = PathBuf::from(format!("/sys/block/{name}/loop/backing_file"));
        let file = read_text(&path)?.map(|file| PathBuf::from(file.trim_end_matches('\n')));
        loops.extend(file.filter(|file| matches(&name, file)).map(|file| (name, file)));
    }
    Ok(loops)
}

/// Returns the device number of a device in /sys/block.
pub(super) fn device_number_by_name(name: &str) -> Result<Option<u64>> {
    read_device_number(&Path::new("/sys/block").join(name))
}

#[cfg(test)]
mod tests {
    use super::*;
    use nix::sys::stat::makedev;
    use std::os::unix::fs::symlink;

    /// Creates a sysfs tree with two paths (8:0, 8:16) to one disk, combined as 253:0, which has the partition 253:1;
    /// two logical volumes, 253:5 and 253:6, on 8:32; and a btrfs on 8:48 and 8:64.
    fn fake_sysfs() -> tempfile::TempDir {
        let sys = tempfile::tempdir().expect("a directory");
        let block = |name: &str| sys.path().join("block").join(name);
        let disks = [
            ("sda", "8:0"),
            ("sdb", "8:16"),
            ("sdc", "8:32"),
            ("sdd", "8:48"),
            ("sde", "8:64"),
            ("dm-0", "253:0"),
            ("dm-1", "253:1"),
            ("dm-5", "253:5"),
            ("dm-6", "253:6"),
        ];

        fs::create_dir_all(sys.path().join("dev/block")).expect("a directory");
        for (name, number) in disks {
            for relation in ["holders", "slaves"] {
                fs::create_dir_all(block(name).join(relation)).expect("a directory");
            }
            fs::write(block(name).join("dev"), format!("{number}\n")).expect("a file");
            symlink(block(name), sys.path().join("dev/block").join(number)).expect("a link");
        }

        let stacking = [("dm-0", "sda"), ("dm-0", "sdb"), ("dm-1", "dm-0"), ("dm-5", "sdc"), ("dm-6", "sdc")];
        for (above, below) in stacking {
            symlink(block(above), block(below).join("holders").join(above)).expect("a link");
            symlink(block(below), block(above).join("slaves").join(below)).expect("a link");
        }

        let volume = sys.path().join("fs/btrfs/5e5e/devices");
        fs::create_dir_all(&volume).expect("a directory");
        for name in ["sdd", "sde"] {
            symlink(block(name), volume.join(name)).expect("a link");
        }
        sys
    }

    #[test]
    fn related_devices_include_all_paths_but_no_sibling_volumes() {
        let sys = fake_sysfs();
        let related = |major_id, minor_id| {
            let numbers = related_devices_in(sys.path(), makedev(major_id, minor_id)).expect("an answer").into_iter();
            numbers.map(|number| (major(number), minor(number))).collect::<Vec<_>>()
        };
        assert_eq!(related(8, 0), [(8, 0), (253, 0), (253, 1)], "a path of the multipath disk");
        assert_eq!(related(253, 1), [(8, 0), (8, 16), (253, 0), (253, 1)], "a partition of the multipath disk");
        assert_eq!(related(253, 5), [(8, 32), (253, 5)], "a sibling volume is unrelated");
        assert_eq!(related(8, 64), [(8, 48), (8, 64)], "the disks of one btrfs are related");
    }

    #[test]
    fn devices_stacked_on_a_disk_are_listed() {
        let sys = fake_sysfs();
        let part = sys.path().join("block/sdc/sdc1");
        fs::create_dir_all(part.join("holders")).expect("a directory");
        fs::write(part.join("dev"), "8:33\n").expect("a file");
        fs::write(part.join("partition"), "1\n").expect("a file");
        symlink(&part, sys.path().join("dev/block/8:33")).expect("a link");

        let stack = |major_id, minor_id| {
            let stack = stacked_devices_in(sys.path(), makedev(major_id, minor_id), 8).into_iter();
            stack.map(|(name, _)| name).collect::<Vec<_>>()
        };
        assert_eq!(stack(8, 0), ["dm-1", "dm-0"]);
        let mut on_sdc = stack(8, 32);
        on_sdc.sort();
        assert_eq!(on_sdc, ["dm-5", "dm-6", "sdc1"]);
        assert_eq!(holder_names(sys.path(), makedev(8, 0)).unwrap(), ["dm-0"]);
        assert_eq!(holder_names(sys.path(), makedev(253, 1)).unwrap(), [""; 0]);
        assert_eq!(holder_names(sys.path(), makedev(8, 33)).unwrap().len(), 2, "the holders of the partition's disk");
    }
}
