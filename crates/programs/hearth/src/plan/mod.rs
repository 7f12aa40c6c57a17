//! Computes the plan of a configuration change by a dry run from the daemon's live state, and renders it as text.

mod failover;

pub(crate) use failover::compare_failover;

use crate::connection::{Connection, RESPONSE_TIMEOUT, query, reply_error};
use crate::error::CliError;
use crate::output::format_section;
use anyhow::anyhow;
use hearth_api::{Reply, Request, TimelineEvent};
use hearth_config::Config;
use hearth_display::clock;
use hearth_forecast::dry_run::{AgentCall, DryRunEvent, DryRunTrace, InitialState, dry_run};
use hearth_runtime::files;
use hearth_types::{GroupSpec, OpAction, ResourceId, ResourceSpec};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

/// The maximum number of groups, and of resources in each group, whose timeline is queried.
const MAX_TIMELINE_QUERIES: usize = 20;

/// The planned actions, as lines of text.
#[derive(Debug, Default)]
pub(crate) struct ChangePlan {
    pub(crate) steps: Vec<String>,
    /// The groups that stop and start again, with the expected duration.
    pub(crate) pauses: Vec<String>,
    pub(crate) assumptions: Vec<String>,
    /// The groups in which a resource starts.
    pub(crate) started_groups: BTreeSet<String>,
}

impl ChangePlan {
    /// Returns the plan for loading `config`. `directory` holds the configuration files. `copies` are the files in it that the change
    /// installs, each with its nodes.
    ///
    /// # Errors
    /// Fails if no daemon responds. A daemon that withholds its state is not an error: the plan then explains why it is
    /// unknown.
    pub(crate) fn compute(
        socket: &Path,
        directory: &Path,
        config: &Config,
        copies: &[(String, Vec<String>)],
    ) -> Result<ChangePlan, CliError> {
        let state = live_state(socket)?.map(|state| with_installed_scripts(state, config, copies));
        compute_plan(socket, directory, config, state)
    }

    /// Returns a plan that only states why it is not known.
    pub(crate) fn unknown(reason: &str) -> ChangePlan {
        ChangePlan { steps: vec![format!("unknown, so resources may stop or move: {reason}")], ..ChangePlan::default() }
    }

    /// Returns the sections `plan`, `pause` and `assumes`.
    pub(crate) fn text(&self) -> String {
        format_section("plan", &self.steps)
            + &format_section("pause", &self.pauses)
            + &format_section("assumes", &self.assumptions)
    }
}

/// Returns the state in which no node lacks a script that the change copies. That includes the node from which it is copied,
/// whose daemon may not have noticed the script yet.
fn with_installed_scripts(mut state: InitialState, config: &Config, copies: &[(String, Vec<String>)]) -> InitialState {
    let is_copied =
        |spec: &ResourceSpec| copies.iter().any(|(path, _)| path.strip_prefix("resource.d/") == Some(&spec.agent));
    for (_, spec) in config.resources.resources().filter(|(_, spec)| is_copied(spec)) {
        for node in state.cluster_state.nodes.values_mut() {
            node.unservable_resources.remove(&spec.id);
        }
    }
    state
}

fn compute_plan(
    socket: &Path,
    directory: &Path,
    config: &Config,
    state: anyhow::Result<InitialState>,
) -> Result<ChangePlan, CliError> {
    let can_reload = |spec: &ResourceSpec, changed: &[String]| files::can_reload(directory, spec, changed);
    let mut newcomers = BTreeSet::new();
    let trace = state.and_then(|state| {
        newcomers = resources_joining_other_groups(&state, config);
        dry_run(&state, &[DryRunEvent::Configure(config)], &can_reload)
            .map_err(|reason| anyhow!("the cluster will refuse this change: {reason:#}"))
    });

    let trace = match trace {
        Ok(trace) => trace,
        Err(reason) => return Ok(ChangePlan::unknown(&format!("{reason:#}"))),
    };

    let step = |(call, number): (&AgentCall, usize)| {
        format!("{number}. {} {} on {}", call.action(), call.resource(), call.node)
    };
    // The dry run first completes a start that is due, even if the change removes that resource.
    let configured: BTreeSet<_> = config.resources.resources().map(|(_, spec)| &spec.id).collect();
    let is_step = |call: &&AgentCall| call.action() != "start" || configured.contains(&call.request.resource.id);
    let mut steps: Vec<String> = trace.actions().filter(is_step).zip(1..).map(step).collect();
    if !trace.is_settled {
        steps.push("and so on: the cluster does not settle with this configuration".to_owned());
    } else if steps.is_empty() {
        steps.push("nothing starts, stops or moves".to_owned());
    }

    let score = |name: &String| {
        format!("the agent of {name} reports a promotion score; its real scores may promote another node")
    };
    let mut assumptions: Vec<String> = trace.assumed_scores.iter().map(score).collect();
    if !config.model.graph.checks().is_empty() {
        assumptions.push("the checks of needs:: and prefers:: keep their results, and new ones pass".to_owned());
    }
    if config.addressing.attribute_count() > 0 {
        assumptions.push("changes to assigned::, probe:: and everybody take effect too, but are not listed".to_owned());
    }
    if trace.resumes_management {
        assumptions.push(
            "no resource was stopped or changed while it was unmanaged; such a resource will start or restart now"
                .to_owned(),
        );
    }

    let starts = trace.actions().filter(|call| call.request.action == OpAction::Start);
    let started: BTreeSet<_> = starts.map(|call| &call.request.resource.id).collect();
    let groups = config.resources.resources().filter(|(_, spec)| started.contains(&spec.id));
    let started_groups = groups.map(|(group, _)| group.id.to_string()).collect();
    Ok(ChangePlan { steps, pauses: describe_pauses(socket, config, &trace, &newcomers)?, assumptions, started_groups })
}

