//! `hearth agents`: the agents on this node and their parameters, like `crm ra list` and `crm ra info`.

use crate::error::{CliError, Exit};
use crate::output::write_stdout;
use clap::Args;
use hearth_display::{OutputStyle, Page, Tone, table};
use hearth_runtime::files::{Agent, AgentCatalog, AgentInfo, AgentParameter};
use serde_json::json;
use std::path::PathBuf;

#[derive(Debug, Args)]
pub(crate) struct AgentsOptions {
    /// An agent to describe, or a class or part of a name to search for [default: list all]
    #[arg(value_name = "NAME")]
    name: Option<String>,
    /// Directory of ha.cf
    #[arg(long, short, value_name = "DIR", default_value = "/etc/ha.d")]
    directory: PathBuf,
    /// Print the result as JSON
    #[arg(long, short)]
    json: bool,
}

pub(crate) fn run(options: &AgentsOptions, style: &OutputStyle) -> Result<Exit, CliError> {
    let catalog = AgentCatalog::new(&options.directory);
    let name = options.name.as_deref().unwrap_or_default();
    let without_class =
        ["lsb:", "heartbeat:", "stonith:", "service:"].iter().find_map(|class| name.strip_prefix(class));

    let text = match catalog.find_agent(without_class.unwrap_or(name)) {
        Some(agent) => {
            let info = catalog.describe_agent(&agent).map_err(|error| {
                CliError::new(Exit::Error, format!("cannot read the description of {}: {error:#}", agent.name))
            })?;
            if options.json { agent_json(&agent, &info) } else { format_agent_details(&agent, &info, style) }
        }
        None => {
            let agents = search_agents(&catalog, name)?;
            if options.json { format!("{:#}\n", json!(agents)) } else { format_agent_list(agents, style) }
        }
    };

    write_stdout(&text)?;
    Ok(Exit::Success)
}

/// Returns the agents whose class is `pattern` or whose name contains it.
fn search_agents(catalog: &AgentCatalog, pattern: &str) -> Result<Vec<Agent>, CliError> {
    let lower = pattern.to_lowercase();
    let mut agents = catalog.list_agents();
    let is_class = agents.iter().any(|agent| agent.class == lower);
    agents.retain(|agent| {
        let provider = if agent.class == "native" { "ocf:heartbeat:" } else { "" };
        if is_class {
            agent.class == lower
        } else {
            format!("{provider}{}", agent.name).to_lowercase().contains(&lower)
        }
    });

    if agents.is_empty() {
        return Err(CliError::new(Exit::Negative, format!("no agent on this node matches `{pattern}`"))
            .help("`hearth agents` lists all; a systemd unit is written systemd:NAME")
            .help("the packages resource-agents and fence-agents provide more"));
    }
    Ok(agents)
}

fn agent_location(agent: &Agent) -> String {
    agent.path.as_ref().map_or_else(|| "built into hearthd".to_owned(), |path| path.display().to_string())
}

fn format_agent_list(agents: Vec<Agent>, style: &OutputStyle) -> String {
    let mut page = Page::new(style);
    let row = |agent: Agent| {
        let file = agent_location(&agent);
        [(agent.name, None), (agent.class.to_owned(), None), (file, Some(Tone::Dim))]
    };
    table::draw_table(&mut page, ["AGENT", "CLASS", "FILE"], agents.into_iter().map(row).collect());
    page.text().to_owned()
}

fn format_agent_details(agent: &Agent, info: &AgentInfo, style: &OutputStyle) -> String {
    let mut page = Page::new(style);
    page.push_line(Tone::Heading, &format!("{} ({}, {})", agent.name, agent.class, agent_location(agent)));
    for line in info.description.lines() {
        page.push(line).end_line();
    }

    if !info.parameters.is_empty() {
        let row = |parameter: &AgentParameter| {
            let required = parameter.required.then(|| "(required)".to_owned());
            let default = parameter.default.clone().or(required).unwrap_or_default();
            [(parameter.name.clone(), None), (default, None), (parameter.description.clone(), None)]
        };
        page.end_line();
        table::draw_table(
            &mut page,
            ["PARAMETER", "DEFAULT", "DESCRIPTION"],
            info.parameters.iter().map(row).collect(),
        );
    }
    page.text().to_owned()
}

fn agent_json(agent: &Agent, info: &AgentInfo) -> String {
    let mut value = json!(agent);
    value["description"] = json!(info.description);
    value["parameters"] = json!(info.parameters);
    format!("{value:#}\n")
}
