//! Shrinks a failing plan and describes it.

use super::checker::ViolationKind;
use super::event::{DesignEdit, PlanEvent};
use super::play::{CrmPlan, PlanOutcome, play_plan};

/// The most runs that shrinking may take.
const SHRINK_RUNS_MAX: usize = 120;

/// Returns the smallest plan found that still fails with this kind of violation.
pub fn shrink_plan(plan: &CrmPlan, kind: ViolationKind) -> CrmPlan {
    let mut best = plan.clone();
    let (mut index, mut improved) = (0, false);
    for _ in 0..SHRINK_RUNS_MAX {
        match reduced_plans(&best).into_iter().nth(index) {
            Some(smaller) if play_plan(&smaller, None).violations.iter().any(|violation| violation.kind == kind) => {
                (best, improved) = (smaller, true);
            }
            Some(_) => index += 1,
            None if improved => (index, improved) = (0, false),
            None => break,
        }
    }
    best
}

/// Returns every plan that results from removing one episode, overlapping fault, top-level resource, group member or
/// constraint.
fn reduced_plans(plan: &CrmPlan) -> Vec<CrmPlan> {
    let mut plans = Vec::new();
    let mut add = |change: &dyn Fn(&mut CrmPlan)| {
        let mut smaller = plan.clone();
        change(&mut smaller);
        plans.extend((smaller != *plan).then_some(smaller));
    };

    for index in (0..plan.episodes.len()).rev() {
        add(&|plan| _ = plan.episodes.remove(index));
        add(&|plan| plan.episodes[index].overlapping_fault = None);
    }

    let design = &plan.design;
    let units = design.units.iter().rev().map(|unit| DesignEdit::RemoveUnit(unit.name.clone()));
    let members = design.primitives().map(|(_, member)| DesignEdit::RemoveMember(member.name.clone()));
    let constraints = design.constraints.iter().map(|constraint| DesignEdit::RemoveConstraint(constraint.id()));
    for edit in units.chain(members).chain(constraints) {
        add(&|plan| plan.design.apply(&edit));
    }
    plans
}

/// Describes a failing run: the violations, the configuration, the events and the agent actions.
pub fn format_failure_report(plan: &CrmPlan, outcome: &PlanOutcome) -> String {
    let violations: String = outcome.violations.iter().take(5).map(|violation| format!("  {violation}\n")).collect();
    let has_edits = plan.episodes.iter().any(|episode| matches!(episode.event, PlanEvent::DesignEdit(_)));
    let note = if has_edits { " before the edits" } else { "" };
    let (text, log) = (plan.design.text(), &outcome.log);
    let haresources =
        plan.features.map(|features| format!("haresources:\n\n{}\n", features.haresources(0))).unwrap_or_default();
    let environment = plan.environment;
    format!(
        "{violations}\n{environment:?}\n\n{haresources}resources.crm{note}:\n\n{text}\nEvents (====) and agent actions:\n\n{log}"
    )
}
