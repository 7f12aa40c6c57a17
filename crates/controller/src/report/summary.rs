//! The first line of `hearth status`: whether clients are served, then what happened, then what to do.

use crate::admin::maintenance::maintenance_notice;
use crate::cluster::Cluster;
use crate::report::view::View;
use hearth_control::{GroupHealth, GroupView, Health, RunState, Status};
use hearth_forecast::Forecast;
use hearth_scheduler::Plan;
use hearth_types::Timestamp;
use std::time::Duration;

/// The age after which refused packets no longer indicate a present problem.
const REFUSED_LATELY: Duration = Duration::from_secs(30);

/// The first line, in parts.
pub(super) struct Headline {
    /// `ok`, `degraded` or `failed`.
    pub health: Health,
    /// The opening sentence, which says whether clients are served.
    pub service: String,
    /// The sentences that say what happened and what to do.
    pub details: Vec<String>,
    /// True if the text includes [`crate::epoch::EpochState::waits_for`].
    pub explains_wait: bool,
}

impl Headline {
    pub(super) fn new(health: Health, service: String) -> Headline {
        Headline { health, service, details: Vec::new(), explains_wait: false }
    }

    /// Creates the headline of a node that can do nothing until a wait ends.
    pub(super) fn waiting(service: String) -> Headline {
        Headline { explains_wait: true, ..Headline::new(Health::Failed, service) }
    }

    /// Appends a sentence, if there is one.
    pub(super) fn and(mut self, sentence: impl Into<Option<String>>) -> Headline {
        self.details.extend(sentence.into());
        self
    }
}

/// Returns a sentence about packets that were refused recently, most often because the keys differ.
pub(super) fn refused_lately(cluster: &Cluster, now: Timestamp) -> Option<String> {
    let last = cluster.wire_versions().refused_last.as_ref().filter(|last| now.since(last.at) < REFUSED_LATELY)?;
    Some(format!("Packets from {} are being refused: {}.", last.source, last.reason))
}

/// Returns `a`, `a and b`, `a, b and c`, or for a longer list `a, b, c and 2 more`.
pub(super) fn enumerate(names: &[&str]) -> String {
    match names {
        [] => String::new(),
        [one] => (*one).to_owned(),
        [first @ .., last] if first.len() <= 3 => format!("{} and {last}", first.join(", ")),
        _ => format!("{} and {} more", names[..3].join(", "), names.len() - 3),
    }
}

/// Returns a clause such as `a and b are offline`, or `None` if there are no names.
pub(super) fn clause_about(names: &[&str], state: &str) -> Option<String> {
    let verb = if names.len() == 1 { "is" } else { "are" };
    (!names.is_empty()).then(|| format!("{} {verb} {state}", enumerate(names)))
}

/// Returns what is running on this node. A node that is cut off from the cluster state cannot vouch for the others.
fn local_service(status: &Status) -> String {
    let is_here = |group: &&GroupView| group.state == RunState::Started && group.node.as_ref() == Some(&status.local);
    let here: Vec<&str> = status.groups.iter().filter(is_here).map(GroupView::label).collect();
    match clause_about(&here, "running on this node") {
        Some(clause) => format!("{clause}."),
        None if status.epoch.is_none() => "This node cannot tell what is running.".to_owned(),
        None => "No group is known to be running on this node.".to_owned(),
    }
}

