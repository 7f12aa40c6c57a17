//! The summary at the top of `hearth status`: whether clients are served, then what happened, then what to do.

use crate::admin::maintenance::maintenance_notice;
use crate::cluster::Cluster;
use crate::lease::isolation::describe_isolation;
use crate::report::risk::describe_unwritable_nodes;
use crate::report::view::ReportContext;
use hearth_api::{GroupHealth, GroupView, Health, RunState, Status};
use hearth_cib::ClusterState;
use hearth_forecast::Forecast;
use hearth_scheduler::Plan;
use hearth_types::{NodeName, Timestamp};
use std::time::Duration;

/// The time for which the driver counts refused packets before it reports them.
const REFUSAL_REPORT_DELAY: Duration = Duration::from_secs(1);

/// The summary of the status, split into its sentences.
pub(super) struct Headline {
    /// The health of the cluster: `ok`, `degraded` or `failed`.
    pub health: Health,
    /// The opening sentence, which says whether clients are served.
    pub service_sentence: String,
    /// The sentences that say what happened and what to do.
    pub details: Vec<String>,
    /// True if the text includes [`crate::epoch::EpochState::wait_reason`].
    pub explains_wait: bool,
    /// The value of [`Status::is_only_unprotected`].
    pub is_only_unprotected: bool,
}

impl Headline {
    pub(super) fn new(health: Health, service_sentence: String) -> Headline {
        Headline { health, service_sentence, details: Vec::new(), explains_wait: false, is_only_unprotected: false }
    }

    /// Creates the headline of a node that is waiting for a condition, and can start nothing until then.
    pub(super) fn for_waiting_node(service: String) -> Headline {
        Headline { explains_wait: true, ..Headline::new(Health::Failed, service) }
    }

    /// Appends a sentence, if there is one.
    pub(super) fn with_detail(mut self, sentence: impl Into<Option<String>>) -> Headline {
        self.details.extend(sentence.into());
        self
    }
}

/// Returns the time after which the sender of refused packets counts as gone, like any other that falls silent.
pub(super) fn max_refusal_age(cluster: &Cluster) -> Duration {
    cluster.config().cluster.timing.deadtime + REFUSAL_REPORT_DELAY
}

/// Returns a sentence about packets that are being refused, most often because the keys differ.
pub(super) fn describe_refused_packets(cluster: &Cluster, now: Timestamp) -> Option<String> {
    let max_age = max_refusal_age(cluster);
    let last = cluster.wire_versions().last_refused.as_ref().filter(|last| now.since(last.at) < max_age)?;
    // If a packet of a peer was accepted after the refusal, its key has been corrected.
    let is_refused = |node: &NodeName| cluster.last_heard_at(node).is_none_or(|at| at + REFUSAL_REPORT_DELAY < last.at);
    let is_current = cluster.config().cluster.nodes.iter().filter(|node| *node != cluster.local()).any(is_refused);
    is_current.then(|| format!("Packets from {} are being refused: {}.", last.source, last.reason))
}

/// Returns `a`, `a and b`, `a, b and c`, or for a longer list `a, b, c and 2 more`.
pub(super) fn join_names(names: &[&str]) -> String {
    match names {
        [] => String::new(),
        [name] => (*name).to_owned(),
        [first @ .., last] if first.len() <= 3 => format!("{} and {last}", first.join(", ")),
        _ => format!("{} and {} more", names[..3].join(", "), names.len() - 3),
    }
}

/// Returns a clause such as `a and b are offline`, or `None` if there are no names.
pub(super) fn clause_about(names: &[&str], state: &str) -> Option<String> {
    let verb = if names.len() == 1 { "is" } else { "are" };
    (!names.is_empty()).then(|| format!("{} {verb} {state}", join_names(names)))
}

