//! Whether a node can run a group, and if not, why, in words.

use alloc::format;
use alloc::string::String;
use hearth_cib::{ATTRIBUTES_FROM, Failure, MemberState, Record};
use hearth_model::graph::NodeCheck;
use hearth_types::{FailureScope, GroupSpec, NodeName, OnFail, OpAction, ResourceKind, ResourceSpec};

use crate::reason::Condition;
use crate::{Alive, Cause, foreign, provider};

/// So often a resource is started again in place after it failed while it ran; then the next node is tried.
pub const MONITOR_FAILURES: u32 = 3;

/// Why a node cannot run a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Obstacle {
    /// In words that continue the node's name.
    pub text: String,
    /// Whether, and why, a group that is there should leave it if another can take it. None: it waits.
    pub leave: Option<Cause>,
    /// Leave also when nobody can take it.
    pub at_once: bool,
    /// The node is lost: after a takeover that is the news.
    pub is_loss: bool,
    /// The words say what somebody can do about it.
    pub says_way_out: bool,
}

impl Obstacle {
    /// Returns true if the configuration excludes the node, as opposed to a fault or a command.
    pub(crate) fn is_configured(&self) -> bool {
        self.leave == Some(Cause::Witness)
    }

    fn with_way_out(self) -> Obstacle {
        Obstacle { says_way_out: true, ..self }
    }
}

fn wait(text: impl Into<String>) -> Option<Obstacle> {
    Some(Obstacle { text: text.into(), leave: None, at_once: false, is_loss: false, says_way_out: false })
}

fn leave(cause: Cause, text: String) -> Option<Obstacle> {
    Some(Obstacle { text, leave: Some(cause), at_once: false, is_loss: false, says_way_out: false })
}

fn leave_at_once(cause: Cause, text: impl Into<String>) -> Option<Obstacle> {
    Some(Obstacle { text: text.into(), leave: Some(cause), at_once: true, is_loss: false, says_way_out: false })
}

/// What keeps a node from running anything, whatever the group is: judged once, and not for each of thousands.
#[derive(Clone, Debug, Default)]
pub(crate) struct General {
    /// It is none that runs anything at all.
    never: Option<Obstacle>,
    /// It can run nothing now.
    now: Option<Obstacle>,
    /// From here on it could, and only another node is better.
    worn: Option<Obstacle>,
}

impl General {
    pub(crate) fn of(record: &Record, view: &Alive, name: &NodeName) -> General {
        let never = match record.nodes.get(name) {
            None => wait(Condition::NotConfigured),
            Some(_) if record.model.is_witness(name) => leave_at_once(Cause::Witness, Condition::Witness),
            Some(_) => None,
        };
        let worn = on_standby(record, view, name).and_then(|text| leave(Cause::MonitorFailed, text));
        General { never, now: now(record, view, name), worn: worn.map(Obstacle::with_way_out) }
    }

    /// Whether it is there for whatever it has.
    pub(crate) fn lets_run(&self) -> bool {
        self.never.is_none() && self.now.is_none()
    }

    /// Returns true if the node can start and stop resources now, even if it should give them up.
    pub(crate) fn can_act(&self) -> bool {
        self.now.as_ref().is_none_or(|obstacle| obstacle.leave.is_some())
    }

    /// What of the group failed there that people want to see first, whatever else is true of the node.
    pub(crate) fn held(record: &Record, view: &Alive, group: &GroupSpec, name: &NodeName) -> Option<String> {
        waits_for_people(record, view, group, name)
    }
}

/// Returns what keeps a node from getting a group. This includes a quarantine, although that yields if no other node is left.
pub(crate) fn obstacle(record: &Record, view: &Alive, group: &GroupSpec, name: &NodeName) -> Option<Obstacle> {
    let quarantine = || wait(view.quarantined.get(name)?.as_str());
    obstacle_by(&General::of(record, view, name), record, view, group, name).or_else(quarantine)
}

/// Returns what keeps a node from running a group. `general` holds the obstacles that apply to all groups.
pub(crate) fn obstacle_by(
    general: &General,
    record: &Record,
    view: &Alive,
    group: &GroupSpec,
    name: &NodeName,
) -> Option<Obstacle> {
    if general.never.is_some() {
        return general.never.clone();
    }
    let closes = |named: &NodeName| named.is_nobody() && !record.nodes.contains_key(named);
    if !group.preferred.contains(name) && group.preferred.iter().any(closes) {
        return leave_at_once(Cause::Witness, Condition::NotAllowed);
    }
    if general.now.is_some() {
        return general.now.clone();
    }
    unmet_check(record, view, group, name)
        .or_else(|| of_group(record, view, group, name))
        .or_else(|| of_providers(record, view, group, name))
        .or_else(|| general.worn.clone())
}

