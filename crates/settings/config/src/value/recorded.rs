//! The form in which recordings and checkpoints store a [`Config`]. Released versions use this format, which has a
//! field for each part of the model.

use super::{ClusterConfig, Config, Hook, Keys};
use crate::Addressing;
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use hearth_crm::GraphSource;
use hearth_model::graph::Graph;
use hearth_model::{CompiledModel, Rules};
use hearth_types::{FailurePolicy, GroupId, MountPolicy, ResourceModel};
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize)]
pub(super) struct RecordedConfig {
    cluster: ClusterConfig,
    resources: ResourceModel,
    #[serde(default, skip_serializing_if = "Rules::is_empty")]
    rules: Rules,
    #[serde(default, skip_serializing_if = "Graph::is_default")]
    graph: Graph,
    #[serde(default, skip_serializing_if = "GraphSource::is_empty")]
    source: GraphSource,
    #[serde(default, skip_serializing_if = "FailurePolicy::is_empty")]
    failing: FailurePolicy,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    mounts: BTreeMap<String, MountPolicy>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    names: BTreeMap<GroupId, String>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    hooks: BTreeMap<GroupId, Vec<Hook>>,
    #[serde(default, skip_serializing_if = "Addressing::is_default")]
    addressing: Addressing,
}

impl From<Config> for RecordedConfig {
    fn from(config: Config) -> RecordedConfig {
        let Config {
            cluster,
            resources,
            model,
            source,
            mounts,
            names,
            hooks,
            addressing,
            configured_timeouts: _,
            readiness_tests: _,
            scripts: _,
            keys: _,
        } = config;
        let CompiledModel { rules, graph, failure_policy } = model;
        RecordedConfig {
            cluster,
            resources,
            rules,
            graph,
            source,
            failing: failure_policy,
            mounts,
            names,
            hooks,
            addressing,
        }
    }
}

impl From<RecordedConfig> for Config {
    fn from(recorded: RecordedConfig) -> Config {
        let RecordedConfig {
            cluster,
            resources,
            rules,
            graph,
            source,
            failing: failure_policy,
            mounts,
            names,
            hooks,
            addressing,
        } = recorded;
        let model = CompiledModel { rules, graph, failure_policy };
        Config {
            cluster,
            resources,
            model,
            source,
            mounts,
            names,
            hooks,
            addressing,
            configured_timeouts: Default::default(),
            readiness_tests: Default::default(),
            scripts: Default::default(),
            keys: Keys::default(),
        }
    }
}
