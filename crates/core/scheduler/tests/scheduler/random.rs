//! Applies random events, and checks that every plan is accepted and final, and converges after a bounded number of
//! moves.

use crate::story::{Scenario, format_plan};
use hearth_cib::Entry;
use hearth_scheduler::plan;
use proptest::prelude::*;

const SETUP_LINES: [&str; 6] =
    ["nodes a b c", "group a,b 10.0.0.1 web", "group b /srv", "group c,a db", "group a 10.0.0.1@2 mail", "join a b c"];

/// Scenario lines that may be applied at any time. A line that the cluster state rejects is skipped.
const EVENTS: [&str; 31] = [
    "admit a",
    "join a",
    "join b",
    "join c",
    "lost a",
    "lost b",
    "left c",
    "alive a b",
    "alive a b c",
    "alive b c",
    "without-disk",
    "without-disk a",
    "without-disk b c",
    "leaving",
    "leaving a",
    "leaving b c",
    "settle",
    "pings a 1/2",
    "pings b 2/2",
    "pings c 1/2",
    "no-carrier a 10.0.0.1",
    "no-carrier a",
    "no-carrier b 10.0.0.1",
    "report a web start-failed no",
    "report b web start-failed no",
    "report a 10.0.0.1 monitor-failed no",
    "report b /srv stop-failed no",
    "takeover 10.0.0.1 b",
    "standby all a",
    "failback all",
    "clear",
];

/// Plans until no action is left, checking that every plan is accepted and final. Returns the number of moves.
fn converge(scenario: &mut Scenario) -> usize {
    let mut moves = 0;
    for _ in 0..20 {
        let planned = scenario.plan();
        for action in &planned.actions {
            moves += usize::from(matches!(action.entry, Entry::Unassign { .. }));
            scenario.commit(action.entry.clone());
        }
        let again = scenario.plan();
        assert!(
            again.actions.is_empty(),
            "not final: {}\nthen {:?}",
            format_plan(&planned, &scenario.cluster_state),
            again.actions
        );
        scenario.apply("settle");
        if plan(&scenario.cluster_state, &scenario.view).actions.is_empty() {
            return moves;
        }
    }
    panic!(
        "the plan does not converge:\n{}",
        format_plan(&plan(&scenario.cluster_state, &scenario.view), &scenario.cluster_state)
    );
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 300, failure_persistence: None, ..ProptestConfig::default() })]

    /// Checks that one fault causes only a bounded number of moves (item 7 in section 8 of docs/internals/protocol.md).
    #[test]
    fn a_fault_leads_to_a_bounded_number_of_moves(
        events in proptest::collection::vec((0..EVENTS.len(), any::<bool>()), 1..40),
        failback in any::<bool>(),
    ) {
        let mut scenario = Scenario::default();
        scenario.apply(if failback { "auto_failback on" } else { "auto_failback off" });
        SETUP_LINES.iter().for_each(|line| scenario.apply(line));
        converge(&mut scenario);
        for (event, should_converge) in events {
            if !scenario.try_apply(EVENTS[event]) {
                continue;
            }
            if should_converge {
                let moves = converge(&mut scenario);
                let limit = 3 * scenario.cluster_state.model.groups.len();
                prop_assert!(moves <= limit, "{moves} moves after {}", EVENTS[event]);
            }
        }
    }
}
