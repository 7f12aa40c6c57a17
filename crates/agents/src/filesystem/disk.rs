//! Which disk is which, and whether the kernel still uses one: by device numbers, as /sys relates them.

use super::table::number;
use super::{if_exists, list};
use nix::errno::Errno;
use nix::fcntl::{OFlag, open};
use nix::sys::stat::{Mode, major, minor};
use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};

/// Whether the kernel uses a disk, whatever any mount table shows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Claim {
    /// Nobody has it mounted, in whatever mount namespace.
    Free,
    /// It is mounted somewhere.
    Mounted,
    /// These devices lie on it (device-mapper, md), and one of them is in use.
    Below(Vec<String>),
}

/// Asks the kernel by an exclusive open. It refuses one where a file system is mounted from the disk in any namespace, and
/// also where device-mapper or md has claimed it: then the devices above it answer.
pub(super) fn claim(disk: &Path) -> Result<Claim, String> {
    claim_in(Path::new("/sys"), disk, 8)
}

fn claim_in(sys: &Path, disk: &Path, depth: u8) -> Result<Claim, String> {
    // For reading: closing what was open for writing would have udev look at it anew.
    let flags = OFlag::O_RDONLY | OFlag::O_EXCL | OFlag::O_NONBLOCK | OFlag::O_CLOEXEC;
    match open(disk, flags, Mode::empty()) {
        // Without a medium, or as a DRBD device that is secondary, it cannot be mounted either.
        Ok(_) | Err(Errno::ENXIO | Errno::ENODEV | Errno::ENOMEDIUM | Errno::EMEDIUMTYPE) => return Ok(Claim::Free),
        Err(Errno::EBUSY) => {}
        Err(errno) => return Err(format!("cannot check whether {} is in use: {}", disk.display(), errno.desc())),
    }
    let above = number_of(disk).map(|number| above(sys, number)).transpose()?.unwrap_or_default();
    if above.is_empty() || depth == 0 {
        return Ok(Claim::Mounted);
    }
    for name in &above {
        if claim_in(sys, &Path::new("/dev").join(name), depth - 1)? != Claim::Free {
            return Ok(Claim::Below(above));
        }
    }
    Ok(Claim::Free)
}

/// Asks the kernel about a disk, or about the loop devices over a file. `device` is the number under which it was mounted.
pub(super) fn claim_of_any(disk: &Path, device: u64) -> Result<Claim, String> {
    let sys = Path::new("/sys");
    match if_exists(disk, fs::metadata(disk))? {
        Some(data) if data.file_type().is_block_device() => return claim(disk),
        None if disk.starts_with("/dev")
            && require_sysfs(sys).and_then(|()| read_number(&place(sys, device)))?.is_some() =>
        {
            return Err(format!(
                "cannot check whether {} is in use: the device exists, but its file is gone",
                disk.display()
            ));
        }
        _ => {}
    }
    for (name, _) in loops_over(|_, file| file == disk)? {
        let claimed = claim(&Path::new("/dev").join(name))?;
        if claimed != Claim::Free {
            return Ok(claimed);
        }
    }
    Ok(Claim::Free)
}

/// Device number of a block device.
pub(super) fn number_of(path: &Path) -> Option<u64> {
    fs::metadata(path).ok().filter(|data| data.file_type().is_block_device()).map(|data| data.rdev())
}

/// The path of a block device by its number.
pub(super) fn path_of(device: u64) -> Option<PathBuf> {
    let text = fs::read_to_string(place(Path::new("/sys"), device).join("uevent")).ok()?;
    let path = Path::new("/dev").join(text.lines().find_map(|line| line.strip_prefix("DEVNAME="))?);
    (number_of(&path) == Some(device)).then_some(path)
}

/// Where /sys has a device.
fn place(sys: &Path, device: u64) -> PathBuf {
    sys.join(format!("dev/block/{}:{}", major(device), minor(device)))
}

