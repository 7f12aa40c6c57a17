//! The form in which recordings and checkpoints store a [`Config`]. It omits the keys, and the commands that may contain passwords.

use super::{ClusterConfig, Config, Hook, Keys};
use crate::Addressing;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
use hearth_crm::GraphSource;
use hearth_model::graph::Graph;
use hearth_model::{CompiledModel, Rules};
use hearth_types::named_script::NamedScript;
use hearth_types::{FailurePolicy, GroupId, MountPolicy, OpAction, ResourceId, ResourceModel};
use serde::{Deserialize, Serialize};

/// The most tests that are restored for a group, so that a damaged recording cannot exhaust the memory.
const MAX_READINESS_TESTS: usize = 1024;

#[derive(Serialize, Deserialize)]
pub(super) struct RecordedConfig {
    cluster: ClusterConfig,
    resources: ResourceModel,
    rules: Rules,
    graph: Graph,
    source: GraphSource,
    failing: FailurePolicy,
    mounts: BTreeMap<String, MountPolicy>,
    names: BTreeMap<GroupId, String>,
    hooks: BTreeMap<GroupId, Vec<Hook>>,
    addressing: Addressing,
    configured_timeouts: BTreeSet<(ResourceId, OpAction)>,
    /// The number of `ready::` tests of each group. The tests themselves may contain passwords.
    readiness_test_counts: BTreeMap<GroupId, usize>,
    /// The name and the program of each `script` line, without its arguments.
    scripts: Vec<(String, String)>,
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
            configured_timeouts,
            readiness_tests,
            scripts,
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
            configured_timeouts,
            readiness_test_counts: readiness_tests.into_iter().map(|(group, tests)| (group, tests.len())).collect(),
            scripts: scripts.into_iter().map(|script| (script.name, script.program)).collect(),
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
            configured_timeouts,
            readiness_test_counts,
            scripts,
        } = recorded;
        let placeholders = |count: usize| alloc::vec![String::new(); count.min(MAX_READINESS_TESTS)];
        let to_script = |(name, program)| NamedScript { name, program, ..NamedScript::default() };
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
            configured_timeouts,
            readiness_tests: readiness_test_counts.into_iter().map(|(id, count)| (id, placeholders(count))).collect(),
            scripts: scripts.into_iter().map(to_script).collect(),
            keys: Keys::default(),
        }
    }
}
