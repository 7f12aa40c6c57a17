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
/// The module parameters of `ipmi_watchdog` in sysfs, and the name that it reports.
const IPMI_PARAMETERS: &str = "module/ipmi_watchdog/parameters";
const IPMI_IDENTITY: &str = "IPMI";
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
        // Opening the device arms it, so check it first (R-LEASE-7).
        let driver = self.inspect(path)?;

        let opened = File::options().write(true).custom_flags(libc::O_CLOEXEC).open(path);
        let mut file = opened.map_err(|error| match error.raw_os_error() {
            Some(libc::EBUSY) => {
                anyhow!("another program is using it (RuntimeWatchdogSec of systemd, sbd, watchdogd)")
            }
            _ => anyhow!(error).context("it cannot be opened"),
        })?;

        match configure_timeout(&file, wanted.timeout, &driver) {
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

/// The kind of a watchdog's driver.
#[derive(Debug, PartialEq, Eq)]
enum Driver {
    /// A driver of the kernel's watchdog framework, with its directory in sysfs.
    Framework(PathBuf),
    /// `ipmi_watchdog`, which has no such directory. It supports magic close and timeouts, but reports no options.
    Ipmi,
}

/// Returns the reason why hearthd would not use a watchdog device, as far as that is known without opening it.
pub fn refusal_reason(device: &str) -> Option<String> {
    KernelWatchdog::default().inspect(Path::new(device)).err().map(|error| format!("{error:#}"))
}

impl KernelWatchdog {
    /// Checks in sysfs that a device is a watchdog that can be disarmed.
    fn inspect(&self, path: &Path) -> anyhow::Result<Driver> {
        let metadata = stat(path).with_context(|| format!("{} cannot be found", path.display()))?;
        if SFlag::from_bits_truncate(metadata.st_mode) & SFlag::S_IFMT != SFlag::S_IFCHR {
            bail!("{} is not a device", path.display());
        }
        self.inspect_driver(path, (major(metadata.st_rdev), minor(metadata.st_rdev)))
    }

    fn inspect_driver(&self, path: &Path, number: (u64, u64)) -> anyhow::Result<Driver> {
        let name = if number == LEGACY_DEVICE {
            "watchdog0".to_owned()
        } else {
            let link = self.sysfs.join(format!("dev/char/{}:{}", number.0, number.1));
            let directory = std::fs::canonicalize(link).context("it is not listed in sysfs")?;
            directory.file_name().unwrap_or_default().to_string_lossy().into_owned()
        };

        // If ipmi_watchdog has the legacy device, the framework numbers its own devices from 1.
        let (directory, ipmi) = (self.sysfs.join("class/watchdog").join(name), self.sysfs.join(IPMI_PARAMETERS));
        let is_ipmi = number == LEGACY_DEVICE && !directory.exists() && ipmi.exists();
        let nowayout =
            read_attribute(&if is_ipmi { &ipmi } else { &directory }.join("nowayout")).with_context(|| {
                format!("{} is not a watchdog, or its driver does not describe it in sysfs", path.display())
            })?;
        if !["0", "N"].contains(&nowayout.as_str()) {
            bail!(
                "it could never be closed again (nowayout), and would reset this machine after every stop of \
                 hearthd; load its driver with nowayout=0"
            );
        }
        if is_ipmi && read_attribute(&ipmi.join("action")).is_none_or(|action| action == "none") {
            bail!("it would not reset this machine; load ipmi_watchdog with action=reset");
        }
        Ok(if is_ipmi { Driver::Ipmi } else { Driver::Framework(directory) })
    }
}

/// Requests the `wanted` timeout, and returns the settings that the driver reports afterwards, which are the ones that
/// count.
fn configure_timeout(file: &File, wanted: Duration, driver: &Driver) -> anyhow::Result<Watchdog> {
    let (mut options, mut name) = sys::watchdog_support(file).context("it does not respond as a watchdog")?;
    match driver {
        Driver::Framework(directory) => name = read_attribute(&directory.join("identity")).unwrap_or(name),
        Driver::Ipmi if name == IPMI_IDENTITY => options |= MAGIC_CLOSE | SET_TIMEOUT | PRETIMEOUT,
        Driver::Ipmi => {}
    }
    if options & MAGIC_CLOSE == 0 {
        bail!("its driver does not support magic close, so killing hearthd would disarm it; use another driver");
    }

    // The action of a pretimeout, usually a panic, would end the time that is available for stopping. That of hpwdt is 9 s.
    let pretimeout = || if options & PRETIMEOUT != 0 { sys::watchdog_pretimeout(file).unwrap_or(0) } else { 0 };
    if pretimeout() > 0 {
        // If the driver refuses, the pretimeout is subtracted below.
        let _ = sys::watchdog_disable_pretimeout(file);
    }
    if options & SET_TIMEOUT != 0 {
        sys::watchdog_set_timeout(file, wanted.as_secs() as i32)
            .with_context(|| format!("it does not accept a timeout of {wanted:?}"))?;
    }
    // ipmi_watchdog starts its timer only at the first ping.
    sys::watchdog_pet(file).context("it cannot be pinged")?;

    let (timeout, pretimeout) = (sys::watchdog_timeout(file).context("its timeout cannot be read")?, pretimeout());
    let seconds = u32::try_from(timeout - pretimeout).ok().filter(|seconds| *seconds >= 2);
    let seconds = seconds.with_context(|| {
        format!("its timeout is {timeout} s, of which {pretimeout} s are pretimeout: too short for hearthd to restart")
    })?;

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

    /// Harm: the watchdog of most servers is refused; or it is trusted although it would not reset the node.
    #[test]
    fn ipmi_watchdog_is_judged_by_its_module_parameters() {
        let inspect = |nowayout: &str, action: &str, has_first_device: bool| {
            let sysfs = fake_sysfs("0");
            let (parameters, class) = (sysfs.path().join(IPMI_PARAMETERS), sysfs.path().join("class/watchdog"));
            std::fs::create_dir_all(&parameters).unwrap();
            std::fs::write(parameters.join("nowayout"), nowayout).unwrap();
            std::fs::write(parameters.join("action"), action).unwrap();
            if has_first_device {
                std::fs::rename(class.join("watchdog7"), class.join("watchdog0")).unwrap();
            }
            let watchdog = KernelWatchdog { sysfs: sysfs.path().to_owned(), file: None };
            watchdog.inspect_driver(Path::new("/dev/watchdog"), LEGACY_DEVICE).map_err(|error| error.to_string())
        };
        assert_eq!(inspect("N\n", "reset\n", false), Ok(Driver::Ipmi));
        assert!(inspect("Y\n", "reset\n", false).unwrap_err().contains("nowayout=0"));
        assert!(inspect("N\n", "none\n", false).unwrap_err().contains("action=reset"));
        assert!(matches!(inspect("Y\n", "none\n", true), Ok(Driver::Framework(_))));
    }

    #[test]
    fn a_file_that_is_not_a_watchdog_is_rejected() {
        assert!(arm_error("/dev/none", Path::new("/sys")).contains("cannot be found"));
        assert!(arm_error("/proc/version", Path::new("/sys")).contains("is not a device"));
        assert!(arm_error("/dev/null", Path::new("/sys")).contains("is not a watchdog"));
        assert!(arm_error("/dev/null", fake_sysfs("0\n").path()).contains("does not respond as a watchdog"));
    }
}
