//! Tests, without side effects, whether a resource would start on this node.
//!
//! A test fails only if it is sure. It reports [`ReadinessError::NotTested`] for anything that an earlier resource may provide.
//! The tests block on file systems, so they need a thread of their own.

mod files;
mod network;
mod ports;

pub use crate::check::attempt_check;
pub use ports::{is_port_taken, owns_port};

use crate::check::run_command;
use crate::driver::Driver;
use crate::process::{ProcessResult, confine};
use crate::script::{self, Scripts};
use hearth_net::NetworkSnapshot;
use hearth_types::resource::check::HealthCheck;
use hearth_types::{AddressSpec, Readiness, ReadinessError, ResourceSpec};
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

/// The time limit of a test that runs a program or waits for a server.
pub(crate) const TEST_TIMEOUT: Duration = Duration::from_secs(10);

/// The state of this node, and the ways in which it will differ when the tested resource starts.
#[derive(Clone, Copy)]
pub struct ReadinessContext<'a> {
    /// The locations and the environment of scripts.
    pub scripts: &'a Scripts,
    /// The interfaces and addresses of this node.
    pub network: &'a NetworkSnapshot,
    /// The mount points of the cluster's file systems that are not mounted here.
    pub absent_mounts: &'a [PathBuf],
    /// The cluster's virtual IPs.
    pub virtual_ips: &'a [AddressSpec],
    /// True if a script starts first, which may create a device, an interface or a directory.
    pub follows_script: bool,
    /// False if the resource may be running here, so that a call could overlap another action of its agent.
    pub may_call_agents: bool,
}

impl ReadinessContext<'_> {
    /// Runs the test of a resource's driver. Returns what it has verified.
    ///
    /// # Errors
    /// The test has failed, or cannot tell.
    pub async fn test_resource(&self, spec: &ResourceSpec) -> Readiness<&'static str> {
        match Driver::for_resource(spec) {
            Driver::Address(address) => self.test_address(address).map(|()| "its interface is usable"),
            Driver::VirtualMac(mac) => self.test_interface(&mac.parent).map(|()| "its parent interface exists"),
            Driver::Filesystem(mount) => {
                crate::filesystem::test_mount(self, &mount).await.map(|()| "its source and mount point are usable")
            }
            Driver::Replicated => crate::replication::test_files(&self.scripts.ha_dir, spec)
                .map(|()| "its directories and its password exist")
                .map_err(ReadinessError::Failed),
            Driver::Balance(_) => Err(ReadinessError::NotTested("`hearth check` validates its file".into())),
            Driver::Check => match HealthCheck::parse(&spec.args) {
                Ok(HealthCheck::Command { program, .. }) => {
                    self.test_program(program).map(|()| "its program is installed")
                }
                Ok(HealthCheck::Script(name)) => self.test_named_script(name).map(|()| "its program is installed"),
                Ok(HealthCheck::Carrier(name)) => self.test_interface(name).map(|()| "its interface exists"),
                _ => Err(ReadinessError::NotTested("it needs the running service".into())),
            },
            Driver::Script => {
                let verified = script::test_agent(self, spec).await?;
                self.test_gateway(spec).await.map(|()| verified)
            }
        }
    }

    /// Tests that the programs of a script in ha.cf are installed.
    ///
    /// # Errors
    /// The test has failed, or cannot tell.
    pub fn test_named_script(&self, name: &str) -> Readiness {
        self.scripts.named.lines(name).try_for_each(|line| self.test_program(&line.program))
    }

    /// Runs a service's own test, such as `ready::nginx::-t`.
    ///
    /// # Errors
    /// The test has failed, or cannot tell.
    pub async fn test_service(&self, token: &str) -> Readiness {
        let args = HealthCheck::parse_arguments(token);
        let failed = |error: anyhow::Error| ReadinessError::Failed(format!("{error:#}"));
        match HealthCheck::parse(&args).map_err(|(reason, _)| ReadinessError::Failed(reason))? {
            HealthCheck::Command { program, args } => self.test_command(program, args).await,
            check => confine(attempt_check(self.scripts, &check, TEST_TIMEOUT)).await.map_err(failed),
        }
    }

    /// Runs a program that must succeed on a ready node.
    pub(crate) async fn test_command(&self, program: &str, args: &[String]) -> Readiness {
        let failed = |error: anyhow::Error| ReadinessError::Failed(format!("{error:#}"));
        self.test_program(program)?;
        let (finished, result) =
            confine(run_command(self.scripts, program, args, TEST_TIMEOUT)).await.map_err(failed)?;
        result.map_err(|error| self.excuse(&finished).unwrap_or_else(|| failed(error)))
    }

    /// Returns why a failure proves nothing, if the output blames a file or an address that only the owner has.
    pub(crate) fn excuse(&self, finished: &ProcessResult) -> Option<ReadinessError> {
        // Whatever else is wrong, Apache warns about a missing DocumentRoot, and PostgreSQL skips a file in its data directory.
        let is_remark = |line: &str| ["warn", "skipping"].iter().any(|word| line.to_lowercase().contains(word));
        let mut lines = finished.output.lines().filter(|line| !is_remark(line));
        lines.find_map(|line| {
            let mut words =
                line.split(|character: char| character.is_whitespace() || "\"'`=,;()[]<>".contains(character));
            if !line.contains("Cannot assign requested address") {
                return words.find_map(|word| self.require_visible(word.trim_end_matches([':', '.']).as_ref()).err());
            }
            let mut addresses =
                words.filter_map(|word| word.parse().ok().or_else(|| word.rsplit_once(':')?.0.parse().ok()));
            let ip: IpAddr = addresses.find(|ip| self.is_virtual_ip(*ip))?;
            Some(ReadinessError::NotTested(format!("it found no error until it needed the address {ip}")))
        })
    }

    /// Returns the error for a missing object that a script could create.
    pub(crate) fn missing_unless_created(&self, reason: String) -> ReadinessError {
        match self.follows_script {
            true => ReadinessError::NotTested(format!("{reason}, but an earlier resource may provide it")),
            false => ReadinessError::Failed(reason),
        }
    }
}
