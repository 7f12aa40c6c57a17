//! Evaluates the checker's findings, and tests each rule with a log that violates it.

use super::agent_log::NODES;
use hearth_sim::crm::{CrmDesign, JournalChecker, Role, Violation};
use serde_json::{Value, json};

/// Describes the violations.
pub fn describe_violations(found: Vec<Violation>) -> Vec<String> {
    found.iter().map(Violation::to_string).collect()
}

/// Compares the running instances with the field `placement` of `hearth simulate --json`, and describes any difference.
pub fn placement_error(simulated: &Value, checker: &JournalChecker, design: &CrmDesign) -> Option<String> {
    let mut errors = Vec::new();
    for (unit, member) in design.primitives() {
        let mut actual = json!({});
        let started = if unit.promoted_max() > 0 { "Unpromoted" } else { "Started" };
        for (role, role_name) in [(Role::Started, started), (Role::Promoted, "Promoted")] {
            checker
                .nodes_running(&member.name, role)
                .into_iter()
                .for_each(|node| actual[NODES[node]] = json!(role_name));
        }

        let expected = simulated.get(&member.name).cloned().unwrap_or_else(|| json!({}));
        if actual != expected {
            errors.push(format!("{} is {actual}, but `hearth simulate` predicts {expected}", member.name));
        }
    }
    (!errors.is_empty()).then(|| errors.join("\n"))
}

mod tests {
    use super::*;
    use crate::conform::agent_log::parse_log_line;
    use hearth_sim::crm::{
        CloneOptions, Constraint, ConstraintTarget, DesignEdit, MetaFlag, OrderKind, PlanEvent, Primitive, Score,
        TopLevelResource, ViolationKind,
    };
    use hearth_types::Timestamp;

    const VALID_ACTIONS: &str = "a start db, b start db, a promote db, a start web";

    /// A promotable clone `db`, and a primitive `web` that follows its promoted role and is banned from node `b`.
    fn design() -> CrmDesign {
        let unit = |name: &str, member: &str, clone| {
            let mut primitive = Primitive::default();
            primitive.name = member.into();
            TopLevelResource { name: name.into(), members: vec![primitive], clone, ..TopLevelResource::default() }
        };
        let promoted = ConstraintTarget { unit: "dbs".into(), role: Role::Promoted };
        let promotable = CloneOptions { promoted_max: 1, ..CloneOptions::default() };

        let constraints = vec![
            Constraint::Order(
                promoted.clone(),
                OrderKind::Mandatory,
                ConstraintTarget { unit: "web".into(), role: Role::Started },
            ),
            Constraint::Colocation("web".into(), Score::Always, promoted),
            Constraint::Location("web".into(), Score::Never, 1),
        ];

        let units = vec![unit("dbs", "db", Some(promotable)), unit("web", "web", None)];
        CrmDesign { nodes: 2, units, constraints, ..CrmDesign::default() }
    }

    /// Returns a checker that has read the beginning and the end of each of these actions.
    fn checker_after(design: &CrmDesign, actions: &str) -> JournalChecker {
        let mut checker = JournalChecker::new(design.clone());
        checker.on_event(Timestamp::ZERO, &PlanEvent::Return);
        for (time, (node, action)) in actions.split(", ").filter_map(|step| step.split_once(' ')).enumerate() {
            for line in [format!("{time}.1 {node} begin {action}"), format!("{time}.2 {node} end {action} 0 0")] {
                checker.read_entry(&parse_log_line(&line).unwrap());
            }
        }
        checker
    }

    fn violation_kinds(design: &CrmDesign, actions: &str) -> Vec<ViolationKind> {
        let mut checker = checker_after(design, actions);
        let idle_violations = checker.check_idle(Timestamp::ZERO, &[]);
        checker.end_episode().into_iter().chain(idle_violations).map(|violation| violation.kind).collect()
    }

    #[test]
    fn each_rule_can_fail() {
        assert_eq!(violation_kinds(&design(), VALID_ACTIONS), []);
        for (actions, kind) in [
            ("a start db, b start db, a start web, a promote db", ViolationKind::EarlyStart),
            (&format!("{VALID_ACTIONS}, a demote db"), ViolationKind::EarlyStop),
            (&format!("{VALID_ACTIONS}, b start web"), ViolationKind::RunsTwice),
            (&format!("{VALID_ACTIONS}, b promote db"), ViolationKind::TooManyPromoted),
            (&format!("{VALID_ACTIONS}, b stop db, b start db"), ViolationKind::NeedlessStop),
            ("a start db, b start db, b promote db, b start web", ViolationKind::Misplaced),
            ("a start db, b start db, a promote db", ViolationKind::NotRunning),
        ] {
            let found = violation_kinds(&design(), actions);
            assert!(found.contains(&kind), "{actions}: {found:?} lacks {kind:?}");
        }
    }

    #[test]
    fn a_broken_colocation_fails() {
        let mut design = design();
        design.constraints.retain(|constraint| matches!(constraint, Constraint::Colocation(..)));
        assert_eq!(
            violation_kinds(&design, "a start db, b start db, a promote db, b start web"),
            [ViolationKind::Misplaced]
        );
    }

    #[test]
    fn an_action_on_an_unmanaged_resource_fails() {
        let mut design = design();
        design.apply(&DesignEdit::Set("web".into(), MetaFlag::Unmanaged, true));
        assert_eq!(violation_kinds(&design, VALID_ACTIONS), [ViolationKind::UnmanagedTouched]);
    }

    #[test]
    fn a_placement_that_differs_from_the_simulation_fails() {
        let error = |simulated| placement_error(&simulated, &checker_after(&design(), VALID_ACTIONS), &design());
        assert_eq!(error(json!({ "db": { "a": "Promoted", "b": "Unpromoted" }, "web": { "a": "Started" } })), None);
        assert!(error(json!({ "db": { "a": "Unpromoted", "b": "Promoted" }, "web": { "a": "Started" } })).is_some());
        assert!(error(json!({ "db": { "a": "Promoted", "b": "Unpromoted" } })).is_some());
    }
}
