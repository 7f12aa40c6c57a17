//! The plan of a configuration change: the trace of a dry run from the daemon's live state, as text.

use crate::clock;
use crate::connection::{Connection, PATIENCE, ask, misplaced};
use crate::page::clean;
use crate::trouble::{Exit, Trouble};
use hearth_config::Config;
use hearth_control::{Reply, Request, TimelineEvent};
use hearth_dryrun::{Call, Event, State, Trace, dry_run};
use hearth_runtime::files;
use hearth_types::{OpAction, ResourceSpec};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

/// Longest list of resources whose times are asked for.
const ASKED: usize = 20;

/// The planned actions, as lines of text.
#[derive(Debug, Default)]
pub(crate) struct Plan {
    pub(crate) steps: Vec<String>,
    /// The groups that stop and start again, with the expected duration.
    pub(crate) pauses: Vec<String>,
    pub(crate) assumptions: Vec<String>,
    /// The groups in which a resource starts.
    pub(crate) started_groups: BTreeSet<String>,
    /// A clause for each running group that would have no node.
    stranded: Vec<String>,
}

impl Plan {
    /// Returns the plan for loading `config`. `directory` holds the configuration files.
    ///
    /// # Errors
    /// No daemon answers. A daemon that withholds its state is not an error: the plan then says why it is unknown.
    pub(crate) fn of(socket: &Path, directory: &Path, config: &Config) -> Result<Plan, Trouble> {
        plan(socket, directory, config)
    }

    /// Refuses a plan that leaves a running group without a node, unless it `is_forced`.
    pub(crate) fn refuse_stranded(&self, is_forced: bool) -> Result<(), Trouble> {
        if is_forced || self.stranded.is_empty() {
            return Ok(());
        }
        Err(Trouble::new(Exit::Configuration, self.stranded.join("\n")).help("correct the constraints, or add --force"))
    }

    /// Returns the sections `plan`, `pause` and `assumes`.
    pub(crate) fn text(&self) -> String {
        section("plan", &self.steps) + &section("pause", &self.pauses) + &section("assumes", &self.assumptions)
    }
}

fn plan(socket: &Path, directory: &Path, config: &Config) -> Result<Plan, Trouble> {
    let can_reload = |spec: &ResourceSpec, changed: &[String]| files::can_reload(directory, spec, changed);
    let mut stranded = Vec::new();
    let trace = live_state(socket)?.and_then(|state| {
        stranded = hearth_forecast::stranded_by(&state.record, &state.alive, config);
        dry_run(&state, &[Event::Configure(config)], &can_reload)
            .map_err(|why| format!("the cluster will refuse this change: {why}"))
    });
    let trace = match trace {
        Ok(trace) => trace,
        Err(why) => {
            return Ok(Plan {
                steps: vec![format!("unknown, so resources may stop or move: {why}")],
                ..Plan::default()
            });
        }
    };
    let step =
        |(call, number): (&Call, usize)| format!("{number}. {} {} on {}", call.action(), call.resource(), call.node);
    let mut steps: Vec<String> = trace.actions().zip(1..).map(step).collect();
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
            "no parameter was changed while its resource was unmanaged; such a resource will restart now".to_owned(),
        );
    }
    let starts = trace.actions().filter(|call| call.request.action == OpAction::Start);
    let started: BTreeSet<_> = starts.map(|call| &call.request.resource.id).collect();
    let groups = config.resources.resources().filter(|(_, spec)| started.contains(&spec.id));
    let started_groups = groups.map(|(group, _)| group.id.to_string()).collect();
    Ok(Plan { steps, pauses: pauses(socket, config, &trace)?, assumptions, started_groups, stranded })
}

/// Returns the daemon's state, or the reason why it is not available.
fn live_state(socket: &Path) -> Result<Result<State, String>, Trouble> {
    const VERSIONS_DIFFER: &str = "the running hearthd and hearth are different versions; restart hearthd to see plans";
    Ok(match ask(socket, &Request::State, PATIENCE)? {
        Reply::State { json } => serde_json::from_str(&json).map_err(|error| format!("{VERSIONS_DIFFER} ({error})")),
        // A daemon that does not know the request gives a parser error as its reason, and the explanation as its help.
        Reply::Refused { reason, help, .. } => Err(help.unwrap_or(reason)),
        other => return Err(misplaced(&other)),
    })
}

/// Returns `lines` with `title` in front of the first.
pub(crate) fn section(title: &str, lines: &[String]) -> String {
    let titles = [title].into_iter().chain(std::iter::repeat(""));
    titles.zip(lines).map(|(title, line)| format!("{title:9} {}\n", clean(line))).collect()
}

/// Returns a line for each group or clone that stops and starts again, with the duration of its last stop and start.
fn pauses(socket: &Path, config: &Config, trace: &Trace) -> Result<Vec<String>, Trouble> {
    let ids = |action| {
        trace.actions().filter(move |call| call.request.action == action).map(|call| &call.request.resource.id)
    };
    let stopped: BTreeSet<_> = ids(OpAction::Stop).collect();
    let migrated: BTreeSet<_> = ids(OpAction::MigrateFrom).collect();
    let restarted: BTreeSet<_> =
        ids(OpAction::Start).filter(|id| stopped.contains(id) && !migrated.contains(id)).collect();
    // The instances of a clone restart side by side, so only one of each primitive counts.
    let mut paused: BTreeMap<&str, BTreeMap<(&str, bool), &str>> = BTreeMap::new();
    for (group, spec) in config.resources.resources().filter(|(_, spec)| restarted.contains(&spec.id)) {
        paused
            .entry(group.unit())
            .or_default()
            .entry((spec.primitive(), spec.is_promoted_role()))
            .or_insert(spec.id.as_str());
    }
    let line = |(unit, members): (&&str, &BTreeMap<_, &str>)| {
        let mut duration = Duration::ZERO;
        for member in members.values().take(ASKED) {
            duration += last_times(&events_of(socket, member)?);
        }
        Ok(match duration {
            Duration::ZERO => format!("{unit}, for one stop and start"),
            _ => format!("{unit}, about {} (its last stop and start)", clock::span_ms(duration.as_millis() as u64)),
        })
    };
    paused.iter().take(ASKED).map(line).collect()
}

fn events_of(socket: &Path, resource: &str) -> Result<Vec<TimelineEvent>, Trouble> {
    let request = Request::Timeline { last: Some(50), subject: Some(resource.to_owned()), follow: false };
    match Connection::open(socket, &request)?.reply(Some(PATIENCE))? {
        Some(Reply::Timeline { events, .. }) => Ok(events),
        _ => Ok(Vec::new()),
    }
}

/// The last stop and the last start together, as far as they are known here.
fn last_times(events: &[TimelineEvent]) -> Duration {
    // An end alone is one on another node, of which the begin is not known here.
    let between = |begins: &str, ends: &str| {
        let mut pairs = events.windows(2).rev().filter(|pair| pair[0].name == begins && pair[1].name == ends);
        pairs.next().map(|pair| Duration::from_millis(pair[1].wall_ms.saturating_sub(pair[0].wall_ms)))
    };
    let stop = between("resource-stopping", "resource-stopped").unwrap_or_default();
    stop + between("resource-starting", "resource-started").unwrap_or_default()
}
