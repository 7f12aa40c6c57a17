//! The graph as the cluster state stores it.

use alloc::sync::Arc;
use core::fmt;
use hearth_model::Rules;
use hearth_model::graph::{Graph, NodeChecks};
use hearth_types::FailureSettings;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// The stored form of a graph. It is text in crm syntax, because that is compact and stays readable in every release.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Source {
    /// The [`hearth_crm::outline`] of resources.crm.
    pub text: Arc<str>,
    /// The digest of that file.
    pub digest: u64,
    /// A digest of the fence devices, which the digest of the resources does not cover.
    pub devices: u64,
    /// The failure settings of its resources.
    pub failing: FailureSettings,
    /// The node checks of each group.
    #[serde(default, skip_serializing_if = "NodeChecks::is_empty")]
    pub checks: NodeChecks,
    /// The time of `auto_failback on TIME`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failback_delay: Option<core::time::Duration>,
}

impl Source {
    /// Returns true if the cluster state's groups say everything.
    pub fn is_empty(&self) -> bool {
        self.text.is_empty() && self.checks.is_empty() && self.failback_delay.is_none()
    }
}

/// A [`Source`] with what it compiles to. Clones share it.
#[derive(Clone)]
pub struct AgreedGraph(Arc<(Source, Rules, Graph)>);

impl AgreedGraph {
    /// Compiles a source. Definitions that cannot be read are left out.
    pub fn compile(source: Source) -> AgreedGraph {
        let rules = Rules::new(hearth_crm::read(&source.text).0, source.digest);
        let graph =
            Graph::compile(rules.model()).with_checks(source.checks.clone()).with_failback_delay(source.failback_delay);
        AgreedGraph(Arc::new((source, rules, graph)))
    }

    /// Returns the stored form.
    pub fn source(&self) -> &Source {
        &self.0.0
    }

    /// Returns the placement constraints.
    pub fn rules(&self) -> &Rules {
        &self.0.1
    }

    /// Returns the order edges, management modes and operations.
    pub fn graph(&self) -> &Graph {
        &self.0.2
    }
}

impl PartialEq for AgreedGraph {
    fn eq(&self, other: &AgreedGraph) -> bool {
        Arc::ptr_eq(&self.0, &other.0) || self.source() == other.source()
    }
}

impl Eq for AgreedGraph {}

/// Prints only the digests, from which the rest follows.
impl fmt::Debug for AgreedGraph {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        (self.source().digest, self.source().devices).fmt(f)
    }
}

impl Serialize for AgreedGraph {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.source().serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for AgreedGraph {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<AgreedGraph, D::Error> {
        Source::deserialize(deserializer).map(AgreedGraph::compile)
    }
}
