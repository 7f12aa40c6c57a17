//! The agents that are installed on this node, for `hearth agents`.

use hearth_agents::metadata::AgentMetadata;
use hearth_agents::script::{self, Scripts};
use hearth_config::{Handling, REPLACED_AGENTS, ReplacedAgent};
use hearth_types::{AgentClass, NodeName};
use serde::Serialize;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The directories of fence agents.
const FENCE_DIRECTORIES: [&str; 2] = ["/usr/sbin", "/usr/local/sbin"];
/// How long a fence agent may take to print its meta-data.
const FENCE_METADATA_TIMEOUT: Duration = Duration::from_secs(10);
/// The name of the shell function library. It is installed among the resource scripts, but is not an agent.
const SHELL_LIBRARY: &str = "shellfuncs";

/// An agent that resources or fence devices can use.
#[derive(Clone, Debug, Serialize)]
pub struct Agent {
    /// The name to write in the configuration.
    pub name: String,
    /// The agent's class.
    ///
    /// The classes are `native`, `heartbeat`, `lsb`, `ocf`, `systemd` and `stonith`.
    pub class: &'static str,
    /// The path of the agent's file.
    ///
    /// The value is `None` if hearthd implements the agent.
    pub path: Option<PathBuf>,
}

/// The documentation of an agent.
#[derive(Clone, Debug, Default, Serialize)]
pub struct AgentInfo {
    /// The agent's description.
    ///
    /// For a script, this is its opening comment.
    pub description: String,
    /// The agent's named parameters.
    pub parameters: Vec<AgentParameter>,
}

/// A named parameter of an agent.
#[derive(Clone, Debug, Serialize)]
pub struct AgentParameter {
    /// The parameter's name in the configuration.
    pub name: String,
    /// True if the parameter is required.
    pub required: bool,
    /// The parameter's default value.
    pub default: Option<String>,
    /// The parameter's description from the agent's metadata.
    pub description: String,
}

/// The catalogue of the agents that are installed on this node.
#[derive(Debug)]
pub struct AgentCatalog {
    scripts: Scripts,
}

fn find_native(name: &str) -> Option<&'static ReplacedAgent> {
    let name = name.strip_prefix("ocf:heartbeat:").unwrap_or(name);
    REPLACED_AGENTS.iter().find(|agent| agent.name == name && agent.native_name.is_some())
}

fn fence_agents() -> impl Iterator<Item = Agent> {
    let files = FENCE_DIRECTORIES.into_iter().filter_map(|directory| std::fs::read_dir(directory).ok());
    files.flatten().flatten().filter_map(|file| {
        let name = file.file_name().into_string().ok().filter(|name| name.starts_with("fence_"))?;
        Some(Agent { name, class: "stonith", path: Some(file.path()) })
    })
}

impl AgentCatalog {
    /// Creates the catalog for the configuration in `directory`.
    pub fn new(directory: &Path) -> AgentCatalog {
        AgentCatalog { scripts: super::environment::script_locations(directory, NodeName::new("agents")) }
    }

    /// Returns all agents except systemd units, sorted by class and name.
    pub fn list_agents(&self) -> Vec<Agent> {
        let natives =
            REPLACED_AGENTS.iter().filter(|agent| agent.native_name.is_some()).map(|agent| agent.name.to_owned());
        let scripts =
            self.scripts.agent_names().into_iter().filter(|name| find_native(name).is_none() && name != SHELL_LIBRARY);
        let mut agents: Vec<Agent> = natives.chain(scripts).filter_map(|name| self.find_agent(&name)).collect();
        agents.extend(fence_agents());
        agents.sort_by_key(|agent| (agent.class != "native", agent.class, agent.name.clone()));
        agents
    }

    /// Returns the agent that `name` selects in the configuration.
    pub fn find_agent(&self, name: &str) -> Option<Agent> {
        if let Some(agent) = find_native(name) {
            return Some(Agent { name: agent.name.to_owned(), class: "native", path: None });
        }

        let Some((class, path)) = self.scripts.locate_agent(name) else {
            return fence_agents().find(|agent| agent.name == name);
        };
        let is_script = self.scripts.resource_dirs.iter().any(|directory| path.starts_with(directory));
        let class = match class {
            AgentClass::Lsb => "lsb",
            _ if is_script => "heartbeat",
            _ if path.starts_with(&self.scripts.ocf_root) => "ocf",
            _ => "systemd",
        };
        Some(Agent { name: name.to_owned(), class, path: Some(path) })
    }

    /// Returns the documentation of an agent. OCF and fence agents are run for their metadata, so this must not be
    /// called on a tokio thread.
    ///
    /// # Errors
    /// Fails if the agent's metadata or file cannot be read.
    pub fn describe_agent(&self, agent: &Agent) -> anyhow::Result<AgentInfo> {
        let Some(path) = &agent.path else {
            return Ok(find_native(&agent.name).map(describe_native).unwrap_or_default());
        };

        let runtime = || tokio::runtime::Builder::new_current_thread().enable_all().build();
        let metadata = match agent.class {
            "ocf" => runtime()?.block_on(script::query_metadata(&self.scripts, path))?,
            "stonith" => runtime()?.block_on(hearth_agents::fence::query_metadata(path, FENCE_METADATA_TIMEOUT))?,
            _ => {
                let bytes = std::fs::read(path)?;
                return Ok(AgentInfo {
                    description: extract_description(&String::from_utf8_lossy(&bytes)),
                    parameters: Vec::new(),
                });
            }
        };
        Ok(describe_metadata(&metadata))
    }
}

fn describe_metadata(metadata: &AgentMetadata) -> AgentInfo {
    let parameters = metadata.parameters().map(|parameter| AgentParameter {
        name: parameter.name.clone(),
        required: parameter.required,
        default: parameter.default.clone().filter(|default| !default.is_empty()),
        description: parameter.description.clone(),
    });
    AgentInfo { description: metadata.description().to_owned(), parameters: parameters.collect() }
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
fn extract_description(text: &str) -> String {
    const MAX_LINES: usize = 12;
    let declared = |line: &str| {
        let value = line.strip_prefix("Description=").or_else(|| line.strip_prefix("# Short-Description:"))?;
        Some(value.trim().to_owned())
    };

    text.lines().find_map(declared).unwrap_or_else(|| {
        let comment = text.lines().skip_while(|line| line.starts_with("#!")).map_while(|line| line.strip_prefix('#'));
        comment.take(MAX_LINES).map(str::trim).collect::<Vec<_>>().join("\n").trim().to_owned()
    })
}
