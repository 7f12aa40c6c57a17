//! Writes Hearth's own file of settings, and the few lines that it needs in the operator's files.

use crate::REPLICATION_ROLE;
use crate::files::write_if_changed;
use crate::instance::{ControlData, Instance, major_version};
use anyhow::Context;
use hearth_types::NodeName;
use std::fs;
use std::hash::Hasher;
use std::path::Path;
use std::time::Duration;

/// The settings that decide what a commit means and where a replica connects. `ALTER SYSTEM` must not override them.
const PROTECTED_SETTINGS: [&str; 8] = [
    "synchronous_standby_names",
    "synchronous_commit",
    "fsync",
    "full_page_writes",
    "wal_log_hints",
    "hot_standby",
    "primary_conninfo",
    "primary_slot_name",
];
/// The limits that a hot standby must set at least as high as its primary, each with its label in `pg_controldata`.
const LIMITS: [(&str, &str); 5] = [
    ("max_connections", "max_connections setting"),
    ("max_worker_processes", "max_worker_processes setting"),
    ("max_wal_senders", "max_wal_senders setting"),
    ("max_prepared_transactions", "max_prepared_xacts setting"),
    ("max_locks_per_transaction", "max_locks_per_xact setting"),
];
/// The least amount of log, in MiB, that is kept for an absent replica.
const MIN_RETAINED_LOG: u64 = 64;
/// The time after which both ends give up a silent replication connection. Until then, its slot refuses a new one.
const CONNECTION_TIMEOUT: &str = "5s";

/// The interval at which the settings are written again. They depend on the free space, and an operator may have overridden them.
pub(crate) const SETTINGS_INTERVAL: Duration = Duration::from_secs(1);

/// The name of the included file.
pub(crate) const SETTINGS_FILE: &str = "settings.conf";

/// Marks an error after which Hearth's own file has nevertheless been written and reloaded.
#[derive(Debug, thiserror::Error)]
#[error("the configuration lacks Hearth's lines")]
pub(crate) struct OperatorFileError;

/// The role for which the settings are written.
#[derive(Clone, Copy)]
pub(crate) enum Role<'a> {
    /// The primary, with its synchronous replicas.
    Primary(&'a [NodeName]),
    /// A replica, with the addresses of its primary and the password.
    Replica(&'a [String], &'a str),
}

/// Returns the name of a replica's slot and connection. PostgreSQL allows only lower-case letters, digits and underscores.
pub(crate) fn replica_name(node: &NodeName) -> String {
    let plain: String = node
        .as_str()
        .chars()
        .take(40)
        .map(|it| if it.is_ascii_alphanumeric() { it.to_ascii_lowercase() } else { '_' })
        .collect();
    if plain == node.as_str() {
        return format!("hearth_{plain}");
    }
    let mut hasher = fnv::FnvHasher::default();
    hasher.write(node.as_str().as_bytes());
    format!("hearth_{plain}_{:08x}", hasher.finish() as u32)
}

/// Returns the value of `synchronous_standby_names` with which a commit waits for all of these replicas.
pub(crate) fn standby_names(replicas: &[NodeName]) -> String {
    let names = Vec::from_iter(replicas.iter().map(replica_name));
    if names.is_empty() { String::new() } else { format!("FIRST {} ({})", names.len(), names.join(", ")) }
}

/// Quotes a value for postgresql.conf or for a connection string.
fn quote(value: &str) -> String {
    format!("'{}'", value.replace('\\', "\\\\").replace('\'', "\\'"))
}

/// Returns true if a line of a configuration file sets one of the [`PROTECTED_SETTINGS`].
fn is_protected(line: &[u8]) -> bool {
    let name = line.trim_ascii().split(|byte| b" \t=".contains(byte)).next().unwrap_or_default();
    PROTECTED_SETTINGS.iter().any(|protected| protected.as_bytes().eq_ignore_ascii_case(name))
}

/// Rewrites the lines of a file, which may be in any encoding. Returns true if it has changed.
pub(crate) fn edit_lines(path: &Path, edit: impl FnOnce(&mut Vec<Vec<u8>>)) -> anyhow::Result<bool> {
    let text = fs::read(path).with_context(|| format!("cannot read {}", path.display()))?;
    let before = Vec::from_iter(
        text.split_inclusive(|byte| *byte == b'\n').map(|line| line.strip_suffix(b"\n").unwrap_or(line).to_vec()),
    );
    let mut lines = before.clone();
    edit(&mut lines);
    Ok(lines != before && write_if_changed(path, &[lines.join(&b'\n'), vec![b'\n']].concat())?)
}

impl Instance {
    /// Returns the port of this server, which must also be that of the other nodes.
    pub(crate) async fn port(&self) -> anyhow::Result<u16> {
        if self.config_file().exists() { Ok(self.setting("port").await?.parse()?) } else { Ok(5432) }
    }

    /// Returns the settings with which a hot standby accepts the log of a primary that has higher limits.
    pub(crate) async fn raised_limits(&self, control: &ControlData) -> anyhow::Result<Vec<String>> {
        let mut settings = Vec::new();
        for (name, label) in LIMITS {
            let required: u32 = control.get(label).parse()?;
            if self.setting(name).await?.parse::<u32>()? < required {
                settings.push(format!("{name}={required}"));
            }
        }
        Ok(settings)
    }
}

/// The values from the operator's files on which Hearth's settings depend.
pub(crate) struct Settings {
    port: u16,
    hba_file: String,
    max_wal_size: u64,
}

impl Settings {
    pub(crate) async fn read(instance: &Instance) -> anyhow::Result<Settings> {
        let (port, hba_file) = (instance.port().await?, instance.setting("hba_file").await?);
        Ok(Settings { port, hba_file, max_wal_size: instance.setting("max_wal_size").await?.parse()? })
    }

