//! Connects resources to the shipped script `container`, which holds all knowledge about Docker and Podman.
//!
//! An engine obeys a container's restart policy on every node, whatever the cluster has decided. The script therefore also
//! turns off the policies of the containers that a unit or an OCF agent starts, and monitors those of a unit instead.

use super::{Agent, CallingConvention, ScriptFile, Scripts, script_arguments};
use crate::cancel::Cancel;
use crate::process::reason::{extract_reason, reason_suffix};
use crate::process::{self, Invocation, Termination};
use hearth_types::{OpAction, OpOutcome, OpRequest, ResourceSpec};
use std::path::PathBuf;
use std::time::Duration;

/// The units that run containers and virtual machines, or that start and stop them at boot and shutdown.
pub const ENGINE_UNITS: &str = "docker.service containerd.service snap.docker.dockerd.service crio.service \
    podman.service podman-restart.service libvirtd.service virtqemud.service virtlxcd.service virtxend.service \
    libvirt-guests.service virt-guest-shutdown.target systemd-machined.service \
    lxc.service lxc-net.service lxcfs.service lxd.service snap.lxd.daemon.service incus.service xendomains.service";
/// The programs through which an agent or a unit uses an engine.
const ENGINE_CLIENTS: [&str; 7] = ["docker", "podman", "nerdctl", "virsh", "lxc", "incus", "machinectl"];
/// The line with which a script in resource.d declares the action `ready`. Other scripts may take any action for a start.
const READY_DECLARATION: &str = "\n# Hearth calls the action `ready` on backup nodes.\n";
/// The exit code of the script for a container that has failed, or that it cannot stop.
const CONTAINER_FAILED: i32 = 150;

impl Scripts {
    /// Returns true if the script or unit file of an agent mentions the client of an engine.
    pub fn uses_engine(&self, agent: &str) -> bool {
        let text = self.locate_agent(agent).and_then(|(_, path)| std::fs::read_to_string(path).ok());
        text.is_some_and(|text| ENGINE_CLIENTS.iter().any(|client| text.contains(client)))
    }
}

/// Returns the engine of a resource that the OCF agent `docker` or `podman` runs.
fn ocf_engine(script: &ScriptFile) -> Option<&'static str> {
    let is_ocf = script.convention == CallingConvention::Ocf;
    ["docker", "podman"].into_iter().find(|engine| is_ocf && script.path.ends_with(engine))
}

fn parameter<'a>(spec: &'a ResourceSpec, name: &str) -> Option<&'a str> {
    spec.args.iter().rev().find_map(|argument| argument.strip_prefix(name)?.strip_prefix('='))
}

/// Returns the command that tests the images of a resource, if it has any. `text` is the source of its script.
pub(super) fn readiness_command(spec: &ResourceSpec, script: &ScriptFile, text: &str) -> Option<Vec<String>> {
    let may_pull = matches!(parameter(spec, "allow_pull"), Some("yes" | "true" | "on" | "1"));
    let words = match ocf_engine(script).zip(parameter(spec, "image")) {
        Some((engine, image)) if !may_pull => vec![engine, "image", "inspect", "--format=ok", "--", image],
        _ if text.contains(READY_DECLARATION) => {
            [vec![script.path.to_str()?], script_arguments(spec, script.convention), vec!["ready"]].concat()
        }
        _ => return None,
    };
    Some(words.into_iter().map(str::to_owned).collect())
}

/// Returns true if a probe has found containers that are up, but failing. They must count as running, because a backup node
/// ignores a failed probe.
pub(super) fn has_found_sick_copy(request: &OpRequest, outcome: &OpOutcome) -> bool {
    request.action == OpAction::Probe
        && matches!(request.resource.agent.as_str(), "compose" | "container")
        && matches!(outcome, OpOutcome::Failed { code: Some(CONTAINER_FAILED), .. })
}

/// The containers that a unit or an OCF agent starts.
pub(super) struct ForeignContainers {
    program: PathBuf,
    /// The arguments that select the containers.
    selection: [String; 2],
    is_unit: bool,
}

impl ForeignContainers {
    /// Returns `None` if the agent starts no containers, or the script is not installed.
    pub(super) fn find(scripts: &Scripts, agent: &Agent, spec: &ResourceSpec) -> Option<ForeignContainers> {
        let selection = match agent {
            Agent::Unit(service) if scripts.uses_engine(&format!("systemd:{}", service.name)) => {
                ["--unit".to_owned(), service.name.clone()]
            }
            Agent::Script(script) => {
                let engine = ocf_engine(script)?;
                let name = parameter(spec, "container").or(parameter(spec, "name")).map(str::to_owned);
                [name.unwrap_or_else(|| super::ocf::instance_name(spec.primitive(), engine)), engine.to_owned()]
            }
            _ => return None,
        };
        let program = scripts.resource_dirs.last()?.join("container");
        program.is_file().then_some(ForeignContainers { program, selection, is_unit: matches!(agent, Agent::Unit(_)) })
    }

    /// Applies an operation to the containers after the agent has performed it, and returns the combined outcome. If the
    /// engine does not respond, the agent's outcome stands, except that of a stop.
    pub(super) async fn follow(
        self,
        scripts: &Scripts,
        request: &OpRequest,
        outcome: OpOutcome,
        cancel: &Cancel,
    ) -> OpOutcome {
        let action = match (request.action, &outcome) {
            (OpAction::Start | OpAction::Probe, OpOutcome::Ok) => "adopt",
            (OpAction::Probe, OpOutcome::NotRunning) if !self.is_unit => "adopt",
            _ if !self.is_unit => return outcome,
            (OpAction::Probe, OpOutcome::NotRunning) => "status",
            (OpAction::Monitor, OpOutcome::Ok) => "monitor",
            (OpAction::Stop, OpOutcome::Ok) => "stop",
            _ => return outcome,
        };
        let invocation = Invocation {
            program: self.program,
            args: self.selection.into_iter().chain([action.to_owned()]).map(Into::into).collect(),
            env: scripts.base_environment().into_iter().map(|(name, value)| (name.into(), value)).collect(),
            stdin: None,
            timeout: request.timeout / 2,
            grace: Duration::ZERO,
        };
        let Ok(finished) = process::run(&invocation, cancel.clone()).await else { return outcome };
        let message = match finished.termination {
            Termination::Cancelled => return OpOutcome::Cancelled,
            Termination::Exited(CONTAINER_FAILED) if action == "status" => return OpOutcome::Ok,
            Termination::Exited(CONTAINER_FAILED) => extract_reason(&finished.output),
            ending if action == "stop" && ending != Termination::Exited(0) => {
                format!("its containers may still be active{}", reason_suffix(&finished))
            }
            _ => return outcome,
        };
        OpOutcome::Failed { code: None, message }
    }
}
