//! Checks that an exclusive resource never runs on two powered nodes at once (docs/internals/protocol.md, section 8,
//! item 1). An address has two owners if two nodes answer for it.

use super::{Checker, ViolationReporter};
use crate::site::Site;
use hearth_types::{ResourceKind, ResourceSpec, Timestamp};

/// Detects a resource that runs on two nodes. The permitted exceptions are tracked in `Site::excuses`.
#[derive(Clone, Debug, Default)]
pub struct OneOwnerChecker;

impl Checker for OneOwnerChecker {
    fn name(&self) -> &'static str {
        "one owner"
    }

    fn on_time_passing(&mut self, site: &Site, until: Timestamp, reporter: &mut ViolationReporter<'_>) {
        if !site.has_duplicates() {
            return;
        }
        for node in site.nodes() {
            for other in node + 1..site.hosts.len() {
                check_pair(site, node, other, until, reporter);
            }
        }
    }
}

fn check_pair(site: &Site, node: usize, other: usize, until: Timestamp, reporter: &mut ViolationReporter<'_>) {
    let (a, b) = (&site.hosts[node], &site.hosts[other]);
    let names = || format!("{} and {}", site.name(node), site.name(other));
    // In a pair without fencing or watchdogs, the scripts of an absent daemon may keep running while the peer starts
    // them under its permit.
    let has_absent_daemon = site.is_pair() && !(a.is_responsive() && b.is_responsive());
    let is_protected = |spec: &ResourceSpec| {
        !(has_absent_daemon && spec.kind == ResourceKind::Script && site.layout.fails_over_unguarded(spec))
    };
    let both_write = site.can_write(node) && site.can_write(other);

    for (resource, active) in a.kernel.running.iter() {
        let is_excused =
            site.excuses.was_started_by_hand(resource) || site.excuses.is_falsely_fenced(node, other, resource);
        if !b.kernel.is_running(resource) || is_excused {
            continue;
        }
        if active.spec.address().is_none() {
            let is_exclusive = is_protected(&active.spec) && !site.excuses.permits_two_owners(&active.spec);
            let both_run = a.is_kernel_running() && b.is_kernel_running();
            if is_exclusive && !site.is_stateless(resource) && both_write && both_run {
                reporter.report(format!("{resource} runs on {}", names()));
            }
            continue;
        }

        let end = a.answers_until(resource).min(b.answers_until(resource)).min(until);
        if end > site.now && !site.excuses.allows_two_addresses {
            reporter.report(format!("{} answer for {resource} for {:?}", names(), end.since(site.now)));
        }
    }
}
