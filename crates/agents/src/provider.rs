//! Calls the program of `assigned::`, which asks a provider where a virtual IP points, or requests it for this node.

use crate::cancel::Cancel;
use crate::process::reason::reason_suffix;
use crate::process::{self, Invocation};
use crate::script::{self, Scripts};
use anyhow::{Context, Result, bail};
use hearth_types::address::Location;
use hearth_types::{
    AddressSpec, AgentClass, OnStopFail, OpAction, OpId, OpOptions, OpOutcome, OpRequest, OpTimeouts, ResourceKind,
    ResourceSpec, ScriptName,
};
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

/// A program or OCF agent, and the address that it assigns. Dropping a call ends its processes.
#[derive(Clone, Copy, Debug)]
pub struct Program<'a> {
    /// A full path, the name of a script in resource.d, or `ocf:PROVIDER:TYPE`.
    pub name: &'a str,
    /// The arguments that precede the subcommand, or the agent's parameters.
    pub args: &'a [String],
    /// The virtual IP.
    pub address: &'a AddressSpec,
}

impl Program<'_> {
    /// Runs `where`, or an agent's `monitor`.
    ///
    /// # Errors
    /// Returns the reason if the location cannot be determined.
    pub async fn locate(&self, scripts: &Scripts, timeout: Duration) -> Result<Location> {
        if self.is_agent() {
            let is_here = self.run_agent(scripts, OpAction::Monitor, timeout).await?;
            return Ok(if is_here { Location::Here } else { Location::Elsewhere });
        }

        match self.run(scripts, "where", timeout).await?.trim() {
            "here" => Ok(Location::Here),
            "elsewhere" => Ok(Location::Elsewhere),
            "nowhere" => Ok(Location::Nowhere),
            _ => bail!("`{} where` printed something other than here, elsewhere or nowhere", self.name),
        }
    }

    /// Runs `take`, or an agent's `start`. Success means that the provider has accepted the request.
    ///
    /// # Errors
    /// Returns the reason if the request fails. A failed request may still take effect.
    pub async fn assign(&self, scripts: &Scripts, timeout: Duration) -> Result<()> {
        match self.is_agent() {
            true => self.run_agent(scripts, OpAction::Start, timeout).await.map(drop),
            false => self.run(scripts, "take", timeout).await.map(drop),
        }
    }

    fn is_agent(&self) -> bool {
        matches!(ScriptName::parse(self.name), ScriptName::Ocf { .. })
    }

    /// Returns the program's standard output.
    async fn run(&self, scripts: &Scripts, subcommand: &str, timeout: Duration) -> Result<String> {
        let program = match self.name.starts_with('/') {
            true => PathBuf::from(self.name),
            false => scripts.locate(self.name).with_context(|| format!("{} is not installed", self.name))?.1,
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

    /// Returns false if the agent reports that it is not running.
    async fn run_agent(&self, scripts: &Scripts, action: OpAction, timeout: Duration) -> Result<bool> {
        let resource = ResourceSpec {
            id: format!("assigned-{}", self.address.ip).into(),
            class: AgentClass::Heartbeat,
            agent: self.name.to_owned(),
            args: self.args.to_vec(),
            kind: ResourceKind::Script,
            owns: BTreeSet::new(),
            timeouts: OpTimeouts::default(),
            monitor: None,
            on_stop_fail: OnStopFail::Ignore,
            wire_check: false,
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
