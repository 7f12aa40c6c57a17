//! A kernel watchdog: its device file and its attributes in sysfs.

use super::WatchdogHardware;
use crate::os::sys;
use anyhow::{Context, anyhow, bail};
use hearth_config::WatchdogDevice;
use hearth_wire::{MAX_DRIVER_NAME_LEN, Watchdog};
use nix::sys::stat::{SFlag, major, minor, stat};
use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The major and minor number of the legacy `/dev/watchdog`, which is the first watchdog.
const LEGACY_DEVICE: (u64, u64) = (10, 130);
/// Option flags of WDIOC_GETSUPPORT.
const SET_TIMEOUT: u32 = 0x0080;
const MAGIC_CLOSE: u32 = 0x0100;
const PRETIMEOUT: u32 = 0x0200;
/// The character that disarms the watchdog if it is written before the device is closed.
const MAGIC_CHARACTER: &[u8] = b"V";

/// A watchdog device, which is armed while its file is open.
pub(super) struct KernelWatchdog {
    sysfs: PathBuf,
    file: Option<File>,
}

impl Default for KernelWatchdog {
    fn default() -> KernelWatchdog {
        KernelWatchdog { sysfs: PathBuf::from("/sys"), file: None }
    }
}

impl WatchdogHardware for KernelWatchdog {
    fn arm(&mut self, wanted: &WatchdogDevice) -> anyhow::Result<Watchdog> {
        let path = Path::new(&wanted.device);
        let directory = self.sysfs_directory(path)?;
        // Opening the device arms it, so check this first (R-LEASE-7).
        let nowayout = read_attribute(&directory.join("nowayout")).with_context(|| {
            format!("{} is not a watchdog, or its driver does not describe it in sysfs", path.display())
        })?;
        if nowayout != "0" {
            bail!(
                "it could never be closed again (nowayout), and would reset this machine after every stop of \
                        hearthd; load its driver with nowayout=0"
            );
        }

        let opened = File::options().write(true).custom_flags(libc::O_CLOEXEC).open(path);
        let mut file = opened.map_err(|error| match error.raw_os_error() {
            Some(libc::EBUSY) => {
                anyhow!("another program is using it (RuntimeWatchdogSec of systemd, sbd, watchdogd)")
            }
            _ => anyhow!(error).context("it cannot be opened"),
        })?;

        match configure_timeout(&file, wanted.timeout, &directory) {
            Ok(status) => {
                self.file = Some(file);
                Ok(status)
            }
            Err(error) => {
                // Opening has armed the device, so disarm it. If even that fails, the watchdog resets the node.
                let _ = file.write_all(MAGIC_CHARACTER);
                Err(error)
            }
        }
    }

    fn pet(&mut self) -> io::Result<()> {
        let file = self.file.as_ref().ok_or_else(|| io::Error::other("it is not open"))?;
        sys::watchdog_pet(file)
    }

    fn abandon(&mut self) {
        self.file = None;
    }

    fn close(&mut self) -> io::Result<()> {
        let Some(mut file) = self.file.take() else { return Ok(()) };
        file.write_all(MAGIC_CHARACTER)
    }
}

impl KernelWatchdog {
    /// Returns the device's directory in sysfs.
    fn sysfs_directory(&self, path: &Path) -> anyhow::Result<PathBuf> {
        let metadata = stat(path).with_context(|| format!("{} cannot be found", path.display()))?;
        if SFlag::from_bits_truncate(metadata.st_mode) & SFlag::S_IFMT != SFlag::S_IFCHR {
            bail!("{} is not a device", path.display());
        }

        let number = (major(metadata.st_rdev), minor(metadata.st_rdev));
        let name = if number == LEGACY_DEVICE {
            "watchdog0".to_owned()
        } else {
            let link = self.sysfs.join(format!("dev/char/{}:{}", number.0, number.1));
            let directory = std::fs::canonicalize(link).context("it is not listed in sysfs")?;
            directory.file_name().unwrap_or_default().to_string_lossy().into_owned()
        };
        Ok(self.sysfs.join("class/watchdog").join(name))
    }
}

/// Requests the `wanted` timeout, and returns the settings that the driver reports afterwards, which are the ones that
/// count.
fn configure_timeout(file: &File, wanted: Duration, directory: &Path) -> anyhow::Result<Watchdog> {
    let (options, identity) = sys::watchdog_support(file).context("it does not respond as a watchdog")?;
    if options & MAGIC_CLOSE == 0 {
        bail!("its driver does not support magic close, so killing hearthd would disarm it; use another driver");
    }

    if options & SET_TIMEOUT != 0 {
        sys::watchdog_set_timeout(file, wanted.as_secs() as i32)
            .with_context(|| format!("it does not accept a timeout of {wanted:?}"))?;
    }

    let timeout = sys::watchdog_timeout(file).context("its timeout cannot be read")?;
    let pretimeout = if options & PRETIMEOUT != 0 { read_attribute(&directory.join("pretimeout")) } else { None };
    // The pretimeout action, usually a panic, also ends the time that is available for stopping.
    let pretimeout = pretimeout.and_then(|text| text.parse::<i32>().ok()).unwrap_or(0);
    let seconds = u32::try_from(timeout - pretimeout).ok().filter(|seconds| *seconds >= 2);
    let seconds = seconds.with_context(|| {
        format!("its timeout is {timeout} s, of which {pretimeout} s are pretimeout: too short for hearthd to restart")
    })?;

    let name = read_attribute(&directory.join("identity")).unwrap_or(identity);
    Ok(Watchdog {
        driver: name.chars().filter(|character| matches!(character, ' '..='~')).take(MAX_DRIVER_NAME_LEN).collect(),
        timeout_ms: seconds * 1000,
        nowayout: false,
    })
}

fn read_attribute(path: &Path) -> Option<String> {
    std::fs::read_to_string(path).ok().map(|text| text.trim().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Creates a fake sysfs in which the null device is a watchdog.
    fn fake_sysfs(nowayout: &str) -> tempfile::TempDir {
        let directory = tempfile::tempdir().unwrap();
        let class = directory.path().join("class/watchdog/watchdog7");
        std::fs::create_dir_all(&class).unwrap();
        std::fs::write(class.join("nowayout"), nowayout).unwrap();
        std::fs::create_dir_all(directory.path().join("dev/char")).unwrap();
        std::os::unix::fs::symlink(&class, directory.path().join("dev/char/1:3")).unwrap();
        directory
    }

    fn arm_error(device: &str, sysfs: &Path) -> String {
        let wanted = WatchdogDevice { device: device.into(), timeout: Duration::from_secs(10) };
        let error = KernelWatchdog { sysfs: sysfs.to_owned(), file: None }.arm(&wanted).unwrap_err();
        format!("{error:#}")
    }

    #[test]
    fn a_nowayout_watchdog_is_not_opened() {
        // Opening such a device would arm it permanently (R-LEASE-7).
        let error = arm_error("/dev/null", fake_sysfs("1\n").path());
        assert!(error.contains("nowayout=0"), "{error}");
    }

    #[test]
    fn a_file_that_is_not_a_watchdog_is_rejected() {
        assert!(arm_error("/dev/none", Path::new("/sys")).contains("cannot be found"));
        assert!(arm_error("/proc/version", Path::new("/sys")).contains("is not a device"));
        assert!(arm_error("/dev/null", Path::new("/sys")).contains("is not a watchdog"));
        assert!(arm_error("/dev/null", fake_sysfs("0\n").path()).contains("does not respond as a watchdog"));
    }
}