/// Returns the daemon's state, or the reason why it is not available.
fn live_state(socket: &Path) -> Result<anyhow::Result<InitialState>, CliError> {
    const VERSIONS_DIFFER: &str = "the running hearthd and hearth are different versions; restart hearthd to see plans";
    Ok(match query(socket, &Request::State, RESPONSE_TIMEOUT)? {
        Reply::State { json } => serde_json::from_str(&json).map_err(|error| anyhow!("{VERSIONS_DIFFER} ({error})")),
        // A daemon that does not know the request gives a parser error as its reason, and the explanation as its help.
        Reply::Refused { reason, help, .. } => Err(anyhow!(help.unwrap_or(reason))),
        other => return Err(reply_error(&other)),
    })
}

/// Returns the resources that `config` moves into another existing group.
fn resources_joining_other_groups<'a>(state: &InitialState, config: &'a Config) -> BTreeSet<&'a ResourceId> {
    let model = &state.cluster_state.model;
    let is_joining = |(group, spec): &(&GroupSpec, &ResourceSpec)| {
        model.group(&group.id).is_some() && model.resource(&spec.id).is_some_and(|(old, _)| old.id != group.id)
    };
    config.resources.resources().filter(is_joining).map(|(_, spec)| &spec.id).collect()
}

/// Returns a line for each group or clone that stops and starts again, with the duration of its last stop and start. Each of the
/// `newcomers` to a group has its own line, because its pause need not interrupt that group.
fn describe_pauses(
    socket: &Path,
    config: &Config,
    trace: &DryRunTrace,
    newcomers: &BTreeSet<&ResourceId>,
) -> Result<Vec<String>, CliError> {
    let ids = |action| {
        trace.actions().filter(move |call| call.request.action == action).map(|call| &call.request.resource.id)
    };
    let stopped: BTreeSet<_> = ids(OpAction::Stop).collect();
    let migrated: BTreeSet<_> = ids(OpAction::MigrateFrom).collect();
    let restarted: BTreeSet<_> =
        ids(OpAction::Start).filter(|id| stopped.contains(id) && !migrated.contains(id)).collect();

    // The instances of a clone restart in parallel, so only one instance of each primitive is counted.
    let mut paused: BTreeMap<&str, BTreeMap<(&str, bool), &str>> = BTreeMap::new();
    let is_interrupted =
        |group: &GroupSpec| group.resources.iter().any(|spec| restarted.contains(&spec.id) && !spec.is_check());
    for (group, spec) in
        config.resources.resources().filter(|(group, spec)| restarted.contains(&spec.id) && is_interrupted(group))
    {
        let label = config.names.get(&group.id).map_or(group.configured_name(), String::as_str);
        paused
            .entry(if newcomers.contains(&spec.id) { spec.primitive() } else { label })
            .or_default()
            .entry((spec.primitive(), spec.is_promoted_role()))
            .or_insert(spec.id.as_str());
    }

    // The time for a resource that is only stopped or only started is unknown.
    let is_complete = ids(OpAction::Stop).chain(ids(OpAction::Start)).all(|id| restarted.contains(id));
    let caveat = if is_complete { "" } else { ", plus the time for added and removed resources" };
    let line = |(unit, members): (&&str, &BTreeMap<_, &str>)| {
        let mut duration = Duration::ZERO;
        for member in members.values().take(MAX_TIMELINE_QUERIES) {
            duration += last_restart_duration(&events_of(socket, member)?);
        }
        Ok(match duration {
            Duration::ZERO => format!("{unit}, for one stop and start"),
            _ => format!(
                "{unit}, about {} (its last stop and start){caveat}",
                clock::format_duration_ms(duration.as_millis() as u64)
            ),
        })
    };
    paused.iter().take(MAX_TIMELINE_QUERIES).map(line).collect()
}

fn events_of(socket: &Path, resource: &str) -> Result<Vec<TimelineEvent>, CliError> {
    let request = Request::Timeline { last: Some(50), subject: Some(resource.to_owned()), follow: false };
    match Connection::open(socket, &request)?.next_reply(Some(RESPONSE_TIMEOUT))? {
        Some(Reply::Timeline { events, .. }) => Ok(events),
        _ => Ok(Vec::new()),
    }
}

/// Returns the combined duration of the last stop and the last start, as far as this node has recorded them.
fn last_restart_duration(events: &[TimelineEvent]) -> Duration {
    // An end event without a start event comes from another node, so its duration is unknown.
    let between = |start_event: &str, end_event: &str| {
        let mut pairs = events.windows(2).rev().filter(|pair| pair[0].name == start_event && pair[1].name == end_event);
        pairs.next().map(|pair| Duration::from_millis(pair[1].wall_ms.saturating_sub(pair[0].wall_ms)))
    };
    let stop = between("resource-stopping", "resource-stopped").unwrap_or_default();
    stop + between("resource-starting", "resource-started").unwrap_or_default()
}
