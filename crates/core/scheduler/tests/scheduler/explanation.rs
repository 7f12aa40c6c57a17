//! Tests the explanation of scores.

use hearth_model::Score;
use hearth_scheduler::score::ScoringEngine;

#[test]
fn a_ban_by_exclusive_discovery_names_its_constraint() {
    for resources in
        ["primitive r Dummy", "primitive x Dummy\nprimitive y Dummy\ngroup r x y", "primitive x Dummy\nclone r x"]
    {
        let (model, _) =
            hearth_crm::read(&format!("{resources}\nlocation only r resource-discovery=exclusive 10: a\n"));
        let mut engine = ScoringEngine::new(&model, vec!["a".into(), "b".into()]);
        (0..2).for_each(|node| engine.set_online(node));

        let nodes = engine.explain().remove(0).nodes;
        let reasons = |node: usize| nodes[node].2.iter().map(|part| part.reason.to_string()).collect::<Vec<_>>();
        assert_eq!(reasons(0), ["location only"], "{resources}");
        assert_eq!(nodes[1].1, Score::NEVER, "{resources}");
        assert_eq!(reasons(1), ["location only names only other nodes (resource-discovery=exclusive)"], "{resources}");
    }
}
