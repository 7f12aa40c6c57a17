//! Searches the scripts of a node for uses of Heartbeat that stop working after a migration.

use super::labels;
use crate::migrate::protocol::{HeartbeatUse, ScriptFinding};
use hearth_config::Config;
use hearth_runtime::NetworkSnapshot;
use std::collections::{BTreeSet, VecDeque};
use std::path::{Path, PathBuf};

/// The directories in which sites keep scripts and the configuration of their monitoring.
const SEARCHED_DIRECTORIES: [&str; 9] = [
    "/etc",
    "/var/spool/cron",
    "/usr/local",
    "/usr/lib/mon",
    "/usr/lib/nagios",
    "/usr/lib64/nagios",
    "/opt",
    "/root",
    "/home",
];
/// The files of Heartbeat and of the network configuration, which do not use Heartbeat. Heartbeat's own scripts and agents
/// may be among the running processes.
const IGNORED_PATHS: [&str; 14] = [
    "/usr/lib/heartbeat",
    "/usr/lib/ocf/resource.d/heartbeat",
    "/usr/lib64/heartbeat",
    "/usr/libexec/heartbeat",
    "/usr/share/heartbeat",
    "/etc/ha.d/ha.cf",
    "/etc/ha.d/haresources",
    "/etc/ha.d/rc.d",
    "/etc/ha.d/shellfuncs",
    "/etc/init.d/heartbeat",
    "/etc/rc.d/init.d/heartbeat",
    "/etc/logcheck",
    "/etc/network/interfaces",
    "/etc/sysconfig/network-scripts",
];
/// The number of entries that are read below each directory, which keeps the search within seconds.
const MAX_ENTRIES: usize = 20_000;
/// The size above which a file is not taken for a script.
const MAX_SCRIPT_BYTES: u64 = 256 << 10;
/// The programs of Heartbeat that Hearth does not emulate.
const UNSUPPORTED_PROGRAMS: [&str; 6] =
    ["hb_addnode", "hb_delnode", "hb_setsite", "hb_setweight", "heartbeat/ResourceManager", "ha_clustermsg"];

/// The labels that a script may be looking for.
struct LabelPatterns {
    /// The interfaces whose virtual IPs lose their labels.
    interfaces: BTreeSet<String>,
    /// The labels that remain.
    lasting: BTreeSet<String>,
}

/// Returns the first line of each kind in each script that depends on something that Hearth does differently.
pub(super) fn find_heartbeat_uses(config: &Config, network: &NetworkSnapshot) -> Vec<ScriptFinding> {
    let patterns = LabelPatterns {
        interfaces: labels::interfaces_losing_labels(config, network),
        lasting: labels::lasting_labels(config, network),
    };
    let mut paths: BTreeSet<PathBuf> = SEARCHED_DIRECTORIES.into_iter().flat_map(list_files).collect();
    // A watchdog loop or a cron job can be anywhere.
    let processes =
        std::fs::read_dir("/proc").into_iter().flatten().flatten().map(|entry| entry.path().join("cmdline"));
    let callers: Vec<PathBuf> = paths.iter().filter(|path| starts_programs(path)).cloned().chain(processes).collect();
    for text in callers.iter().filter_map(|path| std::fs::read_to_string(path).ok()) {
        let words = text.split(['\0', '\n', '\t', ' ', '=', ';']).filter(|word| word.starts_with('/'));
        paths.extend(
            words.filter_map(|word| Path::new(word).canonicalize().ok()).filter(|path| !path.starts_with("/proc")),
        );
    }

    let mut findings: Vec<ScriptFinding> = Vec::new();
    for path in paths.iter().filter(|path| IGNORED_PATHS.iter().all(|ignored| !path.starts_with(ignored))) {
        let mut seen = BTreeSet::new();
        for (index, line) in read_script(path).unwrap_or_default().lines().enumerate() {
            let kind = classify_line(line, &patterns).filter(|kind| seen.insert(*kind));
            findings
                .extend(kind.map(|kind| ScriptFinding { kind, location: format!("{}:{}", path.display(), index + 1) }));
        }
    }
    findings
}

/// Returns true for a crontab or a systemd service.
fn starts_programs(path: &Path) -> bool {
    let path = path.to_string_lossy();
    path.starts_with("/etc/cron") || path.starts_with("/var/spool/cron") || path.ends_with(".service")
}

