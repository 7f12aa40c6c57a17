//! Locates the files and programs of one server, in the layout of Debian or of RHEL.

use crate::files::{STAMP_FILE, StampFile};
use anyhow::{Context, bail};
use hearth_types::NodeName;
use hearth_types::replication::DataStamp;
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs::{self, DirBuilder, File, TryLockError};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use tokio::process::Command;

const OLDEST_VERSION: u32 = 14;
/// The lock that keeps the driver from starting the server during a rebuild.
pub(crate) const DATA_LOCK: &str = "data.lock";
/// The lock that a driver holds until it exits, so that it cannot apply an outdated duty after its successor has begun.
pub(crate) const DRIVER_LOCK: &str = "driver.lock";

/// One PostgreSQL server on this node.
#[derive(Clone, Debug)]
pub(crate) struct Instance {
    pub node: NodeName,
    /// The directory that holds postgresql.conf.
    pub config: PathBuf,
    pub data: PathBuf,
    programs: PathBuf,
}

/// The output of `pg_controldata`, by label.
pub(crate) struct ControlData(BTreeMap<String, String>);

impl ControlData {
    pub(crate) fn get(&self, label: &str) -> &str {
        self.0.get(label).map_or("", String::as_str)
    }

    /// Returns true if the server has written its last checkpoint and nothing since.
    pub(crate) fn is_shut_down(&self) -> bool {
        self.get("Database cluster state").starts_with("shut down")
    }

    fn is_standby(&self) -> bool {
        matches!(self.get("Database cluster state"), "in archive recovery" | "shut down in recovery")
    }
}

/// Returns the major version of the server whose configuration is in `config`.
pub(crate) fn major_version(config: &Path) -> Option<u32> {
    let stored = fs::read_to_string(config.join("PG_VERSION")).ok();
    stored
        .and_then(|text| text.trim().parse().ok())
        .or_else(|| config.iter().find_map(|part| part.to_str()?.parse().ok()))
}

impl Instance {
    /// Finds the server that the arguments of a resource name: the driver, the configuration directory, and optionally the
    /// directory of the programs. The data directory need not exist.
    pub(crate) async fn locate(node: &NodeName, args: &[String]) -> anyhow::Result<Instance> {
        let config = PathBuf::from_iter(Path::new(args.get(1).context("no directory is configured")?));
        let version = major_version(&config);
        if version.is_some_and(|version| version < OLDEST_VERSION) {
            bail!("replication needs PostgreSQL {OLDEST_VERSION} or later");
        }
        let packaged = version
            .into_iter()
            .flat_map(|it| [format!("/usr/lib/postgresql/{it}/bin"), format!("/usr/pgsql-{it}/bin")]);
        let candidates =
            args.get(2).map_or_else(|| Vec::from_iter(packaged.chain(["/usr/bin".into()])), |it| vec![it.clone()]);
        let programs = candidates.iter().map(PathBuf::from).find(|directory| directory.join("postgres").is_file());
        let programs =
            programs.with_context(|| format!("PostgreSQL is not installed in {}", candidates.join(" or ")))?;

        let mut instance = Instance { node: node.clone(), data: config.clone(), config, programs };
        if instance.config_file().exists() {
            instance.data = instance.setting("data_directory").await?.into();
        } else if instance.config.starts_with("/etc") || instance.config.join("PG_VERSION").exists() {
            bail!("{} does not exist", instance.config_file().display());
        }
        instance.data = instance.data.canonicalize().unwrap_or(instance.data);
        Ok(instance)
    }

    pub(crate) fn config_file(&self) -> PathBuf {
        self.config.join("postgresql.conf")
    }

    /// Returns the path that is named like the data directory with a suffix. Neither a backup nor a rewind touches it.
    pub(crate) fn sibling(&self, suffix: &str) -> PathBuf {
        self.data.with_added_extension(suffix)
    }

    /// Returns the path of one of the driver's own files, and creates their directory.
    pub(crate) fn own_file(&self, name: &str) -> anyhow::Result<PathBuf> {
        let directory = self.sibling("hearth");
        let created = DirBuilder::new().recursive(true).mode(0o700).create(&directory);
        created.with_context(|| format!("cannot create {}", directory.display()))?;
        Ok(directory.join(name))
    }

    /// Returns the file that exists while a rewind is changing the data, and after it has been interrupted.
    pub(crate) fn rewind_marker(&self) -> PathBuf {
        self.sibling("rewinding")
    }