/// Names of devices that lie on this one, or on the disk whose partition it is.
fn above(sys: &Path, device: u64) -> Result<Vec<String>, String> {
    let place = place(sys, device);
    let own = names(&place.join("holders"))?;
    if !own.is_empty() || !place.join("partition").exists() {
        return Ok(own);
    }
    // The link in dev/block leads to the partition's folder, which lies in that of its disk.
    names(&place.join("../holders"))
}

fn names(directory: &Path) -> Result<Vec<String>, String> {
    Ok(list(directory)?.iter().filter_map(|path| Some(path.file_name()?.to_string_lossy().into_owned())).collect())
}

/// Fails if sysfs is not mounted, because every disk would then seem to have no relatives and no loop devices.
fn require_sysfs(sys: &Path) -> Result<(), String> {
    let path = sys.join("dev/block");
    fs::read_dir(&path).map(drop).map_err(|error| format!("cannot read {}: {error}", path.display()))
}

fn read_text(path: &Path) -> Result<Option<String>, String> {
    match fs::read(path).map(|bytes| String::from_utf8_lossy(&bytes).into_owned()) {
        // The device is being removed.
        Err(error) if error.raw_os_error() == Some(Errno::ENODEV as i32) => Ok(None),
        result => if_exists(path, result),
    }
}

/// All disks that show the same data as this one: those of one btrfs, and a path to a disk beside the device-mapper device
/// that joins all paths.
pub(super) fn kin(device: u64) -> Result<BTreeSet<u64>, String> {
    kin_in(Path::new("/sys"), device)
}

fn kin_in(sys: &Path, device: u64) -> Result<BTreeSet<u64>, String> {
    require_sysfs(sys)?;
    let mut kin = BTreeSet::from([device]);
    for relation in ["holders", "slaves"] {
        let mut next = vec![place(sys, device)];
        while let Some(place) = next.pop() {
            for place in list(&place.join(relation))? {
                if read_number(&place)?.is_some_and(|number| kin.insert(number)) {
                    next.push(place);
                }
            }
        }
    }
    for volume in list(&sys.join("fs/btrfs"))? {
        let devices = list(&volume.join("devices"))?;
        let numbers: BTreeSet<u64> =
            devices.iter().filter_map(|it| read_number(it).transpose()).collect::<Result<_, _>>()?;
        if numbers.iter().any(|number| kin.contains(number)) {
            kin.extend(numbers);
        }
    }
    Ok(kin)
}

fn read_number(place: &Path) -> Result<Option<u64>, String> {
    Ok(read_text(&place.join("dev"))?.and_then(|text| number(&text)))
}

/// Partitions of a device and what device-mapper or md made of them, the uppermost first: name and number.
pub(super) fn tower(device: u64) -> Vec<(String, u64)> {
    tower_in(Path::new("/sys"), device, 8)
}

fn tower_in(sys: &Path, device: u64, depth: u8) -> Vec<(String, u64)> {
    let place = place(sys, device);
    // Best effort: a device that is missed stays in place, and the stop fails because the disk is not free.
    let names = |directory: &Path| names(directory).unwrap_or_default();
    let parts = names(&place).into_iter().map(|name| place.join(name)).filter(|part| part.join("partition").exists());
    let above = names(&place.join("holders")).into_iter().map(|name| sys.join("block").join(name));
    let next = parts.chain(above);
    let mut tower = Vec::new();
    for place in next.filter(|_| depth > 0) {
        if let (Some(name), Ok(Some(number))) = (place.file_name(), read_number(&place)) {
            tower.extend(tower_in(sys, number, depth - 1));
            tower.push((name.to_string_lossy().into_owned(), number));
        }
    }
    tower
}

/// What device-mapper calls a device of /sys/block; none: it is not one of its own.
pub(super) fn mapped_name(name: &str) -> Option<String> {
    Some(fs::read_to_string(format!("/sys/block/{name}/dm/name")).ok()?.trim_end().to_string())
}