/// Returns the regular files below a directory, the nearest first. Hidden entries and links are skipped.
fn list_files(directory: &str) -> Vec<PathBuf> {
    let (mut files, mut directories, mut budget) =
        (Vec::new(), VecDeque::from([PathBuf::from(directory)]), MAX_ENTRIES);
    while let Some(directory) = directories.pop_front().filter(|_| budget > 0) {
        for entry in std::fs::read_dir(directory).into_iter().flatten().flatten().take(budget) {
            budget -= 1;
            match entry.file_type() {
                _ if entry.file_name().as_encoded_bytes().starts_with(b".") => {}
                Ok(kind) if kind.is_dir() => directories.push_back(entry.path()),
                Ok(kind) if kind.is_file() => files.push(entry.path()),
                _ => {}
            }
        }
    }
    files
}

/// Returns the text of a script, or of a configuration file that may contain commands.
fn read_script(path: &Path) -> Option<String> {
    use std::os::unix::fs::PermissionsExt;
    let metadata = path.metadata().ok().filter(|metadata| metadata.is_file() && metadata.len() <= MAX_SCRIPT_BYTES)?;
    let is_script = metadata.permissions().mode() & 0o111 != 0
        || path.extension().is_some_and(|extension| ["sh", "pl", "py"].iter().any(|name| extension == *name))
        || path.starts_with("/etc")
        || starts_programs(path);
    let bytes = is_script.then(|| std::fs::read(path).ok())??;
    (!bytes.contains(&0)).then(|| String::from_utf8_lossy(&bytes).into_owned())
}

fn classify_line(line: &str, patterns: &LabelPatterns) -> Option<HeartbeatUse> {
    // INI files begin a comment with `;`, whereas `;;` ends a branch of a shell's `case`.
    let line = line.trim_start();
    if ["#", ";", "//"].iter().any(|marker| line.starts_with(marker)) && !line.starts_with(";;") {
        return None;
    }

    let names_label = |interface: &String| {
        line.match_indices(&format!("{interface}:")).any(|(at, prefix)| {
            let suffix = &line[at + prefix.len()..];
            let digits = suffix.bytes().take_while(u8::is_ascii_digit).count();
            let is_word_start = !line[..at].ends_with(|before: char| before.is_ascii_alphanumeric());
            let is_lasting = patterns.lasting.contains(&format!("{prefix}{}", &suffix[..digits]));
            is_word_start && !is_lasting && (digits > 0 || suffix.starts_with(['[', '$']))
        })
    };
    let is_killed =
        line.contains("kill") && line.contains("heartbeat") && (line.contains(" -9") || line.contains("KILL"));

    if patterns.interfaces.iter().any(names_label) {
        Some(HeartbeatUse::AddressLabel)
    } else if is_killed || UNSUPPORTED_PROGRAMS.iter().any(|program| line.contains(program)) {
        Some(HeartbeatUse::Internals)
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_lines_that_stop_working_are_reported() {
        let patterns = LabelPatterns { interfaces: ["eth0".to_owned()].into(), lasting: ["eth0:9".to_owned()].into() };
        for (line, expected) in [
            ("ifconfig | grep -q eth0:0 || exit", Some(HeartbeatUse::AddressLabel)),
            ("ip a | grep 'eth0:[0-9]'", Some(HeartbeatUse::AddressLabel)),
            ("ifconfig eth0:91", Some(HeartbeatUse::AddressLabel)),
            ("ifconfig eth0:9", None),
            ("ifconfig veth0:0; grep eth0: /proc/net/dev", None),
            ("  # ifconfig eth0:0", None),
            ("; hb_delnode = /usr/share/heartbeat/hb_delnode", None),
            ("// listen on eth0:0", None),
            (";; stop) killall -9 heartbeat", Some(HeartbeatUse::Internals)),
            ("killall -9 heartbeat", Some(HeartbeatUse::Internals)),
            ("/usr/share/heartbeat/ResourceManager givegroup x", Some(HeartbeatUse::Internals)),
            ("killall heartbeat; /usr/share/heartbeat/hb_standby; service heartbeat stop", None),
        ] {
            assert_eq!(classify_line(line, &patterns), expected, "{line}");
        }
    }
}