    /// Writes the settings for a role, and makes a running server load them if anything has changed. An error in one of the
    /// operator's files is an [`OperatorFileError`].
    pub(crate) fn apply(&self, instance: &Instance, role: Role<'_>) -> anyhow::Result<()> {
        let path = instance.own_file(SETTINGS_FILE)?;
        let mut has_changed = write_if_changed(&path, self.render(instance, role)?.as_bytes())?;
        // The reload must follow a changed list of replicas even if one of the operator's files cannot be written.
        let edited = self.edit_operator_files(instance, &path);
        has_changed |= *edited.as_ref().unwrap_or(&false);
        if has_changed {
            instance.reload();
        }
        edited.map(drop).context(OperatorFileError)
    }

    fn render(&self, instance: &Instance, role: Role<'_>) -> anyhow::Result<String> {
        // The limit falls as the disk fills, so the retained log never takes the last of the space.
        let disk = nix::sys::statvfs::statvfs(&instance.data)?;
        let quarter = (disk.blocks_available() as u64 * disk.fragment_size() as u64) >> 22;
        let retained = 1 << quarter.max(MIN_RETAINED_LOG).ilog2();
        // A rewind reads the log back to the last common checkpoint, which no slot retains.
        let kept = self.max_wal_size.min(retained);
        let mut common = format!(
            "# Hearth rewrites this file.\nsynchronous_commit = on\nfsync = on\nfull_page_writes = on\nwal_log_hints = on\nhot_standby = on\n\
             max_slot_wal_keep_size = {retained}MB\nwal_keep_size = {kept}MB\n"
        );

        if major_version(&instance.data) == Some(14) {
            // Debian names a directory in /run, which only pg_ctlcluster creates.
            common += "stats_temp_directory = pg_stat_tmp\n";
        }

        Ok(common
            + &match role {
                Role::Primary(replicas) => {
                    format!(
                        "synchronous_standby_names = '{}'\nprimary_conninfo = ''\nprimary_slot_name = ''\n",
                        standby_names(replicas)
                    )
                }
                Role::Replica(hosts, password) => {
                    let (passfile, name) = (instance.own_file("pgpass")?, replica_name(&instance.node));
                    let password = password.replace('\\', "\\\\").replace(':', "\\:");
                    write_if_changed(&passfile, format!("*:*:*:{REPLICATION_ROLE}:{password}\n").as_bytes())?;
                    let conninfo = format!(
                        "host={} port={} user={REPLICATION_ROLE} application_name={name} passfile={} connect_timeout=2 \
                     options='-c wal_sender_timeout={CONNECTION_TIMEOUT} -c tcp_user_timeout={CONNECTION_TIMEOUT}'",
                        quote(&hosts.join(",")),
                        self.port,
                        quote(&passfile.to_string_lossy()),
                    );
                    format!(
                        "synchronous_standby_names = ''\nprimary_conninfo = {}\nprimary_slot_name = {name}\n\
                     wal_receiver_timeout = {CONNECTION_TIMEOUT}\nwal_retrieve_retry_interval = 500ms\n",
                        quote(&conninfo)
                    )
                }
            })
    }

    fn edit_operator_files(&self, instance: &Instance, own_file: &Path) -> anyhow::Result<bool> {
        // The last value of a setting wins. A backup that is restored elsewhere does not find the file, and ignores it.
        let include =
            format!("include_if_exists = {} # Hearth's settings", quote(&own_file.to_string_lossy())).into_bytes();
        let mut has_changed = edit_lines(&instance.config_file(), |lines| {
            let last = lines.iter().rfind(|line| is_protected(line) || line.trim_ascii().starts_with(b"include"));
            if last.is_none_or(|line| line.trim_ascii_end() != include) {
                lines.retain(|line| line.trim_ascii_end() != include);
                lines.push(include);
            }
        })?;

        has_changed |= edit_lines(Path::new(&self.hba_file), |lines| {
            for database in ["postgres", "replication"] {
                let rule = format!("host {database} {REPLICATION_ROLE} all scram-sha-256 # for Hearth's replicas")
                    .into_bytes();
                if !lines.iter().any(|line| line.trim_ascii_end() == rule) {
                    lines.insert(0, rule);
                }
            }
        })?;

        let altered = instance.data.join("postgresql.auto.conf");
        Ok(has_changed | (altered.exists() && edit_lines(&altered, |lines| lines.retain(|line| !is_protected(line)))?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Harm: one replica confirms commits in the name of another, or a node's name changes the list of replicas.
    #[test]
    fn every_node_has_its_own_plain_name() {
        let nodes = ["db1", "db-1", "db_1", "db.1", "a) , *"].map(NodeName::new);
        let names = std::collections::BTreeSet::from_iter(nodes.iter().map(replica_name));
        assert_eq!(names.len(), nodes.len());
        assert!(names.iter().flat_map(|name| name.chars()).all(|it| matches!(it, 'a'..='z' | '0'..='9' | '_')));
        assert_eq!(standby_names(&[nodes[2].clone(), nodes[0].clone()]), "FIRST 2 (hearth_db_1, hearth_db1)");
    }

    /// Harm: the driver damages a comment in another encoding, or rewrites a file that is already right.
    #[test]
    fn an_edit_keeps_the_other_lines_as_they_are() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("postgresql.conf");
        fs::write(&path, b"# caf\xe9\r\nport = 1").unwrap();
        assert!(!edit_lines(&path, |_| {}).unwrap());
        assert!(edit_lines(&path, |lines| lines.push(b"last".into())).unwrap());
        assert_eq!(fs::read(&path).unwrap(), b"# caf\xe9\r\nport = 1\nlast\n");
    }
}