/// Number of the file system on which the file of a loop device lies: the name of the file says nothing where that was unmounted.
pub(super) fn file_system_of_loop(name: &str) -> Option<u64> {
    crate::sys::file_system_of_loop(&fs::File::open(Path::new("/dev").join(name)).ok()?)
}

/// Loop devices over a file, by name.
pub(super) fn loops_over(is_it: impl Fn(&str, &Path) -> bool) -> Result<Vec<(String, PathBuf)>, String> {
    require_sysfs(Path::new("/sys"))?;
    let mut loops = Vec::new();
    for name in names(Path::new("/sys/block"))? {
        let path = PathBuf::from(format!("/sys/block/{name}/loop/backing_file"));
        let file = read_text(&path)?.map(|file| PathBuf::from(file.trim_end_matches('\n')));
        loops.extend(file.filter(|file| is_it(&name, file)).map(|file| (name, file)));
    }
    Ok(loops)
}

/// Number of a device of /sys/block.
pub(super) fn number_by_name(name: &str) -> Result<Option<u64>, String> {
    read_number(&Path::new("/sys/block").join(name))
}

#[cfg(test)]
mod tests {
    use super::*;
    use nix::sys::stat::makedev;
    use std::os::unix::fs::symlink;

    /// A /sys with two paths (8:0, 8:16) to one disk, joined as 253:0, of which 253:1 is a partition; a logical volume
    /// 253:5 on 8:32 beside another one, 253:6; and a btrfs of 8:48 and 8:64.
    fn sys() -> tempfile::TempDir {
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
        let lies = [("dm-0", "sda"), ("dm-0", "sdb"), ("dm-1", "dm-0"), ("dm-5", "sdc"), ("dm-6", "sdc")];
        for (above, below) in lies {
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
    fn a_disk_is_known_by_all_its_numbers_and_not_by_its_neighbours() {
        let sys = sys();
        let kin = |first, second| {
            let numbers = kin_in(sys.path(), makedev(first, second)).expect("an answer").into_iter();
            numbers.map(|number| (major(number), minor(number))).collect::<Vec<_>>()
        };
        assert_eq!(kin(8, 0), [(8, 0), (253, 0), (253, 1)], "a path of the joined disk");
        assert_eq!(kin(253, 1), [(8, 0), (8, 16), (253, 0), (253, 1)], "a partition of the joined disk");
        assert_eq!(kin(253, 5), [(8, 32), (253, 5)], "a volume is not the one beside it");
        assert_eq!(kin(8, 64), [(8, 48), (8, 64)], "one disk of a btrfs is the other one, too");
    }

    #[test]
    fn what_lies_on_a_disk_is_named() {
        let sys = sys();
        let part = sys.path().join("block/sdc/sdc1");
        fs::create_dir_all(part.join("holders")).expect("a directory");
        fs::write(part.join("dev"), "8:33\n").expect("a file");
        fs::write(part.join("partition"), "1\n").expect("a file");
        symlink(&part, sys.path().join("dev/block/8:33")).expect("a link");
        let tower = |first, second| {
            let tower = tower_in(sys.path(), makedev(first, second), 8).into_iter();
            tower.map(|(name, _)| name).collect::<Vec<_>>()
        };
        assert_eq!(tower(8, 0), ["dm-1", "dm-0"]);
        let mut on_sdc = tower(8, 32);
        on_sdc.sort();
        assert_eq!(on_sdc, ["dm-5", "dm-6", "sdc1"]);
        assert_eq!(above(sys.path(), makedev(8, 0)), Ok(vec!["dm-0".to_owned()]));
        assert_eq!(above(sys.path(), makedev(253, 1)), Ok(Vec::new()));
        assert_eq!(
            above(sys.path(), makedev(8, 33)).map(|names| names.len()),
            Ok(2),
            "the holders of the partition's disk"
        );
    }
}
