//! The configured responses to failures of resources.

use crate::{OpAction, ResourceId, ResourceKind, ResourceSpec, ScriptName};
use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use core::fmt;
use core::time::Duration;
use serde::{Deserialize, Serialize};

/// The scope in which a failure is expected to recur, according to the agent's exit code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailureScope {
    /// The failure affects only this instance, so a restart may help. OCF calls this a soft error.
    Instance,
    /// The failure will recur on this node. OCF calls this a hard error.
    Node,
    /// The failure will recur on every node. OCF calls this a fatal error.
    Cluster,
}

impl ResourceSpec {
    /// Returns true if an external OCF agent runs the resource.
    pub fn is_ocf(&self) -> bool {
        self.kind == ResourceKind::Script && matches!(ScriptName::parse(&self.agent), ScriptName::Ocf { .. })
    }

    /// Returns the scope of a failure, given the agent's exit code. Only OCF agents encode the scope in their exit
    /// codes.
    pub fn failure_scope(&self, code: Option<i32>) -> FailureScope {
        match code.filter(|_| self.is_ocf()) {
            // OCF_ERR_ARGS, OCF_ERR_UNIMPLEMENTED, OCF_ERR_PERM and OCF_ERR_INSTALLED.
            Some(2..=5) => FailureScope::Node,
            // OCF_ERR_CONFIGURED.
            Some(6) => FailureScope::Cluster,
            _ => FailureScope::Instance,
        }
    }
}

/// The response to a failed operation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum OnFail {
    /// The resource is restarted. After a failed start or too many failed monitors, it is restarted on another node.
    #[default]
    Restart,
    /// The failure is only reported.
    Ignore,
    /// No further operation runs until the failure is cleared.
    Block,
    /// The resource is stopped, and started again when the failure is cleared.
    Stop,
    /// All resources leave the node until the failure is cleared.
    Standby,
    /// The node is fenced.
    Fence,
    /// A promoted instance is demoted, and keeps running.
    Demote,
}

impl OnFail {
    /// The values of `on_fail` in ha.cf.
    pub const ALL: [OnFail; 6] =
        [OnFail::Restart, OnFail::Ignore, OnFail::Block, OnFail::Stop, OnFail::Standby, OnFail::Fence];

    /// Returns the value as it is written in the configuration.
    pub fn as_str(self) -> &'static str {
        match self {
            OnFail::Restart => "restart",
            OnFail::Ignore => "ignore",
            OnFail::Block => "block",
            OnFail::Stop => "stop",
            OnFail::Standby => "standby",
            OnFail::Fence => "fence",
            OnFail::Demote => "demote",
        }
    }

    /// Returns true if the resource stays on its node, unchanged or stopped, until an operator clears the failure.
    pub fn needs_operator(self) -> bool {
        matches!(self, OnFail::Block | OnFail::Stop)
    }
}

impl fmt::Display for OnFail {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

/// The response to a resource that is found running on several nodes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MultipleActive {
    /// Only the instances without an assignment are stopped.
    #[default]
    StopUnexpected,
    /// All instances are stopped, and one is started again.
    StopStart,
    /// All instances are stopped until the failure is cleared.
    StopOnly,
    /// The resource is unmanaged until the failure is cleared.
    Block,
}

/// The failure settings of one resource. A field that is `None` takes the setting for all resources.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailureOptions {
    /// The response to a failed monitor.
    pub on_fail: Option<OnFail>,
    /// The response to a failed start or promotion.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub on_start_fail: Option<OnFail>,
    /// The response to a failed stop or demotion.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub on_stop_fail: Option<OnFail>,
    /// The response to finding the resource active on several nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub multiple_active: Option<MultipleActive>,
    /// The number of failures on a node after which another node is preferred. Zero means no limit.
    pub threshold: Option<u32>,
    /// The time without a further failure after which a failure expires. Zero means that failures never expire.
    #[serde(default, deserialize_with = "crate::time::bounded_option")]
    pub timeout: Option<Duration>,
}