impl View<'_> {
    /// Builds the headline from the most serious problem.
    pub(super) fn summary(&self, now: Timestamp, status: &Status, plan: &Plan, forecast: &Forecast) -> Headline {
        let mut headline = self.local_problem(now, status).unwrap_or_else(|| {
            let outage = self.outage(now, status, plan);
            match (outage, self.cannot_decide()) {
                (Some(outage), None) => outage,
                (None, None) => self.risk(now, status, forecast).and(self.stopped_on_purpose(status)),
                (outage, Some((health, problem))) => {
                    let service = outage.unwrap_or_else(|| Headline::new(health.clone(), self.running(status) + "."));
                    let health = if service.health == Health::Failed { Health::Failed } else { health };
                    Headline::new(health, service.service).and(problem)
                }
            }
        });
        // A node whose packets are refused counts as offline, so the refusal comes before any advice about that node.
        let is_explained = headline.explains_wait && self.epoch.waiting().is_some_and(|waiting| waiting.for_refused);
        if let Some(refusal) = self.cluster.any_refused_words(now).filter(|_| !is_explained) {
            headline.details.insert(0, format!("{refusal}."));
        }
        for notice in [maintenance_notice(self.cluster), self.cluster.undecoded_notice()].into_iter().flatten() {
            if headline.health == Health::Ok {
                headline.health = Health::Degraded;
            }
            headline = headline.and(notice);
        }
        headline
    }

    /// Returns the headline of a node that is not a working member of the cluster.
    fn local_problem(&self, now: Timestamp, status: &Status) -> Option<Headline> {
        let failed = |problem: String| Some(Headline::new(Health::Failed, local_service(status)).and(problem));
        if let Some(error) = self.cluster.disk_failed() {
            return failed(format!(
                "This node cannot write its state ({error}), so it will not take anything over. Free or repair its state \
                 disk; hearthd will then restart itself."
            ));
        }
        if self.cluster.members().is_own_name_cloned() {
            return failed(format!(
                "Another machine is also named {}, so the cluster is ignoring both. Change its host name, then restart \
                 hearthd there.",
                self.cluster.local()
            ));
        }
        if self.lease.is_isolated() {
            return failed("No interface of this node has a link. Check its cables.".to_owned());
        }
        let outside = self.cluster.ledger().has_no_epoch() || !self.lease.confirmed();
        if let Some(remedy) = self.cluster.outcast(now).filter(|_| outside) {
            return failed(format!("This node is not a member: {remedy}."));
        }
        let refused = refused_lately(self.cluster, now);
        if self.cluster.ledger().has_no_epoch() {
            if let Some(why) = &self.cluster.rollback().forgot {
                return Some(
                    Headline::new(Health::Failed, format!("Nothing is started on this node yet: {why}.")).and(refused),
                );
            }
            let waits = self.epoch.waits_for().map(|why| format!("{why}{}", self.epoch.time_left(now)));
            let why = waits.unwrap_or_else(|| self.cluster.waits_for());
            return Some(Headline::waiting(format!("Nothing is started on this node yet: {why}.")).and(refused));
        }
        if !self.lease.confirmed() && self.lost_state().is_none() {
            let why = self.epoch.waits_for().map_or_else(|| self.cluster.waits_for(), str::to_owned);
            let wait = format!("Waiting for {}: {why}.", self.cluster.whom_it_needs());
            return Some(Headline::waiting(local_service(status)).and(wait).and(refused));
        }
        None
    }

    /// Returns the problem and its remedy if most voters have lost the cluster state.
    fn lost_state(&self) -> Option<String> {
        let gone = self.epoch.forgotten_by(self.cluster).filter(|_| self.cluster.other_of_two().is_none())?;
        Some(format!(
            "Nothing can fail over: most nodes have lost the cluster state ({}). Stop hearthd on every node, empty its state \
             directory there, and start it again.",
            gone.join(", ")
        ))
    }

    /// Returns the health and the problem of a cluster that cannot make any decision.
    fn cannot_decide(&self) -> Option<(Health, String)> {
        if let Some(problem) = self.lost_state() {
            return Some((Health::Failed, problem));
        }
        let node = self.lease.is_held_up_by(self.cluster)?;
        let problem = format!(
            "{node} cannot write its state because its disk is full or failing, so nothing can fail over. Free or repair \
             the state disk of {node}; hearthd will then restart itself."
        );
        Some((Health::Degraded, problem))
    }

    /// Returns a sentence that names the disabled groups and resources.
    fn stopped_on_purpose(&self, status: &Status) -> Option<String> {
        let record = self.cluster.ledger().record()?;
        let mut names: Vec<&str> = Vec::new();
        for (group, view) in record.model.groups.iter().zip(&status.groups) {
            if view.health == Some(GroupHealth::Disabled) {
                let clone = group.clone_role().filter(|(clone, is_role)| !is_role || names.last() == Some(clone));
                names.push(clone.map_or(view.label(), |(clone, _)| clone));
            } else {
                names.extend(
                    group.resources.get(record.overrides.enabled_members(group).len()).map(|it| it.primitive()),
                );
            }
        }
        names.dedup();
        clause_about(&names, "disabled").map(|clause| format!("{clause}."))
    }
}