/// Returns what is running on this node. A node without a current cluster state cannot know what the others are
/// running.
fn describe_local_groups(status: &Status) -> String {
    let is_local = |group: &&GroupView| group.state == RunState::Started && group.node.as_ref() == Some(&status.local);
    let local: Vec<&str> = status.groups.iter().filter(is_local).map(GroupView::label).collect();
    match clause_about(&local, "running on this node") {
        Some(clause) => format!("{clause}."),
        None if status.epoch.is_none() => "This node cannot tell what is running.".to_owned(),
        None => "No group is known to be running on this node.".to_owned(),
    }
}

impl ReportContext<'_> {
    /// Builds the headline from the most serious problem.
    pub(super) fn build_headline(&self, now: Timestamp, status: &Status, plan: &Plan, forecast: &Forecast) -> Headline {
        // A hung disk can be the cause of any wait. The headline for a failed write already names the disk.
        let is_disk_hung = self.cluster.cannot_write() && self.cluster.disk_error().is_none();
        let local_problem = self
            .local_problem_headline(now, status)
            .map(|headline| headline.with_detail(describe_unwritable_nodes(status).filter(|_| is_disk_hung)));

        let mut headline = local_problem.unwrap_or_else(|| {
            let outage = self.outage_headline(now, status, plan);
            match (outage, self.decision_blocker()) {
                (Some(outage), None) => outage.with_detail(describe_unwritable_nodes(status)),
                (None, None) => self.risk_headline(now, status, forecast).with_detail(self.disabled_notice(status)),
                (outage, Some((health, problem))) => {
                    let service = outage
                        .unwrap_or_else(|| Headline::new(health.clone(), self.describe_running_groups(status) + "."));
                    let health = if service.health == Health::Failed { Health::Failed } else { health };
                    Headline::new(health, service.service_sentence).with_detail(problem)
                }
            }
        });

        // A node whose packets are refused counts as offline, so the refusal comes before any advice about that node.
        let is_explained = headline.explains_wait
            && self
                .epoch
                .wait_condition()
                .is_some_and(|waiting| waiting.kind == crate::epoch::waiting::WaitKind::RejectedPackets);
        if let Some(refusal) = self.cluster.describe_any_refused_peer(now).filter(|_| !is_explained) {
            headline.details.insert(0, format!("{refusal}."));
        }

        let short_key = self.cluster.config().cluster.has_short_key.then(|| {
            "A key in authkeys is short enough to be guessed from a captured packet. Run `hearth key rotate`."
                .to_owned()
        });
        let notices =
            [short_key, self.fence_notice(), maintenance_notice(self.cluster), self.cluster.undecoded_model_note()];
        for notice in notices.into_iter().flatten() {
            if headline.health == Health::Ok {
                headline.health = Health::Degraded;
            }
            headline = Headline { is_only_unprotected: false, ..headline.with_detail(notice) };
        }
        headline
    }

    /// Returns a sentence about a node that is alive although a fence command against it may still act (R-PAIR-9).
    fn fence_notice(&self) -> Option<String> {
        let cluster = self.cluster;
        let mut targets = cluster.fence_targets().into_iter();
        let node = targets.find(|node| node == cluster.local() || cluster.members().is_alive(node))?;
        let is_serving =
            |state: &ClusterState| state.is_admitted(&node) && state.resources_active_on(&node).next().is_some();
        let remedy = match cluster.cluster_state().is_some_and(is_serving) {
            true => format!(" `hearth move --from {node}` moves its groups away."),
            false => String::new(),
        };
        Some(format!(
            "{node} may still be switched off by a fence command, so it gets no groups until that has timed out.{remedy}"
        ))
    }

    /// Returns the headline of a node that is not a working member of the cluster.
    fn local_problem_headline(&self, now: Timestamp, status: &Status) -> Option<Headline> {
        let failed =
            |problem: String| Some(Headline::new(Health::Failed, describe_local_groups(status)).with_detail(problem));
        if let Some(error) = self.cluster.disk_error() {
            return failed(format!(
                "This node cannot write its state ({error}), so it will not take anything over. Free or repair its state \
                 disk; hearthd will then restart itself."
            ));
        }
        if self.cluster.members().is_local_name_duplicated() {
            return failed(format!(
                "Another machine is also named {}, so the cluster is ignoring both. Change its host name, then restart \
                 hearthd there.",
                self.cluster.local()
            ));
        }
        if self.lease.is_isolated() {
            let (cause, suspects) = describe_isolation(self.cluster);
            return failed(format!("No {cause}. Check {suspects}."));
        }

        let outside = self.cluster.has_no_epoch() || !self.lease.confirmed();
        if let Some(remedy) = self.cluster.exclusion_reason(now).filter(|_| outside) {
            return failed(format!("This node is not a member: {remedy}."));
        }

        let refused = describe_refused_packets(self.cluster, now);
        if self.cluster.has_no_epoch() {
            if let Some(reason) = &self.cluster.rollback().identity_change_reason {
                return Some(
                    Headline::new(Health::Failed, format!("Nothing is started on this node yet: {reason}."))
                        .with_detail(refused),
                );
            }
            let wait_reason =
                self.epoch.wait_reason().map(|reason| format!("{reason}{}", self.epoch.describe_time_left(now)));
            let reason = wait_reason.unwrap_or_else(|| self.cluster.describe_missing_peers());
            return Some(
                Headline::for_waiting_node(format!("Nothing is started on this node yet: {reason}."))
                    .with_detail(refused),
            );
        }

        if !self.lease.confirmed() && self.describe_lost_state().is_none() {
            let reason = self.epoch.wait_reason().map_or_else(|| self.cluster.describe_missing_peers(), str::to_owned);
            let wait = format!("Waiting for {}: {reason}.", self.cluster.describe_peers());
            let is_silent =
                !self.lease.term().is_valid_at(now) && !self.lease.held_addresses(self.resources).is_empty();
            let silence = is_silent.then(|| "The virtual IPs on this node are not answering.".to_owned());
            let mut headline = Headline::for_waiting_node(describe_local_groups(status));
            let is_served =
                |group: &GroupView| group.state == RunState::Started && group.node.as_ref() == Some(&status.local);
            if self.lease.term().is_valid_at(now) && status.groups.iter().filter(|it| it.is_wanted()).all(is_served) {
                headline.health = Health::Degraded;
            }
            return Some(headline.with_detail(silence).with_detail(wait).with_detail(refused));
        }
        None
    }

    /// Returns the problem and its remedy if most voters have lost the cluster state.
    fn describe_lost_state(&self) -> Option<String> {
        let gone =
            self.epoch.voters_without_state(self.cluster).filter(|_| self.cluster.agreed_pair_peer().is_none())?;
        Some(format!(
            "Nothing can fail over: most nodes have lost the cluster state ({}). Stop hearthd on every node, empty its state \
             directory there, and start it again.",
            gone.join(", ")
        ))
    }

    /// Returns the health and the problem of a cluster that cannot make any decision.
    fn decision_blocker(&self) -> Option<(Health, String)> {
        if let Some(problem) = self.describe_lost_state() {
            return Some((Health::Failed, problem));
        }
        let node = self.lease.blocking_read_only_node(self.cluster)?;
        let problem = format!(
            "{node} cannot write its state because its disk is full or failing, so nothing can fail over. Free or repair \
             the state disk of {node}; hearthd will then restart itself."
        );
        Some((Health::Degraded, problem))
    }

    /// Returns a sentence that names the disabled groups and resources.
    fn disabled_notice(&self, status: &Status) -> Option<String> {
        let state = self.cluster.cluster_state()?;
        let mut names: Vec<&str> = Vec::new();
        for (group, view) in state.model.groups.iter().zip(&status.groups) {
            if view.health == Some(GroupHealth::Disabled) {
                let clone = group.clone_role().filter(|(clone, is_role)| !is_role || names.last() == Some(clone));
                names.push(clone.map_or(view.label(), |(clone, _)| clone));
            } else {
                names.extend(
                    group.resources.get(state.overrides.enabled_members(group).len()).map(|spec| spec.primitive()),
                );
            }
        }
        names.dedup();
        clause_about(&names, "disabled").map(|clause| format!("{clause}."))
    }
}
