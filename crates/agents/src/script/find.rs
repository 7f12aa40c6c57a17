//! Where a script is.

use super::Scripts;
use hearth_types::{AgentClass, ResourceSpec, ScriptName};
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

/// A script that was found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Found {
    /// Its full path.
    pub path: PathBuf,
    /// How it is spoken to.
    pub manner: Manner,
    /// The directory it lies in.
    pub directory: PathBuf,
}

/// The provider of OCF agents that are named without one.
const USUAL_PROVIDER: &str = "heartbeat";

/// The shipped script that is only there to be copied. It must not hide an init script of the same name.
const TEMPLATE: &str = "sample";

/// Where systemd looks for units, those that it makes of other files last.
const UNITS: [&str; 7] = [
    "/etc/systemd/system",
    "/run/systemd/system",
    "/usr/local/lib/systemd/system",
    "/usr/lib/systemd/system",
    "/lib/systemd/system",
    "/run/systemd/generator",
    "/run/systemd/generator.late",
];

/// How a script is called, and what its answers mean.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Manner {
    /// `SCRIPT args... action`; its output counts.
    Heartbeat,
    /// `SCRIPT action`; its exit code counts. So is what lies in an init.d directory, whoever asks for it.
    Lsb,
    /// `SCRIPT action` with its parameters in the environment; its exit code counts, by another list.
    Ocf,
}

impl Scripts {
    /// What runs as the resource of that name here, and by which file; also a unit where systemd does not run.
    pub fn file_of(&self, name: &str) -> Option<(AgentClass, PathBuf)> {
        let found = match ScriptName::of(name) {
            ScriptName::Ocf { provider, kind } => ocf(self, provider, kind).ok(),
            ScriptName::Unit(name) => return unit(name).map(|path| (AgentClass::Heartbeat, path)),
            ScriptName::Plain(name) => plain(self, AgentClass::Heartbeat, name).ok(),
        };
        match found {
            Some(Found { path, manner: Manner::Lsb, .. }) => Some((AgentClass::Lsb, path)),
            Some(found) => Some((AgentClass::Heartbeat, found.path)),
            None => unit(name).map(|path| (AgentClass::Heartbeat, path)),
        }
    }

    /// All names of scripts and agents, in order.
    pub fn names(&self) -> Vec<String> {
        let folders = self.resource_dirs.iter().chain(&self.init_dirs);
        let mut all: Vec<String> = folders.flat_map(|folder| executables(folder)).collect();
        let providers = self.ocf_root.join("resource.d");
        for provider in entries(&providers) {
            let kinds = executables(&providers.join(&provider));
            all.extend(kinds.iter().map(|kind| format!("ocf:{provider}:{kind}")));
        }
        all.sort();
        all.dedup();
        all
    }
}

fn entries(folder: &Path) -> Vec<String> {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    entries.map(|entry| entry.file_name().to_string_lossy().into_owned()).collect()
}

/// Names of programs, without those that only other programs read.
fn executables(folder: &Path) -> Vec<String> {
    let mut names = entries(folder);
    names.retain(|name| is_name(name) && executable(&folder.join(name)) == Some(true));
    names
}

/// The file of a unit; one behind `@` is made of the file that ends there, which is none itself.
fn unit(name: &str) -> Option<PathBuf> {
    let name = if name.contains('.') { name.to_owned() } else { format!("{name}.service") };
    let instance = name.split_once('@').and_then(|(before, behind)| Some((before, behind.rsplit_once('.')?)));
    let template = match instance {
        Some((_, ("", _))) => return None,
        Some((before, (_, suffix))) => Some(format!("{before}@.{suffix}")),
        None => None,
    };
    let names = [Some(name.clone()), Some(format!("{name}.service")), template];
    let found =
        names.into_iter().flatten().flat_map(|name| UNITS.iter().map(move |folder| Path::new(folder).join(&name)));
    found.filter(|_| is_name(&name)).find(|path| path.is_file())
}

/// The script of a resource.
pub(super) fn find(scripts: &Scripts, resource: &ResourceSpec) -> Result<Found, String> {
    match ScriptName::of(&resource.agent) {
        ScriptName::Ocf { provider, kind } => ocf(scripts, provider, kind),
        ScriptName::Plain(_) | ScriptName::Unit(_) => plain(scripts, resource.class, &resource.agent),
    }
}

fn is_name(name: &str) -> bool {
    !(name.is_empty() || name.starts_with('.') || name.contains(['/', '\0']))
}

/// An OCF agent lies in the folder of its provider.
fn ocf(scripts: &Scripts, provider: &str, kind: &str) -> Result<Found, String> {
    if !is_name(provider) || !is_name(kind) {
        return Err(format!("`ocf:{provider}:{kind}` is not the name of an agent: write ocf:heartbeat:pgsql"));
    }
    let directory = scripts.ocf_root.join("resource.d").join(provider);
    let path = directory.join(kind);
    match executable(&path) {
        Some(true) => Ok(Found { path, manner: Manner::Ocf, directory }),
        Some(false) => Err(format!("{} is not an executable file; run chmod +x on it", path.display())),
        None => Err(format!("there is no OCF agent {}; install the package that provides it", path.display())),
    }
}

/// The first executable regular file of that name in the order of [`Scripts`], an LSB one only in init.d; else the OCF agent
/// of that name.
fn plain(scripts: &Scripts, class: AgentClass, agent: &str) -> Result<Found, String> {
    if !is_name(agent) {
        return Err(format!("`{agent}` is not the name of a script"));
    }
    let mut unusable = None;
    let resource = scripts.resource_dirs.iter().filter(|_| class != AgentClass::Lsb);
    let resource = resource.map(|directory| (directory, Manner::Heartbeat));
    let init = scripts.init_dirs.iter().map(|directory| (directory, Manner::Lsb));
    let mut places: Vec<_> = resource.chain(init).collect();
    if agent == TEMPLATE {
        // The shipped directory is the last one of `resource_dirs`.
        places.sort_by_key(|(directory, _)| Some(*directory) == scripts.resource_dirs.last());
    }
    for (directory, manner) in places {
        let path = directory.join(agent);
        match executable(&path) {
            Some(true) => return Ok(Found { path, manner, directory: directory.clone() }),
            Some(false) => unusable = unusable.or(Some(path)),
            None => {}
        }
    }
    let known = ocf(scripts, USUAL_PROVIDER, agent);
    if known.is_ok() {
        return known;
    }
    Err(match unusable {
        Some(path) => format!("{} is not an executable file; run chmod +x on it", path.display()),
        None => format!("there is no script {agent} in {}", searched(scripts, class)),
    })
}

/// None: not there. Some(false): there, but not to be executed.
fn executable(path: &Path) -> Option<bool> {
    let metadata = fs::metadata(path).ok()?;
    Some(metadata.is_file() && metadata.permissions().mode() & 0o111 != 0)
}

fn searched(scripts: &Scripts, class: AgentClass) -> String {
    let resource = scripts.resource_dirs.iter().filter(|_| class != AgentClass::Lsb);
    let all: Vec<String> = resource.chain(&scripts.init_dirs).map(|path| path.display().to_string()).collect();
    all.join(", ")
}
