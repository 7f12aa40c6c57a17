//! Calls the provider program of an `assigned::` address. The program queries the provider for the node to which a
//! virtual IP is routed, or requests the address for this node.

use crate::cancel::Cancel;
use crate::process::reason::reason_suffix;
use crate::process::{self, Invocation};
use crate::script::{self, Scripts};
use anyhow::{Context, Result, bail};
use hearth_types::address::AddressLocation;
use hearth_types::{
    AddressSpec, AgentClass, OnStopFail, OpAction, OpId, OpOptions, OpOutcome, OpRequest, OpTimeouts, ResourceKind,
    ResourceSpec, ScriptName,
};
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

/// A provider program or OCF agent, and the address that it assigns. Dropping the future of a call kills its processes.
#[derive(Clone, Copy, Debug)]
pub struct ProviderProgram<'a> {
    /// A full path, the name of a script in resource.d, or `ocf:PROVIDER:TYPE`.
    pub name: &'a str,
    /// The arguments that precede the subcommand, or the agent's parameters.
    pub args: &'a [String],
    /// The virtual IP.
    pub address: &'a AddressSpec,
}

impl ProviderProgram<'_> {
    /// Queries where the address is routed, with the `where` subcommand or an OCF agent's `monitor` action.
    ///
    /// # Errors
    /// Returns the reason if the location cannot be determined.
    pub async fn locate_address(&self, scripts: &Scripts, timeout: Duration) -> Result<AddressLocation> {
        if self.is_ocf_agent() {
            let is_here = self.run_agent(scripts, OpAction::Monitor, timeout).await?;
            return Ok(if is_here { AddressLocation::Here } else { AddressLocation::Elsewhere });
        }

        match self.run_subcommand(scripts, "where", timeout).await?.trim() {
            "here" => Ok(AddressLocation::Here),
            "elsewhere" => Ok(AddressLocation::Elsewhere),
            "nowhere" => Ok(AddressLocation::Nowhere),
            _ => bail!("`{} where` printed something other than here, elsewhere or nowhere", self.name),
        }
    }

    /// Requests the address for this node, with the `take` subcommand or an OCF agent's `start` action. Success means
    /// that the provider has accepted the request.
    ///
    /// # Errors
    /// Returns the reason if the request fails. A failed request may still take effect.
    pub async fn assign_address(&self, scripts: &Scripts, timeout: Duration) -> Result<()> {
        match self.is_ocf_agent() {
            true => self.run_agent(scripts, OpAction::Start, timeout).await.map(drop),
            false => self.run_subcommand(scripts, "take", timeout).await.map(drop),
        }
    }

    fn is_ocf_agent(&self) -> bool {
        matches!(ScriptName::parse(self.name), ScriptName::Ocf { .. })
    }

    /// Runs a subcommand of the provider program, and returns its standard output.
    async fn run_subcommand(&self, scripts: &Scripts, subcommand: &str, timeout: Duration) -> Result<String> {
        let program = match self.name.starts_with('/') {
            true => PathBuf::from(self.name),
            false => scripts.locate_agent(self.name).with_context(|| format!("{} is not installed", self.name))?.1,
        };

        let mut env = scripts.base_environment();
        env.extend(self.address.interface.iter().map(|name| ("HA_INTERFACE".to_owned(), name.into())));
        let call_args = [subcommand.to_owned(), self.address.ip.to_string()];
        let invocation = Invocation {
            program,
            args: self.args.iter().chain(&call_args).map(Into::into).collect(),
            env: env.into_iter().map(|(name, value)| (name.into(), value)).collect(),
            stdin: None,
            timeout,
            grace: Duration::ZERO,
        };

        let finished = process::run(&invocation, Cancel::never()).await?;
        let call = format!("`{subcommand}`");
        match finished.exit_code(&call, timeout)? {
            0 => Ok(finished.stdout),
            code => bail!("{call} exited with {code}{}", reason_suffix(&finished)),
        }
    }

    /// Runs an action of the OCF agent. Returns false if a monitor reports that the resource is not running.
    async fn run_agent(&self, scripts: &Scripts, action: OpAction, timeout: Duration) -> Result<bool> {
        let resource = ResourceSpec {
            id: format!("assigned-{}", self.address.ip).into(),
            class: AgentClass::Heartbeat,
            agent: self.name.to_owned(),
            args: self.args.to_vec(),
            kind: ResourceKind::Script,
            exclusive_objects: BTreeSet::new(),
            timeouts: OpTimeouts::default(),
            monitor: None,
            on_stop_fail: OnStopFail::Ignore,
            probe_before_add: false,
            is_declared_data: false,
        };

        let (resource, options) = (Arc::new(resource), OpOptions::default());
        let request = OpRequest { id: OpId(0), action, resource, timeout, lifetime: None, not_after: None, options };
        match script::run(scripts, &request, &mut Cancel::never(), &mut None).await {
            OpOutcome::Ok => Ok(true),
            OpOutcome::NotRunning if action == OpAction::Monitor => Ok(false),
            OpOutcome::Failed { message, .. } | OpOutcome::TimedOut { message } => bail!(message),
            other => bail!("{} {action} ended unexpectedly: {other:?}", self.name),
        }
    }
}
