//! Keeps the packages of agents installed when the old manager, which has pulled them in, is removed.

use super::{files, system};
use hearth_config::{Config, Environment};
use hearth_runtime::files::LocalEnvironment;
use std::collections::BTreeSet;
use std::path::Path;

/// The library that most OCF agents load, whichever package they come from.
const AGENT_LIBRARY: &str = "/usr/lib/ocf/lib/heartbeat/ocf-shellfuncs";

/// Marks the packages of the configured agents, fence programs and alert scripts as installed by the operator. Errors are
/// ignored, because a node has only one of these package managers, and a program may belong to no package.
pub(super) fn keep_agents(config: &Config) {
    let environment = LocalEnvironment::new(Path::new(files::CONFIG_DIR));
    let agents = config.resources.resources().filter_map(|(_, resource)| Some(environment.script(&resource.agent)?.1));
    let devices = config.cluster.fencing.devices.iter().map(|device| device.program.clone());
    let alerts = config.cluster.alerts.scripts.iter().map(|script| script.program.clone());
    let paths: BTreeSet<String> = agents.chain(devices).chain(alerts).chain([AGENT_LIBRARY.to_owned()]).collect();

    let owners = |query: &[&str]| -> BTreeSet<String> {
        let outputs = paths.iter().filter_map(|path| system::run_program(&[query, &[path]].concat()).ok());
        outputs.filter_map(|output| Some(output.lines().last()?.split([':', ',']).next()?.to_owned())).collect()
    };
    let mark = |command: &[&str], packages: &BTreeSet<String>| {
        let argv: Vec<&str> = command.iter().copied().chain(packages.iter().map(String::as_str)).collect();
        packages.is_empty() || system::run_program(&argv).is_ok()
    };

    mark(&["apt-mark", "manual"], &owners(&["dpkg-query", "--search"]));
    let packages = owners(&["rpm", "--query", "--queryformat=%{NAME}\\n", "--file"]);
    // dnf 5 has renamed the subcommand.
    let _ = ["install", "user"]
        .into_iter()
        .any(|reason| mark(&["dnf", "-y", "--disablerepo=*", "mark", reason], &packages));
}
