//! The agents of the simulated services, and their parameters.

use hearth_types::ResourceSpec;

/// The agent that can reload the parameter `level`.
pub(super) const RELOADING_AGENT: &str = "ocf:sim:Reloading";

/// The agent that has no reloadable parameter.
pub(super) const RESTARTING_AGENT: &str = "ocf:sim:Restarting";

/// The parameters of a service.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ServiceParams {
    /// A parameter that no agent can reload.
    pub port: u32,
    /// A parameter that some agents can reload.
    pub level: u32,
}

impl ServiceParams {
    pub(super) fn from_spec(spec: &ResourceSpec) -> ServiceParams {
        let value = |prefix: &str| spec.args.iter().find_map(|arg| arg.strip_prefix(prefix)?.parse().ok());
        ServiceParams { port: value("port=").unwrap_or(u32::MAX), level: value("level=").unwrap_or(u32::MAX) }
    }
}
