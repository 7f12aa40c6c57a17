//! What follows when a resource fails while it runs, as people wrote it.

use crate::{ResourceId, ResourceKind, ResourceSpec, ScriptName};
use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use core::fmt;
use core::time::Duration;
use serde::{Deserialize, Serialize};

/// Where a failure is expected to repeat itself, according to the agent's exit code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailureScope {
    /// In this instance only, so a restart may help. OCF calls this a soft error.
    Instance,
    /// On this node (a hard error).
    Node,
    /// On every node (a fatal error).
    Cluster,
}

impl ResourceSpec {
    /// Returns true if an external OCF agent runs the resource.
    pub fn is_ocf(&self) -> bool {
        self.kind == ResourceKind::Script && matches!(ScriptName::of(&self.agent), ScriptName::Ocf { .. })
    }

    /// Returns the scope of a failed action. Only the exit codes of OCF agents have such a meaning.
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

/// What is done about it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum OnFail {
    /// It is started again in place, and elsewhere when that happens too often.
    #[default]
    Restart,
    /// Nothing; the failure is shown.
    Ignore,
    /// No hand touches it before the failure is cleared.
    Block,
    /// It is stopped, and started again when the failure is cleared.
    Stop,
    /// Everything leaves its node for another one, until the failure is cleared.
    Standby,
    /// Its node is fenced.
    Fence,
}

impl OnFail {
    /// All of them.
    pub const ALL: [OnFail; 6] =
        [OnFail::Restart, OnFail::Ignore, OnFail::Block, OnFail::Stop, OnFail::Standby, OnFail::Fence];

    /// As people write it.
    pub fn as_str(self) -> &'static str {
        match self {
            OnFail::Restart => "restart",
            OnFail::Ignore => "ignore",
            OnFail::Block => "block",
            OnFail::Stop => "stop",
            OnFail::Standby => "standby",
            OnFail::Fence => "fence",
        }
    }

    /// Whether it stays on its node, as it is or stopped, until a person has looked at it.
    pub fn waits_for_people(self) -> bool {
        matches!(self, OnFail::Block | OnFail::Stop)
    }
}

impl fmt::Display for OnFail {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

/// What was written of one resource; what was not is as for all others.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failing {
    /// What is done about it.
    pub on_fail: Option<OnFail>,
    /// So many failures on a node make another one better; zero: no number does.
    pub threshold: Option<u32>,
    /// After so long without another one a failure counts no more; zero: it always does.
    pub timeout: Option<Duration>,
}

impl Failing {
    /// This, and where nothing was written `below`.
    #[must_use]
    pub fn over(self, below: Failing) -> Failing {
        Failing {
            on_fail: self.on_fail.or(below.on_fail),
            threshold: self.threshold.or(below.threshold),
            timeout: self.timeout.or(below.timeout),
        }
    }
}

/// The same of all resources. Copies share it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailurePolicy {
    usual: Failing,
    named: Arc<BTreeMap<ResourceId, Failing>>,
}

impl FailurePolicy {
    /// `usual` counts for whatever `named` does not say.
    pub fn new(usual: Failing, named: BTreeMap<ResourceId, Failing>) -> FailurePolicy {
        FailurePolicy { usual, named: Arc::new(named) }
    }

    /// Whether nothing was written.
    pub fn is_empty(&self) -> bool {
        self.usual == Failing::default() && self.named.is_empty()
    }

    /// What was written of a resource.
    pub fn of(&self, id: &ResourceId) -> Failing {
        self.named.get(id).map_or(self.usual, |own| own.over(self.usual))
    }

    /// What is done when it fails.
    pub fn on_fail(&self, id: &ResourceId) -> OnFail {
        self.of(id).on_fail.unwrap_or_default()
    }

    /// Whether that is done for any resource.
    pub fn has(&self, on_fail: OnFail) -> bool {
        [&self.usual].into_iter().chain(self.named.values()).any(|written| written.on_fail == Some(on_fail))
    }
}
