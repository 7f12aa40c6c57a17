//! Runs the drivers' tests for the resources of a configuration. The periodic tests, `hearth check` and the validation of a change
//! share them.

use crate::config::files::LocalEnvironment;
use hearth_agents::readiness::ReadinessContext;
use hearth_agents::script::Scripts;
use hearth_config::{Config, is_built_in};
use hearth_net::NetworkSnapshot;
use hearth_types::output::to_single_line;
use hearth_types::resource::check::HealthCheck;
use hearth_types::{AddressSpec, GroupSpec, ReadinessError, ResourceId, ResourceKind, ResourceSpec};
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Duration;

/// The time that all tests may take while a command is waiting for them.
const COMMAND_TIME_LIMIT: Duration = Duration::from_secs(4);

/// The facts about this node that all tests share.
pub(super) struct HostFacts {
    network: NetworkSnapshot,
    absent_mounts: Vec<PathBuf>,
    virtual_ips: Vec<AddressSpec>,
}

impl HostFacts {
    /// Reads the facts. `is_absent` returns true for the groups whose file systems may not be mounted here.
    pub(super) fn read(config: &Config, is_absent: impl Fn(&GroupSpec) -> bool) -> HostFacts {
        let mount_point = |(group, spec): (&GroupSpec, &ResourceSpec)| match &spec.kind {
            ResourceKind::Filesystem { directory, .. } if is_absent(group) => Some(directory.into()),
            _ => None,
        };
        HostFacts {
            network: NetworkSnapshot::read().unwrap_or_default(),
            absent_mounts: config.resources.resources().filter_map(mount_point).collect(),
            virtual_ips: config.resources.resources().filter_map(|(_, spec)| spec.address().cloned()).collect(),
        }
    }

    pub(super) fn context<'a>(&'a self, scripts: &'a Scripts, may_call_agents: bool) -> ReadinessContext<'a> {
        let HostFacts { network, absent_mounts, virtual_ips } = self;
        ReadinessContext { scripts, network, absent_mounts, virtual_ips, follows_script: false, may_call_agents }
    }
}

/// Returns true for a resource that runs a program of the site.
pub(super) fn is_service(spec: &ResourceSpec) -> bool {
    spec.kind == ResourceKind::Script && !spec.is_check()
}

/// Returns the members of a group as this node would run them, each with the context of its test.
pub(super) fn members_to_test<'a>(
    config: &Config,
    group: &GroupSpec,
    mut context: ReadinessContext<'a>,
) -> impl Iterator<Item = (ResourceSpec, ReadinessContext<'a>)> {
    group.resources.iter().cloned().map(move |mut spec| {
        config.addressing.interface_names.localize(&mut spec);
        context.follows_script |= config.model.graph.edges(&spec).is_some_and(|edges| !edges.start.is_empty());
        let own = context;
        context.follows_script |= is_service(&spec);
        (spec, own)
    })
}

/// Returns the resources that this node may have to run, and whose agent is not installed or is masked. Unlike a failed test, that
/// keeps their groups off this node.
pub(crate) fn missing_agents(config: &Config, system: &LocalEnvironment) -> BTreeSet<ResourceId> {
    // Hundreds of resources may share one agent.
    let mut results_by_agent = BTreeMap::new();
    let missing = config.resources.resources().filter(|(group, spec)| {
        let has_agent =
            is_service(spec) && !is_built_in(&spec.agent) && !spec.is_replicated() && spec.virtual_mac().is_none();
        let is_missing = || system.is_script_missing(&spec.agent) || system.is_blocked_by_mask(spec);
        has_agent && config.may_run_locally(group) && *results_by_agent.entry(&spec.agent).or_insert_with(is_missing)
    });
    missing.map(|(_, spec)| spec.id.clone()).collect()
}

/// Tests the selected resources whose agents are installed, and returns why each that fails would not start on this node. Calls
/// no agent, because the resource may be running here. Blocks.
pub fn find_unready_resources(
    config: &Config,
    system: &LocalEnvironment,
    is_selected: impl Fn(&ResourceSpec) -> bool,
) -> BTreeMap<ResourceId, String> {
    let Ok(runtime) = tokio::runtime::Builder::new_current_thread().enable_all().build() else {
        return BTreeMap::new();
    };
    let host = HostFacts::read(config, |_| true);
    let mut scripts = system.scripts().clone().with_env(&config.cluster.env);
    scripts.named = crate::config::setup::named_scripts(config);
    let (missing, mut failures) = (missing_agents(config, system), BTreeMap::new());
    let tests = async {
        let members =
            config.permitted_groups().flat_map(|group| members_to_test(config, group, host.context(&scripts, false)));
        for (spec, mut context) in members.filter(|(spec, _)| is_selected(spec) && !missing.contains(&spec.id)) {
            // The missing program of a check is far more often mistyped than provided by a script.
            context.follows_script &=
                !(spec.is_check() && matches!(HealthCheck::parse(&spec.args), Ok(HealthCheck::Command { .. })));
            if let Err(ReadinessError::Failed(reason)) = context.test_resource(&spec).await {
                failures.insert(spec.id, to_single_line(&crate::secrets::mask_external(&reason)));
            }
        }
    };
    // A test that has not run in time cannot tell.
    let _ = runtime.block_on(async { tokio::time::timeout(COMMAND_TIME_LIMIT, tests).await });
    runtime.shutdown_background();
    failures
}