    pub(crate) fn standby_signal(&self) -> PathBuf {
        self.data.join("standby.signal")
    }

    /// Returns the file for the server's output. On Debian, that is the file of `pg_ctlcluster`, which is rotated.
    pub(crate) fn log_file(&self) -> anyhow::Result<PathBuf> {
        match self.config.strip_prefix("/etc/postgresql") {
            Ok(name) => {
                Ok(format!("/var/log/postgresql/postgresql-{}.log", name.display().to_string().replace('/', "-"))
                    .into())
            }
            Err(_) => self.own_file("server.log"),
        }
    }

    /// Takes one of the locks. Returns `None` if another process has it.
    pub(crate) fn try_lock(&self, name: &str) -> anyhow::Result<Option<File>> {
        let file = File::options().append(true).create(true).open(self.own_file(name)?)?;
        match file.try_lock() {
            Ok(()) => Ok(Some(file)),
            Err(TryLockError::WouldBlock) => Ok(None),
            Err(TryLockError::Error(error)) => Err(error.into()),
        }
    }

    /// Returns the stamp of the data, or `None` if the data is missing or incomplete. A copy that an operator has promoted by
    /// hand has none either, because its writes must never be rewound.
    pub(crate) fn stamp(&self) -> Option<DataStamp> {
        let text = fs::read(self.data.join(STAMP_FILE)).ok().filter(|_| !self.rewind_marker().exists())?;
        let stamp = serde_json::from_slice::<StampFile>(&text).ok()?.stamp_of(&self.node);
        (stamp.revision > 0 || self.standby_signal().exists()).then_some(stamp)
    }

    /// Returns a command for one of PostgreSQL's programs, with untranslated messages. The program ends with the command.
    pub(crate) fn command(&self, program: &str) -> Command {
        let mut command = Command::new(self.programs.join(program));
        command.env_clear().env("PATH", "/usr/local/bin:/usr/bin:/bin").env("LC_MESSAGES", "C").stdin(Stdio::null());
        if let Ok(Some(user)) = nix::unistd::User::from_name(crate::SYSTEM_USER) {
            command.env("HOME", user.dir);
        }
        command.kill_on_drop(true);
        command
    }

    /// Returns the arguments with which `postgres` finds this server.
    pub(crate) fn server_arguments(&self) -> [OsString; 4] {
        let config_file = OsString::from_iter(["config_file=".as_ref(), self.config_file().as_os_str()]);
        ["-D".into(), self.data.clone().into(), "-c".into(), config_file]
    }

    /// Returns the value that the configuration files give a setting.
    pub(crate) async fn setting(&self, name: &str) -> anyhow::Result<String> {
        run(self.command("postgres").args(["-C", name]).args(self.server_arguments())).await
    }

    pub(crate) async fn control_data(&self) -> anyhow::Result<ControlData> {
        let text = run(self.command("pg_controldata").arg(&self.data)).await?;
        let fields = text.lines().filter_map(|line| line.split_once(':'));
        Ok(ControlData(fields.map(|(label, value)| (label.to_owned(), value.trim().to_owned())).collect()))
    }

    /// Returns true if the data was last used by a primary. A copy that has not been started yet only looks like that.
    pub(crate) fn was_primary(&self, control: &ControlData) -> bool {
        !control.is_standby() && !self.data.join("backup_label").exists()
    }
}

/// Runs a program, and returns its output. The error of a program that fails holds the last lines of its messages.
pub(crate) async fn run(command: &mut Command) -> anyhow::Result<String> {
    let program = Path::new(command.as_std().get_program()).to_owned();
    let output = command.output().await.with_context(|| format!("cannot run {}", program.display()))?;
    if !output.status.success() {
        bail!("{} failed: {}", program.file_name().unwrap_or_default().display(), last_error(&output.stderr));
    }
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

/// Returns the last error in the messages of a PostgreSQL program, or else their last line.
pub(crate) fn last_error(messages: &[u8]) -> String {
    let text = String::from_utf8_lossy(messages);
    let is_noise = |line: &&str| line.contains("the database system is");
    let error = |line: &str| {
        ["PANIC:", "FATAL:", "error:", "fatal:"].iter().find_map(|tag| Some(line.split_once(tag)?.1.trim().to_owned()))
    };
    let mut lines = text.lines().rev().filter(|line| !is_noise(line));
    lines.clone().find_map(error).or_else(|| lines.next().map(str::to_owned)).unwrap_or_default()
}
