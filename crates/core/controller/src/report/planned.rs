//! Finds the states that operators have brought about. Each finding names the command that ends its state.

use crate::admin::maintenance::maintenance_notice;
use crate::report::findings::{Findings, node_names, non_empty};
use crate::report::view::ReportContext;
use hearth_api::FindingSeverity::{Degraded, Info};
use hearth_api::{FindingKind, GroupHealth, Status};

impl ReportContext<'_> {
    /// Adds the drained nodes, the disabled resources and maintenance. A node that `is_outside` the cluster adds only the last.
    pub(super) fn add_planned_states(&self, list: &mut Findings, status: &Status, is_outside: bool) {
        // If the summary gives the drained node as the reason why there is no backup node, it has the command already.
        let shown = list
            .0
            .iter()
            .find(|finding| finding.severity > Info && !matches!(finding.kind, FindingKind::PartlyDisabled { .. }));
        let named = shown.and_then(|finding| match &finding.kind {
            FindingKind::FailoverAtRisk { drained, .. } => drained.clone(),
            _ => None,
        });
        if !is_outside {
            let drained = node_names(status, |node| node.standby && Some(&node.name) != named.as_ref());
            list.add_explained(Info, true, non_empty(drained).map(|nodes| FindingKind::Drained { nodes }));
            self.add_disabled(list, status);
        }
        let state = self.cluster.cluster_state();
        // A resource that was found on several nodes is unmanaged because of a fault.
        let is_planned =
            !status.maintenance.is_empty() || state.is_some_and(|state| state.overrides.duplicates.is_empty());
        list.add_explained(Degraded, is_planned, maintenance_notice(self.cluster).map(FindingKind::Notice));
    }

    fn add_disabled(&self, list: &mut Findings, status: &Status) {
        let Some(state) = self.cluster.cluster_state() else { return };
        let (mut names, mut stopped) = (Vec::<String>::new(), Vec::<String>::new());
        for (group, view) in state.model.groups.iter().zip(&status.groups) {
            let disabled =
                Vec::from_iter(group.resources.iter().filter(|member| state.overrides.disabled_by(member).is_some()));
            if view.health == Some(GroupHealth::Disabled) {
                let clone = group
                    .clone_role()
                    .filter(|(clone, is_role)| !is_role || names.last().is_some_and(|last| last == clone));
                names.push(clone.map_or(view.label(), |(clone, _)| clone).to_owned());
            } else {
                names.extend(disabled.first().map(|member| member.primitive().to_owned()));
            }
            match disabled.len() == group.resources.len() && group.clone_role().is_none() {
                true => stopped.push(view.label().to_owned()),
                false => stopped.extend(disabled.iter().map(|member| member.primitive().to_owned())),
            }
        }
        names.dedup();
        stopped.sort();
        stopped.dedup();
        list.add_explained(
            Info,
            !stopped.is_empty(),
            non_empty(names).map(|names| FindingKind::Disabled { names, stopped }),
        );
    }
}
