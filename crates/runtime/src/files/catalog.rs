//! The agents that are installed on this node, for `hearth agents`.

use hearth_agents::manual::Manual;
use hearth_agents::script::{self, Scripts};
use hearth_config::{Handling, REPLACED_AGENTS, ReplacedAgent};
use hearth_types::{AgentClass, NodeName};
use serde::Serialize;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The directories of fence agents.
const FENCE_DIRECTORIES: [&str; 2] = ["/usr/sbin", "/usr/local/sbin"];
/// How long a fence agent may take to print its meta-data.
const FENCE_TIMEOUT: Duration = Duration::from_secs(10);
/// The library that is installed among the scripts.
const LIBRARY: &str = "shellfuncs";

/// An agent that resources or fence devices can use.
#[derive(Clone, Debug, Serialize)]
pub struct Agent {
    /// The name to write in the configuration.
    pub name: String,
    /// `native`, `heartbeat`, `lsb`, `ocf`, `systemd` or `stonith`.
    pub class: &'static str,
    /// Its file; `None` if hearthd implements it.
    pub path: Option<PathBuf>,
}

/// The documentation of an agent.
#[derive(Clone, Debug, Default, Serialize)]
pub struct AgentInfo {
    /// Its description, or the opening comment of a script.
    pub description: String,
    /// Its named parameters.
    pub parameters: Vec<AgentParameter>,
}

/// A named parameter of an agent.
#[derive(Clone, Debug, Serialize)]
pub struct AgentParameter {
    /// Its name.
    pub name: String,
    /// True if it must be given.
    pub required: bool,
    /// The value that applies if it is not given.
    pub default: Option<String>,
    /// Its description.
    pub description: String,
}

/// The places where this node finds agents.
#[derive(Debug)]
pub struct Catalog {
    scripts: Scripts,
}

fn native(name: &str) -> Option<&'static ReplacedAgent> {
    let name = name.strip_prefix("ocf:heartbeat:").unwrap_or(name);
    REPLACED_AGENTS.iter().find(|agent| agent.name == name && agent.native.is_some())
}

fn fence_agents() -> impl Iterator<Item = Agent> {
    let files = FENCE_DIRECTORIES.into_iter().filter_map(|directory| std::fs::read_dir(directory).ok());
    files.flatten().flatten().filter_map(|file| {
        let name = file.file_name().into_string().ok().filter(|name| name.starts_with("fence_"))?;
        Some(Agent { name, class: "stonith", path: Some(file.path()) })
    })
}

impl Catalog {
    /// Creates the catalog for the configuration in `directory`.
    pub fn new(directory: &Path) -> Catalog {
        Catalog { scripts: super::environment::scripts(directory, NodeName::new("agents")) }
    }

    /// Returns all agents except systemd units, sorted by class and name.
    pub fn list(&self) -> Vec<Agent> {
        let natives = REPLACED_AGENTS.iter().filter(|agent| agent.native.is_some()).map(|agent| agent.name.to_owned());
        let scripts = self.scripts.names().into_iter().filter(|name| native(name).is_none() && name != LIBRARY);
        let mut all: Vec<Agent> = natives.chain(scripts).filter_map(|name| self.find(&name)).collect();
        all.extend(fence_agents());
        all.sort_by_key(|agent| (agent.class != "native", agent.class, agent.name.clone()));
        all
    }

    /// Returns the agent that `name` selects in the configuration.
    pub fn find(&self, name: &str) -> Option<Agent> {
        if let Some(agent) = native(name) {
            return Some(Agent { name: agent.name.to_owned(), class: "native", path: None });
        }
        let Some((class, path)) = self.scripts.file_of(name) else { return fence_agents().find(|it| it.name == name) };
        let is_script = self.scripts.resource_dirs.iter().any(|directory| path.starts_with(directory));
        let class = match class {
            AgentClass::Lsb => "lsb",
            _ if is_script => "heartbeat",
            _ if path.starts_with(&self.scripts.ocf_root) => "ocf",
            _ => "systemd",
        };
        Some(Agent { name: name.to_owned(), class, path: Some(path) })
    }

    /// Returns the documentation of an agent. OCF and fence agents are run for their meta-data, so this must not be called on a
    /// thread of tokio.
    ///
    /// # Errors
    /// The agent's meta-data or its file cannot be read.
    pub fn describe(&self, agent: &Agent) -> Result<AgentInfo, String> {
        let Some(path) = &agent.path else { return Ok(native(&agent.name).map(describe_native).unwrap_or_default()) };
        let runtime =
            || tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(|it| it.to_string());
        let manual = match agent.class {
            "ocf" => runtime()?.block_on(script::manual(&self.scripts, path))?,
            "stonith" => runtime()?.block_on(hearth_agents::fence::manual(path, FENCE_TIMEOUT))?,
            _ => {
                let bytes = std::fs::read(path).map_err(|error| error.to_string())?;
                return Ok(AgentInfo { description: header(&String::from_utf8_lossy(&bytes)), parameters: Vec::new() });
            }
        };
        Ok(describe_manual(&manual))
    }
}

fn describe_manual(manual: &Manual) -> AgentInfo {
    let parameters = manual.parameters().map(|parameter| AgentParameter {
        name: parameter.name.clone(),
        required: parameter.required,
        default: parameter.default.clone().filter(|default| !default.is_empty()),
        description: parameter.description.clone(),
    });
    AgentInfo { description: manual.description().to_owned(), parameters: parameters.collect() }
}

fn describe_native(agent: &ReplacedAgent) -> AgentInfo {
    let parameters = agent.parameters.iter().enumerate().map(|(index, parameter)| {
        let handling = match parameter.handling {
            Handling::Identity | Handling::Policy => "",
            Handling::Switch => "selects the agent from resource-agents if it is on",
            Handling::RealAgent => "selects the agent from resource-agents",
            Handling::Ignored => "has no effect",
        };
        let parts: Vec<&str> = [handling, parameter.detail].into_iter().filter(|part| !part.is_empty()).collect();
        let required = index == 0 || parameter.name == "directory";
        AgentParameter { name: parameter.name.to_owned(), required, default: None, description: parts.join("; ") }
    });
    let description = format!("hearthd implements ocf:heartbeat:{} itself; see hearth-native-agents(7).", agent.name);
    AgentInfo { description, parameters: parameters.collect() }
}

/// Returns the description of a unit or an init script, or else the opening comment of a script.
fn header(text: &str) -> String {
    const LINES: usize = 12;
    let declared = |line: &str| {
        let value = line.strip_prefix("Description=").or_else(|| line.strip_prefix("# Short-Description:"))?;
        Some(value.trim().to_owned())
    };
    text.lines().find_map(declared).unwrap_or_else(|| {
        let comment = text.lines().skip_while(|line| line.starts_with("#!")).map_while(|line| line.strip_prefix('#'));
        comment.take(LINES).map(str::trim).collect::<Vec<_>>().join("\n").trim().to_owned()
    })
}
