//! The resource graph in the format that the cluster state stores. Released versions read it, so it must stay compatible.

use crate::Level;
use alloc::string::String;
use alloc::sync::Arc;
use core::fmt;
use hearth_model::graph::{NodeChecks, Priorities};
use hearth_model::{CompiledModel, Rules};
use hearth_types::{FailurePolicy, FailureSettings};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// The stored form of the resource graph. It is text in crm syntax, because that is compact and stays readable in every
/// release.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GraphSource {
    /// The part of resources.crm that defines the graph, in crm syntax, as [`crate::placement_outline`] extracts it.
    pub text: Arc<str>,
    /// The digest of resources.crm.
    #[serde(rename = "digest")]
    pub crm_digest: u64,
    /// A digest of the fence device definitions. The digest of resources.crm does not cover them.
    #[serde(rename = "devices")]
    pub fence_devices_digest: u64,
    /// The failure settings of the resources in resources.crm.
    #[serde(rename = "failing")]
    pub failure_settings: FailureSettings,
    /// The node checks of each group.
    #[serde(default, skip_serializing_if = "NodeChecks::is_empty")]
    #[serde(rename = "checks")]
    pub node_checks: NodeChecks,
    /// The delay before a failback, from `auto_failback on TIME`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failback_delay: Option<core::time::Duration>,
    /// The priorities of the nodes for each group that has any.
    #[serde(default, skip_serializing_if = "Priorities::is_empty")]
    pub priorities: Priorities,
}

impl GraphSource {
    /// Returns true if the source adds nothing to the groups in the cluster state.
    pub fn is_empty(&self) -> bool {
        self.text.is_empty()
            && self.node_checks.is_empty()
            && self.priorities.is_empty()
            && self.failback_delay.is_none()
    }

    /// Compiles `rules` into a model, and adds the node checks, the priorities and the failback delay of this source.
    pub fn compile(&self, rules: Rules, failing: FailurePolicy) -> CompiledModel {
        let model = CompiledModel::new(rules, failing);
        let graph = model.graph.with_checks(self.node_checks.clone()).with_failback_delay(self.failback_delay);
        CompiledModel { graph: graph.with_priorities(self.priorities.clone()), ..model }
    }
}

/// A [`GraphSource`] with the model that it encodes. Clones share their storage.
#[derive(Clone)]
pub struct AgreedGraph(Arc<DecodedGraph>);

struct DecodedGraph {
    source: GraphSource,
    model: CompiledModel,
    error: Option<String>,
}

impl AgreedGraph {
    /// Decodes a source. Definitions that cannot be read are left out; see [`AgreedGraph::error`].
    pub fn compile(source: GraphSource) -> AgreedGraph {
        let (parsed, diagnostics) = crate::read(&source.text);
        let error = diagnostics
            .into_iter()
            .find(|diagnostic| diagnostic.level > Level::Warning)
            .map(|diagnostic| diagnostic.title);
        let failing = FailurePolicy::default().with_crm_settings(&source.failure_settings);
        let model = source.compile(Rules::new(parsed, source.crm_digest), failing);
        AgreedGraph(Arc::new(DecodedGraph { source, model, error }))
    }

    /// Returns the stored form.
    pub fn source(&self) -> &GraphSource {
        &self.0.source
    }

    /// Returns the decoded model. Its failure policy does not include the settings from ha.cf, which each node reads
    /// from its own file.
    pub fn model(&self) -> &CompiledModel {
        &self.0.model
    }

    /// Returns the first error from parsing the stored text. An error can occur if a newer release wrote the text.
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

/// Prints only the digests, because they identify the whole graph.
impl fmt::Debug for AgreedGraph {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        (self.source().crm_digest, self.source().fence_devices_digest).fmt(f)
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
