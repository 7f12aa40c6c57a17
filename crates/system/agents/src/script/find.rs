//! Finds the script, OCF agent or unit file of a resource.

use super::{CallingConvention, ScriptFile, Scripts};
use anyhow::{Result, bail};
use hearth_types::{AgentClass, ResourceSpec, ScriptName};
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

/// The provider of OCF agents that are named without one.
const DEFAULT_PROVIDER: &str = "heartbeat";

/// The name of the shipped script that serves only as a template. It must not hide an init script of the same name.
const TEMPLATE_SCRIPT: &str = "sample";

/// The directories in which systemd searches for units, with those of generated units last.
const UNIT_DIRS: [&str; 7] = [
    "/etc/systemd/system",
    "/run/systemd/system",
    "/usr/local/lib/systemd/system",
    "/usr/lib/systemd/system",
    "/lib/systemd/system",
    "/run/systemd/generator",
    "/run/systemd/generator.late",
];

impl Scripts {
    /// Returns the class and file of the agent that would run a resource of this name. Finds a unit file even if
    /// systemd is not running.
    pub fn locate_agent(&self, name: &str) -> Option<(AgentClass, PathBuf)> {
        let found = match ScriptName::parse(name) {
            ScriptName::Ocf { provider, kind } => find_ocf_agent(self, provider, kind).ok(),
            ScriptName::Unit(name) => return find_unit_file(name).map(|path| (AgentClass::Heartbeat, path)),
            ScriptName::Plain(name) => find_plain_script(self, AgentClass::Heartbeat, name).ok(),
        };
        match found {
            Some(ScriptFile { path, convention: CallingConvention::Lsb, .. }) => Some((AgentClass::Lsb, path)),
            Some(found) => Some((AgentClass::Heartbeat, found.path)),
            None => find_unit_file(name).map(|path| (AgentClass::Heartbeat, path)),
        }
    }

    /// Returns the sorted names of all scripts and OCF agents.
    pub fn agent_names(&self) -> Vec<String> {
        let dirs = self.resource_dirs.iter().chain(&self.init_dirs);
        let mut names: Vec<String> = dirs.flat_map(|dir| executables(dir)).collect();
        let providers = self.ocf_root.join("resource.d");
        for provider in file_names(&providers) {
            let kinds = executables(&providers.join(&provider));
            names.extend(kinds.iter().map(|kind| format!("ocf:{provider}:{kind}")));
        }
        names.sort();
        names.dedup();
        names
    }
}

fn file_names(dir: &Path) -> Vec<String> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    entries.map(|entry| entry.file_name().to_string_lossy().into_owned()).collect()
}

/// Returns the names of the programs in a directory, without hidden and non-executable files such as shell libraries.
fn executables(dir: &Path) -> Vec<String> {
    let mut names = file_names(dir);
    names.retain(|name| is_valid_name(name) && is_executable(&dir.join(name)) == Some(true));
    names
}

/// Returns the file of a unit. An instance such as `db@main` uses its template's file; a bare template is not a unit.
fn find_unit_file(name: &str) -> Option<PathBuf> {
    let name = if name.contains('.') { name.to_owned() } else { format!("{name}.service") };
    let instance = name.split_once('@').and_then(|(prefix, tail)| Some((prefix, tail.rsplit_once('.')?)));
    let template = match instance {
        Some((_, ("", _))) => return None,
        Some((prefix, (_, suffix))) => Some(format!("{prefix}@.{suffix}")),
        None => None,
    };

    let names = [Some(name.clone()), Some(format!("{name}.service")), template];
    let found =
        names.into_iter().flatten().flat_map(|name| UNIT_DIRS.iter().map(move |dir| Path::new(dir).join(&name)));
    found.filter(|_| is_valid_name(&name)).find(|path| path.is_file())
}

/// Finds the script of a resource.
pub(super) fn find_script(scripts: &Scripts, resource: &ResourceSpec) -> Result<ScriptFile> {
    match ScriptName::parse(&resource.agent) {
        ScriptName::Ocf { provider, kind } => find_ocf_agent(scripts, provider, kind),
        ScriptName::Plain(_) | ScriptName::Unit(_) => find_plain_script(scripts, resource.class, &resource.agent),
    }
}

fn is_valid_name(name: &str) -> bool {
    !(name.is_empty() || name.starts_with('.') || name.contains(['/', '\0']))
}

/// Finds an OCF agent in the directory of its provider.
fn find_ocf_agent(scripts: &Scripts, provider: &str, kind: &str) -> Result<ScriptFile> {
    if !is_valid_name(provider) || !is_valid_name(kind) {
        bail!("`ocf:{provider}:{kind}` is not the name of an agent: write ocf:heartbeat:pgsql");
    }

    let directory = scripts.ocf_root.join("resource.d").join(provider);
    let path = directory.join(kind);
    match is_executable(&path) {
        Some(true) => Ok(ScriptFile { path, convention: CallingConvention::Ocf, directory }),
        Some(false) => bail!("{} is not an executable file; run chmod +x on it", path.display()),
        None => bail!("there is no OCF agent {}; install the package that provides it", path.display()),
    }
}

/// Finds the first executable regular file of this name in the search path of [`Scripts`], or else the OCF agent of
/// this name. For the LSB class, only init.d is searched.
fn find_plain_script(scripts: &Scripts, class: AgentClass, agent: &str) -> Result<ScriptFile> {
    if !is_valid_name(agent) {
        bail!("`{agent}` is not the name of a script");
    }

    let mut unusable = None;
    let resource = scripts.resource_dirs.iter().filter(|_| class != AgentClass::Lsb);
    let resource = resource.map(|directory| (directory, CallingConvention::Heartbeat));
    let init = scripts.init_dirs.iter().map(|directory| (directory, CallingConvention::Lsb));
    let mut search_path: Vec<_> = resource.chain(init).collect();
    if agent == TEMPLATE_SCRIPT {
        // The shipped directory is the last one of `resource_dirs`.
        search_path.sort_by_key(|(directory, _)| Some(*directory) == scripts.resource_dirs.last());
    }

    for (directory, convention) in search_path {
        let path = directory.join(agent);
        match is_executable(&path) {
            Some(true) => return Ok(ScriptFile { path, convention, directory: directory.clone() }),
            Some(false) => unusable = unusable.or(Some(path)),
            None => {}
        }
    }

    let ocf_agent = find_ocf_agent(scripts, DEFAULT_PROVIDER, agent);
    if ocf_agent.is_ok() {
        return ocf_agent;
    }
    match unusable {
        Some(path) => {
            bail!("{} is not an executable file; run chmod +x on it, or reinstall its package", path.display())
        }
        None => bail!("there is no script {agent} in {}", format_search_path(scripts, class)),
    }
}

/// Returns whether a path is an executable file, or `None` if it does not exist.
fn is_executable(path: &Path) -> Option<bool> {
    let metadata = fs::metadata(path).ok()?;
    Some(metadata.is_file() && metadata.permissions().mode() & 0o111 != 0)
}

fn format_search_path(scripts: &Scripts, class: AgentClass) -> String {
    let resource = scripts.resource_dirs.iter().filter(|_| class != AgentClass::Lsb);
    let names: Vec<String> = resource.chain(&scripts.init_dirs).map(|path| path.display().to_string()).collect();
    names.join(", ")
}
