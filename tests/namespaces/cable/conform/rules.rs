//! The verdicts, and a log for each rule that breaks it.

use super::agent_log::NODES;
use hearth_sim::crm::{Design, Judge, Role, Violation};
use serde_json::{Value, json};

/// Describes the violations that are not known gaps.
pub fn violations(found: Vec<Violation>) -> Vec<String> {
    found.iter().filter(|it| it.known_gap().is_none()).map(Violation::to_string).collect()
}

/// Compares what is running with the member `placement` of `hearth simulate --json`.
pub fn placement_error(simulated: &Value, judge: &Judge, design: &Design) -> Option<String> {
    let mut errors = Vec::new();
    for (unit, member) in design.primitives() {
        let mut actual = json!({});
        let started = if unit.promoted_max() > 0 { "Unpromoted" } else { "Started" };
        for (role, word) in [(Role::Started, started), (Role::Promoted, "Promoted")] {
            judge.nodes_running(&member.name, role).into_iter().for_each(|node| actual[NODES[node]] = json!(word));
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
    use crate::conform::agent_log::parse;
    use hearth_sim::crm::{Cloning, Constraint, Edit, Event, Flag, Kind, OrderKind, Primitive, Score, Target, Unit};
    use hearth_types::Timestamp;

    const GOOD: &str = "a start db, b start db, a promote db, a start web";

    /// A promotable clone `db`, and a primitive `web` that follows its promoted role and is banned from node `b`.
    fn design() -> Design {
        let unit = |name: &str, member: &str, clone| {
            let mut primitive = Primitive::default();
            primitive.name = member.into();
            Unit { name: name.into(), members: vec![primitive], clone, ..Unit::default() }
        };
        let promoted = Target { unit: "dbs".into(), role: Role::Promoted };
        let promotable = Cloning { promoted_max: 1, ..Cloning::default() };
        let constraints = vec![
            Constraint::Order(
                promoted.clone(),
                OrderKind::Mandatory,
                Target { unit: "web".into(), role: Role::Started },
            ),
            Constraint::Colocation("web".into(), Score::Always, promoted),
            Constraint::Location("web".into(), Score::Never, 1),
        ];
        let units = vec![unit("dbs", "db", Some(promotable)), unit("web", "web", None)];
        Design { nodes: 2, units, constraints, ..Design::default() }
    }

    /// Returns a judge that has read the beginning and the end of each of these actions.
    fn judge_after(design: &Design, actions: &str) -> Judge {
        let mut judge = Judge::new(design.clone());
        judge.announce(Timestamp::ZERO, &Event::Return);
        for (time, (node, action)) in actions.split(", ").filter_map(|it| it.split_once(' ')).enumerate() {
            for line in [format!("{time}.1 {node} begin {action}"), format!("{time}.2 {node} end {action} 0 0")] {
                judge.read(&parse(&line).unwrap());
            }
        }
        judge
    }

    fn verdict(design: &Design, actions: &str) -> Vec<Kind> {
        let mut judge = judge_after(design, actions);
        let at_rest = judge.at_rest(Timestamp::ZERO, &[]);
        judge.end_episode().into_iter().chain(at_rest).filter(|it| it.known_gap().is_none()).map(|it| it.kind).collect()
    }

    #[test]
    fn each_rule_can_fail() {
        assert_eq!(verdict(&design(), GOOD), []);
        for (actions, kind) in [
            ("a start db, b start db, a start web, a promote db", Kind::EarlyStart),
            (&format!("{GOOD}, a demote db"), Kind::EarlyStop),
            (&format!("{GOOD}, b start web"), Kind::RunsTwice),
            (&format!("{GOOD}, b promote db"), Kind::TooManyPromoted),
            (&format!("{GOOD}, b stop db, b start db"), Kind::NeedlessStop),
            ("a start db, b start db, b promote db, b start web", Kind::Misplaced),
            ("a start db, b start db, a promote db", Kind::NotRunning),
        ] {
            let found = verdict(&design(), actions);
            assert!(found.contains(&kind), "{actions}: {found:?} lacks {kind:?}");
        }
    }

    #[test]
    fn a_broken_colocation_fails() {
        let mut design = design();
        design.constraints.retain(|it| matches!(it, Constraint::Colocation(..)));
        assert_eq!(verdict(&design, "a start db, b start db, a promote db, b start web"), [Kind::Misplaced]);
    }

    #[test]
    fn an_action_on_an_unmanaged_resource_fails() {
        let mut design = design();
        design.apply(&Edit::Set("web".into(), Flag::Unmanaged, true));
        assert_eq!(verdict(&design, GOOD), [Kind::UnmanagedTouched]);
    }

    #[test]
    fn a_placement_that_differs_from_the_simulation_fails() {
        let error = |simulated| placement_error(&simulated, &judge_after(&design(), GOOD), &design());
        assert_eq!(error(json!({ "db": { "a": "Promoted", "b": "Unpromoted" }, "web": { "a": "Started" } })), None);
        assert!(error(json!({ "db": { "a": "Unpromoted", "b": "Promoted" }, "web": { "a": "Started" } })).is_some());
        assert!(error(json!({ "db": { "a": "Promoted", "b": "Unpromoted" } })).is_some());
    }
}
