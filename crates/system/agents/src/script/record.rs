//! The record of what this node knows about a service, apart from what its agent reports.
//!
//! Old scripts have no `status` action, or always report "running". Trusting them would restart a healthy database
//! endlessly, and a standby that wrongly detects the service as running would take it from its owner. A script can also
//! break while its service is running. Its response then resembles that of a script that never had a status, and only
//! the record shows that the service must not start on another node.

use super::Scripts;
use crate::process::procfs::read_error;
use hearth_types::ResourceId;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::{fs, io};

/// The known state of a service on this node. It is stored in a file until the next boot, for a restarted daemon.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct ServiceRecord {
    /// True from a successful start, or a probe that found the service running, until a confirmed stop.
    pub is_started: bool,
    /// True if the started service had processes that this node can find, and no failed stop has signalled them.
    pub has_processes: bool,
    pub status: StatusQuality,
    /// The script in resource.d that runs the service, if its status is usable.
    pub script: Option<PathBuf>,
}

/// The experience with a script's status action.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum StatusQuality {
    /// The status has not been wrong.
    #[default]
    Trusted,
    /// The status was correct after the start, and now ends in a shell error.
    Broken,
    /// The status says nothing about the stopped service. It is not called again before the next start.
    Silent,
    /// The status reports "running" for a stopped service.
    AlwaysRunning,
    /// The status fails to report a running service.
    NeverRunning,
}

/// The stored names of the qualities.
const QUALITY_NAMES: [(StatusQuality, &str); 5] = [
    (StatusQuality::Trusted, "trusted"),
    (StatusQuality::Broken, "broken"),
    (StatusQuality::Silent, "silent"),
    (StatusQuality::AlwaysRunning, "affirms"),
    (StatusQuality::NeverRunning, "denies"),
];

/// Returns the records that could not be written, by path.
fn unsaved_records() -> MutexGuard<'static, BTreeMap<PathBuf, ServiceRecord>> {
    static UNSAVED: Mutex<BTreeMap<PathBuf, ServiceRecord>> = Mutex::new(BTreeMap::new());
    UNSAVED.lock().unwrap_or_else(PoisonError::into_inner)
}

impl ServiceRecord {
    /// Loads the record of a resource. Without a file, the service is stopped and its status is trusted.
    pub(super) fn load(scripts: &Scripts, id: &ResourceId) -> io::Result<ServiceRecord> {
        let path = record_path(scripts, id);
        if let Some(record) = unsaved_records().get(&path) {
            return Ok(record.clone());
        }
        match fs::read_to_string(&path) {
            Ok(text) => Ok(ServiceRecord::parse(&text).unwrap_or_default()),
            Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => {
                Ok(ServiceRecord::default())
            }
            Err(error) => Err(read_error(&path, &error)),
        }
    }

    /// Stores the record. If that fails, only this daemon remembers it.
    pub(super) fn store(&self, scripts: &Scripts, id: &ResourceId) {
        let path = record_path(scripts, id);
        let result = if *self == ServiceRecord::default() {
            if path.exists() { fs::remove_file(&path) } else { Ok(()) }
        } else {
            // Replace the file in one step, because an empty one would mean "stopped".
            let draft = path.with_extension("new");
            let created = path.parent().map_or(Ok(()), fs::create_dir_all);
            created.and_then(|()| fs::write(&draft, self.serialize())).and_then(|()| fs::rename(&draft, &path))
        };
        match result {
            Ok(()) => drop(unsaved_records().remove(&path)),
            Err(error) => {
                let file = path.display();
                tracing::warn!(resource = %id, "a restarted hearthd will not know the service's state: {file}: {error}");
                unsaved_records().insert(path, self.clone());
            }
        }
    }

    /// Records that the service has stopped. An unusable status stays distrusted.
    pub(super) fn store_stopped(&self, scripts: &Scripts, id: &ResourceId) {
        if self.is_started {
            let status = if self.is_status_usable() { StatusQuality::Trusted } else { self.status };
            ServiceRecord { status, ..ServiceRecord::default() }.store(scripts, id);
        }
    }

    pub(super) fn is_status_usable(&self) -> bool {
        matches!(self.status, StatusQuality::Trusted | StatusQuality::Broken)
    }

    /// Returns true for a started service without known processes, such as a volume. Only its agent can show that it has
    /// stopped.
    pub(super) fn is_untraceable(&self) -> bool {
        self.is_started && !self.has_processes
    }

    fn serialize(&self) -> String {
        let state = if self.is_started { "started" } else { "stopped" };
        let evidence = if self.has_processes { "processes" } else { "orders" };
        let status = QUALITY_NAMES.iter().find(|(quality, _)| *quality == self.status).map_or("", |(_, name)| name);
        let script = self.script.as_ref().map(|path| format!("{}\n", path.display())).unwrap_or_default();
        format!("{state} {evidence} {status}\n{script}")
    }

    fn parse(text: &str) -> Option<ServiceRecord> {
        let mut lines = text.lines();
        let [state, evidence, status] = lines.next()?.split(' ').collect::<Vec<_>>()[..] else { return None };
        Some(ServiceRecord {
            is_started: state == "started",
            has_processes: evidence == "processes",
            status: QUALITY_NAMES.iter().find(|(_, name)| *name == status)?.0,
            script: lines.next().map(PathBuf::from),
        })
    }
}

/// Returns the path of a record. It is in `HA_RSCTMP`, with the state files of other agents, which a reboot also removes.
pub(super) fn record_path(scripts: &Scripts, id: &ResourceId) -> PathBuf {
    let directory = scripts.base_environment().remove("HA_RSCTMP").unwrap_or_default();
    PathBuf::from(directory).join(format!("hearth-doubt-{}", scripts.process_tracker(id).file_key()))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Harm: after an upgrade or downgrade, the daemon forgets a running service, and it starts on a second node.
    #[test]
    fn stored_records_keep_their_meaning() {
        let samples = [
            ("started processes denies\n", true, true, StatusQuality::NeverRunning, None),
            ("stopped orders affirms\n", false, false, StatusQuality::AlwaysRunning, None),
            ("started orders trusted\n/etc/ha.d/resource.d/lun\n", true, false, StatusQuality::Trusted, Some("lun")),
            ("stopped orders silent\n", false, false, StatusQuality::Silent, None),
            ("started processes broken\n", true, true, StatusQuality::Broken, None),
        ];
        for (text, is_started, has_processes, status, name) in samples {
            let script = name.map(|name| PathBuf::from("/etc/ha.d/resource.d").join(name));
            let record = ServiceRecord { is_started, has_processes, status, script };
            assert_eq!(record.serialize(), text);
            assert_eq!(ServiceRecord::parse(text), Some(record));
        }
    }
}