impl FailureOptions {
    /// Returns these options, with each unset field taken from `fallback`.
    #[must_use]
    pub fn with_fallback(self, fallback: FailureOptions) -> FailureOptions {
        FailureOptions {
            on_fail: self.on_fail.or(fallback.on_fail),
            on_start_fail: self.on_start_fail.or(fallback.on_start_fail),
            on_stop_fail: self.on_stop_fail.or(fallback.on_stop_fail),
            multiple_active: self.multiple_active.or(fallback.multiple_active),
            threshold: self.threshold.or(fallback.threshold),
            timeout: self.timeout.or(fallback.timeout),
        }
    }
}

/// The failure options by resource, shared between copies of a policy.
pub type FailureSettings = Arc<BTreeMap<ResourceId, FailureOptions>>;

/// The failure settings of all resources.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailurePolicy {
    #[serde(rename = "usual")]
    defaults: FailureOptions,
    #[serde(rename = "named")]
    ha_cf_settings: FailureSettings,
    /// The per-resource settings from resources.crm. They override `defaults`, and the per-resource settings from ha.cf
    /// override them.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[serde(rename = "configured")]
    crm_settings: FailureSettings,
}

impl FailurePolicy {
    /// Creates the failure policy that ha.cf configures. `defaults` applies to every option that a resource's entry in
    /// `ha_cf_settings` does not set.
    pub fn new(defaults: FailureOptions, ha_cf_settings: BTreeMap<ResourceId, FailureOptions>) -> FailurePolicy {
        FailurePolicy { defaults, ha_cf_settings: Arc::new(ha_cf_settings), crm_settings: Arc::default() }
    }

    /// Returns a copy of this policy in which the settings from resources.crm are replaced.
    #[must_use]
    pub fn with_crm_settings(&self, configured: &FailureSettings) -> FailurePolicy {
        FailurePolicy {
            defaults: self.defaults,
            ha_cf_settings: self.ha_cf_settings.clone(),
            crm_settings: configured.clone(),
        }
    }

    /// Returns the settings from resources.crm.
    pub fn crm_settings(&self) -> &FailureSettings {
        &self.crm_settings
    }

    /// Returns true if no failure option is configured.
    pub fn is_empty(&self) -> bool {
        self.defaults == FailureOptions::default() && self.ha_cf_settings.is_empty() && self.crm_settings.is_empty()
    }

    /// Returns the settings of a resource.
    pub fn options_for(&self, id: &ResourceId) -> FailureOptions {
        let layers = [&self.crm_settings, &self.ha_cf_settings].into_iter().filter_map(|settings| settings.get(id));
        layers.fold(self.defaults, |fallback, overrides| overrides.with_fallback(fallback))
    }

    /// Returns the response to a failed monitor.
    pub fn on_fail(&self, id: &ResourceId) -> OnFail {
        self.failure_response(id, OpAction::Monitor)
    }

    /// Returns the response to a failed action. For a promoted role, a start is the promotion and a stop is the demotion.
    pub fn failure_response(&self, id: &ResourceId, action: OpAction) -> OnFail {
        match action {
            OpAction::Monitor => self.options_for(id).on_fail.unwrap_or_default(),
            OpAction::Start => self.options_for(id).on_start_fail.unwrap_or_default(),
            OpAction::Stop => self.options_for(id).on_stop_fail.unwrap_or(OnFail::Fence),
            _ => OnFail::Restart,
        }
    }

    /// Returns the actions, with their responses, whose failure keeps the resource on its node until an operator clears
    /// the failure.
    ///
    /// Stop is not included. After a failed stop the resource may still be active, which already prevents a start on
    /// another node.
    pub fn blocking_responses(&self, id: &ResourceId) -> impl Iterator<Item = (OpAction, OnFail)> + use<> {
        let responses = [OpAction::Monitor, OpAction::Start].map(|action| (action, self.failure_response(id, action)));
        responses.into_iter().filter(|(_, response)| response.needs_operator())
    }

    /// Returns true if this response is configured for any action of any resource. This scans all resources.
    pub fn uses_response(&self, response: OnFail) -> bool {
        let mut all =
            [&self.defaults].into_iter().chain(self.ha_cf_settings.values()).chain(self.crm_settings.values());
        all.any(|options| [options.on_fail, options.on_start_fail, options.on_stop_fail].contains(&Some(response)))
    }
}
