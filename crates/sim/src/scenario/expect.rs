//! The `expect` command of scenarios, which is evaluated against what the hosts really do.

use super::{describe_health, find_node};
use crate::act::{self, ScenarioError};
use crate::check;
use crate::site::Site;
use crate::world::Simulator;
use hearth_controller::Severity;
use hearth_types::ResourceId;

/// Returns true if a resource is running on a node. An address must also answer clients there.
pub fn serves(site: &Site, node: usize, id: &ResourceId) -> bool {
    let host = &site.hosts[node];
    let is_address = host.kernel.running.get(id).is_some_and(|active| active.spec.address().is_some());
    host.kernel.is_running(id) && (!is_address || host.answers_until(id) > site.now)
}

/// Checks an expectation. The forms are `RESOURCE on NODE`, `RESOURCE nowhere`, `RESOURCE started N on NODE`, `gap at
/// most SPAN`, `gap at least SPAN`, `no overlap`, `overlap at most SPAN`, `event NAME [of SUBJECT]`, `no event NAME [of
/// SUBJECT]`, `no alarm`, `health HEALTH on NODE` and `well`.
///
/// # Errors
/// Returns an error that describes the actual state if the expectation does not hold, or if it cannot be parsed.
pub fn verify_expectation(world: &Simulator, arguments: &str) -> Result<(), ScenarioError> {
    let site = &world.site;
    let require = |holds: bool, actual: String| if holds { Ok(()) } else { Err(ScenarioError(actual)) };
    let tokens: Vec<&str> = arguments.split_whitespace().collect();
    match tokens[..] {
        ["gap", "at", "most", duration] => {
            let gap = world.longest_gap();
            require(gap <= act::parse_duration(duration)?, format!("the longest gap is {gap:?}"))
        }
        ["gap", "at", "least", duration] => {
            let gap = world.longest_gap();
            require(gap >= act::parse_duration(duration)?, format!("the longest gap is {gap:?}"))
        }
        ["no", "overlap"] => {
            let overlap = world.overlap_time();
            require(overlap.is_zero(), format!("two machines answered for {overlap:?}"))
        }
        ["overlap", "at", "most", duration] => {
            let overlap = world.overlap_time();
            require(overlap <= act::parse_duration(duration)?, format!("two machines answered for {overlap:?}"))
        }
        ["well"] => require(check::health_problem(site).is_none(), describe_health(world)),
        ["health", expected, "on", name] => {
            let status = site.status(find_node(&site.layout, name)?);
            let (health, summary) = status.map(|status| (status.health, status.summary)).unwrap_or_default();
            require(health == expected, format!("the health is `{health}`: {summary}"))
        }
        ["event", name] => require(count_events(site, name, None) > 0, format!("nobody told `{name}`")),
        ["event", name, "of", subject] => {
            require(count_events(site, name, Some(subject)) > 0, format!("nobody told `{name}` of {subject}"))
        }
        ["no", "alarm"] => {
            let events = site.hosts.iter().flat_map(|host| &host.events);
            let alarm = events.map(|logged| &logged.event).find(|event| event.severity >= Severity::Warning);
            require(alarm.is_none(), format!("a node raised an alarm: {}", alarm.map_or("", |event| &event.text)))
        }
        ["no", "event", name] => require(count_events(site, name, None) == 0, format!("a node emitted `{name}`")),
        ["no", "event", name, "of", subject] => {
            require(count_events(site, name, Some(subject)) == 0, format!("a node emitted `{name}` of {subject}"))
        }
        [resource, "on", name] => {
            let owner = find_node(&site.layout, name)?;
            let id = ResourceId::from(resource);
            let is_elsewhere = site.nodes().any(|other| other != owner && serves(site, other, &id));
            let served = serves(site, owner, &id) && !is_elsewhere;
            require(served, describe_location(site, &id))
        }
        [resource, "nowhere"] => {
            let id = ResourceId::from(resource);
            require(site.nodes().all(|node| !serves(site, node, &id)), describe_location(site, &id))
        }
        [resource, "started", expected, "on", name] => {
            let expected: u32 = expected.parse().map_err(|_| ScenarioError(format!("`{expected}` is not a number")))?;
            let host = &site.hosts[find_node(&site.layout, name)?];
            let starts = host.start_counts.get(&ResourceId::from(resource)).copied().unwrap_or(0);
            require(starts == expected, format!("{resource} was started {starts} times on {name}"))
        }
        _ => Err(ScenarioError("unknown expectation".to_owned())),
    }
}

fn describe_location(site: &Site, id: &ResourceId) -> String {
    let nodes: Vec<&str> = site.nodes().filter(|node| serves(site, *node, id)).map(|node| site.name(node)).collect();
    if nodes.is_empty() { format!("{id} is nowhere") } else { format!("{id} is on {}", nodes.join(" and ")) }
}

fn count_events(site: &Site, name: &str, subject: Option<&str>) -> usize {
    let events = site.hosts.iter().flat_map(|host| &host.events);
    events
        .filter(|logged| logged.event.name == name && subject.is_none_or(|subject| logged.event.subject == subject))
        .count()
}
