//! Finds out from systemd's files whether hearthd will start at the next boot.

use super::survey::HostFiles;
use super::units::setting_values;
use std::collections::BTreeSet;

const DAEMON_UNIT: &str = "hearthd.service";
/// The unit directories that will have the same contents after a boot, which empties `/run/systemd/system`.
const BOOT_DIRECTORIES: [&str; 5] = [
    "etc/systemd/system",
    "run/systemd/generator",
    "usr/local/lib/systemd/system",
    "usr/lib/systemd/system",
    "lib/systemd/system",
];
/// The files outside systemd in which operators put commands for the boot, apart from those in `/etc/cron.d`.
const BOOT_SCRIPTS: [&str; 5] =
    ["etc/rc.local", "etc/rc.d/rc.local", "etc/crontab", "var/spool/cron/root", "var/spool/cron/crontabs/root"];

/// Returns true if this process belongs to `hearthd.service`, and that unit is masked or nothing will start it at the next
/// boot. Blocks while it reads files, but starts no process.
pub fn is_disabled_at_boot() -> bool {
    HostFiles::local().is_daemon_disabled()
}

/// Returns true if a script or a unit has a command such as `systemctl start hearthd`.
fn has_start_command(text: &str) -> bool {
    text.lines().filter_map(|line| line.split('#').next()).any(|line| {
        let has_word = |words: [&str; 2]| line.split([' ', '\t', ';', '"', '\'']).any(|word| words.contains(&word));
        has_word(["start", "restart"]) && has_word(["hearthd", DAEMON_UNIT])
    })
}

impl HostFiles {
    fn is_daemon_disabled(&self) -> bool {
        // A container may see the control group of its host's unit, and a user's own systemd has other directories.
        let groups = std::fs::read_to_string(self.root.join("proc/self/cgroup")).unwrap_or_default();
        let is_unit = groups.split(['/', '\n']).any(|name| name == DAEMON_UNIT) && !groups.contains("/user@");
        // systemd also treats an empty file as a mask.
        let is_masked =
            self.root.join(BOOT_DIRECTORIES[0]).join(DAEMON_UNIT).metadata().is_ok_and(|file| file.len() == 0);
        is_unit && self.root.join("run/systemd/system").is_dir() && (is_masked || !self.is_daemon_started_at_boot())
    }

    /// Follows the dependencies of the boot targets until one leads to hearthd, and then searches the boot scripts.
    fn is_daemon_started_at_boot(&self) -> bool {
        let read_all = |directory: String| {
            self.list_directory(&directory)
                .into_iter()
                .map(move |name| self.read_or_empty(&format!("{directory}/{name}")))
        };
        let mut pending = Vec::from(["default.target", "graphical.target", "multi-user.target"].map(String::from));
        let mut visited = BTreeSet::new();
        while let Some(unit) = pending.pop() {
            if !visited.insert(unit.clone()) {
                continue;
            }
            if let Some((stem, "timer" | "path" | "socket")) = unit.rsplit_once('.') {
                pending.push(format!("{stem}.service"));
            }
            for path in BOOT_DIRECTORIES.map(|directory| format!("{directory}/{unit}")) {
                pending.extend(
                    ["wants", "requires", "upholds"]
                        .iter()
                        .flat_map(|kind| self.list_directory(&format!("{path}.{kind}"))),
                );
                let text =
                    read_all(format!("{path}.d")).fold(self.read_or_empty(&path), |text, more| text + "\n" + &more);
                let values = ["Wants", "Requires", "BindsTo", "Upholds", "Unit"]
                    .iter()
                    .flat_map(|name| setting_values(&text, name));
                pending.extend(values.flat_map(str::split_whitespace).map(String::from));
                if has_start_command(&text) || pending.iter().any(|name| name == DAEMON_UNIT) {
                    return true;
                }
            }
        }
        let scripts = BOOT_SCRIPTS.iter().map(|path| self.read_or_empty(path));
        scripts.chain(read_all("etc/cron.d".into())).any(|text| has_start_command(&text))
    }
}

#[cfg(test)]
mod tests {
    use super::super::survey::fake_host;

    type Files<'a> = &'a [(&'a str, &'a str)];

    const ENABLED: (&str, &str) = ("etc/systemd/system/multi-user.target.wants/hearthd.service", "");
    const SITE_ENABLED: (&str, &str) = ("etc/systemd/system/multi-user.target.wants/site.service", "");
    const SITE_UNIT: &str = "etc/systemd/system/site.service";

    /// Evaluates a host on which systemd is running the daemon, unless `files` replaces those facts.
    fn is_disabled(files: Files, links: Files) -> bool {
        let running = [
            ("proc/self/cgroup", "0::/system.slice/hearthd.service/daemon\n"),
            ("run/systemd/system/other.service", ""),
            ("usr/lib/systemd/system/hearthd.service", "[Install]\nWantedBy=multi-user.target\n"),
            ("usr/lib/systemd/system/multi-user.target", "Requires=basic.target\n"),
            ("usr/lib/systemd/system/basic.target", "Wants=timers.target multi-user.target\n"),
        ];
        fake_host(&[&running, files].concat(), links).1.is_daemon_disabled()
    }

    /// Harm: a node does not return after a reboot, and nothing has warned of that.
    #[test]
    fn a_daemon_that_will_not_start_at_boot_is_found() {
        assert!(is_disabled(&[ENABLED], &[("etc/systemd/system/hearthd.service", "/dev/null")]));
        let setups: [Files; 5] = [
            &[],
            &[("run/systemd/system/multi-user.target.wants/hearthd.service", "")],
            &[(SITE_UNIT, "Wants=hearthd.service")],
            &[SITE_ENABLED, (SITE_UNIT, "After=hearthd.service\nExecStop=systemctl stop hearthd")],
            &[("etc/rc.local", "# systemctl start hearthd")],
        ];
        setups.iter().for_each(|files| assert!(is_disabled(files, &[]), "{files:?}"));
    }

    /// Harm: a warning that the operator cannot end hides the real ones.
    #[test]
    fn a_daemon_that_something_starts_at_boot_is_not_disabled() {
        assert!(!is_disabled(&[ENABLED], &[("run/systemd/system/hearthd.service", "/dev/null")]));
        let setups: [Files; 7] = [
            &[ENABLED],
            &[("usr/lib/systemd/system/multi-user.target.wants/hearthd.service", "")],
            &[("etc/systemd/system/timers.target.wants/hearthd.timer", "")],
            &[SITE_ENABLED, ("etc/systemd/system/site.service.d/cluster.conf", "Requires=a.mount hearthd.service")],
            &[SITE_ENABLED, (SITE_UNIT, "ExecStart=/bin/sh -c 'unlock; systemctl start hearthd'")],
            &[("etc/rc.local", "systemctl start hearthd.service")],
            &[("etc/cron.d/cluster", "@reboot root sleep 60; service hearthd start")],
        ];
        setups.iter().for_each(|files| assert!(!is_disabled(files, &[]), "{files:?}"));
    }

    #[test]
    fn a_daemon_that_systemd_has_not_started_is_not_disabled() {
        for group in ["/", "/system.slice/lab-hearthd.service", "/user.slice/user@1000.service/hearthd.service"] {
            assert!(!is_disabled(&[("proc/self/cgroup", &format!("0::{group}\n"))], &[]), "{group}");
        }
        let (_root, container) = fake_host(&[("proc/self/cgroup", "0::/system.slice/hearthd.service/payload\n")], &[]);
        assert!(!container.is_daemon_disabled());
    }
}