/// Returns a provider that makes another node better. Like repeated failures, it yields if no other node can run the group.
pub(crate) fn of_providers(record: &Record, view: &Alive, group: &GroupSpec, name: &NodeName) -> Option<Obstacle> {
    if record.attributes.is_empty() {
        return None;
    }
    let mut addresses = record.overrides.enabled_members(group).iter().filter_map(ResourceSpec::address);
    leave(Cause::MonitorFailed, addresses.find_map(|it| provider::drawback(record, view, name, it.ip))?)
}

/// Returns the results of a group's required or preferred checks on a node, each with the name of the check.
pub(crate) fn check_results<'a>(
    record: &'a Record,
    view: &'a Alive,
    (group, node): (&GroupSpec, &'a NodeName),
    is_required: bool,
) -> impl Iterator<Item = (&'a str, Option<bool>)> + Clone + use<'a> {
    // An older protocol version carries no results, so a plan would wait for ever. The assigned node still obeys its own checks.
    let has_results = record.wire_version >= ATTRIBUTES_FROM;
    let checks = view.model.graph.checks().get(&group.id).filter(|_| has_results).into_iter().flatten();
    let names = checks.filter(move |check| check.is_required == is_required).map(|check| check.attribute.as_str());
    names.map(move |name| (name, NodeCheck::result(record.attribute(node, name))))
}

/// Returns a required check that does not pass on a node. An unknown result evicts nothing, so a restart of the daemon moves nothing.
pub(crate) fn unmet_check(record: &Record, view: &Alive, group: &GroupSpec, name: &NodeName) -> Option<Obstacle> {
    let results = check_results(record, view, (group, name), true);
    let find = |wanted: Option<bool>| results.clone().find(|(_, result)| *result == wanted).map(|(check, _)| check);
    match find(Some(false)) {
        Some(check) => {
            let reason = record.attribute(name, check).and_then(NodeCheck::reason).unwrap_or_default();
            leave_at_once(Cause::Wished, Condition::CheckFails.with(check) + &said(reason))
        }
        None => wait(Condition::CheckPending.with(find(None)?) + " yet"),
    }
}

fn now(record: &Record, view: &Alive, name: &NodeName) -> Option<Obstacle> {
    let node = record.nodes.get(name)?;
    if node.member != MemberState::Admitted {
        return match node.member {
            MemberState::Lost => wait(Condition::Down).map(|obstacle| Obstacle { is_loss: true, ..obstacle }),
            MemberState::Left => wait(Condition::ShutDown),
            _ => wait(Condition::NotJoined),
        };
    }
    if let Some(unclean) = &node.unclean {
        return wait(Condition::Unclean.with(&unclean.reason));
    }
    if !view.alive.contains(name) {
        return wait(Condition::Silent);
    }
    // What is there stays: its stop could not be confirmed.
    if view.without_disk.contains(name) {
        return wait(Condition::CannotWrite);
    }
    if view.leaving.contains(name) {
        return leave_at_once(Cause::Leaving, Condition::ShuttingDown);
    }
    if record.maintenance.nodes.contains_key(name) || crate::management::is_in_maintenance(record, view, name) {
        return wait(Condition::Maintenance);
    }
    if !node.probed {
        return wait(Condition::Probing);
    }
    if record.overrides.standby.contains_key(name) {
        return leave_at_once(Cause::Standby, Condition::Standby);
    }
    None
}

/// What happened to this group there.
fn of_group(record: &Record, view: &Alive, group: &GroupSpec, name: &NodeName) -> Option<Obstacle> {
    let node = record.nodes.get(name)?;
    if record.failures.is_empty() && node.unservable.is_empty() && view.foreign.is_empty() {
        return None;
    }
    if let Some(text) =
        waits_for_people(record, view, group, name).or_else(|| stopped_by_demotion(record, view, group, name))
    {
        return wait(text).map(Obstacle::with_way_out);
    }
    // A move would end the failure before the node is fenced for it.
    let awaits_fence = |it: &&ResourceSpec| {
        record.failure_count(&it.id, name, OpAction::Start) > 0
            && record.has_fatal_failure(&view.model.failing, &it.id, name)
    };
    if let Some(member) = group.resources.iter().find(awaits_fence) {
        return wait(format!("could not start {}, and will be fenced for that (on_fail fence)", member.id));
    }
    let members = record.overrides.enabled_members(group);
    if let Some(text) = members.iter().find_map(|member| foreign::conflict(record, view, &member.id, name)) {
        return leave(Cause::Carrier, text).map(Obstacle::with_way_out);
    }
    let failed = |action| {
        let of = move |member: &ResourceSpec| (member.id.clone(), name.clone(), action);
        members.iter().filter_map(move |member| Some((member, record.failures.get(&of(member))?)))
    };
    let bans =
        |(member, _): &(&ResourceSpec, &Failure)| record.is_banned_by_start(&view.model.failing, &member.id, name);
    if let Some((member, failure)) = failed(OpAction::Start).find(bans) {
        return leave(Cause::StartFailed, format!("could not start {}{}", member.id, said(&failure.message)));
    }
    let mut unable = members.iter().filter(|member| node.unservable.contains(&member.id));
    if let Some(member) = unable.clone().find(|member| member.address().is_some()) {
        return leave(Cause::Carrier, Condition::NoLink.with(&member.id));
    }
    // What runs there goes on.
    if let Some(member) = unable.next() {
        return wait(Condition::LacksAgent.with(&member.agent));
    }
    // From here on it could run there, and only another node is better.
    let is_hard = |(member, failure): &(&ResourceSpec, &Failure)| {
        member.failure_scope(failure.code) != FailureScope::Instance
            && view.model.failing.on_fail(&member.id) != OnFail::Ignore
    };
    if let Some((member, failure)) = failed(OpAction::Monitor).find(is_hard) {
        let text = format!("reported a failure of {} that a restart cannot fix{}", member.id, said(&failure.message));
        return leave(Cause::MonitorFailed, text);
    }
    let is_worn = |(member, failure): &(&ResourceSpec, &Failure)| {
        failures_allowed(view, group, member).is_some_and(|allowed| failure.count >= allowed)
    };
    if let Some((member, failure)) = failed(OpAction::Monitor).find(is_worn) {
        let failures = if failure.count == 1 { "a failure".into() } else { format!("{} failures", failure.count) };
        let text = format!("reported {failures} of {}{}", member.id, said(&failure.message));
        return leave(Cause::MonitorFailed, text);
    }
    None
}

/// How many failures on a node make another one better; none: no number does.
fn failures_allowed(view: &Alive, group: &GroupSpec, member: &ResourceSpec) -> Option<u32> {
    let written = view.model.failing.of(&member.id);
    let counts = written.on_fail != Some(OnFail::Ignore);
    let usual = if restarts_nothing(group, member) { 1 } else { MONITOR_FAILURES };
    Some(written.threshold.unwrap_or(usual)).filter(|allowed| counts && *allowed > 0)
}

/// Returns true for a check without a service before it. A restart in place cannot repair its failure.
fn restarts_nothing(group: &GroupSpec, member: &ResourceSpec) -> bool {
    let before = group.resources.iter().rev().skip_while(|it| it.id != member.id).skip_while(|it| it.is_check());
    member.is_check() && !before.take_while(|it| !it.is_check()).any(|it| it.kind == ResourceKind::Script)
}

/// Failures on a node after which people want to look first (`on_fail block`, `on_fail stop`): the group stays there.
fn waits_for_people(record: &Record, view: &Alive, group: &GroupSpec, name: &NodeName) -> Option<String> {
    if view.model.failing.is_empty() || record.failures.is_empty() {
        return None;
    }
    let holding = |member: &ResourceSpec| record.holding_failure(&view.model.failing, &member.id, name);
    let (id, (action, on_fail, failure)) = group.resources.iter().find_map(|it| Some((&it.id, holding(it)?)))?;
    let fault = if action == OpAction::Start { "could not start" } else { "reported a failure of" };
    let so = if on_fail == OnFail::Stop { "stays stopped" } else { "is left untouched" };
    Some(format!("{fault} {id}{}, which {so} (on_fail {on_fail}) until `hearth clear {id}`", said(&failure.message)))
}

/// Returns the failed demotion after which a clone instance stays stopped (`on-fail=stop`).
fn stopped_by_demotion(record: &Record, view: &Alive, group: &GroupSpec, name: &NodeName) -> Option<String> {
    if !group.is_instance() {
        return None;
    }
    let ((id, ..), failure) = record.failures.iter().find(|((id, node, action), _)| {
        (node, *action) == (name, OpAction::Stop)
            && view.model.failing.response(id, OpAction::Stop) == OnFail::Stop
            && group
                .resources
                .iter()
                .any(|it| !it.is_promoted_role() && it.primitive() == hearth_types::Instance::split(id.as_str()).0)
    })?;
    Some(format!("could not demote it{}, so it stays stopped until `hearth clear {id}`", said(&failure.message)))
}

/// A failure there for which everything is to leave the node.
fn on_standby(record: &Record, view: &Alive, name: &NodeName) -> Option<String> {
    if !view.model.failing.has(OnFail::Standby) {
        return None;
    }
    let mut there = record.failures.iter().filter(|((_, node, _), _)| node == name);
    let ((id, ..), failure) =
        there.find(|((id, _, action), _)| view.model.failing.response(id, *action) == OnFail::Standby)?;
    Some(format!(
        "reported a failure of {id}{} and is in standby (on_fail standby) until `hearth clear {id}`",
        said(&failure.message)
    ))
}

/// Returns the reason for a failure in parentheses, or nothing if the message is empty.
fn said(message: &str) -> String {
    let reason = hearth_types::output::brief_failure(message);
    if reason.is_empty() { reason } else { format!(" ({reason})") }
}
