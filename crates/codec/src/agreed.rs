//! The graph as the cluster state stores it.

use alloc::string::String;
use alloc::sync::Arc;
use core::fmt;
use hearth_crm::Level;
use hearth_model::graph::NodeChecks;
use hearth_model::{CompiledModel, Rules};
use hearth_types::{FailurePolicy, FailureSettings};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// The stored form of a graph. It is text in crm syntax, because that is compact and stays readable in every release.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GraphSource {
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

impl GraphSource {
    /// Returns true if the source adds nothing to the groups in the cluster state.
    pub fn is_empty(&self) -> bool {
        self.text.is_empty() && self.checks.is_empty() && self.failback_delay.is_none()
    }

    /// Returns the model of these rules, with the node checks and the failback delay of this source.
    pub fn compile(&self, rules: Rules, failing: FailurePolicy) -> CompiledModel {
        let model = CompiledModel::new(rules, failing);
        let graph = model.graph.with_checks(self.checks.clone()).with_failback_delay(self.failback_delay);
        CompiledModel { graph, ..model }
    }
}

/// A [`GraphSource`] with the model that it encodes. Clones share their storage.
#[derive(Clone)]
pub struct AgreedGraph(Arc<Decoded>);

struct Decoded {
    source: GraphSource,
    model: CompiledModel,
    error: Option<String>,
}

impl AgreedGraph {
    /// Decodes a source. Definitions that cannot be read are left out; see [`AgreedGraph::error`].
    pub fn compile(source: GraphSource) -> AgreedGraph {
        let (parsed, diagnostics) = hearth_crm::read(&source.text);
        let error = diagnostics
            .into_iter()
            .find(|diagnostic| diagnostic.level > Level::Warning)
            .map(|diagnostic| diagnostic.title);
        let failing = FailurePolicy::default().with_configured(&source.failing);
        let model = source.compile(Rules::new(parsed, source.digest), failing);
        AgreedGraph(Arc::new(Decoded { source, model, error }))
    }

    /// Returns the stored form.
    pub fn source(&self) -> &GraphSource {
        &self.0.source
    }

    /// Returns the model. Its failure policy lacks the lines of ha.cf, which each node takes from its own file.
    pub fn model(&self) -> &CompiledModel {
        &self.0.model
    }

    /// Returns the first error in the outline, which a newer release may have written.
    pub fn error(&self) -> Option<&str> {
        self.0.error.as_deref()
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
        GraphSource::deserialize(deserializer).map(AgreedGraph::compile)
    }
}
